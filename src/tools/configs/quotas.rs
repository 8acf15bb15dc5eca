//! Quotas of users, clients and IP addresses.

use kafka_protocol::messages::alter_client_quotas_request::{
    EntityData as AlteredEntity, EntryData as Alteration, OpData,
};
use kafka_protocol::messages::describe_client_quotas_request::ComponentData;
use kafka_protocol::messages::describe_client_quotas_response::EntryData;
use kafka_protocol::messages::{AlterClientQuotasRequest, DescribeClientQuotasRequest};

use super::changes::Changes;
use super::credentials::{self, is_credential};
use super::entities::{Entities, EntityType};
use super::failure::{Failure, request_error};
use crate::names::string;
use barnabas_client::{Cluster, Target};
use barnabas_command::exception::Exception;
use barnabas_command::output::print_line;
use barnabas_config::key;
use barnabas_config::quota::{CLIENT_QUOTA_KEYS, IP_QUOTA_KEYS};
use barnabas_config::value::print_double;
use barnabas_security::quota::limits::{CLIENT_ID, IP, USER};

/// How a filter selects entities of a type.
const MATCH_NAME: i8 = 0;
const MATCH_DEFAULT: i8 = 1;
const MATCH_ANY: i8 = 2;

/// The name of a type in requests about quotas, or an empty one if the type has none.
fn protocol_name(kind: EntityType) -> &'static str {
    match kind {
        EntityType::Users => USER,
        EntityType::Clients => CLIENT_ID,
        EntityType::Ips => IP,
        EntityType::Topics
        | EntityType::Brokers
        | EntityType::BrokerLoggers
        | EntityType::ClientMetrics
        | EntityType::Groups => "",
    }
}

/// Prints the quotas of the entities, and the SCRAM credentials if only users are described.
pub(super) async fn describe(cluster: &mut Cluster, entities: &Entities) -> Result<(), Failure> {
    for entry in quotas(cluster, entities).await? {
        let names = [USER, CLIENT_ID, IP].iter().filter_map(|kind| {
            let entity = entry.entity.iter().find(|one| *one.entity_type == **kind)?;
            let kind = if *kind == USER {
                "user-principal"
            } else {
                kind
            };
            Some(match &entity.entity_name {
                Some(name) => format!("{kind} '{name}'"),
                None => format!("the default {kind}"),
            })
        });
        let values = entry.values.iter();
        let values = values.map(|quota| format!("{}={}", quota.key, print_double(quota.value)));
        print_line(format_args!(
            "Quota configs for {} are {}",
            names.collect::<Vec<_>>().join(", "),
            values.collect::<Vec<_>>().join(", ")
        ));
    }
    let is_default = |name: &String| name.is_empty();
    if entities.types == [EntityType::Users] && !entities.names.iter().any(is_default) {
        credentials::describe(cluster, &entities.names).await?;
    }
    Ok(())
}

async fn quotas(cluster: &mut Cluster, entities: &Entities) -> Result<Vec<EntryData>, Failure> {
    if entities.names.len() > entities.types.len() {
        return Err(Failure::invalid(
            "More entity names specified than entity types",
        ));
    }
    let components = entities.types.iter().enumerate().map(|(position, kind)| {
        let name = entities.names.get(position);
        let match_type = match name.map(String::as_str) {
            None => MATCH_ANY,
            Some("") => MATCH_DEFAULT,
            Some(_) => MATCH_NAME,
        };
        let name = name.filter(|name| !name.is_empty());
        ComponentData::default()
            .with_entity_type(string(protocol_name(*kind)))
            .with_match_type(match_type)
            .with_match(name.map(|name| string(name)))
    });
    let request = DescribeClientQuotasRequest::default()
        .with_components(components.collect())
        .with_strict(true);
    let response = cluster.call(Target::Any, &request).await?;
    let outcome = Exception::check(response.error_code, response.error_message.as_deref());
    outcome.map_err(request_error)?;
    Ok(response.entries.unwrap_or_default())
}

