//! Loads a partition of an internal topic into the state machine of its coordinator.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;

use super::entry::{Header, JournalEntry, Producer, StoredRecord};
use super::hosted::Hosted;
use barnabas_base::ProducerId;
use barnabas_base::logging::warn;
use barnabas_os::clock;
use barnabas_protocol::records::any_batch::{AnyBatch, AnyBatches};
use barnabas_protocol::records::batch::{BadBatch, Batch};
use barnabas_protocol::records::control::ControlRecord;
use barnabas_protocol::records::legacy::LegacyBatch;
use barnabas_protocol::records::record::{BadRecord, Records};
use barnabas_replica::partition::Partition;
use barnabas_replica::{Fault, TransactionVerification};

const LOGGER: &str = "barnabas::coordinator::load";

/// Why a partition could not be loaded.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    #[error(transparent)]
    Replica(#[from] Fault),
    #[error("the batch at offset {offset} is corrupt: {source}")]
    Batch { offset: i64, source: BadBatch },
    #[error("the records at offset {offset} cannot be decoded: {source}")]
    Records { offset: i64, source: BadRecord },
}

/// Statistics of a finished load.
#[derive(Clone, Copy, Debug)]
pub(super) struct LoadSummary {
    pub(super) records: u64,
    pub(super) since: Instant,
}

/// Replays the log from its start to its end, reading at most `bytes_at_once` bytes at a time.
/// Blocks on disk reads.
pub(super) fn load<M: Hosted>(
    machine: &mut M,
    partition: &Arc<Partition>,
    bytes_at_once: usize,
) -> Result<LoadSummary, LoadError> {
    let since = clock::now();
    let records = load_before(machine, partition, i64::MAX, bytes_at_once)?;
    Ok(LoadSummary { records, since })
}

/// Replays the batches that end before `end_offset`, and returns the number of their records.
pub fn load_before<M: Hosted>(
    machine: &mut M,
    partition: &Arc<Partition>,
    end_offset: i64,
    bytes_at_once: usize,
) -> Result<u64, LoadError> {
    let mut records = 0;
    let mut offset = partition.offsets().log_start_offset;
    loop {
        let bytes = partition.read_batches(offset, bytes_at_once)?;
        let before = offset;
        for batch in AnyBatches::new(&bytes) {
            let bad = |source| LoadError::Batch { offset, source };
            let batch = match batch {
                Ok(batch) => batch,
                // The last batch of a read may be truncated and is read again. The first batch is
                // always complete.
                Err(_) if offset > before => break,
                Err(source) => return Err(bad(source)),
            };
            if batch.last_offset() >= end_offset {
                return Ok(records);
            }
            batch.check_crc().map_err(bad)?;
            if let AnyBatch::Current(batch) = &batch {
                machine.begin_loading_batch(batch.header.base_offset);
            }
            let limit = partition.reader().config().inflated_bytes_max;
            records += visit_entries(&batch, limit, &partition.name, &mut |it| {
                machine.replay(&it)
            })?;
            offset = batch.last_offset() + 1;
        }
        if offset == before {
            return Ok(records);
        }
    }
}

/// Decodes the entries of a batch, and returns the number of its records. `limit` is the most that
/// the batch may inflate to, and `partition` is for the log.
pub fn visit_entries<R: StoredRecord>(
    batch: &AnyBatch<'_>,
    limit: u64,
    partition: &dyn Display,
    visit: &mut dyn FnMut(JournalEntry<R>),
) -> Result<u64, LoadError> {
    match batch {
        AnyBatch::Current(batch) => visit_current(batch, limit, partition, visit),
        AnyBatch::Legacy(batch) => visit_legacy(batch, limit, partition, visit),
    }
}

