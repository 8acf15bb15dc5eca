//! Compacts one log: keeps the newest record of each key, and tombstones while consumers may need
//! them (org.apache.kafka.storage.internals.log.Cleaner; KIP-58, KIP-534).
//!
//! 1. Store the newest offset of each key in the dirty part in a map of limited size.
//! 2. Read all segments up to the last offset in the map, and write the newest records to new
//!    segments. Small adjacent segments are merged.
//! 3. Replace the old segments with the new ones.
//!
//! The log is locked only while files are created or renamed. [`super::cleanable`] decides which
//! part of a log is compacted.
//!
//! The *dirty* part of a log has not been compacted yet. The *delete horizon* of a batch is the
//! time from which its tombstones, or its transaction marker, may be removed.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use parking_lot::Mutex;

use super::cleanable::{
    self, CleanableRange, ClosedSegment, CompactionConfig, LogOffsets, ObsoleteMarkers,
    SegmentLimits, SegmentSizes,
};
use super::cleaned_txns::{CleanedTxns, MarkerDecision};
use super::filter::{self, BatchRetention, FilteredBatch, INFLATED_BYTES_MAX, RetainedBytes};
use super::offset_map::OffsetMap;
use super::upgrade;
use crate::config::LogConfig;
use crate::fault::{Fault, WithPath};
use crate::log::{DeletedFiles, Log, parse_marker};
use crate::producers::LastRecord;
use crate::read::LogReader;
use crate::record_ages::RecordAges;
use crate::segment::scan::{BatchScanner, ScannedBatch};
use crate::segment::{AppendedBatch, Segment};
use barnabas_os::clock_jumps;
use barnabas_os::disk::File;
use barnabas_protocol::records::batch::{BadBatch, Batch, BatchHeader};
use barnabas_protocol::records::legacy::{self, LegacyBatch};
use barnabas_protocol::records::record::{BadRecord, Records};

/// The minimum size in bytes of the read and write buffers.
const IO_BYTES_MIN: usize = 64 << 10;

/// The log to compact, with limits and callbacks.
pub struct CleaningJob<'a> {
    pub log: &'a Mutex<Log>,
    pub range: CleanableRange,
    pub memory: CleanerBuffers,
    pub now_ms: i64,
    /// Whether tombstones and transaction markers stay beyond their delete horizon, because a
    /// replica may not have copied them yet.
    pub keeps_expired: bool,
    /// Called with the number of bytes read and written. It may sleep to limit the rate, or stop
    /// the compaction.
    pub throttle: &'a mut dyn FnMut(u64) -> CleaningSignal,
    /// Makes all records of the log durable.
    pub flush: &'a mut dyn FnMut() -> Result<(), CleaningError>,
    /// Receives the replaced segments, whose files can be removed.
    pub on_replaced: &'a mut dyn FnMut(DeletedFiles),
}

