//! Tests of committed offsets: permissions, fetches, deletion and expiration.

use std::sync::Arc;
use std::time::Duration;

use super::records::{GroupRecord, NO_EXPIRY};
use super::requests::{DeleteOffsets, DeleteTopicOffsets, ExpireOffsets};
use super::scenario::{GroupScenario, JoinOptions, TOPIC, arc, new_group, secs, stable_group};
use barnabas_base::{LeaderEpoch, TopicId, Uuid};
use barnabas_metadata::record::TopicRecord;
use barnabas_metadata::testkit::image_from_records;
use barnabas_protocol::error::ErrorCode::{
    FencedInstanceId, GroupIdNotFound, GroupSubscribedToTopic, IllegalGeneration, NonEmptyGroup,
    OffsetMetadataTooLarge, RebalanceInProgress, UnknownMemberId, UnstableOffsetCommit,
};
use barnabas_state_machine::Machine;

const DAY: Duration = Duration::from_secs(24 * 3600);

/// A consumer subscription to the topic `t`.
const SUBSCRIBED_TO_T: &str = "\0\0\0\0\0\u{1}\0\u{1}t\0\0\0\0";
/// A consumer subscription to the topic `u`.
const SUBSCRIBED_TO_U: &str = "\0\0\0\0\0\u{1}\0\u{1}u\0\0\0\0";

/// Creates a group with a member that is subscribed by this metadata and committed offset 5.
fn group_with_offset(subscription: &'static str) -> (GroupScenario, Arc<str>) {
    let mut it = new_group();
    it.join_options.session = secs(1800);
    it.join_options.protocols = vec![("range", subscription)];
    let member = it.stable_group(1).remove(0);
    it.commits(&member, 1, 5).unwrap().unwrap();
    (it, member)
}

/// Lets days pass while the member sends heartbeats.
fn stays_for_days(it: &mut GroupScenario, member: &str, days: u32) {
    for _ in 0..days * 48 {
        it.sleeps(secs(1799));
        it.heartbeats(member, 1).unwrap();
    }
}

// Regression test for ClickHouse/ClickHouse #4248.
#[test]
fn offsets_are_kept_without_a_group() {
    let mut it = new_group();
    assert_eq!(it.committed_offset(), -1);
    assert_eq!(it.commits("whoever", -1, 7), Ok(Ok(())));
    assert_eq!(it.committed_offset(), 7);
    assert_eq!(it.listed_groups(), ["g  Empty"]);
    assert_eq!(it.commits("", -1, 9), Ok(Ok(())));
    let fetched = it.fetches_offset(TOPIC, false).unwrap();
    assert_eq!((fetched.offset, fetched.leader_epoch), (9, 3));
    assert_eq!(&*fetched.metadata, "m");
    it.reloads();
    assert_eq!(it.committed_offset(), 9);
}

// Regression test for ClickHouse/ClickHouse #4248.
#[test]
fn a_commit_with_a_generation_to_an_unknown_group_is_refused() {
    let mut it = new_group();
    let mut request = it.commit_request("m", 5, 1);
    assert_eq!(it.requests(request.clone()), Err(GroupIdNotFound));
    request.supports_member_epochs = false;
    assert_eq!(it.requests(request), Err(IllegalGeneration));
    assert!(it.listed_groups().is_empty());
}

// Regression test for streamnative/kop #1500.
#[test]
fn any_offset_is_accepted_and_the_last_commit_wins() {
    let mut it = new_group();
    for offset in [100, 50, -7, i64::MAX, 0] {
        it.commits("", -1, offset).unwrap().unwrap();
        assert_eq!(it.committed_offset(), offset);
    }
    it.reloads();
    assert_eq!(it.committed_offset(), 0);
}

