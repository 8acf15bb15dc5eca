//! The requests of a fetch session read only partitions that have changed, as the leader's metrics
//! count them.

use kafka_protocol::messages::FetchRequest;
use protocol_tests::cluster::{Cluster, Roles};
use protocol_tests::metrics::MetricsEndpoint;
use protocol_tests::topics::delete_topic;
use protocol_tests::wire::{self, Connection};
use protocol_tests::{BrokerKind, skip_unless_barnabas};

const IDLE_PARTITIONS: i32 = 20;

fn reads(endpoint: MetricsEndpoint, topic: &str) -> f64 {
    let name = "kafka_server_brokertopicmetrics_totalfetchrequests_total";
    endpoint
        .scrape()
        .value(&format!(r#"{name}{{topic="{topic}"}}"#))
}

/// Writes a record to each idle partition, and waits for the followers.
fn write_to_idle_partitions(client: &mut Connection) {
    for index in 0..IDLE_PARTITIONS {
        let mut request = wire::produce("idle", -1, &[b"one"]);
        request.topic_data[0].partition_data[0].index = index;
        let response = client.call(9, &request);
        assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
    }
}

#[test]
fn a_follower_causes_no_read_of_idle_partitions_while_others_are_written_created_and_deleted() {
    skip_unless_barnabas!();
    // A write would time out if it had to wait for the end of a held fetch.
    let options = [
        ("replica.fetch.wait.max.ms", "600000"),
        ("replica.lag.time.max.ms", "600000"),
        ("replica.socket.timeout.ms", "900000"),
        ("broker.session.timeout.ms", "600000"),
    ];
    let nodes = [Roles::Both, Roles::Broker].map(|roles| (BrokerKind::Barnabas, roles));
    let mut cluster = Cluster::prepare(&nodes, &options);
    let endpoint = MetricsEndpoint::enable(cluster.node_mut(1));
    cluster.start_all();
    let replicas: &[i32] = &[1, 2];
    cluster.create_topic_on("busy", &[replicas], &[]);
    cluster.create_topic_on("idle", &[replicas; IDLE_PARTITIONS as usize], &[]);
    let mut client = Connection::open(cluster.node(1));
    let write = |client: &mut Connection, topic: &str| {
        for _ in 0..5 {
            client.produce(topic, -1, &[b"one"]);
        }
    };
    write_to_idle_partitions(&mut client);
    write(&mut client, "busy");
    let before = reads(endpoint, "idle");

    for topic in ["first", "second"] {
        cluster.create_topic_on(topic, &[replicas], &[]);
        write(&mut client, topic);
    }
    // This ends the request that the follower has set aside for the new topics.
    write(&mut client, "busy");
    write(&mut client, "first");
    delete_topic(&mut client, "first");
    write(&mut client, "second");
    write(&mut client, "busy");
    assert_eq!(reads(endpoint, "idle"), before);
    write_to_idle_partitions(&mut client);
}

#[test]
fn a_consumer_causes_no_read_of_idle_partitions() {
    skip_unless_barnabas!();
    let (broker, endpoint) = MetricsEndpoint::start(&[]);
    let mut client = Connection::open(&broker);
    client.create_topic_with_leaders("idle", IDLE_PARTITIONS);
    let mut request = wire::fetch("idle", 0)
        .with_session_epoch(0)
        .with_max_wait_ms(0);
    let first = request.topics[0].partitions[0].clone();
    let all = (0..IDLE_PARTITIONS).map(|index| first.clone().with_partition(index));
    request.topics[0].partitions = all.collect();
    let next = FetchRequest::default().with_session_id(client.call(12, &request).session_id);
    let mut fetch = |epoch| client.call(12, &next.clone().with_session_epoch(epoch));
    fetch(1);
    let before = reads(endpoint, "idle");
    assert!((2..10).all(|epoch| fetch(epoch).error_code == 0));
    Connection::open(&broker).produce("idle", 1, &[b"one"]);
    assert_eq!(fetch(10).responses.len(), 1);
    assert_eq!(reads(endpoint, "idle"), before + 1.0);
}
