//! Fills the replicas of a broker from the cut of a restore, while the broker is still fenced.
//!
//! Only partitions that have had no leader since the restore are loaded. Every replica of those
//! gets the same bytes, so whichever is elected has all records. A replica that starts after the
//! first election copies the log from its leader as usual.
//!
//! A *cut* is a snapshot of the cluster in the backup. The *copy* of a log is its saved batches.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::checkpoint::{Checkpoint, CheckpointFile, NO_REPLICA};
use super::download::{Damage, Part, Piece, Tolerance};
use super::markers::{Ending, abort_across_gap};
use super::patience::Patience;
use super::reading::{Progress, Selection};
use super::segment_list::batches_of_list;
use crate::archive::Archive;
use crate::catalog::CutName;
use crate::cut::{PartitionKey, SavedLog};
use crate::fault::{Fault, blocking};
use barnabas_base::logging::{info, warn};
use barnabas_base::{LeaderEpoch, NodeId};
use barnabas_config::BrokerConfig;
use barnabas_log::remote_part::History;
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::names::REMOTE_LOG_METADATA_TOPIC;
use barnabas_metadata::restores::Restore;
use barnabas_os::disk::Disk;
use barnabas_os::{clock, tasks};
use barnabas_protocol::records::copies::bytes_below;
use barnabas_replica::manager::ReplicaManager;
use barnabas_replica::partition::Partition;

const LOGGER: &str = "barnabas::backup";

/// A file in the metadata directory. It contains the leader epoch of a restore, `loading` or
/// `loaded`, and the id of the restore, which a file of version 0.6.0 lacks.
const STATE_FILE: &str = "restore-state";
const LOADING: &str = "loading";
const LOADED: &str = "loaded";
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);
const WARNING_INTERVAL: Duration = Duration::from_secs(60);
/// A checkpoint is written after this many bytes, or after a hundredth of the download.
const CHECKPOINT_BYTES_MAX: i64 = 256 << 20;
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
    image: &MetadataImage,
    used_dir: Option<PathBuf>,
) -> Result<(), Fault> {
    let state = StateFile::new(config, image)?;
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
        let warned = Mutex::new(None);
        let warn_of = |fault: &Fault| {
            if is_due(&warned, WARNING_INTERVAL) {
                warn!("waiting for the store, to load the replicas of this broker: {fault}");
            }
        };
        let logged = Mutex::new(None);
        let progress = |bytes, total_bytes| {
            if is_due(&logged, PROGRESS_INTERVAL) || bytes == total_bytes {
                info!(
                    bytes,
                    total_bytes, "loading the replicas of this broker from the backup"
                );
            }
        };
        let patience = Patience::Unlimited(&warn_of);
        let loader = Loader::new(Some(replicas), image, config)?;
        let name = CutName::parse(&loader.restore.cut).ok_or(Fault::Malformed)?;
        let cut = patience.read(archive, || archive.read_cut(name)).await?;
        let selection = loader.own_logs(Selection::new(&cut, None));
        if let Some(checkpoint) = loader.checkpoint.read().await {
            checkpoint.check_agrees_with(&cut)?;
        }
        if loader.is_loaded(&selection).await? {
            return loader.checkpoint.remove().await;
        }
        let source = LoadSource {
            archive,
            tolerance: Tolerance {
                known: cut.lost_objects.iter().cloned().collect(),
                accepts_more: false,
            },
            patience,
            progress: &progress,
        };
        loader.load(&selection, source).await?;
        loader.checkpoint.remove().await
    })
}

/// Deals with the checkpoint of a broker that has joined a restore, but starts so late that all its
/// partitions have had a leader. It copies what it lacks from those, but must not have more.
pub async fn check_late_start(
    archive: &Archive,
    restore: &Restore,
    config: &BrokerConfig,
) -> Result<(), Fault> {
    let file = CheckpointFile::in_dir(config.metadata_dir().unwrap_or_default().as_ref());
    let Some(checkpoint) = file.read().await else {
        return Ok(());
    };
    // The cut may have expired, and a broker needs no store to follow its leaders.
    if let Some(name) = CutName::parse(&restore.cut)
        && let Ok(cut) = archive.read_cut(name).await
    {
        checkpoint.check_agrees_with(&cut)?;
    }
    file.remove().await
}

