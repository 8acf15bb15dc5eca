//! Injected errors reach the response of every API of clients, and only the parts that they hit.

use std::fmt::Debug;
use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::*;
use kafka_protocol::protocol::Request;

use super::access_cases_test::{cases, id_of_t, text};
use super::access_test::TestBroker;
use super::new_request_controls;
use super::table::all_apis;
use super::table::tests::{refuses, small_bytes};
use barnabas_api_common::definition::{Api, find_api};
use barnabas_api_faults::RequestControls;
use barnabas_api_faults::client_api;
use barnabas_api_faults::journal::{Entry, Outcome};
use barnabas_api_faults::rule::{Effects, Rule};
use barnabas_api_faults::selection::Match;
use barnabas_protocol::error::ErrorCode::{
    self, NotCoordinator, PolicyViolation, RebootstrapRequired, UnstableOffsetCommit,
};

struct Story {
    controls: Arc<RequestControls>,
    broker: TestBroker,
}

impl Story {
    async fn new() -> Self {
        let controls = new_request_controls();
        let broker = TestBroker::controlled(controls.clone()).await;
        Self { controls, broker }
    }

    /// Replaces all rules, and clears the journal.
    fn fail(&self, selection: &str, code: ErrorCode) {
        self.controls.clear();
        let rule = Rule {
            selection: serde_json::from_str(selection).unwrap(),
            effects: Effects {
                error: Some(code),
                throttle_ms: 7,
                ..Effects::default()
            },
            ..Rule::default()
        };
        self.controls.faults.add(rule).unwrap();
    }

    fn entry(&self) -> Option<Entry> {
        let journal = self.controls.journal.query(&Match::default(), 0, 1);
        journal.unwrap().entries.pop()
    }

    /// Checks that the rule fails one result of the response, and that no result is lost or added.
    async fn fails_one<R>(&self, selection: &str, version: i16, request: &R)
    where
        R: Request<Response: Debug>,
    {
        self.fail(selection, PolicyViolation);
        let hit = format!("{:?}", self.broker.send_version(request, version).await);
        self.controls.clear();
        let usual = format!("{:?}", self.broker.send_version(request, version).await);
        assert_eq!(hit.matches("error_code: 44").count(), 1, "{hit}");
        let results =
            |text: &str| ["error_code", "partitions: ["].map(|it| text.matches(it).count());
        assert_eq!(results(&hit), results(&usual), "{hit}\n{usual}");
    }
}

#[tokio::test]
async fn the_request_of_each_api_gets_the_error_or_is_exempt() {
    let story = Story::new().await;
    for case in cases() {
        let api = find_api(all_apis(), case.key).unwrap();
        story.fail("{}", PolicyViolation);
        let frame = story.broker.call((case.frame)()).await.unwrap();
        let response = (case.format_response)(frame, api.max);
        let is_exempt = api.handlers.broker.is_none()
            || api.name().contains("ShareGroupState")
            || [
                "WriteTxnMarkers",
                "AddPartitionsToTxn",
                "RegistryMessage",
                "ConsoleMessage",
                "BackupMessage",
                "RestoreRecords",
            ]
            .contains(&api.name());
        assert_eq!(
            response.contains("error_code: 44"),
            !is_exempt,
            "{response}"
        );
        assert_eq!(story.entry().is_none(), is_exempt, "{response}");
    }
}

#[tokio::test]
async fn random_requests_of_every_version_get_the_error_if_they_count_as_hits() {
    let story = Story::new().await;
    let bodies = Vec::from_iter((0..400).map(small_bytes));
    let mut hit_versions = 0;
    // A fetch without partitions is not hit, and would wait.
    let is_tested = |api: &&Api| client_api(api.key).is_some() && api.name() != "Fetch";
    for api in all_apis().iter().filter(is_tested) {
        for version in api.min..=api.max {
            for body in bodies.iter().filter(|body| refuses(api.key, body, version)) {
                story.fail("{}", PolicyViolation);
                let response = story.broker.call(frame(api, version, body)).await;
                let Some(entry) = story.entry().filter(|it| it.fault.is_some()) else {
                    continue;
                };
                assert_eq!(entry.errors, [PolicyViolation], "{entry:?}");
                if entry.outcome == Outcome::Responded {
                    assert!(response.is_some(), "{entry:?}");
                    hit_versions += 1;
                    break;
                }
                // Only a Produce request with acks=0 has no response.
                assert_eq!(api.name(), "Produce");
            }
        }
    }
    // Random bytes seldom form nested lists in the versions with fixed-size lengths.
    assert!(hit_versions > 150, "{hit_versions}");
}

