//! Lists, describes and deletes groups.

use std::collections::BTreeMap;

use kafka_protocol::messages::{
    ConsumerGroupDescribeRequest, DeleteGroupsRequest, DescribeGroupsRequest, GroupId,
    ListGroupsRequest, ListGroupsResponse, ShareGroupDescribeRequest,
    consumer_group_describe_response as consumer, describe_groups_response as classic,
    share_group_describe_response as share,
};

use super::client::{Admin, CodeOf, Key};
use super::outcome::{Outcome, check, first_error, only, outcome, refused, separate};
use super::partitions::{Partition, sorted};
use super::transport::Transport;
use barnabas_client::names::string;
use barnabas_client::{Callable, ClientError, Target, UpToKafka41};
use barnabas_protocol::error::ErrorCode;
use barnabas_protocol::subscription::{Assignment, PROTOCOL_TYPE};

/// OffsetCommit and OffsetFetch have topic names up to this version, and ids later. The other
/// requests about groups have no newer version.
pub(crate) const NEWEST_WITH_NAMES: i16 = 9;

/// Selects groups by their states and types. An empty list selects all.
#[derive(Clone, Copy, Debug, Default)]
pub struct GroupFilter<'a> {
    pub states: &'a [&'a str],
    pub types: &'a [&'a str],
}

#[derive(Clone, Debug)]
pub struct ListedGroup {
    pub id: String,
    /// The type in any case, such as `share`; empty before Kafka 3.8.
    pub kind: String,
    /// Empty for a group that has only committed offsets.
    pub protocol_type: String,
    pub state: String,
}

/// A group with its members.
#[derive(Clone, Debug)]
pub struct Group {
    pub id: String,
    pub protocol_type: String,
    pub state: String,
    pub assignor: String,
    /// Classic groups have no epochs.
    pub epochs: Option<Epochs>,
    pub members: Vec<Member>,
}

/// The epochs of a group and of its target assignment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Epochs {
    pub group: i32,
    pub target_assignment: i32,
}

#[derive(Clone, Debug, Default)]
pub struct Member {
    pub id: String,
    /// Empty for a dynamic member.
    pub instance_id: String,
    pub client_id: String,
    pub host: String,
    /// The partitions, sorted.
    pub assignment: Vec<Partition>,
    pub target_assignment: Vec<Partition>,
    /// `None` in a classic group.
    pub epoch: Option<i32>,
    /// Whether a member of a consumer group has the consumer protocol; `None` if it is not known.
    pub is_upgraded: Option<bool>,
}

impl<T: Transport> Admin<T> {
    /// The groups of all brokers, sorted by id. A client without Describe on the cluster gets only
    /// those that it may describe.
    pub async fn list_groups(
        &mut self,
        filter: GroupFilter<'_>,
    ) -> Result<Vec<ListedGroup>, ClientError> {
        let mut request = ListGroupsRequest::default()
            .with_states_filter(filter.states.iter().map(|it| string(it)).collect())
            .with_types_filter(filter.types.iter().map(|it| string(it)).collect());
        let responses = match self.call_all(&request, |it| it.error_code).await {
            // Brokers before Kafka 3.8 have no filter for types, and only classic groups.
            Err(error) if error.is_unsupported() && filter.types.contains(&"Classic") => {
                request.types_filter.clear();
                self.call_all(&request, |it| it.error_code).await?
            }
            responses => responses?,
        };
        let is_selected = |group: &ListedGroup| {
            let mut types = filter.types.iter();
            filter.types.is_empty()
                || group.kind.is_empty()
                || types.any(|it| it.eq_ignore_ascii_case(&group.kind))
        };
        // A group that moves meanwhile is listed by two brokers.
        let mut groups = BTreeMap::new();
        for (_, response) in responses {
            check(response.error_code, None)?;
            let selected = listed_groups(&response).into_iter().filter(is_selected);
            groups.extend(selected.map(|group| (group.id.clone(), group)));
        }
        Ok(groups.into_values().collect())
    }

    /// The groups that one broker coordinates, with an error if the list may be incomplete.
    pub async fn list_groups_at(
        &mut self,
        broker: Target,
    ) -> Result<(Vec<ListedGroup>, Outcome), ClientError> {
        let response = self.ask(broker, &ListGroupsRequest::default()).await?;
        Ok((listed_groups(&response), outcome(response.error_code, None)))
    }

    /// The id of the broker that coordinates a group.
    pub async fn group_coordinator(&mut self, id: &str) -> Result<i32, ClientError> {
        self.find_coordinator(Key::Group(id)).await
    }

    /// Describes a group of the consumer protocol, or a classic group of any protocol type.
    pub async fn describe_group(&mut self, id: &str) -> Result<Group, ClientError> {
        let request = ConsumerGroupDescribeRequest::default().with_group_ids(vec![group_id(id)]);
        let called = self.call_group(id, &request, |it| {
            first_error(it.groups.iter().map(|it| it.error_code))
        });
        let described = called.await.and_then(|response| {
            let group = only(response.groups)?;
            check(group.error_code, group.error_message.as_deref())?;
            Ok(consumer_group(&group))
        });
        let may_be_classic = [ErrorCode::GroupIdNotFound, ErrorCode::UnsupportedVersion];
        match separate(described) {
            Ok(Err(refusal)) if may_be_classic.contains(&refusal.code) => {}
            Err(error) if error.is_unsupported() => {}
            ended => return ended?.map_err(refused),
        }
        let request = DescribeGroupsRequest::default().with_groups(vec![group_id(id)]);
        let called = self.call_group(id, &request, |it| {
            first_error(it.groups.iter().map(|it| it.error_code))
        });
        let group = only(called.await?.groups)?;
        check(group.error_code, group.error_message.as_deref())?;
        Ok(classic_group(&group))
    }

