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

#[cfg(test)]
mod tests {
    use super::*;
    use barnabas_log::testkit::{batch, marker_batch};
    use barnabas_protocol::records::build::BatchBuilder;

    fn at(base_offset: i64, batch: &[u8]) -> Vec<u8> {
        [&base_offset.to_be_bytes()[..], &batch[8..]].concat()
    }

    #[test]
    fn only_an_old_transaction_from_before_the_fetches_can_have_lost_its_marker() {
        let suspects = Suspects {
            first_fetched_offset: 10,
            expired_ms: 5000,
            ended: vec![8],
        };
        let producer = |producer_id, txn_start_offset, last_timestamp| ActiveProducer {
            producer_id,
            epoch: 0,
            last_sequence: 0,
            last_timestamp,
            coordinator_epoch: 0,
            txn_start_offset,
        };
        let mut producers = vec![
            producer(5, None, 5000),
            producer(6, Some(10), 5000),
            producer(7, Some(9), 5001),
            producer(8, Some(9), 5000),
        ];
        assert!(!suspects.are_among(&producers));
        producers.push(producer(9, Some(9), 5000));
        assert!(suspects.are_among(&producers));
    }

    #[test]
    fn markers_count_up_to_the_first_gap_or_emptied_marker() {
        let records = at(10, &batch(2, 1));
        let marker = |offset, producer| at(offset, &marker_batch(producer, true));
        let emptied = BatchBuilder::new(13).producer(8, 0, -1).transactional();
        let emptied = emptied.control().build().unwrap();
        let empty_records = BatchBuilder::new(13).build().unwrap();
        let followed_by = |next: &[u8]| {
            let batches = [&records[..], &marker(12, 7), next, &marker(14, 9)].concat();
            markers_before_removal(&batches, 10)
        };
        assert_eq!(followed_by(&marker(13, 8)), None);
        assert_eq!(followed_by(&empty_records), None);
        assert_eq!(followed_by(&[]), Some(vec![7]));
        assert_eq!(followed_by(&emptied), Some(vec![7]));
        assert_eq!(markers_before_removal(&records, 9), Some(vec![]));
    }
}
