//! Fetch sessions (KIP-227) with raw requests. This covers what other brokers got wrong: fetches
//! that get no session, and sessions that lose track of forgotten partitions, epochs or topic ids.

use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use kafka_protocol::messages::{BrokerId, CreateAclsRequest, FetchRequest, FetchResponse};
use protocol_tests::topics::{delete_records, delete_topic};
use protocol_tests::wait::wait_until;
use protocol_tests::wire::{Connection, FOR_EVER_MS, frame, produce, topic_name};
use protocol_tests::{Broker, BrokerKind};
use uuid::Uuid;

const NONE: i16 = 0;
const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
const TOPIC_AUTHORIZATION_FAILED: i16 = 29;
const FETCH_SESSION_ID_NOT_FOUND: i16 = 70;
const INVALID_FETCH_SESSION_EPOCH: i16 = 71;
const UNKNOWN_LEADER_EPOCH: i16 = 75;
const UNKNOWN_TOPIC_ID: i16 = 100;
const INCONSISTENT_TOPIC_ID: i16 = 103;
const FETCH_SESSION_TOPIC_ID_ERROR: i16 = 106;
const UNKNOWN_SERVER_ERROR: i16 = -1;

/// A version of Fetch that identifies topics by id.
const IDS: i16 = 17;
/// A version of Fetch that identifies topics by name.
const NAMES: i16 = 12;

fn partition(index: i32, offset: i64) -> FetchPartition {
    FetchPartition::default()
        .with_partition(index)
        .with_current_leader_epoch(-1)
        .with_fetch_offset(offset)
        .with_last_fetched_epoch(-1)
        .with_log_start_offset(-1)
        .with_partition_max_bytes(1 << 20)
}

fn by_id(id: Uuid, partitions: Vec<FetchPartition>) -> FetchTopic {
    FetchTopic::default()
        .with_topic_id(id)
        .with_partitions(partitions)
}

fn by_name(name: &str, partitions: Vec<FetchPartition>) -> FetchTopic {
    FetchTopic::default()
        .with_topic(topic_name(name))
        .with_partitions(partitions)
}

/// A Fetch request that does not wait for records.
fn fetch_request(session: i32, epoch: i32, topics: Vec<FetchTopic>) -> FetchRequest {
    FetchRequest::default()
        .with_replica_id(BrokerId(-1))
        .with_max_wait_ms(0)
        .with_min_bytes(1)
        .with_max_bytes(64 << 20)
        .with_session_id(session)
        .with_session_epoch(epoch)
        .with_topics(topics)
}

/// The index, error code, high watermark and bytes of records of each partition.
fn results(response: &FetchResponse) -> Vec<(i32, i16, i64, usize)> {
    let rows = response
        .responses
        .iter()
        .flat_map(|topic| &topic.partitions);
    rows.map(|row| {
        let bytes = row.records.as_ref().map_or(0, |records| records.len());
        (
            row.partition_index,
            row.error_code,
            row.high_watermark,
            bytes,
        )
    })
    .collect()
}

fn partition_indexes(response: &FetchResponse) -> Vec<i32> {
    results(response).iter().map(|row| row.0).collect()
}

/// A broker with a topic of three partitions, a connection to it, and the topic id.
fn broker_with_topic() -> (Broker, Connection, Uuid) {
    let broker = Broker::start();
    let mut client = Connection::open(&broker);
    let id = client.create_topic_with_leaders("story", 3);
    (broker, client, id)
}

