//! The requests that the controller handles, and their replies.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::base::{
    DirectoryId, LeaderEpoch, LockId, NodeId, PartitionEpoch, ProducerId, TopicId, Uuid,
};
pub(crate) use crate::config::alter::{ConfigChange, ConfigOp};
use crate::machine::request::define_requests;
use crate::metadata::image::configs::{DynamicOptions, Resource};
use crate::metadata::image::quotas::QuotaEntity;
use crate::metadata::record::{Endpoint, FeatureRange, Record};
use crate::protocol::codec::SecretBytes;
use crate::protocol::error::{ErrorCode, Refusal};
use crate::security::acl::{Acl, AclFilter};
use crate::security::audit::Requester;
use crate::security::principal::Principal;
use crate::security::quota::mutations::MutationQuota;

define_requests! {
    RegisterBroker -> Result<BrokerEpoch, Refusal>;
    Heartbeat -> Result<HeartbeatReply, Refusal>;
    BrokerExited -> Result<(), Refusal>;
    UnregisterBroker -> Result<(), Refusal>;
    RegisterController -> Result<(), Refusal>;
    UnregisterController -> Result<(), Refusal>;
    CreateTopics -> Result<Vec<(String, Result<CreatedTopic, Refusal>)>, Refusal>;
    DeleteTopics -> Result<Vec<DeleteTopicResult>, Refusal>;
    CreatePartitions -> Result<Vec<(String, Result<(), Refusal>)>, Refusal>;
    AllocateProducerIds -> Result<ProducerIdBlock, Refusal>;
    IncrementalAlterConfigs -> Result<Vec<(Resource, Result<(), Refusal>)>, Refusal>;
    AlterConfigs -> Result<Vec<(Resource, Result<(), Refusal>)>, Refusal>;
    CreateAcls -> Result<Vec<Result<(), Refusal>>, Refusal>;
    DeleteAcls -> Result<Vec<Result<Vec<Acl>, Refusal>>, Refusal>;
    AlterClientQuotas -> Result<BTreeMap<QuotaEntity, Result<(), Refusal>>, Refusal>;
    UpdateFeatures -> Result<(), Refusal>;
    AlterCredentials -> Result<Vec<(String, Result<(), Refusal>)>, Refusal>;
    CreateToken -> Result<Result<CreatedToken, ErrorCode>, Refusal>;
    RenewToken -> Result<i64, Refusal>;
    ExpireToken -> Result<i64, Refusal>;
    AgeTokens -> Result<(), Refusal>;
    AlterPartition -> Result<PartitionResultsById<Result<PartitionState, ErrorCode>>, Refusal>;
    ElectLeaders -> Result<PartitionResultsByName<Result<(), Refusal>>, Refusal>;
    AlterReassignments -> Result<PartitionResultsByName<Result<(), Refusal>>, Refusal>;
    AssignReplicas -> Result<Vec<(DirectoryId, PartitionResultsById<ErrorCode>)>, Refusal>;
    WriteRecords -> Result<(), Refusal>;
    Audited -> Result<Box<Answer>, Refusal>;
}

/// The request of a client, whose changes are logged with that client.
#[derive(Clone, Debug)]
pub(crate) struct Audited {
    pub(crate) requester: Requester,
    pub(crate) request: Box<Event>,
}

/// The results for single partitions, grouped by topic name, in the order of the request.
pub(crate) type PartitionResultsByName<T> = Vec<(String, Vec<(i32, T)>)>;

/// The results for single partitions, grouped by topic id, in the order of the request.
pub(crate) type PartitionResultsById<T> = Vec<(TopicId, Vec<(i32, T)>)>;

/// Names of configs with their values; `None` removes the value.
pub(crate) type NamedValues<T> = Vec<(String, Option<T>)>;

/// Partition indexes, grouped by topic id.
pub(crate) type PartitionsByTopicId = Vec<(TopicId, Vec<i32>)>;

/// The epoch of a broker's registration: the offset of its registration record.
pub(crate) type BrokerEpoch = i64;

