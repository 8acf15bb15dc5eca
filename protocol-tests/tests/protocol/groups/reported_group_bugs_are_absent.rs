//! Bugs that users of other brokers reported about classic groups and offsets. The group
//! coordinator has unit tests of its own.

use std::time::Duration;

use kafka_protocol::messages::*;
use protocol_tests::log_dirs::names_in;
use protocol_tests::wait::wait_until;
use protocol_tests::wire::{Connection, FOR_EVER_MS, frame, group_id, str_bytes, topic_name};
use protocol_tests::{Broker, BrokerKind};

const OFFSETS_TOPIC: &[(&str, &str)] = &[
    ("offsets.topic.replication.factor", "1"),
    ("offsets.topic.num.partitions", "1"),
    ("group.initial.rebalance.delay.ms", "0"),
];

/// Creates the topic `t` with five partitions and waits for the group coordinator.
fn connect_to_coordinator(broker: &Broker) -> Connection {
    let mut client = Connection::open(broker);
    client.create_topic("t", 5);
    let find = FindCoordinatorRequest::default().with_key(str_bytes("g"));
    let heartbeat = HeartbeatRequest::default()
        .with_group_id(group_id("g"))
        .with_member_id(str_bytes("nobody"));
    // Apache Kafka meanwhile returns several retriable errors.
    while client.call(2, &find).error_code == 15
        || [14, 15, 16].contains(&client.call(3, &heartbeat).error_code)
        || try_commit(&mut client, 8, &commit(8, &[(4, 0, None)])) == [3]
    {
        assert!(client.is_silent(Duration::from_millis(50)));
    }
    client
}

fn commit(version: i16, partitions: &[(i32, i64, Option<String>)]) -> OffsetCommitRequest {
    let partitions = partitions.iter().map(|(index, offset, metadata)| {
        let mut partition = offset_commit_request::OffsetCommitRequestPartition::default()
            .with_partition_index(*index)
            .with_committed_offset(*offset)
            .with_committed_metadata(metadata.as_deref().map(str_bytes));
        if version >= 6 {
            partition.committed_leader_epoch = 7;
        }
        partition
    });
    let topic = offset_commit_request::OffsetCommitRequestTopic::default()
        .with_name(topic_name("t"))
        .with_partitions(partitions.collect());
    OffsetCommitRequest::default()
        .with_group_id(group_id("g"))
        .with_generation_id_or_member_epoch(-1)
        .with_topics(vec![topic])
}

/// Commits offsets and returns the error codes in the order of the partitions.
fn try_commit(client: &mut Connection, version: i16, request: &OffsetCommitRequest) -> Vec<i16> {
    let topics = client.call(version, request).topics.into_iter();
    let partitions = topics.flat_map(|topic| topic.partitions);
    // Apache Kafka lists unknown partitions first.
    let codes = partitions.map(|it| (it.partition_index, it.error_code));
    let mut codes: Vec<_> = codes.collect();
    codes.sort_unstable();
    codes.into_iter().map(|(_, code)| code).collect()
}

/// The index, committed offset, leader epoch, metadata and error code of a partition.
type CommittedOffset = (i32, i64, i32, Option<String>, i16);

/// Reads the offsets and the error code of a group. From version 8 on, the same fields belong to
/// other types.
macro_rules! committed_offsets {
    ($group:ident) => {{
        let topics = $group.topics.into_iter();
        let offsets = topics.flat_map(|topic| topic.partitions).map(|it| {
            let index = it.partition_index;
            let offset = it.committed_offset;
            let metadata = it.metadata.map(|text| text.to_string());
            let epoch = it.committed_leader_epoch;
            (index, offset, epoch, metadata, it.error_code)
        });
        (offsets.collect(), $group.error_code)
    }};
}

