//! The nodes of `barnabas dev`: their starts, their stops and the reset.
//!
//! A change is an operation of the control API, such as a stop or a reset. One change runs at a
//! time, and to its end even if its caller goes away. It returns when every running broker has
//! applied its effect.
//!
//! A frozen node keeps its sockets, but its threads are blocked until it is thawed. The store is
//! the object store of tiered storage.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use parking_lot::Mutex;
use serde::Deserialize;
use thiserror::Error;
use tokio::sync::oneshot;

use super::data_dir::{self, DataDir, DataLocation};
use super::leases::Leases;
use super::node::{DevNode, NodeState, NotRunning};
use super::options::CLIENT_LISTENER;
use super::ports::Ports;
use super::registry::RegistryAddress;
use super::store::{Store, StoreFault};
use barnabas_admin::declared::file::{self, LocalNode};
use barnabas_api_common::state::advertised::{AdvertisedAddresses, HostAndPorts};
use barnabas_api_dispatch::new_request_controls;
use barnabas_api_faults::RequestControls;
use barnabas_base::logging::{info, warn};
use barnabas_base::{NodeId, ProducerId};
use barnabas_config::BrokerConfig;
use barnabas_config::listeners::HttpAddress;
use barnabas_controller::requests::BrokerExited;
use barnabas_log::record_ages;
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::names::REMOTE_LOG_METADATA_TOPIC;
use barnabas_os::tasks::Tasks;
use barnabas_os::{clock, clock_jumps};
use barnabas_server::node::DevParts;

const LOGGER: &str = "barnabas::dev::cluster";

/// The longest time for which one change keeps others waiting.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(60);
/// The longest time for which the start of a broker waits for the leaders of its partitions.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(10);
/// The size of the range of producer ids that the cluster gets after each reset. A producer that
/// outlasts a reset keeps its id, which must not be given to a new producer.
const PRODUCER_IDS_PER_RESET: i64 = 1 << 31;

/// Why a change of the cluster has failed.
#[derive(Debug, Error)]
pub(crate) enum Fault {
    #[error(transparent)]
    Data(#[from] data_dir::Fault),
    #[error("node {node} cannot start: {cause}")]
    Start { node: NodeId, cause: String },
    #[error("the cluster is unchanged, because its resources have mistakes: {}", .0.join("; "))]
    Resources(Vec<String>),
    #[error("the cluster is unchanged, because {0}")]
    StoreCheck(StoreFault),
    #[error("the nodes are empty, but the reset must be repeated, because {0}")]
    Store(StoreFault),
    #[error(transparent)]
    NotRunning(#[from] NotRunning),
    #[error("the change was not complete after {} s", CHANGE_TIMEOUT.as_secs())]
    TimedOut,
    #[error("the process is stopping")]
    Stopping,
}

/// How a node ceases to serve.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum StopMode {
    #[default]
    Orderly,
    Crash,
    Freeze,
}

/// What the user has chosen beyond the options of the nodes.
pub(crate) struct Choices {
    pub(crate) advertised_host: Option<String>,
    pub(crate) registry: Option<RegistryAddress>,
    pub(crate) leases: Arc<Leases>,
    pub(crate) given_options: BTreeMap<String, String>,
    pub(crate) warnings: Vec<String>,
}

/// The cluster, and all that the control API changes.
pub(crate) struct Cluster {
    pub(super) ports: Ports,
    pub(super) advertised: Arc<AdvertisedAddresses>,
    /// The injected faults, the request journal and the other test controls that all brokers share.
    pub(super) requests: Arc<RequestControls>,
    /// The part of the clock's jumps that the controller has applied to delegation tokens.
    pub(super) tokens_aged_ms: AtomicI64,
    pub(super) leases: Arc<Leases>,
    /// Where clients reach the schema registry, if there is one.
    pub(super) registry: Option<RegistryAddress>,
    /// The options as the user has written them, before defaults and additions.
    pub(super) given_options: BTreeMap<String, String>,
    /// The messages about options that are ignored.
    pub(super) warnings: Vec<String>,
    configs: BTreeMap<NodeId, BrokerConfig>,
    data: Arc<DataDir>,
    /// The most recently launched instance of each node, which may have stopped since.
    nodes: Mutex<BTreeMap<NodeId, Arc<DevNode>>>,
    /// Held during a change, so that changes run one at a time.
    turn: tokio::sync::Mutex<()>,
    /// The tasks that run the changes.
    changes: Tasks,
    store: tokio::sync::Mutex<Option<Store>>,
}

impl Cluster {
    /// Opens the data, but starts no node. [`Self::close`] must follow.
    pub(crate) fn open(
        ports: Ports,
        location: DataLocation,
        mut configs: BTreeMap<NodeId, BrokerConfig>,
        choices: Choices,
    ) -> Result<Arc<Self>, Fault> {
        let given_id = configs.values().find_map(BrokerConfig::given_cluster_id);
        let ids = configs.keys().copied().collect();
        let data = DataDir::open(location, ids, choices.leases.own.broker_ids(), given_id)?;
        for config in configs.values_mut() {
            config.cluster_id_variable = Some(data.cluster_id());
        }
        let broker = configs.values().find(|it| it.roles.broker);
        let store = broker.and_then(|it| Store::of(it, &data));
        let own_host = ports.specific_host().map(str::to_owned);
        let addresses = HostAndPorts {
            host: choices.advertised_host.or(own_host),
            ports: ports.of_clients(),
        };
        Ok(Arc::new(Self {
            advertised: Arc::new(AdvertisedAddresses::new(CLIENT_LISTENER, addresses)),
            requests: new_request_controls(),
            tokens_aged_ms: AtomicI64::new(0),
            ports,
            leases: choices.leases,
            registry: choices.registry,
            given_options: choices.given_options,
            warnings: choices.warnings,
            configs,
            data: Arc::new(data),
            nodes: Mutex::default(),
            turn: tokio::sync::Mutex::default(),
            changes: Tasks::new(),
            store: store.into(),
        }))
    }

