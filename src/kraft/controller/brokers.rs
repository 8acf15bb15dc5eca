//! The registration of brokers and controllers, and broker heartbeats, fencing, controlled shutdown
//! and unregistration (ClusterControlManager, ReplicationControlManager).
//!
//! An unfenced broker is *in doubt* from the start of this controller, or the failure of another
//! broker, until it is *confirmed* by a sign of life. Meanwhile it is not elected to replace a
//! leader, because it may have failed too (see `sessions`).

use std::collections::BTreeSet;
use std::sync::Arc;

use barnabas_base::logging::{info, warn};
use barnabas_base::{DirectoryId, NodeId};
use barnabas_metadata::image::brokers::{BrokerRegistration, SupportedLevels};
use barnabas_metadata::image::topics::{Partition, Topic};
use barnabas_metadata::record::{
    BrokerRegistrationChangeRecord, FeatureRange, Record, RegisterBrokerRecord,
    RegisterControllerRecord, UnregisterBrokerRecord, UnregisterControllerRecord,
};
use barnabas_metadata::version::{METADATA_VERSION, MetadataVersion};
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_state_machine::Now;

use super::decision::{ControllerResult, Decision};
use super::last_replicas::is_on_lost_disk;
use super::requests::{
    BrokerEpoch, BrokerExited, Heartbeat, HeartbeatReply, RegisterBroker, RegisterController,
    UnregisterBroker, UnregisterController,
};
use super::sessions::{BrokerControlState, is_caught_up};
use super::state::{BrokerTransition, ControllerState};

const LOGGER: &str = "barnabas::controller::brokers";

/// The values of `fenced` in a BrokerRegistrationChangeRecord. Zero means no change.
const FENCE: i8 = 1;
const UNFENCE: i8 = -1;

impl ControllerState {
    /// Handles BrokerRegistration and returns the broker epoch: the offset of the registration
    /// record, or the existing epoch if the same broker process registers again.
    pub(super) fn register_broker(
        &mut self,
        now: Now,
        request: RegisterBroker,
    ) -> ControllerResult<BrokerEpoch> {
        let id = request.broker_id;
        // A refused duplicate may be a restarted broker that waits for its old session to expire.
        // Record the time, so that elections that compare logs wait for this broker.
        self.check_registration(now, &request).inspect_err(|it| {
            if it.code == ErrorCode::DuplicateBrokerRegistration {
                self.described_logs
                    .brokers
                    .entry(id)
                    .or_default()
                    .refused_at = Some(now.instant);
            }
        })?;
        let features = self.validated_features(&request)?;
        let existing = self.image.brokers.registration(id).cloned();
        let same = existing.filter(|broker| broker.incarnation_id == request.incarnation_id);
        let mut records = Vec::new();
        if same.is_none() {
            self.check_known_epoch(&request)?;
            records = self.remove_restarted_broker(&request);
            self.described_logs.register(id, now.instant);
        }
        let is_new_process = same.is_none();
        let position = i64::try_from(records.len()).expect("records are counted in memory");
        let record = RegisterBrokerRecord {
            broker_id: id,
            is_migrating_zk_broker: false,
            incarnation_id: request.incarnation_id,
            broker_epoch: same.as_ref().map_or(now.end_offset + position, |b| b.epoch),
            end_points: request.endpoints,
            features,
            rack: request.rack,
            fenced: same.as_ref().is_none_or(|b| b.fenced),
            in_controlled_shutdown: same.as_ref().is_some_and(|b| b.in_controlled_shutdown),
            log_dirs: request.directories,
            cordoned_log_dirs: same.and_then(|b| b.cordoned_directories.clone()),
        };
        if self.metadata_version() < MetadataVersion::DIRECTORIES {
            let directories = &mut self.deferred_registrations.directories;
            directories.insert(id, record.log_dirs.clone());
        }
        let reply = record.broker_epoch;
        self.sessions
            .register_broker(id, record.fenced, is_new_process);
        if request.known_broker_epoch.is_some() {
            // Another process that starts at the same moment must not replace this one before its
            // first heartbeat. Brokers of Apache Kafka get their session with that heartbeat.
            self.sessions.extend_session(id, now.instant);
        }
        records.push(record.into());
        Ok(Decision { records, reply })
    }

