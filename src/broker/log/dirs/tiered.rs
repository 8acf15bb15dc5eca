//! What tiered storage needs of the log directories: a place for its cache, a reserve, and the logs
//! whose first segments are in remote storage.
//!
//! A tiered log stores its log start offset in a *mark* (see `mark.rs`), which a log that Apache
//! Kafka has tiered lacks. Opening such a log would raise its log start offset to the first local
//! segment and cut its leader epochs. Kafka would then delete the remote segments.

use std::path::{Path, PathBuf};

use super::manager::LogDirs;
use crate::checkpoint::{self, LEADER_EPOCHS, LOG_STARTS};
use crate::excerpt::ExcerptDir;
use crate::{layout, mark};
use barnabas_base::{FastMap, TopicId, TopicPartition};
use barnabas_os::disk::Disk;
use barnabas_os::reserve;

/// The directory of a log whose history begins below its first segment.
#[derive(Debug, PartialEq, Eq)]
pub struct LogWithRemotePart {
    pub path: PathBuf,
    /// Whether a plug-in of Apache Kafka has written the remote segments.
    pub is_foreign: bool,
}

impl LogWithRemotePart {
    /// Inspects the partition directory at `path`. Returns `None` unless it belongs to this topic
    /// and its log starts below its first segment.
    fn at(path: PathBuf, topic_id: TopicId, checkpointed_start: i64) -> Option<Self> {
        let local_start = *layout::segment_offsets(Disk, &path).ok()?.first()?;
        let mark = mark::read_mark(Disk, &path);
        // Kafka writes the epochs at once, and the checkpoint of log start offsets later.
        let first_epoch = || checkpoint::read_epochs(Disk, &path.join(LEADER_EPOCHS)).ok();
        let start = match mark {
            Some(mark) => mark.log_start,
            None => first_epoch()?.first()?.1,
        };
        let start = start.max(checkpointed_start);
        let is_of_topic = layout::read_topic_id(Disk, &path)
            .ok()?
            .is_none_or(|id| id == topic_id);
        let is_foreign = mark.is_none();
        (is_of_topic && start < local_start).then_some(Self { path, is_foreign })
    }

    /// Searches a log directory that another process may use, and only reads.
    pub fn find_all(dir: &Path, partitions: &[(TopicPartition, TopicId)]) -> Vec<(TopicId, Self)> {
        let starts = checkpoint::read_offsets(Disk, &dir.join(LOG_STARTS));
        let starts = FastMap::from_iter(starts.unwrap_or_default());
        let find = |(partition, id): &(TopicPartition, TopicId)| {
            let start = starts.get(partition).copied().unwrap_or(0);
            Some((*id, Self::at(dir.join(partition.to_string()), *id, start)?))
        };
        partitions.iter().filter_map(find).collect()
    }
}

impl LogDirs {
    /// Finds the log of a partition if its first records are in remote storage. The logs must not
    /// be loaded yet. Files that cannot be read are ignored here, and reported when the log is
    /// loaded.
    pub fn find_log_with_remote_part(
        &self,
        partition: &TopicPartition,
        topic_id: TopicId,
    ) -> Option<LogWithRemotePart> {
        self.dirs().into_iter().find_map(|dir| {
            let log_start = dir.previous_offsets(partition).log_start;
            LogWithRemotePart::at(dir.path().join(partition.to_string()), topic_id, log_start)
        })
    }

    /// Reserves space in each log directory for appends to `__remote_log_metadata` on a full disk.
    /// Blocks on disk I/O.
    pub fn refill_reserves(&self) {
        for dir in self.dirs() {
            let cache_dir = dir.path().join(layout::REMOTE_CACHE_DIR);
            // Without the directory, the next call tries again.
            let _ = Disk.create_dir(&cache_dir);
            reserve::refill(Disk, &cache_dir.join(layout::RESERVE));
        }
    }

    /// The directory for records from remote storage, in each log directory that is online.
    pub fn excerpt_dirs(&self) -> Vec<ExcerptDir> {
        let dirs = self.dirs().into_iter().map(|dir| ExcerptDir {
            path: dir.path().join(layout::REMOTE_CACHE_DIR).join("records"),
            files: dir.cache.clone(),
        });
        dirs.collect()
    }
}
