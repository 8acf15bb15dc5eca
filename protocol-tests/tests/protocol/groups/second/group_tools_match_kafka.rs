//! The output of Kafka's tools for groups is the same for Barnabas and Apache Kafka, with groups
//! that are empty, active or deleted.

use std::fs;

use nix::sys::signal::Signal;
use protocol_tests::Broker;
use protocol_tests::group_steps::{
    DELETIONS, DESCRIPTIONS, LIMIT, LISTS, RESETS, SETTINGS, groups, mask, start_reader,
    topics_with_records,
};
use protocol_tests::stock::{calls, step_with_input};
use protocol_tests::timeouts::keep_default_timeouts;
use protocol_tests::tool_comparison::{ToolSession, assert_same_tool_output};
use protocol_tests::wire::Connection;

const SOURCE: &str = include_str!("group_tools_match_kafka.rs");

fn use_empty_groups(broker: &Broker, session: &mut ToolSession) {
    fs::write(broker.directory().join("offsets.csv"), "tb,0,3\n").unwrap();
    // A consumer commits when it ends. Commits by time would add records to __consumer_offsets.
    let consume = |options: &str| {
        let member = "--topic tb --group cg --consumer-property auto.commit.interval.ms=3600000";
        calls("kafka-console-consumer", &[&format!("{member} {options}")])
    };
    let producer = "kafka-console-producer --bootstrap-server {bootstrap} --topic tb";
    let all = [
        topics_with_records(),
        groups(&[
            "--list",
            "--describe --group missing",
            "--describe --all-groups",
        ]),
        consume("--from-beginning --max-messages 4"),
        // The next member continues at the committed offset.
        vec![step_with_input(producer, "five\n")],
        consume("--from-beginning --max-messages 1"),
        calls("kafka-groups", &GROUP_LISTS),
        groups(&LISTS),
        groups(&DESCRIPTIONS),
        groups(&RESETS),
        groups(&[
            "--group cg --reset-offsets --from-file {directory}/offsets.csv --dry-run",
            "--group cg --reset-offsets --from-file {directory}/offsets.csv --execute",
            "--describe --group cg",
        ]),
        calls("kafka-streams-application-reset", &STREAMS_RESETS),
        groups(&DELETIONS),
        calls("kafka-groups", &["--list"]),
    ];
    session.run(broker, &all.concat(), mask);
    read_consumer_offsets(broker, session);
}

const GROUP_LISTS: [&str; 6] = [
    "--list",
    "--list --consumer",
    "--list --share",
    "--list --group-type classic",
    "--list --group-type consumer",
    "--list --protocol consumer",
];

const STREAMS_RESETS: [&str; 3] = [
    "--application-id cg --input-topics tb",
    "--application-id cg --input-topics tb --to-latest",
    "--application-id missing --input-topics tb --dry-run",
];

/// Kafka's formatters can read __consumer_offsets. A consumer with a group would add records
/// to the topic, so these have a partition.
fn read_consumer_offsets(broker: &Broker, session: &mut ToolSession) {
    let records = Connection::open(broker).end_offset("__consumer_offsets", 0);
    for formatter in ["OffsetsMessageFormatter", "GroupMetadataMessageFormatter"] {
        let line = format!(
            "--topic __consumer_offsets --partition 0 --offset earliest --max-messages {records} \
             --formatter org.apache.kafka.tools.consumer.{formatter}"
        );
        session.run(broker, &calls("kafka-console-consumer", &[&line]), mask);
    }
}

#[test]
fn group_tools_print_the_same_for_active_groups_as_with_kafka() {
    assert_same_tool_output(
        "tools_for_active_groups",
        SOURCE,
        SETTINGS,
        use_active_group,
    );
}

fn use_active_group(broker: &Broker, session: &mut ToolSession) {
    session.run(broker, &topics_with_records(), mask);
    let member = start_reader(broker, "classic");
    let all = [
        groups(&[
            "--list --state",
            "--describe --group active",
            "--describe --group active --members",
            "--describe --group active --members --verbose",
            "--describe --group active --state",
            "--describe --all-groups",
            "--group active --delete",
            "--group active --delete-offsets --topic tb",
            "--group active --delete-offsets --topic ta",
            "--group active --reset-offsets --topic tb --to-earliest --execute",
        ]),
        calls("kafka-groups", &["--list"]),
    ];
    session.run(broker, &all.concat(), mask);
    // The forced reset removes the member, which would otherwise join again at any moment.
    member.signal(Signal::SIGSTOP);
    let all = [
        calls(
            "kafka-streams-application-reset",
            &[
                "--application-id active --input-topics tb",
                "--application-id active --input-topics tb --force",
            ],
        ),
        groups(&["--describe --group active --state"]),
    ];
    session.run(broker, &all.concat(), mask);
}

fn use_consumer_protocol_group(broker: &Broker, session: &mut ToolSession) {
    session.run(broker, &topics_with_records(), mask);
    let member = start_reader(broker, "consumer");
    let all = [
        groups(&[
            "--list --state",
            "--list --type",
            "--list --type consumer",
            "--list --state stable --type consumer",
            "--describe --group active",
            "--describe --group active --offsets --verbose",
            "--describe --group active --members",
            "--describe --group active --members --verbose",
            "--describe --group active --state",
            "--describe --group active --state --verbose",
            "--describe --all-groups --members",
            "--group active --delete",
            "--group active --delete-offsets --topic tb",
            "--group active --delete-offsets --topic ta",
            "--group active --reset-offsets --topic tb --to-earliest --execute",
        ]),
        calls(
            "kafka-groups",
            &[
                "--list",
                "--list --consumer",
                "--list --group-type consumer",
            ],
        ),
        calls("kafka-configs", &GROUP_CONFIGS),
        calls(
            "kafka-streams-application-reset",
            &["--application-id active --input-topics tb"],
        ),
    ];
    session.run(broker, &all.concat(), mask);
    member.signal(Signal::SIGTERM);
    member.wait_for_exit(LIMIT);
    let after = groups(&[
        "--describe --group active",
        "--describe --group active --members",
        "--describe --group active --state",
        "--group active --reset-offsets --topic tb --to-earliest --execute",
        "--list --state",
        "--group active --delete",
        "--list",
    ]);
    session.run(broker, &after, mask);
}

const GROUP_CONFIGS: [&str; 10] = [
    "--describe --entity-type groups",
    "--describe --entity-type groups --entity-name active",
    "--describe --entity-type groups --entity-name active --all",
    "--alter --entity-type groups --entity-name active --add-config \
     consumer.session.timeout.ms=50000,consumer.heartbeat.interval.ms=6000",
    "--describe --entity-type groups --entity-name active",
    "--describe --entity-type groups",
    "--alter --entity-type groups --entity-name active --add-config consumer.session.timeout.ms=1",
    "--alter --entity-type groups --entity-name active --add-config no.such=1",
    "--alter --entity-type groups --entity-name active --delete-config consumer.session.timeout.ms",
    "--describe --entity-type groups --entity-name active",
];

mod release {
    use super::*;

    #[test]
    fn group_tools_print_the_same_for_empty_groups_as_with_kafka() {
        assert_same_tool_output("tools_for_empty_groups", SOURCE, SETTINGS, use_empty_groups);
    }

    #[test]
    fn group_tools_print_the_same_for_consumer_protocol_groups_as_with_kafka() {
        keep_default_timeouts();
        assert_same_tool_output(
            "tools_for_consumer_protocol_groups",
            SOURCE,
            SETTINGS,
            use_consumer_protocol_group,
        );
    }
}
