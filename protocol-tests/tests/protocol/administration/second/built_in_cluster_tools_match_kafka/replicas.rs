//! `reassign-partitions` and `leader-election`.

use std::fs;

use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::{AlterPartitionReassignmentsRequest, BrokerId};
use protocol_tests::built_in_tools::run_built_in_tool;
use protocol_tests::cluster::{Cluster, Roles};
use protocol_tests::log_dirs::{paths_in, utf8, with_suffix};
use protocol_tests::wire::{Connection, topic_name};
use protocol_tests::{Broker, BrokerKind, skip_unless_barnabas};
use serde_json::{Value, json};

use super::session::{Session, compare, write};

const SOURCE: &str = include_str!("replicas.rs");
const REASSIGN: &str = "kafka-reassign-partitions --bootstrap-server {bootstrap}";
const ELECT: &str = "kafka-leader-election --bootstrap-server {bootstrap}";
const CONFIGS: &str = "kafka-configs --bootstrap-server {bootstrap} --describe";

/// The tool with the plan that [`write_plan`] has written.
const WITH_PLAN: &str = "kafka-reassign-partitions --bootstrap-server {bootstrap} \
                         --reassignment-json-file {directory}/plan";

fn write_plan(node: &Broker, partitions: &[(&str, i32, &[i32])]) {
    let entries = partitions.iter().map(|(topic, partition, replicas)| {
        json!({"topic": topic, "partition": partition, "replicas": replicas})
    });
    let plan = json!({"version": 1, "partitions": entries.collect::<Vec<_>>()});
    write(node, "plan", &plan.to_string());
}

#[test]
fn wrong_options_and_files_get_the_messages_of_kafkas_tools() {
    skip_unless_barnabas!();
    compare("built_in_reassignment_arguments", SOURCE, |session| {
        let node = Broker::prepare(&[]);
        // Each parser of JSON has its own words.
        session.mask = |text| {
            if text.contains("[Source: ") || text.contains("not valid JSON") {
                "invalid JSON\n".to_owned()
            } else {
                text.to_owned()
            }
        };
        let mut run = |tool: &str, lines: &[&str]| session.run(&[&node], tool, lines);
        run("kafka-reassign-partitions", REASSIGN_OPTIONS);
        run("kafka-leader-election", &["", "--version", "--topic t"]);
        run(ELECT, ELECTION_OPTIONS);
        for (number, text) in WRONG_FILES.iter().chain(WRONG_PLANS).enumerate() {
            write(&node, &number.to_string(), text);
            let file = format!("{{directory}}/{number}");
            run(
                REASSIGN,
                &[&format!("--execute --reassignment-json-file {file}")],
            );
            if WRONG_FILES.contains(text) {
                run(
                    ELECT,
                    &[&format!(
                        "--election-type unclean --path-to-json-file {file}"
                    )],
                );
            }
        }
        for (number, text) in WRONG_TOPICS.iter().enumerate() {
            write(&node, &number.to_string(), text);
            let file = format!("--topics-to-move-json-file {{directory}}/{number}");
            run(REASSIGN, &[&format!("--generate --broker-list 1 {file}")]);
        }
        let generate = format!("{REASSIGN} --generate --topics-to-move-json-file {{directory}}/0");
        run(&generate, &["--broker-list 1,x", "--broker-list 1,2,1"]);
        let execute = format!("{REASSIGN} --execute --reassignment-json-file {{directory}}/0");
        run(&execute, &["--throttle 5MB", "--timeout 1.5"]);
    });
}

const REASSIGN_OPTIONS: &[&str] = &[
    "",
    "--version",
    "--bogus",
    "--list",
    "--list --verify",
    "--bootstrap-server {bootstrap}",
    "--list --bootstrap-server {bootstrap} --bootstrap-controller {controller}",
    "--list --bootstrap-server {bootstrap} --throttle 1",
    "--list --bootstrap-server {bootstrap} --command-config /nonexistent",
    "--list --bootstrap-server no-port",
    "--execute --bootstrap-server {bootstrap}",
    "--execute --bootstrap-controller {controller} --reassignment-json-file x",
    "--verify --bootstrap-server {bootstrap} --reassignment-json-file /nonexistent",
    "--verify --bootstrap-server {bootstrap} --reassignment-json-file x --additional",
    "--generate --bootstrap-server {bootstrap} --topics-to-move-json-file x",
];

