//! The state that all jobs of tiered storage on one broker share.
//!
//! The *cover* of a log maps each of its offsets to the remote segment that has it. The `list` is
//! the topic `__remote_log_metadata`, and a *round* is one periodic start of all jobs.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};

use crate::cache::Cache;
use crate::cover::Cover;
use crate::fault::{Cause, Fault};
use crate::limits::Slots;
use crate::list::APPEND_RECORDS_MAX;
use crate::list::follower::{Followed, Freshness, PartitionKey, SegmentList};
use crate::list::record::{
    self, ListRecord, RemoteLogSegmentIdEntry, RemoteLogSegmentMetadataUpdateRecord,
    TopicIdPartitionEntry,
};
use crate::list::state::{PartitionSegments, RemoteSegment};
use crate::list::transport::{REQUEST_TIMEOUT, Transport};
use crate::objects::Objects;
use crate::owner::OwnerChecks;
use crate::owner::{Fingerprint, ReadOnly, Sharing};
use crate::parts::PartBuffers;
use crate::removal::TieredAtStart;
use crate::stats::{Amount, CacheStats, Counter, PartitionStats, Traffic};
use crate::store::Store;
use crate::upload::PART_BYTES;
use barnabas_base::logging::{debug, error, info, warn};
use barnabas_base::{LeaderEpoch, NodeId, Uuid};
use barnabas_client::{ConnectionPool, ControllerChannel, NodeConnector};
use barnabas_config::options::{EffectiveOptions, Options};
use barnabas_config::remote_store::StoreLocation;
use barnabas_coordinator::leaders::LeaderConnections;
use barnabas_log::remote_part::History;
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::image::configs::{DynamicOptions, Resource};
use barnabas_metadata::names::REMOTE_LOG_METADATA_TOPIC;
use barnabas_metadata::record::Endpoint;
use barnabas_os::{clock, memory};
use barnabas_quorum::{PublishedImage, QuorumView};
use barnabas_replica::manager::ReplicaManager;
use barnabas_replica::partition::Partition;
use barnabas_replica::throttler::Throttler;

const LOGGER: &str = "barnabas::tiered::storage";

/// The time between two log lines about the same kind of failure.
const LOG_INTERVAL: Duration = Duration::from_secs(60);
/// The least time for which a segment counts as damaged. Its objects may have been restored by
/// then.
const DAMAGE_MEMORY: Duration = Duration::from_secs(60);
/// The lowest limit on the parts of segments that uploads and checks have in memory together.
const TRANSFER_BUFFERS_MIN: i32 = 5;
/// A higher limit lets these parts take at most the memory of the node divided by this number.
const TRANSFER_MEMORY_DIVISOR: usize = 10;
const SEARCHES_AT_ONCE: usize = 8;

/// What tiered storage needs of its broker.
pub struct BrokerLinks {
    pub node: NodeId,
    pub cluster_id: String,
    /// The addresses with which the broker has registered.
    pub advertised: Vec<Endpoint>,
    pub fingerprint: Fingerprint,
    /// Whether the cluster was restored beside the owner of the store, and so only reads.
    pub is_rehearsal: bool,
    pub options: Arc<Options>,
    pub replicas: Arc<ReplicaManager>,
    pub brokers: NodeConnector,
    pub controller: ControllerChannel,
    pub quorum: QuorumView,
    /// The metadata that the partitions have applied.
    pub metadata: watch::Receiver<PublishedImage>,
    /// Creates `__remote_log_metadata` unless it exists.
    pub create_list: Box<dyn Fn() -> BoxFuture<'static, Result<(), String>> + Send + Sync>,
}

pub(crate) type Job = BoxFuture<'static, ()>;

