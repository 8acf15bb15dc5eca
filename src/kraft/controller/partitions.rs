//! Changes of the in-sync replicas (ISR) that leaders request, and leader elections on request or
//! by timer (ReplicationControlManager).

use std::time::Duration;

use barnabas_base::NodeId;
use barnabas_base::logging::{info, warn};
use barnabas_metadata::image::topics::{LeaderRecovery, Partition, Topic};
use barnabas_metadata::record::{NO_LEADER_CHANGE, PartitionChangeRecord, Record};
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_state_machine::Now;

use super::decision::{ControllerResult, Decision};
use super::log_comparison::Comparison;
use super::partition_change::PartitionChangeBuilder;
use super::requests::{
    AlterPartition, BrokerEpoch, ElectLeaders, Election, NewIsr, PartitionResultsById,
    PartitionResultsByName, PartitionState,
};
use super::sessions::Deadline;
use super::state::{ControllerState, MAX_ELECTIONS};

const LOGGER: &str = "barnabas::controller::partitions";

impl ControllerState {
    /// Handles AlterPartition: a leader requests a new ISR for its partitions.
    pub(super) fn alter_partition(
        &self,
        request: &AlterPartition,
    ) -> ControllerResult<PartitionResultsById<Result<PartitionState, ErrorCode>>> {
        self.check_broker_epoch(request.broker_id, request.broker_epoch)?;
        let mut records = Vec::new();
        let mut reply = Vec::new();
        for (id, partitions) in &request.topics {
            let topic = self.image.topics.topic_by_id(*id);
            let altered = partitions.iter().map(|new| {
                let result = match topic {
                    Some(topic) => self.alter_isr(request.broker_id, topic, new, &mut records),
                    None => Err(ErrorCode::UnknownTopicId),
                };
                (new.partition, result)
            });
            reply.push((*id, altered.collect()));
        }
        Ok(Decision { records, reply })
    }

    /// Checks and applies the new ISR of one partition: adds its record to `records`, and returns
    /// the state of the partition after it.
    fn alter_isr(
        &self,
        leader: NodeId,
        topic: &Topic,
        new: &NewIsr,
        records: &mut Vec<Record>,
    ) -> Result<PartitionState, ErrorCode> {
        let partition = topic.partitions.get(&new.partition);
        let partition = partition.ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let recovery = self.check_new_isr(leader, partition, new)?;
        let change = self.build_partition_change(topic, new.partition, partition, |change| {
            change.election = self.election_for_topic(&topic.name);
            change.isr = new.isr.iter().map(|(id, _)| *id).collect();
            change.recovery = recovery;
        });
        let Some(change) = change else {
            return Ok(partition_state(partition));
        };
        let changed = partition.after_change(&change);
        let changed = changed.map_err(|_| ErrorCode::InvalidRequest)?;
        let deposed = change.leader != leader && change.leader != NO_LEADER_CHANGE;
        records.push(change.into());
        // The new ISR may complete a reassignment that removes this leader. Then the change is
        // still made, and the error makes the broker fetch the new leader.
        if deposed {
            return Err(ErrorCode::NewLeaderElected);
        }
        Ok(partition_state(&changed))
    }

    /// Validates the ISR that broker `leader` requests, and returns the requested recovery state.
    fn check_new_isr(
        &self,
        leader: NodeId,
        partition: &Partition,
        new: &NewIsr,
    ) -> Result<LeaderRecovery, ErrorCode> {
        // A broker that has seen a newer epoch than this controller is talking to a controller that
        // has been replaced.
        if new.leader_epoch > partition.leader_epoch
            || new.partition_epoch > partition.partition_epoch
        {
            return Err(ErrorCode::NotController);
        }
        if new.leader_epoch < partition.leader_epoch {
            return Err(ErrorCode::FencedLeaderEpoch);
        }
        if leader != partition.leader {
            return Err(ErrorCode::InvalidRequest);
        }
        if new.partition_epoch < partition.partition_epoch {
            return Err(ErrorCode::InvalidUpdateVersion);
        }
        let recovery = LeaderRecovery::from_code(new.leader_recovery_state)
            .map_err(|_| ErrorCode::InvalidRequest)?;
        let recovering = recovery == LeaderRecovery::Recovering;
        if !is_valid_isr(partition, new)
            || (recovering && new.isr.len() > 1)
            || (recovering && partition.recovery == LeaderRecovery::Recovered)
        {
            return Err(ErrorCode::InvalidRequest);
        }
        let is_eligible = |(id, epoch): &_| self.is_eligible_for_isr(*id, *epoch);
        if !new.isr.iter().all(is_eligible) {
            return Err(ErrorCode::IneligibleReplica);
        }
        Ok(recovery)
    }

