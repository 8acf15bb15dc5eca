//! Errors and throttles in ShareFetch and ShareAcknowledge. The parts of a ShareFetch include the
//! partitions of its session.
//!
//! The epoch of the session must advance, so a request is executed even if all its partitions are hit.
//! For these it acknowledges and acquires nothing. If it is refused as a whole, the injected error
//! replaces that of the handler.
//!
//! A partition is hit if it meets the conditions of the fault's rule.

use std::collections::{BTreeMap, BTreeSet};

use super::injection::{Failure, Injectable, Injection, Keep, merge_topics, topic_part};
use super::selection::Field::{Group, Partition, Topic};
use super::selection::{Part, PartKinds};
use barnabas_api_common::context::RequestContext;
use barnabas_api_common::serve::Refuse;
use barnabas_base::{LeaderEpoch, NodeId};
use barnabas_protocol::error::ErrorCode;
use barnabas_protocol::messages::share_acknowledge::{
    AcknowledgeTopic, LeaderIdAndEpoch, ShareAcknowledgePartitionResponse, ShareAcknowledgeRequest,
    ShareAcknowledgeTopicResponse,
};
use barnabas_protocol::messages::share_fetch::{
    ForgottenTopic, ShareFetchPartitionResponse, ShareFetchRequest, ShareFetchTopicResponse,
};
use barnabas_protocol::share_fetch_frame::ShareFetchFrame;
use barnabas_share::session::{INITIAL_EPOCH, PartitionId};

/// The errors that Kafka sends for a whole response.
const WHOLE_ERRORS: [ErrorCode; 5] = [
    ErrorCode::ShareSessionNotFound,
    ErrorCode::InvalidShareSessionEpoch,
    ErrorCode::ShareSessionLimitReached,
    ErrorCode::GroupAuthorizationFailed,
    ErrorCode::UnsupportedVersion,
];

/// The errors that a ShareFetch has only for its acknowledgements.
const ACKNOWLEDGEMENT_ERRORS: [ErrorCode; 2] = [
    ErrorCode::InvalidRecordState,
    ErrorCode::CoordinatorNotAvailable,
];

/// For each partition of a request, whether it has acknowledgements.
type Requested = BTreeMap<PartitionId, bool>;

impl Injectable for ShareFetchRequest {
    const PARTS: PartKinds = &[&[Group, Topic, Partition]];

    fn retain_parts(&mut self, ctx: &RequestContext, keep: Keep<'_>) {
        visit_parts(ctx, self.group_id.as_deref(), &fetched(ctx, self), keep);
    }

    fn can_fail(&self, ctx: &RequestContext, _: &[Part], code: ErrorCode) -> bool {
        let can_fail = |acknowledges: bool| acknowledges || !ACKNOWLEDGEMENT_ERRORS.contains(&code);
        WHOLE_ERRORS.contains(&code) || fetched(ctx, self).into_values().any(can_fail)
    }

    fn inject(mut self, ctx: &RequestContext, failure: &Failure) -> Injection<Self> {
        let code = failure.code;
        if WHOLE_ERRORS.contains(&code) {
            return Injection::Whole(self.refuse(ctx.version, &failure.refusal()));
        }
        let mut hit = fetched(ctx, &self);
        hit.retain(|id, acknowledges| {
            failure.hits(&part_of(ctx, self.group_id.as_deref(), *id))
                && (*acknowledges || !ACKNOWLEDGEMENT_ERRORS.contains(&code))
        });
        remove_partitions(&mut self.topics, &hit);
        // The hit partitions are forgotten for this request, so that nothing is acquired from them,
        // and are added to the session again afterwards. An error ends the wait for records.
        let forgotten = forgotten(&self);
        let restored: Vec<_> = hit
            .keys()
            .filter(|it| !forgotten.contains(it))
            .copied()
            .collect();
        let hidden = restored.iter().map(|(topic_id, index)| ForgottenTopic {
            topic_id: *topic_id,
            partitions: vec![*index],
        });
        self.forgotten_topics_data.extend(hidden);
        self.max_wait_ms = 0;
        let shares = ctx.broker.shares.clone();
        let group = self.group_id.clone();
        let member = self.member_id.clone();
        let restore_partitions = move || {
            let ids = group.as_deref().zip(member.as_deref());
            if let Some(session) = ids.and_then(|ids| shares.session(ids)) {
                session.update(restored, []);
            }
        };
        let amend = move |frame: &mut ShareFetchFrame| {
            if frame.response.error_code == 0 {
                restore_partitions();
                add_errors(frame, &hit, code);
            } else {
                frame.response.error_code = code.code();
            }
        };
        Injection::Partly(self, Box::new(amend))
    }

    fn hold_back_records(&mut self) {
        self.max_records = 0;
    }
}

impl Injectable for ShareAcknowledgeRequest {
    const PARTS: PartKinds = &[&[Group, Topic, Partition]];

    fn retain_parts(&mut self, ctx: &RequestContext, keep: Keep<'_>) {
        visit_parts(ctx, self.group_id.as_deref(), &named(&self.topics), keep);
    }

    fn can_fail(&self, _: &RequestContext, _: &[Part], code: ErrorCode) -> bool {
        WHOLE_ERRORS.contains(&code) || !named(&self.topics).is_empty()
    }

