//! A new consumer group with default settings gets its first message without retries of librdkafka
//! or Java. `scripts/first-message` measures how long it takes.

use std::collections::BTreeMap;

use kafka_protocol::messages::FindCoordinatorRequest;
use protocol_tests::first_message::{FirstMessage, GroupClient, measure};
use protocol_tests::recording_proxy::Exchange;
use protocol_tests::{BrokerKind, skip_unless_barnabas};

/// The number of new groups: the first one also creates the topic of committed offsets.
const GROUPS: usize = 2;

fn request_counts(message: &FirstMessage) -> BTreeMap<String, usize> {
    let mut counts = BTreeMap::new();
    for request in &message.requests {
        *counts.entry(request.api_name()).or_default() += 1;
    }
    counts
}

/// Checks the number of requests of each API, and that every FindCoordinator succeeds.
#[track_caller]
fn check_request_counts(client: GroupClient, expected: &[(&str, usize)]) {
    skip_unless_barnabas!();
    for message in measure(BrokerKind::Barnabas, client, GROUPS) {
        let counts = request_counts(&message);
        println!("{client:?} {} ms {counts:?}", message.ms);
        for (name, expected) in expected {
            let count = counts.get(*name).copied().unwrap_or(0);
            assert_eq!(count, *expected, "{name} in {counts:?}");
        }
        let requests = message.requests.iter();
        let found: Vec<i16> = requests
            .filter_map(Exchange::response::<FindCoordinatorRequest>)
            .flat_map(|found| {
                let codes = found.coordinators.iter().map(|row| row.error_code);
                codes.chain([found.error_code]).collect::<Vec<_>>()
            })
            .collect();
        assert!(!found.is_empty() && found.iter().all(|code| *code == 0));
    }
}

/// A new member joins twice, since the first JoinGroup only returns its member id (KIP-394).
const CLASSIC: &[(&str, usize)] = &[
    ("JoinGroup", 2),
    ("SyncGroup", 1),
    ("OffsetFetch", 1),
    ("ListOffsets", 1),
];

const NEW: &[(&str, usize)] = &[("OffsetFetch", 1), ("ListOffsets", 1)];

#[test]
fn a_new_librdkafka_group_sends_no_unnecessary_requests() {
    check_request_counts(GroupClient::Librdkafka, CLASSIC);
}

#[test]
fn a_new_java_group_with_the_consumer_protocol_sends_no_unnecessary_requests() {
    check_request_counts(GroupClient::JavaConsumerProtocol, NEW);
}

mod release {
    use super::*;

    #[test]
    fn a_new_librdkafka_group_with_the_consumer_protocol_sends_no_unnecessary_requests() {
        check_request_counts(GroupClient::LibrdkafkaConsumerProtocol, NEW);
    }

    #[test]
    fn a_new_java_group_sends_no_unnecessary_requests() {
        check_request_counts(GroupClient::Java, CLASSIC);
    }
}
