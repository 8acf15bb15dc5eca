//! The share partition, and what ends a delivery without an acknowledgement: the end of a lock or a
//! session, the deletion of records, and their dead letters.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::time::Instant;

use super::window::{Entry, State, Window};
use barnabas_coordinator::dead_letters::{Cause, DeadRange};
use barnabas_coordinator::share_settings::ShareSettings;

/// The most ranges that are remembered after their lock ran out. The oldest ones are forgotten
/// first.
pub(super) const LOST_LOCKS_MAX: usize = 256;

/// The delivery state of one partition for one group.
#[derive(Debug)]
pub(crate) struct SharePartition {
    pub(super) window: Window,
    pub(super) settings: Arc<ShareSettings>,
    pub(super) state_epoch: i32,
    /// The start offset of the load, or of the last confirmed write.
    pub(super) stored_start: i64,
    /// The records below this offset were found to be deleted.
    pub(super) log_start: i64,
    /// The ranges whose locks have expired, each with the member that held it and has not acquired
    /// it again. A late acknowledgement from that member is refused.
    pub(super) lost_locks: VecDeque<(Arc<str>, Range<i64>)>,
}

impl SharePartition {
    /// Changes the options of the group. Running locks keep their deadlines.
    pub(crate) fn set_settings(&mut self, settings: Arc<ShareSettings>) {
        self.settings = settings;
    }

    pub(crate) fn settings(&self) -> &ShareSettings {
        &self.settings
    }

    /// The number of offsets in the window, and of the ranges in which they are kept.
    pub(crate) fn size(&self) -> (i64, usize) {
        let window = &self.window;
        (window.end() - window.start(), window.entries().len())
    }

    /// The time at which the first lock ends.
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        let locks = self.window.entries().iter().filter_map(Entry::active_lock);
        locks.map(|lock| lock.deadline).min()
    }

    /// Ends the locks whose time is over, and returns the number of their records.
    pub(crate) fn expire_locks(&mut self, now: Instant) -> u64 {
        let mut expired = 0;
        self.window.change_all(|entry| {
            let Some(lock) = entry.active_lock().filter(|lock| lock.deadline <= now) else {
                return;
            };
            if self.lost_locks.len() == LOST_LOCKS_MAX {
                self.lost_locks.pop_front();
            }
            self.lost_locks
                .push_back((lock.member.clone(), entry.offsets.clone()));
            expired += entry.len().unsigned_abs();
            entry.move_to(after_release(entry.count, &self.settings));
        });
        expired
    }

    /// Releases the records of a member whose session has ended.
    pub(crate) fn release_member(&mut self, member: &str, now: Instant) {
        self.lost_locks.retain(|(loser, _)| **loser != *member);
        self.window.change_all(|entry| {
            let Some(lock) = entry.lock.as_mut().filter(|it| *it.member == *member) else {
                return;
            };
            // If an acknowledgement is being written and fails, the lock ends at once.
            lock.deadline = now;
            if entry.state == State::Acquired {
                entry.move_to(after_release(entry.count, &self.settings));
            }
        });
    }

    /// Archives the records below the log start offset. Their members may still acknowledge them.
    /// Records that wait for their dead letter stay.
    pub(crate) fn skip_deleted(&mut self, log_start: i64) {
        self.log_start = self.log_start.max(log_start);
        self.window.extend_to(log_start);
        self.window
            .change_parts(&[(0..log_start, ())], |entry, ()| {
                if entry.is_acquirable() || entry.state == State::Acquired {
                    entry.move_to(State::Archived);
                }
            });
    }

    /// The records whose dead letters are due.
    pub(crate) fn dead_ranges(&self) -> impl Iterator<Item = DeadRange> {
        let stored = self.window.entries().iter().filter(|it| it.is_stored());
        stored.filter_map(|entry| {
            let State::Archiving(cause) = entry.state else {
                return None;
            };
            Some(DeadRange {
                first_offset: entry.offsets.start,
                last_offset: entry.offsets.end - 1,
                delivery_count: entry.count,
                cause,
            })
        })
    }

    /// Archives those records of `ranges` that are below `first_missing`, since their dead letters
    /// are written.
    pub(crate) fn archive_dead(&mut self, ranges: &[DeadRange], first_missing: i64) {
        let written = ranges.iter().filter(|it| it.first_offset < first_missing);
        let parts = written.map(|it| (it.first_offset..first_missing.min(it.last_offset + 1), ()));
        self.window
            .change_parts(&Vec::from_iter(parts), |entry, ()| {
                debug_assert!(matches!(entry.state, State::Archiving(_)));
                entry.move_to(State::Archived);
            });
    }
}

/// The next state of released records that have been delivered `count` times.
pub(super) fn after_release(count: i16, settings: &ShareSettings) -> State {
    if count < settings.delivery_count_limit {
        State::Available
    } else {
        given_up(Cause::DeliveryLimit, settings)
    }
}

/// The state of records that no member will process.
pub(super) fn given_up(cause: Cause, settings: &ShareSettings) -> State {
    match settings.dead_letter_topic {
        Some(_) => State::Archiving(cause),
        None => State::Archived,
    }
}
