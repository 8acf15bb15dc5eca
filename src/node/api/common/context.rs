//! What request handlers use: the request's session, the cluster metadata and the services of the
//! node and its broker. `controller.rs` has those of the controller.

use std::collections::HashMap;
use std::ops::Deref;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use futures_util::future::BoxFuture;
use kafka_protocol::messages::GroupId;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::protocol::StrBytes;
use serde_json::Value;
use tokio::sync::watch;

use barnabas_authentication::tls::TlsListeners;
use barnabas_backup::Backup;
use barnabas_base::{NodeId, Uuid};
use barnabas_client::ControllerChannel;
use barnabas_config::Membership;
use barnabas_config::SecurityProtocol;
use barnabas_config::options::Options;
use barnabas_coordinator::dead_letters::DeadLetterWriter;
use barnabas_coordinator::group::GroupMachine;
use barnabas_coordinator::group::requests::Client;
use barnabas_coordinator::group_coordinator::GroupCoordinator;
use barnabas_coordinator::lag::LagLookup;
use barnabas_coordinator::lost_tails::LostTails;
use barnabas_coordinator::misses::Misses;
use barnabas_coordinator::share_state::Persister;
use barnabas_coordinator::txn_coordinator::TxnCoordinator;
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::view::BrokerAddress;
use barnabas_net::activity::Activity;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_quorum::{PublishedImage, QuorumView};
use barnabas_replica::manager::ReplicaManager;
use barnabas_replica::partition::Partition;
use barnabas_schema_registry::Registry;
use barnabas_security::audit::Requester;
use barnabas_security::authorizer::Authorizer;
use barnabas_security::principal::Principal;
use barnabas_security::quota::clients::ClientRates;
use barnabas_security::session::Session;
use barnabas_share::ShareManager;
use barnabas_state_machine::request::Request;

use super::definition::Api;
use super::errors::partition_error;
use super::state::advertised::AdvertisedAddresses;
use super::state::budgets::Budgets;
use super::state::cleared::ClearedRecords;
use super::state::client_metrics::ClientMetrics;
use super::state::creation_failures::CreationFailures;
use super::state::fetch_session::FetchSessionCache;
use super::state::mirror_reports::MirrorReports;
use super::state::producer_ids::ProducerIdPool;
use super::state::reachability::{self, ReachabilityHints, ip_to_string};
use super::state::streams_topics::StreamsTopics;
use super::stats::RequestStats;
use super::text::{invalid_request, to_arc_str};
use super::throttle::ClientThrottle;
use barnabas_os::clock;
use barnabas_os::per_worker::WorkerRef;
use barnabas_os::tasks::{self, Tasks};
use barnabas_os::two_queues::TimeMeter;

/// The longest time that a response waits until this broker has applied the controller's change.
const METADATA_WAIT_MAX: Duration = Duration::from_secs(30);

/// The services that a broker and a controller each have.
pub struct NodeServices {
    /// All APIs, sorted by key.
    pub apis: &'static [Api],
    pub node_id: NodeId,
    pub cluster_id: String,
    /// The id of this process.
    pub incarnation_id: Uuid,
    pub membership: Membership,
    pub options: Arc<Options>,
    pub tls: TlsListeners,
    /// The listeners of this node whose advertised address has no host.
    pub listeners_without_host: Vec<String>,
    /// Set only under `barnabas dev`.
    pub advertised: Option<Arc<AdvertisedAddresses>>,
    /// Set only under `barnabas dev`.
    pub cleared: Option<Arc<ClearedRecords>>,
    /// The latest cluster metadata.
    pub metadata: watch::Receiver<PublishedImage>,
    pub quorum: QuorumView,
    /// Signals that the node is stopping; pending requests then end early.
    pub shutdown: Tasks,
    /// Decides what clients may do; `None` if they may do everything.
    pub authorizer: Option<Arc<Authorizer>>,
    /// What the clients of this role have used of their quotas.
    pub client_rates: Arc<ClientRates>,
    pub budgets: Budgets,
    /// `None` unless the node serves metrics.
    pub request_stats: Option<Arc<RequestStats>>,
    /// The clients and refusals that the console shows. A controller records none.
    pub activity: Arc<Activity>,
    /// The login sessions of this node's console, if it runs one.
    pub console_sessions: OnceLock<Weak<dyn SessionStore>>,
}

