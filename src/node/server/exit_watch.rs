//! Finds proof that the process of a broker has ended, so that it is fenced before its session ends.
//!
//! Every controller keeps an idle connection to each unfenced broker. Standbys do so too, since the
//! process that ends may be that of the active controller. The proof has three parts:
//!
//! 1. The connection leads straight to the registered process: no proxy can have closed it.
//! 2. The other end closes it in order and silently. The kernel does that for a process that ends.
//!    A firewall resets or drops connections, and a broker that goes on sends a few bytes first.
//! 3. The same address then refuses a connection.
//!
//! Anything less proves nothing, and the session timeout applies.
//!
//! A restarted broker proves the exit of its former process in another way, with its registration:
//! see `proves_exit` in `controller/brokers.rs`. Brokers of Apache Kafka support neither proof.
//! docs/operate/failures.md names the two set-ups that can imitate one.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::authentication::NodeSasl;
use super::parts::NodeParts;
use super::settings;
use barnabas_api_common::controller::ActiveController;
use barnabas_authentication::tls::TlsListeners;
use barnabas_base::Uuid;
use barnabas_base::logging::{debug, info};
use barnabas_client::{ClientError, Connection, NodeConnector};
use barnabas_config::SecurityProtocol;
use barnabas_config::options::Options;
use barnabas_controller::requests::{BrokerEpoch, BrokerExited};
use barnabas_metadata::image::brokers::BrokerRegistration;
use barnabas_metadata::record::Endpoint;
use barnabas_os::tasks::Tasks;
use barnabas_os::{clock, net};
use barnabas_protocol::process_check::Route;
use barnabas_quorum::PublishedImage;

const LOGGER: &str = "barnabas::server::exit_watch";

/// The time limit for opening a connection, and for each request on it.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// The delay between attempts to connect is a quarter of the time that they have failed, within
/// these bounds. A broker opens its port just after it is unfenced.
const RETRY_DELAY_MIN: Duration = Duration::from_millis(5);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(60);
/// The time after which a broker that cannot be watched is logged.
const NOTICE_DELAY: Duration = Duration::from_secs(5);
/// How often, and for how long, the broker's address is probed for a refused connection. An ending
/// process closes its sockets one by one, and may wait for a processor in between.
const REFUSAL_ATTEMPTS: usize = 4;
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(2);
/// The byte that a probe sends. It is the first byte of a TLS handshake, so any listener waits for
/// more bytes and does not count a failed login.
const PROBE_BYTE: u8 = 0x16;
/// How long the fencing waits for the other brokers to respond.
const CHECK_TIMEOUT: Duration = Duration::from_millis(500);

/// Watches all unfenced brokers of other processes until the node stops.
pub(super) fn start(node: &NodeParts, active: ActiveController) {
    let watcher = Arc::new(Watcher {
        incarnation_id: node.incarnation_id,
        client_id: format!("controller-{}", node.id),
        options: node.options.clone(),
        sasl: node.sasl.clone(),
        tls: node.tls.clone(),
        images: node.quorum.image(),
        active,
    });
    let watching = watcher.follow_metadata(node.tasks.clone());
    node.tasks.spawn_until_stopped("exit-watches", watching);
}

/// What the tasks that watch brokers share.
struct Watcher {
    /// The id of this process, by which it recognizes its own broker.
    incarnation_id: Uuid,
    client_id: String,
    options: Arc<Options>,
    sasl: NodeSasl,
    tls: TlsListeners,
    images: watch::Receiver<PublishedImage>,
    active: ActiveController,
}

/// Why a connection to a broker cannot prove its exit.
#[derive(Debug, thiserror::Error)]
enum Unwatchable {
    #[error(
        "all its listeners use SASL, and this node has no credentials for the inter-broker one"
    )]
    NoListener,
    #[error("it runs Apache Kafka or an earlier release")]
    NoCheck,
    #[error("its address leads through a proxy or is translated")]
    Indirect,
    #[error("its address leads to another process")]
    OtherProcess,
    #[error(transparent)]
    Connection(#[from] ClientError),
}

