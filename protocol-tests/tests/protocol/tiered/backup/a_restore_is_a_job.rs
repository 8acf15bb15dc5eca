//! A restore is recorded before it downloads, waits for its store, and continues after a kill.

use std::fs;
use std::path::{Path, PathBuf};

use nix::sys::signal::Signal;
use nix::sys::stat::Mode;
use nix::unistd::mkfifo;
use protocol_tests::broker::BrokerKind;
use protocol_tests::cluster::{Cluster, Roles};
use protocol_tests::log_dirs::names_in;
use protocol_tests::metrics::MetricsEndpoint;
use protocol_tests::process::RunningProgram;
use protocol_tests::timeouts::SHORT_SESSION;
use protocol_tests::topics::delete_topic;
use protocol_tests::wait::{LIMIT, wait_until};
use protocol_tests::wire::{Connection, now_ms};
use protocol_tests::{Broker, skip_unless_barnabas};

use super::site::{Node, Site, wait_for_cut};
use crate::tiered::store::{command_of, expect_of};

const RECORDS: u8 = 4;

fn value(offset: u8) -> Vec<u8> {
    vec![offset; 100_000]
}

/// A destroyed node whose backup has one pack for each record of `t`, and these packs.
fn lose_node(site: &Site) -> (Node, Vec<PathBuf>) {
    let mut node = site.prepare(&[]);
    let client = &mut node.start();
    client.create_topic("t", 1);
    for offset in 0..RECORDS {
        client.produce("t", -1, &[&value(offset)]);
        node.wait_for_cut();
    }
    node.destroy();
    let packs = site.objects("packs");
    assert_eq!(packs.len(), usize::from(RECORDS));
    (node, packs)
}

#[track_caller]
fn assert_records(client: &mut Connection) {
    for offset in 0..RECORDS {
        assert!(client.fetch("t", offset.into())[0] == (offset.into(), value(offset).into()));
    }
}

/// Keeps the size of objects, but makes them unreadable, so a restore succeeds only without them.
fn spoil(objects: &[PathBuf]) {
    for object in objects {
        fs::write(object, vec![0; fs::read(object).unwrap().len()]).unwrap();
    }
}

/// A restore that is stuck at an object, since that is a named pipe for the time being.
struct StuckRestore {
    command: RunningProgram,
    content: Vec<u8>,
}

impl StuckRestore {
    fn at(object: &Path, node: &Broker, flags: &str) -> Self {
        let content = fs::read(object).unwrap();
        fs::remove_file(object).unwrap();
        mkfifo(object, Mode::S_IRWXU).unwrap();
        // The store does not list a pipe, and only this flag lets the restore begin all the same.
        let line = format!("restore --execute --allow-loss {flags}");
        let command = RunningProgram::start("restore", &mut command_of(node, line.trim()));
        wait_until("the restore loads", || {
            assert_eq!(command.exit(), None, "{}", command.output());
            node.log_dir().join("restore-checkpoint").exists()
        });
        Self { command, content }
    }

    /// Stops the process, and puts the object back. It opens the object anew when it continues.
    fn freeze(&self, object: &Path) {
        self.command.freeze();
        self.put_back(object);
    }

    fn put_back(&self, object: &Path) {
        let copy = object.with_extension("copy");
        fs::write(&copy, &self.content).unwrap();
        fs::rename(copy, object).unwrap();
    }
}

#[test]
fn a_killed_restore_continues_where_it_stopped() {
    skip_unless_barnabas!();
    let site = Site::new();
    let (mut node, packs) = lose_node(&site);
    let stuck = StuckRestore::at(&packs[3], &node.broker, "");
    // A record is appended only after the checkpoint for the one before it.
    let segment = node.broker.log_dir().join(format!("t-0/{:020}.log", 0));
    wait_until("three records are loaded", || {
        fs::metadata(&segment).is_ok_and(|it| it.len() > 300_000)
    });
    node.expect(
        "restore --execute --allow-loss",
        1,
        &["another restore is running"],
    );
    stuck.command.signal(Signal::SIGKILL);
    stuck.command.wait_for_exit(LIMIT);
    stuck.put_back(&packs[3]);
    node.expect("start", 1, &["has not finished"]);

    spoil(&packs[..2]);
    node.expect("restore --execute", 0, &["This continues", "is restored"]);
    assert_records(&mut node.start());
    let names = names_in(&node.broker.log_dir());
    assert_eq!(
        Vec::from_iter(names.iter().filter(|it| it.starts_with("restore-"))),
        ["restore-state"]
    );
}

