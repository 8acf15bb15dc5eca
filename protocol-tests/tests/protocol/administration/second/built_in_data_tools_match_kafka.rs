//! The sub-commands `log-dirs`, `delete-records`, `groups` and `transactions` have the exit codes
//! and the output of Kafka's tools.

use std::fs;
use std::time::Duration;

use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::{ConsumerGroupHeartbeatRequest, JoinGroupRequest};
use protocol_tests::acls::{self, ALLOW_EVERYONE, AUTHORIZER, acl};
use protocol_tests::built_in_tools::{
    assert_same_output_as_kafkas_tools, run_built_in_steps, run_built_in_tool, sort_lines,
};
use protocol_tests::cluster::{Cluster, QUICK_FAILOVER};
use protocol_tests::log_dirs::{start_with_two_log_dirs, utf8};
use protocol_tests::stock::{ToolCall, ToolOutput, calls, step};
use protocol_tests::transactions::TransactionVersion::{V1, V2};
use protocol_tests::transactions::{
    GROUP, TRANSACTION, TransactionalProducer, find_coordinator, id_in_partition, read_committed,
    wait_for_state,
};
use protocol_tests::wait::{pause, wait_until};
use protocol_tests::wire::{Connection, commit_request, group_id, metadata, str_bytes, topic_name};
use protocol_tests::{Broker, skip_unless_barnabas};

const SOURCE: &str = include_str!("built_in_data_tools_match_kafka.rs");

const SETTINGS: &[(&str, &str)] = &[
    ("offsets.topic.num.partitions", "1"),
    ("transaction.state.log.num.partitions", "1"),
    ("transaction.partition.verification.enable", "false"),
    ("group.initial.rebalance.delay.ms", "0"),
    ("group.consumer.session.timeout.ms", "60000"),
];

/// The contents of the files `0.json`, `1.json` and so on.
const OFFSET_FILES: &[&str] = &[
    r#"{"partitions":[{"topic":"a","partition":0,"offset":2}],"version":1}"#,
    r#"{"partitions":[{"topic":"a","partition":0,"offset":1,"note":"x"}]}"#,
    r#"{"partitions":[{"topic":"a","partition":0,"offset":9},{"topic":"b","partition":1,"offset":0}]}"#,
    r#"{"partitions":[{"topic":"a","partition":0,"offset":-2}]}"#,
    r#"{"partitions":[{"topic":"a","partition":0,"offset":-1}]}"#,
    r#"{"partitions":[{"topic":"a b","partition":0,"offset":0}]}"#,
    r#"{"partitions":[]}"#,
    r#"{"partitions":[{"topic":"a","partition":0,"offset":1},{"topic":"a","partition":0,"offset":1}]}"#,
    r#"{"partitions":[{"topic":"a","partition":0}]}"#,
    r#"{"partitions":[{"topic":"a","partition":"0","offset":1}]}"#,
    r#"{"partitions":[{"topic":"a","partition":3000000000,"offset":1}]}"#,
    r#"{"partitions":[{"topic":"a","partition":0,"offset":1.5}]}"#,
    r#"{"partitions":[{"topic":null,"partition":0,"offset":1}]}"#,
    r#"{"partitions":[{"topic":"a","partition":0,"offset":1},]}"#,
    r#"{"partitions":[7]}"#,
    r#"{"partitions":{}}"#,
    r#"{"partitions":[],"version":2}"#,
    r#"{"partitions":[],"version":"1"}"#,
    "{}",
    "[]",
    "{'partitions':[]}",
    "",
];

#[test]
fn directories_are_described_and_records_deleted_as_with_kafkas_tools() {
    skip_unless_barnabas!();
    let new_broker = || {
        let broker = start_with_two_log_dirs(SETTINGS);
        let client = &mut Connection::open(&broker);
        client.create_topic_with_leaders("a", 1);
        client.create_topic_with_leaders("b", 2);
        for _ in 0..4 {
            client.produce("a", -1, &[b"value"]);
        }
        for (number, text) in OFFSET_FILES.iter().enumerate() {
            fs::write(broker.directory().join(format!("{number}.json")), text).unwrap();
        }
        broker
    };
    let mut steps = calls(
        "kafka-log-dirs",
        &[
            "--describe",
            "--describe --topic-list a",
            "--describe --topic-list b,,missing --broker-list 1,1,",
            "--describe --topic-list missing",
            "--describe --broker-list 1,9,8",
            "--describe --broker-list one",
            "--describe --command-config missing.properties",
            "--describe --unknown",
            "",
            "--help",
            "--version",
        ],
    );
    // The last file does not exist.
    steps.extend((0..=OFFSET_FILES.len()).map(|it| delete_records(&format!("{it}.json"))));
    steps.extend(calls("kafka-get-offsets", &["--topic a --time earliest"]));
    steps.extend(calls("kafka-delete-records", &["", "--help"]));
    let others = [
        "kafka-log-dirs --describe",
        "kafka-log-dirs --describe --bootstrap-server x",
        "kafka-delete-records --offset-json-file x",
        "kafka-delete-records --offset-json-file {directory}/0.json --bootstrap-server x",
    ];
    steps.extend(others.map(step));
    assert_same_output_as_kafkas_tools("built_in_data_tools", SOURCE, new_broker, &steps, mask);
}