/// Sets and removes quotas, or the credentials of a user.
pub(super) async fn alter(
    cluster: &mut Cluster,
    entities: &Entities,
    changes: &Changes,
) -> Result<(), Failure> {
    check_keys(entities, changes)?;
    if changes.keys().any(is_credential) {
        return credentials::alter(cluster, entities.require_names()?, changes).await;
    }
    let existing = quotas(cluster, entities).await?;
    let existing = existing.first().map(|entry| &entry.values[..]);
    let has_quota = |key: &String| {
        let mut existing = existing.unwrap_or_default().iter();
        existing.any(|quota| quota.key.as_str() == key)
    };
    let unknown = changes.removed.iter().filter(|key| !has_quota(key));
    let unknown: Vec<&str> = unknown.map(String::as_str).collect();
    if !unknown.is_empty() {
        let unknown = unknown.join(",");
        return Err(Failure::invalid(format!("Invalid config(s): {unknown}")));
    }

    let parse = |(key, value): (&String, &String)| {
        let parsed = value.parse().map_err(|_| {
            let message = format!("Cannot parse quota configuration value for {key}: {value}");
            Failure::invalid(message)
        });
        parsed.map(|value| OpData::default().with_key(string(key)).with_value(value))
    };
    let mut operations = changes
        .set
        .iter()
        .map(parse)
        .collect::<Result<Vec<_>, _>>()?;
    let removed = changes.removed.iter();
    operations.extend(removed.map(|key| OpData::default().with_key(string(key)).with_remove(true)));
    let entity = entities.types.iter().zip(&entities.names);
    let entity = entity.map(|(kind, name)| {
        let name = Some(name).filter(|name| !name.is_empty());
        AlteredEntity::default()
            .with_entity_type(string(protocol_name(*kind)))
            .with_entity_name(name.map(|name| string(name)))
    });
    let alteration = Alteration::default()
        .with_entity(entity.collect())
        .with_ops(operations);
    let request = AlterClientQuotasRequest::default().with_entries(vec![alteration]);
    let response = cluster.call(Target::Controller, &request).await?;
    for entry in response.entries {
        let outcome = Exception::check(entry.error_code, entry.error_message.as_deref());
        outcome.map_err(request_error)?;
    }
    Ok(())
}

/// Returns an error unless all changes are quotas of these entities, or all are credentials of a user.
fn check_keys(entities: &Entities, changes: &Changes) -> Result<(), Failure> {
    let is_user = entities.types == [EntityType::Users];
    let is_ip = entities.main_type() == EntityType::Ips;
    let known = if is_ip {
        IP_QUOTA_KEYS
    } else {
        CLIENT_QUOTA_KEYS
    };
    let is_unknown =
        |name: &&str| key::find(known, name).is_none() && !(is_user && is_credential(name));
    let set = changes.set.keys().map(String::as_str);
    let set: Vec<&str> = set.filter(is_unknown).collect();
    let removed = changes.removed.iter().map(String::as_str);
    let removed: Vec<&str> = removed.filter(is_unknown).collect();
    let (what, kind) = match is_user {
        true => ("quota and SCRAM credential", "users"),
        false => ("quota", "clients"),
    };
    // Kafka's tool prints the names with the classes of their collections.
    let unexpected = |action: &str, collection: &str, names: &[&str]| {
        format!(
            "Only {what} configs can be {action} for '{kind}' using --bootstrap-server. Unexpected \
             config names: {collection}({})",
            names.join(", ")
        )
    };
    let has_credentials = changes.keys().any(is_credential);
    Err(Failure::invalid(
        if is_ip && set.len() + removed.len() > 0 {
            format!(
                "Only connection quota configs can be added for 'ips' using --bootstrap-server. \
             Unexpected config names: {}",
                [set, removed].concat().join(",")
            )
        } else if !set.is_empty() {
            unexpected("added", "Set", &set)
        } else if !removed.is_empty() {
            unexpected("deleted", "ArrayBuffer", &removed)
        } else if has_credentials && entities.names.iter().any(String::is_empty) {
            "The use of --entity-default or --user-defaults is not allowed with User SCRAM Credentials \
         using --bootstrap-server."
            .to_owned()
        } else if has_credentials && !changes.keys().all(is_credential) {
            "Cannot alter both quota and SCRAM credential configs simultaneously for 'users' using \
         --bootstrap-server."
                .to_owned()
        } else {
            return Ok(());
        },
    ))
}
