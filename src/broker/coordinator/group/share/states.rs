//! Initializes and deletes the states that the share coordinator stores for a share group.
//!
//! A change has three steps: a record marks the partitions, an effect sends the requests, and a
//! second record stores the result. The state machine takes all three, so a change ends also if its
//! client disconnects. If the coordinator moves in between, the marks remain: the next heartbeat
//! repeats an initialization, and the client or the periodic check repeats a deletion.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use crate::group::machine::{Effect, EventContext, GroupMachine, StateChange};
use crate::group::modern::assignment::Assignment;
use crate::group::requests::{
    AlterShareOffsets, Answer, DeleteShareGroup, DeleteShareOffsets, FinishShareChange,
    PartitionFailures,
};
use crate::group::state::group::Group;
use crate::group::state::share::ShareGroup;
use crate::group::state::share_partitions::{PendingChange, Purpose, StoredPartitions};
use crate::share_state::{InitializeState, SharePartitionKey};
use barnabas_base::TopicId;
use barnabas_base::logging::warn;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_state_machine::RequestId;

const LOGGER: &str = "barnabas::coordinator::group::share::states";

/// The time between two attempts to initialize partitions, however many members a group has, unless
/// `group.share.initialize.retry.interval.ms` is shorter.
const RETRY_DELAY_MS: i32 = 1000;

/// The time between two checks that the states of a group with members exist.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);

// Requests of administrators. Each returns `None` if its response waits for the change.
impl GroupMachine {
    pub(in crate::group) fn alter_share_offsets(
        &mut self,
        ctx: &mut EventContext,
        request_id: RequestId,
        req: &AlterShareOffsets,
    ) -> Option<Result<PartitionFailures, Refusal>> {
        if self
            .share(&req.group)
            .is_some_and(|it| !it.members.is_empty())
        {
            return Some(Err(ErrorCode::NonEmptyGroup.into()));
        }
        self.set_start_offsets(ctx, req, Purpose::AlterOffsets(request_id))
    }

    /// Replaces the states of partitions, which no member of the group may be reading.
    pub(in crate::group) fn set_start_offsets(
        &mut self,
        ctx: &mut EventContext,
        req: &AlterShareOffsets,
        purpose: Purpose,
    ) -> Option<Result<PartitionFailures, Refusal>> {
        let new = ShareGroup::new(req.group.clone());
        let exists = self.groups.contains_key(&req.group);
        let group = if exists {
            self.unchanging_share_group(&req.group)
        } else {
            Ok(&new)
        };
        let group = match group {
            Ok(group) if !req.topics.is_empty() => group,
            other => return Some(other.map(|_| PartitionFailures::new())),
        };
        // The epoch of an existing group is raised, unlike in Apache Kafka. Otherwise two resets
        // would have the same state epoch, and a partition leader that has loaded the first could
        // overwrite the second.
        let state_epoch = group.epoch.saturating_add(exists.into());
        ctx.write(group.epoch_record(state_epoch, group.metadata_hash));
        let mut stored = StoredPartitions::clone(&group.partitions);
        let mut states = Vec::new();
        for (topic, (name, offsets)) in &req.topics {
            stored.begin_initializing(*topic, name, offsets.keys().copied());
            states.extend(offsets.iter().map(|(index, offset)| InitializeState {
                key: key(&req.group, *topic, *index),
                state_epoch,
                start_offset: *offset,
            }));
        }
        ctx.write(stored.record(&req.group));
        self.start_change(ctx, &req.group, purpose, StateChange::Initialize(states));
        None
    }

    pub(in crate::group) fn delete_share_offsets(
        &mut self,
        ctx: &mut EventContext,
        request_id: RequestId,
        req: &DeleteShareOffsets,
    ) -> Option<Result<BTreeMap<TopicId, Refusal>, Refusal>> {
        let names = match self.idle_share_group(&req.group) {
            Ok(group) => &group.partitions.names,
            Err(refusal) => return Some(Err(refusal)),
        };
        let topics = req.topics.iter().copied();
        let (known, unknown): (Vec<_>, Vec<_>) = topics.partition(|it| names.contains_key(it));
        let words = "There is no offset information to delete.";
        let refusal = Refusal::new(ErrorCode::UnknownTopicOrPartition, words);
        let refused = unknown.iter().map(|it| (*it, refusal.clone())).collect();
        if known.is_empty() {
            return Some(Ok(refused));
        }
        let purpose = Purpose::DeleteOffsets(request_id, refused);
        self.start_deletion(ctx, &req.group, purpose, known);
        None
    }

    pub(in crate::group) fn delete_share_group(
        &mut self,
        ctx: &mut EventContext,
        request_id: RequestId,
        req: &DeleteShareGroup,
    ) -> Option<Result<(), ErrorCode>> {
        let topics = match self.idle_share_group(&req.group) {
            Ok(group) => group.partitions.names.keys().copied().collect(),
            Err(refusal) => return Some(Err(refusal.code)),
        };
        self.start_deletion(ctx, &req.group, Purpose::DeleteGroup(request_id), topics);
        None
    }

