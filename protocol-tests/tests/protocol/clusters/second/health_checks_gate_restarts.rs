//! The health checks of a cluster that has lost nodes, and a rolling restart that only they gate.

use std::collections::BTreeMap;

use protocol_tests::acls::{self, NODE_PRINCIPAL};
use protocol_tests::checked_load::CheckedLoad;
use protocol_tests::cluster::{Cluster, Roles};
use protocol_tests::health::{HttpServer, assert_fails_with, health_of};
use protocol_tests::replicas::PATIENT;
use protocol_tests::slow_disk::{HeldCalls, HeldFile};
use protocol_tests::timeouts::{SHORT_SESSION, keep_default_timeouts};
use protocol_tests::topics::{BROKER, SET, alter_options};
use protocol_tests::wire::str_bytes;
use protocol_tests::{BrokerKind, skip_unless_barnabas};

const MINIMUM_2: &[(&str, &str)] = &[("min.insync.replicas", "2")];

fn prepare(roles: &[Roles], options: &[(&str, &str)]) -> Cluster {
    let nodes = roles.iter().map(|it| (BrokerKind::Barnabas, *it));
    Cluster::prepare(&Vec::from_iter(nodes), options)
}

fn enable_http(cluster: &mut Cluster) -> BTreeMap<i32, HttpServer> {
    let ids = cluster.ids().into_iter();
    ids.map(|id| (id, HttpServer::enable(cluster.node_mut(id))))
        .collect()
}

/// Checks that the answer is no right now, and waits until it has this reason.
#[track_caller]
fn assert_cannot_stop(http: &HttpServer, reason: &str) -> String {
    let answer = http.get("/can-stop?accept-unavoidable");
    assert!(answer.starts_with("503 cannot stop\n"), "{answer}");
    http.wait_for("/can-stop?accept-unavoidable", reason)
}

#[test]
fn the_survivor_of_three_nodes_is_live_but_not_ready() {
    skip_unless_barnabas!();
    keep_default_timeouts();
    let mut cluster = prepare(&[Roles::Both; 3], &[]);
    let http = enable_http(&mut cluster);
    cluster.launch(&[1]);
    let waiting = http[&1].wait_for("/readyz", "\nnot registered: ");
    assert!(waiting.contains("controller since its start"), "{waiting}");
    cluster.start_all();
    // A follower keeps its last leader, while a leader resigns.
    for survivor_leads in [false, true] {
        let leader = cluster.active_controller();
        let survivor = if survivor_leads {
            leader
        } else {
            leader % 3 + 1
        };
        let mut others = cluster.ids();
        others.retain(|id| *id != survivor);
        others.sort_by_key(|id| *id == leader);
        let http = &http[&survivor];
        http.wait_for("/can-stop", "200 can stop\n");

        cluster.kill(others[0]);
        let reason = format!("2 of 3 voters, and these are down or lag: {}\n", others[0]);
        assert_cannot_stop(http, &reason);
        http.wait_for("/readyz", "200 ready\n");

        cluster.kill(others[1]);
        http.wait_for("/readyz", "503 not ready\nno quorum: ");
        assert_cannot_stop(http, "no quorum: ");
        assert_eq!(http.get("/healthz"), "200 live\n");
        let node = cluster.node(survivor);
        assert_fails_with(&health_of(node, &[]), "no quorum");
        assert_fails_with(&health_of(node, &["--override=http.address="]), "no quorum");
        cluster.start_all();
        http.wait_for("/readyz", "200 ready\n");
    }
}

#[test]
fn controllers_are_ready_only_with_a_majority_and_may_start_in_turn() {
    skip_unless_barnabas!();
    let roles = [Roles::Controller, Roles::Controller, Roles::Broker];
    let mut cluster = prepare(&roles, &[]);
    let http = HttpServer::enable(cluster.node_mut(2));
    cluster.start_nodes(&[1]);
    assert_fails_with(&health_of(cluster.node(1), &[]), "no quorum");
    health_of(cluster.node(1), &["--controller-may-wait"]).expect_success();
    cluster.start_all();
    for id in cluster.ids() {
        let checked = health_of(cluster.node(id), &["--wait=60"]).expect_success();
        assert_eq!(checked.stderr, "");
    }
    http.wait_for("/can-stop", "503 cannot stop\nunavoidable: the quorum");
    http.wait_for("/can-stop?accept-unavoidable", "200 can stop\n");

    cluster.kill(1);
    http.wait_for("/readyz", "503 not ready\nno quorum: ");
    let broker = || health_of(cluster.node(3), &["--controller-may-wait"]);
    cluster.wait_until("the broker is not ready", || !broker().status.success());
    assert_fails_with(&broker(), "no quorum");
}

