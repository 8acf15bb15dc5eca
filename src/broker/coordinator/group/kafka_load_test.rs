//! Checks whether Apache Kafka 4.1 could load the records of a test.
//!
//! If replaying a record throws an exception, Kafka fails to load all groups of the partition. A
//! log directory that is moved back to Kafka must not contain such records. The checks are those of
//! `GroupMetadataManager.replay`, `ClassicGroup` and `ConsumerGroup`. Every test that reloads its
//! groups runs them on the original and on the compacted log.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use super::machine::JournalEntry;
use super::modern::members::LEAVE_GROUP_EPOCH;
use super::records::{
    ClassicMember, ConsumerGroupCurrentMemberAssignmentValue, GroupMetadataValue, GroupRecord,
    OwnedTopicPartitions, consumer_records, share_records, streams_records,
};
use super::scenario::new_group;
use crate::entry::StoredRecord as _;
use barnabas_base::TopicId;

/// Panics if Kafka could not load these records.
pub(super) fn assert_kafka_loads(entries: &[JournalEntry]) {
    let records: Vec<_> = entries.iter().filter_map(JournalEntry::record).collect();
    replay_like_kafka(&records, "as written");
    let mut last = HashMap::new();
    for (at, record) in records.iter().enumerate() {
        last.insert(record.key(), at);
    }
    let is_last = |(at, record): &(usize, &GroupRecord)| last[&record.key()] == *at;
    let places = records.iter().copied().enumerate().filter(is_last);
    let compacted: Vec<_> = places.map(|(_, record)| record).collect();
    replay_like_kafka(&compacted, "compacted");
    let is_kept = |record: &&GroupRecord| !record.is_tombstone();
    let without: Vec<_> = compacted.into_iter().filter(is_kept).collect();
    replay_like_kafka(&without, "without tombstones");
}

fn replay_like_kafka(records: &[&GroupRecord], how: &str) {
    let mut groups = KafkaGroups::default();
    for record in records {
        if let Err(why) = groups.replay(&as_consumer_record(record)) {
            panic!("Kafka does not load the log {how}: {why}, at {record:?}");
        }
    }
}

/// Kafka checks the records of share groups and streams groups like those of consumer groups,
/// except for the owners of partitions.
fn as_consumer_record(record: &GroupRecord) -> GroupRecord {
    fn blank<T: Default, U>(value: Option<U>) -> Option<T> {
        value.map(|_| T::default())
    }
    match record.clone() {
        GroupRecord::ShareGroupMemberMetadata(key, value) => {
            GroupRecord::ConsumerGroupMemberMetadata(key, blank(value))
        }
        GroupRecord::ShareGroupMetadata(key, value) => {
            GroupRecord::ConsumerGroupMetadata(key, blank(value))
        }
        GroupRecord::ShareGroupTargetAssignmentMetadata(key, value) => {
            GroupRecord::ConsumerGroupTargetAssignmentMetadata(key, blank(value))
        }
        GroupRecord::ShareGroupTargetAssignmentMember(key, value) => {
            GroupRecord::ConsumerGroupTargetAssignmentMember(key, blank(value))
        }
        GroupRecord::ShareGroupCurrentMemberAssignment(key, value) => {
            GroupRecord::ConsumerGroupCurrentMemberAssignment(key, blank(value))
        }
        GroupRecord::ShareGroupStatePartitionMetadata(key, value) => {
            GroupRecord::ConsumerGroupPartitionMetadata(key, blank(value))
        }
        GroupRecord::StreamsGroupMemberMetadata(key, value) => {
            GroupRecord::ConsumerGroupMemberMetadata(key, blank(value))
        }
        GroupRecord::StreamsGroupMetadata(key, value) => {
            GroupRecord::ConsumerGroupMetadata(key, blank(value))
        }
        GroupRecord::StreamsGroupTargetAssignmentMetadata(key, value) => {
            GroupRecord::ConsumerGroupTargetAssignmentMetadata(key, blank(value))
        }
        GroupRecord::StreamsGroupTargetAssignmentMember(key, value) => {
            GroupRecord::ConsumerGroupTargetAssignmentMember(key, blank(value))
        }
        GroupRecord::StreamsGroupCurrentMemberAssignment(key, value) => {
            GroupRecord::ConsumerGroupCurrentMemberAssignment(key, blank(value))
        }
        GroupRecord::StreamsGroupTopology(key, value) => {
            GroupRecord::ConsumerGroupPartitionMetadata(key, blank(value))
        }
        other @ (GroupRecord::OffsetCommit(..)
        | GroupRecord::GroupMetadata(..)
        | consumer_records!()) => other,
    }
}

