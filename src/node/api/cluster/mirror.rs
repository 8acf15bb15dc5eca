//! The private APIs of `barnabas mirror`, version 0. Clients send them on any listener, and need
//! rights on the topics, but not those of a node.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;

use crate::table::ClusterApis;
use barnabas_api_common::context::{NodeContext, RequestContext};
use barnabas_api_common::controller::ControllerContext;
use barnabas_api_common::errors::partition_error;
use barnabas_api_common::serve::{Refuse, Reply};
use barnabas_api_common::text::invalid_request;
use barnabas_base::{LeaderEpoch, TopicId};
use barnabas_controller::requests::AlterMirrors;
use barnabas_coordinator::group::requests::MirrorOffsets;
use barnabas_os::{clock, memory};
use barnabas_protocol::codec::Field;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_protocol::mirror::{
    self, Append, GroupOffsets, LinkAction, LinkChange, LinkState, Position, Report, Verdict,
};
use barnabas_protocol::private_apis::{
    AlterMirrorsRequest, DescribeMirrorsRequest, MirrorOffsetsRequest, MirrorRecordsRequest,
    PrivateResponse, ReportMirrorsRequest,
};
use barnabas_protocol::refused_batches::TRY_AGAIN;
use barnabas_replica::fault::PartitionFault;
use barnabas_replica::partition::{MirrorFault, Partition, commit};
use barnabas_security::acl::{Operation, Resource};

/// How long an append waits for the followers, which keeps a mirror from outrunning them. The
/// response has the high watermark, so it is no error if they take longer.
const COMMIT_WAIT: Duration = Duration::from_secs(1);
/// How long the offsets of a request wait for their coordinators.
const OFFSETS_TIMEOUT: Duration = Duration::from_secs(5);

macro_rules! refuse_privately {
    ($($request:ty),*) => {$(
        impl Refuse<ClusterApis> for $request {
            type Response = PrivateResponse;

            fn refuse(&self, _version: i16, refusal: &Refusal) -> PrivateResponse {
                PrivateResponse::refusing(refusal)
            }
        }
    )*};
}

refuse_privately!(
    AlterMirrorsRequest,
    DescribeMirrorsRequest,
    MirrorOffsetsRequest,
    MirrorRecordsRequest,
    ReportMirrorsRequest
);

/// Changes the links of topics.
pub(crate) async fn alter(
    ctx: ControllerContext,
    request: Arc<AlterMirrorsRequest>,
) -> Result<Reply<PrivateResponse>, Refusal> {
    let (changes, _) = mirror::decode_request::<LinkChange>(&request.0)?;
    let mut results = Vec::from_iter(changes.iter().map(|it| authorize_change(&ctx, it)));
    let allowed = changes.into_iter().zip(&results).filter(|it| it.1.is_ok());
    let allowed = AlterMirrors(allowed.map(|it| it.0).collect());
    let decided = ctx.send_to_controller(allowed).await?;
    for (result, decided) in results.iter_mut().filter(|it| it.is_ok()).zip(decided) {
        *result = decided;
    }
    Ok(reply(&Vec::from_iter(
        results.into_iter().map(Verdict::from),
    )))
}

fn authorize_change(ctx: &NodeContext, change: &LinkChange) -> Result<(), Refusal> {
    if change.action == LinkAction::Return {
        // This deletes records, and lets a mirror end the transactions of this cluster's producers.
        ctx.authorize_on_cluster(Operation::Alter)?;
        authorize(ctx, change.topic, &[Operation::Delete])?;
    }
    authorize_writer(ctx, change.topic)
}

