//! Stories of share groups.

use std::collections::BTreeSet;

use super::testkit::{ShareScenario, heartbeat, new_offsets, repeated, share_group};
use crate::group::consumer::testkit::{join_request, topic_id};
use crate::group::machine::JournalEntry;
use crate::group::records::GroupRecord;
use crate::group::requests::{
    AlterShareOffsets, DeleteShareGroup, DeleteShareOffsets, DeleteTopicOffsets, ExpireOffsets,
    PartitionFailures, ShareHeartbeat,
};
use crate::group::scenario::{arc, secs};
use crate::testkit::new_topic_records;
use barnabas_base::{TopicId, Uuid};
use barnabas_protocol::error::ErrorCode;

const ALL_OF_T: &str = "2 = t:0,1,2,3";

/// A group that has had a member with the topic `t`.
fn empty_group() -> ShareScenario {
    let mut story = share_group(&[]);
    assert_eq!(story.heartbeats("ann", 0, &["t"]), ALL_OF_T);
    assert_eq!(story.heartbeats("ann", -1, &[]), "-1");
    story
}

fn delete_group() -> DeleteShareGroup {
    DeleteShareGroup { group: arc("g") }
}

#[test]
fn the_first_response_has_epoch_2_and_all_partitions() {
    let mut story = share_group(&[]);
    let result = story.exchanges(heartbeat("ann", 0, &["t"])).unwrap();
    assert_eq!((result.epoch, result.interval), (2, secs(5)));
    assert_eq!(result.assignment.unwrap()[&topic_id("t")].len(), 4);
    assert_eq!(story.start_offsets("t"), [-1; 4]);
    assert!(story.description().unwrap().is_assigned);
    story.group.new_records();
    assert_eq!(story.heartbeats("ann", 2, &[]), "2");
    assert_eq!(story.heartbeats("ann", 2, &["t"]), ALL_OF_T);
    assert_eq!(story.group.new_records(), []);
}

#[test]
fn partitions_are_assigned_only_after_a_slow_initialization() {
    let mut story = share_group(&[]);
    story.group.sends(heartbeat("ann", 0, &["t"]));
    let change = story.take_changes().remove(0);
    story.group.sleeps(secs(3));
    let late = story.exchanges(repeated(heartbeat("ann", 0, &["t"])));
    assert_eq!(late.unwrap().assignment, Some(Default::default()));
    story.group.sleeps(secs(5));
    assert_eq!(story.heartbeats("ann", 2, &[]), "2");
    assert!(story.states.is_empty() && !story.description().unwrap().is_assigned);
    let failures = story.stores(&change, |_| false);
    story.finishes(failures);
    assert_eq!(story.heartbeats("ann", 2, &[]), "3 = t:0,1,2,3");
}

#[test]
fn a_join_that_has_waited_does_not_undo_a_leave() {
    let mut story = share_group(&[]);
    story.group.sends(heartbeat("ann", 0, &["t"]));
    assert_eq!(story.heartbeats("ann", -1, &[]), "-1");
    let again = story.exchanges(repeated(heartbeat("ann", 0, &["t"])));
    assert_eq!(again.unwrap_err().code, ErrorCode::UnknownMemberId);
}

#[test]
fn a_member_within_the_assignment_interval_shares_partitions_until_the_next_target() {
    let mut story = share_group(&[]);
    story.heartbeats("ann", 0, &["t"]);
    assert_eq!(story.heartbeats("bob", 0, &["t"]), "2 = t:2,3");
    assert_eq!(story.heartbeats("ann", 2, &[]), "2");
    let described = story.description().unwrap();
    assert_eq!((described.epoch, described.assignment_epoch), (3, 2));
    story.group.sleeps(secs(1));
    assert_eq!(story.heartbeats("ann", 2, &[]), "3 = t:0,1");
    assert_eq!(story.heartbeats("bob", 2, &[]), "3");
}

#[test]
fn options_of_the_group_replace_those_of_the_broker() {
    let mut story = share_group(&[]);
    story
        .group
        .set_group_config("share.assignment.interval.ms", "0");
    story
        .group
        .set_group_config("share.heartbeat.interval.ms", "7000");
    story
        .group
        .set_group_config("share.session.timeout.ms", "60000");
    story.heartbeats("ann", 0, &["t"]);
    let joined = story.exchanges(heartbeat("bob", 0, &["t"])).unwrap();
    assert_eq!((joined.epoch, joined.interval), (3, secs(7)));
    story.group.sleeps(secs(59));
    assert_eq!(story.description().unwrap().members.len(), 2);
    story.group.sleeps(secs(1));
    assert_eq!(story.description().unwrap().state, "Empty");
}

