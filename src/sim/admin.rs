//! An administrator, who changes topics and features, moves replicas and leaders, and deletes old records.

use std::rc::Rc;

use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use kafka_protocol::messages::elect_leaders_request::TopicPartitions;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, BrokerId, CreateTopicsRequest, DeleteRecordsRequest,
    DeleteTopicsRequest, DescribeQuorumRequest, ElectLeadersRequest,
    IncrementalAlterConfigsRequest, UpdateFeaturesRequest,
};

use super::client::{Client, SERVER_TIMEOUT_MS, succeeded, text};
use super::cluster::REPLICATION_FACTOR;
use super::consumer::{CoordinatorKind, find_coordinator_of};
use super::node::CONTROLLER_PORT;
use super::producer;
use super::topics::{METADATA_TOPIC, PARTITIONS, TOPIC, TRANSACTIONAL_TOPIC};
use super::world::World;
use barnabas_base::logging::info;
use barnabas_metadata::image::configs::{Resource, ResourceType};
use barnabas_metadata::image::features::KRAFT_VERSION;
use barnabas_metadata::names::{GROUP_METADATA_TOPIC, TRANSACTION_STATE_TOPIC};
use barnabas_os::sim;
use barnabas_protocol::error::ErrorCode;

const LOGGER: &str = "barnabas::sim::admin";

/// How the names of the topics begin that are created during faults. They get no records.
pub(super) const NEW_TOPIC_PREFIX: &str = "topic-";

const COMPACTED_TOPICS: [&str; 2] = [GROUP_METADATA_TOPIC, TRANSACTION_STATE_TOPIC];

/// The election type in ElectLeaders.
const UNCLEAN_ELECTION: i8 = 1;

/// The operations in IncrementalAlterConfigs.
const SET: i8 = 0;
const DELETE: i8 = 1;

const TOPIC_ERRORS: &[ErrorCode] = &[
    ErrorCode::RequestTimedOut,
    ErrorCode::NotController,
    ErrorCode::InvalidReplicationFactor,
    // A broker repeats a forwarded request whose response is lost.
    ErrorCode::TopicAlreadyExists,
    ErrorCode::UnknownTopicOrPartition,
];

/// Creates the topics for records and those of the coordinators.
pub(super) async fn create_workload_topics(mut client: Client) {
    let mut topics = vec![(TOPIC, PARTITIONS), (TRANSACTIONAL_TOPIC, PARTITIONS)];
    if sim::one_in(2) {
        // With small segments, coordinators move between replicas that are being compacted.
        topics.extend(COMPACTED_TOPICS.map(|topic| (topic, 1)));
    }
    for (topic, partitions) in topics {
        ensure_topic(&client.world, topic, partitions).await;
    }
    for kind in [CoordinatorKind::Group, CoordinatorKind::Transaction] {
        client
            .retry(async |client| find_coordinator_of(client, kind).await)
            .await;
    }
}

/// Repeats the creation of a topic until its first partition has a leader.
pub(super) async fn ensure_topic(world: &Rc<World>, topic: &'static str, partitions: i32) {
    let create = async |client: &mut Client| {
        create_topic(client, topic, partitions, REPLICATION_FACTOR).await;
        client.leader(0).await
    };
    Client::of_topic(world, topic).retry(create).await;
}

/// Makes random changes until the repaired cluster has created a topic.
pub(super) async fn run(mut client: Client) {
    let world = client.world.clone();
    while !world.is_repaired.get() {
        world.pause(2000).await;
        match sim::below(9) {
            0 => create_new_topic(&mut client).await,
            1 => delete_topic(&mut client).await,
            2 => delete_records(&mut Client::new(&world)).await,
            3 => producer::new_producer_id(&mut client).await.map(drop),
            // This level moves the voters from the options into the metadata log.
            4 => upgrade(&mut client, KRAFT_VERSION, 1).await,
            5 | 6 => elect_preferred_leaders(&mut client).await,
            _ => reassign(&mut client).await,
        };
        describe_quorum(&mut client).await;
    }
    client.retry(create_new_topic).await;
}

async fn create_new_topic(client: &mut Client) -> Option<()> {
    let name = format!("{NEW_TOPIC_PREFIX}{}", sim::below(usize::MAX));
    create_topic(client, &name, 1, REPLICATION_FACTOR).await?;
    client.world.history.borrow_mut().created_topics.push(name);
    Some(())
}

