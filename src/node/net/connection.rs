//! The task that serves one connection. It reads requests while earlier responses are pending, and
//! sends responses in the order of their requests.
//!
//! Idle connections must stay small, since there may be many. The read buffer is therefore borrowed
//! for each read, and futures that only a busy connection needs are boxed.
//!
//! Two shared limits apply to requests: the *budget* (`queued.max.request.bytes`, see `budget`) and
//! the memory *account* (`node.memory.bytes`, see `memory_account`). The account is *tight* when it
//! is so full that reads need a reservation. A *protected* session is that of another node, and is
//! never closed to free memory. A controller may *watch for the exit* of this process on an idle
//! connection, and takes a silent close as evidence of that exit.

use std::io;
use std::net::{Shutdown, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, OptionFuture};
use tokio::task::coop;

use super::activity::RefusedClient;
use super::authenticate::{
    self, Admission, Authentication, LimitedSession, Login, LoginFailure, Renewal,
};
use super::budget::{RequestBudget, ReservedBytes};
use super::failed_login::{FailedLogin, Stage};
use super::frame_memory::{
    ArrivingFrame, FrameMemory, SMALL_FRAME_BYTES, UNCOUNTED_BYTES, take_frame,
};
use super::handshake::{self, HandshakeError};
use super::memory_account::KeptMemory;
use super::receive::{Socket, describe_bad_frame, fit_buffer, read_available, release_buffer};
use super::registry::ConnectionGuard;
use super::response_queue::{ResponseQueue, WAITING_REQUEST_BYTES, bytes_in_memory};
use super::stall::{StallWatch, close_stalled};
use super::stats::ListenerStats;
use super::transport::Transport;
use super::writer::Progress;
use super::{CloseConnection, EncodedReply, LargeFrame, Received, Service};
use barnabas_authentication::sasl::step::Rejection;
use barnabas_authentication::tls::ListenerTls;
use barnabas_base::logging::{debug, warn};
use barnabas_os::log_limit::LogLimit;
use barnabas_os::net::TcpStream;
use barnabas_os::tasks::Tasks;
use barnabas_os::{clock, wake_ups};
use barnabas_protocol::chunk::Chunks;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_protocol::frame::{BadFrame, FrameBuffer, SIZE_LEN};
use barnabas_security::session::Session;

const LOGGER: &str = "barnabas::net::connection";

/// When unsent responses overrun the memory account, only connections with more unsent bytes than
/// this are closed.
const OVERRUN_BYTES_MIN: usize = 128 << 10;

/// The options that an error about a too large frame names.
const FRAME_LIMITS: &str = "socket.request.max.bytes, within node.memory.bytes";

/// While a pending request needs to learn whether its client has left, the connection keeps reading
/// to see the end of the stream, until it has buffered this much.
const READ_AHEAD_BYTES: usize = 16 << 10;

/// The time that a client has to read the final responses before its connection is closed.
const FINAL_WRITE_TIMEOUT: Duration = Duration::from_secs(5);

/// The time that pending responses may take once the connection reads no more requests. After a
/// client shuts down its sending half, only a write shows whether it still reads. Clients wait this
/// long for a response by default (`request.timeout.ms`).
const PENDING_RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

/// Why a connection ends.
enum EndReason {
    /// The client closed the connection, or the socket failed with an error.
    Disconnected(Option<io::Error>),
    /// This node closes the connection, for example after an invalid request.
    ClosedByServer(CloseConnection),
    /// The client has failed to log in, or its session has expired. That is logged already.
    NotAuthenticated,
    /// This node gives up in the middle of a response, so no further one can be sent.
    Stalled(CloseConnection),
    /// The node is stopping and has sent all pending responses.
    ServerStopped,
}

impl From<CloseConnection> for EndReason {
    fn from(close: CloseConnection) -> Self {
        Self::ClosedByServer(close)
    }
}

impl From<io::Error> for EndReason {
    fn from(error: io::Error) -> Self {
        match error.downcast::<rustls::Error>() {
            Ok(tls) => CloseConnection::new(handshake::describe(&tls)).into(),
            Err(error) => Self::Disconnected(Some(error)),
        }
    }
}