#[test]
fn a_fetch_session_returns_only_changed_partitions() {
    let (_broker, mut client, id) = broker_with_topic();
    let all = vec![by_id(id, (0..3).map(|index| partition(index, 0)).collect())];
    let opened = client.call(IDS, &fetch_request(0, 0, all));
    assert_eq!(opened.error_code, NONE);
    assert!(opened.session_id > 0);
    assert_eq!(partition_indexes(&opened), [0, 1, 2]);
    let session = opened.session_id;

    let quiet = client.call(IDS, &fetch_request(session, 1, vec![]));
    assert_eq!((quiet.error_code, quiet.session_id), (NONE, session));
    assert_eq!(results(&quiet), []);

    client.produce("story", 1, &[b"one"]);
    let news = client.call(IDS, &fetch_request(session, 2, vec![]));
    let rows = results(&news);
    assert!(matches!(rows[..], [(0, NONE, 1, 1..)]), "{rows:?}");

    // With a fetch offset after the last record, the partition has no news.
    let past = vec![by_id(id, vec![partition(0, 1)])];
    let quiet = client.call(IDS, &fetch_request(session, 3, past.clone()));
    assert_eq!(results(&quiet), []);

    // An error is repeated in every response. The first one without it lists the partition once.
    let wrong = vec![by_id(id, vec![partition(0, 99)])];
    for (epoch, topics) in [(4, wrong), (5, vec![])] {
        let response = client.call(IDS, &fetch_request(session, epoch, topics));
        assert_eq!(results(&response), [(0, 1, -1, 0)]);
    }
    let healed = client.call(IDS, &fetch_request(session, 6, past));
    assert_eq!(results(&healed), [(0, NONE, 1, 0)]);
    let quiet = client.call(IDS, &fetch_request(session, 7, vec![]));
    assert_eq!(results(&quiet), []);
}

/// Opens a session at offset 0 of the three partitions, in which the epochs 1 and 2 find no change.
fn idle_session(client: &mut Connection, id: Uuid) -> i32 {
    let all = vec![by_id(id, (0..3).map(|index| partition(index, 0)).collect())];
    let session = client.call(IDS, &fetch_request(0, 0, all)).session_id;
    for epoch in 1..=2 {
        let quiet = client.call(IDS, &fetch_request(session, epoch, vec![]));
        assert_eq!((quiet.error_code, results(&quiet)), (NONE, vec![]));
    }
    session
}

#[test]
fn idle_partitions_of_a_session_add_up_to_the_minimum_size_and_keep_their_order() {
    let (broker, mut client, id) = broker_with_topic();
    let session = idle_session(&mut client, id);
    let waiting = fetch_request(session, 3, vec![]).with_max_wait_ms(FOR_EVER_MS);
    client
        .send(&frame(IDS, 1, &waiting.with_min_bytes(3000)))
        .unwrap();
    let mut producer = Connection::open(&broker);
    for index in [2, 0, 2] {
        assert!(client.is_silent(std::time::Duration::from_millis(100)));
        let mut request = produce("story", 1, &[&[7; 1000]]);
        request.topic_data[0].partition_data[0].index = index;
        producer.call(9, &request);
    }
    let rows = results(&client.receive_response(IDS).1);
    assert!(
        matches!(rows[..], [(0, NONE, 1, 1..), (2, NONE, 2, 1..)]),
        "{rows:?}"
    );
}

#[test]
fn an_idle_partition_of_a_session_reports_a_new_log_start_offset() {
    let (_broker, mut client, id) = broker_with_topic();
    let session = idle_session(&mut client, id);
    client.produce("story", 1, &[b"one"]);
    let past = vec![by_id(id, vec![partition(0, 1)])];
    client.call(IDS, &fetch_request(session, 3, past));
    client.call(IDS, &fetch_request(session, 4, vec![]));
    assert_eq!(delete_records(&mut client, "story", 1), (NONE, 1));
    let news = client.call(IDS, &fetch_request(session, 5, vec![]));
    assert_eq!(results(&news), [(0, NONE, 1, 0)]);
    assert_eq!(news.responses[0].partitions[0].log_start_offset, 1);
}

#[test]
fn the_deletion_of_an_idle_topic_ends_the_wait_of_its_session() {
    let (broker, mut client, id) = broker_with_topic();
    let session = idle_session(&mut client, id);
    let waiting = fetch_request(session, 3, vec![]).with_max_wait_ms(FOR_EVER_MS);
    client.send(&frame(IDS, 1, &waiting)).unwrap();
    assert!(client.is_silent(std::time::Duration::from_millis(200)));
    delete_topic(&mut Connection::open(&broker), "story");
    let rows = results(&client.receive_response(IDS).1);
    assert!(
        !rows.is_empty() && rows.iter().all(|row| row.1 != NONE),
        "{rows:?}"
    );
    // The error of Apache Kafka depends on how far the deletion has come.
    let is_unknown = rows.iter().all(|row| row.1 == UNKNOWN_TOPIC_OR_PARTITION);
    assert!(
        is_unknown || broker.kind() == BrokerKind::ApacheKafka,
        "{rows:?}"
    );
}

