//! The start offsets of share groups (KIP-932). DescribeShareGroupOffsets: versions 0-1.
//! AlterShareGroupOffsets: version 0. DeleteShareGroupOffsets: version 0.
//!
//! - DescribeShareGroupOffsets: v1 the lag (KIP-1226)

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use kafka_protocol::messages::alter_share_group_offsets_response::{
    AlterShareGroupOffsetsResponsePartition as AlteredPartition,
    AlterShareGroupOffsetsResponseTopic as AlteredTopic,
};
use kafka_protocol::messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic as DeletedTopic;
use kafka_protocol::messages::describe_share_group_offsets_request::{
    DescribeShareGroupOffsetsRequestGroup as RequestedGroup,
    DescribeShareGroupOffsetsRequestTopic as RequestedTopic,
};
use kafka_protocol::messages::describe_share_group_offsets_response::{
    DescribeShareGroupOffsetsResponseGroup as DescribedGroup,
    DescribeShareGroupOffsetsResponsePartition as DescribedPartition,
    DescribeShareGroupOffsetsResponseTopic as DescribedTopic,
};
use kafka_protocol::messages::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, DeleteShareGroupOffsetsRequest,
    DeleteShareGroupOffsetsResponse, DescribeShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsResponse, TopicName,
};

use crate::table::AdminApis;
use barnabas_api_common::context::RequestContext;
use barnabas_api_common::serve::{Refuse, Reply};
use barnabas_api_common::text::{error_message, specific_error_message, to_arc_str, topic_name};
use barnabas_api_coordinators::groups::share::check_enabled;
use barnabas_base::TopicId;
use barnabas_coordinator::group::modern::assignment::Assignment;
use barnabas_coordinator::group::requests::{
    AlterShareOffsets, DeleteShareOffsets, ListSharePartitions,
};
use barnabas_coordinator::share_progress::{self, Progress};
use barnabas_coordinator::share_settings::check_id_length;
use barnabas_coordinator::share_state::requests::NO_START_OFFSET;
use barnabas_metadata::image::topics::Topic;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_security::acl::{Operation, Resource};
use barnabas_security::audit::Change;

impl Refuse<AdminApis> for DescribeShareGroupOffsetsRequest {
    type Response = DescribeShareGroupOffsetsResponse;

    fn refuse(&self, _version: i16, refusal: &Refusal) -> Self::Response {
        let groups = self.groups.iter().map(|it| refused_group(it, refusal));
        DescribeShareGroupOffsetsResponse::default().with_groups(groups.collect())
    }
}

fn refused_group(group: &RequestedGroup, refusal: &Refusal) -> DescribedGroup {
    DescribedGroup::default()
        .with_group_id(group.group_id.clone())
        .with_error_code(refusal.code.code())
        .with_error_message(specific_error_message(refusal))
}

/// Returns start offsets and lags. Any broker can do that for named partitions.
pub(crate) async fn describe(
    ctx: RequestContext,
    request: Arc<DescribeShareGroupOffsetsRequest>,
) -> Result<Reply<DescribeShareGroupOffsetsResponse>, Refusal> {
    check_enabled(&ctx)?;
    // A few bytes can ask for all partitions of a group, so such an entry is answered only once.
    let mut whole = HashSet::new();
    let groups = request.groups.iter();
    let groups = groups.filter(|it| it.topics.is_some() || whole.insert(&it.group_id));
    let mut selections = Vec::new();
    let mut all = BTreeMap::<Arc<str>, Assignment>::new();
    for group in Vec::from_iter(groups) {
        let selection = select(&ctx, group).await;
        for (id, topic) in selection.iter().flatten() {
            if let Ok(id) = id {
                let of_group = all.entry(group.group_id.as_str().into()).or_default();
                of_group.entry(*id).or_default().extend(&topic.partitions);
            }
        }
        selections.push((group, selection));
    }
    // All groups are read together, so that an unresponsive coordinator or leader costs one wait.
    let all = Vec::from_iter(&all);
    let mut found = share_progress::read(&ctx.broker.persister, ctx.image(), &all).await;
    if ctx.version >= 1 {
        share_progress::add_lags(&mut found, &ctx.broker.lag).await;
    }
    let found = found
        .iter()
        .map(|it| ((&*it.key.group, it.key.topic_id, it.key.partition), it));
    let found = HashMap::<_, _>::from_iter(found);
    let groups = selections.into_iter().map(|(group, selection)| {
        let topics = match selection {
            Ok(topics) => topics.into_iter(),
            Err(refusal) => return refused_group(group, &refusal),
        };
        let topics = topics.map(|(id, topic)| {
            let progress = |index| {
                found
                    .get(&(group.group_id.as_str(), id.ok()?, index))
                    .copied()
            };
            DescribedTopic::default()
                .with_topic_id(id.unwrap_or(TopicId::ZERO).into())
                .with_partitions(Vec::from_iter(
                    topic
                        .partitions
                        .iter()
                        .map(|at| described_partition(*at, id, progress(*at))),
                ))
                .with_topic_name(topic.topic_name)
        });
        DescribedGroup::default()
            .with_group_id(group.group_id.clone())
            .with_topics(topics.collect())
    });
    let response = DescribeShareGroupOffsetsResponse::default().with_groups(groups.collect());
    Ok(response.into())
}

