//! The sections of the report on a failed test. Each is a few lines, however large the cluster is.
//!
//! - `topics`: the number of records in each topic.
//! - `groups`: where each group has started, and its lag.
//! - `refusals`: the requests that got an error.
//! - `remarks`: stopped nodes, the clock, and other states of the whole cluster.

pub(super) mod groups;
pub(super) mod refusals;
pub(super) mod remarks;
pub(super) mod topics;

use barnabas_base::units::counted;

/// The most records that are counted in one range of offsets, since counting scans the log.
const COUNT_MAX: u64 = 100_000;
/// The most characters of a name that a client has chosen freely.
const NAME_CHARS_MAX: usize = 100;

/// Keeps the first `max` lines, and adds one with the number of the others.
pub(super) fn limit_lines(mut lines: Vec<String>, max: usize) -> Vec<String> {
    if lines.len() > max {
        let others = lines.len() - max;
        lines.truncate(max);
        lines.push(format!("and {others} more"));
    }
    lines
}

/// A group id or client id in quotes, escaped and of a limited length.
pub(super) fn quoted(name: &str) -> String {
    let beginning = String::from_iter(name.chars().take(NAME_CHARS_MAX));
    let ellipsis = if beginning == name { "" } else { "..." };
    format!("{beginning:?}{ellipsis}")
}

/// A number of records, or its lower bound if the counting may have stopped early.
fn records(count: u64) -> String {
    let text = counted(usize::try_from(count).unwrap_or(usize::MAX), "record");
    if count >= COUNT_MAX {
        format!("at least {text}")
    } else {
        text
    }
}
