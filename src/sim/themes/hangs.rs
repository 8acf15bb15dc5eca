//! Disks that pause or hang. A pause moves no partition. After a hang, the others take writes again
//! within the lag limit and a session, and everything returns with the disks.

use std::rc::Rc;
use std::time::Duration;

use futures_util::future::join;

use super::steps::{sleep_ms, stir_clients};
use crate::client::Client;
use crate::world::World;
use crate::write_history::PARTITIONS;
use crate::{admin, writer};
use barnabas_base::NodeId;
use barnabas_base::logging::info;
use barnabas_os::sim;

const LOGGER: &str = "barnabas::sim::themes::hangs";

/// `replica.lag.time.max.ms` and `broker.session.timeout.ms`.
const TAKEOVER_MAX: Duration = Duration::from_secs(30 + 9);
/// One election replaces the controller; a second may follow from a split vote or from its return.
const ELECTIONS_MAX: usize = 2;

#[derive(Clone, Copy, Debug)]
enum Fault {
    Pause,
    LogsOfOne,
    /// Storage that all brokers share.
    LogsOfAll,
    MetadataOfController,
}

pub(super) async fn run(client: Client) {
    use Fault::*;
    let world = &client.world;
    let fault = sim::pick(&[Pause, LogsOfOne, LogsOfOne, LogsOfAll, MetadataOfController]);
    let victim = sim::pick(&world.partition(0).replicas).0;
    info!(?fault, victim, "disks hang");
    let hang = |id| world.cluster.node(id).host.do_logs_hang.set(true);
    match fault {
        Pause => {
            // The first report of a replica's directory also raises the partition epoch.
            let roles = || {
                let all = (0..PARTITIONS).map(|it| world.partition(it));
                Vec::from_iter(all.map(|it| (it.leader_epoch, it.isr.len())))
            };
            let before = roles();
            hang(victim);
            sleep_ms(1000..=15_000).await;
            assert_eq!(roles(), before, "needless failover: a disk has only paused");
        }
        LogsOfOne => {
            hang(victim);
            join(expect_takeover(world, victim), create_topic(world)).await;
        }
        LogsOfAll => {
            world.cluster.brokers().into_iter().for_each(hang);
            create_topic(world).await;
            sleep_ms(30_000..=36_000).await;
        }
        MetadataOfController => {
            let controller = world.controller();
            world.tolerate(&[controller], ELECTIONS_MAX);
            world
                .cluster
                .node(controller)
                .host
                .does_metadata_hang
                .set(true);
            join(expect_takeover(world, controller), create_topic(world)).await;
        }
    }
    for node in sim::shuffled(&world.cluster.nodes) {
        node.host.do_logs_hang.set(false);
        node.host.does_metadata_hang.set(false);
        sleep_ms(0..=500).await;
    }
    world.settle().await;
    writer::write_some(world).await;
}

/// Gives the controllers and some brokers a write.
async fn create_topic(world: &Rc<World>) {
    admin::ensure_topic(world, "during-the-hang", 2).await;
}

async fn expect_takeover(world: &Rc<World>, victim: i32) {
    stir_clients(world).await;
    let has_left = || (0..PARTITIONS).all(|it| !world.partition(it).isr.contains(&NodeId(victim)));
    world
        .within(TAKEOVER_MAX, "the takeover from a hanging disk", has_left)
        .await;
    writer::write_some(world).await;
}
