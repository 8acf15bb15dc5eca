//! A cluster of nodes on this machine, each Barnabas or Apache Kafka, which a test starts, stops,
//! kills, freezes and restarts.
//!
//! Nodes have the ids 1, 2, 3 and so on. Each is a [`Broker`], so the helpers for clients and tools
//! accept it. All options but roles, listeners, voters and [timeouts](crate::timeouts) have Kafka's
//! defaults unless a test sets them.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;
use std::thread;
use std::time::Duration;

use kafka_protocol::messages::create_topics_request::CreatableReplicaAssignment;
use kafka_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use kafka_protocol::messages::{
    BrokerId, CreateTopicsRequest, DescribeQuorumRequest, MetadataRequest,
};
use kafka_protocol::protocol::Request;
use nix::sys::signal::Signal;
use uuid::Uuid;

use crate::broker::{CLUSTER_ID, binary, free_port};
use crate::effect::{RunningNodes, wait_for_kafka_controller};
use crate::failure::{set_up, set_up_unless, wait_ran_out};
use crate::link::Link;
use crate::process::run;
use crate::topics::create_request;
use crate::wait::{LIMIT, poll};
use crate::wire::{Connection, list_offsets, metadata, topic_name};
use crate::{Broker, BrokerKind, KafkaRelease, certificates};

/// How long a node has for a response before it counts as unreachable.
const RESPONSE_LIMIT: Duration = Duration::from_secs(10);

/// Options with which a lost node is noticed within seconds, but one that only stalls is kept, and
/// with which the first group starts quickly.
pub const QUICK_FAILOVER: &[(&str, &str)] = &[
    ("broker.session.timeout.ms", "6000"),
    ("broker.heartbeat.interval.ms", "500"),
    ("replica.lag.time.max.ms", "6000"),
    ("offsets.topic.num.partitions", "3"),
    ("group.initial.rebalance.delay.ms", "0"),
];

/// The value of `process.roles`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Roles {
    Broker,
    Controller,
    Both,
}

/// How nodes find the controllers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Discovery {
    /// All nodes have `controller.quorum.voters`.
    StaticVoters,
    /// Nodes that are only brokers have `controller.quorum.bootstrap.servers` instead.
    BootstrapServers,
    /// All nodes have bootstrap servers, and controllers are formatted with the voters (KIP-853).
    InitialControllers,
}

/// A partition as a Metadata response describes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionState {
    /// The id of the leader, or -1.
    pub leader: i32,
    pub leader_epoch: i32,
    pub replicas: Vec<i32>,
    /// The replicas in sync, in ascending order.
    pub isr: Vec<i32>,
}

/// The nodes of a cluster, running or not. They are killed when it is dropped.
pub struct Cluster {
    nodes: Vec<Node>,
    discovery: Discovery,
    /// The controllers that found the quorum, if not all do.
    first_voters: Option<Vec<i32>>,
    has_tls_between_nodes: bool,
    frozen: BTreeSet<i32>,
    /// The proxies by the ids of a node and of the controller that it reaches through them.
    links: BTreeMap<(i32, i32), Link>,
}

struct Node {
    broker: Broker,
    roles: Roles,
    /// The port for other brokers, if they use TLS.
    internal_port: u16,
}

impl Cluster {
    /// Starts nodes of the kind under test that are both broker and controller.
    #[track_caller]
    pub fn start_combined(count: usize, options: &[(&str, &str)]) -> Self {
        Self::start(&vec![(BrokerKind::from_env(), Roles::Both); count], options)
    }

    /// Starts these nodes, and waits until every broker lists all others.
    #[track_caller]
    pub fn start(nodes: &[(BrokerKind, Roles)], options: &[(&str, &str)]) -> Self {
        let mut cluster = Self::prepare(nodes, options);
        cluster.start_all();
        cluster
    }

