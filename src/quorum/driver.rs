//! The quorum thread. On a controller it runs openraft, publishes who leads and requests snapshots.
//! On other nodes it runs the observer.
//!
//! openraft has its own thread and runtime, so that client traffic cannot delay its heartbeats.
//! Never hold a `borrow()` of its metrics across an await, because openraft would wait for it.

use std::sync::Arc;

use openraft::{Config, Raft, SnapshotPolicy};
use tokio::sync::{mpsc, oneshot, watch};

use crate::base::{LeaderEpoch, NodeId};
use crate::os::disk::Disk;
use crate::os::tasks::{self, Tasks};

use super::QuorumView;
use super::fault::{Fault, IoContext};
use super::metadata_loader::{ImagePublisher, MetadataLoader};
use super::observer::fetcher::Observer;
use super::observer::observer_log::ObserverLog;
use super::raft::elections::Elections;
use super::raft::entry::{RaftTypes, epoch_of};
use super::raft::journal::{self, ProposalQueue};
use super::raft::state_machine::StateMachine;
use super::raft::store::LogStore;
use super::raft::voter_requests::{QueuedRequest, VoterRequests};
use super::rpc::connections::VoterConnections;
use super::rpc::peers::{Peers, VoterTransport};
use super::settings::Settings;
use super::shared::{ElectedLeader, Leadership, Shared};
use super::storage::flusher::Flusher;
use super::storage::open::{self, OpenedLog};
use super::storage::retention;
use super::storage::snapshot;
use super::storage::state_files::Election;

/// The number of requests of other voters that may wait for the quorum thread.
const QUEUED_REQUESTS_MAX: usize = 16;

/// The inputs of the quorum thread.
pub(super) struct ThreadInputs {
    pub(super) settings: Settings,
    pub(super) disk: Disk,
    pub(super) transport: Option<Arc<dyn VoterTransport>>,
    pub(super) ready: oneshot::Sender<Result<QuorumView, Fault>>,
    pub(super) stop: oneshot::Receiver<()>,
}

/// Handles to the parts that only a voter runs.
#[derive(Clone)]
pub(super) struct RunningVoter {
    pub(super) raft: Raft<RaftTypes>,
    pub(super) shared: Arc<Shared>,
    pub(super) proposals: Arc<ProposalQueue>,
    pub(super) peers: Peers,
    pub(super) requests: mpsc::Sender<QueuedRequest>,
}

/// Runs the quorum until `start.stop` fires or a fault occurs. After a fault the log files stay as
/// they are.
pub(super) async fn run_quorum(start: ThreadInputs) {
    let opened = open::open(&start.settings, start.disk);
    let built = opened.and_then(|opened| build_shared_state(&start.settings, start.disk, opened));
    let (shared, loader, election) = match built {
        Ok(built) => built,
        Err(fault) => {
            // Sending fails when the caller no longer waits for the start.
            let _ = start.ready.send(Err(fault));
            return;
        }
    };
    match start.settings.is_voter {
        true => Box::pin(run_voter(start, &shared, loader, election)).await,
        false => Box::pin(run_observer(start, &shared, loader)).await,
    }
    shared.flusher.stop();
    if shared.fault.borrow().is_none()
        && let Err(fault) = shared.log.lock().close()
    {
        shared.report_fault(fault);
    }
}

async fn run_observer(start: ThreadInputs, shared: &Arc<Shared>, loader: MetadataLoader) {
    let mut observer = Observer::new(shared.clone(), ObserverLog::new(shared.clone(), loader));
    let _ = start.ready.send(Ok(QuorumView::new(shared, None)));
    tokio::select! {
        biased;
        _ = start.stop => {}
        fault = observer.run() => shared.report_fault(fault),
    }
}

async fn run_voter(
    start: ThreadInputs,
    shared: &Arc<Shared>,
    loader: MetadataLoader,
    election: Election,
) {
    let connections = VoterConnections::new(shared.clone());
    let transport = start
        .transport
        .unwrap_or_else(|| Arc::new(connections.clone()));
    let peers = Peers::new(transport, shared.clone());
    let raft = match start_raft(shared, loader, election, &peers).await {
        Ok(raft) => raft,
        Err(fault) => {
            let _ = start.ready.send(Err(fault));
            return;
        }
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
    };
    let _ = start
        .ready
        .send(Ok(QuorumView::new(shared, Some(running.clone()))));
    let RunningVoter {
        raft,
        peers,
        proposals,
        ..
    } = &running;
    tasks.spawn(
        "metadata-journal",
        journal::run_proposals(raft.clone(), proposals.clone(), tasks.clone()),
    );
    let requests = VoterRequests {
        raft,
        shared,
        peers,
        elections: &elections,
        fragments: Default::default(),
    };
    let result = tokio::select! {
        biased;
        result = follow_raft_state(&running, start.stop) => result,
        () = requests.serve(queued) => Err(Fault::Ended),
        // A single voter needs no timers.
        result = elections.run(), if !shared.is_only_member() => result,
    };
    let epoch = shared.leadership.borrow().epoch;
    shared.publish_leader(
        Leadership {
            leader: None,
            epoch,
        },
        None,
    );
    proposals.close();
    tasks.stop();
    result.unwrap_or_else(|fault| shared.report_fault(fault));
    // `shutdown` fails only if openraft panicked, which was already reported.
    let _ = raft.shutdown().await;
    connections.close();
    tasks.stop_and_wait().await;
}

