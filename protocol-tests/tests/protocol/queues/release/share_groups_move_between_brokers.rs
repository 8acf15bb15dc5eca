//! Barnabas and Apache Kafka continue each other's share groups: on one directory, and as the group
//! coordinator, the share coordinator and the leader in one cluster.

use std::collections::BTreeSet;

use kafka_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use kafka_protocol::messages::{
    AlterShareGroupOffsetsRequest, DeleteGroupsRequest, ListGroupsRequest, ProduceRequest,
};
use protocol_tests::BrokerKind::{ApacheKafka, Barnabas};
use protocol_tests::built_in_tools::run_built_in_tool;
use protocol_tests::cluster::{Cluster, QUICK_FAILOVER, Roles};
use protocol_tests::log_dirs::names_in;
use protocol_tests::share::{
    ACCEPT, EARLIEST, Member, QUICK_GROUPS, REJECT, RELEASE, SHARE, Session, set_group_options,
    start_offset_and_lag,
};
use protocol_tests::transactions::{GROUP, find_coordinator, id_in_partition};
use protocol_tests::wait::{LIMIT, poll, wait_until};
use protocol_tests::wire::{Connection, group_id, produce, topic_name};
use protocol_tests::{Broker, KafkaRelease, skip_unless_barnabas};
use uuid::Uuid;

use crate::queues::share_coordinator_keeps_state::base64_id;

const TOPIC: &str = "jobs";
const RECORDS: i64 = 6;

/// Few redeliveries shrink, and a member outlasts a restart.
const OPTIONS: &[(&str, &str)] = &[
    ("group.share.delivery.count.limit", "10"),
    ("group.share.record.lock.duration.ms", "60000"),
];

fn records(partition: i32) -> ProduceRequest {
    let mut request = produce(TOPIC, -1, &[b"0", b"1", b"2", b"3", b"4", b"5"]);
    request.topic_data[0].partition_data[0].index = partition;
    request
}

/// Checks that the earlier turns have left their records, finishes the last one, and releases the
/// others. So the stored state has finished records behind unfinished ones.
#[track_caller]
fn take_turn(leader: &Broker, group: &str, partition: (Uuid, i32), turn: i16) {
    let mut session = Session::new(leader, group, partition);
    session.version = 1;
    let last = RECORDS - i64::from(turn);
    let mut deliveries = Vec::new();
    // Apache Kafka returns errors while it loads the state.
    poll(LIMIT, || {
        for (offsets, count) in session.fetch().acquired {
            deliveries.extend(offsets.map(|offset| (offset, count)));
        }
        deliveries
            .iter()
            .any(|(offset, _)| *offset >= last)
            .then_some(())
    });
    let expected: Vec<_> = (0..=last).map(|offset| (offset, turn)).collect();
    assert_eq!(deliveries, expected, "{group}, partition {}", partition.1);
    let kind = if turn % 2 == 0 { REJECT } else { ACCEPT };
    assert_eq!(
        session.close(&[(0..=last - 1, RELEASE), (last..=last, kind)]),
        0
    );
}

#[track_caller]
fn wait_for_lag(coordinator: &Broker, group: &str, partition: i32, turn: i16) {
    let mut client = Connection::open(coordinator);
    let expected = Some((0, RECORDS - i64::from(turn)));
    wait_until(
        &format!("{group} has {expected:?} in partition {partition}"),
        || start_offset_and_lag(&mut client, group, (TOPIC, partition)) == expected,
    );
}