#[test]
fn groups_are_listed_as_with_kafka_groups() {
    skip_unless_barnabas!();
    let new_broker = || {
        let broker = Broker::start_with(SETTINGS);
        write_groups_of_each_kind(&broker);
        broker
    };
    let mut steps = calls(
        "kafka-groups",
        &[
            "--list",
            "--list --consumer",
            "--list --share",
            "--list --streams",
            "--list --group-type CLASSIC",
            "--list --group-type consumer",
            "--list --group-type classic --protocol consumer",
            "--list --protocol connect",
            "--list --protocol ''",
            "--list --group-type unknown",
            "--list --consumer --share",
            "--list --share --protocol x",
            "--list --streams --group-type share",
            "--list --command-config missing.properties",
            "--list --unknown",
            "",
            "--help",
            "--version",
        ],
    );
    steps.extend(
        [
            "kafka-groups --list",
            "kafka-groups --list --bootstrap-server x",
        ]
        .map(step),
    );
    assert_same_output_as_kafkas_tools("built_in_group_list", SOURCE, new_broker, &steps, mask);
}

#[test]
fn transactions_are_described_and_aborted_as_with_kafka_transactions() {
    skip_unless_barnabas!();
    let new_broker = || {
        let broker = Broker::start_with(SETTINGS);
        write_transactions_in_each_state(&broker);
        broker
    };
    let mut steps = calls(
        "kafka-transactions",
        &[
            "list",
            "list --duration-filter 0",
            "list --duration-filter 3600000",
            "list --transactional-id-pattern .*ted",
            "list --transactional-id-pattern (",
            "describe --transactional-id empty",
            "describe --transactional-id committed",
            "describe --transactional-id open",
            "describe --transactional-id unknown",
            "describe-producers --topic t --partition 0",
            "describe-producers --topic t --partition 1 --broker-id 1",
            "find-hanging --broker-id 1",
            "find-hanging --broker-id 1 --max-transaction-timeout 0",
            "find-hanging --topic t --partition 1 --max-transaction-timeout 0",
            "find-hanging --broker-id 9",
            "find-hanging --topic missing",
            "find-hanging",
            "find-hanging --broker-id 1 --partition 0",
            "abort --topic t --partition 1",
            "abort --topic t --partition 1 --producer-id 3",
            "abort --topic t --partition 1 --producer-id 3 --producer-epoch 0",
            "abort --topic t --partition 0 --start-offset -1",
            "abort --topic t --partition 1 --start-offset 7",
            "abort --topic t --partition 1 --start-offset 0",
            "abort --topic t --partition 2 --producer-id 3 --producer-epoch 0 --coordinator-epoch 5",
            "abort --topic t --partition 2 --producer-id 3 --producer-epoch 0 --coordinator-epoch -1",
            "abort --topic t --partition 0 --producer-id 1 --producer-epoch 0 --coordinator-epoch 5",
            "find-hanging --topic t --max-transaction-timeout 0",
            "forceTerminateTransaction --transactionalId open",
            "describe --transactional-id open",
            "describe-producers --topic t --partition 0",
            "--command-config missing.properties list",
            "describe",
            "describe-producers --topic t --partition x",
            "list --unknown",
            "bogus",
            "",
        ],
    );
    steps.push(step("kafka-transactions list"));
    assert_same_output_as_kafkas_tools("built_in_transactions", SOURCE, new_broker, &steps, mask);
}

