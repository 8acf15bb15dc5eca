//! The controllers of Barnabas and Apache Kafka return the same responses to raw requests, also to
//! invalid ones. Results are sorted, since Kafka orders them by its hash maps.

use std::fmt::Debug;
use std::mem::take;

use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::create_partitions_request::{
    CreatePartitionsAssignment, CreatePartitionsTopic,
};
use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::elect_leaders_request::TopicPartitions;
use kafka_protocol::messages::list_partition_reassignments_request::ListPartitionReassignmentsTopics;
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, BrokerId, CreatePartitionsRequest, CreateTopicsRequest,
    DeleteTopicsRequest, ElectLeadersRequest, ListPartitionReassignmentsRequest,
    UnregisterBrokerRequest, UpdateFeaturesRequest,
};
use kafka_protocol::protocol::Request;
use protocol_tests::BrokerKind;
use protocol_tests::recording::{Key, assert_same_as_kafka};
use protocol_tests::tool_comparison::prepare_node;
use protocol_tests::transcript::Transcript;
use protocol_tests::wire::{Connection, str_bytes, topic_name};
use uuid::Uuid;

/// Sends requests to a new broker, and fails unless Apache Kafka has the same responses.
#[track_caller]
fn assert_same_responses(name: &str, send_requests: fn(&mut Client)) {
    let key = Key::of_kafka()
        .with_source(include_str!("controller_responses_match_kafka.rs"))
        .with_options(&[&prepare_node(BrokerKind::ApacheKafka, &[])]);
    assert_same_as_kafka(name, key, |kind| {
        let mut broker = prepare_node(kind, &[]);
        broker.restart();
        let mut client = Client {
            connection: Connection::open(&broker),
            transcript: Transcript::default(),
        };
        send_requests(&mut client);
        client.transcript
    });
}

/// A connection to a broker, with its requests and responses so far.
struct Client {
    connection: Connection,
    transcript: Transcript,
}

impl Client {
    /// Sends a request and adds its response to the transcript, with sorted results.
    fn call<R: Request + Debug, T: Debug>(
        &mut self,
        version: i16,
        request: &R,
        take_unordered_results: impl Fn(&mut R::Response) -> Vec<T>,
    ) where
        R::Response: Debug,
    {
        let mut response = self.connection.call(version, request);
        let rows = take_unordered_results(&mut response);
        let mut rows: Vec<_> = rows.iter().map(show).collect();
        rows.sort();
        rows.push(show(&response));
        let step = format!("v{version} {}", show(request));
        self.transcript.push(step, rows.join("\n"));
    }

    fn create(&mut self, version: i16, request: &CreateTopicsRequest) {
        self.call(version, request, |it| take(&mut it.topics));
    }

    fn delete(&mut self, version: i16, request: &DeleteTopicsRequest) {
        self.call(version, request, |it| take(&mut it.responses));
    }

    fn grow(&mut self, version: i16, request: &CreatePartitionsRequest) {
        self.call(version, request, |it| take(&mut it.results));
    }

    fn elect(&mut self, version: i16, request: &ElectLeadersRequest) {
        self.call(version, request, |it| {
            take(&mut it.replica_election_results)
        });
    }

    fn reassign(&mut self, version: i16, request: &AlterPartitionReassignmentsRequest) {
        self.call(version, request, |it| take(&mut it.responses));
    }

    fn update(&mut self, version: i16, request: &UpdateFeaturesRequest) {
        self.call(version, request, |it| take(&mut it.results));
    }
}

fn show(message: &impl Debug) -> String {
    mask_topic_ids(&format!("{message:?}")).replace(", unknown_tagged_fields: {}", "")
}

/// Replaces the random topic ids in a text.
fn mask_topic_ids(text: &str) -> String {
    let is_id = |word: &str| {
        word.parse::<Uuid>()
            .is_ok_and(|id| id.as_u128() > u128::from(u64::MAX))
    };
    let words = text.split_inclusive([' ', ',', '}']);
    let words = words.map(|word| {
        let id = word.trim_end_matches([' ', ',', '}']);
        if is_id(id) {
            word.replace(id, "ID")
        } else {
            word.to_owned()
        }
    });
    words.collect()
}

fn new_topic(name: &str) -> CreatableTopic {
    CreatableTopic::default()
        .with_name(topic_name(name))
        .with_num_partitions(1)
        .with_replication_factor(1)
}

