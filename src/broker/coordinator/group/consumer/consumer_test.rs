//! Tests of consumer groups (KIP-848).

use std::sync::Arc;

use super::testkit::{group_with_topic, heartbeat_request, join_request, parse_assignment};
use crate::group::machine::JournalEntry;
use crate::group::records::{ConsumerGroupPartitionMetadataValue, GroupKey, GroupRecord};
use crate::group::requests::ConsumerHeartbeat;
use crate::group::scenario::{GroupScenario, arc, secs};
use barnabas_protocol::error::ErrorCode::{
    FencedInstanceId, GroupIdNotFound, GroupMaxSizeReached, GroupSubscribedToTopic,
    InvalidRegularExpression, InvalidRequest, NonEmptyGroup, StaleMemberEpoch, UnknownMemberId,
    UnreleasedInstanceId, UnsupportedAssignor, UnsupportedVersion,
};

fn new_group() -> GroupScenario {
    group_with_topic(&[])
}

/// Creates a group whose members joined in this order and subscribe to the topic `t`.
fn group_of(members: &[&str]) -> GroupScenario {
    let mut group = new_group();
    for member in members {
        group.joins_consumer(member, &["t"]);
    }
    group
}

#[test]
fn a_lone_member_gets_all_partitions_with_its_first_heartbeat() {
    let mut group = new_group();
    assert_eq!(group.joins_consumer("ann", &["t"]), "1 = t:0,1,2,3");
    assert_eq!(group.state_and_epoch(), "Stable 1");
    assert_eq!(group.consumer_heartbeats("ann", 1), "1");
    assert_eq!(group.reports_owned("ann", 1, "t:0,1,2,3"), "1");
    let heartbeat = group.requests(heartbeat_request("ann", 1)).unwrap();
    assert_eq!(heartbeat.interval_ms, 5000);
    assert_eq!(group.listed_groups(), ["g consumer Stable"]);
    group.reloads();
    assert_eq!(group.consumer_heartbeats("ann", 1), "1");
}

#[test]
fn a_join_writes_the_same_record_types_as_kafka() {
    let mut group = group_of(&["ann"]);
    let kinds: Vec<_> = group.new_records().iter().map(GroupRecord::kind).collect();
    // The record types of member, group epoch, member target, target epoch and current assignment.
    assert_eq!(kinds, [5, 3, 7, 6, 8]);
    group.consumer_heartbeats("ann", 1);
    assert!(group.new_records().is_empty());
}

#[test]
fn a_second_member_gets_the_partitions_that_the_first_revokes() {
    let mut group = group_of(&["ann"]);
    assert_eq!(group.joins_consumer("bob", &["t"]), "2 = ");
    assert_eq!(group.state_and_epoch(), "Reconciling 2");
    group.reloads();
    // Ann stays in her epoch until she has revoked the partitions that she must give up.
    assert_eq!(group.reports_owned("ann", 1, "t:0,1,2,3"), "1 = t:0,1");
    assert_eq!(group.consumer_heartbeats("bob", 2), "2");
    assert_eq!(group.consumer_heartbeats("ann", 1), "1");
    group.reloads();
    assert_eq!(group.reports_owned("ann", 1, "t:0,1"), "2");
    assert_eq!(group.consumer_heartbeats("bob", 2), "2 = t:2,3");
    assert_eq!(group.state_and_epoch(), "Stable 2");
}

#[test]
fn a_third_member_waits_for_partitions_of_both_others() {
    let mut group = new_group();
    group.grow_topic("t", 6);
    group.joins_consumer("ann", &["t"]);
    group.joins_consumer("bob", &["t"]);
    group.reports_owned("ann", 1, "t:0,1,2,3,4,5");
    group.reports_owned("ann", 1, "t:0,1,2");
    assert_eq!(group.consumer_heartbeats("bob", 2), "2 = t:3,4,5");
    assert_eq!(group.joins_consumer("cat", &["t"]), "3 = ");
    assert_eq!(group.reports_owned("ann", 2, "t:0,1,2"), "2 = t:0,1");
    assert_eq!(group.reports_owned("bob", 2, "t:3,4,5"), "2 = t:3,4");
    assert_eq!(group.reports_owned("ann", 2, "t:0,1"), "3");
    assert_eq!(group.consumer_heartbeats("cat", 3), "3 = t:2");
    assert_eq!(group.state_and_epoch(), "Reconciling 3");
    group.reloads();
    assert_eq!(group.reports_owned("bob", 2, "t:3,4"), "3");
    assert_eq!(group.consumer_heartbeats("cat", 3), "3 = t:2,5");
    assert_eq!(group.state_and_epoch(), "Stable 3");
}

