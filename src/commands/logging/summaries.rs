//! Replaces a flood of lines with a summary, so that no client can fill the log.
//!
//! Of the lines of one kind, only the first ones in each period are written. The others are
//! counted, and one line at the end of the period has their number and a few of their subjects.
//!
//! The subject of a line is the value of one of the fields in `SUBJECTS`, such as a partition.
//! Lines with a subject are of one kind if they have the same message; other lines if they come
//! from the same place in the code. A line with the field `data_at_risk` is never repeated, so its
//! summary lists all subjects. The audit log has summaries of its own.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use tracing::Level;

use super::line::{Line, Value};
use barnabas_base::examples::{Examples, complete_lists};
use barnabas_security::audit;

const PERIOD: Duration = Duration::from_secs(5);

/// The fields that name a subject, each with the number of lines that are written per period.
/// Groups get more, because each has a reason of its own to rebalance, whereas many partitions
/// change for one reason.
const SUBJECTS: [(&str, usize); 7] = [
    ("partition", 10),
    ("topic", 10),
    ("transactional_id", 10),
    ("group", 50),
    ("file", 10),
    // The text of a fault has the path of its file.
    ("fault", 10),
    // A client can cause one closed connection after another.
    ("cause", 100),
];

/// The number of lines per period that are written for a log statement without a subject.
const OTHER_LINES_MAX: usize = 100;

/// The current period of each kind of line.
#[derive(Debug, Default)]
pub(super) struct Summaries(BTreeMap<LineKind, Period>);

/// Lines of the same kind share one limit and one summary.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct LineKind {
    level: Level,
    logger: &'static str,
    /// The message of a line with a subject, and otherwise its place in the code.
    origin: String,
}

/// The lines of one kind in the current period.
#[derive(Debug)]
struct Period {
    /// The message of the first line, which the summary repeats.
    message: String,
    end: Instant,
    written: usize,
    omitted: Examples,
    /// All omitted subjects, if their data is at risk.
    at_risk: BTreeSet<String>,
}

/// The subject of a line, and the number of such lines that a period admits.
fn subject_of(line: &Line) -> Option<(&str, usize)> {
    SUBJECTS.iter().find_map(|(subject, lines_max)| {
        let (_, value) = line.fields.iter().find(|(name, _)| name == subject)?;
        Some((value.as_str(), *lines_max))
    })
}

impl Summaries {
    /// Counts a line, and returns whether it is to be written. `place` is the location of the log
    /// statement in the code. The caller must first call `take_due`.
    pub(super) fn admit(&mut self, line: &Line, place: &str, now: Instant) -> bool {
        let (origin, subject, lines_max) = match subject_of(line) {
            Some((subject, lines_max)) => (&*line.message, subject, lines_max),
            None if line.logger == audit::LOGGER => return true,
            None => {
                let peer = line.fields.iter().find(|(name, _)| *name == "peer");
                let first = peer.or_else(|| line.fields.first());
                (place, first.map_or("", |it| it.1.as_str()), OTHER_LINES_MAX)
            }
        };
        let kind = LineKind {
            level: line.level,
            logger: line.logger,
            origin: origin.to_owned(),
        };
        let period = self.0.entry(kind).or_insert_with(|| Period {
            message: line.message.clone(),
            end: now + PERIOD,
            written: 0,
            omitted: Examples::default(),
            at_risk: BTreeSet::new(),
        });
        let is_written = period.written < lines_max;
        if is_written {
            period.written += 1
        } else {
            period.omitted.add(subject)
        }
        if !is_written && line.fields.iter().any(|(name, _)| *name == "data_at_risk") {
            period.at_risk.insert(subject.to_owned());
        }
        is_written
    }

    /// The time at which the next summary is due, if a line was omitted.
    pub(super) fn next_due(&self) -> Option<Instant> {
        let with_summary = self.0.values().filter(|it| it.omitted.count() > 0);
        with_summary.map(|period| period.end).min()
    }

