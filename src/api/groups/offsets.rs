//! OffsetCommit: versions 2-9. OffsetFetch: versions 1-9. OffsetDelete: version 0.
//!
//! - OffsetCommit: v2-4 a retention time · v6 leader epochs (KIP-320) · v7 instance ids (KIP-345) ·
//!   v8 flexible · v9 member epochs, GROUP_ID_NOT_FOUND (KIP-848)
//! - OffsetFetch: v2 an error for the group, null for all topics · v5 leader epochs · v6 flexible ·
//!   v7 RequireStable (KIP-447) · v8 many groups (KIP-709) · v9 member ids and epochs (KIP-848)
//! - The handlers check whether topics exist. The group coordinator checks everything else.

use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_commit_response::{
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use kafka_protocol::messages::offset_delete_response::{
    OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use kafka_protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartition, OffsetFetchResponsePartitions,
    OffsetFetchResponseTopic, OffsetFetchResponseTopics,
};
use kafka_protocol::messages::{
    OffsetCommitRequest, OffsetCommitResponse, OffsetDeleteRequest, OffsetDeleteResponse,
    OffsetFetchRequest, OffsetFetchResponse, TopicName,
};
use kafka_protocol::protocol::StrBytes;

use crate::api::context::RequestContext;
use crate::api::serve::{Refuse, Reply};
use crate::api::text::{to_arc_str, to_str_bytes, topic_name};
use crate::base::TopicId;
use crate::coordinator::entry::Producer;
use crate::coordinator::group::requests::{
    CommitOffsets, CommittedPartition, CommittedTopic, DeleteOffsets, FetchOffsets, FetchedOffset,
    FetchedTopic, RequestedTopic,
};
use crate::os::clock;
use crate::protocol::error::{ErrorCode, Refusal};
use crate::security::acl::{Operation, Resource};
use crate::security::audit::Change;

/// The value of a retention time that the request does not set.
const NOT_GIVEN: i64 = -1;

fn carries_many_groups(version: i16) -> bool {
    version >= 8
}

fn carries_group_error(version: i16) -> bool {
    version >= 2
}

fn carries_leader_epoch(version: i16) -> bool {
    version >= 5
}

// OffsetCommit.

impl Refuse for OffsetCommitRequest {
    type Response = OffsetCommitResponse;

    fn refuse(&self, _version: i16, refusal: &Refusal) -> OffsetCommitResponse {
        commit_response(self, |_, _| refusal.code)
    }
}

/// Commits offsets of existing topics.
pub(in crate::api) async fn commit(
    ctx: RequestContext,
    request: Arc<OffsetCommitRequest>,
) -> Result<Reply<OffsetCommitResponse>, Refusal> {
    let codes = commit_offsets(&ctx, &request, std::future::ready(Ok(None))).await?;
    let response = commit_response(&request, |topic, partition| codes[topic][partition]);
    Ok(response.into())
}

/// Returns the error code of each partition. `producer` yields the transaction of the offsets, if
/// any, and runs only if there is something to commit.
pub(in crate::api) async fn commit_offsets(
    ctx: &RequestContext,
    request: &OffsetCommitRequest,
    producer: impl Future<Output = Result<Option<Producer>, ErrorCode>>,
) -> Result<Vec<Vec<ErrorCode>>, ErrorCode> {
    ctx.authorize(Operation::Read, Resource::Group(&request.group_id))?;
    let topics = request.topics.iter();
    let codes = topics.map(|topic| {
        let readable = ctx.authorize(Operation::Read, Resource::Topic(&topic.name));
        let code = readable.err().unwrap_or(ErrorCode::UnknownTopicOrPartition);
        vec![code; topic.partitions.len()]
    });
    let mut codes: Vec<Vec<ErrorCode>> = codes.collect();
    let (places, known) = select_known_topics(ctx, &request.topics, &codes);
    if !known.is_empty() {
        let committed = match producer.await {
            Ok(producer) => commit_to_group(ctx, request, known, producer).await,
            Err(code) => Err(code),
        };
        for (at, (topic, partitions)) in places.into_iter().enumerate() {
            for (nth, partition) in partitions.into_iter().enumerate() {
                let result = match &committed {
                    Ok(results) => results[at][nth],
                    Err(code) => Err(*code),
                };
                codes[topic][partition] = result.err().unwrap_or(ErrorCode::None);
            }
        }
    }
    Ok(codes)
}

/// The index of each existing topic in a request, with the indexes of its existing partitions.
type RequestPositions = Vec<(usize, Vec<usize>)>;

/// Selects the existing partitions of a request that the client may read, and returns their
/// positions in it.
fn select_known_topics(
    ctx: &RequestContext,
    topics: &[OffsetCommitRequestTopic],
    codes: &[Vec<ErrorCode>],
) -> (RequestPositions, Vec<CommittedTopic>) {
    let mut positions = Vec::new();
    let mut known = Vec::new();
    for (at, topic) in topics.iter().enumerate() {
        if codes[at].first() == Some(&ErrorCode::TopicAuthorizationFailed) {
            continue;
        }
        let Some(found) = ctx.image().topics.topic_by_name(&topic.name) else {
            continue;
        };
        let partitions = topic.partitions.iter().enumerate();
        let (indexes, partitions): (Vec<_>, Vec<_>) = partitions
            .filter(|(_, it)| found.partitions.contains_key(&it.partition_index))
            .map(|(nth, it)| (nth, to_committed_partition(it)))
            .unzip();
        if !indexes.is_empty() {
            positions.push((at, indexes));
            known.push(CommittedTopic {
                name: Arc::from(&*found.name),
                // Kafka stores the topic id only if the request has one, which needs v10.
                id: TopicId::ZERO,
                partitions,
            });
        }
    }
    (positions, known)
}

fn to_committed_partition(partition: &OffsetCommitRequestPartition) -> CommittedPartition {
    CommittedPartition {
        partition: partition.partition_index,
        offset: partition.committed_offset,
        leader_epoch: partition.committed_leader_epoch,
        metadata: Arc::from(partition.committed_metadata.as_deref().unwrap_or_default()),
    }
}

async fn commit_to_group(
    ctx: &RequestContext,
    request: &OffsetCommitRequest,
    topics: Vec<CommittedTopic>,
    producer: Option<Producer>,
) -> Result<Vec<Vec<Result<(), ErrorCode>>>, ErrorCode> {
    let group_request = CommitOffsets {
        group: to_arc_str(&request.group_id),
        generation: request.generation_id_or_member_epoch,
        member: to_arc_str(&request.member_id),
        instance: request.group_instance_id.as_ref().map(to_arc_str),
        retention_ms: Some(request.retention_time_ms).filter(|ms| *ms != NOT_GIVEN),
        supports_member_epochs: ctx.version >= 9 || producer.is_some(),
        producer,
        topics,
    };
    let group = group_request.group.clone();
    let config = ctx.node.options.startup_config();
    let timeout_ms = u64::try_from(config.offsets_commit_timeout_ms).unwrap_or(0);
    let timeout = Duration::from_millis(timeout_ms);
    let committed = clock::timeout(timeout, ctx.broker.groups.send(&group, group_request));
    // The offsets may still be committed later, so the client has to retry.
    let too_late = Err(ErrorCode::CoordinatorNotAvailable);
    committed.await.unwrap_or(too_late)?
}

fn commit_response(
    request: &OffsetCommitRequest,
    code: impl Fn(usize, usize) -> ErrorCode,
) -> OffsetCommitResponse {
    let topics = request.topics.iter().enumerate().map(|(at, topic)| {
        let partitions = topic.partitions.iter().enumerate().map(|(nth, it)| {
            OffsetCommitResponsePartition::default()
                .with_partition_index(it.partition_index)
                .with_error_code(code(at, nth).code())
        });
        OffsetCommitResponseTopic::default()
            .with_name(topic.name.clone())
            .with_partitions(partitions.collect())
    });
    OffsetCommitResponse::default().with_topics(topics.collect())
}

// OffsetFetch.

/// One group of an OffsetFetch request, in the same form for all versions.
struct RequestedGroup<'a> {
    group: &'a StrBytes,
    member: Option<&'a StrBytes>,
    epoch: i32,
    topics: Option<Vec<(&'a TopicName, &'a [i32])>>,
}

