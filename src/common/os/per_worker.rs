//! Values of which each worker thread has its own copy.
//!
//! A lock or a reference count that all requests use is a write to one cache line, and cores can
//! only do these one after the other. A copy for each worker lets them work side by side.
#![expect(unsafe_code, reason = "implementing a raw lock is unsafe")]

use std::cell::Cell;
use std::num::NonZeroUsize;
use std::ops::Deref;
use std::sync::{Arc, OnceLock};
use std::thread;

use parking_lot::lock_api::{self, GuardNoSend};

/// The most parts of a [`ReadMostly`]. Further workers share them.
const LOCK_PARTS_MAX: usize = 64;

thread_local! {
    /// The index of this thread's copies. All threads that are no workers share the first.
    static OWN_INDEX: Cell<usize> = const { Cell::new(0) };
}

static WORKER_COUNT: OnceLock<usize> = OnceLock::new();

/// The number of worker threads. Unless it was set, that is one for each processor at the start.
pub fn worker_count() -> usize {
    *WORKER_COUNT.get_or_init(|| thread::available_parallelism().map_or(1, usize::from))
}

/// Sets the number of workers of this process. That must precede any other use of this module,
/// whose values are made for one number.
pub fn set_worker_count(count: NonZeroUsize) {
    let set = WORKER_COUNT.set(count.get());
    set.expect("nothing has used the number of workers yet");
}

/// Gives a new thread the copies of a worker. The thread must hold no lock of this module.
pub(super) fn become_worker(worker: usize) {
    assert!(worker < worker_count(), "each worker has its copies");
    OWN_INDEX.set(worker + 1);
}

/// A value on cache lines of its own. Processors fetch lines of 64 bytes in pairs.
#[derive(Debug, Default)]
#[repr(align(128))]
struct Padded<T>(T);

/// One value for each worker, and one for all other threads.
#[derive(Debug)]
pub struct PerWorker<T>(Box<[Padded<T>]>);

impl<T> PerWorker<T> {
    pub fn new(mut make: impl FnMut() -> T) -> Self {
        Self((0..=worker_count()).map(|_| Padded(make())).collect())
    }

    /// The value of the current thread.
    pub fn own(&self) -> &T {
        &self.0[OWN_INDEX.get()].0
    }

    pub fn all(&self) -> impl Iterator<Item = &T> {
        self.0.iter().map(|padded| &padded.0)
    }
}

impl<T: Default> Default for PerWorker<T> {
    fn default() -> Self {
        Self::new(T::default)
    }
}

/// A counted reference whose count has cache lines of its own. Around an `Arc`, it lets a worker
/// hand out references without a write to the count that all workers share.
#[derive(Debug, Default)]
pub struct WorkerRef<T>(Arc<Padded<T>>);

impl<T> WorkerRef<T> {
    pub fn new(value: T) -> Self {
        Self(Arc::new(Padded(value)))
    }
}

impl<T> Clone for WorkerRef<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<T> Deref for WorkerRef<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0.0
    }
}

/// A read-write lock for data that every request reads and that seldom changes.
pub type ReadMostly<T> = lock_api::RwLock<PartedLock, T>;

/// A reader locks only the part of its thread. A writer locks all parts, in their order.
pub struct PartedLock([Padded<parking_lot::RawRwLock>; LOCK_PARTS_MAX]);

impl PartedLock {
    fn own_part(&self) -> &parking_lot::RawRwLock {
        &self.0[OWN_INDEX.get() % LOCK_PARTS_MAX].0
    }

    fn used_parts(&self) -> impl Iterator<Item = &parking_lot::RawRwLock> {
        self.0.iter().take(worker_count() + 1).map(|part| &part.0)
    }
}

// SAFETY: a reader holds one of the used parts, and a writer holds all of them exclusively. A guard
// stays on its thread, whose index does not change meanwhile, so it unlocks what it has locked. The
// guard of a part has no state and no destructor, so a new one can stand for it.
unsafe impl lock_api::RawRwLock for PartedLock {
    const INIT: Self = Self([const { Padded(parking_lot::RawRwLock::INIT) }; LOCK_PARTS_MAX]);

    type SharedGuard = GuardNoSend;
    type ExclusiveGuard = GuardNoSend;