/// The sizes of the buffers that compaction uses.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct CleanerBuffers {
    /// The maximum size in bytes of the offset map.
    pub map_bytes: u64,
    /// The fraction of the offset map that may be filled.
    pub load_factor: f64,
    /// The size in bytes of the read buffer, and of the write buffer.
    pub io_bytes: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CleaningSignal {
    Continue,
    Stop,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct CompactionStats {
    /// The offset up to which the log is now compacted.
    pub end_offset: i64,
    pub map_records_read: u64,
    pub map_bytes_read: u64,
    pub map_utilization: f64,
    pub bytes_read: u64,
    pub bytes_written: u64,
    pub records_read: u64,
    pub records_written: u64,
    /// The number of removed records without a key.
    pub invalid_records: u64,
}

/// The reason why a compaction stopped early. Segments that were already replaced stay compacted.
#[derive(Debug)]
pub enum CleaningError {
    /// The caller stopped the compaction, or the log changed in the meantime.
    Aborted,
    Fault(Fault),
}

impl From<Fault> for CleaningError {
    fn from(fault: Fault) -> Self {
        Self::Fault(fault)
    }
}

impl LogReader {
    /// Finds the part of the log that can be compacted and whether this is due. The first batch of
    /// dirty segments is read only if `max.compaction.lag.ms` is set.
    pub fn cleanable_range(
        &self,
        last_stable: i64,
        cleaned_to: Option<i64>,
        now_ms: i64,
        ages: &RecordAges,
    ) -> Result<CleanableRange, Fault> {
        let config = self.config();
        let segments = self.segment_files();
        let (active, closed) = segments.split_last().expect("a log has a segment");
        let closed = closed.iter().zip(&segments[1..]).map(|(segment, next)| {
            describe_segment(segment, next.base_offset, &config, cleaned_to, ages)
        });
        let closed: Result<Vec<ClosedSegment>, Fault> = closed.collect();
        let compaction = CompactionConfig {
            min_ratio: config.min_cleanable_ratio,
            min_lag_ms: config.min_compaction_lag_ms,
            max_lag_ms: config.max_compaction_lag_ms,
        };
        let offsets = LogOffsets {
            log_start: self.log_start_offset(),
            last_stable,
            active_base: active.base_offset,
            log_end: self.log_end_offset(),
            cleaner_offset: cleaned_to,
            now_ms,
        };
        Ok(cleanable::cleanable_range(&closed?, compaction, offsets))
    }
}

/// Describes a closed segment for `cleanable_range`. Reads only the timestamps that the options
/// need.
fn describe_segment(
    segment: &Segment,
    next_offset: i64,
    config: &LogConfig,
    cleaned_to: Option<i64>,
    ages: &RecordAges,
) -> Result<ClosedSegment, Fault> {
    let newest_ms = if config.min_compaction_lag_ms > 0 {
        ages.aged(segment.largest_timestamp_ms()?, next_offset - 1)
    } else {
        -1
    };
    let is_dirty = cleaned_to.is_none_or(|offset| segment.base_offset >= offset);
    let first = if is_dirty && config.max_compaction_lag_ms != i64::MAX {
        segment.first_batch()?
    } else {
        None
    };
    Ok(ClosedSegment {
        base_offset: segment.base_offset,
        size: segment.size(),
        newest_ms,
        markers: segment.obsolete_markers.get().copied().unwrap_or_default(),
        first_ms: first.map(|first| ages.aged(first.max_timestamp, first.base_offset)),
    })
}

/// Compacts the part of a log that `job` names. Blocks on disk I/O.
pub fn clean_log(mut job: CleaningJob<'_>) -> Result<CompactionStats, CleaningError> {
    let reader = job.log.lock().reader();
    let segments = reader.segment_files();
    let end = job.range.first_uncleanable;
    let closed = &segments[..segments.len() - 1];
    let mut stats = CompactionStats::default();
    if end <= job.range.first_dirty {
        stats.end_offset = job.range.first_dirty;
        return Ok(stats);
    }

    // Compaction removes a record because a newer record or an abort marker follows, and its result
    // is synced. If a power loss then took that newer record, the key would have no value at all.
    // So the log is flushed first.
    if job.log.lock().recovery_point() < reader.log_end_offset() {
        (job.flush)()?;
    }
    let map = build_offset_map(&mut job, &reader, closed, &mut stats)?;
    stats.map_utilization = map.utilization();
    stats.end_offset = map.latest_offset() + 1;

    // The map may have become full before `end`. All segments with offsets that it covers are
    // rewritten, including those compacted earlier, whose keys may have newer values now.
    // `segments[below]` exists, because the active segment is not among the closed ones.
    let below = closed.partition_point(|segment| segment.base_offset < stats.end_offset);
    let mut rest = &closed[..below];
    let beyond = segments[below].base_offset;
    allow_gaps_below(job.log, beyond)?;
    let config = reader.config();
    let bounds = SegmentLimits {
        segment_bytes: config.segment_bytes.min(i32::MAX as u64),
        index_bytes: config.segment_index_bytes as u64,
        end,
    };
    let dirty = segments.partition_point(|segment| segment.base_offset < job.range.first_dirty);
    let legacy_horizon_ms = match segments[..dirty].last() {
        _ if job.keeps_expired => i64::MIN,
        Some(clean) => clean
            .modified_ms()?
            .saturating_sub(config.delete_retention_ms),
        None => 0,
    };
    let parts: Vec<SegmentSizes> = rest.iter().map(|segment| segment_sizes(segment)).collect();
    let mut round = SegmentCleaner {
        record_bytes_max: filter::record_bytes_max(&reader.config()),
        map: &map,
        reader: &reader,
        txns: CleanedTxns::default(),
        stats,
        producers: HashMap::new(),
        kept_transactions: HashSet::new(),
        expired_until_ms: if job.keeps_expired {
            i64::MIN
        } else {
            job.now_ms
        },
        delete_retention_ms: config.delete_retention_ms,
        new_horizon_ms: job.now_ms.saturating_add(config.delete_retention_ms),
        end,
        legacy_horizon_ms,
        keeps_legacy_tombstones: true,
    };
    for count in cleanable::group_segments(&parts, bounds) {
        let (group, after) = rest.split_at(count);
        // The last segment is rewritten completely, including offsets after the end of the offset
        // map.
        let next = after.first().map_or(beyond, |segment| segment.base_offset);
        clean_group(&mut job, &mut round, group, next)?;
        rest = after;
    }
    Ok(round.stats)
}

/// Records durably that segments below `base_offset` may have gaps between them. Otherwise a
/// recovery would take the gaps of this compaction for the work of a power loss.
fn allow_gaps_below(log: &Mutex<Log>, base_offset: i64) -> Result<(), Fault> {
    let mut log = log.lock();
    log.allow_gaps_below(base_offset)?;
    let disk = log.cache.disk();
    let dir = log.dir.clone();
    drop(log);
    disk.sync_dir(&dir).with_path(&dir)
}

fn segment_sizes(segment: &Segment) -> SegmentSizes {
    SegmentSizes {
        base_offset: segment.base_offset,
        size: segment.size(),
        // An entry has 8 bytes in the offset index, and 12 in the time index.
        offset_index_bytes: segment.offset_index.len() as u64 * 8,
        time_index_bytes: segment.time_index.len() as u64 * 12,
    }
}

/// Stores the newest offset of each key in the dirty part, until the offset map is full.
fn build_offset_map(
    job: &mut CleaningJob<'_>,
    reader: &LogReader,
    closed: &[Arc<Segment>],
    stats: &mut CompactionStats,
) -> Result<OffsetMap, CleaningError> {
    let start = job.range.first_dirty;
    let end = job.range.first_uncleanable;
    // The number of offsets is an upper bound for the number of keys.
    let offsets = u64::try_from(end - start).unwrap_or(0);
    let mut map = OffsetMap::new(job.memory.map_bytes, job.memory.load_factor, offsets);
    let mut txns = CleanedTxns::default();
    txns.add_aborted(reader.aborted_transactions_between(start, end)?);
    let first = crate::read::floor_segment(closed, start).unwrap_or(0);
    for (at, segment) in closed.iter().enumerate().skip(first) {
        if segment.base_offset >= end {
            break;
        }
        let next = closed.get(at + 1).map_or(end, |next| next.base_offset);
        let mut mapping = OffsetMapBuilder {
            record_bytes_max: filter::record_bytes_max(&reader.config()),
            map: &mut map,
            txns: &mut txns,
            stats,
            start,
        };
        if !mapping.add_segment(job, segment)? {
            break;
        }
        // Offsets that an earlier compaction removed are covered too.
        map.advance_latest_offset(next.min(end) - 1);
    }
    Ok(map)
}

/// The state of the first pass of a compaction, which fills the offset map.
struct OffsetMapBuilder<'a> {
    map: &'a mut OffsetMap,
    txns: &'a mut CleanedTxns,
    stats: &'a mut CompactionStats,
    /// The first dirty offset. The keys of earlier records stay out of the map.
    start: i64,
    record_bytes_max: u64,
}