#[test]
fn offset_commit_records_match_those_of_kafka() {
    let mut it = new_group();
    it.commits("", -1, 7).unwrap().unwrap();
    let mut with_retention = it.commit_request("", -1, 8);
    with_retention.retention_ms = Some(1000);
    it.requests(with_retention).unwrap();
    let written = it.new_records();
    let [
        GroupRecord::OffsetCommit(key, Some(value)),
        GroupRecord::OffsetCommit(_, Some(timed)),
    ] = &written[..]
    else {
        panic!("{written:?}");
    };
    assert_eq!((&*key.group, &*key.topic, key.partition), ("g", "t", 0));
    assert_eq!((value.offset, value.leader_epoch), (7, LeaderEpoch(3)));
    assert_eq!((value.topic_id, value.expire_timestamp), (TOPIC, NO_EXPIRY));
    assert_eq!(timed.expire_timestamp, timed.commit_timestamp + 1000);
}

#[test]
fn a_commit_must_carry_the_current_generation() {
    let (mut it, members) = stable_group(2);
    assert_eq!(it.commits(&members[0], 1, 5), Ok(Ok(())));
    assert_eq!(it.commits(&members[0], 0, 6), Err(IllegalGeneration));
    assert_eq!(it.commits(&members[0], 2, 6), Err(IllegalGeneration));
    assert_eq!(it.commits("x", 1, 6), Err(UnknownMemberId));
    assert_eq!(it.commits("", -1, 6), Err(UnknownMemberId));
    // During the join phase members of the old generation may still commit.
    let first = it.joins(&members[0]);
    assert_eq!(it.commits(&members[1], 1, 7), Ok(Ok(())));
    let second = it.joins(&members[1]);
    assert!(it.join_result(first).is_some() && it.join_result(second).is_some());
    assert_eq!(it.commits(&members[1], 1, 8), Err(IllegalGeneration));
    assert_eq!(it.commits(&members[1], 2, 8), Err(RebalanceInProgress));
    it.sync_all(&members);
    assert_eq!(it.commits(&members[1], 2, 8), Ok(Ok(())));
    assert_eq!(it.committed_offset(), 8);
    it.reloads();
    assert_eq!(it.commits(&members[1], 2, 9), Ok(Ok(())));
}

// Regression test for KAFKA-14201.
#[test]
fn a_commit_with_an_instance_id_but_no_member_id_is_checked() {
    let mut it = new_group();
    it.join_options = JoinOptions {
        instance: Some("i"),
        ..JoinOptions::default()
    };
    let member = it.joins_empty_group().member;
    it.sync_all(&[member]);
    let mut request = it.commit_request("", -1, 1);
    request.instance = Some(arc("i"));
    assert_eq!(it.requests(request.clone()), Err(FencedInstanceId));
    request.instance = Some(arc("other"));
    assert_eq!(it.requests(request.clone()), Err(UnknownMemberId));
    it.leaves("", Some("i")).unwrap();
    assert_eq!(it.requests(request), Ok(vec![vec![Ok(())]]));
}

#[test]
fn a_commit_restarts_the_session_of_its_member() {
    let (mut it, members) = stable_group(1);
    for _ in 0..5 {
        it.sleeps(secs(9));
        it.commits(&members[0], 1, 1).unwrap().unwrap();
    }
    assert_eq!(it.state(), "Stable");
    it.sleeps(secs(10));
    assert_eq!(it.state(), "Empty");
}

// Regression test for KAFKA-16371.
#[test]
fn offset_metadata_is_limited_per_partition() {
    let mut it = new_group();
    let mut request = it.commit_request("", -1, 1);
    let mut large = request.topics[0].partitions[0].clone();
    large.partition = 1;
    large.metadata = "x".repeat(4097).into();
    let mut fits = large.clone();
    fits.partition = 2;
    fits.metadata = "\0".repeat(4096).into();
    request.topics[0].partitions.extend([large, fits]);
    let results = it.requests(request).unwrap();
    assert_eq!(results, [[Ok(()), Err(OffsetMetadataTooLarge), Ok(())]]);
}

#[test]
fn the_offset_metadata_limit_counts_utf_16_units() {
    let mut it = new_group();
    for (text, most) in [("x", 4096), ("é", 4096), ("漢", 4096), ("😀", 2048)] {
        for (count, expected) in [(most, Ok(())), (most + 1, Err(OffsetMetadataTooLarge))] {
            let mut request = it.commit_request("", -1, 1);
            request.topics[0].partitions[0].metadata = text.repeat(count).into();
            let results = it.requests(request).unwrap();
            assert_eq!(results, [[expected]], "{count} × {text}");
        }
    }
}

