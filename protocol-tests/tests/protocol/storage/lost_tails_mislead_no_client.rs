//! A crash cuts one log of a node at a chosen point, and leaves the others whole.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use nix::sys::signal::Signal;
use protocol_tests::cluster::Cluster;
use protocol_tests::process::RunningProgram;
use protocol_tests::share::{ACCEPT, EARLIEST, Member, QUICK_GROUPS, Session, set_group_options};
use protocol_tests::tools::{start_node_script, start_python_script};
use protocol_tests::transactions::TransactionVersion::{V1, V2};
use protocol_tests::transactions::{
    GROUP, TransactionalProducer, find_coordinator, read_committed, stable_offset, wait_for_state,
};
use protocol_tests::wait::{LIMIT, wait_until};
use protocol_tests::wire::{Connection, commit_request};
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

fn segment(broker: &Broker, topic: &str) -> PathBuf {
    broker.log_dir().join(format!("{topic}-0/{:020}.log", 0))
}

/// Kills the node, and starts it with only the first batches of a topic.
fn lose_tail(broker: &mut Broker, topic: &str, kept_batches: usize) -> Connection {
    broker.kill();
    let bytes = fs::read(segment(broker, topic)).unwrap();
    let after = |at: usize, _| {
        at + 12 + u32::from_be_bytes(*bytes[at + 8..].first_chunk().unwrap()) as usize
    };
    let end = (0..kept_batches).fold(0, after);
    assert!(end < bytes.len());
    fs::write(segment(broker, topic), &bytes[..end]).unwrap();
    broker.restart();
    Connection::open(broker)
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

#[test]
fn only_a_commit_from_before_the_loss_is_lowered() {
    skip_unless_barnabas!();
    let (mut broker, ref mut client) = start("600000");
    let commit = |client: &mut Connection, group, offset| {
        find_coordinator(client, GROUP, group);
        let request = commit_request(group, "t", offset);
        wait_until("the commit succeeds", || {
            client.call(8, &request).topics[0].partitions[0].error_code == 0
        });
    };
    client.produce("t", -1, &[b"kept", b"kept"]);
    client.produce("t", -1, &[b"lost"]);
    commit(client, "behind", 1);
    commit(client, "beyond", 3);
    let client = &mut lose_tail(&mut broker, "t", 1);
    assert_eq!(stable_offset(client, "beyond", "t"), Some(3));
    client.produce("t", -1, &[b"new", b"new"]);
    commit(client, "later", 3);
    broker.stop();
    broker.restart();
    let client = &mut Connection::open(&broker);
    let offsets = ["behind", "beyond", "later"].map(|it| stable_offset(client, it, "t"));
    assert_eq!(offsets, [1, 2, 3].map(Some));
}

#[test]
fn running_consumers_without_leader_epochs_read_the_new_records() {
    skip_unless_barnabas!();
    // With three, their position is out of range.
    for lost in [1, 3] {
        let (mut broker, ref mut client) = start("600000");
        client.produce("t", -1, &[b"kept"]);
        client.produce("t", -1, &vec![&b"lost"[..]; lost]);
        let members = [
            start_python_script("aiokafka_member.py", &broker, &["t", "aiokafka"]),
            start_node_script("member.js", &broker, &["t", "kafkajs"]),
        ];
        let wait_for = |event: &str| {
            for member in &members {
                member.wait_for_line(0, |it| it.ends_with(event), Duration::from_secs(60));
            }
        };
        wait_for(&format!("committed 0 {}", lost + 1));
        members.iter().for_each(|it| it.signal(Signal::SIGSTOP));
        lose_tail(&mut broker, "t", 1).produce("t", -1, &[b"first", b"second"]);
        members.iter().for_each(|it| it.signal(Signal::SIGCONT));
        wait_for("got 0 1 first");
        let client = &mut Connection::open(&broker);
        wait_until("the commits succeed", || {
            ["aiokafka", "kafkajs"]
                .iter()
                .all(|it| stable_offset(client, it, "t") == Some(3))
        });
        assert_eq!(
            members[1].output().matches("got 0 0 kept").count(),
            1,
            "{lost}"
        );
    }
}

#[test]
fn aiokafka_cannot_commit_past_the_new_records() {
    skip_unless_barnabas!();
    fails_until_restart("subscribe", "transaction", "IllegalGenerationError");
    fails_until_restart("assign", "transaction", "IllegalGenerationError");
    fails_until_restart("assign", "commit", "OffsetOutOfRangeError");
}

fn fails_until_restart(reads_by: &str, commits_by: &str, error: &str) {
    let (mut broker, ref mut client) = start("600000");
    client.produce("t", -1, &[b"kept"]);
    client.produce("t", -1, &[b"lost"]);
    let join = |broker: &Broker| {
        start_python_script(
            "aiokafka_commits.py",
            broker,
            &["t", "g", reads_by, commits_by],
        )
    };
    let next_result = |member: &RunningProgram, from| {
        let is_result = |line: &str| line.starts_with("committed") || line.starts_with("failed");
        member.wait_for_line(from, is_result, LIMIT)
    };
    let member = join(&broker);
    member.wait_for_line(0, |it| it == "committed lost", LIMIT);
    if commits_by == "transaction" {
        wait_for_state(client, "g", "CompleteCommit");
    }
    let lines = member.line_count();
    member.signal(Signal::SIGSTOP);
    lose_tail(&mut broker, "t", 1).produce("t", -1, &[b"first", b"second"]);
    member.signal(Signal::SIGCONT);
    assert_eq!(next_result(&member, lines), format!("failed {error}"));
    assert_eq!(next_result(&join(&broker), 0), "committed first");
}

#[test]
fn aiokafka_with_assign_can_restart_before_the_producers() {
    skip_unless_barnabas!();
    let (mut broker, ref mut client) = start("600000");
    client.produce("t", -1, &[b"kept"]);
    client.produce("t", -1, &[b"lost"]);
    let read = |broker: &Broker| {
        start_python_script(
            "aiokafka_commits.py",
            broker,
            &["t", "g", "assign", "commit"],
        )
    };
    read(&broker).wait_for_line(0, |it| it == "committed lost", LIMIT);
    let client = &mut lose_tail(&mut broker, "t", 1);
    let consumer = read(&broker);
    broker.process().wait_for_line(
        0,
        |it| it.contains("continues with the first new one"),
        LIMIT,
    );
    client.produce("t", -1, &[b"first"]);
    assert_eq!(
        consumer.wait_for_line(0, |it| it.starts_with("committed"), LIMIT),
        "committed first"
    );
}

#[test]
fn a_share_group_gets_the_records_that_replace_finished_ones() {
    skip_unless_barnabas!();
    let (mut broker, ref mut client) = start("600000");
    let partition = (client.topic_id_and_partition_count("t").0, 0);
    set_group_options(client, "g", &[EARLIEST]);
    Member::join(client, "g", &["t"]);
    let work_off = |broker: &Broker| {
        let mut session = Session::new(broker, "g", partition);
        let fetched = session.fetch_some();
        assert_eq!(session.close(&fetched.all(ACCEPT)), 0);
        Vec::from_iter(fetched.records.iter().map(|it| it.0))
    };
    client.produce("t", -1, &[b"kept"]);
    client.produce("t", -1, &[b"lost"]);
    assert_eq!(work_off(&broker), [0, 1]);
    lose_tail(&mut broker, "t", 1).produce("t", -1, &[b"new", b"new"]);
    assert_eq!(work_off(&broker), [1, 2]);
    broker.kill();
    broker.restart();
    Connection::open(&broker).produce("t", -1, &[b"last"]);
    assert_eq!(work_off(&broker), [3]);
}
