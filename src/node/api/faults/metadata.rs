//! Errors in Metadata and DescribeTopicPartitions. A request for all topics has all of them as its
//! parts, and a response keeps its brokers, without which a client could not recover.

use std::collections::HashSet;

use kafka_protocol::messages::{
    BrokerId, DescribeTopicPartitionsRequest, DescribeTopicPartitionsResponse, MetadataRequest,
    MetadataResponse,
};

use super::injection::{Failure, Injectable, Injection, Keep, topic_part};
use super::selection::Field::{Partition, Topic};
use super::selection::{Part, PartKinds};
use barnabas_api_common::context::RequestContext;
use barnabas_api_common::serve::Refuse;
use barnabas_protocol::error::ErrorCode;

/// The first version with an error for the whole response, which only REBOOTSTRAP_REQUIRED uses.
const WHOLE_ERROR_SINCE: i16 = 13;

/// Puts the error into the hit topics of a response, or into partitions if the rule names one.
macro_rules! fail_topics {
    ($topics:expr, $failure:ident) => {
        for topic in &mut $topics {
            let part = topic.name.as_ref().map(|name| Part::of_topic(name));
            let part = part.unwrap_or_default();
            if $failure.hits(&part) {
                topic.error_code = $failure.code.code();
                topic.partitions.clear();
            }
            for partition in &mut topic.partitions {
                if $failure.hits(&part.with_partition(partition.partition_index)) {
                    partition.error_code = $failure.code.code();
                    if means_no_leader($failure.code) {
                        partition.leader_id = BrokerId(-1);
                    }
                }
            }
        }
    };
}

impl Injectable for MetadataRequest {
    const PARTS: PartKinds = &[&[Topic, Partition]];

    fn retain_parts(&mut self, ctx: &RequestContext, keep: Keep<'_>) {
        match &self.topics {
            Some(topics) if !topics.is_empty() || ctx.version > 0 => {
                let topics = topics.iter().map(|topic| {
                    let name = topic.name.as_ref().map_or("", |name| name.as_str());
                    topic_part(ctx, &Part::default(), topic.topic_id, name)
                });
                visit_topics(ctx, topics, keep);
            }
            Some(_) | None => visit_all_topics(ctx, keep),
        }
    }

    fn can_fail(&self, ctx: &RequestContext, parts: &[Part], code: ErrorCode) -> bool {
        if code == ErrorCode::RebootstrapRequired {
            ctx.version >= WHOLE_ERROR_SINCE
        } else {
            !parts.is_empty()
        }
    }

    fn inject(mut self, ctx: &RequestContext, failure: &Failure) -> Injection<Self> {
        if failure.code == ErrorCode::RebootstrapRequired {
            let response = self.refuse(ctx.version, &failure.refusal());
            return Injection::Whole(response.with_error_code(failure.code.code()));
        }
        // A hit topic that is missing must not be created, so the handler does not get it.
        let is_hit_and_missing = |name: &str| {
            ctx.image().topics.topic_by_name(name).is_none() && failure.hits(&Part::of_topic(name))
        };
        let missing = self.topics.iter_mut().flat_map(|topics| {
            topics.extract_if(.., |it| {
                it.topic_id.is_nil() && it.name.as_ref().is_some_and(|it| is_hit_and_missing(it))
            })
        });
        let missing = Self::default().with_topics(Some(missing.collect()));
        let refused = missing.refuse(ctx.version, &failure.refusal()).topics;
        // The handler would take the emptied list as a request for all topics in version 0.
        let has_no_rest = !refused.is_empty() && self.topics.as_ref().is_some_and(Vec::is_empty);
        let failure = failure.clone();
        let amend = move |served: &mut MetadataResponse| {
            if has_no_rest {
                served.topics.clear();
            }
            fail_topics!(served.topics, failure);
            served.topics.extend(refused);
        };
        Injection::Partly(self, Box::new(amend))
    }
}

impl Injectable for DescribeTopicPartitionsRequest {
    const PARTS: PartKinds = &[&[Topic, Partition]];

    fn retain_parts(&mut self, ctx: &RequestContext, keep: Keep<'_>) {
        if self.topics.is_empty() {
            visit_all_topics(ctx, keep);
        }
        let topics = self.topics.iter().map(|it| Part::of_topic(&it.name));
        visit_topics(ctx, topics, keep);
    }

    fn can_fail(&self, _: &RequestContext, parts: &[Part], _: ErrorCode) -> bool {
        !parts.is_empty()
    }

    fn inject(self, _: &RequestContext, failure: &Failure) -> Injection<Self> {
        let failure = failure.clone();
        let amend = move |served: &mut DescribeTopicPartitionsResponse| {
            fail_topics!(served.topics, failure);
        };
        Injection::Partly(self, Box::new(amend))
    }
}

fn visit_all_topics(ctx: &RequestContext, keep: Keep<'_>) {
    let topics = ctx.image().topics.sorted().into_iter();
    visit_topics(ctx, topics.map(|topic| Part::of_topic(&topic.name)), keep);
}

/// Visits the partitions of each topic, or the topic if it is missing. A repeated name is skipped,
/// since a few bytes would cost the memory of all its partitions.
fn visit_topics(ctx: &RequestContext, topics: impl Iterator<Item = Part>, keep: Keep<'_>) {
    let mut visited = HashSet::new();
    for part in topics.filter(|part| visited.insert(part.topic.clone())) {
        let name = part.topic.as_deref();
        let Some(topic) = name.and_then(|name| ctx.image().topics.topic_by_name(name)) else {
            keep(part);
            continue;
        };
        for index in topic.partitions.keys() {
            keep(part.with_partition(*index));
        }
    }
}

fn means_no_leader(code: ErrorCode) -> bool {
    [ErrorCode::LeaderNotAvailable, ErrorCode::ListenerNotFound].contains(&code)
}
