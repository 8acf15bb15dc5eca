//! Starts the tasks of replication, and assigns each partition that this node follows to a fetcher
//! for its leader (ReplicaFetcherManager). The log directories share `num.replica.fetchers`
//! fetchers for each leader, except for slow ones, which get one each (see `slow_dirs`).

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use tokio::sync::watch;

use super::assignment::{AssignedPartitions, FetcherAssignment};
use super::config::FetcherConfig;
use super::fetcher::Fetcher;
use super::leader_link::FetcherId;
use super::slow_dirs::{DirChange, SlowDirs};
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
            slow_dirs: SlowDirs::new(&self.dirs),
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
    slow_dirs: SlowDirs,
}

/// Selects the fetcher of a partition. Unlike a [`FetcherId`], it stays the same when the leader
/// restarts or changes its address.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct FetcherKey {
    leader: NodeId,
    index: u32,
    dir: Option<DirectoryId>,
}

impl Fetchers {
    async fn follow_metadata(&mut self) {
        let mut images = self.manager.effective_image.subscribe();
        images.mark_changed();
        loop {
            tokio::select! {
                biased;
                change = self.slow_dirs.next_change() => self.prepare_for(change),
                changed = images.changed() => {
                    if changed.is_err() {
                        return;
                    }
                }
            }
            let image = images.borrow_and_update().clone();
            self.assign_partitions(&image);
        }
    }

    /// Ends the fetchers that a change of a directory makes useless, and has all partitions assigned
    /// again.
    fn prepare_for(&mut self, change: DirChange) {
        self.basis = None;
        match change {
            // A shared fetcher may be waiting for that disk, and would not notice a new assignment.
            // So a new one takes its place. When the old one continues, it neither appends to nor
            // truncates a log that has changed (see `Partition::check_position`), and then ends.
            DirChange::Separated => self.running.retain(|id, _| id.dir.is_some()),
            DirChange::Returned(dir) => self.running.retain(|id, _| id.dir != Some(dir)),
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
            let waits = self.slow_dirs.waits_of(&id);
            let fetcher = Fetcher::new(id, receiver, self.config, connector, manager, waits);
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
                let fetcher = self.fetcher_of(&partition, state.leader, fetchers);
                let assigned = followed.entry(fetcher).or_default();
                assigned.insert(partition.key(), (partition, state.leader_epoch));
            }
        }
        followed
    }

    fn fetcher_of(&self, partition: &Partition, leader: NodeId, fetchers: i32) -> FetcherKey {
        let shared = fetchers.max(1).unsigned_abs();
        let dir = partition.dir().id();
        let (index, dir) = match self.slow_dirs.position_if_separated(dir) {
            // The index appears in the client id, so it follows those of the shared fetchers.
            Some(position) => (
                shared.wrapping_add(position.try_into().unwrap_or(0)),
                Some(dir),
            ),
            None => (fetcher_index(partition, shared), None),
        };
        FetcherKey { leader, index, dir }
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
fn fetcher_index(partition: &Partition, fetchers: u32) -> u32 {
    let [first_byte, ..] = partition.topic_id.0.0;
    let number = u32::from(first_byte) + partition.name.partition.unsigned_abs();
    number % fetchers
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
            slow_dirs: SlowDirs::new(&manager.dirs),
        };
        // The test takes the place of the fetcher, which would take the changes first.
        let empty =
            FetcherAssignment::new(AssignedPartitions::new(), image.features.metadata_version());
        let (sender, assignment) = watch::channel(empty);
        let key = FetcherKey {
            leader: LEADER,
            index: 0,
            dir: None,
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
