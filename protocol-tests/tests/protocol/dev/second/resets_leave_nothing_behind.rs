//! After a reset, neither clients nor the resources of the process show the earlier cluster.

use std::collections::BTreeSet;
use std::path::Path;

use kafka_protocol::messages::{EndTxnRequest, ListGroupsRequest, ListTransactionsRequest};
use protocol_tests::dev::DevCluster;
use protocol_tests::log_dirs::utf8;
use protocol_tests::tools::start_python_script_at;
use protocol_tests::transactions::{
    self, GROUP, TRANSACTION, TransactionVersion, TransactionalProducer,
};
use protocol_tests::wait::{LIMIT, wait_until};
use protocol_tests::{measure, metrics, skip_unless_barnabas, wire};

const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
const INVALID_PRODUCER_ID_MAPPING: i16 = 49;
/// An idle node writes a few checkpoints. Anything that each reset leaves exceeds this number.
const SLACK: usize = 5;

/// Leaves a record, an offset, an open transaction and its pending offset. The names are the same in
/// each round, and must be unused.
fn fill(dev: &DevCluster) -> (TransactionalProducer, uuid::Uuid) {
    let mut client = dev.connect(1);
    let unknown = client.call(12, &wire::metadata("t")).topics[0].error_code;
    assert_eq!(unknown, UNKNOWN_TOPIC_OR_PARTITION);
    let groups = client.call(4, &ListGroupsRequest::default()).groups;
    assert!(groups.iter().all(|it| &**it.group_id == "survivors"));
    let listed = client.call(0, &ListTransactionsRequest::default());
    assert_eq!(listed.transaction_states, []);
    let topic_id = client.create_topic("t", 1);
    assert_eq!(client.produce("t", -1, &[b"plain"]), 0);
    transactions::find_coordinator(&mut client, GROUP, "g");
    assert_eq!(transactions::stable_offset(&mut client, "g", "t"), Some(-1));
    metrics::commit(&mut client, "g", "t", 1);
    let mut producer = TransactionalProducer::init(&mut client, "tx", TransactionVersion::V2);
    producer.send(&mut client, "t", 0, "open");
    producer.send_offset(&mut client, "g", "t", 2);
    (producer, topic_id)
}

/// The descriptors of the process, except for the sockets of clients that come and go.
fn open_files(dev: &DevCluster) -> usize {
    let entries = std::fs::read_dir(format!("/proc/{}/fd", dev.process.pid())).unwrap();
    let targets = entries.filter_map(|it| it.ok()?.path().read_link().ok());
    let is_socket = |it: &Path| it.to_string_lossy().starts_with("socket:");
    targets.filter(|it| !is_socket(it)).count()
}

/// The number of files and directories below a directory.
fn entries(dir: &Path) -> usize {
    let listed = dir.read_dir().into_iter().flatten().flatten();
    listed.map(|it| 1 + entries(&it.path())).sum()
}

#[test]
fn a_producer_of_an_earlier_round_cannot_end_the_transaction_of_its_successor() {
    skip_unless_barnabas!();
    let dev = DevCluster::start(1);
    let (earlier, _) = fill(&dev);
    dev.post("/reset", "{}");
    fill(&dev);
    let mut client = dev.connect(1);
    transactions::find_coordinator(&mut client, TRANSACTION, "tx");
    let commit = EndTxnRequest::default()
        .with_transactional_id(earlier.transactional_id)
        .with_producer_id(earlier.id)
        .with_producer_epoch(earlier.epoch)
        .with_committed(true);
    let refusal = client.call(5, &commit).error_code;
    assert_eq!(refusal, INVALID_PRODUCER_ID_MAPPING);
    let read = transactions::read_committed(&mut client, "t", 0);
    assert!(read.is_blocked && read.values == ["plain"], "{read:?}");
}

