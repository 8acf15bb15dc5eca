//! Creates the console of a broker, and opens its port.

use std::sync::Arc;

use super::fault::Fault;
use super::parts::NodeParts;
use barnabas_base::logging::{info, warn};
use barnabas_config::BrokerConfig;
use barnabas_config::listeners::HttpAddress;
use barnabas_console::{Console, ConsoleLinks, ConsolePort, PortSettings};
use barnabas_http::HttpServer;
use barnabas_os::net::BoundSocket;
use barnabas_router::APIS;

const LOGGER: &str = "barnabas::console";

/// `barnabas dev` serves the console of each broker at its own address.
pub(super) fn is_wanted(config: &BrokerConfig) -> bool {
    config.console.is_some() || config.dev_brokers.is_some()
}

/// Returns `None` unless the node is a broker with a console.
pub(super) fn create(node: &NodeParts) -> Result<Option<Arc<Console>>, Fault> {
    let parts = node.view.broker.get().zip(node.view.broker_connector.get());
    let Some((broker, brokers)) = parts.filter(|_| is_wanted(node.options.startup_config())) else {
        return Ok(None);
    };
    Ok(Some(Console::new(ConsoleLinks {
        apis: APIS,
        broker,
        brokers: brokers.clone(),
        logins: node.logins("console", BrokerConfig::console_listener)?,
    })))
}

/// The port of the console, which is taken and still closed.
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
        if !config.roles.broker {
            warn!(
                "console.address has no effect on this node, since only brokers serve the console"
            );
            return Ok(None);
        }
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
        let url = match bound.ip().is_unspecified() {
            true => format!("{scheme}://localhost:{}/", bound.port()),
            false => format!(
                "{scheme}://{}/",
                HttpAddress {
                    host: address.host.clone(),
                    port: bound.port()
                }
            ),
        };
        Ok(Some(Self {
            address,
            socket,
            settings,
            url,
        }))
    }

    pub(super) fn open(self, console: Arc<Console>) -> Result<HttpServer, Fault> {
        let (address, url) = (self.address, self.url);
        let server = ConsolePort::serve(self.settings, console, self.socket);
        let server = server.map_err(|source| Fault::Console { address, source })?;
        info!("serving the console at {url}");
        Ok(server)
    }
}
