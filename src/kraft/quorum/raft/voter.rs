//! Runs the quorum on a controller: starts openraft, publishes who leads, and requests snapshots
//! and purges.
//!
//! Never hold a borrow of openraft's metrics across an await, because openraft would wait for
//! it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use openraft::rt::WatchReceiver;
use openraft::{Config, ServerState, SnapshotPolicy, StepDownPolicy};
use tokio::sync::{mpsc, oneshot};

use super::elections::Elections;
use super::entry::{Raft, epoch_of};
use super::errors::consensus_fault;
use super::fetching::fetch_when_needed;
use super::journal::{self, ProposalQueue};
use super::network::Network;
use super::state_machine::StateMachine;
use super::store::{LogStore, election_from_vote};
use super::voter_requests::{QueuedRequest, VoterRequests};
use crate::fault::Fault;
use crate::metadata_loader::MetadataLoader;
use crate::rpc::connections::VoterConnections;
use crate::rpc::peers::{Peers, VoterTransport};
use crate::settings::Settings;
use crate::shared::{ElectedLeader, LeaderAndEpoch, Shared};
use crate::storage::state_files::ElectionState;
use crate::storage::{retention, snapshot};
use barnabas_base::logging::info;
use barnabas_base::{LeaderEpoch, NodeId};
use barnabas_os::tasks::{self, Tasks};

const LOGGER: &str = "barnabas::quorum::raft::voter";

/// The number of requests of other voters that may wait for the quorum thread.
const QUEUED_REQUESTS_MAX: usize = 16;

const OBSERVING: &str = "this controller is no voter, and observes the quorum until \
    `metadata-quorum add-controller` adds it. The first voters of a new cluster need \
    controller.quorum.voters, or `format` with --standalone or --initial-controllers";

/// Handles to the parts that only a controller runs, also while it is no voter.
#[derive(Clone)]
pub(crate) struct RunningVoter {
    pub(crate) raft: Raft,
    shared: Arc<Shared>,
    pub(crate) proposals: Arc<ProposalQueue>,
    pub(crate) peers: Peers,
    pub(crate) requests: mpsc::Sender<QueuedRequest>,
    pub(crate) elections: Arc<Elections>,
    /// Its only permit is taken during a change of the voters.
    pub(crate) change: Arc<tokio::sync::Semaphore>,
}

impl RunningVoter {
    /// The candidate that this voter has voted for, or the leader that it has accepted, in its
    /// epoch.
    pub(crate) fn vote(&self) -> Option<NodeId> {
        let vote = self.raft.metrics().borrow_watched().vote;
        vote.leader_id.candidate()
    }

    /// The epoch whose election this voter has won, also before it has committed a record in it.
    pub(crate) fn led_epoch(&self) -> Option<i32> {
        let server = self.raft.server_metrics();
        let now = server.borrow_watched();
        (now.state == ServerState::Leader).then(|| epoch_of(now.vote.leader_id.term))
    }

    /// The Raft index up to which each voter has the log. Only the leader has these indexes.
    pub(crate) fn matched_indexes(&self) -> BTreeMap<i32, u64> {
        let replication = self.raft.metrics().borrow_watched().replication.clone();
        let matched = replication.into_iter().flatten();
        matched
            .filter_map(|(voter, id)| Some((voter, id?.index)))
            .collect()
    }
}

