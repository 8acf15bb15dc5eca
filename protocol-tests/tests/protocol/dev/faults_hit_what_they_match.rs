//! Injected faults and the journal, request by request.

use std::thread;
use std::time::{Duration, Instant};

use kafka_protocol::messages::{
    FetchRequest, FetchResponse, MetadataResponse, ProduceRequest, ProduceResponse,
};
use protocol_tests::dev::DevCluster;
use protocol_tests::transactions::{TransactionVersion, TransactionalProducer};
use protocol_tests::wait::wait_until;
use protocol_tests::wire::{self, Connection, frame};
use protocol_tests::{skip_unless_barnabas, transactions};
use serde_json::{Value, json};

const NOT_ENOUGH_REPLICAS: i16 = 19;
const KAFKA_STORAGE_ERROR: i16 = 56;

/// Adds a rule, and returns its path.
#[track_caller]
fn add(cluster: &DevCluster, rule: &str) -> String {
    format!("/faults/{}", cluster.post("/faults", rule)["id"])
}

/// One field of each entry that a query selects.
fn journal(cluster: &DevCluster, query: &str, field: &str) -> Value {
    let found = cluster.get(&format!("/requests?{query}"));
    let requests = found["requests"].as_array().unwrap().iter();
    requests.map(|request| request[field].clone()).collect()
}

fn produce(acks: i16) -> ProduceRequest {
    wire::produce("orders", acks, &[b"confidential"])
}

/// One node with the topic `orders`, which has two partitions.
fn start() -> (DevCluster, Connection) {
    let cluster = DevCluster::start(1);
    let mut client = cluster.connect(1);
    client.create_topic("orders", 2);
    (cluster, client)
}

#[test]
fn nothing_is_written_to_a_hit_partition_and_the_others_are_served() {
    skip_unless_barnabas!();
    let (cluster, mut client) = start();
    let rule = r#"{"match":{"topic":"orders","partition":1},"skip":1,"count":2,"error":"NOT_ENOUGH_REPLICAS"}"#;
    let mut request = produce(-1);
    request.topic_data[0].topic_id = client.topic_id_and_partition_count("orders").0;
    let partitions = &mut request.topic_data[0].partition_data;
    partitions.push(partitions[0].clone().with_index(1));
    let fault = add(&cluster, rule);
    let errors = [13, 13, 9, 9].map(|version| {
        let response = client.call(version, &request);
        let partitions = response.responses[0].partition_responses.iter();
        Vec::from_iter(partitions.map(|it| it.error_code))
    });
    let hit = [0, NOT_ENOUGH_REPLICAS];
    assert_eq!(errors, [[0, 0], hit, hit, [0, 0]]);
    assert_eq!([0, 1].map(|it| client.end_offset("orders", it)), [4, 2]);

    let mut expected: Value = rule.parse().unwrap();
    expected["id"] = 1.into();
    expected["skipped"] = 1.into();
    expected["hits"] = 2.into();
    assert_eq!(cluster.get("/faults"), json!({"faults": [expected]}));
    assert_eq!(cluster.delete(&fault), expected);
    cluster
        .call("GET", &fault, "")
        .expect_error(404, "not_found");

    let rule = r#"{"match":{"topic":"new"},"count":1,"error":"LEADER_NOT_AVAILABLE"}"#;
    add(&cluster, rule);
    let creating = wire::metadata("new").with_allow_auto_topic_creation(true);
    let response = client.call(12, &creating);
    assert_eq!(
        (response.topics[0].error_code, response.brokers.len()),
        (5, 1)
    );
    client.create_topic("new", 1);
}

