//! What the loss of one broker does to its partitions, according to a metadata image. Internal topics
//! count like all others.

use std::collections::BTreeSet;
use std::fmt;

use barnabas_base::{NodeId, TopicPartition};
use barnabas_metadata::image::MetadataImage;

/// The number of partitions that a reason names.
const NAMES_MAX: usize = 5;

/// The partitions that are harmed, by the kind of harm.
#[derive(Debug, Default)]
pub(super) struct Losses {
    /// Partitions whose other replicas are all down or out of sync.
    pub(super) leaderless: PartitionList,
    /// Partitions that fall below `min.insync.replicas`, although enough of their other replicas
    /// may return.
    pub(super) below_minimum: PartitionList,
    /// Partitions that have no other replica.
    pub(super) only_replica: PartitionList,
    /// Partitions that need every one of their replicas for `min.insync.replicas`.
    pub(super) no_spare_replica: PartitionList,
}

/// A number of partitions with the names of the first few.
#[derive(Debug, Default)]
pub(super) struct PartitionList {
    count: usize,
    first: BTreeSet<TopicPartition>,
}

/// The other brokers that are in sync in a partition of `node`.
pub(super) fn peers(image: &MetadataImage, node: NodeId) -> BTreeSet<NodeId> {
    let partitions = image.partitions_on_broker(node);
    let in_sync = partitions.flat_map(|it| it.registration.isr.iter().copied());
    in_sync.filter(|id| *id != node).collect()
}

/// The losses if `node` stops and only the brokers in `available` go on. `default_minimum` is
/// `min.insync.replicas` for topics that get none from the metadata.
pub(super) fn losses(
    image: &MetadataImage,
    node: NodeId,
    available: &BTreeSet<NodeId>,
    default_minimum: usize,
) -> Losses {
    let mut losses = Losses::default();
    for topic in image.topics.iter() {
        let minimum = image.topic_option(&topic.name, node, "min.insync.replicas");
        let minimum = minimum.and_then(|it| it.trim().parse().ok());
        let minimum = minimum.unwrap_or(default_minimum).max(1);
        let partitions = topic.partitions.iter();
        for (index, partition) in partitions.filter(|(_, it)| it.replicas.contains(&node)) {
            let offline = image.offline_replicas(partition);
            let remains =
                |id: &&NodeId| **id != node && available.contains(*id) && !offline.contains(id);
            let remaining = partition.isr.iter().filter(remains).count();
            let others = partition.replicas.len() - 1;
            let list = match (remaining, others) {
                _ if remaining >= minimum => continue,
                (_, 0) => &mut losses.only_replica,
                (0, _) => &mut losses.leaderless,
                _ if remaining < others => &mut losses.below_minimum,
                _ => &mut losses.no_spare_replica,
            };
            list.add(TopicPartition {
                topic: topic.name.clone(),
                partition: *index,
            });
        }
    }
    losses
}

impl PartitionList {
    pub(super) fn is_empty(&self) -> bool {
        self.count == 0
    }

    pub(super) fn add(&mut self, partition: TopicPartition) {
        self.count += 1;
        self.first.insert(partition);
        if self.first.len() > NAMES_MAX {
            self.first.pop_last();
        }
    }
}

impl fmt::Display for PartitionList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = Vec::from_iter(self.first.iter().map(ToString::to_string)).join(", ");
        match self.count {
            1 => write!(f, "1 partition ({names})"),
            count @ ..=NAMES_MAX => write!(f, "{count} partitions ({names})"),
            count => write!(f, "{count} partitions ({names}, ...)"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use barnabas_base::{DirectoryId, TopicId, Uuid};
    use barnabas_metadata::record::{PartitionRecord, Record, RegisterBrokerRecord, TopicRecord};

    /// Brokers 1 to 4, and a topic with `count` equal partitions.
    fn image(replicas: &[i32], isr: &[i32], count: i32) -> MetadataImage {
        let ids = |ids: &[i32]| ids.iter().copied().map(NodeId).collect();
        let topic_id = TopicId(Uuid([7; 16]));
        let brokers = (1..=4).map(|id| {
            Record::from(RegisterBrokerRecord {
                broker_id: NodeId(id),
                fenced: false,
                ..Default::default()
            })
        });
        let name = "t".into();
        let partitions = (0..count).map(|partition_id| {
            Record::from(PartitionRecord {
                topic_id,
                partition_id,
                replicas: ids(replicas),
                isr: ids(isr),
                directories: vec![DirectoryId::UNASSIGNED; replicas.len()],
                ..Default::default()
            })
        });
        let topic = Record::Topic(TopicRecord { name, topic_id });
        let mut image = MetadataImage::default();
        for record in brokers.chain([topic]).chain(partitions) {
            image.replay(&record).unwrap();
        }
        image
    }

    /// The loss if broker 1 stops while broker 4 does not respond.
    fn loss(replicas: &[i32], isr: &[i32], minimum: usize) -> &'static str {
        let available = [2, 3].map(NodeId).into();
        let losses = losses(&image(replicas, isr, 1), NodeId(1), &available, minimum);
        let lists = [
            (losses.leaderless, "leaderless"),
            (losses.below_minimum, "below"),
            (losses.only_replica, "only"),
            (losses.no_spare_replica, "no spare"),
        ];
        let found = lists.into_iter().find(|(list, _)| !list.is_empty());
        found.map_or("none", |(_, name)| name)
    }

    #[test]
    fn enough_other_replicas_must_be_in_sync_and_available() {
        assert_eq!(loss(&[1, 2, 3], &[1, 2, 3], 2), "none");
        assert_eq!(loss(&[1, 2, 3], &[1, 2], 1), "none");
        assert_eq!(loss(&[1, 2, 3], &[1, 2], 2), "below");
        assert_eq!(loss(&[1, 2, 4], &[1, 2, 4], 2), "below");
        assert_eq!(loss(&[1, 2, 3], &[1], 1), "leaderless");
        assert_eq!(loss(&[1, 4], &[1, 4], 1), "leaderless");
    }

    #[test]
    fn a_replica_that_is_out_of_sync_may_stop_unless_its_partition_waits_for_it() {
        assert_eq!(loss(&[1, 2, 3], &[2, 3], 2), "none");
        assert_eq!(loss(&[1, 2, 3], &[2], 2), "below");
        assert_eq!(loss(&[2, 3], &[2], 2), "none");
    }

    #[test]
    fn a_loss_is_unavoidable_only_once_all_other_replicas_are_in_sync() {
        assert_eq!(loss(&[1], &[1], 1), "only");
        assert_eq!(loss(&[1], &[1], 2), "only");
        assert_eq!(loss(&[1, 2], &[1, 2], 2), "no spare");
        assert_eq!(loss(&[1, 2], &[1, 2], 3), "no spare");
        assert_eq!(loss(&[1, 2], &[1], 2), "leaderless");
        assert_eq!(loss(&[1, 2, 3], &[1, 2], 3), "below");
    }

    #[test]
    fn many_partitions_are_counted_and_the_first_are_named() {
        let losses = losses(&image(&[1], &[1], 12), NodeId(1), &BTreeSet::new(), 1);
        let text = losses.only_replica.to_string();
        assert_eq!(text, "12 partitions (t-0, t-1, t-2, t-3, t-4, ...)");
    }
}
