//! Clients cannot tell the tiered topic `t` from `twin`, which has the same batches on the disk.

use std::collections::BTreeSet;
use std::thread;

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::records::{Compression, Record, RecordBatchEncoder, RecordEncodeOptions};
use protocol_tests::share::{self, ACCEPT, Member, QUICK_GROUPS, Session, set_group_options};
use protocol_tests::skip_unless_barnabas;
use protocol_tests::topics::{create_topic, delete_records};
use protocol_tests::transactions::{TransactionVersion, TransactionalProducer, wait_for_state};
use protocol_tests::wait::wait_until;
use protocol_tests::wire::{Connection, encode_batch, fetch, list_offsets, now_ms, record};

use super::numbered::{self, LITTLE_LOCAL, TIERED, assert_log, assert_readable, write};
use super::reads::{
    EARLIEST, EARLIEST_LOCAL, EARLIEST_PENDING_UPLOAD, LATEST, LATEST_TIERED, MAX_TIMESTAMP,
    OFFSET_OUT_OF_RANGE, batches, fetch_error, fetch_once, fetch_some, look_up, offset_of,
    wait_for_offset,
};
use super::store::{Store, let_rounds_pass};

const TOPICS: [&str; 2] = ["t", "twin"];

/// The timestamps of the plain batches, after [`Twins::base_ms`]. The largest occurs twice.
const TIMES: [i64; 12] = [10, 30, 20, 5, 50, 40, 90, 60, 90, 15, 70, 80];

struct Twins {
    /// Later than all transactional records and markers, whose timestamps differ between the twins.
    base_ms: i64,
    value: String,
}

/// A batch as a consumer sees it.
#[derive(Debug, PartialEq)]
struct Seen {
    last_offset: i64,
    is_aborted: bool,
    bytes: Vec<u8>,
}

impl Twins {
    /// Writes plain and compressed batches among the transactions of two producers, which overlap.
    /// Returns when all but the active segment have left the disk.
    fn write(client: &mut Connection, value_bytes: usize, segment_bytes: &str) -> Self {
        let segments = ("internal.segment.bytes", segment_bytes);
        create_topic(client, "t", &[segments, TIERED, LITTLE_LOCAL]);
        create_topic(client, "twin", &[segments]);
        let twins = Self {
            base_ms: now_ms() + 1_800_000,
            value: "v".repeat(value_bytes),
        };
        let mut producers = ["long", "short"]
            .map(|id| TransactionalProducer::init(client, id, TransactionVersion::V1));
        for (step, time) in TIMES.into_iter().enumerate() {
            twins.write_batch(client, time, step % 2 == 0);
            for (producer, steps) in producers.iter_mut().zip([6, 2]) {
                for topic in TOPICS {
                    producer.send(client, topic, 0, &twins.value);
                }
                if (step + 1) % steps == 0 {
                    end_transaction(client, producer, (step / steps) % 2 == 1);
                }
            }
        }
        wait_until("only the active segment is local", || {
            let local_start = offset_of(client, EARLIEST_LOCAL);
            let local = batches(&fetch_some(client, &fetch("twin", local_start)));
            local_start > 0 && last_offset(local.last().unwrap()) + 1 == client.end_offset("t", 0)
        });
        twins
    }

    fn write_batch(&self, client: &mut Connection, time: i64, is_compressed: bool) {
        let records = [(0, time - 2), (1, time), (2, time - 1)].map(|(delta, time)| Record {
            timestamp: self.base_ms + time,
            ..record(delta, &self.value.as_bytes()[..self.value.len() / 3])
        });
        let options = RecordEncodeOptions {
            version: 2,
            compression: [Compression::None, Compression::Zstd][usize::from(is_compressed)],
        };
        let compress = |plain: &mut BytesMut, out: &mut BytesMut, _| {
            out.extend(zstd::encode_all(&plain[..], 1).unwrap());
            Ok(())
        };
        let mut batch = BytesMut::new();
        let compress = is_compressed.then_some(compress);
        RecordBatchEncoder::encode_with_custom_compression(
            &mut batch, &records, &options, compress,
        )
        .unwrap();
        for topic in TOPICS {
            assert_eq!(client.try_produce_batch(topic, batch.clone().freeze()).0, 0);
        }
    }

