//! Stock clients and tools use transactions, also beside Apache Kafka and while nodes are killed.

use std::collections::BTreeMap;
use std::thread;
use std::time::{Duration, Instant};

use protocol_tests::cluster::{Cluster, QUICK_FAILOVER, Roles};
use protocol_tests::features::set_feature;
use protocol_tests::log_dirs::utf8;
use protocol_tests::process::RunningProgram;
use protocol_tests::recording::functions_in;
use protocol_tests::stock::{calls, mask_broker};
use protocol_tests::tool_comparison::{ToolSession, assert_same_tool_output};
use protocol_tests::tools::{
    read_with_kcat, run_go_client, run_java_source, run_node_script, run_python_script,
    start_java_source_at,
};
use protocol_tests::transactions::TransactionVersion::{V1, V2};
use protocol_tests::transactions::{
    GROUP, TRANSACTION, TransactionalProducer, find_coordinator, id_in_partition, read_committed,
    stable_offset, wait_for_state,
};
use protocol_tests::wire::{Connection, api_versions};
use protocol_tests::{Broker, BrokerKind, SeededRandom};

const LIMIT: Duration = Duration::from_secs(180);

const SETTINGS: &[(&str, &str)] = &[
    ("group.initial.rebalance.delay.ms", "0"),
    ("offsets.topic.num.partitions", "2"),
    ("transaction.state.log.num.partitions", "2"),
    (
        "transaction.abort.timed.out.transaction.cleanup.interval.ms",
        "200",
    ),
];

type RunClient = fn(&Broker, &str) -> String;

/// Each client takes the steps that `python/transactions.py` describes.
const CLIENTS: [(&str, RunClient); 4] = [
    ("librdkafka", |broker, name| {
        run_python_script("transactions.py", broker, &[name])
    }),
    ("franz-go", |broker, name| {
        run_go_client(broker, &["transactions", name])
    }),
    ("kafkajs", |broker, name| {
        run_node_script("transactions.js", broker, &[name])
    }),
    ("java", |broker, name| {
        run_java_source("Transactions.java", broker, &[name])
    }),
];

#[test]
fn clients_use_transaction_version_2() {
    let broker = Broker::start_with(SETTINGS);
    assert_eq!(transaction_version(&mut Connection::open(&broker)), Some(2));
    check_clients_on_one_node(&broker);
}

#[test]
fn clients_use_transaction_version_1() {
    let broker = Broker::start_with(SETTINGS);
    let mut client = Connection::open(&broker);
    set_feature(&mut client, "transaction.version", 1);
    assert_eq!(transaction_version(&mut client), Some(1));
    check_clients_on_one_node(&broker);
}

fn transaction_version(client: &mut Connection) -> Option<i16> {
    let features = client.call(4, &api_versions()).finalized_features;
    let feature = features
        .iter()
        .find(|it| &*it.name == "transaction.version");
    feature.map(|it| it.max_version_level)
}

fn check_clients_on_one_node(broker: &Broker) {
    thread::scope(|scope| {
        for (name, run) in CLIENTS {
            Connection::open(broker).create_topic_with_leaders(name, 2);
            scope.spawn(move || check_client(broker, name, run));
        }
    });
}

/// `broker` has the topic and the group of this name.
fn check_client(broker: &Broker, name: &str, run: RunClient) {
    run(broker, name);
    let mut client = Connection::open(broker);
    assert_eq!(
        read_committed(&mut client, name, 0).values,
        ["committed", "successor", "last"],
        "{name}"
    );
    assert_eq!(
        client.end_offset(name, 0),
        12,
        "{name}: six records, each with one marker"
    );
    broker.wait_until("no offset is pending", || {
        stable_offset(&mut client, name, name).is_some()
    });
    assert_eq!(stable_offset(&mut client, name, name), Some(1), "{name}");
}

