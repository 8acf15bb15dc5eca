//! Aborts a transaction that has lost its marker, before a later one can commit its records.

use std::sync::Arc;

use crate::markers::{MarkerWriter, retriable_error};
use crate::txn::requests::{Marker, ProducerEpoch};
use barnabas_base::ProducerId;
use barnabas_base::logging::warn;
use barnabas_protocol::error::ErrorCode;
use barnabas_replica::partition::Partition;
use barnabas_replica::{ActiveProducer, TransactionVerification};

const LOGGER: &str = "barnabas::coordinator::lost_state::aborts";

impl MarkerWriter {
    /// Aborts the open transaction of an earlier epoch, and returns whether there was one. The
    /// coordinator must have begun the transaction of `producer`, and so have ended all earlier
    /// ones.
    pub async fn abort_earlier(
        &self,
        partition: &Arc<Partition>,
        producer: ProducerEpoch,
    ) -> Result<bool, ErrorCode> {
        let open = partition.open_transaction_of(producer.id.0).await;
        let Some(open) = open
            .map_err(retriable_error)?
            .filter(|it| it.epoch < producer.epoch)
        else {
            return Ok(false);
        };

        // The lookup and the append are separate steps. This condition lets the log refuse the
        // marker if the transaction has ended in between, so it cannot abort a later one.
        let only_this =
            TransactionVerification::EndsTransactionAt(open.txn_start_offset.unwrap_or(-1));
        Box::pin(self.abort(partition, open, only_this))
            .await
            .map(|()| true)
    }

    /// Prepares a partition for a marker, so that it ends only its own transaction. Returns `false`
    /// if the partition already has that marker, and must not get it again.
    pub(crate) async fn prepare_marker(
        &self,
        partition: &Arc<Partition>,
        marker: Marker,
    ) -> Result<bool, ErrorCode> {
        let mut producer = marker.producer;
        // Find the epoch of the transaction's records. With transaction version 2, the marker has
        // the next epoch. Only a marker with `decided_ms` is known to be of version 1, so for all
        // others the lower epoch is assumed, which can never abort the transaction itself.
        producer.epoch -= i16::from(marker.decided_ms.is_none());
        // A commit marker would also commit the records of an earlier transaction whose abort
        // marker was lost, so those are aborted first.
        if marker.commit {
            self.abort_earlier(partition, producer).await?;
        }
        match marker.decided_ms.filter(|_| marker.may_be_repeated) {
            Some(ms) => Ok(!Box::pin(is_overtaken(partition, producer, ms)).await?),
            None => Ok(true),
        }
    }

    /// Appends an abort marker for an open transaction. The log checks `condition` as it appends;
    /// if that fails, the transaction has ended or gone on, and nothing is done.
    pub(super) async fn abort(
        &self,
        partition: &Arc<Partition>,
        open: ActiveProducer,
        condition: TransactionVerification,
    ) -> Result<(), ErrorCode> {
        let id = ProducerId(open.producer_id);
        let epoch = open.epoch;
        let marker = Marker {
            producer: ProducerEpoch { id, epoch },
            commit: false,
            coordinator_epoch: open.coordinator_epoch.max(0),
            has_next_epoch: false,
            decided_ms: None,
            may_be_repeated: false,
        };
        let start_offset = open.txn_start_offset.unwrap_or(-1);
        match self.append(partition, marker, condition).await {
            Ok(()) => warn!(
                partition = %partition.name, producer_id = id.0, start_offset,
                "aborted a transaction that its coordinator would never end"
            ),
            Err(ErrorCode::InvalidProducerEpoch) => {}
            Err(code) => return Err(code),
        }
        Ok(())
    }
}

/// Whether the partition already has the marker with this timestamp, and the producer has opened
/// its next transaction since. A second copy of the marker would then end that one. Without an open
/// transaction, a second copy is harmless.
async fn is_overtaken(
    partition: &Arc<Partition>,
    producer: ProducerEpoch,
    timestamp: i64,
) -> Result<bool, ErrorCode> {
    partition.check_leader(-1).map_err(retriable_error)?;
    let open = partition.open_transaction_of(producer.id.0).await;
    if open.map_err(retriable_error)?.is_none() {
        return Ok(false);
    }
    let log = partition.reader().clone();
    let found = partition
        .run_blocking_search(move || log.has_marker((producer.id.0, producer.epoch), timestamp));
    found.await.map_err(retriable_error)
}
