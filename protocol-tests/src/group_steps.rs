//! Calls of kafka-consumer-groups whose output several tests compare.

use std::time::Duration;

use kafka_protocol::messages::ListGroupsRequest;

use crate::Broker;
use crate::process::RunningProgram;
use crate::stock::{ToolCall, calls, mask_after, mask_broker, step, step_with_input};
use crate::tools::start_stock_tool;
use crate::transactions::stable_offset;
use crate::wire::Connection;

/// The time limit of a member.
pub const LIMIT: Duration = Duration::from_secs(60);

/// By default Apache Kafka requires three brokers and delays the first rebalance by three seconds.
pub const SETTINGS: &[(&str, &str)] = &[
    ("offsets.topic.replication.factor", "1"),
    ("offsets.topic.num.partitions", "1"),
    ("group.initial.rebalance.delay.ms", "0"),
];

/// Replaces what differs between any two brokers, such as the ids of members.
pub fn mask(broker: &Broker, text: &str) -> String {
    let mut text: String = mask_broker(broker, text)
        .lines()
        // Java prints this set in a different order each time.
        .map(|line| line.split(" Valid states are:").next().unwrap_or(line))
        // The width of a column depends on its values.
        .map(|line| format!("{}\n", line.split_whitespace().collect::<Vec<_>>().join(" ")))
        .collect();
    for label in [
        "console-consumer-",
        "topicId\":\"",
        "commitTimestamp\":",
        "currentStateTimestamp\":",
        "CreateTime:",
    ] {
        text = mask_after(&text, label);
    }
    mask_member_ids(&text)
}

/// Replaces the ids of consumer protocol members, which have 22 characters of base64.
fn mask_member_ids(text: &str) -> String {
    let is_of_id = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
    let mut hidden = String::new();
    let mut word = String::new();
    for c in text.chars().chain(['\n']) {
        if is_of_id(c) {
            word.push(c);
            continue;
        }
        hidden.push_str(if word.len() == 22 { "ID" } else { &word });
        word.clear();
        hidden.push(c);
    }
    hidden
}

/// Calls of kafka-consumer-groups.
pub fn groups(lines: &[&str]) -> Vec<ToolCall> {
    calls("kafka-consumer-groups", lines)
}

/// Creates the topics `ta` and `tb` and writes records to them.
pub fn topics_with_records() -> Vec<ToolCall> {
    let produce = |topic: &str, input: &str| {
        let line = format!(
            "kafka-console-producer --bootstrap-server {{bootstrap}} --topic {topic} \
             --property parse.key=true --property key.separator=:"
        );
        step_with_input(&line, input)
    };
    let created = ["--create --topic ta --partitions 2", "--create --topic tb"];
    let mut all = calls("kafka-topics", &created);
    all.extend([
        step("@partitions ta 2"),
        step("@partitions tb 1"),
        produce("ta", "k:one\nk:two\nk:three\n"),
        produce("tb", "k:one\nk:two\nk:three\nk:four\n"),
    ]);
    all
}

/// Calls of kafka-consumer-groups for the group `cg`, which has read `tb`.
pub const LISTS: [&str; 13] = [
    "--list",
    "--list --state",
    "--list --state Empty",
    "--list --state empty,stable",
    "--list --state Stable",
    "--list --state Dead",
    "--list --state bogus",
    "--list --type",
    "--list --type classic",
    "--list --type consumer",
    "--list --type bogus",
    "--list --state --type",
    "--list --state Empty --type Classic",
];

/// Describes `cg` and a group that does not exist.
pub const DESCRIPTIONS: [&str; 12] = [
    "--describe --group cg",
    "--describe --group cg --offsets",
    "--describe --group cg --offsets --verbose",
    "--describe --group cg --members",
    "--describe --group cg --members --verbose",
    "--describe --group cg --state",
    "--describe --group cg --state --verbose",
    "--describe --all-groups",
    "--describe --all-groups --state",
    "--describe --group cg --group missing",
    "--describe --group missing --members",
    "--describe --group missing --state",
];

/// Resets offsets of `cg`, and of `new`, which only has offsets.
pub const RESETS: [&str; 28] = [
    "--group cg --reset-offsets --topic tb --to-earliest",
    "--group cg --reset-offsets --topic tb --to-earliest --dry-run",
    "--describe --group cg",
    "--group cg --reset-offsets --topic tb --to-earliest --execute",
    "--describe --group cg",
    "--group cg --reset-offsets --topic tb --to-offset 2 --execute",
    "--group cg --reset-offsets --topic tb --to-offset 99 --execute",
    "--group cg --reset-offsets --topic tb --shift-by -1 --execute",
    "--group cg --reset-offsets --topic tb --shift-by -99 --execute",
    "--group cg --reset-offsets --topic tb:0 --shift-by 2 --execute",
    "--group cg --reset-offsets --topic tb --to-current --execute",
    "--group cg --reset-offsets --topic tb --to-latest --execute",
    "--group cg --reset-offsets --topic tb --to-datetime 2020-01-01T00:00:00.000 --execute",
    "--group cg --reset-offsets --topic tb --to-datetime 2099-01-01T00:00:00.000 --execute",
    "--group cg --reset-offsets --topic tb --by-duration PT1H --execute",
    "--group cg --reset-offsets --topic tb --by-duration PT0S --execute",
    "--group cg --reset-offsets --all-topics --to-earliest --execute",
    "--group cg --reset-offsets --topic ta --to-earliest --execute",
    "--group cg --reset-offsets --topic ta:0,1 --to-latest --execute",
    "--group cg --reset-offsets --topic missing --to-latest --execute",
    "--group cg --reset-offsets --all-topics --to-current --export --dry-run",
    "--group new --reset-offsets --topic tb --to-earliest --execute",
    "--all-groups --reset-offsets --topic tb --to-latest --execute",
    "--describe --group new",
    "--describe --all-groups",
    "--list --state",
    "--group cg --delete-offsets --topic ta:1",
    "--describe --group cg",
];

/// Deletes offsets and groups after [`RESETS`].
pub const DELETIONS: [&str; 10] = [
    "--group cg --delete-offsets --topic ta",
    "--group cg --delete-offsets --topic ta:9",
    "--group cg --delete-offsets --topic missing",
    "--group missing --delete-offsets --topic ta",
    "--describe --group cg",
    "--group missing --delete",
    "--group cg --delete",
    "--group new --group missing --delete",
    "--list",
    "--describe --group cg",
];

/// Starts a member of the group `active` and waits until it has read and committed all of `tb`, and
/// the group is stable.
pub fn start_reader(broker: &Broker, protocol: &str) -> RunningProgram {
    let arguments = format!(
        "--bootstrap-server {} --topic tb --group active --from-beginning --consumer-property \
         auto.commit.interval.ms=100 --consumer-property group.protocol={protocol}",
        broker.bootstrap()
    );
    let arguments: Vec<&str> = arguments.split(' ').collect();
    let member = start_stock_tool("kafka-console-consumer", &arguments);
    member.wait_for_line(0, |line| line == "four", LIMIT);
    let mut client = Connection::open(broker);
    broker.wait_until("the member has committed its offset", || {
        stable_offset(&mut client, "active", "tb") == Some(4)
    });
    broker.wait_until("the group is stable", || {
        let groups = client.call(4, &ListGroupsRequest::default()).groups;
        groups.iter().any(|it| &*it.group_state == "Stable")
    });
    member
}