/// The login sessions of this node's console. The consoles of other nodes look them up, since one
/// address may lead a browser to any of them.
pub trait SessionStore: Send + Sync {
    /// Returns null unless the session is valid.
    fn describe<'a>(&'a self, id: &'a str) -> BoxFuture<'a, Value>;
    fn end(&self, id: &str);
}

impl NodeServices {
    /// Whether the node serves metrics over HTTP.
    pub fn serves_metrics(&self) -> bool {
        self.request_stats.is_some()
    }
}

/// The services of a running broker, shared by all requests.
pub struct BrokerServices {
    pub node: Arc<NodeServices>,
    pub broker_epoch: i64,
    pub controller: ControllerChannel,
    pub replicas: Arc<ReplicaManager>,
    pub groups: Arc<GroupCoordinator>,
    pub transactions: Arc<TxnCoordinator>,
    pub persister: Arc<Persister>,
    pub dead_letters: Arc<DeadLetterWriter>,
    pub shares: Arc<ShareManager>,
    pub lag: LagLookup,
    pub lost_tails: LostTails,
    pub misses: Arc<Misses>,
    pub mirror_reports: MirrorReports,
    /// `None` unless this broker takes part in a backup.
    pub backup: Option<Arc<Backup>>,
    pub registry: Arc<Registry>,
    pub producer_ids: ProducerIdPool,
    pub fetch_sessions: FetchSessionCache,
    pub reachability: Arc<ReachabilityHints>,
    pub creation_failures: CreationFailures,
    pub streams_topics: StreamsTopics,
    /// Held while this node raises `streams.version`.
    pub streams_upgrade: tokio::sync::Mutex<()>,
    /// The declared topics by name. When one of them is created automatically, it gets its declared
    /// settings instead of the defaults.
    pub declared_topics: parking_lot::RwLock<HashMap<String, CreatableTopic>>,
    pub client_metrics: Arc<ClientMetrics>,
}

/// The address of a node, as the requesting client sees it.
pub struct NodeAddress {
    pub id: NodeId,
    pub host: String,
    pub port: u16,
    pub rack: Option<String>,
    pub fenced: bool,
}

/// The context of one request: its client, its version, and the cluster metadata when it began.
#[derive(Clone)]
pub struct NodeContext {
    pub node: WorkerRef<Arc<NodeServices>>,
    pub session: Arc<Session>,
    /// The name of the API, such as `Produce`.
    pub api_name: &'static str,
    pub version: i16,
    /// The memory that the elements and texts of the request need.
    pub estimated_bytes: u32,
    /// Whether an injected fault will change the response, so that no part may be encoded early.
    pub amends_response: bool,
    pub client_id: Option<StrBytes>,
    /// The cluster metadata when the request began. Using no newer one keeps a response consistent.
    pub metadata: WorkerRef<PublishedImage>,
    /// `None` if the client has no quota.
    pub throttle: Option<Arc<ClientThrottle>>,
}

/// The context of a request to a broker.
#[derive(Clone)]
pub struct RequestContext {
    pub broker: WorkerRef<Arc<BrokerServices>>,
    pub common: NodeContext,
}

impl Deref for RequestContext {
    type Target = NodeContext;

    fn deref(&self) -> &NodeContext {
        &self.common
    }
}

impl From<RequestContext> for NodeContext {
    fn from(ctx: RequestContext) -> Self {
        ctx.common
    }
}

