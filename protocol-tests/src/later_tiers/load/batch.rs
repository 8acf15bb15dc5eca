//! Valid record batches of an exact size (magic 2, with the layout of Kafka's DefaultRecordBatch).

use std::io;

use super::frames::{i32_at, put_varint};
use super::invalid;
use crate::wire::now_ms;

const HEADER: usize = 61;
/// The position of the checksum, and the position of the first byte that it covers.
const CHECKSUM: usize = 17;
const CHECKED_FROM: usize = 21;
/// The largest size of a record apart from its value.
const RECORD_HEAD: usize = 12;
/// The smallest value, which has room for a timestamp.
const VALUE_MIN: usize = 8;

/// A record batch, and the position of its first record's value.
#[derive(Clone, Debug)]
pub struct Batch {
    pub bytes: Vec<u8>,
    pub records: u32,
    first_value_position: usize,
}

impl Batch {
    /// Builds a batch of exactly `size` bytes with this number of records of about equal size.
    pub fn new(size: usize, records: u32) -> Self {
        let count = records as usize;
        let share = (size - HEADER) / count;
        assert!(
            share >= RECORD_HEAD + VALUE_MIN,
            "{records} records do not fit into {size} bytes"
        );
        let mut bytes = header(records, now_ms());
        let mut first_value_position = 0;
        for delta in 0..records {
            let left = size - bytes.len();
            let last = delta == records - 1;
            let record = record(delta, if last { left } else { share });
            if delta == 0 {
                first_value_position = bytes.len() + record.value_at;
            }
            bytes.extend(record.bytes);
        }
        write_length_and_checksum(&mut bytes);
        Self {
            bytes,
            records,
            first_value_position,
        }
    }

    /// Builds a batch with one record for each key, which is written as 16 digits.
    pub fn keyed(keys: &[u64], value_size: usize) -> Self {
        let records = u32::try_from(keys.len()).expect("a batch is small");
        let mut bytes = header(records, now_ms());
        for (delta, key) in (0..).zip(keys) {
            let mut body = vec![0]; // attributes
            put_signed_varint(&mut body, 0); // timestamp delta
            put_signed_varint(&mut body, delta);
            put_signed_varint(&mut body, 16);
            body.extend(format!("{key:016}").bytes());
            put_signed_varint(&mut body, as_i64(value_size));
            body.resize(body.len() + value_size, b'v');
            put_signed_varint(&mut body, 0); // no headers
            put_signed_varint(&mut bytes, as_i64(body.len()));
            bytes.extend(body);
        }
        write_length_and_checksum(&mut bytes);
        Self {
            bytes,
            records,
            // Values of keyed batches are never overwritten, so the exact position does not matter.
            first_value_position: HEADER,
        }
    }

    /// Takes the only batch of a Fetch response, and resets what the broker has assigned to it.
    pub fn from_fetched(fetched: &[u8]) -> io::Result<Self> {
        if !has_valid_checksum(fetched) {
            return Err(invalid("the fetched records are not one batch"));
        }
        let mut bytes = fetched.to_vec();
        bytes[..8].fill(0); // base offset
        bytes[12..16].fill(0xff); // leader epoch
        Ok(Self {
            records: i32_at(&bytes, HEADER - 4).cast_unsigned(),
            bytes,
            first_value_position: HEADER,
        })
    }

    pub fn first_value_position(&self) -> usize {
        self.first_value_position
    }
}

fn write_length_and_checksum(batch: &mut [u8]) {
    let length = u32::try_from(batch.len() - 12).expect("a batch is small");
    batch[8..12].copy_from_slice(&length.to_be_bytes());
    write_checksum(batch);
}

fn header(records: u32, now_ms: i64) -> Vec<u8> {
    let mut bytes = Vec::new();
    bytes.extend(0_i64.to_be_bytes()); // base offset
    bytes.extend(0_i32.to_be_bytes()); // length
    bytes.extend((-1_i32).to_be_bytes()); // leader epoch
    bytes.push(2); // magic
    bytes.extend(0_u32.to_be_bytes()); // checksum
    bytes.extend(0_i16.to_be_bytes()); // attributes
    bytes.extend((records - 1).to_be_bytes());
    bytes.extend(now_ms.to_be_bytes());
    bytes.extend(now_ms.to_be_bytes());
    bytes.extend((-1_i64).to_be_bytes()); // producer id
    bytes.extend((-1_i16).to_be_bytes()); // producer epoch
    bytes.extend((-1_i32).to_be_bytes()); // base sequence
    bytes.extend(records.to_be_bytes());
    bytes
}

struct Record {
    bytes: Vec<u8>,
    value_at: usize,
}

