//! Copies the offsets of groups, as far as the records are copied.

use std::collections::{BTreeMap, BTreeSet};

use crate::copies::{Copies, Shared, TopicCopy};
use crate::problems::refused;
use crate::settings::Selection;
use crate::side::Side;
use barnabas_admin::group_offsets::CommittedOffset;
use barnabas_admin::{Outcome, Results, separate};
use barnabas_base::TopicId;
use barnabas_client::{ClientError, Target};
use barnabas_os::clock;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_protocol::mirror::{GroupOffset, GroupOffsets, LinkState};

const GROUPS_PER_REQUEST: usize = 100;
/// The end of the name of a group that does not exist, and that only a prefix or a wildcard covers.
const PROBE_SUFFIX: &str = "(a test of the mirror's rights)";
const NO_VISIBLE_GROUP: &str = "the source shows no chosen group, and hides those that this user \
    may not describe. Grant it Describe on the groups, choose them with --groups, or pass \
    --exclude-groups '.*' to do without their offsets";

/// The committed offsets by group and name of the topic.
pub(crate) type Offsets = BTreeMap<(String, String), Vec<GroupOffset>>;

/// The offsets at the source, and why they may be incomplete.
#[derive(Default)]
pub(crate) struct Reading {
    pub(crate) offsets: Offsets,
    pub(crate) failure: Option<String>,
    /// Whether the source has listed a chosen group, whatever its topics.
    has_groups: bool,
}

/// Reads the offsets of the chosen groups in the chosen topics. One failed broker hides only its own
/// groups.
pub(crate) async fn read_offsets(
    source: &mut Side,
    groups: &Selection,
    is_chosen_topic: &(dyn Fn(&str) -> bool + Sync),
) -> Reading {
    let mut reading = Reading::default();
    if let Err(why) = source.admin.refresh().await {
        reading.failure = Some(source.failure(&why));
        return reading;
    }
    for broker in source.admin.node_ids() {
        let read = reading.add_groups_of(source, Target::Broker(broker), groups, is_chosen_topic);
        if let Err(why) = read.await {
            reading.fail(&why.to_string());
        }
    }
    // A source that hides all groups looks like one without any.
    if !reading.has_groups && reading.failure.is_none() {
        match may_hide_groups(source, groups).await {
            Ok(true) => reading.fail(NO_VISIBLE_GROUP),
            Ok(false) => {}
            Err(why) => reading.failure = Some(why),
        }
    }
    reading
}

/// Whether groups are chosen by a pattern, and the user has no right that covers all its names.
pub(crate) async fn may_hide_groups(source: &mut Side, groups: &Selection) -> Result<bool, String> {
    let probes = Vec::from_iter(groups.prefixes().into_iter().map(|it| it + PROBE_SUFFIX));
    let probes = Vec::from_iter(probes.iter().map(String::as_str));
    Ok(first_hidden(source, &probes).await?.is_some())
}

/// Fails for a group that is named literally, and that the source hides.
pub(crate) async fn check_named_groups(
    source: &mut Side,
    groups: &Selection,
) -> Result<(), String> {
    check_visible(source, &Vec::from_iter(groups.literal_names())).await
}

/// Fails if the source hides one of these groups.
pub(crate) async fn check_visible(source: &mut Side, ids: &[&str]) -> Result<(), String> {
    let hidden = first_hidden(source, ids).await?;
    hidden.map_or(Ok(()), |id| Err(lacks_describe(id)))
}

fn lacks_describe(id: &str) -> String {
    format!(
        "the group {id}: the mirror needs Describe on it at the source, unless --groups or \
         --exclude-groups leaves it out"
    )
}

/// The groups that have these offsets.
pub(crate) fn groups_of(offsets: &Offsets) -> BTreeSet<&str> {
    offsets.keys().map(|it| it.0.as_str()).collect()
}

/// The first of these groups that the user may not describe. Every broker checks the right before
/// it looks for the group.
async fn first_hidden<'a>(source: &mut Side, ids: &[&'a str]) -> Result<Option<&'a str>, String> {
    for part in ids.chunks(GROUPS_PER_REQUEST) {
        let found = source.admin.committed_offsets_at(Target::Any, part).await;
        for (id, offsets) in part.iter().zip(found.map_err(|why| source.failure(&why))?) {
            if offsets.is_err_and(|it| it.code == ErrorCode::GroupAuthorizationFailed) {
                return Ok(Some(id));
            }
        }
    }
    Ok(None)
}

