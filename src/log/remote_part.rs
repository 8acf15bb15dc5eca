//! A log whose oldest segments are only in remote storage (KIP-405).
//!
//! Such a log begins below its first segment, and keeps its leader epochs from that beginning on.
//! An empty file, the *mark*, has both starts in its name: `START-LOCAL_START.tiered`. It is renamed
//! before any segment is removed, so it needs no space on a full disk, and a recovery can remove
//! the segments that a crash has brought back. Otherwise they would hide the gap behind them.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::fault::{Fault, WithPath};
use super::leader_epochs::LeaderEpochs;
use super::log::{DeletedFiles, Log};
use super::producers::snapshot;
use super::read::LogReader;
use super::rebuild_producers::{self, snapshot_at};
use super::segment::Segment;
use barnabas_base::LeaderEpoch;
use barnabas_os::disk::{Disk, OpenMode};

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

    fn path(self, dir: &Path) -> PathBuf {
        let (log_start, local_start) = (self.log_start, self.local_start.0);
        dir.join(format!("{log_start:020}-{local_start:020}{SUFFIX}"))
    }
}

/// What a log needs to continue at an offset without the records before it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct History {
    pub log_start: i64,
    /// The base offset of the first local segment.
    pub end_offset: i64,
    /// The leader epochs with their start offsets, at least from `log_start` on.
    pub epochs: Vec<(i32, i64)>,
    /// The producers at `end_offset`, in the format of a snapshot file.
    pub producers: Vec<u8>,
}

impl LogReader {
    pub fn local_start(&self) -> LocalStart {
        LocalStart(self.first_segment_offset().max(self.log_start_offset()))
    }

    /// Whether some records of the log are only in remote storage.
    pub fn has_remote_part(&self) -> bool {
        self.first_segment_offset() > self.log_start_offset()
    }

    /// The history before one of `segments`. Blocks on disk I/O.
    pub(super) fn history_before(
        &self,
        segments: &[Arc<Segment>],
        end_offset: i64,
    ) -> Result<History, Fault> {
        let log_start = self.log_start_offset();
        let mut epochs = LeaderEpochs::clone(&self.epochs());
        epochs.truncate_from_end(end_offset);
        Ok(History {
            log_start,
            end_offset,
            epochs: epochs.entries(),
            producers: snapshot_at(segments, log_start..end_offset)?,
        })
    }
}

impl Log {
    pub fn has_active_records(&self) -> bool {
        self.active_segment().size() > 0
    }

    /// Makes the log start offset durable, which must precede the deletion of remote segments.
    pub fn store_log_start(&mut self) -> Result<(), Fault> {
        self.create_if_pending()?;
        self.store_mark(LocalStart(self.segments[0].base_offset))
    }

    pub(super) fn store_mark(&mut self, local_start: LocalStart) -> Result<(), Fault> {
        let new = Mark {
            log_start: self.log_start_offset(),
            local_start,
        };
        let (disk, path) = (self.cache.disk(), new.path(&self.dir));
        match self.mark {
            Some(old) if old == new => {}
            Some(old) => disk.rename(&old.path(&self.dir), &path).with_path(&path)?,
            None => drop(disk.open(&path, OpenMode::Write).with_path(&path)?),
        }
        self.mark = Some(new);
        disk.sync_dir(&self.dir).with_path(&self.dir)
    }

    pub(super) fn remove_mark(&mut self) -> Result<(), Fault> {
        let Some(path) = self.mark.map(|it| it.path(&self.dir)) else {
            return Ok(());
        };
        let disk = self.cache.disk();
        disk.remove_file(&path).with_path(&path)?;
        self.mark = None;
        disk.sync_dir(&self.dir).with_path(&self.dir)
    }

