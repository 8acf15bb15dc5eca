//! Consumer groups (KIP-848) with raw requests: those of Apache Kafka, and bugs that users of other
//! brokers reported.

use std::collections::BTreeSet;
use std::time::Duration;

use kafka_protocol::messages::consumer_group_describe_response::{DescribedGroup, Member};
use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
    FindCoordinatorRequest, HeartbeatRequest, JoinGroupRequest, JoinGroupResponse,
    OffsetCommitRequest, SyncGroupRequest,
};
use kafka_protocol::protocol::StrBytes;
use protocol_tests::log_dirs::prepare_with_kafka_data;
use protocol_tests::timeouts::keep_default_timeouts;
use protocol_tests::topics::{GROUP, alter_option};
use protocol_tests::wait::wait_until;
use protocol_tests::wire::{Connection, group_id, str_bytes, topic_name};
use protocol_tests::{Broker, is_barnabas_under_test, skip_unless_barnabas};
use uuid::Uuid;

const SETTINGS: &[(&str, &str)] = &[
    ("offsets.topic.replication.factor", "1"),
    ("offsets.topic.num.partitions", "2"),
    ("group.initial.rebalance.delay.ms", "0"),
    // As in `barnabas dev`, at whose levels these tests run too.
    ("group.consumer.assignment.interval.ms", "0"),
];

const UNKNOWN_SERVER_ERROR: i16 = -1;
const FENCED_INSTANCE_ID: i16 = 82;
const FENCED_MEMBER_EPOCH: i16 = 110;
const UNKNOWN_MEMBER_ID: i16 = 25;
const UNRELEASED_INSTANCE_ID: i16 = 111;
const GROUP_ID_NOT_FOUND: i16 = 69;
const INVALID_CONFIG: i16 = 40;

/// A heartbeat that changes nothing.
fn heartbeat(group: &str, member: &str, epoch: i32) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest::default()
        .with_group_id(group_id(group))
        .with_member_id(str_bytes(member))
        .with_member_epoch(epoch)
        .with_rebalance_timeout_ms(-1)
        .with_subscribed_topic_names(None)
        .with_topic_partitions(None)
}

fn join(group: &str, member: &str, topic: &str) -> ConsumerGroupHeartbeatRequest {
    heartbeat(group, member, 0)
        .with_rebalance_timeout_ms(30_000)
        .with_subscribed_topic_names(Some(vec![topic_name(topic)]))
        .with_topic_partitions(Some(Vec::new()))
}

fn owned(topic: Uuid, partitions: &[i32]) -> Option<Vec<TopicPartitions>> {
    let topic = TopicPartitions::default()
        .with_topic_id(topic)
        .with_partitions(partitions.to_vec());
    Some(vec![topic])
}

/// The partitions in a heartbeat response; the group reads only one topic.
fn assigned(response: &ConsumerGroupHeartbeatResponse) -> Vec<i32> {
    let assignment = response.assignment.as_ref().expect("an assignment");
    let topics = assignment.topic_partitions.iter();
    topics.flat_map(|topic| topic.partitions.clone()).collect()
}

/// Creates the topic `t` and waits for the coordinator of this group.
fn set_up_group(broker: &Broker, group: &str, partitions: i32) -> (Connection, Uuid) {
    let mut connection = Connection::open(broker);
    let topic = connection.create_topic_with_leaders("t", partitions);
    find_coordinator(&mut connection, group);
    (connection, topic)
}

fn find_coordinator(connection: &mut Connection, group: &str) {
    wait_until("the coordinator is loaded", || {
        let find = FindCoordinatorRequest::default().with_coordinator_keys(vec![str_bytes(group)]);
        let found = connection.call(4, &find).coordinators.remove(0).error_code;
        let mut is_there = || {
            // Apache Kafka returns the coordinator before it has loaded its groups.
            let probe = heartbeat("nobody", "nobody", 1).with_group_id(group_id(group));
            let code = connection.call(1, &probe).error_code;
            code == GROUP_ID_NOT_FOUND || code == UNKNOWN_MEMBER_ID
        };
        found == 0 && is_there()
    });
}

fn describe_group(connection: &mut Connection, group: &str) -> DescribedGroup {
    let request = ConsumerGroupDescribeRequest::default().with_group_ids(vec![group_id(group)]);
    connection.call(1, &request).groups.remove(0)
}

