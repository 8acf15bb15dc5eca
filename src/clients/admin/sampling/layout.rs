//! The requests that any broker answers: brokers, topics, their options, and reassignments.

use std::collections::{BTreeMap, HashMap};
use std::time::{Duration, Instant};

use uuid::Uuid;

use super::gaps::Subject;
use super::link::{Address, Client, Query};
use super::sample::{BrokerState, LocalRetention, Partition, Sample, Topic, TopicConfig};
use crate::configs::{Entry, Keys, Resource};
use crate::reassignments::Reassignments;
use crate::topics::PartitionState;
use crate::{Node, Outcome, separate};
use barnabas_client::ClientError;
use barnabas_metadata::own_topics::is_internal_for_tools;
use barnabas_os::clock;
use barnabas_protocol::error::ErrorCode;

/// How long the options of topics are cached. They seldom change, and Apache Kafka computes all
/// options of a topic to report a few.
const OPTIONS_LIFETIME: Duration = Duration::from_secs(30);

const OPTIONS: [&str; 7] = [
    "min.insync.replicas",
    "retention.ms",
    "retention.bytes",
    "cleanup.policy",
    "remote.storage.enable",
    "local.retention.ms",
    "local.retention.bytes",
];

/// Reads the brokers and the topics, and remembers the options of the topics.
pub(super) struct LayoutReader {
    omits_options: bool,
    /// The options of each topic, or the error code.
    configs: HashMap<Uuid, Result<TopicConfig, ErrorCode>>,
    configs_expire_at: Option<Instant>,
}

impl LayoutReader {
    pub(super) fn new(omits_options: bool) -> Self {
        Self {
            omits_options,
            configs: HashMap::new(),
            configs_expire_at: None,
        }
    }

    /// Returns a sample without offsets, sizes and groups, and the addresses of the live brokers.
    pub(super) async fn read(
        &mut self,
        client: &mut Client,
        topics: Option<&[&str]>,
    ) -> Result<(Sample, BTreeMap<i32, Address>), ClientError> {
        let metadata = client.metadata(topics).await?;
        let mut sample = Sample::default();
        for topic in metadata.topics {
            let name = topic.name;
            if topic.error.is_some() {
                sample.hidden_topics.entry(name).or_default();
                continue;
            }
            let partitions = topic.partitions.into_iter();
            let topic = Topic {
                id: topic.id,
                is_internal: topic.is_internal || is_internal_for_tools(&name),
                config: None,
                partitions: partitions.map(|it| (it.index, partition(it))).collect(),
            };
            sample.topics.insert(name, topic);
        }
        let registered = registered_brokers(client).await?;
        let partitions = sample.topics.values().flat_map(|it| it.partitions.values());
        let registered_ids = registered.iter().map(|it| &it.id);
        for id in partitions.flat_map(|it| &it.replicas).chain(registered_ids) {
            sample.brokers.insert(*id, BrokerState::Missing);
        }
        let nodes = metadata.brokers.iter().chain(&registered);
        let racks = nodes.filter_map(|it| Some((it.id, it.rack.clone()?)));
        sample.racks = racks.collect();
        if !self.omits_options {
            self.add_configs(client, &mut sample).await?;
        }
        let addresses = metadata.brokers.into_iter();
        let addresses = addresses.map(|it| (it.id, (it.host, it.port)));
        Ok((sample, addresses.collect()))
    }

    async fn add_configs(
        &mut self,
        client: &mut Client,
        sample: &mut Sample,
    ) -> Result<(), ClientError> {
        if self.configs_expire_at.is_none_or(|at| at <= clock::now()) {
            self.configs.clear();
            self.configs_expire_at = Some(clock::now() + OPTIONS_LIFETIME);
        }
        let mut ids = Vec::new();
        let mut resources = Vec::new();
        for (name, topic) in &sample.topics {
            if !self.configs.contains_key(&topic.id) {
                ids.push(topic.id);
                resources.push(Resource::topic(name));
            }
        }
        let described = client
            .describe_configs(&resources, Keys::Only(&OPTIONS))
            .await?;
        for (id, entries) in ids.into_iter().zip(described) {
            let config = entries.map(|it| topic_config(&it)).map_err(|it| it.code);
            self.configs.insert(id, config);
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
async fn registered_brokers(client: &mut Client) -> Result<Vec<Node>, ClientError> {
    match separate(client.describe_cluster(true).await) {
        Err(error) if error.is_unsupported() => Ok(Vec::new()),
        described => Ok(described?.map(|it| it.nodes).unwrap_or_default()),
    }
}

/// The topics that the cluster refuses to describe, with the reason. The others were created or
/// deleted since the layout was read.
pub(super) async fn undescribed(
    client: &mut Client,
    names: &[&str],
) -> Result<BTreeMap<String, ErrorCode>, ClientError> {
    let topics = client.metadata(Some(names)).await?.topics.into_iter();
    let failed = topics.filter_map(|it| Some((it.name, it.error?)));
    let failed = failed.filter(|(_, code)| *code != ErrorCode::UnknownTopicOrPartition);
    Ok(failed.collect())
}

fn partition(described: PartitionState) -> Partition {
    Partition {
        leader: described.leader,
        replicas: described.replicas,
        isr: described.isr,
        ..Partition::default()
    }
}

fn topic_config(entries: &[Entry]) -> TopicConfig {
    let [minimum, ms, bytes, policy, tiered, local_ms, local_bytes] = OPTIONS.map(|name| {
        let option = entries.iter().find(|it| it.name == name);
        option
            .and_then(|it| it.value.as_deref())
            .unwrap_or_default()
    });
    let unsigned = |text: &str| text.parse::<u64>().ok().map(|limit| limit as f64);
    let limit = |text: &str| unsigned(text).filter(|_| policy.contains("delete"));
    TopicConfig {
        min_insync_replicas: minimum.parse().unwrap_or(1),
        retention_seconds: limit(ms).map(|ms| ms / 1000.0),
        retention_bytes: limit(bytes),
        is_compacted: policy.contains("compact"),
        local_retention: tiered.eq_ignore_ascii_case("true").then(|| LocalRetention {
            seconds: unsigned(local_ms).map(|ms| ms / 1000.0),
            bytes: unsigned(local_bytes),
        }),
    }
}

/// Lists the reassignments. The broker forwards this to the controller, so it hangs without one.
pub(super) struct ReassignmentsQuery;

impl Query for ReassignmentsQuery {
    type Answer = Outcome<Reassignments>;

    async fn ask(&self, client: &mut Client) -> Result<Self::Answer, ClientError> {
        separate(client.list_reassignments().await)
    }
}

pub(super) fn add_reassignments(sample: &mut Sample, listed: Outcome<Reassignments>) {
    let listed = listed.unwrap_or_else(|refusal| {
        sample.lacks_reassignments = true;
        let gaps = &mut sample.gaps;
        gaps.add_error(Subject::Reassignments, refusal.code, "the controller");
        Reassignments::new()
    });
    for ((topic, index), moving) in listed {
        if let Some(partition) = sample.partition_mut(&topic, index) {
            partition.replicas = moving.replicas;
            partition.adding = moving.adding;
            partition.removing = moving.removing;
        }
    }
}
