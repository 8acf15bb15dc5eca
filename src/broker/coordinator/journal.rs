//! The journal of a coordinator's state machine: a partition of an internal topic that this node
//! leads.

use std::marker::PhantomData;
use std::sync::Arc;

use bytes::Bytes;

use super::entry::{Header, JournalEntry, OwnHeader, Producer, StoredRecord};
use super::failover::FailoverRoom;
use barnabas_base::LeaderEpoch;
use barnabas_base::logging::error;
use barnabas_log::marker_search::CLOCK_DIFFERENCE_MAX_MS;
use barnabas_os::clock;
use barnabas_protocol::error::ErrorCode;
use barnabas_protocol::records::batch::HEADER_LEN;
use barnabas_protocol::records::build::BatchBuilder;
use barnabas_protocol::records::compress::Compression;
use barnabas_protocol::records::control::ControlRecord;
use barnabas_replica::fault::PartitionFault;
use barnabas_replica::partition::{LeaderAppendError, Partition, commit};
use barnabas_replica::{ProducerFault, RejectionReason, TransactionVerification};
use barnabas_state_machine::journal::{CommitFuture, Journal, LeadershipLost, NotAppended};

const LOGGER: &str = "barnabas::coordinator::journal";

/// The base sequence of transaction markers (`RecordBatch.NO_SEQUENCE`).
const NO_SEQUENCE: i32 = -1;

/// The base sequence of every batch of transactional records: these records are not numbered.
const FIRST_SEQUENCE: i32 = 0;

/// The maximum number of bytes that a record adds to a batch in addition to its key and value.
const RECORD_OVERHEAD: usize = 32;

/// A partition as the journal of a state machine in one leader epoch.
pub(super) struct PartitionJournal<R> {
    pub(super) partition: Arc<Partition>,
    epoch: LeaderEpoch,
    compression: Compression,
    /// The memory that this state machine reserves for the failure of another broker.
    room: FailoverRoom,
    records: PhantomData<fn(R)>,
}

impl<R: StoredRecord + Send + Sync + 'static> Journal for PartitionJournal<R> {
    type Record = JournalEntry<R>;

    fn end_offset(&self) -> i64 {
        self.partition.reader().log_end_offset()
    }

    fn try_append(
        &mut self,
        records: &[JournalEntry<R>],
        is_divisible: bool,
    ) -> Option<Result<usize, NotAppended>> {
        let (batch, count) = match self.build_batch(records, is_divisible) {
            Ok(built) => built,
            Err(refused) => return Some(Err(refused)),
        };
        let partition = &self.partition;
        let appended = partition.try_append_coordinator_records(
            self.epoch,
            &batch,
            verification_of(records),
        )?;
        Some(
            appended
                .map_err(|why| self.not_appended(&why))
                .map(|()| count),
        )
    }

    async fn append(
        &mut self,
        records: &[JournalEntry<R>],
        is_divisible: bool,
    ) -> Result<usize, NotAppended> {
        let (batch, count) = self.build_batch(records, is_divisible)?;
        let appended =
            self.partition
                .append_coordinator_records(self.epoch, batch, verification_of(records));
        appended.await.map_err(|why| self.not_appended(&why))?;
        Ok(count)
    }

    fn note_state(&mut self, bytes: usize) {
        self.room.update(&self.partition, bytes);
    }

    fn committed(&mut self) -> CommitFuture {
        let end = self.end_offset();
        if matches!(self.partition.is_committed(end, self.epoch), Ok(true))
            && !self.partition.needs_flush_before_response(end)
        {
            return Box::pin(std::future::ready(Ok(())));
        }
        let partition = self.partition.clone();
        let epoch = self.epoch;
        Box::pin(async move {
            let committed = commit::wait_until_committed(&partition, end, epoch).await;
            committed.map_err(|_| LeadershipLost)
        })
    }
}

impl<R: StoredRecord> PartitionJournal<R> {
    pub(super) fn new(
        partition: Arc<Partition>,
        epoch: LeaderEpoch,
        compression: Compression,
    ) -> Self {
        Self {
            partition,
            epoch,
            compression,
            room: FailoverRoom::default(),
            records: PhantomData,
        }
    }

    /// Builds a batch and returns it with the number of its records. If `is_divisible` is set, the
    /// records may be spread over several batches, and this one may have only the first ones.
    fn build_batch(
        &self,
        records: &[JournalEntry<R>],
        is_divisible: bool,
    ) -> Result<(Bytes, usize), NotAppended> {
        // Records that must stay together are never split here. They may still fit once they are
        // compressed, and otherwise the log refuses them.
        let size_max = if is_divisible {
            batch_bytes_max(&self.partition)
        } else {
            usize::MAX
        };
        let (batch, count) = build_batch(records, size_max, self.compression);
        if count < records.len() && !is_divisible {
            debug_assert!(
                false,
                "records of several producers do not fit into one batch"
            );
            return Err(NotAppended::Refused(ErrorCode::UnknownServerError));
        }
        Ok((batch, count))
    }