#[test]
fn a_new_acl_applies_to_the_idle_partitions_of_a_session() {
    let broker = Broker::start_with(&[
        (
            "authorizer.class.name",
            "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        ),
        ("allow.everyone.if.no.acl.found", "true"),
    ]);
    let mut client = Connection::open(&broker);
    let id = client.create_topic_with_leaders("story", 3);
    let session = idle_session(&mut client, id);
    let topic = 2;
    let literal = 3;
    let read = 3;
    let deny = 2;
    let denial = AclCreation::default()
        .with_resource_type(topic)
        .with_resource_name("story".into())
        .with_resource_pattern_type(literal)
        .with_principal("User:*".into())
        .with_host("*".into())
        .with_operation(read)
        .with_permission_type(deny);
    let created = client.call(
        3,
        &CreateAclsRequest::default().with_creations(vec![denial]),
    );
    assert_eq!(created.results[0].error_code, NONE);
    let mut epoch = 2;
    wait_until("the session is refused all partitions", || {
        epoch += 1;
        let rows = results(&client.call(IDS, &fetch_request(session, epoch, vec![])));
        rows == [0, 1, 2].map(|index| (index, TOPIC_AUTHORIZATION_FAILED, -1, 0))
    });
}

#[test]
fn partitions_with_recent_records_are_listed_last() {
    let (_broker, mut client, id) = broker_with_topic();
    client.produce("story", 1, &[b"one"]);
    let all = vec![by_id(id, (0..3).map(|index| partition(index, 0)).collect())];
    let session = client.call(IDS, &fetch_request(0, 0, all)).session_id;
    let first = client.call(IDS, &fetch_request(session, 1, vec![]));
    assert_eq!(partition_indexes(&first), [0]);
    // All three partitions have an error to report: the offset is out of range.
    let wrong = vec![by_id(id, (0..3).map(|index| partition(index, 9)).collect())];
    let order = client.call(IDS, &fetch_request(session, 2, wrong));
    assert_eq!(partition_indexes(&order), [1, 2, 0]);
}

#[test]
fn invalid_session_ids_and_epochs_do_not_change_the_session() {
    let (_broker, mut client, id) = broker_with_topic();
    let one = || vec![by_id(id, vec![partition(0, 0)])];
    let session = client.call(IDS, &fetch_request(0, 0, one())).session_id;
    for (version, number, epoch, error) in [
        (IDS, session, 2, INVALID_FETCH_SESSION_EPOCH),
        (IDS, session, 7, INVALID_FETCH_SESSION_EPOCH),
        (IDS, session ^ 1, 1, FETCH_SESSION_ID_NOT_FOUND),
        // A client that got no session continues as if it had one.
        (IDS, 0, 1, FETCH_SESSION_ID_NOT_FOUND),
        (IDS, 0, -2, FETCH_SESSION_ID_NOT_FOUND),
        (NAMES, session, 1, FETCH_SESSION_TOPIC_ID_ERROR),
    ] {
        let response = client.call(version, &fetch_request(number, epoch, vec![]));
        assert_eq!(response.error_code, error, "{number} {epoch}");
        assert_eq!(response.session_id, 0);
        assert_eq!(response.responses, []);
    }
    let goes_on = client.call(IDS, &fetch_request(session, 1, vec![]));
    assert_eq!((goes_on.error_code, goes_on.session_id), (NONE, session));

    // Epoch 0 replaces the session by a new one, epoch -1 closes it.
    let opened = client.call(IDS, &fetch_request(session, 0, one()));
    let another = opened.session_id;
    assert!(another > 0 && another != session);
    let ended = client.call(IDS, &fetch_request(another, -1, one()));
    assert_eq!((ended.error_code, ended.session_id), (NONE, 0));
    assert_eq!(partition_indexes(&ended), [0]);
    for gone in [session, another] {
        let response = client.call(IDS, &fetch_request(gone, 1, vec![]));
        assert_eq!(response.error_code, FETCH_SESSION_ID_NOT_FOUND);
    }
}

#[test]
fn a_removed_partition_can_be_added_to_the_session_again() {
    // Regression test for KAFKA-9137.
    let (_broker, mut client, id) = broker_with_topic();
    let two = vec![by_id(id, vec![partition(0, 0), partition(1, 0)])];
    let session = client.call(IDS, &fetch_request(0, 0, two)).session_id;
    let forget = ForgottenTopic::default()
        .with_topic_id(id)
        .with_partitions(vec![0]);
    let less = fetch_request(session, 1, vec![]).with_forgotten_topics_data(vec![forget]);
    assert_eq!(results(&client.call(IDS, &less)), []);
    client.produce("story", 1, &[b"one"]);
    let quiet = client.call(IDS, &fetch_request(session, 2, vec![]));
    assert_eq!(results(&quiet), []);
    // A leader epoch in the request applies only to its own partition.
    let fenced = partition(0, 0).with_current_leader_epoch(99);
    let again = vec![by_id(id, vec![fenced])];
    let rows = results(&client.call(IDS, &fetch_request(session, 3, again)));
    assert_eq!(rows, [(0, UNKNOWN_LEADER_EPOCH, -1, 0)]);
    let again = vec![by_id(id, vec![partition(0, 0)])];
    let rows = results(&client.call(IDS, &fetch_request(session, 4, again)));
    assert!(matches!(rows[..], [(0, NONE, 1, 1..)]), "{rows:?}");
}

#[test]
fn a_session_is_closed_when_its_last_partition_is_removed() {
    let (_broker, mut client, _) = broker_with_topic();
    let one = vec![by_name("story", vec![partition(0, 0), partition(1, 0)])];
    let session = client.call(NAMES, &fetch_request(0, 0, one)).session_id;
    let forget = |index| {
        ForgottenTopic::default()
            .with_topic(topic_name("story"))
            .with_partitions(vec![index])
    };
    let some = fetch_request(session, 1, vec![]).with_forgotten_topics_data(vec![forget(0)]);
    assert_eq!(client.call(NAMES, &some).session_id, session);
    let none = fetch_request(session, 2, vec![]).with_forgotten_topics_data(vec![forget(1)]);
    let last = client.call(NAMES, &none);
    assert_eq!((last.error_code, last.session_id), (NONE, 0));
    let after = client.call(NAMES, &fetch_request(session, 3, vec![]));
    assert_eq!(after.error_code, FETCH_SESSION_ID_NOT_FOUND);

    let empty = client.call(NAMES, &fetch_request(0, 0, vec![]));
    assert!(empty.session_id > 0);
}

#[test]
fn a_session_rejects_a_recreated_topic_with_another_id() {
    // Regression test for KAFKA-9137.
    let (broker, mut client, id) = broker_with_topic();
    let one = || vec![by_id(id, vec![partition(0, 0)])];
    let session = client.call(IDS, &fetch_request(0, 0, one())).session_id;
    delete_topic(&mut client, "story");
    let mut epoch = 0;
    let mut await_code = |client: &mut Connection, code: i16| {
        // Apache Kafka's broker applies a metadata change some responses later.
        for _ in 0..5000 {
            epoch += 1;
            let response = client.call(IDS, &fetch_request(session, epoch, vec![]));
            if results(&response) == [(0, code, -1, 0)] {
                return;
            }
            assert_eq!(broker.kind(), BrokerKind::ApacheKafka, "{response:?}");
        }
        panic!("error code {code} is not returned");
    };
    await_code(&mut client, UNKNOWN_TOPIC_OR_PARTITION);
    client.create_topic("story", 1);
    await_code(&mut client, INCONSISTENT_TOPIC_ID);
    let sessionless = client.call(IDS, &fetch_request(0, -1, one()));
    assert_eq!(results(&sessionless), [(0, UNKNOWN_TOPIC_ID, -1, 0)]);
}

#[test]
fn the_number_of_fetch_sessions_is_limited() {
    // When the cache is full, clients get complete responses without a session.
    let slots = ("max.incremental.fetch.session.cache.slots", "16");
    let broker = Broker::start_with(&[slots]);
    let mut client = Connection::open(&broker);
    client.create_topic_with_leaders("story", 1);
    let ids: Vec<i32> = (0..20)
        .map(|_| {
            let one = vec![by_name("story", vec![partition(0, 0)])];
            let response = client.call(NAMES, &fetch_request(0, 0, one));
            assert_eq!(results(&response), [(0, NONE, 0, 0)]);
            response.session_id
        })
        .collect();
    assert_eq!(ids.iter().filter(|id| **id > 0).count(), 16, "{ids:?}");
}

#[test]
fn unknown_partitions_are_listed_last_and_do_not_end_a_waiting_fetch() {
    let (_broker, mut client, id) = broker_with_topic();
    let stranger = Uuid::from_u128(7);
    let topics = || {
        vec![
            by_id(stranger, vec![partition(0, 0)]),
            by_id(id, vec![partition(9, 0), partition(0, 0)]),
        ]
    };
    let waiting = fetch_request(0, -1, topics()).with_max_wait_ms(700);
    let start = std::time::Instant::now();
    let response = client.call(IDS, &waiting);
    assert!(start.elapsed().as_millis() >= 700);
    let rows = [
        (0, NONE, 0, 0),
        (0, UNKNOWN_TOPIC_ID, -1, 0),
        (9, UNKNOWN_TOPIC_OR_PARTITION, -1, 0),
    ];
    assert_eq!(results(&response), rows);

    // There is nothing to wait for.
    let only_unknown = fetch_request(0, -1, vec![by_id(stranger, vec![partition(0, 0)])]);
    client.call(IDS, &only_unknown.with_max_wait_ms(FOR_EVER_MS));
}

#[test]
fn negative_byte_limits_fail_for_partitions_with_records() {
    let (_broker, mut client, id) = broker_with_topic();
    client.produce("story", 1, &[b"one"]);
    let small = |index, bytes| partition(index, 0).with_partition_max_bytes(bytes);
    let request = |partitions| fetch_request(0, -1, vec![by_id(id, partitions)]);
    let zero = client.call(IDS, &request(vec![small(0, 0)]).with_max_bytes(0));
    assert!(results(&zero)[0].3 > 0);
    let negative = client.call(IDS, &request(vec![small(0, -1), small(1, -1)]));
    let rows = [(0, UNKNOWN_SERVER_ERROR, -1, 0), (1, NONE, 0, 0)];
    assert_eq!(results(&negative), rows);
    let twice = request(vec![small(1, 10), small(0, 10), small(1, 10)]);
    let twice = client.call(IDS, &twice);
    assert_eq!(partition_indexes(&twice), [1, 0]);
}

#[test]
fn an_unknown_isolation_level_is_a_server_error() {
    let (_broker, mut client, id) = broker_with_topic();
    let one = vec![by_id(id, vec![partition(0, 0)])];
    let response = client.call(IDS, &fetch_request(0, -1, one).with_isolation_level(2));
    assert_eq!(response.error_code, UNKNOWN_SERVER_ERROR);
    assert_eq!(response.responses, []);
    let one = vec![by_name("story", vec![partition(0, 0)])];
    let response = client.call(NAMES, &fetch_request(0, -1, one).with_isolation_level(2));
    assert_eq!(response.error_code, UNKNOWN_SERVER_ERROR);
    assert_eq!(results(&response), [(0, UNKNOWN_SERVER_ERROR, -1, 0)]);
}

#[test]
fn a_waiting_fetch_ends_with_an_error_when_its_topic_is_deleted() {
    let (broker, mut client, id) = broker_with_topic();
    let mut other = Connection::open(&broker);
    let one = vec![by_id(id, vec![partition(0, 0)])];
    let waiting = fetch_request(0, -1, one).with_max_wait_ms(FOR_EVER_MS);
    client.send(&frame(IDS, 1, &waiting)).unwrap();
    // No event shows that a fetch waits, so this time outlasts a stall of the broker.
    assert!(client.is_silent(std::time::Duration::from_secs(3)));
    delete_topic(&mut other, "story");
    let (_, response) = client.receive_response(IDS);
    assert_eq!(results(&response), [(0, UNKNOWN_TOPIC_OR_PARTITION, -1, 0)]);
}
