//! A share consumer (KIP-932) of raw requests: a [`Member`] of a group, and a [`Session`] with the
//! leader of a partition.
//!
//! The leader does not check membership, but serves a partition only after a member of the group
//! was assigned to it. ShareFetch and ShareAcknowledge are encoded in version 1, and the fields of
//! version 2 are inserted into these bytes and removed from them.

use std::io;
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicU32, Ordering};

use bytes::{Buf, Bytes};
use kafka_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use kafka_protocol::messages::describe_share_group_offsets_request::{
    DescribeShareGroupOffsetsRequestGroup, DescribeShareGroupOffsetsRequestTopic,
};
use kafka_protocol::messages::share_acknowledge_request::{AcknowledgePartition, AcknowledgeTopic};
use kafka_protocol::messages::share_fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{
    AlterShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequest, ShareAcknowledgeRequest,
    ShareAcknowledgeResponse, ShareFetchRequest, ShareFetchResponse, ShareGroupHeartbeatRequest,
    ShareGroupHeartbeatResponse, share_acknowledge_request, share_fetch_request,
};
use kafka_protocol::protocol::{Decodable, Request};
use kafka_protocol::records::RecordBatchDecoder;
use uuid::Uuid;

use crate::Broker;
use crate::topics::{GROUP, SET, alter_options};
use crate::transactions::find_coordinator;
use crate::wait::{LIMIT, poll};
use crate::wire::{Connection, group_id, str_bytes, topic_name};

/// Options of brokers with which a new group starts quickly, and locks may be short.
pub const QUICK_GROUPS: &[(&str, &str)] = &[
    ("offsets.topic.num.partitions", "1"),
    ("share.coordinator.state.topic.num.partitions", "1"),
    ("group.share.min.heartbeat.interval.ms", "500"),
    ("group.share.heartbeat.interval.ms", "500"),
    ("group.share.min.record.lock.duration.ms", "1000"),
];

/// Options of brokers with which the state topic is pruned, and its files deleted, within a second.
pub const QUICK_PRUNING: &[(&str, &str)] = &[
    ("share.coordinator.state.topic.prune.interval.ms", "100"),
    (
        "share.coordinator.cold.partition.snapshot.interval.ms",
        "200",
    ),
    ("log.retention.check.interval.ms", "100"),
    ("log.initial.task.delay.ms", "100"),
];

pub const STATE_TOPIC: &str = "__share_group_state";

/// The option of a group that begins at the start of its partitions instead of their end.
pub const EARLIEST: (&str, &str) = ("share.auto.offset.reset", "earliest");

/// The key type of FindCoordinator for the share coordinator.
pub const SHARE: i8 = 2;

/// Types of acknowledgements.
pub const GAP: i8 = 0;
pub const ACCEPT: i8 = 1;
pub const RELEASE: i8 = 2;
pub const REJECT: i8 = 3;
pub const RENEW: i8 = 4;

/// Offsets with one type of acknowledgement.
pub type Acknowledgement = (RangeInclusive<i64>, i8);

/// COORDINATOR_LOAD_IN_PROGRESS, COORDINATOR_NOT_AVAILABLE, NOT_COORDINATOR.
const NOT_YET: [i16; 3] = [14, 15, 16];
/// Apache Kafka's coordinators learn of a new topic later than its leader.
const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;

#[track_caller]
pub fn set_group_options(client: &mut Connection, group: &str, options: &[(&str, &str)]) {
    let changes = options
        .iter()
        .map(|&(name, value)| (name, SET, Some(value)));
    let error_code = alter_options(client, (GROUP, group), &changes.collect::<Vec<_>>());
    assert_eq!(error_code, 0, "{group}: {options:?}");
}

/// A member of a share group. Its requests take a connection to the group coordinator.
pub struct Member {
    pub group: String,
    pub id: String,
    pub epoch: i32,
    pub topics: Vec<String>,
    /// The latest assignment, as pairs of topic id and partition.
    pub assignment: Vec<(Uuid, i32)>,
}