#[test]
fn a_member_that_does_not_revoke_partitions_in_time_is_removed() {
    let mut group = group_of(&["ann", "bob"]);
    assert_eq!(group.consumer_heartbeats("ann", 1), "1 = t:0,1");
    for _ in 0..5 {
        group.sleeps(secs(5));
        assert_eq!(group.consumer_heartbeats("ann", 1), "1");
        assert_eq!(group.consumer_heartbeats("bob", 2), "2");
    }
    group.sleeps(secs(6));
    assert_eq!(group.consumer_heartbeats("ann", 1), "UNKNOWN_MEMBER_ID");
    assert_eq!(group.consumer_heartbeats("bob", 2), "3 = t:0,1,2,3");
}

#[test]
fn a_member_that_revoked_its_partitions_is_not_removed() {
    let mut group = group_of(&["ann", "bob"]);
    group.consumer_heartbeats("ann", 1);
    group.reports_owned("ann", 1, "t:0,1");
    group.sleeps(secs(31));
    assert_eq!(group.consumer_heartbeats("ann", 2), "2");
}

#[test]
fn the_revocation_timeout_restarts_after_a_reload() {
    let mut group = group_of(&["ann", "bob"]);
    group.consumer_heartbeats("ann", 1);
    group.sleeps(secs(20));
    group.reloads();
    group.sleeps(secs(29));
    assert_eq!(group.consumer_heartbeats("ann", 1), "1");
    group.sleeps(secs(2));
    assert_eq!(group.consumer_heartbeats("ann", 1), "UNKNOWN_MEMBER_ID");
}

#[test]
fn a_silent_member_is_removed_when_its_session_ends() {
    let mut group = group_of(&["ann", "bob"]);
    group.sleeps(secs(44));
    assert_eq!(group.consumer_heartbeats("bob", 2), "2");
    group.sleeps(secs(2));
    assert_eq!(group.consumer_heartbeats("ann", 1), "UNKNOWN_MEMBER_ID");
    assert_eq!(group.consumer_heartbeats("bob", 2), "3 = t:0,1,2,3");
    group.sleeps(secs(46));
    assert_eq!(group.state_and_epoch(), "Empty 4");
    group.reloads();
    assert_eq!(group.joins_consumer("ann", &["t"]), "5 = t:0,1,2,3");
}

#[test]
fn members_whose_sessions_expire_together_raise_the_epoch_once() {
    let mut group = group_of(&["ann", "bob", "cat"]);
    group.sleeps(secs(46));
    assert_eq!(group.state_and_epoch(), "Empty 4");
}

#[test]
fn a_group_is_empty_after_its_last_member_left() {
    let mut group = group_of(&["ann", "bob"]);
    assert_eq!(group.consumer_heartbeats("ann", -1), "-1");
    assert_eq!(group.consumer_heartbeats("ann", 1), "UNKNOWN_MEMBER_ID");
    assert_eq!(group.consumer_heartbeats("ann", -1), "UNKNOWN_MEMBER_ID");
    assert_eq!(group.consumer_heartbeats("bob", 2), "3 = t:0,1,2,3");
    assert_eq!(group.consumer_heartbeats("bob", -1), "-1");
    assert_eq!(group.state_and_epoch(), "Empty 4");
    group.reloads();
    assert_eq!(group.deletes_group(), Ok(()));
    assert_eq!(group.state_and_epoch(), "GROUP_ID_NOT_FOUND");
    assert!(group.listed_groups().is_empty());
}

#[test]
fn a_group_with_members_is_not_deleted() {
    let mut group = group_of(&["ann"]);
    assert_eq!(group.deletes_group(), Err(NonEmptyGroup));
}

