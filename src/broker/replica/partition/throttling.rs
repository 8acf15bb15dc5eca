//! Whether a partition counts for the replication quotas of this node, and its reads under a quota.

use std::sync::atomic::Ordering;

use super::config::PartitionConfig;
use super::partition::Partition;
use crate::fault::PartitionFault;
use crate::quota::Side;
use barnabas_base::NodeId;
use barnabas_log::read::{LookupResult, ReadRange};

impl Partition {
    /// Whether the topic lists the replica on this node as throttled in this role.
    pub fn is_throttled(&self, side: Side) -> bool {
        self.is_throttled[side as usize].load(Ordering::Acquire)
    }

    /// Applies the lists of the topic. Fetches that wait for the quota read again, because the list
    /// or the rate may have changed.
    pub(crate) fn apply_throttles(&self, config: &PartitionConfig, node: NodeId) {
        let was_throttled = self.is_throttled(Side::Leader);
        for (side, list) in [
            (Side::Leader, &config.throttled_leaders),
            (Side::Follower, &config.throttled_followers),
        ] {
            let is_listed = list.contains(self.name.partition, node);
            self.is_throttled[side as usize].store(is_listed, Ordering::Release);
        }
        if was_throttled {
            self.log_end_waiters().wake_all();
        }
    }

    /// Whether producers wait for a follower, which is in the ISR or about to join it.
    pub fn commits_wait_for(&self, follower: NodeId) -> bool {
        self.leadership().commits_wait_for(follower)
    }

    /// Like [`Self::locate_records`], but ends with a whole batch soon after `bytes`. A follower
    /// discards the part of a batch, which would waste much of a small grant.
    pub async fn locate_portion(
        &self,
        range: ReadRange,
        bytes: usize,
    ) -> Result<LookupResult, PartitionFault> {
        if bytes >= range.max_bytes {
            return self.locate_records(range).await;
        }

        // The first lookup finds where `bytes` end. The second one is limited by an offset near
        // that place instead of by a size, and so ends with a whole batch.
        let portion = ReadRange::new(range.offset..range.end_offset, bytes);
        let portion = match self.locate_records(portion).await? {
            LookupResult::Slice(slice) => slice,
            other @ (LookupResult::TooLarge(_)
            | LookupResult::Empty
            | LookupResult::OutOfRange
            | LookupResult::Remote) => {
                return Ok(other);
            }
        };
        let reader = self.reader().clone();
        let readable = portion.readable;
        let lookup = move || reader.offset_after(&portion);
        let end_offset = match self.read_inline(&lookup) {
            Some(offset) => offset,
            None => self.run_blocking_read(lookup).await?,
        };
        let whole_batches = ReadRange {
            end_offset,
            ..range
        };
        let mut located = self.locate_records(whole_batches).await?;
        if let LookupResult::Slice(slice) = &mut located {
            // The rest counts for `replica.fetch.min.bytes`, which a portion may never reach.
            slice.readable = readable;
        }
        Ok(located)
    }
}