fn use_kafka_transactions(broker: &Broker, session: &mut ToolSession) {
    let mut compare = |lines| session.run(broker, &calls("kafka-transactions", lines), mask_table);
    compare(&["list", "find-hanging --broker-id 1"]);
    write_transactions_in_each_state(broker);
    compare(&[
        "list",
        "list --duration-filter 0",
        "list --duration-filter 3600000",
        "list --transactional-id-pattern .*ted",
        "list --transactional-id-pattern (",
        "describe --transactional-id empty",
        "describe --transactional-id committed",
        "describe --transactional-id aborted",
        "describe --transactional-id open",
        "describe --transactional-id unknown",
        "describe-producers --topic t --partition 0",
        "describe-producers --topic t --partition 1 --broker-id 1",
        "find-hanging --broker-id 1",
        "find-hanging --broker-id 1 --max-transaction-timeout 0",
        "find-hanging --topic t --partition 1 --max-transaction-timeout 0",
        "abort --topic t --partition 1 --start-offset 7",
        "abort --topic t --partition 1 --start-offset 0",
        "abort --topic t --partition 2 --producer-id 4 --producer-epoch 0 --coordinator-epoch 5",
        "abort --topic t --partition 2 --producer-id 4 --producer-epoch 0 --coordinator-epoch 4",
        "abort --topic t --partition 0 --producer-id 1 --producer-epoch 0 --coordinator-epoch 5",
        "find-hanging --topic t --max-transaction-timeout 0",
        "forceTerminateTransaction --transactionalId open",
        "describe --transactional-id open",
        "describe-producers --topic t --partition 0",
    ]);
    for (partition, values) in [(0, &["committed"][..]), (1, &[]), (2, &[])] {
        let read = read_committed(&mut Connection::open(broker), "t", partition);
        assert!(
            read.values == values && !read.is_blocked,
            "{partition}: {read:?}"
        );
    }
}

/// The producers get the ids 0 to 4.
fn write_transactions_in_each_state(broker: &Broker) {
    let client = &mut Connection::open(broker);
    client.create_topic("t", 3);
    let producers = [
        ("empty", V2),
        ("committed", V2),
        ("aborted", V1),
        ("open", V2),
        ("hanging", V1),
    ];
    let [_, mut committed, mut aborted, mut open, mut hanging] =
        producers.map(|(id, version)| TransactionalProducer::init(client, id, version));
    committed.send(client, "t", 0, "committed");
    committed.commit(client);
    wait_for_state(client, "committed", "CompleteCommit");
    aborted.send(client, "t", 0, "aborted");
    aborted.abort(client);
    wait_for_state(client, "aborted", "CompleteAbort");
    open.send(client, "t", 0, "open");
    hanging.send_without_adding(client, "t", 1, "hanging");
    hanging.send_without_adding(client, "t", 2, "hanging");
}

/// Masks the times in a table, removes its padding and sorts its rows.
fn mask_table(broker: &Broker, text: &str) -> String {
    let titles: Vec<_> = text
        .lines()
        .next()
        .unwrap_or_default()
        .split('\t')
        .collect();
    let is_time = |column: usize| {
        let title = titles.get(column).unwrap_or(&"");
        ["Timestamp", "StartTime", "Duration"]
            .iter()
            .any(|word| title.contains(word))
    };
    if titles.len() == 1 {
        return mask_broker(broker, text);
    }
    let mask_row = |row: &str| {
        let cells = row.split('\t').map(str::trim).enumerate();
        let cells = cells.map(|(column, cell)| {
            if is_time(column) && cell.parse::<u64>().is_ok() {
                "TIME"
            } else {
                cell
            }
        });
        cells.collect::<Vec<_>>().join("|") + "\n"
    };
    let mut rows: Vec<_> = text.lines().map(mask_row).collect();
    rows[1..].sort();
    rows.concat()
}

#[test]
fn records_are_processed_exactly_once_on_three_nodes() {
    check_pipeline_under_kills(3);
}

/// The records that each of the three copiers gets for each kill, which are ten transactions.
const RECORDS_PER_KILL: usize = 500;

/// Kills three times, or for `PROTOCOL_TESTS_SECONDS`. The last stable offset must not pass an open
/// transaction, and no transaction may stay prepared after its coordinator has moved.
fn check_pipeline_under_kills(nodes: u8) {
    let mut random = SeededRandom::with_printed_seed("exactly once");
    let seconds =
        std::env::var("PROTOCOL_TESTS_SECONDS").map_or(0, |it| it.parse().expect("a number"));
    let mut cluster = start_cluster_for_pipeline(nodes);
    let state = cluster.node(1).directory().join("streams");
    let mut pipeline =
        start_java_source_at("ExactlyOnce.java", &cluster.bootstrap(), &[utf8(&state)]);
    pipeline.wait_for_line(0, |line| line == "running", LIMIT);

    let began = Instant::now();
    let mut kills = 0;
    while kills < 3 || began.elapsed().as_secs() < seconds {
        kills += 1;
        let from = pipeline.lines().len();
        pipeline.write_line(&(kills * RECORDS_PER_KILL).to_string());
        wait_for_copier_steps(&pipeline, from, random.number_between(6, 28));
        let victim = cluster.ids()[random.number_below(nodes.into())];
        cluster.kill(victim);
        cluster.restart(victim);
        pipeline.wait_for_line(from, |line| line == "copied", LIMIT);
        cluster.wait_until_in_sync("__transaction_state");
    }

    let last = kills * RECORDS_PER_KILL;
    for topic in ["copies", "counts"] {
        cluster.wait_until(&format!("{topic} has all records"), || {
            last_values(cluster.any_broker(), topic) == [last; 3]
        });
    }
    let mut restarts = pipeline.lines();
    restarts.retain(|line| line.starts_with("restarting"));
    println!(
        "{nodes} nodes: {kills} kills, {} records, failures of clients: {restarts:#?}",
        3 * last
    );
}

