//! Resets the offsets of a group in two calls: one plans, and the other executes exactly that plan.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::json;

use super::groups::{find, members};
use super::topic_changes::done_in_all;
use crate::context::{Context, describe_topic};
use crate::failure::{Answer, Failure};
use crate::values::Exact;
use barnabas_admin::groups::{ListedGroup, Member};
use barnabas_admin::resets::Goal;
use barnabas_admin::{Admin, Attempts, Partition};
use barnabas_client::{EARLIEST, LATEST};
use barnabas_security::acl::Resource;

/// The reset that the user asks for. `value` is the offset, time or distance that `to` needs.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Wish {
    id: String,
    /// If this is `None`, the plan covers all partitions of the topics that the group reads. A
    /// shift then covers only those that have an offset.
    topic: Option<String>,
    partition: Option<i32>,
    to: To,
    value: Option<Exact>,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
enum To {
    Earliest,
    Latest,
    Offset,
    Time,
    Shift,
}

/// The planned reset of one partition. It is executed only if the group is still at `from`.
#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
struct Change {
    topic: String,
    index: i32,
    from: Option<Exact>,
    to: Exact,
    /// The log start offset, from which a group without an offset may have to read.
    start: Option<Exact>,
    end: Exact,
}

pub(super) async fn plan(ctx: &Context, wish: Wish) -> Answer {
    let goal = match (wish.to, wish.value) {
        (To::Earliest, _) => Goal::Earliest,
        (To::Latest, _) => Goal::Latest,
        (To::Offset, Some(Exact(offset @ 0..))) => Goal::Offset(offset),
        (To::Time, Some(Exact(time @ 0..))) => Goal::Timestamp(time),
        (To::Shift, Some(Exact(count))) => Goal::Shift(count),
        (To::Offset | To::Time | To::Shift, _) => {
            return Err(Failure::invalid(
                "Give an offset or a time from 0 on, or a distance.",
            ));
        }
    };
    let mut admin = ctx.writer(Attempts::Repeated).await?;
    let group = find(ctx, &mut admin, &wish.id).await?;
    let present = positions(&mut admin, &group).await?;
    let members = members(&mut admin, &group).await?.members;
    let mut partitions = match &wish.topic {
        Some(name) => {
            let partitions = describe_topic(&mut admin, name).await?.partitions;
            Vec::from_iter(partitions.iter().map(|it| (name.clone(), it.index)))
        }
        None if matches!(wish.to, To::Shift) => Vec::from_iter(present.keys().cloned()),
        None => partitions_of_group(ctx, &mut admin, &present, &members).await?,
    };
    partitions.retain(|it| wish.partition.is_none_or(|index| index == it.1));
    partitions.sort();
    if partitions.is_empty() {
        return Err(Failure::invalid(
            "No partition is selected. Name a topic, and one of its partitions or none.",
        ));
    }
    let resets = admin.plan_reset(&partitions, &present, goal).await?;
    let resets = resets.map_err(|(topic, index)| {
        Failure::invalid(format_args!(
            "The group has no offset in {topic}-{index} that could be shifted."
        ))
    })?;
    let starts = admin.all_offsets(&partitions, EARLIEST).await?;
    let ends = admin.all_offsets(&partitions, LATEST).await?;
    let changes = Vec::from_iter(resets.into_iter().map(|(key, reset)| Change {
        from: present.get(&key).copied().map(Exact),
        start: starts.get(&key).copied().map(Exact),
        end: Exact(ends[&key]),
        topic: key.0,
        index: key.1,
        to: Exact(reset.offset),
    }));
    Ok(json!({"hasMembers": !members.is_empty(), "changes": changes}))
}

/// All partitions of the visible topics in which a group has an offset or an assignment.
async fn partitions_of_group(
    ctx: &Context,
    admin: &mut Admin,
    present: &BTreeMap<Partition, i64>,
    members: &[Member],
) -> Result<Vec<Partition>, Failure> {
    let mut names = BTreeSet::from_iter(present.keys().map(|it| it.0.as_str()));
    for member in members {
        names.extend(member.assignment.iter().map(|it| it.0.as_str()));
    }
    names.retain(|it| ctx.sees(Resource::Topic(it)));
    let mut partitions = BTreeSet::from_iter(present.keys().cloned());
    for topic in admin.metadata(Some(&Vec::from_iter(names))).await?.topics {
        let all = topic.partitions.iter();
        partitions.extend(all.map(|it| (topic.name.clone(), it.index)));
    }
    Ok(Vec::from_iter(partitions))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Plan {
    id: String,
    changes: Vec<Change>,
}

pub(super) async fn execute(ctx: &Context, Plan { id, changes }: Plan) -> Answer {
    if changes.is_empty() || changes.iter().any(|it| it.to.0 < 0) {
        return Err(Failure::invalid("A plan needs offsets from 0 on."));
    }
    let mut admin = ctx.writer(Attempts::Repeated).await?;
    let group = find(ctx, &mut admin, &id).await?;
    if !members(&mut admin, &group).await?.members.is_empty() {
        return Err(Failure::invalid(
            "The group has members. Stop them, and try again.",
        ));
    }
    let present = positions(&mut admin, &group).await?;
    let mut offsets = BTreeMap::new();
    for it in changes {
        let key = (it.topic, it.index);
        if present.get(&key).copied().map(Exact) != it.from {
            return Err(Failure::changed("The offsets of the group have changed"));
        }
        offsets.insert(key, it.to.0);
    }
    done_in_all(if is_share(&group) {
        admin.alter_share_offsets(&id, &offsets).await?
    } else {
        admin.commit_offsets(&id, &offsets).await?
    })
}

fn is_share(group: &ListedGroup) -> bool {
    group.kind.eq_ignore_ascii_case("share")
}

/// The committed offsets of a group, or the start offsets of a share group.
async fn positions(
    admin: &mut Admin,
    group: &ListedGroup,
) -> Result<BTreeMap<Partition, i64>, Failure> {
    let mut positions = BTreeMap::new();
    if is_share(group) {
        for (key, offset) in admin.share_offsets(&group.id).await? {
            positions.extend(offset?.start.map(|start| (key, start)));
        }
    } else {
        for (key, offset) in admin.committed_offsets(&group.id).await? {
            positions.insert(key, offset?.offset);
        }
    }
    Ok(positions)
}
