//! The options that must or must not be given together.

use std::process::ExitCode;

use crate::consumer_groups::arguments::{SCENARIOS, check_availability, forbid_combinations};
use crate::lists::join;
use barnabas_tool_support::options::Options;
use barnabas_tool_support::session::BOOTSTRAP_SERVER;

const ACTIONS: [&str; 5] = [
    "list",
    "describe",
    "delete",
    "reset-offsets",
    "delete-offsets",
];
/// The options that select what `--describe` shows.
const FORMS: [&str; 4] = ["members", "offsets", "state", "topology"];

/// The error is Kafka's message.
type Checked = Result<(), String>;

pub(super) fn check(options: &Options) -> Result<(), ExitCode> {
    check_availability(options)?;
    options.require(&[BOOTSTRAP_SERVER.name])?;
    let rules = [
        ("describe", check_describe as fn(&Options) -> Checked),
        ("delete", check_delete),
        ("delete-offsets", check_delete_offsets),
        ("reset-offsets", check_reset),
    ];
    for (_, rule) in rules.iter().filter(|(action, _)| options.has(action)) {
        rule(options).map_err(|why| options.reject(&why))?;
    }
    if options.has("reset-offsets") {
        forbid_combinations(options, &SCENARIOS)?;
    }
    check_additions(options).map_err(|why| options.reject(why))?;
    options.forbid("list", &["members", "offsets", "topology"])?;
    options.forbid("group", &["all-groups", "list"])?;
    options.forbid("input-topic", &["list", "describe", "delete"])?;
    match ACTIONS.iter().filter(|it| options.has(it)).count() {
        1 => Ok(()),
        _ => Err(options.reject(
            "Command must include exactly one action: --list, --describe, --delete, \
             --reset-offsets, or --delete-offsets.",
        )),
    }
}

fn require_groups(options: &Options, action: &str) -> Checked {
    if options.has("group") || options.has("all-groups") {
        Ok(())
    } else {
        Err(format!(
            "Option [{action}] takes one of these options: [all-groups], [group]"
        ))
    }
}

fn has_topics(options: &Options) -> bool {
    options.has("input-topic") || options.has("all-input-topics")
}

fn check_describe(options: &Options) -> Checked {
    require_groups(options, "describe")?;
    if FORMS.iter().filter(|it| options.has(it)).count() > 1 {
        let forms = FORMS.join("], [");
        return Err(format!(
            "Option [describe] takes at most one of these options: [{forms}]"
        ));
    }
    match options.value("state") {
        Some(_) => Err("Option [describe] does not take a value for [state]".to_owned()),
        None => Ok(()),
    }
}

fn check_delete(options: &Options) -> Checked {
    require_groups(options, "delete")?;
    let why = "Kafka Streams does not support topic-specific offset deletion from a streams group.";
    if has_topics(options) {
        Err(why.to_owned())
    } else {
        Ok(())
    }
}

fn check_delete_offsets(options: &Options) -> Checked {
    let rule = match options.values("group").count() {
        count if count == 0 || !has_topics(options) => {
            "takes the [group] and one of these options: [all-input-topics], [input-topic]"
                .to_owned()
        }
        1 => return Ok(()),
        _ => {
            let groups = join(options.values("group"), ", ");
            format!("supports only one [group] at a time, but found: [{groups}]")
        }
    };
    Err(format!("Option [delete-offsets] {rule}"))
}

fn check_reset(options: &Options) -> Checked {
    let rule = match (options.has("dry-run"), options.has("execute")) {
        (true, true) => "only accepts one of [execute] and [dry-run]",
        (false, false) => "takes the option: [execute] or [dry-run]",
        _ => return require_groups(options, "reset-offsets"),
    };
    Err(format!("Option [reset-offsets] {rule}"))
}

/// Checks that `--execute`, `--dry-run` and the options that delete internal topics have an action
/// that accepts them.
fn check_additions(options: &Options) -> Result<(), &'static str> {
    let resets = options.has("reset-offsets");
    let executes = options.has("execute");
    let deletes_all = options.has("delete-all-internal-topics");
    if deletes_all && !resets && !options.has("delete") {
        Err(
            "Option [delete-all-internal-topics] takes one of these options: [delete], [reset-offsets]",
        )
    } else if deletes_all && resets && !executes {
        Err("Option [delete-all-internal-topics] takes [execute] when [reset-offsets] is used.")
    } else if !deletes_all && options.has("delete-internal-topic") && !(resets && executes) {
        Err("Option [delete-internal-topic] takes [reset-offsets] when [execute] is used.")
    } else if !resets && (executes || options.has("dry-run")) {
        Err("Only Option [reset-offsets] accepts [execute] or [dry-run]")
    } else {
        Ok(())
    }
}
