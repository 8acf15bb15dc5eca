//! Every handler needs exactly the permissions of Kafka's, and refuses requests as Kafka does.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kafka_protocol::messages::alter_configs_request::AlterConfigsResource;
use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::alter_replica_log_dirs_request::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic,
};
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_producers_request::TopicRequest as ProducersOfTopic;
use kafka_protocol::messages::describe_topic_partitions_request::TopicRequest as DescribedTopic;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ReplicaState};
use kafka_protocol::messages::incremental_alter_configs_request::AlterConfigsResource as ChangedResource;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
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
use kafka_protocol::messages::*;
use kafka_protocol::protocol::{Decodable, HeaderVersion, Request, StrBytes};
use tokio::sync::watch;

use super::context::{BrokerServices, NodeServices};
use super::controller::{ActiveController, ControllerServices};
use super::definition::find_api;
use super::state::client_metrics::ClientMetrics;
use super::state::fetch_session::FetchSessionCache;
use super::table::APIS;
use super::{ApiDispatcher, LocalDispatcher};
use crate::base::{DirectoryId, TopicId, Uuid};
use crate::client::{ControllerRoute, NodeConnector};
use crate::controller::Controller;
use crate::controller::testkit::test_settings;
use crate::coordinator::testkit::{NODE_ID, TestGroupNode, new_topic_records, topic_id};
use crate::coordinator::txn::requests::InitProducer;
use crate::machine::{Now, driver};
use crate::metadata::image::features::GROUP_VERSION;
use crate::metadata::image::quotas::quota_record;
use crate::metadata::record::tests::decode_hex;
use crate::metadata::record::{DelegationTokenRecord, FeatureLevelRecord, Record};
use crate::net::{EncodedReply, Service};
use crate::os::clock;
use crate::os::disk::{Disk, TempDir};
use crate::os::tasks::Tasks;
use crate::protocol::chunk::Chunk;
use crate::protocol::error::ErrorCode::{
    self, ClusterAuthorizationFailed, DelegationTokenAuthorizationFailed, GroupAuthorizationFailed,
    TopicAuthorizationFailed, TransactionalIdAuthorizationFailed,
};
use crate::protocol::voter::VoterMessageRequest;
use crate::quorum::{self, PublishedImage, Quorum};
use crate::security::acl::{Acl, AclIndex, CLUSTER_NAME, Operation};
use crate::security::authorizer::Authorizer;
use crate::security::principal::Principal;
use crate::security::quota::clients::ClientRates;
use crate::security::session::{ListenerKind, ReadPause, Session};

/// The APIs whose handlers ask for no permission in Kafka either, with the reason.
const ASK_NOTHING: &[(&str, &str)] = &[
    ("SaslHandshakeRequest", "clients send it to authenticate"),
    (
        "ApiVersionsRequest",
        "clients send it before they authenticate",
    ),
    ("SaslAuthenticateRequest", "clients send it to authenticate"),
    ("RenewDelegationTokenRequest", "a token names its renewers"),
    ("ExpireDelegationTokenRequest", "a token names its renewers"),
    (
        "GetTelemetrySubscriptionsRequest",
        "subscriptions select their clients",
    ),
    ("PushTelemetryRequest", "subscriptions select their clients"),
];

/// The ACL for a permission of the client, such as `READ topic t` or `ALTER cluster`.
fn acl(permission: &str, text: &str) -> Acl {
    let (operation, resource) = text.split_once(' ').unwrap();
    let (kind, name) = resource
        .rsplit_once(' ')
        .unwrap_or((resource, CLUSTER_NAME));
    let kind = kind.replace(' ', "_").to_uppercase();
    Acl::parse(&format!(
        "{permission} User:ANONYMOUS 127.0.0.1 {operation} {kind} LITERAL {name}"
    ))
}

/// The ACLs that allow all operations on all resources.
const EVERYTHING: &[&str] = &[
    "ALL topic *",
    "ALL group *",
    "ALL cluster",
    "ALL transactional id *",
    "ALL delegation token *",
    "ALL user *",
];

