//! Encodes responses as frames, whether `kafka_protocol` or this crate declares them.

use bytes::{BufMut, BytesMut};
use kafka_protocol::protocol::{Encodable, HeaderVersion};

use super::chunk::{Chunk, Chunks};
use super::fetch::FetchResponseFrame;
use super::header;
use super::produce::ProduceResponseFrame;
use super::share_fetch_frame::ShareFetchFrame;
use super::simple_fetch::SimpleFetchResponse;

/// A response that can be encoded as a frame.
pub trait EncodeResponse: Send + 'static {
    /// Encodes the frame: its size, the header and the body. A response that can list stored state
    /// fails with [`ResponseTooLarge`] beyond `bytes_max`; the others are as long as their requests.
    fn encode_frame(
        self,
        correlation_id: i32,
        version: i16,
        bytes_max: u32,
    ) -> anyhow::Result<Chunks>;
}

/// The size of a response that was not encoded.
#[derive(Debug, thiserror::Error)]
#[error(
    "its response would have {0} bytes, which is too much for this node (request.memory.max.bytes)"
)]
pub struct ResponseTooLarge(pub usize);

impl<T: Encodable + HeaderVersion + Send + 'static> EncodeResponse for T {
    fn encode_frame(
        self,
        correlation_id: i32,
        version: i16,
        bytes_max: u32,
    ) -> anyhow::Result<Chunks> {
        let flexible = T::header_version(version) >= 1;
        let size = 4 + usize::from(flexible) + self.compute_size(version)?;
        if size > bytes_max as usize {
            return Err(ResponseTooLarge(size).into());
        }
        let mut out = BytesMut::with_capacity(4 + size);
        out.put_u32(size.try_into()?);
        header::put_response_header(&mut out, correlation_id, flexible);
        self.encode(&mut out, version)?;
        debug_assert_eq!(out.len(), 4 + size);
        Ok(vec![Chunk::Bytes(out.freeze())])
    }
}

impl EncodeResponse for FetchResponseFrame {
    fn encode_frame(self, correlation_id: i32, version: i16, _: u32) -> anyhow::Result<Chunks> {
        self.encode(correlation_id, version)
    }
}

impl EncodeResponse for ShareFetchFrame {
    fn encode_frame(self, correlation_id: i32, version: i16, _: u32) -> anyhow::Result<Chunks> {
        self.encode(correlation_id, version)
    }
}

impl EncodeResponse for SimpleFetchResponse {
    fn encode_frame(self, correlation_id: i32, version: i16, _: u32) -> anyhow::Result<Chunks> {
        self.encode(correlation_id, version)
    }
}

impl EncodeResponse for ProduceResponseFrame {
    fn encode_frame(self, correlation_id: i32, version: i16, _: u32) -> anyhow::Result<Chunks> {
        Ok(vec![Chunk::Bytes(self.encode(correlation_id, version)?)])
    }
}
