//! The broker loggers, whose log levels can be changed at runtime
//! (org.apache.kafka.server.logger.LoggingController).
//!
//! The loggers have Kafka's names, and each sets the log level of the corresponding module of this
//! program. As in log4j2, a logger without a level inherits the level of its parent.

mod names;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use parking_lot::Mutex;

use barnabas_api_common::context::NodeContext;
use barnabas_api_common::serve::REQUEST_LOG_TARGET;
use barnabas_api_common::text::invalid_request;
use barnabas_config::describe::{ConfigEntry, ConfigSource};
use barnabas_config::value::ConfigType;
use barnabas_os::log_levels::{self, LogLevel};
use barnabas_protocol::error::{ErrorCode, Refusal};
use barnabas_security::audit::{self, Change};

/// The name of the root logger, the parent of all others.
const ROOT: &str = "root";

/// Prefixes of logger names, and the module that each controls; the longest matching prefix counts.
/// A logger without a module has a level too, but it has no effect.
const MODULES_BY_LOGGER: &[(&str, &str)] = &[
    ("kafka.authorizer.logger", "barnabas::security"),
    ("kafka.cluster", "barnabas::replica"),
    (
        "kafka.log.LogCleaner",
        "barnabas::replica::background::log_cleaner",
    ),
    ("kafka.log", "barnabas::log"),
    ("kafka.network", "barnabas::net"),
    ("kafka.network.RequestChannel$", REQUEST_LOG_TARGET),
    ("kafka.request.logger", REQUEST_LOG_TARGET),
    ("kafka.server", "barnabas::server"),
    ("kafka.server.KafkaApis", "barnabas::api"),
    ("kafka.server.ReplicaManager", "barnabas::replica"),
    ("org.apache.kafka.controller", "barnabas::controller"),
    ("org.apache.kafka.coordinator", "barnabas::coordinator"),
    ("org.apache.kafka.image", "barnabas::metadata"),
    ("org.apache.kafka.raft", "barnabas::quorum"),
    ("org.apache.kafka.raft.KafkaRaftClient", "openraft"),
    (
        "org.apache.kafka.server.BrokerLifecycleManager",
        "barnabas::server",
    ),
    (
        "org.apache.kafka.server.DefaultAutoTopicCreationManager",
        "barnabas::server",
    ),
    ("org.apache.kafka.server.Fetch", "barnabas::server"),
    (
        "org.apache.kafka.server.NodeToController",
        "barnabas::server",
    ),
    ("org.apache.kafka.server.controller", "barnabas::server"),
    (
        "org.apache.kafka.server.purgatory.DelayedProduce",
        "barnabas::server",
    ),
    ("org.apache.kafka.server.quota", "barnabas::server"),
    ("org.apache.kafka.storage.internals", "barnabas::log"),
    (
        "org.apache.kafka.storage.internals.log.Cleaner",
        "barnabas::replica::background::log_cleaner",
    ),
    (
        "org.apache.kafka.storage.internals.log.LogCleaner",
        "barnabas::replica::background::log_cleaner",
    ),
    ("state.change.logger", "barnabas::replica"),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct NamedLevel {
    name: &'static str,
    level: LogLevel,
}

const fn named_level(name: &'static str, level: LogLevel) -> NamedLevel {
    NamedLevel { name, level }
}

const WARN: NamedLevel = named_level("WARN", LogLevel::Warn);

/// All log levels of Kafka, sorted by name. FATAL is the same as ERROR here.
const LEVELS: &[NamedLevel] = &[
    named_level("DEBUG", LogLevel::Debug),
    named_level("ERROR", LogLevel::Error),
    named_level("FATAL", LogLevel::Error),
    named_level("INFO", LogLevel::Info),
    named_level("TRACE", LogLevel::Trace),
    WARN,
];

/// The log levels that are set in this process.
static LOGGER_LEVELS: LazyLock<Mutex<LoggerLevels>> =
    LazyLock::new(|| Mutex::new(LoggerLevels::new()));

/// The loggers that have a level of their own; all others inherit theirs.
#[derive(Debug)]
struct LoggerLevels(BTreeMap<&'static str, NamedLevel>);

impl LoggerLevels {
    /// Returns the levels of Kafka's default log4j2.yaml that differ from the root logger's.
    fn new() -> Self {
        let quiet = ["kafka.network.RequestChannel$", "kafka.request.logger"];
        Self(quiet.map(|logger| (logger, WARN)).into())
    }

    fn set(&mut self, logger: &'static str, level: Option<NamedLevel>) {
        match level {
            Some(level) => self.0.insert(logger, level),
            None => self.0.remove(logger),
        };
    }

    /// Returns the level that applies to a logger, and the logger that sets it: itself or its
    /// closest ancestor with a level. The root logger does not count.
    fn own_or_inherited_level(&self, logger: &str) -> Option<(&'static str, NamedLevel)> {
        let mut name = logger;
        loop {
            if let Some((name, level)) = self.0.get_key_value(name) {
                return Some((name, *level));
            }
            name = name.rsplit_once('.')?.0;
        }
    }

    fn level_name(&self, logger: &str) -> &'static str {
        let own = self.own_or_inherited_level(logger).map(|(_, level)| level);
        let level = own.or_else(|| self.0.get(ROOT).copied());
        let inherited = || log_levels::inherited_level(module_of(logger).unwrap_or_default());
        level.map_or_else(|| kafka_level_name(inherited()), |level| level.name)
    }

    /// Returns the log level of a module, from the loggers that correspond to it. A logger with a
    /// level of its own comes first, then the one that inherits from the ancestor with the longest
    /// name. Among equals, the most verbose level counts.
    fn level_of_module(&self, module: &str) -> Option<LogLevel> {
        let loggers = names::all().filter(|name| module_of(name) == Some(module));
        let levels = loggers.filter_map(|logger| {
            let (name, NamedLevel { level, .. }) = self.own_or_inherited_level(logger)?;
            let is_own = name == logger;
            Some((is_own, if is_own { 0 } else { name.len() }, level))
        });
        levels.max().map(|(.., level)| level)
    }

    /// Applies these levels to the log output of the process.
    fn apply_levels(&self) {
        let root = self.0.get(ROOT).map(|root| root.level);
        let modules: BTreeSet<&str> = MODULES_BY_LOGGER
            .iter()
            .map(|(_, module)| *module)
            .collect();
        let levels = modules
            .into_iter()
            .map(|module| (module, self.level_of_module(module)));
        // A client must not be able to turn off the lines about its own changes.
        let audit_level = root.max(Some(log_levels::initial_level(audit::LOGGER)));
        log_levels::set_levels(root, levels.chain([(audit::LOGGER, audit_level)]));
    }
}

fn module_of(logger: &str) -> Option<&'static str> {
    let known = MODULES_BY_LOGGER.iter();
    let known = known.filter(|(name, _)| logger.starts_with(name));
    let (_, module) = known.max_by_key(|(name, _)| name.len())?;
    Some(module)
}