    fn check_registration(&self, now: Now, request: &RegisterBroker) -> Result<(), Refusal> {
        let refuse = |code, message: String| Err(Refusal::new(code, message));
        let ours = &self.settings.cluster_id;
        if *ours != request.cluster_id {
            let theirs = &request.cluster_id;
            let message = format!("Expected cluster ID {ours}, but got cluster ID {theirs}");
            return refuse(ErrorCode::InconsistentClusterId, message);
        }
        if self.is_another_process_alive(now, request) {
            let message = "Another broker is registered with that broker id. If the broker was \
                         recently restarted this should self-resolve once the heartbeat manager \
                         expires the broker's session.";
            return refuse(ErrorCode::DuplicateBrokerRegistration, message.to_owned());
        }
        if request.is_migrating_zk_broker {
            let message = "Controller does not support registering ZK brokers.";
            return refuse(ErrorCode::BrokerIdNotRegistered, message.to_owned());
        }
        self.check_serves_mirrors(request)?;
        self.check_directories(request)
    }

    /// Whether another broker process with the same broker id has a session and may still run.
    fn is_another_process_alive(&self, now: Now, request: &RegisterBroker) -> bool {
        let Some(earlier) = self.image.brokers.registration(request.broker_id) else {
            return false;
        };
        earlier.incarnation_id != request.incarnation_id
            && self.sessions.has_valid_session(earlier.id, now.instant)
            && !(self.settings.detects_exits && self.proves_exit(request, earlier))
    }

    /// Whether a registration proves that the earlier process with this broker id has ended. Equal
    /// addresses and directory ids are no proof, since a copy of the disk has them too.
    fn proves_exit(&self, request: &RegisterBroker, earlier: &BrokerRegistration) -> bool {
        let holds_its_lock = request
            .held_lock
            .is_some_and(|lock| lock.was_held_by(earlier.incarnation_id));
        let has_its_clean_shutdown = request.previous_broker_epoch == earlier.epoch;
        // The earlier process was the only controller, and the new one has taken over its log.
        let is_the_quorum = request.incarnation_id == self.settings.incarnation_id
            && self.settings.started_as_only_voter;
        holds_its_lock || has_its_clean_shutdown || is_the_quorum
    }

    /// Refuses the delayed request of an ended process, which would replace its running successor. A
    /// process that still runs reads the newer registration and asks again.
    fn check_known_epoch(&self, request: &RegisterBroker) -> Result<(), Refusal> {
        let current = self.image.brokers.registration(request.broker_id);
        match (current, request.known_broker_epoch) {
            (Some(current), Some(known)) if known < current.epoch => {
                Err(ErrorCode::StaleBrokerEpoch.into())
            }
            _ => Ok(()),
        }
    }

    fn check_directories(&self, request: &RegisterBroker) -> Result<(), Refusal> {
        let refuse = |message: String| Err(Refusal::new(ErrorCode::InvalidRegistration, message));
        let directories = &request.directories;
        if directories.is_empty() {
            return refuse("No directories specified in request".to_owned());
        }
        if directories.iter().any(DirectoryId::is_reserved) {
            return refuse("Reserved directory ID in request".to_owned());
        }
        if directories.iter().collect::<BTreeSet<_>>().len() != directories.len() {
            return refuse("Duplicate directory ID in request".to_owned());
        }
        for broker in self.image.brokers.sorted() {
            let taken = directories.iter().find(|d| broker.directories.contains(d));
            if let Some(directory) = taken.filter(|_| broker.id != request.broker_id) {
                let id = broker.id;
                return refuse(format!(
                    "Broker {id} is already registered with directory {directory}"
                ));
            }
        }
        Ok(())
    }

