//! Encodes and decodes the messages that this project defines itself, with the field types of
//! Kafka's generated schemas.
//!
//! The [`message!`] macro turns a list of fields into a struct with an encoding. It supports
//! classic versions (lengths as int16 and int32, -1 for null) and flexible versions (unsigned
//! varints and tagged sections, KIP-482). Decoding never panics and never reserves more memory than
//! the input can fill. Callers handle the frame around a message and check its version.

use std::borrow::Cow;
use std::fmt;
use std::ops::Deref;
use std::sync::Arc;

use bytes::Bytes;

use super::inspect::{Content, Inspect};
use super::text;
use barnabas_base::{
    DirectoryId, LeaderEpoch, NodeId, PartitionEpoch, ProducerId, TopicId, Uuid, varint,
};

/// The reason why bytes could not be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Malformed {
    #[error("the input ends inside a field")]
    Short,
    #[error("a variable-length integer is incomplete or too long")]
    Varint,
    #[error("a length is negative or too large, or a required field is null")]
    Length,
    #[error("a tagged field is shorter than its declared size")]
    TagSize,
    #[error("unexpected data follows the last field")]
    Trailing,
    #[error("the message type or version is unknown")]
    Unknown,
    #[error("the message has too many fields")]
    TooManyFields,
}

/// Limits on the contents of a decoded message. They are needed because decoded fields may take
/// many times the memory of their encoding.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The number of elements in all arrays together. Elements of one byte do not count.
    pub(crate) elements: usize,
    /// The number of elements in one array.
    pub(crate) array_elements: usize,
    /// The number of fields in one tagged section.
    pub tags: u32,
    /// The length of a string after its malformed bytes are replaced.
    pub(crate) string_bytes: usize,
}

/// Decodes the fields of a message in one version from untrusted bytes.
#[derive(Clone, Copy, Debug)]
pub struct Reader<'a> {
    input: &'a [u8],
    version: i16,
    flexible: bool,
    /// What the rest of the input may contain.
    limits: Limits,
}

/// Encodes the fields of a message in one version.
#[derive(Debug)]
pub struct Writer<'a> {
    /// Without a buffer, the writer only adds up the sizes of the fields in `counted`.
    out: Option<&'a mut Vec<u8>>,
    counted: usize,
    version: i16,
    flexible: bool,
}

/// A type that can be encoded as a field of a message.
pub trait Field: Sized {
    fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed>;

    fn write(&self, writer: &mut Writer<'_>);
}

/// Decodes a value that must fill the whole input.
pub fn decode<T: Field>(input: &[u8], version: i16, flexible: bool) -> Result<T, Malformed> {
    let mut reader = Reader::new(input, version, flexible);
    let value = T::read(&mut reader)?;
    reader.finish()?;
    Ok(value)
}

pub fn encode<T: Field>(value: &T, version: i16, flexible: bool, out: &mut Vec<u8>) {
    value.write(&mut Writer::new(out, version, flexible));
}

/// The number of bytes that [`encode`] appends.
pub(crate) fn encoded_len<T: Field>(value: &T, version: i16, flexible: bool) -> usize {
    let mut writer = Writer {
        out: None,
        counted: 0,
        version,
        flexible,
    };
    value.write(&mut writer);
    writer.counted
}

impl<'a> Reader<'a> {
    /// Creates a reader that decodes `input` as this version of a message.
    pub fn new(input: &'a [u8], version: i16, flexible: bool) -> Self {
        Self {
            input,
            version,
            flexible,
            limits: Limits {
                elements: usize::MAX,
                array_elements: usize::MAX,
                tags: u32::MAX,
                string_bytes: usize::MAX,
            },
        }
    }

    #[must_use]
    pub(crate) fn with_limits(self, limits: Limits) -> Self {
        Self { limits, ..self }
    }

    pub fn version(&self) -> i16 {
        self.version
    }

    /// Switches to a flexible version for the rest of the input: a flexible request header begins
    /// with classic fields.
    pub(crate) fn become_flexible(&mut self, version: i16) {
        self.version = version;
        self.flexible = true;
    }