impl NodeContext {
    /// Whether the listener requires a login with SASL, which the client has not completed.
    pub fn awaits_login(&self) -> bool {
        let protocol = self.node.options.listener_protocol(&self.session.listener);
        self.session.principal == Principal::ANONYMOUS
            && protocol.is_some_and(SecurityProtocol::uses_sasl)
    }

    /// Runs `work` on a blocking thread, so that it does not delay the other connections of this
    /// worker. Its time counts against the client's request quota.
    pub async fn compute<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Self) -> T + Send + 'static,
    ) -> Result<T, ErrorCode> {
        let ctx = self.clone();
        let thread = self.node.budgets.threads.clone().acquire_owned().await;
        let done = tasks::spawn_blocking(move || {
            let _thread = thread;
            let began = clock::now();
            let output = work(&ctx);
            if let Some(throttle) = &ctx.throttle {
                throttle.count(clock::now() - began);
            }
            output
        });
        done.await.map_err(|_| ErrorCode::UnknownServerError)
    }

    /// Returns a meter that charges work on other threads to the client's request quota.
    pub fn time_meter(&self) -> Option<Arc<dyn TimeMeter>> {
        Some(self.throttle.clone()?)
    }

    pub fn image(&self) -> &MetadataImage {
        &self.metadata.image
    }

    /// The client of this request, for the log of administrative changes.
    pub fn requester(&self) -> Requester {
        Requester::new(&self.session, self.client_id.as_deref(), self.api_name)
    }

    /// The addresses of all alive brokers, on the listener that the client uses.
    pub fn alive_addresses(&self) -> Vec<NodeAddress> {
        let nodes = self.image().alive_broker_addresses(&self.session.listener);
        nodes.map(|node| self.node_address(&node)).collect()
    }

    /// The addresses of those `nodes` that are alive, on the listener that the client uses.
    pub fn addresses_of(&self, nodes: &[NodeId]) -> Vec<NodeAddress> {
        if nodes.is_empty() {
            return Vec::new();
        }
        let mut addresses = self.alive_addresses();
        addresses.retain(|address| nodes.contains(&address.id));
        addresses
    }

    /// The addresses of all brokers, including fenced ones, on the listener that the client uses.
    pub fn all_addresses(&self) -> Vec<NodeAddress> {
        let nodes = self.image().all_broker_addresses(&self.session.listener);
        nodes.map(|node| self.node_address(&node)).collect()
    }

    /// The addresses of all registered controllers, on the listener that the client uses.
    pub fn controller_addresses(&self) -> Vec<NodeAddress> {
        let listener = &*self.session.listener;
        let controllers = self.image().controllers.sorted().into_iter();
        let addresses = controllers.filter_map(|controller| {
            let endpoint = controller.endpoints.iter().find(|it| it.name == listener)?;
            Some(NodeAddress {
                id: controller.id,
                host: self.client_visible_host(controller.id, listener, &endpoint.host),
                port: endpoint.port,
                rack: None,
                fenced: false,
            })
        });
        addresses.collect()
    }

    /// The id of the active controller; -1 while there is none.
    pub fn active_controller(&self) -> i32 {
        let leader = self.node.quorum.leadership().borrow().leader;
        leader.map_or(-1, |id| id.0)
    }

    fn node_address(&self, node: &BrokerAddress<'_>) -> NodeAddress {
        let advertised = self.node.advertised.as_ref();
        let replaced = advertised.and_then(|it| it.of_node(node.id, &self.session));
        let (host, port) = replaced.unwrap_or_else(|| {
            // A console finds a broker by its registered address.
            let host = if self.session.has_connection() {
                self.client_visible_host(node.id, &self.session.listener, node.host)
            } else {
                node.host.to_owned()
            };
            (host, node.port)
        });
        NodeAddress {
            id: node.id,
            host,
            port,
            rack: node.rack.map(str::to_owned),
            fenced: node.fenced,
        }
    }

    /// The host at which the client can reach a listener of a node. If this node advertises no
    /// host, the host depends on where the client comes from.
    pub fn client_visible_host(&self, node: NodeId, listener: &str, host: &str) -> String {
        let mut without_host = self.node.listeners_without_host.iter();
        if node == self.node.node_id && without_host.any(|name| name == listener) {
            reachability::host_for(&self.session)
        } else {
            host.to_owned()
        }
    }

    /// Refuses a broker resource whose `name` is not the id of this broker. Kafka words this error
    /// differently for each API, so `kind` and `expected` supply those parts of the message.
    pub fn check_own_id(
        &self,
        name: &str,
        kind: &str,
        expected: impl FnOnce(NodeId) -> String,
    ) -> Result<(), Refusal> {
        let own = self.node.node_id;
        Err(invalid_request(match name.parse::<i32>() {
            Ok(id) if id == own.0 => return Ok(()),
            Ok(_) => format!("Unexpected {} but received {name}", expected(own)),
            Err(_) => format!("{kind} id must be an integer, but it is: {name}"),
        }))
    }
}

