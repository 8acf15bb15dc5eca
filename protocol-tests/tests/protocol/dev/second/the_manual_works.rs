//! The curl lines of docs/reference/control-api.md, and the example for Testcontainers.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use protocol_tests::containers::image_under_test;
use protocol_tests::dev::DevCluster;
use protocol_tests::installation::tests_dir;
use protocol_tests::process::{RunningProgram, run};
use protocol_tests::skip_unless_barnabas;
use protocol_tests::tools::{kcat_with_input, tools_dir};

const LIMIT: Duration = Duration::from_secs(240);

fn in_project(path: &str) -> PathBuf {
    tests_dir().join("..").join(path)
}

#[test]
fn each_route_has_a_curl_line_and_all_lines_succeed() {
    skip_unless_barnabas!();
    let page = fs::read_to_string(in_project("docs/reference/control-api.md")).unwrap();
    let lines = Vec::from_iter(page.lines().filter(|line| line.starts_with("curl ")));
    let mut command = DevCluster::command(3);
    let cluster = DevCluster::start_command(command.env("KAFKA_CREATE_TOPICS", TOPICS));
    let mut members = Vec::new();
    for line in &lines {
        if line.contains("$C/wait") || line.contains("$C/sessions") {
            if members.is_empty() {
                members = start_application(&cluster);
            }
        } else {
            // A later line advertises ports that belong to no broker.
            members.clear();
        }
        let script =
            format!("curl() {{ command curl --noproxy '*' -sS --fail-with-body \"$@\"; }}\n{line}");
        // The waits of the page are too short for a busy machine.
        let script = script.replace(":5000}", ":60000}");
        // The next line ends the lease, so it must wait for it.
        let script = script.replace(
            ">lease &",
            ">lease 2>&1 & until grep -s LEASE= lease; do sleep 0.05; done",
        );
        let mut shell = Command::new("bash");
        shell.args(["-c", &script]).env("C", &cluster.url);
        shell.current_dir(&cluster.temporary);
        run(line, &mut shell, b"", LIMIT).expect_success();
    }
    for path in cluster.get("/openapi.json")["paths"]
        .as_object()
        .unwrap()
        .keys()
    {
        let is_shown = ["1", "2"].iter().any(|id| {
            let url = format!("$C{}", path.replace("{id}", id));
            lines
                .iter()
                .any(|line| line.split([' ', '"', '?']).any(|word| word == url))
        });
        assert!(is_shown, "the page has no line for {path}");
    }
}

const TOPICS: &str = "orders:2:3,invoices:1:3";

/// Does what the waits of the page expect, and returns the members of the group.
fn start_application(cluster: &DevCluster) -> Vec<RunningProgram> {
    for topic in ["orders", "invoices"] {
        kcat_with_input(
            &cluster.broker(1),
            &["-P", "-t", topic],
            &b"record\n".repeat(10),
        );
    }
    let start_member = |_| {
        let mut kcat = Command::new("kcat");
        kcat.args(["-b", &cluster.bootstrap, "-X", "auto.offset.reset=earliest"]);
        kcat.args([
            "-X",
            "auto.commit.interval.ms=50",
            "-X",
            "heartbeat.interval.ms=100",
        ]);
        RunningProgram::start("a member", kcat.args(["-G", "billing", "orders"]))
    };
    (0..2).map(start_member).collect()
}

fn run_example(command: &mut Command) -> String {
    command
        .current_dir(in_project("examples/testcontainers"))
        .env("no_proxy", "*");
    run("the example", command, b"", LIMIT)
        .expect_success()
        .text()
}

mod release {
    use super::*;

    #[test]
    fn the_example_for_testcontainers_passes() {
        let Some(image) = image_under_test() else {
            return;
        };
        let classes = tempfile::tempdir().unwrap();
        let jars = tools_dir().join("junit-example/*");
        let class_path = format!("{}:{}", jars.display(), classes.path().display());
        let mut javac = Command::new("javac");
        javac.args([
            "-proc:none",
            "-J-XX:TieredStopAtLevel=1",
            "-cp",
            &class_path,
        ]);
        javac
            .arg("src/test/java/OrdersTest.java")
            .arg("-d")
            .arg(classes.path());
        run_example(&mut javac);
        let mut junit = Command::new("java");
        junit
            .args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-cp", &class_path])
            .arg(format!("-Dimage={image}"))
            .args(["org.junit.platform.console.ConsoleLauncher", "execute", "-c", "OrdersTest"])
            // The helper container that removes what tests leave behind needs an image from a registry.
            .env("TESTCONTAINERS_RYUK_DISABLED", "true")
            // Testcontainers would connect to the default gateway if it finds /.dockerenv.
            .env("TESTCONTAINERS_HOST_OVERRIDE", "127.0.0.1");
        let output = run_example(&mut junit);
        assert!(output.contains(" 3 tests successful"), "{output}");
    }
}
