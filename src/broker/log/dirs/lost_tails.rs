//! Keeps a second sign that the only replica of a tiered log may have lost its last records.
//!
//! The file that says so (see `lost_tail.rs`) is in the directory of the partition, which an
//! operator may replace by an old copy once more. So the checkpoint also keeps a high watermark
//! beyond the log, from which the next start finds the loss again. A start lowers it to the end of
//! the log. That is right only for an only replica, all of whose records are committed.

use super::log_map::LogHandle;
use super::manager::LogDirs;
use barnabas_base::TopicPartition;

/// The high watermark of a log whose former end is not known, as on a new disk.
pub(super) const UNKNOWN_END: i64 = i64::MAX;

/// A log that may have lost the records between these offsets.
#[derive(Clone, Copy, Debug)]
pub(super) struct ShortLog {
    end: i64,
    former_end: i64,
}

impl LogDirs {
    /// Makes checkpoints keep a high watermark beyond the log of an only replica, if it may have
    /// lost its tail. Returns whether that is so.
    pub fn keep_high_watermark_of_short_log(&self, partition: &TopicPartition) -> bool {
        let handle = self.log(partition);
        let Some(handle) = handle.filter(|it| it.log.lock().may_have_lost_tail()) else {
            return false;
        };
        let end = handle.reader.log_end_offset();
        let reached = handle.dir.previous_offsets(partition).reached();
        let former_end = if reached > end { reached } else { UNKNOWN_END };
        let short = ShortLog { end, former_end };
        self.short_logs.lock().insert(partition.clone(), short);
        true
    }

    /// The high watermark that checkpoints keep for a log, until it was compared or has changed.
    pub(super) fn kept_high_watermark(&self, partition: &TopicPartition) -> Option<i64> {
        let short = *self.short_logs.lock().get(partition)?;
        let is_unchanged = |it: LogHandle| {
            it.reader.log_end_offset() == short.end && it.log.lock().may_have_lost_tail()
        };
        if self.log(partition).is_some_and(is_unchanged) {
            return Some(short.former_end);
        }
        self.short_logs.lock().remove(partition);
        None
    }
}
