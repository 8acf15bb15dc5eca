//! ShareFetch and ShareAcknowledge with raw requests. The tests initialize the state of a share
//! partition themselves, so no group coordinator takes part.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::initialize_share_group_state_request::{
    InitializeStateData, PartitionData,
};
use kafka_protocol::messages::share_fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, FindCoordinatorRequest, InitializeShareGroupStateRequest,
    ShareFetchRequest, ShareFetchResponse, UpdateFeaturesRequest,
};
use protocol_tests::dev::DevCluster;
use protocol_tests::metrics::MetricsEndpoint;
use protocol_tests::quotas::set_quota;
use protocol_tests::share::{
    ACCEPT, EARLIEST, GAP, Member, QUICK_GROUPS, REJECT, RELEASE, RENEW, SHARE, Session,
    call_fetch, set_group_options,
};
use protocol_tests::topics::{create_topic, delete_records, delete_topic, set_option};
use protocol_tests::transactions::{TransactionVersion, TransactionalProducer};
use protocol_tests::wait::{LIMIT, pause, poll, wait_until};
use protocol_tests::wire::{self, Connection, group_id, str_bytes};
use protocol_tests::{Broker, KafkaRelease, skip_unless_barnabas};
use serde_json::json;
use uuid::Uuid;

const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
const NOT_LEADER_OR_FOLLOWER: i16 = 6;
const UNSUPPORTED_VERSION: i16 = 35;
const INVALID_REQUEST: i16 = 42;
const KAFKA_STORAGE_ERROR: i16 = 56;
const UNKNOWN_TOPIC_ID: i16 = 100;
const INVALID_RECORD_STATE: i16 = 121;
const SHARE_SESSION_NOT_FOUND: i16 = 122;
const SHARE_SESSION_LIMIT_REACHED: i16 = 133;

const TOPIC: &str = "jobs";
const GROUP: &str = "workers";

/// Longer than any wait of a test, so a response before it has another cause.
const FOREVER_MS: i32 = 600_000;
const LONG_LOCKS: &[(&str, &str)] = &[
    ("group.share.max.record.lock.duration.ms", "600000"),
    ("group.share.record.lock.duration.ms", "600000"),
];

const SESSIONS: &str = "kafka_server_sharesessioncache_sharesessionscount";
const LOADED: &str = "barnabas_share_partitions";

fn start(options: &[(&str, &str)]) -> (Broker, Connection) {
    KafkaRelease::V4_4.select();
    let broker = Broker::start_with(&[QUICK_GROUPS, LONG_LOCKS, options].concat());
    let client = Connection::open(&broker);
    (broker, client)
}

fn start_with_metrics() -> (Broker, Connection, MetricsEndpoint) {
    let (broker, metrics) = MetricsEndpoint::start(&[QUICK_GROUPS, LONG_LOCKS].concat());
    let client = Connection::open(&broker);
    (broker, client, metrics)
}

/// Does what the group coordinator does for a new partition, or for new offsets.
#[track_caller]
fn initialize(client: &mut Connection, (topic, index): (Uuid, i32), epoch: i32, offset: i64) {
    share_coordinator(client);
    let partition = PartitionData::default()
        .with_partition(index)
        .with_state_epoch(epoch)
        .with_start_offset(offset);
    let topic = InitializeStateData::default()
        .with_topic_id(topic)
        .with_partitions(vec![partition]);
    let request = InitializeShareGroupStateRequest::default()
        .with_group_id(str_bytes(GROUP))
        .with_topics(vec![topic]);
    wait_until("the state is initialized", || {
        client.call(0, &request).results[0].partitions[0].error_code == 0
    });
}

/// Creates the topic of the share coordinators, which has one partition, and returns its leader.
fn share_coordinator(client: &mut Connection) -> i32 {
    let request = FindCoordinatorRequest::default()
        .with_key_type(SHARE)
        .with_coordinator_keys(vec![str_bytes("any:AAAAAAAAAAAAAAAAAAAAAg:0")]);
    let found = poll(LIMIT, || {
        client
            .call(6, &request)
            .coordinators
            .pop()
            .filter(|it| it.error_code == 0)
    });
    found.expect("a share coordinator").node_id.0
}

