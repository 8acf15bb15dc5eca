//! The start offsets of share groups (KIP-932). DescribeShareGroupOffsets: versions 0-1.
//! AlterShareGroupOffsets: version 0. DeleteShareGroupOffsets: version 0.
//!
//! - DescribeShareGroupOffsets: v1 the lag (KIP-1226)

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;

use kafka_protocol::messages::alter_share_group_offsets_response::{
    AlterShareGroupOffsetsResponsePartition as AlteredPartition,
    AlterShareGroupOffsetsResponseTopic as AlteredTopic,
};
use kafka_protocol::messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic as DeletedTopic;
use kafka_protocol::messages::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, DeleteShareGroupOffsetsRequest,
    DeleteShareGroupOffsetsResponse, TopicName,
};

use super::share::check_enabled;
use crate::api::context::RequestContext;
use crate::api::serve::{Refuse, Reply};
use crate::api::text::{error_message, to_arc_str};
use crate::base::TopicId;
use crate::coordinator::group::modern::assignment::Assignment;
use crate::coordinator::group::requests::{
    AlterShareOffsets, DeleteShareOffsets, ListSharePartitions,
};
use crate::coordinator::share_progress::{self, Progress};
use crate::coordinator::share_state::requests::NO_START_OFFSET;
use crate::metadata::image::topics::Topic;
use crate::protocol::error::{ErrorCode, Refusal};
use crate::protocol::newer::share_offsets::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup as RequestedGroup,
    DescribeShareGroupOffsetsRequestTopic as RequestedTopic, DescribeShareGroupOffsetsResponse,
    DescribeShareGroupOffsetsResponseGroup as DescribedGroup,
    DescribeShareGroupOffsetsResponsePartition as DescribedPartition,
    DescribeShareGroupOffsetsResponseTopic as DescribedTopic,
};
use crate::security::acl::{Operation, Resource};
use crate::security::audit::Change;

impl Refuse for DescribeShareGroupOffsetsRequest {
    type Response = DescribeShareGroupOffsetsResponse;

    fn refuse(&self, _version: i16, refusal: &Refusal) -> Self::Response {
        let groups = self.groups.iter().map(|it| refused_group(it, refusal));
        DescribeShareGroupOffsetsResponse {
            groups: groups.collect(),
            ..Default::default()
        }
    }
}

fn refused_group(group: &RequestedGroup, refusal: &Refusal) -> DescribedGroup {
    DescribedGroup {
        group_id: group.group_id.clone(),
        topics: Vec::new(),
        error_code: refusal.code.code(),
        error_message: refusal.message.as_deref().map(str::to_owned),
    }
}

/// Returns start offsets and lags. Any broker can do that for named partitions.
pub(in crate::api) async fn describe(
    ctx: RequestContext,
    request: Arc<DescribeShareGroupOffsetsRequest>,
) -> Result<Reply<DescribeShareGroupOffsetsResponse>, Refusal> {
    check_enabled(&ctx)?;
    let mut response = DescribeShareGroupOffsetsResponse::default();
    // A few bytes ask for all partitions of a group, so repetitions get no further result.
    let mut whole = HashSet::new();
    for group in &request.groups {
        if group.topics.is_none() && !whole.insert(&group.group_id) {
            continue;
        }
        response
            .groups
            .push(match describe_group(&ctx, group).await {
                Ok(topics) => DescribedGroup {
                    group_id: group.group_id.clone(),
                    topics,
                    ..Default::default()
                },
                Err(refusal) => refused_group(group, &refusal),
            });
    }
    Ok(response.into())
}

