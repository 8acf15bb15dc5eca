//! The requests that the controller handles, and their replies.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;

use barnabas_base::{
    DirectoryId, LeaderEpoch, LockId, NodeId, PartitionEpoch, ProducerId, TopicId, Uuid,
};
pub(crate) use barnabas_config::alter::{ConfigChange, ConfigOp};
use barnabas_metadata::image::configs::{DynamicOptions, Resource};
use barnabas_metadata::image::quotas::QuotaEntity;
use barnabas_metadata::record::{Endpoint, FeatureRange, Record};
use barnabas_protocol::codec::SecretBytes;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_protocol::messages::broker_heartbeat::{
    LeaderlessPartition, LogDescription, PeerCheck,
};
use barnabas_protocol::mirror::LinkChange;
use barnabas_protocol::sync_proof::SyncProof;
use barnabas_security::acl::{Acl, AclFilter};
use barnabas_security::audit::Requester;
use barnabas_security::principal::Principal;
use barnabas_security::quota::mutations::MutationQuota;
use barnabas_state_machine::request::define_requests;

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
    AlterMirrors -> Result<Vec<Result<(), Refusal>>, Refusal>;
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

/// Wraps the request of a client, so that its changes are written to the audit log under that
/// client's name and count against the memory limits in `storage`.
#[derive(Clone, Debug)]
pub struct Audited {
    pub requester: Requester,
    pub request: Box<Event>,
}

/// The results for single partitions, grouped by topic name, in the order of the request.
pub type PartitionResultsByName<T> = Vec<(String, Vec<(i32, T)>)>;

/// The results for single partitions, grouped by topic id, in the order of the request.
pub type PartitionResultsById<T> = Vec<(TopicId, Vec<(i32, T)>)>;

/// Names of configs with their values; `None` removes the value.
pub type NamedValues<T> = Vec<(String, Option<T>)>;

/// Partition indexes, grouped by topic id.
pub type PartitionsByTopicId = Vec<(TopicId, Vec<i32>)>;

/// The epoch of a broker's registration: the offset of its registration record.
pub type BrokerEpoch = i64;

/// The registration of a starting broker process (BrokerRegistration).
#[derive(Clone, Debug)]
pub struct RegisterBroker {
    pub cluster_id: String,
    pub broker_id: NodeId,
    pub incarnation_id: Uuid,
    pub endpoints: Vec<Endpoint>,
    pub features: Vec<FeatureRange>,
    pub rack: Option<String>,
    pub is_migrating_zk_broker: bool,
    pub directories: Vec<DirectoryId>,
    /// The broker epoch before the last clean shutdown, or -1 after an unclean shutdown.
    pub previous_broker_epoch: i64,
    /// The newest registration that this one may replace. Brokers of Apache Kafka set no limit.
    pub known_broker_epoch: Option<BrokerEpoch>,
    /// The directory lock that the process holds. Brokers of Apache Kafka name none.
    pub held_lock: Option<LockId>,
    /// The topics whose records the broker's earlier processes synced before acknowledging them.
    pub sync_proof: SyncProof,
}

/// The periodic heartbeat of a broker, with the state changes that it requests (BrokerHeartbeat).
#[derive(Clone, Debug)]
pub struct Heartbeat {
    pub broker_id: NodeId,
    pub broker_epoch: BrokerEpoch,
    /// The last offset of the metadata log that the broker has applied.
    pub metadata_offset: i64,
    pub want_fence: bool,
    pub want_shut_down: bool,
    pub offline_directories: Vec<DirectoryId>,
    /// `None` if the broker does not report them.
    pub cordoned_directories: Option<Vec<DirectoryId>>,
    /// Whether the process has recovered its logs after a crash.
    pub has_crashed: bool,
    /// The descriptions of the logs that the last reply asked for; `None` from Apache Kafka and
    /// from earlier releases.
    pub logs: Option<Vec<LogDescription>>,
    /// The partitions of which the broker has all committed records, although it has crashed.
    pub complete_logs: Vec<LeaderlessPartition>,
    /// Whether the broker can connect to the others that it has a reason to check.
    pub peer_checks: Vec<PeerCheck>,
}

