//! The table of all APIs that a node serves: their versions, their listeners and their handlers.

use std::sync::Arc;

use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, AddRaftVoterRequest,
    AllocateProducerIdsRequest, AlterClientQuotasRequest, AlterConfigsRequest,
    AlterPartitionReassignmentsRequest, AlterPartitionRequest, AlterReplicaLogDirsRequest,
    AlterShareGroupOffsetsRequest, AlterUserScramCredentialsRequest, ApiVersionsRequest,
    ApiVersionsResponse, AssignReplicasToDirsRequest, BrokerRegistrationRequest,
    ConsumerGroupDescribeRequest, ConsumerGroupHeartbeatRequest, ControllerRegistrationRequest,
    CreateAclsRequest, CreateDelegationTokenRequest, CreatePartitionsRequest, CreateTopicsRequest,
    DeleteAclsRequest, DeleteGroupsRequest, DeleteRecordsRequest, DeleteShareGroupOffsetsRequest,
    DeleteTopicsRequest, DescribeAclsRequest, DescribeClientQuotasRequest, DescribeClusterRequest,
    DescribeConfigsRequest, DescribeDelegationTokenRequest, DescribeGroupsRequest,
    DescribeLogDirsRequest, DescribeProducersRequest, DescribeQuorumRequest,
    DescribeShareGroupOffsetsRequest, DescribeTopicPartitionsRequest, DescribeTransactionsRequest,
    DescribeUserScramCredentialsRequest, ElectLeadersRequest, EndTxnRequest, EnvelopeRequest,
    EnvelopeResponse, ExpireDelegationTokenRequest, FetchRequest, FetchSnapshotRequest,
    FindCoordinatorRequest, GetTelemetrySubscriptionsRequest, HeartbeatRequest,
    IncrementalAlterConfigsRequest, InitProducerIdRequest, JoinGroupRequest, LeaveGroupRequest,
    ListConfigResourcesRequest, ListGroupsRequest, ListOffsetsRequest,
    ListPartitionReassignmentsRequest, ListTransactionsRequest, MetadataRequest,
    OffsetCommitRequest, OffsetDeleteRequest, OffsetFetchRequest, OffsetForLeaderEpochRequest,
    ProduceRequest, PushTelemetryRequest, ReadShareGroupStateSummaryRequest,
    RemoveRaftVoterRequest, RenewDelegationTokenRequest, SaslAuthenticateRequest,
    SaslHandshakeRequest, ShareGroupDescribeRequest, ShareGroupHeartbeatRequest,
    StreamsGroupTopologyDescriptionUpdateRequest, SyncGroupRequest, TxnOffsetCommitRequest,
    UnregisterBrokerRequest, UnregisterControllerRequest, UpdateFeaturesRequest,
    WriteShareGroupStateRequest,
};
use kafka_protocol::messages::{
    DeleteShareGroupStateRequest, InitializeShareGroupStateRequest, ReadShareGroupStateRequest,
};
use kafka_protocol::protocol::HeaderVersion;

use super::faults::{self, ClientApi, Injectable};
use crate::admin::{security, telemetry};
use crate::cluster::versions;
use crate::context::{NodeContext, RequestContext};
use crate::controller::ControllerContext;
use crate::coordinators::{groups, transactions};
use crate::definition::{Api, Handlers, Pipelining};
use crate::serve::{self, Reply};
use crate::{admin, cluster, console, data, envelope, forward};
use barnabas_coordinator::share_state::{
    DeleteState, InitializeState, ReadState, ReadSummary, WriteState,
};
use barnabas_protocol::error::Refusal;
use barnabas_protocol::messages::broker_heartbeat::BrokerHeartbeatRequest;
use barnabas_protocol::messages::share_acknowledge::ShareAcknowledgeRequest;
use barnabas_protocol::messages::share_fetch::ShareFetchRequest;
use barnabas_protocol::messages::streams_describe::StreamsGroupDescribeRequest;
use barnabas_protocol::messages::streams_heartbeat::StreamsGroupHeartbeatRequest;
use barnabas_protocol::messages::txn_markers::WriteTxnMarkersRequest;
use barnabas_protocol::private_apis::{
    BackupMessageRequest, ConsoleMessageRequest, PrivateResponse, RegistryMessageRequest,
    RestoreRecordsRequest, VoterMessageRequest,
};

