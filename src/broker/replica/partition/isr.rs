//! The leader and the in-sync replicas (ISR) of a partition, as the controller has decided them.

use std::sync::Arc;
use std::time::Duration;

use super::config::PartitionConfig;
use super::mirror::MirrorConfig;
use barnabas_base::{LeaderEpoch, NodeId, PartitionEpoch};
use barnabas_metadata::image::topics;
use barnabas_metadata::record::{NO_LEADER, UncleanElection};

/// The leader, the epochs and the replicas of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaderAndIsr {
    pub leader: NodeId,
    pub leader_epoch: LeaderEpoch,
    pub(crate) partition_epoch: PartitionEpoch,
    pub replicas: Vec<NodeId>,
    pub isr: Vec<NodeId>,
    pub(crate) limits: IsrLimits,
    pub unclean_elections: Box<[UncleanElection]>,
    /// The link of a topic that is or was mirrored. It changes only with the leader epoch.
    pub(crate) mirror: Option<Arc<MirrorConfig>>,
}

/// The options that concern the ISR.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct IsrLimits {
    /// `min.insync.replicas` of the topic.
    pub(crate) min_in_sync: usize,
    /// `replica.lag.time.max.ms`.
    pub(crate) lag_max: Duration,
    /// Whether DeleteRecords is acknowledged only when every replica that can be elected has the
    /// new log start offset.
    pub(crate) keeps_deletions: bool,
}

impl LeaderAndIsr {
    pub(crate) fn from_registration(
        registration: &topics::Partition,
        config: &PartitionConfig,
    ) -> Self {
        Self {
            leader: registration.leader,
            leader_epoch: registration.leader_epoch,
            partition_epoch: registration.partition_epoch,
            replicas: registration.replicas.clone(),
            isr: registration.isr.clone(),
            limits: config.isr_limits,
            mirror: config.mirror.clone(),
            unclean_elections: registration.unclean_elections.clone(),
        }
    }

    /// The leader and ISR before the first metadata update.
    pub(crate) fn unknown() -> Self {
        Self {
            leader: NO_LEADER,
            leader_epoch: LeaderEpoch(-1),
            partition_epoch: PartitionEpoch(-1),
            replicas: Vec::new(),
            isr: Vec::new(),
            limits: IsrLimits::default(),
            unclean_elections: Box::default(),
            mirror: None,
        }
    }

    /// `min.insync.replicas`, but never more than there are replicas (KAFKA-15579).
    pub fn required_in_sync(&self) -> usize {
        self.limits.min_in_sync.min(self.replicas.len())
    }

    /// Whether all replicas are in the ISR. That always counts as true for a single replica, which
    /// lacks no records even while it is outside the ISR during the start of its broker.
    pub(crate) fn has_all_in_sync(&self) -> bool {
        self.replicas.len() == 1 || self.replicas.iter().all(|id| self.isr.contains(id))
    }

    /// Whether enough replicas are in sync for acks=all.
    pub fn has_min_isr(&self) -> bool {
        self.isr.len() >= self.required_in_sync()
    }
}