    /// Whether a replica may join the ISR: its broker must be active and still have the epoch with
    /// which it fetched (KIP-903).
    fn is_eligible_for_isr(&self, id: NodeId, epoch: BrokerEpoch) -> bool {
        let broker = self.image.brokers.registration(id);
        broker.is_some_and(|broker| broker.is_active() && (epoch == -1 || epoch == broker.epoch))
    }

    /// Handles ElectLeaders: elects leaders for the requested partitions, or for all.
    pub(super) fn elect_leaders(
        &self,
        now: Now,
        request: &ElectLeaders,
    ) -> ControllerResult<PartitionResultsByName<Result<(), Refusal>>> {
        let mut records = Vec::new();
        let mut elect = |topic: &str, index: i32| {
            let elected = self.elect_leader(now, topic, index, request);
            (index, elected.map(|record| records.push(record)))
        };
        let mut reply = Vec::new();
        if let Some(topics) = &request.partitions {
            for (topic, indexes) in topics {
                let elected = indexes.iter().map(|index| elect(topic, *index));
                reply.push((topic.clone(), elected.collect()));
            }
        } else {
            for topic in self.image.topics.sorted() {
                let indexes = topic.partitions.keys();
                let elected = indexes.map(|index| elect(&topic.name, *index));
                // When all partitions are requested, the reply leaves out those that need no
                // election.
                let reported = elected.filter(|(_, elected)| !is_election_not_needed(elected));
                reply.push((topic.name.to_string(), reported.collect()));
            }
        }
        Decision::new(records, reply)
    }

    fn elect_leader(
        &self,
        now: Now,
        name: &str,
        index: i32,
        request: &ElectLeaders,
    ) -> Result<Record, Refusal> {
        let election = request.election;
        let unknown =
            |message: String| Err(Refusal::new(ErrorCode::UnknownTopicOrPartition, message));
        let Some(topic) = self.image.topics.topic_by_name(name) else {
            return unknown(format!("No such topic as {name}"));
        };
        let Some(partition) = topic.partitions.get(&index) else {
            return unknown(format!("No such partition as {name}-{index}"));
        };
        let mut is_elected = partition.has_leader();
        let mut failure = ErrorCode::EligibleLeadersNotAvailable;
        if election == Election::Preferred {
            is_elected = partition.has_preferred_leader();
            failure = ErrorCode::PreferredLeaderNotAvailable;
        }
        if is_elected {
            return Err(ErrorCode::ElectionNotNeeded.into());
        }
        if election == Election::Unclean {
            match self.compare_logs(topic, index, election, request.waited, now.instant) {
                Some(Comparison::Elected(record)) => return Ok((*record).into()),
                Some(Comparison::Waits(_)) => {
                    let message =
                        "The election waits for a replica that is starting or does not respond.";
                    return Err(Refusal::new(ErrorCode::RequestTimedOut, message));
                }
                None => {}
            }
        }
        let elect = |change: &mut PartitionChangeBuilder<'_>| change.election = election;
        let change = self.build_partition_change(topic, index, partition, elect);
        Ok(change.ok_or(failure)?.into())
    }

    /// Elects the preferred replicas as leaders again, for a limited number of partitions at a
    /// time.
    pub(super) fn balance_leaders(&mut self, now: Now) -> Vec<Record> {
        let has_other_leader = |_: &_, partition: &Partition| !partition.has_preferred_leader();
        let records = self.elect_leaders_where(Election::Preferred, has_other_leader);
        let interval = self.settings.balance_interval;
        self.schedule_next_election(now, Deadline::BalanceLeaders, interval, &records);
        records
    }

