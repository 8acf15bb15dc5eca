//! Decides whether a recovered log ends at a gap that a power loss may have left.
//!
//! A follower never fetches what is missing before its log end, so its log must end at a gap. That is
//! safe if another replica has all committed records.

use crate::base::NodeId;
use crate::log::recovery::GapPolicy;

/// The replicas of a partition that can be elected, in the controller's order of preference.
pub(super) struct LeaderCandidates<'a> {
    pub(super) isr: &'a [NodeId],
    pub(super) elr: &'a [NodeId],
    pub(super) last_known: &'a [NodeId],
}

impl LeaderCandidates<'_> {
    pub(super) fn gap_policy(&self, node: NodeId, is_compacted: bool) -> GapPolicy {
        let has_only_others = |ids: &[NodeId]| !ids.is_empty() && !ids.contains(&node);
        // The last known leader is elected after all if the eligible replicas have crashed too. Its
        // compacted log, whose gaps are usually harmless, must then still have its records.
        let may_be_needed = is_compacted && !has_only_others(self.last_known);
        match has_only_others(self.isr) || (has_only_others(self.elr) && !may_be_needed) {
            true => GapPolicy::Truncate,
            false => GapPolicy::Keep,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Seed 4490: node 3 lost power, started while the others were restarting, and was later elected
    /// without the offsets of a committed transaction.
    #[test]
    fn without_a_leader_only_electable_replicas_keep_the_gaps_of_a_compacted_log() {
        let candidates = LeaderCandidates {
            isr: &[],
            elr: &[NodeId(2)],
            last_known: &[NodeId(1)],
        };
        let policies = [1, 2, 3].map(|id| candidates.gap_policy(NodeId(id), true));
        assert_eq!(
            policies,
            [GapPolicy::Keep, GapPolicy::Keep, GapPolicy::Truncate]
        );
        assert_eq!(candidates.gap_policy(NodeId(1), false), GapPolicy::Truncate);
    }
}
