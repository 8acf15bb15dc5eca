//! Clients that are not based on librdkafka write, administer, and read the records of all others.
//!
//! Their versions are pinned in `scripts/stock-tools/requirements.txt`, `node/package.json`,
//! `go/go.mod` and `Cargo.toml`. `python/story.py` defines the records.

use std::thread;

use protocol_tests::Broker;
use protocol_tests::tools::{run_go_client, run_java_source, run_node_script, run_python_script};

use crate::clients::rskafka_reads_its_records::{
    KEEP_OLD_RECORDS, TOPICS, read_with_rskafka, write_with_rskafka,
};

const CODECS: [&str; 5] = ["none", "gzip", "snappy", "lz4", "zstd"];

#[test]
fn each_client_reads_the_records_of_all_other_clients() {
    check_clients(Broker::start_with(&[KEEP_OLD_RECORDS]));
}

#[test]
fn each_client_reads_the_records_of_all_other_clients_over_tls() {
    let mut broker = Broker::prepare(&[KEEP_OLD_RECORDS]);
    broker.use_tls("required");
    broker.restart();
    check_clients(broker);
}

fn check_clients(mut broker: Broker) {
    thread::scope(|scope| {
        scope.spawn(|| run_java_source("JavaClient.java", &broker, &["write"]));
        scope.spawn(|| {
            run_go_client(&broker, &["write"]);
            write_with_rskafka(&broker);
            run_node_script("client.js", &broker, &[]);
            run_python_script("kafka_python_client.py", &broker, &["write"]);
            run_python_script("aiokafka_client.py", &broker, &["write"]);
        });
    });
    read_with_all_clients(&broker);
    broker.kill();
    broker.restart();
    read_with_all_clients(&broker);
}

/// Reads all topics with every client that can read without a consumer group.
fn read_with_all_clients(broker: &Broker) {
    let topics: Vec<String> = [
        "java",
        "franz-go",
        "kafka-python",
        "aiokafka",
        "kafkajs",
    ]
    .iter()
        .flat_map(|client| CODECS.map(|codec| format!("{client}-{codec}")))
        // KafkaJS does not write this topic; `node/client.js` says why.
        .filter(|topic| topic != "kafkajs-lz4")
        .chain(TOPICS.map(str::to_owned))
        .collect();
    let mut arguments = vec!["read"];
    arguments.extend(topics.iter().map(String::as_str));
    let mut of_rskafka = arguments.clone();
    of_rskafka.retain(|topic| topic.ends_with("-none") || topic.ends_with("-snappy"));
    thread::scope(|scope| {
        scope.spawn(|| run_java_source("JavaClient.java", broker, &arguments));
        scope.spawn(|| {
            run_go_client(broker, &arguments);
            read_with_rskafka(broker, &of_rskafka);
            run_python_script("kafka_python_client.py", broker, &arguments);
            run_python_script("aiokafka_client.py", broker, &arguments);
        });
    });
}
