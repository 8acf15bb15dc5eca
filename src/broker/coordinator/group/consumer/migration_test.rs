//! Tests of groups that change their protocol or have members of both protocols.

use std::sync::Arc;

use bytes::Bytes;

use super::testkit::{
    group_with_topic, group_with_topic_at, heartbeat_request, join_request, parse_assignment,
    topic_id,
};
use crate::group::requests::{ConsumerHeartbeat, JoinGroup, SyncGroup};
use crate::group::scenario::{
    GroupScenario, JoinOptions, KAFKA_INITIAL_DELAY, arc, join_group_request, secs,
};
use barnabas_protocol::codec;
use barnabas_protocol::error::ErrorCode;
use barnabas_protocol::error::ErrorCode::{
    FencedInstanceId, GroupIdNotFound, IllegalGeneration, InconsistentGroupProtocol,
    InvalidRequest, MemberIdRequired, None as NoError, RebalanceInProgress, UnknownMemberId,
    UnknownServerError,
};
use barnabas_protocol::subscription::{Assignment, NamedPartitions, Subscription};
use barnabas_state_machine::RequestId;

/// Makes the first rebalance of a classic group start immediately.
const NO_INITIAL_DELAY: (&str, &str) = ("group.initial.rebalance.delay.ms", "0");

fn new_group() -> GroupScenario {
    group_with_topic(&[NO_INITIAL_DELAY])
}

/// Creates a group with a classic member that owns all partitions and the new member `new` that
/// uses the consumer protocol. Returns the id of the classic member.
fn mixed_group() -> (GroupScenario, Arc<str>) {
    let mut group = new_group();
    let old = group.stable_classic_group();
    group.joins_consumer("new", &["t"]);
    (group, old)
}

fn encode_subscription(topics: &[&str], owned: &str) -> Bytes {
    let owned = parse_assignment(owned).into_iter().map(|(id, partitions)| {
        let known = ["t", "u"].into_iter().find(|name| topic_id(name) == id);
        NamedPartitions {
            topic: arc(known.unwrap()),
            partitions,
        }
    });
    let value = Subscription {
        topics: topics.iter().map(|name| arc(name)).collect(),
        owned_partitions: owned.collect(),
        ..Subscription::default()
    };
    let mut out = vec![0, 1];
    codec::encode(&value, 1, false, &mut out);
    out.into()
}

fn encode_assignment(partitions: &[i32]) -> Bytes {
    let value = Assignment {
        assigned_partitions: vec![NamedPartitions {
            topic: arc("t"),
            partitions: partitions.to_vec(),
        }],
        user_data: None,
    };
    value.encode(1).into()
}

/// A join request of a classic member.
fn classic_join(member: &str, owned: &str) -> JoinGroup {
    JoinGroup {
        protocols: vec![(arc("range"), encode_subscription(&["t"], owned))],
        ..join_group_request(member, &JoinOptions::default())
    }
}

impl GroupScenario {
    /// Joins as a new classic member and rejoins with the member id from the first response.
    fn joins_as_new_classic_member(&mut self) -> (Arc<str>, RequestId) {
        let joined = self.requests(classic_join("", ""));
        assert_eq!(joined.error, MemberIdRequired);
        let request_id = self.sends(classic_join(&joined.member, ""));
        (joined.member, request_id)
    }

    fn sends_classic_sync(
        &mut self,
        member: &str,
        generation: i32,
        assignments: Vec<(Arc<str>, Bytes)>,
    ) -> RequestId {
        self.sends(SyncGroup {
            protocol_type: Some(arc("consumer")),
            protocol: Some(arc("range")),
            assignments,
            ..self.sync_request(member, generation)
        })
    }

    /// The assignment of a classic member as text, such as `t:0,1`.
    fn classic_assignment(&mut self, member: &str, generation: i32) -> Result<String, ErrorCode> {
        let request_id = self.sends_classic_sync(member, generation, Vec::new());
        self.sync_assignment(request_id)
            .expect("an immediate response")
    }

