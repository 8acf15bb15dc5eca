//! A member of a consumer group with the classic protocol: joins, assigns partitions if it leads the
//! group, sends heartbeats and commits offsets.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    GroupId, HeartbeatRequest, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest,
    OffsetCommitRequest, OffsetFetchRequest, SyncGroupRequest, TopicName,
};
use kafka_protocol::protocol::StrBytes;
use regex_lite::Regex;

use super::cluster::Cluster;
use super::consumer::{NextOffset, PartitionKey};
use super::group_coordinator::{GroupCoordinator, GroupError};
use barnabas_base::order::{CollectTree, OrderBy};
use barnabas_os::clock;
use barnabas_protocol::error::ErrorCode;
use barnabas_protocol::subscription::{
    Assignment, NamedPartitions, PROTOCOL_TYPE, Subscription as MemberSubscription,
};

/// The assignor, which each member of a group must support. It is the first one of Java's consumer.
const ASSIGNOR: &str = "range";

/// OffsetCommit and OffsetFetch have topic names up to this version, and ids later.
const NEWEST_WITH_NAMES: i16 = 9;

const BACKOFF: Duration = Duration::from_millis(100);

/// The intervals at which the topics are checked for new partitions, and a missing topic for its
/// creation.
const METADATA_INTERVAL: Duration = Duration::from_secs(300);
const MISSING_TOPIC_INTERVAL: Duration = Duration::from_millis(500);

/// The topics that a member reads.
#[derive(Clone, Debug)]
pub enum Subscription {
    Topic(String),
    Pattern(Regex),
}

/// A group and the time limits of its member.
#[derive(Clone, Debug)]
pub struct GroupOptions {
    pub group_id: String,
    pub instance_id: Option<String>,
    pub session_timeout_ms: i32,
    pub rebalance_timeout_ms: i32,
    pub heartbeat_interval: Duration,
}

/// The number of partitions of each topic.
type PartitionCounts = BTreeMap<String, i32>;

#[derive(Debug)]
pub struct GroupMember {
    options: GroupOptions,
    subscription: Subscription,
    coordinator: GroupCoordinator,
    member_id: StrBytes,
    /// The generation of the group; `None` while the member must join.
    generation: Option<i32>,
    partition_counts: PartitionCounts,
    next_heartbeat: Instant,
    next_metadata_check: Instant,
}

impl GroupMember {
    pub fn new(options: GroupOptions, subscription: Subscription) -> Self {
        let now = clock::now();
        // JoinGroup waits for all members, for at most the rebalance timeout.
        let wait_ms = u64::try_from(options.rebalance_timeout_ms).unwrap_or_default();
        let timeout = Duration::from_millis(wait_ms) + Duration::from_secs(5);
        Self {
            coordinator: GroupCoordinator::new(options.group_id.clone(), Some(timeout)),
            options,
            subscription,
            member_id: StrBytes::default(),
            generation: None,
            partition_counts: PartitionCounts::new(),
            next_heartbeat: now,
            next_metadata_check: now,
        }
    }

    /// Keeps the membership alive. Returns whether the member must call [`Self::join`].
    pub async fn must_join(&mut self, cluster: &mut Cluster) -> Result<bool, GroupError> {
        if self.generation.is_none() {
            return Ok(true);
        }
        if clock::now() >= self.next_metadata_check {
            let counts = self.count_partitions(cluster).await?;
            if counts != self.partition_counts {
                self.generation = None;
                return Ok(true);
            }
        }
        if clock::now() >= self.next_heartbeat {
            self.send_heartbeat(cluster).await?;
        }
        Ok(self.generation.is_none())
    }

    async fn send_heartbeat(&mut self, cluster: &mut Cluster) -> Result<(), GroupError> {
        self.next_heartbeat = clock::now() + self.options.heartbeat_interval;
        let request = HeartbeatRequest::default()
            .with_group_id(self.group_id())
            .with_generation_id(self.generation.unwrap_or(-1))
            .with_member_id(self.member_id.clone())
            .with_group_instance_id(self.instance_id());
        let code = self
            .coordinator
            .call(cluster, &request, i16::MAX)
            .await?
            .error_code;
        self.check(code)
    }

