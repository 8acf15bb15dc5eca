//! A minimal Kafka client for single frames, including requests that stock clients never send.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    ApiVersionsRequest, BrokerId, CreateTopicsRequest, FetchRequest, GroupId, ListOffsetsRequest,
    MetadataRequest, OffsetCommitRequest, ProduceRequest, RequestHeader, ResponseHeader, TopicName,
};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Request, StrBytes};
use kafka_protocol::records::{
    Compression, Record, RecordBatchDecoder, RecordBatchEncoder, RecordEncodeOptions, TimestampType,
};
use uuid::Uuid;

use crate::effect::RunningNodes;
use crate::failure::wait_ran_out;
use crate::timeouts::REQUEST_MS;
use crate::wait::{LIMIT, poll};
use crate::{Broker, BrokerKind};

/// UNKNOWN_TOPIC_OR_PARTITION, LEADER_NOT_AVAILABLE, NOT_LEADER_OR_FOLLOWER.
pub(crate) const NOT_YET: [i16; 3] = [3, 5, 6];

/// The client id in the header of every request.
const NAME: &str = "protocol-tests";

/// A wait time or timeout in a request that never ends within the time limit for a response.
pub const FOR_EVER_MS: i32 = 600_000;

/// A connection to a broker that sends one request at a time.
pub struct Connection {
    stream: TcpStream,
    next_correlation_id: i32,
    /// The kind of the broker under test, unless the connection was opened to a [`Broker`].
    broker_kind: BrokerKind,
    /// The address of that [`Broker`], and the nodes for which set-up calls wait.
    pub(crate) cluster: Option<(String, RunningNodes)>,
}

impl Connection {
    #[track_caller]
    pub fn open(broker: &Broker) -> Self {
        Self {
            broker_kind: broker.kind(),
            cluster: Some((broker.bootstrap(), broker.running_nodes.clone())),
            ..Self::open_to_address(&broker.host, broker.port())
        }
    }

    #[track_caller]
    pub fn open_to_port(port: u16) -> Self {
        Self::open_to_address("127.0.0.1", port)
    }

    #[track_caller]
    pub fn open_to_address(address: &str, port: u16) -> Self {
        let stream = TcpStream::connect((address, port)).expect("the broker accepts a connection");
        Self::of_stream(stream)
    }

    /// Connects to a node that may be down. `limit` applies to the connection and to each response.
    pub fn try_open(address: &str, limit: Duration) -> io::Result<Self> {
        let address = address.parse().map_err(io::Error::other)?;
        let connection = Self::of_stream(TcpStream::connect_timeout(&address, limit)?);
        connection.set_response_timeout(limit);
        Ok(connection)
    }

    fn of_stream(stream: TcpStream) -> Self {
        stream.set_nodelay(true).expect("a socket option");
        let timeout = stream.set_write_timeout(Some(LIMIT));
        timeout.expect("a socket option");
        let connection = Self {
            stream,
            next_correlation_id: 1,
            broker_kind: BrokerKind::from_env(),
            cluster: None,
        };
        connection.set_response_timeout(LIMIT);
        connection
    }

    /// Sets how long to wait for a response from now on.
    pub fn set_response_timeout(&self, limit: Duration) {
        let timeout = self.stream.set_read_timeout(Some(limit));
        timeout.expect("a socket option");
    }

    /// The address of this side of the connection, which the broker logs as its peer.
    pub fn local_address(&self) -> SocketAddr {
        let address = self.stream.local_addr();
        address.expect("a connected socket has one")
    }

    #[track_caller]
    pub fn call<R: Request>(&mut self, version: i16, request: &R) -> R::Response {
        self.call_as_client(NAME, version, request)
    }

    #[track_caller]
    pub fn call_as_client<R: Request>(
        &mut self,
        client_id: &str,
        version: i16,
        request: &R,
    ) -> R::Response {
        let correlation_id = self.next_correlation_id;
        self.next_correlation_id += 1;
        let frame = frame_of_client(client_id, version, correlation_id, request);
        self.send(&frame).expect("the broker reads the request");
        let (id, response) = self.receive_response(version);
        assert_eq!(id, correlation_id, "the correlation id of the request");
        response
    }

