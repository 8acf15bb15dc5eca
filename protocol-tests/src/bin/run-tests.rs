//! The runner of `scripts/test`: `run-tests CARGO_MESSAGES RESULTS [quick | NAME...]`.
//!
//! It runs the tests of the programs in the file with cargo's JSON messages: all that have no
//! result yet, the quick ones, or those whose names contain one of the given words. It appends their
//! results to the second file.

use std::path::Path;
use std::process::ExitCode;
use std::{env, fs};

use protocol_tests::runner;

fn main() -> ExitCode {
    let arguments: Vec<String> = env::args().skip(1).collect();
    match run(&arguments) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(message) => {
            eprintln!("run-tests: {message}");
            ExitCode::from(2)
        }
    }
}

/// Returns whether no test has failed.
fn run(arguments: &[String]) -> Result<bool, String> {
    let [messages, results_file, words @ ..] = arguments else {
        return Err("the arguments are CARGO_MESSAGES RESULTS [quick | NAME...]".to_owned());
    };
    let messages = fs::read_to_string(messages).map_err(|error| format!("{messages}: {error}"))?;
    let mut tests = runner::find_tests(&messages);
    if words.is_empty() || words == ["quick"] {
        if let Some(entry) = runner::unused_entries(&tests).first() {
            return Err(format!("no test matches {entry} in src/runner/shares.rs"));
        }
        tests.retain(|test| words.is_empty() || runner::is_quick(test));
        let results = fs::read_to_string(results_file).unwrap_or_default();
        let finished = runner::finished_tests(&results);
        tests.retain(|test| !finished.contains(test.name.as_str()));
    } else {
        let is_unknown = |word: &&String| !tests.iter().any(|test| test.name.contains(*word));
        if let Some(word) = words.iter().find(is_unknown) {
            return Err(format!("the name of no test contains {word}"));
        }
        tests.retain(|test| words.iter().any(|word| test.name.contains(word)));
    }
    let mut results = runner::run_all(tests);
    runner::print_slowest(&mut results);
    runner::write_results(&results, Path::new(results_file))
        .map_err(|error| format!("{results_file}: {error}"))?;
    Ok(!results.iter().any(|result| result.has_failed()))
}
