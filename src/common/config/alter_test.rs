//! Compares changes of options with the responses that a node of Apache Kafka 4.1.2 gave, with the
//! same options as in the tests of descriptions.

use super::alter::{self, BrokerTarget, ConfigChange, ConfigOp, ResourceKind};
use super::client_metrics::is_plausible_pattern;
use super::describe_test::{changed_layers, changed_topic_options, values};
use super::release::Release;
use super::{ConfigError, ErrorKind, OptionValues};

const RECORDED: &str = include_str!("testdata/kafka-4.1.2-alterations.tsv");

/// Responses that differ from Kafka on purpose, or only in the order of names.
const EXPECTED_DIFFERENCES: &[(&str, &str)] = &[
    // The cleaner may have no threads; Kafka would divide by their number.
    (
        "0~log.cleaner.threads~0",
        "42 Invalid value org.apache.kafka.common.config.ConfigException: \
      Log cleaner threads cannot be reduced to less than half the current value 2",
    ),
    // Scala orders sets of more than four names by hash; here they are sorted.
    (
        "0~node.id~2|0~broker.id~2|0~log.dir~a",
        "42 Cannot update these configs dynamically: \
      Set(broker.id, log.dir, node.id)",
    ),
    (
        "0~node.id~2|0~broker.id~2|0~log.dir~a|0~log.dirs~b|0~num.partitions~4|0~process.roles~x",
        "42 Cannot update these configs dynamically: HashSet(",
    ),
    (
        "0~ssl.keystore.location~x|0~ssl.keystore.type~JKS|0~ssl.key.password~x|\
      0~ssl.keystore.password~x|0~ssl.truststore.location~s",
        "42 These security configs can be dynamically updated only per-listener using the listener \
      prefix: HashSet(",
    ),
    // The options of share groups have the texts of Kafka 4.4.
    (
        "0~share.record.lock.duration.ms~1000",
        "40 share.record.lock.duration.ms must be in the range 15000 to 60000 inclusive.",
    ),
    (
        "0~share.record.lock.duration.ms~100000",
        "40 share.record.lock.duration.ms must be in the range 15000 to 60000 inclusive.",
    ),
    (
        "0~share.session.timeout.ms~60001",
        "40 share.session.timeout.ms must be in the range 45000 to 60000 inclusive.",
    ),
    (
        "0~share.heartbeat.interval.ms~4999",
        "40 share.heartbeat.interval.ms must be in the range 5000 to 15000 inclusive.",
    ),
    // There is no class path in which the class could be missing.
    ("0~metric.reporters~nosuch", "0 "),
];

/// Errors that the controller returns before it applies the rules of this module.
const CHECKED_BY_CONTROLLER: [&str; 2] = [
    "while ELR is enabled",
    "Null value not supported for topic configs",
];

fn config_change(resource: ResourceKind, text: &str) -> Result<ConfigChange, ConfigError> {
    let mut parts = text.splitn(3, '~');
    let id: i8 = parts.next().unwrap().parse().unwrap();
    Ok(ConfigChange {
        name: parts.next().unwrap().to_owned(),
        op: ConfigOp::from_id(resource, id)?,
        value: parts.next().map(str::to_owned),
    })
}

fn initial_options(kind: &str) -> OptionValues {
    match kind {
        "topic" => changed_topic_options(),
        "node" => changed_layers().node.0,
        "cluster" => changed_layers().cluster.0,
        "group" => values(&[("consumer.session.timeout.ms", "50000")]),
        _ => OptionValues::new(),
    }
}

fn check(kind: &str, before: &OptionValues, after: &OptionValues) -> Result<(), ConfigError> {
    let layers = changed_layers();
    let config = changed_layers().to_config().unwrap();
    match kind {
        "topic" => alter::check_topic(after, before, &config),
        "node" => alter::check_broker(BrokerTarget::Node, after, &layers, &config, Release::V4_1)
            .map(|_| ()),
        "cluster" => alter::check_broker(
            BrokerTarget::Cluster,
            after,
            &layers,
            &config,
            Release::V4_1,
        )
        .map(|_| ()),
        "group" => alter::check_group(after, &config, Release::V4_1),
        _ => alter::check_client_metrics(after, &is_plausible_pattern).map(|_| ()),
    }
}

fn alter(kind: &str, text: &str) -> Result<(), ConfigError> {
    let resource = match kind {
        "topic" => ResourceKind::Topic,
        "node" | "cluster" => ResourceKind::Broker,
        "group" => ResourceKind::Group,
        _ => ResourceKind::ClientMetrics,
    };
    let changes = text
        .split('|')
        .map(|text| config_change(resource, text))
        .collect::<Result<Vec<_>, _>>()?;
    alter::check_request(&changes)?;
    let before = initial_options(kind);
    let after = alter::apply_changes(resource, &before, &changes)?;
    check(kind, &before, &after)
}