/// Lists the mirrored topics and their groups that the client may describe.
pub(crate) async fn describe(
    ctx: RequestContext,
    _: Arc<DescribeMirrorsRequest>,
) -> Result<Reply<PrivateResponse>, Refusal> {
    let mut topics = ctx.broker.mirror_reports.describe(ctx.image());
    topics.retain(|it| ctx.visible(Resource::Topic(&it.name)));
    for topic in &mut topics {
        let groups = &mut topic.report.groups;
        groups.retain(|it| ctx.visible(Resource::Group(&it.group)));
        let refused = &mut topic.report.refused;
        refused.retain(|it| ctx.visible(Resource::Topic(&it.name)));
    }
    Ok(reply(&topics))
}

/// Stores how far mirrored topics are behind their sources.
pub(crate) async fn report(
    ctx: RequestContext,
    request: Arc<ReportMirrorsRequest>,
) -> Result<Reply<PrivateResponse>, Refusal> {
    let (mut reports, _) = mirror::decode_request::<Report>(&request.0)?;
    let image = ctx.image();
    let mut verdicts = Vec::new();
    reports.retain(|it| {
        let result = authorize_writer(&ctx, it.topic).and_then(|()| {
            let link = image.mirror_link(it.topic);
            link.map(drop)
                .ok_or_else(|| ErrorCode::FencedLeaderEpoch.into())
        });
        let is_accepted = result.is_ok();
        verdicts.push(Verdict::from(result));
        is_accepted
    });
    ctx.broker.mirror_reports.store(image, reports);
    Ok(reply(&verdicts))
}

/// Gives groups the offsets that they have at the source.
pub(crate) async fn offsets(
    ctx: RequestContext,
    request: Arc<MirrorOffsetsRequest>,
) -> Result<Reply<PrivateResponse>, Refusal> {
    let (groups, _) = mirror::decode_request::<GroupOffsets>(&request.0)?;
    memory::expect_growth(request.0.len());
    let results = groups.into_iter().map(|it| async {
        let set = clock::timeout(OFFSETS_TIMEOUT, set_offsets(&ctx, it)).await;
        Verdict::from(set.unwrap_or_else(|_| Err(ErrorCode::CoordinatorNotAvailable.into())))
    });
    Ok(reply(&join_all(results).await))
}

async fn set_offsets(ctx: &RequestContext, offsets: GroupOffsets) -> Result<(), Refusal> {
    ctx.authorize(Operation::Read, Resource::Group(&offsets.group))?;
    authorize_writer(ctx, offsets.topic)?;
    if ctx.is_memory_scarce() {
        let words = "the coordinator is short of memory";
        return Err(Refusal::new(ErrorCode::CoordinatorNotAvailable, words));
    }
    let group = offsets.group.clone();
    let is_ahead = ctx.broker.groups.send(&group, MirrorOffsets(offsets));
    if is_ahead.await?? {
        let words = "it has committed further at the target than at the source, which is kept";
        return Err(Refusal::new(ErrorCode::OffsetOutOfRange, words));
    }
    Ok(())
}

/// Appends the batches of a source to the partitions that this broker leads, and returns where
/// their logs are then.
pub(crate) async fn records(
    ctx: RequestContext,
    request: Arc<MirrorRecordsRequest>,
) -> Result<Reply<PrivateResponse>, Refusal> {
    let (appends, mut batches) = mirror::decode_request::<Append>(&request.0)?;
    let partitions = BTreeSet::from_iter(appends.iter().map(|it| (it.topic, it.partition)));
    if partitions.len() < appends.len() {
        return Err(invalid_request("the request names a partition twice"));
    }
    let mut appended = Vec::with_capacity(appends.len());
    for append in &appends {
        let size = usize::try_from(append.batch_bytes).ok();
        let size = size.filter(|it| *it <= batches.len());
        let size = size.ok_or_else(|| invalid_request("the request lacks batches"))?;
        appended.push(append_batches(&ctx, append, batches.split_to(size)).await);
        tokio::task::coop::consume_budget().await;
    }

    // All partitions are replicated at the same time, so they share the wait.
    let deadline = clock::now() + COMMIT_WAIT;
    let mut positions = Vec::with_capacity(appends.len());
    for (append, appended) in appends.iter().zip(appended) {
        let position = match appended {
            Ok((partition, epoch)) => {
                let timeout = deadline.saturating_duration_since(clock::now());
                let finished = finish(&partition, epoch, append, timeout).await;
                finished.map_err(|fault| refusal(fault.into()))
            }
            Err(refusal) => Err(refusal),
        };
        positions.push(position.unwrap_or_else(|refusal| Position {
            verdict: Err(refusal).into(),
            ..Position::default()
        }));
    }
    Ok(reply(&positions))
}