    /// What each start of a node gets beyond its options.
    fn dev_parts(&self) -> DevParts {
        DevParts {
            first_producer_id: ProducerId(i64::from(self.data.resets()) * PRODUCER_IDS_PER_RESET),
            advertised: self.advertised.clone(),
            requests: self.requests.clone(),
            topics: self.leases.own.topics.clone(),
        }
    }

    pub(super) fn has_registry_tls(&self) -> bool {
        let mut listeners = self
            .configs
            .values()
            .filter_map(|it| it.registry_listener().ok());
        listeners.any(|it| it.protocol.uses_tls())
    }

    /// The options of a broker. The brokers differ only in their ids, directories and ports.
    pub(super) fn broker_config(&self) -> &BrokerConfig {
        let mut brokers = self.configs.values().filter(|it| it.roles.broker);
        brokers.next().expect("a cluster has a broker")
    }

    pub(super) fn id(&self) -> String {
        self.data.cluster_id()
    }

    /// The address of each broker for clients.
    pub(super) fn addresses(&self) -> BTreeMap<NodeId, String> {
        let HostAndPorts { host, ports } = self.advertised.current();
        let host = host.unwrap_or_else(|| "localhost".to_owned());
        let address = |(id, port)| {
            let host = host.clone();
            (id, HttpAddress { host, port }.to_string())
        };
        ports.into_iter().map(address).collect()
    }

    /// The value of `bootstrap.servers` for clients.
    pub(crate) fn bootstrap_servers(&self) -> String {
        Vec::from_iter(self.addresses().into_values()).join(",")
    }

    /// The most recently launched instance of each broker, in the order of their ids.
    pub(super) fn brokers(&self) -> Vec<Arc<DevNode>> {
        let nodes = self.nodes.lock();
        let ids = self.ports.brokers.keys();
        ids.filter_map(|id| nodes.get(id).cloned()).collect()
    }

    pub(super) fn running_brokers(&self) -> Vec<Arc<DevNode>> {
        let mut brokers = self.brokers();
        brokers.retain(|node| node.is_running());
        brokers
    }