    /// The number of bytes that are left to decode.
    pub(crate) fn remaining(&self) -> usize {
        self.input.len()
    }

    /// Fails if input is left after the last field.
    pub fn finish(self) -> Result<(), Malformed> {
        if self.input.is_empty() {
            Ok(())
        } else {
            Err(Malformed::Trailing)
        }
    }

    pub fn unsigned_varint(&mut self) -> Result<u32, Malformed> {
        varint::take_unsigned(&mut self.input).ok_or(Malformed::Varint)
    }

    /// Removes and returns the next `count` bytes of the input.
    pub(crate) fn take_bytes(&mut self, count: usize) -> Result<&'a [u8], Malformed> {
        let (taken, rest) = self.input.split_at_checked(count).ok_or(Malformed::Short)?;
        self.input = rest;
        Ok(taken)
    }

    /// Decodes the tagged section of a flexible version. `handle_field` gets every tag with a
    /// reader for its value, and returns whether it has decoded the value; other tags are skipped.
    /// Classic versions have no tagged section.
    pub fn tags(
        &mut self,
        mut handle_field: impl FnMut(u32, &mut Self) -> Result<bool, Malformed>,
    ) -> Result<(), Malformed> {
        if !self.flexible {
            return Ok(());
        }
        let count = self.unsigned_varint()?;
        if count > self.limits.tags {
            return Err(Malformed::TooManyFields);
        }
        for _ in 0..count {
            let tag = self.unsigned_varint()?;
            let size = self.unsigned_varint()? as usize;
            let input = self.take_bytes(size)?;
            let mut field = Self { input, ..*self };
            if handle_field(tag, &mut field)? && !field.input.is_empty() {
                return Err(Malformed::TagSize);
            }
            self.limits = field.limits;
        }
        Ok(())
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], Malformed> {
        let (taken, rest) = self.input.split_first_chunk().ok_or(Malformed::Short)?;
        self.input = rest;
        Ok(*taken)
    }

    /// Decodes the length of a string or array; `None` for null. Fails if the remaining input is
    /// too short for this length.
    fn length(&mut self, width: LengthWidth) -> Result<Option<usize>, Malformed> {
        let length = if self.flexible {
            i64::from(self.unsigned_varint()?) - 1
        } else {
            match width {
                LengthWidth::Short => i16::read(self)?.into(),
                LengthWidth::Int => i32::read(self)?.into(),
            }
        };
        if length == -1 {
            return Ok(None);
        }
        let length = usize::try_from(length).map_err(|_| Malformed::Length)?;
        // Every array element has at least one byte, so a count larger than the input is invalid.
        if length > self.input.len() {
            return Err(Malformed::Short);
        }
        Ok(Some(length))
    }

    /// Decodes a string; `None` for null.
    pub fn text(&mut self) -> Result<Option<Cow<'a, str>>, Malformed> {
        let Some(length) = self.length(LengthWidth::Short)? else {
            return Ok(None);
        };
        if length > self.limits.string_bytes {
            return Err(Malformed::Length);
        }
        let text = text::decode_lossy(self.take_bytes(length)?);
        if text.len() > self.limits.string_bytes {
            Err(Malformed::Length)
        } else {
            Ok(Some(text))
        }
    }
}

impl<'a> Writer<'a> {
    /// Creates a writer that encodes this version of a message and appends it to `out`.
    pub fn new(out: &'a mut Vec<u8>, version: i16, flexible: bool) -> Self {
        Self {
            out: Some(out),
            counted: 0,
            version,
            flexible,
        }
    }

    pub fn version(&self) -> i16 {
        self.version
    }

    pub fn unsigned_varint(&mut self, value: u32) {
        match &mut self.out {
            Some(out) => varint::put_unsigned(*out, value),
            None => self.counted += varint::unsigned_len(value),
        }
    }

