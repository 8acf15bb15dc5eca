//! Counts the memory of the requests and responses of one role (broker or controller), and decides
//! which connection has to wait for more. This count is called the *account*.
//!
//! Memory is either *reserved* before it is used, as for a frame or the execution of a large
//! request, or *kept*, which is counted afterwards: unsent responses, and what a waiting request
//! still has. No request is refused here. A connection that gets no reservation stops reading, and
//! keeps its place in a queue.
//!
//! Each `Purpose` has its own queue and its own *level*: the share of the capacity up to which its
//! reservations are granted. Later stages of a request and small requests have higher levels, so
//! work that has begun can end, and small requests go on while large ones wait. Two rules prevent
//! deadlock and starvation. One reservation per purpose may exceed the level, if it is first in its
//! queue. And a user who holds at most 1/32 of the capacity skips the queues. The other nodes of
//! the cluster count as one user, who skips them while it holds at most a quarter of the node's
//! memory.
//!
//! A frame holds its memory until it has arrived, so senders on slow links can fill the level for a
//! long time. Frames that arrive quickly may therefore *overtake* the queue. Together they get at
//! most a sixteenth of the capacity, so they cannot starve the others.
//!
//! The account is *tight* while it uses more than an eighth of the node's memory, and *short* while
//! any reservation is waiting.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::Notify;

use barnabas_base::logging::warn;
use barnabas_os::{clock, memory};
use barnabas_security::principal::Principal;
use barnabas_security::session::Session;

const LOGGER: &str = "barnabas::net::connection";

/// How often a waiter checks whether its purpose or the capacity has changed.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The least time between two measurements of the memory of the process.
const MEASUREMENT_INTERVAL: Duration = Duration::from_millis(100);
/// Users share these counters by their hashes, so that invented names take no memory.
const USERS: usize = 256;
/// The number of variants of `Purpose`, which index the arrays of the account.
const PURPOSES: usize = 6;

/// What memory is reserved for, by rising level.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// A response that is built in pieces. Unsent responses above its level would stop all reading.
    Listing,
    /// A write to a directory whose disk is slow. It would hold its memory while it waits for the
    /// disk, so it may never exceed its level.
    WriteToSlowDisk,
    Frame,
    /// Decoding a large request, and building its response.
    Execution,
    /// A frame that does not need the disk that is slow.
    FrameBesideSlowDisk,
    /// A request of a few kilobytes. It waits only while responses take much of the account.
    SmallRequest,
}

impl Purpose {
    /// How full the account may be after a reservation for this purpose, in sixteenths of the
    /// capacity.
    fn level(self) -> usize {
        match self {
            Self::Listing => 8,
            Self::WriteToSlowDisk | Self::Frame => 12,
            Self::Execution => 14,
            Self::FrameBesideSlowDisk => 15,
            Self::SmallRequest => 16,
        }
    }
}

/// The user for whom memory is held, as an index into `MemoryAccount::of_holders`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Holder(u16);

impl Holder {
    /// Replication and the quorum.
    pub const NODES: Self = Self(0);
}

/// The memory of the requests of one role.
#[derive(Debug)]
pub struct MemoryAccount {
    /// The memory of the whole node (`node.memory.bytes`).
    node_bytes: usize,
    /// The bytes available to requests and responses. `measure` lowers it as other memory grows.
    capacity: AtomicUsize,
    /// All reserved and kept bytes.
    used: AtomicUsize,
    /// The part of `used` for unsent and pending responses. Responses are not reserved in advance,
    /// so the only way to bound them is to stop reading requests.
    in_responses: AtomicUsize,
    /// The part of `used` for frames that have overtaken their queue.
    in_overtakers: AtomicUsize,
    /// Wakes a frame that may overtake when another has left room for it.
    overtaker_left: Notify,
    /// The part of `used` that each `Holder` has.
    of_holders: [AtomicUsize; USERS],
    hasher: RandomState,
    /// The length of each queue, readable without the lock.
    waiters: [AtomicUsize; PURPOSES],
    /// Whether a reservation exceeds the level of each purpose.
    is_exceeded: [AtomicBool; PURPOSES],
    /// The waiting reservations of each purpose, each with the signal that wakes it.
    queues: Mutex<[BTreeMap<Place, Arc<Notify>>; PURPOSES]>,
    /// The next value of `Place::number`.
    next_number: AtomicU64,
    measured_at: Mutex<Option<Instant>>,
    became_short: Notify,
    /// The number of reservations that were granted after a wait.
    waits: AtomicU64,
    waited_ms: AtomicU64,
    /// The connections that were closed because they kept memory without progress.
    pub(super) closed: AtomicU64,
}

