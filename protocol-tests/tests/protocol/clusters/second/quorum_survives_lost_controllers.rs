//! The quorum of controllers: elections, lagging and returning voters, snapshots, and nodes that must
//! not join.

use std::fs;

use kafka_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use kafka_protocol::messages::{DescribeQuorumRequest, describe_quorum_response};
use protocol_tests::BrokerKind;
use protocol_tests::BrokerKind::Barnabas;
use protocol_tests::broker::free_port;
use protocol_tests::cluster::{Cluster, Discovery, Roles};
use protocol_tests::stock::{calls, run_steps};
use protocol_tests::timeouts::SHORT_SESSION;
use protocol_tests::tools::{kcat, kcat_with_input, run_tool};
use protocol_tests::topics::set_option;
use protocol_tests::wire::{Connection, create_topics, topic_name};

const CONTROLLER: (BrokerKind, Roles) = (Barnabas, Roles::Controller);
const BROKER: (BrokerKind, Roles) = (Barnabas, Roles::Broker);
const BOTH: (BrokerKind, Roles) = (Barnabas, Roles::Both);

const FREQUENT_SNAPSHOTS: &[(&str, &str)] = &[
    ("metadata.log.max.record.bytes.between.snapshots", "1000"),
    ("metadata.max.retention.bytes", "1"),
    SHORT_SESSION,
];

#[test]
fn each_controller_may_be_lost_and_returns_without_an_election() {
    // No pause of a busy machine is long enough to cause an election.
    let patient = [("controller.quorum.fetch.timeout.ms", "60000")];
    let mut cluster = Cluster::prepare(&[CONTROLLER, CONTROLLER, CONTROLLER, BROKER], &patient);
    cluster.set_discovery(Discovery::InitialControllers);
    cluster.start_all();
    for round in 0..4 {
        let lost = wait_until_voters_agree(&cluster).leader_id.0;
        match round % 2 {
            0 => cluster.kill(lost),
            _ => cluster.stop(lost),
        }
        cluster.create_topic(&format!("t{round}"), 1, 1, &[]);
        let epoch = describe_quorum(&cluster).leader_epoch;
        cluster.restart(lost);
        assert_eq!(wait_until_voters_agree(&cluster).leader_epoch, epoch);
    }
    let log = |id| {
        fs::read(
            cluster
                .node(id)
                .log_dir()
                .join("__cluster_metadata-0/00000000000000000000.log"),
        )
        .unwrap()
    };
    cluster.wait_until("all nodes have the same log", || {
        (2..=4).all(|id| log(id) == log(1))
    });
    assert_eq!(describe_quorum(&cluster).observers[0].replica_id, 4);

    let active = cluster.active_controller();
    let mut standby = Connection::open_to_port(cluster.node(active % 3 + 1).controller_port());
    let refused = standby.call(7, &create_topics("u", 1)).topics.remove(0);
    let message = format!("The active controller appears to be node {active}.");
    assert_eq!(
        (refused.error_code, refused.error_message.as_deref()),
        (41, Some(&*message))
    );
}

#[test]
fn clients_go_on_without_a_majority_of_controllers() {
    let options = [
        ("offsets.topic.replication.factor", "2"),
        ("offsets.topic.num.partitions", "1"),
        ("group.initial.rebalance.delay.ms", "0"),
        SHORT_SESSION,
    ];
    let mut cluster = Cluster::prepare(
        &[CONTROLLER, CONTROLLER, CONTROLLER, BROKER, BROKER],
        &options,
    );
    cluster.set_discovery(Discovery::BootstrapServers);
    cluster.start_all();
    cluster.create_topic("t", 1, 2, &[("min.insync.replicas", "2")]);
    // The group reads each record only once if its commits succeed.
    let write_and_read = |cluster: &Cluster, value: &[u8]| {
        kcat_with_input(cluster.node(4), &["-P", "-t", "t", "-X", "acks=all"], value);
        let group = ["-G", "g", "-e", "-X", "auto.offset.reset=earliest", "t"];
        assert_eq!(kcat(cluster.node(4), &group), value);
    };
    write_and_read(&cluster, b"before\n");
    let leader = wait_until_voters_agree(&cluster).leader_id.0;
    let followers: Vec<i32> = (1..=3).filter(|id| *id != leader).collect();
    followers.iter().for_each(|id| cluster.kill(*id));
    write_and_read(&cluster, b"at once\n");
    cluster.node(leader).wait_for_log("resigns");
    write_and_read(&cluster, b"without a leader\n");
    write_and_read(&cluster, b"still\n");
    cluster.restart(followers[0]);
    cluster.create_topic("u", 1, 2, &[]);
}

