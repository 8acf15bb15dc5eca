//! Creates, changes and deletes topics, and changes the options of all kinds of resources.

use kafka_protocol::messages::create_topics_request::CreatableTopicConfig;
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::{
    CreateTopicsRequest, DeleteRecordsRequest, DeleteTopicsRequest, IncrementalAlterConfigsRequest,
};

use crate::timeouts::REQUEST_MS;
use crate::wire::{Connection, create_topics, str_bytes, topic_name};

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
    let resource = AlterConfigsResource::default()
        .with_resource_type(resource_type)
        .with_resource_name(str_bytes(resource))
        .with_configs(configs.collect());
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    client.call(1, &request).responses[0].error_code
}

#[track_caller]
pub fn delete_topic(client: &mut Connection, topic: &str) {
    let request = DeleteTopicsRequest::default()
        .with_topic_names(vec![topic_name(topic)])
        .with_timeout_ms(REQUEST_MS);
    let response = client.call(5, &request);
    assert_eq!(response.responses[0].error_code, 0, "{topic}");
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
