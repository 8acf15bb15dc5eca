//! `barnabas streams-groups`: lists, describes and deletes streams groups and resets their offsets, as
//! `kafka-streams-groups.sh` of Kafka 4.4.
//!
//! - `arguments`: the options that must or must not be given together.
//! - `selection`: the groups that a command line selects.
//! - `describe`: describes offsets, members and states.
//! - `topology`: describes the processors of an application.
//! - `offsets`: resets and deletes offsets.
//! - `delete`: deletes groups and internal topics.

mod arguments;
mod delete;
mod describe;
mod offsets;
mod selection;
mod topology;

use std::process::ExitCode;

use self::selection::{TYPE, all_groups};
use super::admin::request_error;
use super::consumer_groups::failure::{Failure, print_exception};
use super::consumer_groups::list::{groups_of_type, parse_filter, print_groups_of_type};
use super::consumer_groups::{connect, json, specs};
use super::json_output;
use barnabas_tool_support::options::{OptionSpec, Options, Syntax};
use barnabas_tool_support::session::{BOOTSTRAP_SERVER, COMMAND_CONFIG};
use barnabas_tool_support::tool::Tool;

pub const TOOL: Tool = Tool::with_options(
    "streams-groups",
    Syntax {
        purpose: "This tool helps to list, describe, delete and manage the offsets of streams groups.",
        options: &[
            BOOTSTRAP_SERVER,
            COMMAND_CONFIG,
            json_output::OPTION,
            specs::LIST,
            OptionSpec::flag(
                "describe",
                "Show how many records the active tasks of groups have not read yet.",
            ),
            specs::DELETE,
            OptionSpec::flag(
                "delete-offsets",
                "Delete the offsets of a group for --input-topic or --all-input-topics.",
            ),
            OptionSpec::flag(
                "reset-offsets",
                "Change the offsets of groups without members. Needs --input-topic, \
                 --all-input-topics or --from-file, a target such as --to-earliest, and --dry-run \
                 or --execute.",
            ),
            OptionSpec::with_value(
                "group",
                "String: group id",
                "The group. Can be repeated, except with --delete-offsets.",
            )
            .repeatable(),
            specs::ALL_GROUPS,
            OptionSpec::with_value(
                "input-topic",
                "String: topic",
                "A topic that the group reads, or some of its partitions as topic:0,1. Can be \
                 repeated.",
            )
            .repeatable(),
            OptionSpec::flag(
                "all-input-topics",
                "Select the partitions of source topics in which the group has an offset.",
            ),
            OptionSpec::with_value(
                "delete-internal-topic",
                "String: topic",
                "With --reset-offsets --execute: delete this topic too. Can be repeated.",
            )
            .repeatable(),
            OptionSpec::flag(
                "delete-all-internal-topics",
                "With --delete, or --reset-offsets --execute: delete the changelogs and the \
                 repartition topics too.",
            ),
            specs::OFFSETS,
            specs::MEMBERS,
            specs::STATE,
            OptionSpec::flag(
                "topology",
                "With --describe: show the processors, if the broker stores them.",
            ),
            OptionSpec::flag(
                "verbose",
                "With --describe: show offsets, epochs and target assignments.",
            ),
            specs::TIMEOUT,
            OptionSpec::flag(
                "dry-run",
                "With --reset-offsets: only show the new offsets.",
            ),
            specs::EXECUTE,
            specs::EXPORT,
            specs::TO_EARLIEST,
            specs::TO_LATEST,
            specs::TO_CURRENT,
            specs::TO_OFFSET,
            specs::SHIFT_BY,
            specs::TO_DATETIME,
            specs::BY_DURATION,
            specs::FROM_FILE,
        ],
    },
    |options| Box::pin(json_output::with_options(options, json::ACTIONS, run)),
);

const STATES: [&str; 6] = [
    "Empty",
    "NotReady",
    "Assigning",
    "Reconciling",
    "Stable",
    "Dead",
];

/// Unlike Kafka's tools for other groups, this one ends with 1 after an exception.
async fn run(options: Options) -> ExitCode {
    if let Err(exit_code) = arguments::check(&options) {
        return exit_code;
    }
    match execute(&options).await {
        Ok(exit_code) => exit_code,
        Err(Failure::Usage(message)) => options.reject(&message),
        Err(Failure::Failed(error)) if error.is_of_option_parser() => {
            options.reject(error.message())
        }
        Err(Failure::Failed(error)) => {
            print_exception("streams", &error);
            ExitCode::FAILURE
        }
    }
}

async fn execute(options: &Options) -> Result<ExitCode, Failure> {
    let admin = &mut connect(options).await?;
    if options.has("describe") {
        return describe::describe(admin, options).await;
    } else if options.has("list") {
        let groups = if options.has("state") {
            let states = parse_filter(options.value("state"), "state", &STATES)?;
            let groups = groups_of_type(admin, TYPE, &states).await;
            groups.map_err(request_error)?
        } else {
            all_groups(admin).await?
        };
        print_groups_of_type(groups, options);
    } else if options.has("delete") {
        delete::delete_groups(admin, options).await?;
    } else if options.has("delete-offsets") {
        offsets::delete(admin, options).await?;
    } else {
        offsets::reset(admin, options).await?;
    }
    Ok(ExitCode::SUCCESS)
}
