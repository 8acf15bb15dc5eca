//! Administrative changes with their principal.

use std::collections::BTreeSet;

use bytes::Bytes;
use kafka_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use kafka_protocol::messages::elect_leaders_request::TopicPartitions;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic,
};
use kafka_protocol::messages::{
    AlterClientQuotasRequest, AlterConfigsRequest, AlterUserScramCredentialsRequest, ApiKey,
    CreateDelegationTokenRequest, CreatePartitionsRequest, DeleteGroupsRequest,
    DeleteShareGroupOffsetsRequest, DeleteTopicsRequest, ElectLeadersRequest,
    ExpireDelegationTokenRequest, FindCoordinatorRequest, LeaveGroupRequest, OffsetDeleteRequest,
    RenewDelegationTokenRequest, SaslAuthenticateRequest, SaslHandshakeRequest,
    UnregisterBrokerRequest, UpdateFeaturesRequest, WriteTxnMarkersRequest, alter_configs_request,
};
use protocol_tests::acls::{self, ALLOW_EVERYONE, AUTHORIZER, acl};
use protocol_tests::broker::free_port;
use protocol_tests::cluster::{Cluster, Discovery, Roles, create_request_on};
use protocol_tests::log_dirs::{move_replica, utf8};
use protocol_tests::quotas::alteration;
use protocol_tests::share::set_start_offset;
use protocol_tests::topics::{
    BROKER, BROKER_LOGGER, TOPIC, alter_option, create_request, delete_records, delete_topic,
    set_option,
};
use protocol_tests::transactions::{GROUP, find_coordinator};
use protocol_tests::voters;
use protocol_tests::wait::wait_until;
use protocol_tests::wire::{
    Connection, api_versions, create_topics, group_id, metadata, raw_frame, str_bytes, topic_name,
};
use protocol_tests::{BrokerKind, skip_unless_barnabas};
use serde_json::{Value, json};

use super::groups::join_request;
use super::{
    expect_line, find_all, has_fields, reassign, start_cluster_with_json, start_with_json,
};

const AUDIT: &str = "barnabas::audit";
const SECRET: &str = "open-sesame";

/// The beginnings of the names of the APIs that only read.
const READING: &[&str] = &[
    "Describe",
    "List",
    "Get",
    "ApiVersions",
    "ConsumerGroupDescribe",
    "ShareGroupDescribe",
    "ReadShareGroupState",
    "StreamsGroupDescribe",
];

/// The APIs of logins, producers and consumers. Every API that is in neither list must leave a line.
const ORDINARY: &[&str] = &[
    "Produce",
    "Fetch",
    "OffsetCommit",
    "OffsetFetch",
    "OffsetForLeaderEpoch",
    "JoinGroup",
    "SyncGroup",
    "Heartbeat",
    "ConsumerGroupHeartbeat",
    "SaslHandshake",
    "SaslAuthenticate",
    "InitProducerId",
    "AddPartitionsToTxn",
    "AddOffsetsToTxn",
    "EndTxn",
    "TxnOffsetCommit",
    "PushTelemetry",
    "ShareGroupHeartbeat",
    "ShareFetch",
    "ShareAcknowledge",
    "StreamsGroupHeartbeat",
    "StreamsGroupTopologyDescriptionUpdate",
    // Brokers send these on behalf of the consumers or administrators of share groups.
    "InitializeShareGroupState",
    "WriteShareGroupState",
    "DeleteShareGroupState",
];

/// A voter, an observer and two brokers, and the user `ann` at the first of these.
struct Administration {
    cluster: Cluster,
    client: Connection,
    /// The APIs whose lines were checked.
    covered: BTreeSet<String>,
}

