//! Reading a log without its mutex: offsets, positions of records, aborted transactions, and
//! searches by time. A reader never waits for an append.
//!
//! The log publishes its state, and readers take snapshots of it. Reading returns a range of bytes
//! in a segment file, without loading these bytes. The range stays valid: appends only add bytes
//! behind it, a deleted file stays open for its readers, and only followers truncate, above the
//! high watermark up to which consumers may read.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::{Mutex, RwLock};

use super::config::LogConfig;
use super::fault::Fault;
use super::file_cache::LazyFile;
use super::index::time_index::TimestampOffset;
use super::index::txn_index::AbortedTxn;
use super::large_batches::read_in_turn;
use super::leader_epochs::{EpochEnd, LeaderEpochs};
use super::segment::Segment;
use super::segment::recent_batches::BatchLocation;
use super::segment::scan::{SEARCH_CHUNK_BYTES, ScannedBatch};
use barnabas_base::LeaderEpoch;
use barnabas_os::disk::File;
use barnabas_protocol::records::batch::Batch;
use barnabas_protocol::records::legacy::LegacyBatch;
use barnabas_protocol::records::record::{BadRecord, validate_records};

/// A handle for reading one log; clones share the same log.
#[derive(Clone, Debug)]
pub struct LogReader {
    shared: Arc<SharedState>,
}

/// A [`LogReader`] that does not keep the log alive.
#[derive(Clone, Debug)]
pub(super) struct WeakLogReader(Weak<SharedState>);

impl WeakLogReader {
    pub(super) fn upgrade(&self) -> Option<LogReader> {
        self.0.upgrade().map(LogReader::new)
    }
}

/// The state of a log that its readers see.
#[derive(Debug)]
pub(super) struct SharedState {
    log_start: AtomicI64,
    log_end: AtomicI64,
    /// The offset below which all records are durable.
    durable: AtomicI64,
    /// The first offset of the oldest open transaction; `i64::MAX` if there is none.
    first_open_txn_offset: AtomicI64,
    /// Completed transactions whose marker may not be replicated yet: first offset to the offset of
    /// the marker.
    unreplicated_txns: Mutex<BTreeMap<i64, i64>>,
    /// The length of `unreplicated_txns`, so that readers need not lock an empty map.
    unreplicated_txn_count: AtomicUsize,
    segments: RwLock<Arc<[Arc<Segment>]>>,
    epochs: RwLock<Arc<LeaderEpochs>>,
    config: RwLock<Arc<LogConfig>>,
}

/// The offsets and sizes that a read is limited to.
#[derive(Clone, Copy, Debug)]
pub struct ReadRange {
    /// The first offset wanted. The result starts with the batch that contains it, so it may start
    /// earlier.
    pub offset: i64,
    /// The offset before which the read ends: the high watermark, the last stable offset or the log
    /// end offset.
    pub end_offset: i64,
    pub max_bytes: usize,
    /// Whether to return the first batch completely even if it is larger than `max_bytes`.
    pub min_one_batch: bool,
}

/// The result for records whose file cannot be added to a response, because too many files are
/// open. `on_older_segment` makes the fetch respond at once instead of waiting for more bytes, and
/// the next fetch gets these records.
const LEFT_TO_NEXT_RESPONSE: LookupResult = LookupResult::TooLarge(ReadableBytes {
    bytes: 0,
    on_older_segment: true,
});

impl ReadRange {
    /// A read that returns at least one batch.
    pub fn new(offsets: Range<i64>, max_bytes: usize) -> Self {
        Self {
            offset: offsets.start,
            end_offset: offsets.end,
            max_bytes,
            min_one_batch: true,
        }
    }
}

/// Where the records of a `ReadRange` are, or why there are none.
#[derive(Clone, Debug)]
pub enum LookupResult {
    Slice(LogSlice),
    /// The first batch is larger than `max_bytes`.
    TooLarge(ReadableBytes),
    /// The log has no records in this range yet.
    Empty,
    /// The offset is below the log start offset or above the log end offset.
    OutOfRange,
    /// The offset is in the log, but below its first segment: only remote storage has it.
    Remote,
}

