//! The typed configuration of a node, and the values that its topics, groups and listeners inherit.
//! Conditions among options are in [`super::consistency`].

use std::borrow::Cow;
use std::collections::BTreeMap;

use super::broker_keys::{BROKER_KEYS, BrokerConfig};
use super::error::ConfigError;
use super::group::GroupConfig;
use super::key::{self, ConfigKey, convert_unit};
use super::listeners::{Endpoints, HttpAddress};
use super::raw_options::RawOptions;
use super::roles::{Roles, Voter};
use super::topic::TopicConfig;
use super::value::parse_list;
use super::{OptionValues, bitnami_users, lists, properties, zookeeper};

/// The options of a file about which the node logs a message.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Warnings {
    /// Unknown options, which Kafka ignores as well.
    pub unknown: Vec<String>,
    /// Accepted options that have no effect, grouped by the reason.
    pub without_effect: BTreeMap<&'static str, Vec<String>>,
    /// Lists in which an item is repeated, and counts once.
    pub with_repetitions: Vec<String>,
}

impl BrokerConfig {
    /// Parses the options of a node. If an option occurs twice, the last value applies.
    pub fn from_properties(
        properties: &[(String, String)],
    ) -> Result<(Self, Warnings), ConfigError> {
        let mut given = add_node_defaults(properties::last_values(properties));
        bitnami_users::add_default_mechanisms(&mut given);
        let warnings = find_warnings(&given);
        let mut config = Self::from_values(given)?;
        config.implied = implied_options(properties);
        config.order = properties.iter().map(|(name, _)| name.clone()).collect();
        Ok((config, warnings))
    }

    /// Parses options that already include the defaults of a node.
    pub(crate) fn from_values(given: OptionValues) -> Result<Self, ConfigError> {
        let mut config = Self::read(&|name| {
            let text = given.get(name)?;
            let distinct = lists::without_repetitions(key::find(BROKER_KEYS, name)?, text);
            Some(distinct.map_or_else(|| text.as_str().into(), Cow::Owned))
        })?;
        config.given = RawOptions(given);
        config.roles = parse_roles(&config.process_roles)?;
        config.voters = parse_voters(&config.controller_quorum_voters)?;
        config.endpoints = Endpoints::from_config(&config)?;
        config.http = parse_http_address("http.address", &config.http_address)?;
        config.registry =
            parse_http_address("schema.registry.address", &config.schema_registry_address)?;
        config.anonymous_registry = parse_http_address(
            "schema.registry.anonymous.address",
            &config.schema_registry_anonymous_address,
        )?;
        config.console = parse_http_address("console.address", &config.console_address)?;
        config.check_consistency()?;
        Ok(config)
    }

    /// The configuration for one listener: `listener.name.<listener>.<option>` replaces `<option>`,
    /// and `listener.name.<listener>.<mechanism>.<option>` replaces both.
    pub fn for_listener(
        &self,
        listener: &str,
        mechanism: Option<&str>,
    ) -> Result<Self, ConfigError> {
        let prefix = format!("listener.name.{}.", listener.to_lowercase());
        let nearer = mechanism.map(|name| format!("{prefix}{}.", name.to_lowercase()));
        let mut seen = Self::read(&|name| {
            let near = nearer
                .as_ref()
                .and_then(|near| self.given.get(&format!("{near}{name}")));
            let found = near.or_else(|| self.given.get(&format!("{prefix}{name}")));
            found
                .or_else(|| self.given.get(name))
                .map(|text| text.as_str().into())
        })?;
        seen.given = self.given.clone();
        seen.roles = self.roles;
        seen.voters = self.voters.clone();
        seen.endpoints = self.endpoints.clone();
        Ok(seen)
    }

    /// The configuration of a topic. `own` contains the options that are set for the topic itself.
    pub fn topic_config(&self, own: &OptionValues) -> Result<TopicConfig, ConfigError> {
        TopicConfig::read(&|name| self.own_or_inherited_value(super::topic::TOPIC_KEYS, own, name))
    }

    /// The configuration of a group; `own` contains the options that are set for the group itself.
    pub(crate) fn group_config(&self, own: &OptionValues) -> Result<GroupConfig, ConfigError> {
        GroupConfig::read(&|name| self.own_or_inherited_value(super::group::GROUP_KEYS, own, name))
    }

