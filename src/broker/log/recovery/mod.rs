//! Opening a log, with recovery after a crash (org.apache.kafka.storage.internals.log.LogLoader).
//!
//! After an orderly stop, only the last batches are read. After a crash, all batches above the
//! recovery point are read and checked. The log ends before the first invalid batch or at the first
//! hole between two segments, so that only a tail is lost. A *hole* is a range of offsets that a
//! power loss has taken, and a *resume point* is a producer snapshot inside a segment, below which
//! the indexes are durable too. Indexes, leader epochs and producer state are rebuilt. Indexes are
//! not synced together with their batches, so batch headers are also read from the last resume
//! point below the recovery point, or from the start of that segment. File changes that the crash
//! interrupted are first undone or completed.
//!
//! - [`options`]: what is known of a log before it is opened
//! - [`epochs`]: fits the stored leader epochs to the records
//! - [`holes`]: distinguishes the gaps of a power loss from those of compaction
//! - [`set_aside`]: keeps the records behind a hole
//! - [`start_position`]: finds the position from which a recovery starts

mod epochs;
mod holes;
mod options;
mod set_aside;
mod start_position;

#[cfg(test)]
mod crash_test;
#[cfg(test)]
mod crash_world_test;
#[cfg(test)]
mod damage_test;
#[cfg(test)]
mod holes_test;
#[cfg(test)]
mod kafka_dirs_test;
#[cfg(test)]
mod resume_test;

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use super::active_segment::ActiveSegmentState;
use super::checkpoint::{self, LEADER_EPOCHS};
use super::clean::swap;
use super::config::LogConfig;
use super::contiguous::ContiguousRange;
use super::fault::{Fault, WithPath, ignore_missing};
use super::flush_state;
use super::layout::{self, FileName, SegmentFile};
use super::leader_epochs::LeaderEpochs;
use super::log::{DirDurability, EpochFile, Log, PendingCreation};
use super::lost_tail::LostTail;
use super::mark::Mark;
use super::producers::snapshot;
use super::producers::{CompletedTxn, Producers};
use super::read::SharedState;
use super::rebuild_producers::{
    ProducersAtOffset, producers_at, remove_unused_snapshots, replay_batch,
};
use super::resume_points::LogPosition;
use super::segment::scan::{
    BatchScanner, HEADERS_CHUNK_BYTES, SEARCH_CHUNK_BYTES, SEGMENT_CHUNK_BYTES, ScanError,
    ScannedBatch,
};
use super::segment::{AppendedBatch, Segment};
use barnabas_base::logging::warn;
use barnabas_base::{LeaderEpoch, TopicId};
use barnabas_protocol::records::batch::BadBatch;
use holes::HoleDetector;
use start_position::RecoveryStart;

pub(crate) use options::LogOpenOptions;

const LOGGER: &str = "barnabas::log::recovery";

/// Larger batches are skipped by a new read at the next header, smaller ones are read through.
const SKIPPED_BATCH_BYTES: u64 = 4 * SEARCH_CHUNK_BYTES as u64;
/// The number of bytes between two progress reports.
const PROGRESS_BYTES: u64 = 16 << 20;

type Segments = Vec<Arc<Segment>>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecoveryProgress {
    pub segment_base_offset: i64,
    pub bytes_done: u64,
    pub bytes_total: u64,
}

