//! Requests of every supported API and version are sent with flipped bits, huge lengths, missing
//! ends and unknown tagged fields. Each must get a valid response or close its connection, and the
//! broker must keep serving others with little memory.
//!
//! The original requests, `fixtures/requests.txt` and `fixtures/recorded.txt`, were serialized by
//! Apache Kafka. This covers what other brokers got wrong: invalid lengths of strings in a header,
//! tagged fields of other versions, wrong counts in the header of a batch, and unknown codecs.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::{ApiKey, RequestHeader, ResponseHeader};
use kafka_protocol::protocol::{Decodable, Encodable, Request, StrBytes};
use protocol_tests::load::batch::write_checksum;
use protocol_tests::metrics::MetricsEndpoint;
use protocol_tests::probes::newer;
use protocol_tests::wire::{
    Connection, api_versions, create_topics, fetch, list_offsets, metadata, produce,
    with_length_prefix,
};
use protocol_tests::{Broker, BrokerKind, SeededRandom};

const CORRELATION_ID: i32 = 4711;
const TOPIC: &str = "there";

/// Request bodies by API key and version.
type OriginalRequests = BTreeMap<(i16, i16), Vec<Vec<u8>>>;

#[test]
fn recorded_client_requests_get_valid_responses() {
    let broker = Broker::start();
    let served = supported_versions(&broker);
    let mut answered = 0;
    for (key, version, frame, was_answered) in recorded_requests() {
        let is_served = served
            .get(&key)
            .is_some_and(|(min, max)| (*min..=*max).contains(&version));
        if !is_served || !was_answered {
            continue;
        }
        let what = format!("api {key} v{version}: {}", hex(&frame));
        let mut connection = Connection::open(&broker);
        if may_remain_unanswered(key) {
            connection.set_response_timeout(Duration::from_secs(10));
        }
        connection.send(&with_length_prefix(&frame)).unwrap();
        match connection.receive() {
            Ok(Some(answer)) => check_response_is_valid(key, version, answer, &what),
            // Group requests wait for other members.
            Err(_) if may_remain_unanswered(key) => {}
            other => panic!("no response to {what}: {other:?}"),
        }
        answered += 1;
    }
    println!("{answered} recorded requests are answered");
    assert!(answered > 60);
}

#[test]
fn mutated_requests_get_a_response_or_close_the_connection() {
    let (broker, _) = MetricsEndpoint::start(&[("auto.create.topics.enable", "false")]);
    Connection::open(&broker).create_topic(TOPIC, 1);
    let each = std::env::var("PROTOCOL_TESTS_MUTATIONS");
    let each = each.map_or(600, |count| count.parse().expect("a number of requests"));
    let mut random = SeededRandom::with_printed_seed("mutated requests");
    let mut served = supported_versions(&broker);
    // UnregisterBroker is left out: a mutated request could unregister the only broker.
    served.remove(&64);
    if let Ok(only) = std::env::var("PROTOCOL_TESTS_API") {
        served.retain(|key, _| key.to_string() == only);
    }
    let seeds = original_requests(&served);
    // The first requests of each API allocate memory that is kept, which is no leak.
    for key in served.keys() {
        send_mutated_requests(&broker, *key, &seeds, 20, &mut random);
    }
    let before = broker.anonymous_bytes();
    let mut counts = [0; 3];
    for key in served.keys() {
        let start = broker.anonymous_bytes();
        let of_this = send_mutated_requests(&broker, *key, &seeds, each, &mut random);
        let grown = broker.anonymous_bytes().saturating_sub(start) >> 10;
        println!("api {key}: {of_this:?}, resident memory grew by {grown} KiB");
        for (sum, count) in counts.iter_mut().zip(of_this) {
            *sum += count;
        }
    }
    let [answered, closed, silent] = counts;
    println!("{answered} answered, {closed} closed, {silent} without a response");
    assert!(broker.is_alive(), "the broker has crashed");
    broker.check_memory_growth(before);
    if broker.kind() == BrokerKind::Barnabas {
        let mut panics = broker.process().lines();
        panics.retain(|line| line.contains("panicked"));
        assert!(panics.is_empty(), "{panics:#?}");
    }
    let mut connection = Connection::open(&broker);
    connection.create_topic("normal", 1);
    let at = connection.produce("normal", -1, &[b"still here"]);
    assert_eq!(connection.fetch("normal", at)[0].1, "still here");
}

