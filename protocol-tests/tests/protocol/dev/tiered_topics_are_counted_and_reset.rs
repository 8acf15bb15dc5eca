//! `barnabas dev` with a declared topic whose records are in a store.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use nix::sys::signal::Signal;
use protocol_tests::built_in_tools::run_built_in_tool;
use protocol_tests::dev::DevCluster;
use protocol_tests::log_dirs::{copy_dir, segment_objects_below, utf8};
use protocol_tests::skip_unless_barnabas;
use protocol_tests::topics::set_option;
use protocol_tests::transactions::TransactionVersion::V2;
use protocol_tests::transactions::TransactionalProducer;
use protocol_tests::wait::wait_until;
use serde_json::json;
use tempfile::TempDir;

/// A directory with the store and the declaration of the topic `t`.
struct Place(TempDir);

impl Place {
    fn new() -> Self {
        let place = Self(tempfile::tempdir().unwrap());
        let topics = "topics:\n  t: {config: {remote.storage.enable: true, local.retention.ms: 1}}";
        fs::write(place.0.path().join("resources.yaml"), topics).unwrap();
        place
    }

    fn store(&self) -> PathBuf {
        self.0.path().join("store")
    }

    fn store_option(&self) -> String {
        format!("remote.log.storage.url=file://{}", utf8(&self.store()))
    }

    fn has_owner(&self) -> bool {
        self.store().join("barnabas/owner").exists()
    }

    fn start(&self, variables: &[(&str, &str)]) -> DevCluster {
        DevCluster::start_command(self.command().envs(variables.iter().copied()))
    }

    fn start_in(&self, name: &str) -> DevCluster {
        let data = self.0.path().join(name);
        DevCluster::start_command(self.command().arg("--data-dir").arg(data))
    }

    /// Gives the cluster in `original` remote records, and copies it to `copy`.
    fn with_copy() -> Self {
        let place = Self::new();
        let dev = place.start_in("original");
        write_remote_records(&dev);
        assert!(dev.end_with(Signal::SIGTERM).success());
        copy_dir(
            &place.0.path().join("original"),
            &place.0.path().join("copy"),
        );
        place
    }

    fn take_over(&self, dev: &DevCluster) {
        let option = self.store_option();
        let address = format!("127.0.0.1:{}", dev.port(1));
        let arguments = [
            "take-over",
            "--execute",
            "--override",
            &option,
            "--bootstrap-server",
            &address,
        ];
        let output = run_built_in_tool("tiered", &arguments, b"");
        assert!(output.stdout.contains("This cluster owns"), "{output:?}");
    }

    fn command(&self) -> Command {
        let mut command = DevCluster::command(1);
        command.args(["--override", &self.store_option()]);
        command.args(["--override", "remote.log.manager.task.interval.ms=50"]);
        command
            .arg("--resources")
            .arg(self.0.path().join("resources.yaml"));
        command
    }
}

/// Writes three records, and waits until they are only in the store.
fn write_remote_records(dev: &DevCluster) {
    let mut client = dev.connect(1);
    let end = client.produce("t", -1, &[b"0", b"1", b"2"]) + 3;
    wait_until("the records have left the disk", || {
        client.local_start_offset("t") == end
    });
}

#[track_caller]
fn expect_refused_reset(dev: &DevCluster) {
    let end = dev.connect(1).end_offset("t", 0);
    dev.call("POST", "/reset", "{}")
        .expect_error(409, "shared_store");
    assert_eq!(dev.connect(1).end_offset("t", 0), end);
}

#[test]
fn waits_count_remote_and_local_records_without_aborted_ones() {
    skip_unless_barnabas!();
    let place = Place::new();
    let dev = place.start(&[]);
    let mut client = dev.connect(1);
    let mut producer = TransactionalProducer::init(&mut client, "x", V2);
    for commits in [true, false] {
        producer.send(&mut client, "t", 0, "at 0 and 2");
        producer.end(&mut client, commits);
    }
    wait_until("the markers are written", || client.end_offset("t", 0) == 4);
    write_remote_records(&dev);
    set_option(&mut client, "t", "local.retention.ms", "3600000");
    client.produce("t", -1, &[b"local"]);

    dev.post("/wait", json!({"for": "records", "topic": "t", "count": 5}));
    dev.commit("g", "t", 5);
    for (mut condition, key, count) in [
        (
            json!({"for": "records", "topic": "t", "count": 6}),
            "records",
            5,
        ),
        (
            json!({"for": "consumed", "group": "g", "topics": ["t"]}),
            "lag",
            3,
        ),
    ] {
        condition["timeout_ms"] = 0.into();
        // On a busy machine, a check may run out of time.
        wait_until(key, || {
            dev.call("POST", "/wait", &condition).body[key] == count
        });
    }
}

