//! The log of one partition: append, delete old segments, rename and remove files
//! (org.apache.kafka.storage.internals.log.UnifiedLog and LocalLog).
//!
//! The owner of a log holds it behind a mutex, never across an await. Readers use [`super::read`]
//! instead, without that mutex. A failed append leaves the log unchanged; the caller decides
//! whether the log directory can still be used.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::active_segment::ActiveSegmentState;
use super::config::LogConfig;
use super::contiguous::ContiguousRange;
use super::fault::{Fault, WithPath};
use super::file_cache::{FileCache, LazyFile};
use super::flush_state;
use super::layout::{self, SegmentFile};
use super::leader_epochs::LeaderEpochs;
use super::lost_tail::LostTail;
use super::mark::Mark;
use super::producers::takeover::Takeover;
use super::producers::{
    ActiveProducer, AppendDecision, AppendOrigin, EndTxnMarker, OpenTransaction, PRODUCER_BYTES,
    Producers, ProgressCheck, TransactionVerification, TransactionalWrite, VerificationGuard,
};
use super::read::{LogReader, SharedState, floor_segment};
use super::record_ages::{self, RecordAges};
use super::rejection::{ProducerFault, Rejection, RejectionReason};
use super::segment::recent_batches::{PositionLimit, RecentBatches};
use super::segment::{AppendedBatch, Segment};
use super::validator::ValidatedBatch;
use barnabas_base::invariant::Invariant;
use barnabas_base::{LeaderEpoch, TopicId, TopicPartition};
use barnabas_os::clock_jumps;
use barnabas_os::disk::with_suffix;
use barnabas_os::memory;
use barnabas_os::reserve::Spending;
use barnabas_protocol::records::batch::{Batch, BatchHeader};
use barnabas_protocol::records::control::ControlRecord;
use barnabas_protocol::records::record::Records;

/// How long a producer must have been silent before a node that is short of memory forgets it. This
/// is far longer than producers retry a batch by default: two minutes in Java, and five in
/// librdkafka.
const SILENCE_MIN_MS: i64 = 30 * 60_000;

/// The largest size of a control batch that is parsed as a transaction marker.
const MARKER_BYTES_MAX: u64 = 1 << 16;

/// The writable side of the log of one partition.
#[derive(Debug)]
pub struct Log {
    pub(super) partition: TopicPartition,
    pub(super) dir: PathBuf,
    pub(super) cache: Arc<FileCache>,
    /// The offsets, segments and options that readers see without locking the log.
    pub(super) shared: Arc<SharedState>,
    /// All segments, oldest first. There is always at least one, and the last is the active one.
    pub(super) segments: Vec<Arc<Segment>>,
    pub(super) producers: Producers,
    pub(super) epochs: LeaderEpochs,
    pub(super) active_state: ActiveSegmentState,
    pub(super) flush: flush_state::FlushState,
    /// The number of batches whose positions the segments keep in memory.
    pub(super) recent_batch_count: usize,
    pub(super) recent_batch_limit: PositionLimit,
    /// Whether anything was written since the log was opened after an orderly stop.
    pub(super) is_modified: bool,
    /// Whether this process has created the directory.
    pub(super) is_dir_new: bool,
    pub(super) dir_durability: DirDurability,
    pub(super) epoch_file: EpochFile,
    /// Set until the first append creates the directory of the log.
    pub(super) pending_creation: Option<PendingCreation>,
    /// Present for a short time after this node has replaced another leader.
    pub(super) takeover: Option<Box<Takeover>>,
    /// Present in a tiered log, whose log start offset can lie below its first local segment.
    pub(super) mark: Option<Mark>,
    /// Present in a tiered log that may have lost its last records.
    pub(super) lost_tail: Option<LostTail>,
    /// The segments that were written without a gap between them. Present from the first roll on.
    pub(super) contiguous: Option<ContiguousRange>,
}