    /// Converts the error of an append to what the state machine must do: refuse the request, or
    /// stop because its leader epoch has ended.
    fn not_appended(&self, why: &LeaderAppendError) -> NotAppended {
        if let Some(code) = producer_error(why) {
            return NotAppended::Refused(code);
        }
        match why {
            LeaderAppendError::Rejected(rejection) => {
                let partition = &self.partition.name;
                error!(%partition, ?rejection, "the log rejected records of a coordinator");
                NotAppended::Refused(ErrorCode::UnknownServerError)
            }

            // Only the end of this leader epoch discards the state machine. After any other failure
            // its state is still valid, because records are replayed only once they are appended.
            LeaderAppendError::Unavailable(_)
                if self.partition.check_leader(self.epoch.0).is_err() =>
            {
                NotAppended::LeadershipLost
            }
            LeaderAppendError::Unavailable(fault) => NotAppended::Refused(client_error(fault)),
        }
    }
}

/// The error code for a client whose records were refused. Clients retry
/// COORDINATOR_LOAD_IN_PROGRESS and stay connected to the coordinator. Apache Kafka returns
/// NOT_COORDINATOR for a full disk and COORDINATOR_NOT_AVAILABLE for too few replicas in sync:
/// librdkafka then searches the coordinator, sends no heartbeats meanwhile, and may lose its
/// partitions.
pub(super) fn client_error(fault: &PartitionFault) -> ErrorCode {
    match fault {
        PartitionFault::NotEnoughReplicas
        | PartitionFault::CommitTimedOut
        | PartitionFault::Write(_)
        | PartitionFault::Offline => ErrorCode::CoordinatorLoadInProgress,
        PartitionFault::NoReplica
        | PartitionFault::Deleted
        | PartitionFault::Mirrored
        | PartitionFault::NotLeader
        | PartitionFault::FencedLeaderEpoch
        | PartitionFault::UnknownLeaderEpoch
        | PartitionFault::NotEnoughReplicasAfterAppend
        | PartitionFault::OffsetOutOfRange
        | PartitionFault::Read(_)
        | PartitionFault::Remote(_)
        | PartitionFault::Panicked => ErrorCode::UnknownServerError,
    }
}

/// The error code for records or a marker that the state of their producer does not allow.
pub(super) fn producer_error(why: &LeaderAppendError) -> Option<ErrorCode> {
    if let LeaderAppendError::Rejected(rejection) = why
        && let RejectionReason::Producer(fault) = rejection.reason
    {
        return Some(match fault {
            ProducerFault::StaleEpoch => ErrorCode::InvalidProducerEpoch,
            ProducerFault::OutOfOrderSequence | ProducerFault::FirstBatchAwaited => {
                ErrorCode::OutOfOrderSequenceNumber
            }
            ProducerFault::InvalidTransactionState => ErrorCode::InvalidTxnState,
            ProducerFault::FencedCoordinator => ErrorCode::TransactionCoordinatorFenced,
        });
    }
    None
}

/// The current size limit of a batch in this partition.
pub(super) fn batch_bytes_max(partition: &Partition) -> usize {
    let config = partition.reader().config();
    let segment = usize::try_from(config.segment_bytes).unwrap_or(usize::MAX);
    config.max_message_bytes.min(segment)
}

/// The size of a batch with only this record. The result is exact if it exceeds `limit`, and an
/// upper bound otherwise.
pub(super) fn record_batch_bytes(
    record: &impl StoredRecord,
    limit: usize,
    compression: Compression,
) -> usize {
    let key = record.key();
    let value = record.value();
    let headers = record.headers();
    let headers = Vec::from_iter(headers.iter().map(OwnHeader::borrowed));
    let bytes = HEADER_LEN + record_bytes(&key, value.as_deref(), &headers);
    if bytes <= limit {
        return bytes;
    }
    let mut batch = BatchBuilder::new(0).compression(compression);
    batch.append(clock::wall_ms(), Some(&key), value.as_deref(), &headers);
    finish(batch).len()
}

