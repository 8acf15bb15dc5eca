//! Overlaps, other histories and damaged copies.

use std::ops::Range;
use std::sync::Arc;

use crate::cover::Cover;
use crate::testkit::{cover, segment};
use barnabas_log::leader_epochs::LeaderEpochs;
use barnabas_os::random::TestRng;

const FIRST: &[(i32, i64)] = &[(0, 0)];

fn pieces(cover: &Cover) -> Vec<(u8, Range<i64>)> {
    cover
        .pieces
        .iter()
        .map(|it| (it.segment.id.0[0], it.offsets.clone()))
        .collect()
}

#[test]
fn each_offset_has_one_piece_and_a_gap_ends_the_copies() {
    let segments = [(1, 0..10), (2, 6..17), (3, 8..12), (4, 6..17), (5, 20..30)];
    let found = cover(&segments.map(|(n, it)| segment(n, it, FIRST)), FIRST, 3);
    assert_eq!(pieces(&found), [(1, 3..10), (4, 10..17), (5, 20..30)]);
    assert_eq!(found.first_hole(3..30), Some(17..20));
    assert_eq!(
        [3, 17, 20].map(|it| found.end_of_copies_from(it)),
        [17, 17, 30]
    );
}

#[test]
fn a_copy_counts_only_as_far_as_its_history_is_that_of_the_log() {
    let lost = [(0, 0), (1, 15)];
    let segments = [
        segment(1, 0..10, &lost),
        segment(2, 10..20, &lost),
        segment(3, 20..30, &lost),
    ];
    let found = cover(&segments, &[(0, 0), (2, 13)], 0);
    assert_eq!(pieces(&found), [(1, 0..10), (2, 10..13)]);
    assert_eq!(
        found.end_of_copies_from(0),
        10,
        "no replica could continue at 13"
    );
    // The only replica has lost its disk, and begins again.
    assert_eq!(pieces(&cover(&segments, &[(2, 0)], 0)), []);
}

#[test]
fn records_without_epochs_agree_up_to_the_first_epoch() {
    let segments = [segment(1, 0..10, &[]), segment(2, 10..20, &[(3, 14)])];
    assert_eq!(
        pieces(&cover(&segments, &[(3, 14)], 0)),
        [(1, 0..10), (2, 10..20)]
    );
    assert_eq!(
        pieces(&cover(&segments, &[(4, 12)], 0)),
        [(1, 0..10), (2, 10..12)]
    );
}

#[test]
fn a_damaged_copy_is_read_only_where_no_other_is_and_permits_no_deletion() {
    let damaged = segment(2, 0..20, FIRST);
    let intact = segment(1, 0..10, FIRST);
    let epochs = Arc::new(LeaderEpochs::load([(0, 0)]));
    let found = Cover::new([(&damaged, true), (&intact, false)].into_iter(), epochs, 0);
    assert_eq!(pieces(&found), [(1, 0..10), (2, 10..20)]);
    assert_eq!(found.end_of_copies_from(0), 10);
    assert!(found.has_copies_of(0..10) && !found.has_copies_of(5..11));
}

/// Each log is the start of an earlier one, continued in a new epoch.
#[test]
fn the_pieces_have_exactly_the_offsets_at_which_some_copy_has_the_epoch_of_the_log() {
    for seed in 0..2000 {
        let mut rng = TestRng(seed);
        let mut below = |bound: usize| i64::try_from(rng.next_below(bound)).unwrap();
        let mut logs = vec![FIRST.to_vec()];
        for epoch in 1..5 {
            let mut log = logs[usize::try_from(below(logs.len())).unwrap()].clone();
            let start = below(40);
            log.retain(|it| it.1 < start);
            log.push((epoch, start));
            logs.push(log);
        }
        let segments = Vec::from_iter((0..8).map(|number| {
            let start = below(35);
            segment(
                number,
                start..start + 1 + below(12),
                &logs[usize::from(number % 5)],
            )
        }));
        let own = &logs[usize::try_from(below(5)).unwrap()];
        let log_start = below(10);
        let found = cover(&segments, own, log_start);
        let epoch_at =
            |epochs: &[(i32, i64)], at| epochs.iter().rfind(|it| it.1 <= at).map(|it| it.0);
        for at in 0..50 {
            let mut same = segments.iter().filter(|it| {
                at >= log_start
                    && it.offsets.contains(&at)
                    && epoch_at(&it.epochs, at) == epoch_at(own, at)
            });
            match found.within(&(at..at + 1)) {
                [] => assert_eq!(same.next(), None, "seed {seed}, offset {at}"),
                [piece] => assert!(
                    same.any(|it| *it == piece.segment),
                    "seed {seed}, offset {at}"
                ),
                several => panic!("seed {seed}: {several:?}"),
            }
        }
    }
}