/// Whether the directory of a log, its topic id and its leader epoch file are durable.
///
/// ```text
///            a sync of the file system starts           it succeeds
/// Unsynced <──────────────────────────────────> Syncing ───────────> Durable
///     │              a file is written                                  ^
///     └──────────────────────── the first append ───────────────────────┘
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DirDurability {
    Unsynced,
    Syncing,
    Durable,
}

/// What the leader epoch file of a log contains (see [`super::epoch_file`]).
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct EpochFile {
    pub(super) latest: Option<LeaderEpoch>,
    /// Whether the file must be written before the next batch, because an entry may be wrong.
    pub(super) is_outdated: bool,
}

/// The arguments for creating the directory of a log at the first append.
#[derive(Clone, Copy, Debug)]
pub(super) struct PendingCreation {
    pub(super) topic_id: Option<TopicId>,
}

/// The arguments of a leader's append, besides the records.
#[derive(Clone, Copy, Debug)]
pub struct AppendContext {
    pub origin: AppendOrigin,
    pub leader_epoch: LeaderEpoch,
    /// The current time, read while the log is locked. Records get it as their timestamp when the
    /// topic uses `LogAppendTime`.
    pub now_ms: i64,
    pub verification: TransactionVerification,
}

impl AppendContext {
    /// Gives a batch its offset, its leader epoch and its final `LogAppendTime`.
    pub(super) fn place(
        self,
        mut batch: ValidatedBatch<&[u8]>,
        base_offset: i64,
    ) -> ValidatedBatch<&[u8]> {
        if batch.log_append_time_ms >= 0 && batch.log_append_time_ms != self.now_ms {
            // Batches are validated in parallel, so an earlier timestamp may arrive later.
            // Timestamps must grow with offsets, so the time is set here, together with the offset.
            batch.log_append_time_ms = self.now_ms;
            batch.header.set_log_append_time(self.now_ms);
        }
        batch.header.base_offset = base_offset;
        batch.header.partition_leader_epoch = self.leader_epoch.0;
        batch
    }
}

/// The result of a successful append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogAppendInfo {
    pub first_offset: i64,
    pub last_offset: i64,
    /// The timestamp that the broker gave to the records; -1 if they keep the producer's
    /// timestamps.
    pub log_append_time_ms: i64,
    pub log_start_offset: i64,
    /// Whether the batch was already in the log, so that nothing was written.
    pub is_duplicate: bool,
    /// Whether the append closed a segment and began a new one; the caller then starts a flush.
    pub rolled: bool,
    /// When the appended records must be durable.
    pub flush_deadline: flush_state::FlushDeadline,
    pub size: usize,
    /// The bytes of keys, values and headers before compression; 0 on a follower.
    pub raw_bytes: u64,
}

/// Why a leader did not append a batch.
#[derive(Debug)]
pub enum AppendError {
    /// The batch is invalid or not allowed here; the client gets an error response.
    Rejected(Box<Rejection>),
    Fault(Fault),
}

impl From<Fault> for AppendError {
    fn from(fault: Fault) -> Self {
        Self::Fault(fault)
    }
}

impl From<Rejection> for AppendError {
    fn from(rejection: Rejection) -> Self {
        Self::Rejected(Box::new(rejection))
    }
}

/// Files with the suffix `.deleted` that are still to be removed from the disk.
#[derive(Debug)]
pub struct DeletedFiles {
    segments: Vec<Arc<Segment>>,
    /// The producer snapshots of these segments.
    others: Vec<PathBuf>,
    cache: Arc<FileCache>,
}

impl DeletedFiles {
    pub fn is_empty(&self) -> bool {
        self.segments.is_empty() && self.others.is_empty()
    }

    /// Removes all files. Missing files are ignored, and a file that cannot be removed does not
    /// stop the removal of the others.
    pub fn remove(&self) -> Result<(), Fault> {
        let segments = self.segments.iter().flat_map(|one| one.all_files());
        let others = self.others.iter().cloned();
        let others: Vec<_> = others
            .map(|path| LazyFile::new(&self.cache, path))
            .collect();
        segments
            .chain(&others)
            .map(LazyFile::close_and_delete)
            .fold(Ok(()), Result::and)
    }
}

