//! The refusals of requests whose response has one error code, and perhaps a message, for all.

use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AllocateProducerIdsRequest, AlterPartitionRequest,
    AlterShareGroupOffsetsRequest, AssignReplicasToDirsRequest, BrokerRegistrationRequest,
    ConsumerGroupHeartbeatRequest, ControllerRegistrationRequest, DeleteShareGroupOffsetsRequest,
    DescribeAclsRequest, DescribeClusterRequest, DescribeDelegationTokenRequest, EndTxnRequest,
    EnvelopeRequest, ExpireDelegationTokenRequest, FetchSnapshotRequest,
    GetTelemetrySubscriptionsRequest, HeartbeatRequest, LeaveGroupRequest,
    ListConfigResourcesRequest, ListGroupsRequest, ListTransactionsRequest, OffsetDeleteRequest,
    PushTelemetryRequest, RemoveRaftVoterRequest, RenewDelegationTokenRequest,
    SaslAuthenticateRequest, SaslHandshakeRequest, ShareGroupHeartbeatRequest,
    UnregisterBrokerRequest, UpdateFeaturesRequest,
};
use kafka_protocol::protocol::Request;

use super::serve::Refuse;
use super::text::{error_message, specific_error_message};
use barnabas_protocol::error::Refusal;

macro_rules! refusals {
    ($($request:ident $(with $message:ident)?;)+) => { $(
        impl Refuse for $request {
            type Response = <Self as Request>::Response;

            fn refuse(&self, _version: i16, refusal: &Refusal) -> Self::Response {
                Self::Response::default()
                    .with_error_code(refusal.code.code())
                    $(.with_error_message($message(refusal)))?
            }
        }
    )+ };
}

refusals! {
    AddOffsetsToTxnRequest;
    AllocateProducerIdsRequest;
    AlterPartitionRequest;
    AlterShareGroupOffsetsRequest with error_message;
    AssignReplicasToDirsRequest;
    BrokerRegistrationRequest;
    ConsumerGroupHeartbeatRequest with specific_error_message;
    ControllerRegistrationRequest with error_message;
    DeleteShareGroupOffsetsRequest with error_message;
    DescribeAclsRequest with error_message;
    DescribeClusterRequest with error_message;
    DescribeDelegationTokenRequest;
    EndTxnRequest;
    EnvelopeRequest;
    ExpireDelegationTokenRequest;
    FetchSnapshotRequest;
    GetTelemetrySubscriptionsRequest;
    HeartbeatRequest;
    LeaveGroupRequest;
    ListConfigResourcesRequest;
    ListGroupsRequest;
    ListTransactionsRequest;
    OffsetDeleteRequest;
    PushTelemetryRequest;
    RemoveRaftVoterRequest with error_message;
    RenewDelegationTokenRequest;
    SaslAuthenticateRequest with error_message;
    SaslHandshakeRequest;
    ShareGroupHeartbeatRequest with specific_error_message;
    UnregisterBrokerRequest with error_message;
    UpdateFeaturesRequest with error_message;
}
