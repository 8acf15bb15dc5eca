//! Finds the segments of a partition that are in the store, although `__remote_log_metadata`, the
//! *list*, has lost its records of them.
//!
//! One disk can have the only replica of a tiered partition and of its part of that topic. The
//! leader then continues after these *unlisted* segments, so that their offsets are not used again.
//! They become readable when the operator adopts them.
//!
//! The store is searched only after a recorded loss in the list. Otherwise every election would
//! depend on the store, and unlisted segments would be those that a restore has given up, or those
//! of a cluster from which this one was copied.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::fault::Fault;
use crate::list::record::Origin;
use crate::list::state::{PartitionSegments, RemoteSegment, Segments};
use crate::storage::{TieredStorage, name_of};
use barnabas_replica::partition::Partition;

impl TieredStorage {
    /// Whether the list may have lost the segments that show where a partition begins or ends.
    pub(crate) fn may_lack_segments(
        &self,
        partition: &Partition,
        listed: &PartitionSegments,
    ) -> bool {
        let Some(loss_ms) = self.list.last_loss_ms_for(partition.key()) else {
            return false;
        };
        let finished = || listed.finished.values();
        let has_start = finished().any(|it| it.offsets.start <= listed.deleted_below);
        let has_end = finished().any(|it| it.started_ms >= loss_ms);
        !has_start || !has_end
    }

    /// The segments of a partition in the store that are not among `listed`, and were not deleted
    /// on purpose.
    pub(crate) async fn find_unlisted_segments(
        &self,
        partition: &Partition,
        listed: &PartitionSegments,
    ) -> Result<Segments, Fault> {
        let _turn = self.searches.acquire().await;
        let origin = Some(Origin {
            store: self.read_owner().await?.store_id,
            metadata_offset: 0,
        });
        let known = BTreeSet::from_iter(listed.all().map(|it| it.id));
        let name = name_of(partition);
        let found = self.objects.segments_except(&name, &known).await?;
        let kept = found
            .into_iter()
            .filter(|it| it.offsets.end > listed.deleted_below);
        Ok(kept
            .map(|it| (it.id, Arc::new(RemoteSegment { origin, ..it })))
            .collect())
    }
}
