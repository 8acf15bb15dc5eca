//! The metadata log `__cluster_metadata-0`: its segments, and the file position of each record
//! batch.
//!
//! The Raft index of a batch is its ordinal number, counted from the log start. One entry in memory
//! per batch, built by a scan at startup, maps the index to the file position. An appended batch
//! can be read at once, but is durable only after the next sync of the newest segment, which is up
//! to the caller. Only starting a new segment, truncating and resetting the log sync on their own.

use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};

use super::eligibility::EpochAndOffset;
use super::members::Members;
use super::reserve::{self, with_reserve};
use super::scan::{self, ExpectedBatch};
use super::segment::{self, FileSize, MetadataSegment, file_name, offset_in_file_name};
use super::state_files::LogStart;
use super::voter_history::{VoterHistory, VoterInfo};
use crate::fault::{Fault, IoContext};
use barnabas_base::logging::warn;
use barnabas_os::disk::{DirEntry, Disk, File};
use barnabas_protocol::records::batch::{Batch, BatchHeader};

const LOGGER: &str = "barnabas::quorum::storage::log";

const EPOCHS: &str = "leader-epoch-checkpoint";

/// The directory of the log and the maximum size of its segments.
#[derive(Clone, Debug)]
pub(crate) struct MetadataLogConfig {
    pub(crate) disk: Disk,
    pub(crate) dir: PathBuf,
    pub(crate) segment_bytes: u64,
}

/// The position of a batch in the segment files, its offsets and its leader epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BatchPosition {
    segment_offset: i64,
    position: u64,
    size: u32,
    pub(crate) base_offset: i64,
    pub(crate) last_offset: i64,
    pub(crate) epoch: i32,
    pub(crate) checksum: u32,
}

/// A leader epoch, and the offset of its first batch.
#[derive(Clone, Copy, Debug)]
struct EpochStart {
    epoch: i32,
    offset: i64,
}

/// The Raft index and the leader epoch of a batch, from which its log id is built.
#[derive(Clone, Copy, Debug)]
pub(crate) struct IndexAndEpoch {
    pub(crate) index: u64,
    pub(crate) epoch: i32,
}

/// The open metadata log.
#[derive(Debug)]
pub(crate) struct MetadataLog {
    config: MetadataLogConfig,
    /// Segments before the log start. They are never read; their files are kept only for retention.
    archived: VecDeque<FileSize>,
    /// The leader epochs that started in archived segments, with their start offsets.
    archived_epochs: Vec<EpochStart>,
    /// The retention limit: archived segments that end before this offset are deleted.
    retained_from: i64,
    segments: Vec<MetadataSegment>,
    log_start: LogStart,
    /// The batches from the log start on, in the order of their Raft indexes.
    positions: VecDeque<BatchPosition>,
    epochs: Vec<EpochStart>,
    end_offset: i64,
    voters: VoterHistory,
    must_roll_next: bool,
}

impl MetadataLog {
    /// Opens the log in its directory: scans the batches, rebuilds stale indexes, truncates a torn
    /// tail and refuses corruption before the tail. A directory without segments gives an empty log
    /// without files. Segments that end before `start` are not read.
    pub(crate) fn open(
        config: MetadataLogConfig,
        base_voters: VoterInfo,
        start: i64,
    ) -> Result<Self, Fault> {
        let mut log = Self {
            config,
            archived: VecDeque::new(),
            archived_epochs: Vec::new(),
            retained_from: 0,
            segments: Vec::new(),
            log_start: LogStart::ZERO,
            positions: VecDeque::new(),
            epochs: Vec::new(),
            end_offset: 0,
            voters: VoterHistory::new(base_voters),
            must_roll_next: false,
        };
        let mut offsets = log.offsets_of_files("log")?;
        let unread = offsets.partition_point(|offset| *offset <= start);
        log.archive_segments(offsets.drain(..unread.saturating_sub(1)))?;
        log.end_offset = offsets.first().copied().unwrap_or(0);
        // Raft indexes count from 0 until `set_log_start` receives the actual log start.
        for (at, offset) in offsets.iter().enumerate() {
            if !log.load_segment(*offset, &offsets[at + 1..])? {
                break;
            }
        }
        Ok(log)
    }

