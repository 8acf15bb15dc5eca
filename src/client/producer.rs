//! Writes records to the partitions of a topic, with the guarantees of an idempotent producer.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use bytes::Bytes;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    InitProducerIdRequest, MetadataResponse, ProduceRequest, ProducerId, TopicName,
};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::cluster::{Cluster, Target};
use super::error::ClientError;
use barnabas_base::logging::warn;
use barnabas_base::murmur2::murmur2;
use barnabas_base::varint;
use barnabas_os::{clock, random};
use barnabas_protocol::error::ErrorCode;
use barnabas_protocol::records::batch::{Batch, HEADER_LEN, add_sequence};
use barnabas_protocol::records::build::BatchBuilder;
use barnabas_protocol::records::compress::Compression;
use barnabas_protocol::records::record::Records;

const LOGGER: &str = "barnabas::client::producer";

const BACKOFF: Duration = Duration::from_millis(100);

/// Maximum size in bytes of the length, attributes, timestamp and offset of a record.
const RECORD_OVERHEAD_MAX: usize = 21;

/// How a producer writes.
#[derive(Clone, Copy, Debug)]
pub struct ProducerOptions {
    /// The number of replicas that must acknowledge a batch: 0, 1, or -1 for all in sync.
    pub acks: i16,
    /// Whether batches have a producer id, by which a broker recognizes a repeated one.
    pub is_idempotent: bool,
    pub compression: Compression,
    /// The size in bytes at which a batch is complete, as `batch.size`.
    pub batch_bytes: usize,
    /// The time after which a batch is given up, as `delivery.timeout.ms`.
    pub delivery_timeout: Duration,
    /// The time to wait for the metadata of the topic, as `max.block.ms`.
    pub max_block: Duration,
}

/// The headers of a record: names and values, which may be null.
pub type Headers = Vec<(String, Option<Vec<u8>>)>;

/// A record to write.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewRecord {
    pub key: Option<Vec<u8>>,
    pub value: Option<Vec<u8>>,
    pub headers: Headers,
}

impl NewRecord {
    /// The maximum size of a batch with only this record, as Java's producer computes it before it
    /// knows the offset and the timestamp.
    pub fn size_upper_bound(&self) -> u64 {
        let nullable = |bytes: Option<&[u8]>| bytes.map_or(1, sized);
        let headers = self.headers.iter();
        let headers =
            headers.map(|(key, value)| sized(key.as_bytes()) + nullable(value.as_deref()));
        let fields = nullable(self.key.as_deref()) + nullable(self.value.as_deref()) + 1;
        let size = HEADER_LEN + RECORD_OVERHEAD_MAX + fields + headers.sum::<usize>();
        size as u64
    }
}

/// The size of bytes with their length.
fn sized(bytes: &[u8]) -> usize {
    let length = i32::try_from(bytes.len()).unwrap_or(i32::MAX);
    varint::signed_len(length) + bytes.len()
}

/// The records of one batch that could not be written, and the reason.
#[derive(Debug)]
pub struct FailedBatch {
    pub records_count: i32,
    pub error: ErrorCode,
    pub message: Option<String>,
}

/// Writes to one topic. Records wait in batches until [`Producer::flush`].
#[derive(Debug)]
pub struct Producer {
    topic: String,
    topic_id: Uuid,
    options: ProducerOptions,
    /// The producer id and epoch; `None` until a write needs them.
    identity: Option<(i64, i16)>,
    partitions: Vec<Partition>,
    /// The partition for records without a key. It changes with each complete batch.
    sticky_partition: usize,
}

#[derive(Debug)]
struct Partition {
    leader: i32,
    next_sequence: i32,
    batch: BatchBuilder,
}

impl Producer {
    /// Finds the partitions of the topic, which the broker may create.
    pub async fn start(
        cluster: &mut Cluster,
        topic: &str,
        options: ProducerOptions,
    ) -> Result<Result<Self, ErrorCode>, ClientError> {
        let metadata = match wait_for_topic(cluster, topic, options.max_block).await? {
            Ok(metadata) => metadata,
            Err(code) => return Ok(Err(code)),
        };
        let mut producer = Self {
            topic: topic.to_owned(),
            topic_id: Uuid::nil(),
            options,
            identity: None,
            partitions: Vec::new(),
            sticky_partition: 0,
        };
        producer.update_leaders(&metadata);
        producer.change_sticky_partition();
        Ok(Ok(producer))
    }

