//! Tests of the transaction coordinator when another broker or the disk fails.

use std::sync::Arc;

use tokio::runtime::{Builder, Runtime};

use crate::fake_broker::{OTHER_NODE, remote_topic};
use crate::testkit::{TestGroupNode, new_topic_records, topic_id};
use crate::txn::requests::{AddMode, AddPartitions, InitProducer, Marker, ProducerEpoch};
use crate::txn_coordinator::TxnCoordinator;
use barnabas_base::{ProducerId, TopicPartition};
use barnabas_metadata::names::TRANSACTION_STATE_TOPIC;
use barnabas_metadata::record::NO_LEADER;
use barnabas_os::sim_disk::{self, Failure};
use barnabas_protocol::error::ErrorCode;

const PRODUCER: ProducerEpoch = ProducerEpoch {
    id: ProducerId(1),
    epoch: 0,
};

/// A coordinator on a node that leads the only partition of a topic.
fn leader_of(topic: &str) -> (TestGroupNode, Arc<TxnCoordinator>) {
    let mut node = TestGroupNode::start(&[]);
    let (image, changes) = node.apply_metadata(&new_topic_records(topic, topic_id(1), 1));
    node.replicas.apply_metadata_changes(&image, &changes);
    let coordinator = node.new_txn_coordinator();
    (node, coordinator)
}

fn runtime() -> Runtime {
    Builder::new_current_thread().enable_all().build().unwrap()
}

/// A runtime in which the first write or sync of each blocking thread fails.
fn runtime_with_broken_disk() -> Runtime {
    let mut builder = Builder::new_current_thread();
    builder.enable_all().on_thread_start(|| {
        sim_disk::start_recording();
        sim_disk::fail_after(0, Failure::Broken);
    });
    builder.build().unwrap()
}

#[tokio::test]
async fn an_addition_fails_with_a_retriable_error_while_its_coordinator_is_away() {
    // The other broker is not registered, so no request reaches it.
    for (leader, code) in [
        (OTHER_NODE, ErrorCode::NetworkException),
        (NO_LEADER, ErrorCode::CoordinatorNotAvailable),
    ] {
        let mut node = TestGroupNode::start(&[]);
        node.apply_metadata(&remote_topic(TRANSACTION_STATE_TOPIC, 1, 1, leader));
        let request = AddPartitions {
            transactional_id: "x".into(),
            producer: PRODUCER,
            partitions: vec![TopicPartition::new("t", 0), TopicPartition::new("t", 1)],
            mode: AddMode::VerifyOnly,
        };
        let coordinator = node.new_txn_coordinator();
        let codes = coordinator.add_partitions_anywhere(&request).await;
        assert_eq!(codes, [code; 2]);
        node.tasks.stop_and_wait().await;
        let codes = coordinator.add_partitions_anywhere(&request).await;
        assert_eq!(codes, [code; 2], "while this node stops");
    }
}

#[test]
fn state_that_cannot_be_synced_makes_the_producer_retry() {
    let healthy = runtime();
    let (_node, coordinator) = healthy.block_on(async { leader_of(TRANSACTION_STATE_TOPIC) });
    let init = InitProducer {
        transactional_id: "x".into(),
        timeout_ms: 60_000,
        current: None,
        unused_id: Some(PRODUCER.id),
    };
    let initialized = healthy.block_on(coordinator.send("x", init));
    initialized.unwrap().unwrap();
    let synced = runtime_with_broken_disk().block_on(coordinator.flush_state_of("x"));
    assert_eq!(synced, Err(ErrorCode::CoordinatorLoadInProgress));
}

#[test]
fn an_abort_marker_of_version_1_counts_only_once_it_is_synced() {
    let healthy = runtime();
    let (node, coordinator) = healthy.block_on(async { leader_of("t") });
    let name = TopicPartition::new("t", 0);
    let write = |commit| {
        let marker = Marker {
            producer: PRODUCER,
            commit,
            coordinator_epoch: 0,
            has_next_epoch: false,
            decided_ms: None,
            may_be_repeated: false,
        };
        coordinator.markers().write(&name, marker)
    };
    assert_eq!(healthy.block_on(write(true)), Ok(()));
    let written = runtime_with_broken_disk().block_on(write(false));
    assert_eq!(written, Err(ErrorCode::KafkaStorageError));
    // The append itself has succeeded.
    let partition = node.replicas.partition(topic_id(1), 0).unwrap();
    assert_eq!(partition.reader().log_end_offset(), 2);
}
