//! Which parts of a log are durable, and the files that a flush has to sync.
//!
//! A *resume point* is a position inside a segment from which a recovery can start, because the
//! batches and the indexes below it are durable (see `resume_points.rs`).

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::fault::{Fault, WithPath};
use super::file_cache::FileCache;
use super::resume_points::{LogPosition, ResumePoints};
use super::segment::Segment;
use barnabas_os::disk::{File, OpenMode};

/// When appended records must be durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FlushDeadline {
    /// Records must be durable before the append is acknowledged.
    Immediate,
    /// Records must be durable within this number of milliseconds.
    WithinMs(i64),
    /// Records become durable whenever the operating system writes them.
    NoDeadline,
}

/// Decides when records must be durable, as `flush.messages` and `flush.ms` require.
pub(super) fn flush_deadline(
    unflushed_records: i64,
    flush_messages: i64,
    flush_ms: i64,
) -> FlushDeadline {
    match (unflushed_records >= flush_messages, flush_ms) {
        _ if unflushed_records <= 0 => FlushDeadline::NoDeadline,
        (true, _) => FlushDeadline::Immediate,
        (false, i64::MAX) => FlushDeadline::NoDeadline,
        (false, ms) => FlushDeadline::WithinMs(ms),
    }
}

/// Which parts of a log are durable.
#[derive(Debug, Default)]
pub(super) struct FlushState {
    recovery_point: i64,
    /// The end of the last batch that must be synced although `flush.messages` does not require it.
    pub(super) required_offset: i64,
    /// Segments closed since the last flush, each with the value of `change_count` at that time. A
    /// segment may be closed again during a flush.
    closed_segments: Vec<(u64, Arc<Segment>)>,
    /// Producer snapshots written since the last flush, each with `change_count` at that time.
    snapshots: Vec<(u64, PathBuf)>,
    /// The value of `change_count` at the last deletion of an unsynced segment, until it is
    /// durable.
    unsynced_deletion: Option<u64>,
    /// The offset below which a roll has synced all records.
    pub(super) synced_by_roll: i64,
    /// Counts closed segments, written snapshots and deletions of unsynced segments.
    change_count: u64,
    /// Changes with every truncation. No two logs of this process have the same value, so it also
    /// changes when a move to another directory replaces the files of the log.
    pub(super) generation: u64,
    /// The position in the active segment up to which it is durable.
    durable_position: LogPosition,
    pub(super) resume_points: ResumePoints,
    /// Whether the sync before a roll has failed. The kernel reports a failed write to only one
    /// caller, so a flush that succeeds afterwards proves nothing.
    pub(super) has_lost_writes: bool,
}

/// The files that one flush has to sync. It is created and finished while the log is locked, and
/// [`Flush::sync`] runs in between without that lock.
#[derive(Debug)]
pub struct Flush {
    /// The files of the active segment that need a sync, each with a path for error messages.
    active_files: Vec<(PathBuf, Arc<File>)>,
    /// The log end when the flush started.
    pub(super) log_end: LogPosition,
    /// The producer snapshot to store after the flush, so that a recovery can start there.
    pub(super) producer_snapshot: Option<Vec<u8>>,
    /// In the order of their offsets.
    closed_segments: Vec<Arc<Segment>>,
    snapshots: Vec<PathBuf>,
    /// The partition directory, if it needs a sync because files were created or deleted.
    pub(super) dir: Option<PathBuf>,
    cache: Arc<FileCache>,
    /// The value of `FlushState::change_count` when the flush started.
    change_count: u64,
    /// The value of `FlushState::generation` when the flush started. A flush whose generation is
    /// outdated does not raise the recovery point.
    pub(super) generation: u64,
}

