//! Consumers that read from a follower (KIP-392): the leader directs them there, and the follower
//! admits them.

use super::leader_contact::Referral;
use super::partition::{FetchIsolation, Partition};
use barnabas_base::NodeId;
use barnabas_os::clock;

/// The permission for one read from a follower.
#[derive(Clone, Copy, Debug)]
pub struct FollowerRead {
    truncations: u64,
}

impl Partition {
    /// The follower among `nearby` that should serve a consumer; `None` unless this node leads.
    pub fn preferred_read_replica(&self, nearby: &[NodeId], offset: i64) -> Option<NodeId> {
        self.leadership()
            .preferred_read_replica(nearby, offset, clock::now())
    }

    /// Decides whether this follower serves a consumer at `offset`.
    pub fn admit_consumer(
        &self,
        offset: i64,
        isolation: FetchIsolation,
    ) -> Result<FollowerRead, Referral> {
        // The verdict and the number of truncations are read under one lock. A truncation that
        // begins later changes that number, and the caller checks it again after its read.
        let has_records = offset < self.offsets().end_offset(isolation);
        let leadership = self.leadership();
        match leadership.referral(has_records, clock::now()) {
            Some(referral) => Err(referral),
            None => Ok(FollowerRead {
                truncations: leadership.truncations(),
            }),
        }
    }

    /// Whether a truncation has begun since the admission. The records that were found may then
    /// lack their aborted transactions.
    pub fn was_truncated_during(&self, read: FollowerRead) -> bool {
        self.leadership().truncations() != read.truncations
    }
}
