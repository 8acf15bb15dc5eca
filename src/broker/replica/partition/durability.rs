//! Flushes that produce responses wait for (`flush.messages`) and flushes after a time limit
//! (`flush.ms`).
//!
//! A partition runs one flush at a time for all requests that wait when it begins. A failed sync is
//! never repeated: the log directory goes offline. A flush that only lacks disk space or a file
//! descriptor is repeated.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::config::duration_from_ms;
use super::leadership::Leadership;
use super::partition::Partition;
use crate::background_work::RETRY_DELAY;
use crate::fault::PartitionFault;
use barnabas_log::config::LogConfig;
use barnabas_log::fault::Fault;
use barnabas_log::flush_state::{Flush, FlushDeadline};
use barnabas_log::log::{Log, LogAppendInfo};
use barnabas_metadata::names::SHARE_GROUP_STATE_TOPIC;
use barnabas_os::clock;
use barnabas_os::tasks::Tasks;

/// Maximum number of flushed bytes that a recovery has to scan again, by their batch headers.
const UNCHECKPOINTED_BYTES_MAX: u64 = 4 << 20;

impl Partition {
    /// Schedules the flush that `flush.messages` or `flush.ms` requires after an append.
    pub(super) fn schedule_required_flush(&self, appended: &LogAppendInfo) {
        match appended.flush_deadline {
            FlushDeadline::Immediate => {
                let required = &self.durability.required_end_offset;
                required.fetch_max(appended.last_offset + 1, Ordering::AcqRel);
            }
            FlushDeadline::WithinMs(ms) => {
                let is_scheduled = &self.durability.is_flush_scheduled;
                if !is_scheduled.swap(true, Ordering::AcqRel) {
                    let at = clock::now() + duration_from_ms(ms);
                    self.background.request_flush_at(at, &self.name);
                }
            }
            FlushDeadline::NoDeadline => {}
        }
    }

    /// Requires a flush of the records that `flush.messages` keeps invisible until they are
    /// durable. An append normally does that, but not for records that a recovery has found, or
    /// that an append has written before it failed.
    pub(crate) fn require_flush_of_hidden_records(&self) {
        let end = self.reader().log_end_offset();
        if self.visible_end_offset() < end {
            let required = &self.durability.required_end_offset;
            required.fetch_max(end, Ordering::AcqRel);
        }
    }

    /// Starts a flush if the options now require earlier flushes than `former` did. Records that
    /// are already waiting must not wait longer than new ones. The flush also clears
    /// `is_flush_scheduled`, so that the next append sets a timer with the new `flush.ms`.
    pub(crate) fn flush_if_stricter_than(&self, former: &LogConfig) {
        let config = self.reader().config();
        if config.flush_ms < former.flush_ms || config.flush_messages < former.flush_messages {
            self.flush_in_background();
        }
    }

    pub fn flush_in_background(&self) {
        self.background.request_flush(&self.name);
    }

    /// Whether records below `end_offset` must be flushed before a response may be sent.
    pub fn needs_flush_before_response(&self, end_offset: i64) -> bool {
        self.durability.required_end_offset.load(Ordering::Acquire) >= end_offset
            && self.reader().durable_offset() < end_offset
    }

    /// The end offset of the records that may become visible. Like Kafka, which flushes during the
    /// append (UnifiedLog.append), at most `flush.messages` - 1 visible records are not durable.
    pub(super) fn visible_end_offset(&self) -> i64 {
        let reader = self.reader();
        let undurable = reader.config().flush_messages.max(1) - 1;
        let most = reader.durable_offset().saturating_add(undurable);
        reader.log_end_offset().min(most)
    }

    /// Starts the flush that a response will wait for. Responses wait one after the other, but the
    /// flushes of their partitions need not.
    #[cold]
    pub fn start_required_flush(self: &Arc<Self>, tasks: &Tasks) {
        // One waiting task is enough. It clears the flag before it reads the required offset, so it
        // covers every append that has found the flag set.
        if self.durability.is_flush_queued.swap(true, Ordering::SeqCst) {
            return;
        }
        let this = self.clone();
        tasks.spawn("flush", async move {
            let durability = &this.durability;
            let _turn = durability.flush_lock.lock().await;
            durability.is_flush_queued.swap(false, Ordering::SeqCst);
            let end = durability.required_end_offset.load(Ordering::Acquire);
            if let Err(PartitionFault::Offline) = this.flush_up_to(end).await {
                this.flush_in_background();
            }
        });
    }

