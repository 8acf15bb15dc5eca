use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use parking_lot::Mutex;

use super::super::handle::SendError;
use super::*;

/// A state machine that adds up numbers. Its records are the numbers.
#[derive(Default)]
struct Adder {
    total: u64,
    deadline: Option<Instant>,
}

enum Event {
    Add(u64),
    /// Adds numbers whose records may be split into several batches.
    AddAll(Vec<u64>),
    /// Adds numbers whose records belong together.
    AddTogether(Vec<u64>),
    Total,
    /// Reads the total without waiting for commits.
    CurrentTotal,
    AddLater(u64),
    Panic,
}

impl Machine for Adder {
    type Event = Event;
    type Record = u64;
    type Response = u64;
    type Effect = u64;

    fn handle(&mut self, now: Now, request_id: RequestId, event: Event) -> Outcome<Self> {
        let mut outcome = Outcome::default();
        match event {
            Event::Add(number) => {
                outcome.records.push(number);
                outcome.responses.push((request_id, self.total + number));
                outcome.effects.push(number);
            }
            Event::AddAll(numbers) => {
                outcome.is_divisible = true;
                outcome.responses.push((request_id, 0));
                outcome.records = numbers;
            }
            Event::AddTogether(numbers) => {
                outcome.responses.push((request_id, 0));
                outcome.records = numbers;
            }
            Event::CurrentTotal => outcome.immediate_responses.push((request_id, self.total)),
            Event::Panic => panic!("the state machine panics"),
            Event::Total => outcome.responses.push((request_id, self.total)),
            Event::AddLater(seconds) => {
                self.deadline = Some(now.instant + Duration::from_secs(seconds));
                outcome.responses.push((request_id, 0));
            }
        }
        outcome
    }

    fn replay(&mut self, record: &u64) {
        self.total += record;
    }

    fn next_deadline(&self) -> Option<Instant> {
        self.deadline
    }

    fn expire_timer(&mut self, _now: Now) -> Outcome<Self> {
        self.deadline = None;
        Outcome {
            records: vec![100],
            ..Outcome::default()
        }
    }
}

#[derive(Clone, Default)]
struct TestJournal(Arc<Mutex<TestJournalState>>);

#[derive(Default)]
struct TestJournalState {
    appends: Vec<Vec<u64>>,
    commits: VecDeque<oneshot::Sender<Result<(), LeadershipLost>>>,
    holds_commits: bool,
    /// The error of all appends.
    error: Option<NotAppended>,
    /// Makes `try_append` succeed without waiting.
    appends_immediately: bool,
}

/// The number of records that fit into one batch of the test journal.
const BATCH_RECORDS: usize = 3;

impl Journal for TestJournal {
    type Record = u64;

    fn end_offset(&self) -> i64 {
        let written: usize = self.0.lock().appends.iter().map(Vec::len).sum();
        i64::try_from(written).unwrap()
    }

    fn try_append(
        &mut self,
        records: &[u64],
        is_divisible: bool,
    ) -> Option<Result<usize, NotAppended>> {
        let is_quick = self.0.lock().appends_immediately;
        is_quick.then(|| self.push(records, is_divisible))
    }

    async fn append(&mut self, records: &[u64], is_divisible: bool) -> Result<usize, NotAppended> {
        self.push(records, is_divisible)
    }

    fn committed(&mut self) -> CommitFuture {
        let mut state = self.0.lock();
        if !state.holds_commits {
            return Box::pin(async { Ok(()) });
        }
        let (commit, committed) = oneshot::channel();
        state.commits.push_back(commit);
        Box::pin(async move { committed.await.unwrap_or(Err(LeadershipLost)) })
    }
}

impl TestJournal {
    fn push(&self, records: &[u64], is_divisible: bool) -> Result<usize, NotAppended> {
        let mut state = self.0.lock();
        if let Some(error) = state.error {
            return Err(error);
        }
        if !is_divisible && records.len() > BATCH_RECORDS {
            return Err(NotAppended::Refused(ErrorCode::UnknownServerError));
        }
        let count = records.len().min(BATCH_RECORDS);
        state.appends.push(records[..count].to_vec());
        Ok(count)
    }

