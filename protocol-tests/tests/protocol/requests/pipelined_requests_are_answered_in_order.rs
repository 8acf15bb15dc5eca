//! Responses on a connection have the order of its requests, each request sees the effects of
//! earlier ones, and a waiting request delays only those that must not overtake it.

use std::time::Duration;

use kafka_protocol::messages::{
    CreateTopicsResponse, FetchResponse, ListOffsetsResponse, MetadataResponse, ProduceResponse,
};
use protocol_tests::wire::{
    Connection, FOR_EVER_MS, create_topics, encode_batch, fetch, frame, list_offsets, metadata,
    produce, record,
};
use protocol_tests::{Broker, BrokerKind, skip_unless_barnabas};

fn base_offset(produced: &ProduceResponse) -> i64 {
    let partition = &produced.responses[0].partition_responses[0];
    assert_eq!(partition.error_code, 0);
    partition.base_offset
}

fn fetched_bytes(fetched: &FetchResponse) -> usize {
    let partition = &fetched.responses[0].partitions[0];
    assert_eq!(partition.error_code, 0);
    let records = partition.records.as_ref();
    records.map_or(0, |records| records.len())
}

/// Starts a broker with a topic that has a leader, and connects to it.
fn broker_with_topic() -> (Broker, Connection) {
    let broker = Broker::start();
    let mut client = Connection::open(&broker);
    client.create_topic_with_leaders("story", 1);
    (broker, client)
}

#[test]
fn pipelined_produce_and_fetch_requests_are_answered_in_order() {
    let (_broker, mut client) = broker_with_topic();
    let mut burst = Vec::new();
    for n in 0..200 {
        let value = format!("value {n}");
        burst.extend(frame(9, 2 * n, &produce("story", -1, &[value.as_bytes()])));
        burst.extend(frame(12, 2 * n + 1, &fetch("story", i64::from(n))));
    }
    client.send(&burst).unwrap();
    for n in 0..200 {
        let (id, produced) = client.receive_response::<ProduceResponse>(9);
        assert_eq!((id, base_offset(&produced)), (2 * n, i64::from(n)));
        let (id, fetched) = client.receive_response::<FetchResponse>(12);
        assert_eq!(id, 2 * n + 1);
        assert!(fetched_bytes(&fetched) > 0);
    }
}

#[test]
fn pipelined_metadata_requests_see_topics_created_before() {
    let broker = Broker::start();
    let mut client = Connection::open(&broker);
    let mut burst = Vec::new();
    for n in 0..20 {
        let topic = format!("new-{n}");
        burst.extend(frame(7, 3 * n, &create_topics(&topic, 2)));
        burst.extend(frame(12, 3 * n + 1, &metadata(&topic)));
        burst.extend(frame(7, 3 * n + 2, &list_offsets(&topic, 1, -1)));
    }
    client.send(&burst).unwrap();
    for n in 0..20 {
        let (id, created) = client.receive_response::<CreateTopicsResponse>(7);
        assert_eq!((id, created.topics[0].error_code), (3 * n, 0));
        let (id, known) = client.receive_response::<MetadataResponse>(12);
        assert_eq!(id, 3 * n + 1);
        let (id, ends) = client.receive_response::<ListOffsetsResponse>(7);
        assert_eq!(id, 3 * n + 2);
        // Apache Kafka's broker receives the metadata of a new topic some time after the response.
        if broker.kind() == BrokerKind::Barnabas {
            assert_eq!(known.topics[0].error_code, 0);
            assert_eq!(known.topics[0].partitions.len(), 2);
            assert_eq!(ends.topics[0].partitions[0].error_code, 0);
        }
    }
}

/// The Produce request completes the Fetch before it, for which Apache Kafka would wait first.
#[test]
fn a_waiting_fetch_does_not_delay_a_later_produce() {
    skip_unless_barnabas!();
    let (_broker, mut client) = broker_with_topic();
    let waiting = fetch("story", 0).with_max_wait_ms(FOR_EVER_MS);
    let burst = [
        frame(12, 1, &waiting),
        frame(9, 2, &produce("story", 1, &[b"one"])),
    ];
    client.send(&burst.concat()).unwrap();
    let (id, fetched) = client.receive_response::<FetchResponse>(12);
    assert!(id == 1 && fetched_bytes(&fetched) > 0);
    let (id, produced) = client.receive_response::<ProduceResponse>(9);
    assert_eq!((id, base_offset(&produced)), (2, 0));
}

#[test]
fn requests_without_a_response_do_not_delay_later_ones() {
    let (_broker, mut client) = broker_with_topic();
    let mut burst = Vec::new();
    for n in 0..50 {
        let acks = i16::from(n % 3 == 0);
        burst.extend(frame(9, n, &produce("story", acks, &[b"one"])));
    }
    client.send(&burst).unwrap();
    for n in (0..50).filter(|n| n % 3 == 0) {
        let (id, produced) = client.receive_response::<ProduceResponse>(9);
        assert_eq!((id, base_offset(&produced)), (n, i64::from(n)));
    }
    assert_eq!(client.end_offset("story", 0), 50);
}

