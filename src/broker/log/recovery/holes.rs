//! Decides whether offsets that are missing between two segments are a hole that a power loss has
//! left.
//!
//! A log ends at its first hole, because the records behind it may depend on lost ones: without an
//! abort marker, the next commit marker of that producer would commit the aborted records. And a
//! follower never fetches what is missing before its log end, so replicas would differ for good.
//!
//! Compaction leaves gaps too, and ending a log at one of those would discard acknowledged records
//! after a mere `kill -9`. So a gap is a hole only if the files prove that it once had records.

use std::ops::Range;
use std::sync::Arc;

use super::options::LogOpenOptions;
use crate::contiguous::ContiguousRange;
use crate::fault::Fault;
use crate::segment::Segment;
use barnabas_base::TopicPartition;
use barnabas_base::logging::warn;

const LOGGER: &str = "barnabas::log::recovery";

/// What the files of a log show about its gaps, before a recovery changes them.
pub(super) struct HoleDetector {
    partition: TopicPartition,
    is_compacted: bool,
    /// The offset below which all batches are durable.
    durable: i64,
    /// Gaps that end at or below this offset are no holes. The records there were synced or
    /// deleted.
    intact_until: i64,
    contiguous: Option<ContiguousRange>,
    /// The offsets in the last entries of the indexes of all closed segments that are recovered.
    last_indexed: Vec<i64>,
}

impl HoleDetector {
    /// Reads the indexes of the `unflushed` segments, which the recovery is about to rebuild.
    pub(super) fn new(
        options: &LogOpenOptions,
        durable: i64,
        contiguous: Option<ContiguousRange>,
        unflushed: &[Arc<Segment>],
    ) -> Result<Self, Fault> {
        let mut last_indexed = Vec::new();
        for [segment, next] in unflushed.array_windows() {
            let by_offset = segment.offset_index.last()?.offset;
            let by_time = segment.time_index.last()?.offset;
            // An empty index returns the base offset, and a damaged one may return anything.
            let inside = segment.base_offset + 1..next.base_offset;
            let offsets = [by_offset, by_time].into_iter();
            last_indexed.extend(offsets.filter(|it| inside.contains(it)));
        }
        Ok(Self {
            partition: options.partition.clone(),
            is_compacted: options.config.compact,
            durable,
            // A compaction syncs its segments, and records below the log start are deleted.
            intact_until: durable
                .max(options.cleaned_offset)
                .max(options.log_start_offset),
            contiguous,
            last_indexed,
        })
    }

    /// Whether the log must end at `gap`, which reaches from the last batch of a segment to the
    /// first of the `later` segments.
    pub(super) fn is_hole(&self, gap: Range<i64>, later: &[Arc<Segment>]) -> Result<bool, Fault> {
        if gap.is_empty() {
            return Ok(false);
        }
        if gap.start >= self.durable && !has_any_batch(later)? {
            // Only empty segments follow the gap. Compaction always keeps the last batch of a log,
            // so a power loss has taken it. If the empty segments stayed, the log end offset would
            // cover the lost batches, and replicas that still have them would never be found to
            // differ.
            return Ok(true);
        }
        if gap.end <= self.intact_until {
            return Ok(false);
        }
        // The log has recorded that it left no gap here. That also reveals a missing segment.
        let was_contiguous = self
            .contiguous
            .is_some_and(|it| it.has_no_gap_before(gap.end));
        // This is the only proof in a log of Apache Kafka or of an earlier release. An index entry
        // is written after its batch, removed before it, and replaced together with a compacted
        // segment. So without a loss of writes, no entry names an offset behind the last batch of
        // its segment.
        let was_indexed = self.last_indexed.iter().any(|it| gap.contains(it));
        let is_proven = was_contiguous || was_indexed;
        if !is_proven && !self.is_compacted {
            warn!(partition = %self.partition, from = gap.start, to = gap.end, "the log lacks these offsets and is kept whole, because its topic may once have been compacted");
        }
        Ok(is_proven)
    }
}

/// Whether one of these segments begins with a batch.
fn has_any_batch(segments: &[Arc<Segment>]) -> Result<bool, Fault> {
    for segment in segments {
        match segment.first_batch() {
            Ok(Some(_)) => return Ok(true),
            Err(fault) if !fault.is_corruption() => return Err(fault),
            Ok(None) | Err(_) => {}
        }
    }
    Ok(false)
}
