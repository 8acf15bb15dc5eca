//! The nodes of a simulated cluster: their roles and options, their start and their stop.

use std::cell::{Cell, RefCell};
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use tokio_util::sync::CancellationToken;
use tracing::info;

use crate::config::BrokerConfig;
use crate::os::clock;
use crate::os::sim::{self, host::Host, process::Process};
use crate::server::node::Node;

pub(super) const BROKER_PORT: u16 = 9092;
pub(super) const CONTROLLER_PORT: u16 = 9093;
pub(super) const REPLICATION_FACTOR: usize = 3;

const BOTH: &str = "broker,controller";

/// The values of `process.roles` in each kind of cluster.
const LAYOUTS: &[&[&str]] = &[
    &[BOTH; 3],
    &[BOTH; 3],
    &[BOTH; 3],
    &[BOTH; 5],
    &[BOTH, BOTH, BOTH, "broker", "broker"],
    &["controller", BOTH, BOTH, "broker", "broker"],
];

/// Timeouts are short and sizes small, so that much happens in a short run.
const OPTIONS: &str = "
    cluster.id=c2ltdWxhdGVkLWNsdXN0ZQ
    controller.listener.names=CONTROLLER
    min.insync.replicas=2
    offsets.topic.replication.factor=3
    offsets.topic.num.partitions=1
    transaction.state.log.replication.factor=3
    transaction.state.log.num.partitions=1
    transaction.abort.timed.out.transaction.cleanup.interval.ms=500
    broker.heartbeat.interval.ms=500
    broker.session.timeout.ms=2000
    replica.lag.time.max.ms=1500
    replica.fetch.backoff.ms=200
    replica.socket.timeout.ms=3000
    request.timeout.ms=3000
    leader.imbalance.check.interval.seconds=5
    log.index.size.max.bytes=1000
    log.index.interval.bytes=200
    log.flush.offset.checkpoint.interval.ms=4000
    log.flush.start.offset.checkpoint.interval.ms=4000
    log.cleaner.backoff.ms=2000
    log.initial.task.delay.ms=1000
    log.segment.delete.delay.ms=1000
    metadata.log.max.record.bytes.between.snapshots=2000
    metadata.max.retention.bytes=2000
";

/// The nodes, and the hosts of their clients.
pub(super) struct Cluster {
    pub(super) nodes: Vec<Rc<SimNode>>,
    pub(super) client_hosts: [Rc<Host>; 2],
    pub(super) crashes: AllowedCrashes,
}

/// The crashes of brokers after which Kafka still promises every acknowledged record.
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

impl Cluster {
    /// Chooses a cluster, whose nodes do not run yet.
    pub(super) fn random(dir: &Path) -> Self {
        let layout = sim::pick(LAYOUTS);
        let hosts = (1..).zip(layout);
        let hosts: Vec<_> = hosts
            .map(|(id, roles)| (Host::new(id, dir), *roles))
            .collect();
        let crashes = sim::pick(&[
            AllowedCrashes::WithoutDataLoss,
            AllowedCrashes::OfOneNode(sim::pick(&hosts).0.id.into()),
            AllowedCrashes::All,
        ]);
        let voters = hosts.iter().filter(|(_, roles)| *roles != "broker");
        let voters = voters.map(|(host, _)| format!("{}@{}:{CONTROLLER_PORT}", host.id, host.ip()));
        let mut options = format!(
            "controller.quorum.voters={} replica.fetch.max.bytes={}",
            voters.collect::<Vec<_>>().join(","),
            sim::pick(&[200, 1 << 20]),
        );
        if sim::one_in(2) {
            options += " controller.quorum.fetch.timeout.ms=800";
            options += " controller.quorum.election.timeout.ms=300";
        }
        if crashes == AllowedCrashes::All {
            options += " log.flush.interval.messages=1";
        }
        info!(?layout, ?crashes, options, "chose a cluster");
        let node = |(host, roles)| Rc::new(SimNode::new(host, roles, &options));
        Self {
            nodes: hosts.into_iter().map(node).collect(),
            client_hosts: [8, 9].map(|id| Host::new(id, dir)),
            crashes,
        }
    }

