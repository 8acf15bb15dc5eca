//! For a moment, the address of one node leads to another, as with a stale DNS entry and a reused
//! address. The connections of that moment stay open.

use std::net::IpAddr;

use super::steps::{sleep_ms, start_all, stir_clients};
use crate::admin;
use crate::client::Client;
use crate::faults::divert;
use crate::node::{BROKER_PORT, CONTROLLER_PORT};
use crate::world::World;
use barnabas_base::logging::info;
use barnabas_os::sim::{self, net::Detour};

const LOGGER: &str = "barnabas::sim::themes::addresses";

pub(super) async fn run(mut client: Client) {
    let world = client.world.clone();
    sleep_ms(0..=2000).await;
    stir_clients(&world).await;
    match sim::below(5) {
        0 | 1 => misdirect_voter(&mut client).await,
        2 | 3 => {
            // A controller that the others cannot reach for long resigns.
            world.tolerate(&[], 1);
            let other = world.standby_controllers()[0];
            misdirect(&world, (world.controller(), CONTROLLER_PORT), other).await;
            // A broker that keeps talking to the wrong controller loses its session.
            sleep_ms(9000..=9500).await;
        }
        _ => {
            let brokers = sim::shuffled(world.cluster.brokers());
            misdirect(&world, (brokers[0], BROKER_PORT), brokers[1]).await;
        }
    }
}

/// One voter gets the requests for two. It must not count twice, and the other must catch up.
async fn misdirect_voter(client: &mut Client) {
    let world = client.world.clone();
    let controller = world.controller();
    let standbys = world.standby_controllers();
    let absent = standbys[0];
    let other = standbys[1];
    if !sim::one_in(4) {
        world.cluster.node(absent).kill_or_stop().await;
    }
    let misdirected = misdirect(&world, (absent, CONTROLLER_PORT), other);
    tokio::join!(misdirected, admin::change_metadata(client));
    if standbys.len() > 2 {
        world.tolerate_everything();
        for id in &standbys[2..] {
            world.cluster.node(*id).kill();
        }
        sleep_ms(0..=1000).await;
        admin::try_change(client, controller, 1).await;
    }
    start_all(&world).await;
}

/// For most nodes, a listener of one node is that of `other` for a while.
async fn misdirect(world: &World, (node, port): (i32, u16), other: i32) {
    let cluster = &world.cluster;
    let hosts = cluster.nodes.iter().map(|node| node.host.ip());
    let hosts: Vec<IpAddr> = hosts.filter(|_| !sim::one_in(5)).collect();
    let address = cluster.node(node).address(port);
    let duration = sim::millis(100..=3000);
    info!(?hosts, ?duration, "{address} leads to node {other}");
    divert(
        &hosts,
        &[address],
        Detour::To(cluster.node(other).host.ip()),
        duration,
    )
    .await;
}