impl OffsetMapBuilder<'_> {
    /// Adds the keys of a segment to the offset map. Returns false if the map became full.
    fn add_segment(
        &mut self,
        job: &mut CleaningJob<'_>,
        segment: &Segment,
    ) -> Result<bool, CleaningError> {
        let chunk = job.memory.io_bytes.max(IO_BYTES_MIN);
        let mut scan = if segment.base_offset < self.start {
            segment.scan_near(self.start, chunk)?
        } else {
            segment.scan_from(0, chunk)?
        };
        while let Some(found) = segment.next_batch(&mut scan)? {
            if (job.throttle)(found.size) == CleaningSignal::Stop {
                return Err(CleaningError::Aborted);
            }
            self.stats.map_bytes_read += found.size;
            if !self.batch(segment, &mut scan, &found)? {
                return Ok(false);
            }
            if found.last_offset >= self.start {
                self.map.advance_latest_offset(found.last_offset);
            }
        }
        Ok(true)
    }

    /// Adds the keys of one batch to the offset map. Returns false if the map became full.
    fn batch(
        &mut self,
        segment: &Segment,
        scan: &mut BatchScanner,
        found: &ScannedBatch,
    ) -> Result<bool, Fault> {
        let Some(header) = found.header else {
            return self.legacy_batch(segment, scan, found);
        };
        let batch = parse_batch(segment, scan, found)?;
        if header.is_control() {
            let marker = parse_marker(&header, batch.records_bytes()).flatten();
            self.txns.on_control_batch(&header, marker);
            return Ok(true);
        }
        let count = u64::try_from(header.records_count).unwrap_or(0);

        // The keys of an aborted batch stay out of the map. An aborted record must not replace the
        // committed value of its key.
        if self.txns.on_data_batch(&header) {
            self.stats.map_records_read += count;
            return Ok(true);
        }
        let bad = |source| records_fault(segment, found, source);
        filter::check_record_sizes(&batch, self.record_bytes_max).map_err(bad)?;
        let records = Records::decompress(&batch, INFLATED_BYTES_MAX).map_err(bad)?;
        for record in records.iter() {
            let record = record.map_err(bad)?;
            let offset = header.base_offset + i64::from(record.offset_delta);
            if let Some(key) = record.key.filter(|_| offset >= self.start) {
                if self.map.is_full() {
                    return Ok(false);
                }
                self.map.put(key, offset);
            }
            self.stats.map_records_read += 1;
        }
        Ok(true)
    }

    /// Adds the keys of a batch in format 0 or 1. Returns false if the map became full.
    fn legacy_batch(
        &mut self,
        segment: &Segment,
        scan: &mut BatchScanner,
        found: &ScannedBatch,
    ) -> Result<bool, Fault> {
        let batch = parse_legacy_batch(segment, scan, found)?;
        let bad = |source| records_fault(segment, found, source);
        let messages = batch
            .messages(legacy::DECOMPRESSED_BYTES_MAX)
            .map_err(bad)?;
        for message in messages.iter() {
            let message = message.map_err(bad)?;
            let key = message.key().map_err(|source| bad(source.into()))?;
            // Messages with offsets outside their batch cause an error when the batch is rewritten.
            let is_dirty = (self.start..=found.last_offset).contains(&message.offset);
            if let Some(key) = key.filter(|_| is_dirty) {
                if self.map.is_full() {
                    return Ok(false);
                }
                self.map.put(key, message.offset);
            }
            self.stats.map_records_read += 1;
        }
        Ok(true)
    }
}