/// An upper bound for the size of a record in a batch.
fn record_bytes(key: &[u8], value: Option<&[u8]>, headers: &[Header<'_>]) -> usize {
    let bytes = |key: &[u8], value: Option<&[u8]>| {
        key.len() + value.map_or(0, <[u8]>::len) + RECORD_OVERHEAD
    };
    let header_bytes = headers.iter().map(|(name, value)| bytes(name, *value));
    bytes(key, value) + header_bytes.sum::<usize>()
}

/// Builds a batch of the first entries, and returns it with their number. All records of a batch
/// have the same producer, and the end of a transaction has a batch of its own. The batch is larger
/// than `size_max` only if its first record is.
fn build_batch<R: StoredRecord>(
    entries: &[JournalEntry<R>],
    size_max: usize,
    compression: Compression,
) -> (Bytes, usize) {
    let now_ms = clock::wall_ms();
    let producer = match entries.first() {
        Some(JournalEntry::Transactional(producer, _)) => Some(*producer),
        Some(JournalEntry::Record(_)) | None => None,
        Some(JournalEntry::EndTransaction {
            producer,
            committed,
            coordinator_epoch,
            timestamp,
        }) => {
            return (
                marker_batch(*producer, *committed, *coordinator_epoch, *timestamp),
                1,
            );
        }
    };
    let batch = producer.map(|producer| transactional_batch(producer, FIRST_SEQUENCE));
    let mut batch = batch
        .unwrap_or_else(|| BatchBuilder::new(0))
        .compression(compression);
    let mut count = 0;
    for entry in entries {
        let record = match entry {
            JournalEntry::Record(record) if producer.is_none() => record,
            JournalEntry::Transactional(of, record) if Some(*of) == producer => record,
            JournalEntry::Record(_)
            | JournalEntry::Transactional(..)
            | JournalEntry::EndTransaction { .. } => break,
        };
        let key = record.key();
        let value = record.value();
        let headers = record.headers();
        let headers = Vec::from_iter(headers.iter().map(OwnHeader::borrowed));
        if count > 0 && batch.size() + record_bytes(&key, value.as_deref(), &headers) > size_max {
            break;
        }
        batch.append(now_ms, Some(&key), value.as_deref(), &headers);
        count += 1;
    }
    (finish(batch), count)
}

/// The batch that ends a transaction in one partition.
pub fn marker_batch(
    producer: Producer,
    committed: bool,
    coordinator_epoch: i32,
    timestamp: Option<i64>,
) -> Bytes {
    let control = ControlRecord::EndTransaction {
        committed,
        coordinator_epoch,
    };
    let mut batch = transactional_batch(producer, NO_SEQUENCE).control();
    let mut record_ms = clock::wall_ms();
    if let Some(base_ms) = timestamp {
        batch = batch.base_timestamp(base_ms);
        // The base timestamp identifies the marker (see `lost_state`), and comes from the
        // coordinator's clock. Retention and the expiry of producers use the timestamp of the
        // record, so that keeps this broker's time if the two differ too much.
        if base_ms.abs_diff(record_ms) <= CLOCK_DIFFERENCE_MAX_MS {
            record_ms = base_ms;
        }
    }
    batch.append(record_ms, Some(&control.key()), Some(&control.value()), &[]);
    finish(batch)
}

/// What the log must check before it appends a batch that begins with the first of `entries`.
fn verification_of<R>(entries: &[JournalEntry<R>]) -> TransactionVerification {
    match entries.first() {
        Some(
            JournalEntry::Transactional(producer, _)
            | JournalEntry::EndTransaction { producer, .. },
        ) => producer.verification,
        Some(JournalEntry::Record(_)) | None => TransactionVerification::NotRequired,
    }
}

fn transactional_batch(producer: Producer, base_sequence: i32) -> BatchBuilder {
    BatchBuilder::new(0)
        .producer(producer.id.0, producer.epoch, base_sequence)
        .transactional()
}

fn finish(batch: BatchBuilder) -> Bytes {
    let batch = batch.build();
    Bytes::from(batch.expect("building a batch in memory never fails"))
}

#[cfg(test)]
mod tests {
    use super::super::group::records::{GroupRecord, OffsetCommitKey, OffsetCommitValue};
    use super::*;
    use crate::testkit::{NODE_ID, OFFSETS_TOPIC_ID, TestGroupNode};
    use barnabas_base::ProducerId;
    use barnabas_metadata::record::PartitionChangeRecord;
    use barnabas_protocol::records::batch::Batch;
    use barnabas_protocol::records::batch::Batches;
    use barnabas_protocol::records::compress::Codec;
    use barnabas_protocol::records::record::Records;

    const PRODUCER: Producer = Producer {
        verification: TransactionVerification::NotRequired,
        id: ProducerId(9),
        epoch: 2,
    };

    fn commit(partition: i32) -> GroupRecord {
        let key = OffsetCommitKey {
            group: "g".into(),
            topic: "t".into(),
            partition,
        };
        let value = OffsetCommitValue {
            metadata: "m".repeat(100).into(),
            ..OffsetCommitValue::default()
        };
        GroupRecord::OffsetCommit(key, Some(value))
    }

    /// Decodes the records of a batch.
    fn read(bytes: &Bytes) -> Vec<GroupRecord> {
        let batch = Batch::parse(bytes).unwrap();
        batch.check_crc().unwrap();
        let records = Records::decompress(&batch, 1 << 20).unwrap();
        let record = |it: barnabas_protocol::records::record::Record<'_>| {
            GroupRecord::decode(it.key.unwrap(), it.value)
                .unwrap()
                .unwrap()
        };
        records.iter().map(|it| record(it.unwrap())).collect()
    }

    /// Builds batches until all entries are in one.
    fn all_batches(mut entries: &[JournalEntry<GroupRecord>], size_max: usize) -> Vec<Bytes> {
        let mut built = Vec::new();
        while !entries.is_empty() {
            let (batch, count) = build_batch(entries, size_max, Compression::default());
            built.push(batch);
            entries = &entries[count..];
        }
        built
    }

    #[tokio::test]
    async fn a_journal_appends_nothing_after_its_epoch_even_if_this_node_leads_again() {
        let mut node = TestGroupNode::start(&[]);
        let partition = node.replicas.partition(OFFSETS_TOPIC_ID, 0).unwrap();
        let mut journal = PartitionJournal::new(partition, LeaderEpoch(0), Compression::default());
        let entries = [JournalEntry::Record(commit(0))];
        assert!(matches!(journal.append(&entries, false).await, Ok(1)));
        let election = PartitionChangeRecord {
            topic_id: OFFSETS_TOPIC_ID,
            partition_id: 0,
            leader: NODE_ID,
            ..Default::default()
        };
        let (image, changes) = node.apply_metadata(&[election.into()]);
        node.replicas.apply_metadata_changes(&image, &changes);
        let appended = journal.append(&entries, false).await;
        assert!(matches!(appended, Err(NotAppended::LeadershipLost)));
        assert_eq!(journal.end_offset(), 1);
    }

    #[test]
    fn a_batch_takes_as_many_records_as_fit() {
        let all: Vec<_> = (0..100).map(commit).collect();
        let entries: Vec<_> = all.iter().cloned().map(JournalEntry::Record).collect();
        let built = all_batches(&entries, 2000);
        assert!(built.len() > 5);
        assert!(built.iter().all(|batch| batch.len() <= 2000));
        let again: Vec<_> = built.iter().flat_map(read).collect();
        assert_eq!(again, all);
        // A single record has its batch whatever its size.
        assert_eq!(all_batches(&entries[..2], 10).len(), 2);
    }

    #[test]
    fn the_size_of_a_record_is_the_size_of_its_compressed_batch() {
        let record = commit(0);
        let size = |limit, compression| record_batch_bytes(&record, limit, compression);
        let exact = all_batches(&[JournalEntry::Record(record.clone())], 1)[0].len();
        assert_eq!(size(exact - 1, Compression::default()), exact);
        assert!(size(exact - 1, Codec::Gzip.into()) < exact);
        // Records that fit uncompressed are not compressed to measure them.
        assert!(size(1 << 20, Codec::Gzip.into()) >= exact);
    }

    #[test]
    fn transactional_records_get_their_own_batches_and_an_end_marker() {
        let entries = [
            JournalEntry::Record(commit(0)),
            JournalEntry::Transactional(PRODUCER, commit(1)),
            JournalEntry::Transactional(PRODUCER, commit(2)),
            JournalEntry::EndTransaction {
                timestamp: None,
                producer: PRODUCER,
                coordinator_epoch: 4,
                committed: true,
            },
            JournalEntry::Record(commit(3)),
        ];
        let built = all_batches(&entries, 1 << 20);
        let header = |batch: &Bytes| {
            let header = Batch::parse(batch).unwrap().header;
            let kind = (header.is_transactional(), header.is_control());
            (header.records_count, header.producer_id, kind)
        };
        let expected = [
            (1, -1, (false, false)),
            (2, 9, (true, false)),
            (1, 9, (true, true)),
            (1, -1, (false, false)),
        ];
        assert_eq!(built.iter().map(header).collect::<Vec<_>>(), expected);
    }

    #[test]
    fn a_late_marker_has_the_time_of_its_decision_but_is_not_old() {
        let now_ms = clock::wall_ms();
        let bytes = marker_batch(PRODUCER, true, 0, Some(now_ms - 600_000));
        let header = Batches::new(&bytes).next().unwrap().unwrap().header;
        assert_eq!(header.base_timestamp, now_ms - 600_000);
        assert!(header.max_timestamp >= now_ms);
    }
}
