//! Tests of a quorum with three voters in one process.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::AppendEntriesRequest;
use parking_lot::Mutex;
use tokio::sync::watch;

use barnabas_base::{DirectoryId, LeaderEpoch, NodeId, Uuid};
use barnabas_metadata::version::MetadataVersion;
use barnabas_os::clock;
use barnabas_os::disk::Disk;
use barnabas_os::random::TestRng;
use barnabas_os::tasks::Tasks;
use barnabas_os::testkit::TempDir;
use barnabas_protocol::records::checksum::crc32c;
use barnabas_state_machine::journal::Journal;

use super::quorum_test::option_record;
use super::raft::entry::{Entry, EntryContent, log_id};
use super::raft::network::{Network, SharedClient};
use super::rpc::peers::{Peers, RequestError, ResponseFuture, VoterTransport, decode_response};
use super::rpc::rejection::RejectedRequest;
use super::rpc::wire::{
    self, AppendBatchesRequest, AppendBatchesResponse, EntryPosition, FragmentRequest,
    FragmentResponse, GrantVoteRequest, GrantVoteResponse, InstallSnapshotRequest, PreVoteResponse,
    RequestHeader, VoteState, VoterRequest,
};
use super::storage::control;
use super::storage::members::Member;
use super::storage::snapshot::{self, SnapshotContent, SnapshotHeader, SnapshotId};
use super::storage::voter_state::VoterFile;
use super::testkit::{batches, open_shared, settings, snapshot_id, write_snapshot};
use super::{Quorum, Settings};

/// Passes requests between the running voters of one process.
#[derive(Clone, Default)]
pub(super) struct LocalTransport {
    pub(super) running: Arc<Mutex<BTreeMap<i32, Arc<Quorum>>>>,
    /// The response to pre-votes of the voters that do not run, if they respond.
    stand_in: Arc<Mutex<Option<PreVoteResponse>>>,
    /// Stands for the connections of one voter.
    connections: watch::Sender<()>,
    /// Another fetch timeout than the default of two seconds, which a stall of the test exceeds.
    fetch_timeout: Option<Duration>,
}

impl VoterTransport for LocalTransport {
    fn send_request(&self, voter: NodeId, message: Bytes, _: Duration) -> ResponseFuture {
        let receiver = self.running.lock().get(&voter.0).cloned();
        let stand_in = self.stand_in.lock().as_ref().map(wire::encode_response);
        let connection = self.connections.subscribe();
        Box::pin(async move {
            let Some(receiver) = receiver else {
                return stand_in.ok_or_else(|| RequestError::failed("it does not run"));
            };
            let peer = ([127, 0, 0, 1], 1).into();
            let response = receiver.handle_voter_request(message, peer, connection);
            let refused = |reason: RejectedRequest| RequestError::Refused(reason.to_string());
            response.await.map_err(refused)
        })
    }

    fn disconnect(&self, _: NodeId) {}
}

impl LocalTransport {
    /// Voters that keep their leader although the test stalls.
    pub(super) fn patient() -> Self {
        Self {
            fetch_timeout: Some(Duration::from_secs(6)),
            ..Self::default()
        }
    }

    pub(super) async fn start(&self, dir: &Path, id: i32) {
        let mut settings = Settings {
            voters: [1, 2, 3].map(NodeId).to_vec(),
            dir: dir.join(id.to_string()),
            ..Settings::single_voter(NodeId(id), DirectoryId(Uuid::ONE), dir.to_owned())
        };
        settings.timeouts.fetch = self.fetch_timeout.unwrap_or(settings.timeouts.fetch);
        let transport: Arc<dyn VoterTransport> = Arc::new(Self {
            connections: watch::Sender::default(),
            ..self.clone()
        });
        let started = Quorum::start(settings, Disk, &Tasks::new(), Some(transport)).await;
        self.running.lock().insert(id, Arc::new(started.unwrap()));
    }

    pub(super) async fn stop(&self, id: i32) {
        let mut quorum = self.running.lock().remove(&id).unwrap();
        // Wait until no request uses this voter any more.
        while Arc::get_mut(&mut quorum).is_none() {
            clock::sleep(Duration::from_millis(1)).await;
        }
        Arc::into_inner(quorum).unwrap().stop().await.unwrap();
    }