fn frame(api: &Api, version: i16, body: &[u8]) -> Bytes {
    let mut frame = BytesMut::new();
    frame.put_i16(api.key);
    frame.put_i16(version);
    frame.put_slice(&[0, 0, 0, 7, 0, 0]);
    frame.put_bytes(0, usize::from((api.is_flexible)(version)));
    frame.put_slice(body);
    frame.freeze()
}

/// A message with the given fields. Messages are non-exhaustive, so they have no literals.
macro_rules! new {
    ($type:ty { $($field:ident: $value:expr),* }) => {
        filled(|it: &mut $type| { $(it.$field = $value;)* })
    };
}

fn filled<T: Default>(fill: impl FnOnce(&mut T)) -> T {
    let mut value = T::default();
    fill(&mut value);
    value
}

/// One item for each of the names `t` and `u`.
macro_rules! t_and_u {
    ($type:ty { $name:ident $(, $field:ident: $value:expr)* }) => {
        Vec::from(["t", "u"].map(|name| new!($type { $name: text(name).into() $(, $field: $value)* })))
    };
}

/// One item for each of the partitions 0 and 1.
macro_rules! two {
    ($type:ty { $index:ident }) => {
        Vec::from([0, 1].map(|index| new!($type { $index: index })))
    };
}

const PARTITION: &str = r#"{"topic":"t","partition":0}"#;
const TOPIC: &str = r#"{"topic":"t"}"#;
const GROUP: &str = r#"{"group":"t"}"#;

