//! The metrics of the groups that a broker coordinates, with their lag. A lag that is unknown has no
//! sample, and neither has a sum that would contain it.

use std::collections::BTreeMap;

use super::busiest::largest;
use super::caps::Caps;
use super::exposition::{Exposition, LabelValue, Sample};
use super::table::Metric;
use crate::base::TopicPartition;
use crate::coordinator::group::requests::GroupSummary;
use crate::coordinator::group_coordinator::GroupCoordinator;
use crate::coordinator::lag::{LagLookup, NextTimestamps};
use crate::os::clock;

/// A group with the lag at each of its committed offsets.
struct GroupLag {
    summary: GroupSummary,
    lags: Vec<Option<i64>>,
}

/// A committed offset of one of the listed groups.
struct Commit<'a> {
    group: usize,
    partition: &'a TopicPartition,
    offset: i64,
    lag: Option<i64>,
    /// Such an offset is listed first, so that one large group does not hide all others.
    is_worst_of_group: bool,
}

pub(super) async fn collect(
    out: &mut Exposition,
    coordinator: &GroupCoordinator,
    lookup: &LagLookup,
    caps: Caps,
) {
    let mut summaries = coordinator.summaries().await;
    summaries.sort_unstable_by(|a, b| a.group.cmp(&b.group));
    count_groups(out, &summaries);
    // The high watermarks are read after the offsets, so that they are not older.
    let partitions = summaries.iter().flat_map(|it| &it.offsets);
    let ends = lookup.high_watermarks(partitions.map(|(name, _)| name.clone()).collect());
    let ends = ends.await;
    let groups: Vec<_> = summaries
        .into_iter()
        .map(|it| GroupLag::new(it, &ends))
        .collect();
    let lags = groups.iter().flat_map(|it| &it.lags);
    out.set(Metric::UnknownLags, lags.filter(|it| it.is_none()).count());

    let offset_count: usize = groups.iter().map(|it| it.lags.len()).sum();
    out.omit("groups", groups.len().saturating_sub(caps.groups));
    let groups = largest(groups, caps.groups, GroupLag::importance);
    let commits = groups
        .iter()
        .enumerate()
        .flat_map(|(at, it)| it.commits(at));
    let commits = largest(commits.collect(), caps.partitions, |it| {
        (it.is_worst_of_group, it.lag)
    });
    out.omit("group_partitions", offset_count - commits.len());
    let mut behind: Vec<_> = commits.iter().filter(|it| it.lag > Some(0)).collect();
    behind.sort_by_key(|it| !it.is_worst_of_group);
    let behind: Vec<_> = behind
        .iter()
        .map(|it| (it.partition.clone(), it.offset))
        .collect();
    let timestamps = lookup.next_timestamps(behind.into_iter()).await;

    let names = groups.iter().map(|it| LabelValue::from(&*it.summary.group));
    let names: Vec<_> = names.collect();
    let oldest = collect_commits(out, &names, &commits, &timestamps);
    collect_topic_lags(out, &names, &groups, caps.topics);
    for ((group, name), oldest) in groups.iter().zip(&names).zip(oldest) {
        out.add(Metric::GroupMembers, &[name], group.summary.members);
        out.add(Metric::GroupEpoch, &[name], group.summary.epoch);
        let total = sum(group.lags.iter().copied());
        if let Some(total) = total {
            out.add(Metric::GroupLag, &[name], total);
        }
        if let Some(seconds) = oldest.or_else(|| (total == Some(0)).then_some(0.0)) {
            out.add(Metric::GroupLagSeconds, &[name], seconds);
        }
    }
}

fn count_groups(out: &mut Exposition, groups: &[GroupSummary]) {
    let mut counts = BTreeMap::from([(["classic", "Stable"], 0), (["consumer", "Stable"], 0)]);
    for group in groups {
        *counts.entry([group.kind, group.state]).or_default() += 1;
    }
    for (labels, count) in counts {
        out.add(
            Metric::Groups,
            &labels.map(LabelValue::from).each_ref(),
            count,
        );
    }
}