    fn sync_assignment(&mut self, request_id: RequestId) -> Option<Result<String, ErrorCode>> {
        let synced = self.response::<SyncGroup>(request_id)?;
        Some(synced.map(|synced| {
            let assignment = Assignment::decode(&synced.assignment).unwrap();
            let topics = assignment.assigned_partitions.iter().map(|topic| {
                let partitions: Vec<_> = topic.partitions.iter().map(ToString::to_string).collect();
                format!("{}:{}", topic.topic, partitions.join(","))
            });
            topics.collect::<Vec<_>>().join(" ")
        }))
    }

    /// Creates a stable classic group with one member that owns all partitions.
    fn stable_classic_group(&mut self) -> Arc<str> {
        let (member, request_id) = self.joins_as_new_classic_member();
        self.sleeps(secs(1));
        let joined = self.join_result(request_id).unwrap();
        assert_eq!((joined.error, joined.generation), (NoError, 1));
        let all = vec![(member.clone(), encode_assignment(&[0, 1, 2, 3]))];
        let request_id = self.sends_classic_sync(&member, 1, all);
        let assignment = self.sync_assignment(request_id);
        assert_eq!(assignment, Some(Ok("t:0,1,2,3".into())));
        member
    }
}

#[test]
fn a_consumer_protocol_member_converts_a_classic_group() {
    let mut group = new_group();
    let old = group.stable_classic_group();
    assert_eq!(group.joins_consumer("new", &["t"]), "2 = ");
    assert_eq!(group.listed_groups(), ["g consumer Reconciling"]);
    let described = group.consumer_group_description().unwrap();
    let of = |id: &str| described.members.iter().find(|m| *m.member == *id).unwrap();
    assert!(of(&old).is_classic && !of("new").is_classic);
    assert_eq!((of(&old).epoch, of("new").epoch), (1, 2));
    group.reloads();
    // The classic member must rejoin. It reports its partitions and gets those it may keep.
    assert_eq!(group.heartbeats(&old, 1), Err(RebalanceInProgress));
    assert_eq!(group.commits(&old, 1, 5), Ok(Ok(())));
    assert_eq!(group.commits(&old, 2, 5), Err(IllegalGeneration));
    let joined = group.requests(classic_join(&old, "t:0,1,2,3"));
    assert_eq!((joined.error, joined.generation), (NoError, 1));
    assert_eq!((&*joined.leader, joined.members.len()), ("", 0));
    assert_eq!(joined.protocol.as_deref(), Some("range"));
    assert_eq!(group.classic_assignment(&old, 1), Ok("t:0,1".into()));
    group.reloads();
    // The member has revoked the other partitions and must rejoin for the next epoch.
    assert_eq!(group.heartbeats(&old, 1), Err(RebalanceInProgress));
    let joined = group.requests(classic_join(&old, "t:0,1"));
    assert_eq!(joined.generation, 2);
    assert_eq!(group.classic_assignment(&old, 2), Ok("t:0,1".into()));
    assert_eq!(group.heartbeats(&old, 2), Ok(()));
    assert_eq!(group.consumer_heartbeats("new", 2), "2 = t:2,3");
    assert_eq!(group.listed_groups(), ["g consumer Stable"]);
}

#[test]
fn the_group_turns_classic_when_its_last_consumer_protocol_member_leaves() {
    let (mut group, old) = mixed_group();
    group.requests(classic_join(&old, "t:0,1,2,3"));
    group.requests(classic_join(&old, "t:0,1"));
    assert_eq!(group.consumer_heartbeats("new", -1), "-1");
    assert_eq!(group.state_and_epoch(), "GROUP_ID_NOT_FOUND");
    assert_eq!(group.state(), "PreparingRebalance");
    group.reloads();
    assert_eq!(group.heartbeats(&old, 2), Ok(()));
}

#[test]
fn remaining_members_must_rejoin_when_the_group_turns_classic() {
    let (mut group, old) = mixed_group();
    group.consumer_heartbeats("new", -1);
    assert_eq!(group.heartbeats(&old, 1), Err(IllegalGeneration));
    assert_eq!(group.heartbeats(&old, 2), Err(RebalanceInProgress));
    let joined = group.requests(classic_join(&old, "t:0,1,2,3"));
    assert_eq!((joined.error, joined.generation), (NoError, 3));
    assert_eq!(joined.leader, old);
}

