//! Executes a plan: reassigns a few partitions at a time, throttled, and then elects their leaders.
//!
//! A move is the reassignment of one partition. It "copies" if it adds a replica on another broker,
//! which is called a receiver. An obstacle is a message that says why a move makes no progress.
//!
//! The cluster holds all state. The process may stop at any moment: running reassignments then
//! finish by themselves, and the next run takes over those that remain and their throttles.
//!
//! - `task`: the change of one partition.
//! - `throttles`: Kafka's four replication throttle options.
//! - `calls`: the calls of the admin client.
//! - `progress`: the bar and the lines.

mod calls;
mod progress;
mod task;
mod throttles;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::{Duration, Instant};

use self::calls::{Calls, Failure};
use self::progress::{Progress, Status};
use self::task::{Key, Seen, Step, Task};
use self::throttles::Throttles;
use crate::access::Access;
use barnabas_admin::planner::model::{Change, Layout};
use barnabas_base::Backoff;
use barnabas_base::units::{counted, time};
use barnabas_os::clock;

/// What an operator can do after an early end.
pub(super) const HOW_TO_GO_ON: &str = "Moves that have started go on, throttled. The same command \
    continues; `barnabas balance --cancel --execute` takes them back and removes the throttles.";

/// The limit on concurrent tasks that copy no data. `--batch` limits those that do.
const WITHOUT_COPIES_MAX: usize = 200;

/// The pause between two polls of the cluster, which grows until a task finishes.
const PAUSE: Backoff = Backoff::doubling(Duration::from_millis(25));
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// The time without progress after which a copy is reported. Brokers measure a throttle over 11
/// seconds, and may pause a copy for as long.
const STALL: Duration = Duration::from_secs(30);

/// The most obstacles that the error message lists when a run times out.
const OBSTACLES_MAX: usize = 5;

#[derive(Clone, Copy)]
pub(super) struct Settings {
    /// The replication rate limit of each broker, in bytes per second.
    pub(super) throttle: f64,
    /// The most partitions that are copied at the same time.
    pub(super) batch: usize,
    /// The time without progress after which a run gives up.
    pub(super) timeout: Duration,
}

pub(super) struct Executor {
    calls: Calls,
    throttles: Throttles,
    progress: Progress,
    settings: Settings,
}

/// The state of the execution of one plan.
struct Run {
    waiting: VecDeque<Task>,
    active: Vec<Task>,
    /// The partitions whose throttles are to be lifted.
    finished: BTreeSet<Key>,
    /// The totals of the plan, and the progress of the finished tasks only.
    status: Status,
    /// The names of the partitions that another client has reassigned or cancelled.
    overruled: Vec<String>,
    /// When a task last finished or a copy last made progress. The timeout counts from here.
    advanced_at: Instant,
    pause: Backoff,
    /// Why the active tasks have not advanced.
    obstacles: Vec<String>,
}

impl Executor {
    pub(super) async fn connect(access: &Access<'_>, settings: Settings) -> Result<Self, String> {
        let mut options = access.options()?;
        // The executor repeats requests itself, and reports failures meanwhile.
        options.api_timeout = options.request_timeout;
        let mut calls = Calls::connect(options)
            .await
            .map_err(|why| why.to_string())?;
        let throttles = persist(settings.timeout, async || {
            Throttles::take_over(&mut calls).await
        })
        .await?;
        let progress = Progress::new();
        Ok(Self {
            calls,
            throttles,
            progress,
            settings,
        })
    }

    /// Carries a plan out and removes the throttles, also those that an earlier run has left.
    pub(super) async fn run(&mut self, layout: &Layout, plan: &[Change]) -> Result<(), String> {
        let mut run = Run::new(plan.iter().map(|it| Task::new(layout, it)).collect());
        let ended = self.work_off(&mut run).await;
        self.progress.end();
        if let Err(why) = ended {
            // Try once to remove the throttles. A failure of that must not hide the first error.
            let _ = self.release(Duration::ZERO).await;
            return Err(format!("{why}\n{HOW_TO_GO_ON}"));
        }
        self.release(self.settings.timeout).await?;
        match run.overruled.first() {
            None => Ok(()),
            Some(name) => Err(format!(
                "another client has changed {} of the plan, such as {name}; the rest is done",
                counted(run.overruled.len(), "partition")
            )),
        }
    }

