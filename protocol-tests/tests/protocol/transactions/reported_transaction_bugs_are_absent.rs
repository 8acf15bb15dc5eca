//! Bugs that users of other brokers reported about transactions. Tests of fetches append batches to
//! the log of a stopped broker.

use std::fs::OpenOptions;
use std::io::Write;
use std::time::{Duration, Instant};

use bytes::Bytes;
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::txn_offset_commit_request::TxnOffsetCommitRequestTopic;
use kafka_protocol::messages::{FetchRequest, TxnOffsetCommitRequest};
use kafka_protocol::records::Record;
use protocol_tests::Broker;
use protocol_tests::topics::delete_topic;
use protocol_tests::transactions::TransactionVersion::{V1, V2};
use protocol_tests::transactions::{
    GROUP, TransactionalProducer, describe_transaction, find_coordinator, read_committed,
    stable_offset, wait_for_state,
};
use protocol_tests::wait::pause;
use protocol_tests::wire::{self, Connection, encode_batch, fetch, list_offsets};

const UNCOMMITTED: i8 = 0;
const COMMITTED: i8 = 1;

/// The kind of a record batch with one record.
#[derive(Clone, Copy)]
enum BatchKind {
    /// A record outside of any transaction.
    Plain,
    /// A record in the transaction of the producer with this id.
    Data(i64),
    /// The marker that aborts the transaction of the producer with this id.
    Abort(i64),
    Commit(i64),
}

fn record(offset: i64, kind: BatchKind) -> Record {
    let marker = |kind: u8| {
        let key = Bytes::copy_from_slice(&[0, 0, 0, kind]);
        (Some(key), Some(Bytes::from_static(&[0; 6])))
    };
    let value = Bytes::from(format!("value {offset}"));
    let (producer_id, (key, value)) = match kind {
        BatchKind::Plain => (-1, (None, Some(value))),
        BatchKind::Data(id) => (id, (None, Some(value))),
        BatchKind::Abort(id) => (id, marker(0)),
        BatchKind::Commit(id) => (id, marker(1)),
    };
    let control = matches!(kind, BatchKind::Abort(_) | BatchKind::Commit(_));
    Record {
        transactional: producer_id >= 0,
        control,
        partition_leader_epoch: 0,
        producer_id,
        producer_epoch: if producer_id >= 0 { 0 } else { -1 },
        offset,
        // Markers have no sequence number. The broker does not check those of other records here.
        sequence: if producer_id >= 0 && !control {
            i32::try_from(offset).unwrap()
        } else {
            -1
        },
        key,
        value,
        // With the current time as its timestamp, the segment is not old enough to be closed.
        ..wire::record(0, b"")
    }
}

fn encode_batches(all: &[BatchKind]) -> Vec<u8> {
    let batches = (0..)
        .zip(all)
        .map(|(offset, kind)| encode_batch(&[record(offset, *kind)]));
    batches.collect::<Vec<_>>().concat()
}

/// A broker whose topic `left` has these batches.
fn broker_with_batches(all: &[BatchKind]) -> (Broker, Connection) {
    let mut broker = Broker::start();
    let mut connection = Connection::open(&broker);
    connection.create_topic_with_leaders("left", 1);
    broker.kill();
    let path = broker.log_dir().join("left-0/00000000000000000000.log");
    let mut log = OpenOptions::new().append(true).open(path).unwrap();
    log.write_all(&encode_batches(all)).unwrap();
    drop(log);
    broker.restart();
    let mut connection = Connection::open(&broker);
    connection.end_offset("left", 0);
    (broker, connection)
}

fn fetch_request(offset: i64, isolation: i8, max_wait_ms: i32) -> FetchRequest {
    fetch("left", offset)
        .with_isolation_level(isolation)
        .with_max_wait_ms(max_wait_ms)
}

fn fetch_from(
    connection: &mut Connection,
    offset: i64,
    isolation: i8,
    max_wait_ms: i32,
) -> PartitionData {
    let response = connection.call(12, &fetch_request(offset, isolation, max_wait_ms));
    let row = response.responses[0].partitions[0].clone();
    assert_eq!((response.error_code, row.error_code), (0, 0));
    row
}

/// The base offset of each fetched batch.
fn base_offsets(row: &PartitionData) -> Vec<i64> {
    let mut rest = row.records.clone().unwrap_or_default();
    let mut offsets = Vec::new();
    while !rest.is_empty() {
        offsets.push(i64::from_be_bytes(rest[..8].try_into().unwrap()));
        let length = u32::from_be_bytes(rest[8..12].try_into().unwrap());
        rest = rest.split_off(12 + length as usize);
    }
    offsets
}