    /// Records the sizes and leader epochs of segments before the log start, without reading them.
    fn archive_segments(&mut self, offsets: impl Iterator<Item = i64>) -> Result<(), Fault> {
        let disk = self.config.disk;
        let dir = &self.config.dir;
        for offset in offsets {
            let path = dir.join(file_name(offset, "log"));
            let bytes = disk.file_len(&path).context("read", &path)?.unwrap_or(0);
            self.archived.push_back(FileSize { offset, bytes });
        }
        if !self.archived.is_empty() {
            let known = disk.read(&dir.join(EPOCHS)).unwrap_or_default();
            self.archived_epochs = parse_epoch_checkpoint(&String::from_utf8_lossy(&known));
        }
        Ok(())
    }

    /// Returns the offsets in the names of all log files with this suffix, in ascending order.
    fn offsets_of_files(&self, suffix: &str) -> Result<Vec<i64>, Fault> {
        let dir = &self.config.dir;
        let files = self.config.disk.list(dir).context("list", dir)?;
        let offset = |entry: &DirEntry| offset_in_file_name(&entry.name, suffix);
        Ok(files.iter().filter_map(offset).collect())
    }

    /// Loads a segment. Returns `false` if it had a torn tail, which is the end of the log: that
    /// tail and the segments with the `later` base offsets are then gone.
    fn load_segment(&mut self, base_offset: i64, later: &[i64]) -> Result<bool, Fault> {
        let mut segment = MetadataSegment::open(self.config.disk, &self.config.dir, base_offset)?;
        let file = Arc::clone(&segment.file);
        let expected = self.next_batch();
        let valid = scan::for_each_valid_batch(&file, expected, |batch| {
            let place = position_at_end(&segment, &batch.header);
            segment.index_batch(&batch.header);
            self.track_batch(place, batch);
        });
        let valid = valid.context("read", &segment.path)?;
        let whole = file.len().context("read", &segment.path)?;
        if valid < whole {
            // Both steps may refuse the log. The damaged bytes must then still be there, because
            // they may be the only copy of acknowledged records.
            self.check_tail(&segment, valid, later.is_empty())?;
            self.delete_empty_segments(&segment, later)?;
            segment.truncate(valid)?;
        }
        segment.repair_indexes()?;
        self.segments.push(segment);
        Ok(valid == whole)
    }

    /// The base offset and the lowest leader epoch that the next batch may have.
    fn next_batch(&self) -> ExpectedBatch {
        ExpectedBatch {
            offset: self.end_offset,
            epoch: self.last_epoch(),
        }
    }

    /// Returns an error if a valid batch follows the invalid one, because truncation would lose
    /// acknowledged records. Only in the newest segment can both belong to one torn append.
    fn check_tail(
        &self,
        segment: &MetadataSegment,
        position: u64,
        is_newest: bool,
    ) -> Result<(), Fault> {
        let MetadataSegment { file, path, .. } = segment;
        let expected = self.next_batch();
        let next = scan::find_valid_batch(file, position, expected);
        let Some(next) = next.context("read", path)? else {
            return Ok(());
        };
        if is_newest
            && scan::has_unwritten_sector(file, position, expected, next).context("read", path)?
        {
            warn!(path = %path.display(), position, next, "truncating an incomplete append at the end of the metadata log");
            return Ok(());
        }
        Err(Fault::Damaged {
            path: path.clone(),
            position,
            next_path: path.clone(),
            next,
        })
    }

