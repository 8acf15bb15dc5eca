//! Finds the broker of a cluster for each request, and repeats requests whose connection failed.
//!
//! A tool may connect to the controllers instead (KIP-919). These then take the place of the
//! brokers, and a request that is not for a specific node goes to the active controller.
//!
//! A parameter `newest` limits the version of a request; `i16::MAX` means no limit.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{
    DescribeClusterRequest, DescribeClusterResponse, FindCoordinatorRequest, MetadataRequest,
    MetadataResponse, TopicName,
};
use kafka_protocol::protocol::StrBytes;

use super::call::{AnyCall, Call, Callable, Exchange};
use super::connection::Connection;
use super::error::{ClientError, RETURNED_ERROR_EVENT, SECURITY_ADVICE};
use super::security::Security;
use barnabas_base::Backoff;
use barnabas_base::logging::{Level, event, warn};
use barnabas_os::{clock, net};
use barnabas_protocol::error::ErrorCode;

const LOGGER: &str = "barnabas::client::cluster";

/// The id that stands for the bootstrap servers, whose real ids are not known.
const BOOTSTRAP_ID: i32 = -1;

/// The types of keys in FindCoordinator.
const GROUP_KEY: i8 = 0;
const TRANSACTION_KEY: i8 = 1;

const BACKOFF_MIN: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_secs(1);

/// How to connect to a cluster.
#[derive(Clone, Debug)]
pub struct ClusterOptions {
    /// `host:port` of one or more brokers, separated by commas.
    pub bootstrap_servers: String,
    pub security: Security,
    pub client_id: String,
    /// The limit for one request, as `request.timeout.ms`.
    pub request_timeout: Duration,
    /// The limit for a request with its repetitions, as `default.api.timeout.ms`.
    pub api_timeout: Duration,
}

impl ClusterOptions {
    /// The host and the port of each bootstrap server.
    pub fn bootstrap_addresses(&self) -> Result<Vec<(String, u16)>, ClientError> {
        let addresses = self.bootstrap_servers.split(',').map(str::trim);
        let addresses = addresses.filter(|address| !address.is_empty());
        addresses.map(split_address).collect()
    }
}

/// The broker that a request is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    Any,
    Controller,
    Broker(i32),
}

/// The nodes that a client connects to, with their codes in DescribeCluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EndpointType {
    Broker = 1,
    Controller = 2,
}

/// A broker as listed in a Metadata response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerAddress {
    pub host: String,
    pub port: u16,
    pub rack: Option<String>,
}

impl BrokerAddress {
    fn new(host: &str, port: i32, rack: Option<&str>) -> Self {
        Self {
            host: host.to_owned(),
            port: u16::try_from(port).unwrap_or_default(),
            rack: rack.map(str::to_owned),
        }
    }
}

/// A cluster and the open connections to its brokers.
#[derive(Debug)]
pub struct Cluster {
    options: ClusterOptions,
    endpoint_type: EndpointType,
    bootstrap: Vec<(String, u16)>,
    brokers: BTreeMap<i32, BrokerAddress>,
    controller_id: i32,
    /// The idle connection to each node, by node id. A request removes it while it is in use.
    connections: BTreeMap<i32, Connection>,
    /// The brokers whose last request failed, the latest failure last. Metadata lists a dead broker
    /// until the controller fences it.
    failed: Vec<i32>,
}

/// The growing pauses between the attempts of one operation, which end at its time limit.
#[derive(Debug)]
pub struct Retries {
    deadline: Instant,
    backoff: Backoff,
}

impl Retries {
    /// Starts an operation with this time limit.
    pub fn new(limit: Duration) -> Self {
        Self {
            deadline: clock::now() + limit,
            backoff: Backoff::doubling(BACKOFF_MIN),
        }
    }