/// Opens a log. `progress` is called repeatedly while segments are recovered.
pub(crate) fn open(
    mut options: LogOpenOptions,
    progress: &mut dyn FnMut(RecoveryProgress),
) -> Result<Log, Fault> {
    let StoredFiles {
        segments: bases,
        snapshots,
        mark,
        lost_tail,
        contiguous,
        has_stray_segments,
    } = finish_interrupted_changes(&options)?;
    if let Some(mark) = mark {
        options.log_start_offset = options.log_start_offset.max(mark.log_start);
    }

    // The steps below lower `options.recovery_point` if a file is damaged, so that more batches are
    // read. The batches under the original recovery point are durable nevertheless. `durable` keeps
    // that offset, so that damage there is not taken for a crash and cut off.
    let durable = if options.had_clean_shutdown {
        i64::MAX
    } else {
        options.recovery_point
    };
    let OpenedSegments {
        mut segments,
        mut reindexed,
    } = open_segments(&options, &bases)?;
    for segment in &segments {
        if !segment.txn_index.is_plausible(segment.base_offset)? {
            // A damaged transaction index can only be rebuilt by reading all batches.
            options.had_clean_shutdown = false;
            options.recovery_point = options.recovery_point.min(segment.base_offset);
        }
    }
    let stored = load_epochs(&mut options)?;
    let is_epoch_file_damaged = stored.is_none();
    let stored = stored.unwrap_or_default();
    let mut epochs = LeaderEpochs::load(stored.iter().copied());
    let recovered = if options.had_clean_shutdown {
        None
    } else {
        // The indexes can prove a hole, so they are read before the recovery rebuilds them.
        let unflushed = &segments[first_unflushed_segment(&segments, options.recovery_point)..];
        let holes = HoleDetector::new(&options, durable, contiguous, unflushed)?;

        Some(recover_segments(
            &options,
            &mut segments,
            &snapshots,
            durable,
            &holes,
            &mut epochs,
            progress,
        )?)
    };
    if has_stray_segments || recovered.as_ref().is_some_and(|it| it.has_set_aside) {
        set_aside::move_to_stray_dir(&options)?;
    }
    let log_end = match &recovered {
        Some(recovered) => recovered.log_end,
        None => find_log_end(&options, &segments, &mut reindexed)?,
    };

    // Only a tiered log can start below its first segment.
    let log_start = match mark {
        Some(_) => options.log_start_offset,
        None => options.log_start_offset.max(segments[0].base_offset),
    };
    let mut log = build_log(&options, segments, log_start..log_end, epochs);
    log.mark = mark;
    log.load_lost_tail(lost_tail)?;
    log.contiguous = contiguous;
    // Apache Kafka or an earlier release may have compacted the log without shrinking the range.
    match log.allow_gaps_below(options.cleaned_offset.min(log_end)) {
        Err(fault) if fault.is_disk_full() => {}
        stored => stored?,
    }
    let is_as_stopped = match &recovered {
        Some(recovered) => recovered.is_unchanged,
        None => true,
    };
    log.is_modified = !is_as_stopped || !reindexed.is_empty() || bases.is_empty();
    // The first append has made the directory durable.
    if log_end > 0 {
        log.dir_durability = DirDurability::Durable;
    }
    log.epoch_file.latest = stored.last().map(|(epoch, _)| LeaderEpoch(*epoch));
    log.epoch_file.is_outdated = is_epoch_file_damaged;
    for segment in reindexed {
        log.flush.add_closed_segment(segment);
    }
    if !options.had_clean_shutdown {
        // After a killed process, the recovery has read records that may be only in the page cache.
        // So they do not count as durable, and the next flush syncs their segments.
        let from = first_unflushed_segment(&log.segments, options.recovery_point);
        for segment in &log.segments[from..log.segments.len() - 1] {
            log.flush.add_closed_segment(Arc::clone(segment));
        }
        log.flush.truncate_to(options.recovery_point);
    }
    log.shared.set_durable(log.flush.recovery_point());
    if log_end < log_start || mark.is_some_and(|it| log_end < it.local_start.0) {
        // All records are below the log start offset, or the log was about to continue behind its
        // remote part. So it continues empty at that offset.
        log.truncate_fully_and_start_at(log_start, options.now_ms)?
            .remove()?;
        return Ok(log);
    }
    epochs::correct_epochs(&mut log, &stored)?;
    match recovered {
        Some(recovered) => recovered.apply_to(&mut log, &snapshots)?,
        None => load_producers_after_clean_shutdown(&options, &mut log, &snapshots)?,
    }
    log.shared
        .set_first_open_txn_offset(log.producers.first_open_txn_offset());
    Ok(log)
}

/// Reads the leader epoch checkpoint. A crash can only damage that of a log without batches.
/// Returns `None` for a damaged file, whose epochs are then read from all batches.
fn load_epochs(options: &mut LogOpenOptions) -> Result<Option<Vec<(i32, i64)>>, Fault> {
    let path = options.dir.join(LEADER_EPOCHS);
    match checkpoint::read_epochs(options.cache.disk(), &path) {
        Err(fault @ Fault::Malformed { .. }) => {
            warn!(partition = %options.partition, %fault, "the leader epoch checkpoint is corrupt; reading all batches");
            options.had_clean_shutdown = false;
            options.recovery_point = 0;
            Ok(None)
        }
        stored => stored.map(Some),
    }
}

