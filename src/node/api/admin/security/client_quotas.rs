//! DescribeClientQuotas and AlterClientQuotas: versions 0-1 (KIP-546). v1 is flexible.

use std::collections::BTreeMap;
use std::sync::Arc;

use kafka_protocol::messages::alter_client_quotas_request::EntryData as RequestedEntry;
use kafka_protocol::messages::alter_client_quotas_response::{
    EntityData as AlteredEntity, EntryData as AlteredEntry,
};
use kafka_protocol::messages::describe_client_quotas_request::ComponentData;
use kafka_protocol::messages::describe_client_quotas_response::{EntityData, EntryData, ValueData};
use kafka_protocol::messages::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, DescribeClientQuotasRequest,
    DescribeClientQuotasResponse,
};

use crate::table::AdminApis;
use barnabas_api_common::context::RequestContext;
use barnabas_api_common::controller::ControllerContext;
use barnabas_api_common::serve::{Refuse, Reply};
use barnabas_api_common::text::{
    error_message, invalid_request, specific_error_message, to_str_bytes,
};
use barnabas_controller::requests::{AlterClientQuotas, QuotaAlteration};
use barnabas_metadata::image::quotas::QuotaEntity;
use barnabas_os::net;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_security::acl::{Operation, Resource};
use barnabas_security::quota::limits::{CLIENT_ID, IP, USER, parse_address};

impl Refuse<AdminApis> for DescribeClientQuotasRequest {
    type Response = DescribeClientQuotasResponse;

    fn refuse(&self, _version: i16, refusal: &Refusal) -> DescribeClientQuotasResponse {
        DescribeClientQuotasResponse::default()
            .with_error_code(refusal.code.code())
            .with_error_message(specific_error_message(refusal))
            .with_entries(None)
    }
}

/// Lists the quotas of all entities that match the request's filter.
pub(crate) async fn describe(
    ctx: RequestContext,
    request: Arc<DescribeClientQuotasRequest>,
) -> Result<Reply<DescribeClientQuotasResponse>, Refusal> {
    ctx.authorize(Operation::DescribeConfigs, Resource::Cluster)?;
    let filter = EntityFilter::new(&request)?;
    let quotas = ctx.image().quotas.sorted().into_iter();
    let entries = quotas
        .filter(|(entity, _)| filter.matches(entity))
        .map(|(entity, quotas)| to_entry_data(entity, quotas));
    Ok(DescribeClientQuotasResponse::default()
        .with_entries(Some(entries.collect()))
        .into())
}

/// The order in which Kafka lists quotas, which comes from its hash map. The protocol promises no
/// order, but the tests of clients rely on this one.
const KEY_ORDER: [&str; 4] = [
    "request_percentage",
    "producer_byte_rate",
    "consumer_byte_rate",
    "controller_mutation_rate",
];

fn to_entry_data(entity: &QuotaEntity, quotas: &BTreeMap<String, f64>) -> EntryData {
    let text = |text: &String| to_str_bytes(text);
    let entity = entity.iter().map(|(kind, name)| {
        EntityData::default()
            .with_entity_type(text(kind))
            .with_entity_name(name.as_ref().map(text))
    });
    let mut values = Vec::from_iter(quotas);
    values.sort_by_key(|(key, _)| KEY_ORDER.iter().position(|it| it == key));
    let values = values
        .into_iter()
        .map(|(key, value)| ValueData::default().with_key(text(key)).with_value(*value));
    EntryData::default()
        .with_entity(entity.collect())
        .with_values(values.collect())
}

/// Selects quota entities by their user, client id and IP address (`ClientQuotasImage.describe`).
struct EntityFilter<'a> {
    required_parts: BTreeMap<&'a str, RequiredName<'a>>,
    /// Whether an entity may have no parts besides the required ones.
    is_strict: bool,
}

/// The names that a filter accepts for one part of an entity, such as its user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RequiredName<'a> {
    Exact(&'a str),
    Default,
    Any,
}

