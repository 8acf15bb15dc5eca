//! The requests of all APIs behind one type, so that the binary has the code of
//! `intercept` once and not for each API.

use std::any::Any;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use kafka_protocol::protocol::Decodable;

use super::injection::{Amend, Failure, Injectable, Injection};
use super::selection::{Part, PartKinds};
use crate::boxed_response::{BoxedResponse, Response};
use crate::context::RequestContext;
use crate::serve::{Refuse, Reply};
use barnabas_protocol::error::{ErrorCode, Refusal};

/// What the table of APIs has for one that clients send.
#[derive(Clone, Copy)]
pub(crate) struct ClientApi {
    pub(crate) parts: PartKinds,
    /// Returns `None` for a malformed body.
    pub(crate) decode: fn(&Bytes, i16) -> Option<Box<dyn AnyRequest>>,
}

/// A decoded request with its handler.
pub(crate) trait AnyRequest: Send + Sync {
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

type Handler<R> = fn(RequestContext, Arc<R>) -> BoxFuture<'static, Handled<R>>;
type Handled<R> = Result<Reply<<R as Refuse>::Response>, Refusal>;

struct Decoded<R: Injectable> {
    request: R,
    handler: Handler<R>,
}

pub(crate) fn decode<R>(
    body: &Bytes,
    version: i16,
    handler: Handler<R>,
) -> Option<Box<dyn AnyRequest>>
where
    R: Decodable + Injectable<Response: Response>,
{
    let request = R::decode(&mut body.clone(), version).ok()?;
    Some(Box::new(Decoded { request, handler }))
}

impl<R: Injectable<Response: Response>> AnyRequest for Decoded<R> {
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
                    return Box::pin(std::future::ready(Reply::Now(erase(response, None))));
                }
                Injection::Partly(rest, amend) => (rest, Some(amend)),
            },
        };
        ctx.common.amends_response = amend.is_some();
        let request = Arc::new(request);
        let version = ctx.version;
        let handling = (self.handler)(ctx, request.clone());
        Box::pin(handling.map(move |handled| match handled {
            Err(refusal) => Reply::Now(erase(request.refuse(version, &refusal), amend)),
            Ok(Reply::Now(response)) => Reply::Now(erase(response, amend)),
            Ok(Reply::Boxed(response)) => Reply::Now(response),
            Ok(Reply::Pending(response)) => Reply::Pending(erase_later(response, amend)),
            Ok(Reply::PendingInOrder(response)) => {
                Reply::PendingInOrder(erase_later(response, amend))
            }
            Ok(Reply::NoResponse) => Reply::NoResponse,
            Ok(Reply::CloseConnection(cause)) => Reply::CloseConnection(cause),
        }))
    }
}

fn erase<T: Response>(mut response: T, amend: Option<Amend<T>>) -> BoxedResponse {
    if let Some(amend) = amend {
        amend(&mut response);
    }
    BoxedResponse(Box::new(response))
}

fn erase_later<T: Response>(
    response: BoxFuture<'static, T>,
    amend: Option<Amend<T>>,
) -> BoxFuture<'static, BoxedResponse> {
    Box::pin(async { erase(response.await, amend) })
}
