//! Fetch of the simplest form: a consumer without a session reads one partition. Consumers of
//! librdkafka, Sarama and kafka-go send it for each broker of which they read one partition.
//!
//! Every other frame, valid or not, is left to the `kafka_protocol` crate.

use std::ops::RangeInclusive;
use std::sync::Arc;

use bytes::{BufMut, Bytes};

use super::chunk::{Chunk, Chunks, FileSlice};
use super::fetch::{FLEXIBLE_SINCE, TOPIC_IDS_SINCE};
use super::frame::SIZE_LEN;
use super::header::{self, RequestPrefix};
use super::simple_fields::{Fields, RequestedTopic, first_request};
use barnabas_base::{TopicId, varint};

/// The versions whose fields this file knows.
const VERSIONS: RangeInclusive<i16> = 10..=18;
/// First version with racks and preferred replicas (KIP-392).
const RACKS_SINCE: i16 = 11;
/// First version whose replica id is a tagged field (KIP-903).
const REPLICA_STATE_SINCE: i16 = 15;

/// The API key of Fetch.
pub const FETCH_KEY: i16 = 1;

/// A request, which refers to the bytes of its frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SimpleFetch<'a> {
    pub version: i16,
    pub correlation_id: i32,
    /// The bytes of header and body.
    pub size: usize,
    pub client_id: Option<&'a str>,
    pub min_bytes: i32,
    /// The lower one of the limits for the response and for the partition.
    pub max_bytes: i32,
    pub reads_committed: bool,
    pub topic: RequestedTopic<'a>,
    pub partition: i32,
    pub current_leader_epoch: i32,
    pub fetch_offset: i64,
    pub rack: &'a str,
}

impl<'a> SimpleFetch<'a> {
    /// Reads the first frame in `received`, if that frame is complete.
    pub fn of_first_frame(received: &'a [u8]) -> Option<Self> {
        let (prefix, start) = first_request(received, FETCH_KEY, VERSIONS)?;
        let version = prefix.api_version;
        let mut fields = Fields::new(start, false);
        let client_id = fields.string()?;
        fields.is_flexible = version >= FLEXIBLE_SINCE;
        fields.no_tags()?;
        let int32 = |fields: &mut Fields<'_>| fields.array().map(i32::from_be_bytes);
        let expect = |fields: &mut Fields<'_>, value| (int32(fields)? == value).then_some(());
        if version < REPLICA_STATE_SINCE {
            // The replica id is -1 for a consumer.
            expect(&mut fields, -1)?;
        }
        let _max_wait_ms = int32(&mut fields)?;
        let min_bytes = int32(&mut fields)?;
        let max_bytes = int32(&mut fields)?;
        let [isolation_level @ (0 | 1)] = fields.array()? else {
            return None;
        };
        // This id and epoch neither use a session nor ask for one.
        expect(&mut fields, 0)?;
        expect(&mut fields, -1)?;
        fields.one_element()?;
        let topic = fields.topic(version >= TOPIC_IDS_SINCE)?;
        fields.one_element()?;
        let partition = int32(&mut fields)?;
        let current_leader_epoch = int32(&mut fields)?;
        let fetch_offset = i64::from_be_bytes(fields.array()?);
        if fields.is_flexible {
            // A last fetched epoch would ask whether the logs diverge.
            expect(&mut fields, -1)?;
        }
        let _log_start_offset = fields.array::<8>()?;
        let max_bytes = max_bytes.min(int32(&mut fields)?);
        // The partition and the topic end, and no topics are forgotten.
        (0..2).try_for_each(|_| fields.no_tags())?;
        (fields.length()? == 0).then_some(())?;
        let rack = match version {
            RACKS_SINCE.. => fields.string()??,
            _ => "",
        };
        fields.no_tags()?;
        fields.rest.is_empty().then_some(Self {
            version,
            correlation_id: prefix.correlation_id,
            size: RequestPrefix::LEN + start.len(),
            client_id,
            min_bytes,
            max_bytes,
            reads_committed: isolation_level == 1,
            topic,
            partition,
            current_leader_epoch,
            fetch_offset,
            rack,
        })
    }
}

/// The response to a [`SimpleFetch`] that has found records, and no aborted transaction.
#[derive(Debug)]
pub struct SimpleFetchResponse {
    pub topic_name: Arc<str>,
    pub topic_id: TopicId,
    pub partition: i32,
    pub high_watermark: i64,
    pub last_stable_offset: i64,
    pub log_start_offset: i64,
    /// Whether the list of aborted transactions is empty instead of null.
    pub reads_committed: bool,
    pub records: FileSlice,
}

impl SimpleFetchResponse {
    /// The most bytes before the records, without the name of the topic.
    const HEAD_LEN_MAX: usize = 80;
    /// The empty tagged sections of the partition, the topic and the response.
    const FLEXIBLE_END: &[u8] = &[0; 3];

