//! A randomized test of one log on a simulated disk that loses unsynced data in a crash. Random
//! operations append, roll, flush, compact and truncate the log, and any disk operation may crash.
//! Afterwards all durable records must exist, no others than those written, and no hole. One of the
//! crashes starts another round, in which recovery may crash too.

use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use parking_lot::Mutex;

use crate::checkpoint::{self, LOG_STARTS, RECOVERY_POINTS};
use crate::clean::cleaner::CleaningSignal;
use crate::config::LogConfig;
use crate::fault::Fault;
use crate::log::{AppendError, DeletedFiles, Log};
use crate::read::{LookupResult, ReadRange};
use crate::recovery::{self, LogOpenOptions};
use crate::testkit::*;
use barnabas_base::TopicPartition;
use barnabas_os::disk::Disk;
use barnabas_os::random::TestRng;
use barnabas_os::sim_disk::{self, CrashedDisk, Failure, OperationLog};
use barnabas_os::testkit::TempDir;
use barnabas_protocol::records::batch::Batches;
use barnabas_protocol::records::build::BatchBuilder;
use barnabas_protocol::records::record::Records;

/// The number of seeds, of runs per seed, and of crashes per run.
const SEEDS: u64 = 40;
const ROUNDS: usize = 3;
const CRASHES: usize = 6;
const STEPS: usize = 60;

#[derive(Clone, Debug, PartialEq, Eq)]
struct AppendedRecord {
    key: String,
    value: Option<String>,
    producer: i64,
}

/// The expected state of the log after an operation.
#[derive(Clone, Debug, Default)]
struct ExpectedState {
    /// All offsets below this one are durable.
    durable: i64,
    log_start: i64,
    is_compacted: bool,
    /// The first offset that is not compacted, according to the cleaner checkpoint.
    cleaned_to: Option<i64>,
    records: BTreeMap<i64, AppendedRecord>,
    aborted: Vec<Abort>,
}

/// An aborted transaction.
#[derive(Clone, Copy, Debug)]
struct Abort {
    producer: i64,
    first_offset: i64,
    marker_offset: i64,
}

struct WrittenBatch {
    producer: i64,
    last_sequence: i32,
    last_offset: i64,
}

struct CrashSimulation {
    root: PathBuf,
    rng: TestRng,
    config: LogConfig,
    log: Mutex<Log>,
    expected: ExpectedState,
    states: Vec<ExpectedState>,
    /// All records that were appended at each offset, which is reused after a truncation.
    versions: HashMap<i64, Vec<AppendedRecord>>,
    /// Transactions whose abort failed, although the marker may be on disk after a crash.
    maybe_aborted: Vec<Abort>,
    /// The first offset of the open transaction of each producer.
    open: BTreeMap<i64, i64>,
    truncates: bool,
    /// The log is never truncated below this offset, as it equals the leader's log up to here.
    truncation_min: i64,
    /// The highest log start offset so far. The state of producers without later records may be
    /// lost.
    highest_start: i64,
    now_ms: i64,
    deleted: Vec<DeletedFiles>,
    /// Whether the log is unusable after a disk failure.
    is_unusable: bool,
    /// The base offsets of all batches.
    bases: Vec<i64>,
    /// All batches that producers have written.
    sequences: Vec<WrittenBatch>,
    count: usize,
}

/// Opens the log as after a crash, with the offsets from the checkpoints.
fn open(root: &Path, config: &LogConfig) -> Log {
    recovery::open(opening_crashed(root, config), &mut |_| ()).unwrap()
}

fn opening_crashed(root: &Path, config: &LogConfig) -> LogOpenOptions {
    let offset = |name| {
        let found = checkpoint::read_offsets(Disk, &root.join(name)).unwrap();
        found.first().map_or(0, |(_, offset)| *offset)
    };
    LogOpenOptions {
        recovery_point: offset(RECOVERY_POINTS),
        log_start_offset: offset(LOG_STARTS),
        ..opening(&root.join("t-0"), config.clone())
    }
}