/// The tiered storage of one broker.
pub struct TieredStorage {
    pub links: BrokerLinks,
    pub(crate) location: StoreLocation,
    pub objects: Objects,
    /// The id of the store in its owner record, once that was read.
    pub(crate) store_id: Mutex<Option<Uuid>>,
    pub(crate) ownership: OwnerChecks,
    /// The backup needs no segment whose deletion has begun before this time.
    pub(crate) released_before_ms: AtomicI64,
    /// Whether the store has failed the last upload of a segment.
    pub(crate) has_upload_failed: AtomicBool,
    pub(crate) tiered_at_start: OnceLock<TieredAtStart>,
    pub(crate) leaders: Arc<LeaderConnections>,
    pub(crate) list: SegmentList,
    pub(crate) views: Mutex<BTreeMap<PartitionKey, View>>,
    pub(crate) cache: Cache,
    /// The jobs that requests and fetchers wait for. They have a thread of their own.
    pub(crate) reads: mpsc::UnboundedSender<Job>,
    /// The receiving end of `reads`, until `start` passes it to that thread.
    pub(crate) waiting_reads: Mutex<Option<mpsc::UnboundedReceiver<Job>>>,
    pub(crate) downloads: Slots,
    pub(crate) uploads: Slots,
    /// Limits the parts of segments that uploads and checks have in memory.
    transfer_buffers: Slots,
    pub(crate) part_buffers: PartBuffers,
    pub(crate) deletions: Slots,
    pub(crate) fetch_rate: Throttler,
    pub(crate) copy_rate: Throttler,
    /// When the last successful proof of current metadata has begun.
    pub(crate) last_proof: tokio::sync::Mutex<Option<Instant>>,
    /// The partitions that wait to repeat an upload which the store has refused since its last
    /// successful one.
    pub(crate) refused_uploads: Mutex<BTreeSet<PartitionKey>>,
    /// Limits the leaders that search the store for segments at the same time.
    pub(crate) searches: Semaphore,
    pub(crate) traffic: Mutex<Traffic>,
    /// When each kind of failure was last logged.
    logged: Mutex<BTreeMap<FailureKind, Instant>>,
}

/// Failures of one kind share a line in the log.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct FailureKind {
    consequence: &'static str,
    cause: Cause,
}

/// What this broker has found out about the remote part of one of its replicas.
#[derive(Default)]
pub(crate) struct View {
    cover: Option<KnownCover>,
    /// The segments whose objects were found missing or damaged, and when.
    damaged: BTreeMap<Uuid, Instant>,
    options: Option<SeenOptions>,
    pub(crate) remote: Amount,
    pub(crate) size_computation: Duration,
    pub(crate) delete_lag: Amount,
    /// The end of the local segments that have waited as long as their topic demands before a copy.
    pub(crate) waited_below: i64,
    /// The value of `PartitionSegments::changed_at` when the leader last compared the end of its
    /// log with the remote segments.
    pub(crate) compared_at: Option<i64>,
    /// The search of a follower, with the leader epoch for which it was begun.
    pub(crate) resume: Option<(LeaderEpoch, Resume)>,
}

/// The last cover that was computed, which is reused while its basis stays the same.
#[derive(Clone)]
struct KnownCover {
    basis: CoverBasis,
    cover: Arc<Cover>,
}

/// The options of a topic.
struct SeenOptions {
    options: Arc<DynamicOptions>,
    /// The metadata offset at which this broker first saw them.
    since_offset: i64,
}

/// The search of a follower for the history with which it continues.
pub(crate) enum Resume {
    Searching,
    Found(Arc<History>),
    Failed(Instant),
}

/// All that a cover depends on, besides the leader epochs.
#[derive(Clone, PartialEq)]
struct CoverBasis {
    changed_at: i64,
    finished: usize,
    log_start: i64,
    store: Option<Uuid>,
    damaged: Vec<Uuid>,
}

pub(crate) fn name_of(partition: &Partition) -> TopicIdPartitionEntry {
    TopicIdPartitionEntry {
        name: partition.name.topic.to_string(),
        id: partition.topic_id,
        partition: partition.name.partition,
    }
}

/// Whether the topic of a partition exists and is tiered.
pub(crate) fn is_tiered_in(image: &MetadataImage, (topic, _): PartitionKey) -> bool {
    image
        .topics
        .topic_by_id(topic)
        .is_some_and(|it| image.is_tiered(&it.name))
}

impl TieredStorage {
    pub fn new(links: BrokerLinks, location: StoreLocation, store: Arc<dyn Store>) -> Arc<Self> {
        let metadata = links.metadata.clone();
        let leaders = Arc::new(LeaderConnections::new(
            ConnectionPool::new(
                links.brokers.clone(),
                format!("broker-{}-tiered", links.node),
            ),
            Arc::new(move || metadata.borrow().image.clone()),
            REQUEST_TIMEOUT,
        ));
        let transport = Transport::new(links.node, links.replicas.clone(), leaders.clone());
        let cache_dirs = links.replicas.dirs().excerpt_dirs();
        let snapshot_dir = cache_dirs.first().and_then(|it| it.path().parent());
        let (reads, waiting_reads) = mpsc::unbounded_channel();
        Arc::new(Self {
            list: SegmentList::new(
                transport,
                links.metadata.clone(),
                snapshot_dir.map(Into::into),
            ),
            links,
            location,
            objects: Objects(store),
            store_id: Mutex::default(),
            ownership: OwnerChecks::default(),
            released_before_ms: AtomicI64::default(),
            has_upload_failed: AtomicBool::default(),
            tiered_at_start: OnceLock::new(),
            leaders,
            views: Mutex::default(),
            cache: Cache::default(),
            reads,
            waiting_reads: Mutex::new(Some(waiting_reads)),
            downloads: Slots::new(),
            uploads: Slots::new(),
            transfer_buffers: Slots::new(),
            part_buffers: PartBuffers::default(),
            deletions: Slots::new(),
            fetch_rate: Throttler::default(),
            copy_rate: Throttler::default(),
            last_proof: tokio::sync::Mutex::default(),
            refused_uploads: Mutex::default(),
            searches: Semaphore::new(SEARCHES_AT_ONCE),
            traffic: Mutex::default(),
            logged: Mutex::default(),
        })
    }