#[test]
fn a_fetch_without_topics_returns_all_offsets() {
    let mut it = new_group();
    assert_eq!(it.fetches_offsets(None, false), []);
    it.commits("", -1, 4).unwrap().unwrap();
    let topics = it.fetches_offsets(None, false);
    assert_eq!((topics.len(), &*topics[0].name), (1, "t"));
    assert_eq!(topics[0].partitions[0].1.as_ref().unwrap().offset, 4);
}

#[test]
fn an_offset_of_an_earlier_topic_with_the_same_name_is_not_returned() {
    let mut it = new_group();
    it.commits("", -1, 4).unwrap().unwrap();
    let other = TopicId(Uuid([8; 16]));
    assert_eq!(it.fetches_offset(other, false).unwrap().offset, -1);
    assert_eq!(it.fetches_offset(TopicId::ZERO, false).unwrap().offset, 4);
}

#[test]
fn a_stale_offset_is_not_listed_and_is_deleted_by_the_next_check() {
    let (mut it, _) = group_with_offset(SUBSCRIBED_TO_T);
    let topic = TopicRecord {
        name: "t".into(),
        topic_id: TopicId(Uuid([8; 16])),
    };
    it.metadata.lock().image = image_from_records(&[topic.into()]).into();
    assert!(it.fetches_offsets(None, false).is_empty());
    assert_eq!(it.committed_offset(), 5);
    it.requests(ExpireOffsets);
    assert_eq!(it.committed_offset(), -1);
    it.reloads();
}

// Test of KIP-447.
#[test]
fn transactional_offsets_become_visible_when_the_transaction_commits() {
    let mut it = new_group();
    it.commits("", -1, 1).unwrap().unwrap();
    it.commits_in_transaction(9, 5);
    assert_eq!(it.committed_offset(), 1);
    assert_eq!(it.fetches_offset(TOPIC, true), Err(UnstableOffsetCommit));
    it.reloads();
    assert_eq!(it.fetches_offset(TOPIC, true), Err(UnstableOffsetCommit));
    it.ends_transaction(9, true);
    assert_eq!(it.fetches_offset(TOPIC, true).unwrap().offset, 5);

    it.commits_in_transaction(9, 6);
    it.ends_transaction(9, false);
    assert_eq!(it.fetches_offset(TOPIC, true).unwrap().offset, 5);

    // An offset committed outside the transaction meanwhile is newer and wins.
    it.commits_in_transaction(9, 7);
    it.commits("", -1, 8).unwrap().unwrap();
    it.ends_transaction(9, true);
    assert_eq!(it.committed_offset(), 8);
    it.reloads();
    assert_eq!(it.committed_offset(), 8);
}

#[test]
fn deleting_an_offset_also_deletes_that_of_an_open_transaction() {
    let mut it = new_group();
    it.commits_in_transaction(9, 5);
    assert_eq!(it.fetches_offset(TOPIC, true), Err(UnstableOffsetCommit));
    assert_eq!(it.deletes_offset(), Ok(Ok(())));
    assert_eq!(it.fetches_offset(TOPIC, true).unwrap().offset, -1);
    it.reloads();
    it.ends_transaction(9, true);
    assert_eq!(it.committed_offset(), -1);
}

#[test]
fn deleting_a_topic_deletes_its_offsets_in_open_transactions() {
    let mut it = new_group();
    it.commits("", -1, 4).unwrap().unwrap();
    it.commits_in_transaction(9, 5);
    it.commits_in_transaction(10, 6);
    it.new_records();
    it.requests(DeleteTopicOffsets {
        topics: vec![(arc("t"), TOPIC)],
    });
    assert_eq!(it.new_records().len(), 1);
    assert_eq!(it.fetches_offset(TOPIC, true).unwrap().offset, -1);
    it.ends_transaction(9, true);
    it.ends_transaction(10, true);
    assert_eq!(it.committed_offset(), -1);
}