    fn refuses(&self, error: impl Into<Option<ErrorCode>>) {
        self.0.lock().error = error.into().map(NotAppended::Refused);
    }
}

/// A running state machine.
struct Started {
    handle: Handle<Adder>,
    journal: TestJournal,
    /// The effects that it has performed.
    done: Arc<Mutex<Vec<u64>>>,
    tasks: Tasks,
}

fn start_machine(journal: &TestJournal) -> Started {
    let tasks = Tasks::new();
    let done = Arc::new(Mutex::new(Vec::new()));
    let effects = Arc::clone(&done);
    let handle = spawn(
        &tasks,
        "adder",
        Limits::default(),
        Adder::default(),
        journal.clone(),
        move |effect, _| effects.lock().push(effect),
    );
    Started {
        handle,
        journal: journal.clone(),
        done,
        tasks,
    }
}

#[tokio::test(start_paused = true)]
async fn queued_events_share_one_commit_and_get_a_response_each() {
    let journal = TestJournal::default();
    journal.0.lock().holds_commits = true;
    let Started {
        handle,
        done,
        tasks: _tasks,
        ..
    } = start_machine(&journal);
    let commit = async {
        clock::sleep(Duration::from_secs(1)).await;
        let commits = std::mem::take(&mut journal.0.lock().commits);
        // The first commit is that of the replayed records.
        assert_eq!(commits.len(), 2);
        for commit in commits {
            commit.send(Ok(())).unwrap();
        }
    };
    let (first, second, total, ()) = tokio::join!(
        handle.send(Event::Add(1)),
        handle.send(Event::Add(2)),
        handle.send(Event::Total),
        commit,
    );
    assert_eq!((first, second, total), (Ok(1), Ok(3), Ok(3)));
    assert_eq!(journal.0.lock().appends, [vec![1], vec![2]]);
    assert_eq!(*done.lock(), [1, 2]);
}

#[tokio::test(start_paused = true)]
async fn a_read_waits_for_earlier_writes_to_commit() {
    let journal = TestJournal::default();
    let Started {
        handle,
        done,
        tasks: _tasks,
        ..
    } = start_machine(&journal);
    journal.0.lock().holds_commits = true;
    let mut add = Box::pin(handle.send(Event::Add(1)));
    let mut total = Box::pin(handle.send(Event::Total));
    let second = Duration::from_secs(1);
    assert!(clock::timeout(second, &mut add).await.is_err());
    assert!(clock::timeout(second, &mut total).await.is_err());
    assert!(done.lock().is_empty());
    let commit = journal.0.lock().commits.pop_front().unwrap();
    commit.send(Ok(())).unwrap();
    assert_eq!((add.await, total.await), (Ok(1), Ok(1)));
}

#[tokio::test(start_paused = true)]
async fn an_expired_timer_appends_records() {
    let journal = TestJournal::default();
    let Started {
        handle,
        tasks: _tasks,
        ..
    } = start_machine(&journal);
    handle.send(Event::AddLater(5)).await.unwrap();
    clock::sleep(Duration::from_secs(6)).await;
    assert_eq!(handle.send(Event::Total).await, Ok(100));
}

#[tokio::test(start_paused = true)]
async fn losing_the_leadership_stops_the_machine_and_fails_all_callers() {
    let journal = TestJournal::default();
    let Started {
        handle,
        done,
        tasks: _tasks,
        ..
    } = start_machine(&journal);
    journal.0.lock().holds_commits = true;
    let request = handle.clone();
    let lose = async {
        clock::sleep(Duration::from_secs(1)).await;
        journal.0.lock().error = Some(NotAppended::LeadershipLost);
        journal.0.lock().commits.clear();
    };
    let (add, ()) = tokio::join!(request.send(Event::Add(1)), lose);
    assert_eq!(add, Err(SendError::Stopped));
    assert_eq!(handle.send(Event::Total).await, Err(SendError::Stopped));
    assert!(handle.is_stopped());
    assert!(done.lock().is_empty());
}

