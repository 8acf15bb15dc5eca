//! Validates the batches of producers and coordinators, and appends them to the log of a leader.

use std::iter::once;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::MutexGuard;

use super::isr::LeaderAndIsr;
use super::leadership::Leadership;
use super::partition::Partition;
use crate::fault::PartitionFault;
use barnabas_base::LeaderEpoch;
use barnabas_base::invariant::Invariant;
use barnabas_log::config::LogConfig;
use barnabas_log::copied_batches::FollowerAppendError;
use barnabas_log::flush_state::FlushDeadline;
use barnabas_log::log::{AppendContext, AppendError, Log, LogAppendInfo};
use barnabas_log::producers::{AppendOrigin, TransactionVerification};
use barnabas_log::rejection::Rejection;
use barnabas_log::validator::{self, ValidatedBatch, ValidationContext};
use barnabas_os::clock;
use barnabas_os::disk_watch::JobError;
use barnabas_os::two_queues::{Attempt, TimeMeter, short_attempts_max};
use barnabas_protocol::records::batch;
use barnabas_protocol::records::compress::Codec;

/// Maximum size of an append on the current thread: it costs as much as a move to the blocking
/// pool.
pub(crate) const INLINE_BYTES: usize = 256 << 10;

#[derive(Debug)]
pub enum LeaderAppendError {
    /// The batch is invalid. The rejection goes to the client.
    Rejected(Box<Rejection>),
    /// This node cannot append to the partition now.
    Unavailable(PartitionFault),
}

impl From<PartitionFault> for LeaderAppendError {
    fn from(fault: PartitionFault) -> Self {
        Self::Unavailable(fault)
    }
}

impl Partition {
    /// Appends a producer's batch, unless too few replicas are in sync for acks=all.
    ///
    /// The batch is validated without a lock. Small batches are written on the current
    /// thread if the log is not locked, all others on the blocking pool.
    pub async fn append(
        self: &Arc<Self>,
        records: Bytes,
        verification: TransactionVerification,
        requires_min_isr: bool,
    ) -> Result<LogAppendInfo, LeaderAppendError> {
        self.append_metered(records, verification, requires_min_isr, None)
            .await
    }

    /// Like `append`, but `meter` is charged with the time that other threads spend on
    /// decompressing the batch, so that it counts for the producer's quota.
    pub async fn append_metered(
        self: &Arc<Self>,
        records: Bytes,
        verification: TransactionVerification,
        requires_min_isr: bool,
        meter: Option<Arc<dyn TimeMeter>>,
    ) -> Result<LogAppendInfo, LeaderAppendError> {
        let role = self.check_leader(-1)?;
        let origin = AppendOrigin::Client;
        self.append_as_leader(role, records, origin, verification, requires_min_isr, meter)
            .await
    }

    /// Appends a batch of a coordinator, if this node is still the leader in `epoch` and enough
    /// replicas are in sync. Returns the offset after the batch.
    pub async fn append_coordinator_records(
        self: &Arc<Self>,
        epoch: LeaderEpoch,
        records: Bytes,
        verification: TransactionVerification,
    ) -> Result<i64, LeaderAppendError> {
        let role = self.check_leader(epoch.0)?;
        let origin = AppendOrigin::Coordinator;
        self.append_as_leader(role, records, origin, verification, true, None)
            .await
            .map(|appended| appended.last_offset + 1)
    }

    /// Appends a batch of a coordinator like `append_coordinator_records`, but returns `None` if
    /// that has to wait.
    pub fn try_append_coordinator_records(
        &self,
        epoch: LeaderEpoch,
        records: &Bytes,
        verification: TransactionVerification,
    ) -> Option<Result<(), LeaderAppendError>> {
        let role = match self.check_leader(epoch.0) {
            Ok(role) => role,
            Err(fault) => return Some(Err(fault.into())),
        };
        if !role.has_min_isr() {
            return Some(Err(PartitionFault::NotEnoughReplicas.into()));
        }
        if records.len() > INLINE_BYTES {
            return None;
        }
        self.write_inline(|log| {
            let origin = AppendOrigin::Coordinator;
            let checked = self.validate_batch(records, origin)?;
            self.append_locked(log, checked, origin, verification, &role)
                .map(drop)
        })
    }

