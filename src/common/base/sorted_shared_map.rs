//! An ordered map whose clones share their entries. A clone copies one pointer for each run of
//! entries, and a change copies one run.

use std::borrow::Borrow;
use std::fmt;
use std::ops::Index;
use std::sync::Arc;

/// The number of entries above which a run is split.
const RUN_ENTRIES_MAX: usize = 128;

/// It has the methods of a `BTreeMap` that its users need.
#[derive(Clone)]
pub struct SortedSharedMap<K, V> {
    /// No run is empty, and all keys of one are below those of the next.
    runs: Vec<Arc<Vec<(K, V)>>>,
    len: usize,
}

/// Where a key is, or where it would be inserted.
struct Position {
    run: usize,
    entry: Result<usize, usize>,
}

impl<K: Clone + Ord, V: Clone> SortedSharedMap<K, V> {
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let Position { run, entry } = self.find(key)?;
        Some(&self.runs[run][entry.ok()?].1)
    }

    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.get(key).is_some()
    }

    pub fn insert(&mut self, key: K, value: V) {
        let Some(Position { run, entry }) = self.find(&key) else {
            self.runs = vec![Arc::new(vec![(key, value)])];
            self.len = 1;
            return;
        };
        let entries = Arc::make_mut(&mut self.runs[run]);
        match entry {
            Ok(at) => entries[at].1 = value,
            Err(at) => {
                entries.insert(at, (key, value));
                self.len += 1;
            }
        }
        if entries.len() > RUN_ENTRIES_MAX {
            let upper = entries.split_off(RUN_ENTRIES_MAX / 2);
            entries.shrink_to_fit();
            self.runs.insert(run + 1, Arc::new(upper));
        }
    }

    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let Position { run, entry } = self.find(key)?;
        let at = entry.ok()?;
        let entries = Arc::make_mut(&mut self.runs[run]);
        let (_, value) = entries.remove(at);
        self.len -= 1;
        if entries.is_empty() {
            self.runs.remove(run);
        } else if entries.len() < entries.capacity() / 4 {
            entries.shrink_to_fit();
        }
        Some(value)
    }

    /// Returns `None` if the map is empty.
    fn find<Q: Ord + ?Sized>(&self, key: &Q) -> Option<Position>
    where
        K: Borrow<Q>,
    {
        let runs_up_to_key = self.runs.partition_point(|it| it[0].0.borrow() <= key);
        let run = runs_up_to_key.saturating_sub(1);
        let entry = self
            .runs
            .get(run)?
            .binary_search_by(|it| it.0.borrow().cmp(key));
        Some(Position { run, entry })
    }
}

impl<K, V> SortedSharedMap<K, V> {
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// All entries in the order of their keys.
    pub fn iter(&self) -> impl Iterator<Item = (&K, &V)> + Clone {
        let entries = self.runs.iter().flat_map(|run| run.iter());
        entries.map(|(key, value)| (key, value))
    }

    pub fn keys(&self) -> impl Iterator<Item = &K> + Clone {
        self.iter().map(|(key, _)| key)
    }

    pub fn values(&self) -> impl Iterator<Item = &V> + Clone {
        self.iter().map(|(_, value)| value)
    }
}

impl<K, V> Default for SortedSharedMap<K, V> {
    fn default() -> Self {
        Self {
            runs: Vec::new(),
            len: 0,
        }
    }
}

impl<K: Clone + Ord + Borrow<Q>, V: Clone, Q: Ord + ?Sized> Index<&Q> for SortedSharedMap<K, V> {
    type Output = V;

    fn index(&self, key: &Q) -> &V {
        self.get(key).expect("the map has the key")
    }
}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for SortedSharedMap<K, V> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_map().entries(self.iter()).finish()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn each_version_agrees_with_a_btree_map() {
        let mut map = SortedSharedMap::default();
        let mut model = BTreeMap::new();
        let mut versions = Vec::new();
        for step in 0..20_000_u32 {
            let key = step.wrapping_mul(2_654_435_761) % 1009;
            // The map grows and shrinks in turns.
            if step / 2500 % 2 == 0 {
                map.insert(key, step);
                model.insert(key, step);
            } else {
                assert_eq!(map.remove(&key), model.remove(&key));
            }
            assert_eq!(map.get(&(key + 1)), model.get(&(key + 1)));
            if step % 97 == 0 {
                versions.push((map.clone(), model.clone()));
            }
        }
        for (map, model) in versions {
            assert!(map.iter().eq(&model) && map.len() == model.len());
        }
    }

    #[test]
    fn a_change_of_a_clone_copies_one_run() {
        let value = Arc::new(());
        let mut map = SortedSharedMap::default();
        (0..10_000).for_each(|key| map.insert(key, value.clone()));
        let mut clone = map.clone();
        clone.remove(&5000);
        assert!(map.contains_key(&5000));
        assert!(Arc::strong_count(&value) <= 10_000 + RUN_ENTRIES_MAX);
    }
}
