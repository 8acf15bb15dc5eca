//! Reads the listeners of a node from its options, and refuses contradictions among them.

use std::collections::BTreeMap;
use std::net::IpAddr;

use super::broker_keys::BrokerConfig;
use super::error::{ConfigError, Mistake};
use super::listeners::{Endpoint, Endpoints, SecurityProtocol, parse_endpoints};
use super::value::parse_list;

impl Endpoints {
    /// Parses all options about listeners; fails if they contradict each other.
    pub(crate) fn from_config(config: &BrokerConfig) -> Result<Self, ConfigError> {
        let controller_names = parse_listener_names(config.controller_listener_names.as_deref());
        let protocols = security_protocols(config, &controller_names)?;
        let all = parse_listeners(&config.listeners, &protocols)?;
        check_ports(&config.listeners, &all)?;
        let is_controller = |endpoint: &Endpoint| controller_names.contains(&endpoint.listener);
        let (controllers, listeners): (Vec<_>, Vec<_>) =
            all.iter().cloned().partition(is_controller);
        let advertised = match &config.advertised_listeners {
            Some(text) => parse_listeners(text, &protocols)
                .map_err(|error| error.with_mistake(Mistake::AdvertisedListeners))?,
            None => all,
        };
        let (named, advertised): (Vec<_>, Vec<_>) = advertised.into_iter().partition(is_controller);
        // `advertised.listeners` need not contain the listeners for controllers.
        let advertised_controllers = controllers.iter().map(|own| {
            let named = named.iter().find(|it| it.listener == own.listener);
            named.unwrap_or(own).clone()
        });
        let advertised_controllers = advertised_controllers.collect();
        let inter_broker = inter_broker_listener(config, &protocols)?;
        Ok(Self {
            listeners,
            controllers,
            advertised,
            advertised_controllers,
            controller_names,
            inter_broker,
            protocols,
        })
    }
}

fn parse_listeners(
    text: &str,
    protocols: &BTreeMap<String, SecurityProtocol>,
) -> Result<Vec<Endpoint>, ConfigError> {
    let wrap = |error: ConfigError| {
        let why = format!("Error creating broker listeners from '{text}': {error}");
        ConfigError::invalid_config(why)
    };
    let endpoints = parse_endpoints(text).map_err(wrap)?;
    for (at, endpoint) in endpoints.iter().enumerate() {
        if !protocols.contains_key(&endpoint.listener) {
            let name = &endpoint.listener;
            let why = format!("No security protocol defined for listener {name}");
            return Err(wrap(ConfigError::invalid_config(why)));
        }
        let namesake = |earlier: &Endpoint| earlier.listener == endpoint.listener;
        if endpoints.iter().take(at).any(namesake) {
            return Err(ConfigError::requirement_failed(format!(
                "Each listener must have a different name, listeners: {text}"
            )));
        }
    }
    Ok(endpoints)
}

/// Checks that listeners share a port only if one has an IPv4 and the other an IPv6 address. Port 0
/// stands for any free port. The texts are those of `CoreUtils.listenerListToEndPoints`.
fn check_ports(text: &str, endpoints: &[Endpoint]) -> Result<(), ConfigError> {
    for endpoint in endpoints.iter().filter(|endpoint| endpoint.port != 0) {
        let sharing = endpoints.iter().filter(|other| other.port == endpoint.port);
        let (addresses, names): (Vec<_>, Vec<_>) = sharing
            .map(|other| other.host.parse::<IpAddr>())
            .partition(Result::is_ok);
        if addresses.len() + names.len() < 2 {
            continue;
        }
        let port = endpoint.port;
        let pair = format!(
            "If you have two listeners on the same port then one needs to be IPv4 and the other \
             IPv6, listeners: {text}, port: {port}"
        );
        let differ = matches!(addresses.as_slice(), [Ok(a), Ok(b)] if a.is_ipv4() != b.is_ipv4());
        // Of the listeners on this port, `addresses` have an IP address, and `names` have a host
        // name or no host.
        match (addresses.len(), names.len()) {
            (_, 2..) => {
                return Err(ConfigError::requirement_failed(format!(
                    "Each listener must have a different port, listeners: {text}"
                )));
            }
            (2, _) if !differ => return Err(ConfigError::requirement_failed(pair)),
            (2, 1) => return Err(ConfigError::invalid_config(pair)),
            (0 | 2, _) => {}
            _ => {
                return Err(ConfigError::invalid_config(format!(
                    "Each listener must have a different port unless exactly one listener has an \
                     IPv4 address and the other IPv6 address, listeners: {text}, port: {port}"
                )));
            }
        }
    }
    Ok(())
}

pub(super) fn parse_listener_names(list: Option<&str>) -> Vec<String> {
    let items = list.map(parse_list).unwrap_or_default();
    items
        .iter()
        .filter(|item| !item.is_empty())
        .map(|item| item.to_uppercase())
        .collect()
}

/// The security protocol of each listener, from `listener.security.protocol.map`. If it is not set,
/// listeners for controllers use PLAINTEXT, unless a listener is named after another protocol.
fn security_protocols(
    config: &BrokerConfig,
    controller_names: &[String],
) -> Result<BTreeMap<String, SecurityProtocol>, ConfigError> {
    let mut map = BTreeMap::new();
    for item in parse_list(&config.listener_security_protocol_map) {
        if item.is_empty() {
            continue;
        }
        let (listener, protocol) = item.rsplit_once(':').ok_or_else(|| {
            ConfigError::invalid_config(format!(
                "Error parsing configuration property 'listener.security.protocol.map': begin 0, \
                 end -1, length {}",
                item.len()
            ))
        })?;
        map.insert(
            listener.trim().to_uppercase(),
            parse_protocol(protocol.trim())?,
        );
    }
    if config.given.contains_key("listener.security.protocol.map") {
        return Ok(map);
    }
    let is_secure = |name: &String| {
        let protocol = SecurityProtocol::from_name(name);
        protocol.is_some_and(|protocol| protocol != SecurityProtocol::Plaintext)
    };
    // `parse_listeners` reports invalid addresses later.
    let listening = parse_endpoints(&config.listeners).unwrap_or_default();
    let listening = listening.iter().map(|it| &it.listener);
    if !controller_names.iter().chain(listening).any(is_secure) {
        let plain = |name: &String| (name.clone(), SecurityProtocol::Plaintext);
        map.extend(controller_names.iter().map(plain));
    }
    Ok(map)
}

fn parse_protocol(name: &str) -> Result<SecurityProtocol, ConfigError> {
    SecurityProtocol::from_name(name).ok_or_else(|| {
        ConfigError::invalid_config(format!(
            "Invalid security protocol `{name}` defined in listener.security.protocol.map"
        ))
    })
}

fn inter_broker_listener(
    config: &BrokerConfig,
    protocols: &BTreeMap<String, SecurityProtocol>,
) -> Result<String, ConfigError> {
    let Some(name) = &config.inter_broker_listener_name else {
        return Ok(config.security_inter_broker_protocol.clone());
    };
    if config.given.contains_key("security.inter.broker.protocol") {
        return Err(ConfigError::invalid_config(
            "Only one of inter.broker.listener.name and security.inter.broker.protocol should be \
             set.",
        ));
    }
    let name = name.to_uppercase();
    if protocols.contains_key(&name) {
        Ok(name)
    } else {
        Err(ConfigError::invalid_config(format!(
            "Listener with name {name} defined in inter.broker.listener.name not found in \
             listener.security.protocol.map."
        )))
    }
}
