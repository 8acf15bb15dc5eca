//! The runner of `scripts/test`, for the test programs in a file with cargo's JSON messages.
//!
//! `list` prints the tier and the name of the selected tests. `run` reads such lines, runs their
//! tests, and appends the results to a file. The exit status is 0 even if tests have failed.

use std::collections::HashSet;
use std::path::Path;
use std::process::ExitCode;
use std::{env, fs, io};

use protocol_tests::runner::{self, Job, Tier};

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
    let jobs = runner::assign(&read(table)?, runner::find_tests(&read(messages)?));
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
    for job in runner::select(jobs, &tiers?, words)? {
        println!("{} {}", job.tier.name(), job.test.name);
    }
    Ok(())
}

fn run(mut jobs: Vec<Job>, file: &str, repeats: Option<usize>) -> Result<(), String> {
    let selection = io::read_to_string(io::stdin()).map_err(|error| error.to_string())?;
    let names: HashSet<_> = selection.split_whitespace().collect();
    jobs.retain(|job| names.contains(job.test.name.as_str()));
    let mut results = runner::run_all(&jobs, repeats);
    runner::print_slowest(&mut results);
    runner::write_results(&results, Path::new(file)).map_err(|error| format!("{file}: {error}"))
}
