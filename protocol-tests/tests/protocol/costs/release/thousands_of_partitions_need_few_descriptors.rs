//! A node holds several times as many partitions as it may open files, through a stop and a kill.

use std::fs;

use kafka_protocol::records::RecordBatchDecoder;
use protocol_tests::wire::{self, Connection};
use protocol_tests::{Broker, skip_unless_barnabas};

const TOPIC: &str = "many";
const PARTITIONS: i32 = 2000;
const DESCRIPTORS: usize = 400;
/// A response keeps the files of its records open.
const PARTITIONS_PER_FETCH: usize = 50;

fn write_to_each(broker: &Broker, value: &str) {
    let mut request = wire::produce(TOPIC, -1, &[value.as_bytes()]);
    let partitions = &mut request.topic_data[0].partition_data;
    let with_index = |index| partitions[0].clone().with_index(index);
    *partitions = (0..PARTITIONS).map(with_index).collect();
    let response = Connection::open(broker).call(9, &request);
    let results = &response.responses[0].partition_responses;
    let written = results.iter().filter(|it| it.error_code == 0);
    assert_eq!(written.count(), usize::try_from(PARTITIONS).unwrap());
}

/// Checks the values of each partition, and that each was written in a later leader epoch.
fn check_each(broker: &Broker, values: &[&str]) {
    let mut client = Connection::open(broker);
    let indexes: Vec<i32> = (0..PARTITIONS).collect();
    for indexes in indexes.chunks(PARTITIONS_PER_FETCH) {
        let mut request = wire::fetch(TOPIC, 0);
        let partitions = &mut request.topics[0].partitions;
        let with_index = |index: &i32| partitions[0].clone().with_partition(*index);
        *partitions = indexes.iter().map(with_index).collect();
        let results = client.call(12, &request).responses.remove(0).partitions;
        assert_eq!(results.len(), indexes.len());
        for result in results {
            let batches = RecordBatchDecoder::decode_all(&mut result.records.unwrap()).unwrap();
            let records: Vec<_> = batches.into_iter().flat_map(|it| it.records).collect();
            let found: Vec<_> = records.iter().filter_map(|it| it.value.clone()).collect();
            assert_eq!(found, values, "partition {}", result.partition_index);
            assert!(
                records.is_sorted_by(|a, b| a.partition_leader_epoch < b.partition_leader_epoch)
            );
        }
    }
    let open = fs::read_dir(format!("/proc/{}/fd", broker.process().pid()));
    let open = open.unwrap().count();
    assert!(open <= DESCRIPTORS * 3 / 4, "{open} files are open");
}

#[test]
fn all_records_are_there_after_a_stop_and_after_a_kill() {
    skip_unless_barnabas!();
    let mut broker = Broker::prepare(&[]);
    broker.run_under(&["prlimit", &format!("--nofile={DESCRIPTORS}:{DESCRIPTORS}")]);
    broker.restart();
    Connection::open(&broker).create_topic(TOPIC, PARTITIONS);
    write_to_each(&broker, "first");
    check_each(&broker, &["first"]);
    broker.stop();
    assert!(broker.log_dir().join(".kafka_cleanshutdown").exists());
    broker.restart();
    write_to_each(&broker, "second");
    broker.kill();
    broker.restart();
    check_each(&broker, &["first", "second"]);
    broker.kill();
    assert!(!broker.output().contains("Too many open files"));
}
