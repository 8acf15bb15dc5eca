//! The stored clusters of earlier releases, whose contents `protocol_tests::stored_cluster` describes.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use protocol_tests::broker::{binary, free_port, without_kafka_variables};
use protocol_tests::built_in_tools::run_built_in_tool;
use protocol_tests::cluster::Cluster;
use protocol_tests::log_dirs::{extract, extract_to_log_dir, paths_in, utf8};
use protocol_tests::metrics::MetricsEndpoint;
use protocol_tests::process::run;
use protocol_tests::registry::{Registry, numbered_schema};
use protocol_tests::share::{STATE_TOPIC, Session};
use protocol_tests::stored_cluster::{
    OFFSET, PASSWORD, PHASES, QUEUE, TOPICS, archive, backup, coordinator_of, describe, end,
    has_metadata_snapshot, leader_of, prepare_cluster, schemas, tiered, topic_of, transactions,
    use_dynamic_voters, version_of, wait_until_in_sync,
};
use protocol_tests::transactions::{
    GROUP, TRANSACTION, TransactionVersion, TransactionalProducer, describe_transaction,
    read_committed, stable_offset,
};
use protocol_tests::wire::{metadata, produce};
use protocol_tests::{skip_unless_barnabas, streams};

use super::{LIMIT, assert_format_is_kept, contents_below, releases_dir};

/// The release whose cluster has static voters, and only topics, options and transactions.
const FIRST_RELEASE: &str = "a9cb003";

/// The releases whose clusters have neither tiered topics nor schemas.
const WITHOUT_STORE: [&str; 2] = [FIRST_RELEASE, "7f404fc"];

/// The releases whose stores have neither a backup nor a mark.
const WITHOUT_BACKUP: [&str; 3] = [FIRST_RELEASE, "7f404fc", "1fd2ffe0"];

/// The user `early` with its password.
const LOGIN: &str = "Authorization: Basic ZWFybHk6c2VjcmV0";

/// The key of a control record that aborts a transaction, as `describe` prints it.
const ABORT_MARKER: &str = r" \x00\x00\x00\x00 ";

const TOPIC_AUTHORIZATION_FAILED: i16 = 29;

#[test]
fn the_cluster_of_each_release_opens_with_all_its_transactions() {
    skip_unless_barnabas!();
    let releases = paths_in(&releases_dir().join("clusters"));
    assert!(releases.len() >= 4, "clusters are missing: {releases:?}");
    for release in releases {
        let mut cluster = prepare_cluster();
        let is_complete = !release.ends_with(FIRST_RELEASE);
        let _addresses = is_complete.then(|| use_dynamic_voters(&mut cluster));
        let logins = add_login_listeners(&mut cluster);
        for id in cluster.ids() {
            extract_to_log_dir(&archive(&release, id), cluster.node(id));
            assert!(has_metadata_snapshot(&cluster, id));
        }
        let has_store = !WITHOUT_STORE.iter().any(|it| release.ends_with(it));
        let store = has_store.then(|| tiered::Store::enable(&mut cluster));
        let mut registries = Vec::new();
        if let Some(store) = &store {
            extract(&tiered::archive(&release), &store.path());
            let enabled = schemas::enable(&mut cluster);
            registries.extend(enabled.iter().map(|it| it.with_header(LOGIN)));
        }
        let metrics = has_backup(&release).then(|| enable_backup(&mut cluster));
        let before = files_of(&cluster);
        cluster.start_all();
        wait_until_in_sync(&cluster);

        let stored = stored_lines(&release);
        let mut read = describe(&cluster);
        if has_store {
            read.extend(describe_store_and_schemas(&cluster, &registries));
        }
        let lost: Vec<_> = stored.difference(&read).collect();
        let new: Vec<_> = read.difference(&stored).collect();
        assert!(
            lost.is_empty() && new.is_empty(),
            "{release:?}\nlost: {lost:#?}\nnew: {new:#?}"
        );

        end_open_transactions(&cluster);
        check_outcomes(&cluster);
        check_new_producer_id(&cluster);
        if has_store {
            check_new_remote_records(&cluster);
            check_new_schema_id(&registries);
        }
        if let Some(metrics) = &metrics {
            // Only a cluster that has recognized the mark of its store saves further cuts.
            backup::wait_for_cut(&cluster, metrics);
            run_on_first_node(&cluster, &["backup", "verify"]);
        }
        if is_complete {
            for phase in PHASES {
                check_access_rules(&cluster, &logins, phase);
                check_groups(&cluster, phase);
            }
            check_voters(&cluster);
        }
        for id in cluster.ids() {
            cluster.kill(id);
        }
        assert_format_is_kept(&before, &files_of(&cluster));
    }
}

