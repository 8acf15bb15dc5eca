//! The part of a partition in the verification of a transaction (KIP-890): it hands out a guard
//! before the coordinator is asked. A marker that arrives meanwhile makes the guard invalid.

use std::sync::Arc;

use super::partition::Partition;
use crate::fault::PartitionFault;
use barnabas_log::log::Log;
use barnabas_log::producers::{ActiveProducer, TransactionalWrite, VerificationGuard};
use barnabas_os::clock;

impl Partition {
    /// The state of a producer, if it has an open transaction here.
    pub async fn open_transaction_of(
        self: &Arc<Self>,
        producer_id: i64,
    ) -> Result<Option<ActiveProducer>, PartitionFault> {
        if self.reader().first_open_txn_offset().is_none() {
            return Ok(None);
        }
        let known = self.with_log_async(move |log| log.producer(producer_id));
        Ok(known.await?.filter(|it| it.txn_start_offset.is_some()))
    }

    /// Returns `None` if the transaction already has records here, and so needs no verification.
    pub async fn begin_verification(
        self: &Arc<Self>,
        write: TransactionalWrite,
        bumps_epoch: bool,
    ) -> Result<Option<VerificationGuard>, PartitionFault> {
        self.check_leader(-1)?;
        let begin =
            move |log: &mut Log| log.begin_verification(write, bumps_epoch, clock::wall_ms());
        let guard = self.with_log_async(begin).await?;
        // A verification that no batch follows expires like a producer.
        self.schedule_producer_expiry();
        Ok(guard)
    }
}