fn create_request(timeout_ms: i32, topics: Vec<CreatableTopic>) -> CreateTopicsRequest {
    CreateTopicsRequest::default()
        .with_topics(topics)
        .with_timeout_ms(timeout_ms)
}

fn by_name(name: &str) -> DeleteTopicState {
    DeleteTopicState::default().with_name(Some(topic_name(name)))
}

fn by_id(id: u128) -> DeleteTopicState {
    DeleteTopicState::default().with_topic_id(Uuid::from_u128(id))
}

fn delete_request(timeout_ms: i32, topics: Vec<DeleteTopicState>) -> DeleteTopicsRequest {
    DeleteTopicsRequest::default()
        .with_topics(topics)
        .with_timeout_ms(timeout_ms)
}

fn delete_names(timeout_ms: i32, names: &[&str]) -> DeleteTopicsRequest {
    DeleteTopicsRequest::default()
        .with_topic_names(names.iter().map(|name| topic_name(name)).collect())
        .with_timeout_ms(timeout_ms)
}

fn grow_to(name: &str, count: i32, replicas: Option<&[&[i32]]>) -> CreatePartitionsTopic {
    let assignments = replicas.map(|all| {
        let assignment = |ids: &&[i32]| {
            let ids = ids.iter().map(|id| BrokerId(*id));
            CreatePartitionsAssignment::default().with_broker_ids(ids.collect())
        };
        all.iter().map(assignment).collect()
    });
    CreatePartitionsTopic::default()
        .with_name(topic_name(name))
        .with_count(count)
        .with_assignments(assignments)
}

fn grow_request(timeout_ms: i32, topics: Vec<CreatePartitionsTopic>) -> CreatePartitionsRequest {
    CreatePartitionsRequest::default()
        .with_topics(topics)
        .with_timeout_ms(timeout_ms)
}

fn elect_leaders_request(
    timeout_ms: i32,
    election_type: i8,
    topics: Option<&[(&str, &[i32])]>,
) -> ElectLeadersRequest {
    let topics = topics.map(|topics| {
        let topic = |(name, partitions): &(&str, &[i32])| {
            TopicPartitions::default()
                .with_topic(topic_name(name))
                .with_partitions(partitions.to_vec())
        };
        topics.iter().map(topic).collect()
    });
    ElectLeadersRequest::default()
        .with_election_type(election_type)
        .with_topic_partitions(topics)
        .with_timeout_ms(timeout_ms)
}

/// A topic, and the requested replicas of its partitions; `None` cancels a reassignment.
type TopicReassignment<'a> = (&'a str, &'a [(i32, Option<&'a [i32]>)]);

fn reassignment_request(
    timeout_ms: i32,
    topics: &[TopicReassignment<'_>],
) -> AlterPartitionReassignmentsRequest {
    let topic = |(name, partitions): &TopicReassignment<'_>| {
        let partitions = partitions.iter().map(|(index, replicas)| {
            let replicas = replicas.map(|ids| ids.iter().map(|id| BrokerId(*id)).collect());
            ReassignablePartition::default()
                .with_partition_index(*index)
                .with_replicas(replicas)
        });
        ReassignableTopic::default()
            .with_name(topic_name(name))
            .with_partitions(partitions.collect())
    };
    AlterPartitionReassignmentsRequest::default()
        .with_topics(topics.iter().map(topic).collect())
        .with_timeout_ms(timeout_ms)
}

#[test]
fn a_controller_request_with_an_expired_timeout_changes_nothing() {
    assert_same_responses("controller_expired_timeouts", send_expired_requests);
}

