//! An *inquiry* asks all brokers one of two questions: which epochs and open transactions their
//! logs have for a producer, or which of some open transactions their coordinators will still end.
//! It is sent as a tagged field of a WriteTxnMarkers request without markers.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;

use crate::txn::requests::FindKnown;
use crate::txn_coordinator::TxnCoordinator;
use barnabas_base::NodeId;
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::names::TRANSACTION_STATE_TOPIC;
use barnabas_os::clock;
use barnabas_protocol::messages::txn_markers::{
    CoordinatorEpoch, Findings, Inquiry, OpenTransaction, WriteTxnMarkersRequest,
};
use barnabas_protocol::tags;
use barnabas_replica::partition::Partition;

/// How long an inquiry waits for a broker. The findings of a slower one count as incomplete.
const TIMEOUT: Duration = Duration::from_secs(1);

impl TxnCoordinator {
    /// Returns the findings of each unfenced broker, in the order of the image.
    pub(super) async fn inquire(&self, image: &MetadataImage, inquiry: Inquiry) -> Vec<Findings> {
        let request = WriteTxnMarkersRequest {
            markers: Vec::new(),
            inquiry,
        };
        let brokers = Vec::from_iter(image.alive_brokers().map(|it| it.id));
        let asked = brokers
            .iter()
            .map(|id| clock::timeout(TIMEOUT, self.ask(*id, &request)));
        let findings = join_all(asked).await.into_iter();
        findings.map(Result::unwrap_or_default).collect()
    }

    async fn ask(&self, broker: NodeId, request: &WriteTxnMarkersRequest) -> Findings {
        if broker == self.markers().node {
            return self.findings(&request.inquiry).await;
        }
        let response = Box::pin(self.markers().leaders.call(broker, request)).await;
        response.map_or_else(Findings::default, |it| {
            // Apache Kafka and earlier releases ignore the inquiry. Asking again would not help, so
            // their empty findings count as complete.
            tags::read(&it.unknown_tagged_fields, tags::FINDINGS).unwrap_or_else(|| Findings {
                is_complete: true,
                ..Findings::default()
            })
        })
    }

    /// Responds to the inquiry of a broker.
    pub async fn findings(&self, inquiry: &Inquiry) -> Findings {
        let mut partitions = self.markers().replicas.partitions();
        if inquiry.transactions.is_empty() {
            return find_producer(&partitions, inquiry.producer_id).await;
        }
        partitions.retain(|it| &*it.name.topic == TRANSACTION_STATE_TOPIC);
        partitions.sort_unstable_by_key(|it| it.key());
        let request = FindKnown(inquiry.transactions.as_slice().into());
        let results = join_all(partitions.iter().map(|it| self.find_known(it, &request))).await;
        let mut findings = Findings::default();
        for (coordinator, known) in results.into_iter().flatten() {
            findings.coordinators.push(coordinator);
            findings.known.extend(known);
        }
        findings
    }

    /// Asks the coordinator of `state`, a partition of `__transaction_state`, which transactions of
    /// the request it may still end. Returns its epoch and their positions in the request, or
    /// `None` if this broker does not lead the partition or the request fails.
    async fn find_known(
        &self,
        state: &Partition,
        request: &FindKnown,
    ) -> Option<(CoordinatorEpoch, Vec<i32>)> {
        let partition = state.name.partition;
        let epoch = state.check_leader(-1).ok()?.leader_epoch.0;
        let mut known = Vec::new();
        // An empty partition needs no state machine.
        if state.reader().log_end_offset() > 0 {
            known = self
                .send_to_partition(partition, request.clone())
                .await
                .ok()?;
        }
        // The answer is reported for this leader epoch, so it counts only if this broker was the
        // coordinator in that epoch throughout.
        state.check_leader(epoch).ok()?;
        Some((CoordinatorEpoch { partition, epoch }, known))
    }
}

/// Searches the logs of `partitions` for the highest epoch and the open transactions of a producer.
async fn find_producer(partitions: &[Arc<Partition>], producer_id: i64) -> Findings {
    let mut findings = Findings {
        is_complete: true,
        ..Findings::default()
    };
    for partition in partitions {
        // The lock of a log is usually free, so the await below seldom yields. With many
        // partitions, this loop would otherwise starve the other tasks of its thread.
        tokio::task::coop::consume_budget().await;
        let known = partition
            .with_log_async(move |log| log.producer(producer_id))
            .await;
        findings.is_complete &= known.is_ok();
        if let Ok(Some(known)) = known {
            findings.highest_epoch = findings.highest_epoch.max(known.epoch);
            if known.txn_start_offset.is_some() {
                findings.open.push(OpenTransaction {
                    producer_id,
                    epoch: known.epoch,
                    topic: partition.name.topic.clone(),
                    partition: partition.name.partition,
                });
            }
        }
    }
    findings
}
