//! Where each response has its error codes, so that metrics can count them.

// The imports by name replace the responses of which the crate lacks a version.
use kafka_protocol::messages::*;

use barnabas_protocol::fetch::FetchResponseFrame;
use barnabas_protocol::newer::add_voter::AddRaftVoterResponse;
use barnabas_protocol::newer::api_versions::ApiVersionsResponse;
use barnabas_protocol::newer::broker_heartbeat::BrokerHeartbeatResponse;
use barnabas_protocol::newer::delete_groups::DeleteGroupsResponse;
use barnabas_protocol::newer::list_offsets::ListOffsetsResponse;
use barnabas_protocol::newer::log_dirs::DescribeLogDirsResponse;
use barnabas_protocol::newer::offsets::TxnOffsetCommitResponse;
use barnabas_protocol::newer::share_acknowledge::ShareAcknowledgeResponse;
use barnabas_protocol::newer::share_offsets::DescribeShareGroupOffsetsResponse;
use barnabas_protocol::newer::streams_describe::{
    StreamsGroupDescribeResponse, StreamsGroupTopologyDescriptionUpdateResponse,
};
use barnabas_protocol::newer::streams_heartbeat::StreamsGroupHeartbeatResponse;
use barnabas_protocol::newer::txn_markers::WriteTxnMarkersResponse;
use barnabas_protocol::newer::unregister_controller::UnregisterControllerResponse;
use barnabas_protocol::private_apis::PrivateResponse;
use barnabas_protocol::produce::ProduceResponseFrame;
use barnabas_protocol::share_fetch_frame::ShareFetchFrame;
use barnabas_protocol::simple_fetch::SimpleFetchResponse;

/// A response with error codes.
pub trait ResponseErrors {
    /// Calls `visit` with each code other than NONE: of the response, its topics and its partitions.
    fn visit_errors(&self, visit: &mut dyn FnMut(i16));
}

/// Follows a path of lists to the field with an error code.
macro_rules! visit_path {
    ($visit:ident, $owner:ident, $code:ident) => {
        if $owner.$code != 0 {
            $visit($owner.$code);
        }
    };
    ($visit:ident, $owner:ident, $list:ident $($rest:ident)+) => {
        for item in &$owner.$list {
            visit_path!($visit, item, $($rest)+);
        }
    };
}

macro_rules! error_paths {
    ($($response:ident: $($($field:ident).+),+;)+) => { $(
        impl ResponseErrors for $response {
            fn visit_errors(&self, visit: &mut dyn FnMut(i16)) {
                $(visit_path!(visit, self, $($field)+);)+
            }
        }
    )+ };
}