/// The position of a waiter in a queue: nodes come before clients, and then the order of
/// arrival counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Place {
    is_client: bool,
    number: u64,
}

/// The state of an account, for metrics.
#[derive(Clone, Copy, Debug)]
pub struct AccountStats {
    pub capacity: usize,
    pub used: usize,
    pub waiters: usize,
    pub waits: u64,
    pub waited: Duration,
    pub closed: u64,
}

impl MemoryAccount {
    pub fn new(node_bytes: usize) -> Arc<Self> {
        Arc::new(Self {
            node_bytes,
            capacity: capacity_beside(0, node_bytes).into(),
            used: 0.into(),
            in_responses: 0.into(),
            in_overtakers: 0.into(),
            overtaker_left: Notify::new(),
            of_holders: std::array::from_fn(|_| 0.into()),
            hasher: RandomState::new(),
            waiters: Default::default(),
            is_exceeded: Default::default(),
            queues: Mutex::default(),
            next_number: 0.into(),
            measured_at: None.into(),
            became_short: Notify::new(),
            waits: 0.into(),
            waited_ms: 0.into(),
            closed: 0.into(),
        })
    }

    /// Returns the counter for the user of a session. Anonymous users are distinguished by their IP
    /// addresses. Index 0 is left out, because it is `Holder::NODES`.
    pub fn holder_of(&self, session: &Session) -> Holder {
        let address = (session.principal == Principal::ANONYMOUS).then(|| session.peer.ip());
        let hash = self.hasher.hash_one((session.principal.name(), address));
        Holder(1 + u16::try_from(hash % (USERS as u64 - 1)).unwrap_or(0))
    }

    /// Whether connections must reserve all that they read. Below this, every purpose has room.
    #[inline]
    pub(super) fn is_tight(&self) -> bool {
        self.used.load(Relaxed) > self.node_bytes / 8
    }

    /// Whether any reservation is waiting for memory.
    pub(super) fn is_short(&self) -> bool {
        self.waiters.iter().any(|it| it.load(SeqCst) > 0)
    }

    pub async fn wait_until_short(&self) {
        loop {
            let became_short = self.became_short.notified();
            if self.is_short() {
                return;
            }
            became_short.await;
        }
    }

    /// A reservation of no bytes yet.
    pub fn reservation(self: &Arc<Self>, holder: Holder) -> Reservation {
        Reservation(Box::new(Reserved {
            account: self.clone(),
            holder,
            bytes: 0,
            exceeds: None,
            may_overtake: false,
            overtaken_bytes: 0,
            number: None,
            waits_since: None,
        }))
    }

    /// All reserved and kept bytes.
    pub fn used(&self) -> usize {
        self.used.load(Relaxed)
    }

    pub fn stats(&self) -> AccountStats {
        self.measure();
        AccountStats {
            capacity: self.capacity.load(Relaxed),
            used: self.used.load(Relaxed),
            waiters: self.waiters.iter().map(|it| it.load(Relaxed)).sum(),
            waits: self.waits.load(Relaxed),
            waited: Duration::from_millis(self.waited_ms.load(Relaxed)),
            closed: self.closed.load(Relaxed),
        }
    }

    /// Adjusts the capacity to the memory that the process uses outside this account.
    fn measure(&self) {
        let (Some(mut last), now) = (self.measured_at.try_lock(), clock::now()) else {
            return;
        };
        if last.is_none_or(|at| now >= at + MEASUREMENT_INTERVAL) {
            *last = Some(now);
            let used = self.used.load(Relaxed);
            // The allocator keeps freed frames for a second, and with many clients these can be
            // much of a small node's memory. A tight account therefore releases them before it
            // measures.
            let all = if self.is_tight() {
                memory::release()
            } else {
                memory::measure()
            };
            let other = all.saturating_sub(used + memory::kept_for_failover());
            let capacity = capacity_beside(other, self.node_bytes);
            // Bytes that are reserved but have not arrived count in `used` without occupying
            // memory, which makes `other` too low. So the capacity may rise only while little is
            // reserved.
            if used.saturating_sub(self.in_responses.load(Relaxed)) <= self.node_bytes / 32 {
                self.capacity.store(capacity, Relaxed)
            } else {
                _ = self.capacity.fetch_min(capacity, Relaxed);
            }
        }
    }

    /// Whether responses take at most half of the capacity. Beyond that, only users who may skip
    /// the queues get a reservation.
    pub fn has_room_for_responses(&self) -> bool {
        self.in_responses.load(SeqCst) <= self.capacity.load(Relaxed) / 2
    }

