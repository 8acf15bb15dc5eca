//! The contents of DescribeConfigs responses: every option of a resource with its value, the source
//! of the value and its synonyms, by the rules of Kafka's `ConfigHelper`. CreateTopics responses
//! follow the slightly different rules of `KafkaConfigSchema`.
//!
//! An option of a broker comes from one of three *layers*: its file, the dynamic options for all
//! brokers, and the dynamic options for this broker. `release` is the release of Kafka whose
//! behaviour applies at the cluster's metadata.version.

use super::broker::{self, strip_listener_prefix};
use super::broker_keys::{BROKER_KEYS, BrokerConfig};
use super::client_metrics::CLIENT_METRICS_KEYS;
use super::error::ConfigError;
use super::group::GROUP_KEYS;
use super::key::{self, ConfigKey, Flag, convert_unit};
use super::listener_changes::{LISTS, PROTOCOL_MAP, check_protection};
use super::quota::DYNAMIC_ONLY_KEYS;
use super::raw_options::RawOptions;
use super::release::{ChangedDefault, Release};
use super::topic::TOPIC_KEYS;
use super::value::ConfigType;
use super::{OptionValues, lists, order};

/// The source of a value, with its number in DescribeConfigs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(i8)]
pub enum ConfigSource {
    Topic = 1,
    DynamicBroker = 2,
    DynamicDefaultBroker = 3,
    StaticBroker = 4,
    Default = 5,
    DynamicBrokerLogger = 6,
    ClientMetrics = 7,
    Group = 8,
}

impl ConfigSource {
    /// The number of this source in DescribeConfigs.
    pub fn id(self) -> i8 {
        self as i8
    }
}

/// One option in a DescribeConfigs response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigEntry {
    pub name: String,
    /// The value; `None` for null and for secrets.
    pub value: Option<String>,
    pub read_only: bool,
    pub source: ConfigSource,
    pub sensitive: bool,
    pub kind: ConfigType,
    pub documentation: Option<&'static str>,
    pub synonyms: Vec<ConfigSynonym>,
}

/// A value that the option has, or would have if the synonyms before it were not set.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigSynonym {
    pub name: String,
    pub value: Option<String>,
    pub source: ConfigSource,
}

/// The options of a broker by source. Later layers take precedence.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ConfigLayers {
    /// The options at the start, as completed by [`BrokerConfig::from_properties`].
    pub file: RawOptions,
    /// The options set at run time for all brokers.
    pub cluster: RawOptions,
    /// The options set at run time for this broker.
    pub node: RawOptions,
}

impl ConfigLayers {
    /// Merges all layers. An option also replaces those of lower layers that set the same value in
    /// another unit, because the order of layers takes precedence over the order of units.
    pub(crate) fn merged(&self) -> OptionValues {
        let mut merged = self.file.0.clone();
        for (name, value) in self.cluster.iter().chain(self.node.iter()) {
            for synonym in unit_variants(name) {
                merged.remove(*synonym);
            }
            merged.insert(name.clone(), value.clone());
        }
        merged
    }

    /// Whether the options that were set at run time declare or use config providers.
    pub fn uses_providers(&self) -> bool {
        let mut options = self.cluster.iter().chain(self.node.iter());
        options.any(|(name, value)| name == "config.providers" || value.contains("${"))
    }

    /// The configuration that results from all layers.
    pub(crate) fn to_config(&self) -> Result<BrokerConfig, ConfigError> {
        let config = BrokerConfig::from_values(self.merged())?;
        if self.node.contains_key(PROTOCOL_MAP) {
            check_protection(&BrokerConfig::from_values(self.file.0.clone())?, &config)?;
        }
        Ok(config)
    }

