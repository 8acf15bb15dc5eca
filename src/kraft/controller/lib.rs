//! The active controller: a replicated state machine that decides about brokers, topics and configs
//! (Kafka's QuorumController). Its replicated state is the metadata image.
//!
//! Each file handles one kind of request: it reads the metadata image and returns metadata records
//! and a reply, with the rules, order of checks, error codes and messages of Kafka. Only `replay`
//! changes the image. Broker sessions and timers are kept in memory and start anew when another
//! controller becomes active.
//!
//! - `requests`: the request types and their replies.
//! - `decision`: the records and the reply that a request leads to.
//! - `state`: the image, settings and timers.
//! - `brokers`: registration, heartbeats, fencing, shutdown.
//! - `sessions`: broker sessions.
//! - `reachability`: brokers to which the others cannot connect.
//! - `topics`: creating and deleting topics, adding partitions.
//! - `own_topics`: protects the topics that belong to the nodes.
//! - `partitions`: ISR changes and leader elections.
//! - `partition_change`: builds PartitionChangeRecords.
//! - `last_replicas`: the replicas that had all records when a partition lost its leader.
//! - `awaited_replicas`: keeps them in the metadata when eligible leader replicas are cleared.
//! - `log_comparison`: elections that compare the logs of replicas.
//! - `described_logs`: what brokers have reported about these logs.
//! - `reassign`: partition reassignments.
//! - `directories`: replicas in log directories.
//! - `cordoning`: log directories that get no new replicas.
//! - `configs`: changes of dynamic configs.
//! - `config_rules`: the interface that validates them.
//! - `restored_topics`: the leader epochs of a topic that returns from the backup.
//! - `mirrors`: the links of mirrored topics.
//! - `claims`: what the declared resources have created.
//! - `acls`: creating and deleting ACLs.
//! - `quotas`: changes of quotas.
//! - `features`: changes of feature levels.
//! - `producer_ids`: blocks of producer ids.
//! - `scram`: the SCRAM credentials of users.
//! - `tokens`: delegation tokens.
//! - `storage`: limits the memory of options, ACLs, quotas and users.
//! - `audit`: describes the changes that clients request, for the log.

mod acls;
pub mod audit;
#[cfg(test)]
mod audit_test;
mod awaited_replicas;
#[cfg(test)]
mod awaited_replicas_test;
mod brokers;
#[cfg(test)]
mod brokers_test;
mod claims;
pub mod config_rules;
pub mod configs;
#[cfg(test)]
mod configs_test;
mod cordoning;
#[cfg(test)]
mod cordoning_test;
#[cfg(test)]
mod crashes_test;
mod decision;
mod described_logs;
mod directories;
mod features;
#[cfg(test)]
mod features_test;
mod last_replicas;
mod log_comparison;
#[cfg(test)]
mod log_comparison_test;
mod mirrors;
#[cfg(test)]
mod mirrors_test;
mod own_topics;
#[cfg(test)]
mod own_topics_test;
mod partition_change;
mod partitions;
#[cfg(test)]
mod partitions_test;
mod producer_ids;
mod quotas;
mod reachability;
#[cfg(test)]
mod reachability_test;
mod reassign;
pub mod requests;
mod restored_topics;
mod scram;
#[cfg(test)]
mod scram_test;
mod sessions;
pub mod state;
mod storage;
#[cfg(any(test, feature = "sim"))]
pub mod testkit;
mod tokens;
#[cfg(test)]
mod tokens_test;
mod topics;
#[cfg(test)]
mod topics_test;

use std::sync::Arc;
use std::time::Instant;

use self::audit::{AuditEntry, PartitionChanges};
use self::decision::{ControllerResult, Decision};
use self::requests::{Answer, Event};
use self::sessions::Deadline;
use self::state::{ControllerSettings, ControllerState};
use barnabas_base::logging::error;
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::image::features::KRAFT_VERSION;
use barnabas_metadata::record::Record;
use barnabas_protocol::error::Refusal;
use barnabas_state_machine::{Machine, Now, Outcome, RequestId};

