//! Carries out an adoption: adds the segments to `__remote_log_metadata`, and waits until the logs
//! continue after them.
//!
//! A segment is *listed* once that topic has a record of it. A round is one run of a broker's
//! periodic task for tiered storage.

use std::collections::BTreeMap;
use std::time::Duration;

use super::adoption::Adoption;
use super::cluster::ClusterClient;
use super::survey::Survey;
use barnabas_admin::Partition;
use barnabas_os::clock;
use barnabas_tiered_storage::list::APPEND_RECORDS_MAX;
use barnabas_tiered_storage::list::record::{Origin, list_partition_of};
use barnabas_tiered_storage::list::state::RemoteSegment;
use barnabas_tiered_storage::owner::Owner;
use barnabas_tool_support::output::print_error;

const ROUND_OPTION: &str = "remote.log.manager.task.interval.ms";
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The time that brokers get for their work, besides the wait for their next round.
const WORK_TIME: Duration = Duration::from_secs(60);

/// Adds the segments of a plan to `__remote_log_metadata`. Returns how long leaders may take to
/// notice them.
pub(super) async fn list_segments(
    survey: &mut Survey,
    owner: &Owner,
    plan: &[Adoption],
) -> Result<Duration, String> {
    let rounds = survey.cluster.broker_values(ROUND_OPTION).await?;
    let of_file = survey.config.remote_log_manager_task_interval_ms;
    let round_ms = rounds
        .iter()
        .filter_map(|it| it.parse().ok())
        .fold(of_file.unsigned_abs(), u64::max);
    // Wait for the longest interval between rounds that any broker has, up to an hour.
    let patience = WORK_TIME + Duration::from_millis(round_ms.min(3_600_000));
    let cluster = &mut survey.cluster;
    // If `__remote_log_metadata` is missing, the leader of a tiered partition creates it in its
    // next round of uploads.
    let deadline = clock::now() + patience;
    let (_, list_partitions) = loop {
        match cluster.find_list().await? {
            Some(list) => break list,
            None if clock::now() < deadline => clock::sleep(POLL_INTERVAL).await,
            None => {
                return Err(
                    "the brokers do not create the list of segments; see their logs".to_owned(),
                );
            }
        }
    };
    // A leader continues after the adopted segments only if the store has all records from the log
    // start on. So the log start is first raised past the records that are gone.
    let starts = plan.iter().filter(|it| !it.deleted.is_empty());
    cluster
        .delete_records(&starts.map(|it| (name(it), it.deleted.end)).collect())
        .await?;
    let origin = Origin {
        store: owner.store_id,
        metadata_offset: cluster.metadata_offset().await?,
    };
    for adoption in plan {
        let index = list_partition_of(adoption.partition.key(), list_partitions);
        // The segments are listed from the oldest to the newest. A leader that sees only some of
        // them therefore never skips offsets.
        // Each segment takes two records.
        for segments in adoption.segments.chunks(APPEND_RECORDS_MAX / 2) {
            let records = segments
                .iter()
                .flat_map(|it| it.adoption(&adoption.partition, origin));
            cluster.append(index, &Vec::from_iter(records)).await?;
        }
    }
    Ok(patience)
}

fn name(adoption: &Adoption) -> Partition {
    (
        adoption.partition.name.clone(),
        adoption.partition.partition,
    )
}

/// Waits until each log has continued after its newest adopted segment, and returns the number of
/// logs that have not. The end offset alone does not prove that, since producers raise it too. The
/// log must also have the leader epoch of the segment up to the end of the segment.
pub(super) async fn wait_for_leaders(
    cluster: &mut ClusterClient,
    plan: &[Adoption],
    patience: Duration,
) -> Result<usize, String> {
    let newest = plan.iter().filter_map(|it| Some((name(it), it.newest()?)));
    let mut waiting = BTreeMap::from_iter(newest);
    let deadline = clock::now() + patience;
    // The logs that have reached the end offset with other records than those of the segment.
    let mut overtaken = 0;
    let mut ends = BTreeMap::new();
    while !waiting.is_empty() && clock::now() < deadline {
        clock::sleep(POLL_INTERVAL).await;
        ends = cluster
            .ends(&Vec::from_iter(waiting.keys().cloned()))
            .await?;
        let has_end = |key: &Partition, it: &RemoteSegment| ends.get(key) >= Some(&it.offsets.end);
        // Records from before Kafka 0.11 have no epoch.
        waiting.retain(|key, it| !(has_end(key, it) && it.epochs.is_empty()));
        let reached = waiting.iter().filter(|(key, it)| has_end(key, it));
        let epochs = BTreeMap::from_iter(reached.map(|(key, it)| (key.clone(), it.last_epoch())));
        if epochs.is_empty() {
            continue;
        }
        for (partition, (epoch, end)) in cluster.epoch_ends(&epochs).await? {
            let segment = waiting.remove(&partition);
            if segment.is_some_and(|it| epoch != it.last_epoch() || end < it.offsets.end) {
                overtaken += 1;
                print_error(format_args!(
                    "{}-{} was written to during the adoption, so the newer records in the store \
                     cannot be recovered",
                    partition.0, partition.1
                ));
            }
        }
    }
    // A log without a leader may still continue later. This must be an error, so that a take-over
    // does not go on to delete segments.
    if let Some((topic, index)) = waiting.keys().find(|it| !ends.contains_key(it)) {
        return Err(format!(
            "the segments are listed, but {topic}-{index} has no leader that serves it. See the logs of its \
             brokers, and repeat the command"
        ));
    }
    for ((topic, index), segment) in &waiting {
        print_error(format_args!(
            "the segments are listed, but the leader of {topic}-{index} has not continued at offset {}; \
             see its log",
            segment.offsets.end
        ));
    }
    Ok(overtaken + waiting.len())
}
