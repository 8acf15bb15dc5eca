//! Recognizes a log of which Apache Kafka has moved the first segments to remote storage.
//!
//! Opening such a log would raise its log start offset to the first local segment and cut its leader
//! epochs. Kafka would then delete the remote segments.

use std::path::PathBuf;

use super::manager::LogDirs;
use crate::checkpoint::{self, LEADER_EPOCHS};
use crate::layout;
use barnabas_base::{TopicId, TopicPartition};
use barnabas_os::disk::Disk;

impl LogDirs {
    /// Returns the directory of a log whose history begins below its first segment. The logs must
    /// not be loaded yet. Files that cannot be read are left to their loading.
    pub fn find_log_with_remote_part(
        &self,
        partition: &TopicPartition,
        topic_id: TopicId,
    ) -> Option<PathBuf> {
        self.dirs().into_iter().find_map(|dir| {
            let path = dir.path().join(partition.to_string());
            let local_start = *layout::segment_offsets(Disk, &path).ok()?.first()?;
            // Kafka writes the epochs at once, and the checkpoint of log start offsets later.
            let epochs = checkpoint::read_epochs(Disk, &path.join(LEADER_EPOCHS)).ok()?;
            let start = epochs
                .first()?
                .1
                .max(dir.previous_offsets(partition).log_start);
            let is_of_topic = layout::read_topic_id(Disk, &path)
                .ok()?
                .is_none_or(|id| id == topic_id);
            (is_of_topic && start < local_start).then_some(path)
        })
    }
}
