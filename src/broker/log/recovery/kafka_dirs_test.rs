//! Tests with log directories written by Apache Kafka 4.1.2, after a clean shutdown and after a
//! crash: consumers read the same records, and the files stay compatible.

use std::collections::{BTreeMap, HashSet};
use std::path::PathBuf;

use serde_json::Value;

use crate::checkpoint::{self, LOG_STARTS, RECOVERY_POINTS};
use crate::config::LogConfig;
use crate::log::Log;
use crate::read::{LogReader, LookupResult, ReadRange};
use crate::recovery;
use crate::testkit::*;
use barnabas_base::TopicPartition;
use barnabas_os::disk::Disk;
use barnabas_os::testkit::TempDir;
use barnabas_protocol::records::batch::{Batch, BatchHeader, Batches, TimestampType};
use barnabas_protocol::records::checksum;
use barnabas_protocol::records::record::{Record, Records, validate_records};

struct KafkaDir {
    dir: TempDir,
    partitions: Vec<KafkaPartition>,
    producers: Value,
    recovery_points: BTreeMap<TopicPartition, i64>,
    log_starts: BTreeMap<TopicPartition, i64>,
    is_clean: bool,
}

struct KafkaPartition {
    name: TopicPartition,
    /// What Kafka has reported about its log.
    expected: Value,
    config: LogConfig,
}

impl KafkaDir {
    fn unpack(archive: &[u8], json: &[u8], is_clean: bool) -> Self {
        let dir = TempDir::new();
        unpack(archive, dir.path());
        let json: Value = serde_json::from_slice(&gunzip(json)).unwrap();
        let mut partitions = Vec::new();
        for topic in json["topics"].as_array().unwrap() {
            let name = topic["name"].as_str().unwrap();
            for expected in topic["partitions"].as_array().unwrap() {
                let number = expected["partition"].as_i64().unwrap();
                let partition = TopicPartition::new(name, number.try_into().unwrap());
                partitions.push(KafkaPartition {
                    name: partition,
                    expected: expected.clone(),
                    config: config(&topic["configs"]),
                });
            }
        }
        let offsets = |name: &str| {
            let path = dir.path().join(name);
            let read = checkpoint::read_offsets(Disk, &path).unwrap();
            read.into_iter().collect::<BTreeMap<_, _>>()
        };
        Self {
            recovery_points: offsets(RECOVERY_POINTS),
            log_starts: offsets(LOG_STARTS),
            producers: json["producers"].clone(),
            dir,
            partitions,
            is_clean,
        }
    }

    fn path(&self, partition: &TopicPartition) -> PathBuf {
        self.dir.path().join(partition.to_string())
    }

    fn open(&self, partition: &TopicPartition, config: &LogConfig) -> Log {
        let offset = |map: &BTreeMap<_, i64>| map.get(partition).copied().unwrap_or(0);
        let mut open = opening(&self.path(partition), config.clone());
        open.partition = partition.clone();
        open.had_clean_shutdown = self.is_clean;
        open.recovery_point = offset(&self.recovery_points);
        open.log_start_offset = offset(&self.log_starts);
        recovery::open(open, &mut |_| ()).unwrap()
    }
}

fn config(options: &Value) -> LogConfig {
    let number = |key: &str| {
        options[key]
            .as_str()
            .map(|text| text.parse::<usize>().unwrap())
    };
    LogConfig {
        segment_index_bytes: number("segment.index.bytes").unwrap_or(8192),
        index_interval_bytes: number("index.interval.bytes").unwrap_or(4096) as u64,
        producer_id_expiration_ms: 10 * 365 * 86_400_000,
        ..LogConfig::default()
    }
}

fn check_records(partition: &TopicPartition, reader: &LogReader, wanted: &[Value]) {
    let mut wanted = wanted.iter();
    for bytes in read_batches(reader).values() {
        let batch = Batch::parse(bytes).unwrap();
        validate_records(&batch, u64::MAX, |_| ()).unwrap();
        if batch.header.is_control() {
            continue;
        }
        let records = Records::decompress(&batch, u64::MAX).unwrap();
        for record in records.iter().map(Result::unwrap) {
            let offset = batch.header.base_offset + i64::from(record.offset_delta);
            if offset < reader.log_start_offset() {
                continue;
            }
            let wanted = wanted.next().unwrap();
            assert_eq!(offset, wanted["offset"], "{partition}");
            check_record(partition, &batch.header, &record, wanted);
        }
    }
    assert_eq!(wanted.next(), None, "{partition}");
}

