//! The checks of a promotion whose source still runs: it has stopped changing, and the copies lack
//! nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::groups::{
    OffsetWriter, Offsets, check_named_groups, check_visible, groups_of, is_temporary,
    may_hide_groups, read_offsets,
};
use crate::problems::{NAMED_PROBLEMS_MAX, Problems, fail_on, refused};
use crate::promotion::{Promotion, ask_leaders};
use crate::settings::Selection;
use crate::side::Side;
use crate::topics::{CREATED_AGAIN, MORE_PARTITIONS};
use barnabas_admin::groups::GroupFilter;
use barnabas_admin::mirror_problems::problems_of;
use barnabas_admin::{Mode, Partition};
use barnabas_base::text::printable;
use barnabas_base::units::counted;
use barnabas_client::consumer::IsolationLevel::ReadUncommitted;
use barnabas_client::consumer::search::Fetched;
use barnabas_client::{ClientError, ClusterOptions, EARLIEST, LATEST, Retries};
use barnabas_os::clock;
use barnabas_protocol::error::ErrorCode;
use barnabas_protocol::mirror::{GroupOffset, GroupOffsets, MirroredTopic, Position};
use barnabas_protocol::records::copies::fingerprint_at;

pub struct PlannedMove {
    pub(crate) source: Side,
    groups: Selection,
    /// How long the source must stay as it is.
    quiet_time: Duration,
    /// How long the target has to catch up.
    timeout: Duration,
}

/// The ends of the partitions and the offsets of the groups at the source.
pub struct SourceState {
    ends: BTreeMap<Partition, i64>,
    offsets: Offsets,
    /// The differences between the two sides that do not prevent a promotion.
    pub remarks: Vec<String>,
}

impl SourceState {
    pub fn partitions(&self) -> usize {
        self.ends.len()
    }

    pub fn groups(&self) -> usize {
        groups_of(&self.offsets).len()
    }
}

impl PlannedMove {
    pub async fn connect(
        source: &ClusterOptions,
        groups: Selection,
        quiet_time: Duration,
        timeout: Duration,
    ) -> Result<Self, String> {
        Ok(Self {
            source: Side::source(source).await?,
            groups,
            quiet_time,
            timeout,
        })
    }

    /// Fails if the source has got records since its topics were promoted.
    pub async fn check_earlier(&mut self, promotion: &mut Promotion) -> Result<(), String> {
        let layout = &self.source.layout;
        let mut last_copied_epochs = BTreeMap::new();
        for topic in promotion
            .earlier
            .iter()
            .filter(|it| layout.has_source(&it.name, &it.link.source))
        {
            let epoch = topic.link.stop_epoch.0 - 1;
            let partitions = promotion.target.layout.partitions_of(&topic.name);
            let common = partitions.take(layout.partitions_of(&topic.name).count());
            last_copied_epochs.extend(common.map(|it| (it, epoch)));
        }
        let partitions = Vec::from_iter(last_copied_epochs.keys().cloned());
        let ends = self.source.offsets(&partitions, LATEST).await?;
        let copied_ends = promotion.target.admin.epoch_ends(&last_copied_epochs).await;
        let mut problems = Problems::new();
        for (partition, copied) in copied_ends.map_err(|why| promotion.target.failure(&why))? {
            if let Ok(Some((_, copied_end))) = copied
                && ends.get(&partition).is_some_and(|end| *end > copied_end)
            {
                let (topic, index) = partition;
                let why = format!(
                    "it was promoted earlier, and partition {index} of the source has later records \
                     from offset {copied_end} on, which no mirror copies. If the source is Barnabas, and \
                     the live side now, run `barnabas mirror reverse` first"
                );
                problems.insert(topic, why);
            }
        }
        fail_on(&problems)
    }

    pub(crate) async fn wait_until_quiet(
        &mut self,
        topics: &[MirroredTopic],
    ) -> Result<SourceState, String> {
        check_named_groups(&mut self.source, &self.groups).await?;
        let mut state = self.read(topics).await?;
        state.remarks = self.remarks_on_groups(&state.offsets).await?;
        self.check_transactions(&state).await?;
        self.check_members(&state).await?;
        clock::sleep(self.quiet_time).await;
        self.check_unchanged(topics, &state).await?;
        Ok(state)
    }

