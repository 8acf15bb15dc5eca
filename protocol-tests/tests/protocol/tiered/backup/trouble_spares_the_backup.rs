//! A store that fails or loses objects, wrong options, and clusters that must leave a backup alone.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;

use protocol_tests::cluster::{Cluster, Roles};
use protocol_tests::log_dirs::{compacted_up_to, copy_dir, files_below};
use protocol_tests::metrics::MetricsEndpoint;
use protocol_tests::process::run;
use protocol_tests::topics::{create_topic, delete_topic};
use protocol_tests::wait::{LIMIT, wait_until};
use protocol_tests::wire::Connection;
use protocol_tests::{BrokerKind, skip_unless_barnabas};

use super::site::{AGE, EAGERLY_COMPACTED, Node, Site, put, table, wait_for_cut};
use crate::tiered::numbered::{assert_log, create_with_remote_part, write};
use crate::tiered::store::{URL, command_of, expect_of, let_rounds_pass};

const NO_RETENTION: (&str, &str) = ("backup.retention.ms", "0");

/// A node whose backup has the offsets 0 to 9 of a tiered topic.
fn start_saved(site: &Site, options: &[(&str, &str)]) -> (Node, Connection) {
    let mut node = site.prepare(options);
    let mut client = node.start();
    create_with_remote_part(&mut client);
    node.wait_for_cut();
    (node, client)
}

fn contents(site: &Site) -> Vec<(Vec<u8>, PathBuf)> {
    files_below(&site.store.path())
        .into_iter()
        .map(|it| (fs::read(&it).unwrap(), it))
        .collect()
}

#[test]
fn the_backup_catches_up_with_a_store_that_was_away_while_a_tombstone_went() {
    skip_unless_barnabas!();
    let site = Site::new();
    let (mut node, mut client) = start_saved(&site, &[]);
    create_topic(&mut client, "keys", EAGERLY_COMPACTED);
    put(&mut client, "keys", "deleted", Some("value"));
    node.wait_for_cut();
    site.store.take_away();
    write(&mut client, 10..12);
    put(&mut client, "keys", "deleted", None);
    wait_until("the tombstone is gone", || {
        put(&mut client, "keys", "kept", Some(&"x".repeat(600)));
        compacted_up_to(&node.broker, "keys") > 2
            && client.fetch("keys", 0).first().is_some_and(|it| it.0 > 1)
    });
    node.broker.wait_for_log("the backup is not up to date");
    wait_until("the age rises", || node.metrics.scrape().value(AGE) > 1.0);
    site.store.bring_back();
    node.wait_for_cut();
    node.destroy();
    let client = &mut node.restore("");
    assert_log(client, 0..12);
    assert_eq!(Vec::from_iter(table(client, "keys").into_keys()), ["kept"]);
}

#[test]
fn damage_is_named_and_the_last_whole_cut_is_offered() {
    skip_unless_barnabas!();
    let site = Site::new();
    let (mut node, mut client) = start_saved(&site, &[]);
    client.create_topic("late", 1);
    client.produce("late", -1, &[b"lost"]);
    node.wait_for_cut();
    node.broker.kill();
    node.expect(
        "restore --execute",
        1,
        &[node.broker.log_dir().to_str().unwrap(), "is not empty"],
    );
    fs::remove_dir_all(node.broker.log_dir()).unwrap();
    let [cut, pack] = ["cuts", "packs"].map(|it| site.objects(it).pop().unwrap());
    let before = contents(&site);
    for object in [&cut, &pack, &site.store.object(8, ".log")] {
        let intact = fs::read(object).unwrap();
        let name = object.file_name().unwrap().to_str().unwrap();
        let mut changed = intact.clone();
        changed[70] ^= 1;
        for content in [&changed[..], &intact[..20], &[]] {
            fs::write(object, content).unwrap();
            for line in ["backup verify", "restore", "restore --execute"] {
                node.expect(line, 1, &[name, "is damaged"]);
            }
        }
        fs::write(object, intact).unwrap();
    }
    assert!(contents(&site) == before);

    fs::remove_file(pack).unwrap();
    let plan = run(
        "the plan",
        &mut command_of(&node.broker, "restore"),
        b"",
        LIMIT,
    )
    .stderr;
    let client = &mut node.restore(plan.split_once("Choose it with ").unwrap().1);
    assert_log(client, 0..10);
}

#[test]
fn a_missing_key_or_store_and_another_key_are_named() {
    skip_unless_barnabas!();
    let site = Site::new();
    for (option, value) in [
        (URL, ""),
        ("backup.key.file", ""),
        ("backup.key.file", "/dev/null"),
    ] {
        site.prepare(&[(option, value)])
            .expect("check", 1, &[option]);
    }
    let (mut node, _) = start_saved(&site, &[]);
    node.broker.stop();
    // A cluster that has lost its key with its disks must not begin again beside the backup.
    site.prepare(&[("backup.key.file", "")])
        .expect("start", 1, &["barnabas restore"]);
    let cuts = site.objects("cuts");
    fs::write(&site.key, "x".repeat(40)).unwrap();
    node.expect(
        "restore",
        1,
        &["another key", site.key.path().to_str().unwrap()],
    );
    write(&mut node.start(), 10..11);
    node.broker.wait_for_log("another key");
    assert_eq!(
        (node.metrics.scrape().value(AGE), site.objects("cuts")),
        (f64::INFINITY, cuts)
    );
}