impl<'a> EntityFilter<'a> {
    fn new(request: &'a DescribeClientQuotasRequest) -> Result<Self, Refusal> {
        let mut required_parts = BTreeMap::new();
        for component in &request.components {
            let kind = component.entity_type.as_str();
            if kind.is_empty() {
                return Err(invalid_request("Invalid empty entity type."));
            }
            if required_parts.contains_key(kind) {
                let message =
                    format!("Entity type {kind} cannot appear more than once in the filter.");
                return Err(invalid_request(message));
            }
            if ![USER, CLIENT_ID, IP].contains(&kind) {
                let message = format!("Unsupported entity type {kind}");
                return Err(Refusal::new(ErrorCode::UnsupportedVersion, message));
            }
            required_parts.insert(kind, RequiredName::from_component(component)?);
        }
        if required_parts.contains_key(IP) && required_parts.len() > 1 {
            return Err(invalid_request(
                "Invalid entity filter component combination. IP filter component should not be \
                 used with user or clientId filter component.",
            ));
        }
        Ok(Self {
            required_parts,
            is_strict: request.strict,
        })
    }

    fn matches(&self, entity: &QuotaEntity) -> bool {
        let has = |(kind, wanted): (&&str, &RequiredName<'_>)| {
            let name = entity.get(*kind);
            name.is_some_and(|name| match wanted {
                RequiredName::Exact(wanted) => name.as_deref() == Some(*wanted),
                RequiredName::Default => name.is_none(),
                RequiredName::Any => true,
            })
        };
        (!self.is_strict || entity.len() == self.required_parts.len())
            && self.required_parts.iter().all(has)
    }
}

impl<'a> RequiredName<'a> {
    fn from_component(component: &'a ComponentData) -> Result<Self, Refusal> {
        match (component.match_type, &component._match) {
            (0, Some(name)) => Ok(Self::Exact(name)),
            (0, None) => Err(invalid_request(
                "Request specified MATCH_TYPE_EXACT, but set match string to null.",
            )),
            (1, None) => Ok(Self::Default),
            (1, Some(_)) => Err(invalid_request(
                "Request specified MATCH_TYPE_DEFAULT, but also specified a match string.",
            )),
            (2, None) => Ok(Self::Any),
            (2, Some(_)) => Err(invalid_request(
                "Request specified MATCH_TYPE_SPECIFIED, but also specified a match string.",
            )),
            (other, _) => Err(invalid_request(format!("Unknown match type {other}"))),
        }
    }
}

impl Refuse<AdminApis> for AlterClientQuotasRequest {
    type Response = AlterClientQuotasResponse;

    fn refuse(&self, _version: i16, refusal: &Refusal) -> AlterClientQuotasResponse {
        // Kafka sends the default message. Another one would also be repeated for each entry.
        let message = error_message(&refusal.code.into());
        let entries = self.entries.iter().map(|entry| {
            let parts = entry.entity.iter().map(|part| {
                AlteredEntity::default()
                    .with_entity_type(part.entity_type.clone())
                    .with_entity_name(part.entity_name.clone())
            });
            AlteredEntry::default()
                .with_entity(parts.collect())
                .with_error_code(refusal.code.code())
                .with_error_message(message.clone())
        });
        AlterClientQuotasResponse::default().with_entries(entries.collect())
    }
}

/// Sets and removes quotas. The response has one entry for each distinct entity.
pub(crate) async fn alter(
    ctx: ControllerContext,
    request: Arc<AlterClientQuotasRequest>,
) -> Result<Reply<AlterClientQuotasResponse>, Refusal> {
    ctx.authorize_on_cluster(Operation::AlterConfigs)?;
    let mut alterations = Vec::with_capacity(request.entries.len());
    for entry in &request.entries {
        alterations.push(to_alteration(entry).await);
    }
    let controller_request = AlterClientQuotas {
        alterations,
        validate_only: request.validate_only,
    };
    let results = ctx.send_to_controller(controller_request).await?;
    let entries = results.into_iter().map(|(entity, result)| {
        // The order is that of Kafka's hash map.
        let mut parts = Vec::from_iter(entity);
        parts.sort_by_key(|(kind, _)| kind == IP);
        let parts = parts.into_iter().map(|(kind, name)| {
            AlteredEntity::default()
                .with_entity_type(kind.into())
                .with_entity_name(name.map(Into::into))
        });
        let refusal = result.err();
        AlteredEntry::default()
            .with_entity(parts.collect())
            .with_error_code(refusal.as_ref().map_or(0, |it| it.code.code()))
            .with_error_message(refusal.as_ref().and_then(specific_error_message))
    });
    Ok(AlterClientQuotasResponse::default()
        .with_entries(entries.collect())
        .into())
}

