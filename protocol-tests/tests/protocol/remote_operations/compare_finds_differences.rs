//! `barnabas tiered compare` reports what differs between the list and the store, and deletes only
//! what no topic needs.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;

use protocol_tests::broker::{binary, without_kafka_variables};
use protocol_tests::log_dirs::{segment_objects_below, utf8};
use protocol_tests::process::{Output, run};
use protocol_tests::topics::{delete_records, delete_topic};
use protocol_tests::wait::LIMIT;
use protocol_tests::wire::Connection;
use protocol_tests::{Broker, acls, skip_unless_barnabas};
use serde_json::{Value, json};

use super::{
    LIST, create_copied_topic, create_tiered_topic, size_of, start_with_store, store,
    write_segments,
};
use crate::tiered::settle_mark;

/// The id of no topic and of no segment. Like any id, it may contain hyphens.
const STRANGE_ID: &str = "AAAAAAAAAA-AAAAAAAAA-Q";
const DELETE: &str = "--delete-unlisted --execute";

fn compare(broker: &Broker, flags: &str) -> Output {
    let mut command = Command::new(binary());
    command.args([
        "tiered",
        "compare",
        "--bootstrap-server",
        &broker.bootstrap(),
        "--config",
    ]);
    command.arg(broker.directory().join("server.properties"));
    command.args(flags.split_whitespace());
    run(
        "tiered compare",
        without_kafka_variables(&mut command),
        b"",
        LIMIT,
    )
}

#[track_caller]
fn expect(output: &Output, code: i32, texts: &[&str]) {
    let all = output.all_text();
    let has_all = texts.iter().all(|it| all.contains(it));
    assert!(
        output.status.code() == Some(code) && has_all,
        "{}: {all}",
        output.status
    );
}

#[track_caller]
fn document(output: &Output) -> Value {
    serde_json::from_slice(&output.stdout).expect(&output.stderr)
}

fn key(broker: &Broker, object: &Path) -> String {
    utf8(object.strip_prefix(store(broker)).unwrap()).to_owned()
}

fn put(object: PathBuf) -> PathBuf {
    fs::create_dir_all(object.parent().unwrap()).unwrap();
    fs::write(&object, "leftover").unwrap();
    object
}

/// Adds an object of a topic that the cluster never had.
fn put_orphan(broker: &Broker, topic: &str) -> PathBuf {
    put(store(broker).join(format!("{topic}-{STRANGE_ID}/0/{:020}-{STRANGE_ID}.log", 0)))
}

#[test]
fn missing_and_damaged_objects_fail_and_unlisted_ones_do_not() {
    skip_unless_barnabas!();
    let broker = start_with_store(&[]);
    expect(&compare(&broker, ""), 0, &["has no segments."]);
    let logs = create_copied_topic(&broker, "my-orders", 4);
    let size = size_of(&logs[0]);
    let orphan = key(&broker, &put_orphan(&broker, "gone"));
    put(store(&broker).join("notes.txt"));
    let unlisted = format!("unlisted: {orphan} ");
    let other = "other: notes.txt ";
    expect(
        &compare(&broker, ""),
        0,
        &["No finished segment is missing", &unlisted, other],
    );

    let indexes = logs[2].with_extension("indexes");
    let manifest = logs[2].with_extension("manifest");
    fs::remove_file(&logs[0]).unwrap();
    fs::write(&logs[1], "short").unwrap();
    fs::write(&indexes, "").unwrap();
    fs::remove_file(&manifest).unwrap();
    let lines = [
        (&logs[0], "0 to 0) is missing".to_owned()),
        (&logs[1], format!("1 to 1) has 5 bytes instead of {size}")),
        (&indexes, "2 to 2) is empty".to_owned()),
        (&manifest, "2 to 2) is missing".to_owned()),
    ];
    let output = compare(&broker, "");
    for (object, end) in lines {
        let line = format!("damaged: {} (offsets {end}\n", key(&broker, object));
        expect(&output, 1, &[&line, ": 3 segments.\n"]);
    }

    let output = compare(&broker, "--json");
    expect(&output, 1, &[]);
    let topics = &document(&output)["topics"];
    let summary = |it: &Value| json!([it["name"], it["state"], it["segments"], it["bytes"]]);
    assert_eq!(summary(&topics[0]), json!(["gone", "unknown", 0, 0]));
    assert_eq!(
        summary(&topics[1]),
        json!(["my-orders", "exists", 4, 4 * size])
    );
    assert_eq!(topics[0]["unlisted"][0]["key"], orphan);
    assert_eq!(topics[1]["damaged"].as_array().unwrap().len(), 4);
}

