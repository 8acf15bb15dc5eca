//! What an operator sees of tiered storage, on one node whose store is a directory.

mod compare_finds_differences;
mod dump_log_reads_the_list_and_objects;
mod many_readers_share_the_cache;
mod metrics_show_the_store;

use std::fs;
use std::path::{Path, PathBuf};

use protocol_tests::Broker;
use protocol_tests::built_in_tools::run_built_in_tool;
use protocol_tests::log_dirs::{paths_in, with_suffix};
use protocol_tests::topics::{create_request, create_topic, set_option};
use protocol_tests::wire::{Connection, list_offsets, produce};

const LIST: &str = "__remote_log_metadata";
/// The timestamp with which ListOffsets finds the first local record.
const EARLIEST_LOCAL: i64 = -4;
/// Each record of [`write_segments`] fills a segment, which leaves the disk when it is copied.
const TIERED: [(&str, &str); 3] = [
    ("remote.storage.enable", "true"),
    ("internal.segment.bytes", "1000"),
    ("local.retention.bytes", "1"),
];

pub(crate) fn prepare_with_store(options: &[(&str, &str)]) -> Broker {
    let quick = [
        ("remote.log.manager.task.interval.ms", "50"),
        ("log.retention.check.interval.ms", "50"),
        ("log.initial.task.delay.ms", "0"),
        ("rlmm.config.remote.log.metadata.topic.num.partitions", "2"),
        (
            "rlmm.config.remote.log.metadata.topic.replication.factor",
            "1",
        ),
        ("rlmm.config.remote.log.metadata.topic.min.isr", "1"),
    ];
    let mut broker = Broker::prepare(&[&quick, options].concat());
    let url = format!("file://{}", store(&broker).display());
    broker.set_option("remote.log.storage.url", &url);
    broker
}

fn start_with_store(options: &[(&str, &str)]) -> Broker {
    let mut broker = prepare_with_store(options);
    broker.restart();
    broker
}

fn store(broker: &Broker) -> PathBuf {
    broker.directory().join("store")
}

/// Creates a tiered topic, and returns its folder in the store.
pub(crate) fn create_tiered_topic(
    broker: &Broker,
    topic: &str,
    options: &[(&str, &str)],
) -> PathBuf {
    let mut client = Connection::open(broker);
    let mut all = TIERED.to_vec();
    all.retain(|(name, _)| options.iter().all(|it| it.0 != *name));
    create_topic(&mut client, topic, &[&all[..], options].concat());
    let describe = [
        "--bootstrap-server",
        &broker.bootstrap(),
        "--describe",
        "--topic",
        topic,
    ];
    let described = run_built_in_tool("topics", &describe, b"").stdout;
    let (_, id) = described.split_once("TopicId: ").unwrap();
    store(broker).join(format!("{topic}-{id:.22}"))
}

/// Creates a tiered topic whose copies fail until the returned file is removed.
pub(crate) fn create_blocked_topic(broker: &Broker, topic: &str) -> PathBuf {
    let folder = create_tiered_topic(broker, topic, &[]);
    fs::write(&folder, "no folder").unwrap();
    folder
}

/// Writes this many segments of one record each, and one that stays active.
pub(crate) fn write_segments(broker: &Broker, topic: &str, count: i64) {
    let mut client = Connection::open(broker);
    for _ in 0..=count {
        client.produce(topic, -1, &[&[b'x'; 600]]);
    }
}

/// Creates a topic with this many segments that are only in the store. Returns their `.log` objects.
pub(crate) fn create_copied_topic(broker: &Broker, topic: &str, count: i64) -> Vec<PathBuf> {
    let folder = create_tiered_topic(broker, topic, &[]);
    write_segments(broker, topic, count);
    let mut client = Connection::open(broker);
    let request = list_offsets(topic, 0, EARLIEST_LOCAL);
    broker.wait_until("the segments leave the disk", || {
        client.call(8, &request).topics[0].partitions[0].offset == count
    });
    let mut logs = with_suffix(paths_in(&folder.join("0")), ".log");
    logs.sort();
    assert_eq!(logs.len() as i64, count);
    logs
}

/// Creates the untiered topic `t`. Each partition has closed segments with ten records of this size,
/// and one more record. All bytes of a value are its offset.
pub(crate) fn create_wide_topic(
    broker: &Broker,
    partitions: i32,
    segments: u8,
    value_bytes: usize,
) {
    let mut client = Connection::open(broker);
    let segment_bytes = (10 * (value_bytes + 100)).to_string();
    let options = [
        ("internal.segment.bytes", &*segment_bytes),
        ("local.retention.bytes", "1"),
        ("file.delete.delay.ms", "0"),
    ];
    client.call(7, &create_request("t", partitions, &options));
    for offset in 0..=10 * segments {
        let mut request = produce("t", -1, &[&vec![offset; value_bytes]]);
        for index in 0..partitions {
            request.topic_data[0].partition_data[0].index = index;
            broker.wait_until("the record is written", || {
                client.call(9, &request).responses[0].partition_responses[0].error_code == 0
            });
        }
    }
}

/// Tiers that topic, and waits until its closed segments have left the disk.
pub(crate) fn tier_wide_topic(broker: &Broker, partitions: i32, segments: u8) {
    let mut client = Connection::open(broker);
    set_option(&mut client, "t", "remote.storage.enable", "true");
    for index in 0..partitions {
        let request = list_offsets("t", index, EARLIEST_LOCAL);
        broker.wait_until("the segments leave the disk", || {
            client.call(8, &request).topics[0].partitions[0].offset == 10 * i64::from(segments)
        });
    }
}

fn size_of(file: &Path) -> u64 {
    file.metadata().unwrap().len()
}
