//! Compares descriptions of options with the responses of a node of Apache Kafka 4.1.2 that had the
//! same options: each entry, each synonym, and their order.

use super::OptionValues;
use super::broker_keys::BrokerConfig;
use super::describe::{self, ConfigEntry, ConfigLayers, ConfigSynonym};
use super::raw_options::RawOptions;
use super::release::Release::{V4_1, V4_2};
use super::table_test::newer_rows;
use super::{order, properties};

const PROPERTIES: &str = include_str!("testdata/described.properties");
const RECORDED: &str = include_str!("testdata/kafka-4.1.2-described.tsv");

pub(super) fn values(pairs: &[(&str, &str)]) -> OptionValues {
    pairs
        .iter()
        .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
        .collect()
}

/// The options after the start: eligible leader replicas set `min.insync.replicas` for all brokers.
fn initial_layers() -> ConfigLayers {
    let (config, _) = BrokerConfig::from_properties(&properties::parse_pairs(PROPERTIES)).unwrap();
    ConfigLayers {
        file: config.given,
        cluster: RawOptions(values(&[("min.insync.replicas", "1")])),
        node: RawOptions::default(),
    }
}

pub(super) fn changed_layers() -> ConfigLayers {
    ConfigLayers {
        file: initial_layers().file,
        cluster: RawOptions(values(&[
            ("min.insync.replicas", "1"),
            ("log.retention.ms", "8000"),
            ("leader.replication.throttled.rate", "100"),
            ("unknown.k", "v"),
            ("log.cleaner.threads", "2"),
        ])),
        node: RawOptions(values(&[
            ("log.retention.ms", "7000"),
            ("follower.replication.throttled.rate", "100"),
            ("unknown.k2", "v"),
            ("sasl.jaas.config", "pw"),
            ("max.connections", "50"),
            ("listener.name.plaintext.ssl.keystore.location", "/tmp/x"),
        ])),
    }
}

fn topic_options() -> OptionValues {
    values(&[("cleanup.policy", "compact,delete"), ("segment.ms", "70")])
}

pub(super) fn changed_topic_options() -> OptionValues {
    let mut own = topic_options();
    own.insert("internal.segment.bytes".to_owned(), "1000".to_owned());
    own
}

fn subscription() -> OptionValues {
    values(&[
        ("interval.ms", "1000"),
        ("match", "client_id=a.*"),
        ("metrics", "a,b"),
    ])
}

fn value_or_null(value: Option<&String>) -> &str {
    value.map_or("null", String::as_str)
}

fn format_entry(entry: &ConfigEntry) -> String {
    let format_synonym = |synonym: &ConfigSynonym| {
        format!(
            "{}:{}={};",
            synonym.source.id(),
            synonym.name,
            value_or_null(synonym.value.as_ref())
        )
    };
    let synonyms: Vec<String> = entry.synonyms.iter().map(format_synonym).collect();
    [
        entry.name.clone(),
        value_or_null(entry.value.as_ref()).to_owned(),
        entry.read_only.to_string(),
        entry.source.id().to_string(),
        entry.sensitive.to_string(),
        entry.kind.id().to_string(),
        synonyms.join(" "),
    ]
    .join("\t")
}

/// Formats the fields that a CreateTopics response contains.
fn format_created_entry(entry: &ConfigEntry) -> String {
    format_entry(entry)
        .split('\t')
        .take(5)
        .collect::<Vec<_>>()
        .join("\t")
}

fn recorded(title: &str) -> Vec<&'static str> {
    let title = format!("== {title}");
    let after = RECORDED.lines().skip_while(|line| *line != title).skip(1);
    after.take_while(|line| !line.starts_with("== ")).collect()
}

fn assert_described_like_kafka(title: &str, entries: &[ConfigEntry]) {
    // `table_test` compares the options that Kafka 4.1 lacks or has in another form.
    let newer: Vec<&str> = newer_rows().map(|row| row[1]).collect();
    let is_older = |name: &str| !newer.contains(&name);
    let mut kafkas = recorded(title);
    let name_of = |line: &'static str| line.split('\t').next().unwrap();
    let mut entries = entries.to_vec();
    if ["node", "group"].iter().any(|kind| title.starts_with(kind)) {
        kafkas.retain(|line| is_older(name_of(line)));
        // The order depends on the number of options.
        let mut sorted = entries.clone();
        order::sort_like_kafka(&mut sorted, |entry| &entry.name);
        assert_eq!(entries, sorted, "{title}");
        entries.retain(|entry| is_older(&entry.name));
        order::sort_like_kafka(&mut entries, |entry| &entry.name);
    }
    let ours: Vec<String> = entries.iter().map(format_entry).collect();
    for (our, kafka) in ours.iter().zip(&kafkas) {
        assert_eq!(our, kafka, "{title}");
    }
    assert_eq!(ours.len(), kafkas.len(), "{title}");
}

#[test]
fn a_topic_is_described_as_kafka_describes_it() {
    let layers = initial_layers();
    let config = initial_layers().to_config().unwrap();
    assert_described_like_kafka(
        "t1",
        &describe::describe_topic(&topic_options(), &layers, &config, V4_1),
    );
    let layers = changed_layers();
    let config = changed_layers().to_config().unwrap();
    assert_described_like_kafka(
        "t1 later",
        &describe::describe_topic(&changed_topic_options(), &layers, &config, V4_1),
    );
    assert_described_like_kafka(
        "t2 later",
        &describe::describe_topic(&OptionValues::new(), &layers, &config, V4_1),
    );
}

