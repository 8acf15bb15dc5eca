//! A simulated cluster: the roles and the options of its nodes.

use std::path::Path;
use std::rc::Rc;

use super::node::{BROKER, CONTROLLER_PORT, JOINING, SimNode};
use barnabas_base::logging::info;
use barnabas_os::sim::host::Host;
use barnabas_os::sim::{self, net};

const LOGGER: &str = "barnabas::sim::cluster";

pub(super) const REPLICATION_FACTOR: usize = 3;

/// The value of `process.roles` for each node.
pub(super) type Layout = &'static [&'static str];

/// Sizes are small, so that much happens in a short run.
const OPTIONS: &str = "
    cluster.id=c2ltdWxhdGVkLWNsdXN0ZQ
    controller.listener.names=CONTROLLER
    min.insync.replicas=2
    offsets.topic.replication.factor=3
    offsets.topic.num.partitions=1
    transaction.state.log.replication.factor=3
    transaction.state.log.num.partitions=1
    share.coordinator.state.topic.num.partitions=2
    share.coordinator.snapshot.update.records.per.snapshot=3
    log.index.size.max.bytes=1000
    log.index.interval.bytes=200
    metadata.log.max.record.bytes.between.snapshots=2000
    metadata.max.retention.bytes=2000
";

const SHORT_TIMEOUTS: &str = "
    transaction.abort.timed.out.transaction.cleanup.interval.ms=500
    broker.heartbeat.interval.ms=500
    broker.session.timeout.ms=2000
    replica.lag.time.max.ms=1500
    replica.fetch.backoff.ms=200
    replica.socket.timeout.ms=3000
    request.timeout.ms=3000
    leader.imbalance.check.interval.seconds=5
    log.flush.offset.checkpoint.interval.ms=4000
    log.flush.start.offset.checkpoint.interval.ms=4000
    log.cleaner.backoff.ms=2000
    log.initial.task.delay.ms=1000
    log.segment.delete.delay.ms=1000
    group.initial.rebalance.delay.ms=100
    group.min.session.timeout.ms=2000
    group.consumer.min.session.timeout.ms=2000
    group.consumer.session.timeout.ms=2000
    group.consumer.min.heartbeat.interval.ms=500
    group.consumer.heartbeat.interval.ms=500
    group.streams.min.session.timeout.ms=2000
    group.streams.session.timeout.ms=2000
    group.streams.min.heartbeat.interval.ms=500
    group.streams.heartbeat.interval.ms=500
    group.streams.initial.rebalance.delay.ms=100
    group.share.min.session.timeout.ms=2000
    group.share.session.timeout.ms=2000
    group.share.min.heartbeat.interval.ms=500
    group.share.heartbeat.interval.ms=500
    group.share.min.record.lock.duration.ms=1000
    share.coordinator.state.topic.prune.interval.ms=700
    share.coordinator.cold.partition.snapshot.interval.ms=1500
";

/// The timeouts of all nodes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Timeouts {
    /// Kafka's defaults.
    Default,
    /// Timeouts so short that faults of a few seconds outlast them.
    Short,
}

/// The nodes, and the hosts of their clients.
pub(super) struct Cluster {
    pub(super) nodes: Vec<Rc<SimNode>>,
    pub(super) client_hosts: [Rc<Host>; 2],
    pub(super) crashes: AllowedCrashes,
    /// Whether each node is a rack, and leaders direct consumers to the replica in theirs.
    pub(super) has_racks: bool,
}

/// The random crashes of brokers after which Kafka still promises every acknowledged record.
///
/// A power loss does not mix with crashes of other brokers: once all eligible replicas have crashed,
/// the last known leader is elected, even if it has lost records (KIP-966).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AllowedCrashes {
    /// Any number of brokers end uncleanly, but none loses written data.
    WithoutDataLoss,
    /// This node crashes in every way and may lose its disk; other brokers only stop cleanly.
    OfOneNode(i32),
    /// All brokers crash in every way, but they sync every batch.
    All,
}

pub(super) fn rack_of(node: i32) -> String {
    format!("rack-{node}")
}

impl Cluster {
    /// Chooses a cluster, whose nodes do not run yet.
    pub(super) fn random(
        dir: &Path,
        layouts: &[Layout],
        timeouts: Timeouts,
        theme_options: &str,
    ) -> Self {
        Self::random_from(1, dir, layouts, timeouts, theme_options)
    }

    /// Chooses a cluster with short timeouts that shares neither hosts nor its id with this one.
    pub(super) fn random_second_site(&self, layouts: &[Layout]) -> Self {
        let options = "cluster.id=YS1zZWNvbmQtY2x1c3Rlcg";
        Self::random_from(11, self.dir(), layouts, Timeouts::Short, options)
    }

