//! Describes, creates, enlarges and deletes topics.

use kafka_protocol::messages::create_partitions_request::{
    CreatePartitionsAssignment, CreatePartitionsTopic,
};
use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::describe_topic_partitions_request::{Cursor, TopicRequest};
use kafka_protocol::messages::describe_topic_partitions_response::DescribeTopicPartitionsResponseTopic;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use kafka_protocol::messages::{
    CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest,
    DescribeTopicPartitionsRequest,
};
use uuid::Uuid;

use super::client::{Admin, Mode};
use super::outcome::{Outcome, check, first_error, in_order, only, outcome};
use super::partitions::{broker_ids, ids};
use super::retry::Role;
use super::transport::{Node, Transport};
use barnabas_client::names::{string, topic_name};
use barnabas_client::{ClientError, Target};
use barnabas_protocol::error::ErrorCode;

/// The unfenced brokers of a cluster, and some of its topics.
#[derive(Clone, Debug)]
pub struct Metadata {
    pub cluster_id: Option<String>,
    pub brokers: Vec<Node>,
    pub topics: Vec<Topic>,
}

#[derive(Clone, Debug)]
pub struct Topic {
    pub name: String,
    pub id: Uuid,
    pub is_internal: bool,
    /// Why the topic is not described.
    pub error: Option<ErrorCode>,
    pub partitions: Vec<PartitionState>,
}

#[derive(Clone, Debug)]
pub struct PartitionState {
    pub index: i32,
    /// `None` if the partition is offline.
    pub leader: Option<i32>,
    pub replicas: Vec<i32>,
    pub isr: Vec<i32>,
    /// The eligible leader replicas and the last known ones. Only [`Admin::describe_topics`] has them.
    pub elr: Option<Vec<i32>>,
    pub last_known_elr: Option<Vec<i32>>,
}

/// A topic to create. `None` stands for the default of the cluster.
#[derive(Clone, Debug, Default)]
pub struct NewTopic {
    pub name: String,
    pub partitions: Option<i32>,
    pub replicas: Option<i16>,
    /// The brokers of each partition, in place of both numbers.
    pub assignment: Vec<Vec<i32>>,
    pub options: Vec<(String, String)>,
}

/// Further partitions of a topic.
#[derive(Clone, Debug)]
pub struct NewPartitions {
    pub topic: String,
    /// The number that the topic has afterwards.
    pub total: i32,
    /// The brokers of each new partition.
    pub assignment: Option<Vec<Vec<i32>>>,
}

/// What a controller does with partitions beyond the quota of the client (KIP-599).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OverQuota {
    Refuse,
    /// It creates them and delays the client. This takes older versions of the requests, whose
    /// responses also do not list all options of each topic.
    Delay,
}

impl OverQuota {
    /// The newest version of a request to use. `with_delay` is the version of that API which makes
    /// the controller delay the client instead of refusing.
    fn newest_version(self, with_delay: i16) -> i16 {
        match self {
            Self::Refuse => i16::MAX,
            Self::Delay => with_delay,
        }
    }
}

impl<T: Transport> Admin<T> {
    /// Describes the brokers and these topics, or all topics that the client may describe.
    pub async fn metadata(&mut self, topics: Option<&[&str]>) -> Result<Metadata, ClientError> {
        let response = self.transport.metadata(topics).await?;
        let brokers = response.brokers.iter();
        let brokers =
            brokers.map(|it| Node::new(it.node_id.0, &it.host, it.port, it.rack.as_deref()));
        Ok(Metadata {
            cluster_id: response.cluster_id.as_deref().map(str::to_owned),
            brokers: brokers.collect(),
            topics: response.topics.iter().map(listed_topic).collect(),
        })
    }

    /// Describes topics with their eligible leader replicas, in steps of at most `partitions_max`.
    pub async fn describe_topics(
        &mut self,
        names: &[String],
        partitions_max: i32,
    ) -> Result<Vec<Topic>, ClientError> {
        let topics = names.iter();
        let topics = topics.map(|name| TopicRequest::default().with_name(topic_name(name)));
        let mut request = DescribeTopicPartitionsRequest::default()
            .with_topics(topics.collect())
            .with_response_partition_limit(partitions_max);
        let mut described: Vec<Topic> = Vec::new();
        loop {
            let response = self.ask(Target::Any, &request).await?;
            for topic in response.topics.iter().map(described_topic) {
                match described.last_mut() {
                    Some(last) if last.name == topic.name => {
                        last.error = last.error.or(topic.error);
                        last.partitions.extend(topic.partitions);
                    }
                    _ => described.push(topic),
                }
            }
            let Some(next) = response.next_cursor else {
                return Ok(described);
            };
            request.topics.retain(|topic| topic.name >= next.topic_name);
            let cursor = Cursor::default().with_topic_name(next.topic_name);
            request.cursor = Some(cursor.with_partition_index(next.partition_index));
        }
    }

    pub async fn create_topics(
        &mut self,
        topics: &[NewTopic],
        mode: Mode,
        over_quota: OverQuota,
    ) -> Result<Vec<Outcome>, ClientError> {
        let request = CreateTopicsRequest::default()
            .with_topics(topics.iter().map(NewTopic::to_creatable).collect())
            .with_timeout_ms(self.timeout_ms())
            .with_validate_only(mode == Mode::Validate);
        let newest = over_quota.newest_version(4);
        let called = self.call_as(
            Role::Controller,
            Target::Controller,
            &request,
            newest,
            |it| first_error(it.topics.iter().map(|it| it.error_code)),
        );
        let results = called.await?.topics.into_iter();
        let results =
            results.map(|it| (it.name, outcome(it.error_code, it.error_message.as_deref())));
        Ok(in_order(
            request.topics.into_iter().map(|it| it.name),
            results,
        ))
    }