    pub(crate) fn options(&self) -> Arc<EffectiveOptions> {
        self.links.options.current()
    }

    pub(crate) fn round_interval(&self) -> Duration {
        let interval_ms = self.options().config.remote_log_manager_task_interval_ms;
        Duration::from_millis(interval_ms.unsigned_abs().min(u32::MAX.into()))
    }

    pub fn metadata(&self) -> PublishedImage {
        self.links.metadata.borrow().clone()
    }

    /// Waits for the right to have a part of a segment in memory.
    pub(crate) async fn transfer_buffer(&self) -> OwnedSemaphorePermit {
        let config = &self.options().config;
        let bytes = memory::of_node(config.node_memory_bytes) / TRANSFER_MEMORY_DIVISOR;
        let fitting = i32::try_from(bytes / PART_BYTES).unwrap_or(i32::MAX);
        // Many parts that share a slow link all time out, so the minimum applies after a failure.
        let limit = if self.has_upload_failed.load(Ordering::Relaxed) {
            0
        } else {
            fitting.min(config.remote_log_manager_copier_thread_pool_size)
        };
        self.transfer_buffers
            .take(limit.max(TRANSFER_BUFFERS_MIN))
            .await
    }

    /// The copies of a replica's records. While the id of the store is unknown, those in any store.
    pub(crate) async fn cover(
        &self,
        partition: &Partition,
        freshness: Freshness,
    ) -> Result<Arc<Cover>, Fault> {
        let listed = self.list.read_for(partition.key(), freshness).await?;
        let log = partition.reader();
        if log.has_remote_part() && log.epoch_at(log.local_start().0 - 1).is_none() {
            Box::pin(self.restore_epochs(partition.key(), &listed)).await?;
        }
        // The epochs are read before the log start offset. Old epochs are dropped only after that
        // offset has risen, so in this order they always reach down to it.
        let epochs = log.epochs();
        let log_start = log.log_start_offset();
        let store = *self.store_id.lock();
        // The upload of a later round must still see the damage, to replace the copy.
        let memory = DAMAGE_MEMORY.max(3 * self.round_interval());
        let (damaged, known) = self.with_view(partition, |view| {
            view.damaged.retain(|_, at| clock::now() - *at < memory);
            (view.damaged.keys().copied().collect(), view.cover.clone())
        });
        let known = listed.with_partition(partition.key(), |segments| {
            let basis = CoverBasis {
                changed_at: segments.changed_at,
                finished: segments.finished.len(),
                log_start,
                store,
                damaged,
            };
            let known = known.filter(|it| it.basis == basis && it.cover.epochs == epochs);
            known.unwrap_or_else(|| {
                let here = segments.finished.values().filter(|it| it.is_in(store));
                let here = here.map(|it| (it, basis.damaged.contains(&it.id)));
                let cover = Arc::new(Cover::new(here, epochs, log_start));
                KnownCover { basis, cover }
            })
        })?;
        let cover = known.cover.clone();
        self.with_view(partition, |view| view.cover = Some(known));
        Ok(cover)
    }

