//! Decodes request bodies with the `kafka_protocol` crate, and adds Kafka's rules for strings and a
//! limit on memory.
//!
//! - Malformed UTF-8 is replaced as in Java. The crate refuses such strings, so the body is then
//!   decoded a second time with repaired strings.
//! - A string has at most 32767 bytes in every encoding.
//! - The number of fields in a body is limited by [`READS_MAX`]. A decoded field may need 40 times
//!   the memory of its encoding, so the limit on the frame size is not sufficient.

use std::borrow::Cow;
use std::ops::Range;
use std::panic::Location;
use std::str::Utf8Error;
use std::sync::LazyLock;

use anyhow::bail;
use bytes::{Buf, Bytes};
use kafka_protocol::messages::SaslHandshakeRequest;
use kafka_protocol::messages::describe_user_scram_credentials_request::UserName;
use kafka_protocol::protocol::Decodable;
use kafka_protocol::protocol::buf::{ByteBuf, NotEnoughBytesError};

use super::text::{self, STRING_BYTES_MAX};

/// Maximum number of reads while a body is decoded; a field takes one or two reads. An OffsetCommit
/// for 600,000 partitions stays below the limit. The smallest fields, decoded up to this limit,
/// take less than 300 MB.
pub(super) const READS_MAX: u32 = 4 << 20;

/// Decodes the body of a request.
pub fn decode<R: Decodable>(body: &Bytes, version: i16) -> anyhow::Result<R> {
    let mut source = RequestSource::new(body, StringMode::Unchanged);
    match R::decode(&mut source, version) {
        Err(error) if error.is::<Utf8Error>() => {
            source = RequestSource::new(body, StringMode::Repaired);
            let decoded = R::decode(&mut source, version);
            source.explain_error(decoded)
        }
        decoded => source.explain_error(decoded),
    }
}

/// How strings are passed to the `kafka_protocol` crate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum StringMode {
    Unchanged,
    /// Malformed UTF-8 in strings is replaced by U+FFFD.
    Repaired,
    /// Strings are unchanged, and the location in the crate's source code that reads them is
    /// recorded.
    RecordReadLocation,
}

/// The input of the `kafka_protocol` crate: the bytes of a body, with the additional limits.
struct RequestSource<'a> {
    body: &'a Bytes,
    position: usize,
    reads_left: u32,
    strings: StringMode,
    too_long_string_bytes: Option<usize>,
    string_read_location: Option<&'static Location<'static>>,
}

impl<'a> RequestSource<'a> {
    fn new(body: &'a Bytes, strings: StringMode) -> Self {
        Self {
            body,
            position: 0,
            reads_left: READS_MAX,
            strings,
            too_long_string_bytes: None,
            string_read_location: None,
        }
    }

    /// Replaces the crate's error about missing bytes by an error about the limit that caused it.
    fn explain_error<T>(&self, decoded: anyhow::Result<T>) -> anyhow::Result<T> {
        if let Some(length) = self.too_long_string_bytes {
            bail!("a string has {length} bytes, the maximum is {STRING_BYTES_MAX}");
        }
        if self.reads_left == 0 {
            bail!("the request has too many fields (more than {READS_MAX} reads)");
        }
        decoded
    }

    fn check_string(&mut self, mut bytes: Bytes) -> Result<Bytes, NotEnoughBytesError> {
        if self.strings == StringMode::Repaired
            && let Cow::Owned(mended) = text::decode_lossy(&bytes)
        {
            bytes = mended.into();
        }
        if bytes.len() > STRING_BYTES_MAX {
            self.too_long_string_bytes = Some(bytes.len());
            return Err(NotEnoughBytesError);
        }
        Ok(bytes)
    }
}

impl Buf for RequestSource<'_> {
    fn remaining(&self) -> usize {
        self.body.len() - self.position
    }

    fn chunk(&self) -> &[u8] {
        &self.body[self.position..]
    }

    fn advance(&mut self, count: usize) {
        self.position += count;
        self.reads_left = self.reads_left.saturating_sub(1);
        if self.reads_left == 0 {
            self.position = self.body.len();
        }
    }
}

impl ByteBuf for RequestSource<'_> {
    fn peek_bytes(&mut self, range: Range<usize>) -> Bytes {
        let start = self.position;
        self.body.slice(start + range.start..start + range.end)
    }

    fn get_bytes(&mut self, size: usize) -> Bytes {
        let bytes = self.peek_bytes(0..size);
        self.advance(size);
        bytes
    }

    #[track_caller]
    fn try_get_bytes(&mut self, size: usize) -> Result<Bytes, NotEnoughBytesError> {
        if self.remaining() < size {
            return Err(NotEnoughBytesError);
        }
        let bytes = self.get_bytes(size);
        let reader = Location::caller();
        if self.strings == StringMode::RecordReadLocation {
            self.string_read_location = Some(reader);
            return Ok(bytes);
        }
        match reads_string(reader) {
            true => self.check_string(bytes),
            false => Ok(bytes),
        }
    }
}