/// The registration of a starting broker process (BrokerRegistration).
#[derive(Clone, Debug)]
pub(crate) struct RegisterBroker {
    pub(crate) cluster_id: String,
    pub(crate) broker_id: NodeId,
    pub(crate) incarnation_id: Uuid,
    pub(crate) endpoints: Vec<Endpoint>,
    pub(crate) features: Vec<FeatureRange>,
    pub(crate) rack: Option<String>,
    pub(crate) is_migrating_zk_broker: bool,
    pub(crate) directories: Vec<DirectoryId>,
    /// The broker epoch before the last clean shutdown, or -1 after an unclean shutdown.
    pub(crate) previous_broker_epoch: i64,
    /// The newest registration that this one may replace. Brokers of Apache Kafka set no limit.
    pub(crate) known_broker_epoch: Option<BrokerEpoch>,
    /// The directory lock that the process holds. Brokers of Apache Kafka name none.
    pub(crate) held_lock: Option<LockId>,
}

/// The periodic heartbeat of a broker, with the state changes that it requests (BrokerHeartbeat).
#[derive(Clone, Debug)]
pub(crate) struct Heartbeat {
    pub(crate) broker_id: NodeId,
    pub(crate) broker_epoch: BrokerEpoch,
    /// The last offset of the metadata log that the broker has applied.
    pub(crate) metadata_offset: i64,
    pub(crate) want_fence: bool,
    pub(crate) want_shut_down: bool,
    pub(crate) offline_directories: Vec<DirectoryId>,
    /// `None` if the broker does not report them.
    pub(crate) cordoned_directories: Option<Vec<DirectoryId>>,
}

/// The proven end of a broker's process.
#[derive(Clone, Debug)]
pub(crate) struct BrokerExited {
    pub(crate) broker_id: NodeId,
    pub(crate) broker_epoch: BrokerEpoch,
    /// The epochs of the brokers that have responded since.
    pub(crate) responding: Vec<BrokerEpoch>,
}

/// The state of a broker according to the controller, as the reply to its heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct HeartbeatReply {
    /// Whether the broker has read its own registration from the metadata log.
    pub(crate) is_caught_up: bool,
    pub(crate) is_fenced: bool,
    pub(crate) in_controlled_shutdown: bool,
    pub(crate) should_shut_down: bool,
}

#[derive(Clone, Debug)]
pub(crate) struct UnregisterBroker {
    pub(crate) broker_id: NodeId,
}

/// The registration of a starting controller process (ControllerRegistration).
#[derive(Clone, Debug)]
pub(crate) struct RegisterController {
    pub(crate) controller_id: NodeId,
    pub(crate) incarnation_id: Uuid,
    pub(crate) zk_migration_ready: bool,
    pub(crate) endpoints: Vec<Endpoint>,
    pub(crate) features: Vec<FeatureRange>,
}

#[derive(Clone, Debug)]
pub(crate) struct UnregisterController {
    pub(crate) controller_id: NodeId,
}

/// A request to create topics (CreateTopics). The API layer has already authorized it.
#[derive(Clone, Debug, Default)]
pub(crate) struct CreateTopics {
    pub(crate) topics: Vec<NewTopic>,
    pub(crate) validate_only: bool,
    pub(crate) quota: MutationQuota,
}

#[derive(Clone, Debug)]
pub(crate) struct NewTopic {
    pub(crate) name: String,
    /// The number of partitions, or -1 for the default or if `assignments` are given.
    pub(crate) num_partitions: i32,
    /// The replication factor, or -1 for the default or if `assignments` are given.
    pub(crate) replication_factor: i16,
    pub(crate) assignments: Vec<ReplicaAssignment>,
    /// The configs of the topic. If a name appears more than once, its last value wins.
    pub(crate) configs: NamedValues<String>,
}

/// A manual assignment of a partition's replicas to brokers.
#[derive(Clone, Debug)]
pub(crate) struct ReplicaAssignment {
    pub(crate) partition: i32,
    pub(crate) replicas: Vec<NodeId>,
}

/// A created topic, or one that a validation request would create.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct CreatedTopic {
    pub(crate) topic_id: TopicId,
    pub(crate) num_partitions: i32,
    pub(crate) replication_factor: i16,
    /// The configs that were set explicitly, without defaults.
    pub(crate) configs: DynamicOptions,
}

/// A request to delete topics (DeleteTopics). The API layer has already authorized it.
#[derive(Clone, Debug)]
pub(crate) struct DeleteTopics {
    pub(crate) topics: Vec<TopicNameOrId>,
    pub(crate) quota: MutationQuota,
}

/// The name or the id of a topic. An invalid request may contain both or neither.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct TopicNameOrId {
    pub(crate) name: Option<String>,
    pub(crate) topic_id: Option<TopicId>,
}

