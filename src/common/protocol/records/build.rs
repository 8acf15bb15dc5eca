//! Creates record batches: for internal topics, transaction markers and the metadata log, and to
//! recompress batches with the codec of a topic
//! (org.apache.kafka.common.record.MemoryRecordsBuilder).

use std::io;

use super::batch::{BadBatch, BatchHeader, HEADER_LEN, LOG_OVERHEAD, TimestampType};
use super::compress::{Codec, Compression};
use super::record::Record;
use barnabas_base::varint;

/// The headers of a record, each with its key and a value that may be null.
pub type RecordHeaders<'a> = &'a [(&'a [u8], Option<&'a [u8]>)];

/// Maximum size in bytes of the length field of a record.
const LENGTH_BYTES_MAX: usize = 5;

#[derive(Clone, Debug)]
pub struct BatchBuilder {
    header: BatchHeader,
    compression: Compression,
    records: Vec<u8>,
    last_offset_delta: i32,
    /// The maximum timestamp of the batch, if it is not simply the maximum over all records.
    max_timestamp: Option<i64>,
    /// The base timestamp of the batch, if it is not the timestamp of the first record.
    base_timestamp: Option<i64>,
}

impl BatchBuilder {
    /// Starts an uncompressed batch without a producer id and with leader epoch -1.
    pub fn new(base_offset: i64) -> Self {
        Self {
            header: BatchHeader {
                base_offset,
                batch_length: 0,
                partition_leader_epoch: -1,
                crc: 0,
                attributes: 0,
                last_offset_delta: 0,
                base_timestamp: -1,
                max_timestamp: -1,
                producer_id: -1,
                producer_epoch: -1,
                base_sequence: -1,
                records_count: 0,
            },
            compression: Compression::default(),
            records: Vec::new(),
            last_offset_delta: -1,
            max_timestamp: None,
            base_timestamp: None,
        }
    }

    /// Starts a batch that will get some records of an existing one, with the same header fields.
    /// The delete horizon, if any, is stored as its base timestamp (KIP-534).
    pub fn with_header_fields_of(
        source: &BatchHeader,
        delete_horizon_ms: Option<i64>,
    ) -> Result<Self, BadBatch> {
        let codec = source.codec()?;
        let mut header = *source;
        header.records_count = 0;
        header.last_offset_delta = 0;
        header.max_timestamp = -1;
        header.base_timestamp = -1;
        header.set_delete_horizon_bit(delete_horizon_ms.is_some());
        Ok(Self {
            header,
            compression: Compression::from(codec),
            records: Vec::new(),
            last_offset_delta: -1,
            max_timestamp: match source.timestamp_type() {
                TimestampType::CreateTime => None,
                TimestampType::LogAppendTime => Some(source.max_timestamp),
            },
            base_timestamp: delete_horizon_ms,
        })
    }

    #[must_use]
    pub fn compression(mut self, compression: Compression) -> Self {
        self.compression = compression;
        self.header.set_codec(compression.codec);
        self
    }

    #[must_use]
    pub fn leader_epoch(mut self, epoch: i32) -> Self {
        self.header.partition_leader_epoch = epoch;
        self
    }

    /// Sets the producer and the sequence number of the first record.
    #[must_use]
    pub fn producer(mut self, id: i64, epoch: i16, base_sequence: i32) -> Self {
        self.header.producer_id = id;
        self.header.producer_epoch = epoch;
        self.header.base_sequence = base_sequence;
        self
    }

    #[must_use]
    pub fn transactional(mut self) -> Self {
        self.header.set_transactional(true);
        self
    }

    /// Marks the batch as a control batch.
    #[must_use]
    pub fn control(mut self) -> Self {
        self.header.set_control(true);
        self
    }

    /// Sets the time to which the timestamps of the records are relative.
    #[must_use]
    pub fn base_timestamp(mut self, timestamp: i64) -> Self {
        self.base_timestamp = Some(timestamp);
        self
    }