    /// Calls a node that may close the connection or not respond.
    #[track_caller]
    pub fn try_call<R: Request>(&mut self, version: i16, request: &R) -> io::Result<R::Response> {
        let correlation_id = self.next_correlation_id;
        self.next_correlation_id += 1;
        self.send(&frame(version, correlation_id, request))?;
        let bytes = self.receive()?.ok_or(ErrorKind::UnexpectedEof)?;
        let (id, response) = Self::decode_response(bytes, version);
        assert_eq!(id, correlation_id, "the correlation id of the request");
        Ok(response)
    }

    /// Receives a response and returns its correlation id and body.
    #[track_caller]
    pub fn receive_response<R: Decodable + HeaderVersion>(&mut self, version: i16) -> (i32, R) {
        match self.receive() {
            Ok(Some(bytes)) => Self::decode_response(bytes, version),
            Err(error) if error.kind() == ErrorKind::WouldBlock => wait_ran_out(format!(
                "no {} v{version} in time",
                std::any::type_name::<R>()
            )),
            other => panic!("no {} v{version}: {other:?}", std::any::type_name::<R>()),
        }
    }

    #[track_caller]
    fn decode_response<R: Decodable + HeaderVersion>(mut bytes: Bytes, version: i16) -> (i32, R) {
        let header = ResponseHeader::decode(&mut bytes, R::header_version(version));
        let response = R::decode(&mut bytes, version).expect("a response of this version");
        assert!(
            bytes.is_empty(),
            "{} bytes follow the response",
            bytes.len()
        );
        (header.expect("a response header").correlation_id, response)
    }

    /// Sends the body of a flexible request, and returns that of the response.
    pub fn call_flexible(&mut self, key: i16, version: i16, body: &[u8]) -> io::Result<Vec<u8>> {
        self.send(&raw_frame(key, version, true, body))?;
        let frame = self.receive()?.ok_or(ErrorKind::UnexpectedEof)?;
        // The header has the correlation id and no tagged fields.
        Ok(frame[4 + 1..].to_vec())
    }