#[tokio::test]
#[rustfmt::skip]
async fn an_error_hits_one_partition_of_a_request() {
    let story = Story::new().await;
    for version in 3..=12 {
        use produce_request::*;
        let topic_data = t_and_u!(TopicProduceData { name, partition_data: two!(PartitionProduceData { index }) });
        story.fails_one(PARTITION, version, &new!(ProduceRequest { acks: 1, topic_data: topic_data })).await;
    }
    for version in 4..=18 {
        use fetch_request::*;
        let mut topics = t_and_u!(FetchTopic { topic, partitions: two!(FetchPartition { partition }) });
        topics[0].topic_id = id_of_t().0.into();
        topics[1].topic_id = uuid::Uuid::max();
        story.fails_one(PARTITION, version, &new!(FetchRequest { topics: topics })).await;
    }
    for version in 1..=10 {
        use list_offsets_request::*;
        let topics = t_and_u!(ListOffsetsTopic { name, partitions: two!(ListOffsetsPartition { partition_index }) });
        story.fails_one(PARTITION, version, &new!(ListOffsetsRequest { replica_id: BrokerId(-1), topics: topics })).await;
    }
    for version in 0..=13 {
        let all = new!(MetadataRequest { topics: (version == 0).then(Vec::new) });
        story.fails_one(PARTITION, version, &all).await;
    }
    for version in 2..=9 {
        use offset_commit_request::*;
        let topics = t_and_u!(OffsetCommitRequestTopic { name, partitions: two!(OffsetCommitRequestPartition { partition_index }) });
        story.fails_one(PARTITION, version, &new!(OffsetCommitRequest { group_id: text("g").into(), topics: topics })).await;
    }
    for version in 1..=9 {
        story.fails_one(r#"{"group":"t","topic":"t","partition":0}"#, version, &offset_fetch(version)).await;
    }
    {
        use offset_delete_request::*;
        let topics = t_and_u!(OffsetDeleteRequestTopic { name, partitions: two!(OffsetDeleteRequestPartition { partition_index }) });
        story.fails_one(PARTITION, 0, &new!(OffsetDeleteRequest { group_id: text("g").into(), topics: topics })).await;
    }
    {
        use alter_share_group_offsets_request::*;
        let topics = t_and_u!(AlterShareGroupOffsetsRequestTopic { topic_name, partitions: two!(AlterShareGroupOffsetsRequestPartition { partition_index }) });
        story.fails_one(PARTITION, 0, &new!(AlterShareGroupOffsetsRequest { group_id: text("s").into(), topics: topics })).await;
    }
    {
        use txn_offset_commit_request::*;
        let topics = t_and_u!(TxnOffsetCommitRequestTopic { name, partitions: two!(TxnOffsetCommitRequestPartition { partition_index }) });
        story.fails_one(PARTITION, 3, &new!(TxnOffsetCommitRequest { topics: topics })).await;
    }
    {
        use delete_records_request::*;
        let topics = t_and_u!(DeleteRecordsTopic { name, partitions: two!(DeleteRecordsPartition { partition_index }) });
        story.fails_one(PARTITION, 2, &new!(DeleteRecordsRequest { topics: topics })).await;
    }
    {
        use offset_for_leader_epoch_request::*;
        let topics = t_and_u!(OffsetForLeaderTopic { topic, partitions: two!(OffsetForLeaderPartition { partition }) });
        story.fails_one(PARTITION, 4, &new!(OffsetForLeaderEpochRequest { topics: topics })).await;
    }
    {
        use alter_partition_reassignments_request::*;
        let topics = t_and_u!(ReassignableTopic { name, partitions: two!(ReassignablePartition { partition_index }) });
        story.fails_one(PARTITION, 1, &new!(AlterPartitionReassignmentsRequest { topics: topics })).await;
    }
    {
        use alter_replica_log_dirs_request::*;
        let topics = t_and_u!(AlterReplicaLogDirTopic { name, partitions: vec![0, 1] });
        story.fails_one(PARTITION, 2, &new!(AlterReplicaLogDirsRequest { dirs: vec![new!(AlterReplicaLogDir { topics: topics })] })).await;
    }
    let topics = t_and_u!(add_partitions_to_txn_request::AddPartitionsToTxnTopic { name, partitions: vec![0, 1] });
    story.fails_one(PARTITION, 3, &new!(AddPartitionsToTxnRequest { v3_and_below_topics: topics })).await;
    let topics = t_and_u!(describe_producers_request::TopicRequest { name, partition_indexes: vec![0, 1] });
    story.fails_one(PARTITION, 0, &new!(DescribeProducersRequest { topics: topics })).await;
    let topics = t_and_u!(elect_leaders_request::TopicPartitions { topic, partitions: vec![0, 1] });
    story.fails_one(PARTITION, 2, &new!(ElectLeadersRequest { topic_partitions: Some(topics) })).await;
    story.fails_one(PARTITION, 0, &DescribeTopicPartitionsRequest::default()).await;
}

#[tokio::test]
#[rustfmt::skip]
async fn an_error_hits_one_topic_group_or_transaction_of_a_request() {
    let story = Story::new().await;
    let groups = || vec![GroupId(text("t")), GroupId(text("u"))];
    story.fails_one(GROUP, 5, &new!(DescribeGroupsRequest { groups: groups() })).await;
    story.fails_one(GROUP, 2, &new!(DeleteGroupsRequest { groups_names: groups() })).await;
    story.fails_one(GROUP, 1, &new!(ConsumerGroupDescribeRequest { group_ids: groups() })).await;
    story.fails_one(GROUP, 1, &new!(ShareGroupDescribeRequest { group_ids: groups() })).await;
    let streams = barnabas_protocol::messages::streams_describe::StreamsGroupDescribeRequest { group_ids: vec!["t".into(), "u".into()], ..Default::default() };
    story.fails_one(GROUP, 1, &streams).await;
    let shares = t_and_u!(describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup { group_id });
    story.fails_one(GROUP, 0, &new!(DescribeShareGroupOffsetsRequest { groups: shares })).await;
    story.broker.send_version(&super::access_cases_test::alter_share_offsets(), 0).await;
    let topics = t_and_u!(delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic { topic_name });
    story.fails_one(r#"{"topic":"t"}"#, 0, &new!(DeleteShareGroupOffsetsRequest { group_id: text("s").into(), topics: topics })).await;
    story.fails_one(GROUP, 4, &new!(FindCoordinatorRequest { coordinator_keys: vec![text("t"), text("u")] })).await;
    let id = r#"{"transactional_id":"t"}"#;
    story.fails_one(id, 3, &new!(FindCoordinatorRequest { key_type: 1, key: text("t") })).await;
    story.fails_one(id, 0, &new!(DescribeTransactionsRequest { transactional_ids: vec![text("t").into(), text("x").into()] })).await;
    let topics = t_and_u!(create_topics_request::CreatableTopic { name });
    story.fails_one(TOPIC, 7, &new!(CreateTopicsRequest { topics: topics })).await;
    let topics = t_and_u!(create_partitions_request::CreatePartitionsTopic { name });
    story.fails_one(TOPIC, 3, &new!(CreatePartitionsRequest { topics: topics })).await;
    story.fails_one(TOPIC, 5, &new!(DeleteTopicsRequest { topic_names: vec![text("t").into(), text("u").into()] })).await;
    let topics = [id_of_t().0.into(), uuid::Uuid::max()].map(|id| new!(delete_topics_request::DeleteTopicState { name: None, topic_id: id }));
    story.fails_one(TOPIC, 6, &new!(DeleteTopicsRequest { topics: topics.into() })).await;
    let resources = t_and_u!(describe_configs_request::DescribeConfigsResource { resource_name, resource_type: 2 });
    story.fails_one(TOPIC, 4, &new!(DescribeConfigsRequest { resources: resources })).await;
    let resources = t_and_u!(alter_configs_request::AlterConfigsResource { resource_name, resource_type: 2 });
    story.fails_one(TOPIC, 2, &new!(AlterConfigsRequest { resources: resources })).await;
    let resources = t_and_u!(incremental_alter_configs_request::AlterConfigsResource { resource_name, resource_type: 32 });
    story.fails_one(GROUP, 1, &new!(IncrementalAlterConfigsRequest { resources: resources })).await;
}

#[tokio::test]
#[rustfmt::skip]
async fn an_error_hits_one_partition_of_a_topic_that_is_named_by_its_id() {
    use offset_commit_request::*;
    use offset_fetch_request::*;
    use txn_offset_commit_request::*;
    let story = Story::new().await;
    let ids = [id_of_t().into(), barnabas_coordinator::testkit::topic_id(2).into()];
    let topics = ids.map(|id| new!(OffsetCommitRequestTopic { topic_id: id, partitions: two!(OffsetCommitRequestPartition { partition_index }) }));
    story.fails_one(PARTITION, 10, &new!(OffsetCommitRequest { group_id: text("g").into(), topics: topics.into() })).await;
    let topics = ids.map(|id| new!(TxnOffsetCommitRequestTopic { topic_id: id, partitions: two!(TxnOffsetCommitRequestPartition { partition_index }) }));
    story.fails_one(PARTITION, 6, &new!(TxnOffsetCommitRequest { topics: topics.into() })).await;
    let topics = ids.map(|id| new!(OffsetFetchRequestTopics { topic_id: id, partition_indexes: vec![0, 1] }));
    let group = new!(OffsetFetchRequestGroup { group_id: text("g").into(), topics: Some(topics.into()) });
    story.fails_one(PARTITION, 10, &new!(OffsetFetchRequest { groups: vec![group] })).await;
}

/// Requests the partitions 0 and 1 of `t` and `u` for the group `t`, and since v8 also for `u`.
#[rustfmt::skip]
fn offset_fetch(version: i16) -> OffsetFetchRequest {
    use offset_fetch_request::*;
    if version < 8 {
        let topics = t_and_u!(OffsetFetchRequestTopic { name, partition_indexes: vec![0, 1] });
        return new!(OffsetFetchRequest { group_id: text("t").into(), topics: Some(topics) });
    }
    let topics = t_and_u!(OffsetFetchRequestTopics { name, partition_indexes: vec![0, 1] });
    new!(OffsetFetchRequest { groups: t_and_u!(OffsetFetchRequestGroup { group_id, topics: Some(topics.clone()) }) })
}

#[tokio::test]
async fn the_code_decides_between_the_group_and_its_partitions() {
    let story = Story::new().await;
    story.fail(r#"{"group":"t","topic":"u"}"#, NotCoordinator);
    let response = story.broker.send_version(&offset_fetch(9), 9).await;
    let groups = response.groups.iter();
    let groups = Vec::from_iter(groups.map(|it| (it.error_code, it.topics.len())));
    assert_eq!(groups, [(NotCoordinator.code(), 0), (0, 2)]);

    story.fail(GROUP, UnstableOffsetCommit);
    let response = story.broker.send_version(&offset_fetch(7), 7).await;
    let partitions = response.topics.iter().flat_map(|it| &it.partitions);
    let codes = Vec::from_iter(partitions.map(|it| it.error_code));
    assert_eq!(response.error_code, 0);
    assert_eq!(codes, [UnstableOffsetCommit.code(); 4]);
}

#[tokio::test]
async fn rebootstrap_required_needs_the_version_with_a_place_for_it() {
    let story = Story::new().await;
    story.fail(r#"{"api":"Metadata"}"#, RebootstrapRequired);
    let request = MetadataRequest::default();
    story.broker.send_version(&request, 12).await;
    assert_eq!(story.entry().unwrap().fault, None);
    let response = story.broker.send_version(&request, 13).await;
    assert_eq!(response.error_code, RebootstrapRequired.code());
}

#[tokio::test]
#[rustfmt::skip]
async fn a_repeated_topic_has_its_partitions_once() {
    let story = Story::new().await;
    let topic = new!(metadata_request::MetadataRequestTopic { name: Some(text("t").into()) });
    story.broker.send_version(&new!(MetadataRequest { topics: Some(vec![topic; 3]) }), 12).await;
    assert_eq!(story.entry().unwrap().request.parts.len(), 1);
    story.controls.clear();
    let topic = new!(describe_topic_partitions_request::TopicRequest { name: text("t").into() });
    story.broker.send_version(&new!(DescribeTopicPartitionsRequest { topics: vec![topic; 3] }), 0).await;
    assert_eq!(story.entry().unwrap().request.parts.len(), 1);
}
