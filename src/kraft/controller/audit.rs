//! Describes the records of a client's request for the log of administrative changes.
//!
//! The descriptions come from the records and the image before them. Old values are therefore exact,
//! and a request that fails, only validates or changes nothing has none.

use std::collections::BTreeMap;

use super::requests::Event;
use super::state::ControllerState;
use barnabas_base::{NodeId, TopicId, TopicPartition};
use barnabas_config::describe;
use barnabas_metadata::image::acls::acl_of;
use barnabas_metadata::image::configs::{Resource, ResourceType};
use barnabas_metadata::image::features::KRAFT_VERSION;
use barnabas_metadata::image::quotas::QuotaEntity;
use barnabas_metadata::mirrors::link_in;
use barnabas_metadata::names::CLUSTER_METADATA_TOPIC;
use barnabas_metadata::record::{
    ClientQuotaRecord, ConfigRecord, DelegationTokenRecord, PartitionChangeRecord, PartitionRecord,
    Record,
};
use barnabas_security::acl::Acl;
use barnabas_security::audit::{Change, Requester};
use barnabas_security::scram::Mechanism;

/// The text in place of a secret, as in Kafka.
const HIDDEN: &str = "[hidden]";

/// The changes of one request, which are logged once its records are committed.
#[derive(Debug)]
pub struct AuditEntry {
    pub(super) requester: Requester,
    pub(super) changes: Vec<Change>,
}

impl AuditEntry {
    pub fn log(self) {
        self.requester.log(self.changes);
    }
}

/// What the changes of partitions in the records of a request mean.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PartitionChanges {
    Elections,
    Reassignments,
    /// The partitions change as a result of another change, such as the removal of a broker.
    Consequences,
}

impl PartitionChanges {
    pub(super) fn of(event: &Event) -> Self {
        if matches!(event, Event::ElectLeaders(_)) {
            Self::Elections
        } else if matches!(event, Event::AlterReassignments(_)) {
            Self::Reassignments
        } else {
            Self::Consequences
        }
    }
}

/// The partitions that a request adds to a topic.
#[derive(Clone, Copy, Default)]
struct NewPartitions {
    count: usize,
    replication_factor: usize,
}

impl ControllerState {
    /// Describes records that are not replayed yet.
    pub(super) fn describe(&self, records: &[Record], meaning: PartitionChanges) -> Vec<Change> {
        let mut added: BTreeMap<TopicId, NewPartitions> = BTreeMap::new();
        for record in records {
            if let Record::Partition(partition) = record
                && !self.has_partition(partition)
            {
                let new = added.entry(partition.topic_id).or_default();
                new.count += 1;
                new.replication_factor = partition.replicas.len();
            }
        }
        let described = records.iter();
        let described = described.filter_map(|it| self.describe_record(it, &added, meaning));
        let extended = added.iter().filter_map(|(id, new)| {
            let topic = self.image.topics.topic_by_id(*id)?;
            let old = topic.partitions.len();
            let change = Change::new("added partitions", &topic.name).with_old(Some(old));
            Some(change.with_new(Some(old + new.count)))
        });
        described.chain(extended).collect()
    }

    fn has_partition(&self, record: &PartitionRecord) -> bool {
        let topic = self.image.topics.topic_by_id(record.topic_id);
        topic.is_some_and(|it| it.partitions.contains_key(&record.partition_id))
    }