    /// Returns the feature levels that the broker supports, or an error if they do not include all
    /// finalized levels.
    fn validated_features(&self, request: &RegisterBroker) -> Result<Vec<FeatureRange>, Refusal> {
        let finalized = &self.image.features;
        let features = request.features.clone();
        if !features.iter().any(|f| f.name == METADATA_VERSION) {
            let message = "Request features do not contain 'metadata.version'";
            return Err(Refusal::new(ErrorCode::InvalidRegistration, message));
        }
        for feature in &features {
            check_feature(feature, finalized.feature_level(&feature.name))?;
        }
        for (name, level) in finalized.enabled_levels() {
            if !features.iter().any(|f| f.name == name) {
                check_feature(&SupportedLevels { min: 0, max: 0 }.to_range(name), level)?;
            }
        }
        Ok(features)
    }

    /// Removes a restarted broker from the ISR of its partitions. After an unclean shutdown it may
    /// have lost records, so it is also removed from the eligible leader replicas (KIP-966), except
    /// where it proves that it has synced all that it acknowledged.
    fn remove_restarted_broker(&mut self, request: &RegisterBroker) -> Vec<Record> {
        let id = request.broker_id;
        let Some(existing) = self.image.brokers.registration(id) else {
            return Vec::new();
        };
        if !existing.directories.is_empty()
            && !request
                .directories
                .iter()
                .any(|it| existing.directories.contains(it))
        {
            warn!(
                broker = id.0,
                "a broker restarted with empty disks; it copies its replicas from their leaders"
            );
        }
        if !existing.fenced {
            self.sessions.doubt_all();
        }
        let was_clean = existing.epoch == request.previous_broker_epoch;
        if !was_clean {
            info!(
                broker = id.0,
                "a broker restarted after an unclean shutdown"
            );
        }
        let proof = &request.sync_proof;
        // If the metadata assigns a replica to no specific directory, its disk is known to be
        // present only if the broker still has all its former directories.
        let has_all_dirs = existing
            .directories
            .iter()
            .all(|it| request.directories.contains(it));
        let is_proof_current = proof.processes.contains(&existing.incarnation_id);
        let is_lost = |p: &Partition| is_on_lost_disk(p, id, &request.directories);
        self.last_replicas.remove_lost(&self.image, id, is_lost);
        let restore = self.image.restore();
        self.updates_by_partition(&|topic, p| {
            // Leave a partition unchanged that waits for its leader after a restore. The broker
            // loads such a replica again before it is unfenced.
            if restore.as_ref().is_some_and(|it| it.awaits_leader(p)) {
                return None;
            }
            // The sync proof lists the topics whose records the earlier process synced to disk
            // before it acknowledged them. Such a replica is complete if its directory is still
            // there.
            let was_syncing = is_proof_current && proof.topics.contains(&topic.name);
            let is_present = |it: DirectoryId| {
                request.directories.contains(&it) || (it.is_reserved() && has_all_dirs)
            };
            let is_complete = was_clean || (was_syncing && p.directory(id).is_some_and(is_present));
            let is_affected = p.isr.contains(&id)
                || (!is_complete && p.elr.contains(&id))
                || (is_lost(p) && p.last_known_elr == [id]);
            is_affected.then(|| BrokerTransition {
                broker_with_unclean_shutdown: (!is_complete).then_some(id),
                broker_with_lost_replica: is_lost(p).then_some(id),
                ..BrokerTransition::removing(id)
            })
        })
    }

    pub(super) fn register_controller(
        &mut self,
        request: RegisterController,
    ) -> ControllerResult<()> {
        let record = RegisterControllerRecord {
            controller_id: request.controller_id,
            incarnation_id: request.incarnation_id,
            zk_migration_ready: request.zk_migration_ready,
            end_points: request.endpoints,
            features: request.features,
        };
        let mut records = Vec::new();
        if self.metadata_version() < MetadataVersion::CONTROLLER_REGISTRATIONS {
            let controllers = &mut self.deferred_registrations.controllers;
            controllers.insert(record.controller_id, record);
        } else {
            records.push(record.into());
        }
        Ok(Decision { records, reply: () })
    }

