//! Reads the fields of a request in place, as long as they have their simplest form.
//!
//! The simplest form is what the fast paths for Produce and Fetch accept: valid UTF-8, no tagged
//! fields, and arrays of one element. Any other request is left to the general decoder.

use std::ops::RangeInclusive;

use super::frame::SIZE_LEN;
use super::header::RequestPrefix;
use super::text::STRING_BYTES_MAX;
use barnabas_base::varint;

/// How a request names a topic, which depends on its version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestedTopic<'a> {
    Name(&'a str),
    Id(uuid::Uuid),
}

/// The prefix of the first request and the rest of its frame, if it is complete and of this API.
pub(super) fn first_request(
    received: &[u8],
    api_key: i16,
    versions: RangeInclusive<i16>,
) -> Option<(RequestPrefix, &[u8])> {
    let mut fields = Fields::new(received, false);
    let size = fields.length()?;
    let frame = fields.bytes(size)?;
    let prefix = RequestPrefix::parse(frame)?;
    let is_known = prefix.api_key == api_key && versions.contains(&prefix.api_version);
    is_known.then(|| (prefix, &frame[RequestPrefix::LEN..]))
}

/// The beginning of a request whose frame may be incomplete.
pub struct RequestStart<'a> {
    pub prefix: RequestPrefix,
    pub client_id: Option<&'a str>,
    pub(super) rest: &'a [u8],
}

impl<'a> RequestStart<'a> {
    /// `received` begins with the size of the frame.
    pub fn read(received: &'a [u8]) -> Option<Self> {
        let frame = received.get(SIZE_LEN..)?;
        let prefix = RequestPrefix::parse(frame)?;
        let mut fields = Fields::new(&frame[RequestPrefix::LEN..], false);
        Some(Self {
            prefix,
            client_id: fields.string()?,
            rest: fields.rest,
        })
    }
}

/// Each method returns `None` if the field does not have the simple form.
pub(super) struct Fields<'a> {
    pub(super) rest: &'a [u8],
    pub(super) is_flexible: bool,
}

impl<'a> Fields<'a> {
    pub(super) fn new(rest: &'a [u8], is_flexible: bool) -> Self {
        Self { rest, is_flexible }
    }

    pub(super) fn bytes(&mut self, len: usize) -> Option<&'a [u8]> {
        self.rest.split_off(..len)
    }

    pub(super) fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.bytes(N)?.try_into().ok()
    }

    fn compact_length(&mut self) -> Option<i64> {
        Some(i64::from(varint::take_unsigned(&mut self.rest)?) - 1)
    }

    /// The length of an array or of bytes that are not null.
    pub(super) fn length(&mut self) -> Option<usize> {
        let length = if self.is_flexible {
            self.compact_length()?
        } else {
            i32::from_be_bytes(self.array()?).into()
        };
        length.try_into().ok()
    }

    pub(super) fn one_element(&mut self) -> Option<()> {
        (self.length()? == 1).then_some(())
    }

    /// Reads a nullable string. `Some(None)` is null, and `None` is a string that cannot be read.
    pub(super) fn string(&mut self) -> Option<Option<&'a str>> {
        let length = if self.is_flexible {
            self.compact_length()?
        } else {
            i16::from_be_bytes(self.array()?).into()
        };
        if length == -1 {
            return Some(None);
        }
        let len = usize::try_from(length).ok();
        let bytes = self.bytes(len.filter(|len| *len <= STRING_BYTES_MAX)?)?;
        str::from_utf8(bytes).ok().map(Some)
    }

    pub(super) fn topic(&mut self, has_id: bool) -> Option<RequestedTopic<'a>> {
        Some(if has_id {
            RequestedTopic::Id(uuid::Uuid::from_bytes(self.array()?))
        } else {
            RequestedTopic::Name(self.string()??)
        })
    }

    pub(super) fn no_tags(&mut self) -> Option<()> {
        (!self.is_flexible || self.array()? == [0]).then_some(())
    }
}

#[cfg(test)]
pub(super) mod tests {
    use kafka_protocol::messages::RequestHeader;
    use kafka_protocol::protocol::{Encodable, Request};

    use barnabas_os::random::TestRng;

    pub(crate) fn frame<R: Request>(version: i16, correlation_id: i32, request: &R) -> Vec<u8> {
        let header = RequestHeader::default()
            .with_request_api_key(R::KEY)
            .with_request_api_version(version)
            .with_correlation_id(correlation_id)
            .with_client_id(Some("client".into()));
        let mut bytes = Vec::new();
        header
            .encode(&mut bytes, R::header_version(version))
            .unwrap();
        request.encode(&mut bytes, version).unwrap();
        let size = u32::try_from(bytes.len()).unwrap();
        [&size.to_be_bytes(), &bytes[..]].concat()
    }

    /// Changes up to two bytes.
    pub(crate) fn damage(bytes: &mut [u8], rng: &mut TestRng) {
        for _ in 0..rng.next_below(3) {
            let at = rng.next_below(bytes.len());
            bytes[at] = [0, 1, 2, 0x80, 0xff, bytes[at].wrapping_add(1)][rng.next_below(6)];
        }
    }
}
