//! When a tiered log remembers that it may have lost its last records, and when it forgets that.

use std::path::Path;
use std::sync::Arc;

use super::config::LogConfig;
use super::dirs::{LoadOptions, LogDirs, LogHandle};
use super::layout::{self, SegmentFile};
use super::testkit::{NOW, append, batch, new_log, open_log_dirs, tiered};
use barnabas_base::TopicPartition;
use barnabas_os::disk::Disk;
use barnabas_os::disk_watch::DiskWatch;
use barnabas_os::random::TestRng;
use barnabas_os::sim_disk;
use barnabas_os::testkit::TempDir;

fn partition() -> TopicPartition {
    TopicPartition::new("t", 0)
}

/// Loads the log directories `a` and `b`, and adopts the future log of `t-0` if there is one.
fn start(root: &Path, config: &LogConfig) -> LogDirs {
    let config = Arc::new(config.clone());
    let dirs = open_log_dirs(&["a", "b"].map(|it| root.join(it)));
    let loaded = dirs.load(&LoadOptions {
        config_of: &|_| config.clone(),
        threads_per_dir: 1,
        now_ms: NOW,
        progress: &|_, _| (),
        log_counts: &|_| (),
    });
    for (found, dir) in loaded.futures {
        let copy = dirs.open_future(&found, &dir, config.clone(), NOW).unwrap();
        dirs.adopt_future(&partition(), &copy).unwrap();
    }
    assert!(loaded.failed.is_empty() && dirs.correct_checkpoints().is_empty());
    dirs
}

fn log_of(dirs: &LogDirs) -> LogHandle {
    dirs.log(&partition()).unwrap()
}

fn has_lost_tail(dirs: &LogDirs) -> bool {
    log_of(dirs).log.lock().may_have_lost_tail()
}

/// Leaves a log in `a` with two flushed segments of three records each.
fn create_log(root: &Path) {
    let dirs = start(root, &tiered());
    let created = dirs.create(new_log(&partition(), None), Some(dirs.dirs()[0].id()));
    let handle = created.unwrap();
    append(&mut handle.log.lock(), &batch(3, 10));
    handle.log.lock().roll(3, NOW).unwrap();
    append(&mut handle.log.lock(), &batch(3, 10));
    assert!(dirs.close(7).is_empty());
}

fn create_log_without_its_last_segment(root: &Path) {
    create_log(root);
    let last = layout::segment_file_path(&root.join("a/t-0"), 3, SegmentFile::Log);
    Disk.remove_file(&last).unwrap();
}

fn create_future_log_without_original(root: &Path) {
    create_log(root);
    let future = root.join("b/t-0.0123456789abcdef0123456789abcdef-future");
    Disk.rename(&root.join("a/t-0"), &future).unwrap();
}

#[test]
fn a_log_remembers_the_loss_of_flushed_records_until_it_has_grown() {
    let root = TempDir::in_memory();
    let file = root.path().join("a/t-0/.lost-from-3");
    create_log_without_its_last_segment(root.path());
    assert!(has_lost_tail(&start(root.path(), &tiered())));

    // The first start has corrected the checkpoint that showed the loss.
    let dirs = start(root.path(), &tiered());
    assert!(has_lost_tail(&dirs) && Disk.exists(&file));
    append(&mut log_of(&dirs).log.lock(), &batch(1, 10));
    assert!(!has_lost_tail(&dirs));
    drop(dirs);
    assert!(!has_lost_tail(&start(root.path(), &tiered())));
    assert!(!Disk.exists(&file));
}

#[test]
fn a_complete_log_and_an_untiered_one_have_no_lost_tail() {
    let complete = TempDir::in_memory();
    create_log(complete.path());
    assert!(!has_lost_tail(&start(complete.path(), &tiered())));

    let untiered = TempDir::in_memory();
    create_future_log_without_original(untiered.path());
    let dirs = start(untiered.path(), &LogConfig::default());
    assert!(!has_lost_tail(&dirs));
}

#[test]
fn a_lost_tail_moves_with_its_log() {
    let root = TempDir::in_memory();
    create_log_without_its_last_segment(root.path());
    let dirs = start(root.path(), &tiered());
    let original = log_of(&dirs);
    let future = dirs.create_future(new_log(&partition(), None), &dirs.dirs()[1]);
    let future = future.unwrap();
    let mut copy = future.log.lock();
    copy.set_config(Arc::new(tiered()));
    let copied = copy.copy_from(&original.reader, 1 << 20, NOW, &DiskWatch::new());
    copied.unwrap();
    drop(copy);
    let replaced = dirs.replace_with_future(&partition(), &mut original.log.lock());
    replaced.unwrap().unwrap();
    drop((dirs, original, future));

    let dirs = start(root.path(), &tiered());
    assert_eq!(log_of(&dirs).dir.path(), root.path().join("b"));
    assert!(has_lost_tail(&dirs));
}

#[test]
fn no_power_loss_during_a_start_hides_a_lost_tail() {
    sim_disk::run_seeds(3, |seed, _| {
        let mut rng = TestRng(seed);
        for create in [
            create_log_without_its_last_segment,
            create_future_log_without_original,
        ] {
            let [root, after] = [TempDir::in_memory(), TempDir::in_memory()];
            create(root.path());
            sim_disk::start_recording_in(root.path()).unwrap();
            drop(start(root.path(), &tiered()));
            let operations = sim_disk::stop_recording();
            for at in operations.initial_len()..=operations.len() {
                let crashed = operations.crash_before(at, &mut |bound| rng.next_below(bound));
                crashed.restore(root.path(), after.path()).unwrap();
                assert!(has_lost_tail(&start(after.path(), &tiered())), "at {at}");
            }
        }
    });
}
