//! Tests of the assignor `simple`.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::assign::{assign, provisional};
use crate::group::consumer::testkit::{format_assignment, topic_id};
use crate::group::modern::assignment::{Assignment, MemberSpec};
use barnabas_os::random::TestRng;

fn member(topics: &[&str], previous: Assignment) -> MemberSpec {
    MemberSpec {
        id: "m".into(),
        instance_id: None,
        topics: Arc::new(topics.iter().map(|name| topic_id(name)).collect()),
        previous_assignment: Arc::new(previous),
    }
}

fn partitions(topics: &[(&str, usize)]) -> Assignment {
    let topics = topics.iter().filter(|(_, count)| *count > 0);
    let topics = topics.map(|(name, count)| (topic_id(name), (0..).take(*count).collect()));
    topics.collect()
}

fn size(assignment: &Assignment) -> usize {
    assignment.values().map(|it| it.len()).sum()
}

#[test]
fn every_member_and_every_partition_is_used_and_a_stable_group_moves_nothing() {
    let mut rng = TestRng(0x932);
    let mut targets = Vec::new();
    for _ in 0..500 {
        let all = partitions(&[("t", 1 + rng.next_below(9)), ("u", rng.next_below(5))]);
        let count = 1 + rng.next_below(30);
        targets.resize(count, Assignment::new());
        let again = |targets: &[Assignment]| {
            let members = targets.iter().map(|it| member(&["t", "u"], it.clone()));
            assign(&Vec::from_iter(members), &all)
        };
        targets = again(&targets);
        let mut sharers = BTreeMap::<_, usize>::new();
        for (topic, assigned) in targets.iter().flatten() {
            for index in assigned {
                assert!(all[topic].contains(index));
                *sharers.entry((topic, index)).or_default() += 1;
            }
        }
        assert_eq!(sharers.len(), size(&all));
        assert!(sharers.values().all(|it| *it <= count.div_ceil(size(&all))));
        let sizes = targets.iter().map(size);
        let least = sizes.clone().min().unwrap();
        let most = sizes.max().unwrap();
        assert!(least >= 1 && most <= least + 1, "{targets:?}");
        for (before, after) in targets.iter().zip(again(&targets)) {
            assert!(before.iter().all(|(id, it)| it.is_subset(&after[id])));
        }
    }
}

#[test]
fn a_new_member_takes_partitions_and_the_others_get_none() {
    let all = partitions(&[("t", 6)]);
    let two = assign(&vec![member(&["t"], Assignment::new()); 2], &all);
    let three = [Assignment::new()].into_iter().chain(two);
    let three = assign(&Vec::from_iter(three.map(|it| member(&["t"], it))), &all);
    let three: Vec<_> = three.iter().map(format_assignment).collect();
    assert_eq!(three, ["t:2,5", "t:0,1", "t:3,4"]);
}

#[test]
fn with_unequal_subscriptions_each_topic_is_divided_among_its_subscribers() {
    let members = [&["t"][..], &["u"], &["t", "u"], &["missing"]];
    let members = members.map(|topics| member(topics, Assignment::new()));
    let targets = assign(&members, &partitions(&[("t", 4), ("u", 1)]));
    let targets: Vec<_> = targets.iter().map(format_assignment).collect();
    assert_eq!(targets, ["t:0,1", "u:0", "t:2,3 u:0", ""]);
}

#[test]
fn successive_members_get_different_provisional_partitions() {
    let all = partitions(&[("t", 3)]);
    let parts = [1, 2, 3, 4, 5].map(|count| format_assignment(&provisional(&all, count)));
    assert_eq!(parts, ["t:0,1,2", "t:0,2", "t:2", "t:0", "t:1"]);
    assert_eq!(provisional(&Assignment::new(), 2), Assignment::new());
}
