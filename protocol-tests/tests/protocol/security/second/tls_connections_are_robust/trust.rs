//! Whose certificates a node accepts: as the server of a client, and as the client of another node.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use protocol_tests::broker::binary;
use protocol_tests::certificates::{self, NewCertificate};
use protocol_tests::cluster::{Cluster, Roles};
use protocol_tests::log_dirs::utf8;
use protocol_tests::process::{Output, run};
use protocol_tests::wait::wait_until;
use protocol_tests::{Broker, BrokerKind, skip_unless_barnabas};
use tempfile::TempDir;

use super::LIMIT;

const HOST: &str = "subjectAltName=DNS:localhost,IP:127.0.0.1";
const AUTHORITY: &str = "basicConstraints=critical,CA:TRUE";
const NO_AUTHORITY: &str = "basicConstraints=critical,CA:FALSE";
const VERSION_1: &str = "";
const NOT_A_CA: &str = "is not a CA certificate";

/// A directory with the files of [`certificates::create`] and those that a test adds.
struct Certificates(TempDir);

impl Certificates {
    fn new() -> Self {
        let directory = TempDir::new().unwrap();
        certificates::create(directory.path());
        Self(directory)
    }

    /// Adds a certificate. The common name is `name` up to a plus sign, with spaces for underscores.
    fn add(&self, name: &str, issuer: Option<&str>, extensions: &str) {
        let certificate = NewCertificate {
            name,
            common_name: &name.split('+').next().unwrap().replace('_', " "),
            issuer,
            extensions,
            days: 30,
        };
        certificate.write(self.0.path());
    }

    fn path(&self, file: &str) -> PathBuf {
        self.0.path().join(file)
    }

    /// The options of somebody with the key of the first certificate in `chain`.
    fn options(&self, chain: &[&str], trusted: &[&str]) -> Vec<(&'static str, String)> {
        let read = |name: &str, ending: &str| {
            fs::read_to_string(self.path(&format!("{name}.{ending}"))).unwrap()
        };
        let store = |role: &str, key: String, names: &[&str]| {
            let path = self.path(&format!("{role}-{}", names.join("-")));
            let certificates: String = names.iter().map(|name| read(name, "crt")).collect();
            fs::write(&path, key + &certificates).unwrap();
            utf8(&path).to_owned()
        };
        let keys = store("keys", read(chain[0], "key"), chain);
        let trust = store("trust", String::new(), trusted);
        vec![
            ("ssl.keystore.type", "PEM".to_owned()),
            ("ssl.keystore.location", keys),
            ("ssl.truststore.type", "PEM".to_owned()),
            ("ssl.truststore.location", trust),
        ]
    }

    fn start_broker(&self, chain: &[&str], trusted: &[&str]) -> Broker {
        let mut broker = Broker::prepare(&[]);
        // With this directory, the broker gets no certificates of its own.
        fs::create_dir(broker.tls_directory()).unwrap();
        broker.use_tls("required");
        let advertised = format!("SSL://localhost:{}", broker.port());
        broker.set_option("advertised.listeners", &advertised);
        for (name, value) in self.options(chain, trusted) {
            broker.set_option(name, &value);
        }
        broker.restart();
        broker
    }

    /// Runs a built-in tool, which checks servers with the code of nodes.
    fn connect(&self, broker: &Broker, chain: &[&str], trusted: &[&str]) -> Output {
        let options = self.options(chain, trusted).into_iter();
        let lines: String = options.map(|(name, it)| format!("{name}={it}\n")).collect();
        let file = self.path("tool.properties");
        let common = "security.protocol=SSL\ndefault.api.timeout.ms=0\n";
        fs::write(&file, lines + common).unwrap();
        let mut tool = Command::new(binary());
        tool.args(["topics", "--list", "--command-config", utf8(&file)]);
        tool.args([
            "--bootstrap-server",
            &format!("localhost:{}", broker.port()),
        ]);
        run("topics", &mut tool, b"", LIMIT)
    }

    /// Checks that a client with `chain` is accepted, or that the broker logs the cause.
    #[track_caller]
    fn check_client(&self, chain: &[&str], trusted: &[&str], expected: Result<(), &str>) {
        let broker = self.start_broker(&["server"], trusted);
        let tool = self.connect(&broker, chain, &["ca"]);
        assert_eq!(tool.status.success(), expected.is_ok(), "{}", tool.stderr);
        if let Err(cause) = expected {
            let is_cause = |line: &str| line.contains(cause);
            broker.process().wait_for_line(0, is_cause, LIMIT);
        }
    }

