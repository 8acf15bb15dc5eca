//! Reads ASN.1 values in DER and BER (X.690), as certificates and key stores contain them.
//!
//! The crate `der` rejects the indefinite lengths and split octet strings of BER, with which
//! Windows, NSS and Bouncy Castle write PKCS#12 files. The reader copies nothing, and its work is
//! limited by the length of its input.

use std::borrow::Cow;

pub(super) const BOOLEAN: u8 = 0x01;
pub(super) const INTEGER: u8 = 0x02;
pub(super) const BIT_STRING: u8 = 0x03;
pub(super) const OCTET_STRING: u8 = 0x04;
pub(super) const OID: u8 = 0x06;
pub(super) const UTC_TIME: u8 = 0x17;
pub(super) const GENERALIZED_TIME: u8 = 0x18;
pub(super) const SEQUENCE: u8 = 0x30;
pub(super) const SET: u8 = 0x31;

/// The bit of a tag that marks a value made of other values.
const CONSTRUCTED: u8 = 0x20;

/// The number of values with indefinite length that may contain each other.
const MAX_INDEFINITE_DEPTH: u8 = 16;

/// The tag of the context-specific field `[number]` that wraps another value.
pub(super) const fn explicit(number: u8) -> u8 {
    0xa0 | number
}

/// The tag of the context-specific field `[number]` that replaces the tag of a primitive value.
pub(super) const fn implicit(number: u8) -> u8 {
    0x80 | number
}

/// Bytes that are not the expected ASN.1 value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the ASN.1 structure is damaged")]
pub(super) struct Malformed;

/// One value with its tag.
#[derive(Debug, Clone, Copy)]
pub(super) struct Value<'a> {
    pub(super) tag: u8,
    pub(super) content: &'a [u8],
    /// The whole encoding, with the tag and the length.
    pub(super) encoding: &'a [u8],
}

impl<'a> Value<'a> {
    /// Reads the values that this one contains.
    pub(super) fn reader(self) -> Reader<'a> {
        Reader { rest: self.content }
    }
}

/// Reads one value after another.
#[derive(Debug, Clone, Copy)]
pub(super) struct Reader<'a> {
    rest: &'a [u8],
}

impl<'a> Reader<'a> {
    pub(super) fn new(bytes: &'a [u8]) -> Self {
        Self { rest: bytes }
    }

    pub(super) fn is_at_end(&self) -> bool {
        self.rest.is_empty()
    }

    /// The next value of any type.
    pub(super) fn value(&mut self) -> Result<Value<'a>, Malformed> {
        let (value, rest) = split_value(self.rest, 0)?;
        self.rest = rest;
        Ok(value)
    }

    /// The next value, which must have this tag.
    pub(super) fn expect(&mut self, tag: u8) -> Result<Value<'a>, Malformed> {
        let value = self.value()?;
        if value.tag == tag {
            Ok(value)
        } else {
            Err(Malformed)
        }
    }

    /// The next value if it has this tag.
    pub(super) fn optional(&mut self, tag: u8) -> Result<Option<Value<'a>>, Malformed> {
        match self.rest.first() {
            Some(next) if *next == tag => self.value().map(Some),
            _ => Ok(None),
        }
    }

    /// The contents of the next value, which must be a sequence.
    pub(super) fn sequence(&mut self) -> Result<Self, Malformed> {
        Ok(self.expect(SEQUENCE)?.reader())
    }

    /// The encoded object identifier that follows, without its tag.
    pub(super) fn oid(&mut self) -> Result<&'a [u8], Malformed> {
        Ok(self.expect(OID)?.content)
    }

    /// The octet string that follows. BER can split it into several.
    pub(super) fn octets(&mut self) -> Result<Cow<'a, [u8]>, Malformed> {
        join_octets(self.value()?, OCTET_STRING)
    }

    /// The integer that follows, if it is not negative and has at most 32 bits.
    pub(super) fn small_integer(&mut self) -> Result<u32, Malformed> {
        let digits = self.expect(INTEGER)?.content;
        let sign = digits.first().ok_or(Malformed)?;
        if *sign >= 0x80 || digits.len() > 5 {
            return Err(Malformed);
        }
        let value = digits
            .iter()
            .fold(0, |sum: u64, digit| sum << 8 | u64::from(*digit));
        value.try_into().map_err(|_| Malformed)
    }
}