/// A range of bytes in a segment file. It starts with a complete batch; the last batch may be
/// incomplete.
#[derive(Clone, Debug)]
pub struct LogSlice {
    pub file: Arc<File>,
    pub position: u64,
    pub len: usize,
    pub segment_base_offset: i64,
    /// Identifies the segment, to detect that compaction has replaced it since the lookup.
    segment_id: u64,
    /// The offset that the read was limited to.
    end_offset: i64,
    pub readable: ReadableBytes,
}

impl LogSlice {
    /// Reads the bytes. Blocks on disk I/O.
    pub fn read(&self) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; self.len];
        self.file.read_exact_at(&mut bytes, self.position)?;
        Ok(bytes)
    }
}

/// The number of bytes that could be read from one segment without the limit `max_bytes`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadableBytes {
    pub bytes: u64,
    /// Whether the end offset of the read lies in a newer segment.
    pub on_older_segment: bool,
}

/// A record found by its timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimestampAndOffset {
    pub timestamp: i64,
    pub offset: i64,
    pub leader_epoch: LeaderEpoch,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SegmentInfo {
    pub(crate) base_offset: i64,
    /// The base offset of the next segment; for the last segment, the log end offset.
    pub(crate) next_offset: i64,
    pub(crate) size: u64,
}

impl SharedState {
    pub(super) fn new(
        segments: Vec<Arc<Segment>>,
        offsets: Range<i64>,
        epochs: LeaderEpochs,
        config: Arc<LogConfig>,
    ) -> Arc<Self> {
        Arc::new(Self {
            log_start: AtomicI64::new(offsets.start),
            log_end: AtomicI64::new(offsets.end),
            durable: AtomicI64::new(0),
            first_open_txn_offset: AtomicI64::new(i64::MAX),
            unreplicated_txns: Mutex::default(),
            unreplicated_txn_count: AtomicUsize::new(0),
            segments: RwLock::new(segments.into()),
            epochs: RwLock::new(Arc::new(epochs)),
            config: RwLock::new(config),
        })
    }

    pub(super) fn log_start(&self) -> i64 {
        self.log_start.load(Ordering::Acquire)
    }

    pub(super) fn log_end(&self) -> i64 {
        self.log_end.load(Ordering::Acquire)
    }

    pub(super) fn set_log_start(&self, offset: i64) {
        self.log_start.store(offset, Ordering::Release);
    }

    pub(super) fn set_log_end(&self, offset: i64) {
        self.log_end.store(offset, Ordering::Release);
    }

    pub(super) fn set_durable(&self, offset: i64) {
        self.durable.store(offset, Ordering::Release);
    }

    pub(super) fn set_first_open_txn_offset(&self, offset: Option<i64>) {
        let offset = offset.unwrap_or(i64::MAX);
        self.first_open_txn_offset.store(offset, Ordering::Release);
    }

    /// Adds a transaction that a marker completed. It still limits the last stable offset until the
    /// marker is replicated.
    pub(super) fn add_unreplicated_txn(&self, first_offset: i64, last_offset: i64) {
        let mut txns = self.unreplicated_txns.lock();
        txns.insert(first_offset, last_offset);
        self.unreplicated_txn_count
            .store(txns.len(), Ordering::Release);
    }

    /// Removes all completed transactions, because a truncation may have removed their markers.
    pub(super) fn clear_unreplicated_txns(&self) {
        self.unreplicated_txns.lock().clear();
        self.unreplicated_txn_count.store(0, Ordering::Release);
    }

    pub(super) fn segments(&self) -> Arc<[Arc<Segment>]> {
        Arc::clone(&self.segments.read())
    }

    pub(super) fn set_segments(&self, segments: Vec<Arc<Segment>>) {
        *self.segments.write() = segments.into();
    }

    pub(super) fn epochs(&self) -> Arc<LeaderEpochs> {
        Arc::clone(&self.epochs.read())
    }

    pub(super) fn set_epochs(&self, epochs: LeaderEpochs) {
        *self.epochs.write() = Arc::new(epochs);
    }

    /// Returns a copy of the options. All partitions of a topic share one `Arc`, so cloning that
    /// would make every core write to the same reference count.
    pub(super) fn config(&self) -> LogConfig {
        LogConfig::clone(&self.config.read())
    }