#[tokio::test(start_paused = true)]
async fn stopping_all_tasks_stops_a_busy_machine() {
    let Started { handle, tasks, .. } = start_machine(&TestJournal::default());
    tasks.stop_and_wait().await;
    assert_eq!(handle.send(Event::Total).await, Err(SendError::Stopped));
}

/// Starts an idle state machine whose journal never waits.
async fn start_idle_machine() -> Started {
    let journal = TestJournal::default();
    journal.0.lock().appends_immediately = true;
    let started = start_machine(&journal);
    assert_eq!(started.handle.send(Event::Add(1)).await, Ok(1));
    // The task parks the driver after the first response.
    tokio::task::yield_now().await;
    started
}

#[tokio::test(start_paused = true)]
async fn an_idle_machine_runs_on_the_thread_of_its_caller() {
    let Started {
        handle,
        journal,
        tasks: _tasks,
        ..
    } = start_idle_machine().await;
    for total in 2..5 {
        assert_eq!(handle.send(Event::Add(1)).now_or_never(), Some(Ok(total)));
    }
    assert_eq!(handle.send(Event::Total).now_or_never(), Some(Ok(4)));
    assert_eq!(journal.0.lock().appends.len(), 4);
}

#[tokio::test(start_paused = true)]
async fn an_append_that_must_wait_is_left_to_the_task() {
    let Started {
        handle,
        journal,
        tasks: _tasks,
        ..
    } = start_idle_machine().await;
    journal.0.lock().appends_immediately = false;
    let responses = tokio::join!(
        handle.send(Event::Add(1)),
        handle.send(Event::Add(2)),
        handle.send(Event::Total),
    );
    assert_eq!(responses, (Ok(2), Ok(4), Ok(4)));
    assert_eq!(journal.0.lock().appends, [vec![1], vec![1], vec![2]]);
}

#[tokio::test(start_paused = true)]
async fn responses_wait_for_their_commits_in_order() {
    let Started {
        handle,
        journal,
        tasks: _tasks,
        ..
    } = start_idle_machine().await;
    journal.0.lock().holds_commits = true;
    let commit = async {
        clock::sleep(Duration::from_secs(1)).await;
        assert_eq!(handle.send(Event::Total).now_or_never(), None);
        for commit in std::mem::take(&mut journal.0.lock().commits) {
            commit.send(Ok(())).unwrap();
        }
    };
    let (add, total, ()) = tokio::join!(
        handle.send(Event::Add(1)),
        handle.send(Event::Total),
        commit
    );
    assert_eq!((add, total), (Ok(2), Ok(2)));
}

#[tokio::test(start_paused = true)]
async fn a_timer_set_on_the_thread_of_a_caller_expires_in_time() {
    let Started {
        handle,
        tasks: _tasks,
        ..
    } = start_idle_machine().await;
    assert_eq!(handle.send(Event::AddLater(9)).now_or_never(), Some(Ok(0)));
    tokio::task::yield_now().await;
    assert_eq!(handle.send(Event::AddLater(5)).now_or_never(), Some(Ok(0)));
    clock::sleep(Duration::from_secs(6)).await;
    assert_eq!(handle.send(Event::Total).await, Ok(101));
    // A postponed deadline expires at its new time and not before.
    handle.send(Event::AddLater(5)).await.unwrap();
    tokio::task::yield_now().await;
    handle.send(Event::AddLater(9)).await.unwrap();
    clock::sleep(Duration::from_secs(6)).await;
    assert_eq!(handle.send(Event::Total).await, Ok(101));
    clock::sleep(Duration::from_secs(4)).await;
    assert_eq!(handle.send(Event::Total).await, Ok(201));
}

#[tokio::test(start_paused = true)]
async fn losing_the_leadership_on_the_thread_of_a_caller_stops_the_machine() {
    let Started {
        handle,
        journal,
        tasks: _tasks,
        ..
    } = start_idle_machine().await;
    journal.0.lock().error = Some(NotAppended::LeadershipLost);
    assert_eq!(handle.send(Event::Add(1)).await, Err(SendError::Stopped));
    assert_eq!(handle.send(Event::Total).await, Err(SendError::Stopped));
    assert!(handle.is_stopped());
}

