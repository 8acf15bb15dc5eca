//! The task that runs a state machine: queue, handle, append, replay, reply.
//!
//! The records of each event are appended as one batch and then replayed, before the next event is
//! handled. If the log refuses them, the state machine is unchanged, and the caller gets the error.
//! Only the wait for the commit is shared by events that are queued together. Responses and effects
//! are held back until all earlier records are committed, so a read waits for the writes before it.
//!
//! An idle state machine is *parked*: the task puts it into a shared slot, where callers run it
//! *inline*, on their own threads. When the node loses the leadership of the journal, the task
//! ends: the state machine, its queue and its pending batches are dropped, and every caller gets an
//! error.

use std::any::Any;
use std::collections::VecDeque;
use std::future::{pending, ready};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Instant;

use parking_lot::Mutex;
use tokio::select;
use tokio::sync::{Notify, mpsc, oneshot};

use barnabas_base::FastMap;
use barnabas_base::logging::debug;
use barnabas_os::tasks::Tasks;
use barnabas_os::{clock, clock_jumps};

use super::handle::{Handle, InlineResult, InlineRunner, QueuedEvent, Reply, WeakHandle};
use super::journal::{CommitFuture, Journal, LeadershipLost, NotAppended};
use super::{AfterAppend, Machine, Now, Outcome, RequestId};
use barnabas_protocol::error::ErrorCode;

const LOGGER: &str = "barnabas::machine::driver";

/// Limits of the queue and the appends of one state machine.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The maximum number of queued events. Callers beyond it wait.
    pub(crate) queued_events: usize,
    /// The maximum number of waits for a commit at the same time.
    pub(crate) commits_in_flight: usize,
    /// The maximum number of events that share the wait for their commit.
    pub(crate) events_per_commit: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            queued_events: 1024,
            commits_in_flight: 64,
            events_per_commit: 1000,
        }
    }
}

/// Spawns the task of a state machine that has already replayed its journal. No response is sent
/// before all replayed records are committed. `perform` runs the effects and must not block; it also
/// gets the handle of the state machine, for their results.
pub fn spawn<M, J, F>(
    tasks: &Tasks,
    name: &'static str,
    limits: Limits,
    machine: M,
    mut journal: J,
    perform: F,
) -> Handle<M>
where
    M: Machine<Record = J::Record> + Send + 'static,
    M::Event: Send,
    M::Response: Send,
    M::Effect: Send,
    J: Journal + 'static,
    J::Record: Sync,
    F: FnMut(M::Effect, &WeakHandle<M>) + Send + 'static,
{
    let (sender, queue) = mpsc::channel(limits.queued_events);
    let slot = Arc::new(IdleSlot {
        driver: Mutex::default(),
        task_wakeup: Notify::new(),
    });
    let handle = Handle::new(sender, slot.clone());
    journal.note_state(machine.state_bytes());
    let replayed = journal.committed();
    let mut driver = Box::new(Driver {
        machine,
        handle: handle.downgrade(),
        journal,
        perform_effect: perform,
        limits,
        next_request_id: 0,
        waiters: FastMap::default(),
        unfinished: None,
        results: Results::default(),
        has_appended: false,
        pending_commits: VecDeque::new(),
        wakeup_at: None,
        failure: None,
    });
    driver.add_pending_commit(replayed);
    let stop = tasks.clone();
    let idle_slot = IdleSlotGuard(slot);
    tasks.spawn(name, async move {
        select! {
            biased;
            () = stop.stopped() => {}
            lost = run_task(driver, queue, idle_slot) => {
                if lost.is_err() {
                    debug!(name, "stopping a state machine: another node leads its log");
                }
            }
        }
    });
    handle
}

/// The replies and effects of one or more events.
struct Results<M: Machine> {
    replies: Vec<(RequestId, Reply<M>)>,
    effects: Vec<M::Effect>,
}

impl<M: Machine> Default for Results<M> {
    fn default() -> Self {
        Self {
            replies: Vec::new(),
            effects: Vec::new(),
        }
    }
}

/// The results that wait for the commit of appended records.
struct PendingCommit<M: Machine> {
    commit: CommitFuture,
    results: Results<M>,
}

/// An event whose append has to wait. The task finishes it before it handles another event.
struct UnfinishedEvent<M: Machine> {
    caller: RequestId,
    outcome: Outcome<M>,
}