    /// Creates the directories of the nodes and reserves their ports, but starts nothing.
    pub fn prepare(nodes: &[(BrokerKind, Roles)], options: &[(&str, &str)]) -> Self {
        let running_nodes = RunningNodes::default();
        let nodes = nodes.iter().map(|&(kind, roles)| {
            let mut broker = Broker::prepare(options);
            broker.switch_to(kind);
            broker.running_nodes = running_nodes.clone();
            broker.set_env("CLUSTER_ID", CLUSTER_ID);
            Node {
                broker,
                roles,
                internal_port: free_port(),
            }
        });
        let mut cluster = Self {
            nodes: nodes.collect(),
            discovery: Discovery::StaticVoters,
            first_voters: None,
            has_tls_between_nodes: false,
            frozen: BTreeSet::new(),
            links: BTreeMap::new(),
        };
        cluster.configure();
        cluster
    }

    /// Selects how nodes find the controllers from their next start on.
    pub fn set_discovery(&mut self, discovery: Discovery) {
        self.discovery = discovery;
        self.configure();
    }

    /// Lets only these controllers found the quorum. The others begin as observers.
    pub fn set_first_voters(&mut self, ids: &[i32]) {
        self.first_voters = Some(ids.to_vec());
        self.configure();
    }

    fn first_voters(&self) -> Vec<i32> {
        self.first_voters
            .clone()
            .unwrap_or_else(|| self.controllers())
    }

    /// Gives a node other roles from its next start on.
    pub fn set_roles(&mut self, id: i32, roles: Roles) {
        self.nodes[index(id)].roles = roles;
        self.configure();
    }

    /// Moves the controller listener of a stopped node.
    pub fn set_controller_port(&mut self, id: i32, port: u16) {
        self.node_mut(id).controller_port = port;
        self.configure();
    }

    /// Gives a node another IP address than 127.0.0.1, before the first start.
    pub fn set_host(&mut self, id: i32, host: &str) {
        self.node_mut(id).host = host.to_owned();
        self.configure();
    }

    /// Makes nodes use TLS with client certificates among each other. Clients need no TLS.
    pub fn use_tls_between_nodes(&mut self) {
        certificates::create(&self.node(1).tls_directory());
        self.has_tls_between_nodes = true;
        self.configure();
    }

    /// Puts a proxy between each node and each other controller, before the first start. Only nodes
    /// with `controller.quorum.voters` keep using them; others get the addresses from the leader.
    pub fn use_links(&mut self) {
        for from in self.ids() {
            for to in self.controllers().into_iter().filter(|to| *to != from) {
                let link = Link::to(&self.node(to).controller_address());
                self.links.insert((from, to), link);
            }
        }
        self.configure();
    }

    /// The proxy through which the node `from` reaches the controller `to`.
    #[track_caller]
    pub fn link(&self, from: i32, to: i32) -> &Link {
        self.links.get(&(from, to)).expect("use_links was called")
    }

    /// The proxies of all connections from a node to controllers, and to its own controller.
    pub fn links_of(&self, id: i32) -> Vec<&Link> {
        let links = self.links.iter();
        let links = links.filter(|((from, to), _)| [*from, *to].contains(&id));
        links.map(|(_, link)| link).collect()
    }

    /// The proxies between all nodes and controllers.
    pub fn links(&self) -> Vec<&Link> {
        self.links.values().collect()
    }

    fn configure(&mut self) {
        for id in self.ids() {
            let log_dir = self.node(id).log_dir();
            let properties = format!("node.id={id}\nlog.dirs={}\n", log_dir.display())
                + &self.listener_properties(id)
                + &self.quorum_property(id);
            self.node_mut(id).cluster_properties = Some(properties);
        }
    }