impl CrashSimulation {
    fn new(root: &Path, seed: u64) -> Self {
        let mut rng = TestRng(seed);
        sim_disk::start_recording();
        Disk.create_dir_all(&root.join("t-0")).unwrap();
        let config = LogConfig {
            compact: true,
            min_cleanable_ratio: 0.0,
            delete_retention_ms: 5,
            delete: rng.chance_one_in(4),
            retention_bytes: 4000,
            retention_ms: -1,
            producer_id_expiration_ms: i64::MAX,
            segment_bytes: 900 + rng.next_below(900) as u64,
            ..small_segments()
        };
        let log = Mutex::new(open(root, &config));
        Self {
            root: root.to_owned(),
            truncates: rng.chance_one_in(3),
            rng,
            config,
            log,
            expected: ExpectedState::default(),
            states: Vec::new(),
            versions: HashMap::new(),
            maybe_aborted: Vec::new(),
            open: BTreeMap::new(),
            truncation_min: 0,
            highest_start: 0,
            now_ms: NOW,
            deleted: Vec::new(),
            is_unusable: false,
            bases: Vec::new(),
            sequences: Vec::new(),
            count: 0,
        }
    }

    /// Starts another round with the files that a crash left.
    fn restart(mut self, root: &Path, left: SurvivingLog) -> Self {
        let before = &self.states[left.mark];
        let found = left.found;
        let records = found.records.into_iter();
        self.expected.durable = left.durable;
        self.expected.log_start = before.log_start;
        // If the cleaner checkpoint is lost, the whole log is compacted again.
        self.expected.cleaned_to = before.cleaned_to.filter(|_| self.rng.chance_one_in(2));
        self.expected.records = records.map(|(at, (record, _))| (at, record)).collect();
        let has_marker = |it: &Abort| found.markers.contains(&it.marker_offset);
        self.expected.aborted.retain(has_marker);
        self.bases = found.bases;
        self.deleted.clear();
        root.clone_into(&mut self.root);
        sim_disk::start_recording_in(root).unwrap();
        sim_disk::record_mark(0);
        self.states = vec![self.expected.clone()];
        let log = open(root, &self.config);
        let producers = log.active_producers().into_iter();
        let open = producers.filter_map(|one| Some((one.producer_id, one.txn_start_offset?)));
        self.open = open.collect();
        self.log = Mutex::new(log);
        assert!(self.checkpoint());
        self
    }

    /// Runs all operations until the first fault, and returns the expected states.
    fn run(&mut self) -> OperationLog {
        self.record_state();
        self.is_unusable = false;
        let failure = match self.rng.next_below(8) {
            0 => Some(Failure::Broken),
            1 | 2 => Some(Failure::Full),
            _ => None,
        };
        if let Some(failure) = failure {
            sim_disk::fail_after(self.rng.next_below(600), failure);
        }
        for _ in 0..STEPS {
            self.now_ms += 1;
            let fails = !self.step();
            if fails && (self.is_unusable || failure != Some(Failure::Full)) {
                // A failed log directory is no longer used, but one on a full disk is.
                self.update_log_start();
                break;
            }
            self.record_state();
        }
        sim_disk::stop_recording()
    }

    fn record_state(&mut self) {
        self.expected.durable = self.log.lock().recovery_point();
        self.update_log_start();
        sim_disk::record_mark(self.states.len());
        self.states.push(self.expected.clone());
    }

    fn update_log_start(&mut self) {
        self.expected.log_start = self.log.lock().log_start_offset();
        self.highest_start = self.highest_start.max(self.expected.log_start);
    }

    fn step(&mut self) -> bool {
        match self.rng.next_below(20) {
            0..9 => self.append(),
            9..11 => self.end_transaction(),
            11..14 => self.flush(),
            14..16 => self.clean(),
            16 => self.delete_records(),
            17 => self.truncate(),
            18 => self.roll(),
            _ if self.rng.chance_one_in(3) => self.reopen_after_kill(),
            _ if self.rng.chance_one_in(3) => self.close_and_reopen(),
            _ => self.remove_deleted(),
        }
    }

