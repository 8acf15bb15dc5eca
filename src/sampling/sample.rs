//! The state of a cluster at one moment. `None` stands for what could not be read.

use std::collections::BTreeMap;
use std::time::Instant;

use uuid::Uuid;

use super::figure::Figure;
use super::gaps::Gaps;

/// The state of a cluster. Names are as clients have chosen them, and not safe to print.
#[derive(Clone, Debug, Default)]
pub struct Sample {
    pub brokers: BTreeMap<i32, BrokerState>,
    /// The rack of each registered broker that has one.
    pub racks: BTreeMap<i32, String>,
    pub topics: BTreeMap<String, Topic>,
    /// Whether the controller has not listed the reassignments.
    pub lacks_reassignments: bool,
    pub groups: BTreeMap<String, Group>,
    /// Whether a coordinator has not listed its groups.
    pub lacks_groups: bool,
    pub disks: Vec<Disk>,
    pub gaps: Gaps,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BrokerState {
    Reachable,
    /// The cluster lists the broker, but a request to it has failed for this reason.
    Unreachable(String),
    /// The broker is fenced, or has replicas without being registered.
    Missing,
}

#[derive(Clone, Debug, Default)]
pub struct Topic {
    pub id: Uuid,
    pub is_internal: bool,
    pub config: Option<TopicConfig>,
    pub partitions: BTreeMap<i32, Partition>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct TopicConfig {
    pub min_insync_replicas: usize,
    /// `None` if no records are deleted for their age.
    pub retention_seconds: Option<f64>,
    /// The limit of each partition; `None` if no records are deleted for their size.
    pub retention_bytes: Option<f64>,
    pub is_compacted: bool,
}

#[derive(Clone, Debug, Default)]
pub struct Partition {
    /// `None` if the partition is offline.
    pub leader: Option<i32>,
    pub replicas: Vec<i32>,
    pub isr: Vec<i32>,
    /// The replicas that a reassignment adds, and those that it removes. Both are among `replicas`.
    pub adding: Vec<i32>,
    pub removing: Vec<i32>,
    pub offsets: Option<Offsets>,
    /// The bytes in the log of the leader.
    pub size: Option<f64>,
}

#[derive(Clone, Copy, Debug)]
pub struct Offsets {
    pub start: i64,
    /// The high watermark.
    pub end: i64,
    pub read_at: Instant,
}

#[derive(Clone, Debug)]
pub struct Group {
    pub state: String,
    /// The committed offsets by topic and partition.
    pub committed: Option<BTreeMap<String, Vec<(i32, i64)>>>,
    pub read_at: Instant,
}

/// The file system of a log directory.
#[derive(Clone, Debug)]
pub struct Disk {
    pub broker: i32,
    pub path: String,
    pub total_bytes: f64,
    /// The share that is not free.
    pub occupancy: f64,
}

impl Sample {
    pub(super) fn partition_mut(&mut self, topic: &str, index: i32) -> Option<&mut Partition> {
        self.topics.get_mut(topic)?.partitions.get_mut(&index)
    }

    /// The lag of a group in each partition for which it has an offset, as kafka-consumer-groups
    /// computes it. Offsets of deleted topics are left out.
    pub fn lags<'a>(&'a self, group: &'a Group) -> impl Iterator<Item = (&'a str, i32, Figure)> {
        self.distances(group, |_, committed| committed)
    }

    /// The same without the records that were deleted before the group has read them.
    pub fn backlogs<'a>(
        &'a self,
        group: &'a Group,
    ) -> impl Iterator<Item = (&'a str, i32, Figure)> {
        self.distances(group, |offsets, committed| committed.max(offsets.start))
    }

    fn distances<'a>(
        &'a self,
        group: &'a Group,
        position: fn(Offsets, i64) -> i64,
    ) -> impl Iterator<Item = (&'a str, i32, Figure)> {
        let topics = group.committed.iter().flatten();
        topics.flat_map(move |(name, offsets)| {
            let topic = self.topics.get(name);
            offsets.iter().filter_map(move |(index, committed)| {
                let offsets = topic?.partitions.get(index)?.offsets;
                // The commit may be newer than the end, which another broker has reported.
                let lag = offsets.map(|it| it.end.saturating_sub(position(it, *committed)));
                let lag = lag.map(|it| it.max(0) as f64);
                Some((name.as_str(), *index, lag.into()))
            })
        })
    }
}

impl Topic {
    /// The bytes of one copy.
    pub fn size(&self) -> Figure {
        self.partitions.values().map(|it| it.size.into()).sum()
    }
}
