//! Clients, tools and nodes log in with the tokens of `oidc-provider`, which has TLS.

use std::fs;
use std::time::Duration;

use protocol_tests::BrokerKind::Barnabas;
use protocol_tests::broker::free_port;
use protocol_tests::built_in_tools::run_built_in_tool;
use protocol_tests::cluster::{Cluster, Roles};
use protocol_tests::log_dirs::utf8;
use protocol_tests::process::RunningProgram;
use protocol_tests::tools::{start_java_source, start_node_script, start_python_script};
use protocol_tests::wait::{LIMIT, pause};
use protocol_tests::wire::Connection;
use protocol_tests::{Broker, certificates, skip_unless_barnabas};

/// The lifetime of the tokens of nodes. Its second half must outlast the faults of a test.
const NODE_TOKEN_SECONDS: &str = "80";

struct Provider {
    program: RunningProgram,
    url: String,
    authority: String,
}

impl Provider {
    fn start(beside: &Broker) -> Self {
        let directory = beside.tls_directory();
        certificates::create(&directory);
        let program = start_node_script(
            "provider.js",
            beside,
            &[utf8(&directory), NODE_TOKEN_SECONDS],
        );
        let line = program.wait_for_line(0, |it| it.starts_with("listening "), LIMIT);
        Self {
            program,
            url: line.replace("listening ", ""),
            authority: utf8(&directory.join("ca.crt")).to_owned(),
        }
    }

    fn command(&mut self, line: &str) {
        let from = self.program.line_count();
        self.program.write_line(line);
        self.program.wait_for_line(from, |it| it == "done", LIMIT);
    }

    /// The number of requests for tokens since the last command.
    fn token_requests(&self) -> usize {
        let lines = self.program.lines();
        let recent = lines.iter().rev().take_while(|it| *it != "done");
        recent.filter(|it| *it == "request /token").count()
    }

    fn login(&self, name: &str, secret: &str) -> [(&'static str, String); 2] {
        let entry = format!(
            "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required \
             clientId={name} clientSecret=\"{secret}\" ssl.truststore.type=PEM \
             ssl.truststore.location=\"{}\";",
            self.authority
        );
        [
            ("sasl.jaas.config", entry),
            (
                "sasl.oauthbearer.token.endpoint.url",
                format!("{}/token", self.url),
            ),
        ]
    }

    fn configure(&self, node: &mut Broker) {
        node.set_option("sasl.enabled.mechanisms", "OAUTHBEARER");
        node.set_option(
            "sasl.oauthbearer.jwks.endpoint.url",
            &format!("{}/jwks", self.url),
        );
        node.set_option("sasl.oauthbearer.expected.issuer", &self.url);
        node.set_option("sasl.oauthbearer.expected.audience", "kafka");
        for (name, value) in self.login("node", "node-secret") {
            node.set_option(name, &value);
        }
    }
}

#[test]
fn clients_log_in_across_a_rotation_and_keep_their_sessions_without_the_provider() {
    skip_unless_barnabas!();
    let mut broker = Broker::prepare(&[]);
    let address = format!("127.0.0.1:{}", free_port());
    let mut provider = Provider::start(&broker);
    provider.configure(&mut broker);
    broker.set_option(
        "listeners",
        &format!(
            "PLAINTEXT://{},SASL_PLAINTEXT://{address}",
            broker.bootstrap()
        ),
    );
    broker.set_option("sasl.oauthbearer.jwks.endpoint.refresh.ms", "500");
    broker.restart();
    broker.wait_for_log("keys=1");
    let tool = |provider: &Provider, secret| {
        let login = provider
            .login("alice", secret)
            .map(|(name, value)| format!("{name}={value}\n"));
        let file = broker.directory().join("client.properties");
        fs::write(
            &file,
            login.concat() + "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER",
        )
        .unwrap();
        run_built_in_tool(
            "topics",
            &[
                "--bootstrap-server",
                &address,
                "--command-config",
                utf8(&file),
                "--list",
            ],
            b"",
        )
    };
    let url = format!("{}/token", provider.url);
    let authority = provider.authority.clone();
    let mut writer = Connection::open(&broker);
    writer.create_topic_with_leaders("t", 1);
    let mut clients = Vec::new();
    let mut all_read = |clients: &[RunningProgram], value: &str| {
        writer.produce("t", 1, &[value.as_bytes()]);
        for client in clients {
            client.wait_for_line(
                0,
                |it| it == format!("t read {value}") || it.starts_with("t failed"),
                LIMIT,
            );
            assert!(!client.output().contains("t failed"), "{}", client.output());
        }
    };
    for (algorithm, keys) in [("RS256", "keys=2"), ("ES512", "keys=3")] {
        provider.command(&format!("rotate {algorithm}"));
        broker.wait_for_log(keys);
        tool(&provider, "alice-secret").expect_success();
        for mut client in [
            start_java_source("Logins.java", &broker, &[&url, &authority]),
            start_python_script("logins.py", &broker, &[&url, &authority, "librdkafka"]),
        ] {
            client.write_line(&format!(
                "follow t SASL_PLAINTEXT {address} OAUTHBEARER alice alice-secret"
            ));
            clients.push(client);
        }
        all_read(&clients, algorithm);
    }
    let refused = tool(&provider, "wrong");
    let text = refused.stdout + &refused.stderr;
    assert!(
        text.contains("invalid_client: client authentication failed"),
        "{text}"
    );

    provider.command("drop");
    broker.wait_for_log("earlier ones stay in use");
    all_read(&clients, "away");
    provider.authority = provider.authority.replace("ca.crt", "stranger.crt");
    let refused = tool(&provider, "alice-secret");
    let text = refused.stdout + &refused.stderr;
    assert!(text.contains("certificate"), "{text}");
}

#[test]
fn the_quorum_keeps_its_leader_while_the_provider_hangs_or_is_away() {
    skip_unless_barnabas!();
    let options = [
        (
            "listener.security.protocol.map",
            "PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
        ),
        ("sasl.mechanism.controller.protocol", "OAUTHBEARER"),
        ("sasl.login.refresh.window.factor", "0.5"),
        ("sasl.login.retry.backoff.max.ms", "500"),
        ("connections.max.reauth.ms", "3000"),
    ];
    let mut cluster = Cluster::prepare(&[(Barnabas, Roles::Both); 3], &options);
    let mut provider = Provider::start(cluster.node(1));
    for id in cluster.ids() {
        provider.configure(cluster.node_mut(id));
    }
    cluster.start_all();
    let leader_epoch = || {
        let arguments = [
            "--bootstrap-server",
            &cluster.bootstrap(),
            "describe",
            "--status",
        ];
        let status = run_built_in_tool("metadata-quorum", &arguments, b"").stdout;
        status
            .lines()
            .find(|it| it.starts_with("LeaderEpoch"))
            .expect(&status)
            .to_owned()
    };
    let epoch = leader_epoch();
    for mode in ["hold", "drop"] {
        provider.command(mode);
        cluster.wait_until("the nodes ask for tokens", || {
            provider.token_requests() >= 3
        });
        if mode == "hold" {
            // This is longer than a session and the fetch timeout of the quorum together.
            pause(Duration::from_secs(10));
        }
        cluster.create_topic(mode, 1, 3, &[]);
    }
    provider.command("serve");
    cluster.wait_until("the nodes get tokens", || provider.token_requests() >= 3);
    cluster.create_topic("served", 1, 3, &[]);
    assert_eq!(leader_epoch(), epoch);
}