fn aborted_transactions(row: &PartitionData) -> Option<Vec<(i64, i64)>> {
    let rows = row.aborted_transactions.as_ref()?;
    let pairs = rows.iter().map(|row| (row.producer_id.0, row.first_offset));
    Some(pairs.collect())
}

#[test]
fn a_fetch_lists_aborted_transactions_up_to_the_last_stable_offset() {
    use BatchKind::{Abort, Commit, Data, Plain};
    // KAFKA-5376: the transactions of three producers overlap, and the last one stays open.
    let (broker, mut connection) = broker_with_batches(&[
        Data(1000),
        Data(1000),
        Data(1001),
        Data(1002),
        Abort(1000),
        Data(1001),
        Commit(1002),
        Data(1000),
        Abort(1001),
        Plain,
        Abort(1000),
        Data(1002),
    ]);
    for (from, wanted) in [
        (0, vec![(1000, 0), (1001, 2), (1000, 7)]),
        (5, vec![(1001, 2), (1000, 7)]),
        (9, vec![(1000, 7)]),
    ] {
        let row = fetch_from(&mut connection, from, COMMITTED, 0);
        assert_eq!((row.high_watermark, row.last_stable_offset), (12, 11));
        assert_eq!(aborted_transactions(&row), Some(wanted), "from {from}");
        assert_eq!(base_offsets(&row), Vec::from_iter(from..11), "from {from}");
        let row = fetch_from(&mut connection, from, UNCOMMITTED, 0);
        assert_eq!(aborted_transactions(&row), None, "from {from}");
        assert_eq!(base_offsets(&row), Vec::from_iter(from..12), "from {from}");
    }
    let committed = list_offsets("left", 0, -1).with_isolation_level(COMMITTED);
    let response = connection.call(7, &committed);
    assert_eq!(response.topics[0].partitions[0].offset, 11);

    // A Fetch at the last stable offset waits, whatever is appended after it.
    let mut writer = Connection::open(&broker);
    let start = Instant::now();
    let row = std::thread::scope(|scope| {
        scope.spawn(|| {
            pause(Duration::from_millis(150));
            assert_eq!(writer.produce("left", -1, &[b"behind"]), 12);
        });
        fetch_from(&mut connection, 11, COMMITTED, 700)
    });
    assert!(start.elapsed() >= Duration::from_millis(700));
    assert!(base_offsets(&row).is_empty());
    assert_eq!(row.last_stable_offset, 11);
    assert_eq!(aborted_transactions(&row), Some(Vec::new()));
    let row = fetch_from(&mut connection, 11, UNCOMMITTED, 0);
    assert_eq!(base_offsets(&row), [11, 12]);
}

#[test]
fn aborted_transactions_are_listed_in_the_order_of_their_end() {
    use BatchKind::{Abort, Data};
    // KAFKA-5376: the order is that of the ends of the transactions, not that of their starts.
    let (_broker, mut connection) =
        broker_with_batches(&[Data(1001), Data(1000), Abort(1000), Abort(1001)]);
    let row = fetch_from(&mut connection, 0, COMMITTED, 0);
    assert_eq!(aborted_transactions(&row), Some(vec![(1000, 1), (1001, 0)]));
    assert_eq!((row.high_watermark, row.last_stable_offset), (4, 4));
}

#[test]
fn a_log_with_only_a_transaction_marker_can_be_read() {
    // Regression test for aio-libs/aiokafka #781.
    let (_broker, mut connection) = broker_with_batches(&[BatchKind::Abort(1003)]);
    for isolation in [UNCOMMITTED, COMMITTED] {
        let row = fetch_from(&mut connection, 0, isolation, 0);
        assert_eq!((row.high_watermark, row.last_stable_offset), (1, 1));
        assert_eq!(base_offsets(&row), [0], "isolation {isolation}");
        let attributes = &row.records.as_ref().unwrap()[21..23];
        assert_eq!(attributes, [0, 0x30], "transactional, and a control batch");
        let start = Instant::now();
        let row = fetch_from(&mut connection, 1, isolation, 200);
        assert!(start.elapsed() >= Duration::from_millis(200));
        assert!(base_offsets(&row).is_empty(), "isolation {isolation}");
    }
    assert_eq!(connection.produce("left", -1, &[b"next"]), 1);
}

