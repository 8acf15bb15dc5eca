//! Asks a node without an HTTP server whether it is live or ready, with the listeners and the
//! credentials in its own options.

use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::{BrokerId, DescribeLogDirsRequest, MetadataRequest};

use barnabas_authentication::sasl::java;
use barnabas_authentication::sasl::login::Login;
use barnabas_authentication::tls::{self, TlsError, failure};
use barnabas_client::{ClientError, Connection, Security, UpToKafka41, api_versions_request};
use barnabas_config::listeners::SecurityProtocol;
use barnabas_config::{BrokerConfig, Endpoint};
use barnabas_http::{Answer, FREE_BYTES_MIN, Question};
use barnabas_protocol::error::ErrorCode;
use barnabas_protocol::tags;

/// The limit for connecting and for each request.
const TIMEOUT: Duration = Duration::from_secs(3);

/// Why a node is not in service.
#[derive(Debug, thiserror::Error)]
enum Unhealthy {
    #[error("no answer: the node has no listener")]
    NoUsableListener,
    #[error("no answer: cannot connect to the listener {listener} with TLS: {source}")]
    Tls { listener: String, source: TlsError },
    #[error("no answer: {0}")]
    NoResponse(#[from] ClientError),
    #[error("no quorum: the node has no contact with an active controller")]
    NoQuorum,
    #[error("fenced: broker {0} is fenced")]
    Fenced(i32),
    #[error("disk: the log directory {0} has failed")]
    FailedDirectory(String),
    #[error("disk: the log directory {0} is full")]
    FullDirectory(String),
}

/// Why the check of a node that responds has left out some conditions.
#[derive(Debug, thiserror::Error)]
enum Unchecked {
    #[error("the node responds, but nothing else was checked: {0}")]
    Refused(ClientError),
    #[error("the node responds, but nothing else was checked: its options have no login for {0}")]
    NoLogin(String),
    #[error(
        "the log directories were not checked: that needs the permission Describe on the cluster"
    )]
    Denied,
    #[error("the quorum was not checked: the node runs Apache Kafka or an earlier release")]
    EarlierRelease,
}

/// Answers [`Question::Live`] or [`Question::Ready`].
pub(super) async fn ask(config: &BrokerConfig, question: Question) -> Answer {
    match check(config, question == Question::Live).await {
        Ok(unchecked) => Answer {
            question,
            is_yes: true,
            lines: unchecked.iter().map(ToString::to_string).collect(),
        },
        Err(reason) => Answer::unless(question, vec![reason.to_string()]),
    }
}

/// Runs the health check. With `is_response_enough`, as for liveness, any response passes. A node
/// that passes may have conditions that could not be checked, which are returned.
async fn check(
    config: &BrokerConfig,
    is_response_enough: bool,
) -> Result<Option<Unchecked>, Unhealthy> {
    let endpoint = usable_endpoint(config).ok_or(Unhealthy::NoUsableListener)?;
    let protocol = config.endpoints.protocol(&endpoint.listener);
    let needs_login = protocol.is_some_and(SecurityProtocol::uses_sasl);
    let security = Security {
        tls: tls_config(config, &endpoint.listener)?,
        login: (needs_login && !is_response_enough)
            .then(|| login(config, &endpoint.listener))
            .flatten(),
        ..Security::default()
    };
    let host = if endpoint.is_wildcard() {
        "localhost"
    } else {
        &endpoint.host
    };
    let address = (host, endpoint.port);
    let opened = Connection::open(address, &security, "barnabas-health", TIMEOUT).await;
    let mut node = match opened {
        // A broker opens its listeners only once it is in service, so even a refused login or
        // certificate proves that.
        Err(error) if is_refusal(&error) => return Ok(Some(Unchecked::Refused(error))),
        opened => opened?,
    };
    if is_response_enough {
        return Ok(None);
    }
    if needs_login && security.login.is_none() {
        return Ok(Some(Unchecked::NoLogin(endpoint.listener.clone())));
    }
    let of_quorum = check_quorum(&mut node).await?;
    if config.roles.broker {
        Ok(check_broker(&mut node, config).await?.or(of_quorum))
    } else {
        Ok(of_quorum)
    }
}

/// Asks whether the node has a quorum, with a tagged field of ApiVersions. DescribeQuorum would
/// need a permission, and a broker without a quorum would delay its response for a minute.
async fn check_quorum(node: &mut Connection) -> Result<Option<Unchecked>, Unhealthy> {
    let request =
        api_versions_request().with_unknown_tagged_field(tags::HAS_QUORUM, Default::default());
    let request = UpToKafka41(request);
    let fields = node.call(&request).await?.unknown_tagged_fields;
    match fields.get(&tags::HAS_QUORUM).map(|it| &it[..]) {
        Some([1]) => Ok(None),
        Some(_) => Err(Unhealthy::NoQuorum),
        None => Ok(Some(Unchecked::EarlierRelease)),
    }
}

/// Succeeds if the broker is not fenced and all its log directories are writable.
async fn check_broker(
    broker: &mut Connection,
    config: &BrokerConfig,
) -> Result<Option<Unchecked>, Unhealthy> {
    // Metadata lists the brokers in service only.
    let request = MetadataRequest::default().with_topics(Some(Vec::new()));
    let brokers = broker.call(&request).await?.brokers;
    let id = BrokerId(config.node_id);
    if !brokers.iter().any(|broker| broker.node_id == id) {
        return Err(Unhealthy::Fenced(config.node_id));
    }

    let request = DescribeLogDirsRequest::default().with_topics(Some(Vec::new()));
    let request = UpToKafka41(request);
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
        if u64::try_from(directory.usable_bytes).is_ok_and(|it| it < FREE_BYTES_MIN) {
            return Err(Unhealthy::FullDirectory(path));
        }
    }
    Ok(None)
}

/// Chooses the listener to connect to. A plaintext listener is preferred, unless the node has an
/// authorizer. Next is the inter-broker listener, for which the node has credentials that are known
/// to be permitted.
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

/// The credentials with which this node logs in at others, if they belong to this listener.
fn login(config: &BrokerConfig, listener: &str) -> Option<Arc<Login>> {
    let option = if !config.roles.broker {
        "sasl.mechanism.controller.protocol"
    } else if listener == config.endpoints.inter_broker {
        "sasl.mechanism.inter.broker.protocol"
    } else {
        return None;
    };
    let java = java::read_environment(config.system_properties.clone());
    let login = barnabas_server::load_login(config, &java, listener, option);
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