#[test]
fn denied_requests_are_reported_as_by_kafkas_tools() {
    skip_unless_barnabas!();
    let new_broker = || {
        let broker = Broker::start_with(&[SETTINGS, &[AUTHORIZER, ALLOW_EVERYONE]].concat());
        write_transactions_in_each_state(&broker);
        let client = &mut Connection::open(&broker);
        client.create_topic_with_leaders("a", 1);
        fs::write(broker.directory().join("a.json"), OFFSET_FILES[0]).unwrap();
        fs::write(
            broker.directory().join("t.json"),
            OFFSET_FILES[0].replace("\"a\"", "\"t\""),
        )
        .unwrap();
        let rules = [
            "Deny All Topic a",
            "Allow Describe Topic t",
            "Deny All TransactionalId committed",
            "Allow Describe TransactionalId open",
            "Allow Create Cluster",
        ];
        acls::create(client, rules.map(acl));
        broker
    };
    let mut steps = calls(
        "kafka-transactions",
        &[
            "list",
            "describe --transactional-id committed",
            "forceTerminateTransaction --transactionalId open",
            "describe-producers --topic a --partition 0",
            "describe-producers --topic t --partition 0",
            "find-hanging --topic t --partition 0",
            "abort --topic t --partition 1 --start-offset 0",
            "abort --topic t --partition 1 --producer-id 3 --producer-epoch 0 --coordinator-epoch 0",
        ],
    );
    steps.extend(["a.json", "t.json"].map(delete_records));
    steps.extend(calls("kafka-log-dirs", &["--describe"]));
    assert_same_output_as_kafkas_tools("built_in_data_denials", SOURCE, new_broker, &steps, mask);
}

#[test]
fn files_of_editors_are_read_and_unknown_names_fail_at_once() {
    skip_unless_barnabas!();
    let broker = Broker::start();
    let client = &mut Connection::open(&broker);
    client.create_topic_with_leaders("a", 1);
    client.produce("a", -1, &[b"0", b"1", b"2", b"3"]);
    let delete = |content: &[u8]| {
        fs::write(broker.directory().join("f.json"), content).unwrap();
        run_built_in_steps(&broker, &[delete_records("f.json")]).remove(0)
    };
    let file = |topic: &str, partition: i32, offset: i64| {
        format!(
            "\u{feff}{{\r\n\t\"partitions\": [\r\n\t\t{{\"topic\": \"{topic}\", \"partition\": \
             {partition}, \"offset\": {offset}}}\r\n\t]\r\n}}\r\n"
        )
    };
    let wide: Vec<u8> = file("a", 0, 2)
        .encode_utf16()
        .flat_map(u16::to_le_bytes)
        .collect();
    for (content, result) in [
        (file("a", 0, 1).as_bytes(), "a-0\tlow_watermark: 1\n"),
        (&wide, "a-0\tlow_watermark: 2\n"),
        (file("x", 0, 1).as_bytes(), "The topic x does not exist.\n"),
        (
            file("a", 7, 1).as_bytes(),
            "The topic a has no partition 7.\n",
        ),
    ] {
        let output = delete(content).expect_success();
        assert!(output.stdout.ends_with(result), "{output:?}");
    }
    let twice = file("a", 0, 3) + &file("a", 0, 4);
    assert_fails(&delete(twice.as_bytes()), "trailing characters at line 6");
    assert_eq!(client.start_offset("a"), 2);

    for (line, reason) in [
        (
            "describe-producers --topic x --partition 0",
            "The topic x does not exist",
        ),
        (
            "describe-producers --topic a --partition 0 --broker-id 9",
            "has no broker 9",
        ),
        (
            "abort --topic a --partition 7 --start-offset 0",
            "has no partition 7",
        ),
    ] {
        assert_fails(
            &run_built_in_steps(&broker, &calls("kafka-transactions", &[line]))[0],
            reason,
        );
    }
}

