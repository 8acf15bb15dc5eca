//! Tests of the writer with a dead-letter topic or a controller that refuses its requests.

use std::sync::Arc;

use kafka_protocol::messages::create_topics_response::CreatableTopicResult;
use kafka_protocol::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use kafka_protocol::messages::{
    CreateTopicsRequest, CreateTopicsResponse, ProduceRequest, ProduceResponse,
};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::writer::NotWritten;
use super::{Cause, DeadLetterWriter, DeadRange};
use crate::fake_broker::{FakeBroker, OTHER_NODE, remote_topic};
use crate::leaders::append_locally;
use crate::share_state::SharePartitionKey;
use crate::testkit::{NODE_ID, TestGroupNode, new_topic_records, topic_id};
use barnabas_base::LeaderEpoch;
use barnabas_client::{ControllerLocation, ControllerRoute, HostAndPort, NodeConnector};
use barnabas_config::share::{ACCEPTS_DEAD_LETTERS, DEAD_LETTER_TOPIC};
use barnabas_metadata::image::MetadataImage;
use barnabas_metadata::image::configs::ResourceType;
use barnabas_metadata::image::features::{DEAD_LETTERS_LEVEL, SHARE_VERSION};
use barnabas_metadata::record::{ConfigRecord, FeatureLevelRecord, Record};
use barnabas_protocol::error::ErrorCode;
use barnabas_protocol::records::batch::Batch;
use barnabas_protocol::records::build::BatchBuilder;
use barnabas_protocol::records::record::Records;

const TARGET: &str = "dlq.g";
const RECORDS: u8 = 10;
const CREATES_TOPICS: (&str, &str) = ("errors.deadletterqueue.auto.create.topics.enable", "true");

/// A node on which the group `g` has given up all records of the topic `t`. Each value consists of
/// 1,000 copies of its offset.
struct Story {
    node: TestGroupNode,
    image: Arc<Mutex<Arc<MetadataImage>>>,
    controller: Option<HostAndPort>,
}

impl Story {
    async fn start(options: &[(&str, &str)]) -> Self {
        let mut story = Self {
            node: TestGroupNode::start(options),
            image: Arc::default(),
            controller: None,
        };
        let level = FeatureLevelRecord {
            name: SHARE_VERSION.to_owned(),
            feature_level: DEAD_LETTERS_LEVEL,
        };
        let copies = "errors.deadletterqueue.copy.record.enable";
        story.apply(&new_topic_records("t", topic_id(1), 1));
        story.apply(&[
            level.into(),
            option(ResourceType::Group, "g", DEAD_LETTER_TOPIC, TARGET),
            option(ResourceType::Group, "g", copies, "true"),
        ]);
        let mut batch = BatchBuilder::new(0);
        for offset in 0..RECORDS {
            batch.append(0, None, Some(&[offset; 1000]), &[]);
        }
        let source = story.node.replicas.partition(topic_id(1), 0).unwrap();
        let batch = batch.build().unwrap().into();
        let appended = append_locally(source, LeaderEpoch(0), batch, u16::MAX);
        appended.await.unwrap();
        story
    }

    fn apply(&mut self, records: &[Record]) {
        let (image, changes) = self.node.apply_metadata(records);
        self.node.replicas.apply_metadata_changes(&image, &changes);
        *self.image.lock() = image;
    }

    /// Starts another broker. `check` gets the first byte of each value in a batch, and decides
    /// whether the batch is stored. Returns these bytes of all stored batches.
    fn start_leader(
        &mut self,
        check: impl Fn(&[u8]) -> ErrorCode + Send + Sync + 'static,
    ) -> Arc<Mutex<Vec<u8>>> {
        let stored = Arc::new(Mutex::new(Vec::new()));
        let log = stored.clone();
        let leader = FakeBroker::start(&self.node.tasks, move |request: &ProduceRequest| {
            let values = first_bytes_of_values(request);
            let code = check(&values);
            if code == ErrorCode::None {
                log.lock().extend(values);
            }
            let result = PartitionProduceResponse::default().with_error_code(code.code());
            let topic = TopicProduceResponse::default().with_partition_responses(vec![result]);
            ProduceResponse::default().with_responses(vec![topic])
        });
        self.apply(&[leader.registration()]);
        stored
    }

    /// Starts a controller that answers with this code. Meanwhile, `records` reach this node.
    fn start_controller(&mut self, code: ErrorCode, records: &[Record]) {
        let (next, _) = self.node.apply_metadata(records);
        let image = self.image.clone();
        let controller = FakeBroker::start(&self.node.tasks, move |_: &CreateTopicsRequest| {
            *image.lock() = next.clone();
            let result = CreatableTopicResult::default().with_error_code(code.code());
            CreateTopicsResponse::default().with_topics(vec![result])
        });
        self.controller = Some(controller.address.clone());
    }

