//! Log directories written by Kafka, and small batches, for the tests of the log.
#![allow(clippy::unwrap_used, reason = "only tests run this code")]
#![cfg_attr(not(test), expect(dead_code, reason = "other crates use a part"))]

use std::collections::BTreeMap;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock};

use bytes::Bytes;
use parking_lot::Mutex;

use super::clean::cleaner::{
    self, CleanerBuffers, CleaningError, CleaningJob, CleaningSignal, CompactionStats,
};
use super::config::{LogConfig, Tiering};
use super::contiguous::ContiguousRange;
use super::dirs::LogDirs;
use super::dirs::log_dir::{NewLog, NodeIdentity};
use super::file_cache::{FileCache, FileLimits};
use super::log::{AppendContext, AppendError, DeletedFiles, Log, LogAppendInfo};
use super::producers::{AppendOrigin, TransactionVerification};
use super::read::{LogReader, LogSlice, LookupResult, ReadRange};
use super::recovery::{self, LogOpenOptions};
use super::validator::{self, ValidationContext};
use barnabas_base::{LeaderEpoch, TopicId, TopicPartition};
use barnabas_os::disk::{DirEntry, Disk, OpenMode};
use barnabas_protocol::records::batch::Batches;
use barnabas_protocol::records::build::BatchBuilder;

pub(crate) const CLEAN: &[u8] = include_bytes!("testdata/clean.tar.gz");
pub(crate) const CLEAN_JSON: &[u8] = include_bytes!("testdata/clean.json.gz");
pub(crate) const CRASH: &[u8] = include_bytes!("testdata/crash.tar.gz");
pub(crate) const CRASH_JSON: &[u8] = include_bytes!("testdata/crash.json.gz");

/// A time later than all of the test data.
pub(crate) const NOW: i64 = 1_795_980_000_000;

pub(crate) fn gunzip(bytes: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    flate2::read::GzDecoder::new(bytes)
        .read_to_end(&mut out)
        .unwrap();
    out
}

/// Unpacks a tar archive except for the directory `__cluster_metadata-0`.
pub(crate) fn unpack(archive: &[u8], into: &Path) {
    let tar = gunzip(archive);
    let mut at = 0;
    while tar[at] != 0 {
        let header = &tar[at..at + 512];
        let text = |range: std::ops::Range<usize>| {
            let field = &header[range];
            let end = field.iter().position(|byte| *byte == 0);
            String::from_utf8_lossy(&field[..end.unwrap_or(field.len())]).into_owned()
        };
        let name = text(0..100);
        let size = usize::from_str_radix(text(124..136).trim(), 8).unwrap();
        let path = into.join(name.trim_start_matches("./"));
        let content = &tar[at + 512..at + 512 + size];
        at += 512 + size.div_ceil(512) * 512;
        if name.contains("__cluster_metadata") {
            continue;
        }
        match header[156] {
            b'5' => Disk.create_dir_all(&path).unwrap(),
            b'0' | 0 => {
                let file = Disk.open(&path, OpenMode::Write).unwrap();
                file.write_all_at(content, 0).unwrap();
            }
            kind => panic!("entry of kind {kind}"),
        }
    }
}

/// The default parameters for opening a test log.
pub(crate) fn opening(dir: &Path, config: LogConfig) -> LogOpenOptions {
    LogOpenOptions {
        partition: TopicPartition::new("t", 0),
        dir: dir.to_owned(),
        // Most tests have no other directory.
        log_dir: dir.to_owned(),
        cache: FileCache::new(Disk, FileLimits::with_slots(16)),
        config: Arc::new(config),
        had_clean_shutdown: false,
        recovery_point: 0,
        cleaned_offset: 0,
        log_start_offset: 0,
        now_ms: NOW,
    }
}

pub(crate) fn open_crashed(dir: &Path, config: LogConfig) -> Log {
    reopen(dir, config, false, 0)
}

/// Opens a log after a clean shutdown or a crash, with the checkpointed recovery point.
pub(crate) fn reopen(
    dir: &Path,
    config: LogConfig,
    had_clean_shutdown: bool,
    recovery_point: i64,
) -> Log {
    let options = LogOpenOptions {
        had_clean_shutdown,
        recovery_point,
        ..opening(dir, config)
    };
    recovery::open(options, &mut |_| ()).unwrap()
}

/// The options of a tiered topic whose segments leave the disk as soon as they are uploaded.
pub fn tiered() -> LogConfig {
    let tiering = Tiering {
        local_retention_ms: 0,
        local_retention_bytes: -1,
        copy_lag_ms: 0,
        copy_lag_bytes: -1,
        is_read_only: false,
    };
    LogConfig {
        tiering: Some(tiering),
        remote_storage_enable: true,
        ..LogConfig::default()
    }
}

