//! A store that is away, damaged or not that of the cluster, and the cache in front of it.

use std::fs::{self, File, FileTimes};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::UNIX_EPOCH;

use protocol_tests::broker::{binary, without_kafka_variables};
use protocol_tests::log_dirs::{files_below, paths_in, utf8};
use protocol_tests::metrics::MetricsEndpoint;
use protocol_tests::process::RunningProgram;
use protocol_tests::topics::{BROKER, SET, alter_options, create_topic, delete_topic};
use protocol_tests::wait::{LIMIT, wait_until};
use protocol_tests::wire::{Connection, fetch};
use protocol_tests::{Broker, skip, skip_unless_barnabas};

use super::numbered::{
    LITTLE_LOCAL, TIERED, assert_log, assert_readable, create, create_with_remote_part,
    set_options, size_of_segments, write,
};
use super::reads::{
    EARLIEST, EARLIEST_LOCAL, LATEST_TIERED, UNKNOWN_SERVER_ERROR, batches, fetch_error,
    fetch_once, fetch_some, offset_of, wait_for_offset,
};
use super::store::{Store, URL, first_local_segment, let_rounds_pass};

const SHORT_WAIT: (&str, &str) = ("remote.fetch.max.wait.ms", "20");
/// The log line that names the lost records.
const LOST_RECORDS: &str = "a remote segment cannot be read";

/// The ways in which an object can be lost. The last one keeps its size.
const DAMAGES: [fn(&Path); 4] = [
    |path| fs::remove_file(path).unwrap(),
    |path| edit(path, Vec::clear),
    |path| edit(path, |bytes| bytes.truncate(bytes.len() - 1)),
    |path| edit(path, |bytes| *bytes.iter_mut().nth_back(9).unwrap() ^= 1),
];

fn edit(path: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = fs::read(path).unwrap();
    change(&mut bytes);
    fs::write(path, bytes).unwrap();
}

#[track_caller]
fn assert_refused(node: &mut Broker, words: &str) {
    node.launch();
    let (status, output) = node.wait_for_exit();
    assert!(!status.success() && output.contains(words), "{output}");
}

/// Checks that fetches are empty, also after their download has failed.
#[track_caller]
fn assert_held_back(node: &Broker, offset: i64) {
    let mut client = Connection::open(node);
    for _ in 0..2 {
        let response = fetch_once(&mut client, &fetch("t", offset));
        assert_eq!((response.error_code, batches(&response).len()), (0, 0));
        let line = node.wait_for_log("records cannot be read from remote storage");
        assert!(line.contains("mount the directory"), "{line}");
    }
}

fn cache_of(node: &Broker) -> PathBuf {
    node.log_dir().join("remote-log-index-cache/records")
}

#[test]
fn an_outage_delays_remote_reads_and_uploads_and_nothing_else() {
    skip_unless_barnabas!();
    let store = Store::new();
    let mut node = store.start_node(&[SHORT_WAIT]);
    let mut client = Connection::open(&node);
    create_with_remote_part(&mut client);
    store.take_away();
    write(&mut client, 10..14);
    let line = node.wait_for_log("segments cannot be copied to remote storage");
    assert!(line.contains(&store.url), "{line}");
    assert_held_back(&node, 0);

    node.stop();
    node.restart();
    let line = node.wait_for_log("remote storage cannot be used yet");
    assert!(line.contains("mount the directory"), "{line}");
    let mut client = Connection::open(&node);
    assert_held_back(&node, 0);
    let_rounds_pass();
    assert_eq!(offset_of(&mut client, EARLIEST), 0);
    assert_eq!(offset_of(&mut client, EARLIEST_LOCAL), 9);
    assert_readable(&mut client, 9..14);

    store.bring_back();
    wait_for_offset(&mut client, EARLIEST_LOCAL, 13);
    assert_log(&mut client, 0..14);
    store.wait_for_segments(0..13);
}

#[test]
fn a_directory_that_is_unmounted_before_the_first_upload_is_not_claimed_again() {
    skip_unless_barnabas!();
    let store = Store::new();
    let node = store.start_node(&[]);
    store.take_away();
    fs::create_dir(store.path()).unwrap();
    let mut client = Connection::open(&node);
    create(&mut client, &[LITTLE_LOCAL]);
    write(&mut client, 0..4);
    wait_until("the node tries to upload", || {
        node.output().contains("mount the directory") || !paths_in(&store.path()).is_empty()
    });
    let_rounds_pass();
    assert_eq!(paths_in(&store.path()), [] as [PathBuf; 0]);

    store.bring_back();
    wait_for_offset(&mut client, EARLIEST_LOCAL, 3);
    assert_log(&mut client, 0..4);
}

