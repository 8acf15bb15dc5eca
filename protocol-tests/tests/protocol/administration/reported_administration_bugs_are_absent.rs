//! Bugs that users of other brokers reported about administration and large numbers of topics.
//! The expected behaviour is that of Apache Kafka 4.1.2.

use std::time::{Duration, Instant};

use kafka_protocol::messages::alter_configs_request::{
    AlterConfigsResource as ReplacedResource, AlterableConfig as Replaced,
};
use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::elect_leaders_request::TopicPartitions;
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::{
    AlterConfigsRequest, AlterPartitionReassignmentsRequest, BrokerId, CreateTopicsRequest,
    DescribeConfigsRequest, ElectLeadersRequest, MetadataRequest, UpdateFeaturesRequest,
};
use protocol_tests::topics::{APPEND, SET, SUBTRACT, TOPIC, alter_options};
use protocol_tests::wire::{Connection, api_versions, str_bytes, topic_name};
use protocol_tests::{Broker, BrokerKind};

/// Creates topics of one partition in one request.
fn create_named_topics(connection: &mut Connection, names: &[String]) {
    let topics = names.iter().map(|name| {
        CreatableTopic::default()
            .with_name(topic_name(name))
            .with_num_partitions(1)
            .with_replication_factor(1)
    });
    let request = CreateTopicsRequest::default()
        .with_topics(topics.collect())
        .with_timeout_ms(60_000);
    let response = connection.call(7, &request);
    assert!(response.topics.iter().all(|row| row.error_code == 0));
    for name in names {
        connection.end_offset(name, 0);
    }
}

fn numbered_names(prefix: &str, count: usize) -> Vec<String> {
    (0..count)
        .map(|number| format!("{prefix}-{number}"))
        .collect()
}

fn group_version(connection: &mut Connection) -> Option<i16> {
    let response = connection.call(4, &api_versions());
    assert_eq!(response.error_code, 0);
    let mut rows = response.finalized_features.iter();
    let row = rows.find(|row| row.name.as_str() == "group.version")?;
    Some(row.max_version_level)
}

#[test]
fn api_versions_always_returns_current_features() {
    let broker = Broker::start();
    let mut connection = Connection::open(&broker);
    let mut before = Connection::open(&broker);
    // KAFKA-13228: ApiVersions can be repeated on a connection, also between other requests.
    assert_eq!(group_version(&mut before), Some(1));
    create_named_topics(&mut before, &numbered_names("between", 1));
    assert_eq!(group_version(&mut before), Some(1));
    // IBM/sarama #3337: the response always has the current features.
    let lower = FeatureUpdateKey::default()
        .with_feature(str_bytes("group.version"))
        .with_max_version_level(0)
        .with_upgrade_type(2);
    let request = UpdateFeaturesRequest::default()
        .with_feature_updates(vec![lower])
        .with_timeout_ms(10_000);
    let response = connection.call(1, &request);
    assert_eq!(response.error_code, 0, "{:?}", response.error_message);
    for connection in [&mut before, &mut Connection::open(&broker)] {
        let end = Instant::now() + Duration::from_secs(60);
        while broker.kind() == BrokerKind::ApacheKafka
            && group_version(connection).is_some()
            && Instant::now() < end
        {}
        assert_eq!(group_version(connection), None);
    }
}

#[test]
fn every_metadata_response_lists_all_topics() {
    // Regression test for streamnative/kop #908.
    let broker = Broker::start();
    let mut connection = Connection::open(&broker);
    let count = match broker.kind() {
        BrokerKind::Barnabas => 500,
        BrokerKind::ApacheKafka => 20,
    };
    create_named_topics(&mut connection, &numbered_names("listed", count));
    let all = MetadataRequest::default().with_topics(None);
    for _ in 0..100 {
        let response = connection.call(12, &all);
        assert_eq!(response.topics.len(), count);
        assert!(response.topics.iter().all(|row| row.error_code == 0));
    }
}

/// The options that are set on a topic itself, with their values.
fn topic_options(connection: &mut Connection, topic: &str) -> Vec<(String, String)> {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(TOPIC)
        .with_resource_name(str_bytes(topic));
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
    let response = connection.call(4, &request);
    let rows = response.results[0].configs.iter();
    let mut own: Vec<_> = rows
        .filter(|row| row.config_source == 1)
        .map(|row| (row.name.to_string(), row.value.clone().unwrap().to_string()))
        .collect();
    own.sort();
    own
}

fn owned_pairs(pairs: &[(&str, &str)]) -> Vec<(String, String)> {
    let owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
    pairs.iter().map(owned).collect()
}

/// Apache Kafka's broker applies a change some time after the response.
#[track_caller]
fn expect_options(
    broker: &Broker,
    connection: &mut Connection,
    topic: &str,
    wanted: &[(&str, &str)],
) {
    let end = Instant::now() + Duration::from_secs(60);
    let mut found = topic_options(connection, topic);
    while broker.kind() == BrokerKind::ApacheKafka
        && found != owned_pairs(wanted)
        && Instant::now() < end
    {
        found = topic_options(connection, topic);
    }
    assert_eq!(found, owned_pairs(wanted));
}

