//! The metadata quorum: the replicated log of metadata records and the metadata image built from it.
//!
//! The Raft log is Kafka's own `__cluster_metadata-0`; each record batch is one Raft entry. openraft
//! decides what is committed, and its types are used only in this directory.
//!
//! - `settings`: the configuration
//! - `fault`: the errors that stop the quorum
//! - `storage/`: the log, its snapshots and the small files beside them
//! - `metadata_loader`: applies committed batches to the image
//! - `shared`: the open log and the published values, which the running parts share
//! - `rpc/`: the requests between voters
//! - `election/`: when a voter stands for election or resigns
//! - `raft/`: a voter, which runs openraft
//! - `observer/`: a broker, which fetches the log
//! - `fetches`: serves the log to brokers
//! - `driver`: the thread that runs a voter or an observer
//! - `repair/`: reads and replaces the log of a stopped node
//!
//! ```text
//! controller ─> QuorumJournal ─> openraft ─> store ─> log ─> flusher ─┐
//!     ▲                             ▲                                 │ durable
//!     │                             └─────────────────────────────────┘
//!     └── Leadership, Image <─ metadata_loader <─ state_machine <─ committed batches
//! ```

mod driver;
mod election;
mod fault;
mod fetches;
mod metadata_loader;
mod observer;
mod raft;
mod repair;
mod rpc;
mod settings;
mod shared;
mod storage;

#[cfg(test)]
mod crash_test;
#[cfg(test)]
pub(crate) mod inspection;
#[cfg(test)]
mod quorum_test;
#[cfg(test)]
mod voters_test;

use std::net::SocketAddr;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use tokio::sync::{oneshot, watch};

use crate::base::{DirectoryId, LeaderEpoch, NodeId};
use crate::client::{ControllerLocation, HostAndPort};
use crate::metadata::image::MetadataImage;
use crate::os::clock;
use crate::os::disk::Disk;
use crate::os::tasks::{self, Tasks};

use driver::{RunningVoter, ThreadInputs};
use fault::IoContext;
use raft::voter_requests::QueuedRequest;
use shared::Shared;
use storage::control;

pub(crate) use fault::Fault;
pub(crate) use fetches::{FETCH_BYTES_MAX, Fetched};
pub(crate) use metadata_loader::{ImageUpdate, ImageUpdates, PublishedImage};
pub(crate) use raft::journal::QuorumJournal;
pub(crate) use repair::copy::MetadataCopy;
pub(crate) use repair::rebuild::{Rebuild, spans_rebuild};
pub(crate) use rpc::peers::VoterTransport;
pub(crate) use rpc::rejection::RejectedRequest;
pub(crate) use settings::{Settings, Timeouts};
pub(crate) use shared::Leadership;
pub(crate) use storage::retention::Retention;
pub(crate) use storage::snapshot::{
    SnapshotId, read_bootstrap_records, write_bootstrap_records, write_initial_voters,
};
pub(crate) use storage::stored_voters::{StoredVoters, VoterIds};

/// The running quorum of this node.
pub(crate) struct Quorum {
    view: QuorumView,
    stop: Option<oneshot::Sender<()>>,
    ended: oneshot::Receiver<()>,
}

/// Access to the quorum for the other parts of the node, which cannot stop it.
#[derive(Clone)]
pub(crate) struct QuorumView {
    shared: Arc<Shared>,
    voter: Option<RunningVoter>,
    other_voters: Arc<[NodeId]>,
}

/// The state of the quorum for a DescribeQuorum response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct QuorumDescription {
    pub(crate) leadership: Leadership,
    pub(crate) high_watermark: i64,
    /// The voters. Only the leader knows the log end offsets of the others.
    pub(crate) voters: Vec<ReplicaProgress>,
    pub(crate) observers: Vec<ReplicaProgress>,
    /// The addresses at which the voters reach each other.
    pub(crate) addresses: Vec<(NodeId, HostAndPort)>,
}

