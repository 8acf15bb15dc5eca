//! Stories of the members of streams groups.

use std::time::Duration;

use super::testkit::{heartbeat, join, owning, streams_group};
use crate::group::machine::JournalEntry;
use crate::group::records::GroupRecord;
use crate::group::requests::EndSession;
use crate::group::scenario::{GroupScenario, arc, secs};
use barnabas_protocol::error::ErrorCode;
use barnabas_protocol::messages::streams::{Endpoint, KeyValue, TaskOffset};
use barnabas_protocol::messages::streams_heartbeat::StreamsGroupHeartbeatRequest as Request;

/// A group at epoch 3 in which `a` must revoke the tasks 2 and 3 for `b`.
fn group_in_handover(options: &[(&str, &str)]) -> GroupScenario {
    let mut group = streams_group(options);
    assert_eq!(group.beats(join("a")), "2 [0, 1, 2, 3] []");
    assert!(group.beats(join("b")).starts_with("3 []"));
    group
}

/// The same request from the static member `i` in the process `p`.
fn with_instance(request: Request) -> Request {
    Request {
        instance_id: Some(arc("i")),
        process_id: Some(arc("p")),
        ..request
    }
}

#[test]
fn a_task_moves_only_after_its_owner_has_revoked_it() {
    let mut group = group_in_handover(&[]);
    assert_eq!(group.beats(heartbeat("a", 2)), "2 [0, 1] []");
    assert_eq!(group.beats(heartbeat("b", 3)), "3");
    assert_eq!(&*group.streams_description().group_state, "Reconciling");
    assert_eq!(group.beats(owning("a", 2, &[0, 1], &[])), "3");
    assert_eq!(group.beats(heartbeat("b", 3)), "3 [2, 3] []");
    assert_eq!(&*group.streams_description().group_state, "Stable");
    group.new_records();
    assert_eq!(group.beats(heartbeat("b", 3)), "3");
    assert_eq!(group.new_records(), []);
}

#[test]
fn a_standby_task_becomes_active_when_its_owner_leaves() {
    let mut group = group_in_handover(&[("group.streams.num.standby.replicas", "1")]);
    assert_eq!(group.beats(heartbeat("a", 2)), "2 [0, 1] [2, 3]");
    assert_eq!(group.beats(owning("a", 2, &[0, 1], &[2, 3])), "3");
    assert_eq!(group.beats(heartbeat("b", 3)), "3 [2, 3] [0, 1]");
    assert_eq!(group.beats(heartbeat("b", -1)), "-1");
    assert_eq!(group.beats(heartbeat("a", 3)), "4 [0, 1, 2, 3] []");
    let after_lost_response = owning("a", 3, &[0, 1], &[2, 3]);
    assert_eq!(group.beats(after_lost_response), "4 [0, 1, 2, 3] []");
}

#[test]
fn a_member_that_has_missed_a_promotion_closes_its_copy_before_its_process_gets_the_task() {
    let mut group = group_in_handover(&[("group.streams.num.standby.replicas", "1")]);
    group.beats(heartbeat("a", 2));
    group.beats(owning("a", 2, &[0, 1], &[2, 3]));
    group.beats(heartbeat("b", -1));
    // This response is lost.
    assert_eq!(group.beats(heartbeat("a", 3)), "4 [0, 1, 2, 3] []");
    let mut second_thread = join("c");
    second_thread.process_id = Some(arc("a"));
    assert_eq!(group.beats(second_thread), "5 [] []");
    for epoch in [3, 4] {
        let with_copies = owning("a", epoch, &[0, 1], &[2, 3]);
        assert_eq!(group.beats(with_copies), "4 [0, 1] []");
        assert_eq!(group.beats(heartbeat("c", 5)), "5");
    }
    assert_eq!(group.beats(owning("a", 4, &[0, 1], &[])), "5");
    assert_eq!(group.beats(heartbeat("c", 5)), "5 [2, 3] []");
}

#[test]
fn only_the_previous_epoch_without_a_lost_task_is_forgiven() {
    let mut group = group_in_handover(&[]);
    group.beats(heartbeat("a", 2));
    assert_eq!(group.beats(owning("a", 2, &[0, 1], &[])), "3");
    for request in [
        owning("a", 2, &[0, 1, 2], &[]),
        heartbeat("a", 2),
        owning("a", 1, &[0, 1], &[]),
        owning("a", 4, &[0, 1], &[]),
    ] {
        assert_eq!(group.beats(request), "FENCED_MEMBER_EPOCH");
    }
    assert_eq!(group.beats(owning("a", 2, &[0, 1], &[])), "3");
}