    fn own_or_inherited_value<'a>(
        &self,
        table: &[ConfigKey],
        own: &'a OptionValues,
        name: &str,
    ) -> Option<Cow<'a, str>> {
        if let Some(text) = own.get(name) {
            return Some(text.as_str().into());
        }
        self.inherited_value(key::find(table, name)?)
            .map(Cow::Owned)
    }

    /// Whether an option was set, even if to its default.
    pub fn is_set(&self, name: &str) -> bool {
        self.given.get(name).is_some()
    }

    /// The value of an option as text; `None` if it is null or secret, or if the name is unknown.
    pub fn value_text(&self, name: &str) -> Option<String> {
        let key = key::find(BROKER_KEYS, name).filter(|key| !key.is_sensitive())?;
        let given = self.given.get(name).map(String::as_str);
        let value = key.parse(given.or_else(|| key.default_text())?).ok()?;
        Some(value.to_text())
    }

    /// The value that an option of a topic or group inherits from this broker.
    pub(crate) fn inherited_value(&self, key: &ConfigKey) -> Option<String> {
        let set = |synonym: &key::Synonym| Some((self.value_text(synonym.name)?, synonym.factor));
        let (text, factor) = key.synonyms.iter().find_map(set)?;
        if key.name == "retention.ms" {
            // `retention_ms` also turns every negative time into -1.
            return Some(self.retention_ms().to_string());
        }
        Some(convert_unit(&text, factor))
    }

    /// The retention time of records; -1 for no limit.
    pub(crate) fn retention_ms(&self) -> i64 {
        let minutes = self
            .log_retention_minutes
            .map(|minutes| i64::from(minutes) * MINUTE_MS);
        let hours = i64::from(self.log_retention_hours) * HOUR_MS;
        self.log_retention_ms.or(minutes).unwrap_or(hours).max(-1)
    }

    /// The age at which a log begins a new segment.
    pub(crate) fn roll_ms(&self) -> i64 {
        self.log_roll_ms
            .unwrap_or_else(|| i64::from(self.log_roll_hours) * HOUR_MS)
    }

    /// The largest random time by which a log begins a new segment earlier.
    pub(crate) fn roll_jitter_ms(&self) -> i64 {
        self.log_roll_jitter_ms
            .unwrap_or_else(|| i64::from(self.log_roll_jitter_hours) * HOUR_MS)
    }

    /// The hosts and ports in `controller.quorum.bootstrap.servers`.
    pub fn bootstrap_controllers(&self) -> impl Iterator<Item = (&str, u16)> {
        self.controller_quorum_bootstrap_servers
            .iter()
            .filter_map(|server| {
                let (host, port) = split_host_and_port(server)?;
                Some((host, port.parse().ok()?))
            })
    }

    /// The log directories.
    pub fn data_dirs(&self) -> Vec<String> {
        let list = self.log_dirs.as_deref().unwrap_or(&self.log_dir);
        parse_list(list)
            .into_iter()
            .filter(|dir| !dir.is_empty())
            .collect()
    }

    /// The directory of the metadata log: `metadata.log.dir`, or the first log directory.
    pub fn metadata_dir(&self) -> Option<String> {
        self.metadata_log_dir
            .clone()
            .or_else(|| self.data_dirs().into_iter().next())
    }

    /// Whether groups with this protocol (`classic`, `consumer`, `share`, `streams`) are served.
    pub fn serves_group_protocol(&self, protocol: &str) -> bool {
        self.group_coordinator_rebalance_protocols
            .iter()
            .any(|name| name == protocol)
    }

    /// The IP addresses with a connection limit of their own, and these limits.
    pub fn connections_per_address(&self) -> Result<Vec<(String, i32)>, ConfigError> {
        let items = parse_list(&self.max_connections_per_ip_overrides);
        items.iter().map(|item| parse_address_limit(item)).collect()
    }

    /// The cluster id in the option `cluster.id`, or else in the variable `CLUSTER_ID`.
    pub fn given_cluster_id(&self) -> Option<&str> {
        let option = self.given.get("cluster.id").map(|id| id.trim());
        let given = option.or(self.cluster_id_variable.as_deref());
        given.filter(|id| !id.is_empty())
    }

    /// The users with all permissions (`super.users`, an option of Kafka's authorizer).
    pub fn super_users(&self) -> Vec<String> {
        let list = self.given.get("super.users").map_or("", String::as_str);
        let users = list
            .split(';')
            .map(str::trim)
            .filter(|user| !user.is_empty());
        users.map(str::to_owned).collect()
    }

    /// Whether every user may access a resource without ACLs (an option of Kafka's authorizer).
    pub fn allow_everyone_if_no_acl_found(&self) -> bool {
        let given = self.given.get("allow.everyone.if.no.acl.found");
        given.is_some_and(|text| text.trim().eq_ignore_ascii_case("true"))
    }
}

