//! Asks brokers for groups, their members and offsets, and changes offsets.

use std::collections::BTreeMap;

use kafka_protocol::messages::consumer_group_describe_response::{
    Assignment as DescribedAssignment, DescribedGroup,
};
use kafka_protocol::messages::describe_groups_response::DescribedGroup as ClassicGroup;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::{
    ConsumerGroupDescribeRequest, DescribeGroupsRequest, GroupId, ListGroupsRequest,
    ListGroupsResponse, OffsetCommitRequest, OffsetFetchRequest,
};
use kafka_protocol::protocol::StrBytes;

use super::super::names::{string, topic_name};
use super::super::offsets::Partition;
use barnabas_client::Callable;
use barnabas_client::{Cluster, NextOffset, Target};
use barnabas_command::exception::Exception;
use barnabas_protocol::error::ErrorCode;
use barnabas_protocol::subscription::{Assignment, PROTOCOL_TYPE};

/// OffsetCommit and OffsetFetch have topic names up to this version, and ids later. The other
/// requests here have no newer version.
const NEWEST_WITH_NAMES: i16 = 9;

/// The types and the states of groups of consumers, in the order of Kafka's messages.
pub(super) const GROUP_TYPES: [&str; 2] = ["Consumer", "Classic"];
pub(super) const STATES: [&str; 7] = [
    "Dead",
    "PreparingRebalance",
    "Assigning",
    "Empty",
    "Reconciling",
    "CompletingRebalance",
    "Stable",
];

/// The name of a type or state that this tool does not know.
const UNKNOWN: &str = "Unknown";

/// A group in a list.
pub(super) struct ListedGroup {
    pub(super) id: String,
    pub(super) kind: &'static str,
    pub(super) state: &'static str,
}

/// A group with its members.
pub(super) struct Group {
    pub(super) id: String,
    pub(super) state: &'static str,
    pub(super) assignor: String,
    /// The epochs of the group and of its target assignment. Classic groups have none.
    pub(super) epochs: Option<(i32, i32)>,
    pub(super) members: Vec<Member>,
}

pub(super) struct Member {
    pub(super) id: String,
    /// Empty for a dynamic member.
    pub(super) instance_id: String,
    pub(super) client_id: String,
    pub(super) host: String,
    pub(super) assignment: Vec<Partition>,
    pub(super) target_assignment: Vec<Partition>,
    /// `None` in a classic group.
    pub(super) epoch: Option<i32>,
    /// Whether a member of a consumer group has the consumer protocol; `None` if it is not known.
    pub(super) is_upgraded: Option<bool>,
}

pub(crate) fn group_id(id: &str) -> GroupId {
    GroupId(string(id))
}

