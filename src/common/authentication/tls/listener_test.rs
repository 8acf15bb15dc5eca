//! Handshakes between listeners and clients that are configured by options, in memory.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;

use rustls::pki_types::ServerName;
use rustls::{Connection, ProtocolVersion};

use super::*;
use crate::tls::client_config;
use barnabas_os::testkit::TempDir;

fn testdata(name: &str) -> String {
    let directory = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tls/testdata");
    directory.join(name).to_str().unwrap().to_owned()
}

/// The options of a node with one listener, INTERNAL.
fn node(options: &[(&str, &str)]) -> BrokerConfig {
    let common = [
        ("listeners", "INTERNAL://localhost:0"),
        ("listener.security.protocol.map", "INTERNAL:SSL"),
        ("inter.broker.listener.name", "INTERNAL"),
    ];
    let given = common.iter().chain(options);
    let given: Vec<_> = given
        .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
        .collect();
    BrokerConfig::from_properties(&given).unwrap().0
}

fn load(options: &[(&str, &str)]) -> Result<ListenerTls, String> {
    ListenerTls::load(&node(options), "INTERNAL").map_err(|error| error.to_string())
}

/// The options of a key store in PKCS#12 format.
fn java_key_store(path: &str) -> [(&str, &str); 2] {
    [
        ("ssl.keystore.location", path),
        ("ssl.keystore.password", "secret"),
    ]
}

/// The options of a key and its certificate in one PEM file, and of a trusted PEM file.
fn pem_client(own: Option<&str>, trusted: &str) -> Arc<rustls::ClientConfig> {
    let mut given = BTreeMap::from([
        ("ssl.truststore.type".to_owned(), "PEM".to_owned()),
        ("ssl.truststore.location".to_owned(), testdata(trusted)),
    ]);
    if let Some(own) = own {
        given.insert("ssl.keystore.type".to_owned(), "PEM".to_owned());
        given.insert("ssl.keystore.location".to_owned(), testdata(own));
    }
    client_config(&TlsOptions::of_client(&given).unwrap()).unwrap()
}

/// Connects a client and returns the connection of the server.
fn connect(
    listener: &ListenerTls,
    client: &Arc<rustls::ClientConfig>,
    host: &str,
) -> Result<Connection, rustls::Error> {
    let host = ServerName::try_from(host.to_owned()).unwrap();
    let connected = rehearsal::handshake(client.clone(), listener.server_config(), host);
    Ok(connected.map_err(|(error, _)| error)?.1)
}

fn principal(listener: &ListenerTls, connection: &Connection) -> String {
    listener
        .principal(connection.peer_certificates())
        .unwrap()
        .to_string()
}

#[test]
fn clients_connect_to_a_key_store_of_java() {
    let path = testdata("java.p12");
    let listener = load(&java_key_store(&path)).unwrap();
    let client = pem_client(None, "root.pem");
    for host in ["localhost", "127.0.0.1"] {
        let connection = connect(&listener, &client, host).unwrap();
        assert_eq!(
            connection.protocol_version(),
            Some(ProtocolVersion::TLSv1_3)
        );
        assert_eq!(principal(&listener, &connection), "User:ANONYMOUS");
    }
    connect(&listener, &client, "example.com").unwrap_err();
    connect(&listener, &pem_client(None, "self-signed.pem"), "localhost").unwrap_err();
}

#[test]
fn certificates_that_java_accepts_authenticate_clients() {
    let path = testdata("java.p12");
    let trusted = fs::read_to_string(testdata("root.pem")).unwrap();
    let trusted = trusted + &fs::read_to_string(testdata("self-signed.pem")).unwrap();
    for protocol in ["TLSv1.2", "TLSv1.3"] {
        let mut options = java_key_store(&path).to_vec();
        options.extend([
            ("ssl.client.auth", "required"),
            ("ssl.truststore.type", "PEM"),
            ("ssl.truststore.certificates", &trusted),
            ("ssl.enabled.protocols", protocol),
            (
                "ssl.principal.mapping.rules",
                "RULE:^CN=(client),.*$/$1/U,DEFAULT",
            ),
        ]);
        let listener = load(&options).unwrap();
        for (own, name) in [
            // openssl writes version 1 of a certificate unless it gets extensions.
            ("client-v1.pem", "User:CLIENT"),
            ("self-signed.pem", "User:CN=self,O=Test"),
            ("renewed.pem", "User:CN=server,O=Test"),
        ] {
            let client = pem_client(Some(own), "root.pem");
            let connection = connect(&listener, &client, "localhost").unwrap();
            assert_eq!(principal(&listener, &connection), name, "{protocol}");
        }
        for own in [Some("expired.pem"), None] {
            connect(&listener, &pem_client(own, "root.pem"), "localhost").unwrap_err();
        }
        // A client needs no certificate if it is only requested.
        options.push(("ssl.client.auth", "requested"));
        let listener = load(&options).unwrap();
        let connection = connect(&listener, &pem_client(None, "root.pem"), "localhost").unwrap();
        assert_eq!(principal(&listener, &connection), "User:ANONYMOUS");
        connect(
            &listener,
            &pem_client(Some("expired.pem"), "root.pem"),
            "localhost",
        )
        .unwrap_err();
    }
}

