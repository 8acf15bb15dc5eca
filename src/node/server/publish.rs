//! Passes each new metadata image to the parts of the node, in an order in which no client sees an
//! intermediate state (BrokerMetadataPublisher in Apache Kafka).
//!
//! - Deleted topics come first: request handlers stop listing them, groups delete their offsets,
//!   then the partitions are deleted, which completes waiting fetches.
//! - New and changed topics follow: options, partitions, coordinators, then request handlers. A
//!   handler never lists a partition that does not exist yet.
//!
//! If one update deletes and recreates a topic, the old one is removed before the new one appears.

use std::sync::Arc;

use tokio::sync::{Mutex, watch};

use super::parts::NodeParts;
use super::running_listeners::RunningListeners;
use super::shared_addresses::warn_of_shared_addresses;
use barnabas_authentication::tls::TlsListeners;
use barnabas_base::NodeId;
use barnabas_base::logging::{error, warn};
use barnabas_config::describe::ConfigLayers;
use barnabas_config::options::{EffectiveOptions, Options};
use barnabas_config::raw_options::RawOptions;
use barnabas_coordinator::group_coordinator::GroupCoordinator;
use barnabas_coordinator::share_state::ShareCoordinator;
use barnabas_coordinator::txn_coordinator::TxnCoordinator;
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::image::changes::Changes;
use barnabas_metadata::image::configs::{Resource, ResourceType};
use barnabas_os::tasks::{self, Tasks};
use barnabas_quorum::{ImageUpdate, ImageUpdates, PublishedImage, spans_rebuild};
use barnabas_replica::manager::ReplicaManager;
use barnabas_schema_registry::Registry;
use barnabas_security::config_providers;
use barnabas_share::ShareManager;

const LOGGER: &str = "barnabas::server::publish";

/// Passes metadata images to the parts of this node.
pub(super) struct Publisher {
    node_id: NodeId,
    options: Arc<Options>,
    tls: TlsListeners,
    broker: Option<BrokerParts>,
    /// The listeners of a broker, once it serves clients.
    pub(super) listeners: Arc<Mutex<Option<RunningListeners>>>,
    tasks: Tasks,
    /// The image that request handlers see. It is replaced after all other parts have applied it.
    handler_metadata: watch::Sender<PublishedImage>,
}

/// The parts of a broker that follow the metadata.
pub(super) struct BrokerParts {
    pub(super) replicas: Arc<ReplicaManager>,
    pub(super) groups: Arc<GroupCoordinator>,
    pub(super) transactions: Arc<TxnCoordinator>,
    pub(super) share_states: Arc<ShareCoordinator>,
    pub(super) shares: Arc<ShareManager>,
    pub(super) registry: Arc<Registry>,
}

impl Publisher {
    /// Applies the options in the current image and publishes it. Returns the later updates as well.
    pub(super) async fn start(
        node: &NodeParts,
        broker: Option<BrokerParts>,
    ) -> (Self, ImageUpdates) {
        let publisher = Self {
            node_id: node.id,
            options: node.options.clone(),
            tls: node.tls.clone(),
            tasks: node.tasks.clone(),
            broker,
            listeners: Arc::default(),
            handler_metadata: node.applied.clone(),
        };
        let mut updates = node.quorum.image_updates();
        let first = updates.skip_to(0).await.unwrap_or_default();
        publisher.apply_options(&first.image).await;
        publisher.handler_metadata.send_replace(first);
        (publisher, updates)
    }

    /// Publishes every update until the quorum or the task group stops. All parts must have started
    /// with the last image from `updates`.
    pub(super) fn run(self, mut updates: ImageUpdates, tasks: &Tasks) {
        let group = tasks.clone();
        tasks.spawn("publisher", async move {
            loop {
                let update = tokio::select! {
                    biased;
                    () = group.stopped() => return,
                    update = updates.next() => update,
                    changes = self.repeated_changes() => {
                        let published = self.handler_metadata.borrow().clone();
                        Some(ImageUpdate { published, changes })
                    }
                };
                let Some(ImageUpdate { published, changes }) = update else {
                    return;
                };
                let applied = self.handler_metadata.borrow().end_offset;
                if self.broker.is_some() && spans_rebuild(applied, published.end_offset) {
                    // The metadata of a rebuilt quorum may lack topics. Applied as an ordinary
                    // update, it would delete their logs.
                    error!("the quorum was rebuilt while this broker was running; start it again");
                    return group.stop();
                }
                self.publish(published, changes).await;
            }
        });
    }

    /// Waits for partitions to which the current metadata has to be applied again.
    async fn repeated_changes(&self) -> Changes {
        match &self.broker {
            Some(broker) => broker.replicas.wait_for_repeated_changes().await,
            None => std::future::pending().await,
        }
    }

