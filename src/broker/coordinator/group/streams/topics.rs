//! Derives the numbers of tasks and of the partitions of internal topics from the source topics
//! (`InternalTopicManager`).
//!
//! 1. A repartition topic has its own number, or the largest among the inputs of its writer.
//! 2. Topics that are joined get the same number.
//! 3. A subtopology has as many tasks, and its changelogs as many partitions, as its largest input.
//!
//! The work is proportional to the size of the topology.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::group::state::topology::{ConfiguredSubtopology, ConfiguredTopology, StoredTopology};
use barnabas_metadata::image::MetadataImage;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_protocol::messages::streams::{Subtopology, TopicInfo};
use barnabas_protocol::messages::streams_heartbeat::{Status, StatusCode};

/// The most input partitions of all subtopologies together. A small topology could otherwise have
/// millions of tasks, whose assignment does not fit into a batch of records in Kafka either.
pub(super) const INPUT_PARTITIONS_MAX: i64 = 250_000;

/// The number of topics that a status names.
const NAMED_TOPICS_MAX: usize = 3;

/// Why a topology has no tasks.
enum Failure {
    /// The topology is valid, but the topics in the cluster are missing or have the wrong partition
    /// counts.
    Obstacle(Status),
    Invalid(String),
}

/// The numbers of partitions that are known so far.
struct Counts<'a> {
    image: &'a MetadataImage,
    /// The numbers that internal topics must have.
    decided: BTreeMap<&'a str, i32>,
}

/// Derives the tasks and the internal topics of a topology from the topics of the cluster. Missing
/// or unsuitable topics are reported in the result; an error means that the topology itself is
/// invalid.
pub(super) fn configure(
    topology: &StoredTopology,
    image: &MetadataImage,
) -> Result<ConfiguredTopology, Refusal> {
    match try_configure(topology, image) {
        Ok(configured) => Ok(configured),
        Err(Failure::Obstacle(status)) => Ok(ConfiguredTopology {
            obstacle: Some(status),
            ..ConfiguredTopology::default()
        }),
        Err(Failure::Invalid(words)) => Err(Refusal::new(ErrorCode::StreamsInvalidTopology, words)),
    }
}

fn try_configure(
    topology: &StoredTopology,
    image: &MetadataImage,
) -> Result<ConfiguredTopology, Failure> {
    let all = &topology.subtopologies;
    let decided = BTreeMap::new();
    let mut counts = Counts { image, decided };
    let sources = all.iter().flat_map(|it| &it.source_topics);
    let missing: BTreeSet<_> = sources.filter(|it| counts.existing(it).is_none()).collect();
    if !missing.is_empty() {
        let words = format!(
            "Source topics {} are missing.",
            summarize(missing.into_iter())
        );
        let status = StatusCode::MissingSourceTopics.with_detail(words);
        return Err(Failure::Obstacle(status));
    }
    counts.decide_repartition_topics(all)?;
    counts.enforce_copartitioning(all)?;
    let mut configured = ConfiguredTopology::default();
    for subtopology in all {
        let id = subtopology.subtopology_id.clone();
        let tasks = counts.decide_tasks(subtopology)?;
        configured.subtopologies.insert(id, tasks);
    }
    let missing = counts.missing_topics(all)?;
    check_size(&configured, &counts)?;
    if !missing.is_empty() {
        let names = summarize(missing.iter().map(|it| &it.name));
        let words = format!("Internal topics are missing: {names}");
        configured.obstacle = Some(StatusCode::MissingInternalTopics.with_detail(words));
        configured.missing_topics = missing.into();
    }
    let required = topology.required_topics.iter();
    configured.partition_counts = required.map(|it| (it.clone(), counts.of(it))).collect();
    Ok(configured)
}

impl<'a> Counts<'a> {
    /// The number of partitions of a topic, if it exists.
    fn existing(&self, topic: &str) -> Option<i32> {
        let topic = self.image.topics.topic_by_name(topic)?;
        Some(topic.partitions.len().try_into().unwrap_or(i32::MAX))
    }

    /// The number of partitions that a topic has, or else will get.
    fn of(&self, topic: &str) -> i32 {
        let decided = || self.decided.get(topic).copied();
        self.existing(topic).or_else(decided).unwrap_or(0)
    }

