//! The quorum thread. It opens the log, runs openraft on a controller and an observer on a broker,
//! and closes the log.
//!
//! The quorum has its own thread and runtime, so that client traffic cannot delay its heartbeats.

use std::sync::Arc;

use tokio::sync::{oneshot, watch};

use super::fault::{Fault, IoContext};
use super::metadata_loader::{ImagePublisher, MetadataLoader};
use super::observer::fetcher::Observer;
use super::observer::observer_log::ObserverLog;
use super::raft::voter;
use super::rpc::peers::VoterTransport;
use super::settings::Settings;
use super::shared::{CurrentVoters, ElectedLeader, LeaderAndEpoch, Shared};
use super::storage::flusher::Flusher;
use super::storage::open::{self, OpenedLog};
use super::storage::state_files::ElectionState;
use super::view::QuorumView;
use barnabas_base::LeaderEpoch;
use barnabas_os::clock;
use barnabas_os::disk::Disk;
use barnabas_os::disk_watch::DiskWatch;

/// The inputs of the quorum thread.
pub(super) struct ThreadInputs {
    pub(super) settings: Settings,
    pub(super) disk: Disk,
    pub(super) transport: Option<Arc<dyn VoterTransport>>,
    pub(super) ready: oneshot::Sender<Result<QuorumView, Fault>>,
    pub(super) stop: oneshot::Receiver<()>,
}

/// The state from which a controller or a broker starts its part of the quorum.
pub(super) struct OpenedQuorum {
    pub(super) shared: Arc<Shared>,
    loader: MetadataLoader,
    /// The stored vote.
    pub(super) election: ElectionState,
}

/// Runs the quorum until `start.stop` fires or a fault occurs. After a fault the log files stay as
/// they are.
pub(super) async fn run_quorum(start: ThreadInputs) {
    let opened = open::open(&start.settings, start.disk);
    let built = opened.and_then(|opened| build_shared_state(&start.settings, start.disk, opened));
    let OpenedQuorum {
        shared,
        loader,
        election,
    } = match built {
        Ok(built) => built,
        Err(fault) => {
            // Sending fails when the caller no longer waits for the start.
            let _ = start.ready.send(Err(fault));
            return;
        }
    };
    if start.settings.is_controller {
        Box::pin(run_voter(start, &shared, loader, election)).await
    } else {
        Box::pin(run_observer(start, &shared, loader)).await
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
    election: ElectionState,
) {
    let ready = |started: Result<_, _>| {
        let view = started.map(|running| QuorumView::new(shared, Some(running)));
        let _ = start.ready.send(view);
    };
    voter::run_voter(shared, loader, election, start.transport, ready, start.stop).await;
}

/// Creates the shared state of the quorum, and a metadata loader that has already applied the
/// newest snapshot.
pub(super) fn build_shared_state(
    settings: &Settings,
    disk: Disk,
    opened: OpenedLog,
) -> Result<OpenedQuorum, Fault> {
    let images = ImagePublisher::new();
    let mut loader = MetadataLoader::new(Arc::clone(&images));
    if let Some((id, content)) = &opened.snapshot {
        loader.load_snapshot(*id, content)?;
    }
    let voters = CurrentVoters::of(&opened.log, &opened.voter_state, settings);
    let shared = Shared {
        settings: settings.clone(),
        disk,
        watch: DiskWatch::new(),
        abandoned_epoch: (-1).into(),
        flusher: Flusher::start().context("start a thread for", &opened.dir)?,
        dir: opened.dir,
        kraft_version: opened.log.voter_history().shared_kraft_version(),
        voters: watch::Sender::new(voters),
        addresses: Default::default(),
        kafka_voters: Default::default(),
        log: opened.log.into(),
        voter_state: opened.voter_state.into(),
        rival_leader: Default::default(),
        images,
        leadership: watch::Sender::new(LeaderAndEpoch {
            leader: None,
            epoch: LeaderEpoch(0),
        }),
        location: watch::Sender::new(None),
        observers: Default::default(),
        high_watermark: watch::Sender::new(0),
        contact: Default::default(),
        started: clock::now(),
        is_node_stopping: Default::default(),
        live_leader: Default::default(),
        catch_up_offset: i64::MAX.into(),
        applied_leader: watch::Sender::new(ElectedLeader::default()),
        pending_install: None.into(),
        deferred_vote: None.into(),
        snapshot_due: tokio::sync::Notify::new(),
        cleaning_due: tokio::sync::Notify::new(),
        fault: watch::Sender::new(None),
    };
    Ok(OpenedQuorum {
        shared: Arc::new(shared),
        loader,
        election: opened.election,
    })
}
