//! Finds proof that segments with equal offsets hold different records.
//!
//! Copies of a cluster use the same leader epochs, and brokers choose a segment by its epochs
//! alone. If the segments of two copies were adopted together, consumers would get a mixture of
//! records that no log has ever had.

use std::collections::BTreeSet;
use std::ops::Range;

use barnabas_base::Uuid;
use barnabas_protocol::records::batch::BatchHeader;
use barnabas_tiered_storage::fault::Fault;
use barnabas_tiered_storage::list::record::TopicIdPartitionEntry;
use barnabas_tiered_storage::list::state::RemoteSegment;
use barnabas_tiered_storage::objects::Objects;

pub(super) fn overlap(one: &Range<i64>, other: &Range<i64>) -> bool {
    one.start < other.end && other.start < one.end
}

/// Removes and returns the segments that may be of more than one history. `segments` must be sorted
/// by their start offsets.
///
/// These are the segments that contradict each other. If they reach `log_end`, all later ones are
/// removed too, because nothing shows which of the histories these continue.
pub(super) async fn extract_forked(
    objects: &Objects,
    partition: &TopicIdPartitionEntry,
    segments: &mut Vec<RemoteSegment>,
    log_end: i64,
) -> Result<Vec<RemoteSegment>, Fault> {
    let contradicted = find_contradicted(objects, partition, segments).await?;
    let mut has_forked = false;
    let is_forked = |segment: &mut RemoteSegment| {
        let is_contradicted = contradicted.contains(&segment.id);
        has_forked |= is_contradicted && segment.offsets.end >= log_end;
        is_contradicted || (has_forked && segment.offsets.end > log_end)
    };
    Ok(segments.extract_if(.., is_forked).collect())
}

/// The ids of the segments that [`contradict`] another one.
async fn find_contradicted(
    objects: &Objects,
    partition: &TopicIdPartitionEntry,
    segments: &[RemoteSegment],
) -> Result<BTreeSet<Uuid>, Fault> {
    let mut contradicted = BTreeSet::new();
    let mut overlapping: Vec<&RemoteSegment> = Vec::new();
    for segment in segments {
        overlapping.retain(|it| it.offsets.end > segment.offsets.start);
        for earlier in &overlapping {
            match contradict(objects, partition, earlier, segment).await {
                Ok(true) => contradicted.extend([earlier.id, segment.id]),
                Ok(false) => {}
                // A damaged object proves nothing, and must not prevent the adoption of the others.
                Err(fault) if fault.is_loss() => {}
                Err(fault) => return Err(fault),
            }
        }
        overlapping.push(segment);
    }
    Ok(contradicted)
}

/// Whether two segments have the same epoch but different batches at their last common offset.
///
/// Segments of one history overlap after a change of leaders, so an overlap alone proves nothing.
/// Neither do different records in different epochs, which an unclean election leaves behind.
async fn contradict(
    objects: &Objects,
    partition: &TopicIdPartitionEntry,
    one: &RemoteSegment,
    other: &RemoteSegment,
) -> Result<bool, Fault> {
    let last = one.offsets.end.min(other.offsets.end) - 1;
    if epoch_at(one, last) != epoch_at(other, last) {
        return Ok(false);
    }
    let of_one = objects.batch_at(partition, one, last).await?;
    let of_other = objects.batch_at(partition, other, last).await?;
    Ok(is_as_written(&of_one, last) && is_as_written(&of_other, last) && of_one != of_other)
}

/// Whether these bytes are a batch with this offset that compaction has not changed. A topic can
/// have been compacted before it was tiered, and each replica compacts at its own pace.
fn is_as_written(batch: &[u8], offset: i64) -> bool {
    BatchHeader::parse(batch).is_ok_and(|header| {
        let offsets = header.base_offset..header.next_offset();
        let has_all_records = i64::from(header.records_count) == offsets.end - offsets.start;
        offsets.contains(&offset) && has_all_records && header.delete_horizon_ms().is_none()
    })
}

fn epoch_at(segment: &RemoteSegment, offset: i64) -> Option<i32> {
    let mut epochs = segment.epochs.iter().rev();
    let (epoch, _) = epochs.find(|(_, start)| *start <= offset)?;
    Some(*epoch)
}

/// Whether these segments of a log cover all offsets of `segment`, but have no record as new as its
/// newest. That shows another history even if their objects are gone. Only for records without
/// timestamps can it be wrong, since their segments have the time of a file instead.
pub(super) fn is_newer_than(segment: &RemoteSegment, of_log: &[RemoteSegment]) -> bool {
    let overlaps = |it: &&RemoteSegment| overlap(&it.offsets, &segment.offsets);
    let mut covering = Vec::from_iter(of_log.iter().filter(overlaps));
    covering.sort_by_key(|it| it.offsets.start);
    let mut covered_end = segment.offsets.start;
    for other in covering {
        if other.offsets.start > covered_end || other.max_timestamp_ms >= segment.max_timestamp_ms {
            return false;
        }
        covered_end = covered_end.max(other.offsets.end);
    }
    covered_end >= segment.offsets.end
}

#[cfg(test)]
mod tests {
    use super::*;
    use barnabas_base::NodeId;
    use barnabas_protocol::records::build::BatchBuilder;

    fn segment(offsets: Range<i64>, max_timestamp_ms: i64) -> RemoteSegment {
        RemoteSegment {
            id: Uuid::ONE,
            epochs: vec![(0, offsets.start)],
            offsets,
            size: 1,
            max_timestamp_ms,
            has_aborted: false,
            broker: NodeId(1),
            started_ms: 0,
            origin: None,
        }
    }

    #[test]
    fn a_batch_that_compaction_may_have_changed_is_not_compared() {
        let mut builder = BatchBuilder::new(10);
        for _ in 0..3 {
            builder.append(0, None, None, &[]);
        }
        let written = BatchHeader::parse(&builder.build().unwrap()).unwrap();
        assert!(is_as_written(&written.to_bytes(), 12));
        assert!(!is_as_written(&written.to_bytes(), 9));
        assert!(!is_as_written(&[], 12));

        let mut thinned = written;
        thinned.records_count = 2;
        assert!(!is_as_written(&thinned.to_bytes(), 12));

        let mut with_horizon = written;
        with_horizon.set_delete_horizon_bit(true);
        assert!(!is_as_written(&with_horizon.to_bytes(), 12));
    }

    #[test]
    fn a_timestamp_proves_another_history_only_where_the_log_has_all_offsets() {
        let listed = [segment(10..20, 5), segment(0..10, 3), segment(30..40, 7)];
        assert!(is_newer_than(&segment(5..15, 6), &listed));
        assert!(!is_newer_than(&segment(5..15, 5), &listed));
        assert!(!is_newer_than(&segment(15..35, 9), &listed));
        assert!(!is_newer_than(&segment(35..45, 9), &listed));
    }
}
