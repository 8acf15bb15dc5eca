//! Retention, compaction and the expiry of producers at once, after a jump of the clock.

use crate::manager::ReplicaManager;
use barnabas_os::clock;
use barnabas_os::tasks::{self, Tasks};

/// The most partitions that wait for the disk at the same time.
const THREADS_MAX: usize = 8;

impl ReplicaManager {
    /// Does the work that is due in all partitions. Blocks on disk I/O. A compaction ends early
    /// when `tasks` stop.
    pub fn clean_all_now(&self, tasks: &Tasks) {
        let mut partitions = self.partitions();
        partitions.retain(|it| it.reader().log_end_offset() > 0);
        tasks::for_each_on_threads(
            &partitions,
            || THREADS_MAX,
            |partition| {
                partition.expire_producers(clock::wall_ms());
                self.clean_now(partition, tasks);
                // The timers of the rounds were set before the jump.
                partition.reschedule_producer_expiry();
                partition.requeue_for_cleanup();
            },
        );
    }
}
