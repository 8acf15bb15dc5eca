//! The rules of AlterConfigs and IncrementalAlterConfigs: first the request is checked, then its
//! operations are applied, then the result is checked. Rules and texts are those of Kafka's
//! `ConfigAdminManager`, `ConfigurationControlManager` and `DynamicBrokerConfig`.

use super::OptionValues;
use super::broker::strip_listener_prefix;
use super::broker_keys::{BROKER_KEYS, BrokerConfig};
use super::client_metrics::{self, CLIENT_METRICS_KEYS, ClientMetricsConfig};
use super::describe::{self, ConfigLayers};
use super::error::ConfigError;
use super::group::GROUP_KEYS;
use super::group_limits;
use super::key::{self, ConfigKey, UpdateMode};
use super::listener_changes::FOR_ALL_LISTENERS;
use super::properties;
use super::quota::DYNAMIC_ONLY_KEYS;
use super::raw_options::RawOptions;
use super::release::Release;
use super::topic::{self, NamedNumber, TOPIC_KEYS};
use super::value::{self, ConfigType, OptionType};

/// An operation on an option, with its number in IncrementalAlterConfigs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConfigOp {
    Set,
    Delete,
    Append,
    Subtract,
}

impl ConfigOp {
    /// Converts the number of an operation. For an unknown number Kafka's controller returns an
    /// error without a text; for broker options the broker checks it first and returns a text.
    pub fn from_id(resource: ResourceKind, id: i8) -> Result<Self, ConfigError> {
        let unknown = format!("Unknown operations type {id}");
        match (id, resource) {
            (0, _) => Ok(Self::Set),
            (1, _) => Ok(Self::Delete),
            (2, _) => Ok(Self::Append),
            (3, _) => Ok(Self::Subtract),
            (_, ResourceKind::Broker) => Err(ConfigError::invalid_request(unknown)),
            (_, ResourceKind::Topic | ResourceKind::Group | ResourceKind::ClientMetrics) => {
                Err(ConfigError::unknown_server_error(unknown))
            }
        }
    }

    fn name(self) -> &'static str {
        match self {
            Self::Set => "SET",
            Self::Delete => "DELETE",
            Self::Append => "APPEND",
            Self::Subtract => "SUBTRACT",
        }
    }
}

/// A change of one option.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigChange {
    pub name: String,
    pub op: ConfigOp,
    pub value: Option<String>,
}

/// The kind of a resource whose options can change. Loggers are handled elsewhere.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ResourceKind {
    Topic,
    /// A single broker, or all brokers.
    Broker,
    Group,
    ClientMetrics,
}

impl ResourceKind {
    fn table(self) -> &'static [ConfigKey] {
        match self {
            Self::Topic => TOPIC_KEYS,
            Self::Broker => BROKER_KEYS,
            Self::Group => GROUP_KEYS,
            Self::ClientMetrics => CLIENT_METRICS_KEYS,
        }
    }

    /// Finds an option that is a list. Kafka supports list operations only for topics and brokers.
    fn find_list_option(self, name: &str) -> Option<&'static ConfigKey> {
        match self {
            Self::Topic | Self::Broker => {
                key::find(self.table(), name).filter(|key| key.kind == ConfigType::List)
            }
            Self::Group | Self::ClientMetrics => None,
        }
    }
}

/// Returns an error if a request repeats an option, or lacks a value that its operation needs.
pub fn check_request(changes: &[ConfigChange]) -> Result<(), ConfigError> {
    let mut names: Vec<&str> = changes.iter().map(|change| change.name.as_str()).collect();
    names.sort_by(Ord::cmp);
    let mut pairs = names.windows(2);
    if pairs.any(|pair| matches!(pair, [name, next] if name == next)) {
        let message = "Error due to duplicate config keys";
        return Err(ConfigError::invalid_request(message));
    }
    let is_missing = |it: &&ConfigChange| it.op != ConfigOp::Delete && it.value.is_none();
    let nulls = changes.iter().filter(is_missing);
    let nulls = nulls.map(|change| change.name.as_str());
    refuse_missing_values(&nulls.collect::<Vec<_>>())
}

