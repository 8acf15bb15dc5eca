//! Logging to standard output in the format of Kafka: `[time] LEVEL message (logger)`.

use std::fmt;
use std::io::Write;

use tracing::{Event, Level, Subscriber, enabled, warn};
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::reload;
use tracing_subscriber::util::SubscriberInitExt;

use super::logger_aliases::with_aliases;
use crate::os::log_levels;

/// The default levels of openraft, which would log every election and append, and each failed
/// request as an error. The quorum logs failures itself.
const OPENRAFT_FILTER: &str =
    "openraft=error,openraft::replication=off,openraft::core::raft_core=off";

/// Starts logging with the levels in `BARNABAS_LOG`, such as `info,barnabas::net=debug`.
pub(crate) fn initialize() {
    let given = std::env::var_os("BARNABAS_LOG").unwrap_or_default();
    let given = given.to_string_lossy();
    let (chosen, ignored) = complete_filter(&given);
    let targets: Targets = chosen.parse().unwrap_or_default();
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
    if ignored.is_empty() {
        return;
    }
    let message = format!(
        "BARNABAS_LOG: ignoring {}; write a level (error, warn, info, debug, trace or off), or a \
         list such as info,barnabas::net=debug",
        ignored.join(", ")
    );
    match enabled!(Level::WARN) {
        true => warn!("{message}"),
        // Writing fails if the reader has closed the pipe.
        false => drop(writeln!(std::io::stderr(), "{message}")),
    }
}

/// Returns a filter with a level for all modules, and the entries of `given` that are not in it.
fn complete_filter(given: &str) -> (String, Vec<&str>) {
    let is_level = |entry: &str| entry.parse::<LevelFilter>().is_ok();
    // Any other single word would be taken as a module, and turn off all others.
    let is_module = |entry: &str| entry.contains("::") || ["barnabas", "openraft"].contains(&entry);
    let entries = given.split(',').map(str::trim).filter(|it| !it.is_empty());
    let (mut entries, ignored): (Vec<&str>, Vec<&str>) = entries.partition(|entry| {
        entry.parse::<Targets>().is_ok()
            && (entry.contains('=') || is_level(entry) || is_module(entry))
    });
    if !entries.iter().any(|entry| is_level(entry)) {
        let names_only_modules = !entries.is_empty() && ignored.is_empty();
        if !entries.iter().any(|entry| entry.starts_with("openraft")) {
            entries.insert(0, OPENRAFT_FILTER);
        }
        entries.insert(0, if names_only_modules { "error" } else { "info" });
    }
    let entries: Vec<_> = entries.into_iter().flat_map(with_aliases).collect();
    (entries.join(","), ignored)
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_former_path_of_a_module_sets_its_level() {
        let given = "warn,barnabas::replica::fetcher=debug,barnabas::replica::log_cleaner";
        let targets: Targets = complete_filter(given).0.parse().unwrap();
        let logs = |module, level| targets.would_enable(&format!("barnabas::{module}"), &level);
        assert!(logs("replica::replication::fetcher", Level::DEBUG));
        assert!(!logs("replica::replication::fetcher", Level::TRACE));
        assert!(logs("replica::background::log_cleaner", Level::TRACE));
        assert!(!logs("replica::replication::truncation", Level::INFO));

        let (filter, _) = complete_filter("warn,barnabas::net::connection=debug");
        let targets: Targets = filter.parse().unwrap();
        assert!(targets.would_enable("barnabas::net::registry", &Level::DEBUG));
    }
}
