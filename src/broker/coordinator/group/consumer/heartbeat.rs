//! Decides the outcome of a heartbeat in the consumer protocol (KIP-848; the modern half of
//! `org.apache.kafka.coordinator.group.GroupMetadataManager`).
//!
//! A heartbeat is handled in these steps, and each step sees the records of the steps before it:
//! 1. create or update the member;
//! 2. raise the group epoch if members, subscriptions or topics changed;
//! 3. compute a new target assignment if the group epoch is ahead of it, at most once an interval;
//! 4. move this member one step towards its target assignment.
//!
//! The functions here have no side effects: they read the group, the cluster metadata and the
//! clock. `members` applies their results.
//!
//! A *draft* is the group with the records of this request applied to it. It collects these
//! records, and the stored group changes only when they are appended.

use std::borrow::Cow;
use std::sync::Arc;

use super::assign::Assignor;
use super::config::GroupConfig;
use super::reconcile::{self, OwnedPartitions, ReconciliationTarget};
use super::subscription;
use crate::group::machine::MetadataView;
use crate::group::modern::draft::Draft;
use crate::group::modern::members::{group_is_full, is_blank, unknown_member};
use crate::group::records::{GroupRecord, KEY_STRING_BYTES_MAX};
use crate::group::requests::{ConsumerHeartbeat, ConsumerHeartbeatResult, UnresolvedPatterns};
use crate::group::state::consumer::{
    ConsumerGroup, LEAVE_GROUP_STATIC_EPOCH, Member, MemberState, RefreshState, Resolution,
};
use crate::group::state::share::NEVER_ASSIGNED;
use barnabas_base::TopicId;
use barnabas_base::re2::TopicRegex;
use barnabas_config::release::Release;
use barnabas_metadata::image::MetadataImage;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_state_machine::Now;

/// The minimum interval between two resolutions of the same regular expressions.
const REGEX_REFRESH_INTERVAL_MS: i64 = 10_000;

/// The minimum interval between resolutions of new regular expressions, however many a client
/// sends.
const NEW_REGEX_INTERVAL_MS: i64 = 1000;

/// The inputs for handling a request to a consumer group, in addition to the group itself.
pub(super) struct DecisionInputs<'a> {
    pub(super) now: Now,
    pub(super) view: &'a MetadataView,
    pub(super) config: &'a GroupConfig,
    /// How far the group has already checked the cluster metadata and resolved its regular
    /// expressions.
    pub(super) known: RefreshState,
}

pub(super) type GroupDraft<'a> = Draft<'a, ConsumerGroup>;

impl GroupDraft<'_> {
    /// Creates a new group. `records` are written before those of the group.
    pub(super) fn new(id: Arc<str>, records: Vec<GroupRecord>) -> Self {
        Self::of_new(ConsumerGroup::new(id), records)
    }

    pub(super) fn bump_epoch(&mut self, metadata_hash: i64) {
        let epoch = self.group.epoch.saturating_add(1);
        self.write(self.group.epoch_record(epoch, metadata_hash));
    }

    pub(super) fn remove(&mut self, member: &Arc<str>) {
        for record in self.group.member_tombstones(member) {
            self.write(record);
        }
    }
}

/// The records and the response of a heartbeat, and what is needed to set its timers.
pub(super) struct HeartbeatOutcome {
    pub(super) records: Vec<GroupRecord>,
    /// All members of a group that was just converted to the consumer protocol.
    pub(super) migrated_members: Vec<Arc<Member>>,
    pub(super) result: ConsumerHeartbeatResult,
    /// The new member state, if the assignment record of the member changed.
    pub(super) new_state: Option<MemberState>,
    pub(super) rebalance_timeout_ms: i32,
    /// Regular expressions that must be resolved to topics.
    pub(super) unresolved_regexes: Option<UnresolvedPatterns>,
}

fn refuse<T>(code: ErrorCode, words: impl Into<Cow<'static, str>>) -> Result<T, Refusal> {
    Err(Refusal::new(code, words))
}