/// The replication state of a voter or observer for a DescribeQuorum response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ReplicaProgress {
    pub(crate) id: NodeId,
    pub(crate) directory: DirectoryId,
    /// The log end offset of the node; -1 when unknown.
    pub(crate) log_end_offset: i64,
    /// The time of the last successful response, in milliseconds since 1970; -1 when unknown.
    pub(crate) last_fetch_ms: i64,
    /// The last time when the node had the whole log, in milliseconds since 1970; -1 when unknown.
    pub(crate) last_caught_up_ms: i64,
}

impl Quorum {
    /// Opens the log, loads the newest snapshot and starts Raft. A single voter starts its election
    /// at once; [`QuorumView::leadership`] reports the result. Without a `transport`, voters
    /// connect to each other's controller listeners.
    pub(crate) async fn start(
        settings: Settings,
        disk: Disk,
        tasks: &Tasks,
        transport: Option<Arc<dyn VoterTransport>>,
    ) -> Result<Self, Fault> {
        let dir = settings.dir.clone();
        let (ready, started) = oneshot::channel();
        let (stop, stopped) = oneshot::channel();
        let (end, ended) = oneshot::channel();
        let start = ThreadInputs {
            settings,
            disk,
            transport,
            ready,
            stop: stopped,
        };
        let thread = tasks::spawn_thread_with_runtime("metadata-quorum", move || async move {
            driver::run_quorum(start).await;
            // The receiver is dropped when nobody waits for the end of the thread.
            let _ = end.send(());
        });
        thread.context("start a thread for", &dir)?;
        let view = started.await.unwrap_or(Err(Fault::Ended))?;
        stop_on_fault(tasks, &view);
        Ok(Self {
            view,
            stop: Some(stop),
            ended,
        })
    }

    /// Stops Raft and closes the log in the same state as Kafka's clean shutdown.
    pub(crate) async fn stop(mut self) -> Result<(), Arc<Fault>> {
        if let Some(stop) = self.stop.take() {
            // Sending fails when the quorum thread has already ended.
            let _ = stop.send(());
        }
        let _ = (&mut self.ended).await;
        match &*self.shared.fault.borrow() {
            Some(fault) => Err(Arc::clone(fault)),
            None => Ok(()),
        }
    }
}

impl Deref for Quorum {
    type Target = QuorumView;

    fn deref(&self) -> &QuorumView {
        &self.view
    }
}

impl QuorumView {
    fn new(shared: &Arc<Shared>, voter: Option<RunningVoter>) -> Self {
        Self {
            shared: shared.clone(),
            voter,
            other_voters: shared.other_voters().into(),
        }
    }

    /// The voters without this node, at its start. This release changes no voters at run time.
    pub(crate) fn other_voters(&self) -> &[NodeId] {
        &self.other_voters
    }

    /// Whether this node is the only controller of its cluster.
    pub(crate) fn is_only_voter(&self) -> bool {
        self.voter.is_some() && self.other_voters.is_empty()
    }

    /// Watches the leader and its address.
    pub(crate) fn location(&self) -> watch::Receiver<Option<ControllerLocation>> {
        self.shared.location.subscribe()
    }

    /// Watches the current leader and leader epoch.
    pub(crate) fn leadership(&self) -> watch::Receiver<Leadership> {
        self.shared.leadership.subscribe()
    }

    /// Watches the high watermark: the offset after the last committed record.
    pub(crate) fn high_watermark(&self) -> watch::Receiver<i64> {
        self.shared.high_watermark.subscribe()
    }

    /// Watches the newest committed metadata image.
    pub(crate) fn image(&self) -> watch::Receiver<PublishedImage> {
        self.shared.images.subscribe()
    }

    /// Receives every change of the metadata image. A node has only one such receiver, which must
    /// keep reading so that changes do not accumulate.
    pub(crate) fn image_updates(&self) -> ImageUpdates {
        self.shared.images.updates()
    }

