//! Writes the lines of the log, and the summaries of omitted lines when they are due.

use std::io::{self, Write};
use std::sync::Arc;

use parking_lot::Mutex;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};
use tracing_subscriber::layer::Context;

use super::line::{Format, Line, Value};
use super::summaries::Summaries;
use barnabas_os::stderr::ImpatientStderr;
use barnabas_os::{clock, node_threads};

const LOGGER: &str = "barnabas::cli::logging::output";

/// How long a line waits for a reader of standard error.
const READER_WAIT_MS: u16 = 1000;

/// Where the log of a node goes.
#[derive(Clone, Copy)]
pub enum Stream {
    Stdout,
    /// Lines are dropped while they are not read. Test programs often leave this pipe unread.
    Stderr,
}

/// Writes the log of a node.
#[derive(Clone)]
pub(super) struct NodeOutput(Arc<Shared>);

struct Shared {
    stream: Stream,
    format: Format,
    /// Whether a logger has the level debug, at which none of its lines is omitted.
    has_debug_level: Box<dyn Fn(&str) -> bool + Send + Sync>,
    pending: Mutex<Pending>,
    /// The number of lines that were dropped since the last successful write to standard error.
    dropped: Mutex<u64>,
}

#[derive(Default)]
struct Pending {
    summaries: Summaries,
    /// Whether a thread waits for the next summary. The thread ends with the last one.
    has_thread: bool,
}

impl NodeOutput {
    pub(super) fn new(
        stream: Stream,
        format: Format,
        has_debug_level: impl Fn(&str) -> bool + Send + Sync + 'static,
    ) -> Self {
        Self(Arc::new(Shared {
            stream,
            format,
            has_debug_level: Box::new(has_debug_level),
            pending: Mutex::default(),
            dropped: Mutex::default(),
        }))
    }

    /// Writes the summaries that are not due yet.
    pub(super) fn flush(&self) {
        let mut pending = self.0.pending.lock();
        self.write_all(&pending.summaries.take_all(clock::now()));
    }

    /// Counts a line against the limit of its kind, and returns whether it is to be written.
    /// Summaries that are due are written first. `place` is the location of the log statement in
    /// the code.
    fn admit(&self, line: &Line, place: &str) -> bool {
        if line.level > Level::INFO || (self.0.has_debug_level)(line.logger) {
            return true;
        }
        let mut pending = self.0.pending.lock();
        let now = clock::now();
        self.write_all(&pending.summaries.take_due(now));
        let is_written = pending.summaries.admit(line, place, now);
        if !is_written && !pending.has_thread {
            // A plain thread is used, since the log exists before and after the async runtime. If
            // it cannot be spawned, a later line or the end of the process writes the summary.
            let this = self.clone();
            let thread = std::thread::Builder::new();
            let thread = thread.name("log-summaries".to_owned());
            pending.has_thread = thread.spawn(move || this.write_summaries()).is_ok();
        }
        is_written
    }

    /// The loop of the summary thread: writes each summary when it is due, and ends when none is
    /// left.
    fn write_summaries(&self) {
        loop {
            let mut pending = self.0.pending.lock();
            let now = clock::now();
            self.write_all(&pending.summaries.take_due(now));
            let Some(due) = pending.summaries.next_due() else {
                pending.has_thread = false;
                return;
            };
            drop(pending);
            clock::block_thread(due - now);
        }
    }

    fn write_all(&self, lines: &[Line]) {
        for line in lines {
            match self.0.stream {
                Stream::Stdout => write_line(io::stdout(), line, self.0.format),
                Stream::Stderr => self.write_or_drop(line),
            }
        }
    }

    /// Writes a line to standard error, or drops it if it is not read. Only the first line waits
    /// for a reader; the following ones are dropped at once.
    fn write_or_drop(&self, line: &Line) {
        let mut dropped = self.0.dropped.lock();
        let write = |line: &Line, limit_ms| {
            try_write_line(ImpatientStderr { limit_ms }, line, self.0.format).is_ok()
        };
        if *dropped > 0 {
            let message = format!("{dropped} lines are lost, because standard error was not read");
            if write(&Line::new(Level::WARN, LOGGER, message), 0) {
                *dropped = 0;
            }
        }
        if *dropped > 0 || !write(line, READER_WAIT_MS) {
            *dropped += 1;
        }
    }
}

impl<S: Subscriber> Layer<S> for NodeOutput {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        // After `barnabas dev` has crashed a node, its blocking jobs may still run and fail. These
        // are no real errors, so only panics are logged.
        if node_threads::has_crashed() && !std::thread::panicking() {
            return;
        }
        let mut line = Line::of_event(event);
        if let Some(node) = node_threads::current() {
            let id = Value::Literal(node.id.to_string());
            line.fields.push(("on_node", id));
        }
        if self.admit(&line, event.metadata().name()) {
            self.write_all(&[line]);
        }
    }
}

pub(super) fn write_line(stream: impl Write, line: &Line, format: Format) {
    // Writing fails if the reader has closed the pipe.
    let _ = try_write_line(stream, line, format);
}

/// Writes a line with the current time in one call, so that the lines of threads do not mix.
fn try_write_line(mut stream: impl Write, line: &Line, format: Format) -> io::Result<()> {
    let mut time = String::new();
    // Writing to a string does not fail.
    let _ = SystemTime.format_time(&mut Writer::new(&mut time));
    stream.write_all(line.render(format, &time).as_bytes())
}
