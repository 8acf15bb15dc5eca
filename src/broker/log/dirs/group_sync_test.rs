//! Logs that share the syncs of their file system lose as little as logs that sync their own files.

use std::path::Path;
use std::sync::Arc;

use crate::config::LogConfig;
use crate::dirs::{LoadOptions, LogDirs, LogHandle};
use crate::fault::Fault;
use crate::testkit::*;
use barnabas_base::{LeaderEpoch, TopicId, TopicPartition, Uuid};
use barnabas_os::disk::Disk;
use barnabas_os::random::TestRng;
use barnabas_os::sim_disk::{self, Failure};
use barnabas_os::testkit::TempDir;

const TOPIC: Option<TopicId> = Some(TopicId(Uuid::ONE));
const LOGS: usize = 3;
/// The mark after which the logs are closed.
const CLOSED: usize = 1;

/// Starts a recording, and creates empty logs of which the first is led.
fn create(root: &Path) -> (LogDirs, Vec<LogHandle>) {
    sim_disk::start_recording_in(root).unwrap();
    let dirs = open_log_dirs(&[root.to_owned()]);
    let config = Arc::new(LogConfig {
        segment_ms: i64::MAX,
        segment_index_bytes: 1200,
        ..LogConfig::default()
    });
    let create = |index| {
        let name = TopicPartition::new("t", index);
        let handle = dirs.create(new_log(&name, TOPIC), None).unwrap();
        handle.log.lock().set_config(config.clone());
        handle
    };
    let logs: Vec<_> = (0..).take(LOGS).map(create).collect();
    elect(&logs[0], 0);
    (dirs, logs)
}

fn elect(handle: &LogHandle, epoch: i32) {
    let mut log = handle.log.lock();
    log.start_leader_epoch(LeaderEpoch(epoch), 0).unwrap();
}

fn prepared(logs: &[LogHandle]) -> Vec<bool> {
    let is_prepared = |it: &LogHandle| it.log.lock().is_prepared();
    logs.iter().map(is_prepared).collect()
}

/// Appends a record in epoch 0 and one in epoch 2 to each log.
fn fill(logs: &[LogHandle]) {
    for (sequence, epoch) in [(0, 0), (1, 2)] {
        for handle in logs {
            let records = producer_batch(7).sequence(sequence).records(1);
            let mut log = handle.log.lock();
            log.append(&records, client_append(epoch)).unwrap();
        }
    }
}

/// Ends the recording, and checks what a power loss at each of its operations may leave.
fn check_power_losses(root: &Path, rng: &mut TestRng) {
    let operations = sim_disk::stop_recording();
    let after = TempDir::in_memory();
    for at in operations.initial_len()..=operations.len() {
        let crashed = operations.crash_before(at, &mut |bound| rng.next_below(bound));
        crashed.restore(root, after.path()).unwrap();
        sim_disk::start_recording();
        let dirs = open_log_dirs(&[after.path().to_owned()]);
        let loaded = dirs.load(&LoadOptions {
            config_of: &|_| Arc::default(),
            threads_per_dir: 1,
            // The producers have not expired at the time of their batches.
            now_ms: 1000,
            progress: &|_, _| (),
            log_counts: &|_| (),
        });
        sim_disk::stop_recording();
        let story = operations.describe_operations(at, 12);
        assert!(loaded.failed.is_empty(), "{loaded:?}\n{story}");
        assert!(dirs.damaged.read().is_empty(), "{story}");
        let is_clean = dirs.dirs()[0].clean_broker_epoch().is_some();
        assert!(is_clean || crashed.mark != Some(CLOSED), "{story}");
        assert!(!is_clean || dirs.logs().len() == LOGS, "{story}");
        for (_, handle) in dirs.logs() {
            let log = handle.log.lock();
            let end = usize::try_from(log.log_end_offset()).unwrap();
            assert!(end == 0 || handle.topic_id == TOPIC, "{story}");
            assert_eq!(log.epochs.entries(), [(0, 0), (2, 1)][..end], "{story}");
            assert_eq!(log.has_producers(), end > 0, "{story}");
            // A log counts as modified if its indexes or its snapshot are missing.
            assert!(!is_clean || (end == 2 && !log.is_modified), "{story}");
        }
    }
}