fn start_cluster_for_pipeline(nodes: u8) -> Cluster {
    let replicas = nodes.to_string();
    let min_isr = nodes.min(2).to_string();
    let replication = [
        ("default.replication.factor", replicas.as_str()),
        ("offsets.topic.replication.factor", &replicas),
        ("transaction.state.log.replication.factor", &replicas),
        ("min.insync.replicas", &min_isr),
        ("transaction.state.log.min.isr", &min_isr),
    ];
    let cluster = Cluster::start_combined(
        nodes.into(),
        &[SETTINGS, QUICK_FAILOVER, &replication].concat(),
    );
    for topic in ["input", "copies", "counts"] {
        cluster.create_topic(topic, 3, nodes.into(), &[]);
    }
    cluster
}

/// A copier prints a line before each poll, and so at least one for each transaction.
fn wait_for_copier_steps(pipeline: &RunningProgram, from: usize, mut steps: usize) {
    let is_last = |line: &str| {
        steps -= usize::from(line.contains("ProcessLoop"));
        steps == 0
    };
    pipeline.wait_for_line(from, is_last, LIMIT);
}

/// Checks that the committed values of each key count up from 1, and returns the last ones.
fn last_values(broker: &Broker, topic: &str) -> Vec<usize> {
    let text = String::from_utf8(read_with_kcat(broker, topic, "%k %s\n")).unwrap();
    let mut last = BTreeMap::new();
    for line in text.lines() {
        let (key, value) = line.split_once(' ').unwrap();
        let expected = last.entry(key).or_insert(0);
        *expected += 1;
        assert_eq!(value.parse(), Ok(*expected), "{key} in {topic}");
    }
    last.into_values().collect()
}

mod release {
    use super::*;

    /// One broker coordinates the transactions, and the other has their records and offsets.
    #[test]
    fn transactions_span_barnabas_and_apache_kafka() {
        let nodes = [
            (BrokerKind::from_env(), Roles::Both),
            (BrokerKind::ApacheKafka, Roles::Broker),
        ];
        let cluster = Cluster::start(&nodes, SETTINGS);
        cluster.create_topic_on("__transaction_state", &[&[1], &[2]], &[]);
        cluster.create_topic_on("__consumer_offsets", &[&[2], &[1]], &[]);
        for (coordinator, leader) in [(1, 2), (2, 1)] {
            let broker = cluster.node(leader);
            let mut client = Connection::open(broker);
            thread::scope(|scope| {
                for (prefix, run) in CLIENTS {
                    let name = id_in_partition(prefix, coordinator - 1, 2);
                    assert_eq!(
                        find_coordinator(&mut client, TRANSACTION, &name),
                        coordinator
                    );
                    assert_eq!(find_coordinator(&mut client, GROUP, &name), leader);
                    cluster.create_topic_on(&name, &[&[leader], &[leader]], &[]);
                    scope.spawn(move || check_client(broker, &name, run));
                }
            });
        }
    }

    /// The tool shows the contents of ListTransactions, DescribeProducers and DescribeTransactions.
    #[test]
    fn kafka_transactions_prints_the_same_as_for_apache_kafka() {
        let unverified = [("transaction.partition.verification.enable", "false")];
        let settings = [SETTINGS, &unverified].concat();
        let steps = [
            "use_kafka_transactions",
            "write_transactions_in_each_state",
            "mask_table",
        ];
        let source = functions_in(include_str!("clients_use_transactions.rs"), &steps);
        assert_same_tool_output(
            "transaction_tool",
            &source,
            &settings,
            use_kafka_transactions,
        );
    }

    #[test]
    fn records_are_processed_exactly_once_on_one_node() {
        check_pipeline_under_kills(1);
    }
}
