//! Prepares the nodes of a restored cluster. The store changes its owner only after all packs were
//! read, and a node starts only after the last step, so each failure can be followed by another
//! attempt, which continues the download.
//!
//! A *cut* is a snapshot of the cluster in the backup, and *packs* hold its record batches. The
//! *founding cut* is the chosen cut, written again as the first of a new *generation* of cuts. A
//! *job* is the record of a restore, and a *rehearsal* is a restore that only reads the store.

use std::path::PathBuf;
use std::sync::Arc;

use super::directories::Directories;
use super::download::Damage;
use super::job::{Job, JobName};
use super::loading::{LoadSource, Loader};
use super::patience::Patience;
use super::plan::Layout;
use super::reading::Selection;
use super::segment_list::unused_segments;
use crate::archive::Archive;
use crate::catalog::{Catalog, FOUNDING_EPOCH};
use crate::cut::{Counters, Cut, CutId, Pack};
use crate::fault::Fault;
use barnabas_base::{DirectoryId, LeaderEpoch, NodeId, TopicId};
use barnabas_config::BrokerConfig;
use barnabas_config::options::Options;
use barnabas_log::dirs::LogDirs;
use barnabas_log::dirs::log_dir::{LockedDir, NodeIdentity};
use barnabas_log::file_cache::FileLimits;
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::restores::{REHEARSAL_LIST_ID, Restore};
use barnabas_os::disk::Disk;
use barnabas_os::{clock, random};
use barnabas_quorum::{OFFSET_GAP, found_quorum};
use barnabas_replica::manager::ReplicaManager;
use barnabas_tiered_storage::owner::{FencingToken, Owner};

/// A cluster that is about to be restored.
pub struct Founding {
    /// The chosen cut, relabelled as the first of a new generation. Its `writer` is that of the
    /// newest cut in the store, which is the process to ask whether the former cluster still runs.
    pub cut: Cut,
    pub image: Arc<MetadataImage>,
    pub layout: Layout,
    job: Job,
}

/// What the operator asks for.
pub struct Order {
    pub cut: Cut,
    pub layout: Layout,
    /// `None` keeps the former id, or gives a rehearsal a random one.
    pub cluster_id: Option<String>,
    /// The controller on which the command runs.
    pub node: NodeId,
    pub is_rehearsal: bool,
}

/// A node that has its directories, and is ready to load them.
struct NewNode {
    loader: Loader,
    directory_id: DirectoryId,
}

impl Order {
    /// Whether an interrupted job is the answer to this order, and the store still allows it.
    pub fn is_met_by(&self, job: &Job, catalog: &Catalog) -> bool {
        let former_id = (!self.is_rehearsal).then_some(&self.cut.cluster_id);
        let cluster_id = self.cluster_id.as_ref().or(former_id);
        let is_same = job.source() == Some(self.cut.name())
            && job.node == self.node
            && job.is_rehearsal == self.is_rehearsal
            && Layout::of(job) == self.layout
            && cluster_id.is_none_or(|it| *it == job.cut.cluster_id);

        // The counters of the job are beyond those of the cuts that it has seen, but maybe not
        // beyond those of a later one.
        let has_seen_all = catalog
            .cuts
            .last()
            .is_some_and(|last| last.to_string() == job.last_cut || *last == job.cut.name());
        let is_last = JobName::all_in(catalog).pop() <= Some(job.name());
        is_same && (self.is_rehearsal || (has_seen_all && is_last))
    }
}

impl Founding {
    /// Decides the founding cut and the metadata, without changing anything. `catalog` must list
    /// the whole store.
    pub async fn plan(archive: &Archive, catalog: &Catalog, order: Order) -> Result<Self, Fault> {
        let mut cut = order.cut;
        let source = cut.name();
        let last = catalog.cuts.last().copied().unwrap_or(source);
        let generation = last.id.generation + 1;
        let earlier = JobName::all_in(catalog).pop();
        let attempt = earlier
            .filter(|it| it.generation == generation)
            .map_or(0, |it| it.attempt + 1);

        // Clients that outlive the restore remember leader epochs and producer ids, also from after
        // the chosen cut. The new counters therefore start from those of the newest cut, and jump
        // far enough to pass anything that was used after it. Each later generation whose cuts are
        // unreadable has made such a jump too.
        let newest = archive.read_newest(catalog).await?.unwrap_or_default();
        let jumps = generation - newest.id.generation;
        let epoch_gap = jumps.saturating_mul(LeaderEpoch::REBUILD_GAP);
        cut.counters = Counters {
            metadata_offset: newest.counters.metadata_offset + i64::from(jumps) * OFFSET_GAP,
            leader_epoch: newest.counters.leader_epoch.saturating_add(epoch_gap),
            producer_id: newest.counters.producer_id + i64::from(jumps) * OFFSET_GAP,
        };
        cut.writer = newest.writer;
        cut.base = Pack::default();
        if order.is_rehearsal {
            cut.cluster_id = random::random_uuid().to_string();
            cut.list_id = REHEARSAL_LIST_ID;
        } else {
            cut.id = CutId {
                generation,
                epoch: FOUNDING_EPOCH,
                number: last.id.number.max(cut.id.number) + 1,
            };
            cut.list_id = TopicId(random::random_uuid());
            cut.mark_offset = 0;
            cut.mark_id = cut.list_id.0;
            cut.unused_segments = unused_segments(&cut, catalog);
        }
        if let Some(id) = order.cluster_id {
            cut.cluster_id = id;
        }
        Self::of(Job {
            id: random::random_uuid(),
            attempt,
            node: order.node,
            begun_ms: clock::wall_ms(),
            source: source.to_string(),
            last_cut: last.to_string(),
            cut,
            voters: order.layout.voters,
            brokers: order.layout.brokers,
            default_replicas: order.layout.default_replicas.try_into().unwrap_or(1),
            is_rehearsal: order.is_rehearsal,
        })
    }