    /// A share group that has neither members nor a pending change.
    fn idle_share_group(&self, id: &str) -> Result<&ShareGroup, Refusal> {
        if !self.find_share_group(id)?.members.is_empty() {
            return Err(ErrorCode::NonEmptyGroup.into());
        }
        self.unchanging_share_group(id)
    }

    /// A share group that has no pending change.
    fn unchanging_share_group(&self, id: &str) -> Result<&ShareGroup, Refusal> {
        let group = self.find_share_group(id)?;
        if group.activity.change.is_some() {
            // Clients repeat a request after this error.
            let words = "An earlier change of the offsets of the group is not finished.";
            return Err(Refusal::new(ErrorCode::CoordinatorLoadInProgress, words));
        }
        Ok(group)
    }
}

// The start and the end of a change.
impl GroupMachine {
    /// Marks `topics` as being deleted, and starts the deletion of their states.
    fn start_deletion(
        &mut self,
        ctx: &mut EventContext,
        id: &Arc<str>,
        purpose: Purpose,
        topics: Vec<TopicId>,
    ) {
        let Some(group) = self.share(id) else {
            return;
        };
        let image = (self.settings.view)().image;
        let mut stored = StoredPartitions::clone(&group.partitions);
        let mut keys = Vec::new();
        for topic in topics {
            let mut partitions = stored.begin_deleting(topic);
            // If an earlier deletion has failed, the record names only the topic and no longer its
            // partitions. So all existing partitions are deleted too.
            let existing = image.topics.topic_by_id(topic).into_iter();
            partitions.extend(existing.flat_map(|it| it.partitions.keys()));
            keys.extend(partitions.into_iter().map(|index| key(id, topic, index)));
        }
        if stored != *group.partitions {
            ctx.write(stored.record(id));
        }
        self.start_change(ctx, id, purpose, StateChange::Delete(keys));
    }

    /// Checks that the share coordinator still has the states of a group, and initializes missing
    /// ones again. This runs after a load, and then at intervals.
    ///
    /// The group and its states are in different logs, and a power loss may take the tail of only
    /// one. The group would then never consume those partitions again, which is what happens in
    /// Apache Kafka.
    pub(super) fn check_states_if_due(&mut self, ctx: &mut EventContext, id: &Arc<str>) {
        let Some(group) = self.share_mut(id) else {
            return;
        };
        let activity = &mut group.activity;
        let initialized = &group.partitions.initialized;
        let is_busy = activity.change.is_some() && !initialized.is_empty();
        if is_busy || activity.check_at > Some(ctx.now.instant) {
            return;
        }
        activity.check_at = Some(ctx.now.instant + CHECK_INTERVAL);
        let mut keys = Vec::new();
        for (topic, partitions) in initialized {
            keys.extend(partitions.iter().map(|index| key(id, *topic, *index)));
        }
        if !keys.is_empty() {
            self.start_change(ctx, id, Purpose::Check, StateChange::Restore(keys));
        }
    }

    /// Sends a change to the share coordinator once the records of this event are committed.
    pub(super) fn start_change(
        &mut self,
        ctx: &mut EventContext,
        id: &Arc<str>,
        purpose: Purpose,
        change: StateChange,
    ) {
        let mut partitions = Assignment::new();
        for key in change.keys() {
            let of_topic = partitions.entry(key.topic_id).or_default();
            of_topic.insert(key.partition);
        }
        let pending = PendingChange {
            purpose,
            partitions: Arc::new(partitions),
            since: ctx.now.instant,
            heartbeats: Vec::new(),
        };
        let id = id.clone();
        self.once_appended(ctx, move |machine, ctx| {
            if let Some(group) = machine.share_mut(&id) {
                group.activity.change = Some(pending);
                let effect = Effect::ChangeShareStates { group: id, change };
                ctx.outcome.effects.push(effect);
            }
        });
    }

