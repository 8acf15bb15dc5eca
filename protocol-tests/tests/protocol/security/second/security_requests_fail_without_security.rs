//! Requests about ACLs, credentials, quotas and SASL to a broker without authorizer and SASL.

use std::fs;

use protocol_tests::Broker;
use protocol_tests::log_dirs::{prepare_with_kafka_data, utf8};
use protocol_tests::tools::{run_stock_tool, run_tool};

/// The sorted output of kafka-configs for all entities of this type.
fn describe_entities(broker: &Broker, kind: &str) -> Vec<String> {
    let arguments = ["--describe", "--entity-type", kind];
    let text = run_tool(broker, "kafka-configs", &arguments);
    let mut lines: Vec<String> = text.lines().map(str::to_owned).collect();
    lines.sort_unstable();
    lines
}

#[test]
fn users_and_quotas_in_kafka_metadata_are_described() {
    // The cluster that Apache Kafka wrote had users, quotas and ACLs.
    let settings = [
        ("offsets.topic.num.partitions", "2"),
        ("transaction.state.log.num.partitions", "2"),
        ("log.retention.ms", "-1"),
        ("log.cleaner.enable", "false"),
    ];
    let mut broker = prepare_with_kafka_data("clean", &settings);
    broker.restart();
    assert_eq!(
        describe_entities(&broker, "users"),
        [
            "Quota configs for the default user-principal are controller_mutation_rate=100.0",
            "Quota configs for user-principal 'alice' are producer_byte_rate=1048576.0",
            "SCRAM credential configs for user-principal 'admin' are SCRAM-SHA-256=iterations=4096",
            "SCRAM credential configs for user-principal 'alice' are \
             SCRAM-SHA-256=iterations=4096, SCRAM-SHA-512=iterations=8192",
        ]
    );
    assert_eq!(
        describe_entities(&broker, "clients"),
        ["Quota configs for the default client-id are producer_byte_rate=9.0E12"]
    );
}

/// MirrorMaker sends the same requests and tolerates only this error.
#[test]
fn acl_requests_fail_without_an_authorizer() {
    let broker = Broker::start();
    let bootstrap = broker.bootstrap();
    let run_acls = |arguments: &[&str]| {
        let arguments = [&["--bootstrap-server", &bootstrap], arguments].concat();
        run_stock_tool("kafka-acls", &arguments, b"").text()
    };
    let listed = run_acls(&["--list"]);
    assert!(
        listed.contains("SecurityDisabledException: No Authorizer is configured on the broker"),
        "{listed}"
    );
    let who = ["--allow-principal", "User:ann", "--topic", "t"];
    for what in [&["--add"][..], &["--remove", "--force"]] {
        let refused = run_acls(&[what, &who].concat());
        assert!(
            refused.contains("SecurityDisabledException: No Authorizer is configured."),
            "{refused}"
        );
    }
}

#[test]
fn a_sasl_client_gets_an_error_without_sasl() {
    let broker = Broker::start();
    let settings = broker.directory().join("sasl.properties");
    let login = "org.apache.kafka.common.security.plain.PlainLoginModule required \
                 username=\"ann\" password=\"secret\";";
    let text = format!(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={login}\n"
    );
    fs::write(&settings, text).unwrap();
    let bootstrap = broker.bootstrap();
    let server = ["--list", "--bootstrap-server", &bootstrap];
    let arguments = [&server[..], &["--command-config", utf8(&settings)]].concat();
    let printed = run_stock_tool("kafka-topics", &arguments, b"").all_text();
    assert!(printed.contains("IllegalSaslStateException"), "{printed}");
}
