//! Plans in the JSON format of `kafka-reassign-partitions.sh`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::super::columns::printable;
use super::model::{Change, Layout, partition_name};
use crate::os::disk::Disk;

/// The size limit of a file, which suffices for a million partitions.
const FILE_BYTES_MAX: u64 = 256 << 20;

/// The log directory that leaves the choice to the broker.
const ANY_LOG_DIR: &str = "any";

/// The content of a file.
#[derive(Deserialize, Serialize)]
pub(super) struct PlanFile {
    version: Option<i32>,
    partitions: Vec<Entry>,
}

#[derive(Deserialize, Serialize)]
struct Entry {
    topic: String,
    partition: i32,
    replicas: Vec<i32>,
    #[serde(default)]
    log_dirs: Vec<String>,
}

/// The changes of replicas in a plan. The format has no place for elections.
pub(super) fn format(layout: &Layout, plan: &[Change]) -> String {
    let entries = plan.iter().filter_map(|change| {
        let partition = &layout.partitions[change.partition];
        (partition.replicas != change.replicas).then(|| Entry {
            topic: layout.topics[partition.topic].name.clone(),
            partition: partition.index,
            replicas: change.replicas.clone(),
            log_dirs: vec![ANY_LOG_DIR.to_owned(); change.replicas.len()],
        })
    });
    let file = PlanFile {
        version: Some(1),
        partitions: entries.collect(),
    };
    serde_json::to_string(&file).expect("strings and numbers can be written") + "\n"
}

impl PlanFile {
    pub(super) fn read(path: &Path) -> Result<Self, String> {
        let bytes = Disk
            .read_small(path, FILE_BYTES_MAX)
            .map_err(|why| why.to_string());
        let file = bytes.and_then(|bytes| Self::parse(&bytes));
        file.map_err(|why| format!("--plan {}: {why}", printable(&path.to_string_lossy())))
    }

    pub(super) fn parse(bytes: &[u8]) -> Result<Self, String> {
        let file: Self =
            serde_json::from_slice(bytes).map_err(|why| printable(&why.to_string()))?;
        if let Some(version) = file.version.filter(|it| *it != 1) {
            return Err(format!(
                "the version is {version}, but only version 1 exists"
            ));
        }
        let mut named = BTreeSet::new();
        for entry in &file.partitions {
            let name = || partition_name(&entry.topic, entry.partition);
            if !named.insert((&entry.topic, entry.partition)) {
                return Err(format!("{} is listed twice", name()));
            }
            if entry.log_dirs.iter().any(|it| it != ANY_LOG_DIR) {
                return Err(format!(
                    "{} names a log directory; reassign-partitions moves replicas between these",
                    name()
                ));
            }
        }
        Ok(file)
    }

    pub(super) fn topics(&self) -> Vec<String> {
        let names: BTreeSet<&String> = self.partitions.iter().map(|it| &it.topic).collect();
        names.into_iter().cloned().collect()
    }

    /// The entries that are not carried out yet, in the order of the partitions.
    pub(super) fn changes(&self, layout: &Layout) -> Result<Vec<Change>, String> {
        let partitions = layout.partitions.iter();
        let keys = partitions.map(|it| (&layout.topics[it.topic].name, it.index));
        let positions: BTreeMap<_, usize> = keys.zip(0..).collect();
        let mut changes = Vec::new();
        for entry in &self.partitions {
            let Some(&partition) = positions.get(&(&entry.topic, entry.partition)) else {
                let name = partition_name(&entry.topic, entry.partition);
                return Err(format!("the cluster has no partition {name}"));
            };
            if !layout.partitions[partition].is_settled_on(&entry.replicas) {
                let replicas = entry.replicas.clone();
                changes.push(Change {
                    partition,
                    replicas,
                });
            }
        }
        changes.sort_by_key(|it| it.partition);
        Ok(changes)
    }
}
