//! The voters that run Apache Kafka while a cluster moves from or to it, and how far they have
//! fetched the log of this leader. In a quorum without such voters, the tables stay empty.
//!
//! The path of requests to a voter of Apache Kafka:
//!
//! `quorum/rpc/kafka.rs` sends it the pre-votes and votes of this node, and waits for its fetch
//! (`quorum/fetches.rs`) in place of the response to an append. `quorum/raft/fetching.rs` follows
//! it if it leads. Kafka stores no Raft indexes, so `quorum/raft/numbering.rs` finds the batches of
//! every other voter by epoch and offset.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::watch;

use barnabas_base::NodeId;
use barnabas_base::logging::{info, warn};

const LOGGER: &str = "barnabas::quorum::kafka_voters";

/// A follower of Apache Kafka sends a fetch at least every 500 ms.
const FETCH_INTERVAL_MAX: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct KafkaVoters {
    /// The voters that ran Apache Kafka at the last contact, with the newest epoch of each.
    pub(super) epochs: watch::Sender<BTreeMap<NodeId, i32>>,
    pub(super) fetches: watch::Sender<BTreeMap<NodeId, VoterFetch>>,
    /// The time of each voter's last request, including those that acknowledge nothing: fetches of
    /// a snapshot, and fetches of a diverging log.
    contacts: Mutex<BTreeMap<NodeId, Instant>>,
    /// The end offset of this node's log. Parked fetches of those voters wait for it to change.
    pub(super) log_end: watch::Sender<i64>,
}

/// A fetch that continues the log of the leader of `epoch`. Its sender has synced all earlier
/// records.
#[derive(Clone, Copy, Debug)]
pub(super) struct VoterFetch {
    pub(super) epoch: i32,
    pub(super) offset: i64,
    pub(super) time: Instant,
}

impl KafkaVoters {
    pub(super) fn contains(&self, voter: NodeId) -> bool {
        self.epochs.borrow().contains_key(&voter)
    }

    pub(super) fn ids(&self) -> Vec<NodeId> {
        self.epochs.borrow().keys().copied().collect()
    }

    /// The newest epoch that any of these voters has reported; 0 without one.
    pub(super) fn newest_epoch(&self) -> i32 {
        self.epochs.borrow().values().copied().max().unwrap_or(0)
    }

    /// Records that a voter runs Apache Kafka, and has reached at least this epoch.
    pub(super) fn insert(&self, voter: NodeId, epoch: i32) {
        // An absurdly high epoch is ignored, because later elections could overflow if they
        // continued from it.
        let epoch = if epoch < i32::MAX / 2 { epoch } else { 0 };
        let is_new = self.epochs.send_if_modified(|epochs| {
            let newest = epochs.get(&voter).map_or(epoch, |known| epoch.max(*known));
            epochs.insert(voter, newest).is_none()
        });
        if is_new {
            warn!(
                "controller {voter} runs Apache Kafka; a quorum with both kinds of controllers \
                 tolerates fewer failures, so finish the move or undo it"
            );
        }
    }

    /// Forgets a voter that runs Barnabas or was removed.
    pub(super) fn remove(&self, voter: NodeId) {
        if self
            .epochs
            .send_if_modified(|it| it.remove(&voter).is_some())
        {
            self.fetches
                .send_modify(|it| it.retain(|id, _| *id != voter));
            self.contacts.lock().remove(&voter);
            info!("controller {voter} is no voter of Apache Kafka any more");
        }
    }

    /// Records a request that shows that a voter follows this leader, although it may lack records.
    pub(super) fn record_contact(&self, voter: NodeId, now: Instant) {
        if self.contains(voter) {
            self.contacts.lock().insert(voter, now);
        }
    }

    pub(super) fn last_contact(&self, voter: NodeId) -> Option<Instant> {
        self.contacts.lock().get(&voter).copied()
    }

    pub(super) fn record_fetch(&self, voter: NodeId, fetch: VoterFetch) {
        self.fetches.send_modify(|fetches| {
            fetches.insert(voter, fetch);
        });
    }

    /// The end of the records that a voter has, if it follows the leader of `epoch` at this time.
    pub(super) fn fetched_offset(&self, voter: NodeId, epoch: i32, now: Instant) -> Option<i64> {
        let fetch = self.fetches.borrow().get(&voter).copied()?;
        (fetch.epoch == epoch && now < fetch.time + FETCH_INTERVAL_MAX).then_some(fetch.offset)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use barnabas_os::clock;

    #[test]
    fn a_fetch_counts_only_in_its_epoch_and_until_the_next_is_due() {
        let voters = KafkaVoters::default();
        let voter = NodeId(2);
        let time = clock::now();
        let epoch = 4;
        let offset = 70;
        voters.insert(voter, epoch);
        voters.record_fetch(
            voter,
            VoterFetch {
                epoch,
                offset,
                time,
            },
        );
        assert_eq!(voters.fetched_offset(voter, 4, time), Some(70));
        assert_eq!(voters.fetched_offset(voter, 5, time), None);
        assert_eq!(voters.fetched_offset(NodeId(3), 4, time), None);
        assert_eq!(
            voters.fetched_offset(voter, 4, time + FETCH_INTERVAL_MAX),
            None
        );
        voters.remove(voter);
        assert_eq!(voters.fetched_offset(voter, 4, time), None);
        assert_eq!(voters.newest_epoch(), 0);
    }
}
