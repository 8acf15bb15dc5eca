//! The APIs with which nodes work together: their versions, listeners and handlers.

use kafka_protocol::messages::{
    AddRaftVoterRequest, AlterPartitionRequest, ApiVersionsRequest, AssignReplicasToDirsRequest,
    BrokerRegistrationRequest, ControllerRegistrationRequest, DescribeQuorumRequest,
    RemoveRaftVoterRequest, UnregisterBrokerRequest, UnregisterControllerRequest,
    UpdateFeaturesRequest,
};

use super::{backup, mirror, quorum, registration, registry, replica_changes, versions, voters};
use barnabas_api_common::apis;
use barnabas_api_common::refusals;
use barnabas_api_common::text::error_message;
use barnabas_protocol::messages::broker_heartbeat::BrokerHeartbeatRequest;
use barnabas_protocol::private_apis::{
    AlterMirrorsRequest, BackupMessageRequest, DescribeMirrorsRequest, MirrorOffsetsRequest,
    MirrorRecordsRequest, RegistryMessageRequest, ReportMirrorsRequest, RestoreRecordsRequest,
};

/// The subject of these APIs; see [`barnabas_api_common::serve::Refuse`].
pub enum ClusterApis {}

apis! {
    ClusterApis:
    // request                      key versions roles; handlers
    ApiVersionsRequest               18 [0..=5]  Both; versions::api_versions;
    DescribeQuorumRequest            55 [0..=2]  Forwarded; quorum::forward_describe_quorum, quorum::describe_quorum;
    AlterPartitionRequest            56 [2..=3]  Controller; replica_changes::alter_partition;
    UpdateFeaturesRequest            57 [0..=2]  Forwarded; quorum::update_features;
    BrokerRegistrationRequest        62 [0..=4]  Controller; registration::register_broker;
    BrokerHeartbeatRequest           63 [0..=2]  Controller; registration::heartbeat;
    UnregisterBrokerRequest          64 [0..=0]  Forwarded; quorum::unregister_broker;
    ControllerRegistrationRequest    70 [0..=0]  Controller; registration::register_controller;
    AssignReplicasToDirsRequest      73 [0..=0]  Controller; replica_changes::assign_to_dirs;
    AddRaftVoterRequest              80 [0..=1]  Forwarded; voters::forward_add_voter, voters::add_voter;
    RemoveRaftVoterRequest           81 [0..=0]  Forwarded; voters::remove_voter;
    UnregisterControllerRequest      94 [0..=0]  Forwarded; registration::unregister_controller;
    RegistryMessageRequest        16963 [0..=0]  Broker; registry::registry_message;
    BackupMessageRequest          16965 [0..=0]  Broker; backup::backup_message;
    RestoreRecordsRequest         16966 [0..=0]  Broker; backup::restore_records;
    AlterMirrorsRequest           16967 [0..=0]  Forwarded; mirror::alter;
    DescribeMirrorsRequest        16968 [0..=0]  Broker; mirror::describe;
    MirrorRecordsRequest          16969 [0..=0]  Broker; mirror::records;
    MirrorOffsetsRequest          16970 [0..=0]  Broker; mirror::offsets;
    ReportMirrorsRequest          16971 [0..=0]  Broker; mirror::report;
}

refusals! {
    ClusterApis:
    AlterPartitionRequest;
    UpdateFeaturesRequest with error_message;
    BrokerRegistrationRequest;
    UnregisterBrokerRequest with error_message;
    ControllerRegistrationRequest with error_message;
    AssignReplicasToDirsRequest;
    RemoveRaftVoterRequest with error_message;
}
