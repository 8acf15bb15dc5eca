//! Tests of classic groups in every state, with concurrent requests and late members.

use std::time::Duration;

use crate::group::machine::JournalEntry;
use crate::group::records::GroupRecord;
use crate::group::requests::SyncGroup;
use crate::group::scenario::{
    GroupScenario, JoinOptions, arc, group_shard, new_group, secs, stable_group,
};
use barnabas_protocol::error::ErrorCode::{
    FencedInstanceId, GroupIdNotFound, GroupMaxSizeReached, IllegalGeneration,
    InconsistentGroupProtocol, InvalidGroupId, InvalidSessionTimeout, MemberIdRequired,
    None as NoError, RebalanceInProgress, UnknownMemberId, UnknownServerError,
};
use barnabas_state_machine::Machine;

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

/// Join options of a static member.
fn static_member(name: &'static str) -> JoinOptions {
    JoinOptions {
        instance: Some(name),
        ..JoinOptions::default()
    }
}

#[test]
fn a_lone_new_member_rejoins_with_its_id_and_becomes_leader() {
    let mut it = new_group();
    let first = it.joins_at_once("");
    assert_eq!(first.error, MemberIdRequired);
    assert!(first.member.starts_with("client-"), "{}", first.member);
    assert_eq!(it.state(), "Empty");
    let again = it.joins(&first.member);
    assert_eq!(it.join_error(again), None);
    assert_eq!(it.state(), "PreparingRebalance");
    it.sleeps(secs(3));
    let joined = it.join_result(again).unwrap();
    assert_eq!((joined.error, joined.generation), (NoError, 1));
    assert_eq!(joined.leader, first.member);
    assert_eq!(joined.protocol.as_deref(), Some("range"));
    assert_eq!(joined.protocol_type.as_deref(), Some("consumer"));
    assert_eq!(joined.members.len(), 1);
    assert_eq!(&joined.members[0].metadata[..], b"of-range");
    assert_eq!(it.state(), "CompletingRebalance");
    it.sync_all(&[first.member]);
    assert_eq!(it.state(), "Stable");
    it.reloads();
    assert_eq!(it.state(), "Stable");
}

#[test]
fn a_group_disappears_if_its_first_member_never_rejoins() {
    let mut it = new_group();
    it.joins("");
    assert_eq!(it.state(), "Empty");
    assert!(it.new_records().is_empty());
    it.sleeps(secs(10));
    assert_eq!(it.state(), "Dead");
    let joined = it.joins_at_once("");
    it.leaves(&joined.member, None).unwrap();
    assert_eq!(it.state(), "Dead");
}

#[test]
fn a_join_of_version_3_needs_no_member_id() {
    let mut it = new_group();
    it.join_options.version = 3;
    let first = it.joins("");
    assert_eq!(it.join_error(first), None);
    it.sleeps(secs(3));
    assert_eq!(it.join_result(first).unwrap().generation, 1);
}

#[test]
fn group_metadata_records_match_those_of_kafka() {
    let mut it = new_group();
    // A subscription to the topic `t`.
    let subscription = "\0\0\0\0\0\u{1}\0\u{1}t\0\0\0\0";
    it.join_options.protocols = vec![("range", subscription)];
    let members = it.stable_group(1);
    let written = it.new_records();
    let [
        GroupRecord::GroupMetadata(_, Some(reserved)),
        GroupRecord::GroupMetadata(key, Some(value)),
    ] = &written[..]
    else {
        panic!("{written:?}");
    };
    assert_eq!((&*reserved.protocol_type, reserved.generation), ("", 0));
    assert!(reserved.members.is_empty() && reserved.protocol.is_none());
    assert_eq!(&*key.group, "g");
    assert_eq!((&*value.protocol_type, value.generation), ("consumer", 1));
    assert_eq!(value.protocol.as_deref(), Some("range"));
    assert_eq!(value.leader.as_ref(), Some(&members[0]));
    assert_eq!(value.members.len(), 1);
    let member = &value.members[0];
    assert_eq!(
        (&*member.client_id, &*member.client_host),
        ("client", "/127.0.0.1")
    );
    assert_eq!(
        (member.session_timeout, member.rebalance_timeout),
        (10_000, 60_000)
    );
    assert_eq!(&member.subscription[..], subscription.as_bytes());
    assert_eq!(&member.assignment[..], members[0].as_bytes());

    it.leaves(&members[0], None).unwrap();
    let written = it.new_records();
    let [GroupRecord::GroupMetadata(_, Some(empty))] = &written[..] else {
        panic!("{written:?}");
    };
    assert_eq!((&*empty.protocol_type, empty.generation), ("consumer", 2));
    assert!(empty.members.is_empty() && empty.protocol.is_none() && empty.leader.is_none());
    it.reloads();
    assert_eq!(it.state(), "Empty");
}