    /// Joins the group and returns the assigned partitions. Waits for the other members.
    pub async fn join(&mut self, cluster: &mut Cluster) -> Result<Vec<PartitionKey>, GroupError> {
        loop {
            self.partition_counts = self.count_partitions(cluster).await?;
            let joined = self.send_join(cluster).await?;
            if joined.error_code == ErrorCode::MemberIdRequired.code() {
                self.member_id = joined.member_id;
                continue;
            }
            if joined.error_code != 0 {
                self.check(joined.error_code)?;
                clock::sleep(BACKOFF).await;
                continue;
            }
            self.member_id = joined.member_id.clone();
            let assignments = match joined.leader == joined.member_id && !joined.skip_assignment {
                true => self.assign(cluster, &joined).await?,
                false => Vec::new(),
            };
            let request = SyncGroupRequest::default()
                .with_group_id(self.group_id())
                .with_generation_id(joined.generation_id)
                .with_member_id(self.member_id.clone())
                .with_group_instance_id(self.instance_id())
                .with_protocol_type(Some(StrBytes::from_static_str(PROTOCOL_TYPE)))
                .with_protocol_name(Some(StrBytes::from_static_str(ASSIGNOR)))
                .with_assignments(assignments);
            let synced = self.coordinator.call(cluster, &request, i16::MAX).await?;
            if synced.error_code != 0 {
                self.check(synced.error_code)?;
                continue;
            }
            self.generation = Some(joined.generation_id);
            self.next_heartbeat = clock::now() + self.options.heartbeat_interval;
            let assignment = Assignment::decode(&synced.assignment).unwrap_or_default();
            let topics = assignment.assigned_partitions.into_iter();
            let partitions = topics.flat_map(|topic| {
                let name = topic.topic.to_string();
                topic
                    .partitions
                    .into_iter()
                    .map(move |index| (name.clone(), index))
            });
            return Ok(partitions.collect());
        }
    }

    async fn send_join(&mut self, cluster: &mut Cluster) -> Result<JoinGroupResponse, GroupError> {
        let topics = self
            .partition_counts
            .keys()
            .map(|name| Arc::from(name.as_str()));
        let mut topics: Vec<Arc<str>> = topics.collect();
        // A topic that does not exist yet belongs to the subscription, too.
        if let Subscription::Topic(name) = &self.subscription
            && topics.is_empty()
        {
            topics.push(Arc::from(name.as_str()));
        }
        let subscription = MemberSubscription {
            topics,
            generation_id: -1,
            ..MemberSubscription::default()
        };
        let protocol = JoinGroupRequestProtocol::default()
            .with_name(StrBytes::from_static_str(ASSIGNOR))
            .with_metadata(Bytes::from(subscription.encode()));
        let request = JoinGroupRequest::default()
            .with_group_id(self.group_id())
            .with_session_timeout_ms(self.options.session_timeout_ms)
            .with_rebalance_timeout_ms(self.options.rebalance_timeout_ms)
            .with_member_id(self.member_id.clone())
            .with_group_instance_id(self.instance_id())
            .with_protocol_type(StrBytes::from_static_str(PROTOCOL_TYPE))
            .with_protocols(vec![protocol]);
        self.coordinator.call(cluster, &request, i16::MAX).await
    }

    /// Assigns the partitions of the subscribed topics to the members of the group.
    async fn assign(
        &self,
        cluster: &mut Cluster,
        joined: &JoinGroupResponse,
    ) -> Result<Vec<SyncGroupRequestAssignment>, GroupError> {
        let mut members = Vec::new();
        for member in &joined.members {
            let subscription = MemberSubscription::decode(&member.metadata);
            members.push(Member {
                // Static members come first, in the order of their instance ids.
                order: match &member.group_instance_id {
                    Some(instance_id) => (false, instance_id.to_string()),
                    None => (true, member.member_id.to_string()),
                },
                id: member.member_id.clone(),
                topics: subscription
                    .map(|(_, read)| read.topics)
                    .unwrap_or_default(),
            });
        }
        let topics: BTreeSet<Arc<str>> = members
            .iter()
            .flat_map(|one| one.topics.clone())
            .collect_tree();
        let names: Vec<&str> = topics.iter().map(|name| &**name).collect();
        let metadata = cluster.metadata(Some(&names)).await?;
        let counts = partition_counts(&metadata);
        let assignments = assign_ranges(&members, &counts).into_iter();
        let encoded = assignments.map(|(member_id, assigned_partitions)| {
            let assignment = Assignment {
                assigned_partitions,
                user_data: None,
            };
            SyncGroupRequestAssignment::default()
                .with_member_id(member_id)
                .with_assignment(Bytes::from(assignment.encode(0)))
        });
        Ok(encoded.collect())
    }

