//! InitProducerId: versions 0-5. AllocateProducerIds: version 0.
//!
//! - Without a transactional id, InitProducerId always returns a new producer id with epoch 0.
//! - InitProducerId: v2 flexible · v3 the producer's present id (KIP-360) · v4 PRODUCER_FENCED
//!   (KIP-588) · v5 TRANSACTION_ABORTABLE (KIP-890)

use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::{
    AllocateProducerIdsRequest, AllocateProducerIdsResponse, InitProducerIdRequest,
    InitProducerIdResponse,
};
use kafka_protocol::protocol::StrBytes;

use crate::table::CoordinatorApis;
use barnabas_api_common::context::RequestContext;
use barnabas_api_common::controller::ControllerContext;
use barnabas_api_common::serve::{Refuse, Reply};
use barnabas_api_common::text::to_arc_str;
use barnabas_api_common::verification::producer_epoch;
use barnabas_base::{NodeId, ProducerId};
use barnabas_controller::requests::{AllocateProducerIds, ProducerIdBlock};
use barnabas_coordinator::txn::TxnMachine;
use barnabas_coordinator::txn::requests::{InitProducer, NotBumped, ProducerEpoch};
use barnabas_os::clock;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_security::acl::{Operation, Resource};
use barnabas_state_machine::request::Request;

/// The value of a producer id or producer epoch that is not set.
const NO_PRODUCER_ID: i64 = -1;

/// The longest time that a request waits for the controller to assign producer ids.
const ALLOCATION_TIMEOUT: Duration = Duration::from_secs(3);

/// Replaces PRODUCER_FENCED for producers from before KIP-588.
pub(super) fn fencing_code(code: ErrorCode, knows_producer_fenced: bool) -> ErrorCode {
    if code == ErrorCode::ProducerFenced && !knows_producer_fenced {
        ErrorCode::InvalidProducerEpoch
    } else {
        code
    }
}

/// Sends a request that may bump a producer's epoch to the transaction coordinator, and returns the
/// resulting id and epoch. If the coordinator needs a new producer id, this allocates one and sends
/// the request again with it.
pub(super) async fn bump_epoch<A>(
    ctx: &RequestContext,
    transactional_id: &str,
    request: impl Fn(Option<ProducerId>) -> A,
) -> Result<ProducerEpoch, ErrorCode>
where
    A: Request<TxnMachine, Response = Result<ProducerEpoch, NotBumped>>,
{
    let mut unused_id = None;
    loop {
        match ctx
            .broker
            .transactions
            .send(transactional_id, request(unused_id))
            .await?
        {
            Ok(producer) => return Ok(producer),
            Err(NotBumped::Refused(code)) => return Err(code),
            Err(NotBumped::NeedsProducerId) => {
                unused_id = Some(Box::pin(new_producer_id(ctx)).await?)
            }
        }
    }
}

/// Returns an unused producer id. Without a controller, the error makes the client retry.
async fn new_producer_id(ctx: &RequestContext) -> Result<ProducerId, ErrorCode> {
    let allocation = ctx
        .broker
        .producer_ids
        .allocate(|| request_producer_ids(ctx));
    let allocated = clock::timeout(ALLOCATION_TIMEOUT, allocation).await;
    allocated
        .ok()
        .and_then(Result::ok)
        .ok_or(ErrorCode::CoordinatorLoadInProgress)
}

async fn request_producer_ids(ctx: &RequestContext) -> Result<ProducerIdBlock, Refusal> {
    let request = AllocateProducerIdsRequest::default()
        .with_broker_id(ctx.node.node_id.0.into())
        .with_broker_epoch(ctx.broker.broker_epoch);
    let response = ctx
        .broker
        .controller
        .call(&request, ALLOCATION_TIMEOUT)
        .await;
    let response = response.map_err(|_| ErrorCode::RequestTimedOut)?;
    let checked = ErrorCode::check(response.error_code);
    if checked == Err(ErrorCode::ClusterAuthorizationFailed) {
        let denial = &ctx.broker.producer_ids.denial;
        denial.log("the controller", "no producer ids can be allocated");
    }
    checked?;
    Ok(ProducerIdBlock {
        first: ProducerId(response.producer_id_start.0),
        len: response.producer_id_len,
    })
}

