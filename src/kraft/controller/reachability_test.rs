//! Tests of brokers to which the others cannot connect.

use barnabas_base::NodeId;
use barnabas_protocol::messages::broker_heartbeat::PeerCheck;

use super::requests::{ElectLeaders, Election, HeartbeatReply};
use super::testkit::{
    BrokerProcess, TestCluster, cluster_with_brokers, node_ids, topic_on_brokers,
};

fn failed(broker: BrokerProcess, seconds: i64) -> PeerCheck {
    PeerCheck {
        broker_id: broker.id,
        broker_epoch: broker.epoch,
        is_reached: false,
        failed_ms: seconds * 1000,
    }
}

fn reached(broker: BrokerProcess) -> PeerCheck {
    PeerCheck {
        is_reached: true,
        ..failed(broker, 0)
    }
}

fn report(cluster: &mut TestCluster, from: BrokerProcess, checks: &[PeerCheck]) -> HeartbeatReply {
    let mut heartbeat = cluster.heartbeat(from);
    heartbeat.peer_checks = checks.to_vec();
    cluster.send(heartbeat).unwrap()
}

fn leader(cluster: &TestCluster, topic: &str) -> i32 {
    cluster.partition(topic, 0).leader.0
}

fn elect_preferred(cluster: &mut TestCluster) {
    let request = ElectLeaders {
        election: Election::Preferred,
        partitions: None,
        waited: Default::default(),
    };
    cluster.send(request).unwrap();
}

#[test]
fn an_unreachable_broker_keeps_only_the_partitions_that_no_other_can_lead() {
    let (mut cluster, [one, two, three]) = cluster_with_brokers([1, 2, 3]);
    for topic in [
        topic_on_brokers("led", [1, 2, 3]),
        topic_on_brokers("followed", [2, 1, 3]),
        topic_on_brokers("single", [1]),
    ] {
        cluster.create_topic(topic).unwrap();
    }
    let reply = report(&mut cluster, two, &[failed(one, 9)]);
    assert_eq!(reply.suspects, node_ids([1]));
    report(&mut cluster, three, &[failed(one, 8)]);
    assert!(cluster.send_heartbeat(one).unreachable_from.is_empty());
    assert_eq!(leader(&cluster, "led"), 1);

    report(&mut cluster, three, &[failed(one, 9)]);
    let reply = cluster.send_heartbeat(one);
    assert_eq!(reply.unreachable_from, node_ids([2, 3]));
    assert!(!reply.is_fenced);
    assert_eq!(leader(&cluster, "led"), 2);
    assert_eq!(cluster.partition("followed", 0).isr, node_ids([2, 3]));
    assert_eq!(leader(&cluster, "single"), 1);
    cluster.check_reload();
}

#[test]
fn an_unreachable_broker_follows_again_but_leads_only_once_it_is_reached() {
    let (mut cluster, [one, two, three]) = cluster_with_brokers([1, 2, 3]);
    let topic = topic_on_brokers("t", [1, 2, 3]);
    cluster.create_topic(topic).unwrap();
    report(&mut cluster, two, &[failed(one, 9)]);
    report(&mut cluster, three, &[failed(one, 9)]);
    cluster.send_heartbeat(one);
    let all = [(1, one.epoch), (2, two.epoch), (3, three.epoch)];
    cluster.alter_isr(two, "t", &all).unwrap();
    cluster.send_heartbeat(one);
    elect_preferred(&mut cluster);
    assert_eq!(leader(&cluster, "t"), 2);
    assert!(cluster.partition("t", 0).isr.contains(&NodeId(1)));

    // The stop of a witness neither ends the state, nor elects the unreachable broker.
    cluster.request_shutdown(two);
    assert_eq!(leader(&cluster, "t"), 3);
    assert_eq!(cluster.send_heartbeat(one).unreachable_from, node_ids([3]));

    report(&mut cluster, three, &[reached(one)]);
    assert!(cluster.send_heartbeat(one).unreachable_from.is_empty());
    elect_preferred(&mut cluster);
    assert_eq!(leader(&cluster, "t"), 1);
}

#[test]
fn a_broker_that_any_other_reaches_keeps_its_partitions() {
    let (mut cluster, [one, two, three, four]) = cluster_with_brokers([1, 2, 3, 4]);
    let topic = topic_on_brokers("t", [1, 2, 3]);
    cluster.create_topic(topic).unwrap();
    report(&mut cluster, two, &[failed(one, 60)]);
    report(&mut cluster, three, &[failed(one, 60)]);
    report(&mut cluster, four, &[reached(one)]);
    cluster.send_heartbeat(one);
    assert_eq!(leader(&cluster, "t"), 1);
}

#[test]
fn one_witness_or_a_minority_is_too_little() {
    let (mut pair, [one, two]) = cluster_with_brokers([1, 2]);
    report(&mut pair, two, &[failed(one, 60)]);
    assert!(pair.send_heartbeat(one).unreachable_from.is_empty());

    let (mut five, [one, two, three, ..]) = cluster_with_brokers([1, 2, 3, 4, 5]);
    report(&mut five, two, &[failed(one, 60)]);
    report(&mut five, three, &[failed(one, 60)]);
    assert!(five.send_heartbeat(one).unreachable_from.is_empty());
}

#[test]
fn nothing_moves_if_no_broker_reaches_any_other() {
    let (mut cluster, brokers) = cluster_with_brokers([1, 2, 3]);
    let topic = topic_on_brokers("t", [1, 2, 3]);
    cluster.create_topic(topic).unwrap();
    let before = cluster.partition("t", 0);
    for seconds in [2, 60, 62] {
        for broker in brokers {
            let others = brokers.into_iter().filter(|it| it.id != broker.id);
            let checks = Vec::from_iter(others.map(|it| failed(it, seconds)));
            let reply = report(&mut cluster, broker, &checks);
            assert!(reply.unreachable_from.is_empty());
        }
    }
    assert_eq!(cluster.partition("t", 0), before);
}

#[test]
fn checks_of_an_earlier_process_do_not_count() {
    let (mut cluster, [one, two, three]) = cluster_with_brokers([1, 2, 3]);
    cluster.shut_down(one);
    let restarted = cluster.start_broker(1, one.epoch);
    report(&mut cluster, two, &[failed(one, 60)]);
    report(&mut cluster, three, &[failed(one, 60)]);
    let reply = cluster.send_heartbeat(restarted);
    assert!(reply.suspects.is_empty() && reply.unreachable_from.is_empty());
}