#[test]
fn new_members_extend_the_initial_rebalance_delay() {
    let mut it = new_group();
    let (_, first) = it.joins_as_new_member();
    it.sleeps(secs(2));
    let (_, second) = it.joins_as_new_member();
    it.sleeps(secs(2));
    assert_eq!(it.join_error(first), None);
    it.sleeps(secs(2));
    assert_eq!(it.join_result(first).unwrap().generation, 1);
    assert_eq!(it.join_result(second).unwrap().generation, 1);
}

#[test]
fn assigning_a_member_id_does_not_extend_the_initial_rebalance() {
    let mut it = new_group();
    let (_, first) = it.joins_as_new_member();
    it.sleeps(secs(1));
    assert_eq!(it.joins_at_once("").error, MemberIdRequired);
    it.sleeps(secs(2));
    assert_eq!(it.join_error(first), Some(NoError));
}

#[test]
fn the_initial_rebalance_ends_at_the_rebalance_timeout() {
    let mut it = new_group();
    it.join_options.rebalance = secs(7);
    let (_, first) = it.joins_as_new_member();
    for _ in 0..3 {
        it.sleeps(ms(2300));
        it.joins_as_new_member();
    }
    it.sleeps(ms(200));
    assert_eq!(it.join_result(first).unwrap().generation, 1);
}

#[test]
fn without_a_configured_delay_a_lone_member_starts_after_30_ms() {
    let mut it = group_shard(&[]);
    let (_, first) = it.joins_as_new_member();
    it.sleeps(ms(29));
    assert_eq!(it.join_error(first), None);
    it.sleeps(ms(1));
    assert_eq!(it.join_result(first).unwrap().generation, 1);
}

#[test]
fn members_that_start_together_share_one_rebalance() {
    let mut it = group_shard(&[]);
    let mut tickets = Vec::new();
    for _ in 0..50 {
        let joined = it.joins_at_once("");
        it.sleeps(ms(20));
        tickets.push(it.joins(&joined.member));
        it.sleeps(ms(15));
    }
    it.sleeps(ms(30));
    for request_id in tickets {
        assert_eq!(it.join_result(request_id).unwrap().generation, 1);
    }
}

#[test]
fn without_a_configured_delay_the_initial_rebalance_ends_after_3_seconds() {
    let mut it = group_shard(&[]);
    let (_, first) = it.joins_as_new_member();
    for _ in 0..149 {
        it.sleeps(ms(20));
        assert_eq!(it.join_error(first), None);
        it.joins_as_new_member();
    }
    it.sleeps(ms(20));
    assert_eq!(it.join_result(first).unwrap().generation, 1);
}

#[test]
fn a_rebalance_completes_when_the_last_member_rejoins() {
    let (mut it, members) = stable_group(3);
    let leader = it.joins(&members[0]);
    assert_eq!(it.state(), "PreparingRebalance");
    for member in &members[1..] {
        assert_eq!(it.heartbeats(member, 1), Err(RebalanceInProgress));
    }
    let second = it.joins(&members[1]);
    assert_eq!(it.join_error(leader), None);
    let third = it.joins(&members[2]);
    for request_id in [leader, second, third] {
        assert_eq!(it.join_result(request_id).unwrap().generation, 2);
    }
}

// Regression test for KAFKA-9752.
#[test]
fn an_unused_member_id_delays_a_rebalance_for_one_session_timeout() {
    let (mut it, members) = stable_group(1);
    assert_eq!(it.joins_at_once("").error, MemberIdRequired);
    assert_eq!(it.state(), "Stable");
    let rejoin = it.joins(&members[0]);
    assert_eq!(it.join_error(rejoin), None);
    it.sleeps(secs(9));
    assert_eq!(it.join_error(rejoin), None);
    it.sleeps(secs(1));
    assert_eq!(it.join_result(rejoin).unwrap().generation, 2);
}

