//! Plans in the JSON format of `kafka-reassign-partitions.sh`.

use std::collections::BTreeMap;
use std::path::Path;

use super::super::json_file::Document;
use super::super::plan_file::{self, Plan};
use barnabas_admin::planner::model::{Change, Layout, partition_name};
use barnabas_base::TopicPartition;
use barnabas_base::text::printable;
use barnabas_config::encoding;
use barnabas_os::disk::Disk;
use barnabas_tool_support::exception::Exception;

/// The size limit of a file, which suffices for a million partitions.
const FILE_BYTES_MAX: u64 = 256 << 20;

/// The content of a file.
pub(super) struct PlanFile(Plan);

/// The changes of replicas in a plan. The format has no place for elections.
pub(super) fn format(layout: &Layout, plan: &[Change]) -> String {
    let entries = plan.iter().filter_map(|change| {
        let partition = &layout.partitions[change.partition];
        (partition.replicas != change.replicas).then(|| {
            let topic = layout.topics[partition.topic].name.as_str();
            (
                TopicPartition::new(topic, partition.index),
                change.replicas.clone(),
            )
        })
    });
    plan_file::to_json(&entries.collect()) + "\n"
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
        let document = Document::parse("The plan", encoding::decode(bytes).text, plan_file::KEYS);
        let document = document.map_err(|why| printable(&why.to_string()))?;
        let invalid = |error: Exception| printable(error.message());
        // Another kind of file must not pass for an empty plan.
        document.root().field("partitions").map_err(invalid)?;
        let plan = Plan::from_json(&document).map_err(invalid)?;
        let name = |it: &TopicPartition| partition_name(&it.topic, it.partition);
        if let Some(partition) = plan.repeated.first() {
            return Err(format!("{} is listed twice", name(partition)));
        }
        // This command moves replicas only between brokers, not between log directories.
        if let Some(replica) = plan.directories.keys().next() {
            return Err(format!(
                "{} names a log directory; reassign-partitions moves replicas between these",
                name(&replica.partition)
            ));
        }
        Ok(Self(plan))
    }

    pub(super) fn topics(&self) -> Vec<String> {
        self.0.topics().into_iter().map(str::to_owned).collect()
    }

    /// The entries that are not carried out yet, in the order of the partitions.
    pub(super) fn changes(&self, layout: &Layout) -> Result<Vec<Change>, String> {
        let partitions = layout.partitions.iter();
        let keys = partitions.map(|it| (&*layout.topics[it.topic].name, it.index));
        let positions: BTreeMap<_, usize> = keys.zip(0..).collect();
        let mut changes = Vec::new();
        for (entry, replicas) in &self.0.partitions {
            let Some(&partition) = positions.get(&(&*entry.topic, entry.partition)) else {
                let name = partition_name(&entry.topic, entry.partition);
                return Err(format!("the cluster has no partition {name}"));
            };
            if !layout.partitions[partition].is_settled_on(replicas) {
                let replicas = replicas.clone();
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