    /// Cancels the moves that an earlier run has started, and removes its throttles.
    pub(super) async fn cancel(mut self) -> Result<String, String> {
        let cancelled = persist(self.settings.timeout, async || {
            let running = self.calls.reassignments().await?;
            let own = running.keys().filter(|key| self.throttles.covers(key));
            let own: Vec<_> = own.map(|key| (key, None)).collect();
            self.calls.reassign(&own).await?;
            let visible = self.calls.topic_names().await?;
            let hidden = running.keys().filter(|key| !visible.contains(&key.0));
            Ok((own.len(), hidden.count()))
        });
        let (cancelled, hidden) = cancelled.await?;
        if hidden > 0 {
            // The rates of the brokers stay too, since these moves may need them.
            return Err(format!(
                "cancelled {}, but the throttles stay: {} may belong to an earlier run, and the \
                 permission Describe on their topics is missing",
                counted(cancelled, "move"),
                counted(hidden, "other move")
            ));
        }
        self.release(self.settings.timeout).await?;
        Ok(format!("Cancelled {}.\n", counted(cancelled, "move")))
    }

    /// Removes the throttles that no running move needs, and retries for up to `limit`.
    async fn release(&mut self, limit: Duration) -> Result<(), String> {
        let notes = persist(limit, async || {
            self.throttles.release(&mut self.calls).await
        })
        .await;
        let notes = notes.map_err(|why| format!("the throttles are not removed: {why}"))?;
        notes.iter().for_each(|note| self.progress.note(note));
        Ok(())
    }

    /// Polls the cluster and advances the tasks until all have finished. Fails on a final error, or
    /// if nothing makes progress within the timeout.
    async fn work_off(&mut self, run: &mut Run) -> Result<(), String> {
        while run.status.finished < run.status.partitions {
            run.admit(self.settings.batch);
            match Box::pin(self.advance(run)).await {
                Ok(()) => {}
                Err(Failure::Final(why)) => return Err(why),
                Err(Failure::Passing(why)) => {
                    let line = format!("{why}; trying again");
                    self.progress.note_obstacles(vec![(why.clone(), line)]);
                    run.obstacles = vec![why];
                }
            }
            self.progress.show(run.status());
            if clock::now() > run.advanced_at + self.settings.timeout {
                run.obstacles.truncate(OBSTACLES_MAX);
                let waited = time(self.settings.timeout.as_secs_f64());
                return Err(format!(
                    "nothing has advanced for {waited}: {}",
                    run.obstacles.join("\n  ")
                ));
            }
            clock::sleep(run.pause.next_delay(PAUSE_MAX)).await;
        }
        Ok(())
    }

    /// Polls the active partitions once, and takes the next step of each.
    async fn advance(&mut self, run: &mut Run) -> Result<(), Failure> {
        let keys: Vec<&Key> = run.active.iter().map(|it| &it.key).collect();
        let mut seen = self.calls.partitions(&keys).await?;
        self.add_sizes(&run.active, &mut seen).await;
        let live = self.calls.live_brokers();
        let now = clock::now();
        let mut steps = Vec::new();
        for mut task in std::mem::take(&mut run.active) {
            let seen = seen.get(&task.key);
            match task.next_step(seen, &live, now) {
                Step::Done | Step::Deleted => run.finish(task, now),
                Step::Overruled => {
                    run.overruled.push(task.name());
                    run.finish(task, now);
                }
                step @ (Step::Reassign | Step::Elect | Step::Wait) => {
                    if task.is_started && seen.is_some_and(|seen| task.measure(seen, now)) {
                        run.advanced_at = now;
                    }
                    steps.push(step);
                    run.active.push(task);
                }
            }
        }
        let obstacles = self.find_obstacles(run, &seen, &live, now);
        self.take_steps(run, &steps).await?;
        self.progress.note_obstacles(obstacles);
        Ok(())
    }

    /// Updates the throttles, and sends the elections and reassignments. `steps` has one entry for
    /// each task of `run.active`, in the same order.
    async fn take_steps(&mut self, run: &mut Run, steps: &[Step]) -> Result<(), Failure> {
        let with = |wanted: Step| {
            let tasks = run.active.iter().zip(steps);
            tasks
                .filter(move |(_, step)| **step == wanted)
                .map(|(task, _)| task)
        };
        // Set the throttles before reassigning. They then come first in the metadata log, so no
        // broker starts a copy without them.
        let copying: Vec<&Task> = run.active.iter().filter(|it| it.copies()).collect();
        let rate = self.settings.throttle;
        let notes = self
            .throttles
            .apply(&mut self.calls, rate, &copying, &run.finished)
            .await?;
        notes.iter().for_each(|note| self.progress.note(note));
        run.finished.clear();
        let elected: Vec<&Key> = with(Step::Elect).map(|it| &it.key).collect();
        self.calls.elect(&elected).await?;
        let targets = with(Step::Reassign).map(|it| (&it.key, Some(&it.replicas[..])));
        self.calls.reassign(&targets.collect::<Vec<_>>()).await?;
        for (task, step) in run.active.iter_mut().zip(steps) {
            task.is_started |= *step == Step::Reassign;
        }
        Ok(())
    }