    /// Waits until records below `end_offset` are flushed, if a response may not be sent before.
    pub async fn flush_if_required(
        self: &Arc<Self>,
        end_offset: i64,
    ) -> Result<(), PartitionFault> {
        if !self.needs_flush_before_response(end_offset) {
            return Ok(());
        }
        let dir = self.dir();
        let flushed = Box::pin(dir.watch.unless_stuck(self.flush_in_turn(end_offset))).await;
        flushed
            .unwrap_or(Err(PartitionFault::Offline))
            .inspect_err(|fault| {
                if matches!(fault, PartitionFault::Offline) {
                    // The records stay hidden until a stuck disk has flushed them.
                    self.flush_in_background();
                }
            })
    }

    /// Waits until another flush has covered the records below `end_offset`, or until it is this
    /// request's turn to flush them.
    async fn flush_in_turn(self: &Arc<Self>, end_offset: i64) -> Result<(), PartitionFault> {
        // The flush that is running may already cover these records. Waiting only for the lock
        // could then mean waiting for the flush of a later request too, so the end of each flush is
        // also awaited. `turn` lives outside the loop, to keep its place in the queue of the lock.
        let mut turn = pin!(self.durability.flush_lock.lock());
        loop {
            let flushed = self.durability.flushed.notified();
            if !self.needs_flush_before_response(end_offset) {
                return Ok(());
            }
            tokio::select! {
                biased;
                _turn = &mut turn => return self.flush_up_to(end_offset).await,
                () = flushed => {}
            }
        }
    }

    /// Flushes the log on the blocking pool, unless the records below `end_offset` no longer need
    /// it. The caller holds `flush_lock`.
    async fn flush_up_to(self: &Arc<Self>, end_offset: i64) -> Result<(), PartitionFault> {
        if !self.needs_flush_before_response(end_offset) {
            // The flush of another request has covered these records.
            return Ok(());
        }
        let this = self.clone();
        let dir = self.dir();
        let flush = move || {
            let _operation = dir.watch.begin();
            this.flush_now()
        };
        self.run_blocking_write(flush).await?
    }

    /// Flushes everything that was appended so far. Blocks on disk I/O.
    pub(crate) fn flush_now(&self) -> Result<(), PartitionFault> {
        self.flush_with(|log| log.begin_flush())
    }

    /// Waits for a flush that no option requires. Returns whether it has succeeded.
    pub async fn flush(self: &Arc<Self>) -> bool {
        let this = self.clone();
        let dir = self.dir();
        let flush = move || {
            let _operation = dir.watch.begin();
            this.flush_present_records()
        };
        let _turn = self.durability.flush_lock.lock().await;
        self.run_blocking_write(flush).await.unwrap_or(false)
    }

    /// Returns whether all records that the log has now are durable afterwards. Blocks on disk I/O.
    pub(crate) fn flush_present_records(&self) -> bool {
        let log = self.reader();
        let end = self.reader().log_end_offset();

        // A truncation may shorten the log meanwhile. It also makes a running flush count for
        // nothing, so the offset is checked again after a flush that has succeeded.
        let is_durable = || log.durable_offset() >= end.min(log.log_end_offset());
        is_durable() || (self.flush_now().is_ok() && is_durable())
    }

    /// Whether this log is *pruned*: its coordinator deletes the first records once it has written
    /// later ones that replace them.
    pub(crate) fn is_pruned(&self) -> bool {
        &*self.name.topic == SHARE_GROUP_STATE_TOPIC
    }

    /// Flushes a pruned log, so that a loss of power cannot take both the old records and the new
    /// ones. Blocks on disk I/O.
    pub(crate) fn flush_before_pruning(&self) -> Result<(), PartitionFault> {
        if self.is_pruned() {
            self.flush_now()
        } else {
            Ok(())
        }
    }

    /// Flushes a long active segment and stores its end as the start of a later recovery, so that
    /// this needs to scan less. Blocks on disk I/O.
    pub(crate) fn checkpoint_active_segment(&self) {
        if self.with_log(|log| log.is_resume_point_due(UNCHECKPOINTED_BYTES_MAX)) {
            // `flush_with` has already reported the fault.
            let _ = self.flush_with(|log| log.begin_flush_with_resume_point());
        }
    }

