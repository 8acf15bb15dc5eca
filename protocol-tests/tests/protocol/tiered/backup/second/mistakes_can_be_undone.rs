//! Restores that should not have happened, or that come late.

use std::{fs, thread};

use kafka_protocol::messages::FindCoordinatorRequest;
use nix::sys::signal::Signal;
use protocol_tests::broker::{BrokerKind, CLUSTER_ID};
use protocol_tests::cluster::{Cluster, Roles};
use protocol_tests::log_dirs::names_in;
use protocol_tests::ports::free_port;
use protocol_tests::process::run;
use protocol_tests::skip_unless_barnabas;
use protocol_tests::timeouts::SHORT_SESSION;
use protocol_tests::topics::create_topic;
use protocol_tests::transactions::stable_offset;
use protocol_tests::wait::{LIMIT, wait_until};
use protocol_tests::wire::{Connection, commit_request, now_ms, str_bytes};

use crate::tiered::backup::site::Site;
use crate::tiered::numbered::{assert_log, write};
use crate::tiered::store::{command_of, expect_of};

const OTHER_ID: &str = "Zk3v0cYbT1qkx8mN5uW2hA";
/// The kernel refuses TCP to this address without sending a packet.
const UNREACHABLE: (&str, &str) = ("advertised.listeners", "PLAINTEXT://255.255.255.255:1");

#[test]
fn a_running_cluster_keeps_its_store_and_a_silent_one_can_take_it_back() {
    skip_unless_barnabas!();
    let site = Site::new();
    let mut original = site.prepare(&[]);
    let mut node = site.prepare(&[]);
    let client = &mut original.start();
    client.create_topic("t", 1);
    original.wait_for_cut();
    node.broker.set_option("cluster.id", OTHER_ID);
    node.expect("restore", 0, &["Before --execute", "still runs"]);
    node.expect("restore --brokers 1,7", 0, &["unless you also start 7."]);
    node.expect("restore --execute", 1, &["still runs", "--rehearse"]);
    original.expect("restore --execute", 1, &["still runs"]);
    original.expect(
        "restore --topic t --as copy",
        0,
        &["a copy of the present topic t"],
    );
    write(client, 0..2);
    original.wait_for_cut();

    original.broker.kill();
    assert_log(&mut node.restore(""), 0..2);
    node.wait_for_cut();
    node.destroy();
    let owner = site.store.path().join("barnabas/owner");
    let text = fs::read_to_string(&owner).unwrap();
    fs::write(owner, text.replace(OTHER_ID, CLUSTER_ID)).unwrap();
    original.start();
    original.expect("tiered take-over --execute", 0, &[]);
    write(&mut Connection::open(&original.broker), 2..3);
    original.wait_for_cut();
    assert_log(&mut node.restore("--rehearse"), 0..3);
}

#[test]
fn a_running_cluster_that_requires_a_login_keeps_its_store() {
    skip_unless_barnabas!();
    let site = Site::new();
    let login = "org.apache.kafka.common.security.plain.PlainLoginModule required \
        username=node password=secret user_node=secret;";
    let options = [
        ("sasl.enabled.mechanisms", "PLAIN"),
        ("sasl.mechanism.inter.broker.protocol", "PLAIN"),
        ("inter.broker.listener.name", "SASL_PLAINTEXT"),
        ("listener.name.sasl_plaintext.plain.sasl.jaas.config", login),
    ];
    let [mut original, node] = [(); 2].map(|()| {
        let mut node = site.prepare(&options);
        let open = node.broker.bootstrap();
        let port = free_port();
        let listeners = format!("PLAINTEXT://{open},SASL_PLAINTEXT://127.0.0.1:{port}");
        node.broker.set_option("listeners", &listeners);
        node
    });
    original.start().create_topic("t", 1);
    original.wait_for_cut();
    node.expect("restore --execute", 1, &["still runs", "--rehearse"]);
    original.broker.process().signal(Signal::SIGSTOP);
    node.expect("restore", 0, &["cannot check that", "did not respond"]);
    original.broker.kill();
    node.expect("restore --execute", 0, &["another machine", "is restored"]);
}

#[test]
fn a_busy_cluster_that_cannot_be_reached_keeps_its_store() {
    skip_unless_barnabas!();
    let site = Site::new();
    let interval = ("backup.interval.ms", "3000");
    let mut original = site.prepare(&[UNREACHABLE, interval]);
    let node = site.prepare(&[interval]);
    let mut client = original.start();
    client.create_topic("t", 1);
    let mut write_until = |what, is_done: &dyn Fn() -> bool| {
        wait_until(what, || {
            client.produce("t", -1, &[b"record"]);
            is_done()
        });
    };
    write_until("five cuts", &|| site.objects("cuts").len() >= 5);
    thread::scope(|scope| {
        let refused = scope.spawn(|| node.expect("restore --execute", 1, &["just saved a cut"]));
        write_until("the restore ends", &|| refused.is_finished());
    });
    original.broker.kill();
    node.expect("restore --execute", 0, &["cannot check", "is restored"]);
}

