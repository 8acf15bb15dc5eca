//! The topics of clients, each with the number of its records.

use std::sync::Arc;

use futures_util::future::join_all;

use super::{COUNT_MAX, limit_lines, records};
use crate::cluster::Cluster;
use crate::pending::Pending;
use crate::progress::count_records;
use crate::services::LedPartition;
use barnabas_base::units::counted;
use barnabas_metadata::image::topics::Topic;
use barnabas_metadata::own_topics::is_internal_for_tools;
use barnabas_replica::partition::Partition;

const TOPICS_MAX: usize = 20;
/// The most lines about single partitions of one topic.
const REMARKS_MAX: usize = 3;

/// What a consumer finds in a partition.
struct Contents {
    /// The number of records that are readable with `read_committed`.
    records: u64,
    /// The offset at which such a consumer waits for an open transaction.
    held_back_from: Option<i64>,
}

struct DescribedTopic {
    is_empty: bool,
    lines: Vec<String>,
}

/// Lists the topics with records or remarks before the others.
pub(crate) async fn lines(cluster: &Cluster) -> Result<Vec<String>, Pending> {
    let image = cluster.image()?;
    let mut kept = cluster.leases.kept_topics();
    let mut topics = image.topics.sorted();
    topics.retain(|it| !is_internal_for_tools(&it.name));
    let mut described = Vec::new();
    for topic in topics {
        let is_kept = kept.remove(&*topic.name);
        described.push(describe(cluster, topic, is_kept).await);
    }
    described.sort_by_key(|it| it.is_empty);

    let others = described.len().saturating_sub(TOPICS_MAX);
    let shown = described.into_iter().take(TOPICS_MAX);
    let mut lines = Vec::from_iter(shown.flat_map(|it| it.lines));
    if others > 0 {
        lines.push(format!("and {others} more"));
    }
    let missing = |name| format!("{name}: is to keep its records, but does not exist");
    lines.extend(limit_lines(kept.iter().map(missing).collect(), REMARKS_MAX));
    Ok(lines)
}

async fn describe(cluster: &Cluster, topic: &Topic, is_kept: bool) -> DescribedTopic {
    let partitions = Vec::from_iter(LedPartition::all_of(topic));
    let found = join_all(partitions.iter().map(|it| cluster.on_leader(it, contents))).await;
    let mut total = 0;
    let mut is_lower_bound = false;
    let mut remarks = Vec::new();
    for (partition, contents) in partitions.iter().zip(found) {
        let name = &partition.name;
        match contents {
            Ok(contents) => {
                total += contents.records;
                if let Some(offset) = contents.held_back_from {
                    remarks.push(format!(
                        "{name}: an open transaction holds back the offsets from {offset} on"
                    ));
                }
            }
            Err(pending) => {
                is_lower_bound = true;
                remarks.push(format!("{name}: not counted: {}", pending.reason));
            }
        }
    }
    let is_empty = total == 0 && remarks.is_empty();
    let size = counted(partitions.len(), "partition");
    let mut count = records(total);
    if is_lower_bound && total < COUNT_MAX {
        count.insert_str(0, "at least ");
    }
    let kept = if is_kept { ", kept in resets" } else { "" };
    let mut lines = vec![format!("{}: {count} in {size}{kept}", topic.name)];
    let remarks = limit_lines(remarks, REMARKS_MAX);
    lines.extend(remarks.iter().map(|it| format!("  {it}")));
    DescribedTopic { is_empty, lines }
}

async fn contents(leader: Arc<Partition>) -> Result<Contents, Pending> {
    let offsets = leader.offsets();
    let stable_end = offsets.last_stable_offset;
    Ok(Contents {
        records: count_records(leader, offsets.log_start_offset..stable_end, COUNT_MAX).await?,
        held_back_from: Some(stable_end).filter(|it| *it < offsets.high_watermark),
    })
}
