//! How far a follower has copied the log, according to its fetches (kafka.cluster.Replica).
//!
//! A partition is *parked* while the follower's fetch session skips it because nothing has changed.
//! Each request of that session then counts as a fetch at the log end.

use std::time::{Duration, Instant};

use super::parked_fetch::{ParkedFollower, Parking};
use barnabas_base::NodeId;
use barnabas_metadata::image::brokers::Brokers;

/// The broker epoch in fetches before version 15, and an offset that no fetch has reported.
const UNKNOWN: i64 = -1;

/// A fetch of a follower whose log does not diverge from the leader's.
#[derive(Clone, Copy, Debug)]
pub struct FollowerFetch {
    pub follower: NodeId,
    pub broker_epoch: i64,
    pub log_start_offset: i64,
    /// The fetch offset: the follower has stored all records below it.
    pub log_end_offset: i64,
    pub received: Instant,
}

/// The leader's record of one follower in one leader epoch.
#[derive(Debug)]
pub(super) struct FollowerProgress {
    pub(crate) id: NodeId,
    /// The broker epoch in the last fetch.
    pub(crate) broker_epoch: i64,
    pub(crate) log_start_offset: i64,
    pub(crate) log_end_offset: i64,
    last_fetch: Option<PastFetch>,
    /// The follower has all records that the leader had at this time; `None` once it lags.
    caught_up_at: Option<Instant>,
    /// The session whose requests count as further fetches at the log end.
    parked: Option<ParkedFollower>,
    /// The broker epoch in the metadata.
    registered_epoch: i64,
    /// Whether the broker is registered and not fenced.
    pub(super) is_alive: bool,
    /// Whether the broker is in controlled shutdown.
    is_stopping: bool,
}

/// When a fetch arrived, and the leader's log end offset at that time. A later one is greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct PastFetch {
    received: Instant,
    leader_end_offset: i64,
}

impl FollowerProgress {
    pub(crate) fn new(id: NodeId) -> Self {
        Self {
            id,
            broker_epoch: UNKNOWN,
            log_start_offset: UNKNOWN,
            log_end_offset: UNKNOWN,
            last_fetch: None,
            caught_up_at: None,
            parked: None,
            registered_epoch: UNKNOWN,
            is_alive: false,
            is_stopping: false,
        }
    }

    /// Takes over the state of the follower's broker from the metadata.
    pub(super) fn update_registration(&mut self, brokers: &Brokers) {
        let broker = brokers.registration(self.id);
        let epoch = broker.map_or(UNKNOWN, |it| it.epoch);
        if epoch != self.registered_epoch && epoch != self.broker_epoch {
            // The broker has restarted, and may have lost records that it had fetched. If its new
            // process has already fetched, which can happen before the registration reaches this
            // node, the position is that of the new process and stays.
            self.forget_position();
        }
        self.registered_epoch = epoch;
        self.is_alive = broker.is_some_and(|it| !it.fenced);
        self.is_stopping = broker.is_some_and(|it| it.in_controlled_shutdown);
    }

    /// Makes the follower count as lagging until its fetches prove otherwise.
    pub(super) fn forget_position(&mut self) {
        self.log_end_offset = UNKNOWN;
        self.broker_epoch = UNKNOWN;
        self.last_fetch = None;
        self.caught_up_at = None;
        self.parked = None;
    }

    /// Gives a member of the ISR the full time for its first fetch.
    pub(super) fn presume_caught_up(&mut self, now: Instant) {
        if self.last_fetch.is_none() {
            self.caught_up_at.get_or_insert(now);
        }
    }

    /// Whether a fetch comes from an earlier process of the broker (KIP-903).
    pub(super) fn is_stale(&self, fetch: &FollowerFetch) -> bool {
        fetch.broker_epoch != UNKNOWN && fetch.broker_epoch < self.registered_epoch
    }

    /// Stores the position of a fetch, and updates the time at which the follower was last caught
    /// up.
    pub(super) fn record_fetch(&mut self, fetch: &FollowerFetch, leader_end_offset: i64) {
        self.unpark();
        // Under constant appends a follower never reaches the current end. It keeps pace if it
        // reaches the end as of its previous fetch.
        let this_fetch = Some(PastFetch {
            received: fetch.received,
            leader_end_offset,
        });
        let mut fetches = [this_fetch, self.last_fetch].into_iter().flatten();
        let reached = fetches.find(|it| fetch.log_end_offset >= it.leader_end_offset);
        self.caught_up_at = self.caught_up_at.max(reached.map(|it| it.received));
        self.last_fetch = this_fetch;
        self.broker_epoch = fetch.broker_epoch;
        self.log_start_offset = fetch.log_start_offset;
        self.log_end_offset = fetch.log_end_offset;
    }

    /// Lets each further request of a fetch session count as a repetition of `fetch`, which is at
    /// the log end. Returns false, and does nothing, unless `fetch` is the recorded position.
    pub(super) fn park(&mut self, fetch: &FollowerFetch, parking: &Parking) -> bool {
        let is_recorded = !self.is_lagging()
            && self.broker_epoch == fetch.broker_epoch
            && self.log_start_offset == fetch.log_start_offset
            && self.log_end_offset == fetch.log_end_offset;
        if is_recorded {
            self.unpark();
            self.parked = Some(parking.for_leader());
        }
        is_recorded
    }

    /// Ends the parking. The last request of the session that has skipped the unchanged partition
    /// counts as a fetch at the log end.
    fn unpark(&mut self) {
        if let Some(at) = self.parked.take().map(|it| it.fetched_at()) {
            self.caught_up_at = self.caught_up_at.max(Some(at));
            let skipping = PastFetch {
                received: at,
                leader_end_offset: self.log_end_offset,
            };
            self.last_fetch = self.last_fetch.max(Some(skipping));
        }
    }

    fn parked_fetch_time(&self) -> Option<Instant> {
        self.parked.as_ref().map(ParkedFollower::fetched_at)
    }

    /// Marks the follower as lagging if it lacks records and has not caught up for `lag_max`.
    pub(crate) fn check_lag(&mut self, leader_end_offset: i64, lag_max: Duration, now: Instant) {
        // As in Kafka, a follower that has all records is in sync, however long ago it has fetched.
        if self.log_end_offset != leader_end_offset {
            self.unpark();
            self.caught_up_at
                .take_if(|at| now.saturating_duration_since(*at) > lag_max);
        }
    }

    pub(super) fn caught_up_at(&self) -> Option<Instant> {
        self.caught_up_at.max(self.parked_fetch_time())
    }

    pub(super) fn has_fetched_within(&self, span: Duration, now: Instant) -> bool {
        let recorded = self.last_fetch.map(|it| it.received);
        let latest = recorded.max(self.parked_fetch_time());
        latest.is_some_and(|at| now.saturating_duration_since(at) <= span)
    }

    pub(super) fn is_lagging(&self) -> bool {
        self.caught_up_at.is_none()
    }

    /// Whether the follower keeps pace and the controller would accept it in the ISR (KIP-841).
    pub(super) fn is_isr_candidate(&self) -> bool {
        let is_registered = [UNKNOWN, self.registered_epoch].contains(&self.broker_epoch);
        !self.is_lagging() && self.is_alive && !self.is_stopping && is_registered
    }
}
