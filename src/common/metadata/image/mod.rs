//! The metadata image: the state of the cluster that results from replaying its metadata records.
//!
//! An image is cheap to clone, because its maps are shared until one copy changes. Only replayed
//! records change an image. Replaying `records()` of an image into an empty one gives an equal image.
//!
//! - `topics`: topics, partitions, leaders, in-sync and eligible leader replicas, reassignments
//! - `brokers`: registrations of brokers and controllers, fencing, log directories
//! - `configs`: dynamic options by resource
//! - `features`: finalized feature levels
//! - `quotas`: client quotas
//! - `acls`: the records of ACLs
//! - `security`: SCRAM credentials, delegation tokens
//! - `changes`: the parts of the image that a batch of records changed
//! - `difference`: the changes between two images
//! - `changed_keys`: compares two versions of a map
//! - `error`: why a record cannot be replayed

pub mod acls;
pub mod brokers;
mod changed_keys;
pub mod changes;
pub mod configs;
mod difference;
mod error;
pub mod features;
pub mod quotas;
pub mod security;
pub mod topics;

use self::brokers::{Brokers, Controllers};
use self::changes::Changes;
use self::configs::Configs;
use self::features::Features;
use self::quotas::Quotas;
use self::security::{Scram, Tokens};
use self::topics::Topics;
use crate::mirrors;
use crate::record::{ProducerIdsRecord, Record};
use crate::version::MetadataVersion;
use barnabas_base::{NodeId, ProducerId, TopicId};
use barnabas_security::acl::AclIndex;

pub(crate) use self::error::ReplayError;

/// The state of the cluster at one offset of its metadata log.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct MetadataImage {
    pub features: Features,
    pub brokers: Brokers,
    pub controllers: Controllers,
    pub topics: Topics,
    pub configs: Configs,
    pub quotas: Quotas,
    /// The first producer id that is not yet allocated; `None` before the first allocation.
    pub next_producer_id: Option<ProducerId>,
    pub acls: AclIndex,
    pub scram: Scram,
    pub tokens: Tokens,
    /// The records of the open metadata transaction (KIP-868), which take effect when it ends.
    open_transaction: Option<Vec<Record>>,
}

impl MetadataImage {
    /// Applies a record to the image. After an error the image must not be used.
    pub fn replay(&mut self, record: &Record) -> Result<(), ReplayError> {
        self.replay_and_track(record, &mut Changes::default())
    }

    /// Applies a record to the image and adds its effects to `changes`.
    pub fn replay_and_track(
        &mut self,
        record: &Record,
        changes: &mut Changes,
    ) -> Result<(), ReplayError> {
        let Some(mut records) = self.open_transaction.take() else {
            if matches!(record, Record::BeginTransaction(_)) {
                self.open_transaction = Some(Vec::new());
                return Ok(());
            }
            return self.apply(record, changes);
        };
        if matches!(record, Record::AbortTransaction(_)) {
            return Ok(());
        }
        if matches!(record, Record::EndTransaction(_)) {
            return records
                .iter()
                .try_for_each(|record| self.apply(record, changes));
        }
        records.push(record.clone());
        self.open_transaction = Some(records);
        Ok(())
    }

