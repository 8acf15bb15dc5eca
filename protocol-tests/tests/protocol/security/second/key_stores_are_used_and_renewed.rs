//! Key stores that `keytool` and `openssl` made: they work unchanged, and can be replaced while the
//! broker runs.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use protocol_tests::Broker;
use protocol_tests::broker::free_port;
use protocol_tests::process::{Output, run};
use protocol_tests::tools::run_stock_tool;
use protocol_tests::wait::wait_until;
use protocol_tests::wire::Connection;
use tempfile::TempDir;

const LIMIT: Duration = Duration::from_secs(60);
const PASSWORD: &str = "test1234";

/// A directory for key stores, in which programs run.
struct Stores(TempDir);

impl Stores {
    fn new() -> Self {
        Self(tempfile::tempdir().expect("a temporary directory"))
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn text(&self, name: &str) -> String {
        self.path(name)
            .to_str()
            .expect("the path is UTF-8")
            .to_owned()
    }

    #[track_caller]
    fn run(&self, program: &str, arguments: &str) {
        let mut command = Command::new(program);
        command
            .args(arguments.split(' '))
            .current_dir(self.0.path());
        run(program, &mut command, b"", LIMIT).expect_success();
    }

    /// Runs keytool on a key store with the usual password.
    #[track_caller]
    fn keytool(&self, store: &str, arguments: &str) {
        let common = format!("-noprompt -keystore {store} -storepass {PASSWORD}");
        // The optimizing compiler takes more time than it saves in such a short run.
        let quick = "-J-XX:TieredStopAtLevel=1 -J-XX:+UseSerialGC";
        self.run("keytool", &format!("{quick} {arguments} {common}"));
    }

    /// Creates a key whose certificate has these names and is signed by itself.
    fn new_key(&self, store: &str, name: &str) {
        let key = "-genkeypair -alias server -keyalg EC -ext san=dns:localhost,ip:127.0.0.1";
        self.keytool(store, &format!("{key} -dname CN={name} -validity 30"));
    }
}

/// Starts a broker with the listeners PLAINTEXT and SECURE, and returns the port of the latter.
fn start_with_secure_listener(settings: &[(&str, &str)]) -> (Broker, u16) {
    let secure = free_port();
    let controller = free_port();
    let mut broker = Broker::prepare(&[]);
    let plain = broker.port();
    let addresses = format!("PLAINTEXT://127.0.0.1:{plain},SECURE://localhost:{secure}");
    for (name, value) in [
        (
            "listeners",
            format!("{addresses},CONTROLLER://127.0.0.1:{controller}").as_str(),
        ),
        ("advertised.listeners", &addresses),
        (
            "listener.security.protocol.map",
            "PLAINTEXT:PLAINTEXT,SECURE:SSL,CONTROLLER:PLAINTEXT",
        ),
        ("controller.listener.names", "CONTROLLER"),
        (
            "controller.quorum.voters",
            &format!("1@127.0.0.1:{controller}"),
        ),
        ("inter.broker.listener.name", "PLAINTEXT"),
    ] {
        broker.set_option(name, value);
    }
    for (name, value) in settings {
        broker.set_option(name, value);
    }
    broker.restart();
    (broker, secure)
}

/// The steps of Kafka's documentation: keytool creates the keys, openssl signs them.
#[test]
fn the_documented_stores_and_options_work() {
    let stores = Stores::new();
    stores.run(
        "openssl",
        "req -new -x509 -keyout ca-key -out ca-cert -days 30 -nodes -subj /CN=authority",
    );
    for side in ["server", "client"] {
        let keys = format!("{side}.keystore.jks");
        let trust = format!("{side}.truststore.jks");
        let name = if side == "server" {
            "localhost"
        } else {
            "client"
        };
        let key = "-genkeypair -alias own -keyalg RSA -keysize 2048 -validity 30 -dname";
        stores.keytool(&keys, &format!("{key} CN={name}"));
        stores.keytool(&trust, "-importcert -alias CARoot -file ca-cert");
        stores.keytool(&keys, "-certreq -alias own -file cert-file");
        let sign = "x509 -req -CA ca-cert -CAkey ca-key -in cert-file -out cert-signed";
        stores.run("openssl", &format!("{sign} -days 30 -CAcreateserial"));
        stores.keytool(&keys, "-importcert -alias CARoot -file ca-cert");
        stores.keytool(&keys, "-importcert -alias own -file cert-signed");
    }
    let options = |side: &str| {
        [
            (
                "ssl.keystore.location",
                stores.text(&format!("{side}.keystore.jks")),
            ),
            ("ssl.keystore.password", PASSWORD.to_owned()),
            ("ssl.key.password", PASSWORD.to_owned()),
            (
                "ssl.truststore.location",
                stores.text(&format!("{side}.truststore.jks")),
            ),
            ("ssl.truststore.password", PASSWORD.to_owned()),
        ]
    };
    let server = options("server");
    let mut server: Vec<_> = server
        .iter()
        .map(|(name, value)| (*name, value.as_str()))
        .collect();
    server.push(("ssl.client.auth", "required"));
    let (broker, port) = start_with_secure_listener(&server);

    let lines = options("client").map(|(name, value)| format!("{name}={value}\n"));
    let properties = stores.path("client-ssl.properties");
    fs::write(
        &properties,
        format!("security.protocol=SSL\n{}", lines.concat()),
    )
    .unwrap();
    let address = format!("localhost:{port}");
    let file = properties.to_str().unwrap();
    let common = ["--bootstrap-server", &address, "--topic", "t"];
    Connection::open(&broker).create_topic_with_leaders("t", 1);
    let produce = [&common[..], &["--producer.config", file]].concat();
    run_stock_tool("kafka-console-producer", &produce, b"encrypted\n").expect_success();
    let consume = [
        "--from-beginning",
        "--max-messages",
        "1",
        "--consumer.config",
        file,
    ];
    let read = run_stock_tool(
        "kafka-console-consumer",
        &[&common[..], &consume].concat(),
        b"",
    );
    assert_eq!(read.expect_success().text(), "encrypted\n");
}

/// The certificate that new clients get.
fn presented_certificate(port: u16) -> String {
    let mut command = Command::new("openssl");
    command.args(["s_client", "-connect", &format!("127.0.0.1:{port}")]);
    let text = run("openssl", &mut command, b"", LIMIT).text();
    let (_, certificate) = text.split_once("BEGIN CERTIFICATE").expect("a certificate");
    certificate
        .split_once("END CERTIFICATE")
        .expect("a certificate")
        .0
        .to_owned()
}

/// The broker responds to kafka-configs before it uses the new certificate.
#[track_caller]
fn wait_for_other_certificate(port: u16, old: &str) {
    wait_until("the new certificate is used", || {
        presented_certificate(port) != old
    });
}

#[track_caller]
fn set_key_store(broker: &Broker, path: &Path) -> Output {
    let option = "listener.name.secure.ssl.keystore.location";
    let change = format!("{option}={}", path.display());
    let target = ["--entity-type", "brokers", "--entity-name", "1"];
    let arguments = [
        &[
            "--bootstrap-server",
            &broker.bootstrap(),
            "--alter",
            "--add-config",
            &change,
        ],
        &target[..],
    ];
    run_stock_tool("kafka-configs", &arguments.concat(), b"")
}

#[test]
fn certificates_are_renewed_with_kafka_configs() {
    let stores = Stores::new();
    for (store, name) in [
        ("first", "server"),
        ("second", "server"),
        ("other", "other"),
    ] {
        stores.new_key(store, name);
    }
    let first = stores.text("first");
    let (broker, port) = start_with_secure_listener(&[
        ("listener.name.secure.ssl.keystore.location", first.as_str()),
        ("listener.name.secure.ssl.keystore.password", PASSWORD),
    ]);
    let before = presented_certificate(port);

    // Certificates that cannot be used are refused with the reason, and the old one stays.
    for (store, reason) in [
        ("other", "Keystore DistinguishedName does not match"),
        ("missing", "Failed to load SSL keystore"),
    ] {
        let refused = set_key_store(&broker, &stores.path(store)).all_text();
        assert!(refused.contains(reason), "{refused}");
    }
    assert_eq!(presented_certificate(port), before);

    set_key_store(&broker, &stores.path("second")).expect_success();
    wait_for_other_certificate(port, &before);

    // The same option again reads a file that has changed.
    let renewed = presented_certificate(port);
    fs::remove_file(stores.path("second")).unwrap();
    stores.new_key("second", "server");
    set_key_store(&broker, &stores.path("second")).expect_success();
    wait_for_other_certificate(port, &renewed);
}