// Regression test for KAFKA-9752 and KAFKA-7610.
#[test]
fn a_new_member_that_disconnects_while_joining_is_removed() {
    let mut it = new_group();
    it.join_options.version = 3;
    it.joins("");
    it.joins("");
    it.sleeps(secs(6));
    // The client of one of the two members is gone, so that member never syncs.
    assert_eq!((it.state(), it.member_count()), ("CompletingRebalance", 2));
    let alive = it.group_description().unwrap().members[0].member.clone();
    let gone = it.group_description().unwrap().members[1].member.clone();
    assert_eq!(it.heartbeats(&alive, 1), Ok(()));
    it.sends_sync(&alive, 1);
    it.sleeps(secs(5));
    assert_eq!(it.heartbeats(&alive, 1), Ok(()));
    it.sleeps(secs(6));
    assert_eq!(it.heartbeats(&gone, 1), Err(UnknownMemberId));
    let joined = it.joins_at_once(&alive);
    assert_eq!((joined.generation, joined.members.len()), (2, 1));
}

#[test]
fn a_member_that_does_not_rejoin_in_time_is_removed() {
    let mut it = new_group();
    it.join_options.rebalance = secs(5);
    it.join_options.session = secs(30);
    let members = it.stable_group(3);
    let first = it.joins(&members[0]);
    let second = it.joins(&members[1]);
    it.sleeps(secs(5));
    let joined = it.join_result(first).unwrap();
    assert_eq!((joined.generation, joined.members.len()), (2, 2));
    assert_eq!(it.join_result(second).unwrap().generation, 2);
    assert_eq!(it.heartbeats(&members[2], 1), Err(UnknownMemberId));
}

#[test]
fn a_member_that_does_not_sync_in_time_is_removed_and_the_group_rebalances() {
    let mut it = new_group();
    it.join_options.rebalance = secs(5);
    it.join_options.session = secs(30);
    let (first, first_join) = it.joins_as_new_member();
    let (second, second_join) = it.joins_as_new_member();
    it.sleeps(secs(6));
    assert_eq!(it.join_result(first_join).unwrap().error, NoError);
    let leads = it.join_result(second_join).unwrap().leader;
    let follower = if leads == first { &second } else { &first };
    let waiting = it.sends_sync(follower, 1);
    it.sleeps(secs(5));
    assert_eq!(it.sync_result(waiting), Some(Err(RebalanceInProgress)));
    assert_eq!((it.state(), it.member_count()), ("PreparingRebalance", 1));
    assert_eq!(it.joins_at_once(follower).generation, 2);
}

#[test]
fn another_member_leads_after_the_leader_leaves() {
    let mut it = new_group();
    it.join_options.rebalance = secs(5);
    it.join_options.session = secs(60);
    let members = it.stable_group(2);
    it.leaves(&members[0], None).unwrap();
    let joined = it.joins_at_once(&members[1]);
    assert_eq!((joined.generation, &joined.leader), (2, &members[1]));
}

#[test]
fn a_silent_member_is_removed_and_the_others_rebalance() {
    let (mut it, members) = stable_group(2);
    it.sleeps(secs(6));
    it.heartbeats(&members[0], 1).unwrap();
    it.sleeps(secs(5));
    assert_eq!(it.heartbeats(&members[0], 1), Err(RebalanceInProgress));
    assert_eq!(it.heartbeats(&members[1], 1), Err(UnknownMemberId));
    assert_eq!(it.joins_at_once(&members[0]).members.len(), 1);
}

#[test]
fn a_group_becomes_empty_when_all_sessions_expire() {
    let mut it = new_group();
    it.stable_group(3);
    it.sleeps(secs(11));
    it.sleeps(secs(60));
    assert_eq!((it.state(), it.member_count()), ("Empty", 0));
}

#[test]
fn a_member_waiting_for_a_join_response_needs_no_heartbeat() {
    let (mut it, members) = stable_group(2);
    let waiting = it.joins(&members[0]);
    it.heartbeats(&members[1], 1).unwrap_err();
    for _ in 0..4 {
        it.sleeps(secs(9));
        assert_eq!(it.heartbeats(&members[1], 1), Err(RebalanceInProgress));
    }
    assert_eq!(it.join_error(waiting), None);
    let other = it.joins(&members[1]);
    assert_eq!(it.join_error(waiting), Some(NoError));
    assert_eq!(it.join_error(other), Some(NoError));
}

#[test]
fn followers_stay_members_when_the_leader_never_syncs() {
    let (mut it, members) = stable_group(3);
    let joining: Vec<_> = members.iter().map(|member| it.joins(member)).collect();
    let leader = it.join_result(joining[0]).unwrap().leader;
    let followers: Vec<_> = members.iter().filter(|it| **it != leader).collect();
    // All member sessions start with the join responses, so they also expire together.
    let generation = it.generation();
    let syncs = followers.iter().map(|id| it.sends_sync(id, generation));
    let waiting: Vec<_> = syncs.collect();
    it.sleeps(secs(10));
    for request_id in waiting {
        assert_eq!(it.sync_result(request_id), Some(Err(RebalanceInProgress)));
    }
    assert_eq!((it.state(), it.member_count()), ("PreparingRebalance", 2));
    it.sleeps(secs(9));
    let again: Vec<_> = followers.iter().map(|member| it.joins(member)).collect();
    for request_id in again {
        assert_eq!(it.join_error(request_id), Some(NoError));
    }
    // Member sessions restart after the failed syncs, so members without heartbeats are removed.
    it.sleeps(secs(20));
    assert_eq!(it.member_count(), 0);
}

