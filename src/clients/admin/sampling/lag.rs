//! The lag of a group, for the console and the tools. The metrics follow the same definition.
//!
//! A group reads each topic in which it has an offset or which its members consume, and all
//! partitions of such a topic count. Deleted topics do not count.
//!
//! | the partition has | lag |
//! |---|---|
//! | an offset of the group | as kafka-consumer-groups and kafka-share-groups compute it |
//! | no offset and no records | 0 |
//! | no offset, but records | unknown, since it depends on `auto.offset.reset` in the consumer |

use std::collections::HashMap;

use super::figure::Figure;
use super::sample::{Group, GroupKind, Offsets, Partition, Position, Sample};

/// Sums lags in a time that depends on the offsets of a group, and not on the size of its topics.
pub struct LagSums<'a> {
    sample: &'a Sample,
    /// For each topic, the number of partitions that may have records.
    filled: HashMap<&'a str, usize>,
}

/// The lag of a group in some topics.
#[derive(Clone, Copy, Debug)]
pub struct LagSum {
    /// A lower bound if the lag in a partition is unknown.
    pub records: Figure,
    /// The partitions that may have records, and in which the group has no offset.
    pub uncommitted: usize,
}

/// The lag of a group in one partition.
#[derive(Clone, Copy, Debug)]
pub struct PartitionLag<'a> {
    pub topic: &'a str,
    pub index: i32,
    pub lag: Figure,
}

impl<'a> LagSums<'a> {
    /// Reads each partition of the sample once.
    pub fn new(sample: &'a Sample) -> Self {
        let filled = sample.topics.iter().map(|(name, topic)| {
            let partitions = topic.partitions.values();
            (name.as_str(), partitions.filter(|it| !is_empty(it)).count())
        });
        Self {
            sample,
            filled: filled.collect(),
        }
    }

    /// The lag of a group in all its topics for which `counts` returns true; `None` if it reads
    /// none of them.
    pub fn total(&self, group: &Group, counts: &dyn Fn(&str) -> bool) -> Option<LagSum> {
        let names = group.committed.iter().flatten().map(|it| it.0.as_str());
        let sums = names
            .filter(|it| counts(it))
            .filter_map(|it| self.in_topic(group, it));
        let unknown = (group.committed.is_none() || group.may_lack_topics).then_some(LagSum {
            records: Figure::UNKNOWN,
            uncommitted: 0,
        });
        sums.chain(unknown).reduce(|a, b| LagSum {
            records: a.records + b.records,
            uncommitted: a.uncommitted + b.uncommitted,
        })
    }

    /// The lag in one topic; `None` if the group does not read it.
    pub fn in_topic(&self, group: &Group, name: &str) -> Option<LagSum> {
        let positions = group.positions_in(name)?;
        let topic = self.sample.topics.get(name)?;
        let mut records = Figure::exact(0.0);
        let mut uncommitted = self.filled[name];
        for at in positions.iter().filter(|it| it.offset.is_some()) {
            if let Some(partition) = topic.partitions.get(&at.index) {
                records = records + distance(group, partition, at, committed_offset);
                uncommitted = uncommitted.saturating_sub(usize::from(!is_empty(partition)));
            }
        }
        if uncommitted > 0 {
            records = records.or_more();
        }
        Some(LagSum {
            records,
            uncommitted,
        })
    }
}

impl Sample {
    /// The lag of a group in each partition of the topics that it reads.
    pub fn lags<'a>(&'a self, group: &'a Group) -> impl Iterator<Item = PartitionLag<'a>> {
        let topics = group.committed.iter().flatten();
        topics.flat_map(move |(name, positions)| {
            let positions: HashMap<_, _> = positions.iter().map(|it| (it.index, it)).collect();
            let topic = self.topics.get(name).into_iter();
            let partitions = topic.flat_map(|it| &it.partitions);
            partitions.map(move |(index, partition)| {
                let at = positions.get(index).copied();
                let at = at.unwrap_or_else(|| Position::new(*index, None));
                let lag = distance(group, partition, at, committed_offset);
                PartitionLag {
                    topic: name,
                    index: *index,
                    lag,
                }
            })
        })
    }

    /// The same only for the partitions in which the group has a position.
    pub fn committed_lags<'a>(
        &'a self,
        group: &'a Group,
    ) -> impl Iterator<Item = PartitionLag<'a>> {
        self.distances(group, committed_offset)
    }

    /// Like [`Self::committed_lags`], without the records that were deleted before they were read.
    pub fn backlogs<'a>(&'a self, group: &'a Group) -> impl Iterator<Item = PartitionLag<'a>> {
        self.distances(group, |offsets, committed| committed.max(offsets.start))
    }

    /// The lag in each partition in which the group has a position, counted from the offset that
    /// `from` returns.
    fn distances<'a>(
        &'a self,
        group: &'a Group,
        from: Origin,
    ) -> impl Iterator<Item = PartitionLag<'a>> {
        let topics = group.committed.iter().flatten();
        topics.flat_map(move |(name, positions)| {
            let topic = self.topics.get(name);
            positions.iter().filter_map(move |at| {
                let lag = distance(group, topic?.partitions.get(&at.index)?, at, from);
                Some(PartitionLag {
                    topic: name,
                    index: at.index,
                    lag,
                })
            })
        })
    }
}

/// Returns the offset from which records count, given the committed one.
type Origin = fn(Offsets, i64) -> i64;

fn committed_offset(_: Offsets, committed: i64) -> i64 {
    committed
}

/// The lag of the position `at` in a partition, as the table at the top of this file defines it.
fn distance(group: &Group, partition: &Partition, at: Position, from: Origin) -> Figure {
    let Some(offset) = at.offset else {
        return is_empty(partition).then_some(0.0).into();
    };
    // The commit may be newer than the end, which another broker has reported.
    let behind = partition
        .offsets
        .map(|it| it.end.saturating_sub(from(it, offset)));
    let lag = behind.into_iter().chain(at.unfinished).min();
    let lag = Figure::from(lag.map(|it| it.max(0) as f64));
    if group.kind == GroupKind::Share && at.unfinished.is_none() {
        lag.estimated()
    } else {
        lag
    }
}

fn is_empty(partition: &Partition) -> bool {
    partition.offsets.is_some_and(|it| it.start >= it.end)
}
