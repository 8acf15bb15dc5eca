//! The numbers of partitions that follow from topologies.

use super::testkit::{streams_group, topic};
use super::topics::configure;
use crate::group::scenario::arc;
use crate::group::state::topology::StoredTopology;
use barnabas_protocol::messages::streams::{CopartitionGroup, Subtopology, Topology};

/// A subtopology with its sources, the repartition topics that it reads, and those that it writes.
fn part(sources: &[&str], reads: &[(&str, i32)], writes: &[&str]) -> Subtopology {
    Subtopology {
        source_topics: sources.iter().map(|it| arc(it)).collect(),
        repartition_source_topics: reads.iter().map(|it| topic(it.0, it.1)).collect(),
        repartition_sink_topics: writes.iter().map(|it| arc(it)).collect(),
        ..Subtopology::default()
    }
}

fn joined(mut part: Subtopology) -> Subtopology {
    part.copartition_groups = vec![CopartitionGroup {
        source_topics: (0..).take(part.source_topics.len()).collect(),
        repartition_source_topics: (0..).take(part.repartition_source_topics.len()).collect(),
        ..CopartitionGroup::default()
    }];
    part
}

/// The topics to create, or else the obstacle or the refusal. The topic `t` has 4 partitions, `u`
/// 600.
fn outcome(mut subtopologies: Vec<Subtopology>) -> String {
    for (number, part) in subtopologies.iter_mut().enumerate() {
        part.subtopology_id = number.to_string().into();
    }
    let group = streams_group(&[]);
    group.grow_topic("u", 600);
    let image = group.metadata.lock().image.clone();
    let epoch = 0;
    match configure(
        &StoredTopology::new(&Topology {
            epoch,
            subtopologies,
        }),
        &image,
    ) {
        Err(refusal) => refusal.message_or_default().to_owned(),
        Ok(it) if it.missing_topics.is_empty() => it.obstacle.unwrap_or_default().status_detail,
        Ok(it) => {
            let missing = it.missing_topics.iter();
            Vec::from_iter(missing.map(|it| format!("{}={}", it.name, it.partitions))).join(" ")
        }
    }
}

#[test]
fn repartition_topics_follow_their_writers_and_joins() {
    let last = part(&[], &[("s", 0)], &[]);
    let middle = part(&[], &[("r", 0)], &["s"]);
    assert_eq!(
        outcome(vec![last, middle, part(&["t", "u"], &[], &["r"])]),
        "r=600 s=600"
    );
    let writer = || part(&["u"], &[], &["r"]);
    assert_eq!(
        outcome(vec![writer(), joined(part(&["t"], &[("r", 0)], &[]))]),
        "r=4"
    );
    let fixed = outcome(vec![writer(), joined(part(&["t"], &[("r", 3)], &[]))]);
    assert!(
        fixed.starts_with("Number of partitions [3] of repartition topic [r]"),
        "{fixed}"
    );
}

#[test]
fn obstacles_have_the_words_of_kafka() {
    let missing = outcome(vec![part(&["d", "c", "b", "a", "t"], &[], &[])]);
    assert_eq!(
        missing,
        "Source topics a, b, c and 1 additional topics are missing."
    );
    let unequal = outcome(vec![joined(part(&["t", "u"], &[], &[]))]);
    assert!(
        unequal.ends_with("the same number of partitions: [{t=4, u=600}]"),
        "{unequal}"
    );
}

#[test]
fn loops_unwritten_topics_and_too_many_tasks_are_refused() {
    assert!(outcome(vec![part(&[], &[("r", 0)], &["r"])]).contains("There may be loops"));
    assert!(outcome(vec![part(&["t"], &[("r", 0)], &[])]).contains("never used as a sink"));
    assert!(outcome(vec![part(&[], &[("r", i32::MAX)], &[])]).contains("at most 250000"));
    assert!(outcome(vec![part(&[], &[], &[])]).starts_with("No source topics found"));
    assert!(outcome(vec![part(&["u"], &[], &[]); 500]).contains("at most 250000"));
}

#[test]
fn a_join_of_repartition_topics_has_their_fixed_count_or_else_the_largest() {
    let join_of = |first, second| {
        let join = joined(part(&[], &[("r", first), ("s", second)], &[]));
        outcome(vec![
            part(&["t"], &[], &["r"]),
            join,
            part(&["u"], &[], &["s"]),
        ])
    };
    assert_eq!(join_of(0, 0), "r=600 s=600");
    assert_eq!(join_of(7, 0), "r=7 s=7");
    assert_eq!(join_of(7, 7), "r=7 s=7");
    let unequal = join_of(7, 8);
    assert!(unequal.ends_with("partitions: [{r=7, s=8}]"), "{unequal}");
}
