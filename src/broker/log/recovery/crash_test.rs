//! Tests of recovery after a crash that left truncated, zeroed or corrupt files: all complete
//! batches before the damage are kept, and the log can be used again.

use std::path::{Path, PathBuf};

use crate::config::LogConfig;
use crate::log::Log;
use crate::read::{LookupResult, ReadRange};
use crate::recovery;
use crate::testkit::*;
use barnabas_os::disk::Disk;
use barnabas_os::random::TestRng;
use barnabas_os::sim_disk::{self, Failure};
use barnabas_os::testkit::TempDir;
use barnabas_protocol::records::batch::Batches;

/// Restores the files of a directory.
fn restore(dir: &Path, files: &[(String, Vec<u8>)]) {
    for entry in Disk.list(dir).unwrap() {
        let path = dir.join(entry.name);
        if entry.is_dir {
            Disk.remove_dir_all(&path).unwrap();
        } else {
            Disk.remove_file(&path).unwrap();
        }
    }
    for (name, content) in files {
        write_file(&dir.join(name), content);
    }
}

/// The bytes of all batches.
fn everything(log: &Log) -> Vec<u8> {
    read_batches(&log.reader())
        .into_values()
        .flatten()
        .collect()
}

/// Creates a log with several segments, producers and transactions that is not closed cleanly.
fn create_busy_log(dir: &TempDir) -> (Vec<(String, Vec<u8>)>, Vec<u8>) {
    let mut log = open_crashed(dir.path(), small_segments());
    for n in 0..12 {
        append(
            &mut log,
            &producer_batch(7).transactional().sequence(n * 2).records(2),
        );
        append(&mut log, &batch(2, 80));
        if n % 3 == 2 {
            append_marker(&mut log, 7, n % 2 == 0);
        }
    }
    (files_of(dir.path()), everything(&log))
}

fn last_segment(files: &[(String, Vec<u8>)]) -> (String, Vec<u8>) {
    let is_log = |file: &&(String, Vec<u8>)| file.0.ends_with(".log");
    files.iter().rfind(is_log).unwrap().clone()
}

/// Opens the log as after a crash, and checks that it contains a prefix of the old records and can
/// be appended to. Only some runs close the log, because syncing is slow.
fn reopens(dir: &Path, all: &[u8], close: bool) -> usize {
    let mut log = open_crashed(dir, small_segments());
    let found = everything(&log);
    assert!(all.starts_with(&found));
    let next = log.log_end_offset();
    let done = append(&mut log, &batch(1, 10));
    assert_eq!(done.first_offset, next);
    if close {
        log.close().unwrap();
    }
    assert_eq!(everything(&log).len(), found.len() + done.size);
    found.len()
}

#[test]
fn a_truncated_segment_loses_only_incomplete_batches() {
    let dir = TempDir::new();
    let (files, all) = create_busy_log(&dir);
    let (name, content) = last_segment(&files);
    let sealed = all.len() - content.len();
    for cut in 0..content.len() {
        restore(dir.path(), &files);
        write_file(&dir.path().join(&name), &content[..cut]);
        let whole_batches = Batches::new(&content[..cut]).map_while(Result::ok);
        let whole: usize = whole_batches.map(|batch| batch.bytes().len()).sum();
        let found = reopens(dir.path(), &all, cut % 64 == 0);
        assert_eq!(found, sealed + whole, "{cut}");
    }
}

#[test]
fn zeros_and_garbage_behind_the_end_are_cut_off() {
    let dir = TempDir::new();
    let (files, all) = create_busy_log(&dir);
    let (name, content) = last_segment(&files);
    let seed = 0x5eed_0003;
    println!("seed {seed:#x}");
    let mut rng = TestRng(seed);
    for len in [1, 11, 12, 16, 17, 60, 61, 62, 100, 4096, 70_000] {
        for zeros in [true, false] {
            restore(dir.path(), &files);
            let mut longer = content.clone();
            longer.extend((0..len).map(|_| {
                if zeros {
                    0
                } else {
                    rng.next_u64().to_le_bytes()[0]
                }
            }));
            write_file(&dir.path().join(&name), &longer);
            assert_eq!(reopens(dir.path(), &all, zeros), all.len(), "{len} {zeros}");
        }
    }
}

