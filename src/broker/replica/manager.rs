//! `ReplicaManager` owns the log directories and all partitions that have a replica on this node.

use std::collections::{HashMap, HashSet};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::{Mutex, RwLock};
use tokio::sync::watch;

use super::background::compaction_queue::CompactionQueue;
use super::background_work::{BackgroundWork, PendingDeletion};
use super::changed_partitions::ChangedPartitions;
use super::cleaner_stats;
use super::fault::PartitionFault;
use super::lost_leader::LostLeader;
use super::partition::Partition;
use super::partition::config::{duration_from_ms, partition_config};
use super::partition::replica_move::MoveQueue;
use super::pending_updates::PendingUpdates;
use super::quota::{ReplicationQuota, Side};
use super::remote_tier::RemoteTier;
use super::silent_leaders::SilentLeaders;
use super::throttler::Throttler;
use super::traffic::{DepartedTraffic, TrafficCounts};
use barnabas_base::{FastMap, LeaderEpoch, NodeId, TopicId, TopicPartition};
use barnabas_config::options::Options;
use barnabas_log::config::LogConfig;
use barnabas_log::dirs::log_dir::{DeletedDir, LogDir};
use barnabas_log::dirs::{LogDirs, LogHandle};
use barnabas_log::recovery::RecoveryProgress;
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::own_topics::Owner;
use barnabas_os::clock;
use barnabas_os::node_threads;
use barnabas_os::per_worker::ReadMostly;

/// Counts the controller's decisions about the ISR proposals of this node.
#[derive(Debug, Default)]
pub(super) struct IsrChangeCounts {
    pub(super) expansions: AtomicU64,
    pub(super) shrinks: AtomicU64,
    pub(super) failures: AtomicU64,
}

/// How far the startup has loaded the logs.
pub struct LoadProgress {
    pub open: usize,
    /// One of the logs whose segments are being recovered.
    pub recovering: Option<(TopicPartition, RecoveryProgress)>,
}

/// All partitions that have a replica on this node.
pub struct ReplicaManager {
    pub(super) node: NodeId,
    pub(super) options: Arc<Options>,
    pub(super) dirs: LogDirs,
    pub(super) partitions: ReadMostly<FastMap<(TopicId, i32), Arc<Partition>>>,
    pub(super) background: Arc<BackgroundWork>,
    /// The changes of the metadata that log directories have not finished.
    pub(super) pending_updates: Mutex<PendingUpdates>,
    /// The newest image that all partitions have applied, except those on a hanging disk.
    pub(super) effective_image: watch::Sender<Arc<MetadataImage>>,
    /// Partitions whose log could not be created. Creation is retried.
    pub(super) failed_creations: Mutex<HashSet<(TopicId, i32)>>,
    /// The partitions without a log whose directory the next report to the controller names as
    /// lost, so that another replica becomes the leader.
    pub(super) withdrawn_creations: Mutex<HashSet<(TopicId, i32)>>,
    /// Replicas whose log is lost, until the metadata records that.
    pub(super) lost_logs: Mutex<HashMap<(TopicId, i32), TopicPartition>>,
    /// Only replicas that get a log as soon as the metadata records the loss of their records.
    pub(super) accepted_losses: Mutex<HashSet<(TopicId, i32)>>,
    /// Replicas for which the startup has found a future log in the directory that the metadata
    /// names.
    pub(super) registered_moves: Mutex<HashSet<(TopicId, i32)>>,
    /// Future logs whose original is gone, until the replica needs a log.
    pub(super) orphaned_copies: Mutex<HashMap<(TopicId, i32), LogHandle>>,
    /// Partitions whose log is missing, damaged or in an offline directory.
    pub(super) offline_partitions: RwLock<HashSet<(TopicId, i32)>>,
    /// Whether the startup has loaded all existing logs.
    pub(super) is_loaded: AtomicBool,
    /// Whether the previous process had replicas, and has not closed their logs.
    pub(super) has_crashed: AtomicBool,
    /// Whether the options of all logs must be applied again, because a directory could not store
    /// which topics sync every record (see `dirs/syncing.rs`).
    pub(super) has_outdated_proof: AtomicBool,
    /// The last progress that the recovery of a log has reported.
    pub(super) last_recovery: Mutex<Option<(TopicPartition, RecoveryProgress)>>,
    pub(super) cleaner_stats: Mutex<cleaner_stats::CleanerStatsRecorder>,
    pub(super) compactions: CompactionQueue,
    /// Limits the I/O of all compactions together.
    pub(super) cleaner_throttler: Throttler,
    pub(super) moves: MoveQueue,
    /// Changes whenever a log directory fails.
    pub(super) dir_failures: watch::Sender<()>,
    pub(super) isr_changes: IsrChangeCounts,
    pub lost_leader: LostLeader,
    pub silent_leaders: SilentLeaders,
    pub leader_quota: ReplicationQuota,
    pub(super) follower_quota: ReplicationQuota,
    /// This lock is taken before that of `partitions`, and held while a partition is removed there.
    pub(super) departed_traffic: Mutex<DepartedTraffic>,
}

