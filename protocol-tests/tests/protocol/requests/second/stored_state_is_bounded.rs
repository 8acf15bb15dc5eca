//! A client stores more and more on a small node. It is refused in time, and others go on.

use std::cell::{Cell, RefCell};

use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::{
    AddPartitionsToTxnRequest, AlterClientQuotasRequest, AlterUserScramCredentialsRequest,
    ConsumerGroupHeartbeatRequest, CreateAclsRequest, DeleteGroupsRequest,
    IncrementalAlterConfigsRequest, JoinGroupRequest, ListGroupsRequest,
};
use protocol_tests::acls::{ALLOW_EVERYONE, AUTHORIZER, acl};
use protocol_tests::cluster::Cluster;
use protocol_tests::metrics::commit;
use protocol_tests::quotas::alteration;
use protocol_tests::streams::join_with_readers;
use protocol_tests::transactions::{GROUP, TRANSACTION, find_coordinator, init_request};
use protocol_tests::wire::{
    Connection, commit_request, create_topics, group_id, produce_in_sequence, str_bytes, topic_name,
};
use protocol_tests::{Broker, skip_unless_barnabas};

const NODE_BYTES: u64 = 128 << 20;
const COORDINATOR_NOT_AVAILABLE: i16 = 15;
const NOT_ENOUGH_REPLICAS: i16 = 19;
const POLICY_VIOLATION: i16 = 44;
const HEAVY: &str = "heavy";

/// Fills the metadata, whose snapshots must fit into the memory too.
fn fill_metadata(store: impl Fn(&mut Connection, i64) -> i16) -> Broker {
    let (mut node, _) = fill(POLICY_VIOLATION, store);
    for _ in 0..2 {
        let peak = (node.peak_mib() as u64) << 20;
        println!("a peak of {peak} bytes");
        assert!(peak < NODE_BYTES / 4 * 3);
        node.kill();
        node.restart();
    }
    node
}

/// Calls `store` with new numbers until it returns `refusal`. Returns the node and the last number.
fn fill(refusal: i16, store: impl Fn(&mut Connection, i64) -> i16) -> (Broker, i64) {
    let node = Broker::start_with(&[
        ("node.memory.bytes", &NODE_BYTES.to_string()),
        ("offset.metadata.max.bytes", "32000"),
        ("offsets.topic.num.partitions", "1"),
        ("transaction.state.log.num.partitions", "1"),
        ("group.initial.rebalance.delay.ms", "0"),
        ("metadata.log.max.record.bytes.between.snapshots", "2000000"),
        AUTHORIZER,
        ALLOW_EVERYONE,
    ]);
    let mut client = Connection::open(&node);
    client.create_topic("t", 1);
    commit(&mut client, "running", "t", 0);
    find_coordinator(&mut client, TRANSACTION, "running");
    node.wait_until("the coordinator is loaded", || {
        client.call(4, &init_request("running", 60_000)).error_code == 0
    });
    assert_eq!(produce(&mut client, HEAVY, (0, 0)), 0);
    let first_error = (1..).find_map(|number| {
        assert!(
            number % 64 != 0 || node.anonymous_bytes() < NODE_BYTES,
            "at {number}"
        );
        Some((number, store(&mut client, number))).filter(|it| it.1 != 0)
    });
    let (last, code) = first_error.unwrap();
    assert_eq!(code, refusal, "at {last}");
    assert!(node.wait_for_log("refused to store more").contains(HEAVY));
    assert_eq!(produce(&mut client, HEAVY, (0, 1)), 0);
    assert_eq!(commit_as(&mut client, HEAVY, "running", ""), 0);
    // Two clients may share a counter by chance.
    assert!(
        ["a", "b", "c"]
            .iter()
            .any(|id| commit_as(&mut client, id, "new", "") == 0)
    );
    (node, last)
}

fn long_text(number: i64) -> String {
    format!("{number}{}", "x".repeat(30_000))
}

fn produce(client: &mut Connection, id: &str, producer: (i64, i32)) -> i16 {
    let response = client.call_as_client(id, 9, &produce_in_sequence("t", producer, b""));
    response.responses[0].partition_responses[0].error_code
}