    /// Waits until one voter is the leader and ready to append.
    pub(super) async fn wait_for_leader(&self) -> (Arc<Quorum>, i32, LeaderEpoch) {
        for _ in 0..12_000 {
            let running: Vec<_> = self.running.lock().clone().into_iter().collect();
            for (id, quorum) in running {
                let now = *quorum.leadership().borrow();
                if now.leader == Some(NodeId(id)) {
                    return (quorum, id, now.epoch);
                }
            }
            clock::sleep(Duration::from_millis(5)).await;
        }
        panic!("nobody leads");
    }
}

pub(super) async fn append_option(quorum: &Quorum, epoch: LeaderEpoch, value: i32) {
    let (mut journal, _) = quorum.open_journal(epoch).unwrap();
    let record = option_record("a", value);
    journal.append(&[record], false).await.unwrap();
    journal.committed().await.unwrap();
}

fn is_catching_up(dir: &Path, id: i32) -> bool {
    let dir = dir.join(id.to_string()).join("__cluster_metadata-0");
    VoterFile::read(Disk, &dir).unwrap().is_catching_up
}

async fn wait_until_caught_up(dir: &Path, id: i32) {
    while is_catching_up(dir, id) {
        clock::sleep(Duration::from_millis(5)).await;
    }
}

pub(super) fn read_log(dir: &Path, id: i32) -> Vec<u8> {
    let name = "__cluster_metadata-0/00000000000000000000.log";
    fs::read(dir.join(id.to_string()).join(name)).unwrap()
}

#[tokio::test]
async fn a_leader_is_elected_again_after_one_has_resigned() {
    let dir = TempDir::new();
    let voters = LocalTransport::default();
    for id in 1..=3 {
        voters.start(dir.path(), id).await;
    }
    let (quorum, leader, epoch) = voters.wait_for_leader().await;
    let mut leadership = quorum.leadership();
    drop(quorum);
    let follower = leader % 3 + 1;
    wait_until_caught_up(dir.path(), follower).await;
    voters.stop(follower).await;
    voters.stop(follower % 3 + 1).await;
    leadership.wait_for(|now| now.epoch > epoch).await.unwrap();
    // Apache Kafka would grant a stored vote without comparing the logs.
    assert_eq!(voters.running.lock()[&leader].position().vote, None);
    voters.start(dir.path(), follower).await;
    let (quorum, _, epoch) = voters.wait_for_leader().await;
    append_option(&quorum, epoch, 0).await;
    drop(quorum);
    for id in [leader, follower] {
        voters.stop(id).await;
    }
}

#[tokio::test]
async fn three_voters_have_equal_logs_after_a_leader_failure() {
    let dir = TempDir::new();
    let voters = LocalTransport::patient();
    for id in 1..=3 {
        voters.start(dir.path(), id).await;
    }
    let (quorum, first, epoch) = voters.wait_for_leader().await;
    for value in 0..20 {
        append_option(&quorum, epoch, value).await;
    }
    assert_eq!(quorum.describe().unwrap().voters.len(), 3);
    drop(quorum);
    for id in 1..=3 {
        wait_until_caught_up(dir.path(), id).await;
    }
    voters.stop(first).await;
    let (quorum, _, next) = voters.wait_for_leader().await;
    assert!(next > epoch);
    append_option(&quorum, next, 20).await;
    voters.start(dir.path(), first).await;
    append_option(&quorum, next, 21).await;
    let end = *quorum.high_watermark().borrow();
    let all = voters.running.lock().clone();
    for other in all.into_values() {
        let mut committed = other.high_watermark();
        let reached = committed.wait_for(|offset| *offset >= end);
        let reached = clock::timeout(Duration::from_secs(60), reached).await;
        reached.expect("every voter gets everything").unwrap();
    }
    drop(quorum);
    for id in 1..=3 {
        voters.stop(id).await;
    }
    assert_eq!(read_log(dir.path(), 1), read_log(dir.path(), 2));
    assert_eq!(read_log(dir.path(), 2), read_log(dir.path(), 3));
}

