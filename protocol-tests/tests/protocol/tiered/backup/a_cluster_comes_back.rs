//! `barnabas restore` after the loss of all disks.

use std::fs;
use std::process::Command;

use kafka_protocol::messages::DescribeUserScramCredentialsRequest;
use nix::sys::signal::Signal;
use protocol_tests::acls::{self, ALLOW_EVERYONE, AUTHORIZER, acl};
use protocol_tests::broker::{BrokerKind, binary, free_port};
use protocol_tests::cluster::{Cluster, Roles};
use protocol_tests::console::Console;
use protocol_tests::installation::tests_dir;
use protocol_tests::log_dirs::{extract, files_below};
use protocol_tests::metrics::MetricsEndpoint;
use protocol_tests::process::{RunningProgram, run};
use protocol_tests::registry::{Registry, numbered_schema};
use protocol_tests::share::{self, ACCEPT, Member, QUICK_GROUPS, Session};
use protocol_tests::skip_unless_barnabas;
use protocol_tests::topics::{create_topic, delete_records, delete_topic};
use protocol_tests::transactions::{
    TransactionVersion, TransactionalProducer, read_committed, stable_offset,
};
use protocol_tests::users::create_user;
use protocol_tests::wait::{LIMIT, wait_until};
use protocol_tests::wire::{Connection, now_ms, str_bytes};
use serde_json::json;

use super::site::{EAGERLY_COMPACTED, Site, put, table, wait_for_cut};
use crate::tiered::numbered::{assert_log, create_with_remote_part, write};
use crate::tiered::reads::{EARLIEST_LOCAL, LATEST, wait_for_offset};
use crate::tiered::store::{command_of, expect_of};

const TOPIC_AUTHORIZATION_FAILED: i16 = 29;

#[test]
fn a_single_node_returns_with_all_that_it_had() {
    skip_unless_barnabas!();
    let site = Site::new();
    let mut node = site.prepare(&[&[AUTHORIZER, ALLOW_EVERYONE], QUICK_GROUPS].concat());
    let registry = Registry::enable(&mut node.broker);
    let console = Console::enable(&mut node.broker);
    let client = &mut node.start();
    create_with_remote_part(client);
    let jobs = (client.create_topic("jobs", 1), 0);
    client.produce("jobs", -1, &[b"deleted", b"done", b"waiting"]);
    assert_eq!(delete_records(client, "jobs", 1).0, 0);
    share::set_group_options(client, "workers", &[share::EARLIEST]);
    let member = Member::join(client, "workers", &["jobs"]);
    let mut session = Session::new(&node.broker, "workers", jobs);
    session.fetch_some();
    assert_eq!(session.close(&[(1..=1, ACCEPT)]), 0);
    member.leave(client);
    registry.wait_until_open();
    let schema = registry.register("t-value", &numbered_schema(1));
    create_user(client, "bookkeeper", "secret");
    client.create_topic("closed", 1);
    acls::create(client, [acl("Deny Write Topic closed")]);
    let users = DescribeUserScramCredentialsRequest::default().with_users(None);
    let former_users = client.call(0, &users).results;
    node.wait_for_cut();
    console.wait_for("cluster", json!({}), |it| it["backup"]["ageMs"].is_u64());
    let lost_schema = {
        site.store.take_away();
        registry.register("lost", &numbered_schema(2))
    };
    node.destroy();
    site.store.bring_back();
    for file in files_below(&site.store.path()) {
        assert!(!String::from_utf8_lossy(&fs::read(file).unwrap()).contains("bookkeeper"));
    }

    node.expect(
        "restore",
        0,
        &[
            "jobs: 1..3",
            "t: 0..10",
            "1 user and 1 ACL",
            "Nothing was changed",
        ],
    );
    node.expect(
        "restore --execute --override authorizer.class.name=",
        1,
        &["open to all"],
    );
    assert!(!node.broker.log_dir().exists());
    let client = &mut node.restore("");
    assert_log(client, 0..10);
    assert_eq!(client.start_offset("jobs"), 1);
    assert_eq!(
        Session::new(&node.broker, "workers", jobs)
            .fetch_some()
            .records,
        [(2, "waiting".into())]
    );
    registry.wait_until_open();
    assert_eq!(registry.register("t-value", &numbered_schema(1)), schema);
    assert_ne!(registry.register("new", &numbered_schema(3)), lost_schema);
    assert_eq!(
        (former_users.len(), client.call(0, &users).results),
        (1, former_users)
    );
    assert_eq!(
        client.try_produce("closed", b"x"),
        TOPIC_AUTHORIZATION_FAILED
    );
    write(client, 10..13);
    wait_for_offset(client, EARLIEST_LOCAL, 12);
    node.expect("tiered compare", 0, &[]);
    node.expect("backup verify", 0, &["is intact"]);
}

