//! Runs the scripts of the project in a copy where `cargo` builds nothing and all tools exist.

use std::fs::{self, Permissions};
use std::net::TcpListener;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use nix::sys::signal::Signal;
use protocol_tests::broker::binary;
use protocol_tests::installation::tests_dir;
use protocol_tests::ports::free_ports;
use protocol_tests::process::{Output, RunningProgram, run};
use protocol_tests::tools::tools_dir;
use protocol_tests::{Broker, skip_unless_barnabas};
use serde_json::json;
use tempfile::TempDir;

/// A replacement for cargo, which prints its arguments and the variables set for tests.
const CARGO: &str = r#"#!/bin/sh
echo "cargo $*"
env | grep -E '^(BARNABAS_(CRASH|CLUSTER|FUZZ)|PROTOCOL_TESTS)_'
case $* in
  build*--release*) echo '{"executable":"release/barnabas"}' ;;
  build*) cat artifacts; echo '{"executable":"debug/barnabas"}' ;;
  *--show-output*) echo 'a program of this test has panicked: a'; echo 'test result: ok. 1 passed' ;;
  test*) echo 'test result: ok. 3 passed; 0 failed' ;;
esac
"#;

/// A test program with the options and the output of libtest.
const TEST_PROGRAM: &str = r#"#!/bin/sh
case $1$2 in
  --list)
    printf '%s: test\n' a::passes second::b::fails second::b::exits second::b::skips \
      c::release::upgrades::pass c::release::requests_stay_within_their_cost_limits \
      c::release::killed_nodes_lose_no_record c::release::mutated_requests_do_no_harm::mutated \
      c::long::measures
    exit ;;
  *fails) echo 'the cause'; exit 101 ;;
  *exits) exit 0 ;;
  *skips) echo 'this test is skipped: no disk' >&2 ;;
esac
echo "note: $2 has $BARNABAS_BIN${PROTOCOL_TESTS_PAUSES:+ and pauses}"
echo 'test result: ok. 1 passed; 0 failed'
"#;

struct ScriptsCopy {
    directory: TempDir,
}

impl ScriptsCopy {
    fn new() -> Self {
        let copy = Self {
            directory: tempfile::tempdir().unwrap(),
        };
        let source = tests_dir().join("..");
        let mut cp = Command::new("cp");
        cp.arg("-r");
        cp.args(["scripts", ".ci", "ruff.toml", "eslint.config.js"].map(|name| source.join(name)));
        cp.arg(copy.directory.path());
        run("cp", &mut cp, b"", Duration::from_secs(10)).expect_success();
        copy.write_executable(
            "scripts/install-test-tools",
            "#!/bin/sh\necho installs \"$@\"\n",
        );
        copy.write_executable("bin/docker", "#!/bin/sh\n");
        copy.write_executable("release/barnabas", "");
        copy.write_executable("program", TEST_PROGRAM);
        let root = copy.directory.path();
        let runner = json!({"executable": built_program("run-tests")});
        let program = json!({
            "executable": root.join("program"),
            "manifest_path": root.join("Cargo.toml"),
            "profile": {"test": true},
            "target": {"name": "protocol", "kind": ["test"]},
        });
        copy.write_executable("artifacts", &format!("{runner}\n{program}\n"));
        copy.write_executable("bin/cargo", CARGO);
        let built = copy.directory.path().join("target/dist");
        fs::create_dir_all(&built).unwrap();
        symlink(&built, built.with_file_name("release")).unwrap();
        for name in ["bench", "first-message", "group-scale", "storage"] {
            symlink(built_program(name), built.join(name)).unwrap();
        }
        symlink(binary(), built.join("barnabas")).unwrap();
        copy
    }