    fn random_from(
        first_id: u8,
        dir: &Path,
        layouts: &[Layout],
        timeouts: Timeouts,
        theme_options: &str,
    ) -> Self {
        let layout = sim::pick(layouts);
        let hosts = (first_id..).zip(layout);
        let hosts: Vec<_> = hosts
            .map(|(id, roles)| (Host::new(id, dir), *roles))
            .collect();
        let crashes = sim::pick(&[
            AllowedCrashes::WithoutDataLoss,
            AllowedCrashes::OfOneNode(sim::pick(&hosts).0.id.into()),
            AllowedCrashes::All,
        ]);
        let controllers = hosts.iter().filter(|(_, roles)| *roles != BROKER);
        let servers = list_of_servers(controllers.clone().map(|(host, _)| &**host));
        let voters = controllers.filter(|(_, roles)| !roles.starts_with(JOINING));
        let voters = voters.map(|(host, _)| format!("{}@{}:{CONTROLLER_PORT}", host.id, host.ip()));
        let mut options = format!(
            "controller.quorum.voters={} replica.fetch.max.bytes={}",
            voters.collect::<Vec<_>>().join(","),
            sim::pick(&[200, 1 << 20]),
        );
        let is_short = timeouts == Timeouts::Short;
        if is_short && sim::one_in(2) {
            options += " controller.quorum.fetch.timeout.ms=800";
            options += " controller.quorum.election.timeout.ms=300";
        }
        if is_short && crashes == AllowedCrashes::All {
            options += " log.flush.interval.messages=1";
        }
        if is_short && sim::one_in(4) {
            net::set_send_buffers(500);
        }
        let has_racks = is_short && sim::one_in(2);
        if has_racks {
            options +=
                " replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector";
        }
        info!(?layout, ?crashes, options, "chose a cluster");
        let timeouts = if is_short { SHORT_TIMEOUTS } else { "" };
        let options = format!("{OPTIONS} {timeouts} {options} {theme_options}");
        let node = |(host, roles)| new_node(host, roles, &options, &servers, has_racks);
        Self {
            nodes: hosts.into_iter().map(node).collect(),
            client_hosts: [7, 8].map(|nth| Host::new(first_id + nth, dir)),
            crashes,
            has_racks,
        }
    }

    /// The directory that has the disks of all hosts.
    pub(super) fn dir(&self) -> &Path {
        self.client_hosts[0].dir().parent().unwrap()
    }

    pub(super) fn node(&self, id: i32) -> &Rc<SimNode> {
        self.nodes.iter().find(|node| node.id() == id).unwrap()
    }

    pub(super) fn ids(&self) -> Vec<i32> {
        self.nodes.iter().map(|node| node.id()).collect()
    }

    /// Sets the links from each node of one side to each of the other, and back.
    pub(super) fn set_links(&self, near: &[i32], far: &[i32], link: net::Link) {
        info!(?near, ?far, ?link, "links change");
        for near in near.iter().map(|id| self.node(*id).host.ip()) {
            let far = far.iter().map(|id| self.node(*id).host.ip());
            for far in far.filter(|far| *far != near) {
                net::set_link(near, far, link);
                net::set_link(far, near, link);
            }
        }
    }

    /// Sets the links on which responses travel to clients.
    pub(super) fn set_links_to_clients(&self, link: net::Link) {
        for node in &self.nodes {
            for client in &self.client_hosts {
                net::set_link(node.host.ip(), client.ip(), link);
            }
        }
    }

    pub(super) fn repair_links(&self) {
        self.set_links(&self.ids(), &self.ids(), net::Link::HEALTHY);
    }

    pub(super) fn brokers(&self) -> Vec<i32> {
        let brokers = self.nodes.iter().filter(|node| node.config.roles.broker);
        brokers.map(|node| node.id()).collect()
    }

    /// The voters and the controllers that observe.
    pub(super) fn controllers(&self) -> Vec<i32> {
        let nodes = self
            .nodes
            .iter()
            .filter(|node| node.config.roles.controller);
        nodes.map(|node| node.id()).collect()
    }

    /// The value of `controller.quorum.bootstrap.servers` with all controllers.
    pub(super) fn servers(&self) -> String {
        let ids = self.controllers().into_iter();
        list_of_servers(ids.map(|id| &*self.node(id).host))
    }

    /// The first voters.
    pub(super) fn voters(&self) -> Vec<i32> {
        let voters = &self.nodes[0].config.voters;
        voters.iter().map(|voter| voter.id).collect()
    }
}

/// Adds the options of one node to those that all have. A node that joins the quorum later finds
/// it through `servers`.
fn new_node(
    host: Rc<Host>,
    roles: &str,
    options: &str,
    servers: &str,
    has_racks: bool,
) -> Rc<SimNode> {
    let mut options = options.to_owned();
    if has_racks {
        options += &format!(" broker.rack={}", rack_of(host.id.into()));
    }
    if roles.starts_with(JOINING) {
        options += " controller.quorum.voters= controller.quorum.bootstrap.servers=";
        options += servers;
    }
    let roles = roles.trim_start_matches(JOINING);
    Rc::new(SimNode::new(host, roles, &options))
}

fn list_of_servers<'a>(hosts: impl Iterator<Item = &'a Host>) -> String {
    let servers = hosts.map(|host| format!("{}:{CONTROLLER_PORT}", host.ip()));
    servers.collect::<Vec<_>>().join(",")
}
