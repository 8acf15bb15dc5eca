//! ACLs apply from the start of a node on, to forwarded requests, and to the nodes themselves.

use std::process::Command;

use kafka_protocol::messages::{
    CreateAclsRequest, DeleteTopicsRequest, FetchResponse, HeartbeatRequest, InitProducerIdRequest,
};
use protocol_tests::acls::{
    self, ALLOW_EVERYONE, AUTHORIZER, NODE_PRINCIPAL, acl, prepare_cluster,
};
use protocol_tests::cluster::{Cluster, QUICK_FAILOVER, Roles};
use protocol_tests::log_dirs::prepare_with_kafka_data;
use protocol_tests::process::run;
use protocol_tests::tools::{kcat, kcat_with_input};
use protocol_tests::wait::LIMIT;
use protocol_tests::wire::{self, Connection, create_topics, group_id, metadata, str_bytes};
use protocol_tests::{Broker, BrokerKind, skip_unless_barnabas};

use BrokerKind::{ApacheKafka, Barnabas};

const UNKNOWN_SERVER_ERROR: i16 = -1;
const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
const TOPIC_AUTHORIZATION_FAILED: i16 = 29;
const GROUP_AUTHORIZATION_FAILED: i16 = 30;
const CLUSTER_AUTHORIZATION_FAILED: i16 = 31;

fn topic_error(client: &mut Connection, topic: &str) -> i16 {
    let request = metadata(topic).with_allow_auto_topic_creation(true);
    client.call(12, &request).topics[0].error_code
}

fn creation_error(client: &mut Connection, topic: &str) -> i16 {
    client.call(7, &create_topics(topic, 1)).topics[0].error_code
}

fn group_error(client: &mut Connection, group: &str) -> i16 {
    let request = HeartbeatRequest::default().with_group_id(group_id(group));
    client.call(4, &request).error_code
}

fn lines_with(node: &Broker, text: &str) -> Vec<String> {
    let output = node.output();
    let lines = output.lines().filter(|line| line.contains(text));
    lines.map(str::to_owned).collect()
}

/// The node registers, takes producer ids and creates its internal topics without any permission.
#[test]
fn a_node_alone_serves_a_client_that_is_no_super_user() {
    skip_unless_barnabas!();
    let mut broker = Broker::start_with(&[AUTHORIZER, ALLOW_EVERYONE]);
    let granted = [
        "Allow Write Topic own-...",
        "Allow Read Topic own-...",
        "Allow Create Topic own-...",
        "Allow Describe Topic other",
        "Allow Read Group own",
        "Allow Write TransactionalId own",
    ];
    acls::create(&mut Connection::open(&broker), granted.map(acl));
    broker.kill();
    broker.set_option(ALLOW_EVERYONE.0, "false");
    broker.restart();

    let produce = ["-P", "-t", "own-1", "-X", "transactional.id=own"];
    kcat_with_input(&broker, &produce, b"one\n");
    let consume = ["-G", "own", "-o", "beginning", "-c", "1", "own-1"];
    assert_eq!(kcat(&broker, &consume), b"one\n");
    let mut client = Connection::open(&broker);
    let init = InitProducerIdRequest::default().with_transactional_id(None);
    assert_eq!(client.call(4, &init).error_code, 0);
    assert_eq!(
        topic_error(&mut client, "other"),
        TOPIC_AUTHORIZATION_FAILED
    );
    assert_eq!(acls::count(&mut client), Err(CLUSTER_AUTHORIZATION_FAILED));
}