async fn append_batches(
    ctx: &RequestContext,
    append: &Append,
    batches: Bytes,
) -> Result<(Arc<Partition>, LeaderEpoch), Refusal> {
    authorize_writer(ctx, append.topic)?;
    let replicas = &ctx.broker.replicas;
    let partition = replicas.hosted_partition(append.topic, append.partition);
    let partition = partition.map_err(|fault| refusal(fault.into()))?;
    if !batches.is_empty() {
        // The partition keeps the state of each producer in these batches.
        memory::expect_growth(batches.len());
        if ctx.is_memory_scarce() {
            ctx.admit_producer(partition.producer_count().await, TRY_AGAIN)?;
        }
    }
    let epoch = partition.append_mirrored(append, batches).await;
    Ok((partition, epoch.map_err(refusal)?))
}

/// Waits for the followers, and then follows the log start offset of the source.
async fn finish(
    partition: &Arc<Partition>,
    epoch: LeaderEpoch,
    append: &Append,
    timeout: Duration,
) -> Result<Position, PartitionFault> {
    let end = partition.reader().log_end_offset();
    let timeout = clock::sleep(timeout);
    match commit::wait_until_committed_by(partition.clone(), end, epoch, timeout).await {
        Ok(())
        | Err(PartitionFault::CommitTimedOut | PartitionFault::NotEnoughReplicasAfterAppend) => {}
        Err(fault) => return Err(fault),
    }
    if append.state == LinkState::Copying
        && append.after <= end
        && append.log_start > partition.reader().log_start_offset()
    {
        partition.expire_below(append.log_start, epoch).await?;
    }
    partition
        .mirror_position(epoch, append.wants_last_record)
        .await
}

/// A mirror decides about offsets, markers and the log start, so Write alone does not suffice.
fn authorize_writer(ctx: &NodeContext, topic: TopicId) -> Result<(), Refusal> {
    authorize(ctx, topic, &[Operation::Alter, Operation::Write])
}

fn authorize(ctx: &NodeContext, topic: TopicId, operations: &[Operation]) -> Result<(), Refusal> {
    let topic = ctx.image().topics.topic_by_id(topic);
    let name = &topic.ok_or(ErrorCode::UnknownTopicId)?.name;
    operations.iter().try_for_each(|operation| {
        let authorized = ctx.authorize(*operation, Resource::Topic(name));
        let words = || format!("this needs {} on the topic", operation.code());
        authorized.map_err(|code| Refusal::new(code, words()))
    })
}

/// Only INVALID_RECORD makes a mirror stop a partition. It repeats everything else.
fn refusal(fault: MirrorFault) -> Refusal {
    let code = match &fault {
        MirrorFault::OtherLink => ErrorCode::FencedLeaderEpoch,
        MirrorFault::OwnRecords | MirrorFault::Overlap(_) | MirrorFault::MissedMarker => {
            ErrorCode::InvalidRecord
        }
        MirrorFault::Corrupt => ErrorCode::CorruptMessage,
        MirrorFault::Partition(fault) => partition_error(fault.clone()),
    };
    Refusal::new(code, fault.to_string())
}

fn reply<T: Field>(results: &T) -> Reply<PrivateResponse> {
    let response = PrivateResponse {
        error_code: 0,
        content: mirror::encode(results).into(),
    };
    response.into()
}
