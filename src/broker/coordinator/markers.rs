//! Writes the markers of prepared transactions to their partitions, on this broker and on others
//! (TransactionMarkerChannelManager). It retries for as long as this broker is their coordinator.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;

use super::entry::Producer;
use super::group::requests::EndOffsetTransaction;
use super::group_coordinator::GroupCoordinator;
use super::journal::{marker_batch, producer_error};
use super::leaders::LeaderConnections;
use super::lost_state;
use super::outboxes::Outboxes;
use super::remote_markers::RemoteMarker;
use super::txn::TxnMachine;
use super::txn::requests::{Event, Marker, MarkersMissing, MarkersWritten, WriteMarkers};
use barnabas_base::logging::warn;
use barnabas_base::{Backoff, DirectoryId, NodeId, TopicPartition};
use barnabas_metadata::names::GROUP_METADATA_TOPIC;
use barnabas_os::clock;
use barnabas_os::tasks::Tasks;
use barnabas_protocol::error::ErrorCode;
use barnabas_replica::TransactionVerification;
use barnabas_replica::fault::PartitionFault;
use barnabas_replica::manager::ReplicaManager;
use barnabas_replica::partition::{LeaderAppendError, Partition, commit};
use barnabas_state_machine::handle::{SendError, WeakHandle};

const LOGGER: &str = "barnabas::coordinator::markers";

/// The delay between two attempts doubles between these bounds.
const RETRY_DELAY_MIN: Duration = Duration::from_millis(2);
const RETRY_DELAY_MAX: Duration = Duration::from_millis(200);
/// A transaction is logged as delayed when its first attempt and this many more have failed.
const RETRIES_BEFORE_WARNING: u32 = 99;

/// Sends the markers of this broker's transactions, and appends markers to the partitions that it
/// leads.
pub struct MarkerWriter {
    pub(super) node: NodeId,
    pub(super) replicas: Arc<ReplicaManager>,
    pub(super) groups: Arc<GroupCoordinator>,
    pub(super) leaders: Arc<LeaderConnections>,
    pub(super) outboxes: Arc<Outboxes<RemoteMarker>>,
    pub(super) tasks: Tasks,
}

impl MarkerWriter {
    /// Writes all markers of a transaction, and then lets the state machine complete it.
    pub(super) async fn complete(
        self: Arc<Self>,
        work: WriteMarkers,
        machine: WeakHandle<TxnMachine>,
    ) {
        let WriteMarkers {
            transactional_id,
            mut marker,
            mut partitions,
        } = work;

        // Sending the marker of an inherited transaction again is normally harmless, because its
        // producer cannot begin the next one before the completion is committed. Only if that
        // record was lost must the partitions check for an earlier copy.
        if marker.may_be_repeated {
            let loss = lost_state::last_loss_of(&(self.leaders.image)(), &transactional_id);
            marker.may_be_repeated = loss.is_some();
        }
        let mut backoff = Backoff::doubling(RETRY_DELAY_MIN);
        loop {
            let missing_before = partitions.len();
            let is_retry = backoff.failures() > 0;
            partitions = self.write_all(marker, partitions, is_retry).await;
            let Some(machine) = machine.upgrade().filter(|it| !it.is_stopped()) else {
                return;
            };
            if partitions.is_empty() {
                let written = Event::MarkersWritten(MarkersWritten(transactional_id.clone()));
                // If the log refuses the record of the completion, the next iteration sends the
                // event again.
                if !matches!(machine.send(written).await, Err(SendError::Refused(_))) {
                    return;
                }
            } else if partitions.len() < missing_before {
                let missing = MarkersMissing(transactional_id.clone(), partitions.clone());
                // Only DescribeTransactions depends on this event.
                let _ = machine.send(Event::MarkersMissing(missing)).await;
            } else if backoff.failures() == RETRIES_BEFORE_WARNING {
                warn!(%transactional_id, partition = %partitions[0], "a transaction cannot end until a partition accepts its marker");
            }
            // A handle would keep the state machine of a former leader running.
            drop(machine);
            clock::sleep(backoff.next_delay(RETRY_DELAY_MAX)).await;
        }
    }

    /// Makes one attempt, and returns the partitions that still need the marker. Deleted ones do
    /// not.
    async fn write_all(
        &self,
        marker: Marker,
        partitions: Vec<TopicPartition>,
        is_retry: bool,
    ) -> Vec<TopicPartition> {
        let image = (self.leaders.image)();
        let mut by_leader: BTreeMap<NodeId, Vec<TopicPartition>> = BTreeMap::new();
        for partition in partitions {
            if let Some(known) = image.partition(&partition.topic, partition.partition) {
                by_leader.entry(known.leader).or_default().push(partition);
            }
        }
        let attempts = by_leader
            .into_iter()
            .map(|(leader, partitions)| self.write_at(leader, marker, partitions, is_retry));
        let mut remaining = join_all(attempts).await.concat();
        remaining.sort_by(Ord::cmp);
        remaining
    }

    /// Makes one attempt to write a marker to partitions that have the same leader, and returns
    /// those that still need it.
    async fn write_at(
        &self,
        leader: NodeId,
        marker: Marker,
        mut partitions: Vec<TopicPartition>,
        is_retry: bool,
    ) -> Vec<TopicPartition> {
        if leader == self.node {
            let results = join_all(partitions.iter().map(|it| self.write(it, marker))).await;
            let mut results = results.into_iter();
            partitions.retain(|_| !results.next().is_some_and(is_final));
            return partitions;
        }
        let remote = RemoteMarker {
            marker,
            partitions: partitions.clone(),
            dirs: (!is_retry).then(|| self.dirs_at(leader, &partitions)),
        };
        self.outboxes
            .send(leader, remote)
            .await
            .unwrap_or(partitions)
    }