#[test]
fn the_backup_of_each_release_is_restored() {
    skip_unless_barnabas!();
    let mut releases = paths_in(&releases_dir().join("clusters"));
    releases.retain(|it| has_backup(it));
    assert!(!releases.is_empty(), "no release has a backup");
    for release in releases {
        let stored = stored_lines(&release);
        let cluster_id = stored
            .iter()
            .find_map(|it| it.strip_prefix("node 1: cluster "));
        let mut cluster = prepare_cluster();
        for id in cluster.ids() {
            cluster
                .node_mut(id)
                .set_option("cluster.id", cluster_id.unwrap());
            // A new leader refuses the registrations of other users until it has loaded its ACLs.
            cluster
                .node_mut(id)
                .set_option("super.users", "User:ANONYMOUS");
        }
        let logins = add_login_listeners(&mut cluster);
        let store = tiered::Store::enable(&mut cluster);
        extract(&tiered::archive(&release), &store.path());
        let registries = schemas::enable(&mut cluster);
        let registries = Vec::from_iter(registries.iter().map(|it| it.with_header(LOGIN)));
        let metrics = enable_backup(&mut cluster);
        run_on_first_node(&cluster, &["backup", "verify"]);
        run_on_first_node(&cluster, &["restore", "--execute"]);
        cluster.start_all();
        wait_until_in_sync(&cluster);

        check_restored_transactions(&cluster, &stored);
        let mut read = describe(&cluster);
        read.extend(describe_store_and_schemas(&cluster, &registries));
        let lost = stored.difference(&read).filter(|it| is_restored(it));
        let new = read.difference(&stored).filter(|it| is_restored(it));
        // The restore appends a marker for each open transaction.
        let new = new.filter(|it| !it.contains(ABORT_MARKER));
        let lost = Vec::from_iter(lost);
        let new = Vec::from_iter(new);
        assert!(
            lost.is_empty() && new.is_empty(),
            "{release:?}\nlost: {lost:#?}\nnew: {new:#?}"
        );

        for phase in PHASES {
            assert!(
                logins.iter().all(|it| logs_in(it, phase, PASSWORD)),
                "{phase}"
            );
        }
        check_new_remote_records(&cluster);
        backup::wait_for_cut(&cluster, &metrics);
    }
}

/// Whether a line of `contents.txt` is the same after a restore. Voters, transactional ids and the topic
/// that lists remote segments are new, and the logs end with further markers.
fn is_restored(line: &str) -> bool {
    let is_replaced = ["voter ", "transaction ", "log "]
        .iter()
        .any(|it| line.starts_with(it));
    !is_replaced && !line.contains(": partition __remote_log_metadata ")
}

/// Checks that only the transactions that were committed before the last cut are visible.
fn check_restored_transactions(cluster: &Cluster, stored: &BTreeSet<String>) {
    let ids = stored
        .iter()
        .filter_map(|it| it.strip_prefix("transaction ")?.split(' ').next());
    let ids = Vec::from_iter(ids);
    let is_committed = |id: &str| id.contains(".commit.");
    for topic in TOPICS {
        let committed = ids
            .iter()
            .copied()
            .filter(|id| topic_of(id) == topic && is_committed(id));
        let mut expected: Vec<&str> = committed.chain(PHASES).collect();
        let mut read = cluster.wait_for("the open transactions are aborted", || {
            Some(read_committed(&mut leader_of(cluster, topic), topic, 0))
                .filter(|it| !it.is_blocked)
        });
        expected.sort_unstable();
        read.values.sort_unstable();
        assert_eq!(read.values, expected);
    }
    for id in ids {
        let offset = cluster.wait_for("the offset is stable", || {
            stable_offset(&mut coordinator_of(cluster, GROUP, id), id, topic_of(id))
        });
        assert_eq!(offset, if is_committed(id) { OFFSET } else { -1 }, "{id}");
    }
}

