//! SaslHandshake: versions 0-1. SaslAuthenticate: versions 0-2.
//!
//! `net/authenticate.rs` answers these during a login. They get here on a listener without SASL, or
//! after the login. As in Kafka, both then fail with ILLEGAL_SASL_STATE and the connection stays
//! open: Java clients stop with a clear exception instead of reconnecting.

use std::sync::Arc;

use kafka_protocol::messages::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};

use barnabas_api_common::context::NodeContext;
use barnabas_api_common::serve::Reply;
use barnabas_protocol::error::{ErrorCode, Refusal};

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