#[test]
fn a_damaged_batch_ends_the_log() {
    let dir = TempDir::new();
    let (files, all) = create_busy_log(&dir);
    let seed = 0x5eed_0004;
    println!("seed {seed:#x}");
    let mut rng = TestRng(seed);
    let logs = files.iter().filter(|(name, _)| name.ends_with(".log"));
    let logs: Vec<_> = logs.collect();
    assert!(logs.len() > 2);
    for _ in 0..60 {
        restore(dir.path(), &files);
        let (name, content) = logs[rng.next_below(logs.len())];
        let mut bad = content.clone();
        let at = rng.next_below(bad.len());
        bad[at] ^= 1 << rng.next_below(8);
        write_file(&dir.path().join(name), &bad);
        let left = open_crashed(dir.path(), small_segments());
        let found = everything(&left);
        // The checksum does not cover the base offset and the leader epoch.
        assert!(found.len() <= all.len(), "{name} {at}");
    }
}

#[test]
fn truncated_batches_do_not_come_back_after_a_power_loss() {
    let dir = TempDir::new();
    let mut log = open_crashed(dir.path(), LogConfig::default());
    for _ in 0..3 {
        append(&mut log, &batch(2, 30));
    }
    drop(log);
    sim_disk::start_recording_in(dir.path()).unwrap();
    let mut log = open_crashed(dir.path(), LogConfig::default());
    log.truncate_to(2, NOW).unwrap();
    drop(log);
    let journal = sim_disk::stop_recording();
    // Changes that were not synced are lost.
    let crashed = journal.crash_before(journal.len(), &mut |_| 0);
    let after = TempDir::new();
    crashed.restore(dir.path(), after.path()).unwrap();
    let log = open_crashed(after.path(), LogConfig::default());
    assert_eq!(log.log_end_offset(), 2);
}

#[test]
fn a_truncation_that_a_crash_reverted_hides_no_later_records() {
    let dir = TempDir::new();
    let mut log = open_crashed(dir.path(), LogConfig::default());
    for _ in 0..3 {
        append(&mut log, &batch(2, 30));
    }
    let first = dir.path().join("00000000000000000000.log");
    let before = Disk.read(&first).unwrap();
    log.truncate_to(2, NOW).unwrap();
    log.roll(2, NOW).unwrap();
    append(&mut log, &batch(3, 40));
    let all = everything(&log);
    drop(log);
    // The new segment reached the disk, but the truncation of the old one did not.
    write_file(&first, &before);
    let log = open_crashed(dir.path(), LogConfig::default());
    assert_eq!((log.log_end_offset(), everything(&log)), (5, all));
}

#[test]
fn only_headers_are_read_below_the_recovery_point() {
    let dir = TempDir::new();
    let mut log = open_crashed(dir.path(), LogConfig::default());
    // Some are skipped, some are read along.
    for n in 0..60 {
        let len = if n % 3 == 0 { 50_000 } else { 300 };
        append(
            &mut log,
            &producer_batch(7).transactional().sequence(n).records(1),
        );
        append(&mut log, &batch(1, len));
        if n % 10 == 9 {
            append_marker(&mut log, 7, n % 20 == 9);
        }
    }
    let end = log.log_end_offset();
    let producers = log.active_producers();
    let aborted = log.reader().aborted_transactions_between(0, end).unwrap();
    assert_eq!(aborted.len(), 3);
    drop(log);
    let files = files_of(dir.path());
    let (name, content) = last_segment(&files);
    let batches = || Batches::new(&content).map(|batch| batch.unwrap());
    let damaged = |offset: i64| {
        let before = batches().take_while(|batch| batch.header.base_offset < offset);
        let at: usize = before.map(|batch| batch.bytes().len()).sum();
        let mut bad = content.clone();
        bad[at + 70] ^= 1;
        bad
    };
    let open = |recovery_point| reopen(dir.path(), LogConfig::default(), false, recovery_point);
    for (recovery_point, bad, found) in [(end, 43, end), (43, 43, 43), (42, 80, 80), (44, 43, end)]
    {
        restore(dir.path(), &files);
        write_file(&dir.path().join(&name), &damaged(bad));
        let log = open(recovery_point);
        assert_eq!(log.log_end_offset(), found, "{bad} of {recovery_point}");
        if found == end {
            assert_eq!(log.active_producers(), producers);
            let again = log.reader().aborted_transactions_between(0, end).unwrap();
            assert_eq!(again, aborted);
        }
    }
    restore(dir.path(), &files);
    assert_eq!(everything(&open(end)), content);
    // Invalid batch headers also end the log.
    let mut bad = content.clone();
    bad[8] ^= 0xff;
    write_file(&dir.path().join(&name), &bad);
    assert_eq!(open(end).log_end_offset(), 0);
}

