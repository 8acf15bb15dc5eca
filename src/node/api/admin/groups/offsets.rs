//! OffsetDelete: version 0. The handler checks whether topics exist. The group coordinator checks
//! everything else.

use std::sync::Arc;

use kafka_protocol::messages::offset_delete_response::{
    OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use kafka_protocol::messages::{OffsetDeleteRequest, OffsetDeleteResponse};

use barnabas_api_common::context::RequestContext;
use barnabas_api_common::serve::Reply;
use barnabas_api_common::text::to_arc_str;
use barnabas_coordinator::group::requests::DeleteOffsets;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_security::acl::{Operation, Resource};
use barnabas_security::audit::Change;

pub(crate) async fn delete(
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