impl From<HandshakeError> for EndReason {
    fn from(error: HandshakeError) -> Self {
        match error {
            // Probes that only connect are no reason for a warning.
            HandshakeError::Disconnected(source) => Self::Disconnected(source),
            HandshakeError::TimedOut | HandshakeError::NotTls | HandshakeError::Tls(_) => {
                CloseConnection::new(error.to_string()).into()
            }
        }
    }
}

impl From<LoginFailure> for EndReason {
    fn from(failure: LoginFailure) -> Self {
        match failure {
            LoginFailure::Disconnected(error) => error.map_or(Self::Disconnected(None), Self::from),
            LoginFailure::Refused => Self::NotAuthenticated,
        }
    }
}

/// What all connections of one listener share.
pub(super) struct ListenerContext {
    pub(super) service: Arc<dyn Service>,
    pub(super) budget: Arc<RequestBudget>,
    pub(super) queued_responses_max: usize,
    pub(super) tasks: Tasks,
    /// The settings of a listener with TLS.
    pub(super) tls: Option<Arc<ListenerTls>>,
    /// The settings of a listener with SASL.
    pub(super) authentication: Option<Authentication>,
    /// Limits the log lines about clients that are not authenticated.
    pub(super) log_limit: LogLimit,
    pub(super) stats: Arc<ListenerStats>,
}

impl ListenerContext {
    /// Records for the console why a connection is refused before its client is identified.
    pub(super) fn record_refusal(&self, peer: SocketAddr, cause: &str) {
        if let Some(activity) = self.service.activity() {
            activity.record_cause(|| Some(RefusedClient::unidentified(peer.ip())), cause);
        }
    }

    #[cold]
    fn report_tls_failure(&self, session: &Session, cause: &str) {
        let failed = FailedLogin {
            listener: &session.listener,
            service: None,
            peer: session.peer,
            client: Some(RefusedClient::unidentified(session.peer.ip())),
            stage: Stage::Tls,
            rejection: &Rejection::because(cause.to_owned()),
        };
        let count = Some(&self.stats.failed_logins);
        failed.report(count, self.service.activity(), &self.log_limit);
    }

    #[cold]
    fn refuse_frame(&self, session: &Session, bad: BadFrame) -> CloseConnection {
        let cause = describe_bad_frame(bad, FRAME_LIMITS);
        if let Some(activity) = self.service.activity() {
            activity.record_cause(|| RefusedClient::of(session), &cause);
        }
        CloseConnection::new(cause)
    }

    /// Executes the leading requests that need no waiting, and queues their replies. Returns their
    /// number, or `None` if the first request needs a handler.
    fn execute_immediately(
        &self,
        session: &Arc<Session>,
        frames: &mut FrameBuffer,
        responses: &mut ResponseQueue,
    ) -> Result<Option<usize>, CloseConnection> {
        let received = Received {
            bytes: frames.received(),
            count_max: self.queued_responses_max - responses.len(),
            size_max: self.service.frame_limit(),
        };
        let mut executed = Ok(0);
        let mut queue = |reply| match (reply, &mut executed) {
            (Ok(reply), Ok(count)) => {
                responses.push(reply);
                *count += 1;
            }
            (Err(close), _) => executed = Err(close),
            (Ok(_), Err(_)) => {}
        };
        let Some(bytes) = self.service.call_immediately(session, received, &mut queue) else {
            return Ok(None);
        };
        frames.discard(bytes);
        executed.map(Some)
    }
}

/// Serves a connection until it ends, and logs the reason.
pub(super) async fn serve_connection(
    guard: ConnectionGuard,
    session: Arc<Session>,
    context: Arc<ListenerContext>,
) {
    let account = &context.budget.memory;
    let mut connection = Connection {
        kept: KeptMemory::new(account.clone(), account.holder_of(&session)),
        guard,
        transport: Transport::Plain,
        session,
        session_limit: None,
        context,
        frames: FrameBuffer::default(),
        reserved_bytes: None,
        executing: None,
        responses: ResponseQueue::default(),
    };
    let is_secured =
        connection.context.tls.is_some() || connection.context.authentication.is_some();
    if is_secured {
        if !Box::pin(connection.identify_client()).await {
            return;
        }
        connection.kept.holder = connection.kept.account().holder_of(&connection.session);
    }
    connection.guard.set_session(&connection.session);
    loop {
        if let Err(end) = connection.process_events().await {
            log_end(&connection.session, &end);
            match end {
                // A stopping node serves no more requests, so a watching controller may take this
                // close for its exit and fence it at once.
                EndReason::ServerStopped => connection.guard.set_watches_exit(false),
                EndReason::Disconnected(_)
                | EndReason::ClosedByServer(_)
                | EndReason::Stalled(_)
                | EndReason::NotAuthenticated => connection.guard.deny_exit(),
            }
            if connection.owes_responses() || matches!(end, EndReason::NotAuthenticated) {
                Box::pin(connection.send_queued_responses(end)).await;
            }
            connection.transport.announce_end(connection.guard.stream());
            return;
        }
    }
}

