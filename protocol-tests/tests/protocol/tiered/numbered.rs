//! The topic `t`, in which each record has its offset as its value and fills a segment.

use std::ops::Range;

use bytes::Bytes;
use kafka_protocol::records::{Record, RecordBatchDecoder};
use protocol_tests::topics::{SET, TOPIC, alter_options, create_topic};
use protocol_tests::wire::{Connection, batch, encode_batch, fetch, now_ms, record};

use super::reads::{EARLIEST_LOCAL, fetch_some, wait_for_offset};

pub(super) const SMALL_SEGMENTS: (&str, &str) = ("internal.segment.bytes", "1024");
pub(super) const TIERED: (&str, &str) = ("remote.storage.enable", "true");
/// Only the active segment stays on the disk.
pub(super) const LITTLE_LOCAL: (&str, &str) = ("local.retention.bytes", "1");

pub(super) fn value(offset: i64) -> Bytes {
    format!("{offset:0600}").into()
}

/// The size of so many segments, as the value of an option.
pub(super) fn size_of_segments(count: usize) -> String {
    (count * batch(&[&value(0)]).len()).to_string()
}

#[track_caller]
pub(super) fn create(client: &mut Connection, options: &[(&str, &str)]) {
    create_topic(client, "t", &[&[SMALL_SEGMENTS, TIERED], options].concat());
}

/// Creates the topic with the offsets 0 to 9, of which only the last one is on the disk.
#[track_caller]
pub(super) fn create_with_remote_part(client: &mut Connection) {
    create(client, &[LITTLE_LOCAL]);
    write(client, 0..10);
    wait_for_offset(client, EARLIEST_LOCAL, 9);
}

#[track_caller]
pub(super) fn set_options(client: &mut Connection, options: &[(&str, &str)]) {
    let changes = Vec::from_iter(options.iter().map(|it| (it.0, SET, Some(it.1))));
    let error_code = alter_options(client, (TOPIC, "t"), &changes);
    assert_eq!(error_code, 0, "{options:?}");
}

#[track_caller]
pub(super) fn write(client: &mut Connection, offsets: Range<i64>) {
    write_at(client, offsets, now_ms());
}

#[track_caller]
pub(super) fn write_at(client: &mut Connection, offsets: Range<i64>, timestamp: i64) {
    for offset in offsets {
        let record = Record {
            timestamp,
            ..record(0, &value(offset))
        };
        let written = client.try_produce_batch("t", encode_batch(&[record]));
        assert_eq!(written, (0, offset));
    }
}

/// Checks that a fetch at each of these offsets begins with the right record.
#[track_caller]
pub(super) fn assert_readable(client: &mut Connection, offsets: Range<i64>) {
    for offset in offsets {
        let response = fetch_some(client, &fetch("t", offset));
        assert_eq!(response.error_code, 0, "at {offset}");
        let batch = RecordBatchDecoder::decode(&mut response.records.unwrap()).unwrap();
        let first = &batch.records[0];
        assert_eq!((first.offset, &first.value), (offset, &Some(value(offset))));
    }
}

/// Checks that the log has exactly these records.
#[track_caller]
pub(super) fn assert_log(client: &mut Connection, offsets: Range<i64>) {
    assert_eq!(client.start_offset("t")..client.end_offset("t", 0), offsets);
    assert_readable(client, offsets);
}
