//! The parts of a node that the handlers of HTTP requests read.

use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;

use crate::api::context::BrokerServices;
use crate::api::controller::ControllerServices;
use crate::base::NodeId;
use crate::client::{ControllerRoute, NodeConnector};
use crate::config::BrokerConfig;
use crate::config::options::Options;
use crate::config::roles::Roles;
use crate::net::stats::ListenerStats;
use crate::os::tasks::WorkerPool;
use crate::quorum::QuorumView;
use crate::replica::manager::ReplicaManager;

/// The parts of a node, in the order in which its start creates them. A part stays set while the node
/// stops. Only the node and its HTTP server own the view, so its files and locks end with the node.
pub(crate) struct NodeView {
    pub(crate) id: NodeId,
    pub(crate) roles: Roles,
    /// Set when the data directories are open.
    pub(crate) options: SetOnce<Arc<Options>>,
    /// Set when the metadata log is open.
    pub(crate) quorum: SetOnce<QuorumView>,
    /// The threads that serve connections; set with the quorum.
    pub(crate) workers: SetOnce<Arc<WorkerPool>>,
    /// The listeners that have opened so far.
    pub(crate) listeners: Mutex<Vec<Arc<ListenerStats>>>,
    /// Set after `quorum`. It leads only to controllers of other processes.
    pub(crate) controller_route: SetOnce<ControllerRoute>,
    /// Set when a controller listens.
    pub(crate) controller: SetOnce<Arc<ControllerServices>>,
    /// Set when a broker has registered, before its logs are loaded.
    pub(crate) replicas: SetOnce<Arc<ReplicaManager>>,
    /// Set with the replicas.
    /// Set after `replicas`. It connects to the inter-broker listeners.
    pub(crate) broker_connector: SetOnce<NodeConnector>,
    /// Set when a broker begins to apply declared resources.
    pub(crate) applies_resources: SetOnce<()>,
    /// Set when a broker listens.
    pub(crate) broker: SetOnce<Arc<BrokerServices>>,
    /// Set when the stop of the node begins.
    pub(crate) stopping: SetOnce<()>,
}

impl NodeView {
    /// Creates the view of a node that has no parts yet.
    pub(crate) fn new(config: &BrokerConfig) -> Self {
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
            applies_resources: SetOnce::default(),
            broker: SetOnce::default(),
            stopping: SetOnce::default(),
        }
    }
}

/// A part that is missing until the start of the node has created it.
pub(crate) struct SetOnce<T>(OnceLock<T>);

impl<T> Default for SetOnce<T> {
    fn default() -> Self {
        Self(OnceLock::new())
    }
}

impl<T> SetOnce<T> {
    pub(crate) fn set(&self, part: T) {
        assert!(self.0.set(part).is_ok(), "a node creates each part once");
    }

    pub(crate) fn get(&self) -> Option<&T> {
        self.0.get()
    }
}