/// Runs the voter until `stop` fires or a fault occurs. `ready` gets the result of the start.
pub(crate) async fn run_voter(
    shared: &Arc<Shared>,
    loader: MetadataLoader,
    election: ElectionState,
    transport: Option<Arc<dyn VoterTransport>>,
    ready: impl FnOnce(Result<RunningVoter, Fault>),
    stop: oneshot::Receiver<()>,
) {
    let connections = VoterConnections::new(shared.clone());
    let transport = transport.unwrap_or_else(|| Arc::new(connections.clone()));
    let peers = Peers::new(transport, shared.clone());
    let raft = match start_raft(shared, loader, election, &peers).await {
        Ok(raft) => raft,
        Err(fault) => return ready(Err(fault)),
    };
    let tasks = Tasks::new();
    let elections = Elections::new(raft.clone(), shared.clone(), peers.clone(), tasks.clone());
    let (requests, queued) = mpsc::channel(QUEUED_REQUESTS_MAX);
    let running = RunningVoter {
        raft,
        shared: shared.clone(),
        proposals: Arc::default(),
        peers,
        requests,
        elections: Arc::new(elections),
        change: Arc::new(tokio::sync::Semaphore::new(1)),
    };
    ready(Ok(running.clone()));
    let RunningVoter {
        raft,
        peers,
        proposals,
        elections,
        ..
    } = &running;
    tasks.spawn(
        "metadata-journal",
        journal::run_proposals(
            raft.clone(),
            proposals.clone(),
            shared.clone(),
            tasks.clone(),
        ),
    );
    let requests = VoterRequests {
        raft,
        shared,
        peers,
        elections,
        fragments: Default::default(),
    };
    let (fetched, queued_fetches) = mpsc::channel(1);
    if !shared.is_voter() {
        info!("{OBSERVING}");
    }
    if shared.is_only_voter() {
        // A single voter is always its own leader. Publishing that at once avoids a warning about a
        // missing controller during its first election.
        let leader = Some(shared.settings.node_id);
        shared.live_leader.send_replace(leader);
    }
    let result = tokio::select! {
        biased;
        result = follow_raft_state(&running, stop) => result,
        () = requests.serve(queued, queued_fetches) => Err(Fault::Ended),
        result = elections.run() => result,
        fault = Box::pin(fetch_when_needed(peers, elections, fetched)) => Err(fault),
    };
    let led_epoch = running.led_epoch();
    let epoch = shared.leadership.borrow().epoch;
    shared.publish_leader(
        LeaderAndEpoch {
            leader: None,
            epoch,
        },
        None,
    );
    proposals.close();
    tasks.stop();
    result.unwrap_or_else(|fault| shared.report_fault(fault));
    // A failure of openraft was already reported.
    let _ = raft.shutdown().await;
    if let Some(epoch) = led_epoch {
        Box::pin(connections.end_epoch(epoch)).await;
    }
    connections.close();
    tasks.stop_and_wait().await;
}

async fn start_raft(
    shared: &Arc<Shared>,
    loader: MetadataLoader,
    election: ElectionState,
    peers: &Peers,
) -> Result<Raft, Fault> {
    let id = shared.settings.node_id.0;
    let machine = StateMachine::new(shared.clone(), loader);
    let store = LogStore::new(shared.clone(), election);
    let config = Arc::new(raft_config(&shared.settings));
    let network = Network::new(peers.clone());
    let raft = Raft::new(id, config, network, store, machine).await;
    let raft = raft.map_err(consensus_fault)?;
    if shared.is_only_voter() {
        raft.trigger().elect(false).await.map_err(consensus_fault)?;
    }
    Ok(raft)
}

fn raft_config(settings: &Settings) -> Config {
    Config {
        cluster_name: settings.cluster_id.clone(),
        // `elections.rs` triggers heartbeats and elections.
        enable_tick: false,
        enable_heartbeat: false,
        enable_elect: false,
        // openraft only logs a request that takes longer than these two. The connections between
        // voters have timeouts of their own.
        heartbeat_interval: DAY_MS,
        election_timeout_min: 2 * DAY_MS,
        // This is also the lease of a leader, without which it refuses proposals. It outlasts any
        // pause of the process, and `request_vote` keeps it from delaying a failover.
        election_timeout_max: 3650 * DAY_MS,
        // A leader resigns before it is removed.
        removed_leader_step_down: StepDownPolicy::Never,
        // A voter may return with an empty or an older disk.
        allow_log_reversion: Some(true),
        // The quorum triggers snapshots and purges itself: snapshots by log size and time, purges
        // by the snapshots that are kept.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        ..Config::default()
    }
}

const DAY_MS: u64 = 24 * 3600 * 1000;