/// Loads the producer state after an orderly stop.
fn load_producers_after_clean_shutdown(
    options: &LogOpenOptions,
    log: &mut Log,
    snapshots: &BTreeSet<i64>,
) -> Result<(), Fault> {
    let start = log.log_start_offset();
    let end = log.log_end_offset();

    // An orderly stop writes a snapshot at the log end, so usually no batch has to be read. If that
    // snapshot is missing, the log counts as modified, and the next orderly stop writes it.
    let newest = snapshots.range(..=end).next_back().copied();
    remove_unused_snapshots(log, snapshots, newest)?;
    let known = load_producers(options, &log.segments, snapshots, start..end)?;
    log.producers = known.producers;
    log.is_modified |= end > 0 && known.snapshot_offset != Some(end);
    if known.snapshot_offset == Some(end) {
        log.add_resume_point_at_log_end();
    }
    Ok(())
}

/// Creates an empty log in a new directory. Its files become durable with the first append.
pub(crate) fn create(options: &LogOpenOptions) -> Result<Log, Fault> {
    let segment = new_segment(options)?;
    let offsets = segment.base_offset..segment.base_offset;
    let mut log = build_log(options, vec![segment], offsets, LeaderEpochs::default());
    // Closing the log must release the preallocated space, even if nothing is appended.
    log.is_modified = options.config.preallocate;
    log.is_dir_new = true;
    Ok(log)
}

/// Creates an empty log in memory only. The first append creates its directory.
pub(crate) fn create_in_memory(
    options: &LogOpenOptions,
    topic_id: Option<TopicId>,
) -> Result<Log, Fault> {
    let index_bytes = options.config.segment_index_bytes;
    let segment = Segment::open(&options.cache, &options.dir, 0, index_bytes)?;
    let mut log = build_log(
        options,
        vec![Arc::new(segment)],
        0..0,
        LeaderEpochs::default(),
    );
    log.pending_creation = Some(PendingCreation { topic_id });
    Ok(log)
}

/// Creates the files of the first segment of an empty log, at its log start offset.
fn new_segment(options: &LogOpenOptions) -> Result<Arc<Segment>, Fault> {
    let base = options.log_start_offset.max(0);
    let index_bytes = options.config.segment_index_bytes;
    let segment = Segment::open(&options.cache, &options.dir, base, index_bytes)?;
    segment.create_files()?;
    segment.preallocate(&options.config)?;

    // A new topic can have thousands of partitions that get no records yet. Their files are
    // opened again at the first append.
    for file in segment.all_files() {
        file.close();
    }
    Ok(Arc::new(segment))
}

/// Builds a log from its segments, still without producer state.
fn build_log(
    options: &LogOpenOptions,
    segments: Segments,
    offsets: Range<i64>,
    epochs: LeaderEpochs,
) -> Log {
    let config = Arc::clone(&options.config);
    let log_end = offsets.end;
    Log {
        partition: options.partition.clone(),
        dir: options.dir.clone(),
        cache: Arc::clone(&options.cache),
        shared: SharedState::new(segments.clone(), offsets, epochs.clone(), config),
        segments,
        producers: Producers::default(),
        epochs,
        active_state: ActiveSegmentState::new(&options.config, options.now_ms),
        flush: flush_state::FlushState::new(log_end),
        recent_batch_count: 0,
        recent_batch_limit: Default::default(),
        is_modified: false,
        is_dir_new: false,
        dir_durability: DirDurability::Unsynced,
        epoch_file: EpochFile::default(),
        pending_creation: None,
        takeover: None,
        mark: None,
        lost_tail: None,
        contiguous: None,
    }
}

/// The files in the directory of a partition.
struct StoredFiles {
    /// The base offsets of all segments.
    segments: BTreeSet<i64>,
    snapshots: BTreeSet<i64>,
    mark: Option<Mark>,
    lost_tail: Option<LostTail>,
    contiguous: Option<ContiguousRange>,
    /// Whether an earlier recovery has left `.stray` files.
    has_stray_segments: bool,
}