    fn lock_shared(&self) -> GuardNoSend {
        self.own_part().lock_shared()
    }

    fn try_lock_shared(&self) -> Option<GuardNoSend> {
        self.own_part().try_lock_shared()
    }

    unsafe fn unlock_shared(&self, guard: GuardNoSend) {
        // SAFETY: the caller holds a shared lock, which is that of this thread's part.
        unsafe { self.own_part().unlock_shared(guard) }
    }

    fn lock_exclusive(&self) -> GuardNoSend {
        // All writers lock the parts in the same order, so two of them cannot deadlock.
        for part in self.used_parts() {
            part.lock_exclusive();
        }
        GuardNoSend::new()
    }

    fn try_lock_exclusive(&self) -> Option<GuardNoSend> {
        let is_busy = |part: &parking_lot::RawRwLock| part.try_lock_exclusive().is_none();
        let Some(busy) = self.used_parts().position(is_busy) else {
            return Some(GuardNoSend::new());
        };
        for part in self.used_parts().take(busy) {
            // SAFETY: the parts before the busy one were just locked.
            unsafe { part.unlock_exclusive(GuardNoSend::new()) }
        }
        None
    }

    unsafe fn unlock_exclusive(&self, _: GuardNoSend) {
        for part in self.used_parts() {
            // SAFETY: the caller holds the exclusive lock, which is that of all used parts.
            unsafe { part.unlock_exclusive(GuardNoSend::new()) }
        }
    }

    fn is_locked(&self) -> bool {
        self.used_parts().any(|part| part.is_locked())
    }

    fn is_locked_exclusive(&self) -> bool {
        self.used_parts().all(|part| part.is_locked_exclusive())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::random::TestRng;
    use crate::testkit::{on_worker, steps, stress_seeds};

    #[test]
    fn no_two_workers_share_a_cache_line() {
        let values = PerWorker::<u8>::default();
        let line = || std::ptr::from_ref(values.own()).addr() / 128;
        let of_workers = (0..worker_count()).map(|worker| on_worker(worker, line));
        let lines: BTreeSet<_> = of_workers.chain([line()]).collect();
        assert_eq!(lines.len(), worker_count() + 1);
    }

    #[test]
    fn stress_shows_no_reader_half_of_a_write() {
        for seed in stress_seeds() {
            let lock = &ReadMostly::new([0_usize; 2]);
            let writes: usize = thread::scope(|scope| {
                let threads = (0..12).map(|nth| {
                    scope.spawn(move || {
                        // The other threads share the first part of the lock.
                        if nth < 8 {
                            become_worker(nth % worker_count());
                        }
                        read_and_write(lock, TestRng(seed ^ ((nth as u64) << 48)))
                    })
                });
                let threads = Vec::from_iter(threads);
                threads.into_iter().map(|it| it.join().unwrap()).sum()
            });
            assert_eq!(*lock.read(), [writes; 2]);
        }
    }

    /// Returns the number of writes, each of which adds one to both numbers.
    fn read_and_write(lock: &ReadMostly<[usize; 2]>, mut rng: TestRng) -> usize {
        let mut writes = 0;
        for _ in 0..steps(1000) {
            let writer = match rng.next_below(8) {
                0 => Some(lock.write()),
                1 => lock.try_write(),
                _ => None,
            };
            if let Some(mut numbers) = writer {
                numbers[0] += 1;
                thread::yield_now();
                numbers[1] += 1;
                writes += 1;
            } else {
                let numbers = lock.try_read().unwrap_or_else(|| lock.read());
                assert_eq!(numbers[0], numbers[1]);
            }
        }
        writes
    }

    #[test]
    fn a_writer_and_the_readers_of_all_threads_exclude_each_other() {
        let lock = ReadMostly::new(0);
        let last = worker_count() - 1;
        let written = lock.write();
        assert!(on_worker(last, || lock.try_read().is_none()));
        assert!(lock.is_locked_exclusive());
        drop(written);
        assert!(!lock.is_locked());
        on_worker(last, || {
            let _read = lock.read();
            assert!(lock.is_locked() && !lock.is_locked_exclusive());
            let other = || lock.try_write().is_none() && lock.try_read().is_some();
            assert!(thread::scope(|scope| scope.spawn(other).join().unwrap()));
        });
        assert!(lock.try_write().is_some());
    }
}