    /// Removes the closed segments below `offset`, and keeps the log start offset. The caller has
    /// found remote copies of their records, for a log whose last record below `offset` has this
    /// epoch. Nothing is removed if a truncation has changed that.
    pub fn delete_copied_segments(
        &mut self,
        offset: i64,
        last_epoch: Option<LeaderEpoch>,
    ) -> Result<DeletedFiles, Fault> {
        let bases = self.segments.iter().skip(1);
        let count = bases.take_while(|next| next.base_offset <= offset).count();
        // A recovery needs the segment of its recovery point, and the snapshot before that.
        let is_durable = self.segments[count].base_offset <= self.recovery_point();
        if count == 0 || !is_durable || self.epochs.epoch_at(offset - 1) != last_epoch {
            return self.mark_deleted(Vec::new());
        }
        self.is_modified = true;
        self.complete_epoch_file()?;
        // This snapshot will be the only local trace of the producers in the deleted segments.
        match rebuild_producers::restore_snapshot(self, self.segments[count].base_offset) {
            // A full disk needs the deletion more.
            Err(fault) if fault.is_transient() => {}
            restored => restored?,
        }
        self.store_mark(LocalStart(self.segments[count].base_offset))?;
        let segments: Vec<_> = self.segments.drain(..count).collect();
        self.shared.set_segments(self.segments.clone());
        self.mark_deleted(segments)
    }

    /// Gives up the remote part of a topic that is no longer tiered.
    pub fn end_tiering(&mut self) -> Result<(), Fault> {
        if self.mark.is_some() && self.config().tiering.is_none() {
            self.advance_log_start_offset(self.segments[0].base_offset)?;
            self.remove_mark()?;
        }
        Ok(())
    }

    /// Replaces the log by an empty one that continues `history`. After a crash in between, the log
    /// is empty at the log start offset, so it never appears to begin later than it does.
    pub fn continue_history(
        &mut self,
        history: &History,
        now_ms: i64,
    ) -> Result<DeletedFiles, Fault> {
        let (log_start, end) = (history.log_start, history.end_offset);
        let deleted_files = self.truncate_fully_and_start_at(log_start, now_ms)?;
        if end <= log_start {
            return Ok(deleted_files);
        }
        let disk = self.cache.disk();
        self.store_mark(LocalStart(end))?;
        let mut epochs = LeaderEpochs::load(history.epochs.iter().copied());
        epochs.truncate_from_end(end);
        epochs.truncate_from_start(log_start);
        self.sync_new_dir()?;
        self.store_epochs(epochs)?;
        let path = snapshot::write_bytes(disk, &self.dir, end, &history.producers)?;
        let written = disk.open(&path, OpenMode::Write);
        written.and_then(|it| it.sync_data()).with_path(&path)?;
        disk.sync_dir(&self.dir).with_path(&self.dir)?;

        let config = self.config();
        let segment = Segment::open(&self.cache, &self.dir, end, config.segment_index_bytes)?;
        segment.create_files()?;
        segment.preallocate(&config)?;
        disk.sync_dir(&self.dir).with_path(&self.dir)?;
        let empty = std::mem::replace(&mut self.segments, vec![Arc::new(segment)]);
        self.shared.set_segments(self.segments.clone());
        self.shared.set_log_end(end);
        self.mark_deleted(empty)?.remove()?;
        self.flush.record_durable(end);
        self.shared.set_durable(end);
        self.producers = rebuild_producers::rebuild_producers(self, now_ms)?;
        (self.shared).set_first_open_txn_offset(self.producers.first_open_txn_offset());
        Ok(deleted_files)
    }
}

/// Whether a producer snapshot from remote storage can be read.
pub fn is_valid_snapshot(bytes: &[u8]) -> bool {
    snapshot::decode_snapshot(bytes).is_some()
}

/// The mark in the directory of a log that is not open.
pub(crate) fn read_mark(disk: Disk, dir: &Path) -> Option<Mark> {
    let entries = disk.list(dir).ok()?;
    entries.iter().filter_map(|it| Mark::parse(&it.name)).max()
}
