//! How far the console producer has come with its input. After a failure, it names the lines to
//! send again, so that a repetition writes no record twice.

use std::fmt;

use barnabas_client::producer::Results;

/// The most ranges of lines that are kept and printed for one kind of result.
const RANGES_MAX: usize = 200;

/// The results of the lines that were read. Their numbers begin with 1.
#[derive(Default)]
pub(super) struct InputProgress {
    /// The last line that was read.
    current_line: u64,
    /// Whether the current line has neither been skipped nor reached the producer.
    is_current_open: bool,
    written: u64,
    failed: LineSet,
    /// The lines that were sent but not acknowledged.
    doubtful: LineSet,
    /// The last line that is or may be stored.
    last_stored: u64,
    last_failed: u64,
}

impl InputProgress {
    /// Returns the number of a line that was just read.
    pub(super) fn begin_line(&mut self) -> u64 {
        self.current_line += 1;
        self.is_current_open = true;
        self.current_line
    }

    /// Notes that the current line was skipped or has reached the producer.
    pub(super) fn end_line(&mut self) {
        self.is_current_open = false;
    }

    pub(super) fn add(&mut self, results: &Results) {
        for batch in &results.acknowledged {
            self.written += batch.records.len() as u64;
            self.last_stored = self.last_stored.max(last_of(&batch.records));
        }
        // The batches of all partitions are added at once, because only together do their lines
        // form long ranges.
        let lines = |may_be_stored| {
            let batches = results
                .failed
                .iter()
                .filter(|it| it.may_be_stored == may_be_stored);
            Vec::from_iter(batches.flat_map(|it| it.records.iter().copied()))
        };
        let doubtful = lines(true);
        self.doubtful.add(&doubtful);
        self.last_stored = self.last_stored.max(last_of(&doubtful));
        let failed = lines(false);
        self.failed.add(&failed);
        self.last_failed = self.last_failed.max(last_of(&failed));
    }

    fn has_failures(&self) -> bool {
        self.failed.count + self.doubtful.count > 0
    }

    /// What the user needs to know at the end. It is `None` if the tool has read no line, or has
    /// written all its input.
    pub(super) fn summary(&self, has_read_all: bool) -> Option<String> {
        if self.current_line == 0 || (has_read_all && !self.has_failures()) {
            return None;
        }
        let mut sentences = vec![match self.written {
            1 => "1 record was written.".to_owned(),
            count => format!("{count} records were written."),
        }];
        for (lines, result) in [
            (&self.failed, "failed"),
            (&self.doubtful, "may or may not have been written"),
        ] {
            match lines.count {
                0 => {}
                1 => sentences.push(format!("1 record {result}: line {lines}.")),
                count => sentences.push(format!("{count} records {result}: lines {lines}.")),
            }
        }
        if !has_read_all {
            let line = self.first_line_of_rest();
            sentences.push(format!(
                "Stopped at line {line}; nothing from that line on was written."
            ));
        }
        Some(sentences.join(" "))
    }

    /// The line from which on nothing is stored.
    fn first_line_of_rest(&self) -> u64 {
        if self.last_failed > self.last_stored {
            self.last_stored + 1
        } else {
            self.current_line + u64::from(!self.is_current_open)
        }
    }
}

fn last_of(lines: &[u64]) -> u64 {
    lines.iter().max().copied().unwrap_or(0)
}

/// Counts lines, and keeps the lowest of them.
#[derive(Default)]
struct LineSet {
    count: u64,
    /// The first and the last line of each range, in ascending order.
    ranges: Vec<(u64, u64)>,
    /// The lowest line that was dropped. No higher one is kept, so that the list has no gaps.
    first_dropped: Option<u64>,
}

impl LineSet {
    fn add(&mut self, lines: &[u64]) {
        if lines.is_empty() {
            return;
        }
        self.count += lines.len() as u64;
        let end = self.first_dropped.unwrap_or(u64::MAX);
        self.ranges
            .extend(lines.iter().filter(|it| **it < end).map(|it| (*it, *it)));
        self.ranges.sort_unstable();
        self.ranges.dedup_by(|next, previous| {
            let is_adjacent = previous.1 + 1 == next.0;
            if is_adjacent {
                previous.1 = next.1;
            }
            is_adjacent
        });
        if let Some((first, _)) = self.ranges.get(RANGES_MAX) {
            self.first_dropped = Some(*first);
            self.ranges.truncate(RANGES_MAX);
        }
    }
}

impl fmt::Display for LineSet {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut unlisted = self.count;
        for (at, (first, last)) in self.ranges.iter().enumerate() {
            write!(out, "{}{first}", if at == 0 { "" } else { ", " })?;
            if last > first {
                write!(out, "-{last}")?;
            }
            unlisted -= last - first + 1;
        }
        if unlisted > 0 {
            write!(out, " and {unlisted} more")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lines_of_several_partitions_join_and_their_list_is_bounded() {
        let mut lines = LineSet::default();
        lines.add(&[2, 4, 9]);
        lines.add(&[1, 3, 7]);
        assert_eq!(lines.to_string(), "1-4, 7, 9");
        lines.add(&Vec::from_iter((11..2011).step_by(2)));
        assert!(lines.to_string().ends_with(", 403 and 803 more"), "{lines}");
        lines.add(&[8, 3000]);
        assert!(lines.to_string().ends_with(", 403 and 804 more"), "{lines}");
    }
}
