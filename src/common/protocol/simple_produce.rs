//! Recognizes Produce requests of the simplest form, without a copy or an allocation: one batch for
//! one partition, no transactional id and no tagged fields. librdkafka sends only such requests.
//!
//! This is no second decoder with rules of its own: every other frame, valid or not, is left to the
//! `kafka_protocol` crate.

use std::ops::RangeInclusive;

use super::frame::SIZE_LEN;
use super::header::RequestPrefix;
use super::produce::{FLEXIBLE_SINCE, TOPIC_IDS_SINCE};
use super::simple_fields::{Fields, RequestStart, RequestedTopic, first_request};

/// The versions whose fields this file knows.
const VERSIONS: RangeInclusive<i16> = 3..=13;

/// The API key of Produce.
pub const PRODUCE_KEY: i16 = 0;

/// A request, which refers to the bytes of its frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SimpleProduce<'a> {
    pub correlation_id: i32,
    /// The bytes of header and body.
    pub size: usize,
    pub records: &'a [u8],
}

/// The fields that the requests of a producer to one partition have in common.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProduceTarget<'a> {
    pub version: i16,
    pub client_id: Option<&'a str>,
    pub acks: i16,
    pub timeout_ms: i32,
    pub topic: RequestedTopic<'a>,
    pub partition: i32,
    /// The bytes from the correlation id to the length of the records.
    encoded: &'a [u8],
}

impl<'a> ProduceTarget<'a> {
    /// Reads the target of the first frame in `received`, if that frame is complete.
    pub fn of_first_frame(received: &'a [u8]) -> Option<Self> {
        let (prefix, start) = first_request(received, PRODUCE_KEY, VERSIONS)?;
        let version = prefix.api_version;
        let mut fields = Fields::new(start, false);
        let client_id = fields.string()?;
        fields.is_flexible = version >= FLEXIBLE_SINCE;
        fields.no_tags()?;
        // The transactional id must be null.
        fields.string()?.is_none().then_some(())?;
        let acks = i16::from_be_bytes(fields.array()?);
        let timeout_ms = i32::from_be_bytes(fields.array()?);
        fields.one_element()?;
        let topic = fields.topic(version >= TOPIC_IDS_SINCE)?;
        fields.one_element()?;
        Some(Self {
            version,
            client_id,
            acks,
            timeout_ms,
            topic,
            partition: i32::from_be_bytes(fields.array()?),
            encoded: &start[..start.len() - fields.rest.len()],
        })
    }