#[test]
fn a_follower_that_missed_its_join_response_gets_it_again() {
    let (mut it, members) = stable_group(2);
    let joined = it.joins_at_once(&members[1]);
    assert_eq!((joined.error, joined.generation), (NoError, 1));
    assert!(joined.members.is_empty());
    assert_eq!(it.state(), "Stable");
    assert_eq!(it.syncs(&members[1], 1), Ok(members[1].to_string()));
}

#[test]
fn a_rejoin_of_the_leader_or_with_new_metadata_starts_a_rebalance() {
    let (mut it, members) = stable_group(2);
    it.join_options.protocols = vec![("range", "changed")];
    let changed = it.joins(&members[1]);
    assert_eq!(it.join_error(changed), None);
    assert_eq!(it.state(), "PreparingRebalance");
    assert_eq!(it.joins_at_once(&members[0]).generation, 2);
    // Before the leader has synced, only a rejoin with new metadata starts another rebalance.
    it.join_result(changed).unwrap();
    assert_eq!(it.joins_at_once(&members[1]).generation, 2);
    it.join_options.protocols = vec![("range", "changed again")];
    let other = it.joins(&members[1]);
    assert_eq!(it.join_error(other), None);
}

#[test]
fn each_group_state_returns_its_own_error_codes() {
    let mut it = new_group();
    assert_eq!(it.heartbeats("x", 0), Err(UnknownMemberId));
    assert_eq!(it.syncs("x", 0), Err(UnknownMemberId));
    assert_eq!(it.leaves("x", None), Err(UnknownMemberId));

    let members = it.stable_group(2);
    assert_eq!(it.heartbeats(&members[1], 0), Err(IllegalGeneration));
    assert_eq!(it.heartbeats(&members[1], 2), Err(IllegalGeneration));
    assert_eq!(it.heartbeats("x", 1), Err(UnknownMemberId));
    assert_eq!(it.syncs(&members[1], 0), Err(IllegalGeneration));
    assert_eq!(it.syncs("x", 1), Err(UnknownMemberId));
    assert_eq!(it.joins_at_once("x").error, UnknownMemberId);

    // Errors in the state PreparingRebalance.
    let leader = it.joins(&members[0]);
    assert_eq!(it.heartbeats(&members[1], 1), Err(RebalanceInProgress));
    assert_eq!(it.heartbeats(&members[1], 0), Err(IllegalGeneration));
    assert_eq!(it.syncs(&members[1], 1), Err(RebalanceInProgress));

    // Errors in the state CompletingRebalance.
    let other = it.joins(&members[1]);
    assert_eq!(it.join_error(leader), Some(NoError));
    assert_eq!(it.join_error(other), Some(NoError));
    assert_eq!(it.heartbeats(&members[1], 2), Ok(()));
    assert_eq!(it.heartbeats(&members[1], 1), Err(IllegalGeneration));
    it.sync_all(&members);

    // Errors in the state Empty.
    for member in &members {
        it.leaves(member, None).unwrap();
    }
    assert_eq!(it.state(), "Empty");
    assert_eq!(it.heartbeats(&members[0], 3), Err(UnknownMemberId));
    assert_eq!(it.joins_at_once(&members[0]).error, UnknownMemberId);
}

#[test]
fn a_heartbeat_with_the_wrong_instance_id_is_refused() {
    let mut it = new_group();
    it.join_options = static_member("i");
    let member = it.joins_empty_group().member;
    let mut heartbeats = |instance, member: &str| it.heartbeats_as(Some(instance), member, 1);
    assert_eq!(heartbeats("i", &member), Ok(()));
    assert_eq!(heartbeats("other", &member), Err(UnknownMemberId));
    assert_eq!(heartbeats("i", "i-somebody"), Err(FencedInstanceId));
}