#[test]
fn values_can_be_appended_to_and_removed_from_list_options() {
    // Regression test for KAFKA-9644.
    let broker = Broker::start();
    let mut connection = Connection::open(&broker);
    create_named_topics(&mut connection, &numbered_names("lists", 1));
    let twice = [
        ("retention.ms", SET, Some("1")),
        ("retention.ms", SET, Some("2")),
    ];
    for (changes, error_code, policy) in [
        // The value is appended to the default.
        (
            &[("cleanup.policy", APPEND, Some("compact"))][..],
            0,
            "delete,compact",
        ),
        // A value that the list already has is not added again.
        (
            &[("cleanup.policy", APPEND, Some("compact"))],
            0,
            "delete,compact",
        ),
        (
            &[("cleanup.policy", SUBTRACT, Some("delete"))],
            0,
            "compact",
        ),
        // A value that the list does not have is ignored.
        (
            &[("cleanup.policy", SUBTRACT, Some("delete"))],
            0,
            "compact",
        ),
        (&[("retention.ms", APPEND, Some("1"))], 40, "compact"),
        (&[("retention.ms", SUBTRACT, Some("1"))], 40, "compact"),
        (&twice, 42, "compact"),
    ] {
        let found = alter_options(&mut connection, (TOPIC, "lists-0"), changes);
        assert_eq!(found, error_code, "{changes:?}");
        let wanted = [("cleanup.policy", policy)];
        expect_options(&broker, &mut connection, "lists-0", &wanted);
    }
}

#[test]
fn replacing_the_options_of_a_topic_removes_all_others() {
    // Regression test for KAFKA-14420.
    let broker = Broker::start();
    let mut connection = Connection::open(&broker);
    create_named_topics(&mut connection, &numbered_names("replaced", 1));
    let replace = |connection: &mut Connection, version: i16, options: &[(&str, &str)]| {
        let configs = options.iter().map(|(name, value)| {
            Replaced::default()
                .with_name(str_bytes(name))
                .with_value(Some(str_bytes(value)))
        });
        let resource = ReplacedResource::default()
            .with_resource_type(TOPIC)
            .with_resource_name(str_bytes("replaced-0"))
            .with_configs(configs.collect());
        let request = AlterConfigsRequest::default().with_resources(vec![resource]);
        connection.call(version, &request).responses[0].error_code
    };
    let three = [
        ("max.message.bytes", "2000"),
        ("retention.bytes", "3000"),
        ("retention.ms", "1000"),
    ];
    for version in 0..=2 {
        assert_eq!(replace(&mut connection, version, &three), 0);
        expect_options(&broker, &mut connection, "replaced-0", &three);
        let one = [("retention.ms", "5")];
        assert_eq!(replace(&mut connection, version, &one), 0);
        expect_options(&broker, &mut connection, "replaced-0", &one);
    }
    assert_eq!(replace(&mut connection, 2, &[]), 0);
    expect_options(&broker, &mut connection, "replaced-0", &[]);
}

#[test]
fn reassignments_and_elections_with_a_single_broker_match_kafka() {
    // Regression test for redpanda-data/redpanda #2993.
    let broker = Broker::start();
    let mut connection = Connection::open(&broker);
    create_named_topics(&mut connection, &numbered_names("moved", 1));
    for (what, replicas, error_code) in [
        ("a node that is not there", Some(vec![7]), 39),
        ("the same node twice", Some(vec![1, 1]), 39),
        ("no node", Some(vec![]), 39),
        ("a cancellation of nothing", None, 85),
        ("where it is", Some(vec![1]), 0),
    ] {
        let partition = ReassignablePartition::default()
            .with_partition_index(0)
            .with_replicas(replicas.map(|ids| ids.into_iter().map(BrokerId).collect()));
        let topic = ReassignableTopic::default()
            .with_name(topic_name("moved-0"))
            .with_partitions(vec![partition]);
        let request = AlterPartitionReassignmentsRequest::default()
            .with_timeout_ms(10_000)
            .with_topics(vec![topic]);
        let response = connection.call(0, &request);
        assert_eq!(response.error_code, 0, "{what}");
        let row = &response.responses[0].partitions[0];
        assert_eq!(
            row.error_code, error_code,
            "{what}: {:?}",
            row.error_message
        );
    }
    let here = TopicPartitions::default()
        .with_topic(topic_name("moved-0"))
        .with_partitions(vec![0, 9]);
    for (election, wanted) in [(0, vec![(0, 84), (9, 3)]), (1, vec![(0, 84), (9, 3)])] {
        let request = ElectLeadersRequest::default()
            .with_election_type(election)
            .with_timeout_ms(10_000)
            .with_topic_partitions(Some(vec![here.clone()]));
        let response = connection.call(2, &request);
        assert_eq!(response.error_code, 0);
        let rows = response.replica_election_results[0].partition_result.iter();
        let rows: Vec<_> = rows.map(|row| (row.partition_id, row.error_code)).collect();
        assert_eq!(rows, wanted, "election {election}");
    }
    // Without a list of partitions, the response omits those that need no election.
    let request = ElectLeadersRequest::default()
        .with_election_type(0)
        .with_timeout_ms(10_000)
        .with_topic_partitions(None);
    let response = connection.call(2, &request);
    assert_eq!(response.error_code, 0);
    let rows: Vec<_> = response
        .replica_election_results
        .iter()
        .map(|row| (row.topic.to_string(), row.partition_result.len()))
        .collect();
    assert_eq!(rows, [("moved-0".to_owned(), 0)]);
}