    /// Removes the periods that have ended, and returns their summaries.
    pub(super) fn take_due(&mut self, now: Instant) -> Vec<Line> {
        let ended = self.0.extract_if(.., |_, period| period.end <= now);
        let ended = ended.filter(|(_, period)| period.omitted.count() > 0);
        let mut summaries = Vec::new();
        for (kind, period) in ended {
            let message = &period.message;
            let lists = if period.at_risk.is_empty() {
                vec![period.omitted.to_string()]
            } else {
                complete_lists(&period.at_risk)
            };
            summaries.extend(lists.into_iter().map(|names| Line {
                fields: vec![
                    (
                        "omitted",
                        Value::Literal(period.omitted.count().to_string()),
                    ),
                    ("names", Value::String(names)),
                ],
                ..Line::new(kind.level, kind.logger, format_args!("summary: {message}"))
            }));
        }
        summaries
    }

    /// Ends all periods early, and returns their summaries.
    pub(super) fn take_all(&mut self, now: Instant) -> Vec<Line> {
        self.take_due(now + PERIOD)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::line::Format;
    use barnabas_os::clock;

    fn line(message: &str, field: &'static str, index: usize) -> Line {
        Line {
            fields: vec![(field, Value::Formatted(format!("t-{index}")))],
            ..Line::new(Level::INFO, "a", message)
        }
    }

    #[test]
    fn ten_thousand_partitions_give_ten_lines_and_a_summary() {
        let mut summaries = Summaries::default();
        let now = clock::now();
        let moved = |index| line("moved", "partition", index);
        let written = (0..10_000).filter(|index| summaries.admit(&moved(*index), "", now));
        assert_eq!(written.count(), 10);
        assert!(summaries.admit(&line("another message", "partition", 0), "", now));
        assert_eq!(summaries.next_due(), Some(now + PERIOD));
        assert_eq!(summaries.take_due(now + PERIOD / 2), []);

        let due = summaries.take_due(now + PERIOD);
        let due: Vec<_> = due.iter().map(|it| it.render(Format::Text, "T")).collect();
        let names = "t-10, t-11, t-12, t-13, t-14 and 9985 more";
        let expected = format!("[T] INFO summary: moved omitted=9990 names=\"{names}\" (a)\n");
        assert_eq!(due, [expected]);
        assert!(summaries.0.is_empty(), "nothing is kept of an ended period");
        assert!(summaries.admit(&moved(0), "", now + PERIOD));
    }

    #[test]
    fn every_partition_whose_data_is_at_risk_is_named() {
        let mut summaries = Summaries::default();
        let now = clock::now();
        for index in 0..1010 {
            let mut lost = line("lost", "partition", index);
            lost.fields
                .push(("data_at_risk", Value::Literal("true".to_owned())));
            assert_eq!(summaries.admit(&lost, "", now), index < 10);
        }
        let lines = summaries.take_all(now);
        let names = lines
            .iter()
            .flat_map(|it| it.fields[1].1.as_str().split(", "));
        assert_eq!((lines.len(), BTreeSet::from_iter(names).len()), (4, 1000));
    }

    #[test]
    fn few_lines_and_those_of_the_audit_log_need_no_timer() {
        let mut summaries = Summaries::default();
        let now = clock::now();
        let change = |index| Line {
            logger: audit::LOGGER,
            ..line("created", "resource", index)
        };
        assert!((0..1000).all(|index| summaries.admit(&change(index), "", now)));
        assert!((0..50).all(|index| summaries.admit(&line("begins", "group", index), "", now)));
        assert_eq!(summaries.next_due(), None);
    }

    #[test]
    fn lines_without_a_subject_are_limited_whatever_their_text() {
        let mut summaries = Summaries::default();
        let now = clock::now();
        let asked = |index| line(&format!("asked for {index}"), "peer", index);
        let written = (0..1000).filter(|index| summaries.admit(&asked(*index), "here", now));
        assert_eq!(written.count(), 100);
        assert!(summaries.admit(&asked(0), "there", now));
        assert_eq!(summaries.take_all(now)[0].fields[0].1.as_str(), "900");
    }
}