#[test]
fn a_group_with_only_transactional_offsets_can_be_deleted() {
    let mut it = new_group();
    it.commits_in_transaction(9, 5);
    assert_eq!(it.listed_groups(), ["g  Empty"]);
    it.reloads();
    assert_eq!(it.deletes_group(), Ok(()));
    it.ends_transaction(9, true);
    assert_eq!(it.committed_offset(), -1);
    assert_eq!(it.deletes_group(), Err(GroupIdNotFound));
}

// Regression test for KAFKA-8954.
#[test]
fn only_groups_without_members_can_be_deleted() {
    let mut it = new_group();
    assert_eq!(it.deletes_group(), Err(GroupIdNotFound));
    let members = it.stable_group(1);
    it.commits(&members[0], 1, 5).unwrap().unwrap();
    assert_eq!(it.deletes_group(), Err(NonEmptyGroup));
    it.leaves(&members[0], None).unwrap();
    it.new_records();
    assert_eq!(it.deletes_group(), Ok(()));
    let written = it.new_records();
    assert!(matches!(
        &written[..],
        [
            GroupRecord::OffsetCommit(_, None),
            GroupRecord::GroupMetadata(_, None)
        ]
    ));
    assert!(it.listed_groups().is_empty());
    assert_eq!(it.committed_offset(), -1);
}

// Regression test for KAFKA-8954.
#[test]
fn offsets_of_subscribed_topics_cannot_be_deleted() {
    let mut it = new_group();
    assert_eq!(it.deletes_offset(), Err(GroupIdNotFound));
    it.join_options.protocols = vec![("range", SUBSCRIBED_TO_T)];
    let members = it.stable_group(1);
    it.commits(&members[0], 1, 5).unwrap().unwrap();
    assert_eq!(it.deletes_offset(), Ok(Err(GroupSubscribedToTopic)));
    it.join_options.protocols = vec![("range", SUBSCRIBED_TO_U)];
    it.joins_at_once(&members[0]);
    it.sync_all(&members);
    assert_eq!(it.deletes_offset(), Ok(Ok(())));
    assert_eq!(it.committed_offset(), -1);
    assert_eq!(it.deletes_offset(), Ok(Ok(())));

    let mut it = new_group();
    it.join_options.protocol_type = "connect";
    let members = it.stable_group(1);
    assert_eq!(it.deletes_offset(), Err(NonEmptyGroup));
    it.leaves(&members[0], None).unwrap();
    assert_eq!(it.deletes_offset(), Ok(Ok(())));
}

/// A subscription to the topic `t` as segmentio/kafka-go encodes it: a higher version without the
/// fields of that version.
const SUBSCRIBED_TO_T_AS_1: &str = "\0\u{1}\0\0\0\u{1}\0\u{1}t\0\0\0\0";
const SUBSCRIBED_TO_T_AS_3: &str = "\0\u{3}\0\0\0\u{1}\0\u{1}t\0\0\0\0";
const SUBSCRIBED_TO_T_AS_9: &str = "\0\u{9}\0\0\0\u{1}\0\u{1}t\0\0\0\0";

#[test]
fn a_subscription_is_read_even_if_fields_of_its_version_are_missing() {
    for subscription in [
        SUBSCRIBED_TO_T,
        SUBSCRIBED_TO_T_AS_1,
        SUBSCRIBED_TO_T_AS_3,
        SUBSCRIBED_TO_T_AS_9,
    ] {
        let (mut it, member) = group_with_offset(subscription);
        let mut request = it.commit_request(&member, 1, 5);
        request.topics[0].name = arc("u");
        it.requests(request).unwrap();
        it.reloads();
        let topics = vec![(arc("t"), vec![0]), (arc("u"), vec![1])];
        let group = it.group.clone();
        let deleted = it.requests(DeleteOffsets { group, topics }).unwrap();
        assert_eq!(deleted, [[Err(GroupSubscribedToTopic)], [Ok(())]]);
        // Only the offset of the topic without subscribers expires.
        stays_for_days(&mut it, &member, 8);
        let kept = it.fetches_offsets(None, false).into_iter();
        assert_eq!(kept.map(|topic| topic.name).collect::<Vec<_>>(), [arc("t")]);
    }
}