/// Assigns the next block of producer ids to a broker.
pub(crate) async fn allocate_producer_ids(
    ctx: ControllerContext,
    request: Arc<AllocateProducerIdsRequest>,
) -> Result<Reply<AllocateProducerIdsResponse>, Refusal> {
    ctx.authorize_node()?;
    let allocation = AllocateProducerIds {
        broker_id: NodeId(request.broker_id.0),
        broker_epoch: request.broker_epoch,
    };
    let block = ctx.controller.active.send(allocation).await?;
    Ok(AllocateProducerIdsResponse::default()
        .with_producer_id_start(block.first.0.into())
        .with_producer_id_len(block.len)
        .into())
}

impl Refuse<CoordinatorApis> for InitProducerIdRequest {
    type Response = InitProducerIdResponse;

    fn refuse(&self, _version: i16, refusal: &Refusal) -> InitProducerIdResponse {
        InitProducerIdResponse::default()
            .with_error_code(refusal.code.code())
            .with_producer_id((-1).into())
            .with_producer_epoch(-1)
    }
}

pub(crate) async fn init_producer_id(
    ctx: RequestContext,
    request: Arc<InitProducerIdRequest>,
) -> Result<Reply<InitProducerIdResponse>, Refusal> {
    match &request.transactional_id {
        Some(id) => ctx.authorize(Operation::Write, Resource::TransactionalId(id))?,
        None if ctx.may_quietly(Operation::IdempotentWrite, Resource::Cluster) => {}
        // Whoever may write to some topic may do so with idempotence (KIP-679).
        None if ctx.may(Operation::Write, Resource::AnyTopic) => {}
        None => return Err(ErrorCode::ClusterAuthorizationFailed.into()),
    }
    // The producer id and the epoch must be both set or both absent (KIP-360).
    if (request.producer_id.0 == NO_PRODUCER_ID)
        != (i64::from(request.producer_epoch) == NO_PRODUCER_ID)
    {
        return Err(ErrorCode::InvalidRequest.into());
    }
    let producer = match &request.transactional_id {
        None => ProducerEpoch {
            id: new_producer_id(&ctx).await?,
            epoch: 0,
        },
        Some(id) => {
            ctx.admit_transactional_id(id, request.producer_id.0 == NO_PRODUCER_ID)
                .await?;
            init_transactional(&ctx, id, &request).await?
        }
    };
    let response = InitProducerIdResponse::default()
        .with_producer_id(producer.id.0.into())
        .with_producer_epoch(producer.epoch);
    Ok(response.into())
}

/// Initializes a producer with a transactional id, and returns its producer id and epoch.
async fn init_transactional(
    ctx: &RequestContext,
    id: &StrBytes,
    request: &InitProducerIdRequest,
) -> Result<ProducerEpoch, ErrorCode> {
    let timeout_ms = request.transaction_timeout_ms;
    let timeouts = 1..=ctx.node.options.startup_config().transaction_max_timeout_ms;
    // The coordinator refuses an empty id, and that error comes first.
    if !id.is_empty() && !timeouts.contains(&timeout_ms) {
        return Err(ErrorCode::InvalidTransactionTimeout);
    }
    let current = Some(producer_epoch(request.producer_id, request.producer_epoch))
        .filter(|it| it.id.0 != NO_PRODUCER_ID);
    let transactions = &ctx.broker.transactions;
    // If the coordinator has lost state, the new epoch must still exceed all that the logs contain.
    Box::pin(transactions.skip_lost_epochs(to_arc_str(id), current.is_none())).await?;
    let init = |unused_id| InitProducer {
        transactional_id: to_arc_str(id),
        timeout_ms,
        current,
        unused_id,
    };
    bump_epoch(ctx, id, init)
        .await
        .map_err(|code| fencing_code(code, ctx.version >= 4))
}