    /// Stores the result of the pending change, and responds to the requests that wait for it.
    pub(in crate::group) fn finish_share_change(
        &mut self,
        ctx: &mut EventContext,
        FinishShareChange {
            group: id,
            failures,
        }: FinishShareChange,
    ) {
        let Some(group) = self.share_mut(&id) else {
            return;
        };
        let Some(change) = group.activity.change.take() else {
            return;
        };
        let first_failure = failures.values().flat_map(BTreeMap::values).next();
        if let Some(refusal) = first_failure {
            warn!(group = &*id, %refusal, "the share coordinator has not changed states of a group");
        }
        // The result for a deletion of the group. It fails if a member has joined meanwhile.
        let outcome = match first_failure {
            Some(refusal) => Err(refusal.code),
            None if !group.members.is_empty() => Err(ErrorCode::NonEmptyGroup),
            None => Ok(()),
        };
        let stored = after_change(&group.partitions, &change, &failures);
        if matches!(change.purpose, Purpose::DeleteGroup(_)) && outcome.is_ok() {
            let tombstones = group.tombstones();
            self.delete_all_offsets(ctx, &id);
            ctx.write_all(tombstones);
        } else if stored != *group.partitions {
            ctx.write(stored.record(&id));
        }
        let option_ms = self.config().group_share_initialize_retry_interval_ms;
        let delay = Duration::from_millis(option_ms.min(RETRY_DELAY_MS).unsigned_abs().into());
        self.after_append(ctx, move |machine, ctx, appended| {
            if let Some(group) = machine.share_mut(&id) {
                let has_failed = appended.is_err() || !failures.is_empty();
                group.activity.retry_at = has_failed.then(|| ctx.now.instant + delay);
                if has_failed && matches!(change.purpose, Purpose::Check) {
                    group.activity.check_at = group.activity.retry_at;
                }
            }
            for request_id in change.heartbeats {
                ctx.respond(request_id, Answer::ShareHeartbeat(Ok(None)));
            }
            let stored = appended.map_err(Refusal::from_code);
            match change.purpose {
                Purpose::Subscription | Purpose::ResumeDeletion | Purpose::Check => {}
                Purpose::AlterOffsets(to) => {
                    ctx.respond(to, Answer::AlterShareOffsets(stored.map(|()| failures)));
                }
                Purpose::RestoreOffsets(to) => {
                    ctx.respond(to, Answer::RestoreShareOffsets(stored.map(|()| failures)));
                }
                Purpose::DeleteOffsets(to, mut refused) => {
                    for (topic, partitions) in failures {
                        refused.extend(partitions.into_values().next().map(|it| (topic, it)));
                    }
                    ctx.respond(to, Answer::DeleteShareOffsets(stored.map(|()| refused)));
                }
                Purpose::DeleteGroup(to) => {
                    ctx.respond(to, Answer::DeleteShareGroup(appended.and(outcome)));
                }
            }
        });
    }
}

// Deleted topics. Only the group's own record is updated here, because the share coordinator
// deletes their states by itself.
impl GroupMachine {
    /// Removes the topics for which `is_deleted` holds from all share groups.
    pub(in crate::group) fn remove_share_topics(
        &self,
        ctx: &mut EventContext,
        is_deleted: impl Fn(TopicId) -> bool,
    ) {
        for group in self.share_groups() {
            let topics = group.partitions.names.keys().copied();
            let deleted: BTreeSet<_> = topics.filter(|id| is_deleted(*id)).collect();
            if !deleted.is_empty() {
                let mut stored = StoredPartitions::clone(&group.partitions);
                deleted.into_iter().for_each(|id| stored.remove(id));
                ctx.write(stored.record(&group.id));
            }
        }
    }

    /// Removes the topics that were deleted while the groups had no coordinator, and repeats
    /// unfinished deletions. This does not run right after a load, because the metadata image may
    /// then lack a topic that the previous coordinator knew.
    pub(in crate::group) fn clean_up_share_groups(&mut self, ctx: &mut EventContext) {
        let image = (self.settings.view)().image;
        self.remove_share_topics(ctx, |id| image.topics.topic_by_id(id).is_none());
        self.once_appended(ctx, |machine, ctx| {
            let idle = machine.share_groups();
            let idle = idle.filter(|it| it.activity.change.is_none());
            let unfinished = idle.filter(|it| !it.partitions.deleting.is_empty());
            let unfinished = unfinished.map(|it| (it.id.clone(), it.partitions.clone()));
            for (id, stored) in Vec::from_iter(unfinished) {
                let topics = stored.deleting.iter().copied().collect();
                machine.start_deletion(ctx, &id, Purpose::ResumeDeletion, topics);
            }
        });
    }

    fn share_groups(&self) -> impl Iterator<Item = &ShareGroup> {
        self.groups.values().filter_map(|group| match group {
            Group::Share(group) => Some(&**group),
            Group::Classic(_) | Group::Consumer(_) | Group::Streams(_) => None,
        })
    }
}

/// The partitions of a group after a change. Those that have failed stay marked as initializing or
/// deleting, so that they are retried.
fn after_change(
    before: &StoredPartitions,
    change: &PendingChange,
    failures: &PartitionFailures,
) -> StoredPartitions {
    let mut stored = before.clone();
    for (topic, partitions) in change.partitions.iter() {
        let failed = failures.get(topic);
        match change.purpose {
            Purpose::Check => {}
            // A topic counts as initialized only as a whole. Otherwise the retry would take its
            // remaining partitions for newly added ones, and start them at offset 0.
            Purpose::Subscription if failed.is_some() => {}
            Purpose::Subscription | Purpose::AlterOffsets(_) | Purpose::RestoreOffsets(_) => {
                let has_failed = |index: &i32| failed.is_some_and(|it| it.contains_key(index));
                for index in partitions.iter().filter(|index| !has_failed(index)) {
                    stored.finish_initializing(*topic, *index);
                }
            }
            Purpose::DeleteOffsets(..) | Purpose::DeleteGroup(_) | Purpose::ResumeDeletion => {
                if failed.is_none() {
                    stored.remove(*topic);
                }
            }
        }
    }
    stored
}

fn key(group: &Arc<str>, topic_id: TopicId, partition: i32) -> SharePartitionKey {
    SharePartitionKey {
        group: group.clone(),
        topic_id,
        partition,
    }
}