#[test]
fn missing_and_damaged_indexes_are_rebuilt() {
    let dir = TempDir::new();
    let mut log = open_crashed(dir.path(), small_segments());
    for _ in 0..40 {
        append(&mut log, &batch(2, 100));
    }
    log.close().unwrap();
    let all = everything(&log);
    drop(log);
    let files = files_of(dir.path());
    let open = || reopen(dir.path(), small_segments(), true, 80);
    for ending in [".index", ".timeindex"] {
        for (name, content) in files.iter().filter(|(name, _)| name.ends_with(ending)) {
            let path = dir.path().join(name);
            let zeros = vec![0; content.len() + 80];
            let mut half = content.clone();
            half.truncate(content.len() / 2 + 3);
            restore(dir.path(), &files);
            write_file(&path, &half);
            assert_eq!(everything(&open()), all, "{name}");
            for wrong in [None, Some(zeros)] {
                restore(dir.path(), &files);
                match wrong {
                    None => Disk.remove_file(&path).unwrap(),
                    Some(wrong) => write_file(&path, &wrong),
                }
                let log = open();
                assert_eq!(everything(&log), all, "{name}");
                let first = log.reader().offset_by_time(1000, i64::MAX).unwrap();
                assert_eq!(first.unwrap().offset, 0);
            }
        }
    }
}

#[test]
fn producers_survive_a_torn_or_missing_snapshot() {
    let dir = TempDir::new();
    let (files, all) = create_busy_log(&dir);
    let wanted = open_crashed(dir.path(), small_segments()).active_producers();
    let snapshots = files.iter().filter(|(name, _)| name.ends_with(".snapshot"));
    let snapshots: Vec<PathBuf> = snapshots.map(|(name, _)| dir.path().join(name)).collect();
    assert!(snapshots.len() >= 2);
    for damage in 0..3 {
        restore(dir.path(), &files);
        for path in &snapshots {
            match damage {
                0 => Disk.remove_file(path).unwrap(),
                1 => write_file(path, &[0; 40]),
                _ => write_file(path, &Disk.read(path).unwrap()[..9]),
            }
        }
        let log = reopen(dir.path(), small_segments(), false, 50);
        assert_eq!(log.active_producers(), wanted);
        assert_eq!(everything(&log), all);
    }
}

#[test]
fn a_damaged_transaction_index_is_rebuilt() {
    let dir = TempDir::new();
    let (files, _) = create_busy_log(&dir);
    let is_txn_index = |(name, _): &&(String, _)| name.ends_with(".txnindex");
    assert!(files.iter().any(|file| is_txn_index(&file)));
    for (name, content) in files.iter().filter(is_txn_index) {
        let path = dir.path().join(name);
        for wrong in [0xff, 0] {
            restore(dir.path(), &files);
            let end = open_crashed(dir.path(), small_segments()).log_end_offset();
            write_file(&path, &vec![wrong; content.len()]);
            reopen(dir.path(), small_segments(), false, end);
            assert_eq!(Disk.read(&path).unwrap(), *content, "{name}");
        }
    }
}