impl Log {
    /// A handle for reading this log without its mutex.
    pub fn reader(&self) -> LogReader {
        LogReader::new(Arc::clone(&self.shared))
    }

    pub fn partition(&self) -> &TopicPartition {
        &self.partition
    }

    pub(crate) fn dir(&self) -> &Path {
        &self.dir
    }

    pub fn log_end_offset(&self) -> i64 {
        self.shared.log_end()
    }

    pub fn log_start_offset(&self) -> i64 {
        self.shared.log_start()
    }

    /// The newest leader epoch, which may have no records yet.
    pub fn latest_epoch(&self) -> Option<LeaderEpoch> {
        self.epochs.latest()
    }

    /// The offset below which all records are durable.
    pub fn recovery_point(&self) -> i64 {
        self.flush.recovery_point()
    }

    /// The producers that have records in this log, for DescribeProducers.
    pub fn active_producers(&self) -> Vec<ActiveProducer> {
        self.producers.active_producers()
    }

    pub fn producer(&self, producer_id: i64) -> Option<ActiveProducer> {
        self.producers.producer(producer_id)
    }

    /// The producers with an open transaction that began below `offset`.
    pub fn open_transactions_below(&self, offset: i64) -> Vec<ActiveProducer> {
        self.producers.open_below(offset)
    }

    pub fn oldest_open_txn(&self) -> Option<OpenTransaction> {
        self.producers.oldest_open_txn()
    }

    /// Whether the log has the batch that precedes this one of its producer, or this one itself;
    /// `None` if it does not know the producer.
    pub fn has_predecessor_of(&self, batch: &BatchHeader) -> Option<bool> {
        self.producers.has_predecessor_of(batch)
    }

    pub fn producer_count(&self) -> usize {
        self.producers.count()
    }

    /// When the segment before that of `offset` was last written, which was no later than the record
    /// at that offset. `None` if that is unknown.
    pub fn write_ms_before(&self, offset: i64) -> Option<i64> {
        let earlier = floor_segment(&self.segments, offset)?.checked_sub(1)?;
        self.segments[earlier].modified_ms().ok()
    }

    pub fn has_producers(&self) -> bool {
        !self.producers.is_empty()
    }

    /// Removes the state of producers that were idle for `producer.id.expiration.ms`. Returns the
    /// time at which the next producer expires.
    pub fn expire_producers(&mut self, now_ms: i64) -> Option<i64> {
        let after_ms = self.config().producer_id_expiration_ms;
        let ages = RecordAges::of(&self.partition, &self.reader());
        let aged = |timestamp_ms: i64, offset| match offset {
            Some(offset) => ages.aged(timestamp_ms, offset),
            None => timestamp_ms.saturating_sub(clock_jumps::since_ms(timestamp_ms)),
        };
        self.producers
            .remove_idle_since(now_ms.saturating_sub(after_ms), aged);
        let oldest_ms = self.producers.oldest_idle_timestamp(aged)?;
        Some(oldest_ms.saturating_add(after_ms))
    }

    /// Records the time and the end of the committed records, from which
    /// [`Self::forget_silent_producers`] later derives how long each producer has been silent.
    ///
    /// Batches above the high watermark do not count. They are not acknowledged yet, so their
    /// producers may go on retrying them for any length of time.
    pub fn check_producers(&mut self, now_ms: i64, high_watermark: i64) {
        let check = ProgressCheck {
            time_ms: now_ms,
            committed_end: self.log_end_offset().min(high_watermark),
        };
        self.producers.record_check(check, now_ms - SILENCE_MIN_MS);
    }

    /// Removes the producers whose last write is so long ago that they no longer retry it. If such
    /// a producer returns, it can continue with any sequence number, as after the expiry of its
    /// state.
    pub fn forget_silent_producers(&mut self, now_ms: i64) {
        self.producers.remove_silent_since(now_ms - SILENCE_MIN_MS);
    }

