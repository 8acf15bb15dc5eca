//! Errors and throttles in Fetch. The parts of a request include the partitions of its session.
//!
//! A fetch changes nothing but its session, whose epoch must advance. So it is executed, and the
//! fault changes its response.

use std::collections::HashSet;

use bytes::Bytes;
use kafka_protocol::messages::FetchRequest;
use kafka_protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};

use super::injection::{Failure, Injectable, Injection, Keep, retain_partitions, topic_part};
use super::selection::Field::{Partition, Topic};
use super::selection::{Part, PartKinds};
use barnabas_api_common::context::RequestContext;
use barnabas_api_common::serve::Refuse;
use barnabas_api_common::state::fetch_session::NO_SESSION;
use barnabas_api_common::state::fetch_session::requested::{
    RequestedKey, RequestedPartition, TopicKey,
};
use barnabas_api_common::text::topic_name;
use barnabas_base::TopicId;
use barnabas_protocol::error::ErrorCode;
use barnabas_protocol::fetch::FetchResponseFrame;

/// The errors that Kafka sends for a whole response, and only to a request that continues a session.
const SESSION_ERRORS: [ErrorCode; 3] = [
    ErrorCode::FetchSessionIdNotFound,
    ErrorCode::InvalidFetchSessionEpoch,
    ErrorCode::FetchSessionTopicIdError,
];

impl Injectable for FetchRequest {
    const PARTS: PartKinds = &[&[Topic, Partition]];

    fn retain_parts(&mut self, ctx: &RequestContext, keep: Keep<'_>) {
        for partition in ctx.broker.fetch_sessions.implied_partitions(self) {
            keep(part_of(&partition));
        }
        self.topics.retain_mut(|topic| {
            let part = topic_part(ctx, &Part::default(), topic.topic_id, &topic.topic);
            retain_partitions(part, &mut topic.partitions, |it| it.partition, keep)
        });
    }

    fn can_fail(&self, _: &RequestContext, parts: &[Part], code: ErrorCode) -> bool {
        can_fail(is_incremental(self), parts, code)
    }

    fn inject(mut self, ctx: &RequestContext, failure: &Failure) -> Injection<Self> {
        if SESSION_ERRORS.contains(&failure.code) {
            let mut frame = self.refuse(ctx.version, &failure.refusal());
            fail(ctx, &mut frame, failure);
            return Injection::Whole(frame);
        }
        // An error ends the wait for records.
        self.max_wait_ms = 0;
        let ctx = ctx.clone();
        let failure = failure.clone();
        Injection::Partly(self, Box::new(move |frame| fail(&ctx, frame, &failure)))
    }
}

/// Whether a request continues a session.
pub(super) fn is_incremental(request: &FetchRequest) -> bool {
    request.session_epoch > 0
}

/// Whether a Fetch response can carry `code`. A session error needs a request that continues a
/// session, and any other error needs a partition.
pub(super) fn can_fail(is_incremental: bool, parts: &[Part], code: ErrorCode) -> bool {
    if SESSION_ERRORS.contains(&code) {
        is_incremental
    } else {
        !parts.is_empty()
    }
}

/// Replaces the results of the hit partitions, and adds those that a session has left out.
pub(super) fn fail(ctx: &RequestContext, frame: &mut FetchResponseFrame, failure: &Failure) {
    if SESSION_ERRORS.contains(&failure.code) {
        *frame = FetchResponseFrame::default();
        frame.response.error_code = failure.code.code();
    }
    if frame.response.error_code != 0 {
        return;
    }
    let mut failed = HashSet::new();
    let mut records = frame.records.iter_mut();
    for topic in &mut frame.response.responses {
        let part = topic_part(ctx, &Part::default(), topic.topic_id, &topic.topic);
        let key = topic_key(topic);
        for (data, records) in topic.partitions.iter_mut().zip(&mut records) {
            let index = data.partition_index;
            if failure.hits(&part.with_partition(index)) {
                *data = failed_partition(index, failure.code);
                *records = None;
                let topic = key.clone();
                failed.insert(RequestedKey { topic, index });
            }
        }
    }
    let sessions = &ctx.broker.fetch_sessions;
    let session = frame.response.session_id;
    for partition in sessions.partitions(session) {
        if failure.hits(&part_of(&partition)) && failed.insert(partition.key.clone()) {
            let RequestedKey { topic, index } = partition.key;
            let response = FetchableTopicResponse::default()
                .with_partitions(vec![failed_partition(index, failure.code)]);
            frame.response.responses.push(match topic {
                TopicKey::Name(name) => response.with_topic(topic_name(&name)),
                TopicKey::Id(id) => response.with_topic_id(id.0.into()),
            });
            frame.records.push(None);
        }
    }
    sessions.mark_unsent(session, failed);
}

/// Removes all partitions, as Kafka does for a client over its quota. An existing session stays, and
/// no new one is created.
pub(super) fn hold_back(
    ctx: &RequestContext,
    frame: &mut FetchResponseFrame,
    is_incremental: bool,
) {
    let sessions = &ctx.broker.fetch_sessions;
    let response = &mut frame.response;
    let unsent = response.responses.drain(..).flat_map(|topic| {
        let key = topic_key(&topic);
        topic.partitions.into_iter().map(move |data| RequestedKey {
            topic: key.clone(),
            index: data.partition_index,
        })
    });
    sessions.mark_unsent(response.session_id, unsent);
    if !is_incremental {
        sessions.close(std::mem::replace(&mut response.session_id, NO_SESSION));
    }
    response.node_endpoints.clear();
    frame.records.clear();
}

fn part_of(partition: &RequestedPartition) -> Part {
    Part {
        topic: partition.topic_name.clone(),
        partition: Some(partition.key.index),
        ..Part::default()
    }
}

fn topic_key(topic: &FetchableTopicResponse) -> TopicKey {
    if topic.topic_id.is_nil() {
        TopicKey::Name(topic.topic.as_str().into())
    } else {
        TopicKey::Id(TopicId(topic.topic_id.into()))
    }
}

fn failed_partition(index: i32, code: ErrorCode) -> PartitionData {
    PartitionData::default()
        .with_partition_index(index)
        .with_error_code(code.code())
        .with_high_watermark(-1)
        .with_aborted_transactions(None)
        .with_records(Some(Bytes::new()))
}
