//! Reads records from partitions: finds their leaders or a replica in the consumer's rack, fetches,
//! and returns records in order.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::join_all;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{BrokerId, FetchRequest, ListOffsetsRequest, TopicName};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::cluster::{Cluster, Target};
use super::connection::Connection;
use super::error::ClientError;
use barnabas_base::logging::{info, warn};
use barnabas_base::order::CollectTree;
use barnabas_os::clock;
use barnabas_protocol::error::ErrorCode;
use barnabas_protocol::records::any_batch::{AnyBatch, AnyBatches};
use barnabas_protocol::records::batch::{Batch, TimestampType};
use barnabas_protocol::records::control::ControlRecord;
use barnabas_protocol::records::record::Records;

const LOGGER: &str = "barnabas::client::consumer";

/// The timestamps that stand for the first and for the next offset in ListOffsets.
pub const EARLIEST: i64 = -2;
pub const LATEST: i64 = -1;

/// The time to wait before a partition without a leader is looked up again.
const BACKOFF: Duration = Duration::from_millis(100);

/// Maximum size in bytes of the decompressed records of a batch.
const DECOMPRESSED_BYTES_MAX: u64 = 1 << 31;

/// A partition by topic name and index.
pub(crate) type PartitionKey = (String, i32);

/// Whether records of open and aborted transactions are returned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IsolationLevel {
    ReadUncommitted,
    ReadCommitted,
}

/// How a consumer reads; the defaults are those of Kafka's consumer.
#[derive(Clone, Debug)]
pub struct ConsumerOptions {
    pub isolation_level: IsolationLevel,
    /// `EARLIEST` or `LATEST`: where to start without a valid position; `None` to fail.
    pub offset_reset: Option<i64>,
    pub fetch_min_bytes: i32,
    pub fetch_max_wait_ms: i32,
    pub fetch_max_bytes: i32,
    pub max_partition_fetch_bytes: i32,
    /// `client.rack`; empty for none.
    pub rack: String,
    /// How long the consumer reads from a preferred replica before it asks the leader again.
    pub metadata_max_age_ms: u64,
}

impl Default for ConsumerOptions {
    fn default() -> Self {
        Self {
            isolation_level: IsolationLevel::ReadUncommitted,
            offset_reset: Some(LATEST),
            fetch_min_bytes: 1,
            fetch_max_wait_ms: 500,
            fetch_max_bytes: 50 << 20,
            max_partition_fetch_bytes: 1 << 20,
            rack: String::new(),
            metadata_max_age_ms: 300_000,
        }
    }
}

/// The next offset to read from a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NextOffset {
    pub offset: i64,
    /// The leader epoch of the record before it; `None` if no record was read.
    pub leader_epoch: Option<i32>,
}

impl NextOffset {
    /// An offset and its epoch as in requests and responses, where -1 stands for none.
    pub fn new(offset: i64, leader_epoch: i32) -> Option<Self> {
        (offset >= 0).then_some(Self {
            offset,
            leader_epoch: (leader_epoch >= 0).then_some(leader_epoch),
        })
    }
}

/// A record that was read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReceivedRecord {
    pub topic: String,
    pub partition: i32,
    pub offset: i64,
    /// The epoch of the leader that has written the record; -1 for records from before Kafka 0.11.
    pub leader_epoch: i32,
    pub timestamp: i64,
    /// `None` for records from before Kafka 0.10, which have no timestamp.
    pub timestamp_type: Option<TimestampType>,
    pub key: Option<Vec<u8>>,
    pub value: Option<Vec<u8>>,
    pub headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    /// How often a share group has delivered the record; `None` for other consumers.
    pub delivery_count: Option<i16>,
}

/// Why reading cannot go on.
#[derive(Debug, thiserror::Error)]
pub enum ConsumerError {
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error("{topic}-{partition}: {code}")]
    Refused {
        topic: String,
        partition: i32,
        code: ErrorCode,
    },
    #[error("the client may not read the topic {0}")]
    Unauthorized(String),
    #[error("the records of {topic}-{partition} at offset {offset} are invalid: {reason}")]
    Invalid {
        topic: String,
        partition: i32,
        offset: i64,
        reason: String,
    },
}

/// Reads from a set of partitions.
#[derive(Debug)]
pub struct Consumer {
    options: ConsumerOptions,
    partitions: BTreeMap<PartitionKey, Position>,
    /// One connection to each broker, apart from the cluster's, since a Fetch waits.
    connections: BTreeMap<i32, Connection>,
    records: VecDeque<ReceivedRecord>,
}