    /// Deletes the segments after a `torn` one. If one of them has a valid batch, this deletes none
    /// and returns an error.
    fn delete_empty_segments(&self, torn: &MetadataSegment, later: &[i64]) -> Result<(), Fault> {
        let mut empty = Vec::new();
        for offset in later {
            let segment = MetadataSegment::open(self.config.disk, &self.config.dir, *offset)?;
            let next = scan::find_valid_batch(&segment.file, 0, self.next_batch());
            if let Some(next) = next.context("read", &segment.path)? {
                return Err(Fault::Damaged {
                    path: torn.path.clone(),
                    position: torn.size,
                    next_path: segment.path,
                    next,
                });
            }
            empty.push(segment);
        }
        for segment in empty {
            segment.delete(self.config.disk)?;
        }
        Ok(())
    }

    /// Adds a batch at the end of the log to the state in memory.
    fn track_batch(&mut self, position: BatchPosition, batch: &Batch<'_>) {
        if position.epoch > self.last_epoch() || self.epochs.is_empty() {
            self.epochs.push(EpochStart {
                epoch: position.epoch,
                offset: position.base_offset,
            });
        }
        self.voters.append(self.next_index(), batch);
        self.end_offset = position.last_offset + 1;
        self.positions.push_back(position);
    }

    /// Sets the start of the Raft log; called once after opening. Earlier batches stay in their
    /// files but lose their Raft index.
    pub(crate) fn set_log_start(&mut self, log_start: LogStart) {
        let removed = self.forget_batches_before(log_start.offset) as u64;
        self.voters.move_start(removed, log_start.index);
        self.log_start = log_start;
    }

    /// Drops the positions of the batches before `offset`, and returns their number.
    fn forget_batches_before(&mut self, offset: i64) -> usize {
        let batches = &mut self.positions;
        let removed = batches.partition_point(|batch| batch.base_offset < offset);
        batches.drain(..removed);
        removed
    }

    /// Deletes the whole log and creates the first segment of a new one that starts at `log_start`.
    pub(crate) fn reset(&mut self, log_start: LogStart, voters: VoterInfo) -> Result<(), Fault> {
        self.delete_segments_before(i64::MAX)?;
        self.retained_from = 0;
        for segment in self.segments.drain(..) {
            segment.delete(self.config.disk)?;
        }
        self.positions.clear();
        self.epochs.clear();
        self.archived_epochs.clear();
        self.voters.reset(voters);
        self.log_start = log_start;
        self.end_offset = log_start.offset;
        self.new_segment()?;
        self.write_epoch_checkpoint()?;
        self.sync_dir()
    }

    /// Appends a batch that already has its offset and leader epoch.
    pub(crate) fn append(&mut self, batch: &[u8]) -> Result<(), Fault> {
        let parsed = Batch::parse(batch).ok();
        let batch = parsed.filter(|batch| {
            batch.header.base_offset == self.end_offset
                && batch.header.partition_leader_epoch >= self.last_epoch()
        });
        let end = self.end_offset;
        let batch = batch.ok_or(Fault::Misplaced { end })?;
        if self.must_roll(&batch.header) {
            self.roll()?;
        }
        let segment = self.segments.last_mut().expect("a log has a segment");
        let place = position_at_end(segment, &batch.header);
        segment.append(&batch.header, batch.bytes())?;
        let known = self.epochs.len();
        self.track_batch(place, &batch);
        if self.epochs.len() > known {
            self.write_epoch_checkpoint()?;
        }
        reserve::refill(self.config.disk, &self.config.dir);
        Ok(())
    }

    fn must_roll(&self, header: &BatchHeader) -> bool {
        let segment = self.segments.last().expect("a log has a segment");
        let wanted = self.must_roll_next
            || segment.size + header.size() as u64 > self.config.segment_bytes
            || header.last_offset() - segment.base_offset > i64::from(i32::MAX);
        wanted && segment.size > 0
    }

    fn roll(&mut self) -> Result<(), Fault> {
        self.must_roll_next = false;
        let full = self.segments.last_mut().expect("a log has a segment");

        // The full segment is synced before the next one exists. That is why only the newest
        // segment can have a torn tail, and why `sync` needs to sync only that one.
        full.close()?;
        self.write_producer_snapshot()?;
        self.new_segment()?;
        self.sync_dir()
    }

