//! Encodes Produce responses faster than the `kafka_protocol` crate.
//!
//! Nearly every response reports success for one partition, and its fields are written directly.
//! Partitions with an error or a new leader are encoded by the crate.

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::ProduceResponse;
use kafka_protocol::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use kafka_protocol::protocol::Encodable;

use super::header;
use barnabas_base::varint;

/// First version with the log start offset.
const LOG_START_OFFSET_SINCE: i16 = 5;
/// First version with errors for single records (KIP-467).
const RECORD_ERRORS_SINCE: i16 = 8;
/// First version with flexible encoding (KIP-482).
pub(super) const FLEXIBLE_SINCE: i16 = 9;
/// First version that names topics by id (KIP-516).
pub(super) const TOPIC_IDS_SINCE: i16 = 13;

/// A Produce response of version 3 or later.
#[derive(Debug, Default)]
pub struct ProduceResponseFrame(pub ProduceResponse);

impl ProduceResponseFrame {
    /// Encodes the response with its header and the frame size in front.
    pub(crate) fn encode(&self, correlation_id: i32, version: i16) -> anyhow::Result<Bytes> {
        encode(&self.0, correlation_id, version)
    }
}

fn encode(response: &ProduceResponse, correlation_id: i32, version: i16) -> anyhow::Result<Bytes> {
    let mut writer = ResponseWriter {
        version,
        // `BytesMut::freeze` needs no second allocation if the capacity is exact.
        out: BytesMut::with_capacity(SuccessResponseSizes { version }.response_size(response)),
    };
    writer.out.put_u32(0);
    header::put_response_header(&mut writer.out, correlation_id, version >= FLEXIBLE_SINCE);
    writer.write_count(response.responses.len())?;
    for topic in &response.responses {
        writer.write_topic(topic)?;
    }
    writer.write_trailing_fields(response)?;
    let size = u32::try_from(writer.out.len() - 4)?;
    writer.out[..4].copy_from_slice(&size.to_be_bytes());
    Ok(writer.out.freeze())
}

/// Computes the encoded size of a response in which all partitions succeeded. Other responses need
/// more, so the buffer grows.
struct SuccessResponseSizes {
    version: i16,
}

impl SuccessResponseSizes {
    fn response_size(&self, response: &ProduceResponse) -> usize {
        let topics = response
            .responses
            .iter()
            .map(|topic| self.topic_size(topic));
        // The frame size and the correlation id.
        let frame = 4 + 4 + self.tags_size();
        let throttle_time = 4 + self.tags_size();
        frame + self.count_size(response.responses.len()) + topics.sum::<usize>() + throttle_time
    }

    fn topic_size(&self, topic: &TopicProduceResponse) -> usize {
        let name = topic.name.as_str().len();
        let name = match self.version {
            TOPIC_IDS_SINCE.. => size_of::<uuid::Uuid>(),
            FLEXIBLE_SINCE.. => self.count_size(name) + name,
            _ => 2 + name,
        };
        let count = topic.partition_responses.len();
        name + self.count_size(count) + count * self.partition_size() + self.tags_size()
    }

    fn partition_size(&self) -> usize {
        let log_start = if self.version >= LOG_START_OFFSET_SINCE {
            8
        } else {
            0
        };
        // An empty list of record errors and a null error message.
        let no_errors = match self.version {
            FLEXIBLE_SINCE.. => 2,
            RECORD_ERRORS_SINCE.. => 4 + 2,
            _ => 0,
        };
        // The index, the error code, the base offset and the log append time come first.
        4 + 2 + 8 + 8 + log_start + no_errors + self.tags_size()
    }

    fn count_size(&self, count: usize) -> usize {
        match self.version {
            FLEXIBLE_SINCE.. => u32::try_from(count + 1).map_or(5, varint::unsigned_len),
            _ => 4,
        }
    }

    fn tags_size(&self) -> usize {
        usize::from(self.version >= FLEXIBLE_SINCE)
    }
}

struct ResponseWriter {
    version: i16,
    out: BytesMut,
}

impl ResponseWriter {
    fn is_flexible(&self) -> bool {
        self.version >= FLEXIBLE_SINCE
    }

    fn write_count(&mut self, count: usize) -> anyhow::Result<()> {
        let count = u32::try_from(count)?;
        if self.is_flexible() {
            varint::put_unsigned(&mut self.out, count + 1);
        } else {
            self.out.put_u32(count);
        }
        Ok(())
    }

    /// Writes an empty tagged section in flexible versions, and nothing in others.
    fn write_no_tagged_fields(&mut self) {
        if self.is_flexible() {
            self.out.put_u8(0);
        }
    }

    fn write_topic(&mut self, topic: &TopicProduceResponse) -> anyhow::Result<()> {
        if self.version >= TOPIC_IDS_SINCE {
            self.out.put_slice(topic.topic_id.as_bytes());
        } else {
            self.write_topic_name(topic.name.as_str())?;
        }
        self.write_count(topic.partition_responses.len())?;
        for partition in &topic.partition_responses {
            if is_success(partition) {
                self.write_successful_partition(partition)?;
            } else {
                partition.encode(&mut self.out, self.version)?;
            }
        }
        self.write_no_tagged_fields();
        Ok(())
    }

