//! The metrics of the groups that a broker coordinates. A lag that is unknown has no sample, and
//! neither has a sum that would contain it.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::busiest::Laggards;
use super::caps::Caps;
use super::exposition::{Exposition, LabelValue, Sample};
use super::lag::{Lag, LagHistory};
use super::share_groups::ShareOffsets;
use super::table::Metric;
use crate::api::context::BrokerServices;
use crate::base::TopicPartition;
use crate::coordinator::group::requests::GroupSummary;

/// When lags compete for a place, a second counts as this many records.
const RECORDS_PER_SECOND: f64 = 100.0;
/// A group with members counts as this many records more, which displaces any group without.
const WEIGHT_OF_MEMBERS: f64 = 50_000.0;

/// What a coordinator remembers between scrapes.
#[derive(Default)]
pub(super) struct GroupMetrics {
    lags: LagHistory,
    groups: Laggards<Arc<str>>,
    topics: Laggards<(Arc<str>, Arc<str>)>,
    commits: Laggards<(Arc<str>, TopicPartition)>,
}

/// A group with the lag at each of its committed offsets.
struct ListedGroup {
    summary: GroupSummary,
    lags: Vec<Lag>,
    label: LabelValue,
}

impl GroupMetrics {
    pub(super) async fn collect(
        &mut self,
        out: &mut Exposition,
        broker: &BrokerServices,
        caps: Caps,
    ) {
        let (mut summaries, unavailable) = broker.groups.summaries().await;
        out.set(Metric::UnavailableGroupPartitions, unavailable);
        count_groups(out, &summaries);
        summaries.sort_unstable_by(|a, b| a.group.cmp(&b.group));
        for summary in &mut summaries {
            // A negative offset stands for none.
            summary.offsets.retain(|(_, offset)| *offset >= 0);
        }
        let shares = ShareOffsets::add_to(&mut summaries, broker).await;
        let mut lags = self.lags.lags(&summaries, &broker.lag).await;
        shares.subtract_finished(&summaries, &mut lags);
        let unknown = lags.iter().flatten().filter(|it| it.records.is_none());
        out.set(Metric::UnknownLags, unknown.count() + shares.unknown);
        let commit_count: usize = lags.iter().map(Vec::len).sum();

        out.omit("groups", summaries.len().saturating_sub(caps.groups));
        let groups = summaries.into_iter().zip(lags).collect();
        let groups = self.groups.choose(caps.groups, groups, |(summary, lags)| {
            let weight = match summary.members {
                // Abandoned groups have the largest lags, which must only order them among each other.
                0 => weight(lags).ln_1p(),
                _ => weight(lags) + WEIGHT_OF_MEMBERS,
            };
            (summary.group.clone(), weight)
        });
        let groups = groups.into_iter().map(|(summary, lags)| ListedGroup {
            label: LabelValue::from(&*summary.group),
            summary,
            lags,
        });
        let groups: Vec<_> = groups.collect();
        groups.iter().for_each(|group| group.collect(out));
        self.collect_topics(out, &groups, caps.topics);
        let listed = self.collect_commits(out, &groups, caps.partitions);
        out.omit("group_partitions", commit_count - listed);
    }

    fn collect_topics(&mut self, out: &mut Exposition, groups: &[ListedGroup], cap: usize) {
        let mut topics = Vec::new();
        for group in groups {
            let mut rest = &group.lags[..];
            for offsets in group
                .summary
                .offsets
                .chunk_by(|a, b| a.0.topic == b.0.topic)
            {
                let lags;
                (lags, rest) = rest.split_at(offsets.len());
                topics.push((group, &offsets[0].0.topic, lags));
            }
        }
        out.omit("group_topics", topics.len().saturating_sub(cap));
        let listed = self.topics.choose(cap, topics, |(group, topic, lags)| {
            (
                (group.summary.group.clone(), Arc::clone(topic)),
                weight(lags),
            )
        });
        for (group, topic, lags) in listed {
            if let Some(total) = total_records(lags) {
                out.add(
                    Metric::TopicLag,
                    &[&group.label, &LabelValue::from(&**topic)],
                    total,
                );
            }
        }
    }

    /// Returns the number of committed offsets that are listed.
    fn collect_commits(
        &mut self,
        out: &mut Exposition,
        groups: &[ListedGroup],
        cap: usize,
    ) -> usize {
        let commits = groups.iter().flat_map(|group| {
            let commits = group.summary.offsets.iter().zip(&group.lags);
            commits.map(move |(commit, lag)| (group, commit, *lag))
        });
        let listed = self
            .commits
            .choose(cap, commits.collect(), |(group, (name, _), lag)| {
                ((group.summary.group.clone(), name.clone()), weight(&[*lag]))
            });
        for (group, (name, offset), lag) in &listed {
            let mut samples = vec![(Metric::CommittedOffset, offset.value())];
            samples.extend(lag.records.map(|records| (Metric::Lag, records.value())));
            samples.extend(lag.seconds.map(|seconds| (Metric::LagSeconds, seconds)));
            let topic = LabelValue::from(&*name.topic);
            out.add_all(&[&group.label, &topic, &name.partition.into()], &samples);
        }
        listed.len()
    }
}

impl ListedGroup {
    fn collect(&self, out: &mut Exposition) {
        let mut samples = vec![
            (Metric::GroupMembers, self.summary.members.value()),
            (Metric::GroupEpoch, self.summary.epoch.value()),
        ];
        if !self.summary.share_partitions.is_empty() {
            // The start offsets of this share group could not be read.
            return out.add_all(&[&self.label], &samples);
        }
        samples.extend(total_records(&self.lags).map(|total| (Metric::GroupLag, total.value())));
        // The largest known age is a lower bound. A bound of zero would look like a healthy group.
        let oldest = self
            .lags
            .iter()
            .filter_map(|it| it.seconds)
            .fold(0.0, f64::max);
        if oldest > 0.0 || self.lags.iter().all(|it| it.seconds.is_some()) {
            samples.push((Metric::GroupLagSeconds, oldest));
        }
        out.add_all(&[&self.label], &samples);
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

/// The sum of lags in records, if all are known.
fn total_records(lags: &[Lag]) -> Option<i64> {
    lags.iter()
        .try_fold(0_i64, |sum, lag| Some(sum.saturating_add(lag.records?)))
}

/// The known lags as one number of records.
fn weight(lags: &[Lag]) -> f64 {
    let records = |lag: &Lag| lag.records.unwrap_or(0).value();
    let of_age = |lag: &Lag| lag.seconds.unwrap_or(0.0) * RECORDS_PER_SECOND;
    lags.iter().map(|lag| records(lag) + of_age(lag)).sum()
}