#[test]
fn a_certificate_of_an_unknown_signer_is_refused() {
    let path = testdata("java.p12");
    let trusted = testdata("self-signed.pem");
    let mut options = java_key_store(&path).to_vec();
    options.extend([
        ("ssl.client.auth", "required"),
        ("ssl.truststore.type", "PEM"),
        ("ssl.truststore.location", &trusted),
    ]);
    let listener = load(&options).unwrap();
    for own in ["client-v1.pem", "renewed.pem"] {
        let client = pem_client(Some(own), "root.pem");
        connect(&listener, &client, "localhost").unwrap_err();
    }
}

#[test]
fn a_key_store_with_a_key_password_is_also_a_trust_store() {
    let path = testdata("separate-key-password.jks");
    let mut options = java_key_store(&path).to_vec();
    options.extend([
        ("ssl.key.password", "keysecret"),
        ("ssl.client.auth", "required"),
        ("ssl.truststore.location", &path),
        ("ssl.truststore.password", "secret"),
    ]);
    let listener = load(&options).unwrap();
    let client = pem_client(Some("all.pem"), "root.pem");
    let connection = connect(&listener, &client, "localhost").unwrap();
    assert_eq!(principal(&listener, &connection), "User:CN=server,O=Test");
}

#[test]
fn a_listener_without_client_certificates_needs_no_readable_trust_store() {
    let path = testdata("java.p12");
    let mut options = java_key_store(&path).to_vec();
    options.push(("ssl.truststore.location", "missing.jks"));
    let listener = load(&options).unwrap();
    connect(&listener, &pem_client(None, "root.pem"), "localhost").unwrap();
}

#[test]
fn protocols_and_cipher_suites_have_the_names_of_java() {
    let path = testdata("java.p12");
    let with = |more: &[(&str, &str)]| {
        load(&[&java_key_store(&path)[..], more].concat()).map(|listener| {
            let connection =
                connect(&listener, &pem_client(None, "root.pem"), "localhost").unwrap();
            format!(
                "{:?}",
                connection.negotiated_cipher_suite().unwrap().suite()
            )
        })
    };
    for (suites, expected) in [
        ("TLS_AES_128_GCM_SHA256", "TLS13_AES_128_GCM_SHA256"),
        (
            "TLS_RSA_WITH_AES_128_CBC_SHA,TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256",
            "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256",
        ),
    ] {
        assert_eq!(with(&[("ssl.cipher.suites", suites)]).unwrap(), expected);
    }
    let refused = with(&[("ssl.cipher.suites", "TLS_RSA_WITH_AES_128_CBC_SHA")]).unwrap_err();
    assert!(
        refused.contains("TLS_RSA_WITH_AES_128_CBC_SHA"),
        "{refused}"
    );
    let refused = with(&[("ssl.enabled.protocols", "TLSv1,TLSv1.1")]).unwrap_err();
    assert!(refused.contains("TLSv1,TLSv1.1"), "{refused}");
}

