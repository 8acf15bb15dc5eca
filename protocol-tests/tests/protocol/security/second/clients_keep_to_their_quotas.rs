//! Clients that exceed a quota are throttled, and no others.

use std::time::{Duration, Instant};

use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::{
    AlterClientQuotasRequest, CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest,
    FetchRequest, FetchResponse, ProduceResponse,
};
use protocol_tests::BrokerKind::{ApacheKafka, Barnabas};
use protocol_tests::built_in_tools::run_built_in_tool;
use protocol_tests::certificates::CLIENT_PRINCIPAL;
use protocol_tests::cluster::{Cluster, Roles};
use protocol_tests::log_dirs::{prepare_with_kafka_data, utf8};
use protocol_tests::process::RunningProgram;
use protocol_tests::quotas::{Entity, alteration, set_quota};
use protocol_tests::tools::{run_java_source, start_python_script};
use protocol_tests::topics::set_option;
use protocol_tests::wait::{LIMIT, pause, poll};
use protocol_tests::wire::{
    Connection, api_versions, create_topics, fetch, frame_of_client, metadata, produce, topic_name,
};
use protocol_tests::{Broker, skip_unless_barnabas};

const LIMITED: &str = "limited";
const OF_LIMITED: Entity<'_> = &[("client-id", Some(LIMITED))];
const THROTTLING_QUOTA_EXCEEDED: i16 = 89;

/// Windows in which a burst may use a quota for 100 s, and that outlast any stall of a test.
const LONG_WINDOWS: &[(&str, &str)] = &[
    ("quota.window.num", "2"),
    ("quota.window.size.seconds", "100"),
    ("controller.quota.window.num", "1"),
    ("controller.quota.window.size.seconds", "100"),
];

/// Starts a broker with the topic `t`, and returns a client that has no quota.
fn broker_with_topic(options: &[(&str, &str)]) -> (Broker, Connection) {
    let broker = Broker::start_with(options);
    let mut client = Connection::open(&broker);
    client.create_topic_with_leaders("t", 1);
    (broker, client)
}

fn record_bytes(response: &FetchResponse) -> usize {
    let partitions = response.responses.iter().flat_map(|it| &it.partitions);
    partitions
        .flat_map(|it| &it.records)
        .map(|it| it.len())
        .sum()
}

#[test]
fn a_producer_over_its_quota_pauses_alone() {
    let (broker, mut free) = broker_with_topic(LONG_WINDOWS);
    let request = produce("t", -1, &[&[0; 3000]]);
    let throttle_time = |client: &mut Connection| {
        let response = client.call_as_client(LIMITED, 9, &request);
        response.throttle_time_ms
    };
    let mut limited = Connection::open(&broker);
    assert_eq!(throttle_time(&mut limited), 0);

    set_quota(&broker, OF_LIMITED, "producer_byte_rate", Some(10.0));
    let frame = frame_of_client(LIMITED, 9, 1, &request);
    limited.send(&frame.repeat(3)).unwrap();
    let (_, response): (_, ProduceResponse) = limited.receive_response(9);
    // All bytes but the size of the frame count. Kafka's window is a few milliseconds longer.
    let expected = i32::try_from(frame.len() - 4).unwrap() * 100 - 100_000;
    let difference = expected - response.throttle_time_ms;
    assert!(difference.abs() < 50, "{response:?}");
    assert_eq!(free.call(9, &request).throttle_time_ms, 0);
    assert!(limited.is_silent(Duration::from_millis(300)));
    assert_eq!(free.end_offset("t", 0), 3);

    // A new connection has the same rate, and pauses also without a response.
    let mut second = Connection::open(&broker);
    let unanswered = frame_of_client(LIMITED, 9, 1, &produce("t", 0, &[b"small"]));
    second.send(&unanswered.repeat(2)).unwrap();
    broker.wait_until("a record is appended", || free.end_offset("t", 0) > 3);
    pause(Duration::from_millis(300));
    assert_eq!(free.end_offset("t", 0), 4);

    set_quota(&broker, OF_LIMITED, "producer_byte_rate", None);
    assert_eq!(throttle_time(&mut Connection::open(&broker)), 0);
}