#[tokio::test(start_paused = true)]
async fn a_panicking_machine_stops_the_node_but_not_its_caller() {
    let Started { handle, tasks, .. } = start_idle_machine().await;
    assert_eq!(handle.send(Event::Panic).await, Err(SendError::Stopped));
    tasks.stopped().await;
    assert_eq!(handle.send(Event::Total).await, Err(SendError::Stopped));
}

#[tokio::test(start_paused = true)]
async fn stopping_all_tasks_stops_an_idle_machine() {
    let Started { handle, tasks, .. } = start_idle_machine().await;
    tasks.stop_and_wait().await;
    assert_eq!(handle.send(Event::Total).await, Err(SendError::Stopped));
}

#[tokio::test(start_paused = true)]
async fn a_refused_append_costs_its_caller_an_error_and_changes_nothing() {
    let refused = Err(SendError::Refused(ErrorCode::NotCoordinator));
    // The first machine is run by its task, the second one by its callers.
    for is_quick in [false, true] {
        let Started {
            handle,
            journal,
            tasks: _tasks,
            ..
        } = start_idle_machine().await;
        journal.0.lock().appends_immediately = is_quick;
        journal.refuses(ErrorCode::NotCoordinator);
        let replies = tokio::join!(
            handle.send(Event::Add(5)),
            handle.send(Event::Total),
            handle.send(Event::AddTogether(vec![1, 2])),
        );
        assert_eq!(replies, (refused, Ok(1), refused), "{is_quick}");
        journal.refuses(None);
        assert_eq!(handle.send(Event::Add(3)).await, Ok(4));
        assert_eq!(journal.0.lock().appends, [vec![1], vec![3]]);
    }
}

#[tokio::test(start_paused = true)]
async fn only_divisible_records_are_split_into_batches() {
    for is_quick in [false, true] {
        let Started {
            handle,
            journal,
            tasks: _tasks,
            ..
        } = start_idle_machine().await;
        journal.0.lock().appends_immediately = is_quick;
        let together = handle.send(Event::AddTogether(vec![1; 4])).await;
        let error = ErrorCode::UnknownServerError;
        assert_eq!(together, Err(SendError::Refused(error)));
        assert_eq!(handle.send(Event::AddAll(vec![1; 4])).await, Ok(0));
        assert_eq!(handle.send(Event::Total).await, Ok(5));
        let appends = journal.0.lock().appends.clone();
        assert_eq!(appends, [vec![1], vec![1; 3], vec![1]], "{is_quick}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_immediate_response_waits_for_no_commit() {
    let Started {
        handle,
        journal,
        tasks: _tasks,
        ..
    } = start_idle_machine().await;
    journal.0.lock().holds_commits = true;
    let mut add = Box::pin(handle.send(Event::Add(1)));
    let second = Duration::from_secs(1);
    assert!(clock::timeout(second, &mut add).await.is_err());
    assert_eq!(handle.send(Event::CurrentTotal).await, Ok(2));
    journal.refuses(ErrorCode::NotCoordinator);
    let refused = handle.send(Event::Add(1)).await;
    assert_eq!(refused, Err(SendError::Refused(ErrorCode::NotCoordinator)));
    let commit = journal.0.lock().commits.pop_front().unwrap();
    commit.send(Ok(())).unwrap();
    assert_eq!(add.await, Ok(2));
}

#[tokio::test(start_paused = true)]
async fn nothing_is_answered_before_the_replayed_records_are_committed() {
    let journal = TestJournal::default();
    journal.0.lock().holds_commits = true;
    let Started {
        handle,
        tasks: _tasks,
        ..
    } = start_machine(&journal);
    let mut total = Box::pin(handle.send(Event::Total));
    let second = Duration::from_secs(1);
    assert!(clock::timeout(second, &mut total).await.is_err());
    let commit = journal.0.lock().commits.pop_front().unwrap();
    commit.send(Ok(())).unwrap();
    assert_eq!(total.await, Ok(0));
}
