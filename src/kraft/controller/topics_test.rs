//! Tests of creating and deleting topics, and of adding partitions.

use barnabas_base::{NodeId, TopicId};
use barnabas_metadata::record::Record;
use barnabas_protocol::error::ErrorCode::{
    InvalidConfig, InvalidPartitions, InvalidReplicaAssignment, InvalidReplicationFactor,
    InvalidRequest, InvalidTopicException, PolicyViolation, TopicAlreadyExists,
};
use barnabas_protocol::error::Refusal;

use super::requests::{
    CreatePartitions, CreateTopics, DeleteTopics, NewPartitions, NewTopic, ReplicaAssignment,
    TopicNameOrId,
};
use super::testkit::{
    assert_refused, cluster_with_brokers, config, new_topic, node_ids, topic_on_brokers, uuid,
};

#[test]
fn duplicate_and_invalid_topic_names_are_refused() {
    let (mut cluster, [_]) = cluster_with_brokers([1]);
    let created = cluster.create_topic(new_topic("a.b", -1, -1)).unwrap();
    assert_eq!((created.num_partitions, created.replication_factor), (1, 1));
    let mut refuse = |name: &str, code, message: &str| {
        assert_refused(cluster.create_topic(new_topic(name, 1, 1)), code, message);
    };
    refuse("a.b", TopicAlreadyExists, "Topic 'a.b' already exists.");
    let message = "Topic 'a_b' collides with existing topic: a.b";
    refuse("a_b", InvalidTopicException, message);
    let message = "Creation of internal topic __cluster_metadata is prohibited.";
    refuse("__cluster_metadata", InvalidRequest, message);
    let refusal = cluster.create_topic(new_topic("a b", 1, 1)).unwrap_err();
    assert_eq!(refusal.code, InvalidTopicException);
    let request = CreateTopics {
        topics: vec![
            new_topic("x", 1, 1),
            new_topic("y", 1, 1),
            new_topic("x", 2, 1),
        ],
        validate_only: false,
        quota: Default::default(),
    };
    let reply = cluster.send(request).unwrap();
    assert_eq!(reply.len(), 2);
    assert!(reply[0].0 == "y" && reply[0].1.is_ok());
    assert_refused(reply[1].1.clone(), InvalidRequest, "Duplicate topic name.");
    cluster.check_reload();
}

#[test]
fn invalid_new_topics_get_the_error_messages_of_kafka() {
    let (mut cluster, [_]) = cluster_with_brokers([1]);
    let cases = [
        (
            new_topic("t", 0, 1),
            InvalidPartitions,
            "Number of partitions was set to an invalid non-positive value.",
        ),
        (
            new_topic("t", 1, 0),
            InvalidReplicationFactor,
            "Replication factor must be larger than 0, or -1 to use the default value.",
        ),
        (
            new_topic("t", 1, 2),
            InvalidReplicationFactor,
            "Unable to replicate the partition 2 time(s): The target replication factor of 2 \
             cannot be reached because only 1 broker(s) are registered.",
        ),
        (
            new_topic("t", 10_001, 1),
            PolicyViolation,
            "Excessively large number of partitions per request.",
        ),
        (
            new_topic("t", 10_000, 1),
            PolicyViolation,
            "Unable to perform excessively large batch operation.",
        ),
        (
            topic_on_brokers("t", [9]),
            InvalidReplicaAssignment,
            "The manual partition assignment includes broker 9, but no such broker is registered.",
        ),
        (
            topic_on_brokers("t", [1, 1]),
            InvalidReplicaAssignment,
            "The manual partition assignment includes the broker 1 more than once.",
        ),
        (
            topic_on_brokers("t", []),
            InvalidReplicaAssignment,
            "The manual partition assignment includes an empty replica list.",
        ),
        (
            NewTopic {
                num_partitions: 1,
                ..topic_on_brokers("t", [1])
            },
            InvalidRequest,
            "A manual partition assignment was specified, but numPartitions was not set to -1.",
        ),
        (
            NewTopic {
                assignments: vec![ReplicaAssignment {
                    partition: 1,
                    replicas: node_ids([1]),
                }],
                ..new_topic("t", -1, -1)
            },
            InvalidReplicaAssignment,
            "partitions should be a consecutive 0-based integer sequence",
        ),
        (
            NewTopic {
                configs: vec![("retention.ms".to_owned(), None)],
                ..new_topic("t", 1, 1)
            },
            InvalidConfig,
            "Null value not supported for topic configs: retention.ms",
        ),
        (
            NewTopic {
                configs: vec![config("no.such", "1")],
                ..new_topic("t", 1, 1)
            },
            InvalidConfig,
            "Unknown topic config name: no.such",
        ),
    ];
    for (request, code, message) in cases {
        assert_refused(cluster.create_topic(request), code, message);
    }
    assert!(cluster.story.take_records().is_empty());
    cluster.check_reload();
}

