//! What the other parts of a node can read from its quorum, and ask of it.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{oneshot, watch};

use super::addresses::address_of;
use super::contact::LeaderContact;
use super::election::action::ResignationCause;
use super::fault::Fault;
use super::metadata_loader::{ImageUpdates, PublishedImage};
use super::progress::ReplicaProgress;
use super::raft::journal::QuorumJournal;
use super::raft::voter::RunningVoter;
use super::raft::voter_requests::QueuedRequest;
use super::rpc::rejection::RejectedRequest;
use super::settings::Timeouts;
use super::shared::{LeaderAndEpoch, Shared};
use super::stats::QuorumCounts;
use super::storage::control;
use barnabas_base::{DirectoryId, LeaderEpoch, NodeId};
use barnabas_client::{ControllerLocation, HostAndPort};
use barnabas_metadata::image::MetadataImage;
use barnabas_os::clock;
use barnabas_os::disk_watch::DiskWatch;

const NO_FIRST_VOTERS: &str = "this controller is not a voter, and its bootstrap servers have no \
     leader. If the cluster exists, start its controllers or correct \
     their addresses. Only if no node was ever formatted with \
     --standalone: stop one node, move its data directory away, and form \
     the cluster there with `barnabas format --standalone` as in \
     docs/deploy/production.md";

/// Access to the quorum for the other parts of the node, which cannot stop it.
#[derive(Clone)]
pub struct QuorumView {
    pub(super) shared: Arc<Shared>,
    pub(super) voter: Option<RunningVoter>,
}

/// The state of the quorum for a DescribeQuorum response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuorumDescription {
    pub leadership: LeaderAndEpoch,
    pub high_watermark: i64,
    /// The voters. Only the leader knows the log end offsets of the others.
    pub voters: Vec<ReplicaProgress>,
    pub observers: Vec<ReplicaProgress>,
    /// The addresses at which the voters reach each other.
    pub addresses: Vec<(NodeId, HostAndPort)>,
}

/// The role of this node in the quorum and the end of its log.
#[derive(Clone, Copy, Debug)]
pub struct QuorumPosition {
    pub leadership: LeaderAndEpoch,
    /// The name of the role in Kafka's metrics.
    pub state: &'static str,
    pub vote: Option<NodeId>,
    pub log_end_offset: i64,
}

impl QuorumView {
    pub(super) fn new(shared: &Arc<Shared>, voter: Option<RunningVoter>) -> Self {
        Self {
            shared: shared.clone(),
            voter,
        }
    }

    /// The voters without this node.
    pub fn other_voters(&self) -> Vec<NodeId> {
        self.shared.other_voters()
    }

    /// All voters that this node knows, with their addresses.
    pub fn voters(&self) -> Vec<(NodeId, Option<HostAndPort>)> {
        let ids = self.shared.voter_ids().into_iter().map(NodeId);
        ids.map(|id| (id, self.shared.voter_address(id))).collect()
    }

    /// The addresses in `controller.quorum.bootstrap.servers`.
    pub fn bootstrap_servers(&self) -> &[HostAndPort] {
        &self.shared.settings.bootstrap_servers
    }

    /// Whether this node is the only voter of its cluster.
    pub fn is_only_voter(&self) -> bool {
        self.shared.is_only_voter()
    }

    /// Whether the voters include this node's id, but this node cannot vote, usually because its
    /// disk was replaced.
    pub fn has_lost_its_vote(&self) -> bool {
        let voters = self.shared.voters.borrow();
        let own = self.shared.settings.node_id;
        !voters.is_voter && voters.members.voter_ids().any(|id| id == own.0)
    }

    /// Watches the leader and its address.
    pub fn location(&self) -> watch::Receiver<Option<ControllerLocation>> {
        self.shared.location.subscribe()
    }

    /// The leader with its address on a listener, which need not be the one that voters use.
    pub fn leader_on(&self, listener: &str) -> Option<ControllerLocation> {
        let mut leader = self.shared.location.borrow().clone()?;
        if listener != self.shared.settings.connector.listener_name() {
            let voters = self.shared.voters.borrow();
            let recorded = voters.members.get_node(&leader.id.0);
            let address = recorded.and_then(|it| address_of(&it.endpoints, listener));
            leader.address = address.unwrap_or(leader.address);
        }
        Some(leader)
    }

    /// Watches the current leader and leader epoch.
    pub fn leadership(&self) -> watch::Receiver<LeaderAndEpoch> {
        self.shared.leadership.subscribe()
    }