fn log_end(session: &Session, end: &EndReason) {
    let Session { listener, peer, .. } = session;
    match end {
        EndReason::ClosedByServer(CloseConnection { cause, client_id })
        | EndReason::Stalled(CloseConnection { cause, client_id }) => {
            let client = client_id.as_ref().map_or("unknown", |id| id.as_str());
            warn!(%listener, %peer, client, cause, "connection closed");
        }
        EndReason::Disconnected(Some(error)) => {
            debug!(%listener, %peer, %error, "the connection failed")
        }
        EndReason::Disconnected(None) => {
            debug!(%listener, %peer, "the client closed the connection")
        }
        EndReason::NotAuthenticated => {}
        EndReason::ServerStopped => {
            debug!(%listener, %peer, "connection closed: the node is stopping")
        }
    }
}

/// The state of one connection, owned by its task.
struct Connection {
    guard: ConnectionGuard,
    transport: Transport,
    session: Arc<Session>,
    /// Set if the SASL session expires unless the client logs in again (KIP-368).
    session_limit: Option<Box<LimitedSession>>,
    context: Arc<ListenerContext>,
    /// The received bytes that have not been executed yet.
    frames: FrameBuffer,
    /// The reservation for the next request frame, made as soon as the frame's size is known.
    reserved_bytes: Option<ReservedBytes>,
    /// The last request, while its handler waits. No later request is executed meanwhile.
    executing: Option<Box<ExecutingRequest>>,
    responses: ResponseQueue,
    /// The memory that the connection holds without a reservation, updated before each wait.
    kept: KeptMemory,
}

/// A request whose handler waits, for example for the controller. It keeps its bytes in the budget,
/// but does not count for `queued.max.requests`: requests that it waits for may need a permit.
struct ExecutingRequest {
    reply: BoxFuture<'static, Result<EncodedReply, CloseConnection>>,
    reserved: ReservedBytes,
    /// The memory of its frame, which may be the whole read buffer.
    frame_bytes: usize,
}

/// What the connection can do with the next request frame in its buffer.
enum NextFrame {
    /// A frame of this size, which is still in the buffer.
    Complete(usize, ReservedBytes),
    /// A frame that is not executed, because it begins a re-authentication or the session has
    /// expired.
    Interrupting(Admission, Bytes),
    Incomplete,
    /// A frame of this size has to wait for memory.
    OverBudget(usize),
    Bad(BadFrame),
}

impl Connection {
    /// Performs the TLS handshake and the SASL login. Returns whether they have succeeded.
    async fn identify_client(&mut self) -> bool {
        let identified = match self.accept_tls().await {
            Ok(()) => self.log_in(None).await,
            failed => failed,
        };
        let Err(end) = identified else {
            self.context.stats.logins.fetch_add(1, Ordering::Relaxed);
            return true;
        };
        match &end {
            EndReason::ClosedByServer(CloseConnection { cause, .. }) => {
                self.context.report_tls_failure(&self.session, cause);
            }
            EndReason::NotAuthenticated => {}
            // A client that only connects and leaves has not failed to log in.
            EndReason::Disconnected(_) | EndReason::Stalled(_) | EndReason::ServerStopped => {
                log_end(&self.session, &end);
                return false;
            }
        }
        // The client may have sent requests already. Closing with unread input would reset the
        // connection, and the client would lose the TLS alert or the error response.
        self.frames = FrameBuffer::default();
        self.transport.announce_end(self.guard.stream());
        close_after_client(self.guard.stream(), &self.context.tasks).await;
        false
    }

