//! Checks whether this broker can connect to others, as evidence for `controller/reachability.rs`.
//!
//! A broker is checked while it leaves the fetches of this one unanswered, while the controller
//! suspects it, and until a check reaches it again. In a healthy cluster, nothing is checked.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::watch;

use super::parts::NodeParts;
use super::settings::duration_from_ms;
use barnabas_base::NodeId;
use barnabas_base::logging::{debug, info, warn};
use barnabas_client::{HostAndPort, NodeConnector};
use barnabas_http::NodeView;
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::image::brokers::BrokerRegistration;
use barnabas_os::clock;
use barnabas_os::tasks::Tasks;
use barnabas_protocol::messages::broker_heartbeat::PeerCheck;
use barnabas_replica::manager::ReplicaManager;

const LOGGER: &str = "barnabas::server::peer_checks";

/// How long the response to a fetch may be overdue before its leader is checked.
const RESPONSE_DELAY_MAX: Duration = Duration::from_secs(2);
/// The time limit for opening a connection, and for each request of its login.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// The pause between two checks of a broker.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The checks that this broker runs.
pub(super) struct PeerChecks {
    node: NodeId,
    /// The option `broker.reachability.check.enable`.
    is_enabled: bool,
    /// How long a fetch may be without a response.
    silence_max: Duration,
    connector: NodeConnector,
    replicas: Arc<ReplicaManager>,
    view: Arc<NodeView>,
    tasks: Tasks,
    /// The last result for each checked process, by its broker epoch; `None` before the first one.
    /// A check ends when its receiver is dropped.
    running: BTreeMap<i64, watch::Receiver<Option<PeerCheck>>>,
}

impl PeerChecks {
    pub(super) fn new(
        node: &NodeParts,
        connector: NodeConnector,
        replicas: Arc<ReplicaManager>,
    ) -> Self {
        let config = node.options.startup_config();
        let fetch_wait = duration_from_ms(config.replica_fetch_wait_max_ms.into());
        Self {
            node: node.id,
            is_enabled: config.broker_reachability_check_enable,
            silence_max: fetch_wait + RESPONSE_DELAY_MAX,
            connector,
            replicas,
            view: node.view.clone(),
            tasks: node.tasks.clone(),
            running: BTreeMap::new(),
        }
    }

    /// Starts and ends checks as needed, and returns their results for the next heartbeat.
    /// `suspects` are the brokers that the controller has asked about.
    pub(super) fn update(&mut self, image: &MetadataImage, suspects: &[NodeId]) -> Vec<PeerCheck> {
        if !self.is_enabled {
            return Vec::new();
        }
        let overdue = clock::now().checked_sub(self.silence_max);
        let silent = overdue.map(|time| self.replicas.silent_leaders.since(time));
        let silent = silent.unwrap_or_default();
        let mut former = std::mem::take(&mut self.running);
        for broker in image.alive_brokers().filter(|it| it.id != self.node) {
            let check = former.remove(&broker.epoch);
            let is_failing = check.as_ref().is_some_and(has_failed);
            if is_failing || silent.contains(&broker.id) || suspects.contains(&broker.id) {
                let check = check.or_else(|| self.start(broker));
                self.running.extend(check.map(|it| (broker.epoch, it)));
            }
        }
        let results = self.running.values();
        results.filter_map(|it| it.borrow().clone()).collect()
    }

    /// Returns `None` for a broker without the inter-broker listener.
    fn start(&self, broker: &BrokerRegistration) -> Option<watch::Receiver<Option<PeerCheck>>> {
        let peer = Peer {
            id: broker.id,
            epoch: broker.epoch,
            address: self.address_of(broker)?,
            connector: self.connector.clone(),
            client_id: format!("broker-{}-reachability", self.node),
        };
        let (results, receiver) = watch::channel(None);
        self.tasks.spawn_until_stopped("peer-check", async move {
            tokio::select! {
                biased;
                () = results.closed() => {}
                () = peer.check_repeatedly(&results) => {}
            }
        });
        Some(receiver)
    }

    fn address_of(&self, broker: &BrokerRegistration) -> Option<HostAndPort> {
        let endpoint = broker.endpoint(self.connector.listener_name())?;
        Some(HostAndPort {
            host: endpoint.host.clone(),
            port: endpoint.port,
        })
    }

    /// Publishes and logs the controller's finding that these brokers cannot connect to this one.
    pub(super) fn note_witnesses(&self, image: &MetadataImage, witnesses: &[NodeId]) {
        let reason = (!witnesses.is_empty()).then(|| {
            let ids = Vec::from_iter(witnesses.iter().map(ToString::to_string)).join(", ");
            let own = image.brokers.registration(self.node);
            let address = own.and_then(|it| self.address_of(it)).unwrap_or_default();
            format!("the brokers {ids} cannot connect to this one at {address}")
        });
        let before = std::mem::replace(&mut *self.view.unreachable.lock(), reason.clone());
        match (before, reason) {
            (None, Some(reason)) => warn!(
                "{reason}, so it gives up the partitions that another replica can lead; check its \
                 listeners, the DNS entry of that name, firewalls and its certificate"
            ),
            (Some(_), None) => info!("the broker is no longer reported as unreachable"),
            (None, None) | (Some(_), Some(_)) => {}
        }
    }
}

fn has_failed(check: &watch::Receiver<Option<PeerCheck>>) -> bool {
    check.borrow().as_ref().is_some_and(|it| !it.is_reached)
}

/// The process of another broker.
struct Peer {
    id: NodeId,
    epoch: i64,
    address: HostAndPort,
    connector: NodeConnector,
    client_id: String,
}

impl Peer {
    /// Connects and logs in as a fetcher would, again and again.
    async fn check_repeatedly(&self, results: &watch::Sender<Option<PeerCheck>>) {
        let HostAndPort { host, port } = &self.address;
        let mut failing_since: Option<Instant> = None;
        loop {
            let began = clock::now();
            let connector = &self.connector;
            let opening = connector.connect(host, *port, &self.client_id, CONNECT_TIMEOUT);
            failing_since = match opening.await {
                Ok(_) => None,
                Err(cause) => {
                    debug!(broker = self.id.0, %cause, "cannot connect to a broker");
                    failing_since.or(Some(began))
                }
            };
            let failed_for = failing_since.map_or(Duration::ZERO, |since| clock::now() - since);
            results.send_replace(Some(PeerCheck {
                broker_id: self.id,
                broker_epoch: self.epoch,
                is_reached: failing_since.is_none(),
                failed_ms: failed_for.as_millis().try_into().unwrap_or(i64::MAX),
            }));
            clock::sleep(CHECK_INTERVAL).await;
        }
    }
}
