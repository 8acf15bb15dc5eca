//! Subscriptions of a consumer group: existing topics, their hash, and resolved regular
//! expressions.
//!
//! A changed hash means that the topics changed and the group needs a new assignment. The hash
//! equals that of Kafka 4.1 (`Utils.computeGroupHash` and `computeTopicHash`), so a group can move
//! between brokers without a rebalance.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::group::modern::assignment::{Assignment, GroupSpec, MemberSpec};
use crate::group::modern::topic_hash::topics_hash;
use crate::group::requests::UnresolvedPatterns;
use crate::group::state::consumer::{ConsumerGroup, Member};
use barnabas_base::TopicId;
use barnabas_base::re2::TopicRegex;
use barnabas_metadata::image::MetadataImage;

/// The hash of all existing topics that the group is subscribed to; zero if there are none.
pub(super) fn group_hash(group: &ConsumerGroup, image: &MetadataImage) -> i64 {
    topics_hash(group.subscribed(), image)
}

/// The input of an assignor for this group.
pub(super) fn group_spec(group: &ConsumerGroup, image: &MetadataImage) -> GroupSpec {
    let mut spec = GroupSpec::default();
    let mut previous: Option<(&Member, Arc<BTreeSet<TopicId>>)> = None;
    for member in group.members.values() {
        // Members usually have equal subscriptions, so the set of topics is shared.
        let topics = match &previous {
            Some((other, topics))
                if other.topics == member.topics
                    && other.subscribed_regex() == member.subscribed_regex() =>
            {
                topics.clone()
            }
            _ => Arc::new(subscribed_topic_ids(
                group,
                member,
                image,
                &mut spec.partition_counts,
            )),
        };
        previous = Some((member, topics.clone()));
        let target = group.target(&member.id);
        spec.members.push(MemberSpec {
            id: member.id.clone(),
            instance_id: member.instance.clone(),
            topics,
            previous_assignment: without_deleted_partitions(target, image),
        });
    }
    spec
}

/// The ids of the existing topics that a member is subscribed to, by name or by regular expression.
/// Also adds the number of partitions of each to `partitions`.
fn subscribed_topic_ids(
    group: &ConsumerGroup,
    member: &Member,
    image: &MetadataImage,
    partitions: &mut BTreeMap<TopicId, i32>,
) -> BTreeSet<TopicId> {
    let regex = member.subscribed_regex();
    let resolved = regex.and_then(|regex| group.regexes.get(regex));
    let by_pattern = resolved.into_iter().flat_map(|resolved| &resolved.topics);
    let names = member.topics.iter().chain(by_pattern);
    let topics = names.filter_map(|name| image.topics.topic_by_name(name));
    let ids = topics.map(|topic| {
        let count = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
        partitions.insert(topic.id, count);
        topic.id
    });
    ids.collect()
}

/// Removes partitions that no longer exist from a target assignment.
fn without_deleted_partitions(
    mut target: Arc<Assignment>,
    image: &MetadataImage,
) -> Arc<Assignment> {
    let exists =
        |topic: &TopicId, partition: &i32| image.partition_by_id(*topic, *partition).is_some();
    let is_whole = target
        .iter()
        .all(|(topic, partitions)| partitions.iter().all(|p| exists(topic, p)));
    if !is_whole {
        let target = Arc::make_mut(&mut target);
        for (topic, partitions) in target.iter_mut() {
            partitions.retain(|partition| exists(topic, partition));
        }
        target.retain(|_, partitions| !partitions.is_empty());
    }
    target
}

type ResolvedRegexes = Vec<(Arc<str>, BTreeSet<Arc<str>>)>;

/// Resolves regular expressions to topics. Takes too long with many topics to run inside the state
/// machine. Returns `None` once `is_late` is true.
pub(crate) fn resolve_regexes(
    unresolved: &UnresolvedPatterns,
    image: &MetadataImage,
    is_late: &dyn Fn() -> bool,
) -> Option<ResolvedRegexes> {
    let mut resolved = Vec::new();
    for pattern in &unresolved.patterns {
        // A regular expression that only a later version accepts matches no topics here.
        let regex = TopicRegex::compile(pattern).ok();
        let names = image.topics.iter().map(|topic| &topic.name);
        let visible = names.filter(|name| unresolved.visible_topics.selects(name));
        let matching = visible
            .take_while(|_| !is_late())
            .filter(|name| regex.as_ref().is_some_and(|it| it.matches(name)));
        resolved.push((pattern.clone(), matching.cloned().collect()));
        if is_late() {
            return None;
        }
    }
    Some(resolved)
}

