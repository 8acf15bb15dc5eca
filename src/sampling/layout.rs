//! The requests that any broker answers: brokers, topics, their options, and reassignments.

use std::collections::{BTreeMap, HashMap};
use std::time::{Duration, Instant};

use kafka_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::DescribeConfigsResult;
use kafka_protocol::messages::metadata_response::MetadataResponsePartition;
use kafka_protocol::messages::{
    BrokerId, DescribeClusterRequest, DescribeConfigsRequest, ListPartitionReassignmentsRequest,
    ListPartitionReassignmentsResponse, MetadataRequest,
};
use uuid::Uuid;

use super::gaps::Subject;
use super::link::{Address, Query};
use super::sample::{BrokerState, Partition, Sample, Topic, TopicConfig};
use barnabas_base::order::CollectTree;
use barnabas_client::names::string;
use barnabas_client::{ClientError, Connection};
use barnabas_os::clock;

/// The type of a topic in DescribeConfigs.
const TOPIC_RESOURCE: i8 = 2;

/// The first version of DescribeCluster that lists fenced brokers (KIP-1073).
const WITH_FENCED_BROKERS: i16 = 2;

/// Options seldom change, and Apache Kafka computes all options of a topic to report a few.
const OPTIONS_LIFETIME: Duration = Duration::from_secs(30);

const OPTIONS: [&str; 4] = [
    "min.insync.replicas",
    "retention.ms",
    "retention.bytes",
    "cleanup.policy",
];

/// Reads the brokers and the topics, and remembers the options of the topics.
#[derive(Default)]
pub(super) struct LayoutReader {
    /// The options of each topic, or the error code.
    configs: HashMap<Uuid, Result<TopicConfig, i16>>,
    configs_expire_at: Option<Instant>,
}

impl LayoutReader {
    /// Returns a sample without offsets, sizes and groups, and the addresses of the live brokers.
    pub(super) async fn read(
        &mut self,
        connection: &mut Connection,
    ) -> Result<(Sample, BTreeMap<i32, Address>), ClientError> {
        // A request for all topics creates none.
        let request = MetadataRequest::default()
            .with_topics(None)
            .with_allow_auto_topic_creation(false);
        let metadata = connection.call(&request).await?;
        let mut sample = Sample::default();
        for topic in metadata.topics {
            let name = topic.name.unwrap_or_default().to_string();
            if topic.error_code != 0 {
                sample
                    .gaps
                    .add_error(Subject::Partitions, topic.error_code, &name);
                continue;
            }
            let partitions = topic.partitions.iter();
            let topic = Topic {
                id: topic.topic_id,
                is_internal: topic.is_internal,
                config: None,
                partitions: partitions
                    .map(|it| (it.partition_index, partition(it)))
                    .collect_tree(),
            };
            sample.topics.insert(name, topic);
        }
        let registered = registered_brokers(connection).await?;
        let partitions = sample.topics.values().flat_map(|it| it.partitions.values());
        let registered_ids = registered.iter().map(|it| &it.broker_id.0);
        for id in partitions.flat_map(|it| &it.replicas).chain(registered_ids) {
            sample.brokers.insert(*id, BrokerState::Missing);
        }
        let live = metadata.brokers.iter().map(|it| (it.node_id, &it.rack));
        let racks = live.chain(registered.iter().map(|it| (it.broker_id, &it.rack)));
        let racks = racks.filter_map(|(id, rack)| Some((id.0, rack.as_ref()?.to_string())));
        sample.racks = racks.collect_tree();
        self.add_configs(connection, &mut sample).await?;
        let addresses = metadata.brokers.iter().map(|broker| {
            let port = u16::try_from(broker.port).unwrap_or_default();
            (broker.node_id.0, (broker.host.to_string(), port))
        });
        Ok((sample, addresses.collect_tree()))
    }

