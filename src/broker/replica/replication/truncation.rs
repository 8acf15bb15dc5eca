//! Truncates the log of a follower, together with all that refers to the removed records: the high
//! watermark, checkpoints, a running compaction, and the copy in another log directory.
//!
//! A truncation that fails halfway leaves files that differ from the state in memory. The log
//! directory then goes offline even if the cause is transient, and the next start recovers it.
//! So a truncation waits for free descriptors, and postpones the writes that need space.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::fetch_state::Truncation;
use crate::fault::{FollowerFault, PartitionFault};
use crate::manager::ReplicaManager;
use crate::partition::{Partition, SavedTail};
use barnabas_base::LeaderEpoch;
use barnabas_base::logging::{info, warn};
use barnabas_log::dirs::log_dir::LogDir;
use barnabas_log::fault::Fault;
use barnabas_log::log::Log;
use barnabas_os::clock;
use barnabas_os::disk_watch::JobError;
use barnabas_protocol::follower_fetch::FollowerPosition;

const LOGGER: &str = "barnabas::replica::replication::truncation";

/// The checkpointed offsets that a truncation has decreased.
#[derive(Clone, Copy)]
struct Decreased {
    recovery_point: bool,
    log_start_offset: bool,
}

impl ReplicaManager {
    /// Truncates a log that is still at `position`. Blocks on disk I/O.
    pub(super) fn truncate(
        &self,
        partition: &Partition,
        position: &FollowerPosition,
        truncation: &Truncation,
    ) -> Result<(), FollowerFault> {
        // The locks are taken in this order: compaction, transition, move, log, future log. A
        // running compaction needs the lock of the log to end, so it is awaited before the others
        // are held.
        let _no_compaction = partition.compaction.interrupt();
        partition.set_committed_tail_aside(position, truncation)?;
        if partition.hanging_move_target().is_some() {
            return Err(PartitionFault::from(JobError::Stuck).into());
        }

        // The replica must not become the leader and append before the checkpoints are written.
        let _no_new_role = partition.transition.lock();

        // `transition` keeps a move from starting. So if there is none, its lock is released at
        // once, and others need not wait for the truncation only to find that out.
        let move_lock = Some(partition.current_move.lock()).filter(|it| it.is_some());
        let current_move = move_lock.as_deref().cloned().flatten();
        let mut log = partition.log.lock();

        // Each wait above can have been long, so the role and the log end are checked only now,
        // under the lock of the log. Nothing has been removed up to here.
        partition.check_position(&log, position)?;
        log.check_descriptors_for_truncation()
            .map_err(|fault| partition.write_failed(fault))?;
        let _operation = partition.dir().watch.begin_owned();
        partition.handle_event(|it, _| it.truncating());
        // The copy stays locked, because it reads the log without the lock of the log.
        let future_log = current_move.as_ref().map(|it| &it.future_log);
        let mut copy = future_log.map(|it| (&it.dir, it.log.lock()));
        let mut results = Vec::new();

        // The copy is truncated first. After a crash in between, it is then a prefix of the log.
        if let Some((dir, copy)) = &mut copy {
            results.push((Arc::clone(dir), partition.truncate_log(copy, truncation)));
        }
        let truncated = partition.truncate_log(&mut log, truncation);
        if truncated.is_err() {
            // The files may now differ from the state in memory, so the partition goes offline
            // before the lock of the log is released.
            partition.mark_offline();
        }
        results.push((partition.dir(), truncated));
        let has_lost_commits = partition.after_truncation(position, truncation);
        drop((copy, log));
        if let (Some(failed_move), Err(_)) = (&current_move, &results[0].1) {
            failed_move.mark_ended();
        }
        drop(move_lock);

        // Writing a checkpoint locks each log of the directory, so it follows the release of this
        // one. `transition` is still held, so the replica cannot become the leader and append
        // before the checkpoints are written.
        for (dir, truncated) in results {
            let stored =
                truncated.and_then(|decreased| self.lower_checkpoints(partition, &dir, decreased));
            if let Err(fault) = stored {
                self.handle_failed_change(partition, &dir, fault);
            }
            if has_lost_commits {
                self.checkpoint_high_watermarks(&dir);
            }
        }
        if partition.is_offline() {
            Err(PartitionFault::Offline.into())
        } else {
            Ok(())
        }
    }

    /// Removes the offsets from the checkpoints of `dir` that are too high after a truncation.
    fn lower_checkpoints(
        &self,
        partition: &Partition,
        dir: &Arc<LogDir>,
        decreased: Decreased,
    ) -> Result<(), Fault> {
        if dir.cleaned_to(&partition.name) > Some(partition.reader().log_end_offset()) {
            dir.reset_cleaner_offset(&partition.name)?;
        }
        let topic = &partition.name.topic;
        let has_lower_start = decreased.log_start_offset;
        if decreased.recovery_point || has_lower_start {
            self.dirs.checkpoint_truncation(dir, topic, has_lower_start)
        } else {
            Ok(())
        }
    }
}

