//! The metrics that clients push (KIP-714) appear in scrapes, and end with their clients.

use std::collections::BTreeSet;
use std::time::Duration;

use nix::sys::signal::Signal;
use protocol_tests::metrics::MetricsEndpoint;
use protocol_tests::telemetry::{counter, gauge, get_request, push_request, subscribe};
use protocol_tests::tools::{
    run_tool, start_go_client, start_python_script, start_python_script_at, start_stock_tool,
};
use protocol_tests::topics::{CLIENT_METRICS, alter_option};
use protocol_tests::wait::wait_until;
use protocol_tests::wire::{Connection, produce};
use protocol_tests::{Broker, SeededRandom, skip_unless_barnabas};
use uuid::Uuid;

const LIMIT: Duration = Duration::from_secs(60);
const PREFIX: &str = "kafka_client_";
const INSTANCES: &str = "kafka_server_client_metrics_instance_count";
const UNKNOWN: &str = "kafka_server_client_metrics_unknown_subscription_request_count";
const DROPPED: &str = "barnabas_client_metrics_dropped_values_total";
const ERRORS: &str = "kafka_network_requestmetrics_errors_total";
const OMITTED: &str = "barnabas_metrics_omitted";

/// The text of one scrape.
struct Scrape(String);

impl Scrape {
    fn of(endpoint: MetricsEndpoint) -> Self {
        Self(endpoint.text())
    }

    fn lines_of<'a>(&'a self, start: &'a str) -> impl Iterator<Item = &'a str> {
        self.0.lines().filter(move |line| line.starts_with(start))
    }

    /// The value of the first series of a metric that has all these labels.
    fn value(&self, name: &str, labels: &[&str]) -> Option<f64> {
        let mut lines = self.lines_of(name);
        let line = lines.find(|line| {
            line[name.len()..].starts_with(['{', ' ']) && labels.iter().all(|it| line.contains(it))
        });
        line?.rsplit_once(' ')?.1.parse().ok()
    }

    /// The number of pushes with this result.
    fn pushes(&self, error: &str) -> f64 {
        self.value(ERRORS, &["PushTelemetry", error]).unwrap_or(0.0)
    }

    fn has_no_clients(&self) -> bool {
        self.value(INSTANCES, &[]) == Some(0.0) && self.lines_of(PREFIX).count() == 0
    }
}

/// The samples of clients as Prometheus' Python library reads them. No two may have the same
/// name and labels, and no name may have two types.
fn parse_with_prometheus(endpoint: MetricsEndpoint) -> Vec<String> {
    let scrape = Scrape::of(endpoint);
    let mut types = BTreeSet::new();
    for line in scrape.lines_of("# TYPE ") {
        assert!(types.insert(line.split(' ').nth(2)), "twice: {line}");
    }
    let parser = start_python_script_at("metrics.py", &endpoint.url(), &[]);
    assert!(parser.wait_for_exit(LIMIT).success(), "{}", parser.output());
    let mut samples = parser.lines();
    samples.retain(|line| line.contains(&format!(" {PREFIX}")));
    let mut series = BTreeSet::new();
    for line in &samples {
        assert!(
            series.insert(line.rsplit_once(' ').unwrap().0),
            "twice: {line}"
        );
    }
    samples
}

/// Checks that all pushes of stock clients were understood.
fn assert_nothing_is_lost(broker: &Broker, endpoint: MetricsEndpoint) {
    let scrape = Scrape::of(endpoint);
    assert_eq!(scrape.value(DROPPED, &[]), Some(0.0), "{}", broker.output());
    assert_eq!(scrape.pushes("INVALID_RECORD"), 0.0);
}

/// Sends a push of a new instance, and returns its error code.
fn push(client: &mut Connection, client_id: &'static str, payload: Vec<u8>) -> i16 {
    let subscription = client.call_as_client(client_id, 0, &get_request(Uuid::nil()));
    assert!(!subscription.delta_temporality);
    client
        .call(0, &push_request(&subscription, payload))
        .error_code
}

