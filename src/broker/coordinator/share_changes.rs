//! Passes a change of the states of a share group to the share coordinator, and its result back to
//! the state machine of the group.

use std::sync::Arc;
use std::time::Duration;

use super::group::requests::{Event, FinishShareChange, PartitionFailures};
use super::group::{GroupMachine, StateChange};
use super::share_state::Persister;
use super::share_state::{InitializeState, SharePartitionKey, StateSummary};
use crate::share_state::requests::NO_START_OFFSET;
use barnabas_base::logging::warn;
use barnabas_os::clock;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_state_machine::handle::WeakHandle;

const LOGGER: &str = "barnabas::coordinator::share_changes";

/// The interval at which a waiting change checks whether its group has moved.
const MOVE_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Executes a change at the share coordinators, and sends `FinishShareChange` with the failed
/// partitions to the state machine of the group.
pub(super) async fn send(
    group: Arc<str>,
    change: StateChange,
    persister: Arc<Persister>,
    machine: WeakHandle<GroupMachine>,
) {
    let keys = change.keys();
    let has_moved = async {
        while machine.upgrade().is_some_and(|it| !it.is_stopped()) {
            clock::sleep(MOVE_CHECK_INTERVAL).await;
        }
    };
    let results = tokio::select! {
        biased;
        // The group has moved to another coordinator. Stop retrying, because a late request could
        // undo a change that the new coordinator has made.
        () = has_moved => return,
        results = execute(change, &persister) => results,
    };
    let mut failures = PartitionFailures::new();
    for (key, result) in keys.iter().zip(results) {
        if let Err(refusal) = result {
            let of_topic = failures.entry(key.topic_id).or_default();
            of_topic.insert(key.partition, refusal);
        }
    }
    if let Some(handle) = machine.upgrade() {
        let finish = FinishShareChange { group, failures };
        // The state machine reports a refused record to the waiting requests.
        let _ = handle.send(Event::FinishShareChange(finish)).await;
    }
}

/// Returns a result for each share partition, in the order of `change.keys()`.
async fn execute(change: StateChange, persister: &Arc<Persister>) -> Vec<Result<(), Refusal>> {
    match change {
        StateChange::Initialize(states) => persister.initialize(states).await,
        StateChange::Restore(keys) => restore(keys, persister).await,
        StateChange::Delete(keys) if keys.is_empty() => Vec::new(),
        StateChange::Delete(keys) => {
            let results = persister.delete(keys).await.into_iter();
            // The share coordinator removes the states of a deleted topic by itself, so this error
            // counts as success.
            let is_gone = |it: &Refusal| it.code == ErrorCode::UnknownTopicOrPartition;
            let forgive = |refusal| {
                if is_gone(&refusal) {
                    Ok(())
                } else {
                    Err(refusal)
                }
            };
            results.map(|result| result.or_else(forgive)).collect()
        }
    }
}

/// Initializes those of the states that their share coordinator no longer has. Returns a result for
/// each key.
async fn restore(keys: Vec<SharePartitionKey>, persister: &Persister) -> Vec<Result<(), Refusal>> {
    let summaries = persister.read_summary(keys.clone()).await;
    let mut results = Vec::new();
    let mut places = Vec::new();
    let mut lost = Vec::new();
    for (key, summary) in keys.into_iter().zip(summaries) {
        if summary == Ok(StateSummary::UNKNOWN) {
            places.push(results.len());
            // The state may have been created since the summary was read. The lowest state epoch
            // ensures that this request cannot replace it.
            lost.push(InitializeState {
                key,
                state_epoch: 1,
                start_offset: NO_START_OFFSET,
            });
        }
        results.push(summary.map(drop));
    }
    if let Some(first) = lost.first() {
        warn!(
            group = &*first.key.group,
            partitions = lost.len(),
            data_at_risk = true,
            "states of a share group were lost, and begin again at share.auto.offset.reset"
        );
        for (at, result) in places.into_iter().zip(persister.initialize(lost).await) {
            results[at] = result;
        }
    }
    results
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testkit::{TestGroupNode, new_topic_records, topic_id};
    use barnabas_metadata::names::SHARE_GROUP_STATE_TOPIC;

    /// A node with a share coordinator, and with a topic of two partitions.
    fn node_with_topic() -> TestGroupNode {
        let mut node = TestGroupNode::start(&[]);
        let mut records = new_topic_records("t", topic_id(1), 2);
        records.extend(new_topic_records(SHARE_GROUP_STATE_TOPIC, topic_id(2), 1));
        let (image, changes) = node.apply_metadata(&records);
        node.replicas.apply_metadata_changes(&image, &changes);
        node
    }

    fn key(topic: u8, partition: i32) -> SharePartitionKey {
        SharePartitionKey {
            group: "g".into(),
            topic_id: topic_id(topic),
            partition,
        }
    }

    async fn errors_of(change: StateChange, persister: &Arc<Persister>) -> Vec<Option<ErrorCode>> {
        let results = execute(change, persister).await.into_iter();
        results.map(|result| Some(result.err()?.code)).collect()
    }

    #[tokio::test]
    async fn the_state_in_a_deleted_topic_counts_as_deleted_and_other_refusals_stay() {
        let node = node_with_topic();
        let deletion = StateChange::Delete(vec![key(1, 0), key(7, 0), key(1, -1)]);
        let errors = errors_of(deletion, &node.new_persister()).await;
        assert_eq!(errors, [None, None, Some(ErrorCode::InvalidRequest)]);
    }

    #[tokio::test]
    async fn only_lost_states_are_initialized_again() {
        let node = node_with_topic();
        let persister = node.new_persister();
        let kept = InitializeState {
            key: key(1, 0),
            state_epoch: 3,
            start_offset: 50,
        };
        persister.initialize(vec![kept]).await.remove(0).unwrap();
        let keys = vec![key(1, 0), key(1, 1)];
        let errors = errors_of(StateChange::Restore(keys.clone()), &persister).await;
        assert_eq!(errors, [None, None]);
        let summaries = persister.read_summary(keys).await.into_iter().flatten();
        let states = Vec::from_iter(summaries.map(|it| (it.state_epoch, it.start_offset)));
        assert_eq!(states, [(3, 50), (1, NO_START_OFFSET)]);
    }
}