#[test]
fn nodes_that_missed_deleted_records_get_a_snapshot() {
    let mut cluster = Cluster::start(&[BOTH, BOTH, BOTH, BROKER], FREQUENT_SNAPSHOTS);
    cluster.create_topic_on("t", &[&[1, 2, 3, 4]], &[]);
    cluster.kill(3);
    cluster.kill(4);
    cluster.create_topic_on("u", &[&[1, 2]], &[]);
    change_metadata(&cluster);
    cluster.start_all();
    cluster.node(4).wait_for_log("loading a metadata snapshot");
    cluster.wait_until_in_sync("u");
    // Both nodes restart from their own snapshots, and the quorum then needs node 3.
    change_metadata(&cluster);
    cluster.kill(3);
    cluster.kill(4);
    cluster.start_all();
    cluster.wait_until_in_sync("t");
    cluster.stop(1);
    cluster.create_topic_on("v", &[&[3, 4]], &[]);
    let metadata = cluster.node(4).log_dir().join("__cluster_metadata-0");
    cluster.wait_until("old snapshots and segments are deleted", || {
        fs::read_dir(&metadata).unwrap().count() < 25
    });
}

#[test]
fn a_node_with_an_empty_disk_copies_metadata_and_records() {
    let mut cluster = Cluster::start(&[BOTH; 3], &[SHORT_SESSION]);
    cluster.create_topic("t", 1, 3, &[]);
    kcat_with_input(
        cluster.node(1),
        &["-P", "-t", "t", "-X", "acks=all"],
        b"kept\n",
    );
    for id in [3, 2, 1] {
        cluster.kill(id);
        fs::remove_dir_all(cluster.node(id).log_dir()).unwrap();
        cluster.restart(id);
        let warning = "the metadata log is empty, but the cluster is not new";
        cluster.node(id).wait_for_log(warning);
        wait_until_voters_agree(&cluster);
        cluster.wait_until_in_sync("t");
    }
    assert_eq!(kcat(cluster.node(1), &["-C", "-t", "t", "-e"]), b"kept\n");
}

#[test]
fn an_upgrade_of_kraft_version_needs_all_voters_and_records_their_directories() {
    let mut cluster = Cluster::start(&[BOTH, BOTH, BOTH, BROKER], FREQUENT_SNAPSHOTS);
    cluster.create_topic_on("t", &[&[4]], &[]);
    let upgrade = |cluster: &Cluster| {
        let step = calls("kafka-features", &["upgrade --release-version 4.1"]);
        run_steps(cluster.node(4), &step).remove(0).stdout
    };
    // Node 3 is registered as a controller, but has not responded to the next leader.
    (1..=3).for_each(|id| cluster.kill(id));
    cluster.start_nodes(&[1, 2]);
    let refused = upgrade(&cluster);
    let reason = "Invalid upgrade of kraft.version to KRAFT_VERSION_1 because not all of the voters \
                  support it";
    assert!(refused.contains(reason), "{refused}");
    cluster.restart(3);
    wait_until_voters_agree(&cluster);
    let done = upgrade(&cluster);
    assert!(done.contains("kraft.version was upgraded to 1."), "{done}");

    // From now on the log and its snapshots have the voters, so that nodes need no list of them.
    change_metadata(&cluster);
    wait_until_voters_agree(&cluster);
    cluster.ids().into_iter().for_each(|id| cluster.kill(id));
    cluster.set_discovery(Discovery::InitialControllers);
    cluster.start_all();
    cluster.create_topic("u", 1, 4, &[]);
    let status = ["describe", "--status"];
    let status = run_tool(cluster.node(4), "kafka-metadata-quorum", &status);
    for id in 1..=3 {
        let properties = fs::read_to_string(cluster.node(id).log_dir().join("meta.properties"));
        let properties = properties.unwrap();
        let mut lines = properties.lines();
        let directory = lines.find_map(|line| line.strip_prefix("directory.id="));
        let voter = format!(
            r#"{{"id": {id}, "directoryId": "{}", "endpoints": ["CONTROLLER://{}"]}}"#,
            directory.unwrap(),
            cluster.node(id).controller_address()
        );
        assert!(status.contains(&voter), "{status}");
    }
}

/// Voters that return must not keep the quorum from electing a leader.
#[test]
fn four_voters_elect_a_leader_after_half_of_them_were_frozen() {
    let mut cluster = Cluster::start(&[BOTH; 4], &[SHORT_SESSION]);
    // The last voter of a new cluster is passive for a moment, and would log another warning.
    wait_until_voters_agree(&cluster);
    let leader = cluster.active_controller();
    let half = [leader, leader % 4 + 1];
    half.iter().for_each(|id| cluster.freeze(*id));
    cluster
        .any_broker()
        .wait_for_log("the quorum has no leader");
    half.iter().for_each(|id| cluster.resume(*id));
    wait_until_voters_agree(&cluster);
    cluster.create_topic("t", 1, 4, &[]);
}

