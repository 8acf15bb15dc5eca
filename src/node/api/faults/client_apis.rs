//! The APIs that faults can reach: all of a broker, except a login, which `net` performs, and what
//! only nodes send.

use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, AddRaftVoterRequest,
    AlterClientQuotasRequest, AlterConfigsRequest, AlterPartitionReassignmentsRequest,
    AlterReplicaLogDirsRequest, AlterShareGroupOffsetsRequest, AlterUserScramCredentialsRequest,
    ApiVersionsRequest, ConsumerGroupDescribeRequest, ConsumerGroupHeartbeatRequest,
    CreateAclsRequest, CreateDelegationTokenRequest, CreatePartitionsRequest, CreateTopicsRequest,
    DeleteAclsRequest, DeleteGroupsRequest, DeleteRecordsRequest, DeleteShareGroupOffsetsRequest,
    DeleteTopicsRequest, DescribeAclsRequest, DescribeClientQuotasRequest, DescribeClusterRequest,
    DescribeConfigsRequest, DescribeDelegationTokenRequest, DescribeGroupsRequest,
    DescribeLogDirsRequest, DescribeProducersRequest, DescribeQuorumRequest,
    DescribeShareGroupOffsetsRequest, DescribeTopicPartitionsRequest, DescribeTransactionsRequest,
    DescribeUserScramCredentialsRequest, ElectLeadersRequest, EndTxnRequest,
    ExpireDelegationTokenRequest, FetchRequest, FindCoordinatorRequest,
    GetTelemetrySubscriptionsRequest, HeartbeatRequest, IncrementalAlterConfigsRequest,
    InitProducerIdRequest, JoinGroupRequest, LeaveGroupRequest, ListConfigResourcesRequest,
    ListGroupsRequest, ListOffsetsRequest, ListPartitionReassignmentsRequest,
    ListTransactionsRequest, MetadataRequest, OffsetCommitRequest, OffsetDeleteRequest,
    OffsetFetchRequest, OffsetForLeaderEpochRequest, ProduceRequest, PushTelemetryRequest,
    RemoveRaftVoterRequest, RenewDelegationTokenRequest, ShareGroupDescribeRequest,
    ShareGroupHeartbeatRequest, StreamsGroupTopologyDescriptionUpdateRequest, SyncGroupRequest,
    TxnOffsetCommitRequest, UnregisterBrokerRequest, UnregisterControllerRequest,
    UpdateFeaturesRequest,
};
use kafka_protocol::protocol::Request;

use super::any_api::{ClientApi, decode};
use super::injection::{ClientRequest, Injectable};
use barnabas_api_admin::table::AdminApis;
use barnabas_api_cluster::table::ClusterApis;
use barnabas_api_coordinators::table::CoordinatorApis;
use barnabas_api_data::table::DataApis;
use barnabas_protocol::messages::share_acknowledge::ShareAcknowledgeRequest;
use barnabas_protocol::messages::share_fetch::ShareFetchRequest;
use barnabas_protocol::messages::streams_describe::StreamsGroupDescribeRequest;
use barnabas_protocol::messages::streams_heartbeat::StreamsGroupHeartbeatRequest;

/// Implements `ClientRequest` for the requests of each API table, and defines `client_api`.
macro_rules! client_apis {
    ($($subject:ty: $($request:ident),+;)+) => {
        $($(impl ClientRequest for $request {
            type Subject = $subject;
        })+)+

        /// Returns what injected faults need of an API; `None` if the API is exempt from them.
        pub fn client_api(key: i16) -> Option<ClientApi> {
            match key {
                $($($request::KEY => Some(ClientApi {
                    parts: $request::PARTS,
                    decode: decode::<$request>,
                }),)+)+
                _ => None,
            }
        }
    };
}

client_apis! {
    DataApis:
        DescribeClusterRequest,
        DescribeTopicPartitionsRequest,
        FetchRequest,
        ListOffsetsRequest,
        MetadataRequest,
        OffsetForLeaderEpochRequest,
        ProduceRequest,
        ShareAcknowledgeRequest,
        ShareFetchRequest;
    CoordinatorApis:
        AddOffsetsToTxnRequest,
        AddPartitionsToTxnRequest,
        ConsumerGroupHeartbeatRequest,
        EndTxnRequest,
        FindCoordinatorRequest,
        HeartbeatRequest,
        InitProducerIdRequest,
        JoinGroupRequest,
        LeaveGroupRequest,
        OffsetCommitRequest,
        OffsetFetchRequest,
        ShareGroupHeartbeatRequest,
        StreamsGroupHeartbeatRequest,
        SyncGroupRequest,
        TxnOffsetCommitRequest;
    ClusterApis:
        AddRaftVoterRequest,
        ApiVersionsRequest,
        DescribeQuorumRequest,
        RemoveRaftVoterRequest,
        UnregisterBrokerRequest,
        UnregisterControllerRequest,
        UpdateFeaturesRequest;
    AdminApis:
        AlterClientQuotasRequest,
        AlterConfigsRequest,
        AlterPartitionReassignmentsRequest,
        AlterReplicaLogDirsRequest,
        AlterShareGroupOffsetsRequest,
        AlterUserScramCredentialsRequest,
        ConsumerGroupDescribeRequest,
        CreateAclsRequest,
        CreateDelegationTokenRequest,
        CreatePartitionsRequest,
        CreateTopicsRequest,
        DeleteAclsRequest,
        DeleteGroupsRequest,
        DeleteRecordsRequest,
        DeleteShareGroupOffsetsRequest,
        DeleteTopicsRequest,
        DescribeAclsRequest,
        DescribeClientQuotasRequest,
        DescribeConfigsRequest,
        DescribeDelegationTokenRequest,
        DescribeGroupsRequest,
        DescribeLogDirsRequest,
        DescribeProducersRequest,
        DescribeShareGroupOffsetsRequest,
        DescribeTransactionsRequest,
        DescribeUserScramCredentialsRequest,
        ElectLeadersRequest,
        ExpireDelegationTokenRequest,
        GetTelemetrySubscriptionsRequest,
        IncrementalAlterConfigsRequest,
        ListConfigResourcesRequest,
        ListGroupsRequest,
        ListPartitionReassignmentsRequest,
        ListTransactionsRequest,
        OffsetDeleteRequest,
        PushTelemetryRequest,
        RenewDelegationTokenRequest,
        ShareGroupDescribeRequest,
        StreamsGroupDescribeRequest,
        StreamsGroupTopologyDescriptionUpdateRequest;
}
