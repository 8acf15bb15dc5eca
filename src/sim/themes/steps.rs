//! Steps that several themes take.

use std::ops::RangeInclusive;
use std::time::Duration;

use crate::world::World;
use barnabas_base::logging::info;
use barnabas_os::sim::host::Crash;
use barnabas_os::{clock, sim};

const LOGGER: &str = "barnabas::sim::themes::steps";

/// The time in which two nodes with synced logs must serve again.
const RETURN_TIME: Duration = Duration::from_secs(15);

pub(super) async fn sleep_ms(range: RangeInclusive<usize>) {
    clock::sleep(sim::millis(range)).await;
}

/// Wakes the clients, and waits until some of their requests are under way.
pub(super) async fn stir_clients(world: &World) {
    world.fault_is_near.notify_waiters();
    sleep_ms(0..=12).await;
}

/// Starts the nodes that do not run, in a random order and with random pauses.
pub(super) async fn start_all(world: &World) {
    for node in sim::shuffled(&world.cluster.nodes) {
        if !node.process().is_alive() {
            node.start();
            sleep_ms(sim::pick(&[0..=20, 0..=3000])).await;
        }
    }
}

/// Takes the power from those of these nodes that run.
pub(super) fn cut_power(world: &World, ids: &[i32]) {
    for id in ids {
        let process = world.cluster.node(*id).process();
        if process.is_alive() {
            info!("node {id} loses power");
            process.crash(Crash::PowerLoss);
        }
    }
}

/// Starts those of these nodes that do not run.
pub(super) fn start_together(world: &World, ids: &[i32]) {
    let nodes = ids.iter().map(|id| world.cluster.node(*id));
    nodes
        .filter(|it| !it.process().is_alive())
        .for_each(|it| it.start());
}

/// Waits until the present processes of two brokers alone have these partitions in sync.
pub(super) async fn expect_service(world: &World, brokers: &[i32], partitions: &[(&str, i32)]) {
    let is_served = || are_served(world, brokers, partitions);
    world
        .within(RETURN_TIME, "the service of two nodes", is_served)
        .await;
}

fn are_served(world: &World, brokers: &[i32], partitions: &[(&str, i32)]) -> bool {
    let image = world.image();
    let mut found = partitions
        .iter()
        .filter_map(|(topic, index)| image.partition(topic, *index));
    brokers.iter().all(|id| world.is_active(*id))
        && found.all(|it| {
            it.has_leader() && it.isr.len() >= 2 && it.isr.iter().all(|id| brokers.contains(&id.0))
        })
}
