//! What the options of a node say about the port of its console.

use std::net::IpAddr;

use barnabas_base::logging::warn;
use barnabas_config::{BrokerConfig, ConfigError, ErrorKind};
use barnabas_http::{Guard, host_of_url, parse_host};

const LOGGER: &str = "barnabas::console";
/// The first path segments that the port uses itself, and that `console.base.path` cannot begin
/// with.
const RESERVED: [&str; 5] = ["api", "page", "test", "livez", "readyz"];

pub struct PortSettings {
    pub guard: Guard,
    /// Empty, or with a slash at its start and none at its end.
    pub(super) base_path: String,
    /// Whether the port also has the controls of `barnabas dev`.
    pub(super) has_controls: bool,
    pub(super) is_read_only: bool,
    pub(super) needs_login: bool,
    /// Whether all calls are refused, because other machines could reach the port without a login.
    is_closed: bool,
}

impl PortSettings {
    /// The settings of a port that listens on the address `bound`.
    pub fn new(config: &BrokerConfig, bound: IpAddr) -> Result<Self, ConfigError> {
        let mut names = Vec::from_iter(
            config
                .console_allowed_hosts
                .iter()
                .map(|it| host_of_url(it).to_owned()),
        );
        for entry in names.iter().filter(|it| parse_host(it).is_err()) {
            warn!(
                entry,
                "an entry of console.allowed.hosts matches no request; list each host name in full"
            );
        }
        let endpoints = &config.endpoints;
        let advertised = endpoints.advertised.iter();
        let advertised = advertised.chain(&endpoints.advertised_controllers);
        names.extend(advertised.map(|it| it.host.clone()));
        names.extend(config.console.iter().map(|it| it.host.clone()));
        let needs_login = config.console_listener()?.needs_login;
        let is_local = bound.to_canonical().is_loopback();
        Ok(Self {
            guard: Guard {
                names,
                allows_private_names: false,
            },
            base_path: parse_base_path(&config.console_base_path)?,
            has_controls: config.dev_brokers.is_some(),
            is_read_only: config.console_read_only,
            needs_login,
            is_closed: !is_local && !needs_login && !config.console_allow_anonymous,
        })
    }

    /// Fails if the port would open the cluster to other machines without a login. The error says
    /// how to correct that.
    pub fn check_open(&self) -> Result<(), &'static str> {
        if self.is_closed {
            Err(
                "the console has no login, and other machines could reach its address. Let it \
                listen on 127.0.0.1, give the node a listener with logins, or set \
                console.allow.anonymous=true",
            )
        } else {
            Ok(())
        }
    }
}

/// Returns `console.base.path` with a slash at its start and none at its end, unless it is empty.
pub fn parse_base_path(text: &str) -> Result<String, ConfigError> {
    let segments = Vec::from_iter(text.split('/').filter(|it| !it.is_empty()));
    let is_plain = |it: &&str| {
        !it.starts_with('.')
            && it
                .chars()
                .all(|it| it.is_ascii_alphanumeric() || "-._~".contains(it))
    };
    if !segments.iter().all(is_plain) || segments.first().is_some_and(|it| RESERVED.contains(it)) {
        let message = format!(
            "console.base.path={text} must be a path such as /kafka, and not begin with /{}",
            RESERVED.join(", /")
        );
        return Err(ConfigError {
            kind: ErrorKind::InvalidConfig,
            message,
            mistake: None,
        });
    }
    Ok(segments.iter().flat_map(|it| ["/", it]).collect())
}
