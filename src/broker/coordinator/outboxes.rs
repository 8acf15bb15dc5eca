//! Combines the items that wait for the same destination into one message. Nothing here waits for
//! more items: only those that would have to wait anyway are combined.

use std::collections::{HashSet, VecDeque};
use std::hash::Hash;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use barnabas_base::FastMap;
use barnabas_os::tasks::Tasks;

/// The most partitions in one message, unless a single item has more.
pub(crate) const PARTITIONS_PER_MESSAGE: usize = 1000;
/// The most items that are left in the queue in the search for those of one message.
const SKIPPED_MAX: usize = 256;

/// A request to another broker that can share a message with others.
pub(crate) trait Item: Send + Sized + 'static {
    /// Items with the same address can be combined.
    type Address: Clone + Eq + Hash + Send + Sync + 'static;
    /// Identifies the item in a response, so it must be unique in a message.
    type Id: Eq + Hash;
    type Outcome: Send + 'static;

    /// The most messages that are on their way to one address.
    const MESSAGES_IN_FLIGHT_MAX: usize;
    /// Whether an item has a message to itself below that limit. A response waits for its slowest
    /// item, so this suits items that concern different disks.
    const PREFERS_OWN_MESSAGE: bool;

    fn id(&self) -> Self::Id;

    fn partition_count(&self) -> usize;

    /// Whether this item may be in a message that begins with `first`.
    fn may_join(&self, _first: &Self) -> bool {
        true
    }
}

/// Sends one message, and returns an outcome for each item in its order.
pub(crate) type SendMessage<T> = Box<
    dyn Fn(&<T as Item>::Address, Vec<T>) -> BoxFuture<'static, Vec<<T as Item>::Outcome>>
        + Send
        + Sync,
>;

type Waiting<T> = (T, oneshot::Sender<<T as Item>::Outcome>);

pub(crate) struct Outboxes<T: Item> {
    boxes: Mutex<FastMap<T::Address, Outbox<T>>>,
    send_message: SendMessage<T>,
    tasks: Tasks,
}

/// It exists only while a task sends to its address. The queue needs no limit, because each item
/// stands for a request or a transaction that waits for it.
struct Outbox<T: Item> {
    queue: VecDeque<Waiting<T>>,
    /// The number of tasks that send its items.
    senders: usize,
}

impl<T: Item> Outboxes<T> {
    pub(crate) fn new(tasks: Tasks, send_message: SendMessage<T>) -> Arc<Self> {
        Arc::new(Self {
            boxes: Mutex::default(),
            send_message,
            tasks,
        })
    }

    /// Sends an item once; `None` if the node stops first.
    pub(crate) async fn send(self: &Arc<Self>, address: T::Address, item: T) -> Option<T::Outcome> {
        let (sender, receiver) = oneshot::channel();
        if let Some(first) = self.add(&address, (item, sender)) {
            let sending = self.clone().send_until_empty(address, first);
            self.tasks.spawn_until_stopped("outbox", sending);
        }
        self.tasks.until_stopped(receiver).await?.ok()
    }

    /// Returns the first message of a new task if one must be started. That message is empty if
    /// the task begins with the queue.
    fn add(&self, address: &T::Address, waiting: Waiting<T>) -> Option<Vec<Waiting<T>>> {
        let mut boxes = self.boxes.lock();
        let outbox = boxes.entry(address.clone()).or_insert_with(|| Outbox {
            queue: VecDeque::new(),
            senders: 0,
        });
        // If the queue is not empty, a task is already due to take its items, including this one.
        // At the limit of tasks, the first one to finish its message takes it.
        let needs_sender = outbox.queue.is_empty() && outbox.senders < T::MESSAGES_IN_FLIGHT_MAX;
        outbox.senders += usize::from(needs_sender);
        if needs_sender && T::PREFERS_OWN_MESSAGE {
            return Some(vec![waiting]);
        }
        outbox.queue.push_back(waiting);
        needs_sender.then(Vec::new)
    }

    async fn send_until_empty(self: Arc<Self>, address: T::Address, first: Vec<Waiting<T>>) {
        let mut first = Some(first).filter(|it| !it.is_empty());
        while let Some(message) = first.take().or_else(|| self.take_message(&address)) {
            let (items, senders): (Vec<_>, Vec<_>) = message.into_iter().unzip();
            let outcomes = (self.send_message)(&address, items).await;
            for (outcome, sender) in outcomes.into_iter().zip(senders) {
                // The caller may have given up.
                let _ = sender.send(outcome);
            }
        }
    }