fn send_expired_requests(client: &mut Client) {
    client.create(7, &create_request(10_000, vec![new_topic("t")]));
    for timeout in [0, -1, i32::MIN] {
        for version in [2, 4, 5, 7] {
            client.create(version, &create_request(timeout, vec![new_topic("new")]));
        }
        for names in [
            &[][..],
            &["a", "a"],
            &["__cluster_metadata"],
            &["a", "a", "b", "__cluster_metadata"],
        ] {
            let topics = names.iter().map(|name| new_topic(name));
            client.create(7, &create_request(timeout, topics.collect()));
        }

        for version in [1, 3, 4, 5] {
            client.delete(version, &delete_names(timeout, &["t"]));
            client.delete(version, &delete_names(timeout, &["t", "t"]));
        }
        let both = by_name("t").with_topic_id(Uuid::from_u128(9));
        for topics in [
            vec![],
            vec![by_name("t")],
            vec![by_id(7)],
            vec![by_id(0)],
            vec![by_name("t"), by_name("t"), by_id(0)],
            vec![both.clone()],
            vec![both, by_name("t")],
        ] {
            client.delete(6, &delete_request(timeout, topics));
        }

        for version in 0..=3 {
            client.grow(version, &grow_request(timeout, vec![grow_to("t", 2, None)]));
        }
        client.grow(3, &grow_request(timeout, vec![]));
        let twice = vec![grow_to("t", 2, None), grow_to("t", 3, None)];
        client.grow(3, &grow_request(timeout, twice));

        for version in 0..=2 {
            for topics in [Some(&[("t", &[0][..])][..]), Some(&[]), None] {
                client.elect(version, &elect_leaders_request(timeout, 0, topics));
            }
        }
        client.elect(2, &elect_leaders_request(timeout, 7, Some(&[("t", &[0])])));

        for version in 0..=1 {
            let move_to_1 = reassignment_request(timeout, &[("t", &[(0, Some(&[1]))])]);
            client.reassign(version, &move_to_1);
            client.reassign(version, &reassignment_request(timeout, &[]));
        }
        let request = ListPartitionReassignmentsRequest::default()
            .with_timeout_ms(timeout)
            .with_topics(None);
        client.call(0, &request, |_| Vec::<()>::new());
        let request = UpdateFeaturesRequest::default().with_timeout_ms(timeout);
        client.update(1, &request);
    }
    // The topic still exists and still has one partition.
    client.grow(3, &grow_request(10_000, vec![grow_to("t", 1, None)]));
    client.create(7, &create_request(10_000, vec![new_topic("new")]));
}

#[test]
fn invalid_controller_requests_get_the_error_messages_of_kafka() {
    assert_same_responses("controller_invalid_requests", send_invalid_requests);
}

