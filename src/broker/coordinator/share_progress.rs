//! How far share groups have come in their partitions. The share coordinators have the start
//! offsets and the numbers of finished records above them, and the leaders have the high
//! watermarks.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::group::modern::assignment::Assignment;
use super::lag::LagLookup;
use super::share_state::requests::{NO_COUNT, NO_START_OFFSET};
use super::share_state::{Persister, SharePartitionKey, StateSummary};
use barnabas_base::TopicPartition;
use barnabas_metadata::image::MetadataImage;
use barnabas_protocol::error::Refusal;

/// The progress of a share group in one partition.
#[derive(Clone, Debug)]
pub struct Progress {
    pub key: SharePartitionKey,
    pub partition: TopicPartition,
    pub summary: Result<StateSummary, Refusal>,
    /// The number of offsets that are not finished; set by [`add_lags`] where it is known.
    pub lag: Option<i64>,
}

impl Progress {
    /// The offset below which all records are finished, once the group has one.
    pub fn start_offset(&self) -> Option<i64> {
        let offset = self.summary.as_ref().ok()?.start_offset;
        (offset != NO_START_OFFSET).then_some(offset)
    }

    /// The number of finished records above the start offset.
    pub fn finished(&self) -> Option<i64> {
        let count = self.summary.as_ref().ok()?.delivery_complete_count;
        (count != NO_COUNT).then_some(count.into())
    }
}

/// Asks the share coordinators about partitions of groups. The result has the order of the input,
/// without the partitions that do not exist.
pub async fn read(
    persister: &Arc<Persister>,
    image: &MetadataImage,
    groups: &[(&Arc<str>, &Assignment)],
) -> Vec<Progress> {
    let mut keys = Vec::new();
    let mut names = Vec::new();
    for (group, topics) in groups {
        for topic in topics.keys().filter_map(|id| image.topics.topic_by_id(*id)) {
            let partitions = topics[&topic.id].iter();
            for index in partitions.filter(|index| topic.partitions.contains_key(*index)) {
                names.push(TopicPartition::new(topic.name.clone(), *index));
                keys.push(SharePartitionKey {
                    group: Arc::clone(group),
                    topic_id: topic.id,
                    partition: *index,
                });
            }
        }
    }
    if keys.is_empty() {
        return Vec::new();
    }
    let summaries = persister.read_summary(keys.clone()).await;
    let all = keys.into_iter().zip(names).zip(summaries);
    let all = all.map(|((key, partition), summary)| Progress {
        key,
        partition,
        summary,
        lag: None,
    });
    all.collect()
}

/// Computes the lags from the high watermarks of the leaders. Those are read after the start
/// offsets, so they are not older than these.
pub async fn add_lags(all: &mut [Progress], lookup: &LagLookup) {
    let started = all.iter().filter(|it| it.start_offset().is_some());
    let partitions: BTreeSet<_> = started.map(|it| it.partition.clone()).collect();
    let ends = lookup.high_watermarks(Vec::from_iter(partitions)).await;
    for progress in all {
        let known = progress.start_offset().zip(progress.finished());
        let known = known.zip(ends.get(&progress.partition));
        progress.lag = known
            .map(|((start, finished), end)| end.saturating_sub(start).saturating_sub(finished));
    }
}
