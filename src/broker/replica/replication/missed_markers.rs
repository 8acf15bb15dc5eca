//! Finds transactions that are open in a follower's log, although its leader may have removed their
//! marker by compaction. They would stay open for ever, or end with the outcome of a later one.
//!
//! Compaction keeps markers while a replica is out of sync. This check covers what that cannot:
//! leaders of Apache Kafka, a log from a backup, and a change of leader during a first copy.

use std::sync::Arc;

use bytes::Bytes;

use crate::partition::Partition;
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
        let reader = self.reader();
        let end = position.log_end_offset;
        let is_earlier = |offset: i64| offset < first_fetched_offset;
        if !reader.first_open_txn_offset().is_some_and(is_earlier) {
            return false;
        }
        let Some(ended) = markers_before_removal(batches, end) else {
            return false;
        };
        let expired_ms = clock::wall_ms().saturating_sub(reader.config().delete_retention_ms);
        let this = self.clone();
        let producers = tasks::spawn_blocking(move || this.with_log(|log| log.active_producers()));

        // Compaction keeps a marker for at least `delete.retention.ms`, so only an older
        // transaction can have lost it. A transaction whose marker precedes the first removed
        // offset is safe too.
        producers.await.unwrap_or_default().iter().any(|it| {
            it.txn_start_offset.is_some_and(is_earlier)
                && it.last_timestamp <= expired_ms
                && !ended.contains(&it.producer_id)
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