const LOGGER: &str = "barnabas::controller";

pub struct Controller {
    state: ControllerState,
}

impl Controller {
    /// Creates the controller from an `image` into which the whole metadata log was replayed. Every
    /// unfenced broker gets a new session. The Raft quorum stores `kraft_version`; the image does
    /// not contain it.
    pub fn new(
        image: MetadataImage,
        kraft_version: i16,
        settings: Arc<ControllerSettings>,
        now: Now,
    ) -> Self {
        let mut state = ControllerState::new(image, kraft_version, settings, now);
        state.load_tokens(now);
        Self { state }
    }

    /// The metadata image, including changes that are not committed yet.
    #[cfg(any(test, feature = "sim"))]
    pub(crate) fn image(&self) -> &MetadataImage {
        &self.state.image
    }

    /// Passes an event to its handler, and returns the records to append and the answer.
    fn decide(&mut self, now: Now, event: Event) -> (Vec<Record>, Answer) {
        let state = &mut self.state;
        match event {
            Event::RegisterBroker(e) => {
                answer(state.register_broker(now, e), Answer::RegisterBroker)
            }
            Event::Heartbeat(e) => answer(state.process_heartbeat(now, &e), Answer::Heartbeat),
            Event::BrokerExited(e) => {
                answer(state.fence_exited_broker(now, &e), Answer::BrokerExited)
            }
            Event::UnregisterBroker(e) => {
                answer(state.unregister_broker(&e), Answer::UnregisterBroker)
            }
            Event::RegisterController(e) => {
                answer(state.register_controller(e), Answer::RegisterController)
            }
            Event::UnregisterController(e) => answer(
                state.unregister_controller(&e),
                Answer::UnregisterController,
            ),
            Event::CreateTopics(e) => answer(state.create_topics(now, &e), Answer::CreateTopics),
            Event::DeleteTopics(e) => answer(state.delete_topics(now, &e), Answer::DeleteTopics),
            Event::CreatePartitions(e) => {
                answer(state.create_partitions(now, &e), Answer::CreatePartitions)
            }
            Event::AllocateProducerIds(e) => {
                answer(state.allocate_producer_ids(&e), Answer::AllocateProducerIds)
            }
            Event::IncrementalAlterConfigs(e) => answer(
                state.incremental_alter_configs(&e),
                Answer::IncrementalAlterConfigs,
            ),
            Event::AlterConfigs(e) => answer(state.alter_configs(&e), Answer::AlterConfigs),
            Event::CreateAcls(e) => answer(state.create_acls(&e), Answer::CreateAcls),
            Event::DeleteAcls(e) => answer(state.delete_acls(&e), Answer::DeleteAcls),
            Event::AlterClientQuotas(e) => {
                answer(state.alter_client_quotas(&e), Answer::AlterClientQuotas)
            }
            Event::AlterMirrors(e) => {
                answer(state.alter_mirrors(&e, now.wall_ms), Answer::AlterMirrors)
            }
            Event::UpdateFeatures(e) => answer(state.update_features(&e), Answer::UpdateFeatures),
            Event::AlterCredentials(e) => {
                answer(state.alter_credentials(&e), Answer::AlterCredentials)
            }
            Event::CreateToken(e) => answer(state.create_token(now, &e), Answer::CreateToken),
            Event::RenewToken(e) => answer(state.renew_token(now, &e), Answer::RenewToken),
            Event::ExpireToken(e) => answer(state.expire_token(now, &e), Answer::ExpireToken),
            Event::AgeTokens(e) => answer(state.age_tokens(now, &e), Answer::AgeTokens),
            Event::AlterPartition(e) => answer(state.alter_partition(&e), Answer::AlterPartition),
            Event::ElectLeaders(e) => answer(state.elect_leaders(now, &e), Answer::ElectLeaders),
            Event::AlterReassignments(e) => {
                answer(state.alter_reassignments(&e), Answer::AlterReassignments)
            }
            Event::AssignReplicas(e) => answer(state.assign_replicas(&e), Answer::AssignReplicas),
            Event::WriteRecords(e) => answer(Decision::new(e.records, ()), Answer::WriteRecords),
            Event::Audited(e) => {
                let (records, answer) = if let Event::IncrementalAlterConfigs(it) = &*e.request
                    && claims::is_change_of_claims(&e.requester, it)
                {
                    answer(claims::change_claims(it), Answer::IncrementalAlterConfigs)
                } else {
                    self.decide(now, *e.request)
                };
                let state = &mut self.state;
                // A client's request is refused if its options, ACLs, quotas or users would take
                // too much memory.
                let node = (&state.image, state.settings.node_bytes);
                match state
                    .stored_settings
                    .admit(node, e.requester.principal(), &records)
                {
                    Ok(()) => (records, Answer::Audited(Ok(Box::new(answer)))),
                    Err(refusal) => (Vec::new(), Answer::Audited(Err(refusal))),
                }
            }
        }
    }
}