impl Flush {
    /// Blocks until all records written before the flush started are durable, including file names.
    /// An error is final: the records may be lost, and a second `fsync` would not report it.
    ///
    /// Segments are synced from the oldest to the active one. In any other order, a power loss
    /// during the flush would keep newer records and lose older ones.
    pub fn sync(&self) -> Result<(), Fault> {
        let disk = self.cache.disk();
        for segment in &self.closed_segments {
            let path = segment.log.path();
            match segment.files_to_sync() {
                Ok(files) => files
                    .iter()
                    .try_for_each(|file| file.sync_data().with_path(&path))?,
                // Retention deleted the segment meanwhile.
                Err(fault) if fault.is_not_found() => {}
                Err(fault) => return Err(fault),
            }
        }
        for (path, file) in &self.active_files {
            file.sync_data().with_path(path)?;
        }
        for path in &self.snapshots {
            match disk.open(path, OpenMode::Read) {
                Ok(file) => file.sync_data().with_path(path)?,
                // The snapshot was deleted meanwhile, together with its segment.
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                Err(error) => return Err(error).with_path(path),
            }
        }
        match &self.dir {
            Some(dir) => disk.sync_dir(dir).with_path(dir),
            None => Ok(()),
        }
    }

    /// Leaves out the snapshots, and the closed segments that begin below `offset`.
    pub(super) fn for_segments_from(mut self, offset: i64) -> Self {
        self.closed_segments.retain(|it| it.base_offset >= offset);
        self.snapshots.clear();
        self
    }

    /// Also syncs the indexes of the active segment, so that a recovery can start at the log end.
    pub(super) fn with_resume_point(
        mut self,
        active: &Segment,
        producer_snapshot: Vec<u8>,
    ) -> Result<Self, Fault> {
        let path = active.log.path();
        let files = active.files_to_sync()?.into_iter();
        self.active_files = files.map(|file| (path.clone(), file)).collect();
        self.producer_snapshot = Some(producer_snapshot);
        // The transaction index may be a new file, so its name must be synced, too.
        self.dir = path.parent().map(Path::to_owned);
        Ok(self)
    }
}

fn next_generation() -> u64 {
    static NEXT: AtomicU64 = AtomicU64::new(1);
    NEXT.fetch_add(1, Ordering::Relaxed)
}

impl FlushState {
    pub(super) fn new(recovery_point: i64) -> Self {
        Self {
            recovery_point,
            generation: next_generation(),
            ..Self::default()
        }
    }

    pub(super) fn recovery_point(&self) -> i64 {
        self.recovery_point
    }

    /// The number of durable bytes that a recovery would still read.
    pub(super) fn bytes_after_resume_point(&self) -> u64 {
        let resume_position = self
            .resume_points
            .position_in_segment(self.durable_position.segment_base);
        self.durable_position
            .position
            .saturating_sub(resume_position)
    }

    pub(super) fn add_closed_segment(&mut self, segment: Arc<Segment>) {
        self.change_count += 1;
        self.closed_segments.push((self.change_count, segment));
    }

    pub(super) fn add_snapshot(&mut self, snapshot: PathBuf) {
        self.change_count += 1;
        self.snapshots.push((self.change_count, snapshot));
    }

    /// Lets the next flush sync the deletion of a segment instead of its records. Otherwise a power
    /// loss could bring back a part of it, and the log would end there, before flushed records.
    pub(super) fn remove_segment(&mut self, segment: &Arc<Segment>) {
        let count = self.closed_segments.len();
        self.closed_segments
            .retain(|(_, one)| !Arc::ptr_eq(one, segment));
        if self.closed_segments.len() < count {
            self.change_count += 1;
            self.unsynced_deletion = Some(self.change_count);
        }
    }

    /// Lowers all durable positions to `end_offset`. A running flush no longer counts, because it
    /// may have synced removed records.
    pub(super) fn truncate_to(&mut self, end_offset: i64) {
        self.generation = next_generation();
        self.recovery_point = self.recovery_point.min(end_offset);
        self.required_offset = self.required_offset.min(end_offset);
        self.synced_by_roll = 0;
        self.durable_position = LogPosition::default();
        self.resume_points.truncate(end_offset);
    }