/// Builds a record of exactly `size` bytes, including its length field.
fn record(offset_delta: u32, size: usize) -> Record {
    let body = |value: usize| {
        let mut body = vec![0]; // attributes
        put_signed_varint(&mut body, 0); // timestamp delta
        put_signed_varint(&mut body, i64::from(offset_delta));
        put_signed_varint(&mut body, -1); // no key
        put_signed_varint(&mut body, as_i64(value));
        let value_at = body.len();
        body.extend((0..value).map(|at| b'a' + u8::try_from(at % 26).expect("below 26")));
        put_signed_varint(&mut body, 0); // no headers
        (body, value_at)
    };
    // The size of the length fields depends on that of the value: try from the largest down.
    for value in (0..size).rev() {
        let (body, value_at) = body(value);
        let mut bytes = Vec::with_capacity(size);
        put_signed_varint(&mut bytes, as_i64(body.len()));
        let used = bytes.len() + body.len();
        if used <= size {
            // A gap of one byte can remain, which a non-minimal varint fills.
            if used < size {
                *bytes.last_mut().expect("a length") |= 0x80;
                bytes.push(0);
            }
            let value_at = bytes.len() + value_at;
            bytes.extend(body);
            return Record { bytes, value_at };
        }
    }
    panic!("no record has {size} bytes");
}

fn put_signed_varint(out: &mut Vec<u8>, value: i64) {
    put_varint(out, ((value << 1) ^ (value >> 63)).cast_unsigned());
}

/// Computes and writes the checksum of the batch at the start of `batch`.
pub fn write_checksum(batch: &mut [u8]) {
    let sum = checksum(&batch[CHECKED_FROM..]);
    batch[CHECKSUM..CHECKED_FROM].copy_from_slice(&sum.to_be_bytes());
}

pub fn has_valid_checksum(batch: &[u8]) -> bool {
    batch.len() > HEADER
        && batch[CHECKSUM..CHECKED_FROM] == checksum(&batch[CHECKED_FROM..]).to_be_bytes()
}

/// Computes CRC-32C.
pub(crate) fn checksum(bytes: &[u8]) -> u32 {
    let sum = crc_fast::checksum(crc_fast::CrcAlgorithm::Crc32Iscsi, bytes);
    u32::try_from(sum).expect("32 bits")
}

fn as_i64(len: usize) -> i64 {
    i64::try_from(len).expect("a length is small")
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use kafka_protocol::records::RecordBatchDecoder;

    use super::*;

    #[test]
    fn a_batch_has_the_requested_size_and_can_be_decoded() {
        let sizes = [
            (1024, 1),
            (16 << 10, 16),
            (256 << 10, 256),
            (1000, 7),
            (203, 1),
        ];
        for (size, records) in sizes {
            let batch = Batch::new(size, records);
            assert_eq!(batch.bytes.len(), size);
            assert!(has_valid_checksum(&batch.bytes));
            let mut bytes = Bytes::from(batch.bytes);
            let sets = RecordBatchDecoder::decode_all(&mut bytes).unwrap();
            assert_eq!(sets[0].records.len(), records as usize);
            let mut values = sets[0].records.iter().flat_map(|record| &record.value);
            assert!(values.all(|value| value.starts_with(b"abcdefgh")));
        }
    }

    #[test]
    fn a_keyed_batch_contains_the_given_keys() {
        let batch = Batch::keyed(&[7, 12_345], 100);
        assert!(has_valid_checksum(&batch.bytes));
        let mut bytes = Bytes::from(batch.bytes);
        let sets = RecordBatchDecoder::decode_all(&mut bytes).unwrap();
        let keys = sets[0]
            .records
            .iter()
            .map(|record| record.key.clone().unwrap());
        assert!(keys.eq(["0000000000000007", "0000000000012345"]));
    }

    #[test]
    fn the_position_of_the_first_value_is_correct() {
        for size in 100..400 {
            let batch = Batch::new(size, 1);
            assert_eq!(batch.bytes.len(), size);
            let value = &batch.bytes[batch.first_value_position()..];
            assert!(value.starts_with(b"abcdefgh"));
        }
    }

    #[test]
    fn the_checksum_is_crc_32c() {
        assert_eq!(checksum(b"123456789"), 0xe306_9283);
    }

    #[test]
    fn a_changed_batch_is_invalid_until_its_checksum_is_written() {
        let mut batch = Batch::new(1024, 1);
        let at = batch.first_value_position();
        batch.bytes[at] ^= 1;
        assert!(!has_valid_checksum(&batch.bytes));
        write_checksum(&mut batch.bytes);
        assert!(has_valid_checksum(&batch.bytes));
    }
}
