//! Decides the outcome of a heartbeat of a share group member
//! (`GroupMetadataManager.shareGroupHeartbeat`).
//!
//! A heartbeat is handled in these steps, and each step sees the records of the steps before it:
//! 1. create or update the member;
//! 2. raise the group epoch if subscriptions, topics or initialized partitions changed;
//! 3. start the initialization of partitions without a state, and end here to wait for it;
//! 4. compute a new target assignment if the group epoch is ahead and the interval has passed;
//! 5. give the member its target assignment.
//!
//! The functions here have no side effects. `members` applies their results.
//!
//! A *draft* is the group with the records of this request applied to it. The *state* of a
//! partition is what the share coordinator stores for it; a partition is assigned only once its
//! state is initialized.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::assign;
use crate::group::machine::MetadataView;
use crate::group::modern::assignment::{Assignment, MemberSpec};
use crate::group::modern::draft::Draft;
use crate::group::modern::members::{LEAVE_GROUP_EPOCH, group_is_full, is_blank, unknown_member};
use crate::group::modern::topic_hash::topics_hash;
use crate::group::records::{GroupRecord, KEY_STRING_BYTES_MAX};
use crate::group::requests::{HEARTBEAT_WAIT_MAX, ShareHeartbeat, ShareHeartbeatResult};
use crate::group::state::share::{NEVER_ASSIGNED, ShareGroup, ShareMember};
use crate::group::state::share_partitions::StoredPartitions;
use crate::share_settings::ShareSettings;
use crate::share_state::requests::NO_START_OFFSET;
use crate::share_state::{InitializeState, SharePartitionKey};
use barnabas_base::TopicId;
use barnabas_metadata::image::MetadataImage;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_state_machine::Now;

pub(super) type GroupDraft<'a> = Draft<'a, ShareGroup>;

/// The inputs for handling a heartbeat, in addition to the group itself.
pub(super) struct DecisionInputs<'a> {
    pub(super) now: Now,
    pub(super) view: &'a MetadataView,
    pub(super) settings: &'a ShareSettings,
    pub(super) size_max: usize,
}

/// The records and the response of a heartbeat, and the initialization that it starts.
pub(super) struct HeartbeatOutcome {
    pub(super) records: Vec<GroupRecord>,
    /// The states to create once the records are committed.
    pub(super) new_states: Vec<InitializeState>,
    /// `None` if the response waits for the pending change of the group.
    pub(super) result: Option<ShareHeartbeatResult>,
    /// Whether all subscribed partitions are initialized and in the target assignment.
    pub(super) is_settled: bool,
}

/// Checks the fields of a heartbeat that are independent of the group.
pub(super) fn check(req: &ShareHeartbeat) -> Result<(), Refusal> {
    let mut texts = req.rack.iter().chain(req.topics.iter().flatten());
    let words = if is_blank(&req.member) {
        "MemberId can't be empty."
    } else if is_blank(&req.group) {
        "GroupId can't be empty."
    } else if req.rack.as_ref().is_some_and(is_blank) {
        "RackId can't be empty."
    } else if req.epoch == 0 && req.topics.as_ref().is_none_or(BTreeSet::is_empty) {
        "SubscribedTopicNames must be set in first request."
    } else if req.epoch < LEAVE_GROUP_EPOCH {
        "MemberEpoch is invalid."
    } else if texts.any(|text| text.len() > KEY_STRING_BYTES_MAX) {
        // Kafka can decode neither such a request nor the record with its text.
        "A text of the request is too long."
    } else {
        return Ok(());
    };
    Err(Refusal::new(ErrorCode::InvalidRequest, words))
}

/// Handles a heartbeat of a member that joins or stays in the group.
pub(super) fn heartbeat(
    mut draft: GroupDraft<'_>,
    req: &ShareHeartbeat,
    inputs: &DecisionInputs<'_>,
) -> Result<HeartbeatOutcome, Refusal> {
    let is_resubscribed = update_member(&mut draft, req, inputs.size_max)?;
    let mut new_states = Vec::new();
    let mut missing = Assignment::new();
    if draft.group.activity.settled_version != Some(inputs.view.version) {
        missing = uninitialized(&draft.group, &inputs.view.image);
        new_states = update_group(&mut draft, is_resubscribed, &missing, inputs);
    }
    let pending = draft.group.activity.change.as_ref();
    // The response waits for an initialization only if that has just begun, and concerns a topic of
    // this member.
    let is_due_soon = !new_states.is_empty()
        || pending.is_some_and(|it| inputs.now.instant < it.since + HEARTBEAT_WAIT_MAX);
    let member = draft.group.members[&req.member].clone();
    let mut topics = topic_ids(&member.topics, &inputs.view.image);
    let waits = req.may_wait && is_due_soon && topics.any(|id| missing.contains_key(&id));
    let result = (!waits).then(|| {
        if draft.group.epoch > draft.group.target_epoch && may_assign(&draft.group, inputs) {
            assign_targets(&mut draft, inputs);
        }
        respond(&mut draft, &member, req, inputs)
    });
    Ok(HeartbeatOutcome {
        is_settled: missing.is_empty() && draft.group.epoch <= draft.group.target_epoch,
        records: draft.records,
        new_states,
        result,
    })
}

