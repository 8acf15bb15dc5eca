//! Background work with one job at a time for each log directory, so that a hanging disk delays
//! only its own. Work for a busy directory accumulates until its job has ended.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;

use crate::changed_partitions::{PartitionKey, WallClockMs};
use crate::manager::ReplicaManager;
use barnabas_base::DirectoryId;

/// The partitions that have to be visited again without a change, and when.
pub(super) type NextVisits = Vec<(PartitionKey, WallClockMs)>;

/// The waiting and the running jobs of all log directories. `W` is the work of one job.
#[derive(Default)]
pub(super) struct DirJobs<W> {
    waiting: BTreeMap<DirectoryId, W>,
    busy: BTreeSet<DirectoryId>,
    running: FuturesUnordered<BoxFuture<'static, (DirectoryId, NextVisits)>>,
}

impl<W: Default> DirJobs<W> {
    /// The work of the next job in a directory.
    pub(super) fn work_for(&mut self, dir: DirectoryId) -> &mut W {
        self.waiting.entry(dir).or_default()
    }

    /// Starts a job for each directory that has work and is not busy. Jobs run during
    /// [`Self::next`].
    pub(super) fn start(&mut self, job: &dyn Fn(DirectoryId, W) -> BoxFuture<'static, NextVisits>) {
        for (dir, work) in std::mem::take(&mut self.waiting) {
            if self.busy.insert(dir) {
                let job = job(dir, work);
                self.running.push(Box::pin(async move { (dir, job.await) }));
            } else {
                self.waiting.insert(dir, work);
            }
        }
    }

    /// Whether [`Self::start`] would start a job.
    pub(super) fn can_start(&self) -> bool {
        self.waiting.keys().any(|dir| !self.busy.contains(dir))
    }

    /// Waits for the end of a job; `None` if none runs.
    pub(super) async fn next(&mut self) -> Option<NextVisits> {
        let (dir, visits) = self.running.next().await?;
        self.busy.remove(&dir);
        Some(visits)
    }

    /// Waits for the running jobs, since logs must not be closed during them.
    pub(super) async fn finish(mut self) {
        while self.next().await.is_some() {}
    }
}

impl DirJobs<HashSet<PartitionKey>> {
    /// Adds each partition that still exists to the next job of its log directory.
    pub(super) fn add_partitions(&mut self, manager: &ReplicaManager, keys: HashSet<PartitionKey>) {
        for partition in keys
            .iter()
            .filter_map(|key| manager.partition(key.0, key.1))
        {
            self.work_for(partition.dir().id()).insert(partition.key());
        }
    }
}