fn has_backup(release: &Path) -> bool {
    !WITHOUT_BACKUP.iter().any(|it| release.ends_with(it))
}

fn enable_backup(cluster: &mut Cluster) -> Vec<MetricsEndpoint> {
    let ids = cluster.ids().into_iter();
    ids.map(|id| backup::enable(cluster.node_mut(id))).collect()
}

/// Runs a command with the file of node 1.
#[track_caller]
fn run_on_first_node(cluster: &Cluster, arguments: &[&str]) {
    let mut command = Command::new(binary());
    command
        .args(arguments)
        .arg("--config")
        .arg(cluster.node(1).write_properties());
    run(
        arguments[0],
        without_kafka_variables(&mut command),
        b"",
        LIMIT,
    )
    .expect_success();
}

fn stored_lines(release: &Path) -> BTreeSet<String> {
    let contents = fs::read_to_string(release.join("contents.txt")).unwrap();
    contents.lines().map(str::to_owned).collect()
}

fn describe_store_and_schemas(cluster: &Cluster, registries: &[Registry]) -> Vec<String> {
    tiered::wait_until_in_sync(cluster);
    cluster.wait_until_in_sync(schemas::TOPIC);
    let mut lines = tiered::describe(cluster);
    for registry in registries {
        lines.extend(schemas::describe(cluster, registry));
    }
    lines
}

/// Leaves out the local copies of remote segments, which a node deletes.
fn files_of(cluster: &Cluster) -> BTreeMap<PathBuf, Vec<u8>> {
    let files = |id| contents_below(&cluster.node(id).log_dir());
    let is_copy = |path: &str| {
        path.contains("/remote-log-index-cache/")
            || (path.contains("/tiered-") && path.ends_with(".log"))
    };
    let all = cluster.ids().into_iter().flat_map(files);
    all.filter(|(path, _)| !is_copy(utf8(path))).collect()
}

fn check_new_remote_records(cluster: &Cluster) {
    let before = tiered::describe(cluster);
    tiered::write(cluster, "new");
    let after = tiered::describe(cluster);
    assert!(before.iter().all(|it| after.contains(it)), "{after:#?}");
    let numbers = after
        .iter()
        .filter_map(|it| Some(it.split_once(" new-")?.1));
    assert_eq!(Vec::from_iter(numbers), ["0", "1", "2"].repeat(2));
}

fn check_new_schema_id(registries: &[Registry]) {
    for registry in registries {
        assert_eq!(registry.register("avro-early", &numbered_schema(1)), 2);
        let id = registry.register("avro-early", &numbered_schema(100));
        assert_eq!(id, schemas::HIGHEST_ID + 1);
        let latest = registry.get("/subjects/avro-early/versions/latest");
        assert_eq!(latest["version"], 3);
        assert_eq!(latest["schema"], numbered_schema(100));
    }
}

fn end_open_transactions(cluster: &Cluster) {
    let mut open = transactions(cluster);
    open.retain(|id, _| id.contains(".open-"));
    assert_eq!(open.len(), 12);
    for id in open.keys() {
        let client = &mut coordinator_of(cluster, TRANSACTION, id);
        let state = describe_transaction(client, id);
        assert_eq!(state.transaction_state.as_str(), "Ongoing", "{id}");
        let mut producer = TransactionalProducer::of_open_transaction(&state, version_of(id));
        end(client, &mut producer);
    }
}