    pub(super) fn all_brokers_run(&self) -> bool {
        self.running_brokers().len() == self.ports.brokers.len()
    }

    pub(super) fn running_ids(&self) -> Vec<NodeId> {
        self.running_brokers().iter().map(|it| it.id).collect()
    }

    pub(super) fn controller(&self) -> Result<Arc<DevNode>, NotRunning> {
        self.node(self.ports.controller_id())
    }

    /// The most recently launched instance of a node, which may have stopped since.
    pub(super) fn node(&self, id: NodeId) -> Result<Arc<DevNode>, NotRunning> {
        self.nodes.lock().get(&id).cloned().ok_or(NotRunning(id))
    }

    /// Runs a change of the cluster after those that were requested earlier.
    pub(super) async fn change<T, E, F>(
        self: &Arc<Self>,
        change: impl FnOnce(Arc<Self>) -> F + Send + 'static,
    ) -> Result<T, E>
    where
        F: Future<Output = Result<T, E>> + Send,
        T: Send + 'static,
        E: From<Fault> + Send + 'static,
    {
        let this = self.clone();
        let (done, result) = oneshot::channel();
        self.changes.spawn_until_stopped("change", async move {
            let _turn = this.turn.lock().await;
            let result = tokio::select! {
                biased;
                result = change(this.clone()) => result,
                () = clock::sleep(CHANGE_TIMEOUT) => Err(Fault::TimedOut.into()),
            };
            // The caller may have gone away.
            let _ = done.send(result);
        });
        result.await.unwrap_or_else(|_| Err(Fault::Stopping.into()))
    }

    /// Starts all nodes, and returns when each broker serves clients and has seen the others.
    pub(crate) async fn start(&self) -> Result<(), Fault> {
        // A broker that finds the port of the controller closed would wait before its next attempt.
        let controller = self.ports.controller_id();
        self.launch(controller).await?;
        let others = self.configs.keys().filter(|id| **id != controller);
        try_join_all(others.map(|id| self.launch(*id))).await?;
        self.wait_until_applied().await;
        // Read the brokers' ids for the store now, because a test may empty the directory of a
        // broker before the next reset.
        self.claim_store().await;
        Ok(())
    }

    /// Replaces the cluster by an empty one with the same id and ports.
    pub(super) async fn reset(&self) -> Result<(), Fault> {
        self.data.check_marks()?;
        self.check_resources()?;
        self.claim_store().await;
        if let Some(store) = &*self.store.lock().await {
            store.check().await.map_err(Fault::StoreCheck)?;
        }
        info!("resetting the cluster");
        self.crash_all().await;
        self.requests.clear();
        self.requests.resets.forget_transactions();
        self.requests.positions.retain(|_, _| false);
        self.requests.positions.retain_start_offsets(|_, _| false);
        clock_jumps::clear();
        self.tokens_aged_ms.store(0, Ordering::Relaxed);
        record_ages::retain_topics(|_| false);
        self.data.reset().await?;
        let released = self.release_store().await;
        let started = self.start().await;
        if started.is_err() {
            self.crash_all().await;
        }
        started?;
        released.map_err(Fault::Store)
    }

    /// Starts or thaws a broker, and waits until the running replicas of its partitions are in sync.
    pub(super) async fn start_node(&self, id: NodeId) -> Result<(), Fault> {
        let controller = self.controller()?;
        if controller.id != id && !controller.is_running() {
            // The controller is down only after a failed reset.
            self.launch(controller.id).await?;
        }
        match self.node(id).ok().filter(|node| !node.state().has_ended()) {
            Some(node) if matches!(node.state(), NodeState::Running | NodeState::Frozen) => {
                node.thaw();
            }
            Some(_) | None => self.launch(id).await?,
        }
        let running = self.running_ids();
        let elected = self.wait_for_metadata(|image| !awaits_election(image, id, &running));
        // A partition that needs an unclean election stays without a leader, and must not fail the start.
        let _ = clock::timeout(ELECTION_TIMEOUT, elected).await;
        let in_sync = self.wait_for_metadata(|image| is_in_sync(image, id, &running));
        self.node(id)?.while_running(in_sync).await?;
        Ok(())
    }