fn check_record(
    partition: &TopicPartition,
    header: &BatchHeader,
    record: &Record<'_>,
    wanted: &Value,
) {
    let at = format!("{partition} {}", wanted["offset"]);
    let timestamp = header.record_timestamp(record.timestamp_delta);
    assert_eq!(timestamp, wanted["timestamp"], "{at}");
    let kind = match header.timestamp_type() {
        TimestampType::CreateTime => "CreateTime",
        TimestampType::LogAppendTime => "LogAppendTime",
    };
    assert_eq!(kind, wanted["timestamp_type"], "{at}");
    let epoch = header.partition_leader_epoch;
    assert_eq!(epoch, wanted["leader_epoch"], "{at}");
    assert_eq!(record.key, bytes_of(&wanted["key"]), "{at}");
    match wanted.get("value_crc32c") {
        Some(crc) => assert_eq!(checksum::crc32c(record.value.unwrap()), *crc, "{at}"),
        None => assert_eq!(record.value, bytes_of(&wanted["value"]), "{at}"),
    }
    let headers = wanted["headers"].as_array().into_iter().flatten();
    let headers = headers.map(|header| (bytes_of(&header[0]).unwrap(), bytes_of(&header[1])));
    assert!(record.headers().eq(headers), "{at}");
}

fn bytes_of(value: &Value) -> Option<&[u8]> {
    value.as_str().map(str::as_bytes)
}

/// The offsets that a read_committed consumer sees in each fetch.
fn committed(reader: &LogReader, start: i64, stable: i64) -> Vec<i64> {
    let mut dropped = HashSet::new();
    let mut seen = Vec::new();
    let mut offset = start;
    while offset < stable {
        let range = ReadRange::new(offset..stable, 200);
        let LookupResult::Slice(slice) = reader.locate(&range).unwrap() else {
            break;
        };
        let aborted = reader.aborted_transactions(offset, &slice).unwrap();
        for batch in Batches::new(&slice.read().unwrap()).map(Result::unwrap) {
            let header = batch.header;
            let id = header.producer_id;
            offset = header.next_offset();
            let is_aborted = aborted.iter().any(|one| {
                let range = one.first_offset..one.last_offset;
                one.producer_id == id && range.contains(&header.base_offset)
            });
            if header.is_control() {
                dropped.remove(&id);
                continue;
            }
            if is_aborted {
                dropped.insert(id);
            }
            if !(header.is_transactional() && dropped.contains(&id)) {
                seen.extend(header.base_offset..=header.last_offset());
            }
        }
    }
    seen
}

fn check_log(partition: &TopicPartition, log: &Log, wanted: &Value) {
    let reader = log.reader();
    let end = log.log_end_offset();
    assert_eq!(
        reader.log_start_offset(),
        wanted["log_start"],
        "{partition}"
    );
    assert_eq!(end, wanted["high_watermark"], "{partition}");
    let stable = reader.last_stable_offset(end);
    assert_eq!(stable, wanted["last_stable_offset"], "{partition}");
    let newest = reader.offset_of_max_timestamp(end).unwrap();
    let newest = newest.map_or((-1, -1), |found| (found.timestamp, found.offset));
    assert_eq!(newest.0, wanted["max_timestamp"], "{partition}");
    assert_eq!(newest.1, wanted["max_timestamp_offset"], "{partition}");
    if let Some(records) = wanted["records"].as_array() {
        check_records(partition, &reader, records);
        check_times(partition, &reader, records);
    }
    if let Some(records) = wanted["records_committed"].as_array() {
        let offsets = records.iter().map(|one| one["offset"].as_i64().unwrap());
        let found = committed(&reader, reader.log_start_offset(), stable);
        assert_eq!(found, offsets.collect::<Vec<_>>(), "{partition}");
    }
}

/// Checks that a search by timestamp finds the first record that is not older.
fn check_times(partition: &TopicPartition, reader: &LogReader, records: &[Value]) {
    if partition.topic.contains("txn") {
        // The search also finds transaction markers, which clients do not see.
        return;
    }
    let time = |one: &Value| one["timestamp"].as_i64().unwrap();
    for record in records {
        let first = records.iter().find(|one| time(one) >= time(record));
        let first = first.unwrap();
        let found = reader.offset_by_time(time(record), i64::MAX).unwrap();
        let found = found.unwrap();
        assert_eq!(found.offset, first["offset"], "{partition} {record}");
        assert_eq!(found.timestamp, first["timestamp"], "{partition} {record}");
        assert_eq!(
            found.leader_epoch.0, first["leader_epoch"],
            "{partition} {record}"
        );
    }
}

fn check_producers(partition: &TopicPartition, log: &Log, wanted: &Value) {
    let Some(wanted) = wanted[partition.to_string()].as_array() else {
        return;
    };
    let active = log.active_producers();
    for wanted in wanted {
        let found = active
            .iter()
            .find(|one| one.producer_id == wanted["producer_id"]);
        let found = found.unwrap();
        assert_eq!(found.epoch, wanted["epoch"], "{partition}");
        assert_eq!(found.last_sequence, wanted["last_sequence"], "{partition}");
        assert_eq!(
            found.coordinator_epoch, wanted["coordinator_epoch"],
            "{partition}"
        );
        let txn_start = found.txn_start_offset.unwrap_or(-1);
        assert_eq!(txn_start, wanted["txn_start"], "{partition}");
    }
}

