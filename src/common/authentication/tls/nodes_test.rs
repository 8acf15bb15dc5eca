//! The stores of listeners between nodes: checks at the start, renewals, and the choice of a key.

use std::fs;

use rustls::Connection;
use rustls::pki_types::ServerName;

use super::*;
use crate::tls::asn1::{self, encode};
use crate::tls::contents::KeyStore;
use crate::tls::failure::{self, Peer};
use crate::tls::keys::Keys;
use crate::tls::outgoing::OutgoingTls;
use crate::tls::reload::STAGE_TIME;
use crate::tls::{client_config, local_client_config, testdata};
use barnabas_config::options::Options;
use barnabas_os::testkit::TempDir;

/// A broker and controller whose listeners INTERNAL and CONTROLLER share two files.
struct Node {
    dir: TempDir,
    options: Vec<(String, String)>,
    listeners: TlsListeners,
}

impl Node {
    fn start(keys: &str, trusted: &str, more: &[(&str, &str)]) -> Self {
        let mut node = Self {
            dir: TempDir::new(),
            options: Vec::new(),
            listeners: TlsListeners::default(),
        };
        let keys = node.write("keys", keys);
        let trust = node.write("trust", trusted);
        let common = [
            ("listeners", "INTERNAL://localhost:1,CONTROLLER://:2"),
            (
                "listener.security.protocol.map",
                "INTERNAL:SSL,CONTROLLER:SSL",
            ),
            ("inter.broker.listener.name", "INTERNAL"),
            ("controller.listener.names", "CONTROLLER"),
            ("controller.quorum.voters", "1@localhost:2"),
            ("process.roles", "broker,controller"),
            ("node.id", "1"),
            ("ssl.client.auth", "required"),
            ("ssl.keystore.type", "PEM"),
            ("ssl.keystore.location", &keys),
            ("ssl.truststore.type", "PEM"),
            ("ssl.truststore.location", &trust),
        ];
        node.options = owned(&[&common[..], more].concat());
        node.listeners = TlsListeners::load(&node.config(&[])).unwrap();
        // The node applies the options of its cluster before it serves.
        node.listeners.update(&node.config(&[]));
        node
    }

    /// A node that knows from its start that it has peers.
    fn start_in_cluster(keys: &str, trusted: &str) -> Self {
        let node = Self::start(keys, trusted, &[]);
        node.check_start(Membership::Member).unwrap();
        node
    }

    fn config(&self, more: &[(&str, &str)]) -> BrokerConfig {
        let given = [self.options.clone(), owned(more)].concat();
        BrokerConfig::from_properties(&given).unwrap().0
    }

    fn check_start(&self, membership: Membership) -> Result<(), String> {
        let config = self.config(&[]);
        let checked = self.listeners.check_between_nodes(&config, membership);
        checked.map_err(|(listener, why)| format!("{listener}: {why}"))
    }

    /// Replaces a file, and returns its path.
    fn write(&self, file: &str, names: &str) -> String {
        let new = self.dir.path().join("new");
        let path = self.dir.path().join(file);
        fs::write(&new, testdata::pem(names)).unwrap();
        fs::rename(new, &path).unwrap();
        path.to_str().unwrap().to_owned()
    }

    /// Checks a change of a store of INTERNAL, as for `kafka-configs`.
    fn check_change(&self, store: &str, names: &str) -> Result<(), String> {
        let option = format!("listener.name.internal.ssl.{store}.location");
        let config = self.config(&[(&option, &self.write("changed", names))]);
        let checked = self.listeners.check(&config);
        checked.map_err(|why| why.to_config_error().to_string())
    }

    fn listener(&self) -> Arc<ListenerTls> {
        self.listeners.get("INTERNAL").unwrap()
    }

    fn outgoing(&self, listener: &str) -> OutgoingTls {
        let options = Arc::new(Options::new(self.config(&[])));
        OutgoingTls::new(options, &self.listeners, listener)
    }

    /// Connects a client, and returns its principal or the cause of the failure.
    fn accept(&self, client: Arc<rustls::ClientConfig>) -> Result<String, String> {
        let listener = self.listener();
        let (_, server) = handshake(client, &listener)?;
        let principal = listener.principal(server.peer_certificates()).unwrap();
        Ok(principal.to_string())
    }

    /// Checks the files before and after this time.
    async fn pass(&self, time: Duration) {
        self.listeners.reload_changed_files();
        tokio::time::advance(time).await;
        self.listeners.reload_changed_files();
    }

    fn get_new_authority(&self) {
        self.write("keys", "other-node");
        self.write("trust", "other-root");
    }

    fn has_refused_store(&self) -> bool {
        let mut refusals = self.listeners.refusals().into_iter();
        refusals.any(|(_, _, is_refused)| is_refused)
    }

