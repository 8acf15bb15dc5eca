//! `barnabas health`: whether the node on this machine is in service, for health checks.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use kafka_protocol::messages::{BrokerId, DescribeLogDirsRequest, MetadataRequest};

use super::settings::{self, StartArgs, parse_override};
use crate::client::{ClientError, Connection, Security};
use crate::config::listeners::SecurityProtocol;
use crate::config::{BrokerConfig, Endpoint};
use crate::protocol::error::ErrorCode;
use crate::security::sasl::java;
use crate::security::sasl::login::Login;
use crate::security::tls::{self, TlsError, failure};
use crate::server;

/// The limit for connecting and for each request.
const TIMEOUT: Duration = Duration::from_secs(3);

/// The free space that a log directory needs: a batch of the default `max.message.bytes`.
const FREE_BYTES_MIN: i64 = 1 << 20;

#[derive(Debug, Args)]
pub(super) struct HealthArgs {
    /// The properties file of the node. Without one, KAFKA_* variables and the defaults apply.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// An option that the node was started with; can be repeated. All options are then read as by
    /// `start`.
    #[arg(long = "override", value_name = "KEY=VALUE", value_parser = parse_override)]
    overrides: Vec<(String, String)>,
}

/// Why a node is not in service.
#[derive(Debug, thiserror::Error)]
pub(super) enum Unhealthy {
    #[error("{0}")]
    Config(String),
    #[error("the node has no listener")]
    NoUsableListener,
    #[error("cannot connect to the listener {listener} with TLS: {source}")]
    Tls { listener: String, source: TlsError },
    #[error(transparent)]
    NoResponse(#[from] ClientError),
    #[error("broker {0} is fenced")]
    Fenced(i32),
    #[error("the log directory {0} has failed")]
    FailedDirectory(String),
    #[error("the log directory {0} is full")]
    FullDirectory(String),
}

/// Why the check of a node that responds has left out its fencing or its log directories.
#[derive(Debug, thiserror::Error)]
pub(super) enum Unchecked {
    #[error("the node responds, but nothing else was checked: {0}")]
    Refused(ClientError),
    #[error("the node responds, but nothing else was checked: its options have no login for {0}")]
    NoLogin(String),
    #[error(
        "the log directories were not checked: that needs the permission Describe on the cluster"
    )]
    Denied,
}

/// Succeeds if the broker is in service and all its log directories are writable. A node without a
/// broker only has to respond, so that controllers can be started one after the other.
pub(super) async fn check(args: &HealthArgs) -> Result<Option<Unchecked>, Unhealthy> {
    let config = match &args.config {
        Some(file) if args.overrides.is_empty() => settings::load_file(file),
        Some(_) | None => settings::load_config(&StartArgs {
            config: args.config.clone(),
            overrides: args.overrides.clone(),
            ..StartArgs::default()
        }),
    };
    let config = config.map_err(Unhealthy::Config)?;
    let endpoint = usable_endpoint(&config).ok_or(Unhealthy::NoUsableListener)?;
    let protocol = config.endpoints.protocol(&endpoint.listener);
    let needs_login = protocol.is_some_and(SecurityProtocol::uses_sasl);
    let security = Security {
        tls: tls_config(&config, &endpoint.listener)?,
        login: needs_login
            .then(|| login(&config, &endpoint.listener))
            .flatten(),
    };
    let host = match endpoint.is_wildcard() {
        true => "localhost",
        false => &endpoint.host,
    };
    let address = (host, endpoint.port);
    let opened = Connection::open(address, &security, "barnabas-health", TIMEOUT).await;
    let mut broker = match opened {
        // A listener opens only once the node is in service, so a refusal shows that much.
        Err(error) if is_refusal(&error) => return Ok(Some(Unchecked::Refused(error))),
        opened => opened?,
    };
    if !config.roles.broker {
        return Ok(None);
    }
    if needs_login && security.login.is_none() {
        return Ok(Some(Unchecked::NoLogin(endpoint.listener.clone())));
    }

    // Metadata lists the brokers in service only.
    let request = MetadataRequest::default().with_topics(Some(Vec::new()));
    let brokers = broker.call(&request).await?.brokers;
    let id = BrokerId(config.node_id);
    if !brokers.iter().any(|broker| broker.node_id == id) {
        return Err(Unhealthy::Fenced(config.node_id));
    }

    let request = DescribeLogDirsRequest::default().with_topics(Some(Vec::new()));
    let response = broker.call(&request).await?;
    if response.error_code == ErrorCode::ClusterAuthorizationFailed.code() {
        return Ok(Some(Unchecked::Denied));
    }
    for directory in response.results {
        let path = directory.log_dir.to_string();
        if directory.error_code != ErrorCode::None.code() {
            return Err(Unhealthy::FailedDirectory(path));
        }
        // A negative number means that the space is unknown.
        if (0..FREE_BYTES_MIN).contains(&directory.usable_bytes) {
            return Err(Unhealthy::FullDirectory(path));
        }
    }
    Ok(None)
}

/// A listener without encryption and login is preferred, then the one for other brokers, for which
/// the node has credentials. With an authorizer, only these credentials are known to be permitted.
fn usable_endpoint(config: &BrokerConfig) -> Option<&Endpoint> {
    let endpoints = &config.endpoints;
    let own = if config.roles.broker {
        &endpoints.listeners
    } else {
        &endpoints.controllers
    };
    own.iter().min_by_key(|it| {
        let protocol = endpoints.protocol(&it.listener);
        let is_open = protocol == Some(SecurityProtocol::Plaintext)
            && config.authorizer_class_name.is_empty();
        (!is_open, it.listener != endpoints.inter_broker, protocol)
    })
}

/// The credentials with which this broker logs in at others, if they belong to this listener.
fn login(config: &BrokerConfig, listener: &str) -> Option<Arc<Login>> {
    if !config.roles.broker || listener != config.endpoints.inter_broker {
        return None;
    }
    let java = java::read_environment(config.system_properties.clone()).ok()?;
    let login = server::load_login(
        config,
        &java,
        listener,
        "sasl.mechanism.inter.broker.protocol",
    );
    login
        .ok()
        .filter(|it| it.missing_credentials().is_none())
        .map(Arc::new)
}

/// Whether the listener has responded, but does not accept the node's own certificate or password.
fn is_refusal(error: &ClientError) -> bool {
    let ClientError::TlsFailed { source, .. } = error else {
        return matches!(error, ClientError::LoginFailed { .. });
    };
    failure::tls_error(source).is_some_and(failure::is_certificate_refusal)
}

/// The settings for a listener with TLS; `None` for one without.
fn tls_config(
    config: &BrokerConfig,
    listener: &str,
) -> Result<Option<Arc<rustls::ClientConfig>>, Unhealthy> {
    if !config
        .endpoints
        .protocol(listener)
        .is_some_and(SecurityProtocol::uses_tls)
    {
        return Ok(None);
    }
    let loaded = tls::local_client_config(config, listener);
    let failed = |source| Unhealthy::Tls {
        listener: listener.to_owned(),
        source,
    };
    loaded.map(Some).map_err(failed)
}
