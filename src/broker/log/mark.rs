//! The two start offsets of a log whose oldest segments are only in remote storage: its log start
//! offset, and the first offset that is on the local disk.
//!
//! An empty file, the *mark*, has both starts in its name: `START-LOCAL_START.tiered`. It is
//! renamed before any segment is removed, so it needs no space on a full disk, and a recovery can
//! remove the segments that a crash has brought back. Otherwise they would hide the gap behind
//! them.

use std::path::{Path, PathBuf};

use barnabas_os::disk::Disk;

const SUFFIX: &str = ".tiered";

/// The first offset that is in the local segments of a log, and not below its log start offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LocalStart(pub i64);

/// The two starts of a log, as the name of its mark has them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Mark {
    pub(crate) local_start: LocalStart,
    pub(crate) log_start: i64,
}

impl Mark {
    pub(crate) fn parse(name: &str) -> Option<Self> {
        let (log_start, local_start) = name.strip_suffix(SUFFIX)?.split_once('-')?;
        Some(Self {
            log_start: log_start.parse().ok()?,
            local_start: LocalStart(local_start.parse().ok()?),
        })
    }

    pub(crate) fn path(self, dir: &Path) -> PathBuf {
        let log_start = self.log_start;
        let local_start = self.local_start.0;
        dir.join(format!("{log_start:020}-{local_start:020}{SUFFIX}"))
    }
}

/// The mark in the directory of a log that is not open.
pub(crate) fn read_mark(disk: Disk, dir: &Path) -> Option<Mark> {
    let entries = disk.list(dir).ok()?;
    entries.iter().filter_map(|it| Mark::parse(&it.name)).max()
}