#[test]
fn a_directory_goes_to_apache_kafka_and_back() {
    skip_unless_barnabas!();
    KafkaRelease::V4_4.select();
    let mut broker = Broker::prepare(&[QUICK_GROUPS, OPTIONS].concat());
    broker.use_kafka_settings();
    broker.restart();
    let mut client = Connection::open(&broker);
    let partition = (client.create_topic(TOPIC, 1), 0);
    client.call(9, &records(0));
    create_groups_without_members(&mut client);
    // Kafka applies an option only after its response, so all are set before it runs.
    for number in 0..4 {
        set_group_options(&mut client, &format!("group-{number}"), &[EARLIEST]);
    }
    // Each broker continues the groups of all earlier ones, and creates another.
    let mut members: Vec<Member> = Vec::new();
    for release in [
        None,
        Some(KafkaRelease::V4_4),
        None,
        Some(KafkaRelease::V4_1),
    ] {
        if release == Some(KafkaRelease::V4_1) {
            visit_level_2(&broker);
        }
        if !members.is_empty() {
            broker.stop();
            match release {
                Some(release) => broker.switch_to_kafka(release),
                None => broker.switch_to(Barnabas),
            }
            broker.restart();
        }
        let mut client = Connection::open(&broker);
        let group = format!("group-{}", members.len());
        members.push(Member::join(&mut client, &group, &[TOPIC]));
        for (turn, member) in (1..).zip(members.iter_mut().rev()) {
            member.assignment.clear();
            assert_eq!(
                member.heartbeat(&mut client).error_code,
                0,
                "{}",
                member.group
            );
            assert_eq!(member.assignment, [partition], "{}", member.group);
            take_turn(&broker, &member.group, partition, turn);
            // Kafka 4.1 has no lag.
            if release != Some(KafkaRelease::V4_1) {
                wait_for_lag(&broker, &member.group, 0, turn);
            }
        }
        let listed = client.call(5, &ListGroupsRequest::default()).groups;
        let types: Vec<_> = listed.iter().map(|it| it.group_type.as_str()).collect();
        assert_eq!(types, vec!["share"; members.len() + 1]);
    }
    take_turn(&broker, "reset", partition, 1);
}

/// Raises `share.version` to a level that Kafka 4.1 does not know, and lowers it again.
fn visit_level_2(broker: &Broker) {
    let newest_snapshot = || {
        let names = names_in(&broker.log_dir().join("__cluster_metadata-0")).into_iter();
        names.filter(|it| it.ends_with(".checkpoint")).max()
    };
    let before = newest_snapshot();
    for (action, level) in [("upgrade", 2), ("downgrade", 1)] {
        let server = broker.bootstrap();
        let feature = format!("share.version={level}");
        let arguments = ["--bootstrap-server", &server, action, "--feature", &feature];
        run_built_in_tool("features", &arguments, b"").expect_success();
    }
    wait_until("a snapshot follows", || newest_snapshot() > before);
}

/// Leaves the group `reset`, which only has a start offset, and the records of a deleted group.
fn create_groups_without_members(client: &mut Connection) {
    find_coordinator(client, GROUP, "reset");
    let partition = AlterShareGroupOffsetsRequestPartition::default().with_start_offset(0);
    let topic = AlterShareGroupOffsetsRequestTopic::default()
        .with_topic_name(topic_name(TOPIC))
        .with_partitions(vec![partition]);
    let request = AlterShareGroupOffsetsRequest::default().with_topics(vec![topic]);
    let response = client.call(0, &request.with_group_id(group_id("reset")));
    assert_eq!(response.responses[0].partitions[0].error_code, 0);

    Member::join(client, "deleted", &[TOPIC]).leave(client);
    let request = DeleteGroupsRequest::default().with_groups_names(vec![group_id("deleted")]);
    assert_eq!(client.call(2, &request).results[0].error_code, 0);
}

