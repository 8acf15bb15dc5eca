//! An old copy of a node's disk: a second process starts from it, or the node is restored from it.

use std::path::Path;
use std::rc::Rc;

use super::steps::{sleep_ms, stir_clients};
use crate::client::Client;
use crate::node::SimNode;
use crate::world::World;
use crate::{admin, writer};
use barnabas_os::sim::{self, host::Host};

/// The host of the second process.
const SPARE_HOST: u8 = 7;

pub(super) async fn run(mut client: Client) {
    let world = client.world.clone();
    let starts_twice = !sim::one_in(3);
    // The copy of a voter gets no metadata, so only other brokers come as far as registering.
    let mut candidates = sim::shuffled(world.cluster.brokers());
    if starts_twice {
        candidates.sort_by_key(|id| world.cluster.node(*id).config.roles.controller);
    }
    let node = world.cluster.node(candidates[0]);

    writer::write_some(&world).await;
    let copy = if sim::one_in(3) {
        world.tolerate(&[], usize::MAX);
        node.stop().await;
        let copy = node.host.copy_disk();
        node.start();
        copy
    } else {
        node.host.copy_disk()
    };
    admin::change_metadata(&mut client).await;
    world.settle().await;
    writer::write_some(&world).await;
    sleep_ms(0..=2000).await;
    stir_clients(&world).await;
    if starts_twice {
        start_second_process(&world, node, &copy).await
    } else {
        restore(&world, node, &copy).await
    }
}

/// The running node must not notice the copy, which has its id, directories and advertised address.
async fn start_second_process(world: &World, node: &SimNode, copy: &Path) {
    world.tolerate(&[], 0);
    let host = Host::new(SPARE_HOST, node.host.dir().parent().unwrap());
    let second = Rc::new(node.copy_to(host, copy));
    second.start_with_mistake(&second.properties);
    sleep_ms(200..=6000).await;
    second.kill();
    // The connections of the copy have closed, which says nothing about the original.
    sleep_ms(2000..=2500).await;
}

/// A restored voter cannot know what it has acknowledged since the copy. That loses nothing as long as
/// the other voters are up to date; `voter_disks::lose_majority` has the case in which they are not.
async fn restore(world: &World, node: &Rc<SimNode>, copy: &Path) {
    world.tolerate(&[], usize::MAX);
    node.kill_or_stop().await;
    world.loses_records(node.id());
    node.replace_disk(Some(copy));
    sleep_ms(sim::pick(&[0..=20, 0..=3000])).await;
    node.start();
}
