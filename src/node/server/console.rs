//! Creates the console of a node, and opens its port.

use std::sync::Arc;

use super::fault::Fault;
use super::parts::NodeParts;
use super::settings;
use barnabas_base::logging::{info, warn};
use barnabas_client::ControllerRoute;
use barnabas_config::BrokerConfig;
use barnabas_config::listeners::HttpAddress;
use barnabas_http::HttpServer;
use barnabas_os::net::BoundSocket;
use barnabas_web_console::{Console, ConsoleLinks, ConsolePort, PortSettings, Role};

const LOGGER: &str = "barnabas::console";

/// Whether this node needs a console. Even without `console.address`, `barnabas dev` serves the
/// console of each broker at its own address.
pub(super) fn is_wanted(config: &BrokerConfig) -> bool {
    config.console.is_some() || (config.dev_brokers.is_some() && config.roles.broker)
}

/// Returns `None` unless the node has a console. Its broker or its controller must have started.
pub(super) fn create(
    node: &NodeParts,
    route: &ControllerRoute,
) -> Result<Option<Arc<Console>>, Fault> {
    let config = node.options.startup_config();
    if !is_wanted(config) {
        return Ok(None);
    }
    let (services, role) = match (node.view.broker.get(), node.view.controller.get()) {
        (Some(broker), _) => (&broker.node, Role::Broker(Arc::downgrade(broker))),
        (None, Some(controller)) => (&controller.node, Role::Controller(route.channel().into())),
        (None, None) => return Ok(None),
    };
    let listener = &config.endpoints.inter_broker;
    Ok(Some(Console::new(ConsoleLinks {
        node: services,
        role,
        brokers: settings::connector(&node.options, &node.tls, &node.sasl, listener),
        logins: node.logins("console", BrokerConfig::console_listener)?,
    })))
}

/// The port of the console, which is bound but does not accept connections yet.
pub(super) struct BoundConsole {
    address: HttpAddress,
    socket: BoundSocket,
    settings: PortSettings,
    url: String,
}

impl BoundConsole {
    pub(super) async fn bind(config: &BrokerConfig) -> Result<Option<Self>, Fault> {
        let Some(address) = config.console.clone() else {
            return Ok(None);
        };
        let socket = HttpServer::bind(&address).await;
        let (bound, socket) = match socket.and_then(|it| Ok((it.local_addr()?, it))) {
            Ok(bound) => bound,
            Err(source) => return Err(Fault::Console { address, source }),
        };
        let listener = config
            .console_listener()
            .map_err(|why| Fault::Option(why.message))?;
        let settings =
            PortSettings::new(config, bound.ip()).map_err(|why| Fault::Option(why.message))?;
        let closed = |why| {
            Fault::Option(format!(
                "console.address={address} is refused, because {why}"
            ))
        };
        settings.check_open().map_err(closed)?;
        let protocol = listener.protocol;
        if protocol.uses_sasl() && !protocol.uses_tls() && !bound.ip().is_loopback() {
            warn!(
                listener = listener.name,
                "browsers send passwords to the console unencrypted, since its listener has no TLS"
            );
        }
        let scheme = if protocol.uses_tls() { "https" } else { "http" };
        let url = if bound.ip().is_unspecified() {
            format!("{scheme}://localhost:{}/", bound.port())
        } else {
            format!(
                "{scheme}://{}/",
                HttpAddress {
                    host: address.host.clone(),
                    port: bound.port()
                }
            )
        };
        Ok(Some(Self {
            address,
            socket,
            settings,
            url,
        }))
    }

    pub(super) fn open(self, console: Arc<Console>) -> Result<HttpServer, Fault> {
        let address = self.address;
        let url = self.url;
        let server = ConsolePort::serve(self.settings, console, self.socket);
        let server = server.map_err(|source| Fault::Console { address, source })?;
        info!("serving the console at {url}");
        Ok(server)
    }
}
