//! The leader's choice of a follower for a consumer in another rack (KIP-392,
//! RackAwareReplicaSelector).

use std::time::Instant;

use super::follower_progress::FollowerProgress;
use super::isr::LeaderAndIsr;
use barnabas_base::NodeId;

/// Returns the most advanced follower among `nearby` that is in sync and has `offset`.
pub(super) fn select(
    followers: &[FollowerProgress],
    state: &LeaderAndIsr,
    nearby: &[NodeId],
    offset: i64,
    now: Instant,
) -> Option<NodeId> {
    // A follower of an idle partition stays in the ISR without fetching. It refers consumers back
    // to the leader after `lag_max`, so it is passed over before that.
    let silence_max = state.limits.lag_max / 2;
    let candidates = followers.iter().filter(|it| {
        nearby.contains(&it.id)
            && state.isr.contains(&it.id)
            && (it.log_start_offset..=it.log_end_offset).contains(&offset)
            && it.has_fetched_within(silence_max, now)
    });
    let best = candidates.max_by_key(|it| (it.log_end_offset, it.caught_up_at(), it.id));
    best.map(|it| it.id)
}