#[test]
fn a_former_address_without_a_route_is_no_proof_of_a_stop() {
    skip_unless_barnabas!();
    let site = Site::new();
    let mut original = site.prepare(&[UNREACHABLE]);
    let node = site.prepare(&[]);
    original.start().create_topic("t", 1);
    original.wait_for_cut();
    node.expect("restore", 0, &["cannot check that", "255.255.255.255:1"]);
}

#[test]
fn nodes_that_were_not_emptied_stop_and_can_continue_the_former_cluster() {
    skip_unless_barnabas!();
    let site = Site::new();
    let mut cluster = Cluster::start_combined(3, &site.options(&[SHORT_SESSION]));
    cluster.create_topic("older", 3, 3, &[]);
    cluster.wait_until("a cut has the topic", || {
        let plan = run(
            "the plan",
            &mut command_of(cluster.node(1), "restore"),
            b"",
            LIMIT,
        );
        plan.all_text().contains("older: 0..0")
    });
    site.store.take_away();
    cluster.create_topic("newer", 1, 3, &[]);
    for topic in ["older", "newer"] {
        cluster.write(topic, &["not in the backup"]);
    }
    [2, 3].into_iter().for_each(|id| cluster.freeze(id));
    cluster.kill(1);
    fs::remove_dir_all(cluster.node(1).log_dir()).unwrap();
    site.store.bring_back();
    expect_of(cluster.node(1), "restore --execute", 1, &["voter 2 runs"]);
    [2, 3].into_iter().for_each(|id| cluster.kill(id));
    expect_of(cluster.node(1), "restore --execute", 0, &[]);
    cluster.launch(&[1, 2, 3]);
    // The quorum lasts only until both have stopped.
    let stopped = cluster.wait_for("a node refuses its disks", || {
        [2, 3]
            .into_iter()
            .find(|id| cluster.node(*id).output().contains("is not empty"))
    });
    let output = cluster.node(stopped).output();
    let line = output
        .lines()
        .find(|it| it.contains("kept a copy of the metadata"));
    let kept = line
        .unwrap()
        .split(' ')
        .find_map(|it| it.strip_prefix("dir="))
        .unwrap();
    for id in cluster.ids() {
        cluster.node(id).process().signal(Signal::SIGKILL);
        cluster.node_mut(id).wait_for_exit();
    }
    assert!(names_in(&cluster.node(stopped).log_dir()).contains(&"newer-0".to_owned()));

    fs::remove_dir_all(cluster.node(1).log_dir()).unwrap();
    expect_of(
        cluster.node(stopped),
        &format!("quorum rebuild --execute --from {kept}"),
        0,
        &[],
    );
    cluster.start_all();
    for topic in ["older", "newer"] {
        cluster.wait_until_in_sync(topic);
        assert_eq!(
            cluster.equal_replicas(topic).values(),
            ["not in the backup"]
        );
    }
}

#[test]
fn records_and_offsets_outlast_an_outage_that_is_longer_than_their_retention() {
    const RETENTION_MS: i64 = 10_000;
    skip_unless_barnabas!();
    let site = Site::new();
    let mut node = site.prepare(&[("offsets.retention.check.interval.ms", "50")]);
    let client = &mut node.start();
    create_topic(client, "t", &[("retention.ms", &RETENTION_MS.to_string())]);
    let commit = commit_request("g", "t", 0).with_retention_time_ms(RETENTION_MS);
    wait_until("the offset is committed", || {
        client.call(
            0,
            &FindCoordinatorRequest::default().with_key(str_bytes("g")),
        );
        client.call(4, &commit).topics[0].partitions[0].error_code == 0
    });
    write(client, 0..3);
    node.wait_for_cut();
    node.destroy();
    node.expect("restore --execute", 0, &[]);
    node.expect("restore --execute", 1, &["just start its node"]);
    let lost_ms = now_ms();
    wait_until("the retention has passed", || {
        now_ms() > lost_ms + RETENTION_MS
    });

    // A second restore, from a new cut, must not end the pause.
    node.start();
    node.wait_for_cut();
    node.destroy();
    let client = &mut node.restore("");
    let restored_ms = now_ms();
    wait_until("the second outage is made up for", || {
        now_ms() > restored_ms + RETENTION_MS / 5
    });
    assert_log(client, 0..3);
    assert_eq!(stable_offset(client, "g", "t"), Some(0));
    wait_until("retention resumes", || {
        client.start_offset("t") == 3 && stable_offset(client, "g", "t") == Some(-1)
    });
}

#[test]
fn three_empty_nodes_do_not_serve_beside_their_backup() {
    skip_unless_barnabas!();
    let site = Site::new();
    let mut former = site.prepare(&[]);
    former.start();
    former.wait_for_cut();
    former.destroy();
    let mut cluster = Cluster::prepare(
        &[(BrokerKind::Barnabas, Roles::Both); 3],
        &site.options(&[]),
    );
    cluster.launch(&[1, 2, 3]);
    let count = |text| {
        (1..=3)
            .filter(|id| cluster.node(*id).output().contains(text))
            .count()
    };
    // The last node may be left without a quorum.
    cluster.wait_until("a majority has refused", || count("Restore it with") >= 2);
    assert_eq!(count("Server started"), 0);
}