#[test]
fn the_metrics_of_librdkafka_and_franz_go_appear_and_end() {
    skip_unless_barnabas!();
    let (broker, endpoint) = MetricsEndpoint::start(&[("group.initial.rebalance.delay.ms", "0")]);
    Connection::open(&broker).create_topic("t", 1);
    let options = [("metrics", "org.apache.kafka."), ("interval.ms", "1000")];
    subscribe(&broker, "standard", &options);
    let mut clients = [
        start_python_script("steady_producer.py", &broker, &["t", "1"]),
        start_python_script("confluent_member.py", &broker, &["t", "librdkafka"]),
        start_go_client(&broker, &["member", "t", "franz", "eager"]),
    ];
    let python = r#"client_software_name="confluent-kafka-python""#;
    let expected = [
        ("kafka_client_producer_connection_creation_total", python),
        (
            "kafka_client_producer_node_request_latency_max",
            r#"node_id="1""#,
        ),
        (
            "kafka_client_consumer_coordinator_assigned_partitions",
            r#"group_id="librdkafka""#,
        ),
        (
            "kafka_client_consumer_connection_creation_total",
            r#"client_software_name="kgo""#,
        ),
    ];
    let has_all = |scrape: &Scrape| {
        let mut values = expected
            .iter()
            .map(|(name, label)| scrape.value(name, &[label]));
        values.all(|value| value.is_some())
    };
    broker.wait_until("all clients have pushed", || has_all(&Scrape::of(endpoint)));
    // franz-go sends a counter only when it has changed.
    let accepted = || Scrape::of(endpoint).pushes("NONE");
    let before = accepted();
    broker.wait_until("they have pushed again", || accepted() >= before + 9.0);
    assert!(has_all(&Scrape::of(endpoint)));
    println!("{}", parse_with_prometheus(endpoint).join("\n"));

    clients
        .iter_mut()
        .for_each(|client| client.write_line("stop"));
    for client in &clients {
        assert!(client.wait_for_exit(LIMIT).success(), "{}", client.output());
    }
    broker.wait_until("no instance is left", || {
        Scrape::of(endpoint).has_no_clients()
    });
    assert_nothing_is_lost(&broker, endpoint);
}

#[test]
fn hostile_and_mutated_pushes_leave_the_scrape_valid() {
    skip_unless_barnabas!();
    let (broker, endpoint) = MetricsEndpoint::start(&[]);
    subscribe(&broker, "all", &[("metrics", "*")]);
    let forged = "x\"} 1\nforged{a=\"\\";
    let hostile = [
        gauge(INSTANCES, &[], 666.0),
        gauge(
            "m",
            &[("client_id", "victim"), ("le", "1"), ("__name__", "up")],
            1.0,
        ),
        gauge("m", &[("text", forged)], 2.0),
        gauge("m", &[("text", "\\a")], 3.0),
        gauge("m", &[("text", "\\\\a")], 4.0),
        gauge("m\n# TYPE m counter", &[], 5.0),
        gauge("m", &[("text", forged), ("empty", "")], 6.0),
    ];
    let mut client = Connection::open(&broker);
    assert_eq!(push(&mut client, forged, hostile.concat()), 0);
    assert_eq!(push(&mut client, "other", counter("m", &[], 7.0)), 0);
    let samples = parse_with_prometheus(endpoint);
    assert_eq!(samples.len(), 7, "{samples:#?}");
    let scrape = Scrape::of(endpoint);
    assert_eq!(scrape.value(INSTANCES, &[]), Some(2.0));
    assert_eq!(scrape.value(DROPPED, &[]), Some(1.0));
    assert_eq!(scrape.lines_of("forged").count(), 0);
    broker.wait_for_log("two values have the same name and labels");
    assert!(!broker.output().contains("\nforged"));

    let outdated = push_request(&client.call(0, &get_request(Uuid::nil())), "");
    assert_eq!(
        client.call(0, &outdated.with_subscription_id(0)).error_code,
        117
    );
    assert_eq!(Scrape::of(endpoint).value(UNKNOWN, &[]), Some(1.0));

    // Half a million empty messages are decoded on another thread, and take no memory.
    let before = broker.anonymous_bytes();
    assert_eq!(
        push(&mut client, "empty", [1 << 3 | 2, 0].repeat(1 << 19)),
        0
    );
    assert_eq!(push(&mut client, "broken", vec![0xff; 1 << 20]), 87);
    broker.wait_for_log("not in the format of OpenTelemetry");

    let mut random = SeededRandom::with_printed_seed("mutated pushes");
    let mut clients: Vec<_> = (0..20).map(|_| Connection::open(&broker)).collect();
    let mut codes = BTreeSet::new();
    for round in 0..500 {
        let mut payload = hostile.concat();
        for _ in 0..random.number_between(1, 4) {
            let at = random.number_below(payload.len());
            payload[at] = random.next_u64().to_le_bytes()[0];
        }
        codes.insert(push(&mut clients[round % 20], "mutated", payload));
    }
    assert_eq!(codes, [0, 87].into());
    assert!(parse_with_prometheus(endpoint).len() > 100);
    broker.check_memory_growth(before);
}

