//! Compaction beside a busy partition loses no records, and acknowledgements wait for the disk if
//! the topic requires it. `scripts/storage` measures both under more load.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use bytes::Bytes;
use kafka_protocol::records::Record;
use protocol_tests::log_dirs::{checkpoint_offset, compacted_up_to};
use protocol_tests::measure::{bytes_read, trace_system_calls};
use protocol_tests::wire::{self, Connection};
use protocol_tests::{Broker, SeededRandom, skip_unless_barnabas, topics};

const KEYS: usize = 300;
const BATCHES: usize = 250;
const RECORDS: usize = 20;

/// The number of records produced while system calls are traced.
const WATCHED: usize = 20;

/// A record whose value contains its key and its number.
fn keyed(offset_delta: usize, key: usize, number: usize) -> Record {
    let value = format!("{key} {number} {}", "x".repeat(1000));
    Record {
        key: Some(Bytes::from(key.to_string())),
        ..wire::record(i32::try_from(offset_delta).unwrap(), value.as_bytes())
    }
}

fn send(client: &mut Connection, topic: &str, records: &[Record]) -> i64 {
    let (error_code, offset) = client.try_produce_batch(topic, wire::encode_batch(records));
    assert_eq!(error_code, 0, "{topic}");
    offset
}

/// Reads the whole partition and returns the key and number of each record by offset.
fn read_keys_and_numbers(client: &mut Connection, topic: &str) -> BTreeMap<i64, (usize, usize)> {
    let end = client.end_offset(topic, 0);
    let mut all = BTreeMap::new();
    let mut offset = 0;
    while offset < end {
        let (found, next) = client.fetch_with_next_offset(topic, offset);
        assert!(next > offset, "{topic} ends at {offset} and not at {end}");
        offset = next;
        for (offset, value) in found {
            let text = String::from_utf8_lossy(&value).into_owned();
            let mut words = text.split(' ').map(|word| word.parse().ok());
            let mut word = || words.next().flatten().expect("a number");
            all.insert(offset, (word(), word()));
        }
    }
    all
}

/// Stops the producer thread when dropped.
struct StopOnDrop<'a>(&'a AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Returns the number of syncs and responses. With `sync_first`, fails if a response is sent between an append and its fdatasync.
fn count_syncs(broker: &Broker, topic: &str, sync_first: bool) -> (usize, usize) {
    let options = ["-e", "trace=pwritev,fdatasync,sendmsg"];
    let pid = broker.process().pid();
    let mut client = Connection::open(broker);
    let work = || {
        for _ in 0..WATCHED {
            client.produce(topic, -1, &[b"v"]);
        }
        Ok(())
    };
    let (text, ()) = trace_system_calls(pid, broker.directory(), &options, work).unwrap();
    let mut syncs = 0;
    let mut answers = 0;
    let mut is_owed = false;
    for line in text.lines() {
        if line.contains("pwritev(") {
            is_owed = true;
        } else if line.contains("fdatasync") && line.contains(" = 0") {
            syncs += 1;
            is_owed = false;
        } else if line.contains("sendmsg(") {
            answers += 1;
            assert!(
                !(sync_first && is_owed),
                "a response was sent before the fdatasync:\n{text}"
            );
        }
    }
    (syncs, answers)
}

#[test]
fn an_acknowledgement_waits_for_a_flush_with_flush_messages_1() {
    skip_unless_barnabas!();
    let broker = Broker::start_with(&[]);
    let mut client = Connection::open(&broker);
    topics::create_topic(&mut client, "durable", &[("flush.messages", "1")]);
    topics::create_topic(&mut client, "quick", &[]);
    // The first batch of a log also syncs its directory, which must not be counted.
    for topic in ["durable", "quick"] {
        client.produce(topic, -1, &[b"v"]);
    }
    let (syncs, answers) = count_syncs(&broker, "durable", true);
    assert!(syncs >= WATCHED && answers >= WATCHED, "{syncs} {answers}");
    let (syncs, answers) = count_syncs(&broker, "quick", false);
    assert!(syncs < WATCHED && answers >= WATCHED, "{syncs} {answers}");
}

mod release {
    use super::*;