#[test]
fn a_heartbeat_with_another_epoch_is_fenced() {
    let mut group = group_of(&["ann"]);
    assert_eq!(group.consumer_heartbeats("ann", 2), "FENCED_MEMBER_EPOCH");
    group.joins_consumer("bob", &["t"]);
    group.consumer_heartbeats("ann", 1);
    group.reports_owned("ann", 1, "t:0,1");
    assert_eq!(group.state_and_epoch(), "Reconciling 2");
    // The previous epoch is accepted only with owned partitions within the assignment.
    assert_eq!(group.consumer_heartbeats("ann", 1), "FENCED_MEMBER_EPOCH");
    for owned in ["t:0,3", "u:0"] {
        assert_eq!(group.reports_owned("ann", 1, owned), "FENCED_MEMBER_EPOCH");
    }
    assert_eq!(group.reports_owned("ann", 1, "t:0"), "2");
}

#[test]
fn a_rejoining_member_gets_its_whole_assignment() {
    let mut group = group_of(&["ann"]);
    assert_eq!(group.joins_consumer("ann", &["t"]), "1 = t:0,1,2,3");
    group.joins_consumer("bob", &["t"]);
    group.consumer_heartbeats("ann", 1);
    group.reports_owned("ann", 1, "t:0,1");
    group.joins_consumer("cat", &["t"]);
    // A rejoin returns the whole assignment even if the member is several epochs behind.
    let again = group.joins_consumer("ann", &["t"]);
    assert!(again.starts_with("3 = t:0"), "{again}");
}

#[test]
fn a_full_heartbeat_gets_the_assignment_again() {
    let mut group = group_of(&["ann"]);
    let full = ConsumerHeartbeat {
        owned: Some(parse_assignment("t:0,1,2,3")),
        epoch: 1,
        ..join_request("ann", &["t"])
    };
    assert_eq!(group.sends_heartbeat(full), "1 = t:0,1,2,3");
}

#[test]
fn heartbeats_to_unknown_groups_or_members_are_refused() {
    let mut group = new_group();
    let unknown = (GroupIdNotFound, "Consumer group g not found.".into());
    assert_eq!(group.refusal_of(heartbeat_request("ann", 1)), unknown);
    let unknown = (GroupIdNotFound, "Group g not found.".into());
    assert_eq!(group.refusal_of(heartbeat_request("ann", -1)), unknown);
    group.joins_consumer("ann", &["t"]);
    let unknown = (
        UnknownMemberId,
        "Member bob is not a member of group g.".into(),
    );
    assert_eq!(group.refusal_of(heartbeat_request("bob", 1)), unknown);
    assert_eq!(group.refusal_of(heartbeat_request("bob", -1)), unknown);
}

fn long_string() -> Arc<str> {
    "x".repeat(40_000).into()
}

#[test]
fn invalid_heartbeat_fields_are_refused() {
    let mut group = new_group();
    let too_long = "A text of the request is too long.";
    let owned = "TopicPartitions must be empty when (re-)joining.";
    let subscription = "Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when \
                        (re-)joining.";
    let timeout = "RebalanceTimeoutMs must be provided in first request.";
    type Change = fn(&mut ConsumerHeartbeat);
    let changes: [(Change, &str); 14] = [
        (|it| it.member = arc(""), "MemberId can't be empty."),
        (|it| it.member = arc(" \u{1}"), "MemberId can't be empty."),
        (|it| it.group = arc(""), "GroupId can't be empty."),
        (
            |it| it.instance = Some(arc("")),
            "InstanceId can't be empty.",
        ),
        (|it| it.rack = Some(arc("")), "RackId can't be empty."),
        (|it| it.rebalance_timeout_ms = None, timeout),
        (|it| it.owned = None, owned),
        (|it| it.owned = Some(parse_assignment("t:0")), owned),
        (|it| it.topics = None, subscription),
        (|it| it.epoch = -2, "InstanceId can't be null."),
        (|it| it.epoch = -3, "MemberEpoch is invalid."),
        (|it| it.member = long_string(), too_long),
        (|it| it.topics = Some(vec![long_string()]), too_long),
        (|it| it.rack = Some(long_string()), too_long),
    ];
    for (change, words) in changes {
        let mut request = join_request("ann", &["t"]);
        change(&mut request);
        let refused = group.refusal_of(request);
        assert_eq!(refused, (InvalidRequest, words.to_owned()));
    }
    assert!(group.listed_groups().is_empty());
}

