//! Which changes of listeners are possible while a node runs (`DynamicListenerConfig`).
//!
//! Listeners can be added and removed, but not redefined. Those that are advertised or serve
//! controllers are *registered*: other nodes rely on them, so the node's file defines them.
//!
//! A broker also starts if its stored options contradict its file, and logs that:
//!
//! - If they redefine or lack an advertised listener, the file applies.
//! - If they lack a listener that `advertised.listeners` names, or take authentication or TLS from
//!   another listener of the file, only the advertised listeners of the file open.
//! - A listener that they lack and that is not advertised stays closed.
//! - A listener that cannot open stays closed. Each change of the broker's options tries it again.
//! - A listener that requires certificates, with a store that cannot be read, refuses all clients.
//! - A stored `ssl.client.auth=none` overrides the file, as in Kafka.
//!
//! In the functions below, `file` is the configuration with which the node started, and `current`
//! also includes the *stored* options, which were set at run time.

use super::broker::{find_option, strip_listener_prefix};
use super::broker_keys::BrokerConfig;
use super::error::ConfigError;
use super::listeners::{Endpoint, SecurityProtocol};
use super::raw_options::RawOptions;
use super::system_properties::ALLOWED_URLS;

/// The options that list the listeners.
pub const LISTS: [&str; 2] = ["listeners", PROTOCOL_MAP];
pub(super) const PROTOCOL_MAP: &str = "listener.security.protocol.map";

/// A misspelling of these options lets more clients in.
const PROTECTING: [&str; 4] = [
    "ssl.client.auth",
    "sasl.oauthbearer.jwks.endpoint.url",
    "sasl.oauthbearer.expected.issuer",
    "sasl.oauthbearer.expected.audience",
];

/// Options with a listener prefix that can be set for all brokers at once.
pub(super) const FOR_ALL_LISTENERS: &[&str] = &[
    "max.connections",
    "max.connection.creation.rate",
    "num.network.threads",
];

/// What cannot change while a listener is open.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListenerDefinition {
    /// `None` if the node does not have the listener itself.
    pub endpoint: Option<Endpoint>,
    pub protocol: Option<SecurityProtocol>,
    options: RawOptions,
}

impl ListenerDefinition {
    pub fn of(config: &BrokerConfig, listener: &str) -> Self {
        let endpoints = &config.endpoints;
        let protocol = endpoints.protocol(listener);
        let prefix = prefix_of(listener);
        let uses_sasl = protocol.is_some_and(SecurityProtocol::uses_sasl);
        let mut options = config.given.clone();
        options.0.retain(|name, _| {
            (name.starts_with(&prefix) && is_fixed_while_open(name))
                || (uses_sasl && name.starts_with("sasl."))
        });
        let mut own = endpoints.listeners.iter().chain(&endpoints.controllers);
        let endpoint = own.find(|it| it.listener == listener).cloned();
        Self {
            endpoint,
            protocol,
            options,
        }
    }
}

/// Whether only the broker concerned can check an option, since that needs the broker's file.
pub fn needs_file_of_broker(name: &str) -> bool {
    LISTS.contains(&name) || is_read_at_opening(name)
}

/// Whether an option of a listener cannot change while the listener is open. Only the options in
/// `FOR_ALL_LISTENERS` and the dynamic TLS options can.
fn is_fixed_while_open(name: &str) -> bool {
    find_option(name).is_some_and(|key| {
        !(FOR_ALL_LISTENERS.contains(&key.name)
            || (key.name.starts_with("ssl.") && key.is_dynamic()))
    })
}

/// Whether a listener reads this option only when it opens.
fn is_read_at_opening(name: &str) -> bool {
    find_option(name).is_some_and(|key| {
        let of_logins = [
            "connections.max.reauth.ms",
            "connection.failed.authentication.delay.ms",
        ];
        key.name.starts_with("sasl.")
            || of_logins.contains(&key.name)
            || (key.name.starts_with("ssl.") && !key.is_dynamic())
    })
}

fn prefix_of(listener: &str) -> String {
    format!("listener.name.{}.", listener.to_lowercase())
}

/// The names of the listeners that the file defines.
pub fn registered(file: &BrokerConfig) -> impl Iterator<Item = &String> {
    let advertised = file.endpoints.advertised.iter().map(|it| &it.listener);
    advertised.chain(&file.endpoints.controller_names)
}

pub fn is_registered(file: &BrokerConfig, listener: &str) -> bool {
    registered(file).any(|it| it == listener)
}

/// The configuration that defines a listener: the file for a registered one, and otherwise the
/// current options.
pub fn source<'a>(
    file: &'a BrokerConfig,
    current: &'a BrokerConfig,
    listener: &str,
) -> &'a BrokerConfig {
    if is_registered(file, listener) {
        file
    } else {
        current
    }
}

