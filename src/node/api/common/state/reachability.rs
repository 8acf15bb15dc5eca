//! The host that a client gets as the address of this node if none is configured, and hints in the
//! log and the console for clients that cannot connect to the address that they get.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

use barnabas_base::logging::{info, warn};
use barnabas_client::is_loopback;
use barnabas_net::activity::{Activity, RefusedClient};
use barnabas_os::clock;
use barnabas_os::container::{self, Origin};
use barnabas_os::tasks::Tasks;
use barnabas_security::session::Session;

const LOGGER: &str = "barnabas::api::state::reachability";

/// How long a client may take to use the address that it got.
const FIRST_USE_MAX: Duration = Duration::from_secs(10);

/// The host of a node that advertises none, as this client can reach it.
///
/// Kafka uses the machine's host name, which clients on other machines may not resolve. Clients of a
/// published port cannot always reach the address of the container; Kafka's image advertises
/// `localhost`, so they get the same.
pub(crate) fn host_for(session: &Session) -> String {
    match container::client_origin(session.peer.ip()) {
        Origin::Reachable => ip_to_string(session.local.ip()),
        Origin::PublishedPort => "localhost".to_owned(),
    }
}

/// Formats an IP address; an IPv4 client of an IPv6 socket gets its IPv4 form.
pub(crate) fn ip_to_string(ip: IpAddr) -> String {
    ip.to_canonical().to_string()
}

/// Finds clients that cannot reach the address of this node. Each hint is logged once.
///
/// | state | next |
/// |---|---|
/// | `UNKNOWN` | `WAITING` when a client of a published port gets an address |
/// | `WAITING` | `DONE` when the client uses an address, or after the hint |
#[derive(Default)]
pub struct ReachabilityHints {
    /// The state in the table above.
    published_port: AtomicU8,
    /// The client whose first request after Metadata is awaited.
    awaited: Mutex<Option<IpAddr>>,
    /// Whether the hint about a host that stands for the client itself is logged.
    loopback: AtomicU8,
}

const UNKNOWN: u8 = 0;
const WAITING: u8 = 1;
const DONE: u8 = 2;

impl ReachabilityHints {
    /// Notes that a client sends requests other than those for addresses.
    pub fn request_received(&self, session: &Session) {
        if self.published_port.load(Ordering::Relaxed) == WAITING
            && *self.awaited.lock() == Some(session.peer.ip())
        {
            self.published_port.store(DONE, Ordering::Relaxed);
        }
    }
}

/// Records that a client was given `host` and `port` as the address of this node. Logs a hint if
/// the address is a loopback one and the client is on another machine, or if a client outside the
/// container does not use it within `FIRST_USE_MAX`.
pub fn address_sent(
    hints: &Arc<ReachabilityHints>,
    session: &Session,
    host: &str,
    port: u16,
    activity: &Arc<Activity>,
    tasks: &Tasks,
) {
    let peer = session.peer.ip();
    let local = session.local.ip();
    // The user of a console has no port, and does not connect to the address.
    if peer.to_canonical().is_loopback() || peer == local || session.peer.port() == 0 {
        return;
    }
    let names_client = is_loopback(host) && hints.loopback.load(Ordering::Relaxed) != DONE;
    let waits = hints.published_port.load(Ordering::Relaxed) == UNKNOWN;
    if !names_client && !waits {
        return;
    }
    match container::client_origin(peer) {
        Origin::Reachable if names_client => {
            hints.loopback.store(DONE, Ordering::Relaxed);
            let hint = format!(
                "the client at {} gets the address {host}:{port}, which is its own machine or \
                 container: advertised.listeners (KAFKA_ADVERTISED_LISTENERS) needs an address that \
                 this client can reach",
                ip_to_string(peer)
            );
            warn!("{hint}");
            activity.record_cause(|| RefusedClient::of(session), &hint);
        }
        Origin::PublishedPort if waits => {
            *hints.awaited.lock() = Some(peer);
            hints.published_port.store(WAITING, Ordering::Relaxed);
            let hints = hints.clone();
            let host = host.to_owned();
            let group = tasks.clone();
            let activity = activity.clone();
            let client = RefusedClient::of(session);
            tasks.spawn("reachability hint", async move {
                tokio::select! {
                    () = clock::sleep(FIRST_USE_MAX) => {}
                    () = group.stopped() => return,
                }
                if hints.published_port.swap(DONE, Ordering::Relaxed) == WAITING {
                    let hint = format!(
                        "a client outside of the container got the address {host}:{port} and has not \
                         used it: if it cannot connect, publish the port with the same number or set \
                         KAFKA_ADVERTISED_LISTENERS"
                    );
                    info!("{hint}");
                    activity.record_cause(|| client, &hint);
                }
            });
        }
        Origin::Reachable | Origin::PublishedPort => {}
    }
}