#[test]
fn a_reset_and_the_exit_delete_only_the_own_objects() {
    skip_unless_barnabas!();
    let place = Place::new();
    let foreign = ["log", "manifest"].map(|it| place.store().join(format!("t-other/0/0.{it}")));
    fs::create_dir_all(foreign[0].parent().unwrap()).unwrap();
    for file in &foreign {
        fs::write(file, r#"{"cluster_id": "other"}"#).unwrap();
    }
    let dev = place.start(&[]);
    write_remote_records(&dev);
    assert_eq!(segment_objects_below(&place.store()).len(), 2 + 3);
    dev.post("/reset", "{}");
    assert_eq!(segment_objects_below(&place.store()).len(), 2);
    assert!(place.has_owner());

    write_remote_records(&dev);
    assert!(dev.end_with(Signal::SIGTERM).success());
    assert_eq!(segment_objects_below(&place.store()), foreign);
    assert!(!place.has_owner());
}

#[test]
fn the_objects_of_a_given_cluster_id_stay() {
    skip_unless_barnabas!();
    let place = Place::new();
    for run in 1..=2 {
        let dev = place.start(&[("CLUSTER_ID", "q1Sh-9_ISia_zwGINzRvyQ")]);
        write_remote_records(&dev);
        dev.post("/reset", "{}");
        write_remote_records(&dev);
        assert!(dev.end_with(Signal::SIGTERM).success());
        assert_eq!(segment_objects_below(&place.store()).len(), run * 6);
        assert!(place.has_owner());
    }
}

#[test]
fn a_reset_changes_nothing_while_the_store_fails() {
    skip_unless_barnabas!();
    let place = Place::new();
    let dev = place.start(&[]);
    write_remote_records(&dev);
    dev.post("/nodes/1/stop", "{}");
    let owner = place.store().join("barnabas/owner");
    let intact = fs::read(&owner).unwrap();
    fs::write(&owner, "{").unwrap();
    dev.call("POST", "/reset", "{}")
        .expect_error(500, "storage_error");
    fs::write(&owner, intact).unwrap();
    dev.post("/nodes/1/start", "{}");
    assert_eq!(dev.connect(1).end_offset("t", 0), 3);
    dev.post("/reset", "{}");
    assert_eq!(segment_objects_below(&place.store()).len(), 0);
    write_remote_records(&dev);
}

#[test]
fn a_moved_store_prevents_a_reset_and_a_deleted_one_does_not() {
    skip_unless_barnabas!();
    let place = Place::new();
    let dev = place.start(&[]);
    let away = place.0.path().join("away");
    write_remote_records(&dev);
    dev.post("/nodes/1/stop", "{}");
    fs::rename(place.store(), &away).unwrap();
    dev.call("POST", "/reset", "{}")
        .expect_error(500, "storage_error");
    fs::rename(&away, place.store()).unwrap();
    dev.post("/reset", "{}");
    write_remote_records(&dev);

    dev.post("/nodes/1/stop", "{}");
    fs::remove_dir_all(place.store()).unwrap();
    dev.post("/reset", "{}");
    write_remote_records(&dev);
}

#[test]
fn a_cluster_with_a_given_id_is_not_reset_while_it_is_behind_its_store() {
    skip_unless_barnabas!();
    let place = Place::new();
    let id = [("CLUSTER_ID", "q1Sh-9_ISia_zwGINzRvyQ")];
    let mut with_data = place.command();
    with_data
        .envs(id)
        .arg("--data-dir")
        .arg(place.0.path().join("data"));
    let first = DevCluster::start_command(&mut with_data);
    write_remote_records(&first);
    assert!(first.end_with(Signal::SIGTERM).success());

    let dev = place.start(&id);
    expect_refused_reset(&dev);
    place.take_over(&dev);
    dev.post("/reset", "{}");
    write_remote_records(&dev);
}

#[test]
fn a_cluster_without_tiered_topics_is_reset_while_the_store_fails() {
    skip_unless_barnabas!();
    let place = Place::new();
    let dev = DevCluster::start_with(1, &["--override", &place.store_option()]);
    fs::write(place.store().join("barnabas/owner"), "{").unwrap();
    dev.post("/reset", "{}");
}

#[test]
fn copied_data_is_reset_only_after_a_take_over() {
    skip_unless_barnabas!();
    let place = Place::with_copy();
    let copy = place.start_in("copy");
    expect_refused_reset(&copy);
    write_remote_records(&copy);
    expect_refused_reset(&copy);
    assert_eq!(segment_objects_below(&place.store()).len(), 6);
    place.take_over(&copy);
    copy.post("/reset", "{}");
    assert_eq!(segment_objects_below(&place.store()).len(), 0);
    write_remote_records(&copy);
}

#[test]
fn only_the_original_of_a_copy_that_is_behind_empties_the_store() {
    skip_unless_barnabas!();
    let place = Place::with_copy();
    let original = place.start_in("original");
    write_remote_records(&original);
    for _ in 0..2 {
        let copy = place.start_in("copy");
        expect_refused_reset(&copy);
        assert_eq!(segment_objects_below(&place.store()).len(), 6);
        assert!(copy.end_with(Signal::SIGTERM).success());
    }
    for _ in 0..2 {
        original.post("/reset", "{}");
        assert_eq!(segment_objects_below(&place.store()).len(), 0);
        write_remote_records(&original);
    }
}
