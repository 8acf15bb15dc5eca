//! What brokers have reported about the logs of partitions without a leader, and which of these logs
//! is the best. It is kept in memory, and a new controller asks again.

use std::collections::{BTreeMap, HashMap};
use std::time::Instant;

use super::requests::Heartbeat;
use barnabas_base::{LeaderEpoch, NodeId, TopicId};
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::image::topics::Partition;
use barnabas_protocol::messages::broker_heartbeat::LogDescription;

/// A topic id and a partition index.
pub(super) type PartitionKey = (TopicId, i32);

#[derive(Debug, Default)]
pub(super) struct DescribedLogs {
    pub(super) brokers: HashMap<NodeId, BrokerLogs>,
    /// For each partition whose automatic election waits for log descriptions, when the wait began.
    pub(super) waiting: BTreeMap<PartitionKey, Instant>,
}

/// The reports of one broker process.
#[derive(Debug, Default)]
pub(super) struct BrokerLogs {
    /// When the process registered, or `None` if it registered with an earlier controller.
    pub(super) registered_at: Option<Instant>,
    /// When a new process with this broker id was last refused because this one still had a
    /// session.
    pub(super) refused_at: Option<Instant>,
    /// Whether the broker cannot describe its logs, because it runs Apache Kafka or an earlier
    /// release.
    pub(super) cannot_describe: bool,
    /// Whether the process has recovered its logs after a crash.
    pub(super) has_crashed: bool,
    logs: BTreeMap<PartitionKey, LogDescription>,
    /// The partitions for which the broker has all committed records, each with the leader epoch in
    /// which that is true.
    complete_logs: BTreeMap<PartitionKey, LeaderEpoch>,
}

impl DescribedLogs {
    /// Discards the reports of a broker's earlier process when a new process registers.
    pub(super) fn register(&mut self, broker: NodeId, now: Instant) {
        let logs = BrokerLogs {
            registered_at: Some(now),
            ..BrokerLogs::default()
        };
        self.brokers.insert(broker, logs);
    }

    /// Adds the reports of a heartbeat, and forgets those of past epochs.
    pub(super) fn update(&mut self, heartbeat: &Heartbeat, image: &MetadataImage) {
        let broker = self.brokers.entry(heartbeat.broker_id).or_default();
        broker.cannot_describe = heartbeat.logs.is_none();
        broker.has_crashed = heartbeat.has_crashed;
        let complete = heartbeat.complete_logs.iter();
        let complete = complete.map(|it| ((it.topic_id, it.index), it.leader_epoch));
        broker.complete_logs = complete.collect();
        for log in heartbeat.logs.iter().flatten() {
            let key = (log.partition.topic_id, log.partition.index);
            broker.logs.insert(key, log.clone());
        }
        broker.logs.retain(|(topic, index), log| {
            let partition = image.partition_by_id(*topic, *index);
            partition.is_some_and(|it| it.leader_epoch == log.partition.leader_epoch)
        });
    }

    pub(super) fn has_crashed(&self, broker: NodeId) -> bool {
        self.brokers.get(&broker).is_some_and(|it| it.has_crashed)
    }

    /// Whether a broker has proved that its replica has all committed records of a partition.
    pub(super) fn is_complete(
        &self,
        broker: NodeId,
        key: PartitionKey,
        partition: &Partition,
    ) -> bool {
        let broker = self.brokers.get(&broker);
        broker.and_then(|it| it.complete_logs.get(&key)) == Some(&partition.leader_epoch)
    }

    /// The description of a log in the current epoch of its partition.
    pub(super) fn of(
        &self,
        broker: NodeId,
        key: PartitionKey,
        partition: &Partition,
    ) -> Option<&LogDescription> {
        let log = self.brokers.get(&broker)?.logs.get(&key)?;
        (log.partition.leader_epoch == partition.leader_epoch).then_some(log)
    }
}

/// Returns the replica whose log has the highest last leader epoch, and among those the longest
/// log. If logs are equal, the first wins.
pub(super) fn best<'a>(
    logs: impl Iterator<Item = (NodeId, &'a LogDescription)>,
) -> Option<(NodeId, &'a LogDescription)> {
    logs.reduce(|best, next| {
        if is_better(next.1, best.1) {
            next
        } else {
            best
        }
    })
}

fn is_better(log: &LogDescription, other: &LogDescription) -> bool {
    // A log whose records were all deleted has no epoch.
    let epochs = last_epoch(log).zip(last_epoch(other)).unwrap_or_default();
    (epochs.0, log.end_offset) > (epochs.1, other.end_offset)
}

/// Whether `log` has the last record of `other`, and so all earlier ones that it has not deleted.
pub(super) fn continues(log: &LogDescription, other: &LogDescription) -> bool {
    let at_end = log
        .last_epochs
        .iter()
        .rfind(|it| it.offset < other.end_offset);
    let epochs = at_end.zip(last_epoch(other));
    log.end_offset >= other.end_offset && epochs.is_none_or(|(own, other)| own.epoch == other)
}

fn last_epoch(log: &LogDescription) -> Option<i32> {
    log.last_epochs.last().map(|it| it.epoch)
}
