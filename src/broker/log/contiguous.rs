//! The range of segments between which no offset may be missing.
//!
//! A power loss can take the end of a closed segment and spare the next one. If it cuts between two
//! batches, the files look like those of a compacted log. Checkpoints do not always distinguish the
//! two: they can be old or lost, and a follower of Apache Kafka that copies a compacted log leaves
//! gaps between its segments without any entry in them. Nor do the options of a topic, which can
//! change.
//!
//! So the log records where it has left no gap, in the name of an empty file:
//! `.contiguous-FIRST-LAST`. Each segment with a base offset above `FIRST` and up to `LAST` began
//! exactly where the last batch before it ended, and no compaction has changed that since.
//!
//! - A roll extends the range before it creates the segment. A journaling file system keeps the
//!   order of the names in a directory, so the range covers each segment that survives a power
//!   loss.
//! - A compaction, and a roll that skips offsets, raise `FIRST` durably before they leave a gap.
//!   Both sync all records first, so that no power loss can cut a segment that leaves the range.
//! - Apache Kafka and earlier releases ignore the file. A segment above `LAST` shows that one of
//!   them has written the log since, and then the whole range is void. If one has only compacted
//!   it, the next start raises `FIRST` to the checkpoint of the cleaner.
//!
//! A missing file proves nothing, so it never costs a record.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use super::fault::{Fault, WithPath};
use super::log::Log;
use barnabas_os::disk::OpenMode;

const PREFIX: &str = ".contiguous-";

/// The base offsets of the first and the last of some segments that were written without a gap.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ContiguousRange {
    pub(super) first: i64,
    pub(super) last: i64,
}

impl ContiguousRange {
    pub(super) fn parse(name: &str) -> Option<Self> {
        let (first, last) = name.strip_prefix(PREFIX)?.split_once('-')?;
        Some(Self {
            first: first.parse().ok()?,
            last: last.parse().ok()?,
        })
    }

    pub(super) fn path(self, dir: &Path) -> PathBuf {
        dir.join(format!("{PREFIX}{}-{}", self.first, self.last))
    }

    /// Whether a batch has ended directly before the segment with this base offset.
    pub(super) fn has_no_gap_before(self, base_offset: i64) -> bool {
        self.first < base_offset && base_offset <= self.last
    }
}

impl Log {
    /// Whether a segment with this base offset would directly follow the last batch.
    pub(super) fn continues_at(&self, base_offset: i64) -> bool {
        base_offset == self.log_end_offset() && self.active_state.end_in_gap != Some(base_offset)
    }

    /// Extends the range to the next segment, which directly follows the last batch.
    pub(super) fn extend_contiguous_range(&mut self, base_offset: i64) -> Result<(), Fault> {
        let active = self.active_segment().base_offset;
        self.store_contiguous_range(ContiguousRange {
            // A truncation may have made a segment below the range the active one.
            first: self.contiguous.map_or(active, |it| it.first.min(active)),
            last: base_offset,
        })
    }

    /// Shrinks the range so that it guarantees nothing below `base_offset`. The caller has synced
    /// the records below that offset, and must sync the directory before it leaves a gap there.
    pub(super) fn allow_gaps_below(&mut self, base_offset: i64) -> Result<(), Fault> {
        let Some(range) = self.contiguous.filter(|it| it.first < base_offset) else {
            return Ok(());
        };
        self.store_contiguous_range(ContiguousRange {
            first: base_offset,
            last: range.last.max(base_offset),
        })
    }

    fn store_contiguous_range(&mut self, range: ContiguousRange) -> Result<(), Fault> {
        let disk = self.cache.disk();
        let path = range.path(&self.dir);

        // A rename is atomic, so a crash leaves either the old range or the new one. The file is
        // created if the log has no range yet, or if somebody has removed the file.
        let renamed = match self.contiguous {
            Some(old) => disk.rename(&old.path(&self.dir), &path),
            None => Err(ErrorKind::NotFound.into()),
        };
        let stored = match renamed {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                disk.open(&path, OpenMode::Write).map(drop)
            }
            renamed => renamed,
        };
        stored.with_path(&path)?;
        self.contiguous = Some(range);
        Ok(())
    }
}