    /// Performs a login if the listener requires one, and replaces the session.
    async fn log_in(&mut self, renewal: Option<Renewal>) -> Result<(), EndReason> {
        let context = &*self.context;
        let Some(authentication) = &context.authentication else {
            return Ok(());
        };
        let login = Login {
            socket: Socket {
                guard: &self.guard,
                transport: &mut self.transport,
                frames: &mut self.frames,
                memory: &context.budget.logins,
                session: &self.session,
            },
            service: &*context.service,
            authentication,
            session: &self.session,
            log_limit: &context.log_limit,
            failures: match renewal {
                Some(_) => &context.stats.failed_renewals,
                None => &context.stats.failed_logins,
            },
            mechanism: None,
            is_logged: false,
        };
        let logged_in = context.tasks.until_stopped(Box::pin(login.run(renewal)));
        let logged_in = logged_in.await.ok_or(EndReason::ServerStopped)??;
        self.session_limit = logged_in.limit;
        let mut session = Session::clone(&self.session);
        if logged_in.principal != session.principal {
            // The requests before the login have counted for another user.
            session.traffic.take();
            session.client.take();
        }
        session.principal = logged_in.principal;
        self.session = Arc::new(session);
        Ok(())
    }

    /// Renews a limited session with this frame, or ends the connection if it has expired.
    async fn interrupt(&mut self, admission: Admission, frame: Bytes) -> Result<(), EndReason> {
        let Some(previous) = self.session_limit.take() else {
            return Ok(());
        };
        if admission == Admission::Expired {
            let ListenerContext {
                service, log_limit, ..
            } = &*self.context;
            authenticate::log_expiry(&**service, &self.session, log_limit, &previous);
            return Err(EndReason::NotAuthenticated);
        }
        self.send_earlier_responses().await?;
        let handshake = frame;
        let renewal = Renewal {
            handshake,
            previous,
        };
        let renewed = self.log_in(Some(renewal)).await;
        self.guard.set_session(&self.session);
        renewed?;
        let stats = &self.context.stats;
        stats.renewed_logins.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }

    /// Performs the handshake if the listener uses TLS, and sets the session's principal from it.
    async fn accept_tls(&mut self) -> Result<(), EndReason> {
        let Some(listener) = &self.context.tls else {
            return Ok(());
        };
        let accepted = tokio::select! {
            biased;
            accepted = handshake::accept(self.guard.stream(), listener.server_config()) => accepted?,
            () = self.context.tasks.stopped() => return Err(EndReason::ServerStopped),
        };
        let principal = listener.principal(accepted.client_certificates());
        self.transport = Transport::Tls(Box::new(accepted));
        self.session = Arc::new(Session {
            principal: principal.map_err(|error| CloseConnection::new(error.to_string()))?,
            ..Session::clone(&self.session)
        });
        Ok(())
    }

    /// Executes the requests that have arrived and sends ready responses. If there were none, waits
    /// for the next event: input, a finished response, free budget or the node's stop.
    async fn process_events(&mut self) -> Result<(), EndReason> {
        let stopping = self.context.tasks.is_stopping();
        // The size of the next frame, if it has to wait for the budget or for memory.
        let mut refused = None;
        while !stopping && self.may_execute_next() {
            match self.next_frame() {
                NextFrame::Complete(size, taken) => {
                    wake_ups::hold();
                    let requests = self.execute(size, taken).await?;
                    self.count_for_turn(requests).await;
                }
                NextFrame::Interrupting(admission, frame) => {
                    Box::pin(self.interrupt(admission, frame)).await?;
                }
                NextFrame::Bad(bad) => Box::pin(self.review_frame(bad)).await?,
                NextFrame::Incomplete => break,
                NextFrame::OverBudget(size) => {
                    refused = Some(size);
                    break;
                }
            }
        }
        wake_ups::release();
        if self.write_ready_responses().await? {
            return Ok(());
        }
        if stopping && !self.owes_responses() {
            return Err(EndReason::ServerStopped);
        }
        self.responses.shrink_if_empty();
        if self.owes_responses() || !self.frames.received().is_empty() {
            _ = self.count_kept(0);
        } else {
            self.kept.set(0, 0)
        }
        if self.session.read_pause.is_set() && !self.owes_responses() {
            return Box::pin(self.pause_reading()).await;
        }
        if let Some(size) = refused {
            release_buffer(&mut self.frames);
            return Box::pin(self.wait_for_budget(size)).await;
        }
        self.wait_for_event(stopping).await
    }