    /// Starts to verify that the transaction of a batch includes this partition. Returns `None`
    /// when no verification is needed.
    pub fn begin_verification(
        &mut self,
        write: TransactionalWrite,
        bumps_epoch: bool,
        now_ms: i64,
    ) -> Option<VerificationGuard> {
        self.producers
            .begin_verification(write, bumps_epoch, now_ms)
    }

    pub fn config(&self) -> LogConfig {
        self.shared.config()
    }

    /// Replaces the options of this log.
    pub fn set_config(&self, config: Arc<LogConfig>) {
        let active = self.active_segment();
        let bytes = config.segment_index_bytes;
        active.offset_index.set_max_bytes(bytes);
        active.time_index.set_max_bytes(bytes);
        self.shared.set_config(config);
    }

    pub(super) fn active_segment(&self) -> &Arc<Segment> {
        self.segments.last().expect("a log has a segment")
    }

    /// Appends one batch as the leader. The batch was validated before, without locking the log.
    pub fn append_validated(
        &mut self,
        batch: ValidatedBatch<&[u8]>,
        context: AppendContext,
    ) -> Result<LogAppendInfo, AppendError> {
        // The batch gets its offset before it is checked, because the header with that offset is
        // what the checks and the write use. The log itself changes only in `write_batch`, so a
        // rejected or duplicate batch uses up no offsets.
        let batch = context.place(batch, self.log_end_offset());
        let header = batch.header;
        record_ages::note_append(&self.partition, context.leader_epoch, header.base_offset);
        let is_early = self.awaits_first_batch(&header, context);
        let reject = |reason| Rejection::with_log_start(reason, self.log_start_offset());
        let marker =
            parse_marker(&header, batch.records).ok_or_else(|| reject(RejectionReason::Header))?;
        if header.has_producer_id() {
            let producers = &self.producers;
            let decision = match marker {
                Some(marker) => {
                    let checked = producers.check_marker(&header, marker, context.verification);
                    checked.map(|()| AppendDecision::Append)
                }
                None if is_early => Err(ProducerFault::FirstBatchAwaited),
                None => producers.check_batch(&header, context.origin, context.verification),
            };
            if let AppendDecision::Duplicate(known) =
                decision.map_err(|fault| reject(fault.into()))?
            {
                // The producer is retrying a batch whose response it has not received. It gets the
                // offsets of the first attempt. That attempt may not be flushed yet, so the
                // deadline of the flush applies to the retry too.
                return Ok(LogAppendInfo {
                    first_offset: known.first_offset,
                    last_offset: known.last_offset,
                    log_append_time_ms: known.timestamp,
                    log_start_offset: self.log_start_offset(),
                    is_duplicate: true,
                    rolled: false,
                    flush_deadline: self.flush_deadline(),
                    size: 0,
                    raw_bytes: 0,
                });
            }
        }
        let head = header.to_bytes();
        let rolled = self.write_batch(&header, &[&head, batch.records], marker, context.now_ms)?;
        Ok(self.append_info(&batch, rolled))
    }

    /// Records that this node takes over from another leader.
    pub fn record_takeover(&mut self, now_ms: i64) {
        self.takeover = Some(Box::new(Takeover::at(now_ms)));
    }

    /// Whether a batch of an unknown producer must be refused for now, because its earlier batches
    /// may still be on their way to the former leader (see `producers/takeover.rs`).
    fn awaits_first_batch(&mut self, batch: &BatchHeader, context: AppendContext) -> bool {
        self.takeover.take_if(|it| it.is_over(context.now_ms));
        self.takeover.as_mut().is_some_and(|takeover| {
            context.origin == AppendOrigin::Client
                && batch.has_producer_id()
                && !self.producers.contains(batch.producer_id)
                && !takeover.admits(batch)
        })
    }

    /// The result for the batch that was appended last.
    pub(super) fn append_info(&self, batch: &ValidatedBatch<&[u8]>, rolled: bool) -> LogAppendInfo {
        let header = &batch.header;
        LogAppendInfo {
            first_offset: header.base_offset,
            last_offset: header.last_offset(),
            log_append_time_ms: batch.log_append_time_ms,
            log_start_offset: self.log_start_offset(),
            is_duplicate: false,
            rolled,
            flush_deadline: self.flush_deadline(),
            size: header.size(),
            raw_bytes: batch.raw_bytes,
        }
    }

