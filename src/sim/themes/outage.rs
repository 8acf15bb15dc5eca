//! All brokers go down together, some lose records, and they return in any order. A partition loses
//! records only if its last leader has lost them.

use futures_util::future::join_all;

use super::steps::{sleep_ms, start_all, stir_clients};
use crate::client::Client;
use crate::stored::replica_dir;
use crate::world::World;
use crate::{write_history, writer};
use barnabas_base::logging::info;
use barnabas_os::sim;
use barnabas_os::sim::host::Crash;

const LOGGER: &str = "barnabas::sim::themes::outage";

pub(super) async fn run(client: Client) {
    let world = &client.world;
    sleep_ms(0..=2000).await;
    writer::write_some(world).await;
    stir_clients(world).await;
    world.tolerate_everything();
    if sim::one_in(5) {
        remove_replica_of_stopped_cluster(world).await
    } else {
        crash(world).await
    }
    start_all(world).await;
}

async fn crash(world: &World) {
    let cluster = &world.cluster;
    let mut intact = sim::shuffled(cluster.brokers());
    let damaged = intact.split_off(intact.len() - sim::pick(&[1, 1, 1, 2]));
    let dedicated = cluster
        .nodes
        .iter()
        .filter(|node| !node.config.roles.broker);
    intact.extend(dedicated.filter(|_| sim::one_in(2)).map(|node| node.id()));
    intact.iter().for_each(|id| cluster.node(*id).kill());
    for id in &damaged {
        info!("node {id} loses power");
        cluster.node(*id).process().crash(Crash::PowerLoss);
        world.loses_records(*id);
    }
    if sim::one_in(4) {
        world.erase_disk(damaged[0]);
    }
    sleep_ms(sim::pick(&[0..=100, 0..=3000, 9000..=12_000])).await;
    // A machine that has failed is usually the slowest to return.
    if !sim::one_in(3) {
        for id in sim::shuffled(intact) {
            cluster.node(id).start();
            sleep_ms(0..=1000).await;
        }
        sleep_ms(sim::pick(&[0..=3000, 0..=12_000])).await;
    }
}

/// An operator removes the directory of a replica, and starts that node first.
async fn remove_replica_of_stopped_cluster(world: &World) {
    let cluster = &world.cluster;
    let index = sim::pick(&[0, 1, 2]);
    let stop = async |id| {
        sleep_ms(0..=200).await;
        cluster.node(id).stop().await;
    };
    join_all(cluster.brokers().into_iter().map(stop)).await;
    let node = cluster.node(sim::pick(&world.partition(index).replicas).0);
    let dir = replica_dir(node, &format!("{}-{index}", write_history::TOPIC));
    info!("{} is removed", dir.display());
    world.loses_records(node.id());
    node.host.remove_dir(&dir);
    node.start();
    sleep_ms(0..=1000).await;
}
