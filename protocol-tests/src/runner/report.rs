//! Prints the results of tests.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Write};
use std::path::Path;
use std::time::Duration;

use super::schedule::Share;

const SLOWEST_SHOWN: usize = 20;

/// How much of the output of a failed test the summary repeats.
const EXCERPT_LINES: usize = 30;
const EXCERPT_WIDTH: usize = 240;

/// Begins each line of an excerpt in the file of results.
const INDENT: &str = "    ";

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Passed,
    Failed,
    /// The test could not run, for this reason.
    Skipped(String),
}

pub struct TestResult {
    pub(super) name: String,
    pub(super) share: Share,
    pub(super) outcome: Outcome,
    pub(super) wall: Duration,
    /// The CPU time of the test and of the programs that it has started, without containers.
    pub(super) cpu: Duration,
    pub(super) output: String,
}

impl TestResult {
    pub fn has_failed(&self) -> bool {
        self.outcome == Outcome::Failed
    }

    /// Prints one line, and then the output of a failed test or the notes of another one.
    pub(super) fn print(&self) {
        println!("{:7} {} {}", self.outcome.word(), self.times(), self.name);
        // In the other programs, such lines come from expected panics and from tests of the notes.
        let has_notes = self.name.starts_with("protocol::");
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
        let (wall, cpu) = (self.wall.as_secs_f64(), self.cpu.as_secs_f64());
        format!("{wall:6.1} s {cpu:6.1} s CPU ")
    }
}

impl Outcome {
    fn word(&self) -> &'static str {
        match self {
            Self::Passed => "passed",
            Self::Failed => "failed",
            Self::Skipped(_) => "skipped",
        }
    }
}

pub fn print_slowest(results: &mut [TestResult]) {
    results.sort_by_key(|result| Reverse(result.wall));
    println!("\n=== the slowest tests");
    for result in results.iter().take(SLOWEST_SHOWN) {
        let share = match result.share {
            Share::None => "waits",
            Share::OneCore => "one core",
            Share::WholeMachine => "alone",
        };
        println!("{} {share:8}  {}", result.times(), result.name);
    }
    let cpu: Duration = results.iter().map(|result| result.cpu).sum();
    println!("All tests took {} s of CPU time.", cpu.as_secs());
}

/// Appends a line for each test to the file from which `scripts/test` makes its summary: `passed`,
/// `failed` or `skipped`, a colon, the name, and the reason of a skipped test. An indented excerpt of
/// its output follows the line of a failed test.
pub fn write_results(results: &[TestResult], file: &Path) -> io::Result<()> {
    let line = |result: &TestResult| match &result.outcome {
        Outcome::Skipped(reason) => format!("skipped: {}: {reason}\n", result.name),
        Outcome::Failed => format!("failed: {}\n{}", result.name, result.excerpt()),
        Outcome::Passed => format!("passed: {}\n", result.name),
    };
    let lines: String = results.iter().map(line).collect();
    let mut file = File::options().append(true).create(true).open(file)?;
    file.write_all(lines.as_bytes())
}

/// The names in the lines that [`write_results`] has written.
pub fn finished_tests(results: &str) -> BTreeSet<&str> {
    let lines = results.lines().filter(|line| !line.starts_with(INDENT));
    lines.filter_map(|line| line.split(": ").nth(1)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_outcome_counts_as_finished_and_a_failure_keeps_its_panic() {
        let result = |(name, outcome): (&str, Outcome)| TestResult {
            name: name.to_owned(),
            share: Share::OneCore,
            outcome,
            wall: Duration::ZERO,
            cpu: Duration::ZERO,
            output: "before\nthread panicked at x\npassed: a::e\n".to_owned(),
        };
        let skipped = Outcome::Skipped("a::d: no disk".to_owned());
        let results = [
            ("a::a", Outcome::Passed),
            ("a::b", Outcome::Failed),
            ("a::c", skipped),
        ];
        let file = tempfile::NamedTempFile::new().unwrap();
        write_results(&results.map(result), file.path()).unwrap();
        let text = std::fs::read_to_string(file.path()).unwrap();
        assert_eq!(finished_tests(&text), ["a::a", "a::b", "a::c"].into());
        let failure = "failed: a::b\n    thread panicked at x\n    passed: a::e\nskipped";
        assert!(text.contains(failure), "{text}");
    }
}