    /// Waits for the next attempt, or returns `false` at once if there is no time for one.
    pub async fn wait(&mut self) -> bool {
        let delay = self.backoff.next_delay(BACKOFF_MAX);
        if clock::now() + delay >= self.deadline {
            return false;
        }
        clock::sleep(delay).await;
        true
    }
}

impl Cluster {
    /// Connects to the first broker that can be reached, and learns of the others from it.
    pub async fn connect(options: ClusterOptions) -> Result<Self, ClientError> {
        Self::connect_to(EndpointType::Broker, options).await
    }

    /// Like [`Self::connect`], but the bootstrap servers may also be controllers.
    pub async fn connect_to(
        endpoint_type: EndpointType,
        options: ClusterOptions,
    ) -> Result<Self, ClientError> {
        let mut cluster = Self::unconnected(endpoint_type, options).await?;
        cluster.refresh().await?;
        Ok(cluster)
    }

    /// Only resolves the bootstrap servers, for clients that have time limits of their own.
    pub async fn unconnected(
        endpoint_type: EndpointType,
        options: ClusterOptions,
    ) -> Result<Self, ClientError> {
        let bootstrap = options.bootstrap_addresses().inspect_err(|error| {
            log_failure(&format!("Invalid url in bootstrap.servers: {error}"), true)
        })?;
        let bootstrap = resolvable_addresses(bootstrap).await?;
        Ok(Self {
            options,
            endpoint_type,
            bootstrap,
            brokers: BTreeMap::new(),
            controller_id: BOOTSTRAP_ID,
            connections: BTreeMap::new(),
            failed: Vec::new(),
        })
    }

    pub fn endpoint_type(&self) -> EndpointType {
        self.endpoint_type
    }

    /// Requests the current nodes and the active controller.
    pub async fn refresh(&mut self) -> Result<(), ClientError> {
        match self.endpoint_type {
            EndpointType::Broker => self.metadata(Some(&[])).await.map(drop),
            EndpointType::Controller => self.find_active_controller(&mut self.retries()).await,
        }
    }

    /// Asks the controllers in turn until one of them reports which controller is active.
    async fn find_active_controller(&mut self, retries: &mut Retries) -> Result<(), ClientError> {
        let request =
            DescribeClusterRequest::default().with_endpoint_type(EndpointType::Controller as i8);
        loop {
            let asked = self.any_node();
            let error = match self
                .call_once(Target::Broker(asked), &request, i16::MAX)
                .await
            {
                Ok(response) => {
                    if self.learn_controllers(&response)? {
                        return Ok(());
                    } else {
                        // This controller may be cut off from the others.
                        self.avoid(asked);
                        ClientError::NoController
                    }
                }
                Err(error) if error.is_retriable() => error,
                Err(error) => return Err(error),
            };
            if !retries.wait().await {
                return Err(error);
            }
        }
    }

    /// Stores the controllers that the response lists. Returns whether the active one is among
    /// them.
    fn learn_controllers(
        &mut self,
        response: &DescribeClusterResponse,
    ) -> Result<bool, ClientError> {
        let code = ErrorCode::from_code(response.error_code);
        let code = code.unwrap_or(ErrorCode::UnknownServerError);
        if code != ErrorCode::None {
            let message = response.error_message.as_deref();
            let message = message.unwrap_or_else(|| code.message()).to_owned();
            return Err(ClientError::Refused { code, message });
        }
        let listed = response.brokers.iter().map(|node| {
            let address = BrokerAddress::new(&node.host, node.port, node.rack.as_deref());
            (node.broker_id.0, address)
        });
        self.brokers = listed.collect();
        self.controller_id = response.controller_id.0;
        Ok(self.brokers.contains_key(&self.controller_id))
    }

    /// The brokers by id, as of the last Metadata response.
    pub fn brokers(&self) -> &BTreeMap<i32, BrokerAddress> {
        &self.brokers
    }

