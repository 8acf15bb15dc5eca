//! Sends requests about partitions to their leaders, and repeats them while leaders change.

use std::collections::{BTreeMap, HashMap};

use kafka_protocol::messages::{MetadataResponse, TopicName};

use super::names::topic_name;
use barnabas_base::order::CollectTree;
use barnabas_client::Callable;
use barnabas_client::{Cluster, Target};
use barnabas_command::exception::Exception;
use barnabas_protocol::error::ErrorCode;

/// The name of a topic and the index of a partition.
pub(super) type Partition = (String, i32);

/// The result for each partition.
pub(super) type Results<T> = BTreeMap<Partition, Result<T, Exception>>;

/// Sends one request for its partitions to each leader, or for all partitions to `replica`. Waits
/// while a partition has no leader, or one that is unreachable. A partition that does not exist
/// fails at once.
pub(super) async fn call_leaders<R: Callable, T>(
    cluster: &mut Cluster,
    partitions: &[Partition],
    replica: Option<i32>,
    request: impl Fn(&[Partition]) -> R,
    results_of: impl Fn(R::Response) -> Results<T>,
) -> Result<Results<T>, Exception> {
    let mut retries = cluster.retries();
    let mut results = BTreeMap::new();
    let mut missing = partitions.to_vec();
    loop {
        let mut topics: Vec<&str> = missing.iter().map(|(topic, _)| topic.as_str()).collect();
        topics.sort_unstable();
        topics.dedup();
        let leaders = Leaders::from(cluster.metadata(Some(&topics)).await?);
        let mut by_broker: BTreeMap<i32, Vec<Partition>> = BTreeMap::new();
        for partition in std::mem::take(&mut missing) {
            let leader = leaders.of(&partition);
            match leader.and_then(|leader| replica.or(leader).ok_or_else(no_leader)) {
                Ok(broker) => by_broker.entry(broker).or_default().push(partition),
                Err(error) => {
                    if error.is(ErrorCode::LeaderNotAvailable) {
                        missing.push(partition.clone());
                    }
                    results.insert(partition, Err(error));
                }
            }
        }
        for (broker, partitions) in by_broker {
            let (target, request) = (Target::Broker(broker), request(&partitions));
            let mut received = match cluster.call_once(target, &request, i16::MAX).await {
                Ok(response) => results_of(response),
                Err(error) if error.is_unreachable() => {
                    let error = Exception::from(error);
                    let failed = partitions.iter().map(|it| (it.clone(), Err(error.clone())));
                    failed.collect_tree()
                }
                Err(error) => return Err(error.into()),
            };
            for partition in partitions {
                let result = received.remove(&partition);
                let result = result.unwrap_or_else(|| Err(no_leader()));
                if result.as_ref().is_err_and(|it| is_temporary(it, replica)) {
                    missing.push(partition.clone());
                }
                results.insert(partition, result);
            }
        }
        if missing.is_empty() || !retries.wait().await {
            return Ok(results);
        }
    }
}

/// Groups partitions by their topic, each as the entry of a request.
pub(super) fn by_topic<T>(
    partitions: &[Partition],
    entry: impl Fn(&Partition) -> T,
) -> impl Iterator<Item = (TopicName, Vec<T>)> {
    let mut topics: BTreeMap<&str, Vec<T>> = BTreeMap::new();
    for partition in partitions {
        topics
            .entry(&partition.0)
            .or_default()
            .push(entry(partition));
    }
    let topics = topics.into_iter();
    topics.map(|(name, entries)| (topic_name(name), entries))
}

/// Whether another broker may have the result, or this one later.
fn is_temporary(error: &Exception, replica: Option<i32>) -> bool {
    let errors = [
        ErrorCode::LeaderNotAvailable,
        ErrorCode::ReplicaNotAvailable,
        ErrorCode::OffsetNotAvailable,
        ErrorCode::UnknownTopicOrPartition,
        ErrorCode::KafkaStorageError,
        ErrorCode::RequestTimedOut,
    ];
    let has_moved = replica.is_none() && error.is(ErrorCode::NotLeaderOrFollower);
    has_moved || errors.iter().any(|code| error.is(*code))
}

fn no_leader() -> Exception {
    Exception::from_code(ErrorCode::LeaderNotAvailable.code(), None)
}

/// The error code of each topic in a Metadata response, and the leaders of its partitions.
struct Leaders(HashMap<String, (i16, HashMap<i32, i32>)>);

impl From<MetadataResponse> for Leaders {
    fn from(response: MetadataResponse) -> Self {
        let topics = response.topics.into_iter().filter_map(|topic| {
            let partitions = topic.partitions.iter();
            let leaders = partitions.map(|it| (it.partition_index, it.leader_id.0));
            let leaders = leaders.collect();
            Some((topic.name?.to_string(), (topic.error_code, leaders)))
        });
        Self(topics.collect())
    }
}

impl Leaders {
    /// The leader of a partition; `None` if it is offline.
    fn of(&self, (topic, index): &Partition) -> Result<Option<i32>, Exception> {
        let unknown = ErrorCode::UnknownTopicOrPartition.code();
        let (code, leaders) = self.0.get(topic).ok_or_else(no_leader)?;
        let due_to = |reason: &str| {
            format!("Failed to fetch metadata for partition {topic}-{index} due to {reason}")
        };
        let message = match ErrorCode::from_code(*code) {
            Some(ErrorCode::UnknownTopicOrPartition) => {
                Some(format!("The topic {topic} does not exist."))
            }
            Some(ErrorCode::TopicAuthorizationFailed) => {
                Some(due_to("topic authorization failure"))
            }
            Some(ErrorCode::InvalidTopicException) => {
                Some(due_to(&format!("invalid topic `{topic}`")))
            }
            _ => None,
        };
        Exception::check(*code, message.as_deref())?;
        let leader = leaders.get(index).ok_or_else(|| {
            let message = format!("The topic {topic} has no partition {index}.");
            Exception::from_code(unknown, Some(&message))
        })?;
        Ok(Some(*leader).filter(|leader| *leader >= 0))
    }
}
