//! Voters with wrong addresses, lost disks and slow links, and the repair of a quorum that has lost
//! its majority or was divided.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use kafka_protocol::messages::MetadataRequest;
use protocol_tests::BrokerKind::Barnabas;
use protocol_tests::cluster::{Cluster, Discovery, QUICK_FAILOVER, Roles, create_request_on};
use protocol_tests::log_dirs::{paths_in, with_suffix};
use protocol_tests::tools::{kcat, kcat_with_input};
use protocol_tests::topics::set_option;
use protocol_tests::wire::Connection;
use protocol_tests::{Broker, BrokerKind};

const LIMIT: Duration = Duration::from_secs(60);
const CONTROLLER: (BrokerKind, Roles) = (Barnabas, Roles::Controller);
const BROKER: (BrokerKind, Roles) = (Barnabas, Roles::Broker);
const BOTH: (BrokerKind, Roles) = (Barnabas, Roles::Both);

/// The warning of a voter that waits for the others.
const PASSIVE: &str = "neither votes nor founds a cluster";

#[test]
fn a_voter_is_not_counted_for_another_one_whose_address_leads_to_it() {
    let mut cluster = start_with_links(&[BOTH; 5], QUICK_FAILOVER);
    let leader = cluster.active_controller();
    let [twice, stopped, third, fourth] = others(&cluster, leader);
    cluster.kill(stopped);
    let link = cluster.link(leader, stopped);
    link.redirect(&cluster.node(twice).controller_address());
    link.reset();
    let cause =
        format!("meant for controller {stopped}, but its address leads to controller {twice}");
    wait_for_log(cluster.node(leader), &cause);
    cluster.kill(third);
    cluster.kill(fourth);
    let mut request = create_request_on("minority", &[&[leader]], &[]);
    request.timeout_ms = 1000;
    let response = cluster.try_call(leader, 7, &request);
    assert!(response.is_none_or(|it| it.topics[0].error_code != 0));
    let address = cluster.node(stopped).controller_address();
    cluster.link(leader, stopped).redirect(&address);
    cluster.start_all();
}

#[test]
fn an_empty_voter_does_not_help_a_stale_one_to_be_elected() {
    let mut cluster = start_with_links(&[BOTH; 3], QUICK_FAILOVER);
    let leader = cluster.active_controller();
    let [emptied, stale] = others(&cluster, leader);
    cluster.kill(stale);
    cluster.create_topic_on("t", &[&[leader, emptied]], &[]);
    cluster.kill(emptied);
    remove_disk(&cluster, emptied);
    // The first requests of the leader arrive, but not the log.
    cluster.link(leader, emptied).reset();
    cluster.link(leader, emptied).cut_after(900);
    cluster.launch(&[emptied]);
    cluster.wait_until("the link is cut", || cluster.link(leader, emptied).is_cut());
    cluster.kill(leader);
    cluster.link(leader, emptied).restore();
    cluster.kill(emptied);
    cluster.launch(&[emptied, stale]);
    wait_for_log(cluster.node(emptied), PASSIVE);
    wait_for_log(cluster.node(stale), "the quorum has no leader");
    cluster.start_all();
    cluster.wait_until_in_sync("t");
}

#[test]
fn an_empty_voter_does_not_acknowledge_a_deposed_leader() {
    // The deposed leader keeps its role for longer than the test takes.
    let patient = [("controller.quorum.fetch.timeout.ms", "60000")];
    let mut cluster = start_with_links(&[CONTROLLER; 3], &patient);
    let deposed = cluster.active_controller();
    cluster.links_of(deposed).iter().for_each(|link| link.cut());
    let leader = cluster.wait_for("the others elect a leader", || {
        Some(cluster.active_controller()).filter(|id| *id != deposed)
    });
    let emptied = 6 - leader - deposed;
    cluster.kill(emptied);
    remove_disk(&cluster, emptied);
    cluster.links_of(leader).iter().for_each(|link| link.cut());
    let earlier_lines = cluster.node(deposed).process().line_count();
    cluster.link(deposed, emptied).restore();
    cluster.link(emptied, deposed).restore();
    cluster.launch(&[emptied]);
    let is_refusal = |line: &str| line.contains("the receiver may have lost records");
    let process = cluster.node(deposed).process();
    process.wait_for_line(earlier_lines, is_refusal, LIMIT);
    assert!(first_segment(&cluster, emptied).is_empty());
    cluster.links().iter().for_each(|link| link.restore());
    cluster.wait_until("all voters have the same log", || {
        (2..=3).all(|id| first_segment(&cluster, id) == first_segment(&cluster, 1))
    });
}

#[test]
fn two_empty_nodes_wait_for_the_third_instead_of_founding_a_cluster() {
    let mut cluster = Cluster::start(&[BOTH; 3], QUICK_FAILOVER);
    cluster.create_topic("t", 1, 3, &[]);
    (1..=3).for_each(|id| cluster.kill(id));
    (2..=3).for_each(|id| remove_disk(&cluster, id));
    cluster.launch(&[2, 3]);
    let address = cluster.node(1).controller_address();
    wait_for_log(
        cluster.node(2),
        &format!("responded; controller 1 at {address}"),
    );
    assert!(first_segment(&cluster, 2).is_empty());
    cluster.start_all();
    wait_for_log(
        cluster.node(2),
        "no majority of the controllers has an intact",
    );
    assert_eq!(topics(&cluster, 3), ["t"]);
}

#[test]
fn a_formatted_majority_founds_a_cluster_as_in_kafka() {
    let mut cluster = Cluster::prepare(&[BOTH; 3], &[]);
    cluster.set_discovery(Discovery::InitialControllers);
    cluster.start_nodes(&[1, 2]);
    cluster.create_topic("t", 1, 2, &[]);
    cluster.start_all();
    assert_eq!(topics(&cluster, 3), ["t"]);
}