    /// Handles UnregisterController. The levels of a registered controller limit every upgrade, also
    /// after it has left the quorum (KIP-1312).
    pub(super) fn unregister_controller(
        &self,
        request: &UnregisterController,
    ) -> ControllerResult<()> {
        let controller_id = request.controller_id;
        if controller_id == self.settings.node_id {
            let message = "Controller cannot unregister itself while it is active.";
            return Err(Refusal::new(ErrorCode::InvalidRequest, message));
        }
        if self.metadata_version() < MetadataVersion::CONTROLLER_UNREGISTRATION {
            let message =
                "The current MetadataVersion is too old to support controller unregistration.";
            return Err(Refusal::new(ErrorCode::UnsupportedVersion, message));
        }
        if self.image.controllers.registration(controller_id).is_none() {
            let message = format!("Controller ID {controller_id} is not currently registered.");
            return Err(Refusal::new(ErrorCode::ControllerIdNotRegistered, message));
        }
        let record = UnregisterControllerRecord { controller_id };
        Decision::new(vec![record.into()], ())
    }

    /// Creates the records for registration data that the metadata log can store from
    /// metadata.version `new` on, but not at the current version.
    pub(super) fn deferred_registration_records(&self, new: MetadataVersion) -> Vec<Record> {
        let crosses = |first| self.metadata_version() < first && new >= first;
        let deferred = &self.deferred_registrations;
        let mut records = Vec::new();
        if crosses(MetadataVersion::CONTROLLER_REGISTRATIONS) {
            records.extend(deferred.controllers.values().cloned().map(Record::from));
        }
        if crosses(MetadataVersion::DIRECTORIES) {
            records.extend(deferred.directories.iter().filter_map(|(id, directories)| {
                let epoch = self.image.brokers.registration(*id)?.epoch;
                Some(registration_change_record(*id, epoch, |change| {
                    change.log_dirs.clone_from(directories);
                }))
            }));
        }
        records
    }

    /// Handles BrokerHeartbeat: extends the broker's session and changes its state if necessary.
    pub(super) fn process_heartbeat(
        &mut self,
        now: Now,
        request: &Heartbeat,
    ) -> ControllerResult<HeartbeatReply> {
        let id = request.broker_id;
        self.check_broker_epoch(id, request.broker_epoch)?;
        self.sessions.extend_session(id, now.instant);
        let wanted_logs = self.exchange_log_descriptions(now.instant, request);
        let leads = || self.leads_any_partition(id);
        let (current, mut next) = self.sessions.current_and_next_state(request, leads);
        if current == BrokerControlState::Unfenced
            && next == BrokerControlState::ControlledShutdown
            && self.sessions.may_postpone_shutdown(id, now.instant)
            && self.lacks_confirmed_successor(id)
        {
            // The broker goes on leading, and asks again. Its partition would have no leader.
            next = current;
        }
        let offline = self.handle_offline_directories(request);
        // A partition must not get a leader whose directory the same heartbeat reports as failed.
        let is_confirmed_now =
            (offline.is_empty() || current != next) && self.sessions.confirm(id, now.instant);
        if is_confirmed_now {
            self.last_replicas.confirm_leader(&self.image, id);
        }
        let mut records = Vec::new();
        if current != next {
            info!(
                broker = id.0,
                ?current,
                ?next,
                "the state of a broker changes"
            );
            records = self.enter_state(now, next, id, request.broker_epoch);
        } else if is_confirmed_now && next == BrokerControlState::Unfenced {
            // The broker is no longer in doubt, so it can lead the partitions that waited for it.
            let waits = |p: &Partition| !p.has_leader() && p.replicas.contains(&id);
            records = self.leader_and_isr_updates(BrokerTransition::default(), waits);
        }
        records.extend(offline);
        // Two changes of one partition in a batch would both start from its present state.
        let may_hand_over = next == BrokerControlState::Unfenced && records.is_empty();
        records.extend(self.update_reachability(request, may_hand_over));
        records.extend(self.cordoning_record(request));
        let written = i64::try_from(records.len()).expect("records are counted in memory");
        self.sessions
            .apply_heartbeat(request, next, now.end_offset + written - 1);
        let reply = HeartbeatReply {
            is_caught_up: is_caught_up(request),
            is_fenced: next.is_fenced(),
            in_controlled_shutdown: next == BrokerControlState::ControlledShutdown,
            should_shut_down: next == BrokerControlState::ShutdownNow,
            wanted_logs,
            suspects: self.suspects(),
            unreachable_from: self.witnesses_against(id),
        };
        Ok(Decision { records, reply })
    }

