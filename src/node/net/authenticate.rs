//! The SASL login of a connection, and its repetition before the session ends (KIP-368). No other
//! request reaches a handler meanwhile. The order and the responses are those of Kafka's
//! `SaslServerAuthenticator`.
//!
//! | state | expected | anything else |
//! |---|---|---|
//! | new connection | ApiVersions, at most once with success; SaslHandshake | closes the connection |
//! | after SaslHandshake v0 | the mechanism's messages, without headers | is such a message |
//! | after SaslHandshake v1 | SaslAuthenticate | gets ILLEGAL_SASL_STATE, and closes |
//!
//! The path of a login:
//!
//! 1. `net/handshake.rs` performs TLS.
//! 2. `net/authenticate.rs` passes SASL messages to `authentication/sasl`, which finds SCRAM users
//!    through `server/credentials.rs`.
//! 3. The connection gets a session with the principal. Until then, only ApiVersions reaches a
//!    handler.
//!
//! A *renewal* is a re-authentication on a connection that has logged in before.

use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::{Duration, Instant};

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::{
    ApiVersionsRequest, SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest,
    SaslHandshakeResponse,
};
use kafka_protocol::protocol::{Encodable, HeaderVersion, Request, StrBytes};

use super::activity::RefusedClient;
use super::failed_login::{FailedLogin, Stage};
use super::receive::{self, Socket};
use super::{EncodedReply, Service};
use barnabas_authentication::sasl::credentials::StoredCredentials;
use barnabas_authentication::sasl::listener::{EnabledMechanism, ListenerSasl};
use barnabas_authentication::sasl::step::{Identity, Rejection, Step};
use barnabas_base::logging::debug;
use barnabas_os::clock;
use barnabas_os::log_limit::LogLimit;
use barnabas_protocol::chunk::{Chunk, Chunks};
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_protocol::header::{self, RequestPrefix};
use barnabas_protocol::request;
use barnabas_security::principal::Principal;
use barnabas_security::session::Session;

const LOGGER: &str = "barnabas::net::authenticate";

/// The time that a client has for a login. Kafka limits it by `connections.max.idle.ms` only.
pub(super) const LOGIN_TIMEOUT: Duration = Duration::from_secs(30);

/// The least time between the beginnings of two re-authentications, as in Kafka.
const RENEWAL_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// The time between a refusal and the end of its connection. kafka-python discards a response that
/// it reads together with the end, and then reports a lost connection instead of the failed login.
const CLOSE_DELAY: Duration = Duration::from_millis(100);

/// The largest unexpected request during a login that is decoded to build an error response. That
/// response can be many times larger than the request.
const REFUSED_REQUEST_BYTES_MAX: usize = 4 << 10;

/// What a listener with SASL needs for logins.
pub struct Authentication {
    pub sasl: Arc<ListenerSasl>,
    pub stored: Arc<dyn StoredCredentials>,
}

/// A session that ends unless its client logs in again.
pub(super) struct LimitedSession {
    mechanism: &'static str,
    end: Instant,
    last_renewal: Option<Instant>,
}

/// What a request means to a [`LimitedSession`].
#[derive(PartialEq, Eq)]
pub(super) enum Admission {
    Execute,
    Reauthenticate,
    Expired,
}

impl LimitedSession {
    /// Decides what to do with the next request. A SaslHandshake begins a re-authentication, even
    /// after the session has expired.
    pub(super) fn admit(&self, frame: &[u8]) -> Admission {
        let now = clock::now();
        let may_renew = |last: Instant| now >= last + RENEWAL_INTERVAL_MIN;
        if frame.starts_with(&SaslHandshakeRequest::KEY.to_be_bytes())
            && self.last_renewal.is_none_or(may_renew)
        {
            Admission::Reauthenticate
        } else if now > self.end {
            Admission::Expired
        } else {
            Admission::Execute
        }
    }
}

/// The first frame of a re-authentication, and the session that it continues.
pub(super) struct Renewal {
    pub(super) handshake: Bytes,
    pub(super) previous: Box<LimitedSession>,
}

/// The result of a successful login. `limit` is set if the session expires.
pub(super) struct LoggedIn {
    pub(super) principal: Principal,
    pub(super) limit: Option<Box<LimitedSession>>,
}

pub(super) enum LoginFailure {
    /// The client closed the connection, or the socket failed.
    Disconnected(Option<io::Error>),
    /// The refusal is logged, and the client has its response.
    Refused,
}