    fn new_segment(&mut self) -> Result<(), Fault> {
        let segment = MetadataSegment::create(self.config.disk, &self.config.dir, self.end_offset)?;
        self.segments.push(segment);
        Ok(())
    }

    /// Makes the next append start a new segment, so that the older files can be deleted sooner.
    pub(crate) fn roll_before_next_append(&mut self) {
        self.must_roll_next = true;
    }

    /// Removes the batch at `index` and all later ones.
    pub(crate) fn truncate(&mut self, index: u64) -> Result<(), Fault> {
        let Some(place) = self.position_of(index).copied() else {
            return Ok(());
        };
        let segments = &self.segments;
        let kept = segments.partition_point(|s| s.base_offset <= place.segment_offset);
        if kept < self.segments.len() {
            for segment in self.segments.drain(kept..).rev() {
                segment.delete(self.config.disk)?;
            }
            // Sync these deletions before truncating the older segment: after a crash, valid
            // batches must not follow the truncated end.
            self.sync_dir()?;
        }
        let old = self.segments.pop().expect("a batch has a segment");
        old.truncate(place.position)?;
        let kept = usize::try_from(index - self.log_start.index).expect("index >= log start");
        self.positions.truncate(kept);
        self.voters.truncate(index);
        self.epochs.retain(|it| it.offset < place.base_offset);
        self.end_offset = place.base_offset;
        self.reopen_segment(old.base_offset)?;
        self.write_epoch_checkpoint()?;
        self.sync_dir()
    }

    /// Reopens a truncated segment and rebuilds its indexes from its batches.
    fn reopen_segment(&mut self, base_offset: i64) -> Result<(), Fault> {
        let mut segment = MetadataSegment::open(self.config.disk, &self.config.dir, base_offset)?;
        let file = Arc::clone(&segment.file);
        let offset = base_offset;
        let epoch = 0;
        let first = ExpectedBatch { offset, epoch };
        let index = |batch: &Batch<'_>| segment.index_batch(&batch.header);
        let scanned = scan::for_each_valid_batch(&file, first, index);
        scanned.context("read", &segment.path)?;
        segment.repair_indexes()?;
        self.segments.push(segment);
        Ok(())
    }

    /// Moves the log start forward and archives the segments before it. The new log start must
    /// already be saved in `quorum-anchor`.
    pub(crate) fn purge(&mut self, log_start: LogStart) -> Result<(), Fault> {
        self.forget_batches_before(log_start.offset);
        self.voters.move_start(log_start.index, log_start.index);
        self.log_start = log_start;
        while self.segments.len() > 1 && self.segments[1].base_offset <= log_start.offset {
            self.archived.push_back(self.segments.remove(0).file_size());
        }
        // Retention may have released these segments while they were still part of the Raft log, in
        // which case they can be deleted now.
        self.delete_segments_before(self.retained_from)
    }

    /// Returns the base offsets and sizes of all segments, including archived ones.
    pub(crate) fn segment_sizes(&self) -> Vec<FileSize> {
        let loaded = self.segments.iter().map(MetadataSegment::file_size);
        self.archived.iter().copied().chain(loaded).collect()
    }

    /// Sets the retention limit and deletes the segments that end before `offset` and before the
    /// log start. Later segments are deleted once the log start has passed them.
    pub(crate) fn delete_segments_before(&mut self, offset: i64) -> Result<(), Fault> {
        self.retained_from = offset;
        let offsets = self.archived.iter().map(|old| old.offset);
        let offsets = offsets.chain(self.segments.first().map(|segment| segment.base_offset));
        let old = offsets.skip(1).take_while(|next| *next <= offset).count();
        if old == 0 {
            return Ok(());
        }
        for old in self.archived.drain(..old) {
            segment::delete_files(self.config.disk, &self.config.dir, old.offset)?;
        }
        self.delete_stale_producer_snapshots()
    }