#[test]
fn a_member_that_has_missed_a_response_gets_its_tasks_again() {
    let mut group = group_in_handover(&[]);
    group.beats(heartbeat("a", 2));
    group.reloads();
    assert_eq!(
        group.beats(owning("a", 2, &[0, 1, 2, 3], &[])),
        "2 [0, 1] []"
    );
}

#[test]
fn a_member_that_does_not_revoke_is_removed_also_after_a_reload() {
    let mut group = group_in_handover(&[]);
    group.beats(heartbeat("a", 2));
    group.reloads();
    group.sleeps(secs(31));
    assert_eq!(group.beats(heartbeat("a", 2)), "UNKNOWN_MEMBER_ID");
    assert_eq!(group.beats(heartbeat("b", 3)), "4 [0, 1, 2, 3] []");
    group.sleeps(secs(46));
    assert_eq!(group.listed_groups(), ["g streams Empty"]);
    assert_eq!(group.deletes_group(), Ok(()));
    assert!(group.scenario.machine.groups.is_empty());
}

#[test]
fn assignments_wait_for_the_initial_delay_and_the_interval() {
    let mut group = streams_group(&[]);
    group.set_group_config("streams.initial.rebalance.delay.ms", "3000");
    group.set_group_config("streams.assignment.interval.ms", "1000");
    assert_eq!(group.beats(join("a")), "1 [] [] !5");
    assert_eq!(group.beats(join("b")), "1 [] [] !5");
    group.sleeps(Duration::from_millis(3100));
    assert_eq!(group.beats(heartbeat("a", 1)), "3 [0, 2] []");
    assert_eq!(group.beats(join("c")), "3 [] [] !5");
    group.sleeps(secs(1));
    assert!(group.beats(heartbeat("c", 3)).starts_with('4'));
}

#[test]
fn all_tasks_are_revoked_while_the_topics_do_not_fit() {
    let mut group = streams_group(&[]);
    group.beats(join("a"));
    group.grow_topic("t", 5);
    assert_eq!(group.beats(heartbeat("a", 2)), "2 [] [] !2");
    assert_eq!(group.listed_groups(), ["g streams NotReady"]);
    group.grow_topic("log", 5);
    assert_eq!(
        group.beats(owning("a", 2, &[], &[])),
        "4 [0, 1, 2, 3, 4] []"
    );
    group.delete_topic("t");
    assert_eq!(group.beats(heartbeat("a", 4)), "4 [] [] !1");
}

#[test]
fn an_older_epoch_commits_only_tasks_that_the_member_has_had_since_then() {
    let mut group = group_in_handover(&[]);
    group.beats(heartbeat("a", 2));
    group.beats(owning("a", 2, &[0, 1], &[]));
    group.reloads();
    let stale = Err(ErrorCode::StaleMemberEpoch);
    assert_eq!(group.commits("a", 2, 7), Ok(Ok(())));
    assert_eq!(group.commits("a", 1, 7), stale);
    assert_eq!(group.commits("a", 4, 7), stale);
    assert_eq!(group.commits("b", 2, 7), stale);
    assert_eq!(
        group.deletes_offset(),
        Ok(Err(ErrorCode::GroupSubscribedToTopic))
    );
}

#[test]
fn a_static_member_returns_without_a_rebalance() {
    let mut group = streams_group(&[("group.streams.max.size", "1")]);
    group.beats(with_instance(join("a")));
    assert_eq!(group.beats(join("x")), "GROUP_MAX_SIZE_REACHED");
    assert_eq!(
        group.beats(with_instance(join("b"))),
        "UNRELEASED_INSTANCE_ID"
    );
    assert_eq!(group.beats(with_instance(heartbeat("a", -2))), "-2");
    assert_eq!(group.beats(with_instance(join("b"))), "2 [0, 1, 2, 3] []");
    assert_eq!(
        group.beats(with_instance(heartbeat("a", 2))),
        "FENCED_INSTANCE_ID"
    );
}

#[test]
fn a_request_to_shut_down_reaches_all_members_until_the_group_is_empty() {
    let mut group = group_in_handover(&[]);
    let mut leave = heartbeat("a", -1);
    leave.shutdown_application = true;
    group.beats(leave);
    assert_eq!(group.beats(heartbeat("b", 3)), "4 [0, 1, 2, 3] [] !4");
    group.beats(heartbeat("b", -1));
    assert_eq!(group.beats(join("c")), "6 [0, 1, 2, 3] []");
}

