//! Bugs that users of other brokers reported about the protocol.
//! The expected behaviour is that of Apache Kafka 4.1.2.

use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::create_topics_request::CreatableTopicConfig;
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_topic_partitions_request::{Cursor, TopicRequest};
use kafka_protocol::messages::fetch_request::FetchPartition;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::produce_request::PartitionProduceData;
use kafka_protocol::messages::{
    ApiVersionsRequest, ApiVersionsResponse, DeleteTopicsRequest, DescribeClusterRequest,
    DescribeConfigsRequest, DescribeTopicPartitionsRequest, FetchRequest, FetchResponse,
    MetadataRequest, ResponseHeader, TransactionalId,
};
use kafka_protocol::protocol::{Decodable, StrBytes};
use kafka_protocol::records::RecordBatchDecoder;
use protocol_tests::topics::{delete_records, delete_topic};
use protocol_tests::wire::{
    Connection, FOR_EVER_MS, batch, create_topics, fetch, frame, list_offsets, metadata, produce,
    raw_frame, str_bytes, topic_name,
};
use protocol_tests::{Broker, BrokerKind};
use uuid::Uuid;

#[test]
fn api_versions_and_features_match_kafka() {
    let broker = Broker::start();
    let mut connection = Connection::open(&broker);

    // An unsupported version gets a response of version 0, and the connection stays open.
    connection.send(&raw_frame(18, 99, true, &[])).unwrap();
    let mut response = connection.receive().unwrap().expect("a response");
    ResponseHeader::decode(&mut response, 0).unwrap();
    let refused = ApiVersionsResponse::decode(&mut response, 0).unwrap();
    assert!(response.is_empty());
    let rows = |response: &ApiVersionsResponse| -> Vec<(i16, i16, i16)> {
        let rows = response.api_keys.iter();
        rows.map(|row| (row.api_key, row.min_version, row.max_version))
            .collect()
    };
    let newest = match broker.kind() {
        BrokerKind::Barnabas => 5,
        BrokerKind::ApacheKafka => 4,
    };
    assert_eq!(
        (refused.error_code, rows(&refused)),
        (35, vec![(18, 0, newest)])
    );

    // KIP-511: invalid names and versions of client software.
    let named = |name: &str, version: &str| {
        ApiVersionsRequest::default()
            .with_client_software_name(str_bytes(name))
            .with_client_software_version(str_bytes(version))
    };
    for (name, version, error_code) in [
        ("bad name!", "1", 42),
        ("", "1", 42),
        ("good", "", 42),
        ("-bad", "1", 42),
        ("good.name-1", "1.2-beta.3", 0),
    ] {
        let response = connection.call(3, &named(name, version));
        assert_eq!(response.error_code, error_code, "{name:?} {version:?}");
    }

    // KIP-890: the finalized features of a new broker.
    let response = connection.call(4, &named("good", "1"));
    let mut finalized: Vec<(String, i16, i16)> = response
        .finalized_features
        .iter()
        .map(|row| {
            (
                row.name.to_string(),
                row.min_version_level,
                row.max_version_level,
            )
        })
        .collect();
    finalized.sort();
    let mut wanted = vec![
        ("eligible.leader.replicas.version", 1),
        ("group.version", 1),
        ("metadata.version", 27),
        ("transaction.version", 2),
    ];
    if broker.kind() == BrokerKind::Barnabas {
        wanted.insert(3, ("share.version", 1));
    }
    let wanted = wanted
        .into_iter()
        .map(|(name, level)| (name.to_owned(), level, level));
    let wanted: Vec<_> = wanted.collect();
    assert_eq!(finalized, wanted);
    assert!(response.finalized_features_epoch >= 0);

    // Request versions that are too old close the connection.
    for (key, version) in [(0, 0), (0, 2), (1, 2), (1, 3), (2, 0), (19, 1)] {
        let mut old = Connection::open(&broker);
        old.send(&raw_frame(key, version, false, &[0; 40])).unwrap();
        old.expect_closed(&format!("api {key} v{version}"));
    }
    let all = MetadataRequest::default().with_topics(Some(Vec::new()));
    assert_eq!(connection.call(0, &all).brokers.len(), 1);
}