    /// Whether INTERNAL presents this certificate, after the files were checked for changes.
    fn presents(&self, name: &str) -> bool {
        self.listener().reload_changed_files();
        let client = client("node", "root other-root");
        let (client, _) = handshake(client, &self.listener()).unwrap();
        client.peer_certificates().unwrap() == testdata::certificates(name)
    }
}

fn owned(options: &[(&str, &str)]) -> Vec<(String, String)> {
    let pair = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
    options.iter().map(pair).collect()
}

fn client(keys: &str, trusted: &str) -> Arc<rustls::ClientConfig> {
    let keys = testdata::pem(keys);
    let trusted = testdata::pem(trusted);
    let given = owned(&[
        ("ssl.keystore.type", "PEM"),
        ("ssl.keystore.key", &keys),
        ("ssl.keystore.certificate.chain", &keys),
        ("ssl.truststore.type", "PEM"),
        ("ssl.truststore.certificates", &trusted),
    ]);
    client_config(&TlsOptions::of_client(&given.into_iter().collect()).unwrap()).unwrap()
}

fn handshake(
    client: Arc<rustls::ClientConfig>,
    listener: &ListenerTls,
) -> Result<(Connection, Connection), String> {
    // A resumed session would hide the certificates of the current settings.
    let mut client = Arc::unwrap_or_clone(client);
    client.resumption = rustls::client::Resumption::disabled();
    let host = ServerName::try_from("localhost").unwrap();
    let connected = rehearsal::handshake(Arc::new(client), listener.server_config(), host);
    connected.map_err(|(error, peer)| failure::describe(&error, peer))
}

#[test]
fn only_a_voter_whose_certificate_lacks_a_usage_does_not_start() {
    let node = Node::start("server-only", "root", &[]);
    let refused = node.check_start(Membership::Member).unwrap_err();
    let start = "CONTROLLER: two nodes with these settings cannot connect to each other";
    assert!(refused.starts_with(start), "{refused}");
    assert!(refused.contains("without clientAuth"), "{refused}");
    for membership in [Membership::Alone, Membership::OnlyController] {
        assert_eq!(node.check_start(membership), Ok(()));
    }
    let no_certificates = [("listener.name.controller.ssl.client.auth", "none")];
    for node in [
        // The cluster may have no other broker.
        Node::start("server-only", "root", &no_certificates),
        // The other nodes may have the other authority.
        Node::start("server-only", "other-root", &[]),
    ] {
        assert_eq!(node.check_start(Membership::Member), Ok(()));
    }
}

#[test]
fn a_change_that_would_split_the_nodes_is_refused() {
    let node = Node::start_in_cluster("node", "root");
    for (store, names, cause) in [
        ("keystore", "other-node", "is not signed by an authority"),
        ("keystore", "server-only", "without clientAuth"),
        ("truststore", "other-root", "is not signed by an authority"),
    ] {
        let refused = node.check_change(store, names).unwrap_err();
        let start = "SSLFactory failed: javax.net.ssl.SSLHandshakeException: nodes could no longer";
        assert!(refused.contains(start), "{refused}");
        assert!(refused.contains(cause), "{refused}");
    }
    assert_eq!(node.check_change("truststore", "root other-root"), Ok(()));

    // New stores that fit each other still exclude the nodes that have the previous ones.
    let option = |store| format!("listener.name.internal.ssl.{store}.location");
    let both = node.config(&[
        (&option("keystore"), &node.write("new-keys", "other-node")),
        (
            &option("truststore"),
            &node.write("new-trust", "other-root"),
        ),
    ]);
    let refused = node.listeners.check(&both);
    assert!(matches!(refused, Err(TlsError::SplitsNodes(_))));
}

#[test]
fn changes_are_free_without_other_nodes_and_for_nodes_that_differ() {
    let alone = Node::start("node", "root", &[]);
    alone.check_start(Membership::Alone).unwrap();
    assert_eq!(alone.check_change("keystore", "other-node"), Ok(()));
    // A connection shows that a broker has joined.
    alone.outgoing("INTERNAL").client_config().unwrap();
    alone.check_change("keystore", "other-node").unwrap_err();

    let different = Node::start_in_cluster("node", "other-root");
    assert_eq!(different.check_change("truststore", "rsa-root"), Ok(()));
}

