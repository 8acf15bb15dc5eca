//! Stories of one share partition.

use std::ops::RangeInclusive;

use super::acknowledge::AcknowledgeType::{self, Accept, Gap, Reject, Release, Renew};
use super::acknowledge::Acknowledgements;
use super::acquire::{AcquireMode, OVERSHOOT_MAX};
use super::state::LOST_LOCKS_MAX;
use super::storage::{ACKNOWLEDGED, ARCHIVED, ARCHIVING, AVAILABLE};
use super::testkit::{Acquired, LOCK, Story, batch};
use barnabas_coordinator::dead_letters::Cause;
use barnabas_coordinator::share_state::StoredState;
use barnabas_protocol::error::ErrorCode::{self, InvalidRecordState, InvalidRequest};
use barnabas_protocol::messages::share_acknowledge::AcknowledgementBatch;

const NOTHING: Acquired = Vec::new();

fn error(story: &mut Story, member: &str, offsets: RangeInclusive<i64>) -> Option<ErrorCode> {
    let applied = story.apply(member, &[(offsets, &[Accept])]);
    applied.err().map(|it| it.code)
}

#[test]
fn members_get_different_records_in_whole_batches() {
    let mut story = Story::new(&[4, 4, 4, 4, 4, 4]);
    assert_eq!(story.fetch("ann", 5), [(0..=7, 1)]);
    story.batch_size = 5;
    assert_eq!(story.fetch("bob", 99), [(8..=15, 1), (16..=23, 1)]);
    assert_eq!(story.fetch("cid", 99), NOTHING);
}

#[test]
fn a_record_limit_leaves_the_rest_of_a_batch_undelivered() {
    let mut story = Story::new(&[10, 10]);
    story.mode = AcquireMode::RecordLimit;
    assert_eq!(story.fetch("ann", 3), [(0..=2, 1)]);
    assert_eq!(story.fetch("bob", 9), [(3..=9, 1), (10..=11, 1)]);
    story.acknowledge("ann", 1..=2, Release);
    assert_eq!(story.fetch("cid", 3), [(1..=2, 2), (12..=12, 1)]);
}

#[test]
fn a_write_has_the_exact_start_offset_and_only_the_ranges_above_it() {
    let mut story = Story::new(&[8]);
    story.fetch("ann", 8);
    let types = [Accept, Gap, Release, Accept, Accept, Reject];
    let tally = story.apply("ann", &[(0..=5, &types)]).unwrap();
    assert_eq!(tally.records, [1, 3, 1, 1, 0]);
    let write = story.store();
    assert_eq!((write.start_offset, write.delivery_complete_count), (2, 3));
    let states = [(2..=2, AVAILABLE), (3..=4, ACKNOWLEDGED), (5..=5, ARCHIVED)];
    assert_eq!(write.batches, states.map(|(at, state)| batch(at, state, 1)));
    story.reload();
    assert_eq!(story.fetch("bob", 8), [(2..=2, 2), (6..=7, 1)]);
}

#[test]
fn acknowledgements_have_kafkas_errors() {
    let mut story = Story::new(&[5, 5]);
    assert_eq!(error(&mut story, "ann", 0..=0), Some(InvalidRecordState));
    story.fetch("ann", 5);
    story.fetch("bob", 5);
    assert_eq!(error(&mut story, "ann", 10..=11), Some(InvalidRequest));
    assert_eq!(error(&mut story, "bob", 5..=i64::MAX), Some(InvalidRequest));
    assert_eq!(error(&mut story, "ann", 4..=5), Some(InvalidRecordState));
    story.acknowledge("ann", 0..=0, Accept);
    story.acknowledge("ann", 2..=2, Accept);
    assert_eq!(error(&mut story, "ann", 2..=2), Some(InvalidRecordState));
    assert!(
        !story
            .apply("ann", &[(-1..=0, &[Accept])])
            .unwrap()
            .needs_write
    );
    assert!(
        story
            .apply("ann", &[(3..=4, &[Accept]), (4..=4, &[Accept])])
            .is_err()
    );
    assert!(!story.partition.has_changes());
}