    /// Writes an executable file into the copy.
    fn write_executable(&self, path: &str, text: &str) {
        let path = self.directory.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, text).unwrap();
        fs::set_permissions(&path, Permissions::from_mode(0o755)).unwrap();
    }

    /// Runs a script; the command line has its name and arguments, separated by spaces.
    fn run(&self, line: &str) -> Output {
        let mut words = line.split(' ');
        let directory = self.directory.path();
        let script = directory.join("scripts").join(words.next().unwrap());
        let path = std::env::var("PATH").unwrap();
        let path = format!("{}/bin:{path}", directory.display());
        let mut command = Command::new(script);
        command.args(words).env("PATH", path);
        command.env("BARNABAS_TEST_TOOLS", tools_dir());
        command.env("CARGO_TARGET_DIR", directory.join("target"));
        for variable in [
            "CI",
            "BARNABAS_BIN",
            "BARNABAS_EARLIER_BIN",
            "PROTOCOL_TESTS_RECORD",
        ] {
            command.env_remove(variable);
        }
        run(line, &mut command, b"", Duration::from_secs(120))
    }
}

/// The path of a program of another package, which `scripts/test` builds with the tests.
fn built_program(name: &str) -> PathBuf {
    Path::new(env!("CARGO_BIN_EXE_barnabas")).with_file_name(name)
}

/// Each entry has a command line, its exit status, and a part of its output.
#[test]
fn scripts_accept_their_documented_options() {
    skip_unless_barnabas!();
    let copy = ScriptsCopy::new();
    for (line, exit, words) in [
        ("bench --help", 0, "scripts/bench daily"),
        ("bench cells", 0, "fetch-1m"),
        (
            "bench smoke",
            0,
            "--test protocol requests_stay_within_their_cost_limits",
        ),
        // Only the last option has an invalid value, so the earlier ones are accepted.
        (
            "bench daily --rounds 1 --cells calls,fetch-1m --contestants nobody",
            1,
            "nobody is none of barnabas",
        ),
        ("check-target --help", 0, "aarch64-apple-darwin"),
        ("check-target no-such-system", 1, "lacks the target"),
        ("cluster-seeds --help", 0, "scripts/cluster-seeds 500 20000"),
        ("cluster-seeds 500 20000", 0, "BARNABAS_CLUSTER_FIRST=20000"),
        ("cluster --help", 0, "--dir DIRECTORY"),
        ("cluster --port", 2, "--port 19092"),
        ("cluster --binary false", 1, "did not start"),
        ("cluster-kills 7", 0, "PROTOCOL_TESTS_KILLS=7"),
        ("cluster-kills many", 2, "many is no number"),
        ("coverage --help", 0, "llvm-tools"),
        ("coverage-report nothing.lcov", 2, "is no file"),
        ("crash-seeds --help", 0, "scripts/crash-seeds 500 20000"),
        ("crash-seeds 500 20000", 0, "BARNABAS_CRASH_SEEDS=500"),
        ("crash-seeds 500 20000", 0, "BARNABAS_CRASH_FIRST=20000"),
        ("exactly-once --help", 0, "scripts/exactly-once 60"),
        ("first-message --help", 0, "--timeline"),
        ("fuzz --help", 0, "scripts/fuzz 60"),
        ("fuzz 60", 0, "BARNABAS_FUZZ_SECONDS=60"),
        ("fuzz 60", 0, "BARNABAS_FUZZ_SEED="),
        ("fuzz long", 2, "a number of seconds"),
        ("fuzz-targets --help", 0, "scripts/fuzz-targets 60"),
        ("fuzz-targets long", 2, "a number of seconds"),
        ("group-scale --help", 0, "--brokers"),
        (
            "group-scale --members 5 --partitions 5 --session-ms 6000 --protocols eager --brokers nobody",
            2,
            "unknown broker nobody",
        ),
        ("image --help", 0, "--binary FILE"),
        ("mutants --help", 0, "--seed"),
        ("mutants 0", 2, "1 to 1000 mutants"),
        ("mutate-requests --help", 0, "100,000 of each API"),
        ("mutate-requests 5000", 0, "PROTOCOL_TESTS_MUTATIONS=5000"),
        ("package --help", 0, "--revision NUMBER"),
        ("package --revision first", 1, "needs a number"),
        ("package --binary /bin/true", 1, "is no binary of Barnabas"),
        ("smoke-test --help", 0, "EMULATOR"),
        ("smoke-test false", 1, "barnabas start has ended"),
        ("static-binary --help", 0, "LLVM_PROFDATA"),
        ("static-binary --guided", 2, "--profile-guided"),
        ("training-load --help", 0, "TRAINING_PORT"),
        ("storage --help", 0, "scripts/storage durability"),
        ("storage compaction none", 1, "invalid digit"),
        ("storage recovery none", 1, "invalid digit"),
        ("storage cold none", 1, "invalid digit"),
        ("test --help", 0, "scripts/test quick"),
        ("test protocol --help", 0, "scripts/test quick"),
        ("test protocol a -- --nocapture", 0, "--test protocol a --"),
        ("test a -- --nocapture", 0, "barnabas --test protocol a --"),
        ("test protocol a -- --ignored b", 0, "protocol a -- b"),
        ("test a -- --show-output", 1, "\n1 passed, 1 failed"),
        ("test --bin barnabas", 0, "fast --lib --bin barnabas"),
        ("test --list", 0, "passes\nsecond protocol::b::exits\n"),
        ("test --list b::skips", 0, "second protocol::b::skips\n"),
        (
            "test --list second::b::skips",
            0,
            "second protocol::b::skips\n",
        ),
        ("test protocol b::skips --", 0, " -- second::b::skips\n"),
        (
            "test -- --nocapture",
            0,
            "test --workspace --exclude benchmarks",
        ),
        ("test third", 2, "is no tier"),
        ("test --repeat=2 passes", 0, "\n2 passed, 0 failed"),
        ("test --repeat a", 2, "needs a number"),
        ("test release new-seeds", 0, "\n4 passed, 0 failed"),
        ("test long new-seeds", 0, "BARNABAS_CLUSTER_SEEDS=5000"),
        ("test a protocol", 2, "would select all"),
        ("test protocol ", 2, "a name is empty"),
        ("test quick a", 2, "no further arguments"),
        ("test --test protocol", 0, "3 passed, 0 failed"),
        ("test-arm --help", 0, "under QEMU"),
        ("kafka-tool --help", 0, "BOOTSTRAP_SERVER="),
    ] {
        let output = copy.run(line);
        let all = output.all_text();
        assert_eq!(output.status.code(), Some(exit), "{line}: {all}");
        assert!(all.contains(words), "{line}: {all}");
    }
}

