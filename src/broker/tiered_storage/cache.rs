//! Downloaded chunks as files in a log directory, from which responses are sent like from a
//! segment.
//!
//! One budget bounds their bytes and their number. Half of it is divided among the positions of the
//! readers, so that none evicts what another has not finished, and half is for reading ahead. The
//! files are never synced, so a start deletes them all.
//!
//! A *job* is a background task that brings one offset into the cache. A *portion* is the part of a
//! chunk that a reader gets while there is no room for a whole chunk for each reader.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;

use crate::fault::Fault;
use crate::indexes::{CHUNK_BYTES, Indexes};
use crate::list::follower::PartitionKey;
use crate::stats::CacheStats;
use barnabas_base::{LeaderEpoch, Uuid};
use barnabas_log::excerpt::{Excerpt, ExcerptDir};
use barnabas_log::index::txn_index::AbortedTxn;
use barnabas_log::read::LogReader;
use barnabas_os::disk::Disk;
use barnabas_os::{clock, tasks};
use barnabas_replica::remote_tier::{Access, RemoteFault};

/// Each entry counts at least this much, which bounds the number of files.
const ENTRY_BYTES_MIN: u64 = 256 << 10;
/// The cache takes at most one in so many bytes that the logs leave free.
const FREE_SPACE_DIVISOR: u64 = 4;
/// A reader that has not returned for this time counts as gone.
const READER_TIMEOUT: Duration = Duration::from_secs(120);
const READERS_MAX: usize = 8192;
const INDEXES_MAX: usize = 1024;
const INDEXES_BYTES_MAX: usize = 16 << 20;
/// The time for which a failed download is not repeated.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// Why a chunk is downloaded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reason {
    Demand,
    ReadAhead,
}

/// The checked batches for some offsets. They may be none, if compaction had removed the records.
pub(crate) struct Download {
    pub(crate) offsets: Range<i64>,
    /// The leader epoch at the last offset, which shows whether a log still has these records.
    pub(crate) last_epoch: Option<LeaderEpoch>,
    /// An offset at or below that of the first batch.
    pub(crate) base_offset: i64,
    pub(crate) batches: Bytes,
    pub(crate) aborted: Vec<AbortedTxn>,
}

/// The cache entry that contains a requested offset.
pub(crate) struct Hit {
    pub(crate) excerpt: Option<Arc<Excerpt>>,
    pub(crate) end_offset: i64,
    /// Why the chunk was downloaded, if this is its first read.
    pub(crate) first_read: Option<Reason>,
}

/// One cached download.
struct Entry {
    start_offset: i64,
    last_epoch: Option<LeaderEpoch>,
    excerpt: Option<Arc<Excerpt>>,
    bytes: u64,
    used: Instant,
    /// Why it was downloaded, until a sequential read first uses it.
    unread: Option<Reason>,
    /// Whether its last reader has gone on to the following records, or was a search.
    is_finished: bool,
}

impl Entry {
    fn is_needed(&self, now: Instant) -> bool {
        !self.is_finished && now < self.used + READER_TIMEOUT
    }
}

#[derive(Default)]
pub(crate) struct Cache(Mutex<State>);

#[derive(Default)]
struct State {
    /// By partition and end offset. The entries of a partition do not overlap.
    entries: BTreeMap<(PartitionKey, i64), Entry>,
    /// Excerpts that have left the cache, until no lookup uses them.
    evicted: Vec<Arc<Excerpt>>,
    /// The budget at the last write, which depends on the free space.
    budget: Option<u64>,
    /// The offset at which each reader needs its next entry, and the time of its last read.
    readers: BTreeMap<(PartitionKey, i64), Instant>,
    /// The newest are last.
    portion_ends: VecDeque<PortionEnd>,
    early_evictions: u64,
    /// The offsets for which a job runs.
    wanted: BTreeSet<(PartitionKey, i64)>,
    /// The chunks that these jobs download.
    claimed: BTreeSet<ChunkId>,
    failures: BTreeMap<(PartitionKey, i64), Failure>,
    /// By the ids of their segments. The most recently used ones are last.
    indexes: VecDeque<(Uuid, Arc<Indexes>)>,
    files_written: u64,
}

/// Where a recently downloaded portion ends, and so where its reader will continue.
struct PortionEnd {
    segment: Uuid,
    offset: i64,
    position: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct ChunkId {
    segment: Uuid,
    number: usize,
}

#[derive(Clone, Copy)]
struct Failure {
    at: Instant,
    fault: RemoteFault,
}

/// The right to download a chunk.
pub(crate) struct Claim<'a> {
    cache: &'a Cache,
    chunk: ChunkId,
}