/// Creates the topic with one partition, which the group reads from `offset` on.
fn create_queue(client: &mut Connection, offset: i64) -> (Uuid, i32) {
    let partition = (client.create_topic_with_leaders(TOPIC, 1), 0);
    initialize(client, partition, 1, offset);
    partition
}

fn produce(client: &mut Connection, count: usize) {
    client.produce(TOPIC, -1, &vec![&b"job"[..]; count]);
}

#[track_caller]
fn set_level(client: &mut Connection, level: i16) {
    let update = FeatureUpdateKey::default()
        .with_feature(str_bytes("share.version"))
        .with_max_version_level(level)
        .with_upgrade_type(if level == 0 { 2 } else { 1 });
    let request = UpdateFeaturesRequest::default().with_timeout_ms(60_000);
    let response = client.call(2, &request.with_feature_updates(vec![update]));
    assert_eq!(response.error_code, 0, "{response:?}");
}

/// Creates a request of the member `m` that does not wait.
fn request(epoch: i32, partitions: impl IntoIterator<Item = (Uuid, i32)>) -> ShareFetchRequest {
    let topics = partitions.into_iter().map(|(topic, index)| {
        FetchTopic::default()
            .with_topic_id(topic)
            .with_partitions(vec![FetchPartition::default().with_partition_index(index)])
    });
    ShareFetchRequest::default()
        .with_group_id(Some(group_id(GROUP)))
        .with_member_id(Some(str_bytes("m")))
        .with_share_session_epoch(epoch)
        .with_min_bytes(1)
        .with_max_bytes(1 << 20)
        .with_max_records(500)
        .with_batch_size(500)
        .with_topics(topics.collect())
}

/// The index, the error code and the acquired offsets of each partition, in this order.
fn rows(response: &ShareFetchResponse) -> Vec<(i32, i16, Vec<i64>)> {
    assert_eq!(response.error_code, 0, "{response:?}");
    let partitions = response.responses.iter().flat_map(|it| &it.partitions);
    let rows = partitions.map(|it| {
        let ranges = it.acquired_records.iter();
        let offsets = ranges.flat_map(|it| it.first_offset..=it.last_offset);
        (it.partition_index, it.error_code, offsets.collect())
    });
    BTreeSet::from_iter(rows).into_iter().collect()
}

/// Sends a fetch that waits, does `action`, and returns what the fetch has acquired.
fn woken_by(session: &mut Session, action: impl FnOnce()) -> Vec<(RangeInclusive<i64>, i16)> {
    session.max_wait_ms = 100;
    assert_eq!(session.fetch().acquired, []);
    session.max_wait_ms = FOREVER_MS;
    thread::scope(|scope| {
        let waiting = scope.spawn(|| session.fetch());
        // The outcome is the same if the fetch is not waiting yet.
        pause(Duration::from_millis(50));
        action();
        waiting.join().unwrap().acquired
    })
}

#[test]
fn both_acquire_modes_send_whole_batches_also_from_the_file_after_a_restart() {
    let (mut broker, mut client) = start(&[]);
    let partition = create_queue(&mut client, 0);
    for batch in 0..6 {
        let values = [0, 1, 2, 3].map(|at| format!("{:>1000}", 4 * batch + at));
        client.produce(TOPIC, -1, &values.each_ref().map(String::as_bytes));
    }
    for first in [0, 12] {
        let mut session = Session::new(&broker, GROUP, partition);
        session.max_records = 5;
        let whole = session.fetch_some();
        assert_eq!(whole.acquired, [(first..=first + 7, 1)]);
        session.max_records = 3;
        session.is_record_limit = true;
        let limited = session.fetch_some();
        assert_eq!(limited.acquired, [(first + 8..=first + 10, 1)]);
        session.max_records = 1;
        let rest = session.fetch_some();
        let records = [whole.records, limited.records, rest.records].concat();
        let expected = (first..first + 12).map(|it| (it, format!("{it:>1000}").into()));
        assert_eq!(records, Vec::from_iter(expected));
        assert_eq!(session.acknowledge(&[(first..=first + 11, ACCEPT)]), 0);
        broker.kill();
        broker.restart();
    }
}

