//! Tests of the lookup of epoch ends while leaders are not ready.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::FutureExt;
use kafka_protocol::messages::offset_for_leader_epoch_response::{
    EpochEndOffset, OffsetForLeaderTopicResult,
};
use kafka_protocol::messages::{OffsetForLeaderEpochRequest, OffsetForLeaderEpochResponse};

use crate::epoch_ends::{EpochEnds, LogEpoch};
use crate::fake_broker::{FakeBroker, OTHER_NODE, in_small_steps, remote_topic};
use crate::testkit::{NODE_ID, TestGroupNode, new_topic_records, topic_id};
use barnabas_base::LeaderEpoch;
use barnabas_client::NodeConnector;
use barnabas_metadata::record::PartitionChangeRecord;
use barnabas_os::clock;
use barnabas_protocol::error::ErrorCode;

type Leader = Arc<FakeBroker<OffsetForLeaderEpochRequest>>;

fn epoch_ends(node: &TestGroupNode) -> EpochEnds {
    let image = Arc::new(node.image.clone());
    let image = Arc::new(move || image.clone());
    let connector = NodeConnector::new("PLAINTEXT", None);
    EpochEnds::new(NODE_ID, node.replicas.clone(), connector, image)
}

fn epoch_of(index: i32, epoch: i32) -> LogEpoch {
    LogEpoch {
        topic: topic_id(1),
        index,
        epoch: LeaderEpoch(epoch),
    }
}

/// Starts the leader of four partitions. `end_of` returns its result for each.
fn start_leader(
    node: &mut TestGroupNode,
    end_of: impl Fn(i32) -> Result<i64, ErrorCode> + Send + Sync + 'static,
) -> Leader {
    let result = move |index| {
        let result = EpochEndOffset::default().with_partition(index);
        match end_of(index) {
            Ok(offset) => result.with_end_offset(offset),
            Err(code) => result.with_error_code(code.code()),
        }
    };
    let leader = FakeBroker::start(&node.tasks, move |request: &OffsetForLeaderEpochRequest| {
        let topics = request.topics.iter().map(|topic| {
            let results = topic.partitions.iter().map(|it| result(it.partition));
            OffsetForLeaderTopicResult::default()
                .with_topic(topic.topic.clone())
                .with_partitions(results.collect())
        });
        OffsetForLeaderEpochResponse::default().with_topics(topics.collect())
    });
    node.apply_metadata(&[leader.registration()]);
    node.apply_metadata(&remote_topic("t", 1, 4, OTHER_NODE));
    leader
}

/// The partitions in each request since the last call.
fn asked_partitions(leader: &Leader) -> Vec<Vec<i32>> {
    let requests = leader.take_requests().into_iter();
    let topics = requests.flat_map(|it| it.topics);
    let indexes = topics.map(|topic| topic.partitions.iter().map(|it| it.partition).collect());
    indexes.collect()
}

#[tokio::test(start_paused = true)]
async fn one_request_asks_for_all_partitions_and_the_next_for_those_that_were_not_ready() {
    let mut node = TestGroupNode::start(&[]);
    let is_ready = AtomicBool::new(false);
    let leader = start_leader(&mut node, move |index| match index {
        0 => Ok(10),
        1 if is_ready.swap(true, Ordering::Relaxed) => Ok(11),
        1 => Err(ErrorCode::UnknownLeaderEpoch),
        2 => Ok(-1),
        _ => Err(ErrorCode::KafkaStorageError),
    });
    let ends = epoch_ends(&node);
    let wanted = [0, 0, 1, 2, 3].map(|index| epoch_of(index, 4));
    let found = in_small_steps(ends.find(wanted.into())).await;
    let expected = [(epoch_of(0, 4), 10), (epoch_of(1, 4), 11)];
    assert_eq!(found, BTreeMap::from(expected));
    assert_eq!(asked_partitions(&leader), [vec![0, 1, 2, 3], vec![1]]);
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_never_becomes_ready_is_left_out_after_a_second() {
    let mut node = TestGroupNode::start(&[]);
    start_leader(&mut node, |_| Err(ErrorCode::NotLeaderOrFollower));
    let started = clock::now();
    let found = in_small_steps(epoch_ends(&node).find(vec![epoch_of(0, 4)])).await;
    assert!(found.is_empty());
    let waited = (clock::now() - started).as_millis();
    assert!((900..1100).contains(&waited), "{waited}");
}

#[tokio::test(start_paused = true)]
async fn a_lookup_waits_until_this_broker_has_applied_its_election() {
    let mut node = TestGroupNode::start(&[]);
    let (image, changes) = node.apply_metadata(&new_topic_records("t", topic_id(1), 1));
    node.replicas.apply_metadata_changes(&image, &changes);
    let election = PartitionChangeRecord {
        topic_id: topic_id(1),
        partition_id: 0,
        leader: NODE_ID,
        ..Default::default()
    };
    let (image, changes) = node.apply_metadata(&[election.into()]);
    let ends = epoch_ends(&node);
    let mut lookup = Box::pin(ends.find(vec![epoch_of(0, 1)]));
    assert_eq!(lookup.as_mut().now_or_never(), None);
    clock::sleep(Duration::from_millis(100)).await;
    node.replicas.apply_metadata_changes(&image, &changes);
    assert_eq!(lookup.await, BTreeMap::from([(epoch_of(0, 1), 0)]));
}
