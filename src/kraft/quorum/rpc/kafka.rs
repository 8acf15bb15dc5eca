//! Expresses the requests of this voter in Kafka's protocol, for a voter that runs Apache Kafka. So
//! the quorum keeps its majority while its nodes are replaced one by one.
//!
//! | request | becomes |
//! |---|---|
//! | pre-vote, vote | Vote |
//! | append, snapshot | BeginQuorumEpoch unless the voter follows already; its Fetch is the response |
//! | the stop of a leader | EndQuorumEpoch |
//!
//! Barnabas serves none of these APIs. A candidate of Apache Kafka therefore needs a majority of
//! its own kind, and a voter finds a leader of Apache Kafka by fetching (`raft/fetching.rs`).

use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::{
    BeginQuorumEpochRequest, EndQuorumEpochRequest, TopicName, VoteRequest,
    begin_quorum_epoch_request as begin, end_quorum_epoch_request as end, vote_request,
    vote_response,
};
use kafka_protocol::protocol::StrBytes;

use super::peers::RequestError;
use super::wire::{
    AppendBatchesResponse, GrantVoteRequest, GrantVoteResponse, PreVoteRequest, PreVoteResponse,
    VoteState, VoterRequest, encode_response,
};
use crate::shared::Shared;
use crate::storage::eligibility::EpochAndOffset;
use barnabas_base::{NodeId, Uuid};
use barnabas_client::Callable;
use barnabas_client::{ConnectionPool, HostAndPort};
use barnabas_metadata::names::CLUSTER_METADATA_TOPIC;
use barnabas_os::clock;
use barnabas_protocol::error::ErrorCode;
use barnabas_protocol::records::batch::Batches;

/// One voter that runs Apache Kafka.
pub(super) struct KafkaVoter<'a> {
    pub(super) shared: &'a Shared,
    pub(super) pool: &'a ConnectionPool,
    pub(super) id: NodeId,
    pub(super) address: &'a HostAndPort,
    pub(super) timeout: Duration,
}

