//! Deletes the remote segments of a cluster that is reset or ends, which no node would do later.
//!
//! The owner is an object in the store that names the cluster that uses it. It lists the places of
//! that cluster's brokers: fingerprints of their metadata directories, which distinguish the data
//! from a copy of it. To release a store is to make it usable for the next cluster.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;

use super::data_dir::DataDir;
use barnabas_config::BrokerConfig;
use barnabas_config::remote_store::StoreLocation;
use barnabas_os::disk::{Disk, File, OpenMode};
use barnabas_os::{clock, tasks};
use barnabas_tiered_storage::fault::Fault;
use barnabas_tiered_storage::objects::{MANIFEST, MANIFEST_BYTES_MAX, Objects};
use barnabas_tiered_storage::owner::{Clusters, Fingerprint};
use barnabas_tiered_storage::owner::{OWNER_KEY, Owner, Usage};
use barnabas_tiered_storage::store;

/// The time limit of one operation on the store.
const TIME_MAX: Duration = Duration::from_secs(10);
/// How long to wait for the owner to list any place. After an upgrade or a take-over, the brokers
/// add their places only in their next periodic round.
const ROUND_MAX: Duration = Duration::from_secs(32);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

const SHARED: &str = "a copy of this data, or its original, may need the remote store. If none does, run \
    `barnabas tiered take-over`; otherwise set remote.log.storage.read.only=true, or use another store";
const MOVED: &str = "its directory was moved or unmounted; put it back, or delete it";

/// Why the next cluster could not use a store.
#[derive(Debug, thiserror::Error)]
pub(crate) enum StoreFault {
    #[error("{SHARED}")]
    Shared,
    #[error("the remote store cannot be emptied: {0}")]
    Failed(String),
}

/// A store to which the cluster may write.
pub(super) struct Store {
    location: StoreLocation,
    config: BrokerConfig,
    cluster_id: String,
    /// With a given id, the store may be that of a real cluster, so its objects stay.
    has_random_id: bool,
    /// The places of the brokers that this process has run since the store was last released. They
    /// show whether the owner was written by this data, and not by a copy of it or by its original.
    places: Vec<Fingerprint>,
    /// The open directory that contains the owner of a local store. It distinguishes a store that
    /// was moved, whose owner may return and lock the next cluster out, from one that a test has
    /// emptied.
    owner_dir: Option<Arc<File>>,
    /// Whether the cluster may have had a tiered topic since the store was last released.
    pub(super) is_used: bool,
}

impl Store {
    pub(super) fn of(config: &BrokerConfig, data: &DataDir) -> Option<Self> {
        Some(Self {
            location: config
                .remote_store()
                .filter(|_| !config.remote_log_storage_read_only)?,
            config: config.clone(),
            cluster_id: data.cluster_id(),
            has_random_id: data.has_random_id(),
            places: Vec::new(),
            owner_dir: None,
            is_used: false,
        })
    }

    /// Records the place of a broker, and opens `owner_dir`. It must be called before the data of
    /// the broker is removed.
    pub(super) async fn add_broker(&mut self, config: &BrokerConfig) {
        if let Some(directory) = config.metadata_dir() {
            let find = move || Fingerprint::find(directory.as_ref(), "").ok();
            self.places
                .extend(tasks::spawn_blocking(find).await.ok().flatten());
        }
        if let (StoreLocation::Directory(root), None) = (&self.location, &self.owner_dir) {
            let owner = Path::new(root).join(OWNER_KEY);
            let open = move || {
                Disk.open(owner.parent()?, OpenMode::Read)
                    .ok()
                    .map(Arc::new)
            };
            self.owner_dir = tasks::spawn_blocking(open).await.ok().flatten();
        }
    }

    /// Fails if [`Self::release`] would, before any data is given up.
    pub(super) async fn check(&self) -> Result<(), StoreFault> {
        let deadline = clock::now() + ROUND_MAX;
        while let Some((_, owner)) = self.ask(self.open()).await? {
            match self.is_own(&owner) {
                Err(_) if owner.clusters == Clusters::default() && clock::now() < deadline => {
                    clock::sleep(POLL_INTERVAL).await;
                }
                result => return result.map(drop).map_err(|_| StoreFault::Shared),
            }
        }
        Ok(())
    }

    /// Lets the next cluster use the store. All nodes must have ended. It can be repeated after a failure.
    pub(super) async fn release(&mut self) -> Result<(), StoreFault> {
        self.ask(self.release_if_own()).await?;
        self.places = Vec::new();
        self.owner_dir = None;
        self.is_used = false;
        Ok(())
    }