    /// The configuration that results from all layers, and the names of the options that were left
    /// out because the value that was set at run time is invalid or contradicts another one.
    pub fn readable_config(&self) -> Result<(BrokerConfig, Vec<String>), ConfigError> {
        let (cluster, mut unreadable) = remove_unreadable(&self.cluster);
        let (node, more) = remove_unreadable(&self.node);
        unreadable.extend(more);
        let layers = Self {
            file: self.file.clone(),
            cluster: RawOptions(cluster),
            node: RawOptions(node),
        };
        let config = layers.to_config().or_else(|_| {
            let (consistent, left_out) = layers.without_contradictions();
            unreadable.extend(left_out);
            consistent.to_config()
        })?;
        Ok((config, unreadable))
    }

    /// Keeps each dynamic option that is consistent with the file and the options kept so far, and
    /// returns the names of the others. Contradictions arise if the file has changed, or if a
    /// default for all brokers was validated by another broker with a different file.
    fn without_contradictions(&self) -> (Self, Vec<String>) {
        let is_list = |name: &str| LISTS.contains(&name);
        let only =
            |(name, value): (&String, &String)| RawOptions([(name.clone(), value.clone())].into());
        let none = RawOptions::default;
        let mut lists = self.node.clone();
        lists.0.retain(|name, _| is_list(name));
        // A candidate is a pair of options for the cluster and for the node. `listeners` and the
        // protocol map form one candidate, because they are only valid together.
        let own = self.node.iter().filter(|(name, _)| !is_list(name));
        let mut candidates: Vec<_> = own
            .map(|it| (none(), only(it)))
            .chain(self.cluster.iter().map(|it| (only(it), none())))
            .chain([(none(), lists)])
            .collect();
        let mut kept = Self {
            file: self.file.clone(),
            ..Self::default()
        };
        // An option may fit only after a later one, as a local retention does after the total one.
        loop {
            let count = candidates.len();
            candidates.retain(|(cluster, node)| {
                let mut next = kept.clone();
                next.cluster.0.extend(cluster.0.clone());
                next.node.0.extend(node.0.clone());
                next.to_config().map(|_| kept = next).is_err()
            });
            if candidates.len() == count {
                break;
            }
        }
        let left_out = candidates
            .iter()
            .flat_map(|(cluster, node)| [cluster, node]);
        (kept, left_out.flat_map(|it| it.keys().cloned()).collect())
    }

    fn with_sources(&self) -> [(&OptionValues, ConfigSource); 3] {
        [
            (&self.node, ConfigSource::DynamicBroker),
            (&self.cluster, ConfigSource::DynamicDefaultBroker),
            (&self.file, ConfigSource::StaticBroker),
        ]
    }

    /// The values of equivalent broker options in all layers, from the first value of `primary` on.
    fn synonyms(&self, primary: &str, names: &[&str], sensitive: bool) -> Vec<ConfigSynonym> {
        let mut found = Vec::new();
        for (layer, source) in self.with_sources() {
            for name in names {
                if let Some(value) = layer.get(*name) {
                    found.push(synonym(name, value, source, sensitive));
                }
            }
        }
        for name in names {
            let default = key::find(BROKER_KEYS, name).and_then(ConfigKey::default_text);
            if let Some(value) = default {
                found.push(synonym(name, value, ConfigSource::Default, sensitive));
            }
        }
        let first = found
            .iter()
            .position(|synonym| synonym.name == primary)
            .unwrap_or(found.len());
        found.split_off(first)
    }
}

/// Returns a layer without the options whose values do not parse, and the names of those options.
fn remove_unreadable(layer: &OptionValues) -> (OptionValues, Vec<String>) {
    let mut unreadable = Vec::new();
    let mut kept = layer.clone();
    kept.retain(|name, value| {
        let fits = find_definition(name).is_none_or(|key| key.parse_as(name, value).is_ok());
        if !fits {
            unreadable.push(name.clone());
        }
        fits
    });
    (kept, unreadable)
}

/// Describes the options of a topic. `own` contains those that are set for the topic itself.
pub fn describe_topic(
    own: &OptionValues,
    layers: &ConfigLayers,
    config: &BrokerConfig,
    release: Release,
) -> Vec<ConfigEntry> {
    let describe = |key| inheriting_entry(key, (own, ConfigSource::Topic), layers, config, release);
    sorted_like_kafka(shown_keys(TOPIC_KEYS, own, layers, release).map(describe))
}

