//! Deletes the remote segments of a cluster whose data is given up, which no node would do later.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::Value;

use barnabas_base::logging::warn;
use barnabas_config::BrokerConfig;
use barnabas_config::remote_store::StoreLocation;
use barnabas_os::{clock, tasks};
use barnabas_tiered_storage::fault::Fault;
use barnabas_tiered_storage::objects::{MANIFEST, MANIFEST_BYTES_MAX, Objects};
use barnabas_tiered_storage::owner::{OWNER_KEY, Owner, Usage};
use barnabas_tiered_storage::places::{Place, Places};
use barnabas_tiered_storage::store;

const LOGGER: &str = "barnabas::dev::store";

const TIME_MAX: Duration = Duration::from_secs(10);

/// Shows which marks in a store are from this data, and not from a copy of it or from its original.
#[derive(Default)]
pub(super) struct Claim {
    /// The places of the brokers that this process has run since the store was last emptied.
    places: Vec<Place>,
}

impl Claim {
    /// Must be called before the data of the broker is removed.
    pub(super) async fn add_broker(&mut self, config: &BrokerConfig) {
        if let Some(directory) = config.remote_store().and_then(|_| config.metadata_dir()) {
            let find = move || Place::find(directory.as_ref(), "").ok();
            (self.places).extend(tasks::spawn_blocking(find).await.ok().flatten());
        }
    }

    fn covers(&self, owner: &Owner) -> bool {
        let is_named = self.places.iter().any(|it| owner.places.has_files_of(*it));
        let is_free = owner.usage == Usage::Unused && owner.places == Places::default();
        owner.places.other.is_none() && (is_named || is_free)
    }
}

/// Empties a store that belongs to the cluster, so that any cluster can use it next. All nodes must
/// have ended, and only a copy of the data may have the id.
pub(super) async fn release(config: &BrokerConfig, cluster_id: &str, claim: &mut Claim) {
    let Some(store) = (config.remote_store()).filter(|_| !config.remote_log_storage_read_only)
    else {
        return claim.places.clear();
    };
    let deleted = Box::pin(delete_objects(
        store.clone(),
        config.clone(),
        cluster_id,
        claim,
    ));
    let late = |_| Err(format!("it has taken more than {} s", TIME_MAX.as_secs()));
    match clock::timeout(TIME_MAX, deleted).await.unwrap_or_else(late) {
        Ok(()) => claim.places.clear(),
        Err(why) => warn!(%store, "the objects of the former topics may stay in the store: {why}"),
    }
}

async fn delete_objects(
    location: StoreLocation,
    config: BrokerConfig,
    cluster_id: &str,
    claim: &Claim,
) -> Result<(), String> {
    let opened = tasks::spawn_blocking(move || store::open(&location, &config)).await;
    let objects = Objects(opened.map_err(|_| "opening it has crashed")??);
    let owner = Owner::read(&objects).await.map_err(|it| it.to_string())?;
    let Some(owner) = owner.filter(|it| it.cluster_id == cluster_id) else {
        return Ok(());
    };
    if !claim.covers(&owner) {
        let why = "a cluster with a copy of this data, or its original, may need them. If none does, run \
            `barnabas tiered take-over`, or the new cluster cannot upload";
        return Err(why.to_owned());
    }
    let listed = objects.0.list("").await.map_err(|it| it.to_string())?;
    let mut by_topic: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for (key, _) in &listed {
        let (folder, _) = key.split_once('/').unwrap_or_default();
        by_topic.entry(folder).or_default().push(key.clone());
    }
    for keys in by_topic.into_values() {
        let deleted = delete_if_own(&objects, keys, cluster_id).await;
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
