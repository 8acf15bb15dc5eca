//! Forwards requests from a broker to the active controller, in an Envelope with the principal and
//! the address of the client (KIP-590). `envelope.rs` is the controller's side.

use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::{
    CreatePartitionsRequest, CreateTopicsRequest, DefaultPrincipalData, DeleteTopicsRequest,
    EnvelopeRequest,
};
use kafka_protocol::protocol::{Encodable, Request};

use super::context::{NodeContext, RequestContext, wait_until_applied};
use super::serve::Reply;
use super::text::{invalid_request, to_str_bytes};
use barnabas_base::logging::warn;
use barnabas_client::ControllerChannel;
use barnabas_client::encoding::{decode_response, encode_request};
use barnabas_os::clock;
use barnabas_os::node_denial::NodeDenialLog;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_protocol::tags;
use barnabas_security::principal::Principal;

const LOGGER: &str = "barnabas::api::forward";

/// How long a request waits for an active controller, as in Kafka.
const FORWARDING_TIMEOUT: Duration = Duration::from_secs(60);

/// The usual `request.timeout.ms`. A client waits this long whatever limit its request names.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(30);

/// A controller closes the connection after a request that is too large for it, and a retry would
/// fail in the same way. So the number of attempts is this many bytes divided by the size of the
/// request, within the bounds of `ATTEMPTS`.
const RESENT_BYTES_MAX: usize = 1 << 20;
const ATTEMPTS: RangeInclusive<usize> = 2..=10;
/// The header of an Envelope is not longer than this.
const HEADER_BYTES: usize = 64;

/// The handler of requests to which a broker adds nothing.
pub async fn forward<R: Request>(
    ctx: RequestContext,
    request: Arc<R>,
) -> Result<Reply<R::Response>, Refusal> {
    Ok(ctx.forward(&*request, ctx.version).await?.into())
}

/// A request with a time limit of its own.
pub trait TimedRequest: Request {
    fn timeout_ms(&self) -> i32;
}

macro_rules! timed_requests {
    ($($request:ty),*) => {$(
        impl TimedRequest for $request {
            fn timeout_ms(&self) -> i32 {
                self.timeout_ms
            }
        }
    )*};
}

timed_requests!(
    CreateTopicsRequest,
    DeleteTopicsRequest,
    CreatePartitionsRequest
);

/// Like `forward`, for changes of topics, but gives up after the request's own timeout, or after
/// `CLIENT_TIMEOUT` if that is longer. Kafka ignores the timeout while it has no controller, and
/// executes such a change long after the client has reported a failure.
pub async fn forward_timed<R: TimedRequest>(
    ctx: RequestContext,
    request: Arc<R>,
) -> Result<Reply<R::Response>, Refusal> {
    let own = Duration::from_millis(request.timeout_ms().try_into().unwrap_or(0));
    tokio::select! {
        biased;
        reply = forward(ctx, request) => reply,
        () = clock::sleep(own.max(CLIENT_TIMEOUT)) => Err(ErrorCode::RequestTimedOut.into()),
    }
}

impl RequestContext {
    /// Lets the controller execute a request for the client. With controllers of Barnabas, this
    /// broker has applied the changes when the response is returned.
    pub async fn forward<R: Request>(
        &self,
        request: &R,
        version: i16,
    ) -> Result<R::Response, Refusal> {
        self.forward_on(&self.broker.controller, request, version)
            .await
    }
}

impl NodeContext {
    /// Forwards a request like `RequestContext::forward`, on a given channel to the controller.
    pub async fn forward_on<R: Request>(
        &self,
        channel: &ControllerChannel,
        request: &R,
        version: i16,
    ) -> Result<R::Response, Refusal> {
        let mut bytes = BytesMut::new();
        encode_request(request, version, 0, self.client_id.clone(), &mut bytes)
            .map_err(|error| self.not_forwarded(&error))?;
        let response = self.send_envelope(channel, bytes.freeze()).await?;
        decode_response::<R>(response, version, 0).map_err(|error| self.not_forwarded(&error))
    }

    /// Sends an encoded request to the active controller on behalf of the client, and returns the
    /// encoded response. If the controller reports its committed offset, this first waits until
    /// this node has applied the metadata up to that offset.
    pub async fn send_envelope(
        &self,
        channel: &ControllerChannel,
        request: Bytes,
    ) -> Result<Bytes, Refusal> {
        let host = match self.session.peer.ip().to_canonical() {
            IpAddr::V4(address) => address.octets().to_vec(),
            IpAddr::V6(address) => address.octets().to_vec(),
        };
        let attempts = (RESENT_BYTES_MAX / request.len()).clamp(*ATTEMPTS.start(), *ATTEMPTS.end());
        let envelope = EnvelopeRequest::default()
            .with_request_data(request)
            .with_request_principal(encode_principal(&self.session.principal))
            .with_client_host_address(host.into());
        let response = tokio::select! {
            biased;
            response = channel.call_at_most(&envelope, FORWARDING_TIMEOUT, attempts) => response.ok(),
            () = self.node.shutdown.stopped(), if !self.node.quorum.is_only_voter() => None,
        };
        let response = response.ok_or_else(|| {
            let size = envelope.compute_size(0).unwrap_or(0) + HEADER_BYTES;
            if size > self.node.budgets.limits.one_frame {
                invalid_request("The request is too large to be forwarded to the controller.")
            } else {
                ErrorCode::RequestTimedOut.into()
            }
        })?;
        if response.error_code == ErrorCode::ClusterAuthorizationFailed.code() {
            static DENIAL: LazyLock<NodeDenialLog> = LazyLock::new(NodeDenialLog::default);
            DENIAL.log("the controller", "requests of clients cannot be forwarded");
            return Err(ErrorCode::UnknownServerError.into());
        }
        ErrorCode::check(response.error_code).map_err(|code| self.not_forwarded(&code.name()))?;
        let committed = tags::read_i64(&response.unknown_tagged_fields, tags::COMMITTED_END_OFFSET);
        if let Some(end) = committed {
            // A broker that has lost the quorum applies nothing, and must still be able to stop.
            let applied = wait_until_applied(&self.node.metadata, end);
            self.node.shutdown.until_stopped(applied).await;
        }
        Ok(response.response_data.unwrap_or_default())
    }

    /// Logs why forwarding has failed, and returns the refusal for the client.
    fn not_forwarded(&self, cause: &dyn std::fmt::Display) -> Refusal {
        let listener = &self.session.listener;
        let peer = self.session.peer;
        warn!(%listener, %peer, %cause, "a request cannot be forwarded to the controller");
        ErrorCode::UnknownServerError.into()
    }
}

/// Encodes a principal after the version of its format (DefaultKafkaPrincipalBuilder.serialize).
fn encode_principal(principal: &Principal) -> Option<Bytes> {
    let mut data = DefaultPrincipalData::default()
        .with_name(to_str_bytes(principal.name()))
        .with_token_authenticated(principal.is_token_authenticated());
    data._type = to_str_bytes(principal.kind());
    let mut bytes = BytesMut::new();
    bytes.put_i16(0);
    data.encode(&mut bytes, 0).ok()?;
    Some(bytes.freeze())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_forwarded_principal_shows_a_login_with_a_token() {
        let ann = Principal::user("ann".into());
        assert_eq!(
            encode_principal(&ann).unwrap(),
            b"\0\0\x05User\x04ann\0\0"[..]
        );
        let holder = encode_principal(&ann.authenticated_by_token());
        assert_eq!(holder.unwrap(), b"\0\0\x05User\x04ann\x01\0"[..]);
    }
}
