//! Every handler needs exactly the permissions of Kafka's, and refuses requests as Kafka does.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use bytes::{Buf, Bytes, BytesMut};
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::Request;
use tokio::sync::watch;

use super::access_cases_test::streams_join;
use super::access_cases_test::{
    Case, alter_share_offsets, cases, decode_response, further_cases, id_of_t, offset_commit,
    request_frame, share_fetch, text, topic,
};
use super::new_interceptor;
use super::table::all_apis;
use crate::console::{self, Task};
use crate::{ApiDispatcher, LocalDispatcher};
use barnabas_api_common::activity;
use barnabas_api_common::context::{BrokerServices, NodeServices};
use barnabas_api_common::controller::{ActiveController, ControllerServices};
use barnabas_api_common::definition::find_api;
use barnabas_api_common::state::budgets::Budgets;
use barnabas_api_common::state::client_metrics::ClientMetrics;
use barnabas_api_common::state::fetch_session::FetchSessionCache;
use barnabas_api_faults::RequestControls;
use barnabas_base::{DirectoryId, Uuid};
use barnabas_client::{ControllerRoute, NodeConnector};
use barnabas_controller::Controller;
use barnabas_controller::testkit::test_settings;
use barnabas_coordinator::dead_letters::DeadLetterWriter;
use barnabas_coordinator::lag::LagLookup;
use barnabas_coordinator::lost_tails::LostTails;
use barnabas_coordinator::misses::Misses;
use barnabas_coordinator::testkit::{NODE_ID, TestGroupNode, new_topic_records, topic_id};
use barnabas_coordinator::txn::requests::InitProducer;
use barnabas_metadata::image::features::{GROUP_VERSION, SHARE_VERSION, STREAMS_VERSION};
use barnabas_metadata::image::quotas::quota_record;
use barnabas_metadata::record::{DelegationTokenRecord, FeatureLevelRecord, Record};
use barnabas_metadata::testkit::decode_hex;
use barnabas_net::registry::Connections;
use barnabas_net::{EncodedReply, Service};
use barnabas_os::clock;
use barnabas_os::disk::Disk;
use barnabas_os::tasks::Tasks;
use barnabas_os::testkit::TempDir;
use barnabas_protocol::chunk::Chunk;
use barnabas_protocol::error::ErrorCode::{
    self, DelegationTokenAuthorizationFailed, TopicAuthorizationFailed,
};
use barnabas_protocol::messages::share_acknowledge::{
    AcknowledgementBatch, ShareAcknowledgeRequest,
};
use barnabas_protocol::messages::streams::TopicInfo;
use barnabas_protocol::messages::streams_describe::StreamsGroupDescribeRequest;
use barnabas_quorum::{PublishedImage, Quorum};
use barnabas_security::acl::{Acl, AclIndex, CLUSTER_NAME, Operation};
use barnabas_security::authorizer::Authorizer;
use barnabas_security::principal::Principal;
use barnabas_security::quota::clients::ClientRates;
use barnabas_security::session::{Caller, ListenerKind, ReadPause, Session};
use barnabas_share::testkit::new_share_manager;
use barnabas_state_machine::{Now, driver};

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

