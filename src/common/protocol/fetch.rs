//! Encodes Fetch responses without reading the records: these stay in the log files and are sent
//! from there.
//!
//! The `kafka_protocol` crate encodes each partition with empty records. The encoder then removes
//! the empty records and the tagged section behind them. It writes the actual length of the
//! records, refers to the range of the log file, and appends the tagged section again.

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::FetchResponse;
use kafka_protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use kafka_protocol::protocol::Encodable;

use super::chunk::{Chunk, Chunks, FileSlice};
use super::header;
use barnabas_base::varint;

/// First version with flexible encoding (KIP-482).
pub(super) const FLEXIBLE_SINCE: i16 = 12;
/// First version that names topics by id (KIP-516).
pub(super) const TOPIC_IDS_SINCE: i16 = 13;
/// First version with sessions and a top-level error (KIP-227).
const SESSIONS_SINCE: i16 = 7;
/// The encoded fields of a partition without aborted transactions fit into this size.
const USUAL_PARTITION_BYTES: usize = 48;

/// A Fetch response whose records are ranges of log files. `records[n]` belongs to the n-th
/// partition, counted over all topics. The `records` fields in `response` must be empty.
#[derive(Debug, Default)]
pub struct FetchResponseFrame {
    pub response: FetchResponse,
    pub records: Vec<Option<FileSlice>>,
}

impl FetchResponseFrame {
    /// Encodes the response with its header and the frame size in front.
    pub(crate) fn encode(self, correlation_id: i32, version: i16) -> anyhow::Result<Chunks> {
        let mut writer = ResponseWriter::new(version, &self.records);
        writer.out.put_u32(0);
        header::put_response_header(&mut writer.out, correlation_id, version >= FLEXIBLE_SINCE);
        writer.write_session_fields(&self.response)?;
        let mut records = self.records.into_iter();
        for topic in &self.response.responses {
            writer.write_topic(topic, &mut records)?;
        }
        writer.write_trailing_fields(self.response)?;
        writer.finish()
    }
}

struct ResponseWriter {
    version: i16,
    out: BytesMut,
    /// The bytes before the first file range. The frame size in them is filled in at the end.
    frame_start: Option<BytesMut>,
    chunks: Chunks,
    /// The number of bytes in all chunks so far, including the frame size field.
    written: usize,
}

impl ResponseWriter {
    fn new(version: i16, records: &[Option<FileSlice>]) -> Self {
        Self {
            version,
            out: BytesMut::with_capacity(128 + USUAL_PARTITION_BYTES * records.len()),
            frame_start: None,
            // Each file range has bytes before and after it.
            chunks: Vec::with_capacity(1 + 2 * records.iter().flatten().count()),
            written: 0,
        }
    }

    fn is_flexible(&self) -> bool {
        self.version >= FLEXIBLE_SINCE
    }

    fn write_session_fields(&mut self, response: &FetchResponse) -> anyhow::Result<()> {
        self.out.put_i32(response.throttle_time_ms);
        if self.version >= SESSIONS_SINCE {
            self.out.put_i16(response.error_code);
            self.out.put_i32(response.session_id);
        }
        self.write_array_len(response.responses.len())
    }

    fn write_topic(
        &mut self,
        topic: &FetchableTopicResponse,
        records: &mut impl Iterator<Item = Option<FileSlice>>,
    ) -> anyhow::Result<()> {
        if self.version >= TOPIC_IDS_SINCE {
            self.out.put_slice(topic.topic_id.as_bytes());
        } else {
            self.write_string(topic.topic.as_str())?;
        }
        self.write_array_len(topic.partitions.len())?;
        for partition in &topic.partitions {
            self.write_partition(partition, records.next().flatten())?;
        }
        if self.is_flexible() {
            self.out.put_u8(0);
        }
        Ok(())
    }

    fn write_partition(
        &mut self,
        data: &PartitionData,
        slice: Option<FileSlice>,
    ) -> anyhow::Result<()> {
        let start = self.out.len();
        data.encode(&mut self.out, self.version)?;
        let Some(slice) = slice.filter(|slice| slice.len > 0) else {
            return Ok(());
        };
        let tags = self.remove_empty_records(data, start)?;
        self.write_array_len(slice.len)?;
        self.flush_buffer();
        self.push_chunk(Chunk::File(slice));
        self.out.put_slice(&tags);
        Ok(())
    }