    pub(super) fn node(&self, id: i32) -> &Rc<SimNode> {
        self.nodes.iter().find(|node| node.id() == id).unwrap()
    }

    pub(super) fn brokers(&self) -> Vec<i32> {
        let brokers = self.nodes.iter().filter(|node| node.config.roles.broker);
        brokers.map(|node| node.id()).collect()
    }

    pub(super) fn voters(&self) -> Vec<i32> {
        let voters = &self.nodes[0].config.voters;
        voters.iter().map(|voter| voter.id).collect()
    }
}

/// A node through all its restarts.
pub(super) struct SimNode {
    pub(super) host: Rc<Host>,
    pub(super) config: BrokerConfig,
    /// Whether the disk was made to fail since the start. Otherwise the node must keep running.
    pub(super) may_fail: Cell<bool>,
    pub(super) has_lost_disk: Cell<bool>,
    process: RefCell<Option<Rc<Process>>>,
    stop_signal: RefCell<CancellationToken>,
}

impl SimNode {
    fn new(host: Rc<Host>, roles: &str, cluster_options: &str) -> Self {
        let (id, ip) = (host.id, host.ip());
        let listeners = roles
            .replace("broker", &format!("PLAINTEXT://{ip}:{BROKER_PORT}"))
            .replace(
                "controller",
                &format!("CONTROLLER://{ip}:{CONTROLLER_PORT}"),
            );
        let options = format!(
            "{OPTIONS} {cluster_options} node.id={id} process.roles={roles} listeners={listeners}"
        );
        let dirs = (0..sim::pick(&[1, 1, 2])).map(|dir| format!("{}/d{dir}", host.dir().display()));
        let dirs = dirs.collect::<Vec<_>>().join(",");
        let properties: Vec<_> = options
            .split_whitespace()
            .map(|option| option.split_once('=').unwrap())
            .chain([("log.dirs", dirs.as_str())])
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect();
        let (mut config, _) = BrokerConfig::from_properties(&properties).unwrap();
        // The option has a minimum of several megabytes.
        config.metadata_log_segment_bytes = 2000;
        Self {
            host,
            config,
            may_fail: Cell::new(false),
            has_lost_disk: Cell::new(false),
            process: RefCell::default(),
            stop_signal: RefCell::default(),
        }
    }

    pub(super) fn id(&self) -> i32 {
        self.config.node_id
    }

    /// The process of the last start.
    pub(super) fn process(&self) -> Rc<Process> {
        self.process.borrow().clone().unwrap()
    }

    /// Starts the process, without waiting until it serves clients.
    pub(super) fn start(self: &Rc<Self>) {
        info!("node {} starts", self.id());
        self.may_fail.set(false);
        self.stop_signal.take();
        let this = self.clone();
        let process = Process::start(&self.host, async move {
            if let Err(cause) = this.serve().await {
                let is_expected = this.may_fail.get() || !this.process().is_alive();
                assert!(is_expected, "node {} has ended: {cause}", this.id());
                info!("the node has ended: {cause}");
            }
        });
        self.process.replace(Some(process));
    }

    async fn serve(&self) -> Result<(), String> {
        let stop_signal = self.stop_signal.borrow().clone();
        let started = Box::pin(Node::start(self.config.clone(), None)).await;
        let node = started.map_err(|fault| fault.to_string())?;
        let result = tokio::select! {
            biased;
            () = stop_signal.cancelled() => Ok(()),
            () = node.wait_for_failure() => Err("one of its parts failed".to_owned()),
        };
        Box::pin(node.stop()).await;
        result
    }

    /// Stops the node in order, once its start is complete.
    pub(super) async fn stop(&self) {
        self.stop_signal.borrow().cancel();
        self.ended().await;
    }

    /// Waits until the process has ended.
    pub(super) async fn ended(&self) {
        while self.process().is_alive() {
            clock::sleep(Duration::from_millis(10)).await;
        }
    }
}