    /// Fails if the target has offsets of a group that the source hides. They may be stale ones, from
    /// before the mirror lost its right.
    pub(crate) async fn check_groups_of_target(
        &mut self,
        promotion: &mut Promotion,
        state: &SourceState,
    ) -> Result<(), String> {
        let names = BTreeSet::from_iter(promotion.names());
        let is_promoted = |name: &str| names.contains(name);
        // A failure is ignored: the user needs rights at the target only for the groups that move,
        // and `copy_offsets` checks those.
        let at_target = read_offsets(&mut promotion.target, &self.groups, &is_promoted).await;
        let only_there = &groups_of(&at_target.offsets) - &groups_of(&state.offsets);
        check_visible(&mut self.source, &Vec::from_iter(only_there)).await
    }

    /// The signs that the operator expects other groups than those that were found.
    async fn remarks_on_groups(&mut self, offsets: &Offsets) -> Result<Vec<String>, String> {
        let found = groups_of(offsets);
        let absent = self.groups.literal_names().filter(|it| !found.contains(it));
        let mut remarks = Vec::from_iter(
            absent.map(|id| format!("the group {id} has no offsets in these topics at the source")),
        );
        if may_hide_groups(&mut self.source, &self.groups).await? {
            let remark = "this user may describe only some groups at the source. The offsets of \
                          any others do not move";
            remarks.push(remark.to_owned());
        } else if found.is_empty() && remarks.is_empty() {
            let remark = "no chosen group has offsets at the source, unless an ACL hides it from \
                          this user";
            remarks.push(remark.to_owned());
        }
        Ok(remarks)
    }

    async fn read(&mut self, topics: &[MirroredTopic]) -> Result<SourceState, String> {
        self.source.refresh().await?;
        let layout = &self.source.layout;
        let foreign = topics
            .iter()
            .filter(|it| !layout.has_source(&it.name, &it.link.source));
        fail_on(&Problems::from_iter(foreign.map(|it| {
            let why = if it.link.source.cluster_id != layout.cluster_id {
                format!(
                    "it is copied from another cluster, {}",
                    it.link.source.cluster_id
                )
            } else if layout.topics.contains_key(&it.name) {
                CREATED_AGAIN.to_owned()
            } else {
                "the source has deleted it, or hides it. If it exists, let this user read it again. \
                 Otherwise promote it with --allow-loss".to_owned()
            };
            (it.name.clone(), why)
        })))?;
        let partitions =
            Vec::from_iter(topics.iter().flat_map(|it| layout.partitions_of(&it.name)));
        let ends = self.source.offsets(&partitions, LATEST).await?;
        let names = BTreeSet::from_iter(topics.iter().map(|it| it.name.as_str()));
        let reading = read_offsets(&mut self.source, &self.groups, &|it| names.contains(it)).await;
        match reading.failure {
            Some(why) => Err(why),
            None => Ok(SourceState {
                ends,
                offsets: reading.offsets,
                remarks: Vec::new(),
            }),
        }
    }

    pub(crate) async fn check_unchanged(
        &mut self,
        topics: &[MirroredTopic],
        before: &SourceState,
    ) -> Result<(), String> {
        let now = self.read(topics).await?;
        let mut problems = Problems::new();
        for (key @ (group, topic), offsets) in &now.offsets {
            if before.offsets.get(key) != Some(offsets) {
                let why =
                    format!("the group {group} still commits at the source. Stop its consumers");
                problems.insert(topic.clone(), why);
            }
        }
        for (partition, end) in &now.ends {
            if before.ends.get(partition) != Some(end) {
                let why = "it still gets records at the source. Stop its producers";
                problems.insert(partition.0.clone(), why.to_owned());
            }
        }
        fail_on(&problems)
    }

    async fn check_transactions(&mut self, state: &SourceState) -> Result<(), String> {
        let is_open = |end: i64, it: &Fetched| {
            (0..end.min(it.high_watermark)).contains(&it.last_stable_offset)
        };
        let open = self
            .source
            .read_at(&state.ends, ReadUncommitted, is_open)
            .await?;
        let open = open.into_iter().filter(|it| it.1).map(|((topic, index), _)| {
            let why = format!(
                "partition {index} has an open transaction at the source. Stop its producer, and \
                 wait until it ends or times out"
            );
            (topic, why)
        });
        fail_on(&open.collect())
    }