/// The id of a topic, which is zero for an unknown one, or why the client may not describe it.
type TopicAccess = Result<TopicId, ErrorCode>;

/// Returns the topics to describe for one group: those that the request names, or else all topics
/// with initialized share partitions that the client may see.
async fn select(
    ctx: &RequestContext,
    requested: &RequestedGroup,
) -> Result<Vec<(TopicAccess, RequestedTopic)>, Refusal> {
    let group = requested.group_id.as_str();
    let topics = &ctx.image().topics;
    ctx.authorize(Operation::Describe, Resource::Group(group))?;
    if let Some(named) = &requested.topics {
        let named = named.iter().map(|it| {
            let id = topics
                .topic_by_name(&it.topic_name)
                .map_or(TopicId::ZERO, |it| it.id);
            let access = ctx.authorize(Operation::Describe, Resource::Topic(&it.topic_name));
            (access.map(|()| id), it.clone())
        });
        return Ok(named.collect());
    }
    let request = ListSharePartitions {
        group: group.into(),
    };
    let listed = ctx.broker.groups.send(group, request).await;
    let listed = listed.map_err(|code| Refusal::new(code, code.message()))?;
    let visible = listed.into_iter().flatten().filter_map(|(id, partitions)| {
        let name = &topics.topic_by_id(id)?.name;
        let topic = RequestedTopic::default()
            .with_topic_name(topic_name(name))
            .with_partitions(Vec::from_iter(partitions));
        ctx.visible(Resource::Topic(name))
            .then_some((Ok(id), topic))
    });
    Ok(visible.collect())
}

/// As in Kafka, a partition whose state cannot be read has no start offset and no error.
fn described_partition(
    partition_index: i32,
    access: TopicAccess,
    found: Option<&Progress>,
) -> DescribedPartition {
    let summary = found.and_then(|it| it.summary.as_ref().ok());
    DescribedPartition::default()
        .with_partition_index(partition_index)
        .with_start_offset(summary.map_or(NO_START_OFFSET, |it| it.start_offset))
        .with_leader_epoch(summary.map_or(0, |it| it.leader_epoch.0))
        .with_lag(found.and_then(|it| it.lag).unwrap_or(-1))
        .with_error_code(access.err().map_or(0, ErrorCode::code))
        .with_error_message(access.err().map(|code| code.message().into()))
}

/// Returns a topic if the client has Read on it, which a change of its offsets requires.
fn readable_topic<'a>(ctx: &'a RequestContext, name: &TopicName) -> Result<&'a Topic, ErrorCode> {
    ctx.authorize(Operation::Read, Resource::Topic(name))?;
    let topic = ctx.image().topics.topic_by_name(name);
    topic
        .map(|it| &**it)
        .ok_or(ErrorCode::UnknownTopicOrPartition)
}

fn check_group(ctx: &RequestContext, operation: Operation, id: &str) -> Result<(), ErrorCode> {
    check_enabled(ctx)?;
    ctx.authorize(operation, Resource::Group(id))?;
    if id.is_empty() {
        Err(ErrorCode::InvalidGroupId)
    } else {
        Ok(())
    }
}

