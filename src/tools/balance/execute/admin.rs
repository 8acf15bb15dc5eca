//! The requests that carry a plan out. Each can be repeated without harm.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use kafka_protocol::messages::elect_leaders_request::TopicPartitions;
use kafka_protocol::messages::{
    BrokerId, DescribeConfigsRequest, DescribeLogDirsRequest, ElectLeadersRequest,
    IncrementalAlterConfigsRequest, ListPartitionReassignmentsRequest,
};

use super::super::super::moves::{BROKER, TOPIC, option_changes, reassignment_request};
use super::super::super::names::{string, topic_name};
use super::task::{Key, Seen};
use barnabas_client::Callable;
use barnabas_client::{ClientError, Cluster, ClusterOptions, Target};
use barnabas_command::columns::printable;
use barnabas_planner::model::partition_name;
use barnabas_protocol::error::ErrorCode;

/// The error codes that end with the election of a controller or the start of a broker.
const PASSING: [ErrorCode; 6] = [
    ErrorCode::RequestTimedOut,
    ErrorCode::NotController,
    ErrorCode::NetworkException,
    ErrorCode::BrokerNotAvailable,
    ErrorCode::LeaderNotAvailable,
    ErrorCode::ThrottlingQuotaExceeded,
];

/// The error codes that only mean that the cluster has moved on, which the next look at it shows.
const OUTDATED: [ErrorCode; 4] = [
    ErrorCode::UnknownTopicOrPartition,
    ErrorCode::NoReassignmentInProgress,
    ErrorCode::ElectionNotNeeded,
    ErrorCode::PreferredLeaderNotAvailable,
];

/// Why a request has failed, as printable text.
#[derive(Debug)]
pub(super) enum Failure {
    /// A later attempt may succeed.
    Passing(String),
    Final(String),
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Passing(why) | Self::Final(why)) = self;
        f.write_str(why)
    }
}

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Self {
        let why = printable(&error.to_string());
        // A broker that ends during a handshake is no reason to give up.
        match error.is_unreachable() || matches!(error, ClientError::TlsFailed { .. }) {
            true => Self::Passing(why),
            false => Self::Final(why),
        }
    }
}

/// What has options.
#[derive(Clone, Copy)]
pub(super) enum Owner {
    Topics,
    /// Only a broker itself accepts requests for its options.
    Broker(i32),
}

impl Owner {
    /// The target of a request, the type of the resource, and the source of its own values.
    fn codes(self) -> (Target, i8, i8) {
        match self {
            Self::Topics => (Target::Any, TOPIC, 1),
            Self::Broker(id) => (Target::Broker(id), BROKER, 2),
        }
    }
}

/// The values of two options for each resource; `None` for one that is not set.
pub(super) type OptionPairs = BTreeMap<String, [Option<String>; 2]>;

pub(super) struct Admin(Cluster);

impl Admin {
    pub(super) async fn connect(options: ClusterOptions) -> Result<Self, Failure> {
        Ok(Self(Cluster::connect(options).await?))
    }

    /// The unfenced brokers, as of the last look at partitions or topics.
    pub(super) fn live_brokers(&self) -> BTreeSet<i32> {
        self.0.brokers().keys().copied().collect()
    }

    pub(super) async fn topic_names(&mut self) -> Result<Vec<String>, Failure> {
        let topics = self.0.metadata(None).await?.topics.into_iter();
        Ok(topics.filter_map(|it| Some(it.name?.to_string())).collect())
    }

    /// The target of each running reassignment.
    pub(super) async fn reassignments(&mut self) -> Result<BTreeMap<Key, Vec<i32>>, Failure> {
        let request = ListPartitionReassignmentsRequest::default().with_topics(None);
        let listed = self.call(Target::Any, &request).await?;
        check(
            "listing the reassignments",
            listed.error_code,
            listed.error_message.as_deref(),
        )?;
        let mut targets = BTreeMap::new();
        for topic in listed.topics {
            for it in topic.partitions {
                let target = it
                    .replicas
                    .iter()
                    .filter(|id| !it.removing_replicas.contains(id));
                let key = (topic.name.to_string(), it.partition_index);
                targets.insert(key, target.map(|id| id.0).collect());
            }
        }
        Ok(targets)
    }