impl Partition {
    /// Whether the removed records may have been acknowledged. The high watermark of a follower is
    /// always a little old, and after a crash by seconds, so it cannot prove that they were not.
    fn may_be_committed(&self, position: &FollowerPosition, first_removed: i64) -> bool {
        let role = self.leader_and_isr();
        let is_outdated_leader = |last: LeaderEpoch| {
            position.leader_epoch.is_rebuilt_since(last)
                || role
                    .unclean_elections
                    .last()
                    .is_some_and(|it| it.leader_epoch > last)
        };
        position.last_epoch.is_some_and(is_outdated_leader) || first_removed < self.high_watermark()
    }

    /// Copies the records that a truncation removes, if they may have been acknowledged.
    fn set_committed_tail_aside(
        &self,
        position: &FollowerPosition,
        truncation: &Truncation,
    ) -> Result<(), FollowerFault> {
        match truncation.gives_up_from(position.log_end_offset) {
            Some(offset) if self.may_be_committed(position, offset) => {
                self.set_tail_aside(position, offset, "the leader")
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Copies the records from `offset` on to a stray directory, unless an earlier attempt has done
    /// that. `lacking` names who does not have them.
    pub(super) fn set_tail_aside(
        &self,
        position: &FollowerPosition,
        offset: i64,
        lacking: &str,
    ) -> Result<(), FollowerFault> {
        if let Some(last_epoch) = position.last_epoch
            && let wanted = (SavedTail {
                offsets: offset..position.log_end_offset,
                last_epoch,
            })
            && self.saved_tail.lock().as_deref() != Some(&wanted)
        {
            let log = self.log.lock();
            self.check_position(&log, position)?;
            log.check_descriptors_for_truncation()
                .map_err(|fault| self.write_failed(fault))?;
            let tail = log.tail(offset);
            let before = (log.log_start_offset(), self.dir().id());

            // The copy may take minutes. It runs without the lock, because anybody who waited that
            // long for the log would make the disk count as hanging.
            drop(log);
            let dir = tail.set_aside().map_err(|fault| {
                // The copy ran without the lock. If retention, a move or a change of the role has
                // touched the files meanwhile, the error says nothing about the disk.
                let log = self.log.lock();
                let has_same_files = (log.log_start_offset(), self.dir().id()) == before
                    && self.check_position(&log, position).is_ok();
                if has_same_files {
                    self.write_failed(fault).into()
                } else {
                    FollowerFault::Outdated
                }
            })?;
            *self.saved_tail.lock() = Some(wanted.into());
            warn!(partition = %self.name, from = offset, to = position.log_end_offset, dir = %dir.display(), data_at_risk = true, "set records aside that {lacking} does not have");
        }
        Ok(())
    }

    /// Applies a truncation to the log or to its future log, and returns which of its checkpointed
    /// offsets have decreased.
    fn truncate_log(&self, log: &mut Log, truncation: &Truncation) -> Result<Decreased, Fault> {
        let point = log.recovery_point();
        let start = log.log_start_offset();
        let now_ms = clock::wall_ms();
        let deleted_files = match *truncation {
            Truncation::To(offset) => log.truncate_to(log.batch_start_at(offset)?, now_ms)?,
            Truncation::RestartAt(offset) => log.truncate_fully_and_start_at(offset, now_ms)?,
            // The log starts again at offset 0, which removes all producer snapshots, and with them
            // every trace of the open transaction.
            Truncation::AfterMissedMarker => log.truncate_fully_and_start_at(0, now_ms)?,
            Truncation::BehindRemotePart(ref history) => log.continue_history(history, now_ms)?,
        };
        if !deleted_files.is_empty() {
            self.delete_files_later(deleted_files);
        }
        Ok(Decreased {
            recovery_point: log.recovery_point() < point,
            log_start_offset: log.log_start_offset() < start,
        })
    }

    /// Adjusts the high watermark and the required flush to the truncated log, wakes waiting
    /// requests, and logs the truncation. Returns whether committed records were removed.
    fn after_truncation(&self, before: &FollowerPosition, truncation: &Truncation) -> bool {
        let offsets = self.offsets();
        let from = before.log_end_offset;
        let to = offsets.log_end_offset;

        // A flush can never reach an offset beyond the new log end.
        let required_flush = &self.durability.required_end_offset;
        required_flush.fetch_min(to, Ordering::AcqRel);
        let local_start = self.reader().local_start().0;
        self.handle_event(|it, end| it.truncated(local_start, end));
        self.wake_all();
        self.queue_for_cleanup();
        let high_watermark = offsets.high_watermark;
        if *truncation == Truncation::AfterMissedMarker {
            warn!(partition = %self.name, from, "the leader may have compacted the marker of an open transaction away, the whole log is copied again");
        } else if matches!(truncation, Truncation::BehindRemotePart(_)) {
            info!(partition = %self.name, from, to, "the log continues behind the records that are in remote storage");
        } else if to < high_watermark {
            warn!(partition = %self.name, from, to, high_watermark, data_at_risk = true, "truncated committed records, which the leader does not have");
        } else if to < from {
            info!(partition = %self.name, from, to, "truncated records that the leader does not have");
        } else if to > from {
            info!(partition = %self.name, from, to, "the log continues at the log start offset of the leader");
        }
        to < high_watermark
    }
}