#[test]
fn a_member_id_may_consist_of_non_ascii_white_space() {
    let mut group = new_group();
    assert_eq!(group.joins_consumer("\u{a0}", &["t"]), "1 = t:0,1,2,3");
}

#[test]
fn a_member_with_two_expired_deadlines_is_removed_once() {
    let mut group = new_group();
    group.sends_heartbeat(ConsumerHeartbeat {
        rebalance_timeout_ms: Some(45_000),
        ..join_request("ann", &["t"])
    });
    group.joins_consumer("bob", &["t"]);
    // The session and the revocation timeout expire at the same time.
    group.consumer_heartbeats("ann", 1);
    assert_eq!(group.consumer_heartbeats("bob", -1), "-1");
    group.new_records();
    group.sleeps(secs(45));
    assert_eq!(group.state_and_epoch(), "Empty 4");
    let kinds: Vec<_> = group.new_records().iter().map(GroupRecord::kind).collect();
    // At the levels that delay assignments, an empty target assignment follows.
    assert!(
        matches!(kinds[..], [8, 7, 5, 3] | [8, 7, 5, 3, 6]),
        "{kinds:?}"
    );
}

#[test]
fn the_coordinator_generates_member_ids_for_version_0() {
    let mut group = new_group();
    let request = ConsumerHeartbeat {
        must_have_id: false,
        ..join_request("", &["t"])
    };
    let heartbeat = group.requests(request).unwrap();
    assert_eq!(heartbeat.member.len(), 22);
    assert_eq!(group.consumer_heartbeats(&heartbeat.member, 1), "1");
}

#[test]
fn a_subscription_without_existing_topics_is_accepted() {
    let mut group = new_group();
    assert_eq!(group.joins_consumer("ann", &[]), "1 = ");
    assert_eq!(group.joins_consumer("bob", &["no.such", "a b"]), "2 = ");
    let patterned = ConsumerHeartbeat {
        topics: None,
        regex: Some(arc("")),
        ..join_request("cat", &[])
    };
    assert_eq!(group.sends_heartbeat(patterned), "2 = ");
    assert!(!group.resolves_regexes());
}

#[test]
fn a_full_group_refuses_new_members() {
    let mut group = group_with_topic(&[("group.consumer.max.size", "2")]);
    group.joins_consumer("ann", &["t"]);
    group.joins_consumer("bob", &["t"]);
    let refused = group.refusal_of(join_request("cat", &["t"]));
    let words = "The consumer group has reached its maximum capacity of 2 members.";
    assert_eq!(refused, (GroupMaxSizeReached, words.into()));
    assert_eq!(group.joins_consumer("bob", &["t"]), "2 = ");
    group.consumer_heartbeats("ann", -1);
    assert!(group.joins_consumer("cat", &["t"]).starts_with("4 = "));
}

#[test]
fn the_assignor_named_by_most_members_is_used() {
    let mut group = new_group();
    let join = |member: &str, assignor: &str| ConsumerHeartbeat {
        assignor: Some(arc(assignor)),
        ..join_request(member, &["t"])
    };
    let refused = group.refusal_of(join("ann", "nope"));
    let words = "ServerAssignor nope is not supported. Supported assignors: uniform, range.";
    assert_eq!(refused, (UnsupportedAssignor, words.into()));
    let assignor = |group: &mut GroupScenario| group.consumer_group_description().unwrap().assignor;
    group.joins_consumer("ann", &["t"]);
    assert_eq!(&*assignor(&mut group), "uniform");
    group.sends_heartbeat(join("bob", "range"));
    assert_eq!(&*assignor(&mut group), "range");
    group.sends_heartbeat(join("cat", "uniform"));
    group.sends_heartbeat(join("dan", "uniform"));
    assert_eq!(&*assignor(&mut group), "uniform");
}

#[test]
fn changed_topics_are_reassigned() {
    let mut group = new_group();
    group.joins_consumer("ann", &["t", "u"]);
    assert_eq!(group.consumer_heartbeats("ann", 1), "1");
    group.grow_topic("t", 6);
    assert_eq!(group.consumer_heartbeats("ann", 1), "2 = t:0,1,2,3,4,5");
    group.grow_topic("u", 1);
    assert_eq!(group.consumer_heartbeats("ann", 2), "3 = t:0,1,2,3,4,5 u:0");
    group.grow_topic("other", 1);
    assert_eq!(group.consumer_heartbeats("ann", 3), "3");
    group.reloads();
    // A new coordinator compares the topics again and finds no change.
    assert_eq!(group.consumer_heartbeats("ann", 3), "3");
    group.delete_topic("t");
    assert_eq!(group.consumer_heartbeats("ann", 3), "3 = u:0");
    assert_eq!(group.reports_owned("ann", 3, "u:0"), "4");
}

