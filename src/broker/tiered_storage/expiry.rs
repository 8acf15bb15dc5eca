//! The leader applies the retention of the whole log. It then records the deletion of the remote
//! segments below the log start offset, and of expired ones whose records the log has replaced.
//! This needs no request to the store: `removal` deletes the objects.
//!
//! A *hidden* segment has records that the log has replaced, as after an unclean election. The
//! *cover* of a log maps each of its offsets to the remote segment that has it.

use std::sync::Arc;
use std::time::Duration;

use crate::cover::{Cover, agreed_end};
use crate::fault::Fault;
use crate::list::follower::Freshness;
use crate::list::record;
use crate::list::state::{PartitionSegments, RemoteSegment};
use crate::local_retention::status_of;
use crate::plan;
use crate::stats::Amount;
use crate::storage::{TieredStorage, name_of};
use barnabas_base::LeaderEpoch;
use barnabas_base::logging::{info, warn};
use barnabas_log::record_ages::RecordAges;
use barnabas_log::retention::{DeletionReason, RetentionLimits};
use barnabas_os::clock;
use barnabas_replica::fault::PartitionFault;
use barnabas_replica::partition::{Partition, commit};

const LOGGER: &str = "barnabas::tiered::expiry";

/// Followers report a new log start offset within a round trip. Others are left to the next round.
const FOLLOWER_TIMEOUT: Duration = Duration::from_secs(1);

/// What retention finds among the remote segments of a partition.
struct Survey {
    expired: Vec<Arc<RemoteSegment>>,
    /// All finished segments.
    remote: Amount,
    /// The expired segments, and those whose deletion has begun.
    delete_lag: Amount,
}

impl Survey {
    fn of(segments: &PartitionSegments, is_expired: impl Fn(&RemoteSegment) -> bool) -> Self {
        let finished = segments.finished.values().filter(|it| it.is_in(None));
        let expired = Vec::from_iter(finished.clone().filter(|it| is_expired(it)).cloned());
        let undeleted = expired.iter().chain(segments.deleting.values());
        Self {
            remote: finished.map(|it| it.size).collect(),
            delete_lag: undeleted.map(|it| it.size).collect(),
            expired,
        }
    }
}

impl TieredStorage {
    pub(crate) async fn apply_total_retention(
        &self,
        partition: &Arc<Partition>,
        freshness: Freshness,
    ) -> Result<(), Fault> {
        let epoch = partition.check_leader(-1)?.leader_epoch;
        let expired = self.raise_log_start(partition, epoch, freshness).await;
        expired.and(self.release_segments(partition, epoch, freshness).await)
    }

    /// Raises the log start offset past the local and remote segments that exceed `retention.ms` or
    /// `retention.bytes`.
    async fn raise_log_start(
        &self,
        partition: &Arc<Partition>,
        epoch: LeaderEpoch,
        freshness: Freshness,
    ) -> Result<(), Fault> {
        let log = partition.reader();
        if log.log_start_offset() == log.log_end_offset() && log.size() == 0 {
            return Ok(());
        }
        let local = partition.local_segments().await?;
        // The metrics need this. It is computed here because this job goes on while an upload
        // hangs.
        if let Some(tiering) = log.config().tiering {
            let waited_below = plan::waited_below(&local, tiering, clock::wall_ms());
            self.with_view(partition, |view| view.waited_below = waited_below);
        }
        // A log that is all on the disk expires even while `__remote_log_metadata` is not
        // available.
        let mut cover = Arc::<Cover>::default();
        if log.has_remote_part() {
            cover = self.cover(partition, freshness).await?;
            self.skip_deleted_records(partition, epoch, &cover).await?;
        }
        let limits = RetentionLimits::from_config(&log.config(), clock::wall_ms());
        let ages = RecordAges::of(&partition.name, log);
        let aged = |timestamp_ms, offset| ages.aged(timestamp_ms, offset);
        let expiry = plan::total_expiry(&local, &cover, limits, status_of(partition), aged);
        if let Some((log_start, reason)) = expiry.map_err(Fault::Hole)? {
            partition.expire_below(log_start, epoch).await?;
            let why = match reason {
                DeletionReason::BelowLogStart | DeletionReason::Age => {
                    "they are older than retention.ms"
                }
                DeletionReason::Size => "the log is larger than retention.bytes",
            };
            info!(partition = %partition.name, log_start, "deleting segments: {why}");
        }
        Ok(())
    }

