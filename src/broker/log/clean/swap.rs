//! Replaces segments with their compacted version, so that after a crash at any time either the old
//! segments or the new one are complete (UnifiedLog.replaceSegments, LogLoader).
//!
//! ```text
//! suffix of the new files  when the log is opened after a crash
//! .cleaned                 the files may be incomplete and are removed
//! .swap                    the files are complete: they replace the old segments
//! none                     the replacement is finished
//! ```
//!
//! Each step is durable before the next one starts. While a segment has any `.cleaned` file, its
//! `.swap` files are ignored.

use std::path::Path;
use std::sync::Arc;

use crate::fault::{Fault, WithPath, ignore_missing};
use crate::file_cache::LazyFile;
use crate::layout::{self, CLEANED, FileName, SWAP, SegmentFile};
use crate::log::{DeletedFiles, Log};
use crate::segment::Segment;
use crate::segment::scan::BatchScanner;
use barnabas_os::disk::{Disk, OpenMode, with_suffix};

/// The buffer size in bytes for reading batch headers.
const SCAN_BUFFER_BYTES: usize = 64 << 10;

impl Log {
    /// Creates an empty `.cleaned` segment for the compacted records of the segments from
    /// `base_offset` on.
    pub(crate) fn create_cleaned_segment(&self, base_offset: i64) -> Result<Segment, Fault> {
        self.finish_earlier_swaps()?;
        self.remove_cleaned_files()?;
        let index_bytes = self.config().segment_index_bytes;
        let segment =
            Segment::open_with_suffix(&self.cache, &self.dir, base_offset, index_bytes, CLEANED)?;
        if let Err(fault) = segment.create_files() {
            // On a full disk, some of the files may have been created.
            let _ = segment.remove_files();
            return Err(fault);
        }
        Ok(segment)
    }

    /// Finishes a replacement that has failed at its last step. Another compaction would overwrite
    /// these `.swap` files, which are the only copy of their records.
    fn finish_earlier_swaps(&self) -> Result<(), Fault> {
        let sync = || self.cache.disk().sync_dir(&self.dir).with_path(&self.dir);
        let is_swap = |file: &LazyFile| file.path().to_string_lossy().ends_with(SWAP);
        for segment in &self.segments {
            if segment.all_files().into_iter().any(is_swap) {
                sync()?;
                self.finish_swap(segment)?;
                sync()?;
            }
        }
        Ok(())
    }

    /// Removes `.cleaned` files of earlier, failed compactions. Only one compaction of a log runs
    /// at a time.
    fn remove_cleaned_files(&self) -> Result<(), Fault> {
        let disk = self.cache.disk();
        for entry in disk.list(&self.dir).with_path(&self.dir)? {
            if matches!(FileName::parse(&entry.name), FileName::Cleaned { .. }) {
                let path = self.dir.join(&entry.name);
                ignore_missing(disk.remove_file(&path)).with_path(&path)?;
            }
        }
        Ok(())
    }

    /// Replaces segments with their compacted version and renames the old files to `.deleted`.
    /// Returns `None` if some of the old segments were deleted, or the log moved, during the
    /// compaction.
    pub(crate) fn replace_segments(
        &mut self,
        old: &[Arc<Segment>],
        new: &Arc<Segment>,
    ) -> Result<Option<DeletedFiles>, Fault> {
        // Segments are compared by identity, because a truncation or a move can have put other
        // segments at the same base offsets. A truncation can also have made one of the old
        // segments the active one, which must not be replaced.
        let first = |segment: &Arc<Segment>| Arc::ptr_eq(segment, &old[0]);
        let Some(at) = self.segments.iter().position(first) else {
            return Ok(None);
        };
        let present = self.segments.get(at..at + old.len());
        let same =
            |present: &[Arc<Segment>]| present.iter().zip(old).all(|(a, b)| Arc::ptr_eq(a, b));
        let is_active = at + old.len() >= self.segments.len();
        let is_here = new.log.path().parent() == Some(&self.dir);
        if is_active || !is_here || !present.is_some_and(same) {
            return Ok(None);
        }
        self.is_modified = true;
        let replaced = self.segments.splice(at..at + old.len(), [Arc::clone(new)]);
        let replaced = replaced.collect();
        self.shared.set_segments(self.segments.clone());

        // Readers got the new list first, so one that finds an old file deleted repeats its search
        // there. The producer snapshot at the base offset stays, because it describes the log
        // before both the old and the new segment.
        let deleted = self.mark_deleted_except(replaced, Some(new.base_offset))?;
        Ok(Some(deleted))
    }

    /// Removes the `.swap` suffix from the files of a compacted segment. The file with the batches
    /// comes first, because recovery after a crash relies on it.
    pub(crate) fn finish_swap(&self, new: &Arc<Segment>) -> Result<(), Fault> {
        if !self.segments.iter().any(|one| Arc::ptr_eq(one, new)) {
            // The segment has been deleted in the meantime.
            return Ok(());
        }
        for (file, kind) in new.all_files().into_iter().zip(SegmentFile::ALL) {
            file.rename_if_exists(layout::segment_file_path(&self.dir, new.base_offset, kind))?;
        }
        Ok(())
    }
}

