//! The metadata about a restore from the backup.
//!
//! A *cut* is a consistent snapshot of the cluster in the backup. A *rehearsal* is a restore that
//! only reads from the remote store, which still belongs to the original cluster.

use std::ops::Range;

use crate::image::MetadataImage;
use crate::image::configs::{Resource, ResourceType};
use crate::image::topics::Partition;
use crate::names::CLUSTER_METADATA_TOPIC;
use crate::record::{ConfigRecord, Record};
use barnabas_base::{LeaderEpoch, NodeId, TopicId, Uuid};

/// The name under which a `Restore` is stored, as a topic option of `__cluster_metadata`. No
/// request can change it, since no topic has that name.
const OPTION: &str = "barnabas.restore";
/// The same for the leader epoch with which the last restored topic has opened.
const OPENING_EPOCH_OPTION: &str = "barnabas.restored.topic.epoch";
/// The option whose value 0 keeps producers away from a topic that is being restored.
const CLOSING_OPTION: &str = "max.message.bytes";

/// The id of `__remote_log_metadata` in each rehearsal, by which tools recognize one.
pub const REHEARSAL_LIST_ID: TopicId = TopicId(Uuid(*b"rehearsal's list"));

/// The restore from which a cluster was created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Restore {
    /// The name of the cut from which brokers load their replicas.
    pub cut: String,
    /// The leader epoch of all partitions before their first election.
    pub epoch: LeaderEpoch,
    pub metadata_offset: i64,
    /// Whether the cluster must never write to the store.
    pub is_rehearsal: bool,
    /// The time during which the records could not be read: from the cut until the last broker
    /// began to serve them. It is unbounded until the first broker has done so.
    pub outage_ms: Range<i64>,
}

impl Restore {
    pub fn to_record(&self) -> Record {
        Record::Config(ConfigRecord {
            resource_type: ResourceType::Topic.code(),
            resource_name: CLUSTER_METADATA_TOPIC.to_owned(),
            name: OPTION.to_owned(),
            value: Some(format!(
                "{} {} {} {} {} {}",
                self.cut,
                self.epoch.0,
                self.metadata_offset,
                self.is_rehearsal,
                self.outage_ms.start,
                self.outage_ms.end
            )),
        })
    }

    /// The time until which no record expires in a log with this retention. Consumers could not
    /// read during the outage, so retention is extended by its length. The extension is at most
    /// `retention_ms`, which keeps a log below twice its usual size.
    pub fn retention_resumes_ms(&self, retention_ms: i64) -> i64 {
        let Range { start, end } = self.outage_ms;
        end.saturating_add(end.saturating_sub(start).min(retention_ms))
    }

    /// Whether a partition has had no leader yet, so that the backup has all its records.
    pub fn awaits_leader(&self, partition: &Partition) -> bool {
        partition.leader_epoch == self.epoch && !partition.has_leader()
    }
}

/// The options of a single topic while it is restored: it accepts no batch from a producer, and
/// deletes nothing. Its `retention.ms` is practically unlimited and also encodes `source`, so that
/// a later command continues only a restore from the same source.
pub fn options_while_restored(source: u32) -> [(&'static str, String); 4] {
    [
        (CLOSING_OPTION, "0".to_owned()),
        (
            "retention.ms",
            (i64::MAX - 1 - i64::from(source)).to_string(),
        ),
        ("retention.bytes", "-1".to_owned()),
        ("cleanup.policy", "delete".to_owned()),
    ]
}

/// Whether this change of an option opens its topic, if that is being restored.
pub fn opens_topic(change: &ConfigRecord) -> bool {
    change.name == CLOSING_OPTION && change.value.as_deref() != Some("0")
}

pub fn record_of_opening_epoch(epoch: LeaderEpoch) -> Record {
    Record::Config(ConfigRecord {
        resource_type: ResourceType::Topic.code(),
        resource_name: CLUSTER_METADATA_TOPIC.to_owned(),
        name: OPENING_EPOCH_OPTION.to_owned(),
        value: Some(epoch.0.to_string()),
    })
}

/// How far the restore of a single topic is. In both stages, consumers see no leaders and cannot
/// read, so they keep their positions until the topic has all its records.
///
/// ```text
/// created -> Groups -> Records -> open
/// ```
///
/// The stage is stored in an option that has no effect beside the [`options_while_restored`].
/// Earlier releases neither set it nor act on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TopicStage {
    /// The offsets of groups are being restored. Clients can neither fetch nor commit them.
    Groups,
    /// The groups have their offsets, and the records are being loaded.
    Records,
}

impl TopicStage {
    pub const OPTION: &str = "delete.retention.ms";

    /// The value of [`Self::OPTION`] in this stage.
    pub fn value(self) -> &'static str {
        match self {
            Self::Groups => "9223372036854775801",
            Self::Records => "9223372036854775802",
        }
    }

    pub fn from_value(value: &str) -> Option<Self> {
        let mut stages = [Self::Groups, Self::Records].into_iter();
        stages.find(|it| it.value() == value)
    }
}

impl MetadataImage {
    pub fn restore(&self) -> Option<Restore> {
        let mut fields = self
            .configs
            .option_value(&Resource::topic(CLUSTER_METADATA_TOPIC), OPTION)?
            .split(' ');
        Some(Restore {
            cut: fields.next()?.to_owned(),
            epoch: LeaderEpoch(fields.next()?.parse().ok()?),
            metadata_offset: fields.next()?.parse().ok()?,
            is_rehearsal: fields.next()?.parse().ok()?,
            outage_ms: fields.next().unwrap_or("0").parse().ok()?
                ..fields.next().unwrap_or("0").parse().ok()?,
        })
    }

    /// Returns the restore that has founded the cluster, if this broker has replicas of partitions
    /// that have had no leader since then.
    pub fn restore_awaiting(&self, node: NodeId) -> Option<Restore> {
        self.restore().filter(|restore| {
            self.partitions_on_broker(node)
                .any(|it| restore.awaits_leader(it.registration))
        })
    }

    /// The leader epoch with which the last restored topic has opened.
    pub fn opening_epoch(&self) -> Option<LeaderEpoch> {
        let resource = Resource::topic(CLUSTER_METADATA_TOPIC);
        let value = self.configs.option_value(&resource, OPENING_EPOCH_OPTION)?;
        value.parse().ok().map(LeaderEpoch)
    }

    /// Whether a topic has the [`options_while_restored`].
    pub fn is_being_restored(&self, topic: &str) -> bool {
        self.restore_source(topic).is_some()
    }

    /// The stage of a topic that is being restored.
    pub fn restore_stage(&self, topic: &str) -> Option<TopicStage> {
        let value = self
            .configs
            .option_value(&Resource::topic(topic), TopicStage::OPTION)?;
        TopicStage::from_value(value).filter(|_| self.is_being_restored(topic))
    }

    /// Whether a topic is being restored, and its groups may not have their offsets yet.
    pub fn awaits_offsets(&self, topic: &str) -> bool {
        self.restore_stage(topic) == Some(TopicStage::Groups)
    }

    /// The `source` in a topic's [`options_while_restored`], if it has them.
    pub fn restore_source(&self, topic: &str) -> Option<u32> {
        let value = |name| {
            self.configs
                .option_value(&Resource::topic(topic), name)?
                .parse::<i64>()
                .ok()
        };
        if value(CLOSING_OPTION)? != 0 {
            return None;
        }
        let source = (i64::MAX - 1).checked_sub(value("retention.ms")?)?;
        source.try_into().ok()
    }
}
