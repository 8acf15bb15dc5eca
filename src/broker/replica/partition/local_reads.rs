//! Finds batches, aborted transactions and timestamps in the log. A lookup uses the blocking pool
//! only if it needs the disk.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;

use super::partition::Partition;
use crate::fault::PartitionFault;
use crate::remote_tier::RemoteFault;
use barnabas_log::batch_list::{BatchList, BatchRange};
use barnabas_log::fault::{Fault, WithPath as _};
use barnabas_log::index::txn_index::AbortedTxn;
use barnabas_log::read::{LogReader, LogSlice, LookupResult, ReadRange};
use barnabas_os::{clock, disk};

impl Partition {
    /// Finds the file range with the requested records, on the blocking pool if the disk is needed.
    pub async fn locate_records(&self, range: ReadRange) -> Result<LookupResult, PartitionFault> {
        if let Some(located) = self.locate_immediately(&range) {
            return Ok(located);
        }
        let reader = self.reader().clone();
        let dir = self.dir();
        let locate = move || {
            let _operation = dir.watch.begin();
            reader.locate(&range)
        };
        self.run_blocking_read(locate).await
    }

    /// [`Self::locate_records`], if that needs no read from the disk.
    pub fn locate_immediately(&self, range: &ReadRange) -> Option<LookupResult> {
        // On a slow disk, only results that need no file are returned here: an offset that is out
        // of range, or one at the end of the readable records.
        if !self.is_disk_working()
            && (self.reader().log_start_offset()..range.end_offset).contains(&range.offset)
        {
            return None;
        }
        // Indexes and headers are mostly in the page cache: a lookup is cheaper than another
        // thread.
        let in_page_cache = || disk::with_nonblocking_reads(|| self.reader().locate(range)).ok();
        self.reader().locate_in_memory(range).or_else(in_page_cache)
    }

    /// Lists the batches of a range, on the blocking pool if the disk is needed.
    pub async fn list_batches(
        self: &Arc<Self>,
        range: BatchRange,
    ) -> Result<Option<BatchList>, PartitionFault> {
        let offset = range.offsets.start;
        if !self.is_remote(offset) {
            let list = self.list_local_batches(range.clone()).await?;
            // The segment may have left the disk meanwhile.
            if list.is_some() || !self.is_remote(offset) {
                return Ok(list);
            }
        }
        Box::pin(self.list_remote_batches(range)).await
    }

    async fn list_local_batches(
        &self,
        range: BatchRange,
    ) -> Result<Option<BatchList>, PartitionFault> {
        if let Some(list) = self.read_inline(|| self.reader().list_batches(&range)) {
            return Ok(list);
        }
        let reader = self.reader().clone();
        self.run_blocking_read(move || reader.list_batches(&range))
            .await
    }

    /// The aborted transactions that a `read_committed` consumer of `slice` must filter out.
    pub async fn aborted_transactions(
        &self,
        offset: i64,
        slice: &LogSlice,
    ) -> Result<Vec<AbortedTxn>, PartitionFault> {
        if self.reader().has_no_aborted_transactions_from(offset) {
            return Ok(Vec::new());
        }
        let found = match self.read_inline(|| self.reader().aborted_transactions(offset, slice)) {
            Some(found) => found,
            None => {
                let reader = self.reader().clone();
                let slice = slice.clone();
                self.run_blocking_read(move || reader.aborted_transactions(offset, &slice))
                    .await?
            }
        };

        // If the segment was deleted meanwhile, its transaction index is gone, but the slice keeps
        // the file of batches open. Its aborted records would then pass for committed ones, so the
        // slice must not be sent.
        if !self
            .reader()
            .has_deleted_segment_of(slice.segment_base_offset)
        {
            Ok(found)
        } else if self.is_remote(offset) {
            Err(RemoteFault::Pending.into())
        } else {
            Err(PartitionFault::OffsetOutOfRange)
        }
    }

