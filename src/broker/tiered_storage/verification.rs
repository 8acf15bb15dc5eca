//! Checks the objects of a copy before a replica gives up its own records for them.
//!
//! A bucket guards the content of an object, and changes its tag at each write. The records are
//! read back only without that guarantee: from a directory, or after the objects were rewritten or
//! moved.

use crate::fault::Fault;
use crate::list::record::TopicIdPartitionEntry;
use crate::list::state::RemoteSegment;
use crate::objects::{self, LOG, damaged};
use crate::storage::TieredStorage;
use barnabas_log::closed_segment::Chunk;
use barnabas_protocol::records::checksum::crc32c_append;

impl TieredStorage {
    pub(crate) async fn verify_copy(
        &self,
        partition: &TopicIdPartitionEntry,
        segment: &RemoteSegment,
    ) -> Result<(), Fault> {
        let key = objects::key(partition, segment, LOG);
        let ((size, tag), (indexes, _)) = tokio::try_join!(
            self.objects.head(&key),
            self.objects.indexes(partition, segment)
        )?;
        if size != segment.size {
            return Err(damaged(&key, "its size is not that of the segment"));
        }
        if tag.is_some() && tag == indexes.log_tag {
            return Ok(());
        }
        for (number, chunk) in indexes.chunks.iter().enumerate() {
            let _buffer = self.transfer_buffer().await;
            let range = indexes.bounds(number, segment.offsets.start).bytes;
            let bytes = self.objects.get_exactly(&key, range).await?;
            if objects::checksum_of(bytes).await? != chunk.checksum {
                return Err(damaged(&key, "the checksum of a chunk is wrong"));
            }
        }
        Ok(())
    }
}

/// Compares the parts of an upload with the checksums from the first read of the segment. The tag
/// of an object proves only that the store has what it was sent.
pub(crate) struct PartCheck<'a> {
    /// The chunks whose ends have not been reached yet.
    unfinished: &'a [Chunk],
    position: u64,
    /// The checksum of the bytes of the first unfinished chunk so far.
    checksum: u32,
}

impl<'a> PartCheck<'a> {
    pub(crate) fn new(chunks: &'a [Chunk]) -> Self {
        Self {
            unfinished: chunks,
            position: 0,
            checksum: 0,
        }
    }

    /// Returns whether each chunk that ends in this next part is intact.
    pub(crate) fn add(&mut self, mut part: &[u8]) -> bool {
        while let Some(chunk) = self.unfinished.first() {
            let left = usize::try_from(chunk.end_position - self.position).unwrap_or(usize::MAX);
            let (own, rest) = part.split_at(left.min(part.len()));
            part = rest;
            self.checksum = crc32c_append(self.checksum, own);
            self.position += own.len() as u64;
            if own.len() < left {
                break;
            }
            if std::mem::take(&mut self.checksum) != chunk.checksum {
                return false;
            }
            self.unfinished = &self.unfinished[1..];
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use barnabas_protocol::records::checksum::crc32c;

    #[test]
    fn a_changed_byte_is_found_in_parts_of_any_size() {
        let bytes = b"first chunk, second";
        let chunks = [0..12, 12..19].map(|it| Chunk {
            end_offset: 0,
            end_position: it.end as u64,
            max_timestamp_ms: 0,
            checksum: crc32c(&bytes[it]),
        });
        for size in 1..=bytes.len() {
            let is_accepted = |bytes: &[u8]| {
                let mut check = PartCheck::new(&chunks);
                bytes.chunks(size).all(|part| check.add(part))
            };
            assert!(is_accepted(bytes));
            assert!(!is_accepted(b"First chunk, second"));
            assert!(!is_accepted(b"first chunk, seconD"));
        }
    }
}