// Regression test for KAFKA-8500.
#[test]
fn a_static_member_rejoins_without_a_rebalance() {
    let mut it = new_group();
    it.join_options = static_member("i");
    let request_id = it.joins("");
    it.join_options = JoinOptions::default();
    let (dynamic, other) = it.joins_as_new_member();
    it.sleeps(secs(6));
    let old = it.join_result(request_id).unwrap();
    assert!(old.member.starts_with("i-"), "{}", old.member);
    it.join_result(other).unwrap();
    it.sync_all(&[old.member.clone(), dynamic]);
    it.reloads();

    it.join_options = static_member("i");
    let joined = it.joins_at_once("");
    assert_eq!((joined.error, joined.generation), (NoError, 1));
    assert_ne!(joined.member, old.member);
    let leads = old.leader == old.member;
    assert_eq!(joined.skip_assignment, leads);
    assert_eq!(joined.members.len(), if leads { 2 } else { 0 });
    assert_eq!(it.state(), "Stable");
    assert_eq!(it.syncs(&joined.member, 1), Ok(old.member.to_string()));
    // The old member id is fenced in requests with the instance id, and unknown in others.
    let heartbeat = it.heartbeats_as(Some("i"), &old.member, 1);
    assert_eq!(heartbeat, Err(FencedInstanceId));
    assert_eq!(it.heartbeats(&old.member, 1), Err(UnknownMemberId));
    assert_eq!(it.joins_at_once(&old.member).error, FencedInstanceId);
    it.reloads();
    assert_eq!(it.heartbeats(&joined.member, 1), Ok(()));
}

#[test]
fn a_static_leader_before_version_9_gets_its_old_id_as_leader() {
    let mut it = new_group();
    it.join_options = static_member("i");
    it.join_options.version = 8;
    let old = it.joins_empty_group().member;
    it.sync_all(std::slice::from_ref(&old));
    let joined = it.joins_at_once("");
    assert_eq!((joined.leader, joined.skip_assignment), (old, false));
    assert!(joined.members.is_empty());
}

#[test]
fn of_two_members_with_one_instance_id_the_older_is_fenced() {
    let mut it = new_group();
    it.join_options = static_member("i");
    let first = it.joins("");
    let second = it.joins("");
    let fenced = it.join_result(first).unwrap();
    assert_eq!(fenced.error, FencedInstanceId);
    it.sleeps(secs(3));
    let joined = it.join_result(second).unwrap();
    assert_eq!((joined.error, joined.members.len()), (NoError, 1));
    // A third member with the same instance id joins while the second waits for its assignment.
    let third = it.joins("");
    assert_eq!(it.heartbeats(&joined.member, 1), Err(UnknownMemberId));
    assert_eq!(it.join_result(third).unwrap().generation, 2);
}

#[test]
fn a_static_member_that_changes_the_selected_protocol_starts_a_rebalance() {
    let mut it = new_group();
    it.join_options = static_member("i");
    it.join_options.protocols = vec![("a", "1"), ("b", "2")];
    let old = it.joins_empty_group();
    assert_eq!(old.protocol.as_deref(), Some("a"));
    it.sync_all(&[old.member]);
    it.join_options.protocols = vec![("b", "2"), ("a", "1")];
    let new = it.joins_at_once("");
    assert_eq!((new.generation, new.protocol.as_deref()), (2, Some("b")));
}

#[test]
fn an_absent_static_member_survives_a_rebalance() {
    let mut it = new_group();
    it.join_options = static_member("i");
    it.join_options.session = secs(600);
    it.join_options.rebalance = secs(5);
    let away = it.joins("");
    it.join_options.instance = None;
    let (here, request_id) = it.joins_as_new_member();
    it.sleeps(secs(6));
    let away = it.join_result(away).unwrap().member;
    it.join_result(request_id).unwrap();
    it.sync_all(&[away, here.clone()]);
    it.join_options.protocols = vec![("range", "changed")];
    let again = it.joins(&here);
    it.sleeps(secs(5));
    let joined = it.join_result(again).unwrap();
    assert_eq!((joined.generation, joined.members.len()), (2, 2));
    assert_eq!(joined.leader, here);
}

#[test]
fn a_rebalance_restarts_the_session_of_an_absent_static_member() {
    let mut it = new_group();
    let options = |instance| JoinOptions {
        instance,
        rebalance: secs(4),
        ..JoinOptions::default()
    };
    let away = it.joins_with("", &options(Some("i")));
    let here = it.joins_with("", &options(Some("j")));
    it.sleeps(secs(4));
    let away = it.join_result(away).unwrap().member;
    let here = it.join_result(here).unwrap().member;
    it.sync_all(&[away, here.clone()]);
    // One of the two members sends nothing from now on. Its session lasts ten seconds.
    it.sleeps(secs(5));
    let changed = JoinOptions {
        protocols: vec![("range", "changed")],
        ..options(Some("j"))
    };
    let again = it.joins_with(&here, &changed);
    it.sleeps(secs(4));
    assert_eq!(it.join_error(again), Some(NoError));
    it.sleeps(secs(2));
    assert_eq!(it.member_count(), 2);
}