#[test]
fn an_empty_node_a_rehearsal_and_the_former_cluster_change_nothing() {
    skip_unless_barnabas!();
    let site = Site::new();
    let (mut former, _) = start_saved(&site, &[NO_RETENTION]);
    former.broker.stop();
    let before = contents(&site);
    let mut node = site.prepare(&[NO_RETENTION]);
    node.broker.launch();
    let (status, output) = node.broker.wait_for_exit();
    assert!(
        !status.success() && output.contains("Restore it with `barnabas restore`"),
        "{output}"
    );
    node.broker.set_option("backup.enable", "false");
    node.start().create_topic("t", 1);
    node.broker.stop();
    node.broker.set_option("backup.enable", "true");
    node.start();
    node.broker
        .wait_for_log("not up to date: the store has the backup of another");
    node.destroy();
    let client = &mut node.restore("--rehearse");
    write(client, 10..13);
    assert_log(client, 0..13);
    node.expect("tiered take-over --execute", 1, &["rehearsal"]);
    delete_topic(client, "t");
    let_rounds_pass();
    node.destroy();
    assert!(contents(&site) == before);

    node.broker.set_option(NO_RETENTION.0, "86400000");
    write(&mut node.restore(""), 10..12);
    node.wait_for_cut();
    node.destroy();
    let before = contents(&site);
    delete_topic(&mut former.start(), "t");
    former.broker.wait_for_log("the backup is not up to date");
    assert!(contents(&site) == before);
    assert_log(&mut node.restore(""), 0..12);

    // If the restore was a mistake, the former cluster gets its backup back.
    node.destroy();
    former.expect("tiered take-over --execute", 0, &[]);
    Connection::open(&former.broker).create_topic("later", 1);
    former.wait_for_cut();
    node.expect("restore", 0, &["later: 0..0"]);
}

#[test]
fn a_deleted_topic_leaves_the_store_and_then_the_cluster_rests() {
    skip_unless_barnabas!();
    let site = Site::new();
    let (mut node, mut client) = start_saved(&site, &[("backup.retention.ms", "300")]);
    for (topic, bytes) in [("kept", 10), ("erased", 100_000)] {
        client.create_topic(topic, 1);
        client.produce(topic, -1, &[&vec![1; bytes]]);
    }
    node.wait_for_cut();
    delete_topic(&mut client, "erased");
    delete_topic(&mut client, "t");
    node.broker
        .wait_until("only one cut with the kept record is left", || {
            let bytes = site
                .objects("packs")
                .into_iter()
                .map(|it| fs::metadata(it).map_or(0, |it| it.len()));
            bytes.sum::<u64>() < 300
                && site.objects("cuts").len() == 1
                && site.store.segments().is_empty()
        });
    let cuts = site.objects("cuts");
    (0..3).for_each(|_| node.wait_for_cut());
    assert_eq!(site.objects("cuts"), cuts);

    // The next sweep finds the loss.
    fs::remove_dir_all(site.store.path().join("backup/packs")).unwrap();
    client.produce("kept", -1, &[b"second"]);
    node.broker.wait_for_log("the backup has lost objects");
    node.wait_for_cut();
    node.destroy();
    assert_eq!(node.restore("").fetch("kept", 0).len(), 2);
}

#[test]
fn the_cuts_of_a_copy_of_the_disks_are_not_continued_by_its_original() {
    skip_unless_barnabas!();
    let site = Site::new();
    let mut original = site.prepare(&[]);
    let mut copy = site.prepare(&[]);
    original.start().create_topic("orders", 1);
    original.wait_for_cut();
    original.broker.stop();
    copy_dir(&original.broker.log_dir(), &copy.broker.log_dir());
    copy.start().produce("orders", -1, &[b"of the copy"]);
    copy.wait_for_cut();
    copy.destroy();
    original
        .start()
        .produce("orders", -1, &[b"of the original"]);
    original.broker.wait_for_log("the backup is not up to date");
    original.expect("tiered take-over --execute", 0, &[]);
    original.wait_for_cut();
    original.destroy();
    assert_eq!(
        original.restore("").fetch("orders", 0),
        [(0, "of the original".into())]
    );
}

#[test]
fn a_wiped_backup_is_noticed_at_the_next_cut() {
    skip_unless_barnabas!();
    let site = Site::new();
    let mut node = site.prepare(&[]);
    let client = &mut node.start();
    client.create_topic("t", 1);
    write(client, 0..2);
    node.wait_for_cut();
    fs::remove_dir_all(site.store.path().join("backup")).unwrap();
    write(client, 2..4);
    node.wait_for_cut();
    node.expect("backup verify", 0, &[]);
}

