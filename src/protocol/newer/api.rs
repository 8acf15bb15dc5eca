//! Implements the traits of the `kafka_protocol` crate for a request and a response of `message!`.

use kafka_protocol::protocol::buf::ByteBuf;

use crate::protocol::codec::{self, Field, Limits, Reader};
use crate::protocol::request::READS_MAX;
use crate::protocol::text::STRING_BYTES_MAX;

/// Makes two structs the request and the response of an API whose versions are all flexible.
macro_rules! api {
    ($key:literal [$min:literal ..= $max:literal] $request:ident => $response:ident) => {
        impl kafka_protocol::protocol::Request for $request {
            const KEY: i16 = $key;
            type Response = $response;
        }

        api!(@message $request, $min, $max, header 2);
        api!(@message $response, $min, $max, header 1);
    };
    (@message $name:ident, $min:literal, $max:literal, header $header:literal) => {
        const _: () = {
            use anyhow::{Result, ensure};
            use kafka_protocol::protocol::buf::{ByteBuf, ByteBufMut};
            use kafka_protocol::protocol::{
                Decodable, Encodable, HeaderVersion, Message, VersionRange,
            };
            use $crate::protocol::newer::api::{decode, encode};

            fn check(version: i16) -> Result<()> {
                let name = stringify!($name);
                ensure!(($min..=$max).contains(&version), "{name} has no version {version}");
                Ok(())
            }

            impl Message for $name {
                const VERSIONS: VersionRange = VersionRange { min: $min, max: $max };
                const DEPRECATED_VERSIONS: Option<VersionRange> = None;
            }

            impl HeaderVersion for $name {
                fn header_version(_: i16) -> i16 {
                    $header
                }
            }

            impl Encodable for $name {
                fn encode<B: ByteBufMut>(&self, out: &mut B, version: i16) -> Result<()> {
                    check(version).map(|()| out.put_slice(&encode(self, version)))
                }

                fn compute_size(&self, version: i16) -> Result<usize> {
                    check(version).map(|()| encode(self, version).len())
                }
            }

            impl Decodable for $name {
                fn decode<B: ByteBuf>(input: &mut B, version: i16) -> Result<Self> {
                    check(version).and_then(|()| decode(input, version))
                }
            }
        };
    };
}

pub(super) use api;

pub(super) fn encode<M: Field>(message: &M, version: i16) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(USUAL_BYTES);
    codec::encode(message, version, true, &mut bytes);
    bytes
}

/// Removes a message from the front of `input`. Like Kafka, it ignores what follows.
pub(super) fn decode<M: Field>(input: &mut impl ByteBuf, version: i16) -> anyhow::Result<M> {
    let bytes = input.peek_bytes(0..input.remaining());
    let mut reader = Reader::new(&bytes, version, true).with_limits(LIMITS);
    let message = M::read(&mut reader)?;
    input.advance(bytes.len() - reader.remaining());
    Ok(message)
}

/// The limits of `protocol/request.rs`, where an element takes two reads or more.
pub(super) const LIMITS: Limits = Limits {
    elements: READS_MAX as usize / 2,
    string_bytes: STRING_BYTES_MAX,
};

/// A message about one partition fits into this many bytes.
const USUAL_BYTES: usize = 128;
