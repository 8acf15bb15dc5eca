//! The coordinator has the leaders save their logs up to the ends of a cut.
//!
//! A *cut* is a snapshot of the cluster, and the *copy* of a log is its saved batches. Each request
//! contains the copies from the previous cut, so a leader needs no state of its own, and a new
//! leader continues where the last one stopped. Logs that have not changed are left out.

use std::collections::BTreeMap;

use futures_util::future::join_all;

use super::copies::Age;
use super::messages::{Context, Position, Save, Saved, Step, Task};
use super::moment::{Moment, Report, Reports, is_clean_since, newest_image};
use super::service::Backup;
use crate::cut::{Pack, PartitionKey, SavedLog, is_saved};
use crate::fault::Fault;
use barnabas_base::NodeId;
use barnabas_metadata::image::topics::{Partition, Topic};
use barnabas_metadata::remote_segments::TopicIdPartitionEntry;

/// How often in a round a log is passed on to its next leader.
const HANDOVERS_MAX: usize = 3;
/// Stands for the number of compactions at the time of the cut, where that is unknown. A leader
/// then adds no batches from which the cleaner has removed records.
const UNKNOWN_COMPACTIONS: i64 = -1;

pub(super) type Logs = BTreeMap<PartitionKey, SavedLog>;

/// Remembers between rounds which logs need no work.
#[derive(Default)]
pub(super) struct Dispatcher {
    settled: BTreeMap<PartitionKey, Settled>,
}

/// The state in which a leader has found nothing left to do for a log. It would find the same for
/// as long as this state lasts.
#[derive(PartialEq)]
struct Settled {
    position: Position,
    age: Age,
}

/// What the leaders have reported apart from their copies.
#[derive(Default)]
pub(super) struct Outcome {
    /// The new shared packs, in the order in which a restore must read them.
    pub(super) shared: Vec<Pack>,
    pub(super) is_out_of_time: bool,
    /// Why a log is behind, if one is.
    pub(super) cause: Option<Fault>,
}

impl Dispatcher {
    /// Continues the copies in `logs`. Afterwards, `is_behind` marks those that do not reach the
    /// ends of the moment.
    pub(super) async fn save(
        &mut self,
        backup: &Backup,
        context: Context,
        moment: &Moment,
        logs: &mut Logs,
    ) -> Outcome {
        let mut outcome = Outcome::default();
        let mut pending = self.unsettled(backup, &context, moment, logs);
        for handovers in 0.. {
            self.send(backup, context, &pending, logs, &mut outcome)
                .await;
            pending.retain(|key, _| logs[key].is_behind);
            let can_complete = moment.flaw.is_none() && !outcome.is_out_of_time;
            if pending.is_empty() || !can_complete || handovers == HANDOVERS_MAX {
                break;
            }
            pending = successors(backup, &pending).await;
        }
        outcome
    }

    /// The reports of the logs that need work. These logs count as behind until a leader has saved
    /// them, so if it fails, the cut keeps their previous copies.
    fn unsettled(
        &mut self,
        backup: &Backup,
        context: &Context,
        moment: &Moment,
        logs: &mut Logs,
    ) -> Reports {
        self.settled.retain(|key, _| logs.contains_key(key));
        let image = newest_image(&backup.tiered);
        let mut pending = Reports::new();
        for (key, report) in &moment.reports {
            let topic = image.topics.topic_by_id(key.0);
            let Some(topic) = topic.filter(|it| is_saved(&it.name)) else {
                // If this broker has yet to learn of the topic, the cut must not pass for complete.
                logs.entry(*key).and_modify(|it| it.is_behind = true);
                continue;
            };
            let log = logs.entry(*key).or_insert_with(|| new_log(topic, key.1));
            let state = Settled {
                position: report.position,
                age: Age::of(&log.copy, context),
            };
            log.is_behind = self.settled.get(key) != Some(&state);
            if log.is_behind {
                self.settled.remove(key);
                pending.extend(report.is_valid().then_some((*key, *report)));
            }
        }
        pending
    }

    /// Sends each leader its logs, and takes the new copies from the responses.
    async fn send(
        &mut self,
        backup: &Backup,
        context: Context,
        reports: &Reports,
        logs: &mut Logs,
        outcome: &mut Outcome,
    ) {
        let mut tasks = BTreeMap::<NodeId, Vec<Task>>::new();
        for (key, &Report { broker, position }) in reports {
            let log = logs[key].clone();
            tasks
                .entry(broker)
                .or_default()
                .push(Task { position, log });
        }
        let requests = tasks.into_iter().map(|(broker, tasks)| async move {
            let save = Save { context, tasks };
            (broker, backup.ask::<Saved>(broker, Step::Save, save).await)
        });
        for (broker, response) in join_all(requests).await {
            let saved = match response {
                Ok(saved) => saved,
                Err(fault) => {
                    outcome.cause = Some(fault);
                    continue;
                }
            };
            if let Some(why) = saved.first_failure {
                outcome.cause.get_or_insert(Fault::Broker(broker, why));
            }
            outcome.is_out_of_time |= saved.is_out_of_time;
            outcome
                .shared
                .extend(Some(saved.shared).filter(|it| it.objects > 0));
            for log in saved.logs {
                let key = log.partition.key();
                // Remote segments can be replaced while the bounds of their log stay the same.
                let is_settled = !log.is_behind && log.renewal.is_empty() && log.remote.is_empty();
                if is_settled
                    && saved.has_begun_renewals
                    && let Some(&Report { position, .. }) = reports.get(&key)
                {
                    let age = Age::of(&log.copy, &context);
                    self.settled.insert(key, Settled { position, age });
                }
                logs.insert(key, log);
            }
        }
    }
}

/// For the logs whose leader has changed since their report, the same bounds at the new leader.
/// After clean elections it has the same records, since those up to the end were committed.
async fn successors(backup: &Backup, reports: &Reports) -> Reports {
    let present = Moment::find_leaders(backup).await.reports;
    let image = newest_image(&backup.tiered);
    let successors = reports.iter().filter_map(|(key, former)| {
        let partition = image.topics.topic_by_id(key.0)?.partitions.get(&key.1)?;
        let report = successor(partition, former.position, *present.get(key)?)?;
        Some((*key, report))
    });
    successors.collect()
}

/// The former bounds at the present leader, if it is sure to have the same records.
fn successor(partition: &Partition, former: Position, present: Report) -> Option<Report> {
    let Report { broker, position } = present;
    let is_successor = position.epoch > former.epoch
        && partition.leader_epoch.0 >= position.epoch
        && is_clean_since(partition, former.epoch)
        && position.end >= former.end;
    let position = Position {
        epoch: position.epoch,
        compactions: UNKNOWN_COMPACTIONS,
        ..former
    };
    is_successor.then_some(Report { broker, position })
}

pub(super) fn new_log(topic: &Topic, partition: i32) -> SavedLog {
    let partition = TopicIdPartitionEntry {
        name: topic.name.to_string(),
        id: topic.id,
        partition,
    };
    SavedLog {
        partition,
        ..SavedLog::default()
    }
}