impl Administration {
    fn start() -> Self {
        let nodes = [
            Roles::Broker,
            Roles::Broker,
            Roles::Controller,
            Roles::Controller,
        ];
        let options = [
            AUTHORIZER,
            ALLOW_EVERYONE,
            ("delegation.token.secret.key", SECRET),
            ("offsets.topic.num.partitions", "1"),
            ("offsets.topic.replication.factor", "2"),
            ("group.share.enable", "true"),
            ("share.coordinator.state.topic.num.partitions", "1"),
            ("share.coordinator.state.topic.replication.factor", "2"),
            ("auto.leader.rebalance.enable", "false"),
        ];
        let mut cluster = Cluster::prepare(&nodes.map(|it| (BrokerKind::Barnabas, it)), &options);
        cluster.set_discovery(Discovery::InitialControllers);
        cluster.set_first_voters(&[3]);
        let node = cluster.node_mut(1);
        let port = free_port();
        let listeners = format!(
            "PLAINTEXT://{},SASL_PLAINTEXT://127.0.0.1:{port}",
            node.bootstrap()
        );
        node.set_option("listeners", &listeners);
        node.set_option(
            "listener.security.protocol.map",
            "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT",
        );
        node.set_option("sasl.enabled.mechanisms", "PLAIN");
        node.set_option(
            "listener.name.sasl_plaintext.plain.sasl.jaas.config",
            r#"org.apache.kafka.common.security.plain.PlainLoginModule required user_ann="pw";"#,
        );
        let cluster = start_cluster_with_json(cluster);
        let mut client = Connection::open_to_port(port);
        client.call(
            1,
            &SaslHandshakeRequest::default().with_mechanism(str_bytes("PLAIN")),
        );
        let login = SaslAuthenticateRequest::default().with_auth_bytes("\0ann\0pw".into());
        assert_eq!(client.call(2, &login).error_code, 0);
        Self {
            cluster,
            client,
            covered: BTreeSet::new(),
        }
    }

    /// Expects a line of the broker (1) or the controller (3) that names the user.
    #[track_caller]
    fn expect(&mut self, node: i32, api: &str, message: &str, mut fields: Value) {
        fields["api"] = api.into();
        fields["message"] = message.into();
        let line = expect_line(self.cluster.node(node), fields);
        let requester = json!({"logger": AUDIT, "principal": "User:ann", "address": "127.0.0.1"});
        assert!(has_fields(&line, &requester), "{line}");
        self.covered.insert(api.to_owned());
    }

    fn change_topics(&mut self) {
        self.client.call(
            7,
            &create_request_on("t", &[&[1]], &[("retention.ms", "900000")]),
        );
        self.expect(
            3,
            "CreateTopics",
            "created a topic",
            json!({"resource": "t"}),
        );
        let option =
            json!({"resource": "topic t", "key": "retention.ms", "old": null, "new": "900000"});
        self.expect(3, "CreateTopics", "set an option", option);

        let more = CreatePartitionsTopic::default().with_name(topic_name("t"));
        let more = more.with_count(3).with_assignments(None);
        self.client.call(
            3,
            &CreatePartitionsRequest::default()
                .with_topics(vec![more])
                .with_timeout_ms(60_000),
        );
        self.expect(
            3,
            "CreatePartitions",
            "added partitions",
            json!({"old": "1", "new": "3"}),
        );

        self.client
            .call(12, &metadata("auto").with_allow_auto_topic_creation(true));
        self.expect(
            1,
            "Metadata",
            "caused the automatic creation of a topic",
            json!({"resource": "auto"}),
        );
        delete_topic(&mut self.client, "auto");
        self.expect(
            3,
            "DeleteTopics",
            "deleted a topic",
            json!({"resource": "auto"}),
        );
    }

    fn change_logs(&mut self) {
        self.client.end_offset("t", 0);
        self.client.produce("t", -1, &[b"a", b"b"]);
        delete_records(&mut self.client, "t", 1);
        self.expect(
            1,
            "DeleteRecords",
            "deleted records",
            json!({"resource": "t-0", "old": "0", "new": "1"}),
        );

        let dir = self.cluster.node(1).log_dir();
        move_replica(&mut self.client, "t", utf8(&dir));
        self.expect(
            1,
            "AlterReplicaLogDirs",
            "chose the log directory of a replica",
            json!({"new": dir}),
        );

        let topic = WritableTxnMarkerTopic::default().with_name(topic_name("t"));
        let marker = WritableTxnMarker::default().with_producer_id(7.into());
        let marker = marker.with_topics(vec![topic.with_partition_indexes(vec![0])]);
        self.client.call(
            1,
            &WriteTxnMarkersRequest::default().with_markers(vec![marker]),
        );
        self.expect(
            1,
            "WriteTxnMarkers",
            "aborted a transaction",
            json!({"resource": "t-0", "key": "producer 7"}),
        );
    }

