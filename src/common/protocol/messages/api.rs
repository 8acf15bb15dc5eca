//! Implements the traits of the `kafka_protocol` crate for a request and a response of `message!`.

use kafka_protocol::protocol::buf::ByteBuf;

use crate::codec::{self, Field, Limits, Reader};
use crate::layout::{ARRAY_ELEMENTS_MAX, TAGGED_FIELDS_MAX};
use crate::text::STRING_BYTES_MAX;

/// Makes two structs the request and the response of an API. All versions are flexible unless
/// `flexible from` names the first one. A response after `existing` has the traits already.
macro_rules! api {
    ($key:literal [$min:literal ..= $max:literal] $($types:tt)+) => {
        api!($key [$min..=$max, flexible from 0] $($types)+);
    };
    ($key:literal [$min:literal ..= $max:literal, flexible from $flexible:literal]
     $request:ident => existing $response:ident) => {
        impl kafka_protocol::protocol::Request for $request {
            const KEY: i16 = $key;
            type Response = $response;
        }

        api!(@message $request, $min, $max, $flexible, header 1);
    };
    ($key:literal [$min:literal ..= $max:literal, flexible from $flexible:literal]
     $request:ident => $response:ident) => {
        api!($key [$min..=$max, flexible from $flexible] $request => existing $response);
        api!(@message $response, $min, $max, $flexible, header 0);
    };
    (@message $name:ident, $min:literal, $max:literal, $flexible:literal, header $header:literal) => {
        const _: () = {
            use anyhow::{Result, ensure};
            use kafka_protocol::protocol::buf::{ByteBuf, ByteBufMut};
            use kafka_protocol::protocol::{
                Decodable, Encodable, HeaderVersion, Message, VersionRange,
            };
            use $crate::codec::encoded_len;
            use $crate::messages::api::{decode, encode};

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
                fn header_version(version: i16) -> i16 {
                    if version >= $flexible { $header + 1 } else { $header }
                }
            }

            impl Encodable for $name {
                fn encode<B: ByteBufMut>(&self, out: &mut B, version: i16) -> Result<()> {
                    check(version).map(|()| out.put_slice(&encode(self, version, version >= $flexible)))
                }

                fn compute_size(&self, version: i16) -> Result<usize> {
                    check(version).map(|()| encoded_len(self, version, version >= $flexible))
                }
            }

            impl Decodable for $name {
                fn decode<B: ByteBuf>(input: &mut B, version: i16) -> Result<Self> {
                    check(version).and_then(|()| decode(input, version, version >= $flexible))
                }
            }
        };
    };
}

pub(super) use api;

pub(super) fn encode<M: Field>(message: &M, version: i16, flexible: bool) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(USUAL_BYTES);
    codec::encode(message, version, flexible, &mut bytes);
    bytes
}

/// Removes a message from the front of `input`. Like Kafka, it ignores what follows.
pub(super) fn decode<M: Field>(
    input: &mut impl ByteBuf,
    version: i16,
    flexible: bool,
) -> anyhow::Result<M> {
    let bytes = input.peek_bytes(0..input.remaining());
    let mut reader = Reader::new(&bytes, version, flexible).with_limits(LIMITS);
    let message = M::read(&mut reader)?;
    input.advance(bytes.len() - reader.remaining());
    Ok(message)
}

/// The limits for decoding these messages. For responses they are the only protection, since the
/// check in `layout` covers only requests.
pub(super) const LIMITS: Limits = Limits {
    elements: 2 << 20,
    array_elements: ARRAY_ELEMENTS_MAX,
    tags: TAGGED_FIELDS_MAX,
    string_bytes: STRING_BYTES_MAX,
};

/// A message about one partition fits into this many bytes.
const USUAL_BYTES: usize = 128;
