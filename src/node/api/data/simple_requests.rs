//! What the fast paths of Produce and Fetch have in common.

use std::sync::Arc;

use barnabas_api_common::context::RequestContext;
use barnabas_base::TopicId;
use barnabas_metadata::image::topics::Topic;
use barnabas_protocol::simple_fields::RequestedTopic;
use barnabas_replica::partition::Partition;
use barnabas_security::acl::{Operation, Resource};

/// The replica on this node, if the client has the permission for it. The decision is not logged.
pub(super) fn find_permitted_partition<'a>(
    ctx: &'a RequestContext,
    operation: Operation,
    topic: RequestedTopic<'_>,
    index: i32,
) -> Option<(&'a Topic, Arc<Partition>)> {
    let topics = &ctx.image().topics;
    let topic = match topic {
        RequestedTopic::Name(name) => topics.topic_by_name(name)?,
        RequestedTopic::Id(id) => topics.topic_by_id(TopicId(id.into()))?,
    };
    let is_permitted = topic.partitions.contains_key(&index)
        && ctx.may_quietly(operation, Resource::Topic(&topic.name));
    let partition = is_permitted.then(|| ctx.broker.replicas.partition(topic.id, index));
    Some((topic, partition??))
}
