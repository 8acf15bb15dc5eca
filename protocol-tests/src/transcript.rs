//! The steps of a test with the output of each, as text that can be compared and stored.

use std::fmt::Write as _;

/// Steps in the order in which they ran. Outputs must be free of ports, paths, ids and times.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Transcript {
    entries: Vec<Entry>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Entry {
    step: String,
    output: String,
}

impl Transcript {
    /// Appends a step. With `PROTOCOL_TESTS_SHOW`, it is also printed.
    pub fn push(&mut self, step: impl Into<String>, output: impl Into<String>) {
        let step = step.into();
        let output = output.into();
        if std::env::var_os("PROTOCOL_TESTS_SHOW").is_some() {
            println!("{step}\n{output}");
        }
        self.entries.push(Entry { step, output });
    }

    /// Removes the last step and returns its output, for a test that compares it in another way.
    pub fn pop(&mut self) -> String {
        self.entries.pop().expect("there is a step").output
    }

    pub(crate) fn map_outputs(&mut self, change: impl Fn(&str) -> String) {
        for entry in &mut self.entries {
            entry.output = change(&entry.output);
        }
    }

    pub(crate) fn steps(&self) -> impl Iterator<Item = &str> {
        self.entries.iter().map(|entry| entry.step.as_str())
    }

    pub(crate) fn outputs(&self) -> impl Iterator<Item = &str> {
        self.entries.iter().map(|entry| entry.output.as_str())
    }

    /// Fails unless Apache Kafka's transcript has the same steps with the same outputs.
    #[track_caller]
    pub fn assert_same_as(&self, kafka: &Self) {
        let pairs = self.entries.iter().zip(&kafka.entries);
        let differing = pairs.filter(|(ours, theirs)| ours != theirs);
        let differences: Vec<_> = differing.map(describe_difference).collect();
        let count = differences.len();
        let all = self.entries.len();
        assert!(
            count == 0,
            "{count} of {all} steps differ\n{}",
            differences.join("\n")
        );
        assert_eq!(all, kafka.entries.len(), "the numbers of steps");
        assert!(all > 0, "there is no step to compare");
    }

    /// Returns a line `> step` for each step, followed by a line `| text` for each of its output.
    pub(crate) fn to_text(&self) -> String {
        let mut text = String::new();
        for entry in &self.entries {
            writeln!(text, "> {}", escape(&entry.step)).expect("a string takes it");
            for line in entry.output.split('\n') {
                let gap = if line.is_empty() { "" } else { " " };
                writeln!(text, "|{gap}{}", escape(line)).expect("a string takes it");
            }
        }
        text
    }

    /// Parses the result of [`Self::to_text`].
    pub(crate) fn from_text(text: &str) -> Option<Self> {
        let mut steps: Vec<(String, Vec<String>)> = Vec::new();
        for line in text.lines() {
            if let Some(step) = line.strip_prefix("> ") {
                steps.push((unescape(step)?, Vec::new()));
            } else {
                let line = if line == "|" { "| " } else { line };
                let (_, output) = steps.last_mut()?;
                output.push(unescape(line.strip_prefix("| ")?)?);
            }
        }
        let entries = steps.into_iter().map(|(step, lines)| Entry {
            step,
            output: lines.join("\n"),
        });
        Some(Self {
            entries: entries.collect(),
        })
    }
}

/// Shows both outputs from shortly before their first different line on.
fn describe_difference((ours, theirs): (&Entry, &Entry)) -> String {
    let pairs = ours.output.lines().zip(theirs.output.lines());
    let skipped = pairs.take_while(|(a, b)| a == b).count().saturating_sub(3);
    let part = |entry: &Entry| {
        let lines = entry.output.lines().skip(skipped).take(40);
        lines.collect::<Vec<_>>().join("\n")
    };
    let mut step = ours.step.clone();
    if ours.step != theirs.step {
        step += &format!("\nin place of {}", theirs.step);
    }
    format!(
        "{step}\n--- Apache Kafka, from line {0} on:\n{1}\n--- Barnabas, from line {0} on:\n{2}\n",
        skipped + 1,
        part(theirs),
        part(ours)
    )
}

/// Replaces backslashes, and control characters other than tabs, by `\xNN`.
pub(crate) fn escape(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for sign in text.chars() {
        if sign == '\\' || (sign.is_ascii_control() && sign != '\t') {
            write!(escaped, "\\x{:02x}", u32::from(sign)).expect("a string takes it");
        } else {
            escaped.push(sign);
        }
    }
    escaped
}

/// Reverses [`escape`].
pub(crate) fn unescape(escaped: &str) -> Option<String> {
    let mut parts = escaped.split('\\');
    let mut text = parts.next()?.to_owned();
    for part in parts {
        let (code, rest) = part.strip_prefix('x')?.split_at_checked(2)?;
        text.push(u8::from_str_radix(code, 16).ok()?.into());
        text.push_str(rest);
    }
    Some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn transcript(entries: &[(&str, &str)]) -> Transcript {
        let mut transcript = Transcript::default();
        for (step, output) in entries {
            transcript.push(*step, *output);
        }
        transcript
    }

    #[test]
    fn any_output_is_read_back_unchanged() {
        let written = transcript(&[
            ("two\nlines", ""),
            ("", "\n\n"),
            ("c", "> d\n| e\r\n\tü \\x41\0 "),
        ]);
        assert_eq!(Transcript::from_text(&written.to_text()), Some(written));
    }

    #[test]
    #[should_panic(expected = "1 of 2 steps differ\nb\n")]
    fn another_output_is_a_difference() {
        transcript(&[("a", "1"), ("b", "2")]).assert_same_as(&transcript(&[("a", "1"), ("b", "")]));
    }

    #[test]
    #[should_panic(expected = "the numbers of steps")]
    fn a_missing_step_is_a_difference() {
        transcript(&[("a", "1")]).assert_same_as(&transcript(&[("a", "1"), ("b", "2")]));
    }
}
