//! What the broker and the controller of a node share.

use std::sync::Arc;

use tokio::sync::watch;

use super::authentication::NodeSasl;
use super::credentials::{MetadataCredentials, UsersOnDisk};
use super::fault::Fault;
use barnabas_admin::declared::resources::Topic;
use barnabas_api_common::context::NodeServices;
use barnabas_api_common::state::advertised::AdvertisedAddresses;
use barnabas_api_common::state::budgets::Budgets;
use barnabas_api_common::stats::RequestStats;
use barnabas_api_faults::RequestControls;
use barnabas_authentication::tls::TlsListeners;
use barnabas_base::{LockId, NodeId, ProducerId, Uuid};
use barnabas_config::login_listener::LoginListener;
use barnabas_config::options::Options;
use barnabas_config::{BrokerConfig, ConfigError, Membership};
use barnabas_http::{Logins, NodeView, PortRefusals};
use barnabas_net::authenticate::Authentication;
use barnabas_os::tasks::Tasks;
use barnabas_os::workers::WorkerPool;
use barnabas_quorum::{PublishedImage, QuorumView};
use barnabas_security::authorizer::Authorizer;
use barnabas_security::quota::clients::ClientRates;

/// What a node of `barnabas dev` gets beyond its options.
pub struct DevParts {
    /// The first producer id of a new cluster.
    pub first_producer_id: ProducerId,
    pub advertised: Arc<AdvertisedAddresses>,
    pub requests: Arc<RequestControls>,
    /// The topics of `--topic`.
    pub topics: Vec<Arc<Topic>>,
}

/// The identity, settings and running services that both roles of a node use.
pub(super) struct NodeParts {
    pub(super) id: NodeId,
    pub(super) cluster_id: String,
    pub(super) membership: Membership,
    /// A random id of this process. Its last bits are `lock_id`, so a later process that holds the
    /// same lock can prove that this one has ended.
    pub(super) incarnation_id: Uuid,
    /// The id of this process's lock of the metadata directory, if the system provides one.
    pub(super) lock_id: Option<LockId>,
    pub(super) options: Arc<Options>,
    pub(super) tls: TlsListeners,
    pub(super) sasl: NodeSasl,
    /// Set on a voter whose listener accepts SCRAM.
    pub(super) users_on_disk: Option<Arc<UsersOnDisk>>,
    pub(super) quorum: QuorumView,
    pub(super) authorizer: Option<Arc<Authorizer>>,
    /// The metadata that all parts of this node have applied.
    pub(super) applied: watch::Sender<PublishedImage>,
    /// The parts that metrics and health checks read.
    pub(super) view: Arc<NodeView>,
    /// `None` unless the node serves metrics.
    pub(super) request_stats: Option<Arc<RequestStats>>,
    pub(super) workers: Arc<WorkerPool>,
    /// The tasks that connections depend on. A part that fails stops them, and so the node.
    pub(super) tasks: Tasks,
    /// `None` on a normal node.
    pub(super) dev: Option<DevParts>,
}

impl NodeParts {
    /// Creates the authentication of an HTTP port. The port has no security settings of its own: it
    /// uses the certificates and the users of the Kafka listener that `select` returns. `service`
    /// names the port in messages.
    pub(super) fn logins(
        &self,
        service: &'static str,
        select: fn(&BrokerConfig) -> Result<LoginListener, ConfigError>,
    ) -> Result<Logins, Fault> {
        let listener =
            select(self.options.startup_config()).map_err(|why| Fault::Option(why.message))?;
        let stored = Arc::new(MetadataCredentials {
            metadata: self.applied.subscribe(),
            options: self.options.clone(),
            cluster_id: self.cluster_id.clone(),
            before_election: None,
        });
        let sasl = self.sasl.listener(&listener.name).cloned();
        if listener.protocol.uses_sasl() && sasl.is_none() {
            let name = listener.name;
            return Err(Fault::Option(format!(
                "the {service} cannot find the SASL settings of listener {name}"
            )));
        }
        Ok(Logins {
            refusals: PortRefusals::new(service, &listener.name, &self.view),
            options: self.options.clone(),
            listener,
            select,
            tls: self.tls.clone(),
            sasl: sasl.map(|sasl| Authentication { sasl, stored }),
        })
    }

    /// The services for the request handlers of one role.
    pub(super) fn services(
        &self,
        metadata: watch::Receiver<PublishedImage>,
        listener_tasks: &Tasks,
    ) -> Arc<NodeServices> {
        Arc::new(NodeServices {
            apis: barnabas_api_dispatch::all_apis(),
            console_sessions: Default::default(),
            node_id: self.id,
            cluster_id: self.cluster_id.clone(),
            incarnation_id: self.incarnation_id,
            membership: self.membership,
            options: self.options.clone(),
            tls: self.tls.clone(),
            listeners_without_host: self
                .options
                .startup_config()
                .endpoints
                .listeners_without_host(),
            advertised: self.dev.as_ref().map(|dev| dev.advertised.clone()),
            cleared: self
                .dev
                .as_ref()
                .map(|dev| dev.requests.resets.cleared.clone()),
            metadata,
            quorum: self.quorum.clone(),
            shutdown: listener_tasks.clone(),
            authorizer: self.authorizer.clone(),
            budgets: Budgets::new(self.options.startup_config()),
            client_rates: ClientRates::new(self.options.startup_config()),
            request_stats: self.request_stats.clone(),
            activity: Arc::default(),
        })
    }
}
