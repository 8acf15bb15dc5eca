//! The procedures while three client libraries write and read. `protocol_tests::checked_load`
//! describes the load and what is checked afterwards.

use std::collections::BTreeMap;
use std::time::Duration;

use protocol_tests::checked_load::{CheckedLoad, TOPICS, check_replicas};
use protocol_tests::cluster::{Cluster, Roles};
use protocol_tests::machines::{Failure, Machines};
use protocol_tests::skip_unless_barnabas;
use protocol_tests::transactions::{
    TRANSACTION, TransactionVersion, TransactionalProducer, find_coordinator, read_committed,
    stable_offset,
};
use protocol_tests::wait::pause;

const OTHER_TOPICS: [&str; 3] = ["ledger", "__consumer_offsets", "__transaction_state"];

/// A committed offset, and a committed, an aborted and an open transaction, all from the single node.
struct Ledger(TransactionalProducer);

impl Ledger {
    fn begin(cluster: &Cluster) -> Self {
        cluster.create_topic("ledger", 1, 1, &[]);
        let client = &mut cluster.connect(1);
        let mut producer = TransactionalProducer::init(client, "clerk", TransactionVersion::V2);
        for (value, is_committed) in [("committed", true), ("aborted", false)] {
            producer.send(client, "ledger", 0, value);
            producer.end(client, is_committed);
        }
        producer.send(client, "ledger", 0, "open");
        // A crash of the only replica would lower offsets beyond its log.
        cluster.commit("idle", "ledger", 2);
        producer.send_offset(client, "clerks", "ledger", 4);
        Self(producer)
    }

    /// Commits the open transaction, and checks all that was written.
    fn finish(mut self, cluster: &Cluster) {
        assert_eq!(cluster.committed("idle", "ledger"), 2);
        let read = || {
            read_committed(
                &mut cluster.connect(cluster.leader("ledger", 0)),
                "ledger",
                0,
            )
        };
        assert!(read().is_blocked);
        assert_eq!(read().values, ["committed"]);
        let any = &mut cluster.connect(cluster.running_brokers()[0]);
        let coordinator = find_coordinator(any, TRANSACTION, "clerk");
        self.0.commit(&mut cluster.connect(coordinator));
        cluster.wait_until("the transaction ends", || !read().is_blocked);
        assert_eq!(read().values, ["committed", "open"]);
        let client = &mut cluster.connect(cluster.coordinator("clerks"));
        let offset = cluster.wait_for("the offset is stable", || {
            stable_offset(client, "clerks", "ledger")
        });
        assert_eq!(offset, 4);
    }
}

/// The number of replicas on each broker. Each partition must have three, all in sync.
#[track_caller]
fn replica_counts(cluster: &Cluster) -> BTreeMap<i32, usize> {
    let mut counts = BTreeMap::new();
    for topic in TOPICS.into_iter().chain(OTHER_TOPICS) {
        let states = cluster.wait_for_partitions(topic, |states| {
            states
                .iter()
                .all(|it| it.replicas.len() == 3 && it.isr.len() == 3)
        });
        for id in states.into_iter().flat_map(|it| it.replicas) {
            *counts.entry(id).or_default() += 1;
        }
    }
    counts
}

/// Starts the first of so many nodes, and its clients.
#[track_caller]
fn begin(count: usize) -> (Machines, CheckedLoad, Ledger) {
    let mut machines = Machines::with_single_node(count);
    // Each batch waits for a fetch, and the internal topics have a hundred partitions.
    machines.balance_flags = "--batch 100";
    let ledger = Ledger::begin(&machines.cluster);
    let load = CheckedLoad::start_with(&machines.cluster, 1, &[]);
    (machines, load, ledger)
}

/// Ends the load, checks that nothing is lost, and returns the errors that clients have got.
#[track_caller]
fn finish(cluster: &Cluster, load: CheckedLoad, ledger: Ledger) -> Vec<String> {
    load.wait_for_progress();
    assert!(
        replica_counts(cluster)
            .into_keys()
            .eq(cluster.running_brokers())
    );
    let errors = load.finish(cluster);
    ledger.finish(cluster);
    for topic in OTHER_TOPICS {
        check_replicas(cluster, topic);
    }
    errors
}