/// Returns the committed offsets and the error code of a group. Without partitions, it requests all
/// topics.
fn fetch_offsets(
    client: &mut Connection,
    version: i16,
    group: &str,
    partitions: Option<&[i32]>,
) -> (Vec<CommittedOffset>, i16) {
    if version >= 8 {
        let topics = partitions.map(|partitions| {
            let topic = offset_fetch_request::OffsetFetchRequestTopics::default()
                .with_name(topic_name("t"))
                .with_partition_indexes(partitions.to_vec());
            vec![topic]
        });
        let one = offset_fetch_request::OffsetFetchRequestGroup::default()
            .with_group_id(group_id(group))
            .with_topics(topics);
        let request = OffsetFetchRequest::default().with_groups(vec![one]);
        let response = client.call(version, &request).groups.remove(0);
        return committed_offsets!(response);
    }
    let topics = partitions.map(|partitions| {
        let topic = offset_fetch_request::OffsetFetchRequestTopic::default()
            .with_name(topic_name("t"))
            .with_partition_indexes(partitions.to_vec());
        vec![topic]
    });
    let request = OffsetFetchRequest::default()
        .with_group_id(group_id(group))
        .with_topics(topics);
    let response = client.call(version, &request);
    committed_offsets!(response)
}

#[test]
fn committed_offsets_are_returned_in_every_version() {
    let broker = Broker::start_with(OFFSETS_TOPIC);
    let mut client = connect_to_coordinator(&broker);
    let long = "x".repeat(4097);
    let some = |text: &str| Some(text.to_owned());
    for version in 2..=9 {
        // KAFKA-16371: metadata that is too long fails only for its partition.
        let partitions = [
            (0, 10, some("x \0 ünï")),
            (1, 11, None),
            (2, 12, some("")),
            (3, 13, Some(long.clone())),
            (9, 14, None),
        ];
        let request = commit(version, &partitions);
        assert_eq!(try_commit(&mut client, version, &request), [0, 0, 0, 12, 3]);
    }
    for version in 1..=9 {
        let epoch = if version >= 5 { 7 } else { -1 };
        let (actual, code) = fetch_offsets(&mut client, version, "g", Some(&[0, 1, 2, 3, 9]));
        // Regression test for IBM/sarama #3473 and redpanda-data/redpanda #9850.
        let expected = [
            (0, 10, epoch, some("x \0 ünï"), 0),
            (1, 11, epoch, some(""), 0),
            (2, 12, epoch, some(""), 0),
            (3, -1, -1, some(""), 0),
            (9, -1, -1, some(""), 0),
        ];
        assert_eq!((actual, code), (expected.to_vec(), 0), "version {version}");
        let (actual, code) = fetch_offsets(&mut client, version, "unknown", Some(&[0]));
        assert_eq!((actual, code), (vec![(0, -1, -1, some(""), 0)], 0));
        if version >= 2 {
            let (mut told, _) = fetch_offsets(&mut client, version, "g", None);
            told.sort();
            told.retain(|(partition, ..)| *partition < 4);
            assert_eq!(told, expected[..3]);
            assert_eq!(fetch_offsets(&mut client, version, "unknown", None).0, []);
        }
    }
}

#[test]
fn each_offset_fetch_version_reports_a_missing_coordinator() {
    let broker = Broker::start_with(OFFSETS_TOPIC);
    let mut client = Connection::open(&broker);
    client.create_topic("t", 1);
    // KAFKA-19439: there is no coordinator before the first FindCoordinator request.
    for version in 1..=9 {
        let (actual, code) = fetch_offsets(&mut client, version, "g", Some(&[0]));
        match version {
            1 => assert_eq!(actual, [(0, -1, -1, Some(String::new()), 16)]),
            _ => assert_eq!((actual, code), (Vec::new(), 16), "version {version}"),
        }
    }
}