/// A state machine with its journal, and the replies and effects that wait for commits.
struct Driver<M: Machine, J, F> {
    machine: M,
    handle: WeakHandle<M>,
    journal: J,
    perform_effect: F,
    limits: Limits,
    next_request_id: u64,
    /// The callers that still wait for a reply.
    waiters: FastMap<RequestId, oneshot::Sender<Reply<M>>>,
    unfinished: Option<UnfinishedEvent<M>>,
    /// The results of events whose wait for the commit has not started.
    results: Results<M>,
    /// Whether these events appended any records.
    has_appended: bool,
    pending_commits: VecDeque<PendingCommit<M>>,
    /// The time at which the task wakes up to check the timers of the parked state machine.
    wakeup_at: Option<Instant>,
    /// The failure of a run on the thread of a caller, to be handled by the task.
    failure: Option<Failure>,
}

/// Why an inline run on a caller's thread has to stop the state machine.
enum Failure {
    LeadershipLost,
    Panicked(Box<dyn Any + Send>),
}

enum WakeReason<M: Machine> {
    Committed,
    EventQueued(Option<QueuedEvent<M>>),
    DeadlineReached,
    /// A caller ran the state machine and left work for the task.
    InlineRunLeftWork,
}

/// Holds the driver while it is idle. While it is busy, the task owns it and the slot is empty.
struct IdleSlot<M: Machine, J, F> {
    driver: Mutex<Option<Box<Driver<M, J, F>>>>,
    task_wakeup: Notify,
}

/// The access of the task to the idle slot. Dropping the guard empties the slot permanently.
struct IdleSlotGuard<M: Machine, J, F>(Arc<IdleSlot<M, J, F>>);

impl<M: Machine, J, F> Drop for IdleSlotGuard<M, J, F> {
    fn drop(&mut self) {
        drop(self.0.driver.lock().take());
    }
}

impl<M: Machine, J, F> IdleSlotGuard<M, J, F> {
    fn park(&self, driver: Box<Driver<M, J, F>>) {
        *self.0.driver.lock() = Some(driver);
    }

    /// Takes the driver back from the slot. A failure of an inline run is raised here, on the task.
    fn unpark(&self) -> Result<Box<Driver<M, J, F>>, LeadershipLost> {
        let mut driver = self.0.driver.lock().take().ok_or(LeadershipLost)?;
        match driver.failure.take() {
            None => Ok(driver),
            Some(Failure::LeadershipLost) => Err(LeadershipLost),
            Some(Failure::Panicked(panic)) => resume_unwind(panic),
        }
    }
}

impl<M, J, F> InlineRunner<M> for IdleSlot<M, J, F>
where
    M: Machine<Record = J::Record> + Send,
    M::Event: Send,
    M::Response: Send,
    M::Effect: Send,
    J: Journal,
    F: FnMut(M::Effect, &WeakHandle<M>) + Send,
{
    fn run_inline(&self, event: M::Event) -> InlineResult<M> {
        let Some(mut slot) = self.driver.try_lock() else {
            return InlineResult::Busy(event);
        };
        let Some(driver) = slot.as_mut().filter(|driver| driver.is_idle()) else {
            return InlineResult::Busy(event);
        };
        // A panic of the state machine must stop the node, not the caller whose thread ran it.
        let request = catch_unwind(AssertUnwindSafe(|| driver.handle_inline(event)));
        let request = request.unwrap_or_else(|panic| driver.fail(Failure::Panicked(panic)));
        if !driver.can_stay_parked() {
            self.task_wakeup.notify_one();
        }
        request
    }
}

/// Runs until the node loses the leadership, or until all handles are dropped and all records are
/// committed.
async fn run_task<M, J, F>(
    mut driver: Box<Driver<M, J, F>>,
    mut queue: mpsc::Receiver<QueuedEvent<M>>,
    idle_slot: IdleSlotGuard<M, J, F>,
) -> Result<(), LeadershipLost>
where
    M: Machine<Record = J::Record>,
    J: Journal,
    F: FnMut(M::Effect, &WeakHandle<M>),
{
    loop {
        let woken;
        (driver, woken) = if driver.is_idle() {
            park_until_woken(driver, &mut queue, &idle_slot).await?
        } else {
            let woken = driver.wait_for_work(&mut queue).await?;
            (driver, woken)
        };
        match woken {
            WakeReason::Committed => driver.complete_first_commit(),
            WakeReason::EventQueued(None) => return driver.wait_for_pending_commits().await,
            WakeReason::EventQueued(first) => {
                driver.handle_queued_events(first, &mut queue).await?
            }
            WakeReason::InlineRunLeftWork => driver.handle_queued_events(None, &mut queue).await?,
            WakeReason::DeadlineReached => driver.expire_timers().await?,
        }
    }
}