pub(super) async fn create_topic(
    client: &mut Client,
    name: &str,
    partitions: i32,
    replicas: usize,
) -> Option<()> {
    let small_segments = CreatableTopicConfig::default()
        .with_name(text("internal.segment.bytes"))
        .with_value(Some(text(sim::pick(&["500", "2000"]))));
    let policy = if COMPACTED_TOPICS.contains(&name) {
        "compact"
    } else {
        "delete"
    };
    let policy = CreatableTopicConfig::default()
        .with_name(text("cleanup.policy"))
        .with_value(Some(text(policy)));
    let topic = CreatableTopic::default()
        .with_name(text(name))
        .with_num_partitions(partitions)
        .with_replication_factor(replicas.try_into().unwrap())
        .with_configs(vec![small_segments, policy]);
    let request = CreateTopicsRequest::default()
        .with_timeout_ms(SERVER_TIMEOUT_MS)
        .with_topics(vec![topic]);
    let response = client.call(client.any_broker(), &request).await?;
    succeeded(response.topics[0].error_code, TOPIC_ERRORS)
}

async fn delete_topic(client: &mut Client) -> Option<()> {
    let name = client.world.history.borrow_mut().created_topics.pop()?;
    delete_topic_by_name(client, &name).await?;
    client.world.history.borrow_mut().deleted_topics.push(name);
    Some(())
}

pub(super) async fn delete_topic_by_name(client: &mut Client, name: &str) -> Option<()> {
    let topic = DeleteTopicState::default().with_name(Some(text(name)));
    let request = DeleteTopicsRequest::default()
        .with_timeout_ms(SERVER_TIMEOUT_MS)
        .with_topics(vec![topic]);
    let response = client.call(client.any_broker(), &request).await?;
    succeeded(response.responses[0].error_code, TOPIC_ERRORS)
}

/// Raises the log start offset of partition 0. The other partitions keep all their records.
async fn delete_records(client: &mut Client) -> Option<()> {
    let leader = client.leader(0).await?;
    let offset = client
        .world
        .history
        .borrow_mut()
        .partition(0)
        .release_unneeded_records();
    delete_records_before(client, leader, offset).await
}

/// Sends DeleteRecords for partition 0 of the client's topic.
pub(super) async fn delete_records_before(
    client: &mut Client,
    leader: i32,
    offset: i64,
) -> Option<()> {
    request_deletion(client, leader, offset).await.map(drop)
}

/// Sends DeleteRecords to a leader, and returns the error code of the partition.
pub(super) async fn request_deletion(client: &mut Client, leader: i32, offset: i64) -> Option<i16> {
    info!(offset, "deleting records");
    let partition = DeleteRecordsPartition::default().with_offset(offset);
    let topic = DeleteRecordsTopic::default()
        .with_name(text(client.topic))
        .with_partitions(vec![partition]);
    let request = DeleteRecordsRequest::default()
        .with_timeout_ms(SERVER_TIMEOUT_MS)
        .with_topics(vec![topic]);
    Some(client.call(leader, &request).await?.topics[0].partitions[0].error_code)
}

/// Raises the level of a feature.
pub(super) async fn upgrade(client: &mut Client, feature: &str, level: i16) -> Option<()> {
    let update = FeatureUpdateKey::default()
        .with_feature(text(feature))
        .with_max_version_level(level);
    let request = UpdateFeaturesRequest::default()
        .with_timeout_ms(SERVER_TIMEOUT_MS)
        .with_feature_updates(vec![update]);
    let response = client.call(client.any_broker(), &request).await?;
    info!(code = response.error_code, "upgraded {feature}");
    // The leader refuses an upgrade of kraft.version until all voters have responded to it.
    let expected = [ErrorCode::RequestTimedOut, ErrorCode::InvalidUpdateVersion];
    succeeded(response.error_code, &expected)
}

pub(super) async fn elect_preferred_leaders(client: &mut Client) -> Option<()> {
    let request = ElectLeadersRequest::default()
        .with_timeout_ms(SERVER_TIMEOUT_MS)
        .with_topic_partitions(None);
    client.call(client.any_broker(), &request).await.map(drop)
}

/// Asks for any replica as the leader of a partition that has none.
pub(super) async fn elect_uncleanly(client: &mut Client, topic: &str, index: i32) -> Option<()> {
    info!("asking for an unclean election in {topic}-{index}");
    let partition = TopicPartitions::default()
        .with_topic(text(topic))
        .with_partitions(vec![index]);
    let request = ElectLeadersRequest::default()
        .with_election_type(UNCLEAN_ELECTION)
        .with_timeout_ms(SERVER_TIMEOUT_MS)
        .with_topic_partitions(Some(vec![partition]));
    client.call(client.any_broker(), &request).await.map(drop)
}