#[test]
fn a_released_record_returns_in_shrinking_ranges_up_to_its_limit() {
    let (broker, mut client) = start(&[]);
    let partition = create_queue(&mut client, 0);
    produce(&mut client, 4);
    let mut session = Session::new(&broker, GROUP, partition);
    let all = [(0..=3, 1), (0..=3, 2), (0..=3, 3)];
    let halves = [0, 2].map(|at| [(at..=at + 1, 4), (at..=at, 5), (at + 1..=at + 1, 5)]);
    for expected in all.into_iter().chain(halves.concat()) {
        let fetched = session.fetch_some();
        assert_eq!(fetched.acquired, [expected]);
        assert_eq!(session.acknowledge(&fetched.all(RELEASE)), 0);
    }
    produce(&mut client, 1);
    assert_eq!(session.fetch_some().acquired, [(4..=4, 1)]);
}

#[test]
fn a_waiting_fetch_wakes_for_a_record_a_release_a_moved_window_and_the_end_of_a_lock() {
    skip_unless_barnabas!();
    let (broker, mut client) = start(&[("group.share.partition.max.record.locks", "100")]);
    let partition = create_queue(&mut client, 0);
    let [mut ann, mut bob] = [(); 2].map(|()| Session::new(&broker, GROUP, partition));
    assert_eq!(
        woken_by(&mut ann, || produce(&mut client, 100)),
        [(0..=99, 1)]
    );
    produce(&mut client, 1);
    let release = || assert_eq!(ann.acknowledge(&[(7..=7, RELEASE)]), 0);
    assert_eq!(woken_by(&mut bob, release), [(7..=7, 2)]);
    let accept = || assert_eq!(ann.acknowledge(&[(0..=0, ACCEPT)]), 0);
    assert_eq!(woken_by(&mut bob, accept), [(100..=100, 1)]);

    // A renewal applies the new duration.
    set_group_options(
        &mut client,
        GROUP,
        &[("share.record.lock.duration.ms", "1000")],
    );
    let renew = || {
        assert_eq!(
            ann.try_fetch(&[(9..=9, RENEW)])
                .unwrap()
                .acknowledge_error_code,
            0
        )
    };
    assert_eq!(woken_by(&mut bob, renew), [(9..=9, 2)]);
    assert_eq!(ann.acknowledge(&[(9..=9, ACCEPT)]), INVALID_RECORD_STATE);
}

#[test]
fn read_committed_waits_for_the_end_of_a_transaction_and_skips_aborted_records() {
    let (broker, mut client) = start(&[("transaction.state.log.num.partitions", "1")]);
    let partition = create_queue(&mut client, 0);
    set_group_options(
        &mut client,
        GROUP,
        &[("share.isolation.level", "read_committed")],
    );
    let mut producer = TransactionalProducer::init(&mut client, "p", TransactionVersion::V2);
    let mut session = Session::new(&broker, GROUP, partition);
    producer.send(&mut client, TOPIC, 0, "aborted");
    let marker = woken_by(&mut session, || producer.abort(&mut client));
    assert_eq!(marker, [(1..=1, 1)]);
    assert_eq!(session.acknowledge(&[(1..=1, GAP)]), 0);
    producer.send(&mut client, TOPIC, 0, "committed");
    assert_eq!(
        woken_by(&mut session, || producer.commit(&mut client)),
        [(2..=3, 1)]
    );
}

#[test]
fn a_fetch_waits_for_its_minimum_of_bytes_and_leaves_fewer_to_others() {
    let (broker, mut client) = start(&[]);
    let partition = create_queue(&mut client, 0);
    let mut patient = Connection::open(&broker);
    let many = request(0, [partition]).with_min_bytes(5000);
    patient
        .send(&wire::frame(1, 1, &many.with_max_wait_ms(FOREVER_MS)))
        .unwrap();
    let mut session = Session::new(&broker, GROUP, partition);
    assert_eq!(
        woken_by(&mut session, || produce(&mut client, 1)),
        [(0..=0, 1)]
    );
    client.produce(TOPIC, -1, &[&[7; 5000]]);
    assert_eq!(rows(&patient.receive_response(1).1), [(0, 0, vec![1])]);
}