fn correlation_id(response: &Bytes) -> i32 {
    i32::from_be_bytes(response[..4].try_into().unwrap())
}

#[test]
fn responses_are_sent_in_the_order_of_the_requests() {
    let broker = Broker::start();
    let mut connection = Connection::open(&broker);
    connection.create_topic_with_leaders("there", 1);

    // The first request waits for half a second, the responses to the others are ready.
    let waiting = fetch("there", 0).with_max_wait_ms(500);
    let mut frames = frame(12, 1, &waiting);
    for number in 2..=20 {
        frames.extend(frame(9, number, &metadata("there")));
    }
    connection.send(&frames).unwrap();
    let ids: Vec<i32> = (0..20)
        .map(|_| correlation_id(&connection.receive().unwrap().expect("a response")))
        .collect();
    assert_eq!(ids, (1..=20).collect::<Vec<i32>>());

    // Produce with acks=0 gets no response and does not delay the next response.
    let silent = produce("there", 0, &[b"silent"]);
    let frames = [frame(9, 21, &silent), frame(9, 22, &metadata("there"))].concat();
    connection.send(&frames).unwrap();
    let response = connection.receive().unwrap().expect("a response");
    assert_eq!(correlation_id(&response), 22);
    assert_eq!(connection.fetch("there", 0), [(0, "silent".into())]);
    // An error that cannot be returned closes the connection.
    let missing = produce("missing", 0, &[b"silent"]);
    connection.send(&frame(9, 23, &missing)).unwrap();
    connection.expect_closed("an error of a request without a response");

    // tansu-io/tansu #672: a waiting Fetch is completed as soon as a record arrives.
    let mut reader = Connection::open(&broker);
    let mut writer = Connection::open(&broker);
    let waiting = fetch("there", 1).with_max_wait_ms(FOR_EVER_MS);
    reader.send(&frame(12, 1, &waiting)).unwrap();
    assert!(reader.is_silent(Duration::from_millis(200)));
    writer.produce("there", -1, &[b"awaited"]);
    let (_, mut fetched) = reader.receive_response::<FetchResponse>(12);
    let mut batches = fetched.responses[0].partitions[0].records.take().unwrap();
    let records = RecordBatchDecoder::decode(&mut batches).unwrap().records;
    let got: Vec<_> = records
        .into_iter()
        .map(|it| (it.offset, it.value))
        .collect();
    assert_eq!(got, [(1, Some(Bytes::from_static(b"awaited")))]);
}