    /// Examines the next frame, and reserves its bytes in the budget and, where needed, in the
    /// memory account. The reservation of an unfinished frame is stored for the next call.
    fn next_frame(&mut self) -> NextFrame {
        if self.frames.received().is_empty() {
            return NextFrame::Incomplete;
        }
        let size = match self
            .frames
            .next_frame_size(self.context.service.frame_limit())
        {
            Ok(Some(size)) => size,
            Ok(None) => return NextFrame::Incomplete,
            Err(bad) => return NextFrame::Bad(bad),
        };
        let taken = self.reserved_bytes.take();
        let Some(mut reserved) = taken.or_else(|| self.context.budget.try_reserve(size)) else {
            return NextFrame::OverBudget(size);
        };
        let is_complete = self.frames.has_frame(size);
        if !is_complete || self.kept.account().is_tight() {
            let has_memory = self.reserve_frame(size, &mut reserved);
            if !is_complete || !has_memory {
                self.reserved_bytes = Some(reserved);
                return if has_memory {
                    NextFrame::Incomplete
                } else {
                    NextFrame::OverBudget(size)
                };
            }
        }
        let frame = self.frames.complete_frame(size).unwrap_or_default();
        match self.session_limit.as_ref().map(|it| it.admit(frame)) {
            None | Some(Admission::Execute) => NextFrame::Complete(size, reserved),
            Some(admission) => NextFrame::Interrupting(admission, self.frames.remove_frame(size)),
        }
    }

    /// Handles a frame whose size is invalid or above the limit. Succeeds if the limit has been
    /// raised meanwhile, or if the frame is a Produce request that can be skipped and answered with
    /// MESSAGE_TOO_LARGE. Otherwise the connection ends.
    async fn review_frame(&mut self, bad: BadFrame) -> Result<(), EndReason> {
        let (size, verdict) = match bad {
            BadFrame::TooLarge { size, .. } => (size, self.context.service.review_frame(size)),
            BadFrame::NotPositive(_) => (0, LargeFrame::Forbidden),
        };
        if verdict == LargeFrame::Allowed {
            return Ok(());
        }
        let close = self.context.refuse_frame(&self.session, bad);
        if verdict == LargeFrame::Forbidden {
            return Err(close.into());
        }
        self.send_earlier_responses().await?;
        self.kept.set(0, 0);
        let context = &*self.context;
        let mut socket = Socket {
            guard: &self.guard,
            transport: &mut self.transport,
            frames: &mut self.frames,
            memory: &context.budget.logins,
            session: &self.session,
        };
        let request = context.tasks.until_stopped(socket.skip_records(size)).await;
        let is_in_session = |request: &Bytes| {
            self.session_limit
                .as_ref()
                .is_none_or(|it| it.admit(request) == Admission::Execute)
        };
        let request = request.flatten().filter(is_in_session);
        let refusal = Refusal::new(ErrorCode::MessageTooLarge, close.cause.clone());
        let Some(response) = request.and_then(|it| context.service.refuse(it, &refusal)) else {
            return Err(close.into());
        };
        let Session { listener, peer, .. } = &*self.session;
        warn!(%listener, %peer, cause = close.cause, "refused a batch");
        self.responses.push(EncodedReply::Now(response));
        Ok(())
    }

    /// Waits for all queued responses and sends them, without reading further requests.
    async fn send_earlier_responses(&mut self) -> Result<(), EndReason> {
        while !self.responses.is_empty() {
            if !self.write_ready_responses().await? {
                self.count_kept(0);
                let response = self.responses.first_pending().await;
                self.responses.set_ready(response)?;
            }
        }
        Ok(())
    }

    /// Gets the memory for the next read of a frame, or for its execution. Returns false if that has to wait.
    fn reserve_frame(&mut self, size: usize, reserved: &mut ReservedBytes) -> bool {
        let frame = ArrivingFrame {
            service: &*self.context.service,
            session: &self.session,
            received: self.frames.received(),
            size,
        };
        let is_complete = self.frames.has_frame(size);
        // Memory is reserved only once a few kilobytes have arrived. Otherwise a client could take
        // memory from others by sending nothing but a large size field.
        let is_under_way = is_complete || frame.received.len() >= SIZE_LEN + SMALL_FRAME_BYTES;
        let has_memory = !is_under_way || frame.try_reserve(&mut reserved.memory, &self.kept);
        if reserved.in_account() < size || self.kept.account().is_tight() {
            fit_buffer(&mut self.frames, reserved.in_account());
        } else if !is_complete {
            self.frames.reserve_for(size);
        }
        has_memory
    }