    pub(super) fn set_config(&self, config: Arc<LogConfig>) {
        *self.config.write() = config;
    }
}

impl LogReader {
    pub(super) fn new(shared: Arc<SharedState>) -> Self {
        Self { shared }
    }

    pub(super) fn downgrade(&self) -> WeakLogReader {
        WeakLogReader(Arc::downgrade(&self.shared))
    }

    /// Closes all files of the log. A file stays open only while somebody reads it. This may block
    /// for a while if the disk frees much space.
    pub fn close_files(&self) {
        for segment in self.segment_files().iter() {
            segment.all_files().into_iter().for_each(LazyFile::close);
        }
    }

    pub fn log_start_offset(&self) -> i64 {
        self.shared.log_start()
    }

    pub fn log_end_offset(&self) -> i64 {
        self.shared.log_end()
    }

    /// The offset below which all records are durable.
    pub fn durable_offset(&self) -> i64 {
        self.shared.durable.load(Ordering::Acquire)
    }

    pub fn config(&self) -> LogConfig {
        self.shared.config()
    }

    /// One field of [`Self::config`], without a copy of the others.
    pub fn max_message_bytes(&self) -> usize {
        self.shared.config.read().max_message_bytes
    }

    /// The first offset of the oldest transaction that has no marker in this log.
    pub fn first_open_txn_offset(&self) -> Option<i64> {
        let offset = self.shared.first_open_txn_offset.load(Ordering::Acquire);
        (offset != i64::MAX).then_some(offset)
    }

    /// The last stable offset: all transactions below it are completed, and their markers
    /// replicated. The `high_watermark` must never decrease between calls.
    pub fn last_stable_offset(&self, high_watermark: i64) -> i64 {
        // The open transactions are read first: a completed transaction is added to the
        // unreplicated ones before it is removed from the open ones.
        let first_open = self.shared.first_open_txn_offset.load(Ordering::Acquire);
        let stable = high_watermark.min(first_open);
        if self.shared.unreplicated_txn_count.load(Ordering::Acquire) == 0 {
            return stable.max(self.log_start_offset());
        }
        let mut unreplicated = self.shared.unreplicated_txns.lock();

        // A transaction limits the last stable offset until its marker is below the high watermark.
        // Before that, a new leader could lack the marker, and the transaction would be open again.
        // The entries are removed for good, which is why the high watermark must not decrease.
        unreplicated.retain(|_, last| *last >= high_watermark);
        self.shared
            .unreplicated_txn_count
            .store(unreplicated.len(), Ordering::Release);
        let stable = match unreplicated.first_key_value() {
            Some((first, _)) => stable.min(*first),
            None => stable,
        };
        // The transaction may have started in a part of the log that was deleted since.
        stable.max(self.log_start_offset())
    }

    /// Frees the completed transactions whose markers are replicated, also if no consumer reads.
    pub fn forget_replicated_txns(&self, high_watermark: i64) {
        self.last_stable_offset(high_watermark);
    }

    /// The end offset of a leader epoch, as OffsetForLeaderEpoch returns it.
    pub fn end_offset_of_epoch(&self, epoch: LeaderEpoch) -> EpochEnd {
        self.shared
            .epochs()
            .end_offset_of(epoch, self.log_end_offset())
    }

    /// The newest leader epoch that has records in this log.
    pub fn latest_epoch(&self) -> Option<LeaderEpoch> {
        self.shared.epochs().latest()
    }

    pub fn epochs(&self) -> Arc<LeaderEpochs> {
        self.shared.epochs()
    }

    pub fn epoch_at(&self, offset: i64) -> Option<LeaderEpoch> {
        self.shared.epochs().epoch_at(offset)
    }

    /// The offsets and sizes of all segments, oldest first. The last segment is the active one.
    pub(crate) fn segment_infos(&self) -> Vec<SegmentInfo> {
        let segments = self.shared.segments();
        let ends = segments.iter().skip(1).map(|next| next.base_offset);
        let ends = ends.chain([self.log_end_offset()]);
        let info = |(segment, next_offset): (&Arc<Segment>, i64)| SegmentInfo {
            base_offset: segment.base_offset,
            next_offset,
            size: segment.size(),
        };
        segments.iter().zip(ends).map(info).collect()
    }