macro_rules! apis {
    ($($request:ident $key:literal
       [$min:literal ..= $max:literal $(, listed from $advertised:literal)?]
       $roles:ident $($mode:ident)?; $($handler:path),+;)*) => {
        /// All APIs, sorted by key.
        pub static APIS: &[Api] = &[$(Api {
            key: $key,
            request_type: stringify!($request),
            min: $min,
            max: $max,
            advertised_min: advertised_min!($min $(, $advertised)?),
            pipelining: pipelining!($($mode)?),
            is_repeatable: is_repeatable!($($mode)?),
            is_flexible: |version| $request::header_version(version) >= 2,
            handlers: handlers!($request, $roles, $($handler),+),
            refuse: security::sasl::encode_refusal::<$request>,
        }),*];

        /// Returns what injected faults need of an API; `None` if the API is exempt from them.
        pub(super) fn client_api(key: i16) -> Option<ClientApi> {
            match key {
                $($key => of_clients!($request, $roles, $($handler),+),)*
                _ => None,
            }
        }

        /// Decodes bytes as a request and encodes its refusal; false if the bytes are no request.
        #[cfg(test)]
        pub(super) fn refuses(key: i16, bytes: &[u8], version: i16) -> bool {
            match key {
                $($key => tests::encodes_a_refusal::<$request>(bytes, version),)*
                _ => false,
            }
        }
    };
}

/// Assigns handlers to roles. Of two handlers, the first is that of the broker.
macro_rules! handlers {
    ($request:ident, Controller, $handler:path) => {
        Handlers {
            broker: None,
            controller: serve!($handler),
            is_forwarded: false,
        }
    };
    ($request:ident, $roles:ident, $($handler:path),+) => {
        Handlers {
            broker: serve!(on_broker!($request, $roles, $($handler),+)),
            controller: on_controller!($roles, $($handler),+),
            is_forwarded: is_forwarded!($roles),
        }
    };
}

macro_rules! on_broker {
    ($request:ident, Forwarded, $controller:path) => {
        forward::forward::<$request>
    };
    ($request:ident, $roles:ident, $handler:path $(, $controller:path)?) => {
        $handler
    };
}

macro_rules! on_controller {
    (Broker, $broker:path) => {
        None
    };
    ($roles:ident, $broker:path, $handler:path) => {
        serve!($handler)
    };
    ($roles:ident, $handler:path) => {
        serve!($handler)
    };
}

macro_rules! serve {
    ($handler:expr) => {
        Some(|context, call| Box::pin(serve::handle_request(context, call, $handler)))
    };
}

macro_rules! is_forwarded {
    (Forwarded) => {
        true
    };
    ($roles:ident) => {
        false
    };
}

/// Faults reach neither a login, which `net` performs, nor what only brokers send.
macro_rules! of_clients {
    (SaslAuthenticateRequest, $($rest:tt)+) => {
        None
    };
    (SaslHandshakeRequest, $($rest:tt)+) => {
        None
    };
    (RegistryMessageRequest, $($rest:tt)+) => {
        None
    };
    (BackupMessageRequest, $($rest:tt)+) => {
        None
    };
    (RestoreRecordsRequest, $($rest:tt)+) => {
        None
    };
    (ConsoleMessageRequest, $($rest:tt)+) => {
        None
    };
    (WriteTxnMarkersRequest, $($rest:tt)+) => {
        None
    };
    (InitializeShareGroupStateRequest, $($rest:tt)+) => {
        None
    };
    (ReadShareGroupStateRequest, $($rest:tt)+) => {
        None
    };
    (WriteShareGroupStateRequest, $($rest:tt)+) => {
        None
    };
    (DeleteShareGroupStateRequest, $($rest:tt)+) => {
        None
    };
    (ReadShareGroupStateSummaryRequest, $($rest:tt)+) => {
        None
    };
    ($request:ident, Controller, $handler:path) => {
        None
    };
    ($request:ident, $($rest:tt)+) => {
        Some(ClientApi {
            parts: <$request as Injectable>::PARTS,
            decode: |body, version| {
                faults::decode::<$request>(body, version, |context, request| {
                    Box::pin(on_broker!($request, $($rest)+)(context.into(), request))
                })
            },
        })
    };
}

