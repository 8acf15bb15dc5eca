//! Orders, merges and batches writes of share state. Nothing here waits for more writes: only those
//! that would have to wait anyway are combined.
//!
//! Each share partition has at most one write in progress, including its retries. The writes that
//! arrive meanwhile are queued, and then merged into one. The queue needs no limit of its own,
//! because a share partition has a limited number of record locks.

use std::collections::VecDeque;
use std::collections::hash_map::Entry;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::requests::{SharePartitionKey, WriteState};
use crate::outboxes::Item;
use barnabas_base::{FastMap, NodeId};
use barnabas_os::tasks::Tasks;
use barnabas_protocol::error::{ErrorCode, Refusal};

/// The most ranges in a merged write, which keeps it far below the size limit of a batch.
const MERGED_RANGES_MAX: usize = 10_000;

type Written = Result<(), Refusal>;

/// The writes that wait, for each share partition with a write under way.
pub(super) struct WriteQueues {
    /// An entry without a write is a reader that waits for the writes before it.
    waiting: Mutex<FastMap<SharePartitionKey, VecDeque<Waiting<Option<WriteState>>>>>,
    tasks: Tasks,
}

/// A queued item with the sender for its result.
type Waiting<T> = (T, oneshot::Sender<Written>);

/// The result of a write. The write goes on if this is dropped.
pub struct PendingWrite(Pending);

enum Pending {
    /// No other write was in progress, so this one runs in the caller's future, and needs no task
    /// of its own.
    First(BoxFuture<'static, Written>, Arc<WriteQueues>),
    Queued(oneshot::Receiver<Written>),
    Done,
}

/// The exclusive right to write the state of one share partition. If it is dropped early, the
/// queued writes fail.
struct Turn {
    queues: Arc<WriteQueues>,
    /// `None` once the queue is gone.
    key: Option<SharePartitionKey>,
}

impl WriteQueues {
    pub(super) fn new(tasks: Tasks) -> Self {
        Self {
            waiting: Mutex::default(),
            tasks,
        }
    }

    /// Queues a write. `perform` may also get the writes that are queued behind it.
    pub(super) fn push<P, F>(self: &Arc<Self>, write: WriteState, perform: P) -> PendingWrite
    where
        P: Fn(WriteState) -> F + Send + 'static,
        F: Future<Output = Written> + Send + 'static,
    {
        match self.waiting.lock().entry(write.key.clone()) {
            Entry::Vacant(free) => drop(free.insert(VecDeque::new())),
            Entry::Occupied(mut queue) => {
                let (sender, receiver) = oneshot::channel();
                queue.get_mut().push_back((Some(write), sender));
                return PendingWrite(Pending::Queued(receiver));
            }
        }
        let mut turn = Turn {
            queues: self.clone(),
            key: Some(write.key.clone()),
        };
        let first = async move {
            let performing = perform(write);
            let result = performing.await;
            if let Some(next) = turn.next_write() {
                let tasks = turn.queues.tasks.clone();
                tasks.spawn_until_stopped("share-state-writes", turn.drain(next, perform));
            }
            result
        };
        PendingWrite(Pending::First(Box::pin(first), self.clone()))
    }

    /// Waits until the present writes of a share partition have ended.
    pub(super) async fn wait_for_writes(&self, key: &SharePartitionKey) {
        let (sender, receiver) = oneshot::channel();
        match self.waiting.lock().get_mut(key) {
            Some(queue) => queue.push_back((None, sender)),
            None => return,
        }
        // The sender is dropped when its turn comes.
        let _ = receiver.await;
    }

    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.waiting.lock().is_empty()
    }
}

/// A write that was merged from several, with the senders for the result of each.
type Merged = (WriteState, Vec<oneshot::Sender<Written>>);

impl Turn {
    /// Merges the first waiting writes. If there is none, the turn ends.
    fn next_write(&mut self) -> Option<Merged> {
        let mut waiting = self.queues.waiting.lock();
        let queue = waiting.get_mut(self.key.as_ref()?)?;
        let (mut merged, mut senders) = loop {
            match queue.pop_front() {
                Some((Some(write), sender)) => break (write, vec![sender]),
                Some((None, _)) => {}
                None => {
                    waiting.remove(&self.key.take()?);
                    return None;
                }
            }
        };
        while let Some((Some(next), sender)) = queue
            .pop_front_if(|(next, _)| next.as_ref().is_some_and(|next| can_merge(&merged, next)))
        {
            let progress = merged.progress().max(next.progress());
            merged.start_offset = progress.start_offset;
            merged.delivery_complete_count = progress.delivery_complete_count;
            merged.batches.extend(next.batches);
            senders.push(sender);
        }
        Some((merged, senders))
    }

    /// Performs `first` and then all further queued writes, one at a time, and sends each result to
    /// the callers whose writes were merged into it.
    async fn drain<F>(mut self, first: Merged, perform: impl Fn(WriteState) -> F)
    where
        F: Future<Output = Written>,
    {
        let mut next = Some(first);
        while let Some((write, senders)) = next {
            let performing = perform(write);
            let result = performing.await;
            for sender in senders {
                // The result of a write may have been dropped.
                let _ = sender.send(result.clone());
            }
            next = self.next_write();
        }
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        if let Some(key) = &self.key {
            self.queues.waiting.lock().remove(key);
        }
    }
}

fn can_merge(write: &WriteState, next: &WriteState) -> bool {
    (write.state_epoch, write.leader_epoch) == (next.state_epoch, next.leader_epoch)
        && write.batches.len() + next.batches.len() <= MERGED_RANGES_MAX
}

impl Future for PendingWrite {
    type Output = Written;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Written> {
        let result = match &mut self.0 {
            Pending::First(write, _) => ready!(write.as_mut().poll(cx)),
            Pending::Queued(receiver) => or_stopped(ready!(Pin::new(receiver).poll(cx))),
            Pending::Done => return Poll::Pending,
        };
        self.0 = Pending::Done;
        Poll::Ready(result)
    }
}

impl Drop for PendingWrite {
    fn drop(&mut self) {
        // The caller has lost interest, but the write must finish, so a task takes it over. That is
        // impossible while the runtime itself is being dropped.
        if let Pending::First(write, queues) = std::mem::replace(&mut self.0, Pending::Done)
            && tokio::runtime::Handle::try_current().is_ok()
        {
            let finish = async move { drop(write.await) };
            queues
                .tasks
                .spawn_until_stopped("share-state-write", finish);
        }
    }
}

/// The received result, or COORDINATOR_NOT_AVAILABLE if the write was dropped without one.
fn or_stopped(received: Result<Written, oneshot::error::RecvError>) -> Written {
    received.unwrap_or_else(|_| Err(ErrorCode::CoordinatorNotAvailable.into()))
}

impl Item for WriteState {
    /// A message has the writes of one group.
    type Address = (NodeId, Arc<str>);
    type Id = SharePartitionKey;
    type Outcome = Written;

    const MESSAGES_IN_FLIGHT_MAX: usize = 4;
    const PREFERS_OWN_MESSAGE: bool = false;

    fn id(&self) -> SharePartitionKey {
        self.key.clone()
    }

    fn partition_count(&self) -> usize {
        1
    }
}