#[test]
fn the_test_script_counts_passed_failed_and_skipped_tests() {
    skip_unless_barnabas!();
    let copy = ScriptsCopy::new();
    // The linters run in the background, and their failures count too.
    copy.write_executable("scripts/lint", "#!/bin/sh\n[ $1 != rust ]\n");
    for (line, exit, end) in [
        (
            "test",
            0,
            "left out: 3 of the second tier\n1 passed, 0 failed\n",
        ),
        (
            "test passes skips",
            0,
            "\nskipped: protocol::b::skips: no disk\n1 passed, 0 failed, 1 skipped\n",
        ),
        ("test protocol", 1, "\n1 passed, 2 failed, 1 skipped\n"),
        ("test passes misspelled", 1, "\n0 passed, 1 failed\n"),
        ("test fails", 1, "the cause\n0 passed, 1 failed\n"),
        ("test --repeat 3 passes", 0, "\n3 passed, 0 failed\n"),
        ("test quick", 1, "\n1 passed, 1 failed\n"),
        ("test all", 1, "\n7 passed, 3 failed, 1 skipped\n"),
        ("../.ci/run", 1, "\n9 passed, 4 failed\n"),
    ] {
        let output = copy.run(line);
        let all = output.all_text();
        assert_eq!(output.status.code(), Some(exit), "{line}: {all}");
        assert!(output.text().ends_with(end), "{line}: {all}");
        assert!(all.contains("s  the build"), "{line}: {all}");
    }
}

