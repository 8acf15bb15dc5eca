//! Periodic rounds over partitions, for retention, compaction and producer expiry. A round only
//! visits partitions that changed or whose timer has expired. No round runs while there are none.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use crate::changed_partitions::{ChangedPartitions, PartitionKey, VisitTimers, WallClockMs};
use crate::manager::ReplicaManager;
use crate::partition::Partition;
use barnabas_os::clock;
use barnabas_os::tasks::{self, Tasks};

impl ReplicaManager {
    /// Visits partitions in rounds until the task group stops, but none while no partition has
    /// changed and no timer has expired. The two durations are the minimum delay before the first
    /// round and between later rounds. `visit` may block on disk I/O. It returns the wall-clock time
    /// in milliseconds at which to visit the partition again without a change.
    pub(super) async fn run_rounds(
        self: &Arc<Self>,
        changed: &ChangedPartitions,
        tasks: &Tasks,
        (first_delay, interval): (Duration, Duration),
        visit: fn(&Partition) -> Option<WallClockMs>,
    ) {
        let mut round_at = clock::now() + first_delay;
        let mut due = VisitTimers::default();
        loop {
            tokio::select! {
                biased;
                () = tasks.stopped() => return,
                () = changed.wait_until_not_empty() => {}
                () = due.wait_for_next() => {}
            }
            tokio::select! {
                biased;
                () = tasks.stopped() => return,
                () = clock::sleep_until(round_at) => {}
            }
            let now = clock::now();
            round_at = now + interval;
            let keys = due.take_due(changed, now);
            let this = self.clone();
            let visited = tasks::spawn_blocking(move || this.visit_partitions(keys, visit)).await;
            let at = (now, clock::wall_ms());
            for (key, next_ms) in visited.unwrap_or_default() {
                due.set_timer(key, next_ms, at);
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
