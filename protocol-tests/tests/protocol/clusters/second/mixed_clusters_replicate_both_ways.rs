//! A Barnabas broker and an Apache Kafka broker in one cluster, under controllers of either kind.
//! Each broker leads, follows, truncates, fails and returns.

use bytes::Bytes;
use kafka_protocol::records::RecordBatchDecoder;
use protocol_tests::BrokerKind::{self, ApacheKafka, Barnabas};
use protocol_tests::cluster::{Cluster, Roles};
use protocol_tests::log_dirs::{paths_in, with_suffix};
use protocol_tests::replicas::UNCLEAN;
use protocol_tests::skip_unless_barnabas;
use protocol_tests::stock::{calls, run_steps};
use protocol_tests::timeouts::SHORT_SESSION;
use protocol_tests::topics::delete_records_request;
use protocol_tests::wire::Connection;

const OFFSETS: &str = "__consumer_offsets";

#[test]
fn under_a_barnabas_controller() {
    skip_unless_barnabas!();
    replicate_both_ways(Barnabas);
}

/// A broker of Apache Kafka exits when it reads a batch with several.
#[test]
fn concurrent_changes_share_the_timestamp_of_their_metadata_batch() {
    let cluster = Cluster::start_combined(3, &[SHORT_SESSION]);
    let node = cluster.node(cluster.active_controller());
    std::thread::scope(|scope| {
        for client in 0..8 {
            scope.spawn(move || {
                for number in 0..20 {
                    Connection::open(node).create_topic(&format!("t-{client}-{number}"), 1);
                }
            });
        }
    });
    let segment = node
        .log_dir()
        .join("__cluster_metadata-0/00000000000000000000.log");
    let mut log = Bytes::from(std::fs::read(segment).unwrap());
    let mut records = 0;
    while let Ok(batch) = RecordBatchDecoder::decode(&mut log) {
        let first = batch.records[0].timestamp;
        assert!(batch.records.iter().all(|it| it.timestamp == first));
        records += batch.records.len();
    }
    assert!(records > 2 * 8 * 20, "{records}");
}

/// The broker starts from a snapshot of three controllers, and follows two elections among them and
/// an upgrade of kraft.version. All nodes use TLS among each other.
fn outlast_lost_controllers(controllers: BrokerKind, broker: BrokerKind) {
    let mut nodes = vec![(controllers, Roles::Controller); 3];
    nodes.extend([(Barnabas, Roles::Broker), (broker, Roles::Broker)]);
    let snapshots = [("metadata.log.max.record.bytes.between.snapshots", "1000")];
    let mut cluster = Cluster::prepare(&nodes, &[snapshots[0], SHORT_SESSION]);
    cluster.use_tls_between_nodes();
    cluster.start_nodes(&[1, 2, 3, 4]);
    cluster.create_topic_on("early", &[&[4][..]; 50], &[]);
    cluster.write("early", &["a"]);
    let has_snapshot = |cluster: &Cluster, id| {
        let files = paths_in(&cluster.node(id).log_dir().join("__cluster_metadata-0"));
        !with_suffix(files, ".checkpoint").is_empty()
    };
    cluster.wait_until("each controller has a snapshot", || {
        (1..=3).all(|id| has_snapshot(&cluster, id))
    });
    cluster.node_mut(5).set_option(snapshots[0].0, "20971520");
    cluster.start_all();
    assert!(has_snapshot(&cluster, 5));

    // Each change of the replicas needs the broker's AlterPartition or its fetches.
    let killed = cluster.active_controller();
    cluster.kill(killed);
    cluster.active_controller();
    cluster.move_partition("early", &[5]);
    cluster.write("early", &["b"]);
    cluster.restart(killed);
    cluster.wait_until("kraft.version is upgraded", || {
        let upgrade = calls("kafka-features", &["upgrade --feature kraft.version=1"]);
        run_steps(cluster.node(5), &upgrade)[0].status == "0"
    });
    cluster.stop(cluster.active_controller());
    cluster.active_controller();
    cluster.move_partition("early", &[4, 5]);
    cluster.write("early", &["c"]);
    assert_eq!(cluster.equal_replicas("early").values(), ["a", "b", "c"]);
}

