//! The APIs of the share coordinator, which only brokers call: InitializeShareGroupState,
//! ReadShareGroupState and DeleteShareGroupState in version 0, WriteShareGroupState and
//! ReadShareGroupStateSummary in versions 0-1.
//!
//! - v1 the number of finished records (KIP-1226)

use std::sync::Arc;

use futures_util::future::join_all;
use kafka_protocol::messages::{
    DeleteShareGroupStateRequest, DeleteShareGroupStateResponse, InitializeShareGroupStateRequest,
    InitializeShareGroupStateResponse, ReadShareGroupStateRequest, ReadShareGroupStateResponse,
    ReadShareGroupStateSummaryRequest, ReadShareGroupStateSummaryResponse,
    WriteShareGroupStateRequest, WriteShareGroupStateResponse,
};
use kafka_protocol::protocol::Request;

use crate::table::CoordinatorApis;
use barnabas_api_common::context::RequestContext;
use barnabas_api_common::serve::{Refuse, Reply};
use barnabas_coordinator::share_state::{
    DeleteState, InitializeState, ReadState, ReadSummary, StateCall, WriteState,
};
use barnabas_protocol::error::Refusal;
use barnabas_security::acl::{Operation, Resource};

/// The most share partitions of a request that wait for their coordinators at once.
const WAITING_CALLS_MAX: usize = 1000;

/// The handler of all five APIs. It splits a request into one call for each share partition, and
/// passes these to this broker's share coordinator.
pub(crate) async fn serve<C: StateCall>(
    ctx: RequestContext,
    request: Arc<C::Message>,
) -> Result<Reply<<C::Message as Request>::Response>, Refusal> {
    ctx.authorize(Operation::ClusterAction, Resource::Cluster)?;
    let coordinator = ctx.broker.persister.coordinator();
    let mut calls = C::from_message(&request).into_iter();
    let mut outcomes = Vec::with_capacity(calls.len());
    while calls.len() > 0 {
        let mut partitions = Vec::new();
        let mut pending = Vec::new();
        for call in calls.by_ref().take(WAITING_CALLS_MAX) {
            partitions.push((call.key().topic_id, call.key().partition));
            pending.push(coordinator.call(call));
        }
        let results = join_all(pending).await;
        outcomes.extend(partitions.into_iter().zip(results));
    }
    Ok(C::to_response(outcomes).into())
}

/// Implements `Refuse` for each of these APIs: every partition of the request gets the error.
macro_rules! state_apis {
    ($($request:ident => $response:ty: $call:ident;)+) => { $(
        impl Refuse<CoordinatorApis> for $request {
            type Response = $response;

            fn refuse(&self, _: i16, refusal: &Refusal) -> $response {
                let mut outcomes = Vec::new();
                for topic in &self.topics {
                    for partition in &topic.partitions {
                        let partition = (topic.topic_id.into(), partition.partition);
                        outcomes.push((partition, Err(refusal.clone())));
                    }
                }
                $call::to_response(outcomes)
            }
        }
    )+ };
}

state_apis! {
    InitializeShareGroupStateRequest => InitializeShareGroupStateResponse: InitializeState;
    ReadShareGroupStateRequest => ReadShareGroupStateResponse: ReadState;
    WriteShareGroupStateRequest => WriteShareGroupStateResponse: WriteState;
    DeleteShareGroupStateRequest => DeleteShareGroupStateResponse: DeleteState;
    ReadShareGroupStateSummaryRequest => ReadShareGroupStateSummaryResponse: ReadSummary;
}
