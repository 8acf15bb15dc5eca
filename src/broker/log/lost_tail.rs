//! Remembers that a tiered log may have lost its last records, which remote storage may still have.
//!
//! A leader must compare such a log with the remote segments before it gives out an offset. The
//! signs of the loss are gone after the start that finds them, but the comparison may have to wait
//! for longer than that process lives. So an empty file, `.lost-from-OFFSET`, has the end of the
//! log in its name, until the comparison removes it.
//!
//! The file is void if the log has grown beyond that end: it has followed another leader, or it was
//! written by Apache Kafka or an earlier release, which ignore the file.

use std::path::{Path, PathBuf};

use super::fault::{Fault, WithPath, ignore_missing};
use super::log::Log;
use barnabas_os::disk::OpenMode;

const PREFIX: &str = ".lost-from-";

/// The first offset of the records that a log may have lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LostTail(i64);

impl LostTail {
    pub(super) fn parse(name: &str) -> Option<Self> {
        name.strip_prefix(PREFIX)?.parse().ok().map(Self)
    }

    fn path(self, dir: &Path) -> PathBuf {
        dir.join(format!("{PREFIX}{}", self.0))
    }
}

impl Log {
    /// Whether this log may have lost its last records, and has got none since.
    pub fn may_have_lost_tail(&self) -> bool {
        let end = self.log_end_offset();
        self.lost_tail.is_some_and(|it| end <= it.0)
    }

    /// Whether [`Self::forget_lost_tail`] has a file to remove, which may be void.
    pub fn has_lost_tail_file(&self) -> bool {
        self.lost_tail.is_some()
    }

    /// Durably records that this log may have had more records, if it is tiered. After an error,
    /// only this process knows that.
    pub fn store_lost_tail(&mut self) -> Result<(), Fault> {
        if !self.config().remote_storage_enable {
            return Ok(());
        }
        let end = LostTail(self.log_end_offset());
        let path = self.lost_tail.get_or_insert(end).path(&self.dir);
        let disk = self.cache.disk();

        // Moves stall on full disks, where some file systems refuse even an empty file.
        let create = |_: &mut Self| disk.open(&path, OpenMode::Write).with_path(&path);
        self.with_reserve_if(|_| true, create)?;
        disk.sync_dir(&self.dir).with_path(&self.dir)
    }

    /// Takes over the file that an earlier process has left, or removes it if it is void.
    pub(super) fn load_lost_tail(&mut self, tail: Option<LostTail>) -> Result<(), Fault> {
        self.lost_tail = tail;
        if self.may_have_lost_tail() {
            return Ok(());
        }
        self.forget_lost_tail()
    }

    /// Removes the file, if there is one. If a crash brings it back, the log is compared again.
    pub fn forget_lost_tail(&mut self) -> Result<(), Fault> {
        if let Some(path) = self.lost_tail.map(|it| it.path(&self.dir)) {
            ignore_missing(self.cache.disk().remove_file(&path)).with_path(&path)?;
            self.lost_tail = None;
        }
        Ok(())
    }
}