/// The request with which leader 2 of epoch 1 sends its first two batches.
pub(super) fn first_append() -> AppendBatchesRequest {
    let batches = [0, 1].map(|offset| {
        let mut batch = control::no_op_batch(Default::default(), 0);
        control::set_offset_and_epoch(&mut batch, offset, 1);
        batch
    });
    AppendBatchesRequest {
        vote: VoteState {
            epoch: 1,
            leader: 2,
            voted: -1,
        },
        batches: batches.concat().into(),
        ..Default::default()
    }
}

/// The position after the batches of [`first_append`].
pub(super) fn second_batch() -> EntryPosition {
    EntryPosition {
        index: 1,
        epoch: 1,
        end_offset: 2,
    }
}

fn committed_append() -> AppendBatchesRequest {
    AppendBatchesRequest {
        committed: second_batch(),
        ..first_append()
    }
}

fn header() -> RequestHeader {
    RequestHeader {
        receiver: 1,
        voters: vec![1, 2, 3],
        ..Default::default()
    }
}

impl LocalTransport {
    /// Starts voter 1 and waits until it takes part. The others respond to pre-votes with this
    /// epoch and a log of epoch 1 with this end.
    pub(super) async fn start_first_voter(&self, dir: &Path, epoch: i32, end_offset: i64) {
        *self.stand_in.lock() = Some(PreVoteResponse {
            epoch,
            end_offset,
            last_epoch: (end_offset > 0).into(),
            ..Default::default()
        });
        self.start(dir, 1).await;
        let shared = self.running.lock()[&1].shared.clone();
        while shared.voter_state.lock().eligibility().is_passive() {
            clock::sleep(Duration::from_millis(1)).await;
        }
        *self.stand_in.lock() = None;
    }

    async fn restart_first_voter(&self, dir: &Path) {
        self.stop(1).await;
        self.start(dir, 1).await;
    }

    async fn send_to_first_voter(&self, message: Bytes) -> Result<Bytes, String> {
        let response = self.send_request(NodeId(1), message, Duration::MAX).await;
        response.map_err(|error| error.to_string())
    }

    pub(super) async fn append_to_first_voter(
        &self,
        request: AppendBatchesRequest,
    ) -> Result<AppendBatchesResponse, String> {
        let response = self.send_to_first_voter(VoterRequest::Append(request).encode());
        Ok(decode_response(&response.await?).unwrap())
    }

    async fn refusal_of(&self, request: AppendBatchesRequest) -> String {
        self.append_to_first_voter(request).await.unwrap_err()
    }

    /// Whether voter 1 votes for voter 3.
    pub(super) async fn gets_vote(&self, epoch: i32, last: EntryPosition) -> bool {
        let request = VoterRequest::Vote(GrantVoteRequest {
            vote: VoteState {
                epoch,
                leader: -1,
                voted: 3,
            },
            last,
            ..Default::default()
        });
        let response = self.send_to_first_voter(request.encode()).await;
        response.is_ok_and(|it| decode_response::<GrantVoteResponse>(&it).unwrap().granted)
    }

    pub(super) async fn commit_first_batches(&self) {
        self.append_to_first_voter(committed_append())
            .await
            .unwrap();
        let mut high_watermark = self.running.lock()[&1].high_watermark();
        high_watermark.wait_for(|end| *end == 2).await.unwrap();
    }
}

#[tokio::test]
async fn a_voter_executes_only_what_is_meant_for_it() {
    let dir = TempDir::new();
    let voters = LocalTransport::default();
    voters.start_first_voter(dir.path(), 0, 0).await;
    let with_header = |header| AppendBatchesRequest {
        header,
        ..first_append()
    };
    let mut other_receiver = header();
    let mut other_voters = header();
    other_receiver.receiver = 3;
    let refusal = voters.refusal_of(with_header(other_receiver)).await;
    assert!(refusal.contains("meant for controller 3"), "{refusal}");
    other_voters.voters.pop();
    let refusal = voters.refusal_of(with_header(other_voters)).await;
    assert!(refusal.contains("has the voters [1, 2]"), "{refusal}");
    assert!(read_log(dir.path(), 1).is_empty());
    let accepted = voters.append_to_first_voter(with_header(header())).await;
    assert_eq!(accepted.unwrap().outcome, 0);
    voters.stop(1).await;
}