/// A broker with the topics `t` and `u`, the group `g`, the transactional id `x` and the delegation
/// token `k` of another user, and its controller.
struct TestBroker {
    metadata: watch::Sender<PublishedImage>,
    dispatcher: ApiDispatcher,
    session: Arc<Session>,
    controller: ApiDispatcher,
    _parts: (TestGroupNode, Quorum, TempDir),
}

impl TestBroker {
    /// Starts a broker whose clients may do only what `allowed` lists.
    async fn new(allowed: &[&'static str]) -> Self {
        let broker = Self::with(Some(Arc::default()), Vec::new()).await;
        broker.set_acls(EVERYTHING, &[]);
        let committed = broker.send(&offset_commit()).await;
        assert_eq!(committed.topics[0].partitions[0].error_code, 0);
        broker.set_acls(allowed, &[]);
        broker
    }

    async fn with(authorizer: Option<Arc<Authorizer>>, quotas: Vec<Record>) -> Self {
        let mut node = TestGroupNode::start(&[("delegation.token.secret.key", "secret")]);
        let level = FeatureLevelRecord {
            name: GROUP_VERSION.into(),
            feature_level: 1,
        };
        let token = DelegationTokenRecord {
            owner: "User:bob".into(),
            requester: "User:eve".into(),
            token_id: "k".into(),
            ..Default::default()
        };
        let mut records = vec![level.into(), token.into()];
        records.extend(quotas);
        records.extend(new_topic_records("t", id_of_t(), 1));
        records.extend(new_topic_records("u", topic_id(2), 1));
        records.extend(new_topic_records("__transaction_state", topic_id(3), 1));
        let (image, changes) = node.apply_metadata(&records);
        node.replicas.apply_metadata_changes(&image, &changes);
        let transactions = node.new_txn_coordinator();
        let init = InitProducer {
            transactional_id: "x".into(),
            timeout_ms: 1000,
            current: None,
            unused_id: Some(crate::base::ProducerId(7)),
        };
        transactions.send("x", init).await.unwrap().unwrap();
        let metadata = watch::Sender::new(PublishedImage {
            image,
            end_offset: i64::MAX,
        });
        let dir = TempDir::new();
        let settings =
            quorum::Settings::single_voter(NODE_ID, DirectoryId(Uuid::ONE), dir.path().into());
        let quorum = Quorum::start(settings, Disk, &Tasks::new(), None)
            .await
            .unwrap();
        let common = Arc::new(NodeServices {
            membership: crate::config::Membership::Alone,
            node_id: NODE_ID,
            cluster_id: "test".into(),
            incarnation_id: Uuid::ONE,
            options: node.options.clone(),
            tls: Default::default(),
            listeners_without_host: Vec::new(),
            metadata: metadata.subscribe(),
            quorum: quorum.clone(),
            shutdown: Tasks::new(),
            authorizer,
            request_stats: None,
            client_rates: ClientRates::new(node.options.startup_config()),
        });
        let controller = Arc::new(ControllerServices {
            node: common.clone(),
            active: start_controller(&quorum).await,
            applied: common.metadata.clone(),
        });
        let route = ControllerRoute {
            node_id: NODE_ID,
            location: quorum.location(),
            connector: NodeConnector::new("CONTROLLER", None),
            local: Some(Arc::new(LocalDispatcher::new(
                controller.clone(),
                "CONTROLLER",
            ))),
        };
        let services = BrokerServices {
            node: common,
            broker_epoch: 0,
            controller: route.channel(),
            replicas: node.replicas.clone(),
            groups: node.groups.clone(),
            transactions,
            producer_ids: Default::default(),
            fetch_sessions: FetchSessionCache::new(10),
            reachability: Default::default(),
            creation_failures: Default::default(),
            client_metrics: ClientMetrics::new(metadata.subscribe(), false, 0),
        };
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, 9092));
        Self {
            metadata,
            dispatcher: ApiDispatcher::Broker(Arc::new(services)),
            controller: ApiDispatcher::Controller(controller),
            session: Arc::new(Session {
                // Requests for delegation tokens need a listener with authentication.
                listener: "SASL_PLAINTEXT".into(),
                kind: ListenerKind::Broker,
                peer: address,
                local: address,
                principal: Principal::ANONYMOUS,
                election_waits: Default::default(),
                read_pause: ReadPause::default(),
                end: Default::default(),
                watches_exit: Default::default(),
                traffic: Default::default(),
                software: Default::default(),
            }),
            _parts: (node, quorum, dir),
        }
    }

    /// Sends a request in the latest version that this broker supports.
    async fn send<R: Request>(&self, request: &R) -> R::Response {
        let api = find_api(APIS, R::KEY).unwrap();
        self.send_version(request, api.max).await
    }

    async fn send_version<R: Request>(&self, request: &R, version: i16) -> R::Response {
        let frame = request_frame(request, version);
        let response = self.call(frame).await.expect("a response");
        decode_response::<R>(response, version)
    }

    /// Returns the frame of the response; `None` if the connection is closed or gets none.
    async fn call(&self, frame: Bytes) -> Option<Bytes> {
        let api = find_api(APIS, frame.clone().get_i16()).unwrap();
        let dispatcher = match api.handlers.broker {
            Some(_) => &self.dispatcher,
            None => &self.controller,
        };
        self.call_on(dispatcher, frame).await
    }

    async fn call_on(&self, dispatcher: &ApiDispatcher, frame: Bytes) -> Option<Bytes> {
        let chunks = match dispatcher.call(&self.session, frame).await {
            Ok(EncodedReply::Now(chunks)) => chunks,
            Ok(EncodedReply::Pending { response, .. }) => response.await.ok()?,
            Ok(EncodedReply::NoResponse) | Err(_) => return None,
        };
        let mut frame = BytesMut::new();
        for chunk in chunks {
            match chunk {
                Chunk::Bytes(bytes) => frame.extend_from_slice(&bytes),
                Chunk::File(_) => panic!("no topic of this broker has records"),
            }
        }
        Some(frame.freeze())
    }

    /// Replaces all ACLs.
    fn set_acls(&self, allowed: &[&str], denied: &[&str]) {
        let allowed = allowed.iter().map(|text| acl("ALLOW", text));
        let denied = denied.iter().map(|text| acl("DENY", text));
        let mut acls = AclIndex::default();
        for (number, acl) in (0u128..).zip(allowed.chain(denied)) {
            acls.insert(Uuid(number.to_be_bytes()), acl);
        }
        let replace = |it: &mut PublishedImage| Arc::make_mut(&mut it.image).acls = acls;
        self.metadata.send_modify(replace);
    }

    /// Sends the request of a case, and returns the response as text.
    async fn respond_to(&self, case: &Case) -> String {
        let api = find_api(APIS, case.key).unwrap();
        let dispatcher = match api.handlers.broker.is_none() || case.is_for_controller {
            true => &self.controller,
            false => &self.dispatcher,
        };
        let response = self.call_on(dispatcher, (case.frame)()).await;
        (case.format_response)(response.expect("a response"), api.max)
    }
}

