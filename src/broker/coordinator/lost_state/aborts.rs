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
    /// coordinator must have begun the transaction of `producer`, and so have ended all earlier ones.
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
        let only_this =
            TransactionVerification::EndsTransactionAt(open.txn_start_offset.unwrap_or(-1));
        Box::pin(self.abort(partition, open, only_this))
            .await
            .map(|()| true)
    }

    /// Ensures that a marker ends no other transaction than its own. Returns false if the partition
    /// has that marker already.
    pub(crate) async fn prepare_marker(
        &self,
        partition: &Arc<Partition>,
        marker: Marker,
    ) -> Result<bool, ErrorCode> {
        let mut producer = marker.producer;
        // Only a marker with this time is sure to have the epoch of its records.
        producer.epoch -= i16::from(marker.decided_ms.is_none());
        if marker.commit {
            self.abort_earlier(partition, producer).await?;
        }
        match marker.decided_ms.filter(|_| marker.may_be_repeated) {
            Some(ms) => Ok(!Box::pin(is_overtaken(partition, producer, ms)).await?),
            None => Ok(true),
        }
    }

    /// Aborts this transaction of a producer, if the condition still holds.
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

/// Whether the partition has the marker with this timestamp, and a later transaction that is open.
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
