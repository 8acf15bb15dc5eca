//! Decides whether a follower serves a consumer or refers it to the leader.
//!
//! | the follower | below its high watermark | at or above it |
//! |---|---|---|
//! | has not compared its log with the leader's | refers | refers |
//! | is outside the ISR | serves | refers |
//! | has had no response for `replica.lag.time.max.ms` | serves | refers |
//! | keeps pace | serves | serves |
//!
//! A follower of Apache Kafka serves in all cases, so that its consumers get empty responses for
//! minutes while the leader has records for them.

use std::sync::Arc;
use std::time::Instant;

use parking_lot::Mutex;

use super::isr::LeaderAndIsr;
use barnabas_base::NodeId;

/// What the responses of the leader have shown to a follower in one leader epoch.
#[derive(Debug)]
pub(super) struct LeaderContact {
    /// Whether the leader has accepted the end of the log since the last truncation. Until then the
    /// log may have records that an unclean election has discarded.
    pub(super) is_log_verified: bool,
    /// The start of the epoch, or the last response before `responses` changed.
    fetched_at: Instant,
    /// The responses of each fetcher whose requests include the partition. These are two while the
    /// partition changes its fetcher.
    responses: Vec<Arc<ResponseTime>>,
}

/// The time of the last response to a fetcher. Responses omit idle partitions, and count for them
/// too.
#[derive(Debug, Default)]
pub(crate) struct ResponseTime(Mutex<Option<Instant>>);

impl ResponseTime {
    pub(crate) fn set(&self, now: Instant) {
        *self.0.lock() = Some(now);
    }
}

/// A follower's refusal to serve a consumer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Referral {
    pub leader: Option<NodeId>,
    /// False while the leader may still select this follower. The request then waits as it would
    /// for records, so that the consumer does not alternate between the two brokers without a
    /// pause.
    pub is_immediate: bool,
}

impl LeaderContact {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            is_log_verified: false,
            fetched_at: now,
            responses: Vec::new(),
        }
    }

    /// Lets the responses of a fetcher count as contact with the leader from now on, or no longer
    /// if `is_served` is false.
    pub(super) fn share(&mut self, responses: &Arc<ResponseTime>, is_served: bool) {
        self.fetched_at = self.last_response();
        self.responses.retain(|it| !Arc::ptr_eq(it, responses));
        self.responses.extend(is_served.then(|| responses.clone()));
    }

    fn last_response(&self) -> Instant {
        let shared = self.responses.iter().filter_map(|it| *it.0.lock());
        shared.fold(self.fetched_at, Instant::max)
    }

    /// Returns `None` if the follower serves the consumer.
    pub(super) fn referral(
        &self,
        follower: NodeId,
        state: &LeaderAndIsr,
        has_records: bool,
        now: Instant,
    ) -> Option<Referral> {
        let is_in_sync = state.isr.contains(&follower);
        // A follower that is also cut off from the controllers never learns that it has left the
        // ISR.
        let is_cut_off = now.saturating_duration_since(self.last_response()) > state.limits.lag_max;
        let serves = self.is_log_verified && (has_records || (is_in_sync && !is_cut_off));
        (!serves).then_some(Referral {
            leader: Some(state.leader),
            is_immediate: !is_in_sync,
        })
    }
}
