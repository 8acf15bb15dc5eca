//! Kafka's tools for share groups print the same for Barnabas and Apache Kafka, and the sub-commands
//! of the binary print the same as these tools.

use std::fs;

use protocol_tests::built_in_tools::{
    assert_same_output_as_kafkas_tools, assert_same_output_for, run_built_in_steps, sort_lines,
};
use protocol_tests::metrics::commit;
use protocol_tests::share::Member;
use protocol_tests::stock::{ToolCall, calls, mask_broker, step};
use protocol_tests::tool_comparison::{ToolSession, assert_same_tool_output};
use protocol_tests::transactions::{GROUP, find_coordinator};
use protocol_tests::wait::wait_until;
use protocol_tests::wire::Connection;
use protocol_tests::{Broker, BrokerKind, KafkaRelease, skip_unless_barnabas};

const SOURCE: &str = include_str!("share_tools_match_kafka.rs");

const SETTINGS: &[(&str, &str)] = &[
    ("offsets.topic.num.partitions", "1"),
    ("offsets.topic.replication.factor", "1"),
    ("share.coordinator.state.topic.num.partitions", "1"),
    ("share.coordinator.state.topic.replication.factor", "1"),
    ("share.coordinator.state.topic.min.isr", "1"),
];

const READS: &[&str] = &[
    "--list",
    "--list --state",
    "--list --state stable",
    "--describe --all-groups",
    "--describe --all-groups --members",
    "--describe --group busy --group idle --state",
    "--describe --group missing",
    "--describe --group classic --state",
];

const CHANGES: &[&str] = &[
    "--reset-offsets --group idle --topic jobs --to-earliest --dry-run",
    "--reset-offsets --group idle --all-topics --to-latest --execute",
    "--reset-offsets --group idle --topic jobs:0 --to-offset 1 --execute",
    "--describe --group idle --verbose",
    "--reset-offsets --group idle --all-topics --to-current --dry-run --export",
    "--reset-offsets --group idle --from-file {directory}/offsets.csv --execute",
    "--reset-offsets --group idle --topic mail --to-datetime 2999-01-01T00:00:00.000 --execute",
    "--describe --group idle",
    "--reset-offsets --group new --topic mail --to-offset 99 --execute",
    "--reset-offsets --group busy --topic jobs --to-earliest --execute",
    "--reset-offsets --group classic --topic mail --to-earliest --execute",
    "--reset-offsets --group idle --topic jobs:7 --to-earliest --execute",
    "--reset-offsets --group idle --topic missing --to-earliest --execute",
    "--delete-offsets --group idle --topic jobs --topic missing",
    "--delete-offsets --group idle --topic jobs",
    "--delete-offsets --group idle --topic mail",
    "--delete-offsets --group busy --topic jobs",
    "--delete-offsets --group missing --topic jobs",
    "--describe --group idle",
    "--delete --group idle",
    "--delete --group classic --group busy --group new",
    "--list --state",
];

const WRONG_OPTIONS: &[&str] = &[
    "",
    "--list --describe --all-groups",
    "--list --group busy",
    "--list --state gone",
    "--list --verbose",
    "--describe",
    "--describe --group busy --state --members",
    "--describe --group busy --topic jobs",
    "--delete",
    "--delete --group busy --all-groups",
    "--delete --group busy --topic jobs",
    "--delete-offsets --group busy",
    "--delete-offsets --group busy --group idle --topic jobs",
    "--reset-offsets --group idle --topic jobs --to-latest",
    "--reset-offsets --execute --dry-run",
    "--reset-offsets --execute --all-groups",
    "--reset-offsets --execute --group idle",
    "--reset-offsets --execute --group idle --topic jobs",
    "--reset-offsets --execute --group idle --topic jobs --all-topics --to-latest",
    "--reset-offsets --execute --group idle --topic jobs --to-latest --to-earliest",
];

fn share_groups(lines: &[&str]) -> Vec<ToolCall> {
    calls("kafka-share-groups", lines)
}

/// Creates the share groups `busy` with a member and `idle` without, and the group `classic`.
fn create_groups(broker: &Broker) {
    fs::write(broker.directory().join("offsets.csv"), "jobs,0,2\n").unwrap();
    let mut client = Connection::open(broker);
    client.create_topic("jobs", 2);
    client.create_topic("mail", 1);
    find_coordinator(&mut client, GROUP, "classic");
    let [_, idle] = ["busy", "idle"].map(|group| {
        let mut member = Member::new(group, &["jobs", "mail"]);
        member.id = format!("member-of-{group}");
        wait_until("the member has all partitions", || {
            member.heartbeat(&mut client);
            member.assignment.len() == 3
        });
        member
    });
    client.produce("jobs", -1, &[b"0", b"1", b"2"]);
    idle.leave(&mut client);
    commit(&mut client, "classic", "jobs", 1);
}

/// Java prints the rows of a reset and the valid states in the order of a hash table.
fn mask(broker: &Broker, text: &str) -> String {
    let text = text.split(" Valid states are:").next().unwrap_or_default();
    // Kafka's tool does not catch this exception, so Java prints its class.
    let text = text.replace("joptsimple.UnavailableOptionException: ", "");
    sort_lines(&mask_broker(broker, &text))
}

#[test]
fn kafkas_tools_print_the_same_for_share_groups_as_with_kafka() {
    KafkaRelease::V4_4.select();
    assert_same_tool_output("tools_for_share_groups", SOURCE, SETTINGS, use_groups);
}

fn use_groups(broker: &Broker, session: &mut ToolSession) {
    create_groups(broker);
    let lists = calls("kafka-groups", &["--list", "--list --share"]);
    let steps = [lists, share_groups(READS), share_groups(CHANGES)].concat();
    // The width of a column depends on the port.
    let words = |line: &str| Vec::from_iter(line.split_whitespace()).join(" ") + "\n";
    session.run(broker, &steps, |broker, text| {
        mask(broker, text).lines().map(words).collect()
    });
    if broker.kind() == BrokerKind::ApacheKafka {
        return;
    }
    // Epochs and records depend on timing, so both kinds of tools read them from the same broker.
    let mut steps = share_groups(&[
        "--describe --group busy --state --verbose",
        "--describe --group busy --members --verbose",
    ]);
    let log = broker.log_dir().join("__consumer_offsets-0");
    steps.push(step(&format!(
        "kafka-dump-log --offsets-decoder --files {}/{:020}.log",
        log.display(),
        0
    )));
    assert_same_output_for(broker, &mut session.tools, &steps, |_, it| it.to_owned());
}

#[test]
fn share_groups_are_managed_as_with_kafka_share_groups() {
    skip_unless_barnabas!();
    KafkaRelease::V4_4.select();
    let start = || {
        let broker = Broker::start_with(SETTINGS);
        create_groups(&broker);
        broker
    };
    let mut steps = calls("kafka-groups", &["--list", "--list --share"]);
    steps.extend(share_groups(&[READS, CHANGES, WRONG_OPTIONS].concat()));
    assert_same_output_as_kafkas_tools("built_in_share_groups", SOURCE, start, &steps, mask);
}

#[test]
fn an_unknown_start_offset_is_not_reset_to_the_end() {
    skip_unless_barnabas!();
    let broker = Broker::start_with(SETTINGS);
    create_groups(&broker);
    let reset = share_groups(&["--reset-offsets --group idle --topic mail --to-current --execute"]);
    let printed = run_built_in_steps(&broker, &reset).remove(0).stdout;
    assert!(
        printed.contains("start offset of mail-0 is not known"),
        "{printed}"
    );
}
