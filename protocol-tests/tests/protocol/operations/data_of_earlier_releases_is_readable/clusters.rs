//! Clusters of earlier releases: their stored directories, and their upgrade under load.
//!
//! Each stored transaction has an id such as `on-2.v1.open-commit.late.0`: its topic, its version, its
//! outcome, and whether it began before or after a rolling restart. It has written its id to that
//! topic, and sent [`OFFSET`] for the group of the same name.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::{
    DescribeConfigsRequest, ElectLeadersRequest, ListTransactionsRequest, MetadataRequest,
};
use kafka_protocol::records::RecordBatchDecoder;
use protocol_tests::broker::binary;
use protocol_tests::checked_load::CheckedLoad;
use protocol_tests::cluster::{Cluster, Roles};
use protocol_tests::log_dirs::{extract_to_log_dir, names_in, paths_in};
use protocol_tests::process::run;
use protocol_tests::topics::{BROKER, TOPIC, alter_option, create_request, delete_topic};
use protocol_tests::transactions::{
    GROUP, TRANSACTION, TransactionVersion, TransactionalProducer, describe_transaction,
    find_coordinator, read_committed, stable_offset, wait_for_state,
};
use protocol_tests::wire::{Connection, fetch, str_bytes};
use protocol_tests::{BrokerKind, skip_unless_barnabas};

use super::{LIMIT, assert_format_is_kept, contents_below, releases_dir};

/// The topics, of which each has the node with its number as the preferred leader.
const TOPICS: [&str; 3] = ["on-1", "on-2", "on-3"];
const INTERNAL_TOPICS: [&str; 2] = ["__consumer_offsets", "__transaction_state"];
const OFFSET: i64 = 7;

/// Nothing may expire or time out, since the data is read for years.
const OPTIONS: &[(&str, &str)] = &[
    ("log.retention.ms", "-1"),
    ("log.cleaner.enable", "false"),
    ("log.index.size.max.bytes", "8192"),
    ("metadata.max.retention.ms", "-1"),
    ("offsets.retention.minutes", "2147483647"),
    ("offsets.topic.num.partitions", "3"),
    ("transaction.state.log.num.partitions", "3"),
    (
        "transaction.abort.timed.out.transaction.cleanup.interval.ms",
        "2147483647",
    ),
    ("auto.leader.rebalance.enable", "false"),
    ("broker.session.timeout.ms", "6000"),
    ("broker.heartbeat.interval.ms", "500"),
];

#[test]
fn the_cluster_of_each_release_opens_with_all_its_transactions() {
    skip_unless_barnabas!();
    let releases = paths_in(&releases_dir().join("clusters"));
    assert!(!releases.is_empty(), "there is no cluster of any release");
    for release in releases {
        let mut cluster = prepare_cluster();
        for id in cluster.ids() {
            extract_to_log_dir(&archive(&release, id), cluster.node(id));
            assert!(has_metadata_snapshot(&cluster, id));
        }
        let before = files_of(&cluster);
        cluster.start_all();
        wait_until_in_sync(&cluster);

        let stored = fs::read_to_string(release.join("contents.txt")).unwrap();
        let stored: BTreeSet<String> = stored.lines().map(str::to_owned).collect();
        let read = describe(&cluster);
        let lost: Vec<_> = stored.difference(&read).collect();
        let new: Vec<_> = read.difference(&stored).collect();
        assert!(
            lost.is_empty() && new.is_empty(),
            "{release:?}\nlost: {lost:#?}\nnew: {new:#?}"
        );

        end_open_transactions(&cluster);
        check_outcomes(&cluster);
        check_new_producer_id(&cluster);
        for id in cluster.ids() {
            cluster.kill(id);
        }
        assert_format_is_kept(&before, &files_of(&cluster));
    }
}