fn assigned_topic_partitions(member: &Member) -> BTreeSet<(String, i32)> {
    let topics = member.assignment.topic_partitions.iter();
    topics
        .flat_map(|topic| {
            let name = topic.topic_name.to_string();
            let partitions = topic.partitions.iter();
            partitions.map(move |partition| (name.clone(), *partition))
        })
        .collect()
}

fn try_commit(connection: &mut Connection, group: &str, member: &Member, topic: &str) -> i16 {
    let partition = OffsetCommitRequestPartition::default()
        .with_partition_index(0)
        .with_committed_offset(3)
        .with_committed_metadata(Some(str_bytes("once more")));
    let topic = OffsetCommitRequestTopic::default()
        .with_name(topic_name(topic))
        .with_partitions(vec![partition]);
    let request = OffsetCommitRequest::default()
        .with_group_id(group_id(group))
        .with_member_id(member.member_id.clone())
        .with_generation_id_or_member_epoch(member.member_epoch)
        .with_topics(vec![topic]);
    connection.call(9, &request).topics[0].partitions[0].error_code
}

/// A rebalance would show that the brokers compute different hashes of topic metadata.
#[test]
fn group_members_of_apache_kafka_continue_with_barnabas() {
    skip_unless_barnabas!();
    let settings = [
        ("broker.rack", "rack-a"),
        ("offsets.topic.num.partitions", "2"),
        ("log.retention.ms", "-1"),
        ("delegation.token.secret.key", "fixture-secret"),
        (
            "group.coordinator.rebalance.protocols",
            "classic,consumer,streams,share",
        ),
    ];
    let mut broker = prepare_with_kafka_data("clean", &settings);
    broker.restart();

    let mut connection = Connection::open(&broker);
    find_coordinator(&mut connection, "live-consumer");
    let empty = describe_group(&mut connection, "consumer-group");
    assert_eq!((empty.error_code, &*empty.group_state), (0, "Empty"));
    let converted = describe_group(&mut connection, "mixed-group");
    assert_eq!(converted.error_code, GROUP_ID_NOT_FOUND);

    let before = describe_group(&mut connection, "live-consumer");
    assert_eq!((before.error_code, &*before.group_state), (0, "Stable"));
    let [member] = &before.members[..] else {
        panic!("{before:?}");
    };
    let all = (0..4).map(|partition| ("grp".to_owned(), partition));
    let all: BTreeSet<_> = all.collect();
    assert_eq!(assigned_topic_partitions(member), all);
    let goes_on = heartbeat("live-consumer", &member.member_id, member.member_epoch);
    let response = connection.call(1, &goes_on);
    assert_eq!((response.error_code, response.assignment), (0, None));
    assert_eq!(response.member_epoch, member.member_epoch);
    let committed = try_commit(&mut connection, "live-consumer", member, "grp");
    assert_eq!(committed, 0);

    // The member also survives a restart of Barnabas.
    broker.kill();
    broker.restart();
    let mut connection = Connection::open(&broker);
    find_coordinator(&mut connection, "live-consumer");
    let after = describe_group(&mut connection, "live-consumer");
    assert_eq!(after.group_epoch, before.group_epoch);
    assert_eq!(assigned_topic_partitions(&after.members[0]), all);
    let response = connection.call(1, &goes_on);
    assert_eq!(response.member_epoch, member.member_epoch);
}

