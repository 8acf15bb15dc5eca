//! Client quotas by entity (KIP-546).

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use crate::record::{ClientQuotaRecord, QuotaEntityPart, Record};
use barnabas_security::quota::limits::{
    AddressLimits, CLIENT_ID, ClientLimits, EntityName, IP, USER,
};

/// The entity that a quota applies to: a name for each entity type (user, client-id, ip), where
/// `None` means the default entity.
pub type QuotaEntity = BTreeMap<String, Option<String>>;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Quotas {
    by_entity: Arc<HashMap<QuotaEntity, Arc<BTreeMap<String, f64>>>>,
    /// The same values in the forms that requests and listeners need.
    of_clients: Arc<ClientLimits>,
    of_addresses: Arc<AddressLimits>,
}

impl Quotas {
    /// The quotas of users and client ids; `None` if there is no quota at all.
    pub fn of_clients(&self) -> Option<&ClientLimits> {
        (!self.by_entity.is_empty()).then_some(&self.of_clients)
    }

    /// The quotas of IP addresses. The `Arc` points to the same allocation until they change.
    pub fn of_addresses(&self) -> Arc<AddressLimits> {
        self.of_addresses.clone()
    }

    pub fn value(&self, entity: &QuotaEntity, key: &str) -> Option<f64> {
        self.by_entity.get(entity)?.get(key).copied()
    }

    /// All entities that have quotas, sorted.
    pub fn sorted(&self) -> Vec<(&QuotaEntity, &Arc<BTreeMap<String, f64>>)> {
        let mut all: Vec<_> = self.by_entity.iter().collect();
        all.sort_by_key(|(entity, _)| *entity);
        all
    }

    pub(super) fn apply_quota_record(&mut self, record: &ClientQuotaRecord) {
        let parts = record.entity.iter();
        let parts = parts.map(|part| (part.entity_type.clone(), part.entity_name.clone()));
        let entity: QuotaEntity = parts.collect();
        self.index(
            &entity,
            &record.key,
            (!record.remove).then_some(record.value),
        );
        let quotas = Arc::make_mut(&mut self.by_entity);
        if !record.remove {
            let keys = quotas.entry(entity).or_default();
            Arc::make_mut(keys).insert(record.key.clone(), record.value);
        } else if let Some(keys) = quotas.get_mut(&entity) {
            Arc::make_mut(keys).remove(&record.key);
            if keys.is_empty() {
                quotas.remove(&entity);
            }
        }
    }

    /// Applies a quota to `of_addresses` or `of_clients`; a `value` of `None` removes it.
    fn index(&mut self, entity: &QuotaEntity, key: &str, value: Option<f64>) {
        if let Some(name) = entity.get(IP) {
            return Arc::make_mut(&mut self.of_addresses).set(name.as_deref(), key, value);
        }
        let [user, client_id] = [USER, CLIENT_ID].map(|kind| match entity.get(kind) {
            Some(Some(name)) => EntityName::Given(name),
            Some(None) => EntityName::Default,
            None => EntityName::Omitted,
        });
        Arc::make_mut(&mut self.of_clients).set(user, client_id, key, value);
    }

    pub(super) fn append_records(&self, out: &mut Vec<Record>) {
        for (entity, keys) in self.sorted() {
            let values = keys.iter();
            out.extend(values.map(|(key, value)| quota_record(entity, key, Some(*value))));
        }
    }
}

/// The record that sets a quota, or removes it if there is no value.
pub fn quota_record(entity: &QuotaEntity, key: &str, value: Option<f64>) -> Record {
    let parts = entity.iter().map(|(kind, name)| QuotaEntityPart {
        entity_type: kind.clone(),
        entity_name: name.clone(),
    });
    Record::ClientQuota(ClientQuotaRecord {
        entity: parts.collect(),
        key: key.to_owned(),
        value: value.unwrap_or_default(),
        remove: value.is_none(),
    })
}
