//! Log directories with which a broker must not start: they belong to another broker, are in use, are
//! listed twice, or cannot be read.

use std::fs;
use std::path::Path;

use protocol_tests::log_dirs::{
    other_dir, prepare_with_two_log_dirs, start_with_two_log_dirs, utf8,
};
use protocol_tests::{Broker, BrokerKind, skip_unless_barnabas};

/// Starts a broker that must refuse to start, and returns its output.
#[track_caller]
fn expect_failed_start(broker: &mut Broker) -> String {
    broker.launch();
    let (exit, output) = broker.wait_for_exit();
    assert_eq!(exit.code(), Some(1), "{output}");
    output
}

fn set_meta_property(dir: &Path, key: &str, value: &str) {
    let path = dir.join("meta.properties");
    let text = fs::read_to_string(&path).unwrap();
    let line = |line: &str| match line.split_once('=') {
        Some((name, _)) if name == key => format!("{key}={value}\n"),
        _ => format!("{line}\n"),
    };
    fs::write(&path, text.lines().map(line).collect::<String>()).unwrap();
}

fn meta_property(dir: &Path, key: &str) -> String {
    let text = fs::read_to_string(dir.join("meta.properties")).unwrap();
    let mut lines = text.lines().filter_map(|line| line.split_once('='));
    let found = lines.find(|(name, _)| *name == key);
    found.expect("it is set").1.to_owned()
}

#[test]
fn log_directories_of_other_brokers_are_rejected_with_the_errors_of_kafka() {
    for (key, value) in [
        ("cluster.id", "QmFybmFiYXNGaXh0dXJlMQ"),
        ("node.id", "2"),
        ("directory.id", "same"),
    ] {
        let mut broker = start_with_two_log_dirs(&[]);
        broker.stop();
        let data = broker.log_dir();
        let other = other_dir(&broker);
        let own = meta_property(&data, key);
        let value = if value == "same" { &own } else { value };
        set_meta_property(&other, key, value);
        let printed = expect_failed_start(&mut broker);
        let data = utf8(&data);
        let other = utf8(&other);
        let file = format!("{other}/meta.properties");
        let words = match key {
            "cluster.id" => {
                format!("Invalid cluster.id in: {file}. Expected {own}, but read {value}")
            }
            "node.id" => format!("Stored node id 2 doesn't match previous node id 1 in {file}."),
            _ => format!("found. It was the ID of {data}, but also of {other}"),
        };
        assert!(printed.contains(&words), "{words}\n{printed}");
    }
}

#[test]
fn a_log_directory_in_use_or_listed_twice_is_rejected() {
    let broker = start_with_two_log_dirs(&[]);
    let mut second = Broker::prepare(&[]);
    if second.kind() == BrokerKind::ApacheKafka {
        second.write_properties();
    }
    let own = second.log_dir();
    second.restart();
    second.stop();
    let theirs = other_dir(&broker);
    let id = meta_property(&theirs, "cluster.id");
    set_meta_property(&own, "cluster.id", &id);
    second.set_option("log.dirs", &format!("{},{}", utf8(&own), utf8(&theirs)));
    let printed = expect_failed_start(&mut second);
    let words = format!(
        "Failed to acquire lock on file .lock in {}. A Kafka instance in another process or thread \
         is using this directory.",
        utf8(&theirs)
    );
    assert!(printed.contains(&words), "{printed}");
    let mut third = Broker::prepare(&[]);
    third.set_option("log.dirs", &format!("{0},{0}/.", utf8(&third.log_dir())));
    if third.kind() == BrokerKind::Barnabas {
        let printed = expect_failed_start(&mut third);
        assert!(
            printed.contains("Duplicate log directory found: "),
            "{printed}"
        );
    }
}

#[test]
fn a_broker_without_usable_log_directories_does_not_start() {
    skip_unless_barnabas!();
    let mut broker = prepare_with_two_log_dirs(&[]);
    for path in [broker.log_dir(), other_dir(&broker)] {
        fs::write(path, "no directory").unwrap();
    }
    let printed = expect_failed_start(&mut broker);
    let data = broker.log_dir();
    assert!(printed.contains("metadata log directory"), "{printed}");
    assert!(printed.contains(utf8(&data)), "{printed}");

    // An empty directory may be an unmounted disk, which must not become a new cluster.
    let mut broker = start_with_two_log_dirs(&[]);
    broker.stop();
    fs::remove_dir_all(broker.log_dir()).unwrap();
    fs::create_dir(broker.log_dir()).unwrap();
    let printed = expect_failed_start(&mut broker);
    assert!(
        printed.contains("No `meta.properties` found in"),
        "{printed}"
    );
    assert!(fs::read_dir(broker.log_dir()).unwrap().next().is_none());
}

#[test]
fn a_new_broker_can_start_after_a_failed_first_start() {
    // Apache Kafka requires a formatted log directory.
    skip_unless_barnabas!();
    let mut broker = prepare_with_two_log_dirs(&[]);
    let dirs = [other_dir(&broker), broker.log_dir()];
    broker.set_option("log.dirs", &dirs.each_ref().map(|dir| utf8(dir)).join(","));
    broker.set_option("metadata.log.dir", utf8(&broker.log_dir()));
    fs::write(broker.log_dir(), "no directory").unwrap();
    let printed = expect_failed_start(&mut broker);
    assert!(printed.contains("metadata log directory"), "{printed}");
    assert!(!other_dir(&broker).join("meta.properties").exists());
    fs::remove_file(broker.log_dir()).unwrap();
    broker.restart();
    assert!(other_dir(&broker).join("meta.properties").exists());
}

#[test]
fn a_separate_metadata_log_directory_is_locked_and_checked() {
    let metadata = |broker: &Broker| broker.directory().join("metadata");
    let mut broker = Broker::prepare(&[]);
    let path = metadata(&broker);
    broker.set_option("metadata.log.dir", utf8(&path));
    broker.restart();
    let mut second = Broker::prepare(&[]);
    second.set_option("metadata.log.dir", utf8(&path));
    if second.kind() == BrokerKind::Barnabas {
        let printed = expect_failed_start(&mut second);
        let words = format!(
            "Failed to acquire lock on file .lock in {}. A Kafka instance in another process or \
             thread is using this directory.",
            utf8(&path)
        );
        assert!(printed.contains(&words), "{printed}");
    }
    broker.stop();
    assert!(!path.join(".lock").exists());
    set_meta_property(&path, "node.id", "2");
    let printed = expect_failed_start(&mut broker);
    assert!(
        printed.contains("Stored node id 2 doesn't match"),
        "{printed}"
    );
    set_meta_property(&path, "node.id", "1");
    let own = meta_property(&broker.log_dir(), "directory.id");
    set_meta_property(&path, "directory.id", &own);
    let printed = expect_failed_start(&mut broker);
    assert!(printed.contains("Duplicate directory ID"), "{printed}");
}
