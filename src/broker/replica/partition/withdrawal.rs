//! Takes a replica that cannot write out of the ISR at once, although its log directory stays
//! online. Otherwise a leader with a full or stuck disk would keep its partition unwritable, and a
//! follower would delay every commit for `replica.lag.time.max.ms`.
//!
//! The replica reports its directory as lost (KIP-858), upon which the controller removes it from
//! the ISR and elects another leader. When the metadata shows that, the replica reports its real
//! directory again, and returns to the ISR like any follower.

use std::time::{Duration, Instant};

use super::isr::LeaderAndIsr;
use barnabas_base::NodeId;

/// The shortest time between two withdrawals as the leader. If all disks are full, each failed
/// append would cause an election otherwise.
const HANDOVER_INTERVAL: Duration = Duration::from_secs(30);

/// Whether a replica has to be reported as lost.
#[derive(Debug, Default)]
pub(crate) struct Withdrawal {
    /// Whether a write has failed on a full disk, and the replica withdraws for that reason.
    is_requested: bool,
    /// Whether the log alone is offline, which lasts until a restart.
    is_permanent: bool,
    /// Whether the disk is stuck, and the other replicas do better without this one.
    pub(crate) is_stuck: bool,
    /// Whether the real directory has to be reported a second time. The other replicas may have
    /// failed, and a controller does not elect a replica in the same step in which its directory
    /// returns.
    pub(crate) needs_election: bool,
    /// The earliest time at which this replica may withdraw as the leader again.
    next_handover: Option<Instant>,
}

impl Withdrawal {
    /// Handles a write that failed on a full disk. Returns whether the replica withdraws.
    pub(super) fn disk_full(
        &mut self,
        node: NodeId,
        state: &LeaderAndIsr,
        is_all_committed: bool,
        now: Instant,
    ) -> bool {
        // A follower that cannot write only delays commits, so it always leaves the ISR. A leader
        // leaves only if enough replicas remain in sync without it.
        if state.leader != node {
            self.is_requested = state.isr.contains(&node);
        } else if state.isr.len() > state.required_in_sync()
            // The followers' disks may be full too. Those that lack records will withdraw, so with
            // uncommitted records this leader might leave no replica to lead.
            && is_all_committed
            && self.next_handover.is_none_or(|at| at <= now)
        {
            self.is_requested = true;
            self.next_handover = Some(now + HANDOVER_INTERVAL);
        }
        self.is_requested
    }

    /// Handles a log that is offline until the restart. An only replica does not withdraw, because
    /// no other could take over.
    pub(crate) fn log_offline(&mut self, state: &LeaderAndIsr) {
        self.is_permanent = state.replicas.len() > 1;
    }

    /// Drops a request that was based on an earlier leader or ISR.
    pub(crate) fn registration_changed(&mut self) {
        self.is_requested = false;
    }

    pub(crate) fn is_active(&self) -> bool {
        self.is_requested || self.is_permanent || self.is_stuck
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use barnabas_os::clock;

    const LEADER: NodeId = NodeId(1);
    const ALL_COMMITTED: bool = true;
    const SOME_UNCOMMITTED: bool = false;

    /// Node 1 leads, and two of three replicas must be in sync.
    fn state(isr: &[i32]) -> LeaderAndIsr {
        let mut state = LeaderAndIsr::unknown();
        state.leader = LEADER;
        state.limits.min_in_sync = 2;
        state.replicas = [1, 2, 3].map(NodeId).into();
        state.isr = isr.iter().copied().map(NodeId).collect();
        state
    }

    #[test]
    fn a_leader_withdraws_only_if_the_others_can_continue() {
        let all_in_sync = state(&[1, 2, 3]);
        let minimum_in_sync = state(&[1, 2]);
        let withdraws = |node, state, is_all_committed| {
            Withdrawal::default().disk_full(node, state, is_all_committed, clock::now())
        };
        assert!(withdraws(LEADER, &all_in_sync, ALL_COMMITTED));
        assert!(!withdraws(LEADER, &all_in_sync, SOME_UNCOMMITTED));
        assert!(!withdraws(LEADER, &minimum_in_sync, ALL_COMMITTED));

        let follower_in_sync = NodeId(2);
        let follower_out_of_sync = NodeId(3);
        assert!(withdraws(
            follower_in_sync,
            &minimum_in_sync,
            SOME_UNCOMMITTED
        ));
        assert!(!withdraws(
            follower_out_of_sync,
            &minimum_in_sync,
            ALL_COMMITTED
        ));
    }

    #[test]
    fn a_leader_that_is_elected_again_stays_for_a_while() {
        let mut it = Withdrawal::default();
        let state = state(&[1, 2, 3]);
        let now = clock::now();
        assert!(it.disk_full(LEADER, &state, ALL_COMMITTED, now));
        it.registration_changed();
        assert!(!it.disk_full(LEADER, &state, ALL_COMMITTED, now));
        assert!(it.disk_full(LEADER, &state, ALL_COMMITTED, now + HANDOVER_INTERVAL));
    }
}