    /// Restores the leader epochs of a log's remote part. If the file of epochs was damaged,
    /// recovery finds only those of the local batches, and the log would agree with no remote
    /// segment. It gets the epochs of the newest segment that fits its first local record.
    async fn restore_epochs(&self, key: PartitionKey, listed: &Followed) -> Result<(), Fault> {
        let partition = self.links.replicas.hosted_partition(key.0, key.1)?;
        let start = partition.reader().local_start().0;
        let next_epoch = partition
            .reader()
            .epoch_at(start)
            .map_or(i32::MAX, |it| it.0);
        let newest = listed.with_partition(key, |it| {
            let before = it
                .finished
                .values()
                .filter(|it| it.is_in(None) && it.offsets.contains(&(start - 1)));
            let with_epochs = before.filter_map(|it| Some((it.epoch_before(start)?, it)));
            let fitting = with_epochs.filter(|(epoch, _)| *epoch <= next_epoch);
            fitting
                .max_by_key(|(epoch, it)| (*epoch, it.started_ms))
                .map(|(_, it)| it.clone())
        })?;
        if let Some(segment) = newest {
            let (_, history) = self.objects.indexes(&name_of(&partition), &segment).await?;
            partition.restore_epochs(history.epochs).await?;
        }
        Ok(())
    }

    /// A metadata offset since which the options of a topic have not changed.
    pub(crate) fn options_unchanged_since(&self, partition: &Partition) -> i64 {
        let PublishedImage { image, end_offset } = self.metadata();
        let options = image
            .configs
            .options_of(&Resource::topic(&*partition.name.topic));
        let options = options.cloned().unwrap_or_default();
        self.with_view(partition, |view| {
            view.options
                .take_if(|it| !Arc::ptr_eq(&it.options, &options));
            let seen = view.options.get_or_insert(SeenOptions {
                options,
                since_offset: end_offset,
            });
            seen.since_offset
        })
    }

    /// The last cover that a job has computed.
    pub(crate) fn known_cover(&self, key: PartitionKey) -> Option<Arc<Cover>> {
        Some(self.views.lock().get(&key)?.cover.as_ref()?.cover.clone())
    }

    pub(crate) fn with_view<T>(
        &self,
        partition: &Partition,
        change: impl FnOnce(&mut View) -> T,
    ) -> T {
        change(self.views.lock().entry(partition.key()).or_default())
    }

    /// Marks a segment whose object is missing or damaged, so that covers prefer other copies.
    pub(crate) fn avoid(&self, partition: &Partition, segment: &RemoteSegment) {
        let known = self.with_view(partition, |view| {
            view.damaged.insert(segment.id, clock::now())
        });
        let start = segment.offsets.start;
        let end = segment.offsets.end;
        // Records that are still on the disk are not lost, and are copied again.
        if known.is_none() && start < partition.reader().local_start().0 {
            warn!(partition = %partition.name, start, end, "a remote segment cannot be read; see docs/operate/tiered-storage.md#when-the-store-fails");
        }
    }

    /// The record that moves a segment to another state.
    pub(crate) fn update(
        &self,
        partition: &TopicIdPartitionEntry,
        id: Uuid,
        state: i8,
    ) -> ListRecord {
        ListRecord::Update(RemoteLogSegmentMetadataUpdateRecord {
            remote_log_segment_id: RemoteLogSegmentIdEntry {
                topic_id_partition: partition.clone(),
                id,
            },
            broker_id: self.links.node,
            event_timestamp_ms: clock::wall_ms(),
            custom_metadata: None,
            remote_log_segment_state: state,
        })
    }

    /// The record that gives a copy up, unless that copy has finished before the record arrives.
    pub(crate) fn give_up(&self, partition: &TopicIdPartitionEntry, id: Uuid) -> ListRecord {
        self.delete_if(partition, id, record::IF_UNFINISHED.into())
    }

    /// The record that begins a deletion, which readers of the topic apply only under `condition`.
    pub(crate) fn delete_if(
        &self,
        partition: &TopicIdPartitionEntry,
        id: Uuid,
        condition: Bytes,
    ) -> ListRecord {
        let mut deletion = self.update(partition, id, record::DELETE_STARTED);
        if let ListRecord::Update(update) = &mut deletion {
            update.custom_metadata = Some(condition);
        }
        deletion
    }

    /// Appends any number of records about one partition to `__remote_log_metadata`.
    pub(crate) async fn record(
        &self,
        key: PartitionKey,
        records: Vec<ListRecord>,
    ) -> Result<(), Fault> {
        for records in records.chunks(APPEND_RECORDS_MAX) {
            self.append(key, records).await?;
        }
        Ok(())
    }

    /// Appends one batch of such records, and returns the state that includes it.
    pub(crate) async fn append(
        &self,
        key: PartitionKey,
        records: &[ListRecord],
    ) -> Result<Arc<Followed>, Fault> {
        let appended = self.list.append(key, records).await;
        // A copy of the cluster from before these records must be fenced soon. Even a failed append
        // may have been committed.
        self.ownership.is_renewal_due.store(true, Ordering::Relaxed);
        appended
    }

