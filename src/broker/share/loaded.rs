//! A share partition on its leader, from its load to the end of the leadership or of the group's
//! last session.
//!
//! One write to the share coordinator is under way at a time, and the next one carries all changes
//! made meanwhile. A request begins the write for its acknowledgements itself, so no other task is
//! woken where the coordinator responds at once. `driver` does everything that has to wait.
//!
//! The state is also read back in a *check*, which detects that the group was deleted or its
//! offsets were reset. A successful write serves as *proof* that this broker still leads (see
//! `confirmation`).

use std::sync::Arc;
use std::sync::atomic::{AtomicI32, Ordering};
use std::time::{Duration, Instant};

use futures_util::FutureExt;
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot, watch};

use super::failure::{self, Failure};
use super::partition::{Acknowledgements, NOT_CACHED, SharePartition, Tally};
use super::queue::FetchQueue;
use super::stats::{Operation, OperationCounts, PartitionSnapshot, ShareCounters};
use barnabas_base::logging::{info, warn};
use barnabas_base::{Backoff, LeaderEpoch};
use barnabas_coordinator::dead_letters::DeadLetterWriter;
use barnabas_coordinator::share_settings::ShareSettings;
use barnabas_coordinator::share_state::{
    PendingWrite, Persister, SharePartitionKey, StoredState, WriteState,
};
use barnabas_os::clock;
use barnabas_os::log_limit::LogLimit;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_replica::partition::Partition;

const LOGGER: &str = "barnabas::share::loaded";

/// The delays before a failed load, write or dead letter is tried again.
pub(super) const RETRY_BACKOFF: Backoff = Backoff::doubling(Duration::from_millis(100));
pub(super) const RETRY_DELAY_MAX: Duration = Duration::from_secs(5);

/// How long a fetch waits for the leadership proofs of slow partitions before it returns the
/// records of the others.
pub(super) const CONFIRMATION_WAIT_MAX: Duration = Duration::from_secs(1);

/// What all share partitions of a broker use.
pub(super) struct Services {
    pub(super) persister: Arc<Persister>,
    pub(super) dead_letters: Arc<DeadLetterWriter>,
    pub(super) counters: ShareCounters,
    pub(super) log_limit: LogLimit,
}

/// A share partition that this broker serves.
pub struct LoadedPartition {
    pub(super) key: SharePartitionKey,
    pub replica: Arc<Partition>,
    /// The leader epoch at the time of the load. All requests to the share coordinator carry it.
    pub(super) leader_epoch: LeaderEpoch,
    /// The last epoch up to which this broker is known to have led without interruption.
    led_until: AtomicI32,
    pub(super) services: Arc<Services>,
    topic_counts: Arc<OperationCounts>,
    pub(super) queue: Arc<FetchQueue>,
    /// Notified when [`Self::next_job`] may have a job.
    pub(super) job_ready: Notify,
    /// Notified when a lock ends before the time that [`Self::expire_locks`] has returned.
    pub(super) timer_moved: Notify,
    /// Notified when records wait for their dead letters to be written.
    pub(super) dead_letters_due: Notify,
    /// This lock is taken after that of the manager, and before that of the queue.
    inner: Mutex<Inner>,
}

struct Inner {
    phase: Phase,
    settings: Arc<ShareSettings>,
    /// Whether the group has a session on this broker.
    is_used: bool,
}

/// The life cycle of a share partition. `Loading` leads to `Serving`, which returns to `Loading` if
/// the stored state was replaced. Both can lead to `Ended`.
enum Phase {
    Loading,
    Serving(Box<Serving>),
    Ended(Failure),
}

/// Sends the outcome of a write to a request that waits for it.
type Confirmation = oneshot::Sender<Result<(), Failure>>;
pub(super) type WriteOutcome = oneshot::Receiver<Result<(), Failure>>;

