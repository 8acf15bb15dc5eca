//! One run of a node, from its start to its stop or crash, on threads of its own. A frozen node has
//! its threads blocked until it is thawed.
//!
//! Other threads hold no strong reference to the node's state, because its files and locks must be
//! released by a crash. They send their work to the node instead, with `DevNode::run`.

use std::sync::{Arc, OnceLock, Weak};

use serde::Serialize;
use thiserror::Error;
use tokio::runtime::Handle;
use tokio::sync::{Notify, oneshot, watch};
use tokio_util::task::AbortOnDropHandle;

use barnabas_base::NodeId;
use barnabas_config::BrokerConfig;
use barnabas_http::NodeView;
use barnabas_os::node_threads::NodeThreads;
use barnabas_os::tasks::{self, Tasks};
use barnabas_quorum::PublishedImage;
use barnabas_server::node::{DevParts, Node};
use barnabas_web_console::Console;

/// | state | next |
/// |---|---|
/// | `Starting` | `Running`, `Failed`, `Crashed` |
/// | `Running` | `Frozen`, `Stopping`, `Crashed` |
/// | `Frozen` | `Running`, `Crashed` |
/// | `Stopping` | `Stopped`, `Failed`, `Crashed` |
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum NodeState {
    Starting,
    Running,
    Frozen,
    Stopping,
    Stopped,
    Crashed,
    /// The node has ended by itself, and has logged why.
    Failed,
}

impl NodeState {
    pub(super) fn has_ended(self) -> bool {
        matches!(self, Self::Stopped | Self::Crashed | Self::Failed)
    }
}

/// A node was stopped or frozen before it had done some work.
#[derive(Debug, Error)]
#[error("node {0} is not running")]
pub(crate) struct NotRunning(pub(super) NodeId);

/// One start of a node. The next start is another value.
pub(super) struct DevNode {
    pub(super) id: NodeId,
    threads: Arc<NodeThreads>,
    runtime: Handle,
    shared: Arc<Shared>,
}

/// What the main thread of a node shares with others.
struct Shared {
    state: watch::Sender<NodeState>,
    stop: Notify,
    started: OnceLock<Started>,
}

/// The handles of a node that has started. They are weak, so that a crash drops what they refer to.
struct Started {
    view: Weak<NodeView>,
    console: Weak<Console>,
    metadata: watch::Receiver<PublishedImage>,
}

impl DevNode {
    /// Begins to start a node. The returned channel gets the reason if the start fails, and is
    /// closed without a message if it succeeds.
    pub(super) fn launch(
        config: BrokerConfig,
        parts: DevParts,
        nodes_in_process: usize,
    ) -> std::io::Result<(Arc<Self>, oneshot::Receiver<String>)> {
        let id = NodeId(config.node_id);
        let threads = NodeThreads::new(id, nodes_in_process);
        let shared = Arc::new(Shared {
            state: watch::Sender::new(NodeState::Starting),
            stop: Notify::new(),
            started: OnceLock::new(),
        });
        let (failure, failed) = oneshot::channel();
        let serving = Box::pin(shared.clone().serve(config, parts, failure));
        let node = Self {
            id,
            runtime: tasks::spawn_node_thread(&threads, serving)?,
            threads,
            shared,
        };
        Ok((Arc::new(node), failed))
    }

    pub(super) fn state(&self) -> NodeState {
        *self.shared.state.borrow()
    }

    pub(super) fn is_running(&self) -> bool {
        self.state() == NodeState::Running
    }

    /// The metadata that the handlers of a broker use, or that a controller has committed.
    pub(super) fn metadata(&self) -> Result<watch::Receiver<PublishedImage>, NotRunning> {
        let started = self.shared.started.get().ok_or(NotRunning(self.id))?;
        Ok(started.metadata.clone())
    }

    pub(super) fn console(&self) -> Option<Arc<Console>> {
        self.shared.started.get()?.console.upgrade()
    }

