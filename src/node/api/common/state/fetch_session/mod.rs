//! Fetch sessions (KIP-227): a client lists its partitions once, and afterwards requests and
//! responses contain only changes.
//!
//! A session has an id, an epoch that counts its requests, and the partitions in the order in which
//! they are read. `max.incremental.fetch.session.cache.slots` limits the number of sessions. A
//! session is evicted only when another needs its slot (org.apache.kafka.server.FetchSession,
//! FetchManager) or its memory. A client that gets no session lists its partitions in each request.
//!
//! The rank of a partition is its position in the reading order. A parked partition is one that
//! requests skip until it changes (see `parked.rs`).

mod contents;
pub mod parked;
pub mod requested;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use kafka_protocol::messages::FetchRequest;
use kafka_protocol::messages::fetch_response::PartitionData;
use parking_lot::Mutex;

use barnabas_base::FastMap;
use barnabas_metadata::image::MetadataImage;
use barnabas_os::per_worker::ReadMostly;
use barnabas_os::random;
use barnabas_protocol::error::ErrorCode;
use barnabas_replica::partition::Partition;
use barnabas_replica::partition::idle_reads::EmptyRead;
use barnabas_replica::partition::parked_fetch::SessionActivity;
use barnabas_security::principal::Principal;
use parked::{Parked, ReadConditions};
use requested::{RequestedKey, RequestedPartition};

/// An unused session may be evicted after this time. A session in use may be evicted once it is
/// this old, for one with more partitions.
const SESSION_EVICTION_AGE: Duration = Duration::from_secs(120);

/// The memory of one partition in a session.
const PARTITION_BYTES: usize = 320;

/// The session id of requests and responses without a session.
pub const NO_SESSION: i32 = 0;
/// The session epoch of a request that creates a session.
const INITIAL_EPOCH: i32 = 0;
/// The session epoch of a request that closes a session or uses none.
const FINAL_EPOCH: i32 = -1;

pub struct FetchSessionCache {
    sessions_max: usize,
    /// The most partitions in all sessions of consumers together, and separately in those of
    /// followers. The consumers of one user may take half of it.
    partitions_max: usize,
    sessions: Box<ReadMostly<HashMap<i32, CachedSession>>>,
}

/// The contents of the cache, for metrics.
pub struct CacheStats {
    pub sessions: usize,
    pub partitions: usize,
}

/// A fetch session in the cache, with the data that determines when it is evicted.
struct CachedSession {
    session: Arc<Mutex<FetchSession>>,
    is_follower: bool,
    user: Principal,
    created: Instant,
    last_use: Mutex<LastUse>,
}

struct LastUse {
    at: Instant,
    /// The number of partitions in the session.
    size: usize,
}

impl CachedSession {
    fn last_used(&self) -> Instant {
        self.last_use.lock().at
    }

    /// Whether this session may be evicted for a new one of higher rank. A follower's session may
    /// replace a consumer's at once; otherwise this session must be old enough.
    fn may_be_evicted_for(&self, is_follower: bool) -> bool {
        let aged = self.last_used().duration_since(self.created) > SESSION_EVICTION_AGE;
        aged || (is_follower && !self.is_follower)
    }

    fn eviction_rank(&self, id: i32) -> EvictionRank {
        EvictionRank {
            is_follower: self.is_follower,
            size: self.last_use.lock().size,
            id,
        }
    }
}

/// The session with the lowest rank is evicted first. The fields are compared in their order.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct EvictionRank {
    is_follower: bool,
    size: usize,
    id: i32,
}

/// The fetch session of one client: its partitions, and the epoch that its next request must have.
#[derive(Debug)]
pub struct FetchSession {
    id: i32,
    epoch: i32,
    uses_topic_ids: bool,
    /// The rank of every partition, parked or not. It is the key in `partitions` and `parked`.
    ranks: FastMap<RequestedKey, u64>,
    /// The partitions in reading order; one that returned records moves to the end.
    partitions: BTreeMap<u64, CachedPartition>,
    /// The rest of the partitions, which requests skip.
    parked: Parked<CachedPartition>,
    next_rank: u64,
}

/// A partition of a session, with the offsets that were last sent to the client.
#[derive(Debug)]
struct CachedPartition {
    requested: RequestedPartition,
    high_watermark: i64,
    log_start_offset: i64,
}