impl Watcher {
    /// Keeps one task for each unfenced broker.
    async fn follow_metadata(self: Arc<Self>, tasks: Tasks) {
        let mut images = self.images.clone();
        let mut watches = BTreeMap::new();
        loop {
            let brokers = self.unfenced_brokers();
            watches.retain(|epoch, _| brokers.contains_key(epoch));
            for (epoch, broker) in brokers {
                watches.entry(epoch).or_insert_with(|| {
                    let token = CancellationToken::new();
                    let watch = Box::pin(self.clone().watch(broker));
                    let watch = token.clone().run_until_cancelled_owned(watch);
                    tasks.spawn_until_stopped("exit-watch", async { watch.await.unwrap_or(()) });
                    token.drop_guard()
                });
            }
            if images.changed().await.is_err() {
                return;
            }
        }
    }

    fn unfenced_brokers(&self) -> BTreeMap<BrokerEpoch, Arc<BrokerRegistration>> {
        let published = self.images.borrow();
        let brokers = published.image.alive_brokers();
        brokers.map(|it| (it.epoch, it.clone())).collect()
    }

    /// Reports the exit of a broker as soon as this controller is active.
    async fn watch(self: Arc<Self>, broker: Arc<BrokerRegistration>) {
        if broker.incarnation_id == self.incarnation_id {
            return;
        }
        let mut active = self.active.clone();
        loop {
            self.wait_for_exit(&broker).await;
            loop {
                active.wait_until_available().await;
                let responding = self.responding_brokers().await;
                // The broker responds after all, so it is watched again.
                if responding.contains(&broker.epoch) {
                    break;
                }
                let exited = BrokerExited {
                    broker_id: broker.id,
                    broker_epoch: broker.epoch,
                    responding,
                };
                if active.send(exited).await.is_ok() {
                    return;
                }
                clock::sleep(CHECK_TIMEOUT).await;
            }
        }
    }

    /// Returns once all three parts of the proof hold for this broker. Reconnects until then.
    async fn wait_for_exit(&self, broker: &BrokerRegistration) {
        let mut failing_since = clock::now();
        let mut is_logged = false;
        loop {
            match self.connect_directly(broker).await {
                Ok(mut connection) => {
                    let [local, address] = connection.ends();
                    let opened = clock::now();
                    debug!(broker = broker.id.0, %local, "a connection would show the exit of a broker");
                    if connection.closed().await && refuses_connections(address).await {
                        return;
                    }
                    // A broker that closes each connection at once must not cause a busy loop.
                    if clock::now() > opened + CHECK_TIMEOUT {
                        failing_since = clock::now();
                    }
                }
                Err(cause) if !is_logged && clock::now() > failing_since + NOTICE_DELAY => {
                    info!(
                        broker = broker.id.0, %cause,
                        "this controller cannot detect the exit of a broker before its session ends"
                    );
                    is_logged = true;
                }
                Err(_) => {}
            }
            let delay = clock::now().duration_since(failing_since) / 4;
            clock::sleep(delay.clamp(RETRY_DELAY_MIN, RETRY_DELAY_MAX)).await;
        }
    }

    /// The epochs of the brokers that respond now. Others may have failed together with the one that
    /// has exited, and must not become its successors.
    async fn responding_brokers(&self) -> Vec<BrokerEpoch> {
        let brokers = self.unfenced_brokers().into_values();
        let checks = brokers.map(async |broker| {
            let responds = broker.incarnation_id == self.incarnation_id
                || matches!(
                    clock::timeout(CHECK_TIMEOUT, self.connect_directly(&broker)).await,
                    Ok(Ok(_) | Err(Unwatchable::Indirect | Unwatchable::NoCheck))
                );
            responds.then_some(broker.epoch)
        });
        join_all(checks).await.into_iter().flatten().collect()
    }