impl Member {
    /// A member with a new id, whose first heartbeat joins the group.
    pub fn new(group: &str, topics: &[&str]) -> Self {
        Self {
            group: group.to_owned(),
            id: new_member_id(),
            epoch: 0,
            topics: topics.iter().map(|it| (*it).to_owned()).collect(),
            assignment: Vec::new(),
        }
    }

    /// Joins a group, and sends heartbeats until the member has a partition.
    #[track_caller]
    pub fn join(coordinator: &mut Connection, group: &str, topics: &[&str]) -> Self {
        find_coordinator(coordinator, crate::transactions::GROUP, group);
        let mut member = Self::new(group, topics);
        let assigned = poll(LIMIT, || {
            let response = member.heartbeat(coordinator);
            let code = response.error_code;
            assert!(code == 0 || NOT_YET.contains(&code), "{response:?}");
            (!member.assignment.is_empty()).then_some(())
        });
        assert!(assigned.is_some(), "{group} assigns no partition");
        member
    }

    /// Sends a heartbeat with the subscription, and keeps the epoch and assignment of the response.
    #[track_caller]
    pub fn heartbeat(&mut self, coordinator: &mut Connection) -> ShareGroupHeartbeatResponse {
        let topics = self.topics.iter().map(|it| topic_name(it));
        let request = self.request(self.epoch);
        let request = request.with_subscribed_topic_names(Some(topics.collect()));
        let response = coordinator.call(1, &request);
        if response.error_code == 0 {
            self.epoch = response.member_epoch;
        }
        if let Some(assignment) = &response.assignment {
            let topics = assignment.topic_partitions.iter();
            let pairs = topics.flat_map(|it| it.partitions.iter().map(|at| (it.topic_id, *at)));
            self.assignment = pairs.collect();
        }
        response
    }

    #[track_caller]
    pub fn leave(self, coordinator: &mut Connection) {
        let response = coordinator.call(1, &self.request(-1));
        assert_eq!(response.error_code, 0, "{response:?}");
    }

    fn request(&self, epoch: i32) -> ShareGroupHeartbeatRequest {
        ShareGroupHeartbeatRequest::default()
            .with_group_id(group_id(&self.group))
            .with_member_id(str_bytes(&self.id))
            .with_member_epoch(epoch)
            .with_subscribed_topic_names(None)
    }
}

/// Returns an id that is unique in this process, and a UUID in base64 as Kafka 4.1 requires.
pub fn new_member_id() -> String {
    static COUNT: AtomicU32 = AtomicU32::new(0);
    format!("member{:015}A", COUNT.fetch_add(1, Ordering::Relaxed))
}

/// A share session for one partition, on a connection of its own. Dropping it closes the
/// connection, as the death of a consumer does.
pub struct Session {
    pub connection: Connection,
    pub group: String,
    pub member_id: String,
    /// The topic id and the number of the partition.
    pub partition: (Uuid, i32),
    /// The epoch of the next request.
    pub epoch: i32,
    /// The version of ShareFetch and ShareAcknowledge: 1 or 2.
    pub version: i16,
    pub max_records: i32,
    pub max_wait_ms: i32,
    pub min_bytes: i32,
    /// Whether the acquire mode is `record_limit`, which needs version 2.
    pub is_record_limit: bool,
}

/// What a ShareFetch has returned for the partition of a session.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Fetched {
    /// The error of the response, or else that of the partition.
    pub error_code: i16,
    pub acknowledge_error_code: i16,
    /// Ranges of offsets, each with its delivery count.
    pub acquired: Vec<(RangeInclusive<i64>, i16)>,
    /// The offsets and values of the acquired records, without markers of transactions.
    pub records: Vec<(i64, Bytes)>,
}

