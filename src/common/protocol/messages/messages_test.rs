//! Compares our messages, and those that the `kafka_protocol` crate has gained since Kafka 4.1, with
//! the bytes of Kafka 4.4.0, which `testdata/Messages.java` prints.

use std::fmt::{Debug, Write};

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages as theirs;
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Message, Request};

use super::api::LIMITS;
use super::broker_heartbeat::BrokerHeartbeatRequest;
use super::share_acknowledge::ShareAcknowledgeRequest;
use super::share_fetch::{ForgottenTopic, ShareFetchRequest};
use super::streams_describe::StreamsGroupDescribeRequest;
use super::streams_heartbeat::StreamsGroupHeartbeatRequest;
use super::txn_markers::{WritableTxnMarker, WriteTxnMarkersRequest};
use crate::inspect::{Content, Inspect};
use barnabas_base::{Uuid, varint};
use barnabas_os::random::TestRng;

const KAFKA: &str = include_str!("testdata/kafka-4.4.0-messages.txt");

trait AnyMessage: Message + Encodable + Decodable + HeaderVersion + Default + Debug {}

impl<T: Message + Encodable + Decodable + HeaderVersion + Default + Debug> AnyMessage for T {}

/// Calls a function for each message that we declare, and its counterpart in the crate.
macro_rules! for_our_messages {
    ($check:ident) => {
        for_our_messages!(@request $check: WriteTxnMarkersRequest);
        for_our_messages!($check: BrokerHeartbeatRequest ShareFetchRequest ShareAcknowledgeRequest
            StreamsGroupHeartbeatRequest StreamsGroupDescribeRequest)
    };
    (@request $check:ident: $request:ident) => {
        assert_eq!($request::KEY, theirs::$request::KEY);
        $check::<$request, theirs::$request>();
    };
    ($check:ident: $($request:ident)+) => {{ $(
        for_our_messages!(@request $check: $request);
        $check::<<$request as Request>::Response, <theirs::$request as Request>::Response>();
    )+ }};
}

/// Calls a function for each message of the test data that we take from the crate.
macro_rules! for_messages_of_the_crate {
    ($check:ident) => {
        for_messages_of_the_crate!($check: AddRaftVoterRequest ApiVersionsRequest
            DeleteGroupsRequest DescribeLogDirsRequest DescribeShareGroupOffsetsRequest
            ListOffsetsRequest OffsetCommitRequest OffsetFetchRequest
            ReadShareGroupStateSummaryRequest StreamsGroupTopologyDescriptionUpdateRequest
            TxnOffsetCommitRequest UnregisterControllerRequest WriteShareGroupStateRequest
            WriteTxnMarkersRequest)
    };
    ($check:ident: $($request:ident)+) => {{ $(
        $check::<theirs::$request>();
        $check::<<theirs::$request as Request>::Response>();
    )+ }};
}

/// A line of the test data.
struct Sample {
    version: i16,
    with_defaults: Bytes,
    with_values: Bytes,
    values: &'static str,
}

fn samples<M>() -> Vec<Sample> {
    let name = std::any::type_name::<M>().rsplit("::").next().unwrap();
    let bytes = |hex: &str| -> Bytes {
        let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
        (0..hex.len()).step_by(2).map(byte).collect()
    };
    let lines = KAFKA
        .lines()
        .map(|line| line.splitn(5, ' ').collect::<Vec<_>>());
    let sample = |fields: Vec<&'static str>| Sample {
        version: fields[1].parse().unwrap(),
        with_defaults: bytes(fields[2]),
        with_values: bytes(fields[3]),
        values: fields.get(4).copied().unwrap_or_default(),
    };
    lines
        .filter(|fields| fields[0] == name)
        .map(sample)
        .collect()
}

fn encoded(message: &impl Encodable, version: i16) -> Bytes {
    let mut bytes = BytesMut::new();
    message.encode(&mut bytes, version).unwrap();
    assert_eq!(message.compute_size(version).unwrap(), bytes.len());
    bytes.freeze()
}