    fn inject(mut self, ctx: &RequestContext, failure: &Failure) -> Injection<Self> {
        if WHOLE_ERRORS.contains(&failure.code) {
            return Injection::Whole(self.refuse(ctx.version, &failure.refusal()));
        }
        let mut hit = named(&self.topics);
        hit.retain(|id, _| failure.hits(&part_of(ctx, self.group_id.as_deref(), *id)));
        remove_partitions(&mut self.topics, &hit);
        let refused = hit
            .keys()
            .map(|(topic_id, index)| ShareAcknowledgeTopicResponse {
                topic_id: *topic_id,
                partitions: vec![ShareAcknowledgePartitionResponse {
                    partition_index: *index,
                    error_code: failure.code.code(),
                    current_leader: UNKNOWN_LEADER,
                    ..Default::default()
                }],
            });
        let refused: Vec<_> = refused.collect();
        let code = failure.code.code();
        let amend = move |served: &mut Self::Response| match served.error_code {
            0 => merge_topics(
                &mut served.responses,
                refused,
                |it| it.topic_id,
                |it| &mut it.partitions,
            ),
            _ => served.error_code = code,
        };
        Injection::Partly(self, Box::new(amend))
    }
}

/// With this leader in an error, a client asks for metadata.
const UNKNOWN_LEADER: LeaderIdAndEpoch = LeaderIdAndEpoch {
    leader_id: NodeId(-1),
    leader_epoch: LeaderEpoch(-1),
};

/// The partitions that a request lists itself.
fn named(topics: &[AcknowledgeTopic]) -> Requested {
    let partitions = topics.iter().flat_map(|topic| {
        let partitions = topic.partitions.iter();
        partitions.map(|it| {
            (
                (topic.topic_id, it.partition_index),
                !it.acknowledgement_batches.is_empty(),
            )
        })
    });
    partitions.collect()
}

fn forgotten(request: &ShareFetchRequest) -> BTreeSet<PartitionId> {
    let topics = request.forgotten_topics_data.iter();
    topics
        .flat_map(|it| it.partitions.iter().map(|index| (it.topic_id, *index)))
        .collect()
}

/// The partitions that a request names, and those that stay in its session.
fn fetched(ctx: &RequestContext, request: &ShareFetchRequest) -> Requested {
    let mut requested = named(&request.topics);
    let forgotten = forgotten(request);
    let ids = request
        .group_id
        .as_deref()
        .zip(request.member_id.as_deref());
    let ids = ids.filter(|_| request.share_session_epoch > INITIAL_EPOCH);
    let session = ids.and_then(|ids| ctx.broker.shares.session(ids));
    for (id, _) in session.iter().flat_map(|it| it.partitions()) {
        if !forgotten.contains(&id) {
            requested.entry(id).or_default();
        }
    }
    requested
}

fn visit_parts(ctx: &RequestContext, group: Option<&str>, requested: &Requested, keep: Keep<'_>) {
    if requested.is_empty() {
        keep(Part::of_group(group.unwrap_or_default()));
    }
    for id in requested.keys() {
        keep(part_of(ctx, group, *id));
    }
}

fn part_of(ctx: &RequestContext, group: Option<&str>, (topic, index): PartitionId) -> Part {
    let group = Part::of_group(group.unwrap_or_default());
    topic_part(ctx, &group, topic.0.into(), "").with_partition(index)
}

fn remove_partitions(topics: &mut [AcknowledgeTopic], hit: &Requested) {
    for topic in topics {
        let id = topic.topic_id;
        topic
            .partitions
            .retain(|it| !hit.contains_key(&(id, it.partition_index)));
    }
}

/// Adds the hit partitions to a response. `frame.records` has one entry for each partition in the
/// order of the response, so it is rebuilt for the new order.
fn add_errors(frame: &mut ShareFetchFrame, hit: &Requested, code: ErrorCode) {
    let served = frame.response.responses.iter();
    let ids = served.flat_map(|topic| {
        topic
            .partitions
            .iter()
            .map(|it| (topic.topic_id, it.partition_index))
    });
    let mut records: BTreeMap<_, _> = ids.zip(frame.records.drain(..)).collect();
    let code_if = |applies: bool| if applies { code.code() } else { 0 };
    let refused = hit.iter().map(
        |((topic_id, index), acknowledges)| ShareFetchTopicResponse {
            topic_id: *topic_id,
            partitions: vec![ShareFetchPartitionResponse {
                partition_index: *index,
                error_code: code_if(!ACKNOWLEDGEMENT_ERRORS.contains(&code)),
                acknowledge_error_code: code_if(*acknowledges),
                current_leader: UNKNOWN_LEADER,
                ..Default::default()
            }],
        },
    );
    let topics = &mut frame.response.responses;
    merge_topics(
        topics,
        refused.collect(),
        |it| it.topic_id,
        |it| &mut it.partitions,
    );
    for topic in topics {
        let ids = topic
            .partitions
            .iter()
            .map(|it| (topic.topic_id, it.partition_index));
        frame
            .records
            .extend(ids.map(|id| records.remove(&id).flatten()));
    }
}
