//! A request to each API with the permissions that Kafka needs for it, for `access_test`.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kafka_protocol::messages::alter_configs_request::AlterConfigsResource;
use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::alter_replica_log_dirs_request::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic,
};
use kafka_protocol::messages::alter_share_group_offsets_request::AlterShareGroupOffsetsRequestTopic;
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kafka_protocol::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_producers_request::TopicRequest as ProducersOfTopic;
use kafka_protocol::messages::describe_share_group_offsets_request::{
    DescribeShareGroupOffsetsRequestGroup, DescribeShareGroupOffsetsRequestTopic,
};
use kafka_protocol::messages::describe_topic_partitions_request::TopicRequest as DescribedTopic;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ReplicaState};
use kafka_protocol::messages::incremental_alter_configs_request::AlterConfigsResource as ChangedResource;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::offset_commit_request::OffsetCommitRequestTopic;
use kafka_protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};
use kafka_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::txn_offset_commit_request::TxnOffsetCommitRequestTopic;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::{Decodable, HeaderVersion, Request, StrBytes};

use super::table::all_apis;
use barnabas_api_common::definition::find_api;
use barnabas_base::{LeaderEpoch, TopicId};
use barnabas_coordinator::share_state::{
    DeleteState, InitializeState, ReadState, ReadSummary, SharePartitionKey, StateCall, WriteState,
};
use barnabas_protocol::error::ErrorCode::{
    self, ClusterAuthorizationFailed, DelegationTokenAuthorizationFailed, GroupAuthorizationFailed,
    TopicAuthorizationFailed, TransactionalIdAuthorizationFailed,
};
use barnabas_protocol::messages::broker_heartbeat::BrokerHeartbeatRequest;
use barnabas_protocol::messages::share_acknowledge::{
    AcknowledgePartition, AcknowledgeTopic, ShareAcknowledgeRequest,
};
use barnabas_protocol::messages::share_fetch::ShareFetchRequest;
use barnabas_protocol::messages::streams::{Subtopology, Topology};
use barnabas_protocol::messages::streams_describe::StreamsGroupDescribeRequest;
use barnabas_protocol::messages::streams_heartbeat::StreamsGroupHeartbeatRequest;
use barnabas_protocol::messages::txn_markers::{
    WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest,
};
use barnabas_protocol::private_apis::{
    BackupMessageRequest, ConsoleMessageRequest, RegistryMessageRequest, RestoreRecordsRequest,
    VoterMessageRequest,
};

pub(super) fn request_frame<R: Request>(request: &R, version: i16) -> Bytes {
    let mut frame = BytesMut::new();
    frame.put_i16(R::KEY);
    frame.put_i16(version);
    frame.put_i32(7);
    frame.put_i16(-1);
    if R::header_version(version) >= 2 {
        frame.put_u8(0);
    }
    request.encode(&mut frame, version).unwrap();
    frame.freeze()
}

pub(super) fn decode_response<R: Request>(mut frame: Bytes, version: i16) -> R::Response {
    let is_flexible = R::Response::header_version(version) >= 1;
    frame.advance(4 + 4 + usize::from(is_flexible));
    R::Response::decode(&mut frame, version).unwrap()
}

/// A request to one API, with the permissions that Kafka's handler needs for it.
pub(super) struct Case {
    pub(super) key: i16,
    pub(super) frame: fn() -> Bytes,
    /// Decodes a response of a version and formats it with its field names.
    pub(super) format_response: fn(Bytes, i16) -> String,
    pub(super) is_for_controller: bool,
    /// The permissions that the request needs together.
    pub(super) needed: &'static [&'static str],
    /// The errors for a client without any permission; none if the response only omits something.
    pub(super) refused_with: &'static [ErrorCode],
    /// Permissions that each suffice as well.
    pub(super) alternatives: &'static [&'static str],
}

macro_rules! cases {
    ($($request:ident: $create:expr;
       [$($needed:literal),+] => [$($code:ident),*] $(or [$($other:literal),+])?;)+) => {
        [$(Case {
            key: <$request as Request>::KEY,
            frame: || {
                let request: $request = $create;
                request_frame(&request, latest_version::<$request>())
            },
            format_response: |frame, version| {
                format!("{:?}", decode_response::<$request>(frame, version))
            },
            is_for_controller: false,
            needed: &[$($needed),+],
            refused_with: &[$($code),*],
            alternatives: &[$($($other),+)?],
        }),+]
    };
}