/// Which of the options that identify a node and its data are not among `properties`.
pub fn implied_options(properties: &[(String, String)]) -> Vec<&'static str> {
    let options: [&[&str]; 3] = [
        &["node.id", "broker.id"],
        &["process.roles"],
        &["log.dirs", "log.dir"],
    ];
    let is_set = |names: &[&str]| {
        properties
            .iter()
            .any(|(it, _)| names.contains(&it.as_str()))
    };
    let unset = options.into_iter().filter(|names| !is_set(names));
    unset.map(|names| names[0]).collect()
}

/// Adds the options that a node needs. `node.id` and `broker.id` replace each other. Without id or
/// roles, a node gets the id 1 and both roles. Kafka requires them, and its image sets them.
pub fn add_node_defaults(mut given: OptionValues) -> OptionValues {
    let id = given
        .get("node.id")
        .or_else(|| given.get("broker.id"))
        .cloned();
    let id = id.unwrap_or_else(|| "1".to_owned());
    given
        .entry("node.id".to_owned())
        .or_insert_with(|| id.clone());
    given.entry("broker.id".to_owned()).or_insert(id);
    zookeeper::name_controller_listener(&mut given);
    if given
        .get("remote.log.storage.url")
        .is_some_and(|url| !url.trim().is_empty())
    {
        let switch = given.entry("remote.log.storage.system.enable".to_owned());
        switch.or_insert_with(|| "true".to_owned());
    }
    given
        .entry("process.roles".to_owned())
        .or_insert_with(|| "broker,controller".to_owned());
    given
}

fn parse_roles(names: &[String]) -> Result<Roles, ConfigError> {
    let mut roles = Roles::default();
    for name in names {
        let role = match name.as_str() {
            "broker" => &mut roles.broker,
            "controller" => &mut roles.controller,
            other => {
                return Err(ConfigError::invalid_config(format!(
                    "Unknown process role '{other}' (only 'broker' and 'controller' are allowed \
                     roles)"
                )));
            }
        };
        *role = true;
    }
    if roles == Roles::default() {
        return Err(ConfigError::invalid_config(
            "Missing required configuration \"process.roles\" which has no default value.",
        ));
    }
    Ok(roles)
}

fn parse_http_address(option: &str, text: &str) -> Result<Option<HttpAddress>, ConfigError> {
    let parsed = (!text.is_empty()).then(|| text.parse()).transpose();
    parsed.map_err(|why: &str| ConfigError::invalid_value(option, text, why))
}

fn parse_voters(items: &[String]) -> Result<Vec<Voter>, ConfigError> {
    items.iter().map(|item| parse_voter(item)).collect()
}

fn parse_voter(item: &str) -> Result<Voter, ConfigError> {
    let form = "Each entry should be in the form `{id}@{host}:{port}`.";
    let (id, address) = item.split_once('@').ok_or_else(|| {
        let option = "Invalid configuration value for controller.quorum.voters.";
        ConfigError::invalid_config(format!("{option} {form}"))
    })?;
    let id = id.trim().parse().map_err(|_| {
        ConfigError::invalid_config(format!("Failed to parse voter ID as an integer from {id}"))
    })?;
    let (host, port) = split_host_and_port(address).ok_or_else(|| {
        ConfigError::invalid_config(format!(
            "Failed to parse host name from entry {item} for the configuration \
             controller.quorum.voters. {form}"
        ))
    })?;
    let port = port
        .parse()
        .map_err(|_| ConfigError::invalid_config(format!("port out of range:{port}")))?;
    Ok(Voter {
        id,
        host: host.to_owned(),
        port,
    })
}