impl Drop for Claim<'_> {
    fn drop(&mut self) {
        self.cache.0.lock().claimed.remove(&self.chunk);
    }
}

impl State {
    /// The entry that contains `offset`, with its end offset. An entry is ignored if the log now
    /// has another leader epoch at its last offset, since the log no longer has those records.
    fn find(
        &mut self,
        key: PartitionKey,
        offset: i64,
        log: &LogReader,
    ) -> Option<(i64, &mut Entry)> {
        let mut later = self.entries.range_mut((key, offset + 1)..=(key, i64::MAX));
        let (&(_, end), entry) = later.next()?;
        (entry.start_offset <= offset && log.epoch_at(end - 1) == entry.last_epoch)
            .then_some((end, entry))
    }

    /// Records a read at `offset`, which is in the entry with these offsets if there is one.
    fn track_reader(
        &mut self,
        key: PartitionKey,
        offset: i64,
        found: Option<Range<i64>>,
        log: &LogReader,
    ) {
        let Range { start, end } = found.unwrap_or(offset..offset);
        if self.readers.remove(&(key, start)).is_some()
            && let Some(previous) = self.entries.get_mut(&(key, start))
        {
            previous.is_finished = true;
        }
        self.readers.remove(&(key, offset));
        if end < log.local_start().0 && self.readers.len() < READERS_MAX {
            self.readers.insert((key, end), clock::now());
        }
    }

    fn half_of_budget(&self, limit: u64) -> u64 {
        limit.min(self.budget.unwrap_or(limit)) / 2
    }

    fn evict_if(&mut self, is_evicted: impl Fn(&(PartitionKey, i64), &Entry) -> bool) {
        let evicted = self
            .entries
            .extract_if(.., |key, entry| is_evicted(key, entry));
        self.evicted
            .extend(evicted.filter_map(|(_, entry)| entry.excerpt));
    }

    fn bytes(&self) -> u64 {
        self.entries.values().map(|it| it.bytes).sum()
    }

    /// Evicts entries until at most `limit` bytes remain: first those that no reader needs, and
    /// within each group the least recently used.
    fn shrink_to(&mut self, limit: u64) {
        let mut bytes = self.bytes();
        let now = clock::now();
        while bytes > limit
            && let Some((&key, _)) = self
                .entries
                .iter()
                .min_by_key(|(_, it)| (it.is_needed(now), it.used))
            && let Some(entry) = self.entries.remove(&key)
        {
            bytes -= entry.bytes;
            self.early_evictions += u64::from(entry.is_needed(now));
            self.evicted.extend(entry.excerpt);
        }
    }
}

impl Cache {
    pub(crate) async fn empty_dirs(&self, dirs: Vec<ExcerptDir>) {
        let remove = move || {
            dirs.iter()
                .for_each(|it| drop(Disk.remove_dir_all(it.path())))
        };
        let _ = tasks::spawn_blocking(remove).await;
    }

    /// Looks up an offset, and records the use for eviction and for the count of readers.
    pub(crate) fn read(
        &self,
        key: PartitionKey,
        offset: i64,
        access: Access,
        log: &LogReader,
    ) -> Option<Hit> {
        let mut state = self.0.lock();
        if access == Access::Sequential {
            let found = state.find(key, offset, log);
            let found = found.map(|(end, it)| it.start_offset..end);
            state.track_reader(key, offset, found, log);
        }
        let (end_offset, entry) = state.find(key, offset, log)?;
        match access {
            Access::Sequential => entry.is_finished = false,
            Access::Search => entry.is_finished |= entry.unread == Some(Reason::Demand),
        }
        entry.used = clock::now();
        Some(Hit {
            excerpt: entry.excerpt.clone(),
            end_offset,
            first_read: entry.unread.take_if(|_| access == Access::Sequential),
        })
    }

    pub(crate) fn has(&self, key: PartitionKey, offset: i64, log: &LogReader) -> bool {
        self.0.lock().find(key, offset, log).is_some()
    }

    pub(crate) fn discard(&self, key: PartitionKey, offset: i64) {
        let contains =
            |&(of, end): &_, it: &Entry| of == key && (it.start_offset..end).contains(&offset);
        self.0.lock().evict_if(contains);
    }

