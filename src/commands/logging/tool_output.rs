//! The log of a command-line tool, on standard error.
//!
//! When a tool runs under its short name, not as one of Kafka's scripts, a warning that its retries
//! repeat is written only once. A warning that only duplicates the final error is left out.

use std::collections::BTreeMap;
use std::io;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::Context;

use super::line::{Format, Line};
use super::output::write_line;
use barnabas_client::RETURNED_ERROR_EVENT;
use barnabas_os::clock;
use barnabas_tool_support::outcome;

/// A warning that has not occurred for this long is written again, as part of another outage.
const QUIET_TIME: Duration = Duration::from_secs(120);
/// The most warnings that are remembered. At this number, all are forgotten.
const REMEMBERED_MAX: usize = 1024;

#[derive(Default)]
pub(super) struct ToolOutput {
    /// When each warning last occurred.
    warnings: Mutex<BTreeMap<String, Instant>>,
}

impl ToolOutput {
    /// Stores the time of a warning, and returns whether it repeats a recent one.
    fn note_warning(&self, line: &Line) -> bool {
        let mut warnings = self.warnings.lock();
        let now = clock::now();
        if warnings.len() >= REMEMBERED_MAX {
            warnings.clear();
        }
        let last = warnings.insert(line.render(Format::Text, ""), now);
        last.is_some_and(|last| now - last < QUIET_TIME)
    }
}

impl<S: Subscriber> Layer<S> for ToolOutput {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let line = Line::of_event(event);
        let is_redundant = outcome::is_plain()
            && line.level == Level::WARN
            && (event.metadata().name() == RETURNED_ERROR_EVENT || self.note_warning(&line));
        if !is_redundant {
            write_line(io::stderr(), &line, Format::Text);
        }
    }
}
