//! Logging to standard output in the format of Kafka: `[time] LEVEL message (logger)`.

use std::fmt;

use tracing::{Event, Subscriber};
use tracing_subscriber::filter::Targets;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::reload;
use tracing_subscriber::util::SubscriberInitExt;

use crate::os::log_levels;

/// The default log levels. openraft would log every election and append, and each failed request
/// as an error. The quorum logs failures itself.
const DEFAULT_FILTER: &str =
    "info,openraft=error,openraft::replication=off,openraft::core::raft_core=off";

/// Starts logging with the levels in `BARNABAS_LOG`, such as `info,barnabas::net=debug`.
pub(crate) fn initialize() {
    let chosen = std::env::var("BARNABAS_LOG").unwrap_or_default();
    let (chosen, targets) = match chosen.parse::<Targets>() {
        Ok(targets) if !chosen.is_empty() => (chosen, targets),
        Ok(_) | Err(_) => (
            DEFAULT_FILTER.to_owned(),
            DEFAULT_FILTER.parse().unwrap_or_default(),
        ),
    };
    let (filter, handle) = reload::Layer::new(targets);
    let lines = tracing_subscriber::fmt::layer()
        .with_ansi(false)
        .event_format(LogLine);
    // `try_init` fails only if logging was already started, and this function is called once.
    let _ = tracing_subscriber::registry()
        .with(filter)
        .with(lines)
        .try_init();
    log_levels::initialize(&chosen, move |filter| {
        // The filter exists until the process ends, so replacing it does not fail.
        let _ = handle.reload(filter);
    });
}

/// Starts logging for a command-line tool: warnings on standard error.
pub(crate) fn initialize_for_tools() {
    let lines = tracing_subscriber::fmt::layer()
        .with_ansi(false)
        .with_writer(std::io::stderr)
        .event_format(LogLine);
    let targets: Targets = "warn".parse().unwrap_or_default();
    let _ = tracing_subscriber::registry()
        .with(targets)
        .with(lines)
        .try_init();
}

struct LogLine;

impl<S, N> FormatEvent<S, N> for LogLine
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(
        &self,
        context: &FmtContext<'_, S, N>,
        mut out: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        out.write_char('[')?;
        SystemTime.format_time(&mut out)?;
        let meta = event.metadata();
        write!(out, "] {} ", meta.level())?;
        context.format_fields(out.by_ref(), event)?;
        writeln!(out, " ({})", meta.target())
    }
}