    /// Writes a batch whose offsets are final and makes it visible to readers. Returns whether a
    /// new segment was started for it.
    pub(super) fn write_batch(
        &mut self,
        header: &BatchHeader,
        pieces: &[&[u8]],
        marker: Option<EndTxnMarker>,
        now_ms: i64,
    ) -> Result<bool, Fault> {
        self.with_reserve(|log| log.try_write_batch(header, pieces, marker, now_ms))
    }

    /// Runs `write`, with the help of the reserve if the appends to this log may use it.
    pub(super) fn with_reserve<T>(
        &mut self,
        write: impl FnMut(&mut Self) -> Result<T, Fault>,
    ) -> Result<T, Fault> {
        self.with_reserve_if(|log| log.config().uses_reserve, write)
    }

    /// Runs `write`. If the disk is full and `may_use` agrees, it is repeated for as long as a part
    /// of the reserve, a file that holds disk space for emergencies, can be freed for it. A failed
    /// write leaves the log unchanged, so repeating it is safe.
    pub(super) fn with_reserve_if<T>(
        &mut self,
        may_use: impl Fn(&Self) -> bool,
        mut write: impl FnMut(&mut Self) -> Result<T, Fault>,
    ) -> Result<T, Fault> {
        let mut spending = Spending::default();
        loop {
            match write(self) {
                Err(fault)
                    if fault.is_disk_full()
                        && may_use(self)
                        && spending.release(&self.reserve_path()) => {}
                written => return written,
            }
        }
    }

    fn reserve_path(&self) -> PathBuf {
        let cache_dir = self.dir.with_file_name(layout::REMOTE_CACHE_DIR);
        cache_dir.join(layout::RESERVE)
    }

    /// Makes one attempt to write a batch, whose bytes are the concatenation of `pieces`. Returns
    /// whether a new segment was started for it.
    fn try_write_batch(
        &mut self,
        header: &BatchHeader,
        pieces: &[&[u8]],
        marker: Option<EndTxnMarker>,
        now_ms: i64,
    ) -> Result<bool, Fault> {
        // Compaction leaves gaps between the batches that a follower copies.
        Invariant::AppendContinuesLog
            .check_order(self.log_end_offset(), header.base_offset)
            .with_path(&self.dir)?;
        let config = self.config();
        let epoch = LeaderEpoch(header.partition_leader_epoch);
        self.prepare_for_append(epoch, header.base_offset, now_ms)?;
        self.is_modified = true;
        self.active_state.had_appends = true;
        let rolled = self.should_roll(header, 0, &config, now_ms)?;
        if rolled {
            self.roll(self.base_offset_for(header), now_ms)?;
        }
        let segment = Arc::clone(self.active_segment());
        let completed =
            marker.and_then(|marker| self.producers.transaction_completed_by(header, marker));
        let aborted = completed.as_ref().and_then(|done| done.to_aborted());

        // The entry in the transaction index is written before the abort marker. Once the marker is
        // visible, the last stable offset can pass the transaction, and a consumer must then find
        // it in the index. Until then the entry does no harm, because no `read_committed` consumer
        // reads that far. If the marker cannot be written, the entry is removed again.
        if let Some(aborted) = aborted {
            segment.txn_index.append(aborted)?;
        }
        let written = segment.write_at_end(pieces);
        let added = written.and_then(|()| self.add_written_batch(header, marker, &config));
        if added.is_err() && aborted.is_some() {
            segment.txn_index.truncate_to(header.base_offset)?;
        }
        added.map(|()| rolled)
    }