#[test]
fn a_reset_starts_every_node_on_its_port() {
    skip_unless_barnabas!();
    let dev = DevCluster::start(3);
    let listed = dev.get("/nodes");
    dev.connect(1).create_topic("t", 3);
    dev.post("/nodes/1/stop", r#"{"mode":"crash"}"#);
    dev.post("/nodes/2/stop", r#"{"mode":"freeze"}"#);
    assert_eq!(dev.post("/reset", "{}"), listed);
    for id in 1..=3 {
        let seen = dev.connect(id).call(12, &wire::metadata("t"));
        assert_eq!(seen.cluster_id.as_deref(), listed["cluster_id"].as_str());
        assert_eq!(seen.topics[0].error_code, UNKNOWN_TOPIC_OR_PARTITION);
        assert_eq!(seen.brokers.len(), 3);
    }
}

#[test]
fn a_reset_reads_the_file_again_and_changes_nothing_if_it_has_a_mistake() {
    skip_unless_barnabas!();
    let file = tempfile::NamedTempFile::new().unwrap();
    let write = |text: &str| std::fs::write(file.path(), text).unwrap();
    write("topics: {t: {}}");
    let dev = DevCluster::start_with(1, &["--resources", utf8(file.path())]);
    dev.connect(1).produce("t", -1, &[b"kept"]);
    for (text, cause) in [
        ("topics: {t: {partitons: 1}}", "line 1"),
        (
            "users: {a: {acls: [{topic: t, operations: [Read]}]}}",
            "start barnabas dev again",
        ),
    ] {
        write(text);
        let reply = dev.call("POST", "/reset", "{}");
        assert!(reply.expect_error(409, "invalid_resources").contains(cause));
        assert_eq!(dev.connect(1).end_offset("t", 0), 1);
    }
    write("topics: {new: {}}");
    dev.post("/reset", "{}");
    assert_eq!(dev.leader(1, "new"), 1);
}

mod release {
    use super::*;

    /// `PROTOCOL_TESTS_RESETS=1000` is the full size.
    #[test]
    fn many_resets_with_live_clients_use_no_more_than_one() {
        skip_unless_barnabas!();
        let rounds = std::env::var("PROTOCOL_TESTS_RESETS").map_or(30, |it| it.parse().unwrap());
        let dev = DevCluster::start(1);
        let listed = dev.get("/nodes");
        let pid = dev.process.pid();
        let usage = || {
            let number =
                |label| measure::proc_number(&format!("/proc/{pid}/status"), label).unwrap();
            let counts = [
                open_files(&dev),
                measure::open_file_count(pid).unwrap(),
                entries(dev.temporary.path()),
                usize::try_from(number("Threads:")).unwrap(),
            ];
            (counts, number("RssAnon:") << 10)
        };
        let mut producer_ids = BTreeSet::new();
        let mut topic_ids = BTreeSet::new();
        let mut round = || {
            let (producer, topic_id) = fill(&dev);
            assert!(producer_ids.insert(producer.id.0) && topic_ids.insert(topic_id));
            let mut waiting = dev.connect(1);
            let fetch = wire::fetch("t", 2).with_max_wait_ms(600_000);
            waiting.send(&wire::frame(12, 1, &fetch)).unwrap();
            assert_eq!(dev.post("/reset", "{}"), listed);
            waiting.expect_closed("a reset");
        };
        round();
        let (first, first_bytes) = usage();

        let mut survivor = start_python_script_at("survivor.py", &dev.bootstrap, &["live"]);
        for number in 1..rounds {
            if number % (rounds / 3) == 1 {
                let value = format!("round-{number}");
                let from = survivor.line_count();
                survivor.write_line(&value);
                let line = survivor.wait_for_line(from, |it| it.starts_with(&value), LIMIT);
                assert_eq!(line, format!("{value} 0"));
            }
            round();
        }
        drop(survivor);
        round();
        wait_until("files, descriptors, disk and threads are as before", || {
            usage()
                .0
                .iter()
                .zip(first)
                .all(|(now, then)| *now <= then + SLACK)
        });
        let (last, last_bytes) = usage();
        println!("after 1 reset: {first:?}, {first_bytes} bytes; {rounds}: {last:?}, {last_bytes}");
        // The allocator keeps the free pages of ended threads for the next ones.
        assert!(last_bytes < first_bytes + (16 << 20));
    }
}
