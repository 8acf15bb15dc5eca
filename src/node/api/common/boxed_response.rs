//! The responses of all APIs behind one type.

use std::any::Any;

use crate::response_errors::{ResponseError, ResponseErrors};
use crate::throttle::ThrottledResponse;
use barnabas_protocol::chunk::Chunks;
use barnabas_protocol::fetch::FetchResponseFrame;
use barnabas_protocol::response::EncodeResponse;

/// The response of any API, as a trait object.
pub trait Response: Any + Send + ThrottledResponse + ResponseErrors {
    /// Calls `encode_frame`, which takes `self` by value and so cannot be called on a trait object.
    fn encode_boxed(
        self: Box<Self>,
        correlation_id: i32,
        version: i16,
        bytes_max: u32,
    ) -> anyhow::Result<Chunks>;
}

impl<T: EncodeResponse + ThrottledResponse + ResponseErrors> Response for T {
    fn encode_boxed(
        self: Box<Self>,
        correlation_id: i32,
        version: i16,
        bytes_max: u32,
    ) -> anyhow::Result<Chunks> {
        (*self).encode_frame(correlation_id, version, bytes_max)
    }
}

pub struct BoxedResponse(pub Box<dyn Response>);

impl BoxedResponse {
    pub fn as_fetch(&mut self) -> Option<&mut FetchResponseFrame> {
        (&mut *self.0 as &mut dyn Any).downcast_mut()
    }
}

impl EncodeResponse for BoxedResponse {
    fn encode_frame(
        self,
        correlation_id: i32,
        version: i16,
        bytes_max: u32,
    ) -> anyhow::Result<Chunks> {
        self.0.encode_boxed(correlation_id, version, bytes_max)
    }
}

impl ThrottledResponse for BoxedResponse {
    fn throttle_time_ms(&mut self) -> Option<&mut i32> {
        self.0.throttle_time_ms()
    }
}

impl ResponseErrors for BoxedResponse {
    fn visit_errors(&self, visit: &mut dyn FnMut(&ResponseError<'_>)) {
        self.0.visit_errors(visit);
    }
}
