//! ConsumerGroupHeartbeat: versions 0-1. It belongs to the consumer group protocol of KIP-848.
//!
//! - v1 member ids chosen by the client, subscriptions by regular expression
//! - It is refused with UNSUPPORTED_VERSION while the feature group.version is 0, or if
//!   `group.coordinator.rebalance.protocols` does not include `consumer`.

use std::sync::Arc;

use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions as OwnedPartitions;
use kafka_protocol::messages::consumer_group_heartbeat_response::{Assignment, TopicPartitions};
use kafka_protocol::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};

use barnabas_api_common::context::RequestContext;
use barnabas_api_common::serve::Reply;
use barnabas_api_common::text::{stored_text, to_arc_str};
use barnabas_base::TopicId;
use barnabas_coordinator::group::requests::{ConsumerHeartbeat, ConsumerHeartbeatResult};
use barnabas_metadata::image::features::GROUP_VERSION;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_security::acl::{Operation, Resource};

/// Refuses a request while the consumer group protocol is disabled. At `group.version` 0, a broker
/// that cannot load the records of consumer groups may run in the cluster.
pub fn check_protocol_enabled(ctx: &RequestContext) -> Result<(), Refusal> {
    let config = ctx.node.options.startup_config();
    if config.serves_group_protocol("consumer")
        && ctx.image().features.feature_level(GROUP_VERSION) > 0
    {
        Ok(())
    } else {
        Err(ErrorCode::UnsupportedVersion.into())
    }
}

/// Handles the heartbeat of a member, which also joins and leaves the group this way.
pub(crate) async fn heartbeat(
    ctx: RequestContext,
    request: Arc<ConsumerGroupHeartbeatRequest>,
) -> Result<Reply<ConsumerGroupHeartbeatResponse>, Refusal> {
    check_protocol_enabled(&ctx)?;
    ctx.authorize(Operation::Read, Resource::Group(&request.group_id))?;
    let topics = request.subscribed_topic_names.as_ref();
    for topic in topics.into_iter().flatten() {
        ctx.authorize(Operation::Describe, Resource::Topic(topic))?;
    }
    // Memory is checked only for a heartbeat with these fields, which the group stores. A negative
    // epoch leaves the group, and epoch 0 joins it.
    let has_texts =
        topics.is_some() || request.subscribed_topic_regex.is_some() || request.rack_id.is_some();
    if request.member_epoch >= 0 && has_texts {
        ctx.admit_member(&request.group_id, request.member_epoch == 0)
            .await?;
    }
    let owned = request.topic_partitions.as_ref();
    let to_owned = |it: &OwnedPartitions| (TopicId(it.topic_id.into()), it.partitions.clone());
    let group_request = ConsumerHeartbeat {
        group: to_arc_str(&request.group_id),
        member: to_arc_str(&request.member_id),
        epoch: request.member_epoch,
        instance: request.instance_id.as_ref().map(to_arc_str),
        rack: request.rack_id.as_ref().map(to_arc_str),
        rebalance_timeout_ms: Some(request.rebalance_timeout_ms).filter(|ms| *ms != -1),
        topics: topics.map(|names| names.iter().map(|name| to_arc_str(name)).collect()),
        regex: request.subscribed_topic_regex.as_ref().map(to_arc_str),
        assignor: request.server_assignor.as_ref().map(to_arc_str),
        owned: owned.map(|topics| topics.iter().map(to_owned).collect()),
        client: ctx.client(),
        must_have_id: ctx.version >= 1,
        visible_topics: ctx.visible_topics(),
    };
    let group = group_request.group.clone();
    let heartbeat = ctx.broker.groups.send(&group, group_request).await??;
    Ok(heartbeat_response(&heartbeat).into())
}

fn heartbeat_response(heartbeat: &ConsumerHeartbeatResult) -> ConsumerGroupHeartbeatResponse {
    let assignment = heartbeat.assignment.as_ref().map(|assignment| {
        let topics = assignment.iter().map(|(topic, partitions)| {
            TopicPartitions::default()
                .with_topic_id(topic.0.into())
                .with_partitions(partitions.iter().copied().collect())
        });
        Assignment::default().with_topic_partitions(topics.collect())
    });
    ConsumerGroupHeartbeatResponse::default()
        .with_member_id(Some(stored_text(&heartbeat.member)))
        .with_member_epoch(heartbeat.epoch)
        .with_heartbeat_interval_ms(heartbeat.interval_ms)
        .with_assignment(assignment)
}
