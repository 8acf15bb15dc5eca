//! The ids of the nodes, variables that are meant for the application, and ignored options.

use protocol_tests::dev::DevCluster;
use protocol_tests::process::run;
use protocol_tests::skip_unless_barnabas;
use protocol_tests::wait::LIMIT;
use protocol_tests::wire;
use serde_json::json;

/// The ids that clients see, in ascending order.
fn broker_ids(dev: &DevCluster) -> Vec<i32> {
    let response = dev.connect(1).call(12, &wire::metadata("t"));
    let mut ids = Vec::from_iter(response.brokers.iter().map(|it| it.node_id.0));
    ids.sort_unstable();
    ids
}

#[test]
fn the_nodes_can_be_numbered_from_0() {
    skip_unless_barnabas!();
    let arguments = ["--first-node-id=0", "--topic=t"];
    assert_eq!(broker_ids(&DevCluster::start_with(1, &arguments)), [0]);

    let dev = DevCluster::start_with(3, &arguments);
    assert_eq!(broker_ids(&dev), [0, 1, 2]);
    dev.post("/leaders", json!({"topic": "t", "partition": 0, "node": 0}));
    dev.connect(1).produce("t", -1, &[b"record"]);
    dev.post("/nodes/0/stop", json!({"mode": "crash"}));
    dev.post("/wait", json!({"for": "records", "topic": "t", "count": 1}));
    let reply = dev.call("POST", "/nodes/3/stop", "{}");
    assert!(
        reply
            .expect_error(404, "not_found")
            .ends_with("from 0 to 2")
    );
    dev.post("/reset", "{}");
    assert_eq!(broker_ids(&dev), [0, 1, 2]);
}

#[test]
fn stored_data_keeps_its_numbering() {
    skip_unless_barnabas!();
    let directory = tempfile::tempdir().unwrap();
    let data = format!("--data-dir={}", directory.path().display());
    let dev = DevCluster::start_with(2, &[&data]);
    assert!(dev.end_with(nix::sys::signal::SIGTERM).success());
    let mut command = DevCluster::command(2);
    let refused = run(
        "dev",
        command.args([&data, "--first-node-id=0"]),
        b"",
        LIMIT,
    );
    let text = refused.all_text();
    assert!(text.contains("with --first-node-id 1, and not 0"), "{text}");
}

#[test]
fn ignored_variables_set_no_option_but_can_hold_a_password() {
    skip_unless_barnabas!();
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("resources.yaml");
    let users = "users:\n  ann:\n    password_env: KAFKA_PASSWORD\n";
    std::fs::write(&file, users).unwrap();
    let mut command = DevCluster::command(2);
    command.args(["--ignore-variables", "--print-warnings", "--resources"]);
    command.arg(file).envs([
        ("KAFKA_PASSWORD", "secret"),
        ("KAFKA_COMPRESSION_TYPE", "none"),
        ("KAFKA_CREATE_TOPICS", "other:1:1"),
        ("CLUSTER_ID", "that-of-production"),
    ]);
    let dev = DevCluster::start_command(&mut command);
    assert!(!dev.process.output().contains("WARNING="));
    assert_ne!(dev.get("/nodes")["cluster_id"], "that-of-production");
    assert!(dev.get_text("/report").contains("Topics:\n  none\n"));
}

#[test]
fn an_unknown_option_is_printed_on_request_and_in_the_report() {
    skip_unless_barnabas!();
    let misspelled = "--override=auto.create.topic.enable=false";
    let dev = DevCluster::start_with(1, &[misspelled]);
    assert!(!dev.process.output().contains("WARNING="));
    let advice = "did you mean auto.create.topics.enable?";
    assert!(dev.get_text("/report").contains(advice));

    let dev = DevCluster::start_with(1, &[misspelled, "--print-warnings"]);
    let lines = dev.process.lines();
    let warning = lines.iter().find(|it| it.starts_with("WARNING="));
    assert!(warning.unwrap().contains(advice), "{lines:?}");
}