#[test]
fn metadata_responses_match_kafka() {
    let broker = Broker::start_with(&[("num.partitions", "2")]);
    let mut connection = Connection::open(&broker);

    // confluentinc/librdkafka #3620: a request for no topics still returns the cluster.
    let none = MetadataRequest::default().with_topics(Some(Vec::new()));
    let response = connection.call(5, &none);
    assert_eq!((response.brokers.len(), response.topics.len()), (1, 0));
    assert_eq!(response.controller_id.0, 1);
    let described = connection.call(0, &DescribeClusterRequest::default());
    assert_eq!(response.cluster_id, Some(described.cluster_id));
    assert_eq!(described.controller_id.0, 1);

    // A topic is created automatically if both the client and the broker allow it.
    let wanted = |name: &str| {
        let topic = MetadataRequestTopic::default().with_name(Some(topic_name(name)));
        MetadataRequest::default()
            .with_topics(Some(vec![topic]))
            .with_allow_auto_topic_creation(true)
    };
    let first = connection.call(8, &wanted("fresh")).topics[0].error_code;
    assert!([0, 3, 5].contains(&first), "{first}");
    assert_eq!(connection.topic_id_and_partition_count("fresh").1, 2);
    let response = connection.call(8, &wanted("a b"));
    assert_eq!(response.topics[0].error_code, 17);
    // confluentinc/librdkafka #4907: a topic with an error has no partitions in the response.
    assert!(response.topics[0].partitions.is_empty());

    // A topic keeps its id, and a topic that is created again gets a new one.
    let id = connection.create_topic_with_leaders("known", 1);
    assert!(!id.is_nil());
    assert_eq!(connection.topic_id_and_partition_count("known").0, id);
    assert_eq!(connection.topic_id_and_partition_count("known").0, id);
    let request = DescribeTopicPartitionsRequest::default()
        .with_topics(vec![TopicRequest::default().with_name(topic_name("known"))])
        .with_response_partition_limit(10);
    assert_eq!(connection.call(0, &request).topics[0].topic_id, id);
    delete_topic(&mut connection, "known");
    assert_ne!(connection.create_topic_with_leaders("known", 1), id);

    // With a single Barnabas node, a new topic has its leaders at once.
    if broker.kind() == BrokerKind::Barnabas {
        for number in 0..200 {
            let name = format!("at-once-{number}");
            connection.create_topic(&name, 1);
            let response = connection.call(9, &metadata(&name));
            let row = &response.topics[0];
            assert_eq!((row.error_code, row.partitions.len()), (0, 1));
            let partition = &row.partitions[0];
            assert_eq!((partition.error_code, partition.leader_id.0), (0, 1));
        }
    }
}

#[test]
fn paged_topic_descriptions_are_complete_and_end() {
    // Regression test for provectus/kafka-ui #4132.
    let broker = Broker::start();
    let mut connection = Connection::open(&broker);
    let names = ["c", "a", "b"];
    for name in names {
        connection.create_topic_with_leaders(name, 5);
    }
    let mut cursor: Option<Cursor> = None;
    let mut rows = Vec::new();
    for _ in 0..20 {
        let topics = names.map(|name| TopicRequest::default().with_name(topic_name(name)));
        let request = DescribeTopicPartitionsRequest::default()
            .with_topics(topics.to_vec())
            .with_response_partition_limit(1)
            .with_cursor(cursor.take());
        let response = connection.call(0, &request);
        for row in &response.topics {
            assert_eq!(row.error_code, 0);
            let name = row.name.as_ref().unwrap().to_string();
            let partitions = row.partitions.iter();
            rows.extend(partitions.map(|partition| (name.clone(), partition.partition_index)));
        }
        let Some(next) = response.next_cursor else {
            break;
        };
        cursor = Some(
            Cursor::default()
                .with_topic_name(next.topic_name)
                .with_partition_index(next.partition_index),
        );
    }
    let wanted: Vec<(String, i32)> = ["a", "b", "c"]
        .iter()
        .flat_map(|name| (0..5).map(|partition| ((*name).to_owned(), partition)))
        .collect();
    assert_eq!(rows, wanted);
}

#[test]
fn produce_errors_match_kafka() {
    let broker = Broker::start_with(&[("auto.create.topics.enable", "false")]);
    let mut connection = Connection::open(&broker);
    connection.create_topic_with_leaders("there", 1);
    let mut error = |acks: i16, topic: &str, partition: i32| {
        let mut request = produce(topic, acks, &[b"x"]);
        request.topic_data[0].partition_data[0].index = partition;
        connection.call(9, &request).responses[0].partition_responses[0].error_code
    };
    for acks in [2, -2, i16::MAX] {
        assert_eq!(error(acks, "there", 0), 21, "acks {acks}");
    }
    // Regression test for KAFKA-6796.
    assert_eq!(error(-1, "there", 99), 3);
    assert_eq!(error(-1, "there", -1), 3);
    assert_eq!(error(-1, "missing", 0), 3);
    assert_eq!(connection.end_offset("there", 0), 0);

    // fluent/fluent-plugin-kafka #323: `min.insync.replicas` is limited to the number of replicas.
    let configs = [("min.insync.replicas", Some("2"))];
    create_topic_expecting(&mut connection, "low", &configs, false, 0);
    connection.end_offset("low", 0);
    assert_eq!(connection.produce("low", -1, &[b"x"]), 0);
    assert_eq!(connection.produce("low", 1, &[b"x"]), 1);
}