/// Reports that a broker's process has certainly ended, so that it is fenced before its session
/// expires.
#[derive(Clone, Debug)]
pub struct BrokerExited {
    pub broker_id: NodeId,
    pub broker_epoch: BrokerEpoch,
    /// The epochs of the other brokers that have responded since that exit, and so are still alive.
    pub responding: Vec<BrokerEpoch>,
}

/// The state of a broker according to the controller, as the reply to its heartbeat.
#[derive(Clone, Debug, PartialEq)]
pub struct HeartbeatReply {
    /// Whether the broker has read its own registration from the metadata log.
    pub is_caught_up: bool,
    pub is_fenced: bool,
    pub(crate) in_controlled_shutdown: bool,
    pub should_shut_down: bool,
    /// The partitions without a leader whose logs the broker should describe in its next heartbeat.
    pub wanted_logs: Vec<LeaderlessPartition>,
    /// The brokers to which this one should try to connect.
    pub suspects: Vec<NodeId>,
    /// The brokers that cannot connect to this one; empty unless it counts as unreachable.
    pub unreachable_from: Vec<NodeId>,
}

#[derive(Clone, Debug)]
pub struct UnregisterBroker {
    pub broker_id: NodeId,
}

/// The registration of a starting controller process (ControllerRegistration).
#[derive(Clone, Debug)]
pub struct RegisterController {
    pub controller_id: NodeId,
    pub incarnation_id: Uuid,
    pub zk_migration_ready: bool,
    pub endpoints: Vec<Endpoint>,
    pub features: Vec<FeatureRange>,
}

#[derive(Clone, Debug)]
pub struct UnregisterController {
    pub controller_id: NodeId,
}

/// A request to create topics (CreateTopics). The API layer has already authorized it.
#[derive(Clone, Debug, Default)]
pub struct CreateTopics {
    pub topics: Vec<NewTopic>,
    pub validate_only: bool,
    pub quota: MutationQuota,
}

#[derive(Clone, Debug)]
pub struct NewTopic {
    pub name: String,
    /// The number of partitions, or -1 for the default or if `assignments` are given.
    pub num_partitions: i32,
    /// The replication factor, or -1 for the default or if `assignments` are given.
    pub replication_factor: i16,
    pub assignments: Vec<ReplicaAssignment>,
    /// The configs of the topic. If a name appears more than once, its last value wins.
    pub configs: NamedValues<String>,
}

/// A manual assignment of a partition's replicas to brokers.
#[derive(Clone, Debug)]
pub struct ReplicaAssignment {
    pub partition: i32,
    pub replicas: Vec<NodeId>,
}

/// A created topic, or one that a validation request would create.
#[derive(Clone, Debug, PartialEq)]
pub struct CreatedTopic {
    pub topic_id: TopicId,
    pub num_partitions: i32,
    pub replication_factor: i16,
    /// The configs that were set explicitly, without defaults.
    pub configs: DynamicOptions,
}

/// A request to delete topics (DeleteTopics). The API layer has already authorized it.
#[derive(Clone, Debug)]
pub struct DeleteTopics {
    pub topics: Vec<TopicNameOrId>,
    pub quota: MutationQuota,
}

/// The name or the id of a topic. An invalid request may contain both or neither.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct TopicNameOrId {
    pub name: Option<String>,
    pub topic_id: Option<TopicId>,
}

/// The result for one topic of a DeleteTopics request. Entries with the same topic share a result.
#[derive(Clone, Debug, PartialEq)]
pub struct DeleteTopicResult {
    pub topic: TopicNameOrId,
    pub result: Result<(), Refusal>,
}

