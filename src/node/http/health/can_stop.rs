//! Whether this node can be stopped now: every partition keeps `min.insync.replicas` and a leader, and
//! the quorum keeps its majority. The answer is no whenever that cannot be shown.
//!
//! The metadata alone would not do. It may be stale on this node, and it lists a broker that has just
//! ended as in sync. So the check has three steps:
//!
//! 1. The active controller names its high watermark and the voters that are up to date.
//! 2. This node waits until its metadata has reached that high watermark.
//! 3. Each broker that is in sync in one of this node's partitions must respond as the process that
//!    is registered.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, join_all};
use tokio::sync::Mutex;

use super::answer::{ACCEPT_UNAVOIDABLE, Answer, Question};
use super::partitions::{self, Losses};
use super::readiness::{missing_controller, running_quorum};
use super::voters::{Voters, watch_voters};
use crate::view::NodeView;
use barnabas_base::NodeId;
use barnabas_client::NodeConnector;
use barnabas_metadata::image::MetadataImage;
use barnabas_os::{clock, tasks};
use barnabas_protocol::process_check::Route;
use barnabas_quorum::QuorumView;

/// How long the check waits for the metadata, and for the other brokers.
const STEP_TIMEOUT: Duration = Duration::from_secs(2);
/// The least time between the beginnings of two checks, each of which reads all partitions.
const CHECK_INTERVAL_MIN: Duration = Duration::from_millis(100);
const CLIENT_ID: &str = "can-stop";

/// The state between checks. One check runs at a time, and serves all requests that came before it,
/// so clients cannot multiply the requests to other nodes.
#[derive(Default)]
pub(crate) struct StopCheck(Mutex<Checks>);

/// The newest checks, each with the time at which it began.
#[derive(Default)]
struct Checks {
    /// The check in progress. It is stored so that the next request can continue it if its client
    /// leaves.
    running: Option<(Instant, BoxFuture<'static, Findings>)>,
    finished: Option<(Instant, Findings)>,
}

#[derive(Default)]
struct Findings {
    /// The reasons that may end by waiting.
    obstacles: Vec<String>,
    /// The losses that any stop of this node causes.
    unavoidable: Vec<String>,
}

impl StopCheck {
    /// Answers from a check that began after this call. With `accepts_losses`, unavoidable losses
    /// do not make the answer no.
    pub(crate) async fn answer(&self, node: &Arc<NodeView>, accepts_losses: bool) -> Answer {
        let asked = clock::now();
        let checks = &mut *self.0.lock().await;
        loop {
            match &checks.finished {
                Some((began, findings)) if *began >= asked => {
                    return findings.to_answer(accepts_losses);
                }
                Some((began, _)) => clock::sleep_until(*began + CHECK_INTERVAL_MIN).await,
                None => {}
            }
            let begin = || (clock::now(), Findings::of(node.clone()).boxed());
            let (began, check) = checks.running.get_or_insert_with(begin);
            checks.finished = Some((*began, check.await));
            checks.running = None;
        }
    }
}

impl Findings {
    async fn of(node: Arc<NodeView>) -> Self {
        let mut findings = Self::default();
        if let Err(reason) = findings.examine(&node).await {
            findings.obstacles.push(reason);
        }
        findings
    }

    fn to_answer(&self, accepts_losses: bool) -> Answer {
        let is_refused = !accepts_losses && !self.unavoidable.is_empty();
        let unavoidable = self.unavoidable.iter();
        let mut lines = self.obstacles.clone();
        lines.extend(unavoidable.map(|loss| format!("unavoidable: {loss}")));
        if is_refused {
            lines.push(format!(
                "hint: waiting does not end an unavoidable loss; add replicas or voters, or accept \
                 it with ?{ACCEPT_UNAVOIDABLE} (barnabas health: --{ACCEPT_UNAVOIDABLE})"
            ));
        }
        Answer {
            question: Question::CanStop,
            is_yes: self.obstacles.is_empty() && !is_refused,
            lines,
        }
    }

    /// An error is the reason why the check cannot be completed.
    async fn examine(&mut self, node: &NodeView) -> Result<(), String> {
        let quorum = running_quorum(node)?;
        missing_controller(quorum).map_or(Ok(()), Err)?;
        let route = node.controller_route.get();
        let channel = route.ok_or("starting: the node has no listener")?.channel();
        let voters = watch_voters(node.id, quorum, &channel).await;
        let mut voters = voters.map_err(|why| format!("unknown: {why}"))?;
        let image = image_at(quorum, voters.high_watermark).await?;
        voters.exclude_stopping(&image);
        self.add_voters(node.id, &voters);
        if node.roles.broker {
            self.examine_partitions(node, image).await?;
            self.add_coordinators(node);
        }
        Ok(())
    }

