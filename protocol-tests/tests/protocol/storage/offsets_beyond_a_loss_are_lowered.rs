//! The offsets of groups after a crash that has cut the log of their topic.

use std::fs;
use std::path::PathBuf;

use kafka_protocol::messages::OffsetCommitRequest;
use protocol_tests::power::lose_tail;
use protocol_tests::share::{ACCEPT, EARLIEST, Member, QUICK_GROUPS, Session, set_group_options};
use protocol_tests::transactions::{GROUP, find_coordinator, stable_offset};
use protocol_tests::wait::wait_until;
use protocol_tests::wire::{Connection, commit_request, metadata};
use protocol_tests::{Broker, skip_unless_barnabas};

fn start() -> (Broker, Connection) {
    let own = [("transaction.state.log.num.partitions", "1")];
    let broker = Broker::start_with(&[QUICK_GROUPS, &own].concat());
    let mut client = Connection::open(&broker);
    client.create_topic_with_leaders("t", 1);
    (broker, client)
}

/// Writes one batch of this many records.
fn produce(client: &mut Connection, count: usize, value: &str) {
    client.produce("t", -1, &vec![value.as_bytes(); count]);
}

/// Commits without a membership and without a leader epoch.
#[track_caller]
fn commit(client: &mut Connection, group: &str, offset: i64) {
    send_commit(client, 8, &commit_request(group, "t", offset));
}

#[track_caller]
fn send_commit(client: &mut Connection, version: i16, request: &OffsetCommitRequest) {
    find_coordinator(client, GROUP, &request.group_id);
    // An answer shows that the group is loaded, so the commit needs no second attempt.
    stable_offset(client, &request.group_id, "t");
    let response = client.call(version, request);
    assert_eq!(response.topics[0].partitions[0].error_code, 0);
}

#[test]
fn only_a_commit_of_lost_records_is_lowered() {
    skip_unless_barnabas!();
    let (mut broker, ref mut client) = start();
    produce(client, 2, "kept");
    produce(client, 1, "lost");
    commit(client, "behind", 1);
    commit(client, "beyond", 3);
    // The record of a commit with a retention time has a version without tagged fields.
    let with_retention = commit_request("retained", "t", 3).with_retention_time_ms(3_600_000);
    send_commit(client, 2, &with_retention);

    let client = &mut lose_tail(&mut broker, "t", 1);
    commit(client, "late", 3);
    produce(client, 2, "new");
    commit(client, "new", 3);
    let with_retention = commit_request("new-retained", "t", 3).with_retention_time_ms(3_600_000);
    send_commit(client, 2, &with_retention);
    broker.stop();
    broker.restart();

    let client = &mut Connection::open(&broker);
    for (group, offset) in [
        ("behind", 1),
        ("beyond", 2),
        ("retained", 2),
        ("late", 2),
        ("new", 3),
        ("new-retained", 3),
    ] {
        assert_eq!(stable_offset(client, group, "t"), Some(offset), "{group}");
    }
}

#[test]
fn a_consumer_that_restarts_before_the_producers_can_commit_each_new_record() {
    skip_unless_barnabas!();
    let (mut broker, ref mut client) = start();
    produce(client, 10, "kept");
    produce(client, 5, "lost");
    commit(client, "g", 15);
    let client = &mut lose_tail(&mut broker, "t", 1);
    assert_eq!(stable_offset(client, "g", "t"), Some(10));
    for offset in 11..=18 {
        produce(client, 1, "new");
        commit(client, "g", offset);
        assert_eq!(stable_offset(client, "g", "t"), Some(offset));
    }
}

/// The files of shared memory that a running node has open.
fn shared_memory_files(broker: &Broker) -> Vec<PathBuf> {
    let descriptors = fs::read_dir(format!("/proc/{}/fd", broker.process().pid())).unwrap();
    let files = descriptors.filter_map(|it| fs::read_link(it.ok()?.path()).ok());
    let is_shared_memory = |path: &PathBuf| {
        let text = path.to_string_lossy();
        text.starts_with("/dev/shm/barnabas-shared-memory.")
    };
    files.filter(is_shared_memory).collect()
}

#[test]
fn a_kill_during_the_start_counts_as_no_loss() {
    skip_unless_barnabas!();
    let (mut broker, ref mut client) = start();
    produce(client, 5, "kept");
    commit(client, "g", 100);
    for _ in 0..10 {
        broker.stop();
        broker.launch();
        // The controller is about to elect the broker, which applies that a little later.
        broker.wait_for_log("next=Unfenced");
        broker.kill();
        broker.restart();
        let client = &mut Connection::open(&broker);
        assert_eq!(stable_offset(client, "g", "t"), Some(100));
    }
}

/// A reboot, or a new container, takes the proof that a kill has lost nothing.
fn kill_without_proof(broker: &mut Broker) -> Connection {
    let files = shared_memory_files(broker);
    broker.kill();
    fs::remove_file(&files[0]).unwrap();
    broker.restart();
    let mut client = Connection::open(broker);
    wait_until("the topic has a leader", || {
        client.call(12, &metadata("t")).topics[0].partitions[0]
            .leader_id
            .0
            >= 0
    });
    client
}

#[test]
fn a_kill_without_proof_refuses_no_commit() {
    skip_unless_barnabas!();
    let (mut broker, ref mut client) = start();
    produce(client, 5, "kept");
    commit(client, "inside", 5);
    commit(client, "beyond", 100);
    let client = &mut kill_without_proof(&mut broker);
    assert_eq!(stable_offset(client, "inside", "t"), Some(5));
    assert_eq!(stable_offset(client, "beyond", "t"), Some(5));
    commit(client, "beyond", 101);
    produce(client, 3, "new");
    for group in ["inside", "beyond"] {
        commit(client, group, 8);
        assert_eq!(stable_offset(client, group, "t"), Some(8), "{group}");
    }
}