#[derive(Default)]
struct KafkaGroups {
    groups: BTreeMap<Arc<str>, KafkaGroup>,
}

enum KafkaGroup {
    /// A simple group has neither members nor a protocol type and can become a consumer group.
    Classic {
        is_simple: bool,
    },
    Consumer(KafkaConsumerGroup),
}

#[derive(Default)]
struct KafkaConsumerGroup {
    members: BTreeMap<Arc<str>, KafkaMember>,
    target_assignments: BTreeSet<Arc<str>>,
    target_epoch: i32,
    /// The member epoch of the owner of each partition.
    partition_epochs: HashMap<(TopicId, i32), i32>,
}

#[derive(Clone, Default)]
struct KafkaMember {
    epoch: i32,
    partitions: Vec<(TopicId, i32)>,
}

type CheckResult = Result<(), String>;

impl KafkaGroups {
    fn replay(&mut self, record: &GroupRecord) -> CheckResult {
        let id = record.group();
        if let GroupRecord::OffsetCommit(_, value) = record {
            if value.is_some() {
                let simple = KafkaGroup::Classic { is_simple: true };
                self.groups.entry(id.clone()).or_insert(simple);
            }
            return Ok(());
        }
        if let GroupRecord::GroupMetadata(_, value) = record {
            self.groups.remove(id);
            if let Some(value) = value {
                check_classic_group(value)?;
                let is_simple = value.protocol_type.is_empty() && value.members.is_empty();
                let group = KafkaGroup::Classic { is_simple };
                self.groups.insert(id.clone(), group);
            }
            return Ok(());
        }
        let Some(group) = self.consumer_group(id, !record.is_tombstone())? else {
            return Ok(());
        };
        match record {
            GroupRecord::ConsumerGroupMetadata(_, None) => {
                let is_gone = group.members.is_empty() && group.target_assignments.is_empty();
                if !is_gone || group.target_epoch != -1 {
                    return Err("a group ends before what belongs to it".to_owned());
                }
                self.groups.remove(id);
            }
            GroupRecord::ConsumerGroupMemberMetadata(key, None) => {
                let is_left = |member: &KafkaMember| member.epoch == LEAVE_GROUP_EPOCH;
                if !group.members.get(&key.member).is_none_or(is_left)
                    || (group.members.contains_key(&key.member)
                        && group.target_assignments.contains(&key.member))
                {
                    return Err("a member ends before its assignment".to_owned());
                }
                group.members.remove(&key.member);
            }
            GroupRecord::ConsumerGroupMemberMetadata(key, Some(_)) => {
                let same = group.members.get(&key.member).cloned();
                group.update(&key.member, same.unwrap_or_default())?;
            }
            GroupRecord::ConsumerGroupTargetAssignmentMetadata(_, value) => {
                if value.is_none() && !group.target_assignments.is_empty() {
                    return Err("the target assignment ends before those of members".to_owned());
                }
                group.target_epoch = value.as_ref().map_or(-1, |value| value.assignment_epoch);
            }
            GroupRecord::ConsumerGroupTargetAssignmentMember(key, value) => {
                match value {
                    Some(_) => group.target_assignments.insert(key.member.clone()),
                    None => group.target_assignments.remove(&key.member),
                };
            }
            GroupRecord::ConsumerGroupCurrentMemberAssignment(key, Some(value)) => {
                group.update(&key.member, KafkaMember::from_record(value))?;
            }
            GroupRecord::ConsumerGroupCurrentMemberAssignment(key, None)
                if group.members.contains_key(&key.member) =>
            {
                let left = KafkaMember {
                    epoch: LEAVE_GROUP_EPOCH,
                    partitions: Vec::new(),
                };
                group.update(&key.member, left)?;
            }
            GroupRecord::ConsumerGroupCurrentMemberAssignment(_, None)
            | GroupRecord::ConsumerGroupMetadata(_, Some(_))
            | GroupRecord::ConsumerGroupPartitionMetadata(..)
            | GroupRecord::ConsumerGroupRegularExpression(..)
            | GroupRecord::OffsetCommit(..)
            | GroupRecord::GroupMetadata(..)
            | share_records!()
            | streams_records!() => {}
        }
        Ok(())
    }

    fn consumer_group(
        &mut self,
        id: &Arc<str>,
        creates: bool,
    ) -> Result<Option<&mut KafkaConsumerGroup>, String> {
        match self.groups.get(id) {
            None if !creates => return Ok(None),
            Some(KafkaGroup::Classic { is_simple: false }) => {
                return Err("the group is not a consumer group".to_owned());
            }
            Some(KafkaGroup::Consumer(_)) => {}
            None | Some(KafkaGroup::Classic { is_simple: true }) => {
                let new = KafkaGroup::Consumer(KafkaConsumerGroup::default());
                self.groups.insert(id.clone(), new);
            }
        }
        Ok(self.groups.get_mut(id).and_then(|group| match group {
            KafkaGroup::Consumer(group) => Some(group),
            KafkaGroup::Classic { .. } => None,
        }))
    }
}

