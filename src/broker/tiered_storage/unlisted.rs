//! Finds the segments of a partition that are in the store, although `__remote_log_metadata` has
//! lost its records of them.
//!
//! One disk can have the only replica of a tiered partition and of its part of that topic. The
//! leader then continues after these *unlisted* segments, so that their offsets are not used again.
//! They become readable when the operator adopts them.

use crate::fault::Fault;
use crate::list::record::Origin;
use crate::list::state::{PartitionSegments, RemoteSegment};
use crate::storage::{TieredStorage, name_of};
use barnabas_base::LeaderEpoch;
use barnabas_replica::partition::Partition;

impl TieredStorage {
    /// Whether the list may have lost all that it knew of a partition. Only then is the store
    /// searched, so that other elections do not depend on it.
    pub(crate) fn may_have_unlisted_segments(
        &self,
        partition: &Partition,
        listed: &PartitionSegments,
    ) -> bool {
        let is_unknown = listed.all().next().is_none() && listed.deleted_below == 0;
        is_unknown && self.list.may_have_lost_segments_of(partition.key())
    }

    /// The segments in the store after which the leader in `epoch` could continue.
    pub(crate) async fn find_unlisted_segments(
        &self,
        partition: &Partition,
        epoch: LeaderEpoch,
    ) -> Result<Vec<RemoteSegment>, Fault> {
        let origin = Origin {
            store: self.read_owner().await?.store_id,
            metadata_offset: 0,
        };
        let mut found = self.objects.segments_of(&name_of(partition)).await?;

        // A rebuild of the quorum may be a restore to an earlier time, after which the operator
        // decides whether the newer segments are kept.
        found.retain(|it| !epoch.is_rebuilt_since(LeaderEpoch(it.last_epoch())));
        found.iter_mut().for_each(|it| it.origin = Some(origin));
        Ok(found)
    }
}
