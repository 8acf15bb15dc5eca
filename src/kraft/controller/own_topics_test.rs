//! Tests of the protection of the topics in which the nodes keep their own data.

use barnabas_metadata::announcements::SCHEMA_REGISTRY;
use barnabas_metadata::image::configs::{DynamicOptions, Resource, ResourceType};
use barnabas_metadata::names::{GROUP_METADATA_TOPIC, REMOTE_LOG_METADATA_TOPIC, SCHEMAS_TOPIC};
use barnabas_protocol::error::ErrorCode::{self, InvalidConfig, InvalidPartitions, InvalidRequest};

use super::configs::config_record;
use super::requests::{
    CreatePartitions, DeleteTopics, NewPartitions, ReplicaAssignment, TopicNameOrId,
};
use super::testkit::{
    TestCluster, cluster_with_brokers, cluster_with_settings, config, new_topic, node_ids,
    topic_on_brokers,
};

/// A cluster whose brokers serve the registry. Other topics get 4 partitions by default.
fn cluster_with_registry(brokers: i32, default_replication_factor: i16) -> TestCluster {
    let mut cluster = cluster_with_settings(|it| {
        it.num_partitions = 4;
        it.default_replication_factor = default_replication_factor;
    });
    for id in 1..=brokers {
        cluster.start_broker_serving(id, SCHEMA_REGISTRY);
    }
    cluster
}

impl TestCluster {
    fn delete_topic(&mut self, name: &str) -> Result<(), ErrorCode> {
        let request = DeleteTopics {
            topics: vec![TopicNameOrId {
                name: Some(name.to_owned()),
                topic_id: None,
            }],
            quota: Default::default(),
        };
        let deleted = self.send(request).unwrap().remove(0);
        deleted.result.map_err(|it| it.code)
    }

    fn grow_topic(&mut self, name: &str) -> Result<(), ErrorCode> {
        let request = CreatePartitions {
            topics: vec![NewPartitions {
                name: name.to_owned(),
                count: 9,
                assignments: None,
            }],
            validate_only: false,
            quota: Default::default(),
        };
        let (_, result) = self.send(request).unwrap().remove(0);
        result.map_err(|it| it.code)
    }
}

#[test]
fn the_schemas_get_one_partition_and_up_to_three_replicas_unless_more_are_wanted() {
    // Brokers, default and requested replication factor; replicas and `min.insync.replicas`.
    for (brokers, default, requested, replicas, min_isr) in [
        (1, 1, -1, 1, "1"),
        (2, 1, -1, 2, "1"),
        (5, 1, -1, 3, "2"),
        (5, 4, -1, 4, "2"),
        (5, 1, 2, 2, "1"),
    ] {
        let mut cluster = cluster_with_registry(brokers, default);
        let created = cluster.create_topic(new_topic(SCHEMAS_TOPIC, -1, requested));
        let created = created.unwrap();
        assert_eq!(created.num_partitions, 1);
        assert_eq!(created.replication_factor, replicas);
        assert_eq!(created.configs["min.insync.replicas"], min_isr);
        assert_eq!(created.configs["cleanup.policy"], "compact");
    }
}

#[test]
fn a_request_chooses_the_replicas_and_options_of_the_schemas_but_not_their_partitions() {
    let mut cluster = cluster_with_registry(3, 1);
    let mut topic = topic_on_brokers(SCHEMAS_TOPIC, [3, 1, 2]);
    let mut with_two_partitions = topic.clone();
    with_two_partitions.assignments.push(ReplicaAssignment {
        partition: 1,
        replicas: node_ids([1, 2, 3]),
    });
    for refused in [with_two_partitions, new_topic(SCHEMAS_TOPIC, 2, 1)] {
        let refusal = cluster.create_topic(refused).unwrap_err();
        assert_eq!(refusal.code, InvalidPartitions);
    }
    topic.configs.push(config("flush.messages", "5"));
    let created = cluster.create_topic(topic).unwrap();
    assert_eq!(created.configs["flush.messages"], "5");
    assert_eq!(created.configs["min.insync.replicas"], "2");
    let replicas = &cluster.partition(SCHEMAS_TOPIC, 0).replicas;
    assert_eq!(*replicas, node_ids([3, 1, 2]));
    cluster.check_reload();
}

#[test]
fn no_request_makes_the_registry_lose_schemas() {
    let mut cluster = cluster_with_registry(1, 1);
    for name in [SCHEMAS_TOPIC, "t"] {
        cluster.create_topic(new_topic(name, 1, 1)).unwrap();
    }
    assert_eq!(cluster.delete_topic(SCHEMAS_TOPIC), Err(InvalidRequest));
    assert_eq!(cluster.grow_topic(SCHEMAS_TOPIC), Err(InvalidRequest));
    let unclean = "unclean.leader.election.enable";
    for (name, value, error) in [
        ("cleanup.policy", Some("delete"), Some(InvalidConfig)),
        (
            "cleanup.policy",
            Some("compact,delete"),
            Some(InvalidConfig),
        ),
        ("cleanup.policy", None, Some(InvalidConfig)),
        ("cleanup.policy", Some(" compact"), None),
        (unclean, Some(" TRUE"), Some(InvalidConfig)),
        (unclean, Some("FALSE"), None),
        ("retention.ms", Some("1"), None),
    ] {
        let result = cluster.set_config(Resource::topic(SCHEMAS_TOPIC), name, value);
        assert_eq!(result.err().map(|it| it.code), error, "{name}={value:?}");
        let group = Resource::new(ResourceType::Group, SCHEMAS_TOPIC);
        for other in [Resource::topic("t"), group] {
            assert_eq!(cluster.set_config(other, name, value), Ok(()));
        }
    }
}

#[test]
fn the_schemas_of_another_registry_are_an_ordinary_topic() {
    let (mut cluster, _) = cluster_with_brokers([1]);
    let created = cluster.create_topic(new_topic(SCHEMAS_TOPIC, 1, 1));
    assert_eq!(created.unwrap().configs, DynamicOptions::default());
    assert_eq!(cluster.grow_topic(SCHEMAS_TOPIC), Ok(()));

    // Our registry cannot use several partitions, so the deletion is the only repair.
    cluster.start_broker_serving(2, SCHEMA_REGISTRY);
    assert_eq!(cluster.delete_topic(SCHEMAS_TOPIC), Ok(()));
}

#[test]
fn the_list_of_remote_segments_stays_while_a_topic_is_tiered() {
    let (mut cluster, _) = cluster_with_brokers([1]);
    let list = REMOTE_LOG_METADATA_TOPIC;
    for name in [list, GROUP_METADATA_TOPIC, "t", "u"] {
        cluster.create_topic(new_topic(name, 1, 1)).unwrap();
    }
    let enabled = Some("true".to_owned());
    let tiered = config_record(&Resource::topic("t"), "remote.storage.enable", enabled);
    cluster.story.appends(vec![tiered.into()]);
    assert_eq!(cluster.grow_topic(list), Err(InvalidRequest));
    assert_eq!(cluster.delete_topic(list), Err(InvalidRequest));
    assert_eq!(cluster.grow_topic(GROUP_METADATA_TOPIC), Ok(()));
    for name in [GROUP_METADATA_TOPIC, "t", list] {
        assert_eq!(cluster.delete_topic(name), Ok(()));
    }
    cluster.check_reload();
}
