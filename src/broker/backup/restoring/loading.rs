//! Fills the replicas of a broker from the cut of a restore, while the broker is still fenced.
//!
//! Only partitions that have had no leader since the restore are loaded. Every replica of those
//! gets the same bytes, so whichever is elected has all records. A replica that starts after the
//! first election copies the log from its leader as usual.
//!
//! A *cut* is a snapshot of the cluster in the backup. The *copy* of a log is its saved batches.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::reading::{Batches, Progress, Selection, with_retries};
use crate::archive::Archive;
use crate::catalog::CutName;
use crate::cut::{Cut, PartitionKey, SavedLog};
use crate::fault::{Fault, blocking};
use barnabas_base::logging::info;
use barnabas_base::{LeaderEpoch, NodeId};
use barnabas_config::BrokerConfig;
use barnabas_log::remote_part::History;
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::names::REMOTE_LOG_METADATA_TOPIC;
use barnabas_metadata::remote_segments::{DELETE_STARTED, ListRecord, Origin, list_partition_of};
use barnabas_metadata::restores::Restore;
use barnabas_os::disk::Disk;
use barnabas_os::{clock, tasks};
use barnabas_protocol::records::build::BatchBuilder;
use barnabas_protocol::records::control::ControlRecord;
use barnabas_replica::manager::ReplicaManager;
use barnabas_replica::partition::Partition;
use barnabas_tiered_storage::list::state::RemoteSegment;
use barnabas_tiered_storage::owner::{TOKEN_PARTITION, token_record};

const LOGGER: &str = "barnabas::backup";

/// A file in the metadata directory. It contains the leader epoch that identifies a restore, and
/// then `loading` or `loaded`.
const STATE_FILE: &str = "restore-state";
const LOADING: &str = "loading";
const LOADED: &str = "loaded";
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);
/// The number of logs that are written concurrently. Each syncs a few files, and a disk can do many
/// syncs at once.
const THREADS: usize = 8;

/// Records that this restore uses the disks of the broker, and fails if they have logs of the
/// former cluster, which may be newer than the backup. `used_dir` is a directory that contains
/// logs.
///
/// This must run before the logs are opened, which would truncate them or set them aside.
pub async fn claim_disks(
    config: &BrokerConfig,
    restore: &Restore,
    used_dir: Option<PathBuf>,
) -> Result<(), Fault> {
    let state = StateFile::new(config, restore);
    match (state.read().await?, used_dir) {
        (Some(_), _) => Ok(()),
        (None, Some(dir)) => Err(Fault::NotEmpty(dir)),
        (None, None) => state.write(LOADING).await,
    }
}

/// Loads the replicas that await a restore, unless an earlier process has.
pub fn load_at_start<'a>(
    archive: &'a Archive,
    replicas: &'a Arc<ReplicaManager>,
    image: &'a Arc<MetadataImage>,
    config: &'a BrokerConfig,
) -> BoxFuture<'a, Result<(), Fault>> {
    Box::pin(async move {
        let loader = Loader::new(replicas, image, config)?;
        let name = CutName::parse(&loader.restore.cut).ok_or(Fault::Malformed)?;
        let cut = with_retries(|| archive.read_cut(name)).await?;
        let mut selection = Selection::new(&cut, None);
        selection
            .logs
            .retain(|it| loader.partitions.contains_key(&it.partition.key()));
        if loader.is_loaded(&selection).await? {
            return Ok(());
        }
        let logged = Mutex::new(None);
        let progress = |bytes, total_bytes| log_progress(&mut logged.lock(), bytes, total_bytes);
        loader.load(archive, &selection, &progress).await
    })
}

/// Logs the progress of a load at intervals, and at its end. `logged` is the time of the last line.
fn log_progress(logged: &mut Option<Instant>, bytes: i64, total_bytes: i64) {
    if bytes == total_bytes || logged.is_none_or(|at| clock::now() >= at + PROGRESS_INTERVAL) {
        *logged = Some(clock::now());
        info!(
            bytes,
            total_bytes, "loading the replicas of this broker from the backup"
        );
    }
}

/// How far this broker has come with one restore.
struct StateFile {
    path: PathBuf,
    prefix: String,
}

impl StateFile {
    fn new(config: &BrokerConfig, restore: &Restore) -> Self {
        Self {
            path: PathBuf::from(config.metadata_dir().unwrap_or_default()).join(STATE_FILE),
            prefix: format!("{} ", restore.epoch.0),
        }
    }

    async fn read(&self) -> Result<Option<String>, Fault> {
        let path = self.path.clone();
        let bytes = blocking(move || Ok(Disk.read(&path).unwrap_or_default())).await?;
        Ok(String::from_utf8_lossy(&bytes)
            .trim()
            .strip_prefix(&self.prefix)
            .map(str::to_owned))
    }