/// Appends the names and values of all fields in the form of the test data.
fn describe(value: &dyn Inspect, version: i16, out: &mut String) {
    let text = match value.content(version) {
        Content::List(items) => return items.for_each(|item| describe(item, version, out)),
        Content::Struct { fields, .. } => {
            return fields.into_iter().for_each(|(name, field)| {
                write!(out, " {name}").unwrap();
                describe(field, version, out);
            });
        }
        Content::Bool(flag) => flag.to_string(),
        Content::Integer(number) => number.to_string(),
        Content::Id(id) => id.to_string(),
        Content::Text(text) => text.to_owned(),
        Content::Bytes(bytes) => format!("{bytes:?}").replace(' ', ""),
        Content::Null | Content::Float(_) => panic!("no sample has such a field"),
    };
    write!(out, "={text}").unwrap();
}

/// Returns the fields of a message of the crate in the form of the test data. They are taken from its
/// `Debug` output, which also has the fields of other versions.
fn debugged_fields(message: &impl Debug) -> String {
    let mut fields = String::new();
    let debugged = format!("{message:?}");
    let words = debugged.split(|it: char| " ,\"()[]{}".contains(it));
    for word in words.filter(|word| !word.is_empty()) {
        if let Some(name) = word.strip_suffix(':') {
            write!(fields, " {name}").unwrap();
        } else if let Ok(id) = uuid::Uuid::try_parse(word) {
            write!(fields, "={}", Uuid::from(id)).unwrap();
        } else if !word.starts_with(char::is_uppercase) {
            write!(fields, "={word}").unwrap();
        }
    }
    fields
}

fn decode_body<M: Decodable>(body: &Bytes, version: i16) -> anyhow::Result<M> {
    M::decode(&mut body.clone(), version)
}

/// Checks that a message has exactly the versions of Kafka, and the same bytes in each. Returns the
/// samples with the messages that were decoded from them.
fn check_bytes<M: AnyMessage>() -> Vec<(Sample, M)> {
    let versions: Vec<_> = samples::<M>().iter().map(|it| it.version).collect();
    assert_eq!(versions, Vec::from_iter(M::VERSIONS.min..=M::VERSIONS.max));
    let mut decoded = Vec::new();
    for sample in samples::<M>() {
        let version = sample.version;
        let message: M = decode_body(&sample.with_values, version).unwrap();
        assert_eq!(encoded(&message, version), sample.with_values);
        assert_eq!(encoded(&M::default(), version), sample.with_defaults);
        assert!(decode_body::<M>(&sample.with_values, M::VERSIONS.max + 1).is_err());
        decoded.push((sample, message));
    }
    for unknown in [M::VERSIONS.min - 1, M::VERSIONS.max + 1] {
        assert!(M::default().encode(&mut BytesMut::new(), unknown).is_err());
    }
    decoded
}

#[test]
fn our_messages_have_the_fields_and_bytes_of_kafka() {
    #[expect(clippy::extra_unused_type_parameters, reason = "all checks take both")]
    fn check<M: AnyMessage + Inspect, T>() {
        for (sample, message) in check_bytes::<M>() {
            let mut values = String::new();
            describe(&message, sample.version, &mut values);
            assert_eq!(values.trim_start(), sample.values, "v{}", sample.version);
        }
        for unknown in [M::VERSIONS.min - 1, M::VERSIONS.max + 1] {
            assert!(M::default().compute_size(unknown).is_err());
        }
    }
    for_our_messages!(check);
}

#[test]
fn the_messages_of_the_crate_have_the_fields_and_bytes_of_kafka() {
    fn check<M: AnyMessage>() {
        for (sample, message) in check_bytes::<M>() {
            let fields = debugged_fields(&message);
            let mut later_fields = fields.split_whitespace();
            for expected in sample.values.split_whitespace() {
                let is_found = later_fields.any(|field| field == expected);
                assert!(
                    is_found,
                    "v{} lacks {expected}: {message:?}",
                    sample.version
                );
            }
        }
    }
    for_messages_of_the_crate!(check);
}

#[test]
fn the_crate_agrees_with_our_messages() {
    fn check<M: AnyMessage, T: AnyMessage>() {
        assert_eq!(M::VERSIONS, T::VERSIONS);
        // An older version leaves out the fields that it does not have.
        let newest = samples::<M>().pop().unwrap();
        let message: M = decode_body(&newest.with_values, newest.version).unwrap();
        for version in T::VERSIONS.min..=T::VERSIONS.max {
            assert_eq!(M::header_version(version), T::header_version(version));
            let bytes = encoded(&message, version);
            let of_crate: T = decode_body(&bytes, version).unwrap();
            assert_eq!(encoded(&of_crate, version), bytes);
        }
    }
    for_our_messages!(check);
}