    /// Checks that a server with `chain` is accepted, or that the client logs the cause.
    #[track_caller]
    fn check_server(&self, chain: &[&str], trusted: &[&str], expected: Result<(), &str>) {
        let broker = self.start_broker(chain, &["ca"]);
        let tool = self.connect(&broker, &["client"], trusted);
        assert_eq!(tool.status.success(), expected.is_ok(), "{}", tool.stderr);
        let cause = expected.err().unwrap_or_default();
        assert!(tool.stderr.contains(cause), "{}", tool.stderr);
    }

    #[track_caller]
    fn check_both(&self, chain: &[&str], trusted: &[&str], expected: Result<(), &str>) {
        self.check_client(chain, trusted, expected);
        self.check_server(chain, trusted, expected);
    }
}

#[test]
fn a_trusted_certificate_that_is_no_authority_identifies_only_its_owner() {
    skip_unless_barnabas!();
    let all = Certificates::new();
    all.add("alice", None, HOST);
    all.add("bob", Some("ca"), &format!("{HOST}\n{NO_AUTHORITY}"));
    for owner in ["alice", "bob"] {
        all.check_both(&[owner], &[owner], Ok(()));
        for extensions in [HOST, VERSION_1] {
            all.add("localhost", Some(owner), extensions);
            all.check_both(&["localhost"], &[owner], Err(NOT_A_CA));
        }
    }
    // An authority in between changes nothing.
    all.add("between", Some("alice"), AUTHORITY);
    all.add("admin", Some("between"), HOST);
    let chain = ["admin", "between", "alice"];
    all.check_both(&chain, &["ca", "alice"], Err(NOT_A_CA));
}

#[test]
fn an_owner_may_renew_a_trusted_certificate_but_gains_no_name() {
    skip_unless_barnabas!();
    let all = Certificates::new();
    all.add("app", None, "subjectAltName=DNS:app.test");
    for name in ["app+renewed", "admin"] {
        fs::copy(all.path("app.key"), all.path(&format!("{name}.key"))).unwrap();
        all.add(name, None, HOST);
    }
    all.check_client(&["app+renewed"], &["app"], Ok(()));
    all.check_server(
        &["app+renewed"],
        &["app"],
        Err("is not issued for localhost but for app.test"),
    );
    // The server does not name this issuer, so the client keeps the certificate to itself.
    all.check_client(&["admin"], &["app"], Err("the client sent no certificate"));
    all.add("app+another-key", None, HOST);
    let refused = Err("not signed by an authority");
    all.check_client(&["app+another-key"], &["app"], refused);
}

#[test]
fn authorities_of_version_1_and_with_unusual_extensions_issue_certificates() {
    skip_unless_barnabas!();
    let all = Certificates::new();
    let unusual = format!(
        "{AUTHORITY},pathlen:2147483647\n2.25.329800735698586629295641978511506172918=DER:05:00"
    );
    for of_root in [VERSION_1, &unusual] {
        all.add("root", None, of_root);
        for extensions in [HOST, VERSION_1] {
            all.add("localhost", Some("root"), extensions);
            all.check_both(&["localhost"], &["root"], Ok(()));
        }
    }
}

#[test]
fn key_usages_limit_signers_and_peers() {
    skip_unless_barnabas!();
    let all = Certificates::new();
    let usage = |extensions: &str, usage: &str| format!("{extensions}\nkeyUsage=critical,{usage}");
    all.add("signer", Some("ca"), &usage(AUTHORITY, "digitalSignature"));
    all.add("peer", Some("signer"), HOST);
    all.check_both(&["peer", "signer"], &["ca"], Err("keyCertSign"));
    all.check_both(&["peer"], &["signer"], Err("keyCertSign"));

    all.add("peer", Some("ca"), &usage(HOST, "keyAgreement"));
    all.check_both(&["peer"], &["ca"], Err("digitalSignature"));
    // Java checks no usage of a certificate that is trusted itself.
    all.check_both(&["peer"], &["peer"], Ok(()));
    all.add("peer", Some("ca"), &usage(HOST, "digitalSignature"));
    all.check_both(&["peer"], &["ca"], Ok(()));
}