/// The options of a topic or group that a response contains.
fn shown_keys(
    table: &'static [ConfigKey],
    own: &OptionValues,
    layers: &ConfigLayers,
    release: Release,
) -> impl Iterator<Item = &'static ConfigKey> {
    let is_set_for_broker = |name: &str| {
        let mut layers = layers.with_sources().into_iter();
        layers.any(|(layer, _)| layer.contains_key(name))
    };
    table.iter().filter(move |key| {
        let is_inherited = || key.synonyms.iter().any(|it| is_set_for_broker(it.name));
        !key.is_internal()
            || own.contains_key(key.name)
            || (key.flags.contains(&Flag::Newer) && (release >= Release::V4_4 || is_inherited()))
    })
}

fn sorted_like_kafka(entries: impl Iterator<Item = ConfigEntry>) -> Vec<ConfigEntry> {
    let mut entries: Vec<ConfigEntry> = entries.collect();
    order::sort_like_kafka(&mut entries, |entry| &entry.name);
    entries
}

/// An option of a topic or group, with the options of the broker as its synonyms.
fn inheriting_entry(
    key: &'static ConfigKey,
    (own, own_source): (&OptionValues, ConfigSource),
    layers: &ConfigLayers,
    config: &BrokerConfig,
    release: Release,
) -> ConfigEntry {
    let value = effective_value(key, own, config, release);
    let mut synonyms = match key.synonyms.first() {
        Some(primary) => {
            let names: Vec<&str> = key.synonyms.iter().map(|synonym| synonym.name).collect();
            layers.synonyms(primary.name, &names, key.is_sensitive())
        }
        None => Vec::new(),
    };
    if own.contains_key(key.name) {
        let text = value.as_deref().unwrap_or_default();
        let own = synonym(key.name, text, own_source, key.is_sensitive());
        synonyms.insert(0, own);
    }
    entry(key, key.name, value, false, synonyms)
}

/// The effective value of an option of a topic or group, in normalized form.
fn effective_value(
    key: &ConfigKey,
    own: &OptionValues,
    config: &BrokerConfig,
    release: Release,
) -> Option<String> {
    let text = own
        .get(key.name)
        .cloned()
        .or_else(|| fallback_value(key, config, release))?;
    let text = key.parse(&text).map_or(text, |value| value.to_text());
    Some(if is_distinct_list(key, release) {
        lists::distinct_items(&text)
    } else {
        text
    })
}

/// The value of an option that a topic or group does not set: that of the broker, or the default.
fn fallback_value(key: &ConfigKey, config: &BrokerConfig, release: Release) -> Option<String> {
    let is_inherited = || {
        key.synonyms
            .iter()
            .any(|it| config.given.contains_key(it.name))
    };
    match ChangedDefault::of(key.name) {
        Some(default) if !is_inherited() => default.in_release(release).map(str::to_owned),
        _ => config
            .inherited_value(key)
            .or_else(|| key.default_text().map(str::to_owned)),
    }
}

fn is_distinct_list(key: &ConfigKey, release: Release) -> bool {
    release >= Release::V4_2 && lists::has_distinct_items(key)
}

/// Describes the options of this broker.
pub fn describe_node(
    layers: &ConfigLayers,
    config: &BrokerConfig,
    release: Release,
) -> Vec<ConfigEntry> {
    let merged = layers.merged();
    let table = BROKER_KEYS
        .iter()
        .filter(|key| !key.is_internal())
        .map(|key| key.name);
    let mut names: Vec<&str> = table.chain(merged.keys().map(String::as_str)).collect();
    names.sort_by(Ord::cmp);
    names.dedup();
    sorted_like_kafka(names.into_iter().map(|name| {
        let value = match key::find(BROKER_KEYS, name) {
            Some(_) => config.value_text(name),
            None => merged.get(name).cloned(),
        };
        let mut entry = broker_entry(name, value, layers);
        adapt_to_release(&mut entry, release);
        entry
    }))
}