impl Reading {
    async fn add_groups_of(
        &mut self,
        source: &mut Side,
        coordinator: Target,
        groups: &Selection,
        is_chosen_topic: &(dyn Fn(&str) -> bool + Sync),
    ) -> Result<(), ClientError> {
        let (mut listed, completeness) = source.admin.list_groups_at(coordinator).await?;
        if let Err(why) = completeness {
            self.fail(&refused("its list of groups is incomplete", &why));
        }
        listed.retain(|it| !it.kind.eq_ignore_ascii_case("share") && groups.contains(&it.id));
        self.has_groups |= !listed.is_empty();
        let ids = Vec::from_iter(listed.iter().map(|it| it.id.as_str()));
        for part in ids.chunks(GROUPS_PER_REQUEST) {
            let found = source.admin.committed_offsets_at(coordinator, part).await?;
            for (id, offsets) in part.iter().zip(found) {
                match offsets {
                    Ok(mut offsets) => {
                        offsets.retain(|(topic, _), _| is_chosen_topic(topic));
                        self.add_group(id, offsets);
                    }
                    // It was deleted after it was listed.
                    Err(why) if why.code == ErrorCode::GroupIdNotFound => {}
                    // A user with Describe on the cluster is shown all groups.
                    Err(why) if why.code == ErrorCode::GroupAuthorizationFailed => {
                        self.fail(&lacks_describe(id));
                    }
                    Err(why) => self.fail(&refused(&format!("the group {id}"), &why)),
                }
            }
        }
        Ok(())
    }

    fn add_group(&mut self, id: &str, offsets: Results<CommittedOffset>) {
        for ((topic, partition), committed) in offsets {
            match committed {
                Ok(committed) => {
                    let of_topic = self.offsets.entry((id.to_owned(), topic)).or_default();
                    of_topic.push(GroupOffset {
                        partition,
                        offset: committed.next.offset,
                        metadata: committed.metadata,
                    });
                }
                Err(why) => self.fail(&refused(&format!("the group {id}"), &why)),
            }
        }
    }

    fn fail(&mut self, why: &str) {
        self.failure = Some(format!(
            "offsets of groups cannot be read at the source: {why}"
        ));
    }
}

/// Sends offsets to the coordinators of the target.
#[derive(Default)]
pub(crate) struct OffsetWriter {
    coordinators: BTreeMap<String, i32>,
}

impl OffsetWriter {
    /// Returns the outcome of each item.
    pub(crate) async fn write(
        &mut self,
        target: &mut Side,
        items: &[GroupOffsets],
    ) -> Result<Vec<Outcome>, String> {
        let mut outcomes = vec![Ok(()); items.len()];
        let mut by_coordinator: BTreeMap<i32, Vec<usize>> = BTreeMap::new();
        for (nth, item) in items.iter().enumerate() {
            match self.coordinator_of(target, &item.group).await? {
                Ok(id) => by_coordinator.entry(id).or_default().push(nth),
                Err(why) => outcomes[nth] = Err(why),
            }
        }
        for (coordinator, places) in by_coordinator {
            let part = Vec::from_iter(places.iter().map(|nth| items[*nth].clone()));
            let written = target
                .admin
                .mirror_offsets_at(Target::Broker(coordinator), &part);
            let written = written.await.unwrap_or_else(|why| {
                let refusal = Refusal::new(ErrorCode::CoordinatorNotAvailable, why.to_string());
                vec![Err(refusal); part.len()]
            });
            for (nth, outcome) in places.into_iter().zip(written) {
                if outcome
                    .as_ref()
                    .is_err_and(|it| it.code != ErrorCode::NonEmptyGroup)
                {
                    self.coordinators.remove(&items[nth].group);
                }
                outcomes[nth] = outcome;
            }
        }
        Ok(outcomes)
    }

    async fn coordinator_of(
        &mut self,
        target: &mut Side,
        group: &str,
    ) -> Result<Outcome<i32>, String> {
        if let Some(id) = self.coordinators.get(group) {
            return Ok(Ok(*id));
        }
        let found = separate(target.admin.group_coordinator(group).await);
        let found = found.map_err(|why| target.failure(&why))?;
        match &found {
            Ok(id) => drop(self.coordinators.insert(group.to_owned(), *id)),
            // Every further group would wait as long.
            Err(why) if why.code == ErrorCode::CoordinatorNotAvailable => {
                return Err(refused("the target has no coordinator for a group", why));
            }
            Err(_) => {}
        }
        Ok(found)
    }
}

