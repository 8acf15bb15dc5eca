//! One connection to one broker, with one request at a time.

use std::collections::HashMap;
use std::fmt::Debug;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use futures_util::future::BoxFuture;
use kafka_protocol::messages::{
    ApiVersionsRequest, ApiVersionsResponse, SaslAuthenticateRequest, SaslHandshakeRequest,
};
use kafka_protocol::protocol::{Request, StrBytes, VersionRange};
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio_rustls::TlsConnector;

use super::call::{AnyCall, Call, Callable};
use super::error::{ClientError, SecurityMismatch};
use super::relay::RelayedStream;
use super::security::{Renewal, Security};
use super::versions::UpToKafka41;
use barnabas_authentication::sasl::login::{Login, LoginError};
use barnabas_base::Uuid;
use barnabas_os::{clock, net};
use barnabas_protocol::error::ErrorCode;
use barnabas_protocol::frame::SIZE_LEN;
use barnabas_protocol::private_apis::is_private;
use barnabas_protocol::process_check::{ProcessCheck, Route};
use barnabas_protocol::tags;

/// Maximum size of a response in bytes. A broker sends more than `fetch.max.bytes` only if the
/// first batch is larger.
const RESPONSE_BYTES_MAX: usize = 1 << 30;

/// The most bytes to allocate for a response before it has arrived. With default options, the Fetch
/// responses to a follower fit, so they are never copied to a larger buffer.
const RESERVED_BYTES: usize = 16 << 20;
/// The size of the read buffer of a plaintext socket. The usual Fetch response to a follower that
/// is caught up fits. Copying it is cheaper than a second read.
const READ_BUFFER_BYTES: usize = 32 << 10;
/// The initial capacity of the buffer of a request. The Fetch request of a follower with a dozen
/// changed partitions fits, so its buffer does not grow.
const USUAL_REQUEST_BYTES: usize = 512;

/// The versions of ApiVersions to try, the newest first. A broker answers an unknown version with
/// version 0 (KIP-511).
const VERSIONS_OF_API_VERSIONS: [i16; 2] = [4, 0];

/// A socket, with or without TLS.
trait Stream: AsyncRead + AsyncWrite + Debug + Send + Sync + Unpin {}

impl<T: AsyncRead + AsyncWrite + Debug + Send + Sync + Unpin> Stream for T {}

/// A connection whose broker has listed its API versions.
#[derive(Debug)]
pub struct Connection {
    stream: Box<dyn Stream>,
    address: String,
    /// The local and the peer address of the socket; boxed, since many futures hold a connection.
    ends: Box<[SocketAddr; 2]>,
    client_id: StrBytes,
    /// The correlation id of the last request that was written. The first request has 1.
    correlation_id: i32,
    timeout: Duration,
    /// The versions that the broker supports, by API key.
    versions: HashMap<i16, VersionRange>,
    api_versions: ApiVersionsResponse,
    /// When and how to reauthenticate (KIP-368); `None` without a SASL session that expires.
    renewal: Option<Box<Renewal>>,
}

