//! Stories of the offsets that a mirror copies into a group.

use super::consumer::testkit::{group_with_topic, topic_id};
use super::requests::{AlterShareOffsets, MirrorOffsets};
use super::scenario::{GroupScenario, arc, secs};
use barnabas_metadata::mirrors::link_record;
use barnabas_protocol::error::ErrorCode::{
    self, FencedLeaderEpoch, GroupIdNotFound, NonEmptyGroup, OffsetMetadataTooLarge,
    UnknownTopicId, UnknownTopicOrPartition,
};
use barnabas_protocol::mirror::{GroupOffset, GroupOffsets, Link, LinkState, Source};

/// A cluster in which the topic `t` is being copied.
fn target(options: &[(&str, &str)]) -> GroupScenario {
    let group = group_with_topic(options);
    group.begins_link(LinkState::Copying);
    group
}

/// The offset that the group `g` has at the source for partition 0 of the topic `t`.
fn copy_of(offset: i64) -> GroupOffsets {
    GroupOffsets {
        group: "g".into(),
        topic: topic_id("t"),
        generation: 1,
        state: LinkState::Copying,
        partitions: vec![GroupOffset {
            partition: 0,
            offset,
            metadata: "m".into(),
        }],
        validate_only: false,
    }
}

impl GroupScenario {
    fn begins_link(&self, state: LinkState) {
        let link = Link {
            source: Source {
                cluster_id: "source".into(),
                topic_id: topic_id("t"),
            },
            state,
            generation: 1,
            began_ms: self.scenario.now().wall_ms,
            ..Link::default()
        };
        self.change_metadata(vec![link_record(topic_id("t"), &link)]);
    }

    /// Returns whether the group is ahead of its source.
    fn mirrors(&mut self, offsets: GroupOffsets) -> Result<bool, ErrorCode> {
        self.requests(MirrorOffsets(offsets)).map_err(|it| it.code)
    }

    fn commits_at_target(&mut self, offset: i64) {
        let mut request = self.commit_request("", -1, offset);
        request.topics[0].id = topic_id("t");
        self.requests(request).unwrap();
    }

    fn offset_at_target(&mut self) -> i64 {
        self.fetches_offset(topic_id("t"), false).unwrap().offset
    }
}

#[test]
fn a_group_follows_its_source_in_both_directions() {
    let mut group = target(&[]);
    for offset in [50, 70, 20] {
        assert_eq!(group.mirrors(copy_of(offset)), Ok(false));
        let fetched = group.fetches_offset(topic_id("t"), false).unwrap();
        assert_eq!((fetched.offset, fetched.leader_epoch), (offset, -1));
    }
    let mut trial = copy_of(90);
    trial.validate_only = true;
    assert_eq!(group.mirrors(trial), Ok(false));
    assert_eq!(group.offset_at_target(), 20);
}

#[test]
fn a_commit_at_the_target_stays_until_the_source_passes_it() {
    let mut group = target(&[]);
    group.commits_at_target(50);
    group.new_records();
    assert_eq!(group.mirrors(copy_of(49)), Ok(true));
    assert_eq!(group.mirrors(copy_of(50)), Ok(false));
    assert_eq!(group.new_records(), []);
    assert_eq!(group.mirrors(copy_of(51)), Ok(false));
    assert_eq!(group.offset_at_target(), 51);
}

#[test]
fn a_commit_from_before_the_link_is_replaced() {
    let mut group = group_with_topic(&[]);
    group.commits_at_target(50);
    group.sleeps(secs(1));
    group.begins_link(LinkState::Copying);
    assert_eq!(group.mirrors(copy_of(20)), Ok(false));
    assert_eq!(group.offset_at_target(), 20);
}

#[test]
fn an_unchanged_offset_is_written_again_only_after_half_an_hour_or_with_other_metadata() {
    let mut group = target(&[]);
    group.mirrors(copy_of(50)).unwrap();
    group.new_records();
    for (wait, records) in [(secs(1800), 0), (secs(1), 1), (secs(1), 0)] {
        group.sleeps(wait);
        group.mirrors(copy_of(50)).unwrap();
        assert_eq!(group.new_records().len(), records);
    }
    let mut annotated = copy_of(50);
    annotated.partitions[0].metadata = "other".into();
    group.mirrors(annotated).unwrap();
    let fetched = group.fetches_offset(topic_id("t"), false).unwrap();
    assert_eq!(&*fetched.metadata, "other");
}

#[test]
fn a_mirror_of_another_link_or_of_a_promoted_topic_moves_no_group() {
    let mut group = group_with_topic(&[]);
    assert_eq!(group.mirrors(copy_of(50)), Err(FencedLeaderEpoch));
    group.begins_link(LinkState::Copying);
    let mut reversed = copy_of(50);
    reversed.generation = 2;
    assert_eq!(group.mirrors(reversed), Err(FencedLeaderEpoch));
    group.begins_link(LinkState::Stopped);
    assert_eq!(group.mirrors(copy_of(50)), Err(FencedLeaderEpoch));
    group.begins_link(LinkState::Promoted);
    let mut promoted = copy_of(50);
    promoted.state = LinkState::Promoted;
    assert_eq!(group.mirrors(promoted), Err(FencedLeaderEpoch));
    group.delete_topic("t");
    assert_eq!(group.mirrors(copy_of(50)), Err(UnknownTopicId));
    assert_eq!(group.new_records(), []);
}

#[test]
fn one_invalid_partition_refuses_all_offsets_of_its_topic() {
    let mut group = target(&[("offset.metadata.max.bytes", "3")]);
    let with_second = |partition, metadata: &str| {
        let mut offsets = copy_of(50);
        offsets.partitions.push(GroupOffset {
            partition,
            offset: 5,
            metadata: metadata.into(),
        });
        offsets
    };
    assert_eq!(
        group.mirrors(with_second(4, "")),
        Err(UnknownTopicOrPartition)
    );
    assert_eq!(
        group.mirrors(with_second(3, "four")),
        Err(OffsetMetadataTooLarge)
    );
    assert_eq!(group.new_records(), []);
    // As in a commit, the limit counts the characters of Java.
    assert_eq!(group.mirrors(with_second(3, "äöü")), Ok(false));
    assert_eq!(group.new_records().len(), 2);
}

#[test]
fn a_group_gets_no_offsets_while_its_members_read_the_topic() {
    let mut group = target(&[]);
    group.joins_consumer("ann", &["other"]);
    assert_eq!(group.mirrors(copy_of(50)), Ok(false));
    group.joins_consumer("bob", &["t"]);
    assert_eq!(group.mirrors(copy_of(70)), Err(NonEmptyGroup));
    assert_eq!(group.offset_at_target(), 50);
}

#[test]
fn a_share_group_gets_no_offsets() {
    let mut group = target(&[]);
    group.sends(AlterShareOffsets {
        group: arc("g"),
        topics: [(topic_id("t"), (arc("t"), [(0, 5)].into()))].into(),
    });
    assert_eq!(group.mirrors(copy_of(50)), Err(GroupIdNotFound));
}
