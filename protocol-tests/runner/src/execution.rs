//! Runs each test in a process of its own.

use std::fs::{self, File};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::{Mutex, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use nix::sys::wait::{Id, WaitPidFlag, waitid};
use nix::unistd::Pid;
use protocol_tests::failure::has_program_panicked;
use protocol_tests::installation::RUN_DIRECTORY;
use protocol_tests::measure::allow_many_files;
use protocol_tests::pauses::{PAUSES, Signals};
use protocol_tests::permission::NO_FOREIGN_PROGRAMS;
use protocol_tests::{is_barnabas_under_test, skip};

use super::report::{Outcome, TestResult};
use super::retry::retry;
use super::schedule::{Phase, phases};
use super::tiers::{Job, Tier};

/// A test that runs for this long counts as blocked, and fails.
const TIME_LIMIT: Duration = Duration::from_secs(10 * 60);
const RELEASE_TIME_LIMIT: Duration = Duration::from_secs(30 * 60);

/// Each node starts threads for all cores, so more tests at once would reach a user's limit.
const CORES_MAX: usize = 8;

/// The unit of the times in `/proc`.
const CLOCK_TICK: Duration = Duration::from_millis(10);

/// What all tests of a run have in common.
struct Run<'a> {
    directory: &'a Path,
    has_pauses: bool,
    /// Whether any test may start Apache Kafka, as the tested broker or for a recording.
    has_kafka: bool,
}

/// Runs the tests, and prints the result of each when it ends. With `repeats`, each test runs so
/// many times while its processes are paused, and every failure is final.
pub(crate) fn run_all(jobs: &[Job], repeats: Option<usize>) -> Vec<TestResult> {
    // Some tests after the first tier open a thousand connections.
    allow_many_files().expect("a soft limit can be raised to the hard one");
    let directory = tempfile::tempdir().expect("a temporary directory");
    let run = Run {
        directory: directory.path(),
        has_pauses: repeats.is_some(),
        has_kafka: !is_barnabas_under_test() || std::env::var_os("PROTOCOL_TESTS_RECORD").is_some(),
    };
    let cores = thread::available_parallelism().map_or(1, usize::from);
    let mut results = Vec::new();
    for phase in phases(jobs, cores.min(CORES_MAX), run.has_kafka) {
        results.extend(run.pool(&phase, repeats.unwrap_or(1)));
    }
    if repeats.is_none() {
        retry(&mut results, |job| run.one(job));
    }
    results
}