#[derive(Clone, Debug)]
struct Position {
    /// The next offset to fetch; `None` until it is looked up with `offset_reset`.
    offset: Option<i64>,
    /// The leader epoch of the last record that [`Consumer::next_record`] has returned.
    consumed_epoch: Option<i32>,
    leader: i32,
    /// Without the epoch in a request, a former leader would continue to serve it as a follower.
    leader_epoch: i32,
    /// The replica that the leader has named instead of itself, and since when (KIP-392).
    preferred_replica: Option<(i32, Instant)>,
    topic_id: Uuid,
}

impl Position {
    /// The broker to fetch from, or -1.
    fn source(&self) -> i32 {
        self.preferred_replica.map_or(self.leader, |(id, _)| id)
    }

    fn forget_source(&mut self) {
        (self.leader, self.preferred_replica) = (-1, None);
    }
}

impl Consumer {
    pub fn new(options: ConsumerOptions) -> Self {
        Self {
            options,
            partitions: BTreeMap::new(),
            connections: BTreeMap::new(),
            records: VecDeque::new(),
        }
    }

    /// Replaces the partitions to read. Each has the offset to start at, `None` for `offset_reset`.
    pub fn assign(&mut self, partitions: BTreeMap<PartitionKey, Option<NextOffset>>) {
        self.records.clear();
        let position = |next: Option<NextOffset>| Position {
            offset: next.map(|next| next.offset),
            consumed_epoch: next.and_then(|next| next.leader_epoch),
            leader: -1,
            leader_epoch: -1,
            preferred_replica: None,
            topic_id: Uuid::nil(),
        };
        let partitions = partitions.into_iter();
        self.partitions = partitions
            .map(|(key, next)| (key, position(next)))
            .collect_tree();
    }

    /// The position after the last record that [`Self::next_record`] has returned, for each partition
    /// with a known position.
    pub fn consumed_offsets(&self) -> BTreeMap<PartitionKey, NextOffset> {
        let known = self.partitions.iter().filter_map(|(key, position)| {
            let next = NextOffset {
                offset: position.offset?,
                leader_epoch: position.consumed_epoch,
            };
            Some((key.clone(), next))
        });
        let mut offsets: BTreeMap<PartitionKey, NextOffset> = known.collect_tree();
        for record in self.records.iter().rev() {
            let key = (record.topic.clone(), record.partition);
            if let Some(next) = offsets.get_mut(&key) {
                next.offset = record.offset;
            }
        }
        offsets
    }

    /// The next record that has already arrived.
    pub fn next_record(&mut self) -> Option<ReceivedRecord> {
        let record = self.records.pop_front()?;
        let key = (record.topic.clone(), record.partition);
        if let Some(position) = self.partitions.get_mut(&key) {
            position.consumed_epoch = Some(record.leader_epoch).filter(|epoch| *epoch >= 0);
        }
        Some(record)
    }