impl Refuse for OffsetFetchRequest {
    type Response = OffsetFetchResponse;

    fn refuse(&self, version: i16, refusal: &Refusal) -> OffsetFetchResponse {
        let groups = requested_groups(self, version).into_iter();
        let results = groups.map(|requested| {
            let refused = refused_group_offsets(version, &requested, refusal.code);
            (requested.group.clone(), refused)
        });
        fetch_response(version, results.collect())
    }
}

pub(in crate::api) async fn fetch(
    ctx: RequestContext,
    request: Arc<OffsetFetchRequest>,
) -> Result<Reply<OffsetFetchResponse>, Refusal> {
    let mut results = Vec::new();
    for requested in requested_groups(&request, ctx.version) {
        let fetched = fetch_group_offsets(&ctx, &requested, request.require_stable).await;
        let fetched = match fetched {
            Ok(topics) => (topics, ErrorCode::None),
            Err(code) => refused_group_offsets(ctx.version, &requested, code),
        };
        results.push((requested.group.clone(), fetched));
    }
    Ok(fetch_response(ctx.version, results).into())
}

fn requested_groups(request: &OffsetFetchRequest, version: i16) -> Vec<RequestedGroup<'_>> {
    if carries_many_groups(version) {
        let groups = request.groups.iter().map(|group| RequestedGroup {
            group: &group.group_id,
            member: group.member_id.as_ref(),
            epoch: group.member_epoch,
            topics: group.topics.as_ref().map(|topics| {
                let topics = topics.iter();
                topics
                    .map(|it| (&it.name, &it.partition_indexes[..]))
                    .collect()
            }),
        });
        return groups.collect();
    }
    vec![RequestedGroup {
        group: &request.group_id,
        member: None,
        epoch: -1,
        topics: request.topics.as_ref().map(|topics| {
            let topics = topics.iter();
            topics
                .map(|it| (&it.name, &it.partition_indexes[..]))
                .collect()
        }),
    }]
}

