//! Nodes with a listener for clients with certificates, and the requests of such clients.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use kafka_protocol::messages::create_delegation_token_request::CreatableRenewers;
use kafka_protocol::messages::describe_delegation_token_request::DescribeDelegationTokenOwner;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::{Decodable, HeaderVersion, Request};
use protocol_tests::BrokerKind;
use protocol_tests::broker::free_port;
use protocol_tests::certificates::NewCertificate;
use protocol_tests::cluster::{Cluster, Roles};
use protocol_tests::log_dirs::utf8;
use protocol_tests::wait::LIMIT;
use protocol_tests::wire::{frame, str_bytes};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

/// Letters outside ASCII show that both brokers sign with the same bytes.
pub(super) const SECRET: (&str, &str) = ("delegation.token.secret.key", r"sw\u00f6rdfish");

pub(super) const HOUR_MS: i64 = 3_600_000;

/// The user of clients without a certificate.
pub(super) const ANONYMOUS: &str = "ANONYMOUS";

/// A cluster in which every broker also has the listener `SSL`, for the users `ann`, `bob` and `eve`.
/// Node 1 is also the controller, without TLS.
pub(super) struct Nodes {
    pub(super) cluster: Cluster,
    tls_ports: Vec<u16>,
}

impl Nodes {
    pub(super) fn start(kinds: &[BrokerKind], options: &[(&str, &str)]) -> Self {
        let mut nodes: Vec<_> = kinds.iter().map(|kind| (*kind, Roles::Broker)).collect();
        nodes[0].1 = Roles::Both;
        let mut nodes = Self {
            cluster: Cluster::prepare(&nodes, options),
            tls_ports: kinds.iter().map(|_| free_port()).collect(),
        };
        nodes.create_certificates();
        for id in nodes.cluster.ids() {
            nodes.add_tls_listener(id);
        }
        nodes.cluster.start_all();
        nodes
    }

    fn create_certificates(&self) {
        let directory = self.cluster.node(1).tls_directory();
        fs::create_dir_all(&directory).unwrap();
        for name in ["ca", "server", "ann", "bob", "eve"] {
            let certificate = NewCertificate {
                name,
                common_name: name,
                issuer: (name != "ca").then_some("ca"),
                extensions: match name {
                    "ca" => "basicConstraints=critical,CA:TRUE",
                    _ => "subjectAltName=IP:127.0.0.1",
                },
                days: 30,
            };
            certificate.write(&directory);
        }
    }

    fn add_tls_listener(&mut self, id: i32) {
        let node = self.cluster.node(id);
        let plain = node.bootstrap();
        let secure = self.tls_address(id);
        let mut listeners = format!("PLAINTEXT://{plain},SSL://{secure}");
        if id == 1 {
            listeners += &format!(",CONTROLLER://{}", node.controller_address());
        }
        let keys = self.file("server.pem");
        let authority = self.file("ca.crt");
        let protocols = "PLAINTEXT:PLAINTEXT,SSL:SSL,CONTROLLER:PLAINTEXT";
        for (name, value) in [
            ("listeners", &*listeners),
            ("listener.security.protocol.map", protocols),
            ("ssl.client.auth", "requested"),
            ("ssl.principal.mapping.rules", "RULE:^CN=([a-z]+),.*$/$1/"),
            ("ssl.keystore.type", "PEM"),
            ("ssl.keystore.location", utf8(&keys)),
            ("ssl.truststore.type", "PEM"),
            ("ssl.truststore.location", utf8(&authority)),
            ("broker.session.timeout.ms", "60000"),
            ("broker.heartbeat.interval.ms", "200"),
        ] {
            self.cluster.node_mut(id).set_option(name, value);
        }
    }

    fn file(&self, name: &str) -> PathBuf {
        self.cluster.node(1).tls_directory().join(name)
    }

    pub(super) fn tls_address(&self, id: i32) -> String {
        let port = self.tls_ports[usize::try_from(id - 1).unwrap()];
        format!("127.0.0.1:{port}")
    }

    /// Writes the properties with which Kafka's tools connect as a user.
    pub(super) fn properties_of(&self, user: &str) -> PathBuf {
        let mut text = format!(
            "security.protocol=SSL\nssl.truststore.type=PEM\nssl.truststore.location={}\n",
            utf8(&self.file("ca.crt"))
        );
        if user != ANONYMOUS {
            let keys = self.file(&format!("{user}.pem"));
            text += "ssl.keystore.type=PEM\n";
            text += &format!("ssl.keystore.location={}\n", utf8(&keys));
        }
        let path = self.file(&format!("{user}.properties"));
        fs::write(&path, text).unwrap();
        path
    }

