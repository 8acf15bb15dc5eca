//! Measures CPU time, memory and system calls of a process.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::sys::signal::Signal;
use nix::time::ClockId;
use nix::unistd::Pid;

use crate::process::RunningProgram;
use crate::wait::pause;

/// Returns the CPU time of a process, including its ended threads (clock_getcpuclockid).
pub fn cpu_time(pid: i32) -> io::Result<Duration> {
    let clock = ClockId::pid_cpu_clock_id(Pid::from_raw(pid))?;
    Ok(clock.now()?.into())
}

/// Returns the CPU time of the threads in which a Java virtual machine compiles its code.
pub fn compiler_cpu_time(pid: i32) -> io::Result<Duration> {
    let mut nanos = 0;
    for thread in fs::read_dir(format!("/proc/{pid}/task"))? {
        let thread = thread?.path();
        // Linux shortens names such as "C2 CompilerThread0". A thread may just have ended.
        let name = fs::read_to_string(thread.join("comm")).unwrap_or_default();
        if name.contains(" CompilerThre") {
            nanos += proc_number(&format!("{}/schedstat", thread.display()), "")?;
        }
    }
    Ok(Duration::from_nanos(nanos))
}

/// Returns the CPU time of processes without that of Java's compilers, which fades with time.
pub fn working_cpu_time(pids: &[i32]) -> io::Result<Duration> {
    let of_process = |pid: &i32| {
        let compiler = compiler_cpu_time(*pid)?;
        Ok(cpu_time(*pid)?.saturating_sub(compiler))
    };
    pids.iter().map(of_process).sum()
}

/// Waits until processes use less than a twentieth of a core, but no longer than `limit`.
pub fn wait_until_quiet(pids: &[i32], limit: Duration) -> io::Result<()> {
    /// Longer than the delay with which contestants remove deleted files.
    const WINDOW: Duration = Duration::from_millis(120);
    let end = Instant::now() + limit;
    loop {
        let before = working_cpu_time(pids)?;
        pause(WINDOW);
        if working_cpu_time(pids)? < before + WINDOW / 20 || Instant::now() > end {
            return Ok(());
        }
    }
}

pub fn median(mut samples: Vec<f64>) -> f64 {
    samples.sort_by(f64::total_cmp);
    let middle = samples.len() / 2;
    if samples.len() % 2 == 1 {
        samples[middle]
    } else {
        f64::midpoint(samples[middle - 1], samples[middle])
    }
}

/// Prints seven times, and returns their median. The samples are a second apart, so that one busy
/// moment of the machine cannot spoil most of them.
pub fn median_time(what: &str, mut measure: impl FnMut() -> Duration) -> Duration {
    let samples = std::iter::repeat_with(|| {
        pause(Duration::from_secs(1));
        measure()
    });
    let mut times = Vec::from_iter(samples.take(7));
    times.sort();
    println!("note: {what}: {times:.0?}");
    times[times.len() / 2]
}

pub fn open_file_count(pid: i32) -> io::Result<usize> {
    Ok(fs::read_dir(format!("/proc/{pid}/fd"))?.count())
}

/// Returns the bytes that a process has read from files and sockets, whether cached or not.
pub fn bytes_read(pid: i32) -> io::Result<u64> {
    proc_number(&format!("/proc/{pid}/io"), "rchar:")
}

pub fn resident_bytes(pid: i32) -> io::Result<u64> {
    Ok(proc_number(&format!("/proc/{pid}/smaps_rollup"), "Rss:")? << 10)
}

/// Returns the largest resident memory that a process has had.
pub fn peak_resident_bytes(pid: i32) -> io::Result<u64> {
    Ok(proc_number(&format!("/proc/{pid}/status"), "VmHWM:")? << 10)
}