    async fn publish(&self, published: PublishedImage, changes: Changes) {
        if changes
            .configs
            .iter()
            .any(|resource| resource.kind == ResourceType::Broker)
        {
            self.apply_options(&published.image).await;
        }
        if !changes.brokers.is_empty() {
            warn_of_shared_addresses(&published.image, self.node_id, &changes.brokers);
        }
        if let Some(broker) = &self.broker {
            self.publish_to_broker(broker, &published.image, changes)
                .await;
        }
        self.handler_metadata.send_replace(published);
    }

    async fn publish_to_broker(
        &self,
        broker: &BrokerParts,
        image: &Arc<MetadataImage>,
        mut changes: Changes,
    ) {
        let removals = changes.take_removed_topics();
        if !removals.is_empty() {
            self.remove_topics(broker, removals).await;
        }
        let touches_partitions = !changes.partitions.is_empty()
            || !changes.configs.is_empty()
            || !changes.brokers.is_empty()
            || changes.features;
        if touches_partitions {
            let changes = broker
                .replicas
                .apply_metadata(image, changes, &self.tasks)
                .await;
            broker.share_states.apply_metadata_change(image, &changes);
            broker.shares.apply_metadata_change(&changes);
            broker.groups.apply_metadata_change(image, &changes);
            broker.transactions.apply_metadata_change(image, &changes);
            broker.registry.apply_metadata_change(image, &changes);
        }
    }

    /// Publishes the previous image without the deleted topics. The offset of the image stays the
    /// same, so requests that wait for the deletion continue to wait until it is complete.
    async fn remove_topics(&self, broker: &BrokerParts, removals: Changes) {
        let before = self.handler_metadata.borrow().clone();
        let removed = removals.removed_topics.keys();
        let image = Arc::new(before.image.without_topics(removed));
        self.handler_metadata.send_replace(PublishedImage {
            image: image.clone(),
            ..before
        });
        broker
            .groups
            .remove_offsets_of_topics(&removals.removed_topics)
            .await;
        broker.share_states.remove_topics(&removals.removed_topics);
        broker.transactions.remove_topics(&removals.removed_topics);
        broker.registry.remove_topics(&removals);
        let removals = broker
            .replicas
            .apply_metadata(&image, removals, &self.tasks)
            .await;
        broker
            .shares
            .remove_topics(removals.removed_topics.into_keys());
    }

    /// Applies the options that were set at run time for this node and for all brokers. Listeners
    /// also read key stores and trust stores that have changed, even if the options are the same.
    async fn apply_options(&self, image: &MetadataImage) {
        self.replace_options(image).await;
        if let Some(broker) = &self.broker {
            broker.replicas.apply_cordoned_dirs();
        }
        if let Some(listeners) = &mut *self.listeners.lock().await {
            listeners.follow_options().await;
        }
        if self.tls.is_empty() {
            return;
        }
        let tls = self.tls.clone();
        let options = self.options.current();
        let update = tasks::spawn_blocking(move || tls.update(&options.config));
        if update.await.is_err() {
            error!("reading keys and certificates crashed, which is a bug");
        }
    }

    /// Computes the effective options from the file and the dynamic options in `image`, and
    /// installs them. Invalid dynamic options are logged and ignored.
    async fn replace_options(&self, image: &MetadataImage) {
        let own = |resource: &Resource| {
            RawOptions(
                image
                    .configs
                    .options_of(resource)
                    .map(|set| (**set).clone())
                    .unwrap_or_default(),
            )
        };
        let mut layers = ConfigLayers {
            file: self.options.startup_config().given.clone(),
            cluster: own(&Resource::all_brokers()),
            node: own(&Resource::new(
                ResourceType::Broker,
                self.node_id.0.to_string(),
            )),
        };
        if layers.uses_providers() {
            let resolved = tasks::spawn_blocking(move || {
                for (name, error) in config_providers::resolve_dynamic_options(&mut layers) {
                    warn!(name, %error, "ignoring an option that was set at run time");
                }
                layers
            });
            let Ok(resolved) = resolved.await else {
                error!("replacing placeholders crashed, which is a bug");
                return;
            };
            layers = resolved;
        }
        match layers.readable_config() {
            Ok((config, unreadable)) => {
                for name in unreadable {
                    warn!(
                        name,
                        "ignoring an option with an invalid value that was set at run time; it may \
                         contradict another option of this node"
                    );
                }
                self.options.replace(EffectiveOptions { layers, config });
            }
            Err(error) => warn!(%error, "ignoring all options that were set at run time"),
        }
    }
}

#[cfg(test)]
#[path = "publish_test.rs"]
mod tests;