    fn compare(&self, client: &mut Connection) {
        for isolation in [0, 1] {
            compare_fetches(client, isolation);
            let times = (0..=95).map(|it| self.base_ms + it);
            for timestamp in times.chain([LATEST, EARLIEST, MAX_TIMESTAMP]) {
                let [tiered, twin] = TOPICS.map(|topic| {
                    let request = list_offsets(topic, 0, timestamp);
                    look_up(client, &request.with_isolation_level(isolation))
                });
                assert_eq!(tiered, twin, "at {timestamp}, from {}", self.base_ms);
            }
        }
    }
}

fn end_transaction(client: &mut Connection, producer: &mut TransactionalProducer, commit: bool) {
    producer.end(client, commit);
    let state = ["CompleteAbort", "CompleteCommit"][usize::from(commit)];
    wait_for_state(client, &producer.transactional_id, state);
}

fn number_at(batch: &[u8], position: usize) -> i64 {
    i64::from_be_bytes(batch[position..][..8].try_into().unwrap())
}

fn last_offset(batch: &[u8]) -> i64 {
    number_at(batch, 0) + i64::from(i32::from_be_bytes(batch[23..27].try_into().unwrap()))
}

/// Applies the list of aborted transactions as the Java consumer does.
fn consume(response: &PartitionData) -> Vec<Seen> {
    assert_eq!(response.error_code, 0);
    let mut listed = response.aborted_transactions.clone().unwrap_or_default();
    let mut aborting = BTreeSet::new();
    let see = |batch: Bytes| {
        let last_offset = last_offset(&batch);
        let producer = number_at(&batch, 43);
        let begun = listed.extract_if(.., |it| it.first_offset <= last_offset);
        aborting.extend(begun.map(|it| it.producer_id.0));
        let is_transactional = batch[22] & 0x10 != 0;
        let is_marker = batch[22] & 0x20 != 0;
        // The type in the key of the marker is 0 for an abort.
        if is_marker && batch[69] == 0 {
            aborting.remove(&producer);
        }
        let mut bytes = batch.to_vec();
        if is_transactional {
            // The checksum and the timestamps.
            bytes[17..21].fill(0);
            bytes[27..43].fill(0);
        }
        Seen {
            last_offset,
            is_aborted: !is_marker && aborting.contains(&producer),
            bytes,
        }
    };
    batches(response).into_iter().map(see).collect()
}

fn compare_fetches(client: &mut Connection, isolation: i8) {
    let start = client.start_offset("twin");
    let end = client.end_offset("twin", 0);
    let request = |topic, offset| fetch(topic, offset).with_isolation_level(isolation);
    let mut all = Vec::new();
    let mut next = start;
    while next < end {
        all.extend(consume(&fetch_some(client, &request("twin", next))));
        next = all.last().unwrap().last_offset + 1;
    }
    assert_eq!(all.iter().any(|it| it.is_aborted), isolation == 1);
    for offset in start..end {
        let expected = &all[all.partition_point(|it| it.last_offset < offset)..];
        for max_bytes in [1, 1 << 20] {
            let response = fetch_some(client, &request("t", offset).with_max_bytes(max_bytes));
            let seen = consume(&response);
            assert!(
                expected.starts_with(&seen) && (max_bytes > 1 || seen.len() == 1),
                "at {offset} with {max_bytes} bytes: {:?}",
                response.aborted_transactions
            );
            let ends = (response.last_stable_offset, response.high_watermark);
            assert_eq!((response.log_start_offset, ends), (start, (end, end)));
        }
    }
    for outside in [start - 1, end + 1] {
        assert_eq!(fetch_error(client, "t", outside), OFFSET_OUT_OF_RANGE);
    }
}