#[tokio::test]
async fn an_empty_voter_keeps_the_promises_that_the_others_remember() {
    let dir = TempDir::new();
    let voters = LocalTransport::default();
    voters.start(dir.path(), 1).await;
    assert!(
        voters
            .refusal_of(first_append())
            .await
            .contains("may have lost")
    );
    assert!(!voters.gets_vote(9, second_batch()).await);
    voters.stop(1).await;

    voters.start_first_voter(dir.path(), 4, 2).await;
    let response = voters.append_to_first_voter(first_append()).await.unwrap();
    assert_eq!((response.outcome, response.vote.epoch), (3, 4));
    assert!(read_log(dir.path(), 1).is_empty());
    assert!(!voters.gets_vote(4, second_batch()).await);
    assert!(!voters.gets_vote(5, EntryPosition::default()).await);
    assert!(voters.gets_vote(5, second_batch()).await);
    voters.stop(1).await;
}

#[tokio::test]
async fn a_voter_that_has_copied_a_part_of_the_log_stays_passive_after_a_restart() {
    let dir = TempDir::new();
    let voters = LocalTransport::default();
    voters.start_first_voter(dir.path(), 1, 9).await;
    let mut partial = committed_append();
    partial.committed.index = 8;
    partial.committed.end_offset = 9;
    voters.append_to_first_voter(partial).await.unwrap();
    voters.restart_first_voter(dir.path()).await;
    assert!(!voters.gets_vote(2, second_batch()).await);
    voters.stop(1).await;
}

#[tokio::test]
async fn a_voter_with_an_older_disk_stops_to_vote_when_the_leader_shows_that() {
    let mut other_directory = header();
    other_directory.receiver_directory = Uuid([7; 16]);
    for (header, acknowledged_offset) in [(other_directory, 0), (header(), 3)] {
        let dir = TempDir::new();
        let voters = LocalTransport::default();
        voters.start_first_voter(dir.path(), 0, 0).await;
        voters.commit_first_batches().await;
        assert!(!is_catching_up(dir.path(), 1));
        let request = AppendBatchesRequest {
            header,
            acknowledged_offset,
            ..committed_append()
        };
        assert!(voters.refusal_of(request).await.contains("may have lost"));
        voters.restart_first_voter(dir.path()).await;
        assert!(!voters.gets_vote(2, second_batch()).await);
        voters.stop(1).await;
    }
}

/// Keeps the header of each request, and responds to none.
#[derive(Default)]
struct SentHeaders(Mutex<Vec<RequestHeader>>);

impl VoterTransport for SentHeaders {
    fn send_request(&self, _: NodeId, message: Bytes, _: Duration) -> ResponseFuture {
        let request = VoterRequest::decode(&message).unwrap();
        self.0.lock().push(request.header().clone());
        Box::pin(async { Err(RequestError::failed("it does not run")) })
    }

    fn disconnect(&self, _: NodeId) {}
}

#[tokio::test]
async fn a_late_append_for_a_removed_voter_still_names_its_directory() {
    let dir = TempDir::new();
    let voters = LocalTransport::default();
    voters.start_first_voter(dir.path(), 0, 0).await;
    let sent = Arc::new(SentHeaders::default());
    let peers = Peers::new(sent.clone(), voters.running.lock()[&1].shared.clone());

    // The log has no voter 4, as after its removal.
    let former = Member::new(Uuid([7; 16]), Vec::new());
    let mut client = Network::new(peers).new_client(4, &former).await;
    send_append(&mut client, Vec::new()).await;
    assert_eq!(sent.0.lock()[0].recorded_directory, former.directory);
    voters.stop(1).await;
}