    /// Begins a tagged section. Classic versions have none.
    pub fn tag_count(&mut self, count: usize) {
        if self.flexible {
            self.unsigned_varint(length_as_u32(count));
        }
    }

    /// Encodes one field of a tagged section. The tags must ascend.
    pub fn tagged<T: Field>(&mut self, tag: u32, value: &T) {
        if !self.flexible {
            return;
        }
        let len = encoded_len(value, self.version, true);
        self.unsigned_varint(tag);
        self.unsigned_varint(length_as_u32(len));
        if self.out.is_some() {
            value.write(self);
        } else {
            self.counted += len;
        }
    }

    #[inline]
    fn put(&mut self, bytes: &[u8]) {
        match &mut self.out {
            Some(out) => out.extend_from_slice(bytes),
            None => self.counted += bytes.len(),
        }
    }

    /// Encodes the length of a string or array; `None` is null. Flexible versions store the length
    /// plus one, so that zero means null.
    fn length(&mut self, length: Option<usize>, width: LengthWidth) {
        if self.flexible {
            let length = length.map_or(0, |length| length_as_u32(length) + 1);
            self.unsigned_varint(length);
            return;
        }
        let length = length.map_or(-1, |length| length_as_u32(length).cast_signed());
        match width {
            LengthWidth::Short => i16::try_from(length)
                .expect("a string has at most 32767 bytes")
                .write(self),
            LengthWidth::Int => length.write(self),
        }
    }

    fn text(&mut self, text: Option<&str>) {
        self.length(text.map(str::len), LengthWidth::Short);
        self.put(text.unwrap_or("").as_bytes());
    }
}

/// The size of a length field in message versions without flexible encoding.
#[derive(Clone, Copy)]
enum LengthWidth {
    Short,
    Int,
}

fn length_as_u32(length: usize) -> u32 {
    u32::try_from(length).expect("our own values stay below 4 GiB")
}

/// Implements `Field` for numbers, which are big-endian.
macro_rules! number_fields {
    ($($ty:ty),*) => {$(
        impl Field for $ty {
            fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
                Ok(Self::from_be_bytes(reader.array()?))
            }

            fn write(&self, writer: &mut Writer<'_>) {
                writer.put(&self.to_be_bytes());
            }
        }
    )*};
}

number_fields!(i8, i16, u16, i32, i64, f64);

impl Field for bool {
    fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(i8::read(reader)? != 0)
    }

    fn write(&self, writer: &mut Writer<'_>) {
        writer.put(&[u8::from(*self)]);
    }
}

impl Field for Uuid {
    fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(Self(reader.array()?))
    }

    fn write(&self, writer: &mut Writer<'_>) {
        writer.put(&self.0);
    }
}

/// Implements `Field` for newtypes, which are encoded like their inner type.
macro_rules! newtype_fields {
    ($($ty:ty, $inner:ty;)*) => {$(
        impl Field for $ty {
            fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
                <$inner>::read(reader).map(Self)
            }

            fn write(&self, writer: &mut Writer<'_>) {
                self.0.write(writer);
            }
        }
    )*};
}

newtype_fields! {
    NodeId, i32;
    LeaderEpoch, i32;
    PartitionEpoch, i32;
    ProducerId, i64;
    TopicId, Uuid;
    DirectoryId, Uuid;
}

/// Implements `Field` for string types and their nullable forms.
macro_rules! text_fields {
    ($($ty:ty;)*) => {$(
        impl Field for $ty {
            fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
                reader.text()?.map(Self::from).ok_or(Malformed::Length)
            }

            fn write(&self, writer: &mut Writer<'_>) {
                writer.text(Some(self));
            }
        }

        impl Field for Option<$ty> {
            fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
                Ok(reader.text()?.map(<$ty>::from))
            }

            fn write(&self, writer: &mut Writer<'_>) {
                writer.text(self.as_deref());
            }
        }
    )*};
}

text_fields! {
    String;
    Arc<str>;
}

