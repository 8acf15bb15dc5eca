//! A hash map whose clones share all entries, apart from the small shards that one of them changes.

use std::borrow::Borrow;
use std::collections::HashMap;
use std::hash::{BuildHasher, Hash};
use std::sync::Arc;

use foldhash::fast::FixedState;

/// With 100,000 entries, the first change of a clone copies about 400.
const SHARDS: usize = 256;

type Shard<K, V> = Arc<HashMap<K, V, FixedState>>;

#[derive(Clone, Debug)]
pub(super) struct SharedMap<K, V> {
    /// Empty until the first change, since most clusters have no ACLs.
    shards: Option<Arc<Vec<Shard<K, V>>>>,
}

impl<K, V> Default for SharedMap<K, V> {
    fn default() -> Self {
        Self { shards: None }
    }
}

impl<K: Clone + Eq + Hash, V: Clone> SharedMap<K, V> {
    pub(super) fn get<Q>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
        Q: Eq + Hash + ?Sized,
    {
        self.shards.as_ref()?[shard_index(key)].get(key)
    }

    /// The part of the map that contains `key`, or would contain it.
    pub(super) fn shard_mut<Q>(&mut self, key: &Q) -> &mut HashMap<K, V, FixedState>
    where
        K: Borrow<Q>,
        Q: Hash + ?Sized,
    {
        let empty = || Arc::new(vec![Shard::default(); SHARDS]);
        let shards = Arc::make_mut(self.shards.get_or_insert_with(empty));
        Arc::make_mut(&mut shards[shard_index(key)])
    }

    pub(super) fn values(&self) -> impl Iterator<Item = &V> {
        self.shards().iter().flat_map(|shard| shard.values())
    }

    pub(super) fn len(&self) -> usize {
        self.shards().iter().map(|shard| shard.len()).sum()
    }

    fn shards(&self) -> &[Shard<K, V>] {
        self.shards.as_deref().map_or(&[], Vec::as_slice)
    }
}

/// The seed is fixed, because only those who may alter the cluster add keys.
pub(super) fn hash_of(value: impl Hash) -> u64 {
    FixedState::default().hash_one(value)
}

/// Takes bits from the middle of the hash, since a shard uses the lowest and the highest ones.
fn shard_index(key: impl Hash) -> usize {
    usize::from(hash_of(key).to_le_bytes()[4]) % SHARDS
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_of_a_clone_copies_one_shard() {
        let mut map = SharedMap::<u32, u32>::default();
        for key in 0..10_000 {
            map.shard_mut(&key).insert(key, key);
        }
        let mut changed = map.clone();
        changed.shard_mut(&7).insert(7, 0);
        assert_eq!((map.get(&7), changed.get(&7)), (Some(&7), Some(&0)));
        let pairs = map.shards().iter().zip(changed.shards());
        let copied = pairs.filter(|(before, after)| !Arc::ptr_eq(before, after));
        let copied: usize = copied.map(|(shard, _)| shard.len()).sum();
        assert!((1..100).contains(&copied), "{copied}");
    }
}