impl Run<'_> {
    fn pool(&self, phase: &Phase<'_>, repeats: usize) -> Vec<TestResult> {
        let queue = Mutex::new((0..repeats).flat_map(|_| &phase.jobs));
        let next = || queue.lock().expect("no holder panics").next();
        let (sender, ended) = mpsc::channel();
        thread::scope(|scope| {
            for sender in vec![sender; phase.at_once] {
                scope.spawn(move || {
                    while let Some(job) = next() {
                        let _ = sender.send(self.one(job));
                    }
                });
            }
            ended.iter().inspect(TestResult::print).collect()
        })
    }

    /// A test that measures time is never paused.
    fn is_paused(&self, job: &Job) -> bool {
        self.has_pauses && !job.is_alone
    }

    fn one(&self, job: &Job) -> TestResult {
        let started = Instant::now();
        let (outcome, cpu, output) = self.execute(job).unwrap_or_else(|error| {
            let output = format!("the test could not be run: {error}");
            (Outcome::Failed, Duration::ZERO, output)
        });
        TestResult {
            job: job.clone(),
            outcome,
            wall: started.elapsed(),
            cpu,
            output,
        }
    }

    fn command(&self, job: &Job) -> Command {
        let mut command = Command::new(&job.test.executable);
        command
            .args(["--exact", &job.test.path, "--nocapture"])
            .current_dir(&job.test.directory)
            .env(RUN_DIRECTORY, self.directory)
            .stdin(Stdio::null());
        if job.tier == Tier::First && !self.has_kafka {
            // The directory has no programs, which also stops a test that bypasses the harness.
            command.env("PATH", self.directory);
            command.env(NO_FOREIGN_PROGRAMS, "1");
        }
        if self.is_paused(job) {
            command.env(PAUSES, "1");
        }
        command
    }

    /// Returns the outcome, the CPU time and the output of a test.
    fn execute(&self, job: &Job) -> std::io::Result<(Outcome, Duration, String)> {
        // Unlike a pipe, a file has an end while a process that the test has left behind still runs.
        let log = tempfile::NamedTempFile::new_in(self.directory)?;
        let file = File::options().append(true).open(log.path())?;
        let mut command = self.command(job);
        let mut child = command.stdout(file.try_clone()?).stderr(file).spawn()?;
        let pid = Pid::from_raw(child.id().cast_signed());
        let signals = Signals::new(pid);
        if self.is_paused(job) {
            signals.start_pauses();
        }
        let limit = match job.tier {
            Tier::First | Tier::Second => TIME_LIMIT,
            Tier::Release | Tier::Long => RELEASE_TIME_LIMIT,
        };
        let is_in_time = wait_or_kill(pid, &signals, limit);
        signals.mark_ended();
        let cpu = cpu_time(pid).unwrap_or_default();
        let status = child.wait()?;
        let mut output = String::from_utf8_lossy(&fs::read(log.path())?).into_owned();
        if !is_in_time {
            output += &format!("the test was killed after {limit:?}\n");
        } else if status.code().is_none() {
            output += &format!("the test ended with {status}\n");
        }
        Ok((outcome(status.success(), &output), cpu, output))
    }
}

/// Waits for the end of a child, which stays in `/proc`. Returns false if it had to be killed.
fn wait_or_kill(pid: Pid, signals: &Signals, limit: Duration) -> bool {
    let (sender, ended) = mpsc::channel();
    thread::scope(|scope| {
        let flags = WaitPidFlag::WEXITED | WaitPidFlag::WNOWAIT;
        scope.spawn(move || sender.send(waitid(Id::Pid(pid), flags)));
        let is_in_time = ended.recv_timeout(limit).is_ok();
        if !is_in_time {
            signals.send(Signal::SIGKILL);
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
/// the code under test may have ended the process. An ignored test fails, because it would never run.
fn outcome(is_success: bool, output: &str) -> Outcome {
    match output.rsplit_once("test result: ok. ") {
        _ if !is_success || has_program_panicked(output) => Outcome::Failed,
        Some((before, totals)) if totals.starts_with("1 passed;") => {
            skip::reason_in(before).map_or(Outcome::Passed, Outcome::Skipped)
        }
        _ => Outcome::Failed,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::programs::Test;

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
    }

    #[test]
    fn an_ignored_test_fails() {
        let ignored =
            "test a ... ignored, no disk\n\ntest result: ok. 0 passed; 0 failed; 1 ignored";
        assert_eq!(outcome(true, ignored), Outcome::Failed);
    }

    #[test]
    fn a_panic_of_a_node_fails_a_test_that_has_not_noticed_it() {
        let output = format!("a program of this test has panicked: a bug\n{PASSED}");
        assert_eq!(outcome(true, &output), Outcome::Failed);
    }

    #[test]
    fn the_first_tier_restricts_programs_unless_kafka_may_run() {
        let is_restricted = |path, has_kafka| {
            let run = Run {
                directory: Path::new("/run"),
                has_pauses: false,
                has_kafka,
            };
            let command = run.command(&Job::new(Test::at(path)));
            command.get_envs().any(|it| it.0 == NO_FOREIGN_PROGRAMS)
        };
        assert!(is_restricted("a", false));
        assert!(!is_restricted("second::a", false));
        assert!(!is_restricted("a", true));
    }
}