#[test]
fn the_limit_of_offset_metadata_counts_characters() {
    let broker = Broker::start_with(OFFSETS_TOPIC);
    let mut client = connect_to_coordinator(&broker);
    // The limit counts UTF-16 code units, of which the last character here has two.
    let longest = ["é".repeat(4096), "漢".repeat(4096), "😀".repeat(2048)];
    let partitions = (0..).zip(&longest);
    let partitions = partitions.map(|(partition, words)| (partition, 5, Some(words.clone())));
    let request = commit(8, &partitions.collect::<Vec<_>>());
    assert_eq!(try_commit(&mut client, 8, &request), [0, 0, 0]);
    let (actual, _) = fetch_offsets(&mut client, 8, "g", Some(&[0, 1, 2]));
    let actual: Vec<_> = actual.into_iter().filter_map(|it| it.3).collect();
    assert_eq!(actual, longest);
    let partitions = (0..).zip(&longest);
    let partitions = partitions.map(|(partition, words)| (partition, 6, Some(format!("{words}x"))));
    let request = commit(8, &partitions.collect::<Vec<_>>());
    assert_eq!(try_commit(&mut client, 8, &request), [12, 12, 12]);
}

#[test]
fn duplicates_in_group_requests_are_handled_as_by_kafka() {
    let broker = Broker::start_with(OFFSETS_TOPIC);
    let mut client = connect_to_coordinator(&broker);
    // If a partition has two offsets in a request, the later one is stored.
    let request = commit(8, &[(0, 5, None), (1, 5, None), (0, 6, None)]);
    assert_eq!(try_commit(&mut client, 8, &request), [0, 0, 0]);
    let (actual, _) = fetch_offsets(&mut client, 8, "g", Some(&[0, 0]));
    let actual: Vec<_> = actual.into_iter().map(|it| (it.0, it.1)).collect();
    assert_eq!(actual, [(0, 6), (0, 6)]);

    let twice = || {
        vec![
            group_id("g"),
            group_id("nobody"),
            group_id("g"),
            group_id("nobody"),
        ]
    };
    let describe = DescribeGroupsRequest::default().with_groups(twice());
    let described = client.call(6, &describe).groups.into_iter();
    let actual = described.map(|it| (it.group_id.to_string(), it.error_code));
    let mut actual: Vec<_> = actual.collect();
    actual.sort();
    let expected = [("g", 0), ("g", 0), ("nobody", 69), ("nobody", 69)];
    assert_eq!(actual, expected.map(|(name, code)| (name.to_owned(), code)));

    let partition = |index| {
        offset_delete_request::OffsetDeleteRequestPartition::default().with_partition_index(index)
    };
    let topic = |partitions| {
        offset_delete_request::OffsetDeleteRequestTopic::default()
            .with_name(topic_name("t"))
            .with_partitions(partitions)
    };
    let delete = OffsetDeleteRequest::default()
        .with_group_id(group_id("g"))
        .with_topics(vec![
            topic(vec![partition(0), partition(0)]),
            topic(vec![partition(0)]),
        ]);
    let deleted = client.call(0, &delete);
    let actual = deleted.topics.iter().flat_map(|topic| &topic.partitions);
    let actual = actual.map(|it| (it.partition_index, it.error_code));
    let actual: Vec<_> = actual.collect();
    assert_eq!(actual, [(0, 0), (0, 0), (0, 0)]);

    let delete = DeleteGroupsRequest::default().with_groups_names(twice());
    let deleted = client.call(2, &delete).results.into_iter();
    let actual = deleted.map(|it| (it.group_id.to_string(), it.error_code));
    let mut actual: Vec<_> = actual.collect();
    actual.sort();
    assert_eq!(actual, [("g".to_owned(), 0), ("nobody".to_owned(), 69)]);
}

