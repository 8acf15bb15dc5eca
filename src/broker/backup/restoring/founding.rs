//! Prepares the first controller of a restored cluster. The store changes only after all packs were
//! read, and the node starts only after the last step, so each failure can be followed by another
//! attempt.
//!
//! A *cut* is a snapshot of the cluster in the backup, and *packs* hold its record batches. The
//! *founding cut* is the chosen cut, written again as the first of a new *generation* of cuts. A
//! *rehearsal* is a restore that only reads the store.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::loading::Loader;
use super::plan::Layout;
use super::reading::{Progress, Selection, with_retries};
use crate::archive::Archive;
use crate::catalog::{Catalog, FOUNDING_EPOCH};
use crate::cut::{Counters, Cut, CutId, Pack};
use crate::fault::{Fault, blocking};
use barnabas_base::{LeaderEpoch, NodeId, TopicId};
use barnabas_config::BrokerConfig;
use barnabas_config::options::Options;
use barnabas_log::dirs::LogDirs;
use barnabas_log::dirs::log_dir::{LockedDir, NodeIdentity};
use barnabas_log::file_cache::FileLimits;
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::remote_segments::{RemoteLogSegmentIdEntry, RemoteLogSegmentMetadataRecord};
use barnabas_metadata::restores::{REHEARSAL_LIST_ID, Restore};
use barnabas_os::disk::{Disk, FileLock};
use barnabas_os::{clock, random};
use barnabas_quorum::{OFFSET_GAP, found_quorum};
use barnabas_replica::manager::ReplicaManager;
use barnabas_tiered_storage::objects::{BACKUP_FOLDER, parse_key};
use barnabas_tiered_storage::owner::{FencingToken, Owner};

/// A file that each data directory contains during a restore. It prevents the node from starting,
/// and allows the next attempt to empty the directory.
pub const UNFINISHED_FILE: &str = "restore-unfinished";
/// The only entry of a newly created file system, which still counts as empty.
const LOST_AND_FOUND: &str = "lost+found";

/// A cluster that is about to be restored.
pub struct Founding {
    /// The chosen cut, relabelled as the first of a new generation. Its `writer` is that of the
    /// newest cut in the store, which is the process to ask whether the former cluster still runs.
    pub cut: Cut,
    pub image: Arc<MetadataImage>,
    pub layout: Layout,
    is_rehearsal: bool,
}

impl Founding {
    /// Decides the founding cut and the metadata, without changing anything. `catalog` must list
    /// the whole store.
    pub async fn plan(
        archive: &Archive,
        catalog: &Catalog,
        mut cut: Cut,
        layout: Layout,
        cluster_id: String,
        is_rehearsal: bool,
    ) -> Result<Self, Fault> {
        // Clients that outlive the restore remember leader epochs and producer ids, also from after
        // the chosen cut. The new counters therefore start from those of the newest cut, and jump
        // far enough to pass anything that was used after it. Each later generation whose cuts are
        // unreadable has made such a jump too.
        let newest = archive.read_newest(catalog).await?.unwrap_or_default();
        let last = catalog.cuts.last().map_or(cut.id, |it| it.id);
        let jumps = 1 + last.generation - newest.id.generation;
        cut.counters = Counters {
            metadata_offset: newest.counters.metadata_offset + i64::from(jumps) * OFFSET_GAP,
            leader_epoch: newest
                .counters
                .leader_epoch
                .saturating_add(jumps.saturating_mul(LeaderEpoch::REBUILD_GAP)),
            producer_id: newest.counters.producer_id + i64::from(jumps) * OFFSET_GAP,
        };
        cut.writer = newest.writer;
        cut.base = Pack::default();
        cut.cluster_id = cluster_id;
        cut.list_id = REHEARSAL_LIST_ID;
        if !is_rehearsal {
            cut.id = CutId {
                generation: last.generation + 1,
                epoch: FOUNDING_EPOCH,
                number: last.number.max(cut.id.number) + 1,
            };
            cut.list_id = TopicId(random::random_uuid());
            cut.mark_offset = 0;
            cut.mark_id = cut.list_id.0;
            cut.unused_segments = unused_segments(&cut, catalog);
        }
        let restore = Restore {
            cut: cut.name().to_string(),
            epoch: LeaderEpoch(cut.counters.leader_epoch),
            metadata_offset: cut.counters.metadata_offset,
            is_rehearsal,
            outage_ms: cut.time_ms.saturating_sub(cut.remaining_pause_ms)..i64::MAX,
        };
        let image = Arc::new(layout.image(&cut, &restore, clock::wall_ms())?);
        Ok(Self {
            cut,
            image,
            layout,
            is_rehearsal,
        })
    }