#[tokio::test]
async fn no_heartbeat_hides_that_appends_fail() {
    let dir = TempDir::new();
    let voters = LocalTransport::default();
    voters.start_first_voter(dir.path(), 0, 0).await;
    let sent = Arc::new(SentHeaders::default());
    let peers = Peers::new(sent.clone(), voters.running.lock()[&1].shared.clone());
    let mut network = Network::new(peers);
    let mut heartbeats = network.new_heartbeat_client(2, &Member::default()).await;
    let mut appends = network.new_client(2, &Member::default()).await;
    tokio::time::pause();

    let entry = Entry {
        id: log_id(1, 0),
        content: EntryContent::Stored(first_append().batches, None),
    };
    send_append(&mut appends, vec![entry]).await;
    send_append(&mut heartbeats, Vec::new()).await;
    assert_eq!(sent.0.lock().len(), 1);

    // If the append is not repeated, heartbeats begin again.
    clock::sleep(Duration::from_secs(2)).await;
    send_append(&mut heartbeats, Vec::new()).await;
    assert_eq!(sent.0.lock().len(), 2);
    tokio::time::resume();
    voters.stop(1).await;
}

/// Sends an append of epoch 1, to which [`SentHeaders`] does not respond.
async fn send_append(client: &mut SharedClient, entries: Vec<Entry>) {
    let append = AppendEntriesRequest {
        vote: VoteState::in_epoch(1).to_raft_vote(),
        prev_log_id: None,
        entries,
        leader_commit: None,
    };
    let response = client.append_entries(append, RPCOption::new(Duration::MAX));
    assert!(response.await.is_err());
}

#[tokio::test]
async fn a_restarted_voter_keeps_committed_batches_from_a_leader_with_another_history() {
    let dir = TempDir::new();
    let voters = LocalTransport::default();
    voters.start_first_voter(dir.path(), 0, 0).await;
    voters.commit_first_batches().await;
    voters.restart_first_voter(dir.path()).await;
    // The other batch differs in its time, or also in its epoch.
    for epoch in [1, 5] {
        let mut batch = control::no_op_batch(Default::default(), 77);
        control::set_offset_and_epoch(&mut batch, 0, epoch);
        let mut request = first_append();
        request.vote.epoch = 5;
        request.batches = batch.into();
        let refusal = voters.refusal_of(request).await;
        assert!(refusal.contains("differ in committed records"), "{refusal}");
    }
    let mut request = first_append();
    request.header = header();
    request.header.origin = 1;
    assert!(voters.refusal_of(request).await.contains("two quorums"));
    voters.stop(1).await;
    assert_eq!(read_log(dir.path(), 1), first_append().batches);
}

#[tokio::test]
async fn a_log_that_a_rebuild_has_replaced_never_leads_again() {
    let dir = TempDir::new();
    let voters = LocalTransport::default();
    voters.start_first_voter(dir.path(), 0, 0).await;
    voters.commit_first_batches().await;
    // The rebuilt leader sends only a heartbeat before it is lost.
    let mut heartbeat = first_append();
    heartbeat.header = header();
    heartbeat.batches = Bytes::new();
    heartbeat.header.rebuilds = 1;
    heartbeat.vote.epoch = 100;
    voters.append_to_first_voter(heartbeat).await.unwrap();
    voters.restart_first_voter(dir.path()).await;
    assert!(!voters.gets_vote(101, second_batch()).await);
    voters.stop(1).await;
}

#[tokio::test]
async fn a_snapshot_replaces_a_shorter_log_that_ends_in_a_later_epoch() {
    let dir = TempDir::new();
    let voters = LocalTransport::default();
    voters.start_first_voter(dir.path(), 0, 0).await;
    voters.commit_first_batches().await;
    let mut batch = control::no_op_batch(Default::default(), 0);
    control::set_offset_and_epoch(&mut batch, 2, 2);
    let mut tail = committed_append();
    tail.vote.epoch = 2;
    tail.before = second_batch();
    tail.batches = batch.into();
    assert_eq!(voters.append_to_first_voter(tail).await.unwrap().outcome, 0);

    let header = SnapshotHeader {
        last_timestamp: 0,
        voters: SnapshotContent::default().voter_info(&[1, 2, 3].map(NodeId)),
        metadata_version: MetadataVersion::NEWEST,
    };
    let end_offset = 10;
    let epoch = 1;
    let id = SnapshotId { end_offset, epoch };
    let records = [option_record("a", 1)];
    let path = snapshot::write(Disk, dir.path(), id, &header, &records, 0).unwrap();
    let install = VoterRequest::Install(InstallSnapshotRequest {
        vote: VoteState {
            epoch: 3,
            ..first_append().vote
        },
        last: EntryPosition {
            index: 9,
            epoch,
            end_offset,
        },
        file: fs::read(path).unwrap().into(),
        ..Default::default()
    });
    voters.send_to_first_voter(install.encode()).await.unwrap();
    assert_eq!(*voters.running.lock()[&1].high_watermark().borrow(), 10);
    voters.stop(1).await;
}

