//! Starts the tasks of replication, and assigns each partition that this node follows to a fetcher
//! for its leader (ReplicaFetcherManager). Each log directory has its own fetchers, since its disk
//! may hang.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use tokio::sync::watch;

use super::assignment::{AssignedPartitions, FetcherAssignment};
use super::config::FetcherConfig;
use super::fetcher::Fetcher;
use super::leader_link::FetcherId;
use crate::changed_partitions::PartitionKey;
use crate::manager::ReplicaManager;
use crate::partition::Partition;
use barnabas_base::logging::error;
use barnabas_base::{DirectoryId, NodeId};
use barnabas_client::{ControllerChannel, NodeConnector};
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::image::brokers::Brokers;
use barnabas_os::tasks::Tasks;
use barnabas_os::workers::WorkerPool;

const LOGGER: &str = "barnabas::replica::replication::tasks";

impl ReplicaManager {
    /// Starts to fetch from leaders and to maintain the ISR of the partitions that this node leads,
    /// until the task group stops. The logs must be loaded.
    pub fn start_replication(
        self: &Arc<Self>,
        broker_epoch: i64,
        connector: NodeConnector,
        controller: ControllerChannel,
        tasks: &Tasks,
        workers: &Arc<WorkerPool>,
    ) {
        let mut fetchers = Fetchers {
            config: FetcherConfig::new(self.node, broker_epoch, self.options.startup_config()),
            manager: self.clone(),
            connector,
            // A fetcher appends on its thread, and only a worker is replaced if that hangs.
            tasks: tasks.on_workers(workers),
            running: BTreeMap::new(),
            basis: None,
        };
        let this = self.clone();
        let group = tasks.clone();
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
    /// The brokers and `num.replica.fetchers` at the last assignment. While they stay the same,
    /// only a change of a partition moves it to another fetcher.
    basis: Option<(Brokers, i32)>,
}

/// Selects the fetcher of a partition. Unlike a [`FetcherId`], it stays the same when the leader
/// restarts or changes its address.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct FetcherKey {
    leader: NodeId,
    index: u32,
    dir: DirectoryId,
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

    /// Gives each followed partition to its fetcher. It starts the fetchers that are missing, and
    /// ends those whose leader has restarted or changed its address.
    fn assign_partitions(&mut self, image: &MetadataImage) {
        let metadata_version = image.features.metadata_version();
        let listener = self.connector.listener_name();
        let fetchers = self.manager.options.current().config.num_replica_fetchers;
        let basis = Some((image.brokers.clone(), fetchers));
        let changed = self.manager.background.roles.take_all();

        // `None` means that all partitions are assigned again.
        let changed = (self.basis == basis).then_some(&changed);
        self.basis = basis;
        let mut followed = self.followed_partitions(image, fetchers, changed);

        // A fetcher without partitions stays. When it gets partitions again, its new fetch session
        // replaces its old one at the leader, instead of occupying a second place in that cache.
        self.running.retain(|id, fetcher| {
            let key = FetcherKey {
                leader: id.leader,
                index: id.index,
                dir: id.dir,
            };
            let is_current = fetcher_id(key, listener, image).as_ref() == Some(id);
            if is_current {
                fetcher.send_modify(|it| {
                    it.metadata_version = metadata_version;
                    let partitions = followed.remove(&key).unwrap_or_default();
                    match changed {
                        Some(changed) => it.replace_some(changed, partitions),
                        None => it.replace_all(partitions),
                    }
                });
            }
            is_current
        });
        for (key, partitions) in followed {
            let Some(id) = fetcher_id(key, listener, image) else {
                error!(
                    leader = key.leader.0,
                    listener, "cannot fetch from a leader that lacks the inter-broker listener"
                );
                continue;
            };
            let (sender, receiver) =
                watch::channel(FetcherAssignment::new(partitions, metadata_version));
            self.running.insert(id.clone(), sender);
            let connector = self.connector.clone();
            let manager = self.manager.clone();
            let fetcher = Fetcher::new(id, receiver, self.config, connector, manager);
            self.tasks.spawn("replica-fetcher", fetcher.run());
        }
    }