#[test]
fn a_fenced_member_can_rejoin_with_its_member_id() {
    let broker = Broker::start_with(SETTINGS);
    let (mut connection, topic) = set_up_group(&broker, "g", 2);
    // The first epoch of a group depends on `metadata.version`.
    let first = connection.call(1, &join("g", "ann", "t")).member_epoch;
    let second = first + 1;
    connection.call(1, &join("g", "bob", "t"));
    let both = heartbeat("g", "ann", first).with_topic_partitions(owned(topic, &[0, 1]));
    let kept = assigned(&connection.call(1, &both));
    let actual = heartbeat("g", "ann", first).with_topic_partitions(owned(topic, &kept));
    assert_eq!(connection.call(1, &actual).member_epoch, second);

    // An old epoch is fenced, but not the previous one of a member that may have missed the
    // last response.
    let old = connection.call(1, &heartbeat("g", "ann", first));
    assert_eq!(old.error_code, FENCED_MEMBER_EPOCH);
    let missed = connection.call(1, &actual);
    assert_eq!((missed.error_code, missed.member_epoch), (0, second));
    let ahead = connection.call(1, &heartbeat("g", "ann", 7));
    assert_eq!(ahead.error_code, FENCED_MEMBER_EPOCH);
    // Apache Kafka 4.1.2 also fences a member that rejoins two epochs later (KAFKA-19233).
    if is_barnabas_under_test() {
        let again = connection.call(1, &join("g", "ann", "t"));
        assert_eq!((again.error_code, again.member_epoch), (0, second));
        assert_eq!(assigned(&again), kept);
    }

    // A member that leaves is removed at once, even if it still owns partitions.
    let left = connection.call(1, &heartbeat("g", "bob", -1));
    assert_eq!((left.error_code, left.member_epoch), (0, -1));
    let stale = connection.call(1, &heartbeat("g", "bob", second));
    assert_eq!(stale.error_code, UNKNOWN_MEMBER_ID);
    let unknown = connection.call(1, &heartbeat("h", "bob", second));
    assert_eq!(unknown.error_code, GROUP_ID_NOT_FOUND);
    let back = connection.call(1, &join("g", "bob", "t"));
    assert_eq!((back.error_code, back.member_epoch), (0, second + 2));
}

fn static_join(group: &str, instance: &str, member: &str) -> JoinGroupRequest {
    let mut metadata = vec![0, 1, 0, 0, 0, 1, 0, 1, b't'];
    metadata.extend([0xff; 4]);
    metadata.extend([0; 4]);
    let protocol = JoinGroupRequestProtocol::default()
        .with_name(str_bytes("range"))
        .with_metadata(metadata.into());
    JoinGroupRequest::default()
        .with_group_id(group_id(group))
        .with_member_id(str_bytes(member))
        .with_group_instance_id(Some(str_bytes(instance)))
        .with_protocol_type(str_bytes("consumer"))
        .with_session_timeout_ms(30_000)
        .with_rebalance_timeout_ms(30_000)
        .with_protocols(vec![protocol])
}

/// A SyncGroup request in which the leader assigns both partitions of `t` to each of these members.
fn sync_request_assigning_all_to(
    leader: &JoinGroupResponse,
    members: &[&StrBytes],
) -> SyncGroupRequest {
    let mut all = vec![0, 1, 0, 0, 0, 1, 0, 1, b't', 0, 0, 0, 2];
    all.extend([0, 0, 0, 0, 0, 0, 0, 1]);
    all.extend([0xff; 4]);
    let assignments = members.iter().map(|member| {
        SyncGroupRequestAssignment::default()
            .with_member_id((*member).clone())
            .with_assignment(all.clone().into())
    });
    SyncGroupRequest::default()
        .with_group_id(group_id("g"))
        .with_generation_id(leader.generation_id)
        .with_member_id(leader.member_id.clone())
        .with_protocol_type(Some(str_bytes("consumer")))
        .with_protocol_name(Some(str_bytes("range")))
        .with_assignments(assignments.collect())
}

#[test]
fn a_classic_group_with_shared_partitions_cannot_be_migrated() {
    let broker = Broker::start_with(SETTINGS);
    let (mut first, _) = set_up_group(&broker, "g", 2);
    let mut second = Connection::open(&broker);
    let alone = first.call(9, &static_join("g", "i", ""));
    let beat_of = |member: &JoinGroupResponse| {
        HeartbeatRequest::default()
            .with_group_id(group_id("g"))
            .with_generation_id(member.generation_id)
            .with_member_id(member.member_id.clone())
    };
    let (leader, other) = std::thread::scope(|scope| {
        let joining = scope.spawn(|| second.call(9, &static_join("g", "j", "")));
        while first.call(4, &beat_of(&alone)).error_code == 0 {
            assert!(first.is_silent(Duration::from_millis(20)));
        }
        let again = first.call(9, &static_join("g", "i", &alone.member_id));
        (again, joining.join().unwrap())
    });
    assert_eq!((leader.members.len(), other.error_code), (2, 0));
    let sync = sync_request_assigning_all_to(&leader, &[&leader.member_id, &other.member_id]);
    assert_eq!(first.call(5, &sync).error_code, 0);

    let over = first.call(1, &join("g", "new", "t"));
    assert_eq!(over.error_code, UNKNOWN_SERVER_ERROR, "{over:?}");
    assert_eq!(first.call(4, &beat_of(&leader)).error_code, 0);
    assert_eq!(second.call(4, &beat_of(&other)).error_code, 0);
}