    /// Sets the log append time as the timestamp of all records.
    #[must_use]
    pub fn log_append_time(mut self, now_ms: i64) -> Self {
        self.header.set_timestamp_type(TimestampType::LogAppendTime);
        self.max_timestamp = Some(now_ms);
        self
    }

    /// Adds a record at the next offset of the batch.
    pub fn append(
        &mut self,
        timestamp: i64,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        headers: RecordHeaders<'_>,
    ) {
        let delta = self.last_offset_delta + 1;
        let mut encoded = Vec::new();
        for (key, value) in headers {
            put_nullable_bytes(&mut encoded, Some(key));
            put_nullable_bytes(&mut encoded, *value);
        }
        let count = headers.len().try_into().expect("fewer than 2^31 headers");
        self.put_record(delta, timestamp, key, value, (count, &encoded));
    }

    /// Adds a record without headers. Its offset delta must be greater than the last one.
    pub fn append_at_offset_delta(
        &mut self,
        offset_delta: i32,
        timestamp: i64,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
    ) {
        debug_assert!(offset_delta > self.last_offset_delta, "offsets grow");
        self.put_record(offset_delta, timestamp, key, value, (0, &[]));
    }

    /// Copies a record with its headers. The offset deltas need not grow: as in Kafka, a leader does
    /// not check those of an uncompressed batch, and compaction keeps them.
    pub fn append_record(&mut self, offset_delta: i32, timestamp: i64, record: &Record<'_>) {
        let headers = (record.headers_count(), record.headers_bytes());
        self.put_record(offset_delta, timestamp, record.key, record.value, headers);
    }

    fn put_record(
        &mut self,
        offset_delta: i32,
        timestamp: i64,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        (headers_count, headers): (i32, &[u8]),
    ) {
        if self.header.records_count == 0 {
            self.header.base_timestamp = self.base_timestamp.unwrap_or(timestamp);
        }
        self.header.max_timestamp = self.header.max_timestamp.max(timestamp);
        let timestamp_delta = timestamp.wrapping_sub(self.header.base_timestamp);
        // The first byte holds the attributes of the record, which are always 0.
        let size = 1
            + varlong_len(timestamp_delta)
            + varint::signed_len(offset_delta)
            + nullable_bytes_len(key)
            + nullable_bytes_len(value)
            + varint::signed_len(headers_count)
            + headers.len();
        self.records.reserve(LENGTH_BYTES_MAX + size);
        varint::put_signed(&mut self.records, length_as_i32(size));
        self.records.push(0);
        varint::put_signed_long(&mut self.records, timestamp_delta);
        varint::put_signed(&mut self.records, offset_delta);
        put_nullable_bytes(&mut self.records, key);
        put_nullable_bytes(&mut self.records, value);
        varint::put_signed(&mut self.records, headers_count);
        self.records.extend_from_slice(headers);
        self.last_offset_delta = offset_delta;
        self.header.last_offset_delta = offset_delta;
        self.header.records_count += 1;
    }

    /// Sets the last offset delta, which compaction preserves when it removes the last record.
    pub fn set_last_offset_delta(&mut self, last_offset_delta: i32) {
        self.header.last_offset_delta = last_offset_delta;
    }

    /// The current header of the batch, without its final length and checksum.
    pub fn header(&self) -> BatchHeader {
        self.header
    }

    pub fn records_count(&self) -> i32 {
        self.header.records_count
    }

    /// The current size of the batch in bytes, before compression.
    pub fn size(&self) -> usize {
        HEADER_LEN + self.records.len()
    }

