//! The registry under `barnabas dev`, the schemas of a resources file, and the console consumer.

use std::fs;
use std::process::Command;

use serde_json::{Value, json};

use protocol_tests::broker::free_port;
use protocol_tests::broker::{binary, without_kafka_variables};
use protocol_tests::dev::DevCluster;
use protocol_tests::log_dirs::utf8;
use protocol_tests::process::{Output, run};
use protocol_tests::registry::{Registry, schema_file};
use protocol_tests::skip_unless_barnabas;
use protocol_tests::wait::LIMIT;

const RESOURCES: &str = "schemas:
  address: {file: address.avsc}
  orders-value:
    file: [order-1.avsc, order-2.avsc]
    compatibility: full
    references: {shop.Address: address}
";

/// A directory with the resources, and with the schemas as Windows saves them.
fn project(resources: &str) -> (tempfile::TempDir, String) {
    let directory = tempfile::tempdir().unwrap();
    for name in ["address.avsc", "order-1.avsc", "order-2.avsc"] {
        let text = fs::read_to_string(schema_file(name))
            .unwrap()
            .replace('\n', "\r\n");
        fs::write(directory.path().join(name), format!("\u{feff}{text}")).unwrap();
    }
    let file = directory.path().join("resources.yaml");
    fs::write(&file, resources).unwrap();
    (directory, utf8(&file).to_owned())
}

fn tool(cluster: &DevCluster, arguments: &[&str]) -> Output {
    let mut command = Command::new(binary());
    without_kafka_variables(&mut command)
        .args(arguments)
        .args(["--bootstrap-server", &cluster.bootstrap]);
    run("barnabas", &mut command, b"", LIMIT)
}

#[test]
fn a_reset_leaves_the_declared_schemas_and_any_node_may_stop() {
    skip_unless_barnabas!();
    let (_directory, file) = project(RESOURCES);
    let cluster = DevCluster::start_with(3, &["--registry", "127.0.0.1:0", "--resources", &file]);
    let registry = Registry::of_dev(&cluster);
    for _ in 0..2 {
        assert_eq!(
            registry.get("/subjects"),
            json!(["address", "orders-value"])
        );
        assert_eq!(
            registry.get("/subjects/orders-value/versions/latest")["id"],
            3
        );
        assert_eq!(
            registry.get("/config/orders-value")["compatibilityLevel"],
            "FULL"
        );
        cluster.post("/nodes/1/stop", "{}");
        assert_eq!(registry.register("other", r#""int""#), 4);
        cluster.post("/reset", "{}");
    }
}

#[test]
fn apply_registers_what_is_missing() {
    skip_unless_barnabas!();
    let cluster = DevCluster::start_with(1, &["--registry", "127.0.0.1:0"]);
    let registry = Registry::of_dev(&cluster);
    let (_directory, file) = project(RESOURCES);
    let urls = format!("http://127.0.0.1:{},{}", free_port(), registry.url());
    let apply = |further: &[&str]| {
        tool(
            &cluster,
            &[&["apply", &file, "--schema-registry", &urls], further].concat(),
        )
    };
    assert!(
        tool(&cluster, &["apply", &file])
            .stderr
            .contains("--schema-registry URL is needed")
    );
    assert!(
        apply(&["--dry-run"])
            .expect_success()
            .text()
            .contains("Changes: 4,")
    );
    assert_eq!(registry.get("/subjects"), json!([]));
    assert!(
        apply(&[])
            .expect_success()
            .text()
            .contains("register order-2.avsc under subject orders-value")
    );
    assert!(apply(&[]).expect_success().text().contains("Changes: 0,"));
    for (subject, why) in [
        (
            "address: {schema: '\"int\"'}",
            "resources.yaml: subject address: the schema is invalid or incompatible",
        ),
        (
            "a: {file: order-1.avsc, references: {shop.Address: adress}}",
            "No schema reference found for subject \"adress\" and version latest",
        ),
        (
            "a: {file: order-1.avsc}",
            "order-1.avsc is no valid schema of the type AVRO: the type shop.Address is not defined",
        ),
    ] {
        fs::write(
            &file,
            format!("topics: {{new: {{}}}}\nschemas:\n  {subject}\n"),
        )
        .unwrap();
        assert!(!apply(&["--dry-run"]).status.success());
        let refused = apply(&[]);
        assert_eq!(refused.text(), "", "nothing changes");
        assert!(
            !refused.status.success() && refused.stderr.contains(why),
            "{}",
            refused.stderr
        );
    }
}

#[test]
fn the_console_consumer_prints_json_and_leaves_other_data() {
    skip_unless_barnabas!();
    let (_directory, file) = project(RESOURCES);
    let cluster = DevCluster::start_with(1, &["--registry", "127.0.0.1:0", "--resources", &file]);
    let registry = Registry::of_dev(&cluster);
    let mut client = cluster.connect(1);
    client.create_topic_with_leaders("orders", 1);
    client.produce(
        "orders",
        -1,
        &[
            b"\0\0\0\0\x02\x06ann\x08Oslo",
            b"plain",
            b"\0\0\0\0\x02\x7f",
            b"\0\0\0\0\x01\x02X",
        ],
    );
    let consume = |url: &str, further: &[&str]| {
        tool(
            &cluster,
            &[
                &[
                    "console-consumer",
                    "--topic",
                    "orders",
                    "--until-end",
                    "--schema-registry",
                    url,
                ],
                further,
            ]
            .concat(),
        )
    };
    let readable = "{\"by\":\"ann\",\"address\":{\"city\":\"Oslo\"}}\nplain\n";
    let ended = consume(&registry.url(), &[]);
    assert_eq!(
        (ended.text().as_str(), ended.status.code()),
        (readable, Some(1))
    );
    assert!(
        ended
            .stderr
            .contains("the value at offset 2 of orders-0 cannot be decoded"),
        "{}",
        ended.stderr
    );
    let skipping = consume(&registry.url(), &["--skip-message-on-error"]).expect_success();
    assert_eq!(
        skipping.text(),
        format!("{readable}{}\n", json!({"city": "X"}))
    );
    let elsewhere = consume(&cluster.url, &["--skip-message-on-error"]);
    assert_eq!(
        (elsewhere.text().as_str(), elsewhere.status.code()),
        ("", Some(1))
    );
    assert_eq!(registry.code("GET /schemas/ids/4", &Value::Null), 40403);
}
