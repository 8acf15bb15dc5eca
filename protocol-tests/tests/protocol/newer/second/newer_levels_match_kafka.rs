//! Cordoned directories, the unregistration of controllers and the levels of Kafka 4.4, as its tools
//! show them.

use std::path::Path;

use kafka_protocol::messages::ControllerRegistrationRequest;
use kafka_protocol::messages::controller_registration_request::Listener;
use protocol_tests::built_in_tools::{assert_same_output_for, run_built_in_steps};
use protocol_tests::log_dirs::{
    move_replica, names_in, other_dir, prepare_with_two_log_dirs, utf8,
};
use protocol_tests::recording::assert_same_as_kafka;
use protocol_tests::stock::{StockTools, calls, step};
use protocol_tests::tool_comparison::{ToolSession, tools_key};
use protocol_tests::tool_steps::mask;
use protocol_tests::topics::{BROKER, alter_option};
use protocol_tests::wait::wait_until;
use protocol_tests::wire::{Connection, create_topics, raw_frame, str_bytes};
use protocol_tests::{Broker, KafkaRelease, skip_unless_barnabas};

const SOURCE: &str = include_str!("newer_levels_match_kafka.rs");
const OPTION: &str = "cordoned.log.dirs";

/// Reads the flag of a directory in version 5 of DescribeLogDirs.
fn is_cordoned(client: &mut Connection, dir: &Path) -> bool {
    client.send(&raw_frame(35, 5, true, &[1, 0])).unwrap();
    let response = client.receive().unwrap().unwrap();
    let path = utf8(dir).as_bytes();
    let at = response
        .windows(path.len())
        .position(|it| it == path)
        .unwrap();
    // An empty list of topics and two sizes lie between the path and the flag.
    response[at + path.len() + 17] == 1
}

fn wait_for_placement(client: &mut Connection, error_code: i16) {
    let request = create_topics("probe", 1).with_validate_only(true);
    wait_until("the controller has the cordoned directories", || {
        client.call(7, &request).topics[0].error_code == error_code
    });
}

/// Registers a controller that does not run and supports no feature.
fn register_controller(broker: &Broker, id: i32) {
    let listener = Listener::default()
        .with_name(str_bytes("CONTROLLER"))
        .with_host(str_bytes("127.0.0.1"))
        .with_port(broker.controller_port());
    let request = ControllerRegistrationRequest::default()
        .with_controller_id(id)
        .with_listeners(vec![listener]);
    let mut controller = Connection::open_to_port(broker.controller_port());
    assert_eq!(controller.call(0, &request).error_code, 0);
}

fn cordon(broker: &Broker, session: &mut ToolSession) {
    let client = &mut Connection::open(broker);
    let data = broker.log_dir();
    let other = other_dir(broker);
    let set = |target: &str, value: &str| format!("--alter {target} --add-config {OPTION}={value}");
    let changes = [
        set("--broker-defaults", "*"),
        set("--broker 1", "/missing"),
        set("--broker 1", "[*,{directory}/data]"),
        set("--broker 1", "{directory}/data"),
    ];
    let changes = calls("kafka-configs", &changes.each_ref().map(String::as_str));
    // The set of refused names is printed as in Kafka 4.1.
    session.run(broker, &changes[..1], |_, text| {
        text.contains("at default cluster level").to_string()
    });
    session.run(broker, &changes[1..], mask);
    wait_until("one directory is cordoned", || is_cordoned(client, &data));
    assert!(!is_cordoned(client, &other));
    assert_eq!(
        client.call(7, &create_topics("t", 3)).topics[0].error_code,
        0
    );
    wait_until("the topic is served", || {
        client.try_produce("t", b"first") == 0
    });
    wait_until("the other directory has all replicas", || {
        names_in(&other)
            .iter()
            .filter(|it| it.starts_with("t-"))
            .count()
            == 3
    });
    assert_eq!(move_replica(client, "t", utf8(&data)), 39);

    assert_eq!(alter_option(client, (BROKER, "1"), OPTION, Some("*")), 0);
    wait_for_placement(client, 38);
    let refused = [
        "--create --topic u",
        "--create --topic u --replica-assignment 1",
        "--alter --topic t --partitions 4",
    ];
    session.run(broker, &calls("kafka-topics", &refused), mask);
    client.produce("t", -1, &[b"existing replicas stay"]);

    let controller = &mut Connection::open_to_port(broker.controller_port());
    let unchecked = alter_option(controller, (BROKER, "1"), OPTION, Some(utf8(&data)));
    assert_eq!(unchecked, 40);
    assert_eq!(alter_option(controller, (BROKER, "1"), OPTION, None), 0);
    wait_for_placement(client, 0);
}