    fn listener_properties(&self, id: i32) -> String {
        let node = &self.nodes[index(id)];
        let controller = format!("CONTROLLER://{}", node.broker.controller_address());
        let mut broker = format!("PLAINTEXT://{}", node.broker.bootstrap());
        let mut text = "controller.listener.names=CONTROLLER\n".to_owned();
        if self.has_tls_between_nodes {
            broker += &format!(",SSL://{}:{}", node.broker.host, node.internal_port);
            text += &format!(
                "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SSL:SSL,CONTROLLER:SSL\n\
                 inter.broker.listener.name=SSL\nssl.client.auth=required\n\
                 ssl.keystore.type=PEM\nssl.keystore.location={0}/server.pem\n\
                 ssl.truststore.type=PEM\nssl.truststore.location={0}/ca.pem\n",
                self.node(1).tls_directory().display()
            );
        }
        let (roles, listeners) = match node.roles {
            Roles::Broker => ("broker", broker),
            Roles::Controller => ("controller", controller),
            Roles::Both => ("broker,controller", format!("{broker},{controller}")),
        };
        text + &format!("process.roles={roles}\nlisteners={listeners}\n")
    }

    fn quorum_property(&self, id: i32) -> String {
        let has_voters = match self.discovery {
            Discovery::StaticVoters => true,
            Discovery::BootstrapServers => self.first_voters().contains(&id),
            Discovery::InitialControllers => false,
        };
        if has_voters {
            let voters = self.list_controllers(&self.first_voters(), |to, address| {
                let link = self.links.get(&(id, to));
                format!("{to}@{}", link.map_or(address, Link::address))
            });
            format!("controller.quorum.voters={voters}\n")
        } else {
            format!(
                "controller.quorum.bootstrap.servers={}\n",
                self.controller_bootstrap()
            )
        }
    }

    fn list_controllers(&self, ids: &[i32], entry: impl Fn(i32, String) -> String) -> String {
        let entry = |id| entry(id, self.node(id).controller_address());
        let entries: Vec<_> = ids.iter().copied().map(entry).collect();
        entries.join(",")
    }

    /// Starts all nodes that do not run, and waits until every broker lists all others.
    #[track_caller]
    pub fn start_all(&mut self) {
        let mut stopped = self.ids();
        stopped.retain(|id| !self.node(*id).is_alive());
        self.start_nodes(&stopped);
        let request = MetadataRequest::default().with_topics(Some(Vec::new()));
        let brokers = self.running_brokers();
        let is_recovering = stopped.iter().any(|id| self.node(*id).is_recovering);
        for id in &brokers {
            set_up_unless(is_recovering, || {
                self.wait_until("each broker lists all brokers", || {
                    let response = self.try_call(*id, 12, &request);
                    response.is_some_and(|response| response.brokers.len() >= brokers.len())
                })
            });
        }
    }

    /// Starts nodes at the same time, since none is ready without a majority of the controllers.
    #[track_caller]
    pub fn start_nodes(&mut self, ids: &[i32]) {
        self.launch(ids);
        for id in ids {
            self.node(*id).wait_until_ready();
        }
        // Kafka's controllers may have no levels while another one is stopped or runs Barnabas.
        let controllers = self.controllers();
        let runs_kafka =
            |id: &i32| self.is_running(*id) && self.node(*id).kind() == BrokerKind::ApacheKafka;
        if controllers.iter().all(runs_kafka) {
            for id in ids.iter().filter(|id| controllers.contains(id)) {
                wait_for_kafka_controller(&self.node(*id).controller_address());
            }
        }
    }

    /// Starts nodes and does not wait until they are ready.
    pub fn launch(&mut self, ids: &[i32]) {
        let cluster = &*self;
        thread::scope(|scope| {
            for id in ids {
                scope.spawn(|| cluster.format_if_needed(*id));
            }
        });
        for id in ids {
            self.node_mut(*id).launch();
        }
    }

