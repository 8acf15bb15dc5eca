//! However the broker deletes files, it does not keep them open, so that their space is freed. Nor
//! does it keep more files open than its limit allows.

use std::fs;
use std::path::Path;

use kafka_protocol::records::Record;
use protocol_tests::Broker;
use protocol_tests::log_dirs::{
    move_replica, names_in, other_dir, paths_in, start_with_two_log_dirs, utf8,
};
use protocol_tests::topics::{create_topic, delete_records, delete_topic, set_option};
use protocol_tests::wire::{self, Connection, now_ms};

const SEGMENTS: u8 = 6;

/// The time between two records, which is long enough that each starts a new segment.
const HOUR: i64 = 3_600_000;

/// The deleted files in the broker's directory that it still has open.
fn deleted_files_still_open(broker: &Broker) -> Vec<String> {
    let descriptors = format!("/proc/{}/fd", broker.process().pid());
    let links = fs::read_dir(descriptors).expect("the broker runs");
    let files = links.filter_map(|link| fs::read_link(link.ok()?.path()).ok());
    let names = files.filter(|file| file.starts_with(broker.directory()));
    let names = names.map(|file| file.to_string_lossy().into_owned());
    names.filter(|name| name.ends_with(" (deleted)")).collect()
}

/// Counts the segments of a topic in all log directories, including those being deleted.
fn segment_count(broker: &Broker, topic: &str) -> usize {
    let dirs = [broker.log_dir(), other_dir(broker)];
    let partitions = dirs.iter().flat_map(|dir| paths_in(dir));
    let partitions = partitions.filter(|path| utf8(path).contains(&format!("/{topic}-0")));
    let names = partitions.flat_map(|path| names_in(&path));
    names.filter(|name| name.contains(".log")).count()
}

#[track_caller]
fn wait_until_closed(broker: &Broker, deletion: &str) {
    let mut open = Vec::new();
    broker.wait_until(&format!("files are closed after {deletion}"), || {
        let now = deleted_files_still_open(broker);
        if now != open {
            println!("deleted files that are open: {now:?}");
        }
        open = now;
        open.is_empty()
    });
}

/// Creates a topic with several segments and fetches from each, so that the broker opens them.
fn fill_topic(broker: &Broker, client: &mut Connection, topic: &str, options: &[(&str, &str)]) {
    let mut all = vec![
        ("segment.ms", "1000"),
        ("file.delete.delay.ms", "0"),
        ("retention.ms", "-1"),
    ];
    all.extend(options);
    create_topic(client, topic, &all);
    for n in 0..i64::from(SEGMENTS) {
        let record = Record {
            timestamp: now_ms() - (i64::from(SEGMENTS) - n) * HOUR,
            key: Some("k".into()),
            ..wire::record(0, &[7; 1000])
        };
        let batch = wire::encode_batch(&[record]);
        assert_eq!(client.try_produce_batch(topic, batch), (0, n));
    }
    for offset in 0..i64::from(SEGMENTS) {
        assert!(!client.fetch(topic, offset).is_empty());
    }
    assert_eq!(segment_count(broker, topic), usize::from(SEGMENTS));
}

#[test]
fn deleted_files_are_closed_however_they_are_deleted() {
    let broker = start_with_two_log_dirs(&[
        ("log.retention.check.interval.ms", "100"),
        ("log.initial.task.delay.ms", "100"),
        ("log.cleaner.backoff.ms", "50"),
        ("log.segment.delete.delay.ms", "0"),
        ("metadata.log.max.record.bytes.between.snapshots", "100"),
    ]);
    let other = other_dir(&broker);
    let client = &mut Connection::open(&broker);
    // After deletions of this kind, two segments are left, and the others are closed.
    let wait_for_deletion = |topic: &str, kind: &str| {
        broker.wait_until(kind, || segment_count(&broker, topic) == 2);
        wait_until_closed(&broker, kind);
    };

    fill_topic(&broker, client, "by-size", &[]);
    set_option(client, "by-size", "retention.bytes", "1500");
    wait_for_deletion("by-size", "retention by size");

    fill_topic(&broker, client, "by-age", &[]);
    let age = (5 * HOUR / 2).to_string();
    set_option(client, "by-age", "retention.ms", &age);
    wait_for_deletion("by-age", "retention by age");

    fill_topic(&broker, client, "by-offset", &[]);
    assert_eq!(delete_records(client, "by-offset", 4), (0, 4));
    assert_eq!(client.start_offset("by-offset"), 4);
    wait_for_deletion("by-offset", "DeleteRecords");

    let dirty = ("min.cleanable.dirty.ratio", "0.01");
    fill_topic(&broker, client, "compacted", &[dirty]);
    set_option(client, "compacted", "cleanup.policy", "compact");
    wait_for_deletion("compacted", "compaction");

    fill_topic(&broker, client, "moved", &[]);
    let is_in = |dir: &Path| dir.join("moved-0").exists();
    let to = if is_in(&other) {
        broker.log_dir()
    } else {
        other
    };
    assert_eq!(move_replica(client, "moved", utf8(&to)), 0);
    broker.wait_until("a move", || {
        is_in(&to) && segment_count(&broker, "moved") == usize::from(SEGMENTS)
    });
    wait_until_closed(&broker, "a move");

    fill_topic(&broker, client, "deleted", &[]);
    delete_topic(client, "deleted");
    broker.wait_until("DeleteTopics", || segment_count(&broker, "deleted") == 0);
    wait_until_closed(&broker, "DeleteTopics");

    // So many changes make the metadata log delete old snapshots and segments.
    for n in 0..20 {
        client.create_topic(&format!("many-{n}"), 1);
    }
    wait_until_closed(&broker, "snapshots of the metadata");
}

#[cfg(feature = "later-tiers")]
mod second {
    use protocol_tests::skip_unless_barnabas;

    use super::*;

    #[test]
    fn partitions_beyond_the_limit_of_open_files_work_and_lock_no_client_out() {
        const PARTITIONS: i32 = 150;
        skip_unless_barnabas!();
        let mut broker = Broker::prepare(&[]);
        broker.run_under(&["prlimit", "--nofile=256:256"]);
        broker.restart();
        assert!(broker.output().contains("the limit of open files is low"));
        let mut client = Connection::open(&broker);
        client.create_topic("many", PARTITIONS);
        for partition in 0..PARTITIONS {
            let mut request = wire::produce("many", -1, &[b"a record"]);
            request.topic_data[0].partition_data[0].index = partition;
            let response = client.call(9, &request);
            assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
        }
        let mut others: Vec<_> = (0..30).map(|_| Connection::open(&broker)).collect();
        others.iter_mut().for_each(Connection::check_api_versions);
        broker.kill();
        broker.restart();
        let mut client = Connection::open(&broker);
        assert!((0..PARTITIONS).all(|partition| client.end_offset("many", partition) == 1));
        broker.kill();
        assert!(!broker.output().contains("Too many open files"));
    }
}
