//! Starts the backup of a broker, and lets a broker of a restored cluster load its replicas.
//!
//! A *cut* is one saved state of the cluster in the backup, from which it can be restored.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use super::fault::Fault;
use super::parts::NodeParts;
use super::preflight::has_partitions;
use barnabas_api_common::context::BrokerServices;
use barnabas_backup::restoring::{check_late_start, claim_disks, load_at_start};
use barnabas_backup::{Archive, Backup, Key};
use barnabas_base::logging::warn;
use barnabas_config::BrokerConfig;
use barnabas_metadata::image::MetadataImage;
use barnabas_os::{clock, tasks};
use barnabas_replica::manager::ReplicaManager;
use barnabas_tiered_storage::TieredStorage;

const LOGGER: &str = "barnabas::server::backup";

/// The time limit for looking for a backup, so that an unreachable store does not keep a new
/// cluster from starting.
const LIST_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Fails if the options ask for a backup, but lack its store or its key.
pub(super) fn check_options(config: &BrokerConfig) -> Result<(), String> {
    if !config.backup_enable || !config.roles.broker {
        return Ok(());
    }
    if config.remote_store().is_none() {
        return Err(
            "backup.enable=true needs a store: set remote.log.storage.url, and do not set \
                    remote.log.storage.system.enable to false"
                .to_owned(),
        );
    }
    Key::read(config).map(drop).map_err(|why| why.to_string())
}

/// The backup in the object store of tiered storage, with its key.
fn archive(node: &NodeParts, tiered: &TieredStorage) -> Result<Archive, String> {
    let key = Key::read(node.options.startup_config()).map_err(|why| why.to_string())?;
    Ok(Archive {
        objects: tiered.objects.clone(),
        key: Arc::new(key),
    })
}

/// Refuses to start a broker that joins a restored cluster with the disks of the former one.
pub(super) async fn check_disks(node: &NodeParts, image: &MetadataImage) -> Result<(), Fault> {
    if image.restore_awaiting(node.id).is_none() {
        return Ok(());
    }
    let config = node.options.startup_config();
    let dirs = Vec::from_iter(config.data_dirs().iter().map(PathBuf::from));
    let used = tasks::spawn_blocking(move || dirs.into_iter().find(|it| has_partitions(it))).await;
    let used =
        used.map_err(|_| Fault::Option("listing the logs crashed, which is a bug".to_owned()))?;
    claim_disks(config, image, used).await.map_err(|why| {
        Fault::Option(format!(
            "this broker cannot join a cluster that was restored from its backup: {why}. Then start it \
             without another restore"
        ))
    })
}

/// Refuses to start an empty cluster whose store already has a backup, as happens after all disks
/// were wiped. The cluster would accept writes that it cannot back up, and give the ids of the
/// saved schemas to other schemas.
pub(super) async fn check_new_cluster(
    node: &NodeParts,
    tiered: Option<&TieredStorage>,
    image: &MetadataImage,
) -> Result<(), Fault> {
    let is_new =
        node.options.startup_config().backup_enable && image.topics.iter().next().is_none();
    let Some(tiered) = tiered.filter(|it| is_new && !it.is_read_only()) else {
        return Ok(());
    };
    // This needs no key, which may have been lost together with the disks.
    let has_cuts = Archive::has_cuts(&tiered.objects);
    let Ok(Ok(has_cuts)) = clock::timeout(LIST_TIMEOUT, has_cuts).await else {
        warn!(
            "this cluster starts empty, and cannot check whether its store has a backup to restore"
        );
        return Ok(());
    };
    if !has_cuts {
        return Ok(());
    }
    // Another broker of this cluster may have been quicker, and written the first cut. Its topic
    // `__remote_log_metadata` was committed before that. So the backup is that of another cluster
    // only if there is still no topic once this node has caught up with the controller's committed
    // offset.
    let mut committed = None;
    let mut is_logged = false;
    loop {
        let metadata = node.quorum.image().borrow().clone();
        if metadata.image.topics.iter().next().is_some() {
            return Ok(());
        }
        if committed.is_some_and(|it| metadata.end_offset >= it) {
            return Err(Fault::Option(
                barnabas_backup::Fault::OtherCluster.to_string(),
            ));
        }
        if committed.is_none() {
            committed = Box::pin(tiered.committed_offset()).await;
        }
        if committed.is_none() && !std::mem::replace(&mut is_logged, true) {
            warn!(
                "waiting for the active controller, to learn whether the backup in the store is that of this cluster"
            );
        }
        clock::sleep(POLL_INTERVAL).await;
    }
}

/// Loads the records of restored replicas from the backup. Any failure ends the start of the node,
/// because a replica without its records would be elected and begin an empty log.
pub(super) async fn load_restored_replicas(
    node: &NodeParts,
    tiered: Option<&TieredStorage>,
    replicas: &Arc<ReplicaManager>,
    image: &Arc<MetadataImage>,
) -> Result<(), Fault> {
    let Some(restore) = image.restore() else {
        return Ok(());
    };
    let config = node.options.startup_config();
    let load = async {
        if image.restore_awaiting(node.id).is_none() {
            let Some(archive) = tiered.and_then(|it| archive(node, it).ok()) else {
                return Ok(());
            };
            let checked = Box::pin(check_late_start(&archive, &restore, config));
            return checked.await.map_err(|why| why.to_string());
        }
        let tiered = tiered.ok_or("remote.log.storage.url is not set")?;
        if !config.backup_enable && !tiered.is_read_only() {
            return Err(barnabas_backup::Fault::SwitchedOff.to_string());
        }
        let archive = archive(node, tiered)?;
        let loaded = load_at_start(&archive, replicas, image, config);
        loaded.await.map_err(|why| why.to_string())
    };
    load.await.map_err(|why| {
        Fault::Option(format!(
            "this broker of a restored cluster cannot load its replicas: {why}"
        ))
    })
}

/// Starts taking backups, unless they are disabled or the store is read-only.
pub(super) fn start(
    node: &NodeParts,
    tiered: &Arc<TieredStorage>,
    services: &BrokerServices,
) -> Option<Arc<Backup>> {
    if !node.options.startup_config().backup_enable || tiered.is_read_only() {
        return None;
    }
    // `unusable_options` has reported a key that cannot be read.
    let archive = archive(node, tiered).ok()?;
    Some(Backup::start(
        tiered.clone(),
        archive,
        services.transactions.clone(),
        &node.tasks,
    ))
}
