//! Tests of ISR changes, leader elections and reassignments.

use barnabas_base::{LeaderEpoch, NodeId, PartitionEpoch};
use barnabas_metadata::image::configs::Resource;
use barnabas_metadata::image::topics::LeaderRecovery;
use barnabas_metadata::record::PartitionChangeRecord;
use barnabas_metadata::version::MetadataVersion;
use barnabas_protocol::error::ErrorCode::{
    ElectionNotNeeded, IneligibleReplica, InvalidReplicaAssignment, InvalidRequest,
    NewLeaderElected, NoReassignmentInProgress, NotController, PreferredLeaderNotAvailable,
};

use super::requests::{AlterPartition, ElectLeaders, Election, NewIsr};
use super::testkit::{
    TestCluster, assert_refused, cluster_at_metadata_version, cluster_with_brokers, config,
    node_ids, secs, topic_on_brokers,
};

#[test]
fn a_leader_shrinks_and_grows_its_isr() {
    let (mut cluster, [one, two, three]) = cluster_with_brokers([1, 2, 3]);
    let mut created = topic_on_brokers("t", [1, 2, 3]);
    created.configs.push(config("min.insync.replicas", "2"));
    cluster.create_topic(created).unwrap();
    let state = cluster.alter_isr(one, "t", &[(1, one.epoch)]).unwrap();
    assert_eq!(
        (state.isr, state.leader_epoch),
        (node_ids([1]), LeaderEpoch(0))
    );
    assert_eq!(state.partition_epoch, PartitionEpoch(1));
    assert_eq!(cluster.partition("t", 0).elr, node_ids([2, 3]));
    let both = [(1, one.epoch), (3, three.epoch)];
    cluster.alter_isr(one, "t", &both).unwrap();
    assert!(cluster.partition("t", 0).elr.is_empty());

    assert_eq!(
        cluster.alter_isr(one, "t", &[(1, -1), (2, 0)]),
        Err(IneligibleReplica)
    );
    assert_eq!(cluster.alter_isr(one, "t", &[(3, -1)]), Err(InvalidRequest));
    assert_eq!(
        cluster.alter_isr(one, "t", &[(1, -1), (7, -1)]),
        Err(InvalidRequest)
    );
    assert_eq!(cluster.alter_isr(two, "t", &[(1, -1)]), Err(InvalidRequest));
    cluster.shut_down(two);
    assert_eq!(
        cluster.alter_isr(one, "t", &[(1, -1), (2, -1)]),
        Err(IneligibleReplica)
    );
    cluster.check_reload();
}

/// A leader that has newer epochs than the controller shows that the controller is outdated
/// (KAFKA-14154).
#[test]
fn a_leader_with_newer_epochs_is_sent_to_another_controller() {
    let (mut cluster, [one, _]) = cluster_with_brokers([1, 2]);
    cluster.create_topic(topic_on_brokers("t", [1, 2])).unwrap();
    let topic = cluster.story.machine.image().topics.topic_id("t").unwrap();
    for (leader_epoch, partition_epoch) in [(1, 0), (0, 1)] {
        let new = NewIsr {
            partition: 0,
            leader_epoch: LeaderEpoch(leader_epoch),
            isr: vec![(one.id, one.epoch)],
            leader_recovery_state: 0,
            partition_epoch: PartitionEpoch(partition_epoch),
        };
        let request = AlterPartition {
            broker_id: one.id,
            broker_epoch: one.epoch,
            topics: vec![(topic, vec![new])],
        };
        assert_eq!(cluster.send(request).unwrap()[0].1[0].1, Err(NotController));
    }
    cluster.check_reload();
}