    /// Sends a request of a user to a broker, on a new connection.
    pub(super) fn call<R: Request>(
        &self,
        id: i32,
        user: &str,
        version: i16,
        request: &R,
    ) -> R::Response {
        let socket = TcpStream::connect(self.tls_address(id)).unwrap();
        socket.set_nodelay(true).unwrap();
        socket.set_read_timeout(Some(LIMIT)).unwrap();
        let host = "127.0.0.1".try_into().unwrap();
        let connection = ClientConnection::new(Arc::new(self.tls_settings(user)), host);
        let mut stream = StreamOwned::new(connection.unwrap(), socket);
        stream.write_all(&frame(version, 1, request)).unwrap();
        let mut length = [0; 4];
        stream.read_exact(&mut length).unwrap();
        let mut response = vec![0; u32::from_be_bytes(length) as usize];
        stream.read_exact(&mut response).unwrap();
        decode::<R>(response.into(), version)
    }

    fn tls_settings(&self, user: &str) -> ClientConfig {
        let certificate =
            |name: &str| CertificateDer::from_pem_file(self.file(&format!("{name}.crt"))).unwrap();
        let mut roots = RootCertStore::empty();
        roots.add(certificate("ca")).unwrap();
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let builder = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots);
        if user == ANONYMOUS {
            return builder.with_no_client_auth();
        }
        let key = PrivateKeyDer::from_pem_file(self.file(&format!("{user}.key"))).unwrap();
        let chain = vec![certificate(user)];
        builder.with_client_auth_cert(chain, key).unwrap()
    }

    /// Waits until all brokers have applied the committed metadata. Apache Kafka's brokers may
    /// respond to a change before that.
    pub(super) fn settle(&self) {
        let topic = describe_quorum_request::TopicData::default()
            .with_topic_name(str_bytes("__cluster_metadata").into())
            .with_partitions(vec![Default::default()]);
        let request = DescribeQuorumRequest::default().with_topics(vec![topic]);
        let quorum = self.call(1, ANONYMOUS, 0, &request);
        let committed = quorum.topics[0].partitions[0].high_watermark;
        // A broker of Apache Kafka shows an offset before it has updated its tokens, but it has
        // finished when it shows the next. Its controller writes a record twice a second.
        let has_idle_records = self.cluster.node(1).kind() == BrokerKind::ApacheKafka;
        let wanted = committed - 1 + i64::from(has_idle_records);
        for id in self.cluster.ids() {
            self.cluster
                .wait_until("a broker applies the metadata", || {
                    let request = protocol_tests::wire::api_versions();
                    let response = self.cluster.try_call(id, 3, &request);
                    response.is_some_and(|it| it.finalized_features_epoch >= wanted)
                });
        }
    }
}

/// Decodes the header and the body of a response.
pub(super) fn decode<R: Request>(mut bytes: Bytes, version: i16) -> R::Response {
    ResponseHeader::decode(&mut bytes, R::Response::header_version(version)).unwrap();
    let response = R::Response::decode(&mut bytes, version).unwrap();
    assert!(bytes.is_empty(), "bytes follow the response");
    response
}

/// The request for a token. Principals are written as `User:ann`; without an owner it is the client.
pub(super) fn creation(owner: Option<&str>, renewers: &[&str]) -> CreateDelegationTokenRequest {
    let renewers = renewers.iter().map(|renewer| {
        let (kind, name) = renewer.split_once(':').unwrap();
        CreatableRenewers::default()
            .with_principal_type(str_bytes(kind))
            .with_principal_name(str_bytes(name))
    });
    let (kind, name) = owner.unwrap_or(":").split_once(':').unwrap();
    CreateDelegationTokenRequest::default()
        .with_owner_principal_type(Some(str_bytes(kind)))
        .with_owner_principal_name(Some(str_bytes(name)))
        .with_renewers(renewers.collect())
}

pub(super) fn renewal(hmac: &Bytes, period_ms: i64) -> RenewDelegationTokenRequest {
    RenewDelegationTokenRequest::default()
        .with_hmac(hmac.clone())
        .with_renew_period_ms(period_ms)
}

pub(super) fn expiry(hmac: &Bytes, period_ms: i64) -> ExpireDelegationTokenRequest {
    ExpireDelegationTokenRequest::default()
        .with_hmac(hmac.clone())
        .with_expiry_time_period_ms(period_ms)
}

/// The request for the tokens of these users, or for all.
pub(super) fn description(users: Option<&[&str]>) -> DescribeDelegationTokenRequest {
    let owner = |name: &&str| {
        DescribeDelegationTokenOwner::default()
            .with_principal_type(str_bytes("User"))
            .with_principal_name(str_bytes(name))
    };
    let owners = users.map(|users| users.iter().map(owner).collect());
    DescribeDelegationTokenRequest::default().with_owners(owners)
}