impl Session {
    /// Connects with a new member id. The first fetch opens the session.
    #[track_caller]
    pub fn new(leader: &Broker, group: &str, partition: (Uuid, i32)) -> Self {
        Self::on(Connection::open(leader), group, partition)
    }

    pub fn on(connection: Connection, group: &str, partition: (Uuid, i32)) -> Self {
        Self {
            connection,
            group: group.to_owned(),
            member_id: new_member_id(),
            partition,
            epoch: 0,
            version: 2,
            max_records: 500,
            max_wait_ms: 100,
            min_bytes: 1,
            is_record_limit: false,
        }
    }

    #[track_caller]
    pub fn fetch(&mut self) -> Fetched {
        self.try_fetch(&[]).expect("the leader responds")
    }

    /// Fetches until records are acquired, and fails at an error.
    #[track_caller]
    pub fn fetch_some(&mut self) -> Fetched {
        let fetched = poll(LIMIT, || {
            let fetched = self.fetch();
            assert_eq!(fetched.error_code, 0, "{fetched:?}");
            (!fetched.acquired.is_empty()).then_some(fetched)
        });
        fetched.expect("records are acquired")
    }

    /// Sends a ShareFetch with these acknowledgements. With a renewal, it asks for no records.
    pub fn try_fetch(&mut self, acknowledgements: &[Acknowledgement]) -> io::Result<Fetched> {
        let batches = acknowledgements.iter().map(|(offsets, kind)| {
            share_fetch_request::AcknowledgementBatch::default()
                .with_first_offset(*offsets.start())
                .with_last_offset(*offsets.end())
                .with_acknowledge_types(vec![*kind])
        });
        let partition = FetchPartition::default()
            .with_partition_index(self.partition.1)
            .with_acknowledgement_batches(batches.collect());
        let topic = FetchTopic::default()
            .with_topic_id(self.partition.0)
            .with_partitions(vec![partition]);
        let renews = has_renewal(acknowledgements);
        let limit = |value| if renews { 0 } else { value };
        let request = ShareFetchRequest::default()
            .with_group_id(Some(group_id(&self.group)))
            .with_member_id(Some(str_bytes(&self.member_id)))
            .with_share_session_epoch(self.epoch)
            .with_max_wait_ms(limit(self.max_wait_ms))
            .with_min_bytes(limit(self.min_bytes))
            .with_max_bytes(limit(50 << 20))
            .with_max_records(limit(self.max_records))
            .with_batch_size(limit(self.max_records))
            .with_topics(vec![topic]);
        let flags = (self.version == 2).then_some([self.is_record_limit, renews]);
        let response = call_fetch(&mut self.connection, &request, flags)?;
        self.count_request(response.error_code);
        Ok(Fetched::of(&response))
    }

    /// Sends a ShareAcknowledge, and returns the error of the response or else of the partition.
    #[track_caller]
    pub fn acknowledge(&mut self, acknowledgements: &[Acknowledgement]) -> i16 {
        let error_code = self.try_acknowledge(acknowledgements);
        error_code.expect("the leader responds")
    }

    pub fn try_acknowledge(&mut self, acknowledgements: &[Acknowledgement]) -> io::Result<i16> {
        let batches = acknowledgements.iter().map(|(offsets, kind)| {
            share_acknowledge_request::AcknowledgementBatch::default()
                .with_first_offset(*offsets.start())
                .with_last_offset(*offsets.end())
                .with_acknowledge_types(vec![*kind])
        });
        let partition = AcknowledgePartition::default()
            .with_partition_index(self.partition.1)
            .with_acknowledgement_batches(batches.collect());
        let topic = AcknowledgeTopic::default()
            .with_topic_id(self.partition.0)
            .with_partitions(vec![partition]);
        let topics = (!acknowledgements.is_empty()).then_some(topic);
        let request = ShareAcknowledgeRequest::default()
            .with_group_id(Some(group_id(&self.group)))
            .with_member_id(Some(str_bytes(&self.member_id)))
            .with_share_session_epoch(self.epoch)
            .with_topics(topics.into_iter().collect());
        let renews = (self.version == 2).then_some(has_renewal(acknowledgements));
        let response = call_acknowledge(&mut self.connection, &request, renews)?;
        self.count_request(response.error_code);
        let partition = response
            .responses
            .iter()
            .flat_map(|it| &it.partitions)
            .next();
        Ok(partition.map_or(response.error_code, |it| it.error_code))
    }