/// Creates or updates the member that sent a heartbeat. Returns whether its subscription changed.
fn update_member(
    draft: &mut GroupDraft<'_>,
    req: &ShareHeartbeat,
    size_max: usize,
) -> Result<bool, Refusal> {
    let member = match draft.group.members.get(&req.member) {
        Some(member) => member.clone(),
        None if draft.group.members.len() >= size_max => {
            return Err(group_is_full("share", size_max));
        }
        None if req.epoch == 0 && !req.is_repeated => {
            Arc::new(ShareMember::new(req.member.clone()))
        }
        None => return Err(unknown_member(&req.group, &req.member)),
    };
    check_epoch(&member, req.epoch)?;
    let topics = req.topics.as_ref().filter(|it| **it != member.topics);
    let rack = req.rack.as_ref().or(member.rack.as_ref());
    if topics.is_some() || rack != member.rack.as_ref() || req.client != member.client {
        let updated = ShareMember {
            rack: rack.cloned(),
            client: req.client.clone(),
            topics: topics.unwrap_or(&member.topics).clone(),
            ..ShareMember::new(member.id.clone())
        };
        draft.write(updated.metadata_record(&req.group));
    }
    Ok(topics.is_some())
}

/// Accepts a rejoin, the member epoch, and the previous one from a member that missed a response.
fn check_epoch(member: &ShareMember, epoch: i32) -> Result<(), Refusal> {
    let (compared, previous) = if epoch == 0 || epoch == member.epoch {
        return Ok(());
    } else if epoch > member.epoch {
        ("greater", String::new())
    } else if epoch == member.previous_epoch {
        return Ok(());
    } else {
        let previous = member.previous_epoch;
        let words = format!(", and it does not match the previous member epoch ({previous})");
        ("smaller", words)
    };
    let words = format!(
        "The share group member has a {compared} member epoch ({epoch}) than the one known by the \
         group coordinator ({}){previous}. The member must abandon all its partitions and rejoin.",
        member.epoch
    );
    Err(Refusal::new(ErrorCode::FencedMemberEpoch, words))
}

/// Raises the group epoch if needed, and marks the `missing` partitions as initializing unless the
/// group has to wait for that. Returns their states.
fn update_group(
    draft: &mut GroupDraft<'_>,
    is_resubscribed: bool,
    missing: &Assignment,
    inputs: &DecisionInputs<'_>,
) -> Vec<InitializeState> {
    let group = &*draft.group;
    let image = &*inputs.view.image;
    let initializes = !missing.is_empty()
        && group.activity.change.is_none()
        && group
            .activity
            .retry_at
            .is_none_or(|at| at <= inputs.now.instant);
    // A retry raises the group epoch, which becomes the state epoch of its request. The request of
    // the earlier attempt may still arrive, even from an earlier coordinator. The higher epoch
    // fences it, so it cannot erase the progress that members have made by then.
    let mut topics = missing.keys();
    let is_retry = initializes && topics.any(|id| group.partitions.initializing.contains_key(id));
    let hash = topics_hash(group.subscribed(), image);
    if is_resubscribed
        || is_retry
        || hash != group.metadata_hash
        || (group.epoch <= group.target_epoch && has_unassigned_partitions(group, image))
    {
        draft.write(draft.group.next_epoch_record(hash));
    }
    if initializes {
        begin_initializing(draft, missing, image)
    } else {
        Vec::new()
    }
}

/// Writes the record that marks the `missing` partitions as initializing, and returns the requests
/// for their states.
fn begin_initializing(
    draft: &mut GroupDraft<'_>,
    missing: &Assignment,
    image: &MetadataImage,
) -> Vec<InitializeState> {
    let mut stored = StoredPartitions::clone(&draft.group.partitions);
    let mut states = Vec::new();
    for topic in missing
        .keys()
        .filter_map(|id| image.topics.topic_by_id(*id))
    {
        // A partition that was added to a topic which the group already consumes starts at offset
        // 0, because all its records were written during the subscription. For a new topic,
        // `share.auto.offset.reset` decides later.
        let start_offset = if stored.initialized.contains_key(&topic.id) {
            0
        } else {
            NO_START_OFFSET
        };
        let partitions = missing[&topic.id].iter().copied();
        stored.begin_initializing(topic.id, &topic.name, partitions.clone());
        states.extend(partitions.map(|partition| InitializeState {
            key: SharePartitionKey {
                group: draft.group.id.clone(),
                topic_id: topic.id,
                partition,
            },
            state_epoch: draft.group.epoch,
            start_offset,
        }));
    }
    draft.write(stored.record(&draft.group.id));
    states
}

fn topic_ids<'a>(
    names: impl IntoIterator<Item = &'a Arc<str>>,
    image: &MetadataImage,
) -> impl Iterator<Item = TopicId> {
    let names = names.into_iter();
    names.filter_map(|name| Some(image.topics.topic_by_name(name)?.id))
}

