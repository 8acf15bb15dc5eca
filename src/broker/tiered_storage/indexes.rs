//! The object `.indexes` of a segment: its chunks, its aborted transactions, and the history that a
//! replica needs to continue behind it.
//!
//! It is one message in Kafka's flexible encoding, followed by the CRC-32C of that message.

use std::ops::Range;

use bytes::Bytes;

use crate::store::Tag;
use barnabas_base::Uuid;
use barnabas_log::closed_segment::{Chunk, ClosedSegment};
use barnabas_log::index::txn_index::AbortedTxn;
use barnabas_log::remote_part::{self, History};
use barnabas_protocol::codec::{self, Field, message};
use barnabas_protocol::records::checksum::crc32c;

/// The size of the pieces in which a segment is downloaded and cached. Smaller ones would need more
/// requests, each of which is billed; larger ones would delay the first record.
pub(crate) const CHUNK_BYTES: usize = 4 << 20;

message! {
    pub(crate) struct StoredChunk {
        end_offset: i64,
        end_position: i64,
        max_timestamp_ms: i64,
        checksum: i32,
    }

    pub(crate) struct StoredTransaction {
        producer_id: i64,
        first_offset: i64,
        last_offset: i64,
        last_stable_offset: i64,
    }

    pub(crate) struct StoredEpoch {
        epoch: i32,
        start_offset: i64,
    }

    pub(crate) struct StoredIndexes {
        segment_id: Uuid,
        log_start_offset: i64,
        end_offset: i64,
        chunks: Vec<StoredChunk>,
        aborted: Vec<StoredTransaction>,
        epochs: Vec<StoredEpoch>,
        producer_snapshot: Bytes,
    } tagged {
        0 log_tag: Option<String>,
    }
}

/// What a reader of records needs.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Indexes {
    pub(crate) chunks: Vec<Chunk>,
    pub(crate) aborted: Vec<AbortedTxn>,
    /// The tag that the object `.log` got at its upload.
    pub(crate) log_tag: Tag,
}

/// Where some consecutive batches are in their segment.
#[derive(Clone, Debug)]
pub(crate) struct Extent {
    pub(crate) offsets: Range<i64>,
    pub(crate) bytes: Range<u64>,
}

impl Indexes {
    /// The number of the chunk with the first records from `offset` on.
    pub(crate) fn chunk_at(&self, offset: i64) -> Option<usize> {
        let at = self.chunks.partition_point(|it| it.end_offset <= offset);
        (at < self.chunks.len()).then_some(at)
    }

    /// The offsets and the bytes of a chunk in a segment that begins at `base_offset`.
    pub(crate) fn bounds(&self, at: usize, base_offset: i64) -> Extent {
        let before = at.checked_sub(1).map(|it| self.chunks[it]);
        let (offset, position) =
            before.map_or((base_offset, 0), |it| (it.end_offset, it.end_position));
        Extent {
            offsets: offset..self.chunks[at].end_offset,
            bytes: position..self.chunks[at].end_position,
        }
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        size_of_val(&self.chunks[..]) + size_of_val(&self.aborted[..])
    }
}

pub(crate) fn encode(segment_id: Uuid, segment: &ClosedSegment, log_tag: Tag) -> Vec<u8> {
    let chunk = |it: &Chunk| StoredChunk {
        end_offset: it.end_offset,
        end_position: it.end_position.cast_signed(),
        max_timestamp_ms: it.max_timestamp_ms,
        checksum: it.checksum.cast_signed(),
    };
    let transaction = |it: &AbortedTxn| StoredTransaction {
        producer_id: it.producer_id,
        first_offset: it.first_offset,
        last_offset: it.last_offset,
        last_stable_offset: it.last_stable_offset,
    };
    let epoch = |&(epoch, start_offset): &(i32, i64)| StoredEpoch {
        epoch,
        start_offset,
    };
    seal(&StoredIndexes {
        segment_id,
        log_start_offset: segment.history.log_start,
        end_offset: segment.offsets.end,
        chunks: segment.chunks.iter().map(chunk).collect(),
        aborted: segment.aborted.iter().map(transaction).collect(),
        epochs: segment.history.epochs.iter().map(epoch).collect(),
        producer_snapshot: segment.history.producers.clone().into(),
        log_tag,
    })
}