    /// Runs `requests` with a time limit. A failure is ignored unless the cluster may have had
    /// tiered topics, since otherwise it does not depend on its store.
    async fn ask<T: Default>(
        &self,
        requests: impl Future<Output = Result<T, String>>,
    ) -> Result<T, StoreFault> {
        let late = |_| Err(format!("it has taken more than {} s", TIME_MAX.as_secs()));
        match clock::timeout(TIME_MAX, Box::pin(requests))
            .await
            .unwrap_or_else(late)
        {
            Err(why) if self.is_used => Err(StoreFault::Failed(why)),
            result => Ok(result.unwrap_or_default()),
        }
    }

    /// Deletes the objects of a cluster with a generated id. With a given id, it keeps them, and
    /// only resets the owner to unused.
    async fn release_if_own(&self) -> Result<(), String> {
        let Some((objects, owner)) = self.open().await? else {
            return Ok(());
        };
        if !self.is_own(&owner)? {
            return Ok(());
        }
        if self.has_random_id {
            return delete_objects(&objects, &self.cluster_id).await;
        }
        let replaced = owner
            .replace(&objects, Usage::Unused, Clusters::default())
            .await;
        replaced
            .map_err(|it| it.to_string())?
            .then_some(())
            .ok_or_else(|| SHARED.to_owned())
    }

    /// Returns `None` unless the store has an owner with the id of this cluster.
    async fn open(&self) -> Result<Option<(Objects, Owner)>, String> {
        let location = self.location.clone();
        let config = self.config.clone();
        let owner_dir = self.owner_dir.clone();
        let open = move || {
            if owner_dir.is_some_and(|it| is_moved(&it, &location)) {
                return Err(MOVED.to_owned());
            }
            store::open(&location, &config)
        };
        let opened = tasks::spawn_blocking(open).await;
        let objects = Objects(opened.map_err(|_| "opening it has crashed")??);
        let owner = Owner::read(&objects).await.map_err(|it| it.to_string())?;
        Ok(owner
            .filter(|it| it.cluster_id == self.cluster_id)
            .map(|it| (objects, it)))
    }

    /// Whether this data may release the store. Returns false if there is nothing to release: a
    /// cluster with a given id has never written to the store, and the next one needs no take-over.
    /// Fails if a copy of the data, or its original, may need the store.
    fn is_own(&self, owner: &Owner) -> Result<bool, &'static str> {
        let is_named = self
            .places
            .iter()
            .any(|it| owner.clusters.has_files_of(*it));
        let is_free = owner.usage == Usage::Unused && owner.clusters == Clusters::default();
        let is_locked_out = self.is_used && owner.usage != Usage::Unused;
        if !is_named && !self.has_random_id && !is_locked_out {
            Ok(false)
        } else if owner.clusters.other.is_none() && (is_named || is_free) {
            Ok(true)
        } else {
            Err(SHARED)
        }
    }
}

/// Whether the owner is gone from its path, but still exists in the directory that was opened
/// earlier.
fn is_moved(owner_dir: &File, location: &StoreLocation) -> bool {
    let StoreLocation::Directory(root) = location else {
        return false;
    };
    let owner = Path::new(root).join(OWNER_KEY);
    !Disk.exists(&owner) && owner.file_name().is_some_and(|it| owner_dir.has_entry(it))
}

/// Deletes the objects of this cluster's topics, and then the owner.
async fn delete_objects(objects: &Objects, cluster_id: &str) -> Result<(), String> {
    let listed = objects.0.list("").await.map_err(|it| it.to_string())?;
    let mut by_topic: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for (key, _) in &listed {
        let (folder, _) = key.split_once('/').unwrap_or_default();
        by_topic.entry(folder).or_default().push(key.clone());
    }
    for keys in by_topic.into_values() {
        let deleted = delete_if_own(objects, keys, cluster_id).await;
        deleted.map_err(|it| it.to_string())?;
    }
    let deleted = objects.delete(vec![OWNER_KEY.to_owned()]).await;
    deleted.map_err(|it| it.to_string())
}

/// Deletes the objects of a topic if a manifest shows that they are of this cluster. The store may
/// have had other files before the cluster claimed it, even the segments of a plug-in of Kafka.
async fn delete_if_own(
    objects: &Objects,
    keys: Vec<String>,
    cluster_id: &str,
) -> Result<(), Fault> {
    let is_manifest = |key: &String| key.rsplit('.').next() == Some(MANIFEST);
    let (manifests, others): (Vec<_>, Vec<_>) = keys.into_iter().partition(is_manifest);
    let Some(first) = manifests.first() else {
        return Ok(());
    };
    let bytes = objects.get(first, 0..MANIFEST_BYTES_MAX).await?;
    if serde_json::from_slice::<Value>(&bytes).is_ok_and(|it| it["cluster_id"] == cluster_id) {
        // The manifests go last, so that a later reset can finish the work.
        objects.delete(others).await?;
        objects.delete(manifests).await?;
    }
    Ok(())
}