#[test]
fn a_group_coordinator_is_found_for_any_group_id() {
    let broker = Broker::start_with(OFFSETS_TOPIC);
    let mut client = connect_to_coordinator(&broker);
    let find = |kind, keys: &[&str]| {
        let keys = keys.iter().map(|key| str_bytes(key)).collect();
        FindCoordinatorRequest::default()
            .with_key_type(kind)
            .with_coordinator_keys(keys)
    };
    for version in 4..=6 {
        // The group id may be any string, also of a group that does not exist.
        let found = client.call(version, &find(0, &["g", "", "g", "grüße 😀"]));
        let actual = found.coordinators.iter();
        let actual: Vec<_> = actual.map(|it| (&*it.key, it.error_code)).collect();
        let expected = [("g", 0), ("", 0), ("g", 0), ("grüße 😀", 0)];
        assert_eq!(actual, expected, "version {version}");
        for kind in [2, 3, -1] {
            let refused = client.call(version, &find(kind, &["g"]));
            let actual = refused.coordinators.iter();
            let actual: Vec<_> = actual.map(|it| (it.node_id.0, it.error_code)).collect();
            assert_eq!(actual, [(-1, 42)], "kind {kind}, version {version}");
        }
    }
    let list = ListGroupsRequest::default();
    let listed = client.call(4, &list).groups.into_iter();
    let listed: Vec<_> = listed.map(|it| it.group_id.to_string()).collect();
    assert_eq!(listed, ["g"]);
}

#[test]
fn a_subscription_without_the_fields_of_its_version_is_valid() {
    let broker = Broker::start_with(OFFSETS_TOPIC);
    let mut client = connect_to_coordinator(&broker);
    client.create_topic("u", 1);
    // segmentio/kafka-go subscribes like this: version 1 without the list of owned partitions.
    let mut request = join("g", "", 10_000);
    let metadata = vec![0, 1, 0, 0, 0, 1, 0, 1, b't', 0, 0, 0, 0];
    request.protocols[0].metadata = metadata.into();
    let joined = client.call(3, &request);
    assert_eq!((joined.error_code, joined.generation_id), (0, 1));
    let sync = SyncGroupRequest::default()
        .with_group_id(group_id("g"))
        .with_generation_id(1)
        .with_member_id(joined.member_id);
    assert_eq!(client.call(2, &sync).error_code, 0);
    let partition = offset_delete_request::OffsetDeleteRequestPartition::default();
    let topics = ["t", "u"].map(|topic| {
        offset_delete_request::OffsetDeleteRequestTopic::default()
            .with_name(topic_name(topic))
            .with_partitions(vec![partition.clone()])
    });
    let delete = OffsetDeleteRequest::default()
        .with_group_id(group_id("g"))
        .with_topics(topics.to_vec());
    let response = client.call(0, &delete);
    let actual = response.topics.iter().flat_map(|topic| &topic.partitions);
    let actual: Vec<_> = actual.map(|it| it.error_code).collect();
    assert_eq!((response.error_code, actual), (0, vec![86, 0]));
}

fn join(group: &str, member: &str, session_timeout_ms: i32) -> JoinGroupRequest {
    let protocol = join_group_request::JoinGroupRequestProtocol::default()
        .with_name(str_bytes("range"))
        .with_metadata(vec![0, 1].into());
    JoinGroupRequest::default()
        .with_group_id(group_id(group))
        .with_member_id(str_bytes(member))
        .with_session_timeout_ms(session_timeout_ms)
        .with_rebalance_timeout_ms(FOR_EVER_MS)
        .with_protocol_type(str_bytes("consumer"))
        .with_protocols(vec![protocol])
}

#[test]
fn invalid_join_requests_get_the_error_codes_of_kafka() {
    let broker = Broker::start_with(OFFSETS_TOPIC);
    let mut client = connect_to_coordinator(&broker);
    assert_eq!(client.call(5, &join("g", "", 1_000)).error_code, 26);
    assert_eq!(client.call(5, &join("g", "", 7_200_000)).error_code, 26);
    assert_eq!(client.call(5, &join("", "", 10_000)).error_code, 24);
    let long = "g".repeat(30_000);
    let actual = client.call(5, &join(&long, "", 10_000));
    assert_eq!(actual.error_code, 79);
    assert!(actual.member_id.len() > 36);
    let unknown = client.call(5, &join(&long, "somebody", 10_000));
    assert_eq!(unknown.error_code, 25);
}