    /// Fills the data directories of this node, and then transfers the store to the new cluster.
    /// Parts of this block on disk I/O.
    pub async fn execute(
        &self,
        archive: &Archive,
        config: BrokerConfig,
        progress: Progress<'_>,
    ) -> Result<(), Fault> {
        let cut = &self.cut;
        let dirs = check_directories(&config)?;
        let _locks: Vec<_> = dirs
            .iter()
            .map(|dir| claim(dir).map_err(|why| Fault::Disk(dir.clone(), why)))
            .collect::<Result<_, _>>()?;
        let identity = NodeIdentity {
            cluster_id: cut.cluster_id.clone(),
            node_id: config.node_id,
        };
        let locked = LockedDir::lock(Disk, &dirs[0], &identity)?;
        let directory_id = locked.id();
        locked.hand_over();
        if config.roles.broker {
            self.load_replicas(archive, config, &identity, progress)
                .await?;
        } else {
            // A controller has no replicas to load. It reads all packs anyway, so that damage is
            // found before the store changes its owner.
            let (nowhere, _) = tokio::sync::mpsc::channel(1);
            Selection::new(cut, None)
                .read(archive, nowhere, progress)
                .await?;
        }
        found_quorum(
            Disk,
            &dirs[0],
            directory_id,
            &self.image,
            cut.counters.metadata_offset,
            &self.layout.voters,
        )?;
        if !self.is_rehearsal {
            let mark = FencingToken {
                topic_id: cut.list_id,
                offset: cut.mark_offset,
                id: cut.mark_id,
                written_ms: clock::wall_ms(),
            };
            // The owner changes first, which ends the cuts and deletions of the former cluster. The
            // founding cut follows; brokers load their replicas from it.
            with_retries(|| async {
                Ok(Owner::hand_over(&archive.objects, &cut.cluster_id, cut.store_id, mark).await?)
            })
            .await?;
            with_retries(|| archive.write_cut(cut)).await?;
            // Until the transfer, the former cluster could still delete the chosen cut as expired.
            // So the packs are checked once more before the node is allowed to start.
            let catalog = with_retries(|| archive.list(BACKUP_FOLDER)).await?;
            Selection::new(cut, None).check_packs(&catalog)?;
        }
        for dir in dirs {
            let removed = Disk
                .remove_file(&dir.join(UNFINISHED_FILE))
                .and_then(|()| Disk.sync_dir(&dir));
            removed.map_err(|why| Fault::Disk(dir, why))?;
        }
        Ok(())
    }

    /// Loads the replicas of this node. It also reads the batches of all other partitions, because
    /// damage must be found before the cluster exists.
    async fn load_replicas(
        &self,
        archive: &Archive,
        config: BrokerConfig,
        identity: &NodeIdentity,
        progress: Progress<'_>,
    ) -> Result<(), Fault> {
        let paths = Vec::from_iter(config.data_dirs().iter().map(PathBuf::from));
        let (dirs, mut failed) = LogDirs::open(Disk, &paths, identity, FileLimits::of_process());
        failed.pop().map_or(Ok(()), |it| Err(it.fault))?;
        let node = NodeId(identity.node_id);
        let options = Arc::new(Options::new(config));
        let replicas = Arc::new(ReplicaManager::new(node, options.clone(), dirs));
        replicas.load_logs(&self.image, &|_| false);
        let loader = Loader::new(&replicas, &self.image, options.startup_config())?;
        loader
            .load(archive, &Selection::new(&self.cut, None), progress)
            .await?;
        blocking(move || {
            replicas.close_logs(-1);
            Ok(())
        })
        .await
    }
}

/// The remote segments in the store that the cut does not name. Other cuts may need them, so the
/// restored cluster deletes them only when the cuts of its predecessor have expired.
fn unused_segments(cut: &Cut, catalog: &Catalog) -> Vec<RemoteLogSegmentMetadataRecord> {
    let mut seen = BTreeSet::from_iter(
        cut.logs
            .iter()
            .flat_map(|it| &it.remote)
            .map(|it| it.remote_log_segment_id.id),
    );
    let unused = catalog
        .sizes
        .keys()
        .filter_map(|it| parse_key(it))
        .filter(|it| seen.insert(it.id));
    let records = unused.map(|it| RemoteLogSegmentMetadataRecord {
        remote_log_segment_id: RemoteLogSegmentIdEntry {
            topic_id_partition: it.partition,
            id: it.id,
        },
        start_offset: it.start,
        end_offset: it.start,
        event_timestamp_ms: clock::wall_ms(),
        ..Default::default()
    });
    records.collect()
}

/// Returns the data directories, that of the metadata first. Fails if one has anything but the
/// remains of a restore.
pub fn check_directories(config: &BrokerConfig) -> Result<Vec<PathBuf>, Fault> {
    let of_logs = config
        .data_dirs()
        .into_iter()
        .filter(|_| config.roles.broker);
    let mut dirs = Vec::from_iter(
        config
            .metadata_dir()
            .into_iter()
            .chain(of_logs)
            .map(|it| Disk.absolute(it.as_ref())),
    );
    let mut seen = BTreeSet::new();
    dirs.retain(|it| seen.insert(it.clone()));
    for dir in dirs
        .iter()
        .filter(|it| Disk.exists(it) && !Disk.exists(&it.join(UNFINISHED_FILE)))
    {
        let entries = Disk
            .list(dir)
            .map_err(|why| Fault::Disk(dir.clone(), why))?;
        if entries.iter().any(|it| it.name != LOST_AND_FOUND) {
            return Err(Fault::NotEmpty(dir.clone()));
        }
    }
    Ok(dirs)
}

/// Marks a directory, and removes what an earlier attempt has left. The lock keeps a second command
/// out.
fn claim(dir: &Path) -> std::io::Result<FileLock> {
    Disk.create_dir_all(dir)?;
    let lock = Disk.lock(&dir.join(UNFINISHED_FILE))?;
    Disk.sync_dir(dir)?;
    for entry in Disk
        .list(dir)?
        .iter()
        .filter(|it| it.name != UNFINISHED_FILE && it.name != LOST_AND_FOUND)
    {
        let path = dir.join(&entry.name);
        if entry.is_dir {
            Disk.remove_dir_all(&path)?
        } else {
            Disk.remove_file(&path)?
        }
    }
    Ok(lock)
}
