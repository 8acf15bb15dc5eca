//! Voters with wrong addresses, lost disks and slow links, and the repair of a quorum that has lost
//! its majority or was divided.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use kafka_protocol::messages::MetadataRequest;
use protocol_tests::BrokerKind::Barnabas;
use protocol_tests::broker::binary;
use protocol_tests::cluster::{Cluster, Discovery, QUICK_FAILOVER, Roles, create_request_on};
use protocol_tests::log_dirs::{files_below, paths_in, utf8, with_suffix};
use protocol_tests::process::{Output, run};
use protocol_tests::timeouts::SHORT_SESSION;
use protocol_tests::timeouts::keep_default_timeouts;
use protocol_tests::tools::{kcat, kcat_with_input};
use protocol_tests::topics::set_option;
use protocol_tests::wire::Connection;
use protocol_tests::{Broker, BrokerKind};

const LIMIT: Duration = Duration::from_secs(60);
const CONTROLLER: (BrokerKind, Roles) = (Barnabas, Roles::Controller);
const BROKER: (BrokerKind, Roles) = (Barnabas, Roles::Broker);
const BOTH: (BrokerKind, Roles) = (Barnabas, Roles::Both);

const FIRST_SEGMENT: &str = "00000000000000000000.log";
/// The warning of a voter that waits for the others.
const PASSIVE: &str = "neither votes nor forms a cluster";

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
fn an_empty_voter_joins_over_distant_links() {
    keep_default_timeouts();
    let mut cluster = start_with_links(&[CONTROLLER; 3], &[]);
    let [emptied, _] = others(&cluster, cluster.active_controller());
    cluster.kill(emptied);
    remove_disk(&cluster, emptied);
    for link in cluster.links_of(emptied) {
        link.set_delay(Duration::from_millis(100));
    }
    cluster.launch(&[emptied]);
    cluster.wait_until("the voter copies the log", || {
        !first_segment(&cluster, emptied).is_empty()
    });
}

#[test]
fn a_broker_that_runs_during_a_rebuild_deletes_no_log() {
    let mut cluster = Cluster::start(
        &[CONTROLLER, CONTROLLER, CONTROLLER, BROKER],
        &[SHORT_SESSION],
    );
    cluster.stop(1);
    cluster.create_topic_on("lost", &[&[4]], &[]);
    write(cluster.node(4), "lost", b"kept\n");
    rebuild(cluster.node(1), &["--execute"]).expect_success();
    cluster.launch(&[1]);
    let (_, output) = cluster.node_mut(4).wait_for_exit();
    assert!(output.contains("the quorum was rebuilt while"), "{output}");
    cluster.restart(4);
    let stray = with_suffix(paths_in(&cluster.node(4).log_dir()), "-stray");
    assert_eq!(stray.len(), 1);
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
    let warning = "no majority of the controllers has an intact";
    assert!((2..=3).any(|id| cluster.node(id).output().contains(warning)));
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
    cluster.node_mut(1).set_option("min.insync.replicas", "2");
    cluster.start_all();
    wait_for_log(cluster.node(1), "min.insync.replicas=2 is not applied");
    assert_eq!(read(cluster.node(3), "t"), b"kept\n");
}