/// The partitions that a fetch request reads, and how it uses a fetch session.
pub struct FetchContext {
    pub partitions: Vec<RequestedPartition>,
    pub session_use: SessionUse,
}

impl FetchContext {
    fn new(partitions: Vec<RequestedPartition>, session_use: SessionUse) -> Self {
        Self {
            partitions,
            session_use,
        }
    }
}

/// How a fetch request uses a session.
pub enum SessionUse {
    Sessionless,
    /// The response creates a new session.
    New,
    /// The request belongs to an existing session, and has this session epoch.
    Existing {
        session: Arc<Mutex<FetchSession>>,
        epoch: i32,
    },
}

impl SessionUse {
    /// Whether the session exists already; the client's next request then depends on this response.
    pub fn is_existing(&self) -> bool {
        matches!(self, Self::Existing { .. })
    }

    /// Returns the handle on which a request can wait for a change of a parked partition; `None` if
    /// no partition is parked.
    pub fn parked_activity(&self) -> Option<Arc<SessionActivity>> {
        match self {
            Self::Existing { session, .. } => session.lock().parked.activity(),
            Self::Sessionless | Self::New => None,
        }
    }

    /// Whether one of these high watermarks is greater than the one that the session has sent.
    pub fn has_unsent_high_watermark<'a>(
        &self,
        mut current: impl Iterator<Item = (&'a RequestedKey, i64)>,
    ) -> bool {
        let Self::Existing { session, .. } = self else {
            return false;
        };
        let session = session.lock();
        current.any(|(key, high_watermark)| {
            let cached = session
                .ranks
                .get(key)
                .and_then(|at| session.partitions.get(at));
            cached.is_some_and(|it| it.high_watermark < high_watermark)
        })
    }

    /// Unparks the partitions that have changed, which the waiting request must now read too.
    /// Returns them and the log start offsets that the client last got for them; `None` without an
    /// existing session, or if the session has a newer request.
    pub fn unpark_changed(&self) -> Option<(Vec<RequestedPartition>, Vec<i64>)> {
        let Self::Existing { session, epoch } = self else {
            return None;
        };
        let mut session = session.lock();
        if !session.is_latest_request(*epoch) {
            return None;
        }
        let changed = session.parked.take_changed();
        let requested = changed
            .iter()
            .map(|(_, it)| (it.requested.clone(), it.log_start_offset));
        let requested = requested.unzip();
        session.partitions.extend(changed);
        Some(requested)
    }
}

impl FetchSessionCache {
    /// Creates a cache for at most `slots` sessions with `bytes_max` in all.
    pub fn new(slots: i32, bytes_max: usize) -> Self {
        Self {
            sessions_max: usize::try_from(slots).unwrap_or(0),
            partitions_max: bytes_max / PARTITION_BYTES,
            sessions: Box::default(),
        }
    }

    /// Returns the partitions that a request reads: its own and those of its session.
    pub fn new_context(
        &self,
        request: &FetchRequest,
        uses_topic_ids: bool,
        partitions: Vec<RequestedPartition>,
        conditions: ReadConditions,
        image: &MetadataImage,
        now: Instant,
    ) -> Result<FetchContext, ErrorCode> {
        let id = request.session_id;
        let epoch = request.session_epoch;
        if epoch == INITIAL_EPOCH || epoch == FINAL_EPOCH {
            // A full fetch request closes the session that it names.
            self.close(id);
            let session_use = match epoch {
                FINAL_EPOCH => SessionUse::Sessionless,
                _ => SessionUse::New,
            };
            return Ok(FetchContext::new(partitions, session_use));
        }
        let session = self.find(id).ok_or(ErrorCode::FetchSessionIdNotFound)?;
        let mut open = session.lock();
        open.check_request(epoch, uses_topic_ids)?;
        let forgotten = requested::forgotten_partitions(request, uses_topic_ids);
        open.update_partitions(&partitions, forgotten);
        if open.ranks.is_empty() {
            self.close(id);
            return Ok(FetchContext::new(partitions, SessionUse::Sessionless));
        }
        open.epoch = next_epoch(epoch);
        let due = open.parked.begin_request(conditions, now);
        open.partitions.extend(due);
        let partitions = open.requested_partitions(image);
        if !self.record_session_use(id, open.ranks.len().max(partitions.len()), now) {
            self.close(id);
            return Err(ErrorCode::FetchSessionIdNotFound);
        }
        drop(open);
        let session_use = SessionUse::Existing { session, epoch };
        Ok(FetchContext::new(partitions, session_use))
    }