    /// Ends the session with these acknowledgements, and returns the error code.
    #[track_caller]
    pub fn close(&mut self, acknowledgements: &[Acknowledgement]) -> i16 {
        self.epoch = -1;
        self.acknowledge(acknowledgements)
    }

    /// A request that was refused as a whole leaves the epoch unchanged.
    fn count_request(&mut self, error_code: i16) {
        self.epoch += i32::from(error_code == 0);
    }
}

fn has_renewal(acknowledgements: &[Acknowledgement]) -> bool {
    acknowledgements.iter().any(|(_, kind)| *kind == RENEW)
}

impl Fetched {
    fn of(response: &ShareFetchResponse) -> Self {
        let Some(partition) = response
            .responses
            .iter()
            .flat_map(|it| &it.partitions)
            .next()
        else {
            return Self {
                error_code: response.error_code,
                ..Self::default()
            };
        };
        let ranges = partition.acquired_records.iter();
        let ranges = ranges.map(|it| (it.first_offset..=it.last_offset, it.delivery_count));
        let acquired: Vec<_> = ranges.collect();
        let mut bytes = partition.records.clone().unwrap_or_default();
        let batches = RecordBatchDecoder::decode_all(&mut bytes).expect("whole batches");
        let is_acquired = |offset| acquired.iter().any(|(range, _)| range.contains(&offset));
        let records = batches.into_iter().flat_map(|batch| batch.records);
        let records = records.filter(|record| !record.control && is_acquired(record.offset));
        let records = records.map(|record| (record.offset, record.value.unwrap_or_default()));
        Self {
            error_code: partition.error_code,
            acknowledge_error_code: partition.acknowledge_error_code,
            records: records.collect(),
            acquired,
        }
    }

    /// The same type of acknowledgement for all acquired offsets.
    pub fn all(&self, kind: i8) -> Vec<Acknowledgement> {
        let ranges = self.acquired.iter();
        ranges.map(|(range, _)| (range.clone(), kind)).collect()
    }
}

/// Sends any ShareFetch: in version 2 if there are `flags`, which are ShareAcquireMode and IsRenewAck.
pub fn call_fetch(
    leader: &mut Connection,
    request: &ShareFetchRequest,
    flags: Option<[bool; 2]>,
) -> io::Result<ShareFetchResponse> {
    let Some(flags) = flags else {
        return leader.try_call(1, request);
    };
    let mut body = encode(request, 1);
    // The group and the member, then the epoch and five limits.
    let at = after_string(&body, after_string(&body, 0)) + 6 * 4;
    body.splice(at..at, flags.map(u8::from));
    let response = leader.call_flexible(ShareFetchRequest::KEY, 2, &body)?;
    Ok(decode(response, 1))
}

/// Sends any ShareAcknowledge: in version 2 if there is a value for IsRenewAck.
pub fn call_acknowledge(
    leader: &mut Connection,
    request: &ShareAcknowledgeRequest,
    is_renew_ack: Option<bool>,
) -> io::Result<ShareAcknowledgeResponse> {
    let Some(is_renew_ack) = is_renew_ack else {
        return leader.try_call(1, request);
    };
    let mut body = encode(request, 1);
    let at = after_string(&body, after_string(&body, 0)) + 4;
    body.insert(at, is_renew_ack.into());
    let mut response = leader.call_flexible(ShareAcknowledgeRequest::KEY, 2, &body)?;
    // AcquisitionLockTimeoutMs follows the throttle time, the error code and the message.
    let at = after_string(&response, 4 + 2);
    response.drain(at..at + 4);
    Ok(decode(response, 1))
}

