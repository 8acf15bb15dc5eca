//! Decides which clients may make a node store more while memory is scarce, which means that over
//! half of it is in use.
//!
//! Kafka's records do not say who created a group or a producer. So this ledger counts what each
//! user and each client has asked to store since memory became scarce. A user may store as much as
//! is still free, and one of its clients half of that. No user or client is charged more than the
//! memory has really grown, so a client that only replaces its own state is not refused.
//!
//! The state that the node had before the counting began, such as that loaded at its start, has no
//! known owner. It is charged to every user or client that goes on to store more than a little.

use std::hash::{BuildHasher, Hash, RandomState};
use std::sync::Arc;

use barnabas_net::memory_account::MemoryAccount;
use barnabas_os::memory::{free_for_clients, is_scarce, share_of_user};

/// Users and clients share these counters by their hashes, so that invented names take no memory.
const COUNTERS: usize = 4096;

pub(crate) struct GrowthLedger {
    node_bytes: usize,
    /// The memory of requests in flight, which is in use but is not stored state.
    requests: Arc<MemoryAccount>,
    hasher: RandomState,
    /// The lowest memory use since memory became scarce. Growth is measured from it.
    lowest: usize,
    /// What the node had stored beyond half of its memory before the counters began.
    inherited: usize,
    /// At each index, the counter of a user and that of a client. Empty while memory is not scarce.
    counters: Vec<[Counter; 2]>,
    /// The last admitted request. The next call of `admit` charges it for unexpected growth.
    last: Option<AdmittedRequest>,
}

struct AdmittedRequest {
    /// The indexes of the counters of its user and of its client.
    counters: [usize; 2],
    /// The use of memory that it was expected to leave.
    expected_use: usize,
}

#[derive(Clone, Copy, Default)]
struct Counter {
    /// The bytes of `requested`, plus the growth that was measured after the requests. The latter
    /// may have had another cause.
    charged: usize,
    /// The bytes that admitted requests have declared as new.
    requested: usize,
}

/// What a request may store.
#[derive(Clone, Copy)]
pub(crate) enum Growth {
    /// The bytes of something that does not exist yet, such as a new group.
    New(usize),
    /// The bytes for a member or a producer that is already running. It is admitted even beyond its
    /// user's share, as long as enough memory is free.
    OfRunning(usize),
}

impl Growth {
    pub(crate) fn bytes(self) -> usize {
        let (Self::New(bytes) | Self::OfRunning(bytes)) = self;
        bytes
    }
}

impl GrowthLedger {
    pub(crate) fn new(node_bytes: usize, requests: Arc<MemoryAccount>) -> Self {
        Self {
            node_bytes,
            requests,
            hasher: RandomState::new(),
            lowest: usize::MAX,
            inherited: 0,
            counters: Vec::new(),
            last: None,
        }
    }

    /// Returns whether a client may store `growth`, and if so charges it to the client and its
    /// user. `used` is the memory that the node uses now.
    pub(crate) fn admit(
        &mut self,
        user: &str,
        client: impl Hash,
        growth: Growth,
        used: usize,
    ) -> bool {
        if !is_scarce(used, self.node_bytes) {
            self.lowest = usize::MAX;
            self.counters = Vec::new();
            self.last = None;
            return true;
        }
        if used < self.lowest {
            self.lowest = used;
            self.inherited = (used - self.node_bytes / 2).saturating_sub(self.requests.used());
        }
        self.counters.resize(COUNTERS, Default::default());
        // A small request can cause much, such as the assignment of a large topic. The growth may also
        // have another cause, such as new connections, so one request is charged only a part of the node.
        if let Some(last) = self.last.take() {
            self.add(
                last.counters,
                used.saturating_sub(last.expected_use)
                    .min(self.node_bytes / 128),
            );
        }
        let free = free_for_clients(used, self.node_bytes);
        let share = share_of_user(used, self.node_bytes);
        let own = [self.index(user), self.index((user, client))];
        let bytes = growth.bytes();
        // The totals that the user (kind 0) and the client (kind 1) would reach. They include
        // `inherited` once the user has stored more than 1/128 of the node's memory, or the client
        // more than 1/256.
        let [of_user, of_client] = [0, 1].map(|kind| {
            let counter = &mut self.counters[own[kind]][kind];
            counter.charged = counter.charged.min(used - self.lowest);
            let is_little =
                counter.charged.min(counter.requested) <= self.node_bytes / [128, 256][kind];
            counter.charged + bytes + if is_little { 0 } else { self.inherited }
        });
        // A running client may exceed its share with a request of at most 1/16 of the free memory.
        let fits = (of_user <= share && of_client <= share / 2)
            || (matches!(growth, Growth::OfRunning(_)) && 16 * bytes <= free);
        if fits {
            // A running client mostly replaces what it has, so only a measurement counts against it.
            let counted = match growth {
                Growth::New(bytes) => bytes,
                Growth::OfRunning(_) => 0,
            };
            self.add(own, counted);
            for (kind, index) in own.into_iter().enumerate() {
                self.counters[index][kind].requested += counted;
            }
            self.last = Some(AdmittedRequest {
                counters: own,
                expected_use: used + counted,
            });
        }
        fits
    }

