//! A voter needs a large snapshot. While it is down, that costs the leader nothing. When it returns over
//! a slow link and the majority depends on it, the quorum recovers.

use std::time::Duration;

use super::steps::{sleep_ms, start_all};
use crate::admin;
use crate::client::Client;
use crate::world::complete_within;
use barnabas_os::sim::net::Link;
use barnabas_os::{clock, sim};

/// The size of one change, near the limit for the value of an option.
const CHANGE_BYTES: usize = 32_000;
const CHANGES: usize = 8;
const SNAPSHOT_BYTES: usize = CHANGES * CHANGE_BYTES;
/// A change of this size is followed by a snapshot.
const BYTES_BETWEEN_SNAPSHOTS: usize = 2000;

const IDLE_TIME: Duration = Duration::from_secs(3);
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) async fn run(mut client: Client) {
    let world = client.world.clone();
    let cluster = &world.cluster;
    let standbys = world.standby_controllers();
    let leader = cluster.node(world.controller());
    let lagging = cluster.node(standbys[0]);
    lagging.kill_or_stop().await;
    for _ in 0..CHANGES {
        admin::grow_metadata(&mut client, CHANGE_BYTES).await;
    }
    // The log begins at the snapshot before the newest.
    for _ in 0..2 {
        sleep_ms(20..=100).await;
        admin::grow_metadata(&mut client, BYTES_BETWEEN_SNAPSHOTS).await;
    }

    sleep_ms(2500..=3000).await;
    let before = leader.host.bytes_read.get();
    clock::sleep(IDLE_TIME).await;
    let read = leader.host.bytes_read.get() - before;
    assert!(
        read < SNAPSHOT_BYTES as u64,
        "busy while idle: the leader has read {read} bytes in {IDLE_TIME:?} while a voter is down"
    );

    world.tolerate_everything();
    let transfer_secs = sim::pick(&[1, 4, 5, 6]);
    let slow = Link {
        bytes_per_second: Some(SNAPSHOT_BYTES / transfer_secs),
        ..Link::HEALTHY
    };
    cluster.set_links(&[lagging.id()], &cluster.ids(), slow);
    let failing = &standbys[standbys.len() / 2..];
    let fail = async {
        sleep_ms(0..=500).await;
        failing.iter().for_each(|id| cluster.node(*id).kill());
    };
    let restart = async {
        sleep_ms(0..=1000).await;
        lagging.start();
    };
    tokio::join!(fail, restart);
    let change = admin::change_metadata(&mut client);
    complete_within(
        RECOVERY_TIMEOUT,
        "a quorum that needs a slow snapshot",
        change,
    )
    .await;
    cluster.repair_links();
    start_all(&world).await;
}