/// Opens log directories of node 1.
pub fn open_log_dirs(paths: &[PathBuf]) -> LogDirs {
    let identity = NodeIdentity {
        cluster_id: "QmFybmFiYXNGaXh0dXJlMQ".into(),
        node_id: 1,
    };
    LogDirs::open(Disk, paths, &identity, FileLimits::with_slots(16)).0
}

/// A log with the default config.
pub fn new_log(partition: &TopicPartition, topic_id: Option<TopicId>) -> NewLog<'_> {
    static CONFIG: LazyLock<Arc<LogConfig>> = LazyLock::new(Arc::default);
    NewLog {
        partition,
        topic_id,
        config: &CONFIG,
        now_ms: NOW,
    }
}

/// Appends a batch of a client.
pub(crate) fn append(log: &mut Log, records: &Bytes) -> LogAppendInfo {
    log.append(records, client_append(0)).unwrap()
}

/// Appends the marker that ends a transaction.
pub(crate) fn append_marker(log: &mut Log, producer_id: i64, committed: bool) -> LogAppendInfo {
    let marker = marker_batch(producer_id, committed);
    log.append(&marker, coordinator_append(0)).unwrap()
}

/// The records that a lookup found.
pub fn found_slice(found: LookupResult) -> LogSlice {
    let LookupResult::Slice(slice) = found else {
        panic!("{found:?}");
    };
    slice
}

/// Reads all batches in order, like a consumer, and returns their bytes by base offset.
pub fn read_batches(reader: &LogReader) -> BTreeMap<i64, Vec<u8>> {
    let mut batches = BTreeMap::new();
    let mut offset = reader.log_start_offset();
    loop {
        let range = ReadRange::new(offset..reader.log_end_offset(), 300);
        let found = reader.locate(&range).unwrap();
        if matches!(found, LookupResult::Empty) {
            return batches;
        }
        for batch in Batches::new(&found_slice(found).read().unwrap()) {
            // The last batch may be incomplete.
            let Ok(batch) = batch else { break };
            batch.check_crc().unwrap();
            offset = batch.header.next_offset();
            batches.insert(batch.header.base_offset, batch.bytes().to_vec());
        }
    }
}

/// Adds one record to a batch and builds it.
pub fn single(
    mut builder: BatchBuilder,
    at_ms: i64,
    key: Option<&[u8]>,
    value: Option<&[u8]>,
) -> Bytes {
    builder.append(at_ms, key, value, &[]);
    Bytes::from(builder.build().unwrap())
}

/// Adds records with these keys and values to a batch and builds it.
pub(crate) fn filled<'a>(
    mut builder: BatchBuilder,
    pairs: impl IntoIterator<Item = (&'a str, Option<&'a str>)>,
) -> Bytes {
    for (key, value) in pairs {
        let value = value.map(str::as_bytes);
        builder.append(1000, Some(key.as_bytes()), value, &[(b"h", None)]);
    }
    Bytes::from(builder.build().unwrap())
}

/// Creates a batch of these keys and values without a producer.
pub(crate) fn keyed(pairs: &[(&str, Option<&str>)]) -> Bytes {
    filled(BatchBuilder::new(0), pairs.iter().copied())
}

pub fn batch(count: usize, value_len: usize) -> Bytes {
    repeated(BatchBuilder::new(0), count, &vec![b'v'; value_len])
}

/// Starts to describe a batch of an idempotent producer, which begins with sequence 0.
pub fn producer_batch(producer_id: i64) -> ProducerBatchBuilder {
    ProducerBatchBuilder {
        producer_id,
        sequence: 0,
        is_transactional: false,
    }
}

/// The producer's part of a batch, which [`Self::records`] completes.
pub struct ProducerBatchBuilder {
    producer_id: i64,
    sequence: i32,
    is_transactional: bool,
}

impl ProducerBatchBuilder {
    pub fn sequence(self, sequence: i32) -> Self {
        Self { sequence, ..self }
    }

    pub fn transactional(self) -> Self {
        Self {
            is_transactional: true,
            ..self
        }
    }

    /// Creates the batch with this number of records.
    pub fn records(self, count: usize) -> Bytes {
        let builder = if self.is_transactional {
            transaction(self.producer_id, self.sequence)
        } else {
            BatchBuilder::new(0).producer(self.producer_id, 0, self.sequence)
        };
        repeated(builder, count, b"v")
    }
}

/// Starts to build a batch of a transactional producer.
pub(crate) fn transaction(id: i64, sequence: i32) -> BatchBuilder {
    BatchBuilder::new(0)
        .producer(id, 0, sequence)
        .transactional()
}

fn repeated(mut builder: BatchBuilder, count: usize, value: &[u8]) -> Bytes {
    for n in 0..count {
        builder.append(1000 + n as i64, Some(b"k"), Some(value), &[]);
    }
    Bytes::from(builder.build().unwrap())
}

