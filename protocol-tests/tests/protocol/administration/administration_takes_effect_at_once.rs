//! Administrative requests take effect at once; controller listeners serve controller APIs.

use kafka_protocol::messages::{
    ApiVersionsRequest, DeleteTopicsRequest, DescribeClusterRequest, MetadataRequest,
};
use protocol_tests::log_dirs::names_in;
use protocol_tests::topics::{
    BROKER, TOPIC, alter_option, create_topic, delete_records, set_option,
};
use protocol_tests::wire::{Connection, frame, topic_name};
use protocol_tests::{Broker, skip_unless_barnabas};

const OFFSET_OUT_OF_RANGE: i16 = 1;
const MESSAGE_TOO_LARGE: i16 = 10;
const MISMATCHED_ENDPOINT_TYPE: i16 = 114;

#[test]
fn changed_topic_and_broker_options_apply_to_the_next_request() {
    let broker = Broker::start();
    let mut client = Connection::open(&broker);
    client.create_topic("t", 1);
    let large = [b'x'; 2_000];
    assert_eq!(client.try_produce("t", &large), 0);
    // The default of all brokers applies to the topic, and the option of a single broker overrides it.
    for (resource, option, value, error_code) in [
        (
            (TOPIC, "t"),
            "max.message.bytes",
            Some("1000"),
            MESSAGE_TOO_LARGE,
        ),
        ((TOPIC, "t"), "max.message.bytes", None, 0),
        (
            (BROKER, ""),
            "message.max.bytes",
            Some("1000"),
            MESSAGE_TOO_LARGE,
        ),
        ((BROKER, "1"), "message.max.bytes", Some("5000"), 0),
    ] {
        let what = format!("{resource:?} {option} {value:?}");
        assert_eq!(
            alter_option(&mut client, resource, option, value),
            0,
            "{what}"
        );
        assert_eq!(client.try_produce("t", &large), error_code, "{what}");
    }
}

#[test]
fn changed_options_survive_a_kill() {
    let mut broker = Broker::start();
    let mut client = Connection::open(&broker);
    client.create_topic("t", 1);
    set_option(&mut client, "t", "max.message.bytes", "1000");
    broker.kill();
    broker.restart();
    let error_code = Connection::open(&broker).try_produce("t", &[b'x'; 2_000]);
    assert_eq!(error_code, MESSAGE_TOO_LARGE);
}

#[test]
fn topics_cannot_be_deleted_with_delete_topic_enable_false() {
    let broker = Broker::start_with(&[("delete.topic.enable", "false")]);
    let mut client = Connection::open(&broker);
    client.create_topic("t", 1);
    let request = DeleteTopicsRequest::default()
        .with_topic_names(vec![topic_name("t")])
        .with_timeout_ms(5_000);
    for (version, code) in [(1, 42), (3, 73), (5, 73)] {
        let response = client.call(version, &request);
        assert_eq!(response.responses[0].error_code, code, "version {version}");
    }
    assert_eq!(client.topic_id_and_partition_count("t").1, 1);
}

#[test]
fn delete_records_also_deletes_whole_segments() {
    // Apache Kafka deletes segments only every few minutes.
    skip_unless_barnabas!();
    let mut broker = Broker::start();
    let mut client = Connection::open(&broker);
    // A segment has room for one batch of this test.
    let options = [
        ("segment.bytes", "1048576"),
        ("file.delete.delay.ms", "100"),
    ];
    create_topic(&mut client, "t", &options);
    let value = vec![b'x'; 700_000];
    for offset in 0..4 {
        assert_eq!(client.produce("t", -1, &[&value]), offset);
    }
    assert_eq!(delete_records(&mut client, "t", 2), (0, 2));
    assert_eq!(client.fetch("t", 2)[0].0, 2);

    let files = || names_in(&broker.log_dir().join("t-0"));
    let is_of_first_segment = |name: &String| name.starts_with("00000000000000000000");
    broker.wait_until("the first segment is deleted", || {
        !files().iter().any(is_of_first_segment)
    });
    assert!(files().contains(&"00000000000000000002.log".to_owned()));

    broker.stop();
    broker.restart();
    let mut client = Connection::open(&broker);
    // The log start offset is kept.
    assert_eq!(delete_records(&mut client, "t", 0), (0, 2));
    assert_eq!(
        delete_records(&mut client, "t", 5),
        (OFFSET_OUT_OF_RANGE, -1)
    );
}

#[test]
fn a_controller_listener_serves_only_controller_apis() {
    let mut broker = Broker::prepare(&[]);
    broker.use_kafka_settings();
    broker.restart();
    let controller = broker.controller_port();
    let mut client = Connection::open_to_port(controller);
    let served = client.call(0, &ApiVersionsRequest::default()).api_keys;
    let is_served = |key: i16| served.iter().any(|row| row.api_key == key);
    for key in [18, 19, 20, 32, 33, 37, 43, 44, 45, 46, 55, 57, 60, 64] {
        assert!(is_served(key), "API {key}");
    }
    for key in [38, 39, 40, 41, 50, 51] {
        assert!(is_served(key), "API {key}");
    }
    for key in [0, 2, 3, 21, 22, 35, 61, 74, 75] {
        assert!(!is_served(key), "API {key}");
    }

    let of_controllers = DescribeClusterRequest::default().with_endpoint_type(2);
    let response = client.call(1, &of_controllers);
    assert_eq!((response.error_code, response.endpoint_type), (0, 2));
    assert_eq!(response.controller_id.0, 1);
    assert_eq!(response.brokers.len(), 1);
    assert_eq!(response.brokers[0].port, i32::from(controller));
    let response = client.call(1, &DescribeClusterRequest::default());
    let mismatched = MISMATCHED_ENDPOINT_TYPE;
    assert_eq!(
        (response.error_code, response.endpoint_type),
        (mismatched, 2)
    );
    let response = Connection::open(&broker).call(1, &of_controllers);
    assert_eq!(
        (response.error_code, response.endpoint_type),
        (mismatched, 1)
    );

    let metadata = frame(12, 1, &MetadataRequest::default());
    client.send(&metadata).expect("it is sent");
    client.expect_closed("a request that controllers do not serve");
}