    fn append(&mut self) -> bool {
        let producer = match self.rng.next_below(4) {
            0 => 7 + self.rng.next_below(2) as i64,
            _ => -1,
        };
        let mut builder = BatchBuilder::new(0);
        if producer >= 0 {
            builder = builder.producer(producer, 0, self.next_sequence(producer));
            if !self.truncates {
                builder = builder.transactional();
            }
        }
        let mut records = Vec::new();
        for _ in 0..=self.rng.next_below(3) {
            self.count += 1;
            let key = format!("k{}", self.rng.next_below(9));
            // Some batches are larger than an atomic disk write, so a crash may leave only their
            // headers.
            let is_large = records.is_empty() && self.rng.chance_one_in(4);
            let more = "x".repeat(if is_large { 550 } else { 0 });
            let is_tombstone = self.rng.chance_one_in(5);
            let value = (!is_tombstone).then(|| format!("value {}{more}", self.count));
            let bytes = value.as_deref().map(str::as_bytes);
            builder.append(1000, Some(key.as_bytes()), bytes, &[]);
            records.push(AppendedRecord {
                key,
                value,
                producer,
            });
        }
        let bytes = Bytes::from(builder.build().unwrap());
        if producer >= 0 {
            let last = records.len() as i64 - 1;
            let sequence = self.next_sequence(producer) + i32::try_from(last).unwrap();
            let last_offset = self.log.lock().log_end_offset() + last;
            self.sequences.push(WrittenBatch {
                producer,
                last_sequence: sequence,
                last_offset,
            });
        }
        let first = self.log.lock().log_end_offset();
        let appended = self.log.lock().append(&bytes, coordinator_append(0));
        // After a failed append, the records may still be on disk after a crash.
        for (offset, record) in (first..).zip(&records) {
            let versions = self.versions.entry(offset).or_default();
            versions.push(record.clone());
        }
        match appended {
            Ok(appended) => assert_eq!(appended.first_offset, first),
            Err(AppendError::Fault(_)) => return false,
            Err(other) => panic!("{other:?}"),
        }
        self.bases.push(first);
        if producer >= 0 && !self.truncates {
            self.open.entry(producer).or_insert(first);
        }
        self.expected.records.extend((first..).zip(records));
        true
    }

    fn next_sequence(&self, producer: i64) -> i32 {
        let active = self.log.lock().active_producers();
        let known = active.iter().find(|one| one.producer_id == producer);
        known.map_or(0, |known| known.last_sequence + 1)
    }

    fn end_transaction(&mut self) -> bool {
        let Some((producer, first)) = self.open.pop_first() else {
            return true;
        };
        let committed = self.rng.chance_one_in(2);
        let marker = marker_batch(producer, committed);
        let end = self.log.lock().log_end_offset();
        let done = self.log.lock().append(&marker, coordinator_append(0));
        let abort = Abort {
            producer,
            first_offset: first,
            marker_offset: end,
        };
        if done.is_err() {
            self.open.insert(producer, first);
            self.maybe_aborted.push(abort);
        } else if !committed {
            self.expected.aborted.push(abort);
        }
        done.is_ok()
    }

    fn flush(&mut self) -> bool {
        let flush = if self.rng.chance_one_in(2) {
            self.log.lock().begin_flush_with_resume_point()
        } else {
            self.log.lock().begin_flush()
        };
        let Ok(flush) = flush else { return false };
        // The flush does not cover operations that run at the same time.
        if !self.interleave() || flush.sync().is_err() || !self.interleave() {
            return false;
        }
        let finished = self.log.lock().finish_flush(&flush);
        finished.is_ok() && (!self.rng.chance_one_in(2) || self.checkpoint())
    }

    fn interleave(&mut self) -> bool {
        match self.rng.next_below(12) {
            0..2 => self.append(),
            2 => self.roll(),
            3 => self.truncate(),
            4 => self.delete_records(),
            _ => true,
        }
    }

    fn clean(&mut self) -> bool {
        // After a crash during this operation, the log may already be compacted.
        self.expected.is_compacted = true;
        self.record_state();
        let slots = 4 + self.rng.next_below(40) as u64;
        let cleaned = clean_with_callbacks(
            &self.log,
            self.expected.cleaned_to,
            self.now_ms,
            slots,
            &mut |_| CleaningSignal::Continue,
            &mut |deleted| self.deleted.push(deleted),
        );
        let Ok(cleaned) = cleaned else {
            // The failed operation may have been partly completed.
            self.truncation_min = self.log.lock().log_end_offset();
            return false;
        };
        self.expected.cleaned_to = Some(cleaned.end_offset);
        self.truncation_min = self.truncation_min.max(cleaned.end_offset);
        self.retain()
    }

    fn add_deleted(&mut self, deleted: Result<DeletedFiles, Fault>) -> bool {
        deleted.map(|deleted| self.deleted.push(deleted)).is_ok()
    }

    fn retain(&mut self) -> bool {
        let mut log = self.log.lock();
        let end = log.log_end_offset();
        let retained = log.delete_old_segments(end, self.now_ms);
        drop(log);
        self.add_deleted(retained.map(|retained| retained.deleted_files))
    }