#[test]
fn a_validate_only_request_creates_no_topic() {
    let (mut cluster, [_]) = cluster_with_brokers([1]);
    let request = CreateTopics {
        topics: vec![new_topic("t", 3, 1)],
        validate_only: true,
        quota: Default::default(),
    };
    let reply = cluster.send(request).unwrap();
    assert_eq!(reply[0].1.as_ref().unwrap().num_partitions, 3);
    assert!(cluster.story.take_records().is_empty());
    cluster.check_reload();
}

#[test]
fn topic_and_config_records_are_written_before_partition_records() {
    let (mut cluster, [_]) = cluster_with_brokers([1]);
    let mut created = new_topic("t", 2, 1);
    created.configs = vec![
        config("retention.ms", "1"),
        config("min.insync.replicas", "1"),
        config("retention.ms", "2"),
    ];
    let created = cluster.create_topic(created).unwrap();
    assert_eq!(created.configs["retention.ms"], "2");
    let records = cluster.story.take_records();
    // The topic, two configs, a ClearElrRecord and two partitions.
    assert!(records.iter().map(Record::kind).eq([2, 4, 4, 28, 3, 3]));
    cluster.check_reload();
}

#[test]
fn topics_can_be_deleted_by_name_or_id() {
    let (mut cluster, [_]) = cluster_with_brokers([1]);
    let [a, _, c] = ["a", "b", "c"].map(|name| {
        let created = cluster.create_topic(new_topic(name, 1, 1));
        created.unwrap().topic_id
    });
    let name = |name: &str| TopicNameOrId {
        name: Some(name.to_owned()),
        topic_id: None,
    };
    let by_id = |id| TopicNameOrId {
        name: None,
        topic_id: Some(id),
    };
    let gone = TopicId(uuid(77));
    let topics = vec![
        by_id(a),
        name("b"),
        name("no.such"),
        by_id(gone),
        TopicNameOrId::default(),
        name("twice"),
        name("twice"),
        name("c"),
        by_id(c),
        TopicNameOrId {
            topic_id: Some(a),
            ..name("a")
        },
    ];
    let reply = cluster
        .send(DeleteTopics {
            topics,
            quota: Default::default(),
        })
        .unwrap();
    let results = reply.iter().map(|deleted| match &deleted.result {
        Ok(()) => deleted.topic.name.as_deref().unwrap(),
        Err(refusal) => refusal.message_or_default(),
    });
    assert_eq!(
        results.collect::<Vec<_>>(),
        [
            "This server does not host this topic-partition.",
            "This server does not host this topic ID.",
            "Neither topic name nor id were specified.",
            "Duplicate topic name.",
            "You may not specify both topic name and topic id.",
            "a",
            "b",
            "The provided topic name maps to an ID that was already supplied.",
        ]
    );
    assert_eq!(cluster.story.machine.image().topics.len(), 1);
    cluster.check_reload();
}