#[test]
fn the_group_turns_classic_when_consumer_protocol_sessions_expire() {
    let (mut group, old) = mixed_group();
    group.joins_consumer("newer", &["t"]);
    for _ in 0..8 {
        group.sleeps(secs(5));
        let _ = group.heartbeats(&old, 1);
        let generation = group.requests(classic_join(&old, "")).generation;
        let _ = group.classic_assignment(&old, generation);
    }
    group.sleeps(secs(6));
    assert_eq!(group.state(), "PreparingRebalance");
}

#[test]
fn converting_a_classic_group_fails_its_waiting_requests() {
    let mut group = new_group();
    let old = group.stable_classic_group();
    // The second member starts a rebalance and waits for the first one to rejoin.
    let (_, waiting) = group.joins_as_new_classic_member();
    assert_eq!(group.state(), "PreparingRebalance");
    assert!(group.joins_consumer("new", &["t"]).starts_with("2 = "));
    assert_eq!(group.join_error(waiting), Some(RebalanceInProgress));
    assert_eq!(group.heartbeats(&old, 1), Err(RebalanceInProgress));
    // A member that waits for its assignment must rejoin as well.
    let mut group = new_group();
    let (first, request_id) = group.joins_as_new_classic_member();
    group.sleeps(secs(1));
    assert_eq!(group.join_result(request_id).unwrap().generation, 1);
    let (second, request_id) = group.joins_as_new_classic_member();
    assert_eq!(group.requests(classic_join(&first, "")).generation, 2);
    assert_eq!(group.join_result(request_id).unwrap().generation, 2);
    let waiting = group.sends_classic_sync(&second, 2, Vec::new());
    assert_eq!(group.sync_assignment(waiting), None);
    assert!(group.joins_consumer("new", &["t"]).starts_with("3 = "));
    let synced = group.sync_assignment(waiting);
    assert_eq!(synced, Some(Err(RebalanceInProgress)));
    assert_eq!(group.consumer_group_description().unwrap().members.len(), 3);
}

#[test]
fn a_refused_conversion_leaves_the_group_as_it_is() {
    let mut group = new_group();
    let old = group.stable_classic_group();
    group.scenario.refuses_appends(Some(UnknownServerError));
    let upgrade = group.sends(join_request("new", &["t"]));
    assert_eq!(group.scenario.refusal_of(upgrade), Some(UnknownServerError));
    assert_eq!(
        (group.state(), group.heartbeats(&old, 1)),
        ("Stable", Ok(()))
    );
    group.scenario.refuses_appends(None);
    group.joins_consumer("new", &["t"]);
    assert_eq!(group.heartbeats(&old, 1), Err(RebalanceInProgress));

    group.scenario.refuses_appends(Some(UnknownServerError));
    let downgrade = group.sends(heartbeat_request("new", -1));
    let refusal = group.scenario.refusal_of(downgrade);
    assert_eq!(refusal, Some(UnknownServerError));
    assert_eq!(group.consumer_group_description().unwrap().members.len(), 2);
    group.scenario.refuses_appends(None);
    group.consumer_heartbeats("new", -1);
    assert_eq!(group.member_count(), 1);
}

#[test]
fn an_empty_group_changes_its_protocol_and_keeps_its_offsets() {
    let mut group = new_group();
    let old = group.stable_classic_group();
    group.commits(&old, 1, 7).unwrap().unwrap();
    assert_eq!(group.leaves(&old, None), Ok(()));
    group.sleeps(secs(1));
    assert_eq!(group.state(), "Empty");
    assert_eq!(group.joins_consumer("new", &["t"]), "1 = t:0,1,2,3");
    group.reloads();
    group.consumer_heartbeats("new", -1);
    assert_eq!(group.state_and_epoch(), "Empty 2");
    group.reloads();
    let refused = group.requests(classic_join("stranger", ""));
    assert_eq!(refused.error, UnknownMemberId);
    group.stable_classic_group();
    assert_eq!(group.listed_groups(), ["g consumer Stable"]);
    assert_eq!(group.state_and_epoch(), "GROUP_ID_NOT_FOUND");
    assert_eq!(group.committed_offset(), 7);
    group.reloads();
    assert_eq!(group.committed_offset(), 7);
}