#[test]
fn a_transactional_id_does_not_make_records_transactional() {
    // Regression test for KAFKA-14916.
    let broker = Broker::start();
    let mut connection = Connection::open(&broker);
    connection.create_topic_with_leaders("there", 1);
    let id = TransactionalId(str_bytes("some-id"));
    let request = produce("there", -1, &[b"plain"]).with_transactional_id(Some(id));
    let row = &connection.call(9, &request).responses[0].partition_responses[0];
    assert_eq!((row.error_code, row.base_offset), (0, 0));
}

#[test]
fn only_admin_clients_may_produce_to_internal_topics() {
    let broker = Broker::start_with(&[("auto.create.topics.enable", "false")]);
    let mut connection = Connection::open(&broker);
    connection.create_topic_with_leaders("__consumer_offsets", 1);
    let request = produce("__consumer_offsets", -1, &[b"x"]);
    for (client, error_code) in [("x", 17), ("__admin_client", 0), ("__admin_client2", 17)] {
        let response = connection.call_as_client(client, 9, &request);
        let row = &response.responses[0].partition_responses[0];
        assert_eq!(row.error_code, error_code, "{client}");
    }
    assert_eq!(connection.end_offset("__consumer_offsets", 0), 1);
}

#[test]
fn a_log_start_offset_may_be_within_a_batch() {
    // Regression test for KAFKA-6975.
    let broker = Broker::start();
    let mut connection = Connection::open(&broker);
    connection.create_topic_with_leaders("there", 1);
    let values: Vec<Vec<u8>> = (0..10_u8).map(|number| vec![number; 50]).collect();
    let values: Vec<&[u8]> = values.iter().map(Vec::as_slice).collect();
    connection.produce("there", -1, &values);
    assert_eq!(delete_records(&mut connection, "there", 3), (0, 3));
    for (offset, error_code, length) in [(3, 0, batch(&values).len()), (2, 1, 0)] {
        let response = connection.call(12, &fetch("there", offset).with_max_wait_ms(10));
        let row = &response.responses[0].partitions[0];
        let records = row.records.as_ref().map_or(0, Bytes::len);
        assert_eq!((row.error_code, records), (error_code, length), "{offset}");
        if error_code == 0 {
            assert_eq!(row.log_start_offset, 3);
        }
    }
    assert_eq!(connection.start_offset("there"), 3);
    assert_eq!(connection.produce("there", -1, &[b"next"]), 10);
}