#[test]
fn a_user_logs_in_with_its_rights_after_a_clean_stop_between_two_cuts() {
    skip_unless_barnabas!();
    let site = Site::new();
    let secured = format!("127.0.0.1:{}", free_port());
    let mut node = site.prepare(&[
        AUTHORIZER,
        ("super.users", "User:ANONYMOUS"),
        ("sasl.enabled.mechanisms", "SCRAM-SHA-256"),
        ("backup.interval.ms", "3600000"),
    ]);
    let listeners = format!(
        "PLAINTEXT://{},SASL_PLAINTEXT://{secured}",
        node.broker.bootstrap()
    );
    node.broker.set_option("listeners", &listeners);
    let client = &mut node.start();
    node.broker.wait_for_log("the backup is up to date");
    create_user(client, "clerk", "secret");
    client.create_topic("allowed", 1);
    client.create_topic("hidden", 1);
    acls::create(
        client,
        [acl("Allow Describe Topic allowed").with_principal(str_bytes("User:clerk"))],
    );
    node.broker.stop();
    fs::remove_dir_all(node.broker.log_dir()).unwrap();
    node.restore("");

    let file = node.broker.directory().join("clerk.properties");
    let properties = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-256\nsasl.jaas.config=\
        org.apache.kafka.common.security.scram.ScramLoginModule required username=clerk password=secret;";
    fs::write(&file, properties).unwrap();
    let mut list = Command::new(binary());
    list.args([
        "topics",
        "--list",
        "--bootstrap-server",
        &secured,
        "--command-config",
    ]);
    assert_eq!(
        run("topics", list.arg(file), b"", LIMIT)
            .expect_success()
            .text(),
        "allowed\n"
    );
}

#[test]
fn transfers_are_whole_and_deleted_keys_stay_deleted_whenever_the_disk_is_lost() {
    skip_unless_barnabas!();
    let site = Site::new();
    let mut node = site.prepare(&[]);
    let mut client = node.start();
    client.create_topic("accounts", 2);
    create_topic(&mut client, "keys", EAGERLY_COMPACTED);
    let mut done = 0;
    for version in [
        TransactionVersion::V1,
        TransactionVersion::V2,
        TransactionVersion::V2,
    ] {
        let mut producer = TransactionalProducer::init(&mut client, "bank", version);
        let mut transfer = |client: &mut Connection, number: i64| {
            put(client, "keys", &number.to_string(), Some(&"x".repeat(400)));
            put(client, "keys", &(number - 1).to_string(), None);
            producer.send(client, "accounts", 0, &number.to_string());
            producer.send_offset(client, "tellers", "accounts", number + 1);
            producer.send(client, "accounts", 1, &number.to_string());
            producer.commit(client);
        };
        transfer(&mut client, done);
        node.wait_for_cut();
        let complete = || {
            site.objects("cuts")
                .iter()
                .filter(|it| it.extension().unwrap() == "complete")
                .count()
        };
        let cuts = complete();
        let mut next = done + 1;
        node.broker.wait_until("cuts fall between the steps", || {
            (next..next + 10).for_each(|number| transfer(&mut client, number));
            next += 10;
            complete() >= cuts + 3
        });
        node.destroy();

        client = node.restore("");
        let [debits, credits] = [0, 1].map(|it| read_committed(&mut client, "accounts", it));
        let count = i64::try_from(debits.values.len()).unwrap();
        assert!(count > done && !debits.is_blocked && !credits.is_blocked);
        assert_eq!(
            debits.values,
            Vec::from_iter((0..count).map(|it| it.to_string()))
        );
        assert_eq!(credits.values, debits.values);
        wait_until("the group is at the last transfer", || {
            stable_offset(&mut client, "tellers", "accounts") == Some(count)
        });
        let keys = Vec::from_iter(table(&mut client, "keys").into_keys());
        let is_recent =
            |key: &bytes::Bytes| [count - 1, count].iter().any(|it| *key == it.to_string());
        assert!(
            !keys.is_empty() && keys.iter().all(is_recent),
            "{keys:?} at {count}"
        );
        done = count;
    }
}