#[test]
#[ignore = "scripts/release-folder runs it"]
fn store_the_cluster_of_a_release() {
    let name = std::env::var("BARNABAS_RELEASE").expect("BARNABAS_RELEASE names the release");
    let mut cluster = prepare_cluster();
    let snapshot_bytes = "metadata.log.max.record.bytes.between.snapshots";
    for id in cluster.ids() {
        // The stored addresses must not lead to the brokers of other tests.
        cluster.set_host(id, &format!("127.77.0.{id}"));
        cluster.node_mut(id).use_binary(&earlier_binary());
        cluster.node_mut(id).set_option(snapshot_bytes, "1000");
    }
    cluster.start_all();
    for (topic, replicas) in TOPICS.into_iter().zip([[1, 2, 3], [2, 3, 1], [3, 1, 2]]) {
        cluster.create_topic_on(topic, &[&replicas], &[("min.insync.replicas", "2")]);
    }
    cluster.create_topic("deleted", 1, 3, &[]);
    let mut client = Connection::open(cluster.any_broker());
    set_option(&mut client, (BROKER, ""), "num.io.threads", "6");
    find_coordinator(&mut client, GROUP, "any");
    find_coordinator(&mut client, TRANSACTION, "any");
    wait_until_in_sync(&cluster);
    write_transactions(&cluster, "early", &["commit", "abort"]);

    // The restart leaves producer snapshots and leader epochs. Later metadata is only in the log.
    for id in cluster.ids() {
        cluster.wait_until("there is a snapshot", || {
            has_metadata_snapshot(&cluster, id)
        });
        cluster.stop(id);
        cluster.node_mut(id).set_option(snapshot_bytes, "20971520");
        cluster.restart(id);
        wait_until_in_sync(&cluster);
    }
    elect_preferred_leaders(&cluster);
    let mut client = Connection::open(cluster.node(1));
    delete_topic(&mut client, "deleted");
    set_option(&mut client, (BROKER, "1"), "log.cleaner.threads", "2");
    set_option(&mut client, (TOPIC, "on-1"), "max.message.bytes", "2000000");
    cluster.create_topic("empty", 2, 3, &[("cleanup.policy", "compact")]);
    let outcomes = ["commit", "abort", "open-commit", "open-abort"];
    write_transactions(&cluster, "late", &outcomes);

    let release = releases_dir().join("clusters").join(name);
    fs::create_dir_all(&release).unwrap();
    let contents: String = describe(&cluster).into_iter().map(|it| it + "\n").collect();
    fs::write(release.join("contents.txt"), contents).unwrap();
    // No node may react to the end of another.
    cluster.ids().into_iter().for_each(|id| cluster.freeze(id));
    for id in cluster.ids() {
        cluster.kill(id);
        let mut tar = Command::new("tar");
        tar.args(["--create", "--gzip", "--sparse", "--file"]);
        tar.arg(archive(&release, id)).arg(".");
        let tar = tar.current_dir(cluster.node(id).log_dir());
        run("tar", tar, b"", LIMIT).expect_success();
    }
}

#[test]
#[ignore = "needs the binary of an earlier release in BARNABAS_EARLIER_BIN"]
fn combined_nodes_are_upgraded_one_by_one_under_load() {
    upgrade_under_load(&[Roles::Both; 3]);
}

#[test]
#[ignore = "needs the binary of an earlier release in BARNABAS_EARLIER_BIN"]
fn separate_brokers_and_controllers_are_upgraded_one_by_one_under_load() {
    upgrade_under_load(&[Roles::Broker, Roles::Controller].repeat(3));
}

fn upgrade_under_load(roles: &[Roles]) {
    let nodes: Vec<_> = roles.iter().map(|it| (BrokerKind::Barnabas, *it)).collect();
    let mut cluster = Cluster::prepare(&nodes, &[("offsets.topic.num.partitions", "3")]);
    for id in cluster.ids() {
        cluster.node_mut(id).use_binary(&earlier_binary());
    }
    cluster.start_all();
    let load = CheckedLoad::start(&cluster);
    let mut topics = Vec::new();
    for upgraded in cluster.ids() {
        // The active controller restarts too, so that old and new voters elect each other.
        for step in 0..3 {
            load.wait_until_in_sync(&cluster);
            let id = match step {
                0 => upgraded,
                _ => cluster.active_controller(),
            };
            cluster.stop(id);
            let active = cluster.active_controller();
            println!("nodes up to {upgraded} are new; {id} is stopped, {active} is active");
            let topic = format!("created-{upgraded}-{step}");
            create_through_any_controller(&cluster, &topic);
            topics.push(topic);
            load.wait_for_acknowledgements();
            cluster.node_mut(upgraded).use_binary(&binary());
            cluster.restart(id);
        }
    }
    load.wait_for_progress();
    for topic in topics {
        cluster.wait_until_in_sync(&topic);
    }
    println!("errors of consumers: {:?}", load.finish(&cluster));
}

