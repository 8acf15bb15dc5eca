//! The state of a log's active segment that its files do not contain.

use super::config::LogConfig;
use barnabas_os::random;

/// The values that decide when the log starts a new segment, and when it adds an index entry.
#[derive(Clone, Copy, Debug)]
pub(super) struct ActiveSegmentState {
    /// The bytes appended since the last index entry, which `index.interval.bytes` limits.
    pub(super) bytes_since_index: u64,
    /// The largest timestamp of the first batch, once it was read.
    pub(super) first_timestamp: Option<i64>,
    pub(super) created_ms: i64,
    /// A random time that is subtracted from `segment.ms`, so that logs do not all roll at once.
    pub(super) jitter_ms: i64,
    /// Whether anything was appended since the last check for idle files.
    pub(super) had_appends: bool,
    /// A copy of [`LogConfig::syncs_every_record`] from the last append, because reading the
    /// options of the log takes a lock.
    pub(super) syncs_before_roll: bool,
    /// The base offset of a new segment that could not be started completely. Some of its files may
    /// exist, and a restart would end the active segment at this offset. So the roll must be
    /// completed or undone before the next append.
    pub(super) unfinished_roll_offset: Option<i64>,
    /// The log end offset, if a truncation has put it where compaction had removed the records, so
    /// that no batch ends there. A segment that starts at this offset follows a gap.
    pub(super) end_in_gap: Option<i64>,
}

impl ActiveSegmentState {
    pub(super) fn new(config: &LogConfig, now_ms: i64) -> Self {
        let jitter = u64::try_from(config.segment_jitter_ms).unwrap_or(0);
        let jitter = match jitter {
            0 => 0,
            bound => i64::try_from(random::random_below(bound)).unwrap_or(0),
        };
        Self {
            bytes_since_index: 0,
            first_timestamp: None,
            created_ms: now_ms,
            jitter_ms: jitter.min(config.segment_ms),
            had_appends: true,
            syncs_before_roll: config.syncs_every_record(),
            unfinished_roll_offset: None,
            end_in_gap: None,
        }
    }
}