#[test]
fn records_that_a_power_failure_has_taken_are_downloaded_again() {
    skip_unless_barnabas!();
    let site = Site::new();
    let (mut node, packs) = lose_node(&site);
    let last = fs::read(&packs[3]).unwrap();
    spoil(&packs[3..]);
    node.expect("restore --execute", 1, &["is damaged"]);
    fs::write(&packs[3], last).unwrap();
    let segment = node.broker.log_dir().join(format!("t-0/{:020}.log", 0));
    let segment = fs::File::options().write(true).open(segment).unwrap();
    segment.set_len(150_000).unwrap();
    node.expect("restore --execute", 0, &["This continues"]);
    assert_records(&mut node.start());
}

#[test]
fn an_object_that_was_left_out_is_loaded_once_it_is_back() {
    skip_unless_barnabas!();
    let site = Site::new();
    let (mut node, packs) = lose_node(&site);
    let first = fs::read(&packs[0]).unwrap();
    spoil(&packs[..1]);
    let stuck = StuckRestore::at(&packs[3], &node.broker, "");
    let segment = node.broker.log_dir().join(format!("t-0/{:020}.log", 0));
    wait_until("two records are loaded", || {
        fs::metadata(&segment).is_ok_and(|it| it.len() > 200_000)
    });
    stuck.command.signal(Signal::SIGKILL);
    stuck.command.wait_for_exit(LIMIT);
    stuck.put_back(&packs[3]);
    fs::write(&packs[0], first).unwrap();
    assert_records(&mut node.restore("--allow-loss"));
}

#[test]
fn a_store_that_is_away_is_waited_for_and_not_taken_for_damage() {
    skip_unless_barnabas!();
    let site = Site::new();
    let (mut node, packs) = lose_node(&site);
    let stuck = StuckRestore::at(&packs[1], &node.broker, "");
    stuck.freeze(&packs[1]);
    site.store.take_away();
    stuck.command.signal(Signal::SIGCONT);
    wait_until("the restore waits", || {
        assert_eq!(stuck.command.exit(), None, "{}", stuck.command.output());
        stuck.command.output().contains("Waiting for the store")
    });
    site.store.bring_back();
    assert!(stuck.command.wait_for_exit(LIMIT).success());
    assert!(!stuck.command.output().contains("are lost"));
    assert_records(&mut node.start());
}

#[test]
fn a_store_that_cannot_be_written_ends_the_restore_before_the_download() {
    skip_unless_barnabas!();
    let site = Site::new();
    let (node, _) = lose_node(&site);
    std::os::unix::fs::symlink("nowhere", site.store.path().join("backup/restores")).unwrap();
    node.expect("restore --execute", 1, &["cannot be recorded"]);
    assert_eq!(names_in(&node.broker.log_dir()), [""; 0]);
}

#[test]
fn only_one_of_several_commands_succeeds_and_the_others_can_join_it() {
    skip_unless_barnabas!();
    let site = Site::new();
    let (_, packs) = lose_node(&site);
    let options = site.options(&[("default.replication.factor", "3")]);
    let mut cluster = Cluster::prepare(&[(BrokerKind::Barnabas, Roles::Both); 3], &options);
    let metrics = MetricsEndpoint::enable(cluster.node_mut(1));
    expect_of(
        cluster.node(2),
        "restore --join",
        1,
        &["no restore to join"],
    );
    let start = |line| {
        [1, 2, 3].map(|id| RunningProgram::start(line, &mut command_of(cluster.node(id), line)))
    };
    let (restored, refused): (Vec<_>, Vec<_>) = (1..)
        .zip(start("restore --execute"))
        .partition(|(_, it)| it.wait_for_exit(LIMIT).success());
    assert_eq!(restored.len(), 1);
    let first = restored[0].0;
    for (id, command) in refused {
        let output = command.output();
        assert!(
            output.contains(&format!("on node {first} has claimed")),
            "{output}"
        );
        expect_of(
            cluster.node(id),
            "restore --join --execute",
            0,
            &["are loaded"],
        );
    }
    expect_of(cluster.node(first), "restore --join", 1, &["is not empty"]);

    // No broker has anything left to download.
    spoil(&packs);
    cluster.start_all();
    assert_eq!(
        cluster.equal_replicas("t").log_end_offset,
        i64::from(RECORDS)
    );
    assert_records(&mut cluster.connect(cluster.leader("t", 0)));
    wait_for_cut(cluster.node(1), metrics);
}

