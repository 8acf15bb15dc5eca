//! Remembers that a tiered log may have lost its last records, which remote storage may still have.
//!
//! A leader must compare such a log with the remote segments before it gives out an offset. The
//! signs of the loss are gone after the start that finds them, but the comparison may have to wait
//! for longer than that process lives. So an empty file, `.lost-from-OFFSET`, has the end of the
//! log in its name.
//!
//! The file is void as soon as the log has grown beyond that end, because a leader appends only
//! after the comparison, and a follower copies from a leader. So nothing has to be written when the
//! comparison ends, and it does no harm that Apache Kafka and earlier releases ignore the file.

use std::path::{Path, PathBuf};

use super::fault::{Fault, WithPath};
use super::log::Log;
use barnabas_os::disk::OpenMode;

const PREFIX: &str = ".lost-from-";

/// The first offset of the records that a log may have lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LostTail(i64);

impl LostTail {
    pub(super) fn parse(name: &str) -> Option<Self> {
        name.strip_prefix(PREFIX)?.parse().ok().map(Self)
    }

    fn path(self, dir: &Path) -> PathBuf {
        dir.join(format!("{PREFIX}{}", self.0))
    }

    /// Whether a log with this end offset has got nothing since the loss.
    pub fn is_at_end(self, log_end_offset: i64) -> bool {
        log_end_offset <= self.0
    }
}

impl Log {
    /// The records that this log may have lost, unless it has grown since.
    pub fn lost_tail(&self) -> Option<LostTail> {
        let end = self.log_end_offset();
        self.lost_tail.filter(|it| it.is_at_end(end))
    }

    /// Durably records that this log may have had more records, if it is tiered. After an error,
    /// only this process knows that.
    pub(super) fn store_lost_tail(&mut self) -> Result<(), Fault> {
        if self.config().tiering.is_none() {
            return Ok(());
        }
        let tail = self.lost_tail().unwrap_or(LostTail(self.log_end_offset()));
        self.lost_tail = Some(tail);
        let disk = self.cache.disk();
        let path = tail.path(&self.dir);
        disk.open(&path, OpenMode::Write).with_path(&path)?;
        disk.sync_dir(&self.dir).with_path(&self.dir)
    }

    /// Takes over the file that an earlier process has left, or removes it if it is void.
    pub(super) fn load_lost_tail(&mut self, tail: LostTail) -> Result<(), Fault> {
        if tail.is_at_end(self.log_end_offset()) {
            self.lost_tail = Some(tail);
            return Ok(());
        }
        let path = tail.path(&self.dir);
        self.cache.disk().remove_file(&path).with_path(&path)
    }
}