    /// Returns a copy of this image without the given topics and their options.
    pub fn without_topics<'a>(&self, ids: impl Iterator<Item = &'a TopicId>) -> Self {
        let mut image = self.clone();
        for id in ids {
            if let Ok(name) = image.topics.remove_topic(*id) {
                image.configs.remove_topic_options(&name);
            }
        }
        image
    }

    /// Returns whether a metadata transaction is open; snapshots do not contain its records.
    pub fn in_transaction(&self) -> bool {
        self.open_transaction.is_some()
    }

    /// Returns the records that recreate this image, in the order of Kafka's snapshots
    /// (org.apache.kafka.image.MetadataImage).
    pub fn records(&self) -> Vec<Record> {
        let mut out = Vec::new();
        self.features.append_records(&mut out);
        self.brokers.append_records(&mut out);
        if self.features.metadata_version() >= MetadataVersion::CONTROLLER_REGISTRATIONS {
            self.controllers.append_records(&mut out);
        }
        self.topics.append_records(&mut out);
        self.configs.append_records(&mut out);
        self.quotas.append_records(&mut out);
        if let Some(next_producer_id) = self.next_producer_id {
            out.push(Record::ProducerIds(ProducerIdsRecord {
                broker_id: NodeId(-1),
                broker_epoch: -1,
                next_producer_id,
            }));
        }
        acls::append_records(&self.acls, &mut out);
        self.scram.append_records(&mut out);
        self.tokens.append_records(&mut out);
        out
    }

    /// Returns the records of all options, quotas, ACLs and users.
    pub fn setting_records(&self) -> Vec<Record> {
        let mut out = Vec::new();
        self.configs.append_records(&mut out);
        self.quotas.append_records(&mut out);
        acls::append_records(&self.acls, &mut out);
        self.scram.append_records(&mut out);
        out
    }

    fn apply(&mut self, record: &Record, changes: &mut Changes) -> Result<(), ReplayError> {
        match record {
            Record::RegisterBroker(body) => self.brokers.register(body),
            Record::UnregisterBroker(body) => {
                self.brokers.unregister(body.broker_id, body.broker_epoch)?;
            }
            Record::FenceBroker(body) => self.brokers.set_fenced(body.id, body.epoch, true)?,
            Record::UnfenceBroker(body) => self.brokers.set_fenced(body.id, body.epoch, false)?,
            Record::BrokerRegistrationChange(body) => self.brokers.change(body)?,
            Record::RegisterController(body) => self.controllers.register(body),
            Record::UnregisterController(body) => {
                self.controllers.unregister(body.controller_id)?;
            }
            Record::Topic(body) => self.topics.create_topic(body)?,
            Record::Partition(body) => self.topics.set_partition(body)?,
            Record::PartitionChange(body) => self.topics.change_partition(body)?,
            Record::RemoveTopic(body) => {
                let name = self.topics.remove_topic(body.topic_id)?;
                self.configs.remove_topic_options(&name);
                for removal in mirrors::removals(&self.configs, body.topic_id) {
                    self.configs.set_option(&removal)?;
                }
                changes.add_removed_topic(body.topic_id, name);
            }
            Record::ClearElr(body) => self.topics.clear_elr(&body.topic_name, changes),
            Record::Config(body) => self.configs.set_option(body)?,
            Record::FeatureLevel(body) => {
                self.features.set_level(&body.name, body.feature_level);
                let level = self.features.metadata_version();
                self.acls
                    .set_ignores_ranges(level < MetadataVersion::CIDR_ACLS);
            }
            Record::ClientQuota(body) => self.quotas.apply_quota_record(body),
            Record::ProducerIds(body) => self.next_producer_id = Some(body.next_producer_id),
            Record::AccessControlEntry(body) => acls::add_acl(&mut self.acls, body),
            Record::RemoveAccessControlEntry(body) => self.acls.remove(body.id),
            Record::UserScramCredential(body) => self.scram.set_credential(body),
            Record::RemoveUserScramCredential(body) => {
                self.scram.remove_credential(&body.name, body.mechanism);
            }
            Record::DelegationToken(body) => self.tokens.set_token(body),
            Record::RemoveDelegationToken(body) => self.tokens.remove_token(&body.token_id),
            Record::NoOp(_) | Record::ZkMigrationState(_) => {}
            Record::BeginTransaction(_)
            | Record::EndTransaction(_)
            | Record::AbortTransaction(_) => return Err(ReplayError::Transaction),
        }
        changes.add_record(record);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::{
        AbortTransactionRecord, BeginTransactionRecord, EndTransactionRecord, FeatureLevelRecord,
    };
    use crate::testkit::*;

    #[test]
    fn the_log_of_a_real_cluster_can_be_replayed_and_rebuilt() {
        let image = replay_hex_log(CLEAN_LOG);
        assert_rebuild_is_equal(&image);
        assert_eq!(image.features.feature_level("metadata.version"), 27);
        assert_eq!(image.next_producer_id, Some(ProducerId(1000)));
        let topic = image.topics.topic_by_name("codecs").unwrap();
        assert_eq!(topic.partitions.len(), 5);
        let partition = &topic.partitions[&4];
        assert_eq!(
            (partition.leader, partition.leader_epoch.0),
            (NodeId(-1), 3)
        );
        assert_eq!(partition.elr, [NodeId(1)]);
        assert!(image.topics.topic_by_name("to-delete").is_none());
        assert!(image.brokers.registration(NodeId(1)).unwrap().fenced);
    }

    #[test]
    fn transaction_records_apply_at_the_end_of_the_transaction() {
        let level = |feature_level| {
            Record::from(FeatureLevelRecord {
                name: "group.version".into(),
                feature_level,
            })
        };
        let mut image = MetadataImage::default();
        let begin = Record::from(BeginTransactionRecord::default());
        let end = Record::from(EndTransactionRecord::default());
        let abort = Record::from(AbortTransactionRecord::default());
        image.replay(&begin).unwrap();
        image.replay(&level(1)).unwrap();
        assert_eq!(image.features.feature_level("group.version"), 0);
        assert!(image.in_transaction());
        image.replay(&end).unwrap();
        assert_eq!(image.features.feature_level("group.version"), 1);
        image.replay(&begin).unwrap();
        image.replay(&level(0)).unwrap();
        image.replay(&abort).unwrap();
        assert_eq!(image.features.feature_level("group.version"), 1);
        assert_eq!(image.replay(&end), Err(ReplayError::Transaction));
        assert_rebuild_is_equal(&image);
    }
}
