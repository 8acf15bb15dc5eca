//! Invalid bytes close the connection and are logged with a reason, and the broker keeps running.

use std::time::Duration;

use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    FindCoordinatorRequest, OffsetCommitRequest, OffsetFetchRequest, SyncGroupRequest,
};
use kafka_protocol::protocol::{Request, StrBytes};
use protocol_tests::Broker;
use protocol_tests::wire::{Connection, frame_of_client, group_id, metadata, topic_name};

#[cfg(feature = "later-tiers")]
use protocol_tests::tools::{kcat, kcat_with_input};

/// Replaces each `~` by a byte that is valid in Latin-1 but not in UTF-8.
fn insert_invalid_utf8(mut frame: Vec<u8>) -> Vec<u8> {
    let marks = frame.iter_mut().filter(|byte| **byte == b'~');
    marks.for_each(|mark| *mark = 0xfc);
    frame
}

/// Sends a request with invalid UTF-8 in the client id and wherever the request contains `~`.
fn call_non_utf8<R: Request>(client: &mut Connection, version: i16, request: &R) -> R::Response {
    let frame = insert_invalid_utf8(frame_of_client("M~ller", version, 1, request));
    client.send(&frame).unwrap();
    client.receive_response(version).1
}

#[test]
fn invalid_utf8_is_decoded_as_in_java() {
    let broker = Broker::start_with(&[("offsets.topic.replication.factor", "1")]);
    let mut client = Connection::open(&broker);
    client.create_topic("there", 1);
    for version in 0..=13 {
        let request = metadata("M~ller").with_allow_auto_topic_creation(version < 4);
        let response = call_non_utf8(&mut client, version, &request);
        let name = response.topics[0].name.as_ref().map(|name| name.0.as_str());
        assert_eq!(name, Some("M\u{fffd}ller"), "Metadata v{version}");
    }
    for version in [2, 9] {
        let partition = OffsetCommitRequestPartition::default()
            .with_committed_offset(7)
            .with_committed_metadata(Some(StrBytes::from_static_str("~metadata~")));
        let topic = OffsetCommitRequestTopic::default()
            .with_name(topic_name("there"))
            .with_partitions(vec![partition]);
        let commit = OffsetCommitRequest::default()
            .with_group_id(group_id("gr~n"))
            .with_generation_id_or_member_epoch(-1)
            .with_topics(vec![topic]);
        // The group coordinator may not be available yet.
        let find = FindCoordinatorRequest::default().with_key(StrBytes::from_static_str("gr~n"));
        while call_non_utf8(&mut client, 2, &find).error_code != 0
            || call_non_utf8(&mut client, version, &commit).topics[0].partitions[0].error_code != 0
        {
            assert!(client.is_silent(Duration::from_millis(50)));
        }
        let topic = OffsetFetchRequestTopic::default()
            .with_name(topic_name("there"))
            .with_partition_indexes(vec![0]);
        let fetch = OffsetFetchRequest::default()
            .with_group_id(group_id("gr\u{fffd}n"))
            .with_topics(Some(vec![topic]));
        let fetched = client.call(7, &fetch);
        let partition = &fetched.topics[0].partitions[0];
        assert_eq!(partition.committed_offset, 7);
        let metadata = partition.metadata.as_ref().map(StrBytes::as_str);
        assert_eq!(metadata, Some("\u{fffd}metadata\u{fffd}"));
    }
}

/// A leader sends all assignments of its group in one request, for example.
#[test]
fn large_requests_of_any_api_are_accepted() {
    let broker = Broker::start_with(&[("offsets.topic.replication.factor", "1")]);
    let mut client = Connection::open(&broker);
    client.create_topic("there", 1);
    let metadata = StrBytes::from_string("m".repeat(1000));
    let partitions = (1..=30_000).map(|index| {
        OffsetCommitRequestPartition::default()
            .with_partition_index(index)
            .with_committed_metadata(Some(metadata.clone()))
    });
    let topic = OffsetCommitRequestTopic::default()
        .with_name(topic_name("there"))
        .with_partitions(partitions.collect());
    let commit = OffsetCommitRequest::default()
        .with_group_id(group_id("g"))
        .with_generation_id_or_member_epoch(-1)
        .with_topics(vec![topic]);
    let response = client.call(8, &commit);
    assert_eq!(response.topics[0].partitions.len(), 30_000);

    let assignments = (0..300).map(|member| {
        SyncGroupRequestAssignment::default()
            .with_member_id(StrBytes::from_string(format!("member-{member}")))
            .with_assignment(vec![7; 100_000].into())
    });
    let sync = SyncGroupRequest::default()
        .with_group_id(group_id("g"))
        .with_member_id(StrBytes::from_static_str("member-0"))
        .with_assignments(assignments.collect());
    assert_ne!(client.call(3, &sync).error_code, 0, "nobody is a member");
}