    /// Removes the empty records and the tagged section of a partition from the output. Returns the
    /// tagged section.
    fn remove_empty_records(
        &mut self,
        data: &PartitionData,
        start: usize,
    ) -> anyhow::Result<Bytes> {
        if !self.is_flexible() {
            // In classic versions, the empty records are a length field of four bytes.
            self.out.truncate(self.out.len() - 4);
            return Ok(Bytes::new());
        }
        let tags = if has_tagged_fields(data) {
            let behind = self.out.len() - self.tagged_fields_len(data)?;
            Bytes::copy_from_slice(&self.out[behind..])
        } else {
            Bytes::from_static(&[0])
        };
        // In flexible versions, the empty records are one byte before the tagged section.
        self.out.truncate(self.out.len() - tags.len() - 1);
        debug_assert!(self.out.len() >= start);
        Ok(tags)
    }

    /// Computes the length of a partition's tagged section by comparing the encoded size with and
    /// without it.
    fn tagged_fields_len(&self, data: &PartitionData) -> anyhow::Result<usize> {
        let mut plain = data.clone();
        plain.diverging_epoch = Default::default();
        plain.current_leader = Default::default();
        plain.snapshot_id = Default::default();
        plain.unknown_tagged_fields.clear();
        Ok(data.compute_size(self.version)? - plain.compute_size(self.version)? + 1)
    }

    /// Writes the tagged section that ends the response.
    fn write_trailing_fields(&mut self, mut response: FetchResponse) -> anyhow::Result<()> {
        if response.node_endpoints.is_empty() && response.unknown_tagged_fields.is_empty() {
            if self.is_flexible() {
                self.out.put_u8(0);
            }
            return Ok(());
        }
        // Let the crate encode the response without topics, and skip the fields that are already
        // written: the throttle time, the error code and session id, and the count of topics.
        response.responses.clear();
        let mut whole = BytesMut::new();
        response.encode(&mut whole, self.version)?;
        let sessions = match self.version {
            SESSIONS_SINCE.. => 2 + 4,
            _ => 0,
        };
        let array = if self.is_flexible() { 1 } else { 4 };
        self.out.put_slice(&whole[4 + sessions + array..]);
        Ok(())
    }

    fn finish(mut self) -> anyhow::Result<Chunks> {
        self.flush_buffer();
        let size = u32::try_from(self.written - 4)?;
        if let Some(mut first) = self.frame_start {
            first[..4].copy_from_slice(&size.to_be_bytes());
            self.chunks[0] = Chunk::Bytes(first.freeze());
        }
        Ok(self.chunks)
    }

    fn write_array_len(&mut self, len: usize) -> anyhow::Result<()> {
        let len = u32::try_from(len)?;
        if self.is_flexible() {
            varint::put_unsigned(&mut self.out, len + 1);
        } else {
            self.out.put_u32(len);
        }
        Ok(())
    }

    fn write_string(&mut self, text: &str) -> anyhow::Result<()> {
        if self.is_flexible() {
            varint::put_unsigned(&mut self.out, u32::try_from(text.len())? + 1);
        } else {
            self.out.put_u16(u16::try_from(text.len())?);
        }
        self.out.put_slice(text.as_bytes());
        Ok(())
    }

    /// Turns the buffered bytes into a chunk. The first chunk is only a placeholder until `finish`,
    /// because the frame size in it is not known yet.
    fn flush_buffer(&mut self) {
        if self.out.is_empty() {
            return;
        }
        let bytes = self.out.split();
        if self.chunks.is_empty() {
            self.written += bytes.len();
            self.frame_start = Some(bytes);
            self.chunks.push(Chunk::Bytes(Bytes::new()));
        } else {
            self.push_chunk(Chunk::Bytes(bytes.freeze()));
        }
    }

    fn push_chunk(&mut self, chunk: Chunk) {
        self.written += chunk.len();
        self.chunks.push(chunk);
    }
}

