//! The proof that this broker still leads a share partition, which every delivery needs.
//!
//! A leader that has lost contact with the controller does not learn of its successor, and its state
//! lacks the acknowledgements that the successor has confirmed. The successor first reads the stored
//! state, after which the share coordinator refuses the writes of earlier leaders. So a write that
//! begins after the arrival of a request, and succeeds, proves that no successor had confirmed
//! anything at that arrival. A read is no proof, since a replaced coordinator would answer it.
//!
//! The write of the request's own acknowledgements counts. A partition with one replica needs no proof.

use std::sync::Arc;
use std::time::Instant;

use futures_util::future::join_all;

use super::loaded::{CONFIRMATION_WAIT_MAX, LoadedPartition, WriteOutcome};
use super::position::Position;
use crate::os::clock;

/// The writes that prove the leadership of some share partitions.
pub(crate) struct Confirmations {
    /// The number of partitions, from the first on, for which a proof was requested if necessary.
    pub(super) count: usize,
    writes: Vec<WriteOutcome>,
}

impl Confirmations {
    /// Requests a proof for as many of the partitions as are likely to have `max_records`.
    pub(crate) fn request<'a>(
        partitions: impl Iterator<Item = &'a Arc<LoadedPartition>>,
        max_records: i64,
        arrival: Instant,
    ) -> Self {
        let (mut count, mut writes, mut missing) = (0, Vec::new(), max_records);
        for partition in partitions {
            if missing <= 0 {
                break;
            }
            count += 1;
            let position = Position::of(partition, max_records).ok().flatten();
            if let Some(records @ 1..) = position.map(|it| it.offsets_left()) {
                missing -= records;
                writes.extend(partition.request_confirmation(arrival));
            }
        }
        Self { count, writes }
    }

    /// Waits for the writes. [`LoadedPartition::is_confirmed_since`] has their outcomes.
    pub(super) async fn finish(self) {
        if !self.writes.is_empty() {
            let _ = clock::timeout(CONFIRMATION_WAIT_MAX, join_all(self.writes)).await;
        }
    }
}