/// Repeats a small change of the metadata until the active controller has acknowledged it.
pub(super) async fn change_metadata(client: &mut Client) {
    grow_metadata(client, 1).await;
}

/// Like [`change_metadata`], for a change of this size.
pub(super) async fn grow_metadata(client: &mut Client, bytes: usize) {
    let change = async |client: &mut Client| {
        let controller = client.world.controller();
        try_change(client, controller, bytes).await
    };
    client.retry(change).await;
}

/// Asks one voter for a change of the metadata that has no effect on brokers.
pub(super) async fn try_change(client: &mut Client, voter: i32, bytes: usize) -> Option<()> {
    let name = format!("change-{}", sim::below(usize::MAX));
    let resource = Resource::new(ResourceType::ClientMetrics, name);
    set_option(client, voter, &resource, ("metrics", &"m".repeat(bytes))).await
}

/// Asks one voter to set an option. An acknowledged change must be committed.
pub(super) async fn set_option(
    client: &mut Client,
    voter: i32,
    resource: &Resource,
    (name, value): (&str, &str),
) -> Option<()> {
    change_option(client, voter, resource, (name, Some(value))).await
}

/// Like [`set_option`], but removes the option if there is no value.
pub(super) async fn change_option(
    client: &mut Client,
    voter: i32,
    resource: &Resource,
    (name, value): (&str, Option<&str>),
) -> Option<()> {
    let option = AlterableConfig::default()
        .with_name(text(name))
        .with_config_operation(if value.is_some() { SET } else { DELETE })
        .with_value(value.map(text));
    let change = AlterConfigsResource::default()
        .with_resource_type(resource.kind.code())
        .with_resource_name(text(&resource.name))
        .with_configs(vec![option]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![change]);
    let response = client
        .call_port((voter, CONTROLLER_PORT), &request, i16::MAX)
        .await?;
    let expected = [ErrorCode::NotController, ErrorCode::RequestTimedOut];
    succeeded(response.responses[0].error_code, &expected)?;
    let image = client.world.image();
    assert!(
        image.configs.option_value(resource, name) == value,
        "lost metadata: node {voter} has acknowledged a change that is not committed"
    );
    Some(())
}

/// Gives a partition random replicas. With three brokers, only the preferred leader changes.
async fn reassign(client: &mut Client) -> Option<()> {
    let mut brokers = client.world.cluster.brokers();
    let replicas = (0..REPLICATION_FACTOR).map(|_| brokers.swap_remove(sim::below(brokers.len())));
    let replicas: Vec<_> = replicas.collect();
    let request = reassignment(sim::pick(client.world.busy_partitions), Some(&replicas));
    client.call(client.any_broker(), &request).await.map(drop)
}

/// The request that gives a partition these replicas, or cancels its reassignment.
pub(super) fn reassignment(
    (name, index): (&str, i32),
    replicas: Option<&[i32]>,
) -> AlterPartitionReassignmentsRequest {
    info!(?replicas, "reassigning {name}-{index}");
    let partition = ReassignablePartition::default()
        .with_partition_index(index)
        .with_replicas(replicas.map(|ids| ids.iter().copied().map(BrokerId).collect()));
    let topic = ReassignableTopic::default()
        .with_name(text(name))
        .with_partitions(vec![partition]);
    AlterPartitionReassignmentsRequest::default()
        .with_timeout_ms(SERVER_TIMEOUT_MS)
        .with_topics(vec![topic])
}

/// Asks a random voter. If it leads, adds it to the history.
async fn describe_quorum(client: &mut Client) -> Option<()> {
    let voter = sim::pick(&client.world.cluster.voters());
    let topic = TopicData::default()
        .with_topic_name(text(METADATA_TOPIC))
        .with_partitions(vec![PartitionData::default()]);
    let request = DescribeQuorumRequest::default().with_topics(vec![topic]);
    let response = client
        .call_port((voter, CONTROLLER_PORT), &request, i16::MAX)
        .await?;
    let quorum = &response.topics[0].partitions[0];
    succeeded(quorum.error_code, &[ErrorCode::NotLeaderOrFollower])?;
    let mut history = client.world.history.borrow_mut();
    history.saw_leader((METADATA_TOPIC, 0), quorum.leader_epoch, quorum.leader_id.0);
    Some(())
}