    fn leads_any_partition(&self, id: NodeId) -> bool {
        let leads = |topic: &Arc<Topic>| topic.partitions.values().any(|p| p.leader == id);
        self.image.topics.iter().any(leads)
    }

    /// Whether a broker leads a partition that others could take over, but all of them are in doubt.
    fn lacks_confirmed_successor(&self, id: NodeId) -> bool {
        let is_successor = |other: &&NodeId| **other != id && self.image.brokers.is_active(**other);
        let topics = self.image.topics.iter();
        let partitions = topics.flat_map(|topic| topic.partitions.values());
        partitions.filter(|it| it.leader == id).any(|partition| {
            let mut successors = partition.isr.iter().filter(is_successor).peekable();
            successors.peek().is_some() && successors.all(|it| self.sessions.is_in_doubt(*it))
        })
    }

    /// Creates the records that move a broker into the state `next`.
    fn enter_state(
        &self,
        now: Now,
        next: BrokerControlState,
        id: NodeId,
        broker_epoch: i64,
    ) -> Vec<Record> {
        match next {
            BrokerControlState::Fenced | BrokerControlState::ShutdownNow => {
                self.fence_broker(id, broker_epoch)
            }
            BrokerControlState::Unfenced => self.unfence_broker(now, id, broker_epoch),
            BrokerControlState::ControlledShutdown => {
                self.begin_controlled_shutdown(id, broker_epoch)
            }
        }
    }

    /// Fences a broker after removing it from the ISR of all its partitions.
    fn fence_broker(&self, id: NodeId, broker_epoch: i64) -> Vec<Record> {
        let mut records = self.remove_from_isrs(id);
        records.push(registration_change_record(id, broker_epoch, |change| {
            change.fenced = FENCE
        }));
        records
    }

    /// Unfences a broker, which may then become the leader of partitions that have none.
    fn unfence_broker(&self, now: Now, id: NodeId, broker_epoch: i64) -> Vec<Record> {
        let transition = BrokerTransition {
            broker_to_add: Some(id),
            ..BrokerTransition::default()
        };
        let mut records = vec![registration_change_record(id, broker_epoch, |change| {
            change.fenced = UNFENCE
        })];
        if let Some(mut restore) = self.image.restore_awaiting(id) {
            restore.outage_ms.end = now.wall_ms;
            records.push(restore.to_record());
        }
        records.extend(self.leader_and_isr_updates(transition, |p| !p.has_leader()));
        records
    }

    /// Starts the controlled shutdown of a broker: other replicas take over its leadership.
    fn begin_controlled_shutdown(&self, id: NodeId, broker_epoch: i64) -> Vec<Record> {
        let mut records = Vec::new();
        let broker = self.image.brokers.registration(id);
        if broker.is_some_and(|broker| !broker.in_controlled_shutdown) {
            records.push(registration_change_record(id, broker_epoch, |change| {
                change.in_controlled_shutdown = 1
            }));
        }
        records.extend(self.remove_from_isrs(id));
        records
    }