#[test]
fn a_member_may_change_its_subscription() {
    let mut group = new_group();
    group.grow_topic("u", 2);
    group.joins_consumer("ann", &["t"]);
    let mut subscribes = |epoch: i32, owned: &str, topics: &[&str]| {
        group.sends_heartbeat(ConsumerHeartbeat {
            topics: Some(topics.iter().map(|name| arc(name)).collect()),
            owned: Some(parse_assignment(owned)),
            ..heartbeat_request("ann", epoch)
        })
    };
    let both = "t:0,1,2,3 u:0,1";
    assert_eq!(
        subscribes(1, "t:0,1,2,3", &["t", "u"]),
        "2 = t:0,1,2,3 u:0,1"
    );
    assert_eq!(subscribes(2, both, &["u"]), "2 = u:0,1");
    assert_eq!(subscribes(2, "u:0,1", &["u"]), "3");
    assert_eq!(subscribes(3, "u:0,1", &["u"]), "3");
}

#[test]
fn members_get_partitions_of_their_own_topics_only() {
    let mut group = new_group();
    group.grow_topic("u", 2);
    group.joins_consumer("ann", &["t"]);
    assert_eq!(group.joins_consumer("bob", &["u"]), "2 = u:0,1");
    assert_eq!(group.consumer_heartbeats("ann", 1), "2");
    assert_eq!(group.joins_consumer("cat", &["t", "u"]), "3 = ");
    assert_eq!(group.state_and_epoch(), "Reconciling 3");
}

// Tests of static members.

/// The first heartbeat of a static member with the instance id `i`.
fn static_join(member: &str) -> ConsumerHeartbeat {
    ConsumerHeartbeat {
        instance: Some(arc("i")),
        ..join_request(member, &["t"])
    }
}

fn static_heartbeat(member: &str, epoch: i32) -> ConsumerHeartbeat {
    ConsumerHeartbeat {
        instance: Some(arc("i")),
        ..heartbeat_request(member, epoch)
    }
}

#[test]
fn a_rejoining_static_member_keeps_its_assignment() {
    let mut group = new_group();
    group.sends_heartbeat(static_join("ann"));
    group.joins_consumer("bob", &["t"]);
    group.sends_heartbeat(static_heartbeat("ann", 1));
    let revoked = ConsumerHeartbeat {
        owned: Some(parse_assignment("t:0,1")),
        ..static_heartbeat("ann", 1)
    };
    assert_eq!(group.sends_heartbeat(revoked), "2");
    assert_eq!(group.sends_heartbeat(static_heartbeat("ann", -2)), "-2");
    assert_eq!(group.consumer_heartbeats("bob", 2), "2 = t:2,3");
    assert_eq!(group.state_and_epoch(), "Reconciling 2");
    group.reloads();
    // The static member rejoins with another member id and keeps epoch and partitions.
    assert_eq!(group.sends_heartbeat(static_join("ann-2")), "2 = t:0,1");
    assert_eq!(group.state_and_epoch(), "Stable 2");
    let old = group.refusal_of(static_heartbeat("ann", 2));
    let words = "Static member ann with instance id i was fenced by member ann-2.";
    assert_eq!(old, (FencedInstanceId, words.into()));
    assert_eq!(group.sends_heartbeat(static_heartbeat("ann-2", 2)), "2");
}

#[test]
fn an_instance_id_in_use_is_refused_to_other_members() {
    let mut group = new_group();
    group.sends_heartbeat(static_join("ann"));
    let refused = group.refusal_of(static_join("bob"));
    let words = "Static member bob with instance id i cannot join the group because the instance \
                 id is owned by ann member.";
    assert_eq!(refused, (UnreleasedInstanceId, words.into()));
    let unknown = (UnknownMemberId, "Instance id j is unknown.".into());
    for epoch in [1, -2] {
        let mut request = heartbeat_request("ann", epoch);
        request.instance = Some(arc("j"));
        assert_eq!(group.refusal_of(request), unknown);
    }
    let fenced = group.refusal_of(static_heartbeat("bob", -2));
    assert_eq!(fenced.0, FencedInstanceId);
}