async fn fetch_group_offsets(
    ctx: &RequestContext,
    requested: &RequestedGroup<'_>,
    require_stable: bool,
) -> Result<Vec<FetchedTopic>, ErrorCode> {
    ctx.authorize(Operation::Describe, Resource::Group(requested.group))?;
    let known = &ctx.image().topics;
    let to_requested_topic = |(name, partitions): &(&TopicName, &[i32])| RequestedTopic {
        name: to_arc_str(name),
        id: known
            .topic_by_name(name)
            .map_or(TopicId::ZERO, |topic| topic.id),
        partitions: partitions.to_vec(),
    };
    let topics = requested.topics.iter().flatten();
    let (topics, refused): (Vec<_>, Vec<_>) =
        topics.partition(|(name, _)| ctx.may(Operation::Describe, Resource::Topic(name)));
    let is_for_all = requested.topics.is_none();
    let group_request = FetchOffsets {
        group: to_arc_str(requested.group),
        member: requested.member.map(to_arc_str),
        epoch: requested.epoch,
        topics: (!is_for_all).then(|| topics.into_iter().map(to_requested_topic).collect()),
        require_stable,
    };
    let groups = &ctx.broker.groups;
    let mut fetched = groups.send(requested.group, group_request).await??;
    if is_for_all {
        fetched.retain(|topic| ctx.visible(Resource::Topic(&topic.name)));
    }
    let refused = refused.into_iter();
    fetched.extend(refused.map(|it| refused_topic(it, ErrorCode::TopicAuthorizationFailed)));
    Ok(fetched)
}

fn refused_topic((name, partitions): &(&TopicName, &[i32]), code: ErrorCode) -> FetchedTopic {
    let partitions = partitions.iter().map(|index| (*index, Err(code)));
    FetchedTopic {
        name: to_arc_str(name),
        partitions: partitions.collect(),
    }
}

/// The result for one group: its committed offsets by topic, and an error for the whole group.
type GroupOffsets = (Vec<FetchedTopic>, ErrorCode);

/// The result for a refused group. In version 1, only its partitions can have an error.
fn refused_group_offsets(
    version: i16,
    requested: &RequestedGroup<'_>,
    code: ErrorCode,
) -> GroupOffsets {
    if carries_group_error(version) {
        return (Vec::new(), code);
    }
    let topics = requested.topics.iter().flatten();
    let refused = topics.map(|topic| refused_topic(topic, code));
    (refused.collect(), ErrorCode::None)
}

fn fetch_response(version: i16, results: Vec<(StrBytes, GroupOffsets)>) -> OffsetFetchResponse {
    if carries_many_groups(version) {
        let groups = results.into_iter().map(|(group, (topics, code))| {
            OffsetFetchResponseGroup::default()
                .with_group_id(group.into())
                .with_topics(topics.iter().map(topic_response).collect())
                .with_error_code(code.code())
        });
        return OffsetFetchResponse::default().with_groups(groups.collect());
    }
    let mut response = OffsetFetchResponse::default();
    for (_, (topics, code)) in results {
        let topics = topics.iter();
        let topics = topics.map(|topic| topic_response_before_v8(version, topic));
        response.topics = topics.collect();
        if carries_group_error(version) {
            response.error_code = code.code();
        }
    }
    response
}