/// Reacts to state changes of openraft until it fails or the quorum is stopped.
async fn follow_raft_state(
    running: &RunningVoter,
    mut stop: oneshot::Receiver<()>,
) -> Result<(), Fault> {
    let mut server = running.raft.server_metrics();
    let mut all_metrics = running.raft.metrics();
    let mut applied_leader = running.shared.applied_leader.subscribe();
    let mut voters = running.shared.voters.subscribe();
    let mut addresses = running.shared.addresses.subscribe();
    loop {
        publish_leadership(running).await?;
        tokio::select! {
            biased;
            _ = &mut stop => return Ok(()),
            changed = server.changed() => changed.map_err(|_| Fault::Ended)?,
            changed = applied_leader.changed() => changed.map_err(|_| Fault::Ended)?,
            // A change of either can change the address of the leader.
            _ = voters.changed() => {}
            _ = addresses.changed() => {}
            // Only the full metrics report a failure of openraft; their other changes are ignored
            // here.
            ended = all_metrics.wait_until(|metrics| metrics.running_state.is_err()) => {
                let why = ended.ok().and_then(|metrics| metrics.running_state.err());
                return Err(why.map_or(Fault::Ended, consensus_fault));
            }
            () = running.shared.snapshot_due.notified() => {
                running.raft.trigger().snapshot().await.map_err(consensus_fault)?;
            }
            () = running.shared.cleaning_due.notified() => purge_and_delete_expired(running).await?,
        }
    }
}

/// Publishes the current leader. This node is published as leader only after its LeaderChange
/// record is applied and no batch of an earlier leadership can reach the log any more.
async fn publish_leadership(running: &RunningVoter) -> Result<(), Fault> {
    let (leader, epoch) = {
        // Both come from the stored vote. openraft's `current_leader` can be ahead of that, and
        // would give one epoch two leaders.
        let vote = running.raft.server_metrics().borrow_watched().vote;
        let election = election_from_vote(&vote);
        (election.leader, election.epoch)
    };
    let this_node = running.shared.settings.node_id;
    let mut next = LeaderAndEpoch {
        leader,
        epoch: LeaderEpoch(epoch),
    };
    if next.leader == Some(this_node) && *running.shared.leadership.borrow() != next {
        let leader = this_node.0;
        let applied = *running.shared.applied_leader.borrow();

        // openraft still reports this node as the leader after `abandon_leadership`, until the disk
        // responds and the resignation is stored. That epoch must not be published again.
        let is_abandoned = epoch <= running.shared.abandoned_epoch.load(Ordering::SeqCst);
        if applied == (ElectedLeader { leader, epoch }) && !is_abandoned {
            open_proposal_queue(running, epoch).await?;
            let committed = *running.shared.high_watermark.borrow();
            running.shared.record_leader_commit(committed);
        } else {
            next.leader = None;
        }
    }
    if next.leader != Some(this_node) {
        running.proposals.close();
    }
    let address = next
        .leader
        .and_then(|leader| running.shared.voter_address(leader));
    running.shared.publish_leader(next, address);
    Ok(())
}

/// Opens the append queue at the log end offset, after all earlier proposals.
async fn open_proposal_queue(running: &RunningVoter, epoch: i32) -> Result<(), Fault> {
    running.proposals.close();
    let shared = Arc::clone(&running.shared);
    // openraft runs this closure behind all queued proposals, so the log end offset includes them.
    let end_offset = move |_: &_| shared.log.lock().end_offset();
    let end = running.raft.with_raft_state(end_offset).await;
    let end = end.map_err(consensus_fault)?;
    running.proposals.open(epoch, end);
    Ok(())
}

/// Purges Raft entries before the second-newest snapshot, and deletes files beyond the retention
/// limits. Runs after each snapshot, and at intervals while records are committed.
async fn purge_and_delete_expired(running: &RunningVoter) -> Result<(), Fault> {
    let shared = Arc::clone(&running.shared);
    let ids = snapshot::list(shared.disk, &shared.dir)?;
    let first = retention::log_start_snapshot(&ids);
    let last = first.and_then(|id| shared.log.lock().index_and_epoch_before(id.end_offset));
    if let Some(last) = last {
        let purged = running.raft.trigger().purge_log(last.index).await;
        purged.map_err(consensus_fault)?;
    }
    let cleaned = tasks::spawn_blocking(move || shared.delete_expired()).await;
    cleaned.unwrap_or(Err(Fault::Ended))
}