    fn change_options(&mut self) {
        const API: &str = "IncrementalAlterConfigs";
        set_option(&mut self.client, "t", "retention.ms", "800000");
        self.expect(
            3,
            API,
            "set an option",
            json!({"old": "900000", "new": "800000"}),
        );
        let topic = alter_configs_request::AlterConfigsResource::default()
            .with_resource_type(TOPIC)
            .with_resource_name(str_bytes("t"));
        self.client.call(
            2,
            &AlterConfigsRequest::default().with_resources(vec![topic]),
        );
        self.expect(
            3,
            "AlterConfigs",
            "deleted an option",
            json!({"old": "800000", "new": null}),
        );

        for name in ["listener.name.ssl.ssl.key.password", "unknown.option"] {
            for _ in 0..2 {
                assert_eq!(
                    alter_option(&mut self.client, (BROKER, "1"), name, Some(SECRET)),
                    0
                );
            }
            self.expect(
                3,
                API,
                "set an option",
                json!({"key": name, "old": "[hidden]", "new": "[hidden]"}),
            );
        }
        // The later lines of this broker show that the level of the root logger hides none of them.
        alter_option(
            &mut self.client,
            (BROKER_LOGGER, "1"),
            "root",
            Some("ERROR"),
        );
        self.expect(
            1,
            API,
            "set the level of a logger",
            json!({"resource": "root", "old": "INFO", "new": "ERROR"}),
        );

        let quota = alteration(
            &[("user", Some("bob")), ("client-id", None)],
            &[("producer_byte_rate", Some(1000.0))],
        );
        self.client.call(
            1,
            &AlterClientQuotasRequest::default().with_entries(vec![quota]),
        );
        self.expect(
            3,
            "AlterClientQuotas",
            "set a quota",
            json!({"resource": "default client-id, user bob", "new": "1000"}),
        );
    }

    fn change_access(&mut self) {
        let rule =
            json!({"resource": "TOPIC:LITERAL:x", "key": "ALLOW READ for User:ANONYMOUS from *"});
        acls::create(&mut self.client, [acl("Allow Read Topic x")]);
        self.expect(3, "CreateAcls", "created an ACL", rule.clone());
        acls::delete(&mut self.client, acl("Allow Read Topic x"));
        self.expect(3, "DeleteAcls", "deleted an ACL", rule);

        let user = json!({"resource": "bob", "key": "SCRAM-SHA-256", "new": null});
        let password = ScramCredentialUpsertion::default()
            .with_name(str_bytes("bob"))
            .with_mechanism(1)
            .with_iterations(4096)
            .with_salt(SECRET.into())
            .with_salted_password(Bytes::from_static(&[7; 32]));
        self.client.call(
            0,
            &AlterUserScramCredentialsRequest::default().with_upsertions(vec![password]),
        );
        self.expect(
            3,
            "AlterUserScramCredentials",
            "set the password of a user",
            user.clone(),
        );
        let deletion = ScramCredentialDeletion::default()
            .with_name(str_bytes("bob"))
            .with_mechanism(1);
        self.client.call(
            0,
            &AlterUserScramCredentialsRequest::default().with_deletions(vec![deletion]),
        );
        self.expect(
            3,
            "AlterUserScramCredentials",
            "deleted the password of a user",
            user,
        );

        let created = self
            .client
            .call(2, &CreateDelegationTokenRequest::default());
        let token = json!({"resource": created.token_id.as_str(), "key": "User:ann"});
        self.expect(
            3,
            "CreateDelegationToken",
            "created a delegation token",
            token.clone(),
        );
        self.client.call(
            2,
            &RenewDelegationTokenRequest::default().with_hmac(created.hmac.clone()),
        );
        self.expect(
            3,
            "RenewDelegationToken",
            "set the expiry of a delegation token",
            token.clone(),
        );
        let expiry = ExpireDelegationTokenRequest::default().with_hmac(created.hmac);
        self.client.call(2, &expiry.with_expiry_time_period_ms(-1));
        self.expect(
            3,
            "ExpireDelegationToken",
            "deleted a delegation token",
            token,
        );
    }

    fn change_share_groups(&mut self) {
        let fields = || json!({"resource": "queue", "key": "t"});
        set_start_offset(&mut self.client, "queue", ("t", 0), 0);
        let message = "reset the start offsets of a share group";
        self.expect(1, "AlterShareGroupOffsets", message, fields());
        let topic = DeleteShareGroupOffsetsRequestTopic::default().with_topic_name(topic_name("t"));
        let request = DeleteShareGroupOffsetsRequest::default()
            .with_group_id(group_id("queue"))
            .with_topics(vec![topic]);
        self.client.call(0, &request);
        let message = "deleted the start offsets of a share group";
        self.expect(1, "DeleteShareGroupOffsets", message, fields());
    }