fn topic_response(topic: &FetchedTopic) -> OffsetFetchResponseTopics {
    let partitions = topic.partitions.iter().map(|(index, fetched)| {
        let (offset, code) = offset_and_code(fetched);
        OffsetFetchResponsePartitions::default()
            .with_partition_index(*index)
            .with_committed_offset(offset.offset)
            .with_committed_leader_epoch(offset.leader_epoch)
            .with_metadata(Some(to_str_bytes(&offset.metadata)))
            .with_error_code(code)
    });
    OffsetFetchResponseTopics::default()
        .with_name(topic_name(&topic.name))
        .with_partitions(partitions.collect())
}

fn topic_response_before_v8(version: i16, topic: &FetchedTopic) -> OffsetFetchResponseTopic {
    let partitions = topic.partitions.iter().map(|(index, fetched)| {
        let (offset, code) = offset_and_code(fetched);
        let mut partition = OffsetFetchResponsePartition::default()
            .with_partition_index(*index)
            .with_committed_offset(offset.offset)
            .with_metadata(Some(to_str_bytes(&offset.metadata)))
            .with_error_code(code);
        if carries_leader_epoch(version) {
            partition.committed_leader_epoch = offset.leader_epoch;
        }
        partition
    });
    OffsetFetchResponseTopic::default()
        .with_name(topic_name(&topic.name))
        .with_partitions(partitions.collect())
}

fn offset_and_code(fetched: &Result<FetchedOffset, ErrorCode>) -> (FetchedOffset, i16) {
    match fetched {
        Ok(offset) => (offset.clone(), ErrorCode::None.code()),
        Err(code) => (FetchedOffset::none(), code.code()),
    }
}

// OffsetDelete.

pub(in crate::api) async fn delete(
    ctx: RequestContext,
    request: Arc<OffsetDeleteRequest>,
) -> Result<Reply<OffsetDeleteResponse>, Refusal> {
    ctx.authorize(Operation::Delete, Resource::Group(&request.group_id))?;
    let topics = request.topics.iter();
    let readable = topics.map(|it| ctx.authorize(Operation::Read, Resource::Topic(&it.name)));
    let readable: Vec<Result<(), ErrorCode>> = readable.collect();
    let check = |readable: &Result<(), ErrorCode>, topic: &str, index| {
        let known = ctx.image().partition(topic, index);
        readable.and(known.map(|_| ()).ok_or(ErrorCode::UnknownTopicOrPartition))
    };
    let known = request
        .topics
        .iter()
        .zip(&readable)
        .map(|(topic, readable)| {
            let partitions = topic.partitions.iter().map(|it| it.partition_index);
            let partitions =
                partitions.filter(|index| check(readable, &topic.name, *index).is_ok());
            (to_arc_str(&topic.name), partitions.collect::<Vec<_>>())
        });
    let group_request = DeleteOffsets {
        group: to_arc_str(&request.group_id),
        topics: known.collect(),
    };
    if group_request.group.is_empty() {
        return Err(ErrorCode::InvalidGroupId.into());
    }
    let group = group_request.group.clone();
    let deleted = ctx.broker.groups.send(&group, group_request).await??;
    let topics = request.topics.iter().zip(&readable).zip(deleted);
    let topics = topics.map(|((topic, readable), deleted)| {
        let mut deleted = deleted.into_iter();
        let partitions = topic.partitions.iter().map(|it| {
            let error = match check(readable, &topic.name, it.partition_index) {
                Ok(()) => deleted.next().and_then(Result::err),
                Err(code) => Some(code),
            };
            OffsetDeleteResponsePartition::default()
                .with_partition_index(it.partition_index)
                .with_error_code(error.map_or(0, ErrorCode::code))
        });
        OffsetDeleteResponseTopic::default()
            .with_name(topic.name.clone())
            .with_partitions(partitions.collect())
    });
    let topics: Vec<_> = topics.collect();
    ctx.requester().log(topics.iter().flat_map(|topic| {
        let deleted = topic.partitions.iter().filter(|it| it.error_code == 0);
        deleted.map(|it| {
            let partition = format!("{}-{}", topic.name.as_str(), it.partition_index);
            Change::new("deleted an offset of a group", &group).with_key(partition)
        })
    }));
    Ok(OffsetDeleteResponse::default().with_topics(topics).into())
}