    /// Opens a connection that leads straight to the registered process of a broker.
    async fn connect_directly(
        &self,
        broker: &BrokerRegistration,
    ) -> Result<Connection, Unwatchable> {
        let (endpoint, connector) = self.listener_of(broker).ok_or(Unwatchable::NoListener)?;
        let opening = connector.connect(
            &endpoint.host,
            endpoint.port,
            &self.client_id,
            REQUEST_TIMEOUT,
        );
        let mut connection = opening.await?;
        match connection.check_process(broker.incarnation_id).await? {
            Some(Route::Direct) => Ok(connection),
            Some(Route::Indirect) => Err(Unwatchable::Indirect),
            Some(Route::OtherProcess) => Err(Unwatchable::OtherProcess),
            None => Err(Unwatchable::NoCheck),
        }
    }

    /// Chooses the inter-broker listener. The options of a node that is only a controller need not
    /// name it, nor hold a key for it, so a listener without TLS comes next.
    fn listener_of<'a>(
        &self,
        broker: &'a BrokerRegistration,
    ) -> Option<(&'a Endpoint, NodeConnector)> {
        let inter_broker = &self.options.startup_config().endpoints.inter_broker;
        let protocol = |it: &Endpoint| SecurityProtocol::from_id(it.security_protocol);
        let uses_tls = |it: &Endpoint| protocol(it).is_some_and(SecurityProtocol::uses_tls);
        let usable = broker.endpoints.iter().filter_map(|it| {
            if protocol(it)?.uses_sasl() {
                Some((it, Some(self.sasl.login(&it.name)?)))
            } else {
                Some((it, None))
            }
        });
        let (endpoint, login) =
            usable.min_by_key(|(it, _)| (it.name != *inter_broker, uses_tls(it)))?;
        let connector =
            settings::connector_with(&self.options, &self.tls, &endpoint.name, uses_tls(endpoint));
        Some((endpoint, connector.with_login(login)))
    }
}

/// Whether no process listens at an address. Its host name may already stand for another one.
async fn refuses_connections(address: SocketAddr) -> bool {
    let attempts = async {
        for _ in 0..REFUSAL_ATTEMPTS {
            match net::connect(&address.ip().to_string(), address.port()).await {
                Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => return true,
                // The kernel resets the connections that a listener has not accepted when it closes.
                // Linux drops one in mid-handshake silently, and resets it only when a byte arrives.
                Ok(mut stream) => {
                    if stream.write_u8(PROBE_BYTE).await.is_ok() {
                        let _ = stream.read_u8().await;
                    }
                }
                Err(_) => {}
            }
        }
        false
    };
    clock::timeout(REFUSAL_TIMEOUT, attempts)
        .await
        .unwrap_or(false)
}

#[cfg(test)]
mod tests {
    use barnabas_os::net::SocketOptions;
    use barnabas_os::sim::{self, host::Host, process::Process};
    use barnabas_os::testkit::TempDir;

    use super::*;

    #[test]
    fn a_half_open_connection_does_not_hide_that_its_listener_has_closed() {
        let dir = TempDir::new();
        let address = ([127, 0, 1, 1], 9092).into();
        let is_refused = sim::run(1, async || {
            let _broker = Process::start(&Host::new(1, dir.path()), async move {
                let listener = net::listen(address, SocketOptions::default()).unwrap();
                let (mut half_open, _) = listener.accept().await.unwrap();
                drop(listener);
                let _ = half_open.read_u8().await;
            });
            clock::sleep(Duration::from_secs(1)).await;
            let controller = Process::start(&Host::new(2, dir.path()), std::future::pending());
            controller
                .spawn(refuses_connections(address))
                .await
                .unwrap()
        });
        assert!(is_refused);
    }
}
