//! Tracks transactions during log compaction: which batches were aborted, and when a transaction
//! marker is no longer needed (org.apache.kafka.storage.internals.log.CleanedTransactionMetadata).

use std::collections::{BTreeMap, HashMap, HashSet};

use crate::index::txn_index::AbortedTxn;
use crate::producers::EndTxnMarker;
use barnabas_protocol::records::batch::BatchHeader;

/// The transactions in the part of the log that has been read.
#[derive(Debug, Default)]
pub(crate) struct CleanedTxns {
    /// Aborted transactions that start after the current offset, by first and last offset.
    ahead: BTreeMap<(i64, i64), AbortedTxn>,
    /// The current aborted transaction of each producer.
    aborted: HashMap<i64, CurrentAbort>,
    /// Producers with a committed transaction of which a batch is left.
    committed: HashSet<i64>,
}

/// An aborted transaction whose marker has not been read yet.
#[derive(Debug)]
struct CurrentAbort {
    txn: AbortedTxn,
    /// Whether any batch of the transaction has been read.
    has_batches: bool,
}

/// Whether compaction keeps a transaction marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MarkerDecision {
    /// Batches of the transaction are left. An aborted transaction also stays in the transaction
    /// index.
    Keep(Option<AbortedTxn>),
    /// No batch of the transaction is left.
    Obsolete,
}

impl CleanedTxns {
    /// Adds aborted transactions of a segment that is about to be read.
    pub(crate) fn add_aborted(&mut self, aborted: impl IntoIterator<Item = AbortedTxn>) {
        for one in aborted {
            self.ahead.insert((one.first_offset, one.last_offset), one);
        }
    }

    /// Records that a data batch was read, and returns whether its transaction was aborted.
    pub(crate) fn on_data_batch(&mut self, header: &BatchHeader) -> bool {
        self.advance_to(header.last_offset());
        if !header.is_transactional() {
            return false;
        }
        match self.aborted.get_mut(&header.producer_id) {
            Some(current) => {
                current.has_batches = true;
                true
            }
            None => {
                self.committed.insert(header.producer_id);
                false
            }
        }
    }

    /// Decides whether to keep a control batch. `marker` is `None` if the batch is empty or has
    /// another kind of control record.
    pub(crate) fn on_control_batch(
        &mut self,
        header: &BatchHeader,
        marker: Option<EndTxnMarker>,
    ) -> MarkerDecision {
        self.advance_to(header.last_offset());
        let id = header.producer_id;

        // A marker must stay for as long as a batch of its transaction does, because consumers need
        // it to end that transaction. A compaction removes aborted batches, but their marker
        // becomes obsolete only in the next one, which no longer sees any of them. An empty control
        // batch is a marker whose record an earlier compaction has removed.
        let (kept, aborted) = match marker {
            None if header.records_count == 0 => (false, None),
            None => (true, None),
            Some(EndTxnMarker {
                committed: true, ..
            }) => (self.committed.remove(&id), None),
            Some(EndTxnMarker {
                committed: false, ..
            }) => match self.aborted.remove(&id) {
                Some(current) if current.has_batches => (true, Some(current.txn)),
                Some(_) | None => (false, None),
            },
        };
        if kept {
            MarkerDecision::Keep(aborted)
        } else {
            MarkerDecision::Obsolete
        }
    }

    /// Makes the aborted transactions that start at or below `offset` the current ones of their
    /// producers.
    fn advance_to(&mut self, offset: i64) {
        while let Some(next) = self.ahead.first_entry() {
            if next.key().0 > offset {
                return;
            }
            let aborted = next.remove();
            self.aborted
                .entry(aborted.producer_id)
                .or_insert(CurrentAbort {
                    txn: aborted,
                    has_batches: false,
                });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::MarkerDecision::{Keep, Obsolete};
    use super::*;
    use crate::testkit::{marker_batch, producer_batch};
    use barnabas_protocol::records::batch::Batch;

    /// The ids of two producers. The other numbers in these tests are offsets.
    const ANN: i64 = 1;
    const BOB: i64 = 2;

    fn header_at(offset: i64, batch: &[u8]) -> BatchHeader {
        let mut header = Batch::parse(batch).unwrap().header;
        header.base_offset = offset;
        header
    }

    fn data(id: i64, offset: i64) -> BatchHeader {
        header_at(offset, &producer_batch(id).transactional().records(1))
    }

    fn commit(txns: &mut CleanedTxns, id: i64, offset: i64) -> MarkerDecision {
        end(txns, id, offset, true)
    }

    fn abort(txns: &mut CleanedTxns, id: i64, offset: i64) -> MarkerDecision {
        end(txns, id, offset, false)
    }

    fn end(txns: &mut CleanedTxns, id: i64, offset: i64, committed: bool) -> MarkerDecision {
        let header = header_at(offset, &marker_batch(id, committed));
        let marker = EndTxnMarker {
            committed,
            coordinator_epoch: 1,
        };
        txns.on_control_batch(&header, Some(marker))
    }

    fn aborted(id: i64, first: i64, last: i64) -> AbortedTxn {
        AbortedTxn {
            producer_id: id,
            first_offset: first,
            last_offset: last,
            last_stable_offset: last + 1,
        }
    }

    #[test]
    fn a_marker_is_obsolete_once_its_batches_are_removed() {
        let mut txns = CleanedTxns::default();
        txns.add_aborted([aborted(ANN, 0, 2), aborted(ANN, 6, 7)]);
        assert!(txns.on_data_batch(&data(ANN, 0)));
        assert!(!txns.on_data_batch(&data(BOB, 1)));
        assert_eq!(abort(&mut txns, 1, 2), Keep(Some(aborted(ANN, 0, 2))));
        // The next transaction of the same producer is committed.
        assert!(!txns.on_data_batch(&data(ANN, 3)));
        assert_eq!(commit(&mut txns, 1, 4), Keep(None));
        assert_eq!(commit(&mut txns, 2, 5), Keep(None));
        // Only the marker is left of the producer's third transaction.
        assert_eq!(abort(&mut txns, 1, 7), Obsolete);
        assert_eq!(commit(&mut txns, 2, 8), Obsolete);
    }

    #[test]
    fn an_empty_control_batch_is_obsolete_and_an_unknown_one_kept() {
        let mut txns = CleanedTxns::default();
        let mut header = header_at(0, &marker_batch(1, true));
        assert_eq!(txns.on_control_batch(&header, None), Keep(None));
        header.records_count = 0;
        assert_eq!(txns.on_control_batch(&header, None), Obsolete);
    }
}