#[test]
fn a_silent_member_loses_its_partitions_also_after_a_failover() {
    let mut story = share_group(&[("group.share.assignment.interval.ms", "0")]);
    story.heartbeats("ann", 0, &["t"]);
    story.heartbeats("bob", 0, &["t"]);
    story.group.reloads();
    story.group.sleeps(secs(44));
    assert_eq!(story.heartbeats("ann", 2, &[]), "3 = t:0,1");
    story.group.sleeps(secs(1));
    assert_eq!(story.heartbeats("bob", 3, &[]), "UNKNOWN_MEMBER_ID");
    assert_eq!(story.heartbeats("ann", 3, &[]), "4 = t:0,1,2,3");
}

#[test]
fn only_the_current_and_the_previous_epoch_pass() {
    let mut story = share_group(&[("group.share.assignment.interval.ms", "0")]);
    story.heartbeats("ann", 0, &["t"]);
    story.heartbeats("bob", 0, &["t"]);
    assert_eq!(story.heartbeats("ann", 2, &[]), "3 = t:0,1");
    assert_eq!(story.heartbeats("ann", 2, &[]), "3 = t:0,1");
    assert_eq!(story.heartbeats("ann", 1, &[]), "FENCED_MEMBER_EPOCH");
    assert_eq!(story.heartbeats("ann", 4, &[]), "FENCED_MEMBER_EPOCH");
    assert_eq!(story.heartbeats("ann", 0, &["t"]), "3 = t:0,1");
}

#[test]
fn invalid_heartbeats_and_a_full_group_write_nothing() {
    let mut story = share_group(&[("group.share.max.size", "1")]);
    assert_eq!(story.heartbeats("ann", 1, &[]), "GROUP_ID_NOT_FOUND");
    story.heartbeats("ann", 0, &["t"]);
    story.group.new_records();
    assert_eq!(story.heartbeats("bob", 0, &["t"]), "GROUP_MAX_SIZE_REACHED");
    let long = "x".repeat(40_000);
    for (member, epoch, topics) in [
        (" ", 0, &["t"][..]),
        ("ann", 0, &[]),
        ("ann", -2, &[]),
        ("ann", 2, &[&long]),
    ] {
        assert_eq!(story.heartbeats(member, epoch, topics), "INVALID_REQUEST");
    }
    assert_eq!(story.group.new_records(), []);
}

#[test]
fn the_next_member_of_an_empty_group_finds_the_states_unchanged() {
    let mut story = empty_group();
    story.states.values_mut().for_each(|state| state.1 = 7);
    story.group.sleeps(secs(30 * 24 * 3600));
    story.group.reloads();
    assert_eq!(story.heartbeats("bob", 0, &["t"]), "4 = t:0,1,2,3");
    assert_eq!(story.start_offsets("t"), [7; 4]);
}

#[test]
fn added_partitions_start_at_0_and_new_topics_at_the_option_of_the_group() {
    let mut story = share_group(&[]);
    assert_eq!(story.heartbeats("ann", 0, &["t", "u"]), ALL_OF_T);
    story.group.grow_topic("t", 5);
    story.group.grow_topic("u", 1);
    story.group.sleeps(secs(5));
    assert_eq!(story.heartbeats("ann", 2, &[]), "3 = t:0,1,2,3,4 u:0");
    assert_eq!(story.start_offsets("t"), [-1, -1, -1, -1, 0]);
    assert_eq!(story.start_offsets("u"), [-1]);
}

#[test]
fn a_recreated_topic_is_new_to_the_group() {
    let mut story = share_group(&[]);
    story.heartbeats("ann", 0, &["t"]);
    story.group.delete_topic("t");
    let topics = vec![(arc("t"), topic_id("t"))];
    story.group.requests(DeleteTopicOffsets { topics });
    assert!(story.remembered_topics().is_empty());
    let id = TopicId(Uuid([b'n'; 16]));
    story.group.change_metadata(new_topic_records("t", id, 1));
    story.group.sleeps(secs(5));
    let result = story.exchanges(heartbeat("ann", 2, &[])).unwrap();
    assert_eq!(result.assignment, Some([(id, [0].into())].into()));
    assert_eq!(story.states[&(id, 0)], (3, -1));
}

#[test]
fn a_topic_that_was_deleted_without_a_coordinator_is_forgotten() {
    let mut story = empty_group();
    story.group.delete_topic("t");
    story.group.reloads();
    assert_eq!(story.remembered_topics(), ["t"]);
    story.group.sleeps(secs(600));
    assert!(story.remembered_topics().is_empty());
}

