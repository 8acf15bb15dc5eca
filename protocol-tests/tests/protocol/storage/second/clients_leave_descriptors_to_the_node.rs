//! Nodes with 256 descriptors and clients that take all that they can get, and work that finds none.

use std::net::TcpStream;
use std::time::Duration;

use protocol_tests::cluster::{Cluster, Roles};
use protocol_tests::log_dirs::{paths_in, utf8};
use protocol_tests::replicas::PATIENT;
use protocol_tests::slow_disk::RefusedOpens;
use protocol_tests::topics::{create_topic, set_option};
use protocol_tests::wait::{LIMIT, pause, wait_until};
use protocol_tests::wire::{Connection, fetch, frame, produce};
use protocol_tests::{Broker, BrokerKind, skip_unless_barnabas};

const FEW_FILES: &[&str] = &["prlimit", "--nofile=256:256"];

#[test]
fn voters_and_followers_go_on_beside_idle_connections() {
    skip_unless_barnabas!();
    let nodes = [(BrokerKind::Barnabas, Roles::Both); 3];
    let mut cluster = Cluster::prepare(&nodes, &[("socket.listen.backlog.size", "500")]);
    for id in cluster.ids() {
        cluster.node_mut(id).run_under(FEW_FILES);
    }
    cluster.start_all();
    let active = cluster.active_controller();
    let others = [active % 3 + 1, (active + 1) % 3 + 1];
    cluster.create_topic_on("t", &[&[others[0], others[1], active]], &[]);
    let connect = |id| TcpStream::connect(cluster.node(id).bootstrap()).unwrap();
    let _idle = Vec::from_iter((0..280).flat_map(|_| others.map(connect)));
    for id in others {
        // A node without a reserve logs the second text, and then fails at the election.
        cluster.node(id).process().wait_for_line(
            0,
            |line| {
                line.contains("open files is nearly reached")
                    || line.contains("Too many open files")
            },
            LIMIT,
        );
    }
    cluster.stop(active);
    cluster.restart(active);
    assert_eq!(cluster.running_brokers(), [1, 2, 3]);
    cluster.wait_until_in_sync("t");
    cluster.write("t", &["a"]);
    assert_eq!(cluster.equal_replicas("t").values(), ["a"]);
}

#[test]
fn a_consumer_that_stops_reading_keeps_no_other_from_its_records() {
    skip_unless_barnabas!();
    const PARTITIONS: i32 = 250;
    let mut broker = Broker::prepare(&[]);
    broker.run_under(FEW_FILES);
    broker.restart();
    let mut client = Connection::open(&broker);
    client.create_topic_with_leaders("t", PARTITIONS);
    let mut write = produce("t", -1, &[&[7; 100_000]]);
    let mut all = fetch("t", 0);
    let mut one = all.clone();
    let template = all.topics[0].partitions.remove(0);
    for index in 0..PARTITIONS {
        write.topic_data[0].partition_data[0].index = index;
        assert_eq!(
            client.call(10, &write).responses[0].partition_responses[0].error_code,
            0
        );
        all.topics[0]
            .partitions
            .push(template.clone().with_partition(index));
    }
    let mut stalled = Connection::open(&broker);
    stalled
        .send(&frame(12, 1, &all.with_max_bytes(i32::MAX)))
        .unwrap();
    wait_until("the response begins", || {
        !stalled.is_silent(Duration::from_millis(10))
    });
    for index in (0..PARTITIONS).rev() {
        one.topics[0].partitions[0].partition = index;
        let read = client
            .call(12, &one)
            .responses
            .remove(0)
            .partitions
            .remove(0);
        assert_eq!(read.error_code, 0, "partition {index}");
        assert!(read.records.unwrap().len() > 100_000);
    }
}

#[test]
fn retention_frees_its_segments_although_the_epoch_file_cannot_be_opened() {
    skip_unless_barnabas!();
    let broker = Broker::start_with(&[
        ("log.retention.check.interval.ms", "100"),
        ("log.initial.task.delay.ms", "0"),
        ("log.segment.delete.delay.ms", "0"),
    ]);
    let mut client = Connection::open(&broker);
    create_topic(&mut client, "t", &[("segment.bytes", "1048576")]);
    for _ in 0..3 {
        client.produce("t", -1, &[&vec![7; 600_000]]);
    }
    let dir = broker.log_dir().join("t-0");
    let refused = RefusedOpens::start(&broker, &[dir.join("leader-epoch-checkpoint.tmp")]);
    set_option(&mut client, "t", "retention.bytes", "1");
    refused.wait_for_refusal();
    wait_until("the segments leave the log", || {
        client.start_offset("t") == 2
    });
    refused.release();
    wait_until("one segment remains", || {
        paths_in(&dir)
            .iter()
            .filter(|it| utf8(it).contains(".log"))
            .count()
            == 1
    });
}

#[test]
fn a_follower_acknowledges_no_record_whose_flush_has_found_no_descriptor() {
    skip_unless_barnabas!();
    let options = [PATIENT, &[("replica.fetch.backoff.ms", "50")]].concat();
    let cluster = Cluster::start_three_brokers(&options);
    let options = [("flush.messages", "1"), ("segment.bytes", "1048576")];
    cluster.create_topic_on("t", &[&[1, 2]], &options);
    let mut client = cluster.connect(1);
    let value = vec![7; 600_000];
    client.produce("t", -1, &[&value]);
    // The next record begins a segment, so its flush opens the directory.
    let follower = cluster.node(2);
    let refused = RefusedOpens::start(follower, &[follower.log_dir().join("t-0")]);
    client.produce("t", 1, &[&value]);
    refused.wait_for_refusal();
    pause(Duration::from_secs(1));
    assert_eq!(client.end_offset("t", 0), 1);
    refused.release();
    wait_until("the record is committed", || client.end_offset("t", 0) == 2);
}