impl Segment {
    /// Syncs the complete files of a compacted segment and renames them from `.cleaned` to `.swap`.
    pub(crate) fn rename_to_swap(&self, disk: Disk) -> Result<(), Fault> {
        let dir = self.log.path();
        let dir = dir.parent().unwrap_or_else(|| Path::new("."));
        for file in self.files_to_sync()? {
            file.sync_data().with_path(dir)?;
        }
        for (file, kind) in self.all_files().into_iter().zip(SegmentFile::ALL) {
            let path = layout::segment_file_path(dir, self.base_offset, kind);
            file.rename_if_exists(with_suffix(&path, SWAP))?;
        }
        disk.sync_dir(dir).with_path(dir)
    }

    /// Removes the files of a segment whose compaction was aborted.
    pub(crate) fn remove_files(&self) -> Result<(), Fault> {
        let mut files = self.all_files().into_iter();
        files.try_for_each(LazyFile::close_and_delete)
    }
}

/// Cleans up after a crash: removes incomplete compactions and finishes complete ones. Returns
/// whether there was one to finish.
pub(crate) fn recover_swap_files(disk: Disk, dir: &Path) -> Result<bool, Fault> {
    let mut live = Vec::new();
    let mut swaps = Vec::new();
    let mut cleaned = Vec::new();
    for entry in disk.list(dir).with_path(dir)? {
        match FileName::parse(&entry.name) {
            FileName::Cleaned { offset } => cleaned.push((offset, dir.join(&entry.name))),
            FileName::Swap { offset, kind } => swaps.push((offset, kind)),
            FileName::Live { offset, kind } => live.push((offset, kind)),
            FileName::Stray { .. } | FileName::Leftover | FileName::Other => {}
        }
    }

    // The files of a segment are renamed from `.cleaned` to `.swap` one by one. So a crash can
    // leave both kinds, and the `.swap` files are then an incomplete set. The old segments are
    // still intact in that case.
    let unfinished = cleaned.iter().map(|(offset, _)| *offset).min();
    let (stale, swaps): (Vec<_>, Vec<_>) = swaps
        .into_iter()
        .partition(|(offset, _)| unfinished.is_some_and(|unfinished| *offset >= unfinished));
    for (offset, kind) in stale {
        let path = swap_path(dir, offset, kind);
        ignore_missing(disk.remove_file(&path)).with_path(&path)?;
    }
    if !cleaned.is_empty() {
        // Sync the removal of stale `.swap` files before deleting the `.cleaned` files that mark
        // them as stale.
        disk.sync_dir(dir).with_path(dir)?;
    }
    for (_, path) in cleaned {
        ignore_missing(disk.remove_file(&path)).with_path(&path)?;
    }
    if swaps.is_empty() {
        return Ok(false);
    }
    complete_swap(disk, dir, &swaps, &live)?;
    Ok(true)
}

fn swap_path(dir: &Path, offset: i64, kind: SegmentFile) -> std::path::PathBuf {
    with_suffix(&layout::segment_file_path(dir, offset, kind), SWAP)
}

/// Replaces the old segments with complete `.swap` files.
fn complete_swap(
    disk: Disk,
    dir: &Path,
    swaps: &[(i64, SegmentFile)],
    live: &[(i64, SegmentFile)],
) -> Result<(), Fault> {
    // The name of the new segment shows only where it starts. Its last batch shows which old
    // segments it replaces. An old segment behind that batch stays, although all its records were
    // to be removed. That is harmless, because the next compaction removes them.
    for (base, _) in swaps.iter().filter(|(_, kind)| *kind == SegmentFile::Log) {
        let path = swap_path(dir, *base, SegmentFile::Log);
        let file = Arc::new(disk.open(&path, OpenMode::Read).with_path(&path)?);
        let len = file.len().with_path(&path)?;
        let mut scan = BatchScanner::new(file, path.clone(), 0, len, SCAN_BUFFER_BYTES);
        let mut end = *base;
        while let Some(found) = scan.next().map_err(|stop| stop.into_fault(path.clone()))? {
            end = found.last_offset;
        }
        for (offset, kind) in live {
            let replaced = *kind != SegmentFile::Snapshot && (*base..=end).contains(offset);
            if replaced {
                let path = layout::segment_file_path(dir, *offset, *kind);
                disk.remove_file(&path).with_path(&path)?;
            }
        }
    }

    // The files with batches are renamed first. If an index were renamed first and another crash
    // followed, the loop above would delete it as a file of an old segment.
    let (logs, others): (Vec<_>, Vec<_>) = swaps
        .iter()
        .partition(|(_, kind)| *kind == SegmentFile::Log);
    for (offset, kind) in logs.into_iter().chain(others) {
        let from = swap_path(dir, offset, kind);
        let to = layout::segment_file_path(dir, offset, kind);
        disk.rename(&from, &to).with_path(&from)?;
    }
    disk.sync_dir(dir).with_path(dir)
}