    pub(super) fn first_segment_offset(&self) -> i64 {
        self.shared.segments.read()[0].base_offset
    }

    /// The offsets and the size of each closed segment, oldest first.
    pub fn closed_segment_sizes(&self) -> Vec<(Range<i64>, u64)> {
        let segments = self.shared.segments();
        let pairs = segments.windows(2);
        let sizes = pairs.map(|it| (it[0].base_offset..it[1].base_offset, it[0].size()));
        sizes.collect()
    }

    pub fn segment_count(&self) -> usize {
        self.shared.segments.read().len()
    }

    /// All segments, oldest first.
    pub(super) fn segment_files(&self) -> Arc<[Arc<Segment>]> {
        self.shared.segments()
    }

    /// The aborted transactions that start below `end_offset` and whose marker is at `start_offset`
    /// or later.
    pub(super) fn aborted_transactions_between(
        &self,
        start_offset: i64,
        end_offset: i64,
    ) -> Result<Vec<AbortedTxn>, Fault> {
        self.with_current_segments(|segments| {
            let first = floor_segment(segments, start_offset).unwrap_or(0);
            let mut found = Vec::new();

            // A transaction is in the index of the segment that has its marker, which can be any
            // later one. The search ends at an entry which shows that all transactions before
            // `end_offset` had ended by then.
            for segment in &segments[first..] {
                if segment
                    .txn_index
                    .collect_aborted(start_offset, end_offset, &mut found)?
                {
                    break;
                }
            }
            Ok(found)
        })
    }

    /// Runs `look` on the current segments. If a file is missing because other segments replaced
    /// these, as compaction does, `look` runs again.
    pub(super) fn with_current_segments<T>(
        &self,
        mut look: impl FnMut(&[Arc<Segment>]) -> Result<T, Fault>,
    ) -> Result<T, Fault> {
        loop {
            let segments = self.shared.segments();

            // Each change of the list creates a new `Arc`. If the list is still the same, no other
            // segment has replaced the missing file, and the error is returned.
            match look(&segments) {
                Err(fault)
                    if fault.is_not_found() && !Arc::ptr_eq(&segments, &self.shared.segments()) => {
                }
                done => return done,
            }
        }
    }

    /// The size of all segments in bytes.
    pub fn size(&self) -> u64 {
        let segments = self.shared.segments();
        segments.iter().map(|segment| segment.size()).sum()
    }

    /// The approximate number of bytes between two offsets, computed without reading a file. A
    /// fetch that waits for `fetch.min.bytes` uses it.
    pub fn bytes_between(&self, start_offset: i64, end_offset: i64) -> u64 {
        // Without positions in memory, as after a start, the whole segment would be counted.
        if start_offset >= end_offset {
            return 0;
        }
        let segments = self.shared.segments();
        let mut bytes = 0;
        for (at, segment) in segments.iter().enumerate() {
            let next = segments.get(at + 1).map(|next| next.base_offset);
            if segment.base_offset >= end_offset || next.is_some_and(|next| next <= start_offset) {
                continue;
            }
            let end = match next {
                Some(next) if next <= end_offset => segment.size(),
                Some(_) | None => segment
                    .with_recent_batches(|tail| tail.end_position_below(end_offset))
                    .unwrap_or_else(|| segment.size()),
            };
            let start = if segment.base_offset < start_offset {
                segment
                    .with_recent_batches(|tail| tail.end_position_below(start_offset))
                    .unwrap_or(0)
            } else {
                0
            };
            bytes += end.saturating_sub(start);
        }
        bytes
    }

