//! Starts the tasks of replication, and assigns each partition that this node follows to a fetcher
//! for its leader (ReplicaFetcherManager).

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::sync::watch;
use tracing::error;

use super::assignment::{AssignedPartitions, FetcherAssignment};
use super::config::FetcherConfig;
use super::fetcher::Fetcher;
use super::leader_link::FetcherId;
use crate::base::NodeId;
use crate::client::{ControllerChannel, NodeConnector};
use crate::metadata::image::MetadataImage;
use crate::os::tasks::Tasks;
use crate::replica::manager::ReplicaManager;
use crate::replica::partition::Partition;

impl ReplicaManager {
    /// Starts to fetch from leaders and to maintain the ISR of the partitions that this node leads,
    /// until the task group stops. The logs must be loaded.
    pub(crate) fn start_replication(
        self: &Arc<Self>,
        broker_epoch: i64,
        connector: NodeConnector,
        controller: ControllerChannel,
        tasks: &Tasks,
    ) {
        let mut fetchers = Fetchers {
            config: FetcherConfig::new(self.node, broker_epoch, self.options.startup_config()),
            manager: self.clone(),
            connector,
            tasks: tasks.clone(),
            running: BTreeMap::new(),
        };
        let (this, group) = (self.clone(), tasks.clone());
        tasks.spawn("replication", async move {
            tokio::select! {
                biased;
                () = group.stopped() => {}
                () = fetchers.follow_metadata() => {}
                () = this.send_isr_proposals(broker_epoch, controller) => {}
                () = this.check_lag_periodically() => {}
            }
        });
    }
}

/// The fetchers of this node. They end when this value is dropped.
struct Fetchers {
    manager: Arc<ReplicaManager>,
    config: FetcherConfig,
    connector: NodeConnector,
    tasks: Tasks,
    running: BTreeMap<FetcherId, watch::Sender<FetcherAssignment>>,
}

impl Fetchers {
    async fn follow_metadata(&mut self) {
        let mut images = self.manager.effective_image.subscribe();
        images.mark_changed();
        while images.changed().await.is_ok() {
            let image = images.borrow_and_update().clone();
            self.assign_partitions(&image);
        }
    }

    fn assign_partitions(&mut self, image: &MetadataImage) {
        let metadata_version = image.features.metadata_version();
        let listener = self.connector.listener_name();
        let mut followed = self.followed_partitions(image);
        // A fetcher without partitions stays, so that it replaces its fetch session later instead
        // of occupying another one.
        self.running.retain(|id, fetcher| {
            let key = (id.leader, id.index);
            let is_current = fetcher_id(key, listener, image).as_ref() == Some(id);
            if is_current {
                fetcher.send_modify(|it| {
                    it.metadata_version = metadata_version;
                    it.replace_all(followed.remove(&key).unwrap_or_default());
                });
            }
            is_current
        });
        for (key, partitions) in followed {
            let Some(id) = fetcher_id(key, listener, image) else {
                error!(
                    leader = key.0.0,
                    listener, "cannot fetch from a leader that lacks the inter-broker listener"
                );
                continue;
            };
            let (sender, receiver) =
                watch::channel(FetcherAssignment::new(partitions, metadata_version));
            self.running.insert(id.clone(), sender);
            let (connector, manager) = (self.connector.clone(), self.manager.clone());
            let fetcher = Fetcher::new(id, receiver, self.config, connector, manager);
            self.tasks.spawn("replica-fetcher", fetcher.run());
        }
    }

    /// The partitions to fetch, by their leader and the index of their fetcher.
    fn followed_partitions(
        &self,
        image: &MetadataImage,
    ) -> BTreeMap<(NodeId, u32), AssignedPartitions> {
        let mut followed = BTreeMap::<_, AssignedPartitions>::new();
        let (node, brokers) = (self.manager.node, &image.brokers);
        if brokers.sorted().iter().all(|it| it.id == node) {
            return followed;
        }
        let own = brokers.registration(node);
        let is_stopping = own.is_some_and(|it| it.in_controlled_shutdown);
        let fetchers = self.manager.options.current().config.num_replica_fetchers;
        for partition in self.manager.partitions() {
            let state = partition.leader_and_isr();
            let has_leader = state.leader != node && brokers.registration(state.leader).is_some();
            if has_leader && (!is_stopping || state.isr.contains(&node)) {
                let fetcher = (state.leader, fetcher_index(&partition, fetchers));
                let assigned = followed.entry(fetcher).or_default();
                assigned.insert(partition.key(), (partition, state.leader_epoch));
            }
        }
        followed
    }
}

fn fetcher_id(
    (leader, index): (NodeId, u32),
    listener: &str,
    image: &MetadataImage,
) -> Option<FetcherId> {
    let broker = image.brokers.registration(leader)?;
    let endpoint = broker.endpoint(listener)?;
    Some(FetcherId {
        leader,
        broker_epoch: broker.epoch,
        host: endpoint.host.clone(),
        port: endpoint.port,
        index,
    })
}

/// Spreads the partitions over `num.replica.fetchers` fetchers. Topic ids are random.
fn fetcher_index(partition: &Partition, fetchers: i32) -> u32 {
    let [first_byte, ..] = partition.topic_id.0.0;
    let number = u32::from(first_byte) + partition.name.partition.unsigned_abs();
    number % fetchers.max(1).unsigned_abs()
}
