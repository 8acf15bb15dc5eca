//! Reads and searches of a partition whose oldest records are only in remote storage.
//!
//! A read never waits for the store. It finds its records in the cache, or starts their download
//! and fails with `Pending`; the end of the download wakes the waiters of the partition.
//!
//! An *excerpt* is a temporary segment in that cache, with batches that were downloaded.

use std::ops::{Range, RangeInclusive};
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::Notify;

use super::partition::Partition;
use crate::fault::PartitionFault;
use crate::remote_tier::{Access, Cached, RemoteFault, RemoteSummary, RemoteTier};
use barnabas_log::batch_list::{BatchList, BatchRange};
use barnabas_log::excerpt::Excerpt;
use barnabas_log::fault::Fault;
use barnabas_log::index::txn_index::AbortedTxn;
use barnabas_log::read::{LogReader, LookupResult, ReadRange, TimestampAndOffset};
use barnabas_os::{clock, disk, tasks};

/// A download that has failed starts again only at the next attempt to read.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// The log in which a read finds the next records: an excerpt, or the local log after a gap.
#[derive(Clone)]
pub struct RecordSource {
    reader: LogReader,
    offset: i64,
    /// Keeps the files of `reader` in the cache.
    excerpt: Option<Arc<Excerpt>>,
}

impl RecordSource {
    /// The log, and the wanted offset or a later one if there are no records in between.
    pub fn reader_and_offset(&self) -> (&LogReader, i64) {
        (&self.reader, self.offset)
    }

    /// Finds the records of a fetch in this source and, on request, their aborted transactions.
    fn locate(
        &self,
        range: ReadRange,
        needs_aborted: bool,
    ) -> Result<(LookupResult, Vec<AbortedTxn>), Fault> {
        let reader = &self.reader;
        let mut found = reader.locate(&ReadRange {
            offset: self.offset,
            end_offset: range.end_offset.min(reader.log_end_offset()),
            ..range
        })?;
        let mut aborted = Vec::new();
        if let LookupResult::Slice(slice) = &mut found {
            // An excerpt never grows, so the fetch must not wait for `fetch.min.bytes`.
            slice.readable.on_older_segment = true;
            if needs_aborted {
                aborted = reader.aborted_transactions(self.offset, slice)?;
            }

            // The source can be the local log. If its segment has been deleted meanwhile, the list
            // of aborted transactions may be incomplete.
            if reader.has_deleted_segment_of(slice.segment_base_offset) {
                found = LookupResult::Remote;
            }
        }
        Ok((found, aborted))
    }
}

impl Partition {
    pub(super) fn tier(&self) -> Result<Arc<dyn RemoteTier>, RemoteFault> {
        self.background.tier.get().ok_or(RemoteFault::Unreadable)
    }

    /// Whether an offset is in the log, but not on the local disk.
    pub fn is_remote(&self, offset: i64) -> bool {
        offset < self.reader().local_start().0 && offset >= self.reader().log_start_offset()
    }

    /// The log that has the first records from `offset` on.
    fn record_source(
        self: &Arc<Self>,
        mut offset: i64,
        access: Access,
    ) -> Result<RecordSource, RemoteFault> {
        while self.is_remote(offset) {
            match self.tier()?.cached(self.key(), offset, access) {
                Cached::Absent(fault) => return Err(fault),
                Cached::Records {
                    excerpt: Some(excerpt),
                    end_offset,
                } => {
                    return Ok(RecordSource {
                        reader: excerpt.reader(offset..end_offset),
                        offset,
                        excerpt: Some(excerpt),
                    });
                }
                Cached::Records { end_offset, .. } => offset = end_offset,
            }
        }
        Ok(RecordSource {
            reader: self.reader().clone(),
            offset,
            excerpt: None,
        })
    }

    /// Returns the log that has the first records from `offset` on, and waits until `deadline` if
    /// they must be downloaded first.
    pub async fn wait_for_record_source(
        self: &Arc<Self>,
        offset: i64,
        access: Access,
        deadline: Instant,
    ) -> Result<RecordSource, PartitionFault> {
        // The registration precedes the first look at the cache, so the end of a download cannot be
        // missed. The timeout is needed because a failed download only starts again at the next
        // look.
        let waker = Arc::new(Notify::new());
        let _registration = self.waiters().register(&waker);
        loop {
            self.check_online()?;
            match self.record_source(offset, access) {
                Err(RemoteFault::Pending) if clock::now() < deadline => {
                    let _ = clock::timeout(RETRY_INTERVAL, waker.notified()).await;
                }
                source => return Ok(source?),
            }
        }
    }

