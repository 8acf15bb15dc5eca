//! Rolling a log: closing the active segment and starting a new one
//! (org.apache.kafka.storage.internals.log.LogSegment.shouldRoll, LocalLog.roll).

use std::sync::Arc;

use super::active_segment::ActiveSegmentState;
use super::config::LogConfig;
use super::fault::{Fault, WithPath};
use super::layout::{self, SegmentFile};
use super::log::Log;
use super::record_ages;
use super::segment::Segment;
use barnabas_base::LeaderEpoch;
use barnabas_os::clock_jumps;
use barnabas_protocol::records::batch::BatchHeader;

/// The maximum size of a segment: an index entry stores positions as signed 32-bit integers.
const SEGMENT_BYTES_MAX: u64 = i32::MAX as u64;

/// Whether the segment that a roll closes stays in the log. If it is deleted right afterwards, the
/// roll need not complete its indexes, the leader epoch file and the producer snapshot.
#[derive(Clone, Copy, PartialEq, Eq)]
enum OldSegment {
    Stays,
    Goes,
}

impl Log {
    /// Whether a batch needs a new segment if `bytes_before` are appended before it.
    pub(super) fn should_roll(
        &mut self,
        header: &BatchHeader,
        bytes_before: u64,
        config: &LogConfig,
        now_ms: i64,
    ) -> Result<bool, Fault> {
        self.active_state.syncs_before_roll = config.syncs_every_record();
        let segment = Arc::clone(self.active_segment());
        let size = segment.size();
        let incoming = bytes_before + header.size() as u64;
        let relative = header.last_offset() - segment.base_offset;

        // Index entries store offsets relative to the base offset of the segment in 31 bits.
        if relative > i64::from(i32::MAX) {
            return Ok(true);
        }
        if self.active_state.unfinished_roll_offset.is_some() {
            return Ok(true);
        }

        // An empty segment takes any batch, because a new segment would be no better.
        if size == 0 {
            return Ok(false);
        }
        let limit = config.segment_bytes.min(SEGMENT_BYTES_MAX);
        let full = size.saturating_add(incoming) > limit
            || segment.offset_index.is_full()
            || segment.time_index.is_full();
        Ok(full || self.exceeds_segment_ms(&segment, header.max_timestamp, config, now_ms)?)
    }

    /// Whether the segment exceeds `segment.ms`. The age is the difference between record
    /// timestamps; without timestamps, the time since the segment was created.
    pub(super) fn exceeds_segment_ms(
        &mut self,
        segment: &Segment,
        incoming_timestamp: i64,
        config: &LogConfig,
        now_ms: i64,
    ) -> Result<bool, Fault> {
        if self.active_state.first_timestamp.is_none() {
            self.active_state.first_timestamp = match segment.first_batch() {
                // The timestamp of a damaged batch is ignored.
                Err(fault) if fault.is_corruption() => Some(-1),
                first => first?.map(|first| first.max_timestamp),
            };
        }
        let age_ms = match self.active_state.first_timestamp {
            Some(first) if first >= 0 => incoming_timestamp.saturating_sub(first),
            Some(_) | None => now_ms.saturating_sub(self.active_state.created_ms),
        };
        Ok(age_ms
            > config
                .segment_ms
                .saturating_sub(self.active_state.jitter_ms))
    }

    /// Closes the active segment if jumps of the clock have made it exceed `segment.ms`, and
    /// returns whether they have. The timestamp of the next batch would not show these jumps.
    pub fn roll_if_aged(&mut self, now_ms: i64) -> Result<bool, Fault> {
        match clock_jumps::total_ms() {
            0 => Ok(false),
            jumps_ms => self.roll_after_jumps(jumps_ms, now_ms, now_ms),
        }
    }

    /// Like [`Self::roll_if_aged`], before a follower appends a fetched batch. Only the jumps
    /// before the leader's append of that batch count, so a replica that catches up later closes
    /// its segment too.
    pub(super) fn roll_if_aged_before(
        &mut self,
        header: &BatchHeader,
        now_ms: i64,
    ) -> Result<bool, Fault> {
        let epoch = Some(LeaderEpoch(header.partition_leader_epoch));
        let jumps_ms = record_ages::jumps_before_ms(&self.partition, epoch, header.base_offset);
        self.roll_after_jumps(jumps_ms, header.max_timestamp, now_ms)
    }

    /// Closes the active segment if it exceeds `segment.ms` once the jumps since its first record
    /// are added. `jumps_ms` is the sum of all jumps before `timestamp_ms`.
    fn roll_after_jumps(
        &mut self,
        jumps_ms: i64,
        timestamp_ms: i64,
        now_ms: i64,
    ) -> Result<bool, Fault> {
        let segment = Arc::clone(self.active_segment());
        let first = segment.base_offset;
        let config = self.config();
        let epoch = self.epochs.epoch_at(first);
        let added_ms = jumps_ms - record_ages::jumps_before_ms(&self.partition, epoch, first);
        let later = |ms: i64| ms.saturating_add(added_ms);
        let is_aged = added_ms > 0
            && segment.size() > 0
            && self.exceeds_segment_ms(&segment, later(timestamp_ms), &config, later(now_ms))?;
        if is_aged {
            self.roll(self.log_end_offset(), now_ms)?;
        }
        Ok(is_aged)
    }