#[track_caller]
fn wait_for_two_members(client: &mut Connection) {
    let describe = DescribeGroupsRequest::default().with_groups(vec![group_id("g")]);
    wait_until("the second member has joined", || {
        client.call(5, &describe).groups[0].members.len() == 2
    });
}

#[test]
fn a_stopping_broker_ends_waiting_join_requests() {
    let mut broker = Broker::start_with(OFFSETS_TOPIC);
    let mut client = connect_to_coordinator(&broker);
    let id = client.call(5, &join("g", "", 30_000)).member_id;
    assert_eq!(client.call(5, &join("g", &id, 30_000)).error_code, 0);
    let mut other = Connection::open(&broker);
    let second = other.call(5, &join("g", "", 30_000)).member_id;
    let parked = frame(5, 7, &join("g", &second, 30_000));
    other.send(&parked).unwrap();
    wait_for_two_members(&mut client);
    assert!(other.is_silent(Duration::from_millis(200)));
    broker.stop();
    // The client looks for another coordinator in both cases.
    if let Ok(Some(answer)) = other.receive() {
        assert_eq!(&answer[8..10], [0, 16]);
    }
}

#[test]
fn only_offset_partitions_with_groups_have_directories() {
    let mut broker = Broker::start();
    if broker.kind() != BrokerKind::Barnabas {
        return protocol_tests::skip("Apache Kafka creates all directories");
    }
    let mut client = Connection::open(&broker);
    let find = FindCoordinatorRequest::default().with_key(str_bytes("g"));
    assert_eq!(client.call(2, &find).error_code, 0);
    client.create_topic("t", 1);
    let dirs = |broker: &Broker| {
        let names = names_in(&broker.log_dir()).into_iter();
        names
            .filter(|name| name.starts_with("__consumer_offsets"))
            .count()
    };
    assert_eq!(dirs(&broker), 0);
    let request = commit(8, &[(0, 5, None)]);
    assert_eq!(try_commit(&mut client, 8, &request), [0]);
    assert_eq!(dirs(&broker), 1);
    let logs = |client: &mut Connection| {
        let request = DescribeLogDirsRequest::default().with_topics(None);
        let mut topics = client
            .call(1, &request)
            .results
            .remove(0)
            .topics
            .into_iter();
        let ours = topics.find(|topic| &*topic.name.0 == "__consumer_offsets");
        ours.map_or(0, |topic| topic.partitions.len())
    };
    assert_eq!(logs(&mut client), 50);
    broker.kill();
    broker.restart();
    let mut client = Connection::open(&broker);
    assert_eq!(fetch_offsets(&mut client, 8, "g", Some(&[0])).0[0].1, 5);
    assert_eq!((dirs(&broker), logs(&mut client)), (1, 50));
}

#[test]
fn an_unknown_member_gets_an_error_in_every_leave_group_version() {
    let broker = Broker::start_with(OFFSETS_TOPIC);
    let mut client = connect_to_coordinator(&broker);
    let commit = commit(8, &[(0, 5, None)]);
    assert_eq!(try_commit(&mut client, 8, &commit), [0]);
    for version in 0..=5 {
        // KAFKA-8678: the whole response is decoded; version 0 has no throttle time.
        let mut request = LeaveGroupRequest::default().with_group_id(group_id("g"));
        if version < 3 {
            request.member_id = str_bytes("nobody");
        } else {
            let one = leave_group_request::MemberIdentity::default();
            request.members = vec![one.with_member_id(str_bytes("nobody"))];
        }
        let response = client.call(version, &request);
        let actual = response.members.iter().map(|member| member.error_code);
        let actual = (response.error_code, actual.collect::<Vec<_>>());
        match version {
            ..3 => assert_eq!(actual, (25, vec![]), "version {version}"),
            _ => assert_eq!(actual, (0, vec![25]), "version {version}"),
        }
    }
}