#[test]
fn the_data_tools_find_their_brokers_in_a_cluster_that_loses_one() {
    skip_unless_barnabas!();
    let options = [
        QUICK_FAILOVER,
        &SETTINGS[2..3],
        &[("transaction.state.log.num.partitions", "3")],
    ];
    let mut cluster = Cluster::start_combined(3, &options.concat());
    cluster.create_topic_on("t", &[&[3, 2], &[2, 1]], &[]);
    let bootstrap = cluster.node(1).bootstrap();
    let run = |tool: &str, line: &str| {
        let arguments = ["--bootstrap-server", &bootstrap]
            .into_iter()
            .chain(line.split(' '));
        run_built_in_tool(tool, &arguments.collect::<Vec<_>>(), b"")
    };
    let succeed = |tool: &str, line: &str| run(tool, line).expect_success().stdout;
    let connect = |id| Connection::open(cluster.node(id));

    let ids = [0, 1, 2].map(|partition| id_in_partition("p", partition, 3));
    let coordinators = ids
        .each_ref()
        .map(|id| find_coordinator(&mut connect(1), TRANSACTION, id));
    let [mut hanging, ..] = [0, 1, 2]
        .map(|at| TransactionalProducer::init(&mut connect(coordinators[at]), &ids[at], V1));
    let listed = succeed("transactions", "list").replace(' ', "");
    for (id, coordinator) in ids.iter().zip(coordinators) {
        assert!(
            listed.contains(&format!("\n{id}\t{coordinator}\t")),
            "{listed}"
        );
    }
    hanging.send_without_adding(&mut connect(3), "t", 0, "hanging");
    let elsewhere = run(
        "transactions",
        "describe-producers --topic t --partition 0 --broker-id 1",
    );
    assert_fails(&elsewhere, "on brokerId 1");
    let directories = succeed("log-dirs", "--describe --topic-list t");
    assert!(
        directories.contains("from brokers 1,2,3\n"),
        "{directories}"
    );
    assert_eq!(directories.matches("\"t-0\"").count(), 2, "{directories}");
    find_coordinator(&mut connect(1), GROUP, "g");
    cluster.wait_until_in_sync("__consumer_offsets");
    cluster.wait_until_in_sync("__transaction_state");

    // Each tool waits until the leader and the coordinators have moved.
    cluster.kill(3);
    let found = succeed(
        "transactions",
        "find-hanging --topic t --max-transaction-timeout 0",
    );
    let row = format!("\nt\t0\t{}\t0\t-1\t0\t", hanging.id.0);
    assert!(
        found.replace(' ', "").contains(&row) && found.lines().count() == 2,
        "{found}"
    );
    let leader = &mut Connection::open(cluster.node(2));
    assert!(read_committed(leader, "t", 0).is_blocked);
    succeed(
        "transactions",
        "abort --topic t --partition 0 --start-offset 0",
    );
    let read = read_committed(leader, "t", 0);
    assert!(read.values.is_empty() && !read.is_blocked, "{read:?}");
    for id in &ids {
        succeed(
            "transactions",
            &format!("forceTerminateTransaction --transactionalId {id}"),
        );
    }
    assert!(succeed("groups", "--list").starts_with("GROUP "));
    let file = cluster.node(1).directory().join("t.json");
    fs::write(&file, OFFSET_FILES[4].replace("\"a\"", "\"t\"")).unwrap();
    let deleted = succeed(
        "delete-records",
        &format!("--offset-json-file {}", utf8(&file)),
    );
    assert!(deleted.ends_with("t-0\tlow_watermark: 2\n"), "{deleted}");
    wait_until("the broker is fenced", || {
        Connection::open(cluster.node(1))
            .call(12, &metadata("t"))
            .brokers
            .len()
            == 2
    });
    assert_fails(
        &run("log-dirs", "--describe --broker-list 3"),
        "existent brokers: 1,2",
    );
}

#[test]
fn the_data_tools_give_up_at_their_timeout_without_a_broker() {
    skip_unless_barnabas!();
    let stopped = Broker::prepare(&[]);
    let directory = stopped.directory();
    fs::write(
        directory.join("quick"),
        "default.api.timeout.ms=200\nrequest.timeout.ms=200",
    )
    .unwrap();
    fs::write(directory.join("a.json"), OFFSET_FILES[0]).unwrap();
    for (tool, line, status, text) in [
        ("log-dirs", "--describe", "1", "TimeoutException"),
        (
            "groups",
            "--list",
            "1",
            "Error while executing groups command : ",
        ),
        ("transactions", "list", "1", "Failed to list transactions: "),
        (
            "delete-records",
            "--offset-json-file {directory}/a.json",
            "0",
            "a-0\terror: ",
        ),
    ] {
        let steps = calls(
            &format!("kafka-{tool}"),
            &[&format!("--command-config {{directory}}/quick {line}")],
        );
        let output = run_built_in_steps(&stopped, &steps).remove(0);
        let printed = format!("{}{}", output.stdout, output.stderr);
        assert!(
            output.status == status && printed.contains(text),
            "{output:?}"
        );
    }
}

#[track_caller]
fn assert_fails(output: &ToolOutput, reason: &str) {
    assert!(
        output.status == "1" && output.stderr.contains(reason),
        "{output:?}"
    );
}

fn delete_records(file: &str) -> ToolCall {
    let line = format!("--offset-json-file {{directory}}/{file}");
    calls("kafka-delete-records", &[&line]).remove(0)
}

