//! `barnabas transactions`: describes transactions and producers, and finds and aborts hanging
//! transactions, as `kafka-transactions.sh`.
//!
//! - `arguments`: the sub-commands and their arguments.
//! - `report`: tables, and the messages of failures.
//! - `describe`: `list`, `describe` and `describe-producers`.
//! - `hanging`: `find-hanging`.
//! - `abort`: `abort` and `forceTerminateTransaction`.

mod abort;
mod arguments;
mod describe;
mod hanging;
mod report;

use std::process::ExitCode;

use self::arguments::PARSER;
use super::json_output;
use barnabas_tool_support::outcome;
use barnabas_tool_support::output::print_single_error;
use barnabas_tool_support::subcommands::Call;
use barnabas_tool_support::tool::Tool;

pub const TOOL: Tool = Tool::with_subcommands("transactions", PARSER, |call| {
    Box::pin(json_output::with_call(call, run))
});

async fn run(call: Call) -> ExitCode {
    let ended = match call.command.name {
        "list" => describe::list(&call).await,
        "describe" => describe::transaction(&call).await,
        "describe-producers" => describe::producers(&call).await,
        "find-hanging" => hanging::find(&call).await,
        "abort" => abort::abort(&call).await,
        "forceTerminateTransaction" => abort::terminate(&call).await,
        other => unreachable!("the parser has no command {other}"),
    };
    match ended {
        Ok(()) => ExitCode::SUCCESS,
        Err(message) => {
            outcome::report_or(&message, || print_single_error(&message));
            ExitCode::FAILURE
        }
    }
}
