//! Errors in OffsetFetch and OffsetDelete, whose responses have a place for the group and one for
//! each partition.

use std::collections::HashMap;

use kafka_protocol::messages::offset_delete_response::{
    OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use kafka_protocol::messages::{
    OffsetDeleteRequest, OffsetDeleteResponse, OffsetFetchRequest, OffsetFetchResponse,
};
use kafka_protocol::protocol::StrBytes;

use super::injection::{
    Failure, Injectable, Injection, Keep, divide, merge_topics, retain_partitions, topic_part,
};
use super::selection::Field::{Group, Partition, Topic};
use super::selection::{Part, PartKinds};
use barnabas_api_common::context::RequestContext;
use barnabas_api_common::serve::Refuse;

impl Injectable for OffsetFetchRequest {
    const PARTS: PartKinds = &[&[Group, Topic, Partition]];

    fn retain_parts(&mut self, ctx: &RequestContext, keep: Keep<'_>) {
        match ctx.version {
            ..8 => {
                retain_topics(
                    &self.group_id,
                    &mut self.topics,
                    keep,
                    |group, topic, keep| {
                        let part = group.with_topic(&topic.name);
                        retain_partitions(part, &mut topic.partition_indexes, |it| *it, keep)
                    },
                );
            }
            8.. => self.groups.retain_mut(|it| {
                retain_topics(&it.group_id, &mut it.topics, keep, |group, topic, keep| {
                    let part = topic_part(ctx, group, topic.topic_id, &topic.name);
                    retain_partitions(part, &mut topic.partition_indexes, |it| *it, keep)
                })
            }),
        }
    }

    /// The request changes nothing, so it is executed and errors replace its results.
    fn inject(self, ctx: &RequestContext, failure: &Failure) -> Injection<Self> {
        let (failed, _) = divide(self.clone(), ctx, failure);
        let refused = failed.refuse(ctx.version, &failure.refusal());
        let failure = failure.clone();
        let group = Part::of_group(&self.group_id);
        let version = ctx.version;
        let amend = move |served: &mut _| fail_offsets(served, refused, &failure, &group, version);
        Injection::Partly(self, Box::new(amend))
    }
}

/// Puts the error into the partitions of a response that `failure` hits. A group without such a
/// partition gets its result in `refused`. `group` is the only one of a request before version 8.
fn fail_offsets(
    served: &mut OffsetFetchResponse,
    refused: OffsetFetchResponse,
    failure: &Failure,
    group: &Part,
    version: i16,
) {
    // Version 1 has no place for the error of a group.
    let is_for_partitions = failure.is_for_partitions() || version < 2;
    // The response is not encoded yet, so each known topic has its name in every version.
    macro_rules! fail_partitions {
        ($above:expr, $topics:expr) => {{
            let mut has_failed = false;
            for topic in $topics.iter_mut().filter(|_| is_for_partitions) {
                let part = $above.with_topic(&topic.name);
                for it in &mut topic.partitions {
                    if failure.hits(&part.with_partition(it.partition_index)) {
                        it.committed_offset = -1;
                        it.committed_leader_epoch = -1;
                        it.metadata = Some(StrBytes::default());
                        it.error_code = failure.code.code();
                        has_failed = true;
                    }
                }
            }
            has_failed
        }};
    }
    if refused.groups.is_empty() {
        if !fail_partitions!(group, served.topics) {
            *served = refused;
        }
        return;
    }
    let refused = refused.groups.iter().map(|it| (&it.group_id, it));
    let refused: HashMap<_, _> = refused.collect();
    for served in &mut served.groups {
        let group = Part::of_group(&served.group_id);
        if let Some(&refused) = refused.get(&served.group_id)
            && !fail_partitions!(group, served.topics)
        {
            *served = refused.clone();
        }
    }
}

/// Keeps those topics of one group in an OffsetFetch for which `retain` returns true, and returns
/// whether anything is left. A group that lists no topics is a part of its own.
fn retain_topics<T>(
    group: &str,
    topics: &mut Option<Vec<T>>,
    keep: Keep<'_>,
    retain: impl Fn(&Part, &mut T, Keep<'_>) -> bool,
) -> bool {
    let group = Part::of_group(group);
    match topics {
        Some(topics) if !topics.is_empty() => {
            topics.retain_mut(|topic| retain(&group, topic, keep));
            !topics.is_empty()
        }
        Some(_) | None => keep(group),
    }
}

impl Injectable for OffsetDeleteRequest {
    const PARTS: PartKinds = &[&[Group, Topic, Partition]];

    fn retain_parts(&mut self, _: &RequestContext, keep: Keep<'_>) {
        let above = Part::of_group(&self.group_id);
        if self.topics.is_empty() {
            keep(above.clone());
        }
        self.topics.retain_mut(|topic| {
            let part = above.with_topic(&topic.name);
            retain_partitions(part, &mut topic.partitions, |it| it.partition_index, keep)
        });
    }

    fn inject(self, ctx: &RequestContext, failure: &Failure) -> Injection<Self> {
        if !failure.is_for_partitions() || self.topics.is_empty() {
            return Injection::Whole(self.refuse(ctx.version, &failure.refusal()));
        }
        let (failed, rest) = divide(self, ctx, failure);
        let refused = failed.topics.into_iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|it| {
                OffsetDeleteResponsePartition::default()
                    .with_partition_index(it.partition_index)
                    .with_error_code(failure.code.code())
            });
            OffsetDeleteResponseTopic::default()
                .with_partitions(partitions.collect())
                .with_name(topic.name)
        });
        let refused: Vec<_> = refused.collect();
        let Some(rest) = rest else {
            return Injection::Whole(OffsetDeleteResponse::default().with_topics(refused));
        };
        let amend = move |served: &mut OffsetDeleteResponse| {
            merge_topics(
                &mut served.topics,
                refused,
                |topic| topic.name.clone(),
                |topic| &mut topic.partitions,
            )
        };
        Injection::Partly(rest, Box::new(amend))
    }
}