#[test]
fn twenty_waiting_consumers_get_one_record_each() {
    skip_unless_barnabas!();
    let (broker, mut client) = start(&[]);
    let partition = create_queue(&mut client, 0);
    let mut sessions = [(); 20].map(|()| Session::new(&broker, GROUP, partition));
    let (sender, received) = mpsc::channel();
    thread::scope(|scope| {
        for session in &mut sessions {
            session.max_wait_ms = FOREVER_MS;
            session.max_records = 1;
            session.is_record_limit = true;
            scope.spawn(|| sender.send(session.fetch().acquired).unwrap());
        }
        // One append must reach ten fetches, each woken by the previous one.
        produce(&mut client, 10);
        let mut acquired =
            Vec::from_iter((0..10).flat_map(|_| received.recv_timeout(LIMIT).unwrap()));
        for _ in 0..10 {
            produce(&mut client, 1);
            acquired.extend(received.recv_timeout(LIMIT).unwrap());
        }
        acquired.sort_by_key(|(offsets, _)| *offsets.start());
        assert_eq!(acquired, Vec::from_iter((0..20).map(|it| (it..=it, 1))));
    });
}

#[test]
fn the_waiting_fetches_of_dead_consumers_end_and_use_up_no_delivery() {
    skip_unless_barnabas!();
    let (broker, mut client, metrics) = start_with_metrics();
    let partition = create_queue(&mut client, 0);
    let dead = Vec::from_iter((0..6).map(|number| {
        let member = Some(str_bytes(&format!("dead-{number}")));
        let waiting = request(0, [partition]).with_max_wait_ms(FOREVER_MS);
        let mut connection = Connection::open(&broker);
        connection
            .send(&wire::frame(1, 1, &waiting.with_member_id(member)))
            .unwrap();
        connection
    }));
    metrics.wait_for(SESSIONS, 6.0);
    drop(dead);
    metrics.wait_for(SESSIONS, 0.0);

    // A request behind the fetch is served, although the client has closed its side.
    let mut closing = Connection::open(&broker);
    let waiting = request(0, [partition]).with_max_wait_ms(FOREVER_MS);
    closing.send(&wire::frame(1, 1, &waiting)).unwrap();
    metrics.wait_for(SESSIONS, 1.0);
    closing.send(&wire::frame(1, 2, &request(-1, []))).unwrap();
    closing.finish_sending();
    assert_eq!(rows(&closing.receive_response(1).1), [(0, 0, vec![])]);
    assert_eq!(rows(&closing.receive_response(1).1), []);
    closing.expect_closed("the last request");

    produce(&mut client, 1);
    let mut live = Session::new(&broker, GROUP, partition);
    assert_eq!(live.fetch_some().acquired, [(0..=0, 1)]);
}

#[test]
fn a_session_lists_its_errors_and_serves_its_partitions_in_turn() {
    skip_unless_barnabas!();
    let (_broker, mut client) = start(&[]);
    let topic = client.create_topic_with_leaders(TOPIC, 2);
    for index in 0..2 {
        initialize(&mut client, (topic, index), 1, 0);
    }
    let unknown = [(topic, 7), (Uuid::max(), 8)];
    let errors = [
        (7, UNKNOWN_TOPIC_OR_PARTITION, vec![]),
        (8, UNKNOWN_TOPIC_ID, vec![]),
    ];
    let opening = request(0, [[(topic, 0), (topic, 1)], unknown].concat());
    let empty = [(0, 0, vec![]), (1, 0, vec![])];
    assert_eq!(
        rows(&client.call(1, &opening)),
        [empty, errors.clone()].concat()
    );
    assert_eq!(rows(&client.call(1, &request(1, []))), errors);

    let forgotten = unknown.map(|(id, index)| {
        ForgottenTopic::default()
            .with_topic_id(id)
            .with_partitions(vec![index])
    });
    let forgetting = request(2, []).with_forgotten_topics_data(forgotten.into());
    assert_eq!(rows(&client.call(1, &forgetting)), []);
    for index in [0, 1].repeat(50) {
        let mut produce = wire::produce(TOPIC, -1, &[b"job"]);
        produce.topic_data[0].partition_data[0].index = index;
        client.call(9, &produce);
    }
    let mut served = Vec::new();
    for (epoch, max_records, max_bytes) in
        (3..43).map(|it| if it < 23 { (it, 1, 1000) } else { (it, 100, 1) })
    {
        let one = request(epoch, []).with_max_wait_ms(FOREVER_MS);
        let response = client.call(
            1,
            &one.with_max_records(max_records).with_max_bytes(max_bytes),
        );
        let [(index, 0, offsets)] = &rows(&response)[..] else {
            panic!("{response:?}");
        };
        assert_eq!(offsets.len(), 1);
        served.push(*index);
    }
    assert!(
        served[30..].windows(2).all(|it| it[0] != it[1]),
        "{served:?}"
    );
}