    /// The committed offsets of partitions; `None` for those without one.
    pub async fn committed_offsets(
        &mut self,
        cluster: &mut Cluster,
        partitions: &[PartitionKey],
    ) -> Result<BTreeMap<PartitionKey, Option<NextOffset>>, GroupError> {
        let mut offsets: BTreeMap<PartitionKey, Option<NextOffset>> = partitions
            .iter()
            .map(|key| (key.clone(), None))
            .collect_tree();
        let mut topics: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
        for (topic, index) in partitions {
            topics.entry(topic).or_default().push(*index);
        }
        let topics = topics.into_iter().map(|(name, indexes)| {
            OffsetFetchRequestTopics::default()
                .with_name(TopicName(StrBytes::from_string(name.to_owned())))
                .with_partition_indexes(indexes)
        });
        let group = OffsetFetchRequestGroup::default()
            .with_group_id(self.group_id())
            .with_topics(Some(topics.collect()));
        let request = OffsetFetchRequest::default()
            .with_groups(vec![group])
            .with_require_stable(true);
        loop {
            let response = self
                .coordinator
                .call(cluster, &request, NEWEST_WITH_NAMES)
                .await?;
            let Some(group) = response.groups.first() else {
                return Ok(offsets);
            };
            let partitions = group.topics.iter().flat_map(|topic| &topic.partitions);
            let codes = partitions.map(|partition| partition.error_code);
            let code = std::iter::once(group.error_code)
                .chain(codes)
                .find(|code| *code != 0);
            // Offsets of an open transaction are known when it has ended.
            if code == Some(ErrorCode::UnstableOffsetCommit.code()) {
                clock::sleep(BACKOFF).await;
                continue;
            }
            if let Some(code) = code {
                self.check(code)?;
                clock::sleep(BACKOFF).await;
                continue;
            }
            for topic in &group.topics {
                for partition in &topic.partitions {
                    let key = (topic.name.to_string(), partition.partition_index);
                    let epoch = partition.committed_leader_epoch;
                    offsets.insert(key, NextOffset::new(partition.committed_offset, epoch));
                }
            }
            return Ok(offsets);
        }
    }

    /// Commits the next offsets to read.
    pub async fn commit(
        &mut self,
        cluster: &mut Cluster,
        offsets: &BTreeMap<PartitionKey, NextOffset>,
    ) -> Result<(), GroupError> {
        let Some(generation) = self.generation.filter(|_| !offsets.is_empty()) else {
            return Ok(());
        };
        let mut topics: BTreeMap<&str, Vec<OffsetCommitRequestPartition>> = BTreeMap::new();
        for ((topic, index), next) in offsets {
            let partition = OffsetCommitRequestPartition::default()
                .with_partition_index(*index)
                .with_committed_offset(next.offset)
                .with_committed_leader_epoch(next.leader_epoch.unwrap_or(-1))
                .with_committed_metadata(Some(StrBytes::default()));
            topics.entry(topic).or_default().push(partition);
        }
        let topics = topics.into_iter().map(|(name, partitions)| {
            OffsetCommitRequestTopic::default()
                .with_name(TopicName(StrBytes::from_string(name.to_owned())))
                .with_partitions(partitions)
        });
        let request = OffsetCommitRequest::default()
            .with_group_id(self.group_id())
            .with_generation_id_or_member_epoch(generation)
            .with_member_id(self.member_id.clone())
            .with_group_instance_id(self.instance_id())
            .with_topics(topics.collect());
        let response = self
            .coordinator
            .call(cluster, &request, NEWEST_WITH_NAMES)
            .await?;
        let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        let failed = partitions.find(|partition| partition.error_code != 0);
        failed.map_or(Ok(()), |partition| self.check(partition.error_code))
    }

    /// Leaves the group, so that its other members take over at once. Static members stay.
    pub async fn leave(&mut self, cluster: &mut Cluster) -> Result<(), GroupError> {
        if self.member_id.is_empty() || self.options.instance_id.is_some() {
            return Ok(());
        }
        let member = MemberIdentity::default()
            .with_member_id(self.member_id.clone())
            .with_reason(Some(StrBytes::from_static_str(
                "the consumer is being closed",
            )));
        let request = LeaveGroupRequest::default()
            .with_group_id(self.group_id())
            .with_members(vec![member]);
        self.coordinator
            .call(cluster, &request, i16::MAX)
            .await
            .map(|_| ())
    }

    pub fn group_id(&self) -> GroupId {
        GroupId(StrBytes::from_string(self.options.group_id.clone()))
    }

    fn instance_id(&self) -> Option<StrBytes> {
        self.options.instance_id.clone().map(StrBytes::from_string)
    }

