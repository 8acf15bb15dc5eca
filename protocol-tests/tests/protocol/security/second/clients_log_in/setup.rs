//! A broker with a listener for each way to log in, its issuer of tokens, and the client programs.

use std::path::PathBuf;

use protocol_tests::broker::{CLUSTER_ID, free_port};
use protocol_tests::built_in_tools::run_built_in_tool;
use protocol_tests::process::RunningProgram;
use protocol_tests::tools::{
    start_go_client, start_java_source, start_node_script, start_python_script,
};
use protocol_tests::wait::LIMIT;
use protocol_tests::wire::Connection;
use protocol_tests::{Broker, certificates};

pub(super) const PACKAGE: &str = "org.apache.kafka.common.security";

/// `connections.max.reauth.ms` of [`Listener::Brief`].
pub(super) const SESSION_MS: u64 = 3000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Listener {
    /// All mechanisms; the keys of tokens come over HTTP.
    Clear,
    /// The same with TLS; the keys come over HTTPS.
    Tls,
    /// Like `Clear`, with sessions of [`SESSION_MS`].
    Brief,
    /// Like `Clear`; the keys are in a file.
    File,
    /// OAUTHBEARER with unsecured tokens, which need the scope `kafka`.
    Unsecured,
}

impl Listener {
    const ALL: [Self; 5] = [
        Self::Clear,
        Self::Tls,
        Self::Brief,
        Self::File,
        Self::Unsecured,
    ];

