//! Errors in the responses about start offsets of share groups. They have a place for the errors of
//! the group, and one for those of topics or partitions.

use kafka_protocol::messages::alter_share_group_offsets_response::{
    AlterShareGroupOffsetsResponsePartition as AlteredPartition,
    AlterShareGroupOffsetsResponseTopic as AlteredTopic,
};
use kafka_protocol::messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic as DeletedTopic;
use kafka_protocol::messages::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, DeleteShareGroupOffsetsRequest,
    DeleteShareGroupOffsetsResponse, DescribeShareGroupOffsetsRequest,
};

use super::injection::{
    Failure, Injectable, Injection, Keep, divide, merge_topics, refuse_parts, retain_partitions,
};
use super::selection::Field::{Group, Partition, Topic};
use super::selection::{Part, PartKinds};
use barnabas_api_common::context::RequestContext;
use barnabas_api_common::serve::Refuse;
use barnabas_api_common::text::error_message;

impl Injectable for DescribeShareGroupOffsetsRequest {
    const PARTS: PartKinds = &[&[Group]];

    fn retain_parts(&mut self, _: &RequestContext, keep: Keep<'_>) {
        self.groups.retain(|it| keep(Part::of_group(&it.group_id)));
    }

    fn inject(self, ctx: &RequestContext, failure: &Failure) -> Injection<Self> {
        refuse_parts(self, ctx, failure, |all, failed| {
            all.groups.extend(failed.groups)
        })
    }
}

impl Injectable for AlterShareGroupOffsetsRequest {
    const PARTS: PartKinds = &[&[Group, Topic, Partition]];

    fn retain_parts(&mut self, _: &RequestContext, keep: Keep<'_>) {
        let group = group_part(&self.group_id, self.topics.is_empty(), keep);
        self.topics.retain_mut(|it| {
            let part = group.with_topic(&it.topic_name);
            retain_partitions(part, &mut it.partitions, |it| it.partition_index, keep)
        });
    }

    fn inject(self, ctx: &RequestContext, failure: &Failure) -> Injection<Self> {
        if !failure.is_for_partitions() || self.topics.is_empty() {
            return Injection::Whole(self.refuse(ctx.version, &failure.refusal()));
        }
        let (failed, rest) = divide(self, ctx, failure);
        let error = AlteredPartition::default()
            .with_error_code(failure.code.code())
            .with_error_message(error_message(&failure.refusal()));
        let refused = Vec::from_iter(failed.topics.into_iter().map(|topic| {
            let indexes = topic.partitions.iter().map(|it| it.partition_index);
            let partitions = indexes.map(|index| error.clone().with_partition_index(index));
            AlteredTopic::default()
                .with_partitions(partitions.collect())
                .with_topic_name(topic.topic_name)
        }));
        add_errors(rest, move |served: &mut AlterShareGroupOffsetsResponse| {
            let name = |topic: &AlteredTopic| topic.topic_name.clone();
            merge_topics(&mut served.responses, refused, name, |it| {
                &mut it.partitions
            });
        })
    }
}

impl Injectable for DeleteShareGroupOffsetsRequest {
    const PARTS: PartKinds = &[&[Group, Topic]];

    fn retain_parts(&mut self, _: &RequestContext, keep: Keep<'_>) {
        let group = group_part(&self.group_id, self.topics.is_empty(), keep);
        self.topics
            .retain(|it| keep(group.with_topic(&it.topic_name)));
    }

    fn inject(self, ctx: &RequestContext, failure: &Failure) -> Injection<Self> {
        if self.topics.is_empty() || !failure.is_for_partitions() {
            return Injection::Whole(self.refuse(ctx.version, &failure.refusal()));
        }
        let error = DeletedTopic::default()
            .with_error_code(failure.code.code())
            .with_error_message(error_message(&failure.refusal()));
        let (failed, rest) = divide(self, ctx, failure);
        let refused = failed.topics.into_iter();
        let refused = refused.map(move |it| error.clone().with_topic_name(it.topic_name));
        add_errors(rest, |served: &mut DeleteShareGroupOffsetsResponse| {
            served.responses.extend(refused);
        })
    }
}

/// The part for the group of a request. It is the only part of a request without topics.
fn group_part(id: &str, is_only_part: bool, keep: Keep<'_>) -> Part {
    let part = Part::of_group(id);
    if is_only_part {
        keep(part.clone());
    }
    part
}

/// Adds errors to the response to the rest of a request, or to an empty response if there is no rest.
fn add_errors<R: Injectable<Response: Default>>(
    rest: Option<R>,
    add: impl FnOnce(&mut R::Response) + Send + 'static,
) -> Injection<R> {
    let Some(rest) = rest else {
        let mut response = R::Response::default();
        add(&mut response);
        return Injection::Whole(response);
    };
    Injection::Partly(rest, Box::new(add))
}
