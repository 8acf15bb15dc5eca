//! The latest rebalances of a group whose coordinator is this broker.

use std::time::Duration;

use serde_json::{Value, json};

use super::recording::start;
use super::visibility::may_read;
use crate::context::{NodeContext, RequestContext};
use barnabas_coordinator::group::requests::{ListRebalances, ListedRebalance, NamedMember};
use barnabas_protocol::error::Refusal;
use barnabas_security::acl::{Operation, Resource};

/// Rebalance reasons of the Java consumer that are fixed texts. They cannot contain a topic name,
/// so they are shown without a check of ACLs.
const OPEN_CLIENT_REASONS: &[&str] = &[
    "consumer poll timeout has expired.",
    "rebalance enforced by user",
    "the consumer is being closed",
    "the consumer unsubscribed from all topics",
];

/// Why each rebalance began, how long it took and who was late; newest first.
pub async fn rebalances(ctx: &RequestContext, group: &str) -> Result<Value, Refusal> {
    start(&ctx.broker);
    ctx.authorize(Operation::Describe, Resource::Group(group))?;
    let request = ListRebalances {
        group: group.into(),
    };
    let listed = ctx.broker.groups.send(group, request).await?;
    Ok(listed.iter().map(|it| rebalance_json(ctx, it)).collect())
}

fn rebalance_json(ctx: &NodeContext, rebalance: &ListedRebalance) -> Value {
    let is_readable = |text: &&str| OPEN_CLIENT_REASONS.contains(text) || may_read(ctx, text);
    let reason = match rebalance.client_reason.as_deref().filter(is_readable) {
        Some(text) => format!("{} (the client's reason: {text})", rebalance.reason),
        None => rebalance.reason.to_owned(),
    };
    let late = rebalance.late.iter().map(|late| {
        let mut member = member_json(&late.member);
        member["waitedMs"] = millis(late.waited).into();
        member["removed"] = late.is_removed.into();
        member
    });
    json!({
        "at": rebalance.at_ms,
        "durationMs": rebalance.end.map(|(duration, _)| millis(duration)),
        "epoch": rebalance.end.map(|(_, epoch)| epoch),
        "reason": reason,
        "member": rebalance.member.as_ref().map(member_json),
        "late": Value::from_iter(late),
    })
}

fn member_json(member: &NamedMember) -> Value {
    let host = member.client.host.trim_start_matches('/');
    json!({"id": &*member.id, "clientId": &*member.client.id, "host": host})
}

fn millis(duration: Duration) -> u64 {
    duration.as_millis().try_into().unwrap_or(u64::MAX)
}
