//! The addresses and security protocols of listeners, and the addresses that a node advertises.

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use super::error::ConfigError;
use super::value::parse_list;

/// A listener with its address. An empty host stands for every interface; in an advertised
/// listener, for the host name of this machine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Endpoint {
    pub listener: String,
    pub host: String,
    pub port: u16,
}

impl Endpoint {
    /// Whether the host is empty, `0.0.0.0` or `::`, to which clients cannot connect.
    pub fn is_wildcard(&self) -> bool {
        let unspecified = |address: IpAddr| address.is_unspecified();
        self.host.is_empty() || self.host.parse().is_ok_and(unspecified)
    }
}

/// The address of the HTTP server. An empty host stands for every interface.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HttpAddress {
    pub host: String,
    pub port: u16,
}

impl FromStr for HttpAddress {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let form = "write it as host:port, such as localhost:9404, [::1]:9404 or :9404";
        let (host, port) = text.rsplit_once(':').ok_or(form)?;
        let bracketed = host.strip_prefix('[').and_then(|it| it.strip_suffix(']'));
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "-%._".contains(c);
        let is_valid = |c: char| is_plain(c) || (c == ':' && bracketed.is_some());
        let host = bracketed.unwrap_or(host);
        if !host.chars().all(is_valid) || !port.bytes().all(|it| it.is_ascii_digit()) {
            return Err(form);
        }
        Ok(Self {
            host: host.to_owned(),
            port: port.parse().or(Err("the port must be from 0 to 65535"))?,
        })
    }
}

impl fmt::Display for HttpAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

/// The security protocol of a listener.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum SecurityProtocol {
    Plaintext,
    Ssl,
    SaslPlaintext,
    SaslSsl,
}

impl SecurityProtocol {
    const ALL: [Self; 4] = [
        Self::Plaintext,
        Self::Ssl,
        Self::SaslPlaintext,
        Self::SaslSsl,
    ];

    /// Parses the name of a protocol in upper or lower case.
    pub fn from_name(name: &str) -> Option<Self> {
        let mut all = Self::ALL.into_iter();
        all.find(|protocol| protocol.name().eq_ignore_ascii_case(name))
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Plaintext => "PLAINTEXT",
            Self::Ssl => "SSL",
            Self::SaslPlaintext => "SASL_PLAINTEXT",
            Self::SaslSsl => "SASL_SSL",
        }
    }

    /// The number of the protocol in broker registrations.
    pub fn id(self) -> i16 {
        match self {
            Self::Plaintext => 0,
            Self::Ssl => 1,
            Self::SaslPlaintext => 2,
            Self::SaslSsl => 3,
        }
    }

    pub fn from_id(id: i16) -> Option<Self> {
        Self::ALL.into_iter().find(|protocol| protocol.id() == id)
    }

    /// Whether clients authenticate with SASL.
    pub fn uses_sasl(self) -> bool {
        matches!(self, Self::SaslPlaintext | Self::SaslSsl)
    }

    /// Whether connections are encrypted with TLS.
    pub fn uses_tls(self) -> bool {
        matches!(self, Self::Ssl | Self::SaslSsl)
    }
}

/// All addresses in the options.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Endpoints {
    /// The listeners for clients and brokers.
    pub listeners: Vec<Endpoint>,
    /// The listeners for controllers; empty if no other process may connect to the controller.
    pub controllers: Vec<Endpoint>,
    /// The advertised addresses of the listeners for clients; empty without the role `broker`.
    pub advertised: Vec<Endpoint>,
    /// The advertised addresses of this node's listeners for controllers.
    pub advertised_controllers: Vec<Endpoint>,
    /// The names of the listeners for controllers on any node.
    pub controller_names: Vec<String>,
    /// The listener that other brokers connect to.
    pub inter_broker: String,
    pub(super) protocols: BTreeMap<String, SecurityProtocol>,
}

impl Endpoints {
    /// The listeners advertised without a host: clients get the address that they connected to.
    pub fn listeners_without_host(&self) -> Vec<String> {
        let advertised = self.advertised.iter().chain(&self.advertised_controllers);
        let open = advertised.filter(|endpoint| endpoint.is_wildcard());
        open.map(|endpoint| endpoint.listener.clone()).collect()
    }

    /// The security protocol of a listener in the options.
    pub fn protocol(&self, listener: &str) -> Option<SecurityProtocol> {
        self.protocols.get(&listener.to_uppercase()).copied()
    }
}

/// Parses a list of `NAME://host:port`. Names are converted to upper case, empty items are skipped.
pub fn parse_endpoints(text: &str) -> Result<Vec<Endpoint>, ConfigError> {
    parse_list(text)
        .iter()
        .filter(|item| !item.is_empty())
        .map(|item| parse_endpoint(item))
        .collect()
}

fn parse_endpoint(item: &str) -> Result<Endpoint, ConfigError> {
    let refuse =
        || ConfigError::invalid_config(format!("Unable to parse {item} to a broker endpoint"));
    let (listener, address) = item.split_once("://").ok_or_else(refuse)?;
    let (host, port) = address.rsplit_once(':').ok_or_else(refuse)?;
    let host = host.strip_prefix('[').unwrap_or(host);
    let host = host.strip_suffix(']').unwrap_or(host);
    let plain = |c: char| c.is_ascii_alphanumeric() || "-%._:".contains(c);
    if !host.chars().all(plain) {
        return Err(refuse());
    }
    let port = port.parse().map_err(|_| refuse())?;
    Ok(Endpoint {
        listener: listener.to_uppercase(),
        host: host.to_owned(),
        port,
    })
}

/// Formats endpoints like the option `listeners`.
pub fn print_endpoints(endpoints: &[Endpoint]) -> String {
    let format = |endpoint: &Endpoint| {
        let host = if endpoint.host.contains(':') {
            format!("[{}]", endpoint.host)
        } else {
            endpoint.host.clone()
        };
        format!("{}://{host}:{}", endpoint.listener, endpoint.port)
    };
    endpoints.iter().map(format).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_http_address_is_a_host_and_a_port() {
        for (text, host) in [
            ("localhost:9404", "localhost"),
            ("10.0.0.1:9404", "10.0.0.1"),
            ("[::1]:9404", "::1"),
            (":9404", ""),
        ] {
            let address: HttpAddress = text.parse().unwrap();
            assert_eq!((address.host.as_str(), address.port), (host, 9404));
            assert_eq!(address.to_string(), text);
        }
        let wrong = "9404 a a: a:65536 a:-1 a:+1 ::1 ::1:9404 [::1] http://a:1 a:1/metrics a:1,b:2";
        for text in wrong.split(' ') {
            assert!(text.parse::<HttpAddress>().is_err(), "{text}");
        }
    }
}
