//! The output of Kafka's tools for groups is the same for Barnabas and Apache Kafka, with groups
//! that are empty, active or deleted.

use std::fs;

use nix::sys::signal::Signal;
use protocol_tests::group_steps::{
    DELETIONS, DESCRIPTIONS, LIMIT, LISTS, RESETS, SETTINGS, groups, mask, start_reader,
    topics_with_records,
};
use protocol_tests::stock::{assert_same_output, calls, start_both_brokers};

#[test]
fn group_tools_print_the_same_for_empty_groups_as_with_kafka() {
    let (ours, theirs) = start_both_brokers(SETTINGS);
    for broker in [&ours, &theirs] {
        fs::write(broker.directory().join("offsets.csv"), "tb,0,3\n").unwrap();
    }
    let all = [
        topics_with_records(),
        groups(&[
            "--list",
            "--describe --group missing",
            "--describe --all-groups",
        ]),
        calls(
            "kafka-console-consumer",
            &[
                "--topic tb --group cg --from-beginning --max-messages 4",
                "--topic tb --group cg --timeout-ms 2000",
            ],
        ),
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
        calls("kafka-console-consumer", &FORMATTERS),
    ];
    assert_same_output(&ours, &theirs, &all.concat(), mask);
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
const FORMATTERS: [&str; 2] = [
    "--topic __consumer_offsets --partition 0 --offset earliest --timeout-ms 1500 --formatter \
     org.apache.kafka.tools.consumer.OffsetsMessageFormatter",
    "--topic __consumer_offsets --partition 0 --offset earliest --timeout-ms 1500 --formatter \
     org.apache.kafka.tools.consumer.GroupMetadataMessageFormatter",
];

#[test]
fn group_tools_print_the_same_for_active_groups_as_with_kafka() {
    let (ours, theirs) = start_both_brokers(SETTINGS);
    assert_same_output(&ours, &theirs, &topics_with_records(), mask);
    let members = [&ours, &theirs].map(|broker| start_reader(broker, "classic"));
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
        calls(
            "kafka-streams-application-reset",
            &[
                "--application-id active --input-topics tb",
                "--application-id active --input-topics tb --force",
            ],
        ),
        groups(&["--describe --group active --state"]),
    ];
    assert_same_output(&ours, &theirs, &all.concat(), mask);
    drop(members);
}

#[test]
fn group_tools_print_the_same_for_consumer_protocol_groups_as_with_kafka() {
    let (ours, theirs) = start_both_brokers(SETTINGS);
    assert_same_output(&ours, &theirs, &topics_with_records(), mask);
    let members = [&ours, &theirs].map(|broker| start_reader(broker, "consumer"));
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
    assert_same_output(&ours, &theirs, &all.concat(), mask);
    for member in members {
        member.signal(Signal::SIGTERM);
        member.wait_for_exit(LIMIT);
    }
    let after = groups(&[
        "--describe --group active",
        "--describe --group active --members",
        "--describe --group active --state",
        "--group active --reset-offsets --topic tb --to-earliest --execute",
        "--list --state",
        "--group active --delete",
        "--list",
    ]);
    assert_same_output(&ours, &theirs, &after, mask);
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
