//! A project of a user, with one of the packages.

use std::fs;
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use protocol_tests::broker::binary;
use protocol_tests::process::{RunningProgram, run};
use protocol_tests::tools::tools_dir;
use protocol_tests::wait::wait_until;
use tempfile::TempDir;

use crate::installation::source;

pub(super) const LIMIT: Duration = Duration::from_secs(600);

/// The directory of a user's tests.
pub(super) struct Project(TempDir);

impl Project {
    pub(super) fn with_package(kind: &str, installation: &str) -> Self {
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

    fn temporary(&self) -> PathBuf {
        self.0.path().join("tmp")
    }

    pub(super) fn shell(&self, script: &str) -> Command {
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
    pub(super) fn run(&self, script: &str) -> String {
        let output = run(script, &mut self.shell(script), b"", LIMIT);
        assert!(output.status.success(), "{script}\n{}", output.all_text());
        output.text()
    }

    #[track_caller]
    pub(super) fn expect(&self, script: &str, summary: &str) {
        let output = self.run(script);
        assert!(output.contains(summary), "{output}");
    }

    /// Returns all that a script with failing tests has printed.
    #[track_caller]
    pub(super) fn run_failing(&self, script: &str) -> String {
        let output = run(script, &mut self.shell(script), b"", LIMIT);
        assert!(!output.status.success(), "{script}\n{}", output.all_text());
        output.all_text()
    }

    /// `command` runs the test that `$CASE` names.
    #[track_caller]
    pub(super) fn check_failure_and_kill(&self, command: &str) {
        let text = self.run_failing(&format!("export CASE=failure; {command}"));
        assert!(text.contains("Kafka Server started"), "{text}");
        assert!(text.contains("Report of Barnabas"), "{text}");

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

    pub(super) fn keep_two_cores_busy(&self) -> [RunningProgram; 2] {
        let start =
            |()| RunningProgram::start("a busy process", &mut self.shell("while :; do :; done"));
        [(); 2].map(start)
    }

    pub(super) fn files_of_clusters(&self) -> usize {
        let names = fs::read_dir(self.temporary())
            .unwrap()
            .map(|it| it.unwrap().file_name());
        names
            .filter(|it| it.to_string_lossy().starts_with("barnabas"))
            .count()
    }
}
