//! Loads a share partition from its stored state, and collects its changes for the share
//! coordinator. The owner has at most one write under way.

use std::collections::VecDeque;
use std::sync::Arc;

use super::state::SharePartition;
use super::window::{Entry, State, Storage, Window};
use barnabas_base::LeaderEpoch;
use barnabas_coordinator::dead_letters::Cause;
use barnabas_coordinator::share_settings::ShareSettings;
use barnabas_coordinator::share_state::{SharePartitionKey, StateBatch, StoredState, WriteState};

/// The codes of states in stored ranges (RecordState).
pub(super) const AVAILABLE: i8 = 0;
const ACQUIRED: i8 = 1;
pub(super) const ACKNOWLEDGED: i8 = 2;
pub(super) const ARCHIVING: i8 = 3;
pub(super) const ARCHIVED: i8 = 4;

impl SharePartition {
    /// Creates a share partition from a state whose start offset is decided. Offsets between the
    /// stored ranges count as never delivered.
    pub(crate) fn load(stored: &StoredState, settings: Arc<ShareSettings>) -> Self {
        // AlterShareGroupOffsets can store any number as the start offset, even a negative one.
        let mut window = Window::new(stored.start_offset.max(0));
        for batch in &stored.batches {
            let offsets = batch.first_offset.max(window.end())..batch.last_offset.saturating_add(1);
            if offsets.is_empty() {
                continue;
            }
            let count = batch.delivery_count.max(0);
            let state = match batch.delivery_state {
                ACKNOWLEDGED => State::Acknowledged,
                ARCHIVED => State::Archived,
                // The cause is not stored.
                ARCHIVING if count < settings.delivery_count_limit => {
                    State::Archiving(Cause::Rejected)
                }
                ARCHIVING => State::Archiving(Cause::DeliveryLimit),
                _ => State::Available,
            };
            window.extend_to(offsets.start);
            window.push(Entry {
                state,
                count,
                ..Entry::new(offsets)
            });
        }
        window.advance_start();
        Self {
            window,
            settings,
            state_epoch: stored.state_epoch,
            stored_start: stored.start_offset,
            log_start: 0,
            lost_locks: VecDeque::new(),
        }
    }

    /// Whether the stored state was replaced since the load. A group that is deleted and created
    /// again, or reset twice, may have the same state epoch.
    pub(crate) fn is_outdated_by(&self, stored: &StoredState) -> bool {
        stored.state_epoch != self.state_epoch || stored.start_offset != self.stored_start
    }

    /// Whether changes wait for a write.
    pub(crate) fn has_changes(&self) -> bool {
        let mut entries = self.window.entries().iter();
        entries.any(|it| it.storage == Storage::Queued)
    }

    /// Returns the write of all waiting changes, with the start offset that they lead to.
    pub(crate) fn begin_write(
        &mut self,
        key: SharePartitionKey,
        leader_epoch: LeaderEpoch,
    ) -> WriteState {
        let start_offset = self.window.first_unfinished();
        let mut batches = Vec::new();
        let mut finished = 0;
        self.window.change_all(|entry| {
            debug_assert_ne!(entry.storage, Storage::Writing);
            let is_kept = entry.offsets.start >= start_offset;
            if is_kept && entry.is_finished() {
                finished += entry.len();
            }
            if entry.storage == Storage::Queued {
                entry.storage = Storage::Writing;
                if is_kept {
                    push_batch(&mut batches, entry);
                }
            }
        });
        WriteState {
            key,
            state_epoch: self.state_epoch,
            leader_epoch,
            start_offset,
            delivery_complete_count: i32::try_from(finished).unwrap_or(i32::MAX),
            batches,
        }
    }

    /// Lets the changes of a confirmed write take effect.
    pub(crate) fn commit_write(&mut self, start_offset: i64) {
        self.stored_start = start_offset;
        self.window.change_all(|entry| {
            if entry.storage == Storage::Writing {
                entry.storage = Storage::Stored;
                entry.lock = None;
            }
        });
        self.window.advance_start();
    }

    /// Returns the records of a failed write to their members, which get an error. The other
    /// changes wait for the next write. The write may have been stored nevertheless.
    pub(crate) fn roll_back_write(&mut self) {
        // An entry that still has its lock was changed by an acknowledgement. One without a lock
        // was changed by the broker, for example at the end of a lock, and no client would repeat
        // that.
        self.window
            .change_all(|entry| match (entry.storage, &entry.lock) {
                (Storage::Writing, Some(_)) => {
                    entry.state = State::Acquired;
                    entry.storage = Storage::Stored;
                }
                (Storage::Writing, None) => entry.storage = Storage::Queued,
                (Storage::Stored | Storage::Queued, _) => {}
            });
    }
}

/// Adds an entry to the batches of a write. It extends the last batch if that is adjacent and has
/// the same state and delivery count.
fn push_batch(batches: &mut Vec<StateBatch>, entry: &Entry) {
    let delivery_state = match entry.state {
        State::Available => AVAILABLE,
        State::Acquired => ACQUIRED,
        State::Acknowledged => ACKNOWLEDGED,
        State::Archiving(_) => ARCHIVING,
        State::Archived => ARCHIVED,
    };
    let first_offset = entry.offsets.start;
    let last_offset = entry.offsets.end - 1;
    match batches.last_mut() {
        Some(last)
            if (
                last.last_offset + 1,
                last.delivery_state,
                last.delivery_count,
            ) == (first_offset, delivery_state, entry.count) =>
        {
            last.last_offset = last_offset;
        }
        Some(_) | None => batches.push(StateBatch {
            first_offset,
            last_offset,
            delivery_state,
            delivery_count: entry.count,
        }),
    }
}
