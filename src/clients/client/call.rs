//! A call is a request together with the slot that receives its response. Connections, pools and
//! channels take it as a trait object, so only encoding and decoding are compiled for each API.

use bytes::{Bytes, BytesMut};
use futures_util::future::BoxFuture;
use kafka_protocol::protocol::{Request, StrBytes, VersionRange};

use super::encoding::{decode_response, encode_request};
use super::error::ClientError;

/// A request that a task on any thread can send.
pub trait Callable: Request<Response: Send + Sync> + Sync {}

impl<R: Request<Response: Send + Sync> + Sync> Callable for R {}

/// The future that sends the request of a call and stores its response. It is boxed, so that its
/// code is not compiled again in other crates.
pub(crate) type Exchange<'a> = BoxFuture<'a, Result<(), ClientError>>;

/// A [`Call`] of any API.
pub(crate) trait AnyCall: Send + Sync {
    fn api_key(&self) -> i16;

    /// The versions in which the request can be encoded.
    fn versions(&self) -> VersionRange;

    /// Appends the header and the body of the request to `out`.
    fn encode(
        &self,
        version: i16,
        correlation_id: i32,
        client_id: StrBytes,
        out: &mut BytesMut,
    ) -> anyhow::Result<()>;

    /// Decodes a response with its header, and keeps it.
    fn decode(&mut self, bytes: Bytes, version: i16, correlation_id: i32) -> anyhow::Result<()>;

    /// Whether the response says that the request belongs to another node.
    fn is_misdirected(&self) -> bool;
}

pub(crate) struct Call<'a, R: Request> {
    request: &'a R,
    response: Option<R::Response>,
    is_misdirected: fn(&R::Response) -> bool,
}

impl<'a, R: Request> Call<'a, R> {
    pub(crate) fn new(request: &'a R) -> Self {
        Self::misdirected_if(request, |_| false)
    }

    /// Creates a call for which `is_misdirected` recognizes a response from the wrong node.
    pub(crate) fn misdirected_if(request: &'a R, is_misdirected: fn(&R::Response) -> bool) -> Self {
        Self {
            request,
            response: None,
            is_misdirected,
        }
    }

    /// The response after a successful exchange.
    pub(crate) fn into_response(self) -> R::Response {
        self.response
            .expect("an exchange succeeds only after it has decoded a response")
    }
}

impl<R: Callable> AnyCall for Call<'_, R> {
    fn api_key(&self) -> i16 {
        R::KEY
    }

    fn versions(&self) -> VersionRange {
        R::VERSIONS
    }

    fn encode(
        &self,
        version: i16,
        correlation_id: i32,
        client_id: StrBytes,
        out: &mut BytesMut,
    ) -> anyhow::Result<()> {
        encode_request(self.request, version, correlation_id, Some(client_id), out)
    }

    fn decode(&mut self, bytes: Bytes, version: i16, correlation_id: i32) -> anyhow::Result<()> {
        self.response = Some(decode_response::<R>(bytes, version, correlation_id)?);
        Ok(())
    }

    fn is_misdirected(&self) -> bool {
        self.response.as_ref().is_some_and(self.is_misdirected)
    }
}
