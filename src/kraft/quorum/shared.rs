//! State that the modules of the quorum share: the log, the values published to the rest of the
//! node, and the handling of fatal faults.

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicI16, AtomicI32, AtomicI64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, watch};

use barnabas_base::logging::{error, info, warn};
use barnabas_base::{DirectoryId, LeaderEpoch, NodeId, Uuid};
use barnabas_client::{ControllerLocation, HostAndPort};
use barnabas_metadata::image::MetadataImage;
use barnabas_os::clock;
use barnabas_os::disk::{Disk, is_full};
use barnabas_os::disk_watch::DiskWatch;
use barnabas_protocol::records::control::VoterEndpoint;

use super::addresses::{LearnedAddresses, address_of};
use super::contact::ContactHistory;
use super::fault::Fault;
use super::kafka_voters::KafkaVoters;
use super::metadata_loader::ImagePublisher;
use super::progress::Observers;
use super::settings::{NAMES_ONLY_ITSELF, Settings};
use super::stats::QuorumCounts;
use super::storage::flusher::Flusher;
use super::storage::log::MetadataLog;
use super::storage::members::Members;
use super::storage::retention;
use super::storage::snapshot::{self, SnapshotHeader, SnapshotId};
use super::storage::state_files::{LogStart, QuorumState};
use super::storage::voter_history::VoterInfo;
use super::storage::voter_state::VoterState;

const LOGGER: &str = "barnabas::quorum::shared";

/// The shared state of the quorum. Each lock is held only for a few lines of code.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(super) settings: Settings,
    pub(super) disk: Disk,
    /// Detects a disk that hangs. Disk operations hold a guard from it while they run.
    pub(super) watch: Arc<DiskWatch>,
    /// The last epoch whose leadership this node has given up because its disk hung.
    pub(super) abandoned_epoch: AtomicI32,
    /// The directory `__cluster_metadata-0`.
    pub(super) dir: PathBuf,
    pub(super) log: Mutex<MetadataLog>,
    /// Locked after `log` where both are needed.
    pub(super) voter_state: Mutex<VoterState>,
    /// The newest kraft.version of the log, for readers that must not wait for the log's lock.
    pub(super) kraft_version: Arc<AtomicI16>,
    /// The newest voters of the log, for the same readers.
    pub(super) voters: watch::Sender<CurrentVoters>,
    pub(super) addresses: watch::Sender<LearnedAddresses>,
    pub(super) kafka_voters: KafkaVoters,
    /// The leader of another quorum that counts this node among its voters, although this node is
    /// the only voter of its own log. It is set if that does not justify a stop
    /// (`second_cluster.rs`).
    pub(super) rival_leader: OnceLock<NodeId>,
    pub(super) flusher: Flusher,
    pub(super) images: Arc<ImagePublisher>,
    pub(super) leadership: watch::Sender<LeaderAndEpoch>,
    /// The leader with its address.
    pub(super) location: watch::Sender<Option<ControllerLocation>>,
    pub(super) observers: Mutex<Observers>,
    /// The high watermark: the offset after the last record known to be committed.
    pub(super) high_watermark: watch::Sender<i64>,
    pub(super) contact: Mutex<ContactHistory>,
    pub(super) started: Instant,
    /// Set when the stop of the node begins, which is before that of the quorum.
    pub(super) is_node_stopping: AtomicBool,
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
    /// The first fault, after which the node must stop.
    pub(super) fault: watch::Sender<Option<Arc<Fault>>>,
}

/// The voters at the end of the log, and whether this node is one of them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct CurrentVoters {
    pub(super) members: Members,
    pub(super) is_voter: bool,
}

impl CurrentVoters {
    pub(super) fn of(log: &MetadataLog, state: &VoterState, settings: &Settings) -> Self {
        Self {
            members: log.members().clone(),
            is_voter: state.is_voter(log, settings),
        }
    }

    /// Whether a node with this directory is among the voters. Static voters have no directories.
    pub(super) fn is_listed(&self, id: NodeId, directory: DirectoryId) -> bool {
        let voter = self.members.get_node(&id.0);
        voter.is_some_and(|it| [Uuid::ZERO, directory.0].contains(&it.directory))
    }
}