/// The state of a loaded share partition, and the progress of its writes and checks.
struct Serving {
    state: SharePartition,
    /// The requests that wait for the next write, and for the one under way.
    queued: Vec<Confirmation>,
    writing: Vec<Confirmation>,
    /// The start of the write or check that is under way.
    busy_since: Option<Instant>,
    /// The start of the last write that has succeeded.
    confirmed_at: Option<Instant>,
    /// Whether a fetch needs a write after the delay that follows a failure.
    needs_proof: bool,
    /// The check that is due, and the one under way. Their channels close when they end.
    next_check: Option<watch::Sender<()>>,
    check: Option<watch::Sender<()>>,
    /// Whether the last job was a check. Waiting changes are then written before the next check,
    /// because each new session requests one, and these could otherwise delay writes for ever.
    was_checked: bool,
    /// A write that a request has begun, and that the driver must await.
    handed_over: Option<Write>,
    backoff: Backoff,
    /// After a failed write, the time of the next try. A request in `queued` does not wait for it.
    retry_at: Option<Instant>,
    /// The time at which the driver looks at the locks.
    timer: Option<Instant>,
    /// The number of records whose locks have expired since the load, for metrics.
    expired: u64,
}

/// A write that is under way.
pub(super) struct Write {
    pub(super) outcome: PendingWrite,
    pub(super) start_offset: i64,
}

/// What the driver does next.
pub(super) enum Job {
    Write(Write),
    /// It reads the stored state, and passes it to [`LoadedPartition::finish_check`].
    Check,
    /// It waits for [`LoadedPartition::job_ready`], at most until this time.
    Wait(Option<Instant>),
    End,
}

/// Acknowledgements that are applied, but perhaps not stored yet.
pub struct Unconfirmed {
    partition: Arc<LoadedPartition>,
    applied: Result<Tally, Failure>,
    stored: Option<WriteOutcome>,
}

impl Unconfirmed {
    /// Waits until the share coordinator has the acknowledgements.
    pub async fn confirmed(self) -> Result<(), Failure> {
        let stored = match self.stored {
            Some(stored) => stored.await.unwrap_or(Err(Failure::NOT_LEADER)),
            None => Ok(()),
        };
        let partition = &self.partition;
        let applied = stored.and(self.applied);
        partition.count(Operation::Acknowledgement);
        let tally = applied.inspect_err(|_| partition.count(Operation::FailedAcknowledgement))?;
        let counters = partition.services.counters.acknowledged.iter();
        for (counter, records) in counters.zip(tally.records).filter(|it| it.1 > 0) {
            counter.fetch_add(records, Ordering::Relaxed);
        }
        Ok(())
    }
}

impl LoadedPartition {
    pub(super) fn new(
        group: Arc<str>,
        replica: Arc<Partition>,
        leader_epoch: LeaderEpoch,
        settings: Arc<ShareSettings>,
        services: Arc<Services>,
        topic_counts: Arc<OperationCounts>,
    ) -> Self {
        let log = replica.clone();
        Self {
            key: SharePartitionKey {
                group,
                topic_id: replica.topic_id,
                partition: replica.name.partition,
            },
            replica,
            leader_epoch,
            led_until: AtomicI32::new(leader_epoch.0),
            services,
            topic_counts,
            queue: FetchQueue::new(move || log.high_watermark()),
            job_ready: Notify::new(),
            timer_moved: Notify::new(),
            dead_letters_due: Notify::new(),
            inner: Mutex::new(Inner {
                phase: Phase::Loading,
                settings,
                is_used: true,
            }),
        }
    }