#[test]
fn a_mixed_cluster_serves_a_group_with_each_role_on_each_kind_of_broker() {
    skip_unless_barnabas!();
    KafkaRelease::V4_4.select();
    let ours = 2;
    let kafka = 3;
    let nodes = [
        (Barnabas, Roles::Controller),
        (Barnabas, Roles::Broker),
        (ApacheKafka, Roles::Broker),
    ];
    let on_both = [
        ("offsets.topic.num.partitions", "2"),
        ("offsets.topic.replication.factor", "2"),
        ("share.coordinator.state.topic.num.partitions", "2"),
        ("share.coordinator.state.topic.replication.factor", "2"),
        ("share.coordinator.state.topic.min.isr", "1"),
        ("auto.leader.rebalance.enable", "false"),
    ];
    let mut cluster = Cluster::start(
        &nodes,
        &[QUICK_FAILOVER, QUICK_GROUPS, OPTIONS, &on_both].concat(),
    );
    let mut client = Connection::open(cluster.node(ours));
    let groups = [0, 1].map(|partition| id_in_partition("group", partition, 2));
    // A broker that has the topic also has these earlier options.
    for group in [&groups[0], &groups[1], "console"] {
        set_group_options(&mut client, group, &[EARLIEST]);
    }
    // Neighbouring partitions have different share coordinators.
    let replicas: [&[i32]; 4] = [
        &[ours, kafka],
        &[ours, kafka],
        &[kafka, ours],
        &[kafka, ours],
    ];
    let topic_id = cluster.create_topic_on(TOPIC, &replicas, &[]);
    let leader = |cluster: &Cluster, partition| cluster.leader(TOPIC, partition);
    for partition in 0..4 {
        let mut client = Connection::open(cluster.node(leader(&cluster, partition)));
        let response = client.call(9, &records(partition));
        assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
    }

    let mut placements = BTreeSet::new();
    for group in &groups {
        let coordinator = find_coordinator(&mut client, GROUP, group);
        Member::join(
            &mut Connection::open(cluster.node(coordinator)),
            group,
            &[TOPIC],
        );
        for partition in 0..4 {
            let key = format!("{group}:{}:{partition}", base64_id(topic_id));
            let share_coordinator = find_coordinator(&mut client, SHARE, &key);
            placements.insert([coordinator, share_coordinator, leader(&cluster, partition)]);
        }
    }
    assert_eq!(placements.len(), 8, "{placements:?}");
    the_built_in_consumer_reads_from_both(&cluster);

    let take_turns = |cluster: &Cluster, turn| {
        for topic in [TOPIC, "__consumer_offsets", "__share_group_state"] {
            let running = cluster.running_brokers();
            cluster.wait_for_partitions(topic, |all| all.iter().all(|it| it.isr == running));
        }
        for group in &groups {
            let id = find_coordinator(&mut Connection::open(cluster.any_broker()), GROUP, group);
            for partition in 0..4 {
                let leader = cluster.node(leader(cluster, partition));
                take_turn(leader, group, (topic_id, partition), turn);
                wait_for_lag(cluster.node(id), group, partition, turn);
            }
        }
    };
    take_turns(&cluster, 1);
    cluster.stop(ours);
    take_turns(&cluster, 2);
    cluster.restart(ours);
    take_turns(&cluster, 3);
    cluster.stop(kafka);
    take_turns(&cluster, 4);
}

fn the_built_in_consumer_reads_from_both(cluster: &Cluster) {
    let line = format!(
        "--bootstrap-server {} --topic {TOPIC} --group console --max-messages 24 \
         --formatter-property print.partition=true",
        cluster.bootstrap()
    );
    let arguments: Vec<_> = line.split(' ').collect();
    let output = run_built_in_tool("console-share-consumer", &arguments, b"").expect_success();
    let lines: BTreeSet<_> = output.stdout.lines().collect();
    assert_eq!(lines.len(), 24, "{output:?}");
    let id = find_coordinator(
        &mut Connection::open(cluster.any_broker()),
        GROUP,
        "console",
    );
    let mut coordinator = Connection::open(cluster.node(id));
    for partition in 0..4 {
        // The lag is unknown while the leader is slow to respond.
        wait_until(&format!("no lag in {partition} after {output:?}"), || {
            let progress = start_offset_and_lag(&mut coordinator, "console", (TOPIC, partition));
            progress.is_some_and(|(_, lag)| lag == 0)
        });
    }
}
