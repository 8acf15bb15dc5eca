//! Shows the progress: a bar on a terminal, and otherwise a line from time to time.

use std::collections::BTreeSet;
use std::io::{self, IsTerminal, Write};
use std::time::{Duration, Instant};

use crossterm::terminal::{self, Clear, ClearType};

use barnabas_base::units::{counted, number, short_bytes, time};
use barnabas_os::clock;
use barnabas_tool_support::output::print_line;

/// The time between two plain lines.
const LINE_INTERVAL: Duration = Duration::from_secs(5);

/// The limits for the width of the bar.
const BAR_MIN: usize = 10;
const BAR_MAX: usize = 40;

/// The width of a terminal that reports none.
const DEFAULT_COLUMNS: usize = 80;

/// The number of partitions and bytes in a plan, and how many of them are done.
#[derive(Clone, Copy, Default)]
pub(super) struct Status {
    pub(super) partitions: usize,
    pub(super) finished: usize,
    pub(super) bytes: f64,
    pub(super) copied: f64,
}

pub(super) struct Progress {
    is_terminal: bool,
    /// Whether the bar is currently drawn on the terminal's last line.
    has_bar: bool,
    /// The time and the copied bytes of the first status, which may include those of earlier runs.
    start: Option<(Instant, f64)>,
    printed_at: Option<Instant>,
    /// The brokers and partitions whose obstacles were printed and still apply.
    noted: BTreeSet<String>,
}

impl Progress {
    pub(super) fn new() -> Self {
        let is_dumb = std::env::var_os("TERM").is_some_and(|it| it == "dumb");
        Self {
            is_terminal: io::stdout().is_terminal() && !is_dumb,
            has_bar: false,
            start: None,
            printed_at: None,
            noted: BTreeSet::new(),
        }
    }

    /// Redraws the bar on a terminal. Otherwise prints a line every `LINE_INTERVAL` and at the end.
    pub(super) fn show(&mut self, status: Status) {
        let now = clock::now();
        let (started_at, copied_before) = *self.start.get_or_insert((now, status.copied));
        let seconds = now.duration_since(started_at).as_secs_f64();
        let rate = (seconds >= 1.0).then(|| (status.copied - copied_before) / seconds);
        let text = status.text(rate);
        let is_due = self.printed_at.is_none_or(|at| now >= at + LINE_INTERVAL);
        if self.is_terminal {
            let columns = terminal::size()
                .ok()
                .map(|(columns, _)| usize::from(columns));
            let columns = columns.filter(|it| *it > 0).unwrap_or(DEFAULT_COLUMNS);
            redraw(&with_bar(status.share(), &text, columns));
            self.has_bar = true;
        } else if is_due || status.finished == status.partitions {
            print_line(text);
            self.printed_at = Some(now);
        }
    }

    /// Prints a line above the bar.
    pub(super) fn note(&mut self, line: &str) {
        if std::mem::take(&mut self.has_bar) {
            redraw("");
        }
        print_line(line);
    }

    /// Takes (subject, message) pairs, and prints a warning for each subject that the previous call
    /// did not have.
    pub(super) fn note_obstacles(&mut self, obstacles: Vec<(String, String)>) {
        let noted = std::mem::take(&mut self.noted);
        for (subject, line) in obstacles {
            if !noted.contains(&subject) && !self.noted.contains(&subject) {
                self.note(&format!("warning: {line}"));
            }
            self.noted.insert(subject);
        }
    }

    /// Ends the line of the bar, and resets the state for the next plan.
    pub(super) fn end(&mut self) {
        if self.has_bar {
            print_line("");
        }
        *self = Self::new();
    }
}

impl Status {
    /// The finished share. Each partition counts as a byte too, so that the share is 1 only at the
    /// end, and advances in a plan without copies.
    fn share(&self) -> f64 {
        (self.copied + self.finished as f64) / (self.bytes + self.partitions as f64)
    }

    /// The status as a line. `rate` is the copied bytes per second, if already known.
    fn text(&self, rate: Option<f64>) -> String {
        let mut text = format!(
            "{} %  {} of {}",
            (self.share() * 100.0).floor(),
            number(self.finished as f64),
            counted(self.partitions, "partition")
        );
        if self.bytes > 0.0 {
            text += &format!(
                "  {} of {}",
                short_bytes(self.copied),
                short_bytes(self.bytes)
            );
        }
        if let Some(rate) = rate.filter(|rate| *rate > 0.0 && self.copied < self.bytes) {
            let left = time(((self.bytes - self.copied) / rate).ceil());
            text += &format!("  {}/s  {left} left", short_bytes(rate));
        }
        text
    }
}

/// Puts a bar before `text`, and cuts the line so that it does not wrap. The bar is `BAR_MIN` wide
/// on a default terminal, and grows with the terminal up to `BAR_MAX`.
fn with_bar(share: f64, text: &str, columns: usize) -> String {
    let width = columns
        .saturating_sub(DEFAULT_COLUMNS - BAR_MIN)
        .clamp(BAR_MIN, BAR_MAX);
    let cells = (1..=width).map(|at| {
        if at as f64 <= share * width as f64 {
            '#'
        } else {
            '-'
        }
    });
    let line = format!("[{}] {text}", cells.collect::<String>());
    line.chars().take(columns - 1).collect()
}

/// Overwrites the terminal's current line.
fn redraw(line: &str) {
    let mut out = io::stdout().lock();
    // Write errors are ignored, so that the moves continue if the terminal is gone.
    let _ = write!(out, "\r{line}{}", Clear(ClearType::UntilNewLine)).and_then(|()| out.flush());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bar_fits_a_terminal_of_any_width() {
        let status = Status {
            partitions: 8,
            finished: 3,
            bytes: 4e9,
            copied: 2.01e9,
        };
        let text = status.text(Some(50e6));
        assert_eq!(
            with_bar(status.share(), &text, 80),
            "[#####-----] 50 %  3 of 8 partitions  2.01 GB of 4 GB  50 MB/s  40 s left"
        );
        assert!((1..200).all(|columns| with_bar(0.5, &text, columns).len() < columns));
    }
}
