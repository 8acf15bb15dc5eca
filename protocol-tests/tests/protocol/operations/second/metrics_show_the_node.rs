//! The values of metrics on one node, after known requests.

use std::collections::BTreeSet;
use std::io::Write;
use std::net::{Ipv4Addr, TcpStream};

use kafka_protocol::messages::SaslHandshakeRequest;
use kafka_protocol::records::Record;
use protocol_tests::metrics::{MetricsEndpoint, commit};
use protocol_tests::quotas::set_quota;
use protocol_tests::registry::Registry;
use protocol_tests::share::{Member, QUICK_GROUPS, Session};
use protocol_tests::tools::{kcat, kcat_with_input, start_python_script_at};
use protocol_tests::transactions::{TransactionVersion, TransactionalProducer, wait_for_state};
use protocol_tests::wait::LIMIT;
use protocol_tests::wire::{self, Connection, encode_batch, now_ms, record, str_bytes};
use protocol_tests::{Broker, skip_unless_barnabas, topics};

const HOUR_MS: i64 = 3_600_000;

fn of_topic(name: &str, topic: &str) -> String {
    format!("kafka_server_brokertopicmetrics_{name}_total{{topic=\"{topic}\"}}")
}

/// The lines of `metrics.py`: what the Python library of Prometheus has read.
fn read_with_python(endpoint: MetricsEndpoint) -> Vec<String> {
    let client = start_python_script_at("metrics.py", &endpoint.url(), &[]);
    assert!(client.wait_for_exit(LIMIT).success(), "{}", client.output());
    client.lines()
}

#[test]
fn a_used_node_has_the_names_of_strimzi_and_of_the_manual() {
    skip_unless_barnabas!();
    let mut broker = Broker::prepare(&[]);
    broker.use_tls("required");
    let endpoint = MetricsEndpoint::enable(&mut broker);
    broker.restart();
    kcat_with_input(&broker, &["-P", "-t", "t"], b"one\ntwo\n");
    kcat(
        &broker,
        &["-G", "readers", "-o", "beginning", "-c", "1", "t"],
    );
    let samples = read_with_python(endpoint);

    let wanted = include_str!("../../../../fixtures/strimzi-metrics.txt").lines();
    for line in wanted.filter(|line| !line.starts_with('#')) {
        let (kind_and_name, labels) = line.rsplit_once(' ').unwrap();
        let has_labels = |sample: &&String| {
            let mut labels = labels.split(',').filter(|it| *it != "-");
            labels.all(|label| sample.contains(&format!("{label}=")))
        };
        let mut labelled = samples.iter().filter(has_labels);
        assert!(
            labelled.any(|it| it.starts_with(&format!("{kind_and_name} "))),
            "{line}"
        );
    }

    let served = samples.iter().filter_map(|it| it.split(' ').nth(1));
    let served: BTreeSet<_> = served.map(|it| it.trim_end_matches("_bucket")).collect();
    // These need a client that is connected, an issuer, a store, a mirror, a group that has lost
    // records, or what the next two tests use.
    let elsewhere = [
        "barnabas_backup_",
        "barnabas_client_",
        "barnabas_consumergroup_last_skip_",
        "barnabas_consumergroup_overtaken_",
        "barnabas_mirror_",
        "barnabas_oauth_",
        "barnabas_registry_",
        "remote",
        "share",
    ];
    let is_expected = |name: &&str| !elsewhere.iter().any(|it| name.contains(it));
    let listed = names_in_manual().filter(is_expected);
    let missing: Vec<_> = listed.filter(|name| !served.contains(name)).collect();
    assert_eq!(missing, [""; 0]);
}