/// The source locations in the `kafka_protocol` crate that read strings, in classic and in compact
/// encoding. Byte fields have the same encoding, so only the caller's location tells them apart.
static STRING_READ_LOCATIONS: LazyLock<[Option<&'static Location<'static>>; 2]> =
    LazyLock::new(|| {
        [
            string_read_location::<SaslHandshakeRequest>(b"\0\x01a"),
            string_read_location::<UserName>(b"\x02a\0"),
        ]
    });

/// Returns the source location in the `kafka_protocol` crate that reads the only string of
/// `message`.
fn string_read_location<M: Decodable>(
    message: &'static [u8],
) -> Option<&'static Location<'static>> {
    let message = Bytes::from_static(message);
    let mut source = RequestSource::new(&message, StringMode::RecordReadLocation);
    M::decode(&mut source, 0).ok()?;
    source.string_read_location
}

fn reads_string(location: &Location<'_>) -> bool {
    let mut known = STRING_READ_LOCATIONS.iter().flatten();
    known.any(|known| std::ptr::eq(*known, location) || *known == location)
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
    use kafka_protocol::messages::{GroupId, JoinGroupRequest, MetadataRequest};
    use kafka_protocol::protocol::{Encodable, StrBytes};

    use super::*;

    fn text(text: &str) -> StrBytes {
        StrBytes::from_string(text.to_owned())
    }

    fn encoded<M: Encodable>(message: &M, version: i16) -> Vec<u8> {
        let mut bytes = BytesMut::new();
        message.encode(&mut bytes, version).unwrap();
        bytes.to_vec()
    }

    /// An update of the `kafka_protocol` crate might read strings and byte fields at the same
    /// source location. This test would fail then.
    #[test]
    fn malformed_strings_are_repaired_and_byte_fields_are_unchanged() {
        let binary = b"\xff\x00#\xfe";
        for version in 0..=9 {
            let protocol = JoinGroupRequestProtocol::default()
                .with_name(text("n#"))
                .with_metadata(Bytes::from_static(binary));
            let mut request = JoinGroupRequest::default()
                .with_group_id(GroupId(text("M#ller")))
                .with_member_id(text("valid"))
                .with_protocol_type(text("#"))
                .with_protocols(vec![protocol]);
            if version >= 6 {
                let tag = Bytes::from_static(binary);
                request.unknown_tagged_fields.insert(7, tag);
            }
            let mut bytes = encoded(&request, version);
            let marks = bytes.iter_mut().filter(|byte| **byte == b'#');
            marks.for_each(|mark| *mark = 0xfc);

            let read: JoinGroupRequest = decode(&bytes.into(), version).unwrap();
            let binary = Bytes::from_static(b"\xff\x00\xfc\xfe");
            assert_eq!(read.group_id.0.as_str(), "M\u{fffd}ller", "v{version}");
            assert_eq!(read.member_id.as_str(), "valid");
            assert_eq!(read.protocol_type.as_str(), "\u{fffd}");
            assert_eq!(read.protocols[0].name.as_str(), "n\u{fffd}");
            assert_eq!(read.protocols[0].metadata, binary);
            let tags = read.unknown_tagged_fields.values();
            assert!(tags.into_iter().all(|tag| *tag == binary));
        }
    }

    #[test]
    fn a_repaired_string_has_at_most_32767_bytes() {
        let group = |length| {
            let group = GroupId(text(&"#".repeat(length)));
            encoded(&JoinGroupRequest::default().with_group_id(group), 9)
        };
        let read = |bytes: Vec<u8>| decode::<JoinGroupRequest>(&bytes.into(), 9);
        assert!(read(group(32_767)).is_ok());
        let error = read(group(32_768)).unwrap_err().to_string();
        assert!(error.contains("32768 bytes"), "{error}");

        let mut malformed = group(20_000);
        let marks = malformed.iter_mut().filter(|byte| **byte == b'#');
        marks.for_each(|mark| *mark = 0xfc);
        let error = read(malformed).unwrap_err().to_string();
        assert!(error.contains("60000 bytes"), "{error}");
    }

    #[test]
    fn a_body_of_too_many_fields_is_refused() {
        let empty_names = |count: u32| {
            let names = usize::try_from(count).unwrap() * 2;
            let body = [&count.to_be_bytes()[..], &vec![0; names]].concat();
            decode::<MetadataRequest>(&body.into(), 0)
        };
        let read = empty_names(1 << 20).unwrap();
        assert_eq!(read.topics.map(|topics| topics.len()), Some(1 << 20));
        let error = empty_names(READS_MAX).unwrap_err().to_string();
        assert!(error.contains("too many fields"), "{error}");
    }
}