/// The state of a compaction while it writes new segments.
struct SegmentCleaner<'a> {
    map: &'a OffsetMap,
    reader: &'a LogReader,
    txns: CleanedTxns,
    stats: CompactionStats,
    /// The last record of each producer, which must be kept to restore the producer's state.
    producers: HashMap<i64, LastRecord>,
    /// The producers of which a batch was written since their last marker.
    kept_transactions: HashSet<i64>,
    /// Tombstones and markers are removed if their delete horizon is not after this time.
    expired_until_ms: i64,
    delete_retention_ms: i64,
    record_bytes_max: u64,
    /// The delete horizon for the batches that get one in this compaction.
    new_horizon_ms: i64,
    /// The end of the compacted part. The batch before it is kept at least as a header, to preserve
    /// the log end offset.
    end: i64,
    /// Tombstones in formats 0 and 1 have no delete horizon. They are kept in segments modified
    /// after this time: `delete.retention.ms` before the last change to the compacted part.
    legacy_horizon_ms: i64,
    /// Whether tombstones in formats 0 and 1 are kept in the current segment.
    keeps_legacy_tombstones: bool,
}

/// Compacts adjacent segments into one new segment, which then replaces them.
fn clean_group(
    job: &mut CleaningJob<'_>,
    round: &mut SegmentCleaner<'_>,
    group: &[Arc<Segment>],
    next: i64,
) -> Result<(), CleaningError> {
    let last = group.last().expect("a group has a segment");

    // The producers are read again for each group, because appends go on during a compaction. A
    // producer's last batch only moves forward, so an outdated copy at worst keeps a header that is
    // no longer needed.
    let (cleaned, disk) = {
        let log = job.log.lock();
        round.producers = log.producers.last_records();
        let cleaned = log.create_cleaned_segment(group[0].base_offset)?;
        (Arc::new(cleaned), log.cache.disk())
    };
    let written = write_group(job, round, group, next, &cleaned).and_then(|()| {
        // The new file gets the modification time of the last old one, which time-based retention
        // uses.
        let modified_ms = last.modified_ms()?;
        let file = cleaned.log.open_for_writing()?;
        file.set_modified_ms(modified_ms)
            .with_path(&cleaned.log.path())?;
        cleaned.trim_and_release()?;
        cleaned.rename_to_swap(disk)?;
        Ok(())
    });
    if let Err(unfinished) = written {
        // Files that cannot be removed now are removed at the next start.
        let _ = cleaned.remove_files();
        return Err(unfinished);
    }

    // The log was not locked while the new segment was written. If retention or a move has changed
    // the old segments meanwhile, nothing is replaced, and the new files are removed.
    let (replaced, dir) = {
        let mut log = job.log.lock();
        (log.replace_segments(group, &cleaned)?, log.dir.clone())
    };
    let Some(deleted) = replaced else {
        cleaned.remove_files()?;
        return Err(CleaningError::Aborted);
    };
    // The `.swap` files are durable, so the old ones may go even if a later step fails.
    (job.on_replaced)(deleted);

    // The old files must be gone for good before the new ones lose their suffix. After a crash,
    // only that suffix makes a recovery remove the old segments that overlap with the new one.
    disk.sync_dir(&dir).with_path(&dir)?;
    let dir = {
        let log = job.log.lock();
        log.finish_swap(&cleaned)?;
        log.dir.clone()
    };
    disk.sync_dir(&dir).with_path(&dir)?;
    Ok(())
}

