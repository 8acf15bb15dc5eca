//! Compacts logs in the background, like Kafka's LogCleaner. Rounds are at least
//! `log.cleaner.backoff.ms` apart and visit partitions that changed or have records that became old
//! enough. Among the logs that a round finds in a directory, the dirtiest comes first.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;

use super::dir_jobs::NextVisits;
use crate::changed_partitions::{PartitionKey, WallClockMs};
use crate::cleaner_stats::{CleanerStats, UncleanableLogs, as_percent, recopy_percent};
use crate::manager::ReplicaManager;
use crate::partition::config::duration_from_ms;
use crate::partition::{FetchIsolation, Partition};
use barnabas_base::logging::{debug, error, info};
use barnabas_config::BrokerConfig;
use barnabas_log::clean::cleanable::CleanableRange;
use barnabas_log::clean::cleaner::{
    self, CleanerBuffers, CleaningError, CleaningJob, CleaningSignal, CompactionStats,
};
use barnabas_log::dirs::Checkpoints;
use barnabas_log::dirs::log_dir::LogDir;
use barnabas_log::fault::Fault;
use barnabas_log::record_ages::RecordAges;
use barnabas_os::clock;
use barnabas_os::memory;
use barnabas_os::tasks::{self, Tasks};

const LOGGER: &str = "barnabas::replica::background::log_cleaner";

/// Time between two progress messages of a long compaction.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);
/// Number of bytes between two checks of the I/O rate limit.
const THROTTLE_STEP_BYTES: u64 = 64 << 10;

/// A partition whose log has enough dirty records to be compacted.
struct Candidate {
    partition: Arc<Partition>,
    dir: Arc<LogDir>,
    part: CleanableRange,
    /// The generation of the partition's compaction lock in which `part` was selected.
    generation: u32,
}

impl Partition {
    /// Applies retention, and finds the part of the log to compact. Also returns the wall-clock
    /// time in milliseconds at which to check the partition again.
    fn candidate_and_next_check_ms(self: &Arc<Self>) -> (Option<Candidate>, Option<WallClockMs>) {
        let next_ms = self.apply_retention();
        let is_compacted = self.reader().config().compact;
        if !self.may_be_cleaned() || !is_compacted || self.is_uncleanable.load(Ordering::Acquire) {
            return (None, next_ms);
        }
        if self.is_pinned() {
            // A backup needs the segments as they are, so the partition is checked again in the
            // next round.
            return (None, Some(clock::wall_ms()));
        }

        // The generation is read before the range is chosen. If a truncation comes at any later
        // time, the compaction finds another generation and does not use this range.
        let generation = self.compaction.generation();
        let stable = self.offsets().end_offset(FetchIsolation::TxnCommitted);
        let dir = self.dir();
        let cleaned_to = dir.cleaned_to(&self.name);
        let now_ms = clock::wall_ms();
        let ages = RecordAges::of(&self.name, self.reader());
        match self
            .reader()
            .cleanable_range(stable, cleaned_to, now_ms, &ages)
        {
            Ok(part) => {
                let next_ms = [next_ms, part.next_check_ms].into_iter().flatten().min();
                let candidate = part.is_due.then(|| Candidate {
                    partition: self.clone(),
                    dir,
                    part,
                    generation,
                });
                (candidate, next_ms)
            }
            // A truncation has changed the files, and queues the partition again.
            Err(_) if self.compaction.generation() != generation => (None, next_ms),
            Err(fault) => {
                self.handle_clean_fault(fault);
                (None, next_ms)
            }
        }
    }

    /// Takes the directory offline after a disk error, and tries again after a transient one. A log
    /// that cannot be parsed is excluded from compaction
    /// (LogCleanerManager.markPartitionUncleanable).
    fn handle_clean_fault(&self, fault: Fault) {
        if fault.is_transient() {
            self.queue_for_cleanup();
        }
        if let Fault::Disk { .. } = fault {
            return self.report_fault(&fault);
        }
        self.is_uncleanable.store(true, Ordering::Release);
        error!(partition = %self.name, %fault, "a log is not compacted any more");
    }