    /// Removes the items for one message. If there is none, the calling task must end.
    fn take_message(&self, address: &T::Address) -> Option<Vec<Waiting<T>>> {
        let mut boxes = self.boxes.lock();
        let outbox = boxes.get_mut(address)?;
        let mut message: Vec<Waiting<T>> = Vec::new();
        let mut ids = HashSet::new();
        let mut partitions = 0;
        let mut skipped = 0;
        while let Some((item, _)) = outbox.queue.get(skipped)
            && skipped < SKIPPED_MAX
        {
            let fits = message.first().is_none_or(|(first, _)| {
                partitions + item.partition_count() <= PARTITIONS_PER_MESSAGE
                    && item.may_join(first)
            });
            if fits && ids.insert(item.id()) {
                partitions += item.partition_count();
                message.extend(outbox.queue.remove(skipped));
            } else {
                skipped += 1;
            }
        }
        if !message.is_empty() {
            return Some(message);
        }
        outbox.senders -= 1;
        if outbox.senders == 0 {
            boxes.remove(address);
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use futures_util::future::join_all;

    use super::*;

    /// An item with an id and a number of partitions.
    struct Letter<const IS_ALONE: bool>(u32, usize);

    impl<const IS_ALONE: bool> Item for Letter<IS_ALONE> {
        type Address = u32;
        type Id = u32;
        type Outcome = u32;

        const MESSAGES_IN_FLIGHT_MAX: usize = 2;
        const PREFERS_OWN_MESSAGE: bool = IS_ALONE;

        fn id(&self) -> u32 {
            self.0
        }

        fn partition_count(&self) -> usize {
            self.1
        }

        fn may_join(&self, first: &Self) -> bool {
            (self.0 < 7) == (first.0 < 7)
        }
    }

    /// Sends all letters at once, each to the tens of its id, and returns the messages.
    async fn messages<const IS_ALONE: bool>(letters: &[(u32, usize)]) -> Vec<Vec<u32>> {
        let sent = Arc::new(Mutex::new(Vec::new()));
        let log = sent.clone();
        let send: SendMessage<Letter<IS_ALONE>> = Box::new(move |_, letters| {
            let ids = Vec::from_iter(letters.iter().map(Item::id));
            log.lock().push(ids.clone());
            Box::pin(async {
                tokio::task::yield_now().await;
                ids
            })
        });
        let outboxes = Outboxes::new(Tasks::new(), send);
        let send = |&(id, size): &(u32, usize)| outboxes.send(id / 10, Letter(id, size));
        let outcomes = join_all(letters.iter().map(send)).await;
        assert_eq!(
            outcomes,
            Vec::from_iter(letters.iter().map(|it| Some(it.0)))
        );
        assert!(outboxes.boxes.lock().is_empty());
        sent.lock().clone()
    }

    #[tokio::test]
    async fn items_for_one_address_share_a_message_and_get_their_own_outcomes() {
        let letters = [1, 11, 2, 3].map(|id| (id, 1));
        assert_eq!(messages::<false>(&letters).await, [vec![1, 2, 3], vec![11]]);
    }

    #[tokio::test]
    async fn items_that_prefer_their_own_message_share_one_only_beyond_the_limit() {
        let letters = [1, 2, 3, 4].map(|id| (id, 1));
        assert_eq!(
            messages::<true>(&letters).await,
            [vec![1], vec![2], vec![3, 4]]
        );
    }

    #[tokio::test]
    async fn items_that_may_not_join_a_message_get_the_next() {
        let letters = [1, 8, 2, 9].map(|id| (id, 1));
        assert_eq!(messages::<false>(&letters).await, [[1, 2], [8, 9]]);
    }

    #[tokio::test]
    async fn a_message_has_no_id_twice_and_a_limited_size() {
        let letters = [(1, 1), (2, 1), (1, 1), (3, 5000), (4, 1)];
        let expected = [vec![1, 2, 4], vec![1], vec![3]];
        assert_eq!(messages::<false>(&letters).await, expected);
    }
}
