//! The range assignor (`RangeAssignor` of Kafka 4.1). It splits each topic into one range per
//! subscriber, with the longer ranges first.
//!
//! Members get their ranges in a fixed order: static members by instance id, then dynamic members.
//! Topics with equal sizes and subscribers are thus co-partitioned, and a rejoining static member
//! gets the same partitions. Racks and previous assignments are ignored.

use std::collections::BTreeMap;
use std::sync::Arc;

use barnabas_base::TopicId;

use crate::group::modern::assignment::{Assignment, GroupSpec, MemberSpec};

/// Assigns a range of each subscribed topic to every member.
pub(super) fn assign(group: &GroupSpec) -> Vec<Arc<Assignment>> {
    let mut topics = topic_ranges(group);
    let mut order: Vec<usize> = (0..group.members.len()).collect();
    order.sort_by_key(|index| member_order(&group.members[*index]));
    let mut assignments = vec![Arc::default(); group.members.len()];
    for index in order {
        let member = &group.members[index];
        let ranges = member.topics.iter().filter_map(|topic| {
            let range = topics.get_mut(topic)?.next_range();
            (!range.is_empty()).then(|| (*topic, range.collect()))
        });
        assignments[index] = Arc::new(ranges.collect());
    }
    assignments
}

/// The sort key of members: static members by instance id, then dynamic members by member id.
fn member_order(member: &MemberSpec) -> (bool, &str) {
    match &member.instance_id {
        Some(instance) => (false, instance),
        None => (true, &member.id),
    }
}

/// The ranges into which a topic is split.
struct TopicRanges {
    /// The first partition of the next range.
    next: i32,
    range_length: i32,
    /// The number of remaining ranges that are one partition longer.
    longer_ranges: i32,
}

impl TopicRanges {
    fn next_range(&mut self) -> std::ops::Range<i32> {
        let extra = i32::from(self.longer_ranges > 0);
        self.longer_ranges -= extra;
        let start = self.next;
        self.next += self.range_length + extra;
        start..self.next
    }
}

fn topic_ranges(group: &GroupSpec) -> BTreeMap<TopicId, TopicRanges> {
    let mut subscribers: BTreeMap<TopicId, i32> = BTreeMap::new();
    for topic in group.members.iter().flat_map(|m| m.topics.iter()) {
        *subscribers.entry(*topic).or_default() += 1;
    }
    let cut = |(topic, subscribers): (TopicId, i32)| {
        let partitions = group.partitions_of(topic);
        let cut = TopicRanges {
            next: 0,
            range_length: partitions / subscribers,
            longer_ranges: partitions % subscribers,
        };
        (topic, cut)
    };
    subscribers.into_iter().map(cut).collect()
}