#[test]
fn ci_keeps_dependencies_if_its_cache_is_free_and_writable() {
    skip_unless_barnabas!();
    let copy = ScriptsCopy::new();
    copy.write_executable("scripts/lint", "#!/bin/sh\n");
    let script = r#"#!/bin/sh
        cd "${0%/*}/.." && unset CARGO_TARGET_DIR && export HOME="$PWD/$1" && shift
        "$@" .ci/run"#;
    copy.write_executable("scripts/with-home", script);
    for (arguments, is_cached) in [
        ("home", true),
        ("home flock home/.cache/barnabas/ci/lock", false),
        ("artifacts/is-a-file", false),
    ] {
        let output = copy.run(&format!("with-home {arguments}")).text();
        for words in ["cargo clean", "ci/target/test-times.txt"] {
            assert_eq!(output.contains(words), is_cached, "{arguments}: {output}");
        }
        let (_, summary) = output.rsplit_once("the time of each step").unwrap();
        for words in ["s  the first tier", "s  the second tier", "\n10 passed"] {
            assert!(summary.contains(words), "{arguments}: {output}");
        }
    }
}

#[test]
fn each_tier_gets_its_binary_and_the_first_installs_nothing() {
    skip_unless_barnabas!();
    let copy = ScriptsCopy::new();
    for (line, installs, words) in [
        ("test", false, "passes has debug/barnabas"),
        ("test first", false, "\n1 passed, 0 failed"),
        ("test --repeat 1", false, "barnabas and pauses"),
        ("test -- --nocapture", false, "--nocapture a::passes\n"),
        ("test protocol -- --ignored", true, " -- c::"),
        ("test skips", true, "skips has debug/barnabas"),
        ("test upgrades", true, "pass has release/barnabas"),
        ("test long measures", true, "measures has release/barnabas"),
        ("test release pass", true, "installs earlier-release"),
    ] {
        let output = copy.run(line).expect_success().text();
        assert!(output.contains(words), "{line}: {output}");
        assert_eq!(output.contains("installs"), installs, "{line}: {output}");
    }
}

/// The names are those of this program, so a renamed test cannot drop out of the selection.
#[test]
fn the_shipped_binary_gets_tests_of_every_tier() {
    skip_unless_barnabas!();
    let copy = ScriptsCopy::new();
    let this = std::env::current_exe().unwrap();
    let program = format!(
        "#!/bin/sh\n[ $1 != --list ] || exec '{}' --list\n\
         echo \"note: $2 has $BARNABAS_BIN\"; echo 'test result: ok. 1 passed;'",
        this.display()
    );
    copy.write_executable("program", &program);
    copy.write_executable("scripts/static-binary", "#!/bin/sh\necho dist/barnabas\n");
    let output = copy.run("test release shipped").expect_success().text();
    for name in ["links_resolve", "survive_kills", "a_container_with_64_mb"] {
        let has_run = |line: &str| line.contains(name) && line.ends_with("has dist/barnabas");
        assert!(output.lines().any(has_run), "{name}: {output}");
    }
    assert!(!output.contains("the optimized broker"), "{output}");
}

#[test]
fn the_report_of_coverage_counts_only_the_lines_of_the_product() {
    skip_unless_barnabas!();
    let copy = ScriptsCopy::new();
    let source =
        "fn run() {}\nfn never() {}\n#[cfg(test)]\nmod tests {\n    fn a() {}\n}\nfn last() {}\n";
    copy.write_executable("src/a/Cargo.toml", "");
    copy.write_executable("src/a/lib.rs", source);
    copy.write_executable("src/a/lib_test.rs", source);
    let counts = "DA:1,7\nDA:2,0\nDA:5,0\nDA:7,1\nend_of_record\n";
    let lcov = format!("SF:/copy/src/a/lib.rs\n{counts}SF:/copy/src/a/lib_test.rs\n{counts}");
    copy.write_executable("lines.lcov", &lcov);
    let report = format!(
        "coverage-report {}/lines.lcov",
        copy.directory.path().display()
    );

    let shares = copy.run(&report).expect_success().text();
    assert!(
        shares.starts_with(" 66.7 %       2 of       3 lines  src/a\n"),
        "{shares}"
    );
    let never_run = copy.run(&format!("{report} --never-run src/a"));
    assert_eq!(never_run.text(), "src/a/lib.rs:2: fn never() {}\n");
    assert!(
        !copy
            .run(&format!("{report} src/misspelled"))
            .status
            .success()
    );
}

