//! Keeps the records that lie behind the end of a recovered log, which may be their only copy.
//!
//! 1. Their segments get the suffix `.stray`, which removes them from the log and needs no space.
//!    The newest goes first, and the segment with the hole is truncated last. After a crash in
//!    between, the next recovery therefore finds the same hole.
//! 2. These files move to a new directory `TOPIC-PARTITION.ID-stray`. If the disk is too full for a
//!    directory, they stay where they are, and each start tries again.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::options::LogOpenOptions;
use crate::fault::{Fault, WithPath, ignore_missing};
use crate::layout::{self, FileName, STRAY, SegmentFile, TMP};
use crate::salvage;
use crate::segment::Segment;
use crate::segment::scan::{
    HEADERS_CHUNK_BYTES, SEARCH_CHUNK_BYTES, SEGMENT_CHUNK_BYTES, ScanError, ScannedBatch,
};
use barnabas_base::logging::warn;
use barnabas_os::disk::with_suffix;
use barnabas_os::random;
use barnabas_protocol::records::batch::{COMMON_HEADER_LEN, CommonHeader};

const LOGGER: &str = "barnabas::log::recovery";

/// The number of false headers after which the search for a batch gives up. Each can cost the
/// checksum of a whole segment, and the value of a record can consist of them.
const FALSE_HEADERS_MAX: usize = 64;

/// Takes segments out of the log for good, and keeps those that have a batch. Returns whether any
/// has.
pub(super) fn remove_segments(
    options: &LogOpenOptions,
    segments: &[Arc<Segment>],
) -> Result<bool, Fault> {
    let mut is_any_kept = false;
    for segment in segments.iter().rev() {
        // The indexes go first, because a longer name may need their space.
        let [records, indexes @ ..] = segment.all_files();
        indexes.iter().try_for_each(|it| it.close_and_delete())?;
        if find_valid_batch(segment, 0, segment.base_offset)?.is_some() {
            records.rename_if_exists(unused_stray_path(options, segment.base_offset)?)?;
            records.close();
            is_any_kept = true;
        } else {
            records.close_and_delete()?;
        }
    }
    if !segments.is_empty() {
        // A segment that returned would follow records that are appended later.
        sync_dir(options, &options.dir)?;
    }
    Ok(is_any_kept)
}

/// Copies the batches that follow the invalid bytes at `position`, unless the disk is too full.
/// `log_end` is the offset after the last batch before them. Returns whether there is a copy.
pub(super) fn copy_rest_of_segment(
    options: &LogOpenOptions,
    segment: &Segment,
    position: u64,
    log_end: i64,
) -> Result<bool, Fault> {
    let Some(first) = find_valid_batch(segment, position, log_end)? else {
        return Ok(false);
    };
    match copy_batches(options, segment, &first) {
        Err(fault) if fault.is_disk_full() => {
            warn!(partition = %options.partition, from = first.base_offset, data_at_risk = true, "the disk is too full to keep the records behind an invalid batch in the same segment");
            Ok(false)
        }
        copied => copied.map(|()| true),
    }
}

/// Copies a segment from the batch `first` on to a `.stray` file, which appears only when it is
/// complete.
fn copy_batches(
    options: &LogOpenOptions,
    segment: &Segment,
    first: &ScannedBatch,
) -> Result<(), Fault> {
    let disk = options.cache.disk();
    salvage::check_space(&options.dir, segment.size() - first.position)?;
    let path = unused_stray_path(options, first.base_offset)?;
    let unfinished = with_suffix(&path, TMP);
    if let Err(fault) = salvage::copy_to_file(segment, first.position, &unfinished) {
        ignore_missing(disk.remove_file(&unfinished)).with_path(&unfinished)?;
        return Err(fault);
    }
    disk.rename(&unfinished, &path).with_path(&path)?;
    sync_dir(options, &options.dir)
}

/// The path for a segment that is set aside. A file of an earlier recovery is never replaced.
fn unused_stray_path(options: &LogOpenOptions, base_offset: i64) -> Result<PathBuf, Fault> {
    let path = stray_path(&options.dir, base_offset);
    let is_taken = || options.cache.disk().exists(&path);
    if is_taken() {
        move_to_stray_dir(options)?;
    }
    if is_taken() {
        return Err(io::Error::from(ErrorKind::StorageFull)).with_path(&path);
    }
    Ok(path)
}

fn stray_path(dir: &Path, base_offset: i64) -> PathBuf {
    let live = layout::segment_file_path(dir, base_offset, SegmentFile::Log);
    with_suffix(&live, STRAY)
}