impl Field for Option<Bytes> {
    fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let Some(length) = reader.length(LengthWidth::Int)? else {
            return Ok(None);
        };
        reader
            .take_bytes(length)
            .map(Bytes::copy_from_slice)
            .map(Some)
    }

    fn write(&self, writer: &mut Writer<'_>) {
        writer.length(self.as_ref().map(Bytes::len), LengthWidth::Int);
        writer.put(self.as_deref().unwrap_or_default());
    }
}

impl Field for Bytes {
    fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Option::<Self>::read(reader)?.ok_or(Malformed::Length)
    }

    fn write(&self, writer: &mut Writer<'_>) {
        writer.length(Some(self.len()), LengthWidth::Int);
        writer.put(self);
    }
}

/// Bytes that `Debug` does not show, such as a key. Do not verify a secret with `==`: the
/// comparison does not take constant time.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct SecretBytes(Bytes);

impl fmt::Debug for SecretBytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[hidden]")
    }
}

impl Deref for SecretBytes {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.0
    }
}

impl From<Bytes> for SecretBytes {
    fn from(bytes: Bytes) -> Self {
        Self(bytes)
    }
}

impl From<Vec<u8>> for SecretBytes {
    fn from(bytes: Vec<u8>) -> Self {
        Self(bytes.into())
    }
}

impl From<SecretBytes> for Bytes {
    fn from(secret: SecretBytes) -> Self {
        secret.0
    }
}

impl Field for SecretBytes {
    fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Bytes::read(reader).map(Self)
    }

    fn write(&self, writer: &mut Writer<'_>) {
        self.0.write(writer);
    }
}

impl Inspect for SecretBytes {
    fn content(&self, _: i16) -> Content<'_> {
        Content::Bytes(self)
    }
}

impl<T: Field> Field for Option<Vec<T>> {
    fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let Some(length) = reader.length(LengthWidth::Int)? else {
            return Ok(None);
        };
        if length > reader.limits.array_elements {
            return Err(Malformed::TooManyFields);
        }
        if size_of::<T>() > 1 {
            let left = reader.limits.elements.checked_sub(length);
            reader.limits.elements = left.ok_or(Malformed::TooManyFields)?;
        }
        // The length is untrusted, so reserve no more memory than the remaining input has bytes.
        let affordable = reader.input.len() / size_of::<T>().max(1);
        let mut items = Vec::with_capacity(length.min(affordable));
        for _ in 0..length {
            items.push(T::read(reader)?);
        }
        Ok(Some(items))
    }

    fn write(&self, writer: &mut Writer<'_>) {
        writer.length(self.as_ref().map(Vec::len), LengthWidth::Int);
        for item in self.iter().flatten() {
            item.write(writer);
        }
    }
}

impl<T: Field> Field for Vec<T> {
    fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Option::<Self>::read(reader)?.ok_or(Malformed::Length)
    }

    fn write(&self, writer: &mut Writer<'_>) {
        writer.length(Some(self.len()), LengthWidth::Int);
        for item in self {
            item.write(writer);
        }
    }
}

/// The undecoded fields of a tagged section, for messages that must preserve unknown fields.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RawTaggedFields(pub Vec<(u32, Bytes)>);

impl Field for RawTaggedFields {
    fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let mut kept = Vec::new();
        reader.tags(|tag, field| {
            kept.push((
                tag,
                Bytes::copy_from_slice(field.take_bytes(field.input.len())?),
            ));
            Ok(true)
        })?;
        Ok(Self(kept))
    }

    fn write(&self, writer: &mut Writer<'_>) {
        writer.tag_count(self.0.len());
        for (tag, content) in &self.0 {
            writer.tagged(*tag, &TagContent(Some(content.clone())));
        }
    }
}

/// The undecoded content of one tagged field; `None` if the field is absent.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TagContent(pub Option<Bytes>);

impl Field for TagContent {
    fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let content = reader.take_bytes(reader.remaining())?;
        Ok(Self(Some(Bytes::copy_from_slice(content))))
    }

    fn write(&self, writer: &mut Writer<'_>) {
        let content = self.0.as_deref().unwrap_or_default();
        writer.put(content);
    }
}

