//! A hash map whose clones share their entries: a change copies only a small part of the map, and a
//! comparison of two versions visits only such parts.
//!
//! It is a tree of small hash maps, in which some bits of the hash of a key select each branch.

use std::borrow::Borrow;
use std::hash::{BuildHasher, Hash};
use std::sync::Arc;

use foldhash::quality::FixedState;

use super::FastMap;

/// The number of entries at which a leaf is split.
const LEAF_ENTRIES_MAX: usize = 128;
const BRANCH_BITS: u32 = 5;
const BRANCHES: usize = 1 << BRANCH_BITS;
/// The depth at which leaves are no longer split. The hash that selects branches has no seed, so a
/// client could choose keys that collide. These keys then share one leaf, whose own hash map is
/// seeded.
const DEPTH_MAX: u32 = 4;

/// A hash map that is cheap to clone and then to change.
#[derive(Clone, Debug)]
pub struct SharedMap<K, V>(Node<K, V>);

#[derive(Clone, Debug)]
enum Node<K, V> {
    Leaf(Arc<FastMap<K, V>>),
    Branches(Arc<[Self; BRANCHES]>),
}

impl<K: Clone + Eq + Hash, V: Clone> SharedMap<K, V> {
    pub fn get<Q: Eq + Hash + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.0.get(key, 0)
    }

    /// Copies the part of the map around the key, unless no clone shares it.
    pub fn get_mut<Q: Eq + Hash + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        self.get(key)?;
        self.0.leaf_mut(key, 0).get_mut(key)
    }

    /// Like [`Self::get_mut`], but gives a missing key the default value.
    pub fn get_or_default(&mut self, key: K) -> &mut V
    where
        V: Default,
    {
        self.0.leaf_mut(&key, 0).entry(key).or_default()
    }

    pub fn insert(&mut self, key: K, value: V) {
        self.0.leaf_mut(&key, 0).insert(key, value);
    }

    pub fn remove<Q: Eq + Hash + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        self.get(key)?;
        self.0.leaf_mut(key, 0).remove(key)
    }

    /// All entries, in arbitrary order.
    pub fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        self.0.iter()
    }

    /// Whether neither map has changed since one was cloned from the other.
    pub fn is_clone_of(&self, other: &Self) -> bool {
        self.0.is_clone_of(&other.0)
    }

    /// The keys whose values differ between two maps, including those that only one contains.
    pub fn changed_keys(&self, other: &Self, is_same: fn(&V, &V) -> bool) -> Vec<K> {
        let mut changed = Vec::new();
        let mut pairs = vec![(&self.0, &other.0, 0)];
        while let Some((ours, theirs, depth)) = pairs.pop() {
            if ours.is_clone_of(theirs) {
                continue;
            }
            if let (Node::Branches(ours), Node::Branches(theirs)) = (ours, theirs) {
                let below = ours.iter().zip(theirs.iter());
                pairs.extend(below.map(|(ours, theirs)| (ours, theirs, depth + 1)));
                continue;
            }
            let is_kept = |key, value| theirs.get(key, depth).is_some_and(|it| is_same(it, value));
            let differing = ours.iter().filter(|(key, value)| !is_kept(*key, *value));
            let missing = theirs.iter().filter(|it| ours.get(it.0, depth).is_none());
            changed.extend(differing.chain(missing).map(|(key, _)| key.clone()));
        }
        changed
    }
}

impl<K, V> Default for SharedMap<K, V> {
    fn default() -> Self {
        Self(Node::Leaf(Arc::default()))
    }
}

impl<K: Clone + Eq + Hash, V: Clone + PartialEq> PartialEq for SharedMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.changed_keys(other, V::eq).is_empty()
    }
}