#[test]
fn a_group_is_not_converted_if_policy_or_protocol_forbids_it() {
    let policy = |value| ("group.consumer.migration.policy", value);
    let disabled = "online upgrade is disabled";
    let not_consumer = "the group does not use the consumer embedded protocol";
    for (options, protocol_type, reason) in [
        (&[policy("disabled")][..], "consumer", disabled),
        (&[policy("DOWNGRADE")], "consumer", disabled),
        (&[], "connect", not_consumer),
    ] {
        let mut group = group_with_topic(options);
        group.sends(JoinGroup {
            protocol_type: arc(protocol_type),
            requires_known_member_id: false,
            ..classic_join("", "")
        });
        group.sleeps(secs(3));
        let expected =
            format!("Cannot upgrade classic group g to consumer group because {reason}.");
        let refused = group.refusal_of(join_request("new", &["t"]));
        assert_eq!(refused, (GroupIdNotFound, expected));
    }
    let mut group = new_group();
    group.stable_classic_group();
    let not_joining = group.refusal_of(heartbeat_request("new", 1));
    let words = "Group g is not a consumer group.".to_owned();
    assert_eq!(not_joining, (GroupIdNotFound, words));
}

#[test]
fn a_group_with_custom_assignor_data_is_not_converted() {
    let custom = Assignment {
        user_data: Some(Bytes::from_static(b"mine")),
        ..Assignment::default()
    };
    for (assignment, code) in [
        (custom.encode(1), GroupIdNotFound),
        (vec![1], UnknownServerError),
    ] {
        let mut group = new_group();
        let (member, request_id) = group.joins_as_new_classic_member();
        group.sleeps(secs(1));
        group.join_result(request_id).unwrap();
        let all = vec![(member.clone(), Bytes::from(assignment))];
        group.sends_classic_sync(&member, 1, all);
        assert_eq!(group.refusal_of(join_request("new", &["t"])).0, code);
        // The classic group is unchanged.
        assert_eq!(group.heartbeats(&member, 1), Ok(()));
        assert_eq!(group.state(), "Stable");
    }
}

#[test]
fn a_group_stays_a_consumer_group_if_the_policy_forbids_downgrades() {
    let policy = ("group.consumer.migration.policy", "upgrade");
    let mut group = group_with_topic(&[NO_INITIAL_DELAY, policy]);
    let old = group.stable_classic_group();
    group.joins_consumer("new", &["t"]);
    group.consumer_heartbeats("new", -1);
    assert_eq!(group.state_and_epoch(), "Assigning 3");
    assert_eq!(group.heartbeats(&old, 1), Err(RebalanceInProgress));
    let joined = group.requests(classic_join(&old, "t:0,1,2,3"));
    assert_eq!(joined.generation, 3);
    assert_eq!(group.classic_assignment(&old, 3), Ok("t:0,1,2,3".into()));
    assert_eq!(group.state_and_epoch(), "Stable 3");
}

#[test]
fn a_classic_member_joins_a_consumer_group() {
    let mut group = new_group();
    group.joins_consumer("new", &["t"]);
    let (old, request_id) = group.joins_as_new_classic_member();
    assert_eq!(old.len(), 22);
    let joined = group.join_result(request_id).unwrap();
    assert_eq!((joined.error, joined.generation), (NoError, 2));
    assert_eq!(group.classic_assignment(&old, 2), Ok(String::new()));
    let revoking = group.reports_owned("new", 1, "t:0,1,2,3");
    let kept = revoking.strip_prefix("1 = ").expect(&revoking);
    assert_eq!(group.heartbeats(&old, 2), Ok(()));
    assert_eq!(group.reports_owned("new", 1, kept), "2");
    // The partitions that the member waits for are free now.
    assert_eq!(group.heartbeats(&old, 2), Err(RebalanceInProgress));
    let joined = group.requests(classic_join(&old, ""));
    assert_eq!(joined.generation, 2);
    let assigned = group.classic_assignment(&old, 2).unwrap();
    assert_eq!(assigned.len(), "t:2,3".len());
    assert_eq!(group.state_and_epoch(), "Stable 2");
}