const ELECTION_OPTIONS: &[&str] = &[
    "--bogus",
    "--election-type preferred",
    "--election-type preferred --topic t",
    "--election-type preferred --topic t --partition x",
    "--election-type preferred --topic t --all-topic-partitions",
    "--election-type preferred --partition 0 --all-topic-partitions",
    "--election-type preferred --path-to-json-file /nonexistent",
    "--election-type best --all-topic-partitions",
    "--election-type preferred --all-topic-partitions --admin.config /nonexistent",
];

/// Files that both tools refuse.
const WRONG_FILES: &[&str] = &[
    "",
    r#"{"partitions": [{"topic": "t", "partition": 0, "replicas": [1]},]}"#,
    "[]",
    "{}",
    r#"{"partitions": {}}"#,
    r#"{"partitions": [7]}"#,
    r#"{"partitions": [{"partition": 0}]}"#,
    r#"{"partitions": [{"topic": null, "partition": 0}]}"#,
    r#"{"partitions": [{"topic": "t", "partition": "0"}]}"#,
    r#"{"partitions": [{"topic": "t", "partition": 2147483648}]}"#,
    r#"{"partitions": [{"topic": "t", "partition": 0, "replicas": [1]},
                       {"topic": "t", "partition": 0, "replicas": [2]}]}"#,
];

const WRONG_PLANS: &[&str] = &[
    r#"{"version": 2}"#,
    r#"{"version": 1.0}"#,
    r#"{"partitions": [{"topic": "t", "partition": 0}]}"#,
    r#"{"partitions": [{"topic": "t", "partition": 0, "replicas": "1,2"}]}"#,
    r#"{"partitions": [{"topic": "t", "partition": 0, "replicas": []}]}"#,
    r#"{"partitions": [{"topic": "t", "partition": 0, "replicas": [1, 2, 2, 1]}]}"#,
    r#"{"partitions": [{"topic": "t", "partition": 0, "replicas": [1, 2], "log_dirs": ["any"]}]}"#,
];

const WRONG_TOPICS: &[&str] = &[
    "{'topics': []}",
    r#"{"version": 0}"#,
    r#"{"topics": ["t"]}"#,
    r#"{"topics": [{"topic": "t"}, {"topic": "t"}]}"#,
];

/// The first node is the controller and has no rack. The second and third share a rack.
fn start_four_brokers() -> Cluster {
    let roles = [Roles::Both, Roles::Broker, Roles::Broker, Roles::Broker];
    let options = [("broker.session.timeout.ms", "60000")];
    let mut cluster = Cluster::prepare(&roles.map(|it| (BrokerKind::Barnabas, it)), &options);
    for (id, rack) in [(2, "a"), (3, "a"), (4, "b")] {
        cluster.node_mut(id).set_option("broker.rack", rack);
    }
    cluster.start_all();
    cluster
}

/// Runs tools against a cluster, and waits before each until all brokers have all changes.
struct Steps<'a> {
    session: &'a mut Session,
    count: usize,
}

impl Steps<'_> {
    #[track_caller]
    fn run(&mut self, cluster: &Cluster, tool: &str, lines: &[&str]) {
        for line in lines {
            self.count += 1;
            let marker = format!("marker-{}", self.count);
            cluster.create_topic_on(&marker, &[&[1]], &[]);
            cluster.wait_for_partitions(&marker, |_| true);
            self.session.run(&[cluster.node(1)], tool, &[line]);
        }
    }
}

#[test]
fn partitions_are_reassigned_and_leaders_elected_as_with_kafkas_tools() {
    skip_unless_barnabas!();
    compare("built_in_reassignments", SOURCE, |session| {
        let mut steps = Steps { session, count: 0 };
        let mut cluster = start_four_brokers();
        cluster.create_topic_on("t", &[&[1, 2], &[1, 2]], &[]);
        cluster.create_topic_on("single", &[&[4]], &[]);
        refuse_and_generate_plans(&mut steps, &cluster);
        move_with_a_throttle(&mut steps, &cluster);
        cluster.stop(4);
        cluster.wait_for_partitions("single", |all| all[0].leader == -1);
        move_to_a_stopped_broker(&mut steps, &cluster);
        elect_leaders(&mut steps, &cluster);
    });
}

fn refuse_and_generate_plans(steps: &mut Steps<'_>, cluster: &Cluster) {
    let node = cluster.node(1);
    for entry in [("t", 0, &[1, 9][..]), ("missing", 0, &[1]), ("t", 7, &[1])] {
        write_plan(node, &[entry]);
        let lines = ["--execute", "--verify --preserve-throttles"];
        steps.run(cluster, WITH_PLAN, &lines);
    }
    write_plan(node, &[("t", 0, &[1])]);
    let fewer = "--execute --disallow-replication-factor-change";
    steps.run(cluster, WITH_PLAN, &[fewer]);
    let generate = format!("{REASSIGN} --generate --topics-to-move-json-file {{directory}}/topics");
    for (topic, brokers) in [
        ("single", "2,9"),
        ("single", "9"),
        ("t", "2"),
        ("t", "1,2"),
        ("missing", "2"),
    ] {
        let topics = json!({"topics": [{"topic": topic}]});
        write(node, "topics", &topics.to_string());
        steps.run(cluster, &generate, &[&format!("--broker-list {brokers}")]);
    }
}