    /// Records what the stop of `node` would do to the majority of the quorum.
    fn add_voters(&mut self, node: NodeId, voters: &Voters) {
        let majority = voters.majority();
        let count = voters.count();
        if !voters.are_enough_without(node) {
            let missing = voters.missing.iter().filter(|id| **id != node);
            let missing = Vec::from_iter(missing.map(ToString::to_string)).join(", ");
            self.obstacles.push(format!(
                "quorum: a majority is {majority} of {count} voters, and these are down or lag: \
                 {missing}"
            ));
        }
        if voters.depends_on(node) {
            let loss =
                format!("the quorum would lose its majority, which is {majority} of {count}");
            self.unavoidable.push(loss);
        }
    }

    /// Probes the other in-sync brokers, and records the partitions that this node's stop would
    /// harm.
    async fn examine_partitions(
        &mut self,
        node: &NodeView,
        image: Arc<MetadataImage>,
    ) -> Result<(), String> {
        let parts = node.options.get().zip(node.broker_connector.get());
        let (options, connector) = parts.ok_or("starting: the broker is not registered yet")?;
        let id = node.id;
        let minimum = options.startup_config().min_insync_replicas;
        let peers = partitions::peers(&image, id);
        let probes = join_all(peers.iter().map(|peer| probe(&image, *peer, connector))).await;
        let mut available = BTreeSet::new();
        let mut failures = Vec::new();
        for (peer, result) in peers.into_iter().zip(probes) {
            match result {
                Ok(()) => drop(available.insert(peer)),
                Err(why) => failures.push(format!("broker {peer}: {why}")),
            }
        }
        let minimum = minimum.try_into().unwrap_or(1);
        let losses = move || partitions::losses(&image, id, &available, minimum);
        let losses = tasks::spawn_blocking(losses).await;
        let losses = losses.map_err(|_| "unknown: the check has crashed, which is a bug")?;
        self.add_losses(&losses, failures);
        Ok(())
    }

    /// Records each kind of loss as an obstacle or as unavoidable. `failures` explains why some
    /// brokers do not count as available.
    fn add_losses(&mut self, losses: &Losses, failures: Vec<String>) {
        let Losses {
            leaderless,
            below_minimum,
            only_replica,
            no_spare_replica,
        } = losses;
        if !leaderless.is_empty() {
            let reason = format!("partitions: {leaderless} would have no leader");
            self.obstacles.push(reason);
        }
        if !below_minimum.is_empty() {
            let reason = format!("partitions: {below_minimum} would be below min.insync.replicas");
            self.obstacles.push(reason);
        }
        if !leaderless.is_empty() || !below_minimum.is_empty() {
            self.obstacles.extend(failures);
        }
        if !only_replica.is_empty() {
            let loss = format!("{only_replica} would be offline, for lack of another replica");
            self.unavoidable.push(loss);
        }
        if !no_spare_replica.is_empty() {
            self.unavoidable.push(format!(
                "{no_spare_replica} would be below min.insync.replicas, for lack of a spare replica"
            ));
        }
    }

    /// Records an obstacle while a coordinator is loading. Its successor would begin the load
    /// again, and so prolong the wait of its clients.
    fn add_coordinators(&mut self, node: &NodeView) {
        let is_loading = node.broker.get().is_some_and(|it| {
            it.groups.is_loading()
                || it.transactions.is_loading()
                || it.persister.coordinator().is_loading()
        });
        if is_loading {
            let reason = "coordinators: this broker is still loading groups or transactions";
            self.obstacles.push(reason.to_owned());
        }
    }
}

/// The metadata, once it has all records before `end_offset`.
async fn image_at(quorum: &QuorumView, end_offset: i64) -> Result<Arc<MetadataImage>, String> {
    let mut images = quorum.image();
    let reached = images.wait_for(|it| it.end_offset >= end_offset);
    match clock::timeout(STEP_TIMEOUT, reached).await {
        Ok(Ok(published)) => Ok(published.image.clone()),
        Ok(Err(_)) | Err(_) => Err("unknown: the metadata of this node is outdated".to_owned()),
    }
}

/// Succeeds if a broker is in service, and its registered process responds where followers reach it.
async fn probe(image: &MetadataImage, id: NodeId, connector: &NodeConnector) -> Result<(), String> {
    let broker = image.brokers.registration(id).filter(|it| it.is_active());
    let broker = broker.ok_or("it is fenced or shutting down")?;
    let endpoint = broker.endpoint(connector.listener_name());
    let endpoint = endpoint.ok_or("it has no inter-broker listener")?;
    let host = &endpoint.host;
    let port = endpoint.port;
    let exchange = async {
        let connecting = connector.connect(host, port, CLIENT_ID, STEP_TIMEOUT);
        connecting.await?.check_process(broker.incarnation_id).await
    };
    let response = clock::timeout(STEP_TIMEOUT, exchange).await;
    let response = response.map_err(|_| format!("{host}:{port} did not respond in time"))?;
    match response.map_err(|it| it.to_string())? {
        Some(Route::OtherProcess) => Err(format!("another process responds at {host}:{port}")),
        // `None` comes from Apache Kafka, which ignores the tagged field that asks for its
        // identity.
        Some(Route::Direct | Route::Indirect) | None => Ok(()),
    }
}