    /// Runs `work` as a task of the node. The task ends if the result is dropped, or if the node
    /// ceases to run. Its output must not keep any of the node's state alive.
    pub(super) async fn run<T, F>(
        &self,
        work: impl FnOnce(Arc<NodeView>) -> F + Send + 'static,
    ) -> Result<T, NotRunning>
    where
        F: Future<Output = T> + Send,
        T: Send + 'static,
    {
        let started = self.shared.started.get().ok_or(NotRunning(self.id))?;
        let view = started.view.clone();
        let task = async move { Some(work(view.upgrade()?).await) };
        let done =
            self.while_running(async { AbortOnDropHandle::new(self.runtime.spawn(task)).await });
        done.await?.ok().flatten().ok_or(NotRunning(self.id))
    }

    /// Waits for `event`, unless the node ceases to run.
    pub(super) async fn while_running<F: Future>(&self, event: F) -> Result<F::Output, NotRunning> {
        tokio::select! {
            biased;
            () = self.wait_for(|state| state != NodeState::Running) => Err(NotRunning(self.id)),
            output = event => Ok(output),
        }
    }

    pub(super) async fn freeze(&self) {
        self.threads.freeze().await;
        self.shared.change(NodeState::Running, NodeState::Frozen);
    }

    pub(super) fn thaw(&self) {
        self.shared.change(NodeState::Frozen, NodeState::Running);
        self.threads.thaw();
    }

    /// Stops the node as SIGTERM would. A node that still starts is crashed.
    pub(super) async fn stop(&self) {
        self.thaw();
        if self.state() != NodeState::Starting {
            self.shared.stop.notify_one();
            self.wait_for(NodeState::has_ended).await;
        }
        self.crash().await;
    }

    /// Ends the node as SIGKILL would. Afterwards its sockets and files are closed.
    pub(super) async fn crash(&self) {
        self.threads.freeze().await;
        self.shared.end(NodeState::Crashed);
        self.threads.crash().await;
    }

    async fn wait_for(&self, condition: impl Fn(NodeState) -> bool) {
        let mut states = self.shared.state.subscribe();
        // The wait cannot fail: this value owns the sender.
        let _ = states.wait_for(|state| condition(*state)).await;
    }
}

impl Shared {
    /// The main task of a node: starts it, waits for a stop request or a failure, and stops it.
    async fn serve(
        self: Arc<Self>,
        config: BrokerConfig,
        parts: DevParts,
        failure: oneshot::Sender<String>,
    ) {
        let mut ending = Ending {
            shared: &self,
            tasks: None,
        };
        let node = match Node::start_for_dev(config, parts).await {
            Ok(node) => node,
            Err(fault) => return drop(failure.send(fault.to_string())),
        };
        ending.tasks = Some(node.tasks());
        self.started.get_or_init(|| Started {
            view: Arc::downgrade(node.view()),
            console: node.console().map(Arc::downgrade).unwrap_or_default(),
            metadata: node.metadata(),
        });
        self.change(NodeState::Starting, NodeState::Running);
        drop(failure);
        let end = tokio::select! {
            biased;
            () = self.stop.notified() => NodeState::Stopped,
            () = node.wait_for_failure() => NodeState::Failed,
        };
        self.change(NodeState::Running, NodeState::Stopping);
        node.stop().await;
        self.end(end);
    }

    fn change(&self, from: NodeState, to: NodeState) {
        self.change_if(|state| state == from, to);
    }

    fn end(&self, to: NodeState) {
        self.change_if(|state| !state.has_ended(), to);
    }

    fn change_if(&self, condition: impl FnOnce(NodeState) -> bool, to: NodeState) {
        self.state.send_if_modified(|state| {
            let changes = condition(*state);
            if changes {
                *state = to;
            }
            changes
        });
    }
}

/// A guard of the node's main task. When it is dropped, it marks the node as failed unless another
/// end was recorded, and cancels long blocking jobs, such as a compaction.
struct Ending<'a> {
    shared: &'a Shared,
    tasks: Option<Tasks>,
}

impl Drop for Ending<'_> {
    fn drop(&mut self) {
        self.shared.end(NodeState::Failed);
        self.tasks.iter().for_each(Tasks::stop);
    }
}
