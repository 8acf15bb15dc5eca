//! Finds where the recovery of a segment starts: at the last resume point below the recovery point
//! (see [`crate::resume_points`]).
//!
//! A *resume point* is a producer snapshot inside a segment. It guarantees that the batches and the
//! indexes below its offset are durable.

use std::collections::BTreeSet;

use super::options::LogOpenOptions;
use crate::config::LogConfig;
use crate::fault::{Fault, WithPath};
use crate::layout::{self, SegmentFile};
use crate::producers::Producers;
use crate::producers::snapshot;
use crate::resume_points::LogPosition;
use crate::segment::Segment;
use crate::segment::scan::{HEADERS_CHUNK_BYTES, SEARCH_CHUNK_BYTES, ScanError, ScannedBatch};

/// The number of bytes before the start position in which batches are searched that a producer may
/// retry.
const RETRY_WINDOW_BYTES: u64 = 64 << 10;

/// The position in a segment from which a recovery reads it.
#[derive(Debug)]
pub(super) struct RecoveryStart {
    pub(super) position: LogPosition,
    /// The producer state at the start position of the recovery.
    pub(super) producers: Producers,
    /// The position of the last batch with an index entry.
    pub(super) last_indexed_position: u64,
    /// Whether the files of the segment contain anything after this position.
    pub(super) has_more_data: bool,
}

/// Finds the last resume point of a segment below the recovery point, and truncates the indexes to
/// it. Resume points that do not match the indexes are removed. `next_segment_offset` is the base
/// offset of the next segment.
pub(super) fn find_recovery_start(
    options: &LogOpenOptions,
    segment: &Segment,
    snapshots: &BTreeSet<i64>,
    next_segment_offset: Option<i64>,
) -> Result<Option<RecoveryStart>, Fault> {
    let disk = options.cache.disk();
    let least = segment.base_offset.max(options.log_start_offset) + 1;
    for offset in snapshots.range(least..).rev() {
        // A snapshot above the recovery point may be that of a roll, which guarantees nothing about
        // the batches and indexes below it.
        if *offset > options.recovery_point {
            continue;
        }
        if Some(*offset) == next_segment_offset {
            // This snapshot was written when the segment was closed, so it does not guarantee
            // durable indexes. The sync makes the name of the next segment durable: if a crash
            // removed that segment, the snapshot would look like a resume point.
            disk.sync_dir(&options.dir).with_path(&options.dir)?;
            continue;
        }
        let path = layout::segment_file_path(&options.dir, *offset, SegmentFile::Snapshot);
        let stored = snapshot::decode_snapshot(&disk.read(&path).with_path(&path)?);
        if let Some(stored) = stored
            && let Some(FilePositions {
                end: position,
                last_indexed,
            }) = find_end_below(segment, *offset, &options.config)?
        {
            let mut producers = Producers::load(stored, options.producer_expiration_deadline());
            if !producers.is_empty() {
                producers.restore_recent_batches(recent_producers_before(segment, position)?);
            }
            let has_more = position < segment.size() || !segment.has_trimmed_indexes()?;
            return Ok(Some(RecoveryStart {
                position: LogPosition {
                    offset: *offset,
                    segment_base: segment.base_offset,
                    position,
                },
                producers,
                last_indexed_position: last_indexed,
                has_more_data: has_more,
            }));
        }
        // The indexes are rebuilt now, so the snapshot must not mark them as durable.
        disk.remove_file(&path).with_path(&path)?;
        disk.sync_dir(&options.dir).with_path(&options.dir)?;
    }
    Ok(None)
}

/// Reads the producer state of the last batches before `position`. A snapshot contains only the
/// last batch of each producer, but a producer may retry several.
fn recent_producers_before(segment: &Segment, position: u64) -> Result<Producers, Fault> {
    let mut recent = Producers::default();
    let from = position.saturating_sub(RETRY_WINDOW_BYTES);
    let from = match segment.offset_index.offset_at_or_after(from)? {
        Some(offset) if from > 0 => segment.offset_index.lookup(offset)?.0.position.into(),
        Some(_) | None => 0,
    };
    // No index entry is near the start of the window, so the scan would be long. The producers then
    // keep only the last batch, which the snapshot has.
    if position - from > 2 * RETRY_WINDOW_BYTES {
        return Ok(recent);
    }
    let mut scan = segment.scan_from(from, HEADERS_CHUNK_BYTES)?;
    while scan.next_batch_position() < position {
        let Some(found) = segment.next_batch(&mut scan)? else {
            break;
        };
        if let Some(header) = found.header.filter(|header| !header.is_control())
            && header.has_producer_id()
        {
            recent.apply_batch(&header);
        }
    }
    Ok(recent)
}

/// Where the batches below a resume point lie in their segment.
struct FilePositions {
    /// The position after the last of them.
    end: u64,
    /// The position of the last one that has an index entry.
    last_indexed: u64,
}

/// Truncates the indexes at `offset`, and finds the end of the batches below it. Returns `None` if
/// the indexes do not match the batches.
fn find_end_below(
    segment: &Segment,
    offset: i64,
    config: &LogConfig,
) -> Result<Option<FilePositions>, Fault> {
    // After a restart, the bytes since the last index entry are counted anew, so the distance can
    // double. If it is larger, index entries are missing.
    let unindexed_max = config.index_interval_bytes.saturating_mul(2);
    let entry = segment.truncate_indexes(offset)?;
    let last_indexed = u64::from(entry.position);
    if segment.time_index.len() == 0 || last_indexed >= segment.size() {
        return Ok(None);
    }
    let mut scan = segment.scan_from(last_indexed, SEARCH_CHUNK_BYTES)?;
    let positions = |last: ScannedBatch| FilePositions {
        end: last.end_position(),
        last_indexed,
    };
    let mut below = None;
    loop {
        let found = match scan.next() {
            Ok(found) => found,
            // Batches after the resume point may be incomplete.
            Err(ScanError::Corrupt { .. }) => None,
            Err(ScanError::Fault(fault)) => return Err(fault),
        };
        let is_first = below.is_none();

        // The scan goes from the last index entry to the resume point. The indexes match if that
        // entry names the batch at its position, no later entry is missing, and the resume point
        // lies between two batches. If no valid batch follows, the last one must end exactly there.
        match found {
            Some(found) if found.last_offset < offset => {
                let is_indexed = last_indexed == 0 || found.last_offset == entry.offset;
                let is_near = is_first || found.position - last_indexed <= unindexed_max;
                if (is_first && !is_indexed) || !is_near {
                    return Ok(None);
                }
                below = Some(found);
            }
            Some(found) if found.base_offset < offset => return Ok(None),
            Some(_) => return Ok(below.map(positions)),
            None => {
                let end = below.filter(|below| below.last_offset == offset - 1);
                return Ok(end.map(positions));
            }
        }
    }
}