    /// The timestamp of the first committed record from each offset on, or `None` if there is none.
    /// The list ends early at `deadline` or after a fault.
    pub async fn next_timestamps(&self, offsets: &[i64], deadline: Instant) -> Vec<Option<i64>> {
        let mut found = Vec::new();
        let end = self.high_watermark();
        for offset in offsets
            .iter()
            .copied()
            .take_while(|_| clock::now() < deadline)
        {
            // A lookup in the page cache never waits, and other tasks must run too.
            tokio::task::coop::consume_budget().await;
            if let Some(timestamp) = self.remote_timestamp(offset) {
                found.push(Some(timestamp));
                continue;
            }
            let reader = self.reader().clone();
            let lookup = move || reader.first_timestamp_in(offset..end);
            let timestamp = match self.read_inline(&lookup) {
                Some(timestamp) => Ok(timestamp),
                None => self.run_blocking_read(lookup).await,
            };
            let Ok(timestamp) = timestamp else {
                break;
            };
            found.push(timestamp);
        }
        found
    }

    /// Reads whole batches, up to `max_bytes` unless the first one is larger. Blocks on disk I/O.
    pub fn read_batches(&self, offset: i64, max_bytes: usize) -> Result<Bytes, Fault> {
        self.read_batches_in(self.reader(), offset, max_bytes)
    }

    /// [`Self::read_batches`] in a source of records, which may be remote.
    pub fn read_batches_in(
        &self,
        log: &LogReader,
        offset: i64,
        max_bytes: usize,
    ) -> Result<Bytes, Fault> {
        let range = ReadRange::new(offset..log.log_end_offset(), max_bytes);
        let LookupResult::Slice(slice) = log.locate(&range)? else {
            return Ok(Bytes::new());
        };
        Ok(slice.read().with_path(self.dir().path())?.into())
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::dirs::hanging_test::make_stuck;
    use crate::testkit::leader;
    use barnabas_log::config::LogConfig;
    use barnabas_log::testkit::{coordinator_append, found_slice, marker_batch, producer_batch};
    use barnabas_os::testkit::TempDir;

    /// A leader whose only closed segment has one aborted record with the timestamp 1000, and its
    /// marker.
    fn with_aborted_record(dir: &TempDir) -> Arc<Partition> {
        let partition = leader(dir, LogConfig::default());
        let record = producer_batch(7).transactional().records(1);
        partition.with_log(|log| {
            for batch in [record, marker_batch(7, false)] {
                log.append(&batch, coordinator_append(0)).unwrap();
            }
            log.roll(2, 0).unwrap();
        });
        partition.flush_now().unwrap();
        partition
    }

    #[tokio::test]
    async fn records_are_not_sent_once_their_aborted_transactions_are_deleted() {
        let dir = TempDir::in_memory();
        let partition = with_aborted_record(&dir);
        let located = partition.locate_records(ReadRange::new(0..2, 1000)).await;
        let slice = found_slice(located.unwrap());
        let aborted = partition.aborted_transactions(0, &slice).await.unwrap();
        assert_eq!((aborted.len(), aborted[0].producer_id), (1, 7));
        partition.delete_records(2).await.unwrap();
        let aborted = partition.aborted_transactions(0, &slice).await;
        assert!(matches!(aborted, Err(PartitionFault::OffsetOutOfRange)));
    }

    #[tokio::test(start_paused = true)]
    async fn a_stuck_disk_fails_only_the_lookups_that_need_a_file() {
        let dir = TempDir::in_memory();
        let partition = with_aborted_record(&dir);
        let locate = |offset| partition.locate_records(ReadRange::new(offset..2, 1000));
        let deadline = clock::now() + Duration::from_secs(3600);
        let timestamps = || partition.next_timestamps(&[0, 1], deadline);
        assert_eq!(timestamps().await, [Some(1000), None]);
        make_stuck(&partition.dir()).await;
        assert!(timestamps().await.is_empty());
        assert!(matches!(locate(0).await, Err(PartitionFault::Offline)));
        assert!(matches!(locate(2).await, Ok(LookupResult::Empty)));
        assert!(matches!(locate(3).await, Ok(LookupResult::OutOfRange)));
    }
}