/// Checks the fields of a heartbeat that are independent of the group.
pub(super) fn check(req: &ConsumerHeartbeat, config: &GroupConfig) -> Result<(), Refusal> {
    let invalid = |words: &'static str| refuse(ErrorCode::InvalidRequest, words);
    let must_have_id = req.must_have_id || req.epoch > 0 || req.epoch == -1;
    if must_have_id && is_blank(&req.member) {
        return invalid("MemberId can't be empty.");
    }
    if is_blank(&req.group) {
        return invalid("GroupId can't be empty.");
    }
    if req.instance.as_ref().is_some_and(is_blank) {
        return invalid("InstanceId can't be empty.");
    }
    if req.rack.as_ref().is_some_and(is_blank) {
        return invalid("RackId can't be empty.");
    }
    let optional = [&req.instance, &req.rack, &req.regex, &req.assignor];
    let texts = [&req.group, &req.member, &req.client.id].into_iter();
    let mut texts = texts
        .chain(optional.into_iter().flatten())
        .chain(req.topics.iter().flatten());
    if texts.any(|text| text.len() > KEY_STRING_BYTES_MAX) {
        // Kafka cannot even decode a request with such long strings, and no record can store them.
        return invalid("A text of the request is too long.");
    }
    match req.epoch {
        0 => check_join(req)?,
        LEAVE_GROUP_STATIC_EPOCH if req.instance.is_none() => {
            return invalid("InstanceId can't be null.");
        }
        ..LEAVE_GROUP_STATIC_EPOCH => return invalid("MemberEpoch is invalid."),
        _ => {}
    }
    match &req.assignor {
        Some(name) if config.assignor(name).is_none() => {
            let known: Vec<_> = config.assignors.iter().map(|(name, _)| &**name).collect();
            let words = format!(
                "ServerAssignor {name} is not supported. Supported assignors: {}.",
                known.join(", ")
            );
            refuse(ErrorCode::UnsupportedAssignor, words)
        }
        _ => Ok(()),
    }
}

/// Checks that a heartbeat with epoch 0, which joins the group, has all required fields.
fn check_join(req: &ConsumerHeartbeat) -> Result<(), Refusal> {
    let words = if req.rebalance_timeout_ms.is_none() {
        "RebalanceTimeoutMs must be provided in first request."
    } else if req.owned.as_ref().is_none_or(|owned| !owned.is_empty()) {
        "TopicPartitions must be empty when (re-)joining."
    } else if req.topics.is_none() && req.regex.is_none() {
        "Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when (re-)joining."
    } else {
        return Ok(());
    };
    refuse(ErrorCode::InvalidRequest, words)
}

/// Handles a heartbeat of a member that joins or stays in the group. `id` is the member id, which
/// the coordinator generates for members that send none.
pub(super) fn heartbeat(
    mut draft: GroupDraft<'_>,
    id: Arc<str>,
    req: &ConsumerHeartbeat,
    inputs: &DecisionInputs<'_>,
) -> Result<HeartbeatOutcome, Refusal> {
    refuse_if_full(&draft.group, &id, inputs.config)?;
    let entry = MemberRequest {
        member: &id,
        instance: req.instance.as_ref(),
        joins: req.epoch == 0,
        is_classic: false,
    };
    let member = find_or_create_member(&mut draft, &entry, |member| check_epoch(member, req))?;
    let updated = updated_member(&member, req);
    let unresolved = update_subscription(&mut draft, &member, &updated, inputs)?;
    let owned = req.owned.as_deref();
    let reconciled = assign_and_reconcile(&mut draft, &member, &updated, owned, inputs)?;
    let new_state = (reconciled != updated).then_some(reconciled.state);

    // A client sends all its fields again after an error or a timeout. It may have missed a
    // response then, so it gets its assignment even if that is unchanged.
    let is_full = req.rebalance_timeout_ms.is_some()
        && (req.topics.is_some() || req.regex.is_some())
        && req.owned.is_some();
    let needs_assignment = req.epoch == 0 || is_full || reconciled.assigned != member.assigned;
    let result = ConsumerHeartbeatResult {
        member: id,
        epoch: reconciled.epoch,
        interval_ms: inputs.config.interval_ms,
        assignment: needs_assignment.then(|| reconciled.assigned.clone()),
    };
    let migrated_members = if draft.is_new {
        draft.group.members.values().cloned().collect()
    } else {
        Vec::new()
    };
    Ok(HeartbeatOutcome {
        records: draft.records,
        migrated_members,
        result,
        new_state,
        rebalance_timeout_ms: reconciled.rebalance_timeout_ms,
        unresolved_regexes: unresolved.map(|it| UnresolvedPatterns::new(it, &req.visible_topics)),
    })
}

