//! Deletes old snapshots and segments of the metadata log. Files are kept within the limits of
//! `metadata.max.retention.bytes` and `metadata.max.retention.ms`; the newest snapshot and
//! everything after it are always kept (KafkaMetadataLog.maybeClean).
//!
//! Kafka checks the limits every minute. Barnabas checks them after each snapshot, and on a commit
//! when the last check is at least a minute old, so an idle node does no work.

use std::path::Path;
use std::time::Duration;

use parking_lot::Mutex;

use super::log::MetadataLog;
use super::segment::FileSize;
use super::snapshot::{self, SnapshotId};
use crate::fault::{Fault, IoContext};
use crate::settings::Retention;
use barnabas_os::clock;
use barnabas_os::disk::Disk;

/// The minimum time between two retention checks while records are committed.
pub(crate) const CHECK_INTERVAL: Duration = Duration::from_secs(60);

/// Deletes the snapshots and segments that exceed the retention limits.
pub(crate) fn delete_expired(
    log: &Mutex<MetadataLog>,
    retention: Retention,
    disk: Disk,
    dir: &Path,
) -> Result<(), Fault> {
    let ids = snapshot::list(disk, dir)?;
    if ids.len() < 2 {
        return Ok(());
    }
    let mut snapshots = Vec::with_capacity(ids.len());
    for id in &ids {
        let path = dir.join(id.file_name());
        snapshots.push(FileSize {
            offset: id.end_offset,
            bytes: disk.file_len(&path).context("read", &path)?.unwrap_or(0),
        });
    }
    let segments = log.lock().segment_sizes();
    let now_ms = clock::wall_ms();
    let age_ms = |at: usize| Some(now_ms - snapshot::last_timestamp(disk, dir, ids[at])?);
    let first = first_retained_snapshot(retention, &snapshots, &segments, age_ms);
    if first == 0 {
        return Ok(());
    }
    for id in &ids[..first] {
        snapshot::remove(disk, dir, *id)?;
    }
    log.lock().delete_segments_before(ids[first].end_offset)
}

/// Returns the position in `snapshots` of the oldest one to keep. `age_ms` returns the age of the
/// snapshot at a position.
fn first_retained_snapshot(
    retention: Retention,
    snapshots: &[FileSize],
    segments: &[FileSize],
    age_ms: impl Fn(usize) -> Option<i64>,
) -> usize {
    let newest = snapshots.len().saturating_sub(1);
    let mut first = 0;
    if let Some(limit) = retention.bytes {
        let bytes = |first: usize| {
            let start = if first == 0 {
                0
            } else {
                snapshots[first].offset
            };
            let segments = segments_from(segments, start);
            let files = snapshots[first..].iter().chain(segments);
            files.map(|file| file.bytes).sum::<u64>()
        };
        while first < newest && bytes(first) > limit {
            first += 1;
        }
    }
    if let Some(limit) = retention.age_ms {
        while first < newest && age_ms(first).is_some_and(|age| age > limit) {
            first += 1;
        }
    }
    first
}

/// Returns the segments that contain records from `start` on.
fn segments_from(segments: &[FileSize], start_offset: i64) -> &[FileSize] {
    let follows = segments.partition_point(|segment| segment.offset <= start_offset);
    &segments[follows.saturating_sub(1)..]
}

/// Returns the snapshot at whose end the Raft log should start: the one before the newest, so that
/// a broker that is slightly behind need not load a whole image. Earlier batches stay on disk until
/// retention deletes them, but cost neither memory nor startup time.
pub(crate) fn log_start_snapshot(ids: &[SnapshotId]) -> Option<SnapshotId> {
    ids.len().checked_sub(2).map(|at| ids[at])
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the oldest snapshot to keep. Snapshots of 10 bytes end at offsets 100, 200 and 300
    /// and are 30, 20 and 10 ms old; segments of 50 bytes start at 0, 100, 200 and 300.
    fn kept(bytes: Option<u64>, age_ms: Option<i64>) -> usize {
        let snapshots = [100, 200, 300].map(|offset| FileSize { offset, bytes: 10 });
        let segments = [0, 100, 200, 300].map(|offset| FileSize { offset, bytes: 50 });
        let ages = [30, 20, 10];
        first_retained_snapshot(Retention { bytes, age_ms }, &snapshots, &segments, |at| {
            Some(ages[at])
        })
    }

    #[test]
    fn the_oldest_snapshots_are_deleted_until_the_size_fits() {
        for (bytes, first) in [(230, 0), (229, 1), (120, 1), (119, 2), (0, 2)] {
            assert_eq!(kept(Some(bytes), None), first, "{bytes} bytes");
        }
        assert_eq!(kept(None, None), 0);
    }

    #[test]
    fn old_snapshots_are_deleted_except_the_newest() {
        for (age, first) in [(30, 0), (29, 1), (19, 2), (0, 2)] {
            assert_eq!(kept(None, Some(age)), first, "{age} ms");
        }
        assert_eq!(kept(Some(229), Some(19)), 2);
    }

    #[test]
    fn the_raft_log_starts_at_the_second_newest_snapshot() {
        let epoch = 1;
        let id = |end_offset| SnapshotId { end_offset, epoch };
        assert_eq!(log_start_snapshot(&[]), None);
        assert_eq!(log_start_snapshot(&[id(1)]), None);
        assert_eq!(log_start_snapshot(&[id(1), id(2), id(3)]), Some(id(2)));
    }
}
