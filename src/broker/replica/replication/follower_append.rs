//! Stores what a follower has fetched: the batches as they are, then the high watermark and the log
//! start offset of the leader (ReplicaFetcherThread.processPartitionData).

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use parking_lot::MutexGuard;

use crate::fault::FollowerFault;
use crate::partition::Partition;
use crate::traffic::Traffic;
use barnabas_base::LeaderEpoch;
use barnabas_log::copied_batches::FollowerAppendError;
use barnabas_log::log::Log;
use barnabas_os::clock;
use barnabas_protocol::follower_fetch::{FetchedRecords, FollowerPosition};
use barnabas_protocol::records::any_batch::{AnyBatch, AnyBatches};

impl Partition {
    /// The position from which this replica fetches from the leader in `leader_epoch`. `None` after
    /// that epoch: the old leader must not count records of its successor as copies of its own.
    pub(super) fn follower_position(&self, leader_epoch: LeaderEpoch) -> Option<FollowerPosition> {
        let reader = self.reader();
        let log_end_offset = reader.log_end_offset();
        let position = FollowerPosition {
            leader_epoch,
            log_start_offset: reader.log_start_offset(),
            log_end_offset,
            // The newest epoch of a former leader may have no records.
            last_epoch: reader.epoch_at(log_end_offset - 1),
            bytes_max: i32::MAX,
        };

        // The role is checked after the offsets are read. Epochs only rise, so if this one still
        // holds, the offsets include no records from a later leader.
        self.leadership()
            .is_following(leader_epoch)
            .then_some(position)
    }

    /// Fails if the response to a fetch from `position` no longer applies to the locked log.
    pub(super) fn check_position(
        &self,
        log: &Log,
        position: &FollowerPosition,
    ) -> Result<(), FollowerFault> {
        self.check_online()?;
        let is_following = self.leadership().is_following(position.leader_epoch);
        let has_role = is_following || self.held_epoch() == Some(position.leader_epoch);

        // The response continues the log as it was at the time of the request. Another fetcher may
        // have appended or truncated since, while the partition was being handed over. It may
        // even have done both, and arrived at the same end. But two logs whose last records have
        // the same offset and epoch are equal.
        let end = log.log_end_offset();
        let is_same_log = end == position.log_end_offset
            && self.reader().epoch_at(end - 1) == position.last_epoch;
        if has_role && is_same_log {
            Ok(())
        } else {
            Err(FollowerFault::Outdated)
        }
    }

    /// Stores the response to a fetch from `position`. The blocking pool appends more than
    /// `inline_bytes_max`.
    pub(super) async fn store_fetched(
        self: &Arc<Self>,
        position: FollowerPosition,
        fetched: FetchedRecords,
        inline_bytes_max: usize,
    ) -> Result<(), FollowerFault> {
        let epoch = position.leader_epoch;
        self.leader_high_watermark
            .store(fetched.high_watermark, Ordering::Relaxed);
        if !fetched.batches.is_empty() {
            let bytes = fetched.batches.len() as u64;
            self.append_fetched(position, fetched.batches, inline_bytes_max)
                .await?;
            self.traffic.add(Traffic::ReplicationBytesIn, bytes);
            // The next fetch acknowledges these records.
            let end = self.reader().log_end_offset();
            self.flush_if_required(end).await?;
        }

        // A response without a diverging epoch shows that this log is a prefix of the leader's.
        // Only then does the leader's high watermark apply to the local records.
        self.handle_event(|it, end| it.leader_committed(fetched.high_watermark, epoch, end));

        // The log start offset must not pass the local high watermark, so a follower that is behind
        // reaches the leader's start in several steps.
        let start = fetched.log_start_offset.min(self.high_watermark());
        // A follower that is behind may lack the records that replace the pruned ones.
        if start > self.reader().log_start_offset()
            && (!self.is_pruned() || self.high_watermark() >= fetched.high_watermark)
        {
            let this = self.clone();
            Box::pin(self.run_blocking_write(move || this.follow_log_start(start, epoch)))
                .await??;
        }
        Ok(())
    }

