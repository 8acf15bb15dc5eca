//! Refuses the connections of IP addresses that exceed their `connection_creation_rate`.
//!
//! As in Kafka, such a connection stays open and unread for a moment, which slows down a client
//! that connects again at once. The listener accepts other connections meanwhile.

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, OnceLock};

use tokio::sync::Semaphore;

use barnabas_base::logging::warn;
use barnabas_base::rate::Window;
use barnabas_os::clock;
use barnabas_os::log_limit::LogLimit;
use barnabas_os::net::{self, TcpStream};
use barnabas_os::tasks::Tasks;
use barnabas_security::quota::addresses::AddressRates;
use barnabas_security::quota::limits::{AddressLimits, parse_address};

const LOGGER: &str = "barnabas::net::address_quotas";

/// The most refused connections of a listener that stay open. Further ones are closed at once.
const HELD_CONNECTIONS_MAX: usize = 256;

/// The most new connections per second from each IP address.
type LimitsByAddress = HashMap<IpAddr, f64>;

/// The quotas of addresses on one listener.
pub(super) struct AddressQuotas {
    listener: Arc<str>,
    rates: Arc<AddressRates>,
    tasks: Tasks,
    /// The quotas in the metadata, from which the next two fields were derived.
    limits: Arc<AddressLimits>,
    of_addresses: LimitsByAddress,
    /// The limits of host names, once they are resolved. No connection waits for that.
    of_hosts: Arc<OnceLock<LimitsByAddress>>,
    /// One permit for each refused connection that is still held open.
    held_connections: Arc<Semaphore>,
    log_limit: LogLimit,
}

impl AddressQuotas {
    pub(super) fn new(listener: Arc<str>, rates: Arc<AddressRates>, tasks: Tasks) -> Self {
        Self {
            listener,
            rates,
            tasks,
            limits: Arc::default(),
            of_addresses: HashMap::new(),
            of_hosts: Arc::default(),
            held_connections: Arc::new(Semaphore::new(HELD_CONNECTIONS_MAX)),
            log_limit: LogLimit::default(),
        }
    }

    /// Applies the quotas of the latest metadata.
    pub(super) fn refresh(&mut self, limits: Arc<AddressLimits>) {
        if Arc::ptr_eq(&limits, &self.limits) {
            return;
        }
        let mut addresses = Vec::new();
        let mut hosts = Vec::new();
        for (name, most) in limits.given() {
            match parse_address(name) {
                Some(address) => addresses.push((address, most)),
                None => hosts.push((name.to_owned(), most)),
            }
        }
        self.of_addresses = lowest_limits(addresses);
        self.of_hosts = Arc::default();
        self.limits = limits;
        if !hosts.is_empty() {
            let resolved = self.of_hosts.clone();
            self.tasks.spawn_until_stopped("quota-hosts", async move {
                let limits = resolve_hosts(hosts).await;
                resolved.get_or_init(|| limits);
            });
        }
    }

    /// Returns a new connection, unless its address has exceeded its quota.
    pub(super) fn admit(
        &self,
        stream: TcpStream,
        peer: SocketAddr,
        window: Window,
    ) -> Option<TcpStream> {
        let address = peer.ip().to_canonical();
        let given = self.of_addresses.get(&address);
        let given = given.or_else(|| self.of_hosts.get()?.get(&address));
        let Some(most) = given.copied().or_else(|| self.limits.of_other_addresses()) else {
            return Some(stream);
        };
        let Err(delay) = self.rates.admit(clock::now(), address, most, window) else {
            return Some(stream);
        };
        if let Some(line) = self.log_limit.admit() {
            let cause = format!("its IP address exceeds connection_creation_rate={most}");
            let listener = &self.listener;
            let omitted = line.omitted;
            warn!(%listener, %peer, client = "unknown", cause, omitted, "connection closed");
        }
        if let Ok(permit) = self.held_connections.clone().try_acquire_owned() {
            self.tasks
                .spawn_until_stopped("refused-connection", async move {
                    clock::sleep(delay).await;
                    drop((stream, permit));
                });
        }
        None
    }
}

async fn resolve_hosts(hosts: Vec<(String, f64)>) -> LimitsByAddress {
    let mut limits = Vec::new();
    for (host, most) in hosts {
        match net::resolve(&host, 0).await {
            Ok(address) => limits.push((address.ip().to_canonical(), most)),
            Err(error) => warn!(
                host,
                %error,
                "a connection_creation_rate is not applied, because its host name is not resolved"
            ),
        }
    }
    lowest_limits(limits)
}

/// Keeps the lowest limit of each address, since several names may resolve to the same one.
fn lowest_limits(limits: Vec<(IpAddr, f64)>) -> LimitsByAddress {
    let mut lowest = LimitsByAddress::new();
    for (address, most) in limits {
        let entry = lowest.entry(address).or_insert(most);
        *entry = entry.min(most);
    }
    lowest
}
