//! Tests of broker registration, heartbeats, shutdown and log directories.

use barnabas_base::{DirectoryId, LeaderEpoch, NodeId, PartitionEpoch};
use barnabas_metadata::image::topics::LeaderRecovery;
use barnabas_metadata::record::{NO_LEADER, PartitionChangeRecord, Record, RegisterBrokerRecord};
use barnabas_metadata::version::MetadataVersion;
use barnabas_protocol::error::ErrorCode;
use barnabas_protocol::error::ErrorCode::{
    BrokerIdNotRegistered, DuplicateBrokerRegistration, InconsistentClusterId, InvalidRegistration,
    StaleBrokerEpoch, UnknownTopicOrPartition, UnsupportedVersion,
};

use super::requests::{AssignReplicas, UnregisterBroker};
use super::testkit::{
    BrokerProcess, assert_refused, cluster_with_brokers, config, count_partition_changes,
    directory_id, new_cluster, new_topic, node_ids, secs, topic_on_brokers, uuid,
};

#[test]
fn restarting_a_single_broker_writes_the_same_records_as_kafka() {
    let (mut cluster, [broker]) = cluster_with_brokers([1]);
    cluster.create_topic(new_topic("t", 1, 1)).unwrap();
    let created = cluster.story.take_records();
    let Record::Partition(partition) = &created[1] else {
        panic!("{created:?}");
    };
    assert_eq!(partition.directories, [directory_id(1)]);
    assert_eq!(partition.leader_epoch.0, 0);
    assert_eq!(partition.partition_epoch.0, 0);

    let reply = cluster.request_shutdown(broker);
    assert!(reply.in_controlled_shutdown && !reply.should_shut_down && !reply.is_fenced);
    let stopping = cluster.story.take_records();
    let Record::BrokerRegistrationChange(change) = &stopping[0] else {
        panic!("{stopping:?}");
    };
    assert_eq!(
        (
            change.in_controlled_shutdown,
            stopping[0].version_at(MetadataVersion::NEWEST)
        ),
        (1, 1)
    );
    let expected = PartitionChangeRecord {
        partition_id: 0,
        topic_id: partition.topic_id,
        isr: Some(vec![]),
        leader: NO_LEADER,
        eligible_leader_replicas: Some(node_ids([1])),
        last_known_elr: Some(node_ids([1])),
        ..Default::default()
    };
    assert_eq!(stopping[1..], [expected.into()]);
    let reply = cluster.request_shutdown(broker);
    assert!(reply.should_shut_down && reply.is_fenced);
    assert_eq!(cluster.story.take_records().len(), 1);

    cluster.start_broker(1, broker.epoch);
    let started = cluster.story.take_records();
    assert!(matches!(
        started[0],
        Record::RegisterBroker(RegisterBrokerRecord { fenced: true, .. })
    ));
    let expected = PartitionChangeRecord {
        partition_id: 0,
        topic_id: partition.topic_id,
        isr: Some(node_ids([1])),
        leader: NodeId(1),
        eligible_leader_replicas: Some(vec![]),
        last_known_elr: Some(vec![]),
        ..Default::default()
    };
    assert_eq!(started[2..], [expected.into()]);
    let partition = cluster.partition("t", 0);
    assert_eq!(partition.leader_epoch, LeaderEpoch(2));
    assert_eq!(partition.partition_epoch, PartitionEpoch(2));
    cluster.check_reload();
}

