//! Fuzz targets for the bytes of clients: frames, requests, batches, and the payloads in them.

use std::io::{Read, Write};

use bytes::{BufMut, Bytes};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    ApiKey, ApiVersionsRequest, FetchRequest, ProduceRequest, SaslAuthenticateRequest,
    SaslHandshakeRequest,
};
use kafka_protocol::protocol::{Encodable, Request};
use lz4_flex::frame::{FrameEncoder, FrameInfo};

use crate::frame::{FrameBuffer, SIZE_LEN};
use crate::header::{RequestPrefix, strip_request_header};
use crate::layout::testkit::{all_versions, random_body};
use crate::messages::broker_heartbeat::BrokerHeartbeatRequest;
use crate::messages::share_acknowledge::ShareAcknowledgeRequest;
use crate::messages::share_fetch::ShareFetchRequest;
use crate::messages::streams_describe::StreamsGroupDescribeRequest;
use crate::messages::streams_heartbeat::StreamsGroupHeartbeatRequest;
use crate::messages::txn_markers::WriteTxnMarkersRequest;
use crate::otlp::{self, testkit};
use crate::records::any_batch::{AnyBatch, AnyBatches};
use crate::records::batch::Batch;
use crate::records::build::BatchBuilder;
use crate::records::compress::{Codec, Compression, decompress};
use crate::records::copies;
use crate::records::legacy::LegacyBatch;
use crate::records::legacy::samples::{Head, message, wrapper};
use crate::records::record::{Records, validate_records};
use crate::simple_fetch::SimpleFetch;
use crate::simple_fields::RequestStart;
use crate::simple_produce::{ProduceTarget, first_partition, without_records};
use crate::subscription::{Assignment, Subscription, subscribed_topics};
use crate::{layout, mirror};
use barnabas_base::LeaderEpoch;
use barnabas_os::fuzz_target;

const BYTES_MAX: usize = 1 << 20;
const CODECS: [Codec; 5] = [
    Codec::None,
    Codec::Gzip,
    Codec::Snappy,
    Codec::Lz4,
    Codec::Zstd,
];

#[test]
fn requests() {
    let frames = all_versions().flat_map(|(key, version)| {
        (0..3).map(move |seed| frame(key, version, &random_body(key, version, seed)))
    });
    // Random content can break a limit, such as that for repeated entries.
    let mut seeds = Vec::from_iter(frames.filter(|it| read_request(it)));
    assert!(seeds.len() > 500);
    // Random content hardly ever has the form that the shortcuts accept.
    seeds.extend([3, 9, 13].map(simple_produce));
    seeds.extend([10, 11, 12, 15].map(simple_fetch));
    fuzz_target::run("requests", &seeds, read_request);
}

fn simple_produce(version: i16) -> Vec<u8> {
    let partition = PartitionProduceData::default().with_records(Some("records".into()));
    let topic = TopicProduceData::default().with_partition_data(vec![partition]);
    let frame = frame_of(
        version,
        &ProduceRequest::default().with_topic_data(vec![topic]),
    );
    assert!(ProduceTarget::of_first_frame(&frame).is_some());
    frame
}

fn simple_fetch(version: i16) -> Vec<u8> {
    let topic = FetchTopic::default().with_partitions(vec![FetchPartition::default()]);
    let frame = frame_of(version, &FetchRequest::default().with_topics(vec![topic]));
    assert!(SimpleFetch::of_first_frame(&frame).is_some());
    frame
}

fn frame_of<R: Request + Encodable>(version: i16, request: &R) -> Vec<u8> {
    let mut body = Vec::new();
    request.encode(&mut body, version).unwrap();
    frame(R::KEY, version, &body)
}

fn is_flexible(key: i16, version: i16) -> bool {
    ApiKey::try_from(key).map_or(true, |it| it.request_header_version(version) > 1)
}

fn frame(key: i16, version: i16, body: &[u8]) -> Vec<u8> {
    let mut request = Vec::new();
    request.put_i16(key);
    request.put_i16(version);
    request.put_i32(7);
    request.put_slice(b"\0\x02id");
    request.extend(is_flexible(key, version).then_some(0));
    request.put_slice(body);
    let size = i32::try_from(request.len()).unwrap();
    [&size.to_be_bytes()[..], &request].concat()
}

