//! What the faults, the clients and the checks of a run share.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Notify;

use super::cluster::Cluster;
use super::history::History;
use super::metadata_history::MetadataHistory;
use super::store::SimStore;
use super::write_history::{self, InherentLoss, Writes};
use barnabas_base::NodeId;
use barnabas_base::logging::info;
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::image::topics::Partition;
use barnabas_os::sim::process::Process;
use barnabas_os::{clock, sim};
use barnabas_quorum::inspection;
use barnabas_tiered_storage::store::stand_in;

const LOGGER: &str = "barnabas::sim::world";

/// The virtual time in which a cluster without faults must complete a step.
pub(super) const PROGRESS_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) struct World {
    pub(super) cluster: Cluster,
    /// The partitions whose leaders are the preferred victims of faults, and whose replicas move.
    pub(super) busy_partitions: &'static [(&'static str, i32)],
    pub(super) history: RefCell<History>,
    pub(super) metadata: RefCell<MetadataHistory>,
    pub(super) writes: RefCell<Writes>,
    pub(super) store: SimStore,
    /// Wakes the clients, so that requests are under way when a fault begins.
    pub(super) fault_is_near: Notify,
    pub(super) is_repaired: Cell<bool>,
    metadata_applied: Notify,
}

impl World {
    /// Creates the world, which checks all metadata that nodes apply from now on.
    pub(super) fn new(cluster: Cluster, busy_partitions: &'static [(&str, i32)]) -> Rc<Self> {
        let world = Self::unwatched(cluster, busy_partitions);
        stand_in::install(Arc::new(world.store.clone()));
        let weak = Rc::downgrade(&world);
        watch_metadata(move |_| weak.upgrade());
        world
    }

    /// Creates the world of a second cluster, which checks the metadata of its own nodes.
    pub(super) fn add_second_site(self: &Rc<Self>, cluster: Cluster) -> Rc<Self> {
        let ids = cluster.ids();
        let world = Self::unwatched(cluster, self.busy_partitions);
        let first = Rc::downgrade(self);
        let second = Rc::downgrade(&world);
        watch_metadata(move |host| if ids.contains(&host) { &second } else { &first }.upgrade());
        world
    }

    fn unwatched(cluster: Cluster, busy_partitions: &'static [(&str, i32)]) -> Rc<Self> {
        Rc::new(Self {
            cluster,
            busy_partitions,
            history: RefCell::default(),
            metadata: RefCell::default(),
            writes: RefCell::default(),
            store: SimStore::default(),
            fault_is_near: Notify::new(),
            is_repaired: Cell::new(false),
            metadata_applied: Notify::new(),
        })
    }

    /// The pause of a client between two operations.
    pub(super) async fn pause(&self, ms_max: usize) {
        let _ = clock::timeout(sim::millis(0..=ms_max), self.fault_is_near.notified()).await;
    }

    /// The newest committed metadata.
    pub(super) fn image(&self) -> Rc<MetadataImage> {
        self.metadata.borrow().image()
    }

    /// A partition of the `writer` in the newest committed metadata.
    pub(super) fn partition(&self, index: i32) -> Partition {
        let image = self.image();
        let topic = image.topics.topic_by_name(write_history::TOPIC).unwrap();
        Partition::clone(&topic.partitions[&index])
    }

    /// The voter that was elected last.
    pub(super) fn controller(&self) -> i32 {
        self.metadata.borrow().controller
    }

    /// The other voters in a random order.
    pub(super) fn standby_controllers(&self) -> Vec<i32> {
        let voters = self.cluster.voters().into_iter();
        sim::shuffled(voters.filter(|id| *id != self.controller()))
    }

    /// Waits for a condition on the metadata.
    pub(super) async fn until(&self, what: &str, condition: impl Fn() -> bool) {
        self.within(PROGRESS_TIMEOUT, what, condition).await;
    }

    /// Like [`Self::until`], with another limit.
    pub(super) async fn within(&self, limit: Duration, what: &str, condition: impl Fn() -> bool) {
        let met = async {
            while !condition() {
                self.metadata_applied.notified().await;
            }
        };
        complete_within(limit, what, met).await;
    }

    /// Whether the present process of a broker is unfenced.
    pub(super) fn is_active(&self, id: i32) -> bool {
        let metadata = self.metadata.borrow();
        let image = self.image();
        image.brokers.registration(NodeId(id)).is_some_and(|it| {
            it.is_active()
                && self
                    .cluster
                    .node(id)
                    .is_healthy_since(metadata.time_of(it.epoch))
        })
    }

    /// Waits until all brokers are unfenced, all replicas are in sync, and all nodes know that.
    pub(super) async fn settle(&self) {
        self.until("a cluster that settles", || self.is_settled())
            .await;
    }

    fn is_settled(&self) -> bool {
        let metadata = self.metadata.borrow();
        let image = self.image();
        let is_current = |id| metadata.applied_offset(id) == metadata.end_offset();
        let mut partitions = image.topics.iter().flat_map(|it| it.partitions.values());
        metadata.end_offset() > 0
            && self.cluster.ids().into_iter().all(is_current)
            && self
                .cluster
                .brokers()
                .into_iter()
                .all(|id| self.is_active(id))
            && partitions.all(|it| it.isr.len() == it.replicas.len())
    }

    /// From now on, only the sessions of these brokers may expire, and only so many elections follow.
    pub(super) fn tolerate(&self, silenced: &[i32], elections: usize) {
        let mut metadata = self.metadata.borrow_mut();
        metadata.availability.tolerate(silenced, elections);
    }

    /// From now on, any session may expire at its timeout, and elections are not counted.
    pub(super) fn tolerate_everything(&self) {
        self.tolerate(&self.cluster.ids(), usize::MAX);
    }

    /// Records that a node loses written records now. That can only harm partitions that it led last.
    pub(super) fn loses_records(&self, node: i32) {
        if !self.cluster.brokers().contains(&node) {
            return;
        }
        for index in 0..write_history::PARTITIONS {
            let partition = self.partition(index);
            if partition.leader.0 == node || partition.last_known_elr == [NodeId(node)] {
                let mut writes = self.writes.borrow_mut();
                writes.excuse(InherentLoss::LastLeaderLostRecords, index, Duration::ZERO);
            }
        }
    }

    /// Gives a node whose process has ended an empty disk.
    pub(super) fn erase_disk(&self, node: i32) {
        self.loses_records(node);
        self.cluster.node(node).replace_disk(None);
    }
}

/// Shows all metadata that nodes apply from now on to the world of their host.
fn watch_metadata(world_of: impl Fn(i32) -> Option<Rc<World>> + 'static) {
    inspection::inspect(move |applied| {
        let process = Process::current().filter(|process| process.is_alive());
        if let Some(host) = process.map(|it| it.host.id.into())
            && let Some(world) = world_of(host)
        {
            let mut metadata = world.metadata.borrow_mut();
            metadata.saw_applied(&world.cluster, host, applied);
            world.metadata_applied.notify_waiters();
        }
    });
}

/// Fails the run unless `work` ends in time.
pub(super) async fn complete_within<T>(
    limit: Duration,
    what: &str,
    work: impl Future<Output = T>,
) -> T {
    info!("waiting for {what}");
    let ended = clock::timeout(limit, work).await;
    ended.unwrap_or_else(|_| panic!("no progress: waited {limit:?} for {what}"))
}