impl RequestContext {
    /// The replica of a partition that this node hosts.
    pub fn hosted_partition(&self, topic: &str, index: i32) -> Result<Arc<Partition>, ErrorCode> {
        let topic = self.image().topics.topic_by_name(topic);
        let topic = topic
            .filter(|topic| topic.partitions.contains_key(&index))
            .ok_or(ErrorCode::UnknownTopicOrPartition)?;
        self.broker
            .replicas
            .hosted_partition(topic.id, index)
            .map_err(partition_error)
    }

    /// Refuses a consumer while the topic of a partition is being restored. It would take the end of
    /// the half-loaded log for the real one, and reset its position.
    pub fn check_readable(&self, partition: &Partition) -> Result<(), ErrorCode> {
        // Every fetch gets here. The first condition spares ordinary topics the search for options.
        if partition.reader().max_message_bytes() == 0
            && self.image().restore_stage(&partition.name.topic).is_some()
        {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        Ok(())
    }

    /// The client, as DescribeGroups and ConsumerGroupDescribe show it.
    pub fn client(&self) -> Client {
        let id = self.client_id.as_ref();
        Client {
            id: id.map_or_else(|| Arc::from(""), to_arc_str),
            host: format!("/{}", ip_to_string(self.session.peer.ip())).into(),
        }
    }

    /// Sends one request for each coordinator partition; the replies are in the order of `groups`.
    pub async fn send_to_groups<A, T>(
        &self,
        groups: &[GroupId],
        request: impl Fn(Vec<Arc<str>>) -> A,
    ) -> Vec<Result<T, ErrorCode>>
    where
        A: Request<GroupMachine, Response = Vec<T>>,
    {
        let router = &self.broker.groups;
        let groups: Vec<Arc<str>> = groups.iter().map(|group| to_arc_str(group)).collect();
        let mut replies: Vec<Result<T, ErrorCode>> = Vec::with_capacity(groups.len());
        replies.resize_with(groups.len(), || Err(ErrorCode::UnknownServerError));
        for indexes in router.group_by_partition(&groups) {
            let Some(first) = indexes.first() else {
                continue;
            };
            let named = indexes.iter().map(|index| groups[*index].clone()).collect();
            match router.send(&groups[*first], request(named)).await {
                Ok(found) => {
                    for (index, reply) in indexes.into_iter().zip(found) {
                        replies[index] = Ok(reply);
                    }
                }
                Err(code) => {
                    for index in indexes {
                        replies[index] = Err(code);
                    }
                }
            }
        }
        replies
    }
}

/// Waits until `metadata` contains the committed records before `end_offset`.
pub async fn wait_until_applied(metadata: &watch::Receiver<PublishedImage>, end_offset: i64) {
    let mut metadata = metadata.clone();
    let applied = metadata.wait_for(|published| published.end_offset >= end_offset);
    // After the timeout the response is sent anyway, since the change is committed.
    let _ = clock::timeout(METADATA_WAIT_MAX, applied).await;
}