/// Completes or undoes file changes that a crash interrupted, and returns the remaining files.
/// Usually the directory is listed only once, because a node may have thousands of logs.
fn finish_interrupted_changes(options: &LogOpenOptions) -> Result<StoredFiles, Fault> {
    let disk = options.cache.disk();
    let dir = &options.dir;
    let list = || {
        let names = disk.list(dir).with_path(dir)?.into_iter();
        let parsed = names.map(|entry| (FileName::parse(&entry.name), entry.name));
        Ok::<Vec<_>, Fault>(parsed.collect())
    };
    let mut files = list()?;
    let is_of_swap =
        |name: &FileName| matches!(name, FileName::Cleaned { .. } | FileName::Swap { .. });
    if files.iter().any(|(name, _)| is_of_swap(name)) {
        swap::recover_swap_files(disk, dir)?;
        files = list()?;
    }
    let others = files.iter().filter(|(kind, _)| *kind == FileName::Other);
    let mark = others.filter_map(|(_, name)| Mark::parse(name)).max();
    let tails = files.iter().filter_map(|(_, name)| LostTail::parse(name));
    let lost_tail = tails.max();
    let ranges = files
        .iter()
        .filter_map(|(_, name)| ContiguousRange::parse(name));
    let ranges: Vec<_> = ranges.collect();

    // A tiered log stores its first local offset before it deletes the segments below (see
    // `mark.rs`). A crash may have interrupted that deletion, so it is completed here.
    let first_kept = mark.map_or(0, |it| it.local_start.0);
    let mut live = Vec::new();
    let mut has_stray_segments = false;
    for (name, text) in files {
        let path = dir.join(text);
        match name {
            FileName::Leftover => disk.remove_file(&path).with_path(&path)?,
            FileName::Live { offset, .. } if offset < first_kept => {
                disk.remove_file(&path).with_path(&path)?;
            }
            FileName::Live { offset, kind } => live.push((offset, kind)),
            FileName::Stray { .. } => has_stray_segments = true,
            FileName::Cleaned { .. } | FileName::Swap { .. } | FileName::Other => {}
        }
    }
    let offsets_of = |wanted| {
        let files = live.iter().filter(move |(_, kind)| *kind == wanted);
        files.map(|(offset, _)| *offset).collect::<BTreeSet<i64>>()
    };
    let bases = offsets_of(SegmentFile::Log);
    let snapshots = offsets_of(SegmentFile::Snapshot);

    // An index without its segment is left from an interrupted deletion. A new segment with the
    // same base offset would take its entries for its own.
    for (offset, kind) in live {
        if kind != SegmentFile::Snapshot && !bases.contains(&offset) {
            let path = layout::segment_file_path(dir, offset, kind);
            disk.remove_file(&path).with_path(&path)?;
        }
    }
    Ok(StoredFiles {
        contiguous: valid_contiguous_range(options, &ranges, &bases)?,
        segments: bases,
        snapshots,
        mark,
        lost_tail,
        has_stray_segments,
    })
}

/// Returns the stored range, or removes it if another program has added a segment or a second
/// range.
fn valid_contiguous_range(
    options: &LogOpenOptions,
    ranges: &[ContiguousRange],
    segment_offsets: &BTreeSet<i64>,
) -> Result<Option<ContiguousRange>, Fault> {
    if let [range] = ranges
        && segment_offsets.last().is_some_and(|it| *it <= range.last)
    {
        return Ok(Some(*range));
    }
    for range in ranges {
        let path = range.path(&options.dir);
        ignore_missing(options.cache.disk().remove_file(&path)).with_path(&path)?;
    }
    Ok(None)
}

/// The index of the first segment whose files may not be durable: the one with the last record
/// below the recovery point. Its indexes are synced only after it is closed, which may have
/// happened after the last flush.
fn first_unflushed_segment(segments: &[Arc<Segment>], recovery_point: i64) -> usize {
    super::read::floor_segment(segments, recovery_point.saturating_sub(1)).unwrap_or(0)
}

struct OpenedSegments {
    segments: Segments,
    /// Those of them whose indexes were rebuilt, and are not synced yet.
    reindexed: Segments,
}