#[test]
fn cordoning_unregistration_and_downgrades_match_kafka() {
    KafkaRelease::V4_4.select();
    assert_same_as_kafka("newer_levels", tools_key(SOURCE), |kind| {
        let mut session = ToolSession::start();
        let mut broker = prepare_with_two_log_dirs(&[]);
        broker.switch_to(kind);
        broker.use_kafka_settings();
        session.tools.format(&broker, &[]);
        broker.restart();
        cordon(&broker, &mut session);
        let features = [
            "describe --node-id 1",
            "downgrade --release-version 4.3",
            "downgrade --feature metadata.version=32 --unsafe",
            "upgrade --feature metadata.version=34",
            "upgrade --feature streams.version=2",
            "disable --feature streams.version",
        ];
        session.run(&broker, &calls("kafka-features", &features), mask);
        register_controller(&broker, 7);
        let unregister = "kafka-cluster unregister-controller -b {bootstrap} --id";
        let steps = [1, 7, 7].map(|id| step(&format!("{unregister} {id}")));
        session.run(&broker, &steps, mask);
        session.transcript
    });
}

mod release {
    use super::*;

    #[test]
    fn the_built_in_tools_print_what_those_of_kafka_print() {
        skip_unless_barnabas!();
        KafkaRelease::V4_4.select();
        let mut tools = StockTools::start();
        let mut broker = Broker::prepare(&[(OPTION, "*")]);
        broker.use_kafka_settings();
        tools.format(&broker, &[]);
        broker.restart();
        wait_for_placement(&mut Connection::open(&broker), 38);
        register_controller(&broker, 7);
        let unregister = step("kafka-cluster unregister-controller -b {bootstrap} -i 7");
        let output = run_built_in_steps(&broker, std::slice::from_ref(&unregister)).remove(0);
        assert_eq!(output.stdout, "Controller 7 is no longer registered.\n");

        let mut steps = vec![unregister];
        let features = [
            "describe --node-id 1",
            "describe --node-id -1",
            "version-mapping --release-version 4.2-IV0",
            "version-mapping --release-version 4.4",
        ];
        steps.extend(calls("kafka-features", &features));
        let remove = "remove-controller -i 7 -d directory000000000007A --unregister";
        let dry_run = format!("{remove} --dry-run");
        steps.extend(calls("kafka-metadata-quorum", &[remove, &dry_run]));
        // The built-in tools keep the tabs and spaces of Kafka 4.1.
        assert_same_output_for(&broker, &mut tools, &steps, |broker, text| {
            Vec::from_iter(mask(broker, text).split_whitespace()).join(" ")
        });

        broker.stop();
        let log = "{directory}/data/__cluster_metadata-0/00000000000000000000.log";
        let dump = step(&format!(
            "kafka-dump-log --cluster-metadata-decoder --files {log}"
        ));
        let newer_records = |_: &Broker, text: &str| {
            let lines = text
                .lines()
                .filter(|it| it.contains("BROKER_") || it.contains("UNREGISTER"));
            lines.collect::<Vec<_>>().join("\n")
        };
        let printed = run_built_in_steps(&broker, std::slice::from_ref(&dump))
            .remove(0)
            .stdout;
        assert!(printed.contains("cordonedLogDirs") && printed.contains("UNREGISTER_CONTROLLER"));
        assert_same_output_for(&broker, &mut tools, &[dump], newer_records);
    }
}