    fn delete_records(&mut self) -> bool {
        let mut log = self.log.lock();
        let start = log.log_start_offset();
        let end = log.log_end_offset();
        let room = usize::try_from(end - start).unwrap();
        let to = start + self.rng.next_below(room / 3 + 1) as i64;
        let raised = log.advance_log_start_offset(to);
        let deleted = raised.and_then(|_| log.delete_segments_below(to));
        drop(log);
        self.add_deleted(deleted)
    }

    /// Only the part that is not compacted can differ from the leader's log.
    fn truncate(&mut self) -> bool {
        if !self.truncates {
            return true;
        }
        let mut log = self.log.lock();
        let from = self.truncation_min.max(log.log_start_offset());
        // Leader and follower logs diverge only at batch boundaries.
        let all = self.bases.partition_point(|base| *base < from);
        let Some(at) = (self.bases.len() - all).checked_sub(1) else {
            return true;
        };
        let at = all + self.rng.next_below(at + 1);
        let to = self.bases[at];
        self.bases.truncate(at);
        let truncated = log.truncate_to(to, self.now_ms);
        let end = log.log_end_offset();
        let point = log.recovery_point();
        drop(log);
        self.expected.records.split_off(&end);
        self.expected.durable = self.expected.durable.min(point);
        let stored = self.add_deleted(truncated)
            && self.write_checkpoint(RECOVERY_POINTS, point)
            && self.log.lock().finish_checkpoint(point).is_ok();
        // Nothing may be appended before.
        self.is_unusable = !stored;
        stored
    }

    fn roll(&self) -> bool {
        let mut log = self.log.lock();
        let end = log.log_end_offset();
        log.roll(end, self.now_ms).is_ok()
    }

    /// Closes the log cleanly and opens it again.
    fn close_and_reopen(&mut self) -> bool {
        self.deleted.clear();
        self.is_unusable = true;
        if self.log.lock().close().is_err() || !self.checkpoint() {
            return false;
        }
        let clean = LogOpenOptions {
            had_clean_shutdown: true,
            ..opening_crashed(&self.root, &self.config)
        };
        let Ok(log) = recovery::open(clean, &mut |_| ()) else {
            return false;
        };
        self.log = Mutex::new(log);
        self.is_unusable = false;
        true
    }

    fn checkpoint(&self) -> bool {
        let mut log = self.log.lock();
        let point = log.recovery_point();
        let start = log.log_start_offset();
        self.write_checkpoint(RECOVERY_POINTS, point)
            && log.finish_checkpoint(point).is_ok()
            && self.write_checkpoint(LOG_STARTS, start)
    }

    fn write_checkpoint(&self, name: &str, offset: i64) -> bool {
        let entry = (&TopicPartition::new("t", 0), offset);
        checkpoint::write_offsets(Disk, &self.root.join(name), [entry]).is_ok()
    }

    /// Simulates a reopen_after_kill process: no data is lost, but nothing more becomes durable.
    fn reopen_after_kill(&mut self) -> bool {
        self.deleted.clear();
        let Ok(log) = recovery::open(opening_crashed(&self.root, &self.config), &mut |_| ()) else {
            self.is_unusable = true;
            return false;
        };
        self.expected.durable = self.expected.durable.min(log.recovery_point());
        self.log = Mutex::new(log);
        // A checkpoint beyond the log end must be corrected before more is appended.
        self.checkpoint()
    }

    fn remove_deleted(&mut self) -> bool {
        self.deleted
            .drain(..)
            .all(|deleted| deleted.remove().is_ok())
    }
}

/// The contents of an open log.
#[derive(Debug, Default)]
struct LogContents {
    /// The records, and whether their transaction was aborted.
    records: BTreeMap<i64, (AppendedRecord, bool)>,
    markers: Vec<i64>,
    bases: Vec<i64>,
    /// The last sequence number of each producer and its offset.
    sequences: BTreeMap<i64, (i32, i64)>,
}

/// The log that was opened after a crash.
struct SurvivingLog {
    found: LogContents,
    durable: i64,
    /// The expected state before the crash.
    mark: usize,
}