macro_rules! advertised_min {
    ($min:literal) => {
        $min
    };
    ($min:literal, $advertised:literal) => {
        $advertised
    };
}

macro_rules! is_repeatable {
    (repeatable) => {
        true
    };
    ($($mode:ident)?) => {
        false
    };
}

macro_rules! pipelining {
    ($(repeatable)?) => {
        Pipelining::Never
    };
    (pipelined_if_small) => {
        Pipelining::IfSmall
    };
    (pipelined) => {
        Pipelining::Always
    };
}

// The APIs are sorted by key. ApiVersions reports Produce from version 0, because librdkafka infers
// other capabilities of a broker from the lowest version of Produce (KAFKA-18659).
apis! {
    // request                          key versions               roles; handlers
    ProduceRequest                       0 [3..=13, listed from 0] Broker pipelined; data::produce::produce;
    FetchRequest                         1 [4..=18]                Both pipelined_if_small; data::fetch::fetch, data::metadata_log::fetch;
    ListOffsetsRequest                   2 [1..=11]                Broker; data::list_offsets::list_offsets;
    MetadataRequest                      3 [0..=13]                Broker; data::metadata::metadata;
    OffsetCommitRequest                  8 [2..=10]                Broker; groups::offsets::commit;
    OffsetFetchRequest                   9 [1..=10]                Broker repeatable; groups::offset_fetch::fetch;
    FindCoordinatorRequest              10 [0..=6]                 Broker; groups::find_coordinator::find;
    JoinGroupRequest                    11 [0..=9]                 Broker; groups::classic::join;
    HeartbeatRequest                    12 [0..=4]                 Broker; groups::classic::heartbeat;
    LeaveGroupRequest                   13 [0..=5]                 Broker; groups::classic::leave;
    SyncGroupRequest                    14 [0..=5]                 Broker; groups::classic::sync;
    DescribeGroupsRequest               15 [0..=6]                 Broker repeatable; groups::classic::describe;
    ListGroupsRequest                   16 [0..=5]                 Broker repeatable; groups::classic::list;
    SaslHandshakeRequest                17 [0..=1]                 Both; security::sasl::handshake;
    ApiVersionsRequest                  18 [0..=5]                 Both; api_versions;
    CreateTopicsRequest                 19 [2..=7]                 Forwarded; forward::forward_timed::<CreateTopicsRequest>, admin::topics::create;
    DeleteTopicsRequest                 20 [1..=6]                 Forwarded; forward::forward_timed::<DeleteTopicsRequest>, admin::topics::delete;
    DeleteRecordsRequest                21 [0..=2]                 Broker; admin::records::delete;
    InitProducerIdRequest               22 [0..=5]                 Broker; transactions::producers::init_producer_id;
    OffsetForLeaderEpochRequest         23 [2..=4]                 Broker; data::list_offsets::offset_for_leader_epoch;
    AddPartitionsToTxnRequest           24 [0..=5]                 Broker; transactions::lifecycle::add_partitions;
    AddOffsetsToTxnRequest              25 [0..=4]                 Broker; transactions::lifecycle::add_offsets;
    EndTxnRequest                       26 [0..=5]                 Broker; transactions::lifecycle::end;
    WriteTxnMarkersRequest              27 [1..=2]                 Broker; transactions::lifecycle::write_markers;
    TxnOffsetCommitRequest              28 [0..=6]                 Broker; transactions::offsets::commit;
    DescribeAclsRequest                 29 [1..=3]                 Both; security::acls::describe;
    CreateAclsRequest                   30 [1..=3]                 Forwarded; security::acls::forward::<CreateAclsRequest>, security::acls::create;
    DeleteAclsRequest                   31 [1..=3]                 Forwarded; security::acls::forward::<DeleteAclsRequest>, security::acls::delete;
    DescribeConfigsRequest              32 [1..=4]                 Both; admin::configs::describe;
    AlterConfigsRequest                 33 [0..=2]                 Forwarded; admin::config_changes::forward_alter, admin::config_changes::alter;
    AlterReplicaLogDirsRequest          34 [1..=2]                 Broker; admin::log_dirs::alter;
    DescribeLogDirsRequest              35 [1..=5]                 Broker repeatable; admin::log_dirs::describe;
    SaslAuthenticateRequest             36 [0..=2]                 Both; security::sasl::authenticate;
    CreatePartitionsRequest             37 [0..=3]                 Forwarded; forward::forward_timed::<CreatePartitionsRequest>, admin::topics::create_partitions;
    CreateDelegationTokenRequest        38 [1..=3]                  Forwarded; security::tokens::forward_create, security::tokens::create;
    RenewDelegationTokenRequest         39 [1..=2]                  Forwarded; security::tokens::forward_renew, security::tokens::renew;
    ExpireDelegationTokenRequest        40 [1..=2]                  Forwarded; security::tokens::forward_expire, security::tokens::expire;
    DescribeDelegationTokenRequest      41 [1..=3]                  Both; security::tokens::describe;
    DeleteGroupsRequest                 42 [0..=3]                 Broker; groups::classic::delete;
    ElectLeadersRequest                 43 [0..=2]                 Forwarded; admin::elections::elect;
    IncrementalAlterConfigsRequest      44 [0..=1]                 Forwarded; admin::config_changes::forward_incremental_alter, admin::config_changes::incremental_alter;
    AlterPartitionReassignmentsRequest  45 [0..=1]                 Forwarded; admin::reassignments::alter;
    ListPartitionReassignmentsRequest   46 [0..=0]                 Forwarded; admin::reassignments::list;
    OffsetDeleteRequest                 47 [0..=0]                 Broker; groups::offsets::delete;
    DescribeClientQuotasRequest         48 [0..=1]                 Broker; security::client_quotas::describe;
    AlterClientQuotasRequest            49 [0..=1]                 Forwarded; security::client_quotas::alter;
    DescribeUserScramCredentialsRequest 50 [0..=0]                 Both; security::scram::describe;
    AlterUserScramCredentialsRequest    51 [0..=0]                  Forwarded; security::scram::alter;
    DescribeQuorumRequest               55 [0..=2]                 Forwarded; cluster::quorum::forward_describe_quorum, cluster::quorum::describe_quorum;
    AlterPartitionRequest               56 [2..=3]                 Controller; cluster::replica_changes::alter_partition;
    UpdateFeaturesRequest               57 [0..=2]                 Forwarded; cluster::quorum::update_features;
    EnvelopeRequest                     58 [0..=0]                 Controller; open_envelope;
    FetchSnapshotRequest                59 [0..=1]                 Controller; data::metadata_log::fetch_snapshot;
    DescribeClusterRequest              60 [0..=2]                 Both; data::metadata::describe_cluster;
    DescribeProducersRequest            61 [0..=0]                 Broker repeatable; transactions::producers::describe_producers;
    BrokerRegistrationRequest           62 [0..=4]                 Controller; cluster::registration::register_broker;
    BrokerHeartbeatRequest              63 [0..=2]                 Controller; cluster::registration::heartbeat;
    UnregisterBrokerRequest             64 [0..=0]                 Forwarded; cluster::quorum::unregister_broker;
    DescribeTransactionsRequest         65 [0..=0]                 Broker repeatable; transactions::listing::describe;
    ListTransactionsRequest             66 [0..=2]                 Broker repeatable; transactions::listing::list;
    AllocateProducerIdsRequest          67 [0..=0]                 Controller; transactions::producers::allocate_producer_ids;
    ConsumerGroupHeartbeatRequest       68 [0..=1]                 Broker; groups::consumer::heartbeat;
    ConsumerGroupDescribeRequest        69 [0..=1]                 Broker repeatable; groups::consumer::describe;
    ControllerRegistrationRequest       70 [0..=0]                 Controller; cluster::registration::register_controller;
    GetTelemetrySubscriptionsRequest    71 [0..=0]                 Broker; telemetry::get_subscriptions;
    PushTelemetryRequest                72 [0..=0]                 Broker; telemetry::push;
    AssignReplicasToDirsRequest         73 [0..=0]                 Controller; cluster::replica_changes::assign_to_dirs;
    ListConfigResourcesRequest          74 [0..=1]                 Broker; admin::configs::list_resources;
    DescribeTopicPartitionsRequest      75 [0..=0]                 Broker; data::metadata::describe_topic_partitions;
    ShareGroupHeartbeatRequest          76 [1..=1]                 Broker; groups::share::heartbeat;
    ShareGroupDescribeRequest           77 [1..=1]                 Broker repeatable; groups::share::describe;
    ShareFetchRequest                   78 [1..=2]                 Broker; data::share::fetch::share_fetch;
    ShareAcknowledgeRequest             79 [1..=2]                 Broker; data::share::acknowledge::share_acknowledge;
    AddRaftVoterRequest                 80 [0..=1]                 Forwarded; cluster::voters::forward_add_voter, cluster::voters::add_voter;
    RemoveRaftVoterRequest              81 [0..=0]                 Forwarded; cluster::voters::remove_voter;
    InitializeShareGroupStateRequest    83 [0..=0]                 Broker; groups::share_state::serve::<InitializeState>;
    ReadShareGroupStateRequest          84 [0..=0]                 Broker; groups::share_state::serve::<ReadState>;
    WriteShareGroupStateRequest         85 [0..=1]                 Broker; groups::share_state::serve::<WriteState>;
    DeleteShareGroupStateRequest        86 [0..=0]                 Broker; groups::share_state::serve::<DeleteState>;
    ReadShareGroupStateSummaryRequest   87 [0..=1]                 Broker; groups::share_state::serve::<ReadSummary>;
    StreamsGroupHeartbeatRequest        88 [0..=1]                 Broker; groups::streams::heartbeat;
    StreamsGroupDescribeRequest         89 [0..=1]                 Broker repeatable; groups::streams::describe;
    DescribeShareGroupOffsetsRequest    90 [0..=1]                 Broker repeatable; groups::share_offsets::describe;
    AlterShareGroupOffsetsRequest       91 [0..=0]                 Broker; groups::share_offsets::alter;
    DeleteShareGroupOffsetsRequest      92 [0..=0]                 Broker; groups::share_offsets::delete;
    StreamsGroupTopologyDescriptionUpdateRequest 93 [0..=0]        Broker; groups::streams::update_description;
    UnregisterControllerRequest         94 [0..=0]                 Forwarded; cluster::registration::unregister_controller;
    VoterMessageRequest              16962 [0..=0]                 Controller; data::metadata_log::voter_message;
    RegistryMessageRequest           16963 [0..=0]                 Broker; cluster::registry::registry_message;
    ConsoleMessageRequest            16964 [0..=0]                 Broker; console_message;
    BackupMessageRequest             16965 [0..=0]                 Broker; cluster::backup::backup_message;
    RestoreRecordsRequest            16966 [0..=0]                 Broker; cluster::backup::restore_records;
}

