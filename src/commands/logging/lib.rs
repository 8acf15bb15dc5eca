//! The log: its levels, its format, and the lines that no level hides.
//!
//! - `line`: one line as text or JSON, with the text of clients escaped.
//! - `summaries`: replaces a flood of lines about partitions or groups with a summary.
//! - `output`: writes lines and summaries.
//! - `tool_output`: writes the warnings of a command-line tool.
//! - `backtrace`: the frames of a panic, with addresses if the binary has no names.
//! - `aliases`: the former names of loggers, which a filter may still use.
//! - `collected`: returns warnings in place of writing them.
//!
//! The path of a line of the log:
//!
//! `controller/audit.rs` describes the records of a client's request, and `security/audit.rs` logs
//! them once they are committed. `server/event_log` compares metadata images and repeats states
//! that last. This crate escapes all text and summarizes floods.

mod aliases;
mod backtrace;
mod collected;
mod line;
mod output;
mod summaries;
mod tool_output;

use std::backtrace::{Backtrace, BacktraceStatus};
use std::fmt::Display;
use std::io;
use std::panic::PanicHookInfo;
use std::process::ExitCode;
use std::sync::OnceLock;

use tracing::{Level, enabled, event};
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::reload;
use tracing_subscriber::util::SubscriberInitExt;

use self::aliases::with_aliases;
pub use self::collected::collect_warnings;
use self::line::{Format, Line};
pub use self::output::Stream;
use self::output::{NodeOutput, write_line};
use self::tool_output::ToolOutput;
use barnabas_base::logging::warn;
use barnabas_os::log_levels;

const LOGGER: &str = "barnabas::cli::logging";

/// The default levels of openraft, which would log every election and append, and each failed
/// request as an error. The quorum logs failures itself.
const OPENRAFT_FILTER: &str =
    "openraft=error,openraft::replication=off,openraft::core::raft_core=off";

/// The logger of panics and of the error that ends a start.
const FATAL_LOGGER: &str = "barnabas::cli";

static FORMAT: OnceLock<Format> = OnceLock::new();

/// The log of a node. Dropping it writes the summaries that are not due yet.
#[must_use]
pub struct NodeLog(NodeOutput);

impl Drop for NodeLog {
    fn drop(&mut self) {
        self.0.flush();
    }
}

/// Starts logging with the levels in `BARNABAS_LOG`, such as `info,barnabas::net=debug`, and in the
/// format that `BARNABAS_LOG_FORMAT` names.
pub fn initialize(stream: Stream) -> NodeLog {
    let given = variable("BARNABAS_LOG");
    let format_name = variable("BARNABAS_LOG_FORMAT");
    let (chosen, ignored) = complete_filter(&given);
    let format = parse_format(&format_name);
    let targets: Targets = chosen.parse().unwrap_or_default();
    let (filter, handle) = reload::Layer::new(targets);
    let levels = handle.clone();
    let output = NodeOutput::new(
        stream,
        *FORMAT.get_or_init(|| format.unwrap_or(Format::Text)),
        move |logger| {
            let is_enabled = levels.with_current(|it| it.would_enable(logger, &Level::DEBUG));
            is_enabled.unwrap_or(false)
        },
    );
    // `try_init` fails only if logging was already started, and this function is called once.
    let _ = tracing_subscriber::registry()
        .with(filter)
        .with(output.clone())
        .try_init();
    log_levels::initialize(&chosen, move |filter| {
        // The filter exists until the process ends, so replacing it does not fail.
        let _ = handle.reload(filter);
    });
    backtrace::prepare();
    std::panic::set_hook(Box::new(log_panic));
    if !ignored.is_empty() {
        warn_of_variable(format_args!(
            "BARNABAS_LOG: ignoring {}; write a level (error, warn, info, debug, trace or off), or \
             a list such as info,barnabas::net=debug",
            ignored.join(", ")
        ));
    }
    if format.is_none() {
        warn_of_variable(format_args!(
            "BARNABAS_LOG_FORMAT: ignoring {format_name}; write text or json"
        ));
    }
    NodeLog(output)
}

/// Starts logging for a command-line tool: warnings on standard error.
pub fn initialize_for_tools() {
    initialize_tool_output(LevelFilter::WARN);
}

/// The same for a tool that runs as a service, and so also logs what it does.
pub fn initialize_for_long_tools() {
    initialize_tool_output(LevelFilter::INFO);
}

fn initialize_tool_output(level: LevelFilter) {
    let _ = tracing_subscriber::registry()
        .with(level)
        .with(ToolOutput::default())
        .try_init();
}

/// Logs why a node cannot start or go on, and returns the exit code for that.
pub fn fail(why: &str) -> ExitCode {
    log_fatal(format_args!("Exiting Kafka due to fatal exception: {why}"));
    ExitCode::FAILURE
}

/// Logs an error that no level hides.
fn log_fatal(message: impl Display) {
    if enabled!(target: FATAL_LOGGER, Level::ERROR) {
        event!(target: FATAL_LOGGER, Level::ERROR, "{message}")
    } else {
        write_hidden(&Line::new(Level::ERROR, FATAL_LOGGER, message))
    }
}

/// Warns of an invalid logging variable, even if the levels exclude warnings.
fn warn_of_variable(message: impl Display) {
    if enabled!(target: LOGGER, Level::WARN) {
        warn!("{message}")
    } else {
        write_hidden(&Line::new(Level::WARN, LOGGER, message))
    }
}

