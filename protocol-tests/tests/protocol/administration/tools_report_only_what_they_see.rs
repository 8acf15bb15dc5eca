//! `balance`, `top`, `capacity`, `check` and `apply` with hidden topics, foreign files and queues.

use std::fs;
use std::process::Command;

use protocol_tests::acls::{self, ALLOW_EVERYONE, AUTHORIZER, acl};
use protocol_tests::broker::CLUSTER_ID;
use protocol_tests::broker::{binary, without_kafka_variables};
use protocol_tests::cluster::{Cluster, Roles};
use protocol_tests::dev::DevCluster;
use protocol_tests::features::set_feature;
use protocol_tests::log_dirs::utf8;
use protocol_tests::process;
use protocol_tests::share::{ACCEPT, EARLIEST, Member, QUICK_GROUPS, Session, set_group_options};
use protocol_tests::stock::ToolOutput;
use protocol_tests::topics::{GROUP, describe_request};
use protocol_tests::wait::{LIMIT, wait_until};
use protocol_tests::wire::Connection;
use protocol_tests::{Broker, BrokerKind, skip_unless_barnabas, streams};
use serde_json::{Value, json};

/// Runs a command line whose words are separated by spaces.
fn run(line: &str) -> ToolOutput {
    let mut command = Command::new(binary());
    let command = without_kafka_variables(command.args(line.split(' ')));
    let output = process::run(line, command, b"", LIMIT);
    ToolOutput {
        status: output.status.code().unwrap_or(-1).to_string(),
        stdout: output.text(),
        stderr: output.stderr,
        log: String::new(),
    }
}

fn run_on(broker: &Broker, line: &str) -> ToolOutput {
    run(&format!("{line} --bootstrap-server {}", broker.bootstrap()))
}

#[track_caller]
fn expect(output: &ToolOutput, status: &str, texts: &[&str]) {
    let all = format!("{}{}", output.stdout, output.stderr);
    let has_all = texts.iter().all(|text| all.contains(text));
    assert!(
        output.status == status && has_all,
        "{}: {all}",
        output.status
    );
}

#[track_caller]
fn parse(output: &ToolOutput) -> Value {
    serde_json::from_str(&output.stdout).expect(&output.stderr)
}

#[test]
fn no_drain_succeeds_while_a_hidden_topic_may_be_on_the_broker() {
    skip_unless_barnabas!();
    let nodes = [Roles::Both, Roles::Broker].map(|it| (BrokerKind::Barnabas, it));
    let mut cluster = Cluster::prepare(&nodes, &[AUTHORIZER, ALLOW_EVERYONE]);
    cluster.start_all();
    cluster.create_topic_on("seen", &[&[2]], &[]);
    cluster.create_topic_on("hidden", &[&[2]], &[]);
    acls::create(&mut cluster.connect(1), [acl("Deny All Topic hidden")]);
    let named = ["Describe is missing on: hidden;"];
    for goal in ["--drain 2", "--replication-factor 2"] {
        let refused = run_on(cluster.node(1), &format!("balance {goal} --execute"));
        expect(&refused, "1", &named);
    }
    expect(
        &run_on(cluster.node(1), "balance"),
        "0",
        &["left out: hidden"],
    );
    let drained = run_on(cluster.node(1), "balance --drain 2 --topics seen --execute");
    expect(&drained, "0", &["No replica of these topics is left"]);
    // A broker that is down lists none of its replicas.
    cluster.stop(2);
    let refused = run_on(cluster.node(1), "balance --drain 2 --execute");
    expect(&refused, "1", &named);
}

#[test]
fn top_does_not_call_hidden_topics_in_sync() {
    skip_unless_barnabas!();
    let broker = Broker::start_with(&[AUTHORIZER, ALLOW_EVERYONE]);
    let mut client = Connection::open(&broker);
    client.create_topic_with_leaders("hidden", 1);
    acls::create(&mut client, [acl("Deny All Topic hidden")]);
    let unknown = "Whether replicas are in sync is unknown";
    let texts = [unknown, "? records/s", "Describe on topic: hidden"];
    wait_until("top names the hidden topic", || {
        let shown = run_on(&broker, "top --interval 100ms").stdout;
        assert!(!shown.contains("All replicas"), "{shown}");
        texts.iter().all(|text| shown.contains(text))
    });
    // Without Describe on the cluster, nothing shows that the topic exists.
    acls::create(&mut client, [acl("Deny All Cluster")]);
    wait_until("top has no verdict", || {
        let out = parse(&run_on(&broker, "top --interval 100ms --json"));
        out["in_sync"].is_null() && out["records_per_second"].is_null()
    });
}

#[test]
fn check_advises_alter_for_controllers() {
    skip_unless_barnabas!();
    let nodes = [(BrokerKind::Barnabas, Roles::Controller)];
    let mut cluster = Cluster::prepare(&nodes, &[AUTHORIZER]);
    cluster.launch(&[1]);
    let line = format!(
        "check --bootstrap-controller {}",
        cluster.node(1).controller_address()
    );
    let mut output = run(&line);
    wait_until("the controller refuses the check", || {
        output = run(&line);
        output.stdout.contains("To do: Check again")
    });
    expect(&output, "2", &["a user who has Alter"]);
}