#[test]
fn nodes_use_tls_among_each_other() {
    let mut cluster = Cluster::prepare(&[BOTH, BOTH, BOTH, BROKER], &[SHORT_SESSION]);
    cluster.use_tls_between_nodes();
    cluster.start_all();
    let lost = cluster.active_controller();
    cluster.create_topic_on("t", &[&[lost, 4]], &[("min.insync.replicas", "2")]);
    kcat_with_input(
        cluster.node(4),
        &["-P", "-t", "t", "-X", "acks=all"],
        b"secret\n",
    );
    cluster.kill(lost);
    cluster.wait_for_partitions("t", |partitions| partitions[0].leader == 4);
    cluster.restart(lost);
    cluster.wait_until_in_sync("t");
    assert_eq!(kcat(cluster.node(4), &["-C", "-t", "t", "-e"]), b"secret\n");
}

#[test]
fn a_killed_broker_is_replaced_and_returns_long_before_its_session_ends() {
    let options = [
        ("broker.session.timeout.ms", "600000"),
        ("leader.imbalance.check.interval.seconds", "1"),
    ];
    let mut cluster = Cluster::prepare(&[BOTH; 3], &options);
    cluster.log_requests();
    cluster.start_all();
    cluster.create_topic_on("t", &[&[1, 2, 3], &[2, 3, 1], &[3, 1, 2]], &[]);
    for id in 1..=3 {
        // The log of a new process has no requests of controllers that have ended since.
        cluster.stop(id);
        cluster.restart(id);
        cluster.wait_until_in_sync("t");
        cluster.wait_until_watched(id);
        cluster.kill(id);
        cluster.wait_for_partitions("t", |all| all.iter().all(|it| !it.isr.contains(&id)));
        cluster.restart(id);
        // While this file is open, a new lock file cannot get its inode by chance.
        let _lock = fs::File::open(cluster.node(id).log_dir().join(".lock")).unwrap();
        cluster.kill(id);
        cluster.restart(id);
        assert!(!cluster.node(id).output().contains("DUPLICATE"));
        cluster.wait_for_partitions("t", |all| {
            all.iter()
                .all(|it| it.leader == it.replicas[0] && it.isr.len() == 3)
        });
    }
}

#[test]
fn nodes_that_must_not_join_are_given_the_cause() {
    let mut cluster = Cluster::prepare(&[BOTH, BOTH, BOTH, BROKER], &[SHORT_SESSION]);
    cluster.start_nodes(&[1, 2, 3]);
    cluster.stop(3);
    let mut check = |id, options: &[(&str, &str)], cause: &str| {
        let node = cluster.node_mut(id);
        let _ = fs::remove_dir_all(node.log_dir());
        options
            .iter()
            .for_each(|(name, value)| node.set_option(name, value));
        node.launch();
        node.wait_until("the node names the cause", || {
            node.output().contains(cause) || !node.is_alive()
        });
        node.process().signal(nix::sys::signal::Signal::SIGKILL);
        let (_, output) = node.wait_for_exit();
        assert!(
            output.contains(cause) && !output.contains("Server started"),
            "{output}"
        );
    };
    let other = ("cluster.id", "AnotherClusterId00000A");
    let own = ("cluster.id", protocol_tests::broker::CLUSTER_ID);
    check(4, &[("cluster.id", "")], "need the same cluster id");
    check(4, &[other], "belongs to another cluster");
    check(
        3,
        &[other],
        "the sender has the cluster id AnotherClusterId00000A",
    );
    let listeners = format!(
        "PLAINTEXT://127.0.0.1:{},CONTROLLER://127.0.0.1:{}",
        free_port(),
        free_port()
    );
    check(
        3,
        &[own, ("node.id", "2"), ("listeners", &listeners)],
        "another process uses node.id=2",
    );

    let mut cluster = Cluster::prepare(&[CONTROLLER, BROKER, BROKER], &[]);
    cluster.start_nodes(&[1, 2]);
    cluster.node_mut(3).set_option("node.id", "2");
    cluster.launch(&[3]);
    cluster
        .node(3)
        .wait_for_log("another broker with node.id=2 is running");
    cluster.kill(3);
    cluster.create_topic_on("t", &[&[2]], &[]);
}

/// Writes enough metadata records for several snapshots.
fn change_metadata(cluster: &Cluster) {
    let mut client = Connection::open(cluster.any_broker());
    for hours in 1..100 {
        set_option(
            &mut client,
            "t",
            "retention.ms",
            &(hours * 3_600_000).to_string(),
        );
    }
}

fn describe_quorum(cluster: &Cluster) -> describe_quorum_response::PartitionData {
    let topic = TopicData::default()
        .with_topic_name(topic_name("__cluster_metadata"))
        .with_partitions(vec![PartitionData::default()]);
    let request = DescribeQuorumRequest::default().with_topics(vec![topic]);
    Connection::open(cluster.any_broker())
        .call(2, &request)
        .topics
        .remove(0)
        .partitions
        .remove(0)
}

fn wait_until_voters_agree(cluster: &Cluster) -> describe_quorum_response::PartitionData {
    cluster.wait_for("all voters have the whole log", || {
        let quorum = describe_quorum(cluster);
        let agree = quorum
            .current_voters
            .iter()
            .all(|it| it.log_end_offset == quorum.high_watermark);
        agree.then_some(quorum)
    })
}