#[cfg(test)]
mod tests {
    use twox_hash::XxHash3_64;

    use super::*;
    use crate::group::modern::draft::Replay;
    use crate::group::modern::topic_hash::topic_hash;
    use crate::group::records::{GroupRecord, MemberKey};
    use crate::group::requests::TopicFilter;
    use barnabas_base::{LeaderEpoch, NodeId, Uuid};
    use barnabas_metadata::record::{PartitionRecord, RegisterBrokerRecord, TopicRecord};

    fn image() -> MetadataImage {
        let mut image = MetadataImage::default();
        for (id, rack) in [(1, Some("rack-1")), (2, Some("rack-2")), (3, None)] {
            let broker = RegisterBrokerRecord {
                broker_id: NodeId(id),
                rack: rack.map(Into::into),
                ..Default::default()
            };
            image.replay(&broker.into()).unwrap();
        }
        let orders = TopicId(Uuid(std::array::from_fn(|at| {
            u8::try_from(at + 1).unwrap()
        })));
        let mut other = [0xff; 16];
        other[8..].copy_from_slice(&7u64.to_be_bytes());
        let other = TopicId(Uuid(other));
        for (name, topic_id) in [("orders", orders), ("a.b-c_1", other)] {
            let topic = TopicRecord {
                name: name.into(),
                topic_id,
            };
            image.replay(&topic.into()).unwrap();
        }
        let partitions = [
            (orders, 0, vec![2, 1, 3]),
            (orders, 1, vec![3]),
            (orders, 2, vec![3]),
            (other, 0, vec![1, 9]),
        ];
        for (topic_id, partition_id, replicas) in partitions {
            let partition = PartitionRecord {
                topic_id,
                partition_id,
                replicas: replicas.into_iter().map(NodeId).collect(),
                leader_epoch: LeaderEpoch(0),
                ..Default::default()
            };
            image.replay(&partition.into()).unwrap();
        }
        image
    }

    fn group(topics: &[&str]) -> ConsumerGroup {
        let mut member = Member::new("m".into());
        member.topics = topics.iter().map(|name| Arc::from(*name)).collect();
        let mut group = ConsumerGroup::new("g".into());
        group.replay(&member.metadata_record(&group.id.clone()));
        group
    }

    /// The expected hashes were computed with `Utils` of Kafka 4.1.2 for the same cluster.
    #[test]
    fn topic_hashes_match_those_of_kafka() {
        assert_eq!(
            XxHash3_64::oneshot(&[1, 2, 3]).cast_signed(),
            -1_455_054_697_635_351_749
        );
        let image = image();
        let topic = |name: &str| topic_hash(image.topics.topic_by_name(name).unwrap(), &image);
        assert_eq!(topic("orders").cast_signed(), -3_738_418_551_410_553_004);
        assert_eq!(topic("a.b-c_1").cast_signed(), 6_383_105_917_330_192_957);
        let both = group(&["orders", "nowhere", "a.b-c_1"]);
        assert_eq!(group_hash(&both, &image), -8_129_470_838_295_195_533);
        assert_eq!(
            group_hash(&group(&["orders"]), &image),
            1_677_476_909_914_352_566
        );
        assert_eq!(group_hash(&group(&["nowhere"]), &image), 0);
        let mut left = both;
        left.replay(&GroupRecord::ConsumerGroupMemberMetadata(
            MemberKey {
                group: "g".into(),
                member: "m".into(),
            },
            None,
        ));
        assert_eq!(group_hash(&left, &image), 0);
    }

    #[test]
    fn regexes_resolve_to_matching_topics() {
        let mut unresolved = UnresolvedPatterns {
            patterns: vec![Arc::from("x|a.*"), Arc::from("("), Arc::from(".*")],
            visible_topics: TopicFilter::default(),
        };
        let topics = |names: &[&str]| names.iter().map(|name| Arc::from(*name)).collect();
        let resolved = |unresolved: &_| {
            let resolved = resolve_regexes(unresolved, &image(), &|| false)
                .unwrap()
                .into_iter();
            resolved.map(|(_, topics)| topics).collect::<Vec<_>>()
        };
        let all = [&["a.b-c_1"][..], &[], &["a.b-c_1", "orders"]].map(topics);
        assert_eq!(resolved(&unresolved), all);
        unresolved.visible_topics = TopicFilter::new(|topic| topic == "orders");
        let visible = [&[][..], &[], &["orders"]].map(topics);
        assert_eq!(resolved(&unresolved), visible);
        assert_eq!(resolve_regexes(&unresolved, &image(), &|| true), None);
    }
}
