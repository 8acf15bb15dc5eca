//! The state of a replica's move to another log directory, and the queue of the moves.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::changed_partitions::PartitionKey;
use barnabas_base::{DirectoryId, TopicPartition};
use barnabas_log::dirs::LogHandle;

/// Maximum number of remembered directories for partitions that do not exist yet.
const PREFERRED_DIRS_MAX: usize = 10_000;

/// The move of a replica to another log directory. `dirs/moves.rs` carries it out.
#[derive(Debug)]
pub(crate) struct ReplicaMove {
    pub(crate) future_log: LogHandle,
    pub(crate) stage: Mutex<MoveStage>,
    is_over: AtomicBool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MoveStage {
    Copying,
    AwaitingMetadata,
    Registered,
}

impl ReplicaMove {
    pub(crate) fn new(copy: LogHandle) -> Arc<Self> {
        Arc::new(Self {
            future_log: copy,
            stage: Mutex::new(MoveStage::Copying),
            is_over: AtomicBool::new(false),
        })
    }

    pub(crate) fn stage(&self) -> MoveStage {
        *self.stage.lock()
    }

    pub(crate) fn mark_ended(&self) {
        self.is_over.store(true, Ordering::Release);
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.is_over.load(Ordering::Acquire)
    }
}

/// The moves that can continue.
#[derive(Debug, Default)]
pub(crate) struct MoveQueue {
    ready: Mutex<VecDeque<PartitionKey>>,
    wake: Notify,
    /// Requested log directories of partitions that do not exist on this node yet.
    preferred_dirs: Mutex<HashMap<TopicPartition, DirectoryId>>,
}

impl MoveQueue {
    pub(crate) fn enqueue(&self, key: PartitionKey) {
        let mut ready = self.ready.lock();
        if !ready.contains(&key) {
            ready.push_back(key);
        }
        self.wake.notify_one();
    }

    pub(crate) async fn wait_for_next(&self) -> PartitionKey {
        loop {
            if let Some(key) = self.try_next() {
                return key;
            }
            self.wake.notified().await;
        }
    }

    pub(crate) fn waiting_count(&self) -> usize {
        self.ready.lock().len()
    }

    fn try_next(&self) -> Option<PartitionKey> {
        let mut ready = self.ready.lock();
        let key = ready.pop_front();

        // `Notify` stores only one permit, so each worker that takes a move wakes the next.
        if !ready.is_empty() {
            self.wake.notify_one();
        }
        key
    }

    pub(crate) fn set_preferred_dir(&self, topic_partition: &TopicPartition, dir: DirectoryId) {
        let mut preferred = self.preferred_dirs.lock();
        if preferred.len() < PREFERRED_DIRS_MAX || preferred.contains_key(topic_partition) {
            preferred.insert(topic_partition.clone(), dir);
        }
    }

    pub(crate) fn preferred_dir(&self, topic_partition: &TopicPartition) -> Option<DirectoryId> {
        self.preferred_dirs.lock().get(topic_partition).copied()
    }

    /// Removes and returns the log directory that was requested before the partition existed.
    pub(crate) fn take_preferred_dir(
        &self,
        topic_partition: &TopicPartition,
    ) -> Option<DirectoryId> {
        self.preferred_dirs.lock().remove(topic_partition)
    }
}