fn check_all_logs(dir: &KafkaDir) {
    for KafkaPartition {
        name: partition,
        expected: wanted,
        config,
    } in &dir.partitions
    {
        let log = dir.open(partition, config);
        check_log(partition, &log, wanted);
        check_producers(partition, &log, &dir.producers);
    }
}

#[test]
fn a_cleanly_closed_log_directory_has_the_same_records_as_in_kafka() {
    check_all_logs(&KafkaDir::unpack(CLEAN, CLEAN_JSON, true));
}

#[test]
fn a_crashed_log_directory_recovers_the_same_records_as_kafka() {
    check_all_logs(&KafkaDir::unpack(CRASH, CRASH_JSON, false));
}

#[test]
fn opening_and_closing_changes_no_byte() {
    let kafka_dir = KafkaDir::unpack(CLEAN, CLEAN_JSON, true);
    for KafkaPartition {
        name: partition,
        config,
        ..
    } in &kafka_dir.partitions
    {
        let path = kafka_dir.path(partition);
        let before = files_of(&path);
        kafka_dir.open(partition, config).close().unwrap();
        let after = files_of(&path);
        let names = |files: &[(String, Vec<u8>)]| -> Vec<String> {
            let names = files.iter().map(|(name, _)| name.clone());
            // Like Kafka, loading a log removes unneeded producer snapshots.
            names.filter(|name| !name.ends_with(".snapshot")).collect()
        };
        assert_eq!(names(&before), names(&after), "{partition}");
        for (name, content) in &after {
            let kafka = before.iter().find(|(other, _)| other == name).unwrap();
            let may_differ = name == "leader-epoch-checkpoint";
            assert!(may_differ || *content == kafka.1, "{partition} {name}");
        }
    }
}

#[test]
fn a_recovered_log_has_the_indexes_that_kafka_wrote() {
    let crashed = KafkaDir::unpack(CRASH, CRASH_JSON, false);
    let clean = KafkaDir::unpack(CLEAN, CLEAN_JSON, true);
    let changed = ["keys-0", "txn-1", "__transaction_state-0"];
    let mut compared = 0;
    for KafkaPartition {
        name: partition,
        config,
        ..
    } in &crashed.partitions
    {
        if changed.contains(&&*partition.to_string()) || partition.topic.starts_with("__consumer") {
            continue;
        }
        crashed.open(partition, config).close().unwrap();
        let kafka: BTreeMap<_, _> = files_of(&clean.path(partition)).into_iter().collect();
        for (name, content) in files_of(&crashed.path(partition)) {
            if ["index", "log"].iter().any(|end| name.ends_with(end)) {
                assert_eq!(Some(&content), kafka.get(&name), "{partition} {name}");
                compared += 1;
            }
        }
    }
    assert!(compared > 80, "{compared}");
}

#[test]
fn an_old_segment_is_kept_and_served() {
    let dir = TempDir::new();
    let old = include_bytes!("../testdata/magic0-1.log");
    write_file(&dir.path().join("00000000000000000000.log"), old);
    let log = open_crashed(dir.path(), LogConfig::default());
    assert_eq!(log.log_end_offset(), 6);
    let reader = log.reader();
    let slice = found_slice(reader.locate(&ReadRange::new(1..6, 1 << 20)).unwrap());
    assert!(slice.len < old.len() && slice.len > 100);
    let newest = reader.offset_of_max_timestamp(6).unwrap().unwrap();
    assert_eq!((newest.timestamp, newest.offset), (1_700_000_000_002, 5));
    let by_time = |time: i64| reader.offset_by_time(1_700_000_000_000 + time, 6).unwrap();
    assert_eq!(by_time(-1).unwrap().offset, 3);
    let within = by_time(1).unwrap();
    assert_eq!((within.timestamp, within.offset), (1_700_000_000_001, 4));
    assert_eq!(within.leader_epoch.0, -1);
    assert_eq!(by_time(3), None);
}

#[test]
fn producers_expire_on_load_unless_their_transaction_is_open() {
    let kafka_dir = KafkaDir::unpack(CLEAN, CLEAN_JSON, true);
    let partition = TopicPartition::new("txn", 0);
    let mut open = opening(&kafka_dir.path(&partition), LogConfig::default());
    open.had_clean_shutdown = true;
    open.recovery_point = 13;
    open.now_ms = NOW + 10 * 86_400_000;
    let log = recovery::open(open, &mut |_| ()).unwrap();
    let left = log.active_producers();
    assert_eq!((left.len(), left[0].producer_id), (1, 9));
    assert_eq!(log.reader().last_stable_offset(13), 9);
}
