//! Quotas are changed and described as in Apache Kafka: by raw requests, by kafka-configs, and by the
//! built-in tool, which also changes SCRAM credentials.

use kafka_protocol::messages::AlterClientQuotasRequest;
use kafka_protocol::messages::alter_client_quotas_request::EntryData;
use protocol_tests::built_in_tools::{
    assert_same_output_as_kafkas_tools, run_built_in_steps, sort_lines,
};
use protocol_tests::quotas::alteration;
use protocol_tests::stock::{ToolCall, calls, step};
use protocol_tests::tool_comparison::assert_same_tool_output;
use protocol_tests::tool_steps::mask;
use protocol_tests::wire::Connection;
use protocol_tests::{Broker, skip_unless_barnabas};

const SOURCE: &str = include_str!("quota_tools_match_kafka.rs");

const QUOTA_CHANGES: &[&str] = &[
    "--user ann --add-config producer_byte_rate=1024,consumer_byte_rate=2e9,request_percentage=12.5",
    "--user 'CN=b ö,O=x' --add-config controller_mutation_rate=0.5",
    "--user-defaults --add-config consumer_byte_rate=100000000",
    "--client app --add-config producer_byte_rate=7",
    "--client-defaults --add-config producer_byte_rate=800000000",
    "--user ann --client app --add-config request_percentage=200",
    "--entity-type users --entity-name ann --entity-type clients --entity-default --add-config producer_byte_rate=9",
    "--entity-type clients --entity-name app --entity-type users --entity-default --add-config producer_byte_rate=10",
    "--ip 10.1.2.3 --add-config connection_creation_rate=5",
    "--ip localhost --add-config connection_creation_rate=100000",
    "--ip-defaults --add-config connection_creation_rate=200000",
    "--user ann --add-config producer_byte_rate=0",
    "--user ann --add-config producer_byte_rate=1.5",
    "--user ann --add-config producer_byte_rate=1e19",
    "--ip 10.1.2.3 --add-config connection_creation_rate=3e9",
];

const QUOTA_DESCRIPTIONS: &[&str] = &[
    "--entity-type users",
    "--entity-type clients",
    "--entity-type users --entity-type clients",
    "--entity-type ips",
    "--user ann",
    "--user ann --client app",
    "--user-defaults",
    "--ip-defaults",
];

const QUOTA_REMOVALS: &[&str] = &[
    "--user ann --delete-config producer_byte_rate --add-config request_percentage=1",
    "--client app --delete-config producer_byte_rate",
    "--user-defaults --delete-config producer_byte_rate",
    "--ip-defaults --delete-config connection_creation_rate",
];

/// The tool refuses these itself.
const WRONG_KEYS: &[&str] = &[
    "--user ann --add-config a=1,b=2",
    "--user ann --delete-config a,b",
    "--client app --add-config connection_creation_rate=1",
    "--client app --delete-config a",
    "--ip 10.1.2.3 --add-config producer_byte_rate=1",
];

const CREDENTIAL_CHANGES: &[&str] = &[
    "--user ann --add-config SCRAM-SHA-256=[iterations=8192,password=secret]",
    "--user ann --add-config SCRAM-SHA-512=[password=secret]",
    "--user bob --add-config SCRAM-SHA-512=[iterations=-1,password=secret]",
    "--user ann --add-config SCRAM-SHA-256=[iterations=100,password=secret]",
    "--user ann --add-config SCRAM-SHA-256=[iterations=20000,password=secret]",
    "--user ann --add-config SCRAM-SHA-256=[secret]",
    "--user ann --add-config SCRAM-SHA-256=[password=secret],producer_byte_rate=1",
    "--user-defaults --add-config SCRAM-SHA-256=[password=secret]",
    "--client app --add-config SCRAM-SHA-256=[password=secret]",
    "--user ann --client app --delete-config SCRAM-SHA-256",
    "--user eve --add-config SCRAM-SHA-256=[password=secret],SCRAM-SHA-512=[password=secret]",
];

const CREDENTIAL_REMOVALS: &[&str] = &[
    "--user ann --delete-config SCRAM-SHA-512",
    "--user bob --delete-config SCRAM-SHA-256",
    "--user bob --delete-config SCRAM-SHA-512",
];

