//! Stories of the state machine that the search in `sequences_test.rs` does not reach: races within
//! one check, a store that refuses writes, and records without a fencing token.

use std::time::Duration;

use super::clusters::Sharing;
use super::machine::{FormerUse, Goal, Ownership, ReadOnly};
use super::record::Usage;
use super::testkit::{At, DAY_MS, FIRST, MOVE_DELAY_MS, World, Writes};
use crate::fault::Fault;
use barnabas_base::{TopicId, Uuid};

const OWNER: At = broker_of(FIRST);

/// What a check allows.
#[derive(Debug, PartialEq)]
enum Right {
    Deletes,
    OnlyUploads(Sharing),
    OnlyReads(ReadOnly),
}

const fn broker_of(cluster: usize) -> At {
    At { cluster, node: 0 }
}

fn right_of(world: &mut World, at: At) -> Right {
    match world.check(at, Goal::Permit) {
        Ok(permit) => permit.sharing.map_or(Right::Deletes, Right::OnlyUploads),
        Err(Fault::ReadOnly(reason)) => Right::OnlyReads(reason),
        Err(fault) => panic!("{fault}"),
    }
}

fn waits_for_days(days: u64) -> Right {
    let left = Duration::from_secs(days * 24 * 3600);
    Right::OnlyUploads(Sharing::Moved { left })
}

fn running_owner(brokers: usize) -> World {
    let mut world = World::new(brokers);
    for at in world.brokers_of(FIRST) {
        world.start(at);
        assert_eq!(right_of(&mut world, at), Right::Deletes);
    }
    world
}

fn started_copy(world: &mut World) -> At {
    let copy = world.copy(FIRST);
    for at in world.brokers_of(copy) {
        world.start(at);
    }
    broker_of(copy)
}

#[test]
fn a_take_over_between_the_read_and_the_write_of_a_check_fences_it() {
    let mut world = running_owner(1);
    let copy = world.copy(FIRST);
    world.start(OWNER);
    let paused = world.check_until_write(OWNER, Goal::Permit);
    world.take_over(copy);
    let result = world.finish(OWNER, paused);
    assert!(matches!(result, Err(Fault::ReadOnly(ReadOnly::Behind))));
    assert!(world.has_current_token(copy));
}

#[test]
fn only_one_of_two_copies_that_start_together_gets_a_permit() {
    let mut world = running_owner(1);
    let slow = started_copy(&mut world);
    let fast = started_copy(&mut world);
    let paused = world.check_until_write(slow, Goal::Permit);
    assert_eq!(right_of(&mut world, fast), waits_for_days(7));
    assert!(world.finish(slow, paused).is_err());
}

#[test]
fn a_broker_that_loses_the_race_to_its_own_cluster_gets_a_permit() {
    let mut world = running_owner(2);
    world.start(OWNER);
    let paused = world.check_until_write(OWNER, Goal::Permit);
    world.check(At { node: 1, ..OWNER }, Goal::Renewal).unwrap();
    assert_eq!(world.finish(OWNER, paused).unwrap().sharing, None);
}

#[test]
fn the_owner_of_a_full_store_deletes_and_appends_only_one_token() {
    let mut world = running_owner(1);
    world.writes = Writes::Fail;
    world.start(OWNER);
    for _ in 0..3 {
        assert_eq!(right_of(&mut world, OWNER), Right::Deletes);
        assert!(world.check(OWNER, Goal::Renewal).is_err());
    }
    assert_eq!(world.clusters[FIRST].tokens.len(), 2);
}

#[test]
fn an_unwritten_token_never_replaces_a_newer_one() {
    let mut world = running_owner(2);
    world.writes = Writes::Fail;
    assert!(world.check(OWNER, Goal::Renewal).is_err());
    let copy = world.copy(FIRST);
    world.writes = Writes::Succeed;
    world.check(At { node: 1, ..OWNER }, Goal::Renewal).unwrap();
    world.check(OWNER, Goal::Renewal).unwrap();
    assert!(!world.has_current_token(copy));
}

