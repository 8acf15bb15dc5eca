//! Envelope: version 0. The controller executes a request that a broker has forwarded, with the
//! principal and the address of the broker's client (KIP-590).

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::{Buf, Bytes};
use kafka_protocol::messages::{DefaultPrincipalData, EnvelopeRequest, EnvelopeResponse};
use kafka_protocol::protocol::Decodable;

use super::dispatch::call_controller;
use barnabas_api_common::controller::{ControllerContext, RequestOrigin};
use barnabas_api_common::definition::find_api;
use barnabas_api_common::serve::{Reply, response_bytes};
use barnabas_base::logging::warn;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_protocol::header::RequestPrefix;
use barnabas_protocol::tags;
use barnabas_protocol::text::STRING_BYTES_MAX;
use barnabas_security::principal::Principal;
use barnabas_security::session::Session;

const LOGGER: &str = "barnabas::api::envelope";

/// Executes the request in an Envelope with the handler of its API.
pub(crate) async fn open(
    ctx: ControllerContext,
    envelope: Arc<EnvelopeRequest>,
) -> Result<Reply<EnvelopeResponse>, Refusal> {
    ctx.authorize_node()?;
    let principal = envelope
        .request_principal
        .clone()
        .and_then(decode_principal);
    let principal = principal.ok_or(ErrorCode::PrincipalDeserializationFailure)?;
    let host = decode_host(&envelope.client_host_address).ok_or(ErrorCode::InvalidRequest)?;
    let prefix = RequestPrefix::parse(&envelope.request_data);
    let api = prefix.and_then(|prefix| find_api(ctx.node.apis, prefix.api_key));
    if !api
        .ok_or(ErrorCode::UnsupportedVersion)?
        .handlers
        .is_forwarded
    {
        return Err(ErrorCode::InvalidRequest.into());
    }
    let peer = SocketAddr::new(host, 0);
    let session = Arc::new(Session {
        principal,
        peer,
        // The connection belongs to the broker, so its end does not mean that the client has left:
        // the broker would send the request again.
        end: Default::default(),
        ..Session::clone(&ctx.session)
    });
    let was_inactive = Arc::new(AtomicBool::new(false));
    let origin = RequestOrigin::Forwarded {
        was_inactive: was_inactive.clone(),
    };
    let reply = call_controller(
        &ctx.controller,
        &session,
        origin,
        envelope.request_data.clone(),
    );
    let response = response_bytes(reply).await.map_err(|cause| {
        warn!(listener = %session.listener, %peer, cause, "a forwarded request has no response");
        ErrorCode::UnsupportedVersion
    })?;
    if was_inactive.load(Ordering::Relaxed) {
        return Err(ErrorCode::NotController.into());
    }
    let committed = ctx.node.quorum.high_watermark().borrow().to_be_bytes();
    Ok(EnvelopeResponse::default()
        .with_response_data(Some(response))
        .with_unknown_tagged_field(
            tags::COMMITTED_END_OFFSET,
            Bytes::copy_from_slice(&committed),
        )
        .into())
}

fn decode_principal(mut bytes: Bytes) -> Option<Principal> {
    let version = bytes.try_get_i16().ok()?;
    // The limit leaves room for the two strings. Decoding further tagged fields would take many
    // times their size in memory.
    bytes.truncate(3 * STRING_BYTES_MAX);
    let data = DefaultPrincipalData::decode(&mut bytes, version).ok();
    let data = data.filter(|it| it._type.len().max(it.name.len()) <= STRING_BYTES_MAX)?;
    let principal = Principal::new(data._type.to_string(), data.name.to_string());
    Some(if data.token_authenticated {
        principal.authenticated_by_token()
    } else {
        principal
    })
}

fn decode_host(bytes: &[u8]) -> Option<IpAddr> {
    let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from))
        .ok()
}
