//! Options of topics, brokers, loggers, client metrics and groups.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::changes::Changes;
use super::entities::{Entities, EntityType};
use super::failure::{Failure, request_error};
use crate::admin::{all_succeeded, exception};
use crate::json_output::{self, merged, non_empty};
use barnabas_admin::configs::{ConfigChange, Entry, Keys, Resource, ResourceType, own_source};
use barnabas_admin::groups::GroupFilter;
use barnabas_admin::{Admin, Mode, separate};
use barnabas_config::describe::ConfigSource;
use barnabas_metadata::names::validate_topic_name;
use barnabas_protocol::error::ErrorCode;
use barnabas_tool_support::outcome;
use barnabas_tool_support::output::print_single_line;

/// Prints the options of a resource, or of all resources of its type.
pub(super) async fn describe(
    admin: &mut Admin,
    entities: &Entities,
    resource_type: ResourceType,
    with_defaults: bool,
) -> Result<(), Failure> {
    let kind = entities.main_type();
    let names = match entities.names.first() {
        Some(name) => {
            if !with_defaults && !exists(admin, kind, name).await? {
                let message = format!(
                    "The {} '{name}' doesn't exist and doesn't have dynamic config.",
                    kind.singular()
                );
                outcome::report_or(&message, || print_single_line(&message));
                json_output::note_failure();
                Vec::new()
            } else {
                vec![name.clone()]
            }
        }
        None => all_names(admin, kind).await?,
    };
    if json_output::is_wanted() {
        let mut described = Vec::new();
        // Loggers have no defaults for all brokers.
        let has_defaults = kind != EntityType::BrokerLoggers;
        for name in names.iter().filter(|it| has_defaults || !it.is_empty()) {
            let configs = configs_of(admin, kind, resource_type, name, with_defaults).await?;
            let configs = json!({ "configs": Value::from_iter(configs.iter().map(config_json)) });
            described.push(merged(entity_json(kind.name(), non_empty(name)), configs));
        }
        json_output::print_list("entities", described);
        return Ok(());
    }
    for name in names {
        if name.is_empty() {
            let kind = kind.name();
            print_single_line(format_args!(
                "Default configs for {kind} in the cluster are:"
            ));
        } else {
            let which = if with_defaults { "All" } else { "Dynamic" };
            let kind = kind.singular();
            print_single_line(format_args!("{which} configs for {kind} {name} are:"));
        }
        let configs = configs_of(admin, kind, resource_type, &name, with_defaults).await?;
        for config in configs {
            print_config(&config);
        }
    }
    Ok(())
}

/// An entity without a name stands for the defaults of its type.
pub(super) fn entity_json(kind: &str, name: Option<&str>) -> Value {
    json!({ "type": kind, "name": name, "default": name.is_none() })
}

fn config_json(config: &Entry) -> Value {
    let entry = |it: &Entry| {
        let source = it.source.map(|it| source_name(Some(it)));
        json!({ "name": it.name, "value": it.value, "source": source })
    };
    let synonyms = Value::from_iter(config.synonyms.iter().map(entry));
    merged(
        entry(config),
        json!({ "sensitive": config.is_sensitive, "synonyms": synonyms }),
    )
}

fn print_config(config: &Entry) {
    let pair = |it: &Entry| format!("{}={}", it.name, it.value.as_deref().unwrap_or("null"));
    let synonyms = config.synonyms.iter();
    let synonyms = synonyms.map(|it| format!("{}:{}", source_name(it.source), pair(it)));
    print_single_line(format_args!(
        "  {} sensitive={} synonyms={{{}}}",
        pair(config),
        config.is_sensitive,
        synonyms.collect::<Vec<_>>().join(", ")
    ));
}

fn source_name(source: Option<ConfigSource>) -> &'static str {
    source.map_or("UNKNOWN", |source| match source {
        ConfigSource::Topic => "DYNAMIC_TOPIC_CONFIG",
        ConfigSource::DynamicBroker => "DYNAMIC_BROKER_CONFIG",
        ConfigSource::DynamicDefaultBroker => "DYNAMIC_DEFAULT_BROKER_CONFIG",
        ConfigSource::StaticBroker => "STATIC_BROKER_CONFIG",
        ConfigSource::Default => "DEFAULT_CONFIG",
        ConfigSource::DynamicBrokerLogger => "DYNAMIC_BROKER_LOGGER_CONFIG",
        ConfigSource::ClientMetrics => "DYNAMIC_CLIENT_METRICS_CONFIG",
        ConfigSource::Group => "DYNAMIC_GROUP_CONFIG",
    })
}