    /// Looks at some partitions. The result lacks those that are deleted.
    pub(super) async fn partitions(
        &mut self,
        keys: &[&Key],
    ) -> Result<BTreeMap<Key, Seen>, Failure> {
        let mut targets = self.reassignments().await?;
        let wanted = by_topic(keys.iter().map(|key| (*key, key.1)));
        let names: Vec<&str> = wanted.keys().copied().collect();
        let ids = |ids: &[BrokerId]| ids.iter().map(|id| id.0).collect();
        let mut seen = BTreeMap::new();
        for topic in self.0.metadata(Some(&names)).await?.topics {
            let name = topic.name.unwrap_or_default().to_string();
            check(
                &format!("describing the topic {}", printable(&name)),
                topic.error_code,
                None,
            )?;
            let indexes = wanted.get(name.as_str()).map_or(&[][..], Vec::as_slice);
            for it in topic
                .partitions
                .iter()
                .filter(|it| indexes.contains(&it.partition_index))
            {
                let key = (name.clone(), it.partition_index);
                let partition = Seen {
                    topic_id: topic.topic_id,
                    leader: it.leader_id.0,
                    replicas: ids(&it.replica_nodes),
                    isr: ids(&it.isr_nodes),
                    target: targets.remove(&key),
                    sizes: BTreeMap::new(),
                };
                seen.insert(key, partition);
            }
        }
        Ok(seen)
    }

    /// The sizes of some logs of a broker.
    pub(super) async fn sizes(
        &mut self,
        broker: i32,
        keys: &[&Key],
    ) -> Result<Vec<(Key, f64)>, Failure> {
        let topics = by_topic(keys.iter().map(|key| (*key, key.1))).into_iter();
        let topics = topics.map(|(name, indexes)| {
            DescribableLogDirTopic::default()
                .with_topic(topic_name(name))
                .with_partitions(indexes)
        });
        let request = DescribeLogDirsRequest::default().with_topics(Some(topics.collect()));
        let dirs = self.call(Target::Broker(broker), &request).await?.results;
        let mut sizes = Vec::new();
        for topic in dirs.iter().flat_map(|dir| &dir.topics) {
            for log in topic.partitions.iter().filter(|it| !it.is_future_key) {
                let key = (topic.name.to_string(), log.partition_index);
                sizes.push((key, log.partition_size.max(0) as f64));
            }
        }
        Ok(sizes)
    }

    /// Starts reassignments, and cancels those without replicas.
    pub(super) async fn reassign(
        &mut self,
        targets: &[(&Key, Option<&[i32]>)],
    ) -> Result<(), Failure> {
        let entries = targets.iter().map(|(key, ids)| (&*key.0, key.1, *ids));
        let request = reassignment_request(entries);
        if request.topics.is_empty() {
            return Ok(());
        }
        let response = self.call(Target::Any, &request).await?;
        check(
            "the reassignment",
            response.error_code,
            response.error_message.as_deref(),
        )?;
        for topic in &response.responses {
            for it in &topic.partitions {
                let name = partition_name(&topic.name, it.partition_index);
                check(
                    &format!("the reassignment of {name}"),
                    it.error_code,
                    it.error_message.as_deref(),
                )?;
            }
        }
        Ok(())
    }