#[test]
fn partitions_can_be_added_to_a_topic() {
    let (mut cluster, [_]) = cluster_with_brokers([1]);
    cluster.create_topic(new_topic("t", 1, 1)).unwrap();
    let mut more = |count, assignments: Option<Vec<Vec<NodeId>>>| {
        let request = CreatePartitions {
            topics: vec![NewPartitions {
                name: "t".to_owned(),
                count,
                assignments,
            }],
            validate_only: false,
            quota: Default::default(),
        };
        cluster.send(request).map(|mut reply| reply.remove(0).1)
    };
    assert_eq!(more(3, None), Ok(Ok(())));
    let message = |result: Result<Result<(), Refusal>, Refusal>| {
        let refusal = result.unwrap().unwrap_err();
        refusal.message_or_default().to_owned()
    };
    assert_eq!(message(more(3, None)), "Topic already has 3 partition(s).");
    assert_eq!(
        message(more(1, None)),
        "The topic t currently has 3 partition(s); 1 would not be an increase."
    );
    assert_eq!(
        message(more(6, Some(vec![node_ids([1])]))),
        "Attempted to add 3 additional partition(s), but only 1 assignment(s) were specified."
    );
    assert_eq!(
        message(more(4, Some(vec![node_ids([9])]))),
        "The manual partition assignment includes broker 9, but no such broker is registered."
    );
    assert_eq!(more(4, Some(vec![node_ids([1])])), Ok(Ok(())));
    let refusal = more(20_000, None).unwrap().unwrap_err();
    assert_eq!(refusal.code, PolicyViolation);
    assert_eq!(cluster.partition("t", 3).leader, NodeId(1));
    cluster.check_reload();
}

#[test]
fn a_manual_assignment_needs_an_active_broker_and_one_replication_factor() {
    let (mut cluster, [_, two]) = cluster_with_brokers([1, 2]);
    cluster.shut_down(two);
    let message = "All brokers specified in the manual partition assignment for partition 0 are \
                   fenced or in controlled shutdown.";
    let created = cluster.create_topic(topic_on_brokers("t", [2]));
    assert_refused(created, InvalidReplicaAssignment, message);

    let mut topic = topic_on_brokers("t", [2, 1]);
    topic.assignments.push(ReplicaAssignment {
        partition: 1,
        replicas: node_ids([1]),
    });
    let message = "The manual partition assignment includes a partition with 1 replica(s), but \
                   this is not consistent with previous partitions, which have 2 replica(s).";
    assert_refused(
        cluster.create_topic(topic),
        InvalidReplicaAssignment,
        message,
    );

    cluster.create_topic(topic_on_brokers("t", [2, 1])).unwrap();
    assert_eq!(cluster.partition("t", 0).isr, node_ids([1]));
    assert_eq!(cluster.partition("t", 0).leader, NodeId(1));
}

#[test]
fn a_topic_that_a_request_names_twice_gets_no_partitions() {
    let (mut cluster, [_]) = cluster_with_brokers([1]);
    for name in ["t", "u"] {
        cluster.create_topic(new_topic(name, 1, 1)).unwrap();
    }
    cluster.story.take_records();
    let growth = |name: &str| NewPartitions {
        name: name.to_owned(),
        count: 2,
        assignments: None,
    };
    let request = CreatePartitions {
        topics: ["t", "u", "t"].map(growth).to_vec(),
        validate_only: false,
        quota: Default::default(),
    };
    let results = cluster.send(request).unwrap();
    let duplicate = Err(Refusal::new(InvalidRequest, "Duplicate topic name."));
    assert_eq!(
        results,
        [("t".to_owned(), duplicate), ("u".to_owned(), Ok(()))]
    );
    assert_eq!(cluster.story.take_records().len(), 1);
}

#[test]
fn no_partition_is_placed_while_all_brokers_are_fenced() {
    let (mut cluster, [one]) = cluster_with_brokers([1]);
    cluster.shut_down(one);
    let refusal = cluster.create_topic(new_topic("t", 1, 1)).unwrap_err();
    assert_eq!(refusal.code, InvalidReplicationFactor);
    let text = "Unable to replicate the partition 1 time(s): All brokers are currently fenced";
    assert!(refusal.message_or_default().starts_with(text));
}

#[test]
fn no_topic_grows_if_the_new_partitions_of_all_exceed_the_limit_of_a_request() {
    let (mut cluster, [_]) = cluster_with_brokers([1]);
    let topics = ["a", "b"].map(|name| {
        cluster.create_topic(new_topic(name, 1, 1)).unwrap();
        NewPartitions {
            name: name.to_owned(),
            count: 5002,
            assignments: None,
        }
    });
    let request = CreatePartitions {
        topics: topics.into(),
        validate_only: false,
        quota: Default::default(),
    };
    let message = "Unable to perform excessively large batch operation.";
    assert_refused(cluster.send(request), PolicyViolation, message);
    assert!(cluster.story.machine.image().partition("a", 1).is_none());
}