impl From<io::Error> for LoginFailure {
    fn from(error: io::Error) -> Self {
        Self::Disconnected(Some(error))
    }
}

/// One login on one connection.
pub(super) struct Login<'a> {
    pub(super) socket: Socket<'a>,
    pub(super) service: &'a dyn Service,
    pub(super) authentication: &'a Authentication,
    pub(super) session: &'a Arc<Session>,
    pub(super) log_limit: &'a LogLimit,
    /// The counter of failed logins, or that of failed renewals.
    pub(super) failures: &'a AtomicU64,
    /// The mechanism that the client has chosen so far.
    pub(super) mechanism: Option<&'static str>,
    /// Whether a failure of this login has been reported, which happens at most once.
    pub(super) is_logged: bool,
}

/// The header of the SaslAuthenticate request that carried a SASL message, which its response
/// needs. `None` after SaslHandshake v0, whose messages have no headers.
type Framing = Option<RequestPrefix>;

impl<'a> Login<'a> {
    /// Performs the login, or the re-authentication `renewal`, within `LOGIN_TIMEOUT`.
    pub(super) async fn run(mut self, renewal: Option<Renewal>) -> Result<LoggedIn, LoginFailure> {
        tokio::select! {
            biased;
            () = clock::sleep(LOGIN_TIMEOUT) => {}
            result = self.log_in(renewal) => return result,
        }
        let seconds = LOGIN_TIMEOUT.as_secs();
        Err(self.close(format!(
            "the client has not logged in within {seconds} seconds"
        )))
    }

    async fn log_in(&mut self, renewal: Option<Renewal>) -> Result<LoggedIn, LoginFailure> {
        let began = clock::now();
        let (handshake, previous) = match renewal {
            Some(renewal) => (renewal.handshake, Some(renewal.previous.mechanism)),
            None => (self.read_handshake().await?, None),
        };
        let (enabled, has_headers) = self.choose_mechanism(handshake).await?;
        if let Some(previous) = previous.filter(|name| *name != enabled.name()) {
            // Kafka confirms the mechanism, and closes the connection at the next request.
            self.read_frame().await?;
            let cause = format!("a session that began with {previous} cannot change its mechanism");
            return Err(self.close(cause));
        }
        let exchanged = self.exchange(enabled, has_headers, previous.is_some());
        let Accepted {
            framing,
            last_message,
            identity,
        } = exchanged.await?;
        let lifetime_ms = enabled.session_lifetime_ms(&identity);
        let lifetime = lifetime_ms.map(|ms| Duration::from_millis(ms.unsigned_abs()));
        let end = lifetime.and_then(|lifetime| clock::now().checked_add(lifetime));
        let response = message_frame(framing, last_message, lifetime_ms.unwrap_or(0));
        self.socket.write(response).await?;
        let listener = &self.session.listener;
        let peer = self.session.peer;
        let mechanism = enabled.name();
        let user = identity.principal.name();
        debug!(%listener, %peer, mechanism, user, lifetime_ms, "authenticated");
        Ok(LoggedIn {
            principal: identity.principal,
            limit: end.map(|end| {
                Box::new(LimitedSession {
                    mechanism,
                    end,
                    last_renewal: previous.map(|_| began),
                })
            }),
        })
    }

    /// Answers ApiVersions, and returns the frame of SaslHandshake.
    async fn read_handshake(&mut self) -> Result<Bytes, LoginFailure> {
        let mut has_versions = false;
        loop {
            let frame = self.read_frame().await?;
            match RequestPrefix::parse(&frame).map(|prefix| prefix.api_key) {
                Some(SaslHandshakeRequest::KEY) => return Ok(frame),
                Some(ApiVersionsRequest::KEY) if !has_versions => {}
                // The frame may be a password, so nothing of it is logged.
                Some(_) | None => {
                    return Err(self.close(
                        "the client sent a request before SaslHandshake; this listener needs \
                         security.protocol=SASL_PLAINTEXT or SASL_SSL",
                    ));
                }
            }
            let Ok(EncodedReply::Now(response)) = self.service.call(self.session, frame).await
            else {
                return Err(self.close("the ApiVersions request cannot be decoded"));
            };
            // The error code follows the size and the correlation id in every version.
            has_versions =
                matches!(&response[..], [Chunk::Bytes(it)] if it.get(8..10) == Some(&[0, 0]));
            self.socket.write(response).await?;
        }
    }