    /// Whether the log may be compacted. During a move its segments are being copied, so it is
    /// compacted afterwards (LogManager.abortAndPauseCleaning).
    fn may_be_cleaned(&self) -> bool {
        !self.is_removed() && !self.is_offline() && !self.is_moving()
    }

    /// Logs a finished compaction, and stores in the cleaner checkpoint how far it got.
    fn finish_cleaning(
        &self,
        candidate: &Candidate,
        cleaned: &CompactionStats,
        duration: Duration,
    ) {
        let Candidate { dir, part, .. } = candidate;
        info!(
            partition = %self.name,
            dirty_from = part.first_dirty,
            dirty_to = cleaned.end_offset,
            index_bytes_read = cleaned.map_bytes_read,
            index_records_read = cleaned.map_records_read,
            bytes_read = cleaned.bytes_read,
            bytes_written = cleaned.bytes_written,
            records_read = cleaned.records_read,
            records_written = cleaned.records_written,
            keyless_records = cleaned.invalid_records,
            clean_time_secs = duration.as_secs_f64(),
            buffer_utilization_percent = as_percent(cleaned.map_utilization),
            cleaner_recopy_percent = recopy_percent(cleaned),
            compaction_delay_secs = part.delay_ms / 1000,
            "a log is compacted"
        );
        if cleaned.end_offset < part.first_uncleanable {
            // The key map was full, so another compaction is needed for the remaining records.
            self.queue_for_cleanup();
        }
        self.background.request_checkpoint();
        if self.is_moving() || !Arc::ptr_eq(dir, &self.dir()) {
            // The new directory may have a copy of the records before this compaction.
            self.queue_for_cleanup();
        } else if let Err(fault) = dir.set_cleaner_offset(&self.name, Some(cleaned.end_offset)) {
            self.report_fault(&fault);
        }
        if self.is_removed() {
            // The partition was deleted during the compaction. Its checkpoint must not apply to a
            // new topic of the same name. A failed write is corrected by the next update of the
            // file.
            let _ = dir.set_cleaner_offset(&self.name, None);
        }
    }
}

impl ReplicaManager {
    pub(super) fn start_log_cleaner(self: &Arc<Self>, tasks: &Tasks) {
        if !self.options.startup_config().log_cleaner_enable {
            return;
        }
        let this = self.clone();
        let group = tasks.clone();
        let work = async move { this.run_log_cleaner(&group).await };
        tasks.spawn("log-cleaner", work);
        tasks.spawn("compactions", self.clone().run_compactions(tasks.clone()));
    }

    pub fn cleaner_stats(&self) -> CleanerStats {
        let mut stats = self.cleaner_stats.lock().stats();
        stats.uncleanable = self
            .dirs()
            .dirs()
            .iter()
            .map(|dir| UncleanableLogs {
                directory: dir.path().to_owned(),
                ..UncleanableLogs::default()
            })
            .collect();
        for partition in self.partitions() {
            if !partition.is_uncleanable.load(Ordering::Acquire) {
                continue;
            }
            let dir = partition.dir();
            let mut all = stats.uncleanable.iter_mut();
            if let Some(logs) = all.find(|it| it.directory == dir.path()) {
                logs.partitions += 1;
                logs.bytes += partition.reader().size();
            }
        }
        stats
    }