    /// Starts or thaws every broker that a test has stopped.
    pub(super) async fn start_stopped_nodes(&self) -> Result<(), Fault> {
        let mut stopped = Vec::from_iter(self.ports.brokers.keys().copied());
        stopped.retain(|id| !self.running_ids().contains(id));
        // A frozen node would delay the others until the end of its session.
        self.brokers().iter().for_each(|node| node.thaw());
        for id in stopped {
            self.start_node(id).await?;
        }
        Ok(())
    }

    /// Stops a broker. Except for a frozen one, its partitions then have their new leaders.
    pub(super) async fn stop_node(&self, id: NodeId, mode: StopMode) -> Result<(), Fault> {
        let node = self.node(id)?;
        info!(node = id.0, ?mode, "a test stops a node");
        // The followers first get the current high watermarks. A new leader with too few replicas
        // in sync cannot raise its own, so the records that it serves would otherwise depend on
        // timing.
        drop(self.share_high_watermarks().await);
        match mode {
            StopMode::Orderly => node.stop().await,
            StopMode::Crash => node.crash().await,
            StopMode::Freeze if matches!(node.state(), NodeState::Running | NodeState::Frozen) => {
                node.freeze().await;
                return Ok(());
            }
            StopMode::Freeze => return Err(NotRunning(id).into()),
        }
        self.report_exit(id).await;
        self.wait_for_metadata(|image| !is_alive(image, id)).await;
        Ok(())
    }

    /// Ends all nodes, and removes temporary data.
    pub(crate) async fn close(&self) {
        self.changes.stop_and_wait().await;
        if !self.data.is_temporary() {
            self.brokers().iter().for_each(|node| node.thaw());
            join_all(self.brokers().iter().map(|node| node.stop())).await;
            if let Ok(controller) = self.controller() {
                controller.stop().await;
            }
        }
        self.crash_all().await;
        if self.data.is_temporary() && self.data.check_marks().is_ok() {
            self.claim_store().await;
            if let Err(why) = self.release_store().await {
                warn!("the objects of the former topics may stay in the store: {why}");
            }
        }
        self.data.close().await;
    }

    /// Records whether the cluster uses tiered storage, and which brokers it has, for the later
    /// `release_store`.
    async fn claim_store(&self) {
        if let Some(store) = &mut *self.store.lock().await {
            let metadata = self.controller().and_then(|it| it.metadata()).ok();
            store.is_used |= metadata.is_none_or(|it| {
                let image = &it.borrow().image;
                let mut names = image.topics.iter().map(|it| &*it.name);
                names.any(|it| it == REMOTE_LOG_METADATA_TOPIC || image.is_tiered(it))
            });
            for config in self.configs.values().filter(|it| it.roles.broker) {
                store.add_broker(config).await;
            }
        }
    }

    /// Makes the store, if there is one, usable for the next cluster.
    async fn release_store(&self) -> Result<(), StoreFault> {
        match &mut *self.store.lock().await {
            Some(store) => store.release().await,
            None => Ok(()),
        }
    }

    /// Waits until all running brokers have applied what the controller has committed so far.
    pub(super) async fn wait_until_applied(&self) {
        self.wait_for_metadata(|_| true).await;
    }

    /// Waits until the metadata of the controller fulfils a condition, and all running brokers have
    /// applied it. A node that ceases to run is not waited for.
    pub(super) async fn wait_for_metadata(&self, condition: impl Fn(&MetadataImage) -> bool) {
        let committed = async {
            let controller = self.controller().ok()?;
            let mut metadata = controller.metadata().ok()?;
            let found = metadata.wait_for(|it| condition(&it.image));
            Some(controller.while_running(found).await.ok()?.ok()?.end_offset)
        };
        let Some(end_offset) = committed.await else {
            return;
        };
        for broker in self.running_brokers() {
            if let Ok(mut metadata) = broker.metadata() {
                let applied = metadata.wait_for(|it| it.end_offset >= end_offset);
                drop(broker.while_running(applied).await);
            }
        }
    }