#[test]
fn an_operator_removes_a_static_member_by_instance_id() {
    let mut it = new_group();
    it.join_options = static_member("i");
    let member = it.joins_empty_group().member;
    it.sync_all(std::slice::from_ref(&member));
    assert_eq!(it.leaves("", Some("nobody")), Err(UnknownMemberId));
    assert_eq!(it.leaves("", None), Err(UnknownMemberId));
    assert_eq!(it.leaves("i-other", Some("i")), Err(FencedInstanceId));
    assert_eq!(it.leaves("", Some("i")), Ok(()));
    assert_eq!(it.state(), "Empty");
    assert_eq!(it.heartbeats(&member, 1), Err(UnknownMemberId));
}

// Regression test for KAFKA-8678.
#[test]
fn one_request_removes_several_members_with_a_result_each() {
    let mut it = new_group();
    it.join_options = static_member("i");
    it.joins("");
    it.join_options = JoinOptions::default();
    let (dynamic, _) = it.joins_as_new_member();
    it.sleeps(secs(6));
    let left = it.all_leave(&[(&dynamic, None), ("x", None), ("", Some("i"))]);
    assert_eq!(left, [Ok(()), Err(UnknownMemberId), Ok(())]);
    assert_eq!(it.state(), "Empty");
}

#[test]
fn leaving_fails_waiting_join_and_sync_requests() {
    let (mut it, members) = stable_group(3);
    let waiting = it.joins(&members[0]);
    it.leaves(&members[0], None).unwrap();
    assert_eq!(it.join_error(waiting), Some(UnknownMemberId));
    let leader = &members[1];
    let follower = &members[2];
    let first = it.joins(leader);
    assert_eq!(it.joins_at_once(follower).generation, 2);
    assert_eq!(it.join_result(first).unwrap().generation, 2);
    let syncing = it.sends_sync(follower, 2);
    it.leaves(leader, None).unwrap();
    assert_eq!(it.sync_result(syncing), Some(Err(RebalanceInProgress)));
}

#[test]
fn a_rebalance_completes_when_the_last_missing_member_leaves() {
    let (mut it, members) = stable_group(2);
    let waiting = it.joins(&members[0]);
    it.leaves(&members[1], None).unwrap();
    assert_eq!(it.join_result(waiting).unwrap().members.len(), 1);
}

fn group_of_at_most_two() -> GroupScenario {
    group_shard(&[
        ("group.max.size", "2"),
        ("group.initial.rebalance.delay.ms", "0"),
    ])
}

#[test]
fn group_size_and_session_timeout_are_limited() {
    let mut it = group_of_at_most_two();
    for session in [secs(5), secs(1801)] {
        it.join_options.session = session;
        assert_eq!(it.joins_at_once("").error, InvalidSessionTimeout);
    }
    it.join_options = JoinOptions::default();
    it.group = arc("");
    assert_eq!(it.joins_at_once("").error, InvalidGroupId);
    assert_eq!(it.heartbeats("x", 1), Err(InvalidGroupId));
    assert_eq!(it.syncs("x", 1), Err(InvalidGroupId));
    it.group = arc("g");
    let members = it.stable_group(2);
    assert_eq!(it.joins_at_once("").error, GroupMaxSizeReached);
    let generation = it.generation();
    assert_eq!(it.heartbeats(&members[1], generation), Ok(()));
}

#[test]
fn a_static_member_may_join_a_full_group_before_the_others_rejoin() {
    let mut it = group_of_at_most_two();
    let members = it.stable_group(2);
    let first = it.joins(&members[0]);
    it.join_options = static_member("i");
    let fixed = it.joins("");
    assert_eq!(it.join_error(fixed), None);
    it.join_options = JoinOptions::default();
    assert_eq!(it.joins_at_once(&members[1]).error, GroupMaxSizeReached);
    assert_eq!(it.join_result(first).unwrap().members.len(), 2);
    assert_eq!(it.join_error(fixed), Some(NoError));
}

#[test]
fn a_loaded_group_above_the_size_limit_rebalances() {
    let mut it = new_group();
    it.stable_group(3);
    let records = it.new_records().into_iter();
    let mut smaller = group_shard(&[("group.max.size", "2")]);
    let entries = records.map(JournalEntry::Record);
    smaller.scenario.appends(entries.collect());
    smaller.reloads();
    assert_eq!(smaller.state(), "PreparingRebalance");
}

