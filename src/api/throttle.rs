//! Throttles the clients that exceed their quotas. As in Kafka, the response is sent at once and
//! contains the throttle time, and the connection then reads no requests for that time.

use std::sync::Arc;

use kafka_protocol::messages::{
    AddOffsetsToTxnResponse, AddPartitionsToTxnResponse, AllocateProducerIdsResponse,
    AlterConfigsResponse, AlterPartitionReassignmentsResponse, AlterPartitionResponse,
    AlterReplicaLogDirsResponse, AlterUserScramCredentialsResponse, ApiVersionsResponse,
    AssignReplicasToDirsResponse, BrokerHeartbeatResponse, BrokerRegistrationResponse,
    ConsumerGroupDescribeResponse, ConsumerGroupHeartbeatResponse, ControllerRegistrationResponse,
    CreateAclsResponse, CreateDelegationTokenResponse, CreatePartitionsResponse,
    CreateTopicsResponse, DeleteAclsResponse, DeleteGroupsResponse, DeleteRecordsResponse,
    DeleteTopicsResponse, DescribeAclsResponse, DescribeClientQuotasResponse,
    DescribeClusterResponse, DescribeConfigsResponse, DescribeDelegationTokenResponse,
    DescribeGroupsResponse, DescribeLogDirsResponse, DescribeProducersResponse,
    DescribeQuorumResponse, DescribeTopicPartitionsResponse, DescribeTransactionsResponse,
    DescribeUserScramCredentialsResponse, ElectLeadersResponse, EndTxnResponse, EnvelopeResponse,
    ExpireDelegationTokenResponse, FetchResponse, FetchSnapshotResponse, FindCoordinatorResponse,
    HeartbeatResponse, IncrementalAlterConfigsResponse, InitProducerIdResponse, JoinGroupResponse,
    LeaveGroupResponse, ListConfigResourcesResponse, ListGroupsResponse, ListOffsetsResponse,
    ListPartitionReassignmentsResponse, ListTransactionsResponse, MetadataResponse,
    OffsetCommitResponse, OffsetDeleteResponse, OffsetFetchResponse, OffsetForLeaderEpochResponse,
    RenewDelegationTokenResponse, SaslAuthenticateResponse, SaslHandshakeResponse,
    SyncGroupResponse, TxnOffsetCommitResponse, UnregisterBrokerResponse, UpdateFeaturesResponse,
    WriteTxnMarkersResponse,
};
use kafka_protocol::protocol::StrBytes;

use super::context::NodeContext;
use crate::protocol::fetch::FetchResponseFrame;
use crate::protocol::produce::ProduceResponseFrame;
use crate::protocol::voter::VoterMessageResponse;
use crate::security::quota::Quotas;
use crate::security::session::Session;

/// A response that may tell the client its throttle time.
pub(super) trait ThrottledResponse {
    /// The field for the throttle time in milliseconds, if the response has one.
    fn throttle_time_ms(&mut self) -> Option<&mut i32>;
}

macro_rules! with_throttle_time {
    ($($response:ident)+) => { $(
        impl ThrottledResponse for $response {
            fn throttle_time_ms(&mut self) -> Option<&mut i32> {
                Some(&mut self.throttle_time_ms)
            }
        }
    )+ };
}

macro_rules! without_throttle_time {
    ($($response:ident)+) => { $(
        impl ThrottledResponse for $response {
            fn throttle_time_ms(&mut self) -> Option<&mut i32> {
                None
            }
        }
    )+ };
}

with_throttle_time! {
    AlterConfigsResponse AlterPartitionReassignmentsResponse AlterReplicaLogDirsResponse
    ApiVersionsResponse ConsumerGroupDescribeResponse ConsumerGroupHeartbeatResponse
    CreateAclsResponse CreatePartitionsResponse CreateTopicsResponse DeleteAclsResponse
    DeleteGroupsResponse DeleteRecordsResponse DeleteTopicsResponse DescribeAclsResponse
    DescribeClientQuotasResponse DescribeClusterResponse DescribeConfigsResponse
    DescribeGroupsResponse DescribeLogDirsResponse DescribeProducersResponse
    DescribeTopicPartitionsResponse DescribeUserScramCredentialsResponse ElectLeadersResponse
    FindCoordinatorResponse HeartbeatResponse IncrementalAlterConfigsResponse
    InitProducerIdResponse JoinGroupResponse LeaveGroupResponse ListConfigResourcesResponse
    ListGroupsResponse ListOffsetsResponse ListPartitionReassignmentsResponse MetadataResponse
    OffsetCommitResponse OffsetDeleteResponse OffsetFetchResponse OffsetForLeaderEpochResponse
    SyncGroupResponse UnregisterBrokerResponse UpdateFeaturesResponse
    AllocateProducerIdsResponse AlterPartitionResponse AssignReplicasToDirsResponse
    BrokerHeartbeatResponse BrokerRegistrationResponse ControllerRegistrationResponse
    FetchResponse FetchSnapshotResponse AddPartitionsToTxnResponse AddOffsetsToTxnResponse
    EndTxnResponse TxnOffsetCommitResponse DescribeTransactionsResponse ListTransactionsResponse
    AlterUserScramCredentialsResponse CreateDelegationTokenResponse DescribeDelegationTokenResponse
    ExpireDelegationTokenResponse RenewDelegationTokenResponse
}

without_throttle_time! {
    DescribeQuorumResponse SaslAuthenticateResponse SaslHandshakeResponse
    EnvelopeResponse VoterMessageResponse WriteTxnMarkersResponse
}

impl ThrottledResponse for ProduceResponseFrame {
    fn throttle_time_ms(&mut self) -> Option<&mut i32> {
        Some(&mut self.0.throttle_time_ms)
    }
}

impl ThrottledResponse for FetchResponseFrame {
    fn throttle_time_ms(&mut self) -> Option<&mut i32> {
        Some(&mut self.response.throttle_time_ms)
    }
}

/// Throttles the client of one request.
pub(super) struct ClientThrottle {
    quotas: Arc<dyn Quotas>,
    session: Arc<Session>,
    client_id: Option<StrBytes>,
}

impl ClientThrottle {
    /// Returns `None` if no quota is enforced, so that requests then pay nothing for quotas.
    pub(super) fn new(ctx: &NodeContext) -> Option<Box<Self>> {
        let quotas = ctx.node.quotas.as_ref()?;
        Some(Box::new(Self {
            quotas: quotas.clone(),
            session: ctx.session.clone(),
            client_id: ctx.client_id.clone(),
        }))
    }

    /// Asks the quotas once the request was handled, and throttles the client if they demand it.
    /// `response` is `None` if the client expects none.
    pub(super) fn request_handled(&self, response: Option<&mut impl ThrottledResponse>) {
        let client_id = self.client_id.as_ref().map(|id| id.as_str());
        let millis = self.quotas.throttle_time_ms(&self.session, client_id);
        if millis == 0 {
            return;
        }
        self.session.read_pause.set_ms(millis);
        if let Some(field) = response.and_then(ThrottledResponse::throttle_time_ms) {
            *field = i32::try_from(millis).unwrap_or(i32::MAX);
        }
    }
}
