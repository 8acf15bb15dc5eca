//! The state that the parts of a running mirror share.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::problems::Problems;
use crate::progress::{Attempt, Progress};
use crate::settings::Settings;
use barnabas_base::TopicId;
use barnabas_client::HostAndPort;
use barnabas_protocol::mirror::{GroupReport, RefusedTopic, Report};

/// A partition by the id of its topic at the target, and its index.
pub(crate) type Key = (TopicId, i32);

pub(crate) struct Shared {
    pub(crate) settings: Settings,
    pub(crate) copies: Mutex<Copies>,
    /// Asks for new metadata before the next interval.
    pub(crate) stale_metadata: Notify,
    /// Signals that new metadata has arrived.
    pub(crate) new_metadata: Notify,
}

#[derive(Default)]
pub(crate) struct Copies {
    /// The topics that this mirror copies, by their id at the target.
    pub(crate) topics: BTreeMap<TopicId, TopicCopy>,
    pub(crate) source_brokers: BTreeMap<i32, HostAndPort>,
    pub(crate) target_brokers: BTreeMap<i32, HostAndPort>,
    /// Why the last look at the two clusters has failed.
    pub(crate) outage: Option<String>,
    /// Why chosen topics have no copy.
    pub(crate) refused: Problems,
    /// What is wrong with things that are copied beside the topics, by their kind.
    pub(crate) other_problems: BTreeMap<&'static str, String>,
    /// When the bytes that were read so far are paid for, if there is a limit.
    pub(crate) paid_at: Option<Instant>,
}

pub(crate) struct TopicCopy {
    pub(crate) name: Arc<str>,
    pub(crate) source_id: TopicId,
    pub(crate) generation: i32,
    pub(crate) partitions: Vec<Progress>,
    /// Why nothing of the topic is copied any more.
    pub(crate) stop: Option<String>,
    /// Whether its records are held back, since the target may let more users read them than the
    /// source does.
    pub(crate) waits_for_acls: bool,
    /// Why its options or its number of partitions are not those of the source.
    pub(crate) mismatch: Option<String>,
    pub(crate) groups: BTreeMap<String, GroupCopy>,
}

/// How far the offsets of a group in one topic are copied.
#[derive(Default)]
pub(crate) struct GroupCopy {
    pub(crate) records_behind: i64,
    /// The target has the offsets that the source had at this time.
    pub(crate) complete_at_ms: Option<i64>,
    pub(crate) has_members: bool,
    pub(crate) problem: String,
}

impl Copies {
    /// Sets or clears the problem with one kind of things, which all topics then report.
    pub(crate) fn report(&mut self, kind: &'static str, problem: Option<String>) {
        match problem {
            Some(problem) => self.other_problems.insert(kind, problem),
            None => self.other_problems.remove(kind),
        };
    }

    /// The partition, unless it has begun again since `attempt`, or is no longer copied.
    pub(crate) fn partition(
        &mut self,
        (topic, index): Key,
        attempt: Attempt,
    ) -> Option<(&Arc<str>, &mut Progress)> {
        let topic = self
            .topics
            .get_mut(&topic)
            .filter(|it| it.takes_records())?;
        let progress = topic.partitions.get_mut(usize::try_from(index).ok()?)?;
        (progress.attempt == attempt).then_some((&topic.name, progress))
    }

    pub(crate) fn reports(&self, now_ms: i64) -> Vec<Report> {
        let topics = self.topics.iter();
        let mut reports = Vec::from_iter(topics.map(|(id, it)| it.report(*id, self, now_ms)));
        if let Some(first) = reports.first_mut() {
            let refused = self.refused.iter().take(Report::REFUSED_MAX);
            first.refused = Vec::from_iter(refused.map(|(name, problem)| RefusedTopic {
                name: name.clone(),
                problem: problem.clone(),
            }));
        }
        reports
    }
}

impl TopicCopy {
    pub(crate) fn takes_records(&self) -> bool {
        self.stop.is_none() && !self.waits_for_acls
    }

    fn report(&self, topic: TopicId, all: &Copies, now_ms: i64) -> Report {
        let delays = self.partitions.iter().map(|it| it.delay_ms(now_ms));
        let delay_ms = delays
            .collect::<Option<Vec<_>>>()
            .into_iter()
            .flatten()
            .max();
        let mut partitions = Vec::new();
        for (index, progress) in (0..).zip(&self.partitions) {
            let mut report = progress.report(index);
            if self.stop.is_some() {
                let report = report.get_or_insert_default();
                report.partition = index;
                report.is_stopped = true;
                report.problem.clear();
            }
            partitions.extend(report);
        }
        let groups = self.groups.iter().map(|(id, it)| GroupReport {
            group: id.clone(),
            records: it.records_behind,
            delay_ms: it.complete_at_ms.map_or(-1, |at| (now_ms - at).max(0)),
            has_members: it.has_members,
            problem: it.problem.clone(),
        });
        // A broker keeps only the first groups of a topic, so those that need attention come first.
        let mut groups = Vec::from_iter(groups);
        groups.sort_by_key(|it| (it.problem.is_empty(), -it.records));
        groups.truncate(Report::GROUPS_MAX);
        let problems = [&self.stop, &all.outage, &self.mismatch]
            .into_iter()
            .flatten();
        let mut problem = problems.chain(all.other_problems.values()).next().cloned();
        if self.waits_for_acls && self.stop.is_none() {
            let cause = problem.map(|why| format!("; {why}")).unwrap_or_default();
            problem = Some(format!(
                "its records wait for its ACLs, and are not counted meanwhile{cause}"
            ));
        }
        Report {
            topic,
            delay_ms: delay_ms.unwrap_or(-1),
            partitions,
            groups,
            problem: problem.unwrap_or_default(),
            ..Report::default()
        }
    }
}