#[test]
fn a_scrape_has_the_busiest_clients_up_to_the_cap() {
    skip_unless_barnabas!();
    let (broker, endpoint) = MetricsEndpoint::start(&[("metrics.max.clients", "2")]);
    subscribe(&broker, "all", &[("metrics", "*")]);
    Connection::open(&broker).create_topic("t", 1);
    let clients = [("quiet", 1), ("busy", 9000), ("medium", 5000)];
    let _connections = clients.map(|(name, bytes)| {
        let mut client = Connection::open(&broker);
        assert_eq!(push(&mut client, name, gauge("m", &[], 1.0)), 0);
        let mut for_records = Connection::open(&broker);
        for_records.call_as_client(name, 9, &produce("t", 1, &[&vec![0; bytes]]));
        [client, for_records]
    });
    let scrape = Scrape::of(endpoint);
    let is_listed = |(name, _)| scrape.value("kafka_client_m", &[name]).is_some();
    assert_eq!(clients.map(is_listed), [false, true, true]);
    assert_eq!(scrape.value(OMITTED, &["client_instances"]), Some(1.0));
}

#[test]
fn a_busy_client_id_with_many_instances_leaves_places_to_others() {
    skip_unless_barnabas!();
    let (broker, endpoint) = MetricsEndpoint::start(&[("metrics.max.clients", "4")]);
    subscribe(&broker, "all", &[("metrics", "*")]);
    let mut client = Connection::open(&broker);
    for name in ["fleet", "fleet", "fleet", "fleet", "fleet", "late"] {
        assert_eq!(push(&mut client, name, gauge("m", &[], 1.0)), 0);
    }
    let scrape = Scrape::of(endpoint);
    let count = |name: &str| {
        scrape
            .lines_of(PREFIX)
            .filter(|it| it.contains(name))
            .count()
    };
    assert_eq!(["fleet", "late"].map(count), [3, 1]);
    assert_eq!(scrape.value(OMITTED, &["client_instances"]), Some(2.0));
}

mod release {
    use super::*;

