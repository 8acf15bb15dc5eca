//! The requests of all APIs behind one type, so that the binary has the code of
//! `intercept` once and not for each API.

use std::any::Any;
use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;

use super::injection::{Amend, Failure, Injectable, Injection};
use super::selection::{Part, PartKinds};
use barnabas_api_common::boxed_response::BoxedResponse;
use barnabas_api_common::context::RequestContext;
use barnabas_api_common::serve::{ReceivedRequest, Reply};
use barnabas_protocol::error::ErrorCode;

/// What injected faults need of an API.
#[derive(Clone, Copy)]
pub struct ClientApi {
    pub parts: PartKinds,
    /// Returns `None` for a malformed body.
    pub(crate) decode: fn(&ReceivedRequest, i16) -> Option<Box<dyn AnyRequest>>,
}

/// A decoded request of any API. The methods call those of `Injectable` and `Refuse`.
pub(crate) trait AnyRequest: Send + Sync {
    /// Lists the partitions, topics, groups or transactions that the request names.
    fn parts(&mut self, ctx: &RequestContext) -> Vec<Part>;
    fn can_fail(&self, ctx: &RequestContext, parts: &[Part], code: ErrorCode) -> bool;
    fn expects_response(&self) -> bool;
    fn is_replication(&self) -> bool;
    fn as_any(&mut self) -> &mut dyn Any;
    fn hold_back_records(&mut self);
    /// Executes the parts that `failure` does not hit.
    fn execute(
        self: Box<Self>,
        ctx: RequestContext,
        failure: Option<&Failure>,
    ) -> BoxFuture<'static, Reply<BoxedResponse>>;
}

pub(super) fn decode<R: Injectable>(
    call: &ReceivedRequest,
    version: i16,
) -> Option<Box<dyn AnyRequest>> {
    let request = R::decode_body(call, version)?;
    Some(Box::new(Decoded { request }))
}

struct Decoded<R> {
    request: R,
}

impl<R: Injectable> AnyRequest for Decoded<R> {
    fn parts(&mut self, ctx: &RequestContext) -> Vec<Part> {
        let mut parts = Vec::new();
        self.request.retain_parts(ctx, &mut |part| {
            parts.push(part);
            true
        });
        parts
    }

    fn can_fail(&self, ctx: &RequestContext, parts: &[Part], code: ErrorCode) -> bool {
        self.request.can_fail(ctx, parts, code)
    }

    fn expects_response(&self) -> bool {
        self.request.expects_response()
    }

    fn is_replication(&self) -> bool {
        self.request.is_replication()
    }

    fn as_any(&mut self) -> &mut dyn Any {
        &mut self.request
    }

    fn hold_back_records(&mut self) {
        self.request.hold_back_records();
    }

    fn execute(
        self: Box<Self>,
        mut ctx: RequestContext,
        failure: Option<&Failure>,
    ) -> BoxFuture<'static, Reply<BoxedResponse>> {
        let (request, amend) = match failure {
            None => (self.request, None),
            Some(failure) => match self.request.inject(&ctx, failure) {
                Injection::Whole(response) => {
                    return Box::pin(std::future::ready(Reply::Now(erase::<R>(response, None))));
                }
                Injection::Partly(rest, amend) => (rest, Some(amend)),
            },
        };
        ctx.common.amends_response = amend.is_some();
        let request = Arc::new(request);
        let version = ctx.version;
        let handling = R::handle(ctx, request.clone());
        Box::pin(handling.map(move |handled| match handled {
            Err(refusal) => Reply::Now(erase::<R>(request.refuse(version, &refusal), amend)),
            Ok(Reply::Now(response)) => Reply::Now(erase::<R>(response, amend)),
            Ok(Reply::Boxed(response)) => Reply::Now(response),
            Ok(Reply::Pending(response)) => Reply::Pending(erase_later::<R>(response, amend)),
            Ok(Reply::PendingInOrder(response)) => {
                Reply::PendingInOrder(erase_later::<R>(response, amend))
            }
            Ok(Reply::NoResponse) => Reply::NoResponse,
            Ok(Reply::CloseConnection(cause)) => Reply::CloseConnection(cause),
        }))
    }
}

/// Adds the injected errors to a response, and boxes it so that its type no longer matters.
fn erase<R: Injectable>(
    mut response: R::Response,
    amend: Option<Amend<R::Response>>,
) -> BoxedResponse {
    if let Some(amend) = amend {
        amend(&mut response);
    }
    R::boxed(response)
}

/// Like `erase`, for a pending response.
fn erase_later<R: Injectable>(
    response: BoxFuture<'static, R::Response>,
    amend: Option<Amend<R::Response>>,
) -> BoxFuture<'static, BoxedResponse> {
    Box::pin(async { erase::<R>(response.await, amend) })
}