/// Opens all segments. Missing or damaged indexes are rebuilt, except in the segments that the
/// recovery is going to read anyway.
fn open_segments(
    options: &LogOpenOptions,
    segment_offsets: &BTreeSet<i64>,
) -> Result<OpenedSegments, Fault> {
    let index_bytes = options.config.segment_index_bytes;
    let at = |base| Segment::open(&options.cache, &options.dir, base, index_bytes);
    if segment_offsets.is_empty() {
        return Ok(OpenedSegments {
            segments: vec![new_segment(options)?],
            reindexed: Vec::new(),
        });
    }
    let mut reindexed = Vec::new();
    let mut segments = Vec::with_capacity(segment_offsets.len());
    let first_read = segment_offsets
        .range(..options.recovery_point)
        .next_back()
        .copied();
    for base in segment_offsets.iter().copied() {
        let segment = Arc::new(at(base)?);
        // Later segments are read completely anyway, and may be incomplete.
        let trusted = options.had_clean_shutdown || first_read.is_some_and(|first| base < first);
        if trusted && !has_valid_indexes(&segment, options.had_clean_shutdown)? {
            rebuild_indexes(&segment, &options.config)?;
            reindexed.push(Arc::clone(&segment));
        }
        segments.push(segment);
    }
    Ok(OpenedSegments {
        segments,
        reindexed,
    })
}

/// Whether the indexes exist. After a crash, their last entries must be valid, too.
fn has_valid_indexes(segment: &Segment, had_clean_shutdown: bool) -> Result<bool, Fault> {
    let offsets = &segment.offset_index;
    let times = &segment.time_index;
    // The time index of a closed segment is empty only if no record has a timestamp.
    //
    // An empty offset index is valid, because a short segment has no entries.
    let timed = times.len() > 0 || segment.size() == 0;
    if !timed || (offsets.len() == 0 && !offsets.file().exists()) {
        return Ok(false);
    }
    Ok(had_clean_shutdown || (offsets.is_plausible(segment.size())? && times.is_plausible()?))
}

/// Rebuilds the indexes of a segment from its batches, which are not checked.
fn rebuild_indexes(segment: &Segment, config: &LogConfig) -> Result<(), Fault> {
    segment.clear_indexes();
    let mut scan = segment.scan_from(0, HEADERS_CHUNK_BYTES)?;
    let mut last_indexed = 0;
    loop {
        match segment.next_batch(&mut scan) {
            Ok(Some(found)) => index_batch(segment, &found, &mut last_indexed, config)?,
            Ok(None) => break,
            // Reading the damaged part will return an error.
            Err(fault) if fault.is_corruption() => {
                warn!(%fault, "the segment is corrupt; its indexes end before the corrupt batch");
                break;
            }
            Err(fault) => return Err(fault),
        }
    }
    segment.trim_and_release()
}

/// Adds a scanned batch to the indexes that are being rebuilt. `last_indexed` is the position of
/// the last batch that got an entry, and is updated if this one gets one.
fn index_batch(
    segment: &Segment,
    found: &ScannedBatch,
    last_indexed: &mut u64,
    config: &LogConfig,
) -> Result<(), Fault> {
    let indexed = found.position - *last_indexed > config.index_interval_bytes;
    if indexed {
        *last_indexed = found.position;
    }
    segment.index_batch(
        found.position,
        AppendedBatch {
            base_offset: found.base_offset,
            last_offset: found.last_offset,
            max_timestamp: found.max_timestamp,
            needs_index_entry: indexed,
        },
    )
}

/// The result of reading the segments after a crash.
struct RecoveredState {
    producers: Producers,
    /// The paths of new snapshots, which are not synced yet.
    snapshots: Vec<PathBuf>,
    /// The transactions whose markers were read. They limit the last stable offset until the high
    /// watermark passes these markers.
    completed: Vec<CompletedTxn>,
    /// The position where the recovery started, if it was inside a segment.
    resume_point: Option<LogPosition>,
    /// Whether there was nothing to recover, so that nothing was changed.
    is_unchanged: bool,
    /// Whether records behind the log end are now in `.stray` files.
    has_set_aside: bool,
    log_end: i64,
}

impl RecoveredState {
    /// Moves the result into the log.
    fn apply_to(self, log: &mut Log, snapshots: &BTreeSet<i64>) -> Result<(), Fault> {
        log.producers = self.producers;
        if let Some(resume_point) = self.resume_point {
            log.flush.resume_points.add(resume_point);
        }
        for path in self.snapshots {
            log.flush.add_snapshot(path);
        }
        for txn in self.completed {
            log.shared
                .add_unreplicated_txn(txn.first_offset, txn.last_offset);
        }
        let resume_point = self.resume_point.map(|resume_point| resume_point.offset);
        if remove_unused_snapshots(log, snapshots, resume_point)? {
            // Otherwise a crash could restore a snapshot of lost records, which does not match
            // records appended later.
            log.cache.disk().sync_dir(&log.dir).with_path(&log.dir)
        } else {
            Ok(())
        }
    }
}

