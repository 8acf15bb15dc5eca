//! The output of kafka-reassign-partitions and kafka-log-dirs is the same for Barnabas and Apache
//! Kafka, before, during and after a move of replicas.

use std::fs;
use std::path::Path;

use protocol_tests::log_dirs::{paths_in, utf8, with_suffix};
use protocol_tests::recording::assert_same_as_kafka;
use protocol_tests::stock::{mask_after, mask_broker, step};
use protocol_tests::tool_comparison::{ToolSession, prepare_node, tools_key};
use protocol_tests::transcript::Transcript;
use protocol_tests::wire::Connection;
use protocol_tests::{Broker, BrokerKind};

fn prepare(kind: BrokerKind) -> Broker {
    let mut broker = prepare_node(kind, &[]);
    let directory = broker.directory().display().to_string();
    broker.set_option("log.dirs", &format!("{directory}/data,{directory}/other"));
    broker
}

/// Replaces the parts of an output that may differ.
fn mask(broker: &Broker, text: &str) -> String {
    let text = mask_broker(broker, text);
    // How many records are copied before the throttle takes effect differs.
    let lags = (1..10).map(|digit| format!("offsetLag\":{digit}"));
    let labels = lags.chain(["\"size\":".to_owned()]);
    let text = labels.fold(text, |text, label| {
        let masked = mask_after(&text, &label);
        let masked_label = format!("{}*", &label[..label.len() - 1]);
        masked.replace(&format!("{label}*"), &masked_label)
    });
    text.lines().map(sort_directories).collect()
}

/// Sorts the log directories in a line, which the tool prints in the order of a hash map.
fn sort_directories(line: &str) -> String {
    const EACH: &str = "{\"partitions\":";
    let parts = line.split_once("\"logDirs\":[");
    let Some((head, (body, tail))) =
        parts.and_then(|(head, rest)| Some((head, rest.rsplit_once("]}],\"version\"")?)))
    else {
        return format!("{line}\n");
    };
    let dirs = body.split(EACH).map(|dir| dir.trim_end_matches(','));
    let mut dirs: Vec<&str> = dirs.filter(|dir| !dir.is_empty()).collect();
    dirs.sort_by_key(|dir| dir.rsplit_once("logDir").map(|(_, path)| path));
    format!("{head} {} {tail}\n", dirs.join(" "))
}

/// Writes a reassignment file that moves a partition to a log directory.
fn write_reassignment(broker: &Broker, name: &str, topic: &str, partition: i32, log_dir: &str) {
    let log_dir = log_dir.replace("{directory}", utf8(broker.directory()));
    let json = format!(
        r#"{{"version":1,"partitions":[{{"topic":"{topic}","partition":{partition},"replicas":[1],"log_dirs":["{log_dir}"]}}]}}"#
    );
    fs::write(broker.directory().join(name), json).unwrap();
}

/// Returns whether a replica that moves to this log directory has its first records there.
fn has_begun_to_copy(log_dir: &Path) -> bool {
    let futures = with_suffix(paths_in(log_dir), "-future").into_iter();
    let mut logs = futures.flat_map(|future| with_suffix(paths_in(&future), ".log"));
    logs.any(|log| fs::metadata(log).is_ok_and(|it| it.len() > 0))
}

const REASSIGN: &str = "kafka-reassign-partitions --bootstrap-server {bootstrap}";
const DESCRIBE: &str = "kafka-log-dirs --bootstrap-server {bootstrap} --describe --topic-list";

#[test]
fn log_directory_tools_print_the_same_as_with_kafka() {
    let key = tools_key(include_str!("log_directory_tools_match_kafka.rs"))
        .with_options(&[&prepare(BrokerKind::ApacheKafka)]);
    assert_same_as_kafka("log_directory_tools", key, move_replicas);
}

fn move_replicas(kind: BrokerKind) -> Transcript {
    let mut session = ToolSession::start();
    let mut broker = prepare(kind);
    broker.restart();
    let directory = broker.directory();
    let mut run = |lines: &[&str]| {
        let steps: Vec<_> = lines.iter().map(|line| step(line)).collect();
        session.run(&broker, &steps, mask);
    };
    let topics = "kafka-topics --bootstrap-server {bootstrap} --create --topic";
    let line = |tool: &str, rest: &str| format!("{tool} {rest}");
    let reassign = |options: &str, file: &str| {
        format!("{REASSIGN} {options} --reassignment-json-file {{directory}}/{file}")
    };
    run(&[
        &line(topics, "ta"),
        "@partitions ta 1",
        &line(topics, "tb"),
        "@partitions tb 1",
    ]);
    let mut client = Connection::open(&broker);
    let value = vec![b'x'; 600_000];
    for topic in ["ta", "ta", "tb", "tb", "tb", "tb", "tb", "tb"] {
        client.produce(topic, -1, &[&value]);
    }
    let other = "{directory}/other";
    write_reassignment(&broker, "ta.json", "ta", 0, other);
    write_reassignment(&broker, "tb.json", "tb", 0, "{directory}/data");
    write_reassignment(&broker, "any.json", "ta", 0, "any");
    write_reassignment(&broker, "unknown.json", "ta", 0, "/nowhere");
    write_reassignment(&broker, "relative.json", "ta", 0, "other");
    write_reassignment(&broker, "missing.json", "missing", 0, other);
    write_reassignment(&broker, "partition.json", "ta", 7, other);
    run(&[
        &line(DESCRIBE, "ta"),
        &line(DESCRIBE, "tb"),
        &line(REASSIGN, "--list"),
        &reassign("--verify", "ta.json"),
        &reassign("--execute", "any.json"),
        &reassign("--execute", "relative.json"),
        &reassign("--execute --timeout 1500", "unknown.json"),
        &reassign("--execute", "missing.json"),
        &reassign("--execute", "partition.json"),
        &reassign("--execute", "ta.json"),
    ]);
    broker.wait_until("ta has moved", || {
        directory.join("other/ta-0").exists() && !directory.join("data/ta-0").exists()
    });
    run(&[
        &reassign("--verify", "ta.json"),
        &reassign("--execute", "ta.json"),
        &line(DESCRIBE, "ta"),
        // With this throttle the move practically stops after the first bytes.
        &reassign("--execute --replica-alter-log-dirs-throttle 1", "tb.json"),
    ]);
    broker.wait_until("the first records of tb are copied", || {
        has_begun_to_copy(&directory.join("data"))
    });
    run(&[
        &line(DESCRIBE, "tb"),
        &line(REASSIGN, "--list"),
        &reassign("--verify --preserve-throttles", "tb.json"),
        "kafka-configs --bootstrap-server {bootstrap} --describe --entity-type brokers --entity-name 1",
        &reassign("--cancel", "tb.json"),
        &reassign("--cancel", "tb.json"),
        &reassign("--cancel", "missing.json"),
        "kafka-configs --bootstrap-server {bootstrap} --describe --entity-type brokers --entity-name 1",
    ]);
    run(&[
        &reassign("--verify", "tb.json"),
        &line(DESCRIBE, "tb"),
        &reassign("--execute", "tb.json"),
    ]);
    broker.wait_until("tb has moved", || {
        directory.join("data/tb-0").exists() && !directory.join("other/tb-0").exists()
    });
    run(&[
        &reassign("--verify", "tb.json"),
        &line(DESCRIBE, "tb"),
        "kafka-get-offsets --bootstrap-server {bootstrap} --topic tb",
    ]);
    session.transcript
}