#[test]
fn a_transaction_completes_although_one_of_its_topics_is_deleted() {
    let broker = Broker::start();
    let client = &mut Connection::open(&broker);
    let mut producer = TransactionalProducer::init(client, "writer", V2);
    for topic in ["kept", "deleted"] {
        client.create_topic(topic, 1);
        producer.send(client, topic, 0, "value");
    }
    delete_topic(client, "deleted");
    producer.commit(client);
    wait_for_state(client, "writer", "CompleteCommit");
    assert_eq!(
        read_committed(client, "kept", 0).values,
        ["value"],
        "the marker for a deleted topic does not block the commit"
    );
}

#[test]
fn transactional_ids_expire_unless_their_transaction_is_open() {
    const TRANSACTIONAL_ID_NOT_FOUND: i16 = 105;
    let mut broker = Broker::start_with(&[("transaction.state.log.num.partitions", "1")]);
    let client = &mut Connection::open(&broker);
    client.create_topic("t", 1);
    let [mut open, mut used, unused] =
        ["open", "used", "unused"].map(|id| TransactionalProducer::init(client, id, V1));
    open.send(client, "t", 0, "open");
    used.send(client, "t", 0, "used");
    used.commit(client);
    broker.stop();
    broker.set_option("transactional.id.expiration.ms", "1000");
    broker.set_option(
        "transaction.remove.expired.transaction.cleanup.interval.ms",
        "100",
    );
    broker.restart();
    let client = &mut Connection::open(&broker);
    for id in ["used", "unused"] {
        broker.wait_until("the id expires", || {
            describe_transaction(client, id).error_code == TRANSACTIONAL_ID_NOT_FOUND
        });
    }
    assert_ne!(
        TransactionalProducer::init(client, "unused", V1).id,
        unused.id
    );
    open.commit(client);
}

#[test]
fn old_producers_get_an_error_that_they_retry_while_there_is_no_coordinator() {
    const COORDINATOR_NOT_AVAILABLE: i16 = 15;
    let broker = Broker::start();
    let client = &mut Connection::open(&broker);
    client.create_topic_with_leaders("t", 1);
    find_coordinator(client, GROUP, "g");
    assert_eq!(stable_offset(client, "g", "t"), Some(-1));
    let topic = TxnOffsetCommitRequestTopic::default()
        .with_name(wire::topic_name("t"))
        .with_partitions(vec![Default::default()]);
    let request = TxnOffsetCommitRequest::default()
        .with_transactional_id(wire::str_bytes("writer").into())
        .with_group_id(wire::group_id("g"))
        .with_topics(vec![topic]);
    for version in 0..2 {
        let error_code = client.call(version, &request).topics[0].partitions[0].error_code;
        assert_eq!(
            error_code, COORDINATOR_NOT_AVAILABLE,
            "old versions get an error that their clients retry"
        );
    }
}

#[cfg(feature = "later-tiers")]
mod second {
    use protocol_tests::BrokerKind;
    use protocol_tests::cluster::{Cluster, QUICK_FAILOVER, Roles};
    use protocol_tests::log_dirs::compacted_up_to;
    use protocol_tests::tools::read_with_kcat;
    use protocol_tests::topics::{create_topic, set_option};
    use protocol_tests::transactions::{TRANSACTION, id_in_partition, init_request};

    use super::*;

    /// Appends a record with a key of its own, which is so large that the next one starts a segment.
    fn fill_segment(client: &mut Connection, topic: &str) -> i64 {
        let record = Record {
            key: Some("filler".into()),
            ..wire::record(0, &vec![0; 600_000])
        };
        let (error_code, offset) = client.try_produce_batch(topic, encode_batch(&[record]));
        assert_eq!(error_code, 0);
        offset
    }

    /// Closes the active segment and returns the base offset of the next one.
    fn roll(client: &mut Connection, topic: &str) -> i64 {
        fill_segment(client, topic);
        fill_segment(client, topic)
    }

    /// The offsets at which a consumer of committed records finds those of transactions.
    fn committed_offsets(broker: &Broker, topic: &str) -> Vec<i64> {
        let text = String::from_utf8(read_with_kcat(broker, topic, "%k %o\n")).unwrap();
        let offsets = text.lines().filter_map(|line| line.strip_prefix("key "));
        offsets.map(|offset| offset.parse().unwrap()).collect()
    }

