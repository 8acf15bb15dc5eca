//! State that the modules of the quorum share: the log, the values published to the rest of the
//! node, and the handling of fatal faults.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicI16, AtomicI64, Ordering};

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, watch};
use tracing::error;

use crate::base::{LeaderEpoch, NodeId};
use crate::client::{ControllerLocation, HostAndPort};
use crate::metadata::image::MetadataImage;
use crate::os::clock;
use crate::os::disk::Disk;

use super::contact::ContactHistory;
use super::fault::Fault;
use super::metadata_loader::ImagePublisher;
use super::progress::Observers;
use super::settings::Settings;
use super::stats::QuorumCounts;
use super::storage::flusher::Flusher;
use super::storage::log::MetadataLog;
use super::storage::retention;
use super::storage::snapshot::{self, SnapshotHeader, SnapshotId};
use super::storage::state_files::{LogStart, QuorumState};
use super::storage::voter_history::VoterInfo;
use super::storage::voter_state::VoterState;

/// The shared state of the quorum. Each lock is held only for a few lines of code.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(super) settings: Settings,
    pub(super) disk: Disk,
    pub(super) dir: PathBuf,
    pub(super) log: Mutex<MetadataLog>,
    /// Locked after `log` where both are needed.
    pub(super) voter_state: Mutex<VoterState>,
    /// The newest kraft.version of the log, for readers that must not wait for the log's lock.
    pub(super) kraft_version: Arc<AtomicI16>,
    pub(super) flusher: Flusher,
    pub(super) images: Arc<ImagePublisher>,
    pub(super) leadership: watch::Sender<LeaderAndEpoch>,
    /// The leader with its address.
    pub(super) location: watch::Sender<Option<ControllerLocation>>,
    pub(super) observers: Mutex<Observers>,
    /// The high watermark: the offset after the last record known to be committed.
    pub(super) high_watermark: watch::Sender<i64>,
    pub(super) contact: Mutex<ContactHistory>,
    /// The leader whose requests arrive at this voter, or this voter while it leads.
    pub(super) live_leader: watch::Sender<Option<NodeId>>,
    /// An image that reaches this offset has all records that were committed before this process
    /// started. It is `i64::MAX` until a leader has reported its high watermark.
    pub(super) catch_up_offset: AtomicI64,
    /// The leader and epoch of the newest LeaderChange record that was applied.
    pub(super) applied_leader: watch::Sender<ElectedLeader>,
    /// The log start and the voters of a received snapshot that is about to replace the log.
    pub(super) pending_install: Mutex<Option<(LogStart, VoterInfo)>>,
    /// The vote of a single voter that is not yet written to `quorum-state`.
    pub(super) deferred_vote: Mutex<Option<QuorumState>>,
    /// Wakes the quorum thread to request a new snapshot from openraft.
    pub(super) snapshot_due: Notify,
    /// Wakes the quorum thread to delete snapshots and segments beyond the retention limits.
    pub(super) cleaning_due: Notify,
    pub(super) fault: watch::Sender<Option<Arc<Fault>>>,
}

/// The leader and leader epoch of the metadata quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LeaderAndEpoch {
    /// The leader, if known. This node appears as leader only after it has applied all earlier
    /// records.
    pub(crate) leader: Option<NodeId>,
    /// The leader epoch, or the epoch of the current election.
    pub(crate) epoch: LeaderEpoch,
}

/// A leader and the epoch in which it became leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub(super) struct ElectedLeader {
    pub(super) leader: i32,
    pub(super) epoch: i32,
}

