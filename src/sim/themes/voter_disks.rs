//! Voters that lose their disks, and with them their votes and what they have acknowledged.

use std::time::Duration;

use super::steps::{sleep_ms, start_all};
use crate::admin;
use crate::client::Client;
use crate::node::SimNode;
use crate::stored::metadata_log_dir;
use crate::write_history::{self, InherentLoss};
use barnabas_os::sim::net::{self, Link};
use barnabas_os::{clock, sim};

/// A bare majority commits a change. One of them loses its disk, and the others vanish while it copies
/// the log. It must not help to elect a voter that lacks the change, not even after a restart.
pub(super) async fn interrupt_copy(mut client: Client) {
    let world = client.world.clone();
    world.tolerate_everything();
    let cluster = &world.cluster;
    let leader = world.controller();
    let mut stale = world.standby_controllers();
    let mut holders = stale.split_off(stale.len() / 2);
    let empty = cluster.node(holders.pop().unwrap());
    holders.push(leader);

    if sim::one_in(3) {
        stale.iter().for_each(|id| cluster.node(*id).kill());
    } else {
        cluster.set_links(&[leader], &stale, Link::CUT);
    }
    for _ in 0..=sim::below(3) {
        admin::grow_metadata(&mut client, sim::pick(&[1, 1500])).await;
    }
    empty.kill();
    world.erase_disk(empty.id());
    sleep_ms(0..=500).await;
    if !sim::one_in(4) {
        let slow = Link {
            bytes_per_second: Some(10_000),
            ..Link::HEALTHY
        };
        cluster.set_links(&[leader], &[empty.id()], slow);
    }
    empty.start();
    let copying = begun_copy(empty, cluster.node(leader));
    let _ = clock::timeout(Duration::from_secs(2), copying).await;

    cluster.set_links(&holders, &cluster.ids(), Link::CUT);
    if sim::one_in(2) {
        holders.iter().for_each(|id| cluster.node(*id).kill());
    }
    sleep_ms(0..=300).await;
    if !sim::one_in(4) {
        empty.kill();
        empty.start();
    }
    let stale = stale.iter().map(|id| cluster.node(*id));
    stale
        .filter(|it| !it.process().is_alive())
        .for_each(SimNode::start);
    sleep_ms(2000..=6000).await;
    cluster.repair_links();
    start_all(&world).await;
}

/// Waits until an empty voter has stored an epoch, or not, and has sent a few messages to the leader.
async fn begun_copy(voter: &SimNode, leader: &SimNode) {
    let message = || net::next_data(voter.host.ip(), leader.host.ip());
    let state = metadata_log_dir(&voter.metadata_dir()).join("quorum-state");
    let awaits_epoch = !sim::one_in(4);
    while awaits_epoch && !state.exists() {
        message().await;
    }
    for _ in 0..sim::pick(&[0, 0, 1, 2, 3, 5]) {
        message().await;
    }
}

/// The leader is cut off and replaced. Before it resigns, it reaches a voter that has lost its disk and
/// has forgotten the new epoch. The two must not commit anything.
pub(super) async fn meet_deposed_leader(mut client: Client) {
    let world = client.world.clone();
    world.tolerate_everything();
    let cluster = &world.cluster;
    let deposed = world.controller();
    let mut majority = world.standby_controllers();
    let mut minority = majority.split_off(majority.len() / 2 + 1);
    minority.push(deposed);
    let reset = || net::reset_connections(cluster.node(deposed).host.ip());

    sleep_ms(0..=500).await;
    cluster.set_links(&minority, &majority, Link::CUT);
    if !sim::one_in(3) {
        reset();
    }
    world
        .until("a new controller", || {
            majority.contains(&world.controller())
        })
        .await;
    admin::change_metadata(&mut client).await;

    let empty = majority.swap_remove(sim::below(majority.len()));
    cluster.node(empty).kill();
    world.erase_disk(empty);
    cluster.set_links(&[empty], &minority, Link::HEALTHY);
    if !sim::one_in(4) {
        cluster.set_links(&[empty], &majority, Link::CUT);
    }
    cluster.node(empty).start();
    // The deposed leader does not wait for its retransmissions.
    reset();
    for _ in 0..2 {
        sleep_ms(0..=300).await;
        admin::try_change(&mut client, deposed, 1).await;
    }
    sleep_ms(0..=2000).await;
    cluster.repair_links();
}

/// A majority of the voters returns with empty disks, or one of them with an old copy, and before the
/// others. They must not found a new cluster. Only what no remaining disk has may be lost.
pub(super) async fn lose_majority(mut client: Client) {
    let world = client.world.clone();
    world.tolerate_everything();
    let cluster = &world.cluster;
    let mut intact = sim::shuffled(cluster.voters());
    let lost = intact.split_off(intact.len() / 2);
    let copy = (lost.len() == 2 && sim::one_in(4)).then(|| cluster.node(lost[0]).host.copy_disk());
    let calm_until = sim::elapsed();

    admin::change_metadata(&mut client).await;
    if sim::one_in(3) {
        intact.iter().for_each(|id| cluster.node(*id).kill());
        admin::change_metadata(&mut client).await;
    }
    sleep_ms(0..=2000).await;
    lost.iter().for_each(|id| cluster.node(*id).kill());
    if copy.is_some() || sim::one_in(2) {
        intact.iter().for_each(|id| cluster.node(*id).kill())
    } else {
        cluster.set_links(&intact, &lost, Link::CUT)
    }
    for id in &lost {
        world.loses_records(*id);
        cluster
            .node(*id)
            .replace_disk(copy.as_deref().filter(|_| *id == lost[0]));
    }
    if world
        .metadata
        .borrow_mut()
        .forget_what_no_voter_has(cluster)
    {
        world.history.borrow_mut().forget_leaders();
        let mut writes = world.writes.borrow_mut();
        writes.losses.insert(InherentLoss::MetadataOnlyOnLostDisks);
        for partition in 0..write_history::PARTITIONS {
            writes.excuse(InherentLoss::MetadataOnlyOnLostDisks, partition, calm_until);
        }
        drop(writes);
        lost.iter().for_each(|id| world.loses_records(*id));
    }
    for id in &lost {
        cluster.node(*id).start();
        sleep_ms(0..=500).await;
    }
    sleep_ms(0..=5000).await;
    cluster.repair_links();
    start_all(&world).await;
}
