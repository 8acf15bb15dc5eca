//! The usual case of Produce: requests with one valid batch for a partition that this node leads.
//!
//! Such requests are executed where they lie in the read buffer, and those that have arrived together
//! for one partition share the checks and one write. A request that needs anything else, such as a
//! quota, another thread or an explanation of an invalid batch, is left to `produce`.

use kafka_protocol::messages::produce_response::TopicProduceResponse;

use super::produce_outcomes::{AppendedBatch, Outcomes, own_result};
use super::simple_requests::find_permitted_partition;
use super::{produce, produce_order};
use barnabas_api_common::context::RequestContext;
use barnabas_api_common::serve::{Execution, RequestFacts};
use barnabas_api_common::stats::SharedWork;
use barnabas_api_common::text::topic_name;
use barnabas_log::validator;
use barnabas_net::Replies;
use barnabas_os::clock;
use barnabas_protocol::frame::SIZE_LEN;
use barnabas_protocol::simple_fields::RequestedTopic;
use barnabas_protocol::simple_produce::{PRODUCE_KEY, ProduceTarget, SimpleProduce};
use barnabas_security::acl::{Operation, Resource};

/// Executes as many of the leading `requests` as the fast path can, and passes their responses to
/// `replies`. Returns the size of their frames; `None` if the first request needs the full handler.
pub fn produce_immediately<'a>(
    ctx: &RequestContext,
    target: &ProduceTarget<'_>,
    requests: impl Iterator<Item = SimpleProduce<'a>>,
    replies: Replies<'_>,
) -> Option<usize> {
    if ctx.is_memory_scarce() {
        return None;
    }
    let (topic, partition) =
        find_permitted_partition(ctx, Operation::Write, target.topic, target.partition)?;
    let is_usual = |request: &SimpleProduce<'_>| {
        validator::check_single_batch(request.records).is_ok_and(|header| {
            !header.is_transactional()
                && produce::check_batch(ctx, target.acks, &topic.name, &header).is_ok()
                && !produce_order::needs_check(ctx, topic, target.partition, &header)
        })
    };
    let mut taken = Vec::new();
    let began = ctx.node.serves_metrics().then(clock::stopwatch_nanos);
    let batches = requests.take_while(is_usual).map(|request| {
        taken.push(request);
        request.records
    });
    let appends = partition.append_immediately(batches, target.acks)?;
    let shared_work = began.map(SharedWork::since);
    let logs_access = ctx
        .node
        .authorizer
        .as_ref()
        .is_some_and(|it| it.logs_allowed());
    let mut executed = 0;
    for (request, result) in taken.iter().zip(appends.results) {
        if logs_access {
            // The permission was checked above against the same metadata. This call only logs it.
            ctx.may(Operation::Write, Resource::Topic(&topic.name));
        }
        let facts = RequestFacts {
            api_key: PRODUCE_KEY,
            size: request.size,
            correlation_id: request.correlation_id,
            is_counted: true,
            shared_work,
            allows_pipelining: true,
        };
        let execution = Execution::begin(ctx, facts);
        let outcome = result.map_err(Into::into).map(|appended| AppendedBatch {
            partition: partition.clone(),
            leader_epoch: appends.leader_epoch,
            appended,
        });
        if let Some(code) = own_result(&outcome).filter(|_| outcome.is_err()) {
            produce_order::record(ctx, Ok(topic), target.partition, request.records, code);
        }
        let mut outcomes = Outcomes::new(target.acks, 1);
        outcomes.begin_topic(topic_response(target.topic), 1);
        outcomes.add(ctx, Ok(topic), target.partition, outcome);
        let reply = outcomes.into_reply(ctx, clock::now, target.timeout_ms);
        let reply = execution.finish(reply);
        let closes = reply.is_err();
        replies(reply);
        executed += SIZE_LEN + request.size;
        if closes {
            break;
        }
    }
    Some(executed)
}

fn topic_response(topic: RequestedTopic<'_>) -> TopicProduceResponse {
    let response = TopicProduceResponse::default();
    match topic {
        RequestedTopic::Name(name) => response.with_name(topic_name(name)),
        RequestedTopic::Id(id) => response.with_topic_id(id),
    }
}