#[test]
fn a_change_applies_to_open_connections_and_each_refusal_has_one_line() {
    skip_unless_barnabas!();
    let broker = Broker::start_with(&[AUTHORIZER, ALLOW_EVERYONE]);
    let mut client = Connection::open(&broker);
    client.create_topic("t", 3);
    assert_eq!(client.try_produce("t", b"one"), 0);
    let denied = ["Deny All Topic t", "Deny Read Group *"];
    acls::create(&mut client, denied.map(acl));

    assert_eq!(client.try_produce("t", b"two"), TOPIC_AUTHORIZATION_FAILED);
    let mut fetch = wire::fetch("t", 0);
    let second = fetch.topics[0].partitions[0].clone().with_partition(1);
    fetch.topics[0].partitions.push(second);
    let fetched = client.call(12, &fetch).responses.remove(0).partitions;
    let codes: Vec<i16> = fetched.iter().map(|it| it.error_code).collect();
    assert_eq!(codes, [TOPIC_AUTHORIZATION_FAILED; 2]);
    // A list that omits something is no refusal.
    let all = metadata("").with_topics(None);
    assert!(client.call(12, &all).topics.is_empty());
    assert_eq!(group_error(&mut client, "a\nb"), GROUP_AUTHORIZATION_FAILED);
    broker.wait_for_log("request = Heartbeat");
    let lines = lines_with(&broker, " is Denied ");
    let expected = [
        ("WRITE", "Topic:LITERAL:t", "Produce"),
        ("READ", "Topic:LITERAL:t", "Fetch"),
        ("READ", "Group:LITERAL:a\\nb", "Heartbeat"),
    ];
    assert_eq!(lines.len(), expected.len(), "{lines:?}");
    for (line, (operation, resource, api)) in lines.iter().zip(expected) {
        let expected = format!(
            "Principal = User:ANONYMOUS is Denied operation = {operation} from host = 127.0.0.1 on \
             resource = {resource} for request = {api}, because an ACL denies it"
        );
        assert!(line.contains(&expected), "{line}");
    }

    let set_level = |client: &mut Connection, level| {
        let logger = "kafka.authorizer.logger";
        let resource = (8, "1");
        protocol_tests::topics::alter_option(client, resource, logger, Some(level))
    };
    assert_eq!(set_level(&mut client, "WARN"), 0);
    group_error(&mut client, "unlogged");
    assert_eq!(set_level(&mut client, "INFO"), 0);
    for _ in 0..2000 {
        group_error(&mut client, "flood");
    }
    acls::delete(&mut client, acl(denied[0]));
    assert_eq!(client.try_produce("t", b"three"), 0);
    broker.wait_for_log("LITERAL:flood");
    assert!(lines_with(&broker, "LITERAL:flood").len() < 1000);
    assert_eq!(lines_with(&broker, "LITERAL:unlogged"), [""; 0]);
}

#[test]
fn only_a_client_with_both_permissions_deletes_a_topic_also_during_its_creation() {
    skip_unless_barnabas!();
    let broker = Broker::start_with(&[AUTHORIZER, ALLOW_EVERYONE]);
    let mut client = Connection::open(&broker);
    client.create_topic("hidden", 1);
    let rules = [
        "Allow Alter Cluster kafka-cluster",
        "Allow Delete Topic hidden",
        "Deny Describe Topic hidden",
        "Allow Create Topic new-...",
        "Allow Describe Topic new-...",
    ];
    acls::create(&mut client, rules.map(acl));
    let delete = |client: &mut Connection, topic: &str| {
        let request = DeleteTopicsRequest::default().with_timeout_ms(60_000);
        let request = request.with_topic_names(vec![wire::topic_name(topic)]);
        client.call(5, &request).responses[0].error_code
    };
    assert_eq!(delete(&mut client, "hidden"), TOPIC_AUTHORIZATION_FAILED);
    for topic in (0..20).map(|number| format!("new-{number}")) {
        std::thread::scope(|scope| {
            scope.spawn(|| creation_error(&mut Connection::open(&broker), &topic));
            let mut codes = std::iter::repeat_with(|| delete(&mut client, &topic)).take(1_000_000);
            let first_other = codes.find(|code| *code != UNKNOWN_TOPIC_OR_PARTITION);
            assert_eq!(first_other, Some(TOPIC_AUTHORIZATION_FAILED));
        });
    }
}

#[test]
fn acls_in_a_directory_of_apache_kafka_take_effect() {
    skip_unless_barnabas!();
    let settings = [AUTHORIZER, ALLOW_EVERYONE, ("log.retention.ms", "-1")];
    let mut broker = prepare_with_kafka_data("clean", &settings);
    broker.restart();
    let mut client = Connection::open(&broker);
    // Only alice may use the topic `keys` and the groups, and everybody may describe the cluster.
    assert_eq!(topic_error(&mut client, "keys"), TOPIC_AUTHORIZATION_FAILED);
    assert_eq!(topic_error(&mut client, "codecs"), 0);
    assert_eq!(group_error(&mut client, "g"), GROUP_AUTHORIZATION_FAILED);
    assert_eq!(acls::count(&mut client), Ok(6));
    let mut controller = Connection::open_to_port(broker.controller_port());
    let refused = creation_error(&mut controller, "prefixed");
    assert_eq!(refused, TOPIC_AUTHORIZATION_FAILED);
    assert_eq!(lines_with(&broker, "are not enforced: every"), [""; 0]);

    broker.stop();
    broker.set_option(AUTHORIZER.0, &AUTHORIZER.1.replace("izer", "iser"));
    broker.launch();
    let (status, output) = broker.wait_for_exit();
    assert!(
        !status.success() && output.contains("would not be enforced"),
        "{output}"
    );
}

