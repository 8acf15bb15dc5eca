//! Heartbeats that no streams group accepts.

use super::check_heartbeat;
use super::testkit::{heartbeat, join, owning, topic};
use crate::group::scenario::arc;
use barnabas_protocol::error::ErrorCode::{InvalidRequest, StreamsInvalidTopology};
use barnabas_protocol::messages::streams::{CopartitionGroup, KeyValue, Subtopology};
use barnabas_protocol::messages::streams_heartbeat::StreamsGroupHeartbeatRequest as Request;

/// Asserts that a request is valid until `change` is applied to it.
#[track_caller]
fn assert_invalid(mut request: Request, change: impl FnOnce(&mut Request), words: &str) {
    assert_eq!(check_heartbeat(&request), Ok(()));
    change(&mut request);
    let refusal = check_heartbeat(&request).unwrap_err();
    assert_eq!(refusal.code, InvalidRequest);
    assert!(refusal.message_or_default().starts_with(words), "{refusal}");
}

/// Why a topology is refused after a change of its subtopology, which reads `t` and has the
/// changelog `log`.
fn mistake_after(change: impl FnOnce(&mut Subtopology)) -> Option<String> {
    let mut request = join("a");
    change(&mut request.topology.as_mut().unwrap().subtopologies[0]);
    let refusal = check_heartbeat(&request).err()?;
    assert_eq!(refusal.code, StreamsInvalidTopology);
    Some(refusal.message_or_default().to_owned())
}

#[test]
fn a_join_has_a_timeout_and_a_topology_and_no_tasks() {
    let tasks = || owning("a", 0, &[1], &[]).active_tasks;
    assert_invalid(
        join("a"),
        |it| it.rebalance_timeout_ms = -1,
        "RebalanceTimeoutMs",
    );
    assert_invalid(
        join("a"),
        |it| it.topology = None,
        "Topology must be non-null",
    );
    assert_invalid(join("a"), |it| it.active_tasks = tasks(), "ActiveTasks");
    assert_invalid(join("a"), |it| it.standby_tasks = None, "StandbyTasks");
    assert_invalid(join("a"), |it| it.warmup_tasks = tasks(), "WarmupTasks");
    let with_regex = |it: &mut Request| {
        it.topology.as_mut().unwrap().subtopologies[0].source_topic_regex = vec![arc("t.*")];
    };
    assert_invalid(join("a"), with_regex, "Regular expressions");
}

#[test]
fn a_later_heartbeat_has_ids_and_all_lists_of_tasks_or_none() {
    let plain = || heartbeat("a", 2);
    assert_invalid(plain(), |it| it.member_id = arc(" "), "MemberId");
    assert_invalid(plain(), |it| it.group_id = arc(""), "GroupId");
    assert_invalid(plain(), |it| it.instance_id = Some(arc("")), "InstanceId");
    assert_invalid(plain(), |it| it.rack_id = Some(arc("")), "RackId");
    assert_invalid(
        plain(),
        |it| it.topology = join("a").topology,
        "Topology can only",
    );
    assert_invalid(
        plain(),
        |it| it.warmup_tasks = Some(Vec::new()),
        "If one task-type",
    );
    assert_invalid(
        owning("a", 2, &[1], &[]),
        |it| it.active_tasks = None,
        "If one task-type",
    );
    let mut away = heartbeat("a", -2);
    away.instance_id = Some(arc("i"));
    assert_invalid(
        away.clone(),
        |it| it.instance_id = None,
        "InstanceId can't be null",
    );
    assert_invalid(away, |it| it.member_epoch = -3, "MemberEpoch is -3");
}

#[test]
fn an_internal_topic_is_defined_once_with_a_usable_count_and_distinct_configs() {
    let reading =
        |name, count| mistake_after(|it| it.repartition_source_topics = vec![topic(name, count)]);
    assert_eq!((reading("r", 0), reading("r", 3)), (None, None));
    assert_eq!(
        reading("r", -1).unwrap(),
        "Topic r has a negative partition count."
    );
    assert_eq!(
        reading("log", 0).unwrap(),
        "Subtopology 0 defines topic log twice."
    );
    let counted = mistake_after(|it| it.state_changelog_topics[0].partitions = 4);
    assert!(counted.unwrap().starts_with("Changelog topic log must"));

    let config = |key| KeyValue {
        key: arc(key),
        value: arc("1"),
    };
    let with_configs = |keys: [&'static str; 2]| {
        mistake_after(|it| it.state_changelog_topics[0].topic_configs = keys.map(config).into())
    };
    assert_eq!(with_configs(["a", "b"]), None);
    assert_eq!(
        with_configs(["a", "a"]).unwrap(),
        "Topic log has the config a twice."
    );
}

#[test]
fn a_copartition_group_refers_only_to_topics_of_its_subtopology() {
    let is_valid = |sources: &[i16], repartitioned: &[i16]| {
        let group = CopartitionGroup {
            source_topics: sources.to_vec(),
            repartition_source_topics: repartitioned.to_vec(),
            ..CopartitionGroup::default()
        };
        let mistake = mistake_after(|it| {
            it.repartition_source_topics = vec![topic("r", 0), topic("s", 0)];
            it.copartition_groups = vec![CopartitionGroup::default(), group];
        });
        mistake.is_none()
    };
    assert!(is_valid(&[0], &[0, 1]));
    assert!(!is_valid(&[0, 1], &[0]) && !is_valid(&[-1], &[0]));
    assert!(!is_valid(&[0], &[0, 2]) && !is_valid(&[0], &[-1]));
}
