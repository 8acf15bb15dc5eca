//! A disk that does not finish some operations: strace holds the system calls back, or a named pipe
//! takes the place of a file.

use std::fs;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use nix::sys::signal::Signal;
use nix::sys::stat::Mode;
use nix::unistd::mkfifo;

use crate::Broker;
use crate::process::RunningProgram;
use crate::wait::poll;

const LIMIT: Duration = Duration::from_secs(60);

/// The syncs of some files of a broker, which do not finish until they are released.
pub struct HeldSyncs(HeldCalls);

impl HeldSyncs {
    #[track_caller]
    pub fn start(broker: &Broker, files: &[PathBuf]) -> Self {
        Self(HeldCalls::start(broker, "fsync,fdatasync", files))
    }

    /// The number of syncs that have begun.
    pub fn count(&self) -> usize {
        self.0.0.output().matches("sync(").count()
    }

    #[track_caller]
    pub fn release(self) {
        self.0.release();
    }
}

/// Some system calls of a broker, which do not finish until they are released. All others continue.
pub struct HeldCalls(RunningProgram);

impl HeldCalls {
    /// `calls` is a list with commas. Without `files`, the calls are held for every file.
    #[track_caller]
    pub fn start(broker: &Broker, calls: &str, files: &[PathBuf]) -> Self {
        for file in files {
            assert!(file.exists(), "{} does not exist", file.display());
        }
        Self(inject(broker, calls, "delay_enter=600s", files))
    }

    /// The same for a file that does not exist yet.
    #[track_caller]
    pub fn of_future_file(broker: &Broker, calls: &str, file: PathBuf) -> Self {
        Self(inject(broker, calls, "delay_enter=600s", &[file]))
    }

    #[track_caller]
    pub fn wait_for_call(&self) {
        let found = poll(LIMIT, || self.0.output().contains('(').then_some(()));
        found.expect("a call is held");
    }

    #[track_caller]
    pub fn release(self) {
        self.0.signal(Signal::SIGINT);
        self.0.wait_for_exit(LIMIT);
    }
}

/// Some files that a broker cannot open until they are released, as if it had no free descriptor.
pub struct RefusedOpens(RunningProgram);

impl RefusedOpens {
    #[track_caller]
    pub fn start(broker: &Broker, files: &[PathBuf]) -> Self {
        Self(inject(broker, "?open,openat", "error=EMFILE", files))
    }

    #[track_caller]
    pub fn wait_for_refusal(&self) {
        self.0
            .wait_for_line(0, |line| line.contains("EMFILE"), LIMIT);
    }

    #[track_caller]
    pub fn release(self) {
        HeldCalls(self.0).release();
    }
}

#[track_caller]
fn inject(broker: &Broker, calls: &str, fault: &str, files: &[PathBuf]) -> RunningProgram {
    let mut command = Command::new("strace");
    command.args(["-f", "-e", &format!("trace={calls}")]);
    command.args(["-e", &format!("inject={calls}:{fault}")]);
    for file in files {
        command.arg("-P").arg(file);
    }
    command.args(["-p", &broker.process().pid().to_string()]);
    let strace = RunningProgram::start("strace", &mut command);
    // strace prints this line after it has attached to every thread.
    strace.wait_for_line(0, |line| line.contains(" attached"), LIMIT);
    strace
}

/// A small file of a stopped broker, whose next reader waits until it is released.
pub struct HeldFile {
    path: PathBuf,
    content: Vec<u8>,
}

impl HeldFile {
    #[track_caller]
    pub fn hold(path: PathBuf) -> Self {
        let content = fs::read(&path).expect("the file exists");
        fs::remove_file(&path).unwrap();
        mkfifo(&path, Mode::S_IRUSR | Mode::S_IWUSR).expect("the file system has pipes");
        Self { path, content }
    }

    /// Waits for the reader. Later readers get the file itself.
    #[track_caller]
    pub fn release(self) {
        let mut options = fs::File::options();
        options.write(true).custom_flags(nix::libc::O_NONBLOCK);
        let pipe = poll(LIMIT, || options.open(&self.path).ok());
        let mut pipe = pipe.expect("the broker opens the file");
        fs::remove_file(&self.path).unwrap();
        fs::write(&self.path, &self.content).unwrap();
        pipe.write_all(&self.content).unwrap();
    }
}
