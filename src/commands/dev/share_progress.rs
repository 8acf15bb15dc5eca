//! What the waits for a group mean for a share group, which has start offsets instead of commits.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::cluster::Cluster;
use super::pending::Pending;
use super::services::LedPartition;
use barnabas_base::TopicPartition;
use barnabas_coordinator::group::modern::assignment::Assignment;
use barnabas_coordinator::group::requests::{DescribeShareGroups, ListSharePartitions};
use barnabas_coordinator::shards;
use barnabas_coordinator::share_progress::{self, Progress};
use barnabas_metadata::names::GROUP_METADATA_TOPIC;

/// Fails while an assigned partition of a share group has no start offset. The first fetch sets it,
/// and with `latest` the records before that fetch are never delivered.
pub(super) async fn check_started(cluster: &Cluster, group: &Arc<str>) -> Result<(), Pending> {
    let groups = vec![group.clone()];
    let described = cluster.send_to_group(group, DescribeShareGroups { groups });
    let Some(Ok(described)) = described.await?.and_then(|mut it| it.pop()) else {
        return Ok(());
    };
    let mut assigned = Assignment::new();
    for (topic, partitions) in described.members.iter().flat_map(|it| &it.assigned) {
        assigned.entry(*topic).or_default().extend(partitions);
    }
    let found = read(cluster, group, assigned).await?;
    match found.iter().find(|it| it.start_offset().is_none()) {
        Some(Progress { partition, .. }) => Err(Pending::new(format_args!(
            "no member of the group has fetched from {partition}"
        ))),
        None => Ok(()),
    }
}

/// The offsets below which a share group has finished all records of these partitions; `None` for
/// another type of group.
pub(super) async fn finished(
    cluster: &Cluster,
    group: &Arc<str>,
    partitions: &[LedPartition],
) -> Result<Option<BTreeMap<TopicPartition, i64>>, Pending> {
    let request = ListSharePartitions {
        group: group.clone(),
    };
    let Some(mut stored) = cluster.send_to_group(group, request).await?.flatten() else {
        return Ok(None);
    };
    stored.retain(|topic, _| partitions.iter().any(|it| it.topic_id == *topic));
    let found = read(cluster, group, stored).await?.into_iter();
    let offsets = found.filter_map(|it| Some((it.partition.clone(), it.start_offset()?)));
    Ok(Some(offsets.collect()))
}

/// Reads the state of a share group in these partitions from the share coordinators.
async fn read(
    cluster: &Cluster,
    group: &Arc<str>,
    partitions: Assignment,
) -> Result<Vec<Progress>, Pending> {
    let image = cluster.image()?;
    let group = group.clone();
    let leader = shards::leader_of(&image, GROUP_METADATA_TOPIC, &group);
    let node = cluster.node(leader.ok_or_else(|| Pending::new("the group has no coordinator"))?)?;
    let found = node.on_broker(move |broker| async move {
        Ok(share_progress::read(&broker.persister, &image, &[(&group, &partitions)]).await)
    });
    let found = found.await?;
    match found.iter().find_map(|it| it.summary.as_ref().err()) {
        Some(refusal) => Err(refusal.code.into()),
        None => Ok(found),
    }
}