    fn format_if_needed(&self, id: i32) {
        let node = self.node(id);
        if node.log_dir().exists() {
            return;
        }
        let voters = self.list_controllers(&self.first_voters(), |id, address| {
            format!("{id}@{address}:directory{id:012}A")
        });
        let mut options = Vec::new();
        if self.discovery == Discovery::InitialControllers && self.controllers().contains(&id) {
            options = if self.first_voters().contains(&id) {
                vec!["--initial-controllers", &voters]
            } else {
                vec!["--no-initial-controllers"]
            };
        }
        let has_barnabas = self
            .nodes
            .iter()
            .any(|it| it.broker.kind() == BrokerKind::Barnabas);
        match node.kind() {
            // All nodes get the levels with which Barnabas formats itself.
            BrokerKind::ApacheKafka if node.release != KafkaRelease::V4_1 && has_barnabas => {
                options.extend(["--release-version", "4.1", "--feature", "share.version=1"]);
                node.format_with_kafka_storage(&options);
            }
            BrokerKind::ApacheKafka => node.format_with_kafka_storage(&options),
            // Barnabas formats its directory at the start.
            BrokerKind::Barnabas if options.is_empty() => {}
            BrokerKind::Barnabas => {
                let mut command = Command::new(binary());
                command.args(["format", "--cluster-id", CLUSTER_ID, "--config"]);
                command.arg(node.write_properties()).args(options);
                run("barnabas format", &mut command, b"", LIMIT).expect_success();
            }
        }
    }

    /// Starts a node that has ended, and waits until it is ready.
    #[track_caller]
    pub fn restart(&mut self, id: i32) {
        self.start_nodes(&[id]);
    }

    /// Stops a node with SIGTERM and checks the exit status of a clean stop.
    #[track_caller]
    pub fn stop(&mut self, id: i32) {
        self.node_mut(id).stop();
    }

    /// Kills a node with SIGKILL.
    #[track_caller]
    pub fn kill(&mut self, id: i32) {
        self.node_mut(id).kill();
        self.frozen.remove(&id);
    }

    /// Suspends a node with SIGSTOP. Its connections stay open.
    pub fn freeze(&mut self, id: i32) {
        let node = self.node(id);
        node.running_nodes.remove(&node.bootstrap());
        node.freeze();
        self.frozen.insert(id);
    }

    /// Resumes a frozen node.
    pub fn resume(&mut self, id: i32) {
        let node = self.node(id);
        node.process().signal(Signal::SIGCONT);
        node.running_nodes.insert(node.endpoint());
        self.frozen.remove(&id);
    }

    pub fn node(&self, id: i32) -> &Broker {
        &self.nodes[index(id)].broker
    }

    pub fn node_mut(&mut self, id: i32) -> &mut Broker {
        &mut self.nodes[index(id)].broker
    }

    pub fn ids(&self) -> Vec<i32> {
        (1..).take(self.nodes.len()).collect()
    }

    pub fn brokers(&self) -> Vec<i32> {
        self.ids_except(Roles::Controller)
    }

    pub fn controllers(&self) -> Vec<i32> {
        self.ids_except(Roles::Broker)
    }

    fn ids_except(&self, roles: Roles) -> Vec<i32> {
        let mut ids = self.ids();
        ids.retain(|id| self.nodes[index(*id)].roles != roles);
        ids
    }

    fn is_running(&self, id: i32) -> bool {
        self.node(id).is_alive() && !self.frozen.contains(&id)
    }

    /// The brokers that have neither ended nor are frozen.
    pub fn running_brokers(&self) -> Vec<i32> {
        let mut ids = self.brokers();
        ids.retain(|id| self.is_running(*id));
        ids
    }

    /// A running broker, for the helpers that run clients and tools.
    #[track_caller]
    pub fn any_broker(&self) -> &Broker {
        self.node(*self.running_brokers().first().expect("a broker runs"))
    }

    /// The addresses of all brokers, as `bootstrap.servers` takes them.
    pub fn bootstrap(&self) -> String {
        let address = |id| self.node(id).bootstrap();
        let addresses: Vec<_> = self.brokers().into_iter().map(address).collect();
        addresses.join(",")
    }

    /// The addresses of all controllers, as `--bootstrap-controller` takes them.
    pub fn controller_bootstrap(&self) -> String {
        self.list_controllers(&self.controllers(), |_, address| address)
    }