#[test]
fn fetches_and_searches_are_the_same_also_after_a_stop_a_deletion_and_a_kill() {
    skip_unless_barnabas!();
    let store = Store::new();
    let mut node = store.start_node(&[]);
    let mut client = Connection::open(&node);
    let twins = Twins::write(&mut client, 200, "1024");
    twins.compare(&mut client);
    node.stop();
    node.restart();
    let mut client = Connection::open(&node);
    twins.compare(&mut client);

    // Both offsets are inside a batch, and after the beginning of an aborted transaction.
    for start in [12, 28] {
        assert!(!store.segments().contains(&start));
        for topic in TOPICS {
            assert_eq!(delete_records(&mut client, topic, start), (0, start));
        }
        twins.compare(&mut client);
        wait_until("the segments below the start are gone", || {
            store.segments()[1] > start
        });
    }
    node.kill();
    node.restart();
    let mut client = Connection::open(&node);
    assert_eq!(client.start_offset("t"), 28);
    // A kill may bring back deleted records of a local log.
    assert_eq!(delete_records(&mut client, "twin", 28), (0, 28));
    twins.compare(&mut client);
}

#[test]
fn a_segment_of_several_parts_and_chunks_reads_the_same() {
    skip_unless_barnabas!();
    let store = Store::new();
    let node = store.start_node(&[]);
    let mut client = Connection::open(&node);
    let twins = Twins::write(&mut client, 240_000, "6500000");
    assert!(store.object(0, ".log").metadata().unwrap().len() > 5 << 20);
    twins.compare(&mut client);
}

#[test]
fn list_offsets_names_the_borders_of_the_two_parts() {
    skip_unless_barnabas!();
    let store = Store::new();
    let mut node = store.start_node(&[]);
    let mut client = Connection::open(&node);
    let borders = |client: &mut Connection, topic| {
        [
            EARLIEST,
            EARLIEST_LOCAL,
            LATEST_TIERED,
            EARLIEST_PENDING_UPLOAD,
        ]
        .map(|timestamp| {
            let (offset, _, epoch) = look_up(client, &list_offsets(topic, 0, timestamp));
            (offset, epoch)
        })
    };
    let local = numbered::size_of_segments(3);
    numbered::create(&mut client, &[("local.retention.bytes", &local)]);
    create_topic(&mut client, "twin", &[]);
    client.produce("twin", -1, &[b"one"]);
    write(&mut client, 0..1);
    let none = (-1, -1);
    assert_eq!(borders(&mut client, "twin"), [(0, 0), (0, 0), none, none]);
    assert_eq!(borders(&mut client, "t"), [(0, 0), (0, 0), none, (0, 0)]);
    write(&mut client, 1..10);
    wait_for_offset(&mut client, EARLIEST_LOCAL, 7);
    wait_for_offset(&mut client, LATEST_TIERED, 8);
    let expected = [(0, 0), (7, 0), (8, 0), (9, 0)];
    assert_eq!(borders(&mut client, "t"), expected);
    node.kill();
    node.restart();
    assert_eq!(borders(&mut Connection::open(&node), "t"), expected);
}

/// A local log returns the deleted record here, as in Apache Kafka.
#[test]
fn the_largest_timestamp_is_found_after_its_record_was_deleted_from_a_remote_segment() {
    skip_unless_barnabas!();
    let store = Store::new();
    let node = store.start_node(&[]);
    let mut client = Connection::open(&node);
    numbered::create(&mut client, &[LITTLE_LOCAL]);
    let base_ms = now_ms() - 1000;
    let records = [(0, 90), (1, 70), (2, 50)].map(|(delta, time)| Record {
        timestamp: base_ms + time,
        ..record(delta, &[7; 200])
    });
    assert_eq!(
        client.try_produce_batch("t", encode_batch(&records)),
        (0, 0)
    );
    numbered::write_at(&mut client, 3..5, base_ms + 60);
    numbered::write_at(&mut client, 5..6, base_ms + 10);
    wait_for_offset(&mut client, EARLIEST_LOCAL, 5);
    for (start, largest) in [(0, 0), (1, 1), (2, 3), (5, 5)] {
        assert_eq!(delete_records(&mut client, "t", start), (0, start));
        assert_eq!(offset_of(&mut client, MAX_TIMESTAMP), largest);
    }
}