#[test]
fn requests_behind_one_that_waits_do_not_escape_the_quota() {
    skip_unless_barnabas!();
    let (broker, mut free) = broker_with_topic(LONG_WINDOWS);
    // The response to each write then waits for a sync.
    set_option(&mut free, "t", "flush.messages", "1");
    set_quota(&broker, OF_LIMITED, "producer_byte_rate", Some(10.0));
    let frame = frame_of_client(LIMITED, 9, 1, &produce("t", -1, &[&[0; 3000]]));
    let mut limited = Connection::open(&broker);
    limited.send(&frame.repeat(10)).unwrap();
    let (_, response): (_, ProduceResponse) = limited.receive_response(9);
    assert!(response.throttle_time_ms > 200_000);
    assert!(limited.is_silent(Duration::from_millis(300)));
    assert_eq!(free.end_offset("t", 0), 1);
}

#[test]
fn a_throttled_fetch_is_empty_and_keeps_its_session() {
    let (broker, mut free) = broker_with_topic(LONG_WINDOWS);
    for _ in 0..20 {
        free.produce("t", -1, &[&[0; 3000]]);
    }
    set_quota(&broker, OF_LIMITED, "consumer_byte_rate", Some(100.0));
    let call =
        |request: &FetchRequest| Connection::open(&broker).call_as_client(LIMITED, 12, request);
    let mut request = fetch("t", 0).with_session_epoch(0);
    request.topics[0].partitions[0].partition_max_bytes = 7000;
    let first = call(&request);
    assert!(first.throttle_time_ms == 0 && record_bytes(&first) > 6000);

    request.session_id = first.session_id;
    let mut next = || {
        request.session_epoch += 1;
        call(&request)
    };
    let mut responses = std::iter::repeat_with(&mut next).take(2);
    let throttled = responses.find(|it| it.throttle_time_ms > 0).unwrap();
    assert_eq!(
        (throttled.error_code, throttled.session_id),
        (0, first.session_id)
    );
    assert!(throttled.responses.is_empty());
    assert_eq!(call(&fetch("t", 0).with_session_epoch(0)).session_id, 0);
    assert!(record_bytes(&free.call(12, &fetch("t", 0))) > 60_000);

    set_quota(&broker, OF_LIMITED, "consumer_byte_rate", Some(1e6));
    let resumed = next();
    assert_eq!(
        (resumed.error_code, resumed.session_id),
        (0, first.session_id)
    );
    assert!(record_bytes(&resumed) > 6000);
}

#[test]
fn a_fetch_has_at_most_the_bytes_of_one_window() {
    skip_unless_barnabas!();
    let (broker, mut client) = broker_with_topic(&[]);
    for _ in 0..20 {
        client.produce("t", -1, &[&[0; 3000]]);
    }
    set_quota(&broker, OF_LIMITED, "consumer_byte_rate", Some(1000.0));
    let request = fetch("t", 0)
        .with_min_bytes(1 << 20)
        .with_max_wait_ms(600_000);
    let bytes = record_bytes(&client.call_as_client(LIMITED, 12, &request));
    assert!((9000..=10_000).contains(&bytes), "{bytes}");
}

#[test]
fn the_time_of_a_request_counts_without_its_waits() {
    let (broker, mut client) = broker_with_topic(&[]);
    // That is one second in the window.
    set_quota(&broker, OF_LIMITED, "request_percentage", Some(10.0));
    let waiting = fetch("t", 0).with_max_wait_ms(1500);
    assert_eq!(
        client
            .call_as_client(LIMITED, 12, &waiting)
            .throttle_time_ms,
        0
    );
    let mut throttle_time = |id| {
        client
            .call_as_client(id, 12, &metadata("t"))
            .throttle_time_ms
    };
    assert_eq!(throttle_time(LIMITED), 0);
    set_quota(&broker, OF_LIMITED, "request_percentage", Some(1e-6));
    broker.wait_until("the longest delay", || throttle_time(LIMITED) == 1000);
    assert_eq!(throttle_time("free"), 0);
}

