//! What is known of a log before it is opened.

use std::path::PathBuf;
use std::sync::Arc;

use crate::config::LogConfig;
use crate::file_cache::FileCache;
use barnabas_base::TopicPartition;

#[derive(Clone, Debug)]
pub(crate) struct LogOpenOptions {
    pub(crate) partition: TopicPartition,
    pub(crate) dir: PathBuf,
    /// The directory in which records are set aside.
    pub(crate) log_dir: PathBuf,
    pub(crate) cache: Arc<FileCache>,
    pub(crate) config: Arc<LogConfig>,
    /// Whether the log directory was closed in order.
    pub(crate) had_clean_shutdown: bool,
    /// The checkpointed recovery point. If it is unknown: 0 after a crash, otherwise `i64::MAX`.
    pub(crate) recovery_point: i64,
    /// The checkpointed offset up to which the log is compacted; 0 if it is unknown.
    pub(crate) cleaned_offset: i64,
    /// The checkpointed log start offset; 0 if it is unknown.
    pub(crate) log_start_offset: i64,
    pub(crate) now_ms: i64,
}

impl LogOpenOptions {
    /// The time before which idle producers have expired.
    pub(super) fn producer_expiration_deadline(&self) -> i64 {
        self.now_ms
            .saturating_sub(self.config.producer_id_expiration_ms)
    }
}