#[test]
fn a_separate_controller_with_stored_acls_refuses_an_unknown_authorizer() {
    skip_unless_barnabas!();
    let roles = [(Barnabas, Roles::Controller), (Barnabas, Roles::Broker)];
    let mut cluster = Cluster::start(&roles, &[AUTHORIZER, ALLOW_EVERYONE]);
    let rule = acl("Allow Read Topic orders");
    acls::create(&mut Connection::open(cluster.node(2)), [rule]);
    cluster.stop(2);
    cluster.stop(1);
    let controller = cluster.node_mut(1);
    controller.set_option(AUTHORIZER.0, "com.example.Authorizer");
    controller.launch();
    let (status, output) = controller.wait_for_exit();
    assert!(
        !status.success() && output.contains("would not be enforced"),
        "{output}"
    );
}

#[test]
fn a_restarted_controller_serves_only_super_users_until_it_has_caught_up() {
    skip_unless_barnabas!();
    let mut cluster = prepare_cluster(&[(Barnabas, Roles::Controller); 3], &[]);
    for id in cluster.ids() {
        let node = cluster.node_mut(id);
        let internal = node.controller_address();
        let open = node.bootstrap();
        node.set_option(
            "listeners",
            &format!("CONTROLLER://{internal},OPEN://{open}"),
        );
        node.set_option("controller.listener.names", "CONTROLLER,OPEN");
        let protocols = "CONTROLLER:SSL,SSL:SSL,OPEN:PLAINTEXT";
        node.set_option("listener.security.protocol.map", protocols);
    }
    let count_at = |cluster: &Cluster, id| acls::count(&mut Connection::open(cluster.node(id)));
    cluster.start_nodes(&[1, 2, 3]);
    for id in cluster.ids() {
        cluster.wait_until("the ACLs are loaded", || count_at(&cluster, id) == Ok(0));
    }
    cluster.stop(3);
    let denial = CreateAclsRequest::default().with_creations(vec![acl("Deny Describe Cluster")]);
    cluster.wait_until("the active controller has created the ACL", || {
        let responses = [1, 2].map(|id| cluster.try_call(id, 3, &denial));
        let mut responses = responses.into_iter().flatten();
        responses.any(|it| it.results[0].error_code == 0)
    });
    cluster.kill(1);
    cluster.kill(2);

    // The log of this controller has no ACL, so it would allow everything.
    cluster.restart(3);
    assert_eq!(count_at(&cluster, 3), Err(UNKNOWN_SERVER_ERROR));
    let mut client = Connection::open(cluster.node(3));
    assert_eq!(creation_error(&mut client, "t"), UNKNOWN_SERVER_ERROR);
    cluster.start_nodes(&[1, 2]);
    for id in [3, 2, 1] {
        let loaded = || Some(count_at(&cluster, id)).filter(|it| *it != Err(UNKNOWN_SERVER_ERROR));
        let first = cluster.wait_for("the ACLs are loaded", loaded);
        assert_eq!(first, Err(CLUSTER_AUTHORIZATION_FAILED));
    }
}

#[test]
fn voters_that_are_no_super_users_name_the_cause() {
    skip_unless_barnabas!();
    let nodes = [(Barnabas, Roles::Controller); 2];
    let mut cluster = Cluster::prepare(&nodes, &[AUTHORIZER]);
    cluster.start_nodes(&[1, 2]);
    let node = cluster.node(1);
    node.wait_for_log("super.users lacks User:ANONYMOUS");
    node.wait_for_log("fail: This controller has not loaded the ACLs yet");
    node.wait_for_log("for request = VoterMessage, because only super.users are served");
}

/// The broker is a super user, so the controller refuses only what it knows to come from the client.
fn forwarded_requests_keep_their_client(controller: BrokerKind, broker: BrokerKind) {
    let nodes = [(controller, Roles::Controller), (broker, Roles::Broker)];
    let mut cluster = prepare_cluster(&nodes, &[]);
    cluster.start_all();
    let mut client = Connection::open(cluster.node(2));
    let rules = [
        acl("Allow Alter Cluster"),
        acl("Allow Create Topic here").with_host(str_bytes("127.0.0.1")),
        acl("Allow Create Topic elsewhere").with_host(str_bytes("10.0.0.1")),
        acl("Allow All Topic other").with_principal(str_bytes("User:other")),
    ];
    acls::create(&mut client, rules);
    // Kafka's controller applies its own changes a moment after it has committed them.
    cluster.wait_until("the controller has the ACLs", || {
        let request = create_topics("other", 1).with_validate_only(true);
        client.call(7, &request).topics[0].error_code == TOPIC_AUTHORIZATION_FAILED
    });
    let codes = ["here", "elsewhere", "other"].map(|it| creation_error(&mut client, it));
    let denied = TOPIC_AUTHORIZATION_FAILED;
    assert_eq!(codes, [0, denied, denied]);
    assert_eq!(acls::count(&mut client), Ok(4));
    assert_eq!(client.try_produce("here", b"one"), denied);
    cluster.wait_until("a topic without ACLs is created", || {
        topic_error(&mut client, "automatic") == 0
    });
}

