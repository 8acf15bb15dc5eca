//! `barnabas console-share-consumer` has the output of Kafka's tool, which works with the broker.

use std::process::Command;

use nix::sys::signal::Signal;
use protocol_tests::broker::binary;
use protocol_tests::built_in_tools::{assert_same_output_as_kafkas_tools, run_built_in_steps};
use protocol_tests::process::RunningProgram;
use protocol_tests::share::{EARLIEST, QUICK_GROUPS, set_group_options, start_offset_and_lag};
use protocol_tests::stock::{StockTools, calls, mask_broker, step};
use protocol_tests::topics::create_topic;
use protocol_tests::wait::LIMIT;
use protocol_tests::wire::Connection;
use protocol_tests::{Broker, KafkaRelease, skip_unless_barnabas};

const SOURCE: &str = include_str!("console_share_consumer_matches_kafka.rs");
const TOOL: &str = "kafka-console-share-consumer";

fn start_broker() -> Broker {
    let broker = Broker::start_with(QUICK_GROUPS);
    let mut client = Connection::open(&broker);
    create_topic(&mut client, "jobs", &[]);
    client.produce("jobs", -1, &[b"one", b"four", b"three"]);
    for group in ["console-share-consumer", "a", "b", "c", "d", "e", "f"] {
        set_group_options(&mut client, group, &[EARLIEST]);
    }
    broker
}

#[test]
fn both_tools_print_and_acknowledge_alike() {
    skip_unless_barnabas!();
    KafkaRelease::V4_4.select();
    let counts = "--formatter-property print.offset=true --formatter-property print.delivery=true";
    let numbers = "--value-deserializer org.apache.kafka.common.serialization.IntegerDeserializer";
    let lines = [
        "--max-messages 3 --enable-systest-events",
        "--timeout-ms 500",
        &format!("--group a --release --max-messages 3 {counts}"),
        &format!("--group a --reject --max-messages 3 {counts}"),
        "--group a --timeout-ms 500",
        "--consumer-property group.id=b --property print.partition=true --max-messages 3",
        &format!(
            "--group c --max-messages 1 --command-property share.acquire.mode=record_limit \
             --command-property max.poll.records=1 {counts}"
        ),
        &format!("--group d --max-messages 3 --reject-message-on-error {numbers}"),
        "--group d --timeout-ms 500",
        &format!("--group e --max-messages 3 {numbers}"),
        &format!("--group e --max-messages 3 {counts}"),
        "--max-messages 0",
        "--command-property auto.offset.reset=earliest",
        "--command-property share.acquire.mode=all",
        "--reject --release",
        "--consumer-property a=b --command-property a=b",
        "--consumer-config a --command-config a",
        "--property a=b --formatter-property a=b",
        "--group a --command-property group.id=b",
        "--from-beginning",
    ];
    let lines = lines.map(|line| format!("--topic jobs {line}"));
    let mut steps = calls(TOOL, &lines.each_ref().map(String::as_str));
    steps.extend(calls(TOOL, &["--group a"]));
    steps.push(step(&format!("{TOOL} --topic jobs")));
    let name = "built_in_share_consumer";
    assert_same_output_as_kafkas_tools(name, SOURCE, start_broker, &steps, mask_broker);
}

#[test]
fn the_built_in_tool_outlasts_a_kill_of_the_broker_and_acknowledges_at_a_signal() {
    skip_unless_barnabas!();
    let mut broker = start_broker();
    let mut command = Command::new(binary());
    command.args([
        TOOL,
        "--topic",
        "jobs",
        "--group",
        "f",
        "--bootstrap-server",
    ]);
    let tool = RunningProgram::start(TOOL, command.arg(broker.bootstrap()));
    tool.wait_for_line(0, |line| line == "three", LIMIT);
    broker.kill();
    broker.restart();
    let mut client = Connection::open(&broker);
    client.produce("jobs", -1, &[b"last"]);
    tool.wait_for_line(0, |line| line == "last", LIMIT);
    tool.signal(Signal::SIGINT);
    assert!(tool.wait_for_exit(LIMIT).success(), "{}", tool.output());
    let progress = start_offset_and_lag(&mut client, "f", ("jobs", 0));
    assert_eq!(progress, Some((4, 0)), "{}", tool.output());
}

mod release {
    use super::*;

    /// The comparison above may use a recording, so Kafka's tool runs here in any case.
    #[test]
    fn kafkas_tool_gets_what_the_built_in_one_has_left() {
        skip_unless_barnabas!();
        KafkaRelease::V4_4.select();
        let mut tools = StockTools::start();
        let broker = start_broker();
        let line = "--topic jobs --formatter-property print.delivery=true --max-messages";
        let first = run_built_in_steps(&broker, &calls(TOOL, &[&format!("{line} 1")]));
        assert_eq!(first[0].stdout, "Delivery:1\tone\n");
        // The built-in tool has acquired no more than it has printed.
        let rest = tools.run(&broker, &calls(TOOL, &[&format!("{line} 2")])[0]);
        assert_eq!(rest.stdout, "Delivery:1\tfour\nDelivery:1\tthree\n");
    }
}