fn visit_current<R: StoredRecord>(
    batch: &Batch<'_>,
    limit: u64,
    partition: &dyn Display,
    visit: &mut dyn FnMut(JournalEntry<R>),
) -> Result<u64, LoadError> {
    let header = &batch.header;
    let offset = header.base_offset;
    let bad = |source| LoadError::Records { offset, source };
    let records = Records::decompress(batch, limit).map_err(bad)?;
    let producer = Producer {
        id: ProducerId(header.producer_id),
        epoch: header.producer_epoch,
        verification: TransactionVerification::NotRequired,
    };
    let mut count = 0;
    for record in records.iter() {
        let record = record.map_err(bad)?;
        let Some(key) = record.key else { continue };
        if header.is_control() {
            let control = record
                .value
                .and_then(|value| ControlRecord::read(key, value).ok());
            if let Some(ControlRecord::EndTransaction {
                committed,
                coordinator_epoch,
            }) = control
            {
                visit(JournalEntry::EndTransaction {
                    timestamp: None,
                    producer,
                    coordinator_epoch,
                    committed,
                });
            }
            continue;
        }
        count += 1;
        match decode(key, record.value, record.headers(), partition, offset) {
            Some(record) if header.is_transactional() => {
                visit(JournalEntry::Transactional(producer, record));
            }
            Some(record) => visit(JournalEntry::Record(record)),
            None => {}
        }
    }
    Ok(count)
}

/// Decodes a batch in a message format older than version 2.
fn visit_legacy<R: StoredRecord>(
    batch: &LegacyBatch<'_>,
    limit: u64,
    partition: &dyn Display,
    visit: &mut dyn FnMut(JournalEntry<R>),
) -> Result<u64, LoadError> {
    let offset = batch.last_offset();
    let bad = |source| LoadError::Records { offset, source };
    let messages = batch.messages(limit).map_err(bad)?;
    let mut count = 0;
    for message in messages.iter() {
        let message = message.map_err(bad)?;
        let key = message.key().map_err(|source| bad(source.into()))?;
        let value = message.value().map_err(|source| bad(source.into()))?;
        let Some(key) = key else { continue };
        count += 1;
        if let Some(record) = decode(key, value, [], partition, offset) {
            visit(JournalEntry::Record(record));
        }
    }
    Ok(count)
}

/// Decodes one record. Returns `None` if it is corrupt, or has a type of a later Kafka version.
fn decode<'a, R: StoredRecord>(
    key: &[u8],
    value: Option<&[u8]>,
    headers: impl IntoIterator<Item = Header<'a>>,
    partition: &dyn Display,
    offset: i64,
) -> Option<R> {
    match R::decode(key, value) {
        Ok(record) => {
            let mut record = record?;
            headers.into_iter().for_each(|it| record.read_header(it));
            Some(record)
        }
        Err(error) => {
            let key = Bytes::copy_from_slice(key);
            warn!(%partition, offset, ?key, %error, "skipping a corrupt record");
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::group::GroupMachine;
    use crate::group::scenario::empty_machine;
    use barnabas_base::TopicPartition;
    use barnabas_log::config::LogConfig;
    use barnabas_log::testkit::batch;
    use barnabas_os::disk::{Disk, OpenMode};
    use barnabas_os::testkit::TempDir;
    use barnabas_replica::testkit::leader;

    #[tokio::test]
    async fn loading_fails_at_a_damaged_batch() {
        let dir = TempDir::new();
        let partition = leader(&dir, LogConfig::default());
        let sent = batch(1, 10);
        for _ in 0..3 {
            let append = partition.append(sent.clone(), TransactionVerification::NotRequired, true);
            append.await.unwrap();
        }
        let mut machine = empty_machine();
        let read = |machine: &mut GroupMachine, bytes| load(machine, &partition, bytes);
        for at_once in [1, sent.len() + 70, 1 << 20] {
            assert_eq!(read(&mut machine, at_once).unwrap().records, 3, "{at_once}");
        }
        let name = TopicPartition::new("t", 0).to_string();
        let path = dir.path().join(name);
        let file = Disk.open(&path.join(format!("{:020}.log", 0)), OpenMode::Write);
        let magic_of_the_second = sent.len() as u64 + 16;
        let written = file.unwrap().write_all_at(&[9], magic_of_the_second);
        written.unwrap();
        for at_once in [1, sent.len() + 70, 1 << 20] {
            let found = read(&mut machine, at_once);
            assert!(
                matches!(found, Err(LoadError::Batch { offset: 1, .. })),
                "{at_once}: {found:?}"
            );
        }
    }
}