    /// Checks the file of declared resources again, since it may have changed since the start.
    fn check_resources(&self) -> Result<(), Fault> {
        let config = self.configs.values().find(|it| it.roles.broker);
        let Some(config) = config.filter(|it| !it.declared_resources_file.is_empty()) else {
            return Ok(());
        };
        let node = LocalNode {
            config,
            refuses_acls: config.authorizer_class_name.trim().is_empty(),
        };
        let read = file::read(Path::new(&config.declared_resources_file), Some(node));
        read.map(drop).map_err(Fault::Resources)
    }

    /// Starts a node on its directory, and waits until it serves clients.
    async fn launch(&self, id: NodeId) -> Result<(), Fault> {
        if let Ok(earlier) = self.node(id) {
            earlier.crash().await;
        }
        self.data.prepare_node(id)?;
        let failed = |cause| Fault::Start { node: id, cause };
        let config = self.configs[&id].clone();
        let launched = DevNode::launch(config, self.dev_parts(), self.ports.brokers.len());
        let (node, failure) = launched.map_err(|error| failed(error.to_string()))?;
        self.nodes.lock().insert(id, node.clone());
        // The sender of `failure` is dropped without a message when the start succeeds.
        let cause = match failure.await {
            Err(_) if node.is_running() => return Ok(()),
            Err(_) => "the log has the cause".to_owned(),
            Ok(cause) => cause,
        };
        node.crash().await;
        Err(failed(cause))
    }

    /// Crashes all nodes. They are all frozen first, so that none logs the loss of another.
    async fn crash_all(&self) {
        let nodes: Vec<_> = self.nodes.lock().values().cloned().collect();
        join_all(nodes.iter().map(|node| node.freeze())).await;
        join_all(nodes.iter().map(|node| node.crash())).await;
    }

    /// Makes the controller fence a stopped broker at once. The controller can detect an exit by
    /// itself, but only through a connection that it may not have opened yet.
    async fn report_exit(&self, id: NodeId) -> Option<()> {
        let controller = self.controller().ok()?;
        let image = controller.metadata().ok()?.borrow().image.clone();
        let epoch = |id| image.brokers.registration(id).map(|it| it.epoch);
        let running = self.running_brokers();
        let exited = BrokerExited {
            broker_id: id,
            broker_epoch: epoch(id)?,
            responding: running.iter().filter_map(|node| epoch(node.id)).collect(),
        };
        // After a failure, the end of the broker's session has the same effect.
        let sent =
            controller.run(async |view| view.controller.get()?.active.send(exited).await.ok());
        sent.await.ok()?
    }
}

fn is_alive(image: &MetadataImage, id: NodeId) -> bool {
    image.alive_brokers().any(|broker| broker.id == id)
}

/// Whether a partition of a broker has no leader although all its replicas run and have their logs. After
/// they have all crashed, the controller compares their logs, which it finishes only after the last start.
fn awaits_election(image: &MetadataImage, id: NodeId, running: &[NodeId]) -> bool {
    let partitions = image.topics.iter().flat_map(|it| it.partitions.values());
    let mut leaderless = partitions.filter(|it| !it.has_leader() && it.replicas.contains(&id));
    leaderless.any(|it| {
        it.replicas.iter().all(|id| running.contains(id)) && image.offline_replicas(it).is_empty()
    })
}

/// Whether a broker is unfenced, and its partitions with a running leader have all running replicas in
/// their ISR. A replica that a reassignment adds is left out, since a throttle may hold it back.
fn is_in_sync(image: &MetadataImage, id: NodeId, running: &[NodeId]) -> bool {
    let partitions = image.topics.iter().flat_map(|it| it.partitions.values());
    let mut own = partitions.filter(|it| it.replicas.contains(&id) && running.contains(&it.leader));
    is_alive(image, id)
        && own.all(|it| {
            let mut replicas = it.replicas.iter().filter(|id| running.contains(id));
            replicas.all(|id| it.isr.contains(id) || it.adding.contains(id))
        })
}