    /// The partitions to fetch, by their leader and the index of their fetcher. `among` is `None`
    /// for all partitions of this node.
    fn followed_partitions(
        &self,
        image: &MetadataImage,
        fetchers: i32,
        among: Option<&HashSet<PartitionKey>>,
    ) -> BTreeMap<FetcherKey, AssignedPartitions> {
        let mut followed = BTreeMap::<_, AssignedPartitions>::new();
        let node = self.manager.node;
        let brokers = &image.brokers;
        if brokers.sorted().iter().all(|it| it.id == node) {
            return followed;
        }
        let own = brokers.registration(node);
        let is_stopping = own.is_some_and(|it| it.in_controlled_shutdown);
        let present = |key: &PartitionKey| self.manager.partition(key.0, key.1);
        let partitions = match among {
            Some(keys) => keys.iter().filter_map(present).collect(),
            None => self.manager.partitions(),
        };
        for partition in partitions {
            let state = partition.leader_and_isr();
            let has_leader = state.leader != node && brokers.registration(state.leader).is_some();

            // A broker in controlled shutdown stops fetching the partitions whose ISR it has left,
            // so that it does not catch up and delay their commits again.
            if has_leader && (!is_stopping || state.isr.contains(&node)) {
                let dir = partition.dir();

                // Each log directory gets its own range of fetcher numbers, which appear in the
                // client id.
                let paths = self.manager.dirs.paths().iter();
                let dirs_before: u32 = paths.take_while(|it| *it != dir.path()).map(|_| 1).sum();
                let index = dirs_before
                    .wrapping_mul(fetchers.max(1).unsigned_abs())
                    .wrapping_add(fetcher_index(&partition, fetchers));
                let fetcher = FetcherKey {
                    leader: state.leader,
                    index,
                    dir: dir.id(),
                };
                let assigned = followed.entry(fetcher).or_default();
                assigned.insert(partition.key(), (partition, state.leader_epoch));
            }
        }
        followed
    }
}

/// Adds the leader's broker epoch and address to a key. Returns `None` if the leader is not
/// registered or lacks this listener.
fn fetcher_id(
    FetcherKey { leader, index, dir }: FetcherKey,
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
        dir,
    })
}

/// Spreads the partitions over `num.replica.fetchers` fetchers. Topic ids are random.
fn fetcher_index(partition: &Partition, fetchers: i32) -> u32 {
    let [first_byte, ..] = partition.topic_id.0.0;
    let number = u32::from(first_byte) + partition.name.partition.unsigned_abs();
    number % fetchers.max(1).unsigned_abs()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dirs::moves_test::{ME, TestNode};
    use crate::metadata_updates_test::{apply, creation_on, deletion, topic_id};
    use barnabas_metadata::record::{Endpoint, RegisterBrokerRecord};
    use barnabas_os::allocator::allocated_bytes;
    use barnabas_os::testkit::TempDir;

    const LEADER: NodeId = NodeId(2);

    #[tokio::test]
    async fn one_topic_is_assigned_without_a_visit_to_the_others() {
        let dir = TempDir::in_memory();
        let manager = Arc::new(TestNode::start_on(&[dir.path().to_owned()], None, 0).manager);
        let endpoint = Endpoint {
            name: "PLAINTEXT".into(),
            host: "127.0.0.1".into(),
            ..Endpoint::default()
        };
        let leader = RegisterBrokerRecord {
            broker_id: LEADER,
            end_points: vec![endpoint],
            ..RegisterBrokerRecord::default()
        };
        let creation = |number| creation_on(number, &[LEADER, ME]);
        apply(&manager, [leader.into()]);
        let image = apply(&manager, (1..=1000).flat_map(creation));
        let mut fetchers = Fetchers {
            config: FetcherConfig::new(ME, 1, manager.options.startup_config()),
            manager: manager.clone(),
            connector: NodeConnector::new("PLAINTEXT", None),
            tasks: Tasks::new(),
            running: BTreeMap::new(),
            basis: None,
        };
        // The test takes the place of the fetcher, which would take the changes first.
        let empty =
            FetcherAssignment::new(AssignedPartitions::new(), image.features.metadata_version());
        let (sender, assignment) = watch::channel(empty);
        let key = FetcherKey {
            leader: LEADER,
            index: 0,
            dir: manager.dirs.dirs()[0].id(),
        };
        let id = fetcher_id(key, "PLAINTEXT", &image).unwrap();
        fetchers.running.insert(id, sender);
        fetchers.assign_partitions(&image);
        assert_eq!(assignment.borrow().take_changes().len(), 1000);
        for (records, is_followed) in [(creation(0).to_vec(), true), (deletion(0).to_vec(), false)]
        {
            let image = apply(&manager, records);
            let before = allocated_bytes();
            fetchers.assign_partitions(&image);
            let bytes = allocated_bytes() - before;
            assert!(bytes < 6000, "{bytes} bytes");
            let changes = assignment.borrow().take_changes().into_iter();
            let changes: Vec<_> = changes.map(|(key, it)| (key, it.is_some())).collect();
            assert_eq!(changes, [((topic_id(0), 0), is_followed)]);
        }
    }
}
