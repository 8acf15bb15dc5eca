//! The markers with which a log that was copied from elsewhere ends its open transactions, since no
//! coordinator will.

use std::ops::Range;

use super::log::Log;
use super::producers::ActiveProducer;
use barnabas_base::LeaderEpoch;
use barnabas_protocol::records::build::BatchBuilder;
use barnabas_protocol::records::control::ControlRecord;

impl Log {
    /// A marker that aborts each open transaction, as far as there are free offsets.
    pub fn abort_markers(&self, free: Range<i64>, epoch: LeaderEpoch, time_ms: i64) -> Vec<u8> {
        let mut open = self.open_transactions_below(i64::MAX);
        // In a restore, every replica appends these markers by itself, so their order must be the
        // same everywhere.
        open.sort_by_key(|it| it.producer_id);
        let markers = open.iter().zip(free);
        markers
            .flat_map(|(it, offset)| it.abort_marker(offset, epoch, time_ms))
            .collect()
    }
}

impl ActiveProducer {
    /// The batch that aborts the transaction of this producer.
    pub fn abort_marker(&self, offset: i64, epoch: LeaderEpoch, time_ms: i64) -> Vec<u8> {
        let abort = ControlRecord::EndTransaction {
            committed: false,
            coordinator_epoch: self.coordinator_epoch.max(0),
        };
        let batch = BatchBuilder::new(offset).leader_epoch(epoch.0);
        let batch = batch.producer(self.producer_id, self.epoch, -1);
        let mut batch = batch.transactional().control();
        batch.append(time_ms, Some(&abort.key()), Some(&abort.value()), &[]);
        batch
            .build()
            .expect("building a batch in memory never fails")
    }
}