    /// Asks the leaders and the receivers of running moves for their sizes.
    async fn add_sizes(&mut self, tasks: &[Task], seen: &mut BTreeMap<Key, Seen>) {
        let mut questions: BTreeMap<i32, Vec<&Key>> = BTreeMap::new();
        for task in tasks.iter().filter(|it| it.copies()) {
            if let Some(partition) = seen.get(&task.key).filter(|it| it.target.is_some()) {
                for id in task
                    .receivers
                    .iter()
                    .chain([&partition.leader])
                    .collect::<BTreeSet<_>>()
                {
                    questions.entry(*id).or_default().push(&task.key);
                }
            }
        }
        let live = self.calls.live_brokers();
        for (id, keys) in questions.into_iter().filter(|(id, _)| live.contains(id)) {
            // Sizes only show the progress. A broker that has failed is reported once it is fenced.
            for (key, bytes) in self.calls.sizes(id, &keys).await.unwrap_or_default() {
                if let Some(partition) = seen.get_mut(&key) {
                    partition.sizes.insert(id, bytes);
                }
            }
        }
    }

    /// Stores the obstacle of each active task in `run`, and returns those that deserve a warning
    /// now as (subject, message). The subject is a broker id or a partition name, and is used to
    /// avoid repeating a warning.
    fn find_obstacles(
        &self,
        run: &mut Run,
        seen: &BTreeMap<Key, Seen>,
        live: &BTreeSet<i32>,
        now: Instant,
    ) -> Vec<(String, String)> {
        // With a short timeout, warn before the run gives up.
        let patience = STALL.min(self.settings.timeout / 2);
        let mut reported = Vec::new();
        run.obstacles.clear();
        for (task, seen) in run
            .active
            .iter()
            .filter_map(|it| Some((it, seen.get(&it.key)?)))
        {
            let obstacle = task.obstacle(seen, live);
            let stalled_for = task
                .stalled_for(now)
                .unwrap_or_else(|| now.duration_since(run.advanced_at));
            match task.missing_broker(live) {
                Some(id) => reported.push((id.to_string(), obstacle.clone())),
                None if stalled_for > patience => reported.push((task.name(), obstacle.clone())),
                None => {}
            }
            run.obstacles.push(obstacle);
        }
        reported
    }
}

impl Run {
    /// Puts running moves first and changes without copies last. The copies to each broker are
    /// spread evenly in between, so that a batch uses the throttles of several brokers.
    fn new(tasks: Vec<Task>) -> Self {
        let mut totals: BTreeMap<Option<i32>, usize> = BTreeMap::new();
        let receiver = |task: &Task| task.receivers.last().copied();
        let mut ranked = Vec::new();
        for task in tasks {
            let total = totals.entry(receiver(&task)).or_default();
            ranked.push((*total, task));
            *total += 1;
        }
        let partitions = ranked.len();
        ranked.sort_by_cached_key(|(rank, task)| {
            (
                !task.was_running,
                !task.copies(),
                // The task's relative position among those of its receiver, scaled to the whole
                // plan. Sorting by it interleaves the receivers.
                rank * partitions / totals[&receiver(task)],
            )
        });
        let bytes = ranked.iter().map(|(_, task)| task.bytes).sum();
        Self {
            waiting: ranked.into_iter().map(|(_, task)| task).collect(),
            active: Vec::new(),
            finished: BTreeSet::new(),
            status: Status {
                partitions,
                bytes,
                ..Status::default()
            },
            overruled: Vec::new(),
            advanced_at: clock::now(),
            pause: PAUSE,
            obstacles: Vec::new(),
        }
    }

    /// Activates waiting tasks in order, up to `batch` tasks that copy and `WITHOUT_COPIES_MAX`
    /// others. A move that is already running is activated regardless of the limits.
    fn admit(&mut self, batch: usize) {
        while let Some(next) = self.waiting.front() {
            let alike = self.active.iter().filter(|it| it.copies() == next.copies());
            let limit = if next.copies() {
                batch
            } else {
                WITHOUT_COPIES_MAX
            };
            if alike.count() >= limit && !next.was_running {
                break;
            }
            self.active.extend(self.waiting.pop_front());
        }
    }

    fn finish(&mut self, task: Task, now: Instant) {
        self.status.finished += 1;
        self.status.copied += task.bytes;
        self.finished.insert(task.key);
        self.advanced_at = now;
        self.pause = PAUSE;
    }

    fn status(&self) -> Status {
        let copied = self.status.copied + self.active.iter().map(|it| it.copied).sum::<f64>();
        Status {
            copied,
            ..self.status
        }
    }
}

/// Retries an operation after transient failures, for up to `limit`.
async fn persist<T>(
    limit: Duration,
    mut operation: impl AsyncFnMut() -> Result<T, Failure>,
) -> Result<T, String> {
    let deadline = clock::now() + limit;
    loop {
        match Box::pin(operation()).await {
            Err(Failure::Passing(_)) if clock::now() < deadline => clock::sleep(PAUSE_MAX).await,
            ended => return ended.map_err(|why| why.to_string()),
        }
    }
}