#[test]
fn a_classic_member_of_a_consumer_group_must_be_compatible() {
    let (mut group, old) = mixed_group();
    let mut other_protocol = classic_join("", "");
    other_protocol.protocols[0].0 = arc("mine");
    let mut other_type = classic_join("", "");
    other_type.protocol_type = arc("connect");
    let mut unreadable = classic_join(&old, "");
    unreadable.protocols[0].1 = Bytes::from_static(b"\0");
    for request in [other_protocol, other_type, unreadable] {
        let refused = group.requests(request);
        assert_eq!(refused.error, InconsistentGroupProtocol);
        assert_eq!(&*refused.member, "");
    }
    // Members with the consumer protocol cannot use the classic requests.
    assert_eq!(group.heartbeats("new", 2), Err(UnknownMemberId));
    assert_eq!(group.classic_assignment("new", 2), Err(UnknownMemberId));
    assert_eq!(group.classic_assignment(&old, 5), Err(IllegalGeneration));
    assert_eq!(group.classic_assignment("who", 2), Err(UnknownMemberId));
    assert_eq!(group.heartbeats(&old, 7), Err(IllegalGeneration));
}

#[test]
fn a_classic_member_that_does_not_rejoin_or_sync_in_time_is_removed() {
    let (mut group, old) = mixed_group();
    for _ in 0..12 {
        assert_eq!(group.heartbeats(&old, 1), Err(RebalanceInProgress));
        group.consumer_heartbeats("new", 2);
        group.sleeps(secs(5));
    }
    group.sleeps(secs(1));
    assert_eq!(group.heartbeats(&old, 1), Err(UnknownMemberId));
    assert_eq!(group.consumer_heartbeats("new", 2), "3 = t:0,1,2,3");
    // A classic member that joined but never synced is removed too.
    let mut group = new_group();
    group.grow_topic("u", 1);
    group.joins_consumer("new", &["u"]);
    let (other, request_id) = group.joins_as_new_classic_member();
    let generation = group.join_result(request_id).unwrap().generation;
    assert_eq!(group.consumer_heartbeats("new", 1), "2");
    for _ in 0..13 {
        let _ = group.heartbeats(&other, generation);
        group.consumer_heartbeats("new", 2);
        group.sleeps(secs(5));
    }
    let known = group.consumer_group_description().unwrap().members.len();
    assert_eq!(known, 1);
}

#[test]
fn a_silent_classic_member_is_removed_after_its_own_session_timeout() {
    let (mut group, old) = mixed_group();
    group.sleeps(secs(9));
    assert_eq!(group.heartbeats(&old, 1), Err(RebalanceInProgress));
    group.sleeps(secs(11));
    assert_eq!(group.consumer_heartbeats("new", 2), "3 = t:0,1,2,3");
}

#[test]
fn a_loaded_classic_member_first_has_the_session_timeout_of_the_group() {
    let (mut group, old) = mixed_group();
    group.reloads();
    for _ in 0..4 {
        group.sleeps(secs(11));
        assert_eq!(group.consumer_heartbeats("new", 2), "2");
    }
    // The next request starts a session with the timeout of the member.
    assert_eq!(group.heartbeats(&old, 1), Err(RebalanceInProgress));
    group.sleeps(secs(11));
    assert_eq!(group.consumer_heartbeats("new", 2), "3 = t:0,1,2,3");
    group.reloads();
    assert_eq!(group.heartbeats(&old, 1), Err(UnknownMemberId));
}

