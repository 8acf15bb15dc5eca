//! What a cluster does without an operator: it works around a broker that cannot be reached, answers
//! clients while its disks are full, and warns of nothing that is ordinary.

use std::time::{Duration, Instant};

use protocol_tests::broker::free_port;
use protocol_tests::cluster::{Cluster, Roles};
use protocol_tests::health::HttpServer;
use protocol_tests::link::Link;
use protocol_tests::log_dirs::SmallFileSystem;
use protocol_tests::timeouts::SHORT_SESSION;
use protocol_tests::tools::{kcat, kcat_with_input};
use protocol_tests::wait::pause;
use protocol_tests::{BrokerKind, http, skip_unless_barnabas};

fn prepare(options: &[(&str, &str)]) -> (Cluster, [HttpServer; 3]) {
    let mut cluster = Cluster::prepare(&[(BrokerKind::Barnabas, Roles::Both); 3], options);
    let servers = [1, 2, 3].map(|id| HttpServer::enable(cluster.node_mut(id)));
    (cluster, servers)
}

#[test]
fn a_broker_that_cannot_be_reached_gives_up_its_partitions_and_says_why() {
    skip_unless_barnabas!();
    let options = [
        SHORT_SESSION,
        ("leader.imbalance.check.interval.seconds", "1"),
    ];
    let (mut cluster, [server, ..]) = prepare(&options);
    let front = Link::to(&cluster.node(1).bootstrap());
    let advertised = format!("PLAINTEXT://{}", front.address());
    let node = cluster.node_mut(1);
    node.set_option("advertised.listeners", &advertised);
    cluster.start_all();
    cluster.create_topic_on("orders", &[&[1, 2, 3]], &[("min.insync.replicas", "2")]);
    cluster.create_topic_on("single", &[&[1]], &[]);
    kcat_with_input(cluster.node(2), &["-P", "-t", "orders"], b"before\n");

    front.cut();
    let began = Instant::now();
    cluster.wait_for_partitions("orders", |partitions| partitions[0].leader == 2);
    kcat_with_input(cluster.node(2), &["-P", "-t", "orders"], b"during\n");
    println!("writes resume after {:?}", began.elapsed());
    let reason = format!(
        "unreachable: the brokers 2, 3 cannot connect to this one at {}",
        front.address()
    );
    server.wait_for("/readyz", &reason);
    server.wait_for("/metrics", "\nbarnabas_broker_unreachable 1");
    // It follows, but the periodic election of preferred leaders passes it over.
    cluster.wait_until_in_sync("orders");
    pause(Duration::from_secs(3));
    assert_eq!(cluster.leader("orders", 0), 2);
    assert_eq!(cluster.leader("single", 0), 1);

    front.restore();
    server.wait_for("/readyz", "200 ready");
    cluster.wait_for_partitions("orders", |partitions| partitions[0].leader == 1);
    let read = kcat(cluster.node(2), &["-C", "-t", "orders", "-e"]);
    assert_eq!(read, b"before\nduring\n");
}

#[test]
fn nodes_with_full_disks_can_serve_records_and_schemas() {
    skip_unless_barnabas!();
    let (mut cluster, servers) = prepare(&[]);
    let registries = [(); 3].map(|()| format!("127.0.0.1:{}", free_port()));
    let mut disks = Vec::new();
    for (id, registry) in (1..).zip(&registries) {
        let node = cluster.node_mut(id);
        node.set_option("schema.registry.address", registry);
        let Some(disk) = SmallFileSystem::mount(&node.log_dir(), "64m") else {
            return;
        };
        disks.push(disk);
    }
    cluster.start_all();
    cluster.create_topic("orders", 1, 3, &[]);
    kcat_with_input(cluster.node(1), &["-P", "-t", "orders"], b"stored\n");
    let body = r#"{"schema": "\"long\""}"#;
    let headers = ["Content-Type: application/json"];
    let register = http::request("POST /subjects/orders-value/versions", &headers, body);
    cluster.wait_until("the schema is registered", || {
        http::send(&registries[0], &register).is_ok_and(|it| it.status == 200)
    });

    disks.iter().for_each(SmallFileSystem::fill);
    for (server, registry) in servers.iter().zip(&registries) {
        server.wait_for("/readyz", "is full");
        assert_eq!(server.get("/readyz?can-serve&synced"), "200 ready\n");
        let schema = http::get(registry, "/schemas/ids/1").unwrap();
        assert!(schema.body.contains("long"), "{}", schema.body);
    }
    let read = kcat(cluster.node(1), &["-C", "-t", "orders", "-e"]);
    assert_eq!(read, b"stored\n");
    (1..=3).for_each(|id| cluster.kill(id));
}

#[test]
fn a_first_start_a_rolling_restart_and_a_stop_log_no_warning() {
    skip_unless_barnabas!();
    let (mut cluster, servers) = prepare(&[]);
    cluster.launch(&[1]);
    cluster.node(1).wait_for_log("has no active controller");
    cluster.start_nodes(&[2, 3]);
    cluster.node(1).wait_until_ready();
    cluster.create_topic("orders", 6, 3, &[("min.insync.replicas", "2")]);
    for (id, server) in (1..).zip(&servers) {
        server.wait_for("/can-stop", "200 can stop");
        cluster.stop(id);
        kcat_with_input(cluster.any_broker(), &["-P", "-t", "orders"], b"order\n");
        cluster.restart(id);
        server.wait_for("/readyz?synced", "200 ready");
    }
    (1..=3).for_each(|id| cluster.stop(id));
    for id in 1..=3 {
        let log = cluster.node(id).output();
        let is_loud = |line: &&str| line.contains(" WARN ") || line.contains(" ERROR ");
        let mut lines = Vec::from_iter(log.lines().filter(is_loud));
        lines.retain(|it| !it.contains("formatted an empty directory"));
        assert_eq!(lines, [""; 0], "node {id}");
    }
}