    #[test]
    fn compaction_beside_a_busy_partition_loses_no_records() {
        let broker = Broker::start_with(&[("log.cleaner.backoff.ms", "50")]);
        let mut client = Connection::open(&broker);
        let options = [
            ("cleanup.policy", "compact"),
            ("segment.bytes", "1048576"),
            ("min.cleanable.dirty.ratio", "0.01"),
        ];
        topics::create_topic(&mut client, "keyed", &options);
        topics::create_topic(&mut client, "busy", &[]);
        let mut random = SeededRandom::with_printed_seed("keys");
        let is_over = AtomicBool::new(false);
        let mut written = BTreeMap::new();
        let busy = thread::scope(|scope| {
            let busy = scope.spawn(|| {
                let mut client = Connection::open(&broker);
                let mut count = 0;
                while !is_over.load(Ordering::Relaxed) {
                    let offset = send(&mut client, "busy", &[keyed(0, 0, count)]);
                    assert_eq!(offset, i64::try_from(count).unwrap());
                    count += 1;
                }
                count
            });
            // The producer thread must also stop after a failed assertion, so that the scope can end.
            let over = StopOnDrop(&is_over);
            for batch in 0..BATCHES {
                let records: Vec<_> = (0..RECORDS)
                    .map(|at| keyed(at, random.number_below(KEYS), batch * RECORDS + at))
                    .collect();
                let base = send(&mut client, "keyed", &records);
                for (offset, record) in (base..).zip(&records) {
                    let key = record.key.as_ref().map(|key| String::from_utf8_lossy(key));
                    let key: usize = key.unwrap().parse().unwrap();
                    written.insert(offset, (key, usize::try_from(offset).unwrap()));
                }
            }
            // All segments but the last, which has about 900 records, are compacted.
            let due = i64::try_from(BATCHES * RECORDS - 1100).unwrap();
            broker.wait_until("the log is compacted", || {
                compacted_up_to(&broker, "keyed") >= due
            });
            drop(over);
            busy.join().unwrap()
        });
        let left = read_keys_and_numbers(&mut client, "keyed");
        let newest: BTreeMap<_, _> = written
            .iter()
            .map(|(offset, (key, _))| (key, offset))
            .collect();
        for (key, offset) in newest {
            assert!(
                left.contains_key(offset),
                "{offset} is the newest with key {key}"
            );
        }
        for (offset, found) in &left {
            assert_eq!(written.get(offset), Some(found), "{offset}");
        }
        let cleaned = compacted_up_to(&broker, "keyed");
        // One record is left for each key.
        assert!(left.range(..cleaned).count() <= KEYS);
        let rows = read_keys_and_numbers(&mut client, "busy");
        assert!(rows.into_values().map(|row| row.1).eq(0..busy));
    }

    #[test]
    fn a_start_after_a_kill_reads_only_unflushed_records() {
        const MIB: u64 = 1 << 20;
        skip_unless_barnabas!();
        let mut broker = Broker::start_with(&[("log.flush.offset.checkpoint.interval.ms", "300")]);
        let mut client = Connection::open(&broker);
        topics::create_topic(&mut client, "flushed", &[("flush.ms", "100")]);
        let value = vec![b'v'; 1000];
        let values = [value.as_slice(); 20];
        for _ in 0..1200 {
            client.produce("flushed", -1, &values);
        }
        let written = client.end_offset("flushed", 0);
        broker.wait_until("the records are flushed", || {
            checkpoint_offset(&broker, "recovery-point-offset-checkpoint", "flushed") >= written
        });
        topics::set_option(&mut client, "flushed", "flush.ms", "9223372036854775807");
        for _ in 0..50 {
            client.produce("flushed", -1, &values);
        }
        broker.kill();
        broker.restart();
        let read = bytes_read(broker.process().pid()).unwrap();
        // 50 batches of 20 records were not flushed, of about 24 MiB in total.
        assert!((1_000_000..8 * MIB).contains(&read), "{read}");
        let mut client = Connection::open(&broker);
        assert_eq!(client.end_offset("flushed", 0), written + 1000);
        let found = client.fetch("flushed", written - 1);
        assert!(found.iter().any(|(offset, _)| *offset == written - 1));
        assert_eq!(client.produce("flushed", -1, &[b"on"]), written + 1000);
    }
}