/// Starts a controller whose cluster has no brokers and no topics.
async fn start_controller(quorum: &Quorum) -> ActiveController {
    let epoch = quorum
        .leadership()
        .wait_for(|it| it.leader.is_some())
        .await
        .unwrap()
        .epoch;
    let (journal, image) = quorum.open_journal(epoch).unwrap();
    let now = Now {
        instant: clock::now(),
        wall_ms: 0,
        end_offset: 1,
    };
    let machine = Controller::new((*image).clone(), 0, test_settings(), now);
    let handle = driver::spawn(
        &Tasks::new(),
        "controller",
        Default::default(),
        machine,
        journal,
        |_, _: &_| {},
    );
    ActiveController::new(watch::channel(Some(handle)).1)
}

fn request_frame<R: Request>(request: &R, version: i16) -> Bytes {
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

fn decode_response<R: Request>(mut frame: Bytes, version: i16) -> R::Response {
    let is_flexible = R::Response::header_version(version) >= 1;
    frame.advance(4 + 4 + usize::from(is_flexible));
    R::Response::decode(&mut frame, version).unwrap()
}

/// The errors in all fields for error codes, without repetitions.
fn error_codes(response: &str) -> Vec<i16> {
    let fields = response.split("error_code: ").skip(1);
    let number = |field: &str| field.split([',', ' ', '}']).next().unwrap().parse();
    let mut codes: Vec<i16> = fields.map(|field| number(field).unwrap()).collect();
    codes.retain(|code| *code != 0);
    codes.dedup();
    codes
}

/// A request to one API, with the permissions that Kafka's handler needs for it.
struct Case {
    key: i16,
    frame: fn() -> Bytes,
    /// Decodes a response of a version and formats it with its field names.
    format_response: fn(Bytes, i16) -> String,
    is_for_controller: bool,
    /// The permissions that the request needs together.
    needed: &'static [&'static str],
    /// The errors for a client without any permission; none if the response only omits something.
    refused_with: &'static [ErrorCode],
    /// Permissions that each suffice as well.
    alternatives: &'static [&'static str],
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

