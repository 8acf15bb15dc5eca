//! Builds the PartitionChangeRecord of one partition: its leader, in-sync replicas (ISR), eligible
//! leader replicas (ELR) and assignment (org.apache.kafka.controller.PartitionChangeBuilder).
//!
//! A leader must be a live replica. It is searched for in this order: in the ISR; in the ELR if the
//! ISR is empty; the last known leader if both are empty, which is an unclean election; any replica
//! if unclean elections are enabled (KIP-966), but last of all one that has lost its log. While the
//! only candidates of the first two kinds are in doubt (see `sessions`), the partition waits for them
//! without a leader. It also waits while `log_comparison` looks for a better replica than the one found.
//! Among equal candidates, a broker that the others cannot reach comes last (see `reachability`).
//!
//! A broker is *in doubt* if it may have failed together with another node and has shown no sign of
//! life since. A replica that has lost its log is assigned to the reserved directory id `EMPTY`.

use std::collections::{BTreeSet, HashMap};

use super::requests::Election;
use super::state::{BrokerTransition, ControllerState};
use barnabas_base::{DirectoryId, NodeId, TopicId};
use barnabas_metadata::image::brokers::EMPTY;
use barnabas_metadata::image::topics::{LeaderRecovery, Partition, Topic};
use barnabas_metadata::record::{NO_LEADER, NO_LEADER_CHANGE, PartitionChangeRecord, Record};
use barnabas_metadata::version::MetadataVersion;

impl ControllerState {
    /// Builds the record that changes a partition: `modify` sets the new values, and a leader is
    /// elected if necessary. Returns `None` if nothing changes.
    pub(super) fn build_partition_change(
        &self,
        topic: &Topic,
        index: i32,
        partition: &Partition,
        modify: impl FnOnce(&mut PartitionChangeBuilder<'_>),
    ) -> Option<PartitionChangeRecord> {
        let mut change = self.partition_change(topic, index, partition);
        modify(&mut change);
        change.build()
    }

    /// Returns a builder that starts from the current state of the partition.
    pub(super) fn partition_change<'a>(
        &'a self,
        topic: &Topic,
        index: i32,
        partition: &'a Partition,
    ) -> PartitionChangeBuilder<'a> {
        PartitionChangeBuilder {
            state: self,
            transition: BrokerTransition::default(),
            partition,
            topic_id: topic.id,
            index,
            min_isr: self.effective_min_isr(topic),
            elr_enabled: self.image.features.elr_enabled(),
            isr_shrink_bumps_leader_epoch: self.metadata_version()
                < MetadataVersion::STEADY_LEADER_EPOCH,
            election: Election::Online,
            isr: partition.isr.clone(),
            replicas: partition.replicas.clone(),
            removing: partition.removing.clone(),
            adding: partition.adding.clone(),
            recovery: partition.recovery,
            new_directories: HashMap::new(),
            compared: None,
        }
    }

    /// Creates the records that update leader and ISR of all affected partitions after a broker's
    /// state changed (ReplicationControlManager.generateLeaderAndIsrUpdates).
    pub(super) fn leader_and_isr_updates(
        &self,
        transition: BrokerTransition,
        is_affected: impl Fn(&Partition) -> bool,
    ) -> Vec<Record> {
        self.updates_by_partition(&|_, it| is_affected(it).then_some(transition))
    }

    /// Builds the records for a change of a broker whose transition differs from partition to
    /// partition. `transition_of` returns `None` for a partition that is not affected.
    pub(super) fn updates_by_partition(
        &self,
        transition_of: &dyn Fn(&Topic, &Partition) -> Option<BrokerTransition>,
    ) -> Vec<Record> {
        let mut records = Vec::new();
        for topic in self.image.topics.sorted() {
            for (index, partition) in &topic.partitions {
                let Some(transition) = transition_of(topic, partition) else {
                    continue;
                };
                let record = self.build_partition_change(topic, *index, partition, |change| {
                    change.transition = transition;
                    change.election = self.election_for_topic(&topic.name);
                    change.isr.retain(|id| !transition.removes(*id));
                });
                records.extend(record.map(Record::from));
            }
        }
        records
    }
}

