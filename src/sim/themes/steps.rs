//! Steps that several themes take.

use std::ops::RangeInclusive;

use crate::world::World;
use barnabas_os::{clock, sim};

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