    /// Fetches once from each broker, and waits up to `fetch_max_wait_ms` for records.
    pub async fn fetch(&mut self, cluster: &mut Cluster) -> Result<(), ConsumerError> {
        if self.partitions.values().any(|position| position.leader < 0) {
            self.find_leaders(cluster).await?;
        }
        self.reset_positions(cluster).await?;
        self.expire_preferred_replicas();
        let requests = self.requests();
        if requests.is_empty() {
            clock::sleep(BACKOFF).await;
            return Ok(());
        }
        for broker in requests.keys() {
            if !self.connections.contains_key(broker) {
                match cluster.open_connection(*broker).await {
                    Ok(opened) => drop(self.connections.insert(*broker, opened)),
                    Err(error)
                        if error.is_retriable()
                            || matches!(error, ClientError::UnknownBroker { .. }) =>
                    {
                        self.forget_broker(*broker);
                        // A lost broker is named until it is fenced, and a new one may be unknown yet.
                        clock::sleep(BACKOFF).await;
                    }
                    Err(error) => return Err(error.into()),
                }
            }
        }
        let connections = self.connections.iter_mut();
        let calls = connections.filter_map(|(broker, connection)| {
            let request = requests.get(broker)?;
            Some(async move { (*broker, connection.call(request).await) })
        });
        for (broker, called) in join_all(calls).await {
            match called {
                Ok(response) => {
                    for topic in response.responses {
                        let name = self.topic_name(&topic.topic, topic.topic_id);
                        for partition in topic.partitions {
                            self.receive((name.clone(), partition.partition_index), &partition)?;
                        }
                    }
                }
                Err(error) if error.is_retriable() => {
                    self.connections.remove(&broker);
                    self.forget_broker(broker);
                }
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    fn expire_preferred_replicas(&mut self) {
        // A choice that expires before the next fetch would prevent any read.
        let wait = Duration::from_millis(self.options.fetch_max_wait_ms.unsigned_abs().into());
        let age_max = Duration::from_millis(self.options.metadata_max_age_ms).max(wait + BACKOFF);
        let now = clock::now();
        for position in self.partitions.values_mut() {
            position
                .preferred_replica
                .take_if(|(_, since)| now - *since > age_max);
        }
    }

    fn forget_broker(&mut self, broker: i32) {
        let positions = self.partitions.values_mut();
        positions
            .filter(|position| position.source() == broker)
            .for_each(Position::forget_source);
    }

    /// The name of a topic in a response, which has only the id from version 13 on.
    fn topic_name(&self, name: &TopicName, id: Uuid) -> String {
        if !name.is_empty() {
            return name.to_string();
        }
        let mut partitions = self.partitions.iter();
        let found = partitions.find(|(_, position)| position.topic_id == id);
        found.map_or_else(String::new, |((topic, _), _)| topic.clone())
    }

    async fn find_leaders(&mut self, cluster: &mut Cluster) -> Result<(), ConsumerError> {
        let topics: BTreeSet<&str> = self
            .partitions
            .keys()
            .map(|(topic, _)| &**topic)
            .collect_tree();
        let topics: Vec<&str> = topics.into_iter().collect();
        let metadata = cluster.metadata(Some(&topics)).await?;
        for topic in &metadata.topics {
            let name = topic
                .name
                .as_ref()
                .map(|name| name.to_string())
                .unwrap_or_default();
            if topic.error_code == ErrorCode::TopicAuthorizationFailed.code() {
                return Err(ConsumerError::Unauthorized(name));
            }
            for partition in &topic.partitions {
                let key = (name.clone(), partition.partition_index);
                if let Some(position) = self.partitions.get_mut(&key) {
                    position.leader = partition.leader_id.0;
                    position.leader_epoch = partition.leader_epoch;
                    position.topic_id = topic.topic_id;
                }
            }
        }
        Ok(())
    }

    /// Looks up the offset of partitions that have none.
    async fn reset_positions(&mut self, cluster: &mut Cluster) -> Result<(), ConsumerError> {
        let partitions = self.partitions.iter();
        let missing: Vec<(PartitionKey, i32)> = partitions
            .filter(|(_, position)| position.offset.is_none() && position.leader >= 0)
            .map(|(key, position)| (key.clone(), position.leader))
            .collect();
        for (key, leader) in missing {
            let Some(timestamp) = self.options.offset_reset else {
                return Err(refused(key, ErrorCode::OffsetOutOfRange));
            };
            let found = offset_at(cluster, leader, &key, timestamp, self.isolation()).await?;
            let Some(position) = self.partitions.get_mut(&key) else {
                continue;
            };
            match found {
                Ok(offset) => {
                    let (topic, partition) = &key;
                    info!("Resetting offset for partition {topic}-{partition} to offset {offset}.");
                    position.offset = Some(offset);
                }
                Err(_) => position.leader = -1,
            }
        }
        Ok(())
    }

    fn isolation(&self) -> i8 {
        match self.options.isolation_level {
            IsolationLevel::ReadUncommitted => 0,
            IsolationLevel::ReadCommitted => 1,
        }
    }

    fn requests(&self) -> BTreeMap<i32, FetchRequest> {
        let mut requests: BTreeMap<i32, FetchRequest> = BTreeMap::new();
        for ((topic, index), position) in &self.partitions {
            let (Some(offset), 0..) = (position.offset, position.source()) else {
                continue;
            };
            let request = requests.entry(position.source()).or_insert_with(|| {
                FetchRequest::default()
                    .with_replica_id(BrokerId(-1))
                    .with_max_wait_ms(self.options.fetch_max_wait_ms)
                    .with_min_bytes(self.options.fetch_min_bytes)
                    .with_max_bytes(self.options.fetch_max_bytes)
                    .with_isolation_level(self.isolation())
                    .with_session_epoch(-1)
                    .with_rack_id(StrBytes::from_string(self.options.rack.clone()))
            });
            let partition = FetchPartition::default()
                .with_partition(*index)
                .with_current_leader_epoch(position.leader_epoch)
                .with_fetch_offset(offset)
                .with_partition_max_bytes(self.options.max_partition_fetch_bytes);
            match request.topics.last_mut() {
                Some(last) if last.topic.as_str() == topic => last.partitions.push(partition),
                _ => request.topics.push(
                    FetchTopic::default()
                        .with_topic(TopicName(StrBytes::from_string(topic.clone())))
                        .with_topic_id(position.topic_id)
                        .with_partitions(vec![partition]),
                ),
            }
        }
        requests
    }

    fn receive(&mut self, key: PartitionKey, data: &PartitionData) -> Result<(), ConsumerError> {
        let Some(position) = self.partitions.get_mut(&key) else {
            return Ok(());
        };
        let code = ErrorCode::from_code(data.error_code).unwrap_or(ErrorCode::UnknownServerError);
        if code == ErrorCode::OffsetOutOfRange {
            // Only the leader's response is a reason to give up the position.
            if position.preferred_replica.take().is_some() {
                return Ok(());
            }
            let (topic, partition) = &key;
            warn!("Fetch position of {topic}-{partition} is out of range, resetting offset");
            position.offset = None;
            return Ok(());
        }
        if is_retriable(code) {
            position.forget_source();
            return Ok(());
        }
        if code == ErrorCode::TopicAuthorizationFailed {
            return Err(ConsumerError::Unauthorized(key.0));
        }
        if code != ErrorCode::None {
            return Err(refused(key, code));
        }
        if let replica @ 0.. = data.preferred_read_replica.0 {
            position.preferred_replica = Some((replica, clock::now()));
        }
        let Some(mut next) = position.offset else {
            return Ok(());
        };
        let bytes = data.records.clone().unwrap_or_default();
        let committed_only = self.options.isolation_level == IsolationLevel::ReadCommitted;
        let aborted = data.aborted_transactions.iter().flatten();
        let aborted = aborted.map(|one| (one.first_offset, one.producer_id.0));
        let transactions = AbortedTransactions {
            pending: match committed_only {
                true => aborted.collect_tree(),
                false => BTreeSet::new(),
            },
            open: BTreeSet::new(),
        };
        let decoded = decode(&key, &bytes, &mut next, transactions, &mut self.records);
        position.offset = Some(next);
        decoded.map_err(|reason| invalid(key, next, reason))
    }
}

fn invalid((topic, partition): PartitionKey, offset: i64, reason: String) -> ConsumerError {
    ConsumerError::Invalid {
        topic,
        partition,
        offset,
        reason,
    }
}

fn refused((topic, partition): PartitionKey, code: ErrorCode) -> ConsumerError {
    ConsumerError::Refused {
        topic,
        partition,
        code,
    }
}

/// Whether a fetch may succeed later, perhaps from another broker.
pub(super) fn is_retriable(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::NotLeaderOrFollower
            | ErrorCode::ReplicaNotAvailable
            | ErrorCode::LeaderNotAvailable
            | ErrorCode::UnknownTopicOrPartition
            | ErrorCode::UnknownTopicId
            | ErrorCode::InconsistentTopicId
            | ErrorCode::FencedLeaderEpoch
            | ErrorCode::UnknownLeaderEpoch
            | ErrorCode::OffsetNotAvailable
            | ErrorCode::KafkaStorageError
            | ErrorCode::UnknownServerError
    )
}

/// Asks the leader of a partition for the offset at a timestamp, or at `EARLIEST` or `LATEST`.
async fn offset_at(
    cluster: &mut Cluster,
    leader: i32,
    (topic, partition): &PartitionKey,
    timestamp: i64,
    isolation_level: i8,
) -> Result<Result<i64, ErrorCode>, ClientError> {
    let partition = ListOffsetsPartition::default()
        .with_partition_index(*partition)
        .with_timestamp(timestamp);
    let topic = ListOffsetsTopic::default()
        .with_name(TopicName(StrBytes::from_string(topic.clone())))
        .with_partitions(vec![partition]);
    let request = ListOffsetsRequest::default()
        .with_replica_id(BrokerId(-1))
        .with_isolation_level(isolation_level)
        .with_topics(vec![topic]);
    let called = cluster.call_once(Target::Broker(leader), &request, i16::MAX);
    let response = match called.await {
        Err(error) if error.is_unreachable() => return Ok(Err(ErrorCode::NetworkException)),
        called => called?,
    };
    let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    Ok(match partitions.next() {
        Some(found) if found.error_code == 0 => Ok(found.offset),
        found => {
            let code = found.and_then(|found| ErrorCode::from_code(found.error_code));
            Err(code.unwrap_or(ErrorCode::UnknownServerError))
        }
    })
}

/// The aborted transactions of a Fetch response, by the offset of their first record.
#[derive(Default)]
struct AbortedTransactions {
    /// First offsets and producer ids of transactions that begin after the current batch.
    pending: BTreeSet<(i64, i64)>,
    /// The producer ids whose aborted transaction contains the current batch.
    open: BTreeSet<i64>,
}

impl AbortedTransactions {
    fn contains(&mut self, batch: &Batch<'_>) -> bool {
        while let Some((first_offset, producer_id)) = self.pending.first().copied()
            && first_offset <= batch.header.last_offset()
        {
            self.pending.pop_first();
            self.open.insert(producer_id);
        }
        batch.header.is_transactional() && self.open.contains(&batch.header.producer_id)
    }
}

/// Returns all records of some batches, except for those of control batches.
pub(super) fn decode_all(
    key: PartitionKey,
    bytes: &Bytes,
) -> Result<VecDeque<ReceivedRecord>, ConsumerError> {
    let (mut next, mut records) = (0, VecDeque::new());
    match decode(
        &key,
        bytes,
        &mut next,
        AbortedTransactions::default(),
        &mut records,
    ) {
        Ok(()) => Ok(records),
        Err(reason) => Err(invalid(key, next, reason)),
    }
}

/// Appends the records from offset `next` on, and moves `next` behind them. Records of control
/// batches and of aborted transactions are left out.
fn decode(
    (topic, partition): &PartitionKey,
    bytes: &Bytes,
    next: &mut i64,
    mut transactions: AbortedTransactions,
    out: &mut VecDeque<ReceivedRecord>,
) -> Result<(), String> {
    let received = |offset, timestamp, timestamp_type, key: Option<&[u8]>, value: Option<&[u8]>| {
        ReceivedRecord {
            topic: topic.clone(),
            partition: *partition,
            offset,
            leader_epoch: -1,
            timestamp,
            timestamp_type,
            key: key.map(<[u8]>::to_vec),
            value: value.map(<[u8]>::to_vec),
            headers: Vec::new(),
            delivery_count: None,
        }
    };
    for batch in AnyBatches::new(bytes) {
        match batch.map_err(|bad| bad.to_string())? {
            AnyBatch::Current(batch) => {
                batch.check_crc().map_err(|bad| bad.to_string())?;
                let is_aborted = transactions.contains(&batch);
                let records = Records::decompress(&batch, DECOMPRESSED_BYTES_MAX);
                let records = records.map_err(|bad| bad.to_string())?;
                for record in records.iter() {
                    let record = record.map_err(|bad| bad.to_string())?;
                    let offset = batch.header.base_offset + i64::from(record.offset_delta);
                    if batch.header.is_control() {
                        let control = ControlRecord::read(
                            record.key.unwrap_or_default(),
                            record.value.unwrap_or_default(),
                        );
                        if let Ok(ControlRecord::EndTransaction {
                            committed: false, ..
                        }) = control
                        {
                            transactions.open.remove(&batch.header.producer_id);
                        }
                    } else if offset >= *next && !is_aborted {
                        let timestamp = batch.header.record_timestamp(record.timestamp_delta);
                        let kind = Some(batch.header.timestamp_type());
                        let mut read = received(offset, timestamp, kind, record.key, record.value);
                        read.leader_epoch = batch.header.partition_leader_epoch;
                        let headers = record.headers();
                        read.headers = headers
                            .map(|(key, value)| (key.to_vec(), value.map(<[u8]>::to_vec)))
                            .collect();
                        out.push_back(read);
                    }
                }
                *next = (*next).max(batch.header.next_offset());
            }
            AnyBatch::Legacy(batch) => {
                let messages = batch.messages(DECOMPRESSED_BYTES_MAX);
                let messages = messages.map_err(|bad| bad.to_string())?;
                for message in messages.iter() {
                    let message = message.map_err(|bad| bad.to_string())?;
                    if message.offset >= *next {
                        let kind = (message.timestamp >= 0).then(|| batch.timestamp_type());
                        let key = message.key().map_err(|bad| bad.to_string())?;
                        let value = message.value().map_err(|bad| bad.to_string())?;
                        out.push_back(received(
                            message.offset,
                            message.timestamp,
                            kind,
                            key,
                            value,
                        ));
                    }
                }
                *next = (*next).max(batch.last_offset() + 1);
            }
        }
    }
    Ok(())
}