    /// Executes the next request as far as possible without waiting, and perhaps some after it.
    /// Returns the number of requests that were executed without a handler, which the caller must
    /// pass to `count_for_turn`.
    async fn execute(
        &mut self,
        size: usize,
        taken: ReservedBytes,
    ) -> Result<usize, CloseConnection> {
        let permit = self.context.budget.request_permit().await;
        if let Some(count) = self.context.execute_immediately(
            &self.session,
            &mut self.frames,
            &mut self.responses,
        )? {
            return Ok(count);
        }
        let (frame, frame_bytes) = take_frame(&mut self.frames, size, self.kept.account());
        let mut reply = self.context.service.call(&self.session, frame);
        let finished = (&mut reply).now_or_never();
        drop(permit);
        match finished {
            Some(reply) => self.queue_reply(reply?),
            None => {
                self.executing = Some(Box::new(ExecutingRequest {
                    reply,
                    reserved: taken,
                    frame_bytes,
                }))
            }
        }
        Ok(0)
    }

    /// Charges each request to tokio's cooperative budget, so that a client whose requests never
    /// wait still yields the thread. The thread's read buffer is returned before the task yields.
    async fn count_for_turn(&mut self, requests: usize) {
        for _ in 0..requests {
            if !coop::has_budget_remaining() {
                release_buffer(&mut self.frames);
            }
            coop::consume_budget().await;
        }
    }

    /// Queues the reply of the last request. The response may still be pending.
    fn queue_reply(&mut self, reply: EncodedReply) {
        if self.session.watches_exit.get().is_some() {
            self.guard.set_watches_exit(true);
        }
        self.responses.push(reply);
    }

    /// Updates the memory account with what the connection holds during its next wait. `more` is
    /// the size of responses that have left the queue but are not sent yet. Returns all bytes that
    /// the connection holds, including reserved ones.
    fn count_kept(&mut self, more: usize) -> usize {
        let mut reserved = self
            .reserved_bytes
            .as_ref()
            .map_or(0, ReservedBytes::in_account);
        let input = self
            .frames
            .kept_bytes()
            .saturating_sub(reserved + UNCOUNTED_BYTES);
        let mut in_requests = input;
        let in_responses = self.responses.kept_bytes() + more;
        if let Some(request) = &self.executing {
            let of_frame = request.reserved.in_account();
            in_requests += WAITING_REQUEST_BYTES + request.frame_bytes.saturating_sub(of_frame);
            reserved += of_frame;
        }
        self.kept.set(in_requests, in_responses);
        in_requests + in_responses + reserved
    }

    fn owes_responses(&self) -> bool {
        self.executing.is_some() || !self.responses.is_empty()
    }

    /// Whether the next request may be executed while earlier responses are pending.
    fn may_execute_next(&self) -> bool {
        self.executing.is_none()
            && !self.session.read_pause.is_set()
            && self.responses.len() < self.context.queued_responses_max
            && self.responses.admits_next()
    }

    /// Sends the ready responses at the front of the queue; returns whether there were any.
    async fn write_ready_responses(&mut self) -> Result<bool, EndReason> {
        let mut chunks = self.responses.take_ready();
        if chunks.is_empty() {
            return Ok(false);
        }
        // After the write, the client may use another connection before this thread runs again.
        self.guard.record_activity();
        if !self.transport.try_write(self.guard.stream(), &mut chunks)? {
            Box::pin(self.write_until_stopped(chunks)).await?;
            self.guard.record_activity();
        }
        Ok(true)
    }