#[tokio::test]
async fn heartbeats_do_not_interrupt_a_request_in_fragments() {
    let dir = TempDir::new();
    let voters = LocalTransport::default();
    voters.start_first_voter(dir.path(), 0, 0).await;
    voters.commit_first_batches().await;
    let whole = VoterRequest::Append(first_append()).encode();
    let mut response = FragmentResponse::default();
    for (position, part) in (0..).step_by(40).zip(whole.chunks(40)) {
        let fragment = VoterRequest::Fragment(FragmentRequest {
            vote: first_append().vote,
            size: whole.len().try_into().unwrap(),
            checksum: crc32c(&whole).into(),
            position,
            bytes: whole.slice_ref(part),
            ..Default::default()
        });
        let sent = voters.send_to_first_voter(fragment.encode()).await;
        response = decode_response(&sent.unwrap()).unwrap();
        let mut heartbeat = committed_append();
        heartbeat.before = second_batch();
        heartbeat.batches = Bytes::new();
        voters.append_to_first_voter(heartbeat).await.unwrap();
    }
    assert!(!response.response.is_empty());
    voters.stop(1).await;
}

#[tokio::test]
async fn a_voter_refuses_batches_with_any_changed_or_missing_byte() {
    let dir = TempDir::new();
    let voters = LocalTransport::default();
    voters.start_first_voter(dir.path(), 0, 0).await;
    let intact = first_append().batches;
    for at in 0..intact.len() {
        let mut changed = intact.to_vec();
        changed[at] ^= 0x40;
        let cut = (at % (intact.len() / 2) != 0).then(|| intact.slice(..at));
        for batches in cut.into_iter().chain([changed.into()]) {
            let request = AppendBatchesRequest {
                batches,
                ..first_append()
            };
            assert!(
                voters.append_to_first_voter(request).await.is_err(),
                "byte {at}"
            );
        }
    }
    assert!(read_log(dir.path(), 1).is_empty());
    voters.append_to_first_voter(first_append()).await.unwrap();
    voters.stop(1).await;
    assert_eq!(read_log(dir.path(), 1), intact);
}

#[tokio::test]
async fn a_voter_keeps_committed_batches_whatever_a_request_contains() {
    let dir = TempDir::new();
    let voters = LocalTransport::default();
    voters.start_first_voter(dir.path(), 0, 0).await;
    let request = committed_append();
    voters.append_to_first_voter(request.clone()).await.unwrap();
    let mut high_watermark = voters.running.lock()[&1].high_watermark();
    high_watermark.wait_for(|end| *end == 2).await.unwrap();
    let intact = VoterRequest::Append(request).encode();
    let mut random = TestRng(19);
    for _ in 0..3000 {
        let mut message = intact.to_vec();
        for _ in 0..=random.next_below(3) {
            // The fields before the batches and the first batch header have no checksum.
            message[random.next_below(80)] = [0, 1, 2, 3, 0x7f, 0xff][random.next_below(6)];
        }
        let _ = voters.send_to_first_voter(message.into()).await;
    }
    voters.stop(1).await;
    assert_eq!(read_log(dir.path(), 1), first_append().batches);
}

#[tokio::test]
async fn a_follower_counts_each_received_record_once() {
    let dir = TempDir::new();
    let voters = LocalTransport::default();
    voters.start_first_voter(dir.path(), 0, 0).await;
    voters.append_to_first_voter(first_append()).await.unwrap();
    voters.commit_first_batches().await;
    let counts = voters.running.lock()[&1].counts();
    assert_eq!((counts.fetched_records, counts.appended_records), (2, 0));
    voters.stop(1).await;
}

