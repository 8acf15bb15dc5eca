//! The placement of replicas in uneven racks, and the loss of the largest rack.

use std::collections::BTreeSet;

use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::{CreatePartitionsRequest, DescribeClusterRequest};
use protocol_tests::BrokerKind;
use protocol_tests::cluster::{Cluster, QUICK_FAILOVER, Roles};
use protocol_tests::transactions::{TRANSACTION, find_coordinator};
use protocol_tests::wire::{fetch, metadata, produce, topic_name};

const RACKS: [&str; 5] = ["a", "a", "a", "b", "c"];
const PARTITIONS: i32 = 12;

/// Writes a record with acks=all to each partition.
fn write_to_all(cluster: &Cluster, value: &str) {
    for partition in 0..PARTITIONS {
        let mut request = produce("t", -1, &[value.as_bytes()]);
        request.topic_data[0].partition_data[0].index = partition;
        cluster.wait_until("a record is acknowledged", || {
            let mut leader = cluster.connect(cluster.leader("t", partition));
            leader.call(9, &request).responses[0].partition_responses[0].error_code == 0
        });
    }
}

#[test]
fn all_partitions_keep_their_records_and_stay_writable() {
    let mut nodes = vec![(BrokerKind::from_env(), Roles::Broker); RACKS.len()];
    nodes.push((BrokerKind::from_env(), Roles::Controller));
    let options = [
        QUICK_FAILOVER,
        &[("transaction.state.log.num.partitions", "3")],
    ]
    .concat();
    let mut cluster = Cluster::prepare(&nodes, &options);
    cluster.start_in_racks(&RACKS);

    let mut client = cluster.connect(4);
    let expected: BTreeSet<_> = (1..).zip(RACKS.map(|it| Some(it.into()))).collect();
    let listed = client.call(12, &metadata("t")).brokers.into_iter();
    let listed: BTreeSet<_> = listed.map(|it| (it.node_id.0, it.rack)).collect();
    let described = client
        .call(1, &DescribeClusterRequest::default())
        .brokers
        .into_iter();
    let described: BTreeSet<_> = described.map(|it| (it.broker_id.0, it.rack)).collect();
    assert_eq!((&listed, &described), (&expected, &expected));

    cluster.create_topic("t", PARTITIONS / 2, 3, &[("min.insync.replicas", "2")]);
    let grown = CreatePartitionsTopic::default()
        .with_name(topic_name("t"))
        .with_count(PARTITIONS)
        .with_assignments(None);
    let request = CreatePartitionsRequest::default().with_timeout_ms(60_000);
    assert_eq!(
        client.call(3, &request.with_topics(vec![grown])).results[0].error_code,
        0
    );
    cluster.wait_for_partitions("t", |states| states.len() == PARTITIONS as usize);
    write_to_all(&cluster, "before");
    cluster.commit("group", "t", 1);
    find_coordinator(&mut client, TRANSACTION, "id");
    let topics = ["t", "__consumer_offsets", "__transaction_state"];
    for topic in topics {
        cluster.wait_until_in_sync(topic);
    }

    (1..=3).for_each(|id| cluster.kill(id));
    for topic in topics {
        cluster.wait_for_partitions(topic, |states| states.iter().all(|it| it.isr == [4, 5]));
    }
    write_to_all(&cluster, "after");
    assert_eq!(cluster.committed("group", "t"), 1);
    cluster.commit("group", "t", 2);
    for partition in 0..PARTITIONS {
        let mut request = fetch("t", 0);
        request.topics[0].partitions[0].partition = partition;
        let row = cluster.fetch_from(cluster.leader("t", partition), &request);
        let records = String::from_utf8_lossy(row.records.as_deref().unwrap());
        assert!(records.contains("before") && records.contains("after"));
    }
}