    /// Describes one record, or returns `None` if it is not logged. `added` has the partitions that
    /// the same request adds to each topic.
    fn describe_record(
        &self,
        record: &Record,
        added: &BTreeMap<TopicId, NewPartitions>,
        meaning: PartitionChanges,
    ) -> Option<Change> {
        Some(match record {
            Record::Topic(topic) => {
                let new = added.get(&topic.topic_id).copied().unwrap_or_default();
                Change::new("created a topic", &topic.name)
                    .routine()
                    .with_new(Some(format!(
                        "id {}, partitions {}, replication factor {}",
                        topic.topic_id, new.count, new.replication_factor
                    )))
            }
            Record::RemoveTopic(removal) => {
                let topic = self.image.topics.topic_by_id(removal.topic_id)?;
                let old = format!("id {}, partitions {}", topic.id, topic.partitions.len());
                Change::new("deleted a topic", &topic.name).with_old(Some(old))
            }
            Record::Config(option) => self.describe_option(option)?,
            Record::PartitionChange(change) => self.describe_partition(change, meaning)?,
            Record::AccessControlEntry(acl) => describe_acl("created an ACL", &acl_of(acl)),
            Record::RemoveAccessControlEntry(removal) => {
                describe_acl("deleted an ACL", self.image.acls.get(removal.id)?)
            }
            Record::ClientQuota(quota) => self.describe_quota(quota),
            Record::UserScramCredential(user) => {
                Change::new("set the password of a user", &user.name)
                    .with_key(mechanism_name(user.mechanism))
            }
            Record::RemoveUserScramCredential(user) => {
                Change::new("deleted the password of a user", &user.name)
                    .with_key(mechanism_name(user.mechanism))
            }
            Record::DelegationToken(token) => self.describe_token(token),
            Record::RemoveDelegationToken(removal) => {
                let token = self.image.tokens.get(&removal.token_id)?;
                Change::new("deleted a delegation token", &token.token_id).with_key(&token.owner)
            }
            Record::FeatureLevel(feature) => {
                let old = if feature.name == KRAFT_VERSION {
                    self.kraft_version
                } else {
                    self.image.features.feature_level(&feature.name)
                };
                Change::new("set the level of a feature", &feature.name)
                    .with_old(Some(old))
                    .with_new(Some(feature.feature_level))
            }
            Record::UnregisterBroker(it) => Change::new("unregistered a broker", it.broker_id),
            Record::UnregisterController(it) => {
                Change::new("unregistered a controller", it.controller_id)
            }
            // New partitions are counted for their topic in `describe`. The other records are
            // internal, or only side effects of what a client has requested.
            Record::Partition(_)
            | Record::ClearElr(_)
            | Record::RegisterBroker(_)
            | Record::BrokerRegistrationChange(_)
            | Record::FenceBroker(_)
            | Record::UnfenceBroker(_)
            | Record::RegisterController(_)
            | Record::ProducerIds(_)
            | Record::NoOp(_)
            | Record::ZkMigrationState(_)
            | Record::BeginTransaction(_)
            | Record::EndTransaction(_)
            | Record::AbortTransaction(_) => return None,
        })
    }

    /// The other options of `__cluster_metadata` are bookkeeping. The changes that they accompany have
    /// their own lines.
    fn describe_link(&self, record: &ConfigRecord) -> Option<Change> {
        let (id, link) = link_in(record)?;
        let topic = self.image.topics.topic_by_id(id)?;
        let old = self.image.mirror_link(id).map(|it| it.state.name());
        let change = Change::new("changed the mirror of a topic", &topic.name);
        let change = change.with_key(&link.source.cluster_id).with_old(old);
        Some(change.with_new(Some(link.state.name())))
    }

    fn describe_option(&self, record: &ConfigRecord) -> Option<Change> {
        let kind = ResourceType::from_code(record.resource_type)?;
        let name = record.resource_name.as_str();
        let resource = match kind {
            ResourceType::Topic if name == CLUSTER_METADATA_TOPIC => {
                return self.describe_link(record);
            }
            ResourceType::Topic => format!("topic {name}"),
            ResourceType::Broker if name.is_empty() => "all brokers".to_owned(),
            ResourceType::Broker | ResourceType::BrokerLogger => format!("broker {name}"),
            ResourceType::ClientMetrics => format!("client metrics {name}"),
            ResourceType::Group => format!("group {name}"),
        };
        // Only brokers have passwords. As in DescribeConfigs, an unknown option may be one.
        let is_secret = kind == ResourceType::Broker
            && describe::find_definition(&record.name).is_none_or(|key| key.is_sensitive());
        let shown = |value| if is_secret { HIDDEN } else { value };
        let configs = &self.image.configs;
        let old = configs.option_value(&Resource::new(kind, name), &record.name);
        let action = match record.value {
            Some(_) => "set an option",
            None => old.map(|_| "deleted an option")?,
        };
        let change = Change::new(action, resource).with_key(&record.name);
        let change = change.with_old(old.map(shown));
        Some(change.with_new(record.value.as_deref().map(shown)))
    }