#[tokio::test]
async fn a_voter_does_not_vote_in_the_name_of_another_directory() {
    let dir = TempDir::new();
    let voters = LocalTransport::default();
    voters.start_first_voter(dir.path(), 0, 0).await;
    voters.commit_first_batches().await;
    let mut request = GrantVoteRequest {
        vote: VoteState::in_epoch(2),
        last: second_batch(),
        header: header(),
        ..Default::default()
    };
    request.vote.voted = 3;
    request.header.receiver_directory = Uuid([7; 16]);
    let sent = voters.send_to_first_voter(VoterRequest::Vote(request).encode());
    let refusal = sent.await.unwrap_err();
    assert!(refusal.contains("another metadata directory"), "{refusal}");
    voters.stop(1).await;
}

/// A request of leader 2 in a single fragment.
fn only_fragment(epoch: i32, request: &VoterRequest) -> FragmentRequest {
    let bytes = request.encode();
    FragmentRequest {
        vote: VoteState {
            epoch,
            ..first_append().vote
        },
        size: bytes.len().try_into().unwrap(),
        checksum: crc32c(&bytes).into(),
        bytes,
        ..Default::default()
    }
}

#[tokio::test]
async fn fragments_must_add_up_to_an_intact_request_of_a_leader() {
    let dir = TempDir::new();
    let voters = LocalTransport::default();
    voters.start_first_voter(dir.path(), 0, 0).await;
    let intact = only_fragment(1, &VoterRequest::Append(first_append()));
    let nested = only_fragment(1, &VoterRequest::Fragment(intact.clone()));
    let mut corrupt = intact;
    corrupt.checksum ^= 1;
    for (fragment, reason) in [(corrupt, "checksum"), (nested, "never sent in fragments")] {
        let sent = voters.send_to_first_voter(VoterRequest::Fragment(fragment).encode());
        let refusal = sent.await.unwrap_err();
        assert!(refusal.contains(reason), "{refusal}");
    }
    assert!(read_log(dir.path(), 1).is_empty());
    voters.stop(1).await;
}

#[tokio::test]
async fn the_snapshot_of_a_replaced_leader_is_not_stored() {
    let dir = TempDir::new();
    let voters = LocalTransport::default();
    voters.start_first_voter(dir.path(), 0, 0).await;
    voters.commit_first_batches().await;
    let mut successor = committed_append();
    successor.vote.epoch = 3;
    successor.vote.leader = 3;
    successor.before = second_batch();
    successor.batches = batches(2, &[3]).into();
    voters.append_to_first_voter(successor).await.unwrap();

    let file = fs::read(write_snapshot(dir.path(), snapshot_id(10, 1))).unwrap();
    let install = VoterRequest::Install(InstallSnapshotRequest {
        vote: first_append().vote,
        last: EntryPosition {
            index: 9,
            epoch: 1,
            end_offset: 10,
        },
        file: file.into(),
        ..Default::default()
    });
    let response = voters.send_to_first_voter(install.encode()).await.unwrap();
    assert_eq!(decode_response::<VoteState>(&response).unwrap().epoch, 3);
    assert_eq!(voters.running.lock()[&1].newest_snapshot().unwrap(), None);
    voters.stop(1).await;
}

#[tokio::test]
async fn a_node_that_responds_at_the_addresses_of_two_voters_counts_once() {
    let dir = TempDir::new();
    let shared = open_shared(&settings(dir.path()));
    let peers = Peers::new(Arc::new(SentHeaders::default()), shared);
    let directory = Uuid([7; 16]);
    peers.record_directory(NodeId(2), directory);
    peers.check_unique(NodeId(2), directory).unwrap();
    peers.check_unique(NodeId(3), Uuid([8; 16])).unwrap();
    let refusal = peers.check_unique(NodeId(3), directory).unwrap_err();
    assert!(refusal.to_string().contains("controller 2"), "{refusal}");

    // The oldest releases send no directory.
    peers.record_directory(NodeId(4), Uuid::ZERO);
    peers.check_unique(NodeId(3), Uuid::ZERO).unwrap();
}