fn move_with_a_throttle(steps: &mut Steps<'_>, cluster: &Cluster) {
    let throttles = ["--topic t", "--broker 1", "--broker 3", "--broker 4"];
    write_plan(cluster.node(1), &[("t", 1, &[2, 1]), ("t", 0, &[1, 3])]);
    steps.run(cluster, WITH_PLAN, &["--execute --throttle 1000000"]);
    cluster.wait_for_partitions("t", |all| all[0].replicas == [1, 3]);
    steps.run(cluster, WITH_PLAN, &["--verify --preserve-throttles"]);
    steps.run(cluster, CONFIGS, &throttles);
    steps.run(cluster, WITH_PLAN, &["--verify"]);
    steps.run(cluster, CONFIGS, &throttles);
}

/// The tool refuses such a move, so a raw request starts it.
fn move_to_a_stopped_broker(steps: &mut Steps<'_>, cluster: &Cluster) {
    let node = cluster.node(1);
    write_plan(node, &[("t", 0, &[1, 4])]);
    steps.run(cluster, WITH_PLAN, &["--execute"]);
    let target = ReassignablePartition::default().with_replicas(Some([1, 4].map(BrokerId).into()));
    let topic = ReassignableTopic::default()
        .with_name(topic_name("t"))
        .with_partitions(vec![target]);
    let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]);
    Connection::open(node).call(0, &request);
    let controllers = "kafka-reassign-partitions --bootstrap-controller {controller}";
    steps.run(cluster, REASSIGN, &["--list"]);
    steps.run(cluster, controllers, &["--list"]);
    steps.run(cluster, WITH_PLAN, &["--verify"]);
    write_plan(node, &[("t", 1, &[2, 1])]);
    let lines = [
        "--execute",
        "--execute --additional",
        "--verify",
        "--cancel",
    ];
    steps.run(cluster, WITH_PLAN, &lines);
    write_plan(node, &[("t", 0, &[1])]);
    let cancel = "--cancel --reassignment-json-file {directory}/plan";
    steps.run(cluster, controllers, &[cancel, "--list"]);
    steps.run(cluster, WITH_PLAN, &["--cancel --preserve-throttles"]);
}

fn elect_leaders(steps: &mut Steps<'_>, cluster: &Cluster) {
    let partitions = [("t", 0), ("t", 1), ("single", 0)];
    let entries = partitions.map(|(topic, index)| json!({"topic": topic, "partition": index}));
    let file = json!({"partitions": entries}).to_string();
    write(cluster.node(1), "partitions", &file);
    let lines = [
        "--election-type Preferred --path-to-json-file {directory}/partitions",
        "--election-type preferred --all-topic-partitions",
        "--election-type unclean --all-topic-partitions",
        "--election-type unclean --topic t --partition 0",
        "--election-type unclean --topic missing --partition 0",
        "--election-type preferred --topic t --partition 9",
    ];
    steps.run(cluster, ELECT, &lines);
}

#[test]
fn replicas_move_between_directories_as_with_kafkas_tool() {
    skip_unless_barnabas!();
    compare("built_in_directory_moves", SOURCE, |session| {
        let mut node = Broker::prepare(&[]);
        let directory = node.directory().to_owned();
        node.set_option("log.dirs", &format!("{0}/a,{0}/b", utf8(&directory)));
        node.restart();
        let mut run = |tool, lines: &[&str]| session.run(&[&node], tool, lines);
        let plan = |topic: &str, to: &str| {
            let to = format!("{{directory}}/{to}");
            let entry = json!({"topic": topic, "partition": 0, "replicas": [1], "log_dirs": [to]});
            write(&node, "plan", &json!({"partitions": [entry]}).to_string());
        };
        let create = "--bootstrap-server {bootstrap} --create --topic t";
        run("kafka-topics", &[create]);
        let mut client = Connection::open(&node);
        for _ in 0..6 {
            client.produce("t", -1, &[&vec![b'x'; 600_000]]);
        }
        plan("missing", "b");
        run(WITH_PLAN, &["--verify --preserve-throttles"]);
        plan("t", "nowhere");
        run(WITH_PLAN, &["--execute"]);
        plan("t", "b");
        // With this throttle the move practically stops after the first bytes.
        let slowly = "--execute --replica-alter-log-dirs-throttle 1";
        run(WITH_PLAN, &["--verify", slowly, "--verify"]);
        run(CONFIGS, &["--broker 1"]);
        plan("t", "a");
        run(WITH_PLAN, &["--verify", "--cancel"]);
        node.wait_until("the copy is removed", || {
            with_suffix(paths_in(&directory.join("b")), "-future").is_empty()
        });
        run(CONFIGS, &["--broker 1"]);
        plan("t", "b");
        run(WITH_PLAN, &["--execute"]);
        node.wait_until("the replica has moved", || {
            reassign(&node, "--verify --preserve-throttles", "plan").contains("successfully")
        });
        run(WITH_PLAN, &["--verify"]);
    });
}

