//! Restores the producer state of a log at an offset, from the newest snapshot below it and the
//! batches after that snapshot (org.apache.kafka.storage.internals.log.ProducerStateManager,
//! UnifiedLog.rebuildProducerState).

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use super::fault::{Fault, WithPath, ignore_missing};
use super::layout::{self, FileName, SegmentFile};
use super::log::{Log, parse_marker};
use super::producers::snapshot::{self, StoredProducer};
use super::producers::{CompletedTxn, Producers};
use super::read;
use super::segment::Segment;
use super::segment::scan::{BatchScanner, HEADERS_CHUNK_BYTES, ScannedBatch};
use barnabas_os::disk::{Disk, OpenMode};
use barnabas_protocol::records::batch::HEADER_LEN;

/// Updates the producer state with a batch of the log. Returns the transaction that the batch
/// completes, if any.
pub(super) fn replay_batch(
    producers: &mut Producers,
    scan: &BatchScanner,
    found: &ScannedBatch,
) -> Result<Option<CompletedTxn>, Fault> {
    let Some(header) = found.header.filter(|header| header.has_producer_id()) else {
        return Ok(None);
    };
    if !header.is_control() {
        producers.apply_batch(&header);
        return Ok(None);
    }
    let bytes = scan.read_batch(found)?;
    let marker = bytes
        .get(HEADER_LEN..)
        .and_then(|records| parse_marker(&header, records))
        .flatten();
    Ok(marker.and_then(|marker| producers.apply_marker(&header, marker)))
}

/// Restores the producer state at the end of a log.
pub(super) fn rebuild_producers(log: &Log, now_ms: i64) -> Result<Producers, Fault> {
    let deadline = now_ms.saturating_sub(log.config().producer_id_expiration_ms);
    let disk = log.cache.disk();
    let snapshots = list_snapshots(disk, &log.dir)?;
    let offsets = log.log_start_offset()..log.log_end_offset();
    let known = producers_at(disk, &log.dir, &log.segments, &snapshots, offsets, deadline)?;
    Ok(known.producers)
}

/// The content of a snapshot at the end of `offsets`, also if the log has no such file. This
/// changes no file, so it needs no lock on the log.
pub(super) fn snapshot_at(
    segments: &[Arc<Segment>],
    offsets: Range<i64>,
) -> Result<Vec<u8>, Fault> {
    let dir = segments[0].log.path().with_file_name("");
    let mut snapshots = list_snapshots(Disk, &dir)?;
    loop {
        let known = read_producers(Disk, &dir, segments, &snapshots, offsets.clone(), i64::MIN)?;

        // A deletion of copied segments may have replaced the only snapshot by a later one in the
        // meantime. The result would then lack the producers of the remote part.
        let current = list_snapshots(Disk, &dir)?;
        let up_to_end = ..=offsets.end;
        if current.range(up_to_end).eq(snapshots.range(up_to_end)) {
            let producers = known.producers.stored_producers();
            return Ok(snapshot::encode_snapshot(&producers));
        }
        snapshots = current;
    }
}

/// Writes the snapshot at the base offset of a flushed segment if it is missing or damaged. The
/// caller syncs the directory.
pub(super) fn restore_snapshot(log: &Log, offset: i64) -> Result<(), Fault> {
    let disk = log.cache.disk();
    let log_start = log.log_start_offset();
    let path = layout::segment_file_path(&log.dir, offset, SegmentFile::Snapshot);
    if offset <= log_start || read_snapshot(disk, &path)?.is_some() {
        return Ok(());
    }
    let producers = snapshot_at(&log.segments, log_start..offset)?;
    snapshot::write_bytes(disk, &log.dir, offset, &producers)?;
    let written = disk.open(&path, OpenMode::Write);
    written.and_then(|it| it.sync_data()).with_path(&path)
}

/// The producer state at an offset.
pub(super) struct ProducersAtOffset {
    pub(super) producers: Producers,
    /// The offset of the snapshot that was used, if any.
    pub(super) snapshot_offset: Option<i64>,
}

/// Like [`read_producers`], but also removes the damaged snapshots that it has passed over. Only
/// the owner of the log may do that, since a snapshot that is being written looks damaged, too.
pub(super) fn producers_at(
    disk: Disk,
    dir: &Path,
    segments: &[Arc<Segment>],
    snapshots: &BTreeSet<i64>,
    offsets: Range<i64>,
    deadline: i64,
) -> Result<ProducersAtOffset, Fault> {
    let known = read_producers(disk, dir, segments, snapshots, offsets.clone(), deadline)?;
    let used = known.snapshot_offset.unwrap_or(offsets.start);
    let is_passed_over = |offset| offset > used && offset <= offsets.end;
    remove_snapshots(disk, dir, snapshots, is_passed_over)?;
    Ok(known)
}

