//! Tests of the requests of leader 1 to voter 2.

use std::sync::Arc;

use bytes::Bytes;
use openraft::StoredMembership;
use openraft::raft::{AppendEntriesRequest, AppendError};

use super::entry::{Entry, EntryContent, EntryId, RaftTypes, log_id};
use super::state_machine::raft_snapshot;
use super::transport::VoterClient;
use super::vote::Vote;
use crate::rpc::peers::Peers;
use crate::rpc::wire::{
    AppendBatchesResponse, FragmentResponse, VoteState, VoterRequest, encode_response,
};
use crate::storage::members::Member;
use crate::testkit::{
    ScriptedVoters, batch, batches, open_shared, settings, snapshot_id, write_segment,
};
use barnabas_base::{LeaderEpoch, NodeId, Uuid};
use barnabas_os::testkit::TempDir;

/// The epoch of the leader, whose log has one batch of epoch 1 and one of this epoch.
const EPOCH: i32 = 3;

struct Story {
    client: VoterClient,
    voter: Arc<ScriptedVoters>,
    peers: Peers,
    _dir: TempDir,
}

impl Story {
    fn begin() -> Self {
        let dir = TempDir::new();
        write_segment(dir.path(), 0, &batches(0, &[1, EPOCH]));
        let voter = Arc::new(ScriptedVoters::default());
        let peers = Peers::new(voter.clone(), open_shared(&settings(dir.path())));
        Self {
            client: VoterClient::new(peers.clone(), NodeId(2), &Member::default()),
            voter,
            peers,
            _dir: dir,
        }
    }

    fn always_responds(&self, response: &AppendBatchesResponse) {
        let response = encode_response(response);
        self.voter.respond_with(move |_| Some(response.clone()));
    }

    /// The voter accepts appends, and `respond` gets the position of each fragment.
    fn takes_fragments(&self, mut respond: impl FnMut(i64) -> FragmentResponse + Send + 'static) {
        self.voter.respond_with(move |request| {
            Some(if let VoterRequest::Fragment(fragment) = request {
                encode_response(&respond(fragment.position))
            } else {
                encode_response(&success())
            })
        });
    }

    /// The positions of the fragments so far.
    fn sent_positions(&self) -> Vec<i64> {
        let mut positions = Vec::new();
        for request in self.voter.take_requests() {
            if let VoterRequest::Fragment(fragment) = request {
                positions.push(fragment.position);
            }
        }
        positions
    }

    async fn failure_of(&mut self, request: AppendEntriesRequest<RaftTypes>) -> String {
        let sent = self.client.send_entries(request).await;
        sent.unwrap_err().to_string()
    }
}

fn leader_in(epoch: i32) -> Vote {
    let vote = VoteState {
        leader: 1,
        ..VoteState::in_epoch(epoch)
    };
    vote.to_raft_vote()
}

fn heartbeat(prev_log_id: Option<EntryId>) -> AppendEntriesRequest<RaftTypes> {
    AppendEntriesRequest {
        vote: leader_in(EPOCH),
        prev_log_id,
        entries: Vec::new(),
        leader_commit: None,
    }
}

/// An append that needs several fragments.
fn large_append() -> AppendEntriesRequest<RaftTypes> {
    let bytes = batch(1, EPOCH, &"x".repeat(200_000));
    let entry = Entry {
        id: log_id(EPOCH, 1),
        content: EntryContent::Stored(bytes.into(), None),
    };
    AppendEntriesRequest {
        entries: vec![entry],
        ..heartbeat(Some(log_id(1, 0)))
    }
}

fn success() -> AppendBatchesResponse {
    AppendBatchesResponse {
        checks_receiver: true,
        ..Default::default()
    }
}

fn received(received: i64) -> FragmentResponse {
    FragmentResponse {
        received,
        response: Bytes::new(),
    }
}

