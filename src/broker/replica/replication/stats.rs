//! Statistics of replication, which are computed when metrics are requested.

use std::sync::atomic::Ordering;

use crate::manager::ReplicaManager;
use barnabas_metadata::view::AssignedPartition;
use barnabas_os::clock;

/// The state of the replicas on this node. Only its leader counts a partition as under-replicated,
/// at or under the minimum ISR, or reassigning.
#[derive(Debug, Default)]
pub struct ReplicationStats {
    pub partitions: i64,
    pub offline_replicas: i64,
    pub leaders: i64,
    pub under_replicated: i64,
    pub at_min_isr: i64,
    pub under_min_isr: i64,
    pub reassigning: i64,
    /// The most committed records that a follower on this node lacks, as of its last fetch.
    pub follower_lag_max: i64,
    pub isr_expansions: u64,
    pub isr_shrinks: u64,
    pub failed_isr_updates: u64,
    /// The bytes a second that count for the replication quotas.
    pub throttled_leader_rate: f64,
    pub throttled_follower_rate: f64,
}

impl ReplicaManager {
    pub fn replication_stats(&self) -> ReplicationStats {
        let mut stats = ReplicationStats {
            isr_expansions: self.isr_changes.expansions.load(Ordering::Relaxed),
            isr_shrinks: self.isr_changes.shrinks.load(Ordering::Relaxed),
            failed_isr_updates: self.isr_changes.failures.load(Ordering::Relaxed),
            throttled_leader_rate: self.leader_quota.measured_rate(clock::now()),
            throttled_follower_rate: self.follower_quota.measured_rate(clock::now()),
            ..ReplicationStats::default()
        };
        let image = self.effective_image.borrow().clone();
        for AssignedPartition {
            topic,
            index,
            registration,
        } in image.partitions_on_broker(self.node)
        {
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