#[test]
fn members_learn_the_partitions_behind_each_endpoint() {
    let mut group = streams_group(&[]);
    let mut first = join("a");
    first.user_endpoint = Some(Endpoint::default());
    group.beats(first);
    group.beats(join("b"));
    group.beats(heartbeat("a", 2));
    let response = group.exchanges(heartbeat("b", 3)).unwrap();
    let listed = response.partitions_by_user_endpoint.unwrap();
    assert_eq!(listed.len(), 1);
    assert_eq!(listed[0].active_partitions[0].partitions, [0, 1]);
    let mut informed = heartbeat("b", 3);
    informed.endpoint_information_epoch = response.endpoint_information_epoch;
    assert_eq!(
        group
            .exchanges(informed)
            .unwrap()
            .partitions_by_user_endpoint,
        None
    );
}

#[test]
fn a_new_option_raises_the_epoch_and_missing_tags_are_reported() {
    let mut group = streams_group(&[]);
    group.beats(join("a"));
    group.set_group_config("streams.rack.aware.assignment.tags", "zone");
    assert_eq!(group.beats(heartbeat("a", 2)), "3 !6");
}

#[test]
fn only_empty_groups_change_between_classic_and_streams_and_keep_their_offsets() {
    let mut group = streams_group(&[]);
    assert_eq!(group.commits("", -1, 7), Ok(Ok(())));
    group.beats(join("a"));
    assert_eq!(
        group.joins_at_once("").error,
        ErrorCode::InconsistentGroupProtocol
    );
    group.beats(heartbeat("a", -1));
    group.stable_group(1);
    assert_eq!(group.beats(join("a")), "GROUP_ID_NOT_FOUND");
    assert_eq!(group.committed_offset(), 7);
}

#[test]
fn a_topology_that_kafka_could_not_load_is_refused() {
    let mut group = streams_group(&[]);
    let mut twice = join("a");
    let mut negative = join("a");
    twice
        .topology
        .as_mut()
        .unwrap()
        .subtopologies
        .extend_from_within(..);
    negative.topology.as_mut().unwrap().epoch = -1;
    let mut large = join("a");
    large.topology.as_mut().unwrap().subtopologies[0].subtopology_id = arc(&"x".repeat(20_000));
    for request in [twice, negative, large] {
        assert_eq!(group.beats(request), "STREAMS_INVALID_TOPOLOGY");
    }
    assert_eq!(group.new_records(), []);
}

#[test]
fn the_history_has_the_member_that_kept_its_tasks() {
    let mut group = group_in_handover(&[]);
    group.beats(heartbeat("a", 2));
    group.sleeps(secs(4));
    group.beats(owning("a", 2, &[0, 1], &[]));
    group.beats(heartbeat("b", 3));
    assert_eq!(group.late_members(), ["a 4s"]);
    assert_eq!(group.rebalances()[0].end, Some((secs(4), 3)));
}

#[test]
fn a_returning_static_member_causes_a_rebalance_only_if_the_assignor_could_notice() {
    let epoch_after = |change: fn(&mut Request)| {
        let mut group = streams_group(&[]);
        group.beats(with_instance(join("a")));
        group.beats(with_instance(heartbeat("a", -2)));
        let mut returning = with_instance(join("b"));
        change(&mut returning);
        group.exchanges(returning).unwrap().member_epoch
    };
    assert_eq!(
        epoch_after(|it| it.user_endpoint = Some(Endpoint::default())),
        2
    );
    assert_eq!(epoch_after(|it| it.rebalance_timeout_ms = 5), 2);
    assert_eq!(epoch_after(|it| it.process_id = Some(arc("other"))), 3);
    assert_eq!(epoch_after(|it| it.rack_id = Some(arc("other"))), 3);
    assert_eq!(
        epoch_after(|it| it.client_tags = Some(vec![KeyValue::default()])),
        3
    );
}

#[test]
fn every_change_of_a_dynamic_member_causes_a_rebalance() {
    let mut group = streams_group(&[]);
    group.beats(join("a"));
    let mut moved = heartbeat("a", 2);
    moved.user_endpoint = Some(Endpoint::default());
    assert_eq!(group.beats(moved), "3");
    assert_eq!(group.beats(heartbeat("a", 3)), "3");
    let member = group.streams_description().members.remove(0);
    assert_eq!(member.user_endpoint, Some(Endpoint::default()));
}

#[test]
fn a_static_member_cannot_take_the_id_of_another_member() {
    let mut group = streams_group(&[]);
    group.beats(with_instance(join("a")));
    group.beats(join("b"));
    group.beats(with_instance(heartbeat("a", -2)));
    group.new_records();
    assert_eq!(group.beats(with_instance(join("b"))), "INVALID_REQUEST");
    let mut with_unknown_instance = heartbeat("b", 3);
    with_unknown_instance.instance_id = Some(arc("j"));
    assert_eq!(group.beats(with_unknown_instance), "UNKNOWN_MEMBER_ID");
    assert_eq!(group.new_records(), []);
    assert_eq!(group.beats(with_instance(join("a"))), "3 [0, 1] []");
}

