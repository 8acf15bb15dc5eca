//! A record to write.

use barnabas_base::varint;
use barnabas_protocol::records::batch::HEADER_LEN;

/// Maximum size in bytes of the length, attributes, timestamp and offset of a record.
const RECORD_OVERHEAD_MAX: usize = 21;

/// The headers of a record: names and values, which may be null.
pub type Headers = Vec<(String, Option<Vec<u8>>)>;

/// A record to write.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewRecord {
    pub key: Option<Vec<u8>>,
    pub value: Option<Vec<u8>>,
    pub headers: Headers,
}

impl NewRecord {
    /// The maximum size of a batch with only this record, as Java's producer computes it before it
    /// knows the offset and the timestamp.
    pub fn size_upper_bound(&self) -> u64 {
        let nullable = |bytes: Option<&[u8]>| bytes.map_or(1, sized);
        let headers = self.headers.iter();
        let headers =
            headers.map(|(key, value)| sized(key.as_bytes()) + nullable(value.as_deref()));
        // The final byte is for the number of headers.
        let fields = nullable(self.key.as_deref()) + nullable(self.value.as_deref()) + 1;
        let size = HEADER_LEN + RECORD_OVERHEAD_MAX + fields + headers.sum::<usize>();
        size as u64
    }
}

/// The encoded size of `bytes`, including the varint with their length.
fn sized(bytes: &[u8]) -> usize {
    let length = i32::try_from(bytes.len()).unwrap_or(i32::MAX);
    varint::signed_len(length) + bytes.len()
}