    /// Reads whole batches by Raft index, from `from` up to but excluding `until`: at least one,
    /// and more up to `bytes_max`.
    pub(crate) fn read(
        &self,
        from: u64,
        until: u64,
        bytes_max: usize,
    ) -> Result<Vec<(BatchPosition, Bytes)>, Fault> {
        let mut batches = Vec::new();
        let mut total = 0;
        let mut at = from.max(self.log_start.index);
        while at < until.min(self.next_index()) && (total < bytes_max || batches.is_empty()) {
            let run = self.adjacent_batches(at, until, bytes_max.saturating_sub(total));
            let bytes = self.read_adjacent(&run)?;
            total += bytes.len();
            at += run.len() as u64;
            split_batches(&run, bytes, &mut batches);
        }
        Ok(batches)
    }

    /// Returns the positions of adjacent batches in one segment, so that one read can load them: at
    /// least one, and more up to `bytes_max`.
    fn adjacent_batches(&self, from: u64, until: u64, bytes_max: usize) -> Vec<BatchPosition> {
        let skip = usize::try_from(from - self.log_start.index).expect("index >= log start");
        let count = usize::try_from(until - from).unwrap_or(usize::MAX);
        let mut size = 0;
        let mut segment = None;
        let places = self.positions.iter().skip(skip).take(count);
        let adjacent_batches = places.take_while(|place| {
            let first = segment.is_none();
            size += place.size as usize;
            let one_file = *segment.get_or_insert(place.segment_offset) == place.segment_offset;
            first || (one_file && size <= bytes_max)
        });
        adjacent_batches.copied().collect()
    }

    fn read_adjacent(&self, positions: &[BatchPosition]) -> Result<BytesMut, Fault> {
        let size: usize = positions.iter().map(|place| place.size as usize).sum();
        let mut bytes = BytesMut::zeroed(size);
        if let Some(first) = positions.first() {
            let segments = &self.segments;
            let at = segments.partition_point(|s| s.base_offset < first.segment_offset);
            let MetadataSegment { file, path, .. } = &segments[at];
            let read = file.read_exact_at(&mut bytes, first.position);
            read.context("read", path)?;
        }
        Ok(bytes)
    }

    pub(crate) fn position_of(&self, index: u64) -> Option<&BatchPosition> {
        let slot = index.checked_sub(self.log_start.index)?;
        self.positions.get(usize::try_from(slot).ok()?)
    }

    /// Returns the Raft index of the batch that contains `offset`, or of the next batch after it.
    pub(crate) fn index_of_offset(&self, offset: i64) -> u64 {
        let batches = &self.positions;
        let slot = batches.partition_point(|batch| batch.last_offset < offset);
        self.log_start.index + slot as u64
    }

    /// Finds the last batch that ends at or before `offset`, which may be just before the log
    /// start.
    pub(crate) fn index_and_epoch_before(&self, offset: i64) -> Option<IndexAndEpoch> {
        let index = self.index_of_offset(offset).checked_sub(1)?;
        match self.position_of(index) {
            Some(batch) => Some(IndexAndEpoch {
                index,
                epoch: batch.epoch,
            }),
            None => self.purged_index_and_epoch(),
        }
    }

    /// Returns whether a batch with the leader epoch of this log start ends exactly there.
    pub(crate) fn has_batch_ending_at(&self, log_start: &LogStart) -> bool {
        let before = self.index_and_epoch_before(log_start.offset);
        before.is_some_and(|IndexAndEpoch { index, epoch }| {
            epoch == log_start.epoch && self.end_offset_of(index) == Some(log_start.offset)
        })
    }

    /// Returns the Raft index and leader epoch of the last batch before the log start.
    pub(crate) fn purged_index_and_epoch(&self) -> Option<IndexAndEpoch> {
        let index = self.log_start.index.checked_sub(1)?;
        Some(IndexAndEpoch {
            index,
            epoch: self.log_start.epoch,
        })
    }

