//! Tests of how a restore finds out what a backup has lost.

use std::ops::Range;

use tokio::sync::mpsc;

use super::{Damage, Download, LostRange, Part, Selection};
use crate::catalog::Catalog;
use crate::cut::{Cut, LogCopy};
use crate::fault::Fault;
use crate::testkit::{TestBackup, batch, cut, empty_log, topic_id};
use barnabas_metadata::remote_segments::RemoteLogSegmentMetadataRecord;
use barnabas_tiered_storage::objects::{self, INDEXES, LOG};

/// A cut whose only log has the offsets from 0 to 30 in three packs, and the keys of those.
async fn cut_of_three_packs(backup: &TestBackup) -> (Cut, Vec<String>) {
    let mut log = empty_log("t", topic_id(1));
    let mut keys = Vec::new();
    for start in [0, 10, 20] {
        keys.push(backup.append(&mut log, batch(start..start + 10)).await);
    }
    (backup.write_cut(1, &[&log]).await, keys)
}

/// Returns the offsets whose batches a download delivers, and its result.
async fn run(
    download: Download<'_>,
    backup: &TestBackup,
) -> (Vec<Range<i64>>, Result<Damage, Fault>) {
    let (sender, mut parts) = mpsc::channel::<Part>(16);
    let result = download.run(&backup.archive, sender, &|_, _| {}).await;
    let mut delivered = Vec::new();
    while let Some(part) = parts.recv().await {
        let pieces = part.pieces.into_iter().filter(|it| it.batches.is_some());
        delivered.extend(pieces.map(|it| it.offsets));
    }
    (delivered, result)
}

fn lost(offsets: Range<i64>) -> LostRange {
    LostRange {
        partition: "t-0".to_owned(),
        start: offsets.start,
        end: offsets.end,
    }
}

#[tokio::test]
async fn a_download_fails_at_the_first_offset_that_no_pack_has() {
    let backup = TestBackup::new();
    let (whole, _) = cut_of_three_packs(&backup).await;
    for (missing, first_offset) in [(0, 0), (1, 10), (2, 20)] {
        let mut cut = whole.clone();
        cut.logs[0].copy.own.remove(missing);
        let selection = Selection::new(&cut, None);
        let (delivered, result) = run(Download::of(&selection), &backup).await;
        assert_eq!(delivered.len(), missing);
        let fault = result.unwrap_err();
        assert!(matches!(fault, Fault::Gap { offset, .. } if offset == first_offset));
    }
}

#[tokio::test]
async fn an_object_that_another_replica_has_lost_is_left_out_although_it_is_back() {
    let backup = TestBackup::new();
    let (cut, keys) = cut_of_three_packs(&backup).await;
    let selection = Selection::new(&cut, None);
    let without_second = || {
        let mut download = Download::of(&selection);
        download.tolerance.known.insert(keys[1].clone());
        run(download, &backup)
    };
    let (delivered, damage) = without_second().await;
    assert_eq!(delivered, [0..10, 20..30]);
    let damage = damage.unwrap();
    assert_eq!(damage.objects, keys[1..2]);
    assert_eq!(damage.ranges, [lost(10..20)]);

    backup.lose(&keys[2]);
    let fault = without_second().await.1.unwrap_err();
    assert_eq!(fault.lost_object(), Some(keys[2].as_str()));
}

#[tokio::test]
async fn a_continued_download_does_not_request_the_packs_that_its_log_has() {
    let backup = TestBackup::new();
    let (cut, keys) = cut_of_three_packs(&backup).await;
    backup.lose(&keys[0]);
    let selection = Selection::new(&cut, None);
    let mut download = Download::of(&selection);
    download.ends = vec![10];
    let (delivered, damage) = run(download, &backup).await;
    assert_eq!(delivered, [10..20, 20..30]);
    assert_eq!(damage.unwrap(), Damage::default());
}

/// A cut whose only log begins at 5, and has remote segments of 100 bytes before its copy at 35.
fn cut_with_segments(segments: &[Range<i64>]) -> Cut {
    let mut log = empty_log("t", topic_id(1));
    log.log_start = 5;
    log.copy = LogCopy::empty_at(35);
    let records = segments.iter().map(|it| RemoteLogSegmentMetadataRecord {
        start_offset: it.start,
        end_offset: it.end - 1,
        segment_size_in_bytes: 100,
        ..Default::default()
    });
    log.remote = records.collect();
    cut(1, &[&log])
}

#[test]
fn remote_segments_must_have_all_offsets_before_the_copy() {
    let first_gap = |segments: &[Range<i64>]| {
        let checked = cut_with_segments(segments).logs[0].check_remote_part();
        let Err(Fault::Gap { offset, .. }) = checked else {
            return None;
        };
        Some(offset)
    };
    assert_eq!(first_gap(&[5..20, 20..35]), None);
    assert_eq!(first_gap(&[0..30, 10..20, 25..40]), None);
    assert_eq!(first_gap(&[6..20, 20..35]), Some(5));
    assert_eq!(first_gap(&[5..20, 21..35]), Some(20));
    assert_eq!(first_gap(&[5..20, 20..34]), Some(34));
}

#[test]
fn a_remote_segment_is_lost_without_its_indexes_or_with_another_size() {
    let cut = cut_with_segments(&[0..10, 10..20, 20..30, 30..40]);
    let log = &cut.logs[0];
    let segments = log.segments();
    let key = |at: usize, suffix| objects::key(&log.partition, &segments[at], suffix);
    let all = (0..4).flat_map(|at| [(key(at, LOG), 100), (key(at, INDEXES), 1)]);
    let mut catalog = Catalog::new(0, all);
    let selection = Selection::new(&cut, None);
    selection.check_segments(&catalog).unwrap();
    assert_eq!(selection.lost_segments(&catalog), Damage::default());

    catalog.sizes.remove(&key(0, LOG));
    catalog.sizes.insert(key(2, LOG), 99);
    catalog.sizes.remove(&key(3, INDEXES));
    assert!(selection.check_segments(&catalog).unwrap_err().is_loss());
    let damage = selection.lost_segments(&catalog);
    assert_eq!(damage.objects, [key(0, LOG), key(2, LOG), key(3, INDEXES)]);
    assert_eq!(damage.ranges, [5..10, 20..30, 30..35].map(lost));
}
