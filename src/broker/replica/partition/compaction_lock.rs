//! Keeps the compaction and the truncation of one log apart (LogManager.abortAndPauseCleaning). A
//! compaction must not remove a record in favor of a newer one that is truncated.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Instant;

use parking_lot::{Mutex, MutexGuard};

/// Held by a compaction, which gives way to a truncation.
#[derive(Debug, Default)]
pub(crate) struct CompactionLock {
    lock: Mutex<()>,
    /// Changes before and after each truncation.
    generation: AtomicU32,
    /// Rises at the start and at the end of each compaction.
    pub(crate) steps: AtomicU32,
    /// Until then the backup needs the segments as they are.
    pub(super) pinned_until: Mutex<Option<Instant>>,
}

/// No compaction runs until this value is dropped.
pub(crate) struct Interruption<'a> {
    generation: &'a AtomicU32,
    _guard: MutexGuard<'a, ()>,
}

impl CompactionLock {
    /// A compaction reads this number before it selects records, and stops when it changes.
    pub(crate) fn generation(&self) -> u32 {
        self.generation.load(Ordering::Acquire)
    }

    /// Starts a compaction of the records that were selected in `generation`, if they are
    /// unchanged.
    pub(crate) fn begin(&self, generation: u32) -> Option<MutexGuard<'_, ()>> {
        let locked = self.lock.lock();
        (self.generation() == generation).then_some(locked)
    }

    /// Stops a running compaction and blocks until it has ended.
    pub(crate) fn interrupt(&self) -> Interruption<'_> {
        // The generation changes before the wait for the lock. A running compaction checks it after
        // each batch, and so gives up the lock soon.
        self.generation.fetch_add(1, Ordering::AcqRel);
        Interruption {
            generation: &self.generation,
            _guard: self.lock.lock(),
        }
    }
}

impl Drop for Interruption<'_> {
    fn drop(&mut self) {
        // A range is chosen without the lock, so one may have been chosen during the truncation.
        // This second change makes it invalid too.
        self.generation.fetch_add(1, Ordering::AcqRel);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_selected_before_or_during_a_truncation_are_not_compacted() {
        let lock = CompactionLock::default();
        let before = lock.generation();
        let truncation = lock.interrupt();
        let during = lock.generation();
        assert_ne!(before, during);
        drop(truncation);
        assert!(lock.begin(before).is_none());
        assert!(lock.begin(during).is_none());
        assert!(lock.begin(lock.generation()).is_some());
    }
}
