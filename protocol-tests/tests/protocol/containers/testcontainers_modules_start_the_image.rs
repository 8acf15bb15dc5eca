//! The unmodified Kafka modules of Testcontainers start the image in place of `apache/kafka` or
//! `confluentinc/cp-kafka`. Each program runs several tests in parallel, which write and read.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use protocol_tests::containers::image_under_test;
use protocol_tests::process::run;
use protocol_tests::tools::tools_dir;
use protocol_tests::wait::LIMIT;
use protocol_tests::{certificates, java};

#[test]
fn java_tests_start_containers_with_each_class() {
    expect_containers(4, || java::program("TestcontainersModules.java", &[]));
}

#[test]
fn python_tests_start_containers() {
    expect_containers(2, || {
        let mut command = Command::new(tools_dir().join("python/bin/python"));
        command
            .arg(source("python/testcontainers_module.py"))
            .env("PYTHONDONTWRITEBYTECODE", "1");
        command
    });
}

#[test]
fn node_tests_start_containers() {
    let directory = tempfile::tempdir().unwrap();
    expect_containers(3, || {
        certificates::create(directory.path());
        let mut openssl = Command::new("openssl");
        let export = "pkcs12 -export -in server.pem -out server.pfx -passout pass:store-secret";
        openssl.args(export.split(' ')).current_dir(&directory);
        run("openssl", &mut openssl, b"", LIMIT).expect_success();
        let mut command = Command::new("node");
        command
            .arg(source("node/testcontainers.js"))
            .arg(directory.path())
            .env("NODE_PATH", tools_dir().join("node/node_modules"));
        command
    });
}

#[test]
fn go_tests_start_containers() {
    expect_containers(2, || Command::new(tools_dir().join("go/testcontainers")));
}

fn source(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(file)
}

/// Runs a program with the image as its last argument. It prints a line for each container whose
/// records it has read.
fn expect_containers(count: usize, program: impl Fn() -> Command) {
    let Some(image) = image_under_test() else {
        return;
    };
    let mut command = program();
    command
        .arg(image)
        // The helper container that removes what tests leave behind needs an image from a registry.
        .env("TESTCONTAINERS_RYUK_DISABLED", "true")
        // Modules that find /.dockerenv would connect to the default gateway instead.
        .env("TESTCONTAINERS_HOST_OVERRIDE", "localhost")
        .env("TESTCONTAINERS_CONNECTION_MODE", "docker_host");
    let output = run("the tests", &mut command, b"", Duration::from_secs(240))
        .expect_success()
        .text();
    print!("{output}");
    let finished = output.lines().filter(|line| line.contains(" read "));
    assert_eq!(finished.count(), count, "{output}");
}