/// Converts an entry of a request. If an entity has a type twice, the last name counts.
async fn to_alteration(entry: &RequestedEntry) -> QuotaAlteration {
    let mut entity = QuotaEntity::new();
    for part in &entry.entity {
        let name = part.entity_name.as_ref().map(ToString::to_string);
        entity.insert(part.entity_type.to_string(), name);
    }
    let has_unknown_host = match entity.get(IP) {
        Some(Some(name)) if entity.len() == 1 => !is_address_or_host(name).await,
        _ => false,
    };
    let changes = entry.ops.iter();
    let changes = changes.map(|op| (op.key.to_string(), (!op.remove).then_some(op.value)));
    QuotaAlteration {
        entity,
        has_unknown_host,
        changes: changes.collect(),
    }
}

/// Whether `name` is an IP address or a host name that resolves. Text that cannot be a host name is
/// not passed to the resolver.
async fn is_address_or_host(name: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_');
    parse_address(name).is_some()
        || (name.chars().all(is_allowed) && net::resolve(name, 0).await.is_ok())
}

#[cfg(test)]
mod tests {
    use super::*;
    use barnabas_metadata::testkit::{CLEAN_LOG, replay_hex_log};

    fn request(
        components: &[(&str, i8, Option<&str>)],
        strict: bool,
    ) -> DescribeClientQuotasRequest {
        let components = components.iter().map(|(kind, match_type, name)| {
            ComponentData::default()
                .with_entity_type(to_str_bytes(kind))
                .with_match_type(*match_type)
                .with_match(name.map(to_str_bytes))
        });
        DescribeClientQuotasRequest::default()
            .with_components(components.collect())
            .with_strict(strict)
    }

    /// Returns the entities and quotas that match a filter, from the metadata of a Kafka cluster.
    fn matching_entities(components: &[(&str, i8, Option<&str>)], strict: bool) -> Vec<String> {
        let request = request(components, strict);
        let filter = EntityFilter::new(&request).unwrap();
        let image = replay_hex_log(CLEAN_LOG);
        let matching = image.quotas.sorted().into_iter();
        let matching = matching.filter(|(entity, _)| filter.matches(entity));
        let described = matching.map(|(entity, quotas)| {
            let entry = to_entry_data(entity, quotas);
            let parts = entry.entity.iter().map(|part| {
                let name = part.entity_name.as_ref().map_or("*", |name| name.as_str());
                format!("{}={name}", part.entity_type)
            });
            let values = entry.values.iter();
            let values = values.map(|quota| format!("{}:{}", quota.key, quota.value));
            parts.chain(values).collect::<Vec<_>>().join(" ")
        });
        described.collect()
    }

    #[test]
    fn a_filter_matches_names_defaults_or_every_entity_of_a_type() {
        let every_client = "client-id=* producer_byte_rate:9000000000000";
        let alice_c1 = "client-id=c1 user=alice request_percentage:50.25";
        let address = "ip=10.1.2.3 connection_creation_rate:10";
        let everybody = "user=* controller_mutation_rate:100";
        let alice = "user=alice producer_byte_rate:1048576";
        let all = matching_entities(&[], false);
        assert_eq!(all, [every_client, alice_c1, address, everybody, alice]);
        assert!(matching_entities(&[], true).is_empty());
        let named = [(USER, 0, Some("alice"))];
        assert_eq!(matching_entities(&named, false), [alice_c1, alice]);
        assert_eq!(matching_entities(&named, true), [alice]);
        assert_eq!(matching_entities(&[(USER, 1, None)], false), [everybody]);
        assert_eq!(
            matching_entities(&[(USER, 2, None)], true),
            [everybody, alice]
        );
        let both = [(USER, 2, None), (CLIENT_ID, 0, Some("c1"))];
        assert_eq!(matching_entities(&both, true), [alice_c1]);
        assert_eq!(matching_entities(&[(IP, 2, None)], true), [address]);
    }

    #[test]
    fn invalid_filters_are_refused() {
        let refused = |components: &[_]| {
            let request = request(components, false);
            EntityFilter::new(&request).map(|_| ()).unwrap_err().code
        };
        let invalid = ErrorCode::InvalidRequest;
        assert_eq!(refused(&[("", 2, None)]), invalid);
        assert_eq!(refused(&[(USER, 2, None), (USER, 1, None)]), invalid);
        assert_eq!(refused(&[(USER, 0, None)]), invalid);
        assert_eq!(refused(&[(USER, 2, Some("ann"))]), invalid);
        assert_eq!(refused(&[(USER, 3, None)]), invalid);
        assert_eq!(refused(&[(IP, 2, None), (USER, 2, None)]), invalid);
        assert_eq!(
            refused(&[("planet", 2, None)]),
            ErrorCode::UnsupportedVersion
        );
    }
}