/// Restores the producer state at the end of `offsets`, which begin at the log start offset.
/// Producers whose last record is older than `deadline` are left out.
fn read_producers(
    disk: Disk,
    dir: &Path,
    segments: &[Arc<Segment>],
    snapshots: &BTreeSet<i64>,
    offsets: Range<i64>,
    deadline: i64,
) -> Result<ProducersAtOffset, Fault> {
    let log_start = offsets.start;
    let end = offsets.end;
    let mut producers = Producers::default();
    let mut newest = None;
    for offset in snapshots.iter().copied().rev() {
        // A snapshot describes the batches below its offset. One above `end` includes batches that
        // must not count, and one at or below the log start offset describes only deleted records.
        if offset > end || offset <= log_start {
            continue;
        }
        let path = layout::segment_file_path(dir, offset, SegmentFile::Snapshot);
        // If the snapshot is damaged, an older one is used, and more batches are read.
        if let Some(stored) = read_snapshot(disk, &path)? {
            producers = Producers::load(stored, deadline);
            newest = Some(offset);
            break;
        }
    }
    let from = newest.unwrap_or(log_start);
    let first = read::floor_segment(segments, from).unwrap_or(0);
    for segment in &segments[first.min(segments.len())..] {
        if from >= end || segment.base_offset >= end || segment.size() == 0 {
            continue;
        }
        let Some(start) = segment.find_batch(from)? else {
            continue;
        };
        let mut scan = segment.scan_from(start.position, HEADERS_CHUNK_BYTES)?;
        while let Some(found) = segment.next_batch(&mut scan)? {
            if found.base_offset >= end {
                break;
            }
            // The log may start inside a batch, so that the batch begins below it.
            if found.last_offset >= from {
                replay_batch(&mut producers, &scan, &found)?;
            }
        }
    }
    Ok(ProducersAtOffset {
        producers,
        snapshot_offset: newest,
    })
}

fn read_snapshot(disk: Disk, path: &Path) -> Result<Option<Vec<StoredProducer>>, Fault> {
    match disk.read(path) {
        Ok(bytes) => Ok(snapshot::decode_snapshot(&bytes)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error).with_path(path),
    }
}

/// The offsets of all snapshots in the directory of a partition.
fn list_snapshots(disk: Disk, dir: &Path) -> Result<BTreeSet<i64>, Fault> {
    let mut offsets = BTreeSet::new();
    for entry in disk.list(dir).with_path(dir)? {
        if let FileName::Live { offset, kind } = FileName::parse(&entry.name)
            && kind == SegmentFile::Snapshot
        {
            offsets.insert(offset);
        }
    }
    Ok(offsets)
}

/// Removes snapshots that no recovery needs: those outside the log, and those at neither the start
/// of a segment nor the `resume_point`. Returns whether any were removed.
pub(super) fn remove_unused_snapshots(
    log: &Log,
    snapshots: &BTreeSet<i64>,
    resume_point: Option<i64>,
) -> Result<bool, Fault> {
    let start = log.log_start_offset();
    let end = log.log_end_offset();
    let begins_at = |offset| log.segments.iter().any(|one| one.base_offset == offset);
    remove_snapshots(log.cache.disk(), &log.dir, snapshots, |offset| {
        let useful = Some(offset) == resume_point || begins_at(offset);
        offset > end || offset <= start || !useful
    })
}

/// Removes the snapshots above the end of a truncated log, and syncs the directory. If a crash
/// brought one back after new records had reached its offset, a recovery would take it for a resume
/// point, and trust indexes that were never synced.
pub(super) fn remove_snapshots_above(disk: Disk, dir: &Path, end_offset: i64) -> Result<(), Fault> {
    let all = list_snapshots(disk, dir)?;
    if remove_snapshots(disk, dir, &all, |offset| offset > end_offset)? {
        disk.sync_dir(dir).with_path(dir)
    } else {
        Ok(())
    }
}

fn remove_snapshots(
    disk: Disk,
    dir: &Path,
    snapshots: &BTreeSet<i64>,
    should_remove: impl Fn(i64) -> bool,
) -> Result<bool, Fault> {
    let mut any = false;
    for offset in snapshots.iter().filter(|offset| should_remove(**offset)) {
        let path = layout::segment_file_path(dir, *offset, SegmentFile::Snapshot);
        ignore_missing(disk.remove_file(&path)).with_path(&path)?;
        any = true;
    }
    Ok(any)
}