    /// Whether the responses of other connections take more than three quarters of the capacity.
    /// This happens when many admitted requests all get large responses. `own` is the size of the
    /// caller's unsent responses.
    pub(super) fn is_overrun(&self, own: usize) -> bool {
        self.in_responses.load(Relaxed).saturating_sub(own) > self.capacity.load(Relaxed) / 4 * 3
    }

    fn held_by(&self, holder: Holder) -> &AtomicUsize {
        &self.of_holders[usize::from(holder.0)]
    }

    /// Adds `bytes` to the use unless that then exceeds `limit`.
    fn take_within(&self, bytes: usize, limit: usize) -> bool {
        let add = |used: usize| Some(used.saturating_add(bytes)).filter(|it| *it <= limit);
        self.used.try_update(SeqCst, SeqCst, add).is_ok()
    }

    fn release(&self, holder: Holder, bytes: usize) {
        self.held_by(holder).fetch_sub(bytes, Relaxed);
        self.used.fetch_sub(bytes, SeqCst);
        if self.is_short() {
            self.wake_first_waiters();
        }
    }

    #[cold]
    fn wake_first_waiters(&self) {
        let queues = self.queues.lock();
        let firsts = queues.iter().filter_map(BTreeMap::first_key_value);
        firsts.for_each(|(_, waiter)| waiter.notify_one());
    }
}

/// The capacity of an account when the process uses `other_bytes` for everything else. Both
/// together get three quarters of the node's memory, but the account gets at least a sixth and at
/// most half.
fn capacity_beside(other_bytes: usize, node_bytes: usize) -> usize {
    (node_bytes / 4 * 3)
        .saturating_sub(other_bytes)
        .clamp(node_bytes / 6, node_bytes / 2)
}

/// A part of an account, until it is dropped. It is boxed, since most connections and requests have none.
#[derive(Debug)]
pub struct Reservation(Box<Reserved>);

#[derive(Debug)]
struct Reserved {
    account: Arc<MemoryAccount>,
    holder: Holder,
    bytes: usize,
    /// The purpose whose level this reservation alone may exceed.
    exceeds: Option<Purpose>,
    may_overtake: bool,
    /// The part of `bytes` that counts in `in_overtakers`.
    overtaken_bytes: usize,
    /// The number that orders this reservation in every queue. It is assigned at the first wait.
    number: Option<u64>,
    /// When the current wait began; `None` once the bytes are granted.
    waits_since: Option<Instant>,
}

impl Reservation {
    pub fn bytes(&self) -> usize {
        self.0.bytes
    }

    /// Marks this as the reservation of a frame that arrives quickly, until it has grown.
    pub(super) fn allow_overtaking(&mut self) {
        self.0.may_overtake = true;
    }

    /// Grows to `total` bytes if that needs no waiting.
    pub fn try_grow(&mut self, total: usize, purpose: Purpose) -> bool {
        let is_first = self.0.account.waiters[purpose as usize].load(SeqCst) == 0;
        self.0.try_grow(total, purpose, is_first)
    }

    /// Waits until the reservation has `total` bytes. A cancelled wait keeps its place in the queue
    /// for the next call. `purpose` is called again each second, since a disk may have become slow
    /// or recovered.
    pub async fn grow(&mut self, total: usize, session: &Session, purpose: impl Fn() -> Purpose) {
        let this = &mut *self.0;
        let account = this.account.clone();
        let now = clock::now();
        let since = *this.waits_since.get_or_insert(now);
        let number = *this
            .number
            .get_or_insert_with(|| account.next_number.fetch_add(1, Relaxed));
        let place = Place {
            is_client: this.holder != Holder::NODES,
            number,
        };
        let mut waiter = Waiter::join(&account, purpose(), place);
        let mut check_at = now + CHECK_INTERVAL;
        let mut is_logged = now >= since + CHECK_INTERVAL;
        while !this.try_grow(total, waiter.purpose, waiter.is_first()) {
            tokio::select! {
                biased;
                () = clock::sleep_until(check_at) => check_at = clock::now() + CHECK_INTERVAL,
                () = waiter.turn.notified() => continue,
                () = account.overtaker_left.notified(), if this.may_overtake => continue,
            }
            let current = purpose();
            if current != waiter.purpose {
                waiter = Waiter::join(&account, current, waiter.place);
            }
            if !is_logged {
                is_logged = true;
                let Session { listener, peer, .. } = session;
                let user = session.principal.name();
                let used = account.used.load(Relaxed);
                warn!(%listener, %peer, user, bytes = total, used, "a request waits for memory (node.memory.bytes)");
            }
        }
    }
}