#[test]
fn a_paused_connection_is_not_idle() {
    skip_unless_barnabas!();
    let mut broker = Broker::start();
    Connection::open(&broker).create_topic("t", 1);
    set_quota(&broker, OF_LIMITED, "producer_byte_rate", Some(10.0));
    broker.stop();
    broker.set_option("connections.max.idle.ms", "3000");
    broker.restart();
    let mut limited = Connection::open(&broker);
    let response = limited.call_as_client(LIMITED, 9, &produce("t", -1, &[&[0; 3000]]));
    assert!(response.throttle_time_ms > 200_000);
    // An idle connection that still owes something is closed after a second period.
    for _ in 0..2 {
        Connection::open(&broker).expect_closed("silence");
    }
    assert!(limited.is_silent(Duration::from_millis(500)));
}

/// Sends a request on a new connection. Returns the error code of its topic and the throttle time.
fn create(broker: &Broker, version: i16, request: &CreateTopicsRequest) -> (i16, i32) {
    let response = Connection::open(broker).call_as_client(LIMITED, version, request);
    assert_eq!(response.topics[0].error_message, None);
    (response.topics[0].error_code, response.throttle_time_ms)
}

/// The quota is one partition in 100 s, and so is the size of the bucket.
fn check_mutation_quota(broker: &Broker) {
    let mut free = Connection::open(broker);
    free.create_topic("old", 1);
    set_quota(broker, OF_LIMITED, "controller_mutation_rate", Some(0.01));
    let only_validated = create_topics("new", 4).with_validate_only(true);
    assert_eq!(create(broker, 6, &only_validated), (0, 0));

    let is_debt_of = |partitions: i32, (code, millis), is_strict| {
        let expected = if is_strict {
            THROTTLING_QUOTA_EXCEEDED
        } else {
            0
        };
        code == expected && ((partitions - 1) * 100_000..=partitions * 100_000).contains(&millis)
    };
    let grow = |version| {
        let topic = CreatePartitionsTopic::default()
            .with_name(topic_name("old"))
            .with_count(3)
            .with_assignments(None);
        let request = CreatePartitionsRequest::default()
            .with_topics(vec![topic])
            .with_timeout_ms(60_000);
        let response = Connection::open(broker).call_as_client(LIMITED, version, &request);
        assert_eq!(response.results[0].error_message, None);
        (response.results[0].error_code, response.throttle_time_ms)
    };
    let delete = |version| {
        let request = DeleteTopicsRequest::default()
            .with_topic_names(vec![topic_name("old")])
            .with_timeout_ms(60_000);
        let mut client = Connection::open(broker);
        let response = client.call_as_client(LIMITED, version, &request);
        assert_eq!(response.responses[0].error_message, None);
        client
            .send(&frame_of_client("free", 0, 2, &api_versions()))
            .unwrap();
        assert!(client.is_silent(Duration::from_millis(200)));
        (response.responses[0].error_code, response.throttle_time_ms)
    };
    let new = create_topics("new", 1);
    for (debt, outcome, is_strict) in [
        (3, create(broker, 6, &new), true),
        (3, grow(3), true),
        (3, delete(5), true),
        (4, create(broker, 5, &new), false),
        (6, grow(2), false),
        (9, delete(4), false),
    ] {
        assert!(is_debt_of(debt, outcome, is_strict), "{debt} {outcome:?}");
    }
    let response = free.call(7, &create_topics("free", 2));
    assert_eq!(
        (response.topics[0].error_code, response.throttle_time_ms),
        (0, 0)
    );
}

#[test]
fn changes_of_partitions_are_refused_or_delayed_by_their_version() {
    check_mutation_quota(&Broker::start_with(LONG_WINDOWS));
}

#[test]
fn a_throttled_admin_client_retries_and_succeeds() {
    let broker = Broker::start_with(&[("controller.quota.window.num", "1")]);
    set_quota(&broker, OF_LIMITED, "controller_mutation_rate", Some(1.0));
    let printed = run_java_source("ThrottledAdmin.java", &broker, &[]);
    assert_eq!(printed, "refused with a throttle time: true\ncreated\n");
}