    /// Looks up records without blocking on the disk. Returns `None` when the positions in memory
    /// do not suffice; the caller then uses [`LogReader::locate`] on a thread that may block.
    pub fn locate_in_memory(&self, range: &ReadRange) -> Option<LookupResult> {
        let segments = match self.check_range(range) {
            Ok(segments) => segments,
            Err(answer) => return Some(answer),
        };
        let Some(at) = floor_segment(&segments, range.offset) else {
            return Some(self.below_segments(range.offset));
        };
        let segment = segments.get(at)?;
        let placed = segment.with_recent_batches(|tail| tail.find(range.offset))?;
        let on_older_segment = ends_in_newer_segment(&segments, at, range.end_offset);
        let end = if on_older_segment {
            segment.size()
        } else {
            segment.with_recent_batches(|tail| tail.end_position_below(range.end_offset))?
        };

        // `min_one_batch` is set until a response has its first records, whose file is always
        // allowed.
        if !range.min_one_batch && !segment.log.may_join_response() {
            return Some(LEFT_TO_NEXT_RESPONSE);
        }
        // A recently written file is in the directory cache, so opening it does not block.
        let file = segment.log.open_for_response().ok()?;
        let readable = ReadableBytes {
            bytes: end.saturating_sub(placed.position),
            on_older_segment,
        };
        Some(limit_to_range(range, segment, placed, readable, file))
    }

    /// Whether a response that has records already may keep the file with `offset` open too.
    pub fn may_join_response(&self, offset: i64) -> bool {
        let segments = self.shared.segments();
        floor_segment(&segments, offset).is_none_or(|at| segments[at].log.may_join_response())
    }

    /// Looks up records, reading the offset index and batch headers if needed. May block on the
    /// disk.
    pub fn locate(&self, range: &ReadRange) -> Result<LookupResult, Fault> {
        // The range is checked before the search, and the log start offset again after a failure,
        // because no lock keeps retention from deleting segments in between.
        if let Err(answer) = self.check_range(range) {
            return Ok(answer);
        }
        let located = self.with_current_segments(|segments| self.locate_in(segments, range));
        match located {
            // Retention deleted the segment during the search.
            Err(fault) if fault.is_not_found() && range.offset < self.log_start_offset() => {
                Ok(LookupResult::OutOfRange)
            }
            Ok(_) | Err(_) => located,
        }
    }

    /// Like `locate`, but also finds records below the log start offset whose segment still exists.
    pub fn locate_on_disk(&self, range: &ReadRange) -> Result<LookupResult, Fault> {
        self.with_current_segments(|segments| self.locate_in(segments, range))
    }

    /// The result for an offset whose segment has been deleted.
    fn below_segments(&self, offset: i64) -> LookupResult {
        if offset < self.log_start_offset() {
            LookupResult::OutOfRange
        } else {
            LookupResult::Remote
        }
    }

    /// Finds the first batch that reaches `range.offset` in `segments`, and returns the bytes from
    /// there on. The result never spans more than one segment.
    fn locate_in(
        &self,
        segments: &[Arc<Segment>],
        range: &ReadRange,
    ) -> Result<LookupResult, Fault> {
        let Some(from) = floor_segment(segments, range.offset) else {
            return Ok(self.below_segments(range.offset));
        };
        for (at, segment) in segments.iter().enumerate().skip(from) {
            if !range.min_one_batch && !segment.log.may_join_response() {
                return Ok(LEFT_TO_NEXT_RESPONSE);
            }
            let Some(placed) = segment.locate_batch(range.offset)? else {
                // Compaction removed the last records of this segment.
                continue;
            };
            let on_older_segment = ends_in_newer_segment(segments, at, range.end_offset);
            let end = if on_older_segment {
                segment.size()
            } else {
                segment.end_position_below(range.end_offset)?
            };
            let file = segment.log.open_for_response()?;
            let readable = ReadableBytes {
                bytes: end.saturating_sub(placed.position),
                on_older_segment,
            };
            return Ok(limit_to_range(range, segment, placed, readable, file));
        }
        Ok(LookupResult::Empty)
    }

    /// Returns the segments to search, or as `Err` the result of a read that needs no search.
    fn check_range(&self, range: &ReadRange) -> Result<Arc<[Arc<Segment>]>, LookupResult> {
        if range.offset < self.log_start_offset() || range.offset > self.log_end_offset() {
            return Err(LookupResult::OutOfRange);
        }
        if range.offset >= range.end_offset {
            return Err(LookupResult::Empty);
        }
        Ok(self.shared.segments())
    }

    /// Whether no transaction index has to be read for the records from `offset` on. The answer
    /// holds for all records below a last stable offset that was read before this call.
    pub fn has_no_aborted_transactions_from(&self, offset: i64) -> bool {
        let segments = self.shared.segments();
        floor_segment(&segments, offset)
            .is_some_and(|from| segments[from..].iter().all(|it| it.txn_index.is_empty()))
    }