    async fn write(&self, stage: &str) -> Result<(), Fault> {
        let path = self.path.clone();
        let text = format!("{}{stage}\n", self.prefix);
        blocking(move || {
            Disk.write_atomically(&path, text.as_bytes())
                .map_err(|why| Fault::Disk(path, why))
        })
        .await
    }
}

/// Writes the records of a cut into those replicas of one broker that await a restore.
pub(super) struct Loader {
    replicas: Arc<ReplicaManager>,
    image: Arc<MetadataImage>,
    restore: Restore,
    partitions: BTreeMap<PartitionKey, Arc<Partition>>,
    state: StateFile,
}

impl Loader {
    pub(super) fn new(
        replicas: &Arc<ReplicaManager>,
        image: &Arc<MetadataImage>,
        config: &BrokerConfig,
    ) -> Result<Self, Fault> {
        let restore = image.restore().ok_or(Fault::Malformed)?;
        let mut partitions = BTreeMap::new();
        for assigned in image
            .partitions_on_broker(NodeId(config.node_id))
            .filter(|it| restore.awaits_leader(it.registration))
        {
            let topic = assigned.topic;
            let index = assigned.index;

            partitions.insert(
                (topic.id, index),
                replicas.hosted_partition(topic.id, index)?,
            );
        }
        let state = StateFile::new(config, &restore);
        Ok(Self {
            replicas: replicas.clone(),
            image: image.clone(),
            restore,
            partitions,
            state,
        })
    }

    /// Whether an earlier process has finished the load, and each log still reaches its saved end.
    async fn is_loaded(&self, selection: &Selection<'_>) -> Result<bool, Fault> {
        let is_whole =
            |it: &&SavedLog| self.partitions[&it.partition.key()].high_watermark() >= it.copy.end;
        Ok(self.state.read().await?.is_some_and(|it| it == LOADED)
            && selection.logs.iter().all(is_whole))
    }

    /// Empties the replicas, appends their saved batches, aborts open transactions and syncs.
    pub(super) async fn load(
        &self,
        archive: &Archive,
        selection: &Selection<'_>,
        progress: Progress<'_>,
    ) -> Result<(), Fault> {
        // The state becomes `loaded` only after all logs are synced. After a crash before that, the
        // next start empties the logs and loads them again.
        self.state.write(LOADING).await?;
        let replicas = self.replicas.clone();
        let _ = tasks::spawn_blocking(move || replicas.dirs().sync_new_logs()).await;
        let logs = BTreeMap::from_iter(selection.logs.iter().map(|it| (it.partition.key(), *it)));
        let histories = self
            .partitions
            .keys()
            .map(|key| (*key, history_of(logs.get(key).copied())))
            .collect();
        self.for_each(histories, |partition, history| {
            Ok(partition.begin_restore(history)?)
        })
        .await?;

        let append: fn(&Partition, &Vec<Bytes>) -> _ = |partition, all| {
            all.iter()
                .try_for_each(|it| Ok(partition.append_restored(it, None)?))
        };
        let (sender, mut receiver) = mpsc::channel::<Batches>(1);
        let write = async {
            while let Some(batches) = receiver.recv().await {
                let mut by_log = BTreeMap::<_, Vec<_>>::new();
                for (at, bytes) in batches {
                    by_log
                        .entry(selection.logs[at].partition.key())
                        .or_default()
                        .push(bytes);
                }
                self.for_each(by_log, append).await?;
            }
            Ok(())
        };
        tokio::try_join!(selection.read(archive, sender, progress), write)?;
        self.for_each(self.list_of_segments(selection.cut), append)
            .await?;

        let ending = |key| Ending {
            end: logs.get(key).map_or(0, |it| it.copy.end),
            last_epoch: logs.get(key).map_or(-1, |it| it.copy.last_epoch),
            epoch: self.restore.epoch,
            time_ms: selection.cut.time_ms,
        };
        let endings = self
            .partitions
            .keys()
            .map(|key| (*key, ending(key)))
            .collect();
        self.for_each(endings, |partition, ending| {
            partition.append_restored(&ending.batches(partition).into(), None)?;
            Ok(partition.finish_restore()?)
        })
        .await?;
        let replicas = self.replicas.clone();
        blocking(move || Ok(replicas.checkpoint_restored_logs()?)).await?;
        self.state.write(LOADED).await
    }

