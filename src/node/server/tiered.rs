//! Creates the tiered storage of a broker, and refuses a start that would lose remote records.

use std::sync::Arc;
use std::time::Duration;

use super::fault::Fault;
use super::parts::NodeParts;
use barnabas_api_common::auto_creation;
use barnabas_api_common::context::BrokerServices;
use barnabas_base::TopicPartition;
use barnabas_base::logging::warn;
use barnabas_client::{ControllerRoute, NodeConnector};
use barnabas_config::BrokerConfig;
use barnabas_log::dirs::LogDirs;
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::image::topics::Topic;
use barnabas_metadata::names::REMOTE_LOG_METADATA_TOPIC;
use barnabas_metadata::record::Endpoint;
use barnabas_os::{clock, tasks};
use barnabas_replica::manager::ReplicaManager;
use barnabas_tiered_storage::owner::Fingerprint;
use barnabas_tiered_storage::{BrokerLinks, TieredStorage, store};

const LOGGER: &str = "barnabas::server::tiered";

/// The number of names that one message lists.
const MAX_NAMES: usize = 10;
/// The longest wait in `wait_for_own_list`.
const LIST_TIMEOUT: Duration = Duration::from_secs(3);

/// Returns `None` for a broker without a store. Fails if the store belongs to another cluster.
pub(super) async fn create(
    node: &NodeParts,
    route: &ControllerRoute,
    services: &BrokerServices,
    brokers: &NodeConnector,
    advertised: &[Endpoint],
) -> Result<Option<Arc<TieredStorage>>, Fault> {
    let Some(location) = node.options.startup_config().remote_store() else {
        return Ok(None);
    };
    let options = node.options.clone();
    let opened = location.clone();
    let own = advertised
        .iter()
        .find(|it| it.name == brokers.listener_name());
    let host = own.map(|it| it.host.clone()).unwrap_or_default();
    let directory = node.quorum.data_directory().to_owned();
    let open = move || {
        let store = store::open(&opened, options.startup_config())?;
        Ok((store, Fingerprint::find(&directory, &host)?))
    };
    let opened = tasks::spawn_blocking(open).await.or(Err(Fault::Stopped))?;
    let (store, fingerprint) = opened.map_err(Fault::Option)?;
    let creator = Arc::new((services.node.clone(), route.channel()));
    let links = BrokerLinks {
        node: node.id,
        cluster_id: node.cluster_id.clone(),
        advertised: advertised.to_vec(),
        fingerprint,
        is_rehearsal: node
            .applied
            .borrow()
            .image
            .restore()
            .is_some_and(|it| it.is_rehearsal),
        options: node.options.clone(),
        replicas: services.replicas.clone(),
        brokers: brokers.clone(),
        controller: route.channel(),
        quorum: node.quorum.clone(),
        metadata: node.applied.subscribe(),
        create_list: Box::new(move || {
            let creator = creator.clone();
            Box::pin(async move {
                let (node, controller) = &*creator;
                let name = REMOTE_LOG_METADATA_TOPIC;
                let created = auto_creation::create_internal_topic(node, controller, name).await;
                created.map_err(|refusal| {
                    let why = refusal
                        .message
                        .as_deref()
                        .unwrap_or_else(|| refusal.code.message());
                    format!(
                        "it cannot be created with \
                         rlmm.config.remote.log.metadata.topic.replication.factor: {why}"
                    )
                })
            })
        }),
    };
    let tiered = TieredStorage::new(links, location, store);
    tiered.check_store().await.map_err(Fault::Option)?;
    node.view.tiered.set(tiered.clone());
    Ok(Some(tiered))
}

/// Waits until the leaders of tiered partitions have compared their logs with the list of remote
/// segments in `__remote_log_metadata`. Until then they are *held*, and serve no requests. Only the
/// sole broker of a cluster waits: it needs milliseconds, and its first clients are spared a retry.
pub(super) async fn wait_for_own_list(image: &MetadataImage, replicas: &ReplicaManager) {
    if image.brokers.sorted().len() <= 1 {
        replicas
            .wait_for_held_leaders(clock::now() + LIST_TIMEOUT)
            .await;
    }
}

pub(super) fn warn_of_missing_store(config: &BrokerConfig, image: &MetadataImage) {
    if config.remote_store().is_some() {
        return;
    }
    if let Some(warning) = config.remote_store_warning() {
        warn!("{warning}");
    }
    let topics = tiered_topics(image);
    if !topics.is_empty() {
        let names = join_names(topics.iter().map(|it| it.name.to_string()));
        warn!(
            "this node has no remote store, so it keeps all records of these tiered topics on its disks: {names}"
        );
    }
}

/// Refuses to load logs if that would cost the remote records of one. Blocks on disk I/O.
pub(super) fn check_remote_records(
    dirs: &LogDirs,
    image: &MetadataImage,
    has_store: bool,
) -> Result<(), String> {
    let mut found = Vec::new();
    for topic in tiered_topics(image) {
        for index in topic.partitions.keys() {
            let partition = TopicPartition::new(topic.name.clone(), *index);
            found.extend(dirs.find_log_with_remote_part(&partition, topic.id));
        }
    }
    let (foreign, own): (Vec<_>, Vec<_>) = found.into_iter().partition(|it| it.is_foreign);
    let [foreign, own] =
        [foreign, own].map(|logs| join_names(logs.iter().map(|it| it.path.display().to_string())));
    if !foreign.is_empty() {
        Err(format!(
            "the older records of {foreign} are in remote storage, in the format of a plug-in of \
             Apache Kafka, which Barnabas cannot read. No partition was opened. Start Apache Kafka \
             on these directories, and delete each such topic or set remote.storage.enable=false \
             and remote.log.delete.on.disable=true for it. To give up the remote records and \
             continue with only the local ones, remove the leader-epoch-checkpoint file from each \
             such partition"
        ))
    } else if !own.is_empty() && !has_store {
        Err(format!(
            "the older records of {own} are in remote storage, but this node has no \
             remote.log.storage.url, or remote.log.storage.system.enable is false. No partition was \
             opened. Set the option again. To stop using the store, first delete each tiered topic \
             or set remote.storage.enable=false and remote.log.delete.on.disable=true for it"
        ))
    } else {
        Ok(())
    }
}

pub fn tiered_topics(image: &MetadataImage) -> Vec<&Arc<Topic>> {
    let resources = image.configs.sorted().into_iter();
    let tiered = resources.filter(|(resource, options)| resource.is_tiered(options));
    tiered
        .filter_map(|(it, _)| image.topics.topic_by_name(&it.name))
        .collect()
}

fn join_names(names: impl ExactSizeIterator<Item = String>) -> String {
    let more = names.len().saturating_sub(MAX_NAMES);
    let listed: Vec<String> = names.take(MAX_NAMES).collect();
    match more {
        0 => listed.join(", "),
        more => format!("{} and {more} more", listed.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_list_is_cut_short() {
        let names = join_names((0..12).map(|n| format!("topic-{n:02}")));
        assert!(names.ends_with("topic-09 and 2 more"), "{names}");
    }
}
