//! Decides the options of a copy.

use std::collections::BTreeMap;

use barnabas_admin::configs::Entry;
use barnabas_config::describe::ConfigSource;
use barnabas_config::key;
use barnabas_config::topic::TOPIC_KEYS;

/// Options that decide which records a topic keeps and accepts. The copy gets their values even if
/// the source only inherits them from its brokers: a shorter retention here would delete records.
const ESSENTIAL: [&str; 9] = [
    "cleanup.policy",
    "compression.type",
    "delete.retention.ms",
    "max.compaction.lag.ms",
    "max.message.bytes",
    "message.timestamp.type",
    "min.compaction.lag.ms",
    "retention.bytes",
    "retention.ms",
];

/// The beginnings of the options about stores, and of those about replicas and disks. They are the
/// business of the target's operator.
const OF_STORES: [&str; 2] = ["remote.", "local.retention."];
const OF_REPLICAS: [&str; 7] = [
    "min.insync.replicas",
    "unclean.leader.election.enable",
    "leader.replication.throttled.",
    "follower.replication.throttled.",
    "flush.",
    "preallocate",
    "internal.",
];

struct WantedValue {
    value: String,
    /// Whether the topic must set the option itself, even if it would inherit the same value.
    is_own: bool,
    is_default: bool,
}

/// The options that a copy should have.
pub(crate) struct WantedOptions(BTreeMap<String, WantedValue>);

impl WantedOptions {
    pub(crate) fn new(source: &[Entry], overrides: &[(String, String)]) -> Self {
        let mut wanted = BTreeMap::new();
        for entry in source {
            let is_own = entry.source == Some(ConfigSource::Topic);
            if let Some(value) = &entry.value
                && (is_own || ESSENTIAL.contains(&entry.name.as_str()))
                && is_copied(&entry.name)
                && let Some(key) = key::find(TOPIC_KEYS, &entry.name)
                && key.parse(value).is_ok()
            {
                let value = WantedValue {
                    value: value.clone(),
                    is_own,
                    is_default: key.default_text() == Some(value),
                };
                wanted.insert(entry.name.clone(), value);
            }
        }
        let policy = wanted.get("cleanup.policy");
        let is_compacted = policy.is_some_and(|it| it.value.contains("compact"));
        for (name, value) in overrides {
            // A compacted topic cannot be tiered.
            if !(is_compacted && OF_STORES.iter().any(|it| name.starts_with(it))) {
                let value = WantedValue {
                    value: value.clone(),
                    is_own: true,
                    is_default: false,
                };
                wanted.insert(name.clone(), value);
            }
        }
        Self(wanted)
    }

    /// The options with which to create the copy, before the defaults of the target are known.
    pub(crate) fn for_new_topic(&self) -> Vec<(String, String)> {
        let needed = self.0.iter().filter(|(_, it)| it.is_own || !it.is_default);
        needed
            .map(|(name, it)| (name.clone(), it.value.clone()))
            .collect()
    }

    /// The options to set for a copy that has `present`, and without a value those to remove.
    pub(crate) fn changes(&self, present: &[Entry]) -> Vec<(String, Option<String>)> {
        let is_own = |it: &Entry| it.source == Some(ConfigSource::Topic);
        let mut changes = Vec::new();
        for (name, wanted) in &self.0 {
            let entry = present.iter().find(|it| it.name == *name);
            let is_met = entry.is_some_and(|it| {
                it.value.as_ref() == Some(&wanted.value) && (is_own(it) || !wanted.is_own)
            });
            if !is_met {
                changes.push((name.clone(), Some(wanted.value.clone())));
            }
        }
        let own = present
            .iter()
            .filter(|it| is_own(it) && is_copied(&it.name));
        let surplus = own.filter(|it| !self.0.contains_key(&it.name));
        changes.extend(surplus.map(|it| (it.name.clone(), None)));
        changes
    }
}

fn is_copied(name: &str) -> bool {
    !OF_STORES
        .iter()
        .chain(&OF_REPLICAS)
        .any(|it| name.starts_with(it))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ConfigSource::{Default, StaticBroker, Topic};

    fn entries(all: &[(&str, &str, ConfigSource)]) -> Vec<Entry> {
        let entry = |&(name, value, source): &(&str, &str, ConfigSource)| Entry {
            name: name.to_owned(),
            value: Some(value.to_owned()),
            source: Some(source),
            is_sensitive: false,
            is_read_only: false,
            synonyms: Vec::new(),
        };
        all.iter().map(entry).collect()
    }

    fn texts(changes: Vec<(String, Option<String>)>) -> Vec<String> {
        let text = |(name, value): (String, Option<String>)| match value {
            Some(value) => format!("{name}={value}"),
            None => format!("-{name}"),
        };
        changes.into_iter().map(text).collect()
    }

    #[test]
    fn a_new_copy_gets_what_is_portable_and_the_retention_of_the_sources_brokers() {
        let source = entries(&[
            ("segment.ms", "1000", Topic),
            ("retention.ms", "-1", StaticBroker),
            ("cleanup.policy", "delete", Default),
            ("index.interval.bytes", "1", StaticBroker),
            ("min.insync.replicas", "3", Topic),
            ("remote.storage.enable", "true", Topic),
            ("confluent.placement.constraints", "{}", Topic),
            ("segment.bytes", "100", Topic),
        ]);
        let options = WantedOptions::new(&source, &[]).for_new_topic();
        let options = options.into_iter().map(|(name, it)| (name, Some(it)));
        assert_eq!(
            texts(options.collect()),
            ["retention.ms=-1", "segment.ms=1000"]
        );
    }

    #[test]
    fn a_copy_follows_its_source_and_keeps_the_options_of_its_operator() {
        let source = entries(&[
            ("retention.ms", "604800000", Default),
            ("cleanup.policy", "compact", Topic),
        ]);
        let overrides = [("remote.storage.enable", "true"), ("flush.messages", "1")];
        let overrides = overrides.map(|(name, it)| (name.to_owned(), it.to_owned()));
        let present = entries(&[
            ("retention.ms", "1000", StaticBroker),
            ("cleanup.policy", "compact", Topic),
            ("segment.ms", "1000", Topic),
            ("min.insync.replicas", "2", Topic),
        ]);
        assert_eq!(
            texts(WantedOptions::new(&source, &overrides).changes(&present)),
            ["flush.messages=1", "retention.ms=604800000", "-segment.ms"]
        );
    }
}
