//! Tests of what a start does with a metadata log that a power failure or the disk has damaged.

use std::fs;
use std::path::Path;

use super::open;
use crate::fault::Fault;
use crate::testkit::{batch, batches, settings, write_segment};
use barnabas_base::NodeId;
use barnabas_os::disk::Disk;
use barnabas_os::testkit::TempDir;

/// Batches of one record that have these sizes in bytes.
fn batches_of_sizes(sizes: &[usize]) -> Vec<u8> {
    let of_size = |(offset, &size): (i64, &usize)| {
        let mut candidates = (0..size)
            .rev()
            .map(|len| batch(offset, 1, &"x".repeat(len)));
        candidates.find(|it| it.len() == size).unwrap()
    };
    (0..).zip(sizes).flat_map(of_size).collect()
}

fn open_log(dir: &Path) -> Result<i64, Fault> {
    open::open(&settings(dir), Disk).map(|it| it.log.end_offset())
}

/// Asserts that a log is refused for the damage at a position of its first segment, and that this
/// segment stays as it is.
#[track_caller]
fn assert_refused(dir: &Path, first_segment: &[u8], at: usize) {
    let first = write_segment(dir, 0, first_segment);
    let opened = open_log(dir);
    assert!(
        matches!(&opened, Err(Fault::Damaged { path, position, .. })
            if *path == first && *position == at as u64),
        "at {at}: {opened:?}"
    );
    assert!(fs::read(first).unwrap() == first_segment, "it has changed");
}

#[test]
fn an_append_with_an_unwritten_sector_is_truncated_although_valid_batches_follow() {
    for (sizes, unwritten) in [
        ([300, 1500, 300], 300..512),
        ([300, 1500, 300], 512..1024),
        ([300, 1500, 300], 1024..1536),
        // The sector has the base offset of the second batch, and nothing else.
        ([504, 300, 300], 504..512),
        // The third batch begins in the sector, with bytes that are zeros in any case.
        ([300, 717, 300], 512..1024),
    ] {
        let dir = TempDir::new();
        let mut bytes = batches_of_sizes(&sizes);
        bytes[unwritten.clone()].fill(0);
        let path = write_segment(dir.path(), 0, &bytes);
        assert_eq!(open_log(dir.path()).unwrap(), 1, "{unwritten:?}");
        assert_eq!(fs::read(path).unwrap(), bytes[..sizes[0]]);
    }
}

#[test]
fn zeros_that_fill_no_sector_before_the_next_valid_batch_are_damage() {
    for zeros in [513..1024, 512..1023, 700..1400] {
        let mut bytes = batches_of_sizes(&[300, 1500, 300]);
        bytes[zeros].fill(0);
        bytes.resize(4096, 0);
        assert_refused(TempDir::new().path(), &bytes, 300);
    }
}

#[test]
fn an_unwritten_sector_in_an_older_segment_is_damage() {
    let dir = TempDir::new();
    let mut bytes = batches_of_sizes(&[300, 1500, 300]);
    bytes[512..1024].fill(0);
    write_segment(dir.path(), 3, &[]);
    assert_refused(dir.path(), &bytes, 300);
}

#[test]
fn segments_without_batches_are_deleted_with_the_torn_tail_before_them() {
    let dir = TempDir::new();
    let bytes = batches(0, &[1, 1]);
    write_segment(dir.path(), 0, &bytes[..bytes.len() - 1]);
    let empty = write_segment(dir.path(), 2, &[]);
    let zeros = write_segment(dir.path(), 5, &[0; 100]);
    assert_eq!(open_log(dir.path()).unwrap(), 1);
    assert!(!empty.exists() && !zeros.exists());
}

#[test]
fn a_log_that_has_lost_committed_records_counts_as_catching_up_from_then_on() {
    let dir = TempDir::new();
    let mut settings = settings(dir.path());
    settings.voters = [1, 2, 3].map(NodeId).into();
    write_segment(dir.path(), 0, &batches(0, &[1, 1, 1]));
    let mut opened = open::open(&settings, Disk).unwrap();
    let state = &mut opened.voter_state;
    state.record_commit(3, &opened.log, &settings).unwrap();
    drop(opened);
    let reopen = || {
        let state = open::open(&settings, Disk).unwrap().voter_state;
        (state.is_catching_up(), state.committed_offset())
    };
    assert_eq!(reopen(), (false, 3));
    write_segment(dir.path(), 0, &batches(0, &[1, 1]));
    assert_eq!(reopen(), (true, 2));
    assert_eq!(reopen(), (true, 2));
}

#[test]
fn the_leading_zeros_of_a_base_offset_are_no_unwritten_sector() {
    for start in 504..=512 {
        let mut bytes = batches_of_sizes(&[start, 300, 300]);
        bytes[start + 100] ^= 1;
        assert_refused(TempDir::new().path(), &bytes, start);
    }
}

#[test]
fn a_damaged_end_of_an_older_segment_is_refused_without_being_truncated() {
    let dir = TempDir::new();
    let mut bytes = batches_of_sizes(&[300, 300]);
    bytes[400] ^= 1;
    write_segment(dir.path(), 2, &batches(2, &[1]));
    assert_refused(dir.path(), &bytes, 300);
}
