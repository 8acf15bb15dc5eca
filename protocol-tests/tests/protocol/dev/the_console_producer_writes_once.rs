//! The built-in console producer stays idempotent when a broker has no producer id for it.

use protocol_tests::built_in_tools::run_built_in_tool;
use protocol_tests::dev::DevCluster;
use protocol_tests::skip_unless_barnabas;
use serde_json::{Value, json};

/// What a run of the tool has done.
struct Outcome {
    has_succeeded: bool,
    stored: usize,
    errors: String,
}

/// Writes one record to a node with these fault rules.
fn write(rules: &[Value], options: &[&str]) -> Outcome {
    let cluster = DevCluster::start(1);
    let mut client = cluster.connect(1);
    client.create_topic_with_leaders("orders", 1);
    for rule in rules {
        cluster.post("/faults", rule.clone());
    }
    let server = format!("127.0.0.1:{}", cluster.port(1));
    let arguments = [
        &["--bootstrap-server", &server, "--topic", "orders"],
        options,
    ]
    .concat();
    let output = run_built_in_tool("console-producer", &arguments, b"order\n");
    Outcome {
        has_succeeded: output.status == "0",
        stored: client.fetch("orders", 0).len(),
        errors: output.stderr,
    }
}

/// Writes one record, whose first response is lost, after two errors of InitProducerId.
/// Returns whether the tool succeeded, and how many records were stored.
fn write_after(error: &str, options: &[&str]) -> (bool, usize) {
    let rules = [
        json!({"match": {"api": "InitProducerId"}, "count": 2, "error": error}),
        json!({"match": {"api": "Produce"}, "count": 1, "disconnect": "after"}),
    ];
    let outcome = write(&rules, options);
    (outcome.has_succeeded, outcome.stored)
}

/// Apache Kafka gives the first of these errors to the first producer after each start.
#[test]
fn it_waits_for_a_producer_id() {
    skip_unless_barnabas!();
    for error in [
        "COORDINATOR_LOAD_IN_PROGRESS",
        "COORDINATOR_NOT_AVAILABLE",
        "REQUEST_TIMED_OUT",
    ] {
        assert_eq!(write_after(error, &[]), (true, 1), "{error}");
    }
}

#[test]
fn it_writes_nothing_if_it_gets_no_producer_id() {
    skip_unless_barnabas!();
    assert_eq!(write_after("UNKNOWN_SERVER_ERROR", &[]), (false, 0));
}

#[test]
fn without_idempotence_it_needs_no_producer_id() {
    skip_unless_barnabas!();
    let options = ["--producer-property", "enable.idempotence=false"];
    assert_eq!(write_after("UNKNOWN_SERVER_ERROR", &options), (true, 2));
}

/// After a failed write, only a further record needs another producer id.
#[test]
fn a_failed_write_is_reported_although_no_further_id_is_available() {
    skip_unless_barnabas!();
    let rules = [
        json!({"match": {"api": "InitProducerId"}, "skip": 1, "error": "UNKNOWN_SERVER_ERROR"}),
        json!({"match": {"api": "Produce"}, "error": "INVALID_RECORD"}),
    ];
    let errors = write(&rules, &[]).errors;
    assert!(errors.contains("failed the validation"), "{errors}");
}