    pub fn stats(&self) -> CacheStats {
        let cache = self.sessions.read();
        CacheStats {
            sessions: cache.len(),
            partitions: cache.values().map(|it| it.last_use.lock().size).sum(),
        }
    }

    pub fn close(&self, id: i32) {
        if id != NO_SESSION {
            // The partitions of a large session are released without the lock of the cache.
            let closed = self.sessions.write().remove(&id);
            drop(closed);
        }
    }

    fn find(&self, id: i32) -> Option<Arc<Mutex<FetchSession>>> {
        let sessions = self.sessions.read();
        sessions.get(&id).map(|slot| slot.session.clone())
    }

    /// Stores the time of a session's use and its number of partitions. Returns false if the
    /// session has grown beyond the memory of the cache.
    fn record_session_use(&self, id: i32, size: usize, now: Instant) -> bool {
        let cache = self.sessions.read();
        cache.get(&id).is_none_or(|slot| {
            let before = std::mem::replace(&mut *slot.last_use.lock(), LastUse { at: now, size });
            size <= before.size || self.has_room(&cache, slot.is_follower, &slot.user, 0)
        })
    }

    /// Whether `more` further partitions in a session of `user` stay within `partitions_max`.
    fn has_room(
        &self,
        cache: &HashMap<i32, CachedSession>,
        is_follower: bool,
        user: &Principal,
        more: usize,
    ) -> bool {
        let mut all = more;
        let mut own = more;
        for slot in cache.values().filter(|it| it.is_follower == is_follower) {
            let size = slot.last_use.lock().size;
            all += size;
            if slot.user == *user {
                own += size;
            }
        }
        all <= self.partitions_max && (is_follower || own <= self.partitions_max / 2)
    }

    /// Creates a session and returns its id, or [`NO_SESSION`] if the cache is full.
    pub fn create_session<'a>(
        &self,
        is_follower: bool,
        user: &Principal,
        by_id: bool,
        partitions: impl ExactSizeIterator<Item = (RequestedPartition, &'a PartitionData)>,
        now: Instant,
    ) -> i32 {
        // The partitions of an evicted session are released after the lock of the cache.
        let evicted;
        let mut unused = Vec::new();
        let mut cache = self.sessions.write();
        let size = partitions.len();
        if !self.has_room(&cache, is_follower, user, size) {
            unused.extend(cache.extract_if(|_, it| it.last_used() + SESSION_EVICTION_AGE < now));
            if !self.has_room(&cache, is_follower, user, size) {
                return NO_SESSION;
            }
        }
        if cache.len() >= self.sessions_max {
            evicted = evict_session(&mut cache, is_follower, size, now);
            if evicted.is_none() {
                return NO_SESSION;
            }
        }
        let id = loop {
            let id = random::random_below(i32::MAX.unsigned_abs().into());
            let id = i32::try_from(id).unwrap_or(NO_SESSION);
            if id != NO_SESSION && !cache.contains_key(&id) {
                break id;
            }
        };
        let mut session = FetchSession {
            id,
            epoch: next_epoch(INITIAL_EPOCH),
            uses_topic_ids: by_id,
            ranks: FastMap::default(),
            partitions: BTreeMap::new(),
            parked: Parked::new(now),
            next_rank: 0,
        };
        for (requested, data) in partitions {
            session.append(CachedPartition {
                requested,
                high_watermark: sent_high_watermark(data),
                log_start_offset: data.log_start_offset,
            });
        }
        let slot = CachedSession {
            session: Arc::new(Mutex::new(session)),
            is_follower,
            user: user.clone(),
            created: now,
            last_use: Mutex::new(LastUse { at: now, size }),
        };
        cache.insert(id, slot);
        id
    }
}

/// Evicts a session for a new one with `size` partitions; `None` if none may be evicted.
fn evict_session(
    cache: &mut HashMap<i32, CachedSession>,
    is_follower: bool,
    size: usize,
    now: Instant,
) -> Option<CachedSession> {
    let stalest = cache.iter().min_by_key(|(_, slot)| slot.last_used());
    let stale =
        stalest.filter(|(_, slot)| now.duration_since(slot.last_used()) > SESSION_EVICTION_AGE);
    let victim = stale.map(|(id, _)| *id).or_else(|| {
        let sessions = cache.iter();
        let evictable = sessions.filter(|(_, slot)| slot.may_be_evicted_for(is_follower));
        let (id, slot) = evictable.min_by_key(|(id, slot)| slot.eviction_rank(**id))?;
        let new = EvictionRank {
            is_follower,
            size,
            id: 0,
        };
        (new >= slot.eviction_rank(*id)).then_some(*id)
    });
    cache.remove(&victim?)
}