    /// An idle consumer commits nothing new, but would go on at the source while its group moves.
    async fn check_members(&mut self, state: &SourceState) -> Result<(), String> {
        let mut problems = Problems::new();
        let listed = self.source.admin.list_groups(GroupFilter::default()).await;
        let mut listed = listed.map_err(|why| self.source.failure(&why))?;
        // A group of another kind, such as a streams group, is judged only by its commits.
        listed.retain(|it| it.protocol_type == "consumer" && it.state != "Empty");
        for id in listed
            .iter()
            .map(|it| &it.id)
            .filter(|it| self.groups.contains(it))
        {
            let group = match self.source.admin.describe_group(id).await {
                Ok(group) => group,
                Err(ClientError::Refused {
                    code: ErrorCode::GroupIdNotFound,
                    ..
                }) => continue,
                Err(why) => return Err(self.source.failure(&why)),
            };
            let assigned = group.members.iter().flat_map(|it| &it.assignment);
            for (topic, _) in assigned.filter(|it| state.ends.contains_key(*it)) {
                let why = format!(
                    "the group {id} still reads it at the source. Stop its consumers, or leave it \
                     out with --exclude-groups"
                );
                problems.insert(topic.clone(), why);
            }
        }
        fail_on(&problems)
    }

    pub(crate) async fn wait_for_copies(
        &mut self,
        promotion: &mut Promotion,
        state: &mut SourceState,
    ) -> Result<(), String> {
        let end_of = |it: &Partition| state.ends.get(it).copied().unwrap_or(0);
        let has_arrived = |it: &Partition, at: &Position| at.high_watermark >= end_of(it);
        let target = &mut promotion.target;
        let asked = ask_leaders(target, &promotion.topics, false, self.timeout, &has_arrived).await;
        let mut problems = asked.problems;
        for (topic, index) in state
            .ends
            .keys()
            .filter(|it| !asked.found.contains_key(*it))
        {
            let missing = || format!("partition {index} is missing at the target");
            problems.entry(topic.clone()).or_insert_with(missing);
        }
        let stopped = promotion.topics.iter();
        let stopped = stopped
            .filter(|it| it.report.stopped_partitions() > 0 && problems.contains_key(&it.name));
        let reasons = Vec::from_iter(stopped.take(NAMED_PROBLEMS_MAX).flat_map(problems_of));
        if !reasons.is_empty() {
            return Err(reasons.join("\n"));
        }
        let late = promotion
            .topics
            .iter()
            .filter(|it| problems.contains_key(&it.name));
        let reported = late.map(|it| &it.report.problem).find(|it| !it.is_empty());
        let cause = reported.map_or_else(
            || "Is the mirror running?".to_owned(),
            |it| format!("The mirror reports: {}.", printable(it)),
        );
        fail_on(&problems).map_err(|why| {
            format!("{why}\nThe source has more. {cause} See `barnabas mirror status`.")
        })?;
        let last_records = asked
            .found
            .iter()
            .filter(|it| state.ends.contains_key(it.0));
        let last_records = last_records.map(|(it, at)| (it.clone(), at.last_record.offset));
        let last_records = BTreeMap::from_iter(last_records.filter(|it| it.1 >= 0));
        let at_source = self
            .source
            .read_at(&last_records, ReadUncommitted, |offset, it| {
                fingerprint_at(&it.batches, offset)
            });
        let at_source = at_source.await?;
        for (partition, position) in &asked.found {
            // Compaction or retention at the source may have removed the record.
            let original = at_source.get(partition).copied().flatten();
            let is_different = original.is_some_and(|it| it != position.last_record);
            if position.open_transactions > 0 {
                let (topic, index) = partition;
                let why = format!(
                    "partition {index} has a transaction that is open only in the copy. Delete the \
                     copy to begin anew, or abort it by a promotion with --allow-loss"
                );
                problems.insert(topic.clone(), why);
            }
            if is_different || position.log_end > end_of(partition) {
                let (topic, index) = partition;
                let why = format!(
                    "partition {index} has records that the source does not have. Delete the copy \
                     to begin anew, or promote it with --allow-loss"
                );
                problems.insert(topic.clone(), why);
            }
        }
        fail_on(&problems)?;
        self.compare_topics(promotion, state);
        self.compare_starts(&asked.found, state).await
    }