#[test]
fn a_classic_group_whose_members_share_a_partition_is_not_converted() {
    let mut group = new_group();
    let (first, request_id) = group.joins_as_new_classic_member();
    group.sleeps(secs(1));
    group.join_result(request_id).unwrap();
    let (second, request_id) = group.joins_as_new_classic_member();
    let again = group.sends(classic_join(&first, ""));
    let generation = group.join_result(again).unwrap().generation;
    assert!(group.join_result(request_id).is_some());
    // Both members are assigned partition 2, as by a broadcasting assignor.
    let all = vec![
        (first.clone(), encode_assignment(&[0, 1, 2])),
        (second.clone(), encode_assignment(&[2, 3])),
    ];
    let waiting = group.sends_classic_sync(&second, generation, Vec::new());
    group.sends_classic_sync(&first, generation, all);
    assert_eq!(group.sync_assignment(waiting), Some(Ok("t:2,3".into())));
    let (code, words) = group.refusal_of(join_request("new", &["t"]));
    assert_eq!(code, UnknownServerError);
    assert!(words.contains("more than one member"), "{words}");
    assert_eq!(group.state(), "Stable");
    assert_eq!(group.heartbeats(&first, generation), Ok(()));
    assert_eq!(group.heartbeats(&second, generation), Ok(()));
}

#[test]
fn a_member_named_twice_in_a_leave_request_is_removed_once() {
    let (mut group, old) = mixed_group();
    let left = group.all_leave(&[(&old, None), (&old, None)]);
    assert_eq!(left, [Ok(()), Ok(())]);
    assert_eq!(group.consumer_heartbeats("new", 2), "3 = t:0,1,2,3");
}

#[test]
fn a_classic_member_may_switch_to_the_consumer_protocol() {
    let (mut group, old) = mixed_group();
    assert_eq!(group.joins_consumer(&old, &["t"]), "2 = t:0,1");
    let described = group.consumer_group_description().unwrap();
    assert!(described.members.iter().all(|member| !member.is_classic));
    assert_eq!(group.heartbeats(&old, 2), Err(UnknownMemberId));
}

#[test]
fn joins_with_strings_too_long_for_a_record_are_refused() {
    let long: Arc<str> = "x".repeat(33_000).into();
    let mut requests = vec![classic_join("", ""); 5];
    requests[0].member = long.clone();
    requests[1].instance = Some(long.clone());
    requests[2].client.id = long.clone();
    requests[3].protocol_type = long.clone();
    requests[4].protocols[0].0 = long;
    let mut group = new_group();
    for request in requests {
        assert_eq!(group.requests(request).error, InvalidRequest);
    }
    assert!(group.listed_groups().is_empty());
}

#[test]
fn a_group_too_large_for_a_classic_record_is_not_converted() {
    let mut group = new_group();
    // The subscription is larger than a record may be in these tests.
    let names: Vec<String> = (0..900).map(|n| format!("topic-{n:06}")).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let refused = group.refusal_of(join_request("big", &names));
    assert_eq!(refused.0, UnknownServerError);
    assert!(group.listed_groups().is_empty());
    // Each member fits into a record, but all together do not, so the group stays a consumer group.
    group.joins_consumer("new", &["t"]);
    for _ in 0..3 {
        let mut request = classic_join("", "");
        request.requires_known_member_id = false;
        request.protocols[0].1 = encode_subscription(&names[..250], "");
        assert_eq!(group.requests(request).error, NoError);
    }
    assert_eq!(group.consumer_heartbeats("new", -1), "-1");
    assert_eq!(group.listed_groups(), ["g consumer Assigning"]);
}

#[test]
fn a_static_member_keeps_its_partitions_when_it_switches_protocols() {
    let mut group = new_group();
    let static_join = JoinGroup {
        instance: Some(arc("i")),
        ..classic_join("", "")
    };
    let request_id = group.sends(static_join.clone());
    group.sleeps(secs(1));
    let old = group.join_result(request_id).unwrap().member;
    let all = vec![(old.clone(), encode_assignment(&[0, 1, 2, 3]))];
    let request_id = group.sends_classic_sync(&old, 1, all);
    assert!(group.sync_assignment(request_id).unwrap().is_ok());
    // The client switches to the consumer protocol and keeps its instance id and partitions.
    let mut request = join_request("new", &["t"]);
    request.instance = Some(arc("i"));
    let joined = group.sends_heartbeat(request);
    assert!(joined.ends_with("= t:0,1,2,3"), "{joined}");
    assert_eq!(group.consumer_group_description().unwrap().members.len(), 1);
    group.reloads();
    // The client switches back, the group becomes classic again, and no partition moves.
    let joined = group.requests(static_join);
    assert_eq!(joined.error, NoError);
    assert_eq!(group.state(), "Stable");
    let sync = group.sends(SyncGroup {
        instance: Some(arc("i")),
        ..group.sync_request(&joined.member, joined.generation)
    });
    assert_eq!(group.sync_assignment(sync), Some(Ok("t:0,1,2,3".into())));
}