impl Reserved {
    /// Grows to `total` bytes if the rules allow it now. `is_first` means that no other reservation
    /// is ahead of this one in the queue of `purpose`.
    fn try_grow(&mut self, total: usize, purpose: Purpose, is_first: bool) -> bool {
        let bytes = total.saturating_sub(self.bytes);
        let account = &*self.account;
        // A nearly empty account does not need an accurate capacity, so it skips the measurement.
        if account.used.load(Relaxed) + bytes > account.node_bytes / 128 {
            account.measure();
        }
        // As long as the account does not become tight, the levels need no check.
        let has_room = is_first && account.take_within(bytes, account.node_bytes / 8);
        if !has_room && !self.take_when_tight(bytes, purpose, is_first) {
            return false;
        }
        let account = &*self.account;
        self.bytes += bytes;
        self.may_overtake = false;
        account.held_by(self.holder).fetch_add(bytes, Relaxed);
        if let Some(since) = self.waits_since.take() {
            let waited_ms = (clock::now() - since).as_millis();
            account.waits.fetch_add(1, Relaxed);
            account
                .waited_ms
                .fetch_add(waited_ms.try_into().unwrap_or(0), Relaxed);
        }
        true
    }

    /// Adds `bytes` to `used` if the holder may skip the queue, if they fit within the level of
    /// `purpose`, or if this reservation may exceed that level. Returns whether it added them.
    #[cold]
    fn take_when_tight(&mut self, bytes: usize, purpose: Purpose, is_first: bool) -> bool {
        let account = &*self.account;
        let capacity = account.capacity.load(Relaxed);
        // A holder with at most `little` bytes skips the queue, as long as the whole account stays
        // within `limit`. That limit is above the capacity, so these holders are served even when
        // others have filled the account.
        let (little, limit) = match self.holder {
            Holder::NODES => (account.node_bytes / 4, usize::MAX),
            _ if purpose == Purpose::SmallRequest => (capacity / 32, capacity / 2 * 3),
            _ => (capacity / 32, capacity / 8 * 9),
        };
        let holds_little = account.held_by(self.holder).load(Relaxed) + bytes <= little;
        let may_pass = holds_little && purpose != Purpose::WriteToSlowDisk;
        let is_next = is_first && account.has_room_for_responses();
        if (may_pass && account.take_within(bytes, limit))
            || (is_next && account.take_within(bytes, capacity / 16 * purpose.level()))
        {
            return true;
        }
        if self.may_overtake && purpose == Purpose::Frame && self.try_overtake(bytes) {
            return true;
        }
        let may_exceed =
            self.exceeds.is_some() || (is_first && self.try_claim_excess(bytes, purpose));
        may_exceed && self.account.take_within(bytes, usize::MAX)
    }

    /// Adds `bytes` to `used` if they fit into the share of overtaking frames, which lies between
    /// the levels of frames and of their execution.
    fn try_overtake(&mut self, bytes: usize) -> bool {
        let account = &*self.account;
        let share = account.capacity.load(Relaxed) / 16;
        let is_in_share = account.in_overtakers.fetch_add(bytes, SeqCst) + bytes <= share;
        let is_granted = is_in_share
            && account.has_room_for_responses()
            && account.take_within(bytes, share * (Purpose::Frame.level() + 1));
        if is_granted {
            self.overtaken_bytes += bytes;
        } else {
            account.in_overtakers.fetch_sub(bytes, SeqCst);
        }
        is_granted
    }

    /// Tries to claim the right to exceed the level of `purpose`, for the first reservation of a
    /// queue whose bytes do not fit. Only one reservation per purpose has that right, and keeps it
    /// until it is dropped. A small request is let through without claiming it.
    fn try_claim_excess(&mut self, bytes: usize, purpose: Purpose) -> bool {
        let account = &*self.account;
        let capacity = account.capacity.load(Relaxed);
        let used = account.used.load(SeqCst);
        let has_few_responses = account.in_responses.load(SeqCst) <= capacity / 4;
        // Exceeding a level leads to more responses. There is leeway for them if responses take
        // little memory, or a moderate amount while the account is still within its capacity.
        let has_leeway =
            has_few_responses || (used <= capacity && account.has_room_for_responses());
        // A large reservation first waits a second for others to free memory, unless they hold too
        // little for that to help.
        let has_waited = || {
            used.saturating_sub(self.bytes) <= capacity / 4
                || self
                    .waits_since
                    .is_some_and(|since| clock::now() >= since + CHECK_INTERVAL)
        };
        let is_due = match purpose {
            Purpose::WriteToSlowDisk => return false,
            Purpose::SmallRequest => return has_few_responses,
            // Up to a sixteenth of the capacity counts as small, and needs no such wait.
            _ if bytes <= capacity / 16 => has_leeway,
            // Listings have the lowest level, so the memory of many waiting fetches could keep them
            // out forever. They therefore need only leeway, and not few responses.
            Purpose::Listing => has_leeway && has_waited(),
            Purpose::Frame | Purpose::Execution | Purpose::FrameBesideSlowDisk => {
                has_few_responses && has_waited()
            }
        };
        let is_only = is_due && !account.is_exceeded[purpose as usize].swap(true, SeqCst);
        self.exceeds = is_only.then_some(purpose);
        is_only
    }
}

