//! Tests of the requests of voter 1 to voter 2, which runs Apache Kafka.

use std::path::Path;
use std::sync::Arc;

use kafka_protocol::messages::{
    BeginQuorumEpochRequest, BeginQuorumEpochResponse, EndQuorumEpochRequest,
    EndQuorumEpochResponse, VoteRequest, VoteResponse, begin_quorum_epoch_response as begin,
    vote_response,
};
use kafka_protocol::protocol::Request;

use super::connections::VoterConnections;
use super::peers::{RequestError, VoterTransport, decode_response};
use super::wire::{
    AppendBatchesRequest, AppendBatchesResponse, EntryPosition, FragmentRequest, GrantVoteRequest,
    GrantVoteResponse, InstallSnapshotRequest, PreVoteRequest, PreVoteResponse, VoteState,
    VoterRequest,
};
use crate::kafka_voters::VoterFetch;
use crate::shared::Shared;
use crate::testkit::{KafkaControllers, TIMEOUT, batches, open_shared, settings, write_segment};
use crate::{PARTITION_DIR, write_initial_voters};
use barnabas_base::{NodeId, Uuid};
use barnabas_os::clock;
use barnabas_os::disk::Disk;
use barnabas_os::testkit::TempDir;
use barnabas_protocol::codec::Field;
use barnabas_protocol::error::ErrorCode;
use barnabas_protocol::records::control::{Voter, VoterEndpoint};

const KAFKA: NodeId = NodeId(2);
/// The epoch in which voter 1 stands for election, and then leads.
const EPOCH: i32 = 4;
/// The last batch of its log.
const LAST: EntryPosition = EntryPosition {
    index: 1,
    epoch: 3,
    end_offset: 2,
};

struct Story {
    shared: Arc<Shared>,
    connections: VoterConnections,
    kafka: KafkaControllers,
}

impl Story {
    fn begin(dir: &Path) -> Self {
        write_segment(dir, 0, &batches(0, &[1, 3]));
        Self::on_empty_disk(dir)
    }

    fn on_empty_disk(dir: &Path) -> Self {
        let kafka = KafkaControllers::start(1);
        let mut settings = settings(dir);
        settings.cluster_id = "cluster".to_owned();
        settings.voters = [1, 2, 3].map(NodeId).into();
        settings.voter_addresses = [(KAFKA, kafka.addresses[0].clone())].into();
        settings.endpoints = vec![VoterEndpoint {
            name: "CONTROLLER".to_owned(),
            host: "first.invalid".to_owned(),
            port: 7,
        }];
        let shared = open_shared(&settings);
        Self {
            connections: VoterConnections::new(shared.clone()),
            shared,
            kafka,
        }
    }

    /// Sends a request, and returns the decoded response.
    fn send<T: Field>(
        &self,
        request: &VoterRequest,
    ) -> impl Future<Output = Result<T, RequestError>> + use<T> {
        let response = self
            .connections
            .send_request(KAFKA, request.encode(), TIMEOUT);
        async move { Ok(decode_response(&response.await?).unwrap()) }
    }

    /// Sends a request that becomes one `R`, to which Kafka has this response.
    async fn exchange<R: Request, T: Field>(
        &mut self,
        request: &VoterRequest,
        response: R::Response,
    ) -> (R, Result<T, RequestError>) {
        let sent = self.send(request);
        tokio::join!(
            async { self.kafka.receive::<R>().await.respond(&response) },
            sent
        )
    }

    /// Sends the first append, after whose announcement Kafka fetches the whole log.
    async fn announce(&mut self) -> BeginQuorumEpochRequest {
        let sent = self.send::<AppendBatchesResponse>(&append());
        let follow = async {
            let received = self.kafka.receive::<BeginQuorumEpochRequest>().await;
            self.record_fetch(EPOCH, i64::MAX);
            received.respond(&epoch_response(0, EPOCH))
        };
        let (announcement, response) = tokio::join!(follow, sent);
        assert_eq!(response.unwrap(), AppendBatchesResponse::default());
        announcement
    }