/// Whether an interval has passed since this function last returned `true` for `last`.
fn is_due(last: &Mutex<Option<Instant>>, interval: Duration) -> bool {
    let mut last = last.lock();
    let is_due = last.is_none_or(|at| clock::now() >= at + interval);
    if is_due {
        *last = Some(clock::now());
    }
    is_due
}

/// Where a load gets its records, and how it deals with trouble.
pub struct LoadSource<'a> {
    pub archive: &'a Archive,
    pub tolerance: Tolerance,
    pub patience: Patience<'a>,
    pub progress: Progress<'a>,
}

impl LoadSource<'_> {
    /// Whether one of the objects that an earlier attempt has left out is back, and wanted.
    async fn can_read_any(&self, keys: &[String]) -> Result<bool, Fault> {
        for key in keys {
            let content = self.tolerance.read(self.archive, key, self.patience);
            if content.await?.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// How far this broker has come with one restore.
struct StateFile {
    path: PathBuf,
    epoch: String,
    /// The topic id of `__remote_log_metadata`, which each restore chooses anew. Two attempts from
    /// different cuts can have the same leader epoch, and a broker may have loaded its replicas for
    /// one that was given up.
    restore_id: String,
}

impl StateFile {
    fn new(config: &BrokerConfig, image: &MetadataImage) -> Result<Self, Fault> {
        let restore = image.restore().ok_or(Fault::Malformed)?;
        let list_id = image.topics.topic_id(REMOTE_LOG_METADATA_TOPIC);
        Ok(Self {
            path: PathBuf::from(config.metadata_dir().unwrap_or_default()).join(STATE_FILE),
            epoch: restore.epoch.0.to_string(),
            restore_id: list_id.unwrap_or_default().0.to_string(),
        })
    }

    /// The stage, if the file is about this restore.
    async fn read(&self) -> Result<Option<String>, Fault> {
        let path = self.path.clone();
        let bytes = blocking(move || Ok(Disk.read(&path).unwrap_or_default())).await?;
        let text = String::from_utf8_lossy(&bytes);
        let mut words = text.split_whitespace();
        let has_epoch = words.next() == Some(&self.epoch);
        let stage = words.next().map(str::to_owned);
        let has_id = words.next().is_none_or(|it| it == self.restore_id);
        Ok(stage.filter(|_| has_epoch && has_id))
    }

    async fn write(&self, stage: &str) -> Result<(), Fault> {
        let path = self.path.clone();
        let text = format!("{} {stage} {}\n", self.epoch, self.restore_id);
        blocking(move || {
            Disk.write_atomically(&path, text.as_bytes())
                .map_err(|why| Fault::Disk(path, why))
        })
        .await
    }
}

/// Writes the records of a cut into those replicas of one broker that await a restore.
pub(super) struct Loader {
    /// `None` on a node that is only a controller.
    replicas: Option<Arc<ReplicaManager>>,
    image: Arc<MetadataImage>,
    restore: Restore,
    partitions: BTreeMap<PartitionKey, Arc<Partition>>,
    state: StateFile,
    pub(super) checkpoint: CheckpointFile,
}

/// What is appended to a log next.
enum Addition {
    Batches {
        batches: Bytes,
        /// The start of the last lost range before them.
        last_gap: Option<i64>,
    },
    /// The backup has lost the records at these offsets.
    Loss { offsets: Range<i64>, time_ms: i64 },
}

impl Loader {
    pub(super) fn new(
        replicas: Option<&Arc<ReplicaManager>>,
        image: &Arc<MetadataImage>,
        config: &BrokerConfig,
    ) -> Result<Self, Fault> {
        let restore = image.restore().ok_or(Fault::Malformed)?;
        let mut partitions = BTreeMap::new();
        if let Some(replicas) = replicas {
            let assigned = image.partitions_on_broker(NodeId(config.node_id));
            for it in assigned.filter(|it| restore.awaits_leader(it.registration)) {
                let partition = replicas.hosted_partition(it.topic.id, it.index)?;
                partitions.insert((it.topic.id, it.index), partition);
            }
        }
        let metadata_dir = config.metadata_dir().unwrap_or_default();
        Ok(Self {
            replicas: replicas.cloned(),
            image: image.clone(),
            state: StateFile::new(config, image)?,
            checkpoint: CheckpointFile::in_dir(metadata_dir.as_ref()),
            restore,
            partitions,
        })
    }

    /// The part of a selection that this broker has replicas of.
    pub(super) fn own_logs<'a>(&self, mut selection: Selection<'a>) -> Selection<'a> {
        let is_own = |it: &&SavedLog| self.partitions.contains_key(&it.partition.key());
        selection.logs.retain(is_own);
        selection
    }

    /// Whether an earlier process has finished the load, and each log still reaches its saved end.
    async fn is_loaded(&self, selection: &Selection<'_>) -> Result<bool, Fault> {
        let is_whole =
            |it: &&SavedLog| self.partitions[&it.partition.key()].high_watermark() >= it.copy.end;
        Ok(self.state.read().await?.is_some_and(|it| it == LOADED)
            && selection.logs.iter().all(is_whole))
    }

    /// Appends the saved batches to the replicas, aborts open transactions and syncs. It continues
    /// at the checkpoint of an earlier attempt, and leaves one behind. Selected logs that have no
    /// replica here are only checked.
    pub(super) async fn load(
        &self,
        selection: &Selection<'_>,
        source: LoadSource<'_>,
    ) -> Result<Damage, Fault> {
        // The state becomes `loaded` only after all logs are synced.
        self.state.write(LOADING).await?;
        let mut checkpoint = self.prepare(selection, &source).await?;
        let mut download = checkpoint.rest(selection);
        download.patience = source.patience;
        download.tolerance = source.tolerance;
        let lost = checkpoint.damage.objects.iter().cloned();
        download.tolerance.known.extend(lost);

        let (sender, mut receiver) = mpsc::channel::<Part>(1);
        let checkpoint_bytes = CHECKPOINT_BYTES_MAX.min(selection.bytes() / 100);
        let write = async {
            let mut new_bytes = 0;
            let mut last_gaps = checkpoint.damage.last_gaps(selection);
            while let Some(part) = receiver.recv().await {
                self.append(selection, &part.pieces, &mut last_gaps).await?;
                checkpoint.add(selection, &part);
                new_bytes += part.bytes;
                if new_bytes > checkpoint_bytes {
                    self.save(&mut checkpoint).await?;
                    new_bytes = 0;
                }
            }
            Ok(())
        };
        // After a failed download, what has arrived is still written, for the next attempt.
        let read = download.run(source.archive, sender, source.progress);
        let (read, ()) = tokio::try_join!(async { Ok::<_, Fault>(read.await) }, write)?;
        self.save(&mut checkpoint).await?;
        read?;
        self.finish(selection).await?;
        self.state.write(LOADED).await?;
        Ok(checkpoint.damage)
    }

    /// Finds out where to continue, and empties the logs that have no records of this restore.
    async fn prepare(
        &self,
        selection: &Selection<'_>,
        source: &LoadSource<'_>,
    ) -> Result<Checkpoint, Fault> {
        let restore = format!("{} {}", self.restore.cut, self.state.restore_id);
        let mut checkpoint = Checkpoint::at_start(restore, selection);
        let earlier = self.checkpoint.read().await;
        let mut earlier = earlier.filter(|it| checkpoint.can_follow(it, &source.tolerance));
        if let Some(checkpoint) = &earlier
            && source.can_read_any(&checkpoint.damage.objects).await?
        {
            earlier = None;
        }
        let is_resumed = earlier.is_some();
        match earlier {
            Some(earlier) => checkpoint.follow(earlier, selection, &|key| self.log_end(key)),
            None => self.checkpoint.remove().await?,
        }
        let logs = logs_by_key(selection);
        let mut histories = BTreeMap::new();
        for key in self.partitions.keys() {
            let log = logs.get(key).copied();
            let has_records = log.is_some_and(|it| self.log_end(*key) > it.copy.start);
            if !is_resumed || !has_records {
                histories.insert(*key, history_of(log));
            }
        }
        self.on_replicas(|it| {
            it.dirs().sync_new_logs();
            Ok(())
        })
        .await?;
        self.for_each(histories, |partition, history| {
            Ok(partition.begin_restore(history)?)
        })
        .await?;
        self.on_replicas(|it| Ok(it.checkpoint_restored_logs()?))
            .await?;
        self.save(&mut checkpoint).await?;
        Ok(checkpoint)
    }

    fn log_end(&self, key: PartitionKey) -> i64 {
        let partition = self.partitions.get(&key);
        partition.map_or(NO_REPLICA, |it| it.reader().log_end_offset())
    }

    async fn save(&self, checkpoint: &mut Checkpoint) -> Result<(), Fault> {
        for log in &mut checkpoint.logs {
            log.log_end = self.log_end(log.key());
        }
        self.checkpoint.write(checkpoint).await
    }

    /// `last_gaps` has the start of the last lost range of each selected log.
    async fn append(
        &self,
        selection: &Selection<'_>,
        pieces: &[Piece],
        last_gaps: &mut [Option<i64>],
    ) -> Result<(), Fault> {
        let mut by_log = BTreeMap::<_, Vec<_>>::new();
        for piece in pieces {
            let addition = if let Some(batches) = piece.batches.clone() {
                let last_gap = last_gaps[piece.log];
                Addition::Batches { batches, last_gap }
            } else {
                last_gaps[piece.log] = Some(piece.offsets.start);
                Addition::Loss {
                    offsets: piece.offsets.clone(),
                    time_ms: selection.cut.time_ms,
                }
            };
            let key = selection.logs[piece.log].partition.key();
            by_log.entry(key).or_default().push(addition);
        }
        self.for_each(by_log, |partition, additions| {
            additions.iter().try_for_each(|it| it.append_to(partition))
        })
        .await
    }

    /// Adds what follows the saved batches, and makes the logs durable.
    async fn finish(&self, selection: &Selection<'_>) -> Result<(), Fault> {
        let list = batches_of_list(selection.cut, &self.image, &self.restore);
        self.for_each(list, |partition, all| {
            all.iter()
                .try_for_each(|it| Ok(partition.append_restored(it, None)?))
        })
        .await?;
        let logs = logs_by_key(selection);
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
        self.on_replicas(|it| Ok(it.checkpoint_restored_logs()?))
            .await
    }

    /// Runs work that waits for a disk, unless this node has no replicas.
    pub(super) async fn on_replicas(
        &self,
        work: fn(&ReplicaManager) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        let replicas = self.replicas.clone();
        blocking(move || replicas.as_deref().map_or(Ok(()), work)).await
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
}

impl Addition {
    /// Appends as much of this as the log lacks. An interrupted attempt may have got further than
    /// its last checkpoint.
    fn append_to(&self, partition: &Partition) -> Result<(), Fault> {
        let log_end = partition.reader().log_end_offset();
        let batches = match self {
            Self::Batches { batches, last_gap } => {
                let new = batches.slice(bytes_below(batches, log_end)..);
                abort_across_gap(partition, *last_gap, new)
            }
            Self::Loss { offsets, time_ms } => {
                let free = offsets.start.max(log_end)..offsets.end;
                let epoch = partition.reader().latest_epoch().unwrap_or(LeaderEpoch(-1));
                partition
                    .with_log(|log| log.abort_markers(free, epoch, *time_ms))
                    .into()
            }
        };
        Ok(partition.append_restored(&batches, None)?)
    }
}

fn logs_by_key<'a>(selection: &Selection<'a>) -> BTreeMap<PartitionKey, &'a SavedLog> {
    let logs = selection.logs.iter();
    logs.map(|it| (it.partition.key(), *it)).collect()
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