    /// The cluster that a job describes.
    pub fn of(job: Job) -> Result<Self, Fault> {
        let cut = job.cut.clone();
        let restore = Restore {
            cut: cut.name().to_string(),
            epoch: LeaderEpoch(cut.counters.leader_epoch),
            metadata_offset: cut.counters.metadata_offset,
            is_rehearsal: job.is_rehearsal,
            outage_ms: cut.time_ms.saturating_sub(cut.remaining_pause_ms)..i64::MAX,
        };
        let layout = Layout::of(&job);
        let image = Arc::new(layout.image(&cut, &restore, job.begun_ms)?);
        Ok(Self {
            cut,
            image,
            layout,
            job,
        })
    }

    /// Records the job, fills the data directories of the first controller, and then transfers the
    /// store to the new cluster. Parts of this block on disk I/O.
    pub async fn execute(
        &self,
        config: &BrokerConfig,
        source: LoadSource<'_>,
    ) -> Result<Damage, Fault> {
        let LoadSource {
            archive, patience, ..
        } = source;
        let job = &self.job;
        let dirs = Directories::claim(config)?;
        if !job.is_rehearsal
            && let Err(fault) = job.record(archive).await
        {
            dirs.release_if_unused();
            return Err(fault);
        }
        let node = self.prepare_node(config, &dirs)?;

        // This reads the batches of all partitions, also those without a replica here, because
        // damage must be found before the cluster exists.
        let all = Selection::new(&self.cut, None);
        let damage = match node.load(&all, source).await {
            Err(fault) if !job.is_rehearsal => {
                job.withdraw(archive).await;
                return Err(fault);
            }
            damage => damage?,
        };
        found_quorum(
            Disk,
            dirs.of_metadata(),
            node.directory_id,
            &self.image,
            self.cut.counters.metadata_offset,
            &self.layout.voters,
        )?;
        if !job.is_rehearsal {
            let taken = self.take_store(archive, patience, &damage).await;
            // An object has vanished after it was loaded. The other replicas will lack its records,
            // so the next attempt must not keep them here.
            if taken.as_ref().is_err_and(Fault::is_loss) {
                node.loader.checkpoint.remove().await?;
            }
            taken?;
        }
        node.loader.checkpoint.remove().await?;
        dirs.release()?;
        Ok(damage)
    }

    /// Loads the replicas of a further broker while the first controller loads its own. The broker
    /// would otherwise do that when it starts.
    pub async fn join(&self, config: &BrokerConfig, source: LoadSource<'_>) -> Result<(), Fault> {
        let dirs = Directories::claim(config)?;
        let node = self.prepare_node(config, &dirs)?;
        let own = node.loader.own_logs(Selection::new(&self.cut, None));
        let archive = source.archive;
        // Only the first controller decides what is left out. The broker learns that when it starts,
        // and needs its checkpoint for that.
        let loaded = match node.load(&own, source).await {
            Err(fault) if !fault.is_loss() => return Err(fault),
            loaded => loaded.map(drop),
        };
        // Any other failure proves nothing: a job that was withdrawn can be recorded again.
        let last = self.job.check_is_last(archive, Patience::Brief).await;
        if matches!(last, Err(Fault::OtherRestore(_))) {
            return Err(Fault::Replaced);
        }
        dirs.release().and(loaded)
    }

    /// Formats the directories, or opens them as an earlier attempt at this job has left them.
    fn prepare_node(&self, config: &BrokerConfig, dirs: &Directories) -> Result<NewNode, Fault> {
        dirs.dedicate_to(&self.job)?;
        let identity = NodeIdentity {
            cluster_id: self.cut.cluster_id.clone(),
            node_id: config.node_id,
        };
        let locked = LockedDir::lock(Disk, dirs.of_metadata(), &identity)?;
        let directory_id = locked.id();
        locked.hand_over();
        let mut replicas = None;
        if config.roles.broker {
            let paths = Vec::from_iter(config.data_dirs().iter().map(PathBuf::from));
            let limits = FileLimits::of_process();
            let (dirs, mut failed) = LogDirs::open(Disk, &paths, &identity, limits);
            failed.pop().map_or(Ok(()), |it| Err(it.fault))?;
            let options = Arc::new(Options::new(config.clone()));
            let manager = Arc::new(ReplicaManager::new(NodeId(config.node_id), options, dirs));
            manager.load_logs(&self.image, &|_| false);
            replicas = Some(manager);
        }
        Ok(NewNode {
            loader: Loader::new(replicas.as_ref(), &self.image, config)?,
            directory_id,
        })
    }

