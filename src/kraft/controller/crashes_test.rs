//! Tests of brokers that crash: what proves their exit, and who leads after all replicas crashed.

use barnabas_base::{DirectoryId, LockId, NodeId};
use barnabas_metadata::record::NO_LEADER;
use barnabas_protocol::error::ErrorCode::DuplicateBrokerRegistration;

use super::requests::BrokerExited;
use super::testkit::{
    BrokerProcess, TestCluster, cluster_at_metadata_version, cluster_with_brokers, config,
    new_cluster, node_ids, secs, topic_on_brokers, uuid,
};

const ORDERS: [[i32; 3]; 6] = [
    [1, 2, 3],
    [1, 3, 2],
    [2, 1, 3],
    [2, 3, 1],
    [3, 1, 2],
    [3, 2, 1],
];

#[test]
fn a_copy_of_a_disk_is_refused_but_the_holder_of_the_same_lock_is_not() {
    let (mut cluster, [_]) = cluster_with_brokers([1]);
    for held_lock in [None, Some(LockId(77))] {
        let mut copy = cluster.registration(1, -1);
        copy.held_lock = held_lock;
        assert_eq!(
            cluster.send(copy).unwrap_err().code,
            DuplicateBrokerRegistration
        );
    }
    cluster.story.reloads();
    cluster.start_broker(1, -1);
    cluster.check_reload();
}

#[test]
fn only_the_clean_shutdown_of_the_registered_process_proves_its_exit() {
    let (mut cluster, [first]) = cluster_with_brokers([1]);
    let second = cluster.start_broker(1, -1);
    let mut request = cluster.registration(1, first.epoch);
    request.held_lock = None;
    assert_eq!(
        cluster.send(request.clone()).unwrap_err().code,
        DuplicateBrokerRegistration
    );
    request.previous_broker_epoch = second.epoch;
    cluster.send(request).unwrap();
    cluster.check_reload();
}

#[test]
fn the_first_of_two_processes_that_start_together_keeps_the_id() {
    let mut cluster = new_cluster();
    let [mut first, mut second] = [(); 2].map(|()| cluster.registration(1, -1));
    first.known_broker_epoch = Some(-1);
    second.known_broker_epoch = Some(cluster.send(first).unwrap());
    second.held_lock = Some(LockId(77));
    assert_eq!(
        cluster.send(second).unwrap_err().code,
        DuplicateBrokerRegistration
    );
    cluster.check_reload();
}

#[test]
fn an_exited_leader_is_replaced_by_a_broker_that_has_responded() {
    let (mut cluster, [one, _, three]) = with_topic(new_cluster());
    report_exit(&mut cluster, one, &[three]);
    let partition = cluster.partition("t", 0);
    assert_eq!(
        (partition.leader, &partition.isr),
        (NodeId(3), &node_ids([2, 3]))
    );

    // A late report does not concern the next process.
    cluster.start_broker(1, -1);
    report_exit(&mut cluster, one, &[]);
    assert!(cluster.story.machine.image().is_alive(one.id));
    cluster.check_reload();
}

#[test]
fn a_partition_waits_for_a_replica_in_doubt_rather_than_electing_uncleanly() {
    let (mut cluster, [one, two, three]) = cluster_with_brokers([1, 2, 3]);
    let mut topic = topic_on_brokers("t", [1, 2, 3]);
    topic
        .configs
        .push(config("unclean.leader.election.enable", "true"));
    cluster.create_topic(topic).unwrap();
    cluster
        .alter_isr(one, "t", &[(1, one.epoch), (3, three.epoch)])
        .unwrap();
    report_exit(&mut cluster, one, &[two]);
    assert_eq!(cluster.partition("t", 0).leader, NO_LEADER);
    cluster.send_heartbeat(three);
    let partition = cluster.partition("t", 0);
    assert_eq!(partition.leader, NodeId(3));
    assert!(partition.last_known_elr.is_empty());
    cluster.check_reload();
}

#[test]
fn a_leader_that_stops_after_a_failover_leads_until_a_successor_is_confirmed() {
    let (mut cluster, [one, _, three]) = with_topic(new_cluster());
    cluster.story.reloads();
    assert!(!cluster.request_shutdown(one).in_controlled_shutdown);
    assert_eq!(cluster.partition("t", 0).leader, NodeId(1));
    cluster.send_heartbeat(three);
    assert!(cluster.request_shutdown(one).in_controlled_shutdown);
    assert_eq!(cluster.partition("t", 0).leader, NodeId(3));
    cluster.check_reload();
}