    /// Validates a batch and appends it in the epoch of `role`. Each of the two steps runs on the
    /// current thread if it is cheap and need not wait.
    pub(crate) async fn append_as_leader(
        self: &Arc<Self>,
        role: Arc<LeaderAndIsr>,
        records: Bytes,
        origin: AppendOrigin,
        verification: TransactionVerification,
        requires_min_isr: bool,
        meter: Option<Arc<dyn TimeMeter>>,
    ) -> Result<LogAppendInfo, LeaderAppendError> {
        if role.is_mirrored() && !self.mirror_admits(&role, origin) {
            return Err(PartitionFault::Mirrored.into());
        }
        if requires_min_isr && !role.has_min_isr() {
            return Err(PartitionFault::NotEnoughReplicas.into());
        }

        // Validation runs where its cost is acceptable. A small plain batch is validated here. A
        // compressed one is tried here within a limit, and otherwise goes to other threads. A large
        // plain batch is validated by the job that writes it, which leaves `checked` empty for now.
        let needs_codec = batch::is_compressed(&records)
            || (records.len() > INLINE_BYTES
                && self
                    .reader()
                    .config()
                    .compression
                    .is_some_and(|it| it.codec != Codec::None));
        let mut checked = if needs_codec {
            let valid = self.validate_immediately(
                &records,
                &self.validation_context(&self.reader().config(), origin),
            );
            Some(match valid {
                Some(batch) => batch.shared_with(&records),
                None => {
                    Box::pin(self.validate_on_other_thread(records.clone(), origin, meter)).await?
                }
            })
        } else if records.len() <= INLINE_BYTES {
            Some(self.validate_batch(&records, origin)?)
        } else {
            None
        };
        // Recompression can make a small batch large.
        let is_small = |it: &ValidatedBatch| it.records_len() <= INLINE_BYTES;
        if checked.as_ref().is_some_and(is_small)
            && let Some(Some(appended)) = self.write_inline(|mut log| {
                let batch = checked.take_if(|it| {
                    log.first_batch_that_may_sync(
                        once(it.header),
                        role.leader_epoch,
                        clock::wall_ms(),
                    )
                    .is_none()
                })?;
                Some(self.append_locked(log, batch, origin, verification, &role))
            })
        {
            return appended;
        }
        let this = self.clone();
        let work = move || {
            let batch = match checked {
                Some(batch) => batch,
                None => this.validate_batch(&records, origin)?,
            };
            this.write_locked(|log| this.append_locked(log, batch, origin, verification, &role))?
        };
        Box::pin(self.run_blocking_write(work)).await?
    }

    /// Validates a batch on the threads for codecs. A codec can need far more time and memory than
    /// the size of a batch suggests, and must not occupy the threads that write to a disk.
    async fn validate_on_other_thread(
        self: &Arc<Self>,
        records: Bytes,
        origin: AppendOrigin,
        meter: Option<Arc<dyn TimeMeter>>,
    ) -> Result<ValidatedBatch, LeaderAppendError> {
        let this = self.clone();
        let validated = self.background.validations.run(meter, move |attempt| {
            let config = this.reader().config();
            let context = this.validation_context(&config, origin);
            // A short attempt gives up on a batch that is large after decompression, which is then
            // left to a long one. The short attempts that run at once divide a sixteenth of the
            // node's memory, but each gets between 2 and 32 MiB.
            let share = config.node_bytes / 16 / short_attempts_max() as u64;
            match attempt {
                Attempt::Short => {
                    validator::validate_if_small(&records, &context, share.clamp(2 << 20, 32 << 20))
                }
                Attempt::Long => Some(validator::validate_batch(&records, &context)),
            }
        });
        let validated = validated
            .await
            .ok_or_else(|| PartitionFault::from(JobError::Panicked))?;
        validated.map_err(|no| LeaderAppendError::Rejected(Box::new(no)))
    }