/// Returns the records and the answer to a request; `variant` is the answer type of the request.
fn answer<T>(
    result: ControllerResult<T>,
    variant: impl FnOnce(Result<T, Refusal>) -> Answer,
) -> (Vec<Record>, Answer) {
    match result {
        Ok(Decision { records, reply }) => (records, variant(Ok(reply))),
        Err(refusal) => (Vec::new(), variant(Err(refusal))),
    }
}

impl Machine for Controller {
    type Event = Event;
    type Record = Record;
    type Response = Answer;
    type Effect = AuditEntry;

    fn handle(&mut self, now: Now, request_id: RequestId, event: Event) -> Outcome<Self> {
        self.state.wall_ms = now.wall_ms;
        let mut audited = None;
        if let Event::Audited(it) = &event {
            audited = Some((it.requester.clone(), PartitionChanges::of(&it.request)));
        }
        let (records, answer) = self.decide(now, event);
        let records = self.state.limit_to_metadata_version(records);
        let entry = audited.map(|(requester, meaning)| AuditEntry {
            requester,
            changes: self.state.describe(&records, meaning),
        });
        Outcome {
            records,
            effects: Vec::from_iter(entry),
            responses: vec![(request_id, answer)],
            ..Outcome::default()
        }
    }

    fn replay(&mut self, record: &Record) {
        if let Record::FeatureLevel(level) = record
            && level.name == KRAFT_VERSION
        {
            self.state.kraft_version = level.feature_level;
        }
        if let Record::PartitionChange(change) = record {
            self.state.warn_of_unclean_election(change);
        }
        self.state
            .last_replicas
            .before_replay(&self.state.image, &self.state.sessions, record);
        if let Err(contradiction) = self.state.image.replay(record) {
            // Replay can only fail for a record that this controller has just created; all records
            // read from the log were replayed before.
            error!(%contradiction, ?record, "the controller created an invalid metadata record");
            debug_assert!(false, "{contradiction}");
        }
        self.state.track_tokens(record);
        self.state.stored_settings.track(record);
    }

    fn next_deadline(&self) -> Option<Instant> {
        self.state.sessions.timers.next()
    }

    fn expire_timer(&mut self, now: Now) -> Outcome<Self> {
        self.state.wall_ms = now.wall_ms;
        let due = self.state.sessions.timers.pop_due(now.instant);
        let records = due.map_or_else(Vec::new, |due| match due {
            Deadline::Session(broker) => self.state.fence_expired_broker(now, broker),
            Deadline::BalanceLeaders => self.state.balance_leaders(now),
            Deadline::UncleanElection => self.state.elect_unclean_leaders(now),
            Deadline::LogComparison => self.state.elect_best_logs(now.instant),
            Deadline::TokenExpiry => self.state.remove_expired_tokens(now),
        });
        Outcome {
            records: self.state.limit_to_metadata_version(records),
            ..Outcome::default()
        }
    }
}