#[test]
fn an_absent_static_member_is_removed_after_its_session() {
    let mut group = new_group();
    group.sends_heartbeat(static_join("ann"));
    group.joins_consumer("bob", &["t"]);
    group.sends_heartbeat(static_heartbeat("ann", -2));
    group.sleeps(secs(30));
    assert_eq!(group.consumer_heartbeats("bob", 2), "2");
    group.sleeps(secs(16));
    assert_eq!(group.consumer_heartbeats("bob", 2), "3 = t:0,1,2,3");
    assert_eq!(group.sends_heartbeat(static_join("ann-2")), "4 = ");
}

#[test]
fn a_static_member_may_leave_permanently() {
    let mut group = new_group();
    group.sends_heartbeat(static_join("ann"));
    assert_eq!(group.sends_heartbeat(static_heartbeat("ann", -1)), "-1");
    assert_eq!(group.state_and_epoch(), "Empty 2");
    assert_eq!(group.sends_heartbeat(static_join("bob")), "3 = t:0,1,2,3");
}

#[test]
fn an_operator_removes_members_of_a_consumer_group() {
    let mut group = new_group();
    group.sends_heartbeat(static_join("ann"));
    group.joins_consumer("bob", &["t"]);
    assert_eq!(group.leaves("", Some("j")), Err(UnknownMemberId));
    assert_eq!(group.leaves("bob", Some("i")), Err(FencedInstanceId));
    assert_eq!(group.leaves("", Some("i")), Ok(()));
    assert_eq!(group.leaves("bob", None), Ok(()));
    assert_eq!(group.state_and_epoch(), "Empty 4");
}

// Tests of subscriptions by regular expression.

fn join_by_regex(member: &str, regex: &str) -> ConsumerHeartbeat {
    ConsumerHeartbeat {
        topics: None,
        regex: Some(arc(regex)),
        ..join_request(member, &[])
    }
}

#[test]
fn a_regex_is_resolved_after_the_join_response() {
    let mut group = new_group();
    group.grow_topic("t2", 1);
    group.grow_topic("u", 1);
    assert_eq!(group.sends_heartbeat(join_by_regex("ann", "t.*")), "1 = ");
    assert!(group.resolves_regexes());
    assert_eq!(group.consumer_heartbeats("ann", 1), "2 = t:0,1,2,3 t2:0");
    assert!(!group.resolves_regexes());
    group.reloads();
    // A member with an already resolved expression gets its topics immediately.
    assert_eq!(group.sends_heartbeat(join_by_regex("bob", "t.*")), "3 = ");
    assert_eq!(group.state_and_epoch(), "Reconciling 3");
}

#[test]
fn new_topics_match_a_regex_within_ten_seconds() {
    let mut group = new_group();
    group.sends_heartbeat(join_by_regex("ann", "t.*"));
    group.resolves_regexes();
    group.consumer_heartbeats("ann", 1);
    group.grow_topic("t2", 1);
    group.sleeps(secs(5));
    assert_eq!(group.consumer_heartbeats("ann", 2), "2");
    assert!(!group.resolves_regexes());
    group.sleeps(secs(6));
    assert_eq!(group.consumer_heartbeats("ann", 2), "2");
    assert!(group.resolves_regexes());
    assert_eq!(group.consumer_heartbeats("ann", 2), "3 = t:0,1,2,3 t2:0");
    group.sleeps(secs(11));
    group.consumer_heartbeats("ann", 3);
    assert!(!group.resolves_regexes());
    // A topic that does not match the expression changes nothing and writes no record.
    group.grow_topic("other", 1);
    group.new_records();
    group.consumer_heartbeats("ann", 3);
    assert!(group.resolves_regexes());
    assert!(group.new_records().is_empty());
    assert_eq!(group.consumer_heartbeats("ann", 3), "3");
}