fn refuse_missing_values(names: &[&str]) -> Result<(), ConfigError> {
    if names.is_empty() {
        Ok(())
    } else {
        Err(ConfigError::invalid_request(format!(
            "Null value not supported for : {}",
            names.join(", ")
        )))
    }
}

/// The options of a resource after AlterConfigs, which replaces all existing options.
pub fn replacement_values(given: &[(String, Option<String>)]) -> Result<OptionValues, ConfigError> {
    let nulls = given.iter().filter(|(_, value)| value.is_none());
    refuse_missing_values(&nulls.map(|(name, _)| name.as_str()).collect::<Vec<_>>())?;
    let pair = |(name, value): &(String, Option<String>)| Some((name.clone(), value.clone()?));
    Ok(given.iter().filter_map(pair).collect())
}

/// Applies operations to the options of a resource and returns the result. For lists of brokers the
/// errors differ, because in Kafka the broker checks them before the controller.
pub fn apply_changes(
    resource: ResourceKind,
    current: &OptionValues,
    changes: &[ConfigChange],
) -> Result<OptionValues, ConfigError> {
    let mut result = current.clone();
    for change in changes {
        let value = change.value.as_deref().unwrap_or_default();
        let changed = match change.op {
            ConfigOp::Set => Some(value.to_owned()),
            ConfigOp::Delete => None,
            ConfigOp::Append | ConfigOp::Subtract => {
                let key = list_key(resource, &change.name, change.op)?;
                Some(edit_list(key, current.get(&change.name), change.op, value))
            }
        };
        match changed {
            Some(text) if text.len() > VALUE_MAX_BYTES => {
                return Err(ConfigError::invalid_config(format!(
                    "The configuration value cannot be added because it exceeds the maximum value \
                     size of {VALUE_MAX_BYTES} bytes."
                )));
            }
            Some(text) => result.insert(change.name.clone(), text),
            None => result.remove(&change.name),
        };
    }
    Ok(result)
}

/// Finds the list option that APPEND or SUBTRACT changes, or returns Kafka's error.
fn list_key(
    resource: ResourceKind,
    name: &str,
    operation: ConfigOp,
) -> Result<&'static ConfigKey, ConfigError> {
    if let Some(key) = resource.find_list_option(name) {
        return Ok(key);
    }
    if resource == ResourceKind::Broker {
        let mut tables = [BROKER_KEYS, DYNAMIC_ONLY_KEYS].into_iter();
        let is_known = tables.any(|table| key::find(table, name).is_some());
        return Err(if is_known {
            ConfigError::invalid_config(format!(
                "Config value {} is not allowed for config key: {name}",
                operation.name().to_lowercase()
            ))
        } else {
            ConfigError::unknown_server_error(format!("key not found: {name}"))
        });
    }
    Err(ConfigError::invalid_config(format!(
        "Can't {} to key {name} because its type is not LIST.",
        operation.name()
    )))
}

/// Adds missing items to a list, or removes items. A list that is not set starts with its default.
fn edit_list(
    key: &ConfigKey,
    current: Option<&String>,
    operation: ConfigOp,
    value: &str,
) -> String {
    let old = current.map(String::as_str).or_else(|| key.default_text());
    let old = old.unwrap_or_default();
    let mut items: Vec<&str> = old.split(',').filter(|item| !item.is_empty()).collect();
    for item in value.split(',') {
        match (operation, items.iter().position(|old| *old == item)) {
            (ConfigOp::Append, None) => items.push(item),
            (ConfigOp::Subtract, Some(at)) => {
                items.remove(at);
            }
            _ => {}
        }
    }
    items.join(",")
}

