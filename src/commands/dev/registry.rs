//! The address of the schema registry. It passes each connection to a broker that runs, so it works
//! through resets and the stop of any broker.

use std::io;
use std::sync::Arc;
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

impl RegistryRelay {
    pub(crate) async fn bind(address: &HttpAddress) -> io::Result<Self> {
        HttpServer::bind(address).await.map(Self)
    }

    /// Opens the port until the process ends. Returns the URL for clients.
    pub(crate) fn serve(self, cluster: &Arc<Cluster>) -> io::Result<String> {
        let bound = self.0.local_addr()?;
        let host = if bound.ip().is_unspecified() {
            "localhost".to_owned()
        } else {
            bound.ip().to_string()
        };
        let scheme = if cluster.has_registry_tls() {
            "https"
        } else {
            "http"
        };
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
        Ok(format!(
            "{scheme}://{}",
            HttpAddress {
                host,
                port: bound.port()
            }
        ))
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