#[test]
fn the_broker_epoch_is_the_offset_of_the_registration_record() {
    let mut cluster = new_cluster();
    let end = cluster.story.end_offset();
    let request = cluster.registration(1, -1);
    assert_eq!(cluster.send(request.clone()), Ok(end));
    // A broker process that registers again keeps its epoch.
    assert_eq!(cluster.send(request), Ok(end));
    let broker = BrokerProcess {
        id: NodeId(1),
        epoch: end,
    };
    let mut heartbeat = cluster.heartbeat(broker);
    heartbeat.metadata_offset = end - 1;
    let reply = cluster.send(heartbeat.clone()).unwrap();
    assert!(!reply.is_caught_up && reply.is_fenced);
    heartbeat.metadata_offset = end;
    heartbeat.want_fence = true;
    assert!(cluster.send(heartbeat.clone()).unwrap().is_fenced);
    heartbeat.want_fence = false;
    assert!(!cluster.send(heartbeat.clone()).unwrap().is_fenced);
    heartbeat.broker_epoch = 99;
    let message = format!("Expected broker epoch {end}, but got broker epoch 99");
    assert_refused(cluster.send(heartbeat), StaleBrokerEpoch, &message);
    cluster.check_reload();
}

#[test]
fn a_broker_id_can_be_reused_after_the_session_of_the_old_broker_expires() {
    let (mut cluster, [_]) = cluster_with_brokers([1]);
    let mut request = cluster.registration(1, -1);
    request.held_lock = None;
    let refusal = cluster.send(request.clone()).unwrap_err();
    assert_eq!(refusal.code, DuplicateBrokerRegistration);
    cluster.story.sleeps(secs(10));
    cluster.send(request).unwrap();
    let mut request = cluster.registration(2, -1);
    request.directories = vec![directory_id(1)];
    let refusal = cluster.send(request.clone()).unwrap_err();
    assert_eq!(refusal.code, InvalidRegistration);
    request.directories = vec![directory_id(2)];
    request.cluster_id = "another".to_owned();
    let refusal = cluster.send(request.clone()).unwrap_err();
    assert_eq!(refusal.code, InconsistentClusterId);
    request.cluster_id = "a-cluster".to_owned();
    request
        .features
        .retain(|feature| feature.name != "group.version");
    assert_refused(
        cluster.send(request),
        UnsupportedVersion,
        "Unable to register because the broker does not support finalized version 1 of \
         group.version. The broker wants a version between 0 and 0, inclusive.",
    );
    cluster.check_reload();
}

#[test]
fn a_delayed_registration_does_not_replace_that_of_a_later_process() {
    let (mut cluster, [first]) = cluster_with_brokers([1]);
    let [mut delayed, mut successor] = [(); 2].map(|()| cluster.registration(1, -1));
    delayed.known_broker_epoch = Some(first.epoch);
    successor.known_broker_epoch = Some(first.epoch);
    let epoch = cluster.send(successor.clone()).unwrap();
    assert_eq!(cluster.send(delayed).unwrap_err().code, StaleBrokerEpoch);
    // The successor repeats its request if the response is lost.
    assert_eq!(cluster.send(successor), Ok(epoch));
    cluster.check_reload();
}

#[test]
fn a_broker_without_heartbeats_is_fenced_and_loses_its_leadership() {
    let (mut cluster, [one, two]) = cluster_with_brokers([1, 2]);
    cluster
        .create_topic(topic_on_brokers("both", [1, 2]))
        .unwrap();
    cluster
        .create_topic(topic_on_brokers("alone", [1]))
        .unwrap();
    cluster.story.sleeps(secs(5));
    cluster.send_heartbeat(two);
    cluster.story.sleeps(secs(5));
    let both = cluster.partition("both", 0);
    assert_eq!((both.leader, &both.isr), (NodeId(2), &node_ids([2])));
    let alone = cluster.partition("alone", 0);
    assert_eq!(
        (alone.leader, &alone.isr, &alone.elr),
        (NO_LEADER, &vec![], &node_ids([1]))
    );
    assert!(!cluster.story.machine.image().is_alive(NodeId(1)));

    // After its next heartbeat, the broker leads the partition that has no other replica.
    assert!(!cluster.send_heartbeat(one).is_fenced);
    assert_eq!(cluster.partition("alone", 0).leader, NodeId(1));
    assert_eq!(cluster.partition("both", 0).isr, node_ids([2]));
    cluster.check_reload();
}