#[test]
fn a_snapshot_that_takes_longer_than_all_timeouts_restores_the_quorum() {
    keep_default_timeouts();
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
    let link = cluster.link(leader, behind);
    let process = cluster.node(leader).process();
    let attempts = link.accepted_connections();
    let bytes = bytes_read(process.pid());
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

#[test]
fn a_quorum_without_a_majority_is_rebuilt_from_the_copy_of_a_broker() {
    let nodes = [CONTROLLER, CONTROLLER, CONTROLLER, BROKER, BROKER];
    let mut cluster = Cluster::start(&nodes, QUICK_FAILOVER);
    cluster.create_topic_on("t", &[&[4, 5]], &[]);
    write(cluster.node(4), "t", b"before\n");
    cluster.stop(1);
    cluster.create_topic_on("later", &[&[4, 5]], &[]);
    write(cluster.node(4), "later", b"kept\n");
    (2..=5).for_each(|id| cluster.kill(id));
    (2..=3).for_each(|id| remove_disk(&cluster, id));

    let [stale, broker] = [1, 4].map(|id| cluster.node(id).log_dir());
    let [stale, broker] = [utf8(&stale), utf8(&broker)];
    let shown = quorum(&["describe", stale, broker]).expect_success().text();
    let loses_topic = format!("Continuing with {stale} loses\n  of {broker}:\n    topics later\n");
    let loses_nothing = format!("Continuing with {broker} loses\n  of {stale}: nothing\n");
    assert!(
        shown.contains(&loses_topic) && shown.contains(&loses_nothing),
        "{shown}"
    );

    (1..=5).for_each(|id| set_voters(&mut cluster, id, &[1]));
    let before = contents(cluster.node(1));
    let shown = rebuild(cluster.node(1), &["--from", broker])
        .expect_success()
        .text();
    assert!(
        shown.contains(&loses_nothing) && shown.contains("--execute"),
        "{shown}"
    );
    assert_eq!(contents(cluster.node(1)), before);
    rebuild(cluster.node(1), &["--from", broker, "--execute"]).expect_success();
    cluster.start_nodes(&[1, 4, 5]);
    cluster.wait_until_in_sync("t");
    write(cluster.node(4), "t", b"after\n");
    assert_eq!(read(cluster.node(5), "t"), b"before\nafter\n");
    assert_eq!(read(cluster.node(5), "later"), b"kept\n");

    let refused = rebuild(cluster.node(1), &["--execute"]);
    assert!(
        refused.all_text().contains("lock"),
        "{}",
        refused.all_text()
    );
}

#[test]
fn clusters_with_the_same_id_stay_apart_until_an_operator_chooses_one() {
    let mut cluster = Cluster::prepare(&[BOTH; 3], QUICK_FAILOVER);
    for id in 1..=3 {
        set_voters(&mut cluster, id, &[id]);
        // Each start begins an epoch, so that the logs also differ in their epochs.
        for _ in 1..id {
            cluster.restart(id);
            cluster.stop(id);
        }
        cluster.restart(id);
        cluster.create_topic(&format!("t{id}"), 1, 1, &[]);
        write(cluster.node(id), &format!("t{id}"), b"kept\n");
        cluster.stop(id);
        set_voters(&mut cluster, id, &[1, 2, 3]);
    }
    let logs = [1, 2, 3].map(|id| first_segment(&cluster, id));
    cluster.launch(&[1, 2, 3]);
    for id in 1..=3 {
        wait_for_log(cluster.node(id), "`barnabas quorum describe` compares");
    }
    (1..=3).for_each(|id| cluster.kill(id));
    assert_eq!([1, 2, 3].map(|id| first_segment(&cluster, id)), logs);

    let [second, third] = [2, 3].map(|id| cluster.node(id).log_dir());
    let arguments = ["--execute", utf8(&second), utf8(&third)];
    let shown = rebuild(cluster.node(1), &arguments).expect_success().text();
    assert!(
        shown.contains("    topics t2\n") && shown.contains("    topics t3\n"),
        "{shown}"
    );
    cluster.start_all();
    wait_for_log(cluster.node(3), "the quorum was rebuilt");
    cluster.create_topic("new", 1, 3, &[]);
    for id in 1..=3 {
        assert_eq!(topics(&cluster, id), ["new", "t1"]);
    }
    assert_eq!(read(cluster.node(2), "t1"), b"kept\n");
    let stray = with_suffix(paths_in(&cluster.node(2).log_dir()), "-stray");
    assert_eq!(stray.len(), 1);
    // The other two are a quorum with the rebuilt log, also after a restart.
    (1..=3).for_each(|id| cluster.stop(id));
    cluster.start_nodes(&[2, 3]);
    cluster.create_topic_on("last", &[&[2, 3]], &[]);
}

#[test]
fn a_damaged_metadata_log_is_rebuilt_from_its_intact_part() {
    let mut cluster = Cluster::start(&[BOTH], &[SHORT_SESSION]);
    cluster.create_topic("t", 1, 1, &[]);
    write(cluster.node(1), "t", b"kept\n");
    let intact = first_segment(&cluster, 1).len();
    cluster.create_topic("u", 1, 1, &[]);
    cluster.create_topic("v", 1, 1, &[]);
    cluster.stop(1);
    let mut damaged = first_segment(&cluster, 1);
    damaged[intact + 30] ^= 1;
    fs::write(metadata_log(&cluster, 1).join(FIRST_SEGMENT), &damaged).unwrap();
    let shown = rebuild(cluster.node(1), &["--execute"])
        .expect_success()
        .text();
    assert!(
        shown.contains(&format!("no valid batch at byte {intact}")),
        "{shown}"
    );
    let files = files_below(&metadata_log(&cluster, 1));
    assert!(files.iter().any(|file| fs::read(file).unwrap() == damaged));
    cluster.start_all();
    assert_eq!(topics(&cluster, 1), ["t"]);
    assert_eq!(read(cluster.node(1), "t"), b"kept\n");
}

fn quorum(arguments: &[&str]) -> Output {
    let mut command = Command::new(binary());
    run(
        "barnabas quorum",
        command.arg("quorum").args(arguments),
        b"",
        LIMIT,
    )
}

fn rebuild(node: &Broker, arguments: &[&str]) -> Output {
    let file = node.write_properties();
    quorum(&[&["rebuild", "--config", utf8(&file)], arguments].concat())
}

fn contents(node: &Broker) -> Vec<(Vec<u8>, PathBuf)> {
    let files = files_below(&node.log_dir()).into_iter();
    files.map(|file| (fs::read(&file).unwrap(), file)).collect()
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
    fs::read(metadata_log(cluster, id).join(FIRST_SEGMENT)).unwrap_or_default()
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
