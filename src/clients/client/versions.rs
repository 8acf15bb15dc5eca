//! Limits the version in which a request is sent.

use anyhow::Result;
use kafka_protocol::messages::ApiKey;
use kafka_protocol::protocol::buf::{ByteBuf, ByteBufMut};
use kafka_protocol::protocol::{
    Decodable, Encodable, HeaderVersion, Message, Request, VersionRange,
};

/// A request that is sent in a version of Apache Kafka 4.1, even if the receiver has a newer one.
///
/// A plain request is sent in the newest version that both sides have. This wrapper is for callers
/// that use nothing of the later versions, and so have no reason to depend on their rules. It does
/// not compile for an API that `newest_version` does not list.
#[derive(Debug)]
pub struct UpToKafka41<R>(pub R);

/// The newest version of an API in Apache Kafka 4.1.
const fn newest_version(key: i16) -> i16 {
    match key {
        _ if key == ApiKey::ListOffsets as i16 => 10,
        _ if key == ApiKey::ApiVersions as i16 => 4,
        _ if key == ApiKey::WriteTxnMarkers as i16 => 1,
        _ if key == ApiKey::DescribeLogDirs as i16 => 4,
        _ if key == ApiKey::DeleteGroups as i16 => 2,
        _ if key == ApiKey::AddRaftVoter as i16 => 0,
        _ => panic!("the version of this API in Kafka 4.1 is not listed"),
    }
}

impl<R: Request> Request for UpToKafka41<R> {
    const KEY: i16 = R::KEY;
    type Response = R::Response;
}

impl<R: Request> Message for UpToKafka41<R> {
    const VERSIONS: VersionRange = VersionRange {
        min: R::VERSIONS.min,
        max: newest_version(R::KEY),
    };
    const DEPRECATED_VERSIONS: Option<VersionRange> = R::DEPRECATED_VERSIONS;
}

impl<R: Request> HeaderVersion for UpToKafka41<R> {
    fn header_version(version: i16) -> i16 {
        R::header_version(version)
    }
}

impl<R: Request> Encodable for UpToKafka41<R> {
    fn encode<B: ByteBufMut>(&self, out: &mut B, version: i16) -> Result<()> {
        self.0.encode(out, version)
    }

    fn compute_size(&self, version: i16) -> Result<usize> {
        self.0.compute_size(version)
    }
}

impl<R: Request> Decodable for UpToKafka41<R> {
    fn decode<B: ByteBuf>(input: &mut B, version: i16) -> Result<Self> {
        R::decode(input, version).map(Self)
    }
}
