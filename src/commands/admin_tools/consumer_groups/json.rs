//! The parts of `--json` that the tools for all types of groups share.

use serde_json::{Value, json};

use super::partitions::Offsets;
use crate::json_output::{self, merged, non_empty};
use barnabas_admin::Admin;
use barnabas_admin::groups::{Group, ListedGroup, Member};
use barnabas_tool_support::exception::Exception;
use barnabas_tool_support::options::Options;

/// The actions that support `--json`.
pub(crate) const ACTIONS: &[&str] = &["list", "describe", "reset-offsets"];

/// A type or a state; `None` if the broker has sent none, or one that the tool does not know.
fn known(name: &str) -> Option<&str> {
    non_empty(name).filter(|it| *it != super::groups::UNKNOWN)
}

pub(crate) fn print_list(groups: &[ListedGroup]) {
    let groups = groups.iter().map(|group| {
        json!({
            "name": group.id,
            "type": known(&group.kind).map(str::to_lowercase),
            "protocol": non_empty(&group.protocol_type),
            "state": known(&group.state),
        })
    });
    json_output::print_list("groups", groups);
}

/// Describes a group with the fields that all groups have, plus `fields`.
pub(crate) fn described(group: &Group, fields: Value) -> Value {
    let common = json!({
        "name": group.id,
        "state": known(&group.state),
        "assignor": non_empty(&group.assignor),
        "group_epoch": group.epochs.map(|it| it.group),
        "target_assignment_epoch": group.epochs.map(|it| it.target_assignment),
        "member_count": group.members.len(),
    });
    merged(common, fields)
}

/// The fields of `--state`.
pub(crate) async fn coordinator(admin: &mut Admin, id: &str) -> Result<Value, Exception> {
    let node_id = admin.group_coordinator(id).await?;
    let node = admin.nodes().into_iter().find(|node| node.id == node_id);
    let (host, port) = node.map(|node| (node.host, node.port)).unzip();
    Ok(json!({ "coordinator": { "id": node_id, "host": host, "port": port } }))
}

/// Describes a member with the fields that all members have, plus `fields` for its type of group.
pub(crate) fn member(member: &Member, fields: Value) -> Value {
    let common = json!({
        "member_id": member.id,
        "instance_id": non_empty(&member.instance_id),
        "client_id": member.client_id,
        "host": member.host,
        "epoch": member.epoch,
        "assignment": json_output::partitions(&member.assignment),
    });
    merged(common, fields)
}

/// Prints the plan of a reset. A group that cannot be reset has no rows.
pub(crate) fn print_resets(resets: &[(String, Offsets)], options: &Options) {
    let rows = resets.iter().flat_map(|(id, offsets)| {
        offsets.iter().map(move |((topic, index), offset)| {
            json!({ "group": id, "topic": topic, "partition": index, "new_offset": offset })
        })
    });
    json_output::print(&json!({
        "dry_run": !options.has("execute"),
        "offsets": Value::from_iter(rows),
    }));
}