/// A change of one logger's level, with the operation code of IncrementalAlterConfigs.
pub(super) struct LevelChange<'a> {
    pub(super) logger: &'a str,
    pub(super) operation: i8,
    pub(super) level: Option<&'a str>,
}

/// Returns all loggers with their present levels.
pub(super) fn describe(ctx: &NodeContext, node: &str) -> Result<Vec<ConfigEntry>, Refusal> {
    if node.is_empty() {
        return Err(invalid_request("Broker id must not be empty"));
    }
    ctx.check_own_id(node, "Broker", |own| format!("broker id, expected {own}"))?;
    let listed = names::listed_in(ctx.image().features.release());
    let loggers = LOGGER_LEVELS.lock();
    let entries = listed.iter().map(|logger| ConfigEntry {
        name: (*logger).to_owned(),
        value: Some(loggers.level_name(logger).to_owned()),
        read_only: false,
        source: ConfigSource::DynamicBrokerLogger,
        sensitive: false,
        kind: ConfigType::Unknown,
        documentation: None,
        synonyms: Vec::new(),
    });
    Ok(entries.collect())
}

/// Changes the levels of loggers. If one change is invalid, none is applied.
pub(super) fn alter<'a>(
    ctx: &NodeContext,
    node: &str,
    changes: impl Iterator<Item = LevelChange<'a>>,
    validate_only: bool,
) -> Result<(), Refusal> {
    ctx.check_own_id(node, "Node", |own| format!("node id. Expected {own},"))?;
    let changes = changes
        .map(|change| parse_change(&change))
        .collect::<Result<Vec<_>, _>>()?;
    if !validate_only {
        let mut loggers = LOGGER_LEVELS.lock();
        let mut logged = Vec::new();
        for (logger, level) in changes {
            let old = loggers.level_name(logger);
            loggers.set(logger, level);
            let change = Change::new("set the level of a logger", logger).with_old(Some(old));
            logged.push(change.with_new(Some(loggers.level_name(logger))));
        }
        loggers.apply_levels();
        ctx.requester().log(logged);
    }
    Ok(())
}

/// Validates a change. Returns the logger and its new level, `None` for an inherited one.
fn parse_change(change: &LevelChange<'_>) -> Result<(&'static str, Option<NamedLevel>), Refusal> {
    let logger = change.logger;
    let refused = |what: String| {
        let message = format!("{what} is not allowed for the BROKER_LOGGER resource");
        Err(invalid_request(message))
    };
    // The codes of AlterConfigOp.OpType: 0 is SET, and 1 is DELETE.
    match change.operation {
        0 => {
            let known = find_logger(logger)?;
            let text = change.level.unwrap_or_default();
            let level = LEVELS.iter().find(|level| level.name == text);
            let level = level.ok_or_else(|| unsupported_level(logger, text))?;
            Ok((known, Some(*level)))
        }
        1 => {
            let known = find_logger(logger)?;
            if logger == ROOT {
                let message = "Removing the log level of the root logger is not allowed";
                return Err(invalid_request(message));
            }
            Ok((known, None))
        }
        2 => refused("APPEND operation".to_owned()),
        3 => refused("SUBTRACT operation".to_owned()),
        other => refused(format!("Unknown operation type {other}")),
    }
}