fn send_invalid_requests(client: &mut Client) {
    const TIME: i32 = 10_000;
    let create_one = |topic| create_request(TIME, vec![topic]);
    let assigned = |partitions: &[(i32, &[i32])]| {
        let assignments = partitions.iter().map(|(index, ids)| {
            CreatableReplicaAssignment::default()
                .with_partition_index(*index)
                .with_broker_ids(ids.iter().map(|id| BrokerId(*id)).collect())
        });
        new_topic("assigned")
            .with_num_partitions(-1)
            .with_replication_factor(-1)
            .with_assignments(assignments.collect())
    };
    let config = |name: &str, value: Option<&str>| {
        CreatableTopicConfig::default()
            .with_name(str_bytes(name))
            .with_value(value.map(str_bytes))
    };
    let topics = ["t", "u", "u", "u"].map(new_topic).to_vec();
    client.create(7, &create_request(TIME, topics));
    for topic in [
        new_topic(""),
        new_topic("a b"),
        new_topic("t"),
        new_topic("n").with_num_partitions(0),
        new_topic("n").with_num_partitions(-2),
        new_topic("n").with_replication_factor(0),
        new_topic("n").with_replication_factor(-2),
        new_topic("n").with_replication_factor(2),
        new_topic("n")
            .with_num_partitions(0)
            .with_replication_factor(0),
        new_topic("n").with_configs(vec![config("retention.ms", None)]),
        new_topic("n").with_configs(vec![config("", Some("1"))]),
        new_topic("n").with_configs(vec![config("a", None), config("b", None)]),
        new_topic("n")
            .with_num_partitions(0)
            .with_configs(vec![config("x", Some("y"))]),
        assigned(&[(0, &[])]),
        assigned(&[(0, &[1, 1])]),
        assigned(&[(0, &[9])]),
        assigned(&[(0, &[1]), (0, &[1])]),
        assigned(&[(1, &[1])]),
        assigned(&[(0, &[1]), (1, &[])]),
        assigned(&[(0, &[1])]).with_num_partitions(1),
        assigned(&[(0, &[1])]).with_replication_factor(1),
    ] {
        let request = create_one(topic);
        client.create(7, &request);
        client.create(4, &request.clone().with_validate_only(true));
    }
    let both = vec![new_topic("v"), new_topic("t")];
    client.create(7, &create_request(TIME, both).with_validate_only(true));

    for topics in [
        vec![grow_to("t", 1, None)],
        vec![grow_to("t", 0, None)],
        vec![grow_to("t", -1, None)],
        vec![grow_to("", 2, None), grow_to("nobody", 2, None)],
        vec![grow_to("t", 2, Some(&[]))],
        vec![grow_to("t", 2, Some(&[&[]]))],
        vec![grow_to("t", 2, Some(&[&[9]]))],
        vec![grow_to("t", 2, Some(&[&[1, 1]]))],
        vec![grow_to("t", 2, Some(&[&[1], &[1]]))],
        vec![grow_to("t", 3, Some(&[&[1]]))],
        vec![
            grow_to("t", 2, None),
            grow_to("t", 3, None),
            grow_to("t", 4, None),
            grow_to("nobody", 2, None),
        ],
    ] {
        for version in [1, 3] {
            client.grow(version, &grow_request(TIME, topics.clone()));
        }
    }

    for topics in [
        Some(&[("t", &[0, 0, 5][..]), ("nobody", &[0]), ("t", &[])][..]),
        Some(&[("", &[0])]),
        None,
    ] {
        for (version, kind) in [(0, 0), (1, 0), (2, 0), (2, 1), (1, 7), (2, -1)] {
            client.elect(version, &elect_leaders_request(TIME, kind, topics));
        }
    }

    for replicas in [
        Some(&[][..]),
        Some(&[1]),
        Some(&[1, 1]),
        Some(&[9]),
        Some(&[-1]),
        None,
    ] {
        let request = reassignment_request(
            TIME,
            &[
                ("t", &[(0, replicas), (5, replicas), (0, replicas)]),
                ("nobody", &[(0, replicas)]),
                ("t", &[]),
            ],
        );
        client.reassign(0, &request);
        client.reassign(1, &request);
        client.reassign(1, &request.with_allow_replication_factor_change(false));
    }
    for topics in [None, Some(vec![]), Some(vec!["t", "nobody"])] {
        let topic = |name: &str| {
            ListPartitionReassignmentsTopics::default()
                .with_name(topic_name(name))
                .with_partition_indexes(vec![0, 7])
        };
        let topics = topics.map(|names: Vec<&str>| names.into_iter().map(topic).collect());
        let request = ListPartitionReassignmentsRequest::default().with_topics(topics);
        client.call(0, &request, |_| Vec::<()>::new());
    }

    for (name, level, kind) in [
        ("group.version", 1, 1),
        ("group.version", 0, 1),
        ("group.version", 1, 2),
        ("group.version", 1, 0),
        ("group.version", 9, 1),
        ("group.version", -1, 1),
        ("kraft.version", 1, 2),
        ("streams.version", 0, 2),
        ("kraft.version", 0, 2),
        ("kraft.version", 2, 1),
        ("nothing", 0, 1),
        ("nothing", 1, 1),
        ("", 0, 1),
        ("metadata.version", 0, 2),
        ("metadata.version", 7, 2),
        ("metadata.version", 7, 3),
        ("metadata.version", 7, 1),
        ("metadata.version", 34, 1),
        ("metadata.version", 27, 1),
    ] {
        let update = FeatureUpdateKey::default()
            .with_feature(str_bytes(name))
            .with_max_version_level(level)
            .with_upgrade_type(kind);
        let request = UpdateFeaturesRequest::default()
            .with_feature_updates(vec![update])
            .with_validate_only(true);
        for version in [1, 2] {
            client.update(version, &request);
        }
    }
    let names = [
        "metadata.version",
        "kraft.version",
        "nothing",
        "share.version",
        "group.version",
    ];
    let updates = names.map(|name| {
        FeatureUpdateKey::default()
            .with_feature(str_bytes(name))
            .with_max_version_level(99)
    });
    for count in 1..=names.len() {
        let updates = updates[..count].to_vec();
        let request = UpdateFeaturesRequest::default().with_feature_updates(updates);
        client.update(2, &request);
    }

    let request = UnregisterBrokerRequest::default().with_broker_id(BrokerId(9));
    client.call(0, &request, |_| Vec::<()>::new());

    for topics in [
        vec![by_name(""), by_name("nobody"), by_id(7)],
        vec![
            by_name("a"),
            by_name("a"),
            by_name("a"),
            by_id(7),
            by_id(7),
            by_id(0),
            by_id(0),
        ],
        vec![by_name("t").with_topic_id(Uuid::from_u128(9)), by_name("t")],
    ] {
        client.delete(6, &delete_request(TIME, topics));
    }
    for version in [1, 5] {
        client.delete(version, &delete_names(TIME, &["", "nobody", "a", "a"]));
    }
}