pub(super) fn refuse_if_full(
    group: &ConsumerGroup,
    member: &str,
    config: &GroupConfig,
) -> Result<(), Refusal> {
    if group.members.len() < config.size_max || group.members.contains_key(member) {
        return Ok(());
    }
    Err(group_is_full("consumer", config.size_max))
}

/// The member that sent a request, and the protocol it uses.
pub(super) struct MemberRequest<'a> {
    pub(super) member: &'a Arc<str>,
    pub(super) instance: Option<&'a Arc<str>>,
    /// Whether the member may be new to the group.
    pub(super) joins: bool,
    pub(super) is_classic: bool,
}

/// Finds or creates the member that sent a request. `check` validates an existing member. A
/// rejoining static member with a new member id replaces its old entry.
pub(super) fn find_or_create_member(
    draft: &mut GroupDraft<'_>,
    entry: &MemberRequest<'_>,
    check: impl Fn(&Member) -> Result<(), Refusal>,
) -> Result<Member, Refusal> {
    let Some(instance) = entry.instance else {
        let known = draft.group.members.get(entry.member);
        let member = match known {
            Some(member) => Member::clone(member),
            None if entry.joins => Member::new(entry.member.clone()),
            None => return Err(unknown_member(&draft.group.id, entry.member)),
        };
        check(&member)?;
        return Ok(member);
    };
    let holder = draft.group.static_member(instance).cloned();
    if !entry.joins {
        let holder = check_instance_owner(holder, instance, entry.member)?;
        check(&holder)?;
        return Ok(Member::clone(&holder));
    }
    let Some(holder) = holder else {
        let known = draft.group.members.get(entry.member);
        let member = known.map(|member| Member::clone(member));
        return Ok(member.unwrap_or_else(|| Member::new(entry.member.clone())));
    };

    // A member of the consumer protocol must leave before another can take its instance id. The
    // classic protocol has no such rule: there the newer member always fences the older one.
    let is_released =
        entry.is_classic || holder.is_classic() || holder.epoch == LEAVE_GROUP_STATIC_EPOCH;
    if !is_released {
        let words = format!(
            "Static member {} with instance id {instance} cannot join the group because the \
             instance id is owned by {} member.",
            entry.member, holder.id
        );
        return refuse(ErrorCode::UnreleasedInstanceId, words);
    }
    Ok(replace(draft, &holder, entry.member))
}

/// Returns the member with this instance id if it has the expected member id.
pub(super) fn check_instance_owner(
    holder: Option<Arc<Member>>,
    instance: &str,
    member: &str,
) -> Result<Arc<Member>, Refusal> {
    let Some(holder) = holder else {
        let words = format!("Instance id {instance} is unknown.");
        return refuse(ErrorCode::UnknownMemberId, words);
    };
    if *holder.id != *member {
        let words = format!(
            "Static member {member} with instance id {instance} was fenced by member {}.",
            holder.id
        );
        return refuse(ErrorCode::FencedInstanceId, words);
    }
    Ok(holder)
}

/// Gives the assignment of a static member to its new member id, without raising the group epoch.
fn replace(draft: &mut GroupDraft<'_>, old: &Member, id: &Arc<str>) -> Member {
    let new = Member {
        id: id.clone(),
        epoch: 0,
        previous_epoch: 0,
        ..old.clone()
    };
    let target = draft.group.target(&old.id);
    draft.remove(&old.id);
    let group = draft.group.id.clone();
    draft.write(new.metadata_record(&group));
    draft.write(draft.group.target_record(id, &target));
    draft.write(new.assignment_record(&group));
    new
}

