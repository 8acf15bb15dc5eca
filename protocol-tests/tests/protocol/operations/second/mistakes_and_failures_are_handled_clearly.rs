//! What operators see after common mistakes and signals, and built-in tools while a broker is lost.

use std::process::Command;
use std::time::Duration;
use std::{fs, thread};

use kafka_protocol::messages::FindCoordinatorRequest;
use nix::sys::signal::Signal;
use protocol_tests::broker::{binary, free_port, without_kafka_variables};
use protocol_tests::cluster::{Cluster, QUICK_FAILOVER, Roles};
use protocol_tests::installation::tests_dir;
use protocol_tests::log_dirs::utf8;
use protocol_tests::process::{Output, run};
use protocol_tests::topics::{BROKER, SET, alter_options, create_request};
use protocol_tests::transactions::{GROUP, find_coordinator};
use protocol_tests::wire::{Connection, str_bytes};
use protocol_tests::{Broker, BrokerKind, skip_unless_barnabas};

const LIMIT: Duration = Duration::from_secs(120);

/// Runs the binary with the words of a command line.
fn barnabas(line: &str, input: &[u8]) -> Output {
    let mut command = Command::new(binary());
    without_kafka_variables(command.args(line.split_whitespace()));
    run(line, &mut command, input, LIMIT)
}

/// The output of a start that fails.
fn failed_start(mut broker: Broker) -> String {
    broker.launch();
    let (exit, output) = broker.wait_for_exit();
    assert_eq!(exit.code(), Some(1), "{output}");
    output
}

#[test]
fn no_log_filter_hides_why_a_start_fails() {
    skip_unless_barnabas!();
    for filter in ["warning", "barnabas::net=debug", "barnabas::net", "off"] {
        let mut broker = Broker::prepare(&[("num.partitions", "x")]);
        broker.set_env("BARNABAS_LOG", filter);
        let output = failed_start(broker);
        assert!(output.contains("num.partitions"), "{filter}: {output}");
    }
}

#[test]
fn an_unknown_log_level_is_named_and_the_default_applies() {
    skip_unless_barnabas!();
    for (filter, ignored) in [
        ("verbose", "verbose"),
        ("barnabas=loud", "barnabas=loud"),
        ("warning, barnabas::net=debug", "warning"),
        ("info;barnabas::net=debug", "info;barnabas::net=debug"),
        ("barnabas:net=debug", "barnabas:net=debug"),
        ("level=debug", "level=debug"),
    ] {
        let mut broker = Broker::prepare(&[]);
        broker.set_env("BARNABAS_LOG", filter);
        broker.restart();
        broker.wait_for_log(&format!("WARN BARNABAS_LOG: ignoring {ignored};"));
    }
}

#[test]
fn a_mistake_in_advertised_listeners_is_blamed_on_that_option() {
    skip_unless_barnabas!();
    let twice = "PLAINTEXT://127.0.0.1:1,PLAINTEXT://127.0.0.1:2";
    for value in ["127.0.0.1:1", "OUTSIDE://127.0.0.1:1", twice] {
        let output = failed_start(Broker::prepare(&[("advertised.listeners", value)]));
        assert!(output.contains("(advertised.listeners: line"), "{output}");
        let output = failed_start(Broker::prepare(&[("listeners", value)]));
        assert!(output.contains("(listeners: line"), "{output}");
    }
}

#[test]
fn brokers_that_advertise_the_same_address_name_each_other() {
    skip_unless_barnabas!();
    let nodes = [Roles::Both, Roles::Broker].map(|roles| (BrokerKind::Barnabas, roles));
    let mut cluster = Cluster::prepare(&nodes, &[]);
    let address = cluster.node(1).bootstrap();
    let second = cluster.node_mut(2);
    second.set_option("advertised.listeners", &format!("PLAINTEXT://{address}"));
    cluster.start_all();
    for (id, other) in [(1, 2), (2, 1)] {
        let warning = format!("WARN broker {other} also advertises {address}");
        cluster.node(id).wait_for_log(&warning);
    }
}

#[test]
fn an_offsets_topic_with_too_many_replicas_causes_one_warning() {
    skip_unless_barnabas!();
    let mut broker = Broker::start_with(&[("offsets.topic.replication.factor", "3")]);
    let mut client = Connection::open(&broker);
    for _ in 0..5 {
        let request = FindCoordinatorRequest::default().with_key(str_bytes("group"));
        assert_ne!(client.call(3, &request).error_code, 0);
    }
    broker.stop();
    let output = broker.output();
    let is_failure = |line: &&str| line.contains("cannot create a topic automatically");
    let lines: Vec<_> = output.lines().filter(is_failure).collect();
    assert_eq!(lines.len(), 1, "{output}");
    assert!(lines[0].contains("WARN") && lines[0].contains("offsets.topic.replication.factor"));
}

