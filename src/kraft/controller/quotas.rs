//! Changes the quotas of users, client ids and IP addresses (ClientQuotaControlManager).

use std::collections::{BTreeMap, BTreeSet};

use super::decision::{ControllerResult, Decision};
use super::requests::{AlterClientQuotas, QuotaAlteration};
use super::state::ControllerState;
use barnabas_config::key::{self, ConfigKey};
use barnabas_config::quota::{CLIENT_QUOTA_KEYS, IP_QUOTA_KEYS};
use barnabas_config::value::ConfigType;
use barnabas_metadata::image::quotas::{QuotaEntity, quota_record};
use barnabas_metadata::record::Record;
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_protocol::text::STRING_BYTES_MAX;
use barnabas_security::quota::limits::{CLIENT_ID, IP, USER};

/// The largest fraction that a value may have to count as a whole number.
const FRACTION_MAX: f64 = 1e-6;

impl ControllerState {
    /// Handles AlterClientQuotas. Each entity changes as a whole or not at all. As in Kafka, an
    /// entity that is listed twice gets an error although its first changes are made.
    pub(super) fn alter_client_quotas(
        &self,
        request: &AlterClientQuotas,
    ) -> ControllerResult<BTreeMap<QuotaEntity, Result<(), Refusal>>> {
        let mut records = Vec::new();
        let mut reply = BTreeMap::new();
        for alteration in &request.alterations {
            let entity = &alteration.entity;
            let keys: BTreeSet<_> = alteration.changes.iter().map(|(key, _)| key).collect();
            let result = if reply.contains_key(entity) || keys.len() < alteration.changes.len() {
                invalid(duplicate(entity))
            } else {
                self.quota_records(alteration)
            };
            reply.insert(entity.clone(), result.map(|new| records.extend(new)));
        }
        Ok(Decision::new(records, reply)?.without_records_if(request.validate_only))
    }

    fn quota_records(&self, alteration: &QuotaAlteration) -> Result<Vec<Record>, Refusal> {
        let known_keys = keys_of_entity(alteration)?;
        let mut records = Vec::new();
        for (key, value) in &alteration.changes {
            if let Some(value) = value {
                check_value(known_keys, key, *value)?;
            }
            if self.image.quotas.value(&alteration.entity, key) != *value {
                records.push(quota_record(&alteration.entity, key, *value));
            }
        }
        Ok(records)
    }
}

/// Checks an entity, and returns the quotas that it may have.
fn keys_of_entity(alteration: &QuotaAlteration) -> Result<&'static [ConfigKey], Refusal> {
    let entity = &alteration.entity;
    for (kind, name) in entity {
        if ![USER, CLIENT_ID, IP].contains(&kind.as_str()) {
            return invalid(format!("Unhandled client quota entity type: {kind}"));
        }
        if name.as_deref() == Some("") {
            return invalid(format!("Empty {kind} not supported"));
        }
    }
    match entity.get(IP) {
        None if entity.is_empty() => invalid("Invalid empty client quota entity".into()),
        None => Ok(CLIENT_QUOTA_KEYS),
        // The missing space is Kafka's.
        Some(_) if entity.len() > 1 => invalid(
            "Invalid quota entity combination, IP entity shouldnot be combined with User or ClientId"
                .into(),
        ),
        Some(Some(name)) if alteration.has_unknown_host => {
            invalid(format!("{name} is not a valid IP or resolvable host."))
        }
        Some(_) => Ok(IP_QUOTA_KEYS),
    }
}

fn check_value(known_keys: &[ConfigKey], key: &str, value: f64) -> Result<(), Refusal> {
    let Some(known) = key::find(known_keys, key) else {
        return invalid(format!("Invalid configuration key {key}"));
    };
    // Kafka accepts NaN by accident.
    if value <= 0.0 || value.is_nan() {
        return invalid(format!("Quota {key} must be greater than 0"));
    }
    if known.kind == ConfigType::Double {
        return Ok(());
    }
    let (most, kind) = if known.kind == ConfigType::Int {
        (f64::from(i32::MAX), "an INT")
    } else {
        (i64::MAX as f64, "a LONG")
    };
    if value > most {
        return invalid(format!("Proposed value for {key} is too large for {kind}."));
    }
    if value.fract() > FRACTION_MAX {
        return invalid(format!("{key} cannot be a fractional value."));
    }
    Ok(())
}

/// Kafka's error message for an entity that is listed twice.
fn duplicate(entity: &QuotaEntity) -> String {
    let parts = entity.iter();
    let parts = parts.map(|(kind, name)| format!("{kind}={}", name.as_deref().unwrap_or("null")));
    let parts = parts.collect::<Vec<_>>().join(", ");
    format!("Ignoring duplicate entity ClientQuotaEntity(entries={{{parts}}})")
}

/// Returns INVALID_REQUEST. The message is truncated, because it repeats text of the request and
/// must still fit into a string of the response.
fn invalid<T>(mut message: String) -> Result<T, Refusal> {
    message.truncate(message.floor_char_boundary(STRING_BYTES_MAX));
    Err(Refusal::new(ErrorCode::InvalidRequest, message))
}

#[cfg(test)]
mod tests {
    use super::super::testkit::{TestCluster, assert_refused, new_cluster};
    use super::*;

    const RATE: &str = "producer_byte_rate";

    /// Returns the result for the user ann, and the number of records.
    fn alter(
        cluster: &mut TestCluster,
        changes: &[(&str, Option<f64>)],
        validate_only: bool,
    ) -> (Result<(), Refusal>, usize) {
        let alteration = QuotaAlteration {
            entity: [(USER.to_owned(), Some("ann".to_owned()))].into(),
            has_unknown_host: false,
            changes: changes.iter().map(|it| (it.0.to_owned(), it.1)).collect(),
        };
        cluster.story.take_records();
        let request = AlterClientQuotas {
            alterations: vec![alteration],
            validate_only,
        };
        let (_, result) = cluster.send(request).unwrap().pop_first().unwrap();
        (result, cluster.story.take_records().len())
    }

    #[test]
    fn only_values_that_change_are_written() {
        let mut cluster = new_cluster();
        assert_eq!(alter(&mut cluster, &[(RATE, Some(5.0))], true), (Ok(()), 0));
        let values = [None, Some(5.0), Some(5.0), Some(6.0), None, Some(7.0)];
        let written = values.map(|value| alter(&mut cluster, &[(RATE, value)], false).1);
        assert_eq!(written, [0, 1, 0, 1, 1, 1]);
        cluster.check_reload();
    }

    #[test]
    fn the_message_about_a_long_key_fits_into_a_response() {
        let key = "ä".repeat(STRING_BYTES_MAX / 2);
        let (result, _) = alter(&mut new_cluster(), &[(&key, Some(1.0))], false);
        assert!(result.unwrap_err().message_or_default().len() <= STRING_BYTES_MAX);
    }

    #[test]
    fn an_invalid_value_prevents_the_other_changes_of_its_entity() {
        let changes = [(RATE, Some(5.0)), ("request_percentage", Some(f64::NAN))];
        let (result, written) = alter(&mut new_cluster(), &changes, false);
        let message = "Quota request_percentage must be greater than 0";
        assert_refused(result, ErrorCode::InvalidRequest, message);
        assert_eq!(written, 0);
    }
}