    fn add(&mut self, [user, client]: [usize; 2], bytes: usize) {
        self.counters[user][0].charged += bytes;
        self.counters[client][1].charged += bytes;
    }

    fn index(&self, key: impl Hash) -> usize {
        usize::try_from(self.hasher.hash_one(key) % COUNTERS as u64).unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODE: usize = 1024;

    fn ledger() -> GrowthLedger {
        GrowthLedger::new(NODE, MemoryAccount::new(NODE))
    }

    /// Stores byte after byte, and returns the use at the first refusal.
    fn fill(ledger: &mut GrowthLedger, client: fn(usize) -> usize, from: usize) -> usize {
        (from..2 * NODE)
            .find(|used| !ledger.admit("ann", client(*used), Growth::New(1), *used))
            .unwrap()
    }

    #[test]
    fn a_heavy_client_is_refused_first_and_then_its_user() {
        let mut ledger = ledger();
        assert_eq!(fill(&mut ledger, |_| 0, 0), 640);
        let heavy = ledger.index(("ann", 0_usize));
        ledger.counters[heavy][1].charged = 0;
        assert_eq!(fill(&mut ledger, |used| used, 640), 704);
        assert!(ledger.admit("ann", 0, Growth::OfRunning(1), 705));
        assert!(!ledger.admit("ann", 0, Growth::OfRunning(1), NODE));
        let mut others = (0..).map(|it| format!("user {it}"));
        let other = others
            .find(|it| ledger.index(it) != ledger.index("ann"))
            .unwrap();
        // Two clients may share a counter by chance.
        assert!((0..9).any(|client| ledger.admit(&other, client, Growth::New(1), NODE)));
    }

    #[test]
    fn a_restart_hardly_raises_the_limit() {
        assert_eq!(fill(&mut ledger(), |_| 0, 641), 646);
        let mut ledger = ledger();
        assert!(
            [660, 670]
                .iter()
                .all(|used| ledger.admit("bob", 0, Growth::New(1), *used))
        );
    }

    #[test]
    fn a_client_that_causes_no_growth_is_not_refused() {
        let mut ledger = ledger();
        assert!((0..NODE).all(|_| ledger.admit("ann", 0, Growth::New(10), 800)));
    }

    #[test]
    fn a_running_client_is_not_charged_for_the_growth_of_others() {
        let mut ledger = ledger();
        assert!(
            [520, 680]
                .iter()
                .all(|used| ledger.admit("bob", 0, Growth::New(1), *used))
        );
        assert!((0..NODE).all(|_| ledger.admit("ann", 0, Growth::OfRunning(4), 680)));
        assert!(ledger.admit("ann", 0, Growth::New(4), 680));
    }

    #[test]
    fn a_request_counts_for_what_it_has_really_stored() {
        let mut ledger = ledger();
        let refused = (0..NODE)
            .step_by(10)
            .find(|used| !ledger.admit("ann", 0, Growth::New(1), *used));
        assert_eq!(refused, Some(650));
    }

    #[test]
    fn growth_from_another_cause_does_not_lock_out_the_last_client() {
        let mut ledger = ledger();
        assert!(
            [530, 800]
                .iter()
                .all(|used| ledger.admit("ann", 0, Growth::New(1), *used))
        );
    }

    #[test]
    fn freed_memory_ends_the_refusals() {
        let mut ledger = ledger();
        let used = fill(&mut ledger, |_| 0, 0);
        assert!(ledger.admit("ann", 0_usize, Growth::New(1), used - 10));
        assert!(
            ledger.admit("ann", 0_usize, Growth::New(1), NODE / 2) && ledger.counters.is_empty()
        );
    }
}