async fn describe_group(
    ctx: &RequestContext,
    requested: &RequestedGroup,
) -> Result<Vec<DescribedTopic>, Refusal> {
    ctx.authorize(Operation::Describe, Resource::Group(&requested.group_id))?;
    let group: Arc<str> = requested.group_id.as_str().into();
    let Some(topics) = &requested.topics else {
        return describe_all_topics(ctx, &group).await;
    };
    let may = |it: &&RequestedTopic| ctx.may(Operation::Describe, Resource::Topic(&it.topic_name));
    let (allowed, denied): (Vec<_>, Vec<_>) = topics.iter().partition(may);
    let id_of = |it: &RequestedTopic| Some(ctx.image().topics.topic_by_name(&it.topic_name)?.id);
    let mut partitions = Assignment::new();
    for (id, topic) in allowed.iter().filter_map(|it| Some((id_of(it)?, it))) {
        partitions.entry(id).or_default().extend(&topic.partitions);
    }
    let found = read_progress(ctx, &group, &partitions).await;
    let found = found.iter();
    let found = BTreeMap::from_iter(found.map(|it| ((it.key.topic_id, it.key.partition), it)));
    let allowed = allowed.into_iter().map(|topic| {
        let id = id_of(topic).unwrap_or(TopicId::ZERO);
        described_topic(topic, id, |index| {
            described_partition(index, found.get(&(id, index)).copied())
        })
    });
    let code = ErrorCode::TopicAuthorizationFailed;
    let denied = denied.into_iter().map(|topic| {
        described_topic(topic, TopicId::ZERO, |index| DescribedPartition {
            error_code: code.code(),
            error_message: Some(code.message().to_owned()),
            ..described_partition(index, None)
        })
    });
    Ok(allowed.chain(denied).collect())
}

/// Describes the initialized partitions of the topics that the client may see.
async fn describe_all_topics(
    ctx: &RequestContext,
    group: &Arc<str>,
) -> Result<Vec<DescribedTopic>, Refusal> {
    let request = ListSharePartitions {
        group: group.clone(),
    };
    let listed = ctx.broker.groups.send(group, request).await;
    let listed = listed.map_err(|code| Refusal::new(code, code.message()))?;
    let mut partitions = listed.unwrap_or_default();
    partitions.retain(|id, _| {
        let topic = ctx.image().topics.topic_by_id(*id);
        topic.is_some_and(|it| ctx.visible(Resource::Topic(&it.name)))
    });
    let found = read_progress(ctx, group, &partitions).await;
    let topics = found.chunk_by(|a, b| a.key.topic_id == b.key.topic_id);
    let topics = topics.map(|all| DescribedTopic {
        topic_name: all[0].partition.topic.to_string(),
        topic_id: all[0].key.topic_id,
        partitions: Vec::from_iter(
            all.iter()
                .map(|it| described_partition(it.key.partition, Some(it))),
        ),
    });
    Ok(topics.collect())
}

async fn read_progress(ctx: &RequestContext, group: &Arc<str>, of: &Assignment) -> Vec<Progress> {
    let mut found = share_progress::read(&ctx.broker.persister, ctx.image(), &[(group, of)]).await;
    if ctx.version >= 1 {
        share_progress::add_lags(&mut found, &ctx.broker.lag).await;
    }
    found
}

fn described_topic(
    topic: &RequestedTopic,
    topic_id: TopicId,
    describe: impl Fn(i32) -> DescribedPartition,
) -> DescribedTopic {
    DescribedTopic {
        topic_name: topic.topic_name.clone(),
        topic_id,
        partitions: topic.partitions.iter().copied().map(describe).collect(),
    }
}

/// As in Kafka, a partition whose state cannot be read has no start offset and no error.
fn described_partition(partition_index: i32, found: Option<&Progress>) -> DescribedPartition {
    let summary = found.and_then(|it| it.summary.as_ref().ok());
    DescribedPartition {
        partition_index,
        start_offset: summary.map_or(NO_START_OFFSET, |it| it.start_offset),
        leader_epoch: summary.map_or(0, |it| it.leader_epoch.0),
        lag: found.and_then(|it| it.lag).unwrap_or(-1),
        ..Default::default()
    }
}

/// A topic whose offsets the client may change.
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
    match id.is_empty() {
        true => Err(ErrorCode::InvalidGroupId),
        false => Ok(()),
    }
}

/// Sets start offsets of a group without members. Delivery counts and acknowledgements are forgotten.
pub(in crate::api) async fn alter(
    ctx: RequestContext,
    request: Arc<AlterShareGroupOffsetsRequest>,
) -> Result<Reply<AlterShareGroupOffsetsResponse>, Refusal> {
    check_group(&ctx, Operation::Read, &request.group_id)?;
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
pub(in crate::api) async fn delete(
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
        topics: BTreeSet::from_iter(ids),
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