/// Checks the member epoch of a heartbeat. The previous epoch is accepted from a member that missed
/// the last response, if it owns no partitions outside its assignment.
fn check_epoch(member: &Member, req: &ConsumerHeartbeat) -> Result<(), Refusal> {
    let compared = match req.epoch.cmp(&member.epoch) {
        _ if req.epoch == 0 => return Ok(()),
        std::cmp::Ordering::Equal => return Ok(()),
        std::cmp::Ordering::Greater => "greater",
        std::cmp::Ordering::Less => "smaller",
    };
    let missed_one = req.epoch < member.epoch && req.epoch == member.previous_epoch;
    if missed_one && owns_only_assigned_partitions(req.owned.as_deref(), member) {
        return Ok(());
    }
    let words = format!(
        "The consumer group member has a {compared} member epoch ({}) than the one known by the \
         group coordinator ({}). The member must abandon all its partitions and rejoin.",
        req.epoch, member.epoch
    );
    refuse(ErrorCode::FencedMemberEpoch, words)
}

fn owns_only_assigned_partitions(owned: Option<&OwnedPartitions>, member: &Member) -> bool {
    owned.is_some_and(|owned| {
        owned.iter().all(|(topic, partitions)| {
            let assigned = member.assigned.get(topic);
            assigned.is_some_and(|assigned| partitions.iter().all(|p| assigned.contains(p)))
        })
    })
}

/// Applies the fields of a heartbeat to a copy of the member.
fn updated_member(member: &Member, req: &ConsumerHeartbeat) -> Member {
    let mut updated = member.clone();
    let or = |new: &Option<Arc<str>>, old: &Option<Arc<str>>| new.clone().or_else(|| old.clone());
    updated.instance = or(&req.instance, &member.instance);
    updated.rack = or(&req.rack, &member.rack);
    updated.regex = or(&req.regex, &member.regex);
    updated.assignor = or(&req.assignor, &member.assignor);
    if let Some(ms) = req.rebalance_timeout_ms {
        updated.rebalance_timeout_ms = ms;
    }
    if let Some(topics) = &req.topics {
        updated.topics = topics.iter().cloned().collect();
    }
    updated.client = req.client.clone();
    updated.classic = None;
    updated
}

/// Records a changed subscription and raises the group epoch if the subscription or its topics
/// changed. Returns the regular expressions that must be resolved.
pub(super) fn update_subscription(
    draft: &mut GroupDraft<'_>,
    member: &Member,
    updated: &Member,
    inputs: &DecisionInputs<'_>,
) -> Result<Option<Vec<Arc<str>>>, Refusal> {
    let is_unused = draft.group.epoch == 0 && draft.group.members.is_empty();
    if is_unused && inputs.config.release >= Release::V4_3 {
        // A new group begins at epoch 1 with an empty target assignment, as in Kafka 4.3. A member
        // thus has an epoch to enter while the first real assignment is delayed.
        draft.write(draft.group.epoch_record(1, 0));
        draft.write(draft.group.target_epoch_record(1, NEVER_ASSIGNED));
    }
    // Whether the group epoch must rise. It must in a new group, which has to leave epoch 0.
    let mut bumps = draft.group.epoch == 0;
    let before = member.subscribed_regex();
    let after = updated.subscribed_regex();
    // The member's former regular expression, if no other member has it. Its record is deleted.
    let mut unused = None;
    if before != after {
        unused = before.filter(|pattern| draft.group.regex_subscriber_count(pattern) == 1);
        if let Some(pattern) = after {
            if draft.group.regex_subscriber_count(pattern) == 0 {
                check_pattern(pattern)?;
            }
            // If the topics of the expression are known, the subscription changes now. Otherwise
            // the epoch rises once the expression has been resolved.
            bumps |= draft.group.regexes.contains_key(pattern);
        } else {
            // The member has dropped its expression. No resolution follows, so the epoch must rise
            // now.
            bumps = true;
        }
    }
    if updated != member {
        let group = draft.group.id.clone();
        let may_switch = updated.assignor != member.assignor;
        let assignor = may_switch.then(|| inputs.config.assignor_of(&draft.group));
        draft.write(updated.metadata_record(&group));
        bumps |= updated.topics != member.topics
            || assignor.is_some_and(|it| it != inputs.config.assignor_of(&draft.group));
    }
    if let Some(pattern) = unused {
        draft.write(draft.group.regex_record(pattern, None));
    }
    bump_epoch_if_needed(draft, bumps, inputs);
    Ok(regexes_to_resolve(&draft.group, inputs))
}