/// The leader and leader epoch of the metadata quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaderAndEpoch {
    /// The leader, if known. This node appears as leader only after it has applied all earlier
    /// records.
    pub leader: Option<NodeId>,
    /// The leader epoch, or the epoch of the current election.
    pub epoch: LeaderEpoch,
}

/// A leader and the epoch in which it became leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub(super) struct ElectedLeader {
    pub(super) leader: i32,
    pub(super) epoch: i32,
}

/// How long another node may be missing before that is a warning. The nodes of a cluster start at
/// different times, and a restart takes a while, in which DNS caches keep the former address.
pub(super) const ABSENCE_MAX: Duration = Duration::from_secs(55);

impl Shared {
    /// Whether the lack of a leader is ordinary, because this node has just started or is stopping,
    /// as the others may be.
    pub(super) fn may_lack_leader(&self) -> bool {
        let is_starting = clock::now() < self.started + ABSENCE_MAX;
        self.is_node_stopping.load(Ordering::Relaxed)
            || (is_starting && !self.contact.lock().has_had_contact())
    }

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
        let leadership = &self.leadership;
        let is_new = leadership.send_if_modified(|now| std::mem::replace(now, next) != next);
        self.location.send_if_modified(|known| {
            let earlier = known.as_ref().filter(|it| Some(it.id) == next.leader);
            let address = address.or_else(|| Some(earlier?.address.clone()));
            let epoch = next.epoch;
            let address = address.unwrap_or_default();
            let location = next
                .leader
                .map(|id| ControllerLocation { id, epoch, address });
            let has_moved = *known != location;
            *known = location;
            is_new || has_moved
        });
    }

    /// The ids of all voters, in ascending order.
    pub(super) fn voter_ids(&self) -> Vec<i32> {
        self.voters.borrow().members.voter_ids().collect()
    }

    pub(super) fn is_voter(&self) -> bool {
        self.voters.borrow().is_voter
    }

    pub(super) fn kraft_version(&self) -> i16 {
        self.kraft_version.load(Ordering::Acquire)
    }

    /// Publishes the voters after a change of the log or of the state of this voter.
    pub(super) fn publish_voters(&self, log: &MetadataLog) {
        let is_voter = self.voter_state.lock().is_voter(log, &self.settings);
        let members = log.members();
        let known = self.voters.borrow();
        if (members, is_voter) == (&known.members, known.is_voter) {
            return;
        }
        let has_other_ids = !members.voter_ids().eq(known.members.voter_ids());
        let was_voter = known.is_voter;
        let was_alone = was_voter && known.members.voter_ids().count() == 1;
        drop(known);
        self.addresses.send_if_modified(|learned| {
            let before = learned.announced.len();
            learned
                .chosen
                .retain(|id, _| members.get_node(&id.0).is_some());
            learned.announced.retain(|id, announced| {
                let recorded = members.get_node(&id.0);
                recorded.is_some_and(|it| it.endpoints != *announced)
            });
            learned.announced.len() < before
        });
        let members = members.clone();
        self.voters
            .send_replace(CurrentVoters { members, is_voter });
        if has_other_ids {
            info!(voters = ?self.voter_ids(), "the metadata log names the voters");
        }
        if was_alone && has_other_ids && self.settings.names_only_this_node() {
            warn!("{NAMES_ONLY_ITSELF}");
        }
        match (was_voter, is_voter) {
            (false, true) => info!("this controller is a voter"),
            (true, false) => info!("this controller is no voter any more, and observes the quorum"),
            _ => {}
        }
    }

    /// Records from which leader this controller fetches the log.
    pub(super) fn set_fetch_source(&self, source: Option<(NodeId, HostAndPort)>) {
        self.addresses.send_if_modified(|learned| {
            let is_new = learned.fetch_source != source;
            learned.fetch_source = source;
            is_new
        });
    }

    /// The listeners of this voter if the log has another address for it; otherwise none.
    pub(super) fn unrecorded_endpoints(&self) -> Vec<VoterEndpoint> {
        let voters = self.voters.borrow();
        let settings = &self.settings;
        match voters.members.get_node(&settings.node_id.0) {
            Some(own) if own.directory == settings.directory_id.0 => {
                settings.endpoints_to_record(&own.endpoints)
            }
            Some(_) | None => Vec::new(),
        }
    }

    /// Publishes and stores the offset up to which the committed batches are applied.
    pub(super) fn record_commit(&self, offset: i64) -> Result<(), Fault> {
        self.contact.lock().record_commit(offset, clock::now());
        self.high_watermark.send_replace(offset);
        let _operation = self.watch.begin();
        let log = self.log.lock();
        let mut state = self.voter_state.lock();
        state.record_commit(offset, &log, &self.settings)?;
        drop(state);
        self.publish_voters(&log);
        Ok(())
    }

    /// Records a message of the current leader, with its high watermark if the message has one.
    pub(super) fn record_leader_contact(&self, high_watermark: Option<i64>) {
        let mut contact = self.contact.lock();
        let now = clock::now();
        contact.record_contact(now);
        if let Some(offset) = high_watermark {
            contact.record_commit(offset, now);
        }
    }

    /// Records the high watermark of a leader that has committed a record of its own epoch.
    pub(super) fn record_leader_commit(&self, offset: i64) {
        // Any such high watermark covers all that was committed before this process started. The
        // lowest is kept, so that the target does not keep moving.
        self.catch_up_offset.fetch_min(offset, Ordering::Relaxed);
    }

    /// Writes a snapshot and requests the deletion of files that are no longer needed.
    /// Returns `false` on a full disk: the log has the same records, so the snapshot can wait.
    pub(super) fn write_snapshot(
        &self,
        id: SnapshotId,
        header: &SnapshotHeader,
        image: &MetadataImage,
    ) -> Result<bool, Fault> {
        let disk = self.disk;
        let dir = &self.dir;
        if !disk.exists(&dir.join(id.file_name())) {
            let written =
                snapshot::write(disk, dir, id, header, &image.records(), clock::wall_ms());
            if matches!(&written, Err(Fault::Io { source, .. }) if is_full(source)) {
                warn!(dir = %dir.display(), "the disk is full, so a metadata snapshot is postponed");
                snapshot::remove_part(disk, dir, id)?;
                return Ok(false);
            }
            written?;
        }
        self.cleaning_due.notify_one();
        // Start a new segment after each snapshot, so that a restart never reads batches that an
        // older snapshot already covers.
        self.log.lock().roll_before_next_append();
        Ok(true)
    }

    /// Deletes the snapshots and segments that exceed the retention limits.
    pub(super) fn delete_expired(&self) -> Result<(), Fault> {
        retention::delete_expired(&self.log, self.settings.retention, self.disk, &self.dir)
    }

    /// The voters without this node.
    pub(super) fn other_voters(&self) -> Vec<NodeId> {
        let voters = self.voter_ids().into_iter().map(NodeId);
        voters.filter(|id| *id != self.settings.node_id).collect()
    }

    /// The address at which this node reaches a voter.
    pub(super) fn voter_address(&self, voter: NodeId) -> Option<HostAndPort> {
        let candidates = self.addresses_of(voter);
        self.addresses.borrow().choose(voter, &candidates)
    }

    /// The different addresses of a voter: in the options, in the log, and as it has reported.
    pub(super) fn addresses_of(&self, voter: NodeId) -> Vec<HostAndPort> {
        let settings = &self.settings;
        let listener = self.settings.connector.listener_name();
        let configured = settings.voter_addresses.get(&voter).cloned();
        let voters = self.voters.borrow();
        let member = voters.members.get_node(&voter.0);
        let recorded = member.and_then(|it| address_of(&it.endpoints, listener));
        drop(voters);
        let learned = self.addresses.borrow();
        let reported = if voter == settings.node_id {
            Some(&settings.endpoints)
        } else {
            learned.announced.get(&voter)
        };
        let reported = reported.and_then(|endpoints| address_of(endpoints, listener));
        let mut addresses = Vec::new();
        for address in [configured, recorded, reported].into_iter().flatten() {
            if !addresses.contains(&address) {
                addresses.push(address);
            }
        }
        addresses
    }

    pub(super) fn is_only_voter(&self) -> bool {
        let voters = self.voters.borrow();
        voters.is_voter && voters.members.voter_ids().count() == 1
    }
}
