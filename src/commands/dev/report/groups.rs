//! The groups, each with the offsets at which it has started, its commits and its lag.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::{COUNT_MAX, limit_lines, quoted, records};
use crate::cluster::Cluster;
use crate::groups::Group;
use crate::pending::Pending;
use crate::progress::{commits, count_records};
use crate::services::LedPartition;
use barnabas_base::units::counted;
use barnabas_coordinator::group::requests::GroupSummary;
use barnabas_metadata::image::MetadataImage;
use barnabas_replica::partition::Partition;

const GROUPS_MAX: usize = 10;
/// The most lines about the partitions and topics of one group.
const DETAILS_MAX: usize = 6;

const SKIPPING_HINT: &str = "A group skips the records before its start. A new one starts at the \
                             end, unless auto.offset.reset (of a share group: \
                             share.auto.offset.reset) is earliest.";

/// The progress of a group in one partition.
struct Progress {
    /// The offset of the group's first fetch, or several if it is in doubt.
    starts: BTreeSet<i64>,
    committed: Option<i64>,
    /// The number of records before the lowest start.
    skipped: u64,
    /// The number of records after the commit, or else after the start.
    lag: u64,
}

/// Lists the groups with members before the others.
pub(crate) async fn lines(cluster: &Cluster) -> Result<Vec<String>, Pending> {
    let mut groups = cluster.group_summaries().await?;
    groups.sort_by_key(|it| (it.members == 0, it.group.clone()));
    let mut lines = Vec::new();
    let mut has_skipped = false;
    for group in groups.iter().take(GROUPS_MAX) {
        let members = counted(group.members, "member");
        let name = quoted(&group.group);
        lines.push(format!("{name}: {} with {members}", group.state));
        match details(cluster, group).await {
            Ok(details) => {
                has_skipped |= details.has_skipped;
                let shown = limit_lines(details.lines, DETAILS_MAX);
                lines.extend(shown.iter().map(|it| format!("  {it}")));
            }
            Err(pending) => lines.push(format!("  offsets unknown: {}", pending.reason)),
        }
    }
    if groups.len() > GROUPS_MAX {
        lines.push(format!("and {} more", groups.len() - GROUPS_MAX));
    }
    if !cluster.all_brokers_run() {
        lines.push("The groups of a node that does not run may be missing.".to_owned());
    }
    if has_skipped {
        lines.push(SKIPPING_HINT.to_owned());
    }
    Ok(lines)
}

struct Details {
    lines: Vec<String>,
    has_skipped: bool,
}

/// Describes the topics of a group that are missing or empty, and its partitions that have records.
/// The partitions with skipped or unread records come first.
async fn details(cluster: &Cluster, summary: &GroupSummary) -> Result<Details, Pending> {
    let image = cluster.image()?;
    let mut starts = cluster.requests.positions.start_offsets(&summary.group);
    let mut topics = topics_of(&image, summary);
    topics.extend(Group::describe(cluster, &summary.group).await?.subscribed);
    let started = starts
        .keys()
        .filter_map(|(id, _)| image.topics.topic_by_id(*id));
    topics.extend(started.map(|it| it.name.clone()));

    let mut suspects = Vec::new();
    let mut others = Vec::new();
    let mut has_skipped = false;
    for name in topics {
        let Some(topic) = image.topics.topic_by_name(&name) else {
            suspects.push(format!("{}: the topic does not exist", quoted(&name)));
            continue;
        };
        let partitions = Vec::from_iter(LedPartition::all_of(topic));
        let commits = commits(cluster, &summary.group, &partitions).await?;
        let mut is_empty = true;
        for partition in &partitions {
            let mut starts = starts.remove(&partition.key()).unwrap_or_default();
            let committed = commits.get(&partition.name).copied();
            // A share group that has got no record is still at its start.
            if starts.is_empty() && !summary.share_partitions.is_empty() {
                starts.extend(committed);
            }
            let found = cluster.on_leader(partition, move |it| progress(it, starts, committed));
            // The section on topics names the partitions that cannot be read.
            let Some(found) = found.await.transpose() else {
                continue;
            };
            is_empty = false;
            let Ok(found) = found else { continue };
            has_skipped |= found.skipped > 0;
            let line = format!("{}: {}", partition.name, found.describe());
            if found.skipped > 0 || found.lag > 0 {
                suspects.push(line);
            } else {
                others.push(line);
            }
        }
        if is_empty {
            others.push(format!("{name}: no records to read"));
        }
    }
    let lines = [suspects, others].concat();
    Ok(Details { lines, has_skipped })
}

/// The topics in which a group has offsets, or will have them.
fn topics_of(image: &MetadataImage, summary: &GroupSummary) -> BTreeSet<Arc<str>> {
    let mut topics = BTreeSet::from_iter(summary.uncommitted_topics.iter().cloned());
    topics.extend(summary.offsets.iter().map(|it| it.topic.clone()));
    let shared = summary.share_partitions.keys();
    let shared = shared.filter_map(|id| image.topics.topic_by_id(*id));
    topics.extend(shared.map(|it| it.name.clone()));
    topics
}

/// Returns `None` for a partition without readable records.
async fn progress(
    leader: Arc<Partition>,
    starts: BTreeSet<i64>,
    committed: Option<i64>,
) -> Result<Option<Progress>, Pending> {
    let offsets = leader.offsets();
    let first = offsets.log_start_offset;
    let end = offsets.last_stable_offset;
    if first >= end {
        return Ok(None);
    }
    // A member that has outlived a reset continues at the first record after it.
    let starts = BTreeSet::from_iter(starts.into_iter().map(|it| it.max(first)));
    let start = starts.first().copied().unwrap_or(first);
    let unread = committed.unwrap_or(start).max(first)..end;
    Ok(Some(Progress {
        skipped: count_records(leader.clone(), first..start.min(end), COUNT_MAX).await?,
        lag: count_records(leader, unread, COUNT_MAX).await?,
        starts,
        committed,
    }))
}

impl Progress {
    fn describe(&self) -> String {
        let mut facts = Vec::new();
        if !self.starts.is_empty() {
            let offsets = Vec::from_iter(self.starts.iter().map(i64::to_string));
            let mut start = format!("started at offset {}", offsets.join(" or "));
            if self.skipped > 0 {
                start += &format!(" after {}", records(self.skipped));
            }
            facts.push(start);
        }
        facts.push(match self.committed {
            Some(offset) => format!("committed {offset}"),
            None => "no commit".to_owned(),
        });
        facts.push(format!("lag {}", records(self.lag)));
        facts.join(", ")
    }
}
