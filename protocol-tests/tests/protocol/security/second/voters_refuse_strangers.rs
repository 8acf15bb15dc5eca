//! A voter without a leader keeps the API of voters closed, also if its options allow everyone.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::Arc;

use protocol_tests::BrokerKind::Barnabas;
use protocol_tests::acls::{self, acl, prepare_cluster};
use protocol_tests::certificates::NewCertificate;
use protocol_tests::cluster::{Cluster, Roles};
use protocol_tests::log_dirs::utf8;
use protocol_tests::skip_unless_barnabas;
use protocol_tests::wait::LIMIT;
use protocol_tests::wire::raw_frame;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

const API_OF_VOTERS: i16 = 16962;
const UNKNOWN_SERVER_ERROR: i16 = -1;

/// The error code for an empty message of voters from a client with an ordinary certificate.
fn error_for_client(cluster: &Cluster, id: i32) -> i16 {
    let file = |name| cluster.node(1).tls_directory().join(name);
    let certificate = |name| CertificateDer::from_pem_file(file(name)).unwrap();
    let mut roots = rustls::RootCertStore::empty();
    roots.add(certificate("ca.crt")).unwrap();
    let key = PrivateKeyDer::from_pem_file(file("client.key")).unwrap();
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = rustls::ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots)
        .with_client_auth_cert(vec![certificate("client.crt")], key);
    let tls =
        rustls::ClientConnection::new(config.unwrap().into(), "localhost".try_into().unwrap());
    let address = cluster.node(id).controller_address();
    let socket = cluster.wait_for("the port opens", || TcpStream::connect(&address).ok());
    socket.set_read_timeout(Some(LIMIT)).unwrap();
    let mut stream = rustls::StreamOwned::new(tls.unwrap(), socket);
    let mut response = [0; 10];
    stream
        .write_all(&raw_frame(API_OF_VOTERS, 0, false, &[]))
        .unwrap();
    stream.read_exact(&mut response).unwrap();
    i16::from_be_bytes([response[8], response[9]])
}

#[test]
fn an_ordinary_certificate_is_refused_after_a_restart_and_on_an_empty_disk() {
    skip_unless_barnabas!();
    let mut cluster = prepare_cluster(&[(Barnabas, Roles::Both); 3], &[]);
    cluster.start_all();
    cluster.stop(3);
    cluster.active_controller();
    acls::create(&mut cluster.connect(1), [acl("Allow All Cluster")]);
    cluster.kill(1);
    cluster.kill(2);
    cluster.launch(&[3]);
    assert_eq!(error_for_client(&cluster, 3), UNKNOWN_SERVER_ERROR);
    cluster.kill(3);
    fs::remove_dir_all(cluster.node(3).log_dir()).unwrap();
    cluster.launch(&[3]);
    assert_eq!(error_for_client(&cluster, 3), UNKNOWN_SERVER_ERROR);
}

/// Clusters of earlier releases run with such options.
#[test]
fn voters_with_intact_disks_and_own_certificates_need_no_super_users() {
    skip_unless_barnabas!();
    let mut cluster = prepare_cluster(&[(Barnabas, Roles::Both); 3], &[("super.users", "")]);
    cluster.start_all();
    cluster.create_topic("orders", 1, 3, &[]);
    let directory = cluster.node(1).tls_directory();
    for id in cluster.ids() {
        let name = format!("node-{id}");
        let certificate = NewCertificate {
            name: &name,
            common_name: &name,
            issuer: Some("ca"),
            extensions: "subjectAltName=IP:127.0.0.1",
            days: 30,
        };
        certificate.write(&directory);
        cluster.stop(id);
        let store = directory.join(format!("{name}.pem"));
        cluster.node_mut(id).set_option(
            "listener.name.controller.ssl.keystore.location",
            utf8(&store),
        );
        cluster.restart(id);
        cluster.wait_until_in_sync("orders");
    }
}