#[test]
fn a_failed_initialization_is_repeated_for_the_whole_topic() {
    let mut story = share_group(&[]);
    story.group.sends(heartbeat("ann", 0, &["t"]));
    let change = story.take_changes().remove(0);
    let failures = story.stores(&change, |partition| partition == 3);
    story.finishes(failures);
    assert_eq!(story.heartbeats("ann", 0, &["t"]), "2 = ");
    story.group.sleeps(secs(1));
    assert_eq!(story.heartbeats("ann", 2, &[]), "3 = t:0,1,2,3");
    assert_eq!(story.start_offsets("t"), [-1; 4]);
}

#[test]
fn a_late_request_of_the_previous_coordinator_resets_nothing() {
    let mut story = share_group(&[]);
    story.group.sends(heartbeat("ann", 0, &["t"]));
    let late = story.take_changes().remove(0);
    story.group.reloads();
    assert_eq!(story.heartbeats("ann", 0, &["t"]), "3 = t:0,1,2,3");
    assert_eq!(story.start_offsets("t"), [-1; 4]);
    story.states.values_mut().for_each(|state| state.1 = 7);
    story.stores(&late, |_| false);
    assert_eq!(story.start_offsets("t"), [7; 4]);
}

#[test]
fn a_refused_record_sends_nothing_and_ends_every_wait() {
    let mut story = share_group(&[]);
    let full = Some(ErrorCode::NotCoordinator);
    story.group.scenario.refuses_appends(full);
    story.group.sends(heartbeat("ann", 0, &["t"]));
    assert!(story.take_changes().is_empty() && story.description().is_err());
    story.group.scenario.refuses_appends(None);
    let sent = story.group.sends(new_offsets("t", &[(0, 5)]));
    let waiting = story.group.sends(heartbeat("ann", 0, &["t"]));
    story.group.scenario.refuses_appends(full);
    story.executes_changes();
    let response = story.group.response::<AlterShareOffsets>(sent).unwrap();
    assert_eq!(response.err().map(|it| it.code), full);
    let response = story.group.response::<ShareHeartbeat>(waiting);
    assert_eq!(response, Some(Ok(None)));
}

#[test]
fn new_offsets_create_a_group_and_outlast_its_first_join() {
    let mut story = share_group(&[]);
    let offsets = new_offsets("t", &[(0, 5), (1, 6), (2, 7), (3, 8)]);
    let sent = story.group.sends(offsets.clone());
    let second = story.group.requests(offsets.clone()).unwrap_err();
    assert_eq!(second.code, ErrorCode::CoordinatorLoadInProgress);
    assert_eq!(story.heartbeats("ann", 0, &["t"]), ALL_OF_T);
    let response = story.group.response::<AlterShareOffsets>(sent);
    assert_eq!(response, Some(Ok(PartitionFailures::new())));
    assert_eq!(story.start_offsets("t"), [5, 6, 7, 8]);
    let in_use = story.group.requests(offsets).unwrap_err();
    assert_eq!(in_use.code, ErrorCode::NonEmptyGroup);
}

#[test]
fn each_reset_has_a_higher_state_epoch() {
    let mut story = share_group(&[]);
    for epoch in 1..=3 {
        story.group.sends(new_offsets("t", &[(0, 5)]));
        story.executes_changes();
        assert_eq!(story.states[&(topic_id("t"), 0)], (epoch, 5));
        let first = story.group.new_records().remove(0);
        assert!(matches!(first, GroupRecord::ShareGroupMetadata(..)));
    }
}

#[test]
fn a_failover_during_a_reset_keeps_the_new_offsets() {
    let mut story = empty_group();
    story.group.sends(new_offsets("t", &[(0, 5)]));
    let change = story.take_changes().remove(0);
    story.stores(&change, |_| false);
    story.group.reloads();
    story.heartbeats("bob", 0, &["t"]);
    assert_eq!(story.start_offsets("t"), [5, -1, -1, -1]);
}

#[test]
fn deleted_offsets_are_gone_and_unknown_ones_refused() {
    let mut story = empty_group();
    let sent = story.group.sends(DeleteShareOffsets {
        group: arc("g"),
        topics: BTreeSet::from([topic_id("t"), topic_id("u")]),
    });
    story.executes_changes();
    let refused = story.group.response::<DeleteShareOffsets>(sent).unwrap();
    assert_eq!(
        Vec::from_iter(refused.unwrap().into_keys()),
        [topic_id("u")]
    );
    assert!(story.states.is_empty() && story.remembered_topics().is_empty());
    assert_eq!(story.description().unwrap().state, "Empty");
}

