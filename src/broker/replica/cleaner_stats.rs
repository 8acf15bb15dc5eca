//! Statistics of log compaction (the MBeans of LogCleaner and LogCleanerManager).

use std::path::PathBuf;
use std::time::{Duration, Instant};

use super::partition::config::duration_from_ms;
use barnabas_log::clean::cleaner::CompactionStats;
use barnabas_os::clock;

/// Statistics of log compaction. Values per round are the maximum over the compacted logs.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct CleanerStats {
    /// The highest ratio of dirty bytes among the logs of the last round.
    pub max_dirty_percent: f64,
    /// Time since the start of the last round; `None` before the first.
    pub since_last_run: Option<Duration>,
    /// The bytes that a compaction has written, in percent of those that it has read.
    pub recopy_percent: f64,
    /// How full the offset map was.
    pub buffer_utilization_percent: f64,
    pub clean_time: Duration,
    /// The longest time by which a compaction exceeded `max.compaction.lag.ms`.
    pub compaction_delay: Duration,
    /// Bytes that compaction has read and written since the node started.
    pub io_bytes: u64,
    /// Number of compactions that ended with a panic.
    pub dead_threads: u64,
    /// The logs that are excluded from compaction, one entry for every log directory.
    pub uncleanable: Vec<UncleanableLogs>,
}

/// The logs of a directory that cannot be read and are excluded from compaction.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UncleanableLogs {
    pub directory: PathBuf,
    pub partitions: u64,
    pub bytes: u64,
}

#[derive(Debug, Default)]
pub(super) struct CleanerStatsRecorder {
    last: CleanerStats,
    last_run: Option<Instant>,
}

impl CleanerStatsRecorder {
    /// Starts the statistics of a new round from the dirty ratios (0 to 1) of its logs.
    pub(super) fn begin_round(&mut self, ratios: impl Iterator<Item = f64>) {
        self.last_run = Some(clock::now());
        // A round without logs keeps the values of the previous round.
        let Some(dirtiest) = ratios.reduce(f64::max) else {
            return;
        };
        self.last = CleanerStats {
            max_dirty_percent: as_percent(dirtiest),
            io_bytes: self.last.io_bytes,
            dead_threads: self.last.dead_threads,
            ..CleanerStats::default()
        };
    }

    pub(super) fn record_compaction(
        &mut self,
        cleaned: &CompactionStats,
        duration: Duration,
        delay_ms: i64,
    ) {
        let last = &mut self.last;
        last.recopy_percent = last.recopy_percent.max(recopy_percent(cleaned));
        let used = as_percent(cleaned.map_utilization);
        last.buffer_utilization_percent = last.buffer_utilization_percent.max(used);
        last.clean_time = last.clean_time.max(duration);
        let delay = duration_from_ms(delay_ms);
        last.compaction_delay = last.compaction_delay.max(delay);
    }

    /// The statistics without those of uncleanable logs.
    pub(super) fn stats(&self) -> CleanerStats {
        CleanerStats {
            since_last_run: self.last_run.map(|at| clock::now().duration_since(at)),
            ..self.last.clone()
        }
    }

    pub(super) fn record_io(&mut self, bytes: u64) {
        self.last.io_bytes += bytes;
    }

    pub(super) fn record_panic(&mut self) {
        self.last.dead_threads += 1;
    }
}

/// Converts a ratio from 0 to 1 to percent with one decimal place.
pub(super) fn as_percent(ratio: f64) -> f64 {
    (ratio * 1000.0).round() / 10.0
}

#[expect(clippy::cast_precision_loss, reason = "a share needs no last bits")]
pub(super) fn recopy_percent(cleaned: &CompactionStats) -> f64 {
    match cleaned.bytes_read {
        0 => 0.0,
        read => as_percent(cleaned.bytes_written as f64 / read as f64),
    }
}