/// Whether a coordinator may take the same offsets a moment later.
pub(crate) fn is_temporary(code: ErrorCode) -> bool {
    [
        ErrorCode::NotCoordinator,
        ErrorCode::CoordinatorNotAvailable,
        ErrorCode::CoordinatorLoadInProgress,
        ErrorCode::FencedLeaderEpoch,
        ErrorCode::UnknownTopicId,
        ErrorCode::UnknownTopicOrPartition,
    ]
    .contains(&code)
}

pub(crate) struct GroupKeeper {
    source: Side,
    target: Side,
    writer: OffsetWriter,
    /// What the target has taken since the last refresh, by group and topic.
    written: BTreeMap<(String, TopicId), GroupOffsets>,
    /// For each group that is ahead of the copied records: its offsets at an earlier time, which show
    /// its delay once the copy has reached them.
    goals: BTreeMap<(String, TopicId), (Vec<GroupOffset>, i64)>,
}

/// The offsets of a group in a topic, as the source has them and as the target can take them.
struct Transfer {
    original: Vec<GroupOffset>,
    copy: GroupOffsets,
    /// Whether the copy has all records that the source had when the group's goal was set.
    has_records_of_goal: bool,
}

impl GroupKeeper {
    pub(crate) fn new(source: Side, target: Side) -> Self {
        Self {
            source,
            target,
            writer: OffsetWriter::default(),
            written: BTreeMap::new(),
            goals: BTreeMap::new(),
        }
    }

    /// Makes the next round send all offsets, since the target may have lost or deleted some.
    pub(crate) fn refresh(&mut self) {
        self.written.clear();
        self.writer = OffsetWriter::default();
    }

    /// Fails if a group of an earlier round is missing because the source hides it now. The group
    /// then stays in the reports, and falls behind.
    async fn check_vanished(&mut self, shared: &Shared, offsets: &Offsets) -> Result<(), String> {
        let present = groups_of(offsets);
        let vanished: BTreeSet<String> = {
            let copies = shared.copies.lock();
            let earlier = copies.topics.values().flat_map(|it| it.groups.keys());
            earlier
                .filter(|it| !present.contains(it.as_str()))
                .cloned()
                .collect()
        };
        let vanished = Vec::from_iter(vanished.iter().map(String::as_str));
        check_visible(&mut self.source, &vanished).await
    }

