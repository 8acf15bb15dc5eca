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

fn sign(directory: &Path, name: &str, issuer: Option<&str>, extensions: &str, days: i32) {
    let certificate = NewCertificate {
        name,
        common_name: name,
        issuer,
        extensions,
        days,
    };
    certificate.write(directory);
}

/// A certificate that openssl creates.
#[derive(Clone, Copy, Debug)]
pub struct NewCertificate<'a> {
    /// The name of its files.
    pub name: &'a str,
    pub common_name: &'a str,
    /// The name of the files of its signer; `None` if it is self-signed.
    pub issuer: Option<&'a str>,
    /// Lines in the syntax of openssl; none for a certificate of version 1.
    pub extensions: &'a str,
    pub days: i32,
}

impl NewCertificate<'_> {
    /// Writes `name.crt`, `name.key` unless it exists, and both in `name.pem`.
    pub fn write(&self, directory: &Path) {
        let name = self.name;
        let openssl = |words: &str, last: &[&str]| {
            let mut command = Command::new("openssl");
            command.args(words.split_whitespace()).args(last);
            run("openssl", command.current_dir(directory), b"", LIMIT).expect_success();
        };
        let key = if directory.join(format!("{name}.key")).exists() {
            "-key"
        } else {
            "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout"
        };
        let subject = format!("/O=Protocol tests/CN={}", self.common_name);
        let request = format!("req -new {key} {name}.key -out {name}.csr -subj");
        openssl(&request, &[&subject]);

        let write = |file: &str, text: &str| {
            fs::write(directory.join(file), text).expect("the directory can be written to");
        };
        write("extensions", self.extensions);
        let extensions: &[&str] = match self.extensions {
            "" => &[],
            _ => &["-extfile", "extensions"],
        };
        let signer = match self.issuer {
            Some(issuer) => format!("-CA {issuer}.crt -CAkey {issuer}.key"),
            None => format!("-signkey {name}.key"),
        };
        let days = self.days;
        let signing =
            format!("x509 -req -in {name}.csr -set_serial 1 {signer} -days {days} -out {name}.crt");
        openssl(&signing, extensions);
        let read = |ending: &str| {
            let file = directory.join(format!("{name}.{ending}"));
            fs::read_to_string(file).expect("openssl wrote it")
        };
        write(&format!("{name}.pem"), &(read("key") + &read("crt")));
    }
}