#[test]
fn a_member_with_an_older_topology_is_told_so_and_one_with_another_is_refused() {
    let join_with = |member, epoch, source| {
        let mut request = join(member);
        let topology = request.topology.as_mut().unwrap();
        topology.epoch = epoch;
        topology.subtopologies[0].source_topics = vec![arc(source)];
        request
    };
    let mut group = streams_group(&[]);
    assert_eq!(group.beats(join_with("a", 1, "t")), "2 [0, 1, 2, 3] []");
    assert_eq!(group.beats(join_with("b", 1, "u")), "INVALID_REQUEST");
    assert_eq!(group.beats(join_with("b", 2, "u")), "INVALID_REQUEST");
    assert_eq!(group.beats(join_with("b", 0, "u")), "3 [] [] !0");
    assert_eq!(group.beats(heartbeat("b", 3)), "3 !0");
}

#[test]
fn a_member_cannot_own_a_task_that_the_topology_lacks() {
    let mut group = streams_group(&[]);
    group.beats(join("a"));
    let mut of_other_subtopology = owning("a", 2, &[0], &[]);
    of_other_subtopology.active_tasks.as_mut().unwrap()[0].subtopology_id = arc("1");
    for request in [
        of_other_subtopology,
        owning("a", 2, &[4], &[]),
        owning("a", 2, &[], &[-1]),
    ] {
        assert_eq!(group.beats(request), "INVALID_REQUEST");
    }
    assert_eq!(group.beats(owning("a", 2, &[0, 1, 2, 3], &[])), "2");
}

#[test]
fn only_the_changelog_offsets_of_existing_tasks_are_kept() {
    let offset = |subtopology, partition| TaskOffset {
        subtopology_id: arc(subtopology),
        partition,
        offset: 50,
    };
    let mut group = streams_group(&[]);
    let mut first = join("a");
    first.task_offsets = Some(vec![offset("0", 3), offset("0", 4), offset("1", 0)]);
    group.beats(first);
    let mut second = heartbeat("a", 2);
    second.task_end_offsets = Some(vec![offset("0", -1), offset("0", 0)]);
    group.beats(second);
    group.beats(heartbeat("a", 2));
    let member = group.streams_description().members.remove(0);
    assert_eq!(member.task_offsets, [offset("0", 3)]);
    assert_eq!(member.task_end_offsets, [offset("0", 0)]);
}

#[test]
fn a_member_in_a_state_of_a_later_release_must_rejoin() {
    let mut group = streams_group(&[]);
    group.beats(join("a"));
    let mut record = group.new_records().pop().unwrap();
    let GroupRecord::StreamsGroupCurrentMemberAssignment(_, Some(value)) = &mut record else {
        panic!("{record:?}");
    };
    value.state = 9;
    group.scenario.appends(vec![JournalEntry::Record(record)]);
    for request in [heartbeat("a", 2), owning("a", 2, &[0], &[])] {
        assert_eq!(group.beats(request), "FENCED_MEMBER_EPOCH");
    }
    assert_eq!(group.beats(join("a")), "2 [0, 1, 2, 3] []");
    assert_eq!(group.listed_groups(), ["g streams Stable"]);
}

#[test]
fn members_learn_that_an_endpoint_has_gone_with_its_session() {
    let mut group = streams_group(&[]);
    let mut first = join("a");
    first.user_endpoint = Some(Endpoint::default());
    group.beats(first);
    let joined = group.exchanges(join("b")).unwrap();
    group.requests(EndSession {
        group: arc("g"),
        member: arc("a"),
    });
    let mut informed = heartbeat("b", 3);
    informed.endpoint_information_epoch = joined.endpoint_information_epoch;
    let response = group.exchanges(informed).unwrap();
    assert_eq!(response.member_epoch, 4);
    assert_eq!(response.partitions_by_user_endpoint, Some(Vec::new()));
}

#[test]
fn only_members_and_transactions_commit_while_the_group_has_members() {
    let mut group = streams_group(&[]);
    group.beats(join("a"));
    assert_eq!(group.commits("", -1, 7), Err(ErrorCode::UnknownMemberId));
    assert_eq!(group.commits("b", 2, 7), Err(ErrorCode::UnknownMemberId));
    let mut of_old_version = group.commit_request("a", 2, 7);
    of_old_version.supports_member_epochs = false;
    assert_eq!(
        group.requests(of_old_version),
        Err(ErrorCode::UnsupportedVersion)
    );
    group.commits_in_transaction(5, 7);
    group.ends_transaction(5, true);
    assert_eq!(group.committed_offset(), 7);
}
