//! Tests of feature levels, and of clusters with an older metadata.version.

use barnabas_base::{DirectoryId, NodeId};
use barnabas_metadata::image::brokers::EMPTY;
use barnabas_metadata::image::configs::{Resource, ResourceType};
use barnabas_metadata::image::features::{ELIGIBLE_LEADER_REPLICAS_VERSION, KRAFT_VERSION};
use barnabas_metadata::record::Record;
use barnabas_metadata::version::METADATA_VERSION;
use barnabas_protocol::error::ErrorCode;

use super::features;
use super::requests::{
    AssignReplicas, FeatureUpdate, RegisterController, UnregisterController, UpdateFeatures,
    UpgradeType,
};
use super::testkit::{
    TestCluster, cluster_at_metadata_version, cluster_with_brokers, config, directory_id,
    new_cluster, new_topic, node_ids, topic_on_brokers, uuid,
};

use UpgradeType::{SafeDowngrade, Upgrade};

fn updates(
    cluster: &mut TestCluster,
    kind: UpgradeType,
    levels: &[(&str, i16)],
) -> Result<(), String> {
    let updates = levels.iter().map(|(name, level)| FeatureUpdate {
        name: (*name).to_owned(),
        level: *level,
        kind,
    });
    let request = UpdateFeatures {
        updates: updates.collect(),
        validate_only: false,
        other_voters: Vec::new(),
        has_identified_voters: true,
    };
    cluster.send(request).map_err(|refusal| {
        let message = refusal.message_or_default().to_owned();
        message.rsplit("error: ").next().unwrap().to_owned()
    })
}

fn level(cluster: &TestCluster, name: &str) -> i16 {
    cluster.story.machine.image().features.feature_level(name)
}

/// The feature levels that `kafka-features upgrade --release-version 4.1` requests.
const RELEASE_4_1: [(&str, i16); 5] = [
    (METADATA_VERSION, 27),
    (KRAFT_VERSION, 1),
    ("transaction.version", 2),
    ("group.version", 1),
    ("eligible.leader.replicas.version", 1),
];

#[test]
fn upgrading_all_features_to_a_release_twice_changes_nothing_the_second_time() {
    let mut cluster = cluster_at_metadata_version(21);
    cluster.story.take_records();
    assert_eq!(updates(&mut cluster, Upgrade, &RELEASE_4_1), Ok(()));
    assert_eq!(level(&cluster, METADATA_VERSION), 27);
    assert_eq!(level(&cluster, "eligible.leader.replicas.version"), 1);
    assert_eq!(level(&cluster, KRAFT_VERSION), 0, "the quorum keeps it");
    let records = cluster.story.take_records();
    let is_kraft =
        |record: &Record| matches!(record, Record::FeatureLevel(it) if it.name == KRAFT_VERSION);
    let at = records.iter().position(is_kraft).unwrap();
    // The Raft quorum replaces both records by control records.
    assert!(matches!(records[at + 1], Record::NoOp(_)));

    assert_eq!(updates(&mut cluster, Upgrade, &RELEASE_4_1), Ok(()));
    assert!(cluster.story.take_records().is_empty());
    cluster.check_reload();
}

#[test]
fn kraft_version_cannot_be_downgraded() {
    let mut cluster = new_cluster();
    assert_eq!(
        updates(&mut cluster, SafeDowngrade, &[(KRAFT_VERSION, 0)]),
        Ok(())
    );
    updates(&mut cluster, Upgrade, &[(KRAFT_VERSION, 1)]).unwrap();
    for (kind, why) in [
        (
            SafeDowngrade,
            "Can't downgrade the version of this feature.",
        ),
        (
            Upgrade,
            "Can't downgrade the version of this feature without setting the upgrade type to \
             either safe or unsafe downgrade.",
        ),
    ] {
        assert_eq!(
            updates(&mut cluster, kind, &[(KRAFT_VERSION, 0)]),
            Err(format!(
                "Invalid update version 0 for feature kraft.version. {why}"
            ))
        );
    }
}

#[test]
fn a_disabled_feature_can_be_set_to_level_0() {
    let mut cluster = new_cluster();
    let mut set = |name: &str, kind| updates(&mut cluster, kind, &[(name, 0)]);
    assert_eq!(set("streams.version", SafeDowngrade), Ok(()));
    assert_eq!(set("streams.version", Upgrade), Ok(()));
    assert_eq!(
        set("no.such", SafeDowngrade),
        Err("Invalid update version 0 for feature no.such. Feature no.such not found.".to_owned())
    );
}

#[test]
fn eligible_leader_replicas_require_a_recent_metadata_version() {
    let elr = ("eligible.leader.replicas.version", 1);
    let mut cluster = cluster_at_metadata_version(21);
    assert_eq!(
        updates(&mut cluster, Upgrade, &[elr]),
        Err(
            "Invalid update version 1 for feature eligible.leader.replicas.version. \
             eligible.leader.replicas.version could not be set to 1 because it depends on \
             metadata.version level 23"
                .to_owned()
        )
    );
    let both = [elr, (METADATA_VERSION, 23)];
    assert_eq!(updates(&mut cluster, Upgrade, &both), Ok(()));
    cluster.check_reload();
}