#[cfg(feature = "later-tiers")]
mod second {
    use protocol_tests::log_dirs::utf8;
    use protocol_tests::tools::run_stock_tool;
    use protocol_tests::topics::set_option;

    use super::*;

    #[test]
    fn a_member_that_disconnects_while_joining_is_removed_after_its_session_timeout() {
        let broker = Broker::start_with(OFFSETS_TOPIC);
        let mut client = connect_to_coordinator(&broker);
        // KAFKA-7610: a second member closes its connection while its JoinGroup request waits.
        let id = client.call(5, &join("g", "", 60_000)).member_id;
        let alone = client.call(5, &join("g", &id, 60_000));
        assert_eq!((alone.error_code, alone.generation_id), (0, 1));
        let mut other = Connection::open(&broker);
        let parked = other.call(5, &join("g", "", 6_000)).member_id;
        let waiting = frame(5, 7, &join("g", &parked, 6_000));
        other.send(&waiting).unwrap();
        wait_for_two_members(&mut client);
        assert!(other.is_silent(Duration::from_millis(200)));
        drop(other);
        // Both members are in the next generation; the disconnected one is removed later.
        let second = client.call(5, &join("g", &id, 60_000));
        assert_eq!((second.error_code, second.members.len()), (0, 2));
        let sync = SyncGroupRequest::default()
            .with_group_id(group_id("g"))
            .with_generation_id(2)
            .with_member_id(id.clone());
        assert_eq!(client.call(3, &sync).error_code, 0);
        let heartbeat = HeartbeatRequest::default()
            .with_group_id(group_id("g"))
            .with_generation_id(2)
            .with_member_id(id.clone());
        wait_until("the next rebalance begins", || {
            client.call(3, &heartbeat).error_code != 0
        });
        let third = client.call(5, &join("g", &id, 60_000));
        assert_eq!((third.error_code, third.generation_id), (0, 3));
        assert_eq!(third.members.len(), 1);
    }

    #[test]
    fn offsets_are_loaded_from_compressed_records() {
        // redpanda-data/redpanda #8546: the broker can read __consumer_offsets with any compression.
        let mut options = OFFSETS_TOPIC.to_vec();
        options.push(("offsets.topic.compression.codec", "4"));
        let mut broker = Broker::start_with(&options);
        let mut client = connect_to_coordinator(&broker);
        let first = commit(8, &[(0, 5, Some("zstd".to_owned()))]);
        assert_eq!(try_commit(&mut client, 8, &first), [0]);
        set_option(
            &mut client,
            "__consumer_offsets",
            "compression.type",
            "gzip",
        );
        let second = commit(8, &[(1, 6, Some("gzip".to_owned()))]);
        assert_eq!(try_commit(&mut client, 8, &second), [0]);
        broker.kill();
        let log = "__consumer_offsets-0/00000000000000000000.log";
        let log = broker.log_dir().join(log);
        let arguments = ["--files", utf8(&log), "--offsets-decoder"];
        let dumped = run_stock_tool("kafka-dump-log", &arguments, b"");
        let dumped = dumped.expect_success().text();
        for codec in ["compresscodec: zstd", "compresscodec: gzip"] {
            assert!(dumped.contains(codec), "{codec} in {dumped}");
        }
        broker.restart();
        let mut client = Connection::open(&broker);
        let all = [(0, 5, "zstd"), (1, 6, "gzip")];
        let all =
            all.map(|(partition, offset, words)| (partition, offset, 7, Some(words.into()), 0));
        let actual = loop {
            let (actual, code) = fetch_offsets(&mut client, 8, "g", Some(&[0, 1]));
            if ![14, 15, 16].contains(&code) {
                break actual;
            }
            // Apache Kafka has not loaded the group yet.
            assert!(client.is_silent(Duration::from_millis(50)));
        };
        assert_eq!(actual, all);
    }
}