/// Returns how many requests got a response, closed their connection, or did neither.
fn send_mutated_requests(
    broker: &Broker,
    key: i16,
    seeds: &OriginalRequests,
    count: usize,
    random: &mut SeededRandom,
) -> [usize; 3] {
    let of_this: Vec<(i16, &Vec<u8>)> = seeds
        .range((key, i16::MIN)..=(key, i16::MAX))
        .flat_map(|((_, version), bodies)| bodies.iter().map(|body| (*version, body)))
        .collect();
    assert!(!of_this.is_empty(), "api {key} has no seeds");
    let mut counts = [0; 3];
    let mut connection = None;
    for _ in 0..count {
        let (version, seed) = of_this[random.number_below(of_this.len())];
        let mut body = seed.clone();
        for _ in 0..random.number_between(1, 4) {
            apply_random_mutation(&mut body, random);
        }
        if key == 0 && random.number_below(2) == 0 {
            correct_checksum(&mut body);
        }
        let what = format!("api {key} v{version} with {}", hex(&body));
        let open = connection.get_or_insert_with(|| Connection::open(broker));
        open.set_response_timeout(match broker.kind() {
            BrokerKind::Barnabas if !may_remain_unanswered(key) => Duration::from_secs(60),
            BrokerKind::Barnabas | BrokerKind::ApacheKafka => Duration::from_millis(30),
        });
        let sent = open.send(&with_length_prefix(&frame_with_header(key, version, &body)));
        match sent.and_then(|()| open.receive()) {
            Ok(Some(answer)) => {
                counts[0] += 1;
                check_response_is_valid(key, version, answer, &what);
                continue;
            }
            Ok(None) => counts[1] += 1,
            Err(error) if is_timeout(error.kind()) => {
                // Apache Kafka itself sometimes does not respond, as to AddPartitionsToTxn.
                let excused =
                    may_remain_unanswered(key) || broker.kind() == BrokerKind::ApacheKafka;
                assert!(
                    excused,
                    "neither a response nor a closed connection: {what}"
                );
                counts[2] += 1;
            }
            Err(_) => counts[1] += 1,
        }
        connection = None;
        assert!(broker.is_alive(), "{what}\n{}", broker.last_output());
    }
    counts
}

fn is_timeout(kind: ErrorKind) -> bool {
    matches!(kind, ErrorKind::WouldBlock | ErrorKind::TimedOut)
}

/// Produce without acks, long polls, and groups whose members wait for each other.
fn may_remain_unanswered(key: i16) -> bool {
    [0, 1, 11, 14, 78].contains(&key)
}

fn apply_random_mutation(body: &mut Vec<u8>, random: &mut SeededRandom) {
    const NUMBERS: [&[u8]; 12] = [
        &[0x7f, 0xff, 0xff, 0xff],
        &[0x80, 0, 0, 0],
        &[0xff; 4],
        &[0xff; 8],
        &[0, 0xff, 0xff, 0xff],
        &[0x7f, 0xff],
        &[0x80, 0],
        &[0; 4],
        &[0xff, 0xff, 0xff, 0xff, 0x0f],
        &[0xff, 0xff, 0xff, 0xff, 0x7f],
        &[0x80, 0x80, 0x80, 0x80, 0x80, 0x80],
        &[0xff; 10],
    ];
    let at = random.number_below(body.len() + 1);
    let near = (at + random.number_between(1, 12)).min(body.len());
    match random.number_below(9) {
        0 if at < body.len() => body[at] ^= 1 << random.number_below(8),
        1 if at < body.len() => body[at] = low_byte(random.next_u64()),
        2 => body.truncate(at),
        3 => drop(body.drain(at..near)),
        4 => drop(body.splice(at..at, random_bytes(random, 16))),
        5 => {
            let slice = body[at..near].to_vec();
            body.splice(at..at, slice);
        }
        6 => {
            let number = NUMBERS[random.number_below(NUMBERS.len())];
            let end = (at + number.len()).min(body.len());
            body.splice(at..end, number.iter().copied());
        }
        7 => {
            // Replace the empty list of tagged fields at the end of a flexible request.
            body.pop();
            let value = random_bytes(random, 100);
            let claimed = match random.number_below(2) {
                0 => value.len(),
                _ => random.number_below(128),
            };
            let tag = low_byte(random.next_u64()) & 0x7f;
            body.extend([1, tag, low_byte(claimed as u64)]);
            body.extend(value);
        }
        _ => body.extend(random_bytes(random, 40)),
    }
}

fn random_bytes(random: &mut SeededRandom, max_length: usize) -> Vec<u8> {
    (0..random.number_below(max_length))
        .map(|_| low_byte(random.next_u64()))
        .collect()
}

fn low_byte(number: u64) -> u8 {
    number.to_le_bytes()[0]
}

