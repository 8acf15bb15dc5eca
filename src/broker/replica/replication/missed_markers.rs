//! Finds transactions that are open in a follower's log, although its leader may have removed their
//! marker by compaction. They would stay open for ever, or end with the outcome of a later one.
//!
//! Compaction keeps markers while a replica is out of sync. This check covers what that cannot:
//! leaders of Apache Kafka, a log from a backup, and a change of leader during a first copy.

use std::sync::Arc;

use bytes::Bytes;

use crate::partition::Partition;
use barnabas_log::producers::ActiveProducer;
use barnabas_os::{clock, tasks};
use barnabas_protocol::follower_fetch::FollowerPosition;
use barnabas_protocol::records::any_batch::AnyBatches;

impl Partition {
    /// Whether fetched batches may lack the marker of an open transaction. A transaction from
    /// `first_fetched_offset` on is safe: a leader keeps its marker longer than its records.
    pub(super) async fn misses_marker(
        self: &Arc<Self>,
        position: &FollowerPosition,
        first_fetched_offset: i64,
        batches: &Bytes,
    ) -> bool {
        let end = position.log_end_offset;
        let Some(suspects) = self.suspects(end, first_fetched_offset, batches) else {
            return false;
        };
        let this = self.clone();
        let producers = tasks::spawn_blocking(move || this.with_log(|log| log.active_producers()));
        suspects.are_among(&producers.await.unwrap_or_default())
    }

    /// `None` if no transaction that is open at `end` can have lost its marker.
    pub(crate) fn suspects(
        &self,
        end: i64,
        first_fetched_offset: i64,
        batches: &[u8],
    ) -> Option<Suspects> {
        let reader = self.reader();
        let first_open = reader.first_open_txn_offset();
        first_open.filter(|it| *it < first_fetched_offset)?;
        Some(Suspects {
            ended: markers_before_removal(batches, end)?,
            first_fetched_offset,
            expired_ms: clock::wall_ms().saturating_sub(reader.config().delete_retention_ms),
        })
    }
}

/// Describes the open transactions that may have lost their marker.
pub(crate) struct Suspects {
    first_fetched_offset: i64,
    expired_ms: i64,
    ended: Vec<i64>,
}

impl Suspects {
    /// Compaction keeps a marker for at least `delete.retention.ms`, so only an older transaction can
    /// have lost it. A transaction whose marker precedes the first removed offset is safe too.
    pub(crate) fn are_among(&self, producers: &[ActiveProducer]) -> bool {
        producers.iter().any(|it| {
            it.txn_start_offset
                .is_some_and(|it| it < self.first_fetched_offset)
                && it.last_timestamp <= self.expired_ms
                && !self.ended.contains(&it.producer_id)
        })
    }
}

/// The producers with a marker before the first place at which compaction may have removed one: a
/// missing offset or an emptied control batch. `None` if there is no such place.
fn markers_before_removal(batches: &[u8], mut next_offset: i64) -> Option<Vec<i64>> {
    let mut producers = Vec::new();
    for batch in AnyBatches::new(batches).map_while(Result::ok) {
        let header = batch.header(next_offset);
        if header.base_offset > next_offset || (header.is_control() && header.records_count == 0) {
            return Some(producers);
        }
        if header.is_control() {
            producers.push(header.producer_id);
        }
        next_offset = header.next_offset();
    }
    None
}