    pub async fn create_partitions(
        &mut self,
        topics: &[NewPartitions],
        mode: Mode,
        over_quota: OverQuota,
    ) -> Result<Vec<Outcome>, ClientError> {
        let request = CreatePartitionsRequest::default()
            .with_topics(topics.iter().map(NewPartitions::to_entry).collect())
            .with_timeout_ms(self.timeout_ms())
            .with_validate_only(mode == Mode::Validate);
        let newest = over_quota.newest_version(2);
        let called = self.call_as(
            Role::Controller,
            Target::Controller,
            &request,
            newest,
            |it| first_error(it.results.iter().map(|it| it.error_code)),
        );
        let results = called.await?.results.into_iter();
        let results =
            results.map(|it| (it.name, outcome(it.error_code, it.error_message.as_deref())));
        Ok(in_order(
            request.topics.into_iter().map(|it| it.name),
            results,
        ))
    }

    pub async fn delete_topics(&mut self, names: &[String]) -> Result<Vec<Outcome>, ClientError> {
        let names = Vec::from_iter(names.iter().map(|name| topic_name(name)));
        let states = names.iter().cloned();
        let states = states.map(|name| DeleteTopicState::default().with_name(Some(name)));
        // Versions before 6 have a list of names, later ones a list of names or ids.
        let request = DeleteTopicsRequest::default()
            .with_topics(states.collect())
            .with_topic_names(names)
            .with_timeout_ms(self.timeout_ms());
        let called = self.call(Target::Controller, &request, |it| {
            first_error(it.responses.iter().map(|it| it.error_code))
        });
        let results = called.await?.responses.into_iter();
        let results =
            results.map(|it| (it.name, outcome(it.error_code, it.error_message.as_deref())));
        Ok(in_order(request.topic_names.into_iter().map(Some), results))
    }

    /// Deletes a topic by its id, so that a later topic of the same name is not affected.
    pub async fn delete_topic_by_id(&mut self, id: Uuid) -> Result<(), ClientError> {
        let state = DeleteTopicState::default()
            .with_name(None)
            .with_topic_id(id);
        let request = DeleteTopicsRequest::default()
            .with_topics(vec![state])
            .with_timeout_ms(self.timeout_ms());
        let called = self.call(Target::Controller, &request, |it| {
            first_error(it.responses.iter().map(|it| it.error_code))
        });
        let result = only(called.await?.responses)?;
        check(result.error_code, result.error_message.as_deref())
    }
}

impl NewTopic {
    /// The topic as part of a CreateTopics request.
    pub fn to_creatable(&self) -> CreatableTopic {
        let assignments = self.assignment.iter().zip(0..).map(|(brokers, index)| {
            CreatableReplicaAssignment::default()
                .with_partition_index(index)
                .with_broker_ids(broker_ids(brokers))
        });
        let options = self.options.iter().map(|(name, value)| {
            CreatableTopicConfig::default()
                .with_name(string(name))
                .with_value(Some(string(value)))
        });
        CreatableTopic::default()
            .with_name(topic_name(&self.name))
            .with_num_partitions(self.partitions.unwrap_or(-1))
            .with_replication_factor(self.replicas.unwrap_or(-1))
            .with_assignments(assignments.collect())
            .with_configs(options.collect())
    }
}

impl NewPartitions {
    fn to_entry(&self) -> CreatePartitionsTopic {
        let assigned =
            |ids: &Vec<i32>| CreatePartitionsAssignment::default().with_broker_ids(broker_ids(ids));
        let assignment = self.assignment.as_ref();
        CreatePartitionsTopic::default()
            .with_name(topic_name(&self.topic))
            .with_count(self.total)
            .with_assignments(assignment.map(|it| it.iter().map(assigned).collect()))
    }
}

fn listed_topic(topic: &MetadataResponseTopic) -> Topic {
    let partitions = topic.partitions.iter().map(|it| PartitionState {
        index: it.partition_index,
        leader: Some(it.leader_id.0).filter(|id| *id >= 0),
        replicas: ids(&it.replica_nodes),
        isr: ids(&it.isr_nodes),
        elr: None,
        last_known_elr: None,
    });
    Topic {
        name: topic.name.clone().unwrap_or_default().to_string(),
        id: topic.topic_id,
        is_internal: topic.is_internal,
        error: ErrorCode::check(topic.error_code).err(),
        partitions: partitions.collect(),
    }
}

fn described_topic(topic: &DescribeTopicPartitionsResponseTopic) -> Topic {
    let partitions = topic.partitions.iter().map(|it| PartitionState {
        index: it.partition_index,
        leader: Some(it.leader_id.0).filter(|id| *id >= 0),
        replicas: ids(&it.replica_nodes),
        isr: ids(&it.isr_nodes),
        elr: it.eligible_leader_replicas.as_deref().map(ids),
        last_known_elr: it.last_known_elr.as_deref().map(ids),
    });
    Topic {
        name: topic.name.clone().unwrap_or_default().to_string(),
        id: topic.topic_id,
        is_internal: topic.is_internal,
        error: ErrorCode::check(topic.error_code).err(),
        partitions: partitions.collect(),
    }
}