#[test]
fn malformed_requests_and_too_many_sessions_are_refused() {
    let limits = [
        ("group.share.max.share.sessions", "1"),
        ("group.share.max.size", "1"),
    ];
    let (broker, mut client) = start(&limits);
    let partition = create_queue(&mut client, 0);
    for member in ["", &"m".repeat(37)] {
        let request = request(0, [partition]).with_member_id(Some(str_bytes(member)));
        assert_eq!(client.call(1, &request).error_code, INVALID_REQUEST);
    }
    let renewal = call_fetch(&mut client, &request(0, []), Some([false, true]));
    assert_eq!(renewal.unwrap().error_code, INVALID_REQUEST);

    let [mut ann, mut bob] = [(); 2].map(|()| Session::new(&broker, GROUP, partition));
    produce(&mut client, 1);
    assert_eq!(ann.fetch_some().acquired, [(0..=0, 1)]);
    assert_eq!(bob.fetch().error_code, SHARE_SESSION_LIMIT_REACHED);

    // A session that replaces another keeps its records, and outlasts the former connection.
    let former = std::mem::replace(&mut ann.connection, Connection::open(&broker));
    ann.epoch = 0;
    assert_eq!(ann.fetch().error_code, 0);
    drop(former);
    assert_eq!(ann.fetch().acquired, []);
    assert_eq!(ann.acknowledge(&[(0..=0, RENEW)]), 0);
    drop(ann);
    wait_until("the session has ended", || bob.fetch().error_code == 0);
}

#[test]
fn a_session_with_thousands_of_unknown_partitions_ends() {
    skip_unless_barnabas!();
    let (_broker, mut client) = start(&[]);
    let unknown = |indexes: RangeInclusive<i32>| indexes.map(|it| (Uuid::max(), it));
    assert_eq!(
        rows(&client.call(1, &request(0, unknown(1..=2000)))).len(),
        2000
    );
    assert_eq!(
        rows(&client.call(1, &request(1, unknown(0..=0)))).len(),
        2001
    );
    assert_eq!(
        client.call(1, &request(2, [])).error_code,
        SHARE_SESSION_NOT_FOUND
    );
}

#[test]
fn records_between_two_consumers_of_a_new_group_are_delivered() {
    skip_unless_barnabas!();
    let (broker, mut client, metrics) = start_with_metrics();
    let partition = create_queue(&mut client, -1);
    produce(&mut client, 2);
    let mut first = Session::new(&broker, GROUP, partition);
    assert_eq!(first.fetch().acquired, []);
    metrics.wait_for(LOADED, 1.0);
    drop(first);
    metrics.wait_for(LOADED, 0.0);
    produce(&mut client, 1);
    let mut second = Session::new(&broker, GROUP, partition);
    assert_eq!(second.fetch_some().acquired, [(2..=2, 1)]);
}

#[test]
fn a_group_that_is_ahead_of_its_log_is_reported() {
    skip_unless_barnabas!();
    let (broker, mut client) = start(&[]);
    let partition = create_queue(&mut client, 2);
    produce(&mut client, 1);
    let mut session = Session::new(&broker, GROUP, partition);
    assert_eq!(session.fetch().acquired, []);
    broker.wait_for_log("a share group is ahead of its log");
    produce(&mut client, 2);
    assert_eq!(session.fetch_some().acquired, [(2..=2, 1)]);
}