#[test]
fn a_leader_that_stops_waits_only_briefly_for_silent_successors() {
    let (mut cluster, [one, _, _]) = with_topic(new_cluster());
    cluster.story.reloads();
    assert!(!cluster.request_shutdown(one).in_controlled_shutdown);
    cluster.story.sleeps(secs(1));
    assert!(cluster.request_shutdown(one).in_controlled_shutdown);
    assert_eq!(cluster.partition("t", 0).leader, NO_LEADER);
    cluster.check_reload();
}

#[test]
fn the_last_leader_is_elected_in_every_order_of_return() {
    let without_elr = || cluster_at_metadata_version(17);
    let outages: [fn(&mut TestCluster, [BrokerProcess; 3]); 4] = [
        |_, _| {},
        |cluster, _| cluster.story.reloads(),
        |cluster, _| cluster.story.sleeps(secs(10)),
        |cluster, all| all.iter().for_each(|it| report_exit(cluster, *it, &[])),
    ];
    for (number, outage) in outages.into_iter().enumerate() {
        for order in ORDERS {
            for cluster in [new_cluster(), without_elr()] {
                let (mut cluster, brokers) = with_topic(cluster);
                outage(&mut cluster, brokers);
                for broker in order.map(|id| cluster.start_broker(id, -1)) {
                    cluster.send_heartbeat(broker);
                }
                let partition = cluster.partition("t", 0);
                assert_eq!(
                    partition.leader,
                    NodeId(1),
                    "outage {number}, {order:?}: {partition:?}"
                );
                cluster.check_reload();
            }
        }
    }
}

#[test]
fn a_last_leader_with_a_new_disk_leaves_the_partition_to_another_replica() {
    for order in ORDERS {
        let (mut cluster, _) = with_topic(new_cluster());
        cluster.story.sleeps(secs(10));
        for id in order {
            let mut request = cluster.registration(id, -1);
            if id == 1 {
                request.directories = vec![DirectoryId(uuid(900))];
            }
            let id = NodeId(id);
            let epoch = cluster.send(request).unwrap();
            cluster.send_heartbeat(BrokerProcess { id, epoch });
        }
        assert_eq!(cluster.partition("t", 0).leader, NodeId(2), "{order:?}");
        cluster.check_reload();
    }
}

#[test]
fn followers_that_return_before_a_leader_with_a_new_disk_are_remembered() {
    // The brokers with new disks, whether the leader was alive meanwhile, and its successor.
    let cases: [(&[i32], _, _); 3] = [
        (&[1], false, NodeId(3)),
        (&[1, 3], false, NodeId(2)),
        (&[1], true, NO_LEADER),
    ];
    for (new_disks, was_alive, successor) in cases {
        for has_expired in [false, true] {
            let (mut cluster, [one, ..]) = with_topic(new_cluster());
            cluster.story.reloads();
            let restart = |cluster: &mut TestCluster, id: i32| {
                let mut request = cluster.registration(id, -1);
                if new_disks.contains(&id) {
                    request.directories =
                        vec![DirectoryId(uuid(900 + u64::from(id.unsigned_abs())))];
                }
                let id = NodeId(id);
                let epoch = cluster.send(request).unwrap();
                cluster.send_heartbeat(BrokerProcess { id, epoch });
                BrokerProcess { id, epoch }
            };
            let followers = [2, 3].map(|id| restart(&mut cluster, id));
            assert_eq!(cluster.partition("t", 0).isr, node_ids([1]));
            if was_alive {
                cluster.send_heartbeat(one);
            }
            if has_expired {
                cluster.story.sleeps(secs(10));
            }
            restart(&mut cluster, 1);
            for follower in followers {
                cluster.send_heartbeat(follower);
            }
            let partition = cluster.partition("t", 0);
            assert_eq!(partition.leader, successor, "{new_disks:?}: {partition:?}");
            cluster.check_reload();
        }
    }
}

/// Starts three brokers, and creates the topic `t` with broker 1 as its leader.
fn with_topic(mut cluster: TestCluster) -> (TestCluster, [BrokerProcess; 3]) {
    let brokers = [1, 2, 3].map(|id| cluster.start_broker(id, -1));
    let mut topic = topic_on_brokers("t", [1, 2, 3]);
    topic.configs.push(config("min.insync.replicas", "2"));
    cluster.create_topic(topic).unwrap();
    (cluster, brokers)
}

fn report_exit(cluster: &mut TestCluster, broker: BrokerProcess, responding: &[BrokerProcess]) {
    let exited = BrokerExited {
        broker_id: broker.id,
        broker_epoch: broker.epoch,
        responding: responding.iter().map(|it| it.epoch).collect(),
    };
    cluster.send(exited).unwrap();
}
