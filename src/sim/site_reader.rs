//! Reads a partition of one of two sites like a consumer with read_committed.

use std::rc::Rc;

use super::client::Client;
use super::consumer::{self, Isolation};
use super::world::World;
use barnabas_protocol::records::batch::{Batch, Batches};
use barnabas_protocol::records::control::ControlRecord;
use barnabas_protocol::records::record::Records;

/// A topic and an index.
pub(super) type Partition = (&'static str, i32);

/// What a copy keeps of a batch: all but its leader epoch and its producer id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Content {
    pub(super) offset: i64,
    pub(super) next_offset: i64,
    pub(super) timestamp: i64,
    attributes: i16,
    records: Vec<u8>,
}

impl Content {
    pub(super) fn of(batch: &Batch<'_>) -> Self {
        Self {
            offset: batch.header.base_offset,
            next_offset: batch.header.next_offset(),
            timestamp: batch.header.max_timestamp,
            attributes: batch.header.attributes,
            records: batch.records_bytes().to_vec(),
        }
    }
}

#[derive(Debug, PartialEq, Eq)]
struct ReadBatch {
    content: Content,
    is_aborted: bool,
}

pub(super) struct SiteReader {
    client: Client,
    partition: Partition,
    pub(super) position: i64,
    batches: Vec<ReadBatch>,
}

impl SiteReader {
    pub(super) fn new(world: &Rc<World>, partition: Partition) -> Self {
        Self {
            client: Client::of_topic(world, partition.0),
            partition,
            position: 0,
            batches: Vec::new(),
        }
    }

    /// A transaction that hangs before `end` makes this wait for ever.
    pub(super) async fn read_to(&mut self, end: i64) {
        while self.position < end {
            self.read().await;
        }
    }

    /// Adds the batches of one Fetch response.
    pub(super) async fn read(&mut self) {
        let index = self.partition.1;
        let position = self.position;
        let fetch = async |client: &mut Client| {
            consumer::fetch(client, index, position, Isolation::ReadCommitted).await
        };
        let response = self.client.retry(fetch).await;
        let mut aborted = response.aborted_transactions.unwrap_or_default();
        for batch in Batches::new(response.records.as_deref().unwrap_or_default()) {
            let batch = batch.unwrap();
            batch.check_crc().unwrap();
            let header = &batch.header;
            assert_eq!(header.base_offset, self.position, "offsets have a gap");
            self.position = header.next_offset();
            let abort = aborted.iter().position(|it| {
                it.producer_id.0 == header.producer_id && it.first_offset <= header.base_offset
            });
            if let Some(at) = abort.filter(|_| is_abort_marker(&batch)) {
                aborted.remove(at);
            }
            self.batches.push(ReadBatch {
                content: Content::of(&batch),
                is_aborted: abort.is_some() && !header.is_control(),
            });
        }
    }

    /// Checks that a consumer at the source gets all that this one has got, and nothing in between.
    pub(super) async fn check_is_prefix_of(&self, source: &Rc<World>) {
        let mut original = Self::new(source, self.partition);
        original.read_to(self.position).await;
        for (copied, original) in self.batches.iter().zip(&original.batches) {
            assert!(
                copied == original,
                "foreign record: the copy of {:?} has {copied:?}, and its source {original:?}",
                self.partition
            );
        }
    }
}

fn is_abort_marker(batch: &Batch<'_>) -> bool {
    if !batch.header.is_control() {
        return false;
    }
    let records = Records::decompress(batch, u64::MAX).unwrap();
    let record = records.iter().next().unwrap().unwrap();
    let marker = ControlRecord::read(record.key.unwrap(), record.value.unwrap()).unwrap();
    matches!(
        marker,
        ControlRecord::EndTransaction {
            committed: false,
            ..
        }
    )
}
