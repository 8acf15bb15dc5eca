//! Starts on stored records with options or files that would hide or delete them.

use std::fs;
use std::process::Command;

use protocol_tests::broker::{CLUSTER_ID, binary};
use protocol_tests::cluster::Cluster;
use protocol_tests::log_dirs::{files_below, paths_in, utf8, with_suffix};
use protocol_tests::topics::create_topic;
use protocol_tests::wire::Connection;
use protocol_tests::{Broker, skip_unless_barnabas};

/// A stopped node whose topic has two segments with a record each.
fn with_records(of_node: &[(&str, &str)], of_topic: &[(&str, &str)]) -> Broker {
    let mut broker = Broker::start_with(of_node);
    let mut client = Connection::open(&broker);
    create_topic(
        &mut client,
        "t",
        &[of_topic, &[("segment.bytes", "1048576")]].concat(),
    );
    for _ in 0..2 {
        client.produce("t", -1, &[&vec![7; 600_000]]);
    }
    broker.stop();
    broker
}

#[track_caller]
fn assert_refused(broker: &mut Broker, words: &str) {
    broker.launch();
    let (status, output) = broker.wait_for_exit();
    assert!(!status.success() && output.contains(words), "{output}");
}

#[test]
fn a_wrong_level_or_separator_in_log_dirs_names_the_directory_with_the_data() {
    skip_unless_barnabas!();
    let mut broker = with_records(&[], &[]);
    let path = broker.log_dir();
    let dir = utf8(&path);
    let above = utf8(path.parent().unwrap());
    for value in [
        above.to_owned(),
        format!("{dir};{dir}2"),
        format!("{dir}2 {dir}"),
    ] {
        broker.set_option("log.dirs", &value);
        assert_refused(&mut broker, &format!("but {dir} has the data of a node"));
    }
}

#[test]
fn a_single_node_without_its_metadata_log_keeps_its_topics() {
    skip_unless_barnabas!();
    let mut broker = with_records(&[], &[]);
    let log = broker.log_dir().join("__cluster_metadata-0");
    let aside = broker.directory().join("aside");
    fs::rename(&log, &aside).unwrap();
    assert_refused(&mut broker, "Put the metadata log back");
    fs::rename(&aside, &log).unwrap();
    broker.restart();
    assert_eq!(Connection::open(&broker).end_offset("t", 0), 2);
}

#[test]
fn removed_segments_of_an_only_replica_are_reported() {
    skip_unless_barnabas!();
    let mut broker = with_records(&[], &[]);
    for segment in with_suffix(paths_in(&broker.log_dir().join("t-0")), ".log") {
        fs::remove_file(segment).unwrap();
    }
    broker.restart();
    assert!(
        broker
            .wait_for_log("continues without its records")
            .contains("t-0")
    );
}

#[test]
fn a_misspelled_retention_prevents_the_start_only_if_it_is_longer() {
    skip_unless_barnabas!();
    let mut broker = with_records(&[], &[]);
    broker.set_option("log.retention.hour", "9999");
    assert_refused(
        &mut broker,
        "log.retention.hour resembles log.retention.hours",
    );
    broker.set_option("log.retention.hour", "1");
    broker.restart();
    assert_eq!(Connection::open(&broker).start_offset("t"), 0);
}

#[test]
fn the_retention_option_of_a_topic_keeps_the_records_of_a_broker() {
    skip_unless_barnabas!();
    for (name, value) in [("retention.ms", "-1"), ("cleanup.policy", "compact")] {
        let options = [
            ("log.retention.ms", "1"),
            ("log.retention.check.interval.ms", "10"),
            ("log.initial.task.delay.ms", "0"),
            (name, value),
        ];
        let mut broker = with_records(&options, &[]);
        broker.restart();
        let mut client = Connection::open(&broker);
        // Each expiry in this topic shows that retention has run, so one whole run lies between two.
        create_topic(&mut client, "brief", &[("retention.ms", "1")]);
        for end in 1..=2 {
            client.produce("brief", -1, &[b"expires"]);
            broker.wait_until("the record has expired", || {
                client.start_offset("brief") == end
            });
        }
        assert_eq!(client.start_offset("t"), 0, "{name}");
    }
}

#[test]
fn a_misspelled_flag_counts_although_the_file_has_the_right_option() {
    skip_unless_barnabas!();
    let mut broker = with_records(&[("log.retention.hours", "24")], &[]);
    broker.add_argument("--override=log.retention.hour=9999");
    assert_refused(&mut broker, "resembles log.retention.hours");
}

