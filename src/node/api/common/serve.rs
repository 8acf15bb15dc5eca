//! Decodes a request, calls its handler and encodes the response, for every API.

use std::future::poll_fn;
use std::ops::Deref;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use kafka_protocol::protocol::{Decodable, Request, StrBytes};

use super::activity::RequestWatcher;
use super::boxed_response::BoxedResponse;
use super::context::{NodeContext, RequestContext};
use super::response_errors::{ResponseError, ResponseErrors};
use super::stats::{RequestMeter, SharedWork};
use super::summary::RequestSummary;
use super::throttle::{ClientThrottle, ThrottledResponse};
use barnabas_base::logging::error;
use barnabas_net::{CloseConnection, EncodedReply};
use barnabas_os::clock;
use barnabas_protocol::chunk::{Chunk, Chunks};
use barnabas_protocol::error::Refusal;
use barnabas_protocol::frame::SIZE_LEN;
use barnabas_protocol::header::RequestPrefix;
use barnabas_protocol::request;
use barnabas_protocol::response::{EncodeResponse, ResponseTooLarge};

const LOGGER: &str = "barnabas::api::serve";

/// The log target of the message for each request.
pub const REQUEST_LOG_TARGET: &str = "barnabas::api::requests";

/// The execution of a request.
pub type ReplyFuture = BoxFuture<'static, Result<EncodedReply, CloseConnection>>;