    /// Returns the Raft index and leader epoch of the newest batch, even if only a snapshot has it.
    pub(crate) fn last_index_and_epoch(&self) -> Option<IndexAndEpoch> {
        match self.positions.back() {
            Some(place) => Some(IndexAndEpoch {
                index: self.next_index() - 1,
                epoch: place.epoch,
            }),
            None => self.purged_index_and_epoch(),
        }
    }

    /// The offset after the batch with this Raft index, which may be just before the log start.
    pub(crate) fn end_offset_of(&self, index: u64) -> Option<i64> {
        if index + 1 == self.log_start.index {
            return Some(self.log_start.offset);
        }
        self.position_of(index).map(|place| place.last_offset + 1)
    }

    pub(crate) fn next_index(&self) -> u64 {
        self.log_start.index + self.positions.len() as u64
    }

    pub(crate) fn log_start(&self) -> LogStart {
        self.log_start
    }

    pub(crate) fn first_segment_offset(&self) -> Option<i64> {
        self.segments.first().map(|segment| segment.base_offset)
    }

    /// The leader epoch of the first batch in the files.
    pub(crate) fn first_epoch(&self) -> Option<i32> {
        self.epochs.first().map(|it| it.epoch)
    }

    pub(crate) fn end_offset(&self) -> i64 {
        self.end_offset
    }

    /// The leader epoch of the newest batch.
    pub(crate) fn last_epoch(&self) -> i32 {
        let last = self.epochs.last();
        last.map_or(self.log_start.epoch, |it| it.epoch)
    }

    /// The latest epoch of this log up to `epoch`, and the offset at which it ends.
    pub(crate) fn end_offset_for_epoch(&self, epoch: i32) -> Option<EpochAndOffset> {
        let known = self.epochs.partition_point(|it| it.epoch <= epoch);
        let found = self.epochs.get(known.checked_sub(1)?)?;
        let next = self.epochs.get(known);
        Some(EpochAndOffset {
            epoch: found.epoch,
            offset: next.map_or(self.end_offset, |it| it.offset),
        })
    }

    pub(crate) fn newest_file(&self) -> Arc<File> {
        Arc::clone(&self.segments.last().expect("a log has a segment").file)
    }

    pub(crate) fn voter_history(&self) -> &VoterHistory {
        &self.voters
    }

    pub(crate) fn members(&self) -> &Members {
        &self.voters.newest().voters
    }

    /// Whether the voters are only in the snapshot that `format` has written. Brokers never fetch
    /// that snapshot, so the first leader must copy the voters into the log.
    pub(crate) fn lacks_initial_voters(&self) -> bool {
        self.kraft_version() > 0 && !self.voters.has_changes() && self.log_start.offset == 0
    }

    pub(crate) fn kraft_version(&self) -> i16 {
        self.voters.newest().kraft_version
    }

    /// Syncs all batches to disk. Only the newest segment can have unsynced ones.
    pub(crate) fn sync(&self) -> Result<(), Fault> {
        self.segments.last().map_or(Ok(()), MetadataSegment::sync)
    }

    /// Closes the log in the same state as Kafka's clean shutdown.
    pub(crate) fn close(&mut self) -> Result<(), Fault> {
        if let Some(segment) = self.segments.last_mut() {
            segment.close()?;
        }
        self.write_producer_snapshot()?;
        self.sync_dir()
    }

    /// Writes Kafka's producer state snapshot, which is always empty for the metadata log.
    fn write_producer_snapshot(&self) -> Result<(), Fault> {
        if self.end_offset == 0 {
            return Ok(());
        }
        // The format is the version (1), the CRC-32C of the rest, and the number of producers (0).
        let none = 0i32.to_be_bytes();
        let mut content = Vec::with_capacity(10);
        content.put_i16(1);
        content.put_u32(barnabas_protocol::records::checksum::crc32c(&none));
        content.extend_from_slice(&none);
        self.write_file(&file_name(self.end_offset, "snapshot"), &content)
    }