/// Creates a transaction marker.
pub fn marker_batch(id: i64, committed: bool) -> Bytes {
    let record = barnabas_protocol::records::control::ControlRecord::EndTransaction {
        committed,
        coordinator_epoch: 1,
    };
    let builder = transaction(id, -1).control();
    single(builder, 2000, Some(&record.key()), Some(&record.value()))
}

pub fn client_append(epoch: i32) -> AppendContext {
    AppendContext {
        origin: AppendOrigin::Client,
        leader_epoch: LeaderEpoch(epoch),
        now_ms: 1500,
        verification: TransactionVerification::NotRequired,
    }
}

pub fn coordinator_append(epoch: i32) -> AppendContext {
    AppendContext {
        origin: AppendOrigin::Coordinator,
        ..client_append(epoch)
    }
}

/// A configuration with small segments and dense indexes.
pub(crate) fn small_segments() -> LogConfig {
    LogConfig {
        segment_bytes: 2000,
        segment_index_bytes: 1000,
        index_interval_bytes: 200,
        ..LogConfig::default()
    }
}

/// Compacts a log at a given time, with an offset map of `slots` keys.
pub(crate) fn try_clean(
    log: &Mutex<Log>,
    from: Option<i64>,
    now_ms: i64,
    slots: u64,
) -> Result<CompactionStats, CleaningError> {
    let mut replaced = Vec::new();
    let mut throttle = |_| CleaningSignal::Continue;
    let mut on_replaced = |deleted| replaced.push(deleted);
    let cleaned = clean_with_callbacks(log, from, now_ms, slots, &mut throttle, &mut on_replaced);
    for deleted in replaced {
        deleted.remove()?;
    }
    cleaned
}

/// Like [`try_clean`], with the callbacks of a [`CleaningJob`].
pub(crate) fn clean_with_callbacks(
    log: &Mutex<Log>,
    from: Option<i64>,
    now_ms: i64,
    slots: u64,
    throttle: &mut dyn FnMut(u64) -> CleaningSignal,
    on_replaced: &mut dyn FnMut(DeletedFiles),
) -> Result<CompactionStats, CleaningError> {
    let reader = log.lock().reader();
    let stable = reader.last_stable_offset(reader.log_end_offset());
    let range = reader.cleanable_range(stable, from, now_ms, &Default::default())?;
    cleaner::clean_log(CleaningJob {
        keeps_expired: false,
        log,
        range,
        memory: CleanerBuffers {
            map_bytes: slots * 24,
            load_factor: 0.9,
            io_bytes: 0,
        },
        now_ms,
        throttle,
        flush: &mut || Ok(log.lock().flush_now()?),
        on_replaced,
    })
}

/// Creates a file or replaces its content.
pub fn write_file(path: &Path, content: &[u8]) {
    let file = Disk.open(path, OpenMode::Write).unwrap();
    file.set_len(0).unwrap();
    file.write_all_at(content, 0).unwrap();
}

/// Makes a log look as if Apache Kafka or an earlier release had written it.
pub(crate) fn remove_contiguous_range(dir: &Path) {
    for entry in Disk.list(dir).unwrap() {
        if ContiguousRange::parse(&entry.name).is_some() {
            Disk.remove_file(&dir.join(entry.name)).unwrap();
        }
    }
}

/// The number of files in a directory whose names end with `suffix`.
pub(crate) fn count_files(dir: &Path, suffix: &str) -> usize {
    let entries = Disk.list(dir).unwrap().into_iter();
    entries.filter(|entry| entry.name.ends_with(suffix)).count()
}

/// The concatenated bytes of all segments of a log.
pub fn segment_bytes(dir: &Path) -> Vec<u8> {
    let files = files_of(dir).into_iter();
    let segments = files.filter(|(name, _)| name.ends_with(".log"));
    segments.flat_map(|(_, content)| content).collect()
}

/// The names and contents of all files in a directory.
pub(crate) fn files_of(dir: &Path) -> Vec<(String, Vec<u8>)> {
    let read = |entry: DirEntry| {
        let content = Disk.read(&dir.join(&entry.name)).unwrap();
        (entry.name, content)
    };
    let entries = Disk.list(dir).unwrap().into_iter();
    entries.filter(|it| !it.is_dir).map(read).collect()
}

impl Log {
    /// Appends one batch as the leader, after validating it.
    pub fn append(
        &mut self,
        records: &Bytes,
        context: AppendContext,
    ) -> Result<LogAppendInfo, AppendError> {
        let config = self.config();
        let checked = validator::validate_batch(
            records,
            &ValidationContext {
                config: &config,
                origin: context.origin,
                partition: &self.partition,
                now_ms: context.now_ms,
                log_start_offset: self.log_start_offset(),
            },
        )?;
        self.append_validated(checked.borrowed(), context)
    }
}