#[test]
fn a_replaced_restore_fails_and_a_broker_that_joined_it_is_refused() {
    skip_unless_barnabas!();
    let site = Site::new();
    let (_, packs) = lose_node(&site);
    let nodes = [Roles::Both, Roles::Both, Roles::Broker].map(|it| (BrokerKind::Barnabas, it));
    let mut cluster = Cluster::prepare(&nodes, &site.options(&[]));
    let stuck = StuckRestore::at(&packs[3], cluster.node(1), "--brokers 1,2,3");
    stuck.freeze(&packs[3]);
    expect_of(cluster.node(3), "restore --join --execute", 0, &[]);
    let line = "restore --execute --brokers 1,2,3";
    expect_of(
        cluster.node(2),
        line,
        1,
        &["node 1 has claimed", "--replace"],
    );
    expect_of(cluster.node(2), &format!("{line} --replace"), 0, &[]);
    stuck.command.signal(Signal::SIGCONT);
    assert!(!stuck.command.wait_for_exit(LIMIT).success());
    assert!(stuck.command.output().contains("node 2 has claimed"));

    fs::remove_dir_all(cluster.node(1).log_dir()).unwrap();
    cluster.start_nodes(&[2, 1]);
    cluster.launch(&[3]);
    let (_, output) = cluster.node_mut(3).wait_for_exit();
    assert!(output.contains("is not empty"), "{output}");
}

#[test]
fn a_broker_is_refused_if_it_has_loaded_an_object_that_the_restore_leaves_out() {
    skip_unless_barnabas!();
    let site = Site::new();
    let (_, packs) = lose_node(&site);
    let nodes = [Roles::Both, Roles::Broker].map(|it| (BrokerKind::Barnabas, it));
    let options = site.options(&[("default.replication.factor", "2"), SHORT_SESSION]);
    let mut cluster = Cluster::prepare(&nodes, &options);
    let stuck = StuckRestore::at(&packs[1], cluster.node(1), "--brokers 1,2");
    stuck.command.signal(Signal::SIGKILL);
    stuck.command.wait_for_exit(LIMIT);
    stuck.put_back(&packs[1]);
    expect_of(cluster.node(2), "restore --join --execute", 0, &[]);
    spoil(&packs[2..3]);
    let line = "restore --execute --brokers 1,2 --allow-loss";
    expect_of(
        cluster.node(1),
        line,
        0,
        &["This continues", "offsets 2 to 2"],
    );

    cluster.launch(&[1, 2]);
    let (_, output) = cluster.node_mut(2).wait_for_exit();
    assert!(output.contains("its replicas differ"), "{output}");
    fs::remove_dir_all(cluster.node(2).log_dir()).unwrap();
    cluster.start_nodes(&[2]);
    assert_eq!(cluster.equal_replicas("t").values().len(), 3);
}

#[test]
fn a_broker_that_cannot_join_for_a_lost_object_loads_the_rest_at_its_start() {
    skip_unless_barnabas!();
    let site = Site::new();
    let (_, packs) = lose_node(&site);
    let nodes = [Roles::Both, Roles::Broker].map(|it| (BrokerKind::Barnabas, it));
    let options = site.options(&[("default.replication.factor", "2")]);
    let mut cluster = Cluster::prepare(&nodes, &options);
    spoil(&packs[2..3]);
    let line = "restore --execute --brokers 1,2 --allow-loss";
    expect_of(cluster.node(1), line, 0, &["offsets 2 to 2"]);
    let advice = "needs --allow-loss, if it does not have that already";
    expect_of(cluster.node(2), "restore --join --execute", 1, &[advice]);
    cluster.start_all();
    assert_eq!(cluster.equal_replicas("t").values().len(), 3);
}

