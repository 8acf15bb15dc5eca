//! Stock clients and tools connect over TLS, with and without certificates of their own.

use std::process::Command;
use std::time::Duration;

use protocol_tests::Broker;
use protocol_tests::broker::{binary, without_kafka_variables};
use protocol_tests::certificates::CLIENT_PRINCIPAL;
use protocol_tests::process::{Output, RunningProgram, run};
use protocol_tests::tools::{
    kcat_with_input, read_with_kcat, run_stock_tool, run_tool, start_go_client, start_java_source,
    start_node_script, start_python_script,
};

const LIMIT: Duration = Duration::from_secs(60);
const RECORDS: usize = 100;

fn start_with_tls(client_auth: &str) -> Broker {
    let mut broker = Broker::prepare(&[("num.partitions", "3")]);
    broker.use_tls(client_auth);
    broker.restart();
    broker
}

fn write_records(broker: &Broker) {
    let values: String = (0..RECORDS).map(|number| format!("{number}\n")).collect();
    kcat_with_input(broker, &["-P", "-t", "t"], values.as_bytes());
}

/// Waits until a member has read all records.
fn wait_until_all_is_read(member: &RunningProgram) {
    let mut read = 0;
    let is_last = |line: &str| {
        read += usize::from(line.split(' ').nth(1) == Some("got"));
        read == RECORDS
    };
    member.wait_for_line(0, is_last, LIMIT);
}

#[test]
fn kafkas_tools_connect_with_a_properties_file() {
    let broker = start_with_tls("required");
    let properties = broker.tls_directory().join("client.properties");
    let properties = properties.to_str().unwrap();
    run_tool(&broker, "kafka-topics", &["--create", "--topic", "t"]);
    let server = ["--bootstrap-server", &broker.bootstrap()];
    let produce = ["--topic", "t", "--producer.config", properties];
    let produce = [&server[..], &produce].concat();
    run_stock_tool("kafka-console-producer", &produce, b"one\ntwo\n").expect_success();
    let consume = ["--topic", "t", "--from-beginning", "--max-messages", "2"];
    let consume = [&server[..], &consume, &["--consumer.config", properties]].concat();
    let read = run_stock_tool("kafka-console-consumer", &consume, b"");
    let mut lines: Vec<_> = read
        .expect_success()
        .text()
        .lines()
        .map(str::to_owned)
        .collect();
    lines.sort();
    assert_eq!(lines, ["one", "two"]);
}

#[test]
fn the_built_in_tools_connect_with_a_properties_file() {
    protocol_tests::skip_unless_barnabas!();
    let broker = start_with_tls("required");
    let file = |name: &str| broker.tls_directory().join(name).display().to_string();
    let topics = |properties: &str, arguments: &[&str]| -> Output {
        let mut command = Command::new(binary());
        command
            .args(["topics", "--bootstrap-server", &broker.bootstrap()])
            .args(["--command-config", &file(properties)])
            .args(arguments);
        run("topics", without_kafka_variables(&mut command), b"", LIMIT)
    };
    topics("client.properties", &["--create", "--topic", "t"]).expect_success();
    let listed = topics("client.properties", &["--list"]).expect_success();
    assert_eq!(listed.text(), "t\n");
    let refused = topics("anonymous.properties", &["--list"]).all_text();
    assert!(
        refused.starts_with("error: the TLS connection to"),
        "{refused}"
    );
    assert!(
        refused.contains("the server demands a certificate"),
        "{refused}"
    );
}

#[test]
fn large_records_arrive_unchanged() {
    let broker = start_with_tls("requested");
    let line: String = (0..100_000)
        .map(|n| char::from(b'a' + (n % 23) as u8))
        .collect();
    let values = format!("{line}\n").repeat(200);
    kcat_with_input(&broker, &["-P", "-t", "t", "-p", "0"], values.as_bytes());
    assert!(read_with_kcat(&broker, "t", "%s\n") == values.as_bytes());
}

#[test]
fn the_principal_is_the_name_in_the_certificate() {
    protocol_tests::skip_unless_barnabas!();
    let broker = start_with_tls("required");
    let target = ["--entity-type", "broker-loggers", "--entity-name", "1"];
    let level = ["--alter", "--add-config", "kafka.request.logger=DEBUG"];
    run_tool(&broker, "kafka-configs", &[&target[..], &level].concat());
    write_records(&broker);
    let is_logged = |line: &str| line.contains(CLIENT_PRINCIPAL) && line.contains("Produce");
    broker.process().wait_for_line(0, is_logged, LIMIT);
}

mod release {
    use super::*;

    #[test]
    fn group_members_of_all_clients_read_every_record() {
        for client_auth in ["none", "required"] {
            let broker = start_with_tls(client_auth);
            write_records(&broker);
            let members = [
                start_python_script("confluent_member.py", &broker, &["t", "librdkafka"]),
                start_python_script("kafka_python_member.py", &broker, &["t", "kafka-python"]),
                start_python_script("aiokafka_member.py", &broker, &["t", "aiokafka"]),
                start_node_script("member.js", &broker, &["t", "kafkajs"]),
                start_go_client(&broker, &["member", "t", "franz-go", "eager"]),
                start_java_source("JavaMember.java", &broker, &["t", "java"]),
            ];
            for mut member in members {
                wait_until_all_is_read(&member);
                member.write_line("stop");
                assert!(member.wait_for_exit(LIMIT).success(), "{}", member.output());
            }
            let groups = run_tool(&broker, "kafka-consumer-groups", &["--list"]);
            assert_eq!(groups.lines().count(), 6, "{groups}");
        }
    }
}