/// Each list of changes, followed by the descriptions.
fn steps(changes: &[&[&str]], descriptions: &[&str]) -> Vec<ToolCall> {
    let with = |action: &str, lines: &[&str]| {
        let call = |line: &&str| calls("kafka-configs", &[&format!("{action} {line}")]);
        lines.iter().flat_map(call).collect::<Vec<_>>()
    };
    let mut steps = Vec::new();
    for lines in changes {
        steps.extend(with("--alter", lines));
        steps.push(step("@settle"));
        steps.extend(with("--describe", descriptions));
    }
    steps
}

/// Sorts entities and their quotas, which Kafka's tool prints in the order of hash maps.
fn normalize(broker: &Broker, text: &str) -> String {
    let sort_values = |line: &str| match line.split_once(" are ") {
        Some((entity, values)) => {
            let mut values: Vec<&str> = values.split(", ").collect();
            values.sort_unstable();
            format!("{entity} are {}\n", values.join(", "))
        }
        None => format!("{line}\n"),
    };
    sort_lines(
        &mask(broker, text)
            .lines()
            .map(sort_values)
            .collect::<String>(),
    )
}

/// Entries that no tool sends, as separate requests.
fn unusual_entries() -> Vec<Vec<EntryData>> {
    let ann = ("user", Some("ann"));
    let rate = "consumer_byte_rate";
    let both = [ann, ("client-id", None)];
    let set = |value| alteration(&both, &[(rate, Some(value))]);
    let of_ip = |name| {
        alteration(
            &[("ip", Some(name))],
            &[("connection_creation_rate", Some(9e5))],
        )
    };
    vec![
        vec![set(1e6), set(2e6)],
        vec![alteration(&[ann], &[(rate, Some(1.0)), (rate, None)])],
        vec![alteration(&[ann], &[("unknown", None)])],
        vec![alteration(&[ann], &[])],
        vec![alteration(&[ann], &[(rate, Some(f64::INFINITY))])],
        vec![alteration(&[ann], &[(rate, Some(3_000_000.000_000_1))])],
        vec![alteration(&[("client-id", Some(""))], &[])],
        vec![alteration(&[("ip", None), ann], &[])],
        vec![alteration(&[("planet", None)], &[])],
        vec![alteration(&[], &[])],
        vec![of_ip("[::1]")],
    ]
}

#[test]
fn quotas_are_changed_and_described_as_in_kafka() {
    assert_same_tool_output("quota_tools", SOURCE, &[], |broker, session| {
        let mut client = Connection::open(broker);
        for (number, entries) in unusual_entries().into_iter().enumerate() {
            let request = AlterClientQuotasRequest::default().with_entries(entries);
            let results = client.call(1, &request).entries;
            let results = results
                .iter()
                .map(|it| format!("{} {:?}\n", it.error_code, it.error_message));
            session
                .transcript
                .push(format!("request {number}"), results.collect::<String>());
        }
        let steps = steps(&[QUOTA_CHANGES, QUOTA_REMOVALS], QUOTA_DESCRIPTIONS);
        session.run(broker, &steps, normalize);
    });
}

#[test]
fn the_built_in_tool_changes_quotas_as_kafka_configs_does() {
    skip_unless_barnabas!();
    let removals = [QUOTA_REMOVALS, WRONG_KEYS].concat();
    let steps = steps(&[QUOTA_CHANGES, &removals], QUOTA_DESCRIPTIONS);
    assert_same_output_as_kafkas_tools("built_in_quotas", SOURCE, Broker::start, &steps, normalize);
}

#[test]
fn the_built_in_tool_changes_credentials_as_kafka_configs_does() {
    skip_unless_barnabas!();
    let descriptions = ["--entity-type users", "--user ann"];
    let steps = steps(&[CREDENTIAL_CHANGES, CREDENTIAL_REMOVALS], &descriptions);
    // After an error, Kafka's tool prints passwords. Ours hides the rest of their option.
    let hide = |line: &str| {
        if line.contains("secret") || line.contains("[hidden]") {
            format!("{}\n", line.split_once('=').map_or(line, |it| it.0))
        } else {
            format!("{line}\n")
        }
    };
    let normalize = |broker: &Broker, text: &str| {
        normalize(broker, &text.lines().map(hide).collect::<String>())
    };
    assert_same_output_as_kafkas_tools(
        "built_in_credentials",
        SOURCE,
        Broker::start,
        &steps,
        normalize,
    );
    for output in run_built_in_steps(&Broker::start(), &steps) {
        assert!(!(output.stdout + &output.stderr).contains("secret"));
    }
}