/// Checks that the broker still serves a normal client.
#[cfg(feature = "later-tiers")]
fn check_normal_client_is_served(broker: &Broker) {
    kcat_with_input(broker, &["-P", "-t", "normal"], b"still here");
    let got = kcat(
        broker,
        &["-C", "-t", "normal", "-o", "-1", "-e", "-q", "-f", "%s"],
    );
    assert_eq!(String::from_utf8_lossy(&got), "still here");
    let mut connection = Connection::open(broker);
    connection.check_api_versions();
    assert_eq!(connection.topic_id_and_partition_count("normal").1, 1);
}

#[cfg(feature = "later-tiers")]
mod second {
    use std::net::SocketAddr;

    use protocol_tests::BrokerKind;
    use protocol_tests::wire::{
        create_topics, fetch, frame, list_offsets, produce, raw_frame, with_length_prefix,
    };

    use super::*;

    const LIMIT: Duration = Duration::from_secs(60);

    /// The broker has logged one line about this client, with the listener and a reason.
    #[track_caller]
    fn assert_logged_once(broker: &Broker, from: usize, peer: SocketAddr, what: &str) {
        if broker.kind() == BrokerKind::ApacheKafka {
            return;
        }
        let peer = peer.to_string();
        let process = broker.process();
        let line = process.wait_for_line(from, |line| line.contains(&peer), LIMIT);
        assert!(
            line.contains("PLAINTEXT"),
            "after {what}, no listener: {line}"
        );
        let rest = line.replace(&peer, "").replace("PLAINTEXT", "");
        let is_word = |word: &&str| word.len() > 2 && word.chars().all(char::is_alphabetic);
        let words = rest.split_whitespace().filter(is_word);
        assert!(words.count() >= 4, "after {what}, no cause: {line}");
        // A second line about the client would come before the log line of another connection.
        let mut next = Connection::open(broker);
        let next_peer = next.local_address().to_string();
        next.send(&(-1_i32).to_be_bytes()).unwrap();
        next.expect_closed("a negative length");
        process.wait_for_line(from, |line| line.contains(&next_peer), LIMIT);
        let mut about = process.lines().split_off(from);
        about.retain(|line| line.contains(&peer));
        assert_eq!(about.len(), 1, "after {what}: {about:#?}");
    }

    fn send_truncated_requests<R: Request>(broker: &Broker, version: i16, request: &R) {
        let whole = frame(version, 1, request);
        let what = format!("a request of API {} v{version}", R::KEY);
        for length in 0..whole.len() - 4 {
            let mut connection = Connection::open(broker);
            let request = with_length_prefix(&whole[4..4 + length]);
            connection.send(&request).unwrap();
            connection.expect_closed(&format!("{length} bytes of {what}"));
        }
        assert!(broker.is_alive(), "{what}\n{}", broker.last_output());

        // Send the same bytes in a frame that stays incomplete.
        for length in [1, 3, 4, 5, whole.len() / 2, whole.len() - 1] {
            let mut connection = Connection::open(broker);
            connection.send(&whole[..length]).unwrap();
            connection.finish_sending();
            connection.expect_closed(&format!(
                "{length} bytes of an incomplete frame with {what}"
            ));
        }
    }

    #[test]
    fn invalid_requests_close_the_connection_and_are_logged_once() {
        let broker = Broker::start();
        let get = b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n";
        let tls_hello = b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03\x41";
        // Headers that end too early, and one whose client id is longer than the frame.
        let cut_headers: [&[u8]; 6] = [
            &[],
            &[0, 3],
            &[0, 3, 0, 9],
            &[0, 3, 0, 9, 0, 0],
            &[0, 3, 0, 9, 0, 0, 0, 1, 0, 9, b'a'],
            &[0, 3, 0, 9, 0, 0, 0, 1, 0x7f, 0xff, b'a', b'b'],
        ];
        let length = |length: i32| length.to_be_bytes().to_vec();
        let old_produce = [0, 1, 0, 0, 0, 9, 0, 0, 0, 0];
        let cases = [
            ("an unknown api key", raw_frame(999, 0, false, &[])),
            ("a negative api key", raw_frame(-1, 0, false, &[])),
            ("a version too new", raw_frame(3, 99, true, &[0; 4])),
            ("a version too old", raw_frame(0, 0, false, &old_produce)),
            ("a negative version", raw_frame(3, -1, false, &[0; 4])),
            ("a negative length", length(-1)),
            ("the smallest length", length(i32::MIN)),
            ("the largest length", length(i32::MAX)),
            (
                "a length above socket.request.max.bytes",
                length(104_857_601),
            ),
            ("an HTTP request", get.to_vec()),
            ("a TLS greeting", tls_hello.to_vec()),
        ];
        let cases = cases
            .map(|(what, bytes)| (what.to_owned(), bytes))
            .into_iter();
        let cut_headers = cut_headers.map(|bytes| {
            let what = format!("the header {bytes:02x?}");
            (what, with_length_prefix(bytes))
        });

        for (what, bytes) in cases.chain(cut_headers) {
            let mut connection = Connection::open(&broker);
            let peer = connection.local_address();
            let from = broker.process().lines().len();
            connection.send(&bytes).unwrap();
            connection.expect_closed(&what);
            assert_logged_once(&broker, from, peer, &what);
        }
        check_normal_client_is_served(&broker);
    }