    pub fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.stream.write_all(bytes)
    }

    /// Returns the socket, for a caller that sends its own frames.
    #[cfg(feature = "later-tiers")]
    pub(crate) fn into_stream(self) -> TcpStream {
        self.stream
    }

    /// Closes the sending side, so that a broker that waits for more bytes stops waiting.
    pub fn finish_sending(&self) {
        let _ = self.stream.shutdown(std::net::Shutdown::Write);
    }

    /// Returns the next frame without its length; `None` if the broker has closed the connection.
    pub fn receive(&mut self) -> io::Result<Option<Bytes>> {
        let mut length = [0; 4];
        match self.stream.read_exact(&mut length) {
            Ok(()) => {}
            Err(error) => match error.kind() {
                ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset => return Ok(None),
                _ => return Err(error),
            },
        }
        let length = u32::from_be_bytes(length) as usize;
        assert!(length < 1 << 30, "a frame of {length} bytes");
        // Zeroing the frame first would take CPU time from a broker whose rate is measured.
        let mut frame = Vec::with_capacity(length);
        if (&mut self.stream)
            .take(length as u64)
            .read_to_end(&mut frame)?
            == length
        {
            Ok(Some(frame.into()))
        } else {
            Err(ErrorKind::UnexpectedEof.into())
        }
    }

    /// Returns whether the broker neither responds nor closes the connection for this long.
    pub fn is_silent(&self, span: Duration) -> bool {
        self.set_response_timeout(span);
        let silent = match self.stream.peek(&mut [0]) {
            Ok(_) => false,
            Err(error) => matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut),
        };
        self.set_response_timeout(LIMIT);
        silent
    }

    /// Fails if the broker sends a frame or does not close the connection.
    #[track_caller]
    pub fn expect_closed(mut self, action: &str) {
        match self.receive() {
            Ok(None) => {}
            Ok(Some(frame)) => panic!("after {action}: a response: {frame:02x?}"),
            Err(error) => panic!("after {action}: the connection stays open: {error}"),
        }
    }

    pub fn check_api_versions(&mut self) {
        let response = self.call(3, &api_versions());
        assert_eq!(response.error_code, 0, "ApiVersions");
    }

    /// Creates a topic with one replica per partition, waits for all brokers, and returns its id.
    #[track_caller]
    pub fn create_topic(&mut self, topic: &str, partitions: i32) -> Uuid {
        let response = self.call(7, &create_topics(topic, partitions));
        let created = &response.topics[0];
        assert_eq!(
            created.error_code, 0,
            "{topic}: {:?}",
            created.error_message
        );
        self.wait_for_topic(topic, created.topic_id);
        created.topic_id
    }

    /// Also checks that this broker serves every partition.
    #[track_caller]
    pub fn create_topic_with_leaders(&mut self, topic: &str, partitions: i32) -> Uuid {
        let id = self.create_topic(topic, partitions);
        for partition in 0..partitions {
            self.end_offset(topic, partition);
        }
        id
    }

    /// Produces one batch to partition 0 and returns the offset of its first record.
    #[track_caller]
    pub fn produce(&mut self, topic: &str, acks: i16, values: &[&[u8]]) -> i64 {
        let request = produce(topic, acks, values).with_timeout_ms(FOR_EVER_MS);
        let response = self.call(9, &request);
        let partition = &response.responses[0].partition_responses[0];
        assert_eq!(
            partition.error_code, 0,
            "{topic}: {:?}",
            partition.error_message
        );
        partition.base_offset
    }

    /// Produces a record to partition 0 with acks=all and returns the error code.
    #[track_caller]
    pub fn try_produce(&mut self, topic: &str, value: &[u8]) -> i16 {
        self.try_produce_batch(topic, batch(&[value])).0
    }

    /// Produces a batch to partition 0 with acks=all and returns the error code and base offset.
    #[track_caller]
    pub fn try_produce_batch(&mut self, topic: &str, batch: Bytes) -> (i16, i64) {
        let mut request = produce(topic, -1, &[]);
        request.topic_data[0].partition_data[0].records = Some(batch);
        let response = self.call(9, &request);
        let partition = &response.responses[0].partition_responses[0];
        (partition.error_code, partition.base_offset)
    }

    /// Fetches from partition 0 and waits for at least one byte. Returns pairs of offset and value.
    #[track_caller]
    pub fn fetch(&mut self, topic: &str, offset: i64) -> Vec<(i64, Bytes)> {
        self.fetch_with_next_offset(topic, offset).0
    }

    /// Also returns the offset after the last batch, whose last records may be compacted away.
    #[track_caller]
    pub fn fetch_with_next_offset(&mut self, topic: &str, offset: i64) -> (Vec<(i64, Bytes)>, i64) {
        let response = self.call(12, &fetch(topic, offset));
        assert_eq!(response.error_code, 0, "Fetch from {topic}");
        let partition = &response.responses[0].partitions[0];
        assert_eq!(partition.error_code, 0, "Fetch from {topic}");
        let mut records = partition.records.clone().unwrap_or_default();
        let next = offset_after_last_batch(&records).unwrap_or(offset);
        let sets = RecordBatchDecoder::decode_all(&mut records).expect("whole batches");
        let records = sets.into_iter().flat_map(|set| set.records);
        let records = records.map(|record| (record.offset, record.value.unwrap_or_default()));
        (records.collect(), next)
    }

    #[track_caller]
    pub fn end_offset(&mut self, topic: &str, partition: i32) -> i64 {
        self.offset_at(topic, partition, -1)
    }

    /// Whether a partition is ready and ends at this offset. A node applies a change before it
    /// responds to the client that has made it, but other clients can meet it half applied.
    #[track_caller]
    pub fn ends_at(&mut self, topic: &str, partition: i32, end: i64) -> bool {
        let response = self.call(7, &list_offsets(topic, partition, -1));
        let row = &response.topics[0].partitions[0];
        if NOT_YET.contains(&row.error_code) {
            return false;
        }
        assert_eq!(row.error_code, 0, "ListOffsets of {topic}-{partition}");
        row.offset == end
    }

    /// The log start offset of partition 0.
    #[track_caller]
    pub fn start_offset(&mut self, topic: &str) -> i64 {
        self.offset_at(topic, 0, -2)
    }

    /// The first offset of partition 0 that is not only in remote storage.
    #[track_caller]
    pub fn local_start_offset(&mut self, topic: &str) -> i64 {
        self.call(8, &list_offsets(topic, 0, -4)).topics[0].partitions[0].offset
    }

    #[track_caller]
    fn offset_at(&mut self, topic: &str, partition: i32, timestamp: i64) -> i64 {
        let request = list_offsets(topic, partition, timestamp);
        let response = self.call_until_ready(7, &request, |response| {
            response.topics[0].partitions[0].error_code
        });
        let row = &response.topics[0].partitions[0];
        assert_eq!(row.error_code, 0, "ListOffsets of {topic}-{partition}");
        row.offset
    }

    #[track_caller]
    pub fn topic_id_and_partition_count(&mut self, topic: &str) -> (Uuid, usize) {
        let response = self.call_until_ready(12, &metadata(topic), |response| {
            response.topics[0].error_code
        });
        let row = &response.topics[0];
        assert_eq!(row.error_code, 0, "Metadata of {topic}");
        (row.topic_id, row.partitions.len())
    }

    /// Repeats a request while Apache Kafka returns a retriable error: it reports that it has
    /// started, or created a topic, before its partitions have leaders. Barnabas has no such gap.
    #[track_caller]
    fn call_until_ready<R: Request>(
        &mut self,
        version: i16,
        request: &R,
        error_code: impl Fn(&R::Response) -> i16,
    ) -> R::Response {
        let has_no_gap = self.broker_kind == BrokerKind::Barnabas;
        let is_final =
            |response: &R::Response| has_no_gap || !NOT_YET.contains(&error_code(response));
        let response = poll(LIMIT, || Some(self.call(version, request)).filter(is_final));
        response.unwrap_or_else(|| self.call(version, request))
    }
}