/// The first heartbeat of a member of the streams group `g`, which reads the topic `t`.
pub(super) fn streams_join() -> StreamsGroupHeartbeatRequest {
    let subtopology = Subtopology {
        source_topics: vec!["t".into()],
        ..Default::default()
    };
    StreamsGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: "m".into(),
        rebalance_timeout_ms: 1000,
        topology: Some(Topology {
            epoch: 0,
            subtopologies: vec![subtopology],
        }),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        ..Default::default()
    }
}

fn latest_version<R: Request>() -> i16 {
    find_api(all_apis(), R::KEY).unwrap().max
}

pub(super) fn text(text: &'static str) -> StrBytes {
    StrBytes::from_static_str(text)
}

pub(super) fn topic() -> TopicName {
    TopicName(text("t"))
}

/// The id of the topic `t` in the requests that Kafka refused.
pub(super) fn id_of_t() -> TopicId {
    TopicId("Fdnx9WPQT7S2b8edNgxTaA".parse().unwrap())
}

fn share_partition() -> SharePartitionKey {
    SharePartitionKey {
        group: "g".into(),
        topic_id: id_of_t(),
        partition: 0,
    }
}

fn group() -> GroupId {
    GroupId(text("g"))
}

pub(super) fn offset_commit() -> OffsetCommitRequest {
    let committed = OffsetCommitRequestTopic::default()
        .with_name(topic())
        .with_topic_id(id_of_t().into())
        .with_partitions(vec![Default::default()]);
    OffsetCommitRequest::default()
        .with_group_id(group())
        .with_topics(vec![committed])
}

/// Opens a share session with partition 0 of `t`, and asks for no records.
pub(super) fn share_fetch(member: &str) -> ShareFetchRequest {
    ShareFetchRequest {
        group_id: Some("g".into()),
        member_id: Some(member.into()),
        topics: vec![AcknowledgeTopic {
            topic_id: id_of_t(),
            partitions: vec![AcknowledgePartition::default()],
        }],
        ..Default::default()
    }
}

/// Creates the share group `s`.
pub(super) fn alter_share_offsets() -> AlterShareGroupOffsetsRequest {
    let altered = AlterShareGroupOffsetsRequestTopic::default()
        .with_topic_name(topic())
        .with_partitions(vec![Default::default()]);
    AlterShareGroupOffsetsRequest::default()
        .with_group_id(GroupId(text("s")))
        .with_topics(vec![altered])
}

fn describe_acls() -> DescribeAclsRequest {
    DescribeAclsRequest::default()
        .with_resource_type_filter(1)
        .with_pattern_type_filter(1)
        .with_operation(1)
        .with_permission_type(1)
}

const TOPIC_TYPE: i8 = 2;
const BROKER_TYPE: i8 = 4;
const LOGGER_TYPE: i8 = 8;
const GROUP_TYPE: i8 = 32;

