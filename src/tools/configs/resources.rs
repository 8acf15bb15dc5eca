//! Options of topics, brokers, loggers, client metrics and groups (DescribeConfigs,
//! IncrementalAlterConfigs).

use std::collections::BTreeSet;

use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::{
    DescribeConfigsRequest, IncrementalAlterConfigsRequest, ListConfigResourcesRequest,
    ListGroupsRequest,
};
use kafka_protocol::protocol::StrBytes;

use super::changes::Changes;
use super::entities::{Entities, EntityType};
use super::failure::{Failure, request_error};
use crate::names::string;
use barnabas_base::order::OrderBy;
use barnabas_client::{Cluster, EndpointType, Target};
use barnabas_command::exception::Exception;
use barnabas_command::output::print_line;
use barnabas_metadata::names::validate_topic_name;
use barnabas_protocol::error::ErrorCode;

/// The names of the sources of a value, by their codes in the protocol.
const SOURCES: [&str; 9] = [
    "UNKNOWN",
    "DYNAMIC_TOPIC_CONFIG",
    "DYNAMIC_BROKER_CONFIG",
    "DYNAMIC_DEFAULT_BROKER_CONFIG",
    "STATIC_BROKER_CONFIG",
    "DEFAULT_CONFIG",
    "DYNAMIC_BROKER_LOGGER_CONFIG",
    "DYNAMIC_CLIENT_METRICS_CONFIG",
    "DYNAMIC_GROUP_CONFIG",
];

/// The operations of IncrementalAlterConfigs.
const SET: i8 = 0;
const DELETE: i8 = 1;

/// Prints the options of a resource, or of all resources of its type.
pub(super) async fn describe(
    cluster: &mut Cluster,
    entities: &Entities,
    resource_type: i8,
    with_defaults: bool,
) -> Result<(), Failure> {
    let kind = entities.main_type();
    let names = match entities.names.first() {
        Some(name) => {
            if !with_defaults && !exists(cluster, kind, name).await? {
                print_line(format_args!(
                    "The {} '{name}' doesn't exist and doesn't have dynamic config.",
                    kind.singular()
                ));
                return Ok(());
            }
            vec![name.clone()]
        }
        None => all_names(cluster, kind).await?,
    };
    for name in names {
        if name.is_empty() {
            let kind = kind.name();
            print_line(format_args!(
                "Default configs for {kind} in the cluster are:"
            ));
        } else {
            let which = if with_defaults { "All" } else { "Dynamic" };
            let kind = kind.singular();
            print_line(format_args!("{which} configs for {kind} {name} are:"));
        }
        let configs = configs_of(cluster, kind, resource_type, &name, with_defaults).await?;
        for config in configs {
            print_config(&config);
        }
    }
    Ok(())
}

fn print_config(config: &DescribeConfigsResourceResult) {
    let value = |value: &Option<StrBytes>| {
        let value = value.as_ref().map(ToString::to_string);
        value.unwrap_or_else(|| "null".to_owned())
    };
    let synonyms = config.synonyms.iter().map(|synonym| {
        let source = source_name(synonym.source);
        format!("{source}:{}={}", synonym.name, value(&synonym.value))
    });
    print_line(format_args!(
        "  {}={} sensitive={} synonyms={{{}}}",
        config.name,
        value(&config.value),
        config.is_sensitive,
        synonyms.collect::<Vec<_>>().join(", ")
    ));
}

fn source_name(code: i8) -> &'static str {
    let index = usize::try_from(code).unwrap_or_default();
    SOURCES.get(index).unwrap_or(&SOURCES[0])
}

/// Whether there is a resource with this name, or may be one that the client cannot list.
async fn exists(cluster: &mut Cluster, kind: EntityType, name: &str) -> Result<bool, Failure> {
    check_name(kind, name)?;
    let names = all_names(cluster, kind).await?;
    Ok(names.iter().any(|known| known == name)
        || (kind == EntityType::Groups && names_with_configs(cluster, kind).await?.is_none()))
}

fn check_name(kind: EntityType, name: &str) -> Result<(), Failure> {
    if kind != EntityType::Topics {
        return Ok(());
    }
    validate_topic_name(name).map_err(|refusal| Failure::invalid(refusal.message_or_default()))
}

/// The names of all resources of a type; an empty one stands for the defaults of all brokers.
async fn all_names(cluster: &mut Cluster, kind: EntityType) -> Result<Vec<String>, Failure> {
    let mut names = BTreeSet::new();
    match kind {
        EntityType::Topics => {
            let response = cluster.metadata(None).await?;
            let topics = response.topics.into_iter();
            names.extend(topics.filter_map(|topic| Some(topic.name?.to_string())));
        }
        EntityType::Groups => {
            for response in cluster.call_all(&ListGroupsRequest::default()).await? {
                Exception::check(response.error_code, None).map_err(request_error)?;
                let groups = response.groups.into_iter();
                names.extend(groups.map(|group| group.group_id.to_string()));
            }
            names.extend(names_with_configs(cluster, kind).await?.unwrap_or_default());
        }
        EntityType::Brokers | EntityType::BrokerLoggers => {
            let ids = cluster.brokers().keys().map(i32::to_string);
            return Ok(ids.chain([String::new()]).collect());
        }
        EntityType::ClientMetrics => {
            names.extend(names_with_configs(cluster, kind).await?.unwrap_or_default())
        }
        EntityType::Clients | EntityType::Users | EntityType::Ips => {}
    }
    Ok(names.into_iter().collect())
}