/// ApiVersions lists this table.
async fn api_versions(
    ctx: NodeContext,
    request: Arc<ApiVersionsRequest>,
) -> Result<Reply<ApiVersionsResponse>, Refusal> {
    versions::api_versions(APIS, &ctx, &request).map(Reply::from)
}

/// The task of a console may be a request of another API in this table.
async fn console_message(
    ctx: RequestContext,
    request: Arc<ConsoleMessageRequest>,
) -> Result<Reply<PrivateResponse>, Refusal> {
    console::console_message(APIS, ctx, &request).await
}

/// An Envelope contains a request of another API in this table.
async fn open_envelope(
    ctx: ControllerContext,
    request: Arc<EnvelopeRequest>,
) -> Result<Reply<EnvelopeResponse>, Refusal> {
    envelope::open(APIS, &ctx, &request).await.map(Reply::from)
}

#[cfg(test)]
pub(super) mod tests {
    use bytes::Bytes;
    use kafka_protocol::protocol::Decodable;

    use super::*;
    use crate::serve::Refuse;
    use barnabas_os::allocator::allocated_bytes;
    use barnabas_protocol::error::ErrorCode;
    use barnabas_protocol::layout;
    use barnabas_protocol::layout::testkit::random_body;
    use barnabas_protocol::response::EncodeResponse;

