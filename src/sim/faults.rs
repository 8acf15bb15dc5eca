//! Random faults of all kinds. Each is a task that breaks something, waits, and repairs it; they overlap.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::time::Duration;

use futures_util::future::try_join_all;
use tokio::task::{JoinHandle, spawn_local};

use super::client::Client;
use super::cluster::{AllowedCrashes, Cluster};
use super::node::{BROKER_PORT, CONTROLLER_PORT, SimNode};
use super::topics::METADATA_TOPIC;
use super::world::World;
use barnabas_base::logging::info;
use barnabas_os::sim::host::Crash;
use barnabas_os::sim::net::{self, Detour, Link};
use barnabas_os::sim_disk::Failure;
use barnabas_os::{clock, sim};

const LOGGER: &str = "barnabas::sim::faults";

/// The time during which new faults begin.
const FAULTY_TIME: Duration = Duration::from_secs(10);

/// Clocks differ by less than the hour of `message.timestamp.after.max.ms`.
const CLOCK_OFFSETS_MS: &[i64] = &[-1_200_000, -10_000, 0, 10_000, 1_200_000];

/// A fault of one node, which has at most one of them at a time.
#[derive(Clone, Copy, Debug)]
enum NodeFault {
    Freeze,
    Stop,
    SlowDisk,
    HangingLogs,
    Crash(Crash),
    /// A crash between two disk operations, often followed by another during the start.
    CrashInDiskWork(Crash),
    /// One write or sync fails.
    DiskError(Failure),
    /// The disk fails until the node is restarted.
    DiskFailure(Failure),
    /// The node crashes and returns with an empty disk.
    DiskLoss(Crash),
}

/// Injects faults and returns once all are repaired.
pub(super) async fn run(client: Client) {
    run_for(&client.world, FAULTY_TIME, CLOCK_OFFSETS_MS).await;
}

/// Like [`run`], with another duration and other jumps of the clocks.
pub(super) async fn run_for(world: &World, faulty_time: Duration, clock_offsets_ms: &[i64]) {
    let cluster = &world.cluster;
    world.tolerate_everything();
    let mut node_faults: BTreeMap<i32, JoinHandle<()>> = BTreeMap::new();
    let mut link_faults = Vec::new();
    let pause_ms_max = sim::pick(&[700, 1500, 3000]);
    let end = clock::now() + faulty_time;
    while clock::now() < end {
        clock::sleep(sim::millis(0..=pause_ms_max)).await;
        world.fault_is_near.notify_waiters();
        clock::sleep(sim::millis(0..=12)).await;
        node_faults.retain(|_, fault| !fault.is_finished());
        let node = random_victim(world);
        let mut break_if_intact = |node: &Rc<SimNode>, fault| {
            let start = || spawn_local(break_node(node.clone(), fault));
            node_faults.entry(node.id()).or_insert_with(start);
        };
        match sim::below(18) {
            0 => {
                let offset_ms = sim::pick(clock_offsets_ms);
                info!(offset_ms, "the clock of node {} jumps", node.id());
                node.host.clock_offset_ms.set(offset_ms);
            }
            1 => {
                info!("the connections of node {} are reset", node.id());
                net::reset_connections(node.host.ip());
            }
            2..=6 => link_faults.push(spawn_local(break_links(random_links(cluster, &node)))),
            7 => {
                // The same fault hits all nodes for which it is allowed.
                let fault = random_fault(cluster, &node);
                for node in cluster
                    .nodes
                    .iter()
                    .filter(|node| is_allowed(fault, cluster, node))
                {
                    break_if_intact(node, fault);
                }
            }
            8 | 9 => link_faults.push(break_connections_to(cluster, &node)),
            _ => break_if_intact(&node, random_fault(cluster, &node)),
        }
    }
    try_join_all(node_faults.into_values().chain(link_faults))
        .await
        .unwrap();
}

