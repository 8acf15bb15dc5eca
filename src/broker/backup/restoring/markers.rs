//! The batches that a restore adds to a log or changes in it, so that no transaction stays open and
//! no aborted record becomes visible.

use bytes::Bytes;

use barnabas_base::LeaderEpoch;
use barnabas_log::producers::ActiveProducer;
use barnabas_protocol::records::any_batch::AnyBatches;
use barnabas_protocol::records::copies::empty_batch;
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
            bytes = empty_batch(self.end - 1, LeaderEpoch(self.last_epoch.max(latest)));
        }
        let free = log_end.max(self.end)..i64::MAX;
        bytes.extend(partition.with_log(|log| log.abort_markers(free, self.epoch, self.time_ms)));
        bytes
    }
}

/// Turns the marker of each transaction that began before `gap` into one that aborts it.
///
/// Lost records may include the marker that has aborted a transaction, and the next commit of its
/// producer would then make the aborted records visible. So all that are open at a gap are aborted
/// there. But a gap can have too few offsets for their markers, which leaves the others for here.
pub(super) fn abort_across_gap(partition: &Partition, gap: Option<i64>, batches: Bytes) -> Bytes {
    let Some(gap) = gap else { return batches };
    let mut open = partition.with_log(|log| log.open_transactions_below(gap));
    if open.is_empty() {
        return batches;
    }
    let mut bytes = Vec::new();
    for batch in AnyBatches::new(&batches) {
        // The log refuses these with its own error.
        let Ok(batch) = batch else { return batches };
        let header = batch.header(0);
        let is_ended = |it: &ActiveProducer| it.producer_id == header.producer_id;
        match open.iter().position(is_ended) {
            Some(at) if header.is_control() => {
                let producer = ActiveProducer {
                    epoch: header.producer_epoch,
                    ..open.swap_remove(at)
                };
                let epoch = LeaderEpoch(header.partition_leader_epoch);
                let offset = header.base_offset;
                bytes.extend(producer.abort_marker(offset, epoch, header.max_timestamp));
            }
            Some(_) | None => bytes.extend(batch.bytes()),
        }
    }
    bytes.into()
}
