//! Finds the newest records of partitions.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use crate::Cluster;
use crate::consumer::consumer::{Consumer, ConsumerOptions, OffsetReset};
use crate::consumer::error::ConsumerError;
use crate::consumer::records::{PartitionKey, ReceivedRecord};
use barnabas_os::clock;

/// Returns the last `count` records of all these partitions together, the oldest first. The timestamps
/// decide between partitions, and each partition keeps its order.
pub async fn last_records(
    cluster: &mut Cluster,
    options: ConsumerOptions,
    partitions: Vec<PartitionKey>,
    count: usize,
) -> Result<Vec<ReceivedRecord>, ConsumerError> {
    let mut consumer = Consumer::new(ConsumerOptions {
        offset_reset: OffsetReset::Earliest,
        stops_at_end: true,
        ..options
    });
    partitions
        .into_iter()
        .for_each(|key| consumer.assign(key, None));
    let mut unread = loop {
        match consumer.ranges() {
            Some(ranges) => break ranges,
            None => consumer.look_up_or_wait(cluster).await?,
        }
    };
    let mut found: BTreeMap<PartitionKey, VecDeque<ReceivedRecord>> = BTreeMap::new();
    let mut window = i64::try_from(count).unwrap_or(i64::MAX);
    // Markers, aborted transactions and compaction leave offsets without a record, so the last
    // `count` offsets may hold too few. Each round therefore reads the `window` offsets before
    // those of the previous round, and the window grows fourfold.
    while count > 0 && !unread.is_empty() {
        for (key, range) in &mut unread {
            let from = range.end.saturating_sub(window).max(range.start);
            consumer.set_range(key, from, range.end);
            range.end = from;
        }
        for (key, mut older) in read_to_end(&mut consumer, cluster, count).await? {
            let records = found.entry(key).or_default();
            older.append(records);
            *records = older;
        }
        unread.retain(|(key, range)| {
            !range.is_empty() && found.get(key).map_or(0, VecDeque::len) < count
        });
        window = window.saturating_mul(4);
    }
    Ok(merge_newest(found.into_values().collect(), count))
}

/// Reads each partition to the end of its range, and returns its last `count` records.
async fn read_to_end(
    consumer: &mut Consumer,
    cluster: &mut Cluster,
    count: usize,
) -> Result<BTreeMap<PartitionKey, VecDeque<ReceivedRecord>>, ConsumerError> {
    let mut read: BTreeMap<_, VecDeque<_>> = BTreeMap::new();
    while !consumer.is_at_end() {
        let Some(first) = consumer.records().first() else {
            consumer
                .fetch(cluster, clock::now() + Duration::from_secs(1))
                .await?;
            continue;
        };
        let records = read
            .entry((first.topic.clone(), first.partition))
            .or_default();
        records.extend(consumer.records().iter().cloned());
        records.drain(..records.len().saturating_sub(count));
        consumer.advance(consumer.records().len());
    }
    Ok(read)
}

/// Takes the `count` newest records from the ends of the partitions, and returns them oldest first.
fn merge_newest(
    mut partitions: Vec<VecDeque<ReceivedRecord>>,
    count: usize,
) -> Vec<ReceivedRecord> {
    let take_newest = || {
        let newest = partitions
            .iter_mut()
            .max_by_key(|it| it.back().map(|it| it.timestamp));
        newest?.pop_back()
    };
    let mut merged: Vec<_> = std::iter::from_fn(take_newest).take(count).collect();
    merged.reverse();
    merged
}