#[test]
fn one_node_grows_to_three_that_were_started_first() {
    let mut cluster = Cluster::prepare(&[BOTH; 3], &[]);
    set_voters(&mut cluster, 1, &[1]);
    cluster.start_nodes(&[1]);
    cluster.create_topic("t", 1, 1, &[]);
    write(cluster.node(1), "t", b"kept\n");
    cluster.launch(&[2, 3]);
    wait_for_log(cluster.node(2), "but the receiver has [1]");
    wait_for_log(cluster.node(2), PASSIVE);
    cluster.stop(1);
    set_voters(&mut cluster, 1, &[1, 2, 3]);
    cluster.start_all();
    assert_eq!(read(cluster.node(3), "t"), b"kept\n");
}

#[test]
fn a_snapshot_that_takes_longer_than_all_timeouts_restores_the_quorum() {
    let options = [
        ("metadata.log.max.record.bytes.between.snapshots", "100000"),
        ("metadata.max.retention.bytes", "1"),
    ];
    let mut cluster = start_with_links(&[CONTROLLER, CONTROLLER, CONTROLLER, BROKER], &options);
    let leader = cluster.active_controller();
    let [behind, lost] = others(&cluster, leader);
    cluster.kill(behind);
    let mut client = Connection::open(cluster.node(4));
    let replicas = vec!["0:4"; 7000].join(",");
    for number in 0..24 {
        let topic = format!("t{number}");
        client.create_topic(&topic, 1);
        set_option(
            &mut client,
            &topic,
            "leader.replication.throttled.replicas",
            &replicas,
        );
    }
    let snapshot_bytes = cluster.wait_for("the leader deletes its first segment", || {
        let files = paths_in(&metadata_log(&cluster, leader));
        let newest = with_suffix(files, ".checkpoint").pop()?;
        let size = u32::try_from(fs::metadata(newest).ok()?.len()).ok()?;
        (size > 500_000 && first_segment(&cluster, leader).is_empty()).then_some(size)
    });

    // The leader tries to reach the stopped voter, but reads no snapshot for it.
    let (link, process) = (cluster.link(leader, behind), cluster.node(leader).process());
    let (attempts, bytes) = (link.accepted_connections(), bytes_read(process.pid()));
    cluster.wait_until("the leader tries again", || {
        link.accepted_connections() > attempts + 3
    });
    assert!(bytes_read(process.pid()) - bytes < snapshot_bytes);

    link.set_rate(Some(snapshot_bytes / 5));
    cluster.kill(lost);
    cluster.launch(&[behind]);
    wait_for_log(cluster.node(behind), "loading a metadata snapshot");
    cluster.create_topic("after", 1, 1, &[]);
}

fn start_with_links(nodes: &[(BrokerKind, Roles)], options: &[(&str, &str)]) -> Cluster {
    let mut cluster = Cluster::prepare(nodes, options);
    cluster.use_links();
    cluster.start_all();
    cluster.wait_until("all voters have caught up", || {
        cluster.controllers().into_iter().all(|id| {
            let state = fs::read_to_string(metadata_log(&cluster, id).join("quorum-voter"));
            let is_catching_up = state.is_ok_and(|it| it.contains("true"));
            !is_catching_up && !first_segment(&cluster, id).is_empty()
        })
    });
    cluster
}

fn others<const N: usize>(cluster: &Cluster, voter: i32) -> [i32; N] {
    let mut others = cluster.controllers();
    others.retain(|id| *id != voter);
    others.try_into().unwrap()
}

fn set_voters(cluster: &mut Cluster, id: i32, voters: &[i32]) {
    let entry = |id: &i32| format!("{id}@{}", cluster.node(*id).controller_address());
    let list = voters.iter().map(entry).collect::<Vec<_>>().join(",");
    let node = cluster.node_mut(id);
    node.set_option("controller.quorum.voters", &list);
}

fn remove_disk(cluster: &Cluster, id: i32) {
    fs::remove_dir_all(cluster.node(id).log_dir()).unwrap();
}

fn metadata_log(cluster: &Cluster, id: i32) -> PathBuf {
    cluster.node(id).log_dir().join("__cluster_metadata-0")
}

fn first_segment(cluster: &Cluster, id: i32) -> Vec<u8> {
    fs::read(metadata_log(cluster, id).join("00000000000000000000.log")).unwrap_or_default()
}

fn bytes_read(pid: i32) -> u32 {
    let counters = fs::read_to_string(format!("/proc/{pid}/io")).unwrap();
    let line = counters.lines().find_map(|it| it.strip_prefix("rchar: "));
    line.unwrap().parse().unwrap()
}

fn topics(cluster: &Cluster, id: i32) -> Vec<String> {
    let request = MetadataRequest::default().with_topics(None);
    let response = cluster.wait_for("the broker responds", || cluster.try_call(id, 12, &request));
    let names = response.topics.into_iter().filter_map(|topic| topic.name);
    let mut names: Vec<_> = names.map(|name| name.to_string()).collect();
    names.sort();
    names
}

fn write(node: &Broker, topic: &str, lines: &[u8]) {
    let idempotent = "enable.idempotence=true";
    kcat_with_input(node, &["-P", "-t", topic, "-X", idempotent], lines);
}

fn read(node: &Broker, topic: &str) -> Vec<u8> {
    kcat(node, &["-C", "-t", topic, "-e"])
}

#[track_caller]
fn wait_for_log(node: &Broker, text: &str) {
    node.process()
        .wait_for_line(0, |line| line.contains(text), LIMIT);
}