impl Inspect for TagContent {
    fn content(&self, version: i16) -> Content<'_> {
        self.0.content(version)
    }
}

/// Declares a struct and its encoding with one line per field, like Kafka's message schemas:
///
/// ```text
/// message! {
///     /// An example.
///     pub struct Example {
///         id: i32 = -1,                   // in all versions; default: -1
///         [1..] names: Vec<String>,       // since version 1; default: empty
///     } tagged {
///         [2..] 0 note: Option<String>,   // tag 0, omitted if it has its default
///     }
/// }
/// ```
///
/// A field that does not exist in a version is not encoded, and decoding sets its default. Unknown
/// tags are skipped. One call can declare several structs.
#[macro_export]
macro_rules! message {
    (
        $(#[$meta:meta])*
        $vis:vis struct $name:ident {
            $($([$versions:expr])? $field:ident: $ty:ty $(= $default:expr)?),* $(,)?
        } $(tagged {
            $($([$tag_versions:expr])? $tag:literal $tag_field:ident: $tag_ty:ty
                $(= $tag_default:expr)?),* $(,)?
        })?
    ) => {
        $(#[$meta])*
        #[derive(Clone, Debug, PartialEq)]
        $vis struct $name {
            $(pub $field: $ty,)*
            $($(pub $tag_field: $tag_ty,)*)?
        }

        impl Default for $name {
            fn default() -> Self {
                Self {
                    $($field: $crate::codec::message!(@default $($default)?),)*
                    $($($tag_field: $crate::codec::message!(@default $($tag_default)?),)*)?
                }
            }
        }

        impl $crate::codec::Field for $name {
            #[allow(unused_mut, reason = "a struct may have no fields")]
            fn read(
                reader: &mut $crate::codec::Reader<'_>,
            ) -> Result<Self, $crate::codec::Malformed> {
                let mut value = Self::default();
                $(if $crate::codec::message!(@has reader $($versions)?) {
                    value.$field = $crate::codec::Field::read(reader)?;
                })*
                reader.tags(|_tag, _field| {
                    $($(if _tag == $tag
                        && $crate::codec::message!(@has _field $($tag_versions)?)
                    {
                        value.$tag_field = $crate::codec::Field::read(_field)?;
                        return Ok(true);
                    })*)?
                    Ok(false)
                })?;
                Ok(value)
            }

            fn write(&self, writer: &mut $crate::codec::Writer<'_>) {
                $(if $crate::codec::message!(@has writer $($versions)?) {
                    $crate::codec::Field::write(&self.$field, writer);
                })*
                // Each of these variables is the value of a tagged field, if that has to be sent.
                $($(let $tag_field = {
                    let absent: $tag_ty =
                        $crate::codec::message!(@default $($tag_default)?);
                    let exists = $crate::codec::message!(@has writer $($tag_versions)?);
                    Some(&self.$tag_field).filter(|it| exists && **it != absent)
                };)*)?
                writer.tag_count(0 $($(+ usize::from($tag_field.is_some()))*)?);
                $($(if let Some(value) = $tag_field {
                    writer.tagged($tag, value);
                })*)?
            }
        }

        impl $crate::inspect::Inspect for $name {
            fn content(&self, _version: i16) -> $crate::inspect::Content<'_> {
                let fields: &[$crate::inspect::DeclaredField<'_>] = &[
                    $($crate::inspect::DeclaredField {
                        is_present: true $(&& ($versions).contains(&_version))?,
                        name: stringify!($field),
                        value: &self.$field,
                    },)*
                    $($($crate::inspect::DeclaredField {
                        is_present: {
                            let absent: $tag_ty =
                                $crate::codec::message!(@default $($tag_default)?);
                            // Our own tags are left out, so that our tools print the same as
                            // Kafka's.
                            self.$tag_field != absent && $tag < $crate::tags::FIRST_OWN
                        },
                        name: stringify!($tag_field),
                        value: &self.$tag_field,
                    },)*)?
                ];
                $crate::inspect::Content::of_struct(stringify!($name), fields)
            }
        }
    };
    ($(
        $(#[$meta:meta])* $(pub $(($($scope:tt)+))?)?
        struct $name:ident $fields:tt $(tagged $tags:tt)?
    )+) => {
        $($crate::codec::message! {
            $(#[$meta])* $(pub $(($($scope)+))?)? struct $name $fields $(tagged $tags)?
        })+
    };
    (@default) => { Default::default() };
    (@default $default:expr) => { $default };
    (@has $context:ident) => { true };
    (@has $context:ident $versions:expr) => { ($versions).contains(&$context.version()) };
}

pub use message;

#[cfg(test)]
mod tests {
    use super::*;

    message! {
        /// A message with every kind of field.
        struct Sample {
            id: i32 = -1,
            [1..] names: Vec<String>,
            [2..=2] gone: i64,
            note: Option<Arc<str>>,
            blob: Option<Bytes>,
        } tagged {
            0 weight: f64 = 1.5,
            [3..] 7 later: Option<Vec<i32>>,
        }
    }

    fn sample() -> Sample {
        Sample {
            id: 7,
            names: vec!["a".into(), "ünï".into()],
            gone: 9,
            note: Some("n".into()),
            blob: Some(Bytes::from_static(b"xyz")),
            weight: 2.0,
            later: Some(vec![1, -1]),
        }
    }

    #[test]
    fn each_version_encodes_only_its_own_fields() {
        for (version, flexible) in [(0, false), (1, false), (2, true), (3, true)] {
            let mut out = Vec::new();
            encode(&sample(), version, flexible, &mut out);
            let read: Sample = decode(&out, version, flexible).unwrap();
            assert_eq!(encoded_len(&sample(), version, flexible), out.len());
            let mut expected = sample();
            if version < 1 {
                expected.names.clear();
            }
            if version != 2 {
                expected.gone = 0;
            }
            if !flexible {
                expected.weight = 1.5;
            }
            if version < 3 {
                expected.later = None;
            }
            assert_eq!(read, expected, "version {version}");
        }
    }

    #[test]
    fn an_unknown_tag_is_skipped_or_kept() {
        let mut out = Vec::new();
        encode(&sample(), 3, true, &mut out);
        let read: Sample = decode(&out, 2, true).unwrap_or_default();
        assert_ne!(read, sample());
        let tags = RawTaggedFields(vec![(9, Bytes::from_static(b"ours"))]);
        let mut out = Vec::new();
        encode(&tags, 0, true, &mut out);
        assert_eq!(out, b"\x01\x09\x04ours");
        assert_eq!(decode(&out, 0, true), Ok(tags));
    }

    #[test]
    fn a_truncated_value_is_refused() {
        for (version, flexible) in [(1, false), (3, true)] {
            let mut out = Vec::new();
            encode(&sample(), version, flexible, &mut out);
            for end in 0..out.len() {
                assert!(decode::<Sample>(&out[..end], version, flexible).is_err());
            }
            out.push(0);
            assert_eq!(
                decode::<Sample>(&out, version, flexible),
                Err(Malformed::Trailing)
            );
        }
    }

    #[test]
    fn a_count_larger_than_the_input_is_refused() {
        let claims = [0xff, 0xff, 0xff, 0xff, 0x0f, 1, 2];
        assert_eq!(decode::<Vec<i64>>(&claims, 0, true), Err(Malformed::Short));
        let claims = [0x7f, 0xff, 0xff, 0xff, 1, 2];
        assert_eq!(
            decode::<Vec<Sample>>(&claims, 0, false),
            Err(Malformed::Short)
        );
        assert_eq!(decode::<String>(&[0], 0, true), Err(Malformed::Length));
        assert_eq!(
            decode::<Vec<i8>>(&[0x80, 0, 0, 0], 0, false),
            Err(Malformed::Length)
        );
    }
}