#[test]
fn a_new_topic_matches_a_regex_although_the_wall_clock_has_stepped_back() {
    let mut group = new_group();
    group.sends_heartbeat(join_by_regex("ann", "t.*"));
    group.resolves_regexes();
    group.consumer_heartbeats("ann", 1);
    group.steps_back_ms(3_600_000);
    group.grow_topic("t2", 1);
    group.consumer_heartbeats("ann", 2);
    assert!(group.resolves_regexes());
    assert_eq!(group.consumer_heartbeats("ann", 2), "3 = t:0,1,2,3 t2:0");
}

#[test]
fn an_unused_regex_is_removed() {
    let mut group = new_group();
    group.grow_topic("u", 1);
    group.sends_heartbeat(join_by_regex("ann", "t"));
    group.resolves_regexes();
    group.consumer_heartbeats("ann", 1);
    let other = ConsumerHeartbeat {
        regex: Some(arc("u")),
        ..heartbeat_request("ann", 2)
    };
    group.sleeps(secs(1));
    group.new_records();
    // An expression matches no topic until it is resolved.
    assert_eq!(group.sends_heartbeat(other), "2 = ");
    let is_removal = |record: &GroupRecord| record.kind() == 16 && record.is_tombstone();
    assert!(group.new_records().iter().any(is_removal));
    assert!(group.resolves_regexes());
    assert_eq!(group.consumer_heartbeats("ann", 2), "2");
    assert_eq!(group.reports_owned("ann", 2, ""), "3 = u:0");
    let none = ConsumerHeartbeat {
        regex: Some(arc("")),
        topics: Some(vec![arc("t")]),
        ..heartbeat_request("ann", 3)
    };
    assert_eq!(group.sends_heartbeat(none), "3 = ");
    group.reloads();
    group.sends_heartbeat(join_by_regex("bob", "t"));
    group.resolves_regexes();
    group.consumer_heartbeats("bob", -1);
    group.consumer_heartbeats("ann", -1);
    assert!(group.new_records().iter().any(is_removal));
}

#[test]
fn a_member_may_subscribe_by_name_and_by_regex() {
    let mut group = new_group();
    group.grow_topic("u", 1);
    let both = ConsumerHeartbeat {
        topics: Some(vec![arc("u")]),
        ..join_by_regex("ann", "t")
    };
    assert_eq!(group.sends_heartbeat(both), "1 = u:0");
    group.resolves_regexes();
    assert_eq!(group.consumer_heartbeats("ann", 1), "2 = t:0,1,2,3 u:0");
}

#[test]
fn an_invalid_regex_is_refused() {
    let mut group = new_group();
    let refused = group.refusal_of(join_by_regex("ann", "("));
    let words = "SubscribedTopicRegex `(` is not a valid regular expression: missing closing ).";
    assert_eq!(refused, (InvalidRegularExpression, words.into()));
    assert_eq!(group.state_and_epoch(), "GROUP_ID_NOT_FOUND");
}

#[test]
fn resolved_regexes_of_a_deleted_group_are_ignored() {
    let mut group = new_group();
    group.sends_heartbeat(join_by_regex("ann", "t"));
    group.consumer_heartbeats("ann", -1);
    assert!(group.resolves_regexes());
    assert_eq!(group.state_and_epoch(), "Empty 2");
    assert_eq!(group.deletes_group(), Ok(()));
    group.sends_heartbeat(join_by_regex("ann", "t"));
    group.consumer_heartbeats("ann", -1);
    assert_eq!(group.deletes_group(), Ok(()));
    assert!(group.resolves_regexes());
    assert_eq!(group.state_and_epoch(), "GROUP_ID_NOT_FOUND");
}

// Tests of group configs.

#[test]
fn group_configs_override_broker_configs() {
    let mut group = new_group();
    group.set_group_config("consumer.heartbeat.interval.ms", "6000");
    group.set_group_config("consumer.session.timeout.ms", "50000");
    group.joins_consumer("ann", &["t"]);
    let heartbeat = group.requests(heartbeat_request("ann", 1));
    assert_eq!(heartbeat.unwrap().interval_ms, 6000);
    group.sleeps(secs(49));
    assert_eq!(group.consumer_heartbeats("ann", 1), "1");
    group.sleeps(secs(51));
    assert_eq!(group.state_and_epoch(), "Empty 2");
}

// Tests of committed offsets.