    /// Decides the partition counts of the repartition topics.
    ///
    /// Apache Kafka loops over all subtopologies until nothing changes, and decides the sinks of
    /// one as soon as any of its inputs is known, so the result depends on the order. The queue,
    /// which is sorted by pass and index, reproduces that order without the quadratic cost.
    fn decide_repartition_topics(&mut self, all: &'a [Subtopology]) -> Result<(), Failure> {
        let mut readers: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
        for (index, subtopology) in all.iter().enumerate() {
            for topic in &subtopology.repartition_source_topics {
                readers.entry(&topic.name).or_default().push(index);
                if topic.partitions != 0 {
                    self.decided.insert(&topic.name, topic.partitions);
                }
            }
        }
        let mut queue: BTreeSet<_> = (0..all.len()).map(|index| (0_usize, index)).collect();
        let mut is_decided = vec![false; all.len()];
        while let Some((pass, index)) = queue.pop_first() {
            if is_decided[index] {
                continue;
            }
            let Some(count) = self.largest_known_input(&all[index]) else {
                continue;
            };
            is_decided[index] = true;
            for sink in &all[index].repartition_sink_topics {
                self.decided.entry(sink).or_insert(count);
                let waiting = readers.remove(&**sink).into_iter().flatten();
                // Kafka's loop reaches a later subtopology in the same pass, and any other in the
                // next one.
                queue.extend(waiting.map(|it| (pass + usize::from(it <= index), it)));
            }
        }
        let is_open = |topic: &str| !self.decided.contains_key(topic);
        let mut sinks = all.iter().flat_map(|it| &it.repartition_sink_topics);
        let reason = if sinks.any(|it| is_open(it)) {
            ". There may be loops in the topology that cannot be resolved."
        } else if readers.keys().any(|it| is_open(it)) {
            ", because a repartition source topic is never used as a sink topic."
        } else {
            return Ok(());
        };
        Err(Failure::Invalid(format!(
            "Failed to compute number of partitions for all repartition topics{reason}"
        )))
    }

    /// The largest partition count among those inputs of a subtopology whose count is known.
    fn largest_known_input(&self, subtopology: &Subtopology) -> Option<i32> {
        let repartitioned = subtopology.repartition_source_topics.iter();
        let known = repartitioned.filter_map(|it| self.decided.get(&*it.name).copied());
        let sources = subtopology.source_topics.iter();
        known.chain(sources.map(|it| self.of(it))).max()
    }

    /// Gives the topics of each copartition group the same partition count. A repartition topic is
    /// *fixed* if the application has chosen its count.
    fn enforce_copartitioning(&mut self, all: &'a [Subtopology]) -> Result<(), Failure> {
        let mut is_fixed: BTreeMap<&str, bool> = BTreeMap::new();
        for topic in all.iter().flat_map(|it| &it.repartition_source_topics) {
            *is_fixed.entry(&topic.name).or_default() |= topic.partitions != 0;
        }
        let fixed = is_fixed.iter().filter(|(_, is_fixed)| **is_fixed);
        let fixed_counts = fixed.map(|(topic, _)| self.of(topic)).collect();
        for subtopology in all {
            for group in &subtopology.copartition_groups {
                let sources = pick(&subtopology.source_topics, &group.source_topics);
                let repartitioned = &subtopology.repartition_source_topics;
                let repartitioned = pick(repartitioned, &group.repartition_source_topics);
                let topics = sources.chain(repartitioned.map(|it| &it.name));
                self.copartition(topics.map(|it| &**it), &is_fixed, &fixed_counts)?;
            }
        }
        Ok(())
    }

