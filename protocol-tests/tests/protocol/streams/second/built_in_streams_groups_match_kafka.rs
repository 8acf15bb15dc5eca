//! `barnabas streams-groups` prints what `kafka-streams-groups.sh` of Kafka 4.4 prints.

use std::fs;

use protocol_tests::built_in_tools::{
    assert_same_output_as_kafkas_tools, run_built_in_steps, sort_lines,
};
use protocol_tests::features::set_feature;
use protocol_tests::metrics::commit;
use protocol_tests::stock::{calls, mask_broker};
use protocol_tests::streams::{join_with_changelogs, leave};
use protocol_tests::wire::Connection;
use protocol_tests::{Broker, KafkaRelease, skip_unless_barnabas};

const SOURCE: &str = include_str!("built_in_streams_groups_match_kafka.rs");

const SETTINGS: &[(&str, &str)] = &[
    ("offsets.topic.num.partitions", "1"),
    ("offsets.topic.replication.factor", "1"),
    ("group.streams.initial.rebalance.delay.ms", "0"),
    ("group.streams.assignment.interval.ms", "0"),
    ("group.streams.max.session.timeout.ms", "600000"),
    ("group.streams.session.timeout.ms", "600000"),
];

const STEPS: &[&str] = &[
    "--list",
    "--list --state",
    "--list --state empty,NotReady",
    "--describe --all-groups",
    "--describe --group busy --offsets --verbose",
    "--describe --group busy --group idle --members",
    "--describe --group busy --members --verbose",
    "--describe --group busy --group idle --state",
    "--describe --group busy --state --verbose",
    "--describe --group busy --topology",
    "--describe --group missing",
    "--describe --group classic --state",
    "--reset-offsets --group idle --input-topic in:0 --to-earliest --dry-run",
    "--reset-offsets --group idle --input-topic in --to-earliest --dry-run",
    "--reset-offsets --group idle --all-input-topics --shift-by 1 --execute",
    "--reset-offsets --all-groups --all-input-topics --to-current --dry-run --export",
    "--reset-offsets --group idle --all-input-topics --to-offset 99 --dry-run",
    "--reset-offsets --group idle --all-input-topics --by-duration P1D --dry-run",
    "--reset-offsets --group idle --all-input-topics --to-datetime 2999-01-01T00:00:00.000 --dry-run",
    "--reset-offsets --group idle --from-file {directory}/offsets.csv --execute",
    "--reset-offsets --group idle --group old --from-file {directory}/groups.csv --dry-run",
    "--reset-offsets --group idle --from-file {directory}/missing --dry-run",
    "--reset-offsets --group idle --input-topic in --to-current --dry-run",
    "--reset-offsets --group idle --input-topic in:7 --to-latest --execute",
    "--reset-offsets --group idle --input-topic missing --to-latest --execute",
    "--reset-offsets --group missing --input-topic in --to-latest --execute",
    "--reset-offsets --group missing --all-input-topics --to-latest --execute",
    "--reset-offsets --group busy --all-input-topics --to-latest --execute --delete-all-internal-topics",
    "--reset-offsets --group idle --all-input-topics --to-latest --execute --delete-internal-topic idle-a-changelog",
    "--reset-offsets --group idle --all-input-topics --to-latest --execute --delete-internal-topic idle-a-changelog",
    "--reset-offsets --group reset --all-input-topics --to-latest --execute --delete-all-internal-topics",
    "--delete-offsets --group busy --all-input-topics",
    "--delete-offsets --group idle --input-topic in:1 --input-topic missing",
    "--delete-offsets --group idle --all-input-topics",
    "--delete-offsets --group missing --input-topic in",
    "--delete-offsets --group missing --all-input-topics",
    "--delete --group old --delete-all-internal-topics",
    "--delete --group idle --delete-all-internal-topics",
    "--delete --group busy --group classic --group reset",
    "--list",
    "",
    "--list --delete --all-groups",
    "--list --group busy",
    "--list --state gone",
    "--list --topology",
    "--list --execute",
    "--list --delete-all-internal-topics",
    "--describe",
    "--describe --group busy --state --topology",
    "--describe --group busy --state stable",
    "--describe --group busy --input-topic in",
    "--delete",
    "--delete --group busy --all-input-topics",
    "--delete --group busy --delete-internal-topic t",
    "--delete-offsets --group busy",
    "--delete-offsets --group busy --group idle --input-topic in",
    "--reset-offsets --group missing --input-topic in --to-latest",
    "--reset-offsets --execute --dry-run",
    "--reset-offsets --execute",
    "--reset-offsets --execute --group missing --to-latest",
    "--reset-offsets --execute --group missing --input-topic in --to-offset x",
    "--reset-offsets --execute --group missing --input-topic in --to-latest --to-earliest",
    "--reset-offsets --dry-run --group missing --delete-all-internal-topics",
];

/// Starts a broker whose groups have an offset in partition 0 of `in`. Only `busy` has a member.
fn start() -> Broker {
    let broker = Broker::start_with(SETTINGS);
    fs::write(broker.directory().join("offsets.csv"), "in,0,2\nin,1,0\n").unwrap();
    fs::write(broker.directory().join("groups.csv"), "idle,in,0,1\n").unwrap();
    let client = &mut Connection::open(&broker);
    set_feature(client, "streams.version", 1);
    client.create_topic("in", 2);
    client.produce("in", -1, &[b"0", b"1", b"2"]);
    commit(client, "classic", "in", 1);
    for (group, changelogs) in [
        ("busy", &["busy-a-changelog"][..]),
        ("idle", &["idle-a-changelog"]),
        ("reset", &["reset-a-changelog"]),
        ("old", &["old-a-changelog", "foreign"]),
    ] {
        for topic in changelogs {
            client.create_topic(topic, 2);
        }
        assert_eq!(join_with_changelogs(client, group, "in", changelogs), 0);
        assert_eq!(leave(client, group), 0);
        commit(client, group, "in", 1);
    }
    assert_eq!(
        join_with_changelogs(client, "busy", "in", &["busy-a-changelog"]),
        0
    );
    broker
}

#[test]
fn streams_groups_are_managed_as_with_kafka_streams_groups() {
    skip_unless_barnabas!();
    KafkaRelease::V4_4.select();
    let mut steps = calls("kafka-streams-groups", STEPS);
    steps.extend(calls("kafka-topics", &["--list"]));
    // Java prints rows and the valid states in the order of a hash table.
    let mask = |broker: &Broker, text: &str| {
        let text = text.split(" Valid states are:").next().unwrap_or_default();
        sort_lines(&mask_broker(broker, text))
    };
    assert_same_output_as_kafkas_tools("built_in_streams_groups", SOURCE, start, &steps, mask);
}

#[test]
fn a_refused_reset_keeps_the_internal_topics() {
    skip_unless_barnabas!();
    let broker = start();
    let reset = "--reset-offsets --group idle --input-topic in:1 --to-earliest --execute \
                 --delete-all-internal-topics";
    let steps = [
        calls("kafka-streams-groups", &[reset]),
        calls("kafka-topics", &["--list"]),
    ];
    let outputs = run_built_in_steps(&broker, &steps.concat());
    assert!(outputs[0].stdout.contains("No internal topic was deleted"));
    assert!(outputs[1].stdout.contains("idle-a-changelog"));
}
