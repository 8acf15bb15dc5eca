//! Client quotas by entity (KIP-546).

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use crate::metadata::record::{ClientQuotaRecord, QuotaEntityPart, Record};

/// The entity that a quota applies to: a name for each entity type (user, client-id, ip), where
/// `None` means the default entity.
pub(crate) type QuotaEntity = BTreeMap<String, Option<String>>;

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Quotas(Arc<HashMap<QuotaEntity, Arc<BTreeMap<String, f64>>>>);

impl Quotas {
    /// All entities that have quotas, sorted.
    pub(crate) fn sorted(&self) -> Vec<(&QuotaEntity, &Arc<BTreeMap<String, f64>>)> {
        let mut all: Vec<_> = self.0.iter().collect();
        all.sort_by_key(|(entity, _)| *entity);
        all
    }

    pub(super) fn apply_quota_record(&mut self, record: &ClientQuotaRecord) {
        let parts = record.entity.iter();
        let parts = parts.map(|part| (part.entity_type.clone(), part.entity_name.clone()));
        let entity: QuotaEntity = parts.collect();
        let quotas = Arc::make_mut(&mut self.0);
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

    pub(super) fn append_records(&self, out: &mut Vec<Record>) {
        for (entity, keys) in self.sorted() {
            for (key, value) in keys.iter() {
                out.push(Record::ClientQuota(ClientQuotaRecord {
                    entity: entity_parts(entity),
                    key: key.clone(),
                    value: *value,
                    remove: false,
                }));
            }
        }
    }
}

/// Converts a quota entity to its form in a record.
fn entity_parts(entity: &QuotaEntity) -> Vec<QuotaEntityPart> {
    let parts = entity
        .iter()
        .map(|(entity_type, entity_name)| QuotaEntityPart {
            entity_type: entity_type.clone(),
            entity_name: entity_name.clone(),
        });
    parts.collect()
}