#[test]
fn only_ascending_batches_with_known_types_have_a_valid_shape() {
    let is_valid = |batches: &[(i64, i64, &[i8])], may_renew| {
        let batches = batches
            .iter()
            .map(|(first, last, types)| AcknowledgementBatch {
                first_offset: *first,
                last_offset: *last,
                acknowledge_types: types.to_vec(),
            });
        Acknowledgements::parse(&Vec::from_iter(batches), may_renew).is_some()
    };
    assert!(is_valid(&[(-1, 1, &[0]), (1, 3, &[1, 2, 3])], false));
    assert!(is_valid(&[(0, i64::MAX, &[4])], true));
    for batch in [
        (0, 0, &[4][..]),
        (0, 0, &[5]),
        (0, 0, &[-1]),
        (0, 0, &[]),
        (2, 1, &[1]),
        (0, 2, &[1, 1]),
        (-1, i64::MAX, &[1, 1]),
        (i64::MIN, i64::MAX, &[1]),
    ] {
        assert!(!is_valid(&[batch], false), "{batch:?}");
    }
    assert!(!is_valid(&[(0, 2, &[1]), (1, 3, &[1])], false));
}

#[test]
fn a_renewal_restarts_the_lock_writes_nothing_and_survives_a_later_error() {
    let mut story = Story::new(&[3]);
    story.fetch("ann", 3);
    story.sleep(LOCK / 2);
    assert!(
        !story
            .apply("ann", &[(0..=0, &[Renew])])
            .unwrap()
            .needs_write
    );
    let failing = [(1..=2, &[Renew, Accept][..]), (9..=9, &[Accept])];
    assert!(story.apply("ann", &failing).is_err());
    assert_eq!(story.sleep(LOCK / 2), 1);
    assert_eq!(story.partition.next_deadline(), Some(story.now + LOCK / 2));
    story.set(|it| it.allows_renewal = false);
    let refused = story.apply("ann", &[(0..=0, &[Renew])]).unwrap_err();
    assert_eq!(refused.code, InvalidRecordState);
}

#[test]
fn records_return_only_once_the_end_of_their_lock_is_stored() {
    let mut story = Story::new(&[3]);
    story.fetch("ann", 3);
    assert_eq!(story.sleep(LOCK), 3);
    story.begin_write();
    story.partition.roll_back_write();
    assert_eq!(story.fetch("bob", 3), NOTHING);
    assert_eq!(story.store().batches, [batch(0..=2, AVAILABLE, 1)]);
    assert_eq!(story.fetch("bob", 3), [(0..=2, 2)]);
}

#[test]
fn a_late_acknowledgement_fails_also_after_another_member_has_finished_the_record() {
    let mut story = Story::new(&[1, 1]);
    story.fetch("ann", 2);
    story.sleep(LOCK);
    story.store();
    story.fetch("bob", 1);
    story.acknowledge("bob", 0..=0, Accept);
    assert_eq!(error(&mut story, "ann", 0..=0), Some(InvalidRecordState));
    assert_eq!(error(&mut story, "bob", 0..=0), None);
    story.fetch("ann", 1);
    story.acknowledge("ann", 1..=1, Accept);
    assert_eq!(error(&mut story, "ann", 1..=1), None);
}

#[test]
fn lost_locks_are_remembered_within_a_limit_and_until_the_session_ends() {
    let mut story = Story::new(&[1; 300]);
    story.batch_size = 1;
    story.fetch("ann", 300);
    story.sleep(LOCK);
    assert_eq!(story.partition.lost_locks.len(), LOST_LOCKS_MAX);
    story.partition.release_member("ann", story.now);
    assert!(story.partition.lost_locks.is_empty());
}

