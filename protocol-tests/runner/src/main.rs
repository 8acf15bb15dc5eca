//! Runs the tests of the workspace for `scripts/test`, each in a process of its own.
//!
//! Unlike libtest, this runner counts the tests that skip themselves, runs measurements alone, and
//! repeats a test that has reached a time limit. It also measures the CPU time of each test.
//!
//! It finds the test programs in a file with cargo's JSON messages. `list` prints the tier, the name
//! and the path of the selected tests. `run` reads such lines, runs their tests, and appends the
//! results to a file. The exit status is 0 even if tests have failed.
//!
//! - `programs`: finds the test programs that cargo has built, and their tests.
//! - `tiers`: derives the tier of each test from its place, and selects tests by name.
//! - `schedule`: decides in which order tests start, and how many run at the same time.
//! - `execution`: runs one test, and the pool that runs all.
//! - `retry`: decides which failed tests run once more.
//! - `report`: prints the results.

mod execution;
mod programs;
mod report;
mod retry;
mod schedule;
mod tiers;

use std::collections::HashSet;
use std::path::Path;
use std::process::ExitCode;
use std::{env, fs, io};

use tiers::{Job, Tier};

const USAGE: &str =
    "the arguments are CARGO_MESSAGES (list TIER,... [NAME...] | run RESULTS [REPEATS])";

fn main() -> ExitCode {
    let arguments: Vec<String> = env::args().skip(1).collect();
    match execute(&Vec::from_iter(arguments.iter().map(String::as_str))) {
        Ok(()) => ExitCode::SUCCESS,
        Err(message) => {
            eprintln!("run-tests: {message}");
            ExitCode::FAILURE
        }
    }
}

fn execute(arguments: &[&str]) -> Result<(), String> {
    let [messages, command @ ..] = arguments else {
        return Err(USAGE.to_owned());
    };
    let messages = fs::read_to_string(messages).map_err(|error| format!("{messages}: {error}"))?;
    let jobs = Vec::from_iter(programs::find_tests(&messages).into_iter().map(Job::new));
    match command {
        ["list", tiers, words @ ..] => list(&jobs, tiers, words),
        ["run", file] => run(jobs, file, None),
        ["run", file, repeats] => run(jobs, file, Some(repeats.parse().map_err(|_| USAGE)?)),
        _ => Err(USAGE.to_owned()),
    }
}

fn list(jobs: &[Job], tiers: &str, words: &[&str]) -> Result<(), String> {
    let tiers: Result<Vec<_>, _> = tiers.split(',').map(Tier::parse).collect();
    for job in tiers::select(jobs, &tiers?, words)? {
        println!("{} {} {}", job.tier.name(), job.name, job.test.path);
    }
    Ok(())
}

fn run(mut jobs: Vec<Job>, file: &str, repeats: Option<usize>) -> Result<(), String> {
    let selection = io::read_to_string(io::stdin()).map_err(|error| error.to_string())?;
    let names: HashSet<_> = selection.split_whitespace().collect();
    jobs.retain(|job| names.contains(job.name.as_str()));
    let mut results = execution::run_all(&jobs, repeats);
    report::print_slowest(&mut results);
    report::write_results(&results, Path::new(file)).map_err(|error| format!("{file}: {error}"))
}
