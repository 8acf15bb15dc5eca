//! Describes and changes the quotas of users, clients and IP addresses.

use std::collections::BTreeMap;

use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::describe_client_quotas_request::ComponentData;
use kafka_protocol::messages::{AlterClientQuotasRequest, DescribeClientQuotasRequest};
use kafka_protocol::protocol::StrBytes;

use super::client::{Admin, Mode};
use super::outcome::{Outcome, check, first_error, in_order, outcome};
use super::transport::Transport;
use barnabas_client::names::string;
use barnabas_client::{ClientError, Target};
use barnabas_metadata::image::quotas::QuotaEntity;

/// The entities of one type that a filter selects.
#[derive(Clone, Copy, Debug)]
pub enum Match<'a> {
    Name(&'a str),
    Default,
    Any,
}

/// The limits of an entity.
#[derive(Clone, Debug)]
pub struct Quotas {
    pub entity: QuotaEntity,
    /// Sorted by name, since brokers differ in their order.
    pub values: BTreeMap<String, f64>,
}

/// Sets limits of an entity, and removes those without a value.
#[derive(Clone, Debug)]
pub struct QuotaChange {
    pub entity: QuotaEntity,
    pub values: Vec<(String, Option<f64>)>,
}

impl<T: Transport> Admin<T> {
    /// The quotas of the entities that have exactly these types, or of all for an empty filter.
    pub async fn describe_quotas(
        &mut self,
        filter: &[(&str, Match<'_>)],
    ) -> Result<Vec<Quotas>, ClientError> {
        let components = filter.iter().map(|(kind, selected)| {
            let (match_type, name) = match selected {
                Match::Name(name) => (0, Some(string(name))),
                Match::Default => (1, None),
                Match::Any => (2, None),
            };
            ComponentData::default()
                .with_entity_type(string(kind))
                .with_match_type(match_type)
                .with_match(name)
        });
        let request = DescribeClientQuotasRequest::default()
            .with_components(components.collect())
            .with_strict(!filter.is_empty());
        let response = self.ask(Target::Any, &request).await?;
        check(response.error_code, response.error_message.as_deref())?;
        let entries = response.entries.iter().flatten().map(|entry| {
            let parts = entry.entity.iter();
            let values = entry.values.iter();
            Quotas {
                entity: entity(parts.map(|it| (&it.entity_type, &it.entity_name))),
                values: values.map(|it| (it.key.to_string(), it.value)).collect(),
            }
        });
        Ok(entries.collect())
    }

    pub async fn alter_quotas(
        &mut self,
        changes: &[QuotaChange],
        mode: Mode,
    ) -> Result<Vec<Outcome>, ClientError> {
        let request = AlterClientQuotasRequest::default()
            .with_entries(changes.iter().map(QuotaChange::to_entry).collect())
            .with_validate_only(mode == Mode::Validate);
        let called = self.call(Target::Controller, &request, |it| {
            first_error(it.entries.iter().map(|it| it.error_code))
        });
        let results = called.await?.entries.into_iter().map(|entry| {
            let parts = entry.entity.iter();
            (
                entity(parts.map(|it| (&it.entity_type, &it.entity_name))),
                outcome(entry.error_code, entry.error_message.as_deref()),
            )
        });
        Ok(in_order(
            changes.iter().map(|it| it.entity.clone()),
            results,
        ))
    }
}

impl QuotaChange {
    fn to_entry(&self) -> EntryData {
        let parts = self.entity.iter().map(|(kind, name)| {
            EntityData::default()
                .with_entity_type(string(kind))
                .with_entity_name(name.as_deref().map(string))
        });
        let values = self.values.iter().map(|(name, value)| {
            OpData::default()
                .with_key(string(name))
                .with_value(value.unwrap_or_default())
                .with_remove(value.is_none())
        });
        EntryData::default()
            .with_entity(parts.collect())
            .with_ops(values.collect())
    }
}

fn entity<'a>(parts: impl Iterator<Item = (&'a StrBytes, &'a Option<StrBytes>)>) -> QuotaEntity {
    let parts = parts.map(|(kind, name)| (kind.to_string(), name.as_deref().map(str::to_owned)));
    parts.collect()
}
