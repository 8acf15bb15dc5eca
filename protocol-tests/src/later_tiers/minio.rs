//! A MinIO server on the loopback address with one bucket, and the options of a broker that uses it.

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;

use tempfile::TempDir;

use crate::Broker;
use crate::log_dirs::names_in;
use crate::ports::free_port;
use crate::process::{Output, RunningProgram, run};
use crate::tools::tools_dir;
use crate::wait::{LIMIT, wait_until};

pub const URL: &str = "remote.log.storage.url";
pub const KEY_OPTION: &str = "remote.log.storage.s3.access.key.id";
pub const SECRET_OPTION: &str = "remote.log.storage.s3.secret.access.key";

pub const KEY: &str = "key-of-the-tests";
pub const SECRET: &str = "secret/of+the-tests";
/// The only object of a cluster without remote segments.
pub const OWNER: &str = "one/cluster/barnabas/owner";

pub struct Minio {
    port: u16,
    /// It is dropped before its directory.
    server: RunningProgram,
    directory: TempDir,
}

impl Minio {
    /// Returns nothing if MinIO is not installed.
    pub fn start() -> Option<Self> {
        let binary = Some(tools_dir().join("minio/bin/minio")).filter(|it| it.exists())?;
        let directory = tempfile::tempdir().unwrap();
        let port = free_port();
        let data = directory.path().join("data");
        fs::create_dir_all(data.join("tier")).unwrap();
        let mut command = Command::new(binary);
        command.arg("server").arg(data);
        command.args(["--address", &format!("127.0.0.1:{port}")]);
        command.env_clear().env("HOME", directory.path()).envs([
            ("MINIO_ROOT_USER", KEY),
            ("MINIO_ROOT_PASSWORD", SECRET),
            ("MINIO_UPDATE", "off"),
            ("MINIO_BROWSER", "off"),
            ("MINIO_CALLHOME_ENABLE", "off"),
        ]);
        let minio = Self {
            port,
            server: RunningProgram::start("MinIO", &mut command),
            directory,
        };
        wait_until("MinIO serves its bucket", || {
            assert_eq!(minio.server.exit(), None, "{}", minio.server.output());
            minio.get("?list-type=2").status.success()
        });
        Some(minio)
    }

    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    /// The keys of the first thousand objects.
    pub fn objects(&self) -> BTreeSet<String> {
        self.keys("?list-type=2")
    }

    /// The keys of the multipart uploads that are neither completed nor aborted.
    pub fn unfinished_uploads(&self) -> BTreeSet<String> {
        self.keys("?uploads=")
    }

    pub fn text_of(&self, key: &str) -> String {
        self.get(key).expect_success().text()
    }

    /// The names of all objects in a folder, however many there are, in ascending order.
    pub fn names_in(&self, folder: &str) -> Vec<String> {
        let mut names = names_in(&self.directory.path().join("data/tier").join(folder));
        names.sort();
        names
    }

    pub fn delete(&self, key: &str) {
        let mut curl = Command::new("curl");
        curl.args(["--request", "DELETE"]);
        curl.args(curl_arguments(&self.address(), key));
        run("curl", &mut curl, b"", LIMIT).expect_success();
    }

    /// Writes an object again with one other byte.
    pub fn damage(&self, key: &str) {
        let mut bytes = self.get(key).expect_success().stdout;
        *bytes.iter_mut().nth_back(9).unwrap() ^= 1;
        let mut curl = Command::new("curl");
        curl.args(["--request", "PUT", "--data-binary", "@-"]);
        curl.args(curl_arguments(&self.address(), key));
        run("curl", &mut curl, &bytes, LIMIT).expect_success();
    }

    fn keys(&self, query: &str) -> BTreeSet<String> {
        let xml = self.get(query).expect_success().text();
        let keys = xml.split("<Key>").skip(1);
        keys.map(|it| it.split_once('<').unwrap().0.to_owned())
            .collect()
    }

    fn get(&self, path: &str) -> Output {
        let arguments = curl_arguments(&self.address(), path);
        run("curl", Command::new("curl").args(arguments), b"", LIMIT)
    }
}

/// The arguments of curl for a signed request. `path` is relative to the bucket.
pub fn curl_arguments(address: &str, path: &str) -> Vec<String> {
    let line = format!(
        "--silent --show-error --fail --noproxy * --aws-sigv4 aws:amz:us-east-1:s3 \
         --user {KEY}:{SECRET} --header x-amz-content-sha256:UNSIGNED-PAYLOAD \
         http://{address}/tier/{path}"
    );
    line.split(' ').map(str::to_owned).collect()
}

/// Gives a node the bucket at this address, but no keys.
pub fn set_bucket(node: &mut Broker, address: &str) {
    assert!(address.starts_with("127.0.0.1:"), "{address}");
    let endpoint = format!("http://{address}");
    node.set_option(URL, "s3://tier/one/cluster");
    node.set_option("remote.log.storage.s3.endpoint", &endpoint);
    node.set_option("remote.log.manager.task.interval.ms", "100");
    node.set_option("rlmm.config.remote.log.metadata.topic.num.partitions", "1");
}

pub fn set_bucket_and_keys(node: &mut Broker, address: &str) {
    set_bucket(node, address);
    node.set_option(KEY_OPTION, KEY);
    node.set_option(SECRET_OPTION, SECRET);
}

/// Returns a stopped broker with the bucket at this address.
pub fn prepare_broker(address: &str) -> Broker {
    let mut broker = Broker::prepare(&[]);
    set_bucket_and_keys(&mut broker, address);
    broker
}

pub fn start_broker(address: &str) -> Broker {
    let mut broker = prepare_broker(address);
    broker.restart();
    broker
}
