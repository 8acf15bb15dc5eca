//! The sizes of partitions in remote storage, which no API of Kafka returns.

use serde_json::{Value, json};

use crate::context::RequestContext;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_security::acl::{Operation, Resource};

/// The remote bytes of the tiered partitions of a topic that this broker leads.
pub fn remote_bytes(ctx: &RequestContext, topic: &str) -> Result<Value, Refusal> {
    ctx.authorize(Operation::Describe, Resource::Topic(topic))?;
    let topic = ctx.image().topics.topic_by_name(topic);
    let topic = topic.ok_or(ErrorCode::UnknownTopicOrPartition)?;
    let sizes = topic.partitions.keys().filter_map(|index| {
        let bytes = ctx
            .broker
            .replicas
            .partition(topic.id, *index)?
            .remote_bytes()?;
        Some(json!({"index": index, "remoteBytes": bytes}))
    });
    Ok(sizes.collect())
}
