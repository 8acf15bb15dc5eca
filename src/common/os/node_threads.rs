//! The threads of one of several nodes in a process, which are frozen and ended together.
//!
//! A thread that `tasks` starts belongs to the node of the thread that starts it. Every runtime of
//! such a node has a single thread, so a future that blocks this thread holds all its tasks, timers
//! and sockets, as SIGSTOP would. Tasks need no check of their own. Blocking jobs run to their end.
//!
//! The threads of a normal node belong to no such group.

use std::cell::OnceCell;
use std::sync::Arc;

use parking_lot::{Condvar, Mutex};
use tokio::sync::Notify;

use barnabas_base::NodeId;

thread_local! {
    static CURRENT: OnceCell<Arc<NodeThreads>> = const { OnceCell::new() };
}

/// The threads of one start of a node.
#[derive(Debug)]
pub struct NodeThreads {
    pub id: NodeId,
    /// The number of nodes that share the limits of the process.
    pub(super) nodes_in_process: usize,
    state: Mutex<State>,
    /// Wakes the tasks that wait for a change of the state.
    changed: Notify,
    /// Wakes the frozen threads.
    released: Condvar,
}

#[derive(Debug, Default)]
struct State {
    mode: Mode,
    /// The number of threads of the node that have not ended.
    threads: usize,
    /// The runtimes that may poll a task.
    active_runtimes: usize,
}

/// `Running` and `Frozen` alternate. `Crashed` follows `Frozen`, and is final.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Mode {
    #[default]
    Running,
    Frozen,
    Crashed,
}

/// The node of this thread, if the process has several.
pub fn current() -> Option<Arc<NodeThreads>> {
    // The destructor of another thread-local value may log a line.
    CURRENT.try_with(|it| it.get().cloned()).ok().flatten()
}

/// Whether this thread only releases the resources of a crashed node, and must change no file.
pub fn has_crashed() -> bool {
    current().is_some_and(|node| node.state.lock().mode == Mode::Crashed)
}

/// Runs the main future of a runtime. Returns early if the node of this thread crashes.
pub(super) async fn run_until_crash(future: impl Future<Output = ()>) {
    let Some(node) = current() else {
        return future.await;
    };
    let _active = Counted::new(&node, |state| &mut state.active_runtimes);
    tokio::select! {
        biased;
        () = node.hold_until_crash() => {}
        () = future => {}
    }
}

impl NodeThreads {
    pub fn new(id: NodeId, nodes_in_process: usize) -> Arc<Self> {
        Arc::new(Self {
            id,
            nodes_in_process,
            state: Mutex::default(),
            changed: Notify::new(),
            released: Condvar::new(),
        })
    }

    /// Returns when no task of the node runs any more.
    pub async fn freeze(&self) {
        self.change_mode(Mode::Running, Mode::Frozen);
        self.wait_for(|state| state.active_runtimes == 0).await;
    }

    pub fn thaw(&self) {
        self.change_mode(Mode::Frozen, Mode::Running);
    }

    /// Drops all tasks of the node, and returns when its threads have ended. The node is frozen
    /// first, so that no task reacts to the end of another one.
    pub async fn crash(&self) {
        self.freeze().await;
        self.change_mode(Mode::Frozen, Mode::Crashed);
        self.wait_for(|state| state.threads == 0).await;
    }

    /// Makes the current thread, which is new, one of this node. Its starter waits for its end.
    pub(super) fn adopt_current_thread(self: &Arc<Self>) {
        CURRENT.with(|current| drop(current.set(self.clone())));
    }

    /// Wraps the work of a new thread, which counts from now until it has dropped all that it owns.
    pub(super) fn own_thread<W: FnOnce()>(self: &Arc<Self>, work: W) -> impl FnOnce() + use<W> {
        let thread = Counted::new(self, |state| &mut state.threads);
        move || {
            let thread = thread;
            thread.node.adopt_current_thread();
            work();
        }
    }

    fn change_mode(&self, from: Mode, to: Mode) {
        let mut state = self.state.lock();
        if state.mode == from {
            state.mode = to;
            self.released.notify_all();
            self.changed.notify_waiters();
        }
    }

    async fn wait_for(&self, condition: impl Fn(&State) -> bool) {
        loop {
            // Registering for the notification before the check avoids a missed wake-up.
            let changed = self.changed.notified();
            if condition(&self.state.lock()) {
                return;
            }
            changed.await;
        }
    }

    /// Blocks the thread of a runtime whenever the node is frozen.
    async fn hold_until_crash(&self) {
        loop {
            self.wait_for(|state| state.mode != Mode::Running).await;
            let mut state = self.state.lock();
            state.active_runtimes -= 1;
            self.changed.notify_waiters();
            self.released
                .wait_while(&mut state, |state| state.mode == Mode::Frozen);
            state.active_runtimes += 1;
            if state.mode == Mode::Crashed {
                return;
            }
        }
    }
}

/// A guard that counts one thread or runtime in the node's state for as long as it exists.
struct Counted {
    node: Arc<NodeThreads>,
    /// Selects the counter in the state.
    number: fn(&mut State) -> &mut usize,
}

impl Counted {
    fn new(node: &Arc<NodeThreads>, number: fn(&mut State) -> &mut usize) -> Self {
        *number(&mut node.state.lock()) += 1;
        let node = node.clone();
        Self { node, number }
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        *(self.number)(&mut self.node.state.lock()) -= 1;
        self.node.changed.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::sync::mpsc;

    use super::*;
    use crate::clock;
    use crate::tasks::{self, Tasks};
    use crate::workers::WorkerPool;

    struct TestNode {
        node: Arc<NodeThreads>,
        ask: mpsc::Sender<()>,
        answers: mpsc::Receiver<NodeId>,
    }

    /// Starts a node whose worker answers each question with the id of its node.
    fn start() -> TestNode {
        let node = NodeThreads::new(NodeId(7), 1);
        let (ask, mut questions) = mpsc::channel(1);
        let (answer, answers) = mpsc::channel(1);
        let started = tasks::spawn_node_thread(&node, async move {
            let pool = WorkerPool::start("worker").unwrap();
            Tasks::new().spawn_on_worker(pool.reserve_slot(), "answers", async move {
                while questions.recv().await.is_some() {
                    let id = tasks::spawn_blocking(|| current().unwrap().id);
                    answer.send(id.await.unwrap()).await.unwrap();
                }
            });
            std::future::pending().await
        });
        started.unwrap();
        TestNode { node, ask, answers }
    }

    #[tokio::test]
    async fn a_frozen_node_continues_after_the_thaw() {
        let TestNode {
            node,
            ask,
            mut answers,
        } = start();
        ask.send(()).await.unwrap();
        assert_eq!(answers.recv().await, Some(NodeId(7)));
        node.freeze().await;
        ask.send(()).await.unwrap();
        clock::sleep(Duration::from_millis(50)).await;
        assert_eq!(answers.try_recv(), Err(mpsc::error::TryRecvError::Empty));
        node.thaw();
        assert_eq!(answers.recv().await, Some(NodeId(7)));
        node.crash().await;
    }

    #[tokio::test]
    async fn a_crash_drops_all_tasks_without_running_them() {
        let TestNode {
            node,
            ask,
            mut answers,
        } = start();
        ask.send(()).await.unwrap();
        answers.recv().await.unwrap();
        node.freeze().await;
        ask.send(()).await.unwrap();
        node.crash().await;
        assert!(ask.is_closed());
        assert_eq!(answers.recv().await, None);
        assert!(current().is_none());
    }
}