/// Runs the sub-command with a file in the directory of a node, and returns all that it prints.
fn reassign(node: &Broker, options: &str, file: &str) -> String {
    let kind = if options.contains("--generate") {
        "--topics-to-move-json-file"
    } else {
        "--reassignment-json-file"
    };
    let address = node.bootstrap();
    let file = node.directory().join(file);
    let mut arguments = vec!["--bootstrap-server", &address, kind, utf8(&file)];
    arguments.extend(options.split(' '));
    let output = run_built_in_tool("reassign-partitions", &arguments, b"");
    output.stdout + &output.stderr
}

#[test]
fn a_generated_plan_uses_all_racks_and_can_be_executed() {
    skip_unless_barnabas!();
    let cluster = start_four_brokers();
    let node = cluster.node(1);
    cluster.create_topic_on("t", &[&[1, 2][..]; 12], &[]);
    cluster.wait_until_in_sync("t");
    write(node, "topics", r#"{"topics": [{"topic": "t"}]}"#);
    let generate = |options: &str| {
        let output = reassign(
            node,
            &format!("--generate --broker-list {options}"),
            "topics",
        );
        let plan = output.lines().last().unwrap();
        write(node, "plan", plan);
        let plan: Value = serde_json::from_str(plan).expect(&output);
        let entries = plan["partitions"].as_array().unwrap().iter();
        let replicas = entries.map(|it| serde_json::from_value(it["replicas"].clone()).unwrap());
        replicas.collect::<Vec<Vec<i32>>>()
    };
    let without_racks = generate("1,2,3,4 --disable-rack-aware");
    for id in 1..=4 {
        let led = without_racks.iter().filter(|it| it[0] == id);
        assert_eq!(led.count(), 3, "{without_racks:?}");
    }
    let planned = generate("2,3,4");
    let has_both_racks = |replicas: &Vec<i32>| replicas.len() == 2 && replicas.contains(&4);
    assert!(planned.iter().all(has_both_racks), "{planned:?}");
    reassign(node, "--execute", "plan");
    cluster.wait_for_partitions("t", |all| all.iter().map(|it| &it.replicas).eq(&planned));
}

#[test]
fn a_plan_is_read_as_editors_save_it() {
    skip_unless_barnabas!();
    let cluster = Cluster::start_combined(1, &[]);
    let node = cluster.node(1);
    cluster.create_topic_on("t", &[&[1]], &[]);
    let verify = |bytes: Vec<u8>| {
        fs::write(node.directory().join("plan"), bytes).unwrap();
        reassign(node, "--verify --preserve-throttles", "plan")
    };
    let plan =
        "{\"partitions\": [\r\n\t{\"topic\": \"t\", \"partition\": 0, \"replicas\": [1]}\r\n]}";
    let expected =
        "Status of partition reassignment:\nReassignment of partition t-0 is completed.\n\n";
    let marked = format!("\u{feff}{plan}\r\n");
    let wide = |order: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(order).collect();
    let encodings = [wide(u16::to_le_bytes), wide(u16::to_be_bytes)];
    for bytes in [plan.into(), marked.clone().into()]
        .into_iter()
        .chain(encodings)
    {
        assert_eq!(verify(bytes), expected);
    }
    let twice = verify(plan.repeat(2).into());
    assert!(twice.starts_with(expected), "{twice}");
    assert!(twice.contains("text after its JSON value"), "{twice}");
    let quoted = verify(plan.replace("\"t\"", "\u{201c}t\u{201d}").into());
    assert!(quoted.contains("at line 2 column 12"), "{quoted}");
    let nested = verify("[".repeat(100_000).into());
    assert!(nested.contains("is not valid JSON"), "{nested}");
}