/// Whether the resource exists. A group is assumed to exist if the client may not list the groups
/// that have options.
async fn exists(admin: &mut Admin, kind: EntityType, name: &str) -> Result<bool, Failure> {
    check_name(kind, name)?;
    let names = all_names(admin, kind).await?;
    Ok(names.iter().any(|known| known == name)
        || (kind == EntityType::Groups && names_with_configs(admin, kind).await?.is_none()))
}

/// Validates the name of a topic. Names of other resources are not checked.
fn check_name(kind: EntityType, name: &str) -> Result<(), Failure> {
    if kind != EntityType::Topics {
        return Ok(());
    }
    validate_topic_name(name).map_err(|refusal| Failure::invalid(refusal.message_or_default()))
}

/// The names of all resources of a type; an empty one stands for the defaults of all brokers.
async fn all_names(admin: &mut Admin, kind: EntityType) -> Result<Vec<String>, Failure> {
    let mut names = BTreeSet::new();
    match kind {
        EntityType::Topics => {
            let topics = admin.metadata(None).await?.topics;
            names.extend(topics.into_iter().map(|topic| topic.name));
        }
        EntityType::Groups => {
            let groups = admin.list_groups(GroupFilter::default()).await?;
            names.extend(groups.into_iter().map(|group| group.id));
            names.extend(names_with_configs(admin, kind).await?.unwrap_or_default());
        }
        EntityType::Brokers | EntityType::BrokerLoggers => {
            let ids = admin.node_ids().into_iter().map(|id| id.to_string());
            return Ok(ids.chain([String::new()]).collect());
        }
        EntityType::ClientMetrics => {
            names.extend(names_with_configs(admin, kind).await?.unwrap_or_default())
        }
        EntityType::Clients | EntityType::Users | EntityType::Ips => {}
    }
    Ok(names.into_iter().collect())
}

/// The names of the resources of this type that have options. Returns `None` for groups if the
/// client may not list them.
async fn names_with_configs(
    admin: &mut Admin,
    kind: EntityType,
) -> Result<Option<Vec<String>>, Failure> {
    let types = Vec::from_iter(kind.resource_type());
    match separate(admin.list_config_resources(&types).await)? {
        Ok(resources) => Ok(Some(resources.into_iter().map(|it| it.name).collect())),
        // A client may have permissions for its own group, and none for the list of all.
        Err(refusal)
            if refusal.code == ErrorCode::ClusterAuthorizationFailed
                && kind == EntityType::Groups =>
        {
            Ok(None)
        }
        Err(refusal) => Err(request_error(exception(refusal))),
    }
}

/// The options of one resource, sorted by name: those that were set for it, or all.
async fn configs_of(
    admin: &mut Admin,
    kind: EntityType,
    resource_type: ResourceType,
    name: &str,
    with_defaults: bool,
) -> Result<Vec<Entry>, Failure> {
    if !name.is_empty() {
        check_name(kind, name)?;
    }
    let resources = [Resource::new(resource_type, name)];
    let described = admin.describe_configs(&resources, Keys::AllWithSynonyms);
    let configs = described.await?.remove(0);
    let mut configs = configs.map_err(|refusal| request_error(exception(refusal)))?;
    if let Some(own) = own_source(&resources[0]).filter(|_| !with_defaults) {
        configs.retain(|config| config.source == Some(own));
    }
    configs.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(configs)
}

/// Sets and removes options of one resource.
pub(super) async fn alter(
    admin: &mut Admin,
    kind: EntityType,
    resource_type: ResourceType,
    name: &str,
    changes: &Changes,
) -> Result<(), Failure> {
    let existing = configs_of(admin, kind, resource_type, name, false).await?;
    // Only the names of loggers must exist. For other resources, deleting an option that is not set
    // succeeds, as it does since Kafka 4.3.
    if kind == EntityType::BrokerLoggers {
        let named = changes.removed.iter().chain(changes.set.keys());
        let is_missing = |key: &&str| !existing.iter().any(|one| one.name == *key);
        let unknown: Vec<&str> = named.map(String::as_str).filter(is_missing).collect();
        if !unknown.is_empty() {
            let unknown = unknown.join(",");
            return Err(Failure::invalid(format!(
                "Invalid broker logger(s): {unknown}"
            )));
        }
    }

    let removed = changes.removed.iter().map(|key| (key.as_str(), None));
    let set = changes.set.iter();
    let set = set.map(|(key, value)| (key.as_str(), Some(value.as_str())));
    let change = ConfigChange::new(Resource::new(resource_type, name), removed.chain(set));
    all_succeeded(admin.alter_configs(&[change], Mode::Execute).await).map_err(request_error)
}
