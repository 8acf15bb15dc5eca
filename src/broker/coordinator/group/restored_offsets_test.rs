//! Stories of the offsets that groups get for a topic that returns from the backup.

use super::consumer::testkit::{group_with_topic, topic_id};
use super::machine::{Effect, StateChange};
use super::requests::{
    FinishShareChange, PartitionFailures, RestoreOffsets, RestoreShareOffsets, RestoredOffset,
};
use super::scenario::{GroupScenario, arc};
use barnabas_metadata::image::configs::ResourceType;
use barnabas_metadata::record::{ConfigRecord, Record};
use barnabas_metadata::restores::{TopicStage, options_while_restored};
use barnabas_protocol::error::ErrorCode::{self, GroupIdNotFound, InvalidRequest, UnknownTopicId};

/// The offset 50 for these partitions of the topic `t`.
fn saved(partitions: &[i32]) -> RestoreOffsets {
    let partitions = partitions.iter().map(|partition| RestoredOffset {
        partition: *partition,
        offset: 50,
        metadata: arc("m"),
    });
    RestoreOffsets {
        group: arc("g"),
        topic: topic_id("t"),
        partitions: partitions.collect(),
    }
}

fn topic_option((name, value): (&str, String)) -> Record {
    let record = ConfigRecord {
        resource_type: ResourceType::Topic.code(),
        resource_name: "t".into(),
        name: name.into(),
        value: Some(value),
    };
    record.into()
}

impl GroupScenario {
    fn restore_reaches(&self, stage: TopicStage) {
        let stage = (TopicStage::OPTION, stage.value().to_owned());
        let options = options_while_restored(1).into_iter().chain([stage]);
        self.change_metadata(options.map(topic_option).collect());
    }

    /// Asserts that groups of all types refuse these offsets, and write nothing.
    #[track_caller]
    fn refuses_to_restore(&mut self, offsets: RestoreOffsets, code: ErrorCode) {
        assert_eq!(self.requests(offsets.clone()).unwrap_err().code, code);
        let of_share_group = self.requests(RestoreShareOffsets(offsets));
        assert_eq!(of_share_group.unwrap_err().code, code);
        assert_eq!(self.new_records(), []);
    }
}

#[test]
fn a_group_with_members_gets_its_offsets_without_their_leader_epochs() {
    let mut group = group_with_topic(&[]);
    group.joins_consumer("ann", &["t"]);
    group.restore_reaches(TopicStage::Groups);
    group.requests(saved(&[0])).unwrap();
    let fetched = group.fetches_offset(topic_id("t"), false).unwrap();
    assert_eq!((fetched.offset, fetched.leader_epoch), (50, -1));
    assert_eq!(&*fetched.metadata, "m");
}

#[test]
fn offsets_are_restored_only_while_the_topic_awaits_them_and_has_their_partitions() {
    let mut group = group_with_topic(&[]);
    group.refuses_to_restore(saved(&[0]), InvalidRequest);
    group.restore_reaches(TopicStage::Groups);
    group.refuses_to_restore(saved(&[0, 4]), InvalidRequest);
    group.restore_reaches(TopicStage::Records);
    group.refuses_to_restore(saved(&[0]), InvalidRequest);
    group.delete_topic("t");
    group.refuses_to_restore(saved(&[0]), UnknownTopicId);
}

#[test]
fn a_share_group_gets_start_offsets_and_no_committed_ones() {
    let mut group = group_with_topic(&[]);
    group.restore_reaches(TopicStage::Groups);
    let sent = group.sends(RestoreShareOffsets(saved(&[3])));
    let effects = group.scenario.take_effects();
    let [
        Effect::ChangeShareStates {
            change: StateChange::Initialize(states),
            ..
        },
    ] = &effects[..]
    else {
        panic!("{effects:?}");
    };
    let starts = Vec::from_iter(states.iter().map(|it| (it.key.partition, it.start_offset)));
    assert_eq!(starts, [(3, 50)]);
    assert!(group.response::<RestoreShareOffsets>(sent).is_none());
    group.sends(FinishShareChange {
        group: arc("g"),
        failures: PartitionFailures::new(),
    });
    let failures = group.response::<RestoreShareOffsets>(sent).unwrap();
    assert!(failures.unwrap().is_empty());
    assert_eq!(
        group.requests(saved(&[0])).unwrap_err().code,
        GroupIdNotFound
    );
}