#[test]
fn a_moved_cluster_waits_although_a_full_store_cannot_record_that() {
    let mut world = running_owner(1);
    world.writes = Writes::Fail;
    let copy = started_copy(&mut world);
    assert_eq!(right_of(&mut world, copy), waits_for_days(7));
    world.now_ms = MOVE_DELAY_MS - DAY_MS;
    assert_eq!(right_of(&mut world, copy), waits_for_days(1));
    world.now_ms = MOVE_DELAY_MS;
    assert_eq!(right_of(&mut world, copy), Right::Deletes);
}

#[test]
fn a_copy_that_could_not_read_the_record_at_its_start_still_waits() {
    let mut world = running_owner(1);
    let copy = world.copy(FIRST);
    world.cluster_mut(copy).nodes[0].process = Some(Ownership::default());
    assert_eq!(right_of(&mut world, broker_of(copy)), waits_for_days(7));
}

#[test]
fn an_original_returns_although_a_new_broker_of_its_copy_renewed_first() {
    let mut world = running_owner(2);
    let copy = started_copy(&mut world);
    let on_empty_disk = At { node: 1, ..copy };
    world.cluster_mut(copy.cluster).nodes[1]
        .fingerprint
        .directory = 99;
    world.check(on_empty_disk, Goal::Renewal).unwrap();
    assert_eq!(right_of(&mut world, copy), waits_for_days(7));
    assert_eq!(
        right_of(&mut world, OWNER),
        Right::OnlyUploads(Sharing::Shared)
    );
}

#[test]
fn an_original_whose_disks_were_rolled_back_does_not_return() {
    let mut world = running_owner(1);
    let copy = started_copy(&mut world);
    assert_eq!(right_of(&mut world, copy), waits_for_days(7));
    world.cluster_mut(FIRST).tokens.clear();
    world.start(OWNER);
    assert_eq!(
        right_of(&mut world, OWNER),
        Right::OnlyReads(ReadOnly::Behind)
    );
}

#[test]
fn a_broker_that_has_found_the_original_ignores_one_that_has_missed_it() {
    let mut world = running_owner(2);
    world.is_connected = true;
    let copy = started_copy(&mut world);
    let refusal = right_of(&mut world, copy);
    assert!(matches!(
        refusal,
        Right::OnlyReads(ReadOnly::OriginalRuns { .. })
    ));
    world.is_connected = false;
    assert_eq!(
        right_of(&mut world, At { node: 1, ..copy }),
        waits_for_days(7)
    );
    world.is_connected = true;
    assert_eq!(right_of(&mut world, copy), refusal);
}

#[test]
fn two_idle_clusters_that_share_a_store_leave_its_record_alone() {
    let mut world = running_owner(1);
    let copy = started_copy(&mut world);
    assert_eq!(right_of(&mut world, copy), waits_for_days(7));
    assert_eq!(
        right_of(&mut world, OWNER),
        Right::OnlyUploads(Sharing::Shared)
    );
    let record = world.record.clone();
    for at in [copy, OWNER] {
        assert_eq!(
            right_of(&mut world, at),
            Right::OnlyUploads(Sharing::Shared)
        );
        assert!(world.check(at, Goal::Permit).unwrap().for_backup().is_err());
        assert_eq!(world.record, record);
    }
}

#[test]
fn a_record_without_a_token_is_judged_by_the_segments_once_for_each_start() {
    let mut world = World::new(1);
    world.record.usage = Usage::Unknown;
    world.is_store_ahead = true;
    world.start(OWNER);
    assert_eq!(
        right_of(&mut world, OWNER),
        Right::OnlyReads(ReadOnly::Behind)
    );
    world.is_store_ahead = false;
    assert_eq!(
        right_of(&mut world, OWNER),
        Right::OnlyReads(ReadOnly::Behind)
    );
    world.start(OWNER);
    assert_eq!(right_of(&mut world, OWNER), Right::Deletes);
    assert!(world.has_current_token(FIRST));
}

#[test]
fn a_broker_that_has_accepted_the_token_of_a_deleted_topic_removes_it() {
    let mut world = running_owner(1);
    world.cluster_mut(FIRST).topic_id = None;
    world.check(OWNER, Goal::Renewal).unwrap();
    assert_eq!(world.record.usage, Usage::Unused);
}