    /// Elects leaders for partitions that have none, if their topic enables unclean elections.
    pub(super) fn elect_unclean_leaders(&mut self, now: Now) -> Vec<Record> {
        let records = self.elect_leaders_where(Election::Unclean, |topic, partition| {
            !partition.has_leader() && self.is_unclean_election_enabled(&topic.name)
        });
        let interval = Some(self.settings.unclean_election_interval);
        self.schedule_next_election(now, Deadline::UncleanElection, interval, &records);
        records
    }

    /// Runs an election for each partition that `is_affected` selects, up to `MAX_ELECTIONS`
    /// changes.
    fn elect_leaders_where(
        &self,
        election: Election,
        is_affected: impl Fn(&Topic, &Partition) -> bool,
    ) -> Vec<Record> {
        let mut records = Vec::new();
        for topic in self.image.topics.sorted() {
            for (index, partition) in &topic.partitions {
                if records.len() < MAX_ELECTIONS && is_affected(topic, partition) {
                    let elect =
                        |change: &mut PartitionChangeBuilder<'_>| change.election = election;
                    let change = self.build_partition_change(topic, *index, partition, elect);
                    records.extend(change.map(Record::from));
                }
            }
        }
        if !records.is_empty() {
            info!(?election, partitions = records.len(), "elected leaders");
        }
        records
    }

    /// Logs a change that is not replayed yet if it elects a replica that may lack committed records.
    /// The only replica of a partition is elected in this way after each crash, and is left out.
    pub(super) fn warn_of_unclean_election(&self, change: &PartitionChangeRecord) {
        let is_marked = change.leader_recovery_state == LeaderRecovery::Recovering.code();
        // A cancelled reassignment can choose a replica that is down, which leads once it is back.
        let leader = match change.isr.as_deref() {
            Some(&[chosen]) if is_marked => chosen,
            _ => change.leader,
        };
        let index = change.partition_id;
        let Some(topic) = self.image.topics.topic_by_id(change.topic_id) else {
            return;
        };
        let Some(before) = topic.partitions.get(&index) else {
            return;
        };
        let is_unclean = is_marked
            || (before.recovery == LeaderRecovery::Recovering
                && !before.isr.contains(&leader)
                && !before.elr.contains(&leader));
        if is_unclean && before.replicas.len() > 1 && before.replicas.contains(&leader) {
            warn!(
                partition = %format_args!("{}-{index}", topic.name),
                leader = leader.0,
                data_at_risk = true,
                "unclean election: records that the new leader lacks are lost"
            );
        }
    }

    /// Schedules the next run of a periodic election: immediately if this run reached its limit.
    fn schedule_next_election(
        &mut self,
        now: Now,
        deadline: Deadline,
        interval: Option<Duration>,
        records: &[Record],
    ) {
        let Some(interval) = interval else { return };
        let mut at = now.instant;
        if records.len() < MAX_ELECTIONS {
            at += interval;
        }
        self.sessions.timers.set(deadline, at);
    }
}

fn is_election_not_needed(elected: &Result<(), Refusal>) -> bool {
    matches!(elected, Err(refusal) if refusal.code == ErrorCode::ElectionNotNeeded)
}

/// Whether a new ISR contains only replicas of the partition, no duplicates, and the leader.
fn is_valid_isr(partition: &Partition, new: &NewIsr) -> bool {
    let mut ids: Vec<_> = new.isr.iter().map(|(id, _)| *id).collect();
    ids.sort_by(Ord::cmp);
    let distinct = ids.windows(2).all(|pair| pair[0] != pair[1]);
    distinct
        && ids.iter().all(|id| partition.replicas.contains(id))
        && ids.contains(&partition.leader)
}

fn partition_state(partition: &Partition) -> PartitionState {
    PartitionState {
        leader: partition.leader,
        leader_epoch: partition.leader_epoch,
        isr: partition.isr.clone(),
        leader_recovery_state: partition.recovery.code(),
        partition_epoch: partition.partition_epoch,
    }
}