    /// Sends a request and returns its response. If the connection fails, the request is repeated
    /// until `api_timeout` has passed, with another broker unless the target is a specific one.
    pub async fn call<R: Callable>(
        &mut self,
        target: Target,
        request: &R,
    ) -> Result<R::Response, ClientError> {
        let mut call = Call::new(request);
        self.exchange(target, &mut call).await?;
        Ok(call.into_response())
    }

    fn exchange<'a>(&'a mut self, target: Target, call: &'a mut dyn AnyCall) -> Exchange<'a> {
        Box::pin(async move {
            let mut retries = self.retries();
            loop {
                match self.exchange_once(target, call, i16::MAX).await {
                    Err(error) if error.is_retriable() && retries.wait().await => {
                        if self.endpoint_type == EndpointType::Controller {
                            self.find_active_controller(&mut retries).await?;
                        }
                    }
                    ended => return ended,
                }
            }
        })
    }

    /// Sends a request once, in a version of at most `newest`. This is for requests to a leader or
    /// coordinator, which the caller must look up again if the broker is unreachable.
    pub async fn call_once<R: Callable>(
        &mut self,
        target: Target,
        request: &R,
        newest: i16,
    ) -> Result<R::Response, ClientError> {
        let mut call = Call::new(request);
        self.exchange_once(target, &mut call, newest).await?;
        Ok(call.into_response())
    }