// Regression test for KAFKA-15647.
#[test]
fn a_member_must_share_a_protocol_with_all_others() {
    let mut it = new_group();
    it.join_options.protocol_type = "";
    assert_refused(&mut it);
    it.join_options.protocol_type = "consumer";
    it.join_options.protocols = Vec::new();
    assert_refused(&mut it);
    assert!(it.listed_groups().is_empty());

    it.join_options.protocols = vec![("a", "1"), ("b", "1")];
    it.joins_as_new_member();
    it.join_options.protocols = vec![("c", "1")];
    assert_refused(&mut it);
    it.join_options.protocol_type = "connect";
    it.join_options.protocols = vec![("a", "1")];
    assert_refused(&mut it);
    it.join_options.protocol_type = "consumer";
    it.join_options.protocols = vec![("c", "1"), ("b", "2")];
    let (_, second) = it.joins_as_new_member();
    it.sleeps(secs(6));
    let joined = it.join_result(second).unwrap();
    assert_eq!(joined.protocol.as_deref(), Some("b"));
}

#[track_caller]
fn assert_refused(it: &mut GroupScenario) {
    assert_eq!(it.joins_at_once("").error, InconsistentGroupProtocol);
}

#[test]
fn members_vote_for_the_protocol() {
    let mut it = new_group();
    let ballots: [&[(&str, &str)]; 3] = [
        &[("a", ""), ("b", ""), ("c", "")],
        &[("c", ""), ("b", ""), ("a", "")],
        &[("c", ""), ("d", ""), ("a", ""), ("b", "")],
    ];
    let mut last = None;
    for vote in ballots {
        it.join_options.protocols = vote.to_vec();
        last = Some(it.joins_as_new_member().1);
    }
    it.sleeps(secs(9));
    let joined = it.join_result(last.unwrap()).unwrap();
    assert_eq!(joined.protocol.as_deref(), Some("c"));
}

#[test]
fn a_sync_must_name_the_protocol_of_the_group() {
    let mut it = new_group();
    let (member, request_id) = it.joins_as_new_member();
    it.sleeps(secs(3));
    it.join_result(request_id).unwrap();
    for (protocol_type, protocol, expected) in [
        ("consumer", "roundrobin", Err(InconsistentGroupProtocol)),
        ("connect", "range", Err(InconsistentGroupProtocol)),
        ("consumer", "range", Ok(String::new())),
    ] {
        let request_id = it.sends(SyncGroup {
            protocol_type: Some(arc(protocol_type)),
            protocol: Some(arc(protocol)),
            ..it.sync_request(&member, 1)
        });
        assert_eq!(it.sync_result(request_id), Some(expected));
    }
}

#[test]
fn an_assignment_too_large_for_a_record_is_refused() {
    let mut it = new_group();
    let (member, request_id) = it.joins_as_new_member();
    it.sleeps(secs(3));
    it.join_result(request_id).unwrap();
    let large = vec![(member.clone(), vec![0; 20_000].into())];
    let refused = it.sends_assignments(&member, 1, large);
    assert_eq!(it.sync_result(refused), Some(Err(UnknownServerError)));
    assert_eq!(it.joins_at_once(&member).generation, 2);
    it.sync_all(&[member]);
}

#[test]
fn a_waiting_join_is_lost_when_the_coordinator_moves() {
    let (mut it, members) = stable_group(2);
    let waiting = it.joins(&members[0]);
    it.reloads();
    assert_eq!(it.join_error(waiting), None);
    assert_eq!((it.state(), it.generation()), ("Stable", 1));
    assert_eq!(it.heartbeats(&members[0], 1), Ok(()));
    it.sleeps(secs(5));
    it.reloads();
    // Each member gets a new session when the coordinator is reloaded.
    it.sleeps(secs(9));
    assert_eq!(it.member_count(), 2);
    it.sleeps(secs(1));
    assert_eq!(it.heartbeats(&members[0], 1), Err(UnknownMemberId));
}

#[test]
fn a_repeated_request_replaces_the_waiting_one() {
    let (mut it, members) = stable_group(2);
    let first = it.joins(&members[0]);
    let second = it.joins(&members[0]);
    assert_eq!(it.join_error(first), Some(RebalanceInProgress));
    let other = it.joins(&members[1]);
    assert_eq!(it.join_error(second), Some(NoError));
    assert_eq!(it.join_error(other), Some(NoError));
    let first = it.sends_sync(&members[1], 2);
    let second = it.sends_sync(&members[1], 2);
    assert_eq!(it.sync_result(first), Some(Err(RebalanceInProgress)));
    let assignments = vec![(members[1].clone(), "assigned".into())];
    it.sends_assignments(&members[0], 2, assignments);
    assert_eq!(it.sync_result(second), Some(Ok("assigned".into())));
}