impl Drop for Reserved {
    fn drop(&mut self) {
        if let Some(purpose) = self.exceeds {
            self.account.is_exceeded[purpose as usize].store(false, SeqCst);
        }
        self.account.release(self.holder, self.bytes);
        if self.overtaken_bytes > 0 {
            let account = &self.account;
            account
                .in_overtakers
                .fetch_sub(self.overtaken_bytes, SeqCst);
            account.overtaker_left.notify_one();
        }
    }
}

/// A place in a queue, until it is dropped.
///
/// Only the first waiter is woken, and wakes the next when it leaves. So a request has usually been
/// executed, and its response counted, before the next waiter checks for room.
struct Waiter<'a> {
    account: &'a MemoryAccount,
    purpose: Purpose,
    place: Place,
    /// Notified when this waiter is first in its queue and should try again.
    turn: Arc<Notify>,
}

impl<'a> Waiter<'a> {
    fn join(account: &'a MemoryAccount, purpose: Purpose, place: Place) -> Self {
        let turn = Arc::new(Notify::new());
        account.queues.lock()[purpose as usize].insert(place, turn.clone());
        if account.waiters[purpose as usize].fetch_add(1, SeqCst) == 0 {
            account.became_short.notify_waiters();
        }
        Self {
            account,
            purpose,
            place,
            turn,
        }
    }

    fn is_first(&self) -> bool {
        let queue = &self.account.queues.lock()[self.purpose as usize];
        queue.keys().next() == Some(&self.place)
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        let queue = &mut self.account.queues.lock()[self.purpose as usize];
        queue.remove(&self.place);
        self.account.waiters[self.purpose as usize].fetch_sub(1, SeqCst);
        if let Some(next) = queue.values().next() {
            next.notify_one();
        }
    }
}

/// The memory that a connection holds without a reservation. It is counted after the fact, so it
/// never waits and is never refused.
#[derive(Debug)]
pub(super) struct KeptMemory {
    account: Arc<MemoryAccount>,
    pub(super) holder: Holder,
    bytes: usize,
    in_responses: usize,
}

impl KeptMemory {
    /// `holder` may change while nothing is kept.
    pub(super) fn new(account: Arc<MemoryAccount>, holder: Holder) -> Self {
        Self {
            account,
            holder,
            bytes: 0,
            in_responses: 0,
        }
    }

    #[inline]
    pub(super) fn account(&self) -> &Arc<MemoryAccount> {
        &self.account
    }

    pub(super) fn add_response(&mut self, bytes: usize) {
        self.set(self.bytes - self.in_responses, self.in_responses + bytes);
    }

    /// Sets the memory of input and of a waiting handler, and that of unsent and pending responses.
    #[inline]
    pub(super) fn set(&mut self, in_requests: usize, in_responses: usize) {
        let account = &*self.account;
        let bytes = in_requests + in_responses;
        // A decrease wraps around, and the wrapping `fetch_add` then subtracts it.
        let change = in_responses.wrapping_sub(self.in_responses);
        if change != 0 {
            account.in_responses.fetch_add(change, SeqCst);
        }
        if bytes > self.bytes {
            account.used.fetch_add(bytes - self.bytes, SeqCst);
            account
                .held_by(self.holder)
                .fetch_add(bytes - self.bytes, Relaxed);
        } else if bytes < self.bytes {
            account.release(self.holder, self.bytes - bytes);
        }
        self.bytes = bytes;
        self.in_responses = in_responses;
    }
}

impl Drop for KeptMemory {
    fn drop(&mut self) {
        self.set(0, 0);
    }
}

#[cfg(test)]
#[path = "memory_account_test.rs"]
mod tests;
