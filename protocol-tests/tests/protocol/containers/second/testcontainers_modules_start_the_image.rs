//! The unmodified Kafka and Redpanda modules of Testcontainers start the image in place of theirs.
//! Each program runs several tests in parallel, which write and read.

use std::collections::HashSet;
use std::path::PathBuf;
use std::process::Command;
use std::time::{Duration, UNIX_EPOCH};

use protocol_tests::containers::image_under_test;
use protocol_tests::failure::set_up_failed;
use protocol_tests::installation::tests_dir;
use protocol_tests::process::{RunningProgram, run};
use protocol_tests::tools::tools_dir;
use protocol_tests::wait::LIMIT;
use protocol_tests::{certificates, java};

#[test]
fn java_tests_start_containers_with_each_class() {
    let program = || java::program("TestcontainersModules.java", &[]);
    expect_containers("java", 5, program);
}

#[test]
fn python_tests_start_containers() {
    expect_containers("python", 3, || {
        let mut command = Command::new(tools_dir().join("python/bin/python"));
        command
            .arg(source("python/testcontainers_module.py"))
            .env("PYTHONDONTWRITEBYTECODE", "1");
        command
    });
}

fn source(file: &str) -> PathBuf {
    tests_dir().join(file)
}

/// Runs a program with the image as its last argument. It prints a line for each container whose
/// records it has read.
fn expect_containers(language: &str, count: usize, program: impl Fn() -> Command) {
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
    let events = follow_ends_of_containers(language);
    let output = run("the tests", &mut command, b"", Duration::from_secs(240));
    let text = output.text();
    print!("{text}");
    let read = text.lines().filter(|it| it.contains(" read ")).count();
    // Each module copies a start script into the running container, which runs the script as soon as
    // the file exists. On a busy machine, the engine may not have written it by then
    // (testcontainers-java, issue 11682). No image can prevent that.
    if (!output.status.success() || read != count) && ran_unfinished_script(&events) {
        let events = events.output();
        let errors = output.stderr;
        set_up_failed(format!(
            "a start script was unfinished:\n{events}\n{errors}"
        ));
    }
    output.expect_success();
    assert_eq!(read, count, "the containers whose records were read");
}

/// Prints `kill ID` for each signal to a container of this module, and `die ID STATUS` for its end.
fn follow_ends_of_containers(language: &str) -> RunningProgram {
    let now = UNIX_EPOCH.elapsed().unwrap();
    let mut command = Command::new("docker");
    command
        .args(["events", "--filter=event=kill", "--filter=event=die"])
        .arg(format!("--filter=label=org.testcontainers.lang={language}"))
        .arg(format!(
            "--since={}.{:09}",
            now.as_secs(),
            now.subsec_nanos()
        ))
        .arg(r#"--format={{.Action}} {{.Actor.ID}} {{index .Actor.Attributes "exitCode"}}"#);
    RunningProgram::start("docker events", &mut command)
}

/// A shell ends with 0 after an empty script, and with 126 if the file is still open for writing.
/// A node ends with 0 only after a signal, and never with 126. If a container has ended by itself
/// with another status, the failure is the image's.
fn ran_unfinished_script(events: &RunningProgram) -> bool {
    let mut signalled = HashSet::new();
    let mut has_run_one = false;
    for event in &events.lines() {
        match event.split_whitespace().collect::<Vec<_>>()[..] {
            ["kill", id] => _ = signalled.insert(id.to_owned()),
            ["die", id, _] if signalled.contains(id) => {}
            ["die", _, "0" | "126"] => has_run_one = true,
            ["die", ..] => return false,
            _ => {}
        }
    }
    has_run_one
}

mod release {
    use super::*;

    #[test]
    fn node_tests_start_containers() {
        let directory = tempfile::tempdir().unwrap();
        expect_containers("node", 4, || {
            certificates::create(directory.path());
            let mut openssl = Command::new("openssl");
            let export = "pkcs12 -export -in server.pem -out server.pfx -passout pass:store-secret";
            openssl.args(export.split(' ')).current_dir(&directory);
            run("openssl", &mut openssl, b"", LIMIT).expect_success();
            let tools = tools_dir().join("node-testcontainers");
            let mut command = Command::new("node");
            command
                .arg(source("node/testcontainers/modules.js"))
                .arg(directory.path())
                .env("NODE_PATH", tools.join("node_modules"));
            command
        });
    }

    #[test]
    fn go_tests_start_containers() {
        let program = || Command::new(tools_dir().join("go/testcontainers"));
        expect_containers("go", 3, program);
    }
}