    fn remove_from_isrs(&self, id: NodeId) -> Vec<Record> {
        self.leader_and_isr_updates(BrokerTransition::removing(id), |p| p.isr.contains(&id))
    }

    /// Fences a broker whose session has expired, unless it is already fenced.
    pub(super) fn fence_expired_broker(&mut self, now: Now, id: NodeId) -> Vec<Record> {
        if !self.sessions.expire_session(id) {
            return Vec::new();
        }
        let Some(broker) = self.image.brokers.registration(id) else {
            return Vec::new();
        };
        info!(
            broker = id.0,
            "fencing a broker because its session has expired"
        );
        self.sessions.doubt_silent(now.instant);
        self.fence_broker(id, broker.epoch)
    }

    /// Ends the session of a broker whose process has ended, and fences it.
    pub(super) fn fence_exited_broker(
        &mut self,
        now: Now,
        exited: &BrokerExited,
    ) -> ControllerResult<()> {
        let id = exited.broker_id;
        let mut records = Vec::new();
        let is_current = self.check_broker_epoch(id, exited.broker_epoch).is_ok();
        if is_current && self.sessions.expire_session(id) {
            info!(
                broker = id.0,
                "fencing a broker because its process has ended"
            );
            self.sessions.doubt_all();
            for broker in self.image.alive_brokers() {
                if exited.responding.contains(&broker.epoch) {
                    self.sessions.confirm(broker.id, now.instant);
                    self.last_replicas.confirm_leader(&self.image, broker.id);
                }
            }
            // Other partitions may have waited for one of the brokers that responded.
            let is_affected = |p: &Partition| p.isr.contains(&id) || !p.has_leader();
            records = self.leader_and_isr_updates(BrokerTransition::removing(id), is_affected);
            records.push(registration_change_record(
                id,
                exited.broker_epoch,
                |change| change.fenced = FENCE,
            ));
        }
        Ok(Decision { records, reply: () })
    }

    /// Handles UnregisterBroker: removes the broker's registration, and the broker from the ISR and
    /// ELR of all its partitions.
    pub(super) fn unregister_broker(&mut self, request: &UnregisterBroker) -> ControllerResult<()> {
        let id = request.broker_id;
        let Some(broker) = self.image.brokers.registration(id) else {
            let message = format!("Broker ID {id} is not currently registered");
            return Err(Refusal::new(ErrorCode::BrokerIdNotRegistered, message));
        };
        let removing = BrokerTransition::removing(id);
        let mut records = self.remove_from_isrs(id);
        records.extend(self.leader_and_isr_updates(removing, |p| p.elr.contains(&id)));
        records.push(Record::from(UnregisterBrokerRecord {
            broker_id: id,
            broker_epoch: broker.epoch,
        }));
        let decision = Decision::new(records, ())?;
        self.sessions.remove_broker(id);
        self.described_logs.brokers.remove(&id);
        Ok(decision)
    }
}

/// Creates a BrokerRegistrationChangeRecord; `modify` sets the values that change.
pub(super) fn registration_change_record(
    broker_id: NodeId,
    broker_epoch: i64,
    modify: impl FnOnce(&mut BrokerRegistrationChangeRecord),
) -> Record {
    let mut record = BrokerRegistrationChangeRecord {
        broker_id,
        broker_epoch,
        ..Default::default()
    };
    modify(&mut record);
    record.into()
}

fn check_feature(feature: &FeatureRange, finalized: i16) -> Result<(), Refusal> {
    let min = feature.min_supported_version;
    let max = feature.max_supported_version;
    if (min..=max).contains(&finalized) {
        return Ok(());
    }
    let message = format!(
        "Unable to register because the broker does not support finalized version {finalized} of \
         {}. The broker wants a version between {min} and {max}, inclusive.",
        feature.name
    );
    Err(Refusal::new(ErrorCode::UnsupportedVersion, message))
}