#[test]
fn counts_are_exact_for_pipelined_requests_of_many_connections() {
    skip_unless_barnabas!();
    let (cluster, mut client) = start();
    let observer = add(&cluster, r#"{"match":{"api":"Produce"}}"#);
    let rule = r#"{"match":{"api":"Produce"},"skip":30,"count":100,"error":"NOT_ENOUGH_REPLICAS"}"#;
    add(&cluster, rule);
    let refused: usize = thread::scope(|scope| {
        let send = |mut client: Connection| {
            client.send(&frame(9, 0, &produce(1)).repeat(50)).unwrap();
            let responses = (0..50).map(|_| client.receive_response::<ProduceResponse>(9).1);
            let errors = responses.map(|it| it.responses[0].partition_responses[0].error_code);
            errors.filter(|code| *code == NOT_ENOUGH_REPLICAS).count()
        };
        let clients = [(); 4].map(|()| cluster.connect(1));
        let threads = clients.map(|client| scope.spawn(move || send(client)));
        threads.map(|it| it.join().unwrap()).iter().sum()
    });
    assert_eq!((refused, client.end_offset("orders", 0)), (100, 100));
    assert_eq!(cluster.get(&observer)["hits"], 200);
    assert_eq!(cluster.get("/requests?api=Produce&limit=0")["count"], 200);
}

#[test]
fn a_disconnect_follows_earlier_responses_and_stops_later_requests() {
    skip_unless_barnabas!();
    let (cluster, mut admin) = start();
    for (effect, acks, written) in [
        (r#""disconnect":"before""#, -1, 1),
        (r#""disconnect":"after""#, -1, 2),
        (r#""disconnect":"after""#, 0, 2),
        (r#""error":"NOT_ENOUGH_REPLICAS""#, 0, 1),
    ] {
        let before = admin.end_offset("orders", 0);
        let rule = format!(r#"{{"match":{{"api":"Produce"}},"skip":1,"count":1,{effect}}}"#);
        add(&cluster, &rule);
        let mut client = cluster.connect(1);
        let frames = [1, acks, 1].map(|acks| frame(9, 0, &produce(acks)));
        client.send(&frames.concat()).unwrap();
        client.receive_response::<ProduceResponse>(9);
        client.expect_closed(effect);
        assert_eq!(admin.end_offset("orders", 0) - before, written, "{effect}");
    }
}

#[test]
fn a_delay_keeps_the_order_and_ends_with_its_rule_or_its_node() {
    skip_unless_barnabas!();
    let (cluster, mut admin) = start();
    let hold = || {
        let rule = r#"{"match":{"api":"Produce"},"delay_ms":3600000}"#;
        let fault = add(&cluster, rule);
        let mut client = cluster.connect(1);
        let metadata = frame(12, 2, &wire::metadata("orders"));
        let frames = [frame(9, 1, &produce(1)), metadata];
        client.send(&frames.concat()).unwrap();
        wait_until("a hit", || cluster.get(&fault)["hits"] == 1);
        (fault, client)
    };
    let (fault, mut client) = hold();
    assert!(client.is_silent(Duration::from_millis(50)));
    assert_eq!(admin.end_offset("orders", 0), 0);
    let outcomes = || journal(&cluster, "api=Produce", "outcome");
    assert_eq!(outcomes(), json!(["pending"]));
    cluster.delete(&fault);
    assert_eq!(client.receive_response::<ProduceResponse>(9).0, 1);
    assert_eq!(client.receive_response::<MetadataResponse>(12).0, 2);

    let (_, client) = hold();
    cluster.post("/nodes/1/stop", "{}");
    client.expect_closed("the stop of the node");
    assert_eq!(outcomes(), json!(["responded", "disconnected"]));
    cluster.post("/nodes/1/start", "{}");
    assert_eq!(cluster.connect(1).end_offset("orders", 0), 1);
}

#[test]
fn a_throttle_responds_at_once_and_then_pauses_the_connection() {
    skip_unless_barnabas!();
    let (cluster, mut client) = start();
    let rule = |millis| json!({"match": {"api": "Produce"}, "count": 1, "throttle_ms": millis});
    cluster.post("/faults", rule(600_000));
    let response = cluster.connect(1).call(9, &produce(1));
    assert_eq!(response.throttle_time_ms, 600_000);

    cluster.post("/faults", rule(200));
    let began = Instant::now();
    assert_eq!(client.call(9, &produce(1)).throttle_time_ms, 200);
    assert_eq!(client.end_offset("orders", 0), 2);
    assert!(began.elapsed() >= Duration::from_millis(200));
}

/// The index, the error and the presence of records of each partition.
fn results(response: &FetchResponse) -> Vec<(i32, i16, bool)> {
    assert_eq!(response.error_code, 0);
    let partitions = response.responses.iter().flat_map(|it| &it.partitions);
    let results = partitions.map(|it| {
        let has_records = it.records.as_ref().is_some_and(|it| !it.is_empty());
        (it.partition_index, it.error_code, has_records)
    });
    results.collect()
}

#[test]
fn faults_reach_the_partitions_of_a_fetch_session_and_keep_the_session() {
    skip_unless_barnabas!();
    for version in [12, 17] {
        let (cluster, mut producer) = start();
        let mut full = wire::fetch("orders", 0)
            .with_session_epoch(0)
            .with_max_wait_ms(0);
        full.topics[0].topic_id = producer.topic_id_and_partition_count("orders").0;
        let partitions = &mut full.topics[0].partitions;
        partitions.push(partitions[0].clone().with_partition(1));
        let mut client = cluster.connect(1);
        let throttle = r#"{"match":{"api":"Fetch"},"count":1,"throttle_ms":1}"#;
        add(&cluster, throttle);
        let throttled = client.call(version, &full);
        assert_eq!((results(&throttled), throttled.session_id), (vec![], 0));

        let session = client.call(version, &full).session_id;
        let mut epoch = 0;
        let mut next = |max_wait_ms| -> FetchRequest {
            epoch += 1;
            let request = full.clone().with_topics(Vec::new());
            let request = request.with_max_wait_ms(max_wait_ms);
            request.with_session_id(session).with_session_epoch(epoch)
        };
        assert_eq!(results(&client.call(version, &next(0))), []);
        let fail = |partition| {
            let selection = json!({"api": "Fetch", "topic": "orders", "partition": partition});
            let rule = json!({"match": selection, "count": 1, "error": "KAFKA_STORAGE_ERROR"});
            cluster.post("/faults", rule);
        };
        fail(1);
        let failed = client.call(version, &next(i32::MAX));
        assert_eq!(results(&failed), [(1, KAFKA_STORAGE_ERROR, false)]);
        assert_eq!(results(&client.call(version, &next(0))), [(1, 0, false)]);

        // This request is older than the rule.
        cluster.delete("/requests");
        client.send(&frame(version, 0, &next(i32::MAX))).unwrap();
        let topics = || journal(&cluster, "api=Fetch", "topics");
        wait_until("the fetch", || topics() == json!([{"orders": [0, 1]}]));
        fail(0);
        producer.produce("orders", -1, &[b"first"]);
        let failed = client.receive_response(version).1;
        assert_eq!(results(&failed), [(0, KAFKA_STORAGE_ERROR, false)]);

        add(&cluster, throttle);
        let throttled = client.call(version, &next(0));
        assert_eq!(
            (results(&throttled), throttled.throttle_time_ms),
            (vec![], 1)
        );
        assert_eq!(results(&client.call(version, &next(0))), [(0, 0, true)]);

        let rule = r#"{"match":{"api":"Fetch"},"error":"FETCH_SESSION_ID_NOT_FOUND"}"#;
        add(&cluster, rule);
        assert_eq!(cluster.connect(1).call(version, &full).error_code, 0);
        assert_eq!(client.call(version, &next(0)).error_code, 70);
    }
}

#[test]
fn the_waiting_fetch_of_a_closed_consumer_leaves_a_new_rule_to_the_next_consumer() {
    skip_unless_barnabas!();
    let (cluster, mut client) = start();
    let request = wire::fetch("orders", 0).with_max_wait_ms(i32::MAX);
    let outcomes = || journal(&cluster, "api=Fetch", "outcome");
    let observer = add(&cluster, r#"{"match":{"api":"Fetch"}}"#);
    let mut closed = cluster.connect(1);
    closed.send(&frame(12, 0, &request)).unwrap();
    wait_until("the fetch", || cluster.get(&observer)["hits"] == 1);
    drop(closed);
    let rule = r#"{"match":{"api":"Fetch"},"count":1,"error":"KAFKA_STORAGE_ERROR"}"#;
    add(&cluster, rule);
    client.produce("orders", -1, &[b"first"]);
    wait_until("the end of the fetch", || outcomes() != json!(["pending"]));

    // A normal node would serve these requests in the read buffer.
    let failed = client.call(12, &request);
    assert_eq!(results(&failed), [(0, KAFKA_STORAGE_ERROR, false)]);
    assert_eq!(results(&client.call(12, &request)), [(0, 0, true)]);
    let faults = journal(&cluster, "api=Fetch", "fault");
    assert_eq!(faults, json!([null, 2, null]));
}

#[test]
fn traffic_between_nodes_is_exempt_and_a_rule_can_name_a_node() {
    skip_unless_barnabas!();
    let cluster = DevCluster::start(3);
    let ours = r#"{"match":{"client":"protocol-tests"}}"#;
    let [all, ours] = [r#"{"match":{}}"#, ours].map(|rule| add(&cluster, rule));
    for api in ["Fetch", "ApiVersions", "AddPartitionsToTxn"] {
        let rule = json!({"match": {"api": api}, "disconnect": "before"});
        cluster.post("/faults", rule);
    }
    let mut request = wire::create_topics("orders", 1);
    request.topics[0].replication_factor = 3;
    let mut client = cluster.connect(1);
    assert_eq!(client.call(7, &request).topics[0].error_code, 0);
    let leader = cluster.leader(1, "orders");
    // Verification and markers cross the network only if another node is the coordinator.
    let ids = (0..).map(|number| format!("payments-{number}"));
    let mut ids = ids.map(|id| (transactions::find_coordinator(&mut client, 1, &id), id));
    let (coordinator, id) = ids.find(|(node, _)| *node != leader).unwrap();
    let mut coordinator = cluster.connect(coordinator);
    let mut leader = cluster.connect(leader);
    let mut producer = TransactionalProducer::init(&mut coordinator, &id, TransactionVersion::V2);
    producer.send(&mut leader, "orders", 0, "first");
    producer.commit(&mut coordinator);
    transactions::wait_for_state(&mut coordinator, &id, "CompleteCommit");
    assert_eq!(cluster.get(&all)["hits"], cluster.get(&ours)["hits"]);
    let count = |query| cluster.get(query)["count"].clone();
    assert_eq!(count("/requests"), count("/requests?client=protocol-tests"));

    let rule = r#"{"match":{"node":2},"error":"LEADER_NOT_AVAILABLE"}"#;
    add(&cluster, rule);
    let errors = [1, 2, 3].map(|node| {
        let response = cluster.connect(node).call(12, &wire::metadata("orders"));
        response.topics[0].error_code
    });
    assert_eq!(errors, [0, 5, 0]);
}

#[test]
fn the_journal_lists_requests_without_their_contents_until_a_reset() {
    skip_unless_barnabas!();
    let (cluster, mut client) = start();
    let first = cluster.delete("/requests")["last_sequence"]
        .as_u64()
        .unwrap()
        + 1;
    let rule = r#"{"match":{"group":"billing"},"error":"NOT_COORDINATOR"}"#;
    add(&cluster, rule);
    let began_ms = wire::now_ms();
    client.send(&frame(9, 0, &produce(0))).unwrap();
    client.call_as_client("a\nb ü", 8, &wire::commit_request("billing", "orders", 7));
    client.try_produce("missing", b"confidential");

    let mut found = cluster.get("/requests?client=a%0Ab+%C3%BC");
    let time_ms = found["requests"][0]["time_ms"].take().as_i64().unwrap();
    assert!((began_ms..=wire::now_ms()).contains(&time_ms));
    let entry = json!({
        "sequence": first + 1, "time_ms": null, "node": 1, "client": "a\nb ü",
        "api": "OffsetCommit", "version": 8,
        "topics": {"orders": [0]}, "groups": ["billing"], "transactional_ids": [],
        "outcome": "responded", "errors": ["NOT_COORDINATOR"], "fault": 1,
    });
    let all = json!({"count": 1, "dropped": 0, "last_sequence": first + 2, "requests": [entry]});
    assert_eq!(found, all);
    assert_eq!(
        journal(&cluster, "limit=1", "outcome"),
        json!(["no_response"])
    );
    let errors = journal(&cluster, &format!("api=Produce&after={first}"), "errors");
    assert_eq!(errors, json!([["UNKNOWN_TOPIC_OR_PARTITION"]]));
    assert!(
        !cluster
            .get("/requests")
            .to_string()
            .contains("confidential")
    );

    cluster.post("/reset", "{}");
    assert_eq!(cluster.get("/faults"), json!({"faults": []}));
    assert_eq!(cluster.get("/requests")["count"], 0);
    assert_eq!(add(&cluster, rule), "/faults/2");
    cluster.connect(1).check_api_versions();
    assert_eq!(journal(&cluster, "", "sequence"), json!([first + 3]));
}

#[test]
fn a_rule_or_a_query_that_cannot_work_is_refused_with_the_cause() {
    skip_unless_barnabas!();
    let cluster = DevCluster::start(1);
    #[rustfmt::skip]
    let rules = [
        (r#"{"error":"NOT_COORDINATOR"}"#, "missing field `match`"),
        (r#"{"match":{"topics":"orders"}}"#, "unknown field `topics`"),
        (r#"{"match":{},"delay":5}"#, "unknown field `delay`"),
        (r#"{"match":{},"count":-1}"#, "invalid value"),
        (r#"{"match":{},"error":"TIMEOUT"}"#, "is not a Kafka error"),
        (r#"{"match":{},"disconnect":"later"}"#, "`before` or `after`"),
        (r#"{"match":{},"disconnect":"after","throttle_ms":5}"#, "throttle_ms needs a response"),
        (r#"{"match":{"api":"Heartbeat","topic":"orders"}}"#, "cannot be selected by topic"),
        (r#"{"match":{"api":"WriteTxnMarkers"}}"#, "between nodes"),
        (r#"{"match":{"api":"BrokerHeartbeat"}}"#, "between nodes"),
        (r#"{"match":{"api":"SaslAuthenticate"}}"#, "a login"),
    ];
    for (rule, cause) in rules {
        let reply = cluster.call("POST", "/faults", rule);
        let message = reply.expect_error(400, "invalid_request");
        assert!(message.contains(cause), "{rule}: {message}");
    }
    let reply = cluster.call("POST", "/faults", r#"{"match":{"node":2}}"#);
    assert!(reply.expect_error(404, "not_found").contains("no node 2"));
    assert_eq!(cluster.get("/faults"), json!({"faults": []}));
    for query in ["api=produce", "api=Fetch&group=billing", "since=1"] {
        let reply = cluster.call("GET", &format!("/requests?{query}"), "");
        reply.expect_error(400, "invalid_request");
    }
}