    /// Elects the preferred leaders.
    pub(super) async fn elect(&mut self, keys: &[&Key]) -> Result<(), Failure> {
        if keys.is_empty() {
            return Ok(());
        }
        let topics = by_topic(keys.iter().map(|key| (*key, key.1))).into_iter();
        let topics = topics.map(|(name, indexes)| {
            TopicPartitions::default()
                .with_topic(topic_name(name))
                .with_partitions(indexes)
        });
        let request = ElectLeadersRequest::default().with_topic_partitions(Some(topics.collect()));
        let response = self.call(Target::Any, &request).await?;
        check("the election", response.error_code, None)?;
        let results = response.replica_election_results.iter();
        let mut results = results.flat_map(|it| &it.partition_result);
        results.try_for_each(|it| check("the election", it.error_code, it.error_message.as_deref()))
    }

    /// The values of two options that were set on these resources themselves.
    pub(super) async fn options(
        &mut self,
        owner: Owner,
        resources: &[String],
        names: [&str; 2],
    ) -> Result<OptionPairs, Failure> {
        let (target, resource_type, own_source) = owner.codes();
        let resources = resources.iter().map(|name| {
            DescribeConfigsResource::default()
                .with_resource_type(resource_type)
                .with_resource_name(string(name))
                .with_configuration_keys(Some(names.map(string).to_vec()))
        });
        let request = DescribeConfigsRequest::default().with_resources(resources.collect());
        let mut pairs = OptionPairs::new();
        for result in self.call(target, &request).await?.results {
            let what = format!(
                "reading the throttles of {}",
                printable(&result.resource_name)
            );
            check(&what, result.error_code, result.error_message.as_deref())?;
            let values = names.map(|name| {
                let mut own = result
                    .configs
                    .iter()
                    .filter(|it| it.config_source == own_source);
                let option = own.find(|it| it.name.as_str() == name)?;
                // Older versions of Kafka hide the values of rates.
                Some(option.value.as_deref().unwrap_or_default().to_owned())
            });
            pairs.insert(result.resource_name.to_string(), values);
        }
        Ok(pairs)
    }

    /// Sets options of resources, and deletes those without a value.
    pub(super) async fn set_options(
        &mut self,
        owner: Owner,
        resources: &BTreeMap<String, Vec<(&str, Option<String>)>>,
    ) -> Result<(), Failure> {
        let (target, resource_type, _) = owner.codes();
        let resources = resources.iter().filter(|(_, options)| !options.is_empty());
        let resources = resources.map(|(resource, options)| {
            let options = options
                .iter()
                .map(|(name, value)| (*name, value.as_deref()));
            option_changes(resource_type, resource, options)
        });
        let request = IncrementalAlterConfigsRequest::default().with_resources(resources.collect());
        if request.resources.is_empty() {
            return Ok(());
        }
        let responses = self.call(target, &request).await?.responses;
        responses.iter().try_for_each(|it| {
            let what = format!("changing the throttles of {}", printable(&it.resource_name));
            check(&what, it.error_code, it.error_message.as_deref())
        })
    }

    /// Sends a request once. A change that is repeated later is decided anew.
    async fn call<R: Callable>(
        &mut self,
        target: Target,
        request: &R,
    ) -> Result<R::Response, Failure> {
        Ok(Box::pin(self.0.call_once(target, request, i16::MAX)).await?)
    }
}

fn check(what: &str, code: i16, message: Option<&str>) -> Result<(), Failure> {
    let code = ErrorCode::check(code).err();
    let Some(code) = code.filter(|it| !OUTDATED.contains(it)) else {
        return Ok(());
    };
    let message = message
        .filter(|it| !it.is_empty())
        .unwrap_or_else(|| code.message());
    let why = format!(
        "{what} has failed with {}: {}",
        code.name(),
        printable(message)
    );
    match PASSING.contains(&code) {
        true => Err(Failure::Passing(why)),
        false => Err(Failure::Final(why)),
    }
}

fn by_topic<'a, T>(items: impl Iterator<Item = (&'a Key, T)>) -> BTreeMap<&'a str, Vec<T>> {
    let mut topics: BTreeMap<&str, Vec<T>> = BTreeMap::new();
    for ((topic, _), item) in items {
        topics.entry(topic).or_default().push(item);
    }
    topics
}