/// The first heartbeat of the member `new` with the instance id `i`.
fn static_consumer_join(topics: &[&str]) -> ConsumerHeartbeat {
    ConsumerHeartbeat {
        instance: Some(arc("i")),
        ..join_request("new", topics)
    }
}

/// The join request with which the instance `i` returns to the classic protocol.
fn static_classic_join() -> JoinGroup {
    JoinGroup {
        instance: Some(arc("i")),
        ..classic_join("", "")
    }
}

#[test]
fn a_classic_member_does_not_inherit_the_expression_of_its_instance() {
    let mut group = new_group();
    group.grow_topic("u", 2);
    group.sends_heartbeat(ConsumerHeartbeat {
        regex: Some(arc("u")),
        ..static_consumer_join(&[])
    });
    group.resolves_regexes();
    group.joins_consumer("other", &[]);
    let joined = group.requests(static_classic_join());
    let assigned = group.classic_assignment(&joined.member, joined.generation);
    assert_eq!(assigned, Ok("t:0,1,2,3".into()));
}

#[test]
fn a_group_that_turns_classic_rebalances_if_a_member_has_just_left() {
    let mut group = new_group();
    group.sends_heartbeat(static_consumer_join(&["t"]));
    group.joins_consumer("other", &["t"]);
    group.consumer_heartbeats("other", -1);
    // No heartbeat has yet given the partitions of `other` to the remaining member.
    assert_eq!(group.requests(static_classic_join()).error, NoError);
    assert_eq!(group.state(), "PreparingRebalance");
}

#[test]
fn a_group_that_turns_classic_rebalances_if_a_member_still_waits_for_partitions() {
    let mut group = new_group();
    group.sends_heartbeat(static_consumer_join(&["t"]));
    let (old, _) = group.joins_as_new_classic_member();
    assert_eq!(group.classic_assignment(&old, 2), Ok(String::new()));
    assert_eq!(group.requests(static_classic_join()).error, NoError);
    assert_eq!(group.heartbeats(&old, 2), Err(RebalanceInProgress));
}

#[test]
fn a_classic_group_can_be_converted_during_its_initial_rebalance() {
    let mut group = group_with_topic(KAFKA_INITIAL_DELAY);
    let (old, request_id) = group.joins_as_new_classic_member();
    assert_eq!(group.joins_consumer("new", &["t"]), "1 = t:2,3");
    let joined = group.join_result(request_id).unwrap();
    assert_eq!(joined.error, RebalanceInProgress);
    let joined = group.requests(classic_join(&old, ""));
    assert_eq!(joined.generation, 1);
    assert_eq!(group.classic_assignment(&old, 1), Ok("t:0,1".into()));
}

#[test]
fn a_classic_member_rejoins_only_once_a_delayed_assignment_is_due() {
    let mut group = group_with_topic_at(33, &[NO_INITIAL_DELAY]);
    group.joins_consumer("new", &["t"]);
    let (old, _) = group.joins_as_new_classic_member();
    assert_eq!(group.classic_assignment(&old, 2), Ok(String::new()));
    assert_eq!(group.heartbeats(&old, 2), Ok(()));
    group.sleeps(secs(1));
    assert_eq!(group.heartbeats(&old, 2), Err(RebalanceInProgress));
    assert_eq!(group.requests(classic_join(&old, "")).generation, 3);
}

#[test]
fn a_classic_member_commits_its_partitions_with_an_older_generation() {
    let (mut group, old) = mixed_group();
    assert_eq!(group.requests(classic_join(&old, "")).generation, 2);
    let kept = group.classic_assignment(&old, 2).unwrap();
    assert_eq!(group.commits_partitions(&old, 1, &kept), Ok(()));
    assert_eq!(
        group.commits_partitions(&old, 1, "t:0,1,2,3"),
        Err(IllegalGeneration)
    );
}