    /// Answers SaslHandshake. Returns the mechanism, and whether its messages are requests.
    async fn choose_mechanism(
        &mut self,
        frame: Bytes,
    ) -> Result<(&'a EnabledMechanism, bool), LoginFailure> {
        let Some((prefix, request)) = decode::<SaslHandshakeRequest>(frame) else {
            return Err(self.close("the SaslHandshake request cannot be decoded"));
        };
        let sasl = &*self.authentication.sasl;
        let names = sasl.mechanism_names().map(StrBytes::from_static_str);
        let response = SaslHandshakeResponse::default().with_mechanisms(names.collect());
        let Some(enabled) = sasl.mechanism(&request.mechanism) else {
            let name = request.mechanism.as_str();
            let cause = format!("the mechanism {name:.40} is not in sasl.enabled.mechanisms");
            let response = response.with_error_code(ErrorCode::UnsupportedSaslMechanism.code());
            let response = response_frame(prefix, &response);
            return Err(self.refuse(&Rejection::because(cause), response).await);
        };
        self.mechanism = Some(enabled.name());
        self.socket.write(response_frame(prefix, &response)).await?;
        Ok((enabled, prefix.api_version >= 1))
    }

    /// Exchanges the mechanism's messages, except for the last one of the server, which it returns.
    async fn exchange(
        &mut self,
        enabled: &'a EnabledMechanism,
        has_headers: bool,
        is_renewal: bool,
    ) -> Result<Accepted, LoginFailure> {
        let mut exchange = enabled.begin(&*self.authentication.stored);
        let (framing, rejection) = loop {
            let (framing, message) = self.read_message(has_headers).await?;
            match exchange.step(&message).await {
                Step::Challenge(challenge) => {
                    self.socket
                        .write(message_frame(framing, challenge, 0))
                        .await?;
                }
                Step::Accepted(_, new) if is_renewal && new.principal != self.session.principal => {
                    break (framing, change_of_principal(&self.session.principal, &new));
                }
                Step::Accepted(last_message, identity) => {
                    return Ok(Accepted {
                        framing,
                        last_message,
                        identity,
                    });
                }
                Step::Rejected(rejection) => break (framing, rejection),
                Step::RejectedAfterChallenge(challenge, rejection) => {
                    // The client may leave without an answer.
                    self.log(&rejection);
                    drop(message);
                    self.socket
                        .write(message_frame(framing, challenge, 0))
                        .await?;
                    break (self.read_message(has_headers).await?.0, rejection);
                }
            }
        };
        let message = rejection.message.clone().unwrap_or_else(|| {
            let again = if is_renewal { "re-" } else { "" };
            let name = enabled.name();
            format!(
                "Authentication failed during {again}authentication due to invalid credentials \
                 with SASL mechanism {name}"
            )
        });
        let response = SaslAuthenticateResponse::default()
            .with_error_code(ErrorCode::SaslAuthenticationFailed.code())
            .with_error_message(Some(StrBytes::from_string(message)));
        let response = framing.map(|prefix| response_frame(prefix, &response));
        Err(self.refuse(&rejection, response.unwrap_or_default()).await)
    }

    /// Reads the client's next SASL message: from a SaslAuthenticate request if `has_headers`, and
    /// otherwise as a bare frame.
    async fn read_message(&mut self, has_headers: bool) -> Result<(Framing, Bytes), LoginFailure> {
        let frame = self.read_frame().await?;
        if !has_headers {
            return Ok((None, frame));
        }
        if let Some((prefix, request)) = decode::<SaslAuthenticateRequest>(frame.clone()) {
            return Ok((Some(prefix), request.auth_bytes));
        }
        let refusal = Refusal::new(
            ErrorCode::IllegalSaslState,
            "Unexpected Kafka request during SASL authentication.",
        );
        let small = Some(frame).filter(|frame| frame.len() <= REFUSED_REQUEST_BYTES_MAX);
        let response = small.and_then(|frame| self.service.refuse(frame, &refusal));
        let cause = "the client sent something else than SaslAuthenticate during its login";
        let rejection = Rejection::because(cause);
        Err(self.refuse(&rejection, response.unwrap_or_default()).await)
    }

    /// Reads a frame of the login. It does not count against the memory budget of requests, which
    /// clients that have not logged in must not be able to use up.
    async fn read_frame(&mut self) -> Result<Bytes, LoginFailure> {
        let limit = self.authentication.sasl.frame_limit;
        match self.socket.read_frame(limit).await? {
            Ok(frame) => frame.ok_or(LoginFailure::Disconnected(None)),
            Err(bad) => Err(self.close(receive::describe_bad_frame(
                bad,
                "sasl.server.max.receive.size",
            ))),
        }
    }