/// Writes what compaction keeps of the segments in `group` to the new segment `cleaned`. `next` is
/// the base offset of the segment after the group.
fn write_group(
    job: &mut CleaningJob<'_>,
    round: &mut SegmentCleaner<'_>,
    group: &[Arc<Segment>],
    next: i64,
    cleaned: &Segment,
) -> Result<(), CleaningError> {
    let interval = round.reader.config().index_interval_bytes;
    let mut out = SegmentWriter::new(cleaned, interval, job.memory)?;
    let mut markers = ObsoleteMarkers {
        bytes: 0,
        due_ms: round.new_horizon_ms,
    };
    for (at, segment) in group.iter().enumerate() {
        let upper = group.get(at + 1).map_or(next, |next| next.base_offset);
        let aborted = round
            .reader
            .aborted_transactions_between(segment.base_offset, upper)?;
        round.txns.add_aborted(aborted);
        round.keeps_legacy_tombstones = segment.modified_ms()? > round.legacy_horizon_ms;
        let mut scan = segment.scan_from(0, job.memory.io_bytes.max(IO_BYTES_MIN))?;
        while let Some(found) = segment.next_batch(&mut scan)? {
            // A rewritten batch gets a new checksum, which would make damaged records look intact.
            let checked = scan.check_crc(&found);
            checked.map_err(|stop| stop.into_fault(segment.log.path()))?;
            let written = round.batch(segment, &mut scan, &found, &mut out)?;
            markers.bytes += round.obsolete_marker_bytes(&found, written);
            if (job.throttle)(found.size + written) == CleaningSignal::Stop {
                return Err(CleaningError::Aborted);
            }
        }
    }
    out.finish()?;
    cleaned.obsolete_markers.get_or_init(|| markers);
    Ok(())
}