/// Returns the start offset and the lag of a partition from DescribeShareGroupOffsets in version 1,
/// or nothing if the response has an error.
#[track_caller]
pub fn start_offset_and_lag(
    coordinator: &mut Connection,
    group: &str,
    (topic, partition): (&str, i32),
) -> Option<(i64, i64)> {
    let topic = DescribeShareGroupOffsetsRequestTopic::default()
        .with_topic_name(topic_name(topic))
        .with_partitions(vec![partition]);
    let group = DescribeShareGroupOffsetsRequestGroup::default()
        .with_group_id(group_id(group))
        .with_topics(Some(vec![topic]));
    let request = DescribeShareGroupOffsetsRequest::default().with_groups(vec![group]);
    let key = DescribeShareGroupOffsetsRequest::KEY;
    let response = coordinator.call_flexible(key, 1, &encode(&request, 0));
    let response = response.expect("the coordinator responds");
    let topics = after_string(&response, 4 + 1);
    if response[topics] != 2 {
        return None;
    }
    // The id of the topic, the count of partitions and the number of the first follow its name.
    let mut row = &response[after_string(&response, topics + 1) + 16 + 1 + 4..];
    let start_offset = row.get_i64();
    let _leader_epoch = row.get_i32();
    let lag = row.get_i64();
    (row.get_i16() == 0).then_some((start_offset, lag))
}

/// Sets the start offset of a partition for a group without members, which is created if necessary.
#[track_caller]
pub fn set_start_offset(
    coordinator: &mut Connection,
    group: &str,
    (topic, partition): (&str, i32),
    offset: i64,
) {
    find_coordinator(coordinator, crate::transactions::GROUP, group);
    let partition = AlterShareGroupOffsetsRequestPartition::default()
        .with_partition_index(partition)
        .with_start_offset(offset);
    let topic = AlterShareGroupOffsetsRequestTopic::default()
        .with_topic_name(topic_name(topic))
        .with_partitions(vec![partition]);
    let request = AlterShareGroupOffsetsRequest::default()
        .with_group_id(group_id(group))
        .with_topics(vec![topic]);
    let error_code = poll(LIMIT, || {
        let response = coordinator.call(0, &request);
        let mut rows = response.responses.iter().flat_map(|it| &it.partitions);
        let failed = rows.find(|it| it.error_code != 0);
        Some(failed.map_or(response.error_code, |it| it.error_code))
            .filter(|code| !NOT_YET.contains(code) && *code != UNKNOWN_TOPIC_OR_PARTITION)
    });
    assert_eq!(error_code, Some(0), "the start offset of {group:.100}");
}

/// The number of records in the first partition of the state topic that are not pruned.
#[track_caller]
pub fn stored_state_records(leader: &mut Connection) -> i64 {
    let start = leader.start_offset(STATE_TOPIC);
    leader.end_offset(STATE_TOPIC, 0) - start
}

fn encode(request: &impl Request, version: i16) -> Vec<u8> {
    let mut body = Vec::new();
    let encoded = request.encode(&mut body, version);
    encoded.expect("the request fits its version");
    body
}

fn decode<R: Decodable>(body: Vec<u8>, version: i16) -> R {
    let mut body = Bytes::from(body);
    let response = R::decode(&mut body, version).expect("a response of this version");
    assert!(body.is_empty(), "{} bytes follow the response", body.len());
    response
}

/// The position after the compact string, or the null, that begins at `at`.
fn after_string(bytes: &[u8], at: usize) -> usize {
    let prefix = 1 + bytes[at..].iter().take_while(|it| **it >= 0x80).count();
    let digits = bytes[at..at + prefix].iter().rev();
    let length = digits.fold(0, |length, byte| length << 7 | usize::from(byte & 0x7f));
    at + prefix + length.saturating_sub(1)
}
