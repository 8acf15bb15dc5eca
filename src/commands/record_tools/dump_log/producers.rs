//! Prints producer snapshots, and the aborted transactions in transaction indexes.

use std::io::{self, Write};
use std::path::Path;

use super::decoders::OptionalLong;
use super::failure::Failure;
use super::file::WindowedFile;
use barnabas_log::index::txn_index::{self, AbortedTxn};
use barnabas_log::producers::snapshot::{self, StoredProducer};
use barnabas_os::disk::Disk;

/// The version, the checksum and the number of producers.
const SNAPSHOT_HEADER_BYTES: usize = snapshot::PREFIX_BYTES + 4;

pub(super) fn dump_snapshot(path: &Path, out: &mut dyn Write) -> Result<(), Failure> {
    let mut file = WindowedFile::open(path)?;
    for number in 0..check_snapshot(&mut file)? {
        let entry = file.exactly(entry_position(number), snapshot::ENTRY_BYTES)?;
        let producer = snapshot::decode_entry(entry).expect("the entry is complete");
        print_producer(&producer, out)?;
    }
    Ok(())
}

fn entry_position(number: u32) -> u64 {
    SNAPSHOT_HEADER_BYTES as u64 + u64::from(number) * snapshot::ENTRY_BYTES as u64
}

/// Validates the version, size and checksum of a snapshot, and returns its number of producers.
fn check_snapshot(file: &mut WindowedFile) -> Result<u32, Failure> {
    let invalid = |why: &str| Failure::Skipped(format!("Snapshot failed schema validation: {why}"));
    let size = file.size()?;
    // The header has two bytes of version, four of checksum, and four for the count.
    let Some([high, low, a, b, c, d, count @ ..]) = file.array::<SNAPSHOT_HEADER_BYTES>(0)? else {
        return Err(invalid("the file ends inside its header"));
    };
    let version = i16::from_be_bytes([high, low]);
    let count = u32::from_be_bytes(count);
    if version != snapshot::VERSION {
        let why = format!("Snapshot contained an unknown file version {version}");
        return Err(invalid(&why));
    }
    if entry_position(count) > size {
        let why = format!("{size} bytes are too few for {count} producers");
        return Err(invalid(&why));
    }
    let stored = u32::from_be_bytes([a, b, c, d]);
    let computed = file.crc32c(snapshot::PREFIX_BYTES as u64..size)?;
    if stored != computed {
        return Err(Failure::Skipped(format!(
            "Snapshot is corrupt (CRC is no longer valid). Stored crc: {stored}. Computed crc: \
             {computed}"
        )));
    }
    Ok(count)
}

fn print_producer(producer: &StoredProducer, out: &mut dyn Write) -> io::Result<()> {
    write!(
        out,
        "producerId: {} producerEpoch: {} coordinatorEpoch: {} currentTxnFirstOffset: {} \
         lastTimestamp: {} ",
        producer.producer_id,
        producer.epoch,
        producer.coordinator_epoch,
        OptionalLong(Some(producer.txn_first_offset).filter(|offset| *offset >= 0)),
        producer.timestamp,
    )?;
    if producer.last_offset >= 0 {
        // Sequence numbers wrap around to 0 after `i32::MAX`.
        let first_sequence = producer.last_sequence.wrapping_sub(producer.offset_delta) & i32::MAX;
        write!(
            out,
            "firstSequence: {first_sequence} lastSequence: {} lastOffset: {} offsetDelta: {} \
             timestamp: {}",
            producer.last_sequence, producer.last_offset, producer.offset_delta, producer.timestamp,
        )?;
    }
    writeln!(out)
}

pub(super) fn dump_transaction_index(path: &Path, out: &mut dyn Write) -> Result<(), Failure> {
    // A segment without aborted transactions has no such file.
    if matches!(Disk.file_len(path), Ok(None)) {
        return Ok(());
    }
    let mut file = WindowedFile::open(path)?;
    let mut position = 0;
    while let Some(mut entry) = file.array::<{ txn_index::ENTRY_BYTES }>(position)? {
        // Kafka reads the fields of every version as those of version 0.
        let version = i16::from_be_bytes([entry[0], entry[1]]);
        entry[..2].fill(0);
        let aborted = AbortedTxn::parse(&entry).expect("version 0 is known");
        writeln!(
            out,
            "version: {version} producerId: {} firstOffset: {} lastOffset: {} lastStableOffset: {}",
            aborted.producer_id,
            aborted.first_offset,
            aborted.last_offset,
            aborted.last_stable_offset,
        )?;
        position += entry.len() as u64;
    }
    Ok(())
}