    /// Copies the offsets once. Returns what is wrong.
    pub(crate) async fn copy(&mut self, shared: &Shared) -> Vec<String> {
        let read_ms = clock::wall_ms();
        let ids = ids_by_name(&shared.copies.lock());
        if ids.is_empty() {
            return Vec::new();
        }
        let is_copied = |name: &str| ids.contains_key(name);
        let mut reading = read_offsets(&mut self.source, &shared.settings.groups, &is_copied).await;
        if reading.failure.is_none() {
            reading.failure = self.check_vanished(shared, &reading.offsets).await.err();
        }
        shared
            .copies
            .lock()
            .report("groups at the source", reading.failure.clone());
        let mut transfers = BTreeMap::new();
        for ((group, topic), original) in reading.offsets {
            let key = (group, ids[&topic]);
            if let Some(topic) = shared.copies.lock().topics.get(&key.1) {
                let goal = self.goals.get(&key);
                let transfer = Transfer {
                    copy: within_copy(topic, &key, &original),
                    has_records_of_goal: goal.is_some_and(|it| has_records_of(topic, it)),
                    original,
                };
                transfers.insert(key, transfer);
            }
        }
        let is_new = |(key, it): &(_, &Transfer)| {
            !it.copy.partitions.is_empty() && self.written.get(*key) != Some(&it.copy)
        };
        let new = Vec::from_iter(transfers.iter().filter(is_new).map(|it| it.1.copy.clone()));
        let mut problems = Vec::from_iter(reading.failure.clone());
        let outcomes = match self.writer.write(&mut self.target, &new).await {
            Ok(outcomes) => outcomes,
            Err(why) => {
                let _ = self.target.admin.refresh().await;
                return [problems, vec![why]].concat();
            }
        };
        let mut refusals = BTreeMap::new();
        for (item, outcome) in new.into_iter().zip(outcomes) {
            let key = (item.group.clone(), item.topic);
            match outcome {
                Ok(()) => drop(self.written.insert(key, item)),
                Err(why) => drop(refusals.insert(key, why)),
            }
        }
        if refusals.values().any(|it| is_temporary(it.code)) {
            let _ = self.target.admin.refresh().await;
        }
        let mut copies = shared.copies.lock();
        // The brokers show the report of a group only to a user who may describe it.
        let is_denied =
            (refusals.values()).any(|it| it.code == ErrorCode::GroupAuthorizationFailed);
        let denial = "the mirror needs Read on a group at the target, which its log names";
        copies.report("groups at the target", is_denied.then(|| denial.to_owned()));
        if reading.failure.is_none() {
            self.goals.retain(|key, _| transfers.contains_key(key));
            for (id, topic) in &mut copies.topics {
                topic
                    .groups
                    .retain(|group, _| transfers.contains_key(&(group.clone(), *id)));
            }
        }
        for (key, transfer) in transfers {
            let Some(topic) = copies.topics.get_mut(&key.1) else {
                continue;
            };
            let state = topic.groups.entry(key.0.clone()).or_default();
            let refusal = refusals.get(&key);
            state.has_members = refusal.is_some_and(|it| it.code == ErrorCode::NonEmptyGroup);
            state.problem.clear();
            if let Some(why) = refusal.filter(|_| !state.has_members) {
                state.problem = if why.code == ErrorCode::OffsetOutOfRange {
                    why.message_or_default().to_owned()
                } else {
                    refused("the target refuses its offsets", why)
                };
                if !is_temporary(why.code) {
                    problems.push(format!("the group {}: {}", key.0, state.problem));
                }
            }
            let written = self.written.get(&key).map_or(&[][..], |it| &it.partitions);
            state.records_behind = records_behind(&transfer.original, written);
            if refusal.is_some() {
                continue;
            }
            if state.records_behind == 0 {
                self.goals.remove(&key);
                state.complete_at_ms = Some(read_ms);
                continue;
            }
            let goal = self
                .goals
                .entry(key)
                .or_insert_with(|| (transfer.original.clone(), read_ms));
            if transfer.has_records_of_goal && goal.0 == transfer.original {
                // The group is beyond the end of the source, so there is nothing to wait for.
                state.records_behind = 0;
                state.complete_at_ms = Some(read_ms);
            } else if transfer.has_records_of_goal || records_behind(&goal.0, written) == 0 {
                state.complete_at_ms = Some(goal.1);
                *goal = (transfer.original, read_ms);
            }
        }
        problems
    }
}

fn ids_by_name(copies: &Copies) -> BTreeMap<String, TopicId> {
    let topics = copies.topics.iter().filter(|it| it.1.stop.is_none());
    topics.map(|(id, it)| (it.name.to_string(), *id)).collect()
}

/// The offsets of a group, lowered to the end of the copy. After a disaster, a group beyond that end
/// would skip the next records that the target gets.
fn within_copy(
    topic: &TopicCopy,
    (group, id): &(String, TopicId),
    original: &[GroupOffset],
) -> GroupOffsets {
    let partitions = original.iter().filter_map(|it| {
        let end = topic
            .partitions
            .get(usize::try_from(it.partition).ok()?)?
            .usable_end()?;
        Some(if it.offset <= end {
            it.clone()
        } else {
            // The metadata describes the position at the source.
            GroupOffset {
                partition: it.partition,
                offset: end,
                metadata: String::new(),
            }
        })
    });
    GroupOffsets {
        group: group.clone(),
        topic: *id,
        generation: topic.generation,
        state: LinkState::Copying,
        partitions: partitions.collect(),
        validate_only: false,
    }
}

fn has_records_of(topic: &TopicCopy, (offsets, time_ms): &(Vec<GroupOffset>, i64)) -> bool {
    offsets.iter().all(|it| {
        let index = usize::try_from(it.partition).ok();
        let progress = index.and_then(|it| topic.partitions.get(it));
        progress.is_some_and(|it| it.usable_end().is_some() && it.is_complete_at(*time_ms))
    })
}

/// Both lists are sorted by partition.
fn records_behind(original: &[GroupOffset], written: &[GroupOffset]) -> i64 {
    let behind = original.iter().map(|it| {
        let found = written.binary_search_by_key(&it.partition, |it| it.partition);
        it.offset
            .saturating_sub(found.map_or(0, |at| written[at].offset))
            .max(0)
    });
    behind.fold(0, i64::saturating_add)
}