    /// Sends all chunks, however slowly the client reads. Once the node stops, the client has only
    /// [`FINAL_WRITE_TIMEOUT`] left.
    async fn write_until_stopped(&mut self, mut chunks: Chunks) -> Result<(), EndReason> {
        let unsent = bytes_in_memory(&chunks);
        let held = self.count_kept(unsent);
        let account = &self.context.budget.memory;
        let has_handler = self.executing.is_some();
        let is_protected = self.session.end.is_protected.get().is_some();
        if unsent > OVERRUN_BYTES_MIN && !is_protected && account.is_overrun(unsent) {
            let cause = format!(
                "its unsent responses take {unsent} bytes, and all of them together too much (node.memory.bytes)"
            );
            return Err(EndReason::Stalled(CloseConnection::new(cause)));
        }
        let guard = &self.guard;
        let tasks = &self.context.tasks;
        let stop_timeout = async {
            tasks.stopped().await;
            clock::sleep(FINAL_WRITE_TIMEOUT).await;
        };
        // A waiting handler may hold what other connections need, so it must not wait for this client.
        let finish_handler = async {
            if let Some(request) = &mut self.executing {
                let reply = (&mut request.reply).await;
                if let Ok(EncodedReply::Now(chunks)) = &reply {
                    self.kept.add_response(bytes_in_memory(chunks));
                }
                request.reply = Box::pin(std::future::ready(reply));
            }
            std::future::pending().await
        };
        let has_progressed = AtomicBool::new(false);
        let reads_disk = AtomicBool::new(false);
        let progress = |step| {
            reads_disk.store(step == Progress::ReadBegins, Ordering::Relaxed);
            if step == Progress::Sent {
                has_progressed.store(true, Ordering::Relaxed);
                guard.record_activity();
            }
        };
        // Only a connection that holds memory is closed for stalling. A waiting handler counts as
        // such, since its response may arrive during the write.
        let may_stall = (held > UNCOUNTED_BYTES || has_handler) && !is_protected;
        let stall = async {
            let waits_for_client = || !reads_disk.load(Ordering::Relaxed);
            StallWatch::default()
                .wait(account, &has_progressed, waits_for_client)
                .await;
            close_stalled(account, held, "unsent responses")
        };
        let began = clock::stopwatch_nanos();
        tokio::select! {
            biased;
            written = self.transport.write_all(guard.stream(), &mut chunks, &progress) => {
                self.context.stats.delayed_writes.lock().record(clock::stopwatch_nanos() - began);
                Ok(written?)
            }
            () = stop_timeout => Err(EndReason::ServerStopped),
            close = stall, if may_stall => Err(EndReason::Stalled(close)),
            never = finish_handler => never,
        }
    }

    /// Waits until a response is ready, the waiting handler finishes, input arrives or the node
    /// stops. Fails if the client disconnects, or stalls in a frame whose memory others need.
    async fn wait_for_event(&mut self, stopping: bool) -> Result<(), EndReason> {
        let may_read = !stopping && self.may_execute_next();
        if !may_read {
            release_buffer(&mut self.frames);
        }
        let reads_ahead = !may_read
            && self.session.end.is_input_watched()
            && self.frames.received().len() < READ_AHEAD_BYTES;
        let account = self.kept.account();
        let memory = frame_memory(&mut self.reserved_bytes);
        let reserved = memory.as_ref().map_or(0, |it| it.reservation.bytes());
        // Limits a read to the reserved bytes plus one small frame while the account is tight. This
        // is a closure because the account may become tight during the wait.
        let limit = move |received| {
            if account.is_tight() {
                reserved.saturating_sub(received) + SIZE_LEN + SMALL_FRAME_BYTES
            } else {
                usize::MAX
            }
        };
        let may_stall = may_read && self.session.end.is_protected.get().is_none();
        let stall = memory
            .filter(|_| may_stall)
            .map(|it| Box::pin(it.watch.wait(account, &it.has_progressed, || true)));
        tokio::select! {
            biased;
            response = self.responses.first_pending() => {
                self.responses.set_ready(response)?
            }
            reply = executed(&mut self.executing) => self.queue_reply(reply?),
            read = read_available(
                self.guard.stream(),
                &mut self.transport,
                &mut self.frames,
                limit,
            ), if may_read || reads_ahead => {
                if read? == 0 {
                    self.session.end.report_end_of_input();
                    // The requests that were read ahead are still executed.
                    if may_read || self.frames.received().is_empty() {
                        return Err(EndReason::Disconnected(None));
                    }
                }
                if let Some(memory) = frame_memory(&mut self.reserved_bytes) {
                    *memory.has_progressed.get_mut() = true;
                }
                self.guard.record_activity();
            }
            Some(()) = OptionFuture::from(stall) => {
                return Err(close_stalled(self.kept.account(), reserved, "a frame").into());
            }
            () = self.context.tasks.stopped(), if !stopping => {}
        }
        Ok(())
    }

