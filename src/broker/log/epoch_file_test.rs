//! The leader epochs of a log are right after any crash, although their file is written late.

use std::path::Path;

use super::checkpoint::{self, LEADER_EPOCHS};
use super::config::LogConfig;
use super::layout::{REMOTE_CACHE_DIR, RESERVE};
use super::log::Log;
use super::testkit::*;
use barnabas_base::LeaderEpoch;
use barnabas_os::disk::Disk;
use barnabas_os::random::TestRng;
use barnabas_os::sim_disk::{self, Failure};
use barnabas_os::testkit::TempDir;
use barnabas_protocol::records::batch::Batches;

fn stored(dir: &Path) -> Vec<(i32, i64)> {
    checkpoint::read_epochs(Disk, &dir.join(LEADER_EPOCHS)).unwrap()
}

/// Segments that are far from their end, whatever the timestamps of their batches are.
fn roomy() -> LogConfig {
    LogConfig {
        segment_ms: i64::MAX,
        segment_index_bytes: 1200,
        ..LogConfig::default()
    }
}

/// A log with one record in each of the epochs 0 and 4.
fn log_after_election(dir: &TempDir, config: LogConfig) -> Log {
    let mut log = open_crashed(dir.path(), config);
    append(&mut log, &batch(1, 10));
    log.append(&batch(1, 10), client_append(4)).unwrap();
    log
}

#[test]
fn a_new_epoch_costs_no_operation_besides_its_batches() {
    let dir = TempDir::new();
    let mut log = log_after_election(&dir, roomy());
    sim_disk::start_recording();
    log.start_leader_epoch(LeaderEpoch(5), 2).unwrap();
    assert!(log.appends_without_sync(|| NOW));
    log.append(&batch(1, 10), client_append(5)).unwrap();
    assert_eq!(sim_disk::stop_recording().len(), 1);
    drop(log);
    let mut log = open_crashed(dir.path(), roomy());
    assert_eq!(log.epochs.entries(), [(0, 0), (4, 1), (5, 2)]);
    assert_eq!(stored(dir.path()), [(0, 0)], "a recovery syncs nothing");
    log.close().unwrap();
    assert_eq!(stored(dir.path()), log.epochs.entries());
}

#[test]
fn a_flush_and_a_roll_store_the_epochs_that_have_records() {
    let steps: [fn(&mut Log); 2] = [
        |log| log.flush_now().unwrap(),
        |log| log.roll(2, NOW).unwrap(),
    ];
    for step in steps {
        let dir = TempDir::new();
        let mut log = log_after_election(&dir, roomy());
        log.start_leader_epoch(LeaderEpoch(5), 2).unwrap();
        step(&mut log);
        assert_eq!(stored(dir.path()), [(0, 0), (4, 1)]);
    }
}

#[test]
fn an_append_near_the_end_of_a_segment_waits_for_the_epochs() {
    let changes: [fn(&mut LogConfig); 3] = [
        |config| config.segment_bytes = 200,
        |config| config.segment_index_bytes = 120,
        |config| config.segment_ms = 1,
    ];
    for change in changes {
        let dir = TempDir::new();
        let mut config = roomy();
        let mut log = log_after_election(&dir, roomy());
        change(&mut config);
        log.set_config(config.into());
        assert!(!log.appends_without_sync(|| NOW + 1000));
    }
}

#[test]
fn an_epoch_below_a_stored_one_is_stored_before_its_batch() {
    let dir = TempDir::new();
    let mut log = log_after_election(&dir, roomy());
    log.start_leader_epoch(LeaderEpoch(9), 2).unwrap();
    log.store_epochs(log.epochs.clone()).unwrap();
    log.append(&batch(1, 10), client_append(6)).unwrap();
    assert_eq!(stored(dir.path()), [(0, 0), (4, 1), (6, 2)]);
}

