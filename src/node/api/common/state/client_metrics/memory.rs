//! Counts the memory of the metric series that clients have pushed, by user and by client id, and
//! chooses the client instance that loses its series when the limit is exceeded.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;

use barnabas_base::Uuid;

/// The memory for the series of all clients.
pub(super) const ALL_SERIES_BYTES_MAX: usize = 32 << 20;

type User = Arc<str>;
type ClientId = Arc<str>;

/// An instance, as the owner of series.
pub(super) struct Owner {
    pub(super) user: User,
    pub(super) client_id: ClientId,
    pub(super) began: Instant,
    pub(super) instance_id: Uuid,
}

/// The bytes of all series. The sums stay sorted, so that a push into full memory scans nothing.
#[derive(Default)]
pub(super) struct SeriesMemory {
    bytes: usize,
    users: Sums<(), User>,
    client_ids: Sums<User, ClientId>,
    /// The instances that have series, ordered by the time at which they began.
    instances: BTreeMap<(User, ClientId), BTreeSet<(Instant, Uuid)>>,
}

impl SeriesMemory {
    /// Records that the series of an instance take `after` bytes instead of `before`.
    pub(super) fn resize(&mut self, owner: &Owner, before: usize, after: usize) {
        if before == after {
            return;
        }
        let change = |sum| sum + after - before;
        let user = &owner.user;
        let client_id = &owner.client_id;
        self.bytes = change(self.bytes);
        self.users.update(&(), user, change);
        self.client_ids.update(user, client_id, change);
        let name = (user.clone(), client_id.clone());
        let instances = self.instances.entry(name.clone()).or_default();
        match after {
            0 => instances.remove(&(owner.began, owner.instance_id)),
            _ => instances.insert((owner.began, owner.instance_id)),
        };
        if instances.is_empty() {
            self.instances.remove(&name);
        }
    }

    /// The instance whose series must end, if the memory is exceeded: the newest one of the largest
    /// client id of the largest user. Scrapes prefer old instances, so their series stay steady.
    pub(super) fn next_to_evict(&self) -> Option<(User, Uuid)> {
        if self.bytes <= ALL_SERIES_BYTES_MAX {
            return None;
        }
        let user = self.users.largest(&())?;
        let client_id = self.client_ids.largest(&user)?;
        let (_, id) = self.instances.get(&(user.clone(), client_id))?.last()?;
        Some((user, *id))
    }

    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        let sizes = [
            self.bytes,
            self.users.by_key.len() + self.users.by_size.len(),
            self.client_ids.by_key.len() + self.client_ids.by_size.len(),
            self.instances.len(),
        ];
        sizes == [0; 4]
    }
}

/// A sum of bytes for each key `K` in each group `G`, indexed so that the largest sum of a group is
/// found without a scan. Sums of zero are not stored.
#[derive(Default)]
struct Sums<G, K> {
    by_key: BTreeMap<(G, K), usize>,
    by_size: BTreeSet<Sum<G, K>>,
}

/// The order of the fields puts the largest sum of each group first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Sum<G, K> {
    group: G,
    size: Reverse<usize>,
    key: K,
}

impl<G: Ord + Clone, K: Ord + Clone + Default> Sums<G, K> {
    fn update(&mut self, group: &G, key: &K, change: impl Fn(usize) -> usize) {
        let sized = |sum| Sum {
            group: group.clone(),
            size: Reverse(sum),
            key: key.clone(),
        };
        let name = (group.clone(), key.clone());
        let before = self.by_key.remove(&name).unwrap_or(0);
        self.by_size.remove(&sized(before));
        let after = change(before);
        if after > 0 {
            self.by_key.insert(name, after);
            self.by_size.insert(sized(after));
        }
    }

    fn largest(&self, group: &G) -> Option<K> {
        let start = Sum {
            group: group.clone(),
            size: Reverse(usize::MAX),
            key: K::default(),
        };
        let Sum {
            group: found, key, ..
        } = self.by_size.range(start..).next()?;
        (found == group).then(|| key.clone())
    }
}
