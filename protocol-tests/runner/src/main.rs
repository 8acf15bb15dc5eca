//! Runs the tests of the workspace for `scripts/test`, each in a process of its own.
//!
//! libtest runs as many tests as there are cores, whether they compute or wait, and counts a test
//! that could not run as passed. This runner gives each test a share of the machine, measures it,
//! and counts the skipped ones.
//!
//! - `programs`: finds the test programs that cargo has built, and their tests.
//! - `tiers`: the tier of each test, its share of the machine, and the order of the starts.
//! - `schedule`: decides which test starts next.
//! - `execution`: runs one test, and the pool that runs all.
//! - `retry`: decides which failed tests run once more.
//! - `report`: prints the results.
//!
//! `list` prints the tier and the name of the selected tests. `run` reads such lines, runs their
//! tests, and appends the results to a file. The exit status is 0 even if tests have failed.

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
    "the arguments are CARGO_MESSAGES TABLE (list TIER,... [NAME...] | run RESULTS [REPEATS])";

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
    let [messages, table, command @ ..] = arguments else {
        return Err(USAGE.to_owned());
    };
    let read = |file| fs::read_to_string(file).map_err(|error| format!("{file}: {error}"));
    let jobs = tiers::assign(&read(table)?, programs::find_tests(&read(messages)?));
    let jobs = jobs.map_err(|error| format!("{table}: {error}"))?;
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
        println!("{} {}", job.tier.name(), job.test.name);
    }
    Ok(())
}

fn run(mut jobs: Vec<Job>, file: &str, repeats: Option<usize>) -> Result<(), String> {
    let selection = io::read_to_string(io::stdin()).map_err(|error| error.to_string())?;
    let names: HashSet<_> = selection.split_whitespace().collect();
    jobs.retain(|job| names.contains(job.test.name.as_str()));
    let mut results = execution::run_all(&jobs, repeats);
    report::print_slowest(&mut results);
    report::write_results(&results, Path::new(file)).map_err(|error| format!("{file}: {error}"))
}