/// Barnabas writes such batches together, and each must still get the result that Kafka gives it.
#[test]
fn pipelined_batches_of_an_idempotent_producer_get_their_own_results() {
    const CORRUPT_MESSAGE: i16 = 2;
    const OUT_OF_ORDER_SEQUENCE_NUMBER: i16 = 45;
    const INVALID_PRODUCER_EPOCH: i16 = 47;
    let (_broker, mut client) = broker_with_topic();
    client.produce("story", 1, &[b"first"]);
    // The epoch and the sequence of a batch, and the error code and the offset in its response.
    let steps = [
        ((1, 0), (0, 1)),
        ((1, 1), (0, 2)),
        ((1, 1), (0, 2)),
        ((1, 2), (0, 3)),
        ((1, 4), (OUT_OF_ORDER_SEQUENCE_NUMBER, -1)),
        ((1, 5), (OUT_OF_ORDER_SEQUENCE_NUMBER, -1)),
        ((1, 3), (CORRUPT_MESSAGE, -1)),
        ((1, 3), (0, 4)),
        ((0, 4), (INVALID_PRODUCER_EPOCH, -1)),
        ((2, 0), (0, 5)),
        ((2, 1), (0, 6)),
    ];
    let mut burst = Vec::new();
    for (id, ((epoch, sequence), (code, _))) in (0..).zip(steps) {
        let mut record = record(0, b"value");
        record.producer_id = 7;
        record.producer_epoch = epoch;
        record.sequence = sequence;
        let mut batch = encode_batch(&[record]).to_vec();
        *batch.last_mut().unwrap() ^= u8::from(code == CORRUPT_MESSAGE);
        let mut request = produce("story", -1, &[b"replaced"]);
        request.topic_data[0].partition_data[0].records = Some(batch.into());
        burst.extend(frame(9, id, &request));
    }
    client.send(&burst).unwrap();
    for (id, (_, expected)) in (0..).zip(steps) {
        let (got, produced) = client.receive_response::<ProduceResponse>(9);
        let result = &produced.responses[0].partition_responses[0];
        assert_eq!(
            (got, (result.error_code, result.base_offset)),
            (id, expected)
        );
    }
    assert_eq!(client.fetch("story", 0).len(), 7);
}

#[test]
fn requests_sent_before_a_half_close_are_answered() {
    let (broker, mut client) = broker_with_topic();
    let burst = (0..5).flat_map(|n| frame(9, n, &produce("story", 1, &[b"one"])));
    client.send(&burst.collect::<Vec<_>>()).unwrap();
    for n in 0..5 {
        assert_eq!(client.receive_response::<ProduceResponse>(9).0, n);
    }
    client.finish_sending();
    client.expect_closed("the client's end");
    assert_eq!(Connection::open(&broker).end_offset("story", 0), 5);
}

#[test]
fn a_client_that_reads_no_responses_does_not_block_a_stop() {
    let (mut broker, mut client) = broker_with_topic();
    let value = vec![7; 900_000];
    for _ in 0..20 {
        client.produce("story", 1, &[&value]);
    }
    let burst = (0..20).flat_map(|n| frame(12, n, &fetch("story", 0)));
    client.send(&burst.collect::<Vec<_>>()).unwrap();
    assert!(!client.is_silent(Duration::from_secs(60)));
    broker.stop();
}

/// The last request fails, and since it expects no response, the broker closes the connection.
#[test]
fn responses_are_sent_before_a_later_request_closes_the_connection() {
    let (broker, mut client) = broker_with_topic();
    let burst = [
        frame(9, 1, &produce("story", -1, &[b"one"])),
        frame(12, 2, &fetch("story", 1).with_max_wait_ms(500)),
        frame(9, 3, &produce("nowhere", 0, &[b"lost"])),
        frame(9, 4, &produce("story", 1, &[b"too late"])),
    ];
    client.send(&burst.concat()).unwrap();
    let (id, produced) = client.receive_response::<ProduceResponse>(9);
    assert_eq!((id, base_offset(&produced)), (1, 0));
    let (id, fetched) = client.receive_response::<FetchResponse>(12);
    assert_eq!((id, fetched_bytes(&fetched)), (2, 0));
    client.expect_closed("a failed Produce request without acknowledgement");
    assert_eq!(Connection::open(&broker).end_offset("story", 0), 1);
}

#[test]
fn a_client_gets_delayed_responses_after_a_half_close() {
    let (_broker, mut client) = broker_with_topic();
    let waiting = fetch("story", 0).with_max_wait_ms(500);
    client.send(&frame(12, 1, &waiting)).unwrap();
    client.finish_sending();
    let (id, fetched) = client.receive_response::<FetchResponse>(12);
    assert_eq!((id, fetched_bytes(&fetched)), (1, 0));
    client.expect_closed("the client's end");
}

/// The client would mistake an error response for that of its next request.
#[test]
fn a_failed_produce_without_acks_closes_the_connection() {
    let (broker, _) = broker_with_topic();
    let mut transactional = record(0, b"without a transactional id");
    transactional.transactional = true;
    transactional.producer_id = 1;
    transactional.producer_epoch = 0;
    transactional.sequence = 0;
    let transactional = encode_batch(&[transactional]);
    let mut corrupt = encode_batch(&[record(0, b"corrupt")]).to_vec();
    *corrupt.last_mut().unwrap() ^= 0x10;
    for (what, records) in [
        ("a transactional batch", transactional),
        ("a corrupt batch", corrupt.into()),
    ] {
        let mut request = produce("story", 0, &[b"one"]);
        request.topic_data[0].partition_data[0].records = Some(records);
        let mut client = Connection::open(&broker);
        let burst = [frame(9, 1, &request), frame(12, 2, &metadata("story"))];
        client.send(&burst.concat()).unwrap();
        client.expect_closed(what);
    }
    assert_eq!(Connection::open(&broker).end_offset("story", 0), 0);
}
