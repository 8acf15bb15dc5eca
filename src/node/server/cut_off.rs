//! Takes a broker out of its cluster while the disk of its metadata log is stuck. It would miss every
//! election, and send clients to former leaders.
//!
//! The broker closes its listeners only after a controller has fenced it. If none can, no metadata
//! changes either, and the broker serves on.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::{FutureExt, select_ok};
use tokio::sync::watch;

use barnabas_base::logging::{error, info};
use barnabas_base::{LeaderEpoch, NodeId};
use barnabas_client::{ControllerLocation, ControllerRoute, HostAndPort};
use barnabas_net::registry::Connections;
use barnabas_os::clock;
use barnabas_os::disk_watch::DiskWatch;
use barnabas_protocol::messages::broker_heartbeat::BrokerHeartbeatRequest;
use barnabas_quorum::QuorumView;
use barnabas_replica::manager::ReplicaManager;

const LOGGER: &str = "barnabas::server::cut_off";

const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Decides whether the broker has to be fenced.
#[derive(Clone)]
pub(super) struct CutOff {
    pub(super) node: NodeId,
    pub(super) quorum: QuorumView,
    pub(super) replicas: Arc<ReplicaManager>,
    /// Set from the fencing until the disk responds again.
    pub(super) refuses_clients: Arc<AtomicBool>,
}

impl CutOff {
    /// Whether the broker should be fenced: it already refuses clients, or its metadata disk hangs
    /// and other nodes can take over. A disk is *hanging* after a short timeout and *stuck* after a
    /// longer one; the metadata disk or a log directory must have reached the latter.
    pub(super) fn is_due(&self) -> bool {
        if self.refuses_clients.load(Ordering::Relaxed) {
            return true;
        }
        let watch = self.quorum.disk_watch();
        // A shared disk may hang for long before the metadata log has its next write.
        let is_log_dir_stuck = || {
            self.replicas
                .dirs()
                .dirs()
                .iter()
                .any(|it| it.watch.is_stuck())
        };
        let has_other_brokers = || {
            let image = self.quorum.image().borrow().image.clone();
            image.alive_brokers().any(|it| it.id != self.node)
        };
        watch.is_hanging()
            && (watch.is_stuck() || is_log_dir_stuck())
            && !self.quorum.is_only_voter()
            && has_other_brokers()
    }

    /// Each time the metadata disk gets stuck, has the broker fenced and closes all `clients` until
    /// the disk responds again.
    pub(super) async fn run(
        self,
        route: ControllerRoute,
        broker_epoch: i64,
        clients: Arc<Connections>,
    ) {
        let watch = self.quorum.disk_watch();
        loop {
            watch.wait_until(DiskWatch::is_hanging).await;
            if !(self.is_due() && self.ask_to_be_fenced(&route, broker_epoch).await) {
                clock::sleep(CHECK_INTERVAL).await;
                continue;
            }
            error!("the broker is fenced and refuses clients until it can write its metadata log");
            clients.set_refusing(true);
            self.refuses_clients.store(true, Ordering::Relaxed);
            watch.wait_until(|it| !it.is_hanging()).await;
            info!("the broker accepts clients again");
            clients.set_refusing(false);
            self.refuses_clients.store(false, Ordering::Relaxed);
        }
    }

    /// Asks all controllers, since this node no longer learns which of them is active.
    async fn ask_to_be_fenced(&self, route: &ControllerRoute, broker_epoch: i64) -> bool {
        let request = BrokerHeartbeatRequest {
            broker_id: self.node,
            broker_epoch,
            current_metadata_offset: self.quorum.image().borrow().end_offset - 1,
            want_fence: true,
            want_shut_down: false,
            offline_log_dirs: Vec::new(),
            cordoned_log_dirs: None,
            describes_logs: true,
            has_crashed: self.replicas.has_crashed(),
            logs: Vec::new(),
            complete_logs: self.replicas.complete_logs(),
            peer_checks: Vec::new(),
        };
        let timeout = self.quorum.timeouts().request;
        let ask = |address| send_to_controller(route, address, &request, timeout).boxed();
        let others = self
            .quorum
            .voters()
            .into_iter()
            .filter(|(id, _)| *id != self.node);
        let mut addresses: Vec<_> = others.filter_map(|(_, address)| address).collect();
        addresses.extend_from_slice(self.quorum.bootstrap_servers());
        !addresses.is_empty() && select_ok(addresses.into_iter().map(ask)).await.is_ok()
    }
}

/// Sends a heartbeat to the controller at an address. Succeeds only if the broker is then fenced.
async fn send_to_controller(
    route: &ControllerRoute,
    address: HostAndPort,
    request: &BrokerHeartbeatRequest,
    timeout: Duration,
) -> Result<(), ()> {
    // Only the address is known here, so the id and the epoch are placeholders.
    let location = ControllerLocation {
        id: NodeId(-1),
        epoch: LeaderEpoch(-1),
        address,
    };
    let (_, location) = watch::channel(Some(location));
    let channel = ControllerRoute {
        location,
        ..route.clone()
    }
    .channel();
    match channel.call(request, timeout).await {
        Ok(response) if response.error_code == 0 && response.is_fenced => Ok(()),
        Ok(_) | Err(_) => Err(()),
    }
}
