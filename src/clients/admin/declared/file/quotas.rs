//! The quotas of the file.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::fields::{self, Fields};
use crate::declared::mistakes::Mistakes;
use crate::declared::resources::{DEFAULT_ENTITY, Quota};
use crate::declared::yaml::{Entry, Node};
use barnabas_config::key::ConfigKey;
use barnabas_config::quota::{CLIENT_QUOTA_KEYS, IP_QUOTA_KEYS};
use barnabas_metadata::image::quotas::QuotaEntity;
use barnabas_security::acl::WILDCARD;
use barnabas_security::quota::limits::{CLIENT_ID, IP, USER, parse_address};

/// The fields that name an entity, each with its type in requests.
const CLIENT_PARTS: &[(&str, &str)] = &[("user", USER), ("client_id", CLIENT_ID)];
const IP_PARTS: &[(&str, &str)] = &[("ip", IP)];

pub(super) fn read(quotas: &Entry, mistakes: &mut Mistakes) -> Vec<Arc<Quota>> {
    let mut all = Vec::new();
    let mut lines = BTreeMap::new();
    for item in fields::items(quotas, mistakes) {
        let Some(quota) = read_quota(item, mistakes) else {
            continue;
        };
        match lines.insert(quota.entity.clone(), item.line) {
            Some(first) => mistakes.add(item.line, format!("the same entity is on line {first}")),
            None => all.push(Arc::new(quota)),
        }
    }
    all
}

fn read_quota(item: &Node, mistakes: &mut Mistakes) -> Option<Quota> {
    let entries = fields::entries(item, item.line, "a quota", mistakes);
    let (owner, parts, keys) = if entries.iter().any(|entry| &*entry.key == "ip") {
        ("a quota with ip", IP_PARTS, IP_QUOTA_KEYS)
    } else {
        ("a quota without ip", CLIENT_PARTS, CLIENT_QUOTA_KEYS)
    };
    let part_names = parts.iter().map(|it| it.0);
    let key_names = keys.iter().map(|it| it.name);
    let known = Vec::from_iter(part_names.clone().chain(key_names.clone()));
    let fields = Fields::new(entries, owner, &known, mistakes);
    let is_given = |name| fields.get(name).is_some();
    if !part_names.into_iter().any(is_given) || !key_names.into_iter().any(is_given) {
        mistakes.add(
            item.line,
            "a quota needs user, client_id or ip, and a limit",
        );
        return None;
    }
    let mut values = BTreeMap::new();
    for key in keys {
        let text = fields.text(key.name, mistakes);
        let value = text.and_then(|(line, text)| mistakes.check(line, parse_limit(key, text)));
        values.extend(value.map(|value| (key.name.to_owned(), value)));
    }
    let mut entity = QuotaEntity::new();
    for (field, kind) in parts.iter().filter(|(field, _)| is_given(field)) {
        let (line, name) = fields.text(field, mistakes)?;
        entity.insert(
            (*kind).to_owned(),
            mistakes.check(line, parse_name(kind, name))?,
        );
    }
    let line = item.line;
    Some(Quota {
        line,
        entity,
        values,
    })
}

fn parse_limit(key: &ConfigKey, text: &str) -> Result<f64, String> {
    let value = key.parse(text).map_err(|error| error.message)?;
    let value = value.to_text().parse().ok();
    let value = value.filter(|it: &f64| it.is_finite() && *it > 0.0);
    value.ok_or_else(|| format!("{} must be a number above 0, not '{text}'", key.name))
}

/// Returns `None` for the default.
fn parse_name(kind: &str, name: &str) -> Result<Option<String>, String> {
    match name {
        DEFAULT_ENTITY => Ok(None),
        WILDCARD => Err(format!(
            "quotas have no '*'; the default is {DEFAULT_ENTITY}"
        )),
        _ if kind == IP && parse_address(name).is_none() => Err(format!(
            "ip must be one IP address or {DEFAULT_ENTITY}, not '{name}'"
        )),
        _ => Ok(Some(fields::check_name(kind, name)?.to_owned())),
    }
}
