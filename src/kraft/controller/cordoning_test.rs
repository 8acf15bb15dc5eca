//! Tests of cordoned log directories.

use barnabas_base::{DirectoryId, NodeId};
use barnabas_config::cordoned::CORDONED_LOG_DIRS;
use barnabas_metadata::image::configs::{Resource, ResourceType};
use barnabas_metadata::record::ConfigRecord;
use barnabas_protocol::error::ErrorCode;

use super::requests::{AlterConfigs, ReplicaAssignment};
use super::testkit::{
    BrokerProcess, TestCluster, cluster_at_metadata_version, directory_id, new_topic, node_ids,
};

/// Sends a heartbeat, and returns the number of its records.
fn report(cluster: &mut TestCluster, broker: BrokerProcess, ids: Option<&[DirectoryId]>) -> usize {
    let mut heartbeat = cluster.heartbeat(broker);
    heartbeat.cordoned_directories = ids.map(<[_]>::to_vec);
    cluster.story.take_records();
    cluster.send(heartbeat).unwrap();
    cluster.story.take_records().len()
}

fn broker_1() -> Resource {
    Resource::new(ResourceType::Broker, "1")
}

#[test]
fn a_heartbeat_writes_a_record_only_if_its_cordoned_directories_are_news() {
    let mut cluster = cluster_at_metadata_version(30);
    let broker = cluster.start_broker(1, -1);
    let own = directory_id(1);
    let foreign = directory_id(2);
    assert_eq!(report(&mut cluster, broker, Some(&[])), 1);
    assert_eq!(report(&mut cluster, broker, Some(&[foreign])), 0);
    assert_eq!(report(&mut cluster, broker, Some(&[own, own])), 1);
    assert_eq!(report(&mut cluster, broker, Some(&[own])), 0);
    assert_eq!(report(&mut cluster, broker, None), 0);
    barnabas_metadata::testkit::assert_rebuild_is_equal(cluster.story.machine.image());
    cluster.check_reload();

    let mut older = cluster_at_metadata_version(29);
    let broker = older.start_broker(1, -1);
    assert_eq!(report(&mut older, broker, Some(&[own])), 0);
}

#[test]
fn a_broker_with_only_cordoned_directories_gets_no_replicas() {
    let mut cluster = cluster_at_metadata_version(30);
    let [one, two] = [1, 2].map(|id| cluster.start_broker(id, -1));
    report(&mut cluster, one, Some(&[directory_id(1)]));
    cluster.create_topic(new_topic("t", 4, 1)).unwrap();
    assert!((0..4).all(|index| cluster.partition("t", index).replicas == [NodeId(2)]));

    let refusal = cluster.create_topic(new_topic("u", 1, 2)).unwrap_err();
    let end = "1 broker(s) are registered or some brokers have all their log directories cordoned.";
    assert!(refusal.message_or_default().ends_with(end), "{refusal}");
    let mut manual = new_topic("u", -1, -1);
    manual.assignments = vec![ReplicaAssignment {
        partition: 0,
        replicas: node_ids([2, 1]),
    }];
    let refusal = cluster.create_topic(manual.clone()).unwrap_err();
    assert_eq!(refusal.code, ErrorCode::InvalidReplicaAssignment);

    report(&mut cluster, one, Some(&[]));
    report(&mut cluster, two, Some(&[]));
    cluster.create_topic(manual).unwrap();
    cluster.check_reload();
}

#[test]
fn a_request_that_no_broker_has_checked_can_only_remove_paths() {
    let mut cluster = cluster_at_metadata_version(30);
    cluster.start_broker(1, -1);
    let set = cluster.set_config(broker_1(), CORDONED_LOG_DIRS, Some("/a, /b"));
    set.unwrap();
    let mut is_accepted = |value: &str| {
        let option = (CORDONED_LOG_DIRS.to_owned(), Some(value.to_owned()));
        let request = AlterConfigs {
            resources: vec![(broker_1(), vec![option])],
            validate_only: false,
            is_forwarded: false,
        };
        cluster.send(request).unwrap()[0].1.is_ok()
    };
    let results = ["/a,/c", "*", "/b", "/a", " ", "/b"].map(&mut is_accepted);
    assert_eq!(results, [false, false, true, false, true, false]);
}

#[test]
fn below_its_level_the_option_can_only_be_removed() {
    let mut cluster = cluster_at_metadata_version(29);
    cluster.start_broker(1, -1);
    let refused = cluster.set_config(broker_1(), CORDONED_LOG_DIRS, Some("*"));
    assert_eq!(refused.unwrap_err().code, ErrorCode::InvalidConfig);
    let stored = ConfigRecord {
        resource_type: ResourceType::Broker.code(),
        resource_name: "1".to_owned(),
        name: CORDONED_LOG_DIRS.to_owned(),
        value: Some("*".to_owned()),
    };
    cluster.story.appends(vec![stored.into()]);
    let removed = cluster.set_config(broker_1(), CORDONED_LOG_DIRS, None);
    removed.unwrap();
}