pub fn frame<R: Request>(version: i16, correlation_id: i32, request: &R) -> Vec<u8> {
    frame_of_client(NAME, version, correlation_id, request)
}

pub fn frame_of_client<R: Request>(
    client_id: &str,
    version: i16,
    correlation_id: i32,
    request: &R,
) -> Vec<u8> {
    let mut bytes = BytesMut::new();
    let header = RequestHeader::default()
        .with_request_api_key(R::KEY)
        .with_request_api_version(version)
        .with_correlation_id(correlation_id)
        .with_client_id(Some(str_bytes(client_id)));
    let header = header.encode(&mut bytes, R::header_version(version));
    header.expect("a header encodes");
    let request = request.encode(&mut bytes, version);
    request.expect("the request fits its version");
    with_length_prefix(&bytes)
}

pub fn raw_frame(key: i16, version: i16, flexible: bool, body: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::new();
    bytes.extend(key.to_be_bytes());
    bytes.extend(version.to_be_bytes());
    bytes.extend(7_i32.to_be_bytes());
    bytes.extend([0, 3]);
    bytes.extend(b"raw");
    if flexible {
        bytes.push(0);
    }
    bytes.extend(body);
    with_length_prefix(&bytes)
}

pub fn with_length_prefix(bytes: &[u8]) -> Vec<u8> {
    let length = u32::try_from(bytes.len()).expect("a frame is below 4 GiB");
    [&length.to_be_bytes(), bytes].concat()
}