    fn validate_batch(
        &self,
        records: &Bytes,
        origin: AppendOrigin,
    ) -> Result<ValidatedBatch, LeaderAppendError> {
        let config = self.reader().config();
        validator::validate_batch(records, &self.validation_context(&config, origin))
            .map_err(|no| LeaderAppendError::Rejected(Box::new(no)))
    }

    pub(super) fn validation_context<'a>(
        &'a self,
        config: &'a LogConfig,
        origin: AppendOrigin,
    ) -> ValidationContext<'a> {
        ValidationContext {
            config,
            origin,
            partition: &self.name,
            now_ms: clock::wall_ms(),
            log_start_offset: self.reader().log_start_offset(),
        }
    }

    /// Checks that this node still leads in the epoch of `role`.
    ///
    /// The role was read before the append waited for the lock of the log, which the caller now
    /// holds. A change of the leader epoch takes that lock too, so the result stays true until the
    /// batch is written.
    pub(super) fn check_append(
        &self,
        log: &Log,
        role: &LeaderAndIsr,
    ) -> Result<(), PartitionFault> {
        let epoch = self.leadership().state().leader_epoch;
        if epoch != role.leader_epoch || self.is_removed() || self.is_outdated(role) {
            return Err(PartitionFault::NotLeader);
        }
        if self.is_offline() {
            return Err(PartitionFault::Offline);
        }

        // When this node became the leader, `start_leader_epoch` removed all higher epochs from the
        // log. Finding one here is therefore a bug.
        let latest = log.latest_epoch().unwrap_or(epoch);
        Invariant::EpochsRise
            .check_order(latest.0.into(), epoch.0.into())
            .map_err(|violation| self.stop(violation))
    }

    /// Appends a validated batch to the locked log, releases the lock, and wakes the waiting
    /// requests.
    fn append_locked(
        &self,
        mut log: MutexGuard<'_, Log>,
        batch: ValidatedBatch,
        origin: AppendOrigin,
        verification: TransactionVerification,
        role: &LeaderAndIsr,
    ) -> Result<LogAppendInfo, LeaderAppendError> {
        self.check_append(&log, role)?;
        let context = AppendContext {
            origin,
            leader_epoch: role.leader_epoch,
            now_ms: clock::wall_ms(),
            verification,
        };
        let has_producer = batch.header.has_producer_id();
        let appended = log.append_validated(batch.borrowed(), context);

        // The lock is released before anybody is woken, so that the next append need not wait for
        // that.
        drop(log);
        if has_producer {
            self.schedule_producer_expiry();
            self.watch_open_transaction();
        }
        self.after_appends(&appended);
        self.append_result(appended, role)
    }

    /// Appends batches of another log with their offsets: as the leader with `role`, or else before
    /// any election. `select` chooses them while the log is locked. Blocks on disk I/O.
    pub(super) fn append_copies<E: From<PartitionFault>>(
        &self,
        role: Option<&LeaderAndIsr>,
        select: impl FnOnce(&Log) -> Result<Bytes, E>,
    ) -> Result<(), E> {
        let failed = |error| match error {
            FollowerAppendError::Fault(fault) => self.write_failed(fault),
            FollowerAppendError::UnexpectedOffset { .. } | FollowerAppendError::Corrupt(_) => {
                PartitionFault::OffsetOutOfRange
            }
        };
        let appended = self.write_locked(|mut log| {
            role.map_or(Ok(()), |it| self.check_append(&log, it))?;
            let batches = select(&log)?;
            let appended = log.append_as_follower(&batches, clock::wall_ms());
            appended.map_err(|error| E::from(failed(error)))
        })??;
        self.schedule_producer_expiry();
        if role.is_some() {
            self.after_appends(&appended);
        }
        Ok(())
    }

    /// Converts the result of the log to that for the producer, and reports a failed write.
    pub(super) fn append_result(
        &self,
        appended: Result<LogAppendInfo, AppendError>,
        role: &LeaderAndIsr,
    ) -> Result<LogAppendInfo, LeaderAppendError> {
        match appended {
            // The write has hung on its disk until another replica took over. That replica lacks
            // the batch, so even a producer with acks=1 gets an error and sends it again.
            Ok(_) if self.is_outdated(role) => Err(PartitionFault::NotLeader.into()),
            Ok(appended) => Ok(appended),
            Err(AppendError::Rejected(rejection)) => Err(LeaderAppendError::Rejected(rejection)),
            Err(AppendError::Fault(fault)) => Err(self.write_failed(fault).into()),
        }
    }

    /// Does what follows appends, without the lock of the log: schedules flushes and checkpoints,
    /// advances the high watermark, and wakes the fetches of followers.
    pub(crate) fn after_appends<'a>(&self, appends: impl IntoIterator<Item = &'a LogAppendInfo>) {
        let mut has_grown = false;
        for appended in appends {
            // This also applies to a duplicate, whose first copy may not be flushed yet.
            if appended.flush_deadline != FlushDeadline::NoDeadline {
                self.schedule_required_flush(appended);
            }
            if appended.rolled {
                self.background.request_flush(&self.name);
            }
            self.count_for_write_behind(appended.size);
            has_grown |= !appended.is_duplicate;
        }
        if !has_grown {
            return;
        }
        self.background.request_checkpoint();
        self.handle_event(Leadership::appended);
        self.log_end_waiters().wake_all();
    }

    /// See [`Log::has_predecessor_of`].
    pub async fn has_predecessor_of(self: &Arc<Self>, batch: batch::BatchHeader) -> Option<bool> {
        let found = self.with_log_async(move |log| log.has_predecessor_of(&batch));
        found.await.unwrap_or(None)
    }

    pub async fn producer_count(self: &Arc<Self>) -> usize {
        self.with_log_async(|log| log.producer_count())
            .await
            .unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dirs::moves_test::{ME, TestNode};
    use crate::metadata_updates_test::{apply, creation_on, election, topic_id};
    use barnabas_base::NodeId;
    use barnabas_os::testkit::TempDir;

    #[tokio::test]
    async fn an_append_is_refused_if_its_role_has_ended_while_it_waited() {
        let events: [fn(&TestNode, &Partition); 3] = [
            |node, _| drop(apply(&node.manager, [election(1, &[NodeId(2)])])),
            |_, partition| partition.announce_epoch(LeaderEpoch(1)),
            |_, partition| partition.mark_offline(),
        ];
        for event in events {
            let dir = TempDir::in_memory();
            let node = TestNode::start_on(&[dir.path().to_owned()], None, 0);
            apply(&node.manager, creation_on(1, &[ME, NodeId(2)]));
            let partition = node.manager.partition(topic_id(1), 0).unwrap();
            let role = partition.check_leader(0).unwrap();
            event(&node, &partition);
            let records = barnabas_log::testkit::batch(1, 10);
            let proof = TransactionVerification::NotRequired;
            let origin = AppendOrigin::Client;
            let appended = partition.append_as_leader(role, records, origin, proof, true, None);
            let Err(LeaderAppendError::Unavailable(fault)) = appended.await else {
                panic!("the append was not refused");
            };
            if partition.is_offline() {
                assert!(matches!(fault, PartitionFault::Offline));
            } else {
                assert!(matches!(fault, PartitionFault::NotLeader));
            }
            assert_eq!(partition.reader().log_end_offset(), 0);
        }
    }
}
