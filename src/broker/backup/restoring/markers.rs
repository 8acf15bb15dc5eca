//! The batches that a restore adds to a log or changes in it, so that no transaction stays open and
//! no aborted record becomes visible.

use std::ops::Range;

use barnabas_base::LeaderEpoch;
use barnabas_protocol::records::build::BatchBuilder;
use barnabas_protocol::records::control::ControlRecord;
use barnabas_replica::partition::Partition;

/// What follows the saved batches of a log.
pub(super) struct Ending {
    pub(super) end: i64,
    pub(super) last_epoch: i32,
    /// The leader epoch and the time of the markers.
    pub(super) epoch: LeaderEpoch,
    pub(super) time_ms: i64,
}

impl Ending {
    /// The batches that end a restored log. If compaction has removed its last records, an empty
    /// batch restores the end offset, so that no offset is used twice. Then a marker aborts each
    /// open transaction.
    pub(super) fn batches(&self, partition: &Partition) -> Vec<u8> {
        let log_end = partition.reader().log_end_offset();
        let mut bytes = Vec::new();
        if log_end < self.end {
            let latest = partition.reader().latest_epoch().map_or(-1, |it| it.0);
            bytes =
                built(BatchBuilder::new(self.end - 1).leader_epoch(self.last_epoch.max(latest)));
        }
        let free = log_end.max(self.end)..i64::MAX;
        bytes.extend(abort_markers(partition, free, self.epoch, self.time_ms));
        bytes
    }
}

/// A marker that aborts each open transaction of a log, as far as there are free offsets.
pub(super) fn abort_markers(
    partition: &Partition,
    free: Range<i64>,
    epoch: LeaderEpoch,
    time_ms: i64,
) -> Vec<u8> {
    let mut bytes = Vec::new();
    let mut open = partition.with_log(|log| log.open_transactions_below(i64::MAX));
    // Every replica appends these markers by itself, so their order must be the same
    // everywhere.
    open.sort_by_key(|it| it.producer_id);
    for (it, offset) in open.into_iter().zip(free) {
        let abort = ControlRecord::EndTransaction {
            committed: false,
            coordinator_epoch: it.coordinator_epoch.max(0),
        };
        let batch =
            BatchBuilder::new(offset)
                .leader_epoch(epoch.0)
                .producer(it.producer_id, it.epoch, -1);
        let mut batch = batch.transactional().control();
        batch.append(time_ms, Some(&abort.key()), Some(&abort.value()), &[]);
        bytes.extend(built(batch));
    }
    bytes
}

pub(super) fn built(batch: BatchBuilder) -> Vec<u8> {
    batch
        .build()
        .expect("building a batch in memory never fails")
}