#[test]
fn metadata_version_can_be_downgraded_if_no_metadata_is_lost() {
    let mut cluster = cluster_at_metadata_version(21);
    assert_eq!(
        updates(&mut cluster, SafeDowngrade, &[(METADATA_VERSION, 20)]),
        Ok(())
    );
    assert_eq!(level(&cluster, METADATA_VERSION), 20);
    assert_eq!(
        updates(&mut cluster, SafeDowngrade, &[(METADATA_VERSION, 16)]),
        Err(
            "Invalid metadata.version 16. Refusing to perform the requested downgrade because it \
             might delete metadata information."
                .to_owned()
        )
    );
    cluster.check_reload();
}

#[test]
fn upgrading_metadata_version_writes_registration_data_that_old_records_could_not_store() {
    let mut cluster = cluster_at_metadata_version(14);
    let controller = RegisterController {
        controller_id: NodeId(100),
        incarnation_id: uuid(7),
        zk_migration_ready: false,
        endpoints: Vec::new(),
        features: features::supported_features(),
    };
    cluster.send(controller).unwrap();
    let broker = cluster.start_broker(1, -1);
    cluster.create_topic(new_topic("t", 1, 1)).unwrap();
    let topic_id = cluster.story.machine.image().topics.topic_id("t").unwrap();
    let assigned = AssignReplicas {
        broker_id: broker.id,
        broker_epoch: broker.epoch,
        directories: vec![(directory_id(1), vec![(topic_id, vec![0])])],
    };
    cluster.send(assigned).unwrap();

    let image = cluster.story.machine.image();
    assert!(image.controllers.registration(NodeId(100)).is_none());
    let registered = image.brokers.registration(broker.id).unwrap();
    assert!(registered.directories.is_empty());
    let partition = image.partition("t", 0).unwrap();
    assert_eq!(partition.directories, [DirectoryId::MIGRATING]);
    barnabas_metadata::testkit::assert_rebuild_is_equal(image);

    updates(&mut cluster, Upgrade, &RELEASE_4_1).unwrap();
    let image = cluster.story.machine.image();
    assert!(image.controllers.registration(NodeId(100)).is_some());
    let registered = image.brokers.registration(broker.id).unwrap();
    assert_eq!(registered.directories, [directory_id(1)]);
    cluster.check_reload();
}

#[test]
fn a_downgrade_from_a_newer_release_ends_at_the_last_level_that_changed_records() {
    let downgrade = |from, to| {
        let mut cluster = cluster_at_metadata_version(from);
        updates(&mut cluster, SafeDowngrade, &[(METADATA_VERSION, to)])
    };
    assert_eq!(downgrade(29, 27), Ok(()));
    assert_eq!(downgrade(31, 30), Ok(()));
    for (from, to) in [(30, 29), (32, 31), (33, 32)] {
        let message = downgrade(from, to).unwrap_err();
        let start = format!("Unsupported metadata.version downgrade from {from} to {to}. Refusing");
        assert!(message.starts_with(&start), "{message}");
    }
}

#[test]
fn an_unregistered_controller_no_longer_limits_upgrades() {
    let mut cluster = cluster_at_metadata_version(32);
    let mut features = features::supported_features();
    features.retain(|it| it.name != "streams.version");
    let old = RegisterController {
        controller_id: NodeId(101),
        incarnation_id: uuid(7),
        zk_migration_ready: false,
        endpoints: Vec::new(),
        features,
    };
    cluster.send(old).unwrap();
    let unregister = |cluster: &mut TestCluster, id| {
        let controller_id = NodeId(id);
        let result = cluster.send(UnregisterController { controller_id });
        result.err().map(|refusal| refusal.code)
    };
    let codes = [100, 101].map(|id| unregister(&mut cluster, id));
    let expected = [ErrorCode::InvalidRequest, ErrorCode::UnsupportedVersion];
    assert_eq!(codes, expected.map(Some));

    updates(&mut cluster, Upgrade, &[(METADATA_VERSION, 33)]).unwrap();
    let streams = [("streams.version", 1)];
    assert!(updates(&mut cluster, Upgrade, &streams).is_err());
    let codes = [101, 101].map(|id| unregister(&mut cluster, id));
    assert_eq!(codes, [None, Some(ErrorCode::ControllerIdNotRegistered)]);
    assert_eq!(updates(&mut cluster, Upgrade, &streams), Ok(()));
    cluster.check_reload();
}

