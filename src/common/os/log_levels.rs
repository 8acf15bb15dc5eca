//! The log levels of all modules, which can change while the node runs.
//!
//! Logging is global to the process, and so are the levels.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use tracing_subscriber::filter::Targets;

/// The least severe messages that a module logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LogLevel {
    Error,
    Warn,
    Info,
    Debug,
    Trace,
}

/// Applies another filter to the running logger.
type ReloadFilter = Box<dyn Fn(Targets) + Send>;

struct LogState {
    /// The filter that logging started with, such as `info,barnabas::net=debug`.
    initial_filter: String,
    /// The level, set at run time, of all modules that the initial filter does not name.
    default_level: Option<LogLevel>,
    reload: Option<ReloadFilter>,
}

static STATE: Mutex<LogState> = Mutex::new(LogState {
    initial_filter: String::new(),
    default_level: None,
    reload: None,
});

/// Stores the filter that logging starts with and the function that applies another one.
pub fn initialize(filter: &str, reload: impl Fn(Targets) + Send + 'static) {
    let mut state = STATE.lock();
    filter.clone_into(&mut state.initial_filter);
    state.reload = Some(Box::new(reload));
}

/// The level of a module unless one is set at run time, from the initial filter and parent modules.
pub fn inherited_level(module: &str) -> LogLevel {
    let state = STATE.lock();
    nearest_level(
        &parse_levels(&state.initial_filter, state.default_level),
        module,
    )
}

/// The level of a module in the initial filter.
pub fn initial_level(module: &str) -> LogLevel {
    nearest_level(&parse_levels(&STATE.lock().initial_filter, None), module)
}

/// Sets levels at run time, for all modules and for single ones. A module with `None` gets its
/// inherited level, even if another level is set for its parent module.
pub fn set_levels<'a>(
    default_level: Option<LogLevel>,
    module_levels: impl IntoIterator<Item = (&'a str, Option<LogLevel>)>,
) {
    let mut state = STATE.lock();
    state.default_level = default_level;
    let filter = build_filter(&state.initial_filter, default_level, module_levels);
    if let (Some(reload), Ok(targets)) = (&state.reload, filter.parse()) {
        reload(targets);
    }
}

/// Appends the levels that were set at run time to the initial filter.
fn build_filter<'a>(
    initial_filter: &str,
    default_level: Option<LogLevel>,
    module_levels: impl IntoIterator<Item = (&'a str, Option<LogLevel>)>,
) -> String {
    let levels = parse_levels(initial_filter, default_level);
    let all = default_level.map(|level| level.name().to_owned());
    let modules = module_levels.into_iter().map(|(module, level)| {
        let level = level.unwrap_or_else(|| nearest_level(&levels, module));
        format!("{module}={}", level.name())
    });
    // In a filter, later entries override earlier ones.
    let parts = std::iter::once(initial_filter.to_owned())
        .chain(all)
        .chain(modules);
    parts.collect::<Vec<_>>().join(",")
}

/// The level of a module, or else of its nearest parent that has one, or else `Info`.
fn nearest_level(levels: &BTreeMap<String, LogLevel>, module: &str) -> LogLevel {
    let above =
        |name: &str| name.is_empty() || module == name || module.starts_with(&format!("{name}::"));
    let above = levels.iter().filter(|(name, _)| above(name));
    let nearest = above.max_by_key(|(name, _)| name.len());
    nearest.map_or(LogLevel::Info, |(_, level)| *level)
}

/// The levels in the initial filter by module name. The empty name stands for all modules.
fn parse_levels(
    initial_filter: &str,
    default_level: Option<LogLevel>,
) -> BTreeMap<String, LogLevel> {
    let begun = initial_filter.split(',').filter_map(|part| {
        let (name, level) = part.split_once('=').unwrap_or(("", part));
        Some((name.trim().to_owned(), LogLevel::parse(level)?))
    });
    begun
        .chain(default_level.map(|level| (String::new(), level)))
        .collect()
}

impl LogLevel {
    fn name(self) -> &'static str {
        match self {
            Self::Error => "error",
            Self::Warn => "warn",
            Self::Info => "info",
            Self::Debug => "debug",
            Self::Trace => "trace",
        }
    }

    fn parse(text: &str) -> Option<Self> {
        let all = [
            Self::Error,
            Self::Warn,
            Self::Info,
            Self::Debug,
            Self::Trace,
        ];
        all.into_iter()
            .find(|level| text.trim().eq_ignore_ascii_case(level.name()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn levels_set_at_run_time_override_the_initial_filter() {
        let begun = "info, openraft=error,x=loud";
        let modules = [
            ("a::b", None),
            ("a", Some(LogLevel::Debug)),
            ("openraft", None),
        ];
        assert_eq!(
            build_filter(begun, None, modules),
            format!("{begun},a::b=info,a=debug,openraft=error")
        );
        assert_eq!(
            build_filter(begun, Some(LogLevel::Warn), modules),
            format!("{begun},warn,a::b=warn,a=debug,openraft=error")
        );
        assert!(!parse_levels(begun, None).contains_key("x"));
    }
}
