//! The newest offset of each key in the dirty part of a log, in a hash table of fixed size
//! (org.apache.kafka.storage.internals.log.SkimpyOffsetMap).
//!
//! The map stores a 128-bit hash instead of the key. The hash is seeded with random values, so that
//! clients cannot create colliding keys on purpose.

use std::collections::hash_map::RandomState;
use std::hash::BuildHasher;

/// The two halves of a key's hash, and the offset plus one, which is 0 in a free slot.
type OffsetMapSlot = [u64; 3];

/// The size of a slot in bytes. Kafka uses the same size, so equal buffers hold equally many keys.
const SLOT_BYTES: u64 = 24;

#[derive(Debug)]
pub(crate) struct OffsetMap {
    slots: Vec<OffsetMapSlot>,
    keys: usize,
    /// The number of keys at which the map counts as full.
    keys_max: usize,
    /// One hasher for each 64-bit half of the hash.
    hashers: [RandomState; 2],
    latest_offset: i64,
}

impl OffsetMap {
    /// Creates a map that uses at most `bytes` of memory and is full at `load_factor`. It is
    /// smaller if `keys_wanted` keys need less.
    pub(crate) fn new(bytes: u64, load_factor: f64, keys_wanted: u64) -> Self {
        let most = (bytes / SLOT_BYTES).max(2);
        let load = load_factor.clamp(0.01, 1.0);
        let enough = (to_f64(keys_wanted) / load).ceil() + 2.0;
        let slots = to_f64(most).min(enough);
        #[expect(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "positive, and at most what was an integer before"
        )]
        let round_down = |count: f64| count as usize;
        let keys_max = round_down(slots * load);
        let slots = round_down(slots);
        Self {
            slots: vec![[0; 3]; slots],
            keys: 0,
            // At least one slot stays free, because a search ends at a free slot.
            keys_max: keys_max.clamp(1, slots - 1),
            hashers: [RandomState::new(), RandomState::new()],
            latest_offset: -1,
        }
    }

    pub(crate) fn is_full(&self) -> bool {
        self.keys >= self.keys_max
    }

    /// Sets the newest offset of a key. Offsets must be added in ascending order, and the map must
    /// not be full.
    pub(crate) fn put(&mut self, key: &[u8], offset: i64) {
        let (at, [high, low]) = self.find_slot(key);
        if self.slots[at][2] == 0 {
            self.keys += 1;
        }
        self.slots[at] = [high, low, offset.cast_unsigned() + 1];
        self.advance_latest_offset(offset);
    }

    pub(crate) fn get(&self, key: &[u8]) -> Option<i64> {
        let (at, _) = self.find_slot(key);
        self.slots[at][2].checked_sub(1).map(u64::cast_signed)
    }

    /// Records that all keys up to this offset are in the map.
    pub(crate) fn advance_latest_offset(&mut self, offset: i64) {
        self.latest_offset = self.latest_offset.max(offset);
    }

    /// The offset up to which the map contains all keys, or -1 if it is empty.
    pub(crate) fn latest_offset(&self) -> i64 {
        self.latest_offset
    }

    #[cfg(test)]
    pub(crate) fn len(&self) -> usize {
        self.keys
    }

    pub(crate) fn utilization(&self) -> f64 {
        to_f64(self.keys as u64) / to_f64(self.slots.len() as u64)
    }

    /// Returns the slot of a key, or the free slot where it would be added, and the key's hash.
    fn find_slot(&self, key: &[u8]) -> (usize, [u64; 2]) {
        let hash = [self.hashers[0].hash_one(key), self.hashers[1].hash_one(key)];
        let count = self.slots.len() as u64;

        // This is linear probing. It ends, because `new` leaves at least one slot free.
        let mut at = usize::try_from(hash[0] % count).unwrap_or(0);
        while self.slots[at][2] != 0 && self.slots[at][..2] != hash {
            at = (at + 1) % self.slots.len();
        }
        (at, hash)
    }
}

#[expect(
    clippy::cast_precision_loss,
    reason = "sizes of memory and counts of keys, where the last bits do not matter"
)]
fn to_f64(count: u64) -> f64 {
    count as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_offset_of_a_key_is_known() {
        let mut map = OffsetMap::new(1 << 20, 0.9, 1000);
        for round in 0..3 {
            for n in 0..300_i64 {
                map.put(format!("key-{n}").as_bytes(), round * 300 + n);
            }
        }
        assert_eq!(map.len(), 300);
        assert_eq!(map.latest_offset(), 899);
        assert_eq!(map.get(b"key-7"), Some(607));
        assert_eq!(map.get(b"other"), None);
        assert_eq!(map.get(b""), None);
        map.put(b"", 900);
        assert_eq!(map.get(b""), Some(900));
    }

    #[test]
    fn a_full_map_finds_all_its_keys() {
        let mut map = OffsetMap::new(100 * SLOT_BYTES, 0.9, u64::MAX);
        let mut n = 0_i64;
        while !map.is_full() {
            map.put(&n.to_be_bytes(), n);
            n += 1;
        }
        assert_eq!(n, 90);
        assert!((0..90_i64).all(|n| map.get(&n.to_be_bytes()) == Some(n)));
        assert!((map.utilization() - 0.9).abs() < 0.001);
    }

    #[test]
    fn the_map_is_not_larger_than_its_keys_need() {
        let map = OffsetMap::new(u64::MAX, 0.5, 10);
        assert_eq!(map.slots.len(), 22);
        let smallest = OffsetMap::new(0, 0.9, 0);
        assert!(!smallest.is_full());
    }
}