    pub async fn describe_share_group(&mut self, id: &str) -> Result<Group, ClientError> {
        let request = ShareGroupDescribeRequest::default().with_group_ids(vec![group_id(id)]);
        let called = self.call_group(id, &request, |it| {
            first_error(it.groups.iter().map(|it| it.error_code))
        });
        let group = only(called.await?.groups)?;
        check(group.error_code, group.error_message.as_deref())?;
        Ok(share_group(&group))
    }

    /// Deletes a group of any type that has no members.
    pub async fn delete_group(&mut self, id: &str) -> Result<(), ClientError> {
        let request = DeleteGroupsRequest::default().with_groups_names(vec![group_id(id)]);
        let request = UpToKafka41(request);
        let called = self.call_group(id, &request, |it| {
            first_error(it.results.iter().map(|it| it.error_code))
        });
        check(only(called.await?.results)?.error_code, None)
    }

    /// Sends a request to the coordinator of a group.
    pub(crate) async fn call_group<R: Callable>(
        &mut self,
        id: &str,
        request: &R,
        code_of: CodeOf<R::Response>,
    ) -> Result<R::Response, ClientError> {
        let called = self.call_coordinator(Key::Group(id), request, NEWEST_WITH_NAMES, code_of);
        Ok(called.await?.1)
    }
}

pub(crate) fn group_id(id: &str) -> GroupId {
    GroupId(string(id))
}

fn listed_groups(response: &ListGroupsResponse) -> Vec<ListedGroup> {
    let groups = response.groups.iter().map(|it| ListedGroup {
        id: it.group_id.to_string(),
        kind: it.group_type.to_string(),
        protocol_type: it.protocol_type.to_string(),
        state: it.group_state.to_string(),
    });
    groups.collect()
}

fn consumer_group(group: &consumer::DescribedGroup) -> Group {
    let partitions = |assignment: &consumer::Assignment| {
        let topics = assignment.topic_partitions.iter();
        sorted(topics.map(|it| (it.topic_name.as_str(), &it.partitions[..])))
    };
    let members = group.members.iter().map(|member| Member {
        id: member.member_id.to_string(),
        instance_id: member.instance_id.as_deref().unwrap_or("").to_owned(),
        client_id: member.client_id.to_string(),
        host: member.client_host.to_string(),
        assignment: partitions(&member.assignment),
        target_assignment: partitions(&member.target_assignment),
        epoch: Some(member.member_epoch),
        is_upgraded: (member.member_type != -1).then_some(member.member_type == 1),
    });
    Group {
        id: group.group_id.to_string(),
        protocol_type: PROTOCOL_TYPE.to_owned(),
        state: group.group_state.to_string(),
        assignor: group.assignor_name.to_string(),
        epochs: Some(Epochs {
            group: group.group_epoch,
            target_assignment: group.assignment_epoch,
        }),
        members: members.collect(),
    }
}

fn classic_group(group: &classic::DescribedGroup) -> Group {
    // Other protocols have other assignments.
    let has_consumers = ["", PROTOCOL_TYPE].contains(&group.protocol_type.as_str());
    let members = group.members.iter().map(|member| {
        let assignment = has_consumers.then(|| Assignment::decode(&member.member_assignment));
        let assignment = assignment.map(|it| it.unwrap_or_default());
        let topics = assignment.iter().flat_map(|it| &it.assigned_partitions);
        Member {
            id: member.member_id.to_string(),
            instance_id: member.group_instance_id.as_deref().unwrap_or("").to_owned(),
            client_id: member.client_id.to_string(),
            host: member.client_host.to_string(),
            assignment: sorted(topics.map(|it| (&*it.topic, &it.partitions[..]))),
            ..Member::default()
        }
    });
    Group {
        id: group.group_id.to_string(),
        protocol_type: group.protocol_type.to_string(),
        state: group.group_state.to_string(),
        assignor: group.protocol_data.to_string(),
        epochs: None,
        members: members.collect(),
    }
}

fn share_group(group: &share::DescribedGroup) -> Group {
    let members = group.members.iter().map(|member| {
        let topics = member.assignment.topic_partitions.iter();
        Member {
            id: member.member_id.to_string(),
            client_id: member.client_id.to_string(),
            host: member.client_host.to_string(),
            assignment: sorted(topics.map(|it| (it.topic_name.as_str(), &it.partitions[..]))),
            epoch: Some(member.member_epoch),
            ..Member::default()
        }
    });
    Group {
        id: group.group_id.to_string(),
        protocol_type: "share".to_owned(),
        state: group.group_state.to_string(),
        assignor: group.assignor_name.to_string(),
        epochs: Some(Epochs {
            group: group.group_epoch,
            target_assignment: group.assignment_epoch,
        }),
        members: members.collect(),
    }
}
