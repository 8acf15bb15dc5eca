//! `barnabas share-groups`: lists, describes and deletes share groups and resets their start offsets,
//! as `kafka-share-groups.sh` of Kafka 4.4.
//!
//! - `arguments`: the options that must or must not be given together.
//! - `describe`: lists groups, and describes their offsets, members and states.
//! - `change`: deletes groups, and deletes and resets offsets.

mod arguments;
mod change;
mod describe;

use std::process::ExitCode;

use super::consumer_groups::failure::Failure;
use super::consumer_groups::{connect, exit_code, json, specs};
use super::json_output;
use barnabas_tool_support::options::{OptionSpec, Options, Syntax};
use barnabas_tool_support::outcome;
use barnabas_tool_support::output::print_single_error;
use barnabas_tool_support::session::{BOOTSTRAP_SERVER, COMMAND_CONFIG};
use barnabas_tool_support::tool::Tool;

pub const TOOL: Tool = Tool::with_options(
    "share-groups",
    Syntax {
        purpose: "This tool helps to list, describe, delete and manage the offsets of share groups.",
        options: &[
            BOOTSTRAP_SERVER,
            COMMAND_CONFIG,
            json_output::OPTION,
            specs::LIST,
            OptionSpec::flag(
                "describe",
                "Show the start offsets of groups and how many records they have not finished.",
            ),
            specs::DELETE,
            specs::DELETE_OFFSETS,
            OptionSpec::flag(
                "reset-offsets",
                "Change the start offsets of a group without members, which forgets its \
                 acknowledgements. Needs --topic, --all-topics or --from-file, a target such as \
                 --to-earliest, and --dry-run or --execute.",
            ),
            OptionSpec::with_value(
                "group",
                "String: group id",
                "The group. Can be repeated with --describe and --delete.",
            )
            .repeatable(),
            specs::ALL_GROUPS,
            specs::TOPIC,
            specs::ALL_TOPICS,
            specs::OFFSETS,
            specs::MEMBERS,
            specs::STATE,
            OptionSpec::flag("verbose", "With --describe: show epochs."),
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
            specs::TO_DATETIME,
            specs::FROM_FILE,
        ],
    },
    |options| Box::pin(json_output::with_options(options, json::ACTIONS, run)),
);

async fn run(options: Options) -> ExitCode {
    if let Err(exit_code) = arguments::check(&options) {
        return exit_code;
    }
    match execute(&options).await {
        Ok(Some(refusal)) => {
            outcome::report_or(&refusal, || print_single_error(&refusal));
            ExitCode::FAILURE
        }
        result => exit_code("share", &options, result.map(drop)),
    }
}

/// Runs the action. Returns `Some` with the reason if a reset is refused, which Kafka's tool
/// reports differently from other failures.
async fn execute(options: &Options) -> Result<Option<String>, Failure> {
    let admin = &mut connect(options).await?;
    if options.has("list") {
        describe::list(admin, options).await?;
    } else if options.has("describe") {
        describe::describe(admin, options).await?;
    } else if options.has("delete") {
        change::delete_groups(admin, options).await?;
    } else {
        let id = arguments::single_group(options)?;
        if options.has("delete-offsets") {
            change::delete_offsets(admin, id, options).await;
        } else if let Err(refusal) = change::check_inactive(admin, id).await {
            return Ok(Some(refusal));
        } else {
            change::reset_offsets(admin, id, options).await?;
        }
    }
    Ok(None)
}