fn check_pattern(pattern: &str) -> Result<(), Refusal> {
    TopicRegex::compile(pattern).map(drop).or_else(|invalid| {
        let words = format!(
            "SubscribedTopicRegex `{pattern}` is not a valid regular expression: {invalid}."
        );
        refuse(ErrorCode::InvalidRegularExpression, words)
    })
}

/// Raises the group epoch if requested or if the subscribed topics changed.
fn bump_epoch_if_needed(draft: &mut GroupDraft<'_>, bumps: bool, inputs: &DecisionInputs<'_>) {
    // Hashing all subscribed topics is too costly for every heartbeat, and the hash cannot have
    // changed unless the metadata or the set of these topics has.
    let is_metadata_known = inputs.known.version == Some(inputs.view.version);
    if !bumps && is_metadata_known {
        return;
    }
    let has_same_topics = |it: &&ConsumerGroup| it.subscribed().eq(draft.group.subscribed());
    let hash = match draft
        .original
        .filter(|it| is_metadata_known && has_same_topics(it))
    {
        Some(original) => original.metadata_hash,
        None => subscription::group_hash(&draft.group, &inputs.view.image),
    };
    if bumps || hash != draft.group.metadata_hash {
        draft.bump_epoch(hash);
    }
    if draft.group.has_partition_metadata {
        // Kafka 4.0 kept topic metadata in this record. The metadata hash replaces it.
        let key = draft.group.key();
        draft.write(GroupRecord::ConsumerGroupPartitionMetadata(key, None));
    }
}

/// The regular expressions to resolve: those never resolved before, or all of them if the metadata
/// changed some time ago or the last resolution is old.
fn regexes_to_resolve(group: &ConsumerGroup, inputs: &DecisionInputs<'_>) -> Option<Vec<Arc<str>>> {
    if inputs.known.is_resolving {
        return None;
    }
    // A negative age shows that the wall clock has stepped back, and counts as old.
    let age_ms = |at_ms| inputs.now.wall_ms.saturating_sub(at_ms);
    let all = || group.subscribed_regexes().cloned();
    let new: Vec<_> = all().filter(|p| !group.regexes.contains_key(p)).collect();
    if !new.is_empty() {
        let last = inputs.known.resolved.map(|it| it.at_ms);
        let is_soon = |at_ms| (0..NEW_REGEX_INTERVAL_MS).contains(&age_ms(at_ms));
        return (!last.is_some_and(is_soon)).then_some(new);
    }
    let written = group.regexes.values();
    let Resolution { version, at_ms } = written
        .map(|it| Resolution {
            version: it.version,
            at_ms: it.timestamp_ms,
        })
        .chain(inputs.known.resolved)
        .max()?;
    let is_older = |limit_ms| !(0..=limit_ms).contains(&age_ms(at_ms));
    let may_differ = version < inputs.view.version || inputs.known.is_result_dropped;
    let is_stale = may_differ && is_older(REGEX_REFRESH_INTERVAL_MS);
    (is_stale || age_ms(at_ms) > inputs.config.regex_refresh_ms).then(|| all().collect())
}

