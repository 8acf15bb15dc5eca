//! A home directory with the chart. Its commands inherit no variable, so they find no other cluster.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

use tempfile::TempDir;

use crate::certificates::NewCertificate;
use crate::process::{Output, TOOL_LIMIT, run};
use crate::tools::tools_dir;
use crate::{is_barnabas_under_test, skip};

pub struct Shell {
    home: TempDir,
}

impl Shell {
    /// Returns nothing and skips the test if the programs are not installed.
    pub fn open() -> Option<Self> {
        if !is_barnabas_under_test() || !tools_dir().join("kubernetes/bin/helm").exists() {
            skip("it needs Barnabas, Helm and the control plane of Kubernetes");
            return None;
        }
        let home = tempfile::tempdir().unwrap();
        for path in ["../packaging", "../docker", "fixtures"] {
            let source = Path::new(env!("CARGO_MANIFEST_DIR")).join(path);
            symlink(&source, home.path().join(source.file_name().unwrap())).unwrap();
        }
        Some(Self { home })
    }

    pub fn home(&self) -> &Path {
        self.home.path()
    }

    pub fn write(&self, file: &str, text: &str) {
        fs::write(self.home().join(file), text).unwrap();
    }

    /// Writes a new `name.key` and `name.crt`. The certificate `ca` signs all others.
    pub fn certify(&self, name: &str, extensions: &str) {
        let _ = fs::remove_file(self.home().join(format!("{name}.key")));
        let issuer = (name != "ca").then_some("ca");
        let certificate = NewCertificate {
            name,
            common_name: name,
            issuer,
            extensions,
            days: 365,
        };
        certificate.write(self.home());
    }

    #[track_caller]
    pub fn run(&self, line: &str) -> Output {
        run(line, &mut self.command(line), b"", TOOL_LIMIT)
    }

    /// Returns the output of a command line that must succeed.
    #[track_caller]
    pub fn ask(&self, line: &str) -> String {
        self.run(line).expect_success().text()
    }

    #[track_caller]
    pub fn expect_refusal(&self, line: &str, reason: &str) {
        let output = self.run(line);
        let is_refused = !output.status.success() && output.stderr.contains(reason);
        assert!(is_refused, "{line}: {}: {}", output.status, output.stderr);
    }

    /// A simple command replaces the shell, and ends with this thread even if the test is killed.
    pub(super) fn command(&self, line: &str) -> Command {
        let tools = tools_dir();
        let path = std::env::var("PATH").unwrap();
        let mut command = Command::new("setpriv");
        command.args(["--pdeathsig=KILL", "bash", "-o", "pipefail", "-c", line]);
        command.current_dir(self.home()).env_clear();
        command.env("PATH", format!("{}/kubernetes/bin:{path}", tools.display()));
        command.env("HOME", self.home());
        command.env("KUBECONFIG", self.home().join("kubeconfig"));
        // Fewer garbage collections shorten the start of these programs.
        command.env("GOGC", "400");
        command
    }
}