    /// Makes the next batch in the file of the active segment visible to readers.
    pub(super) fn add_written_batch(
        &mut self,
        header: &BatchHeader,
        marker: Option<EndTxnMarker>,
        config: &LogConfig,
    ) -> Result<(), Fault> {
        let indexed = self.active_state.bytes_since_index > config.index_interval_bytes;
        let batch = AppendedBatch {
            base_offset: header.base_offset,
            last_offset: header.last_offset(),
            max_timestamp: header.max_timestamp,
            needs_index_entry: indexed,
        };
        let segment = self.active_segment();
        let is_first = segment.size() == 0;
        segment.add_written_batch(header.size() as u64, batch)?;
        if indexed {
            self.active_state.bytes_since_index = 0;
        }
        self.active_state.bytes_since_index += header.size() as u64;
        if self.active_state.first_timestamp.is_none() && is_first {
            self.active_state.first_timestamp = Some(header.max_timestamp);
        }
        self.recent_batch_count += 1;
        if self.recent_batch_count >= self.recent_batch_limit.count {
            self.recent_batch_limit.adjust(config.recent_batches_max);
            self.limit_recent_batches();
        }
        if config.syncs_transactions && header.is_transactional() {
            self.flush.required_offset = header.next_offset();
        }

        // The log end offset is published last. A reader that sees it also sees the size of the
        // segment and the transaction that this batch has opened, so it cannot compute a last
        // stable offset that is too high.
        self.update_producers(header, marker);
        self.shared.set_log_end(header.next_offset());
        Ok(())
    }

    /// Updates the producer state with a batch that was written, before readers see its offsets.
    pub(super) fn update_producers(&mut self, header: &BatchHeader, marker: Option<EndTxnMarker>) {
        if !header.has_producer_id() {
            return;
        }
        match marker {
            Some(marker) => {
                // The transaction becomes an unreplicated one here, before it stops being an open
                // one at the end of this function. `LogReader::last_stable_offset` reads the two in
                // the opposite order, and so finds it in at least one of them.
                if let Some(completed) = self.producers.apply_marker(header, marker) {
                    self.shared
                        .add_unreplicated_txn(completed.first_offset, completed.last_offset);
                }
            }
            None if header.is_control() => {}
            None => {
                let before = self.producers.count();
                self.producers.apply_batch(header);
                if self.producers.count() > before {
                    memory::expect_growth(PRODUCER_BYTES);
                }
            }
        }
        self.shared
            .set_first_open_txn_offset(self.producers.first_open_txn_offset());
    }

    /// Limits the number of batch positions kept in memory; those of the oldest segment are dropped
    /// first.
    #[cold]
    pub(super) fn limit_recent_batches(&mut self) {
        let lengths = self
            .segments
            .iter()
            .map(|it| it.with_recent_batches(RecentBatches::len));
        self.recent_batch_count = lengths.sum();
        for (index, segment) in self.segments.iter().enumerate() {
            let is_closed = index + 1 < self.segments.len();
            while self.recent_batch_count >= self.recent_batch_limit.count
                && let dropped @ 1.. = segment.drop_recent_batches(is_closed)
            {
                self.recent_batch_count -= dropped;
            }
        }
    }

    /// Raises the log start offset, for DeleteRecords and retention. Segments below it stay until
    /// they are deleted separately. Returns whether the offset rose.
    pub fn advance_log_start_offset(&mut self, offset: i64) -> Result<bool, Fault> {
        if offset <= self.log_start_offset() || offset > self.log_end_offset() {
            return Ok(false);
        }
        self.is_modified = true;

        // The files follow in this order: first the mark, the file in which a tiered log stores its
        // start, and then the leader epochs. If the epochs were cut first, a crash could leave a
        // log start offset whose records have no epoch, and the epochs of remote records cannot be
        // read from the disk.
        self.shared.set_log_start(offset);
        self.mark_new_start(offset)?;
        let mut epochs = self.epochs.clone();
        if epochs.truncate_from_start(offset) {
            match self.store_epochs(epochs.clone()) {
                // Deleting records must work without space and descriptors. The next append or
                // start removes the outdated epochs from the file.
                Err(fault) if fault.is_transient() => self.set_epochs(epochs),
                stored => stored?,
            }
        }
        Ok(true)
    }

