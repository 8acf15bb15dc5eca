//! `barnabas consumer-groups`: lists, describes and deletes consumer groups and resets their offsets,
//! as `kafka-consumer-groups.sh`.
//!
//! - `requests`: what brokers are asked.
//! - `partitions`: the partitions that `--topic` selects.
//! - `arguments`: the options that must or must not be given together.
//! - `list`: lists groups.
//! - `describe`: describes offsets, members and states.
//! - `delete`: deletes groups and offsets.
//! - `reset`: resets offsets.
//! - `failure`: why an action fails.
//! - `plan`: offsets as comma-separated values.
//! - `time`: dates and durations of `--reset-offsets`.

mod arguments;
mod delete;
mod describe;
mod failure;
mod list;
mod partitions;
mod plan;
mod requests;
mod reset;
mod time;

use std::process::ExitCode;

use self::arguments::{check, number};
use self::failure::{Failure, print_failure};
pub(super) use self::requests::list_groups_of_all_brokers;
use super::options::{OptionSpec, Options, Syntax};
use super::output::{print_error, print_line};
use super::session::{BOOTSTRAP_SERVER, COMMAND_CONFIG, ClientProperties};
use super::tool::Tool;
use crate::base::re2::TopicRegex;

pub(crate) const TOOL: Tool = Tool::with_options(
    "consumer-groups",
    Syntax {
        purpose: "This tool helps to list all consumer groups, describe a consumer group, delete \
                  consumer group info, or reset consumer group offsets.",
        options: &[
            BOOTSTRAP_SERVER,
            COMMAND_CONFIG,
            OptionSpec::flag("list", "List the groups."),
            OptionSpec::flag(
                "describe",
                "Show the offsets of groups and how many records they have not read yet.",
            ),
            OptionSpec::flag("delete", "Delete groups without members."),
            OptionSpec::flag(
                "delete-offsets",
                "Delete the offsets of a group for the topics of --topic.",
            ),
            OptionSpec::flag(
                "reset-offsets",
                "Change the offsets of groups without members. Needs --topic, --all-topics or \
                 --from-file, and one of the options that say where to.",
            ),
            OptionSpec::with_value(
                "validate-regex",
                "String: regex",
                "Check whether consumers can subscribe to a regular expression.",
            ),
            OptionSpec::with_value(
                "group",
                "String: consumer group",
                "The group. Can be repeated.",
            ),
            OptionSpec::flag("all-groups", "Select all groups."),
            OptionSpec::with_value(
                "topic",
                "String: topic",
                "A topic, or some of its partitions as topic:0,1. Can be repeated.",
            ),
            OptionSpec::flag(
                "all-topics",
                "Select all partitions with an offset of the group.",
            ),
            OptionSpec::flag("offsets", "With --describe: show offsets. The default."),
            OptionSpec::flag("members", "With --describe: show the members."),
            OptionSpec::with_optional_value(
                "state",
                "String: states",
                "With --describe: show the state. With --list: show the states, and only groups in \
                 these states, separated by commas.",
            ),
            OptionSpec::with_optional_value(
                "type",
                "String: types",
                "With --list: show the types, and only groups of these types: classic or consumer.",
            ),
            OptionSpec::flag("verbose", "With --describe: show epochs and assignments."),
            OptionSpec::with_value(
                "timeout",
                "Long: timeout (ms)",
                "The limit for each request with its repetitions. The default is 30000.",
            ),
            OptionSpec::flag(
                "dry-run",
                "With --reset-offsets: only show the new offsets. The default.",
            ),
            OptionSpec::flag("execute", "With --reset-offsets: change the offsets."),
            OptionSpec::flag(
                "export",
                "With --reset-offsets: print the new offsets as comma-separated values.",
            ),
            OptionSpec::flag("to-earliest", "Reset to the first record."),
            OptionSpec::flag("to-latest", "Reset to the end."),
            OptionSpec::flag("to-current", "Reset to the current offset."),
            OptionSpec::with_value("to-offset", "Long: offset", "Reset to this offset."),
            OptionSpec::with_value(
                "shift-by",
                "Long: number-of-offsets",
                "Move the current offset forward, or back by a negative number.",
            ),
            OptionSpec::with_value(
                "to-datetime",
                "String: datetime",
                "Reset to the first record since a time: YYYY-MM-DDThh:mm:ss.sss, in UTC unless a \
                 time zone follows.",
            ),
            OptionSpec::with_value(
                "by-duration",
                "String: duration",
                "Reset to the first record of the last time span: PnDTnHnMnS.",
            ),
            OptionSpec::with_value(
                "from-file",
                "String: path to CSV file",
                "Reset to the offsets in a file that --export has printed.",
            ),
        ],
    },
    |options| Box::pin(run(options)),
);

const TIMEOUT_MS: i64 = 30_000;

async fn run(options: Options) -> ExitCode {
    if let Err(exit_code) = check(&options) {
        return exit_code;
    }
    if let Some(pattern) = options.value("validate-regex") {
        validate_regex(pattern);
        return ExitCode::SUCCESS;
    }
    match execute(&options).await {
        Ok(()) => ExitCode::SUCCESS,
        Err(Failure::Usage(message)) => options.reject(&message),
        Err(Failure::Failed(error)) => {
            print_failure(format_args!(
                "Executing consumer group command failed due to {}",
                error.message()
            ));
            print_error(error);
            ExitCode::SUCCESS
        }
    }
}

async fn execute(options: &Options) -> Result<(), Failure> {
    let timeout_ms = number(options, "timeout")?.unwrap_or(TIMEOUT_MS);
    let mut properties = ClientProperties::read(options.value(COMMAND_CONFIG.name))?;
    properties.set("default.api.timeout.ms", &timeout_ms.to_string());
    let servers = options.value(BOOTSTRAP_SERVER.name).unwrap_or_default();
    let mut cluster = properties.connect(servers, "adminclient-1").await?;
    if options.has("list") {
        list::list(&mut cluster, options).await
    } else if options.has("describe") {
        describe::describe(&mut cluster, options).await
    } else if options.has("delete") {
        delete::delete_groups(&mut cluster, options).await
    } else if options.has("delete-offsets") {
        delete::delete_offsets(&mut cluster, options).await
    } else {
        reset::reset_offsets(&mut cluster, options).await
    }
}

fn validate_regex(pattern: &str) {
    let verdict = match TopicRegex::compile(pattern) {
        Ok(_) => "valid".to_owned(),
        Err(why) => format!("invalid: {why}"),
    };
    print_line(format_args!(
        "The regular expression `{pattern}` is {verdict}."
    ));
}