impl FetchSession {
    pub fn id(&self) -> i32 {
        self.id
    }

    fn check_request(&self, epoch: i32, uses_topic_ids: bool) -> Result<(), ErrorCode> {
        if self.epoch != epoch {
            return Err(ErrorCode::InvalidFetchSessionEpoch);
        }
        if self.uses_topic_ids != uses_topic_ids {
            return Err(ErrorCode::FetchSessionTopicIdError);
        }
        Ok(())
    }

    /// Whether the request with this session epoch is the latest of the session.
    pub fn is_latest_request(&self, epoch: i32) -> bool {
        self.epoch == next_epoch(epoch)
    }

    /// Applies an incremental request: adds or updates the partitions that it lists, which unparks
    /// them, and removes those that it forgets.
    fn update_partitions(
        &mut self,
        requested: &[RequestedPartition],
        forgotten: impl Iterator<Item = RequestedKey>,
    ) {
        for requested in requested {
            let rank = self.ranks.get(&requested.key);
            self.partitions
                .extend(rank.and_then(|at| self.parked.take(*at)));
            match rank.and_then(|rank| self.partitions.get_mut(rank)) {
                Some(cached) => cached.requested.position = requested.position,
                None => self.append(CachedPartition {
                    requested: requested.clone(),
                    high_watermark: -1,
                    log_start_offset: -1,
                }),
            }
        }
        for key in forgotten {
            if let Some(rank) = self.ranks.remove(&key) {
                self.partitions.remove(&rank);
                self.parked.take(rank);
            }
        }
    }

    /// Adds a partition at the end of the reading order, with a new rank.
    fn append(&mut self, mut partition: CachedPartition) {
        let rank = self.next_rank;
        partition.requested.rank = rank;
        self.next_rank += 1;
        let key = partition.requested.key.clone();
        self.ranks.insert(key, rank);
        self.partitions.insert(rank, partition);
    }

    fn requested_partitions(&mut self, image: &MetadataImage) -> Vec<RequestedPartition> {
        let all = self.partitions.values_mut().map(|partition| {
            partition.requested.resolve_topic_name(image);
            partition.requested.clone()
        });
        all.collect()
    }

    /// Lets later requests skip a partition after a read without records, until it changes.
    pub fn park(&mut self, rank: u64, read: &EmptyRead, replica: &Partition) {
        self.parked.park(rank, read, replica, &mut self.partitions);
    }

    /// Returns whether a partition has changed and must be in the response, and stores its offsets.
    /// A partition with records moves to the end, so that it does not starve others.
    pub fn must_send(
        &mut self,
        key: &RequestedKey,
        data: &PartitionData,
        record_bytes: usize,
    ) -> bool {
        let rank = self.ranks.get(key).copied();
        let Some(cached) = rank.and_then(|at| self.partitions.get_mut(&at)) else {
            return true;
        };
        let has_changed = cached.high_watermark != data.high_watermark
            || cached.log_start_offset != data.log_start_offset
            || record_bytes > 0
            || data.error_code != 0
            || data.preferred_read_replica.0 >= 0
            || data.diverging_epoch.epoch >= 0;
        cached.high_watermark = sent_high_watermark(data);
        cached.log_start_offset = data.log_start_offset;
        if record_bytes > 0
            && let Some(cached) = rank.and_then(|at| self.partitions.remove(&at))
        {
            self.append(cached);
        }
        has_changed
    }
}

/// The high watermark to store for a sent partition; -1 after an error, so that it is sent again.
fn sent_high_watermark(data: &PartitionData) -> i64 {
    match data.error_code {
        0 => data.high_watermark,
        _ => -1,
    }
}

/// Returns the session epoch after `epoch`; the largest one is followed by 1.
fn next_epoch(epoch: i32) -> i32 {
    match epoch {
        i32::MIN..0 => FINAL_EPOCH,
        i32::MAX => 1,
        epoch => epoch + 1,
    }
}

#[cfg(test)]
#[path = "session_test.rs"]
mod tests;