#[cfg(feature = "later-tiers")]
mod second {
    use protocol_tests::skip_unless_barnabas;

    use super::*;

    #[test]
    fn an_ipv6_wildcard_listener_accepts_ipv4_and_ipv6() {
        // Regression test for confluentinc/librdkafka #437.
        let mut broker = Broker::prepare(&[]);
        let port = broker.port();
        let controller = broker.controller_port();
        let listeners = format!("PLAINTEXT://[::]:{port},CONTROLLER://127.0.0.1:{controller}");
        broker.use_kafka_settings();
        broker.set_option("listeners", &listeners);
        broker.set_option("advertised.listeners", &format!("PLAINTEXT://[::1]:{port}"));
        broker.restart();
        for address in ["127.0.0.1", "::1"] {
            let mut connection = Connection::open_to_address(address, port);
            let all = MetadataRequest::default().with_topics(Some(Vec::new()));
            let response = connection.call(12, &all);
            let row = &response.brokers[0];
            // An IPv6 address is advertised without brackets.
            assert_eq!((row.host.as_str(), row.port), ("::1", i32::from(port)));
            let name = format!("by-{}", if address == "::1" { 6 } else { 4 });
            connection.create_topic_with_leaders(&name, 1);
            assert_eq!(connection.produce(&name, -1, &[b"x"]), 0);
        }
    }

    #[test]
    fn without_advertised_listeners_clients_get_the_ip_address_they_connected_to() {
        // Regression test for confluentinc/librdkafka #437.
        skip_unless_barnabas!();
        let mut broker = Broker::prepare(&[]);
        let port = broker.port();
        broker.set_option("listeners", &format!("PLAINTEXT://[::]:{port}"));
        broker.restart();
        for address in ["127.0.0.1", "::1"] {
            let mut connection = Connection::open_to_address(address, port);
            let all = MetadataRequest::default().with_topics(Some(Vec::new()));
            let row = connection.call(12, &all).brokers[0].clone();
            assert_eq!((row.host.as_str(), row.port), (address, i32::from(port)));
        }
    }
}

#[cfg(feature = "later-tiers")]
mod release_alone {
    use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
    use std::thread;

    use protocol_tests::skip_unless_barnabas;

    use super::*;

    fn slowest_produce_beside_metadata_requests(broker: &Broker) -> Duration {
        let mut connection = Connection::open(broker);
        let all = MetadataRequest::default().with_topics(None);
        let done = AtomicBool::new(false);
        let answered = AtomicUsize::new(0);
        let slowest = thread::scope(|scope| {
            for _ in 0..8 {
                scope.spawn(|| {
                    let mut connection = Connection::open(broker);
                    loop {
                        assert_eq!(connection.call(12, &all).topics.len(), 2_001);
                        answered.fetch_add(1, Ordering::Relaxed);
                        if done.load(Ordering::Relaxed) {
                            break;
                        }
                    }
                });
            }
            broker.wait_until("the clients poll", || answered.load(Ordering::Relaxed) >= 8);
            let slowest = (0..200)
                .map(|_| {
                    let start = Instant::now();
                    connection.produce("wide", -1, &[b"a record"]);
                    start.elapsed()
                })
                .max();
            done.store(true, Ordering::Relaxed);
            slowest.unwrap()
        });
        println!("the slowest of 200 records took {slowest:?}");
        slowest
    }

    #[test]
    fn producers_are_not_delayed_by_large_metadata_responses() {
        // Regression test for confluentinc/confluent-kafka-python #82.
        skip_unless_barnabas!();
        const PARTITIONS: usize = 1_000;
        let broker = Broker::start();
        let mut connection = Connection::open(&broker);
        for topics in numbered_names("many", 2_000).chunks(500) {
            create_named_topics(&mut connection, topics);
        }
        connection.create_topic("wide", i32::try_from(PARTITIONS).unwrap());
        // A stall of the machine spoils one attempt, a broker that neglects producers spoils all.
        let mut attempts = (0..5).map(|_| slowest_produce_beside_metadata_requests(&broker));
        assert!(attempts.any(|slowest| slowest < Duration::from_secs(2)));
    }
}