#[test]
fn check_gives_no_verdict_on_a_file_and_a_node_of_two_clusters() {
    skip_unless_barnabas!();
    let running = Broker::start();
    let mut other = Broker::start();
    other.stop();
    let line = format!("check --config {}", utf8(&other.write_properties()));
    let stored = |node: &Broker| {
        let text = fs::read_to_string(node.log_dir().join("meta.properties")).unwrap();
        let mut lines = text.lines();
        let id = lines.find_map(|it| it.strip_prefix("cluster.id="));
        (id.unwrap().to_owned(), text)
    };
    let (own, _) = stored(&running);
    let (before, text) = stored(&other);
    let foreign = CLUSTER_ID.replace('J', "K");
    let file = other.log_dir().join("meta.properties");
    fs::write(file, text.replace(&before, &foreign)).unwrap();
    let output = run_on(&running, &line);
    assert_ne!(output.status, "0");
    expect(&output, &output.status, &["two clusters", &own, &foreign]);
    let line = format!(
        "check --config {} --json",
        utf8(&running.write_properties())
    );
    assert_eq!(parse(&run_on(&running, &line))["can_take_over"], true);
}

#[test]
fn the_file_of_a_broker_with_zookeeper_is_a_blocker() {
    skip_unless_barnabas!();
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("server.properties");
    let options = format!(
        "broker.id=0\nlog.dirs={}/absent\nzookeeper.connect=127.0.0.1:1\n\
         offsets.topic.replication.factor=1\n",
        utf8(directory.path())
    );
    fs::write(&file, options).unwrap();
    let output = run(&format!("check {}", utf8(&file)));
    expect(
        &output,
        "1",
        &["BLOCKER: zookeeper.connect is set", "to KRaft"],
    );
    assert!(!output.stdout.contains("Correct the name"));
    let output = run(&format!("check {} --json", utf8(&file)));
    let out = parse(&output);
    assert_eq!(
        (&*output.status, &out["can_take_over"]),
        ("1", &json!(false))
    );
    assert_eq!(out["findings"][0]["severity"], "blocker");
}

#[test]
fn top_and_capacity_count_share_groups_and_list_streams_groups() {
    skip_unless_barnabas!();
    let broker = Broker::start_with(QUICK_GROUPS);
    let mut client = Connection::open(&broker);
    set_feature(&mut client, "streams.version", 1);
    let topic = client.create_topic_with_leaders("jobs", 1);
    client.produce("jobs", -1, &[&b"job"[..]; 5]);
    set_group_options(&mut client, "workers", &[EARLIEST]);
    Member::join(&mut client, "workers", &["jobs"]);
    let mut session = Session::new(&broker, "workers", (topic, 0));
    session.fetch_some();
    // The start offset stays at 0, so only the broker knows the lag.
    assert_eq!(session.acknowledge(&[(2..=3, ACCEPT)]), 0);
    wait_until("capacity counts the share group", || {
        let out = parse(&run_on(&broker, "capacity --sampling-time 100ms --json"));
        let groups = &out["inputs"]["groups"]["value"];
        assert_ne!(groups, 0);
        groups == 1
    });
    assert_eq!(streams::join(&mut client, "app", "jobs"), 0);
    wait_until("capacity counts a group before its first commit", || {
        let out = parse(&run_on(&broker, "capacity --sampling-time 100ms --json"));
        out["inputs"]["groups"]["value"] == 2
    });
    wait_until("top lists both groups", || {
        let out = parse(&run_on(&broker, "top --interval 100ms --json"));
        let groups = out["groups"].as_array().unwrap().iter();
        let groups = Value::from_iter(groups.map(|it| json!([it["name"], it["type"], it["lag"]])));
        groups == json!([["app", "streams", null], ["workers", "share", 3]])
    });
}

const QUEUE: &str = "
topics: {jobs: , dlq.jobs: }
groups:
  workers:
    config: {share.auto.offset.reset: earliest, errors.deadletterqueue.topic.name: dlq.jobs}";

fn offset_reset(client: &mut Connection) -> String {
    let response = client.call(4, &describe_request((GROUP, "workers")));
    let mut options = response.results[0].configs.iter();
    let option = options.find(|it| it.name.as_str() == EARLIEST.0).unwrap();
    option.value.clone().unwrap().to_string()
}

#[test]
fn declared_groups_have_their_options_after_each_reset_and_after_apply() {
    skip_unless_barnabas!();
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("resources.yaml");
    fs::write(&file, QUEUE).unwrap();
    let cluster = DevCluster::start_with(1, &["--resources", utf8(&file)]);
    for _ in 0..2 {
        let mut client = cluster.connect(1);
        assert_eq!(offset_reset(&mut client), "earliest");
        cluster.post("/reset", "{}");
    }

    let broker = Broker::start();
    let apply = format!("apply {}", utf8(&file));
    let change = "change group workers: errors.deadletterqueue.topic.name (not set) -> dlq.jobs";
    expect(&run_on(&broker, &apply), "0", &[change, "Changes: 3,"]);
    assert_eq!(offset_reset(&mut Connection::open(&broker)), "earliest");
    expect(&run_on(&broker, &apply), "0", &["Changes: 0,"]);
}