#[test]
fn a_failed_write_returns_the_records_to_their_member_until_its_session_ends() {
    let mut story = Story::new(&[2]);
    story.fetch("ann", 2);
    story.apply("ann", &[(0..=1, &[Release])]).unwrap();
    story.begin_write();
    assert_eq!(story.fetch("bob", 2), NOTHING);
    assert_eq!(error(&mut story, "ann", 0..=0), Some(InvalidRecordState));
    story.partition.roll_back_write();
    story.acknowledge("ann", 0..=0, Accept);
    story.apply("ann", &[(1..=1, &[Accept])]).unwrap();
    story.begin_write();
    story.partition.release_member("ann", story.now);
    story.partition.roll_back_write();
    assert_eq!(story.partition.expire_locks(story.now), 1);
    story.store();
    assert_eq!(story.fetch("bob", 2), [(1..=1, 2)]);
}

#[test]
fn redelivery_shrinks_and_ends_at_the_limit() {
    let mut story = Story::new(&[16]);
    let mut sizes = Vec::new();
    while let [(offsets, count)] = &story.fetch("ann", 99)[..] {
        sizes.push((offsets.clone().count(), *count));
        story.acknowledge("ann", offsets.clone(), Release);
    }
    let half = [&[(8, 4)][..], &[(1, 5); 8]].concat();
    assert_eq!(
        sizes,
        [&[(16, 1), (16, 2), (16, 3)][..], &half, &half].concat()
    );
    assert_eq!(story.coordinator.start_offset, 16);
}

#[test]
fn records_that_have_failed_often_come_without_others() {
    let mut story = Story::new(&[2, 2, 2]);
    story.fetch("ann", 2);
    for _ in 0..3 {
        story.fetch("bob", 2);
        story.acknowledge("bob", 2..=3, Release);
    }
    story.acknowledge("ann", 0..=1, Release);
    assert_eq!(story.fetch("cid", 99), [(0..=1, 2)]);
    assert_eq!(story.fetch("cid", 99), [(2..=2, 4)]);
}

#[test]
fn one_unfinished_record_closes_the_window_whose_finished_records_take_one_range() {
    let mut story = Story::new(&[1; 300]);
    story.set(|it| it.record_locks_max = 100);
    story.fetch("ann", 1);
    for offset in 1..100 {
        assert_eq!(story.fetch("bob", 1), [(offset..=offset, 1)]);
        story.acknowledge(
            "bob",
            offset..=offset,
            [Accept, Reject][usize::from(offset % 2 == 0)],
        );
    }
    assert_eq!(story.partition.next_offset(), None);
    assert_eq!(story.partition.size(), (100, 2));
    story.acknowledge("ann", 0..=0, Release);
    assert_eq!(story.fetch("bob", 99), [(0..=0, 2)]);
    story.apply("bob", &[(0..=0, &[Accept])]).unwrap();
    assert_eq!(story.fetch("bob", 999), NOTHING);
    story.store();
    assert_eq!(story.fetch("bob", 999), [(100..=199, 1)]);
}

#[test]
fn a_huge_batch_extends_the_window_only_by_a_bound() {
    let mut story = Story::new(&[50_000_000]);
    let size = 2000 + OVERSHOOT_MAX;
    assert_eq!(story.fetch("ann", 1), [(0..=size - 1, 1)]);
    let types: Vec<AcknowledgeType> = [Release, Accept].repeat(usize::try_from(size / 2).unwrap());
    story.apply("ann", &[(0..=size - 1, &types)]).unwrap();
    story.store();
    assert_eq!(
        story.fetch("bob", i64::from(i32::MAX)).len(),
        types.len() / 2
    );
    assert_eq!(story.partition.size(), (size, types.len()));
}

#[test]
fn deleted_records_are_skipped_and_their_acknowledgement_waits_for_that_write() {
    let mut story = Story::new(&[4, 4, 4]);
    story.fetch("ann", 4);
    story.log_start = 10;
    assert_eq!(story.fetch("bob", 99), NOTHING);
    assert!(
        story
            .apply("ann", &[(0..=3, &[Accept])])
            .unwrap()
            .needs_write
    );
    let write = story.store();
    assert_eq!((write.start_offset, write.batches), (10, Vec::new()));
    assert_eq!(story.fetch("bob", 99), [(10..=11, 1)]);
}

