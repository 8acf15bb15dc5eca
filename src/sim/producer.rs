//! An idempotent producer, which repeats each batch until it is acknowledged.

use std::ops::Range;

use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{InitProducerIdRequest, ProduceRequest};

use super::client::{Client, SERVER_TIMEOUT_MS, VERSION_WITH_NAMES, succeeded, text};
use super::history::{Acknowledged, RecordId};
use super::node::BROKER_PORT;
use super::topics::TOPIC;
use barnabas_base::logging::debug;
use barnabas_os::{clock, sim};
use barnabas_protocol::error::ErrorCode;
use barnabas_protocol::records::build::BatchBuilder;

const LOGGER: &str = "barnabas::sim::producer";

pub(super) const PRODUCE_ERRORS: &[ErrorCode] = &[
    ErrorCode::NotLeaderOrFollower,
    ErrorCode::UnknownTopicOrPartition,
    ErrorCode::RequestTimedOut,
    ErrorCode::NotEnoughReplicas,
    ErrorCode::NotEnoughReplicasAfterAppend,
    ErrorCode::KafkaStorageError,
    // A former leader may lack the previous batch. If the current one does, progress ends.
    ErrorCode::OutOfOrderSequenceNumber,
];

/// Writes to a partition until the repaired cluster has acknowledged a new batch.
pub(super) async fn run(mut client: Client, partition: i32, acks: i16) {
    let world = client.world.clone();
    let producer = client.retry(new_producer_id).await;
    world
        .history
        .borrow_mut()
        .partition(partition)
        .needed_from
        .insert(Some(producer), 0);
    let mut sequences = 0..0;
    loop {
        let is_last = world.is_repaired.get();
        sequences = sequences.end..sequences.end + sim::pick(&[1, 2, 3]);
        let request = request(partition, producer, sequences.clone()).with_acks(acks);
        let base_offset = client
            .retry(async |client| send(client, partition, &request).await)
            .await;
        debug!(
            partition,
            producer,
            ?sequences,
            base_offset,
            "a batch was acknowledged"
        );
        {
            let mut history = world.history.borrow_mut();
            let history = history.partition(partition);
            for (offset, sequence) in (base_offset..).zip(sequences.clone()) {
                history.saw_record(offset, RecordId { producer, sequence });
            }
            history.needed_from.insert(Some(producer), base_offset);
        }
        if is_last {
            return;
        }
        world.pause(sim::pick(&[5, 2500, 2500])).await;
    }
}

/// Requests a producer id, which no client may have got before.
pub(super) async fn new_producer_id(client: &mut Client) -> Option<i64> {
    let request = InitProducerIdRequest::default().with_transactional_id(None);
    let response = client.call(client.any_broker(), &request).await?;
    succeeded(response.error_code, &[ErrorCode::CoordinatorLoadInProgress])?;
    let id = response.producer_id.0;
    let is_new = client.world.history.borrow_mut().producer_ids.insert(id);
    assert!(is_new, "producer id {id} was assigned twice");
    Some(id)
}

fn request(partition: i32, producer: i64, sequences: Range<i32>) -> ProduceRequest {
    let mut batch = BatchBuilder::new(0).producer(producer, 0, sequences.start);
    for sequence in sequences {
        let value = RecordId { producer, sequence }.value();
        batch.append(clock::wall_ms(), None, Some(&value), &[]);
    }
    produce_request(TOPIC, partition, batch)
}

pub(super) fn produce_request(topic: &str, partition: i32, batch: BatchBuilder) -> ProduceRequest {
    let partition = PartitionProduceData::default()
        .with_index(partition)
        .with_records(Some(batch.build().unwrap().into()));
    let topic = TopicProduceData::default()
        .with_name(text(topic))
        .with_partition_data(vec![partition]);
    ProduceRequest::default()
        .with_timeout_ms(SERVER_TIMEOUT_MS)
        .with_topic_data(vec![topic])
}

/// Returns the offset of the batch.
pub(super) async fn send(
    client: &mut Client,
    partition: i32,
    request: &ProduceRequest,
) -> Option<i64> {
    let leader = (client.leader(partition).await?, BROKER_PORT);
    let response = client
        .call_port(leader, request, VERSION_WITH_NAMES)
        .await?;
    let response = &response.responses[0].partition_responses[0];
    succeeded(response.error_code, PRODUCE_ERRORS)?;
    let batch = Acknowledged::Batch {
        topic: client.topic,
        partition,
        offset: response.base_offset,
    };
    client.world.history.borrow_mut().saw_acknowledged(batch);
    Some(response.base_offset)
}