#[test]
fn errors_at_the_start_say_what_to_change() {
    let key_store = |name: &str, password: &str| {
        let path = testdata(name);
        let options = [
            ("ssl.keystore.location", path.as_str()),
            ("ssl.keystore.password", password),
        ];
        load(&options).err().unwrap().replace(&path, "FILE")
    };
    assert_eq!(
        key_store("java.jks", "x"),
        "Failed to load SSL keystore FILE of type JKS: keystore password was incorrect"
    );
    assert_eq!(
        key_store("missing.jks", "x"),
        "Failed to load SSL keystore FILE: No such file or directory (os error 2)"
    );
    for path in ["/dev/zero", "/dev"] {
        let options = [
            ("ssl.keystore.location", path),
            ("ssl.keystore.password", "x"),
        ];
        let refused = load(&options).err().unwrap();
        assert!(refused.ends_with("it is not a regular file"), "{refused}");
    }
    assert_eq!(
        key_store("trust.jks", "secret"),
        "the keystore contains no private key: it may be a truststore"
    );
    assert!(key_store("all.pem", "x").ends_with("it is a PEM file: set the type to PEM"));
    assert!(
        load(&[])
            .err()
            .unwrap()
            .starts_with("it has no private key: set ssl.keystore.location")
    );
    let key = fs::read_to_string(testdata("key.pem")).unwrap();
    let chain = fs::read_to_string(testdata("renewed.pem")).unwrap();
    let options = [
        ("ssl.keystore.type", "PEM"),
        ("ssl.keystore.key", &*key),
        ("ssl.keystore.certificate.chain", &*chain),
    ];
    assert!(
        load(&options)
            .err()
            .unwrap()
            .ends_with("does not belong to its certificate")
    );
    let path = testdata("chains/pss-key.pem");
    let refused = load(&[
        ("ssl.keystore.type", "PEM"),
        ("ssl.keystore.location", &path),
    ]);
    assert!(refused.err().unwrap().contains("use RSA (not RSASSA-PSS)"));
    let path = testdata("java.p12");
    let refused = load(
        &[
            &java_key_store(&path)[..],
            &[("ssl.keystore.type", "JCEKS")],
        ]
        .concat(),
    );
    assert!(refused.err().unwrap().contains("-deststoretype PKCS12"));
    let mut options = java_key_store(&path).to_vec();
    options.push(("ssl.principal.mapping.rules", "DEFAULTS"));
    assert_eq!(
        load(&options).err().unwrap(),
        "ssl.principal.mapping.rules: Invalid rule: `DEFAULTS`, unmatched substring: `S`"
    );
}

/// The serial number, which tells certificates with the same names apart.
fn presented_certificate(listener: &ListenerTls) -> Vec<u8> {
    let host = ServerName::try_from("localhost").unwrap();
    let client = pem_client(None, "root.pem");
    let (client, _) = rehearsal::handshake(client, listener.server_config(), host).unwrap();
    client.peer_certificates().unwrap()[0].to_vec()
}

#[test]
fn a_changed_file_is_used_unless_it_is_unsuitable() {
    let dir = TempDir::new();
    let path = dir.path().join("server.pem");
    let install = |name: &str| fs::copy(testdata(name), &path).unwrap();
    install("all.pem");
    let options = [
        ("ssl.keystore.type", "PEM"),
        ("ssl.keystore.location", path.to_str().unwrap()),
    ];
    let listener = load(&options).unwrap();
    let old = presented_certificate(&listener);
    listener.reload_changed_files();
    assert_eq!(presented_certificate(&listener), old);

    // A certificate for another name, a damaged file and no file leave the old one in place.
    for name in ["self-signed.pem", "names.tsv"] {
        install(name);
        listener.reload_changed_files();
        assert_eq!(presented_certificate(&listener), old);
    }
    fs::remove_file(&path).unwrap();
    listener.reload_changed_files();
    assert_eq!(presented_certificate(&listener), old);

    install("renewed.pem");
    listener.reload_changed_files();
    assert_ne!(presented_certificate(&listener), old);
}

#[test]
fn changed_options_are_checked_before_they_are_used() {
    let java = testdata("java.p12");
    let renewed = testdata("renewed.pem");
    let start = java_key_store(&java);
    let listener = load(&start).unwrap();
    let old = presented_certificate(&listener);
    let prefixed = |name| format!("listener.name.internal.ssl.{name}");
    let names = ["keystore.location", "keystore.type", "keystore.password"].map(prefixed);

    let wrong = node(&[start[0], start[1], (&names[2], "wrong")]);
    let refused = listener
        .check(&wrong)
        .unwrap_err()
        .to_config_error()
        .to_string();
    let class = "org.apache.kafka.common.KafkaException: Failed to load SSL keystore ";
    assert!(refused.contains(class), "{refused}");
    let other = node(&[
        start[0],
        ("ssl.keystore.type", "PEM"),
        (&names[0], &testdata("self-signed.pem")),
    ]);
    let refused = listener
        .check(&other)
        .unwrap_err()
        .to_config_error()
        .to_string();
    let text = "org.apache.kafka.common.config.ConfigException: Keystore DistinguishedName does not \
                match:  existing={alias=server, DN=CN=server, O=Test}, new={alias=kafka, \
                DN=CN=self, O=Test}";
    assert!(refused.ends_with(text), "{refused}");
    let removed = listener.check(&node(&[])).unwrap_err().to_string();
    assert!(
        removed.starts_with("Cannot remove the SSL keystore"),
        "{removed}"
    );

    let valid = node(&[(&names[0], &renewed), (&names[1], "PEM")]);
    listener.check(&valid).unwrap();
    assert_eq!(presented_certificate(&listener), old);
    listener.update(&valid).unwrap();
    assert_ne!(presented_certificate(&listener), old);
}