pub(super) fn cases() -> impl IntoIterator<Item = Case> {
    cases! {
        ProduceRequest: ProduceRequest::default()
            .with_acks(1)
            .with_topic_data(vec![TopicProduceData::default()
                .with_topic_id(id_of_t().0.into())
                .with_partition_data(vec![PartitionProduceData::default()])]);
            ["WRITE topic t"] => [TopicAuthorizationFailed];
        FetchRequest: FetchRequest::default()
            .with_topics(vec![FetchTopic::default()
                .with_topic_id(id_of_t().0.into())
                .with_partitions(vec![FetchPartition::default()])]);
            ["READ topic t"] => [TopicAuthorizationFailed];
        ListOffsetsRequest: ListOffsetsRequest::default()
            .with_replica_id(BrokerId(-1))
            .with_topics(vec![ListOffsetsTopic::default()
                .with_name(topic())
                .with_partitions(vec![ListOffsetsPartition::default()])]);
            ["DESCRIBE topic t"] => [TopicAuthorizationFailed];
        MetadataRequest: MetadataRequest::default()
            .with_topics(Some(vec![MetadataRequestTopic::default().with_name(Some(topic()))]));
            ["DESCRIBE topic t"] => [TopicAuthorizationFailed];
        OffsetCommitRequest: offset_commit();
            ["READ group g", "READ topic t"] => [GroupAuthorizationFailed];
        OffsetFetchRequest: OffsetFetchRequest::default()
            .with_groups(vec![OffsetFetchRequestGroup::default()
                .with_group_id(group())
                .with_topics(Some(vec![OffsetFetchRequestTopics::default()
                    .with_name(topic())
                    .with_topic_id(id_of_t().into())
                    .with_partition_indexes(vec![0])]))]);
            ["DESCRIBE group g", "DESCRIBE topic t"] => [GroupAuthorizationFailed];
        FindCoordinatorRequest: FindCoordinatorRequest::default()
            .with_coordinator_keys(vec![text("g")]);
            ["DESCRIBE group g"] => [GroupAuthorizationFailed];
        JoinGroupRequest: JoinGroupRequest::default().with_group_id(group());
            ["READ group g"] => [GroupAuthorizationFailed];
        HeartbeatRequest: HeartbeatRequest::default().with_group_id(group());
            ["READ group g"] => [GroupAuthorizationFailed];
        LeaveGroupRequest: LeaveGroupRequest::default().with_group_id(group());
            ["READ group g"] => [GroupAuthorizationFailed];
        SyncGroupRequest: SyncGroupRequest::default()
            .with_group_id(group())
            .with_protocol_type(Some(text("consumer")))
            .with_protocol_name(Some(text("range")));
            ["READ group g"] => [GroupAuthorizationFailed];
        DescribeGroupsRequest: DescribeGroupsRequest::default().with_groups(vec![group()]);
            ["DESCRIBE group g"] => [GroupAuthorizationFailed];
        ListGroupsRequest: ListGroupsRequest::default();
            ["DESCRIBE group g"] => [] or ["DESCRIBE cluster"];
        CreateTopicsRequest: CreateTopicsRequest::default()
            .with_timeout_ms(1)
            .with_topics(vec![CreatableTopic::default().with_name(TopicName(text("new")))]);
            ["CREATE topic new"] => [TopicAuthorizationFailed] or ["CREATE cluster"];
        DeleteTopicsRequest: DeleteTopicsRequest::default()
            .with_timeout_ms(1)
            .with_topics(vec![DeleteTopicState::default().with_name(Some(topic()))]);
            ["DELETE topic t"] => [TopicAuthorizationFailed] or ["DELETE cluster"];
        DeleteRecordsRequest: DeleteRecordsRequest::default()
            .with_topics(vec![DeleteRecordsTopic::default()
                .with_name(topic())
                .with_partitions(vec![DeleteRecordsPartition::default()])]);
            ["DELETE topic t"] => [TopicAuthorizationFailed];
        InitProducerIdRequest: InitProducerIdRequest::default().with_transactional_id(None);
            ["IDEMPOTENT_WRITE cluster"] => [ClusterAuthorizationFailed] or ["WRITE topic *"];
        OffsetForLeaderEpochRequest: OffsetForLeaderEpochRequest::default()
            .with_topics(vec![OffsetForLeaderTopic::default()
                .with_topic(topic())
                .with_partitions(vec![OffsetForLeaderPartition::default()])]);
            ["DESCRIBE topic t"] => [TopicAuthorizationFailed] or ["CLUSTER_ACTION cluster"];
        DescribeAclsRequest: describe_acls();
            ["DESCRIBE cluster"] => [ClusterAuthorizationFailed];
        CreateAclsRequest: CreateAclsRequest::default()
            .with_creations(vec![AclCreation::default()
                .with_resource_type(TOPIC_TYPE)
                .with_resource_pattern_type(3)
                .with_operation(3)
                .with_permission_type(3)]);
            ["ALTER cluster"] => [ClusterAuthorizationFailed];
        DeleteAclsRequest: DeleteAclsRequest::default()
            .with_filters(vec![DeleteAclsFilter::default()
                .with_resource_type_filter(1)
                .with_pattern_type_filter(1)
                .with_operation(1)
                .with_permission_type(1)]);
            ["ALTER cluster"] => [ClusterAuthorizationFailed];
        DescribeConfigsRequest: DescribeConfigsRequest::default()
            .with_resources(vec![DescribeConfigsResource::default()
                .with_resource_type(TOPIC_TYPE)
                .with_resource_name(text("t"))]);
            ["DESCRIBE_CONFIGS topic t"] => [TopicAuthorizationFailed];
        AlterConfigsRequest: AlterConfigsRequest::default()
            .with_resources(vec![AlterConfigsResource::default()
                .with_resource_type(TOPIC_TYPE)
                .with_resource_name(text("t"))]);
            ["ALTER_CONFIGS topic t"] => [TopicAuthorizationFailed];
        AlterReplicaLogDirsRequest: AlterReplicaLogDirsRequest::default()
            .with_dirs(vec![AlterReplicaLogDir::default()
                .with_topics(vec![AlterReplicaLogDirTopic::default()
                    .with_name(topic())
                    .with_partitions(vec![0])])]);
            ["ALTER cluster"] => [ClusterAuthorizationFailed];
        DescribeLogDirsRequest: DescribeLogDirsRequest::default();
            ["DESCRIBE cluster"] => [ClusterAuthorizationFailed];
        CreatePartitionsRequest: CreatePartitionsRequest::default()
            .with_timeout_ms(1)
            .with_topics(vec![CreatePartitionsTopic::default().with_name(topic())]);
            ["ALTER topic t"] => [TopicAuthorizationFailed];
        CreateDelegationTokenRequest: CreateDelegationTokenRequest::default()
            .with_owner_principal_type(Some(text("User")))
            .with_owner_principal_name(Some(text("bob")));
            ["CREATE_TOKENS user User:bob"] => [DelegationTokenAuthorizationFailed];
        DescribeDelegationTokenRequest: DescribeDelegationTokenRequest::default().with_owners(None);
            ["DESCRIBE delegation token k"] => [] or ["DESCRIBE_TOKENS user User:bob"];
        DeleteGroupsRequest: DeleteGroupsRequest::default().with_groups_names(vec![group()]);
            ["DELETE group g"] => [GroupAuthorizationFailed];
        ElectLeadersRequest: ElectLeadersRequest::default().with_timeout_ms(1);
            ["ALTER cluster"] => [ClusterAuthorizationFailed];
        IncrementalAlterConfigsRequest: IncrementalAlterConfigsRequest::default()
            .with_resources(vec![ChangedResource::default()
                .with_resource_type(TOPIC_TYPE)
                .with_resource_name(text("t"))]);
            ["ALTER_CONFIGS topic t"] => [TopicAuthorizationFailed];
        AlterPartitionReassignmentsRequest: AlterPartitionReassignmentsRequest::default()
            .with_timeout_ms(1)
            .with_topics(vec![ReassignableTopic::default()
                .with_name(topic())
                .with_partitions(vec![ReassignablePartition::default()])]);
            ["ALTER cluster"] => [ClusterAuthorizationFailed];
        ListPartitionReassignmentsRequest: ListPartitionReassignmentsRequest::default();
            ["DESCRIBE cluster"] => [ClusterAuthorizationFailed];
        OffsetDeleteRequest: OffsetDeleteRequest::default()
            .with_group_id(group())
            .with_topics(vec![OffsetDeleteRequestTopic::default()
                .with_name(topic())
                .with_partitions(vec![OffsetDeleteRequestPartition::default()])]);
            ["DELETE group g", "READ topic t"] => [GroupAuthorizationFailed];
        DescribeClientQuotasRequest: DescribeClientQuotasRequest::default();
            ["DESCRIBE_CONFIGS cluster"] => [ClusterAuthorizationFailed];
        AlterClientQuotasRequest: AlterClientQuotasRequest::default()
            .with_entries(vec![Default::default()]);
            ["ALTER_CONFIGS cluster"] => [ClusterAuthorizationFailed];
        DescribeUserScramCredentialsRequest: DescribeUserScramCredentialsRequest::default();
            ["DESCRIBE cluster"] => [ClusterAuthorizationFailed];
        AlterUserScramCredentialsRequest: AlterUserScramCredentialsRequest::default()
            .with_deletions(vec![Default::default()]);
            ["ALTER cluster"] => [ClusterAuthorizationFailed];
        DescribeQuorumRequest: DescribeQuorumRequest::default();
            ["DESCRIBE cluster"] => [ClusterAuthorizationFailed];
        UpdateFeaturesRequest: UpdateFeaturesRequest::default();
            ["ALTER cluster"] => [ClusterAuthorizationFailed];
        DescribeClusterRequest: DescribeClusterRequest::default()
            .with_endpoint_type(1)
            .with_include_cluster_authorized_operations(true);
            ["DESCRIBE cluster"] => [];
        DescribeProducersRequest: DescribeProducersRequest::default()
            .with_topics(vec![ProducersOfTopic::default()
                .with_name(topic())
                .with_partition_indexes(vec![0])]);
            ["READ topic t"] => [TopicAuthorizationFailed];
        UnregisterControllerRequest: UnregisterControllerRequest::default();
            ["ALTER cluster"] => [ClusterAuthorizationFailed];
        UnregisterBrokerRequest: UnregisterBrokerRequest::default();
            ["ALTER cluster"] => [ClusterAuthorizationFailed];
        AddRaftVoterRequest: AddRaftVoterRequest::default();
            ["ALTER cluster"] => [ClusterAuthorizationFailed];
        RemoveRaftVoterRequest: RemoveRaftVoterRequest::default();
            ["ALTER cluster"] => [ClusterAuthorizationFailed];
        AllocateProducerIdsRequest: AllocateProducerIdsRequest::default();
            ["CLUSTER_ACTION cluster"] => [ClusterAuthorizationFailed];
        AlterPartitionRequest: AlterPartitionRequest::default();
            ["CLUSTER_ACTION cluster"] => [ClusterAuthorizationFailed];
        AssignReplicasToDirsRequest: AssignReplicasToDirsRequest::default();
            ["CLUSTER_ACTION cluster"] => [ClusterAuthorizationFailed];
        BrokerHeartbeatRequest: BrokerHeartbeatRequest::default();
            ["CLUSTER_ACTION cluster"] => [ClusterAuthorizationFailed];
        BrokerRegistrationRequest: BrokerRegistrationRequest::default();
            ["CLUSTER_ACTION cluster"] => [ClusterAuthorizationFailed];
        ControllerRegistrationRequest: ControllerRegistrationRequest::default();
            ["CLUSTER_ACTION cluster"] => [ClusterAuthorizationFailed];
        FetchSnapshotRequest: FetchSnapshotRequest::default();
            ["CLUSTER_ACTION cluster"] => [ClusterAuthorizationFailed];
        EnvelopeRequest: EnvelopeRequest::default();
            ["CLUSTER_ACTION cluster"] => [ClusterAuthorizationFailed];
        RegistryMessageRequest: RegistryMessageRequest::default();
            ["CLUSTER_ACTION cluster"] => [ClusterAuthorizationFailed];
        BackupMessageRequest: BackupMessageRequest::default();
            ["CLUSTER_ACTION cluster"] => [ClusterAuthorizationFailed];
        RestoreRecordsRequest: RestoreRecordsRequest::default();
            ["CLUSTER_ACTION cluster"] => [ClusterAuthorizationFailed];
        ConsoleMessageRequest: ConsoleMessageRequest::default();
            ["CLUSTER_ACTION cluster", "ALTER cluster"] => [ClusterAuthorizationFailed];
        VoterMessageRequest: VoterMessageRequest::default();
            ["CLUSTER_ACTION cluster"] => [ClusterAuthorizationFailed];
        AddPartitionsToTxnRequest: AddPartitionsToTxnRequest::default();
            ["CLUSTER_ACTION cluster"] => [ClusterAuthorizationFailed];
        AddOffsetsToTxnRequest: AddOffsetsToTxnRequest::default()
            .with_transactional_id(text("x").into())
            .with_group_id(group());
            ["WRITE transactional id x", "READ group g"] => [TransactionalIdAuthorizationFailed];
        EndTxnRequest: EndTxnRequest::default().with_transactional_id(text("x").into());
            ["WRITE transactional id x"] => [TransactionalIdAuthorizationFailed];
        WriteTxnMarkersRequest: WriteTxnMarkersRequest { inquiry: Default::default(), markers: vec![WritableTxnMarker {
                topics: vec![WritableTxnMarkerTopic { name: "t".into(), partition_indexes: vec![0] }],
                ..Default::default() }] };
            ["CLUSTER_ACTION cluster"] => [ClusterAuthorizationFailed] or ["ALTER cluster"];
        InitializeShareGroupStateRequest: InitializeState::to_message(&[InitializeState {
                key: share_partition(), state_epoch: 1, start_offset: 0 }]);
            ["CLUSTER_ACTION cluster"] => [ClusterAuthorizationFailed];
        ReadShareGroupStateRequest: ReadState::to_message(&[ReadState {
                lost_tails: Vec::new(),
                key: share_partition(), leader_epoch: LeaderEpoch(0) }]);
            ["CLUSTER_ACTION cluster"] => [ClusterAuthorizationFailed];
        WriteShareGroupStateRequest: WriteState::to_message(&[WriteState {
                key: share_partition(), state_epoch: 1, leader_epoch: LeaderEpoch(0), start_offset: 0,
                delivery_complete_count: 0, batches: Vec::new() }]);
            ["CLUSTER_ACTION cluster"] => [ClusterAuthorizationFailed];
        DeleteShareGroupStateRequest: DeleteState::to_message(&[DeleteState(share_partition())]);
            ["CLUSTER_ACTION cluster"] => [ClusterAuthorizationFailed];
        ReadShareGroupStateSummaryRequest: ReadSummary::to_message(&[ReadSummary(share_partition())]);
            ["CLUSTER_ACTION cluster"] => [ClusterAuthorizationFailed];
        TxnOffsetCommitRequest: TxnOffsetCommitRequest::default()
            .with_transactional_id(text("x").into())
            .with_group_id(group())
            .with_topics(vec![TxnOffsetCommitRequestTopic::default()
                .with_name(topic())
                .with_topic_id(id_of_t().into())
                .with_partitions(vec![Default::default()])]);
            ["WRITE transactional id x", "READ group g", "READ topic t"] => [TransactionalIdAuthorizationFailed];
        DescribeTransactionsRequest: DescribeTransactionsRequest::default()
            .with_transactional_ids(vec![text("x").into()]);
            ["DESCRIBE transactional id x"] => [TransactionalIdAuthorizationFailed];
        ListTransactionsRequest: ListTransactionsRequest::default();
            ["DESCRIBE transactional id x"] => [];
        ConsumerGroupHeartbeatRequest: ConsumerGroupHeartbeatRequest::default()
            .with_group_id(group())
            .with_subscribed_topic_names(Some(vec![topic()]));
            ["READ group g", "DESCRIBE topic t"] => [GroupAuthorizationFailed];
        ConsumerGroupDescribeRequest: ConsumerGroupDescribeRequest::default()
            .with_group_ids(vec![group()]);
            ["DESCRIBE group g"] => [GroupAuthorizationFailed];
        ShareFetchRequest: share_fetch("fetcher");
            ["READ group g", "READ topic t"] => [GroupAuthorizationFailed];
        ShareAcknowledgeRequest: ShareAcknowledgeRequest {
                group_id: Some("g".into()), member_id: Some("acknowledger".into()),
                share_session_epoch: -1, is_renew_ack: false, topics: share_fetch("").topics };
            ["READ group g", "READ topic t"] => [GroupAuthorizationFailed];
        ShareGroupHeartbeatRequest: ShareGroupHeartbeatRequest::default()
            .with_group_id(group())
            .with_member_id(text("m"))
            .with_subscribed_topic_names(Some(vec![topic()]));
            ["READ group g", "DESCRIBE topic t"] => [GroupAuthorizationFailed];
        ShareGroupDescribeRequest: ShareGroupDescribeRequest::default()
            .with_group_ids(vec![group()]);
            ["DESCRIBE group g"] => [GroupAuthorizationFailed];
        StreamsGroupHeartbeatRequest: streams_join();
            ["READ group g", "DESCRIBE topic t"] => [GroupAuthorizationFailed];
        StreamsGroupDescribeRequest: StreamsGroupDescribeRequest {
                group_ids: vec!["g".into()],
                ..Default::default()
            };
            ["DESCRIBE group g"] => [GroupAuthorizationFailed];
        StreamsGroupTopologyDescriptionUpdateRequest: StreamsGroupTopologyDescriptionUpdateRequest::default()
            .with_group_id(group());
            ["READ group g"] => [GroupAuthorizationFailed];
        DescribeShareGroupOffsetsRequest: DescribeShareGroupOffsetsRequest::default()
            .with_groups(vec![DescribeShareGroupOffsetsRequestGroup::default()
                .with_group_id(group())
                .with_topics(Some(vec![DescribeShareGroupOffsetsRequestTopic::default()
                    .with_topic_name(topic())
                    .with_partitions(vec![0])]))]);
            ["DESCRIBE group g", "DESCRIBE topic t"] => [GroupAuthorizationFailed];
        AlterShareGroupOffsetsRequest: alter_share_offsets();
            ["READ group s", "READ topic t"] => [GroupAuthorizationFailed];
        DeleteShareGroupOffsetsRequest: DeleteShareGroupOffsetsRequest::default()
            .with_group_id(GroupId(text("s")))
            .with_topics(vec![DeleteShareGroupOffsetsRequestTopic::default().with_topic_name(topic())]);
            ["DELETE group s", "READ topic t"] => [GroupAuthorizationFailed];
        ListConfigResourcesRequest: ListConfigResourcesRequest::default();
            ["DESCRIBE_CONFIGS cluster"] => [ClusterAuthorizationFailed];
        DescribeTopicPartitionsRequest: DescribeTopicPartitionsRequest::default()
            .with_topics(vec![DescribedTopic::default().with_name(topic())])
            .with_response_partition_limit(1);
            ["DESCRIBE topic t"] => [TopicAuthorizationFailed];
    }
}

