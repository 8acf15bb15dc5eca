//! Reads a bounded sample of the batches that were written between two samples, for the size of
//! records, their compression, and the share of transaction markers.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};

use super::gaps::{Gaps, Subject};
use super::link::{Client, Query};
use super::sample::Sample;
use crate::Partition;
use crate::records::FetchLimits;
use barnabas_client::{ClientError, Target};
use barnabas_protocol::error::ErrorCode;
use barnabas_protocol::records::batch::{Batch, Batches};
use barnabas_protocol::records::record::Records;

/// The most partitions that are read of one topic, and from one broker.
const PARTITIONS_OF_TOPIC_MAX: usize = 8;
const PARTITIONS_OF_BROKER_MAX: usize = 1000;
/// The most Fetch requests to one broker for one sample.
const FETCHES_MAX: usize = 4;
const FETCH_LIMITS: FetchLimits = FetchLimits {
    response_bytes: 8 << 20,
    partition_bytes: 1 << 20,
    wait_ms: 0,
};

/// The limit for one decompressed batch, and that after which no further batch of a partition is
/// decompressed.
const BATCH_RAW_BYTES_MAX: u64 = 64 << 20;
const PARTITION_RAW_BYTES_MAX: f64 = 8e6;

/// Sums over batches. For a topic, each partition is scaled to all that was written to it.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct BatchSample {
    /// The records and the transaction markers.
    pub offsets: f64,
    pub records: f64,
    /// The bytes of keys, values and headers before compression.
    pub raw_bytes: f64,
    /// The bytes in the log, including the headers of batches and the markers.
    pub stored_bytes: f64,
}

/// The records that were written to a partition between two samples. `from` is the first of their
/// offsets that still exists.
struct Range {
    topic: String,
    index: i32,
    from: i64,
    records: i64,
}

impl Range {
    fn start(&self) -> (Partition, i64) {
        ((self.topic.clone(), self.index), self.from)
    }
}

/// The partitions to read from one broker, the most important first.
#[derive(Default)]
pub(super) struct BatchesQuery(Vec<Range>);

/// The topic of each partition that was read, with its sums or its error code.
pub(super) struct BatchesRead(Vec<(String, Result<BatchSample, ErrorCode>)>);

impl BatchesQuery {
    /// The query for each leader. The busiest partition of each topic comes before all others.
    pub(super) fn by_leader(
        earlier: &Sample,
        later: &Sample,
        is_selected: impl Fn(&str) -> bool,
    ) -> HashMap<i32, Self> {
        let mut ranked = Vec::new();
        for (name, topic) in later.topics.iter().filter(|(name, _)| is_selected(name)) {
            let old = earlier.topics.get(name).filter(|old| old.id == topic.id);
            let ranges = topic.partitions.iter().filter_map(|(index, partition)| {
                let from = old?.partitions.get(index)?.offsets?;
                let to = partition.offsets?;
                let range = Range {
                    topic: name.clone(),
                    index: *index,
                    from: from.end.max(to.start),
                    records: to.end - from.end,
                };
                (range.from < to.end).then_some((partition.leader?, range))
            });
            let mut ranges: Vec<(i32, Range)> = ranges.collect();
            ranges.sort_by_key(|(_, range)| Reverse(range.records));
            ranked.extend(ranges.into_iter().take(PARTITIONS_OF_TOPIC_MAX).enumerate());
        }
        ranked.sort_by_key(|(rank, (_, range))| (*rank, Reverse(range.records)));
        let mut queries: HashMap<i32, Self> = HashMap::new();
        for (_, (leader, range)) in ranked {
            let query = queries.entry(leader).or_default();
            if query.0.len() < PARTITIONS_OF_BROKER_MAX {
                query.0.push(range);
            }
        }
        queries
    }
}

impl Query for BatchesQuery {
    type Answer = BatchesRead;

    async fn ask(&self, client: &mut Client) -> Result<BatchesRead, ClientError> {
        let mut unread: Vec<&Range> = self.0.iter().collect();
        let mut read = Vec::new();
        // A response that reaches its size limit has nothing for the remaining partitions, so these
        // are requested again.
        for _ in 0..FETCHES_MAX {
            if unread.is_empty() {
                break;
            }
            let offsets = Vec::from_iter(unread.iter().copied().map(Range::start));
            let fetched = client.fetch_at(Target::Any, &offsets, FETCH_LIMITS).await?;
            unread.retain(|range| {
                let result = match fetched.get(&range.start().0) {
                    Some(Ok(bytes)) if Batches::new(bytes).next().is_some() => {
                        Ok(sum_batches(bytes, range.records))
                    }
                    Some(Err(refusal)) => Err(refusal.code),
                    Some(Ok(_)) | None => return true,
                };
                read.push((range.topic.clone(), result));
                false
            });
        }
        Ok(BatchesRead(read))
    }
}

