//! Describes the quorum of controllers, and changes its voters (KIP-853).

use kafka_protocol::messages::add_raft_voter_request::Listener;
use kafka_protocol::messages::describe_quorum_request::{self, TopicData};
use kafka_protocol::messages::describe_quorum_response::{Node, PartitionData, ReplicaState};
use kafka_protocol::messages::{
    AddRaftVoterRequest, DescribeQuorumRequest, DescribeQuorumResponse, RemoveRaftVoterRequest,
};

use super::client::Admin;
use super::outcome::{check, refused, separate};
use super::retry::is_outage;
use super::transport::Transport;
use barnabas_base::Uuid;
use barnabas_client::names::{string, topic_name};
use barnabas_client::{ClientError, Target, UpToKafka41};
use barnabas_config::listeners::Endpoint;
use barnabas_metadata::names::CLUSTER_METADATA_TOPIC;
use barnabas_protocol::error::{ErrorCode, Refusal};

/// The quorum as its leader describes it.
#[derive(Clone, Debug)]
pub struct Quorum {
    /// The leader is also among the voters, or among the observers while it is being removed.
    pub leader: Replica,
    pub leader_epoch: i32,
    pub high_watermark: i64,
    pub voters: Vec<Replica>,
    pub observers: Vec<Replica>,
}

/// A node with a copy of the metadata log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replica {
    pub id: i32,
    pub directory: Uuid,
    /// -1 before the first fetch.
    pub log_end_offset: i64,
    pub last_fetch_ms: Option<i64>,
    pub last_caught_up_ms: Option<i64>,
    pub endpoints: Vec<Endpoint>,
}

impl<T: Transport> Admin<T> {
    pub async fn describe_quorum(&mut self) -> Result<Quorum, ClientError> {
        let topic = TopicData::default()
            .with_topic_name(topic_name(CLUSTER_METADATA_TOPIC))
            .with_partitions(vec![describe_quorum_request::PartitionData::default()]);
        let request = DescribeQuorumRequest::default().with_topics(vec![topic]);
        let called = self.call(Target::Controller, &request, |it| {
            log_of(it).map_or(it.error_code, |log| log.error_code)
        });
        let response = called.await?;
        check(response.error_code, response.error_message.as_deref())?;
        let log = log_of(&response).ok_or_else(|| lacks("the metadata log"))?;
        check(log.error_code, log.error_message.as_deref())?;
        let [voters, observers] = [&log.current_voters, &log.observers]
            .map(|states| Vec::from_iter(states.iter().map(|it| replica(it, &response.nodes))));
        let mut replicas = voters.iter().chain(&observers);
        let leader = replicas.find(|replica| replica.id == log.leader_id.0);
        Ok(Quorum {
            leader: leader.ok_or_else(|| lacks("its leader"))?.clone(),
            leader_epoch: log.leader_epoch,
            high_watermark: log.high_watermark,
            voters,
            observers,
        })
    }

    pub async fn add_voter(
        &mut self,
        id: i32,
        directory: Uuid,
        endpoints: &[Endpoint],
    ) -> Result<(), ClientError> {
        let listeners = endpoints.iter().map(|endpoint| {
            Listener::default()
                .with_name(string(&endpoint.listener))
                .with_host(string(&endpoint.host))
                .with_port(endpoint.port)
        });
        let request = AddRaftVoterRequest::default()
            .with_cluster_id(None)
            .with_timeout_ms(self.timeout_ms())
            .with_voter_id(id)
            .with_voter_directory_id(directory.into())
            .with_listeners(listeners.collect());
        let request = UpToKafka41(request);
        let was_voter = self.is_voter(id, directory).await?;
        let called = self.call(Target::Controller, &request, |it| it.error_code);
        let response = called.await?;
        // A repeated request is refused although its first attempt has succeeded; see `is_voter`.
        if response.error_code == ErrorCode::DuplicateVoter.code()
            && was_voter == Some(false)
            && self.is_voter(id, directory).await? == Some(true)
        {
            return Ok(());
        }
        check(response.error_code, response.error_message.as_deref())
    }

