//! A voter whose options name only itself gets an empty disk, and founds a second cluster.

use std::fs;
use std::process::Command;

use protocol_tests::BrokerKind::Barnabas;
use protocol_tests::broker::{CLUSTER_ID, binary};
use protocol_tests::cluster::{Cluster, Discovery, QUICK_FAILOVER, Roles};
use protocol_tests::health::HttpServer;
use protocol_tests::process::run;
use protocol_tests::wait::LIMIT;
use protocol_tests::wire::{Connection, create_topics};
use protocol_tests::{Broker, skip_unless_barnabas};

const REFUSED: &str = "the request of a controller is refused";

/// Node 1 founds a cluster and keeps its options, while two controllers join it.
fn grown_cluster() -> Cluster {
    let mut cluster = Cluster::prepare(&[(Barnabas, Roles::Both); 3], QUICK_FAILOVER);
    cluster.set_discovery(Discovery::InitialControllers);
    cluster.set_first_voters(&[1]);
    let own = cluster.node(1).controller_address();
    let founder = cluster.node_mut(1);
    founder.set_option("controller.quorum.bootstrap.servers", &own);
    cluster.start_all();
    cluster.add_voter(2);
    cluster.add_voter(3);
    cluster.create_topic("t", 1, 3, &[]);
    cluster.wait_until_voters_have_the_log();
    cluster
}

fn remove_disk(node: &Broker) {
    fs::remove_dir_all(node.log_dir()).unwrap();
}

#[track_caller]
fn assert_stops(node: &mut Broker) -> String {
    node.launch();
    let (status, output) = node.wait_for_exit();
    let says_why = output.contains("has formed a second cluster on an empty disk: controller ");
    assert!(!status.success() && says_why, "{status}: {output}");
    output
}

#[track_caller]
fn assert_serves(node: &Broker, http: &HttpServer) {
    http.wait_for("/readyz", "200 ");
    let created = Connection::open(node).call(7, &create_topics("own", 1));
    assert_eq!(created.topics[0].error_code, 0);
}

#[test]
fn the_founder_stops_until_it_is_given_the_options_of_its_cluster() {
    skip_unless_barnabas!();
    let mut cluster = grown_cluster();
    cluster.kill(1);
    let node = cluster.node_mut(1);

    // It has the id of its cluster, and formats itself.
    remove_disk(node);
    assert_stops(node);
    // It was formatted by the command that has founded the cluster.
    remove_disk(node);
    let mut format = Command::new(binary());
    format.args([
        "format",
        "--standalone",
        "--cluster-id",
        CLUSTER_ID,
        "--config",
    ]);
    run("format", format.arg(node.write_properties()), b"", LIMIT).expect_success();
    assert_stops(node);
    // It makes a cluster id up.
    remove_disk(node);
    node.set_env("CLUSTER_ID", "");
    assert_stops(node);

    // No leader is needed to refuse the next start.
    (2..=3).for_each(|id| cluster.kill(id));
    let output = assert_stops(cluster.node_mut(1));
    assert!(!output.contains("listening on"), "{output}");

    let all = cluster.controller_bootstrap();
    let node = cluster.node_mut(1);
    remove_disk(node);
    node.set_option("cluster.id", CLUSTER_ID);
    node.set_option("controller.quorum.bootstrap.servers", &all);
    node.launch();
    cluster.start_nodes(&[2, 3]);
    cluster.node(1).wait_until_ready();
    cluster.wait_until_in_sync("t");
}

#[test]
fn a_static_voter_stops_too_and_can_be_kept_as_a_cluster_of_its_own() {
    skip_unless_barnabas!();
    let mut cluster = Cluster::start_combined(3, QUICK_FAILOVER);
    cluster.create_topic("t", 1, 3, &[]);
    cluster.stop(1);
    let node = cluster.node_mut(1);
    let only_itself = format!("1@{}", node.controller_address());
    node.set_option("controller.quorum.voters", &only_itself);
    let http = HttpServer::enable(node);

    // An operator who names another cluster id wants another cluster.
    remove_disk(node);
    node.set_env("CLUSTER_ID", "Xc7bJ2pYRk6uVn0aTq4eHw");
    node.restart();
    let is_refused = |id| {
        cluster
            .node(id)
            .output()
            .contains("but the receiver has Xc7b")
    };
    cluster.wait_until("the leader is refused", || (2..=3).any(is_refused));
    assert_serves(cluster.node(1), &http);
    cluster.kill(1);

    let node = cluster.node_mut(1);
    remove_disk(node);
    node.set_env("CLUSTER_ID", CLUSTER_ID);
    let file = node.log_dir().join("__cluster_metadata-0/second-cluster");
    assert!(assert_stops(node).contains(&format!("delete {}", file.display())));
    (2..=3).for_each(|id| cluster.kill(id));
    fs::remove_file(file).unwrap();
    cluster.node_mut(1).restart();
    assert_serves(cluster.node(1), &http);
}

#[test]
fn a_misdirected_leader_with_the_same_cluster_id_stops_no_node() {
    skip_unless_barnabas!();
    let mut cluster = Cluster::prepare(&[(Barnabas, Roles::Both); 3], QUICK_FAILOVER);
    cluster.use_links();
    cluster.start_all();
    cluster.wait_until_voters_have_the_log();
    cluster.kill(1);
    // It is younger than the other cluster, and has the id of the missing voter.
    let mut healthy = Broker::prepare(&[("cluster.id", CLUSTER_ID)]);
    healthy.use_kafka_settings();
    let http = HttpServer::enable(&mut healthy);
    healthy.restart();
    let link = cluster.link(cluster.active_controller(), 1);
    link.redirect(&healthy.controller_address());
    link.reset();
    healthy.wait_for_log(REFUSED);
    assert_serves(&healthy, &http);
}