async fn start_raft(
    shared: &Arc<Shared>,
    loader: MetadataLoader,
    election: Election,
    peers: &Peers,
) -> Result<Raft<RaftTypes>, Fault> {
    let id = shared.settings.node_id.0;
    if shared.log.lock().members().get_node(&id).is_none() {
        return Err(Fault::NotVoter);
    }
    let machine = StateMachine::new(shared.clone(), loader);
    let store = LogStore::new(shared.clone(), election);
    let config = Arc::new(raft_config(&shared.settings));
    let raft = Raft::new(id, config, peers.clone(), store, machine).await;
    let raft = raft.map_err(consensus_fault)?;
    if shared.is_only_member() {
        raft.trigger().elect().await.map_err(consensus_fault)?;
    }
    Ok(raft)
}

/// Creates the shared state of the quorum, and a metadata loader that has already applied the
/// newest snapshot.
pub(super) fn build_shared_state(
    settings: &Settings,
    disk: Disk,
    opened: OpenedLog,
) -> Result<(Arc<Shared>, MetadataLoader, Election), Fault> {
    let images = ImagePublisher::new();
    let mut loader = MetadataLoader::new(Arc::clone(&images));
    if let Some((id, content)) = &opened.snapshot {
        loader.load_snapshot(*id, content)?;
    }
    let shared = Shared {
        settings: settings.clone(),
        disk,
        flusher: Flusher::start().context("start a thread for", &opened.dir)?,
        dir: opened.dir,
        kraft_version: opened.log.voter_history().shared_kraft_version(),
        log: opened.log.into(),
        voter_state: opened.voter_state.into(),
        images,
        leadership: watch::Sender::new(Leadership {
            leader: None,
            epoch: LeaderEpoch(0),
        }),
        location: watch::Sender::new(None),
        observers: Default::default(),
        high_watermark: watch::Sender::new(0),
        applied_leader: watch::Sender::new(ElectedLeader::default()),
        pending_install: None.into(),
        deferred_vote: None.into(),
        snapshot_due: tokio::sync::Notify::new(),
        cleaning_due: tokio::sync::Notify::new(),
        fault: watch::Sender::new(None),
    };
    Ok((Arc::new(shared), loader, opened.election))
}

fn raft_config(settings: &Settings) -> Config {
    Config {
        cluster_name: settings.cluster_id.clone(),
        // `raft/elections.rs` triggers heartbeats and elections.
        enable_tick: false,
        heartbeat_interval: IDLE_MS,
        // openraft refuses votes for this long after a request of a leader. Pre-votes protect a
        // leader instead.
        election_timeout_min: 0,
        election_timeout_max: 1,
        // The quorum triggers snapshots and purges itself: snapshots by log size and time, purges
        // by the snapshots that are kept.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        ..Config::default()
    }
}

/// The interval of openraft's timer, which wakes up even if it is off.
const IDLE_MS: u64 = 24 * 3600 * 1000;

/// Reacts to state changes of openraft until it fails or the quorum is stopped.
async fn follow_raft_state(
    running: &RunningVoter,
    mut stop: oneshot::Receiver<()>,
) -> Result<(), Fault> {
    let mut server = running.raft.server_metrics();
    let mut all_metrics = running.raft.metrics();
    let mut applied_leader = running.shared.applied_leader.subscribe();
    loop {
        publish_leadership(running).await?;
        tokio::select! {
            biased;
            _ = &mut stop => return Ok(()),
            changed = server.changed() => changed.map_err(|_| Fault::Ended)?,
            changed = applied_leader.changed() => changed.map_err(|_| Fault::Ended)?,
            // Only the full metrics report a failure of openraft; their other changes are ignored
            // here.
            ended = all_metrics.wait_for(|metrics| metrics.running_state.is_err()) => {
                let why = ended.ok().and_then(|metrics| metrics.running_state.clone().err());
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
        let server = running.raft.server_metrics();
        let now = server.borrow();
        (now.current_leader, epoch_of(now.vote.leader_id.term))
    };
    let this_node = running.shared.settings.node_id;
    let mut next = Leadership {
        leader: leader.map(NodeId),
        epoch: LeaderEpoch(epoch),
    };
    if next.leader == Some(this_node) && *running.shared.leadership.borrow() != next {
        let leader = this_node.0;
        let applied = *running.shared.applied_leader.borrow();
        if applied == (ElectedLeader { leader, epoch }) {
            open_proposal_queue(running, epoch).await?;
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
    if let Some((index, _)) = last {
        let purged = running.raft.trigger().purge_log(index).await;
        purged.map_err(consensus_fault)?;
    }
    let cleaned = tasks::spawn_blocking(move || retention::delete_expired(&shared)).await;
    cleaned.unwrap_or(Err(Fault::Ended))
}

/// Wraps an error of openraft in a fault.
pub(super) fn consensus_fault(error: impl std::error::Error + Send + Sync + 'static) -> Fault {
    let source = error.into();
    Fault::Consensus { source }
}
