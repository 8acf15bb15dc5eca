//! Prints the results of tests.

use std::cmp::Reverse;
use std::fs::File;
use std::io::{self, Write};
use std::path::Path;
use std::time::Duration;

use super::tiers::Job;

const SLOWEST_SHOWN: usize = 20;

/// How much of the output of a failed test the summary repeats.
const EXCERPT_LINES: usize = 30;
const EXCERPT_WIDTH: usize = 240;

/// Begins each line of an excerpt in the file of results.
const INDENT: &str = "    ";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Passed,
    /// The test has passed in its second run. The output is that of the first.
    Unsteady,
    Failed,
    /// The test could not run, for this reason.
    Skipped(String),
}

pub(crate) struct TestResult {
    pub(crate) job: Job,
    pub(crate) outcome: Outcome,
    pub(crate) wall: Duration,
    /// The CPU time of the test and of the programs that it has started, without containers.
    pub(crate) cpu: Duration,
    pub(crate) output: String,
}

impl TestResult {
    pub(crate) fn has_failed(&self) -> bool {
        self.outcome == Outcome::Failed
    }

    /// Prints one line, and then the output of a failed test or the notes of another one.
    pub(crate) fn print(&self) {
        let name = &self.job.name;
        println!("{:7} {} {name}", self.outcome.word(), self.times());
        // In the other programs, such lines come from expected panics and from tests of the notes.
        let has_notes = name.starts_with("protocol::");
        let is_shown = |line: &&str| self.has_failed() || has_notes && line.starts_with("note: ");
        for line in self.output.lines().filter(is_shown) {
            println!("    {line}");
        }
    }

    /// The output from the first panic on, or else its end. Some CI systems keep only the end of a log.
    fn excerpt(&self) -> String {
        let lines: Vec<_> = self.output.lines().collect();
        let panic = lines.iter().position(|line| line.contains("panicked at"));
        let first = panic.unwrap_or_else(|| lines.len().saturating_sub(EXCERPT_LINES));
        let shown = lines[first..].iter().take(EXCERPT_LINES);
        shown
            .map(|line| format!("{INDENT}{line:.EXCERPT_WIDTH$}\n"))
            .collect()
    }

    fn times(&self) -> String {
        let wall = self.wall.as_secs_f64();
        let cpu = self.cpu.as_secs_f64();
        format!("{wall:6.1} s {cpu:6.1} s CPU ")
    }
}

impl Outcome {
    fn word(&self) -> &'static str {
        match self {
            Self::Passed => "passed",
            Self::Unsteady => "unsteady",
            Self::Failed => "failed",
            Self::Skipped(_) => "skipped",
        }
    }
}

pub(crate) fn print_slowest(results: &mut [TestResult]) {
    results.sort_by_key(|result| Reverse(result.wall));
    println!("\n=== the slowest tests");
    for result in results.iter().take(SLOWEST_SHOWN) {
        println!("{} {}", result.times(), result.job.name);
    }
    let cpu: Duration = results.iter().map(|result| result.cpu).sum();
    println!("All tests took {} s of CPU time.", cpu.as_secs());
}

/// Appends a line for each test to the file from which `scripts/test` makes its summary: `passed`,
/// `unsteady`, `failed` or `skipped`, a colon, the name, and the reason of a skipped test. An indented
/// excerpt of its output follows the line of an unsteady or failed test.
pub(crate) fn write_results(results: &[TestResult], file: &Path) -> io::Result<()> {
    let line = |result: &TestResult| {
        let head = format!("{}: {}", result.outcome.word(), result.job.name);
        match &result.outcome {
            Outcome::Skipped(reason) => format!("{head}: {reason}\n"),
            Outcome::Failed | Outcome::Unsteady => format!("{head}\n{}", result.excerpt()),
            Outcome::Passed => format!("{head}\n"),
        }
    };
    let lines: String = results.iter().map(line).collect();
    let mut file = File::options().append(true).create(true).open(file)?;
    file.write_all(lines.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::programs::Test;
    use crate::tiers::Tier;

    impl TestResult {
        pub(crate) fn of(tier: Tier, outcome: Outcome, output: &str) -> Self {
            let job = Job::new(Test::at("a"));
            Self {
                job: Job { tier, ..job },
                outcome,
                wall: Duration::ZERO,
                cpu: Duration::ZERO,
                output: output.to_owned(),
            }
        }
    }

    #[test]
    fn every_outcome_has_a_line_and_a_failure_keeps_its_panic() {
        let output = "before\nthread panicked at x\npassed: b\n";
        let skipped = Outcome::Skipped("no disk".to_owned());
        let outcomes = [Outcome::Passed, Outcome::Unsteady, Outcome::Failed, skipped];
        let results = outcomes.map(|it| TestResult::of(Tier::Second, it, output));
        let file = tempfile::NamedTempFile::new().unwrap();
        write_results(&results, file.path()).unwrap();
        let panic = "    thread panicked at x\n    passed: b\n";
        assert_eq!(
            std::fs::read_to_string(file.path()).unwrap(),
            format!(
                "passed: p::a\nunsteady: p::a\n{panic}failed: p::a\n{panic}skipped: p::a: no disk\n"
            )
        );
    }
}