#[tokio::test(start_paused = true)]
async fn a_refused_file_is_used_on_neither_side_until_its_authority_is_trusted() {
    let node = Node::start_in_cluster("node", "root");
    let unchanged = Node::start_in_cluster("node", "root");
    // This node has no listener REMOTE, as a broker has none for controllers.
    let outgoing = [node.outgoing("INTERNAL"), node.outgoing("REMOTE")];
    outgoing[1].client_config().unwrap();

    node.write("keys", "other-node");
    assert!(node.presents("node"));
    for outgoing in &outgoing {
        unchanged.accept(outgoing.client_config().unwrap()).unwrap();
    }

    assert!(node.has_refused_store());

    node.write("trust", "root other-root");
    node.pass(STAGE_TIME).await;
    assert!(node.presents("other-node"));
    assert!(!node.has_refused_store());
    let finished = Node::start_in_cluster("other-node", "other-root");
    for outgoing in &outgoing {
        finished.accept(outgoing.client_config().unwrap()).unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn nodes_that_get_a_new_authority_two_minutes_apart_always_connect() {
    let nodes = [(); 2].map(|()| Node::start_in_cluster("node", "root"));
    let outgoing = |node: &Node| ["INTERNAL", "REMOTE"].map(|it| node.outgoing(it));
    let outgoing = nodes.each_ref().map(outgoing);
    for seconds in (0..500).step_by(10) {
        match seconds {
            10 => nodes[0].get_new_authority(),
            140 => nodes[1].get_new_authority(),
            _ => {}
        }
        nodes
            .iter()
            .for_each(|it| it.listeners.reload_changed_files());
        for (clients, server) in outgoing.iter().zip(nodes.iter().rev()) {
            for client in clients {
                let accepted = server.accept(client.client_config().unwrap());
                assert!(accepted.is_ok(), "after {seconds} s: {accepted:?}");
            }
            assert!(!server.has_refused_store());
        }
        tokio::time::advance(Duration::from_secs(10)).await;
    }
    let restarted = Node::start_in_cluster("other-node", "other-root");
    for node in &nodes {
        let of_restarted = restarted.outgoing("INTERNAL").client_config();
        node.accept(of_restarted.unwrap()).unwrap();
        node.accept(client("node", "other-root")).unwrap_err();
    }
}

#[tokio::test(start_paused = true)]
async fn a_replaced_authority_admits_nodes_but_no_clients() {
    let node = Node::start_in_cluster("node", "root");
    let application = client("leaf mid", "root");
    node.accept(application.clone()).unwrap();
    node.get_new_authority();
    assert!(node.presents("node"));
    node.accept(application).unwrap_err();
    node.accept(client("node", "root")).unwrap();
    node.accept(client("other-node", "root")).unwrap();
}

#[tokio::test(start_paused = true)]
async fn the_former_authority_stays_while_the_node_needs_it() {
    let node = Node::start_in_cluster("node", "root");
    node.get_new_authority();
    node.pass(STAGE_TIME / 2).await;
    node.write("keys", "leaf mid");
    node.pass(STAGE_TIME).await;
    node.pass(STAGE_TIME).await;
    assert!(node.has_refused_store());
    let own = node.outgoing("INTERNAL").client_config().unwrap();
    node.accept(own).unwrap();
}

#[test]
fn an_expired_certificate_does_not_replace_a_valid_one() {
    let any_name = [
        ("ssl.allow.dn.changes", "true"),
        ("ssl.allow.san.changes", "true"),
    ];
    let alone = Node::start("node", "root", &any_name);
    alone.write("keys", "expired-pinned");
    assert!(alone.presents("node"));
    assert!(alone.has_refused_store());
}

#[test]
fn a_refused_key_store_does_not_keep_an_authority_trusted() {
    let node = Node::start_in_cluster("node", "root other-root");
    let guest = client("other-node", "root");
    node.accept(guest.clone()).unwrap();
    node.write("keys", "leaf mid");
    node.write("trust", "root");
    assert!(node.presents("node"));
    node.accept(guest).unwrap_err();
}

#[test]
fn a_refused_file_is_read_again_although_it_looks_unchanged() {
    let node = Node::start_in_cluster("node", "root other-root");
    // `chmod` does not stop root, so the content changes under the same length and time instead.
    let path = node.write("keys", "other-node");
    let renewed = fs::read(&path).unwrap();
    let time = fs::metadata(&path).unwrap().modified().unwrap();
    for (content, presented) in [(vec![b' '; renewed.len()], "node"), (renewed, "other-node")] {
        fs::write(&path, content).unwrap();
        let file = fs::OpenOptions::new().write(true).open(&path).unwrap();
        file.set_modified(time).unwrap();
        assert!(node.presents(presented));
    }
}

#[test]
fn restated_certificates_prove_their_keys_in_both_versions_of_tls() {
    for version in ["TLSv1.2", "TLSv1.3"] {
        let protocols = [("ssl.enabled.protocols", version)];
        for (chain, name) in [
            ("version-1 mid", "User:CN=localhost,O=Test"),
            ("authority-leaf", "User:CN=authority-leaf,O=Test"),
            ("policy policy-mid", "User:CN=policy,O=Test"),
        ] {
            let node = Node::start(chain, "root", &protocols);
            assert_eq!(node.accept(client(chain, "root")).as_deref(), Ok(name));

            let mut impostor = Arc::unwrap_or_clone(client(chain, "root"));
            let provider = impostor.crypto_provider().key_provider;
            let key = provider.load_private_key(testdata::key("node").key);
            let key = rustls::sign::CertifiedKey::new(testdata::certificates(chain), key.unwrap());
            impostor.client_auth_cert_resolver =
                Arc::new(rustls::sign::SingleCertAndKey::from(key));
            let refused = node.accept(Arc::new(impostor)).unwrap_err();
            assert!(refused.contains("has not proved that it has"), "{refused}");
        }
    }
}

#[test]
fn a_client_presents_the_key_whose_signer_the_server_names() {
    let with_keys = |chains: &[&str]| {
        let mut config = Arc::unwrap_or_clone(client("node", "root"));
        let store = KeyStore {
            keys: chains.iter().map(|it| testdata::key(it)).collect(),
            trusted: Vec::new(),
        };
        let keys = Keys::new(&store, config.crypto_provider()).unwrap();
        config.client_auth_cert_resolver = Arc::new(keys);
        Arc::new(config)
    };
    let node = Node::start("node", "root pinned", &[("ssl.client.auth", "requested")]);
    for (chains, principal) in [
        (&["other-node", "leaf mid"][..], "User:CN=leaf,O=Test"),
        (&["leaf mid", "other-node"], "User:CN=leaf,O=Test"),
        (&["other-node", "pinned"], "User:CN=pinned,O=Test"),
        (&["other-node"], "User:ANONYMOUS"),
    ] {
        assert_eq!(node.accept(with_keys(chains)).as_deref(), Ok(principal));
    }
}

#[test]
fn a_health_check_learns_that_only_its_certificate_is_missing() {
    let node = Node::start("node", "other-root", &[]);
    let local = local_client_config(&node.config(&[]), "INTERNAL").unwrap();
    let host = ServerName::try_from("localhost").unwrap();
    let mut client = Connection::from(rustls::ClientConnection::new(local, host).unwrap());
    let server = rustls::ServerConnection::new(node.listener().server_config());
    let mut server = Connection::from(server.unwrap());
    let alert = (0..3).find_map(|_| {
        let _ = rehearsal::transfer(&mut client, &mut server);
        rehearsal::transfer(&mut server, &mut client).err()
    });
    let alert = alert.unwrap();
    assert!(failure::is_certificate_refusal(&alert), "{alert}");
    let sentence = failure::describe(&alert, Peer::Server);
    assert!(sentence.starts_with("the server demands a certificate"));
}

#[test]
fn clients_connect_although_the_trusted_names_exceed_a_request() {
    use base64::Engine;

    let model = testdata::certificates("pinned").remove(0);
    let model = Certificate::parse(&model).unwrap();
    let mut fields = asn1::Reader::new(model.signed_part).sequence().unwrap();
    let fields: Vec<_> = std::iter::from_fn(|| Some(fields.value().ok()?.encoding)).collect();
    let mut trusted = testdata::pem("root");
    for number in 0..900 {
        let text = encode(0x0c, &[format!("{number:080}").as_bytes()]);
        let attribute = encode(asn1::SEQUENCE, &[&[asn1::OID, 3, 0x55, 4, 3], &text]);
        let name = encode(asn1::SEQUENCE, &[&encode(asn1::SET, &[&attribute])]);
        let mut fields = fields.clone();
        fields[5] = &name;
        let signed = encode(asn1::SEQUENCE, &fields);
        let no_signature = [asn1::SEQUENCE, 0, asn1::BIT_STRING, 1, 0];
        let der = encode(asn1::SEQUENCE, &[&signed, &no_signature]);
        let text = base64::engine::general_purpose::STANDARD.encode(der);
        trusted += &format!("-----BEGIN CERTIFICATE-----\n{text}\n-----END CERTIFICATE-----\n");
    }
    for version in ["TLSv1.2", "TLSv1.3"] {
        let node = Node::start("node", "root", &[("ssl.enabled.protocols", version)]);
        fs::write(node.dir.path().join("trust"), &trusted).unwrap();
        node.listener().reload_changed_files();
        let principal = node.accept(client("leaf mid", "root"));
        assert_eq!(principal.as_deref(), Ok("User:CN=leaf,O=Test"));
        // Without names in the request, a client presents what it has.
        let refused = node.accept(client("other-node", "root")).unwrap_err();
        assert!(refused.contains("is not signed by"), "{refused}");
    }
}