    fn write_topic_name(&mut self, name: &str) -> anyhow::Result<()> {
        if self.is_flexible() {
            self.write_count(name.len())?;
        } else {
            self.out.put_u16(u16::try_from(name.len())?);
        }
        self.out.put_slice(name.as_bytes());
        Ok(())
    }

    fn write_successful_partition(
        &mut self,
        partition: &PartitionProduceResponse,
    ) -> anyhow::Result<()> {
        self.out.put_i32(partition.index);
        self.out.put_i16(partition.error_code);
        self.out.put_i64(partition.base_offset);
        self.out.put_i64(partition.log_append_time_ms);
        if self.version >= LOG_START_OFFSET_SINCE {
            self.out.put_i64(partition.log_start_offset);
        }
        if self.version >= RECORD_ERRORS_SINCE {
            self.write_count(0)?;
            // The error message is null.
            if self.is_flexible() {
                self.out.put_u8(0)
            } else {
                self.out.put_i16(-1)
            }
        }
        self.write_no_tagged_fields();
        Ok(())
    }

    fn write_trailing_fields(&mut self, response: &ProduceResponse) -> anyhow::Result<()> {
        if response.node_endpoints.is_empty() {
            self.out.put_i32(response.throttle_time_ms);
            self.write_no_tagged_fields();
            return Ok(());
        }
        let rest = ProduceResponse::default()
            .with_throttle_time_ms(response.throttle_time_ms)
            .with_node_endpoints(response.node_endpoints.clone());
        let mut whole = BytesMut::new();
        rest.encode(&mut whole, self.version)?;
        // The first byte is the count of topics (none), which is already written. Only flexible
        // versions have node endpoints.
        self.out.put_slice(&whole[1..]);
        Ok(())
    }
}

/// Whether the partition response has no error and no optional fields.
fn is_success(partition: &PartitionProduceResponse) -> bool {
    partition.error_code == 0
        && partition.record_errors.is_empty()
        && partition.error_message.is_none()
        && partition.current_leader.leader_id.0 == -1
        && partition.unknown_tagged_fields.is_empty()
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::produce_response::{
        BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint,
    };
    use kafka_protocol::messages::{BrokerId, TopicName};
    use kafka_protocol::protocol::StrBytes;

    use super::*;

    fn sample_partition(kind: i32, version: i16) -> PartitionProduceResponse {
        let mut partition = PartitionProduceResponse::default()
            .with_index(kind)
            .with_base_offset(i64::from(kind) << 33)
            .with_log_append_time_ms(-1);
        if version >= LOG_START_OFFSET_SINCE {
            partition.log_start_offset = 77;
        }
        if kind == 1 {
            partition.error_code = 6;
            if version >= 10 {
                partition.current_leader = LeaderIdAndEpoch::default()
                    .with_leader_id(BrokerId(3))
                    .with_leader_epoch(9);
            }
        }
        if kind == 2 && version >= RECORD_ERRORS_SINCE {
            partition.error_code = 87;
            partition.error_message = Some(StrBytes::from_static_str("no"));
            partition.record_errors =
                vec![BatchIndexAndErrorMessage::default().with_batch_index(4)];
        }
        partition
    }

    fn sample_response(topics: i32, kinds: i32, version: i16) -> ProduceResponse {
        let topic = |number: i32| {
            let partitions = (0..kinds).map(|kind| sample_partition(kind, version));
            let topic =
                TopicProduceResponse::default().with_partition_responses(partitions.collect());
            if version >= TOPIC_IDS_SINCE {
                topic.with_topic_id(uuid::Uuid::from_u128(number.unsigned_abs().into()))
            } else {
                topic.with_name(TopicName(StrBytes::from_string(format!("topic-{number}"))))
            }
        };
        let mut response = ProduceResponse::default()
            .with_responses((0..topics).map(topic).collect())
            .with_throttle_time_ms(11);
        if version >= 10 && kinds > 1 {
            response.node_endpoints =
                vec![NodeEndpoint::default().with_host(StrBytes::from_static_str("h"))];
        }
        response
    }

    #[test]
    fn a_response_equals_the_encoding_by_the_kafka_protocol_crate() {
        for version in 3..=13 {
            for (topics, kinds) in [(0, 0), (1, 0), (1, 1), (3, 1), (2, 4), (130, 200)] {
                let response = sample_response(topics, kinds, version);
                let mut expected = BytesMut::new();
                expected.put_u32(0);
                header::put_response_header(&mut expected, 99, version >= FLEXIBLE_SINCE);
                response.encode(&mut expected, version).unwrap();
                let size = u32::try_from(expected.len() - 4).unwrap();
                expected[..4].copy_from_slice(&size.to_be_bytes());
                let got = encode(&response, 99, version).unwrap();
                assert!(got == expected, "version {version}, {topics} x {kinds}");
                if kinds <= 1 {
                    assert_eq!(
                        SuccessResponseSizes { version }.response_size(&response),
                        got.len(),
                        "version {version}"
                    );
                }
            }
        }
    }
}
