//! Two single nodes with a mirror between them, and what the tests do with them.

use std::fs;
use std::ops::Range;
use std::path::PathBuf;

use bytes::Bytes;
use kafka_protocol::messages::OffsetCommitRequest;
use protocol_tests::Broker;
use protocol_tests::log_dirs::copy_dir;
use protocol_tests::mirror::Sites;
use protocol_tests::topics::{TOPIC, describe_request};
use protocol_tests::transactions::{GROUP, find_coordinator, stable_offset};
use protocol_tests::wait::wait_until;
use protocol_tests::wire::{Connection, commit_request, metadata};

pub(super) const POLICY_VIOLATION: i16 = 44;
/// The internal topics get one partition, so that they are ready sooner.
pub(super) const SMALL: &[(&str, &str)] = &[
    ("offsets.topic.num.partitions", "1"),
    ("transaction.state.log.num.partitions", "1"),
    ("group.initial.rebalance.delay.ms", "0"),
    ("auto.create.topics.enable", "false"),
];

pub(super) struct Pair {
    pub(super) source: Broker,
    pub(super) target: Broker,
    pub(super) sites: Sites,
}

impl Pair {
    pub(super) fn start() -> Self {
        Self::start_with(&[], &[])
    }

    pub(super) fn start_with(of_source: &[(&str, &str)], of_target: &[(&str, &str)]) -> Self {
        let source = Broker::start_with(&[SMALL, of_source].concat());
        let target = Broker::start_with(&[SMALL, of_target].concat());
        let sites = Sites::new(&source.bootstrap(), &target.bootstrap());
        Self {
            source,
            target,
            sites,
        }
    }

    /// A connection to the source, and one to the target.
    pub(super) fn connect(&self) -> (Connection, Connection) {
        (
            Connection::open(&self.source),
            Connection::open(&self.target),
        )
    }

    /// Restarts the source, and keeps a copy of its disk from the time between.
    pub(super) fn save_disk_of_source(&mut self) {
        self.source.stop();
        copy_dir(&self.source.log_dir(), &self.saved_disk());
        self.source.restart();
    }

    /// Restarts the source with the disk that `save_disk_of_source` has kept.
    pub(super) fn roll_source_back(&mut self) {
        self.source.stop();
        fs::remove_dir_all(self.source.log_dir()).unwrap();
        copy_dir(&self.saved_disk(), &self.source.log_dir());
        self.source.restart();
    }

    fn saved_disk(&self) -> PathBuf {
        self.source.directory().join("saved")
    }
}

/// Writes one batch for each number, whose value is that number after `prefix`.
pub(super) fn write(client: &mut Connection, topic: &str, prefix: &str, numbers: Range<i64>) {
    for number in numbers {
        client.produce(topic, -1, &[format!("{prefix}{number}").as_bytes()]);
    }
}

pub(super) fn partition_count(client: &mut Connection, topic: &str) -> usize {
    client.call(12, &metadata(topic)).topics[0].partitions.len()
}

/// Waits until the first partition of a topic ends at this offset.
#[track_caller]
pub(super) fn wait_for_end(client: &mut Connection, topic: &str, end: i64) {
    wait_until(&format!("{topic} ends at {end}"), || {
        partition_count(client, topic) > 0 && client.ends_at(topic, 0, end)
    });
}

/// All records of the first partition, with their offsets.
pub(super) fn records(client: &mut Connection, topic: &str) -> Vec<(i64, Bytes)> {
    let end = client.end_offset(topic, 0);
    let mut next = client.start_offset(topic);
    let mut all = Vec::new();
    while next < end {
        let (found, after) = client.fetch_with_next_offset(topic, next);
        all.extend(found.into_iter().filter(|it| it.0 >= next));
        next = after;
    }
    all
}

/// Waits until the target has caught up, and compares all records.
#[track_caller]
pub(super) fn assert_copied(source: &mut Connection, target: &mut Connection, topic: &str) {
    wait_for_end(target, topic, source.end_offset(topic, 0));
    let start = source.start_offset(topic);
    wait_until("the log start follows", || {
        target.start_offset(topic) == start
    });
    assert_eq!(records(target, topic), records(source, topic));
}

pub(super) fn commit(client: &mut Connection, group: &str, topic: &str, offset: i64) {
    send_commit(client, &commit_request(group, topic, offset));
}

pub(super) fn send_commit(client: &mut Connection, request: &OffsetCommitRequest) {
    find_coordinator(client, GROUP, &request.group_id);
    wait_until("the offset is committed", || {
        client.call(8, request).topics[0].partitions[0].error_code == 0
    });
}

#[track_caller]
pub(super) fn wait_for_commit(client: &mut Connection, group: &str, topic: &str, offset: i64) {
    find_coordinator(client, GROUP, group);
    wait_until(&format!("{group} is at {offset}"), || {
        stable_offset(client, group, topic) == Some(offset)
    });
}

/// The value of an option of a topic, wherever it comes from.
pub(super) fn option(client: &mut Connection, topic: &str, name: &str) -> String {
    let described = client.call(4, &describe_request((TOPIC, topic)));
    let mut entries = described.results[0].configs.iter();
    let entry = entries.find(|it| *it.name == *name).unwrap();
    entry.value.as_deref().unwrap_or_default().to_owned()
}