#[test]
fn a_group_begins_at_the_log_start_or_at_an_age() {
    let (broker, mut client) = start(&[]);
    let partition = create_queue(&mut client, -1);
    for age_hours in [3, 3, 3, 1, 1] {
        let mut record = wire::record(0, b"job");
        record.timestamp = wire::now_ms() - age_hours * 3_600_000;
        assert_eq!(
            client
                .try_produce_batch(TOPIC, wire::encode_batch(&[record]))
                .0,
            0
        );
    }
    assert_eq!(delete_records(&mut client, TOPIC, 1), (0, 1));
    for (epoch, reset, first) in [(2, EARLIEST, 1), (3, (EARLIEST.0, "by_duration:PT2H"), 3)] {
        set_group_options(&mut client, GROUP, &[reset]);
        initialize(&mut client, partition, epoch, -1);
        let mut session = Session::new(&broker, GROUP, partition);
        // The share partition of the first round may still be loaded.
        let fresh = poll(LIMIT, || {
            session.fetch().acquired.pop().filter(|it| it.1 == 1)
        });
        assert_eq!(fresh, Some((first..=4, 1)));
    }
}

#[test]
fn new_offsets_take_effect_although_an_old_session_keeps_the_share_partition_loaded() {
    skip_unless_barnabas!();
    let (broker, mut client) = start(&[]);
    let partition = create_queue(&mut client, 0);
    produce(&mut client, 3);
    let [mut old, mut new] = [(); 2].map(|()| Session::new(&broker, GROUP, partition));
    let fetched = old.fetch_some();
    assert_eq!(old.acknowledge(&fetched.all(ACCEPT)), 0);
    // A group that is created again may have the same state epoch.
    initialize(&mut client, partition, 1, 1);
    assert_eq!(new.fetch_some().acquired, [(1..=2, 1)]);
    initialize(&mut client, partition, 2, 0);
    assert_eq!(new.acknowledge(&[(1..=2, ACCEPT)]), NOT_LEADER_OR_FOLLOWER);
    assert_eq!(new.fetch_some().acquired, [(0..=2, 1)]);

    // Not even the first response has records that a reset has skipped.
    produce(&mut client, 2);
    initialize(&mut client, partition, 3, 4);
    let mut next = Session::new(&broker, GROUP, partition);
    assert_eq!(next.fetch_some().acquired, [(4..=4, 1)]);
}

#[test]
fn a_rejected_record_waits_for_its_dead_letter_topic_also_without_a_session() {
    skip_unless_barnabas!();
    let (broker, mut client, metrics) = start_with_metrics();
    let partition = create_queue(&mut client, 0);
    set_level(&mut client, 2);
    create_topic(&mut client, "dlq.jobs", &[]);
    set_group_options(
        &mut client,
        GROUP,
        &[("errors.deadletterqueue.topic.name", "dlq.jobs")],
    );
    produce(&mut client, 3);
    let mut session = Session::new(&broker, GROUP, partition);
    session.fetch_some();
    assert_eq!(session.close(&[(0..=1, REJECT), (2..=2, ACCEPT)]), 0);
    let failures = "kafka_server_sharegroupmetrics_deadletterqueuefailedproducerequests_total";
    wait_until("the write is repeated", || {
        metrics.scrape().0.get(failures) >= Some(&2.0)
    });
    broker.wait_for_log("waits for its dead-letter topic");
    assert_eq!(
        broker
            .output()
            .matches("waits for its dead-letter topic")
            .count(),
        1
    );
    set_option(
        &mut client,
        "dlq.jobs",
        "errors.deadletterqueue.group.enable",
        "true",
    );
    metrics.wait_for(LOADED, 0.0);
    assert_eq!(client.end_offset("dlq.jobs", 0), 2);
    produce(&mut client, 1);
    let mut next = Session::new(&broker, GROUP, partition);
    assert_eq!(next.fetch_some().acquired, [(3..=3, 1)]);
    assert_eq!(client.end_offset("dlq.jobs", 0), 2);
}

