//! The address of the schema registry. It passes each connection to a broker that runs, so it works
//! through resets and the stop of any broker.

use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;

use tokio::io::copy_bidirectional;

use super::cluster::Cluster;
use barnabas_config::listeners::HttpAddress;
use barnabas_http::HttpServer;
use barnabas_os::clock;
use barnabas_os::net::{self, BoundSocket, TcpStream};
use barnabas_os::tasks::Tasks;

const RETRY_DELAY: Duration = Duration::from_millis(10);
/// How long a connection waits for a broker, as during a reset.
const BROKER_WAIT: Duration = Duration::from_secs(5);

pub(crate) struct RegistryRelay(BoundSocket);

/// Where clients reach the relay.
pub(crate) struct RegistryAddress {
    ip: IpAddr,
    /// A container may publish the port under another number.
    pub(super) port: AtomicU16,
}

impl Cluster {
    /// The URL of the schema registry for clients, if there is one.
    pub(super) fn registry_url(&self) -> Option<String> {
        let RegistryAddress { ip, port } = self.registry.as_ref()?;
        let host = if ip.is_unspecified() {
            self.advertised.current().host
        } else {
            Some(ip.to_string())
        };
        let address = HttpAddress {
            host: host.unwrap_or_else(|| "localhost".to_owned()),
            port: port.load(Ordering::Relaxed),
        };
        let scheme = if self.has_registry_tls() {
            "https"
        } else {
            "http"
        };
        Some(format!("{scheme}://{address}"))
    }
}

impl RegistryRelay {
    pub(crate) async fn bind(address: &HttpAddress) -> io::Result<Self> {
        HttpServer::bind(address).await.map(Self)
    }

    pub(crate) fn address(&self) -> io::Result<RegistryAddress> {
        let bound = self.0.local_addr()?;
        Ok(RegistryAddress {
            ip: bound.ip(),
            port: bound.port().into(),
        })
    }

    /// Opens the port until the process ends.
    pub(crate) fn serve(self, cluster: &Arc<Cluster>) -> io::Result<()> {
        let listener = self.0.listen()?;
        let tasks = Tasks::new();
        let cluster = cluster.clone();
        tasks
            .clone()
            .spawn_until_stopped("registry-relay", async move {
                loop {
                    match listener.accept().await {
                        Ok((client, _)) => tasks.spawn_until_stopped(
                            "registry-connection",
                            relay(cluster.clone(), client),
                        ),
                        Err(_) => clock::sleep(RETRY_DELAY).await,
                    }
                }
            });
        Ok(())
    }
}

/// Copies a client's connection to and from the registry port of a running broker, until either
/// side or that broker ends.
async fn relay(cluster: Arc<Cluster>, mut client: TcpStream) {
    let connect = async {
        loop {
            for node in cluster.running_brokers() {
                if let Some(port) = &cluster.ports.brokers[&node.id].registry
                    && let Ok(stream) = net::connect("127.0.0.1", port.address.port()).await
                {
                    return (node, stream);
                }
            }
            clock::sleep(RETRY_DELAY).await;
        }
    };
    if let Ok((node, mut broker)) = clock::timeout(BROKER_WAIT, connect).await {
        drop(
            node.while_running(copy_bidirectional(&mut client, &mut broker))
                .await,
        );
    }
}