#[test]
fn a_restore_goes_back_to_a_time_and_can_be_undone() {
    skip_unless_barnabas!();
    let site = Site::new();
    let mut node = site.prepare(&[]);
    let client = &mut node.start();
    create_with_remote_part(client);
    node.wait_for_cut();
    let early = now_ms();
    node.wait_for_cut();
    write(client, 10..15);
    wait_for_offset(client, EARLIEST_LOCAL, 14);
    node.wait_for_cut();
    let late = now_ms();
    node.wait_for_cut();
    delete_topic(client, "t");
    node.wait_for_cut();
    for (time, end) in [(early, 10), (late, 15)] {
        node.destroy();
        let client = &mut node.restore(&format!("--at {time}"));
        write(client, end..end + 2);
        wait_for_offset(client, EARLIEST_LOCAL, end + 1);
        assert_log(client, 0..end + 2);
        node.wait_for_cut();
        node.expect("tiered compare", 0, &[]);
    }
    node.expect("restore --at 2020-01-01T00:00", 1, &["goes back only to"]);
}

#[test]
fn a_tiered_log_that_is_removed_before_the_first_start_is_loaded_all_the_same() {
    skip_unless_barnabas!();
    let site = Site::new();
    let mut node = site.prepare(&[]);
    create_with_remote_part(&mut node.start());
    node.wait_for_cut();
    node.destroy();
    node.expect("restore --execute", 0, &["is restored"]);
    fs::remove_dir_all(node.broker.log_dir().join("t-0")).unwrap();
    let client = &mut node.start();
    write(client, 10..11);
    assert_log(client, 0..11);
}

#[test]
fn one_node_becomes_three_and_these_become_one() {
    skip_unless_barnabas!();
    let site = Site::new();
    let mut node = site.prepare(&[]);
    let client = &mut node.start();
    create_with_remote_part(client);
    node.wait_for_cut();
    node.destroy();

    let options = site.options(&[("default.replication.factor", "3")]);
    let mut cluster = Cluster::prepare(
        &[Roles::Both, Roles::Broker, Roles::Broker].map(|it| (BrokerKind::Barnabas, it)),
        &options,
    );
    let metrics = MetricsEndpoint::enable(cluster.node_mut(1));
    expect_of(
        cluster.node(1),
        "restore --brokers 1,2,3 --execute",
        0,
        &["its brokers 1,2,3"],
    );
    cluster.start_nodes(&[1, 2]);
    // A broker that cannot load its replicas must not lead them empty.
    let other_key = Site::new().key;
    fs::write(&other_key, "x".repeat(40)).unwrap();
    cluster
        .node_mut(3)
        .set_option("backup.key.file", other_key.path().to_str().unwrap());
    cluster.launch(&[3]);
    assert!(
        cluster
            .node_mut(3)
            .wait_for_exit()
            .1
            .contains("cannot load its replicas")
    );
    cluster
        .node_mut(3)
        .set_option("backup.key.file", site.key.path().to_str().unwrap());
    cluster.restart(3);
    cluster.wait_until_in_sync("t");
    cluster.create_topic("strict", 1, 3, &[("min.insync.replicas", "2")]);
    for (end, leader) in [(10, 3), (12, 1)] {
        cluster.move_partition("t", &[leader]);
        cluster.wait_until_in_sync("t");
        let client = &mut cluster.connect(leader);
        wait_for_offset(client, LATEST, end);
        write(client, end..end + 2);
        assert_log(client, 0..end + 2);
    }
    wait_for_cut(cluster.node(1), metrics);
    drop(cluster);

    let client = &mut node.restore("");
    assert_log(client, 0..14);
    assert_eq!(client.produce("strict", -1, &[b"alone"]), 0);
    node.wait_for_cut();
}

