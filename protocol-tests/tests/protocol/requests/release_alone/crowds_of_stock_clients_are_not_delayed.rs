//! The crowds of `python/crowds.py` on a node with 256 MiB, on one with 8 GiB, and on Apache Kafka.

use std::time::Duration;

use protocol_tests::log_dirs::{files_below, with_suffix};
use protocol_tests::measure::allow_many_files;
use protocol_tests::memory_limit::MemoryLimit;
use protocol_tests::slow_disk::HeldCalls;
use protocol_tests::tools::{run_python_script, start_python_script};
use protocol_tests::wait::{LIMIT, pause};
use protocol_tests::{Broker, KafkaRelease, skip_unless_barnabas};

const SCRIPT: &str = "crowds.py";
const CROWDS: [&str; 4] = [
    "large_producers",
    "idle_consumers",
    "large_group",
    "descriptions",
];
const SMALL_BYTES: u64 = 256 << 20;

/// Starts the node, and returns the delay of each crowd in milliseconds.
fn serve_crowds(node: &mut Broker) -> [u64; 4] {
    allow_many_files().unwrap();
    node.set_option("group.initial.rebalance.delay.ms", "3000");
    node.set_option("socket.listen.backlog.size", "1024");
    node.restart();
    run_python_script(SCRIPT, node, &["create_topics"]);
    CROWDS.map(|name| {
        let mut crowd = start_python_script(SCRIPT, node, &[name]);
        if name == "large_producers" {
            crowd.wait_for_line(0, |it| it == "connected", LIMIT);
            let files = with_suffix(files_below(&node.log_dir().join("large-0")), ".log");
            let held = HeldCalls::start(node, "pwrite64,pwritev,write", &files);
            crowd.write_line("send");
            pause(Duration::from_secs(15));
            held.release();
        }
        assert!(
            crowd.wait_for_exit(3 * LIMIT).success(),
            "{name}: {}",
            crowd.last_output()
        );
        let lines = crowd.lines();
        lines
            .iter()
            .find_map(|it| it.strip_prefix("delay ")?.parse().ok())
            .unwrap()
    })
}

fn compare_sizes(uses_tls: bool) {
    let [large, small] = [8 << 30, SMALL_BYTES].map(|bytes| {
        let limit = MemoryLimit::new("crowds", bytes);
        let mut node = Broker::prepare(&[]);
        match &limit {
            Ok(group) => {
                let script = format!(
                    "echo $$ >{} && exec \"$@\"",
                    group.processes_file().display()
                );
                node.run_under(&["sh", "-c", &script, "sh"]);
            }
            Err(_) => node.set_option("node.memory.bytes", &bytes.to_string()),
        }
        if uses_tls {
            node.use_tls("none");
        }
        let delays = serve_crowds(&mut node);
        let peak = node.peak_mib();
        println!(
            "note: {delays:?} ms, {peak} of {} MiB, enforced: {}",
            bytes >> 20,
            limit.is_ok()
        );
        assert!((peak as u64) << 20 < bytes && !node.output().contains("connection closed"));
        delays
    });
    assert!(
        small
            .iter()
            .zip(large)
            .all(|(small, large)| *small <= 2 * large + 100)
    );
}

#[test]
fn in_plaintext() {
    skip_unless_barnabas!();
    compare_sizes(false);
}

#[test]
fn over_tls() {
    skip_unless_barnabas!();
    compare_sizes(true);
}

/// This shows that the crowds are ordinary ones.
#[test]
fn apache_kafka_serves_them_with_a_heap_of_256_mib() {
    // The default buffer of compaction would take half of the heap.
    let mut node = Broker::prepare(&[("log.cleaner.dedupe.buffer.size", "8388608")]);
    node.switch_to_kafka(KafkaRelease::V4_4);
    node.java_options = Some(&["-Xmx256m"]);
    println!("note: {:?} ms", serve_crowds(&mut node));
}