#[test]
fn an_open_transaction_stops_the_uploads_until_it_ends() {
    skip_unless_barnabas!();
    let store = Store::new();
    let mut node = store.start_node(&[]);
    let mut client = Connection::open(&node);
    numbered::create(&mut client, &[LITTLE_LOCAL]);
    write(&mut client, 0..3);
    let mut producer = TransactionalProducer::init(&mut client, "open", TransactionVersion::V2);
    producer.send(&mut client, "t", 0, &format!("{:0600}", 3));
    write(&mut client, 4..8);
    wait_for_offset(&mut client, EARLIEST_LOCAL, 3);
    node.kill();
    node.restart();
    let mut client = Connection::open(&node);
    let_rounds_pass();
    assert_eq!(store.segments(), [0, 1, 2]);
    let committed = |offset| fetch("t", offset).with_isolation_level(1);
    assert_eq!(fetch_some(&mut client, &committed(0)).last_stable_offset, 3);
    assert!(batches(&fetch_once(&mut client, &committed(3))).is_empty());

    end_transaction(&mut client, &mut producer, false);
    // The marker is in the active segment, so no remote one has it.
    wait_for_offset(&mut client, EARLIEST_LOCAL, 7);
    assert!(consume(&fetch_some(&mut client, &committed(3)))[0].is_aborted);
    assert_readable(&mut client, 0..8);
}

#[test]
fn a_share_group_gets_the_committed_remote_records() {
    skip_unless_barnabas!();
    let store = Store::new();
    let node = store.start_node(QUICK_GROUPS);
    let mut client = Connection::open(&node);
    numbered::create(&mut client, &[LITTLE_LOCAL]);
    let mut producer = TransactionalProducer::init(&mut client, "p", TransactionVersion::V2);
    write(&mut client, 0..2);
    for offset in [2, 4] {
        producer.send(&mut client, "t", 0, &format!("{offset:0600}"));
        write(&mut client, offset + 1..offset + 2);
    }
    end_transaction(&mut client, &mut producer, false);
    write(&mut client, 7..10);
    wait_for_offset(&mut client, EARLIEST_LOCAL, 9);

    let options = [share::EARLIEST, ("share.isolation.level", "read_committed")];
    set_group_options(&mut client, "g", &options);
    let member = Member::join(&mut client, "g", &["t"]);
    let mut session = Session::new(&node, "g", member.assignment[0]);
    let mut records = Vec::new();
    while records.last().is_none_or(|(offset, _)| *offset < 9) {
        let fetched = session.fetch_some();
        assert_eq!(session.acknowledge(&fetched.all(ACCEPT)), 0);
        records.extend(fetched.records);
    }
    let expected = [0, 1, 3, 5, 7, 8, 9].map(|offset| (offset, numbered::value(offset)));
    assert_eq!(records, expected);
}

#[test]
fn one_fetch_has_remote_and_local_partitions() {
    skip_unless_barnabas!();
    let store = Store::new();
    let node = store.start_node(&[]);
    let mut client = Connection::open(&node);
    numbered::create_with_remote_part(&mut client);
    create_topic(&mut client, "twin", &[]);
    client.produce("twin", -1, &[b"local"]);
    let mut request = fetch("t", 4);
    request.topics.extend(fetch("twin", 0).topics);
    wait_until("a response has both partitions", || {
        let topics = client.call(12, &request).responses;
        let [remote, local] = [0, 1].map(|at| consume(&topics[at].partitions[0]));
        assert_eq!(local[0].last_offset, 0);
        remote.first().is_some_and(|it| it.last_offset == 4)
    });
}

#[test]
fn a_consumer_at_the_local_start_never_is_out_of_range() {
    skip_unless_barnabas!();
    let store = Store::new();
    let node = store.start_node(&[("remote.log.manager.task.interval.ms", "1")]);
    let mut client = Connection::open(&node);
    let mut producer = Connection::open(&node);
    numbered::create(&mut client, &[LITTLE_LOCAL]);
    write(&mut client, 0..1);
    thread::scope(|scope| {
        let writer = scope.spawn(move || {
            for offset in 1..15 {
                write(&mut producer, offset..offset + 1);
                wait_for_offset(&mut producer, EARLIEST_LOCAL, offset);
            }
        });
        while !writer.is_finished() {
            let offset = offset_of(&mut client, EARLIEST_LOCAL);
            assert_readable(&mut client, offset..offset + 1);
        }
    });
    assert_log(&mut client, 0..15);
}