    /// Deletes the producer state snapshots that Kafka would delete too: those beyond the log end
    /// offset, and older ones that are not at the base offset of a segment.
    pub(crate) fn delete_stale_producer_snapshots(&self) -> Result<(), Fault> {
        let offsets = self.offsets_of_files("snapshot")?;
        let newest = offsets.iter().rfind(|offset| **offset <= self.end_offset);
        let segments = self.segment_sizes();
        let begins_segment = |offset| segments.iter().any(|segment| segment.offset == offset);
        for offset in &offsets {
            let is_stale = *offset > self.end_offset || !begins_segment(*offset);
            if is_stale && Some(offset) != newest {
                let path = self.config.dir.join(file_name(*offset, "snapshot"));
                let removed = self.config.disk.remove_file(&path);
                removed.context("remove", &path)?;
            }
        }
        Ok(())
    }

    /// The leader epochs of the archived and the loaded segments. An epoch that began in an
    /// archived segment and continues in the loaded ones keeps its earlier start.
    fn all_epochs(&self) -> Vec<EpochStart> {
        let mut epochs = self.archived_epochs.clone();
        if let Some(first) = self.epochs.first() {
            epochs.retain(|it| it.epoch <= first.epoch && it.offset < first.offset);
        }
        let last = epochs.last().map(|it| it.epoch);
        let newer = self.epochs.iter().filter(|it| Some(it.epoch) > last);
        epochs.extend(newer);
        epochs
    }

    /// Writes `leader-epoch-checkpoint` without a sync, because it can be rebuilt from the batches.
    pub(crate) fn write_epoch_checkpoint(&self) -> Result<(), Fault> {
        let epochs = self.all_epochs();
        let mut text = format!("0\n{}\n", epochs.len());
        for EpochStart { epoch, offset } in epochs {
            text.push_str(&format!("{epoch} {offset}\n"));
        }
        self.write_file(EPOCHS, text.as_bytes())
    }

    fn write_file(&self, name: &str, content: &[u8]) -> Result<(), Fault> {
        let path = self.config.dir.join(name);
        let written = with_reserve(&path, || {
            self.config.disk.replace_without_sync(&path, content)
        });
        written.context("write", &path)
    }

    fn sync_dir(&self) -> Result<(), Fault> {
        let dir = &self.config.dir;
        self.config.disk.sync_dir(dir).context("sync", dir)
    }
}

/// Parses the leader epochs and their start offsets; a corrupt file gives an empty list.
fn parse_epoch_checkpoint(text: &str) -> Vec<EpochStart> {
    let entry = |line: &str| {
        let (epoch, start) = line.split_once(' ')?;
        Some(EpochStart {
            epoch: epoch.parse().ok()?,
            offset: start.parse().ok()?,
        })
    };
    // The first two lines are the version and the number of entries.
    let entries: Option<_> = text.lines().skip(2).map(entry).collect();
    entries.unwrap_or_default()
}

/// The position that a batch gets when it is appended to this segment.
fn position_at_end(segment: &MetadataSegment, header: &BatchHeader) -> BatchPosition {
    BatchPosition {
        segment_offset: segment.base_offset,
        position: segment.size,
        size: u32::try_from(header.size()).expect("a batch's length has 31 bits"),
        base_offset: header.base_offset,
        last_offset: header.last_offset(),
        epoch: header.partition_leader_epoch,
        checksum: header.crc,
    }
}

/// Splits the bytes of the adjacent batches `run` into one item of `into` for each.
fn split_batches(
    run: &[BatchPosition],
    mut bytes: BytesMut,
    into: &mut Vec<(BatchPosition, Bytes)>,
) {
    for place in run {
        into.push((*place, bytes.split_to(place.size as usize).freeze()));
    }
}