/// The APIs of the mirror decide for each item, within an opaque body. The protocol test
/// `rights_are_checked` covers them.
fn is_of_mirror(api_name: &str) -> bool {
    api_name.contains("Mirror")
}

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
pub(super) struct TestBroker {
    metadata: watch::Sender<PublishedImage>,
    services: Arc<BrokerServices>,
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
        assert_eq!(
            broker.send(&share_fetch("acknowledger")).await.error_code,
            0
        );
        broker.set_acls(allowed, &[]);
        broker
    }

    /// Starts a broker without ACLs that injects faults.
    pub(super) async fn controlled(controls: Arc<RequestControls>) -> Self {
        let mut broker = Self::with(None, Vec::new()).await;
        broker.dispatcher = ApiDispatcher::for_broker(
            &broker.services,
            Some(new_interceptor(controls, Connections::new())),
        );
        broker
    }

    async fn with(authorizer: Option<Arc<Authorizer>>, quotas: Vec<Record>) -> Self {
        let mut node = TestGroupNode::start(&[("delegation.token.secret.key", "secret")]);
        let level = FeatureLevelRecord {
            name: GROUP_VERSION.into(),
            feature_level: 1,
        };
        let share_level = FeatureLevelRecord {
            name: SHARE_VERSION.into(),
            feature_level: 1,
        };
        let streams_level = FeatureLevelRecord {
            name: STREAMS_VERSION.into(),
            feature_level: 1,
        };
        let token = DelegationTokenRecord {
            owner: "User:bob".into(),
            requester: "User:eve".into(),
            token_id: "k".into(),
            ..Default::default()
        };
        let mut records = vec![level.into(), streams_level.into(), token.into()];
        records.push(share_level.into());
        records.extend(quotas);
        records.extend(new_topic_records("t", id_of_t(), 1));
        records.extend(new_topic_records("u", topic_id(2), 1));
        records.extend(new_topic_records("__transaction_state", topic_id(3), 1));
        records.extend(new_topic_records("__share_group_state", topic_id(4), 1));
        let (image, changes) = node.apply_metadata(&records);
        node.replicas.apply_metadata_changes(&image, &changes);
        node.reload_groups();
        let transactions = node.new_txn_coordinator();
        let init = InitProducer {
            transactional_id: "x".into(),
            timeout_ms: 1000,
            current: None,
            unused_id: Some(barnabas_base::ProducerId(7)),
        };
        transactions.send("x", init).await.unwrap().unwrap();
        let metadata = watch::Sender::new(PublishedImage {
            image,
            end_offset: i64::MAX,
        });
        let dir = TempDir::new();
        let settings = barnabas_quorum::Settings::single_voter(
            NODE_ID,
            DirectoryId(Uuid::ONE),
            dir.path().into(),
        );
        let quorum = Quorum::start(settings, Disk, &Tasks::new(), None)
            .await
            .unwrap();
        let common = Arc::new(NodeServices {
            apis: all_apis(),
            console_sessions: Default::default(),
            membership: barnabas_config::Membership::Alone,
            node_id: NODE_ID,
            cluster_id: "test".into(),
            incarnation_id: Uuid::ONE,
            options: node.options.clone(),
            tls: Default::default(),
            listeners_without_host: Vec::new(),
            advertised: None,
            cleared: None,
            metadata: metadata.subscribe(),
            quorum: quorum.clone(),
            shutdown: Tasks::new(),
            authorizer,
            request_stats: None,
            activity: Arc::default(),
            budgets: Budgets::new(node.options.startup_config()),
            client_rates: ClientRates::new(node.options.startup_config()),
        });
        let controller = Arc::new(ControllerServices {
            node: common.clone(),
            active: start_controller(&quorum).await,
            applied: common.metadata.clone(),
            route: ControllerRoute {
                node_id: NODE_ID,
                location: quorum.location(),
                connector: NodeConnector::new("CONTROLLER", None),
                local: None,
            },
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
        let image = metadata.borrow().image.clone();
        let dead_letters = DeadLetterWriter::new(
            node.options.clone(),
            node.replicas.clone(),
            (&route.connector, route.channel()),
            Arc::new(move || image.clone()),
        );
        let connector = route.connector.clone();
        let image = metadata.borrow().image.clone();
        let image = Arc::new(move || image.clone());
        let lost_tails = LostTails::new(
            NODE_ID,
            node.replicas.clone(),
            connector.clone(),
            image.clone(),
        );
        let misses = Misses::new(
            NODE_ID,
            node.replicas.clone(),
            connector.clone(),
            image.clone(),
            Tasks::new(),
        );
        let lag = LagLookup::new(NODE_ID, node.replicas.clone(), connector, image);
        let registry =
            barnabas_schema_registry::Registry::new(barnabas_schema_registry::BrokerLinks {
                node: NODE_ID,
                cluster_id: String::new(),
                replicas: node.replicas.clone(),
                groups: node.groups.clone(),
                brokers: route.connector.clone(),
                metadata: metadata.subscribe(),
                authorizer: None,
                create_topic: Box::new(|| Box::pin(async { Ok(()) })),
                memory_bytes: 0,
                default_level: Default::default(),
                tasks: Tasks::new(),
            });
        let services = BrokerServices {
            registry,
            node: common,
            broker_epoch: 0,
            controller: route.channel(),
            replicas: node.replicas.clone(),
            groups: node.groups.clone(),
            transactions,
            persister: node.new_persister(),
            dead_letters: Arc::new(dead_letters),
            shares: new_share_manager(&node),
            lag,
            lost_tails,
            misses: Arc::new(misses),
            mirror_reports: Default::default(),
            backup: None,
            producer_ids: Default::default(),
            fetch_sessions: FetchSessionCache::new(10, 1 << 20),
            reachability: Default::default(),
            creation_failures: Default::default(),
            streams_topics: Default::default(),
            streams_upgrade: Default::default(),
            declared_topics: Default::default(),
            client_metrics: ClientMetrics::new(metadata.subscribe(), false, 0),
        };
        let services = Arc::new(services);
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, 9092));
        Self {
            metadata,
            dispatcher: ApiDispatcher::for_broker(&services, None),
            services,
            controller: ApiDispatcher::for_controller(controller),
            session: Arc::new(Session {
                // Requests for delegation tokens need a listener with authentication.
                listener: "SASL_PLAINTEXT".into(),
                kind: ListenerKind::Broker,
                peer: address,
                local: address,
                principal: Principal::ANONYMOUS,
                election_waits: Default::default(),
                refused_batches: Default::default(),
                read_pause: ReadPause::default(),
                end: Default::default(),
                watches_exit: Default::default(),
                traffic: Default::default(),
                software: Default::default(),
                client: Default::default(),
            }),
            _parts: (node, quorum, dir),
        }
    }

    /// Sends a request in the latest version that this broker supports.
    async fn send<R: Request>(&self, request: &R) -> R::Response {
        let api = find_api(all_apis(), R::KEY).unwrap();
        self.send_version(request, api.max).await
    }

    pub(super) async fn send_version<R: Request>(&self, request: &R, version: i16) -> R::Response {
        let frame = request_frame(request, version);
        let response = self.call(frame).await.expect("a response");
        decode_response::<R>(response, version)
    }

    /// Returns the frame of the response; `None` if the connection is closed or gets none.
    pub(super) async fn call(&self, frame: Bytes) -> Option<Bytes> {
        let api = find_api(all_apis(), frame.clone().get_i16()).unwrap();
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

    /// What the console gets for an anonymous user.
    async fn refusals(&self) -> serde_json::Value {
        let caller = Caller {
            principal: Principal::ANONYMOUS,
            host: [127, 0, 0, 1].into(),
        };
        let answer = console::execute(self.services.clone(), &caller, Task::Refusals);
        serde_json::from_slice(&answer.await.unwrap()).unwrap()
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
        let api = find_api(all_apis(), case.key).unwrap();
        let dispatcher = if api.handlers.broker.is_none() || case.is_for_controller {
            &self.controller
        } else {
            &self.dispatcher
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
        jumps_since_ms: |_| 0,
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

/// The errors in all fields for error codes, without repetitions.
fn error_codes(response: &str) -> Vec<i16> {
    let fields = response.split("error_code: ").skip(1);
    let number = |field: &str| field.split([',', ' ', '}']).next().unwrap().parse();
    let mut codes: Vec<i16> = fields.map(|field| number(field).unwrap()).collect();
    codes.retain(|code| *code != 0);
    codes.dedup();
    codes
}

/// The refusals that the console shows, such as `2 OffsetCommit UNKNOWN_MEMBER_ID t g`.
async fn shown_refusals(broker: &TestBroker) -> Vec<String> {
    let answer = broker.refusals().await;
    let entries = answer["refusals"].as_array().unwrap().iter().map(|entry| {
        let fields = ["count", "api", "error", "topic", "group"];
        fields
            .map(|it| entry[it].to_string())
            .join(" ")
            .replace('"', "")
    });
    entries.collect()
}

#[tokio::test]
async fn the_console_shows_a_refusal_only_to_those_who_may_describe_its_names() {
    let broker = TestBroker::new(&["READ group g"]).await;
    broker.send(&offset_commit()).await;
    assert!(shown_refusals(&broker).await.is_empty());
    broker.send(&offset_commit()).await;
    broker.send(&offset_commit()).await;
    for allowed in ["DESCRIBE group g", "DESCRIBE topic t"] {
        broker.set_acls(&[allowed, "DESCRIBE cluster"], &[]);
        assert!(shown_refusals(&broker).await.is_empty(), "{allowed}");
    }
    broker.set_acls(&["DESCRIBE group g", "DESCRIBE topic t"], &[]);
    let refused = "2 OffsetCommit TOPIC_AUTHORIZATION_FAILED t g";
    assert_eq!(shown_refusals(&broker).await, [refused]);
}

#[tokio::test]
async fn the_console_shows_the_refusals_of_others_only_with_describe_on_the_cluster() {
    let mut broker = TestBroker::new(&["DESCRIBE group g"]).await;
    activity::start(&broker.services);
    Arc::make_mut(&mut broker.session).principal = Principal::user("bob".into());
    let heartbeat = HeartbeatRequest::default().with_group_id(GroupId(text("g")));
    broker.send_version(&heartbeat, 3).await;
    broker.send_version(&heartbeat, 4).await;
    assert!(shown_refusals(&broker).await.is_empty());
    assert_eq!(broker.refusals().await["restricted"], true);
    broker.set_acls(&["DESCRIBE group g", "DESCRIBE cluster"], &[]);
    let refused = "2 Heartbeat GROUP_AUTHORIZATION_FAILED null g";
    assert_eq!(shown_refusals(&broker).await, [refused]);
}

#[tokio::test]
async fn the_console_shows_why_a_request_with_acks_0_has_closed_its_connection() {
    let broker = TestBroker::new(EVERYTHING).await;
    activity::start(&broker.services);
    let data = produce_request::TopicProduceData::default()
        .with_name(TopicName(text("lost")))
        .with_partition_data(vec![Default::default()]);
    let request = ProduceRequest::default().with_topic_data(vec![data]);
    assert!(broker.call(request_frame(&request, 9)).await.is_none());
    let closed = "1 Produce null null null";
    let refused = "1 Produce UNKNOWN_TOPIC_OR_PARTITION lost null";
    assert_eq!(shown_refusals(&broker).await, [closed, refused]);
    let names_topic = async || {
        let answer = broker.refusals().await;
        answer["refusals"][0].to_string().contains("lost")
    };
    assert!(names_topic().await);
    broker.set_acls(EVERYTHING, &["DESCRIBE topic lost"]);
    assert!(!names_topic().await);
}

#[test]
fn every_api_has_a_case() {
    let keys: Vec<i16> = cases().into_iter().map(|case| case.key).collect();
    for api in all_apis() {
        let mut exempt = ASK_NOTHING.iter().map(|(name, _)| *name);
        assert!(
            keys.contains(&api.key)
                || is_of_mirror(api.name())
                || exempt.any(|name| name == api.request_type),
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
        let name = find_api(all_apis(), case.key).unwrap().name();
        let name = format!("{name} {:?}", case.needed);
        let mut broker = TestBroker::new(EVERYTHING).await;
        if case.key == DeleteShareGroupOffsetsRequest::KEY {
            // The errors of topics are returned only for a share group that exists.
            broker.send(&alter_share_offsets()).await;
        }
        broker.set_acls(&[], &[]);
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

#[tokio::test]
async fn an_acknowledgement_needs_the_permission_to_read_its_topic() {
    let broker = TestBroker::new(&["READ group g", "DESCRIBE topic t"]).await;
    let mut request = share_fetch("acknowledger");
    let batches = &mut request.topics[0].partitions[0].acknowledgement_batches;
    batches.push(AcknowledgementBatch {
        acknowledge_types: vec![1],
        ..Default::default()
    });
    let acknowledge = ShareAcknowledgeRequest {
        group_id: request.group_id.clone(),
        member_id: request.member_id.clone(),
        share_session_epoch: 1,
        is_renew_ack: false,
        topics: request.topics.clone(),
    };
    let refused = &broker.send(&acknowledge).await.responses[0].partitions[0];
    assert_eq!(refused.error_code, TopicAuthorizationFailed.code());
    request.share_session_epoch = 2;
    let refused = &broker.send(&request).await.responses[0].partitions[0];
    assert_eq!(
        refused.acknowledge_error_code,
        TopicAuthorizationFailed.code()
    );
}

/// The image of a restarted controller is that of its snapshot until a leader has sent the rest.
#[tokio::test]
async fn a_controller_decides_nothing_with_an_image_that_has_not_caught_up() {
    let mut broker = TestBroker::new(EVERYTHING).await;
    Arc::make_mut(&mut broker.session).kind = ListenerKind::Controller;
    broker.metadata.send_modify(|it| it.end_offset = 0);
    for mut case in cases().into_iter().chain(further_cases()) {
        let api = find_api(all_apis(), case.key).unwrap();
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
        let key: i16 = fields[0].parse().unwrap();
        let version: i16 = fields[1].parse().unwrap();
        let frame = |hex: &str| Bytes::from(decode_hex(hex));
        let case = cases.iter().find(|case| case.key == key).unwrap();
        let response = broker.call(frame(fields[2])).await.expect("a response");
        let ours = (case.format_response)(response, version);
        // The responses in the file have no frame size.
        let kafkas = [&[0; 4], &frame(fields[3])[..]].concat();
        let kafkas = without_java_object(&(case.format_response)(kafkas.into(), version));
        let name = find_api(all_apis(), key).unwrap().name();
        assert_eq!(ours, kafkas, "{name} v{version}");
    }
}

#[tokio::test]
async fn a_streams_group_shows_no_hidden_topic_and_creates_no_forbidden_one() {
    let broker = TestBroker::new(EVERYTHING).await;
    let mut join = streams_join();
    let changelog = TopicInfo {
        name: "log".into(),
        ..TopicInfo::default()
    };
    join.topology.as_mut().unwrap().subtopologies[0].state_changelog_topics = vec![changelog];
    broker.set_acls(EVERYTHING, &["CREATE cluster", "CREATE topic log"]);
    let status = broker.send(&join).await.status.unwrap().pop().unwrap();
    let expected = "Internal topics are missing: log; Unauthorized to CREATE on topics log.";
    assert_eq!(status.status_detail, expected);
    let describe = StreamsGroupDescribeRequest {
        group_ids: vec![join.group_id.clone()],
        ..Default::default()
    };
    let hidden = TopicAuthorizationFailed.code();
    for (topic, code) in [("u", 0), ("t", hidden), ("log", hidden)] {
        broker.set_acls(EVERYTHING, &[&format!("DESCRIBE topic {topic}")]);
        assert_eq!(broker.send(&describe).await.groups[0].error_code, code);
        assert_eq!(broker.send(&join).await.error_code, code);
    }
}

#[tokio::test]
async fn a_share_group_shows_no_hidden_topic() {
    let broker = TestBroker::new(EVERYTHING).await;
    let id = || GroupId(text("s"));
    let join = ShareGroupHeartbeatRequest::default()
        .with_group_id(id())
        .with_member_id(text("m"))
        .with_subscribed_topic_names(Some(vec![topic()]));
    broker.send(&alter_share_offsets()).await;
    broker.send(&join).await;
    let describe = ShareGroupDescribeRequest::default().with_group_ids(vec![id()]);
    let all =
        describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup::default();
    let all = vec![all.with_group_id(id()).with_topics(None)];
    let offsets = DescribeShareGroupOffsetsRequest::default().with_groups(all);
    let hidden = TopicAuthorizationFailed.code();
    for (denied, code, topics) in [("DESCRIBE topic u", 0, 1), ("DESCRIBE topic t", hidden, 0)] {
        broker.set_acls(EVERYTHING, &[denied]);
        assert_eq!(broker.send(&describe).await.groups[0].error_code, code);
        let described = broker.send_version(&offsets, 0).await;
        assert_eq!(described.groups[0].topics.len(), topics);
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
        let api = find_api(all_apis(), case.key).unwrap();
        let name = api.name();
        let latest = api.max;
        // The rate must not have left the window, however long the previous request took.
        pause_after(&broker, request_frame(&MetadataRequest::default(), 12)).await;
        let response = broker.call((case.frame)()).await.expect("a response");
        let response = (case.format_response)(response, latest);
        let has_field = response.contains("throttle_time_ms: ");
        let without_field = [
            "BackupMessage",
            "ConsoleMessage",
            "DescribeQuorum",
            "Envelope",
            "RegistryMessage",
            "RestoreRecords",
            "VoterMessage",
            "WriteTxnMarkers",
        ];
        let lacks_field = without_field.contains(&name) || name.contains("ShareGroupState");
        assert_eq!(has_field, !lacks_field, "{name}");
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