    fn change_groups(&mut self) {
        const OFFSETS: &str = "__consumer_offsets";
        // The answer may be an error, since the other broker lacks the listener of this client.
        let request = FindCoordinatorRequest::default().with_key(str_bytes("g"));
        self.client.call(3, &request);
        find_coordinator(&mut Connection::open(self.cluster.node(1)), GROUP, "g");
        self.expect(
            1,
            "FindCoordinator",
            "caused the automatic creation of a topic",
            json!({"resource": OFFSETS}),
        );
        self.cluster.move_partition(OFFSETS, &[1]);
        self.cluster.commit("g", "t", 1);
        let topic = OffsetDeleteRequestTopic::default().with_name(topic_name("t"));
        let topic = topic.with_partitions(vec![OffsetDeleteRequestPartition::default()]);
        self.client.call(
            0,
            &OffsetDeleteRequest::default()
                .with_group_id(group_id("g"))
                .with_topics(vec![topic]),
        );
        self.expect(
            1,
            "OffsetDelete",
            "deleted an offset of a group",
            json!({"resource": "g", "key": "t-0"}),
        );

        let instance = Some(str_bytes("i"));
        self.client.call(
            9,
            &join_request("g", "").with_group_instance_id(instance.clone()),
        );
        let member = MemberIdentity::default().with_group_instance_id(instance);
        self.client.call(
            5,
            &LeaveGroupRequest::default()
                .with_group_id(group_id("g"))
                .with_members(vec![member]),
        );
        self.expect(
            1,
            "LeaveGroup",
            "removed a static member",
            json!({"resource": "g", "key": "i"}),
        );
        self.client.call(
            2,
            &DeleteGroupsRequest::default().with_groups_names(vec![group_id("g")]),
        );
        self.expect(
            1,
            "DeleteGroups",
            "deleted a group",
            json!({"resource": "g"}),
        );
    }

    fn change_voters(&mut self) {
        let request = voters::addition(&self.cluster, 4);
        let client = &mut self.client;
        wait_until("the observer is added", || {
            client.call(0, &request).error_code == 0
        });
        self.expect(3, "AddRaftVoter", "added a voter", json!({"resource": "4"}));
        self.client.call(0, &voters::removal(&self.cluster, 4));
        self.expect(
            3,
            "RemoveRaftVoter",
            "removed a voter",
            json!({"resource": "4"}),
        );
    }

    fn unregister_controller(&mut self) {
        let level = FeatureUpdateKey::default()
            .with_feature(str_bytes("metadata.version"))
            .with_max_version_level(33)
            .with_upgrade_type(1);
        let upgrade = UpdateFeaturesRequest::default().with_feature_updates(vec![level]);
        assert_eq!(self.client.call(2, &upgrade).error_code, 0);
        let request = raw_frame(94, 0, true, &[0, 0, 0, 4, 0]);
        self.client.send(&request).unwrap();
        self.client.receive().unwrap();
        let api = "UnregisterController";
        let fields = json!({"resource": "4"});
        self.expect(3, api, "unregistered a controller", fields);
        // The controller still runs, so it registers again and can be removed once more.
        let client = &mut self.client;
        wait_until("the controller has registered again", || {
            client.send(&request).unwrap();
            client.receive().unwrap().unwrap()[9..11] == [0, 0]
        });
    }

    fn change_cluster(&mut self) {
        const API: &str = "AlterPartitionReassignments";
        reassign(&mut self.client, "t", Some(&[2, 1]));
        self.expect(
            3,
            API,
            "reassigned a partition",
            json!({"resource": "t-0", "old": "1", "new": "2,1"}),
        );
        self.cluster.wait_for_isr("t", &[1, 2]);
        let topic = TopicPartitions::default()
            .with_topic(topic_name("t"))
            .with_partitions(vec![0]);
        self.client.call(
            2,
            &ElectLeadersRequest::default().with_topic_partitions(Some(vec![topic])),
        );
        self.expect(
            3,
            "ElectLeaders",
            "elected a leader",
            json!({"resource": "t-0", "old": "1", "new": "2"}),
        );

        let feature = FeatureUpdateKey::default()
            .with_feature(str_bytes("group.version"))
            .with_upgrade_type(2);
        self.client.call(
            1,
            &UpdateFeaturesRequest::default().with_feature_updates(vec![feature]),
        );
        self.expect(
            3,
            "UpdateFeatures",
            "set the level of a feature",
            json!({"old": "1", "new": "0"}),
        );

        self.cluster.kill(2);
        self.client
            .call(7, &create_request_on("stuck", &[&[1]], &[]));
        self.cluster.wait_for_isr("t", &[1]);
        reassign(&mut self.client, "stuck", Some(&[2]));
        reassign(&mut self.client, "stuck", None);
        self.expect(
            3,
            API,
            "cancelled a reassignment",
            json!({"resource": "stuck-0", "old": "2", "new": "1"}),
        );
        self.client.call(
            0,
            &UnregisterBrokerRequest::default().with_broker_id(2.into()),
        );
        self.expect(
            3,
            "UnregisterBroker",
            "unregistered a broker",
            json!({"resource": "2"}),
        );
    }
}