    /// Runs `work` on several threads for each item whose partition this broker loads, and ignores
    /// the other items.
    async fn for_each<T: Send + Sync + 'static>(
        &self,
        items: BTreeMap<PartitionKey, T>,
        work: fn(&Partition, &T) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        let items = Vec::from_iter(
            items
                .into_iter()
                .filter_map(|(key, it)| Some((self.partitions.get(&key)?.clone(), it))),
        );
        blocking(move || {
            let result = Mutex::new(Ok(()));
            tasks::for_each_on_threads(
                &items,
                || THREADS,
                |(partition, item)| {
                    if let Err(fault) = work(partition, item) {
                        *result.lock() = Err(fault);
                    }
                },
            );
            result.into_inner()
        })
        .await
    }

    /// Builds the content of `__remote_log_metadata`: the marker record by which the store
    /// identifies its new owner, and the records of the remote segments. Times and ids come from
    /// the cut, so all replicas build the same bytes.
    fn list_of_segments(&self, cut: &Cut) -> BTreeMap<PartitionKey, Vec<Bytes>> {
        let Some(list) = self.image.topics.topic_by_name(REMOTE_LOG_METADATA_TOPIC) else {
            return BTreeMap::new();
        };
        let mut mark = token_record(list.id, list.id.0, NodeId(-1), "");
        if let ListRecord::Update(it) = &mut mark {
            it.event_timestamp_ms = cut.time_ms;
        }
        let mut records = vec![(TOKEN_PARTITION, mark)];
        let origin = Origin {
            store: cut.store_id,
            metadata_offset: self.restore.metadata_offset,
        };
        let used = cut
            .logs
            .iter()
            .flat_map(|it| &it.remote)
            .map(|it| (it, true));
        for (record, is_used) in used.chain(cut.unused_segments.iter().map(|it| (it, false))) {
            let name = &record.remote_log_segment_id.topic_id_partition;
            for mut record in RemoteSegment::from_record(record)
                .into_iter()
                .flat_map(|it| it.adoption(name, origin))
            {
                if !is_used && let ListRecord::Update(it) = &mut record {
                    it.remote_log_segment_state = DELETE_STARTED;
                }
                records.push((list_partition_of(name.key(), list.partitions.len()), record));
            }
        }
        let mut all = BTreeMap::<_, Vec<Bytes>>::new();
        for (index, record) in records {
            let batches = all.entry((list.id, index)).or_default();
            let mut batch = BatchBuilder::new((batches.len() as u64).cast_signed())
                .leader_epoch(self.restore.epoch.0);
            batch.append(cut.time_ms, None, Some(&record.encode()), &[]);
            batches.push(built(batch).into());
        }
        all
    }
}

/// The state of a log before its first loaded batch. It has no producers, because they must all
/// restart after a restore, and remote segments contain no open transaction.
fn history_of(log: Option<&SavedLog>) -> History {
    let (log_start, end_offset, epochs) = log
        .map(|it| (it.log_start, it.copy.start, it.epochs()))
        .unwrap_or_default();
    let mut history = History {
        log_start,
        end_offset,
        epochs,
        producers: Vec::new(),
    };
    history.forget_producers();
    history
}

/// What follows the saved batches of a log.
pub(super) struct Ending {
    pub(super) end: i64,
    pub(super) last_epoch: i32,
    /// The leader epoch and the time of the markers.
    pub(super) epoch: LeaderEpoch,
    pub(super) time_ms: i64,
}

impl Ending {
    /// The batches that end a restored log. If compaction has removed its last records, an empty
    /// batch restores the end offset, so that no offset is used twice. Then a marker aborts each
    /// open transaction.
    pub(super) fn batches(&self, partition: &Partition) -> Vec<u8> {
        let log_end = partition.reader().log_end_offset();
        let mut bytes = Vec::new();
        if log_end < self.end {
            let latest = partition.reader().latest_epoch().map_or(-1, |it| it.0);
            bytes =
                built(BatchBuilder::new(self.end - 1).leader_epoch(self.last_epoch.max(latest)));
        }
        let mut open = partition.with_log(|log| log.open_transactions_below(i64::MAX));
        // Every replica appends these markers by itself, so their order must be the same
        // everywhere.
        open.sort_by_key(|it| it.producer_id);
        for (it, offset) in open.into_iter().zip(log_end.max(self.end)..) {
            let abort = ControlRecord::EndTransaction {
                committed: false,
                coordinator_epoch: it.coordinator_epoch.max(0),
            };
            let batch = BatchBuilder::new(offset)
                .leader_epoch(self.epoch.0)
                .producer(it.producer_id, it.epoch, -1);
            let mut batch = batch.transactional().control();
            batch.append(self.time_ms, Some(&abort.key()), Some(&abort.value()), &[]);
            bytes.extend(built(batch));
        }
        bytes
    }
}

fn built(batch: BatchBuilder) -> Vec<u8> {
    batch
        .build()
        .expect("building a batch in memory never fails")
}