    /// Decides what an error code means for the membership. Codes that end it are returned.
    fn check(&mut self, code: i16) -> Result<(), GroupError> {
        let code = ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError);
        if self.coordinator.forget_if_moved(code) {
            return Ok(());
        }
        let is_unknown = matches!(
            code,
            ErrorCode::UnknownMemberId | ErrorCode::IllegalGeneration
        );
        if is_unknown {
            self.generation = None;
            self.member_id = StrBytes::default();
        } else if code == ErrorCode::RebalanceInProgress {
            self.generation = None;
        } else if code != ErrorCode::None {
            return Err(GroupError::Refused(code));
        }
        Ok(())
    }

    /// The partitions of the subscribed topics that exist.
    async fn count_partitions(
        &mut self,
        cluster: &mut Cluster,
    ) -> Result<PartitionCounts, GroupError> {
        let counts = match &self.subscription {
            Subscription::Topic(name) => {
                // As Java's consumer, which lets the broker create the topic.
                let metadata = cluster.metadata_with(Some(&[name]), true).await?;
                let denied = ErrorCode::TopicAuthorizationFailed.code();
                if metadata.topics.iter().any(|it| it.error_code == denied) {
                    return Err(GroupError::HiddenTopic(name.to_string()));
                }
                partition_counts(&metadata)
            }
            Subscription::Pattern(pattern) => {
                let mut counts = partition_counts(&cluster.metadata(None).await?);
                counts.retain(|name, _| pattern.is_match(name) && !name.starts_with("__"));
                counts
            }
        };
        let interval = match counts.is_empty() {
            true => MISSING_TOPIC_INTERVAL,
            false => METADATA_INTERVAL,
        };
        self.next_metadata_check = clock::now() + interval;
        Ok(counts)
    }
}

fn partition_counts(metadata: &kafka_protocol::messages::MetadataResponse) -> PartitionCounts {
    let existing = metadata.topics.iter().filter(|topic| topic.error_code == 0);
    let counts = existing.filter_map(|topic| {
        let count = i32::try_from(topic.partitions.len()).ok()?;
        Some((topic.name.as_ref()?.to_string(), count))
    });
    counts.collect_tree()
}

/// A member of a group as its leader sees it.
struct Member {
    order: (bool, String),
    id: StrBytes,
    topics: Vec<Arc<str>>,
}

/// Gives each member a contiguous range of the partitions of each topic
/// (org.apache.kafka.clients.consumer.RangeAssignor).
fn assign_ranges(
    members: &[Member],
    counts: &PartitionCounts,
) -> HashMap<StrBytes, Vec<NamedPartitions>> {
    let mut sorted: Vec<&Member> = members.iter().collect();
    sorted.order_by(|one, other| one.order.cmp(&other.order));
    let mut assigned: HashMap<StrBytes, Vec<NamedPartitions>> = members
        .iter()
        .map(|member| (member.id.clone(), Vec::new()))
        .collect();
    for (topic, count) in counts {
        let subscribed = sorted
            .iter()
            .filter(|one| one.topics.iter().any(|name| **name == **topic));
        let subscribed: Vec<&&Member> = subscribed.collect();
        let members_count = i32::try_from(subscribed.len()).unwrap_or(i32::MAX);
        let mut start = 0;
        for (member, position) in subscribed.into_iter().zip(0..) {
            // The first members get one partition more if the division has a remainder.
            let length = count / members_count + i32::from(position < count % members_count);
            if length > 0 {
                assigned
                    .entry(member.id.clone())
                    .or_default()
                    .push(NamedPartitions {
                        topic: Arc::from(topic.as_str()),
                        partitions: (start..start + length).collect(),
                    });
            }
            start += length;
        }
    }
    assigned
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(id: &'static str, instance: Option<&str>, topics: &[&str]) -> Member {
        Member {
            order: match instance {
                Some(instance) => (false, instance.to_owned()),
                None => (true, id.to_owned()),
            },
            id: StrBytes::from_static_str(id),
            topics: topics.iter().map(|name| Arc::from(*name)).collect(),
        }
    }

    #[test]
    fn ranges_are_contiguous_and_the_first_members_get_the_remainder() {
        let members = [
            member("b", None, &["t", "u"]),
            member("a", None, &["t"]),
            member("z", Some("i"), &["t"]),
        ];
        let counts = PartitionCounts::from([("t".to_owned(), 5), ("u".to_owned(), 1)]);
        let assigned = assign_ranges(&members, &counts);
        let partitions = |id: &'static str| -> Vec<(String, Vec<i32>)> {
            let topics = assigned[&StrBytes::from_static_str(id)].iter();
            topics
                .map(|one| (one.topic.to_string(), one.partitions.clone()))
                .collect()
        };
        assert_eq!(partitions("z"), [("t".to_owned(), vec![0, 1])]);
        assert_eq!(partitions("a"), [("t".to_owned(), vec![2, 3])]);
        let both = [("t".to_owned(), vec![4]), ("u".to_owned(), vec![0])];
        assert_eq!(partitions("b"), both);
    }
}
