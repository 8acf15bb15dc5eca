//! Connections between brokers fail in one direction, while all heartbeats arrive. A broker gives up
//! its partitions only if no other can connect to it, and none is ever fenced.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use super::steps::{sleep_ms, stir_clients};
use crate::client::Client;
use crate::faults::divert;
use crate::node::BROKER_PORT;
use crate::world::World;
use crate::write_history::PARTITIONS;
use barnabas_base::logging::info;
use barnabas_os::sim::net::{self, Detour, Link};
use barnabas_os::{clock, sim};

const LOGGER: &str = "barnabas::sim::themes::one_way";

/// Only the faults may move a leader.
pub(super) const OPTIONS: &str = "auto.leader.rebalance.enable=false";

/// Longer than the time in which partitions must move, and than that in which an ISR shrinks.
const FAULT_TIME: Duration = Duration::from_secs(50);
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(25);

#[derive(Clone, Copy, Debug)]
enum Fault {
    /// No other broker can connect to the victim.
    ToVictim,
    /// One other broker cannot connect to it.
    FromOne,
    /// The victim can connect to no other broker.
    FromVictim,
    /// The packets of another broker to it are lost.
    LostPackets,
    /// No broker can connect to any other.
    BetweenAll,
}

pub(super) async fn run(client: Client) {
    use Fault::*;
    let world = &*client.world;
    // The first fault finds the leaders spread over the brokers.
    let first = sim::pick(&[ToVictim, FromOne, FromVictim, LostPackets, BetweenAll]);
    let second = sim::pick(&[ToVictim, FromOne, FromVictim, LostPackets]);
    for fault in [first, second] {
        sleep_ms(0..=2000).await;
        stir_clients(world).await;
        inject(world, fault).await;
        world.settle().await;
        // The reports of the brokers end.
        sleep_ms(8000..=9000).await;
    }
}

async fn inject(world: &World, fault: Fault) {
    let before = leaders(world);
    let victim = sim::pick(&before);
    let all = world.cluster.brokers();
    let others = sim::shuffled(all.iter().copied().filter(|it| *it != victim));
    info!(?fault, ?before, "node {victim} gets a fault");
    match fault {
        Fault::ToVictim => {
            let has_moved = || !leaders(world).contains(&victim);
            let handover = world.within(HANDOVER_TIMEOUT, "another leader", has_moved);
            let victims = [victim];
            tokio::join!(refuse(world, &others, &victims), handover);
        }
        Fault::FromOne => refuse(world, &others[..1], &[victim]).await,
        Fault::FromVictim => refuse(world, &[victim], &others).await,
        Fault::LostPackets => lose_packets(world, others[0], victim).await,
        Fault::BetweenAll => refuse(world, &all, &all).await,
    }
    let after = leaders(world);
    assert!(
        !after.contains(&-1),
        "partition without a leader: {after:?}"
    );
    let may_move = |leader: &i32| match fault {
        Fault::ToVictim => *leader == victim,
        // No follower checks a broker that leads nothing, so it seems sound until it takes over.
        Fault::BetweenAll => all.iter().any(|it| !before.contains(it)),
        Fault::FromOne | Fault::FromVictim | Fault::LostPackets => false,
    };
    for (old, new) in before.iter().zip(&after) {
        assert!(
            old == new || may_move(old),
            "healthy broker gave up a partition: the leaders {before:?} have become {after:?}"
        );
    }
}

fn leaders(world: &World) -> Vec<i32> {
    let partitions = (0..PARTITIONS).map(|index| world.partition(index));
    partitions.map(|it| it.leader.0).collect()
}

async fn refuse(world: &World, from: &[i32], to: &[i32]) {
    let node = |id: &i32| world.cluster.node(*id);
    let hosts: Vec<IpAddr> = from.iter().map(|it| node(it).host.ip()).collect();
    let ports: Vec<SocketAddr> = to.iter().map(|it| node(it).address(BROKER_PORT)).collect();
    divert(&hosts, &ports, Detour::Refused, FAULT_TIME).await;
}

/// This also breaks the connections in the other direction, whose acknowledgements are lost. So it
/// spares the active controller, which would fence the other broker.
async fn lose_packets(world: &World, from: i32, to: i32) {
    if [from, to].contains(&world.controller()) {
        return;
    }
    let host = |id| world.cluster.node(id).host.ip();
    net::set_link(host(from), host(to), Link::CUT);
    clock::sleep(FAULT_TIME).await;
    world.cluster.repair_links();
}