/// Reads all batches above the recovery point, and ends the log at the first invalid one or hole.
fn recover_segments(
    options: &LogOpenOptions,
    segments: &mut Segments,
    snapshots: &BTreeSet<i64>,
    durable_offset: i64,
    holes: &HoleDetector,
    epochs: &mut LeaderEpochs,
    progress: &mut dyn FnMut(RecoveryProgress),
) -> Result<RecoveredState, Fault> {
    let first = first_unflushed_segment(segments, options.recovery_point);
    let next = segments.get(first + 1).map(|next| next.base_offset);
    let mut resumed =
        start_position::find_recovery_start(options, &segments[first], snapshots, next)?;
    let resume_point = resumed.as_ref().map(|resumed| resumed.position);
    let start = resume_point.map_or(segments[first].base_offset, |resume_point| {
        resume_point.offset
    });
    let is_last = first + 1 == segments.len();
    let is_unchanged = is_last
        && resumed
            .as_ref()
            .is_some_and(|resumed| !resumed.has_more_data);
    let skipped = resume_point.map_or(0, |resume_point| resume_point.position);
    let known = resumed
        .as_mut()
        .map(|resumed| std::mem::take(&mut resumed.producers));
    let mut recovery = Recovery {
        config: &options.config,
        producers: match known {
            Some(known) => known,
            None => {
                load_producers(
                    options,
                    segments,
                    snapshots,
                    options.log_start_offset..start,
                )?
                .producers
            }
        },
        completed: Vec::new(),
        epochs,
        durable: durable_offset,
        intact_offset: match durable_offset {
            i64::MAX => i64::MAX,
            _ => segments[first_unflushed_segment(segments, durable_offset)].base_offset,
        },
        next_offset: start,
        next_segment_offset: i64::MAX,
        bytes_done: 0,
        bytes_total: segments[first..].iter().map(|one| one.size()).sum::<u64>() - skipped,
        progress,
    };
    let mut keep = segments.len();
    let mut written = Vec::new();
    let mut has_set_aside = false;
    for (at, segment) in segments.iter().enumerate().skip(first) {
        if at > first {
            // An existing snapshot may describe records that the crash removed from an earlier
            // segment, so it is replaced.
            let base = segment.base_offset;
            let disk = options.cache.disk();
            written.extend(snapshot::write_producers(
                disk,
                &options.dir,
                base,
                &recovery.producers.stored_producers(),
            )?);
        }
        let later = &segments[at + 1..];
        recovery.next_segment_offset = later.first().map_or(i64::MAX, |next| next.base_offset);
        let read = recovery.read_segment(segment, resumed.take())?;
        let missing = recovery.next_offset..recovery.next_segment_offset;
        let ends_log =
            later.is_empty() || !read.is_whole || holes.is_hole(missing.clone(), later)?;

        // The later segments leave the log before this one is cut. If another crash came in
        // between, the invalid batch or the hole would still be there, and end the log at the same
        // place.
        if ends_log && !later.is_empty() {
            warn!(partition = %options.partition, from = missing.start, to = missing.end, data_at_risk = true, "the log ends at a hole, because a crash has taken these offsets");
            has_set_aside |= set_aside::remove_segments(options, later)?;
        }
        // The rest of a preallocated segment is usually nothing but zeros, up to a gigabyte.
        let is_preallocated = later.is_empty() && options.config.preallocate;
        if !read.is_whole && !is_preallocated {
            has_set_aside |=
                set_aside::copy_rest_of_segment(options, segment, read.valid_bytes, missing.start)?;
        }
        recovery.trim_segment(segment, read, ends_log)?;
        if ends_log {
            keep = at + 1;
            break;
        }
    }
    let producers = recovery.producers;
    let completed = recovery.completed;
    let log_end = recovery.next_offset;
    segments.truncate(keep);
    let last = segments.last().expect("the first segment is kept");
    Ok(RecoveredState {
        producers,
        snapshots: written,
        completed,
        resume_point,
        is_unchanged,
        has_set_aside,
        // The last segment may be empty, and then its name is the log end offset.
        log_end: log_end.max(last.base_offset),
    })
}

/// What the recovery has found in one segment.
#[derive(Clone, Copy)]
struct SegmentRead {
    /// The position after the last valid batch.
    valid_bytes: u64,
    /// Whether no invalid batch follows that position.
    is_whole: bool,
    /// Whether the segment ends at a resume point, so that its batches and their indexes are
    /// durable.
    is_unchanged: bool,
}

