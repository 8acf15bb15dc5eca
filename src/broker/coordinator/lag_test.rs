//! Tests of the lookup of offsets at a leader that refuses some partitions.

use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use kafka_protocol::messages::{ListOffsetsRequest, ListOffsetsResponse};

use crate::fake_broker::{FakeBroker, OTHER_NODE, in_small_steps, remote_topic};
use crate::lag::LagLookup;
use crate::testkit::{NODE_ID, TestGroupNode};
use barnabas_base::TopicPartition;
use barnabas_client::NodeConnector;
use barnabas_os::clock;
use barnabas_protocol::error::ErrorCode;

/// Has an offset for partition 0, denies access to partition 1, and does not lead partition 2.
fn list_offsets(request: &ListOffsetsRequest) -> ListOffsetsResponse {
    let topic = &request.topics[0];
    let results = topic.partitions.iter().map(|it| {
        let result =
            ListOffsetsPartitionResponse::default().with_partition_index(it.partition_index);
        match it.partition_index {
            0 => result.with_offset(7),
            1 => result.with_error_code(ErrorCode::TopicAuthorizationFailed.code()),
            _ => result.with_error_code(ErrorCode::NotLeaderOrFollower.code()),
        }
    });
    let topic = ListOffsetsTopicResponse::default()
        .with_name(topic.name.clone())
        .with_partitions(results.collect());
    ListOffsetsResponse::default().with_topics(vec![topic])
}

#[tokio::test(start_paused = true)]
async fn refused_partitions_are_left_out_and_a_lasting_refusal_opens_a_new_connection() {
    let mut node = TestGroupNode::start(&[]);
    let leader = FakeBroker::start(&node.tasks, list_offsets);
    node.apply_metadata(&[leader.registration()]);
    let (image, _) = node.apply_metadata(&remote_topic("t", 1, 3, OTHER_NODE));
    let connector = NodeConnector::new("PLAINTEXT", None);
    let image = Arc::new(move || image.clone());
    let lookup = LagLookup::new(NODE_ID, node.replicas.clone(), connector, image);
    let look_up = async || {
        let mut wanted = Vec::from_iter((0..4).map(|index| TopicPartition::new("t", index)));
        wanted.push(TopicPartition::new("deleted", 0));
        let found = in_small_steps(lookup.high_watermarks(wanted)).await;
        assert_eq!(Vec::from_iter(found), [(TopicPartition::new("t", 0), 7)]);
        leader.connections()
    };
    for _ in 0..3 {
        assert_eq!(look_up().await, 1);
    }
    clock::sleep(Duration::from_secs(1)).await;
    assert_eq!(look_up().await, 1);
    // The new connection gets a second of its own.
    for _ in 0..3 {
        assert_eq!(look_up().await, 2);
    }
}