    /// Whether this node has a working leader. [`Self::leadership`] of a voter keeps the last
    /// leader until another one is elected.
    pub fn leader_contact(&self) -> LeaderContact {
        if self.shared.leadership.borrow().leader == Some(self.shared.settings.node_id) {
            return LeaderContact::Current;
        }
        let contact = self.shared.contact.lock();
        let election = self.timeouts().failover();
        contact.contact(election, clock::now())
    }

    /// Whether the lack of an active controller deserves no warning, because this node has just
    /// started or is stopping.
    pub fn may_lack_leader(&self) -> bool {
        self.shared.may_lack_leader()
    }

    /// Records that the node has begun to stop. The quorum runs on until [`Quorum::stop`].
    ///
    /// [`Quorum::stop`]: crate::Quorum::stop
    pub fn expect_stop(&self) {
        let flag = &self.shared.is_node_stopping;
        flag.store(true, Ordering::Relaxed);
    }

    /// Why this controller has had no leader since its start, as far as the cause is known.
    pub fn why_no_leader_yet(&self) -> Option<String> {
        let has_never_had_one = self.leader_contact() == LeaderContact::Never;
        self.why_no_leader().filter(|_| has_never_had_one)
    }

    /// Why this controller has no leader, if it has found the cause since its last contact with one.
    pub fn why_no_leader(&self) -> Option<String> {
        let voter = self.voter.as_ref()?;
        if self.shared.voter_ids().is_empty() {
            Some(NO_FIRST_VOTERS.to_owned())
        } else {
            voter.elections.obstacle()
        }
    }

    /// For how long this node has known of committed records that an image with `end_offset` lacks.
    pub fn lag_of(&self, end_offset: i64) -> Duration {
        self.shared.contact.lock().lag(end_offset, clock::now())
    }

    pub fn timeouts(&self) -> Timeouts {
        self.shared.settings.timeouts
    }

    /// Watches the leader with which a controller is in contact; `None` on a broker.
    pub fn live_leader(&self) -> Option<watch::Receiver<Option<NodeId>>> {
        let voter = self.voter.as_ref();
        voter.map(|_| self.shared.live_leader.subscribe())
    }

    /// Watches the high watermark: the offset after the last committed record.
    pub fn high_watermark(&self) -> watch::Receiver<i64> {
        self.shared.high_watermark.subscribe()
    }

    /// Watches the newest committed metadata image.
    pub fn image(&self) -> watch::Receiver<PublishedImage> {
        self.shared.images.subscribe()
    }

    /// Whether an image contains all records that were committed before this process started.
    pub fn is_caught_up(&self, image: &PublishedImage) -> bool {
        image.end_offset >= self.shared.catch_up_offset.load(Ordering::Relaxed)
    }

    /// Receives every change of the metadata image. A node has only one such receiver, which must
    /// keep reading so that changes do not accumulate.
    pub fn image_updates(&self) -> ImageUpdates {
        self.shared.images.updates()
    }

    /// Returns the journal and the metadata image for the controller of `epoch`; `None` when this
    /// node does not lead in it. The image contains all earlier records, and only this journal
    /// appends more.
    pub fn open_journal(&self, epoch: LeaderEpoch) -> Option<(QuorumJournal, Arc<MetadataImage>)> {
        let image = Arc::clone(&self.image().borrow().image);
        let RunningVoter {
            peers, proposals, ..
        } = self.voter.as_ref()?;
        let queue = Arc::clone(proposals);
        let version = image.features.metadata_version();
        let journal = QuorumJournal::new(queue, epoch.0, version, peers.clone())?;
        Some((journal, image))
    }

    /// The finalized kraft.version, which is stored in control records of the log.
    pub fn kraft_version(&self) -> i16 {
        self.shared.kraft_version()
    }

    /// Whether this node has the directory id of every voter, which an upgrade of kraft.version
    /// records. Once that is true, it stays true until the node stops.
    pub fn has_identified_voters(&self) -> bool {
        let voter = self.voter.as_ref();
        voter.is_some_and(|it| it.peers.identified_voters().is_some())
    }

    /// Watches for the first fault of the quorum. The node must stop when one occurs.
    pub fn first_fault(&self) -> watch::Receiver<Option<Arc<Fault>>> {
        self.shared.fault.subscribe()
    }

    /// The leader of another quorum that counts this node among its voters, although this node is
    /// the only voter of its own log.
    pub fn rival_leader(&self) -> Option<NodeId> {
        self.shared.rival_leader.get().copied()
    }

