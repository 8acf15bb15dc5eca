//! The options of the tool, and which of them each action takes.

use std::process::ExitCode;
use std::time::Duration;

use crate::json_output;
use crate::lists::join;
use barnabas_tool_support::exception::Exception;
use barnabas_tool_support::options::{OptionSpec, Options, Syntax};
use barnabas_tool_support::session::{BOOTSTRAP_CONTROLLER, BOOTSTRAP_SERVER, COMMAND_CONFIG};

pub(super) const PLAN_FILE: &str = "reassignment-json-file";
pub(super) const TOPICS_FILE: &str = "topics-to-move-json-file";
pub(super) const BROKER_LIST: &str = "broker-list";
pub(super) const IGNORE_RACKS: &str = "disable-rack-aware";
const ADDITIONAL: &str = "additional";
const THROTTLE: &str = "throttle";
const DIRECTORY_THROTTLE: &str = "replica-alter-log-dirs-throttle";
const TIMEOUT: &str = "timeout";
const PRESERVE_THROTTLES: &str = "preserve-throttles";
const KEEP_FACTOR: &str = "disallow-replication-factor-change";

const DEFAULT_TIMEOUT_MS: i64 = 10_000;

pub(super) const SYNTAX: Syntax = Syntax {
    purpose: "This tool helps to move topic partitions between replicas.",
    options: &[
        BOOTSTRAP_SERVER,
        BOOTSTRAP_CONTROLLER,
        COMMAND_CONFIG,
        json_output::OPTION,
        OptionSpec::flag("generate", "Print a plan. Nothing is moved."),
        OptionSpec::flag("execute", "Start the moves of a plan."),
        OptionSpec::flag(
            "verify",
            "Print the state of a plan, and remove the throttles once nothing moves.",
        ),
        OptionSpec::flag(
            "cancel",
            "Cancel the moves of a plan, and remove the throttles.",
        ),
        OptionSpec::flag("list", "List the reassignments in progress."),
        OptionSpec::with_value(
            PLAN_FILE,
            "String: file",
            r#"The plan: {"version": 1, "partitions": [{"topic": "a", "partition": 0, "replicas": [1, 2], "log_dirs": ["any", "/data/b"]}]}. log_dirs may be left out."#,
        ),
        OptionSpec::with_value(
            TOPICS_FILE,
            "String: file",
            r#"The topics for --generate: {"version": 1, "topics": [{"topic": "a"}]}"#,
        ),
        OptionSpec::with_value(
            BROKER_LIST,
            "String: ids",
            "The brokers for --generate, such as 1,2,3.",
        ),
        OptionSpec::flag(IGNORE_RACKS, "Ignore racks in --generate."),
        OptionSpec::flag(
            ADDITIONAL,
            "Execute although reassignments are in progress. With the same plan, this changes the \
             throttle.",
        ),
        OptionSpec::with_value(
            THROTTLE,
            "Long: bytes per second",
            "The rate at which each broker sends and receives moved replicas.",
        ),
        OptionSpec::with_value(
            DIRECTORY_THROTTLE,
            "Long: bytes per second",
            "The rate at which each broker copies between its log directories.",
        ),
        OptionSpec::with_value(
            TIMEOUT,
            "Long: milliseconds",
            "How long to wait until moves between log directories can start (default: 10000).",
        ),
        OptionSpec::flag(PRESERVE_THROTTLES, "Keep the throttles."),
        OptionSpec::flag(
            KEEP_FACTOR,
            "Refuse to change the number of replicas of a partition.",
        ),
    ],
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    Generate,
    Execute,
    Verify,
    Cancel,
    List,
}

/// An action with the options that it requires, and the further ones that it permits.
struct Rule {
    action: Action,
    name: &'static str,
    required: &'static [&'static str],
    permitted: &'static [&'static str],
}

const RULES: [Rule; 5] = [
    Rule {
        action: Action::Generate,
        name: "generate",
        required: &[TOPICS_FILE, BROKER_LIST],
        permitted: &[IGNORE_RACKS],
    },
    Rule {
        action: Action::Execute,
        name: "execute",
        required: &[PLAN_FILE],
        permitted: &[
            ADDITIONAL,
            THROTTLE,
            DIRECTORY_THROTTLE,
            TIMEOUT,
            KEEP_FACTOR,
        ],
    },
    Rule {
        action: Action::Verify,
        name: "verify",
        required: &[PLAN_FILE],
        permitted: &[PRESERVE_THROTTLES],
    },
    Rule {
        action: Action::Cancel,
        name: "cancel",
        required: &[PLAN_FILE],
        permitted: &[BOOTSTRAP_CONTROLLER.name, PRESERVE_THROTTLES, TIMEOUT],
    },
    Rule {
        action: Action::List,
        name: "list",
        required: &[],
        permitted: &[BOOTSTRAP_CONTROLLER.name, json_output::OPTION.name],
    },
];

/// Returns the action, or rejects a command line that does not fit it.
pub(super) fn action(options: &Options) -> Result<Action, ExitCode> {
    let given: Vec<&Rule> = RULES.iter().filter(|it| options.has(it.name)).collect();
    let [rule] = given[..] else {
        let names = join(RULES.iter().map(|rule| rule.name), ", --");
        return Err(options.reject(&format!(
            "Command must include exactly one action: --{names}"
        )));
    };
    let has_server = options.has(BOOTSTRAP_SERVER.name);
    if has_server == options.has(BOOTSTRAP_CONTROLLER.name) {
        return Err(options.reject(if has_server {
            "Please don't specify both --bootstrap-server and --bootstrap-controller"
        } else {
            "Please specify either --bootstrap-server or --bootstrap-controller"
        }));
    }
    options.require(rule.required)?;
    let common = [rule.name, BOOTSTRAP_SERVER.name, COMMAND_CONFIG.name];
    let known = [&common, rule.required, rule.permitted].concat();
    match options.in_order().find(|(name, _)| !known.contains(name)) {
        Some((name, _)) => Err(options.reject(&format!(
            "Option \"[{name}]\" can't be used with action \"[{}]\"",
            rule.name
        ))),
        None => Ok(rule.action),
    }
}

/// How a plan is executed, verified or cancelled.
pub(super) struct Settings {
    pub(super) is_additional: bool,
    pub(super) may_change_factor: bool,
    pub(super) preserves_throttles: bool,
    /// Bytes per second between brokers.
    pub(super) rate: Option<u64>,
    /// Bytes per second between the log directories of a broker.
    pub(super) directory_rate: Option<u64>,
    /// How long a move between log directories may take to start.
    pub(super) timeout: Duration,
}

pub(super) fn settings(options: &Options) -> Result<Settings, Exception> {
    // A negative rate stands for none.
    let rate = |name| {
        let rate = options.parsed::<i64>(name);
        rate.map(|rate| u64::try_from(rate?).ok())
    };
    let timeout_ms = options.parsed(TIMEOUT)?.unwrap_or(DEFAULT_TIMEOUT_MS);
    Ok(Settings {
        is_additional: options.has(ADDITIONAL),
        may_change_factor: !options.has(KEEP_FACTOR),
        preserves_throttles: options.has(PRESERVE_THROTTLES),
        rate: rate(THROTTLE)?,
        directory_rate: rate(DIRECTORY_THROTTLE)?,
        timeout: Duration::from_millis(timeout_ms.try_into().unwrap_or_default()),
    })
}