    async fn run_log_cleaner(self: Arc<Self>, tasks: &Tasks) {
        let job = |_, keys| -> BoxFuture<'static, _> {
            let this = self.clone();
            let visited = tasks::spawn_blocking(move || this.queue_candidates(keys));
            Box::pin(async { visited.await.unwrap_or_default() })
        };
        let pause = || duration_from_ms(self.options.current().config.log_cleaner_backoff_ms);
        self.run_job_rounds(
            &self.background.cleaning,
            tasks,
            Duration::ZERO,
            &pause,
            &job,
        )
        .await;
    }

    /// Queues the partitions that need a compaction. Returns the partitions to check again without
    /// a change, with the wall-clock time in milliseconds.
    fn queue_candidates(&self, keys: HashSet<PartitionKey>) -> NextVisits {
        let mut candidates = Vec::new();
        let mut next = Vec::new();
        for key in keys {
            let partition = self.partition(key.0, key.1);
            let Some(partition) = partition.filter(|_| !self.compactions.postpone_if_busy(key))
            else {
                continue;
            };
            let (candidate, next_ms) = partition.candidate_and_next_check_ms();
            candidates.extend(candidate);
            next.extend(next_ms.map(|next_ms| (key, next_ms)));
        }
        candidates.sort_by(|a, b| b.part.dirty_ratio().total_cmp(&a.part.dirty_ratio()));
        let ratios = candidates.iter().map(|it| it.part.dirty_ratio());
        self.cleaner_stats.lock().begin_round(ratios);
        if self.options.current().config.log_cleaner_threads > 0 {
            self.compactions
                .add(candidates.into_iter().map(|it| it.partition));
        }
        next
    }

    /// Applies retention, and compacts a log as far as that is due, without waiting for a round.
    pub(super) fn clean_now(&self, partition: &Arc<Partition>, tasks: &Tasks) {
        let config = &self.options.current().config;
        if !config.log_cleaner_enable || config.log_cleaner_threads == 0 {
            partition.apply_retention();
            return;
        }

        // This changes the generation, so that a regular round drops a range which it has chosen
        // before this compaction.
        let _exclusive = partition.compaction.interrupt();
        let mut compacted_from = None;
        // A full key map leaves a part of the range for the next pass.
        while let (Some(candidate), _) = partition.candidate_and_next_check_ms()
            && compacted_from < Some(candidate.part.first_dirty)
        {
            compacted_from = Some(candidate.part.first_dirty);
            self.compact(&candidate, tasks);
        }
    }

    /// Chooses the range of a log, and compacts it under its compaction lock. If there is none any
    /// more, or a truncation makes it outdated, the next round visits the partition again.
    pub(super) fn compact_if_due(&self, partition: &Arc<Partition>, tasks: &Tasks) {
        if let (Some(candidate), _) = partition.candidate_and_next_check_ms()
            && let Some(_running) = partition.compaction.begin(candidate.generation)
        {
            self.compact(&candidate, tasks);
        } else {
            partition.queue_for_cleanup();
        }
    }

    /// Compacts the chosen range of one log. The caller holds the compaction lock of the partition.
    fn compact(&self, candidate: &Candidate, tasks: &Tasks) {
        let Candidate {
            partition, part, ..
        } = candidate;
        let is_interrupted = || {
            partition.compaction.generation() != candidate.generation
                || partition.is_pinned()
                || !partition.reader().config().compact
        };
        if partition.is_pinned() {
            return partition.queue_for_cleanup();
        }
        let started = clock::now();
        debug!(partition = %partition.name, ?part, "a log is being compacted");

        // The high watermark is checkpointed first. After a crash it starts from the checkpoint,
        // and with an older one, consumers could find a key's old value removed and its new value
        // not visible yet.
        let files = Checkpoints {
            high_watermarks: true,
            ..Checkpoints::default()
        };
        self.write_checkpoints(&partition.dir(), files);
        let mut progress = CleaningProgress::new(started);

        // The counter rises before and after the compaction, so that the backup can detect one that
        // has overlapped with its copy.
        partition.compaction.steps.fetch_add(1, Ordering::SeqCst);
        let cleaned = cleaner::clean_log(CleaningJob {
            log: &partition.log,
            range: *part,
            memory: memory_per_thread(&self.options.current().config),
            now_ms: clock::wall_ms(),
            // A replica that is out of sync may have a record but not yet its tombstone or marker.
            // If these were removed here, it would keep that record for good.
            keeps_expired: !partition.leader_and_isr().has_all_in_sync(),
            // The partition has reported the fault.
            flush: &mut || partition.flush_now().map_err(|_| CleaningError::Aborted),
            throttle: &mut |bytes| {
                let throttled = progress.add_bytes(bytes, partition);
                if throttled > 0 {
                    self.cleaner_stats.lock().record_io(throttled);
                    let rate = || {
                        let options = self.options.current();
                        options.config.log_cleaner_io_max_bytes_per_second
                    };
                    self.cleaner_throttler
                        .throttle(throttled, rate, tasks, is_interrupted);
                }
                if tasks.is_stopping() || is_interrupted() || !partition.may_be_cleaned() {
                    CleaningSignal::Stop
                } else {
                    CleaningSignal::Continue
                }
            },
            on_replaced: &mut |files| partition.delete_files_later(files),
        });
        partition.compaction.steps.fetch_add(1, Ordering::SeqCst);
        match cleaned {
            Ok(cleaned) => {
                let took = clock::now().duration_since(started);
                let stats = &self.cleaner_stats;
                stats
                    .lock()
                    .record_compaction(&cleaned, took, part.delay_ms);
                partition.finish_cleaning(candidate, &cleaned, took);
            }
            Err(CleaningError::Aborted) => partition.queue_for_cleanup(),
            // The files of a deleted partition are gone, so errors are expected.
            Err(CleaningError::Fault(_)) if partition.is_removed() => {}
            Err(CleaningError::Fault(fault)) => partition.handle_clean_fault(fault),
        }
    }
}

