//! SASL with raw requests: Kafka's recorded responses, hostile clients, the log, and the built-in tools.

use std::fs;
use std::process::Command;

use bytes::Bytes;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::{
    DescribeConfigsRequest, SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest,
};
use protocol_tests::broker::binary;
use protocol_tests::built_in_tools::run_built_in_tool;
use protocol_tests::log_dirs::utf8;
use protocol_tests::probes::{ProbeOutcome, ProbeSet};
use protocol_tests::process::run;
use protocol_tests::wait::LIMIT;
use protocol_tests::wire::{Connection, metadata, str_bytes, with_length_prefix};
use protocol_tests::{Broker, skip_unless_barnabas};

const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
const SCRAM: &str = "org.apache.kafka.common.security.scram.ScramLoginModule required";

const BOB: &str = "SCRAM-SHA-256=[name=bob,password=hunter2]";

/// A node whose only listener for clients has PLAIN, with `alice`, and SCRAM-SHA-256.
fn prepare(password: &str) -> Broker {
    let mut broker = Broker::prepare(&[
        (
            "listener.security.protocol.map",
            "SASL:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
        ),
        ("inter.broker.listener.name", "SASL"),
        ("sasl.mechanism.inter.broker.protocol", "PLAIN"),
        ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256"),
        ("connections.max.reauth.ms", "60000"),
        (
            "listener.name.sasl.plain.sasl.jaas.config",
            &format!(r#"{PLAIN} username="alice" password="{password}" user_alice="{password}";"#),
        ),
        (
            "listener.name.sasl.scram-sha-256.sasl.jaas.config",
            &format!("{SCRAM};"),
        ),
    ]);
    broker.use_kafka_settings();
    let own = format!("SASL://{}", broker.bootstrap());
    broker.set_option(
        "listeners",
        &format!("{own},CONTROLLER://{}", broker.controller_address()),
    );
    broker.set_option("advertised.listeners", &own);
    broker
}

/// The same, running, with the password `hunter2` and the SCRAM user `bob`, who has it too.
fn start() -> Broker {
    let mut broker = prepare("hunter2");
    broker.format_with_user(BOB);
    broker.restart();
    broker
}

fn handshake(broker: &Broker, version: i16, mechanism: &str) -> Connection {
    let mut client = Connection::open(broker);
    let request = SaslHandshakeRequest::default().with_mechanism(str_bytes(mechanism));
    assert_eq!(client.call(version, &request).error_code, 0);
    client
}

fn send(client: &mut Connection, message: &str) -> SaslAuthenticateResponse {
    let bytes = Bytes::copy_from_slice(message.as_bytes());
    client.call(
        2,
        &SaslAuthenticateRequest::default().with_auth_bytes(bytes),
    )
}

fn log_in(broker: &Broker) -> Connection {
    let mut client = handshake(broker, 1, "PLAIN");
    assert_eq!(send(&mut client, "\0alice\0hunter2").error_code, 0);
    client
}

#[test]
fn responses_during_a_login_match_apache_kafka() {
    let mut broker = prepare("pw");
    broker.restart();
    let table = ProbeSet::load_with_logins();
    let outcomes = table.run(broker.port(), |_| true);
    for (entry, outcome) in &outcomes {
        match outcome {
            ProbeOutcome::Agrees => {}
            ProbeOutcome::Differs(lines) => panic!("{}: {lines:#?}", entry.name()),
            ProbeOutcome::Skipped(api) => panic!("{api} is missing"),
        }
    }
    assert_eq!(outcomes.len(), table.names().len());
}

#[test]
fn unfinished_logins_share_a_budget_and_keep_nobody_out() {
    skip_unless_barnabas!();
    let mut broker = prepare("hunter2");
    broker.restart();
    let mut strangers = [(); 40].map(|()| Connection::open(&broker));
    for stranger in &mut strangers {
        stranger
            .send(&with_length_prefix(&vec![0; 500_000])[..20_000])
            .unwrap();
    }
    broker.wait_for_log("for a login");
    log_in(&broker);
}

#[test]
fn the_first_version_of_the_handshake_is_followed_by_bare_messages() {
    let broker = start();
    let mut client = handshake(&broker, 0, "PLAIN");
    client
        .send(&with_length_prefix(b"alice\0alice\0hunter2"))
        .unwrap();
    assert_eq!(
        client.receive().unwrap(),
        Some(Bytes::new()),
        "after a handshake of version 0, tokens have no header"
    );
    client.create_topic("orders", 1);

    let mut client = handshake(&broker, 0, "PLAIN");
    client.send(&with_length_prefix(b"\0alice\0wrong")).unwrap();
    client.expect_closed("a wrong password");
}

#[test]
fn scram_serves_nobody_without_a_proof_and_hides_which_users_exist() {
    skip_unless_barnabas!();
    let broker = start();
    let introduce = |name: &str| {
        let mut client = handshake(&broker, 1, "SCRAM-SHA-256");
        let challenge = send(&mut client, &format!("n,,n={name},r=abc")).auth_bytes;
        (client, String::from_utf8(challenge.to_vec()).unwrap())
    };
    let [known, unknown] = ["bob", "eve"].map(|name| {
        let (mut client, challenge) = introduce(name);
        let nonce = challenge.split(',').next().unwrap();
        let response = send(
            &mut client,
            &format!("c=biws,{nonce},p={}=", "A".repeat(43)),
        );
        client.expect_closed("a wrong proof");
        (challenge.rsplit(',').next().unwrap().to_owned(), response)
    });
    assert_eq!(known.1.error_code, 58);
    assert_eq!(
        known, unknown,
        "the refusal does not show whether the user exists"
    );

    let (mut client, _) = introduce("bob");
    assert_eq!(
        client.call(12, &metadata("orders")).brokers,
        [],
        "no metadata before the proof"
    );
    client.expect_closed("a request in place of the proof");
}

#[test]
fn a_refusal_is_one_line_and_no_secret_is_shown() {
    skip_unless_barnabas!();
    let mut broker = prepare("hunter2");
    broker.set_env("BARNABAS_LOG", "trace,openraft=off");
    broker.set_option("client.users", "carol");
    broker.set_option("client.passwords", "hunter2");
    broker.restart();
    for message in [
        "\0alice\0hunter22",
        "\0a\nERROR \x1b[2Jé\0hunter2",
        "alice:hunter2",
    ] {
        assert_eq!(
            send(&mut handshake(&broker, 1, "PLAIN"), message).error_code,
            58
        );
    }
    let mut early = Connection::open(&broker);
    early
        .send(&with_length_prefix(b"\0alice\0hunter2"))
        .unwrap();
    early.expect_closed("a password before the handshake");

    let own = DescribeConfigsResource::default()
        .with_resource_type(4)
        .with_resource_name(str_bytes("1"))
        .with_configuration_keys(None);
    let request = DescribeConfigsRequest::default().with_resources(vec![own]);
    let described = format!(
        "{:?}",
        log_in(&broker).call(4, &request.with_include_synonyms(true))
    );
    assert!(described.contains("plain.sasl.jaas.config") && !described.contains("hunter2"));

    broker.stop();
    let log = broker.output();
    assert!(!log.contains("hunter2") && !log.contains('\x1b'), "{log}");
    let lines: Vec<&str> = log
        .lines()
        .filter(|it| it.contains(" WARN ") && it.contains("peer="))
        .collect();
    assert_eq!(lines.len(), 4, "{lines:#?}");
    assert!(lines[0].contains("Failed authentication listener=SASL peer=127.0.0.1:"));
    assert!(lines[0].contains(r#"mechanism="PLAIN" user="alice" cause="the password is wrong""#));
    assert!(lines[1].contains(r#"user="a\nERROR "#), "{lines:#?}");
}

#[test]
fn a_node_without_a_controller_listener_is_formatted_with_a_user() {
    skip_unless_barnabas!();
    let mut broker = Broker::prepare(&[]);
    broker.format_with_user(BOB);
    broker.restart();
    let bootstrap = broker.bootstrap();
    let arguments = [
        "--bootstrap-server",
        &bootstrap,
        "--describe",
        "--user",
        "bob",
    ];
    let described = run_built_in_tool("configs", &arguments, b"").stdout;
    assert!(
        described.contains("SCRAM-SHA-256=iterations=4096"),
        "{described}"
    );
}

#[test]
fn the_built_in_tools_log_in_or_name_the_cause() {
    skip_unless_barnabas!();
    let broker = start();
    log_in(&broker).create_topic("orders", 1);
    let list = |options: String| {
        let file = broker.directory().join("client.properties");
        fs::write(
            &file,
            format!("security.protocol=SASL_PLAINTEXT\n{options}"),
        )
        .unwrap();
        let bootstrap = broker.bootstrap();
        let arguments = [
            "--bootstrap-server",
            &bootstrap,
            "--command-config",
            utf8(&file),
            "--list",
        ];
        let output = run_built_in_tool("topics", &arguments, b"");
        (output.status, output.stdout + &output.stderr)
    };
    let entry = |mechanism: &str, module: &str, name: &str, password: &str| {
        format!(
            "sasl.mechanism={mechanism}\nsasl.jaas.config={module} username={name} password={password};"
        )
    };
    for options in [
        entry("PLAIN", PLAIN, "alice", "hunter2"),
        entry("SCRAM-SHA-256", SCRAM, "bob", "hunter2"),
    ] {
        assert_eq!(list(options), ("0".to_owned(), "orders\n".to_owned()));
    }
    for (options, expected) in [
        (
            entry("PLAIN", PLAIN, "alice", "hunter22"),
            "error: Authentication failed: Invalid",
        ),
        (
            entry("SCRAM-SHA-256", SCRAM, "alice", "hunter2"),
            "due to invalid credentials",
        ),
        (
            entry("SCRAM-SHA-512", SCRAM, "bob", "hunter2"),
            "enabled mechanisms are [PLAIN, SCRAM-SHA-256]",
        ),
        (
            entry("PLAIN", PLAIN, "alice", "my hunter2"),
            "Value not specified",
        ),
        (
            "sasl.mechanism=PLAIN".to_owned(),
            "Could not find a 'KafkaClient' entry",
        ),
        (String::new(), "GSSAPI (Kerberos)"),
        (
            "security.protocol=PLAINTEXT\ndefault.api.timeout.ms=1".to_owned(),
            "may require a login",
        ),
    ] {
        let (status, text) = list(options);
        assert!(
            status == "1" && text.contains(expected),
            "{expected}: {text}"
        );
        assert!(!text.contains("hunter2"), "{text}");
    }

    let file = broker.directory().join("client.properties");
    fs::write(
        &file,
        format!(
            "security.protocol=SASL_PLAINTEXT\n{}",
            entry("PLAIN", PLAIN, "alice", "hunter2")
        ),
    )
    .unwrap();
    let change = format!(
        "--bootstrap-server {} --command-config {} --alter --broker 1 --add-config \
         listener.name.sasl.plain.sasl.jaas.config=x",
        broker.bootstrap(),
        utf8(&file)
    );
    let refused = run_built_in_tool("configs", &change.split(' ').collect::<Vec<_>>(), b"");
    assert!(
        refused.stderr.contains("for existing listener"),
        "{}",
        refused.stderr
    );

    let mut health = Command::new(binary());
    health
        .args(["health", "--config"])
        .arg(broker.write_properties());
    run("barnabas health", &mut health, b"", LIMIT).expect_success();
}

#[test]
fn a_missing_jaas_file_matters_only_to_a_mechanism_without_an_entry() {
    skip_unless_barnabas!();
    let mut broker = prepare("hunter2");
    let file = broker.directory().join("jaas.conf");
    let property = format!("-Djava.security.auth.login.config={}", utf8(&file));
    broker.set_env("KAFKA_OPTS", &property);
    broker.restart();
    log_in(&broker);
    broker.stop();

    broker.set_option("listener.name.sasl.plain.sasl.jaas.config", "");
    broker.launch();
    let (_, log) = broker.wait_for_exit();
    assert!(log.contains("jaas.conf cannot be used"), "{log}");

    fs::write(
        file,
        format!("KafkaServer {{ {PLAIN} user_alice=hunter2; }};"),
    )
    .unwrap();
    broker.set_env("KAFKA_OPTS", "");
    broker.set_env("KAFKA_JMX_OPTS", &property);
    broker.restart();
    log_in(&broker);
}

#[test]
fn a_tool_takes_its_password_from_a_config_provider() {
    let broker = start();
    let [secrets, file] = ["secrets", "client"].map(|name| broker.directory().join(name));
    fs::write(&secrets, "alice=hunter2").unwrap();
    let properties = format!(
        r#"config.providers=file
        config.providers.file.class=org.apache.kafka.common.config.provider.FileConfigProvider
        security.protocol=SASL_PLAINTEXT
        sasl.mechanism=PLAIN
        sasl.jaas.config={PLAIN} username="alice" password="${{file:{}:alice}}";"#,
        utf8(&secrets)
    );
    fs::write(&file, properties).unwrap();
    let arguments = [
        "--bootstrap-server",
        &broker.bootstrap(),
        "--command-config",
        utf8(&file),
        "--list",
    ];
    run_built_in_tool("topics", &arguments, b"").expect_success();
}

#[test]
fn a_node_with_logins_does_not_start_without_its_authorizer() {
    skip_unless_barnabas!();
    let mut broker = prepare("hunter2");
    broker.set_option("authorizer.class.name", "com.example.Authorizer");
    broker.set_option("super.users", "User:ANONYMOUS");
    broker.launch();
    let (status, log) = broker.wait_for_exit();
    assert!(
        !status.success() && log.contains("StandardAuthorizer"),
        "{log}"
    );
}

#[cfg(feature = "later-tiers")]
mod second {
    use protocol_tests::log_dirs::prepare_with_kafka_data;
    use protocol_tests::tools::kcat;
    use protocol_tests::wire::frame;

    use super::*;

    #[test]
    fn a_thousand_strangers_take_little_memory_and_delay_nobody() {
        skip_unless_barnabas!();
        let mut broker = prepare("hunter2");
        // The frames that the strangers announce would use this budget up many times.
        broker.set_option("queued.max.request.bytes", "1000000");
        broker.set_option("socket.request.max.bytes", "1000000");
        broker.restart();
        let mut user = log_in(&broker);
        user.create_topic_with_leaders("orders", 1);
        let before = broker.anonymous_bytes();
        let strangers: Vec<Connection> = (0..1000)
            .map(|number| {
                let mut stranger = handshake(&broker, 1, "PLAIN");
                if number % 2 == 0 {
                    stranger.send(&[0, 8, 0, 0, 0, 36]).unwrap();
                }
                stranger
            })
            .collect();
        user.produce("orders", -1, &[b"one"]);
        log_in(&broker).produce("orders", -1, &[b"two"]);
        let growth = broker.anonymous_bytes().saturating_sub(before);
        println!("each stranger takes {} bytes", growth / 1000);
        assert!(growth < 20 << 20, "{growth}");

        let wrong = frame(2, 1, &SaslAuthenticateRequest::default());
        let mut failing: Vec<_> = strangers.into_iter().skip(1).step_by(2).collect();
        failing.iter_mut().for_each(|it| it.send(&wrong).unwrap());
        failing
            .iter_mut()
            .for_each(|it| drop(it.receive().unwrap()));
        let mut endless = handshake(&broker, 1, "PLAIN");
        endless.send(&(524_288_i32 + 1).to_be_bytes()).unwrap();
        endless.expect_closed("a message above sasl.server.max.receive.size");
        user.produce("orders", -1, &[b"three"]);
        broker.stop();
        let lines = broker.output().matches("Failed authentication").count();
        assert!((100..500).contains(&lines), "{lines}");
    }

    #[test]
    fn the_users_in_a_directory_of_apache_kafka_log_in() {
        skip_unless_barnabas!();
        let settings = [
            (
                "listener.security.protocol.map",
                "PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
            ),
            ("sasl.enabled.mechanisms", "SCRAM-SHA-256,SCRAM-SHA-512"),
            ("sasl.mechanism.inter.broker.protocol", "SCRAM-SHA-256"),
        ];
        let mut broker = prepare_with_kafka_data("clean", &settings);
        broker.restart();
        for (user, bits) in [("admin", 256), ("alice", 256), ("alice", 512)] {
            let line = format!(
                "-L -X security.protocol=SASL_PLAINTEXT -X sasl.mechanism=SCRAM-SHA-{bits} \
                 -X sasl.username={user} -X sasl.password={user}-secret"
            );
            let listed = kcat(&broker, &line.split(' ').collect::<Vec<_>>());
            assert!(String::from_utf8_lossy(&listed).contains(" 1 brokers:"));
        }
    }
}