#[derive(Clone, Debug)]
pub struct CreatePartitions {
    pub topics: Vec<NewPartitions>,
    pub validate_only: bool,
    pub quota: MutationQuota,
}

/// The new total number of partitions of a topic.
#[derive(Clone, Debug)]
pub struct NewPartitions {
    pub name: String,
    pub count: i32,
    /// The brokers of each new partition's replicas, or `None` to let the controller choose them.
    pub assignments: Option<Vec<Vec<NodeId>>>,
}

#[derive(Clone, Debug)]
pub struct AllocateProducerIds {
    pub broker_id: NodeId,
    pub broker_epoch: BrokerEpoch,
}

/// A range of producer ids that is assigned to one broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerIdBlock {
    pub first: ProducerId,
    pub len: i32,
}

/// A request to change single configs of resources (IncrementalAlterConfigs).
#[derive(Clone, Debug)]
pub struct IncrementalAlterConfigs {
    pub resources: Vec<(Resource, Vec<ConfigChange>)>,
    pub validate_only: bool,
    /// Whether a broker has checked the request.
    pub is_forwarded: bool,
}

/// Replaces all configs of resources (AlterConfigs). Configs that are not listed are removed.
#[derive(Clone, Debug)]
pub struct AlterConfigs {
    pub resources: Vec<(Resource, NamedValues<String>)>,
    pub validate_only: bool,
    /// Whether a broker has checked the request.
    pub is_forwarded: bool,
}

/// A request to create ACLs. The reply has a result for each, in the same order.
#[derive(Clone, Debug)]
pub struct CreateAcls {
    pub acls: Vec<Acl>,
}

/// A request to delete ACLs. The reply has those that each filter has selected.
#[derive(Clone, Debug)]
pub struct DeleteAcls {
    pub filters: Vec<AclFilter>,
}

#[derive(Clone, Debug)]
pub struct AlterClientQuotas {
    pub alterations: Vec<QuotaAlteration>,
    pub validate_only: bool,
}

/// The quotas to set and to remove for one entity.
#[derive(Clone, Debug)]
pub struct QuotaAlteration {
    pub entity: QuotaEntity,
    /// Whether the entity has an `ip` that is neither an address nor a known host.
    pub has_unknown_host: bool,
    pub changes: NamedValues<f64>,
}

#[derive(Clone, Debug)]
pub struct AlterMirrors(pub Vec<LinkChange>);

#[derive(Clone, Debug)]
pub struct UpdateFeatures {
    pub updates: Vec<FeatureUpdate>,
    pub validate_only: bool,
    /// The voters beside this node, which must be registered before a level is raised.
    pub other_voters: Vec<NodeId>,
    /// Whether the quorum has the directory id of every voter, which kraft.version 1 records.
    pub has_identified_voters: bool,
}

#[derive(Clone, Debug)]
pub struct FeatureUpdate {
    pub name: String,
    pub level: i16,
    pub kind: UpgradeType,
}

/// The direction in which a feature's level may change, and whether metadata may be lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UpgradeType {
    Upgrade,
    SafeDowngrade,
    UnsafeDowngrade,
    /// The request contains an upgrade type that Kafka does not define.
    Unknown,
}

/// A request to change SCRAM credentials (AlterUserScramCredentials), with the deletions first.
#[derive(Clone, Debug)]
pub struct AlterCredentials {
    pub changes: Vec<CredentialChange>,
}

#[derive(Clone, Debug)]
pub struct CredentialChange {
    pub user: String,
    /// The number of the mechanism, which may be unknown.
    pub mechanism: i8,
    /// The new credential, or `None` to delete the existing one.
    pub credential: Option<NewCredential>,
}

#[derive(Clone, Debug)]
pub struct NewCredential {
    pub iterations: i32,
    pub salt: Bytes,
    pub salted_password: SecretBytes,
}

