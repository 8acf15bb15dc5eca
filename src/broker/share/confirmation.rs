//! The proof that this broker still leads a share partition, which every delivery needs.
//!
//! A leader that has lost contact with the controller does not learn of its successor, and its
//! state lacks the acknowledgements that the successor has confirmed. The successor first reads the
//! stored state, after which the share coordinator refuses the writes of earlier leaders. So a
//! write that begins after the arrival of a request, and succeeds, proves that no successor had
//! confirmed anything at that arrival. A read is no proof, since a replaced coordinator would
//! answer it.
//!
//! The write of the request's own acknowledgements counts. A partition with one replica needs no
//! proof.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

use super::loaded::{LoadedPartition, WriteOutcome};
use super::position::Position;
use barnabas_os::clock;

/// A fetch that has waited for longer needs a new proof.
const PROOF_AGE_MAX: Duration = Duration::from_secs(2);

/// How long a fetch that has nothing else to return waits for a slow write to prove leadership.
const SLOW_WRITE_MAX: Duration = Duration::from_secs(10);

/// The writes that prove the leadership of some share partitions.
pub struct Confirmations {
    /// The number of partitions, from the first on, for which a proof was requested if necessary.
    pub(super) count: usize,
    writes: Vec<WriteOutcome>,
}

impl Confirmations {
    /// Requests a proof for the first partitions, until these probably have `max_records` available
    /// records between them. Each proof costs a write, so the others get none yet. Only a write
    /// that begins at or after `since` counts as proof.
    pub fn request<'a>(
        partitions: impl Iterator<Item = &'a Arc<LoadedPartition>>,
        max_records: i64,
        since: Instant,
    ) -> Self {
        let mut count = 0;
        let mut writes = Vec::new();
        let mut missing = max_records;
        for partition in partitions {
            if missing <= 0 {
                break;
            }
            count += 1;
            let position = Position::of(partition, max_records).ok().flatten();
            if let Some(records @ 1..) = position.map(|it| it.offsets_left()) {
                missing -= records;
                writes.extend(partition.request_confirmation(since));
            }
        }
        Self { count, writes }
    }

    /// Waits for all writes until `deadline`. A fetch that has `nothing_else` to return then goes
    /// on waiting for the first of them. [`LoadedPartition::is_confirmed_since`] has the outcomes.
    pub(super) async fn finish(self, deadline: Instant, nothing_else: bool) {
        let count = self.writes.len();
        let mut writes = FuturesUnordered::from_iter(self.writes);
        let all = async { while writes.next().await.is_some() {} };
        let _ = clock::timeout(deadline.saturating_duration_since(clock::now()), all).await;
        if nothing_else && writes.len() == count {
            let _ = clock::timeout(SLOW_WRITE_MAX, writes.next()).await;
        }
    }
}

/// The earliest start of a write that counts as proof now, for a request that has waited.
pub(super) fn earliest_proof(arrival: Instant) -> Instant {
    let oldest = clock::now().checked_sub(PROOF_AGE_MAX);
    oldest.map_or(arrival, |it| it.max(arrival))
}