#[test]
fn name_constraints_apply_to_a_common_name_that_stands_for_a_host() {
    skip_unless_barnabas!();
    let all = Certificates::new();
    let add_team = |constraint: &str| {
        let extensions = format!("{AUTHORITY}\nnameConstraints=critical,{constraint}");
        all.add("team", Some("ca"), &extensions);
    };
    add_team("permitted;DNS:localhost");
    all.add("localhost", Some("team"), NO_AUTHORITY);
    all.add("localhost+v1", Some("team"), VERSION_1);
    all.check_both(&["localhost", "team"], &["ca"], Ok(()));

    let refused = Err("violates the name constraints");
    for constraint in ["excluded;DNS:localhost", "permitted;DNS:team.test"] {
        add_team(constraint);
        all.check_both(&["localhost", "team"], &["ca"], refused);
    }
    all.check_server(&["localhost"], &["team"], refused);
    all.check_server(&["localhost+v1"], &["team"], refused);
    // Neither of these common names is a host.
    all.add("Jane_Doe", Some("team"), NO_AUTHORITY);
    all.check_client(&["Jane_Doe", "team"], &["ca"], Ok(()));
    all.add("reports", Some("team"), "subjectAltName=DNS:a.team.test");
    all.check_client(&["reports", "team"], &["ca"], Ok(()));
}

#[test]
fn a_trusted_client_cannot_issue_the_certificate_of_a_node() {
    skip_unless_barnabas!();
    let all = Certificates::new();
    all.add("app", None, "extendedKeyUsage=clientAuth");
    all.add("node", Some("app"), HOST);
    let nodes = [Roles::Controller, Roles::Broker].map(|roles| (BrokerKind::Barnabas, roles));
    for (impostor, other) in [(1, 2), (2, 1)] {
        let mut cluster = Cluster::prepare(&nodes, &[]);
        cluster.use_tls_between_nodes();
        for (id, own) in [(impostor, "node"), (other, "server")] {
            for (name, value) in all.options(&[own], &["ca", "app"]) {
                cluster.node_mut(id).set_option(name, &value);
            }
        }
        cluster.start_nodes(&[1]);
        cluster.launch(&[2]);
        let is_refusal = |line: &str| {
            assert!(other == 1 || !line.contains("Kafka Server started"));
            line.contains(NOT_A_CA)
        };
        let process = cluster.node(other).process();
        process.wait_for_line(0, is_refusal, LIMIT);
    }
}

#[test]
fn a_voter_whose_certificate_is_only_for_servers_does_not_start() {
    skip_unless_barnabas!();
    let all = Certificates::new();
    all.add(
        "node",
        Some("ca"),
        &format!("{HOST}\nextendedKeyUsage=serverAuth"),
    );
    let mut cluster = Cluster::prepare(&[(BrokerKind::Barnabas, Roles::Both); 2], &[]);
    cluster.use_tls_between_nodes();
    for (name, value) in all.options(&["node"], &["ca"]) {
        cluster.node_mut(1).set_option(name, &value);
    }
    cluster.launch(&[1]);
    let is_cause = |line: &str| {
        line.contains("listener CONTROLLER cannot use TLS") && line.contains("without clientAuth")
    };
    cluster.node(1).process().wait_for_line(0, is_cause, LIMIT);
}

#[test]
fn a_new_authority_between_brokers_must_be_trusted_before_it_is_used() {
    let all = Certificates::new();
    all.add("new-ca", None, AUTHORITY);
    all.add("server+new", Some("new-ca"), HOST);
    let mut cluster = Cluster::prepare(&[(BrokerKind::from_env(), Roles::Both); 2], &[]);
    cluster.use_tls_between_nodes();
    for id in [1, 2] {
        for (name, value) in all.options(&["server"], &["ca"]) {
            cluster.node_mut(id).set_option(name, &value);
        }
    }
    cluster.start_nodes(&[1, 2]);
    let new = all.options(&["server+new"], &["ca", "new-ca"]);
    let change = |(name, value): &(&str, String)| {
        let mut tool = Command::new(binary());
        tool.args(["configs", "--alter", "--entity-type", "brokers"]);
        tool.args(["--entity-name", "1", "--add-config"]);
        tool.arg(format!("listener.name.ssl.{name}={value}"));
        tool.args(["--bootstrap-server", &cluster.node(1).bootstrap()]);
        run("configs", &mut tool, b"", LIMIT)
    };
    let keys = &new[1];
    let trust = &new[3];
    let refused = change(keys).all_text();
    let cause = "Validation of dynamic config update of SSLFactory failed: \
                 javax.net.ssl.SSLHandshakeException";
    assert!(refused.contains(cause), "{refused}");

    change(trust).expect_success();
    // The broker responds before it uses the new trust store.
    wait_until("the key store is accepted", || {
        change(keys).status.success()
    });
}