/// The names of the listeners of a broker that should be open. `stored` are its own dynamic options.
pub fn wanted<'a>(
    file: &'a BrokerConfig,
    current: &'a BrokerConfig,
    stored: &RawOptions,
) -> Vec<&'a str> {
    // Stored lists that contradict a newer file are ignored. They may have closed or secured any
    // listener that is not registered, so these stay closed.
    let are_lists_applied = LISTS.into_iter().all(|name| {
        let stored = stored.get(name);
        stored.is_none() || stored == current.given.get(name)
    });
    let names = |config: &'a BrokerConfig| {
        config
            .endpoints
            .listeners
            .iter()
            .map(|it| it.listener.as_str())
    };
    let others = names(current).filter(|name| are_lists_applied && !is_registered(file, name));
    names(file)
        .filter(|name| is_registered(file, name))
        .chain(others)
        .collect()
}

/// Refuses a stored `listener.security.protocol.map` that removes SASL or TLS from a listener of
/// the file. Registered listeners need no check, because the file always defines them.
pub(super) fn check_protection(
    file: &BrokerConfig,
    stored: &BrokerConfig,
) -> Result<(), ConfigError> {
    let is_weaker = |listener: &&String| {
        let [wanted, actual] = [file, stored].map(|it| it.endpoints.protocol(listener));
        let lacks = |has: fn(SecurityProtocol) -> bool| {
            wanted.is_some_and(has) && actual.is_some_and(|it| !has(it))
        };
        lacks(SecurityProtocol::uses_sasl) || lacks(SecurityProtocol::uses_tls)
    };
    let own = file.endpoints.listeners.iter().map(|it| &it.listener);
    match own.filter(|it| !is_registered(file, it)).find(is_weaker) {
        Some(listener) => Err(ConfigError::invalid_config(format!(
            "{PROTOCOL_MAP} gives {listener} less protection than the broker's file: correct or \
             delete the stored option"
        ))),
        None => Ok(()),
    }
}

/// Refuses a change from `current` to `next` that a running node cannot follow.
pub fn check(
    file: &BrokerConfig,
    current: &BrokerConfig,
    next: &BrokerConfig,
) -> Result<(), ConfigError> {
    let own = current.endpoints.listeners.iter().map(|it| &it.listener);
    for listener in own.chain(registered(file)) {
        let running = source(file, current, listener);
        let [running, old, new] =
            [running, current, next].map(|it| ListenerDefinition::of(it, listener));
        if new.endpoint.is_none() && !is_registered(file, listener) {
            continue;
        }
        // A stored value that differs from the running one must not prevent other changes.
        let known = [&running, &old];
        let is_changed = |name| {
            known
                .iter()
                .all(|it| it.options.get(name) != new.options.get(name))
        };
        let has_moved = known.iter().all(|it| it.endpoint != new.endpoint);
        let why = if has_moved && new.endpoint.is_none() {
            format!(
                "Advertised listeners must be a subset of listeners; to remove \
                 ListenerName({listener}), restart the broker without it in advertised.listeners"
            )
        } else if known.iter().all(|it| it.protocol != new.protocol) {
            format!(
                "Security protocol cannot be updated for existing listener ListenerName({listener})"
            )
        } else if has_moved || old.options.keys().chain(new.options.keys()).any(is_changed) {
            format!(
                "Configs cannot be updated dynamically for existing listener \
                 ListenerName({listener}), restart broker or create a new listener for update"
            )
        } else {
            continue;
        };
        return Err(ConfigError::invalid_config(why));
    }
    let misspelling = |config: &BrokerConfig| config.find_misspelling(&PROTECTING);
    if let Some(new) = misspelling(next).filter(|it| misspelling(current).as_ref() != Some(it)) {
        return Err(ConfigError::invalid_config(new.to_string()));
    }
    let mut stray = next.stray_client_auth_options().into_iter();
    if let Some(name) = stray.find(|it| current.given.get(*it) != next.given.get(*it))
        && let Some(open) = next.tls_listeners_without_client_auth().next()
    {
        return Err(ConfigError::invalid_config(format!(
            "{name:.200} belongs to no listener with TLS, so {open} would still ask for no certificate"
        )));
    }
    next.check_authorizer_class()
}

/// Refuses a JWKS endpoint or token file for OAUTHBEARER that the operator has not allowed in the
/// node's file or system properties. Otherwise a client that alters configs could make the node
/// connect to any address and send the contents of any file there.
pub fn check_key_source(
    file: &BrokerConfig,
    config: &BrokerConfig,
    listener: &str,
) -> Result<(), ConfigError> {
    let prefix = prefix_of(listener);
    let allowed = file.system_properties.get(ALLOWED_URLS);
    for (name, value) in config.given.iter().filter(|it| it.0.starts_with(&prefix)) {
        let is_allowed =
            allowed.is_some_and(|all| all.split(',').any(|it| it.trim() == value.trim()));
        let why = match strip_listener_prefix(name) {
            _ if file.given.get(name) == Some(value) => continue,
            Some("sasl.oauthbearer.jwks.endpoint.url") if !is_allowed => {
                format!("the URL of {name} is not in the system property {ALLOWED_URLS}")
            }
            Some("sasl.oauthbearer.jwks.endpoint.token.file") => {
                format!("{name} can be set only in the file of the broker")
            }
            _ => continue,
        };
        return Err(ConfigError::invalid_config(why));
    }
    Ok(())
}
