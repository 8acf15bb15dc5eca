//! The options that must or must not be given together, and options with numbers.

use std::process::ExitCode;

use barnabas_base::logging::warn;
use barnabas_tool_support::defaults::Invocation;
use barnabas_tool_support::exception::Exception;
use barnabas_tool_support::options::Options;
use barnabas_tool_support::outcome;
use barnabas_tool_support::output::print_error;
use barnabas_tool_support::session::BOOTSTRAP_SERVER;

const LOGGER: &str = "barnabas::tools::consumer_groups";

const ACTIONS: [&str; 6] = [
    "list",
    "describe",
    "delete",
    "reset-offsets",
    "delete-offsets",
    "validate-regex",
];

/// The options that say where offsets are reset to, in the order of Kafka's messages.
pub(crate) const SCENARIOS: [&str; 8] = [
    "to-offset",
    "to-current",
    "to-datetime",
    "from-file",
    "by-duration",
    "to-earliest",
    "to-latest",
    "shift-by",
];

pub(super) fn check(options: &Options) -> Result<(), ExitCode> {
    check_availability(options)?;
    check_ignored_options(options, &["from-file", "all-topics"])?;
    if !options.has("validate-regex") {
        options.require(&[BOOTSTRAP_SERVER.name])?;
    }
    let has_group = options.has("group") || options.has("all-groups");
    let without_group = |action| {
        let message =
            format!("Option [{action}] takes one of these options: [all-groups], [group]");
        Err(options.reject(&message))
    };
    check_describe(options)?;
    if options.has("delete") {
        if !has_group {
            return without_group("delete");
        }
        if options.has("topic") {
            return Err(options.reject(
                "The consumer does not support topic-specific offset deletion from a consumer group.",
            ));
        }
    }
    if options.has("delete-offsets") && !(options.has("group") && options.has("topic")) {
        return Err(
            options.reject("Option [delete-offsets] takes the following options: [topic], [group]")
        );
    }
    if options.has("delete-offsets") && options.values("group").count() > 1 {
        outcome::report("Found multiple arguments for option group, but you asked for only one");
        return Err(ExitCode::FAILURE);
    }
    if options.has("reset-offsets") {
        check_reset(options)?;
        if !has_group {
            return without_group("reset-offsets");
        }
        forbid_combinations(options, &SCENARIOS)?;
    }
    options.forbid("group", &["all-groups", "list"])?;
    options.forbid("topic", &["describe", "list"])?;
    if ACTIONS.iter().filter(|action| options.has(action)).count() != 1 {
        let actions = ACTIONS.map(|action| format!("--{action}")).join(", ");
        let message = format!("Command must include exactly one action: {actions}");
        return Err(options.reject(&message));
    }
    Ok(())
}

/// Rejects an option that is given without the action it belongs to, and `--json` with `--export`.
pub(crate) fn check_availability(options: &Options) -> Result<(), ExitCode> {
    let requirements: [(&str, &[&str]); 6] = [
        ("members", &["describe"]),
        ("offsets", &["describe"]),
        ("topology", &["describe"]),
        ("verbose", &["describe"]),
        ("state", &["describe", "list"]),
        ("type", &["list"]),
    ];
    for (name, actions) in requirements {
        if options.has(name) && !actions.iter().any(|action| options.has(action)) {
            outcome::report(format_args!(
                "Option(s) [{name}] are unavailable given other options on the command line"
            ));
            return Err(ExitCode::FAILURE);
        }
    }
    options.forbid("json", &["export"])
}

/// Reports options that look as if they limited a change, but that Kafka's tools silently ignore.
/// `--dry-run` with a deletion is an error, or only a warning when run as Kafka's script.
/// `before_topic` lists the options that take precedence over `--topic` in this tool.
pub(crate) fn check_ignored_options(
    options: &Options,
    before_topic: &[&'static str],
) -> Result<(), ExitCode> {
    let given = |names: &[&'static str]| names.iter().copied().find(|it| options.has(it));
    if let Some(action) = given(&["delete", "delete-offsets"]).filter(|_| options.has("dry-run")) {
        if options.invocation() == Invocation::Command {
            outcome::report(format_args!(
                "--{action} has no --dry-run. Nothing was deleted."
            ));
            return Err(ExitCode::FAILURE);
        }
        warn!("--dry-run has no effect on --{action}, as in Apache Kafka");
    }
    if let Some(other) = given(before_topic)
        && options.has("topic")
        && options.has("reset-offsets")
    {
        warn!("--topic has no effect, because --{other} selects the partitions");
    }
    Ok(())
}

pub(crate) fn check_describe(options: &Options) -> Result<(), ExitCode> {
    if options.has("describe") {
        if !options.has("group") && !options.has("all-groups") {
            return Err(options
                .reject("Option [describe] takes one of these options: [all-groups], [group]"));
        }
        let tables = ["members", "offsets", "state"];
        if tables.iter().filter(|table| options.has(table)).count() > 1 {
            return Err(options.reject(
                "Option [describe] takes at most one of these options: [members], [offsets], [state]",
            ));
        }
        if options.value("state").is_some() {
            return Err(options.reject("Option [describe] does not take a value for [state]"));
        }
    }
    Ok(())
}

/// Refuses more than one of these options.
pub(crate) fn forbid_combinations(options: &Options, names: &[&str]) -> Result<(), ExitCode> {
    names.iter().try_for_each(|name| {
        let others = names.iter().copied().filter(|other| other != name);
        options.forbid(name, &others.collect::<Vec<_>>())
    })
}

fn check_reset(options: &Options) -> Result<(), ExitCode> {
    match (options.has("dry-run"), options.has("execute")) {
        (true, true) => {
            Err(options
                .reject("Option [reset-offsets] only accepts one of [execute] and [dry-run]"))
        }
        (false, false) => {
            print_error(
                "WARN: No action will be performed as the --execute option is missing. In a future \
                 major release, the default behavior of this command will be to prompt the user \
                 before executing the reset rather than doing a dry run. You should add the \
                 --dry-run option explicitly if you are scripting this command and want to keep the \
                 current default behavior without prompting.",
            );
            Ok(())
        }
        _ => Ok(()),
    }
}

/// Parses the value of an option as a number. An invalid value is reported as a failed action, so,
/// as in Kafka, it does not change the script's exit code.
pub(super) fn number(options: &Options, name: &str) -> Result<Option<i64>, Exception> {
    let value = options.value(name);
    let parsed = value.map(|text| {
        text.parse().map_err(|_| {
            Exception::new(
                "joptsimple.OptionArgumentConversionException",
                format!("Cannot parse argument '{text}' of option {name}"),
            )
        })
    });
    parsed.transpose()
}