    #[test]
    fn apis_are_sorted_by_key() {
        assert!(APIS.is_sorted_by(|api, next| api.key < next.key));
    }

    /// Decodes a request and encodes its refusal; false if the bytes are no request.
    pub(super) fn encodes_a_refusal<R>(bytes: &[u8], version: i16) -> bool
    where
        R: Decodable + Refuse<Response: EncodeResponse>,
    {
        let mut bytes = Bytes::copy_from_slice(bytes);
        let Ok(request) = R::decode(&mut bytes, version) else {
            return false;
        };
        let refusal = Refusal::new(ErrorCode::InvalidRequest, "no");
        let encoded = request
            .refuse(version, &refusal)
            .encode_frame(7, version, u32::MAX);
        let name = std::any::type_name::<R>();
        assert!(encoded.is_ok(), "{name} v{version}: {:?}", encoded.err());
        true
    }

    fn for_each_sample(test: impl Fn(&Api, i16, Vec<u8>)) {
        for api in APIS
            .iter()
            .filter(|it| !barnabas_protocol::private_apis::is_private(it.key))
        {
            for version in api.min..=api.max {
                (0..30).for_each(|seed| test(api, version, random_body(api.key, version, seed)));
            }
        }
    }

    #[test]
    fn every_request_has_the_layout_of_its_decoder_and_an_encodable_refusal() {
        for_each_sample(|api, version, body| {
            let name = api.name();
            let mut body = Bytes::from(body);
            layout::check(api.key, version, &mut body, usize::MAX).unwrap();
            assert!(
                refuses(api.key, &body, version),
                "{name} v{version}: {body:?}"
            );
            let is_too_long = body
                .split_last()
                .is_some_and(|(_, rest)| refuses(api.key, rest, version));
            assert!(!is_too_long, "{name} v{version}: {body:?}");
        });
    }

