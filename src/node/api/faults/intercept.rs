//! Executes a client's request under the rules of injected faults, and writes it into the journal.
//! A rule hits the requests that it selects, and within them the selected parts: partitions,
//! topics, groups or transactions.
//!
//! | effect | what happens |
//! |---|---|
//! | delay | The request waits before it is executed, and the later ones of its connection with it. |
//! | disconnect | The connection is closed after the earlier responses. No later request is executed. |
//! | error | The hit parts are not executed. With acks=0 the connection is closed, as in Kafka. |
//! | throttle | The response has the time, and the connection then reads nothing for that time. |

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;

use super::any_api::{AnyRequest, ClientApi};
use super::controls::BrokerControls;
use super::fetch;
use super::injection::Failure;
use super::journal::Outcome;
use super::observe::Awaited;
use super::rule::{Disconnect, Effects};
use super::selection::RequestOutline;
use super::table::{FaultId, Hit};
use barnabas_api_common::boxed_response::BoxedResponse;
use barnabas_api_common::context::RequestContext;
use barnabas_api_common::response_errors::ResponseErrors;
use barnabas_api_common::serve::{Execution, ReceivedRequest, Reply, ReplyFuture};
use barnabas_api_common::throttle::ThrottledResponse;
use barnabas_os::clock;
use barnabas_os::per_worker::WorkerRef;
use barnabas_protocol::error::ErrorCode;

/// The client id with which a test package checks the address of the cluster.
pub const PROBE_CLIENT: &str = "barnabas-probe";

/// Executes a request under the rules. A request that is malformed, or comes from a follower or a
/// test package, goes to the handler `exempt` instead, and is not written into the journal.
pub fn intercept(
    controls: &Arc<BrokerControls>,
    api: ClientApi,
    ctx: RequestContext,
    call: ReceivedRequest,
    exempt: fn(RequestContext, ReceivedRequest) -> ReplyFuture,
) -> ReplyFuture {
    let decoded = (api.decode)(&call, ctx.version);
    let is_probe = ctx.client_id.as_deref() == Some(PROBE_CLIENT);
    let Some(mut request) = decoded.filter(|it| !is_probe && !it.is_replication()) else {
        return exempt(ctx, call);
    };
    let mut execution = Execution::of_request(&ctx, &call);
    let outline = RequestOutline {
        api: ctx.api_name,
        version: ctx.version,
        node: ctx.node.node_id,
        client: ctx.client_id.as_deref().unwrap_or_default().to_owned(),
        parts: request.parts(&ctx),
    };
    let positions = &controls.requests.positions;
    let interception = Interception {
        awaited: positions.observe_request(&ctx, request.as_any(), &outline.parts),
        entry: OpenEntry {
            controls: controls.clone(),
            sequence: controls.requests.journal.add(&outline, clock::wall_ms()),
            outcome: Outcome::Disconnected,
            errors: Vec::new(),
        },
        ctx,
        outline,
        seen: 0,
        hit: None,
    };
    Box::pin(async move {
        let run = interception.run(request).boxed();
        let reply = execution.run(run).await;
        execution.finish(reply.unwrap_or_else(Reply::CloseConnection))
    })
}

/// One request on its way through the rules, its handler and the journal.
struct Interception {
    entry: OpenEntry,
    ctx: RequestContext,
    outline: RequestOutline,
    /// The newest rule with which the request was compared.
    seen: FaultId,
    hit: Option<Hit>,
    /// What `Positions` has to record if the response has no error.
    awaited: Option<Awaited>,
}

impl Interception {
    /// Applies the effects of the matching rule around the execution of the request. An error is
    /// the reason to close the connection.
    async fn run(
        mut self,
        mut request: Box<dyn AnyRequest>,
    ) -> Result<Reply<BoxedResponse>, String> {
        let ctx = &self.ctx;
        let parts = &self.outline.parts;
        let can_fail = |code| request.can_fail(ctx, parts, code);
        self.hit = self
            .entry
            .take_hit(&self.outline, &mut self.seen, &can_fail);
        self.begin_effects().await?;
        if self.effects().throttle_ms > 0 {
            request.hold_back_records();
        }
        let expects_response = request.expects_response();
        let is_incremental_fetch = request.as_any().downcast_ref().map(fetch::is_incremental);
        let controls = self.entry.controls.requests.clone();
        let resets = &controls.resets;
        let mut last_reset = None;
        if matches!(self.outline.api, "Fetch" | "ShareFetch") {
            last_reset = Some(resets.finished().await);
        }
        resets.resume_transaction(&self.outline).await;
        resets.raise_commit(request.as_any(), self.ctx.image());
        let failure = self.failure();
        let reply = request.execute(self.ctx.clone(), failure.as_ref()).await;
        let disconnects = self.effects().disconnect.is_some();
        let mut response = match reply {
            Reply::Now(response) | Reply::Boxed(response) => response,
            Reply::Pending(response) | Reply::PendingInOrder(response)
                if disconnects || is_incremental_fetch.is_some() =>
            {
                response.await
            }
            Reply::Pending(it) => return Ok(Reply::Pending(it.map(|it| self.respond(it)).boxed())),
            Reply::PendingInOrder(it) => {
                return Ok(Reply::PendingInOrder(Box::pin(async move {
                    let mut response = it.await;
                    controls
                        .resets
                        .remove_old_records(last_reset, &mut response)
                        .await;
                    self.respond(response)
                })));
            }
            Reply::NoResponse if disconnects || failure.is_some() => {
                self.entry.errors.extend(failure.map(|it| it.code));
                return Err(self.cause("after"));
            }
            Reply::NoResponse => {
                self.entry.outcome = Outcome::NoResponse;
                return Ok(Reply::NoResponse);
            }
            Reply::CloseConnection(cause) => return Err(cause),
        };
        if let Some(is_incremental) = is_incremental_fetch {
            self.finish_fetch(&mut response, is_incremental).await?;
        }
        resets.remove_old_records(last_reset, &mut response).await;
        if self.effects().disconnect.is_some() {
            self.entry.note_errors(&response);
            return Err(self.cause("after"));
        }
        if !expects_response {
            self.entry.note_errors(&response);
            let code = self.entry.errors.first().map_or("an error", |it| it.name());
            return Err(format!("a Produce request with acks=0 failed with {code}"));
        }
        Ok(Reply::Now(self.respond(response)))
    }