    /// The data directory that contains `__cluster_metadata-0`.
    pub fn data_directory(&self) -> &Path {
        &self.shared.settings.dir
    }

    /// Tracks the running disk operations of the metadata log, to detect a disk that hangs.
    pub fn disk_watch(&self) -> &Arc<DiskWatch> {
        &self.shared.watch
    }

    /// Stops acting as the leader because the disk hangs, so that brokers look for a successor. The
    /// quorum thread is blocked by that disk, so the formal resignation follows only when it
    /// responds.
    pub fn abandon_leadership(&self) {
        let LeaderAndEpoch { leader, epoch } = *self.shared.leadership.borrow();
        if let Some(voter) = &self.voter
            && leader == Some(self.shared.settings.node_id)
            && !self.is_only_voter()
        {
            self.shared.abandoned_epoch.store(epoch.0, Ordering::SeqCst);
            voter
                .elections
                .resign_soon(epoch.0, ResignationCause::HangingDisk);
            voter.proposals.close();
            self.shared.publish_leader(
                LeaderAndEpoch {
                    leader: None,
                    epoch,
                },
                None,
            );
        }
    }

    pub fn counts(&self) -> QuorumCounts {
        *self.shared.counts()
    }

    /// The role of this node and the end of its log. If a slow write keeps the log locked, the high
    /// watermark stands in for the end.
    pub fn position(&self) -> QuorumPosition {
        let leadership = *self.shared.leadership.borrow();
        let own = self.shared.settings.node_id;
        let vote = self.voter.as_ref().and_then(RunningVoter::vote);
        QuorumPosition {
            leadership,
            state: match leadership.leader {
                _ if !self.shared.is_voter() => "observer",
                Some(leader) if leader == own => "leader",
                Some(_) => "follower",
                None if vote == Some(own) => "candidate",
                None => "unattached",
            },
            vote,
            log_end_offset: match self.shared.log.try_lock_for(Duration::from_millis(500)) {
                Some(log) => log.end_offset(),
                None => *self.shared.high_watermark.borrow(),
            },
        }
    }

    /// The state of the quorum for a DescribeQuorum response; `None` unless this node leads. This
    /// may wait for the disk.
    pub fn describe(&self) -> Option<QuorumDescription> {
        let leadership = *self.shared.leadership.borrow();
        let this_node = self.shared.settings.node_id;
        let running = self
            .voter
            .as_ref()
            .filter(|_| leadership.leader == Some(this_node))?;
        let shared = &self.shared;
        let matched = running.matched_indexes();
        let log = shared.log.lock();
        let voters = control::kafka_voters(log.members()).into_iter();
        let voters = voters.map(|voter| {
            let end = matched
                .get(&voter.id)
                .and_then(|index| log.end_offset_of(*index));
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
        let mut observers = shared.observers.lock().progress();
        // A voter has fetched before it was added, and fetches while no append reaches it.
        observers.retain(|it| !shared.voters.borrow().is_listed(it.id, it.directory));
        Some(QuorumDescription {
            leadership,
            high_watermark,
            addresses: voters.iter().filter_map(address).collect(),
            voters,
            observers,
        })
    }

    /// Runs [`Self::describe`] on the blocking pool. Returns `None`, like a follower, if the disk
    /// hangs.
    pub async fn describe_in_pool(&self) -> Option<QuorumDescription> {
        let this = self.clone();
        self.shared.watch.read(move || this.describe()).await.ok()?
    }

    /// Executes an encoded request of another voter and returns the encoded response. The channel
    /// `connection` must close together with the connection of the request.
    pub async fn handle_voter_request(
        &self,
        message: Bytes,
        peer: SocketAddr,
        connection: watch::Receiver<()>,
    ) -> Result<Bytes, RejectedRequest> {
        let requests = &self
            .voter
            .as_ref()
            .ok_or(RejectedRequest::Observer)?
            .requests;
        let (response, responded) = oneshot::channel();
        let request = QueuedRequest {
            message,
            peer,
            connection,
            response,
        };
        let exchange = async {
            requests.send(request).await.ok()?;
            responded.await.ok()
        };
        // While the disk hangs, the quorum thread answers nothing. The request fails instead of
        // waiting, or each retry of the sender would leave another connection open.
        let response = self.shared.watch.unless_stuck(exchange).await;
        response.ok().flatten().ok_or(Fault::Ended)?
    }
}