/// The requests that take another way through their API, or need another permission there.
pub(super) fn further_cases() -> impl Iterator<Item = Case> {
    let on_broker = cases! {
        FetchRequest: FetchRequest::default()
            .with_replica_state(ReplicaState::default().with_replica_id(BrokerId(2)))
            .with_topics(vec![FetchTopic::default()
                .with_topic_id(id_of_t().0.into())
                .with_partitions(vec![FetchPartition::default()])]);
            ["CLUSTER_ACTION cluster"] => [TopicAuthorizationFailed];
        InitProducerIdRequest: InitProducerIdRequest::default()
            .with_transactional_id(Some(text("x").into()));
            ["WRITE transactional id x"] => [TransactionalIdAuthorizationFailed];
        FindCoordinatorRequest: FindCoordinatorRequest::default()
            .with_key_type(1)
            .with_coordinator_keys(vec![text("x")]);
            ["DESCRIBE transactional id x"] => [TransactionalIdAuthorizationFailed];
        DescribeConfigsRequest: describe_configs(BROKER_TYPE, "1");
            ["DESCRIBE_CONFIGS cluster"] => [ClusterAuthorizationFailed];
        DescribeConfigsRequest: describe_configs(GROUP_TYPE, "g");
            ["DESCRIBE_CONFIGS group g"] => [GroupAuthorizationFailed];
        IncrementalAlterConfigsRequest: change_configs(BROKER_TYPE, "");
            ["ALTER_CONFIGS cluster"] => [ClusterAuthorizationFailed];
        IncrementalAlterConfigsRequest: change_configs(GROUP_TYPE, "g");
            ["ALTER_CONFIGS group g"] => [GroupAuthorizationFailed];
        IncrementalAlterConfigsRequest: change_configs(LOGGER_TYPE, "1");
            ["ALTER_CONFIGS cluster"] => [ClusterAuthorizationFailed];
    };
    let on_controller = cases! {
        FetchRequest: FetchRequest::default();
            ["CLUSTER_ACTION cluster"] => [ClusterAuthorizationFailed];
        DescribeAclsRequest: describe_acls();
            ["DESCRIBE cluster"] => [ClusterAuthorizationFailed];
        DescribeConfigsRequest: describe_configs(BROKER_TYPE, "1");
            ["DESCRIBE_CONFIGS cluster"] => [ClusterAuthorizationFailed];
        DescribeClusterRequest: DescribeClusterRequest::default().with_endpoint_type(2);
            ["ALTER cluster"] => [ClusterAuthorizationFailed];
    };
    let on_controller = on_controller.map(|case| Case {
        is_for_controller: true,
        ..case
    });
    on_broker.into_iter().chain(on_controller)
}

fn describe_configs(kind: i8, name: &'static str) -> DescribeConfigsRequest {
    let resource = DescribeConfigsResource::default().with_resource_type(kind);
    DescribeConfigsRequest::default().with_resources(vec![resource.with_resource_name(text(name))])
}

fn change_configs(kind: i8, name: &'static str) -> IncrementalAlterConfigsRequest {
    let resource = ChangedResource::default().with_resource_type(kind);
    let resources = vec![resource.with_resource_name(text(name))];
    IncrementalAlterConfigsRequest::default().with_resources(resources)
}
