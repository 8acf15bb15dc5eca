//! The output of kafka-reassign-partitions and kafka-log-dirs is the same for Barnabas and Apache
//! Kafka, before, during and after a move of replicas.

use std::fs;
use std::path::Path;
use std::time::Duration;

use protocol_tests::log_dirs::{names_in, utf8};
use protocol_tests::stock::{assert_same_output, mask_after, mask_broker, step};
use protocol_tests::wire::Connection;
use protocol_tests::{Broker, BrokerKind};

fn start(kind: BrokerKind) -> Broker {
    let mut broker = Broker::prepare(&[]);
    broker.switch_to(kind);
    let directory = broker.directory().display().to_string();
    broker.set_option("log.dirs", &format!("{directory}/data,{directory}/other"));
    broker.restart();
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

struct BrokerPair {
    ours: Broker,
    theirs: Broker,
}

impl BrokerPair {
    #[track_caller]
    fn run_and_compare(&self, lines: &[&str]) {
        let steps: Vec<_> = lines.iter().map(|line| step(line)).collect();
        assert_same_output(&self.ours, &self.theirs, &steps, mask);
    }

    fn for_each_broker(&self, work: impl Fn(&Broker)) {
        work(&self.ours);
        work(&self.theirs);
    }

    /// Writes a reassignment file that moves a partition to a log directory.
    fn write_reassignment(&self, name: &str, topic: &str, partition: i32, log_dir: &str) {
        self.for_each_broker(|broker| {
            let log_dir = log_dir.replace("{directory}", utf8(broker.directory()));
            let json = format!(
                r#"{{"version":1,"partitions":[{{"topic":"{topic}","partition":{partition},"replicas":[1],"log_dirs":["{log_dir}"]}}]}}"#
            );
            fs::write(broker.directory().join(name), json).unwrap();
        });
    }

    fn wait_until(&self, what: &str, condition: impl Fn(&Path) -> bool) {
        self.for_each_broker(|broker| broker.wait_until(what, || condition(broker.directory())));
    }
}

fn is_being_moved_to(directory: &Path, topic: &str) -> bool {
    let names = names_in(directory);
    let mut names = names.iter().filter(|name| name.starts_with(topic));
    names.any(|name| name.ends_with("-future"))
}

const REASSIGN: &str = "kafka-reassign-partitions --bootstrap-server {bootstrap}";
const DESCRIBE: &str = "kafka-log-dirs --bootstrap-server {bootstrap} --describe --topic-list";

#[test]
fn log_directory_tools_print_the_same_as_with_kafka() {
    let both = BrokerPair {
        ours: start(BrokerKind::from_env()),
        theirs: start(BrokerKind::ApacheKafka),
    };
    let topics = "kafka-topics --bootstrap-server {bootstrap} --create --topic";
    let line = |tool: &str, rest: &str| format!("{tool} {rest}");
    let reassign = |options: &str, file: &str| {
        format!("{REASSIGN} {options} --reassignment-json-file {{directory}}/{file}")
    };
    both.run_and_compare(&[
        &line(topics, "ta"),
        "@partitions ta 1",
        &line(topics, "tb"),
        "@partitions tb 1",
    ]);
    both.for_each_broker(|broker| {
        let mut client = Connection::open(broker);
        let value = vec![b'x'; 600_000];
        for topic in ["ta", "ta", "tb", "tb", "tb", "tb", "tb", "tb"] {
            client.produce(topic, -1, &[&value]);
        }
    });
    let other = "{directory}/other";
    both.write_reassignment("ta.json", "ta", 0, other);
    both.write_reassignment("tb.json", "tb", 0, "{directory}/data");
    both.write_reassignment("any.json", "ta", 0, "any");
    both.write_reassignment("unknown.json", "ta", 0, "/nowhere");
    both.write_reassignment("relative.json", "ta", 0, "other");
    both.write_reassignment("missing.json", "missing", 0, other);
    both.write_reassignment("partition.json", "ta", 7, other);
    both.run_and_compare(&[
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
    both.wait_until("ta has moved", |directory| {
        directory.join("other/ta-0").exists() && !directory.join("data/ta-0").exists()
    });
    both.run_and_compare(&[
        &reassign("--verify", "ta.json"),
        &reassign("--execute", "ta.json"),
        &line(DESCRIBE, "ta"),
        // With this throttle the move practically stops after the first bytes.
        &reassign("--execute --replica-alter-log-dirs-throttle 1", "tb.json"),
    ]);
    both.wait_until("tb moves", |directory| {
        is_being_moved_to(&directory.join("data"), "tb-0.")
    });
    // After this time the first records are copied, but not the next ones.
    protocol_tests::wait::pause(Duration::from_millis(1500));
    both.run_and_compare(&[
        &line(DESCRIBE, "tb"),
        &line(REASSIGN, "--list"),
        &reassign("--verify --preserve-throttles", "tb.json"),
        "kafka-configs --bootstrap-server {bootstrap} --describe --entity-type brokers --entity-name 1",
        &reassign("--cancel", "tb.json"),
        &reassign("--cancel", "tb.json"),
        &reassign("--cancel", "missing.json"),
        "kafka-configs --bootstrap-server {bootstrap} --describe --entity-type brokers --entity-name 1",
    ]);
    both.run_and_compare(&[
        &reassign("--verify", "tb.json"),
        &line(DESCRIBE, "tb"),
        &reassign("--execute", "tb.json"),
    ]);
    both.wait_until("tb has moved", |directory| {
        directory.join("data/tb-0").exists() && !directory.join("other/tb-0").exists()
    });
    both.run_and_compare(&[
        &reassign("--verify", "tb.json"),
        &line(DESCRIBE, "tb"),
        "kafka-get-offsets --bootstrap-server {bootstrap} --topic tb",
    ]);
}