#[tokio::test]
async fn a_single_voter_reports_a_leader_of_an_earlier_release_that_counts_it_as_a_voter() {
    let dir = TempDir::new();
    let started = Quorum::start(settings(dir.path()), Disk, &Tasks::new(), None).await;
    let voters = LocalTransport::default();
    voters.running.lock().insert(1, Arc::new(started.unwrap()));
    voters.wait_for_leader().await;
    for (listed, rival) in [(vec![2, 3], None), (vec![1, 2, 3], Some(NodeId(2)))] {
        let mut request = first_append();
        request.header = header();
        request.header.voters = listed;
        voters.refusal_of(request).await;
        assert_eq!(voters.running.lock()[&1].rival_leader(), rival);
    }
    voters.stop(1).await;
}

#[tokio::test]
async fn a_fragment_of_a_replaced_leader_is_refused() {
    let dir = TempDir::new();
    let voters = LocalTransport::default();
    voters.start_first_voter(dir.path(), 0, 0).await;
    voters.commit_first_batches().await;
    assert!(voters.gets_vote(3, second_batch()).await);
    let mut fragment = only_fragment(1, &VoterRequest::Append(first_append()));
    fragment.bytes.truncate(10);
    let sent = voters.send_to_first_voter(VoterRequest::Fragment(fragment).encode());
    let refusal = sent.await.unwrap_err();
    assert!(refusal.contains("has ended"), "{refusal}");
    voters.stop(1).await;
}

/// The position after a batch of epoch 1, in a log whose batches have one record each.
fn position_at(end_offset: i64) -> EntryPosition {
    EntryPosition {
        index: end_offset - 1,
        epoch: 1,
        end_offset,
    }
}

/// An append of leader 2 with one batch of two records.
fn append_of_two_records(offset: i64) -> AppendBatchesRequest {
    let records = [option_record("a", 1), option_record("b", 1)];
    let mut batch = control::metadata_batch(&records, MetadataVersion::NEWEST, 0);
    control::set_offset_and_epoch(&mut batch, offset, 1);
    AppendBatchesRequest {
        before: position_at(offset),
        batches: batch.into(),
        ..first_append()
    }
}

#[tokio::test]
async fn a_leader_whose_batch_ends_inside_one_of_the_same_epoch_is_refused() {
    let dir = TempDir::new();
    let voters = LocalTransport::default();
    voters.start_first_voter(dir.path(), 0, 0).await;
    voters.commit_first_batches().await;
    let accepted = voters.append_to_first_voter(append_of_two_records(2)).await;
    assert_eq!(accepted.unwrap().outcome, AppendBatchesResponse::SUCCESS);
    let refusal = voters.refusal_of(append_of_two_records(3)).await;
    assert!(refusal.contains("ends at offset 3"), "{refusal}");
    voters.stop(1).await;
}

#[tokio::test]
async fn batches_from_before_the_log_start_are_skipped_but_none_may_span_it() {
    let dir = TempDir::new();
    let voters = LocalTransport::default();
    voters.start_first_voter(dir.path(), 0, 0).await;
    let file = fs::read(write_snapshot(dir.path(), snapshot_id(10, 1))).unwrap();
    let install = VoterRequest::Install(InstallSnapshotRequest {
        vote: first_append().vote,
        last: position_at(10),
        file: file.into(),
        ..Default::default()
    });
    voters.send_to_first_voter(install.encode()).await.unwrap();
    let refusal = voters.refusal_of(append_of_two_records(9)).await;
    assert!(refusal.contains("differ in committed records"), "{refusal}");

    let overlapping = AppendBatchesRequest {
        before: position_at(9),
        batches: batches(9, &[1, 1]).into(),
        ..first_append()
    };
    voters.append_to_first_voter(overlapping).await.unwrap();
    let shared = voters.running.lock()[&1].shared.clone();
    assert_eq!(shared.log.lock().end_offset(), 11);
    voters.stop(1).await;
}
