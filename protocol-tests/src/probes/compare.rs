//! Compares two responses after replacing generated ids by names and sorting lists.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value};

use super::template::Variables;

/// The fields by which lists of structs are sorted, as far as a struct has them.
const SORTED_BY: &[&str] = &[
    "Name",
    "TopicId",
    "Topic",
    "TopicName",
    "GroupId",
    "Key",
    "ResourceName",
    "User",
    "TransactionalId",
    "MemberId",
    "Index",
    "PartitionIndex",
    "Partition",
    "PartitionId",
    "BatchIndex",
    "Principal",
    "Operation",
    "ApiKey",
];

/// Returns the value at a path such as `Topics[0].Name`.
pub(super) fn value_at_path<'a>(response: &'a Value, path: &str) -> Option<&'a Value> {
    let parts = path.split(['.', '[', ']']).filter(|part| !part.is_empty());
    parts
        .into_iter()
        .try_fold(response, |value, part| match value {
            Value::Array(list) => list.get(part.parse::<usize>().ok()?),
            other => other.get(part),
        })
}

pub(super) fn error_codes(response: &Value) -> Vec<Value> {
    match response {
        Value::Array(list) => list.iter().flat_map(error_codes).collect(),
        Value::Object(fields) => {
            let own = fields
                .iter()
                .filter(|(name, _)| name.ends_with("ErrorCode"));
            let own = own.map(|(_, code)| code.clone());
            own.chain(fields.values().flat_map(error_codes)).collect()
        }
        _ => Vec::new(),
    }
}

/// Replaces generated ids by the names of their variables and sorts lists unless `ordered` is set.
pub(super) fn normalize(response: Value, variables: &Variables, ordered: bool) -> Value {
    normalize_field("", response, variables, ordered)
}

fn normalize_field(field: &str, value: Value, variables: &Variables, ordered: bool) -> Value {
    match value {
        Value::Object(fields) => {
            let fields = fields.into_iter().map(|(name, value)| {
                let value = normalize_field(&name, value, variables, ordered);
                (name, value)
            });
            Value::Object(fields.collect())
        }
        Value::Array(list) => {
            let list = list
                .into_iter()
                .map(|one| normalize_field(field, one, variables, ordered));
            let mut list: Vec<Value> = list.collect();
            if !ordered && field != "Batches" {
                list.sort_by_key(sort_key);
            }
            list.into()
        }
        value => variable_with_value(field, &value, variables).unwrap_or(value),
    }
}

fn sort_key(value: &Value) -> Vec<String> {
    let key = |value: &Value| match value.as_i64() {
        Some(number) => format!("{number:020}"),
        None => value.to_string(),
    };
    match value {
        Value::Object(fields) => SORTED_BY
            .iter()
            .filter_map(|name| fields.get(*name))
            .map(key)
            .collect(),
        value => vec![key(value)],
    }
}

/// Returns `$name` if a variable of the scenario has this value.
fn variable_with_value(field: &str, value: &Value, variables: &Variables) -> Option<Value> {
    let matches = |name: &str| match value {
        Value::String(text) => text.len() >= 20,
        Value::Number(number) => {
            let number = number.as_i64().unwrap_or(-1);
            let is_id =
                (field == "ProducerId" && number >= 0) || (field == "SessionId" && number > 0);
            is_id && (name.contains("pid") || name.contains("session"))
        }
        _ => false,
    };
    let mut known = variables.iter();
    let (name, _) = known.find(|(name, known)| *known == value && matches(name))?;
    Some(format!("${name}").into())
}

/// Returns the value at each path; the length of a list is at `path.#`.
fn values_by_path(value: &Value) -> BTreeMap<String, Value> {
    let mut out = BTreeMap::new();
    flatten(String::new(), value, &mut out);
    out
}

fn flatten(path: String, value: &Value, out: &mut BTreeMap<String, Value>) {
    match value {
        Value::Object(fields) => {
            for (name, value) in fields {
                let inner = if path.is_empty() {
                    name.clone()
                } else {
                    format!("{path}.{name}")
                };
                flatten(inner, value, out);
            }
        }
        Value::Array(list) => {
            out.insert(format!("{path}.#"), list.len().into());
            for (index, value) in list.iter().enumerate() {
                flatten(format!("{path}[{index}]"), value, out);
            }
        }
        value => {
            out.insert(path, value.clone());
        }
    }
}

pub(super) fn differences(expected: &BTreeMap<String, Value>, response: &Value) -> Vec<String> {
    let got = values_by_path(response);
    let differs = expected
        .iter()
        .filter(|(path, value)| got.get(*path) != Some(*value));
    differs
        .map(|(path, value)| match got.get(path) {
            Some(got) => format!("{path}: expected {value}, got {got}"),
            None => format!("{path}: expected {value}, the field is missing"),
        })
        .collect()
}

/// Removes from an expected ApiVersions response all APIs that the broker does not serve.
pub(super) fn keep_served_apis(expected: &mut BTreeMap<String, Value>, served: &BTreeSet<i16>) {
    let mut listed = Vec::new();
    for index in 0.. {
        let path = |field: &str| format!("ApiKeys[{index}].{field}");
        let Some(key) = expected.remove(&path("ApiKey")) else {
            break;
        };
        let mut take = |field: &str| expected.remove(&path(field)).unwrap_or_default();
        let min = take("MinVersion");
        let max = take("MaxVersion");
        let is_served = key.as_i64().and_then(|key| key.try_into().ok());
        if is_served.is_some_and(|key: i16| served.contains(&key)) {
            let row = [("ApiKey", key), ("MinVersion", min), ("MaxVersion", max)];
            listed.push(
                row.into_iter()
                    .map(|(n, v)| (n.to_owned(), v))
                    .collect::<Map<_, _>>(),
            );
        }
    }
    if expected.contains_key("ApiKeys.#") {
        let rows: Value = listed.into_iter().map(Value::from).collect();
        expected.extend(values_by_path(&Value::from_iter([("ApiKeys", rows)])));
    }
}
