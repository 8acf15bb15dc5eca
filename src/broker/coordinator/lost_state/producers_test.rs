//! Stories of a producer whose coordinator may have lost records, while a partition is offline.

use std::sync::Arc;

use kafka_protocol::messages::{WriteTxnMarkersRequest, WriteTxnMarkersResponse};

use crate::fake_broker::{FakeBroker, OTHER_NODE, in_small_steps, remote_topic};
use crate::testkit::{NODE_ID, TestGroupNode, new_topic_records, topic_id};
use crate::txn::requests::{AddMode, AddPartitions, EndTransaction, InitProducer, ProducerEpoch};
use crate::txn_coordinator::TxnCoordinator;
use barnabas_base::{DirectoryId, LeaderEpoch, NodeId, ProducerId, TopicPartition};
use barnabas_metadata::names::TRANSACTION_STATE_TOPIC;
use barnabas_metadata::record::{PartitionRecord, Record, UncleanElection};
use barnabas_protocol::error::ErrorCode;

const FIRST: ProducerEpoch = ProducerEpoch {
    id: ProducerId(1),
    epoch: 0,
};

/// The records that create a topic whose only partition has one replica.
fn topic(name: &str, number: u8, replica: NodeId, leader: NodeId) -> Vec<Record> {
    let partition = PartitionRecord {
        topic_id: topic_id(number),
        partition_id: 0,
        replicas: vec![replica],
        isr: vec![replica],
        leader,
        leader_epoch: LeaderEpoch(0),
        directories: vec![DirectoryId::UNASSIGNED],
        unclean_elections: vec![UncleanElection {
            leader_epoch: LeaderEpoch(0),
            timestamp: 0,
        }],
        ..PartitionRecord::default()
    };
    let mut records = new_topic_records(name, topic_id(number), 0);
    records.push(partition.into());
    records
}

/// A coordinator that has loaded the producer [`FIRST`] after an unclean election. The topic `t`
/// has no leader. No broker is registered, so none is asked.
async fn after_election() -> (TestGroupNode, Arc<TxnCoordinator>) {
    let mut node = TestGroupNode::start(&[]);
    let mut records = topic(TRANSACTION_STATE_TOPIC, 1, NODE_ID, NODE_ID);
    records.extend(topic("t", 2, NodeId(2), NodeId(-1)));
    let (image, changes) = node.apply_metadata(&records);
    node.replicas.apply_metadata_changes(&image, &changes);
    assert_eq!(init(&node.new_txn_coordinator(), FIRST.id).await, FIRST);
    let coordinator = node.new_txn_coordinator();
    (node, coordinator)
}

async fn init(coordinator: &TxnCoordinator, unused_id: ProducerId) -> ProducerEpoch {
    let request = InitProducer {
        transactional_id: "x".into(),
        timeout_ms: 60_000,
        current: None,
        unused_id: Some(unused_id),
    };
    coordinator.send("x", request).await.unwrap().unwrap()
}

async fn add(coordinator: &TxnCoordinator, producer: ProducerEpoch, topic: &str) -> ErrorCode {
    let request = AddPartitions {
        transactional_id: "x".into(),
        producer,
        partitions: vec![TopicPartition::new(topic, 0)],
        mode: AddMode::ByProducer,
    };
    coordinator.add_partitions(&request).await[0]
}

/// Searches the logs as before the end of a transaction with transaction version 1.
async fn prepare_end(coordinator: &TxnCoordinator, commit: bool) {
    let end = EndTransaction {
        transactional_id: "x".into(),
        producer: FIRST,
        commit,
        bumps_epoch: false,
        unused_id: None,
    };
    coordinator.add_lost_partitions(end).await.unwrap();
}

#[tokio::test]
async fn only_the_first_new_producer_gets_another_id_while_a_log_cannot_be_searched() {
    let (_node, coordinator) = after_election().await;
    coordinator
        .skip_lost_epochs("x".into(), false)
        .await
        .unwrap();
    assert_eq!(add(&coordinator, FIRST, "t").await, ErrorCode::None);

    let (_node, coordinator) = after_election().await;
    for (unused_id, epoch) in [(2, 0), (3, 1)] {
        coordinator
            .skip_lost_epochs("x".into(), true)
            .await
            .unwrap();
        let producer = init(&coordinator, ProducerId(unused_id)).await;
        assert_eq!((producer.id, producer.epoch), (ProducerId(2), epoch));
    }
}

#[tokio::test]
async fn a_partition_that_an_abort_may_have_missed_is_not_added_in_the_same_epoch() {
    let (_node, coordinator) = after_election().await;
    prepare_end(&coordinator, false).await;
    assert_eq!(
        add(&coordinator, FIRST, "t").await,
        ErrorCode::ConcurrentTransactions
    );
    let next = init(&coordinator, ProducerId(2)).await;
    assert_eq!(
        add(&coordinator, FIRST, "t").await,
        ErrorCode::ProducerFenced
    );
    assert_eq!(add(&coordinator, next, "t").await, ErrorCode::None);
}

#[tokio::test]
async fn a_commit_or_a_deleted_topic_does_not_make_a_producer_wait() {
    let (_node, coordinator) = after_election().await;
    prepare_end(&coordinator, true).await;
    assert_eq!(add(&coordinator, FIRST, "t").await, ErrorCode::None);
    prepare_end(&coordinator, false).await;
    // The open transaction has this partition, so its abort will reach it.
    assert_eq!(add(&coordinator, FIRST, "t").await, ErrorCode::None);
    assert_eq!(add(&coordinator, FIRST, "deleted").await, ErrorCode::None);
}

#[tokio::test(start_paused = true)]
async fn a_broker_that_ignores_the_inquiry_does_not_make_a_producer_wait() {
    let (mut node, _) = after_election().await;
    let kafka = FakeBroker::start(&node.tasks, |_: &WriteTxnMarkersRequest| {
        WriteTxnMarkersResponse::default()
    });
    node.apply_metadata(&[kafka.registration()]);
    node.apply_metadata(&remote_topic("u", 3, 1, OTHER_NODE));
    let coordinator = node.new_txn_coordinator();
    coordinator.partial_aborts.insert("x".into(), FIRST);
    let added = in_small_steps(add(&coordinator, FIRST, "u")).await;
    assert_eq!(added, ErrorCode::None);
    assert_eq!(kafka.take_requests().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn no_log_is_searched_while_the_partial_abort_still_lacks_a_marker() {
    let (mut node, _) = after_election().await;
    let other = FakeBroker::start(&node.tasks, |_: &WriteTxnMarkersRequest| {
        WriteTxnMarkersResponse::default()
    });
    node.apply_metadata(&[other.registration()]);
    node.apply_metadata(&remote_topic("u", 3, 1, OTHER_NODE));
    let coordinator = node.new_txn_coordinator();
    assert_eq!(add(&coordinator, FIRST, "t").await, ErrorCode::None);
    let abort = EndTransaction {
        transactional_id: "x".into(),
        producer: FIRST,
        commit: false,
        bumps_epoch: false,
        unused_id: None,
    };
    coordinator.send("x", abort).await.unwrap().unwrap();
    coordinator.partial_aborts.insert("x".into(), FIRST);

    // The topic `t` has no leader, so the abort stays prepared.
    let added = in_small_steps(add(&coordinator, FIRST, "u")).await;
    assert_eq!(added, ErrorCode::ConcurrentTransactions);
    assert!(other.take_requests().is_empty());
}