#[test]
fn a_follower_without_cluster_action_says_so_once_and_recovers() {
    skip_unless_barnabas!();
    let nodes = [Roles::Controller, Roles::Broker, Roles::Broker].map(|it| (Barnabas, it));
    let mut cluster = prepare_cluster(&nodes, QUICK_FAILOVER);
    cluster.node_mut(2).set_option("super.users", "");
    cluster.start_all();
    cluster.create_topic_on("t", &[&[2, 3][..]; 20], &[]);
    cluster.wait_until_in_sync("t");
    let mut client = Connection::open(cluster.node(2));
    acls::create(&mut client, [acl("Allow Alter Cluster")]);
    let warning =
        "partitions cannot be replicated, because broker 2 denies this node the operation";
    cluster.node(3).wait_for_log(warning);
    client.produce("t", 1, &[b"one"]);
    cluster.wait_for_partitions("t", |partitions| partitions[0].isr == [2]);

    let granted = acl("Allow ClusterAction Cluster").with_principal(str_bytes(NODE_PRINCIPAL));
    acls::create(&mut client, [granted]);
    cluster.wait_until_in_sync("t");
    // Each line is repeated after a minute.
    assert!(lines_with(cluster.node(3), warning).len() <= 3);
    assert_eq!(lines_with(cluster.node(3), "AUTHORIZATION_FAILED"), [""; 0]);
    let denials = lines_with(cluster.node(2), "is Denied operation = CLUSTER_ACTION");
    assert!((1..=3).contains(&denials.len()), "{denials:?}");
}

#[test]
fn transactions_between_brokers_need_cluster_action() {
    skip_unless_barnabas!();
    let nodes = [Roles::Controller, Roles::Broker, Roles::Broker].map(|it| (Barnabas, it));
    let mut cluster = prepare_cluster(&nodes, &[("transaction.state.log.num.partitions", "2")]);
    cluster.node_mut(2).set_option("super.users", "");
    cluster.start_all();
    // Broker 2 coordinates the transactional id `a`, and broker 3 the id `b`.
    cluster.create_topic_on("__transaction_state", &[&[3], &[2]], &[]);
    cluster.create_topic_on("at-2", &[&[2]], &[]);
    cluster.create_topic_on("at-3", &[&[3]], &[]);
    let mut client = Connection::open(cluster.node(2));
    acls::create(&mut client, [acl("Allow Alter Cluster")]);
    let produce = |topic: &str, id: &str| {
        let mut command = Command::new("kcat");
        command.args(["-b", &cluster.node(2).bootstrap(), "-P", "-t", topic]);
        command.args(["-X", &format!("transactional.id={id}")]);
        run("kcat", &mut command, b"one\n", LIMIT)
    };
    let denied = "because broker 2 denies this node the operation ClusterAction";
    produce("at-2", "b").expect_success();
    let line = cluster.node(3).wait_for_log("transactions cannot end");
    assert!(line.contains(denied), "{line}");
    assert!(!produce("at-3", "a").status.success());
    let line = cluster.node(3).wait_for_log("writes cannot be verified");
    assert!(line.contains(denied), "{line}");

    let granted = acl("Allow ClusterAction Cluster").with_principal(str_bytes(NODE_PRINCIPAL));
    acls::create(&mut client, [granted]);
    cluster.wait_until("the marker is written", || {
        client.end_offset("at-2", 0) == 2
    });
}

