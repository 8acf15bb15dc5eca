//! More transactions between two brokers than these have connections.

use std::thread;
use std::time::Duration;

use protocol_tests::cluster::{Cluster, Roles};
use protocol_tests::transactions::{
    TRANSACTION, TransactionVersion, TransactionalProducer, find_coordinator, read_committed,
    wait_for_state,
};
use protocol_tests::wait::pause;
use protocol_tests::wire::Connection;
use protocol_tests::{BrokerKind, skip_unless_barnabas};

const PRODUCERS: usize = 100;

/// Runs `work` while a node is frozen for a second, so that the requests to it pile up.
fn with_a_pause_of(cluster: &mut Cluster, id: i32, work: impl FnOnce() + Send) {
    cluster.freeze(id);
    thread::scope(|scope| {
        scope.spawn(work);
        pause(Duration::from_secs(1));
        cluster.resume(id);
    });
}

#[test]
fn each_transaction_of_a_shared_request_gets_its_own_outcome() {
    skip_unless_barnabas!();
    let nodes = [Roles::Controller, Roles::Broker, Roles::Broker];
    let options = [
        ("transaction.state.log.num.partitions", "1"),
        ("transaction.state.log.replication.factor", "1"),
        ("transaction.state.log.min.isr", "1"),
    ];
    let mut cluster = Cluster::prepare(&nodes.map(|it| (BrokerKind::Barnabas, it)), &options);
    cluster.log_requests();
    cluster.start_all();
    let coordinator = find_coordinator(&mut Connection::open(cluster.node(2)), TRANSACTION, "any");
    let leader = 5 - coordinator;
    cluster.create_topic_on("t", &[&[leader]], &[]);
    let mut control = Connection::open(cluster.node(coordinator));
    let start = |number| {
        let id = format!("p{number}");
        let producer = TransactionalProducer::init(&mut control, &id, TransactionVersion::V2);
        (producer, Connection::open(cluster.node(leader)))
    };
    let mut producers = Vec::from_iter((0..PRODUCERS).map(start));

    with_a_pause_of(&mut cluster, coordinator, || {
        thread::scope(|scope| {
            for (number, (producer, client)) in producers.iter_mut().enumerate() {
                scope.spawn(move || producer.send(client, "t", 0, &number.to_string()));
            }
        });
    });
    with_a_pause_of(&mut cluster, leader, || {
        for (number, (producer, _)) in producers.iter_mut().enumerate() {
            producer.end(&mut control, number % 2 == 0);
        }
    });

    for number in 0..PRODUCERS {
        let state = ["CompleteCommit", "CompleteAbort"][number % 2];
        wait_for_state(&mut control, &format!("p{number}"), state);
    }
    let read = read_committed(&mut Connection::open(cluster.node(leader)), "t", 0);
    let mut numbers = Vec::from_iter(read.values.iter().map(|it| it.parse::<usize>().unwrap()));
    numbers.sort_unstable();
    assert_eq!(numbers, Vec::from_iter((0..PRODUCERS).step_by(2)));
    for (node, api) in [
        (coordinator, "AddPartitionsToTxn"),
        (leader, "WriteTxnMarkers"),
    ] {
        let requests = cluster.node(node).output().matches(api).count();
        assert!((1..PRODUCERS).contains(&requests), "{requests} {api}");
    }
}