/// Gives an option of a broker the type and the default that it has in a release.
fn adapt_to_release(entry: &mut ConfigEntry, release: Release) {
    if key::find(BROKER_KEYS, &entry.name).is_some_and(|key| is_distinct_list(key, release)) {
        entry.kind = ConfigType::List;
        entry.value = entry.value.as_deref().map(lists::distinct_items);
    }
    let Some(changed) = ChangedDefault::of(&entry.name) else {
        return;
    };
    let default = changed.in_release(release);
    let source = ConfigSource::Default;
    entry.synonyms.retain(|it| it.source != source);
    let as_synonym = default.map(|text| synonym(&entry.name, text, source, false));
    entry.synonyms.extend(as_synonym);
    if entry.source == source {
        entry.value = default.map(str::to_owned);
    }
}

/// Describes the options that were set for all brokers.
pub fn describe_cluster_default(layers: &ConfigLayers) -> Vec<ConfigEntry> {
    let describe = |(name, value): (&String, &String)| {
        let mut entry = broker_entry(name, Some(value.clone()), layers);
        let is_default = |it: &ConfigSynonym| it.source == ConfigSource::DynamicDefaultBroker;
        entry.synonyms.retain(is_default);
        entry.source = source_of(&entry.synonyms);
        entry
    };
    sorted_like_kafka(layers.cluster.iter().map(describe))
}

fn broker_entry(name: &str, value: Option<String>, layers: &ConfigLayers) -> ConfigEntry {
    let units = unit_variants(name);
    let names: Vec<&str> = match strip_listener_prefix(name) {
        Some(base) => vec![name, base],
        None if units.is_empty() => vec![name],
        None => units.to_vec(),
    };
    let definition = find_definition(name);
    let sensitive = definition.is_none_or(ConfigKey::is_sensitive);
    let synonyms = layers.synonyms(name, &names, sensitive);
    // Only names in the table count as dynamic, which excludes replication rates.
    let read_only = !key::find(BROKER_KEYS, name).is_some_and(ConfigKey::is_dynamic);
    match definition {
        Some(key) => entry(key, name, value, read_only, synonyms),
        None => ConfigEntry {
            name: name.to_owned(),
            value: None,
            read_only,
            source: source_of(&synonyms),
            sensitive,
            kind: ConfigType::Unknown,
            documentation: None,
            synonyms,
        },
    }
}

/// Finds the definition of a broker option, with or without a listener prefix.
pub fn find_definition(name: &str) -> Option<&'static ConfigKey> {
    broker::find_option(name).or_else(|| key::find(DYNAMIC_ONLY_KEYS, name))
}

/// Describes the options of a group; `own` contains those set for the group.
pub fn describe_group(
    own: &OptionValues,
    layers: &ConfigLayers,
    config: &BrokerConfig,
    release: Release,
) -> Vec<ConfigEntry> {
    let describe = |key| group_entry(key, own, layers, config, release);
    sorted_like_kafka(shown_keys(GROUP_KEYS, own, layers, release).map(describe))
}

fn group_entry(
    key: &'static ConfigKey,
    own: &OptionValues,
    layers: &ConfigLayers,
    config: &BrokerConfig,
    release: Release,
) -> ConfigEntry {
    if release >= Release::V4_3 && !key.synonyms.is_empty() {
        return inheriting_entry(key, (own, ConfigSource::Group), layers, config, release);
    }
    let value = effective_value(key, own, config, release);
    let source = if own.contains_key(key.name) {
        ConfigSource::Group
    } else {
        ConfigSource::Default
    };
    let text = value.as_deref().unwrap_or_default();
    let synonyms = vec![synonym(key.name, text, source, key.is_sensitive())];
    entry(key, key.name, value, false, synonyms)
}