#[test]
fn sessions_and_waiting_fetches_end_with_the_feature() {
    skip_unless_barnabas!();
    let (broker, mut client, metrics) = start_with_metrics();
    let partition = create_queue(&mut client, 0);
    let mut session = Session::new(&broker, GROUP, partition);
    assert_eq!(woken_by(&mut session, || set_level(&mut client, 0)), []);
    assert_eq!(metrics.wait_for(SESSIONS, 0.0).value(LOADED), 0.0);
    assert_eq!(session.fetch().error_code, UNSUPPORTED_VERSION);
    Member::new(GROUP, &[TOPIC]).heartbeat(&mut client);
    broker.wait_for_log("upgrade --feature share.version=1");
    set_level(&mut client, 1);
    wait_until("share groups are served", || {
        session.fetch().error_code == SHARE_SESSION_NOT_FOUND
    });
}

#[test]
fn a_throttled_client_acquires_nothing() {
    skip_unless_barnabas!();
    let (broker, mut client) = start(&[]);
    let partition = create_queue(&mut client, 0);
    for _ in 0..2 {
        client.produce(TOPIC, -1, &[&[7; 100_000]]);
    }
    set_quota(
        &broker,
        &[("client-id", Some("slow"))],
        "consumer_byte_rate",
        Some(100.0),
    );
    let mut slow = Connection::open(&broker);
    let mut fetch = |epoch| {
        let request = request(epoch, [partition]).with_max_wait_ms(FOREVER_MS);
        slow.call_as_client("slow", 1, &request)
    };
    assert_eq!(rows(&fetch(0)), [(0, 0, vec![0])]);
    let throttled = fetch(1);
    assert!(
        throttled.throttle_time_ms > 0 && rows(&throttled).is_empty(),
        "{throttled:?}"
    );
    let mut other = Session::new(&broker, GROUP, partition);
    assert_eq!(other.fetch_some().acquired, [(1..=1, 1)]);
}

