//! SaslHandshake: versions 0-1. SaslAuthenticate: versions 0-2.
//!
//! This broker does not support SASL. As in Kafka, both fail with ILLEGAL_SASL_STATE and the
//! connection stays open: Java clients then stop with a clear exception instead of reconnecting.

use std::sync::Arc;

use kafka_protocol::messages::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};

use super::context::NodeContext;
use super::serve::Reply;
use crate::protocol::error::{ErrorCode, Refusal};

/// Refuses to choose a SASL mechanism, since the listener has none.
pub(super) async fn handshake(
    _: NodeContext,
    _: Arc<SaslHandshakeRequest>,
) -> Result<Reply<SaslHandshakeResponse>, Refusal> {
    Err(ErrorCode::IllegalSaslState.into())
}

/// Refuses to check credentials, since the listener requires none.
pub(super) async fn authenticate(
    _: NodeContext,
    _: Arc<SaslAuthenticateRequest>,
) -> Result<Reply<SaslAuthenticateResponse>, Refusal> {
    let message = "SaslAuthenticate request received after successful authentication";
    Err(Refusal::new(ErrorCode::IllegalSaslState, message))
}