/// Corrects the checksum of the first record batch, so that the broker parses the mutated records.
fn correct_checksum(body: &mut [u8]) {
    // Match a base offset of zero, any length and leader epoch, and magic 2.
    let start = body
        .windows(17)
        .position(|window| window[..8] == [0; 8] && window[12..17] == [0xff, 0xff, 0xff, 0xff, 2]);
    let Some(start) = start else { return };
    let batch = &mut body[start..];
    let length = u32::from_be_bytes(batch[8..12].try_into().expect("four bytes"));
    let end = batch.len().min(12 + length as usize);
    if end >= 21 {
        write_checksum(&mut batch[..end]);
    }
}

#[track_caller]
fn check_response_is_valid(key: i16, version: i16, mut response: Bytes, what: &str) {
    let whole = response.clone();
    if let Some(decoded) = newer::check_response(key, version, &whole) {
        return assert_eq!(decoded, Ok(()), "{} to {what}", hex(&whole));
    }
    let api = ApiKey::try_from(key).expect("a known API");
    let header = ResponseHeader::decode(&mut response, api.response_header_version(version));
    assert!(header.is_ok(), "no header in {} to {what}", hex(&whole));
    let body = decode_response(key, version, &mut response);
    let left = response.len();
    assert!(
        body.is_ok() && left == 0,
        "{body:?}, {left} bytes left of {} to {what}",
        hex(&whole)
    );
}

macro_rules! responses {
    ($($key:literal $response:ident)*) => {
        /// Decodes a response and drops it.
        fn decode_response(key: i16, version: i16, answer: &mut Bytes) -> Result<(), String> {
            let decoded = match key {
                $($key => kafka_protocol::messages::$response::decode(answer, version).map(drop),)*
                _ => panic!("this test has no response type for API {key}"),
            };
            decoded.map_err(|error| error.to_string())
        }
    };
}

// Every API that broker listeners can serve.
responses! {
    0 ProduceResponse
    1 FetchResponse
    2 ListOffsetsResponse
    3 MetadataResponse
    8 OffsetCommitResponse
    9 OffsetFetchResponse
    10 FindCoordinatorResponse
    11 JoinGroupResponse
    12 HeartbeatResponse
    13 LeaveGroupResponse
    14 SyncGroupResponse
    15 DescribeGroupsResponse
    16 ListGroupsResponse
    17 SaslHandshakeResponse
    18 ApiVersionsResponse
    19 CreateTopicsResponse
    20 DeleteTopicsResponse
    21 DeleteRecordsResponse
    22 InitProducerIdResponse
    23 OffsetForLeaderEpochResponse
    24 AddPartitionsToTxnResponse
    25 AddOffsetsToTxnResponse
    26 EndTxnResponse
    27 WriteTxnMarkersResponse
    28 TxnOffsetCommitResponse
    29 DescribeAclsResponse
    30 CreateAclsResponse
    31 DeleteAclsResponse
    32 DescribeConfigsResponse
    33 AlterConfigsResponse
    34 AlterReplicaLogDirsResponse
    35 DescribeLogDirsResponse
    36 SaslAuthenticateResponse
    37 CreatePartitionsResponse
    38 CreateDelegationTokenResponse
    39 RenewDelegationTokenResponse
    40 ExpireDelegationTokenResponse
    41 DescribeDelegationTokenResponse
    42 DeleteGroupsResponse
    43 ElectLeadersResponse
    44 IncrementalAlterConfigsResponse
    45 AlterPartitionReassignmentsResponse
    46 ListPartitionReassignmentsResponse
    47 OffsetDeleteResponse
    48 DescribeClientQuotasResponse
    49 AlterClientQuotasResponse
    50 DescribeUserScramCredentialsResponse
    51 AlterUserScramCredentialsResponse
    55 DescribeQuorumResponse
    57 UpdateFeaturesResponse
    60 DescribeClusterResponse
    61 DescribeProducersResponse
    64 UnregisterBrokerResponse
    65 DescribeTransactionsResponse
    66 ListTransactionsResponse
    68 ConsumerGroupHeartbeatResponse
    69 ConsumerGroupDescribeResponse
    71 GetTelemetrySubscriptionsResponse
    72 PushTelemetryResponse
    74 ListConfigResourcesResponse
    75 DescribeTopicPartitionsResponse
    76 ShareGroupHeartbeatResponse
    77 ShareGroupDescribeResponse
    78 ShareFetchResponse
    79 ShareAcknowledgeResponse
    80 AddRaftVoterResponse
    81 RemoveRaftVoterResponse
    83 InitializeShareGroupStateResponse
    84 ReadShareGroupStateResponse
    85 WriteShareGroupStateResponse
    86 DeleteShareGroupStateResponse
    87 ReadShareGroupStateSummaryResponse
    90 DescribeShareGroupOffsetsResponse
    91 AlterShareGroupOffsetsResponse
    92 DeleteShareGroupOffsetsResponse
}