    async fn add_configs(
        &mut self,
        connection: &mut Connection,
        sample: &mut Sample,
    ) -> Result<(), ClientError> {
        if self.configs_expire_at.is_none_or(|at| at <= clock::now()) {
            self.configs.clear();
            self.configs_expire_at = Some(clock::now() + OPTIONS_LIFETIME);
        }
        let keys = OPTIONS.map(string).to_vec();
        let unread = sample
            .topics
            .iter()
            .filter(|(_, it)| !self.configs.contains_key(&it.id));
        let resources = unread.map(|(name, _)| {
            DescribeConfigsResource::default()
                .with_resource_type(TOPIC_RESOURCE)
                .with_resource_name(string(name))
                .with_configuration_keys(Some(keys.clone()))
        });
        let request = DescribeConfigsRequest::default().with_resources(resources.collect());
        if !request.resources.is_empty() {
            for result in connection.call(&request).await?.results {
                if let Some(topic) = sample.topics.get(result.resource_name.as_str()) {
                    self.configs.insert(topic.id, topic_config(&result));
                }
            }
        }
        for (name, topic) in &mut sample.topics {
            match self.configs.get(&topic.id) {
                Some(Ok(config)) => topic.config = Some(*config),
                Some(Err(code)) => sample.gaps.add_error(Subject::Options, *code, name),
                None => {}
            }
        }
        Ok(())
    }
}

/// All brokers including the fenced ones, if the cluster can list these.
async fn registered_brokers(
    connection: &mut Connection,
) -> Result<Vec<DescribeClusterBroker>, ClientError> {
    if connection.version_of::<DescribeClusterRequest>() < Some(WITH_FENCED_BROKERS) {
        return Ok(Vec::new());
    }
    let request = DescribeClusterRequest::default().with_include_fenced_brokers(true);
    Ok(connection.call(&request).await?.brokers)
}

fn ids(brokers: &[BrokerId]) -> Vec<i32> {
    brokers.iter().map(|id| id.0).collect()
}

fn partition(described: &MetadataResponsePartition) -> Partition {
    Partition {
        leader: Some(described.leader_id.0).filter(|id| *id >= 0),
        replicas: ids(&described.replica_nodes),
        isr: ids(&described.isr_nodes),
        ..Partition::default()
    }
}

fn topic_config(result: &DescribeConfigsResult) -> Result<TopicConfig, i16> {
    if result.error_code != 0 {
        return Err(result.error_code);
    }
    let [minimum, ms, bytes, policy] = OPTIONS.map(|name| {
        let option = result.configs.iter().find(|it| it.name.as_str() == name);
        option
            .and_then(|it| it.value.as_deref())
            .unwrap_or_default()
    });
    let limit = |text: &str| {
        let limit = text.parse::<u64>().ok().map(|limit| limit as f64);
        limit.filter(|_| policy.contains("delete"))
    };
    Ok(TopicConfig {
        min_insync_replicas: minimum.parse().unwrap_or(1),
        retention_seconds: limit(ms).map(|ms| ms / 1000.0),
        retention_bytes: limit(bytes),
        is_compacted: policy.contains("compact"),
    })
}

/// Lists the reassignments. The broker forwards this to the controller, so it hangs without one.
pub(super) struct ReassignmentsQuery;

impl Query for ReassignmentsQuery {
    type Answer = ListPartitionReassignmentsResponse;

    async fn ask(&self, connection: &mut Connection) -> Result<Self::Answer, ClientError> {
        let request = ListPartitionReassignmentsRequest::default().with_topics(None);
        connection.call(&request).await
    }
}

pub(super) fn add_reassignments(sample: &mut Sample, listed: &ListPartitionReassignmentsResponse) {
    if listed.error_code != 0 {
        sample.lacks_reassignments = true;
        sample
            .gaps
            .add_error(Subject::Reassignments, listed.error_code, "the controller");
    }
    for topic in &listed.topics {
        for moving in &topic.partitions {
            if let Some(partition) = sample.partition_mut(&topic.name, moving.partition_index) {
                partition.replicas = ids(&moving.replicas);
                partition.adding = ids(&moving.adding_replicas);
                partition.removing = ids(&moving.removing_replicas);
            }
        }
    }
}