/// Describes the options of a client metrics subscription. A missing one has the defaults.
pub fn describe_client_metrics(own: &OptionValues) -> Vec<ConfigEntry> {
    let describe = |key: &'static ConfigKey| {
        let given = own.get(key.name);
        let value = given.map(String::as_str).or_else(|| key.default_text());
        let synonyms = given
            .map(|text| vec![synonym(key.name, text, ConfigSource::ClientMetrics, false)])
            .unwrap_or_default();
        entry(key, key.name, value.map(str::to_owned), false, synonyms)
    };
    sorted_like_kafka(CLIENT_METRICS_KEYS.iter().map(describe))
}

/// Describes the options of a new topic for CreateTopics, sorted by name. Unlike in
/// DescribeConfigs, values in other units are converted, and there are no synonyms.
pub fn describe_created_topic(
    own: &OptionValues,
    layers: &ConfigLayers,
    release: Release,
) -> Vec<ConfigEntry> {
    let describe = |key: &'static ConfigKey| {
        let (value, source) = created_value(key, own, layers);
        ConfigEntry {
            source,
            ..entry(key, key.name, value, false, Vec::new())
        }
    };
    let keys = shown_keys(TOPIC_KEYS, own, layers, release);
    let mut entries: Vec<ConfigEntry> = keys.map(describe).collect();
    entries.sort_by(|entry, other| entry.name.cmp(&other.name));
    entries
}

/// The value and source of a topic option in a CreateTopics response.
fn created_value(
    key: &ConfigKey,
    own: &OptionValues,
    layers: &ConfigLayers,
) -> (Option<String>, ConfigSource) {
    if let Some(text) = own.get(key.name) {
        return (Some(text.clone()), ConfigSource::Topic);
    }
    for (layer, source) in layers.with_sources() {
        for synonym in key.synonyms {
            if let Some(text) = layer.get(synonym.name) {
                return (Some(convert_unit(text, synonym.factor)), source);
            }
        }
    }
    (key.default_text().map(str::to_owned), ConfigSource::Default)
}

fn entry(
    key: &'static ConfigKey,
    name: &str,
    value: Option<String>,
    read_only: bool,
    synonyms: Vec<ConfigSynonym>,
) -> ConfigEntry {
    ConfigEntry {
        name: name.to_owned(),
        value: value.filter(|_| !key.is_sensitive()),
        read_only,
        source: source_of(&synonyms),
        sensitive: key.is_sensitive(),
        kind: key.kind,
        documentation: Some(key.doc),
        synonyms,
    }
}

fn source_of(synonyms: &[ConfigSynonym]) -> ConfigSource {
    synonyms
        .first()
        .map_or(ConfigSource::Default, |first| first.source)
}

fn synonym(name: &str, value: &str, source: ConfigSource, sensitive: bool) -> ConfigSynonym {
    let value = (!sensitive).then(|| value.to_owned());
    ConfigSynonym {
        name: name.to_owned(),
        value,
        source,
    }
}

/// Keeps only the options in `names`; an empty list keeps all.
pub fn retain_named(mut entries: Vec<ConfigEntry>, names: &[String]) -> Vec<ConfigEntry> {
    if !names.is_empty() {
        entries.retain(|entry| names.contains(&entry.name));
        order::sort_like_kafka(&mut entries, |entry| &entry.name);
    }
    entries
}

/// The options that set the same value in different units, by precedence.
fn unit_variants(name: &str) -> &'static [&'static str] {
    let same = |units: &&&[&str]| units.contains(&name);
    match UNITS.iter().find(same) {
        // The flush interval falls back to the scheduler interval, but not vice versa.
        Some(units) if name != "log.flush.scheduler.interval.ms" => units,
        Some(_) | None => &[],
    }
}

const UNITS: &[&[&str]] = &[
    &[
        "log.retention.ms",
        "log.retention.minutes",
        "log.retention.hours",
    ],
    &["log.roll.ms", "log.roll.hours"],
    &["log.roll.jitter.ms", "log.roll.jitter.hours"],
    &["log.flush.interval.ms", "log.flush.scheduler.interval.ms"],
];