/// What the shortcuts for simple requests accept, the general decoder must read in the same way.
fn read_request(received: &[u8]) -> bool {
    without_records(received);
    let first_partition = RequestStart::read(received).and_then(|it| first_partition(&it));
    let produce = ProduceTarget::of_first_frame(received);
    let produce = produce.and_then(|it| Some((it.partition, it.requests(received).next()?)));
    let fetch = SimpleFetch::of_first_frame(received);
    let Some((prefix, mut body)) = checked_body(received) else {
        assert!(produce.is_none() && fetch.is_none());
        return false;
    };
    let version = prefix.api_version;
    if let Some((partition, simple)) = produce {
        let request = decode::<ProduceRequest>(&mut body, version).unwrap();
        let data = &request.topic_data[0].partition_data[0];
        assert_eq!(data.index, partition);
        assert_eq!(first_partition.unwrap().1, partition);
        assert_eq!(data.records.as_deref(), Some(simple.records));
        return true;
    }
    if let Some(simple) = fetch {
        let request = decode::<FetchRequest>(&mut body, version).unwrap();
        let wanted = &request.topics[0].partitions[0];
        assert_eq!(wanted.partition, simple.partition);
        assert_eq!(wanted.fetch_offset, simple.fetch_offset);
        assert_eq!(wanted.current_leader_epoch, simple.current_leader_epoch);
        assert_eq!(request.isolation_level == 1, simple.reads_committed);
        return true;
    }
    // These are read before a login, or by our own codec.
    macro_rules! decode_any_of {
        ($($request:ty),*) => {$(
            if prefix.api_key == <$request>::KEY {
                return decode::<$request>(&mut body, version).is_some();
            }
        )*};
    }
    decode_any_of!(
        ApiVersionsRequest,
        SaslHandshakeRequest,
        SaslAuthenticateRequest,
        BrokerHeartbeatRequest,
        ShareAcknowledgeRequest,
        ShareFetchRequest,
        StreamsGroupDescribeRequest,
        StreamsGroupHeartbeatRequest,
        WriteTxnMarkersRequest
    );
    true
}

fn decode<R: Request>(body: &mut Bytes, version: i16) -> Option<R> {
    R::decode(body, version).ok()
}

/// Receives the first frame in small packets, between which the connection gives up its buffer.
fn receive_frame(sent: &[u8]) -> Option<Bytes> {
    let mut buffer = FrameBuffer::default();
    let mut unsent = sent;
    loop {
        if let Some(size) = buffer.next_frame_size(BYTES_MAX).ok()? {
            let expected = sent.get(SIZE_LEN..SIZE_LEN + size);
            if let Some(frame) = buffer.complete_frame(size) {
                assert_eq!(Some(frame), expected);
            }
            if let Some(frame) = buffer.take_frame(size) {
                assert_eq!(Some(&frame[..]), expected);
                return Some(frame);
            }
        }
        buffer.fit_large_frame(0);
        let released = buffer.release_buffer();
        assert!(sent.starts_with(buffer.received()));
        if buffer.needs_larger_buffer() {
            buffer.replace_buffer(released.unwrap_or_default());
        }

        let mut packet = [0; 1000];
        let mut space = buffer.writable_space();
        let wanted = packet.len().min(space.remaining_mut());
        let count = unsent.read(&mut packet[..wanted]).unwrap();
        if count == 0 {
            return None;
        }
        space.put_slice(&packet[..count]);
    }
}

fn checked_body(received: &[u8]) -> Option<(RequestPrefix, Bytes)> {
    let mut frame = receive_frame(received)?;
    let prefix = RequestPrefix::parse(&frame)?;
    strip_request_header(&mut frame, is_flexible(prefix.api_key, prefix.api_version)).ok()?;
    layout::check(
        prefix.api_key,
        prefix.api_version,
        &mut frame,
        16 * BYTES_MAX,
    )
    .ok()?;
    Some((prefix, frame))
}

#[test]
fn record_batches() {
    let mut seeds = Vec::new();
    for codec in CODECS {
        let mut batch = BatchBuilder::new(5).compression(codec.into());
        batch.append(1000, Some(b"key"), Some(&[7; 200]), &[(b"header", None)]);
        batch.append(900, None, None, &[]);
        seeds.push(batch.build().unwrap());
    }
    for magic in [0, 1] {
        let head = Head {
            offset: 0,
            magic,
            attributes: 0,
            timestamp: 1000,
        };
        let single = message(head, Some(b"key"), Some(&[7; 200]));
        let wrapped = [Codec::Gzip, Codec::Snappy, Codec::Lz4];
        seeds.extend(wrapped.map(|codec| wrapper((0, magic), codec, &single)));
        seeds.push(single);
    }
    fuzz_target::run("record_batches", &seeds, read_batches);
}