#[test]
fn the_tools_can_be_listed_without_being_installed() {
    let directory = tempfile::tempdir().unwrap();
    let tools = directory.path().join("tools");
    let script = tests_dir().join("../scripts/install-test-tools");
    let mut command = Command::new(script);
    command.arg("--list").env("BARNABAS_TEST_TOOLS", &tools);
    let list = run("the script", &mut command, b"", Duration::from_secs(120));
    let list = list.expect_success().text();
    assert!(list.contains("/tools/go: the Go clients"), "{list}");
    assert!(!tools.exists());
}

#[test]
fn an_old_toolchain_stops_the_installation_of_the_tools() {
    let directory = tempfile::tempdir().unwrap();
    let tools = directory.path().join("tools");
    let mut shell = Command::new("bash");
    let script = r#"printf '#!/bin/sh\necho Python 3.9.2\n' >python3
                    chmod +x python3
                    PATH=$PWD:$PATH "$0""#;
    shell.args(["-ec", script]).current_dir(&directory);
    shell.arg(tests_dir().join("../scripts/install-test-tools"));
    shell.env("BARNABAS_TEST_TOOLS", &tools);
    let output = run("the script", &mut shell, b"", Duration::from_secs(120));
    let text = output.all_text();
    assert_eq!(output.status.code(), Some(1), "{text}");
    assert!(text.contains("Python 3.15 or newer is needed"), "{text}");
    assert!(text.contains("/python3 is 3.9.2"), "{text}");
    assert!(!tools.exists());
}

#[test]
fn the_cluster_script_runs_three_nodes_and_keeps_their_data() {
    const LIMIT: Duration = Duration::from_secs(90);
    skip_unless_barnabas!();
    let directory = tempfile::tempdir().unwrap();
    let are_free = |first: &u16| {
        (*first..first + 6).all(|port| TcpListener::bind(("127.0.0.1", port)).is_ok())
    };
    let port = free_ports(6);
    let http_port = free_ports(3);
    let mut command = Command::new(tests_dir().join("../scripts/cluster"));
    command.arg("--binary").arg(binary());
    command.arg("--dir").arg(directory.path());
    command.args(["--port", &port.to_string(), "num.partitions=2"]);
    command.args(["--http-port", &http_port.to_string()]);
    for expected in ["hello\n", "hello\nhello\n"] {
        let script = RunningProgram::start("scripts/cluster", &mut command);
        let ready = script.wait_for_line(0, |line| line.contains("is ready at"), LIMIT);
        let kcat = |arguments: &[&str]| {
            let mut command = Command::new("kcat");
            command.args([
                "-t",
                "t",
                "-p",
                "1",
                "-b",
                ready.rsplit(' ').next().unwrap(),
            ]);
            run("kcat", command.args(arguments), b"hello\n", LIMIT)
                .expect_success()
                .text()
        };
        kcat(&["-P", "-X", "enable.idempotence=true"]);
        assert_eq!(kcat(&["-C", "-e"]), expected);
        for port in http_port..http_port + 3 {
            let mut health = Command::new(binary());
            health.args(["health", "can-stop", "--wait", "60", "--address"]);
            run(
                "health",
                health.arg(format!("127.0.0.1:{port}")),
                b"",
                LIMIT,
            )
            .expect_success();
        }
        script.signal(Signal::SIGTERM);
        assert!(script.wait_for_exit(LIMIT).success(), "{}", script.output());
        assert!(are_free(&port), "all nodes have ended");
    }
    for id in 1..=3 {
        assert!(
            directory
                .path()
                .join(format!("node-{id}/data/t-1"))
                .exists()
        );
    }
}