/// Checks the new options of a topic; `old_values` are its present options.
pub fn check_topic(
    new_values: &OptionValues,
    old_values: &OptionValues,
    broker: &BrokerConfig,
) -> Result<(), ConfigError> {
    refuse_unknown_names(TOPIC_KEYS, new_values, |name| {
        ConfigError::invalid_config(format!("Unknown topic config name: {name}"))
    })?;
    let was_remote = old_values
        .get("remote.storage.enable")
        .is_some_and(|text| text.eq_ignore_ascii_case("true"));
    broker
        .topic_config(new_values)?
        .check_consistency(broker.remote_log_storage_system_enable, was_remote)
}

/// Checks the new options of a group.
pub fn check_group(
    new_values: &OptionValues,
    broker: &BrokerConfig,
    release: Release,
) -> Result<(), ConfigError> {
    refuse_unknown_names(GROUP_KEYS, new_values, |name| {
        ConfigError::invalid_config(format!("Unknown group config name: {name}"))
    })?;
    let group = broker.group_config(new_values)?;
    group_limits::check(new_values, broker, release)?;
    group.check_consistency(new_values)
}

/// Checks the new options of a client metrics subscription.
pub fn check_client_metrics(
    new_values: &OptionValues,
    is_valid_pattern: &dyn Fn(&str) -> bool,
) -> Result<ClientMetricsConfig, ConfigError> {
    refuse_unknown_names(CLIENT_METRICS_KEYS, new_values, |name| {
        ConfigError::invalid_request(format!("Unknown client metrics configuration: {name}"))
    })?;
    if let Some(text) = new_values.get("interval.ms") {
        let interval = i32::from_value(value::parse(ConfigType::Int, "interval.ms", text)?);
        if !(100..=3_600_000).contains(&interval) {
            return Err(ConfigError::invalid_request(format!(
                "Invalid value {interval} for interval.ms, interval must be between 100 and \
                 3600000 (1 hour)"
            )));
        }
    }
    let config =
        ClientMetricsConfig::read(&|name| new_values.get(name).map(|text| text.as_str().into()))?;
    client_metrics::parse_match(&config.match_, is_valid_pattern)?;
    Ok(config)
}

fn refuse_unknown_names(
    table: &[ConfigKey],
    given: &OptionValues,
    refusal: impl Fn(&str) -> ConfigError,
) -> Result<(), ConfigError> {
    match given.keys().find(|name| key::find(table, name).is_none()) {
        Some(name) => Err(refusal(name)),
        None => Ok(()),
    }
}

/// The brokers whose options change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BrokerTarget {
    /// The broker that received the request.
    Node,
    /// All brokers.
    Cluster,
}

/// Checks the new options for one broker or for all brokers, and returns the options that result.
/// `layers` and `current` are the present options. Every error is INVALID_REQUEST (KAFKA-13609).
pub fn check_broker(
    target: BrokerTarget,
    new_values: &OptionValues,
    layers: &ConfigLayers,
    current: &BrokerConfig,
    release: Release,
) -> Result<BrokerConfig, ConfigError> {
    check_broker_names(target, new_values, release).map_err(ConfigError::into_invalid_request)?;
    let mut next = layers.clone();
    match target {
        BrokerTarget::Node => next.node = RawOptions(new_values.clone()),
        BrokerTarget::Cluster => next.cluster = RawOptions(new_values.clone()),
    }
    let next = next
        .to_config()
        .map_err(ConfigError::into_invalid_request)?;
    check_dynamic_limits(current, &next)
        .map_err(|error| wrap_dynamic_error(&error).into_invalid_request())?;
    Ok(next)
}

/// Refuses new values that would have no effect: options of the authorizer, which reads only the
/// file, and options whose listener prefix has upper-case letters. Kafka stores such values, so an
/// operator may believe that a node is secured when it is not. Values equal to the `stored` ones
/// are accepted.
pub fn refuse_unread_options(
    new_values: &OptionValues,
    stored: &OptionValues,
    release: Release,
) -> Result<(), ConfigError> {
    let refuse = |why, is_unread: fn(&str) -> bool| {
        let is_refused = |name: &str| is_unread(name) && new_values.get(name) != stored.get(name);
        refuse_names(new_values, release, "Set", why, &is_refused)
            .map_err(ConfigError::into_invalid_request)
    };
    refuse(NOT_DYNAMIC, |name| {
        ["super.users", "allow.everyone.if.no.acl.found"].contains(&name)
    })?;
    refuse("These configs have an effect only in lower case", |name| {
        name.starts_with("listener.name.") && name.contains(char::is_uppercase)
    })
}