    /// Runs a lookup in the source of `offset`. A fault of the cache takes no directory offline:
    /// the records are downloaded again.
    async fn read_source<T: Send + 'static>(
        &self,
        source: RecordSource,
        read: impl Fn(&RecordSource) -> Result<T, Fault> + Send + 'static,
    ) -> Result<T, RemoteFault> {
        let offset = source.offset;
        let is_cached = source.excerpt.is_some();
        if let Ok(found) = disk::with_nonblocking_reads(|| read(&source)) {
            return Ok(found);
        }
        let found = tasks::spawn_blocking(move || read(&source)).await;
        found.ok().and_then(Result::ok).ok_or_else(|| {
            let Some(tier) = self.tier().ok().filter(|_| is_cached) else {
                return RemoteFault::Unreadable;
            };
            tier.discard(self.key(), offset);
            RemoteFault::Pending
        })
    }

    /// Finds the remote records of a fetch and, on request, their aborted transactions.
    pub async fn locate_remote_records(
        self: &Arc<Self>,
        range: ReadRange,
        needs_aborted: bool,
    ) -> Result<(LookupResult, Vec<AbortedTxn>), RemoteFault> {
        if range.max_bytes == 0 && !range.min_one_batch {
            // The response is full. With many partitions, a download might be evicted unread.
            return Ok((LookupResult::Empty, Vec::new()));
        }
        let source = self.record_source(range.offset, Access::Sequential)?;
        let locate = move |source: &RecordSource| source.locate(range, needs_aborted);
        self.read_source(source, locate).await
    }

    /// [`LogReader::count_records`] for the whole log. Fails if a download takes longer than
    /// `patience`.
    pub async fn count_records(
        self: &Arc<Self>,
        offsets: Range<i64>,
        enough: u64,
        patience: Duration,
    ) -> Result<u64, PartitionFault> {
        let mut from = offsets.start;
        let mut count = 0;
        while from < offsets.end && count < enough {
            from = from.max(self.reader().log_start_offset());
            let deadline = clock::now() + patience;
            let source = self
                .wait_for_record_source(from, Access::Sequential, deadline)
                .await?;
            let is_local = source.excerpt.is_none();
            let start = source.offset;
            let missing = enough - count;
            let end = if is_local {
                offsets.end
            } else {
                offsets.end.min(source.reader.log_end_offset())
            };
            let count_in = move |it: &RecordSource| it.reader.count_records(start..end, missing);
            let found = if is_local {
                self.run_blocking_read(move || count_in(&source)).await?
            } else {
                self.read_source(source, count_in).await?
            };

            // If a local segment was deleted during the count, its records are missing from the
            // result. The same range is then counted again, this time in remote storage.
            if !(is_local && self.is_remote(start.max(self.reader().log_start_offset()))) {
                from = end;
                count += found;
            }
        }
        Ok(count)
    }

    /// Lists the batches at a remote offset; `None` while they are on their way.
    pub(super) async fn list_remote_batches(
        self: &Arc<Self>,
        range: BatchRange,
    ) -> Result<Option<BatchList>, PartitionFault> {
        let offset = range.offsets.start;
        let list = move |RecordSource { reader, offset, .. }: &RecordSource| {
            let offsets = *offset..range.offsets.end.min(reader.log_end_offset());
            reader.list_batches(&BatchRange {
                offsets,
                ..range.clone()
            })
        };
        let listed = async {
            let source = self.record_source(offset, Access::Sequential)?;
            self.read_source(source, list).await
        };
        match listed.await {
            Err(RemoteFault::Pending) => Ok(None),
            listed => Ok(listed?),
        }
    }

    /// The first record below `end_offset` with this timestamp or a later one.
    pub async fn offset_by_time(
        self: &Arc<Self>,
        timestamp: i64,
        end_offset: i64,
        deadline: Instant,
    ) -> Result<Option<TimestampAndOffset>, PartitionFault> {
        let mut from = 0;
        loop {
            let local_start = self.reader().local_start().0;
            let remote = self.search_remote_part(from..local_start, timestamp, deadline);
            if let Some(found) = Box::pin(remote).await? {
                return Ok(Some(found).filter(|it| it.offset < end_offset));
            }
            let reader = self.reader().clone();
            let search = move || reader.offset_by_time(timestamp, end_offset);
            let found = self.run_blocking_search(search).await?;

            // If segments were deleted from the disk between the two searches, neither search has
            // seen their records. The loop then goes on with that part in remote storage.
            if !self.is_remote(local_start) {
                return Ok(found);
            }
            from = local_start;
        }
    }

    /// Finds the first remote record within `offsets` that has this timestamp or a later one. It
    /// downloads the records near each candidate offset, until one of them matches.
    async fn search_remote_part(
        self: &Arc<Self>,
        offsets: Range<i64>,
        timestamp: i64,
        deadline: Instant,
    ) -> Result<Option<TimestampAndOffset>, PartitionFault> {
        let mut from = offsets.start;
        let end = offsets.end;
        loop {
            from = from.max(self.reader().log_start_offset());
            if from >= end {
                return Ok(None);
            }
            let tier = self.tier()?;
            let approach = || {
                tier.clone()
                    .approach_time(self.key(), (from, end), timestamp)
            };
            let Some(offset) = repeat_until(deadline, approach).await? else {
                return Ok(None);
            };
            let source = self
                .wait_for_record_source(offset, Access::Search, deadline)
                .await?;
            // For an offset that was deleted meanwhile, the source is the local log.
            if offset < self.reader().log_start_offset() {
                continue;
            }
            let end_offset = source.reader.log_end_offset();
            // The search may decompress batches, so it never runs on the thread of the request.
            let search = move || {
                source
                    .reader_and_offset()
                    .0
                    .offset_by_time(timestamp, end_offset)
            };
            match self.dir().watch.search(search).await? {
                Ok(Some(found)) if found.offset >= self.reader().log_start_offset() => {
                    return Ok(Some(found));
                }
                Ok(Some(_)) => {}
                Ok(None) => from = end_offset,
                Err(fault) if fault.is_corruption() => return Err(PartitionFault::read(fault)),
                Err(_) => {
                    tier.discard(self.key(), offset);
                    return Err(RemoteFault::Pending.into());
                }
            }
        }
    }

    /// The first record with the largest timestamp in the log, if it is below `end_offset`.
    pub async fn offset_of_max_timestamp(
        self: &Arc<Self>,
        end_offset: i64,
        deadline: Instant,
    ) -> Result<Option<TimestampAndOffset>, PartitionFault> {
        let reader = self.reader().clone();
        let search = move || reader.offset_of_max_timestamp(i64::MAX);
        let mut found = self.run_blocking_search(search).await?;
        if self.reader().has_remote_part()
            && let Some(remote) = self.remote_summary(deadline).await?.max_timestamp
        {
            let local = found.map_or(0, |it| it.timestamp.max(0));
            let earlier = self.search_max_timestamp(local..=remote, deadline).await?;
            found = earlier.or(found);
        }
        Ok(found.filter(|it| it.offset < end_offset))
    }

    /// Finds the first record with the largest timestamp within `timestamps`. Usually a record has
    /// the upper bound of that range. If DeleteRecords has removed that record, a binary search
    /// over the range finds the largest remaining timestamp.
    async fn search_max_timestamp(
        self: &Arc<Self>,
        timestamps: RangeInclusive<i64>,
        deadline: Instant,
    ) -> Result<Option<TimestampAndOffset>, PartitionFault> {
        let (mut low, mut high) = timestamps.into_inner();
        let mut wanted = high;
        let mut found = None;
        while low <= high {
            match self.offset_by_time(wanted, i64::MAX, deadline).await? {
                Some(record) if record.timestamp >= high => return Ok(Some(record)),
                Some(record) => {
                    low = record.timestamp + 1;
                    found = Some(record);
                }
                None => high = wanted - 1,
            }
            wanted = low.midpoint(high);
        }
        Ok(found)
    }

    /// What is copied of a tiered partition.
    pub async fn remote_summary(
        self: &Arc<Self>,
        deadline: Instant,
    ) -> Result<RemoteSummary, RemoteFault> {
        let tier = self.tier()?;
        repeat_until(deadline, || tier.clone().summary(self.key())).await
    }

    /// The bytes in remote storage; `None` unless the partition is tiered and this node leads it.
    pub fn remote_bytes(&self) -> Option<u64> {
        self.tier().ok()?.remote_bytes(self.key())
    }

    /// A rough timestamp at an offset that is only in remote storage.
    pub(super) fn remote_timestamp(&self, offset: i64) -> Option<i64> {
        let offset = offset.max(self.reader().log_start_offset());
        let tier = self.tier().ok().filter(|_| self.is_remote(offset))?;
        tier.timestamp_near(self.key(), offset)
    }
}

/// Repeats a call until `deadline` while the remote store or `__remote_log_metadata` is not
/// available.
async fn repeat_until<T, F: Future<Output = Result<T, RemoteFault>>>(
    deadline: Instant,
    call: impl Fn() -> F,
) -> Result<T, RemoteFault> {
    let attempts = async {
        loop {
            match call().await {
                Err(RemoteFault::Pending) => clock::sleep(RETRY_INTERVAL).await,
                result => return result,
            }
        }
    };
    let limit = deadline.saturating_duration_since(clock::now());
    let result = clock::timeout(limit, attempts).await;
    result.unwrap_or(Err(RemoteFault::Pending))
}

#[cfg(test)]
#[path = "remote_reads_test.rs"]
mod tests;