impl KafkaVoter<'_> {
    /// Returns the response that a voter of Barnabas would send for an encoded request.
    pub(super) async fn send(&self, message: &[u8]) -> Result<Bytes, RequestError> {
        match VoterRequest::decode(message).map_err(RequestError::failed)? {
            VoterRequest::PreVote(request) => Ok(encode_response(&self.pre_vote(&request).await?)),
            VoterRequest::Vote(request) => Ok(encode_response(&self.vote(&request).await?)),
            VoterRequest::Append(request) => {
                let last = Batches::new(&request.batches).flatten().last();
                let end = last.map_or(request.before.end_offset, |it| it.header.next_offset());
                let later = self.replicate(request.vote.epoch, end).await?;
                let response = later.map(AppendBatchesResponse::with_later_vote);
                Ok(encode_response(&response.unwrap_or_default()))
            }
            VoterRequest::Install(request) => {
                let end = request.last.end_offset;
                let later = self.replicate(request.vote.epoch, end).await?;
                Ok(encode_response(&later.unwrap_or(request.vote)))
            }
            // The voter has changed to Apache Kafka during a transfer. After this error the leader
            // sends a heartbeat, and from then on whole requests.
            VoterRequest::Fragment(_) => Err(RequestError::failed("it now runs Apache Kafka")),
        }
    }

    async fn pre_vote(&self, request: &PreVoteRequest) -> Result<PreVoteResponse, RequestError> {
        // A follower probes whether it can connect to its leader. A leader that runs Apache Kafka
        // is followed by fetching, which proves that already.
        if request.is_probe && request.later_epoch == 0 {
            return Ok(PreVoteResponse::default());
        }
        if self.shared.voter_state.lock().is_catching_up() {
            return Err(RequestError::failed(
                "it runs Apache Kafka, which does not report what this controller may have lost",
            ));
        }
        let log_end = EpochAndOffset {
            epoch: request.last_epoch,
            offset: request.end_offset,
        };
        let epoch = self.shared.leadership.borrow().epoch.0.max(log_end.epoch);
        let mut response = self.ask_for_vote(epoch, log_end, true).await?;
        if response.leader_epoch > epoch {
            // Kafka refuses a pre-vote of an earlier epoch without comparing the logs, so ask again
            // in its own epoch.
            let later = response.leader_epoch;
            response = self.ask_for_vote(later, log_end, true).await?;
        }
        Ok(PreVoteResponse {
            granted: response.vote_granted,
            leader: if response.vote_granted {
                -1
            } else {
                response.leader_id.0
            },
            epoch: response.leader_epoch,
            ..PreVoteResponse::default()
        })
    }

    async fn vote(&self, request: &GrantVoteRequest) -> Result<GrantVoteResponse, RequestError> {
        let log_end = EpochAndOffset {
            epoch: request.last.epoch.max(0),
            offset: request.last.end_offset.max(0),
        };
        let response = self
            .ask_for_vote(request.vote.epoch, log_end, false)
            .await?;
        Ok(GrantVoteResponse {
            granted: response.vote_granted,
            vote: if response.vote_granted {
                request.vote.clone()
            } else {
                VoteState::in_epoch(response.leader_epoch)
            },
            ..GrantVoteResponse::default()
        })
    }

    async fn ask_for_vote(
        &self,
        epoch: i32,
        log_end: EpochAndOffset,
        is_pre_vote: bool,
    ) -> Result<vote_response::PartitionData, RequestError> {
        let settings = &self.shared.settings;
        let partition = vote_request::PartitionData::default()
            .with_replica_epoch(epoch)
            .with_replica_id(settings.node_id.0.into())
            .with_replica_directory_id(settings.directory_id.0.into())
            .with_voter_directory_id(self.directory_of(self.id).into())
            .with_last_offset_epoch(log_end.epoch)
            .with_last_offset(log_end.offset)
            .with_pre_vote(is_pre_vote);
        let topic = vote_request::TopicData::default()
            .with_topic_name(metadata_topic())
            .with_partitions(vec![partition]);
        let request = VoteRequest::default()
            .with_cluster_id(Some(settings.cluster_id.clone().into()))
            .with_voter_id(self.id.0.into())
            .with_topics(vec![topic]);
        let response = self.call(&request).await?;
        check_code(response.error_code)?;
        let partition = first(response.topics.into_iter().flat_map(|it| it.partitions))?;
        self.record_epoch(partition.error_code, partition.leader_epoch)?;
        Ok(partition)
    }

    /// Waits until the voter has fetched the records before `end` from the leader of `epoch`.
    /// Returns its vote instead if that ends the leadership.
    async fn replicate(&self, epoch: i32, end: i64) -> Result<Option<VoteState>, RequestError> {
        let voters = &self.shared.kafka_voters;
        let mut fetches = voters.fetches.subscribe();
        let fetched = || voters.fetched_offset(self.id, epoch, clock::now());
        if fetched().is_none() {
            let own_epoch = self.begin_epoch(epoch).await?;
            if own_epoch > epoch {
                // This leadership is over. Closing the connections shows that to the other
                // followers, which would otherwise refuse pre-votes until their fetch timeout.
                let others = self.shared.other_voters().into_iter();
                others.for_each(|voter| self.pool.disconnect(voter));
                return Ok(Some(VoteState::in_epoch(own_epoch)));
            }
        }
        let reached = async {
            while fetched().is_none_or(|offset| offset < end) {
                fetches.changed().await.ok()?;
            }
            Some(())
        };
        match clock::timeout(self.timeout, reached).await {
            Ok(Some(())) => Ok(None),
            Ok(None) | Err(_) => Err(RequestError::failed(
                "it runs Apache Kafka, and has not fetched the records in time",
            )),
        }
    }

    /// Announces this node as the leader of `epoch`, and returns the epoch of the voter.
    async fn begin_epoch(&self, epoch: i32) -> Result<i32, RequestError> {
        let settings = &self.shared.settings;
        let partition = begin::PartitionData::default()
            .with_voter_directory_id(self.directory_of(self.id).into())
            .with_leader_id(settings.node_id.0.into())
            .with_leader_epoch(epoch);
        let topic = begin::TopicData::default()
            .with_topic_name(metadata_topic())
            .with_partitions(vec![partition]);
        let endpoint = self.own_address().map(|address| {
            begin::LeaderEndpoint::default()
                .with_name(self.pool.listener_name().to_owned().into())
                .with_host(address.host.into())
                .with_port(address.port)
        });
        let request = BeginQuorumEpochRequest::default()
            .with_cluster_id(Some(settings.cluster_id.clone().into()))
            .with_voter_id(self.id.0.into())
            .with_topics(vec![topic])
            .with_leader_endpoints(endpoint.into_iter().collect());
        let response = self.call(&request).await?;
        check_code(response.error_code)?;
        let partition = first(response.topics.into_iter().flat_map(|it| it.partitions))?;
        self.record_epoch(partition.error_code, partition.leader_epoch)?;
        Ok(partition.leader_epoch)
    }

    /// Makes the voter give up this node as the leader of `epoch` without waiting for its timeout.
    pub(super) async fn end_epoch(&self, epoch: i32) -> Result<(), RequestError> {
        let settings = &self.shared.settings;
        // Kafka's voters stand for election in this order, with a delay between them.
        let candidates = self.shared.kafka_voters.ids().into_iter().map(|id| {
            end::ReplicaInfo::default()
                .with_candidate_id(id.0.into())
                .with_candidate_directory_id(self.directory_of(id).into())
        });
        let partition = end::PartitionData::default()
            .with_leader_id(settings.node_id.0.into())
            .with_leader_epoch(epoch)
            .with_preferred_candidates(candidates.collect());
        let topic = end::TopicData::default()
            .with_topic_name(metadata_topic())
            .with_partitions(vec![partition]);
        let request = EndQuorumEpochRequest::default()
            .with_cluster_id(Some(settings.cluster_id.clone().into()))
            .with_topics(vec![topic]);
        check_code(self.call(&request).await?.error_code)
    }

    async fn call<R: Callable>(&self, request: &R) -> Result<R::Response, RequestError> {
        let response = self.pool.call(self.id, self.address, request, self.timeout);
        response.await.map_err(RequestError::failed)
    }

    /// Records the epoch in a response. A request of an earlier epoch is no failure here.
    fn record_epoch(&self, error_code: i16, epoch: i32) -> Result<(), RequestError> {
        if error_code != ErrorCode::FencedLeaderEpoch.code() {
            check_code(error_code)?;
        }
        if !(0..i32::MAX / 2).contains(&epoch) {
            return Err(RequestError::failed("its epoch is out of range"));
        }
        self.shared.kafka_voters.insert(self.id, epoch);
        Ok(())
    }

    /// The directory that the log has for a voter; zero for static voters.
    fn directory_of(&self, voter: NodeId) -> Uuid {
        let voters = self.shared.voters.borrow();
        let member = voters.members.get_node(&voter.0);
        member.map_or(Uuid::ZERO, |it| it.directory)
    }

    /// The address of this node for a voter whose log may lack it. Static voters use their options.
    fn own_address(&self) -> Option<HostAndPort> {
        let address = self.shared.voter_address(self.shared.settings.node_id);
        address.filter(|_| self.shared.kraft_version() > 0)
    }
}

fn metadata_topic() -> TopicName {
    TopicName(StrBytes::from_static_str(CLUSTER_METADATA_TOPIC))
}

fn first<T>(mut partitions: impl Iterator<Item = T>) -> Result<T, RequestError> {
    let first = partitions.next();
    first.ok_or_else(|| RequestError::failed("its response has no partition"))
}

fn check_code(code: i16) -> Result<(), RequestError> {
    ErrorCode::check(code).map_err(|code| {
        let name = code.name();
        RequestError::Refused(format!("it runs Apache Kafka, and responds with {name}"))
    })
}
