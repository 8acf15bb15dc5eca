//! Nodes with 256 descriptors, and clients that take all that they can get.

use std::net::TcpStream;
use std::time::Duration;

use protocol_tests::cluster::{Cluster, Roles};
use protocol_tests::wait::wait_until;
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
        cluster
            .node(id)
            .wait_for_log("open files is nearly reached");
    }
    cluster.stop(active);
    cluster.restart(active);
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
    let (mut write, mut all) = (produce("t", -1, &[&[7; 100_000]]), fetch("t", 0));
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