    /// Removes the closed segments that lie completely below `offset` from the log and renames
    /// their files. The log start offset rises to the first remaining segment, if any is removed.
    pub fn delete_segments_below(&mut self, offset: i64) -> Result<DeletedFiles, Fault> {
        // A segment lies completely below `offset` if the next one starts at or below it. The
        // active segment has no next one, so it is never counted.
        let bases = self.segments.iter().skip(1);
        let count = bases.take_while(|next| next.base_offset <= offset).count();
        let segments: Vec<_> = self.segments.drain(..count).collect();
        self.shared.set_segments(self.segments.clone());
        if count > 0 {
            self.advance_log_start_offset(self.segments[0].base_offset)?;
        }
        self.mark_deleted(segments)
    }

    /// Renames the files of segments that no longer belong to the log, so that they can be removed
    /// later.
    pub(super) fn mark_deleted(
        &mut self,
        segments: Vec<Arc<Segment>>,
    ) -> Result<DeletedFiles, Fault> {
        self.mark_deleted_except(segments, None)
    }

    /// Like `mark_deleted`, but keeps the producer snapshot at one offset, because another segment
    /// starts there.
    pub(super) fn mark_deleted_except(
        &mut self,
        segments: Vec<Arc<Segment>>,
        kept_snapshot_offset: Option<i64>,
    ) -> Result<DeletedFiles, Fault> {
        let mut others = Vec::new();
        for segment in &segments {
            self.recent_batch_count = self
                .recent_batch_count
                .saturating_sub(segment.drop_recent_batches(true));
            self.flush.remove_segment(segment);
            for file in segment.all_files() {
                file.release();

                // The stored path changes even if the file does not exist. A new segment may get
                // the same base offset, and the later removal must not delete a file of that one.
                file.rename_for_deletion(with_suffix(&file.path(), layout::DELETED))?;
            }
            let path =
                layout::segment_file_path(&self.dir, segment.base_offset, SegmentFile::Snapshot);
            let goes = kept_snapshot_offset != Some(segment.base_offset);
            if goes && self.cache.disk().exists(&path) {
                let to = with_suffix(&path, layout::DELETED);
                self.cache
                    .disk()
                    .rename_or_remove(&path, &to)
                    .with_path(&path)?;
                others.push(to);
            }
        }
        Ok(DeletedFiles {
            segments,
            others,
            cache: Arc::clone(&self.cache),
        })
    }

    /// Updates the paths of all files after the directory of the log was renamed.
    pub(crate) fn set_dir(&mut self, dir: &Path) {
        for segment in &self.segments {
            for file in segment.all_files() {
                file.set_dir(dir);
            }
        }
        self.flush.set_dir(dir);
        dir.clone_into(&mut self.dir);
    }
}

/// Parses the transaction marker in a control batch. Returns `Some(None)` for a batch that is no
/// control batch of a producer, and `None` for a control batch without a valid marker.
pub(super) fn parse_marker(header: &BatchHeader, records: &[u8]) -> Option<Option<EndTxnMarker>> {
    if !header.is_control() || !header.has_producer_id() {
        return Some(None);
    }

    // The parser needs header and records in one buffer. This copy is made only for control
    // batches, which are small.
    let mut whole = header.to_bytes().to_vec();
    whole.extend_from_slice(records);
    let batch = Batch::parse(&whole).ok()?;
    let records = Records::decompress(&batch, MARKER_BYTES_MAX).ok()?;
    let record = records.iter().next()?.ok()?;
    match ControlRecord::read(record.key?, record.value?).ok()? {
        ControlRecord::EndTransaction {
            committed,
            coordinator_epoch,
        } => Some(Some(EndTxnMarker {
            committed,
            coordinator_epoch,
        })),
        ControlRecord::LeaderChange(_)
        | ControlRecord::SnapshotHeader { .. }
        | ControlRecord::SnapshotFooter
        | ControlRecord::KraftVersion(_)
        | ControlRecord::Voters(_)
        | ControlRecord::Other(_) => None,
    }
}