fn commit_as(client: &mut Connection, id: &str, group: &str, metadata: &str) -> i16 {
    let mut request = commit_request(group, "t", 1);
    request.topics[0].partitions[0].committed_metadata = Some(str_bytes(metadata));
    client.call_as_client(id, 8, &request).topics[0].partitions[0].error_code
}

#[test]
fn new_offsets_and_topics_are_refused_until_groups_are_deleted() {
    skip_unless_barnabas!();
    let store = |client: &mut Connection, number: i64| {
        commit_as(client, HEAVY, &number.to_string(), &long_text(0))
    };
    let (node, last) = fill(COORDINATOR_NOT_AVAILABLE, store);
    let mut client = Connection::open(&node);
    assert_eq!(
        client.call(7, &create_topics("large", 9_000)).topics[0].error_code,
        POLICY_VIOLATION
    );
    assert_eq!(set_group_option(&mut client, "g", Some("50000")), 0);
    let validation = create_topics("large", 9_000).with_validate_only(true);
    assert_eq!(client.call(7, &validation).topics[0].error_code, 0);
    let groups = (1..last).map(|it| group_id(&it.to_string()));
    client.call(
        2,
        &DeleteGroupsRequest::default().with_groups_names(groups.collect()),
    );
    node.wait_until("the memory returns", || {
        node.anonymous_bytes() < NODE_BYTES / 3
    });
    for number in 1..last / 2 {
        node.wait_until("the memory is free", || store(&mut client, number) == 0);
    }
}

#[test]
fn running_groups_and_known_ids_go_on_while_their_client_is_refused() {
    skip_unless_barnabas!();
    let (node, last) = fill(COORDINATOR_NOT_AVAILABLE, |client, number| {
        commit_as(client, HEAVY, &number.to_string(), &long_text(0))
    });
    let mut client = Connection::open(&node);
    let join = ConsumerGroupHeartbeatRequest::default()
        .with_group_id(group_id("joined"))
        .with_rebalance_timeout_ms(60_000)
        .with_subscribed_topic_names(Some(vec![topic_name("t")]))
        .with_topic_partitions(Some(Vec::new()));
    let mut joins = ["a", "b", "c"]
        .iter()
        .map(|id| client.call_as_client(id, 0, &join));
    let member = joins.find(|it| it.error_code == 0).unwrap();
    (last..)
        .find(|it| commit_as(&mut client, HEAVY, &it.to_string(), "") != 0)
        .unwrap();
    let first = commit_request("joined", "t", 1)
        .with_member_id(member.member_id.unwrap())
        .with_generation_id_or_member_epoch(member.member_epoch);
    assert_eq!(
        client.call_as_client(HEAVY, 9, &first).topics[0].partitions[0].error_code,
        0
    );
    let refused = COORDINATOR_NOT_AVAILABLE;
    let join_code = |it| {
        client
            .call_as_client(HEAVY, 0, &join.clone().with_group_id(group_id(it)))
            .error_code
    };
    assert_eq!(
        ["joined", "running", "unknown"].map(join_code),
        [0, 0, refused]
    );
    let init_code = |it| {
        client
            .call_as_client(HEAVY, 4, &init_request(it, 60_000))
            .error_code
    };
    assert_eq!(["running", "unknown"].map(init_code), [0, refused]);
    assert!((1..100).all(|producer| produce(&mut client, HEAVY, (producer, 0)) == 0));
}