    /// Sends the last response after `connection.failed.authentication.delay.ms`.
    async fn refuse(&mut self, rejection: &Rejection, response: Chunks) -> LoginFailure {
        self.log(rejection);
        self.socket.release_buffer();
        clock::sleep(self.authentication.sasl.failure_delay).await;
        if let Err(error) = self.socket.write(response).await {
            return error.into();
        }
        clock::sleep(CLOSE_DELAY).await;
        LoginFailure::Refused
    }

    /// Ends the login without a response.
    fn close(&mut self, cause: impl Into<String>) -> LoginFailure {
        self.log(&Rejection::because(cause.into()));
        LoginFailure::Refused
    }

    /// Counts, records and logs the first failure of this login, and ignores later ones.
    fn log(&mut self, rejection: &Rejection) {
        if !std::mem::replace(&mut self.is_logged, true) {
            let failed = failed_login(self.session, self.mechanism, rejection);
            failed.report(Some(self.failures), self.service.activity(), self.log_limit);
        }
    }
}

/// Logs that the session of a client has ended before its latest request.
pub(super) fn log_expiry(
    service: &dyn Service,
    session: &Session,
    limit: &LogLimit,
    ended: &LimitedSession,
) {
    let rejection = Rejection::because("the session has expired, and was not renewed");
    let rejection = rejection.of_user(session.principal.name());
    // As in Kafka, this is not counted: the client has presented nothing wrong.
    failed_login(session, Some(ended.mechanism), &rejection).report(
        None,
        service.activity(),
        limit,
    );
}

fn failed_login<'a>(
    session: &'a Session,
    mechanism: Option<&'static str>,
    rejection: &'a Rejection,
) -> FailedLogin<'a> {
    FailedLogin {
        listener: &session.listener,
        service: None,
        peer: session.peer,
        client: RefusedClient::of(session),
        stage: Stage::Sasl(mechanism),
        rejection,
    }
}

/// The rejection of a re-authentication as another user.
fn change_of_principal(old: &Principal, new: &Identity) -> Rejection {
    let [before, after] =
        [old, &new.principal].map(|it| format!("{}.{:.1000}", it.kind(), it.name()));
    let message =
        format!("Cannot change principals during re-authentication from {before}: {after}");
    Rejection::with_open_cause(message).of_user(new.principal.name())
}

/// A login that has succeeded, and whose last message the server has yet to send.
struct Accepted {
    framing: Framing,
    last_message: Vec<u8>,
    identity: Identity,
}

/// Returns `None` unless the frame is a valid request of this type.
fn decode<R: Request>(mut frame: Bytes) -> Option<(RequestPrefix, R)> {
    let prefix = RequestPrefix::parse(&frame)?;
    let version = prefix.api_version;
    if prefix.api_key != R::KEY || !(R::VERSIONS.min..=R::VERSIONS.max).contains(&version) {
        return None;
    }
    header::strip_request_header(&mut frame, R::header_version(version) >= 2).ok()?;
    Some((prefix, request::decode(&frame, version).ok()?))
}

/// The frame with a message of the mechanism.
fn message_frame(framing: Framing, message: Vec<u8>, session_lifetime_ms: i64) -> Chunks {
    let Some(prefix) = framing else {
        return with_size(&message);
    };
    let response = SaslAuthenticateResponse::default()
        .with_auth_bytes(message.into())
        .with_session_lifetime_ms(session_lifetime_ms);
    response_frame(prefix, &response)
}

fn response_frame<T: Encodable + HeaderVersion>(request: RequestPrefix, response: &T) -> Chunks {
    let mut bytes = BytesMut::new();
    let version = request.api_version;
    let is_flexible = T::header_version(version) >= 1;
    header::put_response_header(&mut bytes, request.correlation_id, is_flexible);
    let encoded = response.encode(&mut bytes, version);
    encoded.map(|()| with_size(&bytes)).unwrap_or_default()
}

/// Makes a frame of `bytes` by prefixing their length.
fn with_size(bytes: &[u8]) -> Chunks {
    let mut frame = BytesMut::new();
    frame.put_u32(
        bytes
            .len()
            .try_into()
            .expect("the messages of a login are short"),
    );
    frame.put_slice(bytes);
    vec![Chunk::Bytes(frame.freeze())]
}

#[cfg(test)]
#[path = "authenticate_test.rs"]
mod tests;