    /// Compresses the records and returns the encoded batch.
    pub fn build(mut self) -> io::Result<Vec<u8>> {
        if let Some(newest) = self.max_timestamp {
            self.header.max_timestamp = newest;
        }
        if self.compression.codec != Codec::None {
            self.records = self.compression.compress(&self.records)?;
        }
        let records = &self.records;
        self.header.batch_length = (HEADER_LEN - LOG_OVERHEAD + records.len())
            .try_into()
            .map_err(|_| io::ErrorKind::FileTooLarge)?;
        self.header.set_checksum(records);
        let mut out = Vec::with_capacity(HEADER_LEN + records.len());
        out.extend_from_slice(&self.header.to_bytes());
        out.extend_from_slice(records);
        Ok(out)
    }
}

fn put_nullable_bytes(out: &mut Vec<u8>, bytes: Option<&[u8]>) {
    match bytes {
        Some(bytes) => {
            varint::put_signed(out, length_as_i32(bytes.len()));
            out.extend_from_slice(bytes);
        }
        None => varint::put_signed(out, -1),
    }
}

fn nullable_bytes_len(bytes: Option<&[u8]>) -> usize {
    match bytes {
        Some(bytes) => varint::signed_len(length_as_i32(bytes.len())) + bytes.len(),
        None => 1,
    }
}

fn varlong_len(value: i64) -> usize {
    let raw = ((value << 1) ^ (value >> 63)).cast_unsigned();
    let bits = 64 - (raw | 1).leading_zeros();
    bits.div_ceil(7) as usize
}

fn length_as_i32(len: usize) -> i32 {
    len.try_into().expect("a record is smaller than 2 GiB")
}

#[cfg(test)]
mod tests {
    use super::super::batch::Batch;
    use super::super::record::{Records, validate_records};
    use super::*;

    #[test]
    fn a_built_batch_contains_all_given_fields() {
        let mut builder = BatchBuilder::new(40)
            .leader_epoch(3)
            .producer(9, 2, 11)
            .transactional()
            .compression(Compression::from(Codec::Lz4));
        builder.append(5, Some(b"a"), Some(b"b"), &[(b"h", None)]);
        builder.append(i64::MAX, None, Some(b"c"), &[]);
        let bytes = builder.build().unwrap();
        let batch = Batch::parse(&bytes).unwrap();
        batch.check_crc().unwrap();
        let header = batch.header;
        assert_eq!(header.partition_leader_epoch, 3);
        assert_eq!((header.producer_id, header.producer_epoch), (9, 2));
        assert_eq!((header.base_sequence, header.last_sequence()), (11, 12));
        assert_eq!((header.base_offset, header.last_offset()), (40, 41));
        assert_eq!(header.max_timestamp, i64::MAX);
        assert!(header.is_transactional() && !header.is_control());
        validate_records(&batch, 1 << 20, |_| ()).unwrap();
    }

    #[test]
    fn log_append_time_applies_to_all_records() {
        let mut builder = BatchBuilder::new(0).log_append_time(777);
        builder.append(5, None, None, &[]);
        let bytes = builder.build().unwrap();
        let header = Batch::parse(&bytes).unwrap().header;
        assert_eq!(header.timestamp_type(), TimestampType::LogAppendTime);
        assert_eq!(header.record_timestamp(0), 777);
        assert_eq!(header.base_timestamp, 5);
    }

    #[test]
    fn a_copied_record_keeps_its_headers() {
        let mut first = BatchBuilder::new(0);
        first.append(1, Some(b"k"), None, &[(b"x", Some(b"y")), (b"x", None)]);
        let first = first.build().unwrap();
        let records = Records::decompress(&Batch::parse(&first).unwrap(), 0).unwrap();
        let record = records.iter().next().unwrap().unwrap();
        let mut second = BatchBuilder::new(0);
        second.append_record(4, 1, &record);
        let second = second.build().unwrap();
        let again = Records::decompress(&Batch::parse(&second).unwrap(), 0).unwrap();
        let copy = again.iter().next().unwrap().unwrap();
        assert_eq!(copy.offset_delta, 4);
        assert_eq!(copy.headers().count(), 2);
        assert_eq!(copy.headers_bytes(), record.headers_bytes());
    }
}
