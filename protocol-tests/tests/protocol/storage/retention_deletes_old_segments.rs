//! Retention by age and size, with topic options that change while the broker runs.

use bytes::Bytes;
use kafka_protocol::records::Record;
use protocol_tests::Broker;
use protocol_tests::topics::{create_topic, set_option};
use protocol_tests::wire::{self, Connection, fetch, now_ms};

const HOUR: i64 = 3_600_000;
const OFFSET_OUT_OF_RANGE: i16 = 1;

fn start() -> Broker {
    Broker::start_with(&[
        ("log.retention.check.interval.ms", "100"),
        ("log.initial.task.delay.ms", "100"),
        ("log.message.timestamp.after.max.ms", "9223372036854775807"),
    ])
}

/// A batch of one record with this timestamp and value size; a timestamp of -1 means none.
fn record(timestamp: i64, size: usize) -> Bytes {
    wire::encode_batch(&[Record {
        timestamp,
        ..wire::record(0, &vec![7; size])
    }])
}

fn send(client: &mut Connection, topic: &str, records: Bytes) -> i64 {
    let (error_code, offset) = client.try_produce_batch(topic, records);
    assert_eq!(error_code, 0, "{topic}");
    offset
}

/// Waits until the log start offset of partition 0 is `offset`.
#[track_caller]
fn wait_for_start_offset(broker: &Broker, topic: &str, offset: i64) {
    let mut client = Connection::open(broker);
    broker.wait_until(&format!("{topic} starts at {offset}"), || {
        client.start_offset(topic) == offset
    });
}

#[test]
fn segments_older_than_the_retention_time_are_deleted() {
    let broker = start();
    let mut client = Connection::open(&broker);
    let rolls = ("segment.ms", "1000");
    create_topic(&mut client, "aged", &[rolls, ("retention.ms", "-1")]);
    create_topic(&mut client, "future", &[rolls, ("retention.ms", "1")]);
    create_topic(&mut client, "timeless", &[rolls, ("retention.ms", "-1")]);
    // Records with a timestamp in the future are not deleted, nor are any records after them.
    send(&mut client, "future", record(now_ms() + 10 * HOUR, 10));
    send(&mut client, "future", record(now_ms() + 11 * HOUR, 10));
    send(&mut client, "timeless", record(-1, 10));
    for n in 0..5 {
        let at = now_ms() - 10 * HOUR + n * HOUR;
        assert_eq!(send(&mut client, "aged", record(at, 10)), n);
    }
    assert_eq!(client.start_offset("aged"), 0);
    // Three records are older than 7.5 hours; the segments of the others are kept.
    let age = (15 * HOUR / 2).to_string();
    set_option(&mut client, "aged", "retention.ms", &age);
    wait_for_start_offset(&broker, "aged", 3);
    let response = client.call(12, &fetch("aged", 0));
    let partition = &response.responses[0].partitions[0];
    assert_eq!(partition.error_code, OFFSET_OUT_OF_RANGE);
    assert_eq!(client.fetch("aged", 3).len(), 1);
    // The active segment is deleted too, and offsets continue after it.
    set_option(&mut client, "aged", "retention.ms", &HOUR.to_string());
    wait_for_start_offset(&broker, "aged", 5);
    assert_eq!(client.end_offset("aged", 0), 5);
    assert_eq!(send(&mut client, "aged", record(now_ms(), 10)), 5);
    assert_eq!(client.start_offset("aged"), 5);
    // The age of a record without a timestamp is that of its segment file.
    set_option(&mut client, "timeless", "retention.ms", &HOUR.to_string());
    set_option(&mut client, "aged", "retention.ms", "1");
    wait_for_start_offset(&broker, "aged", 6);
    assert_eq!(client.start_offset("timeless"), 0);
    set_option(&mut client, "timeless", "retention.ms", "1");
    wait_for_start_offset(&broker, "timeless", 1);
    assert_eq!(client.start_offset("future"), 0);
}

#[test]
fn the_oldest_segments_are_deleted_when_a_log_exceeds_its_size_limit() {
    let broker = start();
    let mut client = Connection::open(&broker);
    let size = ("retention.bytes", "250000");
    create_topic(&mut client, "sized", &[("segment.ms", "1000"), size]);
    let start = now_ms();
    for n in 0..10 {
        send(&mut client, "sized", record(start + n * 2000, 100_000));
    }
    // A segment is deleted only if the rest of the log is not smaller than the limit.
    wait_for_start_offset(&broker, "sized", 7);
    set_option(&mut client, "sized", "retention.bytes", "0");
    wait_for_start_offset(&broker, "sized", 10);
    assert_eq!(send(&mut client, "sized", record(start, 10)), 10);
}

#[test]
fn deleted_segments_stay_deleted_after_a_kill() {
    let mut broker = start();
    let mut client = Connection::open(&broker);
    create_topic(&mut client, "killed", &[("segment.ms", "1000")]);
    for n in 0..4 {
        let at = now_ms() - 10 * HOUR + n * HOUR;
        send(&mut client, "killed", record(at, 10));
    }
    let age = (17 * HOUR / 2).to_string();
    set_option(&mut client, "killed", "retention.ms", &age);
    wait_for_start_offset(&broker, "killed", 2);
    broker.kill();
    broker.restart();
    let mut client = Connection::open(&broker);
    assert_eq!(client.end_offset("killed", 0), 4);
    wait_for_start_offset(&broker, "killed", 2);
}
