//! Log levels as dynamic options, with the logger names and rules of Apache Kafka.

use std::time::Duration;

use kafka_protocol::messages::DescribeConfigsRequest;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol_tests::built_in_tools::run_built_in_steps;
use protocol_tests::features::set_feature;
use protocol_tests::stock::calls;
use protocol_tests::topics::{BROKER_LOGGER, DELETE, SET, alter_options};
use protocol_tests::wire::{Connection, str_bytes};
use protocol_tests::{Broker, BrokerKind, skip_unless_barnabas};

const NONE: i16 = 0;
const INVALID_CONFIG: i16 = 40;
const INVALID_REQUEST: i16 = 42;

/// Sets the levels of loggers, or resets those without a level, and returns the error code.
fn set_levels(client: &mut Connection, levels: &[(&str, Option<&str>)]) -> i16 {
    let operation = |level: Option<&str>| if level.is_some() { SET } else { DELETE };
    let changes = levels
        .iter()
        .map(|(logger, level)| (*logger, operation(*level), *level));
    alter_options(client, (BROKER_LOGGER, "1"), &changes.collect::<Vec<_>>())
}

/// The current levels of these loggers.
fn log_levels(client: &mut Connection, loggers: &[&str]) -> Vec<String> {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(BROKER_LOGGER)
        .with_resource_name(str_bytes("1"))
        .with_configuration_keys(None);
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
    let response = client.call(4, &request);
    let all = &response.results[0].configs;
    let level = |name: &&str| {
        let found = all.iter().find(|entry| entry.name.as_str() == *name);
        let value = found.and_then(|entry| entry.value.clone());
        value.map_or_else(|| "unknown".to_owned(), |value| value.to_string())
    };
    loggers.iter().map(level).collect()
}

#[test]
fn loggers_have_the_names_and_inheritance_of_kafka() {
    // Apache Kafka defines these loggers in its log4j2.yaml, which the tests do not use.
    skip_unless_barnabas!();
    let broker = Broker::start();
    let mut client = Connection::open(&broker);
    let loggers = [
        "kafka.server.KafkaApis",
        "kafka.request.logger",
        "state.change.logger",
        "org.apache.kafka.storage.internals.log.LogCleaner",
    ];
    let set = loggers.map(|logger| (logger, Some("ERROR")));
    assert_eq!(set_levels(&mut client, &set), NONE);
    assert_eq!(log_levels(&mut client, &loggers), ["ERROR"; 4]);
    let fatal = [("root", Some("FATAL")), ("kafka.server.KafkaApis", None)];
    assert_eq!(set_levels(&mut client, &fatal), NONE);
    let levels = log_levels(&mut client, &["root", loggers[1]]);
    assert_eq!(levels, ["FATAL", "ERROR"]);

    for unknown in ["kafka.server", "kafka.server.kafkaapis", "nobody", ""] {
        let both = [
            ("state.change.logger", Some("DEBUG")),
            (unknown, Some("INFO")),
        ];
        assert_eq!(
            set_levels(&mut client, &both),
            INVALID_CONFIG,
            "{unknown:?}"
        );
    }
    let invalid = [(loggers[0], Some("loud"))];
    assert_eq!(set_levels(&mut client, &invalid), INVALID_CONFIG);
    assert_eq!(set_levels(&mut client, &[("root", None)]), INVALID_REQUEST);
    assert_eq!(log_levels(&mut client, &loggers[2..]), ["ERROR"; 2]);
}

#[test]
fn a_cluster_at_the_level_of_4_4_has_its_loggers_and_its_refusal() {
    skip_unless_barnabas!();
    let broker = Broker::start();
    let mut client = Connection::open(&broker);
    let moved = "org.apache.kafka.server.quota.ClientQuotaManager$ThrottledChannelReaper";
    let loggers = [
        "kafka.server.ClientQuotaManager$ThrottledChannelReaper",
        moved,
    ];
    assert_eq!(log_levels(&mut client, &loggers), ["INFO", "unknown"]);
    set_feature(&mut client, "metadata.version", 31);
    let set = format!("--alter --broker-logger 1 --add-config {moved}=DEBUG");
    let steps = calls(
        "kafka-configs",
        &[&set, "--alter --broker 1 --add-config node.id=2"],
    );
    let refusal = run_built_in_steps(&broker, &steps).remove(1).stderr;
    assert_eq!(log_levels(&mut client, &loggers), ["unknown", "DEBUG"]);
    assert!(refusal.contains("dynamically: [node.id]"), "{refusal}");
}

#[test]
fn the_request_logger_logs_requests_at_level_debug() {
    let mut broker = Broker::start();
    let mut client = Connection::open(&broker);
    let level = |level| [("kafka.request.logger", level)];
    assert_eq!(set_levels(&mut client, &level(Some("DEBUG"))), NONE);
    let from = broker.process().lines().len();
    client.check_api_versions();
    let is_request = |line: &str| line.contains("ApiVersions") || line.contains("API_VERSIONS");
    if broker.kind() == BrokerKind::Barnabas {
        // The logging configuration that the tests use for Apache Kafka may drop these lines.
        let process = broker.process();
        process.wait_for_line(from, is_request, Duration::from_secs(60));
        assert_eq!(set_levels(&mut client, &level(None)), NONE);
        let from = process.lines().len();
        client.check_api_versions();
        // Only the output of a stopped broker is complete.
        broker.stop();
        assert!(!broker.output().lines().skip(from).any(is_request));
    }
}