impl<K: Clone + Eq + Hash, V: Clone> Node<K, V> {
    fn get<Q: Eq + Hash + ?Sized>(&self, key: &Q, mut depth: u32) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let mut node = self;
        loop {
            match node {
                Self::Leaf(entries) => return entries.get(key),
                Self::Branches(below) => {
                    node = &below[branch(key, depth)];
                    depth += 1;
                }
            }
        }
    }

    /// The leaf of a key, with room for one more entry.
    fn leaf_mut<Q: Hash + ?Sized>(&mut self, key: &Q, depth: u32) -> &mut FastMap<K, V> {
        if let Self::Leaf(entries) = self
            && entries.len() >= LEAF_ENTRIES_MAX
            && depth < DEPTH_MAX
        {
            let mut leaves: [FastMap<K, V>; BRANCHES] = Default::default();
            for (key, value) in entries.iter() {
                leaves[branch(key, depth)].insert(key.clone(), value.clone());
            }
            *self = Self::Branches(Arc::new(leaves.map(|it| Self::Leaf(Arc::new(it)))));
        }
        match self {
            Self::Leaf(entries) => Arc::make_mut(entries),
            Self::Branches(below) => {
                Arc::make_mut(below)[branch(key, depth)].leaf_mut(key, depth + 1)
            }
        }
    }

    fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        let mut nodes = vec![self];
        let leaves = std::iter::from_fn(move || {
            loop {
                match nodes.pop()? {
                    Self::Leaf(entries) => return Some(entries),
                    Self::Branches(below) => nodes.extend(below.iter()),
                }
            }
        });
        leaves.flat_map(|entries| entries.iter())
    }

    fn is_clone_of(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Leaf(ours), Self::Leaf(theirs)) => Arc::ptr_eq(ours, theirs),
            (Self::Branches(ours), Self::Branches(theirs)) => Arc::ptr_eq(ours, theirs),
            (Self::Leaf(_), Self::Branches(_)) | (Self::Branches(_), Self::Leaf(_)) => false,
        }
    }
}

/// The index of the branch that leads to `key` at this depth of the tree.
fn branch<Q: Hash + ?Sized>(key: &Q, depth: u32) -> usize {
    let [bits, ..] = (FixedState::default().hash_one(key) >> (depth * BRANCH_BITS)).to_le_bytes();
    usize::from(bits) % BRANCHES
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::collections::BTreeMap;

    use super::*;

    thread_local! {
        static VISITS: Cell<usize> = const { Cell::new(0) };
    }

    /// A value that counts its copies and comparisons.
    struct Counted(u32);

    impl Clone for Counted {
        fn clone(&self) -> Self {
            VISITS.set(VISITS.get() + 1);
            Self(self.0)
        }
    }

    fn is_same(a: &Counted, b: &Counted) -> bool {
        VISITS.set(VISITS.get() + 1);
        a.0 == b.0
    }

    #[test]
    fn a_change_and_its_comparison_visit_few_entries_of_a_large_map() {
        let mut before = SharedMap::default();
        (0..50_000).for_each(|key| before.insert(key, Counted(key)));
        VISITS.set(0);
        let mut after = before.clone();
        after.insert(50_000, Counted(0));
        after.remove(&7);
        let mut changed = after.changed_keys(&before, is_same);
        changed.sort_unstable();
        assert_eq!(changed, [7, 50_000]);
        assert!(VISITS.get() <= 4 * LEAF_ENTRIES_MAX, "{}", VISITS.get());
    }

    #[test]
    fn each_version_keeps_the_entries_of_an_ordinary_map() {
        let mut map = SharedMap::<Arc<str>, u32>::default();
        let mut model = BTreeMap::new();
        let mut versions = Vec::new();
        for step in 0..20_000_u32 {
            let key: Arc<str> = (step * 7919 % 6007).to_string().into();
            match step % 5 {
                0 => assert_eq!(map.remove(&*key), model.remove(&key)),
                1 => {
                    map.get_mut(&*key).into_iter().for_each(|it| *it += 1);
                    model.get_mut(&key).into_iter().for_each(|it| *it += 1);
                }
                _ => {
                    map.insert(key.clone(), step);
                    model.insert(key, step);
                }
            }
            if step.is_power_of_two() {
                versions.push((map.clone(), model.clone()));
            }
        }
        for (old, old_model) in &versions {
            let entries = old.iter().map(|(key, value)| (key.clone(), *value));
            assert_eq!(entries.collect::<BTreeMap<_, _>>(), *old_model);
            let keys = model.keys().chain(old_model.keys());
            let differing = keys.filter(|key| model.get(*key) != old_model.get(*key));
            let mut wanted: Vec<_> = differing.cloned().collect();
            wanted.sort();
            wanted.dedup();
            let mut changed = map.changed_keys(old, u32::eq);
            changed.sort();
            assert_eq!(changed, wanted);
        }
    }
}