/// Prefers leaders, whose faults have the most consequences.
fn random_victim(world: &World) -> Rc<SimNode> {
    let partition = if sim::one_in(3) {
        (METADATA_TOPIC, 0)
    } else {
        sim::pick(world.busy_partitions)
    };
    match world.history.borrow().last_leader(partition) {
        Some(leader) if sim::one_in(2) => world.cluster.node(leader).clone(),
        _ => sim::pick(&world.cluster.nodes),
    }
}

/// Faults end at once, before the timeouts of the cluster, or after them.
fn random_duration() -> Duration {
    sim::millis(sim::pick(&[1..=30, 30..=1500, 1500..=5000]))
}

fn random_fault(cluster: &Cluster, node: &SimNode) -> NodeFault {
    let crash = sim::pick(&[Crash::Kill, Crash::PowerLoss]);
    let failure = sim::pick(&[Failure::Full, Failure::Broken]);
    let mut faults = vec![
        NodeFault::Freeze,
        NodeFault::Stop,
        NodeFault::SlowDisk,
        NodeFault::HangingLogs,
        NodeFault::Crash(Crash::Kill),
        NodeFault::Crash(Crash::PowerLoss),
        NodeFault::Crash(crash),
        NodeFault::CrashInDiskWork(crash),
        NodeFault::DiskError(failure),
        NodeFault::DiskFailure(failure),
        NodeFault::DiskLoss(crash),
    ];
    faults.retain(|fault| is_allowed(*fault, cluster, node));
    sim::pick(&faults)
}

fn is_allowed(fault: NodeFault, cluster: &Cluster, node: &SimNode) -> bool {
    let is_chosen = cluster.crashes == AllowedCrashes::OfOneNode(node.id());
    // Controllers sync everything that they acknowledge.
    let may_lose_power =
        is_chosen || cluster.crashes == AllowedCrashes::All || !node.config.roles.broker;
    let may_crash = may_lose_power || cluster.crashes == AllowedCrashes::WithoutDataLoss;
    match fault {
        NodeFault::Freeze | NodeFault::Stop | NodeFault::SlowDisk | NodeFault::HangingLogs => true,
        NodeFault::Crash(crash) | NodeFault::CrashInDiskWork(crash) => match crash {
            Crash::Kill => may_crash,
            Crash::PowerLoss => may_lose_power,
        },
        NodeFault::DiskError(_) | NodeFault::DiskFailure(_) => may_crash,
        NodeFault::DiskLoss(_) => is_chosen && cluster.voters() != [node.id()],
    }
}

async fn break_node(node: Rc<SimNode>, fault: NodeFault) {
    let host = &node.host;
    let duration = random_duration();
    info!(?fault, ?duration, "node {} gets a fault", node.id());
    match fault {
        NodeFault::Freeze => node.process().freeze(),
        NodeFault::Stop => node.stop().await,
        NodeFault::HangingLogs => host.do_logs_hang.set(true),
        NodeFault::SlowDisk => host.disk_delay_ms.set(sim::pick(&[20, 200, 1000])),
        NodeFault::Crash(crash) => node.process().crash(crash),
        NodeFault::CrashInDiskWork(crash) => {
            crash_in_disk_work(&node, crash).await;
            if sim::one_in(2) {
                node.start();
                crash_in_disk_work(&node, crash).await;
            }
        }
        NodeFault::DiskLoss(crash) => {
            node.process().crash(crash);
            node.replace_disk(None);
        }
        NodeFault::DiskError(failure) => {
            node.may_fail.set(true);
            host.plan_disk_error(sim::below(20), failure);
        }
        NodeFault::DiskFailure(failure) => {
            node.may_fail.set(true);
            host.disk_failure.set(Some(failure));
        }
    }
    clock::sleep(duration).await;

    node.process().resume();
    host.disk_delay_ms.set(sim::pick(&[0, 3]));
    host.repair_disk();
    if node.may_fail.get() {
        // A failed log directory stays offline until a restart.
        node.stop().await;
    }
    if !node.process().is_alive() {
        node.start();
    }
}

