//! A PostgreSQL server on the loopback address, whose changes a connector can read.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::process::Command;

use nix::sys::signal::Signal;
use tempfile::TempDir;

use crate::failure::set_up;
use crate::ports::free_port;
use crate::process::{RunningProgram, TOOL_LIMIT, run};
use crate::skip;
use crate::tools::tools_dir;

/// Its user and its database are `postgres`, and need no password.
pub struct Postgres {
    server: RunningProgram,
    _directory: TempDir,
    pub port: u16,
}

impl Postgres {
    /// Skips the test if PostgreSQL is not installed.
    pub fn start() -> Option<Self> {
        if !tools_dir().join("postgres/bin").exists() {
            skip("PostgreSQL is not installed, which needs micromamba");
            return None;
        }
        let directory = tempfile::tempdir().unwrap();
        let data = directory.path().join("data");
        let mut initdb = program("initdb");
        initdb.args(["--username=postgres", "--auth=trust", "--no-sync"]);
        run("initdb", initdb.arg(&data), b"", TOOL_LIMIT).expect_success();

        let port = free_port();
        let mut postgres = program("postgres");
        postgres.arg("-D").arg(data).arg(format!("--port={port}"));
        postgres.args(["--listen_addresses=127.0.0.1", "--unix_socket_directories="]);
        postgres.args(["--wal_level=logical", "--fsync=off", "--lc_messages=C"]);
        let server = RunningProgram::start("PostgreSQL", &mut postgres);
        let is_ready = |line: &str| line.ends_with("ready to accept connections");
        set_up(|| server.wait_for_line(0, is_ready, TOOL_LIMIT));
        Some(Self {
            server,
            _directory: directory,
            port,
        })
    }

    /// Starts `psql`, which executes each line of its input and ends at the first error.
    pub fn open_session(&self) -> RunningProgram {
        let mut psql = program("psql");
        psql.args(["--host=127.0.0.1", "--username=postgres", "--no-psqlrc"]);
        psql.args(["--set=ON_ERROR_STOP=1", &format!("--port={}", self.port)]);
        RunningProgram::start("psql", &mut psql)
    }
}

impl Drop for Postgres {
    /// A kill would leave its shared memory behind.
    fn drop(&mut self) {
        if self.server.exit().is_none() {
            self.server.signal(Signal::SIGQUIT);
            self.server.wait_for_exit(TOOL_LIMIT);
        }
    }
}

fn program(name: &str) -> Command {
    let path = tools_dir().join("postgres/bin").join(name);
    let is_root = fs::metadata("/proc/self").unwrap().uid() == 0;
    if !is_root {
        return Command::new(path);
    }
    // The server refuses to run as root. In a user namespace, root has another id and keeps its files.
    let mut unshare = Command::new("unshare");
    unshare.args(["--user", "--map-user=nobody"]).arg(path);
    unshare
}