impl Connection {
    /// Connects to `host:port`, asks the broker for its API versions, and logs in if there are
    /// credentials. `timeout_after` limits the connection attempt and each later request.
    ///
    /// The future is boxed, or each crate that connects would compile TLS and all logins again.
    pub fn open<'a>(
        address: (&'a str, u16),
        security: &'a Security,
        client_id: &'a str,
        timeout_after: Duration,
    ) -> BoxFuture<'a, Result<Self, ClientError>> {
        Box::pin(Self::establish(address, security, client_id, timeout_after))
    }

    /// Opens a connection and runs `check_process` on it without authenticating. A SASL listener
    /// answers only one ApiVersions request before authentication, so the check must be the first
    /// request of a new connection.
    pub async fn check_process_at(
        address: (&str, u16),
        security: &Security,
        client_id: &str,
        timeout_after: Duration,
        incarnation_id: Uuid,
    ) -> Result<Option<Route>, ClientError> {
        let opened = Box::pin(Self::without_versions(
            address,
            security,
            client_id,
            timeout_after,
        ));
        opened.await?.check_process(incarnation_id).await
    }

    async fn establish(
        address: (&str, u16),
        security: &Security,
        client_id: &str,
        timeout_after: Duration,
    ) -> Result<Self, ClientError> {
        let mut connection =
            Self::without_versions(address, security, client_id, timeout_after).await?;
        match connection.negotiate_versions().await {
            Err(ClientError::Disconnected { address, source }) if security.tls.is_none() => {
                let source = explain_end(source, "the listener may require TLS");
                return Err(ClientError::Disconnected { address, source });
            }
            negotiated => negotiated?,
        }
        if let Some(login) = &security.login {
            connection.log_in(login.clone()).await?;
        }
        Ok(connection)
    }

    /// Opens the socket, with TLS if configured, but sends no request.
    async fn without_versions(
        (host, port): (&str, u16),
        security: &Security,
        client_id: &str,
        timeout_after: Duration,
    ) -> Result<Self, ClientError> {
        let address = format!("{host}:{port}");
        let connected = clock::timeout(timeout_after, connect(host, port, security)).await;
        let (stream, ends) = match connected {
            Ok(Ok(connected)) => connected,
            Ok(Err(source)) if is_tls_error(&source) => {
                return Err(ClientError::TlsFailed { address, source });
            }
            Ok(Err(source)) => return Err(ClientError::NotConnected { address, source }),
            Err(_) => return Err(ClientError::TimedOut { address }),
        };
        Ok(Self {
            stream,
            address,
            ends,
            client_id: StrBytes::from_string(client_id.to_owned()),
            correlation_id: 0,
            timeout: timeout_after,
            versions: HashMap::new(),
            api_versions: ApiVersionsResponse::default(),
            renewal: None,
        })
    }

    /// Changes the limit for each later request, for those that wait long, such as JoinGroup.
    pub fn set_timeout(&mut self, timeout: Duration) {
        self.timeout = timeout;
    }

    /// What the broker has answered to ApiVersions.
    pub fn api_versions(&self) -> &ApiVersionsResponse {
        &self.api_versions
    }

    /// The finalized levels of features that the node had when the connection was opened.
    pub fn finalized_levels(&self) -> impl Iterator<Item = (&str, i16)> {
        let features = self.api_versions.finalized_features.iter();
        features.map(|it| (it.name.as_str(), it.max_version_level))
    }

    /// The newest version of `R` that both sides support.
    pub fn version_of<R: Request>(&self) -> Option<i16> {
        self.common_version(R::KEY, R::VERSIONS)
    }

    /// The newest version of an API that is both in `own` and in the range of the broker.
    pub(crate) fn common_version(&self, api_key: i16, own: VersionRange) -> Option<i16> {
        let broker = self.versions.get(&api_key)?;
        let newest = broker.max.min(own.max);
        (newest >= broker.min.max(own.min)).then_some(newest)
    }

    /// The newest version of a request that both sides support.
    pub(crate) fn version_for(&self, call: &dyn AnyCall) -> Result<i16, ClientError> {
        let version = self.common_version(call.api_key(), call.versions());
        // The APIs that only Barnabas has are sent in version 0 if the broker does not list them.
        let version = version.or_else(|| is_private(call.api_key()).then_some(0));
        version.ok_or_else(|| self.unsupported(call.api_key()))
    }

    /// Sends a request in the newest common version and waits for its response.
    pub async fn call<R: Callable>(&mut self, request: &R) -> Result<R::Response, ClientError> {
        self.call_up_to(request, i16::MAX).await
    }

    /// Like [`Self::call`], but with a version of at most `newest`.
    pub async fn call_up_to<R: Callable>(
        &mut self,
        request: &R,
        newest: i16,
    ) -> Result<R::Response, ClientError> {
        let mut call = Call::new(request);
        let version = self.version_for(&call)?.min(newest);
        self.exchange(&mut call, version).await?;
        Ok(call.into_response())
    }

    /// Like [`Self::call`], in a version that the broker need not have listed.
    pub async fn call_in_version<R: Callable>(
        &mut self,
        request: &R,
        version: i16,
    ) -> Result<R::Response, ClientError> {
        let mut call = Call::new(request);
        self.exchange(&mut call, version).await?;
        Ok(call.into_response())
    }

    /// Sends the request of `call` in `version`, and stores the response in `call`.
    pub(crate) async fn exchange(
        &mut self,
        call: &mut dyn AnyCall,
        version: i16,
    ) -> Result<(), ClientError> {
        self.send(call, version).await?;
        let body = self.receive().await?;
        self.decode(call, body, version)
    }

    /// Sends several requests, in a version of at most `newest`, before it waits for the first
    /// response. Each response is appended to `responses` as it arrives, so the earlier ones
    /// survive an error. Pass `None` for Produce with acks=0, which has no responses.
    pub async fn call_pipelined<R: Callable>(
        &mut self,
        requests: &[R],
        newest: i16,
        responses: Option<&mut Vec<R::Response>>,
    ) -> Result<(), ClientError> {
        let Some((first, rest)) = requests.split_first() else {
            return Ok(());
        };
        let version = self.version_for(&Call::new(first))?.min(newest);
        self.send(&Call::new(first), version).await?;
        let mut correlation_id = self.correlation_id;
        for request in rest {
            self.write_request(&Call::new(request), version).await?;
        }
        let Some(responses) = responses else {
            return Ok(());
        };
        for request in requests {
            let mut call = Call::new(request);
            let body = self.receive().await?;
            let decoded = call.decode(body, version, correlation_id);
            decoded.map_err(|error| self.malformed(&error.to_string()))?;
            responses.push(call.into_response());
            correlation_id = correlation_id.wrapping_add(1);
        }
        Ok(())
    }

    /// The addresses of this end of the connection and of the other end.
    pub fn ends(&self) -> [SocketAddr; 2] {
        *self.ends
    }

    /// Asks, in a tagged field of ApiVersions, whether the peer is the process with this
    /// incarnation id. Returns `None` if the response lacks that field, as one from Apache Kafka
    /// does.
    pub async fn check_process(
        &mut self,
        incarnation_id: Uuid,
    ) -> Result<Option<Route>, ClientError> {
        let [client, server] = self.ends();
        let check = ProcessCheck {
            incarnation_id,
            client,
            server,
        };
        let request =
            api_versions_request().with_unknown_tagged_field(tags::PROCESS_CHECK, check.encode());
        let version = self.version_of::<UpToKafka41<ApiVersionsRequest>>();
        let response =
            self.call_in_version(&request, version.unwrap_or(VERSIONS_OF_API_VERSIONS[0]));
        let fields = response.await?.unknown_tagged_fields;
        Ok(fields
            .get(&tags::PROCESS_CHECK)
            .and_then(|it| Route::decode(it)))
    }

    /// Waits until an idle connection ends. Returns whether the other end has closed its socket, as
    /// opposed to a reset, a timeout or a byte that no request has asked for.
    pub async fn closed(&mut self) -> bool {
        match self.stream.read(&mut [0]).await {
            Ok(bytes) => bytes == 0,
            // A process that is killed closes its socket without the `close_notify` of TLS.
            Err(error) => error.kind() == io::ErrorKind::UnexpectedEof,
        }
    }

    /// Whether the other side has closed an idle connection.
    pub fn is_closed(&mut self) -> bool {
        futures_util::FutureExt::now_or_never(self.closed()).is_some()
    }

    /// Returns an idle connection, unless the other side has closed it.
    pub fn into_open(mut self) -> Option<Self> {
        (!self.is_closed()).then_some(self)
    }

    /// Sends ApiVersions, and stores the versions that the broker supports.
    async fn negotiate_versions(&mut self) -> Result<(), ClientError> {
        let request = api_versions_request();
        for version in VERSIONS_OF_API_VERSIONS {
            let mut call = Call::new(&request);
            self.write_request(&call, version).await?;
            let body = self.receive().await?;
            // In every version, the error code follows the 4 bytes of the correlation id. 35 is
            // UNSUPPORTED_VERSION.
            let is_unsupported = body.get(4..6) == Some(&[0, 35]);
            if is_unsupported && version > 0 {
                continue;
            }
            self.decode(&mut call, body, version)?;
            self.api_versions = call.into_response();
            break;
        }
        let listed = self.api_versions.api_keys.iter();
        self.versions = listed
            .map(|api| {
                let range = VersionRange {
                    min: api.min_version,
                    max: api.max_version,
                };
                (api.api_key, range)
            })
            .collect();
        Ok(())
    }

    /// Authenticates with SASL. Any request may have to reauthenticate first, so this future is
    /// boxed like that of `open`.
    fn log_in(&mut self, login: Arc<Login>) -> BoxFuture<'_, Result<(), ClientError>> {
        Box::pin(self.exchange_sasl_messages(login))
    }

    async fn exchange_sasl_messages(&mut self, login: Arc<Login>) -> Result<(), ClientError> {
        let failed = |this: &Self, code, message| ClientError::LoginFailed {
            address: this.address.clone(),
            code,
            message,
        };
        let own_failure = |this: &Self, error: LoginError| {
            failed(this, ErrorCode::SaslAuthenticationFailed, error.to_string())
        };
        let begun = login.begin().await;
        let (mut exchange, mut message) = begun.map_err(|error| own_failure(self, error))?;
        let name = login.mechanism_name();
        let handshake =
            SaslHandshakeRequest::default().with_mechanism(StrBytes::from_static_str(name));
        let response = self.call_during_login(&handshake).await?;
        if let Err(code) = ErrorCode::check(response.error_code) {
            let enabled: Vec<&str> = response.mechanisms.iter().map(StrBytes::as_str).collect();
            let enabled = enabled.join(", ");
            // These are the words of Kafka's clients.
            let message = if code == ErrorCode::UnsupportedSaslMechanism {
                format!(
                    "Client SASL mechanism '{name}' not enabled in the server, enabled mechanisms \
                     are [{enabled}]"
                )
            } else {
                format!(
                    "Unexpected handshake request with client mechanism {name}, enabled mechanisms \
                     are [{enabled}]"
                )
            };
            return Err(failed(self, code, message));
        }
        loop {
            let sent = clock::now();
            let request = SaslAuthenticateRequest::default().with_auth_bytes(message.into());
            let response = self.call_during_login(&request).await?;
            if let Err(code) = ErrorCode::check(response.error_code) {
                let message = response.error_message.unwrap_or_default();
                return Err(failed(self, code, message.to_string()));
            }
            let next = exchange.step(&response.auth_bytes);
            let Some(next) = next.map_err(|error| own_failure(self, error))? else {
                self.renewal = Renewal::of(login.clone(), sent, response.session_lifetime_ms);
                return Ok(());
            };
            message = next;
        }
    }

    /// Like `call`, but does not check whether reauthentication is due.
    async fn call_during_login<R: Callable>(
        &mut self,
        request: &R,
    ) -> Result<R::Response, ClientError> {
        let mut call = Call::new(request);
        let version = self.version_for(&call)?;
        self.write_request(&call, version).await?;
        let body = self.receive().await?;
        self.decode(&mut call, body, version)?;
        Ok(call.into_response())
    }

    /// Writes a request, after reauthenticating if the SASL session is about to expire. No response
    /// is outstanding at this point.
    async fn send(&mut self, call: &dyn AnyCall, version: i16) -> Result<(), ClientError> {
        if let Some(renewal) = self.renewal.take_if(|it| it.due <= clock::now()) {
            // A failure is reported as a lost connection, so that the caller opens a new one. There
            // the authentication either succeeds or reports the real cause.
            let renewed = self.log_in(renewal.login).await;
            renewed.map_err(|error| self.disconnected(io::Error::other(error)))?;
        }
        self.write_request(call, version).await
    }

    async fn write_request(&mut self, call: &dyn AnyCall, version: i16) -> Result<(), ClientError> {
        self.correlation_id = self.correlation_id.wrapping_add(1);
        let mut frame = BytesMut::with_capacity(USUAL_REQUEST_BYTES);
        // A placeholder for the size, which is filled in below.
        frame.put_i32(0);
        let client_id = self.client_id.clone();
        let encoded = call.encode(version, self.correlation_id, client_id, &mut frame);
        // Requests are built for the versions of Kafka 3.0 and later. An older broker may only know
        // versions that lack one of their fields. Nothing has been sent then, so the caller can try
        // the older form of the request.
        encoded.map_err(|_| self.unsupported(call.api_key()))?;
        let size = i32::try_from(frame.len() - SIZE_LEN)
            .map_err(|_| self.disconnected(io::ErrorKind::InvalidInput.into()))?;
        frame[..SIZE_LEN].copy_from_slice(&size.to_be_bytes());
        let write = async {
            self.stream.write_all(&frame).await?;
            // A TLS connection may keep the end of the request in memory.
            self.stream.flush().await
        };
        let written = clock::timeout(self.timeout, write).await;
        written
            .map_err(|_| self.timed_out())?
            .map_err(|source| self.disconnected(source))
    }

    /// Returns the next response with its header.
    async fn receive(&mut self) -> Result<Bytes, ClientError> {
        let body = clock::timeout(self.timeout, read_frame(&mut *self.stream)).await;
        body.map_err(|_| self.timed_out())?
            .map_err(|source| self.disconnected(source))
    }

    fn decode(&self, call: &mut dyn AnyCall, body: Bytes, version: i16) -> Result<(), ClientError> {
        call.decode(body, version, self.correlation_id)
            .map_err(|error| self.malformed(&error.to_string()))
    }

    fn unsupported(&self, api_key: i16) -> ClientError {
        ClientError::UnsupportedApi {
            address: self.address.clone(),
            api_key,
        }
    }

    fn malformed(&self, reason: &str) -> ClientError {
        ClientError::Malformed {
            address: self.address.clone(),
            reason: reason.to_owned(),
        }
    }

    fn timed_out(&self) -> ClientError {
        ClientError::TimedOut {
            address: self.address.clone(),
        }
    }

    fn disconnected(&self, source: io::Error) -> ClientError {
        let address = self.address.clone();
        // A SASL listener serves the first request, ApiVersions, without authentication. A
        // connection that ends at the second request therefore suggests that SASL is required.
        let source = match self.correlation_id {
            2 => explain_end(source, "the listener may require a login with SASL"),
            _ => source,
        };
        // With TLS 1.3, a broker rejects the certificate of a client after the handshake.
        if is_tls_error(&source) {
            ClientError::TlsFailed { address, source }
        } else {
            ClientError::Disconnected { address, source }
        }
    }
}

