//! ShareGroupHeartbeat: version 1. It is refused with UNSUPPORTED_VERSION while the cluster does not
//! serve share groups (KIP-932).

use std::sync::{Arc, LazyLock};

use kafka_protocol::messages::share_group_heartbeat_response::{Assignment, TopicPartitions};
use kafka_protocol::messages::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse};

use barnabas_api_common::context::RequestContext;
use barnabas_api_common::serve::Reply;
use barnabas_api_common::text::to_arc_str;
use barnabas_base::logging::warn;
use barnabas_coordinator::group::requests::ShareHeartbeat;
use barnabas_coordinator::share_settings::serves_share_groups;
use barnabas_metadata::image::features::SHARE_VERSION;
use barnabas_os::node_denial::NodeDenialLog;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_security::acl::{Operation, Resource};

const LOGGER: &str = "barnabas::api::groups::share";

/// The length of a UUID with hyphens.
const MEMBER_ID_LENGTH_MAX: usize = 36;

/// Refuses a request while share groups are disabled.
pub fn check_enabled(ctx: &RequestContext) -> Result<(), ErrorCode> {
    if serves_share_groups(ctx.image(), ctx.node.options.startup_config()) {
        Ok(())
    } else {
        Err(ErrorCode::UnsupportedVersion)
    }
}

/// Logs what enables share groups, at most once a minute.
fn log_refused_member() {
    static LOG: LazyLock<NodeDenialLog> = LazyLock::new(NodeDenialLog::default);
    if LOG.is_due() {
        warn!(
            "a member of a share group is refused while {SHARE_VERSION} is 0; to change that, run \
             `barnabas features --bootstrap-server HOST:PORT upgrade --feature {SHARE_VERSION}=1`"
        );
    }
}

/// Handles the heartbeat of a member, which also joins and leaves the group this way.
pub(crate) async fn heartbeat(
    ctx: RequestContext,
    request: Arc<ShareGroupHeartbeatRequest>,
) -> Result<Reply<ShareGroupHeartbeatResponse>, Refusal> {
    check_enabled(&ctx).inspect_err(|_| log_refused_member())?;
    ctx.authorize(Operation::Read, Resource::Group(&request.group_id))?;
    if !(1..=MEMBER_ID_LENGTH_MAX).contains(&request.member_id.encode_utf16().count()) {
        return Err(ErrorCode::InvalidRequest.into());
    }
    let topics = request.subscribed_topic_names.as_ref();
    for topic in topics.into_iter().flatten() {
        ctx.authorize(Operation::Describe, Resource::Topic(topic))?;
    }
    // Memory is checked only for a heartbeat with these fields, which the group stores. A negative
    // epoch leaves the group, and epoch 0 joins it.
    if request.member_epoch >= 0 && (topics.is_some() || request.rack_id.is_some()) {
        ctx.admit_member(&request.group_id, request.member_epoch == 0)
            .await?;
    }
    let group_request = ShareHeartbeat {
        group: to_arc_str(&request.group_id),
        member: to_arc_str(&request.member_id),
        epoch: request.member_epoch,
        rack: request.rack_id.as_ref().map(to_arc_str),
        topics: topics.map(|names| names.iter().map(|name| to_arc_str(name)).collect()),
        client: ctx.client(),
        may_wait: true,
        is_repeated: false,
    };
    let result = ctx.broker.groups.share_heartbeat(group_request).await?;
    let assignment = result.assignment.map(|assignment| {
        let topics = assignment.into_iter().map(|(topic, partitions)| {
            TopicPartitions::default()
                .with_partitions(Vec::from_iter(partitions))
                .with_topic_id(topic.0.into())
        });
        Assignment::default().with_topic_partitions(topics.collect())
    });
    let interval_ms = i32::try_from(result.interval.as_millis()).unwrap_or(i32::MAX);
    Ok(ShareGroupHeartbeatResponse::default()
        .with_member_id(Some(request.member_id.clone()))
        .with_member_epoch(result.epoch)
        .with_heartbeat_interval_ms(interval_ms)
        .with_assignment(assignment)
        .into())
}