    /// Runs one flush, which `begin` starts under the lock of the log. The sync runs without that
    /// lock. Faults are reported here, and a transient one schedules a retry.
    fn flush_with(
        &self,
        begin: impl FnOnce(&mut Log) -> Result<Flush, Fault>,
    ) -> Result<(), PartitionFault> {
        // The kernel reports a failed write to only one sync of a file. If two flushes overlapped,
        // the other one would succeed and acknowledge the lost records. So each flush waits until
        // its predecessor has stored its outcome. That costs little, because it would have to sync
        // the same records anyway.
        let syncing = self.durability.sync_lock.lock();
        if self.is_offline() || self.durability.has_failed.load(Ordering::Acquire) {
            // After a failed sync, the next one can succeed although data was lost.
            return Err(PartitionFault::Offline);
        }

        // The flag is cleared before the flush takes its end offset. An append that still finds it
        // set is covered by this flush, and any later one sets a new timer.
        let is_scheduled = &self.durability.is_flush_scheduled;
        is_scheduled.store(false, Ordering::Release);
        let flush = self.with_log(begin);
        let flushed = flush.and_then(|flush| match flush.sync() {
            Ok(()) => self.with_log(|log| log.finish_flush(&flush)),
            // The log has moved to another directory meanwhile, where all its records are durable.
            Err(fault)
                if fault.is_not_found() && self.with_log(|log| !log.is_flush_valid(&flush)) =>
            {
                Ok(())
            }
            Err(fault) => {
                if !fault.is_transient() && !fault.is_corruption() {
                    self.durability.has_failed.store(true, Ordering::Release);
                }
                Err(fault)
            }
        });
        drop(syncing);
        match flushed {
            Ok(()) => {
                // With `flush.messages`, the high watermark may have been waiting for this flush.
                self.handle_event(Leadership::appended);
                self.durability.flushed.notify_waiters();
                Ok(())
            }
            Err(fault) => {
                if fault.is_transient() {
                    self.background
                        .request_flush_at(clock::now() + RETRY_DELAY, &self.name);
                    if self.visible_end_offset() == self.reader().log_end_offset() {
                        // No records wait for this flush to become visible. On a full disk,
                        // `write_failed` would take the replica out of the ISR at each retry,
                        // although it delays no producer.
                        self.report_fault(&fault);
                        return Err(PartitionFault::write(fault));
                    }
                }
                Err(self.write_failed(fault))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dirs::moves_test::{ME, TestNode};
    use crate::metadata_updates_test::{apply, named_creation, topic_id};
    use crate::testkit::leader;
    use barnabas_base::FastMap;
    use barnabas_log::producers::TransactionVerification;
    use barnabas_log::testkit::batch;
    use barnabas_os::testkit::TempDir;

    /// Appends one record and returns when it must be durable.
    async fn append(partition: &Arc<Partition>) -> FlushDeadline {
        let appended = partition.append(batch(1, 10), TransactionVerification::NotRequired, true);
        appended.await.unwrap().flush_deadline
    }

    #[tokio::test]
    async fn one_flush_serves_all_requests_that_wait_for_it() {
        let dir = TempDir::new();
        let config = LogConfig {
            flush_messages: 1,
            ..LogConfig::default()
        };
        let partition = leader(&dir, config);
        for _ in 0..5 {
            assert_eq!(append(&partition).await, FlushDeadline::Immediate);
        }
        assert!(partition.needs_flush_before_response(1));
        assert!(partition.needs_flush_before_response(5));
        // The records are not visible before the flush.
        assert_eq!(partition.high_watermark(), 0);
        partition.flush_if_required(2).await.unwrap();
        assert_eq!(partition.high_watermark(), 5);
        assert!(!partition.needs_flush_before_response(5));
        assert_eq!(partition.reader().durable_offset(), 5);
        assert_eq!(partition.with_log(|log| log.recovery_point()), 5);
    }

    #[tokio::test]
    async fn a_failed_directory_is_not_flushed_again() {
        let dir = TempDir::new();
        let partition = leader(&dir, LogConfig::default());
        append(&partition).await;
        partition.flush_now().unwrap();
        append(&partition).await;
        partition.mark_offline();
        assert!(matches!(
            partition.flush_now(),
            Err(PartitionFault::Offline)
        ));
        assert_eq!(partition.with_log(|log| log.recovery_point()), 1);
    }

    #[tokio::test]
    async fn a_flush_that_begins_during_a_failing_one_fails_too() {
        let dir = TempDir::new();
        let partition = leader(&dir, LogConfig::default());
        append(&partition).await;
        let durability = &partition.durability;
        let second = std::thread::scope(|scope| {
            let first = durability.sync_lock.lock();
            let second = scope.spawn(|| partition.flush_now());
            // A flush that did not wait would finish in this time.
            clock::block_thread(duration_from_ms(100));
            durability.has_failed.store(true, Ordering::Release);
            drop(first);
            second.join().unwrap()
        });
        assert!(matches!(second, Err(PartitionFault::Offline)));
        assert_eq!(partition.with_log(|log| log.recovery_point()), 0);
    }

    #[tokio::test]
    async fn responses_wait_for_a_flush_only_if_the_topic_requires_it() {
        let dir = TempDir::new();
        let config = LogConfig {
            flush_messages: 3,
            flush_ms: 1000,
            ..LogConfig::default()
        };
        let partition = leader(&dir, config);
        assert_eq!(append(&partition).await, FlushDeadline::WithinMs(1000));
        assert!(!partition.needs_flush_before_response(1));
        let planned = partition.background.next_due_time().unwrap();
        assert!(planned > clock::now() && planned <= clock::now() + duration_from_ms(1000));
        append(&partition).await;
        assert_eq!(partition.high_watermark(), 2);
        assert_eq!(append(&partition).await, FlushDeadline::Immediate);
        assert!(partition.needs_flush_before_response(3));
        // The third record is visible only after a flush.
        assert_eq!(partition.high_watermark(), 2);
        partition.flush_now().unwrap();
        assert!(!partition.needs_flush_before_response(3));
        assert_eq!(partition.high_watermark(), 3);
    }

    #[tokio::test]
    async fn only_a_pruned_log_is_flushed_before_its_records_are_deleted() {
        for (topic, is_pruned) in [(SHARE_GROUP_STATE_TOPIC, true), ("plain", false)] {
            let dir = TempDir::in_memory();
            let node = TestNode::start_on(&[dir.path().to_owned()], None, 0);
            apply(&node.manager, named_creation(topic, 1, &[ME]));
            let partition = node.manager.partition(topic_id(1), 0).unwrap();
            let log = partition.reader();
            append(&partition).await;
            append(&partition).await;
            assert_eq!(partition.delete_records(1).await.unwrap(), 1);
            assert_eq!(log.durable_offset() == 2, is_pruned, "{topic}");

            append(&partition).await;
            let ends = FastMap::from_iter([(partition.key(), 2)]);
            node.manager.delete_records_below(&ends).unwrap();
            assert_eq!(log.log_start_offset(), 2);
            assert_eq!(log.durable_offset() == 3, is_pruned, "{topic}");
        }
    }

    #[tokio::test]
    async fn only_stricter_options_flush_the_waiting_records() {
        let dir = TempDir::in_memory();
        let limits = |flush_messages, flush_ms| LogConfig {
            flush_messages,
            flush_ms,
            ..LogConfig::default()
        };
        let partition = leader(&dir, limits(10, 1000));
        for (former, is_flushed) in [
            (limits(10, 1000), false),
            (limits(9, 999), false),
            (limits(11, 1000), true),
            (limits(10, 1001), true),
        ] {
            partition.flush_if_stricter_than(&former);
            let due = partition.background.take_due_work(clock::now());
            assert_eq!(due.flushes.contains(&partition.name), is_flushed);
        }
    }

    #[tokio::test]
    async fn a_periodic_checkpoint_flushes_only_a_segment_with_many_durable_bytes() {
        let dir = TempDir::in_memory();
        let partition = leader(&dir, LogConfig::default());
        let large = batch(1, 900 << 10);
        for (batches, durable) in [(4, 4), (1, 7)] {
            for _ in 0..batches {
                let proof = TransactionVerification::NotRequired;
                partition.append(large.clone(), proof, true).await.unwrap();
            }
            partition.flush_now().unwrap();
            append(&partition).await;
            partition.checkpoint_active_segment();
            assert_eq!(partition.reader().durable_offset(), durable);
        }
    }
}
