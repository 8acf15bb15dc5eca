//! `barnabas consumer-groups`: lists, describes and deletes consumer groups and resets their offsets,
//! as `kafka-consumer-groups.sh`. `share_groups` and `streams_groups` use its parts.
//!
//! - `groups`: groups and their offsets as the tool sees them.
//! - `partitions`: the partitions that `--topic` selects.
//! - `specs`: the options that the other two tools have too.
//! - `arguments`: the options that must or must not be given together.
//! - `list`: lists groups.
//! - `describe`: describes offsets, members and states.
//! - `delete`: deletes groups and offsets.
//! - `reset`: resets offsets.
//! - `failure`: why an action fails.
//! - `json`: the documents of `--json`.
//! - `plan`: the files of offsets for `--export` and `--from-file`.
//! - `printed`: reads offsets from the documents and the tables of the tools.

pub(super) mod arguments;
pub(super) mod delete;
pub(super) mod describe;
pub(super) mod failure;
pub(super) mod groups;
pub(super) mod json;
pub(super) mod list;
pub(super) mod partitions;
pub(super) mod plan;
mod printed;
pub(super) mod reset;
pub(super) mod specs;

use std::process::ExitCode;

use self::arguments::{check, number};
use self::failure::{Failure, print_exception};
use super::json_output;
use barnabas_admin::Admin;
use barnabas_base::re2::TopicRegex;
use barnabas_tool_support::options::{OptionSpec, Options, Syntax};
use barnabas_tool_support::outcome;
use barnabas_tool_support::output::print_line;
use barnabas_tool_support::session::{BOOTSTRAP_SERVER, COMMAND_CONFIG, ClientProperties};
use barnabas_tool_support::tool::Tool;

pub const TOOL: Tool = Tool::with_options(
    "consumer-groups",
    Syntax {
        purpose: "This tool helps to list all consumer groups, describe a consumer group, delete \
                  consumer group info, or reset consumer group offsets.",
        options: &[
            BOOTSTRAP_SERVER,
            COMMAND_CONFIG,
            json_output::OPTION,
            specs::LIST,
            OptionSpec::flag(
                "describe",
                "Show the offsets of groups and how many records they have not read yet.",
            ),
            specs::DELETE,
            specs::DELETE_OFFSETS,
            OptionSpec::flag(
                "reset-offsets",
                "Change the offsets of groups without members. Needs --topic, --all-topics or \
                 --from-file, and a target such as --to-earliest.",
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
            )
            .repeatable(),
            specs::ALL_GROUPS,
            specs::TOPIC,
            specs::ALL_TOPICS,
            specs::OFFSETS,
            specs::MEMBERS,
            specs::STATE,
            OptionSpec::with_optional_value(
                "type",
                "String: types",
                "With --list: show the types, and only groups of these types: classic or consumer.",
            ),
            OptionSpec::flag("verbose", "With --describe: show epochs and assignments."),
            specs::TIMEOUT,
            OptionSpec::flag(
                "dry-run",
                "With --reset-offsets: only show the new offsets. The default.",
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

/// The default of `--timeout`.
const TIMEOUT_MS: i64 = 30_000;

async fn run(options: Options) -> ExitCode {
    if let Err(exit_code) = check(&options) {
        return exit_code;
    }
    if let Some(pattern) = options.value("validate-regex") {
        validate_regex(pattern);
        return ExitCode::SUCCESS;
    }
    exit_code("consumer", &options, execute(&options).await)
}

/// Prints why the tool for a type of groups has failed. Only a wrong command line changes the exit
/// code of Kafka's script.
pub(super) fn exit_code(kind: &str, options: &Options, result: Result<(), Failure>) -> ExitCode {
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(Failure::Usage(message)) => options.reject(&message),
        Err(Failure::Failed(error)) => {
            print_exception(kind, &error);
            ExitCode::SUCCESS
        }
    }
}

pub(super) async fn connect(options: &Options) -> Result<Admin, Failure> {
    let timeout_ms = number(options, "timeout")?.unwrap_or(TIMEOUT_MS);
    let mut properties = ClientProperties::read(options.value(COMMAND_CONFIG.name))?;
    properties.set("default.api.timeout.ms", &timeout_ms.to_string());
    let servers = options.value(BOOTSTRAP_SERVER.name).unwrap_or_default();
    let cluster = properties.connect(servers, "adminclient-1").await?;
    Ok(Admin::new(cluster))
}

async fn execute(options: &Options) -> Result<(), Failure> {
    let mut admin = connect(options).await?;
    if options.has("list") {
        list::list(&mut admin, options).await
    } else if options.has("describe") {
        describe::describe(&mut admin, options).await
    } else if options.has("delete") {
        delete::delete_groups(&mut admin, options).await
    } else if options.has("delete-offsets") {
        delete::delete_offsets(&mut admin, options).await
    } else {
        reset::reset_offsets(&mut admin, options).await
    }
}

fn validate_regex(pattern: &str) {
    let subject = format!("The regular expression `{pattern}`");
    if let Err(why) = TopicRegex::compile(pattern) {
        let message = format!("{subject} is invalid: {why}.");
        outcome::report_or(&message, || _ = print_line(&message));
    } else {
        print_line(format_args!("{subject} is valid."));
    }
}
