//! The output of kafka-configs for SCRAM users, and that of kafka-delegation-tokens.

use protocol_tests::log_dirs::utf8;
use protocol_tests::recording::assert_same_as_kafka;
use protocol_tests::stock::{calls, mask_broker, step};
use protocol_tests::tool_comparison::{ToolSession, tools_key};

use super::nodes::{ANONYMOUS, Nodes, SECRET};

const USER_STEPS: &[&str] = &[
    "--describe",
    "--entity-name ann --describe",
    "--entity-name ann --alter --add-config SCRAM-SHA-256=[password=one]",
    "--entity-name ann --alter --add-config SCRAM-SHA-512=[iterations=8192,password=two]",
    "--entity-name ann --describe",
    "--entity-name ann --alter --add-config SCRAM-SHA-256=[iterations=16384,password=three]",
    "--entity-name ann --alter --add-config SCRAM-SHA-256=[iterations=4095,password=x]",
    "--entity-name ann --alter --add-config SCRAM-SHA-256=[iterations=16385,password=x]",
    "--entity-name ann --alter --add-config SCRAM-SHA-256=[password=x],SCRAM-SHA-512=[password=y]",
    "--entity-name ann --alter --add-config SCRAM-SHA-256=[password=x] --delete-config SCRAM-SHA-512",
    "--entity-name ann --describe",
    "--entity-name 'CN=J\u{f6}rg, O=a=b' --alter --add-config SCRAM-SHA-512=[password=x]",
    "--entity-name ann --alter --delete-config SCRAM-SHA-256",
    "--entity-name ann --alter --delete-config SCRAM-SHA-256",
    "--entity-name ann --describe",
    "--entity-name ann --alter --delete-config SCRAM-SHA-512",
    "--entity-name bob --alter --delete-config SCRAM-SHA-512",
    "--describe",
];

/// The user and the arguments of each call. `{hmac}` stands for the HMAC of the latest token.
const TOKEN_STEPS: &[(&str, &str)] = &[
    ("ann", "--describe"),
    (ANONYMOUS, "--describe"),
    (ANONYMOUS, "--create --max-life-time-period -1"),
    (
        "ann",
        "--create --max-life-time-period -1 --renewer-principal Group:x",
    ),
    (
        "ann",
        "--create --max-life-time-period -1 --renewer-principal User:bob",
    ),
    ("ann", "--describe"),
    ("eve", "--describe --owner-principal User:bob"),
    ("ann", "--describe --owner-principal User:eve"),
    ("ann", "--renew --hmac {hmac} --renew-time-period -1"),
    ("bob", "--renew --hmac {hmac} --renew-time-period 3600000"),
    ("eve", "--renew --hmac {hmac} --renew-time-period -1"),
    ("ann", "--renew --hmac AAAA --renew-time-period -1"),
    ("eve", "--expire --hmac {hmac} --expiry-time-period -1"),
    ("bob", "--expire --hmac {hmac} --expiry-time-period 0"),
    ("ann", "--renew --hmac {hmac} --renew-time-period -1"),
    ("ann", "--expire --hmac {hmac} --expiry-time-period 3600000"),
    ("ann", "--expire --hmac {hmac} --expiry-time-period -1"),
    ("ann", "--expire --hmac {hmac} --expiry-time-period -1"),
    (
        "ann",
        "--create --max-life-time-period 3600000 --owner-principal User:eve",
    ),
    ("ann", "--renew --hmac {hmac} --renew-time-period -1"),
    ("eve", "--renew --hmac {hmac} --renew-time-period -1"),
    ("eve", "--describe --owner-principal User:ann"),
];

#[test]
fn users_and_tokens_are_managed_with_the_tools_of_kafka() {
    let key = tools_key(include_str!("tools.rs")).with_source(include_str!("nodes.rs"));
    assert_same_as_kafka("user_and_token_tools", key, |kind| {
        let mut session = ToolSession::start();
        let nodes = Nodes::start(&[kind], &[SECRET]);
        let steps = calls("kafka-configs --entity-type users", USER_STEPS);
        session.run(nodes.cluster.node(1), &steps, |broker, text| {
            sort_credentials(&mask_broker(broker, text))
        });
        run_token_steps(&nodes, &mut session);
        session.transcript
    });
}

/// Apache Kafka lists the credentials of a user in no particular order.
fn sort_credentials(text: &str) -> String {
    let lines = text.lines().map(|line| {
        let Some((user, list)) = line.split_once("' are ") else {
            return format!("{line}\n");
        };
        let mut credentials: Vec<_> = list.split(", ").collect();
        credentials.sort_unstable();
        format!("{user}' are {}\n", credentials.join(", "))
    });
    lines.collect()
}

fn run_token_steps(nodes: &Nodes, session: &mut ToolSession) {
    let broker = nodes.cluster.node(1);
    let mut id = "ID".to_owned();
    let mut hmac = "HMAC".to_owned();
    for (user, arguments) in TOKEN_STEPS {
        let call = step(&format!(
            "kafka-delegation-tokens --bootstrap-server {} --command-config {} {}",
            nodes.tls_address(1),
            utf8(&nodes.properties_of(user)),
            arguments.replace("{hmac}", &hmac)
        ));
        nodes.settle();
        let output = session.tools.run(broker, &call);
        if output.stdout.contains("Created delegation token") {
            let mut row = output.stdout.lines().last().unwrap().split(' ');
            [id, hmac] = [(); 2].map(|()| row.next().unwrap().to_owned());
        }
        let text = format!(
            "exit {}\n{}\n{}",
            output.status, output.stdout, output.stderr
        );
        let text = text.replace(&hmac, "HMAC").replace(&id, "ID");
        let shown = mask_dates(&mask_broker(broker, &text));
        session
            .transcript
            .push(format!("{user}: {arguments}"), shown);
    }
}

/// Replaces dates such as `2025-01-31T12:00`.
fn mask_dates(text: &str) -> String {
    let words = text.split_inclusive([' ', '\n']).map(|word| {
        let is_date = word.starts_with('2') && word.get(10..11) == Some("T");
        match word.get(16..) {
            Some(rest) if is_date => format!("DATE{rest}"),
            _ => word.to_owned(),
        }
    });
    words.collect()
}