    /// Makes the new cluster the owner of the store, and writes the founding cut.
    async fn take_store(
        &self,
        archive: &Archive,
        patience: Patience<'_>,
        damage: &Damage,
    ) -> Result<(), Fault> {
        let cut = &Cut {
            lost_objects: damage.objects.clone(),
            ..self.cut.clone()
        };
        let mark = FencingToken {
            topic_id: cut.list_id,
            offset: cut.mark_offset,
            id: cut.mark_id,
            written_ms: clock::wall_ms(),
        };
        // The owner changes first, which ends the cuts and deletions of the former cluster. The
        // founding cut follows; brokers load their replicas from it. Each attempt begins with the
        // check, since another restore may have replaced this one while the store was away.
        let take = || async {
            self.job.check_is_last(archive, patience).await?;
            Owner::hand_over(&archive.objects, &cut.cluster_id, cut.store_id, mark).await?;
            archive.write_cut(cut).await
        };
        patience.retry(take).await?;

        // A former cluster of an earlier release ignores the job, and could have deleted the chosen
        // cut as expired. So the packs are checked once more before the node is allowed to start.
        let left_out = cut.packs_of_lost_objects();
        let check_packs = || async {
            let catalog = archive.list_all().await?;
            let packs = Selection::new(cut, None).packs();
            let mut loaded = packs.iter().filter(|it| !left_out.contains(&it.pack.id));
            loaded.try_for_each(|it| catalog.check(&it.pack))
        };
        patience.read(archive, check_packs).await?;
        self.job.check_is_last(archive, patience).await
    }
}

impl NewNode {
    async fn load(
        &self,
        selection: &Selection<'_>,
        source: LoadSource<'_>,
    ) -> Result<Damage, Fault> {
        let loaded = self.loader.load(selection, source).await;
        // Closed logs need no recovery, whether the node starts next or the command is repeated.
        let close = |replicas: &ReplicaManager| {
            replicas.close_logs(-1);
            Ok(())
        };
        self.loader.on_replicas(close).await.and(loaded)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::restoring::{Tolerance, UNFINISHED_FILE};
    use crate::testkit::{TestBackup, cut};
    use barnabas_base::Uuid;
    use barnabas_os::testkit::TempDir;

    /// Records an attempt of controller 9 to restore a cluster without topics.
    async fn begin(backup: &TestBackup, attempt: u8) -> Founding {
        backup.write_cut(1, &[]).await;
        let mut cut = cut(2, &[]);
        cut.id.generation = 1;
        cut.cluster_id = Uuid::ONE.to_string();
        let job = Job {
            id: Uuid([attempt + 1; 16]),
            attempt: attempt.into(),
            node: NodeId(9),
            cut,
            ..Job::default()
        };
        job.record(&backup.archive).await.unwrap();
        Founding::of(job).unwrap()
    }

    async fn join(founding: &Founding, backup: &TestBackup, dir: &TempDir) -> Result<(), Fault> {
        let option = ("log.dirs".to_owned(), dir.path().display().to_string());
        let (config, _) = BrokerConfig::from_properties(&[option]).unwrap();
        let source = LoadSource {
            archive: &backup.archive,
            tolerance: Tolerance::default(),
            patience: Patience::Brief,
            progress: &|_, _| {},
        };
        Box::pin(founding.join(&config, source)).await
    }

    fn may_start(dir: &TempDir) -> bool {
        !Disk.exists(&dir.path().join(UNFINISHED_FILE))
    }

    #[tokio::test]
    async fn a_broker_that_has_joined_a_replaced_restore_starts_only_after_joining_the_new_one() {
        let backup = TestBackup::new();
        let dir = TempDir::new();
        let replaced = begin(&backup, 0).await;
        let current = begin(&backup, 1).await;
        let refusal = join(&replaced, &backup, &dir).await;
        assert!(matches!(refusal, Err(Fault::Replaced)), "{refusal:?}");
        assert!(!may_start(&dir));
        join(&current, &backup, &dir).await.unwrap();
        assert!(may_start(&dir));
    }

    #[tokio::test]
    async fn a_broker_keeps_what_it_has_loaded_for_a_job_that_is_only_withdrawn() {
        let backup = TestBackup::new();
        let dir = TempDir::new();
        let founding = begin(&backup, 0).await;
        founding.job.withdraw(&backup.archive).await;
        join(&founding, &backup, &dir).await.unwrap();
        assert!(may_start(&dir));
    }
}