    pub async fn remove_voter(&mut self, id: i32, directory: Uuid) -> Result<(), ClientError> {
        let request = RemoveRaftVoterRequest::default()
            .with_cluster_id(None)
            .with_voter_id(id)
            .with_voter_directory_id(directory.into());
        let was_voter = self.is_voter(id, directory).await?;
        let called = self.call(Target::Controller, &request, |it| it.error_code);
        let response = called.await?;
        // A repeated request is refused although its first attempt has succeeded; see `is_voter`.
        if response.error_code == ErrorCode::VoterNotFound.code()
            && was_voter == Some(true)
            && self.is_voter(id, directory).await? == Some(false)
        {
            return Ok(());
        }
        check(response.error_code, response.error_message.as_deref())
    }

    /// Whether a replica is a voter; `None` if the quorum cannot be described.
    ///
    /// An election during a change of the voters makes a broker or this client repeat the request,
    /// and the repetition is refused. Only the voters before and after the change then show that it
    /// has succeeded.
    async fn is_voter(&mut self, id: i32, directory: Uuid) -> Result<Option<bool>, ClientError> {
        match separate(self.describe_quorum().await)? {
            Ok(quorum) => Ok(Some(
                quorum
                    .voters
                    .iter()
                    .any(|it| (it.id, it.directory) == (id, directory)),
            )),
            // Without a controller, the change itself would only wait just as long and fail.
            Err(refusal) if is_outage(refusal.code) => Err(refused(refusal)),
            Err(_) => Ok(None),
        }
    }
}

fn log_of(response: &DescribeQuorumResponse) -> Option<&PartitionData> {
    response.topics.first()?.partitions.first()
}

fn lacks(what: &str) -> ClientError {
    let message = format!("The description of the quorum lacks {what}.");
    refused(Refusal::new(ErrorCode::UnknownServerError, message))
}

fn replica(state: &ReplicaState, nodes: &[Node]) -> Replica {
    let node = nodes.iter().find(|it| it.node_id == state.replica_id);
    let listeners = node.into_iter().flat_map(|node| &node.listeners);
    let endpoints = listeners.map(|listener| Endpoint {
        listener: listener.name.to_string(),
        host: listener.host.to_string(),
        port: listener.port,
    });
    Replica {
        id: state.replica_id.0,
        directory: state.replica_directory_id.into(),
        log_end_offset: state.log_end_offset,
        last_fetch_ms: Some(state.last_fetch_timestamp).filter(|it| *it != -1),
        last_caught_up_ms: Some(state.last_caught_up_timestamp).filter(|it| *it != -1),
        endpoints: endpoints.collect(),
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::{
        AddRaftVoterResponse, RemoveRaftVoterResponse, describe_quorum_response,
    };

    use super::*;
    use crate::testkit::Script;

    /// A quorum of the voters from 0 to `last`.
    fn quorum(last: i32) -> DescribeQuorumResponse {
        let voters = (0..=last).map(|id| ReplicaState::default().with_replica_id(id.into()));
        let log = PartitionData::default().with_current_voters(voters.collect());
        let topic = describe_quorum_response::TopicData::default().with_partitions(vec![log]);
        DescribeQuorumResponse::default().with_topics(vec![topic])
    }

    #[tokio::test(start_paused = true)]
    async fn a_refused_repetition_succeeds_only_if_the_change_has_happened() {
        let duplicate =
            AddRaftVoterResponse::default().with_error_code(ErrorCode::DuplicateVoter.code());
        let missing =
            RemoveRaftVoterResponse::default().with_error_code(ErrorCode::VoterNotFound.code());
        for (before, after) in [(0, 0), (0, 1), (1, 0), (1, 1)] {
            let script = || Script::default().respond(&quorum(before));
            let mut admin = Admin::new(script().respond(&duplicate).respond(&quorum(after)));
            assert_eq!(
                admin.add_voter(1, Uuid([0; 16]), &[]).await.is_ok(),
                before < after
            );
            let mut admin = Admin::new(script().respond(&missing).respond(&quorum(after)));
            assert_eq!(
                admin.remove_voter(1, Uuid([0; 16])).await.is_ok(),
                before > after
            );
        }
    }
}