impl BatchesRead {
    pub(super) fn add_to(self, topics: &mut BTreeMap<String, BatchSample>, gaps: &mut Gaps) {
        for (topic, result) in self.0 {
            match result {
                Ok(sums) => topics.entry(topic).or_default().add(sums, 1.0),
                Err(code) => gaps.add_error(Subject::Batches, code, &topic),
            }
        }
    }
}

impl BatchSample {
    fn add(&mut self, other: Self, weight: f64) {
        self.offsets += other.offsets * weight;
        self.records += other.records * weight;
        self.raw_bytes += other.raw_bytes * weight;
        self.stored_bytes += other.stored_bytes * weight;
    }
}

/// Sums the batches up to the first that cannot be read, and scales the sums up to `offsets`, the
/// number of offsets that were written to the partition.
fn sum_batches(bytes: &[u8], offsets: i64) -> BatchSample {
    let mut sums = BatchSample::default();
    for batch in Batches::new(bytes).map_while(|batch| measure(&batch.ok()?)) {
        sums.add(batch, 1.0);
        if sums.raw_bytes >= PARTITION_RAW_BYTES_MAX {
            break;
        }
    }
    let mut scaled = BatchSample::default();
    scaled.add(sums, offsets as f64 / sums.offsets.max(1.0));
    scaled
}

/// The sums of one batch; `None` if its records cannot be read.
fn measure(batch: &Batch<'_>) -> Option<BatchSample> {
    let mut sums = BatchSample {
        stored_bytes: batch.bytes().len() as f64,
        ..BatchSample::default()
    };
    if batch.header.is_control() {
        sums.offsets = 1.0;
        return Some(sums);
    }
    let length = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
    let records = Records::decompress(batch, BATCH_RAW_BYTES_MAX).ok()?;
    for record in records.iter() {
        let record = record.ok()?;
        let headers = record
            .headers()
            .map(|(key, value)| key.len() + length(value));
        sums.raw_bytes +=
            (length(record.key) + length(record.value) + headers.sum::<usize>()) as f64;
        sums.records += 1.0;
    }
    sums.offsets = sums.records;
    Some(sums)
}

#[cfg(test)]
mod tests {
    use super::super::testkit::Story;
    use super::*;
    use barnabas_protocol::records::build::BatchBuilder;
    use barnabas_protocol::records::compress::Codec;

    fn batch(mut builder: BatchBuilder, records: usize) -> Vec<u8> {
        for _ in 0..records {
            builder.append(0, Some(&[0; 10]), Some(&[0; 990]), &[]);
        }
        builder.build().unwrap()
    }

    #[test]
    fn markers_are_stored_but_are_no_records_and_a_cut_batch_is_ignored() {
        let data = batch(BatchBuilder::new(0).compression(Codec::Gzip.into()), 4);
        let marker = batch(BatchBuilder::new(4).control(), 1);
        let bytes = [&data[..], &marker, &data[..70]].concat();
        let expected = BatchSample {
            offsets: 50.0,
            records: 40.0,
            raw_bytes: 40_000.0,
            stored_bytes: 10.0 * (data.len() + marker.len()) as f64,
        };
        assert_eq!(sum_batches(&bytes, 50), expected);
        assert_eq!(sum_batches(&[0xff; 100], 50), BatchSample::default());
    }

    #[test]
    fn the_sample_is_bounded_and_begins_with_the_busiest_partition_of_each_topic() {
        let mut story = Story::new();
        let earlier = story
            .create("busy", 31)
            .create("slow", 1)
            .create("idle", 1)
            .sample();
        for index in 0..31 {
            story.write("busy", index, 100 + i64::from(index), 1);
        }
        let later = story.write("slow", 0, 1, 1).sample();
        let queries = BatchesQuery::by_leader(&earlier, &later, |_| true);
        let ranges = queries[&1].0.iter().map(|it| (it.topic.as_str(), it.index));
        let expected = [("busy", 30), ("slow", 0), ("busy", 27), ("busy", 24)];
        assert_eq!(Vec::from_iter(ranges), expected);
    }
}