    fn exchange_once<'a>(
        &'a mut self,
        target: Target,
        call: &'a mut dyn AnyCall,
        newest: i16,
    ) -> Exchange<'a> {
        Box::pin(async move {
            let node_id = self.node_id(target);
            let idle = self.connections.remove(&node_id);
            let idle = idle.and_then(Connection::into_open);
            // Mark the node as failed in advance, and undo that below once it has responded. A
            // request that is cancelled in between thus leaves the node marked and its connection
            // closed.
            self.avoid(node_id);
            let is_new = idle.is_none();
            let mut connection = match idle {
                Some(connection) => connection,
                None => self.open_connection(node_id).await?,
            };
            let called = match connection.version_for(call) {
                Ok(version) => connection.exchange(call, version.min(newest)).await,
                Err(unsupported) => Err(unsupported),
            };
            match &called {
                Err(error) if error.is_retriable() && is_new => {
                    warn!(
                        "Node {node_id} has not served a request: {error}{}",
                        advice(error, node_id)
                    );
                }
                Err(error) if error.is_retriable() => {}
                Ok(()) | Err(_) => {
                    self.failed.pop();
                    self.connections.insert(node_id, connection);
                }
            }
            called
        })
    }

    /// Closes the connection to a node, and makes it the last choice for requests that any node can
    /// handle.
    fn avoid(&mut self, node_id: i32) {
        self.connections.remove(&node_id);
        self.failed.retain(|id| *id != node_id);
        self.failed.push(node_id);
    }

    /// Starts the time limit of an operation with its repetitions.
    pub fn retries(&self) -> Retries {
        Retries::new(self.options.api_timeout)
    }

    /// The limit for one request in milliseconds.
    pub fn request_timeout_ms(&self) -> i32 {
        let limit = self.options.request_timeout.as_millis();
        limit.try_into().unwrap_or(i32::MAX)
    }

    /// Opens another connection to a broker, for requests that wait, such as JoinGroup and Fetch.
    pub fn open_connection(
        &self,
        node_id: i32,
    ) -> BoxFuture<'static, Result<Connection, ClientError>> {
        let addresses = match self.brokers.get(&node_id) {
            Some(broker) => vec![(broker.host.clone(), broker.port)],
            None if node_id == BOOTSTRAP_ID => self.bootstrap.clone(),
            None => Vec::new(),
        };
        let options = self.options.clone();
        Box::pin(async move {
            let mut last_error = ClientError::UnknownBroker { node_id };
            let is_only_server = node_id == BOOTSTRAP_ID && addresses.len() == 1;
            for (host, port) in addresses {
                let id = &options.client_id;
                let limit = options.request_timeout;
                match Connection::open((&host, port), &options.security, id, limit).await {
                    Ok(connection) => return Ok(connection),
                    Err(error) => {
                        let message = format!(
                            "Connection to node {node_id} ({host}:{port}) could not be established. \
                             Node may not be available: {error}{}",
                            advice(&error, node_id)
                        );
                        log_failure(&message, is_only_server && !error.is_retriable());
                        last_error = error;
                    }
                }
            }
            Err(last_error)
        })
    }

    /// Chooses the node that gets a request for `target`.
    fn node_id(&self, target: Target) -> i32 {
        let controller = self.controller_id;
        match target {
            Target::Broker(node_id) => node_id,
            // Controllers do not forward requests, so each must go to the active one.
            Target::Any | Target::Controller if self.endpoint_type == EndpointType::Controller => {
                controller
            }
            // Every other broker forwards the request to the active controller.
            Target::Controller
                if self.brokers.contains_key(&controller) && !self.failed.contains(&controller) =>
            {
                controller
            }
            Target::Any | Target::Controller => self.any_node(),
        }
    }

    /// Returns a connected node, or else one that has not failed, or else the one whose last
    /// failure is the oldest.
    fn any_node(&self) -> i32 {
        let connected = self.connections.keys().next().copied();
        let known = self.brokers.keys().copied().chain([BOOTSTRAP_ID]);
        let last_failure = |id: &i32| self.failed.iter().position(|it| it == id);
        connected
            .or_else(|| known.min_by_key(last_failure))
            .unwrap_or(BOOTSTRAP_ID)
    }

    /// Requests the metadata of some topics, or of all for `None`, without creating them.
    pub async fn metadata(
        &mut self,
        topics: Option<&[&str]>,
    ) -> Result<MetadataResponse, ClientError> {
        self.metadata_with(topics, false).await
    }

    /// Like [`Self::metadata`]. With `create_topics`, a broker may create missing topics, as it does
    /// for a producer.
    pub async fn metadata_with(
        &mut self,
        topics: Option<&[&str]>,
        create_topics: bool,
    ) -> Result<MetadataResponse, ClientError> {
        if self.endpoint_type == EndpointType::Controller {
            return Err(ClientError::Refused {
                code: ErrorCode::UnsupportedEndpointType,
                message:
                    "This Admin API is not yet supported when communicating directly with the \
                          controller quorum."
                        .to_owned(),
            });
        }
        let topic = |name: &&str| {
            let name = TopicName(StrBytes::from_string((*name).to_owned()));
            MetadataRequestTopic::default().with_name(Some(name))
        };
        let request = MetadataRequest::default()
            .with_topics(topics.map(|names| names.iter().map(topic).collect()))
            .with_allow_auto_topic_creation(create_topics);
        let response = self.call(Target::Any, &request).await?;
        let listed = response.brokers.iter().map(|broker| {
            let address = BrokerAddress::new(&broker.host, broker.port, broker.rack.as_deref());
            (broker.node_id.0, address)
        });
        self.brokers = listed.collect();
        self.controller_id = response.controller_id.0;
        Ok(response)
    }

    /// The id of the broker that coordinates a group. Waits while the coordinator is not available.
    pub async fn group_coordinator(
        &mut self,
        group_id: &str,
    ) -> Result<Result<i32, ErrorCode>, ClientError> {
        self.coordinator(GROUP_KEY, group_id).await
    }

    /// Like [`Self::group_coordinator`], for a transactional id.
    pub async fn transaction_coordinator(
        &mut self,
        transactional_id: &str,
    ) -> Result<Result<i32, ErrorCode>, ClientError> {
        self.coordinator(TRANSACTION_KEY, transactional_id).await
    }

    /// Sends FindCoordinator until the coordinator of `key` is available or `api_timeout` has
    /// passed. The inner error is the error code of the last response.
    async fn coordinator(
        &mut self,
        key_type: i8,
        key: &str,
    ) -> Result<Result<i32, ErrorCode>, ClientError> {
        let request = FindCoordinatorRequest::default()
            .with_key_type(key_type)
            .with_coordinator_keys(vec![StrBytes::from_string(key.to_owned())]);
        let deadline = clock::now() + self.options.api_timeout;
        loop {
            let response = self.call(Target::Any, &request).await?;
            let found = response.coordinators.first();
            let (code, node_id) = found.map_or((response.error_code, -1), |found| {
                (found.error_code, found.node_id.0)
            });
            let code = ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError);
            let is_starting = matches!(
                code,
                ErrorCode::CoordinatorNotAvailable | ErrorCode::CoordinatorLoadInProgress
            );
            if code == ErrorCode::None {
                return Ok(Ok(node_id));
            }
            if !is_starting || clock::now() >= deadline {
                return Ok(Err(code));
            }
            clock::sleep(BACKOFF_MIN).await;
        }
    }
}