/// The state of a recovery while it reads the segments of one log in order.
struct Recovery<'a> {
    config: &'a LogConfig,
    producers: Producers,
    completed: Vec<CompletedTxn>,
    epochs: &'a mut LeaderEpochs,
    /// The offset below which all batches are durable.
    durable: i64,
    /// The base offset of the last segment with durable batches. An invalid batch below it is not
    /// caused by the crash, so it is reported as damage and the log is not truncated.
    intact_offset: i64,
    /// The lowest base offset allowed for the next batch.
    next_offset: i64,
    /// The base offset of the next segment. Batches at or above it are left from a truncation: the
    /// file of the next segment became durable before the reduced size of this one.
    next_segment_offset: i64,
    bytes_done: u64,
    bytes_total: u64,
    progress: &'a mut dyn FnMut(RecoveryProgress),
}

impl Recovery<'_> {
    /// Reads the valid batches of a segment, all or those from a position inside.
    fn read_segment(
        &mut self,
        segment: &Segment,
        resumed: Option<RecoveryStart>,
    ) -> Result<SegmentRead, Fault> {
        let (from, mut last_indexed) = match resumed {
            Some(resumed) if !resumed.has_more_data => {
                return Ok(SegmentRead {
                    valid_bytes: segment.size(),
                    is_whole: true,
                    is_unchanged: true,
                });
            }
            Some(resumed) => (resumed.position.position, resumed.last_indexed_position),
            None => {
                segment.clear_indexes();
                segment.txn_index.rewind(None)?;
                (0, 0)
            }
        };
        self.next_offset = self.next_offset.max(segment.base_offset);
        let mut scan = segment.scan_from(from, SEARCH_CHUNK_BYTES)?;
        let mut reported = from;
        let mut valid = from;

        // An invalid batch normally ends the log. In a segment that was completely durable, a crash
        // cannot be the cause, and cutting the log there would discard flushed records. That is
        // reported as damage, unless the file merely ends in the middle of a batch.
        let whole = loop {
            match self.recover_batch(segment, &mut scan, &mut last_indexed) {
                Ok(Some(end)) => valid = end,
                Ok(None) => break true,
                // Everything after the last possible offset was truncated before the crash.
                Err(ScanError::Corrupt { .. }) if self.next_offset == self.next_segment_offset => {
                    break true;
                }
                Err(ScanError::Corrupt {
                    source: BadBatch::CutShort { .. },
                    ..
                }) => break false,
                Err(stop @ ScanError::Corrupt { .. }) if self.next_offset < self.intact_offset => {
                    return Err(stop.into_fault(segment.log.path()));
                }
                Err(ScanError::Corrupt { .. }) => break false,
                Err(ScanError::Fault(fault)) => return Err(fault),
            }
            if valid - reported >= PROGRESS_BYTES {
                reported = valid;
                self.report_progress(segment, valid - from);
            }
        };
        self.report_progress(segment, valid - from);
        self.bytes_done += valid - from;
        Ok(SegmentRead {
            valid_bytes: valid,
            is_whole: whole,
            is_unchanged: false,
        })
    }

    /// Cuts the files of a segment behind its valid batches.
    fn trim_segment(
        &self,
        segment: &Segment,
        read: SegmentRead,
        is_active: bool,
    ) -> Result<(), Fault> {
        if read.is_unchanged {
            return segment.txn_index.trim_file();
        }
        let valid = read.valid_bytes;
        if valid < segment.size() {
            warn!(
                file = %segment.log.path().display(),
                offset = self.next_offset,
                bytes = segment.size() - valid,
                "removing the end of a segment, which is no valid batch after a crash"
            );
            segment.truncate_file(valid)?;
        }
        segment.txn_index.trim_file()?;
        match segment.trim_and_release() {
            // The active segment may have index entries in memory, as it had before the crash.
            Err(fault) if fault.is_disk_full() && is_active => {
                segment.offset_index.trim_to_written()?;
                segment.time_index.trim_to_written()?;
                segment.release_files();
            }
            trimmed => trimmed?,
        }
        Ok(())
    }

    /// Reads the next batch and adds it to indexes, epochs and producer state. Returns its end
    /// position, or `None` if no batch is left below the next segment.
    fn recover_batch(
        &mut self,
        segment: &Segment,
        scan: &mut BatchScanner,
        last_indexed: &mut u64,
    ) -> Result<Option<u64>, ScanError> {
        let Some(found) = scan.next()? else {
            return Ok(None);
        };
        if found.base_offset >= self.next_segment_offset {
            return Ok(None);
        }

        // The checksum of a batch does not cover its base offset, so the offsets are checked here.
        let relative = found.last_offset.saturating_sub(segment.base_offset);
        let in_order = found
            .header
            .is_none_or(|header| header.base_offset >= self.next_offset)
            && (self.next_offset..self.next_segment_offset).contains(&found.last_offset);
        if !in_order || relative > i64::from(i32::MAX) {
            let source = BadBatch::Offsets {
                base: found.base_offset,
                delta: found.header.map_or(0, |header| header.last_offset_delta),
            };
            let position = found.position;
            return Err(ScanError::Corrupt { position, source });
        }

        // A crash cannot have torn a durable batch. Only its header is read, to rebuild the
        // indexes, and large batches are skipped instead of being read through.
        let is_durable = found.last_offset < self.durable;
        let chunk_bytes = if !is_durable {
            SEGMENT_CHUNK_BYTES
        } else if found.size >= SKIPPED_BATCH_BYTES {
            SEARCH_CHUNK_BYTES
        } else {
            HEADERS_CHUNK_BYTES
        };
        scan.set_chunk_bytes(chunk_bytes);
        if !is_durable {
            scan.check_crc(&found)?;
        }
        index_batch(segment, &found, last_indexed, self.config).map_err(ScanError::Fault)?;
        self.next_offset = found.last_offset.saturating_add(1);
        if let Some(header) = &found.header {
            let epoch = LeaderEpoch(header.partition_leader_epoch);

            // The leader epoch file may lack the newest epochs (see `epoch_file`). Each of them
            // starts at its first batch.
            if epoch.0 >= 0 && self.epochs.latest().is_none_or(|latest| epoch > latest) {
                self.epochs.assign(epoch, header.base_offset);
            }
            let done = replay_batch(&mut self.producers, scan, &found).map_err(ScanError::Fault)?;
            if let Some(done) = done {
                if let Some(aborted) = done.to_aborted() {
                    segment
                        .txn_index
                        .append(aborted)
                        .map_err(ScanError::Fault)?;
                }
                self.completed.push(done);
            }
        }
        Ok(Some(found.end_position()))
    }

    fn report_progress(&mut self, segment: &Segment, bytes_read: u64) {
        (self.progress)(RecoveryProgress {
            segment_base_offset: segment.base_offset,
            bytes_done: self.bytes_done + bytes_read,
            bytes_total: self.bytes_total,
        });
    }
}