    /// Registers a job for an offset. Fails if a job for that offset is running or has just failed,
    /// or if `jobs_max` jobs are running.
    pub(crate) fn begin(
        &self,
        key: PartitionKey,
        offset: i64,
        jobs_max: usize,
    ) -> Result<(), RemoteFault> {
        let mut state = self.0.lock();
        let failure = state.failures.get(&(key, offset)).copied();
        let may_begin = failure.is_none_or(|it| clock::now() >= it.at + RETRY_DELAY)
            && state.wanted.len() < jobs_max;
        if may_begin && state.wanted.insert((key, offset)) {
            Ok(())
        } else {
            Err(failure.map_or(RemoteFault::Pending, |it| it.fault))
        }
    }

    pub(crate) fn jobs(&self) -> usize {
        self.0.lock().wanted.len()
    }

    /// How the last job for an offset has failed. That stays the answer during the next job.
    pub(crate) fn last_failure(&self, key: PartitionKey, offset: i64) -> Option<RemoteFault> {
        self.0
            .lock()
            .failures
            .get(&(key, offset))
            .map(|it| it.fault)
    }

    /// Unregisters the job for an offset, stores its failure if any, and forgets old failures.
    pub(crate) fn end(&self, key: PartitionKey, offset: i64, failure: Option<RemoteFault>) {
        let mut state = self.0.lock();
        let now = clock::now();
        state.wanted.remove(&(key, offset));
        state
            .failures
            .retain(|at, it| *at != (key, offset) && now < it.at + 20 * RETRY_DELAY);
        if let Some(fault) = failure {
            state
                .failures
                .insert((key, offset), Failure { at: now, fault });
        }
    }

