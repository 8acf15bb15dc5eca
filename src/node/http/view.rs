//! The parts of a node that the handlers of HTTP requests read.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;

use barnabas_api_common::context::BrokerServices;
use barnabas_api_common::controller::ControllerServices;
use barnabas_base::NodeId;
use barnabas_client::{ControllerRoute, NodeConnector};
use barnabas_config::BrokerConfig;
use barnabas_config::options::Options;
use barnabas_config::roles::Roles;
use barnabas_net::stats::ListenerStats;
use barnabas_os::disk_watch::DiskState;
use barnabas_os::workers::WorkerPool;
use barnabas_quorum::QuorumView;
use barnabas_replica::manager::ReplicaManager;
use barnabas_tiered_storage::TieredStorage;

/// The parts of a node, in the order in which its start creates them. A part stays set while the node
/// stops. Only the node and its HTTP server own the view, so its files and locks end with the node.
pub struct NodeView {
    pub(crate) id: NodeId,
    pub(crate) roles: Roles,
    /// Set when the data directories are open.
    pub options: SetOnce<Arc<Options>>,
    /// Set when the metadata log is open.
    pub quorum: SetOnce<QuorumView>,
    /// The threads that serve connections; set with the quorum.
    pub workers: SetOnce<Arc<WorkerPool>>,
    /// The listeners that have opened so far.
    pub listeners: Mutex<Vec<Arc<ListenerStats>>>,
    /// Set after `quorum`. It leads only to controllers of other processes.
    pub controller_route: SetOnce<ControllerRoute>,
    /// Set when a controller listens.
    pub controller: SetOnce<Arc<ControllerServices>>,
    /// Set when a broker has registered, before its logs are loaded.
    pub replicas: SetOnce<Arc<ReplicaManager>>,
    /// Set after `replicas`. It connects to the inter-broker listeners.
    pub broker_connector: SetOnce<NodeConnector>,
    /// Set after `replicas`, on a broker with `remote.log.storage.url`.
    pub tiered: SetOnce<Arc<TieredStorage>>,
    /// Set when a broker begins to apply declared resources.
    pub applies_resources: SetOnce<()>,
    /// The parts of the file of declared resources that have a mistake, or that the cluster refuses.
    pub unapplied_resources: Mutex<BTreeSet<String>>,
    /// Set when a broker listens.
    pub broker: SetOnce<Arc<BrokerServices>>,
    /// Which brokers cannot connect to this one, while it counts as unreachable.
    pub unreachable: Mutex<Option<String>>,
    /// Set when the stop of the node begins.
    pub stopping: SetOnce<()>,
}

impl NodeView {
    /// The disks of the metadata directory and of the log directories that have not failed.
    pub(crate) fn disk_states(&self) -> BTreeMap<PathBuf, DiskState> {
        let mut states = BTreeMap::new();
        if let Some(quorum) = self.quorum.get() {
            states.insert(quorum.data_directory().into(), quorum.disk_watch().state());
        }
        for dir in self.replicas.get().iter().flat_map(|it| it.dirs().dirs()) {
            let worst = states
                .entry(dir.path().into())
                .or_insert(DiskState::Working);
            *worst = dir.watch.state().max(*worst);
        }
        states
    }

    /// Creates the view of a node that has no parts yet.
    pub fn new(config: &BrokerConfig) -> Self {
        Self {
            id: NodeId(config.node_id),
            roles: config.roles,
            options: SetOnce::default(),
            quorum: SetOnce::default(),
            workers: SetOnce::default(),
            listeners: Mutex::default(),
            controller_route: SetOnce::default(),
            controller: SetOnce::default(),
            replicas: SetOnce::default(),
            broker_connector: SetOnce::default(),
            tiered: SetOnce::default(),
            applies_resources: SetOnce::default(),
            unapplied_resources: Mutex::default(),
            broker: SetOnce::default(),
            unreachable: Mutex::default(),
            stopping: SetOnce::default(),
        }
    }
}

/// A part that is missing until the start of the node has created it.
pub struct SetOnce<T>(OnceLock<T>);

impl<T> Default for SetOnce<T> {
    fn default() -> Self {
        Self(OnceLock::new())
    }
}

impl<T> SetOnce<T> {
    pub fn set(&self, part: T) {
        assert!(self.0.set(part).is_ok(), "a node creates each part once");
    }

    pub fn get(&self) -> Option<&T> {
        self.0.get()
    }
}