    #[test]
    fn the_next_coordinator_completes_a_prepared_transaction() {
        const CONCURRENT_TRANSACTIONS: i16 = 51;
        let nodes = [Roles::Both, Roles::Broker, Roles::Broker]
            .map(|roles| (BrokerKind::from_env(), roles));
        let settings = [("transaction.state.log.num.partitions", "3")];
        let mut cluster = Cluster::start(&nodes, &[QUICK_FAILOVER, &settings].concat());
        cluster.create_topic_on("__transaction_state", &[&[1, 2], &[2, 1], &[3, 1]], &[]);
        cluster.create_topic_on("t", &[&[1], &[3]], &[]);
        let [mut next, mut coordinator, mut leader] =
            [1, 2, 3].map(|id| Connection::open(cluster.node(id)));
        for number in 0..1000 {
            let id = id_in_partition(&format!("{number} grüße 😀"), number % 3, 3);
            assert_eq!(
                find_coordinator(&mut next, TRANSACTION, &id),
                number % 3 + 1,
                "the coordinator of {id} follows from its hash code"
            );
        }

        let id = id_in_partition("writer", 1, 3);
        let mut producer = TransactionalProducer::init(&mut coordinator, &id, V2);
        producer.send(&mut next, "t", 0, "value");
        producer.send(&mut leader, "t", 1, "value");
        cluster.kill(3);
        producer.commit(&mut coordinator);
        cluster.kill(2);
        wait_for_state(&mut next, &id, "PrepareCommit");
        cluster.wait_until("only the partition without a marker is described", || {
            describe_transaction(&mut next, &id).topics[0].partitions == [1]
        });
        assert_eq!(
            next.call(4, &init_request(&id, 60_000)).error_code,
            CONCURRENT_TRANSACTIONS,
            "a prepared transaction is completed before the next one"
        );
        cluster.restart(3);
        wait_for_state(&mut next, &id, "CompleteCommit");
        for (partition, node) in [(0, 1), (1, 3)] {
            let read = read_committed(&mut Connection::open(cluster.node(node)), "t", partition);
            assert_eq!(
                read.values,
                ["value"],
                "the next coordinator writes the missing marker"
            );
        }
    }

    #[test]
    fn compaction_replaces_a_value_only_by_a_committed_one() {
        let broker = Broker::start_with(&[("log.cleaner.backoff.ms", "20")]);
        let client = &mut Connection::open(&broker);
        for (topic, commit) in [("committed", true), ("aborted", false)] {
            create_topic(
                client,
                topic,
                &[
                    ("segment.bytes", "1048576"),
                    ("min.cleanable.dirty.ratio", "0"),
                ],
            );
            let mut producer = TransactionalProducer::init(client, topic, V2);
            producer.send(client, topic, 0, "old");
            producer.commit(client);
            wait_for_state(client, topic, "CompleteCommit");
            let open = roll(client, topic) + 1;
            producer.send(client, topic, 0, "new");
            roll(client, topic);
            set_option(client, topic, "cleanup.policy", "compact");
            broker.wait_until("the stable part is compacted", || {
                compacted_up_to(&broker, topic) > 0
            });
            assert_eq!(committed_offsets(&broker, topic), [0]);
            assert!(compacted_up_to(&broker, topic) <= open);

            producer.end(client, commit);
            wait_for_state(
                client,
                topic,
                if commit {
                    "CompleteCommit"
                } else {
                    "CompleteAbort"
                },
            );
            let end = roll(client, topic);
            broker.wait_until("everything is compacted", || {
                compacted_up_to(&broker, topic) == end
            });
            assert_eq!(
                committed_offsets(&broker, topic),
                [if commit { open } else { 0 }]
            );
        }
    }

    /// As in Apache Kafka, retention does not wait for a transaction.
    #[test]
    fn a_transaction_stays_open_when_retention_deletes_its_first_records() {
        let mut broker = Broker::start_with(&[
            ("log.retention.check.interval.ms", "50"),
            ("log.initial.task.delay.ms", "0"),
        ]);
        let client = &mut Connection::open(&broker);
        create_topic(
            client,
            "t",
            &[("segment.bytes", "1048576"), ("retention.bytes", "1")],
        );
        let mut producer = TransactionalProducer::init(client, "writer", V2);
        producer.send(client, "t", 0, "deleted");
        let start = roll(client, "t");
        producer.send(client, "t", 0, "aborted");
        broker.wait_until("the first segment is deleted", || {
            client.start_offset("t") == start
        });
        assert!(committed_offsets(&broker, "t").is_empty());
        broker.kill();
        broker.restart();
        assert!(
            committed_offsets(&broker, "t").is_empty(),
            "the last stable offset does not pass the open transaction"
        );

        let client = &mut Connection::open(&broker);
        producer.abort(client);
        producer.send(client, "t", 0, "committed");
        producer.commit(client);
        wait_for_state(client, "writer", "CompleteCommit");
        assert_eq!(committed_offsets(&broker, "t"), [start + 3]);
    }
}