impl ReplicaManager {
    /// Creates a manager without partitions.
    pub fn new(node: NodeId, options: Arc<Options>, dirs: LogDirs) -> Self {
        Self {
            node,
            leader_quota: ReplicationQuota::new(Side::Leader, options.clone()),
            follower_quota: ReplicationQuota::new(Side::Follower, options.clone()),
            options,
            dirs,
            partitions: ReadMostly::default(),
            background: Arc::default(),
            pending_updates: Mutex::default(),
            effective_image: watch::Sender::default(),
            failed_creations: Mutex::default(),
            withdrawn_creations: Mutex::default(),
            lost_logs: Mutex::default(),
            accepted_losses: Mutex::default(),
            registered_moves: Mutex::default(),
            orphaned_copies: Mutex::default(),
            offline_partitions: RwLock::default(),
            is_loaded: AtomicBool::new(false),
            has_crashed: AtomicBool::new(false),
            has_outdated_proof: AtomicBool::new(false),
            last_recovery: Mutex::default(),
            cleaner_stats: Mutex::default(),
            compactions: CompactionQueue::default(),
            cleaner_throttler: Throttler::default(),
            moves: MoveQueue::default(),
            dir_failures: watch::Sender::default(),
            lost_leader: LostLeader::default(),
            silent_leaders: SilentLeaders::default(),
            isr_changes: IsrChangeCounts::default(),
            departed_traffic: Mutex::default(),
        }
    }

    pub fn partition(&self, topic: TopicId, index: i32) -> Option<Arc<Partition>> {
        self.partitions.read().get(&(topic, index)).cloned()
    }

    /// Returns the partition, or why this node does not serve it.
    pub fn hosted_partition(
        &self,
        topic: TopicId,
        index: i32,
    ) -> Result<Arc<Partition>, PartitionFault> {
        if let Some(partition) = self.partition(topic, index) {
            return Ok(partition);
        }
        if self.offline_partitions.read().contains(&(topic, index)) {
            Err(PartitionFault::Offline)
        } else {
            Err(PartitionFault::NoReplica)
        }
    }

    /// The leader of any partition and its epoch. They may be newer than the metadata with which a
    /// request began.
    pub fn current_leader(&self, topic: TopicId, index: i32) -> Option<(NodeId, LeaderEpoch)> {
        if let Some(partition) = self.partition(topic, index) {
            let state = partition.leader_and_isr();
            if !partition.is_outdated(&state) {
                return Some((state.leader, state.leader_epoch));
            }
        }
        let image = self.effective_image.borrow();
        let registration = image.partition_by_id(topic, index)?;
        Some((registration.leader, registration.leader_epoch))
    }

    /// The options of the logs of any topic.
    pub fn log_config(&self, image: &MetadataImage, topic: &str) -> Arc<LogConfig> {
        partition_config(&self.options.current(), image, topic).log
    }

    /// `min.insync.replicas` of any topic.
    pub fn min_in_sync(&self, image: &MetadataImage, topic: &str) -> usize {
        partition_config(&self.options.current(), image, topic)
            .isr_limits
            .min_in_sync
    }

    /// All partitions that have a replica on this node.
    pub fn partitions(&self) -> Vec<Arc<Partition>> {
        self.partitions.read().values().cloned().collect()
    }

    /// Waits until a queue has partitions, and takes them in a fixed order.
    pub(super) async fn next_partitions_of(
        &self,
        queue: &ChangedPartitions,
    ) -> Vec<Arc<Partition>> {
        queue.wait_until_not_empty().await;
        let mut keys = Vec::from_iter(queue.take_all());
        keys.sort_unstable();
        let partitions = keys.iter().filter_map(|it| self.partition(it.0, it.1));
        partitions.collect()
    }

    pub fn partition_count(&self) -> usize {
        self.partitions.read().len()
    }

    pub(super) fn partitions_in(&self, dir: &Arc<LogDir>) -> Vec<Arc<Partition>> {
        let mut partitions = self.partitions();
        partitions.retain(|it| Arc::ptr_eq(&it.dir(), dir));
        partitions
    }

    /// The traffic of each partition on this node, and of those that have left it.
    pub fn traffic(&self) -> (Vec<(Arc<Partition>, TrafficCounts)>, DepartedTraffic) {
        // A partition moves from `partitions` to `departed_traffic` while this lock is held. So it
        // is counted exactly once, and the sums never decrease.
        let departed = self.departed_traffic.lock();
        let partitions = self.partitions.read();
        let counts = partitions
            .values()
            .map(|it| (it.clone(), it.traffic.counts()));
        (counts.collect(), departed.clone())
    }

    /// Lets the partitions read from remote storage. Only the first call has an effect.
    pub fn set_remote_tier(&self, tier: Weak<dyn RemoteTier>) {
        let _ = self.background.tier.0.set(tier);
    }

    /// Whether this process has recovered its logs after a crash.
    pub fn has_crashed(&self) -> bool {
        self.has_crashed.load(Ordering::Acquire)
    }

    pub fn dirs(&self) -> &LogDirs {
        &self.dirs
    }

    /// Returns `None` once the startup has loaded all logs.
    pub fn load_progress(&self) -> Option<LoadProgress> {
        if self.is_loaded.load(Ordering::Acquire) {
            return None;
        }
        let last = self.last_recovery.lock().clone();
        Some(LoadProgress {
            open: self.dirs.logs().len(),
            recovering: last.filter(|(name, _)| self.dirs.log(name).is_none()),
        })
    }

    /// Removes a deleted directory from the disk after `log.segment.delete.delay.ms`.
    pub(super) fn delete_dir_later(&self, dir: DeletedDir) {
        let delay = self.options.current().config.log_segment_delete_delay_ms;
        let at = clock::now() + duration_from_ms(delay);
        self.background
            .schedule_deletion(at, PendingDeletion::Dir(dir));
    }
}

/// Whether the partitions of a topic have no directory before their first record. Most partitions
/// of internal topics stay empty, and so do most of those that `barnabas dev` creates at each
/// reset.
pub(super) fn is_created_lazily(topic: &str) -> bool {
    Owner::by_name(topic).is_some() || node_threads::current().is_some()
}