impl SegmentCleaner<'_> {
    /// Returns the `written` size of a batch if it is the marker of a transaction that has no other
    /// batch left in the new segments, and otherwise 0.
    fn obsolete_marker_bytes(&mut self, found: &ScannedBatch, written: u64) -> u64 {
        match found
            .header
            .filter(|it| it.is_transactional() && written > 0)
        {
            Some(it) if !it.is_control() => _ = self.kept_transactions.insert(it.producer_id),
            Some(it) if !self.kept_transactions.remove(&it.producer_id) => return written,
            Some(_) | None => {}
        }
        0
    }

    /// Writes the remaining records of a batch and returns their size in bytes.
    fn batch(
        &mut self,
        segment: &Segment,
        scan: &mut BatchScanner,
        found: &ScannedBatch,
        out: &mut SegmentWriter<'_>,
    ) -> Result<u64, Fault> {
        self.stats.bytes_read += found.size;
        let Some(header) = found.header else {
            return self.legacy_batch(segment, scan, found, out);
        };
        let batch = parse_batch(segment, scan, found)?;
        self.stats.records_read += u64::try_from(header.records_count).unwrap_or(0);
        let retention = self.retention_of_batch(&batch, out)?;
        if !retention.discard {
            filter::check_record_sizes(&batch, self.record_bytes_max)
                .map_err(|source| records_fault(segment, found, source))?;
        }
        let keeps_tombstones = !self.is_past_horizon(&header);
        let filtered = filter::filter_batch(&batch, retention, |offset, record| {
            let is_needed = record.value.is_some() || keeps_tombstones;
            is_record_retained(
                self.map,
                &mut self.stats.invalid_records,
                offset,
                record.key,
                is_needed,
            )
        })
        .map_err(|source| records_fault(segment, found, source))?;
        if filtered.kept == RetainedBytes::Whole {
            return self.write_batch(batch.bytes(), filtered.records, appending(found), out);
        }
        self.write_rewritten_batch(segment, found, filtered, out)
    }

    /// Writes the remaining records of a batch in format 0 or 1 and returns their size in bytes.
    fn legacy_batch(
        &mut self,
        segment: &Segment,
        scan: &mut BatchScanner,
        found: &ScannedBatch,
        out: &mut SegmentWriter<'_>,
    ) -> Result<u64, Fault> {
        let batch = parse_legacy_batch(segment, scan, found)?;
        let retention = BatchRetention {
            discard: false,
            is_obsolete_marker: false,
            retain_empty: found.last_offset + 1 == self.end,
            new_delete_horizon_ms: self.new_horizon_ms,
        };
        let filtered = upgrade::filter_legacy_batch(&batch, retention, |message| {
            self.stats.records_read += 1;
            let is_needed = message.has_value()? || self.keeps_legacy_tombstones;
            Ok(is_record_retained(
                self.map,
                &mut self.stats.invalid_records,
                message.offset,
                message.key()?,
                is_needed,
            ))
        })
        .map_err(|source| records_fault(segment, found, source))?;
        self.write_rewritten_batch(segment, found, filtered, out)
    }

    /// Writes a rebuilt batch, unless all of it was removed.
    fn write_rewritten_batch(
        &mut self,
        segment: &Segment,
        found: &ScannedBatch,
        filtered: FilteredBatch,
        out: &mut SegmentWriter<'_>,
    ) -> Result<u64, Fault> {
        let RetainedBytes::Rewritten(bytes) = filtered.kept else {
            return Ok(0);
        };
        let header =
            BatchHeader::parse(&bytes).map_err(|source| batch_fault(segment, found, source))?;
        // The offsets inside a compressed message have not been validated before. After record
        // deletion, such a message may start before its segment.
        let is_behind =
            header.base_offset >= out.next_offset && header.last_offset() >= segment.base_offset;
        if found.header.is_none() && !is_behind {
            let source = BadBatch::Offsets {
                base: header.base_offset,
                delta: header.last_offset_delta,
            };
            return Err(batch_fault(segment, found, source));
        }
        let batch = AppendedBatch {
            base_offset: header.base_offset,
            last_offset: header.last_offset(),
            max_timestamp: header.max_timestamp,
            needs_index_entry: false,
        };
        self.write_batch(&bytes, filtered.records, batch, out)
    }

    fn write_batch(
        &mut self,
        bytes: &[u8],
        records: u64,
        batch: AppendedBatch,
        out: &mut SegmentWriter<'_>,
    ) -> Result<u64, Fault> {
        out.add(bytes, batch)?;
        self.stats.records_written += records;
        self.stats.bytes_written += bytes.len() as u64;
        Ok(bytes.len() as u64)
    }

    /// Decides what happens to a batch as a whole. It also updates the state of transactions, and
    /// adds an aborted transaction to the index of the new segment if its marker is kept.
    fn retention_of_batch(
        &mut self,
        batch: &Batch<'_>,
        out: &SegmentWriter<'_>,
    ) -> Result<BatchRetention, Fault> {
        let header = &batch.header;
        let (discard, is_obsolete_marker) = if header.is_control() {
            let marker = parse_marker(header, batch.records_bytes()).flatten();
            match self.txns.on_control_batch(header, marker) {
                MarkerDecision::Obsolete => (self.is_past_horizon(header), true),
                MarkerDecision::Keep(aborted) => {
                    if let Some(aborted) = aborted {
                        out.segment.txn_index.append(aborted)?;
                    }
                    (false, false)
                }
            }
        } else {
            (self.txns.on_data_batch(header), false)
        };
        Ok(BatchRetention {
            discard,
            is_obsolete_marker,
            retain_empty: self.is_last_batch_of_producer(header)
                || header.next_offset() == self.end,
            new_delete_horizon_ms: self.new_horizon_ms,
        })
    }

    /// Whether the time has come to remove the tombstones or the marker of a batch.
    fn is_past_horizon(&self, header: &BatchHeader) -> bool {
        header.delete_horizon_ms().is_some_and(|horizon_ms| {
            // Jumps of the clock since the horizon was set bring it closer. The batch does not
            // store when that was, but the horizon was then `delete.retention.ms` ahead.
            let set_at_ms = horizon_ms.saturating_sub(self.delete_retention_ms);
            horizon_ms.saturating_sub(clock_jumps::since_ms(set_at_ms)) <= self.expired_until_ms
        })
    }

    /// Whether the batch is needed to restore a producer's state: it has its last sequence number
    /// or, after a transaction marker, its epoch.
    fn is_last_batch_of_producer(&self, header: &BatchHeader) -> bool {
        if !header.has_producer_id() {
            return false;
        }
        let Some(last) = self.producers.get(&header.producer_id) else {
            return false;
        };
        match last.data_offset {
            Some(offset) => header.last_offset() == offset,
            None => header.is_control() && header.producer_epoch == last.epoch,
        }
    }
}