/// The subscribed partitions that have no state yet.
pub(super) fn uninitialized(group: &ShareGroup, image: &MetadataImage) -> Assignment {
    let topics = group.subscribed();
    let topics = topics.filter_map(|name| image.topics.topic_by_name(name));
    let missing = topics.map(|topic| {
        let known = group.partitions.initialized.get(&topic.id);
        let all = topic.partitions.keys().copied();
        let missing = all.filter(|index| !known.is_some_and(|it| it.contains(index)));
        (topic.id, missing.collect::<BTreeSet<_>>())
    });
    missing.filter(|(_, it)| !it.is_empty()).collect()
}

/// The initialized partitions of topics.
fn assignable(group: &ShareGroup, topics: impl Iterator<Item = TopicId>) -> Assignment {
    let initialized = &group.partitions.initialized;
    let topics = topics.filter_map(|id| Some((id, initialized.get(&id)?.clone())));
    topics.collect()
}

/// Whether the target assignment lacks a partition that is subscribed and initialized.
pub(super) fn has_unassigned_partitions(group: &ShareGroup, image: &MetadataImage) -> bool {
    let mut left = assignable(group, topic_ids(group.subscribed(), image));
    for (topic, assigned) in group.targets.values().flat_map(|it| it.iter()) {
        if let Some(left) = left.get_mut(topic) {
            for index in assigned {
                left.remove(index);
            }
        }
    }
    left.values().any(|it| !it.is_empty())
}

/// Whether the assignment interval has passed. A timestamp in the future comes from another
/// coordinator's clock, and counts as old.
fn may_assign(group: &ShareGroup, inputs: &DecisionInputs<'_>) -> bool {
    let age_ms = u128::try_from(inputs.now.age_ms(group.assigned_at_ms));
    group.assigned_at_ms == NEVER_ASSIGNED
        || !age_ms.is_ok_and(|ms| ms < inputs.settings.assignment_interval.as_millis())
}

/// Runs the assignor, and writes the target assignments that have changed and their epoch.
fn assign_targets(draft: &mut GroupDraft<'_>, inputs: &DecisionInputs<'_>) {
    let group = &*draft.group;
    let image = &*inputs.view.image;
    let mut subscriptions = BTreeMap::new();
    let members = group.members.values().map(|member| {
        let topics = subscriptions.entry(&member.topics);
        let topics = topics.or_insert_with(|| Arc::new(topic_ids(&member.topics, image).collect()));
        MemberSpec {
            id: member.id.clone(),
            instance_id: None,
            topics: Arc::clone(topics),
            previous_assignment: match group.targets.get(&member.id) {
                Some(target) => target.clone(),
                None => Arc::new(member.assigned.clone()),
            },
        }
    });
    let members: Vec<_> = members.collect();
    let partitions = assignable(group, topic_ids(group.subscribed(), image));
    for (member, target) in members.iter().zip(assign::assign(&members, &partitions)) {
        if draft.group.targets.get(&member.id).map(Arc::as_ref) != Some(&target) {
            draft.write(draft.group.target_record(&member.id, &target));
        }
    }
    draft.write(draft.group.target_epoch_record(inputs.now.wall_ms));
}

/// Moves a member to its target assignment, and returns the response to its heartbeat.
fn respond(
    draft: &mut GroupDraft<'_>,
    member: &ShareMember,
    req: &ShareHeartbeat,
    inputs: &DecisionInputs<'_>,
) -> ShareHeartbeatResult {
    let next = reconcile(&draft.group, member, &inputs.view.image);
    let current = next.as_ref().unwrap_or(member);
    if current != member {
        // This last record is not applied to the draft, because that would copy an otherwise
        // unchanged group.
        draft.records.push(current.assignment_record(&req.group));
    }
    let needs_assignment = req.epoch == 0
        || req.epoch != member.epoch
        || req.topics.is_some()
        || next
            .as_ref()
            .is_some_and(|it| it.assigned != member.assigned);
    ShareHeartbeatResult {
        epoch: current.epoch,
        interval: inputs.settings.heartbeat_interval,
        assignment: needs_assignment.then(|| current.assigned.clone()),
    }
}

/// The member with the epoch and the partitions that it gets now; `None` if it is up to date.
fn reconcile(
    group: &ShareGroup,
    member: &ShareMember,
    image: &MetadataImage,
) -> Option<ShareMember> {
    let is_delayed = group.epoch > group.target_epoch;
    if member.epoch == group.target_epoch && !is_delayed {
        return None;
    }
    let mut next = member.clone();
    if member.epoch != group.target_epoch {
        next.previous_epoch = member.epoch;
        next.epoch = group.target_epoch;
        next.assigned = Assignment::clone(&group.target(&member.id));
    }
    let subscribed: BTreeSet<_> = topic_ids(&member.topics, image).collect();
    next.assigned.retain(|topic, _| subscribed.contains(topic));
    if is_delayed && next.assigned.is_empty() {
        // The target assignment is delayed, and Apache Kafka leaves the member idle until its next
        // heartbeat. Partitions of a share group can have several members, so it is safe to give it
        // some right away.
        let partitions = assignable(group, subscribed.into_iter());
        next.assigned = assign::provisional(&partitions, group.members.len());
    }
    Some(next)
}