/// Returns the number that follows `label` at the start of a line in a file of the kernel.
pub fn proc_number(path: &str, label: &str) -> io::Result<u64> {
    let text = fs::read_to_string(path)?;
    let line = text.lines().find_map(|line| line.strip_prefix(label));
    let number = line.and_then(|line| line.split_whitespace().next()?.parse().ok());
    number.ok_or_else(|| io::Error::other(format!("no number after {label} in {path}")))
}

/// Raises the limit of open files for this process and the brokers that it starts.
pub fn allow_many_files() -> io::Result<()> {
    let (_, hard) = getrlimit(Resource::RLIMIT_NOFILE)?;
    Ok(setrlimit(Resource::RLIMIT_NOFILE, hard.min(100_000), hard)?)
}

/// Touches up to `max_bytes` of free memory. A virtual machine gets memory from its host at the
/// first access, which would otherwise be charged to the first contestant.
pub fn prefault(max_bytes: u64) -> io::Result<u64> {
    const PIECE: usize = 64 << 20;
    // The free memory that is left untouched for other processes.
    const SPARED: u64 = 1 << 30;
    let free = proc_number("/proc/meminfo", "MemFree:")? << 10;
    let free = free.min(max_bytes + SPARED);
    let mut held = Vec::new();
    while (held.len() * PIECE) as u64 + SPARED < free {
        held.push(vec![1_u8; PIECE]);
    }
    Ok((held.len() * PIECE) as u64)
}

/// Counts the system calls of a process by name with strace while `work` runs.
pub fn count_system_calls<T>(
    pid: i32,
    directory: &Path,
    work: impl FnOnce() -> io::Result<T>,
) -> io::Result<(BTreeMap<String, u64>, T)> {
    let (text, result) = trace_system_calls(pid, directory, &["-c"], work)?;
    Ok((parse_strace_counts(&text), result))
}

/// Returns the output of strace for a process and its threads while `work` runs.
pub fn trace_system_calls<T>(
    pid: i32,
    directory: &Path,
    options: &[&str],
    work: impl FnOnce() -> io::Result<T>,
) -> io::Result<(String, T)> {
    const LIMIT: Duration = Duration::from_secs(60);
    let file = directory.join("strace");
    let mut command = Command::new("strace");
    command.arg("-f").args(options).arg("-o").arg(&file);
    command.args(["-p", &pid.to_string()]);
    let strace = RunningProgram::start("strace", &mut command);
    // strace prints this line after it has attached to every thread.
    strace.wait_for_line(0, |line| line.contains(" attached"), LIMIT);
    let result = work();
    strace.signal(Signal::SIGINT);
    strace.wait_for_exit(LIMIT);
    Ok((fs::read_to_string(&file)?, result?))
}

fn parse_strace_counts(table: &str) -> BTreeMap<String, u64> {
    let rows = table.lines().filter_map(|line| {
        let words: Vec<&str> = line.split_whitespace().collect();
        let name = *words.last()?;
        let calls = words.get(3)?.parse().ok()?;
        (name != "total").then(|| (name.to_owned(), calls))
    });
    rows.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strace_counts_are_parsed() {
        let table = "\
% time     seconds  usecs/call     calls    errors syscall
------ ----------- ----------- --------- --------- ----------------
 60.00    0.000060           1        40         2 recvfrom
 40.00    0.000040           1        20           sendto
------ ----------- ----------- --------- --------- ----------------
100.00    0.000100           1        60         2 total
";
        let expected = [("recvfrom".to_owned(), 40), ("sendto".to_owned(), 20)];
        assert_eq!(parse_strace_counts(table), expected.into());
    }

    #[test]
    fn the_cpu_clock_of_a_process_runs() {
        let before = cpu_time(0).unwrap();
        let mut sum = 0_u64;
        while cpu_time(0).unwrap() == before {
            sum = std::hint::black_box(sum.wrapping_add(1));
        }
        assert!(cpu_time(1).is_ok());
        assert!(resident_bytes(i32::try_from(std::process::id()).unwrap()).unwrap() > 100_000);
    }
}