#[test]
fn fetch_returns_only_errors_that_java_consumers_handle() {
    // The errors of a partition that Java's consumer handles. It throws on all others.
    const KNOWN: [i16; 14] = [-1, 0, 1, 2, 3, 6, 9, 29, 56, 74, 75, 78, 100, 103];
    let broker = Broker::start();
    let mut connection = Connection::open(&broker);
    let id = connection.create_topic_with_leaders("there", 1);
    connection.produce("there", -1, &[b"x"]);
    let with = |change: &dyn Fn(&mut FetchPartition)| {
        let mut request = fetch("there", 0).with_max_wait_ms(10);
        change(&mut request.topics[0].partitions[0]);
        request
    };
    let requests: [(&str, FetchRequest, i16); 6] = [
        ("beyond", with(&|row| row.fetch_offset = 9), 1),
        ("no partition", with(&|row| row.partition = 7), 3),
        (
            "an old epoch",
            with(&|row| row.current_leader_epoch = i32::MIN),
            0,
        ),
        (
            "a future epoch",
            with(&|row| row.current_leader_epoch = 99),
            75,
        ),
        ("no topic", fetch("missing", 0), 3),
        (
            "a wrong last epoch",
            with(&|row| row.last_fetched_epoch = 98),
            1,
        ),
    ];
    for (what, request, wanted) in requests {
        let response = connection.call(12, &request);
        let row = &response.responses[0].partitions[0];
        assert_eq!((response.error_code, row.error_code), (0, wanted), "{what}");
        assert!(KNOWN.contains(&row.error_code), "{what}");
    }
    let mut by_id = fetch("", 0).with_max_wait_ms(10);
    for (topic_id, wanted) in [(id, 0), (Uuid::from_u128(9), 100), (Uuid::nil(), 100)] {
        by_id.topics[0].topic_id = topic_id;
        let response = connection.call(15, &by_id);
        let row = &response.responses[0].partitions[0];
        assert_eq!(
            (response.error_code, row.error_code),
            (0, wanted),
            "{topic_id}"
        );
    }
}

#[test]
fn fetch_returns_a_batch_that_is_larger_than_every_limit() {
    let broker = Broker::start();
    let mut connection = Connection::open(&broker);
    let configs = [("max.message.bytes", Some("67108864"))];
    create_topic_expecting(&mut connection, "large", &configs, false, 0);
    connection.end_offset("large", 0);
    // Regression test for redpanda-data/redpanda #1503 and logstash-plugins/logstash-input-kafka #117.
    let large = vec![7; 20 << 20];
    assert_eq!(connection.produce("large", -1, &[&large]), 0);
    assert_eq!(connection.produce("large", -1, &[b"small"]), 1);
    let mut request = fetch("large", 0).with_max_bytes(1);
    request.topics[0].partitions[0].partition_max_bytes = 1;
    let mut ask = |request: FetchRequest| {
        let response = connection.call(12, &request);
        let row = &response.responses[0].partitions[0];
        (row.error_code, row.records.clone().unwrap_or_default())
    };
    let (error_code, records) = ask(request);
    assert_eq!(error_code, 0);
    let whole = batch(&[&large]).len();
    assert_eq!(records.len(), whole, "one batch");

    // The first batch is returned whole, the next one in part or not at all.
    let mut request = fetch("large", 0);
    request.topics[0].partitions[0].partition_max_bytes = i32::try_from(whole + 10).unwrap();
    let (_, records) = ask(request);
    assert!((whole..=whole + 10).contains(&records.len()));
    // If two partitions have too many bytes, only the first one gets records.
    connection.create_topic_with_leaders("two", 2);
    let data = |index: i32| {
        let records = batch(&[&vec![7; 500_000]]);
        PartitionProduceData::default()
            .with_index(index)
            .with_records(Some(records))
    };
    let mut request = produce("two", -1, &[]);
    request.topic_data[0].partition_data = vec![data(0), data(1)];
    let response = connection.call(9, &request);
    let rows = &response.responses[0].partition_responses;
    assert!(rows.iter().all(|row| row.error_code == 0));
    let mut request = fetch("two", 0).with_max_bytes(1);
    let second = request.topics[0].partitions[0].clone().with_partition(1);
    request.topics[0].partitions.push(second);
    let response = connection.call(12, &request);
    let lengths: Vec<usize> = response.responses[0]
        .partitions
        .iter()
        .map(|row| row.records.as_ref().map_or(0, Bytes::len))
        .collect();
    assert!(lengths[0] > 500_000 && lengths[1] == 0, "{lengths:?}");
}