    #[test]
    fn no_mutation_that_passes_the_check_makes_the_decoder_allocate_much() {
        for_each_sample(|api, version, body| {
            for (at, byte) in (0..body.len())
                .step_by(5)
                .zip([0x7f, 0xff, 3].into_iter().cycle())
            {
                let mut mutated = body.clone();
                mutated[at] = byte;
                let mut mutated = mutated.into();
                if layout::check(api.key, version, &mut mutated, 1 << 16).is_ok() {
                    let before = allocated_bytes();
                    refuses(api.key, &mutated, version);
                    assert!(
                        allocated_bytes() - before < 1 << 17,
                        "{} v{version}: {mutated:?}",
                        api.name()
                    );
                }
            }
        });
    }

    /// Pseudo-random bytes from 0 to 2. They often decode as requests, since they are short counts,
    /// short strings and nulls.
    pub(crate) fn small_bytes(seed: u64) -> Vec<u8> {
        const CHOICE: [u8; 8] = [0, 0, 0, 0, 1, 1, 2, 2];
        let mut state = seed;
        let next = || {
            // The linear congruential generator of Knuth's MMIX; only its upper bits are used.
            state = state
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1_442_695_040_888_963_407);
            CHOICE[usize::try_from(state >> 61).expect("below 8")]
        };
        std::iter::repeat_with(next).take(160).collect()
    }
}
