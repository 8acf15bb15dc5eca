//! Statistics of replication, which are computed when metrics are requested.

use std::sync::atomic::Ordering;

use crate::os::clock;
use crate::replica::manager::ReplicaManager;

/// The state of the replicas on this node. Only its leader counts a partition as under-replicated,
/// at or under the minimum ISR, or reassigning.
#[derive(Debug, Default)]
pub(crate) struct ReplicationStats {
    pub(crate) partitions: i64,
    pub(crate) offline_replicas: i64,
    pub(crate) leaders: i64,
    pub(crate) under_replicated: i64,
    pub(crate) at_min_isr: i64,
    pub(crate) under_min_isr: i64,
    pub(crate) reassigning: i64,
    /// The most committed records that a follower on this node lacks, as of its last fetch.
    pub(crate) follower_lag_max: i64,
    pub(crate) isr_expansions: u64,
    pub(crate) isr_shrinks: u64,
    pub(crate) failed_isr_updates: u64,
    /// The bytes a second that count for the replication quotas.
    pub(crate) throttled_leader_rate: f64,
    pub(crate) throttled_follower_rate: f64,
}

impl ReplicaManager {
    pub(crate) fn replication_stats(&self) -> ReplicationStats {
        let mut stats = ReplicationStats {
            isr_expansions: self.isr_changes.expansions.load(Ordering::Relaxed),
            isr_shrinks: self.isr_changes.shrinks.load(Ordering::Relaxed),
            failed_isr_updates: self.isr_changes.failures.load(Ordering::Relaxed),
            throttled_leader_rate: self.leader_quota.measured_rate(clock::now()),
            throttled_follower_rate: self.follower_quota.measured_rate(clock::now()),
            ..ReplicationStats::default()
        };
        let image = self.effective_image.borrow().clone();
        for (topic, index, registration) in image.partitions_on_broker(self.node) {
            stats.partitions += 1;
            let partition = self.partition(topic.id, index);
            let Some(partition) = partition.filter(|it| !it.is_offline()) else {
                stats.offline_replicas += 1;
                continue;
            };
            let state = partition.leader_and_isr();
            if state.leader != self.node {
                let committed = partition.leader_high_watermark.load(Ordering::Relaxed);
                let lag = committed.saturating_sub(partition.reader().log_end_offset());
                stats.follower_lag_max = stats.follower_lag_max.max(lag);
                continue;
            }
            let in_sync = state.isr.len();
            let is_complete = in_sync + registration.adding.len() >= state.replicas.len();
            stats.leaders += 1;
            stats.under_replicated += i64::from(!is_complete);
            stats.at_min_isr += i64::from(in_sync == state.required_in_sync());
            stats.under_min_isr += i64::from(!state.has_min_isr());
            stats.reassigning += i64::from(registration.is_reassigning());
        }
        stats
    }
}