pub fn str_bytes(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

pub fn topic_name(name: &str) -> TopicName {
    TopicName(str_bytes(name))
}

pub fn group_id(name: &str) -> GroupId {
    GroupId(str_bytes(name))
}

pub fn api_versions() -> ApiVersionsRequest {
    ApiVersionsRequest::default()
        .with_client_software_name(str_bytes(NAME))
        .with_client_software_version(str_bytes("1"))
}

pub fn create_topics(topic: &str, partitions: i32) -> CreateTopicsRequest {
    let topic = CreatableTopic::default()
        .with_name(topic_name(topic))
        .with_num_partitions(partitions)
        .with_replication_factor(1);
    CreateTopicsRequest::default()
        .with_topics(vec![topic])
        .with_timeout_ms(REQUEST_MS)
}

pub fn produce(topic: &str, acks: i16, values: &[&[u8]]) -> ProduceRequest {
    let partition = PartitionProduceData::default()
        .with_index(0)
        .with_records(Some(batch(values)));
    let topic = TopicProduceData::default()
        .with_name(topic_name(topic))
        .with_partition_data(vec![partition]);
    ProduceRequest::default()
        .with_acks(acks)
        .with_timeout_ms(REQUEST_MS)
        .with_topic_data(vec![topic])
}

pub fn fetch(topic: &str, offset: i64) -> FetchRequest {
    let partition = FetchPartition::default()
        .with_partition(0)
        .with_current_leader_epoch(-1)
        .with_fetch_offset(offset)
        .with_last_fetched_epoch(-1)
        .with_log_start_offset(-1)
        .with_partition_max_bytes(64 << 20);
    let topic = FetchTopic::default()
        .with_topic(topic_name(topic))
        .with_partitions(vec![partition]);
    FetchRequest::default()
        .with_replica_id(BrokerId(-1))
        .with_max_wait_ms(5_000)
        .with_min_bytes(1)
        .with_max_bytes(64 << 20)
        .with_session_epoch(-1)
        .with_topics(vec![topic])
}

fn offset_after_last_batch(batches: &[u8]) -> Option<i64> {
    let mut rest = batches;
    let mut next = None;
    while let (Some(base), Some(length), Some(last)) =
        (rest.get(..8), rest.get(8..12), rest.get(23..27))
    {
        let number = |bytes: &[u8]| i32::from_be_bytes(bytes.try_into().expect("four bytes"));
        let base = i64::from_be_bytes(base.try_into().expect("eight bytes"));
        next = Some(base + i64::from(number(last)) + 1);
        rest = rest.get(12 + usize::try_from(number(length)).ok()?..)?;
    }
    next
}

pub fn list_offsets(topic: &str, partition: i32, timestamp: i64) -> ListOffsetsRequest {
    let partition = ListOffsetsPartition::default()
        .with_partition_index(partition)
        .with_current_leader_epoch(-1)
        .with_timestamp(timestamp);
    let topic = ListOffsetsTopic::default()
        .with_name(topic_name(topic))
        .with_partitions(vec![partition]);
    ListOffsetsRequest::default()
        .with_replica_id(BrokerId(-1))
        .with_topics(vec![topic])
}

/// A commit for partition 0 by a client that is no member of the group.
pub fn commit_request(group: &str, topic: &str, offset: i64) -> OffsetCommitRequest {
    let partition = OffsetCommitRequestPartition::default().with_committed_offset(offset);
    let topic = OffsetCommitRequestTopic::default()
        .with_name(topic_name(topic))
        .with_partitions(vec![partition]);
    OffsetCommitRequest::default()
        .with_group_id(group_id(group))
        .with_topics(vec![topic])
}

/// Commits the offset 1 for the first partitions of a topic.
pub fn commit_partitions(group: &str, topic: &str, count: i32) -> OffsetCommitRequest {
    let mut request = commit_request(group, topic, 1);
    let one = request.topics[0].partitions.remove(0);
    request.topics[0]
        .partitions
        .extend((0..count).map(|it| one.clone().with_partition_index(it)));
    request
}

pub fn metadata(topic: &str) -> MetadataRequest {
    let topic = MetadataRequestTopic::default().with_name(Some(topic_name(topic)));
    MetadataRequest::default()
        .with_topics(Some(vec![topic]))
        .with_allow_auto_topic_creation(false)
}

pub fn batch(values: &[&[u8]]) -> Bytes {
    let records = (0..)
        .zip(values)
        .map(|(offset, value)| record(offset, value));
    encode_batch(&records.collect::<Vec<_>>())
}

pub fn encode_batch(records: &[Record]) -> Bytes {
    let mut bytes = BytesMut::new();
    let options = RecordEncodeOptions {
        version: 2,
        compression: Compression::None,
    };
    RecordBatchEncoder::encode(&mut bytes, records, &options).expect("a batch encodes");
    bytes.freeze()
}

/// A record without key and producer id, with the current time.
pub fn record(offset_delta: i32, value: &[u8]) -> Record {
    Record {
        transactional: false,
        control: false,
        delete_horizon: false,
        partition_leader_epoch: -1,
        producer_id: -1,
        producer_epoch: -1,
        timestamp_type: TimestampType::Creation,
        offset: i64::from(offset_delta),
        // Without a producer id the base sequence is -1, from which the encoder counts up.
        sequence: -1 + offset_delta,
        timestamp: now_ms(),
        key: None,
        value: Some(Bytes::copy_from_slice(value)),
        headers: Default::default(),
    }
}

/// A Produce request with one record of an idempotent producer, with acks=all.
pub fn produce_in_sequence(
    topic: &str,
    (producer_id, sequence): (i64, i32),
    value: &[u8],
) -> ProduceRequest {
    let record = Record {
        producer_id,
        producer_epoch: 0,
        sequence,
        ..record(0, value)
    };
    let mut request = produce(topic, -1, &[value]);
    request.topic_data[0].partition_data[0].records = Some(encode_batch(&[record]));
    request
}

/// The current time as a timestamp of Kafka.
pub fn now_ms() -> i64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    let millis = now.expect("the clock is past 1970").as_millis();
    i64::try_from(millis).expect("before the year 292 million")
}
