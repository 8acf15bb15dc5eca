//! The file format of producer snapshots. A snapshot contains the state of all producers at an
//! offset, so that opening a log does not read the batches below it
//! (ProducerStateManager.writeSnapshot).

use std::path::{Path, PathBuf};

use crate::fault::{Fault, WithPath};
use crate::layout::{self, SegmentFile};
use barnabas_os::disk::{Disk, OpenMode};
use barnabas_protocol::records::checksum;

/// The stored state of a producer: its last batch and its open transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoredProducer {
    pub producer_id: i64,
    pub epoch: i16,
    pub last_sequence: i32,
    pub last_offset: i64,
    /// The last offset of the last batch minus its first offset.
    pub offset_delta: i32,
    pub timestamp: i64,
    pub coordinator_epoch: i32,
    /// The first offset of the open transaction; -1 if there is none.
    pub txn_first_offset: i64,
}

pub const VERSION: i16 = 1;
/// The size of version and checksum. The checksum covers the bytes after it.
pub const PREFIX_BYTES: usize = 6;
/// The size of an encoded `StoredProducer`.
pub const ENTRY_BYTES: usize = 46;

/// Writes the snapshot at `offset`, replacing an existing one. Returns its path, because the file
/// is not synced yet. There is no snapshot at offset 0.
pub(crate) fn write_producers(
    disk: Disk,
    dir: &Path,
    offset: i64,
    producers: &[StoredProducer],
) -> Result<Option<PathBuf>, Fault> {
    if offset == 0 {
        return Ok(None);
    }
    let bytes = encode_snapshot(producers);
    write_bytes(disk, dir, offset, &bytes).map(Some)
}

/// Writes an encoded snapshot at `offset` and returns its path.
pub(crate) fn write_bytes(
    disk: Disk,
    dir: &Path,
    offset: i64,
    bytes: &[u8],
) -> Result<PathBuf, Fault> {
    let path = layout::segment_file_path(dir, offset, SegmentFile::Snapshot);

    // The file is not replaced atomically. A snapshot that a crash has torn fails its checksum, and
    // the state is then rebuilt from an older snapshot and the batches after it.
    let file = disk.open(&path, OpenMode::Write).with_path(&path)?;
    file.set_len(bytes.len() as u64).with_path(&path)?;
    file.write_all_at(bytes, 0).with_path(&path)?;
    Ok(path)
}

pub fn encode_snapshot(producers: &[StoredProducer]) -> Vec<u8> {
    let count = i32::try_from(producers.len()).unwrap_or(i32::MAX);
    let mut body = count.to_be_bytes().to_vec();
    for one in producers {
        body.extend(one.producer_id.to_be_bytes());
        body.extend(one.epoch.to_be_bytes());
        body.extend(one.last_sequence.to_be_bytes());
        body.extend(one.last_offset.to_be_bytes());
        body.extend(one.offset_delta.to_be_bytes());
        body.extend(one.timestamp.to_be_bytes());
        body.extend(one.coordinator_epoch.to_be_bytes());
        body.extend(one.txn_first_offset.to_be_bytes());
    }
    let mut out = Vec::with_capacity(PREFIX_BYTES + body.len());
    out.extend(VERSION.to_be_bytes());
    out.extend(checksum::crc32c(&body).to_be_bytes());
    out.extend(body);
    out
}

/// Decodes a snapshot. Returns `None` if it is damaged or has an unknown version.
pub(crate) fn decode_snapshot(bytes: &[u8]) -> Option<Vec<StoredProducer>> {
    let (version, rest) = bytes.split_first_chunk()?;
    let (crc, body) = rest.split_first_chunk()?;
    let intact = checksum::crc32c(body) == u32::from_be_bytes(*crc);
    if i16::from_be_bytes(*version) != VERSION || !intact {
        return None;
    }
    let (count, entries) = body.split_first_chunk()?;
    let (entries, left) = entries.as_chunks::<ENTRY_BYTES>();
    let count = usize::try_from(i32::from_be_bytes(*count)).ok()?;
    if entries.len() != count || !left.is_empty() {
        return None;
    }
    entries.iter().map(|entry| decode_entry(entry)).collect()
}

/// Decodes the entry of one producer; `None` if it is incomplete.
pub fn decode_entry(mut rest: &[u8]) -> Option<StoredProducer> {
    Some(StoredProducer {
        producer_id: i64::from_be_bytes(take(&mut rest)?),
        epoch: i16::from_be_bytes(take(&mut rest)?),
        last_sequence: i32::from_be_bytes(take(&mut rest)?),
        last_offset: i64::from_be_bytes(take(&mut rest)?),
        offset_delta: i32::from_be_bytes(take(&mut rest)?),
        timestamp: i64::from_be_bytes(take(&mut rest)?),
        coordinator_epoch: i32::from_be_bytes(take(&mut rest)?),
        txn_first_offset: i64::from_be_bytes(take(&mut rest)?),
    })
}

fn take<const N: usize>(input: &mut &[u8]) -> Option<[u8; N]> {
    let (head, rest) = input.split_first_chunk()?;
    *input = rest;
    Some(*head)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_without_producers_has_ten_bytes() {
        let bytes = encode_snapshot(&[]);
        assert_eq!(bytes.len(), 10);
        assert_eq!(decode_snapshot(&bytes), Some(vec![]));
    }

    #[test]
    fn a_snapshot_survives_a_round_trip_and_damage_is_detected() {
        let one = StoredProducer {
            producer_id: 7,
            epoch: 1,
            last_sequence: 9,
            last_offset: 100,
            offset_delta: 4,
            timestamp: 1234,
            coordinator_epoch: -1,
            txn_first_offset: 96,
        };
        let bytes = encode_snapshot(&[one, one]);
        assert_eq!(decode_snapshot(&bytes), Some(vec![one, one]));
        for at in 0..bytes.len() {
            let mut bad = bytes.clone();
            bad[at] ^= 0x40;
            assert_eq!(decode_snapshot(&bad), None, "{at}");
            assert_eq!(decode_snapshot(&bytes[..at]), None, "{at}");
        }
    }
}