/// Repeats the request while the brokers look for the next active controller.
fn create_through_any_controller(cluster: &Cluster, topic: &str) {
    const TOPIC_ALREADY_EXISTS: i16 = 36;
    let request = create_request(topic, 1, &[]);
    cluster.wait_until("the topic is created", || {
        let response = cluster.try_call(cluster.running_brokers()[0], 7, &request);
        response.is_some_and(|it| matches!(it.topics[0].error_code, 0 | TOPIC_ALREADY_EXISTS))
    });
}

fn earlier_binary() -> PathBuf {
    let given = std::env::var_os("BARNABAS_EARLIER_BIN");
    given.expect("BARNABAS_EARLIER_BIN names a binary").into()
}

fn prepare_cluster() -> Cluster {
    let mut cluster = Cluster::prepare(&[(BrokerKind::Barnabas, Roles::Both); 3], OPTIONS);
    for id in cluster.ids() {
        let node = cluster.node_mut(id);
        node.set_env("CLUSTER_ID", "UmVsZWFzZUNsdXN0ZXIwMQ");
    }
    cluster
}

fn archive(release: &Path, id: i32) -> PathBuf {
    release.join(format!("node-{id}.tar.gz"))
}

fn files_of(cluster: &Cluster) -> BTreeMap<PathBuf, Vec<u8>> {
    let files = |id| contents_below(&cluster.node(id).log_dir());
    cluster.ids().into_iter().flat_map(files).collect()
}

fn has_metadata_snapshot(cluster: &Cluster, id: i32) -> bool {
    let names = names_in(&cluster.node(id).log_dir().join("__cluster_metadata-0"));
    let is_snapshot = |name: &String| name.ends_with(".checkpoint");
    let mut snapshots = names.into_iter().filter(is_snapshot);
    snapshots.any(|name| !name.starts_with(&"0".repeat(20)))
}

fn wait_until_in_sync(cluster: &Cluster) {
    for topic in TOPICS.into_iter().chain(INTERNAL_TOPICS) {
        cluster.wait_until_in_sync(topic);
    }
}

fn set_option(client: &mut Connection, resource: (i8, &str), name: &str, value: &str) {
    assert_eq!(alter_option(client, resource, name, Some(value)), 0);
}

fn elect_preferred_leaders(cluster: &Cluster) {
    let request = ElectLeadersRequest::default().with_topic_partitions(None);
    Connection::open(cluster.any_broker()).call(2, &request);
    for topic in TOPICS.into_iter().chain(INTERNAL_TOPICS) {
        cluster.wait_for_partitions(topic, |all| {
            all.iter().all(|it| it.leader == it.replicas[0])
        });
    }
    wait_until_in_sync(cluster);
}

/// Writes a transaction of each version and outcome on each node, which must lead its topic.
fn write_transactions(cluster: &Cluster, phase: &str, outcomes: &[&str]) {
    for (node, topic) in (1..).zip(TOPICS) {
        let client = &mut Connection::open(cluster.node(node));
        for (outcome, version) in outcomes.iter().flat_map(|it| [(*it, "v1"), (*it, "v2")]) {
            // One connection serves a transaction whose coordinators are both on this node.
            let mut ids = (0..1000).map(|it| format!("{topic}.{version}.{outcome}.{phase}.{it}"));
            let is_here = |id: &String| {
                let coordinators = [GROUP, TRANSACTION].map(|it| find_coordinator(client, it, id));
                coordinators == [node; 2]
            };
            let id = ids.find(is_here);
            let id = id.expect("an id with both coordinators on this node");
            let mut producer = TransactionalProducer::init(client, &id, version_of(&id));
            producer.send(client, topic, 0, &id);
            producer.send_offset(client, &id, topic, OFFSET);
            if !outcome.starts_with("open") {
                end(client, &mut producer);
            }
        }
        client.produce(topic, -1, &[phase.as_bytes()]);
    }
}

fn topic_of(id: &str) -> &str {
    id.split('.').next().unwrap()
}

fn version_of(id: &str) -> TransactionVersion {
    match id.contains(".v1.") {
        true => TransactionVersion::V1,
        false => TransactionVersion::V2,
    }
}

/// Ends a transaction as its id says, and waits for its markers.
fn end(client: &mut Connection, producer: &mut TransactionalProducer) {
    let id = producer.transactional_id.to_string();
    let (commits, state) = match id.contains("commit") {
        true => (true, "CompleteCommit"),
        false => (false, "CompleteAbort"),
    };
    producer.end(client, commits);
    wait_for_state(client, &id, state);
}