    /// A copy of what this broker has read about a partition in `__remote_log_metadata`.
    pub(crate) async fn listed_segments(
        &self,
        key: PartitionKey,
    ) -> Result<PartitionSegments, Fault> {
        let listed = self.list.read_for(key, Freshness::Loaded).await?;
        listed.with_partition(key, PartitionSegments::clone)
    }

    /// Logs a failure. In an outage all partitions fail in each round, so one line stands for all.
    pub(crate) fn report(&self, consequence: &'static str, partition: impl Display, fault: &Fault) {
        let now = clock::now();
        let store = &self.location;
        let is_due = !fault.is_expected() && {
            let mut logged = self.logged.lock();
            let cause = fault.cause();
            let kind = FailureKind { consequence, cause };
            let is_due = logged.get(&kind).is_none_or(|at| now >= *at + LOG_INTERVAL);
            logged.extend(is_due.then_some((kind, now)));
            is_due
        };
        match fault {
            _ if !is_due => debug!(%partition, "{consequence}: {fault}"),
            // These occur for a moment whenever a broker stops.
            Fault::List(_) | Fault::Unconfirmed | Fault::NoLeader => {
                warn!(%partition, "{consequence} for now: {fault}");
            }
            Fault::Owner(why) => {
                error!(%partition, "{consequence}: {store} is not used, because {why}")
            }
            // The operator has asked for that.
            Fault::ReadOnly(why @ (ReadOnly::Rehearsal | ReadOnly::Configured)) => {
                info!(%partition, "{consequence}: {store} is only read, because {why}")
            }
            Fault::ReadOnly(why) => {
                error!(%partition, "{consequence}: {store} is only read, because {why}")
            }
            Fault::Sharing(Sharing::Moved { .. }) => {
                warn!(%partition, %store, "{consequence}: {fault}");
            }
            Fault::Hole(_) if self.list.may_have_lost_records() => {
                error!(%partition, %store, "{consequence}: {fault}; if {REMOTE_LOG_METADATA_TOPIC} has lost their segments, run `barnabas tiered adopt`");
            }
            Fault::Store { .. } | Fault::Damaged { .. } | Fault::Hole(_) | Fault::Sharing(_) => {
                error!(%partition, %store, "{consequence}: {fault}");
            }
            Fault::Cache(_) | Fault::OtherBytes | Fault::Obsolete | Fault::Partition(_) => {
                error!(%partition, "{consequence}: {fault}");
            }
        }
    }

    pub(crate) fn count(&self, topic: &str, counter: Counter, amount: u64) {
        self.traffic.lock().add(topic, counter, amount);
    }

    pub fn pending_downloads(&self) -> usize {
        self.cache.jobs()
    }

    pub fn cache_stats(&self) -> CacheStats {
        self.cache.stats()
    }

    /// The segments of deleted topics whose objects this broker has yet to delete.
    pub fn lag_of_deleted_topics(&self) -> Amount {
        let list = self.list_id();
        let mut lag = Amount::default();
        for (_, view) in self
            .views
            .lock()
            .iter()
            .filter(|(key, _)| Some(key.0) == list)
        {
            lag += view.delete_lag;
        }
        lag
    }

    pub fn traffic(&self) -> Traffic {
        self.traffic.lock().clone()
    }

    /// The state of a partition as its leader sees it; `None` on a follower, and for a topic that
    /// is not tiered.
    pub fn partition_stats(&self, partition: &Partition) -> Option<PartitionStats> {
        let log = partition.reader();
        let tiering = log.config().tiering?;
        partition.check_leader(-1).ok()?;
        let cover = self.known_cover(partition.key()).unwrap_or_default();
        let log_start = log.log_start_offset();
        let mut closed = log.closed_segment_sizes();
        closed.retain(|(it, _)| {
            !tiering.is_read_only && !cover.has_copies_of(it.start.max(log_start)..it.end)
        });
        let views = self.views.lock();
        let view = views.get(&partition.key());
        let waited_below = view.map_or(0, |it| it.waited_below);
        let overdue = closed.iter().filter(|(it, _)| it.end <= waited_below);
        Some(PartitionStats {
            overdue_bytes: overdue.map(|(_, size)| size).sum(),
            remote: view.map(|it| it.remote).unwrap_or_default(),
            size_computation: view.map(|it| it.size_computation).unwrap_or_default(),
            copy_lag: closed.into_iter().map(|(_, size)| size).collect(),
            delete_lag: view.map(|it| it.delete_lag).unwrap_or_default(),
        })
    }
}
