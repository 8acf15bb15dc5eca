//! A topic with one partition whose records follow from their offsets, so that any wrong byte shows.

use std::ops::Range;

use bytes::Bytes;
use kafka_protocol::messages::list_offsets_response::ListOffsetsPartitionResponse;
use kafka_protocol::records::RecordBatchDecoder;
use protocol_tests::topics::create_topic;
use protocol_tests::wait::wait_until;
use protocol_tests::wire::{Connection, fetch, list_offsets};

pub(crate) const EARLIEST_LOCAL: i64 = -4;
pub(crate) const LATEST_TIERED: i64 = -5;

/// Only the active segment stays on the disk.
pub(crate) const TIERED: [(&str, &str); 3] = [
    ("remote.storage.enable", "true"),
    ("local.retention.bytes", "1"),
    ("file.delete.delay.ms", "0"),
];

/// Ten records fill a segment, which is uploaded with one request.
pub(crate) const SMALL: Topic = Topic {
    name: "tiered",
    value_bytes: 100_000,
    segment_bytes: "1048576",
};

/// Ten records fill a segment, which is uploaded in two parts and read in two chunks.
pub(crate) const LARGE: Topic = Topic {
    name: "tiered",
    value_bytes: 550_000,
    segment_bytes: "5600000",
};

#[derive(Clone, Copy)]
pub(crate) struct Topic {
    pub(crate) name: &'static str,
    /// A multiple of ten.
    pub(crate) value_bytes: usize,
    pub(crate) segment_bytes: &'static str,
}

impl Topic {
    pub(crate) fn options<'a>(self, others: &[(&'a str, &'a str)]) -> Vec<(&'a str, &'a str)> {
        [others, &[("segment.bytes", self.segment_bytes)]].concat()
    }

    /// Creates the topic with 25 records, and waits until 20 of them have left the disk.
    pub(crate) fn create_and_fill(self, client: &mut Connection) {
        create_topic(client, self.name, &self.options(&TIERED));
        self.write(client, 0..25);
        self.wait_for_local_start(client, 20);
    }

    pub(crate) fn value(self, offset: i64) -> Vec<u8> {
        let word = format!("{offset:09},");
        word.repeat(self.value_bytes / word.len()).into()
    }

    pub(crate) fn write(self, client: &mut Connection, offsets: Range<i64>) {
        for offset in offsets {
            let written = client.produce(self.name, -1, &[&self.value(offset)]);
            assert_eq!(written, offset);
        }
    }

    pub(crate) fn look_up(
        self,
        client: &mut Connection,
        time: i64,
    ) -> ListOffsetsPartitionResponse {
        let mut response = client.call(9, &list_offsets(self.name, 0, time));
        response.topics.remove(0).partitions.remove(0)
    }

    #[track_caller]
    pub(crate) fn wait_for_local_start(self, client: &mut Connection, offset: i64) {
        wait_until(&format!("the local records begin at {offset}"), || {
            self.look_up(client, EARLIEST_LOCAL).offset == offset
        });
    }

    /// Fetches once, and returns the error code and the offset after the checked records.
    pub(crate) fn read_once(self, client: &mut Connection, offset: i64) -> (i16, i64) {
        let mut response = client.call(12, &fetch(self.name, offset).with_max_wait_ms(100));
        let partition = response.responses.remove(0).partitions.remove(0);
        let next = self.check(offset, partition.records.unwrap_or_default());
        (partition.error_code, next)
    }

    /// Checks that these batches have the records from `offset` on, and returns the next offset.
    pub(crate) fn check(self, mut offset: i64, mut batches: Bytes) -> i64 {
        let sets = RecordBatchDecoder::decode_all(&mut batches).unwrap();
        for record in sets.into_iter().flat_map(|it| it.records) {
            assert_eq!(record.offset, offset);
            let is_right = record.value.is_some_and(|it| it == self.value(offset));
            assert!(is_right, "the value at {offset} is wrong");
            offset += 1;
        }
        offset
    }

    /// Reads and checks at least these records. No fetch may fail.
    #[track_caller]
    pub(crate) fn read(self, client: &mut Connection, offsets: Range<i64>) {
        let mut offset = offsets.start;
        wait_until(&format!("the offsets {offsets:?} are read"), || {
            let (error_code, next) = self.read_once(client, offset);
            assert_eq!(error_code, 0, "the fetch at {offset}");
            offset = next;
            offset >= offsets.end
        });
    }
}