#[tokio::test]
async fn a_voter_with_a_later_vote_gets_neither_a_large_append_nor_a_snapshot() {
    let mut story = Story::begin();
    story.always_responds(&AppendBatchesResponse::with_later_vote(VoteState {
        voted: 3,
        ..VoteState::in_epoch(7)
    }));
    // The leader takes over the epoch, but not the vote for a log that it has never compared.
    let later = VoteState::in_epoch(7).to_raft_vote();
    let result = story.client.send_entries(large_append()).await.unwrap();
    assert!(matches!(result, Err(AppendError::HigherVote(vote)) if vote == later));

    let last = Some(log_id(EPOCH, 1));
    let snapshot = raft_snapshot(snapshot_id(2, EPOCH), last, StoredMembership::default());
    let sent = story.client.send_snapshot(leader_in(EPOCH), snapshot);
    assert_eq!(sent.await.unwrap(), later);

    let is_heartbeat =
        |it: &VoterRequest| matches!(it, VoterRequest::Append(it) if it.batches.is_empty());
    assert!(story.voter.take_requests().iter().all(is_heartbeat));
}

#[tokio::test]
async fn a_leader_that_has_resigned_sends_nothing_until_it_leads_again() {
    let mut story = Story::begin();
    story.always_responds(&success());
    story.peers.disconnect_after_resignation(EPOCH);
    let failure = story.failure_of(heartbeat(None)).await;
    assert_eq!(failure, "this node no longer leads");
    assert!(story.voter.take_requests().is_empty());

    let mut later = heartbeat(None);
    later.vote = leader_in(EPOCH + 2);
    story.client.send_entries(later).await.unwrap().unwrap();
}

#[tokio::test]
async fn no_append_is_sent_after_a_batch_that_has_been_replaced_since() {
    let mut story = Story::begin();
    story.always_responds(&success());
    let failure = story.failure_of(heartbeat(Some(log_id(2, 1)))).await;
    assert_eq!(failure, "this node no longer leads");
    assert!(story.voter.take_requests().is_empty());
}

#[tokio::test]
async fn a_conflict_needs_a_batch_before_the_append() {
    let mut story = Story::begin();
    story.always_responds(&AppendBatchesResponse {
        outcome: AppendBatchesResponse::CONFLICT,
        ..success()
    });
    let first = log_id(1, 0);
    let result = story.client.send_entries(heartbeat(Some(first))).await;
    assert!(matches!(result, Ok(Err(AppendError::Conflict { log_id, .. })) if log_id == first));
    let failure = story.failure_of(heartbeat(None)).await;
    assert!(failure.contains("before the first batch"), "{failure}");
}

#[tokio::test]
async fn an_earlier_release_acknowledges_nothing_with_the_directory_of_another_voter() {
    let mut story = Story::begin();
    let directory = Uuid([7; 16]);
    story.peers.record_directory(NodeId(3), directory);
    story.always_responds(&AppendBatchesResponse {
        directory,
        ..Default::default()
    });
    let failure = story.failure_of(heartbeat(None)).await;
    assert!(failure.contains("controller 3"), "{failure}");
}

#[tokio::test]
async fn fragments_continue_where_the_voter_asks_for_them() {
    let mut story = Story::begin();
    // The voter has kept much from an interrupted attempt, and then loses it in a restart.
    let mut positions = [90_000, 0, 20_000].into_iter();
    story.takes_fragments(move |_| match positions.next() {
        Some(position) => received(position),
        None => FragmentResponse {
            response: encode_response(&success()),
            ..Default::default()
        },
    });
    let result = story.client.send_entries(large_append()).await.unwrap();
    assert_eq!(result.unwrap(), Some(log_id(EPOCH, 1)));
    assert_eq!(story.sent_positions(), [0, 90_000, 0, 20_000]);
}

#[tokio::test]
async fn a_transfer_ends_if_the_voter_makes_no_progress_or_names_an_impossible_position() {
    for position in [0, -1, 1 << 40] {
        let mut story = Story::begin();
        let mut positions = [position, 10].into_iter();
        story.takes_fragments(move |_| received(positions.next().unwrap_or(-1)));
        let failure = story.failure_of(large_append()).await;
        assert_eq!(failure, "the voter does not store a fragment");
        assert_eq!(story.sent_positions(), [0]);
    }
}

#[tokio::test]
async fn a_transfer_ends_with_the_epoch_of_its_leader() {
    let mut story = Story::begin();
    let shared = story.peers.shared.clone();
    let mut epochs = EPOCH..;
    story.takes_fragments(move |position| {
        let epoch = LeaderEpoch(epochs.next().unwrap());
        shared.leadership.send_modify(|it| it.epoch = epoch);
        received(position + 20_000)
    });
    let failure = story.failure_of(large_append()).await;
    assert_eq!(failure, "this node no longer leads");
    assert_eq!(story.sent_positions(), [0, 20_000]);
}