fn pairs(text: &str) -> Vec<(String, Option<String>)> {
    let pair = |item: &str| match item.split_once('~') {
        Some((name, value)) => (name.to_owned(), Some(value.to_owned())),
        None => (item.to_owned(), None),
    };
    text.split('|').map(pair).collect()
}

fn replace(kind: &str, before: &OptionValues, text: &str) -> Result<(), ConfigError> {
    let after = alter::replacement_values(&pairs(text))?;
    check(kind, before, &after)
}

fn format_response(result: Result<(), ConfigError>) -> String {
    match result {
        Ok(()) => "0 null".to_owned(),
        Err(ConfigError {
            kind: ErrorKind::UnknownServerError,
            ..
        }) => "-1 null".to_owned(),
        Err(ConfigError {
            kind: ErrorKind::InvalidConfig,
            message,
            ..
        }) => format!("40 {message}"),
        Err(ConfigError {
            kind: ErrorKind::InvalidRequest,
            message,
            ..
        }) => format!("42 {message}"),
    }
}

#[test]
fn every_recorded_change_gets_the_response_of_kafka() {
    let mut wrong = Vec::new();
    let in_controller = |line: &&str| CHECKED_BY_CONTROLLER.iter().any(|text| line.contains(text));
    for line in RECORDED.lines().filter(|line| !in_controller(line)) {
        let parts: Vec<&str> = line.split('\t').collect();
        let [how, kind, text, code, message] = parts.as_slice() else {
            panic!("{line}")
        };
        let ours = format_response(match *how {
            "alter" => alter(kind, text),
            "replace" => replace(kind, &initial_options(kind), text),
            _ => replace(kind, &OptionValues::new(), text),
        });
        let expected = EXPECTED_DIFFERENCES
            .iter()
            .find(|(on, _)| on == text)
            .map(|(_, answer)| *answer);
        let as_expected = expected.is_some_and(|answer| ours.starts_with(answer));
        if ours != format!("{code} {message}") && !as_expected {
            wrong.push(format!(
                "{how} {kind} {text}\n  kafka: {code} {message}\n  ours:  {ours}"
            ));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn appending_to_an_unset_list_starts_from_its_default() {
    let after = |own: &OptionValues, text: &str| {
        let change = config_change(ResourceKind::Topic, text).unwrap();
        alter::apply_changes(ResourceKind::Topic, own, &[change])
            .unwrap()
            .remove("cleanup.policy")
    };
    let none = OptionValues::new();
    assert_eq!(
        after(&none, "2~cleanup.policy~compact").as_deref(),
        Some("delete,compact")
    );
    assert_eq!(
        after(&none, "2~cleanup.policy~delete").as_deref(),
        Some("delete")
    );
    assert_eq!(after(&none, "3~cleanup.policy~delete").as_deref(), Some(""));
    let both = values(&[("cleanup.policy", "compact,delete")]);
    assert_eq!(
        after(&both, "3~cleanup.policy~compact").as_deref(),
        Some("delete")
    );
    assert_eq!(after(&both, "1~cleanup.policy"), None);
}

#[test]
fn a_change_must_not_raise_the_copy_lag_of_a_broker_above_its_retention() {
    let check = |in_file: &str, at_run_time: &str| {
        let lag = "log.remote.copy.lag.ms";
        let mut layers = changed_layers();
        layers.file.0.insert(lag.to_owned(), in_file.to_owned());
        let new = values(&[("log.retention.ms", "7000"), (lag, at_run_time)]);
        let current = layers.to_config().unwrap();
        let checked =
            alter::check_broker(BrokerTarget::Node, &new, &layers, &current, Release::V4_1);
        format_response(checked.map(drop))
    };
    assert_eq!(check("0", "7000"), "0 null");
    assert_eq!(check("7001", "7001"), "0 null");
    let refusal = check("0", "7001");
    let reason = "must not exceed log.local.retention.ms (effective value: 7000)";
    assert!(
        refusal.starts_with("42 ") && refusal.contains(reason),
        "{refusal}"
    );
}

#[test]
fn a_value_must_fit_into_a_record() {
    let change = ConfigChange {
        name: "leader.replication.throttled.replicas".to_owned(),
        op: ConfigOp::Append,
        value: Some("1:1,".repeat(10_000)),
    };
    let error = alter::apply_changes(ResourceKind::Topic, &OptionValues::new(), &[change]);
    assert!(error.is_ok(), "the same pair counts once");
    let list: Vec<String> = (0..10_000).map(|n| format!("{n}:1")).collect();
    let change = ConfigChange {
        name: "leader.replication.throttled.replicas".to_owned(),
        op: ConfigOp::Append,
        value: Some(list.join(",")),
    };
    let error =
        alter::apply_changes(ResourceKind::Topic, &OptionValues::new(), &[change]).unwrap_err();
    assert_eq!(
        error.message,
        "The configuration value cannot be added because it exceeds the maximum value size of \
         32767 bytes."
    );
}
