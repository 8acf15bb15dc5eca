//! The counts of tiered storage, for the metrics with Kafka's names (RemoteStorageMetrics).

use std::collections::BTreeMap;
use std::ops::AddAssign;
use std::sync::Arc;
use std::time::Duration;

/// What is counted for each topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Counter {
    CopyBytes,
    CopyRequests,
    CopyErrors,
    FetchBytes,
    FetchRequests,
    FetchErrors,
    DeleteRequests,
    DeleteErrors,
    /// The searches of followers for the end of the remote part.
    ResumeRequests,
    ResumeErrors,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts([u64; Counter::ResumeErrors as usize + 1]);

impl Counts {
    pub fn get(&self, counter: Counter) -> u64 {
        self.0[counter as usize]
    }
}

#[derive(Clone, Debug, Default)]
pub struct Traffic {
    /// Includes the topics that are deleted.
    pub total: Counts,
    pub by_topic: BTreeMap<Arc<str>, Counts>,
}

impl Traffic {
    pub(crate) fn add(&mut self, topic: &str, counter: Counter, amount: u64) {
        self.total.0[counter as usize] += amount;
        self.by_topic.entry(topic.into()).or_default().0[counter as usize] += amount;
    }
}

/// How crowded the cache of remote records is.
#[derive(Clone, Copy, Debug)]
pub struct CacheStats {
    pub readers: usize,
    /// The evictions of records that a reader had not finished.
    pub early_evictions: u64,
}

/// A number of segments, and their bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Amount {
    pub segments: u64,
    pub bytes: u64,
}

impl FromIterator<u64> for Amount {
    fn from_iter<I: IntoIterator<Item = u64>>(sizes: I) -> Self {
        sizes.into_iter().fold(Self::default(), |sum, size| Self {
            segments: sum.segments + 1,
            bytes: sum.bytes + size,
        })
    }
}

/// The state of one tiered partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PartitionStats {
    /// The finished copies, also those that overlap or wait for their deletion.
    pub remote: Amount,
    /// How long the last round took to add up their sizes, which are in memory.
    pub size_computation: Duration,
    /// The closed local segments without a copy. This is read from the log, so it also grows while
    /// an upload hangs.
    pub copy_lag: Amount,
    /// The part of the copy lag that `remote.copy.lag.ms` and `remote.copy.lag.bytes` do not
    /// explain.
    pub overdue_bytes: u64,
    /// The copies below the log start offset whose objects are not deleted yet.
    pub delete_lag: Amount,
}

impl AddAssign for Amount {
    fn add_assign(&mut self, other: Self) {
        self.segments += other.segments;
        self.bytes += other.bytes;
    }
}

impl AddAssign for PartitionStats {
    fn add_assign(&mut self, other: Self) {
        self.remote += other.remote;
        self.size_computation += other.size_computation;
        self.copy_lag += other.copy_lag;
        self.overdue_bytes += other.overdue_bytes;
        self.delete_lag += other.delete_lag;
    }
}