#[test]
fn an_election_on_request_restores_the_preferred_leader() {
    let (mut cluster, [one, two]) = cluster_with_brokers([1, 2]);
    cluster.create_topic(topic_on_brokers("t", [1, 2])).unwrap();
    cluster.shut_down(one);
    let one = cluster.start_broker(1, one.epoch);
    let elect = |cluster: &mut TestCluster, election| {
        let request = ElectLeaders {
            election,
            partitions: Some(vec![("t".to_owned(), vec![0])]),
            waited: Default::default(),
        };
        cluster.send(request).unwrap().remove(0).1.remove(0).1
    };
    let result = elect(&mut cluster, Election::Preferred);
    assert_eq!(result.unwrap_err().code, PreferredLeaderNotAvailable);
    cluster
        .alter_isr(two, "t", &[(2, -1), (1, one.epoch)])
        .unwrap();
    assert_eq!(elect(&mut cluster, Election::Preferred), Ok(()));
    assert_eq!(cluster.partition("t", 0).leader, NodeId(1));
    let refusal = elect(&mut cluster, Election::Preferred).unwrap_err();
    assert_eq!(refusal.code, ElectionNotNeeded);
    let refusal = elect(&mut cluster, Election::Unclean).unwrap_err();
    assert_eq!(refusal.code, ElectionNotNeeded);
    let request = ElectLeaders {
        election: Election::Preferred,
        partitions: None,
        waited: Default::default(),
    };
    assert_eq!(cluster.send(request).unwrap(), [("t".to_owned(), vec![])]);
    cluster.check_reload();
}

#[test]
fn preferred_leaders_are_restored_periodically() {
    let (mut cluster, [one, two]) = cluster_with_brokers([1, 2]);
    cluster.create_topic(topic_on_brokers("t", [1, 2])).unwrap();
    cluster.shut_down(one);
    let one = cluster.start_broker(1, one.epoch);
    cluster.alter_isr(two, "t", &[(2, -1), (1, -1)]).unwrap();
    for _ in 0..61 {
        cluster.story.sleeps(secs(5));
        cluster.send_heartbeat(one);
        cluster.send_heartbeat(two);
    }
    assert_eq!(cluster.partition("t", 0).leader, NodeId(1));
    cluster.check_reload();
}

#[test]
fn unclean_election_chooses_a_live_replica_outside_the_isr() {
    let (mut cluster, [one, two]) = cluster_with_brokers([1, 2]);
    let mut created = topic_on_brokers("t", [1, 2]);
    created
        .configs
        .push(config("unclean.leader.election.enable", "true"));
    cluster.create_topic(created).unwrap();
    cluster.alter_isr(one, "t", &[(1, -1)]).unwrap();
    cluster.story.sleeps(secs(5));
    cluster.send_heartbeat(two);
    cluster.story.sleeps(secs(5));
    let partition = cluster.partition("t", 0);
    assert_eq!(partition.leader, NodeId(2));
    assert_eq!(partition.isr, node_ids([2]));
    assert_eq!(partition.recovery, LeaderRecovery::Recovering);
    cluster.check_reload();
}

#[test]
fn a_removed_replica_is_not_eligible_as_leader() {
    let (mut cluster, [one, _two]) = cluster_with_brokers([1, 2]);
    let mut created = topic_on_brokers("t", [1]);
    created.configs.push(config("min.insync.replicas", "2"));
    cluster.create_topic(created).unwrap();
    cluster.reassign("t", Some(node_ids([2]))).unwrap();
    let result = cluster.alter_isr(one, "t", &[(1, -1), (2, -1)]);
    assert_eq!(result, Err(NewLeaderElected));
    assert_eq!(cluster.partition("t", 0).elr, []);
}

#[test]
fn a_reassignment_first_adds_replicas_and_then_removes_the_old_ones() {
    let (mut cluster, [one, two, _three]) = cluster_with_brokers([1, 2, 3]);
    cluster.create_topic(topic_on_brokers("t", [1, 2])).unwrap();
    cluster.reassign("t", Some(node_ids([2, 3]))).unwrap();
    let partition = cluster.partition("t", 0);
    assert_eq!(partition.replicas, node_ids([2, 3, 1]));
    assert_eq!(
        (&partition.adding, &partition.removing),
        (&node_ids([3]), &node_ids([1]))
    );
    let result = cluster.alter_isr(one, "t", &[(1, -1), (2, -1), (3, -1)]);
    assert_eq!(result, Err(NewLeaderElected));
    let partition = cluster.partition("t", 0);
    assert_eq!(
        (&partition.replicas, &partition.isr),
        (&node_ids([2, 3]), &node_ids([2, 3]))
    );
    assert_eq!(
        (partition.leader, partition.leader_epoch),
        (two.id, LeaderEpoch(1))
    );
    assert!(!partition.is_reassigning());

    let refusal = cluster.reassign("t", None).unwrap_err();
    assert_eq!(refusal.code, NoReassignmentInProgress);
    cluster.reassign("t", Some(node_ids([1]))).unwrap();
    cluster.reassign("t", None).unwrap();
    let partition = cluster.partition("t", 0);
    assert_eq!(
        (&partition.replicas, &partition.isr),
        (&node_ids([2, 3]), &node_ids([2, 3]))
    );
    assert!(!partition.is_reassigning());
    cluster.check_reload();
}

