//! An upload needs records in the list of remote segments, also on a file system that is really full.

use protocol_tests::cluster::Cluster;
use protocol_tests::log_dirs::{SmallFileSystem, utf8};
use protocol_tests::topics::create_topic;
use protocol_tests::wait::wait_until;
use protocol_tests::wire::Connection;
use protocol_tests::{Broker, skip_unless_barnabas};

use crate::tiered::numbered::{
    LITTLE_LOCAL, SMALL_SEGMENTS, TIERED, assert_log, set_options, write,
};
use crate::tiered::reads::{EARLIEST_LOCAL, wait_for_offset};
use crate::tiered::store::{Store, first_local_segment};

/// Gives a stopped node a small disk for its records. Its metadata log is on another one.
fn mount(node: &mut Broker) -> Option<SmallFileSystem> {
    let metadata = node.directory().join("metadata");
    node.set_option("metadata.log.dir", utf8(&metadata));
    SmallFileSystem::mount(&node.log_dir(), "16m")
}

fn wait_for_reserve(node: &Broker) {
    let reserve = node.log_dir().join("remote-log-index-cache/reserve");
    wait_until("the reserve is whole", || {
        reserve.metadata().is_ok_and(|it| it.len() == 512 << 10)
    });
}

#[test]
fn a_topic_that_is_tiered_on_a_full_disk_leaves_it() {
    skip_unless_barnabas!();
    let store = Store::new();
    let mut node = Broker::prepare(&store.options(&[]));
    let Some(disk) = mount(&mut node) else {
        return;
    };
    node.restart();
    let mut client = Connection::open(&node);
    create_topic(&mut client, "t", &[SMALL_SEGMENTS]);
    write(&mut client, 0..40);
    wait_for_reserve(&node);
    disk.fill();
    set_options(&mut client, &[TIERED, LITTLE_LOCAL]);
    wait_for_offset(&mut client, EARLIEST_LOCAL, 39);
    disk.free();
    assert_log(&mut client, 0..40);
    wait_for_reserve(&node);
}

#[test]
fn disks_that_an_outage_of_the_store_has_filled_are_emptied_after_it() {
    skip_unless_barnabas!();
    let store = Store::new();
    let mut cluster = Cluster::prepare_three_brokers(&store.options(&[]));
    let disks = cluster.brokers().into_iter();
    let disks: Option<Vec<_>> = disks.map(|id| mount(cluster.node_mut(id))).collect();
    let Some(disks) = disks else {
        return;
    };
    cluster.start_all();
    cluster.create_topic_on("t", &[&[1, 2, 3]], &[SMALL_SEGMENTS, TIERED, LITTLE_LOCAL]);
    let mut client = cluster.connect(1);
    write(&mut client, 0..2);
    wait_for_offset(&mut client, EARLIEST_LOCAL, 1);
    store.take_away();
    write(&mut client, 2..40);
    for (id, disk) in (1..).zip(&disks) {
        wait_for_reserve(cluster.node(id));
        disk.fill();
    }
    store.bring_back();
    cluster.wait_until("all replicas have deleted the copied segments", || {
        (1..=3).all(|id| first_local_segment(&cluster.node(id).log_dir()) == Some(39))
    });
}