/// Logs why a server cannot be used. `is_final` means that no other attempt follows.
fn log_failure(message: &str, is_final: bool) {
    if is_final {
        event!(name: RETURNED_ERROR_EVENT, target: LOGGER, Level::WARN, "{message}");
    } else {
        warn!("{message}");
    }
}

/// Returns a sentence to append to a connection error, which suggests what the user of a tool can
/// pass or change. It is empty if there is no advice.
fn advice(error: &ClientError, node_id: i32) -> &'static str {
    match (error, node_id) {
        (ClientError::Disconnected { .. }, BOOTSTRAP_ID) => SECURITY_ADVICE,
        (ClientError::NotConnected { source, .. }, _)
            if source.kind() == ErrorKind::UnexpectedEof =>
        {
            ". Correct security.protocol in the file of --command-config"
        }
        (ClientError::NotConnected { .. } | ClientError::TimedOut { .. }, BOOTSTRAP_ID) => {
            ". Pass the address of a running node with --bootstrap-server, or with the option that \
             has named this one"
        }
        (ClientError::NotConnected { .. }, _) => {
            ". If it runs, its advertised.listeners must name an address that this machine reaches"
        }
        _ => "",
    }
}

/// Returns the addresses whose host has an IP address, or an error if there is none.
async fn resolvable_addresses(
    addresses: Vec<(String, u16)>,
) -> Result<Vec<(String, u16)>, ClientError> {
    let is_only_server = addresses.len() == 1;
    let mut resolvable = Vec::new();
    let mut error = ClientError::InvalidAddress {
        address: String::new(),
    };
    for (host, port) in addresses {
        match net::resolve(&host, port).await {
            Ok(_) => resolvable.push((host, port)),
            Err(source) => {
                let message = format!(
                    "Couldn't resolve server {host}:{port} from bootstrap.servers as DNS resolution \
                     failed for {host}"
                );
                log_failure(&message, is_only_server);
                error = ClientError::UnknownHost { host, source };
            }
        }
    }
    if resolvable.is_empty() {
        Err(error)
    } else {
        Ok(resolvable)
    }
}

/// Splits `host:port`; the host may be an IPv6 address in brackets.
fn split_address(address: &str) -> Result<(String, u16), ClientError> {
    let parts = address.rsplit_once(':');
    let parsed = parts.and_then(|(host, port)| Some((host, port.parse().ok()?)));
    match parsed {
        Some((host, port)) if !host.is_empty() => {
            // `PLAINTEXT://host:port` is accepted as by Java's client.
            let host = host.rsplit_once("//").map_or(host, |(_, host)| host);
            let host = host.trim_start_matches('[').trim_end_matches(']');
            Ok((host.to_owned(), port))
        }
        _ => Err(ClientError::InvalidAddress {
            address: address.to_owned(),
        }),
    }
}