/// Decodes the indexes of a segment with this id, these offsets and this size.
pub(crate) fn decode(
    bytes: &[u8],
    id: Uuid,
    offsets: &Range<i64>,
    size: u64,
) -> Result<(Indexes, History), &'static str> {
    let stored: StoredIndexes = open_checked(bytes).ok_or("its checksum is wrong")?;
    if stored.segment_id != id || stored.end_offset != offsets.end {
        return Err("it belongs to another segment");
    }
    let chunks = stored.chunks.iter().map(|it| Chunk {
        end_offset: it.end_offset,
        end_position: it.end_position.cast_unsigned(),
        max_timestamp_ms: it.max_timestamp_ms,
        checksum: it.checksum.cast_unsigned(),
    });
    let chunks: Vec<_> = chunks.collect();
    let mut end_offset = offsets.start;
    let mut end_position = 0;
    for chunk in &chunks {
        if chunk.end_offset <= end_offset || chunk.end_position <= end_position {
            return Err("its chunks are out of order");
        }
        end_offset = chunk.end_offset;
        end_position = chunk.end_position;
    }
    if end_offset > offsets.end || end_position != size {
        return Err("its chunks do not add up to the segment");
    }
    if !remote_part::is_valid_snapshot(&stored.producer_snapshot) {
        return Err("its snapshot of producers is invalid");
    }
    let aborted = stored.aborted.iter().map(|it| AbortedTxn {
        producer_id: it.producer_id,
        first_offset: it.first_offset,
        last_offset: it.last_offset,
        last_stable_offset: it.last_stable_offset,
    });
    let history = History {
        log_start: stored.log_start_offset,
        end_offset: offsets.end,
        epochs: stored
            .epochs
            .iter()
            .map(|it| (it.epoch, it.start_offset))
            .collect(),
        producers: stored.producer_snapshot.into(),
    };
    let indexes = Indexes {
        chunks,
        aborted: aborted.collect(),
        log_tag: stored.log_tag,
    };
    Ok((indexes, history))
}

/// Encodes a message and appends its checksum.
pub(crate) fn seal(message: &impl Field) -> Vec<u8> {
    let mut bytes = Vec::new();
    codec::encode(message, 0, true, &mut bytes);
    bytes.extend(crc32c(&bytes).to_be_bytes());
    bytes
}

pub(crate) fn open_checked<T: Field>(bytes: &[u8]) -> Option<T> {
    let (message, checksum) = bytes.split_last_chunk()?;
    (crc32c(message) == u32::from_be_bytes(*checksum))
        .then(|| codec::decode(message, 0, true).ok())?
}

#[cfg(test)]
mod tests {
    use super::*;
    use barnabas_os::random::TestRng;

    /// The object has a valid checksum, so only the checks of its content protect a reader.
    #[test]
    fn indexes_that_are_accepted_have_chunks_inside_their_segment() {
        let no_producers = [&[0, 1][..], &crc32c(&[0; 4]).to_be_bytes(), &[0; 4]].concat();
        let mut accepted = 0;
        for seed in 0..5000 {
            let mut rng = TestRng(seed);
            let mut number = || [i64::MIN, -1, 0, 3, 4, 5, i64::MAX][rng.next_below(7)];
            let chunk = |_| StoredChunk {
                end_offset: number(),
                end_position: number(),
                ..StoredChunk::default()
            };
            let stored = seal(&StoredIndexes {
                end_offset: 5,
                chunks: (0..seed % 3).map(chunk).collect(),
                producer_snapshot: no_producers.clone().into(),
                ..StoredIndexes::default()
            });
            assert!(decode(&stored, Uuid::ONE, &(1..5), 4).is_err());
            assert!(decode(&stored[1..], Uuid::ZERO, &(1..5), 4).is_err());
            let Ok((indexes, _)) = decode(&stored, Uuid::ZERO, &(1..5), 4) else {
                continue;
            };
            accepted += 1;
            for Extent { offsets, bytes } in
                (0..indexes.chunks.len()).map(|at| indexes.bounds(at, 1))
            {
                assert!(1 <= offsets.start && offsets.start < offsets.end && offsets.end <= 5);
                assert!(bytes.start < bytes.end && bytes.end <= 4);
            }
        }
        assert!(accepted > 50, "{accepted}");
    }
}
