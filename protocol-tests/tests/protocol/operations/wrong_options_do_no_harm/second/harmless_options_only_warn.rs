//! A node starts, with a warning, unless its options would lose data, split a cluster or open it.

use std::fs;

use protocol_tests::broker::free_port;
use protocol_tests::skip_unless_barnabas;
use protocol_tests::transactions::{GROUP, find_coordinator};
use protocol_tests::wire::Connection;

use crate::operations::wrong_options_do_no_harm::{
    LIMIT, STARTED, assert_exits_with, start_without_file,
};

const BITNAMI_WITH_QUORUM: &str = "KAFKA_CFG_NODE_ID=0 KAFKA_CFG_PROCESS_ROLES=controller,broker \
    KAFKA_CFG_LISTENERS=PLAINTEXT://{first},CONTROLLER://{second} \
    KAFKA_CFG_CONTROLLER_QUORUM_VOTERS=0@{second} KAFKA_CFG_CONTROLLER_LISTENER_NAMES=CONTROLLER";

/// Replaces `{first}` and `{second}` by free addresses. Clients connect to the returned port.
fn with_addresses(variables: &str) -> (String, u16) {
    let [first, second] = [free_port(), free_port()];
    let all = format!(
        "KAFKA_LISTENERS=PLAINTEXT://{{first}} KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS=1 {variables}"
    );
    let all = all.replace("{first}", &format!("127.0.0.1:{first}"));
    (
        all.replace("{second}", &format!("127.0.0.1:{second}")),
        first,
    )
}

#[track_caller]
fn assert_serves_with_warning(variables: &str, words: &str) {
    let directory = tempfile::tempdir().unwrap();
    let (variables, port) = with_addresses(variables);
    let node = start_without_file(directory.path(), &variables);
    node.wait_for_line(0, |line| line.contains(STARTED), LIMIT);
    let is_warning = |line: &String| !line.contains("INFO") && line.contains(words);
    assert!(node.lines().iter().any(is_warning), "{}", node.output());
    let mut client = Connection::open_to_port(port);
    client.create_topic_with_leaders("t", 1);
    assert_eq!(client.produce("t", -1, &[b"kept"]), 0);
    find_coordinator(&mut client, GROUP, "g");
}

#[track_caller]
fn assert_refused(variables: &str, words: &str) {
    let directory = tempfile::tempdir().unwrap();
    let node = start_without_file(directory.path(), &with_addresses(variables).0);
    assert_exits_with(&node, words);
}

#[test]
fn a_single_broker_with_zookeeper_needs_no_replication_factor() {
    skip_unless_barnabas!();
    let bitnami = "KAFKA_CFG_ZOOKEEPER_CONNECT=127.0.0.1:1 ALLOW_PLAINTEXT_LISTENER=yes";
    let wurstmeister = "KAFKA_ZOOKEEPER_CONNECT=127.0.0.1:1 KAFKA_CREATE_TOPICS=test:1:1";
    for image in [bitnami, wurstmeister] {
        for id in ["", "KAFKA_BROKER_ID=0", "KAFKA_BROKER_ID=1"] {
            assert_serves_with_warning(&format!("{image} {id}"), "forms a cluster of its own");
        }
        for sign in ["KAFKA_BROKER_ID=2", "KAFKA_DEFAULT_REPLICATION_FACTOR=2"] {
            assert_refused(&format!("{image} {sign}"), "For a single broker, remove");
        }
    }
}

#[test]
fn a_misspelled_protocol_map_is_refused_only_if_it_secures_a_listener() {
    skip_unless_barnabas!();
    let map = "KAFKA_CFG_LISTENERS_SECURITY_PROTOCOL_MAP=PLAINTEXT:PLAINTEXT,CONTROLLER";
    let variables = |protocol| format!("{BITNAMI_WITH_QUORUM} {map}:{protocol}");
    assert_serves_with_warning(&variables("PLAINTEXT"), "did you mean");
    assert_refused(&variables("SASL_PLAINTEXT"), "more clients could connect");
}

#[test]
fn a_misspelled_guard_of_data_is_refused_although_a_default_sets_the_option() {
    skip_unless_barnabas!();
    for (variable, harmless, protecting) in [
        ("KAFKA_LOG_RETENTION_HOUR", "1", "9999"),
        ("KAFKA_CONSOLE_READONLY", "false", "true"),
    ] {
        let with = |value| format!("KAFKA_CONSOLE_ADDRESS={{second}} {variable}={value}");
        assert_serves_with_warning(&with(harmless), "did you mean");
        assert_refused(&with(protecting), "correct the name, or remove the option");
    }
}

#[test]
fn the_url_of_a_registry_for_applications_is_ignored() {
    skip_unless_barnabas!();
    let variable = "KAFKA_SCHEMA_REGISTRY_ADDRESS=http://{second}";
    assert_serves_with_warning(variable, "write HOST:PORT");
}

#[test]
fn an_unusable_jaas_file_of_jmx_is_ignored() {
    skip_unless_barnabas!();
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, "Jmx {").unwrap();
    let variables = format!(
        "KAFKA_LISTENERS=PLAINTEXT://{{first}},SASL_PLAINTEXT://{{second}} \
         KAFKA_SASL_ENABLED_MECHANISMS=SCRAM-SHA-256 \
         KAFKA_JMX_OPTS=-Djava.security.auth.login.config={}",
        file.path().display()
    );
    assert_serves_with_warning(&variables, "KAFKA_JMX_OPTS sets no logins");
}

#[test]
fn client_authentication_of_a_plain_listener_says_nothing_about_another() {
    skip_unless_barnabas!();
    let variables = "KAFKA_LISTENERS=PLAINTEXT://{first},SSL://{second} \
                     KAFKA_LISTENER_NAME_PLAINTEXT_SSL_CLIENT_AUTH=required";
    let directory = tempfile::tempdir().unwrap();
    // The option is checked before the key store, which this node lacks.
    let node = start_without_file(directory.path(), &with_addresses(variables).0);
    let line = node.wait_for_line(0, |line| line.contains("names no listener"), LIMIT);
    assert!(line.contains("has no effect"), "{line}");
}