    /// Returns the journal and the metadata image for the controller of `epoch`; `None` when this
    /// node does not lead in it. The image contains all earlier records, and only this journal
    /// appends more.
    pub(crate) fn open_journal(
        &self,
        epoch: LeaderEpoch,
    ) -> Option<(QuorumJournal, Arc<MetadataImage>)> {
        let image = Arc::clone(&self.image().borrow().image);
        let RunningVoter {
            peers, proposals, ..
        } = self.voter.as_ref()?;
        let (queue, version) = (Arc::clone(proposals), image.features.metadata_version());
        let journal = QuorumJournal::new(queue, epoch.0, version, peers.clone())?;
        Some((journal, image))
    }

    /// The finalized kraft.version, which is stored in control records of the log.
    pub(crate) fn kraft_version(&self) -> i16 {
        self.shared.kraft_version.load(Ordering::Acquire)
    }

    /// Whether this node has what an upgrade of kraft.version records about each voter. It keeps that
    /// until it stops.
    pub(crate) fn has_identified_voters(&self) -> bool {
        let voter = self.voter.as_ref();
        voter.is_some_and(|it| it.peers.identified_voters().is_some())
    }

    /// Watches for the first fault of the quorum. The node must stop when one occurs.
    pub(crate) fn first_fault(&self) -> watch::Receiver<Option<Arc<Fault>>> {
        self.shared.fault.subscribe()
    }

    /// The state of the quorum for a DescribeQuorum response; `None` unless this node leads. This may
    /// wait for the disk.
    pub(crate) fn describe(&self) -> Option<QuorumDescription> {
        let leadership = *self.shared.leadership.borrow();
        let this_node = self.shared.settings.node_id;
        let running = self
            .voter
            .as_ref()
            .filter(|_| leadership.leader == Some(this_node))?;
        let shared = &self.shared;
        let replication = running.raft.metrics().borrow().replication.clone();
        let log = shared.log.lock();
        let voters = control::kafka_voters(log.members()).into_iter();
        let voters = voters.map(|voter| {
            let matched = replication.as_ref().and_then(|ids| *ids.get(&voter.id)?);
            let end = matched.and_then(|id| log.end_offset_of(id.index));
            let activity = running.peers.activity(NodeId(voter.id));
            let mut state = ReplicaProgress {
                id: NodeId(voter.id),
                directory: DirectoryId(voter.directory),
                log_end_offset: end.unwrap_or(-1),
                last_fetch_ms: activity.last_append_ms.unwrap_or(-1),
                last_caught_up_ms: activity.last_caught_up_ms.unwrap_or(-1),
            };
            if state.id == this_node {
                state.log_end_offset = log.end_offset();
                state.last_fetch_ms = clock::wall_ms();
                state.last_caught_up_ms = state.last_fetch_ms;
            }
            state
        });
        let voters: Vec<_> = voters.collect();
        drop(log);
        let address = |voter: &ReplicaProgress| Some((voter.id, shared.voter_address(voter.id)?));
        let high_watermark = *shared.high_watermark.borrow();
        Some(QuorumDescription {
            leadership,
            high_watermark,
            addresses: voters.iter().filter_map(address).collect(),
            voters,
            observers: self.observers(),
        })
    }

    /// Executes an encoded request of another voter and returns the encoded response. The channel
    /// `connection` must close together with the connection of the request.
    pub(crate) async fn handle_voter_request(
        &self,
        message: Bytes,
        peer: SocketAddr,
        connection: watch::Receiver<()>,
    ) -> Result<Bytes, RejectedRequest> {
        let requests = &self.voter.as_ref().ok_or(Fault::NotVoter)?.requests;
        let (response, responded) = oneshot::channel();
        let request = QueuedRequest {
            message,
            peer,
            connection,
            response,
        };
        requests.send(request).await.map_err(|_| Fault::Ended)?;
        responded.await.map_err(|_| Fault::Ended)?
    }
}

/// Stops the node after a fault, because it cannot run without its metadata log.
fn stop_on_fault(tasks: &Tasks, quorum: &QuorumView) {
    let mut fault = quorum.first_fault();
    let group = tasks.clone();
    tasks.spawn("quorum-fault", async move {
        tokio::select! {
            biased;
            () = group.stopped() => {}
            found = fault.wait_for(Option::is_some) => {
                if found.is_ok() {
                    group.stop();
                }
            }
        }
    });
}