impl KafkaMember {
    fn from_record(value: &ConsumerGroupCurrentMemberAssignmentValue) -> Self {
        let assigned = value.assigned_partitions.iter();
        let all = assigned.chain(&value.partitions_pending_revocation);
        let partitions = |topic: &OwnedTopicPartitions| {
            let id = topic.topic_id;
            let partitions = topic.partitions.clone().into_iter();
            partitions.map(move |partition| (id, partition))
        };
        Self {
            epoch: value.member_epoch,
            partitions: all.flat_map(partitions).collect(),
        }
    }
}

impl KafkaConsumerGroup {
    fn update(&mut self, id: &Arc<str>, member: KafkaMember) -> CheckResult {
        let before = self.members.insert(id.clone(), member.clone());
        let before = before.unwrap_or_default();
        for partition in before.partitions {
            if self.partition_epochs.remove(&partition) != Some(before.epoch) {
                return Err(format!("{partition:?} is not owned as its member says"));
            }
        }
        for partition in member.partitions {
            let owner = self.partition_epochs.insert(partition, member.epoch);
            if owner.is_some() {
                return Err(format!("{partition:?} has two owners"));
            }
        }
        Ok(())
    }
}

fn check_classic_group(value: &GroupMetadataValue) -> CheckResult {
    let mut instances = BTreeSet::new();
    for instance in value
        .members
        .iter()
        .filter_map(|it| it.group_instance_id.as_ref())
    {
        if !instances.insert(instance) {
            return Err(format!("two members are the instance {instance}"));
        }
    }
    let reads_topics = &*value.protocol_type == "consumer" && value.protocol.is_some();
    let fails =
        |it: &ClassicMember| parse_topics(&it.subscription) == Err(ParseFailure::InvalidLength);
    if reads_topics && value.members.iter().any(fails) {
        return Err("the topics of a subscription cannot be read".to_owned());
    }
    Ok(())
}

/// How Kafka's generated code fails to parse a subscription of version 0.
#[derive(PartialEq)]
enum ParseFailure {
    /// The input ends within a number. Kafka catches the resulting `SchemaException`.
    Truncated,
    /// A length is invalid. Kafka does not catch the resulting exception.
    InvalidLength,
}

fn parse_topics(mut input: &[u8]) -> Result<(), ParseFailure> {
    fn number<const N: usize>(input: &mut &[u8]) -> Result<i64, ParseFailure> {
        let (bytes, rest) = input
            .split_first_chunk::<N>()
            .ok_or(ParseFailure::Truncated)?;
        *input = rest;
        let negative = if bytes[0] >= 0x80 { -1 } else { 0 };
        let read = bytes.iter().fold(negative, |sum: i64, byte| {
            sum.wrapping_shl(8) | i64::from(*byte)
        });
        Ok(read)
    }
    let _version = number::<2>(&mut input)?;
    let count = number::<4>(&mut input)?;
    if count < 0 || count > i64::try_from(input.len()).unwrap() {
        return Err(ParseFailure::InvalidLength);
    }
    for _ in 0..count {
        let length = usize::try_from(number::<2>(&mut input)?).ok();
        let rest = length.and_then(|length| input.get(length..));
        input = rest.ok_or(ParseFailure::InvalidLength)?;
    }
    match number::<4>(&mut input)? {
        length if length > i64::try_from(input.len()).unwrap() => Err(ParseFailure::InvalidLength),
        _ => Ok(()),
    }
}

#[test]
fn subscription_metadata_that_kafka_cannot_load_is_not_recorded() {
    for (metadata, is_recorded) in [
        ("of-range", false),
        ("\0\0\0\0\0\u{1}\0\u{1}t\0\0\0\0", true),
        ("\0\u{1}\0\0\0\0\0\0\0\0", true),
    ] {
        let mut it = new_group();
        it.join_options.protocols = vec![("range", metadata)];
        it.stable_group(1);
        let described = it.group_description().unwrap();
        assert_eq!(&described.members[0].metadata[..], metadata.as_bytes());
        let written = it.new_records();
        let Some(GroupRecord::GroupMetadata(_, Some(group))) = written.last() else {
            panic!("{written:?}");
        };
        let expected = if is_recorded { metadata } else { "" };
        assert_eq!(&group.members[0].subscription[..], expected.as_bytes());
        it.reloads();
        assert_eq!(it.state(), "Stable");
    }
}
