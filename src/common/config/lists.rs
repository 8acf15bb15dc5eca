//! The rules for lists since Kafka 4.2 (KIP-1161): a repeated item counts once.

use std::collections::HashSet;

use super::key::ConfigKey;
use super::validator::Validator;
use super::value::{ConfigType, parse_list};

/// The options that are strings in Kafka 4.1 and in the table, and lists since Kafka 4.2.
const FORMER_STRINGS: &[&str] = &[
    "advertised.listeners",
    "controller.listener.names",
    "early.start.listeners",
    "listeners",
    "log.dir",
    "log.dirs",
];

/// Whether an option is a list in which a repeated item counts once.
pub(super) fn has_distinct_items(key: &ConfigKey) -> bool {
    let has_own_rules =
        [Validator::ThrottledReplicas, Validator::NonEmptyList].contains(&key.valid);
    (key.kind == ConfigType::List && !has_own_rules) || FORMER_STRINGS.contains(&key.name)
}

/// The text of a list with only the first occurrence of each item, and without spaces around items.
pub(super) fn distinct_items(text: &str) -> String {
    let items = parse_list(text);
    let mut seen = HashSet::new();
    let items = items.iter().map(String::as_str);
    let distinct: Vec<&str> = items.filter(|item| seen.insert(*item)).collect();
    distinct.join(",")
}

/// The value of an option without its repeated items; `None` if it has none.
pub(super) fn without_repetitions(key: &ConfigKey, text: &str) -> Option<String> {
    let distinct = has_distinct_items(key).then(|| distinct_items(text))?;
    (distinct != parse_list(text).join(",")).then_some(distinct)
}