fn load_producers(
    options: &LogOpenOptions,
    segments: &[Arc<Segment>],
    snapshots: &BTreeSet<i64>,
    offsets: Range<i64>,
) -> Result<ProducersAtOffset, Fault> {
    let disk = options.cache.disk();
    producers_at(
        disk,
        &options.dir,
        segments,
        snapshots,
        offsets,
        options.producer_expiration_deadline(),
    )
}

/// Finds the log end offset after an orderly stop: the offset after the last batch, whatever the
/// checkpoints contain.
fn find_log_end(
    options: &LogOpenOptions,
    segments: &[Arc<Segment>],
    rebuilt_segments: &mut Segments,
) -> Result<i64, Fault> {
    let last = segments.last().expect("a log has a segment");
    let mut end = last.base_offset;
    if last.size() == 0 {
        return Ok(end);
    }
    let mut scan = last.scan_near(last.offset_index.last()?.offset, SEARCH_CHUNK_BYTES)?;
    loop {
        match scan.next() {
            Ok(Some(found)) => end = found.last_offset.saturating_add(1),
            Ok(None) => return Ok(end),
            Err(ScanError::Corrupt {
                position,
                source: BadBatch::CutShort { have, .. },
            }) => {
                // Records appended after an incomplete batch would be unreadable.
                warn!(
                    partition = %options.partition,
                    at = position,
                    bytes = have,
                    "removing an incomplete batch at the end of a log that was closed in order"
                );
                last.truncate_file(position)?;
                rebuild_indexes(last, &options.config)?;
                rebuilt_segments.push(Arc::clone(last));
                return Ok(end);
            }
            Err(stop) => return Err(stop.into_fault(last.log.path())),
        }
    }
}