#[test]
fn sighup_stops_a_node_cleanly() {
    skip_unless_barnabas!();
    let mut broker = Broker::prepare(&[]);
    // The tests themselves may run under nohup.
    broker.run_under(&["env", "--default-signal=HUP"]);
    broker.restart();
    broker.process().signal(Signal::SIGHUP);
    let (exit, output) = broker.wait_for_exit();
    assert_eq!(exit.code(), Some(0), "{output}");
    assert!(output.contains("due to signal SIGHUP"), "{output}");
}

#[test]
fn sighup_is_ignored_under_nohup() {
    skip_unless_barnabas!();
    let mut broker = Broker::prepare(&[]);
    broker.run_under(&["nohup"]);
    broker.restart();
    broker.process().signal(Signal::SIGHUP);
    Connection::open(&broker).create_topic("after", 1);
    broker.stop();
    assert!(broker.output().contains("due to signal SIGTERM"));
}

#[test]
fn the_version_differs_from_that_of_the_first_releases() {
    skip_unless_barnabas!();
    assert_ne!(barnabas("--version", b"").text(), "barnabas 0.1.0\n");
}

#[test]
fn health_takes_the_overrides_of_the_start() {
    skip_unless_barnabas!();
    let mut broker = Broker::prepare(&[]);
    let option = format!("--override=listeners=PLAINTEXT://127.0.0.1:{}", free_port());
    broker.add_argument(&option);
    broker.restart();
    let file = broker.write_properties();
    barnabas(&format!("health {option}"), b"").expect_success();
    barnabas(&format!("health --config {} {option}", utf8(&file)), b"").expect_success();
    broker.stop();
    let checked = barnabas(&format!("health {option}"), b"");
    assert_eq!(checked.status.code(), Some(1));
}

#[test]
fn a_bootstrap_server_without_a_port_is_named() {
    skip_unless_barnabas!();
    let listed = barnabas("topics --list --bootstrap-server 127.0.0.1", b"");
    assert!(!listed.status.success());
    assert_eq!(listed.stderr, "error: 127.0.0.1 is not host:port\n");
    let listed = barnabas("kafka-topics.sh --list --bootstrap-server 127.0.0.1", b"");
    let cause = "Invalid url in bootstrap.servers: 127.0.0.1 is not host:port";
    assert!(listed.stderr.contains(cause), "{}", listed.stderr);
}

#[test]
fn a_reset_of_offsets_names_the_topic_or_partition_that_does_not_exist() {
    skip_unless_barnabas!();
    let broker = Broker::start();
    Connection::open(&broker).create_topic("orders", 1);
    let file = broker.directory().join("offsets.csv");
    for (plan, cause) in [
        ("orders,0,0\nodrers,0,0\n", "topic odrers does not exist"),
        ("orders,5,0\n", "topic orders has no partition 5"),
    ] {
        fs::write(&file, plan).unwrap();
        let line = format!(
            "consumer-groups --bootstrap-server {} --group g --reset-offsets --execute \
             --from-file {}",
            broker.bootstrap(),
            utf8(&file)
        );
        let output = barnabas(&line, b"").all_text();
        assert!(output.contains(cause), "{output}");
    }
}

#[test]
fn a_new_topic_is_described_with_the_internal_options_that_it_sets() {
    let broker = Broker::start();
    let mut client = Connection::open(&broker);
    let option = "internal.segment.bytes";
    for (topic, options) in [("with", &[(option, "1000")][..]), ("without", &[])] {
        let mut response = client.call(7, &create_request(topic, 1, options));
        let described = response.topics.remove(0).configs.unwrap();
        let found = described.iter().find(|it| it.name.as_str() == option);
        let value = found.and_then(|it| it.value.as_deref());
        assert_eq!(value, options.first().map(|(_, value)| *value));
    }
}