    /// Sends a request to a broker on a new connection; returns nothing if it does not respond soon.
    pub fn try_call<R: Request>(&self, id: i32, version: i16, request: &R) -> Option<R::Response> {
        let connection = Connection::try_open(&self.node(id).bootstrap(), RESPONSE_LIMIT);
        connection.ok()?.try_call(version, request).ok()
    }

    /// Creates a topic, waits until all its replicas are in sync, and returns its id.
    #[track_caller]
    pub fn create_topic(
        &self,
        topic: &str,
        partitions: i32,
        replication_factor: i16,
        options: &[(&str, &str)],
    ) -> Uuid {
        let mut request = create_request(topic, partitions, options);
        request.topics[0].replication_factor = replication_factor;
        self.create(&request)
    }

    /// The same with the replicas of each partition, of which the first is the leader.
    #[track_caller]
    pub fn create_topic_on(
        &self,
        topic: &str,
        replicas: &[&[i32]],
        options: &[(&str, &str)],
    ) -> Uuid {
        self.create(&create_request_on(topic, replicas, options))
    }

    #[track_caller]
    fn create(&self, request: &CreateTopicsRequest) -> Uuid {
        let response = Connection::open(self.any_broker()).call(7, request);
        let created = &response.topics[0];
        assert_eq!(created.error_code, 0, "{created:?}");
        set_up(|| self.wait_until_in_sync(&created.name));
        created.topic_id
    }

    /// The partitions of a topic in the metadata of one broker, if it responds and has the topic.
    pub fn partitions_at(&self, id: i32, topic: &str) -> Option<Vec<PartitionState>> {
        let mut rows = self
            .try_call(id, 12, &metadata(topic))?
            .topics
            .pop()?
            .partitions;
        rows.sort_by_key(|row| row.partition_index);
        let states = rows.iter().map(|row| {
            let mut isr: Vec<_> = row.isr_nodes.iter().map(|id| id.0).collect();
            isr.sort_unstable();
            PartitionState {
                leader: row.leader_id.0,
                leader_epoch: row.leader_epoch,
                replicas: row.replica_nodes.iter().map(|id| id.0).collect(),
                isr,
            }
        });
        (!rows.is_empty()).then(|| states.collect())
    }

    /// Waits until all running brokers describe a topic alike and as wanted; returns its partitions.
    #[track_caller]
    pub fn wait_for_partitions(
        &self,
        topic: &str,
        is_wanted: impl Fn(&[PartitionState]) -> bool,
    ) -> Vec<PartitionState> {
        let mut views = Vec::new();
        let found = poll(LIMIT, || {
            let brokers = self.running_brokers().into_iter();
            views = brokers.map(|id| self.partitions_at(id, topic)).collect();
            let first = views.first()?;
            let agree = views.iter().all(|view| view == first);
            first.clone().filter(|states| agree && is_wanted(states))
        });
        let Some(found) = found else {
            wait_ran_out(format!(
                "{topic} is not as expected within {LIMIT:?}; each broker has: {views:?}"
            ));
        };
        found
    }

    /// Waits until each partition of a topic is served and has all its replicas in sync.
    #[track_caller]
    pub fn wait_until_in_sync(&self, topic: &str) {
        self.wait_for_partitions(topic, |states| {
            (0..).zip(states).all(|(partition, state)| {
                state.isr.len() == state.replicas.len()
                    && self.serves(state.leader, topic, partition)
            })
        });
    }

    /// Waits until a running broker serves a partition as its leader, and returns its id.
    #[track_caller]
    pub fn leader(&self, topic: &str, partition: i32) -> i32 {
        let at = usize::try_from(partition).expect("partitions count from 0");
        let is_served =
            |states: &[PartitionState]| self.serves(states[at].leader, topic, partition);
        self.wait_for_partitions(topic, is_served)[at].leader
    }

    fn serves(&self, id: i32, topic: &str, partition: i32) -> bool {
        self.running_brokers().contains(&id)
            && self
                .try_call(id, 7, &list_offsets(topic, partition, -1))
                .is_some_and(|response| response.topics[0].partitions[0].error_code == 0)
    }

