//! A node on a file system that is really full. Its metadata log is on another one.

use bytes::Bytes;
use kafka_protocol::messages::ProduceResponse;
use kafka_protocol::records::Record;
use protocol_tests::log_dirs::{SmallFileSystem, checkpoint_offset, compacted_up_to, utf8};
use protocol_tests::topics::{
    create_request, create_topic, delete_records, delete_topic, set_option,
};
use protocol_tests::transactions::{TransactionVersion, TransactionalProducer, read_committed};
use protocol_tests::wait::wait_until;
use protocol_tests::wire::{Connection, encode_batch, frame, produce_in_sequence, record};
use protocol_tests::{Broker, skip_unless_barnabas};

const KAFKA_STORAGE_ERROR: i16 = 56;
const SMALL_SEGMENTS: (&str, &str) = ("segment.bytes", "1048576");
const LARGE: &[u8] = &[7; 600_000];
const REFUSED: &str = "refused because of a transient fault";

/// The fields are dropped in their order, so the file system is unmounted before its removal.
struct Node {
    disk: SmallFileSystem,
    broker: Broker,
}

fn start() -> Option<(Node, Connection)> {
    let mut broker = Broker::prepare(&[
        ("log.retention.check.interval.ms", "100"),
        ("log.initial.task.delay.ms", "0"),
        ("log.segment.delete.delay.ms", "0"),
        ("log.cleaner.backoff.ms", "100"),
    ]);
    let metadata = broker.directory().join("metadata");
    broker.set_option("metadata.log.dir", utf8(&metadata));
    let disk = SmallFileSystem::mount(&broker.log_dir(), "16m")?;
    broker.restart();
    let client = Connection::open(&broker);
    Some((Node { disk, broker }, client))
}

impl Node {
    fn crash(&mut self) -> Connection {
        self.broker.kill();
        self.broker.restart();
        Connection::open(&self.broker)
    }
}

fn wait_for_space(client: &mut Connection, topic: &str) {
    wait_until("a large record is stored", || {
        client.try_produce(topic, &LARGE[..100_000]) == 0
    });
}

#[test]
fn a_small_batch_does_not_take_the_place_of_a_large_one() {
    skip_unless_barnabas!();
    let Some((node, mut client)) = start() else {
        return;
    };
    create_topic(&mut client, "t", &[]);
    client.produce("t", -1, &[b"first"]);
    let batches = [(0, &LARGE[..5000]), (1, b"small")];
    let frames = batches
        .map(|(sequence, value)| frame(10, 1, &produce_in_sequence("t", (7, sequence), value)));
    let mut send_both = || {
        client.send(&frames.concat()).unwrap();
        [(); 2].map(|()| {
            let (_, response): (_, ProduceResponse) = client.receive_response(10);
            response.responses[0].partition_responses[0].error_code
        })
    };
    node.disk.fill();
    assert_eq!(send_both(), [KAFKA_STORAGE_ERROR; 2]);
    node.disk.free();
    assert_eq!(send_both(), [0; 2]);
}

#[test]
fn retention_deletes_all_segments_without_any_space() {
    skip_unless_barnabas!();
    for segments in [1, 5] {
        let Some((mut node, mut client)) = start() else {
            return;
        };
        create_topic(&mut client, "t", &[SMALL_SEGMENTS]);
        for _ in 0..segments {
            client.produce("t", -1, &[LARGE]);
        }
        node.disk.fill();
        set_option(&mut client, "t", "retention.ms", "1");
        wait_until("all records are deleted", || {
            client.start_offset("t") == segments
        });
        set_option(&mut client, "t", "retention.ms", "-1");
        wait_for_space(&mut client, "t");
        assert_eq!(node.crash().fetch("t", segments).len(), 1);
    }
}

#[test]
fn a_node_starts_without_space_serves_its_records_and_deletes_a_topic() {
    skip_unless_barnabas!();
    for end in [Broker::kill, Broker::stop] {
        let Some((mut node, mut client)) = start() else {
            return;
        };
        for topic in ["t", "large"] {
            create_topic(&mut client, topic, &[SMALL_SEGMENTS]);
        }
        let mut producer = TransactionalProducer::init(&mut client, "id", TransactionVersion::V2);
        for (value, commits) in [("aborted", false), ("committed", true)] {
            producer.send(&mut client, "t", 0, value);
            producer.end(&mut client, commits);
            client.produce("large", -1, &[LARGE]);
        }
        wait_until("both markers are written", || {
            client.end_offset("t", 0) == 4
        });
        node.disk.fill();
        end(&mut node.broker);
        node.broker.restart();
        let mut client = node.crash();
        assert_eq!(read_committed(&mut client, "t", 0).values, ["committed"]);
        assert_eq!(client.try_produce("t", LARGE), KAFKA_STORAGE_ERROR);
        delete_topic(&mut client, "large");
        wait_for_space(&mut client, "t");
        assert_eq!(node.crash().end_offset("t", 0), 5);
    }
}

#[test]
fn a_new_topic_does_not_inherit_the_log_start_of_one_that_was_deleted_without_space() {
    skip_unless_barnabas!();
    for restarts_while_full in [false, true] {
        let Some((mut node, mut client)) = start() else {
            return;
        };
        create_topic(&mut client, "t", &[]);
        client.produce("t", -1, &[&b"old"[..]; 100]);
        assert_eq!(delete_records(&mut client, "t", 90), (0, 90));
        node.broker.stop();
        assert_eq!(
            checkpoint_offset(&node.broker, "log-start-offset-checkpoint", "t"),
            90
        );
        node.broker
            .set_option("log.segment.delete.delay.ms", "600000");
        node.broker.restart();
        node.disk.fill();
        let mut client = Connection::open(&node.broker);
        delete_topic(&mut client, "t");
        if restarts_while_full {
            client = node.crash();
        }
        node.disk.free();
        assert_eq!(
            client.call(7, &create_request("t", 1, &[])).topics[0].error_code,
            0
        );
        wait_for_space(&mut client, "t");
        assert_eq!(node.crash().start_offset("t"), 0);
    }
}

#[test]
fn compaction_continues_when_space_returns() {
    skip_unless_barnabas!();
    let Some((node, mut client)) = start() else {
        return;
    };
    create_topic(&mut client, "t", &[SMALL_SEGMENTS]);
    for key in ["a", "b", "c"] {
        let keyed = [Record {
            key: Some(Bytes::from(key)),
            ..record(0, LARGE)
        }];
        assert_eq!(client.try_produce_batch("t", encode_batch(&keyed)).0, 0);
    }
    node.disk.fill();
    set_option(&mut client, "t", "cleanup.policy", "compact");
    node.broker.wait_for_log(REFUSED);
    node.disk.free();
    wait_until("the log is compacted", || {
        compacted_up_to(&node.broker, "t") == 2
    });
}
