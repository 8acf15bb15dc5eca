//! Tests of the persister with a local coordinator, and of the order and the batches of its writes.

use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::task::yield_now;

use super::machine_test::{key, write};
use super::ranges::tests::range;
use super::requests::{InitializeState, ReadState, WriteState};
use super::writes::{PendingWrite, WriteQueues};
use crate::fake_broker::remote_topic;
use crate::testkit::{TestGroupNode, new_topic_records, topic_id};
use barnabas_base::LeaderEpoch;
use barnabas_metadata::names::SHARE_GROUP_STATE_TOPIC;
use barnabas_metadata::record::NO_LEADER;
use barnabas_os::clock;
use barnabas_os::tasks::Tasks;
use barnabas_protocol::error::ErrorCode;

/// Records what is sent, and answers once it gets a permit.
struct Gate<T> {
    sent: Mutex<Vec<T>>,
    permits: Semaphore,
}

impl<T> Gate<T> {
    fn new() -> Arc<Self> {
        Arc::new(Self {
            sent: Mutex::default(),
            permits: Semaphore::new(0),
        })
    }

    async fn pass(self: Arc<Self>, item: T) {
        self.sent.lock().push(item);
        self.permits.acquire().await.unwrap().forget();
    }
}

fn push(
    queues: &Arc<WriteQueues>,
    gate: &Arc<Gate<WriteState>>,
    write: WriteState,
) -> PendingWrite {
    let gate = gate.clone();
    queues.push(write, move |write| gate.clone().pass(write).map(Ok))
}

fn initial(partition: i32) -> InitializeState {
    InitializeState {
        key: key(partition),
        state_epoch: 3,
        start_offset: partition.into(),
    }
}

#[tokio::test]
async fn a_local_write_is_stored_in_its_first_poll_and_survives_a_reload() {
    let mut node = TestGroupNode::start(&[]);
    let mut records = new_topic_records("t", topic_id(1), 8);
    records.extend(new_topic_records(SHARE_GROUP_STATE_TOPIC, topic_id(2), 3));
    let (image, changes) = node.apply_metadata(&records);
    node.replicas.apply_metadata_changes(&image, &changes);
    let persister = node.new_persister();
    let results = persister.initialize((0..9).map(initial).collect()).await;
    let codes: Vec<_> = results
        .into_iter()
        .map(|it| it.err().map(|it| it.code))
        .collect();
    assert_eq!(codes[..8], [None; 8]);
    assert_eq!(codes[8], Some(ErrorCode::UnknownTopicOrPartition));
    // The tasks of the state machines become idle.
    yield_now().await;
    let batches = [range(9, 9, 2, 1)];
    let written = persister.write(write(key(5), 7, &batches));
    assert_eq!(written.now_or_never(), Some(Ok(())));

    let persister = node.new_persister();
    let summaries = persister
        .read_summary((0..8).rev().map(key).collect())
        .await;
    let starts: Vec<_> = summaries
        .into_iter()
        .map(|it| it.unwrap().start_offset)
        .collect();
    assert_eq!(starts, [7, 6, 7, 4, 3, 2, 1, 0]);
    let key = key(5);
    let leader_epoch = LeaderEpoch(0);
    let state = persister
        .read(ReadState {
            key,
            leader_epoch,
            lost_tails: Vec::new(),
        })
        .await;
    assert_eq!(state.unwrap().batches, batches);
}

#[tokio::test(start_paused = true)]
async fn requests_fail_in_the_end_if_the_topic_cannot_be_created() {
    let persister = TestGroupNode::start(&[]).new_persister();
    let written = persister.write(write(key(0), 0, &[])).await;
    let initialized = persister.initialize(vec![initial(0)]).await.remove(0);
    for refusal in [written.unwrap_err(), initialized.unwrap_err()] {
        assert_eq!(refusal.code, ErrorCode::CoordinatorNotAvailable);
        assert!(
            refusal
                .message_or_default()
                .contains(SHARE_GROUP_STATE_TOPIC)
        );
    }
}

#[tokio::test(start_paused = true)]
async fn requests_wait_for_a_leader_of_their_coordinator_before_they_fail() {
    let mut node = TestGroupNode::start(&[]);
    node.apply_metadata(&remote_topic(SHARE_GROUP_STATE_TOPIC, 2, 1, NO_LEADER));
    let persister = node.new_persister();
    let started = clock::now();
    let written = persister.write(write(key(0), 0, &[])).await;
    let initialized = persister.initialize(vec![initial(0)]).await.remove(0);
    for refusal in [written.unwrap_err(), initialized.unwrap_err()] {
        assert_eq!(refusal.code, ErrorCode::CoordinatorNotAvailable);
    }
    let waited = (clock::now() - started).as_secs();
    assert!((29..=31).contains(&waited), "{waited}");
}

#[tokio::test]
async fn writes_behind_another_are_merged_in_order_within_their_epochs() {
    let queues = Arc::new(WriteQueues::new(Tasks::new()));
    let gate = Gate::new();
    let one = |offset| write(key(0), offset, &[range(offset, offset, 2, 1)]);
    let of_next_leader = WriteState {
        leader_epoch: LeaderEpoch(1),
        ..one(4)
    };
    let writes = [one(1), one(3), one(2), of_next_leader.clone()];
    let mut pending = Vec::from(writes.map(|it| push(&queues, &gate, it)));
    // The first write goes on without its caller.
    drop(pending.remove(0));
    let key = key(0);
    let mut read = Box::pin(queues.wait_for_writes(&key));
    gate.permits.add_permits(2);
    assert_eq!(read.as_mut().now_or_never(), None);
    assert_eq!(join_all(pending.drain(..2)).await, [Ok(()), Ok(())]);
    assert_eq!(read.as_mut().now_or_never(), None);
    gate.permits.add_permits(1);
    read.await;

    let merged = write(key.clone(), 3, &[range(3, 3, 2, 1), range(2, 2, 2, 1)]);
    assert_eq!(*gate.sent.lock(), [one(1), merged, of_next_leader]);
    assert!(queues.is_empty());
}

#[tokio::test]
async fn waiting_writes_fail_when_the_node_stops() {
    let tasks = Tasks::new();
    let queues = Arc::new(WriteQueues::new(tasks.clone()));
    let gate = Gate::new();
    let [first, second] = [1, 2].map(|start| push(&queues, &gate, write(key(0), start, &[])));
    drop(first);
    tasks.stop_and_wait().await;
    assert_eq!(
        second.await.unwrap_err().code,
        ErrorCode::CoordinatorNotAvailable
    );
    assert!(queues.is_empty());
}
