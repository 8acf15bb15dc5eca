//! Periodic rounds over partitions, for retention, compaction and producer expiry. A round only
//! visits partitions that changed or whose timer has expired. No round runs while there are none.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;

use super::dir_jobs::{DirJobs, NextVisits};
use crate::changed_partitions::{
    BothClocks, ChangedPartitions, PartitionKey, VisitTimers, WallClockMs,
};
use crate::manager::ReplicaManager;
use crate::partition::Partition;
use barnabas_base::DirectoryId;
use barnabas_os::clock;
use barnabas_os::tasks::{self, Tasks};

/// Creates the job that visits the given partitions of one log directory.
type RoundJob<'a> =
    dyn Fn(DirectoryId, HashSet<PartitionKey>) -> BoxFuture<'static, NextVisits> + Sync + 'a;

/// The shortest time before the first round, and between two rounds.
#[derive(Clone, Copy)]
pub(super) struct RoundDelays {
    pub(super) first: Duration,
    pub(super) between: Duration,
}

impl ReplicaManager {
    /// Visits partitions in rounds until the task group stops. No round runs while no partition has
    /// changed and no timer has expired. `visit` may block on disk I/O. It returns the wall-clock
    /// time in milliseconds at which to visit the partition again without a change.
    pub(super) async fn run_rounds(
        self: &Arc<Self>,
        changed: &ChangedPartitions,
        tasks: &Tasks,
        delays: RoundDelays,
        visit: fn(&Partition) -> Option<WallClockMs>,
    ) {
        let job = |_, keys| -> BoxFuture<'static, _> {
            let this = self.clone();
            let visited = tasks::spawn_blocking(move || this.visit_partitions(keys, visit));
            Box::pin(async { visited.await.unwrap_or_default() })
        };
        self.run_job_rounds(changed, tasks, delays.first, &|| delays.between, &job)
            .await;
    }

    /// Like [`Self::run_rounds`], with one job for the partitions of each directory. `interval` is
    /// called again whenever the options change.
    pub(super) async fn run_job_rounds(
        &self,
        changed: &ChangedPartitions,
        tasks: &Tasks,
        first_delay: Duration,
        interval: &(dyn Fn() -> Duration + Sync),
        job: &RoundJob<'_>,
    ) {
        let first_at = clock::now() + first_delay;
        let mut last_at = None;
        let mut due = VisitTimers::default();
        let mut jobs = DirJobs::default();
        loop {
            let has_leftovers = jobs.can_start();
            let round_at = last_at.map_or(first_at, |last| last + interval());

            // A round needs both work and the end of the pause. This future is dropped whenever
            // another branch below is ready. That loses nothing, because it only waits, and the
            // partitions are taken from the queue in its branch.
            let round = async {
                tokio::select! {
                    biased;
                    () = async {}, if has_leftovers => {}
                    () = changed.wait_until_not_empty() => {}
                    () = due.wait_for_next() => {}
                }
                clock::sleep_until(round_at).await;
            };
            tokio::select! {
                biased;
                () = tasks.stopped() => return jobs.finish().await,
                Some(visits) = jobs.next() => {
                    let at = BothClocks {
                        monotonic: clock::now(),
                        wall_ms: clock::wall_ms(),
                    };
                    // A round during the job may have dropped the timer of a removed partition.
                    for (key, next_ms) in visits {
                        if self.partition(key.0, key.1).is_some() {
                            due.set_timer(key, next_ms, at);
                        }
                    }
                }
                () = changed.options_changed.notified() => {}
                () = round => {
                    last_at = Some(clock::now());
                    jobs.add_partitions(self, due.take_due(changed, clock::now()));
                    jobs.start(job);
                }
            }
        }
    }

    fn visit_partitions(
        &self,
        keys: HashSet<PartitionKey>,
        visit: fn(&Partition) -> Option<WallClockMs>,
    ) -> Vec<(PartitionKey, WallClockMs)> {
        let visit = |key: PartitionKey| {
            let partition = self.partition(key.0, key.1)?;
            Some((key, visit(&partition)?))
        };
        keys.into_iter().filter_map(visit).collect()
    }
}
