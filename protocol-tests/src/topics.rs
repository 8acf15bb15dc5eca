//! Creates, changes and deletes topics, and changes the options of all kinds of resources.
//! A change that succeeds returns when all running brokers show it.

use std::collections::BTreeSet;

use kafka_protocol::messages::create_topics_request::CreatableTopicConfig;
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::DescribeConfigsResult;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::{
    CreateTopicsRequest, DeleteRecordsRequest, DeleteTopicsRequest, DescribeConfigsRequest,
    IncrementalAlterConfigsRequest,
};

use crate::timeouts::REQUEST_MS;
use crate::wire::{Connection, create_topics, metadata, str_bytes, topic_name};

/// Resource types (ConfigResource.Type).
pub const TOPIC: i8 = 2;
pub const BROKER: i8 = 4;
pub const BROKER_LOGGER: i8 = 8;
pub const CLIENT_METRICS: i8 = 16;
pub const GROUP: i8 = 32;

/// Operations on an option (AlterConfigOp.OpType).
pub const SET: i8 = 0;
pub const DELETE: i8 = 1;
pub const APPEND: i8 = 2;
pub const SUBTRACT: i8 = 3;

pub fn create_request(
    topic: &str,
    partitions: i32,
    options: &[(&str, &str)],
) -> CreateTopicsRequest {
    let mut request = create_topics(topic, partitions);
    let config = |(name, value): &(&str, &str)| {
        CreatableTopicConfig::default()
            .with_name(str_bytes(name))
            .with_value(Some(str_bytes(value)))
    };
    request.topics[0].configs = options.iter().map(config).collect();
    request
}

/// Creates a topic of one partition with these options and waits until the partition has a leader.
#[track_caller]
pub fn create_topic(client: &mut Connection, topic: &str, options: &[(&str, &str)]) {
    let response = client.call(7, &create_request(topic, 1, options));
    assert_eq!(response.topics[0].error_code, 0, "{:?}", response.topics[0]);
    client.wait_for_topic(topic, response.topics[0].topic_id);
    client.end_offset(topic, 0);
}

#[track_caller]
pub fn set_option(client: &mut Connection, topic: &str, name: &str, value: &str) {
    let error_code = alter_option(client, (TOPIC, topic), name, Some(value));
    assert_eq!(error_code, 0, "{topic} {name}={value}");
}

/// Sets an option of a resource, or resets it if there is no value, and returns the error code.
#[track_caller]
pub fn alter_option(
    client: &mut Connection,
    resource: (i8, &str),
    name: &str,
    value: Option<&str>,
) -> i16 {
    let operation = if value.is_some() { SET } else { DELETE };
    alter_options(client, resource, &[(name, operation, value)])
}

/// Changes options of a resource with one request and returns the error code.
#[track_caller]
pub fn alter_options(
    client: &mut Connection,
    (resource_type, resource): (i8, &str),
    changes: &[(&str, i8, Option<&str>)],
) -> i16 {
    let configs = changes.iter().map(|(name, operation, value)| {
        AlterableConfig::default()
            .with_name(str_bytes(name))
            .with_config_operation(*operation)
            .with_value(value.map(str_bytes))
    });
    let altered = AlterConfigsResource::default()
        .with_resource_type(resource_type)
        .with_resource_name(str_bytes(resource))
        .with_configs(configs.collect());
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![altered]);
    let error_code = client.call(1, &request).responses[0].error_code;
    // The levels of loggers are no metadata.
    if error_code == 0 && resource_type != BROKER_LOGGER {
        let request = describe_request((resource_type, resource));
        client.wait_for_effect(&format!("{changes:?}"), |client, _| {
            let described = client.try_call(4, &request)?.results.remove(0);
            // A broker refuses to describe the options of another one.
            Ok(described.error_code != 0 || changes.iter().all(|it| shows(&described, *it)))
        });
    }
    error_code
}

/// The request for all options of a resource.
pub fn describe_request((resource_type, name): (i8, &str)) -> DescribeConfigsRequest {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(resource_type)
        .with_resource_name(str_bytes(name))
        .with_configuration_keys(None);
    DescribeConfigsRequest::default().with_resources(vec![resource])
}

fn shows(
    described: &DescribeConfigsResult,
    (name, operation, value): (&str, i8, Option<&str>),
) -> bool {
    // DescribeConfigsResponse.ConfigSource
    let source = match described.resource_type {
        TOPIC => 1,
        BROKER if described.resource_name.is_empty() => 3,
        BROKER => 2,
        CLIENT_METRICS => 7,
        _ => 8,
    };
    let mut entries = described.configs.iter();
    let Some(entry) = entries.find(|it| &*it.name == name && it.config_source == source) else {
        return operation == DELETE;
    };
    let shown = list_items(entry.value.as_deref().unwrap_or_default());
    let given = list_items(value.unwrap_or_default());
    match operation {
        DELETE => false,
        _ if entry.is_sensitive => true,
        APPEND => shown.is_superset(&given),
        SUBTRACT => shown.is_disjoint(&given),
        _ => shown == given,
    }
}

/// Brokers describe lists and numbers in their own spelling.
fn list_items(value: &str) -> BTreeSet<String> {
    let items = value.split(',').map(str::trim).filter(|it| !it.is_empty());
    let normalize = |it: &str| {
        it.parse::<f64>()
            .map_or_else(|_| it.to_lowercase(), |it| it.to_string())
    };
    items.map(normalize).collect()
}

#[track_caller]
pub fn delete_topic(client: &mut Connection, topic: &str) {
    let named = DeleteTopicState::default().with_name(Some(topic_name(topic)));
    let request = DeleteTopicsRequest::default()
        .with_topics(vec![named])
        .with_timeout_ms(REQUEST_MS);
    let deleted = client.call(6, &request).responses.remove(0);
    assert_eq!(deleted.error_code, 0, "{topic}");
    client.wait_for_effect(&format!("the deletion of {topic}"), |client, _| {
        // A running client may already have created another topic with this name.
        let row = client.try_call(12, &metadata(topic))?.topics.remove(0);
        Ok(row.error_code != 0 || row.topic_id != deleted.topic_id)
    });
}

/// Deletes the records of partition 0 before an offset; -1 stands for the high watermark. Returns
/// the error code and the log start offset.
#[track_caller]
pub fn delete_records(client: &mut Connection, topic: &str, offset: i64) -> (i16, i64) {
    let response = client.call(2, &delete_records_request(topic, offset));
    let partition = &response.topics[0].partitions[0];
    (partition.error_code, partition.low_watermark)
}

pub fn delete_records_request(topic: &str, offset: i64) -> DeleteRecordsRequest {
    let partition = DeleteRecordsPartition::default().with_offset(offset);
    let topic = DeleteRecordsTopic::default()
        .with_name(topic_name(topic))
        .with_partitions(vec![partition]);
    DeleteRecordsRequest::default()
        .with_topics(vec![topic])
        .with_timeout_ms(REQUEST_MS)
}