/// Whether compaction keeps a record: it is the newest of its key, and not an expired tombstone.
/// `is_needed` is false for such a tombstone. `keyless` counts the records that are removed because
/// they have no key.
fn is_record_retained(
    map: &OffsetMap,
    keyless: &mut u64,
    offset: i64,
    key: Option<&[u8]>,
    is_needed: bool,
) -> bool {
    if offset > map.latest_offset() {
        // The map does not cover this offset, so the record stays for a later compaction. That
        // includes a tombstone, which must not go before the older values of its key.
        return true;
    }
    let Some(key) = key else {
        *keyless += 1;
        return false;
    };
    is_needed && map.get(key).is_none_or(|newest| offset >= newest)
}

fn parse_batch<'a>(
    segment: &Segment,
    scan: &'a mut BatchScanner,
    found: &ScannedBatch,
) -> Result<Batch<'a>, Fault> {
    Batch::parse(scan.batch_bytes(found)?).map_err(|source| batch_fault(segment, found, source))
}

fn parse_legacy_batch<'a>(
    segment: &Segment,
    scan: &'a mut BatchScanner,
    found: &ScannedBatch,
) -> Result<LegacyBatch<'a>, Fault> {
    LegacyBatch::parse(scan.batch_bytes(found)?)
        .map_err(|source| batch_fault(segment, found, source))
}

