//! Unclean elections. They may lose only the records that the new leader never had, and afterwards all
//! replicas agree again.

use super::steps::{sleep_ms, start_all, stir_clients};
use crate::admin::{self, NEW_TOPIC_PREFIX};
use crate::client::Client;
use crate::write_history::{InherentLoss, PARTITIONS, TOPIC};
use crate::writer;
use barnabas_metadata::image::configs::Resource;
use barnabas_os::sim;

pub(super) async fn run(mut client: Client) {
    writer::write_some(&client.world).await;
    if sim::one_in(4) {
        lose_only_replica(&mut client).await
    } else {
        elect_stale_replica(&mut client).await
    }
}

async fn elect_stale_replica(client: &mut Client) {
    let world = client.world.clone();
    let mut others = sim::shuffled(world.cluster.brokers());
    let stale = world.cluster.node(others.pop().unwrap());
    let is_automatic = sim::one_in(2);
    if is_automatic {
        let topic = Resource::topic(TOPIC);
        let option = ("unclean.leader.election.enable", "true");
        let enable = async |client: &mut Client| {
            admin::set_option(client, world.controller(), &topic, option).await
        };
        client.retry(enable).await;
    }
    stir_clients(&world).await;
    let in_sync_until = sim::elapsed();
    stale.kill_or_stop().await;
    writer::write_some(&world).await;
    for id in others {
        stir_clients(&world).await;
        world.cluster.node(id).kill_or_stop().await;
        sleep_ms(0..=1000).await;
    }

    stale.start();
    for index in 0..PARTITIONS {
        let has_elected = || world.partition(index).leader.0 == stale.id();
        if is_automatic {
            world.until("an unclean election", has_elected).await;
        } else {
            let elect = async |client: &mut Client| {
                admin::elect_uncleanly(client, TOPIC, index).await;
                has_elected().then_some(())
            };
            client.retry(elect).await;
        }
        let mut writes = world.writes.borrow_mut();
        writes.excuse(InherentLoss::UncleanElection, index, in_sync_until);
    }
    sleep_ms(0..=1000).await;
    start_all(&world).await;
}

/// The final checks ask for the unclean election that brings the partition back.
async fn lose_only_replica(client: &mut Client) {
    let world = client.world.clone();
    let name = format!("{NEW_TOPIC_PREFIX}single");
    let create = async |client: &mut Client| {
        admin::create_topic(client, &name, 1, 1).await;
        Some(
            world.image().topics.topic_by_name(&name)?.partitions[&0]
                .leader
                .0,
        )
    };
    let id = client.retry(create).await;
    sleep_ms(0..=2000).await;
    world.cluster.node(id).kill_or_stop().await;
    world.erase_disk(id);
    sleep_ms(0..=2000).await;
    start_all(&world).await;
}