    /// Whether the segment with `offset` was deleted, and with it the list of its aborted
    /// transactions.
    pub fn has_deleted_segment_of(&self, offset: i64) -> bool {
        floor_segment(&self.shared.segments(), offset).is_none()
    }

    /// The aborted transactions that overlap with the records of `slice` from `offset` on, ordered
    /// by the offsets of their markers.
    pub fn aborted_transactions(
        &self,
        offset: i64,
        slice: &LogSlice,
    ) -> Result<Vec<AbortedTxn>, Fault> {
        let from = offset.max(slice.segment_base_offset);
        self.aborted_transactions_between(from, self.offset_after(slice)?)
    }

    /// An offset at or shortly after the end of the records in `slice`. May block on the disk.
    pub fn offset_after(&self, slice: &LogSlice) -> Result<i64, Fault> {
        self.with_current_segments(|segments| self.end_offset_of(segments, slice))
    }

    fn end_offset_of(&self, segments: &[Arc<Segment>], slice: &LogSlice) -> Result<i64, Fault> {
        let at = floor_segment(segments, slice.segment_base_offset).unwrap_or(0);
        let Some(segment) = segments.get(at).filter(|one| one.id == slice.segment_id) else {
            // Compaction replaced the segment, so the position in the slice no longer applies.
            return Ok(slice.end_offset);
        };
        let end = slice.position + slice.len as u64;

        // The sparse index yields an offset some batches after the end of the slice. For the list
        // of aborted transactions that is harmless: a consumer ignores those that start after its
        // records.
        let known = match segment.with_recent_batches(|tail| tail.base_offset_at(end)) {
            Some(offset) => Some(offset),
            None => segment.offset_index.offset_at_or_after(end)?,
        };
        let next = segments.get(at + 1).map(|next| next.base_offset);
        let end_offset = known.or(next).unwrap_or(slice.end_offset);
        Ok(end_offset.min(slice.end_offset))
    }

    /// The first record with this `timestamp` or a later one, if its offset is below `end_offset`.
    pub fn offset_by_time(
        &self,
        timestamp: i64,
        end_offset: i64,
    ) -> Result<Option<TimestampAndOffset>, Fault> {
        self.with_current_segments(|segments| {
            self.offset_by_time_in(segments, timestamp, end_offset)
        })
    }

    fn offset_by_time_in(
        &self,
        segments: &[Arc<Segment>],
        timestamp: i64,
        end_offset: i64,
    ) -> Result<Option<TimestampAndOffset>, Fault> {
        let start = self.log_start_offset();
        for segment in segments {
            let newest = segment.max_timestamp()?.timestamp;
            let has_times = newest >= 0 || segment.size() == 0;
            if has_times && newest < timestamp {
                continue;
            }
            // Messages of magic 0 have no timestamps, so the modification time of the segment file
            // counts. If that is recent enough, the search ends without a result, as in Kafka.
            if !has_times {
                if segment.modified_ms()? < timestamp {
                    continue;
                } else {
                    return Ok(None);
                }
            }
            let hit = |offset, time| offset >= start && time >= timestamp;
            let from = segment.time_index.lookup(timestamp)?.offset.max(start);
            if let Some(found) =
                find_record_by_time(segment, from, hit, |newest| newest >= timestamp)?
            {
                return Ok((found.offset < end_offset).then_some(found));
            }
        }
        Ok(None)
    }

    /// The first record with the largest timestamp in the log, if its offset is below `end_offset`.
    pub fn offset_of_max_timestamp(
        &self,
        end_offset: i64,
    ) -> Result<Option<TimestampAndOffset>, Fault> {
        self.with_current_segments(offset_of_max_timestamp_in)
            .map(|found| found.filter(|found| found.offset < end_offset))
    }
}