/// Moves all `.stray` files of a log to a directory of their own, and logs their offsets.
pub(super) fn move_to_stray_dir(options: &LogOpenOptions) -> Result<(), Fault> {
    let disk = options.cache.disk();
    let mut bases = Vec::new();
    for entry in disk.list(&options.dir).with_path(&options.dir)? {
        if let FileName::Stray { offset } = FileName::parse(&entry.name) {
            bases.push(offset);
        }
    }
    let (Some(&from), Some(&last)) = (bases.first(), bases.last()) else {
        return Ok(());
    };
    let to = end_offset(options, last)?;

    // The warning is logged before the files move, so that a crash cannot leave a directory with
    // records that no log line mentions.
    let report = |dir: &Path| {
        warn!(partition = %options.partition, from, to, dir = %dir.display(), data_at_risk = true, "set records aside that follow a hole in the log");
    };
    let name = layout::marked_dir_name(&options.partition, random::random_uuid(), "-stray");
    let dir = options.log_dir.join(name);
    let moved = disk.create_dir(&dir).with_path(&dir).and_then(|()| {
        sync_dir(options, &options.log_dir)?;
        report(&dir);
        move_files(options, &bases, &dir)
    });
    match moved {
        Err(fault) if fault.is_disk_full() => {
            report(&options.dir);
            Ok(())
        }
        moved => moved,
    }
}

fn move_files(options: &LogOpenOptions, bases: &[i64], dir: &Path) -> Result<(), Fault> {
    for &base in bases {
        let from = stray_path(&options.dir, base);
        let to = layout::segment_file_path(dir, base, SegmentFile::Log);
        options.cache.disk().rename(&from, &to).with_path(&from)?;
    }
    sync_dir(options, dir)?;
    sync_dir(options, &options.dir)
}

/// The offset after the last complete batch of a `.stray` file.
fn end_offset(options: &LogOpenOptions, base_offset: i64) -> Result<i64, Fault> {
    let segment = Segment::open_with_suffix(&options.cache, &options.dir, base_offset, 0, STRAY)?;
    let mut end = base_offset;
    let mut position = 0;
    while let Some(first) = find_valid_batch(&segment, position, end)? {
        let mut scan = segment.scan_from(first.position, HEADERS_CHUNK_BYTES)?;
        position = first.end_position();
        while let Ok(Some(batch)) = scan.next() {
            end = end.max(batch.last_offset.saturating_add(1));
            position = batch.end_position();
        }
    }
    segment.log.close();
    Ok(end)
}

/// The first batch with a correct checksum at or behind `position` whose offsets reach
/// `offset_min`.
fn find_valid_batch(
    segment: &Segment,
    mut position: u64,
    offset_min: i64,
) -> Result<Option<ScannedBatch>, Fault> {
    if let Some(batch) = valid_batch_at(segment, position)?
        && batch.last_offset >= offset_min
    {
        return Ok(Some(batch));
    }

    // No valid batch starts at `position`, so the length fields cannot lead to the next one. Each
    // byte is tried as the start of a header, and the checksum decides.
    let offsets = offset_min..=segment.base_offset.saturating_add(i32::MAX.into());
    // Zeros followed by almost any number would pass for a header of the formats before Kafka 0.11.
    let is_header = |bytes: &[u8]| {
        CommonHeader::parse(bytes).is_ok_and(|it| it.magic == 2 && offsets.contains(&it.offset))
    };
    let mut chunk = Vec::new();
    let mut false_headers = 0;
    while segment.size().saturating_sub(position) >= COMMON_HEADER_LEN as u64 {
        let left = usize::try_from(segment.size() - position).unwrap_or(usize::MAX);
        chunk.resize(left.min(SEGMENT_CHUNK_BYTES), 0);
        let file = segment.log.open_for_reading()?;
        file.read_exact_at(&mut chunk, position)
            .with_path(&segment.log.path())?;
        let windows = chunk.windows(COMMON_HEADER_LEN);

        // The next chunk overlaps with this one, so that a header across their border is found.
        let next_position = position + windows.len() as u64;
        // Lost and preallocated parts of a file are zeros, which this skips much faster.
        if chunk.iter().any(|byte| *byte != 0) {
            for (at, _) in (position..).zip(windows).filter(|(_, it)| is_header(it)) {
                if let Some(batch) = valid_batch_at(segment, at)? {
                    return Ok(Some(batch));
                }
                false_headers += 1;
                if false_headers == FALSE_HEADERS_MAX {
                    return Ok(None);
                }
            }
        }
        position = next_position;
    }
    Ok(None)
}

/// Returns the batch that starts exactly at `position`, if its header and checksum are valid.
fn valid_batch_at(segment: &Segment, position: u64) -> Result<Option<ScannedBatch>, Fault> {
    if position >= segment.size() {
        return Ok(None);
    }
    let mut scan = segment.scan_from(position, SEARCH_CHUNK_BYTES)?;
    let checked = scan
        .next()
        .and_then(|found| found.map_or(Ok(None), |it| scan.check_crc(&it).map(|()| Some(it))));
    match checked {
        Ok(found) => Ok(found),
        Err(ScanError::Corrupt { .. }) => Ok(None),
        Err(ScanError::Fault(fault)) => Err(fault),
    }
}

fn sync_dir(options: &LogOpenOptions, dir: &Path) -> Result<(), Fault> {
    options.cache.disk().sync_dir(dir).with_path(dir)
}