    fn update_leaders(&mut self, metadata: &MetadataResponse) {
        let Some(topic) = metadata.topics.first() else {
            return;
        };
        self.topic_id = topic.topic_id;
        for listed in &topic.partitions {
            let index = usize::try_from(listed.partition_index).unwrap_or_default();
            while self.partitions.len() <= index {
                self.partitions.push(Partition {
                    leader: -1,
                    next_sequence: 0,
                    batch: self.new_batch(),
                });
            }
            self.partitions[index].leader = listed.leader_id.0;
        }
    }

    fn new_batch(&self) -> BatchBuilder {
        BatchBuilder::new(0).compression(self.options.compression)
    }

    fn change_sticky_partition(&mut self) {
        let available: Vec<usize> = (0..self.partitions.len())
            .filter(|index| self.partitions[*index].leader >= 0)
            .collect();
        if !available.is_empty() {
            let chosen = random::random_below(available.len() as u64);
            self.sticky_partition = available[usize::try_from(chosen).unwrap_or_default()];
        }
    }

    pub fn topic(&self) -> &str {
        &self.topic
    }

    /// Adds a record to the batch of its partition. Returns true if that batch is complete, so that
    /// [`Self::flush`] should follow.
    pub fn append(&mut self, record: &NewRecord) -> bool {
        let index = match &record.key {
            Some(key) => {
                let positive = usize::try_from(murmur2(key) & 0x7fff_ffff).unwrap_or_default();
                positive % self.partitions.len()
            }
            None => self.sticky_partition,
        };
        let headers = record.headers.iter();
        let headers: Vec<(&[u8], Option<&[u8]>)> = headers
            .map(|(key, value)| (key.as_bytes(), value.as_deref()))
            .collect();
        let batch = &mut self.partitions[index].batch;
        let now_ms = clock::wall_ms();
        batch.append(
            now_ms,
            record.key.as_deref(),
            record.value.as_deref(),
            &headers,
        );
        let is_complete = batch.size() >= self.options.batch_bytes;
        if is_complete && record.key.is_none() {
            self.change_sticky_partition();
        }
        is_complete
    }

    /// Writes all batches. Returns those that were given up.
    pub async fn flush(&mut self, cluster: &mut Cluster) -> Result<Vec<FailedBatch>, ClientError> {
        self.ensure_identity(cluster).await?;
        let mut failed = Vec::new();
        let mut waiting = BTreeMap::new();
        for index in 0..self.partitions.len() {
            if self.partitions[index].batch.records_count() > 0 {
                let next = self.new_batch();
                let batch = std::mem::replace(&mut self.partitions[index].batch, next);
                self.encode_next(index, [batch].into(), &mut waiting, &mut failed);
            }
        }
        let deadline = clock::now() + self.options.delivery_timeout;
        loop {
            self.send(cluster, &mut waiting, &mut failed, deadline)
                .await?;
            if waiting.is_empty() {
                break;
            }
            // Only errors need a pause and other leaders, not the next part of a split batch.
            if waiting.values().any(|batches| batches.was_tried) {
                clock::sleep(BACKOFF).await;
                let metadata = cluster.metadata(Some(&[&self.topic])).await?;
                self.update_leaders(&metadata);
            }
        }
        if !failed.is_empty() {
            // A batch that was given up may have been written. Later sequence numbers would then be
            // out of order, so they begin anew with another producer id.
            self.identity = None;
        }
        Ok(failed)
    }

    /// Gets a producer id if records wait for one.
    async fn ensure_identity(&mut self, cluster: &mut Cluster) -> Result<(), ClientError> {
        let has_records = |partition: &Partition| partition.batch.records_count() > 0;
        let lacks_identity = self.options.is_idempotent && self.identity.is_none();
        if lacks_identity && self.partitions.iter().any(has_records) {
            self.identity = new_identity(cluster).await?;
            for partition in &mut self.partitions {
                partition.next_sequence = 0;
            }
        }
        Ok(())
    }