#[test]
fn every_api_that_changes_something_logs_its_principal() {
    skip_unless_barnabas!();
    let mut administration = Administration::start();
    administration.change_topics();
    administration.change_options();
    administration.change_logs();
    administration.change_access();
    administration.change_groups();
    administration.change_share_groups();
    administration.change_cluster();
    administration.change_voters();
    administration.unregister_controller();

    let served = administration.client.call(3, &api_versions()).api_keys;
    let names = served
        .iter()
        .map(|it| format!("{:?}", ApiKey::try_from(it.api_key).unwrap()));
    let changing = names.filter(|name| {
        !ORDINARY.contains(&name.as_str()) && !READING.iter().any(|it| name.starts_with(it))
    });
    assert_eq!(changing.collect::<BTreeSet<_>>(), administration.covered);
    for id in [1, 3] {
        assert!(!administration.cluster.node(id).output().contains(SECRET));
    }
}

#[test]
fn requests_that_change_nothing_leave_no_line() {
    skip_unless_barnabas!();
    let mut broker = start_with_json(&[]);
    let mut client = Connection::open(&broker);
    client.call(7, &create_topics("checked", 1).with_validate_only(true));
    client.call(7, &create_request("invalid", 1, &[("retention.ms", "x")]));
    client.create_topic_with_leaders("t", 1);
    client.call(7, &create_topics("t", 1));
    assert_ne!(
        alter_option(&mut client, (TOPIC, "t"), "retention.ms", Some("x")),
        0
    );
    assert_eq!(
        alter_option(&mut client, (TOPIC, "t"), "retention.ms", None),
        0
    );
    assert_ne!(
        alter_option(&mut client, (BROKER_LOGGER, "1"), "root", Some("x")),
        0
    );
    assert_eq!(delete_records(&mut client, "t", 0).0, 0);
    assert_ne!(delete_records(&mut client, "t", 5).0, 0);
    assert_ne!(move_replica(&mut client, "t", "/nowhere"), 0);
    client.call(
        2,
        &DeleteGroupsRequest::default().with_groups_names(vec![group_id("g")]),
    );
    broker.stop();
    let lines = find_all(&broker, &json!({"logger": AUDIT}));
    let lines: Vec<_> = lines
        .iter()
        .map(|it| json!([it["message"], it["resource"]]))
        .collect();
    assert_eq!(lines, [json!(["created a topic", "t"])]);
}

#[test]
fn a_request_for_many_topics_gives_one_line() {
    skip_unless_barnabas!();
    let mut broker = start_with_json(&[]);
    let topics = (0..300).flat_map(|index| create_topics(&format!("t{index}"), 1).topics);
    Connection::open(&broker).call(7, &create_topics("", 1).with_topics(topics.collect()));
    broker.stop();
    let lines = find_all(&broker, &json!({"logger": AUDIT}));
    let summary = json!({"message": "summary: created a topic", "changes": 300, "principal": "User:ANONYMOUS"});
    assert!(
        lines.len() == 1 && has_fields(&lines[0], &summary),
        "{lines:?}"
    );
}

#[test]
fn a_large_request_hides_no_deletion() {
    skip_unless_barnabas!();
    let mut broker = start_with_json(&[]);
    let mut client = Connection::open(&broker);
    let topics = (0..300).flat_map(|index| create_topics(&format!("topic-{index}"), 1).topics);
    let creation = create_topics("", 1).with_topics(topics.collect());
    client.call(7, &creation);
    let names = creation.topics.into_iter().map(|it| it.name);
    let deletion = DeleteTopicsRequest::default().with_timeout_ms(60_000);
    client.call(5, &deletion.with_topic_names(names.collect()));
    broker.stop();
    let lines = find_all(&broker, &json!({"message": "summary: deleted a topic"}));
    let names = lines.iter().map(|line| line["names"].as_str().unwrap());
    let count: usize = names.map(|it| it.matches("topic-").count()).sum();
    assert!(count == 300 && lines.len() < 10, "{lines:?}");
}