    /// Records a fetch, which stays recent however long the test stalls.
    fn record_fetch(&self, epoch: i32, offset: i64) {
        let time = clock::now() + TIMEOUT;
        let fetch = VoterFetch {
            epoch,
            offset,
            time,
        };
        self.shared.kafka_voters.record_fetch(KAFKA, fetch);
    }
}

fn pre_vote() -> PreVoteRequest {
    PreVoteRequest {
        candidate: 1,
        last_epoch: LAST.epoch,
        end_offset: LAST.end_offset,
        ..Default::default()
    }
}

fn candidacy() -> VoteState {
    VoteState {
        voted: 1,
        ..VoteState::in_epoch(EPOCH)
    }
}

fn leadership() -> VoteState {
    VoteState {
        leader: 1,
        ..VoteState::in_epoch(EPOCH)
    }
}

fn vote() -> VoterRequest {
    VoterRequest::Vote(GrantVoteRequest {
        vote: candidacy(),
        last: LAST,
        ..Default::default()
    })
}

/// An append of the offsets 2 and 3.
fn append() -> VoterRequest {
    VoterRequest::Append(AppendBatchesRequest {
        vote: leadership(),
        before: LAST,
        batches: batches(2, &[EPOCH; 2]).into(),
        ..Default::default()
    })
}

fn install() -> VoterRequest {
    VoterRequest::Install(InstallSnapshotRequest {
        vote: leadership(),
        last: LAST,
        ..Default::default()
    })
}

/// The response of a voter that names voter 3 as its leader.
fn vote_response(error_code: i16, epoch: i32, is_granted: bool) -> VoteResponse {
    let partition = vote_response::PartitionData::default()
        .with_error_code(error_code)
        .with_leader_id(3.into())
        .with_leader_epoch(epoch)
        .with_vote_granted(is_granted);
    let topic = vote_response::TopicData::default().with_partitions(vec![partition]);
    VoteResponse::default().with_topics(vec![topic])
}

fn epoch_response(error_code: i16, epoch: i32) -> BeginQuorumEpochResponse {
    let partition = begin::PartitionData::default()
        .with_error_code(error_code)
        .with_leader_epoch(epoch);
    let topic = begin::TopicData::default().with_partitions(vec![partition]);
    BeginQuorumEpochResponse::default().with_topics(vec![topic])
}

fn fenced() -> i16 {
    ErrorCode::FencedLeaderEpoch.code()
}

#[tokio::test]
async fn a_request_for_a_vote_becomes_kafkas_vote() {
    let dir = TempDir::new();
    let mut story = Story::begin(dir.path());
    let (request, response): (VoteRequest, Result<GrantVoteResponse, _>) =
        story.exchange(&vote(), vote_response(0, EPOCH, true)).await;
    assert_eq!(request.cluster_id.as_deref(), Some("cluster"));
    assert_eq!(request.voter_id.0, 2);
    assert_eq!(request.topics[0].topic_name.as_str(), "__cluster_metadata");
    let asked = &request.topics[0].partitions[0];
    assert_eq!((asked.replica_id.0, asked.replica_epoch), (1, EPOCH));
    assert_eq!((asked.last_offset_epoch, asked.last_offset), (3, 2));
    assert_eq!(asked.replica_directory_id.into_bytes(), Uuid::ONE.0);
    assert!(!asked.pre_vote);
    let response = response.unwrap();
    assert!(response.granted);
    assert_eq!(response.vote, candidacy());

    let refusal = vote_response(fenced(), 8, false);
    let (_, response): (VoteRequest, Result<GrantVoteResponse, _>) =
        story.exchange(&vote(), refusal).await;
    let response = response.unwrap();
    assert!(!response.granted);
    assert_eq!(response.vote, VoteState::in_epoch(8));
    assert_eq!(story.shared.kafka_voters.newest_epoch(), 8);
}