    #[test]
    fn the_metrics_of_java_clients_follow_a_subscription_of_the_stock_tool() {
        skip_unless_barnabas!();
        let (broker, endpoint) =
            MetricsEndpoint::start(&[("group.initial.rebalance.delay.ms", "0")]);
        Connection::open(&broker).create_topic("t", 1);
        let subscription =
            "--alter --name java --metrics * --interval 300 --match client_id=console.*";
        let subscription: Vec<_> = subscription.split(' ').collect();
        run_tool(&broker, "kafka-client-metrics", &subscription);
        let start = |tool, options: &str| {
            let arguments = format!(
                "--bootstrap-server {} --topic t {options}",
                broker.bootstrap()
            );
            start_stock_tool(tool, &arguments.split(' ').collect::<Vec<_>>())
        };
        // A stall of the client can exceed the default of 1.5 s. It then stops pushing for minutes.
        let options = "--sync --request-timeout-ms 90000";
        let mut producer = start("kafka-console-producer", options);
        let consumer = start("kafka-console-consumer", "--group g --from-beginning");

        let sent = "kafka_client_producer_topic_record_send_total";
        let read = "kafka_client_consumer_fetch_manager_records_consumed_total";
        // The second round shows that the values are totals.
        for total in [3.0, 6.0] {
            (0..3).for_each(|_| producer.write_line("a record"));
            broker.wait_until("both clients have pushed their totals", || {
                let scrape = Scrape::of(endpoint);
                let of_producer = [r#"topic="t""#, r#"client_id="console-producer""#];
                let of_consumer = [r#"topic="t""#, r#"group_id="g""#];
                scrape.value(sent, &of_producer) == Some(total)
                    && scrape.value(read, &of_consumer) == Some(total)
            });
        }
        let samples = parse_with_prometheus(endpoint);
        println!("{} series of two clients", samples.len());
        let sample = samples
            .iter()
            .find(|it| it.starts_with(&format!("counter {sent} ")));
        let labels = "name=apache-kafka-java,client_software_version=4.1.2,topic=t,user=ANONYMOUS";
        assert!(sample.unwrap().contains(labels), "{sample:?}");
        assert_nothing_is_lost(&broker, endpoint);

        consumer.signal(Signal::SIGTERM);
        broker.wait_until("the series of the consumer have ended", || {
            let scrape = Scrape::of(endpoint);
            scrape.value(read, &[]).is_none() && scrape.value(sent, &[]).is_some()
        });
        let mut admin = Connection::open(&broker);
        assert_eq!(
            alter_option(&mut admin, (CLIENT_METRICS, "java"), "metrics", None),
            0
        );
        assert_eq!(Scrape::of(endpoint).lines_of(PREFIX).count(), 0);
        drop(producer);
        broker.wait_until("no instance is left", || {
            Scrape::of(endpoint).has_no_clients()
        });
    }

    #[test]
    fn a_scrape_leaves_out_whole_clients_beyond_8_mib() {
        skip_unless_barnabas!();
        let (broker, endpoint) = MetricsEndpoint::start(&[]);
        subscribe(&broker, "all", &[("metrics", "*")]);
        // A name appears three times in a scrape, and a quote takes two bytes.
        let name = "n".repeat(190);
        let quotes = "\"".repeat(255);
        let mut clients = [(); 2].map(|()| Connection::open(&broker));
        for instance in 0..9 {
            let series = |it| gauge(&format!("{name}.{instance}.{it}"), &[("a", &quotes)], 1.0);
            let payload = (0..1000).flat_map(series).collect();
            assert_eq!(push(&mut clients[instance % 2], "large", payload), 0);
        }
        assert_eq!(push(&mut clients[0], "large", gauge("last", &[], 1.0)), 0);
        let scrape = Scrape::of(endpoint);
        let pushed = scrape.0.lines().filter(|it| it.contains(PREFIX));
        let bytes: usize = pushed.map(|it| it.len() + 1).sum();
        assert!((6 << 20..=8 << 20).contains(&bytes), "{bytes}");
        assert_eq!(scrape.lines_of(PREFIX).count(), 6001);
        assert_eq!(scrape.value(OMITTED, &["client_instances"]), Some(3.0));
    }

    #[test]
    fn librdkafka_prints_no_instance_id_until_it_has_to_push() {
        skip_unless_barnabas!();
        let (broker, endpoint) = MetricsEndpoint::start(&[]);
        Connection::open(&broker).create_topic("t", 1);
        subscribe(&broker, "all", &[("interval.ms", "200")]);
        let client = start_python_script("steady_producer.py", &broker, &["t", "1"]);
        broker.wait_until("the client has asked three times", || {
            let asked = Scrape::of(endpoint).value(ERRORS, &["GetTelemetrySubscriptions", "NONE"]);
            asked >= Some(3.0)
        });
        let has_printed = || client.output().contains("instance id changed");
        assert!(!has_printed(), "{}", client.output());
        assert!(Scrape::of(endpoint).has_no_clients());
        subscribe(&broker, "all", &[("metrics", "*")]);
        broker.wait_until("the client has pushed", || {
            has_printed() && Scrape::of(endpoint).lines_of(PREFIX).count() > 0
        });
    }

    #[test]
    fn nothing_is_remembered_of_10_000_clients() {
        skip_unless_barnabas!();
        let (broker, endpoint) = MetricsEndpoint::start(&[]);
        subscribe(&broker, "all", &[("metrics", "*")]);
        let long = "v".repeat(250);
        let labels = ["a", "b", "c", "d", "e", "f", "g", "h"].map(|key| (key, long.as_str()));
        let come_and_go = |count: usize| {
            for number in 0..count {
                let payload = gauge(&format!("m{number}"), &labels, 1.0);
                assert_eq!(push(&mut Connection::open(&broker), "brief", payload), 0);
            }
            wait_until("no instance is left", || {
                Scrape::of(endpoint).has_no_clients()
            });
            broker.anonymous_bytes()
        };
        let before = come_and_go(500);
        let after = come_and_go(10_000);
        println!("{before} bytes resident before, {after} after");
        // The series alone would take 20 MB.
        assert!(after < before + (4 << 20));
        assert_eq!(Scrape::of(endpoint).pushes("NONE"), 10_500.0);
    }
}
