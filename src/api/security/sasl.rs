//! SaslHandshake: versions 0-1. SaslAuthenticate: versions 0-2.
//!
//! This broker does not support SASL. As in Kafka, both fail with ILLEGAL_SASL_STATE and the
//! connection stays open: Java clients then stop with a clear exception instead of reconnecting.

use std::sync::Arc;

use kafka_protocol::messages::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};

use crate::api::context::NodeContext;
use crate::api::serve::Reply;
use crate::protocol::error::{ErrorCode, Refusal};

/// Refuses to choose a SASL mechanism, since the listener has none.
pub(in crate::api) async fn handshake(
    _: NodeContext,
    _: Arc<SaslHandshakeRequest>,
) -> Result<Reply<SaslHandshakeResponse>, Refusal> {
    Err(ErrorCode::IllegalSaslState.into())
}

/// Refuses to check credentials, since the listener requires none.
pub(in crate::api) async fn authenticate(
    _: NodeContext,
    _: Arc<SaslAuthenticateRequest>,
) -> Result<Reply<SaslAuthenticateResponse>, Refusal> {
    let message = "SaslAuthenticate request received after successful authentication";
    Err(Refusal::new(ErrorCode::IllegalSaslState, message))
}