    /// Encodes the first of `batches`, and makes them the waiting ones of a partition.
    fn encode_next(
        &self,
        index: usize,
        mut batches: VecDeque<BatchBuilder>,
        waiting: &mut BTreeMap<usize, WaitingBatches>,
        failed: &mut Vec<FailedBatch>,
    ) {
        while let Some(mut batch) = batches.pop_front() {
            let records_count = batch.records_count();
            if let Some((id, epoch)) = self.identity {
                batch = batch.producer(id, epoch, self.partitions[index].next_sequence);
            }
            match batch.build() {
                Ok(bytes) => {
                    let first = WaitingBatches {
                        records_count,
                        bytes: bytes.into(),
                        was_tried: false,
                        rest: batches,
                    };
                    waiting.insert(index, first);
                    return;
                }
                Err(error) => failed.push(FailedBatch {
                    records_count,
                    error: ErrorCode::CorruptMessage,
                    message: Some(error.to_string()),
                }),
            }
        }
    }

    /// Sends the first waiting batch of each partition once, and keeps those that must be sent again.
    async fn send(
        &mut self,
        cluster: &mut Cluster,
        waiting: &mut BTreeMap<usize, WaitingBatches>,
        failed: &mut Vec<FailedBatch>,
        deadline: Instant,
    ) -> Result<(), ClientError> {
        let mut by_leader: BTreeMap<i32, Vec<PartitionProduceData>> = BTreeMap::new();
        for (index, batches) in waiting.iter_mut() {
            batches.was_tried = true;
            let data = PartitionProduceData::default()
                .with_index(i32::try_from(*index).unwrap_or_default())
                .with_records(Some(batches.bytes.clone()));
            let leader = self.partitions[*index].leader;
            by_leader.entry(leader).or_default().push(data);
        }
        for (leader, partitions) in by_leader {
            if leader < 0 && clock::now() < deadline {
                continue;
            }
            let indexes: Vec<i32> = partitions.iter().map(|partition| partition.index).collect();
            // Versions before 13 have the name of the topic, later ones its id.
            let topic = TopicProduceData::default()
                .with_name(TopicName(StrBytes::from_string(self.topic.clone())))
                .with_topic_id(self.topic_id)
                .with_partition_data(partitions);
            let request = ProduceRequest::default()
                .with_acks(self.options.acks)
                .with_timeout_ms(cluster.request_timeout_ms())
                .with_topic_data(vec![topic]);
            let target = Target::Broker(leader);
            let sent = match self.options.acks {
                0 => cluster.send_only(target, &request).await.map(|()| None),
                _ => cluster
                    .call_once(target, &request, i16::MAX)
                    .await
                    .map(Some),
            };
            let response = match sent {
                // The batches wait for the next leader.
                Err(error) if error.is_unreachable() && clock::now() < deadline => continue,
                sent => sent?,
            };
            let Some(response) = response else {
                for index in indexes {
                    self.finish(index, (ErrorCode::None, None), waiting, failed);
                }
                continue;
            };
            let topics = response.responses.iter();
            for partition in topics.flat_map(|topic| &topic.partition_responses) {
                let code = ErrorCode::from_code(partition.error_code);
                let code = code.unwrap_or(ErrorCode::UnknownServerError);
                if !is_retriable(code) || clock::now() >= deadline {
                    let message = partition.error_message.as_ref().map(ToString::to_string);
                    self.finish(partition.index, (code, message), waiting, failed);
                }
            }
        }
        Ok(())
    }

    /// Handles the final result of the first waiting batch of a partition.
    fn finish(
        &mut self,
        index: i32,
        (code, message): (ErrorCode, Option<String>),
        waiting: &mut BTreeMap<usize, WaitingBatches>,
        failed: &mut Vec<FailedBatch>,
    ) {
        let index = usize::try_from(index).unwrap_or_default();
        let Some(mut done) = waiting.remove(&index) else {
            return;
        };
        // A retry whose first attempt was written is not an error.
        if matches!(code, ErrorCode::None | ErrorCode::DuplicateSequenceNumber) {
            let next_sequence = &mut self.partitions[index].next_sequence;
            *next_sequence = add_sequence(*next_sequence, done.records_count);
        } else if code == ErrorCode::MessageTooLarge
            && let Some((first, second)) = self.split(&done)
        {
            done.rest.push_front(second);
            done.rest.push_front(first);
        } else {
            failed.push(FailedBatch {
                records_count: done.records_count,
                error: code,
                message,
            });
        }
        self.encode_next(index, done.rest, waiting, failed);
    }