    /// Encodes the response with its header and the frame size in front.
    pub(crate) fn encode(self, correlation_id: i32, version: i16) -> anyhow::Result<Chunks> {
        let is_flexible = version >= FLEXIBLE_SINCE;
        let put_length = |out: &mut Vec<u8>, length: i32| {
            if is_flexible {
                varint::put_unsigned(out, length.cast_unsigned().wrapping_add(1))
            } else {
                out.put_i32(length)
            }
        };
        let mut out = Vec::with_capacity(Self::HEAD_LEN_MAX + self.topic_name.len());
        out.put_u32(0);
        header::put_response_header(&mut out, correlation_id, is_flexible);
        // The throttle time, the error code and the session id.
        out.put_slice(&[0; 4 + 2 + 4]);
        put_length(&mut out, 1);
        if version >= TOPIC_IDS_SINCE {
            out.put_slice(uuid::Uuid::from(self.topic_id.0).as_bytes());
        } else {
            let len = i16::try_from(self.topic_name.len())?;
            if is_flexible {
                put_length(&mut out, len.into())
            } else {
                out.put_i16(len)
            }
            out.put_slice(self.topic_name.as_bytes());
        }
        put_length(&mut out, 1);
        out.put_i32(self.partition);
        out.put_i16(0);
        out.put_i64(self.high_watermark);
        out.put_i64(self.last_stable_offset);
        out.put_i64(self.log_start_offset);
        put_length(&mut out, if self.reads_committed { 0 } else { -1 });
        if version >= RACKS_SINCE {
            // No other replica is preferred.
            out.put_i32(-1);
        }
        put_length(&mut out, self.records.len.try_into()?);
        let end = if is_flexible { Self::FLEXIBLE_END } else { &[] };
        let size = u32::try_from(out.len() - SIZE_LEN + self.records.len + end.len())?;
        out[..SIZE_LEN].copy_from_slice(&size.to_be_bytes());
        let mut chunks = Chunks::with_capacity(3);
        chunks.extend([Chunk::Bytes(out.into()), Chunk::File(self.records)]);
        chunks.extend(is_flexible.then(|| Chunk::Bytes(Bytes::from_static(end))));
        Ok(chunks)
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
    use kafka_protocol::messages::{FetchRequest, TopicName};
    use kafka_protocol::protocol::HeaderVersion;

    use super::*;
    use crate::request;
    use crate::simple_fields::tests::{damage, frame};
    use barnabas_os::random::TestRng;

    /// The request that has these fields, and the defaults in all that a simple fetch ignores.
    fn request_for(fetch: &SimpleFetch<'_>) -> FetchRequest {
        let partition = FetchPartition::default()
            .with_partition(fetch.partition)
            .with_current_leader_epoch(fetch.current_leader_epoch)
            .with_fetch_offset(fetch.fetch_offset)
            .with_partition_max_bytes(fetch.max_bytes);
        let topic = FetchTopic::default().with_partitions(vec![partition]);
        let topic = match fetch.topic {
            RequestedTopic::Id(id) => topic.with_topic_id(id),
            RequestedTopic::Name(name) => topic.with_topic(TopicName(name.to_owned().into())),
        };
        FetchRequest::default()
            .with_min_bytes(fetch.min_bytes)
            .with_max_bytes(fetch.max_bytes)
            .with_isolation_level(fetch.reads_committed.into())
            .with_rack_id(fetch.rack.to_owned().into())
            .with_topics(vec![topic])
    }

    fn example(version: i16) -> SimpleFetch<'static> {
        SimpleFetch {
            version,
            correlation_id: 1,
            size: 0,
            client_id: Some("client"),
            min_bytes: 1,
            max_bytes: 1000,
            reads_committed: true,
            topic: match version {
                TOPIC_IDS_SINCE.. => RequestedTopic::Id(uuid::Uuid::from_u128(9)),
                _ => RequestedTopic::Name("orders"),
            },
            partition: 2,
            current_leader_epoch: 3,
            fetch_offset: 4,
            rack: if version >= RACKS_SINCE { "r" } else { "" },
        }
    }

    #[test]
    fn the_crate_reads_the_same_fields_from_every_accepted_frame() {
        let mut rng = TestRng(1);
        let mut accepted = 0;
        for version in VERSIONS.cycle().take(20_000) {
            let mut bytes = frame(version, 1, &request_for(&example(version)));
            assert!(SimpleFetch::of_first_frame(&bytes).is_some());
            damage(&mut bytes, &mut rng);
            let Some(found) = SimpleFetch::of_first_frame(&bytes) else {
                continue;
            };
            accepted += 1;
            let mut body = Bytes::copy_from_slice(&bytes[SIZE_LEN..][..found.size]);
            let is_flexible = FetchRequest::header_version(found.version) >= 2;
            let client_id = header::strip_request_header(&mut body, is_flexible).unwrap();
            assert_eq!(client_id.as_deref(), found.client_id);
            let mut decoded: FetchRequest = request::decode(&body, found.version).unwrap();
            let partition = &mut decoded.topics[0].partitions[0];
            decoded.max_bytes = decoded.max_bytes.min(partition.partition_max_bytes);
            partition.partition_max_bytes = decoded.max_bytes;
            decoded.max_wait_ms = 0;
            partition.log_start_offset = -1;
            assert_eq!(decoded, request_for(&found), "{bytes:?}");
        }
        assert!((8_000..18_000).contains(&accepted), "{accepted}");
    }
}
