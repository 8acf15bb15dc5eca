//! Deletes old segments by age and size, at most every `log.retention.check.interval.ms`
//! (LogManager.cleanupLogs).

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::rounds::RoundDelays;
use crate::changed_partitions::WallClockMs;
use crate::manager::ReplicaManager;
use crate::partition::Partition;
use crate::partition::config::duration_from_ms;
use barnabas_base::logging::{info, warn};
use barnabas_log::record_ages::RecordAges;
use barnabas_log::retention::{DeletionReason, RetentionPlan};
use barnabas_os::clock;
use barnabas_os::tasks::Tasks;

const LOGGER: &str = "barnabas::replica::background::retention";

impl Partition {
    /// Deletes segments by age and size. Returns the wall-clock time in milliseconds at which to
    /// check the partition again.
    pub(crate) fn apply_retention(&self) -> Option<WallClockMs> {
        // Any change from now on queues the partition for the next round.
        self.is_cleanup_queued.store(false, Ordering::Release);
        loop {
            if self.is_removed() || self.is_offline() {
                return None;
            }
            let now_ms = clock::wall_ms();
            let ages = RecordAges::of(&self.name, self.reader());
            if self.is_pinned() {
                return Some(now_ms);
            }
            let verified = match self.reader().verify_segment_ages(now_ms, &ages) {
                // If the segment was deleted or is corrupt, the largest timestamp in its index
                // counts.
                Err(fault) if fault.is_not_found() || fault.is_corruption() => Ok(()),
                verified => verified,
            };
            let high_watermark = self.high_watermark();
            let retained = verified.and_then(|()| {
                self.with_log(|log| {
                    if log.roll_if_aged(now_ms)? {
                        self.flush_in_background();
                    }
                    log.delete_old_segments(high_watermark, now_ms)
                })
            });
            let retained = match retained {
                Ok(retained) => retained,
                Err(fault) => {
                    self.report_fault(&fault);
                    // The log start offset may have risen before the fault.
                    self.wake_all();
                    return fault.is_transient().then_some(now_ms);
                }
            };
            if retained.plan.is_dated_in_future {
                warn!(partition = %self.name, "the oldest records have timestamps in the future and are not deleted by age");
            }
            if retained.plan.segments_to_delete.is_empty() {
                return retained.plan.next_check_ms;
            }
            self.log_deleted_segments(&retained.plan);
            self.background.request_checkpoint();
            self.delete_files_later(retained.deleted_files);

            // Waiting fetches may now be below the log start offset, and must get their error.
            self.wake_all();
            if !retained.has_more {
                return retained.plan.next_check_ms;
            }
        }
    }

    /// Applies retention, and queues the partition for compaction if its topic is compacted now.
    fn run_retention(&self) -> Option<WallClockMs> {
        let next_ms = self.apply_retention();
        if self.reader().config().compact {
            self.queue_for_cleanup();
        }
        next_ms
    }

    fn log_deleted_segments(&self, plan: &RetentionPlan) {
        let log_start = self.reader().log_start_offset();
        for reason in [
            DeletionReason::BelowLogStart,
            DeletionReason::Size,
            DeletionReason::Age,
        ] {
            let why = match reason {
                DeletionReason::BelowLogStart => "they are below the log start offset",
                DeletionReason::Size => "the log is larger than retention.bytes",
                DeletionReason::Age => "they are older than retention.ms",
            };
            let deleted = plan
                .segments_to_delete
                .iter()
                .filter(|(_, is)| *is == reason);
            let segments: Vec<i64> = deleted.map(|(base, _)| *base).collect();
            if !segments.is_empty() {
                info!(partition = %self.name, ?segments, log_start, "deleting segments: {why}");
            }
        }
    }
}

impl ReplicaManager {
    pub(super) fn start_retention(self: &Arc<Self>, tasks: &Tasks) {
        let config = self.options.startup_config();
        let interval = duration_from_ms(config.log_retention_check_interval_ms);
        let first_delay = duration_from_ms(config.log_initial_task_delay_ms);
        let this = self.clone();
        let group = tasks.clone();
        tasks.spawn("retention", async move {
            let changed = &this.background.retention;
            let delays = RoundDelays {
                first: first_delay,
                between: interval,
            };
            this.run_rounds(changed, &group, delays, Partition::run_retention)
                .await;
        });
    }
}