    /// The complete requests at the start of `received` that have this target.
    pub fn requests(&self, mut received: &'a [u8]) -> impl Iterator<Item = SimpleProduce<'a>> {
        std::iter::from_fn(move || {
            let request = self.first_request(received)?;
            received = &received[SIZE_LEN + request.size..];
            Some(request)
        })
    }

    fn first_request(&self, received: &'a [u8]) -> Option<SimpleProduce<'a>> {
        let (prefix, start) = first_request(received, PRODUCE_KEY, VERSIONS)?;
        let rest = start.strip_prefix(self.encoded);
        let rest = rest.filter(|_| prefix.api_version == self.version)?;
        let mut fields = Fields::new(rest, self.version >= FLEXIBLE_SINCE);
        let len = fields.length()?;
        let records = fields.bytes(len)?;
        // The partition, the topic and the request end.
        (0..3).try_for_each(|_| fields.no_tags())?;
        fields.rest.is_empty().then_some(SimpleProduce {
            correlation_id: prefix.correlation_id,
            size: RequestPrefix::LEN + start.len(),
            records,
        })
    }
}

/// The first partition of any Produce request, which is known long before its records have arrived.
pub fn first_partition<'a>(start: &RequestStart<'a>) -> Option<(RequestedTopic<'a>, i32)> {
    read_first_partition(start, usize::MAX).map(|(partition, _)| partition)
}

/// The frame of a Produce request for one partition without its records, from its first bytes.
pub fn without_records(received: &[u8]) -> Option<Vec<u8>> {
    let (_, fields) = read_first_partition(&RequestStart::read(received)?, 1)?;
    // An empty field for the records; in flexible versions, three structures end without tags.
    let end = [u8::from(fields.is_flexible), 0, 0, 0];
    Some(
        [
            &received[SIZE_LEN..received.len() - fields.rest.len()],
            &end,
        ]
        .concat(),
    )
}

/// Reads the topic and index of the first partition, and returns them with a reader for the rest.
/// Returns `None` if the request has more than `count_max` topics, or more than that many
/// partitions in its first topic.
fn read_first_partition<'a>(
    start: &RequestStart<'a>,
    count_max: usize,
) -> Option<((RequestedTopic<'a>, i32), Fields<'a>)> {
    let version = start.prefix.api_version;
    (start.prefix.api_key == PRODUCE_KEY && VERSIONS.contains(&version)).then_some(())?;
    let mut fields = Fields::new(start.rest, version >= FLEXIBLE_SINCE);
    fields.no_tags()?;
    let _transactional_id = fields.string()?;
    let _acks_and_timeout: [u8; 6] = fields.array()?;
    fields
        .length()
        .filter(|topics| (1..=count_max).contains(topics))?;
    let topic = fields.topic(version >= TOPIC_IDS_SINCE)?;
    fields
        .length()
        .filter(|partitions| (1..=count_max).contains(partitions))?;
    Some(((topic, i32::from_be_bytes(fields.array()?)), fields))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
    use kafka_protocol::messages::{ProduceRequest, TopicName};
    use kafka_protocol::protocol::HeaderVersion;

    use super::*;
    use crate::simple_fields::tests::{damage, frame};
    use crate::{header, request};
    use barnabas_os::random::TestRng;

    fn request_for(version: i16, partition: i32, records: &'static [u8]) -> ProduceRequest {
        let data = PartitionProduceData::default().with_index(partition);
        let data = data.with_records(Some(Bytes::from_static(records)));
        let topic = TopicProduceData::default().with_partition_data(vec![data]);
        let topic = match version {
            TOPIC_IDS_SINCE.. => topic.with_topic_id(uuid::Uuid::from_u128(9)),
            _ => topic.with_name(TopicName("orders".into())),
        };
        let request = ProduceRequest::default().with_acks(-1).with_timeout_ms(30);
        request.with_topic_data(vec![topic])
    }

    fn records_in(received: &[u8]) -> Vec<(i32, &[u8])> {
        let Some(target) = ProduceTarget::of_first_frame(received) else {
            return Vec::new();
        };
        let requests = target.requests(received);
        requests.map(|it| (it.correlation_id, it.records)).collect()
    }

    #[test]
    fn requests_end_before_another_target_or_an_incomplete_frame() {
        for version in VERSIONS {
            let request = |id, partition, records| {
                frame(version, id, &request_for(version, partition, records))
            };
            let two = [request(1, 0, b"a"), request(2, 0, b"bc")].concat();
            let mut several = request_for(version, 0, b"d");
            several.topic_data.extend_from_within(..);
            let transactional = request_for(version, 0, b"d");
            let transactional = transactional.with_transactional_id(Some(Default::default()));
            for other in [
                &request(3, 1, b"d")[..],
                request(3, 0, b"d").split_last().unwrap().1,
                &frame(version, 3, &several),
                &frame(version, 3, &transactional),
            ] {
                let received = [&two, other].concat();
                assert_eq!(records_in(&received), [(1, &b"a"[..]), (2, b"bc")]);
            }
            assert_eq!(records_in(&frame(version, 3, &transactional)), []);
        }
    }

    #[test]
    fn the_first_partition_is_known_before_the_frame_is_complete() {
        for version in VERSIONS {
            let mut request = request_for(version, 7, &[0; 100]);
            request.topic_data.extend_from_within(..);
            let request = request.with_transactional_id(Some(Default::default()));
            let bytes = frame(version, 1, &request);
            let index_in = |len| Some(first_partition(&RequestStart::read(&bytes[..len])?)?.1);
            let found = Vec::from_iter((0..100).map(index_in));
            assert!(found.is_sorted() && found[99] == Some(7), "{found:?}");
        }
    }

    #[test]
    fn the_crate_reads_the_same_fields_from_every_accepted_frame() {
        let mut rng = TestRng(1);
        let mut accepted = 0;
        for version in VERSIONS.cycle().take(20_000) {
            let mut bytes = frame(version, 1, &request_for(version, 2, b"records"));
            damage(&mut bytes, &mut rng);
            let target = ProduceTarget::of_first_frame(&bytes);
            let Some((target, found)) = target.and_then(|it| Some((it, it.first_request(&bytes)?)))
            else {
                continue;
            };
            accepted += 1;
            let mut body = Bytes::copy_from_slice(&bytes[SIZE_LEN..][..found.size]);
            let is_flexible = ProduceRequest::header_version(target.version) >= 2;
            let client_id = header::strip_request_header(&mut body, is_flexible).unwrap();
            let decoded: ProduceRequest = request::decode(&body, target.version).unwrap();
            assert_eq!(client_id.as_deref(), target.client_id);
            let fields = (decoded.transactional_id, decoded.acks, decoded.timeout_ms);
            assert_eq!(fields, (None, target.acks, target.timeout_ms));
            let [topic] = &decoded.topic_data[..] else {
                panic!("{bytes:?}");
            };
            match target.topic {
                RequestedTopic::Name(name) => assert_eq!(topic.name.as_str(), name),
                RequestedTopic::Id(id) => assert_eq!(topic.topic_id, id),
            }
            let data = topic.partition_data.iter();
            let data: Vec<_> = data.map(|it| (it.index, it.records.as_deref())).collect();
            assert_eq!(data, [(target.partition, Some(found.records))]);
        }
        assert!((8_000..18_000).contains(&accepted), "{accepted}");
    }
}