/// Checks that exactly the records and offsets of committed transactions are visible.
fn check_outcomes(cluster: &Cluster) {
    let ids = transactions(cluster);
    for topic in TOPICS {
        let committed = |id: &&str| topic_of(id) == topic && id.contains("commit");
        let expected = ids.keys().map(String::as_str).filter(committed);
        let mut expected: Vec<&str> = expected.chain(["early", "late"]).collect();
        let mut read = read_committed(&mut leader_of(cluster, topic), topic, 0);
        expected.sort_unstable();
        read.values.sort_unstable();
        assert_eq!(read.values, expected);
        assert!(!read.is_blocked, "{topic}");
    }
    for id in ids.keys() {
        let offset = stable_offset(&mut coordinator_of(cluster, GROUP, id), id, topic_of(id));
        let expected = if id.contains("commit") { OFFSET } else { -1 };
        assert_eq!(offset, Some(expected), "{id}");
    }
}

fn check_new_producer_id(cluster: &Cluster) {
    let highest = transactions(cluster).into_values().max().unwrap();
    let client = &mut coordinator_of(cluster, TRANSACTION, "new");
    let producer = TransactionalProducer::init(client, "new", TransactionVersion::V2);
    assert!(producer.id.0 > highest, "{:?} is not new", producer.id);
}

/// Gives each node a listener for SCRAM, and returns their addresses.
fn add_login_listeners(cluster: &mut Cluster) -> Vec<String> {
    let addresses = cluster.ids().into_iter().map(|id| {
        let node = cluster.node_mut(id);
        let login = format!("127.0.0.1:{}", free_port());
        let plain = node.bootstrap();
        let controller = node.controller_address();
        let listeners = format!("PLAINTEXT://{plain},CONTROLLER://{controller},LOGIN://{login}");
        node.set_option("listeners", &listeners);
        let protocols = "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,LOGIN:SASL_PLAINTEXT";
        node.set_option("listener.security.protocol.map", protocols);
        node.set_option("sasl.enabled.mechanisms", "SCRAM-SHA-256");
        login
    });
    addresses.collect()
}

fn logs_in(address: &str, user: &str, password: &str) -> bool {
    let file = tempfile::NamedTempFile::new().unwrap();
    let properties = format!(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-256\n\
         sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required \
         username=\"{user}\" password=\"{password}\";\n"
    );
    fs::write(&file, properties).unwrap();
    let arguments = [
        "--bootstrap-server",
        address,
        "--command-config",
        utf8(file.path()),
        "--list",
    ];
    run_built_in_tool("topics", &arguments, b"").status == "0"
}

fn check_access_rules(cluster: &Cluster, logins: &[String], phase: &str) {
    for (id, address) in (1..).zip(logins) {
        assert!(logs_in(address, phase, PASSWORD), "{phase} at node {id}");
        let denied = cluster
            .connect(id)
            .call(12, &metadata(&format!("denied-{phase}")));
        assert_eq!(denied.topics[0].error_code, TOPIC_AUTHORIZATION_FAILED);
    }
    assert!(!logs_in(&logins[0], phase, "wrong"));
    let request = produce(TOPICS[0], 1, &[&[0; 1000]]);
    let response = leader_of(cluster, TOPICS[0]).call_as_client(phase, 9, &request);
    assert!(response.throttle_time_ms > 0, "{phase} has no quota");
}

fn check_groups(cluster: &Cluster, phase: &str) {
    cluster.wait_until_in_sync(STATE_TOPIC);
    let mut leader = leader_of(cluster, QUEUE);
    let (topic_id, _) = leader.topic_id_and_partition_count(QUEUE);
    let mut session = Session::on(leader, &format!("share-{phase}"), (topic_id, 0));
    assert_eq!(session.fetch_some().acquired, [(1..=1, 2), (4..=4, 2)]);

    let group = format!("streams-{phase}");
    let coordinator = &mut coordinator_of(cluster, GROUP, &group);
    assert_eq!(streams::join(coordinator, &group, QUEUE), 0);
}

fn check_voters(cluster: &Cluster) {
    assert_eq!(cluster.voter_ids(), [2, 3]);
    cluster.add_voter(1);
    assert_eq!(BTreeSet::from_iter(cluster.voter_ids()), [1, 2, 3].into());
}