    /// Applies the acknowledgements of a member, and begins to store them.
    pub fn acknowledge(
        self: Arc<Self>,
        member: &str,
        acknowledgements: Acknowledgements<'_>,
    ) -> Unconfirmed {
        let mut stored = None;
        let mut write = None;
        let applied = self.with_serving(|serving| {
            let tally = serving
                .state
                .acknowledge(member, acknowledgements, clock::now())?;
            if tally.needs_write {
                let (confirmation, receiver) = oneshot::channel();
                serving.queued.push(confirmation);
                stored = Some(receiver);
                let is_free = serving.busy_since.is_none() && serving.next_check.is_none();
                write = is_free.then(|| self.begin_write(serving));
            }
            Ok(tally)
        });

        // The write is polled once, after the lock is released. If the coordinator is on this node
        // and responds at once, no other task is woken. Otherwise the driver awaits it, so that it
        // is finished even if this request is cancelled.
        if let Some(mut write) = write {
            match (&mut write.outcome).now_or_never() {
                Some(outcome) => self.finish_write(write.start_offset, outcome),
                None => drop(self.with_serving(|it| it.handed_over = Some(write))),
            }
        }
        let not_loaded = || Err(Refusal::new(ErrorCode::InvalidRecordState, NOT_CACHED));
        Unconfirmed {
            applied: applied.and_then(|it| it.unwrap_or_else(not_loaded).map_err(Failure::Refused)),
            partition: self,
            stored,
        }
    }

    /// Queries the state. Returns `None` while it is being loaded.
    pub(super) fn read<T>(
        &self,
        query: impl FnOnce(&SharePartition) -> T,
    ) -> Result<Option<T>, Failure> {
        match &self.inner.lock().phase {
            Phase::Loading => Ok(None),
            Phase::Serving(serving) => Ok(Some(query(&serving.state))),
            Phase::Ended(failure) => Err(failure.clone()),
        }
    }

    /// Changes the state. Returns `None` while it is being loaded.
    pub(super) fn change<T>(
        &self,
        change: impl FnOnce(&mut SharePartition) -> T,
    ) -> Result<Option<T>, Failure> {
        self.with_serving(|serving| change(&mut serving.state))
    }

    /// Changes the state, and wakes the fetch and the parts of the driver that this gives work.
    fn with_serving<T>(
        &self,
        change: impl FnOnce(&mut Serving) -> T,
    ) -> Result<Option<T>, Failure> {
        let mut inner = self.inner.lock();
        let is_used = inner.is_used;
        let serving = match &mut inner.phase {
            Phase::Loading => return Ok(None),
            Phase::Serving(serving) => serving,
            Phase::Ended(failure) => return Err(failure.clone()),
        };
        let changed = change(serving);
        let state = &serving.state;
        self.queue.offer(state.next_offset());
        // The timer is left running after an acknowledgement, so later locks need not move it.
        if let Some(deadline) = state.next_deadline()
            && serving.timer.is_none_or(|timer| deadline < timer)
        {
            serving.timer = Some(deadline);
            self.timer_moved.notify_one();
        }
        if state.dead_ranges().next().is_some() {
            self.dead_letters_due.notify_one();
        }
        let has_job = serving.next_check.is_some() || serving.has_changes() || !is_used;
        if serving.handed_over.is_some() || (has_job && serving.busy_since.is_none()) {
            self.job_ready.notify_one();
        }
        Ok(Some(changed))
    }

    /// Returns the current leader epoch, if this broker has led in every epoch since the load. A
    /// reassignment raises the epoch without another leader, and the locks then stay.
    pub(super) fn check_leader(&self) -> Result<LeaderEpoch, Failure> {
        // With -1, the leader epoch is not compared with an expected one.
        let role = self.replica.check_leader(-1).map_err(Failure::Partition)?;
        let epoch = role.leader_epoch.0;
        let led = self.led_until.load(Ordering::Acquire);

        // If an epoch was skipped, another broker may have led in it and changed the stored state.
        match epoch.saturating_sub(led) {
            ..=0 => {}
            1 => _ = self.led_until.fetch_max(epoch, Ordering::AcqRel),
            2.. => return Err(Failure::NOT_LEADER),
        }
        Ok(role.leader_epoch)
    }