#[test]
fn a_tiered_log_is_opened_only_if_all_its_records_are_local() {
    skip_unless_barnabas!();
    let mut broker = with_records(
        &[("remote.log.storage.system.enable", "true")],
        &[("remote.storage.enable", "true")],
    );
    broker.restart();
    broker.stop();
    // This is what Kafka's local retention leaves of a log.
    let dir = broker.log_dir().join("t-0");
    for path in paths_in(&dir) {
        if utf8(&path).contains("00000000000000000000.") {
            fs::remove_file(path).unwrap();
        }
    }
    let contents = || Vec::from_iter(files_below(&dir).iter().map(|it| fs::read(it).unwrap()));
    let before = contents();
    assert_refused(&mut broker, "t-0 are in remote storage");
    assert!(contents() == before);
    fs::remove_file(dir.join("leader-epoch-checkpoint")).unwrap();
    broker.restart();
    assert_eq!(Connection::open(&broker).fetch("t", 1).len(), 1);
}

#[test]
fn a_broker_that_joins_by_a_wrong_port_or_id_learns_the_way_out() {
    skip_unless_barnabas!();
    let mut cluster = Cluster::prepare_three_brokers(&[]);
    cluster.start_nodes(&[1, 4]);
    let broker_port = cluster.node(1).bootstrap();
    let controller = cluster.controller_bootstrap();
    let mut joining = Broker::prepare(&[]);
    let port = joining.port();
    let dir = joining.log_dir();
    let file = |servers: &str, id: &str| {
        format!(
            "process.roles=broker\nnode.id=9\nlisteners=PLAINTEXT://127.0.0.1:{port}\nlog.dirs={}\n\
             controller.listener.names=CONTROLLER\ncontroller.quorum.bootstrap.servers={servers}\n\
             cluster.id={id}\n",
            dir.display()
        )
    };
    joining.set_properties(&file(&broker_port, "AnotherClusterId00000A"));
    joining.launch();
    joining.wait_for_log("this port is a broker's");
    joining.kill();
    joining.set_properties(&file(&controller, "AnotherClusterId00000A"));
    assert_refused(
        &mut joining,
        "the id of that cluster is in the file meta.properties",
    );
    joining.set_properties(&file(&controller, CLUSTER_ID));
    assert_refused(&mut joining, "its directories may be removed");
}

#[test]
fn the_plan_of_a_restore_names_a_topic_that_is_newer_than_the_backup() {
    skip_unless_barnabas!();
    let mut broker = with_records(&[], &[]);
    let dir = broker.log_dir();
    let backup = tempfile::tempdir().unwrap();
    let metadata = dir.join("__cluster_metadata-0");
    for file in [files_below(&metadata), vec![dir.join("meta.properties")]].concat() {
        let copy = backup.path().join(file.strip_prefix(&dir).unwrap());
        fs::create_dir_all(copy.parent().unwrap()).unwrap();
        fs::copy(file, copy).unwrap();
    }
    broker.restart();
    let mut client = Connection::open(&broker);
    create_topic(&mut client, "newer", &[]);
    client.produce("newer", -1, &[b"a"]);
    broker.stop();
    fs::remove_dir_all(metadata).unwrap();
    let mut rebuild = Command::new(binary());
    rebuild.args([
        "quorum",
        "rebuild",
        "--from",
        utf8(backup.path()),
        "--config",
    ]);
    let output = rebuild.arg(broker.write_properties()).output().unwrap();
    let plan = String::from_utf8_lossy(&output.stdout);
    let loss = format!("newer-0 in {}, which ends at offset 1", dir.display());
    assert!(
        plan.contains(&loss) && !plan.contains(" t-0 in "),
        "{output:?}"
    );
}

#[cfg(feature = "later-tiers")]
mod second {
    use protocol_tests::cluster::QUICK_FAILOVER;

    use super::*;

    #[test]
    fn a_rebuild_names_the_records_that_it_loses_and_brokers_keep_a_copy() {
        skip_unless_barnabas!();
        let mut cluster = Cluster::start_combined(3, QUICK_FAILOVER);
        cluster.create_topic_on("t", &[&[1, 2, 3]], &[]);
        cluster.write("t", &["kept"]);
        cluster.kill(1);
        cluster.wait_for_isr("t", &[2, 3]);
        cluster.write("t", &["acknowledged later"]);
        cluster.create_topic_on("newer", &[&[2]], &[]);
        cluster.kill(2);
        cluster.kill(3);
        let mut rebuild = Command::new(binary());
        rebuild.args(["quorum", "rebuild", "--execute", "--config"]);
        rebuild.args([
            cluster.node(1).write_properties(),
            cluster.node(2).log_dir(),
        ]);
        let plan = String::from_utf8(rebuild.output().unwrap().stdout).unwrap();
        for loss in [
            "the offsets 1 to 1 of t-0, which node 2 has, if node 1 leads it",
            "newer-0 in ",
            "perhaps acknowledged records of t,",
        ] {
            assert!(plan.contains(loss), "{plan}");
        }
        cluster.start_all();
        cluster.write("t", &["after the rebuild"]);
        // Whichever replica leads, the record stays on the disks that had it.
        cluster.equal_replicas("t");
        for id in [2, 3] {
            let segments = with_suffix(files_below(&cluster.node(id).log_dir()), ".log");
            let mut contents = segments.iter().flat_map(fs::read);
            assert!(contents.any(|it| String::from_utf8_lossy(&it).contains("acknowledged later")));
        }
    }
}