/// An ApiVersions request with the name and version of this program.
pub fn api_versions_request() -> ApiVersionsRequest {
    ApiVersionsRequest::default()
        .with_client_software_name(StrBytes::from_static_str("barnabas"))
        .with_client_software_version(StrBytes::from_static_str(env!("CARGO_PKG_VERSION")))
}

/// Opens the stream that `security` selects: a relay, plaintext or TLS. Also returns the local and
/// the peer address, which are `0.0.0.0:0` for a relay.
async fn connect(
    host: &str,
    port: u16,
    security: &Security,
) -> io::Result<(Box<dyn Stream>, Box<[SocketAddr; 2]>)> {
    if let Some(relay) = &security.relay {
        let stream = RelayedStream::new(relay.clone(), host, port);
        return Ok((Box::new(stream), Box::new([([0; 4], 0).into(); 2])));
    }
    let stream = net::connect(host, port).await?;
    if let Some(limit) = security.silence_max {
        stream.end_after_silence(limit)?;
    }
    let ends = Box::new([stream.local_addr()?, stream.peer_addr()?]);
    let Some(config) = &security.tls else {
        // With a buffer, one read returns both the size and the body of a small response.
        return Ok((
            Box::new(BufReader::with_capacity(READ_BUFFER_BYTES, stream)),
            ends,
        ));
    };
    let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
    let secured = TlsConnector::from(config.clone()).connect(name, stream);
    let hint = "the server may not use TLS on this port";
    let stream = secured.await.map_err(|error| explain_end(error, hint))?;
    Ok((Box::new(stream), ends))
}

