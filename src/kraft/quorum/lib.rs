//! The metadata quorum: the replicated log of metadata records and the metadata image built from
//! it.
//!
//! The Raft log is Kafka's own `__cluster_metadata-0`; each record batch is one Raft entry.
//! openraft decides what is committed. Only `raft/` calls it, and its types stay in this directory.
//!
//! - `settings`: the configuration
//! - `fault`: the errors that stop the quorum
//! - `storage/`: the log, its snapshots and the small files beside them
//! - `stats`: counts records and requests
//! - `metadata_loader`: applies committed batches to the image
//! - `progress`: how far other nodes have copied the log
//! - `contact`: the times of the last contact with a leader, and of commits
//! - `addresses`: chooses among the addresses of a voter
//! - `kafka_voters`: the voters that run Apache Kafka during a move
//! - `shared`: the open log and the published values, which the running parts share
//! - `rpc/`: the requests between voters
//! - `election/`: when a voter stands for election or resigns
//! - `observer/`: fetches the log, on a node that is no voter
//! - `raft/`: a controller, which runs openraft
//! - `view`: what the rest of the node can read and ask
//! - `fetches`: serves the log to brokers, and to voters that run Apache Kafka
//! - `removed_topics`: finds the deletions of topics in the log
//! - `changes/`: adds, removes and moves voters
//! - `second_cluster`: stops a voter that has founded another cluster on an empty disk
//! - `driver`: the thread that runs the part of a controller or of a broker
//! - `repair/`: reads and replaces the log of a stopped node
//!
//! ```text
//! controller ─> QuorumJournal ─> openraft ─> store ─> log ─> flusher ─┐
//!     ▲                             ▲                                 │ durable
//!     │                             └─────────────────────────────────┘
//!     └── leader and image  <─ metadata_loader <─ state_machine <─ committed batches
//! ```

mod addresses;
mod changes;
mod contact;
mod driver;
mod election;
mod fault;
mod fetches;
mod kafka_voters;
mod metadata_loader;
mod observer;
mod progress;
mod raft;
mod removed_topics;
mod repair;
mod rpc;
mod second_cluster;
mod settings;
mod shared;
mod stats;
mod storage;
mod view;

#[cfg(test)]
mod crash_test;
#[cfg(test)]
mod fetches_test;
#[cfg(any(test, feature = "sim"))]
pub mod inspection;
#[cfg(test)]
mod leader_test;
#[cfg(test)]
mod quorum_test;
#[cfg(test)]
mod takeover_test;
#[cfg(test)]
mod testkit;
#[cfg(test)]
mod voters_test;

use std::ops::Deref;
use std::sync::Arc;

use tokio::sync::oneshot;

use barnabas_os::disk::Disk;
use barnabas_os::tasks::{self, Tasks};

use driver::ThreadInputs;
use fault::IoContext;

pub use changes::requested::ChangeOutcome;
pub use changes::rules::{VoterChange, VoterKey};
pub use contact::LeaderContact;
pub use fault::Fault;
pub use fetches::FetchedLog;
pub use metadata_loader::{ImageUpdate, ImageUpdates, PublishedImage};
pub use progress::ReplicaProgress;
pub use raft::elections::NO_MAJORITY;
pub use repair::copy::MetadataCopy;
pub use repair::rebuild::{OFFSET_GAP, Rebuild, found_quorum, rebuilds_before, spans_rebuild};
pub(crate) use rpc::peers::VoterTransport;
pub use settings::{FETCH_BYTES_MAX, NAMES_ONLY_ITSELF, Retention, Settings, Timeouts};
pub use stats::QuorumCounts;
pub use storage::open::PARTITION_DIR;
pub use storage::reserve::has_run_on;
pub use storage::snapshot::{
    DEV_MARK, SnapshotId, read_bootstrap_records, write_bootstrap_records, write_initial_voters,
};
pub use storage::stored_levels::check_stored_levels;
pub use storage::stored_voters::{StoredVoters, VoterIds, is_log_of_controller};
pub use view::{QuorumDescription, QuorumPosition, QuorumView};

/// The running quorum of this node.
pub struct Quorum {
    view: QuorumView,
    stop: Option<oneshot::Sender<()>>,
    ended: oneshot::Receiver<()>,
}

impl Quorum {
    /// Opens the log, loads the newest snapshot and starts Raft. A single voter starts its election
    /// at once; [`QuorumView::leadership`] reports the result. Without a `transport`, voters
    /// connect to each other's controller listeners.
    pub async fn start(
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
    pub async fn stop(mut self) -> Result<(), Arc<Fault>> {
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