#[test]
fn a_renewed_certificate_names_a_new_host_and_keeps_the_authority() {
    skip_unless_barnabas!();
    let directory = tempfile::tempdir().unwrap();
    let script = tests_dir().join("../scripts/secrets");
    let call = |program: &Path, line: &str| {
        let mut command = Command::new(program);
        command.args(line.split(' ')).current_dir(&directory);
        run(line, &mut command, b"", Duration::from_secs(60))
    };
    let verify = "verify -CAfile secrets/ca.pem -verify_hostname host4 secrets/node.pem";
    let is_valid = || call(Path::new("openssl"), verify).status.success();
    let kept = || ["ca.pem", "jaas.conf"].map(|it| directory.path().join("secrets").join(it));

    assert!(!call(&script, "--renew host1").status.success());
    call(&script, "host1").expect_success();
    let before = kept().map(|it| fs::read(it).unwrap());
    assert!(!is_valid());
    call(&script, "--renew host1 host4").expect_success();
    assert!(is_valid());
    assert_eq!(kept().map(|it| fs::read(it).unwrap()), before);
}

mod release {
    use super::*;

    #[test]
    fn kafka_tool_runs_stock_tools_by_their_script_names() {
        let broker = Broker::start();
        let tool = tests_dir().join("../scripts/kafka-tool");
        for arguments in [
            ["kafka-topics", "--create", "--topic", "a"],
            ["kafka-topics.sh", "--describe", "--topic", "a"],
        ] {
            let mut command = Command::new(&tool);
            command.args(arguments);
            command.env("BOOTSTRAP_SERVER", broker.bootstrap());
            let output = run("kafka-tool", &mut command, b"", Duration::from_secs(120));
            assert!(output.expect_success().text().contains(" a"));
        }
    }

    #[test]
    fn an_invalid_file_fails_the_linter_of_its_language() {
        skip_unless_barnabas!();
        let copy = ScriptsCopy::new();
        copy.write_executable("protocol-tests/go/go.mod", "module test\n\ngo 1.27\n");
        for (language, path, text, fault) in [
            (
                "python",
                "protocol-tests/python/a.py",
                "import os\n",
                "F401",
            ),
            (
                "python",
                "scripts/no-ending",
                "#!/usr/bin/env python3\nimport os\n",
                "F401",
            ),
            ("python", "b.py", "print( 1 )\n", "would be reformatted"),
            // Type annotations are only required outside of tests.
            (
                "python",
                "c.py",
                "def double(a):\n    return 2 * a\n",
                "no-untyped-def",
            ),
            (
                "javascript",
                "protocol-tests/node/a.js",
                "b();\n",
                "no-undef",
            ),
            ("javascript", "b.js", "Math.max(\"1\");\n", "TS2345"),
            (
                "go",
                "protocol-tests/go/a.go",
                "package main\n\nimport \"fmt\"\n\nfunc main() {\n\tfmt.Printf(\"%d\", \"a\")\n}\n",
                "wrong type",
            ),
            (
                "go",
                "protocol-tests/go/a.go",
                "package main\nfunc main() { }\n",
                "gofmt would change",
            ),
            (
                "java",
                "A.java",
                "class A { java.util.List a; }\n",
                "[rawtypes]",
            ),
            ("shell", "scripts/a", "#!/bin/sh\necho $1\n", "SC2086"),
            ("shell", "a.sh", "#!/bin/bash\ncd a\n", "SC2164"),
            (
                "workflows",
                ".github/workflows/a.yml",
                "on: push\njobs:\n  a:\n    runs-on: ubuntu-24.04\n    steps:\n      - run: echo $1\n",
                "SC2086",
            ),
        ] {
            copy.write_executable(path, text);
            let line = format!("lint {language}");
            let output = copy.run(&line);
            let all = output.all_text();
            assert_eq!(output.status.code(), Some(1), "{path}: {all}");
            assert!(all.contains(fault), "{path}: {all}");
            fs::remove_file(copy.directory.path().join(path)).unwrap();
        }
    }
}

mod release_alone {
    use super::*;

    #[test]
    fn the_training_load_runs_to_its_end() {
        skip_unless_barnabas!();
        let mut command = Command::new(tests_dir().join("../scripts/training-load"));
        command
            .arg(binary())
            .env("TRAINING_PORT", free_ports(9).to_string());
        run("training-load", &mut command, b"", Duration::from_secs(600)).expect_success();
    }
}