/// Builds the record that changes a partition. The fields `isr`, `replicas`, `removing`, `adding`
/// and `recovery` have the values after the change.
pub(super) struct PartitionChangeBuilder<'a> {
    pub(super) state: &'a ControllerState,
    /// The state change of a broker that causes this change of the partition.
    pub(super) transition: BrokerTransition,
    pub(super) partition: &'a Partition,
    pub(super) topic_id: TopicId,
    pub(super) index: i32,
    pub(super) min_isr: usize,
    pub(super) elr_enabled: bool,
    /// Whether a smaller ISR also increases the leader epoch. Brokers before Kafka 3.6 need this to
    /// notice the new ISR (KAFKA-15021).
    pub(super) isr_shrink_bumps_leader_epoch: bool,
    pub(super) election: Election,
    pub(super) isr: Vec<NodeId>,
    pub(super) replicas: Vec<NodeId>,
    pub(super) removing: Vec<NodeId>,
    pub(super) adding: Vec<NodeId>,
    pub(super) recovery: LeaderRecovery,
    /// The log directories that this change assigns to replicas, by broker.
    pub(super) new_directories: HashMap<NodeId, DirectoryId>,
    /// The leader that `log_comparison` has chosen. If it is set, it replaces the ordinary
    /// election.
    pub(super) compared: Option<Choice>,
}

/// The next leader, which may be [`NO_LEADER`].
#[derive(Clone, Copy)]
pub(super) struct Choice {
    pub(super) leader: NodeId,
    pub(super) is_unclean: bool,
}

impl Choice {
    fn clean(leader: NodeId) -> Self {
        Self {
            leader,
            is_unclean: false,
        }
    }

    fn unclean(leader: NodeId) -> Self {
        Self {
            leader,
            is_unclean: true,
        }
    }
}

