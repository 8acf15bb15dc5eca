//! SaslHandshake: versions 0-1. SaslAuthenticate: versions 0-2.
//!
//! `net/authenticate.rs` answers these during a login. They get here on a listener without SASL, or
//! after the login. As in Kafka, both then fail with ILLEGAL_SASL_STATE and the connection stays
//! open: Java clients stop with a clear exception instead of reconnecting.

use std::sync::Arc;

use bytes::Bytes;
use kafka_protocol::messages::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use kafka_protocol::protocol::Request;

use crate::context::NodeContext;
use crate::serve::{Refuse, Reply};
use barnabas_protocol::chunk::Chunks;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_protocol::header::RequestPrefix;
use barnabas_protocol::request;
use barnabas_protocol::response::EncodeResponse;

/// Refuses to choose a SASL mechanism outside of a login.
pub(crate) async fn handshake(
    _: NodeContext,
    _: Arc<SaslHandshakeRequest>,
) -> Result<Reply<SaslHandshakeResponse>, Refusal> {
    Err(ErrorCode::IllegalSaslState.into())
}

/// Refuses to check credentials outside of a login.
pub(crate) async fn authenticate(
    _: NodeContext,
    _: Arc<SaslAuthenticateRequest>,
) -> Result<Reply<SaslAuthenticateResponse>, Refusal> {
    let message = "SaslAuthenticate request received after successful authentication";
    Err(Refusal::new(ErrorCode::IllegalSaslState, message))
}

/// Encodes the refusal of a request that has arrived in the middle of a login.
pub(crate) fn encode_refusal<R>(
    prefix: RequestPrefix,
    body: &Bytes,
    refusal: &Refusal,
) -> Option<Chunks>
where
    R: Request + Refuse<Response: EncodeResponse>,
{
    let version = prefix.api_version;
    let request = request::decode::<R>(body, version).ok();
    let response = request
        .filter(R::expects_response)?
        .refuse(version, refusal);
    response
        .encode_frame(prefix.correlation_id, version, u32::MAX)
        .ok()
}