#[test]
fn only_objects_that_no_topic_needs_are_deleted() {
    skip_unless_barnabas!();
    let broker = start_with_store(&[]);
    let logs = create_copied_topic(&broker, "t", 3);
    delete_records(&mut Connection::open(&broker), "t", 1);
    broker.wait_until("the list forgets the first segment", || {
        let topic = &document(&compare(&broker, "--json"))["topics"][0];
        topic["segments"] == 2 && topic["changing_segments"] == 0
    });
    // The list has never had these segments, and the other keys only resemble ours.
    let orphan = put_orphan(&broker, "gone");
    for kept in [
        logs[0].with_file_name(format!("{:020}-{STRANGE_ID}.log", 0)),
        logs[0].with_file_name(format!("{:020}-{STRANGE_ID}.log", 2)),
        orphan.with_extension("rsm-manifest"),
        orphan.with_file_name(format!("0-{STRANGE_ID}.log")),
        store(&broker)
            .join("other-cluster")
            .join(key(&broker, &orphan)),
    ] {
        put(kept);
    }
    let garbage = [put(logs[0].clone()), orphan, put_orphan(&broker, "t")];
    let mut files = segment_objects_below(&store(&broker));

    let output = compare(&broker, "--delete-unlisted");
    for object in &garbage {
        let line = format!("would delete: {}\n", key(&broker, object));
        expect(
            &output,
            0,
            &[&line, "delete 3 objects", ": 2 unlisted objects."],
        );
    }
    expect(&compare(&broker, "--execute"), 2, &["--delete-unlisted"]);
    assert_eq!(segment_objects_below(&store(&broker)), files);
    expect(&compare(&broker, DELETE), 0, &["Deleted 3 objects"]);
    files.retain(|it| !garbage.contains(it));
    assert_eq!(segment_objects_below(&store(&broker)), files);
    assert!(store(&broker).join("barnabas/owner").exists());
}

#[test]
fn nothing_is_deleted_without_the_owner_and_the_whole_list() {
    skip_unless_barnabas!();
    let mut broker = start_with_store(&[]);
    let orphan = put_orphan(&broker, "gone");
    expect(
        &compare(&broker, DELETE),
        1,
        &["has no topic __remote_log_metadata"],
    );
    create_copied_topic(&broker, "t", 1);

    let directory = store(&broker);
    settle_mark(&mut broker, &directory);
    let owner = directory.join("barnabas/owner");
    let content = fs::read_to_string(&owner).unwrap();
    let write_owner_with = |field: &str, value: &str| {
        let mut fields: Value = serde_json::from_str(&content).unwrap();
        fields[field] = value.into();
        fs::write(&owner, fields.to_string()).unwrap();
    };
    write_owner_with("cluster_id", "another");
    expect(
        &compare(&broker, DELETE),
        1,
        &["belongs to the cluster another"],
    );
    fs::remove_file(&owner).unwrap();
    expect(
        &compare(&broker, DELETE),
        1,
        &["lacks the object barnabas/owner"],
    );
    write_owner_with("store_id", STRANGE_ID);
    expect(&compare(&broker, ""), 1, &["was copied to another store"]);
    fs::write(&owner, content).unwrap();

    let absent = broker.directory().join("absent");
    let flag = format!(
        "--override remote.log.storage.url=file://{}",
        absent.display()
    );
    expect(
        &compare(&broker, &flag),
        1,
        &["the directory does not exist"],
    );
    expect(
        &compare(&broker, "--override remote.log.storage.url="),
        1,
        &["no remote store is configured"],
    );

    let mut client = Connection::open(&broker);
    client.produce(LIST, -1, &[b"no record"]);
    expect(&compare(&broker, "--json"), 0, &["cannot be decoded: 1"]);
    expect(
        &compare(&broker, DELETE),
        1,
        &["cannot be decoded: 1", "nothing is deleted"],
    );
    assert_eq!(delete_records(&mut client, LIST, -1).0, 17);
    assert!(orphan.exists() && !absent.exists());
    expect(
        &compare(&broker, &format!("{DELETE} --ignore-unknown-records")),
        0,
        &[],
    );
    assert!(!orphan.exists());
}