impl PartitionChangeBuilder<'_> {
    /// Elects a leader if necessary and returns the record, or `None` if nothing changes.
    pub(super) fn build(mut self) -> Option<PartitionChangeRecord> {
        let mut record = PartitionChangeRecord {
            partition_id: self.index,
            topic_id: self.topic_id,
            ..Default::default()
        };
        let untouched = record.clone();
        self.complete_reassignment();
        self.return_isr_to_last_leader();
        let mut elr = self.eligible_leader_replicas();
        self.elect_leader(&mut record, &mut elr);
        self.bump_epoch_when_replicas_leave(&mut record);
        self.set_record_elr(&mut record, elr);
        self.set_record_isr(&mut record);
        self.bump_epoch_when_isr_shrinks(&mut record);
        self.set_record_last_known_leader(&mut record);
        self.set_record_assignment(&mut record);
        if self.recovery != self.partition.recovery {
            record.leader_recovery_state = self.recovery.code();
        }
        (record != untouched).then_some(record)
    }

    /// Completes a reassignment once all remaining replicas are in the ISR
    /// (PartitionReassignmentReplicas.maybeCompleteReassignment).
    fn complete_reassignment(&mut self) {
        if self.removing.is_empty() && self.adding.is_empty() {
            return;
        }
        let stays = |id: &NodeId| !self.removing.contains(id);
        let isr: Vec<_> = self.isr.iter().copied().filter(stays).collect();
        let replicas: Vec<_> = self.replicas.iter().copied().filter(stays).collect();
        let nobody_left = isr.is_empty() && !self.removing.is_empty();
        if nobody_left || replicas.is_empty() || !replicas.iter().all(|id| isr.contains(id)) {
            return;
        }
        self.isr = isr;
        self.replicas = replicas;
        self.removing.clear();
        self.adding.clear();
    }

    /// Without eligible leader replicas, the ISR never becomes empty: its last member stays. If
    /// that member restarts after a crash, it may merely be the last of several crashed replicas to
    /// return. The last leader then takes its place in the ISR.
    fn return_isr_to_last_leader(&mut self) {
        let has_crashed = self.transition.broker_with_unclean_shutdown.is_some();
        if !self.elr_enabled && has_crashed && self.isr.is_empty() {
            self.isr.extend(self.best_last_replica());
        }
    }

    /// The last leader, or another replica with all committed records if it has lost its disk.
    fn best_last_replica(&self) -> Option<NodeId> {
        let ranked = self
            .state
            .last_replicas
            .ranked(self.topic_id, self.index, self.partition);
        let lost = self.transition.broker_with_lost_replica;
        let is_registered = |id| self.state.image.brokers.registration(id).is_some();
        ranked
            .into_iter()
            .find(|id| Some(*id) != lost && !self.has_lost_log(*id) && is_registered(*id))
    }

    /// The eligible leader replicas after the change. While the ISR is smaller than
    /// `min.insync.replicas`, these are the former members of ISR and ELR that are not in the new
    /// ISR.
    fn eligible_leader_replicas(&self) -> Vec<NodeId> {
        if !self.elr_enabled {
            return self.partition.elr.clone();
        }
        if self.isr.len() >= self.min_isr {
            return Vec::new();
        }
        let crashed = self.transition.broker_with_unclean_shutdown;
        let former = self.partition.elr.iter().chain(&self.partition.isr);
        let eligible = former.filter(|id| !self.isr.contains(id) && crashed != Some(**id));
        // Kafka keeps a replica that a reassignment removes. It could never lead, and would keep the
        // last known leader from being elected after a crash.
        let eligible = eligible.filter(|id| self.replicas.contains(id));
        let eligible: BTreeSet<_> = eligible.copied().collect();
        eligible.into_iter().collect()
    }

    /// Sets the new leader in `record`, if it changes, and adjusts the ISR and `elr` to it. The
    /// partition gets no leader while the choice still needs a comparison of logs.
    fn elect_leader(&mut self, record: &mut PartitionChangeRecord, elr: &mut Vec<NodeId>) {
        let direct = || Some(self.choose_leader(elr)).filter(|it| !self.needs_comparison(*it));
        let choice = self.compared.or_else(direct);
        let Choice { leader, is_unclean } = choice.unwrap_or_else(|| Choice::clean(NO_LEADER));
        if leader == self.partition.leader {
            return;
        }
        // Without eligible leader replicas, a crash does not take the last member out of the ISR.
        let has_crashed = || self.compared.is_some() || self.returns_from_crash(leader);
        let may_lose_records = is_unclean || (!self.elr_enabled && has_crashed());
        let key = (self.topic_id, self.index);
        if may_lose_records
            && !self
                .state
                .described_logs
                .is_complete(leader, key, self.partition)
        {
            record.unclean_election_timestamp = self.state.wall_ms;
        }
        if self.awaits_leader_since_loss() {
            // Groups may have committed offsets of the lost records in the meantime. Those are
            // corrected only if they are older than a mark.
            record.unclean_election_timestamp = self.state.wall_ms;
        }
        if elr.contains(&leader) || self.compared.is_some() {
            self.isr = vec![leader];
            elr.retain(|id| *id != leader);
        }
        if self.isr.len() >= self.min_isr {
            // The leader commits records alone, which the others will lack.
            elr.clear();
        }
        record.leader = leader;
        // A replica without a log needs a real directory before it can lead.
        if !self.may_lead(leader) && self.has_lost_log(leader) {
            let directory = self.state.default_directory(leader);
            self.new_directories.insert(leader, directory);
        }
        if is_unclean {
            // After an unclean election, records that only other replicas have are lost.
            record.isr = Some(vec![leader]);
            if self.partition.recovery != LeaderRecovery::Recovering {
                record.leader_recovery_state = LeaderRecovery::Recovering.code();
            }
        }
    }

    /// Whether a cancelled reassignment or an only replica has lost records, and no replica has led
    /// since.
    fn awaits_leader_since_loss(&self) -> bool {
        let last_loss = self.partition.unclean_elections.last();
        !self.partition.has_leader()
            && last_loss.is_some_and(|it| it.leader_epoch == self.partition.leader_epoch)
    }

    /// The replica that would be elected if logs were not compared first.
    pub(super) fn candidate_for_comparison(&self) -> Option<Choice> {
        let choice = self.choose_leader(&self.eligible_leader_replicas());
        self.needs_comparison(choice).then_some(choice)
    }

    /// Whether the chosen replica may lack committed records, and the logs can be compared first.
    fn needs_comparison(&self, Choice { leader, is_unclean }: Choice) -> bool {
        self.may_lead(leader)
            && (is_unclean || self.returns_from_crash(leader))
            && self.state.can_compare(self.partition)
    }

    /// Whether a replica has crashed, and may not have been in sync with a leader since.
    fn returns_from_crash(&self, id: NodeId) -> bool {
        let is_left_over = !self.elr_enabled && !self.partition.has_leader() && self.isr == [id];
        (self.isr.is_empty() || is_left_over) && self.state.described_logs.has_crashed(id)
    }

    /// Searches for a leader in the order that the head of this file describes.
    fn choose_leader(&self, elr: &[NodeId]) -> Choice {
        let is_preferred = self.election == Election::Preferred;
        let is_reachable = |id: &&NodeId| !self.state.is_unreachable(**id);
        let preferred = self.replicas.first().filter(|_| is_preferred);
        let preferred = preferred.filter(is_reachable);
        let candidates = preferred.into_iter().chain([&self.partition.leader]);
        let reachable = self.replicas.iter().filter(is_reachable);
        let candidates = candidates.chain(reachable).chain(&self.replicas);
        let mut valid = candidates
            .filter(|id| self.is_valid_leader(**id, elr))
            .peekable();
        if valid.peek().is_some() {
            let current = self.partition.leader;
            let is_vacant = current == NO_LEADER || self.transition.removes(current);
            let leader = valid.find(|id| !is_vacant || !self.state.sessions.is_in_doubt(**id));
            return Choice::clean(leader.copied().unwrap_or(NO_LEADER));
        }
        if let Some(leader) = self.last_known_leader(elr) {
            return Choice::unclean(leader);
        }
        if self.election == Election::Unclean
            && let Some(leader) = self.replicas.iter().find(|id| self.may_lead(**id))
        {
            return Choice::unclean(*leader);
        }
        self.empty_leader()
            .map_or_else(|| Choice::clean(NO_LEADER), Choice::unclean)
    }

    /// Returns a replica that has lost its log, as the last resort of an unclean election. While a
    /// broker changes its state, a replica with records may be about to return. Such a change
    /// therefore elects an empty replica only if all replicas have lost their logs.
    fn empty_leader(&self) -> Option<NodeId> {
        let mut replicas = self.replicas.iter().copied();
        let may_wait = self.transition != BrokerTransition::default()
            && !replicas.clone().all(|id| self.has_lost_log(id));
        if self.election != Election::Unclean || may_wait {
            return None;
        }
        let any_directory = || std::iter::once(DirectoryId::UNASSIGNED);
        replicas.find(|id| {
            self.has_lost_log(*id) && self.state.may_lead(self.transition, *id, any_directory())
        })
    }

    fn has_lost_log(&self, id: NodeId) -> bool {
        self.partition.directory(id) == Some(EMPTY)
    }

    fn is_valid_leader(&self, id: NodeId, elr: &[NodeId]) -> bool {
        let in_sync = self.isr.contains(&id);
        (in_sync || (self.isr.is_empty() && elr.contains(&id))) && self.may_lead(id)
    }

    fn may_lead(&self, id: NodeId) -> bool {
        let new_directory = self.new_directories.get(&id).copied();
        let directories = [self.partition.directory(id), new_directory];
        let directories = directories.into_iter().flatten();
        self.state.may_lead(self.transition, id, directories)
    }

    /// The replica that led the partition last, if both ISR and ELR are empty and it can lead. The
    /// field `last_known_elr` stores that replica.
    fn last_known_leader(&self, elr: &[NodeId]) -> Option<NodeId> {
        if !self.elr_enabled || !elr.is_empty() || !self.isr.is_empty() {
            return None;
        }
        match self.partition.last_known_elr[..] {
            [only] if self.may_lead(only) => Some(only),
            _ => None,
        }
    }

    /// Increases the leader epoch if replicas are removed, even if the leader stays. This fences
    /// off the removed followers.
    fn bump_epoch_when_replicas_leave(&self, record: &mut PartitionChangeRecord) {
        let stay = |id| self.replicas.contains(id);
        if record.leader == NO_LEADER_CHANGE && !self.partition.replicas.iter().all(stay) {
            record.leader = self.partition.leader;
        }
    }

    fn bump_epoch_when_isr_shrinks(&self, record: &mut PartitionChangeRecord) {
        let Some(isr) = &record.isr else { return };
        let shrinks = !self.partition.isr.iter().all(|id| isr.contains(id));
        if self.isr_shrink_bumps_leader_epoch && shrinks && record.leader == NO_LEADER_CHANGE {
            // A record that names a leader increases the leader epoch, even if the leader stays.
            record.leader = self.partition.leader;
        }
    }

    fn set_record_elr(&self, record: &mut PartitionChangeRecord, mut elr: Vec<NodeId>) {
        // At this point, only an unclean election has set the ISR of the record.
        let is_unclean = record.isr.is_some();
        if is_unclean || !self.elr_enabled {
            elr.clear();
        }
        if elr != self.partition.elr {
            record.eligible_leader_replicas = Some(elr);
        }
    }

    /// Sets the new ISR in the record. It may only become empty if eligible leader replicas are
    /// enabled; otherwise the old ISR stays.
    fn set_record_isr(&self, record: &mut PartitionChangeRecord) {
        let may_be_empty = self.elr_enabled || !self.isr.is_empty();
        if record.isr.is_none() && may_be_empty && self.isr != self.partition.isr {
            record.isr = Some(self.isr.clone());
        }
    }

    /// Stores the last leader in `last_known_elr` while the partition has no leader, and clears
    /// that field once it has one.
    fn set_record_last_known_leader(&self, record: &mut PartitionChangeRecord) {
        if !self.elr_enabled {
            return;
        }
        let before = &self.partition.last_known_elr;
        let led = self.partition.leader;
        let stays_led = led != NO_LEADER && record.leader != NO_LEADER;
        if record.leader.0 < 0 && !stays_led {
            let mut last = if led == NO_LEADER {
                before.clone()
            } else {
                vec![led]
            };
            // A cancelled reassignment can remove the last leader. It leaves another replica in the
            // ISR, which must still be elected after a crash.
            if last.iter().any(|id| !self.replicas.contains(id)) {
                let mut in_sync = self.isr.iter().chain(&self.partition.isr).copied();
                last = Vec::from_iter(in_sync.find(|id| self.replicas.contains(id)));
            }
            // If the last leader has lost its disk, store the next best replica. Otherwise the last
            // leader would be elected with an empty log, instead of waiting for the others.
            let lost = self.transition.broker_with_lost_replica;
            if lost.is_some_and(|lost| last == [lost]) {
                last = self.best_last_replica().map_or(last, |id| vec![id]);
            }
            // A partition that has lost its leader before eligible leader replicas were enabled has
            // no last leader, and only its ISR shows who may lead.
            if last.is_empty() && lost.is_some_and(|lost| self.replicas == [lost]) {
                last.clone_from(&self.replicas);
            }
            if last != *before {
                record.last_known_elr = Some(last);
            }
        } else if !before.is_empty() {
            record.last_known_elr = Some(Vec::new());
        }
    }

    fn set_record_assignment(&self, record: &mut PartitionChangeRecord) {
        if !self.replicas.is_empty() {
            let directory = |id: &NodeId| self.directory_of_replica(*id);
            let directories: Vec<_> = self.replicas.iter().map(directory).collect();
            if directories != self.partition.directories {
                record.directories = Some(directories);
            }
            if self.replicas != self.partition.replicas {
                record.replicas = Some(self.replicas.clone());
            }
        }
        if self.removing != self.partition.removing {
            record.removing_replicas = Some(self.removing.clone());
        }
        if self.adding != self.partition.adding {
            record.adding_replicas = Some(self.adding.clone());
        }
    }

    fn directory_of_replica(&self, id: NodeId) -> DirectoryId {
        let moved = self.new_directories.get(&id).copied();
        let known = moved.or_else(|| self.partition.directory(id));
        known.unwrap_or_else(|| self.state.default_directory(id))
    }
}
