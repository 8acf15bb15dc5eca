//! Messages from the coordinator of the backup, and the records and offsets of
//! `barnabas restore --topic`.

use std::sync::Arc;

use crate::table::ClusterApis;
use barnabas_api_common::context::RequestContext;
use barnabas_api_common::private;
use barnabas_api_common::serve::{Refuse, Reply};
use barnabas_backup::Fault;
use barnabas_backup::restoring::topic::{Append, GroupOffsets};
use barnabas_base::TopicId;
use barnabas_coordinator::group::requests::{RestoreOffsets, RestoreShareOffsets, RestoredOffset};
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_protocol::private_apis::{
    BackupMessageRequest, PrivateResponse, RestoreRecordsRequest,
};
use barnabas_security::acl::{Operation, Resource};

impl Refuse<ClusterApis> for BackupMessageRequest {
    type Response = PrivateResponse;

    fn refuse(&self, _version: i16, refusal: &Refusal) -> PrivateResponse {
        PrivateResponse::refusing(refusal)
    }
}

impl Refuse<ClusterApis> for RestoreRecordsRequest {
    type Response = PrivateResponse;

    fn refuse(&self, _version: i16, refusal: &Refusal) -> PrivateResponse {
        PrivateResponse::refusing(refusal)
    }
}

/// Passes a message from the coordinator of the backup to this broker's backup.
pub(crate) async fn backup_message(
    ctx: RequestContext,
    request: Arc<BackupMessageRequest>,
) -> Result<Reply<PrivateResponse>, Refusal> {
    private::admit(&ctx, &[])?;
    let backup = ctx.broker.backup.clone();
    let backup = backup.ok_or_else(|| {
        Refusal::new(
            ErrorCode::InvalidRequest,
            "it runs without backup.enable=true, or only reads the store",
        )
    })?;
    // The answer can wait for the store, which must not delay the stop.
    let answer = ctx
        .node
        .shutdown
        .until_stopped(backup.answer(request.0.clone()))
        .await;
    let content = answer
        .unwrap_or(Err(Fault::Interrupted))
        .map_err(refusal)?
        .into();
    Ok(PrivateResponse {
        error_code: 0,
        content,
    }
    .into())
}

/// Appends restored records to a partition, or sets the offsets of groups. An operator may send this
/// on any listener, so it accepts only a topic that is marked as being restored.
pub(crate) async fn restore_records(
    ctx: RequestContext,
    request: Arc<RestoreRecordsRequest>,
) -> Result<Reply<PrivateResponse>, Refusal> {
    ctx.authorize_on_cluster(Operation::ClusterAction)?;
    let append = Append::of(&request).map_err(refusal)?;
    let topic = ctx
        .image()
        .topics
        .topic_by_id(append.topic)
        .ok_or(ErrorCode::UnknownTopicId)?
        .name
        .clone();
    ctx.authorize(Operation::Write, Resource::Topic(&topic))?;
    if !ctx.image().is_being_restored(&topic) || ctx.image().is_own_topic(&topic) {
        return Err(Refusal::new(
            ErrorCode::InvalidRequest,
            "the topic is not being restored",
        ));
    }
    if !append.groups.is_empty() {
        for group in append.groups {
            restore_group(&ctx, append.topic, group).await?;
        }
        return Ok(PrivateResponse::default().into());
    }
    let partition = ctx
        .broker
        .replicas
        .partition(append.topic, append.partition)
        .ok_or(ErrorCode::NotLeaderOrFollower)?;
    let resume_offset = append.apply(partition).await.map_err(refusal)?;
    Ok(PrivateResponse {
        error_code: 0,
        content: resume_offset.to_be_bytes().to_vec().into(),
    }
    .into())
}

async fn restore_group(
    ctx: &RequestContext,
    topic: TopicId,
    group: GroupOffsets,
) -> Result<(), Refusal> {
    let partitions = group.partitions.into_iter().map(|it| RestoredOffset {
        partition: it.partition,
        offset: it.offset,
        metadata: it.metadata.into(),
    });
    let request = RestoreOffsets {
        group: group.id.as_str().into(),
        topic,
        partitions: partitions.collect(),
    };
    let groups = &ctx.broker.groups;
    if !group.is_share_group {
        return groups.send(&group.id, request).await?;
    }
    let failures = groups
        .send(&group.id, RestoreShareOffsets(request))
        .await??;
    let mut failures = failures.into_values().flat_map(|it| it.into_values());
    failures.next().map_or(Ok(()), Err)
}

/// Converts a fault. That of a partition gets the code after which the sender tries again.
fn refusal(fault: Fault) -> Refusal {
    let code = if matches!(fault, Fault::Partition(_)) {
        ErrorCode::NotLeaderOrFollower
    } else {
        ErrorCode::InvalidRequest
    };
    Refusal::new(code, fault.to_string())
}