#[test]
fn a_voter_that_has_not_registered_prevents_an_upgrade() {
    let mut cluster = new_cluster();
    let upgrade = |other_voters| UpdateFeatures {
        updates: vec![FeatureUpdate {
            name: "share.version".to_owned(),
            level: 2,
            kind: Upgrade,
        }],
        validate_only: false,
        other_voters,
        has_identified_voters: true,
    };
    let refusal = cluster.send(upgrade(node_ids([101]))).unwrap_err();
    let why = "controller 101 has not registered, and may not support this feature";
    assert!(refusal.message_or_default().ends_with(why), "{refusal:?}");
    let voter = RegisterController {
        controller_id: NodeId(101),
        incarnation_id: uuid(7),
        zk_migration_ready: false,
        endpoints: Vec::new(),
        features: features::supported_features(),
    };
    cluster.send(voter).unwrap();
    assert_eq!(cluster.send(upgrade(node_ids([101]))), Ok(()));
}

const WITHOUT_ELR: [(&str, i16); 1] = [(ELIGIBLE_LEADER_REPLICAS_VERSION, 0)];

#[test]
fn eligible_leader_replicas_end_with_their_feature_and_return_with_one_minimum_for_all_brokers() {
    let (mut cluster, [one, _]) = cluster_with_brokers([1, 2]);
    let min_isr = "min.insync.replicas";
    let mut topic = topic_on_brokers("t", [1, 2]);
    topic.configs.push(config(min_isr, "2"));
    cluster.create_topic(topic).unwrap();
    cluster.alter_isr(one, "t", &[(1, -1)]).unwrap();
    assert_eq!(cluster.partition("t", 0).elr, node_ids([2]));
    updates(&mut cluster, SafeDowngrade, &WITHOUT_ELR).unwrap();
    assert_eq!(cluster.partition("t", 0).elr, []);
    assert_eq!(cluster.partition("t", 0).isr, node_ids([1]));

    let broker = Resource::new(ResourceType::Broker, "1");
    let all = Resource::all_brokers();
    cluster
        .set_config(broker.clone(), min_isr, Some("2"))
        .unwrap();
    cluster.set_config(all.clone(), min_isr, None).unwrap();
    let with_elr = [(ELIGIBLE_LEADER_REPLICAS_VERSION, 1)];
    updates(&mut cluster, Upgrade, &with_elr).unwrap();
    let configs = &cluster.story.machine.image().configs;
    let values = [broker, all, Resource::topic("t")].map(|it| configs.option_value(&it, min_isr));
    assert_eq!(values, [None, Some("1"), Some("2")]);
    cluster.check_reload();
}

#[test]
fn a_partition_without_a_leader_outlasts_the_end_of_eligible_leader_replicas() {
    for has_crashed in [false, true] {
        let (mut cluster, [one, two, _]) = cluster_with_brokers([1, 2, 3]);
        cluster.create_topic(topic_on_brokers("t", [1, 2])).unwrap();
        cluster.shut_down(one);
        cluster.shut_down(two);
        assert_eq!(cluster.partition("t", 0).isr, []);
        updates(&mut cluster, SafeDowngrade, &WITHOUT_ELR).unwrap();

        // Broker 1 lacks the records that broker 2 has committed alone.
        cluster.start_broker(1, one.epoch);
        assert!(!cluster.partition("t", 0).has_leader());
        cluster.start_broker(2, if has_crashed { -1 } else { two.epoch });
        assert_eq!(cluster.partition("t", 0).leader, two.id, "{has_crashed}");
        cluster.check_reload();
    }
}

#[test]
fn an_only_replica_that_has_lost_its_log_is_elected_uncleanly_with_and_without_elr() {
    for (at_stop, at_start) in [(0, 0), (0, 1), (1, 0), (1, 1)] {
        let set_elr = |cluster: &mut TestCluster, level| {
            let kind = if level == 0 { SafeDowngrade } else { Upgrade };
            updates(cluster, kind, &[(ELIGIBLE_LEADER_REPLICAS_VERSION, level)]).unwrap();
        };
        let (mut cluster, [mut broker]) = cluster_with_brokers([1]);
        let created = cluster.create_topic(new_topic("t", 1, 1)).unwrap();
        set_elr(&mut cluster, at_stop);
        cluster.shut_down(broker);
        set_elr(&mut cluster, at_start);
        let registration = cluster.registration(1, broker.epoch);
        broker.epoch = cluster.send(registration).unwrap();
        for directory in [EMPTY, directory_id(1)] {
            let assigned = AssignReplicas {
                broker_id: broker.id,
                broker_epoch: broker.epoch,
                directories: vec![(directory, vec![(created.topic_id, vec![0])])],
            };
            cluster.send(assigned).unwrap();
        }
        cluster.send_heartbeat(broker);

        let partition = cluster.partition("t", 0);
        let last_loss = partition.unclean_elections.last();
        assert_eq!(
            (partition.leader, last_loss.map(|it| it.leader_epoch)),
            (broker.id, Some(partition.leader_epoch)),
            "{at_stop} {at_start}"
        );
        cluster.check_reload();
    }
}