#[test]
fn a_broker_that_is_in_sync_but_does_not_respond_does_not_count() {
    skip_unless_barnabas!();
    let mut cluster = Cluster::prepare_three_brokers(PATIENT);
    let http = enable_http(&mut cluster);
    cluster.start_all();
    cluster.create_topic_on("three", &[&[1, 2, 3]], MINIMUM_2);
    cluster.create_topic_on("two", &[&[3, 2]], &[]);
    cluster.create_topic_on("tight", &[&[1, 3]], MINIMUM_2);
    http[&2].wait_for("/can-stop", "200 can stop\n");
    http[&1].wait_for(
        "/can-stop",
        "stop\nunavoidable: 1 partition (tight-0) would be below",
    );
    http[&1].wait_for("/can-stop?accept-unavoidable", "200 can stop\n");

    cluster.freeze(2);
    let answer = assert_cannot_stop(&http[&3], "1 partition (two-0) would have no leader");
    assert!(answer.contains("(three-0) would be below"), "{answer}");
    assert!(answer.contains("\nbroker 2: "), "{answer}");
    cluster.wait_for_isr("three", &[1, 2, 3]);
    cluster.resume(2);
    http[&3].wait_for("/can-stop?accept-unavoidable", "200 can stop\n");
}

#[test]
fn a_broker_with_outdated_metadata_cannot_stop() {
    skip_unless_barnabas!();
    let mut cluster = Cluster::prepare_three_brokers(PATIENT);
    let http = enable_http(&mut cluster);
    cluster.start_all();
    http[&1].wait_for("/can-stop", "200 can stop\n");
    let log = "__cluster_metadata-0/00000000000000000000.log";
    let log = cluster.node(1).log_dir().join(log);
    let held = HeldCalls::start(cluster.node(1), "write,writev,pwrite64,pwritev", &[log]);
    // In the metadata of broker 1, it still has no partitions.
    let request = protocol_tests::cluster::create_request_on("new", &[&[1]], &[]);
    assert_eq!(cluster.connect(2).call(7, &request).topics[0].error_code, 0);
    assert_cannot_stop(&http[&1], "cannot stop");
    held.release();
    http[&1].wait_for("/can-stop", "1 partition (new-0) would be offline");
}

#[test]
fn a_broker_that_loads_groups_is_ready_but_cannot_stop() {
    skip_unless_barnabas!();
    let one_partition = ("offsets.topic.num.partitions", "1");
    let mut cluster = Cluster::prepare_three_brokers(&[PATIENT, &[one_partition]].concat());
    let http = enable_http(&mut cluster);
    cluster.start_all();
    cluster.create_topic("t", 1, 3, &[]);
    cluster.commit("group", "t", 0);
    cluster.wait_until_in_sync("__consumer_offsets");
    let replicas = &cluster.wait_for_partitions("__consumer_offsets", |_| true)[0].replicas;
    let leader = replicas[0];
    let next = replicas[1];
    let log = "__consumer_offsets-0/00000000000000000000.log";
    let log = cluster.node(next).log_dir().join(log);
    let held = HeldCalls::start(cluster.node(next), "pread64,preadv,preadv2", &[log]);
    cluster.stop(leader);
    http[&next].wait_for("/can-stop", "503 cannot stop\ncoordinators: ");
    http[&next].wait_for("/readyz", "200 ready\n");
    held.release();
    http[&next].wait_for("/can-stop", "200 can stop\n");
}

#[test]
fn the_check_uses_the_certificate_of_the_node_and_names_a_missing_permission() {
    skip_unless_barnabas!();
    let nodes = [Roles::Broker, Roles::Controller].map(|it| (BrokerKind::Barnabas, it));
    let mut cluster = acls::prepare_cluster(&nodes, &[("super.users", "User:ANONYMOUS")]);
    let http = enable_http(&mut cluster);
    cluster.start_all();
    let allow = |acl| {
        let acl = acls::acl(acl).with_principal(str_bytes(NODE_PRINCIPAL));
        acls::create(&mut cluster.connect(1), [acl]);
    };
    allow("Allow ClusterAction Cluster");
    assert_cannot_stop(&http[&1], "needs the permission Describe on the cluster");
    // The active controller asks no other node.
    http[&2].wait_for("/can-stop?accept-unavoidable", "200 can stop\n");
    allow("Allow Describe Cluster");
    http[&1].wait_for("/can-stop", "200 can stop\n");
}