#[test]
fn a_new_group_is_not_sent_back_to_an_old_crash() {
    skip_unless_barnabas!();
    let (mut broker, ref mut client) = start();
    produce(client, 20, "old");
    produce(&mut kill_without_proof(&mut broker), 30, "new");
    broker.stop();
    broker.restart();
    let client = &mut Connection::open(&broker);
    commit(client, "g", 51);
    assert_eq!(stable_offset(client, "g", "t"), Some(51));
}

#[test]
fn further_crashes_do_not_hide_a_loss_from_an_idle_group() {
    skip_unless_barnabas!();
    let (mut broker, ref mut client) = start();
    produce(client, 10, "kept");
    produce(client, 10, "lost");
    commit(client, "behind", 7);
    commit(client, "beyond", 20);
    produce(&mut lose_tail(&mut broker, "t", 1), 15, "new");
    for _ in 0..10 {
        let client = &mut kill_without_proof(&mut broker);
        assert_eq!(stable_offset(client, "behind", "t"), Some(7));
        assert_eq!(stable_offset(client, "beyond", "t"), Some(10));
    }
}

#[test]
fn a_share_group_gets_the_records_that_replace_finished_ones() {
    skip_unless_barnabas!();
    let (mut broker, ref mut client) = start();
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

#[cfg(feature = "later-tiers")]
mod second {
    use std::time::Duration;

    use nix::sys::signal::Signal;
    use protocol_tests::cluster::Cluster;
    use protocol_tests::process::RunningProgram;
    use protocol_tests::tools::{kcat, start_node_script, start_python_script};
    use protocol_tests::transactions::wait_for_state;
    use protocol_tests::wait::LIMIT;

    use super::*;

    #[test]
    fn a_consumer_that_starts_while_its_partition_is_offline_finds_the_loss() {
        skip_unless_barnabas!();
        let mut cluster = Cluster::start_combined(3, QUICK_GROUPS);
        for (topic, node) in [("__consumer_offsets", 1), ("t", 3)] {
            cluster.create_topic_on(topic, &[&[node]], &[("min.insync.replicas", "1")]);
        }
        produce(&mut cluster.connect(3), 10, "kept");
        produce(&mut cluster.connect(3), 5, "lost");
        commit(&mut cluster.connect(1), "g", 15);
        lose_tail(cluster.node_mut(3), "t", 1);
        cluster.write("t", &["new"; 8]);
        cluster.stop(3);

        let consumer = start_python_script("first_record.py", cluster.node(1), &[]);
        consumer.wait_for_line(0, |it| it == "has fetched the offset 15", LIMIT);
        cluster.restart(3);
        let first = consumer.wait_for_line(0, |it| it.starts_with("starts"), LIMIT);
        assert_eq!(first, "starts at 10");
    }

    /// Spring Kafka builds its commits without a leader epoch, and repeats them through an outage.
    #[test]
    fn the_late_commit_of_a_member_skips_no_new_record() {
        skip_unless_barnabas!();
        for protocol in ["classic", "consumer"] {
            // Only before the producers does the commit lie beyond the end of the log.
            for early_records in [0, 8] {
                let (mut broker, ref mut client) = start();
                produce(client, 10, "kept");
                produce(client, 5, "lost");
                let mut member = start_python_script("late_commit.py", &broker, &[protocol]);
                member.wait_for_line(0, |it| it == "has read 15 and committed 12", LIMIT);
                let client = &mut lose_tail(&mut broker, "t", 1);
                for _ in 0..early_records {
                    produce(client, 1, "new");
                }
                member.write_line("commit");
                assert!(member.wait_for_exit(LIMIT).success(), "{}", member.output());
                for _ in early_records..8 {
                    produce(client, 1, "new");
                }
                let read = kcat(&broker, &["-G", "g", "-e", "-q", "t"]);
                let read = String::from_utf8_lossy(&read);
                assert_eq!(read, "new\n".repeat(8), "{protocol}, {early_records}");
            }
        }
    }

    #[test]
    fn running_consumers_without_leader_epochs_read_the_new_records() {
        skip_unless_barnabas!();
        // With three, their position is out of range.
        for lost in [1, 3] {
            let (mut broker, ref mut client) = start();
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
    fn the_transaction_of_a_member_that_is_ahead_is_aborted() {
        skip_unless_barnabas!();
        let (mut broker, ref mut client) = start();
        produce(client, 1, "kept");
        produce(client, 1, "lost");
        let join = |broker: &Broker| {
            let arguments = ["t", "g", "subscribe", "transaction"];
            start_python_script("aiokafka_commits.py", broker, &arguments)
        };
        let next_result = |member: &RunningProgram, from| {
            let is_result =
                |line: &str| line.starts_with("committed") || line.starts_with("failed");
            member.wait_for_line(from, is_result, LIMIT)
        };
        let member = join(&broker);
        member.wait_for_line(0, |it| it == "committed lost", LIMIT);
        wait_for_state(client, "g", "CompleteCommit");
        let lines = member.line_count();
        member.signal(Signal::SIGSTOP);
        lose_tail(&mut broker, "t", 1).produce("t", -1, &[b"first", b"second"]);
        member.signal(Signal::SIGCONT);
        assert_eq!(next_result(&member, lines), "failed IllegalGenerationError");
        assert_eq!(next_result(&join(&broker), 0), "committed first");
    }

    #[test]
    fn aiokafka_with_assign_can_restart_before_the_producers() {
        skip_unless_barnabas!();
        let (mut broker, ref mut client) = start();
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
}