impl Shared {
    pub(super) fn counts(&self) -> MutexGuard<'_, QuorumCounts> {
        self.images.counts.lock()
    }

    /// Logs and publishes the first fault of the quorum. The log must not be used after a fault.
    pub(super) fn report_fault(&self, fault: Fault) {
        self.fault.send_if_modified(|slot| {
            let first = slot.is_none();
            if first {
                let source = std::error::Error::source(&fault).map(ToString::to_string);
                error!(%fault, source, "the metadata log failed; the node must stop");
                *slot = Some(Arc::new(fault));
            }
            first
        });
    }

    /// Publishes the leader. A single node without a controller listener has no address.
    pub(super) fn publish_leader(&self, next: LeaderAndEpoch, address: Option<HostAndPort>) {
        if self.leadership.borrow().leader == Some(self.settings.node_id) {
            // A leader has contact with itself until it steps down.
            self.contact.lock().record_contact(clock::now());
        }
        if self
            .leadership
            .send_if_modified(|now| std::mem::replace(now, next) != next)
        {
            let (epoch, address) = (next.epoch, address.unwrap_or_default());
            self.location
                .send_replace(
                    next.leader
                        .map(|id| ControllerLocation { id, epoch, address }),
                );
        }
    }

    /// The ids of all voters, in ascending order.
    pub(super) fn voter_ids(&self) -> Vec<i32> {
        self.log.lock().members().voter_ids().collect()
    }

    /// Publishes and stores the offset up to which the committed batches are applied.
    pub(super) fn record_commit(&self, offset: i64) -> Result<(), Fault> {
        self.contact.lock().record_commit(offset, clock::now());
        self.high_watermark.send_replace(offset);
        let log = self.log.lock();
        self.voter_state.lock().record_commit(offset, &log)
    }

    /// Records a message of the current leader, with its high watermark if the message has one.
    pub(super) fn record_leader_contact(&self, high_watermark: Option<i64>) {
        let (mut contact, now) = (self.contact.lock(), clock::now());
        contact.record_contact(now);
        if let Some(offset) = high_watermark {
            contact.record_commit(offset, now);
        }
    }

    /// Records the high watermark of a leader that has committed a record of its own epoch.
    pub(super) fn record_leader_commit(&self, offset: i64) {
        self.catch_up_offset.fetch_min(offset, Ordering::Relaxed);
    }

    /// Writes a snapshot and requests the deletion of files that are no longer needed.
    pub(super) fn write_snapshot(
        &self,
        id: SnapshotId,
        header: &SnapshotHeader,
        image: &MetadataImage,
    ) -> Result<(), Fault> {
        let (disk, dir) = (self.disk, &self.dir);
        if !disk.exists(&dir.join(id.file_name())) {
            snapshot::write(disk, dir, id, header, &image.records(), clock::wall_ms())?;
        }
        self.cleaning_due.notify_one();
        // Start a new segment after each snapshot, so that a restart never reads batches that an older
        // snapshot already covers.
        self.log.lock().roll_before_next_append();
        Ok(())
    }

    /// Deletes the snapshots and segments that exceed the retention limits.
    pub(super) fn delete_expired(&self) -> Result<(), Fault> {
        retention::delete_expired(&self.log, self.settings.retention, self.disk, &self.dir)
    }

    /// The voters without this node.
    pub(super) fn other_voters(&self) -> Vec<NodeId> {
        let voters = self.log.lock().members().voter_ids().map(NodeId);
        voters.filter(|id| *id != self.settings.node_id).collect()
    }

    /// The address of a voter in the options, or else in the log.
    pub(super) fn voter_address(&self, voter: NodeId) -> Option<HostAndPort> {
        let settings = &self.settings;
        if let Some(address) = settings.voter_addresses.get(&voter) {
            return Some(address.clone());
        }
        let log = self.log.lock();
        let recorded = log.members().get_node(&voter.0)?.endpoints.iter();
        let own = settings
            .endpoints
            .iter()
            .filter(|_| voter == settings.node_id);
        let endpoint = recorded
            .chain(own)
            .find(|it| it.name == settings.connector.listener_name())?;
        Some(HostAndPort {
            host: endpoint.host.clone(),
            port: endpoint.port,
        })
    }

    pub(super) fn is_only_member(&self) -> bool {
        is_single_voter(&self.log.lock(), self.settings.node_id)
    }
}

/// Returns whether `node` is the only member of the quorum, counting voters and learners.
pub(super) fn is_single_voter(log: &MetadataLog, node: NodeId) -> bool {
    let mut members = log.members().nodes();
    members.next().is_some_and(|(id, _)| *id == node.0) && members.next().is_none()
}
