//! Quotas of users, clients and IP addresses, and the SCRAM credentials of users.

use kafka_protocol::messages::alter_client_quotas_request::{
    EntityData as AlteredEntity, EntryData as Alteration, OpData,
};
use kafka_protocol::messages::describe_client_quotas_request::ComponentData;
use kafka_protocol::messages::describe_client_quotas_response::EntryData;
use kafka_protocol::messages::describe_user_scram_credentials_request::UserName;
use kafka_protocol::messages::{
    AlterClientQuotasRequest, DescribeClientQuotasRequest, DescribeUserScramCredentialsRequest,
};

use super::changes::Changes;
use super::entities::{Entities, EntityType};
use super::failure::{Failure, request_error};
use crate::client::{Cluster, Target};
use crate::config::value::print_double;
use crate::protocol::error::ErrorCode;
use crate::tools::exception::Exception;
use crate::tools::names::string;
use crate::tools::output::print_line;

const CLIENT_QUOTAS: [&str; 4] = [
    "producer_byte_rate",
    "consumer_byte_rate",
    "request_percentage",
    "controller_mutation_rate",
];
const IP_QUOTAS: [&str; 1] = ["connection_creation_rate"];

/// The mechanisms of SCRAM, by their codes in the protocol.
const SCRAM_MECHANISMS: [(i8, &str); 2] = [(1, "SCRAM-SHA-256"), (2, "SCRAM-SHA-512")];

/// How a filter selects entities of a type.
const MATCH_NAME: i8 = 0;
const MATCH_DEFAULT: i8 = 1;
const MATCH_ANY: i8 = 2;

/// The name of a type in requests about quotas, or an empty one if the type has none.
fn protocol_name(kind: EntityType) -> &'static str {
    match kind {
        EntityType::Users => "user",
        EntityType::Clients => "client-id",
        EntityType::Ips => "ip",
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
        let names = ["user", "client-id", "ip"].iter().filter_map(|kind| {
            let entity = entry.entity.iter().find(|one| *one.entity_type == **kind)?;
            let kind = if *kind == "user" {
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
        describe_credentials(cluster, &entities.names).await?;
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

async fn describe_credentials(cluster: &mut Cluster, users: &[String]) -> Result<(), Failure> {
    let users = users
        .iter()
        .map(|user| UserName::default().with_name(string(user)));
    let users: Vec<UserName> = users.collect();
    let request =
        DescribeUserScramCredentialsRequest::default().with_users(Some(users).filter(|users| {
            // No list stands for all users.
            !users.is_empty()
        }));
    let response = cluster.call(Target::Any, &request).await?;
    let outcome = Exception::check(response.error_code, response.error_message.as_deref());
    outcome.map_err(request_error)?;
    for result in response.results {
        if result.error_code == ErrorCode::ResourceNotFound.code() {
            continue;
        }
        let outcome = Exception::check(result.error_code, result.error_message.as_deref());
        outcome.map_err(request_error)?;
        let credentials = result.credential_infos.iter().map(|info| {
            let known = SCRAM_MECHANISMS.iter();
            let mut known = known.filter(|(code, _)| *code == info.mechanism);
            let name = known.next().map_or("UNKNOWN", |(_, name)| name);
            format!("{name}=iterations={}", info.iterations)
        });
        print_line(format_args!(
            "SCRAM credential configs for user-principal '{}' are {}",
            result.user,
            credentials.collect::<Vec<_>>().join(", ")
        ));
    }
    Ok(())
}

/// Sets and removes quotas.
pub(super) async fn alter(
    cluster: &mut Cluster,
    entities: &Entities,
    changes: &Changes,
) -> Result<(), Failure> {
    check_keys(entities, changes)?;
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

/// Returns an error if a change is no quota of these entities.
fn check_keys(entities: &Entities, changes: &Changes) -> Result<(), Failure> {
    let kind = entities.main_type();
    let known = match kind == EntityType::Ips {
        true => &IP_QUOTAS[..],
        false => &CLIENT_QUOTAS,
    };
    let unknown = |keys: &mut dyn Iterator<Item = &String>| -> Vec<String> {
        let unknown = keys.filter(|key| !known.contains(&key.as_str()));
        unknown.cloned().collect()
    };
    let unknown_set = unknown(&mut changes.set.keys());
    let unknown_removed = unknown(&mut changes.removed.iter());
    if kind == EntityType::Ips {
        let unknown = [unknown_set, unknown_removed].concat();
        return match unknown.is_empty() {
            true => Ok(()),
            false => Err(Failure::invalid(format!(
                "Only connection quota configs can be added for 'ips' using --bootstrap-server. \
                 Unexpected config names: {}",
                unknown.join(",")
            ))),
        };
    }
    let only_users = entities.types == [EntityType::Users];
    let is_credential = |key: &String| SCRAM_MECHANISMS.iter().any(|(_, name)| name == key);
    let mut changed = unknown_set.iter().chain(&unknown_removed);
    if only_users && changed.any(is_credential) {
        return Err(Failure::invalid(
            "SCRAM credentials cannot be changed with this tool; Apache Kafka's own tool can",
        ));
    }
    let what = match only_users {
        true => "quota and SCRAM credential configs can be",
        false => "quota configs can be",
    };
    let kind = match only_users {
        true => "users",
        false => "clients",
    };
    for (action, unknown) in [("added", unknown_set), ("deleted", unknown_removed)] {
        if !unknown.is_empty() {
            return Err(Failure::invalid(format!(
                "Only {what} {action} for '{kind}' using --bootstrap-server. Unexpected config names: \
                 {}",
                unknown.join(", ")
            )));
        }
    }
    Ok(())
}