#[test]
fn a_fetch_outside_the_log_fails_only_for_its_partition() {
    // Regression test for KAFKA-12996 and redpanda-data/redpanda #126.
    let broker = Broker::start();
    let mut connection = Connection::open(&broker);
    connection.create_topic_with_leaders("there", 3);
    connection.produce("there", -1, &[b"one", b"two"]);
    let mut request = fetch("there", 0);
    let of = |partition: i32, offset: i64| -> FetchPartition {
        let row = fetch("there", offset).topics[0].partitions[0].clone();
        row.with_partition(partition)
    };
    request.topics[0].partitions = vec![of(0, 1), of(1, 1), of(2, 0), of(9, 0)];
    let response = connection.call(12, &request);
    let rows: Vec<(i32, i16, i64, i64, i64, bool)> = response.responses[0]
        .partitions
        .iter()
        .map(|row| {
            let empty = row.records.as_ref().is_none_or(Bytes::is_empty);
            (
                row.partition_index,
                row.error_code,
                row.high_watermark,
                row.last_stable_offset,
                row.log_start_offset,
                empty,
            )
        })
        .collect();
    let wanted = [
        (0, 0, 2, 2, 0, false),
        (1, 1, -1, -1, -1, true),
        (2, 0, 0, 0, 0, true),
        (9, 3, -1, -1, -1, true),
    ];
    assert_eq!(rows, wanted);
    for (offset, error_code) in [(2, 0), (3, 1), (-1, 1), (i64::MAX, 1)] {
        let response = connection.call(12, &fetch("there", offset).with_max_wait_ms(10));
        let row = &response.responses[0].partitions[0];
        assert_eq!(row.error_code, error_code, "at {offset}");
        assert!(row.records.as_ref().is_none_or(Bytes::is_empty));
    }
}

#[test]
fn list_offsets_checks_versions_and_duplicate_partitions() {
    let broker = Broker::start();
    let mut connection = Connection::open(&broker);
    connection.create_topic_with_leaders("there", 1);
    connection.produce("there", -1, &[b"x"]);
    // KIP-734: special timestamps, and the request version that introduced each.
    for (timestamp, since, wanted) in [(-3, 7, 0), (-4, 8, 0), (-5, 9, -1)] {
        for version in [since - 1, since] {
            let response = connection.call(version, &list_offsets("there", 0, timestamp));
            let row = &response.topics[0].partitions[0];
            let wanted = if version < since {
                (35, -1)
            } else {
                (0, wanted)
            };
            let found = (row.error_code, row.offset);
            assert_eq!(found, wanted, "{timestamp} in v{version}");
        }
    }
    for timestamp in [-6, -7, i64::MIN] {
        let response = connection.call(10, &list_offsets("there", 0, timestamp));
        let row = &response.topics[0].partitions[0];
        assert_eq!(row.error_code, 35, "{timestamp}");
    }
    // Regression test for linkedin/Burrow #843.
    let mut request = list_offsets("there", 0, -1);
    let twin = request.topics[0].partitions[0].clone();
    request.topics[0].partitions.push(twin);
    let response = connection.call(6, &request);
    let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    assert!(partitions.clone().count() > 0);
    for row in partitions {
        assert_eq!(row.error_code, 42);
    }
}

#[track_caller]
fn create_topic_expecting(
    connection: &mut Connection,
    name: &str,
    configs: &[(&str, Option<&str>)],
    validate_only: bool,
    error_code: i16,
) -> Option<StrBytes> {
    let mut request = create_topics(name, 1).with_validate_only(validate_only);
    let configs = configs.iter().map(|(key, value)| {
        CreatableTopicConfig::default()
            .with_name(str_bytes(key))
            .with_value(value.map(str_bytes))
    });
    request.topics[0].configs = configs.collect();
    let row = connection.call(7, &request).topics.remove(0);
    assert_eq!(
        row.error_code, error_code,
        "{name}: {:?}",
        row.error_message
    );
    row.error_message
}

