//! The changes of the metadata that wait for each log directory. Later changes merge with those
//! that a hanging disk has left.
//!
//! Files and checkpoints are named after a topic and not its id. So all changes of one partition
//! name go to the same directory until that has finished them. A new log is therefore never created
//! before the deleted one with the same name is gone.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;

use crate::changed_partitions::PartitionKey;
use crate::partition::Removal;
use barnabas_base::{DirectoryId, TopicPartition};
use barnabas_config::options::EffectiveOptions;
use barnabas_log::dirs::log_dir::LogDir;
use barnabas_metadata::image::MetadataImage;

#[derive(Default)]
pub(crate) struct PendingUpdates {
    /// The newest metadata.
    pub(crate) image: Arc<MetadataImage>,
    /// The options of the node at the last change of any broker's options.
    pub(crate) options: Option<Arc<EffectiveOptions>>,
    /// Only directories with unfinished changes have a queue.
    pub(crate) queues: BTreeMap<DirectoryId, UpdateQueue>,
}

/// The unfinished changes of one log directory.
pub(crate) struct UpdateQueue {
    pub(crate) dir: Arc<LogDir>,
    /// The work that the job of the directory has not taken yet.
    pub(crate) waiting: Option<DirUpdate>,
    /// The number of new logs that were queued here. They count when the emptiest directory is
    /// chosen.
    pub(crate) new_logs: usize,
    /// The partition names whose further changes must go to this queue.
    names: HashSet<TopicPartition>,
    /// All partitions that have been in the queue.
    pub(crate) keys: BTreeSet<PartitionKey>,
    pub(crate) has_job: bool,
    /// Whether the node has gone on with the metadata without waiting for this directory.
    pub(crate) is_left_behind: bool,
}

/// The work for a directory, in the order in which it is done.
#[derive(Default)]
pub(crate) struct DirUpdate {
    /// Damaged logs that are to be deleted, and their directories.
    pub(crate) damaged: Vec<(TopicPartition, Arc<LogDir>)>,
    pub(crate) removed: BTreeMap<PartitionKey, Removal>,
    /// The topics of logs whose offsets have to leave the checkpoints.
    pub(crate) removed_names: BTreeSet<Arc<str>>,
    pub(crate) changed: BTreeSet<PartitionKey>,
    pub(crate) reconfigured: BTreeSet<PartitionKey>,
}

impl PendingUpdates {
    /// The directory that has unfinished changes of this name.
    pub(crate) fn dir_of(&self, name: &TopicPartition) -> Option<Arc<LogDir>> {
        let queue = self.queues.values().find(|it| it.names.contains(name));
        queue.map(|it| it.dir.clone())
    }

    pub(crate) fn queue_of(&mut self, dir: &Arc<LogDir>) -> &mut UpdateQueue {
        self.queues.entry(dir.id()).or_insert_with(|| UpdateQueue {
            dir: dir.clone(),
            waiting: None,
            new_logs: 0,
            names: HashSet::new(),
            keys: BTreeSet::new(),
            has_job: false,
            is_left_behind: false,
        })
    }

    /// Queues the deletion of damaged logs.
    pub(crate) fn delete_damaged(&mut self, logs: Vec<(TopicPartition, Arc<LogDir>)>) {
        for (name, dir) in logs {
            let queue = self.queue_of(self.dir_of(&name).as_ref().unwrap_or(&dir));
            queue.names.insert(name.clone());
            queue
                .waiting
                .get_or_insert_default()
                .damaged
                .push((name, dir));
        }
    }

    /// Returns the directories with work that no job does yet. The caller starts one for each.
    pub(crate) fn claim_jobs(&mut self) -> Vec<Arc<LogDir>> {
        let claim = |it: &mut UpdateQueue| {
            (!std::mem::replace(&mut it.has_job, true)).then(|| it.dir.clone())
        };
        self.queues.values_mut().filter_map(claim).collect()
    }
}

impl UpdateQueue {
    /// The update to which the caller adds its work for a partition.
    pub(crate) fn update_for(&mut self, key: PartitionKey, name: TopicPartition) -> &mut DirUpdate {
        self.names.insert(name);
        self.keys.insert(key);
        self.waiting.get_or_insert_default()
    }
}