/// Splits `host:port`. The port must be a number; an IPv6 address may be in brackets.
pub(super) fn split_host_and_port(address: &str) -> Option<(&str, &str)> {
    let (host, port) = address.rsplit_once(':')?;
    if port.is_empty() || !port.bytes().all(|b| b.is_ascii_digit()) {
        return None;
    }
    let bare = host
        .strip_prefix('[')
        .and_then(|host| host.strip_suffix(']'));
    Some((bare.unwrap_or(host), port))
}

fn parse_address_limit(item: &str) -> Result<(String, i32), ConfigError> {
    let (address, limit) = item.rsplit_once(':').ok_or_else(|| {
        ConfigError::invalid_config(format!(
            "Error parsing configuration property 'max.connections.per.ip.overrides': begin 0, \
             end -1, length {}",
            item.len()
        ))
    })?;
    let address = address.trim();
    let limit = limit.trim();
    let limit = limit
        .parse()
        .map_err(|_| ConfigError::invalid_config(format!("For input string: \"{limit}\"")))?;
    if !address
        .chars()
        .all(|c| c.is_ascii_alphanumeric() || "-%._:".contains(c))
    {
        return Err(ConfigError::invalid_config(format!(
            "max.connections.per.ip.overrides contains invalid addresses : {address}"
        )));
    }
    Ok((address.to_owned(), limit))
}

/// Finds the options that are unknown or have no effect.
pub fn find_warnings(given: &OptionValues) -> Warnings {
    let mut warnings = Warnings::default();
    for (name, text) in given {
        match find_option(name) {
            // Do not warn about a default, or a value from Kafka's sample files and images: the
            // operator has not chosen it.
            Some(key)
                if key.default_text() == Some(text) || properties::is_image_default(name, text) => {
            }
            Some(key) => {
                if lists::without_repetitions(key, text).is_some() {
                    warnings.with_repetitions.push(name.clone());
                }
                if let Some(reason) = key.without_effect() {
                    let names = warnings.without_effect.entry(reason).or_default();
                    names.push(name.clone());
                }
            }
            None if is_known_outside_table(name) => {}
            None => warnings.unknown.push(name.clone()),
        }
    }
    warnings
}

/// Finds a broker option by name, with or without a prefix for a listener and SASL mechanism.
pub fn find_option(name: &str) -> Option<&'static ConfigKey> {
    key::find(BROKER_KEYS, name).or_else(|| key::find(BROKER_KEYS, strip_listener_prefix(name)?))
}

/// Removes the prefix for a listener and SASL mechanism; `None` if there is no such prefix.
pub(crate) fn strip_listener_prefix(name: &str) -> Option<&str> {
    let (_, rest) = name.strip_prefix("listener.name.")?.split_once('.')?;
    let is_of_sasl =
        |option: &&str| option.starts_with("sasl.") || *option == "connections.max.reauth.ms";
    let after_mechanism = rest.split_once('.').map(|(_, option)| option);
    Some(after_mechanism.filter(is_of_sasl).unwrap_or(rest))
}

/// Whether an option outside of the table belongs to the authorizer or to config providers, or comes
/// from a variable with which the images of Kafka find key stores and passwords.
pub fn is_known_outside_table(name: &str) -> bool {
    let whole = [
        "ssl.keystore.filename",
        "ssl.keystore.credentials",
        "ssl.key.credentials",
        "ssl.truststore.filename",
        "ssl.truststore.credentials",
        "cluster.id",
        "super.users",
        "allow.everyone.if.no.acl.found",
        "sasl.oauthbearer.header.urlencode",
    ];
    let is_of_bitnami = bitnami_users::OPTIONS.contains(&name.trim_end_matches(".file"));
    whole.contains(&name) || is_of_bitnami || name.starts_with("config.providers.")
}

const MINUTE_MS: i64 = 60_000;
const HOUR_MS: i64 = 60 * MINUTE_MS;
