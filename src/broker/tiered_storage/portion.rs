//! The part of a chunk that one reader gets while the cache has no room for a whole chunk for each.
//!
//! The checksum of a chunk cannot verify a part of it. The checksum of each batch does, together
//! with a comparison of the fields that it omits: the base offset and the leader epoch. That is
//! impossible for old formats and for the gaps of a formerly compacted log, whose chunks therefore
//! stay whole.

use std::ops::Range;

use bytes::Bytes;

use crate::list::state::RemoteSegment;
use barnabas_protocol::records::any_batch::{AnyBatch, AnyBatches};

/// The base offset and the length, with which a batch begins.
pub(crate) const PREFIX_BYTES: usize = 12;

/// Consecutive batches of one chunk, or all of them.
pub(crate) struct Portion {
    pub(crate) offsets: Range<i64>,
    /// Where they begin in the segment.
    pub(crate) position: u64,
    pub(crate) batches: Bytes,
}

impl Portion {
    /// Keeps the batches up to the one that reaches `share` bytes, if they can be verified.
    pub(crate) fn verify(self, share: usize, segment: &RemoteSegment) -> Option<Self> {
        let mut offsets = self.offsets.start..self.offsets.start;
        let mut len = 0;
        for batch in AnyBatches::new(&self.batches) {
            let batch = batch.ok()?;
            let header = batch.header(offsets.end);
            let (epoch, _) = segment
                .epochs
                .iter()
                .rfind(|&&(_, start)| start <= offsets.end)?;
            let is_intact = matches!(batch, AnyBatch::Current(_))
                && header.base_offset == offsets.end
                && header.partition_leader_epoch == *epoch
                && batch.check_crc().is_ok();
            if !is_intact {
                return None;
            }
            offsets.end = header.next_offset();
            len += batch.bytes().len();
            if len >= share {
                break;
            }
        }
        (!offsets.is_empty() && offsets.end <= self.offsets.end).then(|| Self {
            offsets,
            position: self.position,
            batches: self.batches.slice(..len),
        })
    }

    pub(crate) fn end_position(&self) -> u64 {
        self.position + self.batches.len() as u64
    }
}

/// The end of the last batch whose prefix is in these unverified bytes.
pub(crate) fn end_of_last_batch(bytes: &[u8]) -> u64 {
    let mut end = 0;
    while let Some(&[.., a, b, c, d]) = bytes.get(end..end + PREFIX_BYTES) {
        end += PREFIX_BYTES + u32::from_be_bytes([a, b, c, d]) as usize;
    }
    end as u64
}