#[test]
fn new_logs_share_one_sync_and_append_without_any() {
    let dir = TempDir::in_memory();
    let (dirs, logs) = create(dir.path());
    assert_eq!(prepared(&logs), [false; LOGS]);
    dirs.sync_new_logs();
    assert_eq!(prepared(&logs), [true; LOGS]);
    sim_disk::start_recording();
    fill(&logs);
    assert_eq!(sim_disk::stop_recording().len(), 2 * LOGS);
}

#[test]
fn a_sync_does_not_count_for_a_log_that_changed_meanwhile() {
    let dir = TempDir::in_memory();
    let (_dirs, logs) = create(dir.path());
    let file_system = logs[0].dir.group_sync.file_system_for(LOGS).unwrap();
    for handle in &logs {
        assert!(handle.log.lock().begin_dir_sync(&file_system));
    }
    elect(&logs[1], 1);
    logs.iter().for_each(|it| it.log.lock().finish_dir_sync());
    assert_eq!(prepared(&logs), [true, false, true]);
    sim_disk::stop_recording();
}

#[test]
fn after_a_failed_sync_of_the_file_system_no_later_one_counts() {
    let dir = TempDir::in_memory();
    let (dirs, mut logs) = create(dir.path());
    let file_system = logs[0].dir.group_sync.file_system_for(LOGS).unwrap();
    sim_disk::fail_after(0, Failure::Broken);
    dirs.sync_new_logs();
    assert!(file_system.sync().is_err());
    for index in 0..2 {
        let name = TopicPartition::new("u", index);
        logs.push(dirs.create(new_log(&name, TOPIC), None).unwrap());
    }
    dirs.sync_new_logs();
    assert!(!prepared(&logs).contains(&true));
    assert!(!dirs.has_offline(), "the error may concern another process");
    sim_disk::stop_recording();
}

#[test]
fn a_failed_log_directory_does_not_keep_its_file_system_busy() {
    let dir = TempDir::in_memory();
    let (dirs, logs) = create(dir.path());
    let failed = &logs[0].dir;
    let descriptor = Arc::downgrade(&failed.group_sync.file_system_for(LOGS).unwrap());
    let path = dir.path().to_owned();
    dirs.take_dir_offline(failed, Fault::Locked { path });
    sim_disk::stop_recording();
    assert!(descriptor.upgrade().is_none());
}

#[test]
fn a_power_loss_between_creation_and_stop_leaves_sound_logs() {
    sim_disk::run_seeds(6, |seed, _| {
        let dir = TempDir::in_memory();
        let (dirs, logs) = create(dir.path());
        dirs.sync_new_logs();
        fill(&logs);
        assert!(dirs.close(1).is_empty());
        sim_disk::record_mark(CLOSED);
        check_power_losses(dir.path(), &mut TestRng(0x5eed_5c00 + seed));
    });
}

#[test]
fn a_stop_is_clean_only_with_all_records_whichever_operation_fails() {
    let mut clean_stops = 0;
    for count in 0..45 {
        let dir = TempDir::in_memory();
        let (dirs, logs) = create(dir.path());
        dirs.sync_new_logs();
        fill(&logs);
        sim_disk::fail_after(count, Failure::Broken);
        if dirs.close(1).is_empty() {
            clean_stops += 1;
            sim_disk::record_mark(CLOSED);
            check_power_losses(dir.path(), &mut TestRng(0x5eed_5c80 + count as u64));
        } else {
            sim_disk::stop_recording();
        }
    }
    assert!(
        clean_stops > 0,
        "a failed sync of the file system is no fault"
    );
}

#[test]
fn empty_logs_have_their_topic_id_after_a_stop_and_a_power_loss() {
    let dir = TempDir::in_memory();
    let after = TempDir::in_memory();
    let mut rng = TestRng(1);
    let (dirs, _logs) = create(dir.path());
    assert!(dirs.close(1).is_empty());
    let operations = sim_disk::stop_recording();
    for _ in 0..20 {
        let crashed = operations.crash_before(operations.len(), &mut |it| rng.next_below(it));
        crashed.restore(dir.path(), after.path()).unwrap();
        for index in 0..LOGS {
            let path = format!("t-{index}/partition.metadata");
            let content = |root: &TempDir| Disk.read(&root.path().join(&path)).unwrap();
            assert_eq!(content(&after), content(&dir));
        }
    }
}