#[test]
fn truncated_messages_are_refused_and_mutated_ones_cause_no_panic() {
    fn check<M: AnyMessage>() {
        let mut random = TestRng(1);
        // The first versions of ApiVersions have no fields.
        for sample in samples::<M>()
            .into_iter()
            .filter(|it| !it.with_values.is_empty())
        {
            let bytes = sample.with_values;
            let version = sample.version;
            for end in 0..bytes.len() {
                assert!(decode_body::<M>(&bytes.slice(..end), version).is_err());
            }
            for _ in 0..300 {
                let mut mutated = bytes.to_vec();
                for _ in 0..=random.next_below(3) {
                    mutated[random.next_below(bytes.len())] = random.next_u64().to_be_bytes()[0];
                }
                if let Ok(message) = decode_body::<M>(&mutated.into(), version) {
                    encoded(&message, version);
                }
            }
        }
    }
    #[expect(clippy::extra_unused_type_parameters, reason = "all checks take both")]
    fn check_ours<M: AnyMessage, T>() {
        check::<M>();
    }
    for_our_messages!(check_ours);
    for_messages_of_the_crate!(check);
}

#[test]
fn a_string_has_at_most_32767_bytes_after_its_repair() {
    let decode = |length, byte| {
        let sent = StreamsGroupDescribeRequest {
            group_ids: vec!["#".repeat(length).into()],
            ..Default::default()
        };
        let bytes = encoded(&sent, 1);
        let bytes = bytes.iter().map(|it| if *it == b'#' { byte } else { *it });
        let decoded = decode_body::<StreamsGroupDescribeRequest>(&bytes.collect(), 1);
        decoded.ok().map(|it| it.group_ids[0].len())
    };
    assert_eq!(decode(32_767, b'a'), Some(32_767));
    assert_eq!(decode(32_768, b'a'), None);
    assert_eq!(decode(10_000, 0xfc), Some(30_000));
    assert_eq!(decode(11_000, 0xfc), None);
}

#[test]
fn a_marker_with_the_next_epoch_is_recognized_in_each_version() {
    let mut markers = vec![WritableTxnMarker::default(); 2];
    markers[1].set_has_next_epoch();
    let sent = WriteTxnMarkersRequest {
        inquiry: Default::default(),
        markers,
    };
    for version in [1, 2] {
        let read: WriteTxnMarkersRequest = decode_body(&encoded(&sent, version), version).unwrap();
        let flags = read.markers.iter().map(WritableTxnMarker::has_next_epoch);
        assert_eq!(Vec::from_iter(flags), [false, true]);
    }
    // Nodes of earlier releases read the tag with the crate.
    let read: theirs::WriteTxnMarkersRequest = decode_body(&encoded(&sent, 1), 1).unwrap();
    assert!(read.markers[1].unknown_tagged_fields.contains_key(&1000));
}

#[test]
fn a_request_with_too_many_fields_is_refused() {
    let decode = |lengths: &[usize]| {
        let topic = |length: &usize| ForgottenTopic {
            partitions: vec![0; *length],
            ..Default::default()
        };
        let sent = ShareFetchRequest {
            forgotten_topics_data: lengths.iter().map(topic).collect(),
            ..Default::default()
        };
        let mut bytes = BytesMut::new();
        sent.encode(&mut bytes, 2).unwrap();
        let read = decode_body::<ShareFetchRequest>(&bytes.freeze(), 2);
        read.map(drop).map_err(|error| error.to_string())
    };
    let refused = Err("the message has too many fields".to_owned());
    assert_eq!(decode(&[1_000_000]), Ok(()));
    assert_eq!(decode(&[1_000_001]), refused);
    assert_eq!(decode(&[LIMITS.elements / 3; 3]), refused);
}

#[test]
fn a_tagged_section_has_at_most_10000_fields() {
    let decode = |count: u32| {
        // No groups, and no authorized operations.
        let mut bytes = vec![1, 0];
        varint::put_unsigned(&mut bytes, count);
        for tag in 0..count {
            varint::put_unsigned(&mut bytes, tag);
            bytes.push(0);
        }
        decode_body::<StreamsGroupDescribeRequest>(&bytes.into(), 0)
    };
    assert!(decode(10_000).is_ok());
    assert!(decode(10_001).is_err());
}