#[test]
fn an_unchanged_isr_is_confirmed_without_a_record() {
    let (mut cluster, [one, _]) = cluster_with_brokers([1, 2]);
    cluster.create_topic(topic_on_brokers("t", [1, 2])).unwrap();
    cluster.story.take_records();
    let state = cluster.alter_isr(one, "t", &[(1, -1), (2, -1)]).unwrap();
    assert_eq!(state.isr, node_ids([1, 2]));
    assert_eq!(state.partition_epoch, PartitionEpoch(0));
    assert_eq!(cluster.story.take_records(), []);
}

#[test]
fn a_smaller_isr_raises_the_leader_epoch_only_for_brokers_before_kafka_3_6() {
    let steady = MetadataVersion::STEADY_LEADER_EPOCH.0;
    for (metadata_version, epoch) in [(steady - 1, 1), (steady, 0)] {
        let mut cluster = cluster_at_metadata_version(metadata_version);
        let [one, _] = [1, 2].map(|id| cluster.start_broker(id, -1));
        cluster.create_topic(topic_on_brokers("t", [1, 2])).unwrap();
        let shrunk = cluster.alter_isr(one, "t", &[(1, -1)]).unwrap();
        assert_eq!(shrunk.leader_epoch, LeaderEpoch(epoch));
        let grown = cluster.alter_isr(one, "t", &[(1, -1), (2, -1)]).unwrap();
        assert_eq!(grown.leader_epoch, LeaderEpoch(epoch));
    }
}

/// A partition that is being moved from broker 1 to the brokers 2 and 3. Broker 1 has restarted,
/// and only broker 2 is in sync.
fn cluster_with_only_a_new_replica_in_sync(configs: &[(&str, &str)]) -> TestCluster {
    let (mut cluster, [one, two, _]) = cluster_with_brokers([1, 2, 3]);
    let mut topic = topic_on_brokers("t", [1]);
    topic.configs = Vec::from_iter(configs.iter().map(|(name, value)| config(name, value)));
    cluster.create_topic(topic).unwrap();
    cluster.reassign("t", Some(node_ids([2, 3]))).unwrap();
    cluster.alter_isr(one, "t", &[(1, -1), (2, -1)]).unwrap();
    cluster.shut_down(one);
    cluster.start_broker(1, one.epoch);
    assert_eq!(cluster.partition("t", 0).isr, [two.id]);
    cluster
}

#[test]
fn a_reassignment_cannot_be_cancelled_while_only_new_replicas_are_in_sync() {
    let mut cluster = cluster_with_only_a_new_replica_in_sync(&[]);
    let before = cluster.partition("t", 0);
    let message = "Unable to revert partition assignment for t:0 because it would require an \
                   unclean leader election.";
    assert_refused(
        cluster.reassign("t", None),
        InvalidReplicaAssignment,
        message,
    );
    assert_eq!(cluster.partition("t", 0), before);
}

/// Followers, coordinators and the backup rely on this mark to deal with the lost records.
#[test]
fn a_cancellation_that_loses_records_counts_as_an_unclean_election() {
    let unclean = ("unclean.leader.election.enable", "true");
    let mut cluster = cluster_with_only_a_new_replica_in_sync(&[unclean]);
    cluster.reassign("t", None).unwrap();
    let partition = cluster.partition("t", 0);
    assert_eq!(partition.replicas, node_ids([1]));
    assert_eq!(partition.leader, NodeId(1));
    let elections = partition.unclean_elections.iter();
    let epochs = Vec::from_iter(elections.map(|it| it.leader_epoch));
    assert_eq!(epochs, [partition.leader_epoch]);
    assert_eq!(partition.recovery, LeaderRecovery::Recovering);
    cluster.check_reload();
}

