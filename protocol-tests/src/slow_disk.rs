//! A disk that does not finish the syncs of some files: strace holds the system calls back.

use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use nix::sys::signal::Signal;

use crate::Broker;
use crate::process::RunningProgram;

const LIMIT: Duration = Duration::from_secs(60);

/// The syncs of some files of a broker, which do not finish until they are released. All other
/// system calls continue.
pub struct HeldSyncs(RunningProgram);

impl HeldSyncs {
    #[track_caller]
    pub fn start(broker: &Broker, files: &[PathBuf]) -> Self {
        let mut command = Command::new("strace");
        command.args(["-f", "-e", "trace=fsync,fdatasync"]);
        command.args(["-e", "inject=fsync,fdatasync:delay_enter=600s"]);
        for file in files {
            assert!(file.exists(), "{} does not exist", file.display());
            command.arg("-P").arg(file);
        }
        command.args(["-p", &broker.process().pid().to_string()]);
        let strace = RunningProgram::start("strace", &mut command);
        // strace prints this line after it has attached to every thread.
        strace.wait_for_line(0, |line| line.contains(" attached"), LIMIT);
        Self(strace)
    }

    #[track_caller]
    pub fn release(self) {
        self.0.signal(Signal::SIGINT);
        self.0.wait_for_exit(LIMIT);
    }
}
