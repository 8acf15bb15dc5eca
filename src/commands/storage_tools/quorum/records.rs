//! The text about the topics and records on disk that a rebuild would lose.

use std::collections::BTreeMap;
use std::path::PathBuf;

use super::report::list;
use barnabas_base::{NodeId, TopicPartition};
use barnabas_log::salvage::stored_logs;
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::names::CLUSTER_METADATA_TOPIC;

/// Compares the chosen metadata with the logs in these directories of these nodes.
pub(super) fn losses(chosen: &MetadataImage, dirs: &BTreeMap<PathBuf, NodeId>) -> String {
    let mut lines = Vec::new();
    // The last leader epoch and the end offset of each replica that was found.
    let mut ends = BTreeMap::new();
    for (dir, node) in dirs {
        let logs = stored_logs(dir).unwrap_or_else(|fault| {
            lines.push(format!(
                "unknown records, since a log cannot be read: {fault}"
            ));
            Vec::new()
        });
        for log in logs {
            let name = &*log.partition.topic;
            let index = log.partition.partition;
            let is_same_topic =
                log.topic_id.is_none() || log.topic_id == chosen.topics.topic_id(name);
            match chosen.partition(name, index) {
                Some(it) if is_same_topic && it.replicas.contains(node) => {
                    ends.insert((log.partition, *node), (log.last_epoch, log.end_offset));
                }
                _ if name == CLUSTER_METADATA_TOPIC => {}
                Some(_) | None => lines.push(format!(
                    "{} in {}, which ends at offset {}: the copy lacks this replica",
                    log.partition,
                    dir.display(),
                    log.end_offset
                )),
            }
        }
    }
    // The topics with a replica that is in none of the directories.
    let mut unseen = Vec::new();
    for topic in chosen.topics.sorted() {
        for (index, partition) in &topic.partitions {
            let name = TopicPartition::new(topic.name.clone(), *index);
            let end_at = |node: &NodeId| Some((*ends.get(&(name.clone(), *node))?, *node));
            // The controller may elect any replica in the ISR or the ELR of the chosen metadata.
            let candidates = partition.isr.iter().chain(&partition.elr);
            let longest = partition.replicas.iter().filter_map(end_at).max();
            if let (Some((shorter, leader)), Some((longer, holder))) =
                (candidates.filter_map(end_at).min(), longest)
                && shorter < longer
            {
                let records = if shorter.1 < longer.1 {
                    format!("at least the offsets {} to {}", shorter.1, longer.1 - 1)
                } else {
                    format!("the records after leader epoch {}", shorter.0)
                };
                lines.push(format!(
                    "{records} of {name}, which node {holder} has, if node {leader} leads it"
                ));
            }
            if partition.replicas.len() > 1
                && partition.replicas.iter().any(|it| end_at(it).is_none())
                && !unseen.contains(&&topic.name)
            {
                unseen.push(&topic.name);
            }
        }
    }
    if !unseen.is_empty() {
        lines.push(format!(
            "perhaps acknowledged records of {}, if an outdated replica leads: not all replicas \
             are in the named directories",
            list(unseen)
        ));
    }
    if lines.is_empty() {
        return String::new();
    }
    format!(
        "Of the partitions on disk, it loses\n  {}\nEach broker sets its lost records aside, in \
         directories with the suffix -stray.\n",
        lines.join("\n  ")
    )
}