/// Computes a new target assignment if one is due, and moves the member one step towards its
/// target. `before` is the member without the changes of its request.
pub(super) fn assign_and_reconcile(
    draft: &mut GroupDraft<'_>,
    before: &Member,
    member: &Member,
    owned: Option<&OwnedPartitions>,
    inputs: &DecisionInputs<'_>,
) -> Result<Member, Refusal> {
    if inputs.config.is_assignment_due(&draft.group, inputs.now) {
        assign(draft, inputs);
    }
    let has_new_subscription =
        before.topics != member.topics || before.subscribed_regex() != member.subscribed_regex();
    if member.is_reconciled_to(draft.group.target_epoch) && !has_new_subscription {
        return Ok(member.clone());
    }
    let group = &draft.group;
    let is_subscribed = |topic| subscribes(group, member, topic, &inputs.view.image);
    let target = ReconciliationTarget {
        epoch: group.target_epoch,
        assignment: &group.target(&member.id),
        is_owned: |topic, partition| group.owner(topic, partition).is_some(),
        is_subscribed: &is_subscribed,
        has_new_subscription,
        reported: owned,
    };
    let next = reconcile::reconcile_member(member, &target)?;
    if next != *member {
        // The last record of a heartbeat is not applied to the draft, so that an otherwise
        // unchanged group is never copied.
        let record = next.assignment_record(&draft.group.id);
        draft.records.push(record);
    }
    Ok(next)
}

fn subscribes(
    group: &ConsumerGroup,
    member: &Member,
    topic: TopicId,
    image: &MetadataImage,
) -> bool {
    let topic = image.topics.topic_by_id(topic);
    topic.is_some_and(|topic| group.member_subscribes(member, &topic.name))
}

/// Runs the assignor, and writes the target assignments that have changed and their epoch.
fn assign(draft: &mut GroupDraft<'_>, inputs: &DecisionInputs<'_>) {
    let spec = subscription::group_spec(&draft.group, &inputs.view.image);
    let name = inputs.config.assignor_of(&draft.group);
    // The options may have changed since the member requested this assignor.
    let assignor = inputs.config.assignor(&name).unwrap_or(Assignor::Uniform);
    let targets = assignor.assign(&spec);
    for (member, target) in spec.members.iter().zip(targets) {
        if draft.group.targets.get(&member.id) != Some(&target) {
            draft.write(draft.group.target_record(&member.id, &target));
        }
    }
    let at_ms = if inputs.config.may_delay_assignments() {
        inputs.now.wall_ms
    } else {
        NEVER_ASSIGNED
    };
    draft.write(draft.group.target_epoch_record(draft.group.epoch, at_ms));
}

/// Stores the topics that regular expressions resolved to, and raises the group epoch if they
/// changed.
pub(super) fn apply_resolved_regexes<'a>(
    group: &'a ConsumerGroup,
    resolved: Vec<(Arc<str>, std::collections::BTreeSet<Arc<str>>)>,
    version: i64,
    inputs: &DecisionInputs<'_>,
) -> GroupDraft<'a> {
    let mut draft = GroupDraft::of(group);
    let mut changed = false;
    for (pattern, topics) in resolved {
        let before = draft.group.regexes.get(&pattern);
        let is_same = before.is_some_and(|before| before.topics == topics);
        // Members may have unsubscribed from the regular expression meanwhile.
        if is_same || draft.group.regex_subscriber_count(&pattern) == 0 {
            continue;
        }
        changed |= before.map_or(!topics.is_empty(), |before| before.topics != topics);
        let resolved = crate::group::state::consumer::ResolvedRegex {
            topics,
            version,
            timestamp_ms: inputs.now.wall_ms,
        };
        draft.write(draft.group.regex_record(&pattern, Some(resolved)));
    }
    // A member may have switched to an expression that matches nothing. That adds no topics, but
    // the partitions in its target assignment must go to other members, which needs a new epoch.
    let has_foreign_target = |member: &Arc<Member>| {
        let target = draft.group.target(&member.id);
        let mut topics = target.keys();
        topics.any(|topic| !subscribes(&draft.group, member, *topic, &inputs.view.image))
    };
    let is_assigned = draft.group.epoch == draft.group.target_epoch;
    changed = changed
        || (!draft.records.is_empty()
            && is_assigned
            && draft.group.members.values().any(has_foreign_target));
    let hash = subscription::group_hash(&draft.group, &inputs.view.image);
    if changed || hash != draft.group.metadata_hash {
        draft.bump_epoch(hash);
    }
    draft
}
