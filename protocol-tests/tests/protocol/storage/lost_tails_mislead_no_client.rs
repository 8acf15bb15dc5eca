//! Transactions after a crash that cuts one log of a node at a chosen point, and leaves the others whole.

use protocol_tests::cluster::Cluster;
use protocol_tests::power::lose_tail;
use protocol_tests::share::QUICK_GROUPS;
use protocol_tests::transactions::TransactionVersion::{V1, V2};
use protocol_tests::transactions::{
    TransactionalProducer, read_committed, stable_offset, wait_for_state,
};
use protocol_tests::wait::wait_until;
use protocol_tests::wire::Connection;
use protocol_tests::{Broker, skip_unless_barnabas};

const STATE: &str = "__transaction_state";
const CHECK_INTERVAL: &str = "transaction.abort.timed.out.transaction.cleanup.interval.ms";

/// Without a short interval, only the next transaction can find an interrupted one.
fn start(check_interval_ms: &str) -> (Broker, Connection) {
    let own = [
        ("transaction.state.log.num.partitions", "1"),
        (CHECK_INTERVAL, check_interval_ms),
    ];
    let broker = Broker::start_with(&[QUICK_GROUPS, &own].concat());
    let mut client = Connection::open(&broker);
    client.create_topic_with_leaders("t", 1);
    (broker, client)
}

/// Writes three records to the log of the coordinator.
fn commit(producer: &mut TransactionalProducer, client: &mut Connection, value: &str) {
    producer.send(client, "t", 0, value);
    producer.commit(client);
    wait_for_state(client, "p", "CompleteCommit");
}

#[test]
fn a_restarted_producer_gets_in_and_commits_only_its_own_records() {
    skip_unless_barnabas!();
    for (version, kept) in [V1, V2]
        .into_iter()
        .flat_map(|it| (1..=4).map(move |kept| (it, kept)))
    {
        let (mut broker, ref mut client) = start("600000");
        let mut producer = TransactionalProducer::init(client, "p", version);
        for _ in 0..3 {
            commit(&mut producer, client, "old");
        }
        producer.send(client, "t", 0, "interrupted");
        let client = &mut lose_tail(&mut broker, STATE, kept);
        commit(
            &mut TransactionalProducer::init(client, "p", version),
            client,
            "new",
        );
        let values = read_committed(client, "t", 0).values;
        assert_eq!(values, ["old", "old", "old", "new"], "{version:?}, {kept}");
    }
}

#[test]
fn a_later_commit_does_not_replace_a_lost_abort() {
    skip_unless_barnabas!();
    let (mut broker, ref mut client) = start("600000");
    let mut producer = TransactionalProducer::init(client, "p", V2);
    producer.send(client, "t", 0, "aborted");
    producer.abort(client);
    producer.send(client, "t", 0, "lost");
    let client = &mut lose_tail(&mut broker, "t", 1);
    producer.commit(client);
    commit(&mut producer, client, "new");
    assert_eq!(read_committed(client, "t", 0).values, ["new"]);
}

#[test]
fn an_abort_reaches_a_partition_that_the_coordinator_has_lost() {
    skip_unless_barnabas!();
    let (mut broker, ref mut client) = start("600000");
    let mut producer = TransactionalProducer::init(client, "p", V1);
    producer.send_offset(client, "g", "t", 0);
    producer.send(client, "t", 0, "aborted");
    let client = &mut lose_tail(&mut broker, STATE, 2);
    producer.abort(client);
    commit(&mut producer, client, "new");
    assert_eq!(read_committed(client, "t", 0).values, ["new"]);
}

#[test]
fn a_repeated_abort_spares_the_next_transaction() {
    skip_unless_barnabas!();
    let (mut broker, ref mut client) = start("600000");
    let mut producer = TransactionalProducer::init(client, "p", V1);
    producer.send(client, "t", 0, "aborted");
    producer.abort(client);
    producer.send(client, "t", 0, "before");
    let client = &mut lose_tail(&mut broker, STATE, 3);
    commit(&mut producer, client, "after");
    assert_eq!(read_committed(client, "t", 0).values, ["before", "after"]);
}

#[test]
fn a_commit_reaches_a_partition_that_the_coordinator_has_lost() {
    skip_unless_barnabas!();
    for version in [V1, V2] {
        let (mut broker, ref mut client) = start("100");
        let mut producer = TransactionalProducer::init(client, "p", version);
        producer.send_offset(client, "g", "t", 0);
        producer.send(client, "t", 0, "kept");
        TransactionalProducer::init(client, "q", version).send(client, "t", 0, "forgotten");
        let client = &mut lose_tail(&mut broker, STATE, 2);
        wait_until("orphans are aborted", || client.end_offset("t", 0) >= 3);
        producer.commit(client);
        wait_for_state(client, "p", "CompleteCommit");
        assert_eq!(read_committed(client, "t", 0).values, ["kept"]);
    }
}

