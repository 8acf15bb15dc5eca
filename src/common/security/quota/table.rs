//! The rates of many clients or addresses, in bounded memory and without a task.
//!
//! A rate is stored under a keyed hash of its user and client id or its address, so a long client
//! id takes no memory and a lookup allocates nothing. Calls that use the table also remove its idle
//! rates from time to time. If clients invent names faster than that, the rates that have used the
//! least of their quotas are evicted. That loses little, since a new name gets a fresh quota
//! anyway, and no client is throttled because another fills the table.

use std::hash::{BuildHasher, Hash, RandomState};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use barnabas_base::FastMap;
use barnabas_base::rate::Rate;

/// The parts of a table that are locked separately.
const SHARDS: usize = 16;
const SHARD_ENTRIES_MAX: usize = 4096;
/// The least time between two searches for unused rates.
const SWEEP_INTERVAL: Duration = Duration::from_secs(30);

/// The consumption of a quota, which is what a table stores. The default value has consumed
/// nothing.
pub(super) trait Usage: Default {
    /// The current consumption, expressed as the time in which the quota would allow it; zero if
    /// there is none.
    fn used(&mut self, now: Instant) -> Duration;
}

impl Usage for Rate {
    fn used(&mut self, now: Instant) -> Duration {
        self.time_for_total(now)
    }
}

/// The place of a rate in its table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Key(u64);

#[derive(Debug, Default)]
pub(super) struct Table<T> {
    hasher: RandomState,
    shards: [Mutex<Shard<T>>; SHARDS],
}

#[derive(Debug, Default)]
struct Shard<T> {
    entries: FastMap<Key, T>,
    next_sweep: Option<Instant>,
}

impl<T: Usage> Table<T> {
    pub(super) fn key(&self, names: impl Hash) -> Key {
        Key(self.hasher.hash_one(names))
    }

    /// Calls a function with the entry of a key, which is created if it is missing.
    pub(super) fn with<R>(&self, key: Key, now: Instant, call: impl FnOnce(&mut T) -> R) -> R {
        let mut shard = self.shards[usize::from(key.0.to_le_bytes()[0]) % SHARDS].lock();
        if shard.entries.len() >= SHARD_ENTRIES_MAX && !shard.entries.contains_key(&key) {
            shard.remove_least_used_half(now);
        }
        let result = call(shard.entries.entry(key).or_default());
        let is_due = shard.is_due(now);
        drop(shard);
        if is_due {
            for shard in &self.shards {
                shard.lock().remove_unused(now);
            }
        }
        result
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        let shards = self.shards.iter();
        shards.map(|shard| shard.lock().entries.len()).sum()
    }
}

impl<T: Usage> Shard<T> {
    fn is_due(&self, now: Instant) -> bool {
        self.next_sweep.is_none_or(|due| due <= now)
    }

    /// Removes the entries without any consumption, if a sweep is due.
    fn remove_unused(&mut self, now: Instant) {
        if self.is_due(now) {
            self.next_sweep = Some(now + SWEEP_INTERVAL);
            self.entries.retain(|_, entry| !entry.used(now).is_zero());
            self.entries.shrink_to_fit();
        }
    }

    fn remove_least_used_half(&mut self, now: Instant) {
        let entries = self.entries.iter_mut();
        let mut usages: Vec<_> = entries.map(|(key, it)| (it.used(now), *key)).collect();
        let half = usages.len() / 2;
        let (least, _, _) = usages.select_nth_unstable_by_key(half, |(used, _)| *used);
        for (_, key) in least {
            self.entries.remove(key);
        }
    }
}