    async fn write(&self) -> Result<(), NotWritten> {
        let location = self.controller.clone().map(|address| ControllerLocation {
            id: OTHER_NODE,
            epoch: LeaderEpoch(1),
            address,
        });
        let route = ControllerRoute {
            node_id: NODE_ID,
            location: watch::channel(location).1,
            connector: NodeConnector::new("PLAINTEXT", None),
            local: None,
        };
        let image = self.image.clone();
        let writer = DeadLetterWriter::new(
            self.node.options.clone(),
            self.node.replicas.clone(),
            (&route.connector, route.channel()),
            Arc::new(move || image.lock().clone()),
        );
        let key = SharePartitionKey {
            group: "g".into(),
            topic_id: topic_id(1),
            partition: 0,
        };
        let range = DeadRange {
            first_offset: 0,
            last_offset: i64::from(RECORDS) - 1,
            delivery_count: 1,
            cause: Cause::Rejected,
        };
        writer.write(&key, &[range]).await
    }
}

fn option(kind: ResourceType, resource: &str, name: &str, value: &str) -> Record {
    Record::from(ConfigRecord {
        resource_type: kind.code(),
        resource_name: resource.to_owned(),
        name: name.to_owned(),
        value: Some(value.to_owned()),
    })
}

/// The records that create a dead-letter topic on the other broker.
fn remote_target(name: &str) -> Vec<Record> {
    let mut records = remote_topic(name, 2, 1, OTHER_NODE);
    records.push(option(
        ResourceType::Topic,
        name,
        ACCEPTS_DEAD_LETTERS,
        "true",
    ));
    records
}

/// A letter without a value counts as 255.
fn first_bytes_of_values(request: &ProduceRequest) -> Vec<u8> {
    let bytes = request.topic_data[0].partition_data[0].records.as_ref();
    let batch = Batch::parse(bytes.unwrap()).unwrap();
    let records = Records::decompress(&batch, 1 << 20).unwrap();
    let values = records.iter().map(|it| it.unwrap().value);
    values.map(|it| it.map_or(u8::MAX, |it| it[0])).collect()
}

fn all_values() -> Vec<u8> {
    (0..RECORDS).collect()
}

fn missing_from(first_missing: i64) -> Result<(), NotWritten> {
    Err(NotWritten { first_missing })
}

#[tokio::test]
async fn a_leader_with_a_lower_size_limit_gets_each_letter_once_in_smaller_batches() {
    let mut story = Story::start(&[]).await;
    let stored = story.start_leader(|values| match values.len() {
        ..=3 => ErrorCode::None,
        _ => ErrorCode::MessageTooLarge,
    });
    story.apply(&remote_target(TARGET));
    assert_eq!(story.write().await, Ok(()));
    assert_eq!(*stored.lock(), all_values());
}

#[tokio::test]
async fn an_attempt_ends_at_the_first_letter_that_the_leader_refuses() {
    for refusal in [ErrorCode::NotLeaderOrFollower, ErrorCode::NotEnoughReplicas] {
        let mut story = Story::start(&[]).await;
        let stored = story.start_leader(move |values| match values {
            [4] => refusal,
            [_] => ErrorCode::None,
            _ => ErrorCode::RecordListTooLarge,
        });
        story.apply(&remote_target(TARGET));
        assert_eq!(story.write().await, missing_from(4));
        assert_eq!(*stored.lock(), [0, 1, 2, 3]);
    }
}

#[tokio::test]
async fn an_attempt_ends_if_not_even_a_letter_without_a_value_fits() {
    let mut story = Story::start(&[]).await;
    story.apply(&new_topic_records(TARGET, topic_id(2), 1));
    story.apply(&[
        option(ResourceType::Topic, TARGET, ACCEPTS_DEAD_LETTERS, "true"),
        option(ResourceType::Topic, TARGET, "max.message.bytes", "100"),
    ]);
    assert_eq!(story.write().await, missing_from(0));

    let larger = option(ResourceType::Topic, TARGET, "max.message.bytes", "500");
    story.apply(&[larger]);
    assert_eq!(story.write().await, Ok(()));
    let target = story.node.replicas.partition(topic_id(2), 0).unwrap();
    assert_eq!(target.high_watermark(), i64::from(RECORDS));
}

#[tokio::test]
async fn a_topic_without_the_prefix_gets_no_letters() {
    let mut story = Story::start(&[]).await;
    let stored = story.start_leader(|_| ErrorCode::None);
    story.apply(&remote_target("orders"));
    story.apply(&[option(
        ResourceType::Group,
        "g",
        DEAD_LETTER_TOPIC,
        "orders",
    )]);
    assert_eq!(story.write().await, missing_from(0));
    assert!(stored.lock().is_empty());
}

#[tokio::test]
async fn a_missing_topic_is_requested_only_if_allowed_and_may_be_created_by_another_broker() {
    for (options, code, expected) in [
        (&[][..], ErrorCode::None, missing_from(0)),
        (
            &[CREATES_TOPICS],
            ErrorCode::PolicyViolation,
            missing_from(0),
        ),
        (&[CREATES_TOPICS], ErrorCode::TopicAlreadyExists, Ok(())),
    ] {
        let mut story = Story::start(options).await;
        let stored = story.start_leader(|_| ErrorCode::None);
        story.start_controller(code, &remote_target(TARGET));
        assert_eq!(story.write().await, expected, "{code:?}");
        assert_eq!(*stored.lock() == all_values(), expected.is_ok());
    }
}