/// Sets start offsets of a group without members. Delivery counts and acknowledgements are forgotten.
pub(crate) async fn alter(
    ctx: RequestContext,
    request: Arc<AlterShareGroupOffsetsRequest>,
) -> Result<Reply<AlterShareGroupOffsetsResponse>, Refusal> {
    check_group(&ctx, Operation::Read, &request.group_id)?;
    let partitions = request.topics.iter().map(|it| it.partitions.len());
    check_id_length(&request.group_id, partitions.sum())?;
    ctx.admit_to_coordinator(true)?;
    let group = to_arc_str(&request.group_id);
    let topics = request.topics.iter();
    let topics = Vec::from_iter(topics.map(|it| (it, readable_topic(&ctx, &it.topic_name))));
    let with_partition = |topic: Result<_, ErrorCode>, index| {
        let topic: &Topic = topic?;
        let exists = topic.partitions.contains_key(&index);
        exists
            .then_some(topic)
            .ok_or(ErrorCode::UnknownTopicOrPartition)
    };
    let mut change = AlterShareOffsets {
        group: group.clone(),
        topics: BTreeMap::new(),
    };
    for (requested, topic) in &topics {
        for partition in &requested.partitions {
            if let Ok(topic) = with_partition(*topic, partition.partition_index) {
                let entry = change.topics.entry(topic.id);
                let (_, offsets) = entry.or_insert_with(|| (topic.name.clone(), BTreeMap::new()));
                offsets.insert(partition.partition_index, partition.start_offset);
            }
        }
    }
    let changed: Vec<_> = change
        .topics
        .iter()
        .map(|(id, it)| (*id, it.0.clone()))
        .collect();
    let failures = ctx.broker.groups.send(&group, change).await??;
    let changed = changed.iter().filter(|(id, _)| !failures.contains_key(id));
    let action = "reset the start offsets of a share group";
    ctx.requester()
        .log(changed.map(|(_, name)| Change::new(action, &group).with_key(name)));
    let responses = topics.iter().map(|(requested, topic)| {
        let partitions = requested.partitions.iter().map(|partition| {
            let index = partition.partition_index;
            let refusal = match with_partition(*topic, index) {
                Ok(topic) => failures
                    .get(&topic.id)
                    .and_then(|it| it.get(&index))
                    .cloned(),
                Err(code) => Some(code.into()),
            };
            AlteredPartition::default()
                .with_partition_index(index)
                .with_error_code(refusal.as_ref().map_or(0, |it| it.code.code()))
                .with_error_message(refusal.as_ref().and_then(error_message))
        });
        AlteredTopic::default()
            .with_topic_name(requested.topic_name.clone())
            .with_topic_id(topic.map_or(TopicId::ZERO, |it| it.id).0.into())
            .with_partitions(partitions.collect())
    });
    Ok(AlterShareGroupOffsetsResponse::default()
        .with_responses(responses.collect())
        .into())
}

/// Deletes the states of topics in a group without members.
pub(crate) async fn delete(
    ctx: RequestContext,
    request: Arc<DeleteShareGroupOffsetsRequest>,
) -> Result<Reply<DeleteShareGroupOffsetsResponse>, Refusal> {
    check_group(&ctx, Operation::Delete, &request.group_id)?;
    let group = to_arc_str(&request.group_id);
    let names = request.topics.iter().map(|it| &it.topic_name);
    let topics = Vec::from_iter(names.map(|name| (name, readable_topic(&ctx, name))));
    let ids = topics.iter().filter_map(|(_, topic)| Some(topic.ok()?.id));
    let change = DeleteShareOffsets {
        group: group.clone(),
        topics: ids.collect(),
    };
    let failures = ctx.broker.groups.send(&group, change).await??;
    let mut changes = Vec::new();
    let responses = topics.into_iter().map(|(name, topic)| {
        let result = DeletedTopic::default().with_topic_name(name.clone());
        let refusal = match topic.map(|it| (it.id, failures.get(&it.id))) {
            Ok((id, None)) => {
                let action = "deleted the start offsets of a share group";
                changes.push(Change::new(action, &group).with_key(name.as_str()));
                return result.with_topic_id(id.0.into());
            }
            Ok((_, Some(refusal))) => refusal.clone(),
            Err(code) => code.into(),
        };
        result
            .with_error_code(refusal.code.code())
            .with_error_message(error_message(&refusal))
    });
    let response = DeleteShareGroupOffsetsResponse::default().with_responses(responses.collect());
    ctx.requester().log(changes);
    Ok(response.into())
}