/// The result of a request handler.
pub enum Reply<T> {
    Now(T),
    /// Like `Now`, for a response whose list is already encoded (see `listing.rs`).
    Boxed(BoxedResponse),
    /// The response is pending. If the API allows pipelining, later requests are executed
    /// meanwhile.
    Pending(BoxFuture<'static, T>),
    /// The response is pending, and the connection's next request is executed only after it.
    PendingInOrder(BoxFuture<'static, T>),
    NoResponse,
    /// The request failed but expects no response, so its connection is closed with this reason.
    CloseConnection(String),
}

impl<T> From<T> for Reply<T> {
    fn from(response: T) -> Self {
        Self::Now(response)
    }
}

/// A request for which an error response can be created.
///
/// `Subject` is an empty type that is declared beside the table with the request's API. Without it,
/// Rust's orphan rule would keep other crates from implementing this trait for the types of
/// kafka-protocol, and a refusal could not stand beside its handler.
pub trait Refuse<Subject> {
    type Response;

    /// Creates the response to a request that failed as a whole.
    fn refuse(&self, version: i16, refusal: &Refusal) -> Self::Response;

    /// Whether the client expects a response. If not, an error closes the connection.
    fn expects_response(&self) -> bool {
        true
    }

    /// Whether the request fetches records for another replica.
    fn is_replication(&self) -> bool {
        false
    }

    /// The memory that the request keeps while its response is pending, if that is less than it needs
    /// for its execution.
    fn kept_bytes(&self) -> Option<usize> {
        None
    }
}

/// The steps of a request to a broker, for injected faults, which change the request and its response
/// between them. The table of the subject implements this, so that no step is compiled twice.
pub trait BrokerRequest<Subject>: Refuse<Subject> + Sized {
    /// Returns `None` for a malformed body.
    fn decode_body(call: &ReceivedRequest, version: i16) -> Option<Self>;

    /// Calls the handler.
    fn handle(context: RequestContext, request: Arc<Self>) -> Handling<Self::Response>;

    fn boxed(response: Self::Response) -> BoxedResponse;
}

/// The execution of a handler.
pub type Handling<T> = BoxFuture<'static, Result<Reply<T>, Refusal>>;

/// A request whose header was decoded; the body is checked, but not decoded yet.
#[derive(Clone)]
pub struct ReceivedRequest {
    pub facts: RequestFacts,
    pub body: Bytes,
}

/// What metrics, quotas and the response need of a request besides its body.
#[derive(Clone, Copy)]
pub struct RequestFacts {
    pub api_key: i16,
    /// The bytes of header and body.
    pub size: usize,
    pub correlation_id: i32,
    /// Whether metrics count the request.
    pub is_counted: bool,
    /// Set on the fast paths of Produce and Fetch, which do their work before `Execution` begins.
    pub shared_work: Option<SharedWork>,
    /// Whether the next requests may be executed while the response to this one is pending.
    pub allows_pipelining: bool,
}

/// Decodes a request, calls its handler and encodes the response. The handler takes the context of
/// its role, or the part that both roles have.
pub async fn handle_request<S, C, D, R, T, H, F>(
    context: C,
    mut call: ReceivedRequest,
    handler: H,
) -> Result<EncodedReply, CloseConnection>
where
    C: Deref<Target = NodeContext> + Into<D>,
    R: Decodable + Refuse<S, Response = T>,
    T: EncodeResponse + ThrottledResponse + ResponseErrors,
    H: FnOnce(D, Arc<R>) -> F,
    F: Future<Output = Result<Reply<T>, Refusal>>,
{
    let mut execution = Execution::of_request(&context, &call);
    let version = execution.version;
    let decoded = execution.measure(|| R::decode(&mut call.body, version).map(Arc::new));
    // The decoded request refers to the parts of the frame that it needs; the rest can be freed.
    drop(call.body);
    let reply = match decoded {
        Ok(request) => {
            execution.summary.is_replication = request.is_replication();
            if let Some(bytes) = request.kept_bytes() {
                execution.kept_bytes = bytes.try_into().unwrap_or(u32::MAX);
            }
            let mut handling = pin!(handler(context.into(), request.clone()));
            let handled = poll_fn(|cx| execution.poll(handling.as_mut(), cx)).await;
            handled.unwrap_or_else(|refusal| refuse(&*request, version, &refusal))
        }
        Err(error) => Reply::CloseConnection(format!(
            "the body of the {} request cannot be decoded: {error}",
            api_name::<R>()
        )),
    };
    execution.finish(reply)
}

fn refuse<S, R: Refuse<S>>(request: &R, version: i16, refusal: &Refusal) -> Reply<R::Response> {
    if request.expects_response() {
        return Reply::Now(request.refuse(version, refusal));
    }
    let api = api_name::<R>();
    Reply::CloseConnection(format!(
        "a {api} request without a response failed: {refusal}"
    ))
}

/// Why a request got no encoded refusal.
#[derive(Debug)]
pub enum NoRefusal {
    MalformedRequest,
    NoResponseExpected,
    /// This is a bug in the broker.
    Unencodable(anyhow::Error),
}

/// Encodes the refusal of a request, such as one that has arrived in the middle of a login.
pub fn encode_refusal<S, R>(
    prefix: RequestPrefix,
    body: &Bytes,
    refusal: &Refusal,
) -> Result<Chunks, NoRefusal>
where
    R: Request + Refuse<S, Response: EncodeResponse>,
{
    let version = prefix.api_version;
    let request = request::decode::<R>(body, version).map_err(|_| NoRefusal::MalformedRequest)?;
    if !request.expects_response() {
        return Err(NoRefusal::NoResponseExpected);
    }
    request
        .refuse(version, refusal)
        .encode_frame(prefix.correlation_id, version, u32::MAX)
        .map_err(NoRefusal::Unencodable)
}

/// Accompanies a request from its header to its encoded response, and reports its time, size and
/// errors to quotas, metrics and the console.
pub struct Execution {
    api_name: &'static str,
    allows_pipelining: bool,
    version: i16,
    correlation_id: i32,
    response_bytes_max: u32,
    /// The memory that the request holds while its response is pending.
    kept_bytes: u32,
    client_id: Option<StrBytes>,
    throttle: Option<Arc<ClientThrottle>>,
    meter: Option<RequestMeter>,
    /// `None` unless the broker records its activity.
    watcher: Option<Box<RequestWatcher>>,
    summary: RequestSummary,
}

impl Execution {
    /// Like `begin`, and also reads the request's group id for the console's list of refusals.
    pub fn of_request(context: &NodeContext, call: &ReceivedRequest) -> Self {
        let mut execution = Self::begin(context, call.facts);
        if let Some(watcher) = &mut execution.watcher {
            watcher.read_group(&call.body);
        }
        execution
    }

    pub fn begin(context: &NodeContext, call: RequestFacts) -> Self {
        let client_id = context.client_id.as_deref();
        Self {
            meter: match &context.node.request_stats {
                Some(stats) if call.is_counted => Some(stats.begin(
                    context.api_name,
                    &context.session,
                    client_id,
                    call.shared_work,
                )),
                Some(_) | None => None,
            },
            watcher: RequestWatcher::begin(context),
            api_name: context.api_name,
            allows_pipelining: call.allows_pipelining,
            version: context.version,
            correlation_id: call.correlation_id,
            response_bytes_max: context.node.budgets.limits.one_response,
            kept_bytes: context.estimated_bytes,
            client_id: context.client_id.clone(),
            throttle: context.throttle.clone(),
            summary: RequestSummary {
                api_key: call.api_key,
                is_replication: false,
                bytes_in: call.size,
                bytes_out: 0,
                busy: Duration::ZERO,
                throttle_ms: 0,
            },
        }
    }

    /// Encodes the result of the handler, now or once it is ready.
    pub fn finish<T>(mut self, reply: Reply<T>) -> Result<EncodedReply, CloseConnection>
    where
        T: EncodeResponse + ThrottledResponse + ResponseErrors,
    {
        if let Some(throttle) = &self.throttle {
            throttle.request_executed(&self.summary);
        }
        let (mut response, allows_pipelining) = match reply {
            Reply::Now(response) => {
                return self.end(Some(&mut Some(response))).map(EncodedReply::Now);
            }
            Reply::Boxed(response) => {
                return self.end(Some(&mut Some(response))).map(EncodedReply::Now);
            }
            Reply::Pending(response) => (response, self.allows_pipelining),
            Reply::PendingInOrder(response) => (response, false),
            Reply::NoResponse => {
                return self.end(None).map(|_| EncodedReply::NoResponse);
            }
            Reply::CloseConnection(cause) => return self.close(cause),
        };
        self.waits();
        Ok(EncodedReply::Pending {
            kept_bytes: self.kept_bytes,
            response: Box::pin(async move {
                let response = poll_fn(|cx| self.poll(response.as_mut(), cx)).await;
                self.end(Some(&mut Some(response)))
            }),
            allows_pipelining,
        })
    }

    /// Ends the request without a response, and returns the error that closes its connection.
    pub fn close(mut self, cause: String) -> Result<EncodedReply, CloseConnection> {
        let client_id = self.client_id.clone();
        if let Some(meter) = &mut self.meter {
            meter.closes_connection();
        }
        if let Some(watcher) = &self.watcher {
            watcher.record_close(&cause);
        }
        self.end(None)?;
        Err(CloseConnection { cause, client_id })
    }

    /// Executes `work` as a part of the request.
    pub async fn run<O>(&mut self, mut work: BoxFuture<'_, O>) -> O {
        poll_fn(|cx| self.poll(work.as_mut(), cx)).await
    }

    /// Executes the request until it is complete or has to wait.
    fn poll<F>(&mut self, work: Pin<&mut F>, cx: &mut Context<'_>) -> Poll<F::Output>
    where
        F: Future + ?Sized,
    {
        let polled = self.measure(|| work.poll(cx));
        if polled.is_pending() {
            self.waits();
        }
        polled
    }

    /// Records in the metrics that the request has begun to wait.
    fn waits(&mut self) {
        if let Some(meter) = &mut self.meter {
            meter.waits();
        }
    }

    /// Executes a part of the request that does not wait, and adds its time to the summary.
    fn measure<O>(&mut self, part: impl FnOnce() -> O) -> O {
        let began = self.begin_part();
        let output = part();
        self.end_part(began);
        output
    }

    /// Returns the start time of a measurement; `None` unless a quota limits the request's time.
    fn begin_part(&self) -> Option<Instant> {
        let is_timed = self.throttle.as_ref().is_some_and(|it| it.is_timed());
        is_timed.then(clock::now)
    }

    fn end_part(&mut self, began: Option<Instant>) {
        if let Some(began) = began {
            self.summary.busy += clock::now() - began;
        }
    }

    /// Ends the request, whatever its outcome. Returns the frame of its response, if it has one.
    fn end(
        mut self,
        mut response: Option<&mut dyn AnyResponse>,
    ) -> Result<Chunks, CloseConnection> {
        if let Some(throttle) = &self.throttle {
            let field = response.as_mut().and_then(|it| it.throttle_field());
            self.summary.throttle_ms = throttle.response_ready(&self.summary, field);
        }
        if let (Some(meter), Some(response)) = (&mut self.meter, &response) {
            response.errors(&mut |error| meter.error(error.code));
        }
        if let (Some(watcher), Some(response)) = (&self.watcher, &response) {
            watcher.record_errors(&|visit| response.errors(visit));
        }
        let correlation_id = self.correlation_id;
        let version = self.version;
        let bytes_max = self.response_bytes_max;
        let encode = |it: &mut dyn AnyResponse| it.take_frame(correlation_id, version, bytes_max);
        let encoded = self.measure(|| response.map_or(Ok(Chunks::new()), encode));
        if let (Ok(chunks), true) = (&encoded, self.throttle.is_some() || self.meter.is_some()) {
            for chunk in chunks {
                self.summary.bytes_out += chunk.len();
            }
        }
        if let Some(throttle) = &self.throttle {
            throttle.request_ended(&self.summary);
        }
        if let Some(meter) = &self.meter {
            meter.end(&self.summary);
        }
        encoded.map_err(|error| {
            let api = self.api_name;
            let cause = if error.is::<ResponseTooLarge>() {
                format!("the {api} request is refused: {error}")
            } else {
                error!(api, version, %error, "a response cannot be encoded; this is a bug in the broker");
                "the response cannot be encoded".into()
            };
            if let Some(watcher) = &self.watcher {
                watcher.record_close(&cause);
            }
            CloseConnection {
                cause,
                client_id: self.client_id,
            }
        })
    }
}

/// The response of any API as a trait object, so that `Execution::end` is compiled once and not for
/// each API. It is implemented for `Option`, from which `take_frame` can move the response.
trait AnyResponse {
    fn throttle_field(&mut self) -> Option<&mut i32>;

    fn errors(&self, visit: &mut dyn FnMut(&ResponseError<'_>));

    fn take_frame(
        &mut self,
        correlation_id: i32,
        version: i16,
        bytes_max: u32,
    ) -> anyhow::Result<Chunks>;
}

impl<T: EncodeResponse + ThrottledResponse + ResponseErrors> AnyResponse for Option<T> {
    fn throttle_field(&mut self) -> Option<&mut i32> {
        self.as_mut()?.throttle_time_ms()
    }

    fn errors(&self, visit: &mut dyn FnMut(&ResponseError<'_>)) {
        if let Some(response) = self {
            response.visit_errors(visit);
        }
    }

    fn take_frame(
        &mut self,
        correlation_id: i32,
        version: i16,
        bytes_max: u32,
    ) -> anyhow::Result<Chunks> {
        match self.take() {
            Some(response) => response.encode_frame(correlation_id, version, bytes_max),
            None => Ok(Chunks::new()),
        }
    }
}

/// Executes a request that has no connection. Returns the header and the body of its response, or
/// the reason why there is none.
pub async fn response_bytes(reply: ReplyFuture) -> Result<Bytes, String> {
    match &response_chunks(reply).await?[..] {
        [Chunk::Bytes(frame)] => Ok(frame.slice(SIZE_LEN..)),
        _ => Err("the request needs a connection".to_owned()),
    }
}

/// Like `response_bytes`, for a response that may contain slices of files. The result includes the
/// size prefix of the frame.
pub async fn response_chunks(reply: ReplyFuture) -> Result<Chunks, String> {
    let chunks = match reply.await {
        Ok(EncodedReply::Now(chunks)) => Ok(chunks),
        Ok(EncodedReply::Pending { response, .. }) => response.await,
        Ok(EncodedReply::NoResponse) => Ok(Vec::new()),
        Err(close) => Err(close),
    };
    chunks.map_err(|close| close.cause)
}

/// The name of an API: the name of its request type without the suffix "Request".
fn api_name<R: ?Sized>() -> &'static str {
    let name = std::any::type_name::<R>();
    let name = name.rsplit("::").next().unwrap_or(name);
    name.strip_suffix("Request").unwrap_or(name)
}
