//! Holds the messages against the bytes of Kafka 4.4.0, which `testdata/Messages.java` prints, and
//! against the versions that the `kafka_protocol` crate has.

use std::fmt::{Debug, Write};

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages as theirs;
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Message, Request};

use super::api::LIMITS;
use super::share_acknowledge::ShareAcknowledgeRequest;
use super::share_fetch::ShareFetchRequest;
use super::share_offsets::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup,
};
use super::share_state::{ReadShareGroupStateSummaryRequest, WriteShareGroupStateRequest};
use crate::base::varint;
use crate::os::random::TestRng;
use crate::protocol::inspect::{Content, Inspect};
use crate::protocol::request;

const KAFKA: &str = include_str!("testdata/kafka-4.4.0-messages.txt");

trait Declared: Message + Encodable + Decodable + HeaderVersion + Inspect + Default + Debug {}

impl<T: Message + Encodable + Decodable + HeaderVersion + Inspect + Default + Debug> Declared
    for T
{
}

/// Calls a function for each declared message and its counterpart in the crate.
macro_rules! for_all_messages {
    ($check:ident) => {
        for_all_messages!($check: ShareFetchRequest ShareAcknowledgeRequest
            WriteShareGroupStateRequest ReadShareGroupStateSummaryRequest
            DescribeShareGroupOffsetsRequest)
    };
    ($check:ident: $($request:ident)+) => {{ $(
        assert_eq!($request::KEY, theirs::$request::KEY);
        $check::<$request, theirs::$request>();
        $check::<<$request as Request>::Response, <theirs::$request as Request>::Response>();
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
        values: fields[4],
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

#[test]
fn every_version_has_the_fields_and_bytes_of_kafka() {
    #[expect(clippy::extra_unused_type_parameters, reason = "all checks take both")]
    fn check<M: Declared, T>() {
        let versions: Vec<_> = samples::<M>().iter().map(|it| it.version).collect();
        assert_eq!(versions, Vec::from_iter(M::VERSIONS.min..=M::VERSIONS.max));
        for sample in samples::<M>() {
            let version = sample.version;
            let message: M = request::decode(&sample.with_values, version).unwrap();
            let mut values = String::new();
            describe(&message, version, &mut values);
            assert_eq!(values.trim_start(), sample.values, "v{version}");
            assert_eq!(encoded(&message, version), sample.with_values);
            assert_eq!(encoded(&M::default(), version), sample.with_defaults);
        }
        for unknown in [M::VERSIONS.min - 1, M::VERSIONS.max + 1] {
            assert!(M::default().compute_size(unknown).is_err());
        }
    }
    for_all_messages!(check);
}

#[test]
fn the_crate_agrees_about_the_versions_that_it_has() {
    fn check<M: Declared, T: Message + Encodable + Decodable + HeaderVersion>() {
        let version = T::VERSIONS.max;
        assert_eq!(M::VERSIONS.min, version, "the crate has caught up");
        assert_eq!(M::header_version(version), T::header_version(version));
        // The fields of the newest version are left out.
        let newest = samples::<M>().pop().unwrap();
        let message: M = request::decode(&newest.with_values, newest.version).unwrap();
        let bytes = encoded(&message, version);
        let of_crate: T = request::decode(&bytes, version).unwrap();
        assert_eq!(encoded(&of_crate, version), bytes);
    }
    for_all_messages!(check);
}

#[test]
fn truncated_messages_are_refused_and_mutated_ones_cause_no_panic() {
    #[expect(clippy::extra_unused_type_parameters, reason = "all checks take both")]
    fn check<M: Declared, T>() {
        let mut random = TestRng(1);
        for sample in samples::<M>() {
            let (bytes, version) = (sample.with_values, sample.version);
            for end in 0..bytes.len() {
                assert!(request::decode::<M>(&bytes.slice(..end), version).is_err());
            }
            for _ in 0..300 {
                let mut mutated = bytes.to_vec();
                for _ in 0..=random.next_below(3) {
                    mutated[random.next_below(bytes.len())] = random.next_u64().to_be_bytes()[0];
                }
                if let Ok(message) = request::decode::<M>(&mutated.into(), version) {
                    encoded(&message, version);
                }
            }
        }
    }
    for_all_messages!(check);
}

#[test]
fn a_string_has_at_most_32767_bytes_after_its_repair() {
    let decode = |length, byte| {
        let group = DescribeShareGroupOffsetsRequestGroup {
            group_id: "#".repeat(length),
            topics: None,
        };
        let groups = vec![group];
        let bytes = encoded(&DescribeShareGroupOffsetsRequest { groups }, 1);
        let bytes = bytes.iter().map(|it| if *it == b'#' { byte } else { *it });
        let decoded = request::decode::<DescribeShareGroupOffsetsRequest>(&bytes.collect(), 1);
        decoded.ok().map(|it| it.groups[0].group_id.len())
    };
    assert_eq!(decode(32_767, b'a'), Some(32_767));
    assert_eq!(decode(32_768, b'a'), None);
    assert_eq!(decode(10_000, 0xfc), Some(30_000));
    assert_eq!(decode(11_000, 0xfc), None);
}

#[test]
fn a_request_with_too_many_fields_is_refused() {
    let mut bytes = Vec::new();
    let groups = LIMITS.elements + 1;
    varint::put_unsigned(&mut bytes, u32::try_from(groups + 1).unwrap());
    bytes.extend([1, 0, 0].repeat(groups));
    bytes.push(0);
    let error = request::decode::<DescribeShareGroupOffsetsRequest>(&bytes.into(), 1).unwrap_err();
    assert!(error.to_string().contains("too many fields"), "{error}");
}
