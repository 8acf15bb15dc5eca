//! The permissions and errors that the descriptions of consumer, share and streams groups have in common.

use std::sync::Arc;

use kafka_protocol::messages::GroupId;

use barnabas_api_common::context::RequestContext;
use barnabas_base::TopicId;
use barnabas_coordinator::group::GroupMachine;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_security::acl::{Operation, Resource};
use barnabas_state_machine::request::Request;

/// Asks for the descriptions of the groups that the client may describe. The other groups come
/// first in the result.
pub(super) async fn describe_groups<A, T>(
    ctx: &RequestContext,
    groups: &[GroupId],
    request: impl Fn(Vec<Arc<str>>) -> A,
) -> Vec<(GroupId, Result<T, Refusal>)>
where
    A: Request<GroupMachine, Response = Vec<Result<T, Refusal>>>,
{
    let (ids, refused) = ctx.authorize_groups(Operation::Describe, groups);
    let described = ctx.send_to_groups(&ids, request).await;
    let described = ids.into_iter().zip(described).map(|(id, described)| {
        let described = if id.is_empty() {
            Err(ErrorCode::InvalidGroupId.into())
        } else {
            described.map_err(Refusal::from_code).and_then(|it| it)
        };
        (id, described)
    });
    let refused = refused.into_iter().map(|(id, code)| (id, Err(code.into())));
    refused.chain(described).collect()
}

/// Refuses the description of a group unless the client may see all topics of its members.
pub(super) fn authorize_assigned_topics<'a>(
    ctx: &RequestContext,
    ids: impl Iterator<Item = &'a TopicId>,
) -> Result<(), Refusal> {
    let mut topics = ids.filter_map(|id| ctx.image().topics.topic_by_id(*id));
    if topics.all(|topic| ctx.may(Operation::Describe, Resource::Topic(&topic.name))) {
        return Ok(());
    }
    let message = "The group has described topic(s) that the client is not authorized to describe.";
    Err(Refusal::new(ErrorCode::TopicAuthorizationFailed, message))
}
