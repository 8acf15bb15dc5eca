//! The processes of this PID namespace, as Linux lists them in `/proc`, and signals to them. Those
//! of containers on this machine are left out.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use nix::sys::signal;
use nix::unistd::Pid;

/// A running process.
#[derive(Debug)]
pub struct Process {
    pub id: i32,
    /// The file that it runs; `None` if this user may not see that.
    pub program: Option<PathBuf>,
    /// Its command line, from the name of the program on.
    pub words: Vec<String>,
}

/// A signal, which is parsed from a name or a number as by `kill -s`.
#[derive(Clone, Copy, Debug)]
pub struct Signal(signal::Signal);

/// Lists the processes, this one included.
pub fn list() -> io::Result<Vec<Process>> {
    if !cfg!(target_os = "linux") {
        return Err(io::Error::other("this system has no /proc"));
    }
    // The ids in the `/proc` of an outer namespace stand for other processes here.
    if is_nested(&fs::read_to_string("/proc/self/status")?) {
        return Err(io::Error::other("/proc belongs to another PID namespace"));
    }
    let entries = fs::read_dir("/proc")?.flatten();
    let ids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    Ok(ids.filter_map(Process::read).collect())
}

impl Process {
    /// Returns `None` if the process has ended or runs in a nested namespace.
    fn read(id: i32) -> Option<Self> {
        if is_nested(&fs::read_to_string(format!("/proc/{id}/status")).ok()?) {
            return None;
        }
        let words = read_strings(id, "cmdline").ok()?;
        let program = fs::read_link(format!("/proc/{id}/exe")).ok().map(|path| {
            // An upgrade replaces the file of a running program.
            let name = path.to_string_lossy();
            PathBuf::from(name.strip_suffix(" (deleted)").unwrap_or(&name))
        });
        (!words.is_empty()).then_some(Self { id, program, words })
    }

    /// The environment variables at its start.
    pub fn variables(&self) -> io::Result<Vec<(String, String)>> {
        let entries = read_strings(self.id, "environ")?;
        let pairs = entries.iter().filter_map(|entry| entry.split_once('='));
        Ok(pairs.map(|it| (it.0.to_owned(), it.1.to_owned())).collect())
    }

    /// The path that leads to the file which the process knows as `path`.
    pub fn resolve(&self, path: &Path) -> PathBuf {
        match path.strip_prefix("/") {
            Ok(rest) => Path::new(&format!("/proc/{}/root", self.id)).join(rest),
            Err(_) => Path::new(&format!("/proc/{}/cwd", self.id)).join(path),
        }
    }

    pub fn send(&self, signal: Signal) -> io::Result<()> {
        Ok(signal::kill(Pid::from_raw(self.id), signal.0)?)
    }
}

impl FromStr for Signal {
    type Err = io::Error;

    fn from_str(text: &str) -> io::Result<Self> {
        let name = text.to_ascii_uppercase();
        Ok(Self(match text.parse::<i32>() {
            Ok(number) => number.try_into()?,
            Err(_) => format!("SIG{}", name.strip_prefix("SIG").unwrap_or(&name)).parse()?,
        }))
    }
}

/// Whether a process, given the text of its `status` file, runs in a PID namespace below that of
/// `/proc`. Its line `NSpid` then has more than one id, one for each namespace.
fn is_nested(status: &str) -> bool {
    let ids = status.lines().find_map(|line| line.strip_prefix("NSpid:"));
    ids.is_some_and(|ids| ids.split_whitespace().count() > 1)
}

/// Reads a file of a process in `/proc` whose entries each end with a zero byte.
fn read_strings(id: i32, file: &str) -> io::Result<Vec<String>> {
    let bytes = fs::read(format!("/proc/{id}/{file}"))?;
    let text = String::from_utf8_lossy(&bytes);
    Ok(text.split_terminator('\0').map(str::to_owned).collect())
}