/// Node 1 has the transactions and the topic `t`, and node 3 the topic `away`.
fn start_cluster() -> Cluster {
    let cluster = Cluster::start_combined(3, &[(CHECK_INTERVAL, "600000")]);
    for (topic, node) in [(STATE, 1), ("t", 1), ("away", 3)] {
        cluster.create_topic_on(topic, &[&[node]], &[("min.insync.replicas", "1")]);
    }
    cluster
}

#[test]
fn an_offline_partition_does_not_delay_the_end_of_a_transaction() {
    skip_unless_barnabas!();
    for (version, api_version) in [(V1, 4), (V2, 5)] {
        let mut cluster = start_cluster();
        let client = &mut Connection::open(cluster.node(1));
        let mut producer = TransactionalProducer::init(client, "p", version);
        producer.send(client, "t", 0, "kept");
        TransactionalProducer::init(client, "lost", version);
        cluster.stop(3);
        let client = &mut lose_tail(cluster.node_mut(1), STATE, 2);
        wait_for_state(client, "p", "Ongoing");
        let response = client.call(api_version, &producer.end_request(true));
        assert_eq!(response.error_code, 0, "{version:?}");
        wait_for_state(client, "p", "CompleteCommit");
        assert_eq!(read_committed(client, "t", 0).values, ["kept"]);
    }
}

#[test]
fn an_abort_that_has_missed_an_offline_partition_is_never_committed() {
    skip_unless_barnabas!();
    const PRODUCER_FENCED: i16 = 90;
    let mut cluster = start_cluster();
    let client = &mut Connection::open(cluster.node(1));
    let mut producer = TransactionalProducer::init(client, "p", V1);
    producer.send(client, "t", 0, "aborted");
    assert_eq!(producer.add_partition(client, "away", 0), 0);
    producer.send_without_adding(&mut Connection::open(cluster.node(3)), "away", 0, "aborted");
    cluster.stop(3);
    let client = &mut lose_tail(cluster.node_mut(1), STATE, 2);
    producer.abort(client);
    commit(&mut producer, client, "healthy");
    assert_eq!(read_committed(client, "t", 0).values, ["healthy"]);

    cluster.restart(3);
    assert_eq!(producer.add_partition(client, "away", 0), PRODUCER_FENCED);
    let mut producer = TransactionalProducer::init(client, "p", V1);
    let away = &mut Connection::open(cluster.node(3));
    assert_eq!(producer.add_partition(client, "away", 0), 0);
    producer.send_without_adding(away, "away", 0, "new");
    producer.commit(client);
    wait_for_state(client, "p", "CompleteCommit");
    assert_eq!(read_committed(away, "away", 0).values, ["new"]);
}

#[test]
fn a_forgotten_transaction_is_aborted_but_a_known_one_goes_on() {
    skip_unless_barnabas!();
    let (mut broker, ref mut client) = start("100");
    let mut known = TransactionalProducer::init(client, "p", V2);
    known.send(client, "t", 0, "known");
    let mut forgotten = TransactionalProducer::init(client, "q", V2);
    forgotten.send(client, "t", 0, "forgotten");
    forgotten.send_offset(client, "g", "t", 1);
    let client = &mut lose_tail(&mut broker, STATE, 2);
    wait_until("the offset is stable", || {
        stable_offset(client, "g", "t") == Some(-1)
    });
    wait_until("a marker is written", || client.end_offset("t", 0) == 3);
    commit(&mut known, client, "new");
    assert_eq!(read_committed(client, "t", 0).values, ["known", "new"]);
}

#[test]
fn the_producer_of_a_forgotten_transaction_is_fenced_before_its_abort() {
    skip_unless_barnabas!();
    const PRODUCER_FENCED: i16 = 90;
    for (version, api_version) in [(V1, 4), (V2, 5)] {
        let (mut broker, ref mut client) = start("600000");
        let mut producer = TransactionalProducer::init_with_timeout(client, "p", version, 500);
        commit(&mut producer, client, "old");
        producer.send(client, "t", 0, "forgotten");
        broker.set_option(CHECK_INTERVAL, "100");
        let client = &mut lose_tail(&mut broker, STATE, 4);
        wait_until("a marker is written", || client.end_offset("t", 0) == 4);
        let response = client.call(api_version, &producer.end_request(true));
        assert_eq!(response.error_code, PRODUCER_FENCED, "{version:?}");
        commit(
            &mut TransactionalProducer::init(client, "p", version),
            client,
            "new",
        );
        assert_eq!(read_committed(client, "t", 0).values, ["old", "new"]);
    }
}