    /// Waits until a running node is the active controller, and returns its id.
    #[track_caller]
    pub fn active_controller(&self) -> i32 {
        let topic = TopicData::default()
            .with_topic_name(topic_name("__cluster_metadata"))
            .with_partitions(vec![PartitionData::default()]);
        let request = DescribeQuorumRequest::default().with_topics(vec![topic]);
        let ask = |id: i32| {
            // Brokers forward the request, which reaches controllers with TLS as well.
            let address = if self.has_tls_between_nodes {
                self.node(id).bootstrap()
            } else {
                self.node(id).controller_address()
            };
            let mut connection = Connection::try_open(&address, RESPONSE_LIMIT).ok()?;
            let mut response = connection.try_call(0, &request).ok()?;
            let row = response.topics.pop()?.partitions.pop()?;
            (row.error_code == 0).then_some((row.leader_epoch, row.leader_id.0))
        };
        self.wait_for("a controller is active", || {
            let running = self.ids().into_iter().filter(|id| self.is_running(*id));
            let (_, leader) = running.filter_map(ask).max()?;
            (leader > 0 && self.is_running(leader)).then_some(leader)
        })
    }

    /// Makes all nodes log their requests from their next start on.
    pub fn log_requests(&mut self) {
        for node in &mut self.nodes {
            let filter = "info,barnabas::api::requests=debug,barnabas::server::exit_watch=debug";
            node.broker.set_env("BARNABAS_LOG", filter);
        }
    }

    /// Waits until the other controllers would notice the exit of a broker at once. This needs
    /// [`Self::log_requests`].
    #[track_caller]
    pub fn wait_until_watched(&self, id: i32) {
        for controller in self.controllers().into_iter().filter(|it| *it != id) {
            let client = format!("\"controller-{controller}\"");
            // A controller also makes connections that it does not keep, and logs only those it does.
            self.wait_until("each controller watches the broker", || {
                let [requests, watches] =
                    [id, controller].map(|it| self.node(it).process().output());
                let kept =
                    Vec::from_iter(watches.lines().filter_map(|it| address_after(it, "local")));
                requests
                    .lines()
                    .filter(|it| it.contains(&client) && !it.contains("listener=CONTROLLER"))
                    .filter_map(|it| address_after(it, "peer"))
                    .any(|peer| kept.contains(&peer))
            });
        }
    }

    /// Waits until a condition is true.
    #[track_caller]
    pub fn wait_until(&self, description: &str, mut condition: impl FnMut() -> bool) {
        self.wait_for(description, || condition().then_some(()));
    }

    /// Waits until `find` returns a value.
    #[track_caller]
    pub fn wait_for<T>(&self, description: &str, find: impl FnMut() -> Option<T>) -> T {
        let Some(found) = poll(LIMIT, find) else {
            let running = self.running_brokers();
            wait_ran_out(format!(
                "not within {LIMIT:?}: {description}; running brokers: {running:?}"
            ));
        };
        found
    }
}

/// The address in a field of a line of the log, as text or as JSON.
fn address_after<'a>(line: &'a str, field: &str) -> Option<&'a str> {
    let labels = [format!(" {field}="), format!("\"{field}\":\"")];
    let (_, rest) = labels.iter().find_map(|label| line.split_once(label))?;
    rest.split([' ', '"']).next()
}

fn index(id: i32) -> usize {
    usize::try_from(id - 1).expect("node ids count from 1")
}

/// The request for a topic with the replicas of each partition.
pub fn create_request_on(
    topic: &str,
    replicas: &[&[i32]],
    options: &[(&str, &str)],
) -> CreateTopicsRequest {
    let assignments = (0..).zip(replicas).map(|(partition, ids)| {
        CreatableReplicaAssignment::default()
            .with_partition_index(partition)
            .with_broker_ids(ids.iter().copied().map(BrokerId).collect())
    });
    let mut request = create_request(topic, -1, options);
    request.topics[0].replication_factor = -1;
    request.topics[0].assignments = assignments.collect();
    request
}