    /// Divides the records of a batch that is too large among two; `None` for a single record.
    fn split(&self, batches: &WaitingBatches) -> Option<(BatchBuilder, BatchBuilder)> {
        let half = batches.records_count / 2;
        if half == 0 {
            return None;
        }
        let batch = Batch::parse(&batches.bytes).ok()?;
        let records = Records::decompress(&batch, u64::MAX).ok()?;
        let (mut first, mut second) = (self.new_batch(), self.new_batch());
        for (record, position) in records.iter().zip(0..) {
            let record = record.ok()?;
            let timestamp = batch.header.record_timestamp(record.timestamp_delta);
            match position < half {
                true => first.append_record(position, timestamp, &record),
                false => second.append_record(position - half, timestamp, &record),
            }
        }
        Some((first, second))
    }
}

/// The batches of a partition that are not acknowledged yet, in order.
#[derive(Debug)]
struct WaitingBatches {
    /// The number of records in the first batch.
    records_count: i32,
    /// The encoded first batch.
    bytes: Bytes,
    was_tried: bool,
    /// The batches behind it, which a split leaves.
    rest: VecDeque<BatchBuilder>,
}

/// Gets a producer id and epoch; `None` if the user may not have one.
async fn new_identity(cluster: &mut Cluster) -> Result<Option<(i64, i16)>, ClientError> {
    let request = InitProducerIdRequest::default()
        .with_transactional_id(None)
        .with_producer_id(ProducerId(-1))
        .with_producer_epoch(-1);
    // A broker without a block of ids, as after its start, has to ask the controller first.
    let temporary = [
        ErrorCode::CoordinatorLoadInProgress,
        ErrorCode::CoordinatorNotAvailable,
        ErrorCode::NotCoordinator,
    ];
    let may_pass = |code| temporary.contains(&code) || is_retriable(code);
    let mut retries = cluster.retries();
    loop {
        let response = cluster.call(Target::Any, &request).await?;
        match ErrorCode::check(response.error_code) {
            Ok(()) => return Ok(Some((response.producer_id.0, response.producer_epoch))),
            // This user may write to no topic, and the error of the write names the topic.
            Err(ErrorCode::ClusterAuthorizationFailed) => return Ok(None),
            Err(code) if may_pass(code) && retries.wait().await => {}
            // Without an id, a repeated batch would be stored twice.
            Err(code) => {
                let message = code.message().to_owned();
                return Err(ClientError::Refused { code, message });
            }
        }
    }
}

/// Whether the same batch may be accepted later, perhaps by another broker.
fn is_retriable(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::LeaderNotAvailable
            | ErrorCode::NotLeaderOrFollower
            | ErrorCode::UnknownTopicOrPartition
            | ErrorCode::UnknownTopicId
            | ErrorCode::RequestTimedOut
            | ErrorCode::NetworkException
            | ErrorCode::NotEnoughReplicas
            | ErrorCode::NotEnoughReplicasAfterAppend
            | ErrorCode::KafkaStorageError
            | ErrorCode::FencedLeaderEpoch
            | ErrorCode::UnknownLeaderEpoch
    )
}

/// Waits until the topic has partitions; the broker may create it.
async fn wait_for_topic(
    cluster: &mut Cluster,
    topic: &str,
    limit: Duration,
) -> Result<Result<MetadataResponse, ErrorCode>, ClientError> {
    let deadline = clock::now() + limit;
    loop {
        let metadata = cluster.metadata_with(Some(&[topic]), true).await?;
        let code = metadata.topics.first().map_or(0, |found| found.error_code);
        let code = ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError);
        if code == ErrorCode::None {
            return Ok(Ok(metadata));
        }
        if !is_retriable(code) || clock::now() >= deadline {
            return Ok(Err(code));
        }
        warn!("Error while fetching metadata: {{{topic}={code}}}");
        clock::sleep(BACKOFF).await;
    }
}