#[test]
fn a_store_without_cuts_is_told_apart_from_one_without_a_backup() {
    skip_unless_barnabas!();
    let site = Site::new();
    let (node, _) = lose_node(&site);
    fs::remove_dir_all(site.store.path().join("backup/cuts")).unwrap();
    node.expect("restore", 1, &["the objects in backup/cuts were deleted"]);
    fs::remove_dir_all(site.store.path().join("backup/packs")).unwrap();
    node.expect("restore", 1, &["has no backup"]);
}

#[test]
fn a_former_cluster_that_goes_on_keeps_the_cut_of_a_restore() {
    skip_unless_barnabas!();
    let site = Site::new();
    let (mut former, packs) = {
        let mut former = site.prepare(&[]);
        let client = &mut former.start();
        // This cut is there to expire.
        former.wait_for_cut();
        client.create_topic("t", 1);
        client.produce("t", -1, &[&value(0)]);
        former.wait_for_cut();
        former.broker.stop();
        (former, site.objects("packs"))
    };
    let chosen = site.objects("cuts").pop().unwrap();
    let mut node = site.prepare(&[]);
    let stuck = StuckRestore::at(&packs[0], &node.broker, &format!("--at {}", now_ms()));
    stuck.freeze(&packs[0]);

    former.broker.set_option("backup.retention.ms", "0");
    delete_topic(&mut former.start(), "t");
    former.wait_for_cut();
    former.broker.wait_until("all other cuts have expired", || {
        let cuts = site.objects("cuts");
        cuts.len() == 2 && cuts[0] == chosen && former.broker.output().contains("deleted expired")
    });
    former.broker.stop();
    stuck.command.signal(Signal::SIGCONT);
    assert!(
        stuck.command.wait_for_exit(LIMIT).success(),
        "{}",
        stuck.command.output()
    );
    assert_eq!(node.start().fetch("t", 0).len(), 1);
}

#[cfg(feature = "later-tiers")]
mod release {
    use std::time::Duration;

    use protocol_tests::link::Link;
    use protocol_tests::minio::{self, Minio};
    use protocol_tests::skip;
    use protocol_tests::wait::pause;

    use super::*;

    #[test]
    fn three_kills_and_two_minutes_without_the_bucket_repeat_little_of_the_download() {
        const BATCHES: usize = 250;
        const BATCH_BYTES: usize = 1_000_000;
        const BYTES: usize = BATCHES * BATCH_BYTES;
        skip_unless_barnabas!();
        let Some(store) = Minio::start() else {
            return skip("MinIO is not installed");
        };
        let site = Site::new();
        let link = Link::to(&store.address());
        let mut node = site.prepare(&[]);
        minio::set_bucket_and_keys(&mut node.broker, &link.address());
        let client = &mut node.start();
        client.create_topic("t", 1);
        for _ in 0..BATCHES {
            client.produce("t", -1, &[&vec![7; BATCH_BYTES]]);
        }
        node.wait_for_cut();
        node.destroy();

        let earlier = link.returned_bytes();
        let downloaded = || link.returned_bytes() - earlier;
        link.set_rate(Some(20_000_000));
        let start_until = |bytes| {
            let command = &mut command_of(&node.broker, "restore --execute");
            let command = RunningProgram::start("restore", command);
            wait_until("the download advances", || downloaded() > bytes);
            command
        };
        for fifths in 1..=3 {
            let command = start_until(BYTES / 5 * fifths);
            command.signal(Signal::SIGKILL);
            assert!(!command.wait_for_exit(LIMIT).success());
        }
        let command = start_until(BYTES / 5 * 4);
        link.cut();
        pause(Duration::from_secs(120));
        link.restore();
        assert!(
            command.wait_for_exit(LIMIT).success(),
            "{}",
            command.output()
        );
        let client = &mut node.start();
        assert_eq!(client.end_offset("t", 0), i64::try_from(BATCHES).unwrap());
        let ratio = downloaded() as f64 / BYTES as f64;
        println!("the restore has downloaded {ratio:.2} times the records");
        assert!(ratio <= 1.2);
    }
}
