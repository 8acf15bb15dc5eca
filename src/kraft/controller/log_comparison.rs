//! Elections after which records could be missing first compare the logs of the replicas (KIP-966).
//!
//! `partition_change` decides whether a partition may get a leader at all. If the replica that it finds,
//! the *candidate*, is not known to be complete, the partition stays without a leader until the running
//! replicas have described their logs. Then the highest epoch wins, and then the longest log.
//!
//! An eligible leader replica (ELR) or the last leader is passed over only for a log that
//! *continues* its own, which means that it contains the last record of that replica. The reason is
//! that such a replica may have committed records of an old epoch that a replica with a higher
//! epoch has never had.
//!
//! A crashed replica may come with a *sync proof*, which states that it synced every record to disk
//! before it acknowledged it. Such replicas are compared too, since an older snapshot of the disk
//! carries the same proof.

use std::time::{Duration, Instant};

use super::described_logs::{PartitionKey, best, continues};
use super::partition_change::Choice;
use super::requests::{Election, Heartbeat};
use super::sessions::Deadline;
use super::state::{BrokerTransition, ControllerState, MAX_ELECTIONS};
use barnabas_base::NodeId;
use barnabas_base::logging::info;
use barnabas_metadata::image::topics::{Partition, Topic};
use barnabas_metadata::record::{PartitionChangeRecord, Record};
use barnabas_protocol::messages::broker_heartbeat::{LeaderlessPartition, LogDescription};

const LOGGER: &str = "barnabas::controller::log_comparison";

/// How long an election waits for further brokers after one has started, since machines that are
/// started together do not register at the same moment.
const GRACE: Duration = Duration::from_secs(3);
/// The maximum number of log descriptions that the reply to one heartbeat asks for.
const WANTED_MAX: usize = 500;

/// The outcome of an election that compares logs.
pub(super) enum Comparison {
    Elected(Box<PartitionChangeRecord>),
    /// More descriptions may arrive within this time.
    Waits(Duration),
}

/// A partition without a leader, with its topic.
struct Leaderless<'a> {
    key: PartitionKey,
    topic: &'a Topic,
    partition: &'a Partition,
}

impl ControllerState {
    /// Whether all running replicas can take part in a comparison, as far as that is known.
    pub(super) fn can_compare(&self, partition: &Partition) -> bool {
        let is_unable = |id: &NodeId| {
            let broker = self.described_logs.brokers.get(id);
            broker.is_some_and(|it| it.cannot_describe) && self.sessions.has_session(*id)
        };
        partition.replicas.len() > 1
            && !self.settings.comparison_timeout.is_zero()
            && !partition.replicas.iter().any(is_unable)
    }

    /// Stores the descriptions in a heartbeat, and returns the partitions that still need one.
    pub(super) fn exchange_log_descriptions(
        &mut self,
        now: Instant,
        heartbeat: &Heartbeat,
    ) -> Vec<LeaderlessPartition> {
        self.described_logs.update(heartbeat, &self.image);
        let id = heartbeat.broker_id;
        let mut leaderless = self.leaderless_partitions();
        leaderless.retain(|it| self.can_compare(it.partition));
        let is_due = !leaderless.is_empty() || !self.described_logs.waiting.is_empty();
        let missing = leaderless.into_iter().filter(|it| {
            it.partition.replicas.contains(&id)
                && self.described_logs.of(id, it.key, it.partition).is_none()
        });
        let wanted = missing.map(|it| {
            let (topic_id, index) = it.key;
            LeaderlessPartition {
                topic_id,
                index,
                leader_epoch: it.partition.leader_epoch,
            }
        });
        let wanted = wanted.take(WANTED_MAX).collect();
        if is_due {
            self.sessions.timers.set(Deadline::LogComparison, now);
        }
        wanted
    }