#[test]
fn one_node_becomes_three_then_five_then_three_others_without_an_error() {
    skip_unless_barnabas!();
    let (mut machines, load, ledger) = begin(6);
    machines.has_pauses = true;
    machines.open_single_node();
    load.wait_for_progress();
    // franz-go reports each closed port that it asks for a coordinator, as that of the only broker.
    let of_restart = load.errors();
    let is_closed_port =
        |it: &String| it.starts_with("franz-go: ") && it.contains("unable to dial");
    assert!(of_restart.iter().all(is_closed_port), "{of_restart:?}");
    println!("errors during the restart of the single node: {of_restart:?}");
    machines.grow_to_three();
    machines.assert_members(&[1, 2, 3], &[1, 2, 3]);
    load.wait_for_progress();

    machines.add_brokers(&[4, 5]);
    pause(Duration::from_secs(5));
    for id in [4, 5] {
        machines.restart_node(id, Roles::Both);
        machines.add_controller(id);
    }
    machines.assert_members(&[1, 2, 3, 4, 5], &[1, 2, 3, 4, 5]);
    // 110 partitions have 330 replicas.
    let counts = replica_counts(&machines.cluster);
    assert!(counts.values().all(|it| it.abs_diff(66) <= 3), "{counts:?}");
    load.wait_for_progress();

    machines.start_node(6, Roles::Both);
    machines.add_controller(6);
    // Node 1 is the bootstrap server of the clients.
    for id in [2, 3, 1] {
        machines.remove_controller(id);
        machines.remove_broker(id);
        // The metadata of the clients has the closed port for up to 3 s, and the next drain moves groups.
        if id != 1 {
            pause(Duration::from_secs(3));
        }
    }
    machines.assert_members(&[4, 5, 6], &[4, 5, 6]);
    load.wait_for_progress();
    assert_eq!(load.errors(), of_restart);
    let errors = finish(&machines.cluster, load, ledger);
    assert!(
        errors.iter().all(|it| of_restart.contains(it)),
        "{errors:?}"
    );
}

trait Kills {
    /// Runs a procedure in which a node is killed.
    fn with_kill(&mut self, kill: (&'static str, &[i32], i32), procedure: impl FnOnce(&mut Self));

    /// The active controller, and the other voters.
    fn leader_and_followers(&self) -> (i32, Vec<i32>);
}

impl Kills for Machines {
    #[track_caller]
    fn with_kill(
        &mut self,
        (during, frozen, killed): (&'static str, &[i32], i32),
        procedure: impl FnOnce(&mut Self),
    ) {
        self.failure = Some(Failure {
            during,
            frozen: frozen.to_vec(),
            killed,
        });
        procedure(self);
        assert!(self.failure.is_none(), "no command contains {during}");
    }

    fn leader_and_followers(&self) -> (i32, Vec<i32>) {
        let leader = self.cluster.active_controller();
        let followers = self.controllers.iter().copied().filter(|it| *it != leader);
        (leader, followers.collect())
    }
}

#[test]
fn a_node_that_is_killed_during_a_procedure_loses_nothing() {
    skip_unless_barnabas!();
    let (mut machines, load, ledger) = begin(5);

    // Growing: a new voter fails, then the leader, then the broker that has all replicas.
    machines.open_single_node();
    machines.start_node(2, Roles::Both);
    machines.with_kill(("add-controller", &[2], 2), |it| it.add_controller(2));
    machines.start_node(3, Roles::Both);
    let leader = machines.cluster.active_controller();
    machines.with_kill(("add-controller", &[3], leader), |it| it.add_controller(3));
    machines.with_kill(("--replication-factor", &[], 1), Machines::replicate_topics);
    machines.assert_members(&[1, 2, 3], &[1, 2, 3]);
    load.wait_for_acknowledgements();

    machines.with_kill(("--execute", &[], 4), |it| it.add_brokers(&[4]));

    // A voter with a new disk fails while it copies, and the leader while the former voter is removed.
    let (_, followers) = machines.leader_and_followers();
    let repaired = followers[0];
    machines.with_kill(("--under-replicated", &[repaired], repaired), |it| {
        it.replace_disk(repaired);
    });
    let (leader, mut followers) = machines.leader_and_followers();
    followers.retain(|it| *it != repaired);
    machines.with_kill(("remove-controller", &followers, leader), |it| {
        it.remove_controller(repaired);
    });
    machines.add_controller(repaired);
    machines.assert_members(&[1, 2, 3], &[1, 2, 3, 4]);
    load.wait_for_acknowledgements();

    // The active controller moves to a machine of its own, and fails during its own removal.
    let (leader, followers) = machines.leader_and_followers();
    machines.with_kill(("remove-controller", &followers, leader), |it| {
        it.move_controller(leader, 5);
    });
    let voters = [&followers[..], &[5]].concat();
    machines.with_kill(("--drain", &[], leader), |it| it.remove_broker(leader));

    // The gate of a restart waits for a node that has failed.
    machines.with_kill(("can-stop", &[4], 4), |it| it.upgrade(followers[0]));
    machines.assert_members(&voters, &[&followers[..], &[4]].concat());
    println!(
        "errors of consumers: {:?}",
        finish(&machines.cluster, load, ledger)
    );
}
