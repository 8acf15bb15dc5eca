//! How the serializers for Confluent's registry name the schema of a key or a value.

use std::fmt;

use uuid::Uuid;

/// The headers in which newer serializers put the GUID of a schema.
pub const KEY_HEADER: &str = "__key_schema_id";
pub const VALUE_HEADER: &str = "__value_schema_id";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum SchemaId {
    Id(i32),
    Guid([u8; 16]),
}

impl fmt::Display for SchemaId {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Id(id) => id.fmt(out),
            Self::Guid(guid) => Uuid::from_bytes(*guid).fmt(out),
        }
    }
}

/// Splits a key or a value into its schema id and the bytes that `Schema::decode` needs. The id is
/// in `header` if there is one, and otherwise in front of the data. A first byte of 0 announces a
/// numeric id, and 1 a GUID.
pub fn split(header: Option<&[u8]>, data: &[u8]) -> Option<(SchemaId, Vec<u8>)> {
    let (id, rest) = match header.unwrap_or(data).split_first()? {
        (0, rest) => {
            let (id, rest) = rest.split_first_chunk()?;
            (SchemaId::Id(i32::from_be_bytes(*id)), rest)
        }
        // A GUID is recognized only in a header, because too much other data begins with the byte
        // 1.
        (1, rest) if header.is_some() => {
            let (guid, rest) = rest.split_first_chunk()?;
            (SchemaId::Guid(*guid), rest)
        }
        _ => return None,
    };
    // For Protobuf, a header ends with the path of the message.
    Some((id, [rest, header.map_or(&[], |_| data)].concat()))
}

/// Puts the id of a schema in front of what `Schema::encode` has made.
pub fn join(id: i32, data: &[u8]) -> Vec<u8> {
    [&[0], &id.to_be_bytes()[..], data].concat()
}

/// Reads an integer in the zigzag encoding of Avro, which the path of a Protobuf message uses too.
pub(crate) fn read_zigzag(bytes: &mut &[u8]) -> Option<i64> {
    let raw = prost::encoding::decode_varint(bytes).ok()?;
    Some((raw >> 1).cast_signed() ^ -(raw & 1).cast_signed())
}

pub(crate) fn write_zigzag(number: i64, out: &mut Vec<u8>) {
    prost::encoding::encode_varint(((number << 1) ^ (number >> 63)).cast_unsigned(), out);
}