    /// A leader from an unclean election may have missed that the log start offset has risen.
    async fn skip_deleted_records(
        &self,
        partition: &Arc<Partition>,
        epoch: LeaderEpoch,
        cover: &Cover,
    ) -> Result<(), Fault> {
        let log = partition.reader();
        let remote = log.log_start_offset()..log.local_start().0;
        let Some(hole) = cover
            .first_hole(remote.clone())
            .filter(|it| it.start == remote.start)
        else {
            return Ok(());
        };
        let listed = self
            .list
            .read_for(partition.key(), Freshness::Loaded)
            .await?;
        let store = Some(self.store_id().await?);
        let log_start = listed.with_partition(partition.key(), |it| {
            // A broker with a wrong URL or mount sees a hole where the records are in the right
            // store.
            let elsewhere = it
                .finished
                .values()
                .filter(|it| !it.is_in(store) && it.offsets.end > hole.start);
            elsewhere
                .map(|it| it.offsets.start)
                .fold(it.deleted_below.min(hole.end), i64::min)
        })?;
        if log_start > remote.start {
            partition.expire_below(log_start, epoch).await?;
            warn!(partition = %partition.name, log_start, "raised the log start offset: an earlier leader has deleted the remote segments below it");
        }
        Ok(())
    }

    /// Records `DELETE_STARTED` for the expired remote segments that no in-sync replica needs, and
    /// updates the metrics of the partition.
    async fn release_segments(
        &self,
        partition: &Arc<Partition>,
        epoch: LeaderEpoch,
        freshness: Freshness,
    ) -> Result<(), Fault> {
        let key = partition.key();
        let log_start = partition.reader().log_start_offset();
        let listed = self.list.read_for(key, freshness).await?;
        let started = clock::now();
        let epochs = partition.reader().epochs();
        let age_max_ms =
            RetentionLimits::from_config(&partition.reader().config(), clock::wall_ms()).age_ms;
        // After an unclean election, a segment of an earlier leader epoch can have records that the
        // log has replaced by others. The log start might never pass its end, so it expires by its
        // age, once the part on which it agrees with the log lies below the log start.
        let is_hidden_and_old = |it: &RemoteSegment| {
            let age_ms = clock::wall_ms().saturating_sub(it.max_timestamp_ms.max(it.started_ms));
            age_max_ms.is_some_and(|max| age_ms > max)
                && it.last_epoch() < epoch.0
                && agreed_end(it, &epochs).is_none_or(|end| end <= log_start)
        };
        let is_expired = |it: &RemoteSegment| it.offsets.end <= log_start || is_hidden_and_old(it);
        let survey = listed.with_partition(key, |it| Survey::of(it, is_expired))?;
        let size_computation = clock::now() - started;
        self.with_view(partition, |view| {
            view.remote = survey.remote;
            view.delete_lag = survey.delete_lag;
            view.size_computation = size_computation;
        });
        let mut expired = survey.expired;
        // The metrics compare the log with the last cover, also while an upload hangs.
        self.cover(partition, Freshness::Loaded).await?;
        if expired.is_empty() {
            return Ok(());
        }
        // Any in-sync replica can become the leader, and would serve the offsets from its own log
        // start offset on. So a segment has to stay until all of them have passed it.
        let _ = commit::wait_until_deleted_by(partition, log_start, clock::sleep(FOLLOWER_TIMEOUT))
            .await;
        let replicated = partition.replicated_log_start(epoch).await?;
        // A hidden segment may begin with records that were in the log until its start has risen.
        let used_end = |it: &RemoteSegment| {
            if it.offsets.end <= log_start {
                it.offsets.end
            } else {
                agreed_end(it, &epochs).unwrap_or(0)
            }
        };
        expired.retain(|it| Some(used_end(it)) <= replicated);
        if expired.is_empty() {
            return Ok(());
        }
        // This broker may have been frozen and replaced as the leader, and the new leader may need
        // these segments. Metadata that is newer than the decision above rules that out. A later
        // leader was in sync and so has passed them too, or else `skip_deleted_records` raises its
        // log start offset.
        let image = self.current_metadata().await?.image;
        if image
            .partition_by_id(key.0, key.1)
            .is_none_or(|it| it.leader_epoch != epoch)
        {
            return Err(PartitionFault::NotLeader.into());
        }
        expired.sort_by_key(|it| it.offsets.end);
        let name = name_of(partition);
        let records = expired
            .iter()
            .map(|it| self.update(&name, it.id, record::DELETE_STARTED));
        self.record(key, records.collect()).await
    }
}
