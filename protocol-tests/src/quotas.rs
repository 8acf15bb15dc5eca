//! Sets the quotas of clients with raw requests.

use std::time::Duration;

use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::describe_client_quotas_request::ComponentData;
use kafka_protocol::messages::{AlterClientQuotasRequest, DescribeClientQuotasRequest};

use crate::wait::pause;
use crate::wire::{Connection, str_bytes};
use crate::{Broker, BrokerKind};

/// Types with their names; `None` is the default entity.
pub type Entity<'a> = &'a [(&'a str, Option<&'a str>)];

/// An entry of AlterClientQuotas. A key without a value is removed.
pub fn alteration(entity: Entity<'_>, changes: &[(&str, Option<f64>)]) -> EntryData {
    let parts = entity.iter().map(|(kind, name)| {
        EntityData::default()
            .with_entity_type(str_bytes(kind))
            .with_entity_name(name.map(str_bytes))
    });
    let changes = changes.iter().map(|(key, value)| {
        OpData::default()
            .with_key(str_bytes(key))
            .with_value(value.unwrap_or_default())
            .with_remove(value.is_none())
    });
    EntryData::default()
        .with_entity(parts.collect())
        .with_ops(changes.collect())
}

/// Sets or removes a quota, and waits until all running brokers have applied that.
#[track_caller]
pub fn set_quota(broker: &Broker, entity: Entity<'_>, key: &str, value: Option<f64>) {
    let mut client = Connection::open(broker);
    let entry = alteration(entity, &[(key, value)]);
    let request = AlterClientQuotasRequest::default().with_entries(vec![entry]);
    let response = client.call(1, &request);
    assert_eq!(response.entries[0].error_code, 0, "{response:?}");
    let components = entity.iter().map(|(kind, name)| {
        ComponentData::default()
            .with_entity_type(str_bytes(kind))
            .with_match_type(name.is_none().into())
            .with_match(name.map(str_bytes))
    });
    let describe = DescribeClientQuotasRequest::default()
        .with_components(components.collect())
        .with_strict(true);
    client.wait_for_effect(&format!("the quota {key}"), |client, node| {
        let response = client.try_call(1, &describe)?;
        let mut values = response
            .entries
            .iter()
            .flatten()
            .flat_map(|entry| &entry.values);
        let is_shown = values.find(|it| it.key.as_str() == key).map(|it| it.value) == value;
        if is_shown && node.kind == BrokerKind::ApacheKafka {
            // Kafka describes a quota before it applies it, and no request shows the difference.
            pause(Duration::from_millis(500));
        }
        Ok(is_shown || response.error_code != 0)
    });
}
