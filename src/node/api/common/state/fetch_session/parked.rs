//! The partitions of a session that its requests skip, because the client has all their records and
//! offsets. A request then costs only the partitions that have changed.
//!
//! A partition is read again when it changes, when a request lists it, or when a request has other
//! [`ReadConditions`] than the one before.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

use barnabas_replica::partition::Partition;
use barnabas_replica::partition::idle_reads::EmptyRead;
use barnabas_replica::partition::parked_fetch::{Parking, SessionActivity};

/// All that decides the result of a read without records, apart from the partition and the position.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReadConditions {
    pub version: i16,
    pub isolation_level: i8,
    /// The id of the follower before version 15, and in later versions.
    pub replica_id: i32,
    pub replica_state_id: i32,
    /// The broker epoch of the follower.
    pub replica_epoch: i64,
    /// With an authorizer: the client's end of the connection, and the version of the ACLs.
    pub access: Option<(SocketAddr, u64)>,
    /// Whether the leader may direct the client to a follower. That depends on the fetches of
    /// followers, so no partition is parked.
    pub may_be_redirected: bool,
}

/// The parked partitions of a session, by their rank, which is their position in the reading order.
#[derive(Debug)]
pub(super) struct Parked<T> {
    partitions: BTreeMap<u64, (T, Parking)>,
    activity: Arc<SessionActivity>,
    conditions: ReadConditions,
}

impl<T> Parked<T> {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            partitions: BTreeMap::new(),
            activity: SessionActivity::new(now),
            conditions: ReadConditions::default(),
        }
    }

    /// Returns `None` if no partition is parked.
    pub(super) fn activity(&self) -> Option<Arc<SessionActivity>> {
        (!self.partitions.is_empty()).then(|| self.activity.clone())
    }

    /// Moves a partition here from those that requests read, if its replica allows that.
    pub(super) fn park(
        &mut self,
        rank: u64,
        read: &EmptyRead,
        replica: &Partition,
        active: &mut BTreeMap<u64, T>,
    ) {
        if !self.conditions.may_be_redirected
            && let Some(parking) = replica.park(read, &self.activity, rank)
            && let Some(partition) = active.remove(&rank)
        {
            self.partitions.insert(rank, (partition, parking));
        }
    }

    pub(super) fn values(&self) -> impl Iterator<Item = &T> {
        self.partitions.values().map(|(partition, _)| partition)
    }

    pub(super) fn take(&mut self, rank: u64) -> Option<(u64, T)> {
        Some((rank, self.partitions.remove(&rank)?.0))
    }

    pub(super) fn take_changed(&mut self) -> Vec<(u64, T)> {
        let changed = self.activity.take_changed().into_iter();
        changed.filter_map(|rank| self.take(rank)).collect()
    }

    /// Removes and returns the parked partitions that a new request must read: those that have
    /// changed, or all if the conditions differ. The request is recorded as a fetch of those that
    /// stay parked, so the caller must first take out the partitions that it lists or forgets.
    pub(super) fn begin_request(
        &mut self,
        conditions: ReadConditions,
        now: Instant,
    ) -> Vec<(u64, T)> {
        let mut due = self.take_changed();
        if std::mem::replace(&mut self.conditions, conditions) != conditions {
            let rest = std::mem::take(&mut self.partitions).into_iter();
            due.extend(rest.map(|(rank, (partition, _))| (rank, partition)));
        }
        self.activity.record_request(now);
        due
    }
}