#[test]
fn a_replica_that_is_down_at_the_cancellation_gets_a_mark_when_it_is_elected() {
    let (mut cluster, [one, _, _]) = cluster_with_brokers([1, 2, 3]);
    let mut topic = topic_on_brokers("t", [1]);
    topic.configs = vec![config("unclean.leader.election.enable", "true")];
    cluster.create_topic(topic).unwrap();
    cluster.reassign("t", Some(node_ids([2, 3]))).unwrap();
    cluster.alter_isr(one, "t", &[(1, -1), (2, -1)]).unwrap();
    cluster.shut_down(one);
    cluster.reassign("t", None).unwrap();
    assert!(!cluster.partition("t", 0).has_leader());

    let one = cluster.start_broker(1, one.epoch);
    let elected = cluster.partition("t", 0);
    assert_eq!(elected.leader, one.id);
    let mark = elected.unclean_elections.last().unwrap();
    assert_eq!(mark.leader_epoch, elected.leader_epoch);

    // A later restart loses nothing more.
    cluster.shut_down(one);
    cluster.start_broker(1, one.epoch);
    let marks = &cluster.partition("t", 0).unclean_elections;
    assert_eq!(*marks, elected.unclean_elections);
    cluster.check_reload();
}

#[test]
fn the_replica_that_a_cancellation_leaves_is_elected_after_a_crash() {
    for is_by_other_controller in [false, true] {
        let (mut cluster, [one, _, _]) = cluster_with_brokers([1, 2, 3]);
        let topic = cluster.create_topic(topic_on_brokers("t", [1])).unwrap();
        cluster.reassign("t", Some(node_ids([2, 3]))).unwrap();
        cluster.alter_isr(one, "t", &[(1, -1), (2, -1)]).unwrap();
        cluster.shut_down(one);
        let allow_unclean_elections = |cluster: &mut TestCluster, value| {
            let key = "unclean.leader.election.enable";
            let set = cluster.set_config(Resource::topic("t"), key, Some(value));
            set.unwrap();
        };
        allow_unclean_elections(&mut cluster, "true");
        cluster.reassign("t", None).unwrap();
        allow_unclean_elections(&mut cluster, "false");
        assert_eq!(cluster.partition("t", 0).last_known_elr, [one.id]);
        if is_by_other_controller {
            let keeps_removed_leader = PartitionChangeRecord {
                topic_id: topic.topic_id,
                partition_id: 0,
                last_known_elr: Some(node_ids([2])),
                ..Default::default()
            };
            cluster.story.appends(vec![keeps_removed_leader.into()]);
        }

        cluster.start_broker(1, -1);
        assert_eq!(cluster.partition("t", 0).leader, one.id);
        cluster.check_reload();
    }
}

#[test]
fn a_cancellation_prefers_an_eligible_leader_replica_to_the_first_replica() {
    let (mut cluster, [one, two, _, _]) = cluster_with_brokers([1, 2, 3, 4]);
    let mut topic = topic_on_brokers("t", [1, 2]);
    topic.configs = vec![
        config("unclean.leader.election.enable", "true"),
        config("min.insync.replicas", "2"),
    ];
    cluster.create_topic(topic).unwrap();
    cluster.reassign("t", Some(node_ids([3, 4]))).unwrap();
    let isr = [(1, -1), (2, -1), (3, -1)];
    cluster.alter_isr(one, "t", &isr).unwrap();
    // The brokers 2 and 3 commit records without broker 1.
    for broker in [one, two] {
        cluster.shut_down(broker);
        cluster.start_broker(broker.id.0, broker.epoch);
    }
    assert_eq!(cluster.partition("t", 0).isr, node_ids([3]));

    cluster.reassign("t", None).unwrap();
    let partition = cluster.partition("t", 0);
    assert_eq!(partition.leader, two.id);
    assert!(partition.unclean_elections.is_empty());
}

#[test]
fn a_cancellation_that_elects_an_eligible_leader_replica_loses_nothing() {
    let configs = [
        ("unclean.leader.election.enable", "true"),
        ("min.insync.replicas", "2"),
    ];
    let mut cluster = cluster_with_only_a_new_replica_in_sync(&configs);
    assert_eq!(cluster.partition("t", 0).elr, node_ids([1]));
    cluster.reassign("t", None).unwrap();
    let partition = cluster.partition("t", 0);
    assert_eq!(partition.leader, NodeId(1));
    assert!(partition.unclean_elections.is_empty());
    assert_eq!(partition.recovery, LeaderRecovery::Recovered);
}