    pub(super) fn protocol(self) -> &'static str {
        if self == Self::Tls {
            "SASL_SSL"
        } else {
            "SASL_PLAINTEXT"
        }
    }

    fn name(self) -> String {
        format!("{self:?}").to_uppercase()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Library {
    Java,
    Librdkafka,
    KafkaPython,
    /// It only follows topics, with OAUTHBEARER and without TLS.
    Aiokafka,
    FranzGo,
    KafkaJs,
}

/// The listener of [`Broker::bootstrap`] needs no login.
pub(super) struct Setup {
    pub(super) broker: Broker,
    issuer: RunningProgram,
    /// The URLs of the issuer with HTTP and with HTTPS, without a path.
    issuer_urls: [String; 2],
    ports: [u16; Listener::ALL.len()],
}

impl Setup {
    /// Starts a broker whose users have the password `NAME-secret` for PLAIN and both kinds of SCRAM.
    pub(super) fn start(users: &[&str], options: &[(&str, &str)]) -> Self {
        let broker = Broker::prepare(options);
        let directory = broker.tls_directory();
        certificates::create(&directory);
        let issuer = start_node_script("issuer.js", &broker, &[directory.to_str().unwrap()]);
        let line = issuer.wait_for_line(0, |line| line.starts_with("listening "), LIMIT);
        let words: Vec<_> = line.split(' ').collect();
        let url = |scheme: &str, at: usize| format!("{scheme}://127.0.0.1:{}", words[at]);
        let mut setup = Self {
            broker,
            issuer,
            issuer_urls: [url("http", 1), url("https", 2)],
            ports: Listener::ALL.map(|_| free_port()),
        };
        setup.configure_listeners();
        for listener in Listener::ALL {
            setup.configure_mechanisms(listener, users);
        }
        setup.format(users);
        setup.broker.restart();
        setup
    }

    fn configure_listeners(&mut self) {
        let mut listeners = format!("PLAINTEXT://{}", self.broker.bootstrap());
        let mut protocols = "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT".to_owned();
        for it in Listener::ALL {
            listeners += &format!(",{}://{}", it.name(), self.address(it));
            protocols += &format!(",{}:{}", it.name(), it.protocol());
        }
        let all = format!(
            "{listeners},CONTROLLER://{}",
            self.broker.controller_address()
        );
        let allowed = Listener::ALL.map(|it| self.keys_url(it)).join(",");
        let key_store = self.file("server.pem");
        let broker = &mut self.broker;
        broker.use_kafka_settings();
        broker.set_option("listeners", &all);
        broker.set_option("advertised.listeners", &listeners);
        broker.set_option("listener.security.protocol.map", &protocols);
        broker.set_option("ssl.keystore.type", "PEM");
        broker.set_option("ssl.keystore.location", &key_store);
        broker.set_option("group.initial.rebalance.delay.ms", "0");
        let property = format!("-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={allowed}");
        broker.set_env("JAVA_TOOL_OPTIONS", &property);
        broker.set_env(
            "BARNABAS_LOG",
            "warn,barnabas=info,barnabas::net::authenticate=debug",
        );
    }

    fn configure_mechanisms(&mut self, listener: Listener, users: &[&str]) {
        let keys = self.keys_url(listener);
        let authority = self.file("ca.pem");
        let prefix = format!("listener.name.{}", listener.name().to_lowercase());
        let mut set = |name: &str, value: &str| {
            self.broker.set_option(&format!("{prefix}.{name}"), value);
        };
        // Kafka makes an unsecured token for itself from every entry with options.
        let oauth = format!(
            "{PACKAGE}.oauthbearer.OAuthBearerLoginModule required unsecuredLoginStringClaim_sub=node"
        );
        if listener == Listener::Unsecured {
            set("sasl.enabled.mechanisms", "OAUTHBEARER");
            let entry = format!("{oauth} unsecuredValidatorRequiredScope=kafka;");
            return set("oauthbearer.sasl.jaas.config", &entry);
        }
        set(
            "sasl.enabled.mechanisms",
            "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER",
        );
        let passwords = users.iter().map(|it| format!(" user_{it}=\"{it}-secret\""));
        let passwords: String = passwords.collect();
        let plain = format!("{PACKAGE}.plain.PlainLoginModule required{passwords};");
        set("plain.sasl.jaas.config", &plain);
        let scram = format!("{PACKAGE}.scram.ScramLoginModule required;");
        set("scram-sha-256.sasl.jaas.config", &scram);
        set("scram-sha-512.sasl.jaas.config", &scram);
        let trust = match listener {
            Listener::Tls => {
                format!("ssl.truststore.type=PEM ssl.truststore.location=\"{authority}\"")
            }
            _ => String::new(),
        };
        set("oauthbearer.sasl.jaas.config", &format!("{oauth} {trust};"));
        let handler = format!("{PACKAGE}.oauthbearer.OAuthBearerValidatorCallbackHandler");
        set("oauthbearer.sasl.server.callback.handler.class", &handler);
        set("oauthbearer.sasl.oauthbearer.jwks.endpoint.url", &keys);
        set("oauthbearer.sasl.oauthbearer.expected.issuer", "issuer");
        set("oauthbearer.sasl.oauthbearer.expected.audience", "kafka");
        if listener == Listener::Brief {
            for mechanism in ["plain", "scram-sha-256", "scram-sha-512"] {
                set(
                    &format!("{mechanism}.connections.max.reauth.ms"),
                    &SESSION_MS.to_string(),
                );
            }
        }
    }

    fn format(&self, users: &[&str]) {
        let config = self.broker.write_properties();
        let credentials = users.iter().flat_map(|it| {
            [256, 512].map(|bits| format!("SCRAM-SHA-{bits}=[name={it},password={it}-secret]"))
        });
        let credentials: Vec<_> = credentials.collect();
        let mut arguments = vec!["format", "-t", CLUSTER_ID, "-c", config.to_str().unwrap()];
        arguments.extend(credentials.iter().flat_map(|it| ["--add-scram", it]));
        let output = run_built_in_tool("kafka-storage", &arguments, b"");
        assert_eq!(output.status, "0", "{}", output.stderr);
    }

    fn keys_url(&self, listener: Listener) -> String {
        match listener {
            Listener::File => format!("file:{}", self.file("keys.json")),
            Listener::Tls => format!("{}/keys", self.issuer_urls[1]),
            _ => format!("{}/keys", self.issuer_urls[0]),
        }
    }

    pub(super) fn token_url(&self, has_tls: bool) -> String {
        format!("{}/token", self.issuer_urls[usize::from(has_tls)])
    }

    pub(super) fn address(&self, listener: Listener) -> String {
        format!("127.0.0.1:{}", self.ports[listener as usize])
    }

    /// The path of a file among the certificates and the files of the issuer.
    pub(super) fn file(&self, name: &str) -> String {
        self.broker.tls_directory().join(name).display().to_string()
    }

    /// Writes the properties of a tool. `entry` is a login module with its options.
    pub(super) fn properties(&self, listener: Listener, entry: &str, more: &str) -> PathBuf {
        let file = self.broker.directory().join("client.properties");
        let protocol = listener.protocol();
        let authority = self.file("ca.pem");
        let text = format!(
            "security.protocol={protocol}
             ssl.truststore.type=PEM
             ssl.truststore.location={authority}
             sasl.jaas.config={PACKAGE}.{entry};
             {more}"
        );
        std::fs::write(&file, text).unwrap();
        file
    }

    /// Makes the issuer replace its key.
    pub(super) fn rotate_key(&mut self) {
        let from = self.issuer.line_count();
        self.issuer.write_line("rotate");
        self.issuer
            .wait_for_line(from, |line| line == "rotated", LIMIT);
    }

    pub(super) fn client(&self, client_library: Library) -> Client<'_> {
        let broker = &self.broker;
        let url = self.token_url(false);
        let authority = self.file("ca.pem");
        let python = |name| start_python_script("logins.py", broker, &[&url, &authority, name]);
        let program = match client_library {
            Library::Java => start_java_source("Logins.java", broker, &[&url, &authority]),
            Library::Librdkafka => python("librdkafka"),
            Library::KafkaPython => python("kafka-python"),
            Library::Aiokafka => python("aiokafka"),
            Library::FranzGo => start_go_client(broker, &["logins", &url, &authority]),
            Library::KafkaJs => start_node_script("logins.js", broker, &[&url, &authority]),
        };
        Client {
            setup: self,
            client_library,
            program,
            tasks: 0,
        }
    }
}

