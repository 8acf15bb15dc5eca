//! Stories of the history of rebalances. Those of share and streams groups are with their kits.

use std::sync::atomic::Ordering;

use super::consumer::testkit::{group_with_topic, heartbeat_request};
use super::requests::{ConsumerHeartbeat, JoinGroup};
use super::scenario::{GroupScenario, TOPIC, arc, join_group_request, secs, stable_group};
use super::state::rebalance::Reason;
use crate::testkit::new_topic_records;
use barnabas_metadata::names::GROUP_METADATA_TOPIC;

/// Causes two rebalances of a consumer group.
fn joins_and_leaves(group: &mut GroupScenario) {
    group.joins_consumer("ann", &["t"]);
    group.consumer_heartbeats("ann", -1);
}

#[test]
fn a_classic_rebalance_has_its_cause_and_the_member_that_rejoined_late() {
    let (mut group, members) = stable_group(2);
    let leader = &members[0];
    let slow = &members[1];
    group.sends(JoinGroup {
        reason: Some(arc("new topics")),
        ..join_group_request(leader, &group.join_options)
    });
    group.sleeps(secs(2));
    assert_eq!(group.rebalances()[0].end, None);
    assert_eq!(group.late_members(), [format!("{slow} 2s")]);
    group.sleeps(secs(2));
    group.joins(slow);
    group.sleeps(secs(1));
    group.sync_all(&members);
    let late = [format!("{slow} 4s"), format!("{leader} 1s")];
    assert_eq!(group.late_members(), late);
    let [newest, first] = &group.rebalances()[..] else {
        panic!("two rebalances");
    };
    assert_eq!(newest.reason, Reason::LeaderRejoined.text());
    assert_eq!(newest.client_reason.as_deref(), Some("new topics"));
    assert_eq!(newest.member.as_ref().unwrap().id, *leader);
    assert_eq!(newest.end, Some((secs(5), 2)));
    assert_eq!((first.reason, first.late.len()), (Reason::Joined.text(), 0));
}

#[test]
fn a_member_that_never_rejoins_is_late_and_removed() {
    let (mut group, members) = stable_group(2);
    group.joins(&members[0]);
    group.sleeps(secs(10));
    group.sync_all(&members[..1]);
    assert_eq!(
        group.late_members(),
        [format!("{} 10s removed", members[1])]
    );
}

#[test]
fn the_consumer_that_revokes_late_is_late_and_the_one_that_waits_is_not() {
    let mut group = group_with_topic(&[]);
    group.joins_consumer("ann", &["t"]);
    group.joins_consumer("bob", &["t"]);
    group.consumer_heartbeats("ann", 1);
    group.sleeps(secs(7));
    group.sends_heartbeat(ConsumerHeartbeat {
        owned: Some(Vec::new()),
        ..heartbeat_request("ann", 1)
    });
    group.sleeps(secs(2));
    group.consumer_heartbeats("bob", 2);
    assert_eq!(group.late_members(), ["ann 7s"]);
    assert_eq!(group.rebalances()[0].end, Some((secs(9), 2)));
}

#[test]
fn a_group_keeps_its_newest_rebalances_until_it_is_deleted() {
    let mut group = group_with_topic(&[]);
    (0..15).for_each(|_| joins_and_leaves(&mut group));
    let epochs = Vec::from_iter(group.rebalances().iter().map(|it| it.end.unwrap().1));
    assert_eq!(epochs, Vec::from_iter((11..=30).rev()));
    group.deletes_group().unwrap();
    group.joins_consumer("bob", &["t"]);
    assert_eq!(group.rebalances().len(), 1);
}

#[test]
fn the_partitions_of_the_offsets_topic_share_one_limit() {
    let mut group = group_with_topic(&[]);
    group.change_metadata(new_topic_records(GROUP_METADATA_TOPIC, TOPIC, 5000));
    (0..3).for_each(|_| joins_and_leaves(&mut group));
    assert_eq!(group.rebalances().len(), 4);
}

#[test]
fn nothing_is_kept_without_a_console() {
    let mut group = group_with_topic(&[]);
    let settings = &group.scenario.machine.settings;
    settings.keeps_history.store(false, Ordering::Relaxed);
    joins_and_leaves(&mut group);
    assert!(group.scenario.machine.history.is_empty());
}
