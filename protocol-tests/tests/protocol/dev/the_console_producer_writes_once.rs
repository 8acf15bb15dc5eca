//! The built-in console producer stays idempotent when a broker has no producer id for it.

use protocol_tests::built_in_tools::run_built_in_tool;
use protocol_tests::dev::DevCluster;
use protocol_tests::skip_unless_barnabas;
use serde_json::json;

/// Writes one record, whose first response is lost, after two errors of InitProducerId.
/// Returns whether the tool succeeded, and how many records were stored.
fn write_after(error: &str) -> (bool, usize) {
    let cluster = DevCluster::start(1);
    let mut client = cluster.connect(1);
    client.create_topic_with_leaders("orders", 1);
    for rule in [
        json!({"match": {"api": "InitProducerId"}, "count": 2, "error": error}),
        json!({"match": {"api": "Produce"}, "count": 1, "disconnect": "after"}),
    ] {
        cluster.post("/faults", rule);
    }
    let server = format!("127.0.0.1:{}", cluster.port(1));
    let arguments = ["--bootstrap-server", &server, "--topic", "orders"];
    let output = run_built_in_tool("console-producer", &arguments, b"order\n");
    (output.status == "0", client.fetch("orders", 0).len())
}

/// Apache Kafka gives the first of these errors to the first producer after each start.
#[test]
fn it_waits_for_a_producer_id() {
    skip_unless_barnabas!();
    for error in ["COORDINATOR_LOAD_IN_PROGRESS", "COORDINATOR_NOT_AVAILABLE"] {
        assert_eq!(write_after(error), (true, 1), "{error}");
    }
}

#[test]
fn it_writes_nothing_if_it_gets_no_producer_id() {
    skip_unless_barnabas!();
    assert_eq!(write_after("UNKNOWN_SERVER_ERROR"), (false, 0));
}