#[test]
fn topic_creation_and_its_errors_match_kafka() {
    let broker = Broker::start();
    let mut connection = Connection::open(&broker);
    // KAFKA-6973: the error for an invalid value names the option.
    for (key, value) in [
        ("compression.type", "foo"),
        ("cleanup.policy", "foo"),
        ("message.timestamp.type", "x"),
        ("retention.ms", "abc"),
        ("foo.bar", "1"),
        // Regression test for redpanda-data/redpanda #6036.
        ("segment.bytes", "10"),
        ("segment.ms", "0"),
        ("min.cleanable.dirty.ratio", "1.5"),
        ("min.insync.replicas", "0"),
        ("unclean.leader.election.enable", "maybe"),
        ("max.message.bytes", "99999999999"),
        ("retention.ms", ""),
        ("leader.replication.throttled.replicas", "1-2"),
    ] {
        for only_check in [true, false] {
            let configs = [(key, Some(value))];
            let message =
                create_topic_expecting(&mut connection, "refused", &configs, only_check, 40);
            let message = message.expect("a message");
            assert!(message.contains(key), "{key}={value}: {message}");
        }
    }
    // Regression test for KAFKA-9695.
    let configs = [("retention.ms", None)];
    create_topic_expecting(&mut connection, "refused", &configs, false, 40);
    // redpanda-data/redpanda #6036: the smallest valid values.
    for (key, value) in [("segment.bytes", "1048576"), ("segment.ms", "1")] {
        create_topic_expecting(&mut connection, key, &[(key, Some(value))], false, 0);
    }
    // KAFKA-13324: a request with `validate_only` changes nothing.
    create_topic_expecting(&mut connection, "checked", &[], true, 0);
    create_topic_expecting(&mut connection, "checked", &[], false, 0);
    create_topic_expecting(&mut connection, "checked", &[], true, 36);
    // Regression test for KAFKA-13743.
    create_topic_expecting(&mut connection, "dots.and_under", &[], false, 0);
    create_topic_expecting(&mut connection, "dots_and.under", &[], false, 17);
    // Regression test for KAFKA-4893.
    for name in ["", ".", "..", "a/b", "a b", &"x".repeat(250)] {
        create_topic_expecting(&mut connection, name, &[], false, 17);
    }
    // KAFKA-12976: a topic is created and deleted repeatedly.
    for _ in 0..50 {
        create_topic_expecting(&mut connection, "again", &[], false, 0);
        delete_topic(&mut connection, "again");
    }
    let mut error = |name: Option<&str>, id: Uuid| {
        let state = DeleteTopicState::default()
            .with_name(name.map(topic_name))
            .with_topic_id(id);
        let request = DeleteTopicsRequest::default()
            .with_topics(vec![state])
            .with_timeout_ms(10_000);
        let response = connection.call(6, &request);
        response.responses.first().map(|row| row.error_code)
    };
    assert_eq!(error(Some("missing"), Uuid::nil()), Some(3));
    assert_eq!(error(None, Uuid::from_u128(7)), Some(100));
    assert_eq!(error(Some("checked"), Uuid::from_u128(7)), Some(42));
    assert_eq!(error(None, Uuid::nil()), Some(42));
    assert_eq!(connection.topic_id_and_partition_count("checked").1, 1);
}

