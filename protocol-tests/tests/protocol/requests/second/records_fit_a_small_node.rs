//! Many clients write and read large batches on a node with 256 MiB.

use std::io::Write;
use std::thread;
use std::time::Duration;

use bytes::Bytes;
use nix::sys::signal::Signal;
use protocol_tests::quotas::set_quota;
use protocol_tests::wait::pause;
use protocol_tests::wire::{Connection, encode_batch, frame, list_offsets, produce, record};
use protocol_tests::{Broker, skip_unless_barnabas};

const MIB: usize = 1 << 20;
const MESSAGE_TOO_LARGE: i16 = 10;

fn start() -> Broker {
    let node = Broker::start_with(&[("node.memory.bytes", "268435456")]);
    Connection::open(&node).create_topic("t", 1);
    node
}

fn at_once(node: &Broker, clients: usize, run: impl Fn(Connection) + Sync) {
    thread::scope(|scope| {
        for _ in 0..clients {
            let client = Connection::open(node);
            scope.spawn(|| run(client));
        }
    });
    assert!(node.peak_mib() < 240, "{} MiB", node.peak_mib());
}

/// A batch of a few kilobytes, whose decoder keeps all `bytes` of its one record.
fn batch_with_long_window(bytes: usize, offset_delta: u8) -> Bytes {
    let mut batch = Vec::from(encode_batch(&[record(0, &vec![0; bytes])]));
    let mut records = batch.split_off(61);
    // The length has four bytes, the attributes and the timestamp one each.
    records[6] = 2 * offset_delta;
    let mut encoder = zstd::Encoder::new(batch, 1).unwrap();
    encoder.window_log(27).unwrap();
    encoder.write_all(&records).unwrap();
    let mut batch = encoder.finish().unwrap();
    let length = u32::try_from(batch.len() - 12).unwrap();
    batch[8..12].copy_from_slice(&length.to_be_bytes());
    batch[22] = 4;
    let checksum = crc_fast::crc32_iscsi(&batch[21..]);
    batch[17..21].copy_from_slice(&checksum.to_be_bytes());
    batch.into()
}

#[test]
fn batches_that_expand_take_turns_or_are_refused() {
    skip_unless_barnabas!();
    // A wrong offset makes the broker build the batch anew.
    for (mib, offset_delta, code) in [
        (60, 0, 0),
        (70, 0, MESSAGE_TOO_LARGE),
        (15, 1, 0),
        (60, 1, MESSAGE_TOO_LARGE),
    ] {
        let node = start();
        let batch = batch_with_long_window(mib * MIB, offset_delta);
        at_once(&node, 8, |mut it| {
            assert_eq!(it.try_produce_batch("t", batch.clone()).0, code)
        });
        if code == 0 {
            let lookup = list_offsets("t", 0, 1);
            at_once(&node, 8, |mut it| {
                assert_eq!(it.call(7, &lookup).topics[0].partitions[0].offset, 0)
            });
        }
    }
}

#[test]
fn the_time_of_decompression_counts_for_the_quota() {
    skip_unless_barnabas!();
    let node = start();
    // The quota allows 5 ms in its ten windows, which only the work on another thread exceeds.
    let slow = [("client-id", Some("slow"))];
    set_quota(&node, &slow, "request_percentage", Some(0.05));
    let mut request = produce("t", 1, &[]);
    request.topic_data[0].partition_data[0].records = Some(batch_with_long_window(60 * MIB, 0));
    let response = Connection::open(&node).call_as_client("slow", 9, &request);
    assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
    assert!(response.throttle_time_ms > 0);
}

mod release {
    use super::*;

    #[test]
    fn small_batches_in_many_partitions_leave_little_in_memory() {
        const PARTITIONS: i32 = 400;
        skip_unless_barnabas!();
        let broker = Broker::start();
        let mut client = Connection::open(&broker);
        client.create_topic_with_leaders("t", PARTITIONS);
        let mut request = produce("t", 1, &[b"x"]);
        let first = request.topic_data[0].partition_data[0].clone();
        request.topic_data[0].partition_data = (0..PARTITIONS)
            .map(|it| first.clone().with_index(it))
            .collect();
        let [before, after] = [100, 4000].map(|rounds| {
            (0..rounds).for_each(|_| drop(client.call(9, &request)));
            broker.anonymous_bytes()
        });
        assert_eq!(client.end_offset("t", PARTITIONS - 1), 4100);
        println!("{} KiB before, {} KiB after", before >> 10, after >> 10);
        // The positions of all these batches would take 25 MiB.
        assert!(after < before + (12 << 20));
    }
}

mod release_alone {
    use super::*;

    #[test]
    fn connections_that_wait_for_memory_keep_little() {
        skip_unless_barnabas!();
        let node = start();
        // The broker refuses these batches, so that they need no disk.
        let request = frame(9, 1, &produce("none", 1, &[&vec![0; 900_000]]));
        let finish = |client: &mut Connection, from: usize| {
            client.send(&request[from..]).unwrap();
            assert!(client.receive().unwrap().is_some());
        };
        let mut clients: Vec<_> = (0..500).map(|_| Connection::open(&node)).collect();
        // The buffers of the sockets grow with these requests, and fill up while the node is stopped.
        for client in &mut clients {
            (0..2).for_each(|_| finish(client, 0));
        }
        node.process().signal(Signal::SIGSTOP);
        thread::scope(|scope| {
            for client in &mut clients {
                scope.spawn(|| {
                    client.send(&request[..600_000]).unwrap();
                    pause(Duration::from_secs(2));
                    finish(client, 600_000);
                });
            }
            pause(Duration::from_millis(500));
            node.process().signal(Signal::SIGCONT);
        });
        assert!(node.peak_mib() < 220, "{} MiB", node.peak_mib());
    }
}