fn read(log: &Log) -> LogContents {
    let reader = log.reader();
    let mut found = LogContents::default();
    let mut offset = reader.log_start_offset();
    loop {
        let range = ReadRange::new(offset..reader.log_end_offset(), 500);
        let LookupResult::Slice(slice) = reader.locate(&range).unwrap() else {
            return found;
        };
        let aborted = reader.aborted_transactions(offset, &slice).unwrap();
        for batch in Batches::new(&slice.read().unwrap()) {
            let Ok(batch) = batch else { break };
            batch.check_crc().unwrap();
            let header = batch.header;
            assert!(header.next_offset() > offset, "reading goes on");
            offset = header.next_offset();
            found.bases.push(header.base_offset);
            if header.is_control() {
                found.markers.push(header.base_offset);
                continue;
            }
            if header.has_producer_id() {
                let last = (header.last_sequence(), header.last_offset());
                found.sequences.insert(header.producer_id, last);
            }
            for record in Records::decompress(&batch, 1 << 20).unwrap().iter() {
                let record = record.unwrap();
                let at = header.base_offset + i64::from(record.offset_delta);
                let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
                let record = AppendedRecord {
                    key: record.key.map(text).unwrap(),
                    value: record.value.map(text),
                    producer: header.producer_id,
                };
                let is_aborted = aborted.iter().any(|txn| {
                    txn.producer_id == header.producer_id
                        && (txn.first_offset..txn.last_offset).contains(&at)
                });
                if at >= reader.log_start_offset() {
                    found.records.insert(at, (record, is_aborted));
                }
            }
        }
    }
}

/// Checks a log that was opened after a crash, and returns its contents and the offset up to which
/// it was durable.
fn check(simulation: &CrashSimulation, log: &Log, mark: usize) -> (LogContents, i64) {
    let before = &simulation.states[mark];
    // The interrupted operation may have been completed.
    let after = simulation
        .states
        .get(mark + 1)
        .unwrap_or(&simulation.expected);
    let durable = if simulation.truncates {
        before.durable.min(after.durable)
    } else {
        before.durable
    };
    let end = log.log_end_offset();
    let start = log.log_start_offset();
    assert!(
        end >= durable,
        "{durable} was durable, the log has {start}..{end}"
    );
    let states = [before, after, &simulation.expected];
    let may_start_at = |state: &&ExpectedState| start <= state.log_start;
    assert!(states.iter().any(may_start_at), "too much is deleted");
    let found = read(log);
    check_producers(simulation, log, &found);
    let is_compacted = before.is_compacted || after.is_compacted;
    let contains = |offset: i64, record: &AppendedRecord, txn: &Abort| {
        txn.producer == record.producer && (txn.first_offset..txn.marker_offset).contains(&offset)
    };
    let is_aborted = |offset: i64, record: &AppendedRecord| {
        let mut aborted = before.aborted.iter().chain(&after.aborted);
        aborted.any(|txn| contains(offset, record, txn))
    };
    // A record that the crash has lost replaces no other.
    let not_aborted = after
        .records
        .range(..end)
        .filter(|(offset, record)| !is_aborted(**offset, record));
    let newest = not_aborted.map(|(offset, record)| (record.key.as_str(), *offset));
    let newest: HashMap<&str, i64> = newest.collect();
    // Only a tail is lost: the records between the durable ones and the log end exist too, unless a
    // truncation has given their offsets to others.
    let complete_until = if simulation.truncates { durable } else { end };
    for (offset, record) in before.records.range(start.min(durable)..complete_until) {
        match found.records.get(offset) {
            Some((stays, _)) => assert_eq!(stays, record, "{offset}"),
            None => {
                assert!(is_compacted, "{offset} is gone: {record:?}");
                let newest = newest.get(record.key.as_str());
                let mut maybe_aborted = simulation.maybe_aborted.iter();
                let may_go = record.value.is_none()
                    || newest.is_none_or(|newest| newest > offset)
                    || is_aborted(*offset, record)
                    || maybe_aborted.any(|txn| contains(*offset, record, txn));
                let segments = log.reader().segment_infos();
                assert!(
                    may_go,
                    "{offset} is gone: {record:?}, of {segments:?}, {start} {durable}"
                );
            }
        }
    }
    for (offset, (record, hidden)) in &found.records {
        let known = &simulation.versions[offset];
        assert!(
            known.contains(record),
            "{offset} was never written: {record:?}"
        );
        let txn = before
            .aborted
            .iter()
            .find(|txn| contains(*offset, record, txn));
        // A transaction stays open if the crash has taken its marker.
        let txn = txn.filter(|it| found.markers.contains(&it.marker_offset));
        if txn.is_some() && !simulation.truncates {
            let known = log.reader().aborted_transactions_between(0, i64::MAX);
            assert!(
                hidden,
                "{offset} was aborted: {record:?}, {txn:?}, known are {known:?}"
            );
        }
    }
    (found, durable)
}

