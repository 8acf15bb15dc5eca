//! Finds and keeps the records that an unclean election or a rebuild of the quorum takes from a
//! replica.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::fault::{Fault, WithPath as _};
use super::file_cache::{FileCache, FileLimits};
use super::layout::{self, PartitionDirName, SegmentFile};
use super::log::Log;
use super::read::floor_segment;
use super::segment::Segment;
use super::segment::scan::HEADERS_CHUNK_BYTES;
use barnabas_base::{TopicId, TopicPartition};
use barnabas_os::disk::{Disk, OpenMode};
use barnabas_os::random;

/// The bytes that are copied at once.
const COPY_BYTES: usize = 1 << 20;

/// A log in the directory of a stopped node.
pub struct StoredLog {
    pub partition: TopicPartition,
    pub topic_id: Option<TopicId>,
    /// The offset after the last complete batch.
    pub end_offset: i64,
    /// The leader epoch of that batch, or -1.
    pub last_epoch: i32,
}

/// Lists the logs of a log directory. Nothing is written.
pub fn stored_logs(log_dir: &Path) -> Result<Vec<StoredLog>, Fault> {
    let cache = FileCache::new(Disk, FileLimits::with_slots(1));
    let mut logs = Vec::new();
    let entries = Disk.list(log_dir).with_path(log_dir)?;
    for entry in entries.iter().filter(|it| it.is_dir) {
        let PartitionDirName::Live(partition) = PartitionDirName::parse(&entry.name) else {
            continue;
        };
        let dir = log_dir.join(&entry.name);
        let mut end_offset = 0;
        let mut last_epoch = -1;
        for base in layout::segment_offsets(Disk, &dir)?.into_iter().rev() {
            let segment = Segment::open(&cache, &dir, base, 0)?;
            let mut scan = segment.scan_from(0, HEADERS_CHUNK_BYTES)?;
            end_offset = end_offset.max(base);
            // A crash may have torn the last batch.
            while let Ok(Some(batch)) = scan.next() {
                end_offset = batch.last_offset.saturating_add(1);
                last_epoch = batch.header.map_or(-1, |it| it.partition_leader_epoch);
            }
            if segment.size() > 0 {
                break;
            }
        }
        let topic_id = layout::read_topic_id(Disk, &dir).ok().flatten();
        logs.push(StoredLog {
            partition,
            topic_id,
            end_offset,
            last_epoch,
        });
    }
    Ok(logs)
}

/// The batches of a log from an offset on, which can be copied without the lock of the log.
pub struct Tail {
    offset: i64,
    segments: Vec<Arc<Segment>>,
    log_dir: PathBuf,
    /// The name of the directory for the copy.
    stray_name: String,
}

impl Log {
    /// The batches from `offset` to the end of the log.
    pub fn tail(&self, offset: i64) -> Tail {
        Tail {
            offset,
            segments: self.segments[floor_segment(&self.segments, offset).unwrap_or(0)..].to_vec(),
            log_dir: self.dir.with_file_name(""),
            stray_name: layout::marked_dir_name(&self.partition, random::random_uuid(), "-stray"),
        }
    }
}

impl Tail {
    /// Copies the batches to a new directory with the suffix `-stray`, which no broker reads or
    /// removes. The copy is durable when its path is returned.
    pub fn set_aside(&self) -> Result<PathBuf, Fault> {
        let dir = self.log_dir.join(&self.stray_name);
        let tail = &self.segments;
        let offset = self.offset;
        let bytes =
            tail.iter().map(|it| it.size()).sum::<u64>() - tail[0].end_position_below(offset)?;
        check_space(&self.log_dir, bytes)?;
        Disk.create_dir_all(&dir).with_path(&dir)?;
        let copied = tail.iter().try_for_each(|it| copy_from(it, offset, &dir));
        let copied = copied.and_then(|()| Disk.sync_dir(&dir).with_path(&dir));
        if copied.is_err() {
            // The next attempt begins anew, and the log still has the batches.
            let _ = Disk.remove_dir_all(&dir);
        }
        copied.map(|()| dir)
    }
}

/// Copies the batches of a segment from `offset` on to a new segment file in `dir`.
fn copy_from(segment: &Segment, offset: i64, dir: &Path) -> Result<(), Fault> {
    let Some(first) = segment.locate_batch(offset)? else {
        return Ok(());
    };
    let path = layout::segment_file_path(dir, first.base_offset, SegmentFile::Log);
    copy_to_file(segment, first.position, &path)
}

/// Fails if a copy of this size does not fit on the disk. Without this check, each attempt would
/// fill the disk, and make the appends to all other logs fail.
pub(super) fn check_space(dir: &Path, bytes: u64) -> Result<(), Fault> {
    if Disk.space(dir).with_path(dir)?.usable < bytes + COPY_BYTES as u64 {
        return Err(io::Error::from(io::ErrorKind::StorageFull)).with_path(dir);
    }
    Ok(())
}

/// Copies a segment from the position `start` on to a new file, and syncs that.
pub(super) fn copy_to_file(segment: &Segment, start: u64, path: &Path) -> Result<(), Fault> {
    let from = segment.log.open_for_reading()?;
    let to = Disk.open(path, OpenMode::New).with_path(path)?;
    let mut buffer = vec![0; COPY_BYTES];
    for position in (start..segment.size()).step_by(COPY_BYTES) {
        buffer.truncate(usize::try_from(segment.size() - position).unwrap_or(COPY_BYTES));
        from.read_exact_at(&mut buffer, position)
            .with_path(&segment.log.path())?;
        to.write_all_at(&buffer, position - start).with_path(path)?;
    }
    to.sync_data().with_path(path)
}