    /// Returns `None` if another job downloads this chunk.
    pub(crate) fn claim(&self, segment: Uuid, number: usize) -> Option<Claim<'_>> {
        let chunk = ChunkId { segment, number };
        let is_free = self.0.lock().claimed.insert(chunk);
        is_free.then(|| Claim { cache: self, chunk })
    }

    /// The bytes that one reader may add; `None` if there is room for a whole chunk for each.
    pub(crate) fn share(&self, limit: u64) -> Option<usize> {
        let state = self.0.lock();
        let share = state
            .half_of_budget(limit)
            .checked_div(state.readers.len() as u64)?;
        let share = usize::try_from(share.max(ENTRY_BYTES_MIN)).ok()?;
        (share < CHUNK_BYTES).then_some(share)
    }

    pub(crate) fn keep_portion_end(&self, segment: Uuid, offset: i64, position: u64) {
        let ends = &mut self.0.lock().portion_ends;
        if ends.len() >= READERS_MAX {
            ends.pop_front();
        }
        ends.push_back(PortionEnd {
            segment,
            offset,
            position,
        });
    }

    /// The position of an offset in its segment, if a recent portion has ended there.
    pub(crate) fn portion_end(&self, segment: Uuid, offset: i64) -> Option<u64> {
        let ends = &self.0.lock().portion_ends;
        let found = ends
            .iter()
            .rfind(|it| it.offset == offset && it.segment == segment)?;
        Some(found.position)
    }

    pub(crate) fn stats(&self) -> CacheStats {
        let state = self.0.lock();
        CacheStats {
            readers: state.readers.len(),
            early_evictions: state.early_evictions,
        }
    }

    /// Whether a chunk that nobody waits for would leave room for those that are in use.
    pub(crate) fn has_room_ahead(&self, limit: u64) -> bool {
        let state = self.0.lock();
        let now = clock::now();
        let is_awaited = |it: &&Entry| it.unread.is_some() && it.is_needed(now);
        let unread: u64 = state
            .entries
            .values()
            .filter(is_awaited)
            .map(|it| it.bytes)
            .sum();
        let coming = (state.wanted.len() as u64 + 1) * CHUNK_BYTES as u64;
        unread + coming <= state.half_of_budget(limit)
    }

    /// Writes a download to the directory with the most free space. It is kept even if it alone
    /// exceeds the budget, because its records could otherwise never be read.
    pub(crate) async fn insert(
        &self,
        key: PartitionKey,
        download: Download,
        reason: Reason,
        dirs: Vec<ExcerptDir>,
        limit: u64,
    ) -> Result<(), Fault> {
        let offsets = download.offsets.clone();
        let last_epoch = download.last_epoch;
        let bytes = ENTRY_BYTES_MIN.max(download.batches.len() as u64);
        let number = {
            let mut state = self.0.lock();
            let budget = limit.min(state.budget.unwrap_or(limit));
            state.shrink_to(budget.saturating_sub(bytes));
            state.files_written += 1;
            state.files_written
        };
        self.remove_files().await;
        let written = tasks::spawn_blocking(move || write(&dirs, number, &download)).await;
        let written = written.unwrap_or_else(|_| Err("the write has crashed".to_owned()));
        let result = {
            let mut state = self.0.lock();
            // On a full disk, the logs need the space more.
            let budget = written.as_ref().map_or(0, |it| {
                (it.free_bytes + state.bytes() + bytes) / FREE_SPACE_DIVISOR
            });
            state.budget = Some(budget);
            state.evict_if(|&(of, end), it| {
                of == key && end > offsets.start && it.start_offset < offsets.end
            });
            state.shrink_to(limit.min(budget).saturating_sub(bytes));
            written.map(|Written { excerpt, .. }| {
                let entry = Entry {
                    start_offset: offsets.start,
                    last_epoch,
                    excerpt: excerpt.map(Arc::new),
                    bytes,
                    used: clock::now(),
                    unread: Some(reason),
                    is_finished: false,
                };
                state.entries.insert((key, offsets.end), entry);
            })
        };
        self.remove_files().await;
        result.map_err(Fault::Cache)
    }

    /// Evicts what is unused for `ttl`, or of a partition that has left. Returns whether the cache
    /// has any files.
    pub(crate) fn expire(
        &self,
        ttl: Option<Duration>,
        is_hosted: impl Fn(&PartitionKey) -> bool,
    ) -> bool {
        let mut state = self.0.lock();
        let now = clock::now();
        state
            .evict_if(|(key, _), it| !is_hosted(key) || ttl.is_some_and(|ttl| now - it.used > ttl));
        state.failures.retain(|(key, _), _| is_hosted(key));
        state
            .readers
            .retain(|(key, _), at| is_hosted(key) && now < *at + READER_TIMEOUT);
        if state.entries.is_empty() && state.wanted.is_empty() {
            state.indexes = VecDeque::new();
            state.portion_ends = VecDeque::new();
        }
        !state.entries.is_empty() || !state.evicted.is_empty()
    }

    /// Deletes the files of evicted chunks that no lookup uses. Responses keep theirs open.
    pub(crate) async fn remove_files(&self) {
        let is_unused = |it: &mut Arc<Excerpt>| Arc::strong_count(it) == 1;
        let unused: Vec<_> = self.0.lock().evicted.extract_if(.., is_unused).collect();
        if !unused.is_empty() {
            let remove = move || unused.iter().for_each(|it| drop(it.remove()));
            let _ = tasks::spawn_blocking(remove).await;
        }
    }

    pub(crate) fn indexes(&self, segment: Uuid) -> Option<Arc<Indexes>> {
        let indexes = &mut self.0.lock().indexes;
        let index = indexes.iter().rposition(|(id, _)| *id == segment)?;
        let (_, found) = indexes.remove(index)?;
        indexes.push_back((segment, found.clone()));
        Some(found)
    }

    pub(crate) fn keep_indexes(&self, segment: Uuid, new: Arc<Indexes>) {
        let indexes = &mut self.0.lock().indexes;
        indexes.retain(|(id, _)| *id != segment);
        let mut bytes = new.memory_bytes()
            + indexes
                .iter()
                .map(|(_, it)| it.memory_bytes())
                .sum::<usize>();
        while (bytes > INDEXES_BYTES_MAX || indexes.len() >= INDEXES_MAX)
            && let Some((_, oldest)) = indexes.pop_front()
        {
            bytes -= oldest.memory_bytes();
        }
        indexes.push_back((segment, new));
    }
}

struct Written {
    /// `None` for a download without records.
    excerpt: Option<Excerpt>,
    /// The space that is left on its disk.
    free_bytes: u64,
}

/// Writes a download to the directory with the most free space. Blocks on disk I/O.
fn write(dirs: &[ExcerptDir], number: u64, download: &Download) -> Result<Written, String> {
    let free = |dir: &ExcerptDir| {
        Disk.create_dir_all(dir.path())?;
        Disk.space(dir.path()).map(|it| it.usable)
    };
    let spaces = dirs.iter().map(|dir| (dir, free(dir)));
    let (dir, free) = spaces
        .max_by_key(|(_, free)| free.as_ref().ok().copied())
        .ok_or("no log directory is online")?;
    let free = free.map_err(|why| format!("{}: {why}", dir.path().display()))?;
    let Download {
        base_offset,
        batches,
        aborted,
        ..
    } = download;
    let excerpt = (!batches.is_empty())
        .then(|| dir.store(&number.to_string(), *base_offset, batches, aborted));
    let excerpt = excerpt.transpose().map_err(|why| why.to_string())?;
    Ok(Written {
        excerpt,
        free_bytes: free.saturating_sub(batches.len() as u64),
    })
}