    #[test]
    fn small_requests_with_huge_array_lengths_allocate_little_memory() {
        let broker = Broker::start();
        Connection::open(&broker).create_topic("there", 1);
        check_normal_client_is_served(&broker);
        let before = broker.anonymous_bytes();

        let huge_compact = [0xff, 0xff, 0xff, 0xff, 0x0f];
        let huge = [0x7f, 0xff, 0xff, 0xff];
        let produce_body = [&[0, 0, 0, 0, 0, 0, 0][..], &huge_compact].concat();
        let fetch_body = [&[0; 26][..], &huge_compact].concat();
        let families: [(i16, std::ops::RangeInclusive<i16>, bool, &[u8]); 7] = [
            (3, 9..=13, true, &huge_compact),
            (3, 0..=8, false, &huge),
            (19, 5..=7, true, &huge_compact),
            (20, 6..=6, true, &huge_compact),
            (32, 4..=4, true, &huge_compact),
            (0, 9..=12, true, &produce_body),
            (1, 12..=17, true, &fetch_body),
        ];
        for (key, versions, flexible, body) in families {
            for version in versions {
                for _ in 0..8 {
                    let mut connection = Connection::open(&broker);
                    let request = raw_frame(key, version, flexible, body);
                    connection.send(&request).unwrap();
                    connection.expect_closed(&format!("api {key} v{version} with {body:02x?}"));
                }
                assert!(
                    broker.is_alive(),
                    "API {key} v{version}\n{}",
                    broker.last_output()
                );
            }
        }

        broker.check_memory_growth(before);
        check_normal_client_is_served(&broker);
    }

    #[test]
    fn every_truncated_request_is_rejected() {
        let broker = Broker::start();
        Connection::open(&broker).create_topic("there", 1);
        let before = broker.anonymous_bytes();

        let values: [&[u8]; 2] = [b"one", b"two"];
        send_truncated_requests(&broker, 9, &produce("there", -1, &values));
        send_truncated_requests(&broker, 12, &fetch("there", 0));
        send_truncated_requests(&broker, 9, &metadata("there"));
        send_truncated_requests(&broker, 12, &metadata("there"));
        send_truncated_requests(&broker, 7, &create_topics("here", 1));
        send_truncated_requests(&broker, 7, &list_offsets("there", 0, -1));

        broker.check_memory_growth(before);
        // No truncated request had an effect.
        let mut connection = Connection::open(&broker);
        assert_eq!(connection.end_offset("there", 0), 0, "nothing was appended");
        let response = connection.call(12, &metadata("here"));
        assert_eq!(response.topics[0].error_code, 3, "no topic was created");
        check_normal_client_is_served(&broker);
    }
}

#[cfg(feature = "later-tiers")]
mod release {
    use protocol_tests::measure::peak_resident_bytes;
    use protocol_tests::skip_unless_barnabas;
    use protocol_tests::wire::raw_frame;

    use super::*;

    /// Two bytes of this request need 72 bytes when decoded.
    #[test]
    fn a_large_request_with_millions_of_fields_is_rejected() {
        skip_unless_barnabas!();
        let broker = Broker::start();
        check_normal_client_is_served(&broker);
        let pid = broker.process().pid();
        let before = peak_resident_bytes(pid).unwrap();
        let names = 30_000_000_i32;
        let mut body = names.to_be_bytes().to_vec();
        body.resize(4 + 2 * 30_000_000, 0);
        for _ in 0..3 {
            let mut connection = Connection::open(&broker);
            connection.send(&raw_frame(3, 0, false, &body)).unwrap();
            connection.expect_closed("30 million topics without a name");
        }
        let grown = peak_resident_bytes(pid).unwrap() - before;
        println!("{} MiB at most for a request of 60 MB", grown >> 20);
        assert!(grown < 400 << 20, "{grown} bytes");
        check_normal_client_is_served(&broker);
    }
}