error_paths! {
    AddOffsetsToTxnResponse: error_code;
    AddPartitionsToTxnResponse: error_code,
        results_by_topic_v3_and_below.results_by_partition.partition_error_code,
        results_by_transaction.topic_results.results_by_partition.partition_error_code;
    AddRaftVoterResponse: error_code;
    AllocateProducerIdsResponse: error_code;
    AlterClientQuotasResponse: entries.error_code;
    AlterConfigsResponse: responses.error_code;
    AlterPartitionResponse: error_code, topics.partitions.error_code;
    AlterPartitionReassignmentsResponse: error_code, responses.partitions.error_code;
    AlterReplicaLogDirsResponse: results.partitions.error_code;
    AlterShareGroupOffsetsResponse: error_code, responses.partitions.error_code;
    AlterUserScramCredentialsResponse: results.error_code;
    ApiVersionsResponse: error_code;
    AssignReplicasToDirsResponse: error_code, directories.topics.partitions.error_code;
    BrokerHeartbeatResponse: error_code;
    BrokerRegistrationResponse: error_code;
    ConsumerGroupDescribeResponse: groups.error_code;
    ConsumerGroupHeartbeatResponse: error_code;
    ControllerRegistrationResponse: error_code;
    CreateAclsResponse: results.error_code;
    CreateDelegationTokenResponse: error_code;
    CreatePartitionsResponse: results.error_code;
    CreateTopicsResponse: topics.error_code;
    DeleteAclsResponse: filter_results.error_code, filter_results.matching_acls.error_code;
    DeleteGroupsResponse: results.error_code;
    DeleteRecordsResponse: topics.partitions.error_code;
    DeleteShareGroupOffsetsResponse: error_code, responses.error_code;
    DeleteTopicsResponse: responses.error_code;
    DescribeAclsResponse: error_code;
    DescribeClientQuotasResponse: error_code;
    DescribeClusterResponse: error_code;
    DescribeConfigsResponse: results.error_code;
    DescribeDelegationTokenResponse: error_code;
    DescribeGroupsResponse: groups.error_code;
    DescribeLogDirsResponse: error_code, results.error_code;
    DescribeProducersResponse: topics.partitions.error_code;
    DescribeQuorumResponse: error_code, topics.partitions.error_code;
    DescribeTopicPartitionsResponse: topics.error_code, topics.partitions.error_code;
    DescribeTransactionsResponse: transaction_states.error_code;
    DescribeUserScramCredentialsResponse: error_code, results.error_code;
    ElectLeadersResponse: error_code, replica_election_results.partition_result.error_code;
    EndTxnResponse: error_code;
    EnvelopeResponse: error_code;
    ExpireDelegationTokenResponse: error_code;
    FetchResponse: error_code, responses.partitions.error_code;
    FetchSnapshotResponse: error_code, topics.partitions.error_code;
    FindCoordinatorResponse: error_code, coordinators.error_code;
    GetTelemetrySubscriptionsResponse: error_code;
    HeartbeatResponse: error_code;
    IncrementalAlterConfigsResponse: responses.error_code;
    InitProducerIdResponse: error_code;
    JoinGroupResponse: error_code;
    LeaveGroupResponse: error_code, members.error_code;
    ListConfigResourcesResponse: error_code;
    ListGroupsResponse: error_code;
    ListOffsetsResponse: topics.partitions.error_code;
    ListPartitionReassignmentsResponse: error_code;
    ListTransactionsResponse: error_code;
    MetadataResponse: error_code, topics.error_code, topics.partitions.error_code;
    OffsetCommitResponse: topics.partitions.error_code;
    OffsetDeleteResponse: error_code, topics.partitions.error_code;
    OffsetFetchResponse: error_code,
        groups.error_code,
        topics.partitions.error_code,
        groups.topics.partitions.error_code;
    OffsetForLeaderEpochResponse: topics.partitions.error_code;
    ProduceResponse: responses.partition_responses.error_code;
    PushTelemetryResponse: error_code;
    RemoveRaftVoterResponse: error_code;
    RenewDelegationTokenResponse: error_code;
    SaslAuthenticateResponse: error_code;
    SaslHandshakeResponse: error_code;
    ShareGroupDescribeResponse: groups.error_code;
    ShareGroupHeartbeatResponse: error_code;
    StreamsGroupDescribeResponse: groups.error_code;
    StreamsGroupHeartbeatResponse: error_code;
    StreamsGroupTopologyDescriptionUpdateResponse: error_code;
    SyncGroupResponse: error_code;
    TxnOffsetCommitResponse: topics.partitions.error_code;
    UnregisterBrokerResponse: error_code;
    UnregisterControllerResponse: error_code;
    UpdateFeaturesResponse: error_code, results.error_code;
    WriteTxnMarkersResponse: markers.topics.partitions.error_code;
}

impl ResponseErrors for DescribeShareGroupOffsetsResponse {
    fn visit_errors(&self, visit: &mut dyn FnMut(i16)) {
        visit_path!(visit, self, groups error_code);
        visit_path!(visit, self, groups topics partitions error_code);
    }
}

impl ResponseErrors for ProduceResponseFrame {
    fn visit_errors(&self, visit: &mut dyn FnMut(i16)) {
        self.0.visit_errors(visit);
    }
}

impl ResponseErrors for FetchResponseFrame {
    fn visit_errors(&self, visit: &mut dyn FnMut(i16)) {
        self.response.visit_errors(visit);
    }
}

impl ResponseErrors for ShareFetchFrame {
    fn visit_errors(&self, visit: &mut dyn FnMut(i16)) {
        let response = &self.response;
        visit_path!(visit, response, error_code);
        visit_path!(visit, response, responses partitions error_code);
        visit_path!(visit, response, responses partitions acknowledge_error_code);
    }
}

impl ResponseErrors for ShareAcknowledgeResponse {
    fn visit_errors(&self, visit: &mut dyn FnMut(i16)) {
        visit_path!(visit, self, error_code);
        visit_path!(visit, self, responses partitions error_code);
    }
}

impl ResponseErrors for SimpleFetchResponse {
    fn visit_errors(&self, _: &mut dyn FnMut(i16)) {}
}

impl ResponseErrors for PrivateResponse {
    fn visit_errors(&self, visit: &mut dyn FnMut(i16)) {
        visit_path!(visit, self, error_code);
    }
}