    /// Waits until the request budget has free bytes or a response is ready, without reading.
    async fn wait_for_budget(&mut self, size: usize) -> Result<(), EndReason> {
        let budget = &self.context.budget;
        let frame = ArrivingFrame {
            service: &*self.context.service,
            session: &self.session,
            received: self.frames.received(),
            size,
        };
        let available = async {
            match frame_memory(&mut self.reserved_bytes) {
                // A connection that waits for the node is not idle.
                Some(memory) => {
                    memory
                        .wait(frame, self.guard.stream(), || self.guard.record_activity())
                        .await
                }
                None => budget.wait_for_free_bytes().await,
            }
        };
        tokio::select! {
            biased;
            response = self.responses.first_pending() => {
                self.responses.set_ready(response)?
            }
            () = available => {}
            () = self.context.tasks.stopped() => {}
        }
        Ok(())
    }

    /// Reads nothing while the client is throttled. Its requests wait in the socket, as in Kafka.
    async fn pause_reading(&mut self) -> Result<(), EndReason> {
        release_buffer(&mut self.frames);
        let pause = self.session.read_pause.take();
        self.guard.record_pause(pause);
        tokio::select! {
            biased;
            () = self.context.tasks.stopped() => {}
            () = clock::sleep(pause) => {}
        }
        Ok(())
    }

    /// Sends the queued responses of a connection that reads no more requests. Kafka notices the
    /// end of a connection only after it has sent the previous response, so clients expect them.
    async fn send_queued_responses(&mut self, end: EndReason) {
        let is_refused = match end {
            EndReason::ClosedByServer(_) | EndReason::NotAuthenticated => true,
            EndReason::Disconnected(None) => false,
            EndReason::Disconnected(Some(_)) | EndReason::Stalled(_) | EndReason::ServerStopped => {
                return;
            }
        };
        release_buffer(&mut self.frames);
        self.frames = FrameBuffer::default();
        self.reserved_bytes = None;
        let until = clock::now() + PENDING_RESPONSE_TIMEOUT;
        while self.owes_responses() {
            match self.write_ready_responses().await {
                Ok(true) => continue,
                Ok(false) => {}
                Err(end) => return log_end(&self.session, &end),
            }
            self.count_kept(0);
            let completed = tokio::select! {
                biased;
                response = self.responses.first_pending() => {
                    self.responses.set_ready(response)
                }
                reply = executed(&mut self.executing) => reply.map(|reply| self.queue_reply(reply)),
                () = clock::sleep_until(until) => return,
            };
            if let Err(close) = completed {
                log_end(&self.session, &close.into());
                // The responses to earlier requests are still expected.
                if self.responses.is_empty() {
                    return;
                }
            }
        }
        self.kept.set(0, 0);
        if is_refused {
            self.transport.announce_end(self.guard.stream());
            close_after_client(self.guard.stream(), &self.context.tasks).await;
        }
    }
}

fn frame_memory(reserved: &mut Option<ReservedBytes>) -> Option<&mut FrameMemory> {
    reserved.as_mut()?.memory.as_deref_mut()
}

/// Shuts down the sending half of a socket, then discards input until the client closes too. To
/// close a socket with unread input would reset the connection and lose unsent responses.
async fn close_after_client(stream: &TcpStream, tasks: &Tasks) {
    if stream.shut_down(Shutdown::Write).is_err() {
        return;
    }
    let mut unread = vec![0; 16 << 10];
    let discard = async {
        while stream.readable().await.is_ok() {
            match stream.try_read(&mut unread) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Ok(0) | Err(_) => return,
                Ok(_) => coop::consume_budget().await,
            }
        }
    };
    tokio::select! {
        () = discard => {}
        () = clock::sleep(FINAL_WRITE_TIMEOUT) => {}
        () = tasks.stopped() => {}
    }
}

/// Waits for the handler of the last request; forever if it does not wait.
async fn executed(
    executing: &mut Option<Box<ExecutingRequest>>,
) -> Result<EncodedReply, CloseConnection> {
    let Some(request) = executing else {
        return std::future::pending().await;
    };
    let reply = (&mut request.reply).await;
    *executing = None;
    reply
}

#[cfg(test)]
#[path = "connection_test.rs"]
pub(super) mod tests;