#[test]
fn after_a_power_loss_each_epoch_starts_where_it_did() {
    sim_disk::run_seeds(20, |seed, _| {
        let dir = TempDir::in_memory();
        let after = TempDir::in_memory();
        let mut rng = TestRng(0x5eed_e90c + seed);
        sim_disk::start_recording_in(dir.path()).unwrap();
        let mut log = open_crashed(dir.path(), roomy());
        let mut epoch = 0;
        for _ in 0..30 {
            match rng.next_below(10) {
                0 => log.flush_now().unwrap(),
                1 => log.roll(log.log_end_offset(), NOW).unwrap(),
                2..5 => epoch += 1,
                _ => drop(log.append(&batch(1, 10), client_append(epoch)).unwrap()),
            }
            sim_disk::record_mark(log.recovery_point().try_into().unwrap());
        }
        let operations = sim_disk::stop_recording();
        for _ in 0..20 {
            let at = operations.len() - rng.next_below(operations.len() - operations.initial_len());
            let crashed = operations.crash_before(at, &mut |bound| rng.next_below(bound));
            crashed.restore(dir.path(), after.path()).unwrap();
            let point = crashed.mark.unwrap_or(0).try_into().unwrap();
            let left = reopen(after.path(), roomy(), false, point);
            let entries = left.epochs.entries();
            assert!(log.epochs.entries().starts_with(&entries), "{entries:?}");
            for bytes in read_batches(&left.reader()).values() {
                let header = Batches::new(bytes).next().unwrap().unwrap().header;
                let epoch = LeaderEpoch(header.partition_leader_epoch);
                assert_eq!(left.epochs.epoch_at(header.base_offset), Some(epoch));
            }
        }
    });
}

#[test]
fn a_recovery_replaces_a_damaged_file() {
    let dir = TempDir::new();
    let mut log = open_crashed(dir.path(), roomy());
    append(&mut log, &batch(1, 10));
    drop(log);
    write_file(&dir.path().join(LEADER_EPOCHS), &[0; 8]);
    let _log = open_crashed(dir.path(), roomy());
    assert_eq!(stored(dir.path()), [(0, 0)]);
}

#[test]
fn with_required_flushes_the_epoch_is_stored_before_its_batch() {
    let dir = TempDir::new();
    let config = LogConfig {
        flush_messages: 1,
        ..roomy()
    };
    let mut log = open_crashed(dir.path(), config);
    append(&mut log, &batch(1, 10));
    log.append(&batch(1, 10), client_append(2)).unwrap();
    assert_eq!(stored(dir.path()), [(0, 0), (2, 1)]);
}

#[test]
fn a_follower_on_a_full_disk_stores_its_epochs_if_it_may_use_the_reserve() {
    let source = TempDir::new();
    let fetched = read_batches(&log_after_election(&source, roomy()).reader());
    for uses_reserve in [false, true] {
        let root = TempDir::new();
        let [dir, cache] = ["t-0", REMOTE_CACHE_DIR].map(|name| root.path().join(name));
        Disk.create_dir_all(&dir).unwrap();
        Disk.create_dir_all(&cache).unwrap();
        barnabas_os::allocation::allocate(&cache.join(RESERVE), 64 << 10).unwrap();
        let config = LogConfig {
            flush_messages: 1,
            uses_reserve,
            ..roomy()
        };
        let mut log = open_crashed(&dir, config);
        append(&mut log, &batch(1, 10));
        log.flush_now().unwrap();
        // The replica has led in an epoch without records, which is not in the file yet.
        log.start_leader_epoch(LeaderEpoch(2), 1).unwrap();
        assert!(log.is_epoch_file_due(|| NOW));
        sim_disk::start_recording_in(root.path()).unwrap();
        sim_disk::fail_after(0, Failure::Full);
        let appended = log.append_as_follower(&fetched[&1].clone().into(), NOW);
        sim_disk::stop_recording();
        assert_eq!(appended.is_ok(), uses_reserve, "{appended:?}");
        assert_eq!(log.log_end_offset(), 1 + i64::from(uses_reserve));
    }
}