    /// Whether it is proved that no other leader had confirmed an acknowledgement at `arrival`.
    pub(super) fn is_confirmed_since(&self, arrival: Instant) -> bool {
        self.replica.leader_and_isr().replicas.len() == 1
            || matches!(&self.inner.lock().phase, Phase::Serving(it) if it.confirmed_at >= Some(arrival))
    }

    /// Arranges a write that begins at or after `arrival`, unless there is no need. Returns its
    /// outcome if that is expected soon. Its end also wakes the first waiting fetch.
    pub(super) fn request_confirmation(&self, arrival: Instant) -> Option<WriteOutcome> {
        if self.is_confirmed_since(arrival) {
            return None;
        }

        // The state is locked directly, because `with_serving` wakes the first waiting fetch, which
        // may be the caller.
        let Phase::Serving(serving) = &mut self.inner.lock().phase else {
            return None;
        };
        let now = clock::now();
        self.job_ready.notify_one();
        if serving.retry_at.is_some_and(|at| at > now) {
            serving.needs_proof = true;
            return None;
        }

        // The running write is a proof only if it began after the request had arrived. A check is a
        // read, and never counts.
        let waiting = match serving.busy_since {
            Some(began) if began >= arrival && serving.check.is_none() => &mut serving.writing,
            Some(_) | None => &mut serving.queued,
        };

        // A fetch that does not wait for the outcome has closed its channel. Removing such an entry
        // from the end keeps repeated fetches from making the list grow.
        waiting.pop_if(|it| it.is_closed());
        let (confirmation, outcome) = oneshot::channel();
        waiting.push(confirmation);
        let is_stuck = serving
            .busy_since
            .is_some_and(|it| it + CONFIRMATION_WAIT_MAX <= now);
        (!is_stuck && serving.retry_at.is_none()).then_some(outcome)
    }

    /// Counts an operation in the metrics of the topic and of the broker.
    pub(super) fn count(&self, operation: Operation) {
        self.topic_counts.add(operation);
        self.services.counters.operations.add(operation);
    }

    pub(super) fn settings(&self) -> Arc<ShareSettings> {
        self.inner.lock().settings.clone()
    }

    pub(super) fn set_settings(&self, settings: &Arc<ShareSettings>) {
        self.inner.lock().settings = settings.clone();
        let _ = self.change(|state| state.set_settings(settings.clone()));
    }

    /// Sets whether the group has a session. Without one the share partition ends, as soon as its
    /// changes and dead letters are written.
    pub(super) fn set_used(&self, is_used: bool) {
        self.inner.lock().is_used = is_used;
        if !is_used {
            self.job_ready.notify_one();
        }
    }

    /// Schedules a comparison of the stored state with this one before the next write. That is
    /// needed because the coordinator does not report that a group was deleted or has got other
    /// offsets. Returns a channel that closes after the check, unless the state is being loaded
    /// anyway.
    pub fn request_check(&self) -> Option<watch::Receiver<()>> {
        let requested = self.with_serving(|it| it.next_check.get_or_insert_default().subscribe());
        requested.ok().flatten()
    }

    pub(super) fn has_ended(&self) -> bool {
        matches!(self.inner.lock().phase, Phase::Ended(_))
    }

    /// Ends the share partition. Waiting and later requests get `failure`.
    pub(super) fn end(&self, failure: &Failure) {
        self.end_locked(&mut self.inner.lock(), failure);
    }

    fn end_locked(&self, inner: &mut Inner, failure: &Failure) {
        match &mut inner.phase {
            Phase::Loading => {}
            Phase::Serving(serving) => {
                let waiting = serving.writing.drain(..).chain(serving.queued.drain(..));
                waiting.for_each(|it| drop(it.send(Err(failure.clone()))));
            }
            Phase::Ended(_) => return,
        }
        inner.phase = Phase::Ended(failure.clone());
        self.queue.wake_all();
        self.job_ready.notify_one();
    }