#[tokio::test]
async fn an_error_or_an_impossible_epoch_is_no_vote() {
    let dir = TempDir::new();
    let mut story = Story::begin(dir.path());
    let other_cluster = ErrorCode::InconsistentClusterId.code();
    let invalid = ErrorCode::InvalidRequest.code();
    for (response, reason) in [
        (
            vote_response(0, EPOCH, true).with_error_code(other_cluster),
            "INCONSISTENT_CLUSTER_ID",
        ),
        (vote_response(invalid, EPOCH, true), "INVALID_REQUEST"),
        (vote_response(0, -1, true), "out of range"),
        (vote_response(0, i32::MAX / 2, true), "out of range"),
        (VoteResponse::default(), "no partition"),
    ] {
        let (_, response): (VoteRequest, Result<GrantVoteResponse, _>) =
            story.exchange(&vote(), response).await;
        let error = response.unwrap_err().to_string();
        assert!(error.contains(reason), "{error}");
    }
    assert_eq!(story.shared.kafka_voters.newest_epoch(), 0);
}

#[tokio::test]
async fn a_pre_vote_is_repeated_in_the_later_epoch_of_kafka() {
    let dir = TempDir::new();
    let mut story = Story::begin(dir.path());
    let request = VoterRequest::PreVote(pre_vote());
    let (_, response): (VoteRequest, Result<PreVoteResponse, _>) =
        story.exchange(&request, vote_response(0, 3, false)).await;
    let response = response.unwrap();
    assert!(!response.granted);
    assert_eq!((response.leader, response.epoch), (3, 3));

    let sent = story.send::<PreVoteResponse>(&request);
    let respond = async {
        for (epoch, response) in [
            (3, vote_response(fenced(), 8, false)),
            (8, vote_response(0, 8, true)),
        ] {
            let received = story.kafka.receive::<VoteRequest>().await;
            let request = received.respond(&response);
            let asked = &request.topics[0].partitions[0];
            assert!(asked.pre_vote);
            assert_eq!(asked.replica_epoch, epoch);
            assert_eq!((asked.last_offset_epoch, asked.last_offset), (3, 2));
        }
    };
    let response = tokio::join!(respond, sent).1.unwrap();
    assert!(response.granted);
    assert_eq!((response.leader, response.epoch), (-1, 8));
}

#[tokio::test]
async fn probes_fragments_and_the_pre_votes_of_an_empty_disk_do_not_reach_kafka() {
    let dir = TempDir::new();
    let story = Story::on_empty_disk(dir.path());
    let probe = PreVoteRequest {
        is_probe: true,
        ..pre_vote()
    };
    let response = story.send::<PreVoteResponse>(&VoterRequest::PreVote(probe.clone()));
    assert_eq!(response.await.unwrap(), PreVoteResponse::default());
    assert!(story.shared.kafka_voters.contains(KAFKA));

    let later_epoch = PreVoteRequest {
        later_epoch: 5,
        ..probe
    };
    for (request, reason) in [
        (VoterRequest::PreVote(pre_vote()), "may have lost"),
        (VoterRequest::PreVote(later_epoch), "may have lost"),
        (
            VoterRequest::Fragment(FragmentRequest::default()),
            "now runs Apache Kafka",
        ),
    ] {
        let error = story.send::<PreVoteResponse>(&request).await.unwrap_err();
        assert!(error.to_string().contains(reason), "{error}");
    }
}

#[tokio::test]
async fn a_leader_announces_its_epoch_to_a_voter_that_does_not_fetch_in_it() {
    let dir = TempDir::new();
    let mut story = Story::begin(dir.path());
    story.record_fetch(EPOCH - 1, 4);
    let request = story.announce().await;
    assert_eq!(request.cluster_id.as_deref(), Some("cluster"));
    assert_eq!(request.voter_id.0, 2);
    let partition = &request.topics[0].partitions[0];
    assert_eq!((partition.leader_id.0, partition.leader_epoch), (1, EPOCH));
    assert!(partition.voter_directory_id.is_nil());
    assert!(request.leader_endpoints.is_empty());
    assert_eq!(story.shared.kafka_voters.newest_epoch(), EPOCH);
}