fn has_tagged_fields(data: &PartitionData) -> bool {
    let plain = PartitionData::default();
    data.diverging_epoch != plain.diverging_epoch
        || data.current_leader != plain.current_leader
        || data.snapshot_id != plain.snapshot_id
        || !data.unknown_tagged_fields.is_empty()
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::fetch_response::{
        AbortedTransaction, EpochEndOffset, LeaderIdAndEpoch, NodeEndpoint,
    };
    use kafka_protocol::protocol::StrBytes;

    use super::*;
    use barnabas_os::disk::{Disk, OpenMode};
    use barnabas_os::random::TestRng;
    use barnabas_os::testkit::TempDir;

    fn random_partition(rng: &mut TestRng, version: i16) -> PartitionData {
        let mut data = PartitionData::default()
            .with_partition_index(i32::try_from(rng.next_below(9)).unwrap())
            .with_high_watermark(7)
            .with_last_stable_offset(5)
            .with_records(Some(Bytes::new()));
        if version >= 5 {
            data.log_start_offset = 3;
        }
        if rng.chance_one_in(3) {
            let aborted = AbortedTransaction::default().with_first_offset(9);
            data.aborted_transactions = Some(vec![aborted; rng.next_below(200)]);
        }
        if version >= 12 && rng.chance_one_in(3) {
            data.diverging_epoch = EpochEndOffset::default().with_epoch(3).with_end_offset(8);
        }
        if version >= 12 && rng.chance_one_in(3) {
            data.current_leader = LeaderIdAndEpoch::default().with_leader_epoch(4);
        }
        data
    }

    fn random_response(rng: &mut TestRng, version: i16) -> FetchResponse {
        let mut response = FetchResponse::default().with_throttle_time_ms(11);
        if version >= 7 {
            response = response.with_session_id(12).with_error_code(1);
        }
        if version >= 16 && rng.chance_one_in(2) {
            response.node_endpoints =
                vec![NodeEndpoint::default().with_host(StrBytes::from_static_str("h"))];
        }
        for _ in 0..rng.next_below(4) {
            let partitions = (0..rng.next_below(5)).map(|_| random_partition(rng, version));
            let mut topic = FetchableTopicResponse::default().with_partitions(partitions.collect());
            if version >= 13 {
                topic.topic_id = uuid::Uuid::from_u128(77);
            } else {
                topic.topic = StrBytes::from_static_str("a-topic").into();
            }
            response.responses.push(topic);
        }
        response
    }

    #[test]
    fn a_response_equals_the_encoding_by_the_kafka_protocol_crate() {
        let dir = TempDir::new();
        let file = Disk.open(&dir.path().join("log"), OpenMode::New).unwrap();
        let content: Vec<u8> = (0..=255).cycle().take(20_000).collect();
        file.write_all_at(&content, 0).unwrap();
        let file = std::sync::Arc::new(file);
        let mut rng = TestRng(42);
        let edges = [1, 61, 126, 127, 128, 16_382, 16_383, 16_384];
        for round in 0..1500 {
            let version = 4 + round % 15;
            let response = random_response(&mut rng, version);
            let mut full = response.clone();
            let mut records = Vec::new();
            let topics = full.responses.iter_mut();
            for data in topics.flat_map(|topic| &mut topic.partitions) {
                let len = edges[rng.next_below(8)];
                let slice = FileSlice {
                    file: file.clone(),
                    position: 100,
                    len,
                };
                let has_records = !rng.chance_one_in(4);
                records.push(has_records.then_some(slice));
                if has_records {
                    data.records = Some(content[100..100 + len].to_vec().into());
                }
            }
            let mut expected = BytesMut::new();
            expected.put_u32(0);
            header::put_response_header(&mut expected, 99, version >= 12);
            full.encode(&mut expected, version).unwrap();
            let size = u32::try_from(expected.len() - 4).unwrap();
            expected[..4].copy_from_slice(&size.to_be_bytes());

            let chunks = FetchResponseFrame { response, records }
                .encode(99, version)
                .unwrap();
            let mut got = Vec::new();
            for chunk in chunks {
                match chunk {
                    Chunk::Bytes(bytes) => got.extend_from_slice(&bytes),
                    Chunk::File(slice) => {
                        let mut bytes = vec![0; slice.len];
                        let read = slice.file.read_exact_at(&mut bytes, slice.position);
                        read.unwrap();
                        got.extend_from_slice(&bytes);
                    }
                }
            }
            assert!(got == expected, "version {version}, round {round}");
        }
    }
}