#[test]
fn the_total_retention_applies_during_an_outage() {
    skip_unless_barnabas!();
    let store = Store::new();
    let node = store.start_node(&[]);
    let mut client = Connection::open(&node);
    create_with_remote_part(&mut client);
    store.take_away();
    write(&mut client, 10..14);
    // The second limit passes segments that were never copied.
    for (kept, start) in [(9, 5), (3, 11)] {
        set_options(&mut client, &[("retention.bytes", &size_of_segments(kept))]);
        wait_for_offset(&mut client, EARLIEST, start);
    }
    wait_until("the expired segments leave the disk", || {
        first_local_segment(&node.log_dir()) == Some(11)
    });
    node.wait_for_log("objects cannot be deleted from remote storage");
    store.bring_back();
    store.wait_for_segments(11..13);
    assert_log(&mut client, 11..14);
}

#[test]
fn a_damaged_object_gives_an_error_and_no_wrong_byte_until_it_is_restored() {
    skip_unless_barnabas!();
    let store = Store::new();
    let node = store.start_node(&[]);
    let mut client = Connection::open(&node);
    create_with_remote_part(&mut client);
    let mut originals = Vec::new();
    for (suffix, first) in [(".log", 0), (".indexes", 4)] {
        for (offset, damage) in (first..).zip(DAMAGES) {
            let path = store.object(offset, suffix);
            originals.push((fs::read(&path).unwrap(), path.clone()));
            damage(&path);
        }
    }
    for offset in 0..8 {
        let response = fetch_some(&mut client, &fetch("t", offset));
        let outcome = (response.error_code, batches(&response).len());
        assert_eq!(outcome, (UNKNOWN_SERVER_ERROR, 0), "at {offset}");
    }
    let line = node.wait_for_log("records cannot be read from remote storage");
    let name = originals[0].1.file_name().unwrap();
    assert!(line.contains(utf8(name.as_ref())), "{line}");
    let line = node.wait_for_log(LOST_RECORDS);
    assert!(line.contains("start=0 end=1"), "{line}");
    assert_readable(&mut client, 8..10);

    for (bytes, path) in originals {
        fs::write(path, bytes).unwrap();
    }
    wait_until("the restored objects are read", || {
        (0..8).all(|offset| fetch_error(&mut client, "t", offset) == 0)
    });
    assert_log(&mut client, 0..10);
}

