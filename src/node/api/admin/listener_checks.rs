//! Checks that the listeners of this broker can follow changed options, before these are stored.

use std::io;
use std::sync::Arc;

use barnabas_api_common::context::NodeContext;
use barnabas_api_common::text::{config_refusal, invalid_request};
use barnabas_authentication::added_listener::ListenerSecurity;
use barnabas_config::{BrokerConfig, ConfigError, Endpoint, alter, listener_changes};
use barnabas_metadata::image::configs::ResourceType;
use barnabas_os::{net, tasks};
use barnabas_protocol::error::{ErrorCode, Refusal};

/// Checks the listeners of the configuration `next` without changing any: it loads the security
/// files of new listeners and the changed key and trust stores of others, and binds the new ports.
pub(super) async fn check_listeners(
    ctx: &NodeContext,
    next: Arc<BrokerConfig>,
) -> Result<(), Refusal> {
    let options = ctx.node.options.clone();
    let tls = ctx.node.tls.clone();
    let current = options.current();
    listener_changes::check(options.startup_config(), &current.config, &next).map_err(refusal)?;
    let old = &current.config.endpoints.listeners;
    let mut added = next.endpoints.listeners.clone();
    added.retain(|new| old.iter().all(|it| it.listener != new.listener));
    if added.is_empty() && tls.is_empty() {
        return Ok(());
    }
    // A port that a present listener uses is not tried: that listener frees it when it is removed.
    for new in added
        .iter()
        .filter(|new| old.iter().all(|it| it.port != new.port))
    {
        try_port(new).await.map_err(|why| {
            let why = format!(
                "Socket server failed to bind to {}:{}: {why}",
                new.host, new.port
            );
            refusal(ConfigError::invalid_config(why))
        })?;
    }
    let checked = tasks::spawn_blocking(move || {
        for new in added {
            ListenerSecurity::load(options.startup_config(), &next, &new.listener)?;
        }
        tls.check(&next).map_err(|why| why.to_config_error())
    });
    checked
        .await
        .or(Err(ErrorCode::UnknownServerError))?
        .map_err(refusal)
}

/// Refuses listener options that a client sends directly to a controller. They must be checked
/// against the files of the broker, which the controller does not have.
pub(super) fn refuse_at_controller<'a>(
    resource_type: i8,
    mut names: impl Iterator<Item = &'a str>,
) -> Result<(), Refusal> {
    let is_broker = resource_type == ResourceType::Broker.code();
    match names.find(|name| is_broker && listener_changes::needs_file_of_broker(name)) {
        Some(name) => Err(invalid_request(format!(
            "{name:.200} can be changed only through the broker concerned, with --bootstrap-server."
        ))),
        None => Ok(()),
    }
}

async fn try_port(endpoint: &Endpoint) -> io::Result<()> {
    net::reserve(net::resolve(&endpoint.host, endpoint.port).await?).map(drop)
}

fn refusal(error: ConfigError) -> Refusal {
    config_refusal(alter::wrap_dynamic_error(&error).into_invalid_request())
}