#[test]
fn an_unused_store_is_still_refused_to_a_cluster_with_another_id() {
    let mut world = World::new(1);
    let stranger = broker_of(world.add_empty_cluster());
    world.cluster_mut(stranger.cluster).id = "another id";
    world.start(stranger);
    assert!(matches!(
        world.check(stranger, Goal::Permit),
        Err(Fault::Owner(_))
    ));
}

#[test]
fn only_a_writable_broker_claims_a_store_and_only_an_unused_one() {
    let mut context = World::new(1).context(OWNER);
    assert!(context.check_claim(None).is_ok());
    let store_id = Uuid::ONE;
    for former_use in [
        FormerUse::Segments { store_id },
        FormerUse::LostList {
            topic_id: TopicId(store_id),
        },
        FormerUse::RecordInDirectory,
    ] {
        assert!(matches!(
            context.check_claim(Some(former_use)),
            Err(Fault::Owner(_))
        ));
    }
    context.read_only = Some(ReadOnly::Configured);
    assert!(matches!(context.check_claim(None), Err(Fault::ReadOnly(_))));
}

/// Starts a copy of the stopped or unreachable cluster, which takes the token.
fn moved_copy(world: &mut World, source: usize) -> At {
    let copy = broker_of(world.copy(source));
    world.start(copy);
    assert_eq!(right_of(world, copy), waits_for_days(7));
    copy
}

#[test]
fn an_original_that_the_record_has_dropped_objects_until_its_write_succeeds() {
    let mut world = running_owner(1);
    let first_copy = moved_copy(&mut world, FIRST);
    let second_copy = moved_copy(&mut world, first_copy.cluster);
    let fenced = Right::OnlyReads(ReadOnly::Behind);

    world.writes = Writes::Fail;
    assert_eq!(right_of(&mut world, OWNER), fenced);
    assert_eq!(right_of(&mut world, second_copy), waits_for_days(7));

    world.writes = Writes::Succeed;
    assert_eq!(right_of(&mut world, OWNER), fenced);
    assert!(world.has_current_token(second_copy.cluster));
    world.now_ms += MOVE_DELAY_MS;
    let shared = Right::OnlyUploads(Sharing::Shared);
    assert_eq!(right_of(&mut world, second_copy), shared);
}

#[test]
fn an_old_snapshot_does_not_object_to_the_move_of_its_cluster() {
    let mut world = running_owner(1);
    let old = broker_of(world.snapshot(FIRST));
    world.check(OWNER, Goal::Renewal).unwrap();
    let moved = broker_of(world.snapshot(FIRST));
    world.start(moved);
    assert_eq!(right_of(&mut world, moved), waits_for_days(7));

    world.start(old);
    assert_eq!(
        right_of(&mut world, old),
        Right::OnlyReads(ReadOnly::Behind)
    );
    world.now_ms += MOVE_DELAY_MS;
    assert_eq!(right_of(&mut world, moved), Right::Deletes);
}

#[test]
fn a_waiting_cluster_that_was_rolled_back_in_place_does_not_object() {
    let mut world = running_owner(1);
    let moved = moved_copy(&mut world, FIRST);
    let earlier = world.clusters[moved.cluster].clone();
    world.check(moved, Goal::Renewal).unwrap();
    world.clusters[moved.cluster] = earlier;
    world.start(moved);
    let record = world.record.clone();
    assert_eq!(
        right_of(&mut world, moved),
        Right::OnlyReads(ReadOnly::Behind)
    );
    assert_eq!(world.record, record);
}

#[test]
fn a_snapshot_of_a_waiting_cluster_on_the_first_host_goes_on_waiting() {
    let mut world = running_owner(1);
    let moved = broker_of(world.snapshot(FIRST));
    world.start(moved);
    assert_eq!(right_of(&mut world, moved), waits_for_days(7));

    let back = broker_of(world.snapshot(moved.cluster));
    let first_place = world.clusters[FIRST].nodes[0].fingerprint;
    world.cluster_mut(back.cluster).nodes[0].fingerprint = first_place;
    world.start(back);
    for _ in 0..2 {
        assert_eq!(right_of(&mut world, back), waits_for_days(7));
    }

    assert_eq!(
        right_of(&mut world, moved),
        Right::OnlyReads(ReadOnly::Behind)
    );
    assert_eq!(
        right_of(&mut world, back),
        Right::OnlyUploads(Sharing::Shared)
    );
}
