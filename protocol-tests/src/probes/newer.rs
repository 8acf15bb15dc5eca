//! The versions of requests and responses that Apache Kafka has added after 4.1. They are checked
//! with bytes and layouts from Kafka 4.4, and not with `kafka-protocol`, which the broker uses too.

use super::layout::Layouts;
use super::template::hex;
use crate::wire::{Connection, raw_frame};

/// The name, the key and the version of each API.
const VERSIONS: &[(&str, i16, i16)] = &[
    ("ListOffsets", 2, 11),
    ("OffsetCommit", 8, 10),
    ("OffsetFetch", 9, 10),
    ("ApiVersions", 18, 5),
    ("WriteTxnMarkers", 27, 2),
    ("TxnOffsetCommit", 28, 6),
    ("DescribeLogDirs", 35, 5),
    ("DeleteGroups", 42, 3),
    ("BrokerHeartbeat", 63, 2),
    ("AddRaftVoter", 80, 1),
    ("ShareFetch", 78, 2),
    ("ShareAcknowledge", 79, 2),
    ("WriteShareGroupState", 85, 1),
    ("ReadShareGroupStateSummary", 87, 1),
    ("StreamsGroupHeartbeat", 88, 0),
    ("StreamsGroupHeartbeat", 88, 1),
    ("StreamsGroupDescribe", 89, 0),
    ("StreamsGroupDescribe", 89, 1),
    ("DescribeShareGroupOffsets", 90, 1),
    ("StreamsGroupTopologyDescriptionUpdate", 93, 0),
    ("UnregisterController", 94, 0),
];

/// Returns the key, the version and the body of requests that Kafka's classes have serialized.
pub fn requests() -> Vec<(i16, i16, Vec<u8>)> {
    let messages =
        include_str!("../../../src/common/protocol/messages/testdata/kafka-4.4.0-messages.txt");
    let of_api = |&(name, key, version): &(&str, i16, i16)| {
        let start = format!("{name}Request {version} ");
        let row = messages.lines().find_map(|line| line.strip_prefix(&start));
        let bodies = row.expect("each version is listed").split(' ').take(2);
        bodies.map(move |body| (key, version, hex(body).collect()))
    };
    VERSIONS.iter().flat_map(of_api).collect()
}

/// Whether this version of an API was added after Kafka 4.1.
pub fn is_newer(key: i16, version: i16) -> bool {
    VERSIONS.iter().any(|it| (it.1, it.2) == (key, version))
}

/// Decodes a response with its header. Returns nothing if Kafka 4.1 has its version.
pub fn check_response(key: i16, version: i16, frame: &[u8]) -> Option<Result<(), String>> {
    thread_local!(static LAYOUTS: Layouts = Layouts::load());
    is_newer(key, version)
        .then(|| LAYOUTS.with(|it| it.decode(key, version.into(), frame).map(drop)))
}

/// Sends the requests of a version, and fails unless each gets a response that can be decoded.
#[track_caller]
pub fn check_version(client: &mut Connection, key: i16, version: i16) {
    let mut requests = requests();
    requests.retain(|it| (it.0, it.1) == (key, version));
    assert!(!requests.is_empty(), "API {key} v{version} has no request");
    for (.., body) in requests {
        let sent = client.send(&raw_frame(key, version, true, &body));
        sent.expect("the broker reads the request");
        let response = client.receive().ok().flatten().expect("a response");
        assert_eq!(check_response(key, version, &response), Some(Ok(())));
    }
}