#[test]
fn a_second_cleaner_thread_needs_more_than_2_mib_of_buffer() {
    const INVALID_REQUEST: i16 = 42;
    let password = "listener.name.external.ssl.keystore.password";
    let changes = [
        (password, SET, Some("secret")),
        ("log.cleaner.threads", SET, Some("2")),
    ];
    for (bytes, expected) in [("2097152", INVALID_REQUEST), ("2097154", 0)] {
        let broker = Broker::start_with(&[("log.cleaner.dedupe.buffer.size", bytes)]);
        let mut client = Connection::open(&broker);
        assert_eq!(alter_options(&mut client, (BROKER, "1"), &changes[..1]), 0);
        let altered = alter_options(&mut client, (BROKER, "1"), &changes);
        assert_eq!(altered, expected, "{bytes}");
    }
}

#[test]
fn the_image_accepts_stores_that_options_name_directly() {
    let script = tests_dir();
    let script = script.join("../docker/rootfs/etc/kafka/docker/configure");
    let configure = |variables: &str| {
        let mut bash = Command::new("bash");
        bash.args(["-euc", ". \"$0\"", utf8(&script)]);
        without_kafka_variables(&mut bash).env("KAFKA_ADVERTISED_LISTENERS", "SSL://localhost:1");
        let variables = variables.split_whitespace();
        bash.envs(variables.filter_map(|it| it.split_once('=')));
        run("configure", &mut bash, b"", LIMIT)
    };
    for variables in [
        "KAFKA_SSL_KEYSTORE_TYPE=PEM KAFKA_SSL_KEYSTORE_LOCATION=/a.pem",
        "KAFKA_SSL_KEYSTORE_LOCATION=/a.p12 KAFKA_SSL_KEYSTORE_PASSWORD=secret",
        "KAFKA_LISTENER_NAME_SSL_SSL_KEYSTORE_KEY=text KAFKA_SSL_CLIENT_AUTH=required \
         KAFKA_SSL_TRUSTSTORE_CERTIFICATES=text",
    ] {
        configure(variables).expect_success();
    }
    for (variables, missing) in [
        ("", "KAFKA_SSL_KEYSTORE_FILENAME"),
        (
            "KAFKA_SSL_KEYSTORE_LOCATION=/a.pem KAFKA_SSL_CLIENT_AUTH=required",
            "KAFKA_SSL_TRUSTSTORE_FILENAME",
        ),
    ] {
        let refused = configure(variables);
        assert!(!refused.status.success() && refused.text().contains(missing));
    }
}

#[test]
fn built_in_tools_turn_to_other_brokers_while_one_is_lost() {
    skip_unless_barnabas!();
    let mut cluster = Cluster::start_combined(3, QUICK_FAILOVER);
    let lost = find_coordinator(&mut Connection::open(cluster.any_broker()), GROUP, "g");
    let next = lost % 3 + 1;
    let last = (lost + 1) % 3 + 1;
    for topic in ["read", "written"] {
        cluster.create_topic_on(topic, &[&[lost, next, last]], &[]);
    }
    Connection::open(cluster.node(lost)).produce("read", -1, &[b"first"]);
    cluster.wait_until_in_sync("__consumer_offsets");

    let file = cluster.node(next).directory().join("client.properties");
    let timeouts = "request.timeout.ms=5000\ndefault.api.timeout.ms=90000\n";
    fs::write(&file, timeouts).unwrap();
    let server = cluster.node(next).bootstrap();
    let tool = |line: &str| {
        let option = match line.split(' ').next() {
            Some("console-producer") => "producer.config",
            Some("console-consumer") => "consumer.config",
            _ => "command-config",
        };
        let file = utf8(&file);
        let line = format!("{line} --bootstrap-server {server} --{option} {file}");
        barnabas(&line, b"line\n").expect_success().text()
    };
    tool("consumer-groups --group g --topic read --reset-offsets --to-earliest --execute");

    // Unlike a killed broker, a frozen one stays in the metadata for its whole session.
    cluster.freeze(lost);
    let mut calls = vec![
        ("get-offsets --topic read", "read:0:1"),
        ("consumer-groups --timeout 90000 --list", "g"),
        (
            "consumer-groups --timeout 90000 --describe --group g",
            "read",
        ),
        ("configs --describe --entity-type groups", ""),
        ("console-producer --topic written", ""),
        (
            "console-consumer --topic read --group g --max-messages 1",
            "first",
        ),
    ];
    // Metadata names a random broker as the controller.
    calls.extend([("topics --create --if-not-exists --topic new", ""); 8]);
    thread::scope(|scope| {
        for (line, expected) in calls {
            scope.spawn(move || {
                let output = tool(line);
                assert!(output.contains(expected), "{line}: {output}");
            });
        }
    });
    assert_eq!(tool("get-offsets --topic written"), "written:0:1\n");
    cluster.wait_for_partitions("new", |_| true);
}
