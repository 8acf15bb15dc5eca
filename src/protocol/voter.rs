//! The API that carries messages between the controllers of Barnabas. Its key is far from Kafka's,
//! and ApiVersions does not list it. `quorum/rpc/wire.rs` defines the messages.

use anyhow::{Result, ensure};
use bytes::Bytes;
use kafka_protocol::protocol::buf::{ByteBuf, ByteBufMut};
use kafka_protocol::protocol::{
    Decodable, Encodable, HeaderVersion, Message, Request, VersionRange,
};

/// A message to another voter, which fills the rest of the frame.
#[derive(Debug, Default)]
pub struct VoterMessageRequest(pub Bytes);

/// The message with which a voter responds.
#[derive(Debug, Default)]
pub struct VoterMessageResponse {
    pub error_code: i16,
    /// The message; after an error, its reason as text.
    pub content: Bytes,
}

impl Request for VoterMessageRequest {
    const KEY: i16 = 16962;
    type Response = VoterMessageResponse;
}

impl Message for VoterMessageRequest {
    const VERSIONS: VersionRange = VersionRange { min: 0, max: 0 };
    const DEPRECATED_VERSIONS: Option<VersionRange> = None;
}

impl Message for VoterMessageResponse {
    const VERSIONS: VersionRange = VoterMessageRequest::VERSIONS;
    const DEPRECATED_VERSIONS: Option<VersionRange> = None;
}

impl HeaderVersion for VoterMessageRequest {
    fn header_version(_: i16) -> i16 {
        1
    }
}

impl HeaderVersion for VoterMessageResponse {
    fn header_version(_: i16) -> i16 {
        0
    }
}

impl Encodable for VoterMessageRequest {
    fn encode<B: ByteBufMut>(&self, out: &mut B, _: i16) -> Result<()> {
        out.put_slice(&self.0);
        Ok(())
    }

    fn compute_size(&self, _: i16) -> Result<usize> {
        Ok(self.0.len())
    }
}

impl Encodable for VoterMessageResponse {
    fn encode<B: ByteBufMut>(&self, out: &mut B, _: i16) -> Result<()> {
        out.put_i16(self.error_code);
        out.put_slice(&self.content);
        Ok(())
    }

    fn compute_size(&self, _: i16) -> Result<usize> {
        Ok(2 + self.content.len())
    }
}

impl Decodable for VoterMessageRequest {
    fn decode<B: ByteBuf>(bytes: &mut B, _: i16) -> Result<Self> {
        Ok(Self(bytes.get_bytes(bytes.remaining())))
    }
}

impl Decodable for VoterMessageResponse {
    fn decode<B: ByteBuf>(bytes: &mut B, _: i16) -> Result<Self> {
        ensure!(bytes.remaining() >= 2, "the error code is missing");
        Ok(Self {
            error_code: bytes.get_i16(),
            content: bytes.get_bytes(bytes.remaining()),
        })
    }
}
