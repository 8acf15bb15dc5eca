//! One fault of a link or a process at a time. Only a broker that is silent for a session timeout may be
//! fenced, and only a fault of the active controller may cause an election. A killed broker is fenced
//! early.

use std::net::SocketAddr;
use std::time::Duration;

use super::steps::{sleep_ms, stir_clients};
use crate::client::Client;
use crate::faults::divert;
use crate::node::{BROKER_PORT, CONTROLLER_PORT, SimNode};
use crate::world::World;
use barnabas_base::NodeId;
use barnabas_base::logging::info;
use barnabas_os::sim::net::{self, Detour, Link};
use barnabas_os::{clock, sim};

const LOGGER: &str = "barnabas::sim::themes::links";

/// With the heartbeat interval before it and the retries after it, a fault of this length stays below
/// the session timeout.
const SHORT_FAULT_MS_MAX: usize = 3500;
/// The time in which a killed broker is fenced. Apache Kafka needs the session timeout of 9 s.
const EARLY_FENCING_TIMEOUT: Duration = Duration::from_millis(2500);
/// One election replaces the controller; a second may follow from a split vote or from its return.
const ELECTIONS_PER_FAULT: usize = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    /// A firewall resets the connections of the node to the controllers and those to its own
    /// listeners, and refuses new ones.
    Refusal,
    /// A proxy in front of the listeners of one node or of all restarts.
    ProxyRestart,
    /// All connections of a distant node are reset once.
    Reset,
    /// What the node sends to the controller arrives after what it sends on later connections.
    Stall,
    /// Nobody can connect to the active controller, whose own connections work.
    ClosedPort,
    Cut,
    PacketLoss,
    Freeze,
    Kill,
}

pub(super) async fn run(client: Client) {
    use Fault::*;
    let world = &*client.world;
    for _ in 0..2 + sim::below(2) {
        let fault = sim::pick(&[
            Refusal,
            Refusal,
            ProxyRestart,
            Reset,
            Stall,
            Stall,
            ClosedPort,
            Cut,
            PacketLoss,
            Freeze,
            Freeze,
            Kill,
        ]);
        let controller = world.controller();
        let brokers = world.cluster.brokers();
        let victim = if fault == ClosedPort || (fault == Freeze && sim::one_in(2)) {
            controller
        } else {
            sim::pick(&brokers)
        };
        let is_long =
            fault == ClosedPort || (matches!(fault, Refusal | Cut | Freeze) && sim::one_in(3));
        let duration = if is_long {
            sim::millis(SHORT_FAULT_MS_MAX..=12_000)
        } else {
            sim::millis(100..=SHORT_FAULT_MS_MAX)
        };
        let hits_controller = fault == ProxyRestart || (victim == controller && fault != Stall);
        sleep_ms(0..=1000).await;
        stir_clients(world).await;
        info!(?fault, ?duration, controller, "node {victim} gets a fault");
        let elections = if hits_controller {
            ELECTIONS_PER_FAULT
        } else {
            0
        };
        world.tolerate(is_long.then_some(victim).as_slice(), elections);
        inject(world, fault, victim, duration).await;
        // All retransmissions and a heartbeat of each broker pass before the next fault.
        sleep_ms(3500..=4000).await;
        world.settle().await;
    }
}

async fn inject(world: &World, fault: Fault, victim: i32, duration: Duration) {
    let cluster = &world.cluster;
    let node = cluster.node(victim);
    let all = cluster.ids();
    let hosts: Vec<_> = cluster.nodes.iter().map(|node| node.host.ip()).collect();
    let controllers = cluster.nodes.iter().map(|it| it.address(CONTROLLER_PORT));
    let controllers: Vec<_> = controllers.collect();
    match fault {
        Fault::Refusal => {
            let host = [node.host.ip()];
            let listeners = listeners(node);
            tokio::join!(
                divert(&host, &controllers, Detour::Refused, duration),
                divert(&hosts, &listeners, Detour::Refused, duration),
            );
        }
        Fault::ProxyRestart => {
            let is_shared = sim::one_in(2);
            let behind = cluster
                .nodes
                .iter()
                .filter(|it| is_shared || it.id() == victim);
            let behind: Vec<_> = behind.flat_map(|it| listeners(it)).collect();
            divert(&hosts, &behind, Detour::Proxy, sim::millis(2500..=3000)).await;
            world.tolerate(&[], ELECTIONS_PER_FAULT);
            divert(&hosts, &behind, Detour::Refused, duration).await;
        }
        Fault::ClosedPort => {
            divert(
                &hosts,
                &[node.address(CONTROLLER_PORT)],
                Detour::Refused,
                duration,
            )
            .await;
        }
        Fault::Reset => {
            let distant = Link {
                delay_ms_max: 80,
                ..Link::HEALTHY
            };
            cluster.set_links(&[victim], &all, distant);
            net::reset_connections(node.host.ip());
            clock::sleep(duration).await;
        }
        Fault::Stall => {
            let controller = cluster.node(world.controller()).address(CONTROLLER_PORT);
            // A heartbeat is sent within 2 s, and repeated on a new connection 2 s later.
            let duration = duration + Duration::from_secs(2);
            net::stall_connections(node.host.ip(), controller, duration);
            // A broker whose heartbeats arrive is alive, whatever happens to its listener.
            let listener = [node.address(BROKER_PORT)];
            let refused = if sim::one_in(2) { &listener[..] } else { &[] };
            divert(
                &hosts,
                refused,
                Detour::Refused,
                duration + Duration::from_secs(1),
            )
            .await;
        }
        Fault::Cut | Fault::PacketLoss => {
            let lossy = Link {
                loss_percent: 30,
                ..Link::HEALTHY
            };
            cluster.set_links(
                &[victim],
                &all,
                if fault == Fault::Cut {
                    Link::CUT
                } else {
                    lossy
                },
            );
            clock::sleep(duration).await;
        }
        Fault::Freeze => {
            node.process().freeze();
            clock::sleep(duration).await;
            node.process().resume();
        }
        Fault::Kill => {
            node.kill();
            if !sim::one_in(3) {
                let is_fenced = || !world.image().brokers.is_active(NodeId(victim));
                world
                    .within(
                        EARLY_FENCING_TIMEOUT,
                        "the fencing of a killed broker",
                        is_fenced,
                    )
                    .await;
            }
            sleep_ms(0..=500).await;
            node.start();
        }
    }
    cluster.repair_links();
}

fn listeners(node: &SimNode) -> [SocketAddr; 2] {
    [BROKER_PORT, CONTROLLER_PORT].map(|port| node.address(port))
}