#[test]
fn compacted_offsets_are_archived_before_a_batch_and_acquired_between_batches() {
    let mut story = Story::new(&[3]);
    story.fetch("ann", 3);
    story.acknowledge("ann", 0..=2, Release);
    story.log.clear();
    for offsets in [5..7, 9..10, 1 << 40..(1 << 40) + 1] {
        story.append(offsets, false);
    }
    assert_eq!(story.fetch("bob", 99), [(5..=9, 1)]);
    assert_eq!(story.acknowledge("bob", 5..=9, Accept).start_offset, 10);
    assert_eq!(story.fetch("bob", 99), NOTHING);
    story.store();
    assert_eq!(story.fetch("bob", 99), [(1 << 40..=1 << 40, 1)]);
}

#[test]
fn aborted_batches_are_archived_without_a_delivery() {
    let mut story = Story::new(&[2]);
    story.append(2..6, true);
    story.append(6..7, false);
    assert_eq!(story.fetch("ann", 99), [(0..=1, 1), (6..=6, 1)]);
    assert_eq!(story.acknowledge("ann", 0..=1, Accept).start_offset, 6);
}

#[test]
fn a_dead_record_holds_the_start_offset_until_its_dead_letter_is_written() {
    let mut story = Story::new(&[4]);
    story.set(|it| {
        it.dead_letter_topic = Some("dlq.t".into());
        it.delivery_count_limit = 2;
    });
    story.fetch("ann", 4);
    story
        .apply("ann", &[(0..=3, &[Reject, Reject, Release, Gap])])
        .unwrap();
    assert_eq!(story.partition.dead_ranges().count(), 0);
    assert_eq!(story.store().batches[0], batch(0..=1, ARCHIVING, 1));
    story.fetch("ann", 4);
    story.sleep(LOCK);
    story.store();
    story.reload();
    story.partition.skip_deleted(4);
    let ranges: Vec<_> = story.partition.dead_ranges().collect();
    let causes: Vec<_> = ranges.iter().map(|it| it.cause).collect();
    assert_eq!(
        causes,
        [Cause::Rejected, Cause::Rejected, Cause::DeliveryLimit]
    );
    story.partition.archive_dead(&ranges, 1);
    assert_eq!(story.store().start_offset, 1);
    story.partition.archive_dead(&ranges[1..], i64::MAX);
    assert_eq!(story.store().start_offset, 4);
}

#[test]
fn kafkas_state_has_a_late_start_offset_and_gaps_that_were_never_delivered() {
    let mut story = Story::new(&[20]);
    let stored = StoredState {
        state_epoch: 3,
        start_offset: 2,
        batches: vec![
            batch(2..=4, ACKNOWLEDGED, 1),
            batch(8..=9, AVAILABLE, 2),
            batch(10..=15, ARCHIVED, 1),
        ],
    };
    story.load(&stored);
    assert_eq!(
        story.fetch("ann", 99),
        [(5..=7, 1), (8..=9, 3), (16..=19, 1)]
    );
    assert!(!story.partition.is_outdated_by(&stored));
    for (state_epoch, start_offset) in [(4, 2), (2, 9), (3, -1), (3, 9)] {
        let batches = Vec::new();
        assert!(story.partition.is_outdated_by(&StoredState {
            state_epoch,
            start_offset,
            batches
        }));
    }
}

#[test]
fn no_stored_numbers_overflow() {
    let edges = [i64::MIN, -2, 0, 5, i64::MAX - 1, i64::MAX];
    let mut story = Story::new(&[9]);
    for start_offset in edges {
        for (first, last) in edges
            .into_iter()
            .flat_map(|it| edges.map(|last| (it, last)))
        {
            for (state, count) in [(-1, i16::MIN), (AVAILABLE, i16::MAX), (ARCHIVED, 1)] {
                let batches = vec![batch(first..=last, state, count), batch(1..=2, 1, 1)];
                story.load(&StoredState {
                    state_epoch: 0,
                    start_offset,
                    batches,
                });
                let acquired = story.fetch("ann", i32::MAX.into());
                assert!(
                    acquired
                        .iter()
                        .all(|(it, count)| *it.end() < 9 && *count > 0)
                );
                story.sleep(LOCK);
                story.begin_write();
            }
        }
    }
}
