//! A node that lacks a level or a record of its directory or cluster names it, and writes nothing.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;

use kafka_protocol::records::{Record, RecordBatchDecoder};
use protocol_tests::BrokerKind::Barnabas;
use protocol_tests::cluster::{Cluster, Roles};
use protocol_tests::log_dirs::files_below;
use protocol_tests::recording::checksum;
use protocol_tests::wire::{Connection, encode_batch, record};
use protocol_tests::{Broker, skip_unless_barnabas};

fn checksums(node: &Broker) -> BTreeMap<PathBuf, u64> {
    let files = files_below(&node.log_dir()).into_iter();
    let sums = files.map(|file| (file.clone(), checksum(&fs::read(file).unwrap())));
    sums.collect()
}

#[track_caller]
fn assert_refused(node: &mut Broker, words: &[&str]) {
    let before = checksums(node);
    node.launch();
    let (status, output) = node.wait_for_exit();
    assert!(!status.success(), "{output}");
    assert!(words.iter().all(|it| output.contains(it)), "{output}");
    assert_eq!(checksums(node), before);
}

/// The value of a FeatureLevelRecord.
fn level(name: &str, level: u8) -> Vec<u8> {
    let length = u8::try_from(name.len() + 1).unwrap();
    [&[1, 12, 0, length], name.as_bytes(), &[0, level, 0]].concat()
}

/// Appends each kind of newer record to the metadata log of a stopped node, and removes it again.
fn assert_newer_records_are_refused(node: &mut Broker) {
    let log = node.log_dir().join("__cluster_metadata-0");
    let segment = log.join("00000000000000000000.log");
    let original = fs::read(&segment).unwrap();
    let mut batches = RecordBatchDecoder::decode_all(&mut bytes::Bytes::from(original.clone()));
    let last = batches
        .as_mut()
        .unwrap()
        .pop()
        .unwrap()
        .records
        .pop()
        .unwrap();
    for (value, lacking, way_out) in [
        (
            level("metadata.version", 34),
            "metadata.version 34",
            "--feature metadata.version=33",
        ),
        (
            level("share.version", 3),
            "share.version 3",
            "--feature share.version=2",
        ),
        (
            level("future.version", 1),
            "feature future.version",
            "--feature future.version=0",
        ),
        (
            vec![1, 99, 0, 0],
            "type 99 in version 0",
            "a newer release of Barnabas",
        ),
    ] {
        let batch = encode_batch(&[Record {
            offset: last.offset + 1,
            partition_leader_epoch: last.partition_leader_epoch,
            ..record(0, &value)
        }]);
        fs::write(&segment, [&original[..], &batch[..]].concat()).unwrap();
        assert_refused(node, &["a release after Kafka 4.4", lacking, way_out]);
    }
    fs::write(&segment, original).unwrap();
}

#[test]
fn a_lone_node_leaves_a_newer_directory_as_it_is() {
    skip_unless_barnabas!();
    let mut node = Broker::start();
    let mut client = Connection::open(&node);
    client.create_topic("t", 1);
    client.produce("t", -1, &[b"kept"]);
    node.stop();
    assert_newer_records_are_refused(&mut node);
    node.restart();
    assert_eq!(Connection::open(&node).end_offset("t", 0), 1);
}

#[test]
fn a_broker_and_a_controller_leave_a_newer_directory_as_it_is() {
    skip_unless_barnabas!();
    let nodes = [(Barnabas, Roles::Controller), (Barnabas, Roles::Broker)];
    let mut cluster = Cluster::start(&nodes, &[]);
    for id in [2, 1] {
        cluster.stop(id);
        assert_newer_records_are_refused(cluster.node_mut(id));
    }
    // A broker that cannot register has touched no log, so its next start needs no recovery.
    let broker = cluster.node_mut(2);
    broker.set_option("initial.broker.registration.timeout.ms", "100");
    broker.launch();
    assert!(!broker.wait_for_exit().0.success());
    assert!(broker.log_dir().join(".kafka_cleanshutdown").exists());
}

#[cfg(feature = "later-tiers")]
mod release {
    use protocol_tests::BrokerKind::ApacheKafka;
    use protocol_tests::KafkaRelease;

    use super::*;

    /// Kafka 4.4 has the first level of its successor as an unstable one.
    #[test]
    fn the_cluster_and_the_directories_of_the_next_release_are_refused() {
        skip_unless_barnabas!();
        KafkaRelease::V4_4.select();
        let nodes = [(ApacheKafka, Roles::Controller), (Barnabas, Roles::Broker)];
        let mut cluster = Cluster::prepare(&nodes, &[("unstable.feature.versions.enable", "true")]);
        let controller = cluster.node_mut(1);
        controller.format_with_kafka_storage(&["--release-version", "4.5-IV0"]);
        controller.switch_to(Barnabas);
        assert_refused(
            controller,
            &["metadata.version 34", "--release-version 4.4"],
        );
        controller.switch_to(ApacheKafka);
        cluster.restart(1);

        let words = ["metadata.version 34", "--feature metadata.version=33"];
        assert_refused(cluster.node_mut(2), &words);
        assert!(!cluster.node(2).log_dir().exists());
        let controller = cluster.node_mut(1);
        controller.stop();
        controller.switch_to(Barnabas);
        assert_refused(controller, &words);
    }
}