#[test]
fn the_console_consumer_reports_a_lost_object_once_and_goes_on_when_it_is_back() {
    skip_unless_barnabas!();
    let store = Store::new();
    let mut node = Broker::prepare(&store.options(&[]));
    let metrics = MetricsEndpoint::enable(&mut node);
    node.restart();
    create_with_remote_part(&mut Connection::open(&node));
    let object = store.object(3, ".log");
    let original = fs::read(&object).unwrap();
    fs::remove_file(&object).unwrap();

    let mut command = Command::new(binary());
    command.args(["console-consumer", "--bootstrap-server", &node.bootstrap()]);
    command.args(["--topic", "t", "--partition", "0", "--offset", "earliest"]);
    command.args(["--max-messages", "10"]);
    let consumer = RunningProgram::start("the consumer", without_kafka_variables(&mut command));
    wait_until("three fetches have failed", || {
        let scrape = metrics.scrape();
        let failed = scrape.all(r#"{request="Fetch",error="UNKNOWN_SERVER_ERROR"}"#);
        failed.into_values().sum::<f64>() >= 3.0
    });
    fs::write(object, original).unwrap();
    assert!(consumer.wait_for_exit(LIMIT).success());
    let output = consumer.output();
    let warning = "Unknown server error while fetching offset 3 for topic-partition t-0";
    assert_eq!(output.matches(warning).count(), 1, "{output}");
}

#[test]
fn a_segment_that_changes_on_the_disk_after_its_check_is_not_copied() {
    skip_unless_barnabas!();
    let store = Store::new();
    let rate = "remote.log.manager.copy.max.bytes.per.second";
    let mut node = Broker::prepare(&store.options(&[(rate, "1")]));
    let metrics = MetricsEndpoint::enable(&mut node);
    node.restart();
    let mut client = Connection::open(&node);
    create(&mut client, &[]);
    write(&mut client, 0..3);
    // The first copy uses the rate up, so the second one waits between its check and its upload.
    let begun = "kafka_server_brokertopicmetrics_remotecopyrequests_total";
    metrics.wait_for(begun, 2.0);
    let path = node.log_dir().join("t-0/00000000000000000001.log");
    let segment = File::options().write(true).open(path).unwrap();
    let set_digit_of_value = |digit: &[u8]| segment.write_all_at(digit, 300).unwrap();
    set_digit_of_value(b"7");
    let unlimited = i64::MAX.to_string();
    let changes = [(rate, SET, Some(&*unlimited))];
    assert_eq!(alter_options(&mut client, (BROKER, ""), &changes), 0);
    wait_until("the upload ends", || {
        node.output().contains("the disk has returned other bytes") || store.segments() != [0]
    });
    assert_eq!(store.segments(), [0]);

    set_digit_of_value(b"0");
    set_options(&mut client, &[LITTLE_LOCAL]);
    wait_for_offset(&mut client, EARLIEST_LOCAL, 2);
    assert_log(&mut client, 0..3);
}

#[test]
fn another_store_of_the_same_cluster_does_not_move_the_log_start() {
    skip_unless_barnabas!();
    let store = Store::new();
    let mut node = store.start_node(&[]);
    let mut client = Connection::open(&node);
    // After this, the list has deleted copies of offsets that the log still has.
    create(&mut client, &[("remote.log.delete.on.disable", "true")]);
    write(&mut client, 0..10);
    wait_for_offset(&mut client, LATEST_TIERED, 8);
    set_options(&mut client, &[(TIERED.0, "false")]);
    store.wait_for_segments(0..0);
    set_options(&mut client, &[TIERED, LITTLE_LOCAL]);
    wait_for_offset(&mut client, EARLIEST_LOCAL, 9);
    node.stop();

    let other = Store::new();
    let owner = "barnabas/owner";
    let mut fields: serde_json::Value =
        serde_json::from_slice(&fs::read(store.path().join(owner)).unwrap()).unwrap();
    fields["store_id"] = "AnotherStoreId0000000A".into();
    fs::create_dir_all(other.path().join("barnabas")).unwrap();
    fs::write(other.path().join(owner), fields.to_string()).unwrap();
    node.set_option(URL, &other.url);
    node.restart();
    // The job that logs either has decided on the log start before.
    let outcomes = ["is not applied: no remote segment", "raised the log start"];
    let is_outcome = |line: &str| outcomes.iter().any(|it| line.contains(it));
    node.process().wait_for_line(0, is_outcome, LIMIT);
    assert_eq!(offset_of(&mut Connection::open(&node), EARLIEST), 0);

    node.stop();
    node.set_option(URL, &store.url);
    node.restart();
    assert_log(&mut Connection::open(&node), 0..10);
}

#[test]
fn an_object_that_is_lost_before_the_local_deletion_is_copied_again() {
    skip_unless_barnabas!();
    let store = Store::new();
    let mut node = store.start_node(&[]);
    let mut client = Connection::open(&node);
    create(&mut client, &[]);
    write(&mut client, 0..10);
    wait_for_offset(&mut client, LATEST_TIERED, 8);
    for (suffix, first) in [(".log", 0), (".indexes", 4)] {
        for (offset, damage) in (first..).zip(DAMAGES) {
            damage(&store.object(offset, suffix));
        }
    }
    set_options(&mut client, &[LITTLE_LOCAL]);
    wait_for_offset(&mut client, EARLIEST_LOCAL, 9);
    assert_log(&mut client, 0..10);
    // A start forgets which of two copies is damaged.
    node.stop();
    assert!(!node.output().contains(LOST_RECORDS), "{}", node.output());
    node.restart();
    assert_log(&mut Connection::open(&node), 0..10);
}

#[test]
fn the_cache_is_bounded_and_disposable_and_leaks_no_descriptor() {
    skip_unless_barnabas!();
    let store = Store::new();
    let limit = ("remote.log.index.file.cache.total.size.bytes", "1000000");
    let mut node = store.start_node(&[limit]);
    let mut client = Connection::open(&node);
    let segments = ("internal.segment.bytes", "400000");
    create_topic(&mut client, "t", &[segments, TIERED, LITTLE_LOCAL]);
    for number in 0..10 {
        client.produce("t", -1, &[&vec![number; 300_000]]);
    }
    let cache = cache_of(&node);
    let read = |client: &mut Connection, number: u8| {
        let response = fetch_some(client, &fetch("t", number.into()));
        assert_eq!(response.error_code, 0, "at {number}");
        let batch = &batches(&response)[0];
        assert!(batch[batch.len() - 300_001..][..300_000] == vec![number; 300_000]);
        let files = files_below(&cache);
        let sizes = files
            .iter()
            .filter_map(|it| Some(it.metadata().ok()?.len()));
        let bytes: u64 = sizes.sum();
        assert!(bytes <= 1_000_000, "{bytes} bytes in {files:?}");
    };
    wait_for_offset(&mut client, EARLIEST_LOCAL, 9);
    (0..9).for_each(|number| read(&mut client, number));
    fs::remove_dir_all(&cache).unwrap();
    (0..9).rev().for_each(|number| read(&mut client, number));

    assert!(!files_below(&cache).is_empty());
    node.kill();
    node.restart();
    wait_until("the cache is empty", || files_below(&cache).is_empty());
    let mut client = Connection::open(&node);
    (0..9).for_each(|number| read(&mut client, number));

    let descriptors = PathBuf::from(format!("/proc/{}/fd", node.process().pid()));
    let open_below = |directory: &Path| {
        let links = paths_in(&descriptors).into_iter();
        let files = links.filter_map(|it| fs::read_link(it).ok());
        files.filter(|it| it.starts_with(directory)).count()
    };
    wait_until("only cached files are open", || {
        open_below(&cache) <= files_below(&cache).len() && open_below(&store.path()) == 0
    });
    delete_topic(&mut client, "t");
    wait_until("the cache has no file of the topic", || {
        files_below(&cache).is_empty() && open_below(&cache) == 0
    });
}

#[test]
fn a_shortened_file_of_the_cache_is_downloaded_again() {
    skip_unless_barnabas!();
    let store = Store::new();
    let node = store.start_node(&[]);
    let mut client = Connection::open(&node);
    create_with_remote_part(&mut client);
    assert_log(&mut client, 0..10);
    for file in files_below(&cache_of(&node)) {
        edit(&file, Vec::clear);
    }
    assert_log(&mut client, 0..10);
}

#[test]
fn a_start_is_refused_with_the_store_of_another_cluster_or_with_none() {
    skip_unless_barnabas!();
    let store = Store::new();
    let mut node = store.start_node(&[]);
    create_with_remote_part(&mut Connection::open(&node));
    node.stop();

    let mut stranger = Broker::prepare(&store.options(&[]));
    stranger.set_env("CLUSTER_ID", "AnotherClusterId00000A");
    assert_refused(&mut stranger, "it belongs to the cluster");
    node.set_option(URL, "");
    assert_refused(&mut node, "this node has no remote.log.storage.url");

    node.set_option(URL, &store.url);
    node.restart();
    assert_log(&mut Connection::open(&node), 0..10);
}

#[test]
fn a_start_reads_no_object_of_a_segment() {
    skip_unless_barnabas!();
    let store = Store::new();
    let mut node = store.start_node(&[]);
    create_with_remote_part(&mut Connection::open(&node));
    node.kill();
    let objects = store.objects();
    for object in &objects {
        let never = FileTimes::new().set_accessed(UNIX_EPOCH);
        File::open(object).unwrap().set_times(never).unwrap();
    }
    let was_read = |it: &PathBuf| it.metadata().unwrap().accessed().unwrap() > UNIX_EPOCH;
    node.restart();
    let mut client = Connection::open(&node);
    assert_eq!(offset_of(&mut client, LATEST_TIERED), 8);
    let_rounds_pass();
    assert_eq!(store.objects(), objects);
    assert!(!objects.iter().any(was_read));
    assert_readable(&mut client, 0..1);
    if !objects.iter().any(was_read) {
        skip("the file system keeps no times of access");
    }
}