    /// Begins to serve a stored state whose start offset is decided.
    pub(super) fn serve(&self, stored: &StoredState) {
        let mut inner = self.inner.lock();
        if matches!(inner.phase, Phase::Loading) {
            inner.phase = Phase::Serving(Box::new(Serving {
                state: SharePartition::load(stored, inner.settings.clone()),
                queued: Vec::new(),
                writing: Vec::new(),
                busy_since: None,
                confirmed_at: None,
                needs_proof: false,
                next_check: None,
                check: None,
                was_checked: false,
                handed_over: None,
                backoff: RETRY_BACKOFF,
                retry_at: None,
                timer: None,
                expired: 0,
            }));
        }
        drop(inner);
        let _ = self.with_serving(|_| ());
        // A fetch without a minimum waits only for the load.
        self.queue.wake_all();
    }

    /// Ends the locks whose time is over, and returns when the next one ends.
    pub(super) fn expire_locks(&self) -> Option<Instant> {
        let timer = self.with_serving(|serving| {
            let now = clock::now();
            if serving.timer.is_some_and(|timer| timer <= now) {
                serving.expired += serving.state.expire_locks(now);
                serving.timer = serving.state.next_deadline();
            }
            serving.timer
        });
        timer.ok().flatten().flatten()
    }

    /// Returns the next job of the driver, and begins it if it is a write or a check. Ends the
    /// share partition if its group has no session and no change, lock or dead letter is pending.
    pub(super) fn next_job(&self) -> Job {
        let inner = &mut *self.inner.lock();
        let is_idle = match &mut inner.phase {
            Phase::Loading => true,
            Phase::Ended(_) => return Job::End,
            Phase::Serving(serving) => {
                if let Some(job) = self.job_of(serving) {
                    return job;
                }
                let state = &serving.state;
                state.next_deadline().is_none() && state.dead_ranges().next().is_none()
            }
        };
        if is_idle && !inner.is_used {
            self.end_locked(inner, &Failure::NOT_LEADER);
            return Job::End;
        }
        Job::Wait(None)
    }

    /// Chooses and begins the next write or check, or the wait for it. Returns `None` if all
    /// changes are stored and no check is due.
    fn job_of(&self, serving: &mut Serving) -> Option<Job> {
        if let Some(write) = serving.handed_over.take() {
            return Some(Job::Write(write));
        } else if serving.busy_since.is_some() {
            return Some(Job::Wait(None));
        }
        let retry_at = serving
            .retry_at
            .filter(|at| serving.queued.is_empty() && *at > clock::now());
        let has_changes = serving.has_changes();
        let is_write_first =
            std::mem::take(&mut serving.was_checked) && has_changes && retry_at.is_none();
        if serving.next_check.is_some() && !is_write_first {
            serving.busy_since = Some(clock::now());
            serving.check = serving.next_check.take();
            return Some(Job::Check);
        }
        has_changes.then(|| match retry_at {
            Some(at) => Job::Wait(Some(at)),
            None => Job::Write(self.begin_write(serving)),
        })
    }

    fn begin_write(&self, serving: &mut Serving) -> Write {
        let write = self.take_changes(serving);
        Write {
            start_offset: write.start_offset,
            outcome: self.services.persister.write(write),
        }
    }

    /// Marks a write as under way, and returns its request with all pending changes. The queued
    /// requests now wait for this write.
    fn take_changes(&self, serving: &mut Serving) -> WriteState {
        serving.busy_since = Some(clock::now());
        serving.needs_proof = false;
        std::mem::swap(&mut serving.writing, &mut serving.queued);
        serving
            .state
            .begin_write(self.key.clone(), self.leader_epoch)
    }

