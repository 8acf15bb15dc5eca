//! Debezium's connector for PostgreSQL, in a worker of Kafka Connect that writes in transactions.

use std::fs;
use std::path::Path;

use protocol_tests::applications::{jars_of, java_with};
use protocol_tests::broker::free_port;
use protocol_tests::postgres::Postgres;
use protocol_tests::process::RunningProgram;
use protocol_tests::wait::{LIMIT, poll};
use protocol_tests::{KafkaRelease, http};
use serde_json::json;

use super::kills::{check_copy, start_cluster};

const TOPIC: &str = "shop.public.numbers";

#[test]
fn each_row_arrives_once_while_nodes_are_killed() {
    let Some(database) = Postgres::start() else {
        return;
    };
    let mut session = database.open_session();
    session.write_line("CREATE TABLE numbers (id integer PRIMARY KEY);");
    session.wait_for_line(0, |it| it == "CREATE TABLE", LIMIT);
    let mut cluster = start_cluster(&[TOPIC]);
    let directory = tempfile::tempdir().unwrap();
    let address = format!("127.0.0.1:{}", free_port());
    let worker = start_worker(directory.path(), &cluster.bootstrap(), &address);

    let connector = json!({
        "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
        "exactly.once.support": "required",
        "database.hostname": "127.0.0.1",
        "database.port": database.port.to_string(),
        "database.user": "postgres",
        "database.dbname": "postgres",
        "plugin.name": "pgoutput",
        "topic.prefix": "shop",
        // These reduce each event to the number in its row.
        "transforms": "row,number",
        "transforms.row.type": "org.apache.kafka.connect.transforms.ExtractField$Value",
        "transforms.row.field": "after",
        "transforms.number.type": "org.apache.kafka.connect.transforms.ExtractField$Value",
        "transforms.number.field": "id",
    });
    let headers = [
        "Host: 127.0.0.1",
        "Content-Type: application/json",
        "Connection: close",
    ];
    let request = http::request(
        "PUT /connectors/shop/config",
        &headers,
        &connector.to_string(),
    );
    let mut response = None;
    let created = poll(LIMIT, || {
        response = http::send(&address, &request).ok();
        response.as_ref().map(|it| it.status).filter(|it| *it < 300)
    });
    let body = response.map(|it| it.body);
    assert!(created.is_some(), "{body:?}: {}", worker.last_output());

    let insert = |number| format!("INSERT INTO numbers VALUES ({number});");
    check_copy(&mut cluster, session, insert, &worker, TOPIC);
}

/// Starts Kafka Connect in its distributed mode, with its API at `address`.
fn start_worker(directory: &Path, bootstrap: &str, address: &str) -> RunningProgram {
    let file = directory.join("worker.properties");
    let properties = format!(
        "bootstrap.servers={bootstrap}
        listeners=http://{address}
        group.id=connect
        config.storage.topic=connect-configs
        offset.storage.topic=connect-offsets
        status.storage.topic=connect-status
        key.converter=org.apache.kafka.connect.storage.StringConverter
        value.converter=org.apache.kafka.connect.storage.StringConverter
        exactly.once.source.support=enabled
        plugin.discovery=service_load
        "
    );
    fs::write(&file, properties).unwrap();
    let mut java = java_with(&[KafkaRelease::V4_1.jars().join("*"), jars_of("debezium")]);
    java.arg("org.apache.kafka.connect.cli.ConnectDistributed");
    RunningProgram::start("Kafka Connect", java.arg(file))
}
