//! Stories of a partition that has no leader while `min.insync.replicas` changes.

use barnabas_metadata::image::configs::Resource;
use barnabas_metadata::image::topics::LeaderRecovery;

use super::requests::AlterConfigs;
use super::state::MIN_INSYNC_REPLICAS;
use super::testkit::{
    BrokerProcess, TestCluster, cluster_with_brokers, config, node_ids, topic_on_brokers,
};

/// The brokers 1 to 3 have stopped in this order. With a minimum of two replicas in sync, broker 1
/// lacks the records that the other two have committed.
fn stopped_cluster() -> (TestCluster, [BrokerProcess; 3]) {
    let (mut cluster, brokers) = cluster_with_brokers([1, 2, 3]);
    set_min_isr(&mut cluster, Resource::all_brokers(), "2");
    let topic = topic_on_brokers("t", [1, 2, 3]);
    cluster.create_topic(topic).unwrap();
    for broker in brokers {
        cluster.shut_down(broker);
    }
    assert_eq!(cluster.partition("t", 0).isr, []);
    (cluster, brokers)
}

fn set_min_isr(cluster: &mut TestCluster, resource: Resource, value: &str) {
    let set = cluster.set_config(resource, MIN_INSYNC_REPLICAS, Some(value));
    set.unwrap();
}

#[test]
fn a_partition_without_a_leader_still_waits_for_its_eligible_replicas() {
    for resource in [Resource::topic("t"), Resource::all_brokers()] {
        for is_incremental in [true, false] {
            let (mut cluster, [one, two, _]) = stopped_cluster();
            if is_incremental {
                set_min_isr(&mut cluster, resource.clone(), "3");
            } else {
                let request = AlterConfigs {
                    is_forwarded: true,
                    resources: vec![(resource.clone(), vec![config(MIN_INSYNC_REPLICAS, "3")])],
                    validate_only: false,
                };
                cluster.send(request).unwrap().remove(0).1.unwrap();
            }
            cluster.story.reloads();

            // Neither a replica that is behind nor the crashed last leader is elected.
            cluster.start_broker(1, one.epoch);
            cluster.start_broker(3, -1);
            assert!(!cluster.partition("t", 0).has_leader());
            cluster.start_broker(2, two.epoch);
            let partition = cluster.partition("t", 0);
            assert_eq!(partition.leader, two.id, "{resource:?}, {is_incremental}");
            assert!(partition.unclean_elections.is_empty());
            cluster.check_reload();
        }
    }
}

#[test]
fn the_election_of_a_crashed_last_leader_is_still_unclean() {
    let (mut cluster, [_, _, three]) = stopped_cluster();
    for id in [2, 3] {
        let registration = cluster.registration(id, -1);
        cluster.send(registration).unwrap();
    }
    assert_eq!(cluster.partition("t", 0).elr, []);
    set_min_isr(&mut cluster, Resource::topic("t"), "1");
    cluster.start_broker(3, -1);
    let partition = cluster.partition("t", 0);
    assert_eq!(partition.leader, three.id);
    assert_eq!(partition.recovery, LeaderRecovery::Recovering);
    assert_eq!(partition.unclean_elections.len(), 1);
    cluster.check_reload();
}

/// Other controllers would elect one of several, and keep the rest although it commits alone.
#[test]
fn only_the_last_leader_stays_eligible_if_a_leader_can_commit_alone() {
    for resource in [Resource::topic("t"), Resource::all_brokers()] {
        let (mut cluster, [_, two, three]) = stopped_cluster();
        set_min_isr(&mut cluster, resource, "1");
        assert_eq!(cluster.partition("t", 0).elr, [three.id]);
        cluster.start_broker(2, two.epoch);
        assert!(!cluster.partition("t", 0).has_leader());
        cluster.start_broker(3, three.epoch);
        let partition = cluster.partition("t", 0);
        assert_eq!(partition.leader, three.id);
        assert!(partition.unclean_elections.is_empty());
        cluster.check_reload();
    }
}

#[test]
fn another_replica_stays_eligible_in_place_of_a_last_leader_that_has_crashed() {
    let (mut cluster, [_, two, _]) = stopped_cluster();
    cluster.send(cluster.registration(3, -1)).unwrap();
    set_min_isr(&mut cluster, Resource::topic("t"), "1");
    assert_eq!(cluster.partition("t", 0).elr, [two.id]);
}

#[test]
fn a_partition_with_a_leader_loses_its_eligible_replicas() {
    let (mut cluster, [_, two, _]) = stopped_cluster();
    cluster.start_broker(2, two.epoch);
    assert_eq!(cluster.partition("t", 0).elr, node_ids([3]));
    set_min_isr(&mut cluster, Resource::topic("t"), "1");
    assert_eq!(cluster.partition("t", 0).elr, []);
}