#[test]
fn a_broker_is_synced_once_it_has_caught_up_in_all_partitions_with_a_leader() {
    const SYNCED: &str = "/readyz?synced";
    skip_unless_barnabas!();
    let mut cluster = prepare(
        &[Roles::Broker, Roles::Broker, Roles::Controller],
        &[("replica.lag.time.max.ms", "2000")],
    );
    let http = enable_http(&mut cluster);
    cluster.start_all();
    http[&3].wait_for(SYNCED, "200 ready\n");
    cluster.create_topic_on(
        "t",
        &[&[1, 2]],
        &[("leader.replication.throttled.replicas", "*")],
    );
    let throttle = |cluster: &Cluster, rate| {
        let change = ("leader.replication.throttled.rate", SET, Some(rate));
        assert_eq!(
            alter_options(&mut cluster.connect(1), (BROKER, "1"), &[change]),
            0
        );
    };
    let fall_behind = |cluster: &Cluster| {
        throttle(cluster, "1");
        (0..8).for_each(|_| cluster.write("t", &[&"x".repeat(900_000)]));
    };
    cluster.stop(2);
    fall_behind(&cluster);
    cluster.stop(1);
    cluster.restart(2);
    http[&2].wait_for(SYNCED, "200 ready\n");

    cluster.restart(1);
    http[&2].wait_for(
        SYNCED,
        "503 not ready\ncatching up: the broker is not yet in sync in 1 partition (t-0)\n",
    );
    assert_eq!(http[&2].get("/readyz?other"), "200 ready\n");
    throttle(&cluster, "1000000000");
    http[&2].wait_for(SYNCED, "200 ready\n");
    assert_eq!(cluster.replica(2, "t").unwrap().log_end_offset, 8);

    cluster.freeze(2);
    fall_behind(&cluster);
    cluster.resume(2);
    cluster.wait_for_isr("t", &[1]);
    http[&2].wait_for(SYNCED, "200 ready\n");
    assert_eq!(cluster.partitions_at(2, "t").unwrap()[0].isr, [1]);
}

#[test]
fn a_cluster_can_shrink_only_by_brokers_without_replicas() {
    skip_unless_barnabas!();
    let mut cluster = prepare(&[Roles::Both, Roles::Broker, Roles::Broker], &[]);
    let http = HttpServer::enable(cluster.node_mut(1));
    cluster.start_all();
    cluster.create_topic_on("t", &[&[1, 2]], &[]);
    cluster.kill(2);
    assert_eq!(http.get("/can-shrink?from-id=3"), "200 can shrink\n");
    let refusal = http.get("/can-shrink?from-id=2");
    assert!(
        refusal.starts_with("503 ") && refusal.contains("balance --drain 2,3 --execute"),
        "{refusal}"
    );
    for query in ["", "?from-id=", "?from-id=99999999999", "?from=3"] {
        assert!(http.get(&format!("/can-shrink{query}")).starts_with("400 "));
    }
}

mod release {
    use super::*;

    #[test]
    fn a_gated_rolling_restart_causes_no_error() {
        skip_unless_barnabas!();
        let mut cluster = prepare(&[Roles::Both; 3], &[SHORT_SESSION, MINIMUM_2[0]]);
        let http = enable_http(&mut cluster);
        cluster.start_all();
        let load = CheckedLoad::start(&cluster);
        for id in cluster.ids() {
            http[&id]
                .health(&["can-stop", "--wait=60"])
                .expect_success();
            cluster.stop(id);
            let file = cluster
                .node(id)
                .log_dir()
                .join("java-0/leader-epoch-checkpoint");
            let slow = (id == 2).then(|| HeldFile::hold(file));
            cluster.launch(&[id]);
            if let Some(slow) = slow {
                // The voter is back, so only the partitions keep the gate closed.
                http[&2].wait_for("/readyz", "503 not ready\nrecovering: ");
                let answer =
                    assert_cannot_stop(&http[&3], "cannot stop\npartitions: 59 partitions");
                assert!(answer.contains("__consumer_offsets-0"), "{answer}");
                load.wait_for_progress();
                assert_cannot_stop(&http[&1], "would be below min.insync.replicas");
                slow.release();
            }
            http[&id].health(&["ready", "--wait=60"]).expect_success();
        }
        assert_eq!(load.finish(&cluster), Vec::<String>::new());
    }
}