#[tokio::test(start_paused = true)]
async fn files_are_read_again_without_a_request() {
    let dir = TempDir::new();
    // Kubernetes replaces the target of a symbolic link.
    let path = dir.path().join("server.pem");
    std::os::unix::fs::symlink(testdata("all.pem"), &path).unwrap();
    let config = node(&[
        ("ssl.keystore.type", "PEM"),
        ("ssl.keystore.location", path.to_str().unwrap()),
    ]);
    let listeners = TlsListeners::load(&config)
        .map_err(|(_, error)| error)
        .unwrap();
    let listener = listeners.get("INTERNAL").unwrap();
    assert!(listeners.get("EXTERNAL").is_none());
    let old = presented_certificate(&listener);
    let tasks = Tasks::new();
    listeners.watch_files(&tasks);
    fs::remove_file(&path).unwrap();
    std::os::unix::fs::symlink(testdata("renewed.pem"), &path).unwrap();
    while presented_certificate(&listener) == old {
        clock::sleep(FILE_CHECK_INTERVAL).await;
    }
    tasks.stop_and_wait().await;
}

#[test]
fn all_options_that_were_set_at_run_time_apply_at_the_start_and_later() {
    let path = testdata("java.p12");
    let listener = load(&java_key_store(&path)).unwrap();
    let trusted = fs::read_to_string(testdata("root.pem")).unwrap();
    let mut changed = java_key_store(&path).to_vec();
    changed.extend([
        ("ssl.client.auth", "required"),
        ("ssl.truststore.type", "PEM"),
        ("ssl.truststore.certificates", &trusted),
    ]);
    let client = pem_client(None, "root.pem");
    connect(&listener, &client, "localhost").unwrap();
    listener.update(&node(&changed)).unwrap();
    connect(&listener, &client, "localhost").unwrap_err();
    for client_auth in ["none", "required"] {
        changed[2].1 = client_auth;
        listener.check(&node(&changed)).unwrap();
        listener.update(&node(&changed)).unwrap();
        assert_eq!(
            connect(&listener, &client, "localhost").is_ok(),
            client_auth == "none"
        );
    }
    changed.push(("ssl.enabled.protocols", "SSLv3"));
    listener.check(&node(&changed)).unwrap_err();
}

#[test]
fn invalid_options_that_require_certificates_close_the_listener() {
    let path = testdata("java.p12");
    let valid = java_key_store(&path);
    let client = pem_client(None, "root.pem");
    let listener = load(&valid).unwrap();
    for client_auth in ["none", "required"] {
        let stored = [
            ("ssl.client.auth", client_auth),
            ("ssl.truststore.password", "without a store"),
        ];
        let stored = node(&[&valid[..], &stored].concat());
        TlsOptions::of_listener(&stored, &listener.listener).unwrap_err();
        listener.update(&stored).unwrap_err();
        listener.reload_changed_files();
        assert_eq!(
            connect(&listener, &client, "localhost").is_ok(),
            client_auth == "none"
        );
    }
    listener.update(&node(&valid)).unwrap();
    connect(&listener, &client, "localhost").unwrap();
}

#[test]
fn the_trust_store_of_the_file_does_not_replace_a_missing_stored_one() {
    let path = testdata("java.p12");
    let trusted = testdata("root.pem");
    let with_store = |store| {
        let trust = [
            ("ssl.client.auth", "required"),
            ("ssl.truststore.type", "PEM"),
            ("ssl.truststore.location", store),
        ];
        [&java_key_store(&path)[..], &trust].concat()
    };
    let client = pem_client(Some("all.pem"), "root.pem");
    let invalid_key_store = ("ssl.keystore.key", "without a chain");
    for (store, mistake, is_open) in [
        ("missing.pem", None, false),
        ("other.pem", Some(invalid_key_store), false),
        (&trusted, Some(("ssl.truststore.certificates", "a")), false),
        (&trusted, Some(invalid_key_store), true),
    ] {
        let listener = load(&with_store(&trusted)).unwrap();
        let stored = [&with_store(store)[..], mistake.as_slice()].concat();
        listener.update(&node(&stored)).unwrap_err();
        let connected = connect(&listener, &client, "localhost");
        assert_eq!(connected.is_ok(), is_open, "{store}, {mistake:?}");
        listener.update(&node(&with_store(&trusted))).unwrap();
        connect(&listener, &client, "localhost").unwrap();
    }
}