    /// Completes the automatic elections that need not wait any longer.
    pub(super) fn elect_best_logs(&mut self, now: Instant) -> Vec<Record> {
        let mut records = Vec::new();
        let mut waiting = Vec::new();
        let mut delay = Duration::MAX;
        for Leaderless {
            key,
            topic,
            partition,
        } in self.leaderless_partitions()
        {
            let (_, index) = key;
            let has_waited = self.described_logs.waiting.contains_key(&key);
            let since = *self.described_logs.waiting.get(&key).unwrap_or(&now);
            let election = self.election_for_topic(&topic.name);
            let comparison = if records.len() < MAX_ELECTIONS {
                self.compare_logs(topic, index, election, now - since, now)
            } else {
                Some(Comparison::Waits(Duration::ZERO))
            };
            match comparison {
                Some(Comparison::Elected(record)) => records.push(Record::from(*record)),
                Some(Comparison::Waits(time)) => {
                    waiting.push((key, since));
                    delay = delay.min(time);
                }
                // The partition has waited for a comparison that it no longer needs. No other event
                // would elect a leader, so try an ordinary election now.
                None if has_waited => {
                    let change = self.build_partition_change(topic, index, partition, |it| {
                        it.election = election
                    });
                    let elected = change.filter(|it| it.leader.0 >= 0 && it.directories.is_none());
                    records.extend(elected.map(Record::from));
                }
                None => {}
            }
        }
        if !waiting.is_empty() {
            self.sessions
                .timers
                .set(Deadline::LogComparison, now + delay);
        }
        self.described_logs.waiting = waiting.into_iter().collect();
        if !records.is_empty() {
            info!(
                partitions = records.len(),
                "elected the replicas with the best logs"
            );
        }
        records
    }

    /// Elects the replica with the best log for a partition without a leader, or returns how much
    /// longer to wait for descriptions. `waited` is the time for which this election has already
    /// waited.
    ///
    /// Returns `None` if the partition has no candidate yet, if the candidate needs no comparison,
    /// or if the partition should wait for another eligible replica.
    pub(super) fn compare_logs(
        &self,
        topic: &Topic,
        index: i32,
        election: Election,
        waited: Duration,
        now: Instant,
    ) -> Option<Comparison> {
        let key = (topic.id, index);
        let partition = topic.partitions.get(&index)?;
        let mut change = self.partition_change(topic, index, partition);
        change.election = election;
        let mut choice = change.candidate_for_comparison()?;
        let time = self.time_to_wait(key, partition, choice, waited, now);
        if !time.is_zero() {
            return Some(Comparison::Waits(time));
        }
        let is_alone = self.lacks_second_log(key, partition, choice.leader);
        // Wait for another eligible replica to confirm the candidate's log. Alone, the candidate
        // could commit nothing, so waiting delays only reads, which Kafka would not serve either.
        let should_wait = is_alone && partition.elr.iter().any(|id| *id != choice.leader);
        if should_wait && election != Election::Unclean {
            return None;
        }
        // A candidate that nothing confirms may lack records if a replica has lost its log and a
        // broker is down: that broker, or the lost disk, may have more. The election is then
        // unclean.
        let may_lack_records = is_alone
            && partition
                .replicas
                .iter()
                .any(|id| self.has_lost_log(*id, key, partition))
            && partition
                .replicas
                .iter()
                .any(|id| !self.image.is_alive(*id));
        choice.leader = self.best_replica(key, partition, choice);
        choice.is_unclean |= should_wait || may_lack_records;
        change.compared = Some(choice);
        change.build().map(Box::new).map(Comparison::Elected)
    }

    /// Whether a replica has lost its log: its directory is not online, or its broker has described
    /// it with a negative end offset. The first check works even if the broker stops before it
    /// describes any log.
    fn has_lost_log(&self, id: NodeId, key: PartitionKey, partition: &Partition) -> bool {
        let place = self
            .image
            .brokers
            .registration(id)
            .zip(partition.directory(id));
        let described = self.described_logs.of(id, key, partition);
        place.is_some_and(|(broker, directory)| !broker.has_online_directory(directory))
            || described.is_some_and(|it| it.end_offset < 0)
    }

    /// Whether the candidate's log is unconfirmed after a crash, so that only its sync proof shows
    /// it to be complete, and no other running replica has a log to compare it with.
    fn lacks_second_log(
        &self,
        key: PartitionKey,
        partition: &Partition,
        candidate: NodeId,
    ) -> bool {
        let mut others = partition.replicas.iter().filter(|id| **id != candidate);
        self.described_logs
            .of(candidate, key, partition)
            .is_some_and(|it| it.is_unconfirmed)
            && !others.any(|id| self.electable_log(*id, key, partition).is_some())
    }

