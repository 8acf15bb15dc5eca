//! What this process uses of the machine, as Linux reports it in `/proc`. A value that cannot be
//! read is `None`.

use std::fs;
use std::time::Duration;

use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeValLike;

/// The resources of this process.
#[derive(Debug)]
pub struct ProcessUsage {
    pub cpu_time: Option<Duration>,
    pub resident_bytes: Option<u64>,
    pub virtual_bytes: Option<u64>,
    pub threads: Option<u64>,
    pub open_files: Option<u64>,
    /// The bytes that the process has caused to be read from or written to storage.
    pub disk_read_bytes: Option<u64>,
    pub disk_write_bytes: Option<u64>,
}

pub fn usage() -> ProcessUsage {
    let read = |path| fs::read_to_string(path).unwrap_or_default();
    let status = read("/proc/self/status");
    let io = read("/proc/self/io");
    let kibibytes = |name| field(&status, name).map(|it| it * 1024);
    let cpu = getrusage(UsageWho::RUSAGE_SELF).ok();
    let cpu = cpu.map(|it| (it.user_time() + it.system_time()).num_microseconds());
    ProcessUsage {
        cpu_time: cpu.map(|micros| Duration::from_micros(micros.unsigned_abs())),
        resident_bytes: kibibytes("VmRSS"),
        virtual_bytes: kibibytes("VmSize"),
        threads: field(&status, "Threads"),
        open_files: open_files(),
        disk_read_bytes: field(&io, "read_bytes"),
        disk_write_bytes: field(&io, "write_bytes"),
    }
}

/// The resident memory that no file backs, and that the kernel therefore cannot take back.
pub(crate) fn anonymous_bytes() -> Option<u64> {
    Some(field(&fs::read_to_string("/proc/self/status").ok()?, "RssAnon")? * 1024)
}

/// The number in the line `name: number unit`.
fn field(text: &str, name: &str) -> Option<u64> {
    let mut lines = text.lines();
    let value = lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))?;
    value.split_whitespace().next()?.parse().ok()
}

fn open_files() -> Option<u64> {
    const DIRECTORY: &str = "/proc/self/fd";
    // Since Linux 6.2, the size of the directory is the number of its entries.
    match fs::metadata(DIRECTORY).ok()?.len() {
        // The listing itself needs a descriptor, which is not counted.
        0 => Some(fs::read_dir(DIRECTORY).ok()?.skip(1).count() as u64),
        count => Some(count),
    }
}
