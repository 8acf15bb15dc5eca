//! Nodes whose records and metadata log share one file system, as they do by default, and fill it.

use std::fs;

use protocol_tests::cluster::{Cluster, Roles};
use protocol_tests::log_dirs::{SmallFileSystem, paths_in, with_suffix};
use protocol_tests::topics::{create_topic, delete_topic, set_option};
use protocol_tests::wait::wait_until;
use protocol_tests::wire::Connection;
use protocol_tests::{Broker, BrokerKind, skip_unless_barnabas};

const KAFKA_STORAGE_ERROR: i16 = 56;
const METADATA: &str = "__cluster_metadata-0";
const LARGE: &[u8] = &[7; 400_000];
const OPTIONS: &[(&str, &str)] = &[
    ("log.retention.check.interval.ms", "100"),
    ("log.initial.task.delay.ms", "0"),
    ("log.segment.delete.delay.ms", "0"),
    ("metadata.log.max.record.bytes.between.snapshots", "20000"),
];

/// Writes records until not even a small one fits.
fn fill_with_records(client: &mut Connection, topic: &str) {
    for size in [LARGE.len(), 40_000, 2000] {
        while client.try_produce(topic, &LARGE[..size]) == 0 {}
    }
    assert_eq!(client.try_produce(topic, LARGE), KAFKA_STORAGE_ERROR);
}

/// Appends more than a block to the metadata log.
fn change_metadata(client: &mut Connection, round: usize) {
    let value = Vec::from_iter((1000..1700).map(|id| format!("{round}:{id}")));
    set_option(
        client,
        "t",
        "leader.replication.throttled.replicas",
        &value.join(","),
    );
}

#[test]
fn a_full_node_starts_and_frees_space_by_retention_and_by_deletion() {
    skip_unless_barnabas!();
    let remedies: [fn(&mut Connection); 2] = [
        |client| set_option(client, "large", "retention.ms", "1"),
        |client| delete_topic(client, "large"),
    ];
    for free_space in remedies {
        let mut broker = Broker::prepare(OPTIONS);
        let Some(_disk) = SmallFileSystem::mount(&broker.log_dir(), "16m") else {
            return;
        };
        broker.restart();
        let mut client = Connection::open(&broker);
        create_topic(&mut client, "t", &[]);
        create_topic(&mut client, "large", &[]);
        client.produce("t", -1, &[b"kept"]);
        for end in [Broker::kill, Broker::stop] {
            fill_with_records(&mut client, "large");
            end(&mut broker);
            broker.restart();
            client = Connection::open(&broker);
            assert_eq!(client.fetch("t", 0)[0].1, "kept");
        }
        fill_with_records(&mut client, "large");
        free_space(&mut client);
        wait_until("a record is stored", || client.try_produce("t", LARGE) == 0);
    }
}

#[test]
fn producers_do_not_get_the_reserve_and_it_returns_with_the_snapshots() {
    skip_unless_barnabas!();
    let mut broker = Broker::prepare(OPTIONS);
    let Some(_disk) = SmallFileSystem::mount(&broker.log_dir(), "16m") else {
        return;
    };
    broker.restart();
    let mut client = Connection::open(&broker);
    create_topic(&mut client, "t", &[]);
    create_topic(&mut client, "large", &[]);
    let dir = broker.log_dir().join(METADATA);
    let reserve = || fs::metadata(dir.join("quorum-reserve")).map_or(0, |it| it.len());
    let whole = reserve();
    let mut rounds = 0..;
    for round in rounds.by_ref().take(20) {
        fill_with_records(&mut client, "large");
        change_metadata(&mut client, round);
    }
    broker.wait_for_log("a metadata snapshot is postponed");
    assert!(reserve() < whole);
    let newest_snapshot = || with_suffix(paths_in(&dir), ".checkpoint").into_iter().max();
    let before = newest_snapshot();
    delete_topic(&mut client, "large");
    wait_until("a record is stored", || client.try_produce("t", LARGE) == 0);
    wait_until("the reserve is whole and a snapshot is written", || {
        change_metadata(&mut client, rounds.next().unwrap());
        reserve() == whole && newest_snapshot() > before
    });
}

#[test]
fn a_cluster_takes_records_while_the_disk_of_its_active_controller_is_full() {
    take_records_beside_a_full_node([Roles::Both; 3], Cluster::active_controller);
}

#[test]
fn a_cluster_takes_records_while_the_disk_of_a_broker_is_full() {
    take_records_beside_a_full_node([Roles::Both, Roles::Broker, Roles::Broker], |_| 2);
}

fn take_records_beside_a_full_node(roles: [Roles; 3], choose: fn(&Cluster) -> i32) {
    skip_unless_barnabas!();
    let mut cluster = Cluster::prepare(&roles.map(|it| (BrokerKind::Barnabas, it)), OPTIONS);
    let mount = |id| SmallFileSystem::mount(&cluster.node(id).log_dir(), "16m");
    let Some(_disks) = (1..=3).map(mount).collect::<Option<Vec<_>>>() else {
        return;
    };
    cluster.start_all();
    let full = choose(&cluster);
    let [second, third] = [full % 3 + 1, (full + 1) % 3 + 1];
    let topics = [
        ("t", [full, second, third]),
        ("followed", [second, third, full]),
    ];
    for (topic, replicas) in topics {
        cluster.create_topic_on(topic, &[&replicas], &[("min.insync.replicas", "2")]);
    }
    cluster.create_topic_on("large", &[&[full]], &[]);
    fill_with_records(&mut cluster.connect(full), "large");
    let value = "v".repeat(100_000);
    for (topic, _) in topics {
        cluster.write(topic, &[&value]);
    }
    for round in 0..6 {
        change_metadata(&mut cluster.connect(full), round);
    }
    cluster.kill(full);
    cluster.restart(full);
    delete_topic(&mut cluster.connect(full), "large");
    for (topic, _) in topics {
        assert!(cluster.equal_replicas(topic).values() == [value.as_str()]);
    }
}