#[test]
fn an_existing_large_log_is_saved_and_its_killed_restore_is_repeated() {
    skip_unless_barnabas!();
    let site = Site::new();
    let mut node = site.prepare(&[("backup.enable", "false")]);
    let client = &mut node.start();
    create_topic(client, "large", &[("segment.bytes", "20000000")]);
    for byte in 0..80 {
        client.produce("large", -1, &[&vec![byte; 900_000]]);
    }
    node.broker.stop();
    node.broker.set_option("backup.enable", "true");
    let client = &mut node.start();
    node.wait_for_cut();
    client.produce("large", -1, &[&vec![80; 900_000]]);
    node.wait_for_cut();
    node.destroy();

    // With its last object damaged, the command cannot finish before the kill.
    let last = site.objects("packs").pop().unwrap();
    let content = fs::read(&last).unwrap();
    fs::write(&last, vec![0; content.len()]).unwrap();
    let command = RunningProgram::start(
        "restore",
        &mut command_of(&node.broker, "restore --execute"),
    );
    wait_until("it shows progress", || command.output().contains("Loaded"));
    command.signal(Signal::SIGKILL);
    command.wait_for_exit(LIMIT);
    node.expect("start", 1, &["has not finished"]);
    fs::write(&last, content).unwrap();
    let client = &mut node.restore("");
    for byte in 0..=80 {
        assert!(client.fetch("large", byte.into())[0] == (byte.into(), vec![byte; 900_000].into()));
    }
}

#[test]
fn a_backup_of_the_first_format_is_restored_and_continued() {
    skip_unless_barnabas!();
    let site = Site::new();
    extract(
        &tests_dir().join("fixtures/tiered/backup.tar.gz"),
        &site.store.path(),
    );
    let mut node = site.prepare(&[]);
    for end in [10, 11] {
        let client = &mut node.restore("");
        write(client, end..end + 1);
        assert_log(client, 0..end + 1);
        node.wait_for_cut();
        node.destroy();
    }
}

#[cfg(feature = "later-tiers")]
mod second {
    use super::*;

    #[test]
    fn with_acls_the_broker_beside_the_active_controller_completes_cuts() {
        skip_unless_barnabas!();
        let site = Site::new();
        let options = site.options(&[("controller.quorum.fetch.timeout.ms", "2000")]);
        let mut cluster =
            acls::prepare_cluster(&[(BrokerKind::Barnabas, Roles::Both); 3], &options);
        let metrics = MetricsEndpoint::enable(cluster.node_mut(1));
        cluster.start_all();
        wait_for_cut(cluster.node(1), metrics);
        cluster.move_partition("__remote_log_metadata", &[cluster.active_controller()]);
        acls::create(&mut cluster.connect(1), [acl("Deny Describe Cluster")]);
        wait_for_cut(cluster.node(1), metrics);
    }
}
