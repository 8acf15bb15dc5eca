//! Kafka's JSON file with the replicas that partitions shall have.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde_json::Value;

use super::json_file::{self, Document, Json, Keys};
use super::lists::{duplicates, join};
use barnabas_base::TopicPartition;
use barnabas_base::logging::warn;
use barnabas_tool_support::exception::Exception;

const LOGGER: &str = "barnabas::tools::json_file";

/// The log directory that leaves the choice to the broker.
const ANY_DIRECTORY: &str = "any";

pub(super) const KEYS: Keys = Keys {
    list: "partitions",
    entry: &["topic", "partition", "replicas", "log_dirs"],
};

/// The brokers of each partition, the preferred leader first.
pub(super) type Assignment = BTreeMap<TopicPartition, Vec<i32>>;

/// The log directory of each replica.
pub(super) type Directories = BTreeMap<Replica, String>;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Replica {
    pub(super) broker: i32,
    pub(super) partition: TopicPartition,
}

impl fmt::Display for Replica {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.partition, self.broker)
    }
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Plan {
    pub(super) partitions: Assignment,
    /// Only the replicas for which the file names a directory.
    pub(super) directories: Directories,
    /// The partitions that the file lists more than once. The last entry of each counts.
    pub(super) repeated: BTreeSet<TopicPartition>,
}

impl Plan {
    pub(super) fn read(file: &str) -> Result<Self, Exception> {
        Self::from_json(&json_file::read(file, KEYS)?.map_err(Exception::operation_failed)?)
    }

    pub(super) fn from_json(document: &Document) -> Result<Self, Exception> {
        let mut plan = Self::default();
        for entry in entries(document, KEYS)? {
            plan.add(entry)?;
        }
        Ok(plan)
    }

    fn add(&mut self, entry: Json<'_>) -> Result<(), Exception> {
        let partition = entry.partition()?;
        let brokers = entry.field("replicas")?.list(Json::integer)?;
        let directories = match entry.optional("log_dirs")? {
            Some(directories) => directories.list(Json::string)?,
            None => vec![ANY_DIRECTORY; brokers.len()],
        };
        if directories.len() != brokers.len() {
            return Err(Exception::operation_failed(format!(
                "Size of replicas list {brokers:?} is different from size of log dirs list [{}] \
                 for partition {partition}",
                directories.join(", ")
            )));
        }
        for (&broker, directory) in brokers.iter().zip(directories) {
            if directory != ANY_DIRECTORY {
                let partition = partition.clone();
                let replica = Replica { broker, partition };
                self.directories.insert(replica, directory.to_owned());
            }
        }
        if self.partitions.insert(partition.clone(), brokers).is_some() {
            self.repeated.insert(partition);
        }
        Ok(())
    }

    /// Warns about partitions that are listed more than once, for the actions that accept such a
    /// plan.
    pub(super) fn warn_of_repeated(&self) {
        if !self.repeated.is_empty() {
            let repeated = join(&self.repeated, ", ");
            warn!("The plan has several entries for {repeated}, and only the last of each counts");
        }
    }

    /// Returns an error if the plan cannot be executed in any cluster.
    pub(super) fn check(&self) -> Result<(), Exception> {
        let twice = self.partitions.iter().filter_map(|(partition, brokers)| {
            let twice = join(duplicates(brokers), ",");
            (!twice.is_empty())
                .then(|| format!("{partition} contains multiple entries for {twice}"))
        });
        let twice = join(twice, ". ");
        let message = if self.partitions.is_empty() {
            "Partition reassignment list cannot be empty".to_owned()
        } else if self.partitions.values().any(Vec::is_empty) {
            "Partition replica list cannot be empty".to_owned()
        } else if !self.repeated.is_empty() {
            let repeated = join(&self.repeated, ",");
            format!("Partition reassignment contains duplicate topic partitions: {repeated}")
        } else if !twice.is_empty() {
            format!("Partition replica lists may not contain duplicate entries: {twice}")
        } else {
            return Ok(());
        };
        Err(Exception::operation_failed(message))
    }

    pub(super) fn brokers(&self) -> BTreeSet<i32> {
        self.partitions.values().flatten().copied().collect()
    }

    pub(super) fn topics(&self) -> BTreeSet<&str> {
        self.partitions.keys().map(|it| &*it.topic).collect()
    }
}

/// The entries of a file in version 1, which is the default. A file without the list has none.
pub(super) fn entries(document: &Document, keys: Keys) -> Result<Vec<Json<'_>>, Exception> {
    document.root().check_version()?;
    match document.root().optional(keys.list)? {
        Some(list) => Ok(list.elements()?.collect()),
        None => Ok(Vec::new()),
    }
}

/// An assignment as a plan in one line, with the order of fields that Kafka's tool has.
pub(super) fn to_json(assignment: &Assignment) -> String {
    let entries = assignment.iter().map(|(partition, brokers)| {
        format!(
            r#"{{"topic":{},"partition":{},"replicas":[{}],"log_dirs":{}}}"#,
            Value::from(&*partition.topic),
            partition.partition,
            join(brokers, ","),
            Value::from(vec![ANY_DIRECTORY; brokers.len()])
        )
    });
    format!(r#"{{"version":1,"partitions":[{}]}}"#, join(entries, ","))
}
