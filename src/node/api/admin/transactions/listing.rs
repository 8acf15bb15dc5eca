//! DescribeTransactions: version 0. ListTransactions: versions 0-2 (KIP-664).
//!
//! - ListTransactions: v1 a filter by duration (KIP-994) · v2 a filter by pattern (KIP-1152)

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::describe_transactions_response::{TopicData, TransactionState};
use kafka_protocol::messages::{
    DescribeTransactionsRequest, DescribeTransactionsResponse, ListTransactionsRequest,
    ListTransactionsResponse, TransactionalId, list_transactions_response,
};
use kafka_protocol::protocol::StrBytes;

use crate::table::AdminApis;
use barnabas_api_common::context::{NodeContext, RequestContext};
use barnabas_api_common::serve::{Refuse, Reply};
use barnabas_api_common::text::{stored_text, to_arc_str, to_str_bytes, topic_name};
use barnabas_base::re2::TopicRegex;
use barnabas_coordinator::txn::records::TxnState;
use barnabas_coordinator::txn::requests::{DescribeTransaction, ListedTransaction};
use barnabas_os::{clock, clock_jumps};
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_security::acl::{Operation, Resource};

impl Refuse<AdminApis> for DescribeTransactionsRequest {
    type Response = DescribeTransactionsResponse;

    fn refuse(&self, _version: i16, refusal: &Refusal) -> DescribeTransactionsResponse {
        let states = self
            .transactional_ids
            .iter()
            .map(|id| refused_state(id, refusal.code));
        DescribeTransactionsResponse::default().with_transaction_states(states.collect())
    }
}

/// Describes each id once, so that a short request cannot ask for many copies of a large state.
pub(crate) async fn describe(
    ctx: RequestContext,
    request: Arc<DescribeTransactionsRequest>,
) -> Result<Reply<DescribeTransactionsResponse>, Refusal> {
    let mut states = Vec::new();
    let mut seen = BTreeSet::new();
    for id in &request.transactional_ids {
        if seen.insert(id) {
            states.push(
                describe_one(&ctx, id)
                    .await
                    .unwrap_or_else(|code| refused_state(id, code)),
            );
        }
        tokio::task::coop::consume_budget().await;
    }
    Ok(DescribeTransactionsResponse::default()
        .with_transaction_states(states)
        .into())
}

async fn describe_one(
    ctx: &RequestContext,
    id: &TransactionalId,
) -> Result<TransactionState, ErrorCode> {
    ctx.authorize(Operation::Describe, Resource::TransactionalId(id))?;
    let found = ctx
        .broker
        .transactions
        .send(id, DescribeTransaction(to_arc_str(id)))
        .await?;
    let found = found.ok_or(ErrorCode::TransactionalIdNotFound)?;
    let topics = found
        .topics
        .into_iter()
        .flatten()
        .filter(|it| ctx.visible(Resource::Topic(&it.name)));
    let topics = topics.map(|it| {
        TopicData::default()
            .with_topic(topic_name(&it.name))
            .with_partitions(it.partitions)
    });
    Ok(TransactionState::default()
        .with_transactional_id(id.clone())
        .with_transaction_state(StrBytes::from_static_str(found.state.name()))
        .with_transaction_timeout_ms(found.timeout_ms)
        .with_transaction_start_time_ms(found.started_ms)
        .with_producer_id(found.producer_id.0.into())
        .with_producer_epoch(found.producer_epoch)
        .with_topics(topics.collect()))
}

fn refused_state(id: &TransactionalId, code: ErrorCode) -> TransactionState {
    TransactionState::default()
        .with_transactional_id(id.clone())
        .with_error_code(code.code())
}

/// The longest time for matching a request's pattern. A typical one matches a million ids in it.
const MATCHING_TIME_MAX: Duration = Duration::from_secs(2);

pub(crate) async fn list(
    ctx: RequestContext,
    request: Arc<ListTransactionsRequest>,
) -> Result<Reply<ListTransactionsResponse>, Refusal> {
    let all = ctx.broker.transactions.list().await?;
    // A pattern may take long on many ids.
    Ok(ctx
        .compute(move |ctx| filtered(ctx, &request, all))
        .await??
        .into())
}

/// Applies the filters of a request and the client's permissions to `all` transactions.
fn filtered(
    ctx: &NodeContext,
    request: &ListTransactionsRequest,
    mut all: Vec<ListedTransaction>,
) -> Result<ListTransactionsResponse, ErrorCode> {
    let pattern = request
        .transactional_id_pattern
        .as_deref()
        .filter(|it| !it.is_empty());
    let pattern = pattern
        .map(TopicRegex::compile)
        .transpose()
        .map_err(|_| ErrorCode::InvalidRegularExpression)?;
    let states: BTreeSet<&str> = request.state_filters.iter().map(StrBytes::as_str).collect();
    let producers: BTreeSet<i64> = request.producer_id_filters.iter().map(|id| id.0).collect();
    let now_ms = clock::wall_ms();
    // `clock_jumps` corrects the age for changes of the wall clock since the start.
    let age_ms = |ms| {
        now_ms
            .saturating_sub(ms)
            .saturating_add(clock_jumps::since_ms(ms))
    };
    all.retain(|it| {
        (states.is_empty() || states.contains(it.state.name()))
            && (producers.is_empty() || producers.contains(&it.producer_id.0))
            && (request.duration_filter < 0 || age_ms(it.started_ms) > request.duration_filter)
            && ctx.visible(Resource::TransactionalId(&it.transactional_id))
    });
    if let Some(pattern) = pattern {
        let deadline = clock::now() + MATCHING_TIME_MAX;
        let mut is_late = false;
        all.retain(|it| {
            is_late = clock::now() > deadline;
            !is_late && pattern.matches(&as_ascii(&it.transactional_id))
        });
        if is_late {
            return Err(ErrorCode::RequestTimedOut);
        }
    }
    let listed = all.iter().map(|it| {
        list_transactions_response::TransactionState::default()
            .with_transactional_id(stored_text(&it.transactional_id).into())
            .with_producer_id(it.producer_id.0.into())
            .with_transaction_state(StrBytes::from_static_str(it.state.name()))
    });
    let unknown = states
        .into_iter()
        .filter(|name| !TxnState::NAMES.contains(name));
    Ok(ListTransactionsResponse::default()
        .with_unknown_state_filters(unknown.map(to_str_bytes).collect())
        .with_transaction_states(listed.collect()))
}

/// Replaces each non-ASCII character with DEL, since the patterns support only ASCII. Only
/// wildcards and negated classes match that character.
fn as_ascii(id: &str) -> String {
    id.replace(|sign: char| !sign.is_ascii(), "\x7f")
}