#[test]
fn config_descriptions_match_kafka() {
    let broker = Broker::start();
    let mut connection = Connection::open(&broker);
    let compact = [("cleanup.policy", Some("compact"))];
    create_topic_expecting(&mut connection, "compacted", &compact, false, 0);
    connection.end_offset("compacted", 0);
    let mut describe = |kind: i8, name: &str, keys: Option<Vec<&str>>| {
        let resource = DescribeConfigsResource::default()
            .with_resource_type(kind)
            .with_resource_name(str_bytes(name))
            .with_configuration_keys(keys.map(|keys| keys.into_iter().map(str_bytes).collect()));
        let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
        let response = connection.call(4, &request);
        response.results[0].clone()
    };
    // Regression test for KAFKA-9216.
    let found = describe(2, "compacted", Some(vec!["cleanup.policy", "retention.ms"]));
    let rows: Vec<(String, Option<String>, i8)> = found
        .configs
        .iter()
        .map(|row| {
            let value = row.value.as_ref().map(ToString::to_string);
            (row.name.to_string(), value, row.config_source)
        })
        .collect();
    let row =
        |name: &str, value: &str, source: i8| (name.to_owned(), Some(value.to_owned()), source);
    let wanted = [
        row("cleanup.policy", "compact", 1),
        row("retention.ms", "604800000", 5),
    ];
    assert_eq!(rows.len(), 2);
    for row in wanted {
        assert!(rows.contains(&row), "{row:?} is not in {rows:?}");
    }
    // KAFKA-12235: all options are listed.
    assert_eq!(describe(2, "compacted", None).configs.len(), 33);
    assert!(describe(4, "1", None).configs.len() > 200);
    // Regression test for KAFKA-6778.
    for (kind, name, error_code) in [
        (2, "nope", 3),
        (4, "99", 42),
        (4, "abc", 42),
        (2, "a b", 17),
        (2, "", 17),
    ] {
        let found = describe(kind, name, None);
        assert_eq!(found.error_code, error_code, "{kind} {name:?}");
        assert!(found.configs.is_empty());
    }
    assert_eq!(describe(77, "x", None).error_code, 42);
}

#[cfg(feature = "later-tiers")]
mod second {
    use std::time::Instant;

    use kafka_protocol::messages::fetch_response::PartitionData;
    use protocol_tests::tools::run_python_script;

    use super::*;

    #[test]
    fn unusual_record_batches_are_accepted_or_rejected_as_by_kafka() {
        run_python_script("batches.py", &Broker::start(), &[]);
    }

    #[test]
    fn one_fetch_reads_twelve_hundred_partitions() {
        // Regression test for streamnative/kop #353.
        const EACH: i32 = 300;
        let broker = Broker::start();
        let mut connection = Connection::open(&broker);
        let topics = match broker.kind() {
            BrokerKind::Barnabas => ["w1", "w2", "w3", "w4"].as_slice(),
            // Apache Kafka takes long to create partitions, so the test uses fewer there.
            BrokerKind::ApacheKafka => &["w1"],
        };
        let mut request = fetch("none", 0);
        let first = request.topics[0].partitions[0].clone();
        request.topics.clear();
        for name in topics {
            connection.create_topic_with_leaders(name, EACH);
            let mut wide = produce(name, -1, &[]);
            wide.topic_data[0].partition_data = (0..EACH)
                .map(|index| {
                    let records = batch(&[&index.to_be_bytes()]);
                    PartitionProduceData::default()
                        .with_index(index)
                        .with_records(Some(records))
                })
                .collect();
            let response = connection.call(9, &wide);
            let rows = &response.responses[0].partition_responses;
            assert!(rows.iter().all(|row| row.error_code == 0));
            let mut all = fetch(name, 0).topics.remove(0);
            all.partitions = (0..EACH)
                .map(|partition| first.clone().with_partition(partition))
                .collect();
            request.topics.push(all);
        }
        let response = connection.call(12, &request);
        let topics_read = response.responses.iter();
        let rows = topics_read.flat_map(|topic| &topic.partitions);
        let has_records = |row: &&PartitionData| {
            let records = row.records.as_ref();
            records.is_some_and(|records| !records.is_empty())
        };
        assert_eq!(rows.filter(has_records).count(), 300 * topics.len());
    }

    #[test]
    fn an_idle_connection_is_closed_cleanly() {
        // Regression test for confluentinc/librdkafka #437.
        let broker = Broker::start_with(&[("connections.max.idle.ms", "5000")]);
        let start = Instant::now();
        let mut connection = Connection::open(&broker);
        connection.check_api_versions();
        connection.expect_closed("the idle limit");
        let waited = start.elapsed();
        assert!(waited >= Duration::from_millis(4900), "{waited:?}");
    }
}