/// Checks the producer states. A producer is normally known by the newest batch below the log end.
/// That batch may be missing if compaction removed it in favour of a later one that the crash lost.
/// Producers with records only below the log start may be forgotten, because truncation rebuilds
/// their state from there (UnifiedLog.rebuildProducerState).
fn check_producers(simulation: &CrashSimulation, log: &Log, found: &LogContents) {
    let producers = log.active_producers();
    let kept = found.sequences.iter();
    for (id, (sequence, at)) in kept.filter(|(_, (_, at))| *at >= simulation.highest_start) {
        let known = producers.iter().find(|one| one.producer_id == *id);
        let known = known.map_or(-1, |one| one.last_sequence);
        assert!(
            known >= *sequence,
            "producer {id} is known by {known}, not {sequence} at {at}, with batches at {:?} of {:?}",
            found.bases,
            log.reader().segment_infos()
        );
    }
    for producer in producers.iter().filter(|one| one.last_sequence >= 0) {
        let end = log.log_end_offset();
        let is_last = |it: &WrittenBatch| {
            it.producer == producer.producer_id
                && it.last_sequence == producer.last_sequence
                && it.last_offset < end
        };
        let is_known = simulation.sequences.iter().any(is_last);
        assert!(is_known, "{producer:?} is from a lost batch");
    }
}

/// Checks that the log can be appended to, closed cleanly and opened again.
fn check_usable(log: &mut Log, root: &Path, config: &LogConfig) {
    let end = log.log_end_offset();
    let appended = log.append(&batch(1, 10), client_append(9)).unwrap();
    assert_eq!(appended.first_offset, end);
    log.close().unwrap();
    let clean = LogOpenOptions {
        had_clean_shutdown: true,
        recovery_point: end + 1,
        log_start_offset: log.log_start_offset(),
        ..opening(&root.join("t-0"), config.clone())
    };
    let again = recovery::open(clean, &mut |_| ()).unwrap();
    assert_eq!(again.log_end_offset(), end + 1);
    assert_eq!(again.active_producers(), log.active_producers());
}

/// Runs all rounds of one seed, and prints the last disk operations after a failure.
fn run(seed: u64, shown: usize) {
    let dir = TempDir::new();
    let root = |round: usize| dir.path().join(format!("round-{round}"));
    let mut simulation = CrashSimulation::new(&root(0), seed);
    let mut rng = TestRng(seed ^ 0xc0ff_ee00);
    for round in 0..ROUNDS {
        let journal = simulation.run();
        let mut left = None;
        for crash in 0..CRASHES {
            let operations = journal.len() - journal.initial_len();
            let at = match crash {
                0 => journal.len(),
                _ => journal.initial_len() + rng.next_below(operations + 1),
            };
            let crashed = journal.crash_before(at, &mut |bound| rng.next_below(bound));
            let checked = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
                reopen_crashed(
                    &simulation,
                    &crashed,
                    &dir.path().join("after"),
                    crash % 4 == 0,
                )
            }));
            match checked {
                Ok(survived) => left = survived.map(|survived| (crashed, survived)).or(left),
                Err(panic) => {
                    println!("seed {seed}, round {round}, crash {crash} before operation {at}");
                    println!("{}", journal.describe_operations(at, shown));
                    std::panic::resume_unwind(panic);
                }
            }
        }
        let Some((crashed, survived)) = left else {
            return;
        };
        crashed.restore(&simulation.root, &root(round + 1)).unwrap();
        simulation = simulation.restart(&root(round + 1), survived);
    }
    sim_disk::stop_recording();
}

/// Opens the files after a crash, unless it happened before the first expected state.
fn reopen_crashed(
    simulation: &CrashSimulation,
    crashed: &CrashedDisk,
    at: &Path,
    checks_use: bool,
) -> Option<SurvivingLog> {
    let mark = crashed.mark?;
    crashed.restore(&simulation.root, at).unwrap();
    let mut log = open(at, &simulation.config);
    let (found, durable) = check(simulation, &log, mark);
    if checks_use {
        check_usable(&mut log, at, &simulation.config);
    }
    Some(SurvivingLog {
        found,
        durable,
        mark,
    })
}

/// Regression test for KAFKA-6834.
#[test]
fn durable_records_survive_a_crash_at_any_time() {
    sim_disk::run_seeds(SEEDS, run);
}