/// The bytes of an octet string with the given tag, which can be split into several (X.690 8.7.3).
pub(super) fn join_octets(value: Value<'_>, tag: u8) -> Result<Cow<'_, [u8]>, Malformed> {
    if value.tag == tag {
        return Ok(Cow::Borrowed(value.content));
    }
    if value.tag != tag | CONSTRUCTED {
        return Err(Malformed);
    }
    let mut parts = value.reader();
    let mut joined = Vec::new();
    while !parts.is_at_end() {
        joined.extend_from_slice(parts.expect(OCTET_STRING)?.content);
    }
    Ok(Cow::Owned(joined))
}

/// The DER of a value whose content is these parts.
pub(super) fn encode(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let length: usize = parts.iter().map(|part| part.len()).sum();
    let mut encoding = Vec::with_capacity(length + 6);
    encoding.push(tag);
    match u8::try_from(length) {
        Ok(short @ 0..0x80) => encoding.push(short),
        _ => {
            let digits = length.to_be_bytes().into_iter().skip_while(|it| *it == 0);
            // The long form of a length: 0x80 plus the number of its bytes, followed by these
            // bytes.
            encoding.push(digits.clone().fold(0x80, |size, _| size + 1));
            encoding.extend(digits);
        }
    }
    parts.iter().for_each(|part| encoding.extend(*part));
    encoding
}

/// Splits the first value off `bytes`. `depth` counts the enclosing values of indefinite length.
fn split_value(bytes: &[u8], depth: u8) -> Result<(Value<'_>, &[u8]), Malformed> {
    let (&tag, after_tag) = bytes.split_first().ok_or(Malformed)?;
    // Tags of several bytes do not occur in certificates and key stores.
    if tag & 0x1f == 0x1f {
        return Err(Malformed);
    }
    let (&first, after_length) = after_tag.split_first().ok_or(Malformed)?;
    if first == 0x80 {
        return split_indefinite_value(bytes, tag, after_length, depth);
    }
    let (length, body) = match first {
        0..0x80 => (usize::from(first), after_length),
        _ => {
            let size = usize::from(first & 0x7f);
            let (digits, body) = after_length.split_at_checked(size).ok_or(Malformed)?;
            if size > 4 {
                return Err(Malformed);
            }
            let length = digits
                .iter()
                .fold(0, |sum, digit| sum << 8 | usize::from(*digit));
            (length, body)
        }
    };
    let (content, rest) = body.split_at_checked(length).ok_or(Malformed)?;
    Ok((value_of(bytes, tag, content, rest), rest))
}

/// Reads a value that ends with two zero bytes instead of having a length.
fn split_indefinite_value<'a>(
    bytes: &'a [u8],
    tag: u8,
    body: &'a [u8],
    depth: u8,
) -> Result<(Value<'a>, &'a [u8]), Malformed> {
    if tag & CONSTRUCTED == 0 || depth == MAX_INDEFINITE_DEPTH {
        return Err(Malformed);
    }
    let mut rest = body;
    while !rest.starts_with(&[0, 0]) {
        rest = split_value(rest, depth + 1)?.1;
    }
    let content = body.get(..body.len() - rest.len()).ok_or(Malformed)?;
    let rest = rest.get(2..).ok_or(Malformed)?;
    Ok((value_of(bytes, tag, content, rest), rest))
}

/// Builds the value that spans `bytes` up to `rest`.
fn value_of<'a>(bytes: &'a [u8], tag: u8, content: &'a [u8], rest: &[u8]) -> Value<'a> {
    let encoding = bytes.get(..bytes.len() - rest.len()).unwrap_or(bytes);
    Value {
        tag,
        content,
        encoding,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lengths_have_one_or_several_bytes() {
        let mut long = vec![OCTET_STRING, 0x82, 0x01, 0x00];
        long.extend([7; 256]);
        long.extend([INTEGER, 1, 5]);
        let mut reader = Reader::new(&long);
        assert_eq!(reader.octets().unwrap().len(), 256);
        assert_eq!(reader.small_integer(), Ok(5));
        assert!(reader.is_at_end());
    }

    #[test]
    fn written_lengths_are_the_shortest() {
        for (length, head) in [
            (0, &[4, 0][..]),
            (127, &[4, 127]),
            (128, &[4, 0x81, 128]),
            (256, &[4, 0x82, 1, 0]),
        ] {
            let content = vec![7; length];
            assert_eq!(encode(OCTET_STRING, &[&content]), [head, &content].concat());
        }
    }

    #[test]
    fn a_value_without_length_ends_at_two_zero_bytes() {
        // A sequence with an octet string in two parts, and an integer that contains zeros.
        let bytes = [
            0x30, 0x80, 0x24, 0x80, 4, 1, 1, 4, 2, 0, 0, 0, 0, 2, 1, 0, 0, 0, 2, 1, 9,
        ];
        let mut reader = Reader::new(&bytes);
        let mut inner = reader.sequence().unwrap();
        assert_eq!(*inner.octets().unwrap(), [1, 0, 0]);
        assert_eq!(inner.small_integer(), Ok(0));
        assert!(inner.is_at_end());
        assert_eq!(reader.small_integer(), Ok(9));
    }

    #[test]
    fn truncated_and_deeply_nested_values_are_refused() {
        for bytes in [
            &[][..],
            &[4],
            &[4, 2, 0],
            &[4, 0x84, 255, 255, 255, 255],
            &[0x3f, 1, 0],
        ] {
            assert_eq!(
                Reader::new(bytes).value().err(),
                Some(Malformed),
                "{bytes:?}"
            );
        }
        let deep = [0x30, 0x80].repeat(100_000);
        assert_eq!(Reader::new(&deep).value().err(), Some(Malformed));
    }

    #[test]
    fn integers_outside_of_32_bits_are_refused() {
        let read = |bytes: &[u8]| Reader::new(bytes).small_integer();
        assert_eq!(read(&[2, 5, 0, 255, 255, 255, 255]), Ok(u32::MAX));
        assert_eq!(read(&[2, 5, 1, 0, 0, 0, 0]), Err(Malformed));
        assert_eq!(read(&[2, 1, 0x80]), Err(Malformed));
        assert_eq!(read(&[2, 0]), Err(Malformed));
    }
}
