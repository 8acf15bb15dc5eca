//! Azurite, Microsoft's emulator of Azure Blob Storage, on the loopback address with one container,
//! and the options of a broker that uses it. It speaks TLS, without which it accepts no identity.

use std::collections::BTreeSet;
use std::process::Command;

use aws_lc_rs::hmac;
use serde_json::json;
use tempfile::TempDir;

use crate::log_dirs::utf8;
use crate::ports::free_port;
use crate::process::{Output, RunningProgram, run};
use crate::tools::tools_dir;
use crate::wait::{LIMIT, wait_until};
use crate::{Broker, certificates};

pub const KEY_OPTION: &str = "remote.log.storage.azure.account.key";
pub const SAS_OPTION: &str = "remote.log.storage.azure.sas.token";

pub const ACCOUNT: &str = "shop";
/// [`KEY_BYTES`] in Base64.
pub const KEY: &str = "a2V5LW9mLXRoZS10ZXN0cw==";
const KEY_BYTES: &[u8] = b"key-of-the-tests";

const SAS_VERSION: &str = "2019-12-12";
const SAS_EXPIRY: &str = "2999-01-01T00:00:00Z";

pub struct Azurite {
    port: u16,
    /// It is dropped before its directory.
    server: RunningProgram,
    directory: TempDir,
}

impl Azurite {
    pub fn start() -> Self {
        let directory = tempfile::tempdir().unwrap();
        certificates::create(directory.path());
        let port = free_port();
        let arguments = format!(
            "--blobHost 127.0.0.1 --blobPort {port} --disableTelemetry --inMemoryPersistence \
             --silent --oauth basic --cert server.crt --key server.key"
        );
        let mut command = Command::new("node");
        command.arg(tools_dir().join("azurite/node_modules/.bin/azurite-blob"));
        command.args(arguments.split(' ')).current_dir(&directory);
        command.env("AZURITE_ACCOUNTS", format!("{ACCOUNT}:{KEY}"));
        let azurite = Self {
            port,
            server: RunningProgram::start("Azurite", &mut command),
            directory,
        };
        wait_until("Azurite listens", || {
            let output = azurite.server.output();
            assert_eq!(azurite.server.exit(), None, "{output}");
            output.contains("successfully listens")
        });
        azurite.request("PUT", "restype=container");
        azurite
    }

    pub fn endpoint(&self) -> String {
        format!("https://127.0.0.1:{}/{ACCOUNT}", self.port)
    }

    /// Returns a stopped broker with the container, but without credentials.
    pub fn prepare_broker(&self) -> Broker {
        let mut broker = Broker::prepare(&[
            ("remote.log.storage.url", "az://tier/one/cluster"),
            ("remote.log.storage.azure.account.name", ACCOUNT),
            ("remote.log.storage.azure.endpoint", &self.endpoint()),
            ("remote.log.storage.azure.ca.file", &self.ca_file()),
            ("remote.log.manager.task.interval.ms", "100"),
            ("rlmm.config.remote.log.metadata.topic.num.partitions", "1"),
        ]);
        // Even a faulty broker must not reach the real services.
        let closed = format!("http://127.0.0.1:{}", free_port());
        broker.set_env("AZURE_AUTHORITY_HOST", &closed);
        broker.set_env("IDENTITY_ENDPOINT", &closed);
        broker
    }

    /// The names of the first 5,000 blobs.
    pub fn objects(&self) -> BTreeSet<String> {
        let xml = self.request("GET", "restype=container&comp=list").text();
        let names = xml.split("<Name>").skip(1);
        names
            .map(|it| it.split_once('<').unwrap().0.to_owned())
            .collect()
    }

    fn ca_file(&self) -> String {
        utf8(&self.directory.path().join("ca.crt")).to_owned()
    }

    fn request(&self, method: &str, query: &str) -> Output {
        let mut curl = Command::new("curl");
        curl.args(["--silent", "--show-error", "--fail", "--noproxy", "*"]);
        curl.args(["--cacert", &self.ca_file(), "--request", method]);
        curl.arg(format!(
            "{}/tier?{query}&{}",
            self.endpoint(),
            account_sas()
        ));
        run("curl", &mut curl, b"", LIMIT).expect_success()
    }
}

/// A SAS token for the container, with permissions such as `rwdl`.
pub fn container_sas(permissions: &str) -> String {
    let signature = sign(&format!(
        "{permissions}\n\n{SAS_EXPIRY}\n/blob/{ACCOUNT}/tier\n\n\n\n{SAS_VERSION}\nc\n\n\n\n\n\n"
    ));
    format!("sv={SAS_VERSION}&sr=c&sp={permissions}&se={SAS_EXPIRY}&sig={signature}")
}

/// A token like those of Microsoft Entra ID. Azurite checks its claims, but no signature.
pub fn access_token() -> String {
    let claims = json!({
        "aud": "https://storage.azure.com",
        "iss": "https://sts.windows.net/tenant/",
        "iat": 0,
        "nbf": 0,
        "exp": u32::MAX,
    });
    let parts = [r#"{"alg":"RS256"}"#, &claims.to_string(), "unsigned"];
    let token = parts.map(|it| base64(it.as_bytes())).join(".");
    token.replace('+', "-").replace('/', "_").replace('=', "")
}

fn account_sas() -> String {
    let signature = sign(&format!(
        "{ACCOUNT}\nrwl\nb\nc\n\n{SAS_EXPIRY}\n\n\n{SAS_VERSION}\n"
    ));
    format!("sv={SAS_VERSION}&ss=b&srt=c&sp=rwl&se={SAS_EXPIRY}&sig={signature}")
}

/// Returns the signature as it appears in a URL.
fn sign(text: &str) -> String {
    let key = hmac::Key::new(hmac::HMAC_SHA256, KEY_BYTES);
    let signature = base64(hmac::sign(&key, text.as_bytes()).as_ref());
    signature.replace('+', "%2B").replace('=', "%3D")
}

fn base64(bytes: &[u8]) -> String {
    let mut openssl = Command::new("openssl");
    let output = run("openssl", openssl.args(["base64", "-A"]), bytes, LIMIT);
    output.expect_success().text().trim().to_owned()
}