    pub(super) fn set_dir(&mut self, dir: &Path) {
        for (_, path) in &mut self.snapshots {
            if let Some(name) = path.file_name() {
                *path = dir.join(name);
            }
        }
    }

    /// Collects the files that must be synced to make the log durable up to `log_end`.
    pub(super) fn begin(
        &self,
        active: &Segment,
        log_end: i64,
        dir: &Path,
        cache: &Arc<FileCache>,
    ) -> Result<Flush, Fault> {
        // The flush after a roll includes the new segment too. A recovery point at its base offset
        // would make a recovery read the whole segment before it.
        let dirty = log_end > self.recovery_point && active.size() > 0;
        // Closing a segment or writing a snapshot creates files. The files of the first segment
        // were synced when the log was created.
        let new_names = !self.closed_segments.is_empty() || !self.snapshots.is_empty();
        let syncs_dir = new_names || self.unsynced_deletion.is_some();
        let closed = self.closed_segments.iter().map(|(_, it)| Arc::clone(it));
        let mut closed_segments: Vec<_> = closed.collect();

        // `Flush::sync` needs the order of offsets. The list has the order in which segments were
        // closed or re-indexed, which differs after a recovery or a truncation.
        closed_segments.sort_by_key(|it| it.base_offset);
        Ok(Flush {
            active_files: if dirty {
                vec![(active.log.path(), active.log.open_for_reading()?)]
            } else {
                Vec::new()
            },
            log_end: LogPosition {
                offset: log_end,
                segment_base: active.base_offset,
                position: active.size(),
            },
            producer_snapshot: None,
            closed_segments,
            snapshots: self
                .snapshots
                .iter()
                .map(|(_, path)| path.clone())
                .collect(),
            dir: syncs_dir.then(|| dir.to_owned()),
            cache: Arc::clone(cache),
            change_count: self.change_count,
            generation: self.generation,
        })
    }

    /// Records that all files of the log are durable.
    pub(super) fn record_durable(&mut self, log_end: i64) {
        self.recovery_point = log_end;
        self.unsynced_deletion = None;
        self.closed_segments.clear();
        self.snapshots.clear();
    }

    /// Records a successful flush. Returns `false` if the log was truncated since the flush
    /// started.
    pub(super) fn record_success(&mut self, flush: &Flush) -> bool {
        if flush.generation != self.generation {
            return false;
        }

        // Flushes can overlap and finish in any order, so positions only rise here.
        self.recovery_point = self.recovery_point.max(flush.log_end.offset);
        if flush.log_end.offset >= self.durable_position.offset {
            self.durable_position = flush.log_end;
        }

        // The log was not locked during the sync. What was closed, written or deleted in that time
        // has a higher number, and remains for the next flush.
        self.closed_segments
            .retain(|(number, _)| *number > flush.change_count);
        self.snapshots
            .retain(|(number, _)| *number > flush.change_count);
        self.unsynced_deletion
            .take_if(|number| *number <= flush.change_count);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flush_messages_and_flush_ms_decide_when_records_must_be_durable() {
        let with_options = |flush_messages, flush_ms| {
            move |unflushed| flush_deadline(unflushed, flush_messages, flush_ms)
        };
        let by_default = with_options(i64::MAX, i64::MAX);
        assert_eq!(by_default(5), FlushDeadline::NoDeadline);

        let each_record = with_options(1, i64::MAX);
        assert_eq!(each_record(1), FlushDeadline::Immediate);

        let each_record_or_5_ms = with_options(1, 5);
        assert_eq!(each_record_or_5_ms(0), FlushDeadline::NoDeadline);

        let ten_records_or_5_ms = with_options(10, 5);
        assert_eq!(ten_records_or_5_ms(9), FlushDeadline::WithinMs(5));
        assert_eq!(ten_records_or_5_ms(10), FlushDeadline::Immediate);
    }
}