    /// How much longer the election should wait for replicas that have not described their logs.
    /// Zero means that it can take place now.
    fn time_to_wait(
        &self,
        key: PartitionKey,
        partition: &Partition,
        candidate: Choice,
        waited: Duration,
        now: Instant,
    ) -> Duration {
        let has_answered = |id: &NodeId| {
            self.image.is_alive(*id) && self.described_logs.of(*id, key, partition).is_some()
        };
        let missing = Vec::from_iter(partition.replicas.iter().filter(|id| !has_answered(id)));
        let has_majority = 2 * missing.len() < partition.replicas.len();
        let left = self.settings.comparison_timeout.saturating_sub(waited);
        // A restarted broker has no session between the expiry of its old one and its next attempt
        // to register, so a recently refused registration also counts as starting.
        let is_starting = |id: &NodeId| {
            let refused_at = self
                .described_logs
                .brokers
                .get(id)
                .and_then(|it| it.refused_at);
            self.sessions.has_session(*id) || refused_at.is_some_and(|at| now < at + GRACE)
        };
        if missing.iter().any(|id| is_starting(id)) {
            // A slow start must not delay a partition that has an eligible replica and enough others.
            if has_majority && partition.elr.contains(&candidate.leader) {
                return left.min(GRACE.saturating_sub(waited));
            }
            return left;
        }
        // No missing replica is known to be starting. Without a majority, still wait until `GRACE`
        // after the latest registration, in case the other brokers were started at the same time.
        let brokers = partition.replicas.iter();
        let starts = brokers.filter_map(|id| self.described_logs.brokers.get(id)?.registered_at);
        let last_start = starts.max().filter(|_| !has_majority);
        last_start.map_or(Duration::ZERO, |at| {
            left.min(GRACE.saturating_sub(now - at))
        })
    }

    /// The description of a replica that is running and has its log.
    fn electable_log(
        &self,
        id: NodeId,
        key: PartitionKey,
        partition: &Partition,
    ) -> Option<&LogDescription> {
        let may_lead = self.may_lead(
            BrokerTransition::default(),
            id,
            partition.directory(id).into_iter(),
        );
        self.described_logs
            .of(id, key, partition)
            .filter(|it| may_lead && it.end_offset >= 0)
    }

    /// Chooses the leader from the described logs. The *reference* is the best log among the ISR
    /// and ELR, or the log of the last known leader if the election is unclean. Another replica
    /// wins only if its log continues the reference and is better.
    fn best_replica(&self, key: PartitionKey, partition: &Partition, candidate: Choice) -> NodeId {
        let replicas = std::iter::once(&candidate.leader).chain(&partition.replicas);
        let logs = replicas.filter_map(|id| Some((*id, self.electable_log(*id, key, partition)?)));
        let is_reference = |id: &NodeId| {
            if candidate.is_unclean {
                partition.last_known_elr.contains(id)
            } else {
                partition.elr.contains(id) || partition.isr.contains(id)
            }
        };
        let winner = match best(logs.clone().filter(|(id, _)| is_reference(id))) {
            Some(reference) => {
                // A log that starts before the reference still has records that were deleted. It is
                // excluded only if the reference is eligible, and so known to have all records.
                let is_eligible = partition.elr.contains(&reference.0);
                let start = if is_eligible {
                    reference.1.start_offset
                } else {
                    0
                };
                let others =
                    logs.filter(|(_, it)| continues(it, reference.1) && it.start_offset >= start);
                best(std::iter::once(reference).chain(others))
            }
            // The candidate should be the reference but has not described its log, so it stays.
            // Only a candidate of an ordinary unclean election can be replaced without a reference.
            None if is_reference(&candidate.leader) => None,
            None => best(logs),
        };
        winner.map_or(candidate.leader, |(id, _)| id)
    }

    /// The partitions without a leader, in a fixed order.
    fn leaderless_partitions(&self) -> Vec<Leaderless<'_>> {
        let found = self.last_replicas.partitions().filter_map(|key| {
            let (topic_id, index) = key;
            let topic = self.image.topics.topic_by_id(topic_id)?;
            let partition = topic.partitions.get(&index)?;
            Some(Leaderless {
                key,
                topic,
                partition,
            })
        });
        let mut all = Vec::from_iter(found.filter(|it| !it.partition.has_leader()));
        all.sort_unstable_by_key(|it| it.key);
        all
    }
}
