//! The APIs with which operators manage a cluster: their versions, listeners and handlers.

use kafka_protocol::messages::{
    AlterClientQuotasRequest, AlterConfigsRequest, AlterPartitionReassignmentsRequest,
    AlterReplicaLogDirsRequest, AlterShareGroupOffsetsRequest, AlterUserScramCredentialsRequest,
    ConsumerGroupDescribeRequest, CreateAclsRequest, CreateDelegationTokenRequest,
    CreatePartitionsRequest, CreateTopicsRequest, DeleteAclsRequest, DeleteGroupsRequest,
    DeleteRecordsRequest, DeleteShareGroupOffsetsRequest, DeleteTopicsRequest, DescribeAclsRequest,
    DescribeClientQuotasRequest, DescribeConfigsRequest, DescribeDelegationTokenRequest,
    DescribeGroupsRequest, DescribeLogDirsRequest, DescribeProducersRequest,
    DescribeShareGroupOffsetsRequest, DescribeTransactionsRequest,
    DescribeUserScramCredentialsRequest, ElectLeadersRequest, ExpireDelegationTokenRequest,
    GetTelemetrySubscriptionsRequest, IncrementalAlterConfigsRequest, ListConfigResourcesRequest,
    ListGroupsRequest, ListPartitionReassignmentsRequest, ListTransactionsRequest,
    OffsetDeleteRequest, PushTelemetryRequest, RenewDelegationTokenRequest,
    SaslAuthenticateRequest, SaslHandshakeRequest, ShareGroupDescribeRequest,
    StreamsGroupTopologyDescriptionUpdateRequest,
};

use super::{
    config_changes, configs, elections, groups, log_dirs, reassignments, records, security,
    telemetry, topics, transactions,
};
use barnabas_api_common::apis;
use barnabas_api_common::forward;
use barnabas_api_common::refusals;
use barnabas_api_common::text::error_message;
use barnabas_protocol::messages::streams_describe::StreamsGroupDescribeRequest;

/// The subject of these APIs; see [`barnabas_api_common::serve::Refuse`].
pub enum AdminApis {}

apis! {
    AdminApis:
    // request                                   key versions roles; handlers
    DescribeGroupsRequest                         15 [0..=6]  Broker repeatable; groups::classic::describe;
    ListGroupsRequest                             16 [0..=5]  Broker repeatable; groups::classic::list;
    SaslHandshakeRequest                          17 [0..=1]  Both; security::sasl::handshake;
    CreateTopicsRequest                           19 [2..=7]  Forwarded; forward::forward_timed::<CreateTopicsRequest>, topics::create;
    DeleteTopicsRequest                           20 [1..=6]  Forwarded; forward::forward_timed::<DeleteTopicsRequest>, topics::delete;
    DeleteRecordsRequest                          21 [0..=2]  Broker; records::delete;
    DescribeAclsRequest                           29 [1..=3]  Both; security::acls::describe;
    CreateAclsRequest                             30 [1..=3]  Forwarded; security::acls::forward::<CreateAclsRequest>, security::acls::create;
    DeleteAclsRequest                             31 [1..=3]  Forwarded; security::acls::forward::<DeleteAclsRequest>, security::acls::delete;
    DescribeConfigsRequest                        32 [1..=4]  Both; configs::describe;
    AlterConfigsRequest                           33 [0..=2]  Forwarded; config_changes::forward_alter, config_changes::alter;
    AlterReplicaLogDirsRequest                    34 [1..=2]  Broker; log_dirs::alter;
    DescribeLogDirsRequest                        35 [1..=5]  Broker repeatable; log_dirs::describe;
    SaslAuthenticateRequest                       36 [0..=2]  Both; security::sasl::authenticate;
    CreatePartitionsRequest                       37 [0..=3]  Forwarded; forward::forward_timed::<CreatePartitionsRequest>, topics::create_partitions;
    CreateDelegationTokenRequest                  38 [1..=3]  Forwarded; security::tokens::forward_create, security::tokens::create;
    RenewDelegationTokenRequest                   39 [1..=2]  Forwarded; security::tokens::forward_renew, security::tokens::renew;
    ExpireDelegationTokenRequest                  40 [1..=2]  Forwarded; security::tokens::forward_expire, security::tokens::expire;
    DescribeDelegationTokenRequest                41 [1..=3]  Both; security::tokens::describe;
    DeleteGroupsRequest                           42 [0..=3]  Broker; groups::classic::delete;
    ElectLeadersRequest                           43 [0..=2]  Forwarded; elections::elect;
    IncrementalAlterConfigsRequest                44 [0..=1]  Forwarded; config_changes::forward_incremental_alter, config_changes::incremental_alter;
    AlterPartitionReassignmentsRequest            45 [0..=1]  Forwarded; reassignments::alter;
    ListPartitionReassignmentsRequest             46 [0..=0]  Forwarded; reassignments::list;
    OffsetDeleteRequest                           47 [0..=0]  Broker; groups::offsets::delete;
    DescribeClientQuotasRequest                   48 [0..=1]  Broker; security::client_quotas::describe;
    AlterClientQuotasRequest                      49 [0..=1]  Forwarded; security::client_quotas::alter;
    DescribeUserScramCredentialsRequest           50 [0..=0]  Both; security::scram::describe;
    AlterUserScramCredentialsRequest              51 [0..=0]  Forwarded; security::scram::alter;
    DescribeProducersRequest                      61 [0..=0]  Broker repeatable; transactions::producers::describe_producers;
    DescribeTransactionsRequest                   65 [0..=0]  Broker repeatable; transactions::listing::describe;
    ListTransactionsRequest                       66 [0..=2]  Broker repeatable; transactions::listing::list;
    ConsumerGroupDescribeRequest                  69 [0..=1]  Broker repeatable; groups::consumer::describe;
    GetTelemetrySubscriptionsRequest              71 [0..=0]  Broker; telemetry::get_subscriptions;
    PushTelemetryRequest                          72 [0..=0]  Broker; telemetry::push;
    ListConfigResourcesRequest                    74 [0..=1]  Broker; configs::list_resources;
    ShareGroupDescribeRequest                     77 [1..=1]  Broker repeatable; groups::share::describe;
    StreamsGroupDescribeRequest                   89 [0..=1]  Broker repeatable; groups::streams::describe;
    DescribeShareGroupOffsetsRequest              90 [0..=1]  Broker repeatable; groups::share_offsets::describe;
    AlterShareGroupOffsetsRequest                 91 [0..=0]  Broker; groups::share_offsets::alter;
    DeleteShareGroupOffsetsRequest                92 [0..=0]  Broker; groups::share_offsets::delete;
    StreamsGroupTopologyDescriptionUpdateRequest  93 [0..=0]  Broker; groups::streams::update_description;
}

refusals! {
    AdminApis:
    SaslHandshakeRequest;
    DescribeAclsRequest with error_message;
    SaslAuthenticateRequest with error_message;
    RenewDelegationTokenRequest;
    ExpireDelegationTokenRequest;
    DescribeDelegationTokenRequest;
    GetTelemetrySubscriptionsRequest;
    PushTelemetryRequest;
    ListConfigResourcesRequest;
    ListGroupsRequest;
    OffsetDeleteRequest;
    ListTransactionsRequest;
    AlterShareGroupOffsetsRequest with error_message;
    DeleteShareGroupOffsetsRequest with error_message;
}