/// Returns the largest lag in seconds of each group, among its partitions with a lag in records.
fn collect_commits(
    out: &mut Exposition,
    groups: &[LabelValue],
    commits: &[Commit<'_>],
    timestamps: &NextTimestamps,
) -> Vec<Option<f64>> {
    let (now_ms, mut oldest) = (clock::wall_ms(), vec![None::<f64>; groups.len()]);
    for commit in commits {
        let mut samples = vec![(Metric::CommittedOffset, commit.offset.value())];
        samples.extend(commit.lag.map(|lag| (Metric::Lag, lag.value())));
        let next = timestamps.get(&(commit.partition.clone(), commit.offset));
        if commit.lag == Some(0) {
            samples.push((Metric::LagSeconds, 0.0));
        } else if let Some(seconds) = next.and_then(|next| age_in_seconds(*next, now_ms)) {
            samples.push((Metric::LagSeconds, seconds));
            let oldest = oldest[commit.group].get_or_insert(seconds);
            *oldest = oldest.max(seconds);
        }
        let (topic, index) = (&*commit.partition.topic, commit.partition.partition);
        out.add_all(
            &[&groups[commit.group], &topic.into(), &index.into()],
            &samples,
        );
    }
    oldest
}

/// The age of the next record: 0 without one, and `None` if it has no timestamp.
fn age_in_seconds(timestamp: Option<i64>, now_ms: i64) -> Option<f64> {
    let timestamp = timestamp.unwrap_or(now_ms);
    (timestamp >= 0).then(|| (now_ms - timestamp).max(0).value() / 1000.0)
}

fn collect_topic_lags(out: &mut Exposition, names: &[LabelValue], groups: &[GroupLag], cap: usize) {
    let mut sums = Vec::new();
    for (name, group) in names.iter().zip(groups) {
        let mut lags = group.lags.iter().copied();
        for offsets in group
            .summary
            .offsets
            .chunk_by(|a, b| a.0.topic == b.0.topic)
        {
            let of_topic: Vec<_> = lags.by_ref().take(offsets.len()).collect();
            sums.extend(sum(of_topic.into_iter()).map(|lag| (name, &*offsets[0].0.topic, lag)));
        }
    }
    out.omit("group_topics", sums.len().saturating_sub(cap));
    for (name, topic, lag) in largest(sums, cap, |(_, _, lag)| *lag) {
        out.add(Metric::TopicLag, &[name, &topic.into()], lag);
    }
}

/// The sum of lags, if all are known.
fn sum(mut lags: impl Iterator<Item = Option<i64>>) -> Option<i64> {
    lags.try_fold(0_i64, |sum, lag| Some(sum.saturating_add(lag?)))
}

impl GroupLag {
    fn new(mut summary: GroupSummary, ends: &BTreeMap<TopicPartition, i64>) -> Self {
        // A negative offset stands for none.
        summary.offsets.retain(|(_, offset)| *offset >= 0);
        let lags = summary.offsets.iter();
        let lags = lags.map(|(name, offset)| Some((ends.get(name)? - offset).max(0)));
        Self {
            lags: lags.collect(),
            summary,
        }
    }

    /// Abandoned groups have the largest lags, and must not displace those with members.
    fn importance(&self) -> (bool, i64) {
        let known = sum(self.lags.iter().map(|lag| lag.or(Some(0))));
        (self.summary.members > 0, known.unwrap_or(0))
    }

    fn commits(&self, group: usize) -> impl Iterator<Item = Commit<'_>> {
        let worst = (0..self.lags.len()).max_by_key(|at| self.lags[*at]);
        let offsets = self.summary.offsets.iter().zip(&self.lags).enumerate();
        offsets.map(move |(at, ((partition, offset), lag))| Commit {
            group,
            partition,
            offset: *offset,
            lag: *lag,
            is_worst_of_group: Some(at) == worst,
        })
    }
}