/// The APIs in the broker's ApiVersions response, with their lowest and highest versions.
fn supported_versions(broker: &Broker) -> BTreeMap<i16, (i16, i16)> {
    Connection::open(broker)
        .call(4, &api_versions())
        .api_keys
        .iter()
        // ApiVersions lists Produce from version 0 on, but versions before 3 are not supported.
        .map(|row| (row.api_key, (row.min_version.max(if row.api_key == 0 { 3 } else { 0 }), row.max_version)))
        .collect()
}

fn original_requests(served: &BTreeMap<i16, (i16, i16)>) -> OriginalRequests {
    let mut seeds = OriginalRequests::new();
    let mut add = |key: i16, version: i16, body: Vec<u8>| {
        let wanted = served
            .get(&key)
            .is_some_and(|(min, max)| (*min..=*max).contains(&version));
        // A mutated address in a quota is a host name, which the broker would look up in the DNS.
        let has_address = key == ApiKey::AlterClientQuotas as i16
            && body.windows(3).any(|bytes| bytes == b"\x03ip");
        if wanted && !has_address {
            seeds.entry((key, version)).or_default().push(body);
        }
    };
    for line in split_lines(include_str!("../../../../fixtures/requests.txt")) {
        let [key, version, body] = line[..] else {
            panic!("{line:?}")
        };
        add(parse_i16(key), parse_i16(version), parse_hex(body));
    }
    for (key, version, body) in newer::requests() {
        add(key, version, body);
    }
    for (key, version, frame, _) in recorded_requests() {
        let mut body = Bytes::from(frame);
        // The requests of the APIs that Kafka 4.1 lacks are added above.
        let known = ApiKey::try_from(key).ok();
        let Some(api) = known.filter(|_| !newer::is_newer(key, 0)) else {
            continue;
        };
        if RequestHeader::decode(&mut body, api.request_header_version(version)).is_ok() {
            add(key, version, body.to_vec());
        }
    }
    // Requests for a topic that exists.
    let values: [&[u8]; 3] = [b"one", b"two", b"three"];
    for version in 0..=18 {
        add(0, version, body(version, &produce(TOPIC, -1, &values)));
        let fetch = fetch(TOPIC, 0).with_max_wait_ms(1);
        add(1, version, body(version, &fetch));
        add(2, version, body(version, &list_offsets(TOPIC, 0, -1)));
        add(3, version, body(version, &metadata(TOPIC)));
        let create = create_topics("checked", 1).with_validate_only(true);
        add(19, version, body(version, &create));
    }
    seeds
}

/// The request body in this version; empty if the request cannot be encoded in it.
fn body<R: Request>(version: i16, request: &R) -> Vec<u8> {
    let mut bytes = BytesMut::new();
    match request.encode(&mut bytes, version) {
        Ok(()) => bytes.to_vec(),
        Err(_) => Vec::new(),
    }
}

/// API key, version and frame of each recorded request, and whether Apache Kafka responded.
fn recorded_requests() -> Vec<(i16, i16, Vec<u8>, bool)> {
    split_lines(include_str!("../../../../fixtures/recorded.txt"))
        .map(|line| {
            let [key, version, frame, answer] = line[..] else {
                panic!("{line:?}")
            };
            let key = parse_i16(key);
            let version = parse_i16(version);
            (key, version, parse_hex(frame), answer != "-")
        })
        .collect()
}

fn split_lines(text: &str) -> impl Iterator<Item = Vec<&str>> {
    text.lines()
        .filter(|line| !line.starts_with('#'))
        .map(|line| line.split(' ').collect())
}

fn parse_i16(text: &str) -> i16 {
    text.parse().expect("a number")
}

fn parse_hex(text: &str) -> Vec<u8> {
    let text = if text == "-" { "" } else { text };
    (0..text.len() / 2)
        .map(|at| u8::from_str_radix(&text[2 * at..2 * at + 2], 16).expect("hexadecimal"))
        .collect()
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn frame_with_header(key: i16, version: i16, body: &[u8]) -> Vec<u8> {
    // The APIs that the crate does not know have only flexible versions.
    let header_version = ApiKey::try_from(key).map_or(2, |it| it.request_header_version(version));
    let mut frame = BytesMut::new();
    RequestHeader::default()
        .with_request_api_key(key)
        .with_request_api_version(version)
        .with_correlation_id(CORRELATION_ID)
        .with_client_id(Some(StrBytes::from_static_str("mutant")))
        .encode(&mut frame, header_version)
        .expect("a header encodes");
    frame.put_slice(body);
    frame.to_vec()
}