fn latest_version<R: Request>() -> i16 {
    find_api(APIS, R::KEY).unwrap().max
}

fn text(text: &'static str) -> StrBytes {
    StrBytes::from_static_str(text)
}

fn topic() -> TopicName {
    TopicName(text("t"))
}

/// The id of the topic `t` in the requests that Kafka refused.
fn id_of_t() -> TopicId {
    TopicId("Fdnx9WPQT7S2b8edNgxTaA".parse().unwrap())
}

fn group() -> GroupId {
    GroupId(text("g"))
}

fn offset_commit() -> OffsetCommitRequest {
    let committed = OffsetCommitRequestTopic::default()
        .with_name(topic())
        .with_partitions(vec![OffsetCommitRequestPartition::default()]);
    OffsetCommitRequest::default()
        .with_group_id(group())
        .with_topics(vec![committed])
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

fn cases() -> impl IntoIterator<Item = Case> {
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
        UnregisterBrokerRequest: UnregisterBrokerRequest::default();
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
        WriteTxnMarkersRequest: WriteTxnMarkersRequest::default()
            .with_markers(vec![write_txn_markers_request::WritableTxnMarker::default()
                .with_topics(vec![write_txn_markers_request::WritableTxnMarkerTopic::default()
                    .with_name(topic())
                    .with_partition_indexes(vec![0])])]);
            ["CLUSTER_ACTION cluster"] => [ClusterAuthorizationFailed] or ["ALTER cluster"];
        TxnOffsetCommitRequest: TxnOffsetCommitRequest::default()
            .with_transactional_id(text("x").into())
            .with_group_id(group())
            .with_topics(vec![txn_offset_commit_request::TxnOffsetCommitRequestTopic::default()
                .with_name(topic())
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
        ListConfigResourcesRequest: ListConfigResourcesRequest::default();
            ["DESCRIBE_CONFIGS cluster"] => [ClusterAuthorizationFailed];
        DescribeTopicPartitionsRequest: DescribeTopicPartitionsRequest::default()
            .with_topics(vec![DescribedTopic::default().with_name(topic())])
            .with_response_partition_limit(1);
            ["DESCRIBE topic t"] => [TopicAuthorizationFailed];
    }
}

/// The requests that take another way through their API, or need another permission there.
fn further_cases() -> impl Iterator<Item = Case> {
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

#[test]
fn every_api_has_a_case() {
    let keys: Vec<i16> = cases().into_iter().map(|case| case.key).collect();
    for api in APIS {
        let mut exempt = ASK_NOTHING.iter().map(|(name, _)| *name);
        assert!(
            keys.contains(&api.key) || exempt.any(|name| name == api.request_type),
            "{}: add a request and the permissions that it needs",
            api.name()
        );
    }
}

fn has_authorization_error(response: &str) -> bool {
    let is_authorization = |code| {
        let name = ErrorCode::from_code(code).unwrap().name();
        name.ends_with("_AUTHORIZATION_FAILED")
    };
    error_codes(response).into_iter().any(is_authorization)
}

#[tokio::test]
async fn every_api_is_denied_without_its_permissions_and_served_with_exactly_these() {
    for case in cases().into_iter().chain(further_cases()) {
        let name = find_api(APIS, case.key).unwrap().name();
        let name = format!("{name} {:?}", case.needed);
        let mut broker = TestBroker::new(&[]).await;
        if case.is_for_controller {
            Arc::make_mut(&mut broker.session).kind = ListenerKind::Controller;
        }
        let refused = broker.respond_to(&case).await;
        let codes: Vec<i16> = case.refused_with.iter().map(|code| code.code()).collect();
        assert_eq!(error_codes(&refused), codes, "{name}");
        let is_denied = |response: &str| has_authorization_error(response) || response == refused;

        // No other permission makes up for a missing one.
        for missing in case.needed {
            broker.set_acls(EVERYTHING, &[&[*missing], case.alternatives].concat());
            let response = broker.respond_to(&case).await;
            assert!(is_denied(&response), "{name} without {missing}: {response}");
        }
        for allowed in case.alternatives.chunks(1).chain([case.needed]) {
            broker.set_acls(allowed, &[]);
            let response = broker.respond_to(&case).await;
            assert!(!is_denied(&response), "{name} with {allowed:?}: {response}");
        }
    }
}

/// The image of a restarted controller is that of its snapshot until a leader has sent the rest.
#[tokio::test]
async fn a_controller_decides_nothing_with_an_image_that_has_not_caught_up() {
    let mut broker = TestBroker::new(EVERYTHING).await;
    Arc::make_mut(&mut broker.session).kind = ListenerKind::Controller;
    broker.metadata.send_modify(|it| it.end_offset = 0);
    for mut case in cases().into_iter().chain(further_cases()) {
        let api = find_api(APIS, case.key).unwrap();
        if api.handlers.controller.is_some() {
            case.is_for_controller = true;
            let codes = error_codes(&broker.respond_to(&case).await);
            assert_eq!(
                codes,
                [ErrorCode::UnknownServerError.code()],
                "{}",
                api.name()
            );
        }
    }
}

/// Requests and how Kafka refuses them, printed by `testdata/Refusals.java`.
const KAFKA_REFUSALS: &str = include_str!("testdata/kafka-4.1.2-refusals.txt");

/// Removes the fields of the Java object that Kafka's message contains.
fn without_java_object(response: &str) -> String {
    let mut parts = response.split("Request Request(");
    let first = parts.next().unwrap().to_owned();
    parts.fold(first, |text, part| {
        let (_, rest) = part.split_once(" needs ").unwrap();
        text + "Request needs " + rest
    })
}

#[tokio::test]
async fn refusals_equal_those_of_kafka() {
    let broker = TestBroker::new(&["CLUSTER_ACTION cluster"]).await;
    let cases: Vec<Case> = cases().into_iter().collect();
    for line in KAFKA_REFUSALS.lines() {
        let fields: Vec<&str> = line.split(' ').collect();
        let (key, version): (i16, i16) = (fields[0].parse().unwrap(), fields[1].parse().unwrap());
        let frame = |hex: &str| Bytes::from(decode_hex(hex));
        let case = cases.iter().find(|case| case.key == key).unwrap();
        let response = broker.call(frame(fields[2])).await.expect("a response");
        let ours = (case.format_response)(response, version);
        // The responses in the file have no frame size.
        let kafkas = [&[0; 4], &frame(fields[3])[..]].concat();
        let kafkas = without_java_object(&(case.format_response)(kafkas.into(), version));
        let name = find_api(APIS, key).unwrap().name();
        assert_eq!(ours, kafkas, "{name} v{version}");
    }
}

fn topic_names(topics: &[metadata_response::MetadataResponseTopic]) -> Vec<&str> {
    let names = topics.iter().flat_map(|topic| &topic.name);
    names.map(|name| name.as_str()).collect()
}

#[tokio::test]
async fn hidden_topics_are_omitted_from_all_and_refused_by_name() {
    let broker = TestBroker::new(&["DESCRIBE topic t"]).await;
    let all = MetadataRequest::default().with_topics(None);
    assert_eq!(topic_names(&broker.send(&all).await.topics), ["t"]);
    let all = DescribeTopicPartitionsRequest::default().with_response_partition_limit(9);
    let described = broker.send(&all).await.topics;
    let [topic] = &described[..] else {
        panic!("{described:?}");
    };
    assert_eq!(topic.name, Some(self::topic()));
    assert_eq!(topic.topic_authorized_operations, Operation::Describe.bit());

    let hidden = MetadataRequestTopic::default().with_name(Some(TopicName(text("u"))));
    let by_id = MetadataRequestTopic::default()
        .with_name(None)
        .with_topic_id(topic_id(2).0.into());
    for (requested, name) in [(hidden, Some(TopicName(text("u")))), (by_id, None)] {
        let id = requested.topic_id;
        let request = MetadataRequest::default().with_topics(Some(vec![requested]));
        let topics = broker.send(&request).await.topics;
        assert_eq!(topics[0].error_code, TopicAuthorizationFailed.code());
        assert_eq!((&topics[0].name, topics[0].topic_id), (&name, id));
        assert!(topics[0].partitions.is_empty());
    }
}

#[tokio::test]
async fn a_missing_topic_is_created_only_for_clients_that_may_create_it() {
    let broker = TestBroker::new(&["DESCRIBE topic new"]).await;
    let new = MetadataRequestTopic::default().with_name(Some(TopicName(text("new"))));
    let request = MetadataRequest::default().with_topics(Some(vec![new]));
    let topics = broker.send(&request).await.topics;
    assert_eq!(topics[0].error_code, TopicAuthorizationFailed.code());
    for permission in ["CREATE topic new", "CREATE cluster"] {
        broker.set_acls(&["DESCRIBE topic new", permission], &[]);
        let code = broker.send(&request).await.topics[0].error_code;
        assert_eq!(code, ErrorCode::UnknownTopicOrPartition.code());
    }
}

#[tokio::test]
async fn a_topic_that_may_not_be_deleted_keeps_its_name_secret() {
    for (allowed, name) in [(&[][..], None), (&["DESCRIBE topic t"], Some(topic()))] {
        let broker = TestBroker::new(allowed).await;
        let state = DeleteTopicState::default()
            .with_name(None)
            .with_topic_id(id_of_t().0.into());
        let request = DeleteTopicsRequest::default()
            .with_timeout_ms(1)
            .with_topics(vec![state]);
        let result = broker.send(&request).await.responses.remove(0);
        assert_eq!(result.error_code, TopicAuthorizationFailed.code());
        assert_eq!(result.name, name);
    }
}

#[tokio::test]
async fn the_token_of_another_user_is_shown_with_either_permission() {
    for (allowed, shown) in [
        ("DESCRIBE delegation token k", 1),
        ("DESCRIBE_TOKENS user User:bob", 1),
        ("DESCRIBE_TOKENS user User:eve", 0),
        ("CREATE_TOKENS user User:bob", 0),
    ] {
        let broker = TestBroker::new(&[allowed]).await;
        let all = DescribeDelegationTokenRequest::default().with_owners(None);
        assert_eq!(broker.send(&all).await.tokens.len(), shown, "{allowed}");
    }
}

#[tokio::test]
async fn an_own_token_needs_no_permission() {
    let broker = TestBroker::new(&[]).await;
    let own = CreateDelegationTokenRequest::default()
        .with_owner_principal_type(Some(text("User")))
        .with_owner_principal_name(Some(text("ANONYMOUS")));
    let code = broker.send(&own).await.error_code;
    assert_ne!(code, DelegationTokenAuthorizationFailed.code());
}

#[tokio::test]
async fn a_client_that_has_logged_in_with_a_token_cannot_manage_tokens() {
    let mut broker = TestBroker::with(None, Vec::new()).await;
    Arc::make_mut(&mut broker.session).principal = Principal::ANONYMOUS.authenticated_by_token();
    let create = broker.send(&CreateDelegationTokenRequest::default()).await;
    let renew = broker.send(&RenewDelegationTokenRequest::default()).await;
    let expire = broker.send(&ExpireDelegationTokenRequest::default()).await;
    let describe = broker
        .send(&DescribeDelegationTokenRequest::default())
        .await;
    assert_eq!(
        [
            create.error_code,
            renew.error_code,
            expire.error_code,
            describe.error_code
        ],
        [ErrorCode::DelegationTokenRequestNotAllowed.code(); 4]
    );
}

/// The numbers are those of Kafka 4.1 without an authorizer.
#[tokio::test]
async fn without_an_authorizer_clients_may_do_everything() {
    let broker = TestBroker::with(None, Vec::new()).await;
    let cluster = DescribeClusterRequest::default()
        .with_endpoint_type(1)
        .with_include_cluster_authorized_operations(true);
    let cluster = broker.send(&cluster).await.cluster_authorized_operations;
    let topics = MetadataRequest::default()
        .with_topics(None)
        .with_include_topic_authorized_operations(true);
    let topic = broker.send(&topics).await.topics[0].topic_authorized_operations;
    assert_eq!((cluster, topic), (8096, 3576));
}

/// Starts a broker whose clients have exceeded their quota of request time.
async fn broker_with_exceeded_quota(allowed: &[&'static str]) -> TestBroker {
    let everybody = [("user".to_owned(), None)].into();
    let quota = quota_record(&everybody, "request_percentage", Some(1e-9));
    let broker = TestBroker::with(Some(Arc::default()), vec![quota]).await;
    broker.set_acls(allowed, &[]);
    assert_eq!(
        pause_after(&broker, request_frame(&MetadataRequest::default(), 12)).await,
        1000
    );
    broker
}

async fn pause_after(broker: &TestBroker, frame: Bytes) -> u128 {
    broker.call(frame).await;
    broker.session.read_pause.take().as_millis()
}

#[tokio::test]
async fn throttled_clients_learn_their_throttle_time() {
    let broker = broker_with_exceeded_quota(&[]).await;
    for case in cases() {
        let api = find_api(APIS, case.key).unwrap();
        let (name, latest) = (api.name(), api.max);
        // The rate must not have left the window, however long the previous request took.
        pause_after(&broker, request_frame(&MetadataRequest::default(), 12)).await;
        let response = broker.call((case.frame)()).await.expect("a response");
        let response = (case.format_response)(response, latest);
        let has_field = response.contains("throttle_time_ms: ");
        let without_field = [
            "DescribeQuorum",
            "Envelope",
            "VoterMessage",
            "WriteTxnMarkers",
        ];
        assert_eq!(has_field, !without_field.contains(&name), "{name}");
        assert_eq!(
            response.contains("throttle_time_ms: 1000,"),
            has_field,
            "{name}"
        );
        assert_eq!(broker.session.read_pause.take().as_millis(), 1000, "{name}");
    }
}

#[tokio::test]
async fn only_requests_of_nodes_and_those_without_a_response_are_exempt() {
    let broker = broker_with_exceeded_quota(&["CLUSTER_ACTION cluster"]).await;
    let of_unknown_broker = FetchRequest::default().with_replica_id(9.into());
    let of_this_broker = FetchRequest::default().with_replica_id(NODE_ID.0.into());
    let requests = [
        (request_frame(&WriteTxnMarkersRequest::default(), 1), 0),
        (request_frame(&AddPartitionsToTxnRequest::default(), 4), 0),
        (
            request_frame(&ProduceRequest::default().with_acks(0), 13),
            0,
        ),
        (
            request_frame(&AddPartitionsToTxnRequest::default(), 3),
            1000,
        ),
        (request_frame(&of_unknown_broker, 12), 1000),
        (request_frame(&of_this_broker, 12), 1000),
    ];
    for (number, (frame, pause)) in requests.into_iter().enumerate() {
        assert_eq!(pause_after(&broker, frame).await, pause, "{number}");
    }
}
