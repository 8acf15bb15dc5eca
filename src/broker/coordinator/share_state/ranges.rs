//! Merges ranges of offsets with their states (`PersisterStateBatchCombiner`). The result does not
//! depend on the order of the ranges, so a write may be repeated or overtaken.

use std::collections::BinaryHeap;

use super::requests::StateBatch;

/// Returns ascending, disjoint ranges from `start_offset` on. Where ranges overlap, the higher
/// delivery count wins, and then the higher state. Equal neighbours are joined.
pub(super) fn merge(mut ranges: Vec<StateBatch>, start_offset: i64) -> Vec<StateBatch> {
    ranges.retain_mut(|range| {
        range.first_offset = range.first_offset.max(start_offset);
        range.first_offset <= range.last_offset
    });
    // The input is usually two sorted lists, which the stable sort merges in linear time.
    ranges.sort_by_key(|range| range.first_offset);
    if ranges.is_sorted_by(|range, next| range.last_offset < next.first_offset) {
        ranges.dedup_by(|next, range| join(range, next));
        return ranges;
    }
    let mut merged = resolve_overlaps(&ranges);
    merged.dedup_by(|next, range| join(range, next));
    debug_assert!(
        merged.is_sorted_by(|range, next| range.last_offset < next.first_offset),
        "an offset must have one state"
    );
    merged
}

/// Sweeps over ranges that are sorted by their first offset, and keeps the winner of each offset.
fn resolve_overlaps(ranges: &[StateBatch]) -> Vec<StateBatch> {
    let mut disjoint = Vec::with_capacity(ranges.len());
    let mut waiting = ranges.iter().peekable();
    // The top of this heap is the winner among the ranges that have begun. A range that has ended
    // is removed only when it reaches the top.
    let mut begun = BinaryHeap::new();
    let mut offset = i64::MIN;
    loop {
        while let Some(range) = waiting.next_if(|range| range.first_offset <= offset) {
            begun.push((
                range.delivery_count,
                range.delivery_state,
                range.last_offset,
            ));
        }
        while begun.peek().is_some_and(|(_, _, last)| *last < offset) {
            begun.pop();
        }
        let next_start = waiting.peek().map(|range| range.first_offset);
        let after = match begun.peek() {
            None => next_start,
            Some(&(delivery_count, delivery_state, last)) => {
                let last_offset = next_start.map_or(last, |start| last.min(start - 1));
                disjoint.push(StateBatch {
                    first_offset: offset,
                    last_offset,
                    delivery_state,
                    delivery_count,
                });
                last_offset.checked_add(1)
            }
        };
        match after {
            Some(after) => offset = after,
            None => return disjoint,
        }
    }
}

/// Extends a range by the next one, if that continues it.
fn join(range: &mut StateBatch, next: &StateBatch) -> bool {
    let continues = range.last_offset + 1 == next.first_offset
        && (range.delivery_count, range.delivery_state)
            == (next.delivery_count, next.delivery_state);
    if continues {
        range.last_offset = next.last_offset;
    }
    continues
}

#[cfg(test)]
pub(super) mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use barnabas_os::random::TestRng;

    pub(in super::super) fn range(first: i64, last: i64, state: i8, count: i16) -> StateBatch {
        StateBatch {
            first_offset: first,
            last_offset: last,
            delivery_state: state,
            delivery_count: count,
        }
    }

    /// The winner of each offset, found one offset at a time.
    fn by_offset(ranges: &[StateBatch], start_offset: i64) -> BTreeMap<i64, (i16, i8)> {
        let mut winners = BTreeMap::new();
        for range in ranges {
            let value = (range.delivery_count, range.delivery_state);
            for offset in range.first_offset.max(start_offset)..=range.last_offset {
                let winner = winners.entry(offset).or_insert(value);
                *winner = value.max(*winner);
            }
        }
        winners
    }

    #[test]
    fn every_offset_gets_its_highest_count_and_state_in_any_order() {
        for seed in 0..3000 {
            let mut random = TestRng(seed);
            let mut below = |bound| i8::try_from(random.next_below(bound)).unwrap();
            let start = i64::from(below(12)) - 1;
            let count = below(9);
            let ranges = (0..count).map(|_| {
                let first = i64::from(below(40));
                let last = first + i64::from(below(12)) - 1;
                range(first, last, below(3) * 2, below(3).into())
            });
            let ranges: Vec<_> = ranges.collect();
            let merged = merge(ranges.clone(), start);
            assert_eq!(by_offset(&merged, -1), by_offset(&ranges, start), "{seed}");
            for pair in merged.windows(2) {
                assert!(pair[0].last_offset < pair[1].first_offset, "{seed}");
                assert!(!join(&mut { pair[0] }, &pair[1]), "{seed}");
            }
            let one_by_one = ranges.iter().rev().fold(Vec::new(), |so_far, range| {
                merge([so_far, vec![*range]].concat(), start)
            });
            assert_eq!(one_by_one, merged, "{seed}");
        }
    }

    #[test]
    fn ranges_may_reach_the_limits_of_an_offset() {
        let min = i64::MIN;
        let max = i64::MAX;
        let ranges = vec![
            range(max, max, 2, 1),
            range(min, max, 0, 1),
            range(max, min, 4, 9),
        ];
        let expected = [range(min, max - 1, 0, 1), range(max, max, 2, 1)];
        assert_eq!(merge(ranges, min), expected);
    }
}