/// The result for one topic of a DeleteTopics request. Entries with the same topic share a result.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct DeleteTopicResult {
    pub(crate) topic: TopicNameOrId,
    pub(crate) result: Result<(), Refusal>,
}

#[derive(Clone, Debug)]
pub(crate) struct CreatePartitions {
    pub(crate) topics: Vec<NewPartitions>,
    pub(crate) validate_only: bool,
    pub(crate) quota: MutationQuota,
}

/// The new total number of partitions of a topic.
#[derive(Clone, Debug)]
pub(crate) struct NewPartitions {
    pub(crate) name: String,
    pub(crate) count: i32,
    /// The brokers of each new partition's replicas, or `None` to let the controller choose them.
    pub(crate) assignments: Option<Vec<Vec<NodeId>>>,
}

#[derive(Clone, Debug)]
pub(crate) struct AllocateProducerIds {
    pub(crate) broker_id: NodeId,
    pub(crate) broker_epoch: BrokerEpoch,
}

/// A range of producer ids that is assigned to one broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ProducerIdBlock {
    pub(crate) first: ProducerId,
    pub(crate) len: i32,
}

/// A request to change single configs of resources (IncrementalAlterConfigs).
#[derive(Clone, Debug)]
pub(crate) struct IncrementalAlterConfigs {
    pub(crate) resources: Vec<(Resource, Vec<ConfigChange>)>,
    pub(crate) validate_only: bool,
    /// Whether a broker has checked the request.
    pub(crate) is_forwarded: bool,
}

/// Replaces all configs of resources (AlterConfigs). Configs that are not listed are removed.
#[derive(Clone, Debug)]
pub(crate) struct AlterConfigs {
    pub(crate) resources: Vec<(Resource, NamedValues<String>)>,
    pub(crate) validate_only: bool,
    /// Whether a broker has checked the request.
    pub(crate) is_forwarded: bool,
}

/// A request to create ACLs. The reply has a result for each, in the same order.
#[derive(Clone, Debug)]
pub(crate) struct CreateAcls {
    pub(crate) acls: Vec<Acl>,
}

/// A request to delete ACLs. The reply has those that each filter has selected.
#[derive(Clone, Debug)]
pub(crate) struct DeleteAcls {
    pub(crate) filters: Vec<AclFilter>,
}

#[derive(Clone, Debug)]
pub(crate) struct AlterClientQuotas {
    pub(crate) alterations: Vec<QuotaAlteration>,
    pub(crate) validate_only: bool,
}

/// The quotas to set and to remove for one entity.
#[derive(Clone, Debug)]
pub(crate) struct QuotaAlteration {
    pub(crate) entity: QuotaEntity,
    /// Whether the entity has an `ip` that is neither an address nor a known host.
    pub(crate) has_unknown_host: bool,
    pub(crate) changes: NamedValues<f64>,
}

#[derive(Clone, Debug)]
pub(crate) struct UpdateFeatures {
    pub(crate) updates: Vec<FeatureUpdate>,
    pub(crate) validate_only: bool,
    /// The voters beside this node, which must be registered before a level is raised.
    pub(crate) other_voters: Vec<NodeId>,
    /// Whether the quorum has the directory id of every voter, which kraft.version 1 records.
    pub(crate) has_identified_voters: bool,
}

#[derive(Clone, Debug)]
pub(crate) struct FeatureUpdate {
    pub(crate) name: String,
    pub(crate) level: i16,
    pub(crate) kind: UpgradeType,
}

/// The direction in which a feature's level may change, and whether metadata may be lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum UpgradeType {
    Upgrade,
    SafeDowngrade,
    UnsafeDowngrade,
    /// The request contains an upgrade type that Kafka does not define.
    Unknown,
}

/// A request to change SCRAM credentials (AlterUserScramCredentials), with the deletions first.
#[derive(Clone, Debug)]
pub(crate) struct AlterCredentials {
    pub(crate) changes: Vec<CredentialChange>,
}

#[derive(Clone, Debug)]
pub(crate) struct CredentialChange {
    pub(crate) user: String,
    /// The number of the mechanism, which may be unknown.
    pub(crate) mechanism: i8,
    /// The new credential, or `None` to delete the existing one.
    pub(crate) credential: Option<NewCredential>,
}

#[derive(Clone, Debug)]
pub(crate) struct NewCredential {
    pub(crate) iterations: i32,
    pub(crate) salt: Bytes,
    pub(crate) salted_password: SecretBytes,
}

