//! Replicas that have lost their log or were away for long return without harm to the others.

use std::fs;

use kafka_protocol::messages::ElectLeadersRequest;
use kafka_protocol::messages::elect_leaders_request::TopicPartitions;
use protocol_tests::cluster::{Cluster, QUICK_FAILOVER};
use protocol_tests::log_dirs::{checkpoint_offset, paths_in};
use protocol_tests::replicas::UNCLEAN;
use protocol_tests::skip_unless_barnabas;
use protocol_tests::wire::{Connection, topic_name};

const TWO_IN_SYNC: &[(&str, &str)] = &[("min.insync.replicas", "2")];

fn elect_uncleanly(cluster: &Cluster, topic: &str) -> i16 {
    let partitions = TopicPartitions::default()
        .with_topic(topic_name(topic))
        .with_partitions(vec![0]);
    let request = ElectLeadersRequest::default()
        .with_election_type(1)
        .with_topic_partitions(Some(vec![partitions]));
    let response = Connection::open(cluster.any_broker()).call(2, &request);
    response.replica_election_results[0].partition_result[0].error_code
}

/// The leader that a broker names. Once it is ready, it has applied the elections of its start.
fn leader_at(cluster: &Cluster, id: i32, topic: &str) -> i32 {
    cluster.wait_for("the broker responds", || cluster.partitions_at(id, topic))[0].leader
}

#[test]
fn the_only_replica_on_a_new_disk_returns_in_the_three_ways_of_kafka() {
    skip_unless_barnabas!();
    let mut cluster = Cluster::start_three_brokers(&[]);
    for (topic, options) in [("option", UNCLEAN), ("request", &[]), ("restart", &[])] {
        cluster.create_topic_on(topic, &[&[1]], options);
        cluster.write(topic, &["lost"]);
    }
    cluster.stop(1);
    fs::remove_dir_all(cluster.node(1).log_dir()).unwrap();
    cluster.restart(1);
    assert_eq!(leader_at(&cluster, 1, "request"), -1);
    assert_eq!(elect_uncleanly(&cluster, "request"), 0);
    cluster.write("request", &["new"]);
    cluster.write("option", &["new"]);
    assert_eq!(leader_at(&cluster, 1, "restart"), -1);
    cluster.stop(1);
    cluster.restart(1);
    cluster.write("restart", &["new"]);
    for topic in ["option", "request", "restart"] {
        assert_eq!(cluster.equal_replicas(topic).values(), ["new"], "{topic}");
    }
}

#[test]
fn a_replica_without_its_files_waits_for_the_intact_ones() {
    skip_unless_barnabas!();
    let mut cluster = Cluster::start_three_brokers(&[]);
    let topics = ["removed", "emptied", "unclean"];
    for (topic, options) in topics.into_iter().zip([&[], &[], UNCLEAN]) {
        cluster.create_topic_on(topic, &[&[1, 2]], &[TWO_IN_SYNC, options].concat());
        cluster.write(topic, &["kept"]);
    }
    cluster.stop(2);
    cluster.stop(1);
    let dir = cluster.node(1).log_dir();
    fs::remove_dir_all(dir.join("removed-0")).unwrap();
    fs::remove_dir_all(dir.join("unclean-0")).unwrap();
    for file in paths_in(&dir.join("emptied-0")) {
        fs::remove_file(file).unwrap();
    }
    for _ in 0..2 {
        cluster.restart(1);
        assert_eq!(topics.map(|it| leader_at(&cluster, 1, it)), [-1; 3]);
        cluster.stop(1);
    }
    cluster.restart(1);
    cluster.restart(2);
    for topic in topics {
        assert_eq!(cluster.equal_replicas(topic).values(), ["kept"], "{topic}");
    }
}

#[test]
fn an_unclean_election_takes_an_empty_replica_last() {
    skip_unless_barnabas!();
    // Only the checkpoint after a first commit is written in this test.
    let rarely = [("replica.high.watermark.checkpoint.interval.ms", "600000")];
    let mut cluster = Cluster::start_three_brokers(&[QUICK_FAILOVER, &rarely].concat());
    let topics = [("stale", 2), ("restored", 2), ("alone", 3)];
    for (topic, follower) in topics {
        cluster.create_topic_on(topic, &[&[1, follower]], &[]);
        cluster.write(topic, &["old"]);
    }
    cluster.stop(2);
    cluster.stop(3);
    cluster.write("restored", &["new"]);
    cluster.wait_until("the first commits are in the checkpoint", || {
        checkpoint_offset(cluster.node(1), "replication-offset-checkpoint", "alone") > 0
    });
    cluster.kill(1);
    let (dir, away) = (
        cluster.node(1).log_dir(),
        cluster.node(1).directory().to_owned(),
    );
    for (topic, _) in topics {
        fs::rename(dir.join(format!("{topic}-0")), away.join(topic)).unwrap();
    }
    cluster.restart(2);
    cluster.restart(1);
    assert_eq!(topics.map(|it| leader_at(&cluster, 1, it.0)), [-1; 3]);

    assert_eq!(elect_uncleanly(&cluster, "stale"), 0);
    assert_eq!(cluster.equal_replicas("stale").values(), ["old"]);
    assert_eq!(elect_uncleanly(&cluster, "alone"), 0);
    cluster.write("alone", &["new"]);
    assert_eq!(cluster.replica(1, "alone").unwrap().values(), ["new"]);
    cluster.stop(1);
    fs::rename(away.join("restored"), dir.join("restored-0")).unwrap();
    cluster.restart(1);
    assert_eq!(cluster.equal_replicas("restored").values(), ["old", "new"]);
}
