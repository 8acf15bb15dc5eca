//! Runs each test in a process of its own, as many at a time as their shares allow.

use std::fs::{self, File};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill};
use nix::sys::wait::{Id, WaitPidFlag, waitid};
use nix::unistd::Pid;

use super::programs::Test;
use super::report::{Outcome, TestResult};
use super::schedule::{Schedule, Share};
use super::shares;
use crate::installation::RUN_DIRECTORY;
use crate::skip;

/// A test that runs for this long counts as blocked, and fails.
const TIME_LIMIT: Duration = Duration::from_secs(10 * 60);

/// The unit of the times in `/proc`.
const CLOCK_TICK: Duration = Duration::from_millis(10);

/// Runs the tests, and prints the result of each when it ends.
pub fn run_all(tests: Vec<Test>) -> Vec<TestResult> {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let directory = directory.path();
    let cores = thread::available_parallelism().map_or(1, usize::from);
    let mut schedule = Schedule::new(cores, shares::assign(tests));
    let mut results = Vec::new();
    let (sender, ended) = mpsc::channel();
    thread::scope(|scope| {
        loop {
            while let Some((share, test)) = schedule.start_next() {
                let sender = sender.clone();
                scope.spawn(move || sender.send(run_one(&test, share, directory)));
            }
            if schedule.is_idle() {
                return;
            }
            let result = ended.recv().expect("this thread has a sender");
            schedule.finish(result.share);
            result.print();
            results.push(result);
        }
    });
    results
}

fn run_one(test: &Test, share: Share, run_directory: &Path) -> TestResult {
    let started = Instant::now();
    let (outcome, cpu, output) = execute(test, run_directory).unwrap_or_else(|error| {
        let output = format!("the test could not be run: {error}");
        (Outcome::Failed, Duration::ZERO, output)
    });
    TestResult {
        name: test.name.clone(),
        share,
        outcome,
        wall: started.elapsed(),
        cpu,
        output,
    }
}

/// Returns the outcome, the CPU time and the output of a test.
fn execute(test: &Test, run_directory: &Path) -> std::io::Result<(Outcome, Duration, String)> {
    // Unlike a pipe, a file has an end while a process that the test has left behind still runs.
    let log = tempfile::NamedTempFile::new_in(run_directory)?;
    let file = File::options().append(true).open(log.path())?;
    let mut child = Command::new(&test.executable)
        .args(["--exact", &test.path, "--nocapture"])
        .current_dir(&test.directory)
        .env(RUN_DIRECTORY, run_directory)
        .stdin(Stdio::null())
        .stdout(file.try_clone()?)
        .stderr(file)
        .spawn()?;
    let pid = Pid::from_raw(child.id().cast_signed());
    let is_in_time = wait_or_kill(pid);
    let cpu = cpu_time(pid).unwrap_or_default();
    let status = child.wait()?;
    let mut output = String::from_utf8_lossy(&fs::read(log.path())?).into_owned();
    if !is_in_time {
        output += &format!("the test was killed after {TIME_LIMIT:?}\n");
    } else if status.code().is_none() {
        output += &format!("the test ended with {status}\n");
    }
    Ok((outcome(status.success(), &output), cpu, output))
}

/// Waits for the end of a child, which stays in `/proc`. Returns false if it had to be killed.
fn wait_or_kill(pid: Pid) -> bool {
    let (sender, ended) = mpsc::channel();
    thread::scope(|scope| {
        let flags = WaitPidFlag::WEXITED | WaitPidFlag::WNOWAIT;
        scope.spawn(move || sender.send(waitid(Id::Pid(pid), flags)));
        let is_in_time = ended.recv_timeout(TIME_LIMIT).is_ok();
        if !is_in_time {
            // The test may end in this moment, which is no error.
            let _ = kill(pid, Signal::SIGKILL);
        }
        is_in_time
    })
}

/// The CPU time of a process and of the children for which it has waited.
fn cpu_time(pid: Pid) -> Option<Duration> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    // These are utime, stime, cutime and cstime.
    let times = stat.rsplit_once(") ")?.1.split(' ').skip(11).take(4);
    let ticks: Option<u32> = times.map(|it| it.parse::<u32>().ok()).sum();
    Some(CLOCK_TICK * ticks?)
}

/// Reads the outcome from the output of libtest. An exit status of 0 alone proves nothing, because
/// the code under test may have ended the process.
fn outcome(is_success: bool, output: &str) -> Outcome {
    let totals = output.rsplit_once("test result: ok. ");
    let Some((before, totals)) = totals.filter(|_| is_success) else {
        return Outcome::Failed;
    };
    if totals.starts_with("1 passed;") {
        return skip::reason_in(before).map_or(Outcome::Passed, Outcome::Skipped);
    }
    match before.split_once(" ... ignored") {
        Some((_, rest)) => {
            let reason = rest.lines().next().and_then(|it| it.strip_prefix(", "));
            Outcome::Skipped(reason.unwrap_or("it is ignored").to_owned())
        }
        None => Outcome::Failed,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PASSED: &str = "test a ... ok\n\ntest result: ok. 1 passed; 0 failed; 0 ignored\n";

    #[test]
    fn a_test_passes_only_if_libtest_has_counted_it() {
        assert_eq!(outcome(true, PASSED), Outcome::Passed);
        assert_eq!(outcome(false, PASSED), Outcome::Failed);
        assert_eq!(outcome(true, "running 1 test\n"), Outcome::Failed);
        let none = "running 0 tests\n\ntest result: ok. 0 passed; 0 failed; 0 ignored\n";
        assert_eq!(outcome(true, none), Outcome::Failed);
    }

    #[test]
    fn a_test_that_cannot_run_is_skipped_with_its_reason() {
        let skipped = Outcome::Skipped("no disk".to_owned());
        let output = format!("{}{PASSED}", skip::message("no disk"));
        assert_eq!(outcome(true, &output), skipped);
        assert_eq!(outcome(false, &output), Outcome::Failed);
        let ignored =
            "test a ... ignored, no disk\n\ntest result: ok. 0 passed; 0 failed; 1 ignored";
        assert_eq!(outcome(true, ignored), skipped);
    }
}