#[test]
fn member_metadata_is_described_only_while_the_group_is_stable() {
    let (mut it, members) = stable_group(1);
    let stable = it.group_description().unwrap();
    assert_eq!((stable.state, &*stable.protocol), ("Stable", "range"));
    assert_eq!(&stable.members[0].metadata[..], b"of-range");
    assert_eq!(&stable.members[0].assignment[..], members[0].as_bytes());
    it.joins("");
    it.joins(&members[0]);
    let preparing = it.group_description().unwrap();
    assert_eq!(
        (preparing.state, &*preparing.protocol),
        ("PreparingRebalance", "")
    );
    assert!(preparing.members[0].metadata.is_empty());
    assert_eq!(&preparing.members[0].assignment[..], members[0].as_bytes());
    it.sleeps(secs(11));
    let completing = it.group_description().unwrap();
    assert_eq!(completing.state, "CompletingRebalance");
    assert!(completing.members[0].assignment.is_empty());
    it.group = arc("other");
    let refused = it.group_description().unwrap_err();
    assert_eq!(refused.code, GroupIdNotFound);
}

#[test]
fn a_member_cannot_rejoin_with_protocols_that_the_others_lack() {
    let (mut it, members) = stable_group(2);
    it.join_options.protocols = vec![("mine", "1")];
    let refused = it.joins_at_once(&members[1]);
    assert_eq!(
        (refused.error, &refused.member),
        (InconsistentGroupProtocol, &members[1])
    );
    assert_eq!((it.state(), it.member_count()), ("Stable", 2));
}

#[test]
fn a_loaded_member_without_a_rebalance_timeout_has_its_session_timeout_to_rejoin() {
    let (mut it, members) = stable_group(2);
    let mut record = it.new_records().pop().unwrap();
    let GroupRecord::GroupMetadata(_, Some(value)) = &mut record else {
        panic!("{record:?}");
    };
    // Version 0 of the record has no such field.
    for member in &mut value.members {
        member.rebalance_timeout = -1;
    }
    it.scenario.appends(vec![JournalEntry::Record(record)]);
    it.reloads();
    it.leaves(&members[1], None).unwrap();
    it.sleeps(secs(9));
    assert_eq!(it.heartbeats(&members[0], 1), Err(RebalanceInProgress));
    it.sleeps(secs(1));
    assert_eq!(it.heartbeats(&members[0], 1), Err(UnknownMemberId));
}

/// A group that has just begun to rebalance. Its only member is static, has this rebalance timeout,
/// and does not rejoin.
fn group_with_absent_static_member(rebalance: Duration) -> GroupScenario {
    let mut it = new_group();
    let options = JoinOptions {
        session: secs(600),
        rebalance,
        ..static_member("i")
    };
    let (leaving, _) = it.joins_as_new_member();
    let away = it.joins_with("", &options);
    it.sleeps(secs(6));
    let away = it.join_result(away).unwrap().member;
    it.sync_all(&[away, leaving.clone()]);
    it.leaves(&leaving, None).unwrap();
    it
}

#[test]
fn a_rebalance_of_absent_static_members_goes_on_until_a_member_joins() {
    let mut it = group_with_absent_static_member(secs(5));
    it.sleeps(secs(12));
    assert_eq!((it.state(), it.generation()), ("PreparingRebalance", 1));
    let (new, request_id) = it.joins_as_new_member();
    it.sleeps(secs(3));
    let joined = it.join_result(request_id).unwrap();
    assert_eq!((joined.generation, joined.members.len()), (2, 2));
    assert_eq!(joined.leader, new);
}

#[test]
fn an_absent_static_member_without_a_rebalance_timeout_does_not_keep_the_coordinator_busy() {
    let mut it = group_with_absent_static_member(Duration::ZERO);
    let now = it.scenario.now();
    let machine = &mut it.scenario.machine;
    assert_eq!(machine.next_deadline(), Some(now.instant));
    machine.expire_timer(now);
    assert!(machine.next_deadline() > Some(now.instant));
    let (_, request_id) = it.joins_as_new_member();
    it.sleeps(secs(1));
    assert_eq!(it.join_result(request_id).unwrap().generation, 2);
}