    /// The log directories in which a broker has these partitions, as far as the metadata has them.
    fn dirs_at(&self, broker: NodeId, partitions: &[TopicPartition]) -> BTreeSet<DirectoryId> {
        let image = (self.leaders.image)();
        let dir_of = |name: &TopicPartition| {
            let partition = image.partition(&name.topic, name.partition)?;
            let position = partition.replicas.iter().position(|it| *it == broker)?;
            partition.directories.get(position).copied()
        };
        partitions.iter().filter_map(dir_of).collect()
    }

    /// Appends a marker to a partition that this broker leads, and waits until it is committed.
    /// The errors are those that Kafka's coordinator expects; after others it never completes the
    /// transaction.
    pub async fn write(&self, name: &TopicPartition, marker: Marker) -> Result<(), ErrorCode> {
        let topic = (self.leaders.image)().topics.topic_id(&name.topic);
        let partition = topic.and_then(|topic| self.replicas.partition(topic, name.partition));
        let partition = partition.ok_or(ErrorCode::UnknownTopicOrPartition)?;
        if !self.prepare_marker(&partition, marker).await? {
            return Ok(());
        }
        if marker.has_next_epoch {
            let verification = TransactionVerification::EndsEarlierEpoch;
            return self.append(&partition, marker, verification).await;
        }
        self.append(&partition, marker, TransactionVerification::NotRequired)
            .await?;
        // With transaction version 1, the next transaction has the same epoch. If a power loss took
        // this marker, the next commit marker would commit the aborted records too, so it is
        // synced.
        if !marker.commit && !Box::pin(partition.flush()).await {
            return Err(ErrorCode::KafkaStorageError);
        }
        Ok(())
    }

    /// Appends a marker and waits until it is committed, without the preparations of `write`.
    /// `verification` is the condition that the log checks as it appends.
    pub(super) async fn append(
        &self,
        partition: &Arc<Partition>,
        marker: Marker,
        verification: TransactionVerification,
    ) -> Result<(), ErrorCode> {
        let name = &partition.name;
        let timestamp = marker.decided_ms;
        let producer = Producer {
            id: marker.producer.id,
            epoch: marker.producer.epoch,
            verification,
        };
        let committed = marker.commit;
        let coordinator_epoch = marker.coordinator_epoch;
        // The group coordinator appends the marker itself, because it must also commit or discard
        // the pending offsets in memory.
        if &*name.topic == GROUP_METADATA_TOPIC {
            let end = EndOffsetTransaction {
                producer,
                coordinator_epoch,
                committed,
                timestamp,
            };
            let ended = Box::pin(self.groups.send_to_partition(name.partition, end)).await;
            let fenced = [
                ErrorCode::InvalidProducerEpoch,
                ErrorCode::TransactionCoordinatorFenced,
            ];
            return ended.map_err(|code| {
                if fenced.contains(&code) {
                    code
                } else {
                    ErrorCode::NotLeaderOrFollower
                }
            });
        }
        let epoch = partition
            .check_leader(-1)
            .map_err(retriable_error)?
            .leader_epoch;
        let batch = marker_batch(producer, committed, coordinator_epoch, timestamp);
        let end = match partition
            .append_coordinator_records(epoch, batch, verification)
            .await
        {
            Ok(end) => end,
            // The transaction has no records here, or gets its marker from the mirror's source.
            Err(LeaderAppendError::Unavailable(PartitionFault::Mirrored)) => return Ok(()),
            Err(LeaderAppendError::Unavailable(fault)) => return Err(retriable_error(fault)),
            Err(rejected) => {
                return Err(producer_error(&rejected).unwrap_or(ErrorCode::KafkaStorageError));
            }
        };
        commit::wait_until_committed_by(
            partition.clone(),
            end,
            epoch,
            clock::sleep(self.leaders.timeout),
        )
        .await
        .map_err(retriable_error)
    }
}

/// Whether a partition needs no further attempt. It never accepts the marker after a later epoch of
/// the producer has written to it.
pub(super) fn is_final(result: Result<(), ErrorCode>) -> bool {
    matches!(result, Ok(()) | Err(ErrorCode::InvalidProducerEpoch))
}

/// The WriteTxnMarkers error code for a fault of the partition. The coordinator retries after each
/// of these codes.
pub(super) fn retriable_error(fault: PartitionFault) -> ErrorCode {
    match fault {
        PartitionFault::NotEnoughReplicas => ErrorCode::NotEnoughReplicas,
        PartitionFault::NotEnoughReplicasAfterAppend => ErrorCode::NotEnoughReplicasAfterAppend,
        PartitionFault::CommitTimedOut => ErrorCode::RequestTimedOut,
        PartitionFault::NoReplica
        | PartitionFault::Deleted
        | PartitionFault::NotLeader
        | PartitionFault::FencedLeaderEpoch
        | PartitionFault::UnknownLeaderEpoch => ErrorCode::NotLeaderOrFollower,
        PartitionFault::Offline
        | PartitionFault::Mirrored
        | PartitionFault::OffsetOutOfRange
        | PartitionFault::Read(_)
        | PartitionFault::Write(_)
        | PartitionFault::Remote(_)
        | PartitionFault::Panicked => ErrorCode::KafkaStorageError,
    }
}