#[test]
fn a_commit_must_carry_the_current_member_epoch() {
    let mut group = group_of(&["ann"]);
    assert_eq!(group.commits("ann", 1, 7), Ok(Ok(())));
    assert_eq!(group.committed_offset(), 7);
    assert_eq!(group.commits("ann", 0, 8), Err(StaleMemberEpoch));
    assert_eq!(group.commits("ann", 2, 8), Err(StaleMemberEpoch));
    assert_eq!(group.commits("bob", 1, 8), Err(UnknownMemberId));
    assert_eq!(group.commits("", -1, 8), Err(UnknownMemberId));
    let mut old = group.commit_request("ann", 1, 8);
    old.supports_member_epochs = false;
    assert_eq!(group.requests(old), Err(UnsupportedVersion));
    // Admin clients can commit when the group has no members.
    group.consumer_heartbeats("ann", -1);
    assert_eq!(group.commits("", -1, 9), Ok(Ok(())));
    assert_eq!(group.committed_offset(), 9);
}

#[test]
fn offsets_of_subscribed_topics_neither_expire_nor_can_be_deleted() {
    let mut group = group_of(&["ann"]);
    group.commits_partitions("ann", 1, "t:0").unwrap();
    let kept = Ok(Err(GroupSubscribedToTopic));
    assert_eq!(group.deletes_offset(), kept);
    // More than a week passes, which is the default retention time of offsets.
    for _ in 0..15_200 {
        group.sleeps(secs(40));
        group.consumer_heartbeats("ann", 1);
    }
    assert_eq!(group.committed_offset(), 7);
    group.consumer_heartbeats("ann", -1);
    assert_eq!(group.deletes_offset(), Ok(Ok(())));
    assert_eq!(group.committed_offset(), -1);
}

#[test]
fn a_simple_group_becomes_a_consumer_group_and_keeps_its_offsets() {
    let mut group = new_group();
    group.commits("", -1, 7).unwrap().unwrap();
    assert_eq!(group.joins_consumer("ann", &["t"]), "1 = t:0,1,2,3");
    assert_eq!(group.committed_offset(), 7);
    group.reloads();
    assert_eq!(group.committed_offset(), 7);
    assert_eq!(group.state_and_epoch(), "Stable 1");
}

#[test]
fn a_member_in_a_state_of_a_later_release_must_rejoin() {
    let mut group = group_of(&["ann"]);
    let mut record = group.new_records().pop().unwrap();
    let GroupRecord::ConsumerGroupCurrentMemberAssignment(_, Some(value)) = &mut record else {
        panic!("{record:?}");
    };
    value.state = 9;
    group.scenario.appends(vec![JournalEntry::Record(record)]);
    assert_eq!(group.consumer_heartbeats("ann", 1), "FENCED_MEMBER_EPOCH");
    assert_eq!(group.reports_owned("ann", 1, "t:0"), "FENCED_MEMBER_EPOCH");
    assert_eq!(group.joins_consumer("ann", &["t"]), "1 = t:0,1,2,3");
    assert_eq!(group.state_and_epoch(), "Stable 1");
}

#[test]
fn the_topic_metadata_that_kafka_4_0_has_stored_is_deleted_once() {
    let record =
        |value| GroupRecord::ConsumerGroupPartitionMetadata(GroupKey { group: arc("g") }, value);
    let mut group = group_of(&["ann"]);
    let stored = record(Some(ConsumerGroupPartitionMetadataValue::default()));
    group.scenario.appends(vec![JournalEntry::Record(stored)]);
    group.reloads();
    group.joins_consumer("bob", &["t"]);
    assert!(group.new_records().contains(&record(None)));
    group.joins_consumer("cat", &["t"]);
    assert!(!group.new_records().contains(&record(None)));
}

#[test]
fn the_options_may_name_an_assignor_by_its_java_class() {
    for (class, offered, other) in [
        ("Range", "range", "uniform"),
        ("Uniform", "uniform", "range"),
    ] {
        let class = format!("org.apache.kafka.coordinator.group.assignor.{class}Assignor");
        let mut group = group_with_topic(&[("group.consumer.assignors", &class)]);
        let join_with = |assignor| ConsumerHeartbeat {
            assignor: Some(arc(assignor)),
            ..join_request("ann", &["t"])
        };
        assert_eq!(group.refusal_of(join_with(other)).0, UnsupportedAssignor);
        assert_eq!(group.sends_heartbeat(join_with(offered)), "1 = t:0,1,2,3");
    }
}