/// Parks the driver so that callers can run it, and waits until there is work for the task.
async fn park_until_woken<M, J, F>(
    mut driver: Box<Driver<M, J, F>>,
    queue: &mut mpsc::Receiver<QueuedEvent<M>>,
    idle_slot: &IdleSlotGuard<M, J, F>,
) -> Result<(Box<Driver<M, J, F>>, WakeReason<M>), LeadershipLost>
where
    M: Machine,
{
    let deadline = driver.machine.next_deadline();
    driver.wakeup_at = deadline;
    idle_slot.park(driver);
    let woken = select! {
        biased;
        () = idle_slot.0.task_wakeup.notified() => WakeReason::InlineRunLeftWork,
        () = wait_until(deadline) => WakeReason::DeadlineReached,
        request = queue.recv() => WakeReason::EventQueued(request),
    };
    Ok((idle_slot.unpark()?, woken))
}

impl<M: Machine, J, F> Driver<M, J, F> {
    fn is_idle(&self) -> bool {
        self.pending_commits.is_empty() && self.unfinished.is_none() && self.failure.is_none()
    }

    /// Whether the driver can stay parked after a caller ran it, without waking the task.
    fn can_stay_parked(&self) -> bool {
        let deadline = self.machine.next_deadline();
        self.is_idle() && deadline.is_none_or(|at| self.wakeup_at.is_some_and(|armed| armed <= at))
    }

    fn allocate_request_id(&mut self) -> RequestId {
        let request_id = RequestId(self.next_request_id);
        self.next_request_id += 1;
        request_id
    }

    /// Records a failure for the task, which then drops the driver. That closes the returned
    /// channel, so the caller gets an error.
    fn fail(&mut self, trouble: Failure) -> InlineResult<M> {
        self.failure = Some(trouble);
        let request_id = self.allocate_request_id();
        self.add_waiter(request_id)
    }

    /// Holds the results collected so far back until `commit` completes, unless it is complete now.
    fn add_pending_commit(&mut self, mut commit: CommitFuture) {
        let mut context = Context::from_waker(Waker::noop());
        let commit = match commit.as_mut().poll(&mut context) {
            Poll::Ready(Ok(())) => return,
            Poll::Ready(Err(LeadershipLost)) => Box::pin(ready(Err(LeadershipLost))),
            Poll::Pending => commit,
        };
        let results = std::mem::take(&mut self.results);
        self.pending_commits
            .push_back(PendingCommit { commit, results });
    }

    /// Registers a channel for the reply to a request, and returns its receiving end.
    fn add_waiter(&mut self, request_id: RequestId) -> InlineResult<M> {
        let (answer, answered) = oneshot::channel();
        self.waiters.insert(request_id, answer);
        InlineResult::Pending(answered)
    }
}