#[test]
fn a_topic_that_acls_hide_does_not_count_as_unknown() {
    skip_unless_barnabas!();
    let broker = start_with_store(&[acls::AUTHORIZER, acls::ALLOW_EVERYONE]);
    let log = create_copied_topic(&broker, "hidden", 1).remove(0);
    let unlisted = put(log.with_file_name(format!("{:020}-{STRANGE_ID}.log", 0)));
    acls::create(
        &mut Connection::open(&broker),
        [acls::acl("Deny All Topic hidden")],
    );
    expect(
        &compare(&broker, DELETE),
        1,
        &["the topic hidden cannot be described"],
    );
    assert!(unlisted.exists());
}

#[test]
fn listed_segments_of_a_topic_that_is_gone_are_named_and_kept() {
    skip_unless_barnabas!();
    let mut broker = start_with_store(&[]);
    create_copied_topic(&broker, "t", 2);
    let url = format!(
        "--override remote.log.storage.url=file://{}",
        store(&broker).display()
    );
    // The broker deletes nothing while it has another directory for its store.
    let empty = format!("file://{}", broker.directory().join("empty").display());
    broker.stop();
    broker.set_option("remote.log.storage.url", &empty);
    broker.restart();
    delete_topic(&mut Connection::open(&broker), "t");
    let output = compare(&broker, &format!("{url} {DELETE}"));
    expect(
        &output,
        0,
        &[
            "has no topic t with",
            "listed segments: 2\n",
            "There is nothing to delete.",
        ],
    );
    assert_eq!(segment_objects_below(&store(&broker)).len(), 2 * 3);
    assert!(store(&broker).join("barnabas/owner").exists());
}

#[test]
fn copies_and_deletions_that_go_on_raise_no_alarm() {
    skip_unless_barnabas!();
    let broker = start_with_store(&[("remote.log.manager.task.interval.ms", "1")]);
    create_tiered_topic(&broker, "t", &[("retention.bytes", "5000")]);
    let check = || {
        for _ in 0..15 {
            let output = compare(&broker, "");
            expect(&output, 0, &[]);
            assert!(!output.text().contains("unlisted:"), "{}", output.text());
        }
    };
    broker.wait_until("copies are deleted", || {
        write_segments(&broker, "t", 1);
        broker.output().contains("deleted segments from remote")
    });
    thread::scope(|scope| {
        let checks = scope.spawn(check);
        while !checks.is_finished() {
            write_segments(&broker, "t", 1);
        }
    });
}

#[test]
fn the_list_stays_as_it_is_while_a_topic_is_tiered() {
    skip_unless_barnabas!();
    let broker = start_with_store(&[]);
    create_copied_topic(&broker, "orders", 1);
    for (change, refusal) in [
        ("--delete", "Delete those topics"),
        ("--alter --partitions 99", "found by"),
    ] {
        let mut topics = Command::new(binary());
        topics.args([
            "topics",
            "--topic",
            LIST,
            "--bootstrap-server",
            &broker.bootstrap(),
        ]);
        let output = run("topics", topics.args(change.split(' ')), b"", LIMIT);
        assert!(output.all_text().contains(refusal), "{}", output.all_text());
    }
    let mut client = Connection::open(&broker);
    delete_topic(&mut client, "orders");
    delete_topic(&mut client, LIST);
}
