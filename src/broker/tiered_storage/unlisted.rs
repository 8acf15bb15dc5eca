//! Finds the segments of a partition that are in the store, although `__remote_log_metadata` has
//! lost their records.
//!
//! One disk can have the only replica of a tiered partition and of its part of that topic. The
//! leader then continues after these *unlisted* segments, so that their offsets are not used again.
//! They become readable when the operator adopts them.

use std::collections::BTreeSet;

use crate::fault::Fault;
use crate::list::record::Origin;
use crate::list::state::{PartitionSegments, RemoteSegment};
use crate::storage::{TieredStorage, name_of};
use barnabas_base::LeaderEpoch;
use barnabas_replica::partition::Partition;

impl TieredStorage {
    /// The unlisted segments of a held leader in `epoch`. The store is asked only if the list may
    /// have lost records, so that other elections do not depend on it.
    pub(crate) async fn find_unlisted_segments(
        &self,
        partition: &Partition,
        epoch: LeaderEpoch,
        listed: &PartitionSegments,
    ) -> Result<Vec<RemoteSegment>, Fault> {
        if !self.list.may_have_lost_segments_of(partition.key()) {
            return Ok(Vec::new());
        }

        // All objects seem to be missing while a directory is not mounted.
        let origin = Origin {
            store: self.read_owner().await?.store_id,
            metadata_offset: 0,
        };
        let known = BTreeSet::from_iter(listed.all().map(|it| it.id));
        let name = name_of(partition);
        let mut found = self.objects.segments_except(&name, &known).await?;

        // A rebuild of the quorum may be a restore to an earlier time, after which the operator
        // decides whether the newer segments are kept.
        found.retain(|it| {
            it.offsets.end > listed.deleted_below
                && !epoch.is_rebuilt_since(LeaderEpoch(it.last_epoch()))
        });
        found.iter_mut().for_each(|it| it.origin = Some(origin));
        Ok(found)
    }
}