#[test]
fn full_nodes_stay_within_their_memory_while_others_stop() {
    skip_unless_barnabas!();
    let options = [
        ("node.memory.bytes", &*NODE_BYTES.to_string()),
        ("offset.metadata.max.bytes", "32000"),
        ("offsets.topic.num.partitions", "6"),
        ("offsets.topic.replication.factor", "3"),
    ];
    let mut cluster = Cluster::start_combined(3, &options);
    cluster.create_topic("t", 1, 3, &[]);
    let mut clients = [1, 2, 3].map(|id| cluster.connect(id));
    find_coordinator(&mut clients[0], GROUP, "0");
    cluster.wait_until_in_sync("__consumer_offsets");
    let mut groups = 0;
    let mut are_full = [false; 3];
    while are_full.contains(&false) {
        groups += 1;
        let group = groups.to_string();
        let at = usize::try_from(find_coordinator(&mut clients[0], GROUP, &group) - 1).unwrap();
        are_full[at] |=
            commit_as(&mut clients[at], HEAVY, &group, &long_text(0)) == COORDINATOR_NOT_AVAILABLE;
    }
    let check = |cluster: &Cluster| {
        for id in cluster.running_brokers() {
            let mut client = cluster.connect(id);
            cluster.wait_until("all groups are loaded", || {
                client.call(4, &ListGroupsRequest::default()).error_code == 0
            });
            let peak = cluster.node(id).peak_mib();
            println!("{groups} groups: {peak} MiB on node {id}");
            assert!((peak as u64) << 20 < NODE_BYTES / 8 * 7);
        }
    };
    for id in 1..=3 {
        cluster.stop(id);
        check(&cluster);
        cluster.restart(id);
        cluster.wait_until_in_sync("__consumer_offsets");
    }
    [1, 2].into_iter().for_each(|id| cluster.stop(id));
    check(&cluster);
}

#[test]
fn new_members_of_consumer_groups_are_refused() {
    skip_unless_barnabas!();
    fill(COORDINATOR_NOT_AVAILABLE, |client, number| {
        let request = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(group_id(&number.to_string()))
            .with_rebalance_timeout_ms(60_000)
            .with_subscribed_topic_names(Some(
                (0..8).map(|it| topic_name(&long_text(it))).collect(),
            ))
            .with_topic_partitions(Some(Vec::new()));
        client.call_as_client(HEAVY, 0, &request).error_code
    });
}

#[test]
fn new_transactional_ids_are_refused() {
    skip_unless_barnabas!();
    fill(COORDINATOR_NOT_AVAILABLE, |client, number| {
        client
            .call_as_client(HEAVY, 4, &init_request(&long_text(number), 60_000))
            .error_code
    });
}