fn write_groups_of_each_kind(broker: &Broker) {
    let client = &mut Connection::open(broker);
    client.create_topic_with_leaders("t", 1);
    find_coordinator(client, GROUP, "any");
    wait_until("the coordinator takes a commit", || {
        let committed = client.call(8, &commit_request("a-group-that-only-has-offsets", "t", 0));
        committed.topics[0].partitions[0].error_code == 0
    });
    for protocol_type in ["consumer", "connect"] {
        // The metadata is a subscription to no topic.
        let protocol = JoinGroupRequestProtocol::default()
            .with_name(str_bytes("range"))
            .with_metadata(vec![0; 10].into());
        let join = JoinGroupRequest::default()
            .with_group_id(group_id(&format!("classic-{protocol_type}")))
            .with_session_timeout_ms(600_000)
            .with_rebalance_timeout_ms(600_000)
            .with_protocol_type(str_bytes(protocol_type))
            .with_protocols(vec![protocol]);
        assert_eq!(client.call(3, &join).error_code, 0);
    }
    let heartbeat = ConsumerGroupHeartbeatRequest::default()
        .with_group_id(group_id("modern"))
        .with_rebalance_timeout_ms(600_000)
        .with_subscribed_topic_names(Some(vec![topic_name("t")]))
        .with_topic_partitions(Some(Vec::new()));
    assert_eq!(client.call(0, &heartbeat).error_code, 0);
}

/// The producers get the ids 0 to 3. The last one hangs in the partitions 1 and 2.
fn write_transactions_in_each_state(broker: &Broker) {
    let client = &mut Connection::open(broker);
    client.create_topic_with_leaders("t", 3);
    let producers = [
        ("empty", V2),
        ("committed", V2),
        ("open", V2),
        ("hanging", V1),
    ];
    let [_, mut committed, mut open, mut hanging] =
        producers.map(|(id, version)| TransactionalProducer::init(client, id, version));
    committed.send(client, "t", 0, "committed");
    committed.commit(client);
    wait_for_state(client, "committed", "CompleteCommit");
    open.send(client, "t", 0, "open");
    hanging.send(client, "t", 0, "known to the coordinator");
    hanging.send_without_adding(client, "t", 1, "hanging");
    hanging.send_without_adding(client, "t", 2, "hanging");
    // The tools look for transactions that are older than 0 ms.
    pause(Duration::from_millis(2));
}

/// Masks directories, times and the usage, and sorts what Kafka's tools keep in hash maps.
fn mask(broker: &Broker, text: &str) -> String {
    let text = text.split("Option (* = required)").next().unwrap();
    let text = text.replace(utf8(broker.directory()), "DIRECTORY");
    if let Some((_, error)) = text.split_once("kafka-transactions.sh: error: ") {
        return error.split_whitespace().collect::<Vec<_>>().join(" ");
    }
    let lines = text.lines().map(|line| {
        if line.starts_with("{\"brokers\"") {
            sort_directories(line)
        } else {
            line.to_owned()
        }
    });
    sort_lines(&mask_times(&lines.collect::<Vec<_>>()))
}

fn sort_directories(json: &str) -> String {
    let (start, rest) = json.split_once("[{\"partitions\":[").unwrap();
    let (directories, end) = rest.rsplit_once("}]}]").unwrap();
    let directories = directories.split("},{\"partitions\":[").map(|directory| {
        let (replicas, rest) = directory.split_once(']').unwrap();
        let mut replicas: Vec<_> = replicas.trim_matches(['{', '}']).split("},{").collect();
        replicas.sort_unstable();
        format!("{rest} {replicas:?}\n")
    });
    format!("{start}\n{}{end}", directories.collect::<String>())
}

/// Masks the cells of a table whose title names a time, and keeps their width.
fn mask_times(lines: &[String]) -> String {
    let titles: Vec<&str> = lines
        .first()
        .map_or("", String::as_str)
        .split('\t')
        .collect();
    let mask = |(column, cell): (usize, &str)| {
        let title = titles.get(column).copied().unwrap_or_default();
        let is_time = ["Timestamp", "TimeMs", "Duration"]
            .iter()
            .any(|it| title.contains(it));
        if is_time && cell.starts_with(|sign: char| sign.is_ascii_digit()) {
            "*".repeat(cell.len())
        } else {
            cell.to_owned()
        }
    };
    let row = |line: &String| {
        line.split('\t')
            .enumerate()
            .map(mask)
            .collect::<Vec<_>>()
            .join("\t")
    };
    lines.iter().map(|line| row(line) + "\n").collect()
}