fn batch_fault(segment: &Segment, found: &ScannedBatch, source: BadBatch) -> Fault {
    Fault::Batch {
        path: segment.log.path(),
        position: found.position,
        source,
    }
}

fn records_fault(segment: &Segment, found: &ScannedBatch, source: BadRecord) -> Fault {
    Fault::Records {
        path: segment.log.path(),
        position: found.position,
        source,
    }
}

/// Describes a batch that is copied unchanged, for the indexes of the new segment.
fn appending(found: &ScannedBatch) -> AppendedBatch {
    AppendedBatch {
        base_offset: found.base_offset,
        last_offset: found.last_offset,
        max_timestamp: found.max_timestamp,
        needs_index_entry: false,
    }
}

/// Writes batches to a new segment through a buffer, and builds its offset and time indexes.
struct SegmentWriter<'a> {
    segment: &'a Segment,
    file: Arc<File>,
    buffer: Vec<u8>,
    /// The number of bytes already written to the file.
    done: u64,
    /// The offset after the last batch.
    next_offset: i64,
    bytes_since_index: u64,
    index_interval_bytes: u64,
    buffer_bytes: usize,
}

impl<'a> SegmentWriter<'a> {
    fn new(segment: &'a Segment, interval: u64, memory: CleanerBuffers) -> Result<Self, Fault> {
        Ok(Self {
            segment,
            file: segment.log.open_for_writing()?,
            buffer: Vec::new(),
            done: 0,
            next_offset: 0,
            bytes_since_index: 0,
            index_interval_bytes: interval,
            buffer_bytes: memory.io_bytes.max(IO_BYTES_MIN),
        })
    }

    fn add(&mut self, bytes: &[u8], mut batch: AppendedBatch) -> Result<(), Fault> {
        batch.needs_index_entry = self.bytes_since_index > self.index_interval_bytes;
        if batch.needs_index_entry {
            self.bytes_since_index = 0;
        }
        self.bytes_since_index += bytes.len() as u64;
        self.next_offset = batch.last_offset.saturating_add(1);
        let position = self.done + self.buffer.len() as u64;
        self.segment.index_batch(position, batch)?;
        self.buffer.extend_from_slice(bytes);
        if self.buffer.len() >= self.buffer_bytes {
            self.write()?;
        }
        Ok(())
    }

    fn write(&mut self) -> Result<(), Fault> {
        self.file
            .write_all_at(&self.buffer, self.done)
            .with_path(&self.segment.log.path())?;
        self.done += self.buffer.len() as u64;
        self.buffer.clear();
        Ok(())
    }

    fn finish(mut self) -> Result<(), Fault> {
        self.write()?;
        self.segment.truncate_file(self.done)
    }
}