fn replicate_both_ways(controller: BrokerKind) {
    let nodes = [
        (Barnabas, Roles::Broker),
        (ApacheKafka, Roles::Broker),
        (controller, Roles::Controller),
    ];
    let options = [
        ("broker.session.timeout.ms", "6000"),
        ("broker.heartbeat.interval.ms", "500"),
        ("replica.fetch.backoff.ms", "100"),
        ("replica.fetch.wait.max.ms", "100"),
        ("offsets.topic.num.partitions", "1"),
        ("offsets.topic.replication.factor", "2"),
    ];
    let mut cluster = Cluster::start(&nodes, &options);
    for replicas in [[1, 2], [2, 1]] {
        kill_and_restart_the_leader(&mut cluster, replicas);
        truncate_the_former_leader(&mut cluster, replicas);
    }
    cluster.create_topic_on("last", &[&[1, 2]], &[]);
    cluster.stop(1);
    cluster.write("last", &["a"]);
    cluster.restart(1);
    cluster.wait_until_in_sync("last");
    cluster.stop(2);
    cluster.write("last", &["b"]);
    let replica = cluster.wait_for("a response", || cluster.replica(1, "last"));
    assert_eq!(replica.values(), ["a", "b"]);
}

/// The leader also coordinates a group, and returns with a log that ends below the new log start.
fn kill_and_restart_the_leader(cluster: &mut Cluster, replicas @ [leader, _]: [i32; 2]) {
    let topic = &format!("killed-{leader}");
    cluster.create_topic_on(topic, &[&[leader]], &[]);
    cluster.write(topic, &["a"]);
    cluster.move_partition(topic, &replicas);
    cluster.coordinator("g");
    cluster.move_partition(OFFSETS, &replicas);
    cluster.commit("g", topic, 1);
    // A new coordinator of Apache Kafka returns older offsets until its high watermark is current.
    cluster.equal_replicas(OFFSETS);
    assert_eq!(cluster.equal_replicas(topic).values(), ["a"]);

    cluster.kill(leader);
    cluster.write(topic, &["b", "c"]);
    assert_eq!(cluster.committed("g", topic), 1);
    delete_all_but_the_last_record(cluster, topic);
    cluster.restart(leader);
    assert_eq!(cluster.equal_replicas(topic).values(), ["c"]);

    cluster.move_partition(topic, &replicas);
    cluster.write(topic, &["d"]);
    delete_all_but_the_last_record(cluster, topic);
    assert_eq!(cluster.equal_replicas(topic).values(), ["d"]);
}

fn delete_all_but_the_last_record(cluster: &Cluster, topic: &str) {
    cluster.wait_until("records are deleted", || {
        let leader = cluster.leader(topic, 0);
        cluster.replica(leader, topic).is_some_and(|replica| {
            let last = replica.high_watermark - 1;
            // The request may wait for the killed replica until its timeout.
            let request = delete_records_request(topic, last).with_timeout_ms(2_000);
            let response = cluster.connect(leader).call(2, &request);
            let row = &response.topics[0].partitions[0];
            (row.error_code, row.low_watermark) == (0, last)
        })
    });
}

fn truncate_the_former_leader(cluster: &mut Cluster, replicas @ [leader, follower]: [i32; 2]) {
    let topic = &format!("truncated-{leader}");
    cluster.create_topic_on(topic, &[&replicas], UNCLEAN);
    cluster.write(topic, &["common"]);
    cluster.equal_replicas(topic);
    cluster.freeze(follower);
    cluster.wait_for_isr(topic, &[leader]);
    cluster.write(topic, &["lost"]);
    cluster.freeze(leader);
    cluster.resume(follower);
    cluster.write(topic, &["kept"]);
    cluster.resume(leader);
    assert_eq!(cluster.equal_replicas(topic).values(), ["common", "kept"]);
}

mod release {
    use super::*;

    #[test]
    fn under_an_apache_kafka_controller() {
        skip_unless_barnabas!();
        replicate_both_ways(ApacheKafka);
    }

    #[test]
    fn a_kafka_broker_outlasts_the_loss_of_barnabas_controllers() {
        skip_unless_barnabas!();
        outlast_lost_controllers(Barnabas, ApacheKafka);
    }

    #[test]
    fn a_barnabas_broker_outlasts_the_loss_of_kafka_controllers() {
        skip_unless_barnabas!();
        outlast_lost_controllers(ApacheKafka, Barnabas);
    }
}