async fn crash_in_disk_work(node: &SimNode, crash: Crash) {
    node.host.planned_crash.set(Some((sim::below(40), crash)));
    let _ = clock::timeout(Duration::from_secs(1), node.ended()).await;
    node.process().crash(crash);
    info!("node {} has crashed", node.id());
}

/// Stalls, refuses or misdirects the connections of random nodes to one listener of `node`.
fn break_connections_to(cluster: &Cluster, node: &SimNode) -> JoinHandle<()> {
    let to = SocketAddr::new(node.host.ip(), sim::pick(&[BROKER_PORT, CONTROLLER_PORT]));
    let hosts = cluster.nodes.iter().map(|node| node.host.ip());
    let hosts: Vec<_> = hosts.filter(|_| !sim::one_in(3)).collect();
    let other = Detour::To(sim::pick(&cluster.nodes).host.ip());
    let detour = sim::pick(&[
        None,
        Some(Detour::Refused),
        Some(Detour::Proxy),
        Some(other),
    ]);
    let duration = random_duration();
    info!(
        ?detour,
        ?duration,
        ?hosts,
        "the connections to {to} get a fault"
    );
    spawn_local(async move {
        match detour {
            Some(detour) => divert(&hosts, &[to], detour, duration).await,
            None => {
                for from in hosts {
                    net::stall_connections(from, to, duration);
                }
                clock::sleep(duration).await;
            }
        }
    })
}

/// Ends the connections of hosts to addresses, and diverts new ones for some time. Connections
/// that have reached another host stay open afterwards.
pub(super) async fn divert(
    hosts: &[IpAddr],
    to: &[SocketAddr],
    detour: Detour,
    duration: Duration,
) {
    let paths = || {
        hosts
            .iter()
            .flat_map(|from| to.iter().map(|to| (*from, *to)))
    };
    for (from, to) in paths() {
        net::set_detour(from, to, Some(detour));
        net::end_connections_to(from, to);
    }
    clock::sleep(duration).await;
    paths().for_each(|(from, to)| net::set_detour(from, to, None));
}

/// The links between a side with `node` and other hosts, in one direction or in both.
fn random_links(cluster: &Cluster, node: &SimNode) -> Vec<(IpAddr, IpAddr)> {
    let nodes = cluster.nodes.iter().map(|node| &node.host);
    let hosts = nodes.chain(&cluster.client_hosts).map(|host| host.ip());
    let mut near = vec![node.host.ip()];
    let mut far = Vec::new();
    for host in hosts.filter(|host| *host != node.host.ip()) {
        match sim::below(5) {
            0 => near.push(host),
            // This host reaches both sides.
            1 => {}
            _ => far.push(host),
        }
    }
    let outgoing = near
        .iter()
        .flat_map(|from| far.iter().map(|to| (*from, *to)));
    let incoming = outgoing.clone().map(|(from, to)| (to, from));
    match sim::below(4) {
        0 => outgoing.collect(),
        1 => incoming.collect(),
        _ => outgoing.chain(incoming).collect(),
    }
}

async fn break_links(links: Vec<(IpAddr, IpAddr)>) {
    let poor = Link {
        delay_ms_max: sim::pick(&[30, 500]),
        loss_percent: sim::pick(&[0, 30]),
        bytes_per_second: sim::pick(&[None, Some(5_000)]),
    };
    let link = sim::pick(&[Link::CUT, Link::CUT, poor]);
    let duration = random_duration();
    info!(?link, ?duration, ?links, "links get a fault");
    let set_all = |link| {
        links
            .iter()
            .for_each(|(from, to)| net::set_link(*from, *to, link))
    };
    set_all(link);
    clock::sleep(duration).await;
    set_all(Link::HEALTHY);
}
