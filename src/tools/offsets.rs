//! Requests offsets of partitions from their leaders (ListOffsets).

use std::collections::{BTreeMap, HashMap};

use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{
    BrokerId, ListOffsetsRequest, ListOffsetsResponse, MetadataResponse,
};

use super::exception::Exception;
use super::names::topic_name;
use super::session;
use crate::client::{Cluster, Target};
pub(super) use crate::client::{EARLIEST, LATEST};
use crate::protocol::error::ErrorCode;

/// The id that clients send in place of a replica's.
const NO_REPLICA: BrokerId = BrokerId(-1);

/// The name of a topic and the index of a partition.
pub(super) type Partition = (String, i32);

/// The offset of each partition for a timestamp, or -1 if no record is that new. Waits while a
/// partition has no leader, or one that is unreachable.
pub(super) async fn list_offsets(
    cluster: &mut Cluster,
    partitions: &[Partition],
    timestamp: i64,
) -> Result<BTreeMap<Partition, Result<i64, Exception>>, Exception> {
    let mut retries = cluster.retries();
    let mut offsets = BTreeMap::new();
    let mut missing = partitions.to_vec();
    loop {
        let mut topics: Vec<&str> = missing.iter().map(|(topic, _)| topic.as_str()).collect();
        topics.sort_unstable();
        topics.dedup();
        let leaders = Leaders::from(cluster.metadata(Some(&topics)).await?);
        let mut by_leader: BTreeMap<i32, Vec<Partition>> = BTreeMap::new();
        for partition in std::mem::take(&mut missing) {
            match leaders.of(&partition) {
                Ok(leader) => by_leader.entry(leader).or_default().push(partition),
                Err(error) => {
                    if error.is(ErrorCode::LeaderNotAvailable) {
                        missing.push(partition.clone());
                    }
                    offsets.insert(partition, Err(error));
                }
            }
        }
        for (leader, partitions) in by_leader {
            let (target, request) = (Target::Broker(leader), request(&partitions, timestamp));
            match cluster.call_once(target, &request, i16::MAX).await {
                Ok(response) => offsets.extend(results(response)),
                Err(error) if error.is_unreachable() => {
                    let error = Exception::from(error);
                    offsets.extend(partitions.iter().map(|it| (it.clone(), Err(error.clone()))));
                }
                Err(error) => return Err(error.into()),
            }
            for partition in partitions {
                let result = offsets.entry(partition.clone());
                if is_temporary(result.or_insert_with(|| Err(no_leader()))) {
                    missing.push(partition);
                }
            }
        }
        if missing.is_empty() || !retries.wait().await {
            return Ok(offsets);
        }
    }
}

/// Whether another broker may know the offset, or this one later.
fn is_temporary(result: &Result<i64, Exception>) -> bool {
    let errors = [
        ErrorCode::NotLeaderOrFollower,
        ErrorCode::LeaderNotAvailable,
        ErrorCode::OffsetNotAvailable,
        ErrorCode::UnknownTopicOrPartition,
        ErrorCode::RequestTimedOut,
    ];
    let error = result.as_ref().err();
    error.is_some_and(|error| errors.iter().any(|code| error.is(*code)))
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
    fn of(&self, (topic, index): &Partition) -> Result<i32, Exception> {
        let unknown = ErrorCode::UnknownTopicOrPartition.code();
        let (code, leaders) = self.0.get(topic).ok_or_else(no_leader)?;
        let missing = (*code == unknown).then(|| format!("The topic {topic} does not exist."));
        Exception::check(*code, missing.as_deref())?;
        match leaders.get(index) {
            Some(leader) if *leader >= 0 => Ok(*leader),
            Some(_) => Err(no_leader()),
            None => {
                let message = format!("The topic {topic} has no partition {index}.");
                Err(Exception::from_code(unknown, Some(&message)))
            }
        }
    }
}

fn request(partitions: &[Partition], timestamp: i64) -> ListOffsetsRequest {
    let mut topics: BTreeMap<&str, Vec<ListOffsetsPartition>> = BTreeMap::new();
    for (topic, index) in partitions {
        let partition = ListOffsetsPartition::default()
            .with_partition_index(*index)
            .with_timestamp(timestamp);
        topics.entry(topic).or_default().push(partition);
    }
    let topics = topics.into_iter().map(|(name, partitions)| {
        ListOffsetsTopic::default()
            .with_name(topic_name(name))
            .with_partitions(partitions)
    });
    ListOffsetsRequest::default()
        .with_replica_id(NO_REPLICA)
        .with_topics(topics.collect())
        .with_timeout_ms(session::TIMEOUT_MS)
}

fn results(
    response: ListOffsetsResponse,
) -> impl Iterator<Item = (Partition, Result<i64, Exception>)> {
    response.topics.into_iter().flat_map(|topic| {
        let name = topic.name.to_string();
        topic.partitions.into_iter().map(move |partition| {
            let offset = Exception::check(partition.error_code, None).map(|()| partition.offset);
            ((name.clone(), partition.partition_index), offset)
        })
    })
}
