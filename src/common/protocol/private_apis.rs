//! The APIs that only the nodes and the commands of Barnabas use. Their keys are far from Kafka's, and
//! ApiVersions does not list them. A body is one byte string, which the receiving part reads itself.

use anyhow::{Result, ensure};
use bytes::Bytes;
use kafka_protocol::protocol::buf::{ByteBuf, ByteBufMut};
use kafka_protocol::protocol::{
    Decodable, Encodable, HeaderVersion, Message, Request, VersionRange,
};

use crate::error::Refusal;

const VERSIONS: VersionRange = VersionRange { min: 0, max: 0 };

/// Declares a request type for each API key, whose body is opaque bytes, and `is_private`.
macro_rules! private_requests {
    ($($(#[$doc:meta])* $name:ident = $key:literal;)*) => {
        pub fn is_private(key: i16) -> bool {
            [$($key),*].contains(&key)
        }

        $(
            $(#[$doc])*
            #[derive(Debug, Default)]
            pub struct $name(pub Bytes);

            impl Request for $name {
                const KEY: i16 = $key;
                type Response = PrivateResponse;
            }

            impl Message for $name {
                const VERSIONS: VersionRange = VERSIONS;
                const DEPRECATED_VERSIONS: Option<VersionRange> = None;
            }

            impl HeaderVersion for $name {
                fn header_version(_: i16) -> i16 {
                    1
                }
            }

            impl Encodable for $name {
                fn encode<B: ByteBufMut>(&self, out: &mut B, _: i16) -> Result<()> {
                    out.put_slice(&self.0);
                    Ok(())
                }

                fn compute_size(&self, _: i16) -> Result<usize> {
                    Ok(self.0.len())
                }
            }

            impl Decodable for $name {
                fn decode<B: ByteBuf>(bytes: &mut B, _: i16) -> Result<Self> {
                    Ok(Self(bytes.get_bytes(bytes.remaining())))
                }
            }
        )*
    };
}

private_requests! {
    /// A message to another voter, as `quorum/rpc/wire.rs` defines it.
    VoterMessageRequest = 16962;
    /// A message to the schema registry of another broker, as `schema_registry/peers.rs` defines it.
    RegistryMessageRequest = 16963;
    /// A task of the console of another broker, as `api/dispatch/console/task.rs` defines it.
    ConsoleMessageRequest = 16964;
    /// A step of the backup, as `backup/saving/messages.rs` defines it.
    BackupMessageRequest = 16965;
    /// Batches from `barnabas restore --topic`, as `backup/restoring/topic.rs` defines them.
    RestoreRecordsRequest = 16966;
    /// Changes the links of mirrored topics. `mirror.rs` defines this request and those below.
    AlterMirrorsRequest = 16967;
    DescribeMirrorsRequest = 16968;
    MirrorRecordsRequest = 16969;
    MirrorOffsetsRequest = 16970;
    ReportMirrorsRequest = 16971;
}

#[derive(Debug, Default)]
pub struct PrivateResponse {
    pub error_code: i16,
    /// The message; after an error, its reason as text.
    pub content: Bytes,
}

impl PrivateResponse {
    pub fn refusing(refusal: &Refusal) -> Self {
        Self {
            error_code: refusal.code.code(),
            content: refusal.message_or_default().to_owned().into(),
        }
    }
}

impl Message for PrivateResponse {
    const VERSIONS: VersionRange = VERSIONS;
    const DEPRECATED_VERSIONS: Option<VersionRange> = None;
}

impl HeaderVersion for PrivateResponse {
    fn header_version(_: i16) -> i16 {
        0
    }
}

impl Encodable for PrivateResponse {
    fn encode<B: ByteBufMut>(&self, out: &mut B, _: i16) -> Result<()> {
        out.put_i16(self.error_code);
        out.put_slice(&self.content);
        Ok(())
    }

    fn compute_size(&self, _: i16) -> Result<usize> {
        Ok(2 + self.content.len())
    }
}

impl Decodable for PrivateResponse {
    fn decode<B: ByteBuf>(bytes: &mut B, _: i16) -> Result<Self> {
        ensure!(bytes.remaining() >= 2, "the error code is missing");
        Ok(Self {
            error_code: bytes.get_i16(),
            content: bytes.get_bytes(bytes.remaining()),
        })
    }
}