    /// Gives all repartition topics of a copartition group the same partition count. That is the
    /// count of the group's source topics if it has any, else the count that the application has
    /// fixed, else the largest.
    ///
    /// `is_fixed` has an entry for every repartition topic. As in Kafka, `fixed_counts` are the
    /// fixed counts of the whole topology, and not only of this group.
    fn copartition(
        &mut self,
        topics: impl Iterator<Item = &'a str>,
        is_fixed: &BTreeMap<&str, bool>,
        fixed_counts: &BTreeSet<i32>,
    ) -> Result<(), Failure> {
        let (repartitioned, sources): (BTreeMap<_, _>, BTreeMap<_, _>) = topics
            .map(|topic| (topic, self.of(topic)))
            .partition(|(topic, _)| is_fixed.contains_key(topic));
        let source_counts = sources.values().copied().collect();
        // `binding` are the counts that the repartition topics must follow, so there may be only
        // one. `shown` are the topics that the error message lists otherwise.
        let (binding, shown) = match (sources.is_empty(), repartitioned.is_empty()) {
            (true, true) => return Ok(()),
            (true, false) => (fixed_counts, &repartitioned),
            (false, _) => (&source_counts, &sources),
        };
        if binding.len() > 1 {
            let pairs = Vec::from_iter(shown.iter().map(|(topic, it)| format!("{topic}={it}")));
            return Err(incorrectly_partitioned(format!(
                "Following topics do not have the same number of partitions: [{{{}}}]",
                pairs.join(", ")
            )));
        }
        let count = binding.first().or_else(|| repartitioned.values().max());
        let count = count.copied().unwrap_or(0);
        let mut fixed = repartitioned.iter().filter(|(topic, _)| is_fixed[**topic]);
        if let Some((topic, own)) = fixed.find(|(_, own)| **own != count) {
            return Err(incorrectly_partitioned(format!(
                "Number of partitions [{own}] of repartition topic [{topic}] doesn't match number \
                 of partitions [{count}] of the source topic."
            )));
        }
        self.decided
            .extend(repartitioned.keys().map(|topic| (*topic, count)));
        Ok(())
    }

    /// Decides the number of tasks of a subtopology, which is also the partition count of its
    /// changelogs.
    fn decide_tasks(&mut self, part: &'a Subtopology) -> Result<ConfiguredSubtopology, Failure> {
        let Some(tasks) = part.input_topics().map(|it| self.of(it)).max() else {
            let id = &part.subtopology_id;
            let words = format!("No source topics found for subtopology {id}");
            return Err(Failure::Invalid(words));
        };
        let changelogs = part.state_changelog_topics.iter();
        self.decided.extend(changelogs.map(|it| (&*it.name, tasks)));
        Ok(ConfiguredSubtopology {
            tasks,
            is_stateful: !part.state_changelog_topics.is_empty(),
            input_topics: part.input_topics().cloned().collect(),
        })
    }

    /// The internal topics that do not exist, by name. Fails if one exists with another number.
    fn missing_topics(&self, all: &[Subtopology]) -> Result<Vec<TopicInfo>, Failure> {
        let internal = all.iter().flat_map(Subtopology::internal_topics);
        let internal: BTreeMap<_, _> = internal.map(|it| (&*it.name, it)).collect();
        let mut missing = Vec::new();
        for (name, topic) in internal {
            let partitions = match topic.partitions {
                0 => self.decided.get(name).copied().unwrap_or(0),
                own => own,
            };
            match self.existing(name) {
                Some(found) if found == partitions => {}
                Some(found) => {
                    return Err(incorrectly_partitioned(format!(
                        "Existing topic {name} has different number of partitions: expected \
                         {partitions}, found {found}"
                    )));
                }
                None => missing.push(TopicInfo {
                    partitions,
                    ..topic.clone()
                }),
            }
        }
        Ok(missing)
    }
}

fn check_size(configured: &ConfiguredTopology, counts: &Counts<'_>) -> Result<(), Failure> {
    let inputs = configured.subtopologies.values();
    let inputs = inputs.flat_map(|it| &it.input_topics);
    let partitions: i64 = inputs.map(|it| i64::from(counts.of(it))).sum();
    if partitions <= INPUT_PARTITIONS_MAX {
        Ok(())
    } else {
        Err(Failure::Invalid(format!(
            "The subtopologies read {partitions} partitions, but at most {INPUT_PARTITIONS_MAX} are \
             supported."
        )))
    }
}

/// The items at these indexes. Indexes out of range are skipped.
fn pick<'a, T>(items: &'a [T], indexes: &'a [i16]) -> impl Iterator<Item = &'a T> {
    let indexes = indexes.iter();
    indexes.filter_map(|index| items.get(usize::try_from(*index).ok()?))
}

fn incorrectly_partitioned(words: String) -> Failure {
    Failure::Obstacle(StatusCode::IncorrectlyPartitionedTopics.with_detail(words))
}

/// Names the first topics, and counts the others.
fn summarize<'a>(names: impl ExactSizeIterator<Item = &'a Arc<str>>) -> String {
    let further = names.len().saturating_sub(NAMED_TOPICS_MAX);
    let named = Vec::from_iter(names.take(NAMED_TOPICS_MAX).map(|it| &**it)).join(", ");
    match further {
        0 => named,
        _ => format!("{named} and {further} additional topics"),
    }
}
