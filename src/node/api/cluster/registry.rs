//! Messages from the schema registry of another broker.

use std::sync::Arc;

use crate::table::ClusterApis;
use barnabas_api_common::context::RequestContext;
use barnabas_api_common::private;
use barnabas_api_common::serve::{Refuse, Reply};
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_protocol::private_apis::{PrivateResponse, RegistryMessageRequest};

impl Refuse<ClusterApis> for RegistryMessageRequest {
    type Response = PrivateResponse;

    fn refuse(&self, _version: i16, refusal: &Refusal) -> PrivateResponse {
        PrivateResponse::refusing(refusal)
    }
}

/// Passes a message from another broker's schema registry to this one. The message names the
/// principal of its request, so the audit log also records the sender of a change.
pub(crate) async fn registry_message(
    ctx: RequestContext,
    request: Arc<RegistryMessageRequest>,
) -> Result<Reply<PrivateResponse>, Refusal> {
    private::admit(&ctx, &[])?;
    // Such a message can wait for other brokers, which must not delay the stop.
    let answer = ctx
        .node
        .shutdown
        .until_stopped(ctx.broker.registry.answer(&ctx.session, request.0.clone()));
    let answer = answer.await.unwrap_or(Ok(Default::default()));
    let content = answer.map_err(|why| Refusal::new(ErrorCode::InvalidRequest, why))?;
    Ok(PrivateResponse {
        error_code: 0,
        content,
    }
    .into())
}