/// The checksum is ignored, since a client can make it fit any content.
fn read_batches(bytes: &[u8]) -> bool {
    copies::adopt(bytes, LeaderEpoch(1), |id| id);
    copies::last_fingerprint(bytes);
    let Some(Ok(batch)) = AnyBatches::new(bytes).next() else {
        return false;
    };
    let _ = batch.check_crc();
    batch.header(0).next_offset();
    match batch {
        AnyBatch::Current(batch) => read_records(&batch),
        AnyBatch::Legacy(batch) => read_messages(&batch),
    }
}

/// Compaction and the tools must be able to read every batch that a leader accepts.
fn read_records(batch: &Batch<'_>) -> bool {
    let mut validated = 0;
    let is_valid = validate_records(batch, BYTES_MAX as u64, |_| validated += 1).is_ok();
    let count = Records::decompress(batch, BYTES_MAX as u64).and_then(|records| {
        records.iter().try_fold(0, |count, record| {
            record?.headers().for_each(drop);
            Ok(count + 1)
        })
    });
    if is_valid {
        assert_eq!(count.unwrap(), validated);
    }
    is_valid
}

fn read_messages(batch: &LegacyBatch<'_>) -> bool {
    let is_valid = batch.visit_messages(BYTES_MAX as u64, |_, _| ()).is_ok();
    if let Ok(messages) = batch.messages(BYTES_MAX as u64) {
        for message in messages.iter().map_while(Result::ok) {
            let _ = message.key();
            let _ = message.value();
            let _ = message.has_value();
        }
    }
    is_valid
}

#[test]
fn codecs() {
    let text = b"a text that repeats, a text that repeats, and repeats".repeat(5);
    let mut seeds = Vec::from(CODECS.map(|codec| {
        let compressed = Compression::from(codec).compress(&text).unwrap();
        [&[codec as u8][..], &compressed].concat()
    }));
    // Kafka's frames of LZ4 have none of these fields, and a fuzzer cannot guess their checksums.
    let fields = FrameInfo::new()
        .content_size(Some(text.len() as u64))
        .block_checksums(true)
        .content_checksum(true);
    let mut lz4 = FrameEncoder::with_frame_info(fields, vec![Codec::Lz4 as u8]);
    lz4.write_all(&text).unwrap();
    seeds.push(lz4.finish().unwrap());
    fuzz_target::run("codecs", &seeds, inflate_and_deflate);
}

/// The first byte chooses the codec. Our own compressor for high levels of LZ4 gets the input too.
fn inflate_and_deflate(input: &[u8]) -> bool {
    let Some((first, bytes)) = input.split_first() else {
        return false;
    };
    let codec = CODECS[usize::from(*first) % CODECS.len()];
    if codec == Codec::Lz4 {
        let level = Some(17);
        let compressed = Compression { codec, level }.compress(bytes).unwrap();
        assert_eq!(decompress(codec, &compressed, u64::MAX).unwrap(), bytes);
    }
    let inflated = decompress(codec, bytes, BYTES_MAX as u64);
    inflated
        .inspect(|it| assert!(it.len() <= BYTES_MAX))
        .is_ok()
}

#[test]
fn payloads() {
    let labels = &[("name", "value")];
    let metrics = [
        testkit::gauge("a", labels, 1.0),
        testkit::counter("b", labels, 2.0),
    ];
    let subscription = Subscription {
        topics: vec!["t".into()],
        ..Subscription::default()
    };
    let report = mirror::Report {
        partitions: vec![mirror::PartitionReport::default()],
        groups: vec![mirror::GroupReport::default()],
        ..mirror::Report::default()
    };
    let seeds = [
        testkit::payload(labels, &metrics),
        subscription.encode(),
        Assignment::default().encode(3),
        mirror::encode(&vec![report]),
    ];
    fuzz_target::run("payloads", &seeds, read_payload);
}

/// Reads the input as each kind of bytes that a request carries.
fn read_payload(input: &[u8]) -> bool {
    let bytes = Bytes::copy_from_slice(input);
    let mut points = 0;
    for resource in otlp::resources(bytes.clone()).map_while(Result::ok) {
        resource.attributes().map_while(Result::ok).for_each(drop);
        for metric in resource.metrics().map_while(Result::ok) {
            for point in metric.points().map_while(Result::ok) {
                point.attributes().map_while(Result::ok).for_each(drop);
                points += 1;
            }
        }
    }
    let subscription = Subscription::decode(input);
    if let Ok((_, subscription)) = &subscription {
        assert_eq!(subscribed_topics(input).unwrap(), subscription.topics);
    }
    let is_assignment = Assignment::decode(input).is_ok();
    let is_report = mirror::decode_request::<mirror::Report>(&bytes).is_ok();
    points > 0 || subscription.is_ok() || is_assignment || is_report
}
