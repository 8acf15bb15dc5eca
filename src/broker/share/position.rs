//! Compares a share partition with its log, and lists the batches that it can acquire next.

use super::failure::Failure;
use super::loaded::LoadedPartition;
use super::partition::{SharePartition, Wanted};
use barnabas_log::batch_list::{BatchList, BatchRange};
use barnabas_replica::partition::Partition;

/// The place in the log at which a share partition continues.
pub(super) struct Position {
    pub(super) wanted: Wanted,
    /// The offset up to which the group may read.
    end_offset: i64,
    is_read_committed: bool,
}

impl Position {
    /// Returns `None` while the share partition is being loaded, or its window is full.
    pub(super) fn of(
        partition: &LoadedPartition,
        max_records: i64,
    ) -> Result<Option<Self>, Failure> {
        let query =
            |it: &SharePartition| Some((it.wanted(max_records)?, it.settings().is_read_committed));
        let Some((wanted, is_read_committed)) = partition.read(query)?.flatten() else {
            return Ok(None);
        };
        let end_offset = if is_read_committed {
            partition.replica.offsets().last_stable_offset
        } else {
            partition.replica.high_watermark()
        };
        Ok(Some(Self {
            wanted,
            end_offset,
            is_read_committed,
        }))
    }

    /// The number of offsets up to the end, including those that other members hold.
    pub(super) fn offsets_left(&self) -> i64 {
        self.end_offset.saturating_sub(self.wanted.offset)
    }

    pub(super) fn has_records(&self) -> bool {
        self.wanted.offset < self.end_offset
    }

    /// The bytes that the log has from this position on, for the comparison with `min_bytes`.
    pub(super) fn bytes(&self, replica: &Partition) -> u64 {
        let reader = replica.reader();
        if self.wanted.offset < reader.local_start().0 {
            // These records are deleted or remote, and only a read skips or downloads them. A size
            // above any `min_bytes` makes the fetch read at once.
            u32::MAX.into()
        } else {
            reader.bytes_between(self.wanted.offset, self.end_offset)
        }
    }

    /// Lists the next batches. If they are deleted, the share partition skips them.
    pub(super) async fn read(
        &self,
        partition: &LoadedPartition,
        max_bytes: u64,
    ) -> Result<Option<BatchList>, Failure> {
        let range = BatchRange {
            offsets: self.wanted.offset..self.end_offset,
            span: self.wanted.span,
            max_bytes,
            marks_aborted: self.is_read_committed,
        };
        let list = partition
            .replica
            .list_batches(range)
            .await
            .map_err(Failure::Partition)?;
        let log_start = partition.replica.reader().log_start_offset();
        if self.wanted.offset < log_start {
            // The records count as deleted only if this broker still leads. A follower may have
            // restarted its log at any offset.
            partition.check_leader()?;
            partition.change(|state| state.skip_deleted(log_start))?;
            return Ok(None);
        }
        Ok(list)
    }
}
