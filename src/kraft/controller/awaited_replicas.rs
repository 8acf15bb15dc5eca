//! Keeps the replicas for which a partition without a leader waits across a ClearElrRecord.
//!
//! That record removes the eligible leader replicas (ELR) and the last known leader. If the ISR is
//! empty too, or becomes empty later, no replica is left that an ordinary election could choose.
//! The partition would stay offline after all its replicas had returned.
//!
//! The ELR is cleared because a leader may now commit records that its members lack. A partition
//! without a leader commits nothing, so its ELR stays valid until the next election.

use std::collections::BTreeSet;

use barnabas_base::NodeId;
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::image::topics::Partition;
use barnabas_metadata::record::{PartitionChangeRecord, Record};

use super::state::ControllerState;

/// Where the metadata names the awaited replicas after a ClearElrRecord.
#[derive(Clone, Copy)]
pub(super) enum AwaitedIn {
    /// In the ELR and the last known leader, as before.
    Elr,
    /// In the ISR, because eligible leader replicas are being disabled. While they are enabled,
    /// this would be wrong: a crashed replica in the ISR would win a clean election.
    Isr,
}

impl ControllerState {
    /// Adds a change for each partition without a leader that a ClearElrRecord in `records` affects.
    pub(super) fn keep_awaited_replicas(&self, records: &mut Vec<Record>, place: AwaitedIn) {
        let cleared = BTreeSet::from_iter(records.iter().filter_map(cleared_topic));
        if cleared.is_empty() {
            return;
        }
        let mut topics = self.image.topics.sorted();
        topics.retain(|it| cleared.contains("") || cleared.contains(&*it.name));
        let with_new_options = self.image_with_options_of(records);
        for topic in topics {
            let min_isr = self.effective_min_isr_in(&with_new_options, topic);
            for (index, partition) in topic.partitions.iter().filter(|(_, it)| !it.has_leader()) {
                let change = match place {
                    AwaitedIn::Elr => restore_elr(partition, min_isr),
                    AwaitedIn::Isr => refill_isr(partition),
                };
                records.extend(change.map(|change| {
                    Record::from(PartitionChangeRecord {
                        topic_id: topic.id,
                        partition_id: *index,
                        ..change
                    })
                }));
            }
        }
    }

    /// The metadata with the options that `records` will set.
    fn image_with_options_of(&self, records: &[Record]) -> MetadataImage {
        let mut image = self.image.clone();
        for record in records.iter().filter(|it| matches!(it, Record::Config(_))) {
            let replayed = image.replay(record);
            replayed.expect("the controller has validated its own change of an option");
        }
        image
    }
}

/// The topic name in a ClearElrRecord. An empty one means all topics.
fn cleared_topic(record: &Record) -> Option<&str> {
    let Record::ClearElr(clear) = record else {
        return None;
    };
    Some(&clear.topic_name)
}

/// The change that writes both cleared fields again, unless they were empty.
fn restore_elr(partition: &Partition, min_isr: usize) -> Option<PartitionChangeRecord> {
    let mut elr = partition.elr.clone();
    if min_isr <= 1 {
        // The next leader commits records alone. A controller of Kafka or of Barnabas 0.6 may be
        // the one that elects it, and would leave the other members eligible without those records.
        let best = best_awaited_replica(partition);
        elr.retain(|id| Some(*id) == best);
    }
    let is_cleared = !elr.is_empty() || !partition.last_known_elr.is_empty();
    is_cleared.then(|| PartitionChangeRecord {
        eligible_leader_replicas: Some(elr),
        last_known_elr: Some(partition.last_known_elr.clone()),
        ..Default::default()
    })
}

/// The change that gives an empty ISR the best of the awaited replicas.
fn refill_isr(partition: &Partition) -> Option<PartitionChangeRecord> {
    let member = best_awaited_replica(partition)?;
    partition.isr.is_empty().then(|| PartitionChangeRecord {
        isr: Some(vec![member]),
        ..Default::default()
    })
}

/// The last leader, or another eligible replica if a crash has made the last leader ineligible.
fn best_awaited_replica(partition: &Partition) -> Option<NodeId> {
    // Both fields can still name a replica that a reassignment has removed.
    let is_replica = |id: &&NodeId| partition.replicas.contains(id);
    let first_eligible = partition.elr.iter().find(is_replica);
    let last_leader = partition.last_known_elr.first().filter(is_replica);
    let is_best = |id: &&NodeId| first_eligible.is_none() || partition.elr.contains(id);
    last_leader.filter(is_best).or(first_eligible).copied()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testkit::{cluster_with_brokers, node_ids, topic_on_brokers};

    #[test]
    fn a_former_replica_is_not_awaited() {
        let (mut cluster, [one, two, _]) = cluster_with_brokers([1, 2, 3]);
        cluster.create_topic(topic_on_brokers("t", [1, 2])).unwrap();
        cluster.shut_down(one);
        cluster.shut_down(two);
        let partition = Partition {
            elr: node_ids([3]),
            ..Partition::clone(&cluster.partition("t", 0))
        };
        assert_eq!(refill_isr(&partition).unwrap().isr, Some(vec![two.id]));
        let partition = Partition {
            last_known_elr: node_ids([3]),
            ..partition
        };
        assert_eq!(refill_isr(&partition), None);
    }
}