/// Divides the memory for compaction between the worker threads.
fn memory_per_thread(config: &BrokerConfig) -> CleanerBuffers {
    let threads = u64::try_from(config.log_cleaner_threads)
        .unwrap_or(1)
        .max(1);
    let bytes = u64::try_from(config.log_cleaner_dedupe_buffer_size).unwrap_or(0);
    // The maps get at most an eighth of the node's memory, because the default of the option would
    // be half of a small node. A smaller map only needs more passes.
    let bytes = bytes.min(memory::of_node(config.node_memory_bytes) as u64 / 8);
    let io_bytes = u64::try_from(config.log_cleaner_io_buffer_size).unwrap_or(0);
    CleanerBuffers {
        map_bytes: bytes / threads,
        load_factor: config.log_cleaner_io_buffer_load_factor,
        // Each thread has two buffers of this size, one for reading and one for writing.
        io_bytes: usize::try_from(io_bytes / threads / 2).unwrap_or(0),
    }
}

/// Counts the bytes of one compaction, for its progress messages and for the rate limit.
struct CleaningProgress {
    started: Instant,
    last_message_at: Instant,
    bytes: u64,
    /// The bytes that have not been passed to the throttler yet.
    unthrottled_bytes: u64,
}

impl CleaningProgress {
    fn new(now: Instant) -> Self {
        Self {
            started: now,
            last_message_at: now,
            bytes: 0,
            unthrottled_bytes: 0,
        }
    }

    /// Counts processed bytes, and returns those to pass to the throttler now.
    fn add_bytes(&mut self, bytes: u64, partition: &Partition) -> u64 {
        self.bytes += bytes;
        self.unthrottled_bytes += bytes;
        if self.unthrottled_bytes < THROTTLE_STEP_BYTES {
            return 0;
        }
        let now = clock::now();
        if now.duration_since(self.last_message_at) >= PROGRESS_INTERVAL {
            self.last_message_at = now;
            let secs = now.duration_since(self.started).as_secs();
            let mib = self.bytes >> 20;
            info!(partition = %partition.name, mib, secs, "a log is being compacted");
        }
        std::mem::take(&mut self.unthrottled_bytes)
    }
}
