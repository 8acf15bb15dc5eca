//! Produce v13 and Fetch v17 requests of one partition, which are encoded once and then patched,
//! and the positions of fields in their responses.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{BrokerId, FetchRequest, ProduceRequest};
use uuid::Uuid;

use super::batch::Batch;
use super::invalid;
use crate::wire::frame;

pub const PRODUCE_VERSION: i16 = 13;
pub const FETCH_VERSION: i16 = 17;

/// The position of the correlation id in a request, after size, API key and version.
pub(crate) const CORRELATION: usize = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct TopicIdPartition {
    pub topic: Uuid,
    pub partition: i32,
}

/// An encoded Produce request, and the position of its record batch.
pub struct ProduceFrame {
    pub bytes: Vec<u8>,
    pub batch_at: usize,
}

impl ProduceFrame {
    pub fn new(target: TopicIdPartition, batch: &Batch, acks: i16) -> Self {
        let data = PartitionProduceData::default()
            .with_index(target.partition)
            .with_records(Some(Bytes::from(batch.bytes.clone())));
        let topic = TopicProduceData::default()
            .with_topic_id(target.topic)
            .with_partition_data(vec![data]);
        let request = ProduceRequest::default()
            .with_acks(acks)
            .with_timeout_ms(30_000)
            .with_topic_data(vec![topic]);
        let bytes = frame(PRODUCE_VERSION, 0, &request);
        // Only the empty tagged fields of partition, topic and request follow the records.
        let batch_at = bytes.len() - 3 - batch.bytes.len();
        Self { bytes, batch_at }
    }
}

pub fn set_correlation_id(frame: &mut [u8], id: i32) {
    frame[CORRELATION..CORRELATION + 4].copy_from_slice(&id.to_be_bytes());
}

pub(super) fn check_correlation_id(response: &[u8], id: i32) -> io::Result<()> {
    match i32_at(response, 4) {
        got if got == id => Ok(()),
        got => Err(invalid(format!("response {got} instead of {id}"))),
    }
}

/// The number of bytes needed from the start of a Produce response, including its size field.
pub const PRODUCE_HEAD: usize = 41;

/// Returns the base offset, or an error for an error code or another correlation id.
pub fn produced_offset(response: &[u8], correlation: i32) -> io::Result<i64> {
    if response.len() < PRODUCE_HEAD {
        return Err(invalid("a short Produce response"));
    }
    check_correlation_id(response, correlation)?;
    match i16_at(response, 31) {
        0 => Ok(i64_at(response, 33)),
        code => Err(invalid(format!("error code {code} for a Produce"))),
    }
}

/// An encoded Fetch request, and the position of its offset.
pub struct FetchFrame {
    pub bytes: Vec<u8>,
    offset_at: usize,
}

impl FetchFrame {
    pub fn new(target: TopicIdPartition, max_wait: Duration, max_bytes: i32) -> Self {
        // This placeholder equals no other field, so its position is that of the offset.
        let mark = 0x0123_4567_89ab_cdef_i64;
        let partition = FetchPartition::default()
            .with_partition(target.partition)
            .with_current_leader_epoch(-1)
            .with_fetch_offset(mark)
            .with_last_fetched_epoch(-1)
            .with_log_start_offset(-1)
            .with_partition_max_bytes(max_bytes);
        let topic = FetchTopic::default()
            .with_topic_id(target.topic)
            .with_partitions(vec![partition]);
        let request = FetchRequest::default()
            .with_replica_id(BrokerId(-1))
            .with_max_wait_ms(i32::try_from(max_wait.as_millis()).expect("a short time"))
            .with_min_bytes(1)
            .with_max_bytes(max_bytes)
            .with_session_epoch(-1)
            .with_topics(vec![topic]);
        let bytes = frame(FETCH_VERSION, 0, &request);
        let mark = mark.to_be_bytes();
        let offset_at = bytes
            .windows(8)
            .position(|window| window == mark)
            .expect("the offset is in the frame");
        Self { bytes, offset_at }
    }

    /// Returns the request with this correlation id and offset.
    pub fn with_offset(&mut self, correlation: i32, offset: i64) -> &[u8] {
        set_correlation_id(&mut self.bytes, correlation);
        self.bytes[self.offset_at..self.offset_at + 8].copy_from_slice(&offset.to_be_bytes());
        &self.bytes
    }
}

/// The size of the shortest Fetch response up to its records, with one byte for their length.
pub const FETCH_HEAD: usize = 73;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchResponseHead {
    /// The size of the whole frame in bytes, including its size field.
    pub frame: usize,
    pub high_watermark: i64,
    /// The position of the records in the frame; `records` is their size in bytes.
    pub records_at: usize,
    pub records: usize,
}

/// Reads the first [`FETCH_HEAD`] + 4 bytes of a response, or a whole shorter response.
pub fn parse_fetch_head(response: &[u8], correlation: i32) -> io::Result<FetchResponseHead> {
    if response.len() < FETCH_HEAD {
        return Err(invalid("a short Fetch response"));
    }
    check_correlation_id(response, correlation)?;
    for at in [13, 41] {
        let code = i16_at(response, at);
        if code != 0 {
            return Err(invalid(format!("error code {code} for a Fetch")));
        }
    }
    let (length, bytes) = parse_varint(&response[FETCH_HEAD - 1..])?;
    Ok(FetchResponseHead {
        frame: 4 + usize::try_from(i32_at(response, 0)).map_err(invalid)?,
        high_watermark: i64_at(response, 43),
        records_at: FETCH_HEAD - 1 + bytes,
        // The encoded value is the length plus one, or zero for null.
        records: length.saturating_sub(1),
    })
}