#[test]
fn a_disabled_migration_keeps_classic_members_out_from_the_level_of_kafka_4_4() {
    for (level, error) in [(30, MemberIdRequired), (33, InconsistentGroupProtocol)] {
        let policy = ("group.consumer.migration.policy", "disabled");
        let mut group = group_with_topic_at(level, &[policy]);
        group.joins_consumer("new", &["t"]);
        assert_eq!(group.requests(classic_join("", "")).error, error);
    }
}

#[test]
fn a_classic_group_that_is_too_large_or_has_unreadable_subscriptions_is_not_converted() {
    for (size, reason) in [(3, "maximum size."), (2, "protocol is malformed.")] {
        let mut group = group_with_topic(&[NO_INITIAL_DELAY, ("group.consumer.max.size", "2")]);
        // The metadata of these members is no subscription.
        let members = group.stable_group(size);
        let (code, words) = group.refusal_of(join_request("new", &["t"]));
        assert_eq!(code, GroupIdNotFound);
        assert!(words.ends_with(reason), "{words}");
        assert_eq!(group.heartbeats(&members[0], 1), Ok(()));
    }
}

#[test]
fn a_sync_to_a_consumer_group_must_name_the_protocol_of_its_member() {
    let (mut group, old) = mixed_group();
    let generation = group.requests(classic_join(&old, "")).generation;
    for (protocol_type, protocol, error) in [
        (
            Some("connect"),
            Some("range"),
            Some(InconsistentGroupProtocol),
        ),
        (
            Some("consumer"),
            Some("mine"),
            Some(InconsistentGroupProtocol),
        ),
        (Some("consumer"), Some("range"), None),
        (None, None, None),
    ] {
        let synced = group.requests(SyncGroup {
            protocol_type: protocol_type.map(arc),
            protocol: protocol.map(arc),
            ..group.sync_request(&old, generation)
        });
        assert_eq!(synced.err(), error);
    }
}

#[test]
fn a_sync_behind_the_target_assignment_starts_the_time_to_rejoin() {
    let (mut group, old) = mixed_group();
    assert_eq!(group.classic_assignment(&old, 1), Err(RebalanceInProgress));
    for _ in 0..11 {
        group.sleeps(secs(5));
        assert_eq!(group.heartbeats(&old, 1), Err(RebalanceInProgress));
        group.consumer_heartbeats("new", 2);
    }
    group.sleeps(secs(5));
    assert_eq!(group.heartbeats(&old, 1), Err(UnknownMemberId));
}

#[test]
fn a_restarted_static_classic_member_of_a_consumer_group_fences_its_former_id() {
    let mut group = new_group();
    group.joins_consumer("new", &["t"]);
    let former = group.requests(static_classic_join()).member;
    let joined = group.requests(static_classic_join());
    let generation = joined.generation;
    let instance = Some("i");
    assert_eq!(
        group.heartbeats_as(instance, &former, generation),
        Err(FencedInstanceId)
    );
    assert_eq!(group.leaves(&former, instance), Err(FencedInstanceId));
    assert_eq!(
        group.heartbeats_as(instance, &joined.member, generation),
        Ok(())
    );
    // An administrator names only the instance.
    assert_eq!(group.leaves("", instance), Ok(()));
    assert_eq!(
        group.heartbeats_as(instance, &joined.member, generation),
        Err(UnknownMemberId)
    );
}

#[test]
fn a_static_member_cannot_turn_a_group_classic_that_is_too_large_for_a_record() {
    let mut group = new_group();
    group.sends_heartbeat(static_consumer_join(&["t"]));
    let names: Vec<String> = (0..250).map(|n| format!("topic-{n:06}")).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    for _ in 0..3 {
        let mut request = classic_join("", "");
        request.requires_known_member_id = false;
        request.protocols[0].1 = encode_subscription(&names, "");
        assert_eq!(group.requests(request).error, NoError);
    }
    group.new_records();
    assert_eq!(
        group.requests(static_classic_join()).error,
        UnknownServerError
    );
    assert_eq!(group.new_records(), []);
}