#[tokio::test]
async fn a_dynamic_voter_gets_its_directory_and_the_address_of_the_leader() {
    let dir = TempDir::new();
    let voters = [(1, Uuid::ONE), (2, Uuid([2; 16]))].map(|(id, directory)| Voter {
        id,
        directory,
        ..Voter::default()
    });
    write_initial_voters(Disk, &dir.path().join(PARTITION_DIR), &voters).unwrap();
    let request = Story::begin(dir.path()).announce().await;
    let directory = request.topics[0].partitions[0].voter_directory_id;
    assert_eq!(directory.into_bytes(), [2; 16]);
    let endpoint = &request.leader_endpoints[0];
    assert_eq!(endpoint.name.as_str(), "CONTROLLER");
    assert_eq!(
        (endpoint.host.as_str(), endpoint.port),
        ("first.invalid", 7)
    );
}

#[tokio::test]
async fn a_request_is_acknowledged_only_by_a_fetch_behind_its_last_record() {
    let dir = TempDir::new();
    let mut story = Story::begin(dir.path());
    story.announce().await;
    // The connection is open, and no further request uses it.
    tokio::time::pause();
    let heartbeat = VoterRequest::Append(AppendBatchesRequest {
        vote: leadership(),
        before: LAST,
        ..Default::default()
    });
    for (request, end) in [(append(), 4), (heartbeat, 2), (install(), 2)] {
        let send = || {
            let connections = &story.connections;
            connections.send_request(KAFKA, request.encode(), TIMEOUT)
        };
        story.record_fetch(EPOCH, end - 1);
        let error = send().await.unwrap_err();
        assert!(error.to_string().contains("has not fetched"), "{error}");

        story.record_fetch(EPOCH, end - 1);
        let fetch_later = async {
            clock::sleep(TIMEOUT / 2).await;
            story.record_fetch(EPOCH, end);
        };
        tokio::join!(send(), fetch_later).0.unwrap();
    }
    let response = story.send::<VoteState>(&install()).await;
    assert_eq!(response.unwrap(), leadership());
}

#[tokio::test]
async fn a_later_epoch_of_kafka_ends_the_leadership() {
    let dir = TempDir::new();
    let mut story = Story::begin(dir.path());
    let later = VoteState::in_epoch(EPOCH + 1);
    let refusal = epoch_response(fenced(), later.epoch);
    let (_, response): (BeginQuorumEpochRequest, Result<VoteState, _>) =
        story.exchange(&install(), refusal.clone()).await;
    assert_eq!(response.unwrap(), later);
    let (_, response): (BeginQuorumEpochRequest, Result<AppendBatchesResponse, _>) =
        story.exchange(&append(), refusal).await;
    let expected = AppendBatchesResponse::with_later_vote(later);
    assert_eq!(response.unwrap(), expected);
}

#[tokio::test]
async fn a_stopping_leader_proposes_the_voters_of_kafka_as_its_successors() {
    let dir = TempDir::new();
    let mut story = Story::begin(dir.path());
    story.announce().await;
    let (received, ()) = tokio::join!(
        async {
            let received = story.kafka.receive::<EndQuorumEpochRequest>().await;
            received.respond(&EndQuorumEpochResponse::default())
        },
        story.connections.end_epoch(EPOCH)
    );
    assert_eq!(received.cluster_id.as_deref(), Some("cluster"));
    let partition = &received.topics[0].partitions[0];
    assert_eq!((partition.leader_id.0, partition.leader_epoch), (1, EPOCH));
    let candidates = partition.preferred_candidates.iter();
    assert!(candidates.map(|it| it.candidate_id.0).eq([2]));
}