#[test]
fn only_requested_options_are_described() {
    let layers = changed_layers();
    let config = changed_layers().to_config().unwrap();
    let request = [
        "retention.ms",
        "segment.ms",
        "nope",
        "cleanup.policy",
        "retention.bytes",
    ];
    let entries = describe::describe_topic(&changed_topic_options(), &layers, &config, V4_1);
    assert_described_like_kafka(
        "t1 later, some keys",
        &describe::retain_named(entries, &request.map(str::to_owned)),
    );
    let entries = describe::describe_client_metrics(&subscription());
    assert_described_like_kafka(
        "subscription later, one key",
        &describe::retain_named(entries, &["match".to_owned()]),
    );
}

#[test]
fn a_node_is_described_as_kafka_describes_it() {
    assert_described_like_kafka(
        "node",
        &describe::describe_node(
            &initial_layers(),
            &initial_layers().to_config().unwrap(),
            V4_1,
        ),
    );
    assert_described_like_kafka(
        "node later",
        &describe::describe_node(
            &changed_layers(),
            &changed_layers().to_config().unwrap(),
            V4_1,
        ),
    );
}

#[test]
fn the_cluster_default_shows_only_what_was_set() {
    assert_described_like_kafka(
        "cluster",
        &describe::describe_cluster_default(&initial_layers()),
    );
    assert_described_like_kafka(
        "cluster later",
        &describe::describe_cluster_default(&changed_layers()),
    );
}

#[test]
fn a_group_shows_the_brokers_values_as_its_defaults() {
    assert_described_like_kafka(
        "group",
        &describe::describe_group(
            &OptionValues::new(),
            &initial_layers(),
            &initial_layers().to_config().unwrap(),
            V4_1,
        ),
    );
    let own = values(&[("consumer.session.timeout.ms", "50000")]);
    assert_described_like_kafka(
        "group later",
        &describe::describe_group(
            &own,
            &changed_layers(),
            &changed_layers().to_config().unwrap(),
            V4_1,
        ),
    );
}

#[test]
fn a_subscription_is_described_as_kafka_describes_it() {
    assert_described_like_kafka(
        "subscription",
        &describe::describe_client_metrics(&OptionValues::new()),
    );
    assert_described_like_kafka(
        "subscription later",
        &describe::describe_client_metrics(&subscription()),
    );
}

#[test]
fn a_created_topic_shows_values_converted_from_other_units() {
    for (title, own, layers) in [
        ("created t1", topic_options(), initial_layers()),
        ("created t2", OptionValues::new(), changed_layers()),
    ] {
        let ours: Vec<String> = describe::describe_created_topic(&own, &layers, V4_1)
            .iter()
            .map(format_created_entry)
            .collect();
        assert_eq!(ours, recorded(title), "{title}");
    }
}

#[test]
fn invalid_values_set_at_run_time_are_ignored() {
    let mut layers = changed_layers();
    layers
        .node
        .0
        .insert("log.cleaner.threads".to_owned(), "many".to_owned());
    let (config, unreadable) = layers.readable_config().unwrap();
    assert_eq!(unreadable, ["log.cleaner.threads"]);
    assert_eq!(
        (config.log_cleaner_threads, config.log_retention_ms),
        (2, Some(7000))
    );
}

#[test]
fn a_default_that_contradicts_this_broker_voids_no_other_option() {
    let mut layers = initial_layers();
    let options = |text| RawOptions(properties::parse_pairs(text).into_iter().collect());
    layers.cluster = options("log.cleaner.dedupe.buffer.size=2000000\nlog.retention.ms=-1");
    layers.node = options("log.cleaner.threads=2\nmessage.max.bytes=1000");
    let (config, left_out) = layers.readable_config().unwrap();
    assert_eq!(left_out, ["log.cleaner.dedupe.buffer.size"]);
    assert_eq!(
        (config.message_max_bytes, config.log_retention_ms),
        (1000, Some(-1))
    );
}

#[test]
fn types_and_defaults_follow_the_level() {
    let mut layers = initial_layers();
    let file = &mut layers.file.0;
    file.insert("log.dirs".to_owned(), "/a, /b,/a".to_owned());
    let config = layers.to_config().unwrap();
    assert_eq!(config.data_dirs(), ["/a", "/b"]);
    let described = |release, name: &str| {
        let entries = describe::describe_node(&layers, &config, release);
        let entry = entries.into_iter().find(|it| it.name == name).unwrap();
        format!("{} {:?}", entry.kind.name(), entry.value.unwrap())
    };
    assert_eq!(described(V4_1, "log.dirs"), r#"STRING "/a, /b,/a""#);
    assert_eq!(described(V4_2, "log.dirs"), r#"LIST "/a,/b""#);
    let linger = "group.coordinator.append.linger.ms";
    assert_eq!(described(V4_1, linger), r#"INT "5""#);
    assert_eq!(described(V4_2, linger), r#"INT "-1""#);
}

#[test]
fn a_newer_option_of_a_topic_is_shown_if_the_broker_sets_it() {
    let name = "max.decompressed.message.bytes";
    let mut layers = initial_layers();
    layers.cluster.0.insert(name.to_owned(), "9".to_owned());
    let config = layers.to_config().unwrap();
    let entries = describe::describe_topic(&OptionValues::new(), &layers, &config, V4_1);
    let entry = entries.iter().find(|it| it.name == name).unwrap();
    assert_eq!(entry.value.as_deref(), Some("9"));
}