#[test]
fn a_static_member_keeps_its_partitions_when_it_changes_the_protocol() {
    let broker = Broker::start_with(SETTINGS);
    let (mut connection, _) = set_up_group(&broker, "g", 2);
    let joined = connection.call(9, &static_join("g", "i", ""));
    assert_eq!(joined.error_code, 0);
    let sync = sync_request_assigning_all_to(&joined, &[&joined.member_id]);
    assert_eq!(connection.call(5, &sync).error_code, 0);

    // KAFKA-17228: a static member switches to the consumer protocol without leaving the group.
    let over = join("g", "new", "t").with_instance_id(Some(str_bytes("i")));
    let response = connection.call(1, &over);
    assert_eq!(response.error_code, 0);
    assert_eq!(assigned(&response).len(), 2);
    // A second member with the same instance id is rejected until the first one leaves temporarily.
    let third = join("g", "newer", "t").with_instance_id(Some(str_bytes("i")));
    let refused = connection.call(1, &third);
    assert_eq!(refused.error_code, UNRELEASED_INSTANCE_ID);
    let away = heartbeat("g", "new", -2).with_instance_id(Some(str_bytes("i")));
    assert_eq!(connection.call(1, &away).member_epoch, -2);
    let taken = connection.call(1, &third);
    assert_eq!(taken.error_code, 0);
    assert_eq!(assigned(&taken).len(), 2);
    let old = heartbeat("g", "new", response.member_epoch).with_instance_id(Some(str_bytes("i")));
    let fenced = connection.call(1, &old);
    assert_eq!(fenced.error_code, FENCED_INSTANCE_ID);
    // When the static member switches back, the group becomes a classic group again.
    let back = connection.call(9, &static_join("g", "i", ""));
    assert_eq!(back.error_code, 0);
    let gone = describe_group(&mut connection, "g");
    assert_eq!(gone.error_code, GROUP_ID_NOT_FOUND);
}

#[test]
fn group_options_override_session_and_heartbeat_intervals_within_limits() {
    keep_default_timeouts();
    let broker = Broker::start_with(SETTINGS);
    let (mut connection, _) = set_up_group(&broker, "g", 1);
    // KAFKA-17618: the session timeout is longer than the heartbeat interval and within limits.
    for (option, value, error_code) in [
        ("consumer.session.timeout.ms", "4000", INVALID_CONFIG),
        ("consumer.session.timeout.ms", "90000", INVALID_CONFIG),
        ("consumer.heartbeat.interval.ms", "1", INVALID_CONFIG),
        ("consumer.session.timeout.ms", "50000", 0),
        ("consumer.heartbeat.interval.ms", "6000", 0),
    ] {
        let found = alter_option(&mut connection, (GROUP, "g"), option, Some(value));
        assert_eq!(found, error_code, "{option}={value}");
    }
    let epoch = connection.call(1, &join("g", "ann", "t")).member_epoch;
    // The coordinator applies options a moment after they are set.
    broker.wait_until("the interval changes", || {
        connection
            .call(1, &heartbeat("g", "ann", epoch))
            .heartbeat_interval_ms
            == 6000
    });
}

#[test]
fn a_partition_that_awaits_revocation_keeps_its_owner() {
    skip_unless_barnabas!();
    let broker = Broker::start_with(SETTINGS);
    let (mut connection, _) = set_up_group(&broker, "g", 4);
    let epoch = connection.call(1, &join("g", "ann", "t")).member_epoch;
    connection.call(1, &join("g", "bob", "t"));
    let revoking = connection.call(1, &heartbeat("g", "ann", epoch));
    assert_eq!(assigned(&revoking).len(), 2);
    let members = describe_group(&mut connection, "g").members;
    let ann = members.iter().find(|it| &*it.member_id == "ann").unwrap();
    assert_eq!(assigned_topic_partitions(ann).len(), 4);
}