    /// Applies the effects that precede the execution.
    async fn begin_effects(&mut self) -> Result<(), String> {
        let effects = self.effects();
        if let Some(hit) = self.hit.as_mut().filter(|_| effects.delay_ms > 0) {
            tokio::select! {
                biased;
                () = self.ctx.node.shutdown.stopped() => {
                    return Err(format!("the node stops while fault {} delays a request", hit.id));
                }
                () = hit.deleted() => {}
                () = clock::sleep(Duration::from_millis(effects.delay_ms.into())) => {}
            }
            let newest = self.ctx.node.metadata.borrow().clone();
            self.ctx.common.metadata = WorkerRef::new(newest);
        }
        if effects.disconnect == Some(Disconnect::Before) {
            return Err(self.cause("before"));
        }
        self.ctx.session.read_pause.set_ms(effects.throttle_ms);
        Ok(())
    }

    /// Rules that were added while a fetch was waiting apply too. A consumer nearly always has such
    /// a fetch, which would otherwise carry the next records past a new rule.
    async fn finish_fetch(
        &mut self,
        response: &mut BoxedResponse,
        is_incremental: bool,
    ) -> Result<(), String> {
        let Some(frame) = response.as_fetch() else {
            return Ok(());
        };
        if self.hit.is_none() && self.meets_newer_rules() {
            let can_fail = |code| fetch::can_fail(is_incremental, &self.outline.parts, code);
            self.hit = self
                .entry
                .take_hit(&self.outline, &mut self.seen, &can_fail);
            self.begin_effects().await?;
            if let Some(failure) = self.failure() {
                fetch::fail(&self.ctx, frame, &failure);
            }
        }
        let effects = self.effects();
        if effects.throttle_ms > 0 && effects.error.is_none() {
            fetch::hold_back(&self.ctx, frame, is_incremental);
        }
        Ok(())
    }

    /// Whether rules were added since the request was compared, and its client is still connected.
    /// The last fetch of a closed consumer must not use up a rule that is meant for the next one.
    fn meets_newer_rules(&self) -> bool {
        let controls = &self.entry.controls;
        let session = &self.ctx.session;
        controls.requests.faults.has_rules_after(self.seen)
            && !controls
                .connections
                .has_client_left(&session.listener, session.peer)
    }

    /// Sets the injected throttle time, and records the response in the journal and in `Positions`.
    fn respond(mut self, mut response: BoxedResponse) -> BoxedResponse {
        if let Some(field) = response.throttle_time_ms() {
            *field = self.effects().throttle_ms.cast_signed().max(*field);
        }
        self.entry.note_errors(&response);
        if let Some(awaited) = self.awaited.take().filter(|_| self.entry.errors.is_empty()) {
            let positions = &self.entry.controls.requests.positions;
            positions.observe_response(&self.ctx, awaited, &*response.0);
        }
        self.entry.outcome = Outcome::Responded;
        response
    }

    fn effects(&self) -> Effects {
        let hit = self.hit.as_ref();
        hit.map(|hit| hit.rule.effects).unwrap_or_default()
    }

    fn failure(&self) -> Option<Failure> {
        let rule = &self.hit.as_ref()?.rule;
        Some(Failure {
            code: rule.effects.error?,
            selection: rule.selection.clone(),
        })
    }

    /// The reason for closing the connection; `when` is "before" or "after".
    fn cause(&self, when: &str) -> String {
        let id = self.hit.as_ref().map_or(0, |hit| hit.id);
        let api = self.outline.api;
        format!("fault {id} disconnects {when} the execution of {api}")
    }
}

/// The entry of a request in the journal. It gets its outcome when dropped, which precedes the
/// response and also happens if the connection ends first.
struct OpenEntry {
    controls: Arc<BrokerControls>,
    sequence: u64,
    outcome: Outcome,
    errors: Vec<ErrorCode>,
}

impl OpenEntry {
    /// Calls `FaultTable::take_hit`, and writes the id of the rule that hits into this entry.
    fn take_hit(
        &self,
        request: &RequestOutline,
        seen: &mut FaultId,
        can_fail: &dyn Fn(ErrorCode) -> bool,
    ) -> Option<Hit> {
        let hit = self
            .controls
            .requests
            .faults
            .take_hit(request, seen, can_fail)?;
        let journal = &self.controls.requests.journal;
        journal.update(self.sequence, |entry| entry.fault = Some(hit.id));
        Some(hit)
    }

    fn note_errors(&mut self, response: &BoxedResponse) {
        response.visit_errors(&mut |error| {
            let code = ErrorCode::from_code(error.code).filter(|code| !self.errors.contains(code));
            self.errors.extend(code);
        });
    }
}

impl Drop for OpenEntry {
    fn drop(&mut self) {
        self.controls
            .requests
            .journal
            .update(self.sequence, |entry| {
                entry.outcome = self.outcome;
                entry.errors = std::mem::take(&mut self.errors);
            });
    }
}