#[test]
fn a_node_with_a_share_group_has_their_names_of_the_manual() {
    skip_unless_barnabas!();
    let pruning = [
        ("share.coordinator.state.topic.prune.interval.ms", "50"),
        (
            "share.coordinator.cold.partition.snapshot.interval.ms",
            "50",
        ),
    ];
    let (broker, endpoint) = MetricsEndpoint::start(&[QUICK_GROUPS, &pruning].concat());
    let mut client = Connection::open(&broker);
    let partition = (client.create_topic_with_leaders("t", 1), 0);
    Member::join(&mut client, "g", &["t"]);
    let mut session = Session::new(&broker, "g", partition);
    broker.wait_until("the log of share state is pruned", || {
        session.fetch();
        client.start_offset("__share_group_state") > 0
    });

    let samples = read_with_python(endpoint);
    let served = samples.iter().filter_map(|it| it.split(' ').nth(1));
    let served: BTreeSet<_> = served.map(|it| it.trim_end_matches("_bucket")).collect();
    let listed = names_in_manual().filter(|name| name.contains("share"));
    let missing: Vec<_> = listed.filter(|name| !served.contains(name)).collect();
    assert_eq!(missing, [""; 0]);
}

#[test]
fn a_node_with_a_registry_has_its_names_of_the_manual() {
    skip_unless_barnabas!();
    let mut broker = Broker::prepare(&[]);
    let endpoint = MetricsEndpoint::enable(&mut broker);
    let registry = Registry::enable(&mut broker);
    broker.restart();
    registry.wait_until_open();
    registry.register("s", r#""int""#);

    let samples = read_with_python(endpoint);
    let is_of_registry = |name: &&str| name.starts_with("barnabas_registry_");
    let served = samples.iter().filter_map(|it| it.split(' ').nth(1));
    let served: BTreeSet<_> = served.filter(is_of_registry).collect();
    assert!(!served.is_empty());
    assert_eq!(served, names_in_manual().filter(is_of_registry).collect());
}

fn names_in_manual() -> impl Iterator<Item = &'static str> {
    let manual = include_str!("../../../../../docs/reference/metrics.md").lines();
    manual.filter_map(|line| line.strip_prefix("| `")?.split('`').next())
}

