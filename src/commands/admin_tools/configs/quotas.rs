//! Quotas of users, clients and IP addresses.

use serde_json::{Value, json};

use super::changes::Changes;
use super::credentials::{self, is_credential};
use super::entities::{Entities, EntityType};
use super::failure::{Failure, request_error};
use super::resources::entity_json;
use crate::admin::all_succeeded;
use crate::json_figures::number;
use crate::json_output;
use barnabas_admin::quotas::{Match, QuotaChange, Quotas};
use barnabas_admin::{Admin, Mode};
use barnabas_config::key;
use barnabas_config::quota::{CLIENT_QUOTA_KEYS, IP_QUOTA_KEYS};
use barnabas_config::value::print_double;
use barnabas_security::quota::limits::{CLIENT_ID, IP, USER};
use barnabas_tool_support::output::print_single_line;

/// The entity type's name in quota requests, or an empty string for a type without quotas.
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
pub(super) async fn describe(admin: &mut Admin, entities: &Entities) -> Result<(), Failure> {
    let quotas = quotas(admin, entities).await?;
    let is_default = |name: &String| name.is_empty();
    let has_users = entities.types == [EntityType::Users] && !entities.names.iter().any(is_default);
    if json_output::is_wanted() {
        let mut document = json!({ "quotas": Value::from_iter(quotas.iter().map(to_json)) });
        if has_users {
            document["credentials"] = credentials::to_json(admin, &entities.names).await?;
        }
        json_output::print(&document);
        return Ok(());
    }
    for entry in quotas {
        let names = [USER, CLIENT_ID, IP].iter().filter_map(|kind| {
            let name = entry.entity.get(*kind)?;
            let kind = if *kind == USER {
                "user-principal"
            } else {
                kind
            };
            Some(match name {
                Some(name) => format!("{kind} '{name}'"),
                None => format!("the default {kind}"),
            })
        });
        let values = entry.values.iter();
        let values = values.map(|(key, value)| format!("{key}={}", print_double(*value)));
        print_single_line(format_args!(
            "Quota configs for {} are {}",
            names.collect::<Vec<_>>().join(", "),
            values.collect::<Vec<_>>().join(", ")
        ));
    }
    if has_users {
        credentials::describe(admin, &entities.names).await?;
    }
    Ok(())
}

fn to_json(quotas: &Quotas) -> Value {
    let kinds = [EntityType::Users, EntityType::Clients, EntityType::Ips];
    let entity = kinds.into_iter().filter_map(|kind| {
        let name = quotas.entity.get(protocol_name(kind))?;
        Some(entity_json(kind.name(), name.as_deref()))
    });
    let values = quotas
        .values
        .iter()
        .map(|(key, it)| (key.as_str(), number(*it)));
    json!({ "entity": Value::from_iter(entity), "values": Value::from_iter(values) })
}

/// Fetches the quotas of the entities. A type without a name matches all entities of that type.
async fn quotas(admin: &mut Admin, entities: &Entities) -> Result<Vec<Quotas>, Failure> {
    if entities.names.len() > entities.types.len() {
        return Err(Failure::invalid(
            "More entity names specified than entity types",
        ));
    }
    let filter = entities.types.iter().enumerate().map(|(position, kind)| {
        let selected = match entities.names.get(position).map(String::as_str) {
            None => Match::Any,
            Some("") => Match::Default,
            Some(name) => Match::Name(name),
        };
        (protocol_name(*kind), selected)
    });
    Ok(admin.describe_quotas(&Vec::from_iter(filter)).await?)
}

/// Sets and removes quotas, or the credentials of a user.
pub(super) async fn alter(
    admin: &mut Admin,
    entities: &Entities,
    changes: &Changes,
) -> Result<(), Failure> {
    check_keys(entities, changes)?;
    if changes.keys().any(is_credential) {
        return credentials::alter(admin, entities.require_names()?, changes).await;
    }
    let existing = quotas(admin, entities).await?;
    let has_quota = |key: &String| {
        existing
            .first()
            .is_some_and(|it| it.values.contains_key(key))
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
        parsed.map(|value| (key.clone(), Some(value)))
    };
    let mut values = changes
        .set
        .iter()
        .map(parse)
        .collect::<Result<Vec<_>, _>>()?;
    let removed = changes.removed.iter();
    values.extend(removed.map(|key| (key.clone(), None)));
    let entity = entities.types.iter().zip(&entities.names);
    let entity = entity.map(|(kind, name)| {
        let name = Some(name).filter(|name| !name.is_empty());
        (protocol_name(*kind).to_owned(), name.cloned())
    });
    let entity = entity.collect();
    let changes = [QuotaChange { entity, values }];
    all_succeeded(admin.alter_quotas(&changes, Mode::Execute).await).map_err(request_error)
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
    let (what, kind) = if is_user {
        ("quota and SCRAM credential", "users")
    } else {
        ("quota", "clients")
    };
    // Kafka's tool prints the names as a Scala collection, such as `Set(a, b)`.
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