    /// Takes over the high watermark of a leader in the same process, which the next response would
    /// bring only after `replica.fetch.wait.max.ms`.
    pub fn copy_high_watermark(&self, committed: i64, epoch: LeaderEpoch) {
        self.handle_event(|it, end| it.leader_committed_meanwhile(committed, epoch, end));
    }

    async fn append_fetched(
        self: &Arc<Self>,
        position: FollowerPosition,
        batches: Bytes,
        inline_bytes_max: usize,
    ) -> Result<(), FollowerFault> {
        check_epochs(&batches, &position)?;
        if batches.len() <= inline_bytes_max
            && self.continues_epochs(&batches, &position)
            && let Some(Some(appended)) = self.write_inline(|mut log| {
                let end = position.log_end_offset;
                let now_ms = clock::wall_ms();
                let headers = AnyBatches::new(&batches).flatten().map(|it| it.header(end));
                log.first_batch_that_may_sync(headers, position.leader_epoch, now_ms)
                    .is_none()
                    .then(|| self.append_fetched_locked(log, &position, &batches, now_ms))
            })
        {
            return appended;
        }
        let this = self.clone();
        let append = move || {
            this.write_locked(|log| {
                this.append_fetched_locked(log, &position, &batches, clock::wall_ms())
            })
        };
        Box::pin(self.run_blocking_write(append)).await??
    }

    /// Whether the batches need no sync of the leader epochs. Epochs rise within a log, so that is
    /// the case if the first batch has the leader's epoch.
    fn continues_epochs(&self, batches: &[u8], position: &FollowerPosition) -> bool {
        let epoch = position.leader_epoch;
        let starts_epoch = || match AnyBatches::new(batches).next() {
            // A batch that begins before the end of an empty log replaces its files.
            Some(Ok(AnyBatch::Current(batch))) => {
                batch.header.partition_leader_epoch == epoch.0
                    && batch.header.base_offset >= position.log_end_offset
            }
            Some(_) | None => false,
        };
        position.last_epoch == Some(epoch)
            || (starts_epoch() && self.reader().latest_epoch() <= Some(epoch))
    }

    fn append_fetched_locked(
        &self,
        mut log: MutexGuard<'_, Log>,
        position: &FollowerPosition,
        batches: &Bytes,
        now_ms: i64,
    ) -> Result<(), FollowerFault> {
        self.check_position(&log, position)?;
        let appended = log.append_as_follower(batches, now_ms);
        let has_producers = log.has_producers();
        drop(log);
        if has_producers {
            self.schedule_producer_expiry();
        }
        if appended.is_err() && self.reader().log_end_offset() != position.log_end_offset {
            // Some batches were appended before the failure. The next fetch will acknowledge them,
            // so they need the flush that a successful append would have required.
            self.require_flush_of_hidden_records();
            // The batches before the failure may have closed a segment.
            self.flush_in_background();
        }
        match appended {
            Ok(Some(appended)) => {
                self.after_appends([&appended]);
                Ok(())
            }
            Ok(None) => Err(FollowerFault::IncompleteBatch),
            Err(FollowerAppendError::Fault(fault)) => Err(self.write_failed(fault).into()),
            Err(invalid) => Err(FollowerFault::Batch(invalid)),
        }
    }

    fn follow_log_start(&self, offset: i64, epoch: LeaderEpoch) -> Result<(), FollowerFault> {
        self.flush_before_pruning()?;
        Ok(self.write_locked(|log| {
            self.check_leader_epoch(epoch.0)?;
            // A truncation may have lowered the high watermark while this job waited.
            self.raise_log_start(log, offset.min(self.high_watermark()))
        })??)
    }
}

/// Checks the leader epochs, which the checksum of a batch does not cover. A newer epoch appears if
/// the sender became a follower and rewrote its file while the response was sent (KAFKA-18723).
fn check_epochs(batches: &[u8], position: &FollowerPosition) -> Result<(), FollowerFault> {
    for batch in AnyBatches::new(batches).flatten() {
        if let AnyBatch::Current(batch) = batch
            && batch.header.partition_leader_epoch > position.leader_epoch.0
        {
            return Err(FollowerFault::NewerEpoch);
        }
    }
    Ok(())
}