const NOT_DYNAMIC: &str = "Cannot update these configs dynamically";

/// Whether an option belongs to SASL, with or without the prefix of a listener.
pub fn is_sasl_option(name: &str) -> bool {
    super::broker::find_option(name).is_some_and(|key| key.name.starts_with("sasl."))
}

/// The options that can be checked without config providers, which need the files of a broker.
pub fn without_placeholders(values: &OptionValues) -> OptionValues {
    let mut plain = values.clone();
    plain.retain(|name, value| {
        let is_dynamic = describe::find_definition(name).is_some_and(ConfigKey::is_dynamic);
        !is_dynamic || properties::placeholder_providers(value).is_empty()
    });
    plain
}

/// Checks that each option may be changed at run time for `target`, and that its value parses.
fn check_broker_names(
    target: BrokerTarget,
    new_values: &OptionValues,
    release: Release,
) -> Result<(), ConfigError> {
    let plain = |name: &str, test: &dyn Fn(&ConfigKey) -> bool| {
        key::find(BROKER_KEYS, name).is_some_and(test)
    };
    refuse_names(new_values, release, "Set", NOT_DYNAMIC, &|name| {
        plain(name, &|key| !key.is_dynamic())
    })?;
    refuse_names(
        new_values,
        release,
        "HashSet",
        "These security configs can be dynamically updated only per-listener using the listener \
         prefix",
        &|name| PER_LISTENER_ONLY.contains(&name),
    )?;
    for (name, text) in new_values {
        if let Some(key) = describe::find_definition(name) {
            let base = strip_listener_prefix(name).unwrap_or(name);
            let read = key.parse_as(base, text);
            // If the option is also set without a prefix, only the listener validates the prefixed
            // one, and Kafka wraps the error of a listener.
            let hidden = base != name && new_values.contains_key(base);
            read.map_err(|error| {
                if hidden {
                    wrap_dynamic_error(&error)
                } else {
                    error
                }
            })?;
        }
    }
    if target == BrokerTarget::Node {
        return Ok(());
    }
    let only_named = |name: &str| match strip_listener_prefix(name) {
        Some(base) => !FOR_ALL_LISTENERS.contains(&base),
        None => plain(name, &|key| key.mode == UpdateMode::PerBroker),
    };
    refuse_names(
        new_values,
        release,
        "Set",
        "Cannot update these configs at default cluster level, broker id must be specified",
        &only_named,
    )
}

/// The form of an error that Kafka returns if a part of the broker cannot apply the change.
pub fn wrap_dynamic_error(error: &ConfigError) -> ConfigError {
    ConfigError::invalid_config(format!(
        "Invalid value org.apache.kafka.common.config.ConfigException: {error} for configuration \
         Invalid dynamic configuration"
    ))
}

/// Returns one error for all names that `refused` selects, formatted like a Scala set, or like a
/// Java set since Kafka 4.3.
fn refuse_names(
    new_values: &OptionValues,
    release: Release,
    set: &str,
    why: &str,
    refused: &dyn Fn(&str) -> bool,
) -> Result<(), ConfigError> {
    let names = new_values.keys().map(String::as_str);
    let names: Vec<&str> = names.filter(|name| refused(name)).collect();
    if names.is_empty() {
        return Ok(());
    }
    // Scala prints sets of up to four items as `Set`, larger ones as `HashSet`.
    let set = if names.len() > 4 { "HashSet" } else { set };
    let names = names.join(", ");
    Err(ConfigError::invalid_config(if release < Release::V4_3 {
        format!("{why}: {set}({names})")
    } else {
        format!("{why}: [{names}]")
    }))
}

