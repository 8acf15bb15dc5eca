//! The packages for pytest, Node.js, JUnit and Go, each installed from its file outside the checkout.

use std::fs;
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use protocol_tests::broker::binary;
use protocol_tests::process::{RunningProgram, run};
use protocol_tests::skip_unless_barnabas;
use protocol_tests::tools::tools_dir;
use protocol_tests::wait::wait_until;
use tempfile::TempDir;

use crate::installation::source;

const LIMIT: Duration = Duration::from_secs(600);
const PYTEST: &str = r#"env PATH= PYTHONPATH=site "$TOOLS/python/bin/python" -B -m pytest -s -x"#;
const PARALLEL: &str = "--config junit.jupiter.execution.parallel.enabled=true \
                        --config junit.jupiter.execution.parallel.mode.default=concurrent";

/// The directory of a user's tests.
struct Project(TempDir);

impl Project {
    fn with_package(kind: &str, installation: &str) -> Self {
        let project = Self(tempfile::tempdir().unwrap());
        fs::create_dir(project.temporary()).unwrap();
        project.run(&format!(
            r#"strip -o stripped "$BINARY"
               "$SOURCE/scripts/package" --binary stripped --output . --only {kind}
               rm stripped
               {installation}"#
        ));
        project
    }

    fn python() -> Self {
        Self::with_package(
            "wheel",
            r#""$TOOLS/python/bin/python" -m pip install --no-index --target site ./*.whl
               cp "$SOURCE"/{examples/pytest,protocol-tests/packages/python}/*.py ."#,
        )
    }

    fn java() -> Self {
        Self::with_package(
            "jar",
            r#"javac -J-XX:TieredStopAtLevel=1 -proc:none -d classes -cp "./*:$TOOLS/spring/*" \
                 "$SOURCE"/{examples/{junit/src/*/*,spring/src/*/*/*},protocol-tests/packages/java}/*.java"#,
        )
    }

    fn temporary(&self) -> PathBuf {
        self.0.path().join("tmp")
    }

    fn shell(&self, script: &str) -> Command {
        let mut shell = Command::new("bash");
        shell
            .args(["-ec", script])
            .current_dir(&self.0)
            .envs([("BINARY", binary()), ("SOURCE", source("")), ("TOOLS", tools_dir()), ("TMPDIR", self.temporary())])
            .env("NODE_PATH", tools_dir().join("node/node_modules"))
            // An option of the application, with which a broker would not start.
            .env("KAFKA_COMPRESSION_TYPE", "none");
        shell
    }

    #[track_caller]
    fn run(&self, script: &str) -> String {
        let output = run(script, &mut self.shell(script), b"", LIMIT);
        assert!(output.status.success(), "{script}\n{}", output.all_text());
        output.text()
    }

    #[track_caller]
    fn expect(&self, script: &str, summary: &str) {
        let output = self.run(script);
        assert!(output.contains(summary), "{output}");
    }

    /// `command` runs the test that `$CASE` names.
    #[track_caller]
    fn check_failure_and_kill(&self, command: &str) {
        let failed = run(
            command,
            self.shell(command).env("CASE", "failure"),
            b"",
            LIMIT,
        );
        let text = failed.all_text();
        assert!(
            !failed.status.success() && text.contains("Kafka Server started"),
            "{text}"
        );

        let runner = RunningProgram::start(
            command,
            self.shell(&format!("exec {command}")).env("CASE", "hang"),
        );
        let line = runner.wait_for_line(0, |it| it.contains("hanging with"), LIMIT);
        let address = line.rsplit('/').nth(1).unwrap();
        assert_eq!(self.files_of_clusters(), 1);
        kill(Pid::from_raw(runner.pid()), Signal::SIGKILL).unwrap();
        wait_until("the cluster is gone", || {
            self.files_of_clusters() == 0 && TcpStream::connect(address).is_err()
        });
    }

    fn files_of_clusters(&self) -> usize {
        let names = fs::read_dir(self.temporary())
            .unwrap()
            .map(|it| it.unwrap().file_name());
        names
            .filter(|it| it.to_string_lossy().starts_with("barnabas"))
            .count()
    }
}

/// The command that runs tests with the jars of a part of the test tools.
fn junit(jars: &str, selection: &str) -> String {
    format!(
        r#"java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Djava.io.tmpdir="$TMPDIR" -cp "classes:./*:$TOOLS/{jars}/*" \
             org.junit.platform.console.ConsoleLauncher execute --details summary {selection}"#
    )
}

#[track_caller]
fn check_python_application(project: &Project, rounds: u32) {
    project.expect(
        &format!("ROUNDS={rounds} {PYTEST} test_application.py"),
        &format!(" {} passed", 2 * rounds),
    );
}

#[track_caller]
fn check_spring_application(project: &Project, rounds: u32) {
    let tests = junit(
        "spring",
        "-c example.InboxTest -c ApplicationTest -c 'ApplicationTest$NewProtocol'",
    );
    project.expect(
        &format!("ROUNDS={rounds} {tests}"),
        &format!(" {} tests successful", 2 * rounds + 1),
    );
}

#[test]
fn the_wheel_serves_pytest() {
    skip_unless_barnabas!();
    let example = fs::read_to_string(source("examples/pytest/test_greetings.py")).unwrap();
    assert!(
        fs::read_to_string(source("README.md"))
            .unwrap()
            .contains(&example)
    );
    let project = Project::python();
    project.expect(
        &format!(
            "{PYTEST} test_{{greetings,orders,package}}.py -k 'greetings or orders or controls'"
        ),
        " 6 passed",
    );
    project.check_failure_and_kill(&format!("{PYTEST} test_package.py -k test_$CASE"));
    check_python_application(&project, 4);
}

#[test]
fn the_jar_serves_junit_and_spring() {
    skip_unless_barnabas!();
    let project = Project::java();
    let tests = format!("-c GreetingsTest -c PackageTest -T failure -T hang {PARALLEL}");
    project.expect(&junit("junit-example", &tests), " 7 tests successful");
    project.check_failure_and_kill(&junit("junit-example", "-c PackageTest -t $CASE"));
    check_spring_application(&project, 4);
}

#[test]
fn the_npm_package_serves_node() {
    skip_unless_barnabas!();
    let project = Project::with_package(
        "npm",
        r#"echo {} >package.json
           npm install --offline --no-audit --cache cache ./*.tgz
           cp "$SOURCE"/{examples,protocol-tests/packages}/node/*.js ."#,
    );
    project.expect("node --test greetings.test.js", " pass 1");
    project.run("PATH= $(node --print process.execPath) package.test.js controls");
    project.check_failure_and_kill("node package.test.js $CASE");
}

mod release {
    use super::*;

    #[test]
    fn the_tarball_serves_go() {
        skip_unless_barnabas!();
        let project = Project::with_package(
            "tarball",
            r#"mkdir packaging examples
           tar -xf ./*.tar.gz --strip-components 1 -C packaging
           cp -r "$SOURCE/examples/go" examples
           export PATH=$TOOLS/go/toolchain/bin:$PATH GOTOOLCHAIN=auto
           for module in packaging examples; do go test -C $module/go -c -o ../test; done"#,
        );
        let with_path = r#"env PATH="$PWD/packaging""#;
        project.expect(
            &format!("{with_path} examples/test -test.v | grep -c -e '--- PASS'"),
            "4",
        );
        project.expect(&format!("{with_path} packaging/test"), "PASS");
        project.check_failure_and_kill(&format!(
            "{with_path} packaging/test -test.run FailureOrHang"
        ));
    }
}

mod release_alone {
    use super::*;

    #[test]
    fn applications_pass_200_tests_beside_two_busy_processes() {
        skip_unless_barnabas!();
        let python = Project::python();
        let java = Project::java();
        let _busy = [(); 2].map(|()| {
            RunningProgram::start("a busy process", &mut python.shell("while :; do :; done"))
        });
        check_python_application(&python, 200);
        check_spring_application(&java, 200);
    }

    #[test]
    fn a_thousand_starts_succeed() {
        skip_unless_barnabas!();
        let project = Project::python();
        project.expect(
            &format!("{PYTEST} test_package.py -k thousand"),
            " 1 passed",
        );
        assert_eq!(project.files_of_clusters(), 0);
    }

    #[test]
    fn the_first_record_comes_sooner_than_with_embedded_kafka() {
        skip_unless_barnabas!();
        let output = Project::java().run(&junit("spring", "-c FirstRecordTest"));
        let [ours, embedded] = ["barnabas", "embedded"].map(|name| {
            let prefix = format!("first record {name} ");
            Vec::from_iter(
                output
                    .lines()
                    .filter_map(|it| it.strip_prefix(&prefix)?.parse::<u32>().ok()),
            )
        });
        println!("milliseconds of Barnabas {ours:?}, and of @EmbeddedKafka {embedded:?}");
        let [ours, embedded] = [ours, embedded].map(|it| it[1..6].iter().sum::<u32>());
        assert!(10 * ours <= embedded);
    }
}