/// Returns the value of an unsigned varint and its size in bytes.
pub fn parse_varint(bytes: &[u8]) -> io::Result<(usize, usize)> {
    let mut value = 0;
    for (at, byte) in bytes.iter().take(5).enumerate() {
        value |= usize::from(byte & 0x7f) << (7 * at);
        if byte & 0x80 == 0 {
            return Ok((value, at + 1));
        }
    }
    Err(invalid("a length of more than five bytes"))
}

pub fn put_varint(out: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        out.push(u8::try_from(value & 0x7f).expect("seven bits") | 0x80);
        value >>= 7;
    }
    out.push(u8::try_from(value).expect("seven bits"));
}

pub fn i16_at(bytes: &[u8], at: usize) -> i16 {
    i16::from_be_bytes(bytes[at..at + 2].try_into().expect("two bytes"))
}

pub fn i32_at(bytes: &[u8], at: usize) -> i32 {
    i32::from_be_bytes(bytes[at..at + 4].try_into().expect("four bytes"))
}

pub fn i64_at(bytes: &[u8], at: usize) -> i64 {
    i64::from_be_bytes(bytes[at..at + 8].try_into().expect("eight bytes"))
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use kafka_protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
    use kafka_protocol::messages::produce_response::{
        PartitionProduceResponse, TopicProduceResponse,
    };
    use kafka_protocol::messages::{FetchResponse, ProduceResponse, RequestHeader, ResponseHeader};
    use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion};

    use super::*;
    use crate::wire::with_length_prefix;

    const TARGET: TopicIdPartition = TopicIdPartition {
        topic: Uuid::from_u128(0x1122),
        partition: 3,
    };

    fn answer<T: Encodable + HeaderVersion>(response: &T, version: i16) -> Vec<u8> {
        let mut bytes = BytesMut::new();
        ResponseHeader::default()
            .with_correlation_id(77)
            .encode(&mut bytes, T::header_version(version))
            .unwrap();
        response.encode(&mut bytes, version).unwrap();
        with_length_prefix(&bytes)
    }

    fn request<T: Decodable + HeaderVersion>(frame: &[u8], version: i16) -> (RequestHeader, T) {
        let mut bytes = Bytes::copy_from_slice(&frame[4..]);
        let header = RequestHeader::decode(&mut bytes, T::header_version(version)).unwrap();
        (header, T::decode(&mut bytes, version).unwrap())
    }

    #[test]
    fn a_produce_request_contains_its_batch() {
        let batch = Batch::new(1024, 2);
        let mut frame = ProduceFrame::new(TARGET, &batch, -1);
        set_correlation_id(&mut frame.bytes, 12);
        assert_eq!(&frame.bytes[frame.batch_at..][..1024], &batch.bytes[..]);
        let (header, request) = request::<ProduceRequest>(&frame.bytes, PRODUCE_VERSION);
        assert_eq!(header.correlation_id, 12);
        assert_eq!(request.topic_data[0].topic_id, TARGET.topic);
    }

    #[test]
    fn the_offset_of_an_encoded_fetch_can_be_replaced() {
        let mut frame = FetchFrame::new(TARGET, Duration::from_millis(5), 1 << 20);
        let (header, request) =
            request::<FetchRequest>(frame.with_offset(9, 12_345), FETCH_VERSION);
        assert_eq!(header.correlation_id, 9);
        assert_eq!(request.topics[0].partitions[0].fetch_offset, 12_345);
    }

    #[test]
    fn a_produce_response_is_parsed() {
        let row = |code| {
            let row = PartitionProduceResponse::default()
                .with_error_code(code)
                .with_base_offset(4711);
            let topic = TopicProduceResponse::default().with_partition_responses(vec![row]);
            answer(
                &ProduceResponse::default().with_responses(vec![topic]),
                PRODUCE_VERSION,
            )
        };
        assert_eq!(produced_offset(&row(0), 77).unwrap(), 4711);
        assert!(produced_offset(&row(6), 77).is_err());
        assert!(produced_offset(&row(0), 78).is_err());
    }

    #[test]
    fn a_fetch_response_is_parsed() {
        for length in [0, 100, 20_000, 3_000_000] {
            let row = PartitionData::default()
                .with_high_watermark(99)
                .with_records(Some(vec![7; length].into()));
            let topic = FetchableTopicResponse::default().with_partitions(vec![row]);
            let bytes = answer(
                &FetchResponse::default().with_responses(vec![topic]),
                FETCH_VERSION,
            );
            let head = parse_fetch_head(&bytes, 77).unwrap();
            assert_eq!(head.frame, bytes.len());
            assert_eq!(head.records, length);
            assert_eq!(head.high_watermark, 99);
            let records = &bytes[head.records_at..head.records_at + length];
            assert!(records.iter().all(|byte| *byte == 7));
        }
    }
}
