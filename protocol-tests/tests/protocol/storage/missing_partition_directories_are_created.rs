//! Missing directories of partitions are created, and those of other topics are not used.

use std::fs;
use std::path::PathBuf;

use protocol_tests::log_dirs::names_in;
use protocol_tests::wire::Connection;
use protocol_tests::{Broker, skip_unless_barnabas};

const NOT_LEADER_OR_FOLLOWER: i16 = 6;

fn metadata_path(broker: &Broker, topic: &str) -> PathBuf {
    let partition = broker.log_dir().join(format!("{topic}-0"));
    partition.join("partition.metadata")
}

#[test]
fn creation_of_a_partition_directory_is_retried_after_an_error() {
    skip_unless_barnabas!();
    let broker = Broker::start();
    let mut connection = Connection::open(&broker);
    let in_the_way = broker.log_dir().join("blocked-0");
    fs::write(&in_the_way, "a file").unwrap();
    connection.create_topic("blocked", 1);
    connection.create_topic("free", 1);
    // NOT_LEADER_OR_FOLLOWER, which clients retry.
    let error = connection.try_produce("blocked", b"a record");
    assert_eq!(error, NOT_LEADER_OR_FOLLOWER);
    assert_eq!(connection.try_produce("free", b"a record"), 0);
    fs::remove_file(&in_the_way).unwrap();
    broker.wait_until("the log is created", || {
        connection.try_produce("blocked", b"a record") != NOT_LEADER_OR_FOLLOWER
    });
    assert_eq!(connection.end_offset("blocked", 0), 1);
}

#[test]
fn files_of_an_empty_log_lost_in_a_crash_are_recreated() {
    skip_unless_barnabas!();
    let mut broker = Broker::start();
    let mut connection = Connection::open(&broker);
    for topic in ["written", "emptied", "gone"] {
        connection.create_topic(topic, 1);
    }
    assert_eq!(connection.produce("written", -1, &[b"kept"]), 0);
    let ids = ["written", "emptied", "gone"].map(|topic| {
        let path = metadata_path(&broker, topic);
        (fs::read(&path).unwrap(), path)
    });
    broker.kill();
    // These files were not flushed, so they could be lost if the machine crashed.
    for file in ["partition.metadata", "leader-epoch-checkpoint"] {
        fs::write(broker.log_dir().join("emptied-0").join(file), "").unwrap();
    }
    fs::remove_dir_all(broker.log_dir().join("gone-0")).unwrap();
    broker.restart();
    let mut connection = Connection::open(&broker);
    for (topic, offset) in [("written", 1), ("emptied", 0), ("gone", 0)] {
        assert_eq!(connection.produce(topic, -1, &[b"next"]), offset, "{topic}");
    }
    for (id, path) in &ids {
        assert_eq!(&fs::read(path).unwrap(), id, "{}", path.display());
    }
    broker.kill();
    broker.restart();
    let mut connection = Connection::open(&broker);
    for (topic, end) in [("written", 2), ("emptied", 1), ("gone", 1)] {
        assert_eq!(connection.end_offset(topic, 0), end, "{topic}");
    }
}

#[test]
fn the_directory_of_another_topic_is_renamed_to_stray() {
    skip_unless_barnabas!();
    let mut broker = Broker::start();
    let mut connection = Connection::open(&broker);
    for topic in ["mine", "other"] {
        connection.create_topic(topic, 1);
        assert_eq!(connection.produce(topic, -1, &[b"a record"]), 0);
    }
    broker.kill();
    let mine = metadata_path(&broker, "mine");
    let other = metadata_path(&broker, "other");
    let own = fs::read(&mine).unwrap();
    fs::copy(other, &mine).unwrap();
    broker.restart();
    let mut connection = Connection::open(&broker);
    assert_eq!(connection.end_offset("mine", 0), 0);
    assert_eq!(connection.end_offset("other", 0), 1);
    assert_eq!(fs::read(&mine).unwrap(), own);
    let is_stray = |name: &String| name.starts_with("mine-0.") && name.ends_with("-stray");
    let names = names_in(&broker.log_dir());
    assert_eq!(names.iter().filter(|name| is_stray(name)).count(), 1);
}