#[test]
fn a_group_with_an_unreadable_subscription_counts_as_subscribed_to_all_topics() {
    let mut it = new_group();
    it.join_options.protocols = vec![("range", "\0")];
    it.stable_group(1);
    assert_eq!(it.deletes_offset(), Ok(Err(GroupSubscribedToTopic)));
}

#[test]
fn deleting_a_topic_deletes_its_offsets() {
    let mut it = new_group();
    it.commits("", -1, 5).unwrap().unwrap();
    let topics = |id| DeleteTopicOffsets {
        topics: vec![(arc("t"), id)],
    };
    it.requests(topics(TopicId(Uuid([8; 16]))));
    assert_eq!(it.committed_offset(), 5);
    it.requests(topics(TOPIC));
    assert_eq!(it.committed_offset(), -1);
}

#[test]
fn offsets_without_a_group_expire_a_week_after_their_commit() {
    let mut it = new_group();
    it.commits("", -1, 5).unwrap().unwrap();
    it.sleeps(DAY * 6);
    it.reloads();
    assert_eq!(it.committed_offset(), 5);
    it.sleeps(DAY + secs(600));
    assert_eq!(it.committed_offset(), -1);
    assert!(it.listed_groups().is_empty());
}

#[test]
fn offsets_of_an_empty_group_expire_a_week_after_it_became_empty() {
    let (mut it, member) = group_with_offset("of-range");
    stays_for_days(&mut it, &member, 6);
    it.leaves(&member, None).unwrap();
    it.sleeps(DAY * 6);
    assert_eq!(it.committed_offset(), 5);
    it.sleeps(DAY + secs(600));
    assert_eq!(it.committed_offset(), -1);
    assert!(it.listed_groups().is_empty());
}

#[test]
fn offsets_of_subscribed_topics_do_not_expire() {
    for (subscription, kept) in [(SUBSCRIBED_TO_T, 5), (SUBSCRIBED_TO_U, -1)] {
        let (mut it, member) = group_with_offset(subscription);
        stays_for_days(&mut it, &member, 8);
        assert_eq!(it.committed_offset(), kept);
    }
}

#[test]
fn jumps_of_the_clock_count_for_the_retention_time_of_a_commit() {
    let mut it = new_group();
    let mut request = it.commit_request("", -1, 5);
    request.retention_ms = Some(1000);
    it.requests(request).unwrap();
    it.scenario.jumps(|_| 999);
    it.requests(ExpireOffsets);
    assert_eq!(it.committed_offset(), 5);
    it.scenario.jumps(|_| 1000);
    it.requests(ExpireOffsets);
    assert_eq!(it.committed_offset(), -1);
}

#[test]
fn a_commit_may_set_its_own_retention_time() {
    let mut it = new_group();
    let mut request = it.commit_request("", -1, 5);
    request.retention_ms = Some(1000);
    it.requests(request).unwrap();
    it.sleeps(secs(599));
    assert_eq!(it.committed_offset(), 5);
    it.sleeps(secs(1));
    assert_eq!(it.committed_offset(), -1);
}

#[test]
fn offsets_with_an_open_transaction_do_not_expire() {
    let mut it = new_group();
    it.commits("", -1, 5).unwrap().unwrap();
    it.commits_in_transaction(9, 6);
    it.sleeps(DAY * 9);
    assert_eq!(it.committed_offset(), 5);
    it.ends_transaction(9, false);
    it.sleeps(secs(600));
    assert_eq!(it.committed_offset(), -1);
}

#[test]
fn a_group_without_members_and_offsets_is_removed_with_its_timers() {
    let (mut it, members) = stable_group(1);
    it.leaves(&members[0], None).unwrap();
    it.sleeps(secs(600));
    assert!(it.listed_groups().is_empty());
    it.sleeps(secs(600));
    assert_eq!(it.scenario.machine.next_deadline(), None);
}