fn known_name(name: &str, known: &[&'static str]) -> &'static str {
    let mut known = known.iter().copied();
    let found = known.find(|known| known.eq_ignore_ascii_case(name));
    found.unwrap_or(UNKNOWN)
}

fn is_temporary(code: i16) -> bool {
    matches!(
        ErrorCode::from_code(code),
        Some(
            ErrorCode::NotCoordinator
                | ErrorCode::CoordinatorNotAvailable
                | ErrorCode::CoordinatorLoadInProgress
        )
    )
}

/// Sends a request to the coordinator of a group. Repeats it while the error code that `code_of`
/// finds in the response says that the coordinator is loading or has moved, or while it is
/// unreachable.
pub(crate) async fn call_coordinator<R: Callable>(
    cluster: &mut Cluster,
    group_id: &str,
    request: &R,
    code_of: impl Fn(&R::Response) -> i16,
) -> Result<R::Response, Exception> {
    let mut retries = cluster.retries();
    loop {
        let coordinator = cluster.group_coordinator(group_id).await?;
        let coordinator = coordinator.map_err(|code| no_coordinator(group_id, code))?;
        let target = Target::Broker(coordinator);
        let called = cluster.call_once(target, request, NEWEST_WITH_NAMES).await;
        let may_pass = match &called {
            Ok(response) => is_temporary(code_of(response)),
            Err(error) => error.is_unreachable(),
        };
        if !may_pass || !retries.wait().await {
            return Ok(called?);
        }
        // The next coordinator may be a broker that has joined since, or has another address.
        cluster.metadata(Some(&[])).await?;
    }
}

/// The exception for an error of FindCoordinator (CoordinatorStrategy).
fn no_coordinator(group_id: &str, code: ErrorCode) -> Exception {
    let message = (code == ErrorCode::GroupAuthorizationFailed).then(|| {
        format!(
            "FindCoordinator request for groupId `CoordinatorKey(idValue='{group_id}', type=GROUP)` \
             failed due to authorization failure"
        )
    });
    Exception::from_code(code.code(), message.as_deref())
}

/// The groups of consumers on all brokers that have one of the states and types, sorted by id. An
/// empty list selects all.
pub(super) async fn list_groups(
    cluster: &mut Cluster,
    states: &[&str],
    types: &[&str],
) -> Result<Vec<ListedGroup>, Exception> {
    let strings = |names: &[&str]| names.iter().map(|name| string(name)).collect::<Vec<_>>();
    let request = ListGroupsRequest::default()
        .with_states_filter(strings(states))
        .with_types_filter(strings(types));
    let mut groups = BTreeMap::new();
    for response in list_groups_of_all_brokers(cluster, request).await? {
        for group in response.groups {
            // A group that has only committed offsets has no protocol type.
            let protocol_type = group.protocol_type.as_str();
            if protocol_type.is_empty() || protocol_type == PROTOCOL_TYPE {
                let listed = ListedGroup {
                    id: group.group_id.to_string(),
                    kind: known_name(&group.group_type, &GROUP_TYPES),
                    state: known_name(&group.group_state, &STATES),
                };
                groups.insert(listed.id.clone(), listed);
            }
        }
    }
    Ok(groups.into_values().collect())
}

/// The response of each broker. Waits while a coordinator is loading.
pub(crate) async fn list_groups_of_all_brokers(
    cluster: &mut Cluster,
    mut request: ListGroupsRequest,
) -> Result<Vec<ListGroupsResponse>, Exception> {
    let types = request.types_filter.clone();
    let mut retries = cluster.retries();
    loop {
        let mut responses = match cluster.call_all(&request).await {
            Ok(responses) => responses,
            // Brokers before Kafka 3.8 have no filter for types, and only classic groups.
            Err(error)
                if error.is_unsupported() && request.types_filter.contains(&string("Classic")) =>
            {
                request.types_filter.clear();
                continue;
            }
            Err(error) => return Err(error.into()),
        };
        let is_loading = responses.iter().any(|it| is_temporary(it.error_code));
        if is_loading && retries.wait().await {
            continue;
        }
        for response in &mut responses {
            Exception::check(response.error_code, None)?;
            if request.types_filter != types {
                response.groups.retain(|group| {
                    let kind = &group.group_type;
                    kind.is_empty() || types.iter().any(|it| it.eq_ignore_ascii_case(kind))
                });
            }
        }
        return Ok(responses);
    }
}

/// Describes a group with ConsumerGroupDescribe, or with DescribeGroups if it is a classic group.
pub(super) async fn describe_group(cluster: &mut Cluster, id: &str) -> Result<Group, Exception> {
    let request = ConsumerGroupDescribeRequest::default().with_group_ids(vec![group_id(id)]);
    let described = call_coordinator(cluster, id, &request, |response| {
        response.groups.first().map_or(0, |group| group.error_code)
    });
    let described = described.await.and_then(|response| {
        let group = response.groups.into_iter().next().unwrap_or_default();
        Exception::check(group.error_code, group.error_message.as_deref())?;
        Ok(consumer_group(group))
    });
    match described {
        Err(error)
            if error.is(ErrorCode::GroupIdNotFound) || error.is(ErrorCode::UnsupportedVersion) => {}
        ended => return ended,
    }
    let request = DescribeGroupsRequest::default().with_groups(vec![group_id(id)]);
    let response = call_coordinator(cluster, id, &request, |response| {
        response.groups.first().map_or(0, |group| group.error_code)
    });
    let group = response.await?.groups.into_iter().next();
    let group = group.unwrap_or_default();
    Exception::check(group.error_code, group.error_message.as_deref())?;
    classic_group(&group)
}

fn consumer_group(group: DescribedGroup) -> Group {
    let members = group.members.into_iter().map(|member| Member {
        id: member.member_id.to_string(),
        instance_id: optional_text(member.instance_id.as_ref()),
        client_id: member.client_id.to_string(),
        host: member.client_host.to_string(),
        assignment: partitions(&member.assignment),
        target_assignment: partitions(&member.target_assignment),
        epoch: Some(member.member_epoch),
        is_upgraded: match member.member_type {
            -1 => None,
            member_type => Some(member_type == 1),
        },
    });
    Group {
        id: group.group_id.to_string(),
        state: known_name(&group.group_state, &STATES),
        assignor: group.assignor_name.to_string(),
        epochs: Some((group.group_epoch, group.assignment_epoch)),
        members: members.collect(),
    }
}

fn classic_group(group: &ClassicGroup) -> Result<Group, Exception> {
    let (id, protocol_type) = (group.group_id.as_str(), group.protocol_type.as_str());
    if !protocol_type.is_empty() && protocol_type != PROTOCOL_TYPE {
        return Err(Exception::illegal_argument(format!(
            "GroupId {id} is not a consumer group ({protocol_type})."
        )));
    }
    let members = group.members.iter().map(|member| {
        let assignment = Assignment::decode(&member.member_assignment).unwrap_or_default();
        let topics = assignment.assigned_partitions.into_iter();
        Member {
            id: member.member_id.to_string(),
            instance_id: optional_text(member.group_instance_id.as_ref()),
            client_id: member.client_id.to_string(),
            host: member.client_host.to_string(),
            assignment: sorted(topics.map(|one| (one.topic.to_string(), one.partitions))),
            target_assignment: Vec::new(),
            epoch: None,
            is_upgraded: None,
        }
    });
    Ok(Group {
        id: id.to_owned(),
        state: known_name(&group.group_state, &STATES),
        assignor: group.protocol_data.to_string(),
        epochs: None,
        members: members.collect(),
    })
}

fn optional_text(text: Option<&StrBytes>) -> String {
    text.map(|text| text.to_string()).unwrap_or_default()
}

fn partitions(assignment: &DescribedAssignment) -> Vec<Partition> {
    let topics = assignment.topic_partitions.iter();
    sorted(topics.map(|topic| (topic.topic_name.to_string(), topic.partitions.clone())))
}

pub(crate) fn sorted(topics: impl Iterator<Item = (String, Vec<i32>)>) -> Vec<Partition> {
    let partitions = topics.flat_map(|(topic, indexes)| {
        let indexes = indexes.into_iter();
        indexes.map(move |index| (topic.clone(), index))
    });
    let mut partitions: Vec<Partition> = partitions.collect();
    partitions.sort();
    partitions
}

/// All committed offsets of a group.
pub(super) async fn committed_offsets(
    cluster: &mut Cluster,
    id: &str,
) -> Result<BTreeMap<Partition, NextOffset>, Exception> {
    let group = OffsetFetchRequestGroup::default()
        .with_group_id(group_id(id))
        .with_topics(None);
    let request = OffsetFetchRequest::default().with_groups(vec![group]);
    let response = call_coordinator(cluster, id, &request, |response| {
        response.groups.first().map_or(0, |group| group.error_code)
    });
    let group = response.await?.groups.into_iter().next();
    let group = group.unwrap_or_default();
    Exception::check(group.error_code, None)?;
    let mut offsets = BTreeMap::new();
    for topic in group.topics {
        for partition in topic.partitions {
            let epoch = partition.committed_leader_epoch;
            let committed = NextOffset::new(partition.committed_offset, epoch);
            if let Some(committed) = committed.filter(|_| partition.error_code == 0) {
                let key = (topic.name.to_string(), partition.partition_index);
                offsets.insert(key, committed);
            }
        }
    }
    Ok(offsets)
}

/// Commits offsets for a group without members.
pub(super) async fn commit_offsets(
    cluster: &mut Cluster,
    id: &str,
    offsets: &BTreeMap<Partition, i64>,
) -> Result<(), Exception> {
    let mut topics: BTreeMap<&str, Vec<OffsetCommitRequestPartition>> = BTreeMap::new();
    for ((topic, index), offset) in offsets {
        let partition = OffsetCommitRequestPartition::default()
            .with_partition_index(*index)
            .with_committed_offset(*offset)
            .with_committed_metadata(Some(StrBytes::default()));
        topics.entry(topic).or_default().push(partition);
    }
    let topics = topics.into_iter().map(|(name, partitions)| {
        OffsetCommitRequestTopic::default()
            .with_name(topic_name(name))
            .with_partitions(partitions)
    });
    let request = OffsetCommitRequest::default()
        .with_group_id(group_id(id))
        .with_topics(topics.collect());
    let response = call_coordinator(cluster, id, &request, |response| {
        let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        let failed = partitions.find(|partition| partition.error_code != 0);
        failed.map_or(0, |partition| partition.error_code)
    });
    let response = response.await?;
    let results = response.topics.iter().flat_map(|topic| {
        let partitions = topic.partitions.iter();
        partitions.map(|partition| (&topic.name, partition.partition_index, partition.error_code))
    });
    let failed: Vec<_> = results.filter(|(_, _, code)| *code != 0).collect();
    let Some((_, _, code)) = failed.first() else {
        return Ok(());
    };
    let partitions = failed
        .iter()
        .map(|(topic, index, _)| format!("{}-{index}", topic.as_str()));
    let message = format!(
        "Failed altering consumer group offsets for the following partitions: [{}]",
        partitions.collect::<Vec<_>>().join(", ")
    );
    Err(Exception::from_code(*code, Some(&message)))
}
