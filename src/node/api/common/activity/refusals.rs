//! The requests and connections that this broker has refused lately.

use serde_json::{Value, json};

use super::recording::start;
use super::visibility::{is_restricted, may_read, may_see};
use crate::context::{NodeContext, RequestContext};
use barnabas_net::activity::{Cause, RefusalEntry, SCHEMA_REGISTRY};
use barnabas_protocol::error::ErrorCode;
use barnabas_security::acl::{Operation, Resource};

/// The errors whose messages name nothing but the topic or the group of the refusal. A user who may
/// see the refusal may therefore see its message too.
const WITH_OPEN_MESSAGE: &[ErrorCode] = &[
    ErrorCode::FencedMemberEpoch,
    ErrorCode::GroupMaxSizeReached,
    ErrorCode::InvalidPartitions,
    ErrorCode::InvalidReplicationFactor,
    ErrorCode::UnreleasedInstanceId,
    ErrorCode::UnsupportedAssignor,
];

/// Lists the refusals, newest first, without those for topics or groups that the user may not
/// describe. A user without Describe on the cluster gets only the refusals of its own principal.
pub fn refusals(ctx: &RequestContext) -> Value {
    start(&ctx.broker);
    let activity = &ctx.node.activity;
    let is_restricted = is_restricted(ctx);
    let mut entries = activity.refusals();
    entries.retain(
        |RefusalEntry {
             client, refused, ..
         }| {
            (!is_restricted || client.principal.as_ref() == Some(&ctx.session.principal))
                && refused
                    .topic
                    .iter()
                    .all(|name| may_see(ctx, name, Resource::Topic))
                && refused
                    .group
                    .iter()
                    .all(|name| may_see(ctx, name, Resource::Group))
        },
    );
    let listed = entries.iter().map(|entry| {
        let RefusalEntry {
            client, refused, ..
        } = entry;
        json!({
            "node": ctx.node.node_id.0,
            "at": entry.last_ms,
            "count": entry.count,
            "api": refused.api,
            "error": refused.error.map(ErrorCode::name),
            "reason": reason(ctx, entry),
            "host": client.host.to_string(),
            "user": &*client.user,
            "clientId": client.client_id.as_deref(),
            "topic": refused.topic.as_deref(),
            "group": refused.group.as_deref(),
        })
    });
    let mut answer = json!({"refusals": Value::from_iter(listed)});
    if is_restricted {
        answer["restricted"] = true.into();
    }
    answer
}

/// Explains a refusal: by its cause if one was found, and otherwise by its error message.
fn reason(ctx: &NodeContext, entry: &RefusalEntry) -> String {
    match entry.refused.cause {
        Some(Cause::MissingPermission {
            operation,
            resource,
        }) => format!("the user lacks the permission {operation:?} on {resource}"),
        Some(Cause::MissingTopic) => "the topic does not exist".to_owned(),
        Some(Cause::TooLarge {
            bytes,
            option,
            bytes_max,
        }) => {
            let topic = entry.refused.topic.as_deref().map(Resource::Topic);
            if topic.is_some_and(|it| ctx.may_quietly(Operation::DescribeConfigs, it)) {
                format!("the batch has {bytes} bytes, and {option} is {bytes_max}")
            } else {
                format!("the batch has {bytes} bytes, which exceeds {option}")
            }
        }
        None => message(ctx, entry).to_owned(),
    }
}

/// Returns the recorded message if it cannot reveal a name that the user may not see. Otherwise
/// returns a generic message.
fn message<'a>(ctx: &NodeContext, entry: &'a RefusalEntry) -> &'a str {
    let refused = &entry.refused;
    let is_open = match (refused.api, refused.error) {
        (None, _) => true,
        // Such a message is about one batch for the topic of the entry.
        (Some("Produce"), Some(_)) => refused.topic.is_some(),
        // The user has got this message in the response.
        (Some(SCHEMA_REGISTRY), _) => {
            entry.client.principal.as_ref() == Some(&ctx.session.principal)
        }
        (Some(_), error) => error.is_some_and(|it| WITH_OPEN_MESSAGE.contains(&it)),
    };
    match (refused.message.as_deref(), refused.error) {
        (Some(message), _) if is_open || may_read(ctx, message) => message,
        (_, Some(error)) => error.message(),
        (_, None) if refused.api == Some(SCHEMA_REGISTRY) => "the registry has refused a request",
        (_, None) => "the request has failed, and its connection was closed",
    }
}