#[test]
fn a_damaged_batch_on_the_disk_is_reported_and_does_not_fill_the_store() {
    skip_unless_barnabas!();
    let site = Site::new();
    let mut node = site.prepare(&[NO_RETENTION]);
    let client = &mut node.start();
    client.create_topic("t", 1);
    for _ in 0..3 {
        client.produce("t", -1, &[&vec![0; 700_000]]);
    }
    node.wait_for_cut();
    let segment = node.broker.log_dir().join(format!("t-0/{:020}.log", 0));
    let segment = fs::File::options().write(true).open(segment).unwrap();
    segment.write_all_at(b"damage", 2_000_000).unwrap();
    // Only a cluster that has changed renews its copies.
    client.create_topic("later", 1);
    node.broker
        .wait_for_log("deleted records stay in the backup");
    node.wait_for_cut();
    let packs = site.objects("packs");
    node.wait_for_cut();
    assert!(site.objects("packs").iter().all(|it| packs.contains(it)));
    node.expect("backup verify", 0, &[]);
}

#[test]
fn incomplete_cuts_expire_and_leave_the_last_complete_one_whole() {
    skip_unless_barnabas!();
    let site = Site::new();
    let nodes = [Roles::Both, Roles::Broker].map(|it| (BrokerKind::Barnabas, it));
    let mut cluster = Cluster::prepare(
        &nodes,
        &site.options(&[
            NO_RETENTION,
            (
                "rlmm.config.remote.log.metadata.topic.replication.factor",
                "1",
            ),
            ("rlmm.config.remote.log.metadata.topic.min.isr", "1"),
        ]),
    );
    let metrics = MetricsEndpoint::enable(cluster.node_mut(1));
    cluster.node_mut(1).restart();
    wait_for_cut(cluster.node(1), metrics);
    cluster.node_mut(2).restart();
    for (topic, broker) in [("saved", 1), ("later", 1), ("offline", 2)] {
        cluster.create_topic_on(topic, &[&[broker]], &[]);
    }
    let client = &mut cluster.connect(1);
    client.produce("saved", -1, &[b"record"]);
    wait_for_cut(cluster.node(1), metrics);
    cluster.node_mut(2).stop();
    cluster.node(1).wait_for_log("the backup is not up to date");
    delete_topic(client, "saved");
    let mut seen = BTreeSet::new();
    cluster.wait_until("five further cuts", || {
        client.produce("later", -1, &[b"record"]);
        seen.extend(site.objects("cuts").pop());
        seen.len() > 5
    });
    cluster.wait_until("two cuts are left", || site.objects("cuts").len() == 2);
    expect_of(
        cluster.node(1),
        "restore --topic other",
        1,
        &["--allow-incomplete also searches"],
    );
    cluster.node_mut(1).kill();
    assert_eq!(site.prepare(&[]).restore("").fetch("saved", 0).len(), 1);
}

#[cfg(feature = "later-tiers")]
mod second {
    use protocol_tests::log_dirs::SmallFileSystem;
    use protocol_tests::topics::delete_records;

    use super::*;

    #[test]
    fn the_backup_catches_up_with_a_store_that_was_full_while_a_log_was_purged() {
        skip_unless_barnabas!();
        let site = Site::new();
        let Some(disk) = SmallFileSystem::mount(&site.store.path(), "4m") else {
            return;
        };
        let (mut node, mut client) = start_saved(&site, &[]);
        disk.fill();
        write(&mut client, 10..20);
        node.broker.wait_for_log("the backup is not up to date");
        assert_eq!(delete_records(&mut client, "t", 15).0, 0);
        node.expect("restore", 0, &["t: 0..10"]);
        disk.free();
        node.wait_for_cut();
        node.destroy();
        assert_log(&mut node.restore(""), 15..20);
    }

    #[test]
    fn a_store_that_is_full_after_a_restore_is_cleaned_up() {
        skip_unless_barnabas!();
        let site = Site::new();
        let Some(disk) = SmallFileSystem::mount(&site.store.path(), "4m") else {
            return;
        };
        let mut node = site.prepare(&[]);
        let client = &mut node.start();
        client.create_topic("erased", 1);
        client.produce("erased", -1, &[&vec![1; 500_000]]);
        node.wait_for_cut();
        delete_topic(client, "erased");
        node.wait_for_cut();
        node.destroy();
        node.expect("restore --execute", 0, &["is restored"]);
        disk.fill();
        node.broker.set_option("backup.retention.ms", "1000");
        node.start();
        node.broker.wait_for_log("the backup is up to date");
    }
}

#[cfg(feature = "later-tiers")]
mod release {
    use std::time::Duration;

    use protocol_tests::link::Link;
    use protocol_tests::minio::{self, Minio};
    use protocol_tests::skip;

    use super::*;

    #[test]
    fn a_bucket_that_hangs_is_logged_before_its_requests_fail() {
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
        node.wait_for_cut();
        link.set_delay(Duration::from_secs(3600));
        write(client, 0..2);
        node.broker
            .wait_for_log("not up to date: a cut is still waiting for the store");
        link.set_delay(Duration::ZERO);
        link.reset();
        node.wait_for_cut();
        node.destroy();
        assert_log(&mut node.restore(""), 0..2);
    }
}