fn coordinator_of(cluster: &Cluster, key_type: i8, id: &str) -> Connection {
    let node = find_coordinator(&mut Connection::open(cluster.any_broker()), key_type, id);
    Connection::open(cluster.node(node))
}

fn leader_of(cluster: &Cluster, topic: &str) -> Connection {
    Connection::open(cluster.node(cluster.leader(topic, 0)))
}

/// All transactional ids with their producer ids.
fn transactions(cluster: &Cluster) -> BTreeMap<String, i64> {
    let of_node = |id| {
        let response = cluster.wait_for("the transactions are loaded", || {
            let response = cluster.try_call(id, 0, &ListTransactionsRequest::default());
            response.filter(|it| it.error_code == 0)
        });
        response.transaction_states
    };
    let all = cluster.ids().into_iter().flat_map(of_node);
    all.map(|it| (it.transactional_id.to_string(), it.producer_id.0))
        .collect()
}

/// Everything that clients can read, as lines.
fn describe(cluster: &Cluster) -> BTreeSet<String> {
    let mut lines = BTreeSet::new();
    for id in cluster.ids() {
        lines.extend(describe_metadata(cluster, id));
    }
    for topic in TOPICS {
        lines.extend(describe_records(&mut leader_of(cluster, topic), topic));
    }
    for id in transactions(cluster).keys() {
        let it = describe_transaction(&mut coordinator_of(cluster, TRANSACTION, id), id);
        let topics = it.topics.iter();
        let topics = topics.map(|it| format!("{}{:?}", it.topic.as_str(), it.partitions));
        let offset = stable_offset(&mut coordinator_of(cluster, GROUP, id), id, topic_of(id));
        lines.insert(format!(
            "transaction {id} {} producer={}/{} timeout={} start={} {:?} offset={offset:?}",
            it.transaction_state,
            it.producer_id.0,
            it.producer_epoch,
            it.transaction_timeout_ms,
            it.transaction_start_time_ms,
            topics.collect::<BTreeSet<_>>(),
        ));
    }
    lines
}

/// The topics and the options that were set at run time, as one node has them.
fn describe_metadata(cluster: &Cluster, id: i32) -> Vec<String> {
    let mut client = Connection::open(cluster.node(id));
    let metadata = client.call(12, &MetadataRequest::default().with_topics(None));
    let mut lines = vec![format!("cluster {}", metadata.cluster_id.unwrap())];
    let mut resources = vec![(BROKER, id.to_string())];
    for topic in metadata.topics {
        let name = topic.name.unwrap().to_string();
        for partition in topic.partitions {
            let replicas: Vec<_> = partition.replica_nodes.iter().map(|it| it.0).collect();
            let (index, topic_id) = (partition.partition_index, topic.topic_id);
            lines.push(format!("partition {name} {index} {topic_id} {replicas:?}"));
        }
        resources.push((TOPIC, name));
    }
    for (kind, name) in resources {
        let resource = DescribeConfigsResource::default()
            .with_resource_type(kind)
            .with_resource_name(str_bytes(&name))
            .with_configuration_keys(None);
        let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
        let entries = client.call(4, &request).results.remove(0).configs;
        // The other sources are the file and the defaults.
        for entry in entries.into_iter().filter(|it| it.config_source <= 3) {
            let value = entry.value.unwrap_or_default();
            lines.push(format!("option {name} {}={value}", entry.name));
        }
    }
    let lines = lines.into_iter();
    lines.map(|line| format!("node {id}: {line}")).collect()
}

fn describe_records(client: &mut Connection, topic: &str) -> Vec<String> {
    let committed = read_committed(client, topic, 0);
    let mut response = client.call(12, &fetch(topic, 0).with_max_wait_ms(0));
    let row = response.responses[0].partitions.remove(0);
    let mut lines = vec![format!(
        "log {topic} end={} stable={} read_committed={:?}",
        row.high_watermark, row.last_stable_offset, committed.values
    )];
    let batches = RecordBatchDecoder::decode_all(&mut row.records.unwrap_or_default()).unwrap();
    lines.extend(batches.into_iter().flat_map(|it| it.records).map(|it| {
        format!(
            "record {topic} {:02} epoch={} producer={}/{} time={} {} {}",
            it.offset,
            it.partition_leader_epoch,
            it.producer_id,
            it.producer_epoch,
            it.timestamp,
            it.key.unwrap_or_default().escape_ascii(),
            it.value.unwrap_or_default().escape_ascii(),
        )
    }));
    lines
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