    /// Applies the outcome of the write that carried `start_offset`, and passes it to the waiting
    /// requests. After a failure, the write is rolled back and a retry is scheduled, unless the
    /// error ends the share partition.
    pub(super) fn finish_write(&self, start_offset: i64, outcome: Result<(), Refusal>) {
        if let Err(refusal) = &outcome
            && failure::is_final(refusal.code)
        {
            return self.end_after(refusal);
        }
        let _ = self.with_serving(|serving| {
            let began = serving.busy_since.take();
            match &outcome {
                Ok(()) => {
                    // The proof holds for the start of the write, since a new leader may have taken
                    // over right after the coordinator accepted it.
                    serving.confirmed_at = began;
                    serving.state.commit_write(start_offset);
                    serving.backoff = RETRY_BACKOFF;
                    serving.retry_at = None;
                }
                Err(refusal) => {
                    serving.state.roll_back_write();
                    if serving.backoff.failures() == 0 {
                        self.warn(
                            refusal,
                            "acknowledgements of a share group cannot be stored",
                        );
                    }
                    let delay = serving.backoff.next_delay(RETRY_DELAY_MAX);
                    serving.retry_at = Some(clock::now() + delay);
                }
            }
            let outcome = outcome.map_err(Failure::of_coordinator);
            for confirmation in serving.writing.drain(..) {
                drop(confirmation.send(outcome.clone()));
            }
        });
    }

    /// Returns whether the state must be loaded again. A check that fails is not repeated, since
    /// the state epoch still fences the next write.
    pub(super) fn finish_check(&self, stored: Result<StoredState, Refusal>) -> bool {
        let mut inner = self.inner.lock();
        let Phase::Serving(serving) = &mut inner.phase else {
            return false;
        };
        // The sender is dropped at the end of this function, so the fetches that it wakes see the
        // result of the check.
        let _check = serving.check.take();
        match stored {
            Ok(stored) if serving.state.is_outdated_by(&stored) => {
                inner.phase = Phase::Loading;
                self.queue.offer(None);
                return true;
            }
            Ok(_) => {
                serving.busy_since = None;
                serving.was_checked = true;
            }
            Err(refusal) => {
                // Waiting acknowledgements fail too. A second wait would outlast their requests.
                let start_offset = self.take_changes(serving).start_offset;
                drop(inner);
                self.finish_write(start_offset, Err(refusal));
            }
        }
        false
    }

    /// Ends the share partition after an error of the coordinator that no retry can overcome.
    fn end_after(&self, refusal: &Refusal) {
        if let Some(line) = self.services.log_limit.admit() {
            let group = &*self.key.group;
            let partition = &self.replica.name;
            let error = refusal.code.name();
            let omitted = line.omitted;
            info!(group, %partition, error, omitted, "a share partition is unloaded, because its stored state or its leader has changed");
        }
        self.end(&Failure::of_coordinator(refusal.clone()));
    }

    /// Logs an error of the share coordinator.
    pub(super) fn warn(&self, refusal: &Refusal, consequence: &'static str) {
        if let Some(line) = self.services.log_limit.admit() {
            let group = &*self.key.group;
            let partition = &self.replica.name;
            let error = refusal.code.name();
            let cause = refusal.message_or_default();
            warn!(group, %partition, error, cause, omitted = line.omitted, "{consequence}");
        }
    }

    pub(super) fn snapshot(&self) -> Option<PartitionSnapshot> {
        let inner = self.inner.lock();
        let Phase::Serving(serving) = &inner.phase else {
            return None;
        };
        let (records, ranges) = serving.state.size();
        Some(PartitionSnapshot {
            group: self.key.group.clone(),
            name: self.replica.name.clone(),
            records,
            ranges,
            expired: serving.expired,
        })
    }
}

impl Serving {
    /// Whether a write is needed, for a waiting request, a proof of leadership or a changed state.
    fn has_changes(&self) -> bool {
        !self.queued.is_empty() || self.needs_proof || self.state.has_changes()
    }
}