#[test]
fn a_new_controller_starts_a_new_session_for_each_broker() {
    let (mut cluster, [one]) = cluster_with_brokers([1]);
    cluster.story.sleeps(secs(8));
    cluster.story.reloads();
    cluster.story.sleeps(secs(8));
    assert!(cluster.story.machine.image().is_alive(one.id));
    cluster.story.sleeps(secs(2));
    assert!(!cluster.story.machine.image().is_alive(one.id));
    cluster.check_reload();
}

#[test]
fn controlled_shutdown_waits_until_all_brokers_know_the_new_leaders() {
    let (mut cluster, [one, two]) = cluster_with_brokers([1, 2]);
    cluster.create_topic(topic_on_brokers("t", [1, 2])).unwrap();
    let behind = cluster.heartbeat(two);
    assert!(cluster.request_shutdown(one).in_controlled_shutdown);
    assert_eq!(cluster.partition("t", 0).leader, NodeId(2));
    cluster.send(behind).unwrap();
    assert!(!cluster.request_shutdown(one).should_shut_down);
    cluster.send_heartbeat(two);
    assert!(cluster.request_shutdown(one).should_shut_down);
    assert_eq!(cluster.partition("t", 0).isr, node_ids([2]));
    cluster.check_reload();
}

#[test]
fn an_unclean_shutdown_removes_a_broker_from_the_eligible_leader_replicas() {
    let (mut cluster, [one, two]) = cluster_with_brokers([1, 2]);
    let mut created = topic_on_brokers("t", [1, 2]);
    created.configs.push(config("min.insync.replicas", "2"));
    cluster.create_topic(created).unwrap();
    cluster.shut_down(one);
    assert_eq!(cluster.partition("t", 0).elr, node_ids([1]));
    cluster.shut_down(two);
    let partition = cluster.partition("t", 0);
    assert_eq!(partition.leader, NO_LEADER);
    assert_eq!(partition.elr, node_ids([1, 2]));
    assert_eq!(partition.last_known_elr, node_ids([2]));

    // Broker 1 restarts after an unclean shutdown and may not lead; broker 2 may.
    cluster.start_broker(1, -1);
    let partition = cluster.partition("t", 0);
    assert_eq!(partition.leader, NO_LEADER);
    assert_eq!(partition.elr, node_ids([2]));
    cluster.start_broker(2, two.epoch);
    let partition = cluster.partition("t", 0);
    assert_eq!(partition.leader, NodeId(2));
    assert_eq!(partition.isr, node_ids([2]));
    assert_eq!(partition.recovery, LeaderRecovery::Recovered);
    cluster.check_reload();
}

#[test]
fn the_last_known_leader_is_elected_again_after_all_replicas_crashed() {
    let (mut cluster, [_]) = cluster_with_brokers([1]);
    cluster.create_topic(new_topic("t", 1, 1)).unwrap();
    cluster.story.sleeps(secs(10));
    assert_eq!(cluster.partition("t", 0).elr, node_ids([1]));
    let one = cluster.start_broker(1, -1);
    let partition = cluster.partition("t", 0);
    assert_eq!(partition.leader, NodeId(1));
    assert_eq!(partition.isr, node_ids([1]));
    assert_eq!(partition.recovery, LeaderRecovery::Recovering);
    assert!(partition.elr.is_empty() && partition.last_known_elr.is_empty());
    let state = cluster.alter_isr(one, "t", &[(1, one.epoch)]).unwrap();
    assert_eq!(state.leader_recovery_state, 0);
    cluster.check_reload();
}

#[test]
fn an_unregistered_broker_is_in_no_isr() {
    let (mut cluster, [_, two]) = cluster_with_brokers([1, 2]);
    cluster.create_topic(topic_on_brokers("t", [2, 1])).unwrap();
    cluster.shut_down(two);
    cluster
        .send(UnregisterBroker { broker_id: two.id })
        .unwrap();
    let partition = cluster.partition("t", 0);
    assert_eq!(partition.leader, NodeId(1));
    assert_eq!(partition.isr, node_ids([1]));
    assert_refused(
        cluster.send(UnregisterBroker { broker_id: two.id }),
        BrokerIdNotRegistered,
        "Broker ID 2 is not currently registered",
    );
    cluster.check_reload();
}