impl<M, J, F> Driver<M, J, F>
where
    M: Machine<Record = J::Record>,
    J: Journal,
    F: FnMut(M::Effect, &WeakHandle<M>),
{
    /// Handles an event on the thread of its caller without blocking. An append that must wait is
    /// left to the task.
    fn handle_inline(&mut self, event: M::Event) -> InlineResult<M> {
        let caller = self.allocate_request_id();
        let mut next = Some(self.machine.handle(self.now(), caller, event));
        while let Some(mut outcome) = next {
            let Some(appended) = self.try_append(&mut outcome) else {
                self.unfinished = Some(UnfinishedEvent { caller, outcome });
                return self.add_waiter(caller);
            };
            next = match self.settle(Some(caller), outcome, appended) {
                Ok(next) => next,
                Err(LeadershipLost) => return self.fail(Failure::LeadershipLost),
            };
        }
        if std::mem::take(&mut self.has_appended) {
            let commit = self.journal.committed();
            self.add_pending_commit(commit);
            if !self.pending_commits.is_empty() {
                return self.add_waiter(caller);
            }
        }
        let mut results = std::mem::take(&mut self.results);
        let own = results.replies.iter().position(|(to, _)| *to == caller);
        let reply = own.map(|index| results.replies.remove(index).1);
        self.complete(results);
        match reply {
            Some(reply) => InlineResult::Replied(reply),
            None => self.add_waiter(caller),
        }
    }

    /// Waits for the oldest commit, a timer or an event. Timers and events are held back while
    /// `commits_in_flight` commits are pending.
    async fn wait_for_work(
        &mut self,
        queue: &mut mpsc::Receiver<QueuedEvent<M>>,
    ) -> Result<WakeReason<M>, LeadershipLost> {
        let room = self.pending_commits.len() < self.limits.commits_in_flight;
        let deadline = self.machine.next_deadline().filter(|_| room);
        select! {
            biased;
            committed = wait_for_first_commit(&mut self.pending_commits) => {
                committed.map(|()| WakeReason::Committed)
            }
            () = wait_until(deadline) => Ok(WakeReason::DeadlineReached),
            request = queue.recv(), if room => Ok(WakeReason::EventQueued(request)),
        }
    }

    /// Handles an event and those queued behind it, one after the other. They share the wait for
    /// their commit.
    async fn handle_queued_events(
        &mut self,
        first: Option<QueuedEvent<M>>,
        queue: &mut mpsc::Receiver<QueuedEvent<M>>,
    ) -> Result<(), LeadershipLost> {
        self.finish_event().await?;
        let mut next = first.or_else(|| queue.try_recv().ok());
        let mut handled = 0;
        while let Some(request) = next {
            let caller = self.allocate_request_id();
            self.waiters.insert(caller, request.reply_sender);
            let outcome = self.machine.handle(self.now(), caller, request.event);
            self.append_and_settle(Some(caller), outcome).await?;
            handled += 1;
            next = if handled < self.limits.events_per_commit {
                queue.try_recv().ok()
            } else {
                None
            };
        }
        self.start_commit();
        Ok(())
    }

    async fn expire_timers(&mut self) -> Result<(), LeadershipLost> {
        self.finish_event().await?;
        for _ in 0..self.limits.events_per_commit {
            let now = self.now();
            // A caller that ran the state machine meanwhile may have moved the deadline.
            if self
                .machine
                .next_deadline()
                .is_none_or(|at| at > now.instant)
            {
                break;
            }
            let outcome = self.machine.expire_timer(now);
            self.append_and_settle(None, outcome).await?;
        }
        self.start_commit();
        Ok(())
    }

    /// Finishes the event that a caller left because its append had to wait.
    async fn finish_event(&mut self) -> Result<(), LeadershipLost> {
        match self.unfinished.take() {
            Some(event) => {
                self.append_and_settle(Some(event.caller), event.outcome)
                    .await
            }
            None => Ok(()),
        }
    }

    /// Appends the records of an outcome and collects its results, and then does the same for the
    /// outcomes of its `after_append` steps. `caller` is `None` for a timer.
    async fn append_and_settle(
        &mut self,
        caller: Option<RequestId>,
        outcome: Outcome<M>,
    ) -> Result<(), LeadershipLost> {
        let mut next = Some(outcome);
        while let Some(mut outcome) = next {
            let appended = self.append(&mut outcome).await;
            next = self.settle(caller, outcome, appended)?;
        }
        Ok(())
    }

    /// Appends and replays the records of an outcome. Returns `None` if that has to wait; the
    /// outcome then keeps the records that are not appended.
    fn try_append(&mut self, outcome: &mut Outcome<M>) -> Option<Result<(), NotAppended>> {
        while !outcome.records.is_empty() {
            match self
                .journal
                .try_append(&outcome.records, outcome.is_divisible)?
            {
                Ok(count) => self.replay(outcome, count),
                Err(error) => return Some(Err(error)),
            }
        }
        Some(Ok(()))
    }

    async fn append(&mut self, outcome: &mut Outcome<M>) -> Result<(), NotAppended> {
        while !outcome.records.is_empty() {
            let records = &outcome.records;
            let count = self.journal.append(records, outcome.is_divisible).await?;
            self.replay(outcome, count);
        }
        Ok(())
    }

    /// Replays the first records of an outcome, which were just appended.
    fn replay(&mut self, outcome: &mut Outcome<M>, count: usize) {
        self.has_appended = true;
        for record in outcome.records.drain(..count) {
            self.machine.replay(&record);
        }
        self.journal.note_state(self.machine.state_bytes());
    }

    /// Collects the results of an event after its append. Returns the outcome of the changes that
    /// depended on the append, if it is not empty.
    fn settle(
        &mut self,
        caller: Option<RequestId>,
        outcome: Outcome<M>,
        appended: Result<(), NotAppended>,
    ) -> Result<Option<Outcome<M>>, LeadershipLost> {
        let appended = match appended {
            Ok(()) => Ok(()),
            Err(NotAppended::Refused(code)) => Err(code),
            Err(NotAppended::LeadershipLost) => return Err(LeadershipLost),
        };
        for (to, response) in outcome.immediate_responses {
            self.reply_at_once(to, Ok(response));
        }
        for (to, response) in outcome.responses {
            // The caller of a refused append gets the error.
            if appended.is_ok() || Some(to) != caller {
                self.results.replies.push((to, Ok(response)));
            }
        }
        match appended {
            Ok(()) => self.results.effects.extend(outcome.effects),
            Err(code) => {
                if let Some(caller) = caller {
                    self.reply_at_once(caller, Err(code));
                }
            }
        }
        Ok(self.run_after_append(outcome.after_append, appended))
    }

    /// Runs the steps that waited for the result of an append, and merges their outcomes.
    fn run_after_append(
        &mut self,
        steps: Vec<AfterAppend<M>>,
        appended: Result<(), ErrorCode>,
    ) -> Option<Outcome<M>> {
        let mut all: Option<Outcome<M>> = None;
        for step in steps {
            let now = self.now();
            let outcome = step(&mut self.machine, now, appended);
            match &mut all {
                None => all = Some(outcome),
                Some(all) => all.merge(outcome),
            }
        }
        all
    }

    /// Sends a reply that depends on no record. A caller on whose thread the state machine runs has
    /// no channel yet, and gets its reply with the results.
    fn reply_at_once(&mut self, to: RequestId, reply: Reply<M>) {
        match self.waiters.remove(&to) {
            // Sending a reply fails if the caller no longer waits for it.
            Some(waiter) => drop(waiter.send(reply)),
            None => self.results.replies.push((to, reply)),
        }
    }

    /// Starts the wait for the commit of the events handled so far.
    fn start_commit(&mut self) {
        if std::mem::take(&mut self.has_appended) {
            let commit = self.journal.committed();
            self.add_pending_commit(commit);
        }
        let results = std::mem::take(&mut self.results);
        match self.pending_commits.back_mut() {
            Some(last) => {
                last.results.replies.extend(results.replies);
                last.results.effects.extend(results.effects);
            }
            None => self.complete(results),
        }
    }

    async fn wait_for_pending_commits(mut self: Box<Self>) -> Result<(), LeadershipLost> {
        while !self.pending_commits.is_empty() {
            wait_for_first_commit(&mut self.pending_commits).await?;
            self.complete_first_commit();
        }
        Ok(())
    }

    fn complete_first_commit(&mut self) {
        if let Some(committed) = self.pending_commits.pop_front() {
            self.complete(committed.results);
        }
    }

    /// Sends the replies and runs the effects of events whose records are committed.
    fn complete(&mut self, results: Results<M>) {
        for (request_id, reply) in results.replies {
            if let Some(waiter) = self.waiters.remove(&request_id) {
                // Sending a reply fails if the caller no longer waits for it.
                let _ = waiter.send(reply);
            }
        }
        for effect in results.effects {
            (self.perform_effect)(effect, &self.handle);
        }
    }

    fn now(&self) -> Now {
        now(self.journal.end_offset())
    }
}

/// The current time, for a state machine whose log ends at `end_offset`.
pub fn now(end_offset: i64) -> Now {
    Now {
        instant: clock::now(),
        wall_ms: clock::wall_ms(),
        end_offset,
        jumps_since_ms: clock_jumps::since_ms,
    }
}

async fn wait_for_first_commit<M: Machine>(
    commits: &mut VecDeque<PendingCommit<M>>,
) -> Result<(), LeadershipLost> {
    match commits.front_mut() {
        Some(first) => (&mut first.commit).await,
        None => pending().await,
    }
}

async fn wait_until(deadline: Option<Instant>) {
    match deadline {
        Some(at) => clock::sleep_until(at).await,
        None => pending().await,
    }
}

#[cfg(test)]
#[path = "driver_test.rs"]
mod tests;