#[test]
fn the_user_of_a_certificate_has_its_own_quota() {
    skip_unless_barnabas!();
    let mut broker = Broker::prepare(&[]);
    broker.use_tls("requested");
    broker.restart();
    let run = |tool, client: &str, arguments: &[&str]| {
        let bootstrap = broker.bootstrap();
        let file = broker.tls_directory().join(client);
        let common = [
            "--bootstrap-server",
            &bootstrap,
            "--command-config",
            utf8(&file),
        ];
        run_built_in_tool(tool, &[&common, arguments].concat(), b"")
    };
    let user = CLIENT_PRINCIPAL.strip_prefix("User:").unwrap();
    let quota = "controller_mutation_rate=0.001";
    let arguments = ["--alter", "--user", user, "--add-config", quota];
    run("configs", "anonymous.properties", &arguments).expect_success();
    let create = |client, topic| run("topics", client, &["--create", "--topic", topic]);
    create("client.properties", "a").expect_success();
    let refused = create("client.properties", "b");
    assert!(
        refused
            .stderr
            .contains("The throttling quota has been exceeded."),
        "{}",
        refused.stderr
    );
    create("anonymous.properties", "b").expect_success();
    create("anonymous.properties", "c").expect_success();
}

#[test]
fn quotas_in_a_directory_of_apache_kafka_apply() {
    let settings = [("log.retention.ms", "-1"), ("log.cleaner.enable", "false")];
    let mut broker = prepare_with_kafka_data("clean", &settings);
    broker.restart();
    // Each user may create 100 partitions a second there.
    let request = create_topics("large", 9_000).with_validate_only(true);
    assert_eq!(create(&broker, 7, &request), (0, 0));
    assert_eq!(create(&broker, 7, &request).0, THROTTLING_QUOTA_EXCEEDED);
}

#[test]
fn an_address_over_its_rate_gets_no_connections() {
    let broker = Broker::start_with(LONG_WINDOWS);
    let is_served = || {
        Connection::open(&broker)
            .try_call(0, &api_versions())
            .is_ok()
    };
    let mut open = Connection::open(&broker);
    open.check_api_versions();
    let key = "connection_creation_rate";
    set_quota(&broker, &[("ip", Some("10.1.2.3"))], key, Some(1.0));
    assert!((0..150).all(|_| is_served()));
    for name in [None, Some("127.0.0.1"), Some("localhost")] {
        set_quota(&broker, &[("ip", name)], key, Some(1.0));
        let served = (0..1000).take_while(|_| is_served()).count();
        assert!(
            served < 1000 && (served >= 100 || name.is_some()),
            "{name:?}: {served}"
        );
        let removal = alteration(&[("ip", name)], &[(key, None)]);
        let request = AlterClientQuotasRequest::default();
        assert_eq!(
            open.call(1, &request.with_entries(vec![removal])).entries[0].error_code,
            0
        );
        broker.wait_until("connections are served", || (0..20).all(|_| is_served()));
    }
}

/// The bytes a second of `quota_rates.py` after its first burst, once it has run long enough.
fn measured_rate(program: &RunningProgram) -> Option<f64> {
    let lines = program.lines();
    let mut totals = lines.iter().filter_map(|line| {
        let (seconds, bytes) = line.strip_prefix("total ")?.split_once(' ')?;
        Some((seconds.parse::<f64>().ok()?, bytes.parse::<f64>().ok()?))
    });
    let (began, _) = totals.find(|(_, bytes)| *bytes > 0.0)?;
    let first = totals.find(|(seconds, _)| *seconds > began + 5.0)?;
    let last = totals.next_back().filter(|it| it.0 > first.0 + 8.0)?;
    Some((last.1 - first.1) / (last.0 - first.0))
}

#[test]
fn no_quota_holds_up_the_internal_topics_of_a_broker() {
    skip_unless_barnabas!();
    let nodes = [Roles::Controller, Roles::Broker].map(|it| (Barnabas, it));
    let options = [
        ("offsets.topic.replication.factor", "1"),
        ("offsets.topic.num.partitions", "20"),
    ];
    let cluster = Cluster::start(&nodes, &options);
    let line = format!(
        "--bootstrap-server {} --alter --user-defaults --add-config controller_mutation_rate=0.001",
        cluster.bootstrap()
    );
    let arguments: Vec<&str> = line.split(' ').collect();
    run_built_in_tool("configs", &arguments, b"").expect_success();
    assert_eq!(cluster.coordinator("group"), 2);
    // The quota of this client, which has the principal of the broker, is unused.
    cluster.connect(2).create_topic("orders", 1);
}