#[test]
fn a_broker_that_its_controller_denies_says_so_and_recovers() {
    skip_unless_barnabas!();
    let nodes = [(Barnabas, Roles::Controller), (Barnabas, Roles::Broker)];
    let cluster = Cluster::start(&nodes, &[AUTHORIZER, ALLOW_EVERYONE]);
    let mut controller = Connection::open_to_port(cluster.node(1).controller_port());
    acls::create(&mut controller, [acl("Allow Alter Cluster")]);
    let broker = cluster.node(2);
    let mut client = Connection::open(broker);
    let line = broker.wait_for_log("the metadata log cannot be fetched");
    assert!(line.contains("denies this node the operation ClusterAction"));

    acls::create(&mut controller, [acl("Allow ClusterAction Cluster")]);
    cluster.wait_until("the broker follows the metadata again", || {
        acls::count(&mut client) == Ok(2)
    });
    assert_eq!(creation_error(&mut client, "t"), 0);
}

/// Earlier releases ran with these options, under which Apache Kafka elects no leader.
#[test]
fn voters_without_sasl_need_no_super_users_while_everyone_is_allowed() {
    skip_unless_barnabas!();
    let mut cluster = Cluster::start_combined(3, &[AUTHORIZER, ALLOW_EVERYONE]);
    cluster.create_topic("orders", 1, 3, &[]);
    cluster.stop(3);
    cluster.restart(3);
    cluster.wait_until_in_sync("orders");
}

#[test]
fn a_broker_warns_of_a_controller_without_an_authorizer() {
    skip_unless_barnabas!();
    let mut cluster = Cluster::prepare(
        &[(Barnabas, Roles::Controller), (Barnabas, Roles::Broker)],
        &[],
    );
    cluster.node_mut(2).set_option(AUTHORIZER.0, AUTHORIZER.1);
    cluster.start_all();
    cluster
        .node(2)
        .wait_for_log("the active controller has no authorizer");
}

#[test]
fn a_node_logs_no_denial_of_its_own_check_of_the_authorizer() {
    skip_unless_barnabas!();
    let no_elections = ("controller.quorum.fetch.timeout.ms", "60000");
    let mut cluster = prepare_cluster(&[(Barnabas, Roles::Both); 3], &[no_elections]);
    for id in cluster.ids() {
        cluster.node_mut(id).set_option(ALLOW_EVERYONE.0, "false");
    }
    cluster.start_all();
    for id in cluster.ids() {
        assert_eq!(
            lines_with(cluster.node(id), "request = DescribeAcls"),
            [""; 0]
        );
    }
}

#[test]
fn waiting_fetches_get_no_records_after_their_permission_is_gone() {
    skip_unless_barnabas!();
    let broker = Broker::start_with(&[AUTHORIZER, ALLOW_EVERYONE]);
    let mut admin = Connection::open(&broker);
    let mut reader = Connection::open(&broker);
    for topic in ["t", "marker"] {
        admin.create_topic_with_leaders(topic, 1);
    }
    let fetch = wire::fetch("t", 0)
        .with_min_bytes(1)
        .with_max_wait_ms(wire::FOR_EVER_MS);
    reader.send(&wire::frame(12, 1, &fetch).repeat(4)).unwrap();
    reader
        .send(&wire::frame(9, 2, &wire::produce("marker", 1, &[b"x"])))
        .unwrap();
    broker.wait_until("the fetches have arrived", || {
        admin.end_offset("marker", 0) == 1
    });
    acls::create(&mut admin, [acl("Allow Write Topic t")]);
    admin.produce("t", 1, &[b"late"]);
    for _ in 0..4 {
        let (_, response) = reader.receive_response::<FetchResponse>(12);
        let partition = &response.responses[0].partitions[0];
        assert_eq!(partition.error_code, TOPIC_AUTHORIZATION_FAILED);
        assert!(partition.records.as_ref().is_none_or(|it| it.is_empty()));
    }
}

#[test]
fn the_former_class_of_kafka_enforces_acls() {
    skip_unless_barnabas!();
    let former = (AUTHORIZER.0, "kafka.security.authorizer.AclAuthorizer");
    let mut broker = Broker::start_with(&[former, ALLOW_EVERYONE]);
    acls::create(&mut Connection::open(&broker), [acl("Deny All Topic t")]);
    broker.stop();
    broker.restart();
    assert_eq!(
        topic_error(&mut Connection::open(&broker), "t"),
        TOPIC_AUTHORIZATION_FAILED
    );
}

mod release {
    use super::*;

    #[test]
    fn a_controller_of_apache_kafka_gets_the_client_of_a_forwarded_request() {
        skip_unless_barnabas!();
        forwarded_requests_keep_their_client(ApacheKafka, Barnabas);
    }

    #[test]
    fn a_broker_of_apache_kafka_passes_on_the_client_of_a_forwarded_request() {
        skip_unless_barnabas!();
        forwarded_requests_keep_their_client(Barnabas, ApacheKafka);
    }
}