fn offset_of_max_timestamp_in(
    segments: &[Arc<Segment>],
) -> Result<Option<TimestampAndOffset>, Fault> {
    let mut best: Option<(&Segment, TimestampOffset)> = None;
    for segment in segments {
        let newest = segment.max_timestamp()?;
        let least = best.map_or(-1, |(_, best)| best.timestamp);
        if newest.timestamp > least {
            best = Some((segment, newest));
        }
    }
    let Some((segment, newest)) = best else {
        return Ok(None);
    };
    let is_newest = |time| time == newest.timestamp;
    find_record_by_time(segment, newest.offset, |_, time| is_newest(time), is_newest)
}

/// Searches the batches from offset `start_offset` on for the first record that `is_match` accepts.
/// Batches are skipped unless `may_match` accepts their largest timestamp.
fn find_record_by_time(
    segment: &Segment,
    start_offset: i64,
    is_match: impl Fn(i64, i64) -> bool,
    may_match: impl Fn(i64) -> bool,
) -> Result<Option<TimestampAndOffset>, Fault> {
    let Some(placed) = segment.locate_batch(start_offset)? else {
        return Ok(None);
    };
    let mut scan = segment.scan_from(placed.position, SEARCH_CHUNK_BYTES)?;
    while let Some(found) = segment.next_batch(&mut scan)? {
        if !may_match(found.max_timestamp) {
            continue;
        }
        let bytes = scan.read_batch(&found)?;
        let mut first = None;
        read_in_turn(u64::MAX, |limit| {
            walk_times(&found, &bytes, limit, |offset, timestamp| {
                if first.is_none() && is_match(offset, timestamp) {
                    first = Some((offset, timestamp));
                }
            })
        })
        .map_err(|source| Fault::Records {
            path: segment.log.path(),
            position: found.position,
            source,
        })?;
        if let Some((offset, timestamp)) = first {
            let epoch = found
                .header
                .map_or(-1, |header| header.partition_leader_epoch);
            let leader_epoch = LeaderEpoch(epoch);
            return Ok(Some(TimestampAndOffset {
                timestamp,
                offset,
                leader_epoch,
            }));
        }
    }
    Ok(None)
}

/// Calls `visit` with the offset and timestamp of each record of a batch. The records are not
/// collected, because a stored batch may be very large when decompressed. `limit` is the maximum
/// decompressed size in bytes.
fn walk_times(
    found: &ScannedBatch,
    bytes: &[u8],
    limit: u64,
    mut visit: impl FnMut(i64, i64),
) -> Result<(), BadRecord> {
    let Some(header) = found.header else {
        return LegacyBatch::parse(bytes)?.visit_messages(limit, visit);
    };
    validate_records(&Batch::parse(bytes)?, limit, |shape| {
        let offset = header.base_offset + i64::from(shape.offset_delta);
        visit(offset, header.record_timestamp(shape.timestamp_delta));
    })
}

/// The index of the last segment that starts at or below `offset`.
pub(super) fn floor_segment(segments: &[Arc<Segment>], offset: i64) -> Option<usize> {
    segments
        .partition_point(|segment| segment.base_offset <= offset)
        .checked_sub(1)
}

/// Whether the next segment starts at or below `end_offset`.
fn ends_in_newer_segment(segments: &[Arc<Segment>], index: usize, end_offset: i64) -> bool {
    let next = segments.get(index + 1);
    next.is_some_and(|next| next.base_offset <= end_offset)
}

/// Limits the records found to the size that the read allows.
fn limit_to_range(
    range: &ReadRange,
    segment: &Segment,
    first_batch: BatchLocation,
    readable: ReadableBytes,
    file: Arc<File>,
) -> LookupResult {
    let first_size = usize::try_from(first_batch.size).unwrap_or(usize::MAX);
    let room = usize::try_from(readable.bytes).unwrap_or(usize::MAX);
    let allowed = if range.min_one_batch {
        range.max_bytes.max(first_size)
    } else {
        range.max_bytes
    };
    let len = allowed.min(room);
    // The next batch lies above the end offset: compaction removed the records before it.
    if room < first_size {
        return LookupResult::Empty;
    }
    // Clients cannot use an incomplete first batch (since Fetch version 3).
    if len < first_size {
        return LookupResult::TooLarge(readable);
    }
    LookupResult::Slice(LogSlice {
        file,
        position: first_batch.position,
        len,
        segment_base_offset: segment.base_offset,
        segment_id: segment.id,
        end_offset: range.end_offset,
        readable,
    })
}