/// A program that runs the tasks of `python/logins.py`. A `login` is `MECHANISM USER PASSWORD`.
pub(super) struct Client<'a> {
    setup: &'a Setup,
    pub(super) client_library: Library,
    program: RunningProgram,
    tasks: usize,
}

impl Client<'_> {
    /// Starts a task on a new topic, and returns the name of the topic.
    pub(super) fn start(&mut self, task: &str, listener: Listener, login: &str) -> String {
        self.tasks += 1;
        let topic = format!("{:?}-{}", self.client_library, self.tasks);
        Connection::open(&self.setup.broker).create_topic_with_leaders(&topic, 1);
        let protocol = listener.protocol();
        let address = self.setup.address(listener);
        self.program
            .write_line(&format!("{task} {topic} {protocol} {address} {login}"));
        topic
    }

    /// Writes a record and reads it, or returns the error of the client.
    #[track_caller]
    pub(super) fn write_and_read(&mut self, listener: Listener, login: &str) -> Result<(), String> {
        let topic = self.start("write", listener, login);
        let event = self.wait_for(&topic, "");
        if event == format!("read {topic}") {
            Ok(())
        } else {
            Err(event)
        }
    }

    #[track_caller]
    pub(super) fn expect_success(&mut self, listener: Listener, login: &str) {
        assert_eq!(
            self.write_and_read(listener, login),
            Ok(()),
            "{listener:?} {login}"
        );
    }

    /// Expects an error that contains all these parts.
    #[track_caller]
    pub(super) fn expect_error(&mut self, listener: Listener, login: &str, parts: &[&str]) {
        let error = self.write_and_read(listener, login).expect_err(login);
        assert!(
            parts.iter().all(|it| error.contains(it)),
            "{listener:?} {login}: {error}"
        );
    }

    /// Waits for the first event of a task that begins with this text, and returns the rest of it.
    #[track_caller]
    pub(super) fn wait_for(&self, topic: &str, beginning: &str) -> String {
        let prefix = format!("{topic} {beginning}");
        let line = self
            .program
            .wait_for_line(0, |line| line.starts_with(&prefix), LIMIT);
        line[prefix.len()..].to_owned()
    }

    /// The values that a task has read so far.
    pub(super) fn values(&self, topic: &str) -> Vec<String> {
        let prefix = format!("{topic} read ");
        let lines = self.program.lines();
        lines
            .iter()
            .filter_map(|it| it.strip_prefix(&prefix))
            .map(str::to_owned)
            .collect()
    }
}