fn find_logger(logger: &str) -> Result<&'static str, Refusal> {
    let found = names::all().find(|name| *name == logger);
    found.ok_or_else(|| {
        let message = format!("Logger {logger} does not exist!");
        Refusal::new(ErrorCode::InvalidConfig, message)
    })
}

fn unsupported_level(logger: &str, level: &str) -> Refusal {
    let valid: Vec<&str> = LEVELS.iter().map(|level| level.name).collect();
    let message = format!(
        "Cannot set the log level of {logger} to {level} as it is not a supported log level. Valid \
         log levels are {}",
        valid.join(", ")
    );
    Refusal::new(ErrorCode::InvalidConfig, message)
}

fn kafka_level_name(level: LogLevel) -> &'static str {
    // The first name of the level ERROR is "ERROR", before "FATAL".
    let named = LEVELS.iter().find(|named| named.level == level);
    named.expect("every level has a name").name
}

#[cfg(test)]
mod tests {

    use super::*;

    fn change<'a>(logger: &'a str, operation: i8, level: Option<&'a str>) -> LevelChange<'a> {
        LevelChange {
            logger,
            operation,
            level,
        }
    }

    #[test]
    fn invalid_level_changes_are_refused() {
        let fatal = named_level("FATAL", LogLevel::Error);
        let ok = parse_change(&change("kafka.server.KafkaApis", 0, Some("FATAL")));
        assert_eq!(ok, Ok(("kafka.server.KafkaApis", Some(fatal))));
        let code = |change| parse_change(&change).unwrap_err().code;
        // The parent of a logger, such as `kafka.server`, is not always a logger itself.
        for unknown in ["nobody", "kafka.server", "Kafka"] {
            let change = change(unknown, 0, Some("INFO"));
            assert_eq!(code(change), ErrorCode::InvalidConfig);
        }
        assert_eq!(
            code(change(ROOT, 0, Some("LOUD"))),
            ErrorCode::InvalidConfig
        );
        assert_eq!(code(change(ROOT, 1, None)), ErrorCode::InvalidRequest);
        assert_eq!(
            code(change(ROOT, 2, Some("INFO"))),
            ErrorCode::InvalidRequest
        );
    }

    #[test]
    fn loggers_that_operators_often_change_have_a_module() {
        let switched = [
            "kafka.authorizer.logger",
            "kafka.log.LogCleaner",
            "kafka.network.RequestChannel$",
            "kafka.request.logger",
            "kafka.server.KafkaApis",
            "org.apache.kafka.controller",
            "org.apache.kafka.coordinator.group.GroupCoordinatorService",
            "org.apache.kafka.storage.internals.log.LogCleaner",
            "state.change.logger",
        ];
        for logger in switched {
            assert_eq!(find_logger(logger), Ok(logger));
            assert!(module_of(logger).is_some(), "{logger}");
        }
        assert_eq!(
            BTreeSet::from_iter(names::all()).len(),
            names::all().count()
        );
        let loggers = |part| names::all().filter(move |name| module_of(name) == Some(part));
        for (_, part) in MODULES_BY_LOGGER {
            assert!(loggers(part).count() > 0, "{part}");
        }
    }

    #[test]
    fn a_logger_without_a_level_inherits_the_level_of_its_parent() {
        let mut loggers = LoggerLevels::new();
        let debug = LEVELS[0];
        assert_eq!(loggers.level_name("kafka.request.logger"), "WARN");
        loggers.set("kafka", Some(debug));
        assert_eq!(loggers.level_name("kafka.server.KafkaApis"), "DEBUG");
        assert_eq!(loggers.level_name("kafka.request.logger"), "WARN");
        assert_eq!(
            loggers.level_of_module("barnabas::net"),
            Some(LogLevel::Debug)
        );
        assert_eq!(
            loggers.level_of_module(REQUEST_LOG_TARGET),
            Some(LogLevel::Warn)
        );
        assert_eq!(loggers.level_of_module("barnabas::quorum"), None);
        loggers.set("kafka.request.logger", None);
        assert_eq!(loggers.level_name("kafka.request.logger"), "DEBUG");
    }

    #[test]
    fn a_logger_with_its_own_level_decides_the_level_of_its_module() {
        let mut loggers = LoggerLevels::new();
        let part = "barnabas::replica";
        loggers.set("kafka", Some(LEVELS[0]));
        loggers.set("state.change.logger", Some(WARN));
        assert_eq!(loggers.level_of_module(part), Some(LogLevel::Warn));
        loggers.set("kafka.server.ReplicaManager", Some(LEVELS[4]));
        assert_eq!(loggers.level_of_module(part), Some(LogLevel::Trace));
    }
}
