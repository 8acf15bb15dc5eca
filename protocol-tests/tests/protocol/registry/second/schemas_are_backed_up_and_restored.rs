//! The commands of "Backups" in docs/develop/schemas.md, as they are printed.

use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};

use protocol_tests::broker::{Broker, binary, without_kafka_variables};
use protocol_tests::log_dirs::copy_dir;
use protocol_tests::process::run;
use protocol_tests::registry::Registry;
use protocol_tests::skip_unless_barnabas;
use protocol_tests::wait::LIMIT;

const PAGE: &str = include_str!("../../../../../docs/develop/schemas.md");

/// Runs a block of commands of the section, and returns whether all have succeeded.
fn run_block(index: usize, broker: &Broker, directory: &Path) -> bool {
    let (_, section) = PAGE.split_once("## Backups").unwrap();
    let block = section.split("```sh\n").nth(index + 1).unwrap();
    let (block, _) = block.split_once("```").unwrap();
    let commands = block.replace("host1:9092", &broker.bootstrap());
    let script = format!("barnabas() {{ \"$0\" \"$@\"; }}\n{commands}");
    let mut shell = Command::new("bash");
    shell
        .current_dir(directory)
        .args(["-ec", &script])
        .arg(binary());
    run("bash", without_kafka_variables(&mut shell), b"", LIMIT)
        .status
        .success()
}

#[test]
fn another_cluster_gets_the_same_schemas_and_gives_no_id_again() {
    skip_unless_barnabas!();
    let (first, original) = Registry::start(&[]);
    let text = "syntax = \"proto3\";\nmessage Part {\n\tstring a = 1 [json_name = \"grüße\"];\n}";
    let whole = json!({
        "schemaType": "PROTOBUF",
        "schema": "syntax = \"proto3\"; import \"p\"; message Whole { Part part = 1; }",
        "references": [{"name": "p", "subject": "a part", "version": 1}],
    });
    for (request, body) in [
        (
            "POST /subjects/a%20part/versions",
            json!({"schemaType": "PROTOBUF", "schema": text}),
        ),
        ("POST /subjects/whole/versions", whole),
        (
            "POST /subjects/hidden/versions",
            json!({"schema": "\"int\""}),
        ),
        (
            "POST /subjects/gone/versions",
            json!({"schema": "\"long\""}),
        ),
        ("DELETE /subjects/hidden", Value::Null),
        ("DELETE /subjects/gone", Value::Null),
        ("DELETE /subjects/gone?permanent=true", Value::Null),
        ("PUT /config", json!({"compatibility": "FULL"})),
        ("PUT /mode/whole", json!({"mode": "READONLY"})),
    ] {
        original.call(request, &body).expect_success();
    }
    let directory = tempfile::tempdir().unwrap();
    assert!(run_block(0, &first, directory.path()));

    let (second, restored) = Registry::start(&[("num.partitions", "3")]);
    assert!(run_block(1, &second, directory.path()));
    for path in [
        "/schemas?deleted=true",
        "/subjects",
        "/config",
        "/mode/whole",
    ] {
        assert_eq!(restored.get(path), original.get(path), "{path}");
    }
    assert_eq!(restored.register("new", r#""bytes""#), 5);
    assert!(!run_block(1, &second, directory.path()));
}

#[test]
fn a_restored_node_gives_no_id_of_a_lost_schema_again() {
    skip_unless_barnabas!();
    let (mut node, registry) = Registry::start(&[]);
    assert_eq!(registry.register("kept", r#""int""#), 1);
    node.stop();
    let data = node.log_dir();
    let backup = node.directory().join("backup");
    copy_dir(&data, &backup);
    node.restart();
    registry.wait_until_open();
    assert_eq!(registry.register("lost", r#""long""#), 2);
    node.stop();

    copy_dir(&backup, &data);
    let mut rebuild = Command::new(binary());
    rebuild
        .args(["quorum", "rebuild", "--execute", "--config"])
        .arg(node.write_properties());
    run(
        "quorum rebuild",
        without_kafka_variables(&mut rebuild),
        b"",
        LIMIT,
    )
    .expect_success();
    node.restart();
    registry.wait_until_open();
    assert_eq!(registry.register("kept", r#""int""#), 1);
    assert_eq!(registry.register("new", r#""bytes""#), 1_000_001);
    assert_eq!(registry.register("next", r#""float""#), 1_000_002);
}
