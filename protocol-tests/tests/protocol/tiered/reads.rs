//! Fetch and ListOffsets for partition 0 of a topic whose records may have to be downloaded first.

use bytes::Bytes;
use kafka_protocol::messages::ListOffsetsResponse;
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::{FetchRequest, ListOffsetsRequest};
use protocol_tests::cluster::Cluster;
use protocol_tests::wait::{LIMIT, poll, wait_until};
use protocol_tests::wire::{Connection, fetch, frame, list_offsets};

/// The special timestamps of ListOffsets.
pub(super) const LATEST: i64 = -1;
pub(super) const EARLIEST: i64 = -2;
pub(super) const MAX_TIMESTAMP: i64 = -3;
pub(super) const EARLIEST_LOCAL: i64 = -4;
pub(super) const LATEST_TIERED: i64 = -5;
pub(super) const EARLIEST_PENDING_UPLOAD: i64 = -6;

pub(super) const UNKNOWN_SERVER_ERROR: i16 = -1;
pub(super) const OFFSET_OUT_OF_RANGE: i16 = 1;

/// Sends one Fetch, whose response may be empty.
#[track_caller]
pub(super) fn fetch_once(client: &mut Connection, request: &FetchRequest) -> PartitionData {
    let mut response = client.call(12, &request.clone().with_max_wait_ms(0));
    assert_eq!(response.error_code, 0);
    response.responses[0].partitions.remove(0)
}

/// Repeats a Fetch until its response has records or an error.
#[track_caller]
pub(super) fn fetch_some(client: &mut Connection, request: &FetchRequest) -> PartitionData {
    let is_final = |it: &PartitionData| it.error_code != 0 || !batches(it).is_empty();
    let found = poll(LIMIT, || Some(fetch_once(client, request)).filter(is_final));
    found.unwrap_or_else(|| panic!("no records for {request:?}"))
}

#[track_caller]
pub(super) fn fetch_error(client: &mut Connection, topic: &str, offset: i64) -> i16 {
    fetch_some(client, &fetch(topic, offset)).error_code
}

/// The whole batches of a response.
pub(super) fn batches(response: &PartitionData) -> Vec<Bytes> {
    let mut rest = response.records.clone().unwrap_or_default();
    let mut batches = Vec::new();
    while let Some(length) = rest.get(8..12) {
        let length = 12 + u32::from_be_bytes(length.try_into().unwrap()) as usize;
        if length > rest.len() {
            break;
        }
        batches.push(rest.split_to(length));
    }
    batches
}

/// The offset, timestamp and leader epoch in the response.
#[track_caller]
pub(super) fn look_up(client: &mut Connection, request: &ListOffsetsRequest) -> (i64, i64, i32) {
    // Version 11 adds only the timestamp -6, and has the fields of version 10.
    let mut bytes = frame(10, 0, &request.clone().with_timeout_ms(60_000));
    bytes[6..8].copy_from_slice(&11_i16.to_be_bytes());
    client.send(&bytes).unwrap();
    let (_, response): (_, ListOffsetsResponse) = client.receive_response(10);
    let row = &response.topics[0].partitions[0];
    assert_eq!(row.error_code, 0, "{request:?}");
    (row.offset, row.timestamp, row.leader_epoch)
}

/// The offset of a timestamp in the topic `t`.
#[track_caller]
pub(super) fn offset_of(client: &mut Connection, timestamp: i64) -> i64 {
    look_up(client, &list_offsets("t", 0, timestamp)).0
}

/// Waits until an offset of the topic `t` has risen to `offset`, and fails if it rises further.
#[track_caller]
pub(super) fn wait_for_offset(client: &mut Connection, timestamp: i64, offset: i64) {
    wait_until(&format!("ListOffsets {timestamp} reaches {offset}"), || {
        offset_of(client, timestamp) >= offset
    });
    assert_eq!(offset_of(client, timestamp), offset, "at {timestamp}");
}

/// The first end offset that a broker reports as the leader of `t`.
#[track_caller]
pub(super) fn first_reported_end(cluster: &Cluster, id: i32) -> i64 {
    cluster.wait_for("the broker leads", || {
        let response = cluster.try_call(id, 7, &list_offsets("t", 0, -1))?;
        let row = &response.topics[0].partitions[0];
        (row.error_code == 0).then_some(row.offset)
    })
}