#[test]
fn traffic_equals_what_was_sent_and_outlasts_its_topic() {
    skip_unless_barnabas!();
    let (broker, endpoint) = MetricsEndpoint::start(&[]);
    let mut client = Connection::open(&broker);
    client.create_topic_with_leaders("t", 2);
    let lines = format!("{}\n", "x".repeat(100)).repeat(5000);
    kcat_with_input(&broker, &["-P", "-t", "t", "-p", "1"], lines.as_bytes());
    kcat(&broker, &["-C", "-t", "t", "-e"]);

    let scrape = endpoint.scrape();
    let segment = broker.log_dir().join("t-1/00000000000000000000.log");
    let size = segment.metadata().unwrap().len() as f64;
    assert_eq!(scrape.value(&of_topic("messagesin", "t")), 5000.0);
    assert_eq!(scrape.value(&of_topic("bytesin", "t")), size);
    assert_eq!(scrape.value(&of_topic("bytesout", "t")), size);
    for name in ["barnabas_partition_bytes_in_total", "kafka_log_log_size"] {
        let of = |index| scrape.value(&format!("{name}{{topic=\"t\",partition=\"{index}\"}}"));
        assert_eq!([of(0), of(1)], [0.0, size]);
    }
    let requests =
        scrape.value(r#"kafka_network_requestmetrics_requests_total{request="Produce"}"#);
    assert_eq!(
        scrape.value(&of_topic("totalproducerequests", "t")),
        requests
    );
    assert!(scrape.value(r#"barnabas_request_bytes_total{request="Produce"}"#) > size);
    assert!(scrape.value(r#"barnabas_response_bytes_total{request="FetchConsumer"}"#) > size);

    topics::delete_topic(&mut client, "t");
    let scrape = endpoint.wait_for(&of_topic("bytesin", "t"), None);
    assert!(scrape.all("topic=\"t\"").is_empty());
    assert_eq!(
        scrape.value("kafka_server_brokertopicmetrics_bytesin_total"),
        size
    );
}

#[test]
fn errors_are_counted_by_code_and_waits_by_phase() {
    skip_unless_barnabas!();
    let (broker, endpoint) = MetricsEndpoint::start(&[]);
    let mut client = Connection::open(&broker);
    topics::create_topic(&mut client, "t", &[("max.message.bytes", "200")]);
    assert_eq!(client.try_produce("t", &[0; 300]), 10);
    assert_eq!(client.try_produce("missing", b"x"), 3);
    assert_eq!(client.try_produce("t", b"x"), 0);
    client.call(12, &wire::fetch("t", 99));
    client.call(12, &wire::fetch("t", 1).with_max_wait_ms(300));

    let scrape = endpoint.scrape();
    for (request, error) in [
        ("Produce", "MESSAGE_TOO_LARGE"),
        ("Produce", "UNKNOWN_TOPIC_OR_PARTITION"),
        ("Produce", "NONE"),
        ("Fetch", "OFFSET_OUT_OF_RANGE"),
    ] {
        let labels = format!("{{request=\"{request}\",error=\"{error}\"}}");
        assert_eq!(
            scrape.value(&format!(
                "kafka_network_requestmetrics_errors_total{labels}"
            )),
            1.0
        );
    }
    assert_eq!(scrape.value(&of_topic("failedproducerequests", "t")), 1.0);
    assert_eq!(scrape.value(&of_topic("failedfetchrequests", "t")), 1.0);
    assert!(scrape.all("missing").is_empty());
    let of_phase = |part: &str, phase: &str, more: &str| {
        let labels = format!("{{request=\"FetchConsumer\",phase=\"{phase}\"{more}}}");
        scrape.value(&format!("barnabas_request_duration_seconds_{part}{labels}"))
    };
    let [local, remote, total] = ["local", "remote", "total"].map(|it| of_phase("sum", it, ""));
    assert!(remote >= 0.3 && local > 0.0 && (local + remote - total).abs() < 1e-6);
    assert_eq!(of_phase("bucket", "remote", ",le=\"0.25\""), 1.0);
    assert_eq!(of_phase("bucket", "remote", ",le=\"+Inf\""), 2.0);
}

/// A batch whose records are these numbers of hours old.
fn aged_records(hours: &[i64]) -> Vec<Record> {
    let aged = (0..).zip(hours).map(|(offset, hours)| Record {
        timestamp: now_ms() - hours * HOUR_MS,
        ..record(offset, b"value")
    });
    aged.collect()
}

#[test]
fn the_lag_in_seconds_is_the_age_of_the_first_record_that_is_not_committed() {
    skip_unless_barnabas!();
    let (broker, endpoint) = MetricsEndpoint::start(&[]);
    let mut client = Connection::open(&broker);
    topics::create_topic(&mut client, "t", &[]);
    for hours in [&[9, 8, 7][..], &[2, 2]] {
        assert_eq!(
            client
                .try_produce_batch("t", encode_batch(&aged_records(hours)))
                .0,
            0
        );
    }
    let mut producer = TransactionalProducer::init(&mut client, "writer", TransactionVersion::V2);
    producer.send(&mut client, "t", 0, "last");
    producer.commit(&mut client);
    wait_for_state(&mut client, "writer", "CompleteCommit");

    // The log ends with the marker at offset 6.
    let labels = r#"{consumergroup="g",topic="t",partition="0"}"#;
    for (offset, lag, hours) in [
        (0, 7, 9),
        (1, 6, 8),
        (4, 3, 2),
        (6, 1, 0),
        (7, 0, 0),
        (99, 0, 0),
    ] {
        commit(&mut client, "g", "t", offset);
        let scrape = endpoint.scrape();
        assert_eq!(
            scrape.value(&format!("kafka_consumergroup_lag{labels}")),
            f64::from(lag)
        );
        let seconds = scrape.value(&format!("barnabas_consumergroup_lag_seconds{labels}"));
        assert_eq!((seconds / 3600.0).floor(), f64::from(hours), "at {offset}");
        assert!(hours > 0 || seconds == 0.0, "{seconds} s at {offset}");
        let of_group = |name| {
            scrape.value(&format!(
                "barnabas_consumergroup_{name}{{consumergroup=\"g\"}}"
            ))
        };
        assert_eq!(
            [of_group("total_lag"), of_group("max_lag_seconds")],
            [lag.into(), seconds]
        );
    }
    commit(&mut client, "g", "t", 0);
    topics::delete_records(&mut client, "t", 3);
    let seconds = endpoint
        .scrape()
        .value(&format!("barnabas_consumergroup_lag_seconds{labels}"));
    assert_eq!((seconds / 3600.0).floor(), 2.0);
}

#[test]
fn names_of_clients_cannot_forge_a_label_or_a_line() {
    skip_unless_barnabas!();
    let (broker, endpoint) = MetricsEndpoint::start(&[]);
    let mut client = Connection::open(&broker);
    topics::create_topic(&mut client, "t", &[]);
    let long = "g".repeat(30_000);
    let groups = [
        "a\",job=\"b",
        "a\\\",job=\"b",
        "a\\\\",
        "a\\",
        "a\"} 1\rforged 1\u{1b}[2J",
        &long,
    ];
    for group in groups {
        commit(&mut client, group, "t", 0);
    }
    let samples = read_with_python(endpoint);
    let members = samples
        .iter()
        .filter_map(|it| it.strip_prefix("gauge kafka_consumergroup_members consumergroup="));
    let members: BTreeSet<_> = members
        .filter_map(|it| Some(it.rsplit_once(' ')?.0))
        .collect();
    assert_eq!(members.len(), groups.len(), "{members:?}");
    assert!(
        groups[..4].iter().all(|group| members.contains(group)),
        "{members:?}"
    );
    assert!(
        members
            .iter()
            .all(|it| it.len() < 300 && !it.contains(char::is_control))
    );
}

#[test]
fn a_hanging_transaction_is_counted_and_logged_until_it_ends() {
    skip_unless_barnabas!();
    let interval = "transaction.abort.timed.out.transaction.cleanup.interval.ms";
    let (mut broker, endpoint) = MetricsEndpoint::start(&[(interval, "100")]);
    let mut client = Connection::open(&broker);
    for topic in ["young", "old"] {
        topics::create_topic(&mut client, topic, &[]);
        client.produce(topic, -1, &[b"stable"]);
    }
    let mut producer = TransactionalProducer::init(&mut client, "writer", TransactionVersion::V2);
    producer.send(&mut client, "young", 0, "open");
    let late = "kafka_server_replicamanager_partitionswithlatetransactionscount";
    let scrape = endpoint.scrape();
    assert_eq!(scrape.value(late), 0.0);
    assert_eq!(
        scrape.value(r#"barnabas_transactional_ids{state="Ongoing"}"#),
        1.0
    );

    let mut records = aged_records(&[1]);
    records[0].producer_id = producer.id.0;
    records[0].producer_epoch = producer.epoch;
    records[0].transactional = true;
    records[0].sequence = 0;
    let mut request = wire::produce("old", -1, &[]);
    request.transactional_id = Some(producer.transactional_id.clone());
    request.topic_data[0].partition_data[0].records = Some(encode_batch(&records));
    assert_eq!(
        client.call(12, &request).responses[0].partition_responses[0].error_code,
        0
    );
    let expected = format!(
        "partition=old-0 producer_id={} start_offset=1",
        producer.id.0
    );
    let held_back = r#"kafka_cluster_partition_laststableoffsetlag{topic="old",partition="0"}"#;
    for _ in 0..2 {
        assert!(broker.wait_for_log("seems to hang").contains(&expected));
        assert_eq!(endpoint.wait_for(late, 1.0).value(held_back), 1.0);
        broker.stop();
        broker.restart();
    }
    producer.abort(&mut Connection::open(&broker));
    endpoint.wait_for(held_back, 0.0);
    endpoint.wait_for(late, 0.0);
}

#[test]
fn a_throttled_client_is_named_until_it_disconnects() {
    skip_unless_barnabas!();
    let (broker, endpoint) = MetricsEndpoint::start(&[]);
    topics::create_topic(&mut Connection::open(&broker), "t", &[]);
    set_quota(
        &broker,
        &[("client-id", Some("greedy"))],
        "producer_byte_rate",
        Some(1000.0),
    );
    let mut client = Connection::open(&broker);
    let response = client.call_as_client("greedy", 9, &wire::produce("t", 1, &[&[0; 11_000]]));
    let seconds = f64::from(response.throttle_time_ms) / 1000.0;
    assert!(seconds > 0.0);

    let of_client =
        r#"barnabas_client_throttle_seconds_total{user="ANONYMOUS",client_id="greedy"}"#;
    let scrape = endpoint.wait_for(of_client, seconds);
    assert_eq!(
        scrape.value(r#"barnabas_throttle_seconds_total{request="Produce"}"#),
        seconds
    );
    assert_eq!(
        scrape.value(r#"barnabas_throttled_requests_total{request="Produce"}"#),
        1.0
    );
    let connections =
        r#"kafka_server_socket_server_metrics_connection_count{listener="PLAINTEXT"}"#;
    endpoint.wait_for(connections, 1.0);
    drop(client);
    endpoint.wait_for(connections, 0.0);
    endpoint.wait_for(of_client, None);
}

#[test]
fn logins_are_counted_and_certificates_show_their_expiry() {
    skip_unless_barnabas!();
    let mut broker = Broker::prepare(&[]);
    broker.use_tls("required");
    let endpoint = MetricsEndpoint::enable(&mut broker);
    broker.restart();
    kcat(&broker, &["-L"]);
    // A probe that only connects is no failed login, but a client without TLS is.
    drop(TcpStream::connect((Ipv4Addr::LOCALHOST, broker.port())).unwrap());
    let mut plain = TcpStream::connect((Ipv4Addr::LOCALHOST, broker.port())).unwrap();
    let request = SaslHandshakeRequest::default().with_mechanism(str_bytes("PLAIN"));
    plain.write_all(&wire::frame(1, 1, &request)).unwrap();

    let of_listener =
        |name| format!("kafka_server_socket_server_metrics_{name}_total{{listener=\"SSL\"}}");
    let scrape = endpoint.wait_for(&of_listener("failed_authentication"), 1.0);
    assert!(scrape.value(&of_listener("successful_authentication")) >= 1.0);
    for (store, name) in [("keystore", "server"), ("truststore", "ca")] {
        let labels =
            format!("listener=\"SSL\",store=\"{store}\",subject=\"CN={name},O=Protocol tests\"");
        let end = scrape.value(&format!(
            "barnabas_certificate_expiry_timestamp_seconds{{{labels}}}"
        ));
        assert_eq!(
            ((end - now_ms() as f64 / 1000.0) / 86_400.0).round(),
            3650.0
        );
    }
}

#[test]
fn caps_keep_the_busiest_and_leave_the_totals_whole() {
    skip_unless_barnabas!();
    let caps = ["topics", "partitions", "groups"].map(|it| format!("metrics.max.{it}"));
    let (broker, endpoint) = MetricsEndpoint::start(&caps.each_ref().map(|it| (it.as_str(), "2")));
    let mut client = Connection::open(&broker);
    for (name, records) in [("a", 1), ("b", 300), ("c", 2), ("d", 400), ("e", 3)] {
        topics::create_topic(&mut client, name, &[]);
        client.produce(name, 1, &vec![&b"value"[..]; records]);
        commit(&mut client, &format!("of-{name}"), name, 0);
    }
    let scrape = endpoint.scrape();
    assert_eq!(
        scrape.value("kafka_server_brokertopicmetrics_messagesin_total"),
        706.0
    );
    for name in [
        "messagesin_total{",
        "records_in_total{",
        "consumergroup_lag{",
        "total_lag{",
    ] {
        assert_eq!(
            scrape.all(name).into_values().collect::<Vec<_>>(),
            [300.0, 400.0],
            "{name}"
        );
    }
    assert!(scrape.all("\"a\"").is_empty() && scrape.all("\"of-a\"").is_empty());
    assert_eq!(
        scrape.value(r#"barnabas_metrics_omitted{kind="groups"}"#),
        3.0
    );

    assert_eq!(
        topics::alter_option(&mut client, (topics::BROKER, ""), &caps[0], Some("6")),
        0
    );
    endpoint.wait_for(&of_topic("messagesin", "a"), 1.0);
}