    fn describe_partition(
        &self,
        record: &PartitionChangeRecord,
        meaning: PartitionChanges,
    ) -> Option<Change> {
        let topic = self.image.topics.topic_by_id(record.topic_id)?;
        let before = topic.partitions.get(&record.partition_id)?;
        let after = before.after_change(record).ok()?;
        let name = TopicPartition::new(topic.name.clone(), record.partition_id);
        match meaning {
            PartitionChanges::Elections if after.leader != before.leader => Some(
                Change::new("elected a leader", name)
                    .routine()
                    .with_old(before.has_leader().then_some(before.leader))
                    .with_new(after.has_leader().then_some(after.leader)),
            ),
            PartitionChanges::Reassignments => {
                let without = |all: &[NodeId], others: &[NodeId]| {
                    let rest = all.iter().copied().filter(|id| !others.contains(id));
                    rest.collect::<Vec<_>>()
                };
                let mut original = without(&before.replicas, &before.adding);
                let target = without(&after.replicas, &after.removing);
                let mut action = "reassigned a partition";
                if before.is_reassigning() && original == target {
                    action = "cancelled a reassignment";
                    original = without(&before.replicas, &before.removing);
                }
                let change = Change::new(action, name)
                    .routine()
                    .with_old(Some(NodeId::list(&original)));
                Some(change.with_new(Some(NodeId::list(&target))))
            }
            PartitionChanges::Elections | PartitionChanges::Consequences => None,
        }
    }

    fn describe_quota(&self, record: &ClientQuotaRecord) -> Change {
        let parts = record.entity.iter();
        let entity = parts.map(|part| (part.entity_type.clone(), part.entity_name.clone()));
        let entity: QuotaEntity = entity.collect();
        let names = entity.iter().map(|(kind, name)| match name {
            Some(name) => format!("{kind} {name}"),
            None => format!("default {kind}"),
        });
        let action = if record.remove {
            "deleted a quota"
        } else {
            "set a quota"
        };
        Change::new(action, names.collect::<Vec<_>>().join(", "))
            .with_key(&record.key)
            .with_old(self.image.quotas.value(&entity, &record.key))
            .with_new((!record.remove).then_some(record.value))
    }

    /// Describes a new or changed token. Its id may be logged, because it is only the user name of
    /// a login. The password is the token's HMAC, which no record contains.
    fn describe_token(&self, token: &DelegationTokenRecord) -> Change {
        let old = self.image.tokens.get(&token.token_id);
        let action = match old {
            Some(_) => "set the expiry of a delegation token",
            None => "created a delegation token",
        };
        Change::new(action, &token.token_id)
            .with_key(&token.owner)
            .with_old(old.map(|old| old.expiration_timestamp))
            .with_new(Some(token.expiration_timestamp))
    }
}

fn describe_acl(action: &'static str, acl: &Acl) -> Change {
    let kind = acl.resource_type;
    let pattern = acl.pattern_type;
    Change::new(action, format!("{kind}:{pattern}:{}", acl.resource_name)).with_key(format!(
        "{} {} for {} from {}",
        acl.permission, acl.operation, acl.principal, acl.host
    ))
}

fn mechanism_name(code: i8) -> &'static str {
    let mut known = [Mechanism::Sha256, Mechanism::Sha512].into_iter();
    let found = known.find(|mechanism| *mechanism as i8 == code);
    found.map_or("unknown", Mechanism::name)
}