#[test]
fn a_group_is_deleted_only_after_all_its_states() {
    let mut story = empty_group();
    let sent = story.group.sends(delete_group());
    let change = story.take_changes().remove(0);
    let failures = story.stores(&change, |partition| partition == 1);
    story.finishes(failures);
    let response = story.group.response::<DeleteShareGroup>(sent);
    assert_eq!(response, Some(Err(ErrorCode::CoordinatorNotAvailable)));
    story.group.reloads();
    let sent = story.group.sends(delete_group());
    story.executes_changes();
    assert_eq!(story.group.response::<DeleteShareGroup>(sent), Some(Ok(())));
    assert!(story.states.is_empty() && story.group.listed_groups().is_empty());
}

#[test]
fn an_interrupted_deletion_of_states_is_finished_without_its_client() {
    let mut story = empty_group();
    story.group.sends(delete_group());
    story.take_changes();
    story.group.reloads();
    story.group.requests(ExpireOffsets);
    story.executes_changes();
    assert!(story.states.is_empty() && story.remembered_topics().is_empty());
}

#[test]
fn a_member_that_joins_during_a_deletion_keeps_the_group() {
    let mut story = empty_group();
    let sent = story.group.sends(delete_group());
    story.heartbeats("bob", 0, &["t"]);
    let response = story.group.response::<DeleteShareGroup>(sent);
    assert_eq!(response, Some(Err(ErrorCode::NonEmptyGroup)));
    story.executes_changes();
    story.group.sleeps(secs(5));
    assert_eq!(story.heartbeats("bob", 4, &[]), "5 = t:0,1,2,3");
    assert_eq!(story.start_offsets("t"), [-1; 4]);
}

#[test]
fn a_group_id_has_one_type_also_while_the_group_is_empty() {
    let not_found = ErrorCode::GroupIdNotFound;
    let mut story = empty_group();
    let group = &mut story.group;
    assert_eq!(group.listed_groups(), ["g share Empty"]);
    let joined = group.joins_at_once("ann");
    assert_eq!(joined.error, ErrorCode::InconsistentGroupProtocol);
    assert_eq!(group.refusal_of(join_request("ann", &["t"])).0, not_found);
    assert_eq!(group.commits("", -1, 5), Err(not_found));
    assert_eq!(group.deletes_offset(), Err(not_found));
    assert_eq!(group.committed_offset(), -1);

    let mut story = share_group(&[]);
    story.group.commits("", -1, 5).unwrap().unwrap();
    assert_eq!(story.heartbeats("ann", 0, &["t"]), not_found.name());
    let reset = story.group.requests(new_offsets("t", &[(0, 5)]));
    assert_eq!(reset.unwrap_err().code, not_found);
}

#[test]
fn tombstones_of_a_share_group_leave_a_later_group_of_another_type() {
    let mut story = empty_group();
    story.group.new_records();
    story.group.sends(delete_group());
    story.executes_changes();
    let mut tombstones = story.group.new_records();
    tombstones.retain(GroupRecord::is_tombstone);
    story.group.joins_consumer("ann", &["t"]);
    let machine = &mut story.group.scenario.machine;
    for record in tombstones {
        barnabas_state_machine::Machine::replay(machine, &JournalEntry::Record(record));
    }
    assert_eq!(story.group.listed_groups(), ["g consumer Stable"]);
}

#[test]
fn the_history_has_the_member_that_got_its_assignment_last() {
    let mut story = share_group(&[]);
    story.heartbeats("ann", 0, &["t"]);
    story.group.sleeps(secs(2));
    story.heartbeats("bob", 0, &["t"]);
    story.group.sleeps(secs(3));
    story.heartbeats("ann", 2, &[]);
    assert_eq!(story.group.late_members(), ["ann 3s"]);
    assert_eq!(story.group.rebalances()[0].end, Some((secs(3), 3)));
}

#[test]
fn a_topic_whose_states_are_not_all_deleted_is_reported_and_deleted_later() {
    let mut story = empty_group();
    let sent = story.group.sends(DeleteShareOffsets {
        group: arc("g"),
        topics: BTreeSet::from([topic_id("t")]),
    });
    let change = story.take_changes().remove(0);
    let failures = story.stores(&change, |partition| partition == 1);
    story.finishes(failures);
    let refused = story.group.response::<DeleteShareOffsets>(sent).unwrap();
    assert_eq!(
        refused.unwrap()[&topic_id("t")].code,
        ErrorCode::CoordinatorNotAvailable
    );
    assert_eq!(story.remembered_topics(), ["t"]);
    story.group.requests(ExpireOffsets);
    story.executes_changes();
    assert!(story.states.is_empty() && story.remembered_topics().is_empty());
}
