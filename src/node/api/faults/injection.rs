//! How an injected error enters the response of an API: which parts of a request fail, and what
//! remains to be executed. A part is a partition, topic, group or transaction that a request names.
//! A part is hit if it meets the conditions of the fault's rule.

use std::collections::HashMap;
use std::hash::Hash;

use super::selection::{Match, Part, PartKinds};
use barnabas_api_common::boxed_response::Response;
use barnabas_api_common::context::RequestContext;
use barnabas_api_common::response_errors::ResponseErrors;
use barnabas_api_common::serve::BrokerRequest;
use barnabas_base::TopicId;
use barnabas_protocol::error::{ErrorCode, Refusal};

/// A request that clients send.
pub(crate) trait ClientRequest: Send + Sync + 'static {
    /// The subject whose table has the API.
    type Subject;
}

/// A request into which errors can be injected. By default it fails as a whole.
pub(crate) trait Injectable:
    ClientRequest + BrokerRequest<<Self as ClientRequest>::Subject, Response: Response>
{
    /// The kinds of parts that requests of this API have, by which a rule can select them.
    const PARTS: PartKinds = &[];

    /// Calls `keep` with each part. A request that can fail in part also removes the parts for
    /// which `keep` returns false.
    fn retain_parts(&mut self, _ctx: &RequestContext, _keep: Keep<'_>) {}

    /// Whether the response has a place for an error. That of an empty list often has none.
    fn can_fail(&self, ctx: &RequestContext, _parts: &[Part], code: ErrorCode) -> bool {
        let mut has_error = false;
        let response = self.refuse(ctx.version, &code.into());
        response.visit_errors(&mut |_| has_error = true);
        has_error
    }

    /// Applies an error to the request, and returns what remains to be executed.
    fn inject(self, ctx: &RequestContext, failure: &Failure) -> Injection<Self> {
        Injection::Whole(self.refuse(ctx.version, &failure.refusal()))
    }

    /// Keeps a throttled request from acquiring records.
    fn hold_back_records(&mut self) {}
}

/// Receives each part of a request, and returns whether the part stays in it.
pub(crate) type Keep<'a> = &'a mut dyn FnMut(Part) -> bool;

pub(crate) enum Injection<R: Injectable> {
    /// Nothing is executed.
    Whole(R::Response),
    /// This request is executed, and the function adds the errors to its response.
    Partly(R, Amend<R::Response>),
}

/// Adds injected errors to the response of a handler.
pub(crate) type Amend<T> = Box<dyn FnOnce(&mut T) + Send>;

/// An error for the parts that a rule selects.
#[derive(Clone)]
pub(crate) struct Failure {
    pub(super) code: ErrorCode,
    pub(super) selection: Match,
}

impl Failure {
    pub(super) fn refusal(&self) -> Refusal {
        self.code.into()
    }

    pub(super) fn hits(&self, part: &Part) -> bool {
        self.selection.fits_part(part)
    }

    /// Whether the error belongs to partitions, in a response that also has a place for the whole
    /// group or request. Clients understand some errors in only one of these places.
    pub(super) fn is_for_partitions(&self) -> bool {
        let is_selected = self.selection.topic.is_some() || self.selection.partition.is_some();
        PARTITION_ERRORS.contains(&self.code) || (is_selected && !WHOLE_ERRORS.contains(&self.code))
    }
}

/// The errors that always go into the results of partitions.
const PARTITION_ERRORS: &[ErrorCode] = &[
    ErrorCode::UnknownTopicOrPartition,
    ErrorCode::TopicAuthorizationFailed,
    ErrorCode::UnstableOffsetCommit,
    ErrorCode::GroupSubscribedToTopic,
    ErrorCode::ElectionNotNeeded,
    ErrorCode::PreferredLeaderNotAvailable,
    ErrorCode::EligibleLeadersNotAvailable,
    ErrorCode::InvalidReplicaAssignment,
    ErrorCode::NoReassignmentInProgress,
];

/// The errors that always go into the result of the whole group or request.
const WHOLE_ERRORS: &[ErrorCode] = &[
    ErrorCode::CoordinatorLoadInProgress,
    ErrorCode::CoordinatorNotAvailable,
    ErrorCode::NotCoordinator,
    ErrorCode::GroupAuthorizationFailed,
    ErrorCode::GroupIdNotFound,
    ErrorCode::InvalidGroupId,
    ErrorCode::NonEmptyGroup,
    ErrorCode::StaleMemberEpoch,
    ErrorCode::UnknownMemberId,
    ErrorCode::ClusterAuthorizationFailed,
    ErrorCode::NotController,
];

/// Divides a request into the parts that fail and the rest, which is `None` if all fail.
pub(super) fn divide<R: Injectable + Clone>(
    mut request: R,
    ctx: &RequestContext,
    failure: &Failure,
) -> (R, Option<R>) {
    let mut rest = request.clone();
    let mut has_rest = false;
    rest.retain_parts(ctx, &mut |part| {
        let is_kept = !failure.hits(&part);
        has_rest |= is_kept;
        is_kept
    });
    request.retain_parts(ctx, &mut |part| failure.hits(&part));
    (request, has_rest.then_some(rest))
}

/// Refuses the parts that fail, and executes the rest. `merge` adds the refusal to the response.
pub(super) fn refuse_parts<R: Injectable + Clone>(
    request: R,
    ctx: &RequestContext,
    failure: &Failure,
    merge: fn(&mut R::Response, R::Response),
) -> Injection<R> {
    let (failed, rest) = divide(request, ctx, failure);
    let refused = failed.refuse(ctx.version, &failure.refusal());
    match rest {
        Some(rest) => Injection::Partly(rest, Box::new(move |served| merge(served, refused))),
        None => Injection::Whole(refused),
    }
}

/// Retains the partitions of a topic, and returns whether the topic stays in its request.
pub(super) fn retain_partitions<P>(
    topic: Part,
    partitions: &mut Vec<P>,
    index: fn(&P) -> i32,
    keep: Keep<'_>,
) -> bool {
    if partitions.is_empty() {
        return keep(topic);
    }
    partitions.retain(|it| keep(topic.with_partition(index(it))));
    !partitions.is_empty()
}

/// Merges the `refused` topics into the `served` ones. A topic that is in both gets one entry with
/// all its partitions, since clients keep only one entry for each topic.
pub(super) fn merge_topics<T, K: Hash + Eq, P>(
    served: &mut Vec<T>,
    refused: Vec<T>,
    key: fn(&T) -> K,
    partitions: fn(&mut T) -> &mut Vec<P>,
) {
    let mut places: HashMap<K, usize> = served.iter().map(key).zip(0..).collect();
    for mut topic in refused {
        let place = *places.entry(key(&topic)).or_insert(served.len());
        match served.get_mut(place) {
            Some(same) => partitions(same).append(partitions(&mut topic)),
            None => served.push(topic),
        }
    }
}

/// Adds a topic to the part `above`. The topic is given by `id`, or by `name` if the id is nil.
pub(super) fn topic_part(ctx: &RequestContext, above: &Part, id: uuid::Uuid, name: &str) -> Part {
    if id.is_nil() {
        return above.with_topic(name);
    }
    let topic = ctx.image().topics.topic_by_id(TopicId(id.into()));
    Part {
        topic: topic.map(|topic| topic.name.clone()),
        ..above.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_topics_are_merged_without_comparing_each_pair() {
        let topics = |names: std::ops::Range<u32>| Vec::from_iter(names.map(|it| (it, vec![it])));
        let mut served = topics(0..100_000);
        let refused = [topics(99_999..200_000), topics(199_999..200_000)].concat();
        merge_topics(&mut served, refused, |it| it.0, |it| &mut it.1);
        assert_eq!(served.len(), 200_000);
        let merged = served.iter().filter(|it| it.1.len() == 2);
        assert_eq!(Vec::from_iter(merged.map(|it| it.0)), [99_999, 199_999]);
    }
}