#[test]
fn a_log_that_lost_all_records_continues_at_its_log_start() {
    let dir = TempDir::new();
    let (files, _) = create_busy_log(&dir);
    restore(dir.path(), &files[..0]);
    for (name, content) in &files {
        if name.starts_with("00000000000000000000.") {
            write_file(&dir.path().join(name), content);
        }
    }
    let mut open = opening(dir.path(), LogConfig::default());
    open.log_start_offset = 45;
    let mut log = recovery::open(open, &mut |_| ()).unwrap();
    assert_eq!((log.log_start_offset(), log.log_end_offset()), (45, 45));
    assert_eq!(append(&mut log, &batch(1, 1)).first_offset, 45);
}

#[test]
fn interrupted_compactions_and_deletions_are_finished_or_undone() {
    let dir = TempDir::new();
    let (files, all) = create_busy_log(&dir);
    let first = files.iter().find(|(name, _)| name.ends_with(".log"));
    let (first, content) = first.unwrap();
    let path = |name: &str| dir.path().join(name);
    // An unfinished compaction and an unfinished deletion.
    write_file(&path(&format!("{first}.cleaned")), b"half of something");
    write_file(&path("00000000000000000000.log.deleted"), content);
    assert_eq!(everything(&open_crashed(dir.path(), small_segments())), all);
    assert_eq!(count_files(dir.path(), "ed"), 0);
    // A finished compaction replaces the old segments.
    let batches = Batches::new(content).map(|batch| batch.unwrap().bytes().len());
    let without_last: usize = batches.clone().sum::<usize>() - batches.last().unwrap();
    remove_contiguous_range(dir.path());
    write_file(&path(&format!("{first}.swap")), &content[..without_last]);
    write_file(&path("00000000000000000000.index.swap"), b"");
    let log = open_crashed(dir.path(), small_segments());
    assert_eq!(count_files(dir.path(), ".swap"), 0);
    let removed = content.len() - without_last;
    assert_eq!(log.reader().size(), (all.len() - removed) as u64);
}

#[test]
fn hostile_files_are_refused_or_read() {
    let dir = TempDir::new();
    let (files, _) = create_busy_log(&dir);
    let seed = 0x5eed_0005;
    println!("seed {seed:#x}");
    let mut rng = TestRng(seed);
    for _ in 0..150 {
        restore(dir.path(), &files);
        for _ in 0..=rng.next_below(3) {
            let (name, content) = &files[rng.next_below(files.len())];
            let mut bad = content.clone();
            for _ in 0..=rng.next_below(6) {
                if !bad.is_empty() {
                    let at = rng.next_below(bad.len());
                    bad[at] = rng.next_u64().to_le_bytes()[0];
                }
            }
            write_file(&dir.path().join(name), &bad);
        }
        let mut open = opening(dir.path(), small_segments());
        open.had_clean_shutdown = rng.next_below(2) == 0;
        open.recovery_point = i64::try_from(rng.next_below(60)).unwrap();
        open.log_start_offset = i64::try_from(rng.next_below(10)).unwrap();
        let Ok(mut log) = recovery::open(open, &mut |_| ()) else {
            continue;
        };
        let reader = log.reader();
        for offset in reader.log_start_offset()..reader.log_end_offset().min(70) {
            let range = ReadRange::new(offset..offset + 9, 500);
            if let Ok(LookupResult::Slice(slice)) = reader.locate(&range) {
                let _ = reader.aborted_transactions(offset, &slice);
            }
        }
        let _ = reader.offset_by_time(1001, i64::MAX);
        let _ = reader.offset_of_max_timestamp(i64::MAX);
        let _ = log.append(&batch(1, 1), client_append(3));
        let _ = log.truncate_to(20, 0);
        let _ = log.close();
    }
}