#[test]
fn replicas_in_an_offline_log_directory_leave_the_isr() {
    let mut cluster = new_cluster();
    let mut request = cluster.registration(1, -1);
    let spare = DirectoryId(uuid(900));
    request.directories.push(spare);
    let epoch = cluster.send(request).unwrap();
    let one = BrokerProcess {
        id: NodeId(1),
        epoch,
    };
    cluster.send_heartbeat(one);
    let created = cluster.create_topic(new_topic("t", 1, 1)).unwrap();
    assert_eq!(
        cluster.partition("t", 0).directories,
        [DirectoryId::UNASSIGNED]
    );
    let request = AssignReplicas {
        broker_id: one.id,
        broker_epoch: one.epoch,
        directories: vec![(spare, vec![(created.topic_id, vec![0, 5])])],
    };
    let reply = cluster.send(request).unwrap();
    assert_eq!(
        reply[0].1[0].1,
        [(0, ErrorCode::None), (5, UnknownTopicOrPartition)]
    );
    assert_eq!(cluster.partition("t", 0).directories, [spare]);
    cluster.story.take_records();
    let mut heartbeat = cluster.heartbeat(one);
    heartbeat.offline_directories = vec![spare];
    cluster.send(heartbeat.clone()).unwrap();
    assert_eq!(count_partition_changes(&cluster.story.take_records()), 1);
    let partition = cluster.partition("t", 0);
    assert_eq!(partition.leader, NO_LEADER);
    assert_eq!(partition.elr, node_ids([1]));
    cluster.send(heartbeat).unwrap();
    assert!(cluster.story.take_records().is_empty());
    cluster.check_reload();
}

#[test]
fn a_replica_can_lead_after_its_new_log_directory_is_reported() {
    let (mut cluster, [one]) = cluster_with_brokers([1]);
    let created = cluster.create_topic(new_topic("t", 1, 1)).unwrap();
    let assign = |one: BrokerProcess, directory| AssignReplicas {
        broker_id: one.id,
        broker_epoch: one.epoch,
        directories: vec![(directory, vec![(created.topic_id, vec![0])])],
    };
    cluster.send(assign(one, directory_id(1))).unwrap();
    cluster.shut_down(one);
    let other = DirectoryId(uuid(900));
    let mut request = cluster.registration(1, one.epoch);
    request.directories = vec![other];
    let one = BrokerProcess {
        id: one.id,
        epoch: cluster.send(request).unwrap(),
    };
    cluster.send_heartbeat(one);
    assert_eq!(cluster.partition("t", 0).leader, NO_LEADER);
    cluster.send(assign(one, other)).unwrap();
    let partition = cluster.partition("t", 0);
    assert_eq!(partition.directories, [other]);
    assert_eq!(partition.leader, NodeId(1));
    assert_eq!(partition.isr, node_ids([1]));
    cluster.check_reload();
}

#[test]
fn a_broker_names_each_directory_once_and_assigns_only_its_own_replicas() {
    let (mut cluster, [_, two]) = cluster_with_brokers([1, 2]);
    let mut registration = cluster.registration(3, -1);
    registration.directories.push(directory_id(3));
    let message = "Duplicate directory ID in request";
    assert_refused(cluster.send(registration), InvalidRegistration, message);

    let created = cluster.create_topic(topic_on_brokers("t", [1])).unwrap();
    let request = AssignReplicas {
        broker_id: two.id,
        broker_epoch: two.epoch,
        directories: vec![(directory_id(2), vec![(created.topic_id, vec![0])])],
    };
    let reply = cluster.send(request).unwrap();
    assert_eq!(reply[0].1[0].1, [(0, ErrorCode::NotLeaderOrFollower)]);
}