/// A request for a delegation token (CreateDelegationToken).
#[derive(Clone, Debug)]
pub struct CreateToken {
    pub owner: Principal,
    pub requester: Principal,
    pub renewers: Vec<Principal>,
    /// Zero or less requests the longest lifetime.
    pub max_lifetime_ms: i64,
}

/// A new delegation token. Its times are in milliseconds since 1970.
#[derive(Clone, Debug, PartialEq)]
pub struct CreatedToken {
    pub token_id: String,
    pub hmac: SecretBytes,
    pub issue_ms: i64,
    pub expiry_ms: i64,
    pub max_ms: i64,
}

/// A request to keep a delegation token valid for a period from now (RenewDelegationToken).
#[derive(Clone, Debug)]
pub struct RenewToken {
    pub principal: Principal,
    pub hmac: SecretBytes,
    /// Zero or less requests the longest period.
    pub period_ms: i64,
}

/// A request to end a delegation token after a period from now (ExpireDelegationToken).
#[derive(Clone, Debug)]
pub struct ExpireToken {
    pub principal: Principal,
    pub hmac: SecretBytes,
    /// Less than zero removes the token at once.
    pub period_ms: i64,
}

/// Makes all delegation tokens older after a jump of the clock, and removes the expired ones.
#[derive(Clone, Debug)]
pub struct AgeTokens {
    pub by_ms: i64,
}

/// A leader's request to change the ISR of partitions (AlterPartition).
#[derive(Clone, Debug)]
pub struct AlterPartition {
    pub broker_id: NodeId,
    pub broker_epoch: BrokerEpoch,
    pub topics: Vec<(TopicId, Vec<NewIsr>)>,
}

/// The new in-sync replicas (ISR) that a leader requests for a partition.
#[derive(Clone, Debug)]
pub struct NewIsr {
    pub partition: i32,
    pub leader_epoch: LeaderEpoch,
    /// The ISR, and the broker epoch with which each replica fetched, or -1 if it is unknown.
    pub isr: Vec<(NodeId, BrokerEpoch)>,
    pub leader_recovery_state: i8,
    pub partition_epoch: PartitionEpoch,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionState {
    pub leader: NodeId,
    pub leader_epoch: LeaderEpoch,
    pub isr: Vec<NodeId>,
    pub leader_recovery_state: i8,
    pub partition_epoch: PartitionEpoch,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Election {
    /// Elects the first replica if it can become leader, otherwise like `Online`.
    Preferred,
    /// Keeps the current leader while it is available, otherwise elects an in-sync replica.
    Online,
    /// Like `Online`, but elects any live replica if no in-sync replica is available.
    Unclean,
}

#[derive(Clone, Debug)]
pub struct ElectLeaders {
    pub election: Election,
    /// The partitions by topic name, or `None` for all partitions of the cluster.
    pub partitions: Option<Vec<(String, Vec<i32>)>>,
    /// For how long the request has been repeated. A partition gets REQUEST_TIMED_OUT while its unclean
    /// election waits for the descriptions of logs.
    pub waited: Duration,
}

/// A request to start or cancel partition reassignments (AlterPartitionReassignments).
#[derive(Clone, Debug)]
pub struct AlterReassignments {
    pub topics: Vec<(String, Vec<Reassignment>)>,
    pub allow_replication_factor_change: bool,
}

/// The target brokers of a partition's replicas, or `None` to cancel its reassignment.
#[derive(Clone, Debug)]
pub struct Reassignment {
    pub partition: i32,
    pub replicas: Option<Vec<NodeId>>,
}

/// A broker's report of the log directories that contain its replicas (AssignReplicasToDirs).
#[derive(Clone, Debug)]
pub struct AssignReplicas {
    pub broker_id: NodeId,
    pub broker_epoch: BrokerEpoch,
    pub directories: Vec<(DirectoryId, PartitionsByTopicId)>,
}

/// Writes records that other components created, such as SCRAM credentials.
#[derive(Clone, Debug)]
pub struct WriteRecords {
    pub records: Vec<Record>,
}