/// `None` deletes the option.
fn set_group_option(client: &mut Connection, group: &str, value: Option<&str>) -> i16 {
    let option = AlterableConfig::default()
        .with_name(str_bytes("consumer.session.timeout.ms"))
        .with_config_operation(value.is_none().into())
        .with_value(value.map(str_bytes));
    let resource = AlterConfigsResource::default()
        .with_resource_type(32)
        .with_resource_name(str_bytes(group))
        .with_configs(vec![option]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    client.call_as_client(HEAVY, 1, &request).responses[0].error_code
}

#[test]
fn options_of_invented_groups_are_refused_but_can_be_deleted() {
    skip_unless_barnabas!();
    let node =
        fill_metadata(|client, number| set_group_option(client, &long_text(number), Some("50000")));
    let mut client = Connection::open(&node);
    assert_eq!(set_group_option(&mut client, &long_text(1), None), 0);
}

#[test]
fn new_acls_are_refused() {
    skip_unless_barnabas!();
    fill_metadata(|client, number| {
        let new = (0..8).map(|it| acl(&format!("Allow Read Group {}", long_text(8 * number + it))));
        let request = CreateAclsRequest::default().with_creations(new.collect());
        client.call_as_client(HEAVY, 3, &request).results[0].error_code
    });
}

/// Fills the metadata with one entry after the other. The first can still be replaced.
fn fill_and_replace(store: impl Fn(&mut Connection, i64) -> i16) {
    let node = fill_metadata(&store);
    let mut client = Connection::open(&node);
    (1..).find(|it| store(&mut client, *it) != 0).unwrap();
    assert_eq!(store(&mut client, 1), 0);
}

#[test]
fn new_users_are_refused() {
    skip_unless_barnabas!();
    fill_and_replace(|client, number| {
        let user = ScramCredentialUpsertion::default()
            .with_name(str_bytes(&long_text(number)))
            .with_mechanism(1)
            .with_iterations(4096)
            .with_salt(vec![1; 32].into())
            .with_salted_password(vec![2; 32].into());
        let request = AlterUserScramCredentialsRequest::default().with_upsertions(vec![user]);
        client.call_as_client(HEAVY, 0, &request).results[0].error_code
    });
}

mod release {
    use super::*;

    #[test]
    fn restarts_hardly_raise_the_point_of_refusal() {
        skip_unless_barnabas!();
        let store = |client: &mut Connection, number: i64| {
            commit_as(client, HEAVY, &number.to_string(), &long_text(0))
        };
        let (mut node, mut last) = fill(COORDINATOR_NOT_AVAILABLE, store);
        for _ in 0..3 {
            node.kill();
            node.restart();
            let mut client = Connection::open(&node);
            commit(&mut client, "running", "t", 1);
            last = (last..).find(|it| store(&mut client, *it) != 0).unwrap();
            println!("refused at {} MiB", node.anonymous_bytes() >> 20);
        }
        assert!(node.anonymous_bytes() < NODE_BYTES / 10 * 7);
    }

    #[test]
    fn new_classic_members_are_refused() {
        skip_unless_barnabas!();
        fill(COORDINATOR_NOT_AVAILABLE, |client, number| {
            let protocol = JoinGroupRequestProtocol::default()
                .with_name(str_bytes("p"))
                .with_metadata(vec![1; 200_000].into());
            let request = JoinGroupRequest::default()
                .with_group_id(group_id(&number.to_string()))
                .with_session_timeout_ms(600_000)
                .with_protocol_type(str_bytes("other"))
                .with_protocols(vec![protocol]);
            client.call_as_client(HEAVY, 0, &request).error_code
        });
    }

    #[test]
    fn invented_producers_are_refused() {
        skip_unless_barnabas!();
        fill(NOT_ENOUGH_REPLICAS, |client, number| {
            produce(client, HEAVY, (number, 0))
        });
    }

    #[test]
    fn new_quotas_are_refused() {
        skip_unless_barnabas!();
        let rate = Cell::new(1.0);
        fill_and_replace(|client, number| {
            let new_rate = ("producer_byte_rate", Some(rate.replace(rate.get() + 1.0)));
            let entry = alteration(&[("user", Some(&long_text(number)))], &[new_rate]);
            let request = AlterClientQuotasRequest::default().with_entries(vec![entry]);
            client.call_as_client(HEAVY, 1, &request).entries[0].error_code
        });
    }

    #[test]
    fn the_partitions_of_open_transactions_are_refused() {
        skip_unless_barnabas!();
        const PARTITIONS: i32 = 5_000;
        let topic = "w".repeat(200);
        let producers = RefCell::new(Vec::new());
        fill(COORDINATOR_NOT_AVAILABLE, |client, number| {
            // All ids exist before memory is scarce.
            if number == 1 {
                client.create_topic(&topic, PARTITIONS);
                let init = |id: i32| client.call(4, &init_request(&id.to_string(), 900_000));
                producers.replace((0..5_000).map(init).collect());
            }
            let producer = &producers.borrow()[usize::try_from(number).unwrap()];
            let added = AddPartitionsToTxnTopic::default()
                .with_name(topic_name(&topic))
                .with_partitions((0..PARTITIONS).collect());
            let request = AddPartitionsToTxnRequest::default()
                .with_v3_and_below_transactional_id(str_bytes(&number.to_string()).into())
                .with_v3_and_below_producer_id(producer.producer_id)
                .with_v3_and_below_producer_epoch(producer.producer_epoch)
                .with_v3_and_below_topics(vec![added]);
            let response = client.call_as_client(HEAVY, 3, &request);
            response.results_by_topic_v3_and_below[0].results_by_partition[0].partition_error_code
        });
    }

    #[test]
    fn assignments_that_a_timer_computes_are_refused() {
        skip_unless_barnabas!();
        let node = Broker::start_with(&[
            ("node.memory.bytes", &NODE_BYTES.to_string()),
            ("offsets.topic.num.partitions", "1"),
            ("group.streams.initial.rebalance.delay.ms", "3000"),
        ]);
        let mut client = Connection::open(&node);
        client.create_topic("t", 1_000);
        commit(&mut client, "running", "t", 0);
        for group in 0..60 {
            // On a slow machine, the first timers end before the last groups begin.
            let code = join_with_readers(&mut client, &group.to_string(), "t", 120);
            assert!([0, COORDINATOR_NOT_AVAILABLE].contains(&code), "{code}");
        }
        node.wait_for_log("refused to store more for a group");
        assert_eq!(commit_as(&mut client, HEAVY, "running", ""), 0);
        assert!(node.anonymous_bytes() < NODE_BYTES);
    }
}
