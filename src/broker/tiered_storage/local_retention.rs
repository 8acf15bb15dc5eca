//! Each replica deletes the local segments that are past the local retention, once it has verified
//! their copies in the store.
//!
//! The *cover* of a log maps each of its offsets to the remote segment that has it.

use std::sync::Arc;

use futures_util::{StreamExt, stream};

use crate::cover::{Cover, Piece};
use crate::fault::Fault;
use crate::list::follower::Freshness;
use crate::list::record::COPY_FINISHED;
use crate::plan;
use crate::storage::{TieredStorage, name_of};
use barnabas_base::invariant::Invariant;
use barnabas_log::retention::LogStatus;
use barnabas_os::clock;
use barnabas_replica::partition::Partition;

/// The segments that are checked and then deleted together.
const SEGMENTS_AT_ONCE: usize = 64;
const CHECKS_AT_ONCE: usize = 8;

pub(crate) fn status_of(partition: &Partition) -> LogStatus {
    LogStatus {
        log_start: partition.reader().log_start_offset(),
        high_watermark: partition.high_watermark(),
        now_ms: clock::wall_ms(),
    }
}

impl TieredStorage {
    pub(crate) async fn apply_local_retention(
        &self,
        partition: &Arc<Partition>,
        freshness: Freshness,
    ) -> Result<(), Fault> {
        let log = partition.reader();
        let Some(tiering) = log.config().tiering.filter(|_| log.size() > 0) else {
            return Ok(());
        };
        // This notes the options of the topic. The sooner that happens, the fewer copies are older
        // than them and need an extra record in `confirmed_cover`.
        self.options_unchanged_since(partition);
        let local = partition.local_segments().await?;
        let Some(expired) = plan::local_expiry(&local, tiering, status_of(partition)) else {
            return Ok(());
        };
        let ends = local[1..].iter().map(|it| it.stats.base_offset);
        let ends: Vec<_> = ends.take_while(|it| *it <= expired).collect();
        for ends in ends.chunks(SEGMENTS_AT_ONCE) {
            if !self.delete_if_copied(partition, ends, freshness).await? {
                return Ok(());
            }
        }
        if !tiering.is_read_only {
            // Otherwise the last records of a quiet partition would never be copied.
            partition.close_segment_below(expired).await?;
        }
        Ok(())
    }

    /// Deletes the first segments, which have these ends, as far as they are copied. Returns
    /// whether all of them are.
    async fn delete_if_copied(
        &self,
        partition: &Arc<Partition>,
        ends: &[i64],
        freshness: Freshness,
    ) -> Result<bool, Fault> {
        let start = partition.reader().local_start().0;
        let copied_end = |cover: &Cover| {
            let end = cover.end_of_copies_from(start);
            ends.iter().copied().rfind(|it| *it <= end)
        };
        let cover = self.cover(partition, freshness).await?;
        if copied_end(&cover).is_none() {
            return self
                .check_store_is_shared(partition, start)
                .await
                .map(|()| false);
        }
        let limit = self
            .options()
            .config
            .remote_log_manager_expiration_thread_pool_size;
        let _slot = self.deletions.take(limit).await;
        self.verify_owner().await?;
        let since = self.options_unchanged_since(partition);
        // The id of the store is certain only now, and the wait for the slot may have been long.
        let cover = self.confirmed_cover(partition, start, since).await?;
        let Some(end) = copied_end(&cover) else {
            return Ok(false);
        };
        let uploaded_end = cover.first_hole(start..end).map_or(end, |hole| hole.start);
        Invariant::DeletedSegmentsUploaded
            .check_order(end, uploaded_end)
            .map_err(|violation| partition.stop(violation))?;
        self.check_objects(partition, cover.within(&(start..end)))
            .await?;
        // If the disk was unmounted during an upload, those objects may be below its mount point.
        if self.is_directory() {
            self.read_owner().await?;
        }
        // If tiering was switched off during the checks, the copies may already be being deleted.
        if self.options_unchanged_since(partition) != since {
            return Err(Fault::Obsolete);
        }
        partition
            .delete_copied_segments(end, cover.epochs.epoch_at(end - 1))
            .await?;
        Ok(ends.last() == Some(&end))
    }

    /// Returns a current cover whose copies from `start` on no earlier decision can delete.
    ///
    /// Tiering may have been switched off and on again since a copy was made, and the records that
    /// delete the copies may still be on their way to `__remote_log_metadata`. So this declares one
    /// such copy finished again. Those records have then either arrived, and the cover shows that,
    /// or they arrive later and are ignored.
    async fn confirmed_cover(
        &self,
        partition: &Partition,
        start: i64,
        options_since: i64,
    ) -> Result<Arc<Cover>, Fault> {
        let current = || self.cover(partition, Freshness::After(clock::now()));
        let cover = current().await?;
        let is_older = |it: &&Piece| {
            it.segment
                .origin
                .is_some_and(|it| it.metadata_offset < options_since)
        };
        let Some(older) = cover.from(start).iter().find(is_older) else {
            return Ok(cover);
        };
        let repeated = self.update(&name_of(partition), older.segment.id, COPY_FINISHED);
        self.record(partition.key(), vec![repeated]).await?;
        current().await
    }

    /// A segment whose object is lost is avoided from now on, so that the leader copies it again.
    async fn check_objects(&self, partition: &Partition, pieces: &[Piece]) -> Result<(), Fault> {
        let name = name_of(partition);
        let checks = pieces.iter().map(|Piece { segment, .. }| async {
            let checked = self.verify_copy(&name, segment).await;
            if checked.as_ref().is_err_and(Fault::is_loss) {
                self.avoid(partition, segment);
            }
            checked
        });
        let checks: Vec<_> = checks.collect();
        let results: Vec<_> = stream::iter(checks)
            .buffered(CHECKS_AT_ONCE)
            .collect()
            .await;
        results.into_iter().collect()
    }

    /// Fails if the copies are in another store than that of this broker. A follower with a wrong
    /// URL would otherwise keep its segments for ever, without an error in its log.
    async fn check_store_is_shared(&self, partition: &Partition, offset: i64) -> Result<(), Fault> {
        let listed = self
            .list
            .read_for(partition.key(), Freshness::Loaded)
            .await?;
        let stores: Vec<_> = listed.with_partition(partition.key(), |it| {
            let copies = it
                .finished
                .values()
                .filter(|it| it.offsets.contains(&offset));
            copies.filter_map(|it| Some(it.origin?.store)).collect()
        })?;
        if stores.is_empty() || stores.contains(&self.store_id().await?) {
            return Ok(());
        }
        Err(Fault::other_store())
    }
}