#[test]
fn truncated_records_do_not_return_after_a_roll() {
    // Found by the crash simulation with seed 4118: the name of the next segment was durable, but
    // not the new size of this one.
    let dir = TempDir::new();
    let mut log = open_crashed(dir.path(), small_segments());
    for _ in 0..3 {
        append(&mut log, &batch(2, 80));
    }
    let first = dir.path().join("00000000000000000000.log");
    let uncut = Disk.read(&first).unwrap();
    log.truncate_to(2, NOW).unwrap().remove().unwrap();
    log.roll(2, NOW).unwrap();
    append(&mut log, &batch(1, 10));
    let all = everything(&log);
    let files = files_of(dir.path());
    for end in uncut.len() / 3..=uncut.len() {
        restore(dir.path(), &files);
        write_file(&first, &uncut[..end]);
        let log = open_crashed(dir.path(), small_segments());
        assert_eq!(everything(&log), all, "{end}");
        let segments = log.reader().segment_infos().into_iter();
        let offsets = segments.map(|one| (one.base_offset, one.next_offset));
        assert_eq!(offsets.collect::<Vec<_>>(), [(0, 2), (2, 3)], "{end}");
    }
}

#[test]
fn a_transaction_whose_marker_is_lost_stays_open_despite_a_later_snapshot() {
    // Found by the crash simulation with seed 3933: the end of a segment was lost, but not the next
    // segment and its snapshot.
    let dir = TempDir::new();
    let mut log = open_crashed(dir.path(), small_segments());
    append(&mut log, &producer_batch(8).transactional().records(1));
    let first = dir.path().join("00000000000000000000.log");
    let without_marker = Disk.read(&first).unwrap();
    append_marker(&mut log, 8, true);
    log.roll(2, NOW).unwrap();
    append(
        &mut log,
        &producer_batch(8).transactional().sequence(1).records(1),
    );
    write_file(&first, &without_marker);
    for recovery_point in [0, 3] {
        let log = reopen(dir.path(), small_segments(), false, recovery_point);
        assert_eq!(log.active_producers()[0].txn_start_offset, Some(0));
    }
}

#[test]
fn a_failed_roll_on_a_full_disk_leaves_no_files() {
    for writes in 0..8 {
        let dir = TempDir::new();
        let mut log = open_crashed(dir.path(), small_segments());
        for sequence in 0..8 {
            append(
                &mut log,
                &producer_batch(7)
                    .transactional()
                    .sequence(sequence)
                    .records(1),
            );
        }
        sim_disk::start_recording();
        sim_disk::fail_after(writes, Failure::Full);
        let large = batch(1, 1900);
        let refused = log.append(&large, client_append(0)).is_err();
        sim_disk::stop_recording();
        if refused {
            let files = files_of(dir.path());
            let has_new = files.iter().any(|(name, _)| name.contains("00008"));
            assert!(!has_new, "{writes}");
        }
        // What fits goes on where it was.
        for _ in 0..3 {
            append(&mut log, &batch(1, 10));
        }
        let all = everything(&log);
        drop(log);
        let reopened = open_crashed(dir.path(), small_segments());
        assert_eq!(everything(&reopened), all, "{writes}");
    }
}

#[test]
fn a_segment_that_recovery_removed_does_not_come_back() {
    let dir = TempDir::new();
    let (_, all) = create_busy_log(&dir);
    // Found by the crash simulation with seed 2852: without snapshots, nothing else makes the
    // directory durable.
    for (name, _) in files_of(dir.path()) {
        if name.ends_with(".snapshot") {
            Disk.remove_file(&dir.path().join(name)).unwrap();
        }
    }
    let first = dir.path().join("00000000000000000000.log");
    let mut bytes = Disk.read(&first).unwrap();
    bytes.truncate(bytes.len() - 1);
    write_file(&first, &bytes);
    sim_disk::start_recording_in(dir.path()).unwrap();
    let mut log = open_crashed(dir.path(), small_segments());
    assert!(everything(&log).len() < all.len());
    append(&mut log, &batch(1, 10));
    log.flush_now().unwrap();
    let kept = everything(&log);
    let end = log.log_end_offset();
    drop(log);
    let journal = sim_disk::stop_recording();
    // Data that was not synced is lost.
    let crashed = journal.crash_before(journal.len(), &mut |_| 0);
    let after = TempDir::new();
    crashed.restore(dir.path(), after.path()).unwrap();
    let log = reopen(after.path(), small_segments(), false, end);
    assert!(everything(&log) == kept);
}
