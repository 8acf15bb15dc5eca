//! What the backup needs of tiered storage. Its cuts name remote segments instead of copying them,
//! so the objects of a segment stay for as long as a cut may name it.
//!
//! A *cut* is one point in time to which the backup can restore the cluster.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, Stream, stream};

use crate::cover;
use crate::fault::Fault;
use crate::list::follower::Freshness;
use crate::list::record::TopicIdPartitionEntry;
use crate::list::state::RemoteSegment;
use crate::objects::{self, LOG, Objects};
use crate::owner::FencingToken;
use crate::storage::TieredStorage;
use barnabas_base::Uuid;
use barnabas_log::leader_epochs::LeaderEpochs;
use barnabas_os::clock;
use barnabas_replica::partition::Partition;

const TOKEN_TIMEOUT: Duration = Duration::from_secs(3);

impl TieredStorage {
    /// Checks that this broker may write to the backup, and returns the id of the store.
    pub fn permit_backup(&self, renews_token: bool) -> BoxFuture<'_, Result<Uuid, Fault>> {
        Box::pin(async move {
            let store_id = self.permit().await?.for_backup()?;
            if renews_token {
                // No token can be appended while `__remote_log_metadata` lacks in-sync replicas.
                // The backup is needed most at such a time, so it goes on without a renewal.
                let _ = clock::timeout(TOKEN_TIMEOUT, self.check_and_renew_token()).await;
            }
            Ok(store_id)
        })
    }

    /// Whether this cluster's `__remote_log_metadata` has the record of a fencing token.
    pub async fn has_token(&self, token: FencingToken) -> Result<bool, Fault> {
        Ok(Box::pin(self.find_token(token)).await?.is_some())
    }

    /// The segments from which a log reads these offsets, and whether they have all of them.
    pub async fn segments_with(
        &self,
        partition: &Partition,
        offsets: Range<i64>,
    ) -> Result<(Vec<Arc<RemoteSegment>>, bool), Fault> {
        if offsets.is_empty() {
            return Ok((Vec::new(), true));
        }
        let mut cover = Box::pin(self.cover(partition, Freshness::Loaded)).await?;
        if !cover.has_copies_of(offsets.clone()) {
            cover = Box::pin(self.cover(partition, Freshness::After(clock::now()))).await?;
        }
        let segments = cover
            .within(&offsets)
            .iter()
            .map(|it| it.segment.clone())
            .collect();
        Ok((segments, cover.has_copies_of(offsets)))
    }

    /// Allows the deletion of the segments that were given up before this time.
    pub fn release_segments_before(&self, time_ms: i64) {
        // The time can come from another broker. If its clock is ahead, it must not release the
        // segments that are given up from now on.
        let time_ms = time_ms.min(clock::wall_ms());
        self.released_before_ms.store(time_ms, Ordering::Relaxed);
    }

    pub(crate) fn has_backup(&self) -> bool {
        self.links.options.startup_config().backup_enable
    }

    /// Whether a cut of the backup may still refer to a segment whose deletion has begun.
    pub(crate) fn is_in_backup(&self, deleted: &RemoteSegment) -> bool {
        self.has_backup() && deleted.started_ms >= self.released_before_ms.load(Ordering::Relaxed)
    }
}

impl RemoteSegment {
    /// The offset up to which it has the records of a log with these leader epochs.
    pub fn agreed_end(&self, epochs: &[(i32, i64)]) -> Option<i64> {
        cover::agreed_end(self, &LeaderEpochs::load(epochs.iter().copied()))
    }
}

impl Objects {
    /// The downloads of all chunks of a segment, each of which checks its batches.
    pub async fn chunks<'a>(
        &'a self,
        partition: &TopicIdPartitionEntry,
        segment: &RemoteSegment,
    ) -> Result<impl Stream<Item = BoxFuture<'a, Result<Bytes, Fault>>> + use<'a>, Fault> {
        let (indexes, _) = self.indexes(partition, segment).await?;
        let downloads = indexes.chunks.iter().enumerate().map(|(at, chunk)| {
            let key = objects::key(partition, segment, LOG);
            let range = indexes.bounds(at, 0).bytes;
            let checksum = chunk.checksum;
            let download = async move {
                let bytes = self.get_exactly(&key, range).await?;
                let is_intact = objects::checksum_of(bytes.clone()).await? == checksum;
                is_intact
                    .then_some(bytes)
                    .ok_or_else(|| objects::damaged(&key, "the checksum of a chunk is wrong"))
            };
            download.boxed()
        });
        Ok(stream::iter(Vec::from_iter(downloads)))
    }
}