/// Writes a line that the levels exclude from the log to standard error.
fn write_hidden(line: &Line) {
    write_line(io::stderr(), line, *FORMAT.get().unwrap_or(&Format::Text));
}

/// The panic hook. It replaces Rust's report, which has several lines and may quote the text of a
/// client unescaped.
fn log_panic(panic: &PanicHookInfo<'_>) {
    let thread = std::thread::current();
    let location = panic.location().map(ToString::to_string);
    log_fatal(format_args!(
        "thread '{}' panicked at {}: {}",
        thread.name().unwrap_or("unnamed"),
        location.unwrap_or_default(),
        panic.payload_as_str().unwrap_or("no message"),
    ));
    let backtrace = Backtrace::capture();
    if backtrace.status() == BacktraceStatus::Captured {
        backtrace::lines(&backtrace).iter().for_each(log_fatal);
    }
}

fn variable(name: &str) -> String {
    let value = std::env::var_os(name).unwrap_or_default();
    value.to_string_lossy().into_owned()
}

fn parse_format(name: &str) -> Option<Format> {
    match name.trim().to_ascii_lowercase().as_str() {
        "" | "text" => Some(Format::Text),
        "json" => Some(Format::Json),
        _ => None,
    }
}

/// Completes the value of `BARNABAS_LOG` with a default level and with aliases. Returns the filter,
/// and the entries of `given` that are invalid and were left out.
fn complete_filter(given: &str) -> (String, Vec<&str>) {
    let is_level = |entry: &str| entry.parse::<LevelFilter>().is_ok();
    let entries = given.split(',').map(str::trim).filter(|it| !it.is_empty());
    let (mut entries, ignored): (Vec<&str>, Vec<&str>) = entries.partition(|entry| {
        entry.parse::<Targets>().is_ok() && (is_level(entry) || names_a_module(entry))
    });
    if !entries.iter().any(|entry| is_level(entry)) {
        // A valid filter that names only modules leaves all other loggers at the level `error`.
        let names_only_modules = !entries.is_empty() && ignored.is_empty();
        if !entries.iter().any(|entry| entry.starts_with("openraft")) {
            entries.insert(0, OPENRAFT_FILTER);
        }
        entries.insert(0, if names_only_modules { "error" } else { "info" });
    }
    let entries: Vec<_> = entries.into_iter().flat_map(with_aliases).collect();
    (entries.join(","), ignored)
}

/// Whether an entry of the filter names one of our loggers. The parser accepts any text as a
/// module, so a misspelled level would otherwise turn off all other loggers.
fn names_a_module(entry: &str) -> bool {
    let path = entry.split('=').next().unwrap_or_default();
    let is_name = |name: &str| {
        name.chars()
            .all(|it| it.is_ascii_alphanumeric() || it == '_')
    };
    let mut names = path.split("::");
    matches!(names.next(), Some("barnabas" | "openraft")) && names.all(is_name)
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;

    use super::*;
    use barnabas_base::NodeId;
    use barnabas_base::logging::error;
    use barnabas_os::node_threads::NodeThreads;
    use barnabas_os::tasks;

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

    #[tokio::test]
    async fn a_crashed_node_logs_only_panics() {
        const CHILD: &str = "BARNABAS_TEST_CRASH";
        if std::env::var_os(CHILD).is_some() {
            let _log = initialize(Stream::Stdout);
            let node = NodeThreads::new(NodeId(7), 1);
            let (started, start) = oneshot::channel();
            let main = async move {
                let (_alive, crash) = std::sync::mpsc::channel::<()>();
                tasks::spawn_blocking(move || {
                    error!("before the crash");
                    started.send(()).unwrap();
                    crash.recv().unwrap_err();
                    error!("after the crash");
                    panic!("a bug");
                });
                std::future::pending().await
            };
            tasks::spawn_node_thread(&node, main).unwrap();
            start.await.unwrap();
            return node.crash().await;
        }
        let name = "tests::a_crashed_node_logs_only_panics";
        let output = std::process::Command::new(std::env::current_exe().unwrap())
            .args(["--exact", name, "--quiet"])
            .envs([(CHILD, "1"), ("BARNABAS_LOG", "info")])
            .output()
            .unwrap();
        let text = String::from_utf8(output.stdout).unwrap();
        let logged = ["before the crash", "after the crash", "a bug"].map(|it| text.contains(it));
        assert_eq!(logged, [true, false, true], "{text}");
    }

    #[test]
    fn a_panic_is_one_line_in_the_format_of_the_log() {
        const CHILD: &str = "BARNABAS_TEST_PANIC";
        if std::env::var_os(CHILD).is_some() {
            let _log = initialize(Stream::Stdout);
            std::thread::spawn(|| panic!("one\ntwo"))
                .join()
                .unwrap_err();
            return;
        }
        // The log and the hook belong to the process, so the test runs itself in another one.
        let name = "tests::a_panic_is_one_line_in_the_format_of_the_log";
        for levels in ["info", "off"] {
            let output = std::process::Command::new(std::env::current_exe().unwrap())
                .args(["--exact", name, "--quiet"])
                .envs([(CHILD, "1"), ("RUST_BACKTRACE", "0")])
                .envs([("BARNABAS_LOG", levels), ("BARNABAS_LOG_FORMAT", "json")])
                .output()
                .unwrap();
            let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
            let line = text.lines().find(|line| line.contains("panicked"));
            let object: serde_json::Value = serde_json::from_str(line.unwrap()).unwrap();
            assert_eq!(object["level"], "ERROR");
            assert!(object["message"].as_str().unwrap().ends_with(": one\ntwo"));
        }
    }
}
