//! Certificates for brokers and clients with TLS, made by openssl.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::log_dirs::utf8;
use crate::process::run;
use crate::tools::LIMIT;

/// The name in the certificate of clients, as Kafka writes it.
pub const CLIENT_PRINCIPAL: &str = "User:CN=client,O=Protocol tests";

/// Creates a certificate authority in `ca.pem`, and certificates with their keys that it has signed:
/// `server.pem` for this machine, `client.pem`, and the expired `expired.pem`. `stranger.pem` is
/// signed by itself. Clients read `client.properties` and `anonymous.properties`.
pub fn create(directory: &Path) {
    fs::create_dir_all(directory).expect("the directory can be created");
    let authority = "basicConstraints=critical,CA:TRUE\nkeyUsage=keyCertSign";
    sign(directory, "ca", None, authority, 3650);
    let address = "subjectAltName=DNS:localhost,IP:127.0.0.1";
    sign(directory, "server", Some("ca"), address, 3650);
    let client = "extendedKeyUsage=clientAuth";
    sign(directory, "client", Some("ca"), client, 3650);
    sign(directory, "expired", Some("ca"), client, -1);
    sign(directory, "stranger", None, client, 3650);

    let trust = format!(
        "security.protocol=SSL\nssl.truststore.type=PEM\nssl.truststore.location={}\n",
        utf8(&directory.join("ca.pem"))
    );
    let with_key = |name: &str| {
        let key = utf8(&directory.join(name)).to_owned();
        format!("{trust}ssl.keystore.type=PEM\nssl.keystore.location={key}\n")
    };
    let files = [
        ("anonymous.properties", trust.clone()),
        ("client.properties", with_key("client.pem")),
    ];
    for (name, text) in files {
        fs::write(directory.join(name), text).expect("the directory can be written to");
    }
}

/// Writes `name.pem` with a key and a certificate that is valid for `days`.
fn sign(directory: &Path, name: &str, issuer: Option<&str>, extensions: &str, days: i32) {
    let openssl = |arguments: &[&str]| {
        let mut command = Command::new("openssl");
        command.args(arguments).current_dir(directory);
        run("openssl", &mut command, b"", LIMIT).expect_success();
    };
    let file = |ending: &str| format!("{name}.{ending}");
    let (key, request, certificate) = (file("key"), file("csr"), file("crt"));
    let subject = format!("/O=Protocol tests/CN={name}");
    let curve = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256"];
    let output = [
        "-nodes", "-keyout", &key, "-out", &request, "-subj", &subject,
    ];
    openssl(&[&["req", "-new"], &curve[..], &output].concat());
    fs::write(directory.join("extensions"), extensions).expect("the directory can be written to");
    let days = days.to_string();
    let options = [
        "-extfile",
        "extensions",
        "-days",
        &days,
        "-out",
        &certificate,
    ];
    let signer = match issuer {
        Some(issuer) => [
            "-CA",
            &format!("{issuer}.crt"),
            "-CAkey",
            &format!("{issuer}.key"),
        ]
        .map(str::to_owned)
        .to_vec(),
        None => vec!["-signkey".to_owned(), key.clone()],
    };
    let signer: Vec<&str> = signer.iter().map(String::as_str).collect();
    let request = ["x509", "-req", "-in", &request, "-set_serial", "1"];
    openssl(&[&request[..], &signer, &options].concat());
    let read = |file: &str| fs::read_to_string(directory.join(file)).expect("openssl wrote it");
    let both = read(&key) + &read(&certificate);
    fs::write(directory.join(format!("{name}.pem")), both)
        .expect("the directory can be written to");
}
