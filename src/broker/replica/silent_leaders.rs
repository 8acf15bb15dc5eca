//! Which leaders leave the fetches of this broker unanswered.
//!
//! This is only a reason to try a new connection to them. A large response or a slow disk can be the
//! cause, too.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::Instant;

use parking_lot::Mutex;

use barnabas_base::NodeId;

/// The waits of all fetchers.
#[derive(Debug, Default)]
pub struct SilentLeaders(Mutex<Vec<Weak<LeaderWait>>>);

/// The wait of one fetcher for its leader. It lasts across failed and abandoned requests.
#[derive(Debug)]
pub(crate) struct LeaderWait {
    leader: NodeId,
    since: Mutex<Option<Instant>>,
}

impl SilentLeaders {
    /// Adds a fetcher, which counts until it drops the result.
    pub(crate) fn add_fetcher(&self, leader: NodeId) -> Arc<LeaderWait> {
        let since = Mutex::new(None);
        let wait = Arc::new(LeaderWait { leader, since });
        let mut waits = self.0.lock();
        waits.retain(|it| it.strong_count() > 0);
        waits.push(Arc::downgrade(&wait));
        wait
    }

    /// The leaders for which a fetcher has waited since this time or longer.
    pub fn since(&self, time: Instant) -> BTreeSet<NodeId> {
        let waits = self.0.lock();
        let waits = waits.iter().filter_map(Weak::upgrade);
        let silent = waits.filter(|it| it.since.lock().is_some_and(|since| since <= time));
        silent.map(|it| it.leader).collect()
    }
}

impl LeaderWait {
    /// Records a request. An earlier one without a response remains the start of the wait.
    pub(crate) fn begin(&self, now: Instant) {
        self.since.lock().get_or_insert(now);
    }

    /// Records that the leader has responded, or that nothing is left to fetch.
    pub(crate) fn end(&self) {
        *self.since.lock() = None;
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use barnabas_os::clock;

    #[test]
    fn a_leader_is_silent_from_its_first_unanswered_request_until_it_responds() {
        let leaders = SilentLeaders::default();
        let start = clock::now();
        let wait = leaders.add_fetcher(NodeId(2));
        wait.begin(start);
        wait.begin(start + Duration::from_secs(5));
        assert_eq!(leaders.since(start), [NodeId(2)].into());
        wait.end();
        assert!(leaders.since(start).is_empty());

        wait.begin(start);
        drop(wait);
        assert!(leaders.since(start).is_empty());
    }
}