/// A request for a delegation token (CreateDelegationToken).
#[derive(Clone, Debug)]
pub(crate) struct CreateToken {
    pub(crate) owner: Principal,
    pub(crate) requester: Principal,
    pub(crate) renewers: Vec<Principal>,
    /// Zero or less requests the longest lifetime.
    pub(crate) max_lifetime_ms: i64,
}

/// A new delegation token. Its times are in milliseconds since 1970.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct CreatedToken {
    pub(crate) token_id: String,
    pub(crate) hmac: SecretBytes,
    pub(crate) issue_ms: i64,
    pub(crate) expiry_ms: i64,
    pub(crate) max_ms: i64,
}

/// A request to keep a delegation token valid for a period from now (RenewDelegationToken).
#[derive(Clone, Debug)]
pub(crate) struct RenewToken {
    pub(crate) principal: Principal,
    pub(crate) hmac: SecretBytes,
    /// Zero or less requests the longest period.
    pub(crate) period_ms: i64,
}

/// A request to end a delegation token after a period from now (ExpireDelegationToken).
#[derive(Clone, Debug)]
pub(crate) struct ExpireToken {
    pub(crate) principal: Principal,
    pub(crate) hmac: SecretBytes,
    /// Less than zero removes the token at once.
    pub(crate) period_ms: i64,
}

/// Makes all delegation tokens older after a jump of the clock, and removes the expired ones.
#[derive(Clone, Debug)]
pub(crate) struct AgeTokens {
    pub(crate) by_ms: i64,
}

/// A leader's request to change the ISR of partitions (AlterPartition).
#[derive(Clone, Debug)]
pub(crate) struct AlterPartition {
    pub(crate) broker_id: NodeId,
    pub(crate) broker_epoch: BrokerEpoch,
    pub(crate) topics: Vec<(TopicId, Vec<NewIsr>)>,
}

/// The new in-sync replicas (ISR) that a leader requests for a partition.
#[derive(Clone, Debug)]
pub(crate) struct NewIsr {
    pub(crate) partition: i32,
    pub(crate) leader_epoch: LeaderEpoch,
    /// The ISR, and the broker epoch with which each replica fetched, or -1 if it is unknown.
    pub(crate) isr: Vec<(NodeId, BrokerEpoch)>,
    pub(crate) leader_recovery_state: i8,
    pub(crate) partition_epoch: PartitionEpoch,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PartitionState {
    pub(crate) leader: NodeId,
    pub(crate) leader_epoch: LeaderEpoch,
    pub(crate) isr: Vec<NodeId>,
    pub(crate) leader_recovery_state: i8,
    pub(crate) partition_epoch: PartitionEpoch,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Election {
    /// Elects the first replica if it can become leader, otherwise like `Online`.
    Preferred,
    /// Keeps the current leader while it is available, otherwise elects an in-sync replica.
    Online,
    /// Like `Online`, but elects any live replica if no in-sync replica is available.
    Unclean,
}

#[derive(Clone, Debug)]
pub(crate) struct ElectLeaders {
    pub(crate) election: Election,
    /// The partitions by topic name, or `None` for all partitions of the cluster.
    pub(crate) partitions: Option<Vec<(String, Vec<i32>)>>,
}

/// A request to start or cancel partition reassignments (AlterPartitionReassignments).
#[derive(Clone, Debug)]
pub(crate) struct AlterReassignments {
    pub(crate) topics: Vec<(String, Vec<Reassignment>)>,
    pub(crate) allow_replication_factor_change: bool,
}

/// The target brokers of a partition's replicas, or `None` to cancel its reassignment.
#[derive(Clone, Debug)]
pub(crate) struct Reassignment {
    pub(crate) partition: i32,
    pub(crate) replicas: Option<Vec<NodeId>>,
}

/// A broker's report of the log directories that contain its replicas (AssignReplicasToDirs).
#[derive(Clone, Debug)]
pub(crate) struct AssignReplicas {
    pub(crate) broker_id: NodeId,
    pub(crate) broker_epoch: BrokerEpoch,
    pub(crate) directories: Vec<(DirectoryId, PartitionsByTopicId)>,
}

/// Writes records that other components created, such as SCRAM credentials.
#[derive(Clone, Debug)]
pub(crate) struct WriteRecords {
    pub(crate) records: Vec<Record>,
}