mod release {
    use super::*;

    #[test]
    fn the_mutation_quota_of_a_kafka_controller_applies_on_a_barnabas_broker() {
        skip_unless_barnabas!();
        let nodes = [(ApacheKafka, Roles::Controller), (Barnabas, Roles::Broker)];
        let cluster = Cluster::start(&nodes, LONG_WINDOWS);
        // The controller applies a quota some time after a broker has received it.
        let broker = cluster.node(2);
        let probe = create_topics("p", 9).with_validate_only(true);
        set_quota(broker, OF_LIMITED, "controller_mutation_rate", Some(0.01));
        cluster.wait_until("a refusal", || {
            create(broker, 6, &probe).0 == THROTTLING_QUOTA_EXCEEDED
        });
        let mut client = Connection::open(broker);
        let response = client.call_as_client(LIMITED, 5, &create_topics("t", 1));
        assert!(response.topics[0].error_code == 0 && response.throttle_time_ms > 800_000);
        client
            .send(&frame_of_client("free", 0, 2, &api_versions()))
            .unwrap();
        assert!(client.is_silent(Duration::from_millis(200)));
    }

    #[test]
    fn a_kafka_broker_forwards_for_its_clients_and_follows_without_a_quota() {
        skip_unless_barnabas!();
        let nodes = [(Barnabas, Roles::Both), (ApacheKafka, Roles::Broker)];
        let cluster = Cluster::start(&nodes, LONG_WINDOWS);
        let ours = cluster.node(1);
        let theirs = cluster.node(2);
        check_mutation_quota(theirs);
        // A follower that was throttled could leave the ISR only with a timeout of this write.
        cluster.create_topic_on("t", &[&[1, 2]], &[("min.insync.replicas", "2")]);
        cluster.wait_until_in_sync("t");
        set_quota(ours, &[("user", None)], "consumer_byte_rate", Some(1.0));
        let mut client = Connection::open(ours);
        let request = produce("t", -1, &[&[0; 3000]]).with_timeout_ms(60_000);
        for _ in 0..3 {
            let response = client.call(9, &request);
            assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
        }
        assert!(record_bytes(&client.call(12, &fetch("t", 0))) > 3000);
        assert!(client.call(12, &fetch("t", 1)).throttle_time_ms > 0);
    }
}

mod release_alone {
    use super::*;

    /// A stall of the machine lowers a rate for a while, so the clients run until all rates are right.
    #[test]
    fn librdkafka_gets_its_quota_over_one_connection_and_over_fifty() {
        skip_unless_barnabas!();
        const QUOTA: f64 = 300_000.0;
        let (broker, mut free) = broker_with_topic(&[("quota.window.num", "3")]);
        free.create_topic("written", 1);
        for _ in 0..1000 {
            free.produce("t", -1, &[&[0; 32_000]]);
        }
        let cases = [
            ("produce", "written", "producer_byte_rate"),
            ("consume", "t", "consumer_byte_rate"),
        ];
        let programs = cases.map(|(action, topic, key)| {
            ["1", "50"].map(|clients| {
                let id = format!("{action}-{clients}");
                set_quota(&broker, &[("client-id", Some(&id))], key, Some(QUOTA));
                start_python_script("quota_rates.py", &broker, &[action, topic, &id, clients])
            })
        });
        let request = produce("written", -1, &[&[0; 60_000]]);
        let mut latencies = Vec::new();
        let rates = || programs.iter().flatten().map(measured_rate);
        let is_near = |rate: Option<f64>| rate.is_some_and(|it| (it / QUOTA - 1.0).abs() < 0.1);
        let found = poll(LIMIT, || {
            let began = Instant::now();
            assert_eq!(free.call(9, &request).throttle_time_ms, 0);
            latencies.push(began.elapsed());
            rates().all(is_near).then_some(())
        });
        latencies.sort_unstable();
        let rates = rates().collect::<Vec<_>>();
        let median = latencies[latencies.len() / 2];
        println!("rates: {rates:?}; median latency of the client without a quota: {median:?}");
        assert!(
            found.is_some(),
            "{rates:?}\n{}",
            programs[1][1].last_output()
        );
    }
}