    /// The base offset of a new segment for this batch.
    ///
    /// A follower of a compacted log can get a batch that starts above its log end. The segment
    /// still starts at the log end, so that the missing offsets lie inside it, and a gap between
    /// two segments remains a sign of a power loss (see `contiguous`). That is not possible if the
    /// index cannot store the distance, or if the empty active segment already starts there.
    pub(super) fn base_offset_for(&self, header: &BatchHeader) -> i64 {
        let end = self.log_end_offset();
        if header.last_offset() - end > i64::from(i32::MAX) || self.active_segment().size() == 0 {
            header.base_offset
        } else {
            end
        }
    }

    /// Closes the active segment, and starts a new one at `base_offset`. After an error, the old
    /// one is still the active segment.
    pub fn roll(&mut self, base_offset: i64, now_ms: i64) -> Result<(), Fault> {
        self.roll_with(base_offset, now_ms, OldSegment::Stays)
    }

    /// Starts a new segment without any space on the disk. The caller deletes all others next.
    pub(super) fn roll_before_deletion(&mut self, now_ms: i64) -> Result<(), Fault> {
        self.roll_with(self.log_end_offset(), now_ms, OldSegment::Goes)
    }

    /// Performs a roll. `fate` is whether the closed segment stays in the log, and so needs
    /// complete files.
    fn roll_with(&mut self, base_offset: i64, now_ms: i64, fate: OldSegment) -> Result<(), Fault> {
        let config = self.config();
        self.is_modified = true;
        let old = Arc::clone(self.active_segment());
        if old.base_offset == base_offset {
            // The active segment already starts at this offset, so it is empty.
            return Ok(());
        }

        // An earlier roll may have failed and left files behind. At the same offset they are
        // reused. At any other offset they would look like a segment after a restart.
        if self.active_state.unfinished_roll_offset != Some(base_offset) {
            self.undo_unfinished_roll()?;
        }
        let mut has_synced = false;
        if fate == OldSegment::Stays {
            self.complete_epoch_file()?;
            let leaves_gap = !self.continues_at(base_offset);

            // In two cases the old segment is synced before the new one exists. A log that syncs
            // every record must never have durable records behind lost ones. And if the new segment
            // follows a gap, a recovery could not detect whether a power loss has made that gap
            // wider.
            if (config.syncs_every_record() || leaves_gap) && self.has_unsynced_records() {
                self.sync_before_roll()?;
                has_synced = true;
            }
            if leaves_gap {
                self.allow_gaps_below(base_offset)?;
                self.cache.disk().sync_dir(&self.dir).with_path(&self.dir)?;
            } else {
                self.extend_contiguous_range(base_offset)?;
            }
        }
        let new = Segment::open(
            &self.cache,
            &self.dir,
            base_offset,
            config.segment_index_bytes,
        )?;

        // This is set before the first file is created, and is cleared only by the new state at the
        // end of this function or by removing the files.
        self.active_state.unfinished_roll_offset = Some(base_offset);
        if let Err(fault) = self.start_segment(&old, &new, fate) {
            // If removing the new segment fails, too, the next append completes the roll first.
            let _ = self.undo_unfinished_roll();
            return Err(fault);
        }
        if has_synced {
            self.flush.synced_by_roll = base_offset;
        }
        self.flush.add_closed_segment(old);
        self.segments.push(Arc::new(new));
        self.shared.set_segments(self.segments.clone());
        self.active_state = ActiveSegmentState::new(&config, now_ms);
        Ok(())
    }

    /// Creates the files of the new segment. If the old one stays, it also completes the indexes of
    /// that segment, and writes the producer snapshot between the two.
    fn start_segment(
        &mut self,
        old: &Segment,
        new: &Segment,
        fate: OldSegment,
    ) -> Result<(), Fault> {
        // Files with these names may remain from a roll that has failed.
        new.truncate_file(0)?;
        new.clear_indexes();
        new.txn_index.reset()?;
        new.create_files()?;
        new.preallocate(&self.config())?;
        if fate == OldSegment::Goes {
            // After a crash, the name of the new segment is all that is left of the log's offsets.
            return self.cache.disk().sync_dir(&self.dir).with_path(&self.dir);
        }
        old.trim_and_release()?;
        self.write_snapshot(new.base_offset)
    }

    /// Removes the files of a segment that could not be started. Otherwise a restart would end the
    /// active segment at that offset and lose later records.
    pub(super) fn undo_unfinished_roll(&mut self) -> Result<(), Fault> {
        let Some(base_offset) = self.active_state.unfinished_roll_offset else {
            return Ok(());
        };
        let disk = self.cache.disk();
        let path = |kind| layout::segment_file_path(&self.dir, base_offset, kind);
        for path in SegmentFile::ALL
            .map(path)
            .iter()
            .filter(|path| disk.exists(path))
        {
            disk.remove_file(path).with_path(path)?;
        }
        disk.sync_dir(&self.dir).with_path(&self.dir)?;
        self.active_state.unfinished_roll_offset = None;
        Ok(())
    }

    /// Closes the files of the active segment, and frees most positions of batches, if nothing was
    /// appended since the last call.
    pub fn close_idle_files(&mut self) {
        if !std::mem::take(&mut self.active_state.had_appends) {
            self.active_segment().release_files();
            if std::mem::take(&mut self.recent_batch_limit).is_busy() {
                self.limit_recent_batches();
            }
        }
    }
}
