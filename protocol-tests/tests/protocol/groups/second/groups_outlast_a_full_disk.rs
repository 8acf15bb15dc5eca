//! While the disk is full, commits fail with an error that clients retry, and nothing else happens to
//! their group: no rebalance, and no partition of `__consumer_offsets` is read again.
//!
//! The disk is full for 10 seconds, longer than the session of the members. By hand:
//! `FULL_DISK_SECONDS=300 scripts/test --test protocol groups_outlast_a_full_disk`.

use std::time::Duration;

use kafka_protocol::messages::OffsetCommitRequest;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use protocol_tests::log_dirs::SmallFileSystem;
use protocol_tests::process::RunningProgram;
use protocol_tests::tools::start_python_script;
use protocol_tests::wait::pause;
use protocol_tests::wire::{Connection, group_id, topic_name};
use protocol_tests::{Broker, skip_unless_barnabas};

const COORDINATOR_LOAD_IN_PROGRESS: i16 = 14;
const LOADED: &str = "loaded groups";
const MEMBERS: usize = 3;
const LIMIT: Duration = Duration::from_secs(60);

/// Commits an offset for a group without members and returns the error code.
fn commit(client: &mut Connection) -> i16 {
    let partition = OffsetCommitRequestPartition::default().with_committed_offset(1);
    let topic = OffsetCommitRequestTopic::default()
        .with_name(topic_name("t"))
        .with_partitions(vec![partition]);
    let request = OffsetCommitRequest::default()
        .with_group_id(group_id("other"))
        .with_topics(vec![topic]);
    client.call(8, &request).topics[0].partitions[0].error_code
}

/// The number of lines in which a member reports this event.
fn count(members: &RunningProgram, member: usize, event: &str) -> usize {
    let words = format!(" {member} {event}");
    let lines = members.lines();
    lines.iter().filter(|line| line.contains(&words)).count()
}

fn all_commit(broker: &Broker, members: &RunningProgram) {
    let committed = |member| count(members, member, "committed");
    let before: Vec<_> = (0..MEMBERS).map(committed).collect();
    broker.wait_until("all members commit", || {
        (0..MEMBERS).all(|member| committed(member) > before[member] + 1)
    });
}

#[test]
fn a_group_keeps_its_assignment_while_commits_are_refused() {
    // Apache Kafka takes the directory offline and stops.
    skip_unless_barnabas!();
    let seconds = std::env::var("FULL_DISK_SECONDS").map_or(10, |text| text.parse().unwrap());
    let mut broker = Broker::prepare(&[
        ("log.index.size.max.bytes", "4096"),
        ("offsets.topic.num.partitions", "1"),
    ]);
    let Some(disk) = SmallFileSystem::mount(&broker.log_dir(), "16m") else {
        return;
    };
    broker.restart();
    let mut client = Connection::open(&broker);
    client.create_topic_with_leaders("t", 3);
    let members = start_python_script("committing_members.py", &broker, &["t", "g"]);
    for member in 0..MEMBERS {
        let words = format!(" {member} assigned 1");
        members.wait_for_line(0, |line| line.ends_with(&words), LIMIT);
    }
    all_commit(&broker, &members);
    let rebalances = || -> usize {
        let events = (0..MEMBERS)
            .map(|member| count(&members, member, "assigned") + count(&members, member, "revoked"));
        events.sum()
    };
    let before = rebalances();

    disk.fill();
    // The last page of the log has room for some commits.
    broker.wait_until("commits are refused", || {
        commit(&mut client) == COORDINATOR_LOAD_IN_PROGRESS
    });
    for _ in 0..seconds {
        pause(Duration::from_secs(1));
        assert_eq!(commit(&mut client), COORDINATOR_LOAD_IN_PROGRESS);
    }
    disk.free();
    assert_eq!(commit(&mut client), 0);
    all_commit(&broker, &members);

    assert_eq!(rebalances(), before, "{}", members.last_output());
    broker.kill();
    assert_eq!(broker.output().matches(LOADED).count(), 0);
    // A restart does read the log, which shows that these are the words to look for.
    broker.restart();
    broker.wait_for_log(LOADED);
}