    fn compare_topics(&self, promotion: &Promotion, state: &mut SourceState) {
        let source = &self.source.layout;
        let target = &promotion.target.layout;
        for MirroredTopic { name, report, .. } in &promotion.topics {
            if report.missed() > 0 {
                let missed = counted(report.missed().try_into().unwrap_or(usize::MAX), "record");
                state.remarks.push(format!(
                    "{name}: the source has deleted {missed} before the mirror could copy them"
                ));
            }
            if target.partitions_of(name).count() > source.partitions_of(name).count() {
                state.remarks.push(format!("{name}: {MORE_PARTITIONS}"));
            }
        }
        let has_copy = |name: &String| promotion.linked.contains(name);
        let chosen = source
            .topics
            .keys()
            .filter(|it| promotion.chosen.contains_topic(it));
        let missing = Vec::from_iter(chosen.filter(|it| !has_copy(it)).map(String::as_str));
        if !missing.is_empty() {
            let named = missing[..missing.len().min(NAMED_PROBLEMS_MAX)].join(", ");
            let count = counted(missing.len(), "topic");
            state
                .remarks
                .push(format!("the source has {count} without a copy: {named}"));
        }
    }

    /// The two sides have other segments, so retention can delete a record at the target first. That
    /// is a loss only for a group that has yet to read it.
    async fn compare_starts(
        &mut self,
        copies: &BTreeMap<Partition, Position>,
        state: &mut SourceState,
    ) -> Result<(), String> {
        let partitions = Vec::from_iter(state.ends.keys().cloned());
        let mut deleted = BTreeMap::new();
        for (partition, start) in self.source.offsets(&partitions, EARLIEST).await? {
            let offsets = start..copies.get(&partition).map_or(start, |it| it.log_start);
            if !offsets.is_empty() {
                deleted.insert(partition, offsets);
            }
        }
        let mut problems = Problems::new();
        for ((group, topic), offsets) in &state.offsets {
            for it in offsets {
                let lacking = deleted.get(&(topic.clone(), it.partition));
                if let Some(lacking) = lacking.filter(|lacking| it.offset < lacking.end) {
                    let why = format!(
                        "the target has deleted partition {} up to offset {}, but the group {group} \
                         is at {}. Let it read on at the source, or leave it out with --exclude-groups",
                        it.partition, lacking.end, it.offset
                    );
                    problems.insert(topic.clone(), why);
                }
            }
        }
        let remarks = deleted.iter().map(|((topic, index), it)| {
            format!(
                "retention at the target has deleted the offsets {} to {} of {topic}-{index}, which \
                 the source still has",
                it.start,
                it.end - 1
            )
        });
        state.remarks.extend(remarks);
        fail_on(&problems)
    }

    /// Gives the groups their last offsets, while the topics are stopped, or only checks that they
    /// would get them. Returns the groups that are left alone, since they read at the target.
    pub(crate) async fn copy_offsets(
        &self,
        promotion: &mut Promotion,
        state: &SourceState,
        mode: Mode,
    ) -> Result<Vec<String>, String> {
        let topics = BTreeMap::from_iter(promotion.topics.iter().map(|it| (&it.name, it)));
        let items = state.offsets.iter().map(|((group, name), offsets)| {
            let partitions = offsets.iter().filter_map(|it| {
                let end = state.ends.get(&(name.clone(), it.partition))?;
                Some(GroupOffset {
                    offset: it.offset.min(*end),
                    ..it.clone()
                })
            });
            GroupOffsets {
                group: group.clone(),
                topic: topics[name].id,
                generation: topics[name].link.generation,
                state: topics[name].link.state,
                partitions: partitions.collect(),
                validate_only: mode == Mode::Validate,
            }
        });
        let mut waiting = Vec::from_iter(items);
        let mut writer = OffsetWriter::default();
        let mut with_members = BTreeSet::new();
        let mut retries = Retries::new(self.timeout);
        loop {
            let outcomes = writer.write(&mut promotion.target, &waiting).await?;
            let mut failure = None;
            for (item, outcome) in std::mem::take(&mut waiting).into_iter().zip(outcomes) {
                let Err(why) = outcome else { continue };
                let words = refused(&format!("the group {} gets no offsets", item.group), &why);
                if why.code == ErrorCode::NonEmptyGroup {
                    with_members.insert(item.group);
                } else if why.code == ErrorCode::OffsetOutOfRange {
                    return Err(format!(
                        "the group {}: {}. If that was a trial, delete the group at the target. If it \
                         has moved already, leave it out with --exclude-groups",
                        item.group,
                        why.message_or_default()
                    ));
                } else if is_temporary(why.code) {
                    failure = Some(words);
                    waiting.push(item);
                } else {
                    return Err(words);
                }
            }
            match failure {
                None => return Ok(with_members.into_iter().collect()),
                Some(why) if !retries.wait().await => return Err(why),
                Some(_) => promotion.target.refresh().await?,
            }
        }
    }
}