#[test]
fn metrics_count_records_and_sessions_and_end_with_their_topic() {
    skip_unless_barnabas!();
    let (broker, mut client, metrics) = start_with_metrics();
    let partition = create_queue(&mut client, 0);
    assert_eq!(metrics.scrape().all(SESSIONS).len(), 0);
    produce(&mut client, 5);
    let mut session = Session::new(&broker, GROUP, partition);
    session.fetch_some();
    assert_eq!(session.acknowledge(&[(0..=1, ACCEPT), (3..=3, RELEASE)]), 0);
    assert_eq!(
        session.acknowledge(&[(3..=3, ACCEPT)]),
        INVALID_RECORD_STATE
    );
    let scrape = metrics.wait_for(SESSIONS, 1.0);
    for (series, value) in [
        (r#"recordacknowledgements_total{ackType="Accept"}"#, 2.0),
        (r#"recordacknowledgements_total{ackType="Release"}"#, 1.0),
        (
            r#"totalshareacknowledgementrequests_total{topic="jobs"}"#,
            2.0,
        ),
        (
            r#"failedshareacknowledgementrequests_total{topic="jobs"}"#,
            1.0,
        ),
        (
            r#"inflightmessagecount{group="workers",topic="jobs",partition="0"}"#,
            3.0,
        ),
        ("sharesessioncache_sharepartitionscount", 1.0),
    ] {
        assert_eq!(
            Vec::from_iter(scrape.all(series).into_values()),
            [value],
            "{series}"
        );
    }
    assert!(scrape.value(r#"kafka_server_brokertopicmetrics_bytesout_total{topic="jobs"}"#) > 0.0);
    delete_topic(&mut client, TOPIC);
    assert_eq!(metrics.wait_for(LOADED, 0.0).all(TOPIC).len(), 0);
    assert_eq!(session.fetch().error_code, UNKNOWN_TOPIC_ID);
    drop(session);
    let evictions = "kafka_server_sharesessioncache_sharesessionevictions_total";
    metrics.wait_for(evictions, 1.0);
    assert_eq!(metrics.scrape().value(SESSIONS), 0.0);
}

#[test]
fn locks_outlast_a_reassignment_and_a_waiting_fetch_is_referred_to_a_new_leader() {
    skip_unless_barnabas!();
    let dev = DevCluster::start_with(
        3,
        &[
            "--override",
            "share.coordinator.state.topic.num.partitions=1",
        ],
    );
    dev.create_topic_on(TOPIC, &[1, 2, 3]);
    let mut client = dev.connect(1);
    let partition = (client.topic_id_and_partition_count(TOPIC).0, 0);
    let coordinator = share_coordinator(&mut client);
    initialize(&mut dev.connect(coordinator), partition, 1, 0);
    produce(&mut client, 1);
    let mut session = Session::on(dev.connect(1), GROUP, partition);
    session.fetch_some();
    let replicas = ReassignablePartition::default().with_replicas(Some(vec![1.into(), 2.into()]));
    let topic = ReassignableTopic::default()
        .with_name(wire::topic_name(TOPIC))
        .with_partitions(vec![replicas]);
    client.call(
        0,
        &AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]),
    );
    wait_until("the leader epoch has risen", || {
        client.call(12, &wire::metadata(TOPIC)).topics[0].partitions[0].leader_epoch == 1
    });
    assert_eq!(session.acknowledge(&[(0..=0, ACCEPT)]), 0);

    let waiting = request(0, [partition]).with_max_wait_ms(FOREVER_MS);
    client.send(&wire::frame(1, 1, &waiting)).unwrap();
    dev.post(
        "/leaders",
        json!({"topic": TOPIC, "partition": 0, "node": 2}),
    );
    let woken: ShareFetchResponse = client.receive_response(1).1;
    for response in [woken, client.call(1, &request(1, []))] {
        assert_eq!(rows(&response), [(0, NOT_LEADER_OR_FOLLOWER, vec![])]);
        assert_eq!(
            response.responses[0].partitions[0].current_leader.leader_id,
            2
        );
        assert_eq!(response.node_endpoints[0].port, i32::from(dev.port(2)));
    }
}

#[test]
fn an_injected_fault_neither_acquires_nor_acknowledges() {
    skip_unless_barnabas!();
    let dev = DevCluster::start(1);
    let mut client = dev.connect(1);
    let partition = create_queue(&mut client, 0);
    let mut session = Session::on(dev.connect(1), GROUP, partition);
    produce(&mut client, 1);
    let fail = |api: &str, error: &str| {
        let selection = json!({"api": api, "group": GROUP, "topic": TOPIC});
        dev.post(
            "/faults",
            json!({"match": selection, "error": error, "count": 1}),
        )
    };
    fail("ShareFetch", "KAFKA_STORAGE_ERROR");
    assert_eq!(session.fetch().error_code, KAFKA_STORAGE_ERROR);
    dev.post(
        "/faults",
        json!({"match": {"api": "ShareFetch"}, "throttle_ms": 1, "count": 1}),
    );
    assert_eq!(session.fetch().acquired, []);
    assert_eq!(session.fetch_some().acquired, [(0..=0, 1)]);
    fail("ShareFetch", "INVALID_RECORD_STATE");
    let failed = session.try_fetch(&[(0..=0, ACCEPT)]).unwrap();
    assert_eq!(
        (failed.error_code, failed.acknowledge_error_code),
        (0, INVALID_RECORD_STATE)
    );
    fail("ShareAcknowledge", "NOT_LEADER_OR_FOLLOWER");
    assert_eq!(
        session.acknowledge(&[(0..=0, ACCEPT)]),
        NOT_LEADER_OR_FOLLOWER
    );
    assert_eq!(session.acknowledge(&[(0..=0, RELEASE)]), 0);

    // A partition that only the session has is hit too, and stays in it.
    let mut other = dev.connect(1);
    assert_eq!(
        rows(&other.call(1, &request(0, [partition]).with_max_records(0))),
        []
    );
    fail("ShareFetch", "KAFKA_STORAGE_ERROR");
    assert_eq!(
        rows(&other.call(1, &request(1, []))),
        [(0, KAFKA_STORAGE_ERROR, vec![])]
    );
    assert_eq!(rows(&other.call(1, &request(2, []))), [(0, 0, vec![0])]);
}