/// Adds the usual cause to the error of a connection that the other side has closed.
fn explain_end(error: io::Error, hint: &str) -> io::Error {
    if error.kind() == io::ErrorKind::UnexpectedEof {
        io::Error::new(
            error.kind(),
            SecurityMismatch(format!("the other side has closed it; {hint}")),
        )
    } else {
        error
    }
}

/// Whether the other side or its certificate is the cause, so that another attempt would fail too.
fn is_tls_error(error: &io::Error) -> bool {
    error
        .get_ref()
        .is_some_and(|source| source.is::<rustls::Error>())
}

/// Reads one size-prefixed response, and returns it without the size.
async fn read_frame(stream: &mut dyn Stream) -> io::Result<Bytes> {
    let size = stream.read_i32().await?;
    if size.to_be_bytes() == *b"HTTP" {
        let cause = "the port belongs to an HTTP server, not to a listener of Kafka";
        return Err(io::Error::new(io::ErrorKind::InvalidData, cause));
    }
    // These bytes begin an alert (21) of TLS 1.x. As a size they would be over 336 MiB.
    if matches!(size.to_be_bytes(), [21, 3, 1..=4, 0]) {
        return Err(io::Error::new(
            io::ErrorKind::InvalidData,
            SecurityMismatch("the listener uses TLS".to_owned()),
        ));
    }
    let size = usize::try_from(size)
        .ok()
        .filter(|size| *size <= RESPONSE_BYTES_MAX);
    let size = size.ok_or(io::ErrorKind::InvalidData)?;
    let mut frame = BytesMut::with_capacity(size.min(RESERVED_BYTES));
    let mut rest = stream.take(size as u64);
    while frame.len() < size && rest.read_buf(&mut frame).await? > 0 {}
    if frame.len() == size {
        Ok(frame.freeze())
    } else {
        Err(io::ErrorKind::UnexpectedEof.into())
    }
}