/// Checks limits on changes at run time: a number of threads may at most double or halve in one
/// step, local retention must not exceed total retention, and a copy lag must not exceed either.
fn check_dynamic_limits(current: &BrokerConfig, next: &BrokerConfig) -> Result<(), ConfigError> {
    for name in THREAD_OPTIONS {
        let number =
            |config: &BrokerConfig| config.value_text(name).and_then(|text| text.parse().ok());
        if let (Some(old), Some(new)) = (number(current), number(next)) {
            check_thread_count(name, old, new)?;
        }
    }
    let old = current.log_cleaner_threads;
    let new = next.log_cleaner_threads;
    if new < old / 2 {
        return Err(ConfigError::invalid_config(format!(
            "Log cleaner threads cannot be reduced to less than half the current value {old}"
        )));
    }
    // Kafka refuses a change to 0. Here that pauses compaction, so there must be a way back.
    if i64::from(new) > i64::from(old.max(1)) * 2 {
        return Err(ConfigError::invalid_config(format!(
            "Log cleaner threads cannot be increased to more than double the current value {old}"
        )));
    }
    topic::check_local_retention(
        NamedNumber::new("log.local.retention.ms", next.log_local_retention_ms),
        NamedNumber::new("log.retention.ms", next.retention_ms()),
    )?;
    topic::check_local_retention(
        NamedNumber::new("log.local.retention.bytes", next.log_local_retention_bytes),
        NamedNumber::new("log.retention.bytes", next.log_retention_bytes),
    )?;
    // A starting node accepts any copy lag. If the current lags are already invalid, they must not
    // prevent changes of other options.
    match check_copy_lags(current) {
        Ok(()) => check_copy_lags(next),
        Err(_) => Ok(()),
    }
}

fn check_copy_lags(config: &BrokerConfig) -> Result<(), ConfigError> {
    topic::check_copy_lag(
        NamedNumber::new("log.remote.copy.lag.ms", config.log_remote_copy_lag_ms),
        NamedNumber::new("log.local.retention.ms", config.log_local_retention_ms),
        config.retention_ms(),
    )?;
    topic::check_copy_lag(
        NamedNumber::new(
            "log.remote.copy.lag.bytes",
            config.log_remote_copy_lag_bytes,
        ),
        NamedNumber::new(
            "log.local.retention.bytes",
            config.log_local_retention_bytes,
        ),
        config.log_retention_bytes,
    )
}

fn check_thread_count(name: &str, old: i64, new: i64) -> Result<(), ConfigError> {
    let why = match new {
        ..1 => "value should be at least 1".to_owned(),
        _ if new < old / 2 => format!("value should be at least half the current value {old}"),
        _ if new > old * 2 => {
            format!("value should not be greater than double the current value {old}")
        }
        _ => return Ok(()),
    };
    Err(ConfigError::invalid_config(format!(
        "Dynamic thread count update validation failed for {name}={new}, {why}"
    )))
}

/// The maximum length of a value in a metadata record.
const VALUE_MAX_BYTES: usize = 32767;

/// Options with keys and certificates, which can change at run time only for a single listener.
const PER_LISTENER_ONLY: &[&str] = &[
    "ssl.keystore.type",
    "ssl.keystore.location",
    "ssl.keystore.password",
    "ssl.keystore.key",
    "ssl.keystore.certificate.chain",
    "ssl.key.password",
    "ssl.truststore.type",
    "ssl.truststore.location",
    "ssl.truststore.password",
    "ssl.truststore.certificates",
];

const THREAD_OPTIONS: &[&str] = &[
    "num.io.threads",
    "num.network.threads",
    "num.replica.fetchers",
    "num.recovery.threads.per.data.dir",
    "background.threads",
    "remote.log.reader.threads",
    "remote.log.manager.copier.thread.pool.size",
    "remote.log.manager.expiration.thread.pool.size",
    "remote.log.manager.follower.thread.pool.size",
];