/// Returns `None` if the client may not list the groups that have options.
async fn names_with_configs(
    cluster: &mut Cluster,
    kind: EntityType,
) -> Result<Option<Vec<String>>, Failure> {
    let types = kind.resource_type().into_iter().collect();
    let request = ListConfigResourcesRequest::default().with_resource_types(types);
    let response = cluster.call(Target::Any, &request).await?;
    // A client may have permissions for its own group, and none for the list of all.
    let is_hidden = response.error_code == ErrorCode::ClusterAuthorizationFailed.code();
    if is_hidden && kind == EntityType::Groups {
        return Ok(None);
    }
    Exception::check(response.error_code, None).map_err(request_error)?;
    let resources = response.config_resources.into_iter();
    Ok(Some(
        resources.map(|one| one.resource_name.to_string()).collect(),
    ))
}

/// The broker that must handle requests for a resource.
fn target(kind: EntityType, name: &str) -> Target {
    let is_of_broker = matches!(kind, EntityType::Brokers | EntityType::BrokerLoggers);
    let id = name.parse().ok().filter(|_| is_of_broker);
    id.map_or(Target::Any, Target::Broker)
}

/// The options of one resource, sorted by name: those that were set for it, or all.
async fn configs_of(
    cluster: &mut Cluster,
    kind: EntityType,
    resource_type: i8,
    name: &str,
    with_defaults: bool,
) -> Result<Vec<DescribeConfigsResourceResult>, Failure> {
    if !name.is_empty() {
        check_name(kind, name)?;
    }
    let own_source = match kind {
        EntityType::Topics => Some("DYNAMIC_TOPIC_CONFIG"),
        EntityType::Brokers if name.is_empty() => Some("DYNAMIC_DEFAULT_BROKER_CONFIG"),
        EntityType::Brokers => Some("DYNAMIC_BROKER_CONFIG"),
        EntityType::ClientMetrics => Some("DYNAMIC_CLIENT_METRICS_CONFIG"),
        EntityType::Groups => Some("DYNAMIC_GROUP_CONFIG"),
        // A logger has one level, wherever it comes from.
        EntityType::BrokerLoggers => None,
        EntityType::Clients | EntityType::Users | EntityType::Ips => None,
    };
    let resource = DescribeConfigsResource::default()
        .with_resource_type(resource_type)
        .with_resource_name(string(name))
        .with_configuration_keys(None);
    let request = DescribeConfigsRequest::default()
        .with_resources(vec![resource])
        .with_include_synonyms(true);
    let response = cluster.call(target(kind, name), &request).await?;
    let mut configs = Vec::new();
    for result in response.results {
        let outcome = Exception::check(result.error_code, result.error_message.as_deref());
        outcome.map_err(request_error)?;
        configs.extend(result.configs);
    }
    if let Some(own_source) = own_source.filter(|_| !with_defaults) {
        configs.retain(|config| source_name(config.config_source) == own_source);
    }
    configs.order_by(|a, b| a.name.cmp(&b.name));
    Ok(configs)
}

/// Sets and removes options of one resource.
pub(super) async fn alter(
    cluster: &mut Cluster,
    kind: EntityType,
    resource_type: i8,
    name: &str,
    changes: &Changes,
) -> Result<(), Failure> {
    let existing = configs_of(cluster, kind, resource_type, name, false).await?;
    // Since Kafka 4.3, deleting an option that is not set succeeds.
    if kind == EntityType::BrokerLoggers {
        let named = changes.removed.iter().chain(changes.set.keys());
        let is_missing = |key: &&str| !existing.iter().any(|one| one.name.as_str() == *key);
        let unknown: Vec<&str> = named.map(String::as_str).filter(is_missing).collect();
        if !unknown.is_empty() {
            let unknown = unknown.join(",");
            return Err(Failure::invalid(format!(
                "Invalid broker logger(s): {unknown}"
            )));
        }
    }

    let operation = |key: &str, operation, value: &str| {
        AlterableConfig::default()
            .with_name(string(key))
            .with_config_operation(operation)
            .with_value(Some(string(value)))
    };
    let removed = changes.removed.iter().map(|key| operation(key, DELETE, ""));
    let set = changes.set.iter();
    let set = set.map(|(key, value)| operation(key, SET, value));
    let resource = AlterConfigsResource::default()
        .with_resource_type(resource_type)
        .with_resource_name(string(name))
        .with_configs(removed.chain(set).collect());
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    // Among controllers, only the active one stores options. Each has its own log levels.
    let is_stored = kind != EntityType::BrokerLoggers;
    let target = match cluster.endpoint_type() {
        EndpointType::Controller if is_stored => Target::Controller,
        EndpointType::Controller | EndpointType::Broker => target(kind, name),
    };
    let response = cluster.call(target, &request).await?;
    for result in response.responses {
        let outcome = Exception::check(result.error_code, result.error_message.as_deref());
        outcome.map_err(request_error)?;
    }
    Ok(())
}
